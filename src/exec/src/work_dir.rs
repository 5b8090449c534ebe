//! The temporary directory of a confined command: [`WorkDir`].
//!
//! Steps that `same_node_as` connects have one together. A node does not learn when a run ends, so
//! the directory has the time of its expiry as its modification time. Executions hold a shared lock
//! on it, and it is removed only under an exclusive one.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use cronclave_scheduler::dispatch::launch::{LaunchSpec, SharedFiles};

use super::confinement::SHARED;
use super::result_file::{self, INNER, ResultFile};
use super::server_calls::mark;

/// Held while a shared directory is looked up or locked, so that a run gets only one.
static CHOOSING: Mutex<()> = Mutex::new(());

/// The description of the directory of an execution.
#[derive(Clone, Debug)]
pub(super) enum WorkDirSpec {
    /// A new one, with this beginning of its name.
    Own(String),
    /// That of the run which `key` identifies.
    Shared { agent: String, key: String, files: SharedFiles },
}

impl WorkDirSpec {
    pub(super) fn of(agent: &str, spec: &LaunchSpec) -> Self {
        let Some((team, files)) =
            spec.confinement.as_ref().and_then(|it| Some((&it.team, it.shared_files?)))
        else {
            return Self::Own(result_file::prefix(agent, Some(spec.execution)));
        };
        // Ids of runs repeat in a new cluster, but their traces do not.
        let key = format!("{team} {} {}", files.run, spec.trace);
        Self::Shared { agent: agent.to_owned(), key, files }
    }

    /// Returns the directory, which only `owner` can use. Blocks.
    pub(super) fn open(&self, owner: u32) -> io::Result<WorkDir> {
        let create = |prefix: &str| ResultFile::create(prefix, Some(owner))?.into_directory();
        let (agent, key, files) = match self {
            Self::Own(prefix) => return Ok(WorkDir::new(create(prefix)?, None)),
            Self::Shared { agent, key, files } => (agent, mark(&format!("{key} {owner}")), *files),
        };
        remove_expired(agent);
        // The name is short, because the path of a socket in it can have only 107 bytes.
        let prefix = format!("{agent}{SHARED}{}", key.trim_start_matches("cronclave-"));
        let lock = |dir: PathBuf| {
            let lock = File::open(&dir)?;
            lock.try_lock_shared()?;
            dir.join(INNER).metadata()?;
            lock.set_modified(SystemTime::now() + files.keep)?;
            Ok(WorkDir::new(dir, Some((lock, files))))
        };
        let _choosing = CHOOSING.lock().unwrap_or_else(PoisonError::into_inner);
        let known = result_file::find(&prefix).map(lock).find(io::Result::is_ok);
        known.unwrap_or_else(|| lock(create(&prefix)?))
    }
}

/// Removes the shared directories of an agent that have expired and are not in use. Blocks.
pub(super) fn remove_expired(agent: &str) {
    for dir in result_file::find(&format!("{agent}{SHARED}")) {
        let choosing = CHOOSING.lock().unwrap_or_else(PoisonError::into_inner);
        if dir.metadata().and_then(|it| it.modified()).is_ok_and(|end| end <= SystemTime::now())
            && let Ok(lock) = File::open(&dir)
            && lock.try_lock().is_ok()
        {
            drop(choosing);
            result_file::remove(&dir);
        }
    }
}

/// A directory that is in use. Dropping it blocks, and removes it unless other steps may need it.
#[derive(Debug)]
pub(super) struct WorkDir {
    dir: PathBuf,
    shared: Option<(File, SharedFiles)>,
    /// Whether its execution has succeeded.
    pub(super) has_succeeded: bool,
}

impl WorkDir {
    fn new(dir: PathBuf, shared: Option<(File, SharedFiles)>) -> Self {
        Self { dir, shared, has_succeeded: false }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.join(INNER)
    }
}

impl Drop for WorkDir {
    fn drop(&mut self) {
        if let Some((lock, files)) = &self.shared {
            // If this fails, the expiry counts from the start of the execution.
            let _ = lock.set_modified(SystemTime::now() + files.keep);
            let is_empty = || fs::read_dir(self.path()).is_ok_and(|mut it| it.next().is_none());
            let is_needless = files.is_last && (self.has_succeeded || is_empty());
            if !is_needless || lock.try_lock().is_err() {
                return;
            }
        }
        result_file::remove(&self.dir);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn shared_directory_lasts_until_its_last_step_succeeds_or_it_expires() {
        let agent = format!("work-dir-test-{}", std::process::id());
        let open = |key: &str, secs, is_last| {
            let mut files = SharedFiles::default();
            (files.keep, files.is_last) = (Duration::from_secs(secs), is_last);
            let spec = WorkDirSpec::Shared { agent: agent.clone(), key: key.to_owned(), files };
            spec.open(nix::unistd::geteuid().as_raw()).unwrap()
        };
        let file = open("a", 600, false).path().join("file");
        fs::write(&file, "").unwrap();
        let expired = open("b", 0, false);
        drop(open("a", 600, true));
        let other = expired.path();
        assert!(file.exists() && other.exists() && !file.starts_with(&other));
        drop(expired);
        // A process that another test starts holds the locks for a moment.
        let are_gone = (0..100).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            open("a", 600, true).has_succeeded = true;
            !file.exists() && !other.exists()
        });
        assert!(are_gone);
    }
}
