//! Shows the content of a data directory without changing anything: [`Inspection`].
//!
//! Nothing is locked, truncated or repaired. If a node uses the directory, its log may grow during
//! the inspection, and damage at the very end of the log then means nothing.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use cronclave_core::codec::log::{
    DamageReason, LOG_FORMAT, LogLimits, Owner, Seen, SegmentEnd, SegmentNumber, SegmentSurvey,
    survey_segment,
};
use cronclave_core::codec::record::Recovered;
use cronclave_core::codec::snapshot;
use cronclave_core::codec::startup::{DataLoss, StartError, StoredNode};
use cronclave_core::id::{Boot, LogIndex, NodeId};
use cronclave_core::node::rescue;
use cronclave_core::node::rescue::{Position, Survey};
use serde::Serialize;

use super::error::DataDirError;
use super::examination::Examination;
use super::files::SEGMENT;
use super::fs::{DiskPath, Mode};
use super::history::{ArchiveError, Depth, HISTORY_FILE, HistorySummary, inspect_at};
use super::log_files::SPARE;
use super::names::{HISTORY_DIR, LOCK_FILE, LOG_DIR, NODE_FILE, SNAPSHOT_DIR, SUPERBLOCK_FILE};
use super::node_file::{self, NodeFacts};
use super::snapshot_files::{self, Keep, SNAPSHOT};
use super::{atomic_renames, contents, files, format_check, log_files};

/// Content of a data directory. The names of the fields are those of the JSON that `cronclave log
/// inspect --json` prints, so they must not change.
#[derive(Clone, Debug, Serialize)]
pub struct Inspection {
    /// The directory.
    pub path: String,
    /// ID of the process that uses the directory, if there is one. The end of the log may change
    /// then.
    pub used_by: Option<String>,
    /// Identity of the node.
    pub node: Option<NodeView>,
    /// The formats that this program writes.
    pub known_formats: Formats,
    /// Raft state in the log and the newest snapshot, if the log is undamaged.
    pub raft: Option<RaftView>,
    /// The segments of the log, oldest first.
    pub segments: Vec<SegmentView>,
    /// Spare files that will become segments.
    pub spares: Vec<FileView>,
    /// The incomplete end of the log after a crash, which the next start removes.
    pub torn: Option<Place>,
    /// What earlier starts have removed from the log, until it is known that nothing was lost.
    pub doubt: Option<DoubtView>,
    /// The snapshots, oldest first.
    pub snapshots: Vec<SnapshotView>,
    /// The execution history.
    pub history: Option<HistoryView>,
    /// Whether there are unfinished renames of a repair, which the next start completes.
    pub moves_pending: bool,
    /// All damage that was found.
    pub damage: Vec<Place>,
    /// The command that repairs the damage, if there is any.
    pub repair: Option<String>,
}

/// Content of `node.json`.
#[derive(Clone, Debug, Serialize)]
pub struct NodeView {
    /// Name of the node.
    pub name: String,
    /// ID of the node.
    pub id: String,
    /// Incarnation of the node. It changes when the node has to start anew.
    pub incarnation: String,
    /// The cluster to which the node belongs.
    pub cluster: Option<String>,
    /// Number of starts.
    pub boot: u64,
}

/// Formats of the files.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Formats {
    /// Format of `node.json`, and of the directory as a whole.
    pub node: u64,
    /// Format of segments.
    pub log: u32,
    /// Format of snapshots.
    pub snapshot: u32,
}

/// Raft state in the log.
#[derive(Clone, Debug, Serialize)]
pub struct RaftView {
    /// Term of the last vote.
    pub term: Option<u64>,
    /// The candidate of the last vote.
    pub voted_for: Option<String>,
    /// The first entry in the log.
    pub first: Option<u64>,
    /// The last entry in the log.
    pub last: Option<At>,
    /// The last entry that is known to be committed. Later ones may be committed as well.
    pub committed: Option<At>,
    /// The last entry that a snapshot covers.
    pub snapshot: Option<At>,
    /// The last entry that was removed from the log after a snapshot.
    pub purged: Option<At>,
    /// The voters.
    pub voters: Vec<String>,
}

