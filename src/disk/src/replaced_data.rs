//! Old data of a node whose disk was set back, kept for the operator.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use cronclave_core::id::{Boot, Incarnation};

use super::files;

/// Number of directories that are kept, so that a disk that is set back repeatedly does not fill
/// up.
const KEPT_MAX: usize = 3;

const PREFIX: &str = "replaced-";

/// Returns the name of the directory for the data of an incarnation that ended in this boot.
pub(super) fn name(boot: Boot, incarnation: Incarnation) -> String {
    format!("{PREFIX}{boot}-{incarnation}")
}

/// Removes the oldest directories, so that [`KEPT_MAX`] remain. `newest` always stays.
///
/// # Errors
/// If the data directory cannot be read, or a directory cannot be removed.
pub(super) fn forget_oldest(dir: &Path, newest: &str) -> io::Result<()> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(|error| files::at(dir, error))? {
        let entry = entry.map_err(|error| files::at(dir, error))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(PREFIX) && name != newest {
            let path = entry.path();
            let changed = entry.metadata().and_then(|metadata| metadata.modified());
            found.push((changed.map_err(|error| files::at(&path, error))?, path));
        }
    }
    found.sort();
    let surplus = (found.len() + 1).saturating_sub(KEPT_MAX);
    for (_, path) in found.into_iter().take(surplus) {
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(files::at(&path, error));
            }
            Ok(()) | Err(_) => {
                tracing::warn!(path = %path.display(), "removed the old data of this node");
            }
        }
    }
    Ok(())
}
