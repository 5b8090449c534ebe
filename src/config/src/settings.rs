//! The settings of an agent. Flags, environment variables, the configuration file, `--help`,
//! `--print-config`, the JSON Schema and `docs/reference/settings.md` follow from the declarations
//! here.
//!
//! ```text
//! /// The line in `--help`.
//! /// Further lines, for the long help and the manual. The range of the type is added to them.
//! name: Type = "default", option = value;
//! ```
//!
//! The flag has `-` for each `_` of the name. The types are in `types`, and the options are fields
//! of [`Key`]. Code reads a setting as a field of [`Settings`]: `settings.history_age.get()?`.

mod key;
mod types;
mod value;

use std::path::PathBuf;
use std::sync::LazyLock;

use cronclave_consensus::membership::Profile;
use cronclave_net::trust::Stance;
use cronclave_process::exit::ExitError;

use self::key::Standing::{Needless, NotBuilt, NotBuiltNoFlag};
pub use self::key::{Key, Kind, Standing};
pub use self::types::*;
pub use self::value::{Found, Raw, Setting, Type, split_list};
use crate::{LogFormat, LogLevel};

/// Maximum number of servers that can found a cluster together. More than 7 only slow down writes.
pub const BOOTSTRAP_EXPECT_MAX: u32 = 31;
/// Maximum of all sizes of the log, in bytes.
const LOG_SIZE_MAX: u64 = 16 * TIB;

/// Defines [`KEYS`] and [`Settings`].
macro_rules! settings {
    ($(
        $(#[doc = $doc:literal])+
        $name:ident: $type:ty $(= $default:literal)? $(, $option:ident = $value:expr)*;
    )+) => {
        /// All settings, in the order of `--help` and `--print-config`.
        pub static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| vec![$(Key {
            $(default: $default,)?
            $($option: $value,)*
            ..Key::new(stringify!($name), <$type>::KIND, <$type>::range(), &[$($doc),+])
        }),+]);

        /// The value of each setting, with its source.
        #[derive(Clone)]
        pub struct Settings {
            $(pub $name: Setting<$type>,)+
            /// The configuration file that was read.
            pub file: Option<PathBuf>,
            /// Warnings from reading the sources.
            pub warnings: Vec<String>,
        }

        impl Default for Settings {
            fn default() -> Self {
                let mut keys = KEYS.iter();
                let mut key = || keys.next().expect("each field has a key");
                Self { $($name: Setting::new(key()),)+ file: None, warnings: Vec::new() }
            }
        }

        impl Settings {
            /// Returns all settings without their types, in the order of [`KEYS`].
            pub fn iter(&self) -> impl Iterator<Item = &Found> {
                [$(&self.$name.0),+].into_iter()
            }

            /// Like [`iter`](Self::iter), for filling in the values.
            pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Found> {
                [$(&mut self.$name.0),+].into_iter()
            }

            /// Checks each value against its type, so that a later `get` does not fail.
            pub fn check(&self) -> Result<(), ExitError> {
                [$(self.$name.check()),+].into_iter().collect()
            }
        }
    };
}

/// Finds a setting by its name. As in Dkron, case is ignored and `_` stands for `-`.
pub fn find(name: &str) -> Option<&'static Key> {
    let name = key::normal(name);
    KEYS.iter().find(|key| key.names().any(|known| known == name))
}

/// Returns the setting whose name is most similar to `name`, if one is similar enough.
pub fn nearest(name: &str) -> Option<&'static str> {
    key::nearest_of(&key::normal(name), KEYS.iter().flat_map(Key::names))
}

