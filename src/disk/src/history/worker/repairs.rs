//! The part of the [`Worker`] that repairs its store, and helps other servers with theirs.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_consensus::raft::stored_log::index_in;
use cronclave_core::codec::record::Recovered;
use cronclave_core::history::change::Change;
use cronclave_core::id::{LogIndex, NodeId};
use cronclave_core::node::repair_io::{Chunk, Digests, Offer, RepairEvent, RepairTask, Wanted};
use cronclave_core::state::State;
use cronclave_history::store::{Gap, HistoryError};

use super::Worker;
use crate::files::{damage, is_full};
use crate::findings::{Reporter, locked};
use crate::history::checked_file::PageCheck;
use crate::history::files::{HistoryFiles, Opened};
use crate::history::free_space::Room;
use crate::history::transfers::{Journal, NewHistory, NewSnapshot, Source, Target};
use crate::history::{ArchiveError, ArchiveEvent};
use crate::replaced_data::{make_room, remove_damaged};
use crate::snapshot_files::SnapshotFiles;

/// With more changes during a transfer, the node has to hold further ones back.
const JOURNAL_LEN_MAX: u64 = 64 << 20;

/// If a command still fails after this many repairs, the cause is not the file.
const IN_A_ROW_MAX: u32 = 3;

/// A smaller copy in a snapshot is not what fills a disk.
const SKIPPED_LEN_MIN: u64 = 1 << 20;

/// A server that has asked this often gets a new snapshot, since the old one may be damaged.
const ATTEMPTS_PER_SNAPSHOT: u64 = 7;

/// The state of the repairs.
pub(super) struct Repairs {
    files: HistoryFiles,
    report: Reporter,
    /// The entry that a missing snapshot has to cover.
    lacks_snapshot: Option<LogIndex>,
    /// The gap of which the node knows.
    announced: Gap,
    pub(super) accepts_gap: bool,
    /// The number of repairs since a command has succeeded.
    pub(super) in_a_row: u32,
    /// The transfers to other servers and from one, with their numbers.
    sources: BTreeMap<NodeId, (u64, Source)>,
    target: Option<(u64, Target)>,
    /// A clone exists while digests are being calculated.
    digesting: Arc<()>,
}

impl Repairs {
    /// Keeps applied changes for the history that is being fetched. Returns whether there is room
    /// for more.
    pub(super) fn keeps(&mut self, changes: &[(LogIndex, Change)]) -> bool {
        let Some((_, Target::History(new))) = &mut self.target else { return true };
        new.since.add(changes);
        new.since.len <= JOURNAL_LEN_MAX
    }
}

impl Worker {
    /// Opens the history in `files`, and returns a worker that repairs it.
    pub(crate) fn repairing(
        files: HistoryFiles,
        log: &Recovered,
        events: Box<dyn Fn(ArchiveEvent) + Send>,
        report: Reporter,
    ) -> Result<Self, ArchiveError> {
        let (store, space) =
            files.open_at_start(log).map_err(|it| ArchiveError::new(&files.path, it))?;
        let mut worker = Self::new(store, space, events);
        locked(&worker.queue.file).clone_from(&worker.space.file);
        let lacks_snapshot =
            if log.snapshot.is_none() { index_in(log.purged.as_ref()) } else { None };
        let (announced, accepts_gap, in_a_row, sources, target, digesting) = Default::default();
        worker.repairs = Some(Repairs {
            files,
            report,
            lacks_snapshot,
            announced,
            accepts_gap,
            in_a_row,
            sources,
            target,
            digesting,
        });
        Ok(worker)
    }

    fn emit(&self, event: RepairEvent) {
        if let Some(repairs) = &self.repairs {
            (repairs.report)(event);
        }
    }

    /// Returns the damage that this worker has to repair.
    pub(super) fn damage(&self) -> Option<String> {
        locked(&self.queue.file).as_ref()?.damage()
    }

    /// Notes `error` for a repair, or returns it if it is final.
    pub(super) fn survive(&self, error: HistoryError) -> Result<(), HistoryError> {
        let has_tries = self.repairs.as_ref().is_some_and(|it| it.in_a_row < IN_A_ROW_MAX);
        if has_tries && self.queue.note(&error) { Ok(()) } else { Err(error) }
    }

    /// Replaces the store if it is damaged. Returns false if that has to wait for space.
    pub(super) fn repair_if_damaged(&mut self) -> Result<bool, HistoryError> {
        let (Some(reason), Some(old)) = (self.damage(), self.space.file.clone()) else {
            return Ok(true);
        };
        if self.look_for_room(0)? != Room::Enough {
            return Ok(false);
        }
        self.abort_fetch()?;
        let Some(repairs) = &mut self.repairs else { return Ok(true) };
        repairs.in_a_row += 1;
        repairs.files.mark(&reason)?;
        let mut new = repairs.files.repair(&old, self.store.durable())?;
        self.store.upto().map_or(Ok(()), |upto| new.0.apply(upto, &self.uncommitted.changes))?;
        self.switch_to(new).map(|()| true)
    }

