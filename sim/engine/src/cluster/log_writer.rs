//! Plays the thread that writes the log: it performs the steps of the real [`LogFiles`], and lets
//! time pass at each sync.

use std::collections::VecDeque;
use std::fmt::Display;
use std::time::Duration;

use cronclave_core::codec::log::Step;
use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::codec::superblock::SYNC_EVERY;
use cronclave_core::id::{LogIndex, WriteId};
use cronclave_core::node::io::Input;
use cronclave_core::time::Mono;
use cronclave_disk::{LogFiles, WriteError};

use super::{Event, Sim};
use crate::check::coverage::Situation;
use crate::check::observations::Observation;
use crate::plan::Part;

/// An idle log is sealed after this time, as in production.
const SEAL_AFTER: Duration = Duration::from_millis(100);

/// A group of records, and its number on the machine.
#[derive(Debug)]
struct Write {
    write: WriteId,
    number: u64,
    records: Vec<Record>,
}

/// The thread that writes the log.
#[derive(Debug)]
pub(super) struct Writer {
    queue: VecDeque<Write>,
    pub(super) files: LogFiles,
    /// The time of the superblock's last sync, and the number of the last write then.
    pub(super) maintained: (Mono, u64),
    /// The current write and its number on the machine. A seal has no id.
    current: Option<(Option<WriteId>, u64)>,
    /// Whether a sync is in progress.
    is_syncing: bool,
    /// Whether the node knows that the disk is full.
    pub(super) told_full: bool,
    is_sealed: bool,
    /// Whether the node knows that a sync failed. It must stop then.
    pub(super) has_failed: bool,
    /// Whether the current or the last write removes the end of the log.
    cuts: bool,
    /// The first entry of the current or the last write, and whether it has a vote.
    promises: (Option<LogIndex>, bool),
    /// End of the last write.
    done_at: Mono,
    /// When the current write began, or found the disk full.
    begun_at: Mono,
}

impl Writer {
    pub(super) fn new(files: LogFiles, maintained: (Mono, u64)) -> Self {
        Self {
            queue: VecDeque::new(),
            files,
            maintained,
            current: None,
            is_syncing: false,
            told_full: false,
            is_sealed: false,
            has_failed: false,
            cuts: false,
            promises: (None, false),
            done_at: Mono::ZERO,
            begun_at: Mono::ZERO,
        }
    }

    fn run_to_sync(&mut self) -> Result<(), WriteError> {
        while self.files.steps().front().is_some_and(|it| !matches!(it, Step::Sync { .. })) {
            self.files.step()?;
        }
        Ok(())
    }

    /// Returns since when the disk is full, or when the current write has taken `limit`.
    pub(super) fn blocked_since(&self, limit: Duration) -> Option<Mono> {
        if self.told_full {
            Some(self.begun_at)
        } else {
            self.is_writing().then(|| self.begun_at + limit)
        }
    }

    /// Returns whether records are being written.
    pub(super) fn is_writing(&self) -> bool {
        matches!(self.current, Some((Some(_), _)))
    }

    /// Takes the current write out of a log. Its records can be synced while the superblock is not,
    /// and are not acknowledged before that.
    pub(super) fn remove_unacknowledged(&self, log: &mut Recovered) {
        if self.is_writing() {
            let (first, has_vote) = self.promises;
            log.entries.retain(|(index, ..)| first.is_none_or(|first| *index < first));
            log.vote.take_if(|_| has_vote);
        }
    }

    /// Returns whether the end of the log was just removed, or is about to be.
    pub(super) fn has_cut(&self) -> bool {
        self.cuts
    }
}

impl Sim {
    pub(super) fn persist(&mut self, index: usize, write: WriteId, records: Vec<Record>) {
        // A rehearsal starts its processes itself.
        self.machines[index].has_all_starts = self.options.live_restore && self.diverted.is_none();
        let records = self.layer.records(records);
        self.trace_removals(index, &records);
        self.check_stop(index, &records);
        if self.layer.completes_early() {
            self.give(index, Input::Persisted { write });
        }
        let machine = &mut self.machines[index];
        machine.write_last += 1;
        let number = machine.write_last;
        self.see(&Observation::Written { host: index, write: number, records: &records });
        self.check(|it, view, sink| it.protocol.check_doubt(view, sink, index, &records));
        if let Some(host) = &mut self.machines[index].host {
            host.writer.queue.push_back(Write { write, number, records });
        }
        self.write_next(index);
    }

    /// Begins the next write, if there is one and the disk is free.
    fn write_next(&mut self, index: usize) {
        let Some(host) = &mut self.machines[index].host else { return };
        let writer = &mut host.writer;
        if writer.current.is_some() || writer.has_failed {
            return;
        }
        let Some(Write { write, number, records }) = writer.queue.pop_front() else { return };
        writer.current = Some((Some(write), number));
        (writer.is_sealed, writer.begun_at) = (false, self.now);
        writer.cuts = records.iter().any(|record| matches!(record, Record::Truncate { .. }));
        let first = records
            .iter()
            .find_map(|it| if let Record::Entry { index, .. } = it { Some(*index) } else { None });
        writer.promises = (first, records.iter().any(|it| matches!(it, Record::Vote(_))));
        let mut done = writer.files.begin_write(&records);
        if !self.aims.waiting.is_empty() && writer.files.steps().len() > 1 {
            done = done.and_then(|()| writer.files.step());
        }
        self.sync_next(index, done);
    }

