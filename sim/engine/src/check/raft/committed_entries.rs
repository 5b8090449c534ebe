//! The checker `committed entries immutable`: a committed entry is the same on all servers and is
//! never removed. The commit index and the applied index of a running node never go back. Synced
//! entries survive a crash, and only entries in a durable snapshot are purged.

use cronclave_core::id::{LogIndex, NodeId, Term};

use super::committed_log::CommittedLog;
use super::disks::{Image, Machine, Op, ServerStatus};
use super::log_entries::{Mark, say_entry};
use crate::check::exemptions::Exemption;
use crate::check::violations::{Count, Judge, Verdict, say};

#[derive(Debug)]
pub(crate) struct CommittedEntries {
    count: Count,
    /// The snapshot files that the plan has damaged. A node may start without them.
    pub(crate) damaged_snapshots: Vec<(NodeId, LogIndex)>,
}

impl CommittedEntries {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("committed entries immutable"), damaged_snapshots: Vec::new() }
    }

    /// The status of a server has changed. All entries that it reports as committed are known by
    /// now.
    pub(crate) fn on_status(
        &mut self,
        judge: &mut Judge,
        commits: &CommittedLog,
        (machine, committed_term): (&Machine, Option<Term>),
        before: Option<&ServerStatus>,
    ) {
        let (Some(id), Some(now)) = (machine.id, &machine.status) else { return };
        let (was, had) = before.map_or((None, None), |it| (it.committed, it.applied));
        if now.committed != was {
            self.count.check(judge, now.committed >= was, || {
                let (was, now) = (say(was), say(now.committed));
                format!("the commit index of {id} went back from {was} to {now}")
            });
            // The term comes from the node's own log, which may be ahead of its disk. An equal term
            // means the same entry, and equal entries before it (log matching).
            let committed = now.committed.and_then(|index| commits.at(index));
            if let (Some(has), Some(committed)) = (committed_term, committed) {
                self.count.check(judge, has == committed.term, || {
                    let index = say(now.committed);
                    format!(
                        "{id} committed entry {index} of term {has}, but the committed one is \
                             {committed:?}"
                    )
                });
            }
        }
        if now.applied != had {
            self.count.check(judge, now.applied >= had, || {
                format!(
                    "the applied index of {id} went back from {} to {}",
                    say(had),
                    say(now.applied)
                )
            });
            self.count.check(judge, now.applied <= now.committed, || {
                let (applied, committed) = (say(now.applied), say(now.committed));
                format!("{id} has applied entry {applied}, but its commit index is {committed}")
            });
        }
    }

    fn same(
        &mut self,
        judge: &mut Judge,
        id: NodeId,
        index: LogIndex,
        (has, committed): (Mark, Mark),
    ) {
        self.count.check(judge, has == committed, || {
            format!("{id} has {has:?} as entry {index}, but {committed:?} was committed")
        });
    }

    /// A change of the log is being written to the disk of `machine`, whose image does not have it
    /// yet.
    pub(crate) fn on_written(
        &mut self,
        judge: &mut Judge,
        commits: &CommittedLog,
        machine: &Machine,
        op: &Op,
    ) {
        let Some(id) = machine.id else { return };
        let own = machine.status.as_ref().and_then(|status| status.committed);
        match *op {
            Op::Entry { index, mark } if Some(index) <= own => {
                if let Some(committed) = commits.at(index) {
                    self.same(judge, id, index, (mark, committed));
                }
            }
            Op::Entry { .. } | Op::Vote(_) => {}
            Op::Truncate { from } => {
                // The node's log may be ahead of the disk. What it removed before it learned of the
                // commit reaches the disk later, and is not committed.
                let holds = |index: LogIndex| {
                    machine.written.at(index).is_some_and(|it| commits.at(index) == Some(it))
                };
                let cuts_it = holds(from);
                // It may know the later commits only from a snapshot that is being written. Then a
                // quorum of other servers has these entries.
                let knows_by_log = own.is_some_and(holds);
                self.count.check(judge, Some(from) > own || !cuts_it || !knows_by_log, || {
                    let own = say(own);
                    format!(
                        "{id} removes its log from entry {from} on, but its commit index is {own}"
                    )
                });
            }
            Op::Purge { upto, .. } => {
                let covered = machine.durable.covered;
                self.count.check(judge, Some(upto) <= covered, || {
                    let covered = say(covered);
                    format!("{id} purges up to {upto}, but its durable snapshot ends at {covered}")
                });
            }
            Op::Reset { next } => {
                let covered = machine.durable.covered;
                self.count.check(judge, next.0.checked_sub(1).map(LogIndex) <= covered, || {
                    format!(
                        "{id} resets its log to begin at {next}, but its snapshot ends at {}",
                        say(covered)
                    )
                });
            }
        }
    }

    /// A disk that was not lost is read again. `is_excused` says that a fault explains missing
    /// entries.
    pub(crate) fn on_reread(
        &mut self,
        judge: &mut Judge,
        machine: &Machine,
        image: &Image,
        is_excused: bool,
    ) {
        let Some(id) = machine.id else { return };
        let missing = machine.missing_in(image);
        self.count.check(judge, missing.is_none() || Exemption::LogCut.allows(is_excused), || {
            format!("{id} had synced {}, which is missing on its disk now", say_entry(missing))
        });
        let (had, has) = (machine.durable.covered, image.covered);
        let is_damaged = had.is_some_and(|index| self.damaged_snapshots.contains(&(id, index)));
        self.count.check(
            judge,
            has >= had || Exemption::SnapshotDamaged.allows(is_damaged),
            || {
                format!(
                    "{id} had a durable snapshot up to {}, but now only up to {}",
                    say(had),
                    say(has)
                )
            },
        );
    }

    /// At the end, the disk of a member has the committed entries.
    pub(crate) fn on_end(
        &mut self,
        judge: &mut Judge,
        commits: &CommittedLog,
        id: NodeId,
        log: &Image,
    ) {
        // The log that an installed snapshot replaces is on the disk for one more sync.
        let replaced = log.covered.filter(|last| log.at(*last) != commits.at(*last));
        for (index, has) in log.marks() {
            if let Some(committed) = commits.at(index).filter(|_| Some(index) > replaced) {
                self.same(judge, id, index, (has, committed));
            }
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
