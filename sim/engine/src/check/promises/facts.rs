//! What stays true after a write, and what may end it: [`Fact`].

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, NodeName};
use cronclave_core::jobs::backfill::BackfillStatus;
use cronclave_core::jobs::definitions::Definition;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::State;
use cronclave_core::state::command::Command;
use cronclave_core::time::Wall;

use crate::check::applied_entry::AppliedEntry;

/// Something that every read shows until a client changes it, or it [ends](Self::may_end).
#[derive(Debug)]
pub(super) enum Fact {
    Setting(Definition),
    /// A node is drained, for ever or until a time, or it is not.
    Drain(NodeName, Option<Option<Wall>>),
    /// A problem of a job or of the cluster has this note until a time, or none.
    Note(Option<JobName>, String, Option<(String, Wall)>),
    /// A backfill creates no runs.
    Stopped(JobName, ExecutionId),
}

impl Fact {
    pub(super) fn holds(&self, state: &State) -> bool {
        match self {
            Self::Setting(setting) => state.item(setting).definition == *setting,
            Self::Drain(node, until) => {
                state.known_node(node).and_then(|it| Some(it.drain.as_ref()?.until)) == *until
            }
            Self::Note(job, problem, note) => {
                let shown = state.acknowledgement(job.as_ref(), problem, state.last_stamp());
                shown.map(|it| &it.note) == note.as_ref().map(|it| &it.0)
            }
            Self::Stopped(job, id) => state
                .backfill_of(job)
                .is_none_or(|it| it.id != *id || it.status != BackfillStatus::Running),
        }
    }

    /// A backfill stays with its job when an entry renames that.
    pub(super) fn follow_rename(&mut self, (before, after): (&State, &State), by: &Command) {
        let Self::Stopped(job, id) = self else { return };
        let has_it = |name: &JobName| after.backfill_of(name).is_some_and(|it| it.id == *id);
        let mut renames = before.edits_of(by).filter_map(|(edit, _)| edit.renames());
        if !has_it(job)
            && let Some((_, new)) = renames.find(|(_, new)| has_it(new))
        {
            job.clone_from(new);
        }
    }

    /// Returns whether both are about the same thing, so that the later one replaces the other.
    pub(super) fn replaces(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Setting(a), Self::Setting(b)) => a.key() == b.key(),
            (Self::Drain(a, _), Self::Drain(b, _)) => a == b,
            (Self::Note(a, of_a, _), Self::Note(b, of_b, _)) => (a, of_a) == (b, of_b),
            _ => false,
        }
    }

    /// Returns whether the manual lets this entry end it.
    pub(super) fn may_end(
        &self,
        (before, entry): (&State, &AppliedEntry<'_>),
        by: &Command,
    ) -> bool {
        // A new time of the clock moves all ends.
        let is_over =
            |end: Wall| end <= entry.state.last_stamp() || matches!(by, Command::SetClock { .. });
        let is_gone = |job| entry.changes.contains(&Change::Forget(JobName::clone(job)));
        let has_run = |job: &JobName| super::ended(entry).any(|it| it.job == *job);
        let mut edits = before.edits_of(by).map(|(edit, _)| edit);
        let renames = edits.clone().any(|edit| edit.renames().is_some());
        match self {
            Self::Setting(it) if renames || edits.any(|edit| edit.after.key() == it.key()) => true,
            Self::Setting(Definition::Pause(scope, Some(pause))) => {
                pause.until.is_some_and(is_over) || matches!(scope, Scope::Job(job) if is_gone(job))
            }
            Self::Setting(Definition::Pause(Scope::Job(job), None)) => {
                let limit = before.job(job).and_then(|it| it.spec.rules().pause_after_failures);
                limit.is_some() && has_run(job)
            }
            Self::Setting(_) => false,
            Self::Drain(_, until) => until.flatten().is_some_and(is_over),
            Self::Note(job, _, note) => {
                note.as_ref().is_some_and(|it| is_over(it.1))
                    || job.as_ref().is_some_and(|job| renames || is_gone(job) || has_run(job))
            }
            Self::Stopped(job, _) => matches!(by, Command::Run(it) if it.jobs().contains(job)),
        }
    }
}