    /// Performs the steps that need no sync, unless the last one has failed. Then begins the next
    /// sync, or ends the write.
    fn sync_next(&mut self, index: usize, mut done: Result<(), WriteError>) {
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        let writer = &mut host.writer;
        // An aim can also strike between the steps that need no sync of a segment.
        if self.aims.waiting.is_empty() {
            done = done.and_then(|()| writer.run_to_sync());
        }
        // Even a group without steps waits for a disk that hangs.
        let ends = writer.files.steps().is_empty() && !machine.disk_faults.hangs_in(Part::Log);
        match done.and_then(|()| if ends { writer.files.go_on() } else { Ok(()) }) {
            // The steps of a seal stay queued for the next write.
            Err(WriteError::Full(_)) if !writer.is_writing() => {
                writer.current = None;
                self.write_next(index);
            }
            Err(WriteError::Full(_)) if writer.told_full => {}
            Err(WriteError::Full(reason)) => {
                (writer.told_full, writer.begun_at) = (true, self.now);
                self.give(index, Input::DiskFull { reason });
            }
            Err(error) => self.disk_failed(index, &std::io::Error::from(error)),
            Ok(()) if ends => self.end_write(index),
            Ok(()) => {
                writer.is_syncing = true;
                let (life, slow) = (machine.life, machine.disk_faults.slow.max(1));
                let takes = self.draws.disk.span(self.options.sync) * slow;
                self.after(takes, Event::Synced { host: index, life });
            }
        }
    }

    pub(super) fn on_synced(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        if !host.writer.is_syncing {
            return;
        }
        if machine.disk_faults.hangs_in(Part::Log) {
            // It ends when the disk works again.
            return self.checkers.note(Situation::SyncHung);
        }
        host.writer.is_syncing = false;
        let done = host.writer.files.step();
        self.sync_next(index, done);
    }

    /// A file cannot be written. As in production, that is final: the node has to halt.
    pub(super) fn disk_failed(&mut self, index: usize, error: &dyn Display) {
        self.note_disk_incidents(index);
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        host.writer.has_failed = true;
        // A thread can report its failed sync after the disk has become well.
        let is_sync = error.to_string().ends_with("a simulated sync failed");
        if is_sync || machine.disk_faults.fails_sync || machine.fs.has_dropped_pages() {
            machine.sync_failed = Some(machine.boots);
        }
        if !machine.fs.is_off() {
            if machine.disk_faults.fails_sync {
                self.checkers.note(Situation::SyncFailed);
            }
            self.give(index, Input::DiskFailed { reason: error.to_string() });
        }
    }

    fn end_write(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let life = machine.life;
        let Some(host) = &mut machine.host else { return };
        let Some((write, number)) = host.writer.current.take() else { return };
        host.writer.done_at = self.now;
        host.writer.is_sealed = write.is_none();
        if std::mem::take(&mut host.writer.told_full) {
            self.give(index, Input::DiskFree);
        }
        if let Some(write) = write {
            self.see(&Observation::Synced { host: index, write: number });
            if !self.layer.completes_early() {
                self.give(index, Input::Persisted { write });
            }
            self.after(SEAL_AFTER, Event::Seal { host: index, life });
        }
        self.maintain_log(index);
        self.write_next(index);
    }

    /// Does the work between two writes, if it is due.
    pub(super) fn maintain_log(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        let writer = &mut host.writer;
        if (writer.current.is_some() && !writer.told_full)
            || self.now < writer.maintained.0 + SYNC_EVERY
        {
            return;
        }
        writer.maintained = (self.now, machine.write_last - writer.queue.len() as u64);
        if let Err(WriteError::Failed(error)) =
            writer.files.maintain().and_then(|()| Ok(writer.files.prepare()?))
        {
            self.disk_failed(index, &error);
        }
    }

    /// Seals a log that has been idle.
    pub(super) fn on_seal(&mut self, index: usize) {
        let now = self.now;
        let machine = &mut self.machines[index];
        let number = machine.write_last;
        let Some(host) = &mut machine.host else { return };
        let writer = &mut host.writer;
        let is_idle = writer.current.is_none() && writer.queue.is_empty();
        let idle_for = now.saturating_since(writer.done_at);
        if !is_idle || writer.is_sealed || idle_for < SEAL_AFTER || writer.has_failed {
            return;
        }
        writer.current = Some((None, number));
        writer.files.begin_seal();
        self.sync_next(index, Ok(()));
    }

    /// The disk works again: continues what was waiting.
    pub(super) fn disk_is_well(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let life = machine.life;
        let Some(host) = &mut machine.host else { return };
        if host.writer.is_syncing {
            self.after(Duration::from_micros(1), Event::Synced { host: index, life });
        }
        self.unblock(index);
        self.resume_disk_work(index);
    }

    /// Tries again what has waited for space, or for a file that hung.
    pub(super) fn resume_disk_work(&mut self, index: usize) {
        let Some(host) = &mut self.machines[index].host else { return };
        let waiting = std::mem::take(&mut host.waiting);
        if host.writer.told_full && !host.writer.is_syncing && !host.writer.has_failed {
            self.sync_next(index, Ok(()));
        }
        waiting.into_iter().for_each(|event| self.after(Duration::from_micros(1), event));
        self.archive_on(index);
    }
}
