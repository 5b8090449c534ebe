//! The options of a run: [`Options`].

use std::time::Duration;

use cronclave_core::history::retention::Limits;
use cronclave_core::planted::stress::Stress;
use cronclave_core::state::level::Level;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// Interval of jobs in runs that last for hours, in seconds.
const NIGHTLY: u32 = 60;

/// Number of bulk jobs that may be due at the same time: more than one log entry can claim.
const CROWD: usize = 600;

/// The first seed whose pauses can have an end, whose notifications can be mail, and whose plan can
/// be unscripted. Tests rely on the exact runs of lower seeds.
pub(super) const NEWER_OPTIONS_FROM: u64 = 100_000;

/// The greatest value of the option `alerts`.
pub(crate) const ALERTS_MAX: usize = 4;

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

/// The options of a run. Each seed switches most faults and loads off, so that rare ones meet
/// (swarm testing: Groce et al., "Swarm Testing", ISSTA 2012).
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
    /// Number of jobs in a hundred that are special: they run on all nodes or on several, have more
    /// retries, are ephemeral, or have a start or an expiry at which they are due. Clients also
    /// change the cluster's time zone.
    pub variety: u32,
    /// Number of jobs in a hundred that have rules for runs: parents, a concurrency policy, retries
    /// on another node, limits. Clients also cancel executions, pause jobs, labels and the cluster,
    /// and set limits and calendars.
    pub rules: u32,
    /// Number of pauses in a hundred that end by themselves.
    pub timed_pauses: u32,
    /// Number of workflows with joins that are created at the beginning and never changed.
    pub workflows: u8,
    /// Number of jobs with steps. Clients write only about these, and about one job that goes
    /// through its nodes in turns. The checkers that need the reference model do not run.
    pub steps: u8,
    /// Number of teams, of which every other one needs an agent. Clients write only as their
    /// members and as the cluster's admin, and the same checkers run as with steps.
    pub teams: u8,
    /// Number of jobs with slots, priorities and preferred nodes. Clients write only about these
    /// and the jobs with steps, and drain agents. The same checkers run as with steps.
    pub fleet: u8,
    /// The setting `max-runs` of the agents, in turn; 0 for none. It needs `fleet`.
    pub max_runs: Vec<u32>,
    /// Number of agents that listen on no port. They are the first ones.
    pub dial_out: usize,
    /// Whether a node takes over the processes and results that its last start has left.
    pub live_restore: bool,
    /// Number of jobs in a hundred that use secrets. Clients also set and delete secrets and
    /// restrict their use, and notifications are sent.
    pub secrets: u32,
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
            variety: 0,
            rules: 0,
            timed_pauses: 0,
            workflows: 0,
            steps: 0,
            teams: 0,
            fleet: 0,
            max_runs: Vec::new(),
            dial_out: 0,
            live_restore: false,
            secrets: 0,
            deferrals: 0,
            alerts: 0,
            slow_receivers: 0,
            has_operator: false,
            stress: Stress::default(),
            crowd: 0,
            leave_drain: 0,
            bootstrap_expect: 0,
            history: Limits::default(),
            mutant: None,
        }
    }
}

/// Returns the level of a seed. One seed in six begins with nodes of the previous version. It uses
/// a random stream of its own, so everything else in the seed stays the same.
fn level_of(seed: u64) -> u32 {
    let rng = &mut StdRng::seed_from_u64(seed ^ 0x6c65_7665_6c2e_2e31);
    if rng.random_ratio(1, 6) { Level::KNOWN.0 - 1 } else { Level::KNOWN.0 }
}

/// Returns the option `deferrals` of a seed, from a random stream of its own.
fn deferrals_of(seed: u64) -> u32 {
    let rng = &mut StdRng::seed_from_u64(seed ^ 0x6465_6665_7272_616c);
    if seed >= NEWER_OPTIONS_FROM && rng.random_ratio(1, 2) { 30 } else { 0 }
}

