//! Creation of the audit log: a [`Deed`] for each change that a client made.
//!
//! The server that receives a write adds [the client](Author) to it. When the write is applied, the
//! change becomes an entry of the audit log, with the definition that the job had before.
//!
//! **Left out on purpose**
//! - Writes that changed nothing: a job that was saved without a change, or a write that was
//!   rejected.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::command_properties::{AuditedAs, ChangedJobs};
use super::turn::Turn;
use crate::history::audit_entry::{Act, Author, Deed};
use crate::history::change::Change;
use crate::id::JobName;
use crate::jobs::definitions::{Edit, Item};
use crate::jobs::execution::Trigger;
use crate::jobs::job::JobSpec;
use crate::state::State;
use crate::state::command::{Command, Timing};
use crate::state::command_result::{Applied, Fate, Rows};
use crate::state::level::Level;

/// The jobs and the setting that a command affects, before it is applied.
pub(super) struct Before(Vec<Arc<JobSpec>>, Option<Item>);

impl State {
    /// Returns the jobs and the setting that `command` changes.
    pub(super) fn before(&self, command: &Command) -> Before {
        let spec = |name: &JobName| self.jobs.get(name).map(|job| Arc::clone(&job.spec));
        let jobs = match command.changed_jobs() {
            None => Vec::new(),
            Some(ChangedJobs::Saved(name) | ChangedJobs::Deleted(name)) => {
                spec(name).into_iter().collect()
            }
            Some(ChangedJobs::DeletedWithChildren(name)) => {
                let (mut open, mut seen, mut found) = (vec![name], BTreeSet::new(), Vec::new());
                while let Some(name) = open.pop() {
                    if seen.insert(name) {
                        open.extend(self.children_of(name));
                        found.extend(spec(name));
                    }
                }
                found
            }
        };
        let setting = command.changed_setting().filter(|_| self.level >= Level::BATCHES);
        Before(jobs, setting.map(|setting| self.item(&setting)))
    }

    /// Adds the entries that the edits of a batch would have as single commands.
    fn note_batch(&self, turn: &mut Turn, by: &Author, edits: &[(Edit, Timing)]) {
        for (Edit { before, after }, timing) in edits {
            let command = Command::defining(&after.definition, *timing);
            let applied = match after.job().and_then(|spec| self.job(&spec.name)) {
                Some(job) => Applied::Put { job: Arc::clone(job), created: before.job().is_none() },
                None => Applied::SettingsChanged,
            };
            let setting = command.changed_setting().map(|_| before.clone());
            let before = Before(before.job().cloned().into_iter().collect(), setting);
            self.note_deeds(turn, by, &command, &applied, before);
        }
    }

    /// Adds entries to the audit log for what `command` has changed on behalf of `by`.
    pub(super) fn note_deeds(
        &self,
        turn: &mut Turn,
        by: &Author,
        command: &Command,
        applied: &Applied,
        Before(before, setting): Before,
    ) {
        if let (Command::Batch(edits), Applied::Saved(_)) = (command, applied) {
            return self.note_batch(turn, by, edits);
        }
        let mut note = |act: Act, job: Option<&JobName>, note: String, before: Spec| {
            let (id, at, job) = (turn.draw_id(), turn.stamp, job.cloned());
            let (by, setting) = (by.clone(), setting.clone().map(Box::new));
            let deed = Deed { id, at, by, act, job, note, before, setting };
            turn.changes.push(Change::Did(Arc::new(deed)));
        };
        match (command.audited_as(), applied) {
            (_, Applied::Rejected(_)) | (AuditedAs::Nothing, _) => {}
            (AuditedAs::Version, Applied::Put { job, .. } | Applied::Toggled(job)) => {
                let before = before.into_iter().next();
                if before.as_ref() == Some(&job.spec) {
                    return;
                }
                let act = if before.is_some() { Act::Change } else { Act::Create };
                note(act, Some(&job.spec.name), String::new(), before);
            }
            (AuditedAs::Version, _) => {
                for spec in before {
                    note(Act::Delete, Some(&spec.name.clone()), String::new(), Some(spec));
                }
            }
            (AuditedAs::Runs(claims), Applied::Claimed(results)) => {
                for (claim, result) in claims.iter().zip(results) {
                    if let (Trigger::Manual, Ok(rows)) = (claim.trigger, result) {
                        note(Act::Run, Some(&claim.job), told(*rows), None);
                    }
                }
            }
            (AuditedAs::Runs(_), _) => {}
            (AuditedAs::Cancelled(execution, reason), _) => {
                let job = self.open.get(&execution).map(|row| row.job.clone());
                note(Act::Cancel, job.as_ref(), format!("{execution}: {reason}"), None);
            }
            (AuditedAs::ZoneRules(update, moved), _) => {
                let version = update.rules.version();
                for run in &moved.runs {
                    note(Act::TimezoneRules, Some(&run.job), format!("{version}: {run}"), None);
                }
                let text = format!("{version} from {}: {moved}", update.source);
                note(Act::TimezoneRules, None, text, None);
            }
            (AuditedAs::Entry(act, job, text), _) => note(act, job, text, None),
        }
    }
}

/// The definition of a job before a change, if the job existed.
type Spec = Option<Arc<JobSpec>>;

fn told(rows: Rows) -> String {
    match rows.fate {
        Fate::Starts => rows.first.to_string(),
        Fate::Waits => format!("{}, which waits", rows.first),
        Fate::Ends => format!("{}, which was skipped", rows.first),
    }
}