    fn switch_to(&mut self, new: Opened) -> Result<(), HistoryError> {
        self.repairs.iter_mut().for_each(|it| it.sources.clear());
        (self.store, self.space) = new;
        locked(&self.queue.file).clone_from(&self.space.file);
        self.commit()
    }

    /// Reports the gap if it has changed. Reads then wait for a new decision.
    pub(super) fn announce_gap(&mut self) {
        let Some(repairs) = &mut self.repairs else { return };
        if repairs.accepts_gap {
            self.store.expire_gap();
        }
        if repairs.announced != *self.store.gap() {
            (repairs.announced, repairs.accepts_gap) = (self.store.gap().clone(), false);
            self.emit(RepairEvent::HistoryGap(!self.store.gap().is_empty()));
        }
    }

    pub(super) fn conclude(&mut self, check: &PageCheck) -> Result<(), HistoryError> {
        self.commit()?;
        self.space.file.as_ref().map_or(Ok(()), |file| check.conclude(file))
    }

    /// Continues with an empty history at `upto`, if the disk has no room for both the history and
    /// its copy of `len` bytes in the snapshot. A new snapshot frees that room, and the history is
    /// then fetched without a copy. Returns whether it does so.
    pub(super) fn skip_copy(&mut self, upto: LogIndex, len: u64) -> Result<bool, HistoryError> {
        self.abort_fetch()?;
        let Some(Repairs { files, .. }) = &self.repairs else { return Ok(false) };
        if len < SKIPPED_LEN_MIN || self.space.room(0)? != Room::Enough {
            return Ok(false);
        }
        let mut new = files.create_new()?;
        new.distrust(upto)?;
        self.switch_to(files.install(new)?).map(|()| true)
    }

    pub(super) fn perform(&mut self, task: &RepairTask) -> Result<(), HistoryError> {
        let Some(repairs) = &mut self.repairs else { return Ok(()) };
        match task {
            RepairTask::Fetch(number) => self.begin_fetch(*number)?,
            RepairTask::Take(number, chunk) => self.take(*number, chunk)?,
            RepairTask::Abort => self.abort_fetch()?,
            RepairTask::Serve(peer, _, Wanted::Nothing) => drop(repairs.sources.remove(peer)),
            RepairTask::Serve(peer, number, wanted) => {
                let offer = self.serve(*peer, *number, wanted)?;
                self.emit(RepairEvent::Served(*peer, *number, offer));
            }
            RepairTask::AcceptGap(accepts) => repairs.accepts_gap = *accepts,
            RepairTask::Digest(state, after) => self.begin_digests(Arc::clone(state), *after)?,
            RepairTask::DistrustHistory => {
                repairs
                    .files
                    .snapshots
                    .findings
                    .note(&"the execution history differs from that of a majority");
                self.store.distrust(self.store.upto().unwrap_or_default())?;
            }
            RepairTask::Admitted => {
                if let Err(error) = make_room(&repairs.files.dir) {
                    tracing::warn!(%error, "cannot remove the old data of this node");
                }
            }
        }
        Ok(())
    }

    fn begin_fetch(&mut self, number: u64) -> Result<(), HistoryError> {
        let Some(repairs) = &mut self.repairs else { return Ok(()) };
        let (wanted, target) = match (repairs.lacks_snapshot, self.store.upto()) {
            (Some(least), _) => {
                let files = SnapshotFiles::at(repairs.files.snapshots.clone());
                (
                    Wanted::Snapshot(least),
                    Some(Target::Snapshot(Box::new(NewSnapshot { files, least, received: None }))),
                )
            }
            (None, Some(asked_at)) if !self.store.gap().is_empty() => {
                let new = NewHistory {
                    store: None,
                    import: Default::default(),
                    asked_at,
                    since: Journal::default(),
                };
                (
                    Wanted::History(asked_at, self.store.gap().clone()),
                    Some(Target::History(Box::new(new))),
                )
            }
            (None, _) => (Wanted::Nothing, None),
        };
        repairs.files.discard_new()?;
        repairs.target = target.map(|target| (number, target));
        self.emit(RepairEvent::Wants(number, wanted));
        Ok(())
    }

    pub(super) fn abort_fetch(&mut self) -> Result<(), HistoryError> {
        let Some(repairs) = &mut self.repairs else { return Ok(()) };
        let Some((number, _)) = repairs.target.take() else { return Ok(()) };
        repairs.files.discard_new()?;
        // Changes beyond the limit of the journal were not confirmed.
        self.store.upto().into_iter().for_each(|upto| (self.report)(ArchiveEvent::Kept { upto }));
        self.announce_gap();
        self.emit(RepairEvent::Wants(number, Wanted::Nothing));
        Ok(())
    }

