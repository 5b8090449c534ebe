//! [`KEYS`]: the list of all settings of an agent. Flags, environment variables, configuration file
//! and `--print-config` are based on it.

mod descriptions;

/// One setting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    /// The name of the flag. In the variable and in the file `_` can replace `-`.
    pub(crate) name: &'static str,
    /// Another name in the file and in the environment, or empty.
    pub(crate) alias: &'static str,
    /// The type of the value.
    pub(crate) kind: Kind,
    /// The default, or empty if there is none.
    pub(crate) default: &'static str,
    /// Whether the setting has an effect.
    pub(crate) standing: Standing,
    /// Whether the value can be printed.
    pub(crate) shown: Shown,
    /// The line in `--help`.
    pub(crate) help: &'static str,
}

/// The types of settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// `true` or `false`. The flag without a value means `true`.
    Switch,
    /// Any text.
    Text,
    /// A whole number.
    Number,
    /// A duration with a unit, such as `1h30m`.
    Duration,
    /// A list of texts. The flag is repeated, or the texts are separated by commas.
    List,
    /// A list of `key=value` pairs.
    Tags,
}

/// Whether a setting has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The setting has an effect.
    Built,
    /// A setting of Dkron without function yet. A warning is printed if it is set.
    NotBuilt,
    /// Like `NotBuilt`, but not a flag in Dkron either.
    NotBuiltNoFlag,
    /// A setting of Dkron that is accepted without a warning, because there is nothing to do for
    /// it.
    Needless,
}

/// Whether a value can be printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shown {
    /// The value is printed.
    Plain,
    /// The value is or can contain a secret, and is masked.
    Masked,
}

