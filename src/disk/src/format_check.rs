//! Rejects a directory that a newer version has written, before anything in it is changed.
//!
//! A newer version increases the format of `node.json` together with that of any other file, so
//! checking `node.json` would be enough. The other files are checked as well, because a file may
//! have been restored or moved here.

use cronclave_core::codec::log::{LOG_FORMAT, newer_format};
use cronclave_core::codec::snapshot;
use cronclave_core::codec::snapshot::SnapshotDamage;

use super::error::DataDirError;
use super::files::SEGMENT;
use super::fs::DiskPath;
use super::names::{LOG_DIR, SNAPSHOT_DIR};
use super::node_file::read_node;
use super::snapshot_files::SNAPSHOT;
use super::{atomic_renames, files};

/// More bytes than the header of any file with its own format has.
const START_LEN: u64 = 256;

/// Fails if a file in the data directory `path` has a newer format. Damage is not reported here,
/// but when the files are read.
///
/// # Errors
/// [`DataDirError::NewerFormat`], or if a file cannot be read.
pub(super) fn check(path: &DiskPath) -> Result<(), DataDirError> {
    atomic_renames::check(path)?;
    match read_node(path) {
        Ok(_) | Err(DataDirError::Damaged { .. }) => {}
        Err(error) => return Err(error),
    }
    let newer_snapshot = |start: &[u8]| match snapshot::Header::decode(start) {
        Err(SnapshotDamage::NewerFormat(found)) => Some(found),
        Ok(_) | Err(_) => None,
    };
    check_files(&path.join(LOG_DIR), SEGMENT, LOG_FORMAT, newer_format)?;
    check_files(&path.join(SNAPSHOT_DIR), SNAPSHOT, snapshot::FORMAT, newer_snapshot)
}

fn check_files(
    dir: &DiskPath,
    extension: &str,
    known: u32,
    newer: impl Fn(&[u8]) -> Option<u32>,
) -> Result<(), DataDirError> {
    if !dir.is_dir() {
        return Ok(());
    }
    for path in files::list(dir, extension).map_err(DataDirError::Io)?.into_values() {
        let start =
            files::read_start(&path, START_LEN).map_err(DataDirError::Io)?.unwrap_or_default();
        if let Some(found) = newer(&start) {
            let (found, known) = (found.into(), known.into());
            return Err(DataDirError::NewerFormat { path: path.to_path_buf(), found, known });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use cronclave_core::id::{Boot, ClusterId, Incarnation, NodeId, NodeName};

    use super::super::node_file::write_node;
    use super::*;

    /// Returns the path of a file that the first version has written. It never changes, and every
    /// later version can read it.
    fn golden(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/golden/v1").join(name)
    }

    #[test]
    fn node_files_of_format_1_are_read_and_written_as_format_2() {
        let cluster = Some(ClusterId(0xcd91_01a9_3d43_ea15));
        for (file, cluster, joins, boot) in
            [("node.json", cluster, None, 7), ("node-joins.json", None, cluster, 0)]
        {
            let dir = tempfile::tempdir().unwrap();
            let dir = dir.path();
            fs::copy(golden(file), dir.join("node.json")).unwrap();
            let node = read_node(&DiskPath::real(dir)).unwrap().unwrap();
            assert_eq!(node.name, NodeName::new("alpha").unwrap());
            assert_eq!(node.id, NodeId(0x6f6d_0f92_83e5_925a));
            assert_eq!(node.incarnation, Incarnation(0x5b0c_6a1f_0e0b_9a11));
            assert_eq!((node.cluster, node.joins, node.boot), (cluster, joins, Boot(boot)));
            write_node(&DiskPath::real(dir), &node).unwrap();
            let written = fs::read_to_string(dir.join("node.json")).unwrap();
            let written = written.split(",\n  \"checksum").next().unwrap().to_owned() + "\n}\n";
            let version = concat!("\"version\": \"", env!("CARGO_PKG_VERSION"), "\"");
            let written = written
                .replace(version, "\"version\": \"0.1.0\"")
                .replace("\"format\": 2", "\"format\": 1");
            assert_eq!(written, fs::read_to_string(golden(file)).unwrap());
        }
    }

    #[test]
    fn the_first_versions_list_of_renames_is_carried_out() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        fs::create_dir_all(dir.join("log")).unwrap();
        fs::create_dir_all(dir.join("stage.tmp/log")).unwrap();
        fs::write(dir.join("stage.tmp/log/new"), "").unwrap();
        fs::copy(golden("moves.json"), dir.join("moves.json")).unwrap();
        atomic_renames::finish(&DiskPath::real(dir)).unwrap();
        assert!(dir.join("damaged-1/log").is_dir() && dir.join("log/new").is_file());
        assert!(!dir.join("moves.json").exists());
    }
}
