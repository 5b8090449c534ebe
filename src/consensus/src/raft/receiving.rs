//! Snapshots received from a leader.
//!
//! Chunks are written to disk as they arrive, and acknowledged when they are written; only then may
//! the leader send more. The complete file is checked and its state decoded outside of the turn.
//! openraft is informed only after that, so a damaged snapshot does no harm. openraft then decides
//! whether the snapshot is still needed, since many entries may have been committed meanwhile. A
//! snapshot whose last entry is already in the log is not installed: it only commits that entry.
//!
//! If its session ends, a transfer is kept as it is. When the same leader or another one announces
//! the same file again, the reply says how much of it has arrived, and the transfer continues from
//! there.
//!
//! **Invariants**
//! - At most one snapshot is received at a time. A newly announced one replaces it, unless it is
//!   being checked or installed. Then the announcement waits until that is done.
//! - At most [`WINDOW_BYTES`] wait for the disk.
//! - A former leader gets the higher vote as its answer, and does not disturb the transfer.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError};
use openraft::rt::AsyncRuntime as _;

use super::channels::lock;
use super::effect::Effect;
use super::engine::{Engine, Raft};
use super::incoming::{Announced, Answered, Incoming, Receiving, Sender, Stage};
use super::machine::Machine;
use super::message::{Message, RpcId};
use super::network::Net;
use super::peers::Inadmissible;
use super::runtime::Host;
use super::sending::{PART_BYTES, WINDOW_BYTES};
use super::snapshots::{Restore, SnapshotDone, SnapshotTask, TaskId};
use super::store::Known;
use super::types::{LogId, Snapshot, Vote, index_of};
use crate::codec::encode;
use crate::codec::snapshot::{HEADER_LEN, SnapshotFile};
use crate::id::NodeId;

impl<M: Machine> Engine<M> {
    pub(crate) fn on_snapshot_begin(
        &mut self,
        peer: NodeId,
        session: u64,
        announced: Announced,
        raft: Raft<M>,
    ) -> Result<(), Inadmissible> {
        if announced.len < HEADER_LEN as u64 || announced.len > self.config.snapshot_bytes_max {
            return Err(Inadmissible::BadChunk);
        }
        let Announced { rpc, vote, .. } = announced;
        // Before anything changes, so that a former leader cannot replace the transfer of the
        // current one.
        if let Some(known) = self.store.vote().filter(|known| *known > vote) {
            let reply = Message::SnapshotReply { rpc, installed: Some(known) };
            self.net.send_in(session, peer, reply);
            return Ok(());
        }
        self.note_leader_alive(peer, vote);
        self.upkeep.waiting_announcement = None;
        let file = announced.file();
        let committed = self.reading().and_then(|reading| reading.local_committed);
        // Everything in the file is committed here already, so it need not be transferred.
        if committed.is_some_and(|committed| index_of(&committed) >= file.index) {
            self.decline(peer, session, announced, raft);
            return Ok(());
        }
        let answered = Answered::Yes;
        let sender = Sender { peer, session, rpc, vote, answered };
        self.drop_incoming_if_obsolete();
        match &self.incoming {
            Some(incoming) if incoming.file == file => return self.resume(sender, raft),
            Some(incoming) if incoming.is_busy() => {
                self.upkeep.waiting_announcement = Some((peer, session, announced.begin()));
                return Ok(());
            }
            Some(_) | None => {}
        }
        self.drop_incoming();
        let sender = Arc::new(Mutex::new(Some(sender)));
        let stage = Stage::Receiving(Receiving::default());
        let incoming = Incoming { file, meta: announced.meta, sender, stage };
        incoming.ack(&self.net, 0);
        self.incoming = Some(incoming);
        Ok(())
    }

    /// Makes an announcement the next request if the snapshot for which it has waited is done. Its
    /// sender would repeat it only after a long timeout.
    pub(crate) fn release_waiting_announcement(&mut self) {
        if self.upkeep.waiting_announcement.is_none() {
            return;
        }
        self.drop_incoming_if_obsolete();
        let is_busy = self.incoming.as_ref().is_some_and(Incoming::is_busy);
        if let Some(request) = self.upkeep.waiting_announcement.take_if(|_| !is_busy) {
            self.held.push_front(request);
        }
    }

