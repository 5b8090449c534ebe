//! Compares the state machines of the servers with a reference, and checks the invariant on that.
//!
//! The reference applies each committed command once, and never restarts or reads a snapshot. So a
//! server differs from it if `apply` is not deterministic, or if a snapshot loses some state.

use super::cluster::Cluster;
use super::workload::Workload;
use crate::id::LogIndex;
use crate::raft::{Effect, Machine};

pub(super) struct Reference<M: Machine> {
    /// The empty state, and the state after each committed command.
    pub(super) states: Vec<M>,
    pub(super) replies: Vec<M::Reply>,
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
                self.fail(format!("invariant: entry {index}: {reason}"));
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
            if reply != expected {
                let what = format!("entry {index} with {reply:?}, not with {expected:?}");
                self.fail(format!("replicas: server {} answers {what}", id.0));
            }
        }
        let Some(process) = &mut self.servers[slot].process else { return };
        let applied = process.engine.machine.applied().map(|it| LogIndex(it.index));
        let before = std::mem::replace(&mut process.seen.compared, applied);
        let Some(index) = applied.filter(|it| Some(*it) != before) else { return };
        let expected = &states[self.safety.commands_through(index)];
        let differs = |state: &W::Machine| (state != expected).then(|| format!("{state:?}"));
        if let Some(state) = process.engine.read_machine(differs) {
            let what = format!("server {} has {state}, not {expected:?}", id.0);
            self.fail(format!("replicas: after entry {index}, {what}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::codec::snapshot::History;
    use crate::id::NodeId;
    use crate::raft::Machine;
    use crate::simulator::manual::{ManualCluster, Tally};

    const SERVER: NodeId = NodeId(1);
    const MOMENT: Duration = Duration::from_millis(20);

    /// Returns a single server that has a snapshot of one command.
    fn with_snapshot() -> ManualCluster {
        let mut it = ManualCluster::with_config(1, 1, 1, |it| it.log.snapshot_after_bytes = 500);
        it.run_for(MOMENT);
        it.propose(SERVER, 1, &[7; 1_000]);
        it.run_for(MOMENT);
        it
    }

    #[test]
    fn a_snapshot_that_loses_state_is_noticed() {
        let mut it = with_snapshot();
        it.kill(SERVER);
        let old = it.disk(SERVER).snapshot.clone().unwrap();
        let (files, empty) = (&mut it.cluster.servers[0].disk.snapshots, Tally::default());
        files.build(old.index(), &old.meta, &empty.snapshot(), &History::default());
        it.start(SERVER);
        let failure = it.cluster.catch_failure(|it| it.run_for(20)).unwrap_err();
        assert!(failure.reason.contains("server 1 has Tally([]), not"), "{failure}");
    }

    #[test]
    fn a_reply_that_differs_from_the_reference_is_noticed() {
        let mut it = with_snapshot();
        it.propose(SERVER, 2, b"second");
        it.run_for(MOMENT);
        it.cluster.reference.replies[1] = 99;
        it.kill(SERVER);
        it.start(SERVER);
        let failure = it.cluster.catch_failure(|it| it.run_for(20)).unwrap_err();
        assert!(failure.reason.ends_with("with 2, not with 99"), "{failure}");
    }
}
