//! The files through which an agent finds its supervisors and their results: [`Folder`].
//!
//! | file | contents |
//! |---|---|
//! | `NAME.socket` | the socket of a supervisor |
//! | `NAME.key` | its process, and the key that an agent has to show |
//! | `NAME.log` | its last log lines, if it has ended without an agent |
//! | `EXECUTION.result` | the result of an execution that has ended without an agent |
//! | `node.starts` | the executions that [may have started](super::starts) |
//!
//! Before version 9, Landlock lets a confined job connect to every socket of its account. But it
//! keeps the job from reading the key.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cronclave_base::codec::{decode, encode};
use cronclave_jobs::model::execution::RunResult;
use cronclave_schedule::id::ExecutionId;
use serde::{Deserialize, Serialize};

use crate::execution_notes::Leader;

pub(super) const SOCKET: &str = "socket";
pub(super) const KEY: &str = "key";
pub(super) const LOG: &str = "log";
pub(super) const RESULT: &str = "result";
pub(super) const STARTS: &str = "starts";

/// Extension of a file that is being written.
pub(super) const PARTIAL: &str = "partial";

/// The content of a file `NAME.key`.
#[derive(Serialize, Deserialize)]
pub(super) struct Access {
    pub(super) key: String,
    pub(super) process: Option<Leader>,
}

/// The open folder. All its functions block.
#[derive(Clone, Debug)]
pub(super) struct Folder(Arc<File>);

impl Folder {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(|dir| Self(Arc::new(dir)))
    }

    /// Opens the folder, which is created if it is missing, and closes it to other accounts.
    /// One that belongs to [another account](crate::foreign_folders) keeps its permissions.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        match DirBuilder::new().mode(0o700).create(path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let folder = Self::open(path)?;
        match folder.0.set_permissions(Permissions::from_mode(0o700)) {
            Err(error) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
            Ok(()) | Err(_) => Ok(folder),
        }
    }

    /// Checks that a supervisor can have its socket in the folder, which is created for that.
    pub(super) fn check(path: &Path) -> io::Result<()> {
        let folder = Self::create(path)?;
        let name = format!("{:016x}", rand::random::<u64>());
        UnixListener::bind(folder.path(&name, PARTIAL)).map(|_| folder.remove(&name, PARTIAL))
    }

    /// Returns a path that is short enough for a socket, and valid after the folder was moved.
    pub(super) fn path(&self, name: &str, extension: &str) -> PathBuf {
        self.dir().join(format!("{name}.{extension}"))
    }

    fn dir(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }

    /// Returns the names of the files with this extension.
    pub(super) fn names(&self, extension: &str) -> BTreeSet<String> {
        let paths = fs::read_dir(self.dir()).into_iter().flatten().flatten().map(|it| it.path());
        let paths = paths.filter(|path| path.extension().is_some_and(|it| it == extension));
        paths.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned())).collect()
    }

    /// Returns whether the socket of a supervisor was deleted, alone or with the data directory.
    pub(super) fn lacks_socket(&self, name: &str) -> bool {
        let found = fs::symlink_metadata(self.path(name, SOCKET));
        found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// Returns whether `path`, by which it was opened, now leads to another folder. One that was
    /// only moved is not replaced: its node may start again in the new place.
    pub(super) fn is_replaced(&self, path: &Path) -> bool {
        let (Ok(own), Ok(found)) = (self.0.metadata(), fs::metadata(path)) else { return false };
        (own.dev(), own.ino()) != (found.dev(), found.ino())
    }

    pub(super) fn write(&self, name: &str, extension: &str, bytes: &[u8]) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(self.path(name, extension))?;
        file.write_all(bytes)?;
        Ok(file)
    }

    pub(super) fn remove(&self, name: &str, extension: &str) {
        if let Err(error) = fs::remove_file(self.path(name, extension))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(name, extension, %error, "cannot delete a file of a supervisor");
        }
    }

    /// Makes the names of the files durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    /// Removes socket and key of a supervisor.
    pub(super) fn forget(&self, name: &str) {
        self.remove(name, SOCKET);
        self.remove(name, KEY);
    }

    pub(super) fn save_access(&self, name: &str, access: &Access) -> io::Result<()> {
        self.write(name, KEY, &serde_json::to_vec(access)?).map(drop)
    }

    pub(super) fn access(&self, name: &str) -> Option<Access> {
        serde_json::from_slice(&fs::read(self.path(name, KEY)).ok()?).ok()
    }

    /// Writes and syncs a result, completely or not at all.
    pub(super) fn save_result(&self, execution: ExecutionId, result: &RunResult) -> io::Result<()> {
        let name = execution.to_string();
        let written = self.write(&name, PARTIAL, &encode(result)).and_then(|file| file.sync_all());
        written
            .and_then(|()| fs::rename(self.path(&name, PARTIAL), self.path(&name, RESULT)))
            .and_then(|()| self.sync())
            .inspect_err(|_| self.remove(&name, PARTIAL))
    }

    pub(super) fn result(&self, execution: ExecutionId) -> io::Result<RunResult> {
        let bytes = fs::read(self.path(&execution.to_string(), RESULT))?;
        decode("result", &bytes).map_err(io::Error::other)
    }
}