const fn built(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Key {
    let (standing, shown) = (Standing::Built, Shown::Plain);
    Key { name, alias: "", kind, default, standing, shown, help }
}

const fn secret(name: &'static str, kind: Kind, help: &'static str) -> Key {
    Key { shown: Shown::Masked, ..built(name, kind, "", help) }
}

const fn later(name: &'static str, kind: Kind, shown: Shown) -> Key {
    let help = "Dkron setting that is not supported yet";
    Key { name, alias: "", kind, default: "", standing: Standing::NotBuilt, shown, help }
}

const fn run_retry(name: &'static str, kind: Kind) -> Key {
    let help = "Dkron setting without effect: a run is sent again until its node confirms it";
    Key { standing: Standing::Needless, ..built(name, kind, "", help) }
}

/// All settings, in the order of `--help` and `--print-config`.
pub(crate) const KEYS: &[Key] = &[
    built(
        "server",
        Kind::Switch,
        "false",
        "Run a server: it votes, schedules runs and answers HTTP",
    ),
    built(
        "node-name",
        Kind::Text,
        "",
        "Name of this node, unique in the cluster (default: the host name)",
    ),
    built(
        "bootstrap-expect",
        Kind::Number,
        "0",
        "Number of servers that found the cluster together",
    ),
    built(
        "retry-join",
        Kind::List,
        "",
        "Address of a node to join, retried until it succeeds; repeatable",
    ),
    built("retry-interval", Kind::Duration, "30s", "Time between two attempts to join"),
    built(
        "retry-max",
        Kind::Number,
        "0",
        "Dkron setting without effect: a node tries until it has joined",
    ),
    built(
        "join",
        Kind::List,
        "",
        "Address of a node to join, if retry-join is not set; repeatable",
    ),
    built("data-dir", Kind::Text, "./cronclave.data", "Data directory of this node"),
    built(
        "bind-addr",
        Kind::Text,
        "{{ GetPrivateIP }}:8946",
        "Address for gossip (UDP); connections between nodes (TCP) use the same host",
    ),
    built(
        "advertise-addr",
        Kind::Text,
        "",
        "Address at which other nodes reach this one (default: bind-addr)",
    ),
    built("rpc-port", Kind::Number, "6868", "Port for connections between nodes (TCP)"),
    built(
        "advertise-rpc-port",
        Kind::Number,
        "",
        "Port at which other nodes connect (default: rpc-port)",
    ),
    built("http-addr", Kind::Text, "127.0.0.1:8080", "Address of the HTTP API and the web UI"),
    built(
        "http-origins",
        Kind::List,
        "",
        "Origin of web pages that can change jobs, such as https://cron.example.com; repeatable",
    ),
    built(
        "page-url",
        Kind::Text,
        "",
        "URL of the web UI, for links in notifications (default: oidc-page)",
    ),
    built("http-cert-file", Kind::Text, "", "Certificate for HTTPS (PEM)"),
    built("http-key-file", Kind::Text, "", "Private key for HTTPS (PEM)"),
    built(
        "http-open",
        Kind::Switch,
        "false",
        "Allow HTTP calls without a token, only for trusted networks",
    ),
    Key {
        alias: "tags",
        ..built(
            "tag",
            Kind::Tags,
            "",
            "Tag of this node, as key=value, by which jobs select nodes; repeatable",
        )
    },
    built("datacenter", Kind::Text, "dc1", "Value of the tag dc"),
    built("region", Kind::Text, "global", "Value of the tag region"),
    built("timezone", Kind::Text, "UTC", "Default time zone of a new cluster"),
    built("misfire-grace", Kind::Duration, "1h", "How late a run can start"),
    built(
        "history-rows-per-job",
        Kind::Number,
        "1000",
        "Maximum number of stored executions of a job",
    ),
    built("history-bytes", Kind::Text, "1GiB", "Maximum size of the execution history"),
    built("history-age", Kind::Duration, "2160h", "How long executions are stored after their end"),
    built(
        "allow-users",
        Kind::List,
        "",
        "Account that jobs can use on this node; repeatable (default: all)",
    ),
    built(
        "allow-executors",
        Kind::List,
        "",
        "Executor that jobs can use on this node, such as http; repeatable (default: all)",
    ),
    built(
        "allow-commands",
        Kind::List,
        "",
        "Command that jobs can run on this node; * matches any text; repeatable (default: all)",
    ),
    built(
        "secrets-dir",
        Kind::Text,
        "",
        "Directory with secrets for jobs on this node, one file each",
    ),
    built("secrets-vault-addr", Kind::Text, "", "URL of HashiCorp Vault or OpenBao, for secrets"),
    built(
        "secrets-vault-path",
        Kind::Text,
        "secret/cronclave",
        "Mount of the engine KV version 2, and the folder with the secrets",
    ),
    built(
        "secrets-vault-auth",
        Kind::Text,
        "token",
        "Auth method for Vault: token, approle or kubernetes",
    ),
    built(
        "secrets-vault-auth-path",
        Kind::Text,
        "",
        "Mount of the auth method (default: its name)",
    ),
    built("secrets-vault-role", Kind::Text, "", "Role ID for approle, or the role for kubernetes"),
    secret("secrets-vault-token", Kind::Text, "Token for Vault, or the secret ID for approle"),
    built("secrets-vault-token-file", Kind::Text, "", "File with the value of secrets-vault-token"),
    built("secrets-vault-namespace", Kind::Text, "", "Namespace in Vault"),
    built("secrets-vault-ca-file", Kind::Text, "", "Certificate authorities of Vault (PEM)"),
    built("secrets-aws-manager", Kind::Text, "", "Prefix of secrets in AWS Secrets Manager"),
    built("secrets-aws-parameters", Kind::Text, "", "Prefix of secrets in AWS Parameter Store"),
    built(
        "secrets-exec",
        Kind::Text,
        "",
        "Command that prints a secret, whose name is added as the last argument",
    ),
    built(
        "secrets-cache",
        Kind::Duration,
        "1m",
        "How long answers of Vault, AWS and secrets-exec are used again",
    ),
    built(
        "output-bytes",
        Kind::Text,
        "1GiB",
        "Maximum size of all outputs that this node stores for jobs with output: keep",
    ),
    built(
        "output-age",
        Kind::Duration,
        "168h",
        "How long this node stores outputs of jobs with output: keep",
    ),
    built(
        "drain-timeout",
        Kind::Duration,
        "unlimited",
        "Maximum time for a stop; runs that are still active are ended in time",
    ),
    built("profile", Kind::Text, "lan", "Timing of gossip: lan, wan or local"),
    built("raft-multiplier", Kind::Number, "1", "Least factor for the timeouts of Raft, 1 to 10"),
    built(
        "upgrade-hold",
        Kind::Switch,
        "false",
        "Keep the cluster compatible with the previous version",
    ),
    built(
        "snapshot-after",
        Kind::Text,
        "64MiB",
        "Growth of the log after which a snapshot is created",
    ),
    built(
        "log-keep-size",
        Kind::Text,
        "256MiB",
        "Size of the log that is kept after a snapshot, for slow followers",
    ),
    built(
        "log-keep-entries",
        Kind::Number,
        "500000",
        "Number of log entries that are kept after a snapshot",
    ),
    built(
        "log-max-size",
        Kind::Text,
        "1GiB",
        "Size of the log without a snapshot at which writes are rejected",
    ),
    built("log-segment-size", Kind::Text, "64MiB", "Size at which a new log file is started"),
    Key {
        alias: "reconnect-timeout",
        ..built(
            "serf-reconnect-timeout",
            Kind::Duration,
            "24h",
            "How long a failed node stays in the list of members",
        )
    },
    built(
        "dead-server-grace",
        Kind::Duration,
        "72h",
        "How long a dead server keeps its vote, if no new server takes it",
    ),
    built("log-level", Kind::Text, "info", "Log level: trace, debug, info, warn or error"),
    built(
        "log-format",
        Kind::Text,
        "text",
        "Log format: text, json, or journald for the systemd journal",
    ),
    Key {
        shown: Shown::Masked,
        ..built(
            "encrypt",
            Kind::Text,
            "",
            "Encryption key for the traffic between nodes, the same on all nodes",
        )
    },
    Key {
        shown: Shown::Masked,
        ..built(
            "encrypt-also",
            Kind::Text,
            "",
            "Second key that this node accepts while the cluster changes its key",
        )
    },
    built(
        "encrypt-mode",
        Kind::Text,
        "require",
        "accept, send or require: steps for encrypting a running cluster",
    ),
    Key {
        shown: Shown::Masked,
        ..built("join-token", Kind::Text, "", "Join token that cronclave init has printed")
    },
    built(
        "oidc-issuer",
        Kind::Text,
        "",
        "URL of an OpenID Connect provider, for signing in to the web UI",
    ),
    built("oidc-client-id", Kind::Text, "", "Client id that is registered with the provider"),
    Key {
        shown: Shown::Masked,
        ..built("oidc-client-secret", Kind::Text, "", "Client secret for the provider")
    },
    built(
        "oidc-page",
        Kind::Text,
        "",
        "URL at which browsers reach the web UI (default: page-url)",
    ),
    built("oidc-scopes", Kind::List, "", "Scope of a sign-in, in addition to openid; repeatable"),
    built("oidc-claim", Kind::Text, "groups", "Claim with the groups of a user"),
    built("oidc-claim-separator", Kind::Text, "", "Separator of several groups in one string"),
    built(
        "oidc-role",
        Kind::List,
        "",
        "Role of a group, as group=role; * matches all users; repeatable",
    ),
    built("tls-cert-file", Kind::Text, "", "Certificate for connections between nodes (PEM)"),
    built("tls-key-file", Kind::Text, "", "Private key of tls-cert-file (PEM)"),
    built("tls-ca-file", Kind::Text, "", "Certificate authorities of the other nodes (PEM)"),
    built(
        "tls-names",
        Kind::Switch,
        "false",
        "Accept a certificate only from the node that it names",
    ),
    later("ui", Kind::Switch, Shown::Plain),
    built("mail-host", Kind::Text, "", "Mail server for mail to the owners of jobs when runs end"),
    built("mail-port", Kind::Number, "25", "Port of the mail server"),
    built(
        "mail-tls",
        Kind::Text,
        "offered",
        "off, offered or required: when mail is sent over TLS",
    ),
    built("mail-username", Kind::Text, "", "User name for the mail server"),
    Key {
        shown: Shown::Masked,
        ..built("mail-password", Kind::Text, "", "Password for the mail server")
    },
    built("mail-from", Kind::Text, "", "Sender address of mail"),
    built("mail-payload", Kind::Text, "", "Template for the text of mail"),
    built("mail-subject-prefix", Kind::Text, "[Cronclave]", "Prefix of the subject of mail"),
    // The endpoints and headers of webhooks often contain a token.
    secret("pre-webhook-endpoint", Kind::Text, "URL that gets a request when a run starts"),
    secret(
        "pre-webhook-payload",
        Kind::Text,
        "Template for the body of requests to pre-webhook-endpoint",
    ),
    secret(
        "pre-webhook-headers",
        Kind::List,
        "Header of requests to pre-webhook-endpoint, as name:value; repeatable",
    ),
    secret("webhook-endpoint", Kind::Text, "URL that gets a request when a run ends"),
    secret("webhook-payload", Kind::Text, "Template for the body of requests to webhook-endpoint"),
    secret(
        "webhook-headers",
        Kind::List,
        "Header of requests to webhook-endpoint, as name:value; repeatable",
    ),
    later("webhook-url", Kind::Text, Shown::Masked),
    secret(
        "cronitor-endpoint",
        Kind::Text,
        "Cronitor URL that gets a request when a run starts or ends",
    ),
    built(
        "metrics-addr",
        Kind::Text,
        "",
        "Separate address for /metrics and /health, without tokens",
    ),
    built("enable-prometheus", Kind::Switch, "false", "Add the metrics of Dkron to /metrics"),
    built("statsd-addr", Kind::Text, "", "StatsD server that gets the metrics"),
    built("dog-statsd-addr", Kind::Text, "", "DogStatsD server that gets the metrics, with tags"),
    built(
        "dog-statsd-tags",
        Kind::List,
        "",
        "Tag of all DogStatsD metrics, as name:value; repeatable",
    ),
    built("otel-endpoint", Kind::Text, "", "OpenTelemetry collector that gets a trace of each run"),
    Key {
        standing: Standing::Needless,
        help: "Dkron setting without effect: no usage statistics are sent",
        ..built("disable-usage-stats", Kind::Switch, "", "")
    },
    run_retry("agent-run-max-retries", Kind::Number),
    run_retry("agent-run-retry-initial-interval", Kind::Duration),
    run_retry("agent-run-retry-max-interval", Kind::Duration),
    Key { standing: Standing::NotBuiltNoFlag, ..later("bootstrap", Kind::Switch, Shown::Plain) },
    Key { standing: Standing::NotBuiltNoFlag, ..later("devmode", Kind::Switch, Shown::Plain) },
    Key {
        standing: Standing::NotBuiltNoFlag,
        ..later("reconcileinterval", Kind::Text, Shown::Plain)
    },
];

impl Key {
    /// Returns the longer description: the allowed range and the consequences.
    pub(crate) fn more(&self) -> &'static str {
        descriptions::MORE.iter().find(|(name, _)| *name == self.name).map_or("", |(_, more)| more)
    }
}

