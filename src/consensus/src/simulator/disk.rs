//! The files of a server in their real formats, beside a model of what they have to hold.

use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::ops::Range;

use bytes::Bytes;

use super::fixtures::{Chance, keep};
use super::setup::{Choices, Setup};
use crate::codec::log::Owner;
use crate::codec::memory_disk::MemoryDisk;
use crate::codec::memory_reader::MemoryReader;
use crate::codec::memory_snapshots::MemorySnapshots;
use crate::codec::record::{Record, Recovered};
use crate::codec::snapshot::{History, SnapshotFile};
use crate::codec::startup::{Contents, StoredNode};
use crate::codec::superblock::SuperblockWriter;
use crate::codec::{decode, encode};
use crate::id::{Boot, LogIndex, NodeId, WriteId};
use crate::membership::Pledge;
use crate::raft::{LogId, SnapshotDone, SnapshotTask, TaskId, Work};
use crate::time::{Mono, TICK};

/// Bits of [`Disk::held`].
pub(crate) const LOG: u8 = 1;
pub(crate) const BUILDS: u8 = 2;
pub(crate) const TRANSFERS: u8 = 4;

pub(crate) struct Disk {
    pub(super) log: MemoryDisk,
    pub(super) readable: Option<MemoryReader>,
    pub(super) snapshots: MemorySnapshots,
    contents: Contents,
    superblock: Option<SuperblockWriter>,
    /// The log as of the last confirmed write.
    pub(super) synced: Recovered,
    pub(super) writing: Option<(WriteId, Vec<Record>)>,
    /// The earliest time at which that write completes.
    pub(super) sync_at: Mono,
    pub(super) pledge: Option<Pledge>,
    /// Tasks with snapshot files, each with the earliest time at which it completes.
    pub(crate) tasks: VecDeque<(Mono, TaskId, SnapshotTask)>,
    /// Reads of old entries, and slow entries to apply. They are held together with transfers.
    pub(super) work: VecDeque<Work>,
    pub(super) open: BTreeSet<SnapshotFile>,
    /// The kinds of work that complete only when a step says so.
    pub(crate) held: u8,
    pub(super) is_full: bool,
    /// Selects how the next chunk of a snapshot fails.
    pub(crate) bad_chunk: Option<usize>,
    /// Whether synced data was changed or deleted since the last start.
    is_damaged: bool,
}

/// The synced files of a server at some moment.
#[derive(Clone, Debug)]
pub struct DiskCopy {
    pub(super) id: NodeId,
    log: MemoryDisk,
    snapshots: MemorySnapshots,
    contents: Contents,
    synced: Recovered,
}

/// Returns what stays of each unsynced sector: nothing, all, some sectors, or parts of some.
pub(super) fn kept(how: usize, chance: &mut Chance) -> impl FnMut(usize) -> Range<usize> {
    move |len| match how {
        0 => 0..0,
        2 if chance.below(2) == 0 => 0..0,
        3 if chance.below(2) == 0 => 0..chance.below(len as u64 + 1) as usize,
        _ => 0..len,
    }
}

fn is_same(a: &Recovered, b: &Recovered) -> bool {
    (&a.vote, &a.entries, &a.checkpoint, &a.locals)
        == (&b.vote, &b.entries, &b.checkpoint, &b.locals)
}

impl Disk {
    pub(super) fn new(node: NodeId, setup: &Setup) -> Self {
        Self {
            log: MemoryDisk::new(node)
                .with_segment_len(setup.segment_len)
                .with_sector_len(setup.sector_len),
            readable: None,
            snapshots: MemorySnapshots::default(),
            contents: Contents { leaves_entries: true, ..Contents::default() },
            superblock: None,
            synced: Recovered::default(),
            writing: None,
            sync_at: Mono::ZERO,
            pledge: None,
            tasks: VecDeque::new(),
            work: VecDeque::new(),
            open: BTreeSet::new(),
            held: 0,
            is_full: false,
            bad_chunk: None,
            is_damaged: false,
        }
    }

    /// Begins a write. Some get a record of the application, which shares the log.
    pub(super) fn write(&mut self, write: WriteId, mut records: Vec<Record>) {
        match write.0 % 8 {
            2 => records.push(Record::Local(encode(&write.0))),
            5 => records.push(Record::Checkpoint(encode(&write.0))),
            7 => self.log.seal(),
            _ => {}
        }
        self.log.write(&records, None).expect("log: the engine's records are refused");
        assert!(self.writing.replace((write, records)).is_none(), "log: two writes at once");
    }

