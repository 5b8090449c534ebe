//! The part of the [`Worker`] that repairs its store, and helps other servers with theirs.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_consensus::raft::stored_log::index_in;
use cronclave_core::codec::record::Recovered;
use cronclave_core::id::{LogIndex, NodeId};
use cronclave_core::node::repair_io::{Digests, Offer, RepairEvent, RepairTask, Wanted};
use cronclave_core::state::State;
use cronclave_history::store::{Gap, HistoryError};

use super::Worker;
use crate::findings::{Reporter, locked};
use crate::history::checked_file::PageCheck;
use crate::history::files::{HistoryFiles, Opened};
use crate::history::free_space::Room;
use crate::history::transfers::{Merge, NewSnapshot, Source};
use crate::history::{ArchiveError, ArchiveEvent};
use crate::replaced_data::make_room;
use crate::snapshot_files::SnapshotFiles;

/// If a command still fails after this many repairs, the cause is not the file.
const IN_A_ROW_MAX: u32 = 3;

/// A smaller copy in a snapshot is not what fills a disk.
const SKIPPED_LEN_MIN: u64 = 1 << 20;

/// A server that has asked this often gets a new snapshot, since the old one may be damaged.
const ATTEMPTS_PER_SNAPSHOT: u64 = 7;

/// The state of the repairs.
pub(super) struct Repairs {
    pub(super) files: HistoryFiles,
    report: Reporter,
    /// The snapshot that this server lacks.
    pub(super) snapshot: Option<NewSnapshot>,
    /// The gap of which the node knows.
    announced: Gap,
    pub(super) accepts_gap: bool,
    /// The number of repairs since a command has succeeded.
    pub(super) in_a_row: u32,
    /// The transfers to other servers, with their numbers.
    sources: BTreeMap<NodeId, (u64, Source)>,
    /// The number of the transfer from another server, and its state if it is that of a history.
    pub(super) fetching: Option<u64>,
    pub(super) merge: Option<Merge>,
    /// A clone exists while digests are being calculated.
    digesting: Arc<()>,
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
        let snapshot = lacks_snapshot.map(|least| NewSnapshot {
            files: SnapshotFiles::at(files.snapshots.clone()),
            least,
            received: None,
        });
        let (announced, accepts_gap, in_a_row, sources, digesting) = Default::default();
        worker.repairs = Some(Repairs {
            files,
            report,
            snapshot,
            announced,
            accepts_gap,
            in_a_row,
            sources,
            fetching: None,
            merge: None,
            digesting,
        });
        Ok(worker)
    }

    pub(super) fn emit(&self, event: RepairEvent) {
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
        self.end_fetch();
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

    /// Continues at `upto` with a gap, if the disk has no room for both the history and its copy of
    /// `len` bytes in the snapshot. What is missing is then fetched, and a new snapshot frees the
    /// room of the copy. Returns whether it does so.
    pub(super) fn skip_copy(&mut self, upto: LogIndex, len: u64) -> Result<bool, HistoryError> {
        if self.repairs.is_none() || len < SKIPPED_LEN_MIN || self.space.room(0)? != Room::Enough {
            return Ok(false);
        }
        if self.store.upto() < Some(upto) {
            self.store.distrust(upto)?;
        }
        self.commit().map(|()| true)
    }

    pub(super) fn perform(&mut self, task: &RepairTask) -> Result<(), HistoryError> {
        let Some(repairs) = &mut self.repairs else { return Ok(()) };
        match task {
            RepairTask::Fetch(number) => self.begin_fetch(*number),
            RepairTask::Take(number, chunk) => self.take(*number, chunk)?,
            RepairTask::Abort => self.end_fetch(),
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
            RepairTask::AssignStrays(state, index) => self.assign_strays(state, *index)?,
            RepairTask::Admitted => {
                if let Err(error) = make_room(&repairs.files.dir) {
                    tracing::warn!(%error, "cannot remove the old data of this node");
                }
            }
        }
        Ok(())
    }

    /// Assigns the records in the gap to the jobs of `state`, the one after the entry `index`.
    fn assign_strays(&mut self, state: &State, index: LogIndex) -> Result<(), HistoryError> {
        if !(state.applied()..=Some(index)).contains(&self.store.upto()) {
            return Ok(());
        }
        let jobs = state.jobs().map(|job| (job.spec.name.clone(), job.created)).collect();
        self.store.assign_strays(&jobs)
    }

    fn serve(&mut self, peer: NodeId, number: u64, wanted: &Wanted) -> Result<Offer, HistoryError> {
        let Some(Repairs { sources, files, report, .. }) = &mut self.repairs else {
            return Ok(Offer::Later);
        };
        let known = *files.snapshots.findings.get();
        let mut source = match (wanted, sources.remove(&peer), known.snapshot) {
            (Wanted::More, Some((known, source)), _) if known == number => source,
            (Wanted::MoreExcept(inventory), Some((known, Source::History(history, _))), _)
                if known == number =>
            {
                Source::History(history, Some(inventory.clone()))
            }
            (Wanted::SnapshotRest(_, file, at), _, Some(own)) if *file == own => {
                Source::Snapshot(SnapshotFiles::at(files.snapshots.clone()), own, *at)
            }
            (Wanted::History(_, gap), ..) if gap.common(self.store.gap()) == *gap => {
                return Ok(Offer::Useless);
            }
            (Wanted::History(least, _), ..) if self.store.upto() >= Some(*least) => {
                Source::History(Box::new((self.store.view()?, Default::default())), None)
            }
            (Wanted::Snapshot(least) | Wanted::SnapshotRest(least, ..), None, Some(file))
                if file.index >= *least && !number.is_multiple_of(ATTEMPTS_PER_SNAPSHOT) =>
            {
                Source::Snapshot(SnapshotFiles::at(files.snapshots.clone()), file, 0)
            }
            (Wanted::Snapshot(_) | Wanted::SnapshotRest(..), ..) if !known.is_building => {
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
        if !self.is_merging() {
            self.store.apply(index, &[])?;
        }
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
