//! A simulated cluster as one state machine: [`Sim`]. It has machines, a network, clients and a
//! plan.
//!
//! `Sim` never waits, and has no queue of events. A *world* owns the queue, and repeats two calls
//! until the run is finished:
//!
//! 1. [`Sim::take`] hands it the orders of the last event: later events, packets that leave now,
//!    and machines or links that go down or come up.
//! 2. [`Sim::handle`] gets the next event back when its time has come, and carries it out.
//!
//! So a handler takes no simulated time. It models a duration, such as that of a sync, by an event
//! for its end. The central event is the *turn* of a node (`running_node`): the production loop
//! gets the inputs that have arrived, and each of its outputs becomes a packet or a later event,
//! which in the end gives the node its next input.
//!
//! There are two worlds. The plain event heap ([`crate::heap`]) keeps simultaneous events in the
//! order in which they were scheduled. madsim (`crate::madsim_world`) orders them by a scheduler of
//! its own, and carries packets over its own network. So each gives another run of the same plan,
//! with the same nodes, disks and checkers.
//!
//! - A *host* is the number of a machine. The *life* of a machine rises when its node starts or
//!   goes down, and voids the events that belong to the earlier node.
//! - All chance comes from named streams of the seed. A part with a stream of its own can draw more
//!   numbers without changing the choices of the others.
//! - Checkers are in [`crate::check`]. They get a copy of each observation (`observers`), or a
//!   read-only view (`checks`).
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
//! | `tunnels` | the way of agents that only dial out |
//! | `job_processes` | processes of jobs, which outlive their node |
//! | `leases`, `survivors` | processes that their leases end, and those that nothing ends |
//! | `receiver` | the webhook or mail server that gets the notifications |
//! | `clients`, `workload`, `bulk_jobs` | the requests of clients |
//! | `probes`, `expectations` | requests and checks that a plan asks for |
//! | `faults`, `aims` | what a plan does, at a time or at an event |
//! | `aim_events`, `strikes` | the events for which aims wait, and their faults |
//! | `rollouts` | a folder of jobs and settings that is changed in batches |
//! | `credentials` | join tokens, certificates and keys, with their checker |
//! | `copies` | copies of data directories |
//! | `operator` | requests for the status of nodes, and the step `lose-spare` |
//! | `checks`, `view` | the calls of the checkers that need a view, and that view |
//! | `log_events` | names of nodes, voters and removed entries, for the log of the run |
//! | `observers` | what the checkers and the log of the run are shown |
//! | `interactive`, `machine_view` | for the lab: steps that are added, the state of machines |
//! | `situations`, `past_bugs` | situations that only the simulated cluster can see |
//! | `rehearsed` | the cluster of a rehearsal: nodes of a backup, and skipped idle time |
//! | `fleet_cost` | a measurement with many agents |
//! | `ending`, `disaster` | the end of a run, and a recovery after it |
//! | `old_cluster` | the processes and servers that the lost cluster leaves behind |

