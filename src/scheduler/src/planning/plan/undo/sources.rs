//! The YAML texts that some changes have set, and that later ones have: [`Sources`].

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::history::audit_entry::AuditEntry;
use crate::id::{JobName, LogIndex};
use crate::model::definitions::{Definition, Item};
use crate::state::State;
use crate::state::level::Level;

/// Entries of the audit log that set or delete the text of a job.
#[derive(Clone, Debug, Default)]
pub(super) struct Sources {
    /// The oldest entry of the changes about each job.
    own: BTreeMap<JobName, Arc<AuditEntry>>,
    /// The oldest entry after the changes about each job.
    later: BTreeMap<JobName, Arc<AuditEntry>>,
}

/// Returns whether an entry has replaced another text than its job has now.
pub(super) fn differs(entry: &AuditEntry, state: &State) -> bool {
    let present = entry.job.as_ref().and_then(|job| state.source(job));
    entry.source.is_some() && entry.source_before.as_ref() != present
}

impl Sources {
    /// Notes an entry. They have to come from the newest to the oldest.
    pub(super) fn take(&mut self, entry: &Arc<AuditEntry>, is_meant: bool) {
        if let (Some(job), Some(_)) = (&entry.job, &entry.source) {
            let all = if is_meant { &mut self.own } else { &mut self.later };
            all.insert(job.clone(), Arc::clone(entry));
        }
    }

    /// Notes that the entries with this index, of which some were read, are the change to undo.
    pub(super) fn find_change(&mut self, index: LogIndex) {
        self.own.extend(self.later.extract_if(.., |_, entry| entry.id.claim == index));
    }

    pub(super) fn oldest(&self) -> impl Iterator<Item = (&JobName, &Arc<AuditEntry>)> {
        self.own.iter()
    }

    /// Returns the later change of a text that would be lost if its job became `earlier` again.
    pub(super) fn overwriter(&self, earlier: &Item, state: &State) -> Option<&Arc<AuditEntry>> {
        let Definition::Job(job, spec) = &earlier.definition else { return None };
        let (own, later) = (self.own.get(job), self.later.get(job)?);
        let present = Some(state.source(job)?);
        // An undo of a change without a text keeps the present text, unless it deletes the job.
        let is_lost = own.map_or(spec.is_none(), |own| own.source_before.as_ref() != present);
        (state.level() >= Level::REVISED_SOURCES && is_lost && differs(later, state))
            .then_some(later)
    }
}
