//! Folders in the data directory that an earlier account of the node has created: [`set_aside`].
//!
//! A container can get another user ID and keep its volume. A folder that the new account can use,
//! as through its group, stays as it is: each file in it is closed to others by itself.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::unistd::Uid;
use rustix::fs::{Access, AtFlags, CWD, accessat};

/// Makes room for a new folder if another account owns this one and has closed it. Returns whether
/// files were set aside with it, which the node cannot read. Blocks.
pub(super) fn set_aside(folder: &Path) -> bool {
    let Ok(found) = fs::symlink_metadata(folder) else { return false };
    let all = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
    let is_closed = accessat(CWD, folder, all, AtFlags::EACCESS) == Err(rustix::io::Errno::ACCESS);
    let is_foreign = found.is_dir() && found.uid() != Uid::effective().as_raw();
    if !(is_foreign && is_closed) || fs::remove_dir(folder).is_ok() {
        return false;
    }
    // Like the removal of an empty folder, this needs only the permission for its parent.
    let aside = folder.with_extension(format!("old-{}", found.ino()));
    let moved = fs::rename(folder, &aside);
    match &moved {
        Ok(()) => tracing::warn!(
            ?folder,
            ?aside,
            "moved a folder of another account aside: delete it when its runs have ended"
        ),
        Err(error) => tracing::warn!(
            ?folder,
            %error,
            "cannot use a folder of another account: give it to the account of this node"
        ),
    }
    moved.is_ok()
}
