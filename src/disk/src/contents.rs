//! Reads a data directory for the [decision at start-up](cronclave_core::codec::startup).

use std::io;

use cronclave_core::codec::log::{SegmentNumber, survey_segment};
use cronclave_core::codec::startup::{Contents, StoredNode};
use cronclave_core::id::{ClusterId, LogIndex};

use super::files::{self, SEGMENT};
use super::fs::DiskPath;
use super::history::{self, ArchiveError, Depth, HISTORY_FILE};
use super::names::{HISTORY_DIR, LOG_DIR, NODE_FILE, SNAPSHOT_DIR, SUPERBLOCK_FILE};
use super::{log_files, snapshot_files};

/// More bytes than a superblock has.
const SUPERBLOCK_LEN_MAX: u64 = 64 << 10;

/// Lists the files of the data directory `dir`, whose `node.json` says `node`.
pub(super) fn list(dir: &DiskPath, node: Option<StoredNode>) -> io::Result<Contents> {
    let mut contents = Contents::default();
    contents.node = node;
    // First, so that it is not ahead of the log of a running node.
    contents.superblock = files::read_start(&dir.join(SUPERBLOCK_FILE), SUPERBLOCK_LEN_MAX)?;
    if dir.join(LOG_DIR).is_dir() {
        for (number, path) in files::list(&dir.join(LOG_DIR), SEGMENT)? {
            let file = path.stat()?;
            contents.segments.insert(SegmentNumber(number), file.len);
        }
    }
    // A volume has directories of its own, such as `lost+found`.
    let has_files = |part| dir.join(part).list().is_ok_and(|it| it.iter().any(|it| !it.is_dir()));
    contents.has_other_files = [LOG_DIR, SNAPSHOT_DIR].into_iter().any(has_files)
        || dir.join(HISTORY_DIR).join(HISTORY_FILE).exists()
        || dir.join(NODE_FILE).exists();
    Ok(contents)
}

/// Returns [`Contents::history_lost_at`] for a directory that no node is using.
pub(super) fn history_lost_at(dir: &DiskPath) -> io::Result<Option<LogIndex>> {
    let needed = snapshot_files::newest_without_history(&dir.join(SNAPSHOT_DIR));
    let Some(needed) = needed else { return Ok(None) };
    match history::inspect_at(dir, Depth::Summary) {
        Ok(found) => Ok((found.and_then(|it| it.upto) < Some(needed)).then_some(needed)),
        Err(ArchiveError::Damaged { .. }) => Ok(Some(needed)),
        Err(ArchiveError::Io(error)) => Err(error),
        // It is reported when the history is opened.
        Err(ArchiveError::NewerFormat { .. }) => Ok(None),
    }
}

/// Returns the cluster of the node, even if only a segment still names it.
pub(super) fn cluster(dir: &DiskPath, contents: &Contents) -> Option<ClusterId> {
    let named_by = |segment: &SegmentNumber| {
        let bytes = log_files::read_segment(&dir.join(LOG_DIR), *segment).ok()?;
        survey_segment(*segment, &bytes, None, |_, _, _| ()).header?.cluster
    };
    contents.cluster().or_else(|| contents.segments.keys().rev().find_map(named_by))
}
