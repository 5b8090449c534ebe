//! One claimed execution with a lease, from its order to the moment at which its retry may start.
//!
//! The model runs the real agent with its journal, the real [`Lease`] in a supervisor, and the real
//! [`Grants`] in each leader. Raft is reduced to what these need of it: only the newest leader
//! commits, and a confirmation succeeds only if no later leader existed when it began.
//!
//! The clock of the node is 10 % too slow, and those of the leaders are 10 % too fast. Processes
//! ignore SIGTERM. Messages are lost, delayed for any time, and reordered.

mod agents;
mod soak;
mod tests;

use std::sync::Mutex;
use std::time::Duration;

use cronclave_base::id::NodeId;
use cronclave_base::time::Mono;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::lease::{Grants, Lease, LeaseRequest, Pending, safe_after};
use stateright::{Model, Property};

use self::agents::{Agents, Input, Output};

const NO_OVERLAP: &str = "no process lives when the retry may start";
const ONCE: &str = "the execution starts at most once";
const RETRIED: &str = "the retry follows a process that its lease has ended";
const SURVIVES: &str = "a process outlives its first lease under another leader";
const STARTS_LATE: &str = "the execution starts after its agent was killed with it in the journal";

/// The length of the lease. After two ticks it has ended by a leader's clock, but not on the node.
const LENGTH: Duration = Duration::from_secs(100);

fn node_clock(tick: u8) -> Mono {
    Mono::ZERO + Duration::from_millis(49_500) * (u32::from(tick) + 1)
}

fn leader_clock(tick: u8) -> Mono {
    Mono::ZERO + Duration::from_millis(60_500) * (u32::from(tick) + 1)
}

/// How much can happen.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    ticks: u8,
    leaders: usize,
    /// Kills of the agent, and power failures of its machine.
    crashes: u8,
    /// Messages that are on their way at the same time.
    messages: usize,
}

/// A rule that is broken on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    NoMargin,
    NoQuorum,
    NewLeaderDoesNotWait,
    CountedFromGrant,
    ProofSurvivesPowerFailure,
}

