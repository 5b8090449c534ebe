//! The log of a machine and the thread that writes it: one write after the other, each synced
//! before the next, with the duration and the faults of the disk. After a failed sync the data is
//! lost, but the next start can still read it. Reads of old entries take time too.

use std::collections::VecDeque;
use std::time::Duration;

use cronclave_consensus::codec::memory_reader::MemoryReader;
use cronclave_consensus::consensus::{BootOptions, LogRead};
use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::history::store::Store;
use cronclave_core::id::WriteId;
use cronclave_core::node::config::NodeConfig;
use cronclave_core::node::io::Input;
use cronclave_core::node::{BootError, Node};
use cronclave_core::time::Mono;

use super::{Event, Sim};
use crate::check::observations::Observation;

/// Bytes that a disk reads in a microsecond, unless it is slow.
const READ_RATE: u64 = 200;

/// Interval at which a read looks whether its disk still hangs.
const HANG_POLL: Duration = Duration::from_millis(100);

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
#[derive(Debug, Default)]
pub(super) struct Writer {
    queue: VecDeque<Write>,
    /// The entries that the node of a server can read back.
    pub(super) readable: Option<MemoryReader>,
    /// The current write and its number on the machine. A seal has no id.
    current: Option<(Option<WriteId>, u64)>,
    /// Whether a sync is in progress.
    is_syncing: bool,
    /// Whether the node knows that the disk is full.
    told_full: bool,
    is_sealed: bool,
    /// Whether the node knows that a sync failed. It must stop then.
    pub(super) has_failed: bool,
    /// Whether the current or the last write removes the end of the log.
    cuts: bool,
    /// End of the last write.
    done_at: Mono,
    /// When the current write began, or found the disk full.
    begun_at: Mono,
}

impl Writer {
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

    /// Returns whether the end of the log was just removed, or is about to be.
    pub(super) fn has_cut(&self) -> bool {
        self.cuts
    }
}

impl Sim {
    /// Boots a node from its repaired log. Returns it with what it can read of that log.
    pub(super) fn boot_node(
        &mut self,
        index: usize,
        config: NodeConfig,
        recovered: &Recovered,
    ) -> Result<(Node, Option<MemoryReader>), BootError> {
        let machine = &self.machines[index];
        // A disk that confirms writes too early would still show them to readers.
        let is_read = machine.config.is_server() && !self.layer.completes_early();
        let readable = is_read.then(|| MemoryReader::open(&machine.disk));
        let (history, now) =
            (machine.store.as_ref().and_then(Store::upto), machine.clock.now(self.now));
        let log = readable.as_ref().map(MemoryReader::reader);
        let options = BootOptions::default().replaying_through(history).with_log(log);
        Ok((Node::boot_with(config, self.draws.boot.any(), recovered, options, now)?, readable))
    }

    /// Begins a read of old entries. It takes as long as a sync, and longer with each byte.
    pub(super) fn read_log(&mut self, index: usize, read: LogRead) {
        let machine = &self.machines[index];
        let (life, slow) = (machine.life, machine.disk_faults.slow.max(1));
        let takes =
            self.draws.disk.span(self.options.sync) + Duration::from_micros(read.bytes / READ_RATE);
        self.after(takes * slow, Event::LogRead { host: index, life, read: Box::new(read) });
    }

    pub(super) fn on_log_read(&mut self, index: usize, read: Box<LogRead>) {
        let (life, hangs) = (self.machines[index].life, self.machines[index].disk_faults.hangs);
        match hangs {
            true => self.after(HANG_POLL, Event::LogRead { host: index, life, read }),
            false => self.give(index, Input::LogRead(read.perform())),
        }
    }

    pub(super) fn persist(&mut self, index: usize, write: WriteId, records: Vec<Record>) {
        let records = self.layer.records(records);
        self.tell_removals(index, &records);
        self.check_stop(index, &records);
        if self.layer.completes_early() {
            self.give(index, Input::Persisted { write });
        }
        let machine = &mut self.machines[index];
        machine.write_last += 1;
        let number = machine.write_last;
        self.see(&Observation::Written { host: index, write: number, records: &records });
        self.check_doubt(index, &records);
        if let Some(host) = &mut self.machines[index].host {
            host.writer.queue.push_back(Write { write, number, records });
        }
        self.write_next(index);
    }

