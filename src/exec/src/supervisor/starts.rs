//! The file of the [`StartRecord`]: a [`Mark`], an execution in each further line, and a checksum.
//!
//! A supervisor keeps the record in memory, and writes the file once, when it can get no further
//! execution. So the file has no earlier state in which it lacks a start. Whatever a file system
//! loses, and whenever it is copied, the file is complete or proves nothing, and it needs no sync.
//!
//! **Invariants**
//! - Only the next start of the same node reads the file. One in between may not have kept it.
//! - An agent that goes on without that supervisor removes the file durably before its next start.

use std::fmt::Write as _;
use std::path::Path;
use std::{fs, io};

use cronclave_base::id::Boot;
use cronclave_scheduler::dispatch::start_record::StartRecord;
use serde::{Deserialize, Serialize};

use super::folder::{Folder, STARTS};
use crate::server_calls::mark as checksum;

const NAME: &str = "node";

/// The first line of the file, which says for which start of a node it is complete.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Mark(String);

impl Mark {
    pub(super) fn of(node: &str, boot: Boot) -> Self {
        Self(format!("complete {node} {boot}\n"))
    }
}

/// Returns the record, if the file has this mark and is whole. Blocks.
pub(super) fn read(folder: &Folder, mark: &Mark) -> Option<StartRecord> {
    let text = fs::read_to_string(folder.path(NAME, STARTS)).ok()?;
    let (content, sum) = text.split_at(text.rfind('\n')? + 1);
    if sum != checksum(content) {
        return None;
    }
    content.strip_prefix(&mark.0)?.lines().try_fold(StartRecord::default(), |mut record, line| {
        record.add(line.parse().ok()?);
        Some(record)
    })
}

/// Writes a record to which nothing will be added. Blocks.
pub(super) fn write(folder: &Folder, mark: &Mark, record: &StartRecord) -> io::Result<()> {
    let content = record.ids().fold(mark.0.clone(), |mut text, id| {
        // Writing to a text does not fail.
        let _ = writeln!(text, "{id}");
        text
    });
    // The earlier file may belong to another account.
    folder.remove(NAME, STARTS);
    folder.write(NAME, STARTS, format!("{content}{}", checksum(&content)).as_bytes()).map(drop)
}

/// Removes the file durably if it may have this mark, so that executions can start that it lacks.
/// Blocks.
pub(super) fn withdraw(folder: &Path, mark: &Mark) -> io::Result<()> {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    let read = Folder::open(folder).and_then(|it| Ok((fs::read(it.path(NAME, STARTS))?, it)));
    match read {
        Ok((text, folder)) if text.starts_with(mark.0.as_bytes()) => {
            fs::remove_file(folder.path(NAME, STARTS)).and_then(|()| folder.sync())
        }
        // A supervisor has the account of its agent.
        Err(error) if ![NotFound, NotADirectory, PermissionDenied].contains(&error.kind()) => {
            Err(error)
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use cronclave_base::id::LogIndex;
    use cronclave_schedule::id::ExecutionId;

    use super::*;

    #[test]
    fn only_the_whole_file_of_the_right_start_proves_something() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, mark) = (Folder::open(dir.path()).unwrap(), Mark::of("a", Boot(3)));
        let mut record = StartRecord::default();
        (10..13).for_each(|claim| record.add(ExecutionId { claim: LogIndex(claim), slot: 0 }));
        write(&folder, &mark, &record).unwrap();
        assert_eq!(read(&folder, &Mark::of("a", Boot(4))), None);
        withdraw(dir.path(), &Mark::of("a", Boot(4))).unwrap();
        assert_eq!(read(&folder, &mark), Some(record));
        let whole = fs::read(folder.path(NAME, STARTS)).unwrap();
        withdraw(dir.path(), &mark).unwrap();
        assert_eq!(read(&folder, &mark), None);
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 1;
            for damaged in [&whole[..at], &changed] {
                fs::write(folder.path(NAME, STARTS), damaged).unwrap();
                assert_eq!(read(&folder, &mark), None, "{damaged:?}");
            }
        }
    }
}
