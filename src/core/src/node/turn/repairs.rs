//! The part of a turn that connects the [repairs](crate::node::repair) to the other parts.

use std::sync::Arc;

use crate::node::Node;
use crate::node::io::Output;
use crate::node::peers::message::Message;
use crate::node::repair::RepairEffect;
use crate::node::repair_io::RepairTask;
use crate::state::State;
use crate::time::Wall;

impl Node {
    /// Continues the repairs, and informs the other nodes if the health of the storage is new.
    pub(super) fn run_repair(&mut self) {
        let now = self.now.mono;
        self.repair.run(now, &self.peers, &self.replica);
        let lacks_room = self.repair.counts().files.lacks_room;
        let is_stalled = self.storage.watch_work(now, self.replica.applied(), lacks_room);
        let health = self.repair.health(is_stalled, self.storage.is_repairing());
        let (me, is_short) = (self.peers.me(), self.storage.shortage_beside_log().is_some());
        if (me.storage, me.short_of_room) != (health, is_short) {
            self.peers.update_me(|me| (me.storage, me.short_of_room) = (health, is_short));
            self.lead.look_again();
        }
        self.drain_effects();
    }

    pub(super) fn on_repair(&mut self, effect: RepairEffect) {
        match effect {
            RepairEffect::Task(task) => {
                // The store hears only of entries with changes, but a transfer names any entry.
                if let RepairTask::Serve(..) | RepairTask::Take(..) | RepairTask::AssignStrays(..) =
                    task
                {
                    self.outputs.extend(self.storage.history_mut().cover());
                }
                self.outputs.push_back(Output::Repair(task));
            }
            RepairEffect::Send(to, message) => {
                // Older versions cannot read the message.
                if self.peers.hello_of(to).is_some_and(|it| it.storage.is_some()) {
                    self.peers.send(to, Message::Repair(message));
                }
            }
            RepairEffect::DiscardEntries(last) => self.replica.with(|it| it.discard_entries(last)),
            RepairEffect::RewriteSnapshot => self.replica.with(|it| it.rewrite_snapshot()),
            RepairEffect::Snapshots(rules) => self.replica.with(|it| {
                it.postpone_snapshots(rules.is_postponed);
                it.restrict_snapshots(rules.receivers);
            }),
            RepairEffect::Restart => self.lifecycle.end_for_repair(Output::Restart, &self.agent),
            RepairEffect::Rejoin(reason) => {
                let Some(cluster) = self.storage.cluster() else { return };
                let (reason, join) = (reason.to_owned(), self.peers.addrs());
                self.lifecycle
                    .end_for_repair(Output::Reincarnate { reason, cluster, join }, &self.agent);
            }
        }
    }

    /// Has digests calculated if they are due. The history has to be exactly at the entry of
    /// `state` then, so this comes before the changes of the next one.
    pub(super) fn begin_comparison(&mut self, before: Wall, state: Arc<State>) {
        if self.replica.raft().members.len() > 1
            && let Some(task) = self.repair.digest_task(before, state)
        {
            self.outputs.extend(self.storage.history_mut().hand_out());
            self.outputs.push_back(Output::Repair(task));
        }
    }
}
