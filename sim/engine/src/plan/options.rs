//! The options of a run: [`Options`].

use std::time::Duration;

use cronclave_core::history::retention::Limits;
use cronclave_core::planted::stress::Stress;
use cronclave_core::state::level::Level;
use rand::RngExt;
use rand::rngs::StdRng;

use super::Features;

/// Interval of jobs in runs that last for hours, in seconds.
const NIGHTLY: u32 = 60;

/// The greatest value of the option `alerts`.
pub(crate) const ALERTS_MAX: usize = 4;

/// The default of the option `trials`. Most differences of twins need several incidents to meet.
pub(crate) const TRIALS: u32 = 8;

/// A range of durations, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    /// The least duration.
    pub from: u64,
    /// The greatest duration.
    pub to: u64,
}

impl Range {
    /// Creates a range of microseconds.
    pub const fn micros(from: u64, to: u64) -> Self {
        Self { from, to }
    }

    /// Draws a duration in the range.
    pub fn draw(self, rng: &mut StdRng) -> Duration {
        Duration::from_micros(rng.random_range(self.from..=self.to.max(self.from)))
    }
}

/// The options of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Options {
    /// Seed for everything that the plan does not determine.
    pub seed: u64,
    /// Number of servers that found the cluster.
    pub servers: usize,
    /// Number of agents.
    pub agents: usize,
    /// Number of spare servers. They are down at first, and join when they are started.
    pub spares: usize,
    /// Factor for the timeouts of Raft, 1 to 10.
    pub raft_multiplier: u8,
    /// Duration of a packet's way.
    pub latency: Range,
    /// The packets that always take the longest latency, while all others are fast.
    pub slowest: Option<super::Slowest>,
    /// Number of regions, over which the machines are spread in turn.
    pub regions: usize,
    /// Additional round trip between two regions, in milliseconds.
    pub round_trip: u32,
    /// Number of lost packets in a million.
    pub loss: u32,
    /// Number of packets in a million that arrive twice.
    pub duplicate: u32,
    /// Number of packets in a million that take up to a hundred times as long.
    pub tail: u32,
    /// Number of datagrams in a million that arrive once more, up to two minutes later.
    pub echo: u32,
    /// Duration of a sync.
    pub sync: Range,
    /// Duration of a node's turn. Inputs wait meanwhile.
    pub turn: Range,
    /// Microseconds that a turn takes longer for each entry that it applies, and for each job or
    /// execution that it looks at.
    pub work: u32,
    /// Microseconds that the store of the execution history takes for each change. With 0 it takes
    /// any number of them within a few seconds.
    pub history_work: u32,
    /// The greatest error of wall clocks at the start, in milliseconds.
    pub skew: u32,
    /// Number of clients. Each sends one request at a time.
    pub clients: usize,
    /// Pause of a client between two requests.
    pub rest: Range,
    /// Number of jobs that clients write.
    pub jobs: usize,
    /// Number of bulk jobs. They are created at the beginning and never changed.
    pub stock: usize,
    /// Number of reads in a hundred requests.
    pub reads: u32,
    /// Additional length of the command of each job, in bytes.
    pub job_bytes: u32,
    /// The shortest interval of jobs, in seconds.
    pub period: u32,
    /// Duration of processes.
    pub run: Range,
    /// Number of processes in a hundred that fail.
    pub fails: u32,
    /// A snapshot is taken after this many kilobytes of log; 0 is the product's default.
    pub snapshot_kb: u32,
    /// Length of a segment of the log, in kilobytes.
    pub segment_kb: u32,
    /// How long a dead server keeps its vote, in seconds.
    pub grace: u32,
    /// Time without an answer of its node after which an execution is lost, in seconds.
    pub lost_after: u32,
    /// The newest level that the version of each node supports at the start.
    pub level: u32,
    /// The job options and requests that clients use.
    pub features: Features,
    /// Number of workflows with joins that are created at the beginning and never changed.
    pub workflows: u8,
    /// The setting `max-runs` of the agents, in turn; 0 for none.
    pub max_runs: Vec<u32>,
    /// Number of agents that listen on no port. They are the first ones.
    pub dial_out: usize,
    /// Number of agents that do not run as root. They are the last ones.
    pub unprivileged: usize,
    /// Whether a node takes over the processes and results that its last start has left.
    pub live_restore: bool,
    /// Whether the log, the snapshots and the history of each machine are mount points.
    pub volumes: bool,
    /// Number of recipients in a hundred that a mail server defers. With 0, notifications go to a
    /// webhook; else they are mail for three recipients, who sometimes also reject it.
    pub deferrals: u32,
    /// Number of notification rules for some events of some jobs, beside the one for all results.
    pub alerts: usize,
    /// Number of messages in a hundred whose receiver is slow, times out or never answers.
    pub slow_receivers: u32,
    /// Whether an operator watches status, members and outputs, and clients use all kinds of lists.
    pub has_operator: bool,
    /// Limits of the core that are small, and its rare branches that are provoked.
    pub stress: Stress,
    /// Number of bulk jobs that are due at the same second of each minute.
    pub crowd: usize,
    /// How long a server that leaves lets its executions continue, in seconds.
    pub leave_drain: u32,
    /// The setting `bootstrap-expect` of the founders; 0 for their number.
    pub bootstrap_expect: usize,
    /// Limits of the execution history.
    pub history: Limits,
    /// Number of trials of the twins for each job that is drawn for them.
    pub trials: u32,
    /// Name of the planted fault, if there is one.
    pub mutant: Option<String>,
}

