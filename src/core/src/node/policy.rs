//! Settings of a node that were added after the first release: [`Policy`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cronclave_jobs::model::restrictions::Restrictions;
use cronclave_scheduler::dispatch::start_record::StartRecord;

use crate::jobs::notifications::Notify;
use crate::schedule::ZoneUpdate;
use crate::state::level::Level;

/// Settings that are not in [`NodeConfig`](super::config::NodeConfig), whose fields do not change.
/// Each has a default, so a driver that does not know a setting works as before.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Policy {
    /// The newest level that this node supports. A value below [`Level::KNOWN`] makes it behave
    /// like an older version, for tests of upgrades.
    pub level: Level,
    /// Whether the cluster's level must not be raised while this node is one of its servers: the
    /// setting `upgrade-hold`.
    pub holds_level: bool,
    /// How long running executions may continue when the node leaves the cluster, before they are
    /// ended. A stop has its own limit, in [`Input::Shutdown`](super::io::Input::Shutdown).
    pub leave_drain: Duration,
    /// The origin of the time zone that a cluster gets if this node founds it.
    pub zone: ZoneOrigin,
    /// Notification rules that the cluster gets whenever this node becomes the leader, by name.
    pub notify: Vec<(String, Arc<Notify>)>,
    /// Time zone rules that this node proposes as the leader, if those of the cluster are older.
    pub zone_rules: Option<Arc<ZoneUpdate>>,
    /// Whether this node runs jobs: the setting `run-jobs`.
    pub runs_jobs: bool,
    /// The number of its slots: the setting `max-runs`. `None` for no limit.
    pub max_runs: Option<u32>,
    /// Whether the driver keeps executions and their results while the node restarts: see
    /// [`Output::TakeOver`](super::io::Output::TakeOver).
    pub takes_over: bool,
    /// Whether executions continue through [`Output::Rehome`](super::io::Output::Rehome).
    pub keeps_runs: bool,
    /// Whether this agent listens on no port: it takes no part in gossip, and reaches the servers
    /// through [`ANY_SERVER`](super::io::ANY_SERVER).
    pub dials_out: bool,
    /// The last result of [`Node::other_voters`](super::Node::other_voters) before this start.
    pub last_peers: Vec<SocketAddr>,
    /// What the driver refuses to run, so that the leader chooses other nodes for that.
    #[doc(hidden)]
    pub restrictions: Option<Arc<Restrictions>>,
    /// Set if the driver carries out repairs: the time between two comparisons with the other
    /// servers, or zero for none.
    #[doc(hidden)]
    pub repairs: Option<Duration>,
    /// Whether the driver ends an execution when its lease does, and has a monotonic clock that
    /// counts a suspension of the machine. If not, executions with a lease fail.
    #[doc(hidden)]
    pub enforces_leases: bool,
    /// All that may have started of the executions in the journal, if the driver knows that.
    #[doc(hidden)]
    pub starts: Option<StartRecord>,
}

/// The origin of the time zone that a cluster gets when a node founds it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ZoneOrigin {
    /// Not known.
    #[default]
    Unknown,
    /// An operator has set it.
    Set,
    /// Nobody has set it, and the time zone of the machine is this other one.
    Machine(String),
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            level: Level::KNOWN,
            holds_level: false,
            leave_drain: Duration::ZERO,
            zone: ZoneOrigin::default(),
            notify: Vec::new(),
            zone_rules: None,
            runs_jobs: true,
            max_runs: None,
            takes_over: false,
            keeps_runs: false,
            dials_out: false,
            last_peers: Vec::new(),
            restrictions: None,
            repairs: None,
            enforces_leases: false,
            starts: None,
        }
    }
}
