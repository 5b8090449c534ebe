//! What the checkers have to know about a run: [`Setup`].

use std::time::Duration;

use cronclave_core::history::retention::Limits;
use cronclave_core::time::Mono;

use super::observations::Load;

/// The job that every run has, so that something is always due.
pub(crate) const TICK: &str = "tick";

/// What the checkers have to know about a run before it begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// Number of machines. They are numbered from 0.
    pub machines: usize,
    /// The most that a node may hold.
    pub bounds: Load,
    /// How much earlier than scheduled a process may start, by the true time. The cluster's clock
    /// may be ahead by as much.
    pub early_max: Duration,
    /// The same while the clocks of servers are wrong.
    pub early_max_with_wrong_clocks: Duration,
    /// How far the claims may be behind the cluster's clock at the end of the run.
    pub claim_lag: Duration,
    /// When the plan ends. Notifications that come up later need not have arrived at the end.
    pub end: Option<Mono>,
    /// Duration of a leader's lease.
    pub lease: Duration,
    /// How long a dead server keeps its vote.
    pub grace: Duration,
    /// Number of trials of the twins for each job that is drawn for them.
    pub trials: u32,
    /// The limits of the execution history.
    pub history: Limits,
    /// Whether older files may take the place of newer ones in this run.
    pub may_set_back: bool,
    /// In a run that may lose a majority of its disks: the number of machines that can lose synced
    /// data. After one more, everything that relies on one common log is no longer checked.
    pub losses_max: Option<usize>,
    /// Whether a rejected message of a peer is a violation. It is none where messages are forged.
    pub forbids_rejections: bool,
    /// Whether a node takes over the processes and results that its last start has left.
    pub takes_over: bool,
    /// Whether clients never insist on work that is done or lost.
    pub is_careful: bool,
    /// Whether such clients do insist on work that is done.
    pub may_repeat_whole: bool,
    /// Whether clients agree to the repeats that a plan lists.
    pub allows_repeats: bool,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            machines: 1,
            bounds: Load {
                inputs: 100_000,
                log_bytes: 1 << 30,
                disk_bytes: 1 << 31,
                requests: 16_384,
                frames: 1_000_000,
            },
            early_max: Duration::from_millis(50),
            early_max_with_wrong_clocks: Duration::from_millis(50),
            claim_lag: Duration::from_secs(5),
            end: None,
            lease: Duration::from_millis(250),
            grace: Duration::from_secs(86_400),
            trials: crate::plan::TRIALS,
            history: Limits::default(),
            losses_max: None,
            may_set_back: false,
            forbids_rejections: false,
            takes_over: false,
            is_careful: false,
            may_repeat_whole: false,
            allows_repeats: true,
        }
    }
}