    /// Answers a snapshot that covers only entries committed here. openraft confirms it without
    /// needing the file.
    fn decline(&mut self, peer: NodeId, session: u64, announced: Announced, raft: Raft<M>) {
        let file = announced.file();
        let Announced { rpc, vote, meta, .. } = announced;
        let snapshot = Snapshot { meta, snapshot: file };
        self.serve(peer, session, async move {
            let installed = Some(install(&raft, vote, snapshot).await?);
            Some(Message::SnapshotReply { rpc, installed })
        });
    }

    /// Continues the transfer of a file that is announced again.
    fn resume(&mut self, mut sender: Sender, raft: Raft<M>) -> Result<(), Inadmissible> {
        let Some(incoming) = &mut self.incoming else { return Ok(()) };
        let received = match &incoming.stage {
            Stage::Receiving(receiving) if receiving.writing.is_empty() => receiving.written,
            Stage::Receiving(_) => {
                // Chunks of the earlier attempt are still being written, so the offset at which to
                // continue is not known yet. `on_chunk_written` sends it.
                sender.answered = Answered::NotYet;
                *lock(&incoming.sender) = Some(sender);
                return Ok(());
            }
            Stage::Verifying { .. } | Stage::Verified(_) | Stage::Installing(_) => {
                incoming.file.len
            }
        };
        *lock(&incoming.sender) = Some(sender);
        incoming.ack(&self.net, received);
        // It was verified while it had no sender, and installing it needs the vote of a leader.
        if matches!(incoming.stage, Stage::Verified(_)) {
            return self.install_incoming(raft);
        }
        Ok(())
    }

    pub(crate) fn on_snapshot_chunk(
        &mut self,
        peer: NodeId,
        rpc: RpcId,
        offset: u64,
        data: Bytes,
    ) -> Result<(), Inadmissible> {
        let Some(Incoming { file, sender, stage: Stage::Receiving(receiving), .. }) =
            &mut self.incoming
        else {
            return Ok(());
        };
        let is_its = lock(sender).as_ref().is_some_and(|known| {
            (known.peer, known.rpc) == (peer, rpc) && known.answered == Answered::Yes
        });
        if !is_its {
            // The sender has given this transfer up, or has begun another.
            return Ok(());
        }
        let accepted = receiving.accepted();
        debug_assert!(
            (receiving.written..=file.len).contains(&accepted),
            "accepted bytes include the written ones, and lie within the file"
        );
        let end = accepted + data.len() as u64;
        // After a gap the file cannot be completed. The window bounds the memory of the chunks that
        // wait for the disk.
        let fits = offset == accepted
            && !data.is_empty()
            && data.len() <= PART_BYTES
            && end <= file.len
            && end - receiving.written <= WINDOW_BYTES;
        if !fits {
            self.drop_incoming();
            return Err(Inadmissible::BadChunk);
        }
        let id = self.tasks.draw();
        receiving.writing.push_back((id, end));
        let task = SnapshotTask::Receive { file: *file, offset, data };
        self.effects.push(Effect::Snapshot { id, task });
        Ok(())
    }

    /// Reports the result of a task with snapshot files.
    pub fn on_snapshot_done(&mut self, id: TaskId, done: SnapshotDone) {
        self.idle_at = None;
        let host = self.host.clone();
        let _entered = host.enter();
        match done {
            SnapshotDone::Built(_) | SnapshotDone::Installed => self.machine.on_done(id, &done),
            SnapshotDone::BuiltWithoutHistory(file) => {
                // A follower needs the history too, so this file must never be sent.
                self.net.withhold(file);
                self.machine.on_done(id, &done);
            }
            SnapshotDone::Read(data) => drop(self.net.on_snapshot_read(id, data)),
            SnapshotDone::Received(result) => self.on_chunk_written(id, result),
            SnapshotDone::Verified(result) => self.on_verified(id, result),
        }
    }

    fn on_chunk_written(&mut self, id: TaskId, result: Result<(), String>) {
        let Some(incoming) = &mut self.incoming else { return };
        let Stage::Receiving(receiving) = &mut incoming.stage else { return };
        // Any other id is that of a transfer that was dropped meanwhile.
        let Some((_, end)) = receiving.writing.pop_front_if(|(writing, _)| *writing == id) else {
            return;
        };
        if let Err(reason) = result {
            // Without an answer the sender waits for a while before it tries again, which is right
            // for a full disk.
            let sender = incoming.sender().map(|it| (it.peer, (it.session, it.rpc)));
            self.upkeep.unanswered_snapshots.extend(sender);
            tracing::warn!(reason, "cannot write a received snapshot");
            self.drop_incoming();
            return;
        }
        debug_assert!(receiving.written < end, "chunks are written in order");
        receiving.written = end;
        let is_drained = receiving.writing.is_empty();
        if end == incoming.file.len {
            debug_assert!(is_drained, "no chunk follows the end of the file");
            self.verify_incoming();
            return;
        }
        let answers = lock(&incoming.sender).as_mut().is_some_and(|sender| {
            if is_drained {
                sender.answered = Answered::Yes;
            }
            sender.answered == Answered::Yes
        });
        if answers {
            incoming.ack(&self.net, end);
        }
    }

