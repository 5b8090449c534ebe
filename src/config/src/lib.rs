//! Configuration of a node: [`AgentConfig`], checked, and independent of files and flags. The
//! module `settings` declares the settings from which it is made.
//!
//! The command line creates it, and the shell uses it. Types such as newtypes, enums and `NonZero`
//! exclude wrong single values, and combinations were checked when it was created.
//!
//! **Left out on purpose**
//! - Reading files, flags and the environment: `cli` does that, and leaves [`Reload`] for SIGHUP.

// Shared with the command line and the shell, but not a part of the library's interface.
#[doc(hidden)]
pub mod settings;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use chrono_tz::Tz;
use cronclave_base::id::NodeName;
use cronclave_consensus::codec::log::LogLimits;
use cronclave_consensus::membership::Profile;
#[doc(hidden)]
pub use cronclave_consensus::membership::Profile as GossipProfile;
use cronclave_consensus::raft::LogBounds;
use cronclave_core::node::policy::ZoneOrigin;
use cronclave_exec::{Allowed, KeepLimits};
#[doc(hidden)]
pub use cronclave_formats::setting_values::MASK;
use cronclave_formats::setting_values::UnknownValue;
#[doc(hidden)]
pub use cronclave_formats::setting_values::UnknownValue as NotAWord;
use cronclave_jobs::history::retention::Limits;
use cronclave_jobs::model::notifications::Notify;
use cronclave_net::trust::{SecondKey, TrustConfig};
use cronclave_notify::MailConfig;
use cronclave_process::exit::ExitError;
use cronclave_providers::discovery::Finder;
use cronclave_providers::oidc::ProviderConfig;
use cronclave_providers::secret_stores::SecretStores;
use cronclave_telemetry::TelemetryConfig;

use crate::settings::Settings;

/// Default port of gossip.
pub const GOSSIP_PORT: u16 = 8946;
/// Default port for peers.
pub const PEER_PORT: u16 = 6868;
/// Default port of HTTP.
pub const HTTP_PORT: u16 = cronclave_net::url::HTTP_PORT;
/// Largest size of all tags of a node together, in bytes of keys and values.
pub const TAGS_LEN_MAX: usize = 512;

/// Configuration of a node at its start.
#[derive(Clone, Debug)]
pub struct AgentConfig {
    /// The name of this node, unique in the cluster.
    pub node_name: NodeName,
    /// Whether the node has the name of its host, because no other was set.
    pub is_named_by_host: bool,
    /// Whether it is a server (votes, schedules, answers HTTP) or only runs jobs.
    pub server: bool,
    /// Number of servers that found the cluster together. `None`: this node never founds one.
    pub bootstrap_expect: Option<NonZeroU32>,
    /// Data directory. Created if it is missing.
    pub data_dir: PathBuf,
    /// Address where gossip listens. Peers listen on the same address, at
    /// [`rpc_port`](Self::rpc_port).
    pub bind: SocketAddr,
    /// Address where others reach this node's gossip. It is `0.0.0.0:0` on an agent that only
    /// dials out, and otherwise never an unspecified address.
    pub advertise: SocketAddr,
    /// The port where this node accepts peers.
    pub rpc_port: u16,
    /// The port where others reach this node's peer listener.
    pub advertise_rpc_port: u16,
    /// Address where a server answers HTTP. Port 0 means any free port.
    pub http_addr: SocketAddr,
    /// Origins whose web pages may send requests that change something, in addition to the server's
    /// own.
    pub http_origins: Vec<String>,
    /// PEM files of the certificate and key for HTTPS. `None` means HTTP.
    pub http_cert: Option<(PathBuf, PathBuf)>,
    /// Services outside of the cluster that this node uses.
    pub services: Services,
    /// Whether HTTP callers need no token, even if the cluster has tokens.
    pub http_open: bool,
    /// Addresses (`host:port`, not resolved) to join, and names of [`finders`](Self::finders).
    /// Empty if `retry_join` is not.
    pub join: Vec<String>,
    /// Like `join`, but retried for ever.
    pub retry_join: Vec<String>,
    /// Finders, which look up the addresses of nodes to join, by name.
    pub finders: BTreeMap<String, Finder>,
    /// How long to wait between two rounds of `retry_join`.
    pub retry_interval: Duration,
    /// Tags, by which jobs choose nodes. `dc` and `region` are among them.
    pub tags: BTreeMap<String, String>,
    /// Timing of gossip.
    pub profile: Profile,
    /// Factor for all timeouts of Raft, 1 to 10.
    pub raft_multiplier: u8,
    /// Whether this server keeps the cluster at its current feature level while it is a member.
    pub upgrade_hold: bool,
    /// Keys and certificates with which nodes prove their identity to each other.
    pub trust: TrustConfig,
    /// Size of the log before and after a snapshot.
    pub log_bounds: LogBounds,
    /// Limits for the files of the log.
    pub log_limits: LogLimits,
    /// Default time zone of the cluster, if this node founds it.
    pub timezone: Tz,
    /// Source of [`AgentConfig::timezone`].
    pub zone_origin: ZoneOrigin,
    /// How long a stop may take before it ends running executions; [`Duration::MAX`] means that it
    /// waits for them without a limit.
    pub drain_timeout: Duration,
    /// How late a run may still start after its scheduled time.
    pub misfire_grace: Duration,
    /// How much execution history a server keeps. It must be the same on all servers.
    pub history: Limits,
    /// How much output this node keeps of its runs of jobs with `output: keep`.
    pub outputs: KeepLimits,
    /// What jobs may do on this node.
    pub allowed: Allowed,
    /// Directory with a file for each secret of this node.
    pub secrets_dir: Option<PathBuf>,
    /// How long a failed member is remembered.
    pub reconnect_timeout: Duration,
    /// How long a dead server keeps its vote if no new server replaces it.
    pub dead_server_grace: Duration,
    /// Lowest level that is logged.
    pub log_level: LogLevel,
    /// Format of log lines.
    pub log_format: LogFormat,
    /// Member of a cluster, or a single server for trying things out.
    pub mode: Mode,
    /// The configuration file that was read, for the log.
    pub config_file: Option<PathBuf>,
    /// Warnings for the operator, one sentence each, logged at start.
    pub warnings: Vec<String>,
    /// Reads the settings again that may change while the node runs.
    pub reload: Reload,
}

