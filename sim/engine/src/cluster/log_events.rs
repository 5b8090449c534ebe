//! Events for the log of a run that nodes do not report in this form: which life of a server
//! votes, and which entries leave its log.

use std::collections::BTreeSet;

use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::id::{LogIndex, NodeId};

use super::machine::host_name;
use super::{Detail, Sim};
use crate::story::What;
use crate::story::log::OWN_LOG;

impl Sim {
    /// Returns the name of a node: `n1` for the first on its machine, `n1#2` for the one that
    /// began with an empty disk after it.
    pub(super) fn name_of(&self, id: NodeId) -> String {
        let Some(at) = self.ids.iter().position(|(known, _)| *known == id) else {
            return id.to_string();
        };
        let host = self.ids[at].1;
        match self.ids[..at].iter().filter(|(_, other)| *other == host).count() {
            0 => host_name(host),
            earlier => format!("{}#{}", host_name(host), earlier + 1),
        }
    }

    /// A node has started.
    pub(super) fn note_id(&mut self, host: usize, id: NodeId) {
        if self.ids.iter().all(|(known, _)| *known != id) {
            self.ids.push((id, host));
            let name = self.name_of(id);
            if name != host_name(host) {
                self.trace_event(host, || What::Event(format!("it is a new node, {name}")));
            }
        }
    }

    /// Logs the voters that a server knows, if it has reported a change.
    pub(super) fn trace_voters(&mut self, host: usize) {
        let Some(node) = &mut self.machines[host].host else { return };
        if !std::mem::take(&mut node.has_new_voters) || self.detail == Detail::Nothing {
            return;
        }
        let status = node.status().clone();
        let names = |ids: &BTreeSet<NodeId>| {
            let mut names: Vec<String> = ids.iter().map(|id| self.name_of(*id)).collect();
            names.sort();
            names.join(", ")
        };
        let text = match (names(&status.voters), names(&status.learners)) {
            (voters, learners) if learners.is_empty() => format!("voters: {voters}"),
            (voters, learners) => format!("voters: {voters}; learners: {learners}"),
        };
        self.trace_event(host, || What::Event(text));
    }

    /// Logs the records that remove entries.
    pub(super) fn trace_removals(&mut self, host: usize, records: &[Record]) {
        for record in records {
            let text = match record {
                Record::Truncate { from } => format!("drops the entries from {from} on"),
                Record::Purge { upto, .. } => format!("is purged up to entry {upto}"),
                Record::Reset { next } => format!("begins anew at entry {next}"),
                Record::Vote(_)
                | Record::Entry { .. }
                | Record::Committed(_)
                | Record::Local(_)
                | Record::Checkpoint(_)
                | Record::Doubt(_)
                | Record::Settled => continue,
            };
            self.trace_event(host, || What::Event(format!("{OWN_LOG} {text}")));
        }
    }

    /// Logs the entries up to `had` that a fault has taken from a disk.
    pub(super) fn trace_loss(
        &mut self,
        host: usize,
        had: Option<LogIndex>,
        left: Option<&Recovered>,
    ) {
        if let Some((had, has)) = had.zip(left.and_then(last_entry))
            && has < had
        {
            let first = has.0 + 1;
            self.trace_event(host, || {
                What::Event(format!("{OWN_LOG} loses the entries {first} to {had}"))
            });
        }
    }
}

/// Returns the last entry that a disk holds, in its log or in its snapshot.
pub(super) fn last_entry(disk: &Recovered) -> Option<LogIndex> {
    let covered = disk.snapshot.as_ref().map(|snapshot| snapshot.index());
    disk.entries.last().map(|(index, ..)| *index).max(covered)
}
