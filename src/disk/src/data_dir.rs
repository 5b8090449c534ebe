//! Locks a data directory and recovers its content: [`DataDir`].

use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, TryRecvError, channel};

use cronclave_core::codec::log::{DamageReason, LOG_FORMAT, LogLimits, Recovery};
use cronclave_core::codec::record::Recovered;
use cronclave_core::codec::snapshot::{Origin, SnapshotFile};
use cronclave_core::codec::startup::{Contents, DataLoss, StartError};
use cronclave_core::id::{Boot, ClusterId, Incarnation, NodeId, NodeName};
use cronclave_core::state::level::Level;

use super::atomic_renames;
use super::error::DataDirError;
use super::examination::{Examination, place_of};
use super::files::{self, TEMPORARY};
use super::findings::Findings;
use super::fs::{DiskPath, Lock};
use super::log_files::{self, LogFiles};
use super::names::{
    DAMAGED_SNAPSHOT, HISTORY_DIR, LOCK_FILE, LOG_DIR, NEXT_FILE, NODE_FILE, PROBE_FILE,
    SNAPSHOT_DIR, SUPERBLOCK_FILE,
};
use super::node_file::{NodeFacts, new_facts, read_node, write_node};
use super::snapshot_files::{self, Blocks, Keep, SnapshotFiles};
use super::{contents, format_check, replaced_data};

/// Number of bytes that are written to check whether the disk is writable: more than a start needs.
const PROBE_LEN: usize = 64 << 10;

/// Number of segments, the newest first, that are read from the disk and not from the page cache
/// at a start. A failed sync concerns no older ones.
const RECENT_SEGMENTS: usize = 2;

/// The data that a recovery requires and returns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    /// The whole log, with its entries.
    Entries,
    /// The whole log and the history. The entries stay on the disk.
    InPlace,
    /// Only what the node has promised. The entries stay on the disk.
    Promised { expects_peers: bool },
}

/// A data directory that this process has locked. The lock is released when this and all its
/// [`LogFiles`] are dropped.
#[derive(Debug)]
pub struct DataDir {
    path: DiskPath,
    lock: Lock,
    node: NodeFacts,
    log_limits: LogLimits,
    pub(super) findings: Arc<Findings>,
    /// Whether a recovery has written the first superblock, which `node` does not say yet.
    wrote_superblock: AtomicBool,
    /// Receives the facts with new peers, when they are stored in the background.
    storing: Option<Mutex<Receiver<io::Result<NodeFacts>>>>,
}

impl DataDir {
    /// Locks the data directory `path` of the node `name`, and creates it if necessary. This boot
    /// is counted only after [`DataDir::recover`] has accepted the log.
    ///
    /// # Errors
    /// If it is in use, belongs to another node, has a newer format, is damaged, or cannot be
    /// written.
    #[cfg(target_os = "linux")]
    pub fn open(path: &Path, name: &NodeName) -> Result<Self, DataDirError> {
        Self::open_at(&DiskPath::real(path), name)
    }

    /// Like `open`, in any file system.
    #[doc(hidden)]
    pub fn open_at(path: &DiskPath, name: &NodeName) -> Result<Self, DataDirError> {
        if path.is_dir() {
            format_check::check(path)?;
            read_node(path)?;
        }
        files::create_dir(path).map_err(DataDirError::Io)?;
        let lock = lock(path)?;
        atomic_renames::finish(path)?;
        // Only these names are removed, because the directory may contain files of other programs.
        let half_written = [NODE_FILE, NEXT_FILE, SUPERBLOCK_FILE, atomic_renames::FILE]
            .map(|name| format!("{name}.{TEMPORARY}"));
        let left_over = [PROBE_FILE, NEXT_FILE].map(str::to_owned);
        for left in half_written.into_iter().chain(left_over) {
            files::remove_if_there(&path.join(left)).map_err(DataDirError::Io)?;
        }
        let known = read_node(path)?;
        let is_new = known.is_none();
        let found = contents::list(path, known.as_ref().map(NodeFacts::stored))
            .map_err(DataDirError::Io)?;
        let mut node = match known {
            Some(node) => node,
            None if found.is_empty() => new_facts(path, name)?,
            None => return Err(start_error(path, DataLoss::NodeFile.into())),
        };
        if node.name != *name {
            let (stored, given) = (node.name, name.clone());
            return Err(DataDirError::OtherName { path: path.to_path_buf(), stored, given });
        }
        probe(path).map_err(DataDirError::Io)?;
        node.boot = Boot(found.last_boot().0.saturating_add(1));
        if is_new {
            write_node(path, &node).map_err(DataDirError::Io)?;
        }
        for dir in [path.join(LOG_DIR), path.join(SNAPSHOT_DIR)] {
            files::create_dir(&dir).map_err(DataDirError::Io)?;
            files::remove_temporary(&dir).map_err(DataDirError::Io)?;
        }
        Ok(Self {
            path: path.to_owned(),
            lock,
            node,
            log_limits: LogLimits::default(),
            wrote_superblock: AtomicBool::new(false),
            storing: None,
            findings: Arc::default(),
        })
    }

