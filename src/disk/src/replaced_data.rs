//! Old data of a node whose disk was set back or has lost files, kept for the operator.

use std::io;
use std::path::PathBuf;

use cronclave_core::id::{ClusterId, NodeName};

use super::atomic_renames::Renames;
use super::error::DataDirError;
use super::fs::DiskPath;
use super::names::{HISTORY_DIR, LOG_DIR, NEXT_FILE, NODE_FILE, SNAPSHOT_DIR, SUPERBLOCK_FILE};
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
    for part in [NODE_FILE, SUPERBLOCK_FILE, LOG_DIR, SNAPSHOT_DIR, HISTORY_DIR] {
        // After a crash the renames are repeated, and must not take the new node.json away.
        if dir.join(part).exists() {
            moves.add(part, &format!("{aside}/{part}"));
        }
    }
    moves.add(NEXT_FILE, NODE_FILE);
    moves.perform(dir)?;
    forget_oldest(dir, &aside).map_err(DataDirError::Io)?;
    Ok(dir.as_path().join(aside))
}

/// Removes the oldest directories, so that [`KEPT_MAX`] remain. `newest` always stays.
///
/// # Errors
/// If the data directory cannot be read, or a directory cannot be removed.
fn forget_oldest(dir: &DiskPath, newest: &str) -> io::Result<()> {
    let mut found = Vec::new();
    for path in dir.list()? {
        if path.name().starts_with(PREFIX) && path.name() != newest {
            found.push((path.stat()?.modified, path));
        }
    }
    found.sort_by_key(|(modified, _)| *modified);
    let surplus = (found.len() + 1).saturating_sub(KEPT_MAX);
    for (_, path) in found.into_iter().take(surplus) {
        path.remove_tree()?;
        tracing::warn!(path = %path.display(), "removed the old data of this node");
    }
    Ok(())
}
