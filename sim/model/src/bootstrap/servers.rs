//! The states of single servers, each with a real `Formation`, and the moves between them.
//!
//! There are few such states and few messages, so each gets a number and each move is computed
//! once. A state has no peers and no clock: in each move the server may have sessions with any of
//! the others, and each of its timers may be due at any time.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use cronclave_consensus::id::{ClusterId, NodeId, NodeName};
use cronclave_consensus::membership::formation::{Message, Start};
use cronclave_consensus::membership::{Candidate, Formation, FormationEffect, Pledge, Proposal};
use cronclave_consensus::time::Mono;

const NOW: Mono = Mono::ZERO;

/// The number of a [`Server`].
pub(super) type ServerKey = u32;
/// The number of an [`Envelope`].
pub(super) type MessageKey = u16;

/// The `bootstrap-expect` of each server. The id of a server is its place here.
pub(super) type Expects = Arc<[u32]>;

pub(super) struct Server {
    id: NodeId,
    /// The `bootstrap-expect` of all servers, which their handshakes name.
    pub(super) expects: Expects,
    formation: Formation,
    on_disk: Option<Pledge>,
    writing: Option<Option<Pledge>>,
    /// Number of its proposals, over all restarts.
    pub(super) proposals: u8,
    /// The proposals with which it has initialized Raft, over all restarts.
    pub(super) initialized: Vec<Proposal>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Envelope {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) message: Message,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Input {
    /// The timers for proposing and repeating are due.
    Timeout,
    /// A proposer has waited too long for the pledges.
    Withdraw,
    Synced,
    /// The process restarts. The write that was under way has reached the disk or not.
    Restart {
        has_written: bool,
    },
    Receive(MessageKey),
    /// The server learns that a cluster exists.
    HearOf(ClusterId),
}

/// A state to which an input can lead, and all that the server can send on the way.
pub(super) struct Move {
    pub(super) to: ServerKey,
    pub(super) sent: BTreeSet<MessageKey>,
}

#[derive(Default)]
pub(super) struct Servers {
    /// Whether a restart loses the pledge. It is a fault that the search has to find.
    forgets_pledges: bool,
    servers: Vec<Server>,
    keys: HashMap<String, ServerKey>,
    messages: Vec<Envelope>,
    moves: HashMap<(ServerKey, Input), Arc<[Move]>>,
}

fn candidate(expects: &[u32], id: NodeId) -> Candidate {
    let name = NodeName::new(format!("s{}", id.0)).unwrap();
    let expect = expects[id.0 as usize];
    Candidate { id, name, addr: String::new(), expect, cluster: None, virgin: true }
}

fn start(expects: &[u32], id: NodeId, pledge: Option<Pledge>) -> Formation {
    Formation::new(candidate(expects, id), Start::Joining, pledge, 0, NOW)
}

impl Servers {
    pub(super) fn new(forgets_pledges: bool) -> Self {
        Self { forgets_pledges, ..Self::default() }
    }

    pub(super) fn get(&self, key: ServerKey) -> &Server {
        &self.servers[key as usize]
    }

    pub(super) fn message(&self, key: MessageKey) -> &Envelope {
        &self.messages[key as usize]
    }

    /// Returns a server with an empty disk.
    pub(super) fn fresh(&mut self, expects: &Expects, id: NodeId) -> ServerKey {
        self.key_of(Server {
            id,
            expects: Arc::clone(expects),
            formation: start(expects, id, None),
            on_disk: None,
            writing: None,
            proposals: 0,
            initialized: Vec::new(),
        })
    }

    fn key_of(&mut self, server: Server) -> ServerKey {
        let Server { expects, formation, on_disk, writing, proposals, initialized, .. } = &server;
        let text = format!("{:?}", (expects, on_disk, writing, proposals, initialized));
        *self.keys.entry(text + &formation.fork_key()).or_insert_with(|| {
            self.servers.push(server);
            ServerKey::try_from(self.servers.len() - 1).unwrap()
        })
    }

