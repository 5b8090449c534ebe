//! The file of the [`StartRecord`]: a [`Mark`] in its first line, and an execution in each other.
//!
//! An agent writes it anew at its start, and its supervisor appends each execution before it starts
//! that. The file is not synced, which would add a second sync to each start. So it counts only in
//! the same boot of the machine, where the page cache has all of it.
//!
//! **Invariants**
//! - Only the next start of the same node reads the file. One in between may not have kept it.
//! - Whoever starts an execution that the file lacks has removed the file before.

use std::fmt::Write as _;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};

use cronclave_base::id::Boot;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::start_record::StartRecord;
use serde::{Deserialize, Serialize};

use super::folder::{Folder, PARTIAL, STARTS};
use crate::execution_notes::system;

const NAME: &str = "node";

/// Says for which boot of a machine, and which start of a node, the file is complete.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Mark(String);

impl Mark {
    /// Returns the mark of a start of the node; `None` if the system does not name its boot.
    pub(super) fn of(node: &str, boot: Boot) -> Option<Self> {
        let system = Some(system()).filter(|it| !it.is_empty())?;
        Some(Self(format!("{system} {node} {boot}")))
    }
}

/// Returns the record, if the file has this mark and is whole. Blocks.
pub(super) fn read(folder: &Folder, mark: &Mark) -> Option<StartRecord> {
    let text = fs::read_to_string(folder.path(NAME, STARTS)).ok()?;
    let mut lines = text.strip_suffix('\n')?.lines();
    lines.next().filter(|first| *first == mark.0)?;
    lines.try_fold(StartRecord::default(), |mut record, line| {
        record.add(line.parse().ok()?);
        Some(record)
    })
}

/// Replaces the file, completely or not at all. Blocks.
pub(super) fn write(folder: &Folder, mark: &Mark, record: &StartRecord) -> io::Result<File> {
    let text = format!("{}\n{}", mark.0, lines(record.ids()));
    let file = folder.write(NAME, PARTIAL, text.as_bytes())?;
    fs::rename(folder.path(NAME, PARTIAL), folder.path(NAME, STARTS)).map(|()| file)
}

/// Removes the file, so that executions can start without it. Blocks.
pub(super) fn give_up(folder: &Folder, mark: &Mark) -> Result<(), String> {
    match fs::remove_file(folder.path(NAME, STARTS)) {
        Err(error) if read(folder, mark).is_some() => {
            Err(format!("cannot record its start in the data directory: {error}"))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn lines(ids: impl Iterator<Item = ExecutionId>) -> String {
    ids.fold(String::new(), |mut text, id| {
        // Writing to a text does not fail.
        let _ = writeln!(text, "{id}");
        text
    })
}

/// The file as a supervisor has it. All its functions block.
#[derive(Debug)]
pub(super) struct Recorder {
    folder: Folder,
    mark: Mark,
    /// The open file with its content, and the number of lines since it was written anew.
    open: Option<(File, StartRecord, usize)>,
}

impl Recorder {
    pub(super) fn open(folder: Folder, mark: Mark) -> Self {
        let open = read(&folder, &mark).and_then(|record| {
            let file = OpenOptions::new().append(true).open(folder.path(NAME, STARTS)).ok()?;
            Some((file, record, 0))
        });
        Self { folder, mark, open }
    }

    /// Adds executions, or gives the file up.
    ///
    /// # Errors
    /// Returns the reason if these executions must not start.
    pub(super) fn add(&mut self, ids: &[ExecutionId]) -> Result<(), String> {
        if let Some((file, record, appended)) = &mut self.open {
            ids.iter().for_each(|id| record.add(*id));
            *appended += ids.len();
            let written = match *appended > StartRecord::LEN_MAX {
                true => {
                    write(&self.folder, &self.mark, record).map(|it| (*file, *appended) = (it, 0))
                }
                false => file.write_all(lines(ids.iter().copied()).as_bytes()),
            };
            let Err(error) = written else { return Ok(()) };
            tracing::warn!(%error, "cannot record starts: a crash of the agent may lose more runs");
            self.open = None;
        }
        give_up(&self.folder, &self.mark)
    }
}

#[cfg(test)]
mod tests {
    use cronclave_base::id::LogIndex;

    use super::*;

    fn id(claim: usize) -> ExecutionId {
        ExecutionId { claim: LogIndex(claim as u64), slot: 0 }
    }

    #[test]
    fn the_file_proves_only_what_is_complete_and_stays_small() {
        let dir = tempfile::tempdir().unwrap();
        let folder = Folder::open(dir.path()).unwrap();
        let mark = Mark::of("a", Boot(3)).unwrap();
        write(&folder, &mark, &StartRecord::default()).unwrap();
        let mut recorder = Recorder::open(folder.clone(), mark.clone());
        for thousand in 0..40 {
            recorder.add(&Vec::from_iter((0..1_000).map(|it| id(thousand * 1_000 + it)))).unwrap();
        }
        let record = read(&folder, &mark).unwrap();
        assert_eq!([0, 39_999, 40_000].map(|it| record.lacks(id(it))), [false, false, true]);
        let text = fs::read_to_string(folder.path(NAME, STARTS)).unwrap();
        assert!(text.lines().count() <= 2 * StartRecord::LEN_MAX + 1);
        assert_eq!(read(&folder, &Mark::of("a", Boot(4)).unwrap()), None);
        fs::write(folder.path(NAME, STARTS), text.trim_end()).unwrap();
        assert_eq!(read(&folder, &mark), None, "its last write was cut short");
    }

    #[test]
    fn a_write_that_fails_removes_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, mark) = (Folder::open(dir.path()).unwrap(), Mark::of("a", Boot(3)).unwrap());
        write(&folder, &mark, &StartRecord::default()).unwrap();
        let mut recorder = Recorder::open(folder.clone(), mark.clone());
        recorder.open.as_mut().unwrap().0 = File::options().write(true).open("/dev/full").unwrap();
        assert_eq!(recorder.add(&[id(1)]), Ok(()));
        assert_eq!(read(&folder, &mark), None);
    }
}
