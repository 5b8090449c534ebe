//! A simulated cluster as one state machine: [`Sim`]. It has machines, a network, clients and a
//! plan.
//!
//! A world moves it: it takes out what has to happen later ([`Sim::take`]), and returns each event
//! when its time has come ([`Sim::handle`]). There are two worlds: a plain event heap
//! ([`crate::heap`]) and madsim (`crate::madsim_world`). Both run the same nodes in the same
//! production loop over the same disks, with the same plan and the same checkers.
//!
//! | module | contents |
//! |---|---|
//! | `machine` | what outlives a node: disk, clocks, processes |
//! | `running_node` | one boot of a node, a [`World`](cronclave_core::driver::World) |
//! | `log_writer`, `snapshots`, `history_thread` | how long disks take, and their faults |
//! | `engine_work` | how long reads of old entries and large changes take |
//! | `sessions`, `network` | sessions between nodes, and the fate of packets |
//! | `bandwidth`, `send_queue` | the time that frames take on narrow links |
//! | `blocked_threads` | the threads that wait for a hanging volume |
//! | `startup`, `damage`, `addresses` | the start of a node; damaged files; changes of addresses |
//! | `last_copies` | the checker of the records that survive damage |
//! | `tunnels` | the way of agents that only dial out |
//! | `job_processes` | processes of jobs, which outlive their node |
//! | `leases`, `survivors` | processes that their leases end, and those that nothing ends |
//! | `receiver` | the webhook or mail server that gets the notifications |
//! | `clients`, `workload`, `bulk_jobs` | the requests of clients |
//! | `probes`, `expectations` | requests and checks that a plan asks for |
//! | `faults`, `aims` | what a plan does, at a time or at an event |
//! | `protocol`, `voter_changes`, `member_requests` | checkers of messages, voters and leadership |
//! | `rollouts` | a folder of jobs and settings that is changed in batches |
//! | `credentials` | join tokens, certificates and keys, with their checker |
//! | `copies` | copies of data directories |
//! | `failover`, `promptness`, `node_checks` | checkers that know machines, links and clocks |
//! | `resumption` | the checker of the first election, commit and start after a fault |
//! | `slow_commits`, `wasted_traffic` | checkers of clusters with slow disks and narrow links |
//! | `operator`, `history_queries` | whether nodes report the truth, and answer each query |
//! | `tolerance` | whether the cluster can lose as many servers as it says |
//! | `health` | which machines are well, and so have to work |
//! | `abstract_states` | what a run has reached, as feedback for a search |
//! | `log_events` | names of nodes, voters and removed entries, for the log of the run |
//! | `observers` | what the checkers and the log of the run are shown |
//! | `interactive`, `machine_view` | for the lab: steps that are added, the state of machines |
//! | `situations`, `past_bugs` | situations that only the simulated cluster can see |
//! | `rehearsed` | the cluster of a rehearsal: nodes of a backup, and skipped idle time |
//! | `fleet_cost` | a measurement with many agents |
//! | `ending`, `disaster` | the end of a run, and a recovery after it |
//! | `old_cluster` | the processes and servers that the lost cluster leaves behind |

mod abstract_states;
mod addresses;
mod aims;
mod bandwidth;
mod blocked_threads;
mod bulk_jobs;
mod clients;
#[path = "../check/cluster/copies.rs"]
mod copies;
mod credentials;
mod damage;
mod disaster;
mod ending;
mod engine_work;
mod expectations;
#[path = "../check/cluster/time_bounds/failover.rs"]
mod failover;
mod faults;
pub mod fleet_cost;
#[path = "../check/cluster/health.rs"]
mod health;
#[path = "../check/cluster/history_queries.rs"]
mod history_queries;
mod history_thread;
mod interactive;
mod job_processes;
#[path = "../check/cluster/last_copies.rs"]
mod last_copies;
mod leases;
mod log_events;
mod log_writer;
mod machine;
pub(crate) mod machine_view;
#[path = "../check/cluster/member_requests.rs"]
mod member_requests;
pub(crate) mod network;
#[path = "../check/cluster/node_checks.rs"]
mod node_checks;
mod observers;
mod old_cluster;
#[path = "../check/cluster/reports.rs"]
mod operator;
mod past_bugs;
mod probes;
#[path = "../check/cluster/time_bounds/promptness.rs"]
mod promptness;
#[path = "../check/cluster/protocol.rs"]
mod protocol;
mod receiver;
pub mod rehearsed;
#[path = "../check/cluster/time_bounds/resumption.rs"]
mod resumption;
mod rollouts;
mod running_node;
mod send_queue;
pub(crate) mod sessions;
mod situations;
#[path = "../check/cluster/time_bounds/slow_commits.rs"]
mod slow_commits;
mod snapshots;
mod startup;
#[path = "../check/cluster/survivors.rs"]
mod survivors;
#[path = "../check/cluster/tolerance.rs"]
mod tolerance;
mod tunnels;
#[path = "../check/cluster/voter_changes.rs"]
mod voter_changes;
#[path = "../check/cluster/wasted_traffic.rs"]
mod wasted_traffic;
pub(crate) mod workload;