    fn verify_incoming(&mut self) {
        let Some(incoming) = &mut self.incoming else { return };
        assert!(
            matches!(&incoming.stage, Stage::Receiving(it) if it.written == incoming.file.len),
            "only a complete file is verified"
        );
        let (restore, state) = Restore::of::<M>();
        let task = self.tasks.draw();
        incoming.stage = Stage::Verifying { task, state };
        incoming.ack(&self.net, incoming.file.len);
        let (file, meta) = (incoming.file, encode(&incoming.meta));
        let task_of = SnapshotTask::Verify { file, meta, restore };
        self.effects.push(Effect::Snapshot { id: task, task: task_of });
        // Checking and installing a large file can take longer than the sender waits in silence.
        let pause = self.net.snapshot_timeout / 4;
        let sender = Arc::downgrade(&incoming.sender);
        self.host.spawn(repeat_ack(self.net.clone(), sender, file.len, pause));
    }

    fn on_verified(&mut self, id: TaskId, result: Result<(), String>) {
        let Some(incoming) = &mut self.incoming else { return };
        let Stage::Verifying { task, state } = &incoming.stage else { return };
        if *task != id {
            return;
        }
        let state = state.take();
        let (Ok(()), Some(state)) = (&result, state) else {
            let sender = incoming.sender();
            tracing::warn!(?result, "a received snapshot is damaged");
            self.incoming = None;
            if let Some(Sender { peer, session, rpc, .. }) = sender {
                let reply = Message::SnapshotReply { rpc, installed: None };
                self.net.send_in(session, peer, reply);
                let reason = Inadmissible::DamagedSnapshot;
                self.effects.push(Effect::Rejected { peer, reason });
            }
            return;
        };
        incoming.stage = Stage::Verified(state);
        // Without a sender there is no vote under which to install it. It is kept until a leader
        // announces it again.
        let Some(Sender { peer, .. }) = incoming.sender() else { return };
        let Some(raft) = self.raft() else { return };
        if let Err(reason) = self.install_incoming(raft) {
            self.drop_incoming();
            self.effects.push(Effect::Rejected { peer, reason });
        }
    }

    /// Passes the complete and decoded snapshot to openraft.
    fn install_incoming(&mut self, raft: Raft<M>) -> Result<(), Inadmissible> {
        assert!(
            matches!(&self.incoming, Some(Incoming { stage: Stage::Verified(_), .. })),
            "only a verified snapshot reaches openraft"
        );
        // The announcement is checked again below, against an up-to-date log: the vote may have
        // changed, and many entries may have been committed during the transfer.
        self.run_until_idle();
        let Some(incoming) = &mut self.incoming else { return Ok(()) };
        let Some(Sender { peer, session, rpc, vote, .. }) = incoming.sender() else {
            return Ok(());
        };
        let (meta, file) = (incoming.meta.clone(), incoming.file);
        let SnapshotFile { len, crc, .. } = file;
        let announced = Announced { rpc, vote, meta: meta.clone(), len, crc };
        self.admit(peer, &announced.begin())?;
        let Some(incoming) = &mut self.incoming else { return Ok(()) };
        let token = Arc::new(());
        let stage = std::mem::replace(&mut incoming.stage, Stage::Installing(Arc::clone(&token)));
        let Stage::Verified(state) = stage else {
            incoming.stage = stage;
            return Ok(());
        };
        self.machine.keep_decoded(meta.clone(), state);
        self.pending.is_dirty = true;
        let sender = Arc::clone(&incoming.sender);
        let (machine, net, effects) =
            (self.machine.clone(), self.net.clone(), self.effects.clone());
        let discard = self.tasks.draw();
        let in_log = meta.last_log_id.filter(|last| self.has_entry(vote, *last));
        let snapshot = Snapshot { meta, snapshot: file };
        // The answer goes to the sender at that time, since the session may have changed.
        self.serve(peer, session, async move {
            // A snapshot of a part of the log only commits that part. Installing it would replace
            // the state and the history by what the log gives anyway.
            let installed = match in_log {
                Some(last) => commit(&raft, vote, last).await,
                None => install(&raft, vote, snapshot).await,
            };
            machine.forget_decoded();
            let task = SnapshotTask::Discard { file };
            effects.push(Effect::Snapshot { id: discard, task });
            if let (Some(_), Some(sender)) = (installed, lock(&sender).take()) {
                let Sender { peer, session, rpc, .. } = sender;
                net.send_in(session, peer, Message::SnapshotReply { rpc, installed });
            }
            drop(token);
            None
        });
        Ok(())
    }

