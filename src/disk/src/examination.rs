//! Finds out what is left of the log and the snapshot of a stopped node: [`Examination`].

use std::io;

use bytes::Bytes;
use cronclave_consensus::raft::stored_log::{index_in, purge_for, shares_a_server};
use cronclave_core::codec::log::{
    DamageReason, LogDamage, LogLimits, Owner, Recovery, SegmentNumber, Step,
};
use cronclave_core::codec::record::Snapshot;
use cronclave_core::codec::snapshot::{SnapshotDamage, SnapshotFile};
use cronclave_core::codec::startup::{Contents, DataLoss, StartError, StoredNode};
use cronclave_core::id::{Boot, ClusterId, LogIndex};

use super::files::{self, is_damage};
use super::fs::DiskPath;
use super::names::{LOG_DIR, SNAPSHOT_DIR};
use super::snapshot_files::{self, Keep, SNAPSHOT};
use super::{contents, log_files};

/// The log with which a node can start, or the reason why there is none.
pub(super) type Verdict = Result<Recovery, StartError>;

/// The files of a data directory, with the best snapshot among them. No method changes a file.
#[derive(Clone)]
pub(super) struct Examination {
    log_dir: DiskPath,
    contents: Contents,
    limits: LogLimits,
    snapshot: Option<Snapshot>,
    /// The newer snapshots that cannot be used, each with the reason.
    pub(super) bad_snapshots: Vec<(DiskPath, String)>,
    /// One of them that a later version has written, with its format. That is no damage.
    pub(super) newer_format: Option<(DiskPath, u64)>,
    /// The place from which on the log is ignored.
    cut: Option<LogDamage>,
}

/// Returns the place in the log that `error` is about.
pub(super) fn place_of(error: &StartError) -> Option<LogDamage> {
    let (StartError::Damaged(it) | StartError::Incomplete(DataLoss::Gap(it))) = error else {
        return None;
    };
    Some(*it)
}

impl Examination {
    pub(super) fn new(
        dir: &DiskPath,
        contents: Contents,
        limits: LogLimits,
        keep: Keep,
    ) -> io::Result<Self> {
        let (log_dir, dir) = (dir.join(LOG_DIR), dir.join(SNAPSHOT_DIR));
        let mut new = Self {
            log_dir,
            contents,
            limits,
            snapshot: None,
            bad_snapshots: Vec::new(),
            newer_format: None,
            cut: None,
        };
        if !dir.is_dir() {
            return Ok(new);
        }
        for (index, path) in files::list(&dir, SNAPSHOT)?.into_iter().rev() {
            let reason = match snapshot_files::read(&path, keep)? {
                Err(damage) => {
                    if let SnapshotDamage::NewerFormat(found) = damage {
                        new.newer_format = Some((path.clone(), found.into()));
                    }
                    damage.to_string()
                }
                Ok(found) if found.index().0 != index => {
                    "the file contains another snapshot".to_owned()
                }
                Ok(found) => match new.foreign_cluster(&path, &found)? {
                    Some(cluster) => format!("it belongs to cluster {cluster}"),
                    None => return Ok(Self { snapshot: Some(found), ..new }),
                },
            };
            new.bad_snapshots.push((path, reason));
        }
        Ok(new)
    }

    /// Returns the cluster of `snapshot`, unless that is the node's own, or one from which its own
    /// was recovered. No file of older versions names those, but the log continues their snapshots.
    fn foreign_cluster(
        &self,
        path: &DiskPath,
        snapshot: &Snapshot,
    ) -> io::Result<Option<ClusterId>> {
        let named = snapshot_files::open(path)?.1.origin.cluster;
        let is_other = named != ClusterId::default()
            && self.contents.cluster().is_some_and(|own| own != named);
        let (Some(node), true) = (self.contents.node, is_other) else { return Ok(None) };
        let mut whole = self.clone();
        whole.contents.leaves_entries = false;
        let log = whole.without_snapshot()?.ok();
        let is_reached =
            log.as_ref().is_none_or(|it| it.writer.next_index() > Some(snapshot.index()));
        let log = log.map(|it| it.recovered).unwrap_or_default();
        Ok((!is_reached || !shares_a_server(snapshot, &log, node.owner.node)).then_some(named))
    }