settings! {
    // The node and its cluster
    /// Run a server: it votes, schedules runs and answers HTTP.
    /// Use three or five servers. Nodes without this setting are agents, which only run jobs.
    server: Switch = "false";
    /// Name of this node, unique in the cluster (default: the host name).
    /// 1 to 128 characters without white space. A data directory belongs to a name: set the name in
    /// containers, whose host names change.
    node_name: Text;
    /// Number of servers that found the cluster together.
    /// Set the same number on all servers of a new cluster. It does not limit the number of servers
    /// later. Servers with empty disks that reach no cluster found a new one, so use 0 on added
    /// servers: they only join.
    bootstrap_expect: Number<u32, 0, { BOOTSTRAP_EXPECT_MAX as u64 }> = "0";
    /// Address of a node to join, retried until it succeeds; repeatable.
    /// Up to 256 entries, as host or host:port, with the gossip port of the node (8946). One
    /// reachable node is enough. Names are resolved again for each attempt. `provider=aws
    /// tag_key=KEY tag_value=VALUE` finds all machines with a tag, `provider=k8s
    /// label_selector=LABEL=VALUE` all pods with a label, and `exec=COMMAND` the addresses that a
    /// program prints.
    retry_join: List;
    /// Time between two attempts to join.
    retry_interval: Duration<MILLISECOND> = "30s";
    /// Dkron setting without effect: a node tries until it has joined.
    /// Accepted so that Dkron's configuration works.
    retry_max: Number<u32, 0, 1_000_000_000> = "0";
    /// Address of a node to join, if retry-join is not set; repeatable.
    /// Otherwise the same as retry-join.
    join: List;
    /// URL of a server or its proxy, for an agent that listens on no port; repeatable.
    /// Such as https://cron.example.com; up to 64. The agent opens one connection, through
    /// HTTPS_PROXY if that is set. Needs join-token or a key, and replaces retry-join. See
    /// dial-out.md.
    connect: ServerUrls;
    /// Certificate authorities for the HTTPS of connect (PEM; default: CRONCLAVE_CA_FILE).
    /// They are trusted in addition to those of the machine.
    connect_ca_file: Text;
    /// Data directory of this node.
    /// Created if it does not exist. Use a local disk, and a directory of its own for each node.
    data_dir: Text = "./cronclave.data";

    // Addresses
    /// Address for gossip (UDP); connections between nodes (TCP) use the same host.
    /// An IP address, a host name or a template of Dkron, with an optional port (8946).
    bind_addr: Text = "{{ GetPrivateIP }}:8946";
    /// Address at which other nodes reach this one (default: bind-addr).
    /// Needed if other nodes have to use another address, for example behind NAT.
    /// A host name is resolved again every two seconds.
    advertise_addr: Text;
    /// Port for connections between nodes (TCP).
    rpc_port: Port = "6868";
    /// Port at which other nodes connect (default: rpc-port).
    /// 1 to 65535.
    advertise_rpc_port: OptionalPort;
    /// Address of the HTTP API and the web UI.
    /// With port 0, any free port is used. Callers from other machines need a token.
    http_addr: Text = "127.0.0.1:8080";
    /// Origin of web pages that can change jobs, such as https://cron.example.com; repeatable.
    /// Scheme and host, without a path. The web UI of this server needs no entry, except behind a
    /// proxy that changes the header Host.
    http_origins: List;
    /// URL of the web UI, for links in notifications (default: oidc-page).
    /// Such as https://cron.example.com/. Set it on all servers.
    page_url: Text;
    /// Answer HTTPS with a certificate of the cluster's own authority.
    /// The server renews it by itself. Needs the key of the cluster; http-cert-file takes
    /// precedence. See security.md.
    https: Switch = "false";
    /// Another host name or IP address for that certificate; repeatable.
    /// Up to 100, such as that of a load balancer. The server's own names are always in it.
    https_names: List;
    /// Certificate for HTTPS (PEM).
    /// Needs http-key-file. Read again on change.
    http_cert_file: Text;
    /// Private key for HTTPS (PEM).
    /// Needs http-cert-file. Read again on change.
    http_key_file: Text;
    /// Allow HTTP calls without a token, only for trusted networks.
    /// Everybody who can reach http-addr can then run any command.
    http_open: Switch = "false";

    // Jobs and their history
    /// Tag of this node, as key=value, by which jobs select nodes; repeatable.
    /// Up to 512 bytes for all tags. In a file, write them as a map under `tags`. Read again on
    /// SIGHUP.
    tag: Tags, alias = "tags";
    /// Value of the tag dc.
    /// Jobs can select the nodes of a datacenter by it.
    datacenter: Text = "dc1";
    /// Value of the tag region.
    /// Jobs can select the nodes of a region by it.
    region: Text = "global";
    /// Default time zone of a new cluster.
    /// A name such as Europe/Vienna, for jobs without a time zone. It counts only when this server
    /// bootstraps a cluster. `cronclave timezone` changes it later.
    timezone: Zone = "UTC";
    /// How late a run can start.
    /// A run that is later than this is missed, unless its job or the cluster has its own
    /// `misfire_grace`. The value on the leader counts.
    misfire_grace: Duration<0> = "1h";
    /// Maximum number of stored executions of a job.
    /// The oldest are deleted first. Set the same value on all servers.
    history_rows_per_job: Number<u64, 1, 10_000_000> = "1000";
    // The minimum has room for a few executions with their whole output.
    /// Maximum size of the execution history on the disk of each server.
    /// The oldest executions are deleted first. Set the same value on all servers.
    history_bytes: Size<MIB, TIB> = "1GiB";
    /// How long executions are stored after their end.
    /// Set the same value on all servers.
    history_age: Duration<SECOND> = "2160h";
    /// Run jobs on this node.
    /// Set it to false on servers, so that no job runs beside the keys and the data of the cluster.
    run_jobs: Switch = "true";
    /// Number of slots of this node: the most executions at once; 0 for no limit.
    /// An execution takes one slot, or the `slots` of its job. Runs without room wait.
    max_runs: Number<u32, 0, 1_000_000> = "0";
    /// Account that jobs can use on this node; repeatable (default: all).
    /// For a job without `su`, this is the account of the agent.
    allow_users: AllowList;
    /// Executor that jobs can use on this node, such as http; repeatable (default: all).
    /// Runs with other executors fail on this node, with the reason.
    allow_executors: AllowList;
    /// Command that jobs can run on this node; * matches any text; repeatable (default: all).
    /// The pattern has to match the whole command.
    allow_commands: AllowList;
    /// Right of this node that confined jobs can use; repeatable (default: none).
    /// docker, kubernetes, ecs, gcppubsub, files, syslog, secrets, a plugin, or an absolute path.
    /// See security.md.
    allow_confined: List;

    // Secrets
    /// Directory with secrets for jobs on this node, one file each.
    /// The name of a file is the name of the secret. These secrets replace secrets of the cluster
    /// with the same name.
    secrets_dir: Text;
    /// URL of HashiCorp Vault or OpenBao, for secrets.
    /// See security.md.
    secrets_vault_addr: Text;
    /// Mount of the engine KV version 2, and the folder with the secrets.
    /// If the mount has a slash, or a folder is named data, write the path of the API:
    /// team/kv/data/cronclave.
    secrets_vault_path: Text = "secret/cronclave";
    /// Auth method for Vault: token, approle or kubernetes.
    /// With approle and kubernetes, the node logs in again when its token has expired.
    secrets_vault_auth: Text = "token";
    /// Mount of the auth method (default: its name).
    /// For approle and kubernetes.
    secrets_vault_auth_path: Text;
    /// Role ID for approle, or the role for kubernetes.
    /// Required with these methods.
    secrets_vault_role: Text;
    /// Token for Vault, or the secret ID for approle.
    /// A token is not renewed.
    secrets_vault_token: Text, is_secret = true;
    /// File with the value of secrets-vault-token.
    /// Read for each use. For kubernetes, the default is the token of the pod's service account.
    secrets_vault_token_file: Text;
    /// Namespace in Vault.
    /// For the login and the secrets.
    secrets_vault_namespace: Text;
    /// Certificate authorities of Vault (PEM).
    /// Without it, those of the machine are used.
    secrets_vault_ca_file: Text;
    /// Prefix of secrets in AWS Secrets Manager.
    /// Such as cronclave/.
    secrets_aws_manager: Text;
    /// Prefix of secrets in AWS Parameter Store.
    /// Such as /cronclave/.
    secrets_aws_parameters: Text;
    /// Command that prints a secret, whose name is added as the last argument.
    /// It runs without a shell, for up to 20 seconds, and has to print less than 64 KiB.
    secrets_exec: Text;
    /// How long answers of Vault, AWS and secrets-exec are used again.
    /// With 0s, each run asks. Errors are not cached.
    secrets_cache: Duration<0> = "1m";

    // Outputs and stops
    /// Maximum size of all outputs that this node stores for jobs with output: keep.
    /// The oldest are deleted first.
    output_bytes: Size<0, TIB> = "1GiB";
    /// How long this node stores outputs of jobs with output: keep.
    output_age: Duration<SECOND> = "168h";
    /// Maximum time for a stop; runs that are still active are ended in time.
    /// Active runs are asked to end three seconds before.
    drain_timeout: Timeout = "unlimited";
    /// Time after which the service manager kills a node that stops.
    /// A stop after a signal ends five seconds earlier, also if drain-timeout is longer. The
    /// packaged unit and the Helm chart set it.
    stop_timeout: Timeout = "unlimited";
    /// Keep runs going while this node restarts, or after it has crashed.
    /// A supervisor process runs them, and the next start takes them over. SIGUSR2 stops the node
    /// for a restart. If false, a restart waits for the runs, and a crash loses them.
    live_restore: Switch = "true";

    // Gossip and Raft
    /// Timing of gossip: lan, wan or local.
    /// lan detects a dead node within seconds, wan tolerates slow links that lose packets, local is
    /// for nodes on one machine.
    profile: Word<Profile> = "lan";
    /// Least factor for the timeouts of Raft.
    /// With 1, a leader that does not answer is replaced within half a second, and one whose
    /// process has ended at once. A higher value multiplies these times, and slow machines lose the
    /// leadership less often. Set the same value on all servers. Servers that are far apart raise
    /// the factor by themselves.
    raft_multiplier: Number<u8, 1, 10> = "1";
    /// Keep the cluster compatible with the previous version.
    /// New features wait while a server has this setting. See compatibility.md.
    upgrade_hold: Switch = "false";
    // Each snapshot costs some syncs, hence the minimum.
    /// Growth of the log after which a snapshot is created.
    /// With a larger value, snapshots are rarer and starts take longer.
    snapshot_after: Size<{ 16 * KIB }, LOG_SIZE_MAX> = "64MiB";
    /// Size of the log that is kept after a snapshot, for slow followers.
    /// A follower that is further behind gets a snapshot.
    log_keep_size: Size<0, LOG_SIZE_MAX> = "256MiB";
    /// Number of log entries that are kept after a snapshot.
    /// Whichever of this and log-keep-size is reached first counts.
    log_keep_entries: Count = "500000";
    /// Pause between two checks of all files for damage; 0 for none.
    /// Servers with the same value also compare digests of their data this often.
    scrub_interval: Duration<0> = "1h";
    /// Size of the log without a snapshot at which writes are rejected.
    /// At least twice snapshot-after.
    log_max_size: Size<{ 32 * KIB }, LOG_SIZE_MAX> = "1GiB";
    // The minimum has room for some hundred records. Recovery holds one file in memory.
    /// Size at which a new log file is started.
    log_segment_size: Size<{ 64 * KIB }, GIB> = "64MiB";
    /// How long a failed node stays in the list of members.
    serf_reconnect_timeout: Duration<SECOND> = "24h", alias = "reconnect-timeout";
    // A restart takes less than the minimum.
    /// How long a dead server keeps its vote, if no new server takes it.
    /// `cronclave raft remove` takes the vote at once.
    dead_server_grace: Duration<{ 10 * SECOND }> = "72h";

    // Logging
    /// Log level: trace, debug, info, warn or error.
    /// Dkron's fatal and panic are accepted, and mean error. Read again on SIGHUP.
    log_level: Word<LogLevel> = "info";
    /// Log format: text, json, or journald for the systemd journal.
    /// With journald, each value is a field of its own, which `journalctl -o verbose` shows.
    log_format: Word<LogFormat> = "text";

    // Encryption and sign-in
    /// Encryption key for the traffic between nodes, the same on all nodes.
    /// 16, 24 or 32 bytes in base64, as in Dkron. `cronclave keygen` prints one.
    encrypt: EncryptionKey, is_secret = true;
    /// Second key that this node accepts while the cluster changes its key.
    /// The node decrypts with it, and encrypts with it only for a replaced cluster. See keys.md.
    encrypt_also: EncryptionKey, is_secret = true;
    /// accept, send or require: steps for encrypting a running cluster.
    /// accept: accepts plain and encrypted traffic, and sends plain. send: accepts both, and sends
    /// encrypted. require: accepts and sends only encrypted traffic. See security.md.
    encrypt_mode: Word<Stance> = "require";
    /// Token from cronclave join-token create, with which a new node joins.
    /// Needed only for the first start: the node stores its keys and the address of the server. A
    /// token for a server needs server as well.
    join_token: Token, is_secret = true;
    /// URL of an OpenID Connect provider, for signing in to the web UI.
    /// Needs the other settings that begin with `oidc-`.
    oidc_issuer: Text;
    /// Client id that is registered with the provider.
    /// Required with oidc-issuer.
    oidc_client_id: Text;
    /// Client secret for the provider.
    /// Belongs to oidc-client-id.
    oidc_client_secret: Text, is_secret = true;
    /// URL at which browsers reach the web UI (default: page-url).
    /// Such as https://cron.example.com/. The provider has to allow `login/back` below it as a
    /// redirect URL.
    oidc_page: Text;
    /// Scope of a sign-in, in addition to openid; repeatable.
    /// Without it: profile, email, groups and the name in oidc-claim, as far as the provider offers
    /// them.
    oidc_scopes: List;
    /// Claim with the groups of a user.
    /// The claim can be a list of strings, or a string that is one group. Dots lead to a nested
    /// claim, such as realm_access.roles.
    oidc_claim: Text = "groups";
    /// Separator of several groups in one string.
    /// One character, or the word space. No group may contain it.
    oidc_claim_separator: Separator;
    /// Role of a group, as group=role; * matches all users; repeatable.
    /// The first matching entry counts; if it has a role in a team, such as devs=web:editor, so do
    /// all later ones with roles in teams. Users without one are rejected.
    oidc_role: List;
    /// Certificate for connections between nodes (PEM).
    /// Needs tls-key-file and tls-ca-file. Set encrypt as well, for the gossip. Read again on
    /// change.
    tls_cert_file: Text;
    /// Private key of tls-cert-file (PEM).
    /// Needs tls-cert-file and tls-ca-file.
    tls_key_file: Text;
    /// Certificate authorities of the other nodes (PEM).
    /// The file can have several certificates.
    tls_ca_file: Text;
    /// Accept a certificate only from the node that it names.
    /// The common name has to be the node-name, and servers need the organizational unit server.
    /// For tls-cert-file; certificates from join tokens are always checked.
    tls_names: Switch = "false";

    // Notifications
    /// Mail server for mail to the owners of jobs when runs end.
    /// Set the same value on all servers, because the leader sends the mail. See notifications.md.
    mail_host: Text;
    /// Port of the mail server.
    /// With 465, the connection uses TLS from the start. With other ports, it changes to TLS if the
    /// server offers it.
    mail_port: Port = "25", is_lenient = true;
    /// off, offered or required: when mail is sent over TLS.
    /// With offered, any certificate is accepted, and mail is sent unencrypted if TLS is missing or
    /// fails. A trusted certificate is needed with required, and for a login.
    mail_tls: Word<MailTls> = "offered", is_lenient = true;
    /// User name for the mail server.
    /// Needs mail-password or mail-oauth-token-url.
    mail_username: Text;
    /// Password for the mail server.
    /// Needs mail-username.
    mail_password: Text, is_secret = true;
    /// Token endpoint for a login to the mail server with OAuth 2.
    /// Replaces mail-password. Needs mail-username, mail-oauth-client-id, and a client secret or a
    /// refresh token. See notifications.md.
    mail_oauth_token_url: Text;
    /// Client id for the login to the mail server.
    /// Required with mail-oauth-token-url.
    mail_oauth_client_id: Text;
    /// Client secret for the login to the mail server.
    /// Belongs to mail-oauth-client-id.
    mail_oauth_client_secret: Text, is_secret = true;
    /// Scopes of the token for the mail server, separated by spaces.
    /// For Microsoft 365: https://outlook.office365.com/.default.
    mail_oauth_scope: Text;
    /// Refresh token of mail-username, as for Gmail.
    /// Without it, the client asks for tokens in its own name (client credentials).
    mail_oauth_refresh_token: Text, is_secret = true;
    /// Sender address of mail.
    /// Without it, mail-username is used if it is an address, else cronclave@localhost.
    mail_from: Text;
    /// Template for the text of mail.
    /// In the template language of Dkron.
    mail_payload: Text;
    /// Prefix of the subject of mail.
    /// A single space means no prefix.
    mail_subject_prefix: Text = "[Cronclave]";
    // The endpoints and headers of webhooks often contain a token.
    /// URL that gets a request when a run starts.
    /// Set the same value on all servers.
    pre_webhook_endpoint: Text, is_secret = true;
    /// Template for the body of requests to pre-webhook-endpoint.
    /// In the template language of Dkron.
    pre_webhook_payload: Text, is_secret = true;
    /// Header of requests to pre-webhook-endpoint, as name:value; repeatable.
    /// Masked in all output, because it can contain a token.
    pre_webhook_headers: List, is_secret = true;
    /// URL that gets a request when a run ends.
    /// Set the same value on all servers.
    webhook_endpoint: Text, is_secret = true;
    /// Template for the body of requests to webhook-endpoint.
    /// In the template language of Dkron.
    webhook_payload: Text, is_secret = true;
    /// Header of requests to webhook-endpoint, as name:value; repeatable.
    /// Masked in all output, because it can contain a token.
    webhook_headers: List, is_secret = true;
    /// Cronitor URL that gets a request when a run starts or ends.
    /// Set the same value on all servers.
    cronitor_endpoint: Text, is_secret = true;

    // Telemetry
    /// Separate address for /metrics and /health, without tokens.
    /// The default port is 9422. Agents answer /metrics only here. Everybody who can reach this
    /// address can read the names of jobs.
    metrics_addr: Text;
    /// Add the metrics of Dkron to /metrics.
    /// Their names begin with dkron_job, dkron_grpc and dkron_scheduler.
    enable_prometheus: Switch = "false";
    /// StatsD server that gets the metrics.
    /// host or host:port, with the default port 8125. The metrics are sent every 10 seconds; the
    /// leader sends those of the cluster.
    statsd_addr: Text;
    /// DogStatsD server that gets the metrics, with tags.
    /// Otherwise the same as statsd-addr.
    dog_statsd_addr: Text;
    /// Tag of all DogStatsD metrics, as name:value; repeatable.
    /// For dog-statsd-addr.
    dog_statsd_tags: List;
    /// OpenTelemetry collector that gets a trace of each run.
    /// host:port uses TLS, http://host:port does not. See operating.md for the protocol and
    /// headers. Jobs on a node with this setting get TRACEPARENT in their environment.
    otel_endpoint: Text;

    // Accepted so that the configuration of Dkron works
    /// Dkron setting that is not supported yet.
    ui: Switch, standing = NotBuilt;
    /// Dkron setting that is not supported yet.
    webhook_url: Text, standing = NotBuilt, is_secret = true;
    /// Dkron setting without effect: no usage statistics are sent.
    disable_usage_stats: Switch, standing = Needless;
    /// Dkron setting without effect: a run is sent again until its node confirms it.
    agent_run_max_retries: Count, standing = Needless;
    /// Dkron setting without effect: a run is sent again until its node confirms it.
    agent_run_retry_initial_interval: Duration<0>, standing = Needless;
    /// Dkron setting without effect: a run is sent again until its node confirms it.
    agent_run_retry_max_interval: Duration<0>, standing = Needless;
    /// Dkron setting that is not supported yet.
    bootstrap: Switch, standing = NotBuiltNoFlag;
    /// Dkron setting that is not supported yet.
    devmode: Switch, standing = NotBuiltNoFlag;
    /// Dkron setting that is not supported yet.
    reconcileinterval: Text, standing = NotBuiltNoFlag;
}

#[cfg(test)]
mod tests;
