//! Longer descriptions of the settings: allowed ranges and consequences. `--help` and
//! `docs/settings.md` show them.

/// The descriptions by name, in the order of the settings.
pub(super) const MORE: &[(&str, &str)] = &[
    (
        "server",
        "Use three or five servers. Nodes without this setting are agents, which only run jobs.",
    ),
    (
        "node-name",
        "1 to 128 characters without white space. A data directory belongs to a name: set the name \
         in containers, whose host names change.",
    ),
    (
        "bootstrap-expect",
        "0 to 31. Set the same number on all servers of a new cluster. It does not limit the \
         number of servers later. Servers with empty disks that reach no cluster found a new \
         one, so use 0 on added servers: they only join.",
    ),
    (
        "retry-join",
        "Up to 256 entries, as host or host:port, with the gossip port of the node (8946). One \
         reachable node is enough. Names are resolved again for each attempt. `provider=aws \
         tag_key=KEY tag_value=VALUE` finds all machines with a tag, `provider=k8s \
         label_selector=LABEL=VALUE` all pods with a label, and `exec=COMMAND` the addresses that \
         a program prints.",
    ),
    ("retry-interval", "At least 1ms."),
    ("retry-max", "Accepted so that Dkron's configuration works."),
    ("join", "Otherwise the same as retry-join."),
    (
        "data-dir",
        "Created if it does not exist. Use a local disk, and a directory of its own for each node.",
    ),
    (
        "bind-addr",
        "An IP address, a host name or a template of Dkron, with an optional port (8946).",
    ),
    (
        "advertise-addr",
        "Needed if other nodes have to use another address, for example behind NAT.",
    ),
    ("rpc-port", "1 to 65535."),
    ("advertise-rpc-port", "1 to 65535."),
    ("http-addr", "With port 0, any free port is used. Callers from other machines need a token."),
    (
        "http-origins",
        "Scheme and host, without a path. The web UI of this server needs no entry, except \
         behind a proxy that changes the header Host.",
    ),
    ("page-url", "Such as https://cron.example.com/. Set it on all servers."),
    ("http-cert-file", "Needs http-key-file. Read again on SIGHUP."),
    ("http-key-file", "Needs http-cert-file. Read again on SIGHUP."),
    ("http-open", "Everybody who can reach http-addr can then run any command."),
    (
        "tag",
        "Up to 512 bytes for all tags. In a file, write them as a map under `tags`. Read again on \
         SIGHUP.",
    ),
    ("datacenter", "Jobs can select the nodes of a datacenter by it."),
    ("region", "Jobs can select the nodes of a region by it."),
    (
        "timezone",
        "A name such as Europe/Vienna, for jobs without a time zone. It counts only when this \
         server founds a cluster. `cronclave timezone` changes it later.",
    ),
    (
        "misfire-grace",
        "A run that is later than this is missed, unless its job or the cluster has its own \
         `misfire_grace`. The value on the leader counts.",
    ),
    (
        "history-rows-per-job",
        "1 to 10000000. The oldest are deleted first. Set the same value on all servers.",
    ),
    (
        "history-bytes",
        "1MiB to 1TiB on the disk of each server. The oldest executions are deleted first. Set the \
         same value on all servers.",
    ),
    ("history-age", "At least 1s. Set the same value on all servers."),
    ("allow-users", "For a job without `su`, this is the account of the agent."),
    ("allow-executors", "Runs with other executors fail on this node, with the reason."),
    ("allow-commands", "The pattern has to match the whole command."),
    (
        "secrets-dir",
        "The name of a file is the name of the secret. These secrets replace secrets of the \
         cluster with the same name.",
    ),
    ("secrets-vault-addr", "See security.md."),
    (
        "secrets-vault-path",
        "If the mount has a slash, or a folder is named data, write the path of the API: \
         team/kv/data/cronclave.",
    ),
    (
        "secrets-vault-auth",
        "With approle and kubernetes, the node logs in again when its token has expired.",
    ),
    ("secrets-vault-auth-path", "For approle and kubernetes."),
    ("secrets-vault-role", "Required with these methods."),
    ("secrets-vault-token", "A token is not renewed."),
    (
        "secrets-vault-token-file",
        "Read for each use. For kubernetes, the default is the token of the pod's service \
         account.",
    ),
    ("secrets-vault-namespace", "For the login and the secrets."),
    ("secrets-vault-ca-file", "Without it, those of the machine are used."),
    ("secrets-aws-manager", "Such as cronclave/."),
    ("secrets-aws-parameters", "Such as /cronclave/."),
    (
        "secrets-exec",
        "It runs without a shell, for up to 20 seconds, and has to print less than 64 KiB.",
    ),
    ("secrets-cache", "With 0s, each run asks. Errors are not cached."),
    ("output-bytes", "0 to 1TiB. The oldest are deleted first."),
    ("output-age", "At least 1s."),
    (
        "drain-timeout",
        "Active runs are asked to end three seconds before. Let systemd or Docker wait as long.",
    ),
    (
        "profile",
        "lan detects a dead node within seconds, wan tolerates slow links that lose packets, local \
         is for nodes on one machine.",
    ),
    (
        "raft-multiplier",
        "With 1, a leader that does not answer is replaced within half a second, and one whose \
         process has ended at once. A higher value multiplies these times, and slow machines lose \
         the leadership less often. Set the same value on all servers. Servers that are far apart \
         raise the factor by themselves.",
    ),
    ("upgrade-hold", "New features wait while a server has this setting. See compatibility.md."),
    (
        "snapshot-after",
        "16KiB to 16TiB. With a larger value, snapshots are rarer and starts take longer.",
    ),
    ("log-keep-size", "0 to 16TiB. A follower that is further behind gets a snapshot."),
    ("log-keep-entries", "Whichever of this and log-keep-size is reached first counts."),
    ("log-max-size", "At least twice snapshot-after."),
    ("log-segment-size", "64KiB to 1GiB."),
    ("serf-reconnect-timeout", "At least 1s."),
    ("dead-server-grace", "At least 10s. `cronclave raft remove` takes the vote at once."),
    ("log-level", "Dkron's fatal and panic are accepted, and mean error. Read again on SIGHUP."),
    (
        "log-format",
        "With journald, each value is a field of its own, which `journalctl -o verbose` shows.",
    ),
    ("encrypt", "16, 24 or 32 bytes in base64, as in Dkron. `cronclave keygen` prints one."),
    ("encrypt-also", "The node decrypts with it, and never encrypts with it. See security.md."),
    (
        "encrypt-mode",
        "accept: accepts plain and encrypted traffic, and sends plain. send: accepts both, and \
         sends encrypted. require: accepts and sends only encrypted traffic. See security.md.",
    ),
    (
        "join-token",
        "Needed only for the first start: the node stores its keys and the address of the \
         server. A token for a server needs server as well.",
    ),
    ("oidc-issuer", "Needs the other settings that begin with `oidc-`."),
    ("oidc-client-id", "Required with oidc-issuer."),
    ("oidc-client-secret", "Belongs to oidc-client-id."),
    (
        "oidc-page",
        "Such as https://cron.example.com/. The provider has to allow `login/back` below it as a \
         redirect URL.",
    ),
    (
        "oidc-scopes",
        "Without it: profile, email, groups and the name in oidc-claim, as far as the provider \
         offers them.",
    ),
    ("oidc-claim", "The claim can be a list of strings, or a string that is one group."),
    ("oidc-claim-separator", "One character, or the word space. No group may contain it."),
    ("oidc-role", "The first matching entry counts. Users without one are rejected."),
    (
        "tls-cert-file",
        "Needs tls-key-file and tls-ca-file. Set encrypt as well, for the gossip. Read again on \
         SIGHUP.",
    ),
    ("tls-key-file", "Needs tls-cert-file and tls-ca-file."),
    ("tls-ca-file", "The file can have several certificates."),
    (
        "tls-names",
        "The common name has to be the node-name, and servers need the organizational unit server. \
         For tls-cert-file; certificates from join tokens are always checked.",
    ),
    (
        "mail-host",
        "Set the same value on all servers, because the leader sends the mail. See \
         notifications.md.",
    ),
    (
        "mail-port",
        "With 465, the connection uses TLS from the start. With other ports, it changes to TLS if \
         the server offers it.",
    ),
    (
        "mail-tls",
        "With offered, any certificate is accepted, and mail is sent unencrypted if TLS is missing \
         or fails. A trusted certificate is needed with required, and for mail-password.",
    ),
    ("mail-username", "Needs mail-password."),
    ("mail-password", "Needs mail-username."),
    (
        "mail-from",
        "Without it, mail-username is used if it is an address, else cronclave@localhost.",
    ),
    ("mail-payload", "In the template language of Dkron."),
    ("mail-subject-prefix", "A single space means no prefix."),
    ("pre-webhook-endpoint", "Set the same value on all servers."),
    ("pre-webhook-payload", "In the template language of Dkron."),
    ("pre-webhook-headers", "Masked in all output, because it can contain a token."),
    ("webhook-endpoint", "Set the same value on all servers."),
    ("webhook-payload", "In the template language of Dkron."),
    ("webhook-headers", "Masked in all output, because it can contain a token."),
    ("cronitor-endpoint", "Set the same value on all servers."),
    (
        "metrics-addr",
        "The default port is 9422. Agents answer /metrics only here. Everybody who can reach this \
         address can read the names of jobs.",
    ),
    ("enable-prometheus", "Their names begin with dkron_job, dkron_grpc and dkron_scheduler."),
    (
        "statsd-addr",
        "host or host:port, with the default port 8125. The metrics are sent every 10 seconds; the \
         leader sends those of the cluster.",
    ),
    ("dog-statsd-addr", "Otherwise the same as statsd-addr."),
    ("dog-statsd-tags", "For dog-statsd-addr."),
    (
        "otel-endpoint",
        "host:port uses TLS, http://host:port does not. See operating.md for the protocol and \
         headers. Jobs on a node with this setting get TRACEPARENT in their environment.",
    ),
];