use std::time::Duration;

use cronclave_consensus::raft::Work;
use cronclave_core::consensus::{SnapshotSource, SnapshotTask, TaskId};
use cronclave_core::history::store::View;
use cronclave_core::id::{ClusterId, ExecutionId, NodeId};
use cronclave_core::node::credentials::KeyTask;
use cronclave_core::node::io::{Input, Output};
use cronclave_core::time::Mono;

use self::bulk_jobs::BulkJobs;
use self::clients::Clients;
use self::machine::Machine;
use self::network::Net;
pub(crate) use self::observers::ClusterChecks;
pub use self::observers::Detail;
use self::probes::Probes;
use self::sessions::Packet;
use self::situations::Situations;
use crate::check::Checkers;
use crate::check::nodes::busy_loops::BusyLoops;
use crate::clock::MONO_BEGIN;
use crate::plan::{Action, During, Keep, Options, Plan, Step, Trigger};
use crate::planted::Layer;
use crate::random::RandomStream;
use crate::run::Look;
use crate::story::Story;
use crate::trace::Trace;

/// An event that happens at a given time.
#[derive(Debug)]
pub(crate) enum Event {
    /// A step of the plan.
    Step(usize),
    /// The node takes a turn.
    Turn { host: usize, life: u64 },
    /// The node's deadline has come. `at` is the deadline for which this was scheduled.
    Wake { host: usize, life: u64, at: Mono },
    /// A packet arrives.
    Packet { from: usize, to: usize, packet: Packet },
    /// The last byte of a frame may have left over a narrow link.
    Transmit,
    /// A sync of the disk is done.
    Synced { host: usize, life: u64 },
    /// Work of the Raft engine is done, unless it needs a disk that hangs.
    Work { host: usize, life: u64, work: Box<Work> },
    /// The log may have been idle for long enough to be sealed.
    Seal { host: usize, life: u64 },
    /// The history store has finished its tasks.
    Archive { host: usize, life: u64 },
    /// The history store may have to sync its changes.
    Commit { host: usize, life: u64 },
    /// A snapshot was written.
    Built { host: usize, life: u64, id: TaskId, built: Box<(SnapshotSource, View)> },
    /// A task with snapshots is tried again.
    Retry { host: usize, life: u64, task: Box<history_thread::Task> },
    /// A snapshot of another server was synced.
    Install { host: usize, life: u64, id: TaskId, task: Box<SnapshotTask> },
    /// Sessions have to be checked for timeouts.
    Links { host: usize, life: u64 },
    /// A name lookup is done.
    Resolved { host: usize, life: u64, name: String },
    /// A server is in the state that a step `ambush` waits for.
    Ambush { host: usize, life: u64 },
    /// Something has happened on a machine for which an aim may wait.
    Reached(Trigger, usize),
    /// An aimed fault ends.
    Repair(Vec<Action>),
    /// A node starts again on an empty disk.
    NewIdentity { host: usize, life: Box<NewIdentity> },
    /// A process ends.
    ProcessEnds { host: usize, execution: ExecutionId, serial: u64 },
    /// A supervisor looks at the lease of a process.
    Lease { host: usize, execution: ExecutionId, serial: u64 },
    /// A server learns whether its notification was accepted.
    Told { host: usize, life: u64, result: Box<Input> },
    /// The driver of a node begins its work on keys.
    Keys { host: usize, life: u64, task: Box<KeyTask> },
    /// The next request about join tokens, certificates or keys is sent.
    Guests,
    /// The pause of a client is over.
    Client(usize),
    /// The job `tick`, which every run has, is created if it does not exist.
    Tick,
    /// One of the clients that create the bulk jobs continues.
    Loader(usize),
    /// A client stops waiting for an answer.
    Patience(crate::check::observations::OpId),
    /// A probe sends its next request, or is evaluated.
    Probe(usize),
    /// Pauses of jobs are checked, so that they end in time.
    Pauses,
    /// The next of this many rounds of writes with these features is made.
    Round(&'static str, u32),
    /// The time for the election after the death of a leader may be over.
    Failover,
    /// The load of all nodes is sampled.
    Sample,
    /// The plan is over. It is checked repeatedly whether the cluster has settled.
    Settle,
    /// The next stage of a recovery.
    Disaster(disaster::Stage),
}

impl Event {
    /// Returns the machine of the event and the life of its node. In another life the event is
    /// void.
    pub(crate) fn owner(&self) -> Option<(usize, u64)> {
        match *self {
            Self::Turn { host, life }
            | Self::Wake { host, life, .. }
            | Self::Synced { host, life }
            | Self::Work { host, life, .. }
            | Self::Seal { host, life }
            | Self::Archive { host, life }
            | Self::Commit { host, life }
            | Self::Retry { host, life, .. }
            | Self::Built { host, life, .. }
            | Self::Install { host, life, .. }
            | Self::Links { host, life }
            | Self::Ambush { host, life }
            | Self::Keys { host, life, .. }
            | Self::Told { host, life, .. }
            | Self::Resolved { host, life, .. } => Some((host, life)),
            Self::Step(_)
            | Self::Reached(..)
            | Self::Repair(_)
            | Self::Packet { .. }
            | Self::Transmit
            | Self::NewIdentity { .. }
            | Self::ProcessEnds { .. }
            | Self::Lease { .. }
            | Self::Client(_)
            | Self::Guests
            | Self::Tick
            | Self::Loader(_)
            | Self::Patience(_)
            | Self::Probe(_)
            | Self::Pauses
            | Self::Round(..)
            | Self::Failover
            | Self::Sample
            | Self::Disaster(_)
            | Self::Settle => None,
        }
    }
}

/// What a node begins with after its disk was set back.
#[derive(Debug)]
pub(crate) struct NewIdentity {
    incarnation: u64,
    cluster: ClusterId,
    join: Vec<String>,
}

/// A packet that leaves a machine. The world decides when it arrives.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) packet: Packet,
}

