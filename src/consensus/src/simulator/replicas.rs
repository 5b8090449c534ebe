//! Compares the state machines of the servers with a reference, and checks the invariant on that.
//!
//! The reference applies each committed command once, and never restarts or reads a snapshot. So a
//! server differs from it if `apply` is not deterministic, or if a snapshot loses part of the state.

use super::cluster::Cluster;
use super::workload::Workload;
use crate::consensus::{Effect, Machine};
use crate::id::LogIndex;

pub(super) struct Reference<M: Machine> {
    /// The empty state, and the state after each committed command.
    states: Vec<M>,
    replies: Vec<M::Reply>,
}

impl<M: Machine> Default for Reference<M> {
    fn default() -> Self {
        Self { states: vec![M::default()], replies: Vec::new() }
    }
}

impl<W: Workload> Cluster<W> {
    /// Applies the newly committed commands to the reference.
    pub(super) fn check_invariant(&mut self) {
        let Reference { states, replies } = &mut self.reference;
        for ((index, term), command) in &self.safety.commands[replies.len()..] {
            let mut state = states[replies.len()].clone();
            let reply = state.apply(*index, *term, command);
            if self.trace.has_events() {
                let command = self.workload.describe(command);
                self.trace.event(self.now, format_args!("entry {index}: {command} -> {reply:?}"));
            }
            if let Err(reason) = self.workload.check(command, &reply, &state) {
                panic!("invariant: entry {index}: {reason}");
            }
            states.push(state);
            replies.push(reply);
        }
    }

    /// Checks the replies in the effects of a server's turn, and its state after that turn.
    pub(super) fn check_replica(&mut self, slot: usize, effects: &[Effect<W::Machine>]) {
        let (id, Reference { states, replies }) = (self.servers[slot].id, &self.reference);
        for effect in effects {
            let Effect::Applied { index, reply } = effect else { continue };
            let at = self.safety.commands.binary_search_by_key(index, |((index, _), _)| *index);
            let expected = &replies[at.expect("state machine safety: applied, but not committed")];
            assert!(
                reply == expected,
                "replicas: server {} answers entry {index} with {reply:?}, not with {expected:?}",
                id.0
            );
        }
        let Some(process) = &mut self.servers[slot].process else { return };
        let applied = process.engine.machine.applied().map(|it| LogIndex(it.index));
        let before = std::mem::replace(&mut process.seen.compared, applied);
        let Some(index) = applied.filter(|it| Some(*it) != before) else { return };
        let expected = &states[self.safety.commands_through(index)];
        process.engine.read_machine(|state| {
            assert!(
                state == expected,
                "replicas: after entry {index}, server {} has {state:?}, not {expected:?}",
                id.0
            );
        });
    }
}
