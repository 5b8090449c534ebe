//! Old data of a node whose disk was set back or has lost files, kept for the operator.
//!
//! It may be the last copy, so it is deleted only after a leader has admitted a later id, and
//! only if its room is needed.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use cronclave_core::codec::log::SEGMENT_LEN;
use cronclave_core::id::{ClusterId, NodeName};
use cronclave_core::state::level::Level;

use super::atomic_renames::{Renames, place};
use super::error::DataDirError;
use super::files;
use super::fs::DiskPath;
use super::names::{
    DAMAGED_HISTORY, DAMAGED_SNAPSHOT, HISTORY_DIR, LOG_DIR, NEXT_FILE, NODE_FILE, PARTS,
    SNAPSHOT_DIR,
};
use super::node_file::{NodeFacts, new_facts, write_facts};

/// Number of directories that are kept, so that a disk that is set back repeatedly does not fill
/// up.
const KEPT_MAX: usize = 3;

const PREFIX: &str = "replaced-";

/// Moves the data in the locked directory `dir` aside, and creates a new incarnation of the node
/// `name`, which may only join `cluster`. Returns the directory with the old data.
pub(super) fn put_aside(
    dir: &DiskPath,
    name: &NodeName,
    old: Option<&NodeFacts>,
    cluster: Option<ClusterId>,
) -> Result<PathBuf, DataDirError> {
    let peers = old.and_then(|old| old.peers.clone()).filter(|peers| !peers.is_empty());
    let new = NodeFacts { joins: cluster, peers, ..new_facts(dir, name)? };
    // The same old data can be put back twice, and renames to names that exist are skipped.
    let name_of = |node: &NodeFacts| format!("{PREFIX}{}-{}", node.boot, node.incarnation);
    let aside =
        old.map(name_of).filter(|it| !dir.join(it).exists()).unwrap_or_else(|| name_of(&new));
    write_facts(&dir.join(NEXT_FILE), &new).map_err(DataDirError::Io)?;
    let mut moves = Renames::default();
    PARTS.iter().try_for_each(|part| moves.add_part(dir, part, None, Some(&aside)))?;
    moves.add(NEXT_FILE, NODE_FILE);
    moves.perform(dir)?;
    // A server has the level of its cluster only from a leader. An agent has no data of others.
    let is_agent = !dir.join(place(dir, HISTORY_DIR, Some(&aside))).exists();
    if old.is_some_and(|old| old.level > Level::FIRST || is_agent) {
        let older = sets(dir).map_err(DataDirError::Io)?.into_iter().filter(|it| *it != aside);
        older.skip(KEPT_MAX - 1).try_for_each(|it| remove(dir, &it)).map_err(DataDirError::Io)?;
    }
    Ok(dir.as_path().join(aside))
}

/// Returns the names of the old data in `dir`, the newest first.
pub(super) fn sets(dir: &DiskPath) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for path in dir.list()?.iter().filter(|it| it.name().starts_with(PREFIX)) {
        found.push((path.stat()?.modified, path.name().to_owned()));
    }
    found.sort_unstable();
    Ok(found.into_iter().rev().map(|(_, name)| name).collect())
}

/// Removes the files that are kept under the name `set`, also those on other volumes.
pub(super) fn remove_set(dir: &DiskPath, set: &str) -> io::Result<()> {
    for part in [LOG_DIR, SNAPSHOT_DIR, HISTORY_DIR] {
        dir.join(place(dir, part, Some(set))).remove_tree()?;
    }
    dir.join(set).remove_tree()
}

fn remove(dir: &DiskPath, set: &str) -> io::Result<()> {
    remove_set(dir, set)?;
    tracing::warn!(path = %dir.join(set).display(), "removed the old data of this node");
    Ok(())
}

/// Removes old data of which the disk has no room for a second copy.
pub(super) fn make_room(dir: &DiskPath) -> io::Result<()> {
    for set in sets(dir)?.iter().rev() {
        // Parts that are mount points can still share a file system.
        let mut volumes: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        for part in [LOG_DIR, SNAPSHOT_DIR, HISTORY_DIR] {
            let path = dir.join(place(dir, part, Some(set)));
            let (Ok(found), Ok(free)) = (path.stat(), path.free_space()) else { continue };
            let files = path.list().unwrap_or_default();
            let len: u64 = files.iter().filter_map(|file| Some(file.stat().ok()?.allocated)).sum();
            volumes.entry(found.id.0).or_insert((free, 0)).1 += len;
        }
        if volumes.values().any(|(free, len)| *len > 0 && *free < len + SEGMENT_LEN) {
            remove(dir, set)?;
        }
    }
    Ok(())
}

/// Returns the path under which a damaged history is kept.
pub(super) fn damaged_history(dir: &DiskPath) -> DiskPath {
    let own = dir.join(HISTORY_DIR);
    if own.is_volume() { &own } else { dir }.join(DAMAGED_HISTORY)
}

/// Removes the damaged history and the damaged snapshot that were kept.
pub(super) fn remove_damaged(dir: &DiskPath) -> io::Result<()> {
    files::remove_if_there(&damaged_history(dir))?;
    files::remove_if_there(&dir.join(SNAPSHOT_DIR).join(DAMAGED_SNAPSHOT))
}
