//! A data directory that is used by a tool instead of a node: [`Offline`].
//!
//! A tool holds the same lock as a node, so no node can start meanwhile. It counts no boot and
//! truncates nothing. It writes new files to another directory, complete and synced, and then lets
//! [`Renames`] put them in place. The old files are moved to another directory and never removed.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cronclave_core::codec::log::{LogLimits, LogWriter, Owner, RECORD_LEN_MAX};
use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::codec::startup::StartError;
use cronclave_core::id::{ClusterId, NodeName};
use cronclave_core::node::rescue::RescueError;

use super::atomic_renames::{self, Renames, place};
use super::error::DataDirError;
use super::examination::Examination;
use super::fs::{DiskPath, Lock};
use super::log_files::LogFiles;
use super::names::{LOG_DIR, NODE_FILE, SUPERBLOCK_FILE};
use super::node_file::{self, NodeFacts};
use super::snapshot_files::Keep;
use super::{contents, data_dir, files, format_check, replaced_data, set_aside_parts};

/// Directory in which a tool writes new files.
const STAGE: &str = "stage.tmp";

/// Number of bytes of entries that are written as one group.
const GROUP_LEN: usize = 4 << 20;

/// Largest number of directories with old files and the same name.
const ASIDE_MAX: u32 = 10_000;

/// Reason why a tool does nothing. The directory is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// The directory cannot be used.
    #[error(transparent)]
    Dir(#[from] DataDirError),
    /// The content of the log does not allow it.
    #[error("{}: {reason}", path.display())]
    Rescue {
        /// The directory.
        path: PathBuf,
        /// The reason.
        reason: RescueError,
    },
    /// The data is damaged, and the tool needs undamaged data.
    #[error("{0}")]
    Damaged(String),
    /// It would do harm, or there is nothing to do. The text says which.
    #[error("{0}")]
    Refused(String),
}

/// A data directory that a tool has locked. The lock is released when this is dropped.
#[derive(Debug)]
pub struct Offline {
    pub(super) path: DiskPath,
    lock: Lock,
    node: Result<NodeFacts, DataDirError>,
}

/// The new log and `node.json` of a node.
pub(super) struct Stage {
    pub(super) node: NodeFacts,
    pub(super) records: Vec<Record>,
    /// Other files and directories that are moved away.
    pub(super) also: Vec<&'static str>,
    /// Name of the directory for the old files. A number is added.
    pub(super) aside: &'static str,
    /// Further renames.
    pub(super) more: Vec<(String, String)>,
    /// Text for people who find that directory.
    pub(super) note: String,
}

impl Offline {
    /// Locks the directory `path`, which has to exist, and completes unfinished renames of a tool.
    ///
    /// # Errors
    /// If it does not exist, a process uses it, or it has a newer format.
    #[cfg(target_os = "linux")]
    pub fn open(path: &Path) -> Result<Self, DataDirError> {
        Self::open_at(&DiskPath::real(path))
    }

    /// Like `open`, in any file system.
    #[doc(hidden)]
    pub fn open_at(path: &DiskPath) -> Result<Self, DataDirError> {
        let is_there =
            [LOG_DIR, NODE_FILE, atomic_renames::FILE].iter().any(|name| path.join(name).exists());
        if !is_there {
            let text = format!(
                "{} is not a data directory: it has neither log nor node.json",
                path.display()
            );
            return Err(DataDirError::Io(io::Error::new(ErrorKind::NotFound, text)));
        }
        format_check::check(path)?;
        let lock = data_dir::lock(path)?;
        atomic_renames::finish(path)?;
        let node = identity(path)?;
        Ok(Self { path: path.to_owned(), lock, node })
    }

    /// Returns the identity of the node.
    ///
    /// # Errors
    /// If `node.json` is damaged or missing.
    pub(super) fn node(&self) -> Result<&NodeFacts, &DataDirError> {
        self.node.as_ref()
    }

    /// Returns the node's name, if it can be read.
    pub fn name(&self) -> Option<&NodeName> {
        self.node.as_ref().ok().map(|node| &node.name)
    }