struct Leases {
    bounds: Bounds,
    bug: Option<Bug>,
    agents: Mutex<Agents>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Message {
    ToLeader(Output),
    ToAgent(Input),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Leader {
    grants: Grants,
    /// Whether the confirmation that is under way will succeed.
    confirms: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    tick: u8,
    agent: usize,
    crashes: u8,
    /// The launch that is on its way from the agent to the supervisor.
    launch: Option<Lease>,
    process: Option<Lease>,
    starts: u8,
    /// Whether the supervisor's record has the execution, or is void.
    may_have_started: bool,
    is_ended_by_lease: bool,
    was_dropped: bool,
    /// All leaders so far. The earlier ones do not know that they are deposed.
    leaders: Vec<Leader>,
    /// The leader that has committed the end of the execution. From then on its retry may start.
    ended_by: Option<usize>,
    network: Vec<Message>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Tick,
    Elect,
    /// A leader sends the order without a lease.
    Order(usize),
    /// A message arrives, if it is a report at this leader.
    Deliver(Message, usize),
    Lose(Message),
    BeginConfirmation(usize),
    EndConfirmation(usize),
    GiveUp,
    Sync,
    /// The supervisor records the launch, and starts the process if its lease allows that.
    Start,
    /// The process ends by itself.
    Exit,
    Kill,
    PowerFailure,
}

impl Leases {
    fn new(bounds: Bounds, bug: Option<Bug>) -> Self {
        Self { bounds, bug, agents: Mutex::default() }
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// A message for which the network has no room is lost.
    fn send(&self, state: &mut State, message: Message) {
        if state.network.len() < self.bounds.messages && !state.network.contains(&message) {
            state.network.push(message);
            state.network.sort_by_cached_key(|it| matches!(it, Message::ToAgent(_)));
        }
    }

    fn give(&self, state: &mut State, input: Input) {
        let (agent, outputs) = self.agents.lock().unwrap().step(state.agent, state.tick, input);
        state.agent = agent;
        let now = node_clock(state.tick);
        for output in outputs {
            match output {
                Output::Request(..) | Output::Result => self.send(state, Message::ToLeader(output)),
                Output::Launch(lease) => state.launch = Some(lease),
                Output::Renew(request) => {
                    let arrival = LeaseRequest::new(Default::default(), now);
                    let request = if self.has(Bug::CountedFromGrant) { arrival } else { request };
                    let leases = state.process.iter_mut().chain(&mut state.launch);
                    leases.for_each(|it| it.renew(now, request));
                }
                Output::TakeOver if state.process.is_none() => self.give(state, Input::Finished),
                Output::TakeOver => {}
            }
        }
    }

    fn tick(&self, state: &mut State) {
        state.tick += 1;
        if state.process.take_if(|it| node_clock(state.tick) >= it.kill_at()).is_some() {
            state.is_ended_by_lease = true;
            self.give(state, Input::Finished);
        }
        self.give(state, Input::Timeout);
    }

    fn receive(state: &mut State, leader: usize, output: Output) {
        if let Output::Request(request, needs_order) = output {
            let pending = Pending { node: NodeId(1), request, needs_order };
            state.leaders[leader].grants.on_request(ExecutionId::default(), pending);
        } else if leader + 1 == state.leaders.len() {
            state.ended_by.get_or_insert(leader);
        }
    }

    fn end_confirmation(&self, state: &mut State, at: usize) -> Option<()> {
        let (is_open, leader) = (state.is_open_for(at), &mut state.leaders[at]);
        if !leader.confirms.take()? {
            leader.grants.on_unconfirmed();
            return Some(());
        }
        let granted = leader.grants.on_confirmed(leader_clock(state.tick), |_, _| is_open);
        for Pending { request, needs_order, .. } in granted.into_values() {
            let order = Input::Order(at as u8, Some(request));
            let input = if needs_order { order } else { Input::Renewal(request) };
            self.send(state, Message::ToAgent(input));
        }
        Some(())
    }

    /// Returns whether the newest leader may give the execution up. The node may always be silent.
    fn may_give_up(&self, state: &State) -> bool {
        let grants = &state.leaders[state.leaders.len() - 1].grants;
        let mut at = grants.ended_at(ExecutionId::default(), LENGTH, Mono::ZERO);
        if self.has(Bug::NoMargin) {
            at = at - safe_after(LENGTH) + LENGTH;
        }
        leader_clock(state.tick) >= at
    }

    fn crash(&self, state: &mut State, has_power: bool) {
        (state.crashes, state.launch) = (state.crashes + 1, None);
        if !has_power {
            state.process = None;
            // The record is not synced.
            state.may_have_started = !self.has(Bug::ProofSurvivesPowerFailure);
        }
        let (keeps_unsynced, has_proof) = (has_power, !state.may_have_started);
        let mut agents = self.agents.lock().unwrap();
        let blind = Input::Restart { keeps_unsynced, has_proof: false };
        state.was_dropped |=
            has_proof && agents.step(state.agent, state.tick, blind).1.contains(&Output::TakeOver);
        drop(agents);
        self.give(state, Input::Restart { keeps_unsynced, has_proof });
    }
}

impl State {
    /// Returns whether a leader has not applied the end of the execution.
    fn is_open_for(&self, leader: usize) -> bool {
        self.ended_by.is_none_or(|by| leader < by)
    }

    fn take(&mut self, message: Message) {
        self.network.retain(|it| *it != message);
    }
}

impl Model for Leases {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let leaders = vec![Leader { grants: Grants::new(leader_clock(0)), confirms: None }];
        vec![State { agent: self.agents.lock().unwrap().first(), leaders, ..State::default() }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let Bounds { ticks, leaders, crashes, .. } = self.bounds;
        steps.extend([Step::Sync, Step::Start, Step::Exit]);
        steps.extend((state.tick < ticks).then_some(Step::Tick));
        if state.ended_by.is_none() {
            steps.extend((state.leaders.len() < leaders).then_some(Step::Elect));
            steps.extend(self.may_give_up(state).then_some(Step::GiveUp));
        }
        if state.crashes < crashes {
            steps.extend([Step::Kill, Step::PowerFailure]);
        }
        for at in 0..state.leaders.len() {
            steps.extend([Step::BeginConfirmation(at), Step::EndConfirmation(at)]);
            steps.extend(state.is_open_for(at).then_some(Step::Order(at)));
        }
        for &message in &state.network {
            let receivers =
                if let Message::ToLeader(_) = message { state.leaders.len() } else { 1 };
            steps.extend((0..receivers).map(|at| Step::Deliver(message, at)));
            steps.push(Step::Lose(message));
        }
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut next = before.clone();
        let (state, newest) = (&mut next, before.leaders.len() - 1);
        match step {
            Step::Tick => self.tick(state),
            Step::Elect => {
                let since = if self.has(Bug::NewLeaderDoesNotWait) { 0 } else { state.tick };
                state
                    .leaders
                    .push(Leader { grants: Grants::new(leader_clock(since)), confirms: None });
            }
            // An order without a lease changes nothing that its delay could matter for.
            Step::Order(at) => self.give(state, Input::Order(at as u8, None)),
            Step::Deliver(message, at) => {
                state.take(message);
                match message {
                    Message::ToAgent(input) => self.give(state, input),
                    Message::ToLeader(output) => Self::receive(state, at, output),
                }
            }
            Step::Lose(message) => state.take(message),
            Step::BeginConfirmation(at) => {
                let leader = &mut state.leaders[at];
                leader.grants.begin_confirmation().then_some(())?;
                leader.confirms = Some(at == newest || self.has(Bug::NoQuorum));
            }
            Step::EndConfirmation(at) => self.end_confirmation(state, at)?,
            Step::GiveUp => state.ended_by = Some(newest),
            Step::Sync => self.give(state, Input::Synced),
            Step::Start => {
                let lease = state.launch.take()?;
                state.may_have_started = true;
                match node_clock(state.tick) < lease.stop_at() {
                    true => (state.process, state.starts) = (Some(lease), state.starts + 1),
                    false => self.give(state, Input::Finished),
                }
            }
            Step::Exit => {
                state.process.take()?;
                self.give(state, Input::Finished);
            }
            Step::Kill => self.crash(state, true),
            Step::PowerFailure => self.crash(state, false),
        }
        (next != *before).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NO_OVERLAP, |_, it: &State| {
                it.ended_by.is_none() || it.process.is_none()
            }),
            Property::always(ONCE, |_, it: &State| it.starts <= 1),
            Property::sometimes(RETRIED, |_, it: &State| {
                it.is_ended_by_lease && it.ended_by.is_some()
            }),
            Property::sometimes(SURVIVES, |_, it: &State| {
                it.leaders.len() > 1 && it.process.is_some_and(|it| it.kill_at() > node_clock(3))
            }),
            Property::sometimes(STARTS_LATE, |_, it: &State| it.was_dropped && it.starts == 1),
        ]
    }
}
