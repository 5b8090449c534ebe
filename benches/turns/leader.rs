//! A server that leads a cluster of its own, with a simulated clock and no disk: [`Leader`].

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cronclave::codec::record::Recovered;
use cronclave::consensus::{BootOptions, LogBounds};
use cronclave::dispatch::leader::Patience;
use cronclave::driver::{World, turn};
use cronclave::id::{Boot, Incarnation, NodeName, RequestId};
use cronclave::membership::Profile;
use cronclave::node::Node;
use cronclave::node::config::{NodeConfig, NodeRole};
use cronclave::node::io::{Input, Output};
use cronclave::node::request::{Consistency, Reply, Request, Write};
use cronclave::state::State;
use cronclave::state::command_result::Applied;
use cronclave::time::{Mono, Now, Wall};
use cronclave_consensus::codec::memory_disk::MemoryDisk;
use cronclave_consensus::codec::memory_reader::MemoryReader;
use rustix::time::{ClockId, clock_gettime};

/// 2026-01-01T00:00:00Z.
pub(crate) const START: Wall = Wall::from_secs(1_767_225_600);

/// Number of idle turns after an answer, in which work that was put off would show.
const TURNS_AFTER: u32 = 5;

pub(crate) struct Leader {
    node: Node,
    world: Surroundings,
    requests: u64,
    /// Processor time of the longest turn since the last request.
    longest: Duration,
}

struct Surroundings {
    now: Now,
    inputs: VecDeque<Input>,
    outputs: Vec<Output>,
}

impl World for Surroundings {
    fn now(&mut self) -> Now {
        self.now
    }

    fn next_input(&mut self) -> Option<Input> {
        self.inputs.pop_front()
    }

    fn perform(&mut self, output: Output) {
        self.outputs.push(output);
    }
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("it is positive")
}

impl Leader {
    pub(crate) fn start() -> Self {
        let config = NodeConfig {
            name: NodeName::new("alone").expect("it is a name"),
            incarnation: Incarnation(1),
            boot: Boot(1),
            role: NodeRole::Server { bootstrap_expect: 1 },
            gossip_addr: ([10, 0, 0, 1], 8_946).into(),
            peer_addr: ([10, 0, 0, 1], 6_868).into(),
            tags: BTreeMap::from([("role".to_owned(), "cronclave".to_owned())]),
            joins: None,
            join: Vec::new(),
            retry_interval: Duration::from_secs(30),
            reconnect_timeout: Duration::from_secs(86_400),
            dead_server_grace: Duration::from_secs(86_400),
            profile: Profile::Lan,
            raft_multiplier: 1,
            log: LogBounds { snapshot_after_bytes: 1 << 29, ..LogBounds::default() },
            patience: Patience::default(),
            timezone: "UTC".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let now = Now { mono: Mono::ZERO, wall: START };
        // With a reader of its log a node gives out work. No entry is old enough to be read back.
        let log = MemoryReader::open(&MemoryDisk::new(config.id())).reader();
        let options = BootOptions::default().with_log(Some(log));
        let node = Node::boot_with(config, 1, &Recovered::default(), options, now);
        let node = node.expect("it has no data");
        let world = Surroundings { now, inputs: VecDeque::new(), outputs: Vec::new() };
        let mut leader = Self { node, world, requests: 0, longest: Duration::ZERO };
        (0..600).for_each(|_| drop(leader.turn(Duration::from_millis(50))));
        leader
    }

    /// Takes one turn after a pause. Executions are ordered, and never end.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other outputs need no answer")]
    fn turn(&mut self, pause: Duration) -> Option<Reply> {
        let world = &mut self.world;
        world.now = Now { mono: world.now.mono + pause, wall: world.now.wall + pause };
        world.inputs.push_back(Input::Timeout);
        let before = processor_time();
        turn(&mut self.node, world);
        self.longest = self.longest.max(processor_time() - before);
        let mut answer = None;
        for output in world.outputs.drain(..) {
            match output {
                Output::Persist { write, .. } => world.inputs.push_back(Input::Persisted { write }),
                Output::History { upto, .. } => world.inputs.push_back(Input::HistoryKept { upto }),
                Output::Reply { reply, .. } => answer = Some(reply),
                // These have threads of their own.
                Output::Work(work) => world.inputs.push_back(Input::WorkDone(work.perform())),
                Output::ReadHistory { .. } => answer = Some(Reply::Executions(Box::default())),
                Output::Halt { reason } => panic!("the node halts: {reason}"),
                _ => {}
            }
        }
        answer
    }

    /// Returns the answer to a request, which has to succeed.
    pub(crate) fn ask(&mut self, request: Request) -> Reply {
        (self.requests, self.longest) = (self.requests + 1, Duration::ZERO);
        self.world.inputs.push_back(Input::Request { id: RequestId(self.requests), request });
        let pause = Duration::from_micros(100);
        let reply = (0..1_000_000).find_map(|_| self.turn(pause)).expect("it is answered");
        let is_refused = |applied: &Applied| {
            matches!(applied, Applied::Rejected(_))
                || matches!(applied, Applied::Claimed(all) if all.iter().any(Result::is_err))
        };
        assert!(!matches!(&reply, Reply::Written(it) if is_refused(it)), "{reply:?}");
        assert!(!matches!(reply, Reply::Failed(_)), "{reply:?}");
        reply
    }

    /// Makes a write that prepares a measurement.
    pub(crate) fn prepare(&mut self, write: Write) {
        self.ask(Request::Write(write));
    }

    /// Prints the longest turn for a request and the work that follows from it.
    pub(crate) fn measure(&mut self, name: &str, request: Request) {
        self.ask(request);
        let mut idle = 0;
        while idle < TURNS_AFTER {
            self.turn(Duration::from_millis(5));
            idle = if self.world.inputs.is_empty() { idle + 1 } else { 0 };
        }
        println!("| {name} | {:.1} ms |", self.longest.as_secs_f64() * 1e3);
    }

    pub(crate) fn write(&mut self, name: &str, write: Write) {
        self.measure(name, Request::Write(write));
    }

    pub(crate) fn state(&mut self) -> State {
        let Reply::View(view) = self.ask(Request::Read(Consistency::Stale)) else {
            panic!("a read gets a view")
        };
        view.state
    }
}
