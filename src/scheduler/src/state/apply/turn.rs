//! The application of one log entry: [`Turn`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::history::audit_entry::Author;
use crate::history::change::Change;
use crate::id::{ExecutionId, JobName, LogIndex, Revision};
use crate::model::access::Role;
use crate::model::definitions::Edit;
use crate::model::execution::{Execution, ExecutionDetails, Outcome, Trigger};
use crate::model::job::Job;
use crate::model::late_times::Span;
use crate::model::lineage::{Lineage, Origins};
use crate::model::run_details::RunRequest;
use crate::model::run_values::Values;
use crate::model::text_ends::head;
use crate::state::command_result::{Fate, REASON_LEN_MAX, Reject, Rows};
use crate::state::flows::joins::End;
use crate::state::incidents::MAY_HAVE_RUN;
use crate::state::level::Level;
use crate::time::Wall;

/// The context in which one entry is applied: its index and time stamp, the source of new ids, and
/// the changes of the history that it makes.
#[derive(Default)]
pub(crate) struct Turn {
    pub(super) index: LogIndex,
    pub(super) stamp: Wall,
    level: Level,
    slot: u32,
    pub(super) changes: Vec<Change>,
    /// New details for records whose ends were counted by an earlier entry.
    pub(super) amended: Vec<Arc<Execution>>,
    /// Ends of parents that have not yet reached their children, each with the child.
    pub(super) ends: VecDeque<(JobName, End)>,
    /// Runs by hand of jobs without parents that have ended before they got a node.
    pub(super) unstarted: BTreeSet<ExecutionId>,
    /// The role of the client, unless it allows everything.
    pub(super) role: Option<Role>,
    /// The edits that a transaction has made, and those that follow from a rename or a deletion.
    pub(super) edits: Vec<Edit>,
    /// The YAML texts that the entry has replaced or deleted, until the audit log has them.
    pub(super) old_sources: BTreeMap<JobName, Arc<str>>,
    /// While the edits of a change are made, whose result is judged as a whole: the child jobs that
    /// it saves or deletes itself.
    pub(super) edited_children: Option<BTreeSet<JobName>>,
    /// The client that has asked for the entry.
    pub(super) by: Option<Arc<Author>>,
    /// The runs of workflows that have to advance.
    pub(super) runs: BTreeSet<ExecutionId>,
    /// The steps whose called runs may have ended.
    pub(super) calls: BTreeSet<ExecutionId>,
    /// The called runs that have ended, each as one record with the outcome on all its nodes.
    pub(super) called_ends: BTreeMap<ExecutionId, Execution>,
    /// For each missed called run, the rules that report the failure of its caller instead.
    pub(super) left_to_callers: BTreeMap<ExecutionId, Vec<String>>,
    /// The jobs whose parents have changed, until their first jobs are updated.
    pub(super) rewired: BTreeSet<JobName>,
    /// The result of an update of the first jobs that a rename has brought forward.
    pub(super) rewired_early: BTreeMap<JobName, bool>,
    /// The jobs whose backfills have to look whether they can go on.
    pub(super) backfills_to_advance: BTreeSet<JobName>,
    /// The reruns that have to look whether they can go on.
    pub(super) reruns: BTreeSet<ExecutionId>,
    /// The only children that follow each mark, and each ended run of a rerun.
    pub(super) followers: BTreeMap<ExecutionId, Vec<JobName>>,
    /// The number of `changes` that were searched for new results of past times.
    pub(super) changes_noted: usize,
    /// The results of the runs that have ended, for their child jobs.
    pub(super) results: BTreeMap<ExecutionId, Arc<Values>>,
    /// The number of `changes` that the accounts of scheduled times have got, and their jobs.
    pub(super) booked: usize,
    pub(super) accounts: BTreeSet<JobName>,
    /// The reruns that have ended, and leave nothing to do for their times.
    pub(super) done_reruns: BTreeSet<ExecutionId>,
    /// The reruns that have ended as [repairs](crate::model::lineage::Purpose::Repair).
    pub(super) repairs: BTreeSet<ExecutionId>,
    /// The runs [in doubt](super::gaps) that have got a record, or whose ends a join has used.
    pub(super) in_doubt: BTreeSet<ExecutionId>,
}

