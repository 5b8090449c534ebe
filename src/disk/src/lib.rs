//! The data directory on disk: identity of the node, log, snapshots and history.
//!
//! | file | what |
//! |---|---|
//! | `node.json` | format, id, incarnation, name, cluster, version, boot, peers |
//! | `superblock` | [how far the log is synced](cronclave_core::codec::superblock) |
//! | `lock` | locked while a process uses the directory, and contains its ID |
//! | `log/NUMBER.log` | segments of the log, see [`codec::log`](cronclave_core::codec::log) |
//! | `reserved-space` | space for a start on a full disk, see [`Reserve`] |
//! | `moves.json` | unfinished renames of a repair |
//! | `replaced-BOOT-INCARNATION/` | data of earlier incarnations that was older or incomplete |
//! | `log/NUMBER.spare` | files that will become segments; their content is ignored |
//! | `snapshots/INDEX.snap` | the newest [snapshot](cronclave_core::codec::snapshot) |
//! | `snapshots/damaged` | the last snapshot that a start could not use |
//! | `history/history.redb`, `history.sums` | the [`history`], and the checksums of its pages |
//!
//! All files are reached through [`fs`], so the simulator runs this code on a disk in memory. Work
//! comes in steps, which a thread calls in production, and an event in the simulator.
//!
//! [`Started::open`] locks the directory, counts a boot, and reads and repairs
//! the log. [`Disk::start`] passes the files of the log to a thread that writes in groups:
//! everything that is queued when a sync ends is the next group. [`Snapshots::start`] passes the
//! snapshot files to another thread. The [`Scrubber`] reads all files again and again.
//! The node times all this work, and long work reports its progress.
//!
//! **Invariants**
//! - Every file except segments is created under a temporary name, synced and renamed, and then its
//!   directory is synced.
//! - No write is acknowledged that went to a deleted or truncated segment.
//! - A full disk loses nothing: the group waits and is retried until there is space or the process
//!   ends.
//! - Any other failed write is final: after a failed sync it is unknown what is on the disk, so the
//!   thread reports the error once and stops. Only the next start reads what is there, and writes
//!   the end of the log again before relying on it.
//! - Damage costs the node its id only if it has lost a vote, or an entry that no snapshot covers.
//! - A directory with a newer format is rejected before anything in it is changed.
//!
//! **Left out on purpose**
//! - Rules of Raft: the node decides what has to be durable first.
// Elsewhere only the simulator uses this crate, without the threads and the real file system.
#![cfg_attr(not(target_os = "linux"), allow(unused))]

mod atomic_renames;
mod contents;
mod data_dir;
mod error;
mod examination;
#[cfg(target_os = "linux")]
mod exit_codes;
mod files;
mod findings;
mod format_check;
#[doc(hidden)]
pub mod fs;
#[doc(hidden)]
pub mod fuzzing;
mod heartbeat;
mod held_files;
pub mod history;
mod inspect;
mod log_files;
#[cfg(target_os = "linux")]
mod log_writer;
mod names;
mod node_file;
mod offline;
mod replaced_data;
mod rescue;
mod reserve;
mod scrubber;
mod segment_reader;
mod set_aside_parts;
mod snapshot_files;
mod snapshot_tasks;
mod snapshots;
mod start;
mod superblock_file;

#[doc(hidden)]
#[cfg(target_os = "linux")]
pub use cronclave_process::exit::ExitClass;

pub use self::data_dir::DataDir;
pub use self::error::DataDirError;
pub use self::files::is_full;
pub use self::inspect::{At, FileView, Held, Inspection, Listed, Place};
pub use self::log_files::LogFiles;
#[cfg(target_os = "linux")]
pub use self::log_writer::{Completion, Disk, DiskEvent, DiskStopped};
pub use self::offline::{Offline, ToolError, parse_cluster};
#[cfg(target_os = "linux")]
pub use self::rescue::recover_by_peers_file;
pub use self::rescue::{RecoverPlan, RepairPlan, rehome, show};
pub use self::reserve::Reserve;
pub use self::snapshot_files::{Blocks, PutBlock, SnapshotFiles};
pub use self::snapshot_tasks::History;
pub use self::snapshots::{SnapshotEvent, Snapshots, SnapshotsStopped};
#[doc(hidden)]
pub use self::{
    examination::read_log, findings::Reporter, log_files::WriteError, scrubber::Scrubber,
    snapshot_tasks::Performed, start::Started,
};

#[cfg(test)]
mod snapshot_tests;
#[cfg(test)]
mod tests;
