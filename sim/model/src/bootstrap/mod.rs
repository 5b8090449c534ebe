//! The founding of a cluster, with the real `Formation` on each server.
//!
//! A message stays in the network for ever, so it may be lost, be repeated, or arrive at any time.
//! More messages therefore never rule out a step, and whatever a server can send without changing
//! its state counts as sent. [`servers`] has the states of the single servers.

mod servers;
mod soak;
mod tests;

use std::sync::{Mutex, MutexGuard};

use cronclave_consensus::id::NodeId;
use cronclave_consensus::membership::Proposal;
use cronclave_consensus::membership::formation::Message;
use stateright::{Model, Property};

use self::servers::{Expects, Input, MessageKey, Move, ServerKey, Servers};

const NO_COMMON_SERVER: &str = "no server founds two clusters";
const ONE_CLUSTER: &str = "there is one cluster if each server expects a majority";

const ALL_FOUND: &str = "all servers found a cluster together";
const FOUNDED_AFTER_RELEASE: &str = "a server that was released founds another cluster";
const SEPARATE_CLUSTERS: &str = "servers that expect no majority found separate clusters";

struct Bootstrap {
    /// Number of servers. Each has any `bootstrap-expect` from 0 to this number.
    count: u32,
    /// Greatest number of proposals of all servers together.
    proposals: u8,
    servers: Mutex<Servers>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    servers: Vec<ServerKey>,
    /// All messages that were sent, in ascending order.
    network: Vec<MessageKey>,
}

/// An input for a server, and which of the [moves](Servers::moves) it takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Step {
    server: usize,
    input: Input,
    choice: usize,
}

impl Bootstrap {
    fn new(count: u32, proposals: u8, servers: Servers) -> Self {
        Self { count, proposals, servers: Mutex::new(servers) }
    }

    fn servers(&self) -> MutexGuard<'_, Servers> {
        self.servers.lock().unwrap()
    }

    /// Calls `judge` with the proposals with which Raft was initialized.
    fn check(&self, state: &State, judge: impl Fn(&Servers, &[&Proposal]) -> bool) -> bool {
        let servers = self.servers();
        judge(&servers, &Vec::from_iter(state.founded(&servers)))
    }
}

impl State {
    fn founded<'a>(&self, servers: &'a Servers) -> impl Iterator<Item = &'a Proposal> {
        self.servers.iter().flat_map(|key| &servers.get(*key).initialized)
    }

    fn inputs(&self, servers: &Servers, server: usize) -> Vec<Input> {
        let restarts = [false, true].map(|has_written| Input::Restart { has_written });
        let received = self.network.iter().filter(|it| servers.message(**it).to.0 == server as u64);
        let own = [Input::Timeout, Input::Withdraw, Input::Synced].into_iter().chain(restarts);
        let news = self.founded(servers).map(|it| Input::HearOf(it.cluster));
        own.chain(received.copied().map(Input::Receive)).chain(news).collect()
    }

    /// Adds the messages of a move to the network, and the new ones to `unanswered`.
    fn send(&mut self, taken: &Move, unanswered: &mut Vec<MessageKey>) {
        for message in &taken.sent {
            if let Err(at) = self.network.binary_search(message) {
                self.network.insert(at, *message);
                unanswered.push(*message);
            }
        }
    }

    /// Takes a move, and sends all that the servers can then send without changing their states.
    fn take(&mut self, servers: &mut Servers, server: usize, taken: &Move) {
        let mut unanswered = Vec::new();
        self.servers[server] = taken.to;
        self.send(taken, &mut unanswered);
        let mut inputs = self.inputs(servers, server);
        loop {
            let (server, input) = match (inputs.pop(), unanswered.last().copied()) {
                (Some(input), _) => (server, input),
                (None, Some(message)) => {
                    unanswered.pop();
                    (servers.message(message).to.0 as usize, Input::Receive(message))
                }
                (None, None) => return,
            };
            let key = self.servers[server];
            if let Some(idle) = servers.moves(key, input).iter().find(|it| it.to == key) {
                self.send(idle, &mut unanswered);
            }
        }
    }
}

impl Model for Bootstrap {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let (mut servers, choices) = (self.servers(), self.count + 1);
        let state = |number: u32| {
            let expects: Expects =
                (0..self.count).map(|id| number / choices.pow(id) % choices).collect();
            let ids = (0..self.count).map(|id| NodeId(id.into()));
            State { servers: ids.map(|id| servers.fresh(&expects, id)).collect(), network: vec![] }
        };
        (0..choices.pow(self.count)).map(state).collect()
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let mut servers = self.servers();
        let proposals: u8 = state.servers.iter().map(|key| servers.get(*key).proposals).sum();
        for (server, &key) in state.servers.iter().enumerate() {
            let allowed = servers.get(key).proposals + self.proposals - proposals;
            for input in state.inputs(&servers, server) {
                for (choice, it) in servers.moves(key, input).iter().enumerate() {
                    if it.to != key && servers.get(it.to).proposals <= allowed {
                        steps.push(Step { server, input, choice });
                    }
                }
            }
        }
    }

    fn next_state(&self, state: &State, Step { server, input, choice }: Step) -> Option<State> {
        let (mut servers, mut next) = (self.servers(), state.clone());
        let moves = servers.moves(state.servers[server], input);
        next.take(&mut servers, server, &moves[choice]);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NO_COMMON_SERVER, |model: &Self, state| {
                model.check(state, |_, founded| {
                    let clusters =
                        |id| founded.iter().filter(|it| it.members.contains_key(&id)).count();
                    (0..model.count).all(|id| clusters(NodeId(id.into())) <= 1)
                })
            }),
            Property::always(ONE_CLUSTER, |model: &Self, state: &State| {
                model.check(state, |servers, founded| {
                    let expects = &servers.get(state.servers[0]).expects;
                    let mut founders = expects.iter().filter(|expect| **expect > 0);
                    let count = founders.clone().count();
                    founded.len() <= 1 || founders.any(|expect| 2 * *expect as usize <= count)
                })
            }),
            Property::sometimes(ALL_FOUND, |model: &Self, state| {
                let is_whole = |it: &&Proposal| it.members.len() == model.count as usize;
                model.check(state, |_, founded| founded.iter().any(is_whole))
            }),
            Property::sometimes(FOUNDED_AFTER_RELEASE, |model: &Self, state: &State| {
                model.check(state, |servers, founded| {
                    state.network.iter().map(|key| servers.message(*key)).any(|it| {
                        let is_with_another = |founded: &&Proposal| {
                            founded.members.contains_key(&it.to) && founded.proposer != it.from
                        };
                        matches!(it.message, Message::Release { .. })
                            && founded.iter().any(is_with_another)
                    })
                })
            }),
            Property::sometimes(SEPARATE_CLUSTERS, |model: &Self, state| {
                model.check(state, |_, founded| founded.len() > 1)
            }),
        ]
    }
}
