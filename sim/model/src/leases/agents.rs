//! The real agent in the model: [`Agents`] gives each of its states a number.

use std::collections::HashMap;
use std::time::Duration;

use cronclave_base::id::{Boot, Term};
use cronclave_base::time::Wall;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::dispatch::agent::{Agent, Checkpoint, Effect, Fact, lost};
use cronclave_scheduler::dispatch::launch::{LaunchSpec, RunContext};
use cronclave_scheduler::dispatch::lease::{Lease, LeaseRequest};
use cronclave_scheduler::dispatch::message::{Order, Progress};
use cronclave_scheduler::dispatch::start_record::StartRecord;

use super::{LENGTH, node_clock};

/// Something that happens to an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Input {
    Order(u8, Option<LeaseRequest>),
    Renewal(LeaseRequest),
    /// Time has passed.
    Timeout,
    /// Its oldest write is synced.
    Synced,
    /// The process has ended.
    Finished,
    /// It starts again, with the writes that were not synced or without, and perhaps with the proof
    /// that nothing has started.
    Restart {
        keeps_unsynced: bool,
        has_proof: bool,
    },
}

/// Something that an agent does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Output {
    /// It asks for a lease, with whether it needs its order again.
    Request(LeaseRequest, bool),
    Result,
    Launch(Lease),
    Renew(LeaseRequest),
    TakeOver,
}

/// An agent with its disk.
#[derive(Clone, Debug)]
struct Node {
    agent: Agent,
    boot: u64,
    synced: Vec<Fact>,
    unsynced: Vec<Fact>,
}

/// The states that agents have had, and the steps between them.
#[derive(Default)]
pub(super) struct Agents {
    nodes: Vec<Node>,
    /// An agent can neither be compared nor hashed, but it can be printed.
    numbers: HashMap<String, usize>,
    steps: HashMap<(usize, u8, Input), (usize, Vec<Output>)>,
}

impl Agents {
    /// Returns an agent that has nothing.
    pub(super) fn first(&mut self) -> usize {
        let mut agent = Agent::default();
        agent.set_policy(None, true);
        agent.allow_leases(Boot(0));
        self.number(Node { agent, boot: 0, synced: Vec::new(), unsynced: Vec::new() })
    }

    /// Returns what becomes of an agent by an input at a time, and what it does.
    pub(super) fn step(&mut self, from: usize, tick: u8, input: Input) -> (usize, Vec<Output>) {
        if let Some(known) = self.steps.get(&(from, tick, input)) {
            return known.clone();
        }
        let mut node = self.nodes[from].clone();
        node.take(tick, input);
        let outputs = node.outputs();
        let step = (self.number(node), outputs);
        self.steps.insert((from, tick, input), step.clone());
        step
    }

    fn number(&mut self, node: Node) -> usize {
        *self.numbers.entry(format!("{node:?}")).or_insert_with(|| {
            self.nodes.push(node);
            self.nodes.len() - 1
        })
    }
}

impl Node {
    fn take(&mut self, tick: u8, input: Input) {
        let (now, execution) = (node_clock(tick), ExecutionId::default());
        self.agent.set_now(now);
        match input {
            Input::Order(term, granted) => self.agent.on_order(Wall::EPOCH, order(term, granted)),
            Input::Renewal(request) => self.agent.on_renewal(execution, request),
            Input::Timeout => self.agent.on_timeout(now),
            Input::Synced if self.unsynced.is_empty() => {}
            Input::Synced => {
                let fact = self.unsynced.remove(0);
                self.synced.push(fact.clone());
                self.agent.on_persisted(fact);
            }
            Input::Finished => self.agent.on_finished(execution, lost("")),
            Input::Restart { keeps_unsynced, has_proof } => {
                self.synced.extend(self.unsynced.drain(..).filter(|_| keeps_unsynced));
                self.boot += 1;
                self.agent = Agent::recover(Checkpoint::default(), self.synced.clone());
                self.agent.set_policy(None, true);
                if has_proof {
                    self.agent.drop_unstarted(&StartRecord::default());
                }
                self.agent.allow_leases(Boot(self.boot));
                self.agent.set_now(now);
                self.agent.report_all();
            }
        }
    }

    fn outputs(&mut self) -> Vec<Output> {
        let mut outputs = Vec::new();
        while let Some(effect) = self.agent.poll_effect() {
            match effect {
                Effect::Persist(fact) => self.unsynced.push(fact),
                Effect::Launch(spec) => outputs.extend(spec.run.lease.map(Output::Launch)),
                Effect::Renew(_, request) => outputs.push(Output::Renew(request)),
                Effect::TakeOver(_) => outputs.push(Output::TakeOver),
                Effect::Report(report) => outputs.extend(match report.progress {
                    Progress::NeedsLease(request) => Some(Output::Request(request, true)),
                    Progress::Leased { request, .. } => Some(Output::Request(request, false)),
                    Progress::Finished(_) => Some(Output::Result),
                    Progress::Started(_) | Progress::Unstarted | Progress::Survives(_) => None,
                }),
                Effect::Kill { .. }
                | Effect::EndLeftover(_)
                | Effect::GiveUp(..)
                | Effect::Refused { .. }
                | Effect::Release(_) => {}
            }
        }
        outputs
    }
}

fn order(term: u8, granted: Option<LeaseRequest>) -> Order {
    let mut run = Box::<RunContext>::default();
    // Without a grace period, a process has the most time to do harm.
    run.lease = Some(Lease::new(LENGTH, Some(Duration::ZERO), granted));
    let spec = LaunchSpec {
        execution: ExecutionId::default(),
        job: JobName::new("a").unwrap(),
        due: Wall::EPOCH,
        attempt: 1,
        executor: String::new(),
        config: Default::default(),
        keeps: Default::default(),
        secrets: Default::default(),
        processors: Vec::new(),
        trace: Default::default(),
        time: String::new(),
        run,
        confinement: None,
    };
    Order { term: Term(term.into()), spec, slots: None }
}
