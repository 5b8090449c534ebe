//! Names of the files and directories in a data directory.

/// Identity of the node.
pub(super) const NODE_FILE: &str = "node.json";
/// The new [`NODE_FILE`], before it gets that name.
pub(super) const NEXT_FILE: &str = "next-node.json";
/// File that records how far the log is synced.
pub(super) const SUPERBLOCK_FILE: &str = "superblock";
/// File that is locked while a process uses the directory.
pub(super) const LOCK_FILE: &str = "lock";
/// File that is written to check whether the disk is writable.
pub(super) const PROBE_FILE: &str = "probe.tmp";
/// File that takes space for a start on a full disk.
pub(super) const RESERVE_FILE: &str = "reserved-space";
/// Directory of the log.
pub(super) const LOG_DIR: &str = "log";
/// Directory of the snapshots.
pub(super) const SNAPSHOT_DIR: &str = "snapshots";
/// Directory of the execution history.
pub(super) const HISTORY_DIR: &str = "history";

/// The last damaged snapshot, in its directory.
pub(super) const DAMAGED_SNAPSHOT: &str = "damaged";
/// The last damaged history. It stays in the directory of the history if that is a volume.
pub(super) const DAMAGED_HISTORY: &str = "damaged-history.redb";
/// The parts that belong to one incarnation of a node.
pub(super) const PARTS: [&str; 5] =
    [NODE_FILE, SUPERBLOCK_FILE, LOG_DIR, SNAPSHOT_DIR, HISTORY_DIR];