    /// Sets the limits for the files of the log, from the next recovery on.
    pub fn with_log_limits(mut self, limits: LogLimits) -> Self {
        self.log_limits = limits;
        self
    }

    /// Reads the log and the newest snapshot, and repairs an incomplete end after a crash. Has to
    /// be called once, before anything is written.
    ///
    /// # Errors
    /// If the log is damaged or has a newer format, and then nothing in the directory was changed;
    /// or if it cannot be read or repaired.
    pub fn recover(&self) -> Result<(Recovered, LogFiles), DataDirError> {
        self.recover_keeping(Keep::State, Reading::Entries)
    }

    /// Like [`DataDir::recover`], but the state of the snapshot stays on the disk: see
    /// [`DataDir::state_of`].
    ///
    /// # Errors
    /// As [`DataDir::recover`].
    pub fn recover_without_state(&self) -> Result<(Recovered, LogFiles), DataDirError> {
        self.recover_keeping(Keep::NoState, Reading::Entries)
    }

    /// Like [`DataDir::recover_without_state`], but the entries stay on the disk too: see
    /// [`LogFiles::reader`]. It also fails if the only copy of the history is lost.
    #[doc(hidden)]
    pub fn recover_in_place(&self) -> Result<(Recovered, LogFiles), DataDirError> {
        self.recover_keeping(Keep::NoState, Reading::InPlace)
    }

    /// Like [`DataDir::recover_in_place`], for a node that repairs its derived data.
    pub(super) fn recover_promised(
        &self,
        expects_peers: bool,
    ) -> Result<(Recovered, LogFiles), DataDirError> {
        self.recover_keeping(Keep::NoState, Reading::Promised { expects_peers })
    }

    /// Adds `more` to the count of the damage that was found, and returns the sum.
    #[doc(hidden)]
    pub fn count_damage(&self, more: u64) -> u64 {
        let mut known = self.findings.get();
        known.found += more;
        known.found
    }

