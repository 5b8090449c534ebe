//! The checker `committed on quorum`: an entry that a server reports as committed is durable on a
//! quorum.
//!
//! Each index is checked once, at the first status that reports it as committed. The entry must be
//! durable on a majority of each half of the voters, or covered by a durable snapshot there. Nodes
//! that are down count, too. The entry on the quorum is the committed one. Whether a server has a
//! different one is checked by [`committed_entries`](super::committed_entries).
//!
//! The voters are those that the server itself reports. They may change between commit and status,
//! so those of the previous status are accepted, too. Followers learn late who votes, so for them
//! any later configuration is accepted.

use std::sync::Arc;

use cronclave_core::consensus::Role;
use cronclave_core::id::{LogIndex, NodeId};

use super::committed_log::CommittedLog;
use super::disks::{Disks, ServerStatus};
use super::log_entries::{Config, LogEntries, Mark};
use crate::check::violations::{Count, Judge, Verdict, say};

#[derive(Debug)]
pub(crate) struct CommittedOnQuorum {
    count: Count,
}

impl CommittedOnQuorum {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("committed on quorum") }
    }

    /// The server on `host` reports a higher commit index. Adds the entry at
    /// [`CommittedLog::next`].
    pub(crate) fn on_commit(
        &mut self,
        judge: &mut Judge,
        (disks, entries, commits): (&Disks, &LogEntries, &mut CommittedLog),
        host: usize,
        before: Option<&ServerStatus>,
    ) {
        let machine = disks.machine(host);
        let (Some(id), Some(now)) = (machine.id, &machine.status) else { return };
        let index = commits.next();
        let holders = |config: &Config| quorum_of(disks, config, index);
        let configs = std::iter::once(&now.config).chain(before.map(|before| &before.config));
        let mut found = configs.map(Arc::as_ref).find_map(holders);
        // The halves of a joint configuration that a server has from its snapshot are not known.
        if found.is_none() && (now.role != Role::Leader || now.config.halves.is_empty()) {
            let own = machine.written.config().map_or(LogIndex(0), |(index, _)| *index);
            found = entries.configs_from(own).map(Arc::as_ref).find_map(holders);
        }
        self.count.check(judge, found.is_some(), || {
            let has = |id: &NodeId| {
                let marks: Vec<Mark> = disks.durable_marks(*id, index).collect();
                (*id, disks.has_durably(*id, index, None), marks)
            };
            let halves = now.config.halves.iter();
            let halves: Vec<Vec<_>> = halves.map(|half| half.iter().map(has).collect()).collect();
            format!(
                "{id} ({:?} of term {}) reports a commit index of {}, but no quorum has entry \
                 {index}: {halves:?}",
                now.role,
                now.term,
                say(now.committed)
            )
        });
        let mark = found.unwrap_or_else(|| machine.written.at(index));
        commits.push(mark, now.term);
    }

    /// A server has durably removed a committed entry from its log.
    pub(crate) fn on_cut(
        &mut self,
        judge: &mut Judge,
        disks: &Disks,
        host: usize,
        index: LogIndex,
        mark: Mark,
    ) {
        let machine = disks.machine(host);
        let (Some(id), Some(now)) = (machine.id, &machine.status) else { return };
        let still = disks.is_on_quorum(&now.config, index, Some(mark));
        self.count.check(judge, still, || {
            format!("{id} has removed the committed entry {index}, which is no longer on a quorum")
        });
    }

    /// At the end, the last committed entries are on the disks of a quorum.
    pub(crate) fn on_end(
        &mut self,
        judge: &mut Judge,
        commits: &CommittedLog,
        voters: &Config,
        holds: impl Fn(NodeId, LogIndex, Option<Mark>) -> bool,
    ) {
        let Some(index) = commits.watermark() else { return };
        let mark = commits.at(index);
        for half in &voters.halves {
            let having = half.iter().filter(|id| holds(**id, index, mark)).count();
            self.count.check(judge, having > half.len() / 2, || {
                let mark = mark.map(|mark| format!("{mark:?}"));
                format!("at the end, only {having} of {half:?} have entry {index} ({})", say(mark))
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns the entry at `index` that a majority of each half has durably. The inner `None` means
/// that only snapshots cover it.
fn quorum_of(disks: &Disks, config: &Config, index: LogIndex) -> Option<Option<Mark>> {
    if config.halves.is_empty() {
        return None;
    }
    let mut last = None;
    for mark in config.halves.iter().flatten().flat_map(|id| disks.durable_marks(*id, index)) {
        if last == Some(mark) {
            continue;
        }
        if disks.is_on_quorum(config, index, Some(mark)) {
            return Some(Some(mark));
        }
        last = Some(mark);
    }
    // No log has an entry there, so it can only be in snapshots.
    let covered = last.is_none() && disks.is_on_quorum(config, index, None);
    covered.then_some(None)
}