impl AgentConfig {
    /// Returns the further settings for services, as they were at the start.
    pub fn integrations(&self) -> &Integrations {
        &self.reload.integrations
    }

    /// Returns all settings as they were at the start, for those that have no field here.
    #[doc(hidden)]
    pub fn settings(&self) -> &Settings {
        &self.reload.settings
    }
}

/// Services outside of the cluster that a node uses.
#[derive(Clone, Default)]
pub struct Services {
    /// OpenID Connect provider that signs users in on the web page.
    pub provider: Option<ProviderConfig>,
    /// Mail server for notifications about runs.
    pub mail: Option<MailConfig>,
    /// Notification rules from the settings of Dkron, with their names.
    pub notify: Vec<(String, Arc<Notify>)>,
    /// Metrics and traces of this node.
    pub telemetry: TelemetryConfig,
}

/// Further settings. [`Reload`] carries them, because a new field in [`Services`] or
/// [`TrustConfig`] would break programs that build these structs.
#[derive(Clone, Debug, Default)]
pub struct Integrations {
    /// URL of the web UI for links in notifications, ending in `/`.
    pub page_url: Option<String>,
    /// Scopes of a sign-in. Empty to choose among those that the provider offers.
    pub oidc_scopes: Vec<String>,
    /// Stores for secrets that neither the node nor the cluster has.
    pub secret_stores: Arc<SecretStores>,
    /// The key that is accepted beside `encrypt`.
    pub second_key: Option<SecondKey>,
}

impl fmt::Debug for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The address of a webhook is as secret as a password.
        let rules: Vec<&String> = self.notify.iter().map(|(name, _)| name).collect();
        let mut shown = f.debug_struct("Services");
        shown.field("provider", &self.provider).field("mail", &self.mail).field("notify", &rules);
        shown.finish_non_exhaustive()
    }
}

/// Member of a cluster, or a single server for trying things out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// A member of a cluster.
    Normal,
    /// One server on loopback in a temporary directory; prints its URL and a curl line.
    Dev,
}

/// New values of the settings that may change while the node runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reloaded {
    /// See [`AgentConfig::tags`].
    pub tags: BTreeMap<String, String>,
    /// See [`AgentConfig::log_level`]. Already in force.
    pub log_level: LogLevel,
    /// See [`AgentConfig::config_file`].
    pub config_file: Option<PathBuf>,
    /// See [`AgentConfig::warnings`].
    pub warnings: Vec<String>,
}

/// Reads the configuration again. A handle that is cheap to clone.
#[derive(Clone)]
pub struct Reload {
    read: Arc<dyn Fn() -> Result<Reloaded, ExitError> + Send + Sync>,
    integrations: Integrations,
    settings: Arc<Settings>,
}

impl Reload {
    /// Returns a handle that calls `read`.
    pub fn new(read: impl Fn() -> Result<Reloaded, ExitError> + Send + Sync + 'static) -> Self {
        Self {
            read: Arc::new(read),
            integrations: Integrations::default(),
            settings: Arc::default(),
        }
    }

    /// Adds the settings that [`AgentConfig::integrations`] returns.
    pub fn with_integrations(self, integrations: Integrations) -> Self {
        Self { integrations, ..self }
    }

    /// Adds what [`AgentConfig::settings`] returns.
    #[doc(hidden)]
    pub fn with_settings(self, settings: Settings) -> Self {
        Self { settings: Arc::new(settings), ..self }
    }

    /// Reads tags and log level again, and applies the level.
    ///
    /// # Errors
    /// If a file or a value is wrong. In this case nothing changes.
    pub fn read(&self) -> Result<Reloaded, ExitError> {
        (self.read)()
    }
}

impl fmt::Debug for Reload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reload")
    }
}

/// Lowest level that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Failures only. Dkron's `fatal` and `panic` mean this too.
    Error,
    /// Also problems that an operator should look at.
    Warn,
    /// Also start, membership and leadership.
    Info,
    /// Also each run.
    Debug,
    /// Also each step.
    Trace,
}

impl FromStr for LogLevel {
    type Err = UnknownValue;

    fn from_str(text: &str) -> Result<Self, UnknownValue> {
        match text {
            "error" | "fatal" | "panic" => Ok(Self::Error),
            "warn" | "warning" => Ok(Self::Warn),
            "info" => Ok(Self::Info),
            "debug" => Ok(Self::Debug),
            "trace" => Ok(Self::Trace),
            _ => Err(UnknownValue("trace, debug, info, warn, error, fatal, panic")),
        }
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        })
    }
}

/// Format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Plain text for people.
    Text,
    /// One JSON object per line.
    Json,
    /// systemd's journal, with a field for each value.
    Journald,
}

impl FromStr for LogFormat {
    type Err = UnknownValue;

    fn from_str(text: &str) -> Result<Self, UnknownValue> {
        match text {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            "journald" => Ok(Self::Journald),
            _ => Err(UnknownValue("text, json, journald")),
        }
    }
}
