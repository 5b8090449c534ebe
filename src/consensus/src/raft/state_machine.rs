//! The replicated state machine and its snapshots.
//!
//! Snapshots are encoded outside of the engine's turns. To build one, the state is cloned (which is
//! cheap, since its maps are persistent) and given out with a task, whose result is the name of a
//! durable file. A snapshot from the leader is also checked and decoded outside, before it gets
//! here.
//!
//! **Invariants**
//! - A snapshot becomes the current one only when it is durable.
//! - The task to build a snapshot is given out in the same step that clones the state, so entries
//!   applied earlier are also reported earlier.
//! - At boot the last snapshot is restored and nothing is written. Entries applied after it are
//!   reported as usual.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{OptionalSend, rt};

use super::channels::{lock, oneshot};
use super::effect::{Effect, Effects};
use super::machine::Machine;
use super::snapshots::{SnapshotDone, SnapshotSource, SnapshotTask, TaskId, TaskIds};
use super::types::{
    EntryPayload, LogId, Payload, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, index_of,
    term_of,
};
use super::work::{WorkKind, WorkQueue};
use crate::codec::encode;
use crate::codec::snapshot::SnapshotFile;
use crate::id::LogIndex;

/// Phase of the state machine, which determines how it writes snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Restoring the state from disk: nothing is written.
    Boot,
    /// Normal operation.
    Live,
    /// Under openraft's own test suite, which has no disk: a snapshot is durable at once.
    #[cfg(test)]
    Suite,
}

/// The state machine of one engine. Clones share the same state.
pub(crate) struct StateMachine<M: Machine> {
    inner: Arc<Mutex<Inner<M>>>,
    tasks: TaskIds,
    effects: Effects<M>,
    work: WorkQueue,
}

struct Inner<M> {
    machine: M,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Option<Snapshot>,
    /// The decoded state of the snapshot that is installed next.
    decoded: Option<(SnapshotMeta, M)>,
    building: BTreeMap<TaskId, (SnapshotMeta, oneshot::Sender<Snapshot>)>,
    installing: Option<Installing<M>>,
    phase: Phase,
    /// Whether the next snapshot has to contain the history.
    needs_history: bool,
    /// The last entry whose reply was already delivered before a restart.
    replay_through: Option<LogIndex>,
}

/// A snapshot from the leader that is being made durable.
struct Installing<M> {
    task: TaskId,
    snapshot: Snapshot,
    state: M,
    done: oneshot::Sender<()>,
}

impl<M: Machine> Clone for StateMachine<M> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            tasks: self.tasks.clone(),
            effects: self.effects.clone(),
            work: self.work.clone(),
        }
    }
}

impl<M: Machine> StateMachine<M> {
    /// Returns an empty state machine. openraft then restores it from `snapshot`, the one on disk.
    pub(crate) fn new(
        tasks: TaskIds,
        effects: Effects<M>,
        work: WorkQueue,
        snapshot: Option<Snapshot>,
        replay_through: Option<LogIndex>,
    ) -> Self {
        let inner = Inner {
            machine: M::default(),
            applied: None,
            membership: StoredMembership::default(),
            snapshot,
            decoded: None,
            building: BTreeMap::new(),
            installing: None,
            phase: Phase::Boot,
            needs_history: true,
            replay_through,
        };
        Self { inner: Arc::new(Mutex::new(inner)), tasks, effects, work }
    }

    /// Returns the state as of the last entry applied.
    pub(crate) fn machine(&self) -> M {
        lock(&self.inner).machine.clone()
    }