/// Minimum similarity of two names, from 0 to 1, for one to be suggested for the other.
const LIKENESS_MIN: f64 = 0.75;

/// Finds a setting by its name. As in Dkron, case is ignored and `_` stands for `-`.
pub(crate) fn find(name: &str) -> Option<&'static Key> {
    let name = normal(name);
    KEYS.iter().find(|key| key.name == name || (!key.alias.is_empty() && key.alias == name))
}

/// Returns the setting whose name is most similar to `name`, if one is similar enough.
pub(crate) fn nearest(name: &str) -> Option<&'static str> {
    let names = KEYS.iter().flat_map(|key| [key.name, key.alias]);
    nearest_of(&normal(name), names.filter(|name| !name.is_empty()))
}

/// Returns the entry of `names` that is most similar to `name`, if one is similar enough.
pub(crate) fn nearest_of<'a>(
    name: &str,
    names: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let rated = names.into_iter().map(|other| (strsim::jaro_winkler(name, other), other));
    let best = rated.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (best.0 >= LIKENESS_MIN).then_some(best.1)
}

fn normal(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;

    #[test]
    fn each_name_stands_once() {
        let mut names: Vec<&str> = KEYS.iter().flat_map(|key| [key.name, key.alias]).collect();
        names.retain(|name| !name.is_empty());
        names.sort_unstable();
        assert!(names.windows(2).all(|pair| pair[0] != pair[1]), "{names:?}");
    }

    #[test]
    fn the_manual_has_every_setting() {
        let built: Vec<&Key> = KEYS.iter().filter(|key| key.standing == Standing::Built).collect();
        let names: Vec<&str> = built.iter().map(|key| key.name).collect();
        assert_eq!(names, descriptions::MORE.iter().map(|(name, _)| *name).collect::<Vec<_>>());
        let mut table = String::from("| setting | default | meaning |\n|---|---|---|\n");
        for key in built {
            let default = match key.default {
                "" => String::new(),
                default => format!("`{default}`"),
            };
            let text = format!("{}. {}", key.help, key.more()).replace('|', "\\|");
            writeln!(table, "| `{}` | {default} | {text} |", key.name).unwrap();
        }
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/settings.md");
        let manual = std::fs::read_to_string(path).unwrap();
        let (before, old) = manual.split_at(manual.find("| setting |").unwrap());
        if std::env::var_os("CRONCLAVE_WRITE_DOCS").is_some() {
            std::fs::write(path, format!("{before}{table}")).unwrap();
        } else {
            let how = "make it anew with CRONCLAVE_WRITE_DOCS=1 cargo test the_manual_has_every";
            assert_eq!(old, table, "docs/settings.md has another table: {how}");
        }
    }

    #[test]
    fn names_are_found_as_dkron_finds_them() {
        assert_eq!(find("bootstrap_expect").unwrap().name, "bootstrap-expect");
        assert_eq!(find("Retry-Join").unwrap().name, "retry-join");
        assert_eq!(find("tags").unwrap().name, "tag");
        assert!(find("").is_none());
        assert!(find("nonsense").is_none());
    }

    #[test]
    fn the_nearest_name_is_offered_and_none_for_nonsense() {
        assert_eq!(nearest("retry-jion"), Some("retry-join"));
        assert_eq!(nearest("bootstrap_expects"), Some("bootstrap-expect"));
        assert_eq!(nearest("zzz"), None);
    }
}
