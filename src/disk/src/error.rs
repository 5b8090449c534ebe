//! Errors of data directories: [`DataDirError`].

use std::io;
use std::path::{Path, PathBuf};

use cronclave_core::codec::log::LogDamage;
use cronclave_core::id::{ClusterId, NodeName};
use cronclave_core::state::level::Level;

/// Reason why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The system returned an error. The source names the path and the cause.
    #[error("cannot use data-dir: {0}")]
    Io(#[source] io::Error),
    /// Another process uses the directory.
    #[error(
        "data-dir {} is in use by process {pid}: stop that process, or set another data-dir",
        path.display()
    )]
    Locked {
        /// The directory.
        path: PathBuf,
        /// ID of the process that has locked it, or `unknown`.
        pid: String,
    },
    /// A newer version has written the file. Nothing was changed.
    #[error(
        "{} has format {found}, but this version supports only format {known}: install a later \
         version",
        path.display()
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Format of the file.
        found: u64,
        /// The newest format of this file that this version can read.
        known: u64,
    },
    /// A newer version has raised the feature level of the server's cluster. Nothing was changed.
    #[error(
        "data-dir {} belongs to a cluster of level {found}, written by version {by}, but this \
         version, {}, supports only level {}: install version {by} or a later one",
        path.display(), env!("CARGO_PKG_VERSION"), Level::KNOWN
    )]
    NewerLevel {
        /// The directory.
        path: PathBuf,
        /// The level.
        found: Level,
        /// The version that last wrote the directory.
        by: String,
    },
    /// The directory belongs to a node with another name.
    #[error(
        "data-dir {} belongs to node {stored}, but node-name is {given}: set node-name to {stored} \
         to keep its jobs; a new node needs another data-dir", path.display()
    )]
    OtherName {
        /// The directory.
        path: PathBuf,
        /// The name of its node.
        stored: NodeName,
        /// The name that was configured.
        given: NodeName,
    },
    /// The node is already a member of another cluster.
    #[error("data-dir {} belongs to cluster {stored}, not to {given}", path.display())]
    OtherCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster of its node.
        stored: ClusterId,
        /// The cluster that it was about to join.
        given: ClusterId,
    },
    /// The identity of the node is missing or damaged, or the log is incomplete.
    #[error("{} is damaged: {reason}. {}", path.display(), repair(path.parent()))]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Description of the damage.
        reason: String,
    },
    /// The log is damaged.
    #[error("data-dir {}: {damage}. {}", path.display(), repair(Some(path)))]
    Log {
        /// The directory.
        path: PathBuf,
        /// Description and place of the damage.
        damage: LogDamage,
    },
}

/// Returns the advice for a damaged directory. Nothing in it was changed.
fn repair(dir: Option<&Path>) -> String {
    let dir = dir.unwrap_or(Path::new(".")).display();
    format!(
        "Nothing was changed. `cronclave log inspect {dir}` shows the damage. If most of the other \
         servers work, `cronclave log repair {dir}` moves the data aside, and this server joins \
         again as a new one and fetches all data from them. A single server continues with \
         what is left of its log after `cronclave raft recover {dir} --unsafe`. If too little is \
         left, move {dir} away, start the server, and restore a backup"
    )
}

impl DataDirError {
    /// Returns whether only disk space is missing.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io(error) if super::files::is_full(error))
    }
}