mod addresses;
mod aim_events;
mod aims;
mod bandwidth;
mod blocked_threads;
mod bulk_jobs;
mod checks;
mod clients;
mod copies;
mod credentials;
mod damage;
mod disaster;
mod ending;
mod engine_work;
mod expectations;
mod faults;
pub mod fleet_cost;
mod history_thread;
mod interactive;
mod job_processes;
mod leases;
mod log_events;
mod log_writer;
mod machine;
pub(crate) mod machine_view;
pub(crate) mod network;
mod observers;
mod old_cluster;
mod operator;
mod past_bugs;
mod probes;
mod receiver;
pub mod rehearsed;
mod rollouts;
mod running_node;
mod send_queue;
pub(crate) mod sessions;
mod situations;
mod snapshots;
mod startup;
mod strikes;
mod survivors;
mod tunnels;
mod view;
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
pub use self::observers::Detail;
use self::probes::Probes;
use self::sessions::Packet;
use self::situations::Situations;
use crate::check::Checkers;
use crate::check::cluster::ClusterCheckers;
use crate::check::cluster::facts::Facts;
use crate::check::cluster::sink::Sink;
use crate::check::cluster::view::SAMPLE_EVERY;
use crate::clock::MONO_BEGIN;
use crate::plan::{Action, During, Keep, Options, Plan, Step, Target};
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
    Reached(Box<aim_events::Occurrence>),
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
    /// The periodic checks run, and the load of all nodes is sampled.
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
    // The plan, and how far it has come.
    options: Options,
    steps: Vec<Step>,
    /// Number of completed steps of the plan.
    steps_done: usize,
    /// The time at which the plan ends, and the cluster has to settle.
    end: Mono,
    /// The situation in which the next server crashes, and what its disk keeps: see `ambush` in
    /// plans.
    ambush: Option<(During, Keep)>,
    aims: aims::Aims,
    /// The length of the output that processes leave: see `output` in plans.
    output_len: usize,
    /// The state at the plan's last `mark`.
    mark: expectations::Mark,
    /// The healthy servers that were left by the last `lose-spare`.
    spared: Vec<Target>,
    /// Whether an expectation of the plan is about events of nodes.
    hears_events: bool,
    /// A planted fault around the nodes, if there is one.
    layer: Layer,

    // Time and chance.
    /// The true time. Each machine has clocks of its own, which may differ from it.
    now: Mono,
    /// The orders for the world since the last [`Sim::take`].
    todo: Todo,
    draws: Streams,
    /// The last number that a connection or a process has got.
    serial: u64,

    // Machines and links.
    machines: Vec<Machine>,
    /// Ids that nodes had, and the machines on which they ran, oldest first.
    ids: Vec<(NodeId, usize)>,
    keys: credentials::KeyStores,
    /// The time between two checks of all files, and between two comparisons of digests.
    scrub_interval: Duration,
    net: Net,
    bandwidth: bandwidth::Bandwidth,
    tunnels: tunnels::Tunnels,
    /// For each machine, the machines whose packets it does not deliver because sessions hang.
    hung: Vec<Vec<bool>>,

    // Users.
    clients: Clients,
    workload: workload::Workload,
    bulk_jobs: BulkJobs,
    probes: Probes,
    pauses: workload::Pauses,
    streaks: receiver::Streaks,

    // Checkers.
    /// Whether the checkers get observations.
    pub(crate) is_watched: bool,
    /// The checkers of observations.
    pub(crate) checkers: Checkers,
    /// The checkers that need a view of the cluster. `None` only during [`Sim::check`].
    cluster_checkers: Option<Box<ClusterCheckers>>,
    facts: Facts,
    /// The reports of all checks outside of `checkers`.
    pub(crate) own_checks: Sink,

    // Records of the run.
    situations: Situations,
    detail: Detail,
    story: Story,
    traced: Option<Trace>,
    /// The totals, without those that `clients` and `aims` count.
    totals: Counts,
    /// The bytes that each machine has sent and received.
    traffic: Vec<u64>,
    /// In a rehearsal, the outputs that it carries out itself, each with its machine.
    diverted: Option<Vec<(usize, Output)>>,
    /// In a live run, all starts of processes, each with the id of its run.
    launches: Option<Vec<(crate::check::observations::Start, ExecutionId)>>,

    // The end of the run.
    /// Whether the plan is over, and the cluster has to come to rest.
    is_settling: bool,
    end_checks: ending::EndChecks,
    disaster: Option<Box<disaster::Disaster>>,
    old_cluster: old_cluster::OldCluster,
    pub(crate) is_over: bool,
}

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
            pauses: workload::Pauses::default(),
            streaks: receiver::Streaks::new(),
            checkers: observers::checkers(plan),
            cluster_checkers: Some(Box::new(ClusterCheckers::new(count))),
            facts: Facts::default(),
            own_checks: Sink::default(),
            spared: Vec::new(),
            todo: Todo::default(),
            totals: Counts::default(),
            layer: observers::layer(plan),
            situations: Situations::default(),
            scrub_interval: damage::scrub_interval(plan),
            aims: aims::Aims::new(plan),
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
            draws,
            detail: look.detail,
            traced: None,
            is_watched: look.watched,
            diverted: None,
            launches: None,
            serial: 0,
            ids: Vec::new(),
            is_settling: false,
            end_checks: ending::EndChecks::default(),
            disaster: disaster::Disaster::of(plan),
            old_cluster: old_cluster::OldCluster::default(),
            is_over: false,
        }
    }

    /// Schedules the whole plan, and starts the nodes and the clients. Periodic events then
    /// schedule their own successors.
    fn begin(&mut self) {
        for (number, step) in self.steps.iter().enumerate() {
            self.todo.due.push((MONO_BEGIN + step.at, Event::Step(number)));
        }
        self.todo.due.push((self.end, Event::Settle));
        self.todo.due.push((MONO_BEGIN + SAMPLE_EVERY, Event::Sample));
        // Spare machines stay off until the plan starts them.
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

    /// Moves everything that has to happen later into `todo`. A world calls it once at the start,
    /// and after each event.
    ///
    /// A packet has no time of arrival yet, because madsim decides that itself. The heap has no
    /// machines or links of its own, and ignores `control`.
    pub(crate) fn take(&mut self, todo: &mut Todo) {
        todo.due.append(&mut self.todo.due);
        todo.sent.append(&mut self.todo.sent);
        todo.control.append(&mut self.todo.control);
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
        let Counts { acked, read, asked, .. } = self.clients.counts();
        Counts { acked, read, asked, passed: self.aims.passed, ..self.totals }
    }

    /// Returns a hash of all random numbers, and of all outputs and states if the run is traced.
    pub(crate) fn hash(&self) -> u64 {
        let traced = self.traced.as_ref().map_or(0, Trace::value);
        traced ^ self.draws.hash().rotate_left(17) ^ self.net.hash()
    }

    /// Advances the time to `at`, and carries out an event with all that follows at once.
    pub(crate) fn handle(&mut self, at: Mono, event: Event) {
        // An event may be scheduled for a time that has passed. The clock never goes back for it.
        self.now = self.now.max(at);
        // The timers and the disk operations of a node end with it. They are dropped here, so
        // that no world has to search its queue for them.
        if let Some((host, life)) = event.owner()
            && self.machines[host].life != life
        {
            return;
        }
        self.totals.events += 1;
        // Before the event, so that a fault which is aimed at it can prevent it: the packet is
        // lost, or the node dies before its sync is done.
        if self.is_struck_down(&event) {
            return;
        }
        self.dispatch(event);
        // The power can fail at a file operation, in the middle of the storage code. That code has
        // returned now, so its node can be taken down.
        self.crash_unpowered();
    }

    /// Passes an event to the part that has scheduled it.
    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Step(number) => self.on_step(number),
            Event::Reached(event) => self.on_reached(*event),
            Event::Repair(actions) => self.end_strike(&actions),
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
            Event::Failover => self.check(|it, view, sink| it.failover.check(view, sink)),
            Event::Sample => self.on_sample(),
            Event::Settle => self.on_settle(),
            Event::Disaster(stage) => self.on_disaster(&stage),
        }
    }

    /// Schedules an event for a given time.
    fn at(&mut self, at: Mono, event: Event) {
        self.todo.due.push((at, event));
    }

    /// Schedules an event after a delay.
    fn after(&mut self, by: Duration, event: Event) {
        self.todo.due.push((self.now + by, event));
    }
}