impl Default for Options {
    /// Returns the options of a quiet cluster: three servers and an agent, a good network and a
    /// light load.
    fn default() -> Self {
        Self {
            seed: 1,
            servers: 3,
            agents: 1,
            spares: 0,
            raft_multiplier: 1,
            latency: Range::micros(200, 1_500),
            slowest: None,
            regions: 1,
            round_trip: 0,
            loss: 0,
            duplicate: 0,
            tail: 0,
            echo: 0,
            sync: Range::micros(1_000, 5_000),
            turn: Range::micros(0, 0),
            work: 0,
            history_work: 0,
            skew: 5,
            clients: 2,
            rest: Range::micros(100_000, 400_000),
            jobs: 8,
            stock: 0,
            reads: 40,
            job_bytes: 0,
            period: 1,
            run: Range::micros(5_000, 400_000),
            fails: 10,
            snapshot_kb: 0,
            segment_kb: 64,
            grace: 86_400,
            lost_after: 60,
            level: Level::KNOWN.0,
            features: Features::default(),
            workflows: 0,
            max_runs: Vec::new(),
            unprivileged: 0,
            dial_out: 0,
            live_restore: false,
            volumes: false,
            deferrals: 0,
            alerts: 0,
            slow_receivers: 0,
            has_operator: false,
            stress: Stress::default(),
            crowd: 0,
            leave_drain: 0,
            bootstrap_expect: 0,
            history: Limits::default(),
            trials: TRIALS,
            mutant: None,
        }
    }
}

impl Options {
    /// Returns how much longer a packet between two machines takes because of their regions.
    pub fn distance(&self, from: usize, to: usize) -> Duration {
        let is_far = from % self.regions != to % self.regions;
        Duration::from_micros(u64::from(self.round_trip) * 500) * u32::from(is_far)
    }

    /// Returns the factor for Raft's timeouts that servers reach at most while nothing is broken.
    pub fn slowness(&self) -> u32 {
        u32::from(self.raft_multiplier).max(self.round_trip.div_ceil(50).min(10))
    }

    /// Returns whether a run has hours in which little happens.
    pub fn has_night(&self) -> bool {
        self.period >= NIGHTLY
    }

    /// Returns the number of machines.
    pub fn machines(&self) -> usize {
        self.servers + self.agents + self.spares
    }

    /// Returns whether a machine is a server: a founder or a spare.
    pub fn is_server(&self, host: usize) -> bool {
        host < self.servers || host >= self.servers + self.agents
    }

    /// Returns whether a machine is an agent that listens on no port.
    pub(crate) fn dials_out(&self, host: usize) -> bool {
        (self.servers..self.servers + self.dial_out).contains(&host)
    }

    /// Returns the setting `max-runs` of a machine at the start.
    pub(crate) fn max_runs_of(&self, host: usize) -> Option<u32> {
        let agent = host.checked_sub(self.servers).filter(|_| !self.is_server(host))?;
        self.max_runs.iter().copied().cycle().nth(agent).filter(|max| *max > 0)
    }

    /// Returns the longest duration of an election with these options.
    pub fn election_max(&self) -> Duration {
        Duration::from_millis(250) * self.slowness()
    }
}