impl Options {
    /// Returns the options of a seed.
    pub fn draw(seed: u64) -> Self {
        let drawn = Self::draw_first(seed);
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x7661_7269_6574_7931);
        let crowd = if rng.random_ratio(2, 3) { CROWD } else { 0 };
        Self {
            variety: *[0, 0, 30, 60].choose(rng).expect("not empty"),
            leave_drain: *[0, 3, 30].choose(rng).expect("not empty"),
            rules: *[0, 0, 40, 90].choose(rng).expect("not empty"),
            timed_pauses: if seed >= NEWER_OPTIONS_FROM { 50 } else { 0 },
            secrets: if seed.is_multiple_of(3) { 40 } else { 0 },
            deferrals: deferrals_of(seed),
            crowd: if drawn.stock >= CROWD { crowd } else { 0 },
            ..drawn
        }
    }

    /// Draws the options that seeds have had from the beginning, from the first random stream.
    fn draw_first(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x6f70_7469_6f6e_7321);
        let pick = |rng: &mut StdRng, from: &[u64]| *from.choose(rng).expect("not empty");
        let rare = |rng: &mut StdRng, of: u32, ppm: u32| {
            if rng.random_ratio(1, of) { rng.random_range(1..=ppm) } else { 0 }
        };
        let servers = *[1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7].choose(rng).expect("not empty");
        let sync = pick(rng, &[1_000, 5_000, 5_000, 20_000, 60_000]);
        let latency = pick(rng, &[500, 1_500, 1_500, 5_000, 15_000]);
        let rest = pick(rng, &[50_000, 200_000, 400_000, 2_000_000]);
        let run = pick(rng, &[20_000, 400_000, 2_000_000, 12_000_000]);
        let drawn = Self {
            seed,
            servers,
            agents: rng.random_range(0..=2),
            spares: usize::from(servers < 6 && rng.random_ratio(1, 5)),
            raft_multiplier: if rng.random_ratio(1, 10) { 3 } else { 1 },
            latency: Range::micros(rng.random_range(50..=latency / 2), latency),
            loss: rare(rng, 4, 20_000),
            duplicate: rare(rng, 4, 200_000),
            tail: rare(rng, 4, 10_000),
            sync: Range::micros(sync / 10, sync),
            turn: Range::micros(0, *[0, 0, 0, 500].choose(rng).expect("not empty")),
            skew: *[0, 5, 5, 200].choose(rng).expect("not empty"),
            clients: rng.random_range(1..=4),
            rest: Range::micros(rest / 4, rest),
            jobs: pick(rng, &[3, 8, 20, 60]) as usize,
            stock: 0,
            reads: rng.random_range(10..=60),
            job_bytes: 0,
            period: *[1, 1, 2, 5].choose(rng).expect("not empty"),
            run: Range::micros(run / 100, run),
            fails: *[0, 10, 50].choose(rng).expect("not empty"),
            snapshot_kb: *[0, 0, 16, 64].choose(rng).expect("not empty"),
            segment_kb: *[16, 64, 256].choose(rng).expect("not empty"),
            grace: *[86_400, 86_400, 20].choose(rng).expect("not empty"),
            lost_after: *[60, 60, 3].choose(rng).expect("not empty"),
            level: level_of(seed),
            ..Self::default()
        };
        if servers >= 3 && rng.random_ratio(1, 12) {
            return drawn.with_large_snapshots();
        }
        if rng.random_ratio(1, 8) {
            return drawn.with_a_night();
        }
        let stock = if rng.random_ratio(1, 25) { pick(rng, &[1_000, 3_000]) } else { 0 };
        Self { stock: stock as usize, ..drawn }
    }

    /// Returns the same with jobs so large that a snapshot takes many messages.
    fn with_large_snapshots(self) -> Self {
        Self {
            clients: 4,
            rest: Range::micros(100_000, 300_000),
            jobs: 20,
            reads: 20,
            job_bytes: 80_000,
            snapshot_kb: 1_000,
            segment_kb: 1_024,
            ..self
        }
    }

    /// Returns the same with a few jobs that are due by the minute or by the hour, for a run of
    /// hours.
    fn with_a_night(self) -> Self {
        Self { clients: 1, jobs: 8, stock: 20, period: NIGHTLY, ..self }
    }

    /// Spreads the machines of one seed in six over two or three regions. It uses a random stream
    /// of its own.
    pub(super) fn draw_regions(&mut self) {
        let rng = &mut StdRng::seed_from_u64(self.seed ^ 0x7265_6769_6f6e_7321);
        if rng.random_ratio(1, 6) {
            self.regions = rng.random_range(2..=3);
            self.round_trip = rng.random_range(20..=300);
        }
    }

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
