//! Creation of the audit log: a [`AuditEntry`] for each change that a client made.
//!
//! The server that receives a write adds [the client](Author) to it. When the write is applied, the
//! change becomes an entry of the audit log, with the definition that the job had before.
//!
//! **Left out on purpose**
//! - Writes that changed nothing: a job that was saved without a change, or a write that was
//!   rejected.

use std::sync::Arc;

use super::turn::Turn;
use crate::history::audit_entry::{Act, AuditEntry, Author, RENAMED_FROM};
use crate::history::change::Change;
use crate::id::JobName;
use crate::model::definitions::{Definition, Edit, Item};
use crate::model::execution::Trigger;
use crate::model::job::JobSpec;
use crate::state::State;
use crate::state::command::{Command, Timing};
use crate::state::command_properties::{AuditedAs, ChangedJobs};
use crate::state::command_result::{Applied, Fate, Rows};
use crate::state::level::Level;

/// The note of a change that gives a job another YAML text with the same meaning.
const ONLY_SOURCE: &str = "only comments or layout";

/// The jobs and the setting that a command affects, before it is applied.
pub(super) struct Before(Vec<Arc<JobSpec>>, Option<Item>);

impl State {
    /// Returns the jobs and the setting that `command` changes.
    pub(super) fn before(&self, turn: &Turn, command: &Command) -> Before {
        let spec = |name: &JobName| self.job(name).map(|job| Arc::clone(&job.spec));
        let jobs = match command.changed_jobs() {
            None => Vec::new(),
            Some(ChangedJobs::Saved(name) | ChangedJobs::Deleted(name)) => {
                spec(name).into_iter().collect()
            }
            Some(ChangedJobs::DeletedWithChildren(name)) => {
                self.own_tree(turn.restricted_role(), name).iter().filter_map(spec).collect()
            }
        };
        let is_kept = |setting: &Definition| match setting.key().kind.is_credential() {
            true => self.level >= Level::TRANSACTIONS,
            false => self.level >= Level::BATCHES,
        };
        let setting = command.changed_setting().filter(is_kept);
        Before(jobs, setting.map(|setting| without_value(self.item(&setting))))
    }

    /// Adds entries to the audit log for what `command` has changed on behalf of `by`.
    pub(super) fn audit(
        &self,
        turn: &mut Turn,
        by: &Author,
        command: &Command,
        applied: &Applied,
        Before(before, setting): Before,
    ) {
        for edit in std::mem::take(&mut turn.edits) {
            audit_edit(turn, by, &edit);
        }
        let mut note = |act: Act, job: Option<&JobName>, note: String, before: Spec| {
            turn.audit(by, (act, job, note), before, setting.clone());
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
                        note(Act::Run, Some(&claim.job), describe_run(*rows), None);
                    }
                }
            }
            (AuditedAs::Runs(_), _) => {}
            (AuditedAs::Cancelled(execution, reason), _) => {
                let job = self.cancellable(execution).map(|execution| execution.job.clone());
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
            (AuditedAs::EachJob(act, notes), _) => {
                notes.into_iter().for_each(|(job, text)| note(act, Some(job), text, None));
            }
            (AuditedAs::Entry(act, job, text), _) => note(act, job, text, None),
        }
    }
}

/// Adds the entry that an edit would have as a command of its own. A rename has two.
fn audit_edit(turn: &mut Turn, by: &Author, edit: &Edit) {
    let Edit { before, after, source, .. } = edit;
    let old = before.job().cloned();
    if let Some((from, to)) = edit.renames() {
        turn.audit(by, (Act::Delete, Some(from), format!("renamed to {to}")), old, None);
        turn.audit(by, (Act::Create, Some(to), format!("{RENAMED_FROM}{from}")), None, None);
    } else if let Definition::Job(job, new) = &after.definition {
        let act = match (&old, new) {
            _ if old == *new && source.is_none() => return,
            (None, _) => Act::Create,
            (_, None) => Act::Delete,
            (Some(_), Some(_)) => Act::Change,
        };
        let note = if old == *new { ONLY_SOURCE.to_owned() } else { String::new() };
        let entry = turn.audit_entry(by, (act, Some(job), note), old);
        turn.push_entry(AuditEntry { source: source.clone(), ..entry });
    } else {
        let command =
            Command::defining(&after.definition, Timing { anchor: turn.stamp, next: None });
        if let AuditedAs::Entry(act, job, note) = command.audited_as() {
            turn.audit(by, (act, job, note), None, Some(without_value(before.clone())));
        }
    }
}

/// Removes the value of a secret and the hash of a token, so that they end with their deletion.
fn without_value(mut item: Item) -> Item {
    if let Definition::Secret(_, Some(secret)) = &mut item.definition {
        Arc::make_mut(secret).sealed = Vec::new();
    } else if let Definition::Token(_, Some(token)) = &mut item.definition {
        token.hash = [0; 32];
    }
    item
}

impl Turn {
    fn audit(&mut self, by: &Author, change: Audited<'_>, before: Spec, setting: Option<Item>) {
        let entry = self.audit_entry(by, change, before);
        self.push_entry(AuditEntry { setting: setting.map(Box::new), ..entry });
    }

    /// Adds an entry, with the text that it replaces or deletes. A rename does neither.
    fn push_entry(&mut self, mut entry: AuditEntry) {
        let deletes = entry.act == Act::Delete && entry.other_name().is_none();
        if (deletes || entry.source.is_some())
            && let Some(old) = entry.job.as_ref().and_then(|job| self.old_sources.remove(job))
        {
            entry.source.get_or_insert_default();
            entry.source_before = Some(old);
        }
        self.changes.push(Change::Did(Arc::new(entry)));
    }

    fn audit_entry(&mut self, by: &Author, change: Audited<'_>, before: Spec) -> AuditEntry {
        let (act, job, note) = change;
        let (id, at, job) = (self.draw_id(), self.stamp, job.cloned());
        let by = Author { credential: None, ..by.clone() };
        let (source, source_before) = (None, None);
        AuditEntry { id, at, by, act, job, note, before, setting: None, source, source_before }
    }
}

/// The kind of a change, its job and its note.
type Audited<'a> = (Act, Option<&'a JobName>, String);

/// The definition of a job before a change, if the job existed.
type Spec = Option<Arc<JobSpec>>;

fn describe_run(rows: Rows) -> String {
    match rows.fate {
        Fate::Starts => rows.first.to_string(),
        Fate::Waits => format!("{}, which waits", rows.first),
        Fate::Ends => format!("{}, which was skipped", rows.first),
        Fate::Known => format!("{}, which was asked for again", rows.first),
    }
}
