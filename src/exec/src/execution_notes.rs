//! Notes on disk about running executions: [`Notes`].
//!
//! An agent that was killed reads them after its restart, because what it had started may still
//! run.
//!
//! Commands share a [table](process_table), which is not synced: a machine that fails takes its
//! processes with it, and they are also found without it. Any other execution has a file of its
//! own, as a command of version 0.6.0 has. That is synced before the start, since nothing else
//! leads to a container, pod or task, and these can outlive the page cache.

mod process_table;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use cronclave_schedule::id::ExecutionId;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use self::process_table::{Contents, ProcessTable};
use super::ending::Ending;

/// Extension of a note that is being written.
const PARTIAL: &str = "partial";

/// How long the note of a command whose processes are gone may stay in the table.
const STALE_MAX: Duration = Duration::from_secs(1);

/// The process, container, pod or task of an execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Workload {
    /// A process on this machine.
    Process(Leader),
    /// A container with this name.
    Container(String),
    /// A pod.
    Pod {
        /// Its namespace.
        namespace: String,
        /// Its name.
        name: String,
    },
    /// A task at AWS.
    Task {
        /// Its region; `None` for that of the agent.
        region: Option<String>,
        /// Its cluster.
        cluster: String,
        /// Its ARN; `None` until AWS has answered.
        arn: Option<String>,
    },
}

/// The first process of an execution, or its guard. It leads its own process group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Leader {
    /// Process ID, which is also the ID of its group.
    pub(super) id: i32,
    /// Session ID: that of the agent, or `id` for a guard and if the agent has a terminal.
    pub(super) session: i32,
    /// Start time, in clock ticks since the system was booted.
    pub(super) start: u64,
    /// Number of ticks by which the real start time may be later. Only a table stores it.
    #[serde(skip)]
    pub(super) start_margin: u8,
    /// Boot ID of the system.
    pub(super) system: String,
    /// Whether the execution also waits for processes in the background, as one with a guard does.
    pub(super) waits_for_output: bool,
}

/// The note of an execution is damaged, or may be in a table that is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Damaged;

/// The last read of the tables, which all executions share that are lost together.
#[derive(Debug, Default)]
struct Reads {
    /// Number of reads that have begun.
    begun: AtomicU64,
    /// The number of the last read that has ended, and its result.
    last: Mutex<(u64, Contents)>,
}

/// The notes of an agent. Without a directory, nothing is written.
#[derive(Clone, Debug, Default)]
pub(super) struct Notes {
    dir: Option<Arc<PathBuf>>,
    /// Created with the first note about a command.
    table: Arc<OnceLock<ProcessTable>>,
    /// Whether this process has written a note to a file of its own.
    has_files: Arc<AtomicBool>,
    /// Whether a task waits to empty the stale slots of the table.
    is_emptying: Arc<AtomicBool>,
    reads: Arc<Reads>,
}

impl Notes {
    /// Returns notes in `dir`, which is created when it is needed.
    pub(super) fn new(dir: Option<PathBuf>) -> Self {
        Self { dir: dir.map(Arc::new), ..Self::default() }
    }

    /// Writes what an execution starts, and replaces an earlier note. Blocks.
    pub(super) fn note(&self, execution: ExecutionId, thing: &Workload) {
        if let Err(error) = self.write(execution, thing) {
            // The note is needed only if this agent is killed, and even then most processes are
            // found without it.
            tracing::warn!(%execution, %error, "cannot save the processes of an execution");
        }
    }

    fn write(&self, execution: ExecutionId, thing: &Workload) -> io::Result<()> {
        let Some(dir) = &self.dir else { return Ok(()) };
        if let Workload::Process(leader) = thing {
            return self.table(dir)?.insert(execution, leader);
        }
        let is_first = !self.has_files.swap(true, Ordering::Relaxed);
        let path = dir.join(execution.to_string());
        let partial = path.with_extension(PARTIAL);
        let mut file = create(&partial)?;
        file.write_all(&serde_json::to_vec(thing)?)?;
        file.sync_all()?;
        fs::rename(partial, path)?;
        // The directory itself may be new.
        let mut dirs = dir.ancestors().take(if is_first { 2 } else { 1 });
        dirs.try_for_each(|dir| File::open(dir)?.sync_all())
    }

