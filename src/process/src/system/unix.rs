//! The [system](super) on Linux and macOS.

use std::fs::{DirBuilder, File, Metadata, OpenOptions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcgetwinsize, tcsetattr};

/// Returns the name of this machine; empty if it has none.
pub fn host_name() -> String {
    nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns the number of columns of the terminal at standard error.
pub fn terminal_columns() -> Option<u16> {
    tcgetwinsize(io::stderr()).ok().map(|size| size.ws_col)
}

/// Reads a line from the terminal at standard input, which does not show it.
///
/// # Errors
/// If there is no such terminal, or it cannot be read.
pub fn read_hidden_line() -> io::Result<String> {
    let (input, mut line) = (io::stdin(), String::new());
    let before = tcgetattr(&input)?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&input, OptionalActions::Flush, &silent)?;
    let read = input.read_line(&mut line);
    tcsetattr(&input, OptionalActions::Flush, &before)?;
    read.map(|_| line)
}

/// Returns the user id of a file's owner, its permission bits, and its number of hard links.
pub fn owner_mode_links(file: &Metadata) -> Option<(u32, u32, u64)> {
    Some((file.uid(), file.mode() & 0o7777, file.nlink()))
}

/// Opens an empty file for writing. If it is new, only its owner may read it.
///
/// # Errors
/// If it cannot be created.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Gives `file` the owner and the permissions of another file.
///
/// # Errors
/// If this process may not do that.
pub fn copy_access(from: &Metadata, file: &File) -> io::Result<()> {
    fchown(file, Some(from.uid()), Some(from.gid()))?;
    file.set_permissions(from.permissions())
}

/// Creates a directory and those above it, for their owner only.
///
/// # Errors
/// If one cannot be created.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Replaces this process by a program. Returns only if that fails.
pub fn replace_process(command: &mut Command) -> io::Error {
    command.exec()
}

/// Returns standard error as a file of its own.
pub(crate) fn stderr_file() -> Option<File> {
    io::stderr().as_fd().try_clone_to_owned().ok().map(File::from)
}