/// What a world has to know about machines and links if it has its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    /// A node runs.
    Up(usize),
    /// A node is down.
    Down(usize),
    /// A link was cut or repaired.
    Link(usize, usize),
}

/// Everything that a world has to do.
#[derive(Debug, Default)]
pub(crate) struct Todo {
    /// Later events, each with its time.
    pub(crate) due: Vec<(Mono, Event)>,
    /// Packets that are sent now.
    pub(crate) sent: Vec<Sent>,
    /// Changes for the world's own machines.
    pub(crate) control: Vec<Control>,
}

/// The streams of random numbers.
#[derive(Debug)]
struct Streams {
    boot: RandomStream,
    disk: RandomStream,
    turn: RandomStream,
    run: RandomStream,
    crash: RandomStream,
    load: RandomStream,
    admin: RandomStream,
    mail: RandomStream,
}

impl Streams {
    fn new(seed: u64) -> Self {
        let named = |name| RandomStream::new(seed, name);
        Self {
            boot: named("boot"),
            disk: named("disk"),
            turn: named("turn"),
            run: named("run"),
            crash: named("crash"),
            load: named("load"),
            admin: named("admin"),
            mail: named("mail"),
        }
    }

    fn hash(&self) -> u64 {
        let Self { boot, disk, turn, run, crash, load, admin, mail } = self;
        let all = [boot, disk, turn, run, crash, load, admin, mail];
        all.iter().fold(0, |hash, draws| hash.rotate_left(9) ^ draws.hash())
    }
}