    /// Calls `read` with the state and returns the result.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        read(&lock(&self.inner).machine)
    }

    /// Changes the phase.
    pub(crate) fn set_phase(&self, phase: Phase) {
        lock(&self.inner).phase = phase;
    }

    /// Sets whether the next snapshot has to contain the history.
    pub(crate) fn set_needs_history(&self, needs_history: bool) {
        lock(&self.inner).needs_history = needs_history;
    }

    /// Returns the last entry applied.
    pub(crate) fn applied(&self) -> Option<LogId> {
        lock(&self.inner).applied
    }

    /// Returns the file of the current snapshot.
    pub(crate) fn snapshot_file(&self) -> Option<SnapshotFile> {
        lock(&self.inner).snapshot.as_ref().map(|snapshot| snapshot.snapshot)
    }

    /// Returns whether a snapshot is being built.
    pub(crate) fn is_building(&self) -> bool {
        !lock(&self.inner).building.is_empty()
    }

    /// Keeps the decoded state of a snapshot that is about to be installed.
    pub(crate) fn keep_decoded(&self, meta: SnapshotMeta, machine: M) {
        lock(&self.inner).decoded = Some((meta, machine));
    }

    #[cfg(test)]
    pub(crate) fn has_decoded(&self) -> bool {
        lock(&self.inner).decoded.is_some()
    }

    /// Drops the decoded state if it was not needed.
    pub(crate) fn forget_decoded(&self) {
        let decoded = lock(&self.inner).decoded.take();
        drop(decoded);
    }

    /// Handles the end of a task that built or installed a snapshot. It counts even if nothing
    /// waits for it any more, since the files have changed.
    pub(crate) fn on_done(&self, task: TaskId, done: &SnapshotDone) {
        match done {
            SnapshotDone::Built(file) | SnapshotDone::BuiltWithoutHistory(file) => {
                let Some((meta, waiting)) = lock(&self.inner).building.remove(&task) else {
                    return;
                };
                // openraft learns of the snapshot only now that it is durable, because the log may
                // be purged up to it from then on.
                let snapshot = Snapshot { meta, snapshot: *file };
                self.keep(snapshot.clone());
                let _dropped = rt::OneshotSender::send(waiting, snapshot);
            }
            SnapshotDone::Installed => {
                let installing =
                    lock(&self.inner).installing.take_if(|installing| installing.task == task);
                let Some(Installing { snapshot, state, done, .. }) = installing else { return };
                self.restore(snapshot, state);
                // If Raft has stopped meanwhile, nothing waits for this.
                let _dropped = rt::OneshotSender::send(done, ());
            }
            SnapshotDone::Read(_) | SnapshotDone::Received(_) | SnapshotDone::Verified(_) => {}
        }
    }

    /// Applies an entry, or returns its command if the machine declines it.
    fn apply_in_turn(&self, id: LogId, payload: EntryPayload) -> Option<Bytes> {
        let (mut inner, index, term) = (lock(&self.inner), index_of(&id), term_of(&id));
        let reply = match payload {
            EntryPayload::Blank => None,
            EntryPayload::Normal(Payload(bytes)) if Some(index) <= inner.replay_through => {
                // The reply to this entry was delivered before the restart.
                inner.machine.replay(index, term, &bytes)
            }
            EntryPayload::Normal(Payload(bytes)) => {
                let Some(reply) = inner.machine.try_apply(index, term, &bytes) else {
                    // `applied` stays as it is, since readers see the old state until the copy
                    // replaces it.
                    return Some(bytes);
                };
                Some(reply)
            }
            EntryPayload::Membership(membership) => {
                inner.membership = StoredMembership::new(Some(id), membership);
                None
            }
        };
        inner.applied = Some(id);
        reply.into_iter().for_each(|reply| self.effects.push(Effect::Applied { index, reply }));
        None
    }

    /// Has an entry applied to a copy of the state, which then replaces it. No change is lost by
    /// that: openraft applies, installs and builds one thing at a time.
    async fn apply_outside(&self, id: LogId, command: Bytes) -> io::Result<()> {
        let (mut copy, index, before) = (self.machine(), index_of(&id), self.applied());
        let apply = move || (copy.apply(index, term_of(&id), &command), copy);
        let (reply, machine) = self.work.run(WorkKind::Apply(index), apply).await?;
        let mut inner = lock(&self.inner);
        assert_eq!(inner.applied, before, "the state has changed while an entry was applied");
        (inner.machine, inner.applied) = (machine, Some(id));
        self.effects.push(Effect::Applied { index, reply });
        Ok(())
    }

    /// Replaces the state by that of `snapshot`.
    fn restore(&self, snapshot: Snapshot, state: M) {
        {
            let mut inner = lock(&self.inner);
            inner.machine = state;
            inner.applied = snapshot.meta.last_log_id;
            inner.membership = snapshot.meta.last_membership.clone();
        }
        self.keep(snapshot);
    }

    fn keep(&self, snapshot: Snapshot) {
        let mut inner = lock(&self.inner);
        let current = inner.snapshot.as_ref().and_then(|current| current.meta.last_log_id);
        // A slow build can end after a newer snapshot was installed, and must not replace it. One
        // with the same last entry does replace it: that is how a damaged file is repaired.
        if snapshot.meta.last_log_id >= current {
            inner.snapshot = Some(snapshot);
        }
    }
}