    /// Completes the write that is under way, and returns it.
    pub(super) fn sync(&mut self) -> Option<(WriteId, Vec<Record>)> {
        let (write, records) = self.writing.take()?;
        self.log.finish();
        self.readable.as_ref()?.follow(&self.log);
        records.iter().for_each(|record| keep(&mut self.synced, record.clone()));
        if records.iter().any(|it| matches!(it, Record::Truncate { .. } | Record::Reset { .. })) {
            self.log.set_snapshot(self.snapshots.newest());
            let is_right = self.log.read().is_ok_and(|it| is_same(&it.recovered, &self.synced));
            assert!(is_right, "recovery: a start would find another log than was written");
        }
        let (writer, file) = (self.superblock.as_mut()?, self.contents.superblock.as_mut()?);
        if let Some(change) = writer.follow(self.log.writer(), 0) {
            file[change.at..][..change.bytes.len()].copy_from_slice(&change.bytes);
            writer.on_synced();
        }
        Some((write, records))
    }

    /// Returns the next time after `now` at which some work can complete.
    pub(super) fn next_completion(&self, now: Mono) -> Option<Mono> {
        let read = (!self.work.is_empty() && self.held & TRANSFERS == 0).then_some(now + TICK);
        let others = self.tasks.iter().map(|it| it.0).chain([self.sync_at]);
        others.filter(|at| *at > now).chain(read).min()
    }

    /// Takes the next task of these kinds. Only a build can be overtaken.
    pub(super) fn next_task(&mut self, kinds: u8, now: Mono) -> Option<(TaskId, SnapshotTask)> {
        let is_build = |task: &SnapshotTask| matches!(task, SnapshotTask::Build(_));
        let at = self.tasks.iter().position(|it| !is_build(&it.2) || kinds & BUILDS != 0)?;
        let (due, _, task) = &self.tasks[at];
        if *due > now || !is_build(task) && kinds & TRANSFERS == 0 {
            return None;
        }
        self.tasks.remove(at).map(|(_, id, task)| (id, task))
    }

    pub(super) fn perform(&mut self, mut task: SnapshotTask, chunk: usize) -> Option<SnapshotDone> {
        let mut is_chunk = false;
        if let SnapshotTask::Read { file, len, .. } = &mut task {
            (*len, is_chunk) = (chunk.min(*len), *len > 0);
            self.open.insert(*file);
            if is_chunk && self.bad_chunk.take().is_some() {
                return Some(SnapshotDone::Read(None));
            }
        } else if let SnapshotTask::Close { file } = &task {
            self.open.remove(file);
        } else if let SnapshotTask::Receive { data, .. } = &mut task
            && let Some(at) = self.bad_chunk.take()
        {
            if at % 8 == 0 {
                return Some(SnapshotDone::Received(Err("the disk is full".to_owned())));
            }
            let mut bytes = data.to_vec();
            bytes[at * data.len() / 256] ^= 4;
            *data = bytes.into();
        }
        let newest = |files: &MemorySnapshots| files.newest().map(|it| it.index());
        let before = newest(&self.snapshots);
        let history = History { upto: before, blocks: vec![Bytes::from_static(b"history")] };
        let done = task.perform(&mut self.snapshots, &history);
        assert!(newest(&self.snapshots) >= before, "snapshots: an older one replaces the newest");
        self.synced.snapshot = self.snapshots.newest();
        let is_gone = is_chunk && done == Some(SnapshotDone::Read(None));
        assert!(!is_gone, "snapshots: a file vanishes while it is being sent");
        done
    }

    /// Changes or deletes a file of a stopped server.
    pub(super) fn damage(&mut self, choices: &mut Choices, chance: &mut Chance) {
        let segments: Vec<_> = self.log.segments().collect();
        let Some((last, end)) = self.log.end().filter(|_| !segments.is_empty()) else { return };
        let (how, (segment, len)) = (choices.below(16), choices.of(&segments));
        let at = chance.below(len as u64 + 1) as usize;
        self.is_damaged = true;
        match how {
            0 => self.contents.node = None,
            1 => self.contents.superblock = None,
            2 => self.snapshots = MemorySnapshots::default(),
            3 | 4 => self.log.replace_file(segment, None),
            5 | 6 => {
                self.log.replace_file(segment, self.log.file(segment).map(|it| it[..at].to_vec()));
            }
            7..10 => self.log.rot(segment, at, 1),
            _ => self.log.rot(last, end.saturating_sub(1 + chance.below(40)) as usize, 1),
        }
    }

