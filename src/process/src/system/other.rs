//! The [system](super) on Windows. What cannot be done safely there is refused.

use std::fs::{File, Metadata};
use std::io;
use std::path::Path;
use std::process::{Command, exit};

/// Returns the name of this machine; empty if it has none.
pub fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}

/// Returns the number of columns that a console has at least.
pub fn terminal_columns() -> Option<u16> {
    Some(80)
}

/// Does not read a secret from the terminal, which would show it.
///
/// # Errors
/// Always.
pub fn read_hidden_line() -> io::Result<String> {
    Err(unsupported("hide what is typed: pass the value through a pipe"))
}

/// Returns nothing: files have no owner and mode of the kind that cron checks.
pub fn owner_mode_links(_file: &Metadata) -> Option<(u32, u32, u64)> {
    None
}

/// Creates no file for a key. Only nodes need one.
///
/// # Errors
/// Always.
pub fn create_private_file(_path: &Path) -> io::Result<File> {
    Err(unsupported("keep a file from other users"))
}

/// Gives `file` the permissions of another file.
///
/// # Errors
/// If this process may not do that.
pub fn copy_access(from: &Metadata, file: &File) -> io::Result<()> {
    file.set_permissions(from.permissions())
}

/// Creates no directory for keys. Only nodes need one.
///
/// # Errors
/// Always.
pub fn create_private_dir(_path: &Path) -> io::Result<()> {
    Err(unsupported("keep a directory from other users"))
}

/// Runs a program, and ends this process with its exit code. Returns only if it does not start.
pub fn replace_process(command: &mut Command) -> io::Error {
    match command.status() {
        Ok(status) => exit(status.code().unwrap_or(1)),
        Err(error) => error,
    }
}

/// Returns nothing: a console needs the conversion of text that only the standard library does.
pub(crate) fn stderr_file() -> Option<File> {
    None
}

fn unsupported(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("on this system, cronclave cannot {what}"))
}