impl<M: Machine> RaftStateMachine<TypeConfig> for StateMachine<M> {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let inner = lock(&self.inner);
        Ok((inner.applied, inner.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let id = entry.log_id;
            if let Some(declined) = self.apply_in_turn(id, entry.payload) {
                self.apply_outside(id, declined).await?;
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let (tx, built) = oneshot::channel();
        let task = self.tasks.draw();
        let mut inner = lock(&self.inner);
        // The state is cloned here and not in the builder, which runs while further entries are
        // applied.
        let state = inner.machine.clone();
        let meta =
            SnapshotMeta { last_log_id: inner.applied, last_membership: inner.membership.clone() };
        inner.building.insert(task, (meta.clone(), tx));
        let index = meta.last_log_id.as_ref().map_or(LogIndex(0), index_of);
        let source = SnapshotSource::of(encode(&meta), index, state, inner.needs_history);
        #[cfg(test)]
        if inner.phase == Phase::Suite {
            drop(inner);
            let file = SnapshotFile { index, ..SnapshotFile::default() };
            self.on_done(task, &SnapshotDone::Built(file));
            return Builder { built: Some(built) };
        }
        drop(inner);
        self.effects.push(Effect::Snapshot { id: task, task: SnapshotTask::Build(source) });
        Builder { built: Some(built) }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        file: SnapshotFile,
    ) -> Result<(), io::Error> {
        let snapshot = Snapshot { meta: meta.clone(), snapshot: file };
        let done = {
            let mut inner = lock(&self.inner);
            let decoded = inner.decoded.take().filter(|(known, _)| known == meta);
            #[cfg(test)]
            let decoded = match inner.phase {
                Phase::Suite => Some((meta.clone(), M::default())),
                Phase::Boot | Phase::Live => decoded,
            };
            let (_, state) = decoded
                .ok_or_else(|| io::Error::other("the snapshot to install was not verified"))?;
            // At boot this is the snapshot from the disk, so there is nothing to make durable.
            if inner.phase != Phase::Live {
                drop(inner);
                self.restore(snapshot, state);
                return Ok(());
            }
            let (done, installed) = oneshot::channel();
            let task = self.tasks.draw();
            debug_assert!(inner.installing.is_none(), "openraft installs one snapshot at a time");
            inner.installing = Some(Installing { task, snapshot, state, done });
            drop(inner);
            self.effects.push(Effect::Snapshot { id: task, task: SnapshotTask::Install { file } });
            installed
        };
        done.await.map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(lock(&self.inner).snapshot.clone())
    }
}

/// Waits for a snapshot that is being built.
pub(crate) struct Builder {
    built: Option<oneshot::Receiver<Snapshot>>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let built = self.built.take();
        let built = built.ok_or_else(|| io::Error::other("a builder builds one snapshot"))?;
        built.await.map_err(io::Error::other)
    }
}