    /// Replaces the log files of a stopped server by ones that hold [`Disk::synced`].
    pub(super) fn rewrite(&mut self, node: NodeId, setup: &Setup) {
        let Recovered { vote, committed, purged, entries, checkpoint, locals, doubt, .. } =
            self.synced.clone();
        let purge = |body: Bytes| {
            let last: LogId = decode("log id", &body).expect("the engine has written it");
            Record::Purge { upto: LogIndex(last.index), body }
        };
        let entry = |(index, term, body)| Record::Entry { index, term, body };
        let mut records = Vec::from_iter(vote.map(Record::Vote));
        records.extend(purged.map(purge));
        records.extend(entries.into_iter().map(entry));
        records.extend(committed.map(Record::Committed));
        records.extend(checkpoint.map(Record::Checkpoint));
        records.extend(locals.into_iter().map(Record::Local));
        records.extend(doubt.map(Record::Doubt));
        self.log = Self::new(node, setup).log;
        self.log.write(&records, None).expect("the edited records are a log");
        self.log.finish();
        // The superblock describes the files that were replaced.
        self.contents.node.iter_mut().for_each(|node| node.has_superblock = false);
        (self.contents.superblock, self.writing) = (None, None);
    }

    pub(super) fn copy(&self, id: NodeId) -> DiskCopy {
        let (mut log, snapshots) = (self.log.clone(), self.snapshots.clone());
        log.crash(|_| 0..0);
        DiskCopy {
            id,
            log,
            snapshots,
            contents: self.contents.clone(),
            synced: self.synced.clone(),
        }
    }

    /// Replaces the files of a stopped server.
    pub(super) fn restore(&mut self, copy: &DiskCopy) {
        let DiskCopy { log, snapshots, contents, synced, .. } = copy.clone();
        (self.log, self.snapshots, self.contents) = (log, snapshots, contents);
        (self.synced, self.writing) = (synced, None);
    }

    /// Recovers the log into [`Disk::synced`]. Returns whether damage has cost its last write, or
    /// `None` if the server must not start.
    pub(super) fn recover(&mut self, node: NodeId, boot: Boot) -> Option<bool> {
        self.snapshots.crash();
        (self.tasks, self.open, self.is_full, self.sync_at) = Default::default();
        self.contents.segments = self.log.segments().map(|it| (it.0, it.1 as u64)).collect();
        let file = |number| Bytes::copy_from_slice(self.log.file(number).unwrap_or_default());
        let (limits, load) = (self.log.writer().limits(), |it| Ok::<_, Infallible>(file(it)));
        if !self.contents.is_empty()
            && let Ok(Err(error)) = self.contents.examine(limits, load, self.snapshots.newest())
        {
            assert!(self.is_damaged, "recovery: an undamaged disk is refused: {error}");
            return None;
        }
        self.log.set_snapshot(self.snapshots.newest());
        let found = self.log.recover().expect("the log was examined");
        self.readable = Some(MemoryReader::open(&self.log));
        self.work.clear();
        let mut is_whole = is_same(&found, &self.synced);
        let mut has_vote = self.synced.vote == found.vote;
        for record in self.writing.take().into_iter().flat_map(|(_, records)| records) {
            keep(&mut self.synced, record);
            is_whole |= is_same(&found, &self.synced);
            has_vote |= self.synced.vote == found.vote;
        }
        let is_excused = std::mem::take(&mut self.is_damaged) && found.doubt.is_some() && has_vote;
        assert!(is_whole || is_excused, "recovery: {node:?} starts with another log than it wrote");
        let (writer, file) = SuperblockWriter::new(self.log.writer(), boot, 0);
        let stored = StoredNode::new(Owner { node, cluster: None }, boot);
        self.contents.node.insert(stored).has_superblock = true;
        (self.superblock, self.contents.superblock) = (Some(writer), Some(file));
        self.synced = found;
        Some(!is_whole)
    }
}
