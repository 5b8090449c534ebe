//! The requests of the workload: the outcomes of its proposals, and its reads.
//!
//! The log fixes the order of all commands. So reads are linearizable if each can be placed in that
//! order, after everything that clients knew when it began. Each read takes the earliest place that
//! explains its answer, which leaves the most room to later reads.

use std::collections::BTreeMap;

use super::cluster::Cluster;
use super::fixtures::Chance;
use super::workload::{Outcome, ReadMode, Workload};
use crate::id::{CommandId, LogIndex, Term};
use crate::raft::{Effect, ProposeError};

/// Separates the random choices of queries from those of commands and faults.
const QUERY_STREAM: u64 = 0x7175_6572_6965_7321;

/// The open requests of the workload, and what its clients know.
pub(super) struct Clients {
    /// The generators of the workload, whose choices have no effect on those of the faults.
    command_chance: Chance,
    query_chance: Chance,
    /// The server of each proposal without an outcome.
    proposals: BTreeMap<CommandId, usize>,
    reads: BTreeMap<u64, Read>,
    reads_begun: u64,
    pub(super) reads_answered: usize,
    /// Number of commands that acknowledgements and answers have shown to be committed.
    known: usize,
}

struct Read {
    slot: usize,
    query: String,
    mode: ReadMode,
    /// The value of [`Clients::known`] when the read began.
    known: usize,
    /// The result of the request for a read index, once it has one.
    index: Option<Result<LogIndex, ()>>,
}

impl Clients {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            command_chance: Chance(!seed),
            query_chance: Chance(seed ^ QUERY_STREAM),
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            reads_begun: 0,
            reads_answered: 0,
            known: 0,
        }
    }
}

impl<W: Workload> Cluster<W> {
    /// Proposes the next command of the workload, if the server is up.
    pub(super) fn propose(&mut self, slot: usize, len: usize) {
        if self.is_up(slot) {
            let id = CommandId { seq: self.safety.proposals.len() as u64, ..CommandId::default() };
            let command = self.workload.command(self.clients.command_chance.next(), len);
            self.clients.proposals.insert(id, slot);
            self.submit(slot, id, command);
        }
    }

    /// Begins the next read of the workload, if it has one and the server is up.
    pub(super) fn query(&mut self, slot: usize) {
        if !self.is_up(slot) {
            return;
        }
        let Some(query) = self.workload.query(self.clients.query_chance.next()) else { return };
        let (server, mode) = (self.servers[slot].id.0, self.workload.read_mode(&query));
        self.trace.event(self.now, format_args!("server {server} gets the read {query}"));
        let Clients { reads, reads_begun, known, .. } = &mut self.clients;
        *reads_begun += 1;
        let id = *reads_begun;
        reads.insert(id, Read { slot, query, mode, known: *known, index: None });
        match mode {
            ReadMode::ReadIndex => self.read_index(slot, id),
            ReadMode::Leader | ReadMode::Local => _ = self.servers[slot].wake(),
        }
    }

    /// Reports the outcomes and answers of a server's turn to the workload.
    pub(super) fn answer_clients(&mut self, slot: usize, effects: &[Effect<W::Machine>]) {
        for effect in effects {
            if let Effect::Proposed { id, result } = effect {
                if self.clients.proposals.remove(id).is_some() {
                    self.end_proposal(slot, *id, *result);
                }
            } else if let Effect::ReadIndex { id, result } = effect
                && let Some(read) = self.clients.reads.get_mut(id)
            {
                read.index = Some(result.map_err(drop));
            }
        }
        let (applied, leads) = (self.status(slot).and_then(|it| it.applied), self.leads(slot));
        let waits = |read: &Read| match read.index {
            None => read.mode == ReadMode::ReadIndex,
            Some(index) => index.is_ok_and(|it| applied < Some(it)),
        };
        let ready = self.clients.reads.extract_if(.., |_, it| it.slot == slot && !waits(it));
        for (_, read) in Vec::from_iter(ready) {
            let is_served = match read.mode {
                ReadMode::ReadIndex => read.index.is_some_and(|it| it.is_ok()),
                ReadMode::Leader => leads,
                ReadMode::Local => true,
            };
            let process = self.servers[slot].process.as_ref().filter(|_| is_served);
            let answer = |state: &W::Machine| self.workload.answer(&read.query, state);
            let answer = process.map(|it| it.engine.read_machine(answer));
            self.end_read(&read, answer.as_deref());
        }
    }

    /// Ends the open requests of a server whose process has ended.
    pub(super) fn abandon_clients(&mut self, slot: usize) {
        for (id, _) in Vec::from_iter(self.clients.proposals.extract_if(.., |_, it| *it == slot)) {
            self.end_proposal(slot, id, Err(ProposeError::Unknown));
        }
        for (_, read) in Vec::from_iter(self.clients.reads.extract_if(.., |_, it| it.slot == slot))
        {
            self.end_read(&read, None);
        }
    }

    fn end_proposal(
        &mut self,
        slot: usize,
        id: CommandId,
        result: Result<(LogIndex, Term), ProposeError>,
    ) {
        let command = &self.safety.proposals[&id];
        let (outcome, verb) = match result {
            Ok((index, _)) => {
                let count = self.safety.commands_through(index);
                self.clients.known = self.clients.known.max(count);
                (Outcome::Accepted(&self.reference.replies[count - 1]), "accepts")
            }
            Err(ProposeError::Unknown) => (Outcome::Unknown, "leaves an unknown outcome of"),
            Err(error) => (Outcome::Refused(error), "refuses"),
        };
        if self.trace.has_events() {
            let (server, command) = (self.servers[slot].id.0, self.workload.describe(command));
            self.trace.event(self.now, format_args!("server {server} {verb} {command}"));
        }
        if let Err(reason) = self.workload.on_outcome(command, outcome) {
            self.fail(format!("outcome: {reason}"));
        }
    }