/// What a run follows, and what it is given.
#[derive(Clone, Default)]
pub(super) struct Cause {
    /// The run of the parent.
    pub(super) after: Option<ExecutionId>,
    pub(super) lineage: Option<Arc<Lineage>>,
    /// The time and the values of the run, if they are not the defaults.
    pub(super) request: Option<Arc<RunRequest>>,
}

impl Turn {
    /// Returns the role of the client, if it is for some jobs only.
    pub(super) fn restricted_role(&self) -> Option<&Role> {
        self.role.as_ref().filter(|role| role.is_narrow())
    }

    /// Returns whether teams cannot end a pause or a drain that the client sets.
    pub(super) fn locks(&self) -> bool {
        self.level >= Level::TEAM_PAUSES && self.restricted_role().is_none()
    }

    /// Begins a change with these edits.
    pub(super) fn begin_change<'a>(&mut self, edits: impl Iterator<Item = &'a Edit>) {
        let has_new = self.level >= Level::NEW_CHILDREN_KEPT;
        let plain = edits.filter(|it| it.renames().is_none());
        let jobs = plain.flat_map(|it| [it.before.job(), it.after.job().filter(|_| has_new)]);
        let children = jobs.flatten().filter(|it| it.is_child()).map(|it| it.name.clone());
        self.edited_children = (self.level >= Level::WHOLE_CHANGES).then(|| children.collect());
    }

    /// Returns whether the quotas of jobs are checked after all edits, and not for each.
    pub(super) fn defers_quotas(&self) -> bool {
        self.edited_children.is_some()
    }

    /// Begins the entry at `index`, at which the cluster's clock shows `stamp`.
    pub(crate) fn new(index: LogIndex, stamp: Wall, level: Level) -> Self {
        Self { index, stamp, level, ..Self::default() }
    }

    pub(crate) fn next_id(&self) -> ExecutionId {
        ExecutionId { claim: self.index, slot: self.slot }
    }

    pub(super) fn draw_id(&mut self) -> ExecutionId {
        let id = self.next_id();
        self.slot = self.slot.saturating_add(1);
        id
    }

    pub(super) fn revision(&self) -> Revision {
        Revision(self.index.0)
    }

    /// Checks that an earlier entry can have created this execution. Ids of this entry or later
    /// ones do not exist yet.
    pub(super) fn check_claimed(&self, id: ExecutionId) -> Result<(), Reject> {
        if id.claim < self.index { Ok(()) } else { Err(Reject::ExecutionNotFound) }
    }

    /// Keeps the end of a run for its caller, if it has one. A run on several nodes has no results.
    pub(super) fn note_called_end(
        &mut self,
        last: &Execution,
        outcome: Outcome,
        has_many_nodes: bool,
    ) {
        if last.caller().is_some() {
            let mut end = Execution { outcome, ..last.clone() };
            end.course.results.take_if(|_| has_many_nodes);
            self.called_ends.insert(last.group, end);
        }
    }

    pub(super) fn put_row(&mut self, execution: Execution) {
        self.in_doubt.extend(execution.course.is_in_doubt.then_some(execution.group));
        self.changes.push(Change::Put(self.for_history(execution)));
    }

    /// Changes the record `id`, which has to be the last one that was added.
    pub(super) fn edit_last_row(&mut self, id: ExecutionId, edit: impl FnOnce(&mut Execution)) {
        let last = self.changes.pop_if(|it| matches!(it, Change::Put(it) if it.id == id));
        debug_assert!(last.is_some(), "{id} is not the last record");
        if let Some(Change::Put(execution)) = last {
            let mut execution = Arc::unwrap_or_clone(execution);
            edit(&mut execution);
            self.put_row(execution);
        }
    }

    /// Returns a record as the history keeps it.
    pub(super) fn for_history(&self, mut execution: Execution) -> Arc<Execution> {
        // The repeat of a workflow has to know the runs from which it descends.
        if let (Some(lineage), None) = (&mut execution.course.lineage, &execution.course.workflow) {
            *lineage = Arc::new(lineage.with_origins(Origins::new()));
        }
        // A further round of a regular run stays in the place of that run.
        let follows_rerun =
            execution.course.lineage.as_ref().is_some_and(|it| it.purpose.is_rerun());
        execution.course.is_kept_as_rerun =
            self.level >= Level::VERDICTS && (execution.chosen_time().is_some() || follows_rerun);
        Arc::new(execution)
    }

    /// Adds one record for scheduled times at which the job did not run.
    pub(super) fn pass(&mut self, job: &Job, span: Span, outcome: Outcome, reason: &str) -> Rows {
        let first = self.draw_id();
        let mut execution = self.new_row(job, first, Trigger::Schedule, span.first);
        execution.outcome = outcome;
        execution.reason = head(reason, REASON_LEN_MAX).to_owned();
        if span.count > 1 {
            let Span { first, last, count } = span;
            let reason = format!("{} {count} times from {first} to {last}: ", outcome.as_str());
            execution.reason.insert_str(0, &reason);
            execution.span = Some(span);
        }
        self.put_row(execution);
        Rows { first, count: 1, fate: Fate::Ends }
    }

    /// Adds one record for scheduled times that a lost cluster may have run.
    pub(super) fn pass_in_doubt(&mut self, job: &Job, span: Span) -> Rows {
        let rows = self.pass(job, span, Outcome::Skipped, MAY_HAVE_RUN);
        self.edit_last_row(rows.first, |execution| execution.course.is_in_doubt = true);
        rows
    }

    /// Returns whether a run would follow one that is in doubt.
    pub(super) fn follows_doubt(&self, cause: &Cause) -> bool {
        cause.after.is_some_and(|run| self.in_doubt.contains(&run))
    }

    /// Adds a record for a job that does not run after its parents, and returns its id.
    pub(super) fn pass_child(&mut self, job: &Job, cause: Cause, reason: &str) -> ExecutionId {
        let id = self.draw_id();
        let mut execution = self.new_row(job, id, Trigger::Parent, self.stamp);
        execution.outcome = Outcome::Skipped;
        execution.reason = head(reason, REASON_LEN_MAX).to_owned();
        if self.follows_doubt(&cause) {
            (execution.course.is_in_doubt, execution.reason) = (true, MAY_HAVE_RUN.to_owned());
        }
        (execution.course.after, execution.course.lineage) = (cause.after, cause.lineage);
        self.put_row(execution);
        id
    }

    /// Returns the record of a scheduled time at which the job does not run. Callers that create an
    /// execution change the rest of the fields.
    pub(crate) fn new_row(
        &self,
        job: &Job,
        id: ExecutionId,
        trigger: Trigger,
        due: Wall,
    ) -> Execution {
        let params = &job.spec.rules().params;
        let defaults = || RunRequest::new(params.with_defaults(Values::new()), Values::new());
        Execution {
            id,
            group: id,
            job: job.spec.name.clone(),
            job_created: job.created,
            revision: job.revision,
            due,
            claimed_at: self.stamp,
            trigger,
            node: None,
            attempt: 1,
            not_before: self.stamp,
            started_at: None,
            finished_at: Some(self.stamp),
            outcome: Outcome::Missed,
            reason: String::new(),
            exit_code: None,
            output: Arc::default(),
            output_truncated: false,
            span: None,
            course: ExecutionDetails {
                expect: job.spec.rules().expect,
                has_own_number: self.level >= Level::EACH_RUN,
                request: (!params.is_empty()).then(|| Arc::new(defaults())),
                ..ExecutionDetails::default()
            },
        }
    }
}