    fn table(&self, dir: &Path) -> io::Result<&ProcessTable> {
        match self.table.get() {
            Some(table) => Ok(table),
            None => ProcessTable::create(dir).map(|new| self.table.get_or_init(|| new)),
        }
    }

    /// Writes and syncs the note of a container, pod or task.
    ///
    /// # Errors
    /// Returns the reason if that fails for an execution that must not run without its note.
    pub(super) async fn note_remote(&self, ending: &Ending, thing: Workload) -> Result<(), String> {
        let (notes, execution) = (self.clone(), ending.execution);
        let written = spawn_blocking(move || notes.write(execution, &thing)).await;
        let Err(error) = written.map_err(io::Error::other).flatten() else { return Ok(()) };
        if ending.needs_proof {
            return Err(format!("cannot record its start in the data directory: {error}"));
        }
        tracing::warn!(%execution, %error, "cannot save the processes of an execution");
        Ok(())
    }

    /// Returns what an execution has started, if there is a note and that may still run.
    ///
    /// # Errors
    /// If its file cannot be read, or it has none and a table is damaged.
    pub(super) async fn find(&self, execution: ExecutionId) -> Result<Option<Workload>, Damaged> {
        let (Some(dir), Some(path)) = (self.dir.clone(), self.path(execution)) else {
            return Ok(None);
        };
        let earlier = self.reads.begun.load(Ordering::SeqCst);
        match spawn_blocking(|| fs::read(path)).await.map_err(|_| Damaged)? {
            Ok(text) => return serde_json::from_slice(&text).map(Some).map_err(|_| Damaged),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(_) => return Err(Damaged),
        }
        let mut last = self.reads.last.lock().await;
        // Only a read that has begun after this call is sure to have the note.
        if last.0 <= earlier {
            let number = self.reads.begun.fetch_add(1, Ordering::SeqCst) + 1;
            let read = spawn_blocking(move || process_table::read(&dir)).await;
            *last = (number, read.map_err(|_| Damaged)?);
        }
        match last.1.leaders.get(&execution) {
            // Daemons of an execution that waits for them can outlive its process group.
            Some(it) if it.waits_for_output || process_table::exists(it.id) => {
                Ok(Some(Workload::Process(it.clone())))
            }
            Some(_) => Ok(None),
            None if last.1.is_incomplete => Err(Damaged),
            None => Ok(None),
        }
    }

    /// Returns all executions with a note that may still run. Blocks.
    pub(super) fn all(&self) -> BTreeSet<ExecutionId> {
        let entries = self.dir.as_ref().and_then(|dir| fs::read_dir(&**dir).ok());
        let names = entries.into_iter().flatten().filter_map(|entry| Some(entry.ok()?.file_name()));
        let commands = self.dir.iter().flat_map(|dir| process_table::read(dir).leaders);
        let commands = commands.filter(|(_, leader)| process_table::exists(leader.id));
        let others = names.filter_map(|name| name.to_str()?.parse().ok());
        others.chain(commands.map(|(execution, _)| execution)).collect()
    }

    /// Lets the note of an ended command be removed later, if its process group is gone. Returns
    /// whether it does. That takes no thread, and mostly no write: the next note replaces it.
    pub(super) fn forget_later(&self, execution: ExecutionId) -> bool {
        let is_released = self.table.get().is_some_and(|table| table.release(execution));
        if is_released && !self.is_emptying.swap(true, Ordering::SeqCst) {
            let (table, is_emptying) = (Arc::downgrade(&self.table), Arc::clone(&self.is_emptying));
            tokio::spawn(async move {
                sleep(STALE_MAX).await;
                is_emptying.store(false, Ordering::SeqCst);
                let empty = move || table.upgrade()?.get()?.empty_stale().err();
                if let Ok(Some(error)) = spawn_blocking(empty).await {
                    tracing::warn!(%error, "cannot delete the saved processes of executions");
                }
            });
        }
        is_released
    }