/// A position in the log.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct At {
    /// The term of the entry.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// A segment of the log.
#[derive(Clone, Debug, Serialize)]
pub struct SegmentView {
    /// Number of the segment.
    pub number: u64,
    /// Path of the file.
    pub file: String,
    /// Size of the file in bytes.
    pub len: u64,
    /// Size of its used part in bytes.
    pub used: u64,
    /// Index of the next entry at the time when the segment began.
    pub begins: Option<u64>,
    /// Index of the first entry.
    pub first: Option<u64>,
    /// Index of the last entry.
    pub last: Option<u64>,
    /// Term of the first entry.
    pub term_first: Option<u64>,
    /// Term of the last entry.
    pub term_last: Option<u64>,
    /// Number of entries.
    pub entries: u64,
    /// Number of votes.
    pub votes: u64,
    /// Offset up to which everything is marked as synced.
    pub sealed: u64,
    /// Number of the last life of the log that wrote to the segment. A new life begins with each
    /// recovery. 0 if none wrote.
    pub life: u32,
    /// Whether it continues the previous segment.
    pub chained: Option<bool>,
    /// State of its end: `clean`, `unused`, or `broken`.
    pub end: &'static str,
}

/// A file.
#[derive(Clone, Debug, Serialize)]
pub struct FileView {
    /// Path.
    pub file: String,
    /// Size in bytes.
    pub len: u64,
}

/// Damage at a place in a file.
#[derive(Clone, Debug, Serialize)]
pub struct Place {
    /// Path of the file.
    pub file: String,
    /// Number of the segment, if it is one.
    pub segment: Option<u64>,
    /// Offset in bytes.
    pub offset: Option<u64>,
    /// Description of the damage.
    pub reason: String,
}

impl Place {
    /// Describes place and damage, for people.
    pub fn describe(&self) -> String {
        match (self.segment, self.offset) {
            (Some(segment), Some(offset)) => {
                format!("log segment {segment} is damaged at byte {offset}: {}", self.reason)
            }
            _ => format!("{} is damaged: {}", self.file, self.reason),
        }
    }
}

/// An end of the log that was removed at a start.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct DoubtView {
    /// The first entry that may have been lost.
    pub next: u64,
    /// The segment whose end was removed.
    pub segment: u64,
    /// Offset of the first removed byte.
    pub offset: u64,
    /// Number of removed bytes.
    pub len: u64,
}

/// A snapshot.
#[derive(Clone, Debug, Serialize)]
pub struct SnapshotView {
    /// Path of the file.
    pub file: String,
    /// Size of the file in bytes.
    pub len: u64,
    /// The last entry that it covers, if it is undamaged.
    pub index: Option<u64>,
    /// Description of the damage, if there is any.
    pub damage: Option<String>,
}

/// The execution history.
#[derive(Clone, Debug, Serialize)]
pub struct HistoryView {
    /// Path of the file.
    pub file: String,
    /// Size of the file in bytes.
    pub len: u64,
    /// The last entry whose changes it contains. Not read while a node uses it.
    pub upto: Option<u64>,
    /// Number of executions. Not read while a node uses it.
    pub rows: Option<u64>,
    /// Description of the damage, if there is any.
    pub damage: Option<String>,
}

/// Range of entries that a damaged log contained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The first entry that left a trace.
    pub first: LogIndex,
    /// The last entry that left a trace.
    pub last: LogIndex,
    /// The first entry that cannot be read, and the last one if it is known.
    pub unreadable: Option<(LogIndex, Option<LogIndex>)>,
}

/// A record of the log, for listing.
#[derive(Debug)]
pub struct Listed<'a> {
    /// Number of its segment.
    pub segment: u64,
    /// Offset in bytes.
    pub offset: u64,
    /// Length in bytes.
    pub len: u64,
    /// Content of the record.
    pub seen: &'a Seen,
}

