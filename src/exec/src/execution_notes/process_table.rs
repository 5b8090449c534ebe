//! The notes about commands, as slots in one file for each agent or supervisor: [`ProcessTable`].
//!
//! Writing a slot costs far less than creating and deleting a file. The table begins with the
//! boot ID of the system. Each slot has the fields of a [`Leader`] as numbers, or only zeros.
//!
//! **Invariants**
//! - No slot crosses a page, so a process that is killed has written all of it or nothing.
//! - Only its owner writes a table, and holds a lock on it. A table without an owner is deleted
//!   once none of its process groups is left.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use bytes::{Buf as _, BufMut as _};
use cronclave_base::id::LogIndex;
use cronclave_schedule::id::ExecutionId;
use nix::errno::Errno;
use nix::sys::signal::killpg;
use nix::unistd::Pid;

use super::{Leader, create, system};

/// Extension of the files.
const EXTENSION: &str = "processes";

/// Bytes before the first slot: the boot ID, filled up with spaces.
const HEAD_LEN: usize = 64;

const SLOT_LEN: usize = 32;

/// The table of this process. All its functions block.
#[derive(Debug)]
pub(super) struct ProcessTable {
    file: File,
    path: PathBuf,
    /// Never locked during a file operation, which may hang.
    slots: Mutex<Slots>,
}

/// The offsets of the slots.
#[derive(Debug, Default)]
struct Slots {
    used: BTreeMap<ExecutionId, u64>,
    free: Vec<u64>,
    count: usize,
}

impl ProcessTable {
    /// Creates an empty table in `dir`, and deletes those that are of no use any more.
    pub(super) fn create(dir: &Path) -> io::Result<Self> {
        tables(dir).for_each(|path| drop(remove_if_useless(&path)));
        let path = dir.join(format!("{:016x}.{EXTENSION}", rand::random::<u64>()));
        let table = Self { file: create(&path)?, path, slots: Mutex::default() };
        // Where files cannot be locked, no other process deletes the table either.
        let _ = table.file.lock();
        table.file.write_all_at(format!("{:HEAD_LEN$}", system()).as_bytes(), 0)?;
        Ok(table)
    }

    fn slots(&self) -> MutexGuard<'_, Slots> {
        self.slots.lock().expect("no holder of this lock panics")
    }

    /// Writes the first process of an execution, in place of an earlier one.
    pub(super) fn insert(&self, execution: ExecutionId, leader: &Leader) -> io::Result<()> {
        let at = {
            let Slots { used, free, count } = &mut *self.slots();
            let mut new = || {
                *count += 1;
                (HEAD_LEN + (*count - 1) * SLOT_LEN) as u64
            };
            *used.entry(execution).or_insert_with(|| free.pop().unwrap_or_else(&mut new))
        };
        self.file.write_all_at(&encode(execution, leader), at)
    }

    /// Empties the slot of an execution. Returns whether it had one.
    pub(super) fn remove(&self, execution: ExecutionId) -> io::Result<bool> {
        let Some(at) = self.slots().used.remove(&execution) else { return Ok(false) };
        let written = self.file.write_all_at(&[0; SLOT_LEN], at);
        // Only now, or the zeros could replace the next note in this slot.
        self.slots().free.push(at);
        written.map(|()| true)
    }
}

impl Drop for ProcessTable {
    fn drop(&mut self) {
        if self.slots().used.is_empty() {
            // Otherwise the next table in this directory does it.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Returns the notes in all tables of `dir` whose executions are wanted, and whose process groups
/// still exist. Blocks.
pub(super) fn read(
    dir: &Path,
    is_wanted: impl Fn(ExecutionId) -> bool,
) -> Vec<(ExecutionId, Leader)> {
    let contents = tables(dir).filter_map(|path| fs::read(path).ok());
    contents.flat_map(|bytes| living(&bytes, &is_wanted)).collect()
}

fn tables(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|it| it == EXTENSION))
}

fn remove_if_useless(path: &Path) -> io::Result<()> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    file.try_lock()?;
    file.read_to_end(&mut bytes)?;
    // An empty file may belong to a process that is about to lock it.
    match !bytes.is_empty() && living(&bytes, &|_| true).is_empty() {
        true => fs::remove_file(path),
        false => Ok(()),
    }
}

fn living(table: &[u8], is_wanted: &dyn Fn(ExecutionId) -> bool) -> Vec<(ExecutionId, Leader)> {
    let Some((head, slots)) = table.split_at_checked(HEAD_LEN) else { return Vec::new() };
    if head.trim_ascii_end() != system().as_bytes() {
        return Vec::new();
    }
    let notes = slots.as_chunks().0.iter().filter_map(|slot| decode(slot, is_wanted));
    notes
        .filter(|(_, leader)| killpg(Pid::from_raw(leader.id), None) != Err(Errno::ESRCH))
        .collect()
}

fn encode(execution: ExecutionId, leader: &Leader) -> [u8; SLOT_LEN] {
    let mut slot = [0; SLOT_LEN];
    let mut rest = &mut slot[..];
    rest.put_u64_le(execution.claim.0);
    rest.put_u32_le(execution.slot);
    rest.put_i32_le(leader.id);
    rest.put_i32_le(leader.session);
    rest.put_u64_le(leader.start);
    rest.put_u8(leader.waits_for_output.into());
    slot
}

fn decode(
    slot: &[u8; SLOT_LEN],
    is_wanted: &dyn Fn(ExecutionId) -> bool,
) -> Option<(ExecutionId, Leader)> {
    let mut rest = &slot[..];
    let execution = ExecutionId { claim: LogIndex(rest.get_u64_le()), slot: rest.get_u32_le() };
    let (id, session, start) = (rest.get_i32_le(), rest.get_i32_le(), rest.get_u64_le());
    let waits_for_output = rest.get_u8() != 0;
    (id > 1 && is_wanted(execution)).then(|| {
        (execution, Leader { id, session, start, system: system().to_owned(), waits_for_output })
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt as _;
    use std::process::Command;

    use super::*;

    fn id(claim: u64) -> ExecutionId {
        ExecutionId { claim: LogIndex(claim), slot: 3 }
    }

    #[test]
    fn a_note_outlives_its_writer_for_as_long_as_its_processes_do() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let mut child = Command::new("sleep").arg("60").process_group(0).spawn().unwrap();
        let leader = Leader::of(child.id().cast_signed(), true).unwrap();
        let table = ProcessTable::create(dir).unwrap();
        for claim in 1..=100 {
            table.insert(id(claim), &leader).unwrap();
            assert_eq!(table.remove(id(claim - 1)).unwrap(), claim > 1);
        }
        assert_eq!(table.file.metadata().unwrap().len(), (HEAD_LEN + 2 * SLOT_LEN) as u64);
        let path = table.path.clone();
        drop(table);

        let next = ProcessTable::create(dir).unwrap();
        assert_eq!(read(dir, |_| true), [(id(100), leader)]);
        assert_eq!(read(dir, |it| it == id(99)), []);
        let mut of_other_boot = fs::read(&path).unwrap();
        of_other_boot[0] ^= 1;
        assert_eq!(living(&of_other_boot, &|_| true), []);

        child.kill().and_then(|()| child.wait()).unwrap();
        assert_eq!(read(dir, |_| true), []);
        // A process that another test starts holds the lock for a moment.
        let is_gone = (0..100).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(10));
            drop(ProcessTable::create(dir).unwrap());
            !path.exists()
        });
        assert!(is_gone);
        assert_eq!(Vec::from_iter(tables(dir)), std::slice::from_ref(&next.path), "it is in use");
    }
}
