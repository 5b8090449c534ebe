//! The notes about commands, as slots in one file for each agent or supervisor: [`ProcessTable`].
//!
//! Writing a slot costs far less than creating and deleting a file. The name of a table begins with
//! the boot ID of the system. The table consists of records that end with a checksum. The first one
//! has the number of slots. Each slot has the fields of a [`Leader`] as numbers, or only zeros.
//!
//! **Invariants**
//! - No record crosses a page, so a process that is killed has written all of it or nothing.
//! - Only its owner writes a table, and holds a lock on it. A table without an owner is deleted
//!   once none of its process groups is left, and a damaged one only after [`DAMAGED_KEPT`].
//! - A damaged record names no process, and [`read`] reports damage and truncation. A slot that was
//!   overwritten with zeros, or a table that was deleted, cannot be told from no note.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _};
use cronclave_base::id::LogIndex;
use cronclave_schedule::id::ExecutionId;
use nix::errno::Errno;
use nix::sys::signal::killpg;
use nix::unistd::Pid;
use ring::digest::{SHA256, digest};

use super::{Leader, create, system};

/// Extension of the files.
const EXTENSION: &str = "processes";

/// Extension of a table that is being created.
const NEW: &str = "new";

/// Extension of an empty file, whose time says when the table of that name was found damaged.
const DAMAGED: &str = "damaged";

/// How long a damaged table without an owner is kept. Meanwhile the agent reports its executions,
/// and has to see that their notes may be missing.
const DAMAGED_KEPT: Duration = Duration::from_secs(3_600);

const RECORD_LEN: usize = 32;

/// Bytes of a record before its checksum.
const FIELDS_LEN: usize = 28;

/// Bytes of a start time, which are enough for thousands of years.
const START_LEN: usize = 6;

type Record = [u8; RECORD_LEN];

const EMPTY: Record = [0; RECORD_LEN];

/// The table of this process.
#[derive(Debug)]
pub(super) struct ProcessTable {
    file: File,
    path: PathBuf,
    /// Never locked during a file operation, which may hang.
    slots: Mutex<Slots>,
}

/// The numbers of the slots, from 1.
#[derive(Debug, Default)]
struct Slots {
    /// The slot and the process group of each execution.
    used: BTreeMap<ExecutionId, (u64, i32)>,
    /// Free slots that still have the note of an ended process group.
    stale: Vec<u64>,
    empty: Vec<u64>,
    count: u64,
}

/// The notes in the tables of this boot of the system.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) leaders: BTreeMap<ExecutionId, Leader>,
    /// Whether notes may be missing, because a table is damaged or cannot be read.
    pub(super) is_incomplete: bool,
}

impl ProcessTable {
    /// Creates an empty table in `dir`, and deletes those that are of no use any more. Blocks.
    pub(super) fn create(dir: &Path) -> io::Result<Self> {
        tables(dir).for_each(|path| drop(remove_if_useless(&path)));
        let markers = files(dir, NEW).chain(files(dir, DAMAGED));
        markers.filter(|path| !is_of_this_boot(path)).for_each(|path| drop(fs::remove_file(path)));
        let name = format!("{}.{:016x}", system(), rand::random::<u64>());
        let path = dir.join(format!("{name}.{NEW}"));
        let mut table = Self { file: create(&path)?, path, slots: Mutex::default() };
        // Where files cannot be locked, no other process deletes the table either.
        let _ = table.file.lock();
        table.write(0, &head(0))?;
        let path = dir.join(format!("{name}.{EXTENSION}"));
        fs::rename(&table.path, &path)?;
        table.path = path;
        Ok(table)
    }

