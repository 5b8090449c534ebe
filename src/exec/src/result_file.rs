//! The file to which a command writes its results: [`ResultFile`].
//!
//! It is in a directory of the job's account, so that the command can also replace it. That
//! directory is in one of the agent, so that the command cannot change the way to it. The data
//! directory is no place for it, since other accounts cannot enter that.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read as _};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown, fchown,
};
use std::path::{Path, PathBuf};

use cronclave_jobs::model::execution::{Outcome, RunResult};
use cronclave_schedule::id::ExecutionId;
use nix::unistd::Uid;
use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, openat, unlinkat};
use rustix::path::Arg;

use super::results::SOURCE_LEN_MAX;

/// Variable with the path of the file.
pub(super) const VARIABLE: &str = "CRONCLAVE_RESULT";

/// Name of the directory of the job's account, in that of the agent.
pub(super) const INNER: &str = "job";

/// Depth up to which the directories that a command has created are removed.
const DEPTH_MAX: usize = 128;

/// Returns the directories in which the files are created: in the first one that allows it.
/// Containers with a read-only file system still have the second one.
fn places() -> [PathBuf; 2] {
    [std::env::temp_dir(), PathBuf::from("/dev/shm")]
}

/// Returns the beginning of the names of an agent's directories: for one execution, or for all.
pub(super) fn prefix(agent: &str, execution: Option<ExecutionId>) -> String {
    let execution = execution.map(|execution| format!("{execution}-"));
    format!("{agent}-result-{}", execution.unwrap_or_default())
}

/// Returns the directories of the agent's account whose names begin with `prefix`. Blocks.
pub(super) fn find(prefix: &str) -> impl Iterator<Item = PathBuf> {
    let entries = places().into_iter().filter_map(|place| fs::read_dir(place).ok());
    let ours = entries.flatten().flatten().filter(move |entry| {
        entry.file_name().as_encoded_bytes().starts_with(prefix.as_bytes())
            && entry.metadata().is_ok_and(|it| it.is_dir() && it.uid() == Uid::effective().as_raw())
    });
    ours.map(|entry| entry.path())
}

/// Removes the directories with this [`prefix`] that a killed agent has left. Blocks.
pub(super) fn remove_left(prefix: &str) {
    find(prefix).for_each(|dir| remove(&dir));
}

pub(super) fn remove(dir: &Path) {
    if let Err(error) = remove_in(CWD, dir, DEPTH_MAX) {
        tracing::warn!(path = ?dir, %error, "cannot delete the temporary files of an execution");
    }
}

