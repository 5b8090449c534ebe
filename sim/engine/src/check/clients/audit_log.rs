//! The checker `what clients have done`: the audit log has each change once, with the right client
//! and the previous definition of the job.
//!
//! Each write names its client. From the level on at which clusters have an audit log, an entry
//! adds one record for each job that it changes and one for each run that it starts, and none if it
//! changes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::history::audit_entry::{Act, AuditEntry};
use cronclave_core::history::change::Change;
use cronclave_core::id::{JobName, LogIndex};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::state::command::Stamped;
use cronclave_core::state::level::Level;

use crate::check::applied_entry::AppliedEntry;
use crate::check::model::state::Model;
use crate::check::model::steps::{Step, WriteKind, WriteResult};
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct AuditLog {
    count: Count,
    /// The definition of each job after the last checked entry.
    known: BTreeMap<JobName, Arc<JobSpec>>,
}

impl AuditLog {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("what clients have done"), known: BTreeMap::new() }
    }

    /// The entry was applied. `made` is the result of the product.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        applied: &AppliedEntry<'_>,
        entry: &Stamped,
        (model, steps): (&Model, &[Step]),
    ) {
        self.check_texts(judge, applied, (model, steps));
        let entries: Vec<&AuditEntry> = applied
            .changes
            .iter()
            .filter_map(|change| match change {
                Change::Did(entry) => Some(&**entry),
                Change::Put(_) | Change::Forget(_) | Change::Rename { .. } => None,
            })
            .collect();
        let Some(by) = entry.by.as_ref().filter(|_| applied.state.level() >= Level::ACCESS) else {
            self.count.check(judge, entries.is_empty(), || {
                format!(
                    "the audit log has {entries:?} for entry {}, which names no client",
                    applied.index
                )
            });
            return self.learn(model, steps);
        };
        let is_its = |entry: &&AuditEntry| {
            (&entry.by.name, &entry.by.from, entry.id.claim) == (&by.name, &by.from, applied.index)
        };
        self.count.check(judge, entries.iter().all(is_its), || {
            format!(
                "entry {} is a write of {by:?}, but the audit log has {entries:?}",
                applied.index
            )
        });
        for step in steps {
            let Step::Write { kind, job, fate, .. } = step else { continue };
            let of_job = entries.iter().filter(|entry| entry.job.as_ref() == Some(job));
            // The pause of a deleted job ends with it.
            let of_job = of_job.filter(|it| (*kind, it.act) != (WriteKind::Delete, Act::Resume));
            let (acts, before): (Vec<Act>, Vec<_>) =
                of_job.map(|entry| (entry.act, entry.before.as_ref())).unzip();
            let defined = |step: &Step| {
                let Step::Defined { job: of, revision } = step else { return false };
                of == job && is_new(*revision, applied.index)
            };
            let has_changed = *fate == WriteResult::Done && steps.iter().any(defined);
            let is_right = match kind {
                _ if *fate != WriteResult::Done => acts.is_empty(),
                WriteKind::Put | WriteKind::Toggle if !has_changed => acts.is_empty(),
                WriteKind::Put | WriteKind::Toggle => before == [self.known.get(job)],
                WriteKind::Delete => acts == [Act::Delete] && before == [self.known.get(job)],
                WriteKind::Run => acts == [Act::Run],
            };
            self.count.check(judge, is_right, || {
                format!(
                    "the audit log has {acts:?} for the {kind:?} of {job} by entry {}",
                    applied.index
                )
            });
        }
        self.learn(model, steps);
    }

    /// A job keeps the text with which it was last saved, whatever else changes, also its name.
    fn check_texts(
        &mut self,
        judge: &mut Judge,
        applied: &AppliedEntry<'_>,
        (model, steps): (&Model, &[Step]),
    ) {
        for step in steps {
            let Step::Defined { job, .. } = step else { continue };
            let saved = model.jobs.get(job).map(|it| &it.source).filter(|it| !it.is_empty());
            let kept = applied.state.source(job);
            self.count.check(judge, kept == saved, || {
                format!(
                    "entry {} leaves {job} with the text {kept:?}, not {saved:?}",
                    applied.index
                )
            });
        }
    }

    fn learn(&mut self, model: &Model, steps: &[Step]) {
        for step in steps {
            let Step::Defined { job, .. } = step else { continue };
            match model.jobs.get(job) {
                Some(now) => drop(self.known.insert(job.clone(), Arc::clone(&now.spec))),
                None => drop(self.known.remove(job)),
            }
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns whether a definition was created or deleted by the entry at `index`.
fn is_new(revision: Option<cronclave_core::id::Revision>, index: LogIndex) -> bool {
    revision.is_none_or(|revision| revision.0 == index.0)
}