/// Totals of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Turns of all nodes.
    pub turns: u64,
    /// Events of the simulation.
    pub events: u64,
    /// Sent packets.
    pub packets: u64,
    /// Events that the steps `aim` have let pass.
    pub passed: u32,
    /// Started processes.
    pub starts: u64,
    /// Acknowledged writes.
    pub acked: u64,
    /// Answered reads.
    pub read: u64,
    /// Requests of clients.
    pub asked: u64,
    /// Snapshots that were built, and snapshots that were installed from another server.
    pub snapshots: (u64, u64),
}

/// A simulated cluster. See the [module](self).
pub(crate) struct Sim {
    options: Options,
    steps: Vec<Step>,
    /// Number of completed steps of the plan.
    steps_done: usize,
    end: Mono,
    now: Mono,
    machines: Vec<Machine>,
    net: Net,
    bandwidth: bandwidth::Bandwidth,
    tunnels: tunnels::Tunnels,
    /// The bytes that each machine has sent and received.
    traffic: Vec<u64>,
    /// For each machine, the machines whose packets it does not deliver because sessions hang.
    hung: Vec<Vec<bool>>,
    /// The situation in which the next server crashes, and what its disk keeps: see `ambush` in
    /// plans.
    ambush: Option<(During, Keep)>,
    /// The length of the output that processes leave: see `output` in plans.
    output_len: usize,
    /// The state at the plan's last `mark`.
    mark: expectations::Mark,
    /// Whether an expectation of the plan is about events of nodes.
    hears_events: bool,
    due: Vec<(Mono, Event)>,
    sent: Vec<Sent>,
    control: Vec<Control>,
    draws: Streams,
    clients: Clients,
    workload: workload::Workload,
    bulk_jobs: BulkJobs,
    probes: Probes,
    keys: credentials::KeyStores,
    operator: operator::Operator,
    tolerance: tolerance::Tolerance,
    pauses: workload::Pauses,
    streaks: receiver::Streaks,
    pub(crate) checkers: Checkers,
    pub(crate) own_checks: ClusterChecks,
    busy_loops: BusyLoops,
    /// A planted fault around the nodes, if there is one.
    layer: Layer,
    /// Number of samples in which the tolerated number of servers was lost, and one more.
    held: [u32; 2],
    situations: Situations,
    states: abstract_states::AbstractStates,
    health: health::Health,
    leases: leases::Leases,
    failover: failover::Failover,
    resumption: resumption::Resumption,
    slow_commits: slow_commits::SlowCommits,
    /// The time between two checks of all files, and between two comparisons of digests.
    scrub_interval: Duration,
    wasted_traffic: wasted_traffic::WastedTraffic,
    aims: aims::Aims,
    protocol: protocol::Protocol,
    voter_changes: voter_changes::VoterChanges,
    member_requests: member_requests::MemberRequests,
    node_checks: node_checks::NodeChecks,
    detail: Detail,
    story: Story,
    traced: Option<Trace>,
    /// Whether the checkers get observations.
    pub(crate) is_watched: bool,
    /// In a rehearsal, the outputs that it carries out itself, each with its machine.
    diverted: Option<Vec<(usize, Output)>>,
    /// In a live run, all starts of processes, each with the id of its run.
    launches: Option<Vec<(crate::check::observations::Start, ExecutionId)>>,
    serial: u64,
    /// Ids that nodes had, and the machines on which they ran, oldest first.
    ids: Vec<(NodeId, usize)>,
    events: u64,
    turns: u64,
    packets: u64,
    starts: u64,
    snapshots_built: u64,
    snapshots_installed: u64,
    is_settling: bool,
    end_checks: ending::EndChecks,
    disaster: Option<Box<disaster::Disaster>>,
    old_cluster: old_cluster::OldCluster,
    pub(crate) is_over: bool,
}

/// How often the load of all nodes is sampled.
const SAMPLE_EVERY: Duration = Duration::from_secs(1);