    /// Returns the content of the log and the newest snapshot, without an incomplete end. The log
    /// may be shorter than its superblock says: an operator can decide to continue with it.
    ///
    /// # Errors
    /// If a file cannot be read. The inner error means that the log is damaged.
    pub(super) fn recover(
        &self,
        node: &NodeFacts,
    ) -> Result<Result<Recovered, StartError>, DataDirError> {
        let node = NodeFacts { has_superblock: false, ..node.clone() };
        let mut found =
            contents::list(&self.path, Some(node.stored())).map_err(DataDirError::Io)?;
        found.superblock = None;
        // A server with peers has a better source than the beginning of a damaged log.
        let has_peers = found.may_rejoin(true);
        let seen = Examination::new(&self.path, found, LogLimits::default(), Keep::State);
        let read = seen
            .and_then(|it| if has_peers { it.promised(false) } else { it.before_damage() })
            .map_err(DataDirError::Io)?;
        Ok(read.map(|recovery| recovery.recovered))
    }

    /// Returns why the node would not start with this directory.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn start_error(&self) -> Result<Option<StartError>, DataDirError> {
        let found = contents::list(&self.path, self.node().ok().map(NodeFacts::stored));
        let read = found.and_then(|found| {
            Examination::new(&self.path, found, LogLimits::default(), Keep::NoState)?
                .promised(false)
        });
        Ok(read.map_err(DataDirError::Io)?.err())
    }

    /// Returns the name of the next directory for old files with this prefix.
    pub(super) fn free_name(&self, name: &str) -> Result<String, DataDirError> {
        let names = (1..=ASIDE_MAX).map(|number| format!("{name}-{number}"));
        let free = names.into_iter().find(|name| !self.path.join(name).exists());
        free.ok_or_else(|| {
            let text = format!(
                "{} contains too many directories {name}-*: delete those that you do not need",
                self.path.display()
            );
            DataDirError::Io(io::Error::new(ErrorKind::AlreadyExists, text))
        })
    }

    /// Writes the new files in `stage`, moves the old ones away, and puts the new ones in place.
    /// Returns the directory with the old files.
    ///
    /// # Errors
    /// If anything cannot be written or renamed. Before the renames begin, the directory is
    /// unchanged; after that, they are completed when it is opened next.
    pub(super) fn replace(self, stage: Stage) -> Result<PathBuf, DataDirError> {
        let beside = self.path.join(STAGE);
        replaced_data::remove_set(&self.path, STAGE).map_err(DataDirError::Io)?;
        let log = self.path.join(place(&self.path, LOG_DIR, Some(STAGE)));
        for dir in [&beside, &log] {
            files::create_dir(dir).map_err(DataDirError::Io)?;
        }
        self.write_log(&log, &stage.node, stage.records).map_err(DataDirError::Io)?;
        // The next start writes the superblock of the new log.
        let node = NodeFacts { has_superblock: false, ..stage.node };
        node_file::write_node(&beside, &node).map_err(DataDirError::Io)?;
        let note = beside.join("README.txt");
        files::write_beside(&note, stage.note.as_bytes()).map_err(DataDirError::Io)?;
        let aside = self.free_name(stage.aside)?;
        let mut moves = Renames::default();
        for part in [LOG_DIR, NODE_FILE, SUPERBLOCK_FILE].into_iter().chain(stage.also) {
            moves.add_part(&self.path, part, None, Some(&aside))?;
        }
        moves.add(&format!("{STAGE}/README.txt"), &format!("{aside}/README.txt"));
        for part in [LOG_DIR, NODE_FILE] {
            moves.add_part(&self.path, part, Some(STAGE), None)?;
        }
        for (from, to) in &stage.more {
            moves.add(from, to);
        }
        moves.perform(&self.path)?;
        // The directory is empty by now. If it stays, the next tool removes it.
        let _ = replaced_data::remove_set(&self.path, STAGE);
        Ok(self.path.as_path().join(aside))
    }

    /// Returns the name of the data that this server has set aside last, if no leader has admitted
    /// it since. That is then its only copy. So is data whose log is back in its place.
    #[doc(hidden)]
    pub fn only_copy(&self) -> Result<Option<String>, DataDirError> {
        let Some(newest) =
            replaced_data::sets(&self.path).map_err(DataDirError::Io)?.into_iter().next()
        else {
            return Ok(None);
        };
        let owner = |set| set_aside_parts::owner_of_log(&self.path, set).map_err(DataDirError::Io);
        let Some(Ok(log)) = self.node().ok().map(|node| self.recover(node)).transpose()? else {
            return owner(None);
        };
        if !log.entries.is_empty() || log.snapshot.is_some() {
            return Ok(None);
        }
        Ok(Some(owner(Some(&newest))?.unwrap_or_else(|| newest.clone())))
    }

    /// Puts the data back that was set aside as `set`. Returns the directory with the files that it
    /// replaces.
    #[doc(hidden)]
    pub fn restore(&mut self, set: &str) -> Result<PathBuf, ToolError> {
        let (dir, known) = (&self.path, replaced_data::sets(&self.path).map_err(DataDirError::Io)?);
        if !known.iter().any(|it| it == set) {
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(ToolError::Refused(format!(
                "{} has no old data {set:?}; it has {known}",
                dir.display()
            )));
        }
        let (aside, mut moves) = (self.free_name("before-restore")?, Renames::default());
        let places = set_aside_parts::places(dir, set).map_err(DataDirError::Io)?;
        for (part, from) in places.map_err(ToolError::Refused)? {
            let Some(from) = from else { continue };
            moves.add_part(dir, part, None, Some(&aside))?;
            moves.add_part(dir, part, Some(&from), None)?;
        }
        // Without its content, the directory must not pass for old data.
        moves.add(set, &format!("{aside}/{set}"));
        moves.perform(dir)?;
        self.node = identity(dir)?;
        Ok(dir.as_path().join(aside))
    }

    /// Writes a complete log into the empty directory `dir`, and syncs it.
    fn write_log(&self, dir: &DiskPath, node: &NodeFacts, records: Vec<Record>) -> io::Result<()> {
        // Existing entries may be longer than the limit for new ones.
        let limits = LogLimits { record_len_max: RECORD_LEN_MAX, ..LogLimits::default() };
        let lock = Arc::clone(&self.lock);
        let writer = LogWriter::new(Owner { node: node.id, cluster: node.cluster }, limits);
        let mut log = LogFiles::new(dir.to_owned(), writer, limits, lock)?;
        let (mut group, mut len) = (Vec::new(), 0);
        for record in records {
            if let Record::Entry { body, .. } = &record {
                len += body.len();
            }
            group.push(record);
            if len >= GROUP_LEN {
                log.write(&std::mem::take(&mut group))?;
                len = 0;
            }
        }
        log.write(&group)?;
        log.seal()?;
        dir.sync_dir()
    }
}

/// Reads `node.json`. The inner error says that it is missing or damaged.
fn identity(path: &DiskPath) -> Result<Result<NodeFacts, DataDirError>, DataDirError> {
    let node = refuse_newer(node_file::read_node(path))?.and_then(|node| {
        node.ok_or_else(|| DataDirError::Damaged {
            path: path.as_path().join(NODE_FILE),
            reason: "it is missing".to_owned(),
        })
    });
    Ok(node)
}

/// Passes on errors about a newer version, which stop every tool. Damage becomes an inner error,
/// because a tool may be there to repair it.
fn refuse_newer<T>(read: Result<T, DataDirError>) -> Result<Result<T, DataDirError>, DataDirError> {
    match read {
        Err(error @ DataDirError::Damaged { .. }) => Ok(Err(error)),
        Err(error) => Err(error),
        Ok(read) => Ok(Ok(read)),
    }
}

/// Parses a cluster ID in the form in which logs and errors show it.
///
/// # Errors
/// If the text is not a hexadecimal number.
pub fn parse_cluster(text: &str) -> Result<ClusterId, String> {
    let id = text.trim().parse::<ClusterId>();
    id.map_err(|error| format!("{text:?} is not a cluster id, such as 0123456789abcdef: {error}"))
}