    fn message_key(&mut self, envelope: Envelope) -> MessageKey {
        let at = self.messages.iter().position(|it| *it == envelope).unwrap_or_else(|| {
            self.messages.push(envelope);
            self.messages.len() - 1
        });
        MessageKey::try_from(at).unwrap()
    }

    /// Returns where `input` can lead, over all sets of peers that the server may have.
    pub(super) fn moves(&mut self, key: ServerKey, input: Input) -> Arc<[Move]> {
        if let Some(moves) = self.moves.get(&(key, input)) {
            return Arc::clone(moves);
        }
        let (id, count) = (self.get(key).id, self.get(key).expects.len());
        let mut moves: Vec<Move> = Vec::new();
        for peers in (0..1 << count).filter(|peers| peers >> id.0 & 1 == 0) {
            let (server, sent) = self.run(self.get(key), peers, input);
            let to = self.key_of(server);
            let sent = sent.into_iter().map(|it| self.message_key(it));
            match moves.iter_mut().find(|it| it.to == to) {
                Some(known) => known.sent.extend(sent),
                None => moves.push(Move { to, sent: sent.collect() }),
            }
        }
        Arc::clone(self.moves.entry((key, input)).or_insert(moves.into()))
    }

    /// Gives an input to the real `Formation`, and carries out its effects. `peers` has a bit for
    /// each server with a session.
    fn run(&self, before: &Server, peers: u32, input: Input) -> (Server, Vec<Envelope>) {
        let id = before.id;
        let mut server = Server {
            expects: Arc::clone(&before.expects),
            // Each proposal gets a cluster id of its own.
            formation: before.formation.fork(id.0 << 8 | u64::from(before.proposals)),
            on_disk: before.on_disk.clone(),
            writing: before.writing.clone(),
            initialized: before.initialized.clone(),
            ..*before
        };
        let Server { expects, formation, on_disk, writing, .. } = &mut server;
        let peers = (0..expects.len() as u64).filter(|peer| peers >> peer & 1 == 1);
        formation.update(NOW, &Vec::from_iter(peers.map(|it| candidate(expects, NodeId(it)))));
        if let Input::Synced | Input::Restart { has_written: true } = input
            && let Some(pledge) = writing.take()
        {
            *on_disk = pledge;
        }
        match input {
            Input::Timeout | Input::Withdraw => {
                formation.expire_timers(input == Input::Withdraw);
                formation.on_timeout(NOW);
            }
            Input::Synced => formation.on_persisted(NOW),
            Input::Restart { .. } => {
                let pledge = if self.forgets_pledges { None } else { on_disk.clone() };
                (*formation, *writing) = (start(expects, id, pledge), None);
            }
            Input::Receive(key) => {
                let Envelope { from, message, .. } = self.message(key).clone();
                formation.on_message(NOW, from, message);
            }
            Input::HearOf(cluster) => formation.founded(cluster),
        }
        let sent = server.carry_out_effects();
        (server, sent)
    }
}

impl Server {
    fn carry_out_effects(&mut self) -> Vec<Envelope> {
        let mut sent = Vec::new();
        while let Some(effect) = self.formation.poll_effect() {
            match effect {
                FormationEffect::Send { to, message } => {
                    sent.push(Envelope { from: self.id, to, message });
                }
                FormationEffect::Persist { pledge } => {
                    let is_own =
                        matches!(&pledge, Some(Pledge::Open(it)) if it.proposer == self.id);
                    self.proposals += u8::from(is_own);
                    self.writing = Some(pledge);
                }
                FormationEffect::Initialize { proposal } => {
                    if !self.initialized.contains(&proposal) {
                        self.initialized.push(proposal);
                    }
                }
                FormationEffect::Waiting(_) => {}
            }
        }
        sent
    }
}