impl Sim {
    pub(crate) fn new(plan: &Plan, look: Look) -> Self {
        Self::with_trace(plan, look, look.traced.then(Trace::default))
    }

    pub(crate) fn with_trace(plan: &Plan, look: Look, traced: Option<Trace>) -> Self {
        let mut sim = Self { traced, ..Self::switched_off(plan, look) };
        sim.begin();
        sim
    }

    /// Returns the machines of a plan, on which nothing runs yet.
    fn switched_off(plan: &Plan, look: Look) -> Self {
        let (options, count) = (plan.options.clone(), plan.options.machines());
        let mut draws = Streams::new(options.seed);
        Self {
            machines: (0..count).map(|it| Machine::new(&options, it, &mut draws.boot)).collect(),
            net: Net::new(&options),
            bandwidth: bandwidth::Bandwidth::default(),
            tunnels: tunnels::Tunnels::default(),
            traffic: vec![0; count],
            hung: vec![vec![false; count]; count],
            clients: Clients::new(&options),
            workload: workload::Workload::default(),
            bulk_jobs: BulkJobs::of(&options),
            probes: Probes::default(),
            keys: credentials::KeyStores::new(&options),
            operator: operator::Operator::default(),
            tolerance: tolerance::Tolerance::default(),
            pauses: workload::Pauses::default(),
            streaks: receiver::Streaks::new(),
            checkers: observers::checkers(plan),
            own_checks: ClusterChecks::default(),
            busy_loops: BusyLoops::new(count),
            layer: observers::layer(plan),
            held: [0; 2],
            situations: Situations::default(),
            states: abstract_states::AbstractStates::default(),
            health: health::Health::default(),
            leases: leases::Leases::default(),
            failover: failover::Failover::default(),
            resumption: resumption::Resumption::default(),
            slow_commits: slow_commits::SlowCommits::default(),
            scrub_interval: damage::scrub_interval(plan),
            wasted_traffic: wasted_traffic::WastedTraffic::default(),
            aims: aims::Aims::default(),
            protocol: protocol::Protocol::default(),
            voter_changes: voter_changes::VoterChanges::default(),
            member_requests: member_requests::MemberRequests::default(),
            node_checks: node_checks::NodeChecks::default(),
            story: observers::story(plan),
            options,
            steps: plan.steps.clone(),
            steps_done: 0,
            end: MONO_BEGIN + plan.end,
            now: MONO_BEGIN,
            ambush: None,
            output_len: 0,
            mark: expectations::Mark::default(),
            hears_events: expectations::hears_events(plan),
            due: Vec::new(),
            sent: Vec::new(),
            control: Vec::new(),
            draws,
            detail: look.detail,
            traced: None,
            is_watched: look.watched,
            diverted: None,
            launches: None,
            serial: 0,
            ids: Vec::new(),
            events: 0,
            turns: 0,
            packets: 0,
            starts: 0,
            snapshots_built: 0,
            snapshots_installed: 0,
            is_settling: false,
            end_checks: ending::EndChecks::default(),
            disaster: disaster::Disaster::of(plan),
            old_cluster: old_cluster::OldCluster::default(),
            is_over: false,
        }
    }

    fn begin(&mut self) {
        for (number, step) in self.steps.iter().enumerate() {
            self.due.push((MONO_BEGIN + step.at, Event::Step(number)));
        }
        self.due.push((self.end, Event::Settle));
        self.due.push((MONO_BEGIN + SAMPLE_EVERY, Event::Sample));
        for host in 0..self.options.servers + self.options.agents {
            self.boot(host);
        }
        self.begin_clients();
        self.begin_bulk_jobs();
        self.on_guests();
        self.watch_pauses();
        self.plan_disaster();
    }

    /// Returns the simulation's clock.
    pub(crate) fn now(&self) -> Mono {
        self.now
    }

    /// Moves everything that has to happen later into `todo`.
    pub(crate) fn take(&mut self, todo: &mut Todo) {
        todo.due.append(&mut self.due);
        todo.sent.append(&mut self.sent);
        todo.control.append(&mut self.control);
    }