    /// Removes the note of an execution that has ended completely. Blocks.
    pub(super) fn forget(&self, execution: ExecutionId) {
        if let Err(error) = self.remove(execution)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%execution, %error, "cannot delete the saved processes of an execution");
        }
    }

    fn remove(&self, execution: ExecutionId) -> io::Result<()> {
        let had_slot = self.table.get().map_or(Ok(false), |table| table.remove(execution))?;
        match self.path(execution) {
            // A plugin that processes the output of a container has a slot beside that file.
            Some(path) if !had_slot || self.has_files.load(Ordering::Relaxed) => {
                // Only a write that was cut short leaves this.
                let _ = fs::remove_file(path.with_extension(PARTIAL));
                fs::remove_file(path)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn path(&self, execution: ExecutionId) -> Option<PathBuf> {
        Some(self.dir.as_ref()?.join(execution.to_string()))
    }
}

/// Lets a directory say for a while that notes of earlier processes are missing. Blocks.
pub(super) fn mark_incomplete(dir: &Path) {
    if let Err(error) = process_table::create_damaged(dir) {
        tracing::warn!(%error, "cannot note that the list of processes is incomplete");
    }
}

/// Returns the boot ID of the system.
pub(super) fn system() -> &'static str {
    static ID: LazyLock<String> =
        LazyLock::new(|| fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default());
    ID.trim()
}

/// Creates or empties a file, and its directory if that is missing.
fn create(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    options.open(path).or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            return Err(error);
        }
        DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(path))?;
        options.open(path)
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt as _;
    use std::process::Command;

    use cronclave_base::id::LogIndex;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn a_note_is_there_until_the_execution_is_over() {
        let dir = tempfile::tempdir().unwrap();
        let execution = ExecutionId { claim: LogIndex(7), slot: 1 };
        let notes = Notes::new(Some(dir.path().join("running")));
        assert_eq!(notes.find(execution).await, Ok(None));
        let task = |arn: Option<&str>| Workload::Task {
            region: None,
            cluster: "jobs".to_owned(),
            arn: arn.map(str::to_owned),
        };
        notes.note(execution, &task(Some("a long name of a task")));
        notes.note(execution, &task(None));
        let next_life = Notes::new(Some(dir.path().join("running")));
        assert_eq!(next_life.find(execution).await, Ok(Some(task(None))));
        assert_eq!(next_life.all(), BTreeSet::from([execution]));
        next_life.forget(execution);
        assert_eq!(notes.find(execution).await, Ok(None));
        fs::write(dir.path().join("running/7-1"), "{\"pro").unwrap();
        assert_eq!(notes.find(execution).await, Err(Damaged));
    }

    #[tokio::test]
    async fn executions_that_are_lost_together_share_one_read_and_a_later_one_has_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = Command::new("sleep").arg("60").process_group(0).spawn().unwrap();
        let process = Workload::Process(Leader::of(child.id().cast_signed(), false).unwrap());
        let [notes, next_life] = [(); 2].map(|()| Notes::new(Some(dir.path().to_owned())));
        let id = |slot| ExecutionId { claim: LogIndex(7), slot };
        (0..20).for_each(|slot| notes.note(id(slot), &process));
        // No read can begin until all have asked.
        let held = next_life.reads.last.lock().await;
        let all = join_all((0..20).map(|slot| next_life.find(id(slot))));
        let (found, ()) = tokio::join!(biased; all, async { drop(held) });
        assert!(found.into_iter().all(|it| it == Ok(Some(process.clone()))));
        assert_eq!(next_life.reads.begun.load(Ordering::SeqCst), 1);

        notes.note(id(20), &process);
        assert_eq!(next_life.find(id(20)).await, Ok(Some(process)));
        child.kill().and_then(|()| child.wait()).unwrap();
        assert_eq!(next_life.find(id(20)).await, Ok(None));
        assert_eq!(next_life.all(), BTreeSet::new());
    }
}
