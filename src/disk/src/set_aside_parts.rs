//! Finds the parts that belong to the data that a node has set aside: [`places`].
//!
//! A node that starts before a volume is mounted sets aside the empty mount point, and the files
//! stay on the volume. A later start with the volume sets those aside too, under the name of the
//! next incarnation. So the owner in the segments decides which log belongs to a `node.json`.

use std::io;

use cronclave_core::codec::log::{SegmentNumber, survey_segment};
use cronclave_core::id::NodeId;

use super::atomic_renames::place;
use super::files::{self, SEGMENT};
use super::fs::DiskPath;
use super::names::{LOG_DIR, PARTS};
use super::node_file::read_node;
use super::{log_files, replaced_data};

/// Returns the node whose `node.json` is in `set`.
fn node_of(dir: &DiskPath, set: &str) -> Option<NodeId> {
    Some(read_node(&dir.join(set)).ok()??.id)
}

/// Returns the node that has written the newest readable segment of `set`, or of the log in use.
fn log_owner(dir: &DiskPath, set: Option<&str>) -> Option<NodeId> {
    let log = dir.join(place(dir, LOG_DIR, set));
    files::list(&log, SEGMENT).ok()?.into_keys().rev().map(SegmentNumber).find_map(|number| {
        let bytes = log_files::read_segment(&log, number).ok()?;
        Some(survey_segment(number, &bytes, None, |_, _, _| ()).header?.node)
    })
}

/// Returns the set whose node has written the log of `set`, or the log in use.
pub(super) fn owner_of_log(dir: &DiskPath, set: Option<&str>) -> io::Result<Option<String>> {
    let Some(owner) = log_owner(dir, set) else { return Ok(None) };
    Ok(replaced_data::sets(dir)?.into_iter().find(|it| node_of(dir, it) == Some(owner)))
}

fn has_files(dir: &DiskPath) -> bool {
    dir.list().is_ok_and(|all| all.iter().any(|it| !it.is_dir()))
}

/// A part, with the set that has it; `None` if it is among the files in use.
pub(super) type PartIn = (&'static str, Option<String>);

/// Returns where each part of the node in `set` is. The inner error says why some cannot come back.
pub(super) fn places(dir: &DiskPath, set: &str) -> io::Result<Result<Vec<PartIn>, String>> {
    let others = replaced_data::sets(dir)?.into_iter().map(Some);
    let mut candidates = [Some(set.to_owned()), None].into_iter().chain(others);
    let node = node_of(dir, set);
    let log_in = candidates.find(|it| node.is_some() && log_owner(dir, it.as_deref()) == node);
    let mut found = Vec::new();
    for part in PARTS {
        let (beside, own) = (dir.join(set).join(part), dir.join(place(dir, part, Some(set))));
        let was_not_mounted = beside.is_dir() && dir.join(part).is_volume();
        let is_log_elsewhere = log_in.as_ref().is_some_and(|it| it.as_deref() != Some(set));
        if was_not_mounted && has_files(&beside) && !has_files(&own) && !is_log_elsewhere {
            return Ok(Err(format!(
                "{} has become a volume, to which {} cannot be renamed: move its files to {} first",
                dir.join(part).display(),
                beside.display(),
                own.display()
            )));
        }
        // A node that has got as far as its log has a directory for it.
        if part == LOG_DIR
            && node.is_some()
            && log_in.is_none()
            && !own.exists()
            && !beside.exists()
            && !dir.join(part).is_volume()
        {
            return Ok(Err(format!(
                "the log of {set} was on a volume, which is not mounted at {}: mount it first",
                dir.join(part).display()
            )));
        }
        let is_with_log = part == LOG_DIR || (was_not_mounted && !has_files(&own));
        found.push(match &log_in {
            Some(log_in) if is_with_log => (part, log_in.clone()),
            Some(_) | None => (part, Some(set.to_owned())),
        });
    }
    Ok(Ok(found))
}