impl Inspection {
    /// Inspects the data directory `path`. `path` may also be its log directory. Calls `visit` for
    /// every record of the log, in order.
    ///
    /// # Errors
    /// If there is no such directory, it cannot be read, or it has a newer format.
    #[cfg(target_os = "linux")]
    pub fn read(
        path: &Path,
        depth: Depth,
        visit: impl FnMut(&Listed<'_>),
    ) -> Result<Self, DataDirError> {
        Self::read_at(&DiskPath::real(path), depth, visit)
    }

    /// Like `read`, in any file system.
    #[doc(hidden)]
    pub fn read_at(
        path: &DiskPath,
        depth: Depth,
        visit: impl FnMut(&Listed<'_>),
    ) -> Result<Self, DataDirError> {
        let path = directory(path)?;
        let used_by = user_of(&path)?;
        if matches!(depth, Depth::Whole) {
            forget_cached(&path);
        }
        Self::of(&path, used_by, depth, visit)
    }

    /// Inspects the data directory `path`, which the process `used_by` uses.
    pub(super) fn of(
        path: &DiskPath,
        used_by: Option<String>,
        depth: Depth,
        mut visit: impl FnMut(&Listed<'_>),
    ) -> Result<Self, DataDirError> {
        let mut damage = Vec::new();
        format_check::check(path)?;
        let node = match node_file::read_node(path) {
            Ok(Some(node)) => Some(node),
            Ok(None) => {
                damage.push(place(&path.as_path().join(NODE_FILE), "it is missing".to_owned()));
                None
            }
            Err(DataDirError::Damaged { path, reason }) => {
                damage.push(place(&path, reason));
                None
            }
            Err(error) => return Err(error),
        };
        if node_file::needs_correction(path) {
            damage.push(place(
                path.join(NODE_FILE).as_path(),
                "it has a wrong bit, which the next start corrects".to_owned(),
            ));
        }
        let segments = read_segments(&path.join(LOG_DIR), &mut visit)?;
        let snapshots = read_snapshots(&path.join(SNAPSHOT_DIR))?;
        let header = segments.iter().find_map(|(_, survey)| survey.header);
        let id = node.as_ref().map(|node| node.id).or(header.map(|header| header.node));
        let views: io::Result<Vec<SegmentView>> =
            segments.iter().map(|(file, survey)| view_of_segment(file, survey)).collect();
        let views = views.map_err(DataDirError::Io)?;
        let mut inspection = Self {
            path: path.display().to_string(),
            history: history_of(path, used_by.as_ref(), depth)?,
            used_by,
            node: node.as_ref().map(view_of_node),
            known_formats: Formats {
                node: node_file::FORMAT,
                log: LOG_FORMAT,
                snapshot: snapshot::FORMAT,
            },
            raft: None,
            segments: views,
            spares: read_spares(&path.join(LOG_DIR))?,
            torn: None,
            doubt: None,
            snapshots,
            moves_pending: path.join(atomic_renames::FILE).exists(),
            damage,
            repair: None,
        };
        if let Some(id) = id {
            inspection.judge(path, id, node.as_ref())?;
        }
        for SnapshotView { file, damage, .. } in &inspection.snapshots {
            inspection.damage.extend(damage.clone().map(|it| place(Path::new(file), it)));
        }
        if let Some(history) = &inspection.history
            && let Some(reason) = &history.damage
        {
            inspection.damage.push(place(Path::new(&history.file), reason.clone()));
        }
        if !inspection.damage.is_empty() {
            inspection.repair = Some(format!("cronclave log repair {}", path.display()));
        }
        Ok(inspection)
    }

    /// Adds the result that a start of the node would have.
    fn judge(
        &mut self,
        path: &DiskPath,
        id: NodeId,
        node: Option<&NodeFacts>,
    ) -> Result<(), DataDirError> {
        let log = path.join(LOG_DIR);
        let unnamed = StoredNode::new(Owner { node: id, cluster: None }, Boot(0));
        let found = contents::list(path, Some(node.map_or(unnamed, NodeFacts::stored)));
        let mut found = found.map_err(DataDirError::Io)?;
        if self.used_by.is_none() {
            found.history_lost_at = contents::history_lost_at(path).map_err(DataDirError::Io)?;
        }
        let seen = Examination::new(path, found, LogLimits::default(), Keep::NoState)
            .map_err(DataDirError::Io)?;
        for (file, reason) in &seen.bad_snapshots {
            let damage = place(file.as_path(), reason.clone());
            let views = self.snapshots.iter_mut().filter(|it| it.file == damage.file);
            views.for_each(|it| it.damage = Some(reason.clone()));
        }
        let recovery = seen.whole().map_err(DataDirError::Io)?;
        match recovery {
            Ok(recovery) => {
                let file = |segment: SegmentNumber| files::file_path(&log, segment.0, SEGMENT);
                self.torn = recovery.cut.map(|cut| Place {
                    file: file(cut.segment).display().to_string(),
                    segment: Some(cut.segment.0),
                    offset: Some(cut.offset),
                    reason: format!(
                        "the last {} bytes are an incomplete write from a crash",
                        cut.len
                    ),
                });
                self.take(&recovery.recovered);
            }
            Err(StartError::Damaged(damage) | StartError::Incomplete(DataLoss::Gap(damage))) => {
                if let DamageReason::NewerFormat(found) = damage.reason {
                    let path = files::file_path(&log, damage.segment.0, SEGMENT).to_path_buf();
                    let (found, known) = (found.into(), LOG_FORMAT.into());
                    return Err(DataDirError::NewerFormat { path, found, known });
                }
                if matches!(damage.reason, DamageReason::SnapshotMissing(_)) {
                    self.damage.push(place(&path.as_path().join(SNAPSHOT_DIR), damage.to_string()));
                    return Ok(());
                }
                let file = files::file_path(&log, damage.segment.0, SEGMENT);
                self.damage.push(Place {
                    file: file.display().to_string(),
                    segment: Some(damage.segment.0),
                    offset: Some(damage.offset),
                    reason: damage.reason.to_string(),
                });
            }
            Err(loss @ StartError::Incomplete(DataLoss::History)) => {
                self.damage.push(place(&path.as_path().join(HISTORY_DIR), loss.to_string()));
            }
            Err(loss) => self.damage.push(place(log.as_path(), loss.to_string())),
        }
        Ok(())
    }

    /// Returns the range of entries that the log contained, as far as its segments show it; `None`
    /// if they show nothing.
    pub fn held(&self) -> Option<Held> {
        let first = self.segments.iter().find_map(|segment| segment.first.or(segment.begins))?;
        let last = self.segments.iter().rev().find_map(|segment| segment.last.or(segment.begins));
        let damaged = self.damage.iter().find_map(|place| place.segment);
        let unreadable = damaged.map(|damaged| {
            let before = self.segments.iter().filter(|segment| segment.number <= damaged);
            let read = before.filter_map(|segment| segment.last).next_back();
            let after = self.segments.iter().find(|segment| segment.number > damaged);
            let next = after.and_then(|segment| segment.begins).filter(|next| *next > 0);
            let from = read.map_or(first, |read| read.saturating_add(1));
            (LogIndex(from), next.map(|next| LogIndex(next - 1)))
        });
        let last = last.unwrap_or(first).max(first);
        Some(Held { first: LogIndex(first), last: LogIndex(last), unreadable })
    }

    fn take(&mut self, recovered: &Recovered) {
        self.doubt = recovered.doubt.map(|doubt| DoubtView {
            next: doubt.next.0,
            segment: doubt.segment,
            offset: doubt.offset,
            len: doubt.len,
        });
        match rescue::survey(recovered) {
            Ok(survey) => {
                let first = recovered.entries.first().map(|entry| entry.0);
                self.raft = Some(view_of_raft(&survey.raft, first));
            }
            Err(error) => {
                let log = Path::new(&self.path).join(LOG_DIR);
                self.damage.push(place(&log, error.to_string()));
            }
        }
    }
}

/// Drops the files of a data directory from the page cache, which may hide damage on the disk.
fn forget_cached(dir: &DiskPath) {
    let parts = [LOG_DIR, SNAPSHOT_DIR, HISTORY_DIR].map(|it| dir.join(it).list());
    let top = [NODE_FILE, SUPERBLOCK_FILE].map(|it| dir.join(it));
    for path in parts.into_iter().flatten().flatten().chain(top) {
        // Another entry could be a pipe, whose opening blocks. Errors show when a file is read.
        if path.stat().is_ok_and(|it| !it.is_dir && it.len > 0) {
            drop(path.open(Mode::Read).and_then(|file| file.forget_cached(0, 0)));
        }
    }
}

/// Returns the data directory for `path`, which may also be its log directory.
fn directory(path: &DiskPath) -> Result<DiskPath, DataDirError> {
    let above = (path.name() == LOG_DIR).then(|| path.parent());
    let found = [Some(path.clone()), above].into_iter().flatten().find(|path| {
        [LOG_DIR, NODE_FILE, atomic_renames::FILE].iter().any(|name| path.join(name).exists())
    });
    found.ok_or_else(|| {
        let text =
            format!("{} is not a data directory: it has neither log nor node.json", path.display());
        DataDirError::Io(io::Error::new(ErrorKind::NotFound, text))
    })
}

/// Returns the ID of the process that has locked the directory, or `unknown` if the lock file
/// contains none.
fn user_of(path: &DiskPath) -> Result<Option<String>, DataDirError> {
    let path = path.join(LOCK_FILE);
    path.fs().lock_holder(path.as_path()).map_err(|error| DataDirError::Io(path.error(error)))
}

/// Returns the files in `dir` by number. Returns none if `dir` does not exist.
fn list(dir: &DiskPath, extension: &str) -> io::Result<BTreeMap<u64, DiskPath>> {
    match dir.is_dir() {
        true => files::list(dir, extension),
        false => Ok(BTreeMap::new()),
    }
}

/// Reads the history, unless a node is using it.
fn history_of(
    path: &DiskPath,
    used_by: Option<&String>,
    depth: Depth,
) -> Result<Option<HistoryView>, DataDirError> {
    if used_by.is_some() {
        let file = path.join(HISTORY_DIR).join(HISTORY_FILE);
        let view = file.exists().then(|| view_of_file(&file)).transpose();
        let view = view.map_err(DataDirError::Io)?;
        return Ok(view.map(|FileView { file, len }| HistoryView {
            file,
            len,
            upto: None,
            rows: None,
            damage: None,
        }));
    }
    let seen = inspect_history(path, depth)?;
    Ok(seen.map(|seen| HistoryView {
        file: seen.path.display().to_string(),
        len: seen.len,
        upto: seen.upto.map(|upto| upto.0),
        rows: seen.damage.is_none().then_some(seen.rows),
        damage: seen.damage,
    }))
}

/// Reads the history of a stopped node.
pub(super) fn inspect_history(
    path: &DiskPath,
    depth: Depth,
) -> Result<Option<HistorySummary>, DataDirError> {
    inspect_at(path, depth).map_err(|error| match error {
        ArchiveError::Io(error) => DataDirError::Io(error),
        ArchiveError::NewerFormat { path, found, known } => {
            DataDirError::NewerFormat { path, found: found.into(), known: known.into() }
        }
        ArchiveError::Damaged { path, reason } => DataDirError::Damaged { path, reason },
    })
}

type Segments = Vec<(DiskPath, SegmentSurvey)>;

/// Inspects all segments, one at a time.
fn read_segments(
    dir: &DiskPath,
    visit: &mut impl FnMut(&Listed<'_>),
) -> Result<Segments, DataDirError> {
    let io = DataDirError::Io;
    let mut segments: Segments = Vec::new();
    for (number, file) in list(dir, SEGMENT).map_err(io)? {
        let number = SegmentNumber(number);
        let bytes = match log_files::read_segment(dir, number) {
            Err(error) if files::is_damage(&error) => Default::default(),
            read => read.map_err(io)?,
        };
        let last = segments.last().filter(|(_, last)| last.number.next() == number);
        let before = last.map(|(_, last)| last.chain);
        let survey = survey_segment(number, &bytes, before, |offset, len, seen| {
            visit(&Listed { segment: number.0, offset, len, seen });
        });
        segments.push((file, survey));
    }
    Ok(segments)
}

/// Returns the spare files that will become segments.
fn read_spares(dir: &DiskPath) -> Result<Vec<FileView>, DataDirError> {
    let files = list(dir, SPARE).map_err(DataDirError::Io)?;
    let views: io::Result<Vec<FileView>> = files.values().map(view_of_file).collect();
    views.map_err(DataDirError::Io)
}

fn read_snapshots(dir: &DiskPath) -> Result<Vec<SnapshotView>, DataDirError> {
    let mut views = Vec::new();
    for path in list(dir, SNAPSHOT).map_err(DataDirError::Io)?.into_values() {
        let read = snapshot_files::read(&path, Keep::NoState).map_err(DataDirError::Io)?;
        let FileView { file, len } = view_of_file(&path).map_err(DataDirError::Io)?;
        views.push(SnapshotView {
            file,
            len,
            index: read.as_ref().ok().map(|snapshot| snapshot.index().0),
            damage: read.err().map(|error| error.to_string()),
        });
    }
    Ok(views)
}

fn view_of_file(path: &DiskPath) -> io::Result<FileView> {
    let meta = path.stat()?;
    Ok(FileView { file: path.display().to_string(), len: meta.len })
}

fn view_of_node(node: &NodeFacts) -> NodeView {
    NodeView {
        name: node.name.to_string(),
        id: node.id.to_string(),
        incarnation: node.incarnation.to_string(),
        cluster: node.cluster.map(|cluster| cluster.to_string()),
        boot: node.boot.0,
    }
}

fn view_of_raft(raft: &Survey, first: Option<LogIndex>) -> RaftView {
    let at = |at: Option<Position>| at.map(|at| At { term: at.term.0, index: at.index.0 });
    let name = |id: &NodeId| {
        let known = raft.members.get(id).map(|peer| peer.name.clone());
        known.filter(|name| !name.is_empty()).unwrap_or_else(|| id.to_string())
    };
    RaftView {
        term: raft.term.map(|term| term.0),
        voted_for: raft.voted_for.as_ref().map(name),
        first: first.map(|first| first.0),
        last: at(raft.last),
        committed: at(raft.committed),
        snapshot: at(raft.snapshot),
        purged: at(raft.purged),
        voters: raft.voters.iter().map(name).collect(),
    }
}

fn view_of_segment(path: &DiskPath, survey: &SegmentSurvey) -> io::Result<SegmentView> {
    let FileView { file, len } = view_of_file(path)?;
    Ok(SegmentView {
        number: survey.number.0,
        file,
        len,
        used: survey.used,
        begins: survey.begins.map(|index| index.0),
        first: survey.first.map(|index| index.0),
        last: survey.last.map(|index| index.0),
        term_first: survey.terms.map(|terms| terms.0.0),
        term_last: survey.terms.map(|terms| terms.1.0),
        entries: survey.entries,
        votes: survey.votes,
        sealed: survey.sealed,
        life: survey.life,
        chained: survey.is_chained,
        end: match survey.end {
            SegmentEnd::Clean => "clean",
            SegmentEnd::NeverBegun => "unused",
            SegmentEnd::Broken { .. } => "broken",
        },
    })
}

fn place(path: &Path, reason: String) -> Place {
    Place { file: path.display().to_string(), segment: None, offset: None, reason }
}