    fn slots(&self) -> MutexGuard<'_, Slots> {
        self.slots.lock().expect("no holder of this lock panics")
    }

    fn write(&self, number: u64, record: &Record) -> io::Result<()> {
        self.file.write_all_at(record, number * RECORD_LEN as u64)
    }

    /// Writes the first process of an execution, in place of an earlier one. Blocks.
    pub(super) fn insert(&self, execution: ExecutionId, leader: &Leader) -> io::Result<()> {
        let (slot, is_new) = {
            let Slots { used, stale, empty, count } = &mut *self.slots();
            let own = used.get(&execution).map(|(slot, _)| *slot);
            let known = own.or_else(|| stale.pop()).or_else(|| empty.pop());
            *count += u64::from(known.is_none());
            let slot = known.unwrap_or(*count);
            used.insert(execution, (slot, leader.id));
            (slot, known.is_none())
        };
        self.write(slot, &encode(execution, leader))?;
        // After the slot, so that the table never has fewer slots than its head says.
        if is_new { self.write(0, &head(slot)) } else { Ok(()) }
    }

    /// Empties the slot of an execution. Returns whether it had one. Blocks.
    pub(super) fn remove(&self, execution: ExecutionId) -> io::Result<bool> {
        let Some((slot, _)) = self.slots().used.remove(&execution) else { return Ok(false) };
        self.empty(slot).map(|()| true)
    }

    /// Frees the slot of an execution without a write, if its process group is gone. Returns
    /// whether it did. The note stays until the next one replaces it, or [`Self::empty_stale`].
    pub(super) fn release(&self, execution: ExecutionId) -> bool {
        let Slots { used, stale, .. } = &mut *self.slots();
        match used.get(&execution) {
            Some(&(slot, group)) if !exists(group) => stale.push(slot),
            Some(_) | None => return false,
        }
        used.remove(&execution).is_some()
    }

    /// Empties the slots that were released, before their IDs belong to other processes. Blocks.
    pub(super) fn empty_stale(&self) -> io::Result<()> {
        let stale = std::mem::take(&mut self.slots().stale);
        let written: Vec<_> = stale.into_iter().map(|slot| self.empty(slot)).collect();
        written.into_iter().collect()
    }

    fn empty(&self, slot: u64) -> io::Result<()> {
        let written = self.write(slot, &EMPTY);
        // Only now, or the zeros could replace the next note in this slot.
        self.slots().empty.push(slot);
        written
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

/// Creates a damaged table, in place of notes that cannot be read. Blocks.
pub(super) fn create_damaged(dir: &Path) -> io::Result<()> {
    create(&dir.join(format!("{}.missing.{EXTENSION}", system()))).map(drop)
}

/// Returns whether a process group still has members.
pub(super) fn exists(group: i32) -> bool {
    killpg(Pid::from_raw(group), None) != Err(Errno::ESRCH)
}

/// Returns the notes in all tables of `dir`. Blocks.
pub(super) fn read(dir: &Path) -> Contents {
    let all: Vec<Contents> = tables(dir).map(|path| read_table(&path)).collect();
    let is_incomplete = all.iter().any(|table| table.is_incomplete);
    let mut notes = Vec::from_iter(all.into_iter().flat_map(|table| table.leaders));
    // A new cluster uses the IDs of executions again, and the latest note counts.
    notes.sort_by_key(|(_, leader)| leader.start);
    let mut leaders = BTreeMap::new();
    leaders.extend(notes);
    Contents { leaders, is_incomplete }
}

fn tables(dir: &Path) -> impl Iterator<Item = PathBuf> {
    files(dir, EXTENSION)
}

fn files(dir: &Path, extension: &'static str) -> impl Iterator<Item = PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(move |path| path.extension().is_some_and(|it| it == extension))
}

fn remove_if_useless(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    file.try_lock()?;
    if !is_of_this_boot(path) {
        return fs::remove_file(path);
    }
    let contents = parse(&fs::read(path)?);
    if contents.leaders.values().any(|leader| exists(leader.id)) {
        return Ok(());
    }
    if contents.is_incomplete {
        let marker = path.with_extension(DAMAGED);
        let Ok(found) = fs::metadata(&marker) else { return create(&marker).map(drop) };
        if found.modified()?.elapsed().unwrap_or_default() < DAMAGED_KEPT {
            return Ok(());
        }
        tracing::warn!(?path, "deleting a damaged list of processes: some may still be running");
        fs::remove_file(marker)?;
    }
    fs::remove_file(path)
}

fn is_of_this_boot(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.and_then(|name| name.split('.').next()) == Some(system())
}

fn read_table(path: &Path) -> Contents {
    if !is_of_this_boot(path) {
        return Contents::default();
    }
    let read = || match fs::read(path) {
        Ok(bytes) => parse(&bytes),
        Err(error) => Contents {
            leaders: BTreeMap::new(),
            is_incomplete: error.kind() != io::ErrorKind::NotFound,
        },
    };
    // A record that its owner writes at this moment may look damaged.
    let contents = Some(read()).filter(|it| !it.is_incomplete).unwrap_or_else(read);
    if contents.is_incomplete {
        tracing::warn!(
            ?path,
            "a list of processes is damaged or cannot be read: check whether processes of lost \
             executions are still running"
        );
    }
    contents
}

fn parse(table: &[u8]) -> Contents {
    let (records, rest) = table.as_chunks();
    let (head, slots) = records.split_first().unwrap_or((&EMPTY, &[]));
    let count = fields(head).map(|mut fields| fields.get_u64_le());
    let is_whole = rest.is_empty() && count.is_some_and(|count| count <= slots.len() as u64);
    let notes = Vec::from_iter(slots.iter().filter(|slot| **slot != EMPTY).map(decode));
    let is_incomplete = !is_whole || notes.contains(&None);
    Contents { leaders: notes.into_iter().flatten().collect(), is_incomplete }
}

/// Returns a record with the fields that `fill` writes, and their checksum.
fn record(fill: impl FnOnce(&mut [u8])) -> Record {
    let mut record = EMPTY;
    let (fields, checksum) = record.split_at_mut(FIELDS_LEN);
    fill(fields);
    checksum.copy_from_slice(&digest(&SHA256, fields).as_ref()[..RECORD_LEN - FIELDS_LEN]);
    record
}

/// Returns the fields of a record, unless it is damaged.
fn fields(record: &Record) -> Option<&[u8]> {
    let (fields, checksum) = record.split_at(FIELDS_LEN);
    digest(&SHA256, fields).as_ref().starts_with(checksum).then_some(fields)
}

fn head(count: u64) -> Record {
    record(|mut fields| fields.put_u64_le(count))
}

fn encode(execution: ExecutionId, leader: &Leader) -> Record {
    record(|mut fields| {
        fields.put_u64_le(execution.claim.0);
        fields.put_u32_le(execution.slot);
        fields.put_i32_le(leader.id);
        fields.put_i32_le(leader.session);
        fields.put_uint_le(leader.start, START_LEN);
        fields.put_u8(leader.start_margin);
        fields.put_u8(leader.waits_for_output.into());
    })
}

fn decode(slot: &Record) -> Option<(ExecutionId, Leader)> {
    let mut rest = fields(slot)?;
    let execution = ExecutionId { claim: LogIndex(rest.get_u64_le()), slot: rest.get_u32_le() };
    let (id, session, start) = (rest.get_i32_le(), rest.get_i32_le(), rest.get_uint_le(START_LEN));
    let (start_margin, waits_for_output) = (rest.get_u8(), rest.get_u8() != 0);
    let system = system().to_owned();
    let leader = Leader { id, session, start, start_margin, system, waits_for_output };
    (id > 1).then_some((execution, leader))
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt as _;
    use std::process::Command;

    use super::*;

    fn id(claim: u64) -> ExecutionId {
        ExecutionId { claim: LogIndex(claim), slot: 3 }
    }

    /// Returns a process that does not exist: Linux has no IDs that are so large.
    fn ended(start: u64) -> Leader {
        let system = system().to_owned();
        Leader { id: i32::MAX, session: 7, start, start_margin: 2, system, waits_for_output: false }
    }

    fn whole<const N: usize>(notes: [(ExecutionId, Leader); N]) -> Contents {
        Contents { leaders: notes.into(), is_incomplete: false }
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
        assert!(!table.release(id(100)), "its process group exists");
        assert_eq!(table.file.metadata().unwrap().len(), 3 * RECORD_LEN as u64);
        let path = table.path.clone();
        drop(table);

        let next = ProcessTable::create(dir).unwrap();
        assert_eq!(read(dir), whole([(id(100), leader)]));

        child.kill().and_then(|()| child.wait()).unwrap();
        // A process that another test starts holds the lock for a moment.
        let is_gone = (0..100).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            drop(ProcessTable::create(dir).unwrap());
            !path.exists()
        });
        assert!(is_gone);
        assert_eq!(Vec::from_iter(tables(dir)), std::slice::from_ref(&next.path), "it is in use");
    }

    #[test]
    fn a_released_slot_is_used_again_or_emptied() {
        let dir = tempfile::tempdir().unwrap();
        let table = ProcessTable::create(dir.path()).unwrap();
        for claim in 1..=2 {
            table.insert(id(claim), &ended(claim)).unwrap();
        }
        assert_eq!([1, 2, 2].map(|claim| table.release(id(claim))), [true, true, false]);
        table.insert(id(3), &ended(3)).unwrap();
        assert_eq!(read(dir.path()), whole([(id(1), ended(1)), (id(3), ended(3))]));
        table.empty_stale().unwrap();
        assert_eq!(read(dir.path()), whole([(id(3), ended(3))]));
    }

    #[test]
    fn each_flipped_bit_and_each_truncation_is_noticed_and_invents_no_note() {
        let dir = tempfile::tempdir().unwrap();
        let table = ProcessTable::create(dir.path()).unwrap();
        for claim in 1..=3 {
            table.insert(id(claim), &ended(claim)).unwrap();
        }
        table.remove(id(2)).unwrap();
        let bytes = fs::read(&table.path).unwrap();
        let good = whole([(id(1), ended(1)), (id(3), ended(3))]);
        assert_eq!(parse(&bytes), good);
        let check = |damaged: &[u8]| {
            let Contents { leaders, is_incomplete } = parse(damaged);
            assert!(is_incomplete, "{damaged:?}");
            assert!(leaders.iter().all(|(id, leader)| good.leaders.get(id) == Some(leader)));
            leaders.len()
        };
        for bit in 0..8 * bytes.len() {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(check(&damaged) >= 1, "the other notes still count");
        }
        for len in 0..bytes.len() {
            assert_eq!(check(&bytes[..len]), usize::from(len >= 2 * RECORD_LEN));
        }
        assert_eq!(check(&vec![0; bytes.len()]), 0);
    }

    #[test]
    fn a_damaged_table_without_an_owner_is_reported_for_an_hour() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(format!("{}.1.{EXTENSION}", system()));
        fs::write(&path, [head(1), [7; RECORD_LEN]].concat()).unwrap();
        for _ in 0..2 {
            drop(ProcessTable::create(dir.path()).unwrap());
            assert!(read(dir.path()).is_incomplete);
        }
        let found = std::time::SystemTime::now() - 2 * DAMAGED_KEPT;
        File::open(path.with_extension(DAMAGED)).unwrap().set_modified(found).unwrap();
        // A process that another test starts holds the lock for a moment.
        let is_gone = (0..100).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            drop(ProcessTable::create(dir.path()).unwrap());
            !path.exists()
        });
        assert!(is_gone);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_table_of_another_boot_does_not_count_and_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let [full, cut] = ["a.1", "a.2"].map(|it| dir.path().join(format!("{it}.{EXTENSION}")));
        fs::write(&full, [head(1), encode(id(1), &ended(1))].concat()).unwrap();
        fs::write(&cut, "").unwrap();
        let new = dir.path().join(format!("a.3.{NEW}"));
        fs::write(&new, "").unwrap();
        assert_eq!(read(dir.path()), whole([]));
        let _table = ProcessTable::create(dir.path()).unwrap();
        assert!(!full.exists() && !cut.exists() && !new.exists());
    }
}