    /// Begins the next write, if there is one and the disk is free.
    pub(super) fn write_next(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let disk_faults = machine.disk_faults;
        let Some(host) = &mut machine.host else { return };
        let writer = &mut host.writer;
        if writer.current.is_some() || writer.queue.is_empty() {
            return;
        }
        if disk_faults.is_full {
            if !writer.told_full {
                (writer.told_full, writer.begun_at) = (true, self.now);
                let reason = "no space is left on a simulated disk".to_owned();
                self.give(index, Input::DiskFull { reason });
            }
            return;
        }
        let Some(Write { write, number, records }) = writer.queue.pop_front() else { return };
        writer.current = Some((Some(write), number));
        (writer.is_sealed, writer.begun_at) = (false, self.now);
        writer.cuts = records.iter().any(|record| matches!(record, Record::Truncate { .. }));
        let was_full = std::mem::take(&mut writer.told_full);
        if let Err(error) = machine.disk.write(&records, None) {
            let reason = error.to_string();
            return self.give(index, Input::DiskFailed { reason });
        }
        if !self.aims.waiting.is_empty() && machine.disk.pending() > 1 {
            machine.disk.step();
        }
        if was_full {
            self.give(index, Input::DiskFree);
        }
        self.sync_next(index);
    }

    /// Applies records that need no sync. Then begins the next sync, or ends the write.
    fn sync_next(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        // An aim can also strike between the steps that need no sync of a segment.
        if self.aims.waiting.is_empty() {
            machine.disk.run_to_sync();
        }
        // Even a group without steps waits for a disk that hangs.
        if machine.disk.pending() == 0 && !machine.disk_faults.hangs {
            return self.end_write(index);
        }
        let life = machine.life;
        if let Some(host) = &mut machine.host {
            host.writer.is_syncing = true;
        }
        let slow = machine.disk_faults.slow.max(1);
        let takes = self.draws.disk.span(self.options.sync) * slow;
        self.after(takes, Event::Synced { host: index, life });
    }

    pub(super) fn on_synced(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        if machine.disk_faults.hangs || !host.writer.is_syncing {
            // It ends when the disk works again.
            return;
        }
        host.writer.is_syncing = false;
        if machine.disk_faults.fails_sync {
            machine.fail_sync(&mut self.draws.crash);
            return self.report_failed_sync(index, "the log");
        }
        machine.disk.step();
        self.sync_next(index);
    }

    /// A sync has failed. As in production, that is final for any file: the node has to halt.
    pub(super) fn report_failed_sync(&mut self, index: usize, file: &str) {
        if let Some(host) = &mut self.machines[index].host {
            host.writer.has_failed = true;
        }
        self.give(
            index,
            Input::DiskFailed { reason: format!("a simulated sync of {file} failed") },
        );
    }

    fn end_write(&mut self, index: usize) {
        let now = self.now;
        let machine = &mut self.machines[index];
        let life = machine.life;
        let Some(host) = &mut machine.host else { return };
        let Some((write, number)) = host.writer.current.take() else { return };
        host.writer.done_at = now;
        host.writer.is_sealed = write.is_none();
        if let Some(readable) = &host.writer.readable {
            readable.follow(&machine.disk);
        }
        machine.follow_log();
        if let Some(write) = write {
            self.see(&Observation::Synced { host: index, write: number });
            if !self.layer.completes_early() {
                self.give(index, Input::Persisted { write });
            }
            self.after(SEAL_AFTER, Event::Seal { host: index, life });
        }
        self.write_next(index);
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
        if !is_idle || writer.is_sealed || idle_for < SEAL_AFTER || machine.disk_faults.is_full {
            return;
        }
        writer.current = Some((None, number));
        machine.disk.seal();
        self.sync_next(index);
    }

    /// The disk works again: continues what was waiting.
    pub(super) fn disk_is_well(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let life = machine.life;
        let Some(host) = &mut machine.host else { return };
        if host.writer.is_syncing {
            self.after(Duration::from_micros(1), Event::Synced { host: index, life });
        }
        self.write_next(index);
        self.work_on(index);
        self.archive_on(index);
    }
}