    fn end_read(&mut self, read: &Read, answer: Option<&str>) {
        let (server, query) = (self.servers[read.slot].id.0, &read.query);
        if let Some(answer) = answer {
            self.trace.event(self.now, format_args!("server {server} reads {query} -> {answer}"));
            self.check_answer(read, answer);
            self.clients.reads_answered += 1;
        } else {
            self.trace.event(self.now, format_args!("server {server} fails the read {query}"));
        }
        if let Err(reason) = self.workload.on_answer(query, answer) {
            self.fail(format!("answer: {reason}"));
        }
    }

    /// Checks that a committed state gives this answer, and that clients knew of no later one.
    fn check_answer(&mut self, read: &Read, answer: &str) {
        let Read { slot, query, known, .. } = read;
        let states = &self.reference.states;
        let answer_after = |count: usize| self.workload.answer(query, &states[count]);
        if let Some(count) = (*known..states.len()).find(|count| answer_after(*count) == answer) {
            self.clients.known = self.clients.known.max(count);
            return;
        }
        let what = format!("server {} answers {query} with {answer}", self.servers[*slot].id.0);
        let Some(last) = (0..*known).rfind(|count| answer_after(*count) == answer) else {
            self.fail(format!("wrong read: {what}, which no committed state does"));
        };
        let (((index, _), _), current) = (&self.safety.commands[last], answer_after(*known));
        self.fail(format!(
            "stale read: {what}, as before entry {index}, but it was {current} when the read began"
        ));
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::simulator::fixtures::{Tally, Texts};
    use crate::simulator::setup::Setup;
    use crate::simulator::trace::Trace;

    /// Reads the number of commands, and records what it learns.
    #[derive(Default)]
    struct Reader {
        texts: Texts,
        mode: ReadMode,
        events: Vec<String>,
    }

    impl Workload for Reader {
        type Machine = Tally;

        fn command(&mut self, random: u64, len: usize) -> Bytes {
            self.texts.command(random, len)
        }

        fn check(&mut self, command: &[u8], reply: &usize, state: &Tally) -> Result<(), String> {
            self.texts.check(command, reply, state)
        }

        fn on_outcome(&mut self, _: &[u8], outcome: Outcome<'_, usize>) -> Result<(), String> {
            let is_refused = matches!(outcome, Outcome::Refused(_));
            self.events.push(if is_refused {
                "Refused".to_owned()
            } else {
                format!("{outcome:?}")
            });
            Ok(())
        }

        fn query(&mut self, _: u64) -> Option<String> {
            Some("count".to_owned())
        }

        fn answer(&self, _: &str, state: &Tally) -> String {
            state.0.len().to_string()
        }

        fn read_mode(&self, _: &str) -> ReadMode {
            self.mode
        }

        fn on_answer(&mut self, _: &str, answer: Option<&str>) -> Result<(), String> {
            self.events.push(answer.unwrap_or("no answer").to_owned());
            Ok(())
        }
    }

    /// Returns three servers, of which the first leads and has accepted one command.
    fn three_servers(mode: ReadMode) -> Cluster<Reader> {
        let workload = Reader { mode, ..Reader::default() };
        let mut it = Cluster::new(Setup::plain(3, 3, 1), workload, Trace::Off);
        it.start_all();
        it.run_for(50);
        it.propose(0, 0);
        it.run_for(20);
        it
    }

    #[test]
    fn the_workload_learns_each_outcome_and_answer() {
        let mut it = three_servers(ReadMode::ReadIndex);
        for slot in [1, 0] {
            it.propose(slot, 0);
            it.run_for(20);
        }
        for slot in [1, 0] {
            it.query(slot);
            it.run_for(20);
        }
        it.propose(0, 0);
        it.query(0);
        it.stop(0, true);
        let expected =
            ["Accepted(1)", "Refused", "Accepted(2)", "no answer", "2", "Unknown", "no answer"];
        assert_eq!(it.workload.events, expected);
    }

    #[test]
    fn a_deposed_leader_gives_a_stale_answer_unless_it_asks_a_quorum() {
        let mut stale = Vec::new();
        for mode in [ReadMode::ReadIndex, ReadMode::Leader, ReadMode::Local] {
            let mut it = three_servers(mode);
            it.sever(0, 1);
            it.sever(0, 2);
            assert!(it.run_until(3_000, &|it| it.leader() != 0));
            it.run_for(20);
            it.propose(it.leader(), 0);
            it.run_for(20);
            it.query(0);
            if let Err(failure) = it.catch_failure(|it| it.run_for(20)) {
                let reason = &failure.reason;
                assert!(
                    reason.starts_with("stale read: server 1 answers count with 1"),
                    "{reason}"
                );
                stale.push(mode);
            }
        }
        assert_eq!(stale, [ReadMode::Leader, ReadMode::Local]);
    }

    #[test]
    fn an_answer_must_not_be_older_than_an_earlier_answer() {
        let mut it = three_servers(ReadMode::Local);
        // A follower learns of a commit with the next heartbeat.
        it.run_for(200);
        it.sever(2, 0);
        it.sever(2, 1);
        it.propose(0, 0);
        // No client learns the outcome, so the command may still be missing from a read.
        it.clients.proposals.clear();
        it.run_for(20);
        for slot in [2, 0] {
            it.query(slot);
            it.run_for(2);
        }
        assert_eq!(it.workload.events.last().unwrap(), "2");
        it.query(2);
        let failure = it.catch_failure(|it| it.run_for(2)).unwrap_err();
        assert!(failure.reason.starts_with("stale read: server 3"), "{failure}");
    }
}