    fn take(&mut self, number: u64, chunk: &Chunk) -> Result<(), HistoryError> {
        let Some(Repairs { target: Some((known, target)), files, .. }) = &mut self.repairs else {
            return Ok(());
        };
        let taken = match target {
            _ if *known != number => return Ok(()),
            Target::Snapshot(new) => match new.take(chunk) {
                Ok(()) if chunk.is_last => {
                    self.emit(RepairEvent::SnapshotFetched);
                    return Ok(());
                }
                Err(error) if is_full(&error) => {
                    remove_damaged(&files.dir).and(Err(error)).map_err(Into::into)
                }
                taken => taken.map_err(Into::into),
            },
            Target::History(_) => self.take_history(chunk),
        };
        match taken {
            Ok(()) if !chunk.is_last => {
                self.emit(RepairEvent::Wants(number, Wanted::More));
                return Ok(());
            }
            Ok(()) => tracing::info!("fetched the execution history from another server"),
            Err(HistoryError::Io(error)) if !is_full(&error) => {
                return Err(HistoryError::Io(error));
            }
            Err(error) => tracing::warn!(%error, "cannot use the data of another server"),
        }
        self.abort_fetch()
    }

    fn take_history(&mut self, chunk: &Chunk) -> Result<(), HistoryError> {
        let Some(Repairs { target: Some((_, Target::History(new))), files, report, .. }) =
            &mut self.repairs
        else {
            return Ok(());
        };
        if chunk.upto < new.asked_at {
            return Err(damage("it is older than requested").into());
        }
        if let Room::Short(reason) = self.space.room(super::WRITTEN_PER_GROUP)? {
            // The other server has everything, so the copies here can make room.
            if new.import.is_whole() {
                remove_damaged(&files.dir)?;
                report(RepairEvent::RewriteSnapshot);
            }
            return Err(HistoryError::Io(std::io::Error::new(
                std::io::ErrorKind::StorageFull,
                reason,
            )));
        }
        let mut store = new.store.take().map_or_else(|| files.create_new(), Ok)?;
        if !store.import(&mut new.import, chunk.upto, &chunk.bytes)? {
            new.store = Some(store);
            return Ok(());
        }
        store.apply(self.store.upto().unwrap_or_default(), &new.since.changes)?;
        store.fill_gap(&self.store.view()?)?;
        // The old file may have lost its name, so no error from here on can be ignored.
        let installed = files.install(store).and_then(|opened| self.switch_to(opened));
        installed.map_err(|error| HistoryError::Io(std::io::Error::other(error)))?;
        // The snapshot may have a copy with the gap.
        self.emit(RepairEvent::RewriteSnapshot);
        Ok(())
    }

    fn serve(&mut self, peer: NodeId, number: u64, wanted: &Wanted) -> Result<Offer, HistoryError> {
        let Some(Repairs { sources, files, report, .. }) = &mut self.repairs else {
            return Ok(Offer::Later);
        };
        let known = *files.snapshots.findings.get();
        let mut source = match (wanted, sources.remove(&peer), known.snapshot) {
            (Wanted::More, Some((known, source)), _) if known == number => source,
            (Wanted::History(_, gap), ..) if gap.common(self.store.gap()) == *gap => {
                return Ok(Offer::Useless);
            }
            (Wanted::History(least, _), ..) if self.store.upto() >= Some(*least) => {
                Source::History(Box::new(self.store.view()?), Default::default())
            }
            (Wanted::Snapshot(least), None, Some(file))
                if file.index >= *least && !number.is_multiple_of(ATTEMPTS_PER_SNAPSHOT) =>
            {
                Source::Snapshot(SnapshotFiles::at(files.snapshots.clone()), file, 0)
            }
            (Wanted::Snapshot(_), ..) if !known.is_building => {
                report(RepairEvent::RewriteSnapshot);
                return Ok(Offer::Later);
            }
            _ => return Ok(Offer::Later),
        };
        let chunk = match (source.next_chunk(), &source) {
            (Err(_), Source::Snapshot(..)) => return Ok(Offer::Later),
            (chunk, _) => chunk?,
        };
        if !chunk.is_last {
            sources.insert(peer, (number, source));
        }
        Ok(Offer::Chunk(chunk))
    }

    /// Calculates digests in the background, unless the last ones are still being calculated.
    fn begin_digests(&mut self, state: Arc<State>, after: LogIndex) -> Result<(), HistoryError> {
        let (Some(repairs), Some(index)) = (&self.repairs, state.applied()) else { return Ok(()) };
        if Arc::strong_count(&repairs.digesting) > 1 {
            return Ok(());
        }
        self.store.apply(index, &[])?;
        let view = (self.store.upto() == Some(index)).then(|| self.store.view()).transpose()?;
        let (report, history, digesting) =
            (Arc::clone(&repairs.report), self.handle(), Arc::clone(&repairs.digesting));
        let work = move || {
            let (_digesting, mut digest) = (digesting, 0);
            let written = state.write_pieces(&mut |piece| {
                digest = crc32c::crc32c_append(digest, piece);
                Ok(())
            });
            let summary =
                view.map(|it| it.summary(after).inspect_err(|error| _ = history.queue.note(error)));
            if written.is_ok() {
                report(RepairEvent::Digests(Digests {
                    index,
                    state: digest,
                    history: summary.and_then(Result::ok).flatten(),
                }));
            }
        };
        if let Err(error) = repairs.files.dir.fs().in_background(Box::new(work)) {
            tracing::warn!(%error, "cannot compare the data with that of the other servers");
        }
        Ok(())
    }
}
