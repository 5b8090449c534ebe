//! Reads the output of executions: passes requests to the node that has the output, and the answers
//! back.
//!
//! A reader requests one part at a time, so it has at most one open request. If a request is lost,
//! the answer is an error, and the reader asks again.

use std::collections::BTreeMap;

use super::{Clients, ClientsEffect};
use crate::dispatch::output::{Answer, Question};
use crate::id::{Boot, NodeId, RequestId};
use crate::node::io::{Output, Reader};
use crate::node::peers::Peers;
use crate::node::peers::message::Message;
use crate::node::request::{REQUEST_TIMEOUT, Reply, RequestError};
use crate::state::level::Level;
use crate::time::Mono;

/// Maximum number of open requests of this server's clients.
const OPEN_MAX: usize = 256;

/// The open requests, the oldest first.
#[derive(Debug)]
pub(super) struct Readers {
    open: BTreeMap<u64, Open>,
    last: u64,
}

#[derive(Debug)]
struct Open {
    request: RequestId,
    /// The node that has the output.
    node: NodeId,
    deadline: Mono,
}

impl Readers {
    pub(super) fn new(boot: Boot) -> Self {
        Self { open: BTreeMap::new(), last: super::first_number(boot) }
    }

    /// Returns why the output of an execution on `node` cannot be requested now, if so.
    fn check(&self, node: NodeId, peers: &Peers) -> Result<(), RequestError> {
        if self.open.len() >= OPEN_MAX {
            return Err(RequestError::Busy(OPEN_MAX));
        }
        let problem = match peers.get(node) {
            _ if node == peers.id() => return Ok(()),
            Some(peer) if peer.session.is_none() => "does not answer",
            // An older version cannot read the message, and would end the session.
            Some(peer) if peer.hello.level < Level::RULES => {
                "has an older version, which does not support this"
            }
            Some(_) => return Ok(()),
            None => "does not exist any more",
        };
        let name = peers.name_of(node);
        Err(RequestError::OutputUnavailable(format!("its node {name} {problem}")))
    }

    fn open(&mut self, open: Open) -> u64 {
        self.last += 1;
        self.open.insert(self.last, open);
        self.last
    }

    /// Returns the request with this number, if it went to `node`, and forgets it.
    fn take(&mut self, node: NodeId, number: u64) -> Option<Open> {
        self.open.get(&number).filter(|open| open.node == node)?;
        self.open.remove(&number)
    }

    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.open.first_key_value().map(|(_, open)| open.deadline)
    }
}

impl Clients {
    /// Handles the request of a client for the output of an execution on `node`.
    pub(super) fn open_output(
        &mut self,
        now: Mono,
        request: RequestId,
        node: NodeId,
        question: Question,
        peers: &Peers,
    ) {
        if let Err(error) = self.readers.check(node, peers) {
            return self.reply(request, Reply::Failed(error));
        }
        let deadline = now + REQUEST_TIMEOUT;
        let number = self.readers.open(Open { request, node, deadline });
        if node == self.me {
            self.on_ask_output(node, number, question);
        } else {
            let message = Message::AskOutput { id: number, question };
            self.effects.push_back(ClientsEffect::Send { to: node, message });
        }
    }

    /// Handles the request of a server, which may be this one, for the output of an execution on
    /// this node.
    pub(in crate::node) fn on_ask_output(&mut self, from: NodeId, number: u64, question: Question) {
        let reader = Reader { node: from, number };
        self.effects.push_back(ClientsEffect::Output(Output::ReadOutput { reader, question }));
    }

    /// Handles the part of an output that the driver has read.
    pub(in crate::node) fn on_output_read(&mut self, reader: Reader, answer: Answer) {
        let Reader { node: to, number: id } = reader;
        let message = Message::OutputIs { id, answer };
        self.effects.push_back(ClientsEffect::Send { to, message });
    }

    /// Handles the answer of the node that has the output.
    pub(in crate::node) fn on_output_is(&mut self, from: NodeId, number: u64, answer: Answer) {
        if let Some(open) = self.readers.take(from, number) {
            self.reply(open.request, Reply::Output(answer));
        }
    }

    /// Answers requests for outputs whose time is over with an error. Returns whether there were
    /// any.
    pub(in crate::node) fn expire_readers(&mut self, now: Mono, peers: &Peers) -> bool {
        self.fail_readers(peers, "does not answer", |open| open.deadline <= now)
    }

    /// Handles that the session to a node has ended. It answers nothing that it was asked.
    pub(in crate::node) fn on_peer_lost(&mut self, peers: &Peers, node: NodeId) {
        self.fail_readers(peers, "does not answer any more", |open| open.node == node);
    }

    fn fail_readers(&mut self, peers: &Peers, text: &str, fails: impl Fn(&Open) -> bool) -> bool {
        let failed: Vec<Open> =
            self.readers.open.extract_if(.., |_, open| fails(open)).map(|(_, open)| open).collect();
        for open in &failed {
            let name = peers.name_of(open.node);
            let error = RequestError::OutputUnavailable(format!("its node {name} {text}"));
            self.reply(open.request, Reply::Failed(error));
        }
        !failed.is_empty()
    }

    /// Answers all requests for outputs with an error, because this node is stopping.
    pub(super) fn refuse_readers(&mut self) {
        for open in std::mem::take(&mut self.readers.open).into_values() {
            self.reply(open.request, Reply::Failed(RequestError::Stopping));
        }
    }
}