    /// Returns whether an entry of the leader with this vote is in the log, or on its way there.
    fn has_entry(&self, vote: Vote, id: LogId) -> bool {
        self.store.at(id.index) == Known::Is(id)
            || self.agreed.is_some_and(|(under, upto)| under == vote && id <= upto)
    }

    /// Drops a snapshot that openraft has finished with, or that is no longer needed.
    pub(crate) fn drop_incoming_if_obsolete(&mut self) {
        let Some(incoming) = &self.incoming else { return };
        // A transfer that still has a sender goes on even if it is no longer needed, because the
        // sender waits for a reply.
        let is_over = match &incoming.stage {
            Stage::Installing(token) => Arc::strong_count(token) == 1,
            Stage::Receiving(_) | Stage::Verified(_) => {
                let committed = self.reading().and_then(|reading| reading.local_committed);
                committed.is_some_and(|committed| index_of(&committed) >= incoming.file.index)
                    && incoming.sender().is_none()
            }
            Stage::Verifying { .. } => false,
        };
        if is_over {
            self.drop_incoming();
        }
    }

    /// Drops everything received of the current snapshot.
    pub(crate) fn drop_incoming(&mut self) {
        let Some(Incoming { file, stage, .. }) = self.incoming.take() else { return };
        debug_assert!(
            !matches!(&stage, Stage::Installing(token) if Arc::strong_count(token) > 1),
            "a file is not discarded while openraft installs it"
        );
        if matches!(stage, Stage::Installing(_)) {
            // The task does this too, but it never starts if its peer has too many requests.
            self.machine.forget_decoded();
        }
        let id = self.tasks.draw();
        self.effects.push(Effect::Snapshot { id, task: SnapshotTask::Discard { file } });
    }

    /// Detaches the transfer from its sender if the dropped request is one of its chunks. Later
    /// chunks are then ignored, and the gap before them is not held against the sender.
    pub(crate) fn on_dropped_request(&self, peer: NodeId, request: &Message) {
        if let (Message::SnapshotChunk { rpc, .. }, Some(incoming)) = (request, &self.incoming) {
            lock(&incoming.sender).take_if(|sender| (sender.peer, sender.rpc) == (peer, *rpc));
        }
    }

    /// Detaches the transfer from its sender when the session with `peer` has ended or begins anew.
    /// The received part is kept.
    pub(crate) fn interrupt_incoming(&self, peer: NodeId) {
        if let Some(incoming) = &self.incoming {
            lock(&incoming.sender).take_if(|sender| sender.peer == peer);
        }
    }
}

/// Passes a snapshot to openraft, and returns this server's vote when all that the snapshot covers
/// is durable here.
async fn install<M: Machine>(raft: &Raft<M>, vote: Vote, snapshot: Snapshot) -> Option<Vote> {
    Some(raft.install_full_snapshot(vote, snapshot).await.ok()?.vote)
}

/// Commits the log up to `last`, and returns this server's vote when that part is durable.
/// openraft's answer to an empty append waits for the entry before it.
async fn commit<M: Machine>(raft: &Raft<M>, vote: Vote, last: LogId) -> Option<Vote> {
    let (prev_log_id, leader_commit) = (Some(last), Some(last));
    let empty = AppendEntriesRequest { vote, prev_log_id, entries: Vec::new(), leader_commit };
    match raft.append_entries(empty).await.ok()? {
        Ok(_) => Some(vote),
        Err(AppendError::HigherVote(higher)) => Some(higher),
        Err(AppendError::Conflict { .. }) => None,
    }
}

/// Regularly acknowledges the snapshot again while it is checked and installed, so that the sender
/// does not time out.
async fn repeat_ack(net: Net, sender: Weak<Mutex<Option<Sender>>>, received: u64, pause: Duration) {
    loop {
        Host::sleep(Host::unslowed(pause)).await;
        let Some(sender) = sender.upgrade() else { return };
        let known = lock(&sender).clone();
        if let Some(sender) = known {
            sender.ack(&net, received);
        }
    }
}
