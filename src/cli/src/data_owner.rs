//! Gives the files that root creates in a data directory to the account of its node: [`AsOwner`].

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use cronclave_process::exit::ExitError;
use nix::unistd::{Gid, Uid, setfsgid, setfsuid};
use rustix::thread::{capabilities, set_capabilities};

/// Returns the user and group of a data directory, if this process is root and that user is not.
/// A node writes `node.json` itself, whereas the directory can be a volume that belongs to root.
pub(crate) fn other_owner(dir: &Path) -> Option<(Uid, Gid)> {
    let file = std::path::absolute(dir.join("node.json")).ok()?;
    let about = file.ancestors().find_map(|path| path.metadata().ok())?;
    (Uid::effective().is_root() && about.uid() != 0)
        .then(|| (about.uid().into(), about.gid().into()))
}

/// While this exists, new files of this thread belong to the owner of a data directory. They do so
/// from their creation on, so a command that is interrupted leaves none of root either.
pub(crate) struct AsOwner(Uid, Gid);

impl AsOwner {
    /// Returns `None` if there is nothing to change.
    pub(crate) fn of(dir: &Path) -> Result<Option<Self>, ExitError> {
        let Some((user, group)) = other_owner(dir) else { return Ok(None) };
        let rights = capabilities(None);
        let before = Self(setfsuid(user), setfsgid(group));
        // Only a second call shows a failure. The change has dropped root's access to all files,
        // which a copy in a place such as /root needs.
        if (setfsuid(user), setfsgid(group)) == (user, group)
            && rights.and_then(|rights| set_capabilities(None, rights)).is_ok()
        {
            return Ok(Some(before));
        }
        Err(ExitError::Environment(format!(
            "{} belongs to the user {user}, who could not open files of root: run this command as \
             that user",
            dir.display()
        )))
    }
}

impl Drop for AsOwner {
    fn drop(&mut self) {
        setfsuid(self.0);
        setfsgid(self.1);
    }
}
