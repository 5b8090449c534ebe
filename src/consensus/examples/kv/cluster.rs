//! Servers on a network in memory, with a simulated clock and a client that retries its calls.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_consensus::id::NodeId;
use cronclave_consensus::time::Mono;

use crate::Result;
use crate::server::{Answer, Call, Files, Output, Server, Ticket};

/// Time after which the client gives up on a server, and tries the next one.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Most attempts of one call. Each takes at least a millisecond, so an election fits into them.
const ATTEMPTS_MAX: usize = 2_000;

#[derive(Default)]
pub(crate) struct Cluster {
    pub(crate) now: Mono,
    pub(crate) running: BTreeMap<NodeId, Server>,
    stopped: BTreeMap<NodeId, Files>,
    last_ticket: Ticket,
    answers: BTreeMap<Ticket, Answer>,
}

impl Cluster {
    /// Starts a server, with empty files if it is new, and connects it to the others.
    pub(crate) fn start(&mut self, id: NodeId) -> Result<&mut Server> {
        let files = self.stopped.remove(&id).unwrap_or_else(|| Files::new(id));
        // A real driver draws the seed at random.
        let mut server = Server::start(id, files, id.0 + self.now.as_micros(), self.now)?;
        for (peer, other) in &mut self.running {
            server.on_connected(*peer);
            other.on_connected(id);
        }
        Ok(self.running.entry(id).or_insert(server))
    }

    pub(crate) fn crash(&mut self, id: NodeId) {
        self.stopped.extend(self.running.remove(&id).map(|server| (id, server.crash())));
        self.running.values_mut().for_each(|other| other.on_disconnected(self.now, id));
    }

    /// Tries one server after the other. Returns the one that has succeeded, and its answer.
    pub(crate) fn call(&mut self, call: &Call) -> Result<(NodeId, Option<String>)> {
        let ids: Vec<NodeId> = self.running.keys().copied().collect();
        for id in ids.into_iter().cycle().take(ATTEMPTS_MAX) {
            self.last_ticket += 1;
            let ticket = self.last_ticket;
            self.running.entry(id).and_modify(|server| server.on_call(ticket, call.clone()));
            self.run_until(CALL_TIMEOUT, |it| it.answers.contains_key(&ticket))?;
            if let Some(Answer::Done(value)) = self.answers.remove(&ticket) {
                return Ok((id, value));
            }
        }
        Err(format!("no server has carried out {call:?}").into())
    }

    /// Advances by milliseconds, and returns whether it `is_done` in time. A real driver sleeps
    /// until there is an input, or until `Engine::poll_timeout`.
    pub(crate) fn run_until(
        &mut self,
        timeout: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<bool> {
        let deadline = self.now + timeout;
        while !is_done(self) && self.now < deadline {
            self.now = self.now + Duration::from_millis(1);
            let mut outputs = Vec::new();
            for (id, server) in &mut self.running {
                outputs.extend(server.turn(self.now)?.into_iter().map(|output| (*id, output)));
            }
            for (from, output) in outputs {
                match output {
                    Output::Send(to, packet) => {
                        self.running
                            .entry(to)
                            .and_modify(|it| it.on_packet(self.now, from, packet));
                    }
                    Output::Answer(ticket, answer) => _ = self.answers.insert(ticket, answer),
                }
            }
        }
        Ok(is_done(self))
    }
}