    /// Returns a reader of the state in the recovered snapshot. It is empty if there is none.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn state_of(&self, recovered: &Recovered) -> Result<Box<dyn Read>, DataDirError> {
        let Some(snapshot) = &recovered.snapshot else { return Ok(Box::new(io::empty())) };
        let dir = self.path.join(SNAPSHOT_DIR);
        let path = files::file_path(&dir, snapshot.index().0, snapshot_files::SNAPSHOT);
        Ok(Box::new(snapshot_files::state(&path).map_err(DataDirError::Io)?))
    }

    fn recover_keeping(
        &self,
        keep: Keep,
        reading: Reading,
    ) -> Result<(Recovered, LogFiles), DataDirError> {
        let (log_dir, snapshot_dir) = (self.path.join(LOG_DIR), self.path.join(SNAPSHOT_DIR));
        let mut found =
            contents::list(&self.path, Some(self.node.stored())).map_err(DataDirError::Io)?;
        found.leaves_entries = reading != Reading::Entries;
        if reading == Reading::InPlace {
            found.history_lost_at =
                contents::history_lost_at(&self.path).map_err(DataDirError::Io)?;
        }
        // The page cache may show data that a failed sync has dropped. Only what the disk has
        // counts.
        for segment in found.segments.keys().rev().take(RECENT_SEGMENTS) {
            log_files::forget_cached(&log_dir, *segment).map_err(DataDirError::Io)?;
        }
        let seen = Examination::new(&self.path, found.clone(), self.log_limits, keep)
            .map_err(DataDirError::Io)?;
        if let Some((path, found)) = seen.newer_format {
            let known = cronclave_core::codec::snapshot::FORMAT.into();
            return Err(DataDirError::NewerFormat { path: path.to_path_buf(), found, known });
        }
        let mut recovery = seen.whole().map_err(DataDirError::Io)?;
        if let (Err(error), Reading::Promised { expects_peers }) = (&recovery, reading)
            && let rest @ Ok(_) =
                seen.promised(found.may_rejoin(expects_peers)).map_err(DataDirError::Io)?
        {
            self.findings.note(error);
            recovery = rest;
        }
        let Recovery { recovered, writer, repairs, cut } =
            recovery.map_err(|error| start_error(&self.path, error))?;
        // A directory that is rejected stays unchanged, so a boot is counted only here.
        write_node(&self.path, &self.node).map_err(DataDirError::Io)?;
        for (path, reason) in &seen.bad_snapshots {
            self.findings.note(&format_args!("{}: {reason}", path.display()));
            path.rename(&snapshot_dir.join(DAMAGED_SNAPSHOT)).map_err(DataDirError::Io)?;
        }
        // An earlier process may have died between the rename of the snapshot and its sync.
        snapshot_dir.sync_dir().map_err(DataDirError::Io)?;
        if let (Some(newest), Reading::Promised { .. }) = (&recovered.snapshot, reading) {
            // A crash can leave older ones, which nobody would check for damage.
            let all =
                files::list(&snapshot_dir, snapshot_files::SNAPSHOT).map_err(DataDirError::Io)?;
            let mut older = all.range(..newest.index().0);
            older.try_for_each(|(_, path)| path.remove_file()).map_err(DataDirError::Io)?;
        }
        self.findings.get().snapshot = recovered.snapshot.as_ref().map(|it| it.file);
        if let Some(cut) = cut {
            let (segment, offset, len) = (cut.segment.0, cut.offset, cut.len);
            tracing::warn!(
                segment,
                offset,
                len,
                "removed an incomplete write from the end of the log"
            );
        }
        let lock = Arc::clone(&self.lock);
        let files = LogFiles::new(log_dir, writer, self.log_limits, lock);
        let mut files = files.map_err(DataDirError::Io)?;
        files.perform(repairs).map_err(|error| DataDirError::Io(error.into()))?;
        files.guard(&self.path, self.node.boot, &self.findings).map_err(DataDirError::Io)?;
        if !self.node.has_superblock {
            write_node(&self.path, &NodeFacts { has_superblock: true, ..self.node.clone() })
                .map_err(DataDirError::Io)?;
            self.wrote_superblock.store(true, Ordering::Relaxed);
        }
        Ok((recovered, files))
    }

    /// Takes the result of the last [`DataDir::set_peers`]. Returns false if there is none yet, and
    /// `waits` is false.
    fn finish_storing(&mut self, waits: bool) -> Result<bool, DataDirError> {
        let Some(Ok(result)) = self.storing.as_mut().map(Mutex::get_mut) else { return Ok(true) };
        let stored = match result.try_recv() {
            Err(TryRecvError::Empty) if !waits => return Ok(false),
            stored => stored.or_else(|_| result.recv()).map_err(io::Error::other),
        };
        self.storing = None;
        self.node = stored.flatten().map_err(DataDirError::Io)?;
        Ok(true)
    }

    /// Stores and syncs new facts of the node, other than its peers.
    fn store(&mut self, mut node: NodeFacts) -> Result<(), DataDirError> {
        self.finish_storing(true)?;
        assert_eq!(
            (node.id, node.boot),
            (self.node.id, self.node.boot),
            "a node keeps its identity"
        );
        node.peers.clone_from(&self.node.peers);
        node.has_superblock |= *self.wrote_superblock.get_mut();
        write_node(&self.path, &node).map_err(DataDirError::Io)?;
        self.node = node;
        Ok(())
    }

    /// Returns the snapshot files, for the thread that writes them.
    pub fn snapshots(&self) -> SnapshotFiles {
        let cluster = self.node.cluster.unwrap_or_default();
        let origin = Origin { cluster, node: self.node.id };
        SnapshotFiles::new(
            self.path.join(SNAPSHOT_DIR),
            origin,
            Arc::clone(&self.findings),
            Arc::clone(&self.lock),
        )
    }

    /// Returns the blocks of history in a recovered snapshot.
    ///
    /// # Errors
    /// If they cannot be read.
    pub fn history_of(&self, file: SnapshotFile) -> Result<Blocks, DataDirError> {
        snapshot_files::history(&self.path.join(SNAPSHOT_DIR), file).map_err(DataDirError::Io)
    }

    /// Stores and syncs that the node is a member of `cluster`. Does nothing if that is already
    /// stored.
    ///
    /// # Errors
    /// If another cluster is stored, or the file cannot be written.
    pub fn set_cluster(&mut self, cluster: ClusterId) -> Result<(), DataDirError> {
        match self.node.cluster {
            Some(stored) if stored == cluster => return Ok(()),
            Some(stored) => {
                let path = self.path.to_path_buf();
                return Err(DataDirError::OtherCluster { path, stored, given: cluster });
            }
            None => {}
        }
        if let Some(stored) = self.node.joins.filter(|joins| *joins != cluster) {
            let path = self.path.to_path_buf();
            return Err(DataDirError::OtherCluster { path, stored, given: cluster });
        }
        self.store(NodeFacts { cluster: Some(cluster), joins: None, ..self.node.clone() })
    }

    /// Begins to store the gossip addresses of the other voters, unless they say nothing new or
    /// earlier ones are still being stored. It does not wait for the disk: all servers get here in
    /// the middle of a change of the voters, and have to keep answering.
    ///
    /// # Errors
    /// If the earlier ones could not be written.
    pub fn set_peers(&mut self, peers: Vec<SocketAddr>) -> Result<(), DataDirError> {
        if !self.finish_storing(false)? {
            return Ok(());
        }
        let covers = |known: &Vec<SocketAddr>| {
            known.is_empty() == peers.is_empty() && peers.iter().all(|it| known.contains(it))
        };
        if self.node.peers.as_ref().is_some_and(covers) {
            return Ok(());
        }
        let has_superblock = self.node.has_superblock || *self.wrote_superblock.get_mut();
        let node = NodeFacts { peers: Some(peers), has_superblock, ..self.node.clone() };
        let (path, lock) = (self.path.clone(), Arc::clone(&self.lock));
        let (done, result) = channel();
        let store = move || {
            let stored = write_node(&path, &node).map(|()| node);
            // The receiver may open the directory again at once.
            drop(lock);
            drop(done.send(stored));
        };
        self.path.fs().in_background(Box::new(store)).map_err(DataDirError::Io)?;
        self.storing = Some(Mutex::new(result));
        Ok(())
    }

    /// Writes `node.json` again, if it was found damaged.
    #[doc(hidden)]
    pub fn repair_node_file(&mut self) -> Result<(), DataDirError> {
        if self.findings.get().is_node_file_damaged {
            self.store(self.node.clone())?;
            self.findings.get().is_node_file_damaged = false;
        }
        Ok(())
    }

    /// Returns the stored gossip addresses of the other voters.
    pub fn peers(&self) -> &[SocketAddr] {
        self.node.peers.as_deref().unwrap_or_default()
    }

    /// Stores and syncs the feature level of the server's cluster, so that a version that does not
    /// know it rejects the directory. Does nothing if it is already stored.
    ///
    /// If the file cannot be written.
    pub fn set_level(&mut self, level: Level) -> Result<(), DataDirError> {
        if level > self.node.level {
            self.store(NodeFacts { level, ..self.node.clone() })?;
        }
        Ok(())
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        self.path.as_path()
    }

    pub(super) fn dir(&self) -> &DiskPath {
        &self.path
    }

    /// Returns the node's ID, which is derived from its name and its incarnation.
    pub fn id(&self) -> NodeId {
        self.node.id
    }

    /// Returns the incarnation of the node. It changes when the node has to start anew.
    pub fn incarnation(&self) -> Incarnation {
        self.node.incarnation
    }

    /// Returns how often the directory was opened, including this time.
    pub fn boot(&self) -> Boot {
        self.node.boot
    }

    /// Starts a new incarnation of the node after its disk was set back. The new incarnation may
    /// only join `cluster`. The old data is moved to another directory, which stays for the
    /// operator. The next [`DataDir::open`] creates the node's files. Nothing may be writing to the
    /// directory.
    ///
    /// # Errors
    /// If something cannot be written or renamed. Unfinished renames are completed when the
    /// directory is opened next.
    pub fn put_aside(mut self, cluster: ClusterId) -> Result<PathBuf, DataDirError> {
        self.finish_storing(true)?;
        replaced_data::put_aside(&self.path, &self.node.name, Some(&self.node), Some(cluster))
    }

    /// Does the same as [`DataDir::put_aside`] to a directory that has lost files, if its node has
    /// peers from which to fetch the data: see [`may_rejoin`]. Returns what was lost, and the
    /// directory with the rest; `None` if nothing was changed.
    ///
    /// [`may_rejoin`]: cronclave_core::codec::startup::Contents::may_rejoin
    ///
    /// # Errors
    /// If the directory is in use, or something cannot be read, written or renamed.
    #[cfg(target_os = "linux")]
    pub fn rejoin_if_incomplete(
        path: &Path,
        name: &NodeName,
        expects_peers: bool,
    ) -> Result<Option<(DataLoss, PathBuf)>, DataDirError> {
        let path = &DiskPath::real(path);
        Self::rejoin(path, name, expects_peers, |mut found| {
            found.history_lost_at = contents::history_lost_at(path)?;
            let seen = Examination::new(path, found, LogLimits::default(), Keep::NoState)?;
            Ok(if let Err(StartError::Incomplete(loss)) = seen.whole()? {
                Some(loss)
            } else {
                None
            })
        })
    }

    /// Sets the data of a node with peers aside, if `reason` finds one in its files.
    pub(super) fn rejoin<T>(
        path: &DiskPath,
        name: &NodeName,
        expects_peers: bool,
        reason: impl FnOnce(Contents) -> io::Result<Option<T>>,
    ) -> Result<Option<(T, PathBuf)>, DataDirError> {
        let _lock = lock(path)?;
        atomic_renames::finish(path)?;
        let old = match read_node(path) {
            Err(DataDirError::Damaged { .. }) => None,
            read => read?,
        };
        let mut found =
            contents::list(path, old.as_ref().map(NodeFacts::stored)).map_err(DataDirError::Io)?;
        found.leaves_entries = true;
        if !found.may_rejoin(expects_peers) {
            return Ok(None);
        }
        let Some(loss) = reason(found.clone()).map_err(DataDirError::Io)? else {
            return Ok(None);
        };
        let cluster = contents::cluster(path, &found).or(old.as_ref().and_then(|it| it.joins));
        Ok(Some((loss, replaced_data::put_aside(path, name, old.as_ref(), cluster)?)))
    }

    /// Returns the only cluster that the node may join, if it belongs to none yet and its earlier
    /// incarnation belonged to one.
    pub fn joins(&self) -> Option<ClusterId> {
        self.node.joins
    }

    /// Returns the cluster of which the node is a member.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.node.cluster
    }
}

