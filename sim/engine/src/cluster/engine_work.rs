//! Plays the threads that do the [`Work`] of the Raft engine, and lets time pass for it.

use std::time::Duration;

use cronclave_consensus::raft::{Work, WorkKind};
use cronclave_core::node::io::Input;

use super::{Event, Sim};
use crate::plan::{Part, Range};

/// Bytes that a disk reads in a microsecond, unless it is slow.
const READ_RATE: u64 = 200;

/// Interval at which a read looks whether its disk still hangs.
const HANG_POLL: Duration = Duration::from_millis(100);

/// Time to apply a large change. At its upper end it is that of 100,000 jobs, and spans elections.
const APPLY: Range = Range { from: 1_000, to: 700_000 };

impl Sim {
    /// Begins the work. A read takes as long as a sync, and longer with each byte.
    pub(super) fn begin_work(&mut self, index: usize, work: Work) {
        let machine = &self.machines[index];
        let (life, slow) = (machine.life, machine.disk_faults.slow.max(1));
        let takes = if let WorkKind::ReadLog { bytes, .. } = work.kind {
            (self.draws.disk.span(self.options.sync) + Duration::from_micros(bytes / READ_RATE))
                * slow
        } else {
            self.draws.disk.span(APPLY)
        };
        self.after(takes, Event::Work { host: index, life, work: Box::new(work) });
    }

    pub(super) fn end_work(&mut self, index: usize, work: Box<Work>) {
        let machine = &self.machines[index];
        let (life, hangs) = (machine.life, machine.disk_faults.hangs_in(Part::Log));
        match hangs && matches!(work.kind, WorkKind::ReadLog { .. }) {
            true => self.after(HANG_POLL, Event::Work { host: index, life, work }),
            false => self.give(index, Input::WorkDone(work.perform())),
        }
    }
}