/// Removes a file or a directory, and follows no link. `remove_dir_all` has no limit for the depth,
/// so a job could overflow the stack of the agent.
fn remove_in(dir: BorrowedFd<'_>, name: impl Arg + Copy, depth: usize) -> rustix::io::Result<()> {
    match unlinkat(dir, name, AtFlags::empty()) {
        Err(rustix::io::Errno::ISDIR) if depth > 0 => {}
        Err(rustix::io::Errno::NOENT) => return Ok(()),
        other => return other,
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let inner = openat(dir, name, flags, Mode::empty())?;
    for entry in Dir::read_from(&inner)?.map_while(Result::ok) {
        if ![c".", c".."].contains(&entry.file_name()) {
            // What is left makes the removal of this directory fail.
            let _ = remove_in(inner.as_fd(), entry.file_name(), depth - 1);
        }
    }
    unlinkat(dir, name, AtFlags::REMOVEDIR)
}

/// The file for results could not grow when its command ended, because its file system was full.
#[derive(Debug)]
pub(super) struct NoSpace {
    /// The temporary directory.
    pub(super) place: PathBuf,
    pub(super) is_empty: bool,
}

impl NoSpace {
    /// Adds the cause to a failure, and lets a success fail whose results are missing or cut off.
    /// An empty file means nothing unless the command `has_declared` results.
    pub(super) fn explain(&self, has_declared: bool, result: &mut RunResult) {
        if self.is_empty && !has_declared {
            return;
        }
        let cause = format!(
            "cannot write the results to the file {VARIABLE}: no space left in {}",
            self.place.display()
        );
        if result.outcome == Outcome::Succeeded {
            (result.outcome, result.reason) = (Outcome::Failed, cause);
        } else if result.outcome == Outcome::Failed && result.exit_code.is_some() {
            result.reason = format!("{}; {cause}", result.reason);
        }
    }
}

/// The file of one attempt. Dropping it removes it, and blocks.
#[derive(Debug)]
pub(super) struct ResultFile {
    dir: PathBuf,
    /// The job's account, if that is not the one of the agent.
    owner: Option<u32>,
}

impl Drop for ResultFile {
    fn drop(&mut self) {
        if !self.dir.as_os_str().is_empty() {
            remove(&self.dir);
        }
    }
}

impl ResultFile {
    /// Creates an empty file that only `owner`, or else the agent's account, can use. Blocks.
    ///
    /// # Errors
    /// If no temporary directory allows that.
    pub(super) fn create(prefix: &str, owner: Option<u32>) -> io::Result<Self> {
        let owner = owner.filter(|owner| *owner != Uid::effective().as_raw());
        let [first, second] = places();
        Self::create_in(&first, prefix, owner)
            .or_else(|error| Self::create_in(&second, prefix, owner).map_err(|_| error))
    }

    fn create_in(place: &Path, prefix: &str, owner: Option<u32>) -> io::Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.prefix(prefix).permissions(Permissions::from_mode(0o700));
        let this = Self { dir: builder.tempdir_in(place)?.keep(), owner };
        let inner = this.directory();
        DirBuilder::new().mode(0o700).create(&inner)?;
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(this.path())?;
        if owner.is_some() {
            fchown(&file, owner, None)?;
            chown(&inner, owner, None)?;
            fs::set_permissions(&this.dir, Permissions::from_mode(0o711))?;
        }
        Ok(this)
    }

    /// Removes the file alone, and returns the directory of the agent. Blocks.
    pub(super) fn into_directory(mut self) -> io::Result<PathBuf> {
        fs::remove_file(self.path()).map(|()| std::mem::take(&mut self.dir))
    }

    /// Returns the path of the file.
    pub(super) fn path(&self) -> PathBuf {
        self.directory().join("result")
    }

    /// Returns the directory of the file, which belongs to the job's account.
    pub(super) fn directory(&self) -> PathBuf {
        self.dir.join(INNER)
    }

    /// Returns the file system's lack of space, if the file cannot grow because of it. Blocks.
    pub(super) fn no_space(&self) -> Option<NoSpace> {
        let space = rustix::fs::statvfs(&self.dir).ok()?;
        let len = fs::symlink_metadata(self.path()).ok()?.len();
        let is_root = self.owner.unwrap_or_else(|| Uid::effective().as_raw()) == 0;
        let free = if is_root { space.f_bfree } else { space.f_bavail };
        // A file system without a size has no free blocks either. A begun block still has room.
        let is_full = space.f_blocks > 0 && free == 0 && len.is_multiple_of(space.f_frsize);
        let place = self.dir.parent()?.to_owned();
        is_full.then_some(NoSpace { place, is_empty: len == 0 })
    }

    /// Returns the content, of which one byte more than allowed is read, and removes the file. One
    /// that the command has removed is empty. Blocks.
    ///
    /// # Errors
    /// If the command has put something else in its place, with the reason.
    pub(super) fn take(self) -> Result<Vec<u8>, String> {
        let fail = |why: &dyn std::fmt::Display| {
            format!("cannot read the results from the file {VARIABLE}: {why}")
        };
        let not_plain = || fail(&"it is not a regular file of the job's account");
        let flags =
            OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = match rustix::fs::open(self.path(), flags, Mode::empty()) {
            Ok(file) => File::from(file),
            Err(rustix::io::Errno::NOENT) => return Ok(Vec::new()),
            Err(rustix::io::Errno::LOOP) => return Err(not_plain()),
            Err(error) => return Err(fail(&error)),
        };
        let about = file.metadata().map_err(|error| fail(&error))?;
        // A hard link could lead to a file that only the agent may read.
        if !about.is_file() || self.owner.is_some_and(|owner| owner != about.uid()) {
            return Err(not_plain());
        }
        let mut bytes = Vec::new();
        let read = file.take(SOURCE_LEN_MAX as u64 + 1).read_to_end(&mut bytes);
        read.map(|_| bytes).map_err(|error| fail(&error))
    }
}