    /// Returns the log, if all of it is there.
    pub(super) fn whole(&self) -> io::Result<Verdict> {
        let load = |segment| match (log_files::read_segment(&self.log_dir, segment), self.cut) {
            // The superblock or the next segment shows that its content is missing.
            (Err(error), _) if is_damage(&error) && self.contents.superblock.is_some() => {
                Ok(Bytes::new())
            }
            (Ok(bytes), Some(cut)) if cut.segment == segment => {
                Ok(bytes.slice(..bytes.len().min(cut.offset as usize)))
            }
            (read, _) => read,
        };
        self.contents.examine(self.limits, load, self.snapshot.clone())
    }

    /// Returns the log, if it has all that the node has promised. It can do without entries that
    /// the snapshot covers, and without the snapshot if the node `has_peers` to get one from.
    pub(super) fn promised(&self, has_peers: bool) -> io::Result<Verdict> {
        let error = match self.whole()? {
            Ok(whole) => return Ok(Ok(whole)),
            Err(error) => error,
        };
        let found = match place_of(&error) {
            None | Some(LogDamage { reason: DamageReason::NewerFormat(_), .. }) => None,
            Some(LogDamage { reason: DamageReason::SnapshotMissing(_), .. }) if has_peers => {
                self.without_snapshot()?.ok()
            }
            Some(_) => self.without_covered_entries()?,
        };
        Ok(found.ok_or(error))
    }

    fn without_snapshot(&self) -> io::Result<Verdict> {
        let file = SnapshotFile { index: LogIndex(u64::MAX), ..SnapshotFile::default() };
        let covers_all = Some(Snapshot { file, meta: Bytes::new(), data: Bytes::new() });
        let mut verdict = Self { snapshot: covers_all, ..self.clone() }.whole()?;
        verdict.iter_mut().for_each(|it| it.recovered.snapshot = None);
        Ok(verdict)
    }

    /// Leaves out the segments up to the last damaged one. Each head repeats the vote and the other
    /// facts, so only entries can be lost with them.
    fn without_covered_entries(&self) -> io::Result<Option<Recovery>> {
        let mut rest = self.clone();
        rest.contents.covered = self.snapshot.as_ref().and_then(purge_for);
        while let Some(&first) = rest.contents.segments.keys().next() {
            let mut found = match rest.whole()?.map_err(|error| place_of(&error)) {
                Ok(found) => found,
                Err(None) => break,
                Err(Some(damage)) => {
                    rest.contents.segments.retain(|it, _| *it > first && *it >= damage.segment);
                    continue;
                }
            };
            // Right after a snapshot was installed, the later entries may still contradict it.
            if index_in(found.recovered.committed.as_ref()) < rest.contents.covered.map(|it| it.0) {
                break;
            }
            let gone = self.contents.segments.range(..first);
            found.repairs.extend(gone.map(|(&segment, _)| Step::Remove { segment }));
            found.repairs.push(Step::SyncDir);
            return Ok(Some(found));
        }
        Ok(None)
    }

    /// Returns the log up to its first damage. That can lose acknowledged writes.
    pub(super) fn before_damage(mut self) -> io::Result<Verdict> {
        let verdict = self.promised(false)?;
        let Some(damage) = verdict.as_ref().err().and_then(place_of) else { return Ok(verdict) };
        if matches!(damage.reason, DamageReason::SnapshotMissing(_) | DamageReason::NewerFormat(_))
        {
            return Ok(verdict);
        }
        self.cut = Some(damage);
        // The damage may be in the head, and then nothing is left of that segment.
        for last in [damage.segment, SegmentNumber(damage.segment.0.saturating_sub(1))] {
            self.contents.segments.retain(|it, _| *it <= last);
            if let found @ Ok(_) = self.whole()? {
                return Ok(found);
            }
        }
        Ok(verdict)
    }
}

/// Returns the content of log and snapshot, whatever the other files say; `None` if the log is
/// damaged. Changes nothing.
pub fn read_log(dir: &DiskPath, owner: Owner) -> Option<Recovery> {
    let mut found = contents::list(dir, Some(StoredNode::new(owner, Boot(0)))).ok()?;
    found.superblock = None;
    Examination::new(dir, found, LogLimits::default(), Keep::State).ok()?.promised(true).ok()?.ok()
}