/// Returns the error for a data directory `dir` with which no node may start.
pub(super) fn start_error(dir: &DiskPath, error: StartError) -> DataDirError {
    let path = dir.to_path_buf();
    let Some(damage) = place_of(&error) else {
        let part = if error == DataLoss::NodeFile.into() {
            NODE_FILE
        } else if error == DataLoss::History.into() {
            HISTORY_DIR
        } else {
            LOG_DIR
        };
        return DataDirError::Damaged { path: path.join(part), reason: error.to_string() };
    };
    if let DamageReason::NewerFormat(found) = damage.reason {
        let (found, known) = (found.into(), LOG_FORMAT.into());
        return DataDirError::NewerFormat { path, found, known };
    }
    DataDirError::Log { path, damage }
}

/// Locks the directory for this process, and writes its process ID into the lock file.
pub(super) fn lock(dir: &DiskPath) -> Result<Lock, DataDirError> {
    let path = dir.join(LOCK_FILE);
    let taken = dir.fs().lock(path.as_path()).map_err(|it| DataDirError::Io(path.error(it)))?;
    taken.map_err(|pid| DataDirError::Locked { path: dir.to_path_buf(), pid })
}

/// Writes and removes a file, so that a full or read-only disk is noticed at the start and not at
/// the first vote.
fn probe(path: &DiskPath) -> io::Result<()> {
    let path = path.join(PROBE_FILE);
    let written = files::create_file(&path).and_then(|file| {
        file.write_all_at(&[0x5a; PROBE_LEN], 0)?;
        file.sync_all()
    });
    let removed = path.remove_file();
    written.and(removed)
}
