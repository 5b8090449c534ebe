//! The threads of a node that wait for a hanging volume: [`Blocked`].
//!
//! The code of the storage decides which threads these are, by the files that it uses. A simulated
//! operation cannot wait, so the piece of work that has called it runs to its end. But the node
//! gets nothing that it has reported from that operation on, and the thread gets no more work.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, channel};

use cronclave_core::node::io::Input;
use cronclave_core::node::repair_io::{RepairEvent, StorageWork};
use cronclave_disk::fs::MemoryFs;

use super::Sim;

/// A thread of the storage beside that of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Thread {
    History,
    Scrubber,
    Snapshots,
    Build,
}

/// The blocked threads of a node, and what they report when they continue.
#[derive(Debug, Default)]
pub(super) struct Blocked {
    threads: BTreeSet<Thread>,
    held: Vec<Input>,
}

impl Blocked {
    /// Returns whether `thread` waits.
    pub(super) fn has(&self, thread: Thread) -> bool {
        self.threads.contains(&thread)
    }

    /// Returns whether any thread waits.
    pub(super) fn has_any(&self) -> bool {
        !self.threads.is_empty()
    }

    /// Notes that `thread` waits.
    pub(super) fn add(&mut self, thread: Thread) {
        self.threads.insert(thread);
    }

    /// Does `work` on `thread`, which is blocked afterwards if it has met a hanging volume.
    pub(super) fn run<T>(&mut self, thread: Thread, fs: &MemoryFs, work: impl FnOnce() -> T) -> T {
        // The checkers read files too.
        fs.take_blocked();
        let result = work();
        if fs.take_blocked() {
            self.add(thread);
        }
        result
    }

    /// Returns the reports that were sent before their thread has blocked, and holds the others.
    pub(super) fn receive(&mut self, reports: &Reports) -> Vec<Input> {
        let mut sent = Vec::new();
        for (input, is_held) in reports.0.try_iter() {
            match (&input, is_held) {
                (_, true) => self.held.push(input),
                // Work that has taken no time is not worth a turn of the node.
                (Input::Repair(RepairEvent::Ended(work)), false)
                    if take_begin(&mut sent, *work) => {}
                (_, false) => sent.push(input),
            }
        }
        sent
    }
}

/// Removes the report that `work` has begun from `inputs`. Returns whether it was there.
fn take_begin(inputs: &mut Vec<Input>, work: StorageWork) -> bool {
    let is_begin = |it: &Input| matches!(it, Input::Repair(RepairEvent::Began(of)) if *of == work);
    inputs.iter().rposition(is_begin).map(|place| inputs.remove(place)).is_some()
}

/// The reports of the threads, each with whether its thread had blocked before.
pub(super) struct Reports(Receiver<(Input, bool)>);

impl Reports {
    /// Returns the reports of the threads that use `fs`, and the function that sends one.
    pub(super) fn new(fs: &MemoryFs) -> (Self, impl Fn(Input) + Clone + use<>) {
        let ((sender, receiver), fs) = (channel(), fs.clone());
        (Self(receiver), move |input| drop(sender.send((input, fs.has_blocked()))))
    }
}

impl Sim {
    /// Gives the node a result of `thread`, as soon as that does not wait.
    pub(super) fn give_result(&mut self, index: usize, thread: Thread, input: Input) {
        let Some(host) = &mut self.machines[index].host else { return };
        match host.archive.blocked.has(thread) {
            true => host.archive.blocked.held.push(input),
            false => self.give(index, input),
        }
    }

    /// Lets the blocked threads of a machine continue.
    pub(super) fn unblock(&mut self, index: usize) {
        let Some(host) = &mut self.machines[index].host else { return };
        let Blocked { threads, held } = std::mem::take(&mut host.archive.blocked);
        if !threads.is_empty() {
            self.give_reports(index, held);
            self.work_on(index);
            self.continue_history(index);
        }
    }
}