    /// Returns the network, for a world that asks it about packets.
    pub(crate) fn net(&mut self) -> &mut Net {
        &mut self.net
    }

    /// Returns the recorded story of the run.
    pub(crate) fn into_story(self) -> Story {
        self.story
    }

    /// Returns the ids that nodes had, in both formats in which they appear in texts, each with its
    /// name.
    pub(crate) fn names(&self) -> Vec<(String, String)> {
        let both = |(id, _): &(NodeId, usize)| {
            let name = self.name_of(*id);
            [(format!("{id:?}"), name.clone()), (id.to_string(), name)]
        };
        self.ids.iter().flat_map(both).collect()
    }

    /// Returns the totals.
    pub(crate) fn counts(&self) -> Counts {
        Counts {
            turns: self.turns,
            events: self.events,
            packets: self.packets,
            passed: self.aims.passed,
            starts: self.starts,
            snapshots: (self.snapshots_built, self.snapshots_installed),
            ..self.clients.counts()
        }
    }

    /// Returns a hash of all random numbers, and of all outputs and states if the run is traced.
    pub(crate) fn hash(&self) -> u64 {
        let traced = self.traced.as_ref().map_or(0, Trace::value);
        traced ^ self.draws.hash().rotate_left(17) ^ self.net.hash()
    }

    /// Handles an event.
    pub(crate) fn handle(&mut self, at: Mono, event: Event) {
        self.now = self.now.max(at);
        if let Some((host, life)) = event.owner()
            && self.machines[host].life != life
        {
            return;
        }
        self.events += 1;
        if self.is_struck_down(&event) {
            return;
        }
        match event {
            Event::Step(number) => self.on_step(number),
            Event::Reached(trigger, host) => _ = self.count_for_aim(trigger, host, None),
            Event::Repair(actions) => actions.iter().for_each(|it| self.carry_out(it)),
            Event::Turn { host, .. } => self.on_turn(host),
            Event::Wake { host, at, .. } => self.on_wake(host, at),
            Event::Packet { from, to, packet } => self.on_packet(from, to, packet),
            Event::Transmit => self.transmit(),
            Event::Synced { host, .. } => self.on_synced(host),
            Event::Work { host, work, .. } => self.end_work(host, work),
            Event::Seal { host, .. } => self.on_seal(host),
            Event::Archive { host, .. } => self.on_archive(host),
            Event::Commit { host, .. } => self.on_commit(host),
            Event::Built { host, id, built, .. } => self.on_built(host, id, built),
            Event::Retry { host, task, .. } => self.push_archive(host, *task),
            Event::Install { host, id, task, .. } => self.on_install(host, id, task),
            Event::Links { host, .. } => self.on_links(host),
            Event::Ambush { host, .. } => self.on_ambush(host),
            Event::Resolved { host, name, .. } => self.on_resolved(host, name),
            Event::NewIdentity { host, life } => self.start_with_new_identity(host, *life),
            Event::ProcessEnds { host, execution, serial } => {
                self.on_process_ends(host, execution, serial);
            }
            Event::Lease { host, execution, serial } => self.on_lease_due(host, execution, serial),
            Event::Told { host, result, .. } => self.give(host, *result),
            Event::Client(client) => self.on_client(client),
            Event::Keys { host, task, .. } => self.on_key_task(host, *task),
            Event::Guests => self.on_guests(),
            Event::Tick => self.on_tick(),
            Event::Loader(loader) => self.on_loader(loader),
            Event::Patience(op) => self.on_patience(op),
            Event::Probe(probe) => self.on_probe(probe),
            Event::Pauses => self.on_pauses(),
            Event::Round(features, left) => self.write_rounds(features, left),
            Event::Failover => self.on_failover(),
            Event::Sample => self.on_sample(),
            Event::Settle => self.on_settle(),
            Event::Disaster(stage) => self.on_disaster(&stage),
        }
        self.crash_unpowered();
    }

    /// Schedules an event for a given time.
    fn at(&mut self, at: Mono, event: Event) {
        self.due.push((at, event));
    }

    /// Schedules an event after a delay.
    fn after(&mut self, by: Duration, event: Event) {
        self.due.push((self.now + by, event));
    }
}
