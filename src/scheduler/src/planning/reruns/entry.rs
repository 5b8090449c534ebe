//! Sorts the missing work of one scheduled time into the lists of a plan: [`Entry`].

use super::result::{LeftOut, Line};
use super::times::Times;
use crate::dispatch::missing_work::{Repetition, Terms, Work};
use crate::model::job::Job;
use crate::model::rerun::PlannedRun;
use crate::model::run_values::Values;
use crate::planning::report::ScheduledTime;
use crate::verdict::recorded::TimeRecords;

/// One scheduled time in a plan.
pub(super) struct Entry<'a> {
    pub(super) times: &'a Times,
    pub(super) job: &'a Job,
    pub(super) time: &'a ScheduledTime,
    /// The description of the run.
    pub(super) line: Line,
    /// The parts of the work that do not run.
    pub(super) left_out: Vec<(LeftOut, Line)>,
}

impl Entry<'_> {
    /// Returns whether some of the work has failed on a selected node.
    pub(super) fn is_on_selected_node(&self) -> bool {
        let (selection, time) = (&self.times.selection, self.records());
        let run = time.last_run().and_then(|execution| execution.course.workflow.as_ref());
        self.time.account.missing().iter().any(|it| selection.has_node(it.node.as_ref()))
            || run.is_some_and(|run| run.failed_nodes().any(|it| selection.has_node(Some(it))))
    }

    /// Returns the run that does as much of the work as can be done.
    pub(super) fn run(&mut self) -> Option<PlannedRun> {
        if let Some(obstacle) = self.obstacle() {
            return self.block(obstacle);
        }
        let Times { state, selection, .. } = self.times;
        let terms = Terms::new(selection.includes_lost).with_repeats(selection.allows_repeats);
        let terms = Terms { nodes: selection.nodes.clone(), ..terms };
        let time = self.records();
        let work = Work::of(state, self.job, &time, &terms);
        let mut work = work.map_or_else(|why| self.block(why.to_string()), Some)?;
        work.check_damage(self.job, &time, &terms);
        work.check_own_day((state, self.job), &time, &terms);
        // Without a regular run, the rerun of a root job has the values of the last backfill.
        if time.account.has_regular_run() || self.job.spec.is_child() {
            work.check_other_defaults(self.job, &time, &Values::new(), &terms);
        } else if let Err(why) = work.check_rivals_of_time(self.job, &time, &terms) {
            return self.block(why.to_string());
        }
        work.rest.request.is_by_present_schedule |= self.times.is_of_lost_backfill(self.time);
        let absent = Line { reason: Work::ABSENT.to_owned(), ..self.line.about(&work.absent) };
        let others = [(LeftOut::Lost, self.line.about(&work.lost)), (LeftOut::Blocked, absent)];
        self.left_out.extend(others.into_iter().filter(|(_, line)| !line.missing.is_empty()));
        self.line = self.line.about(&work.pieces);
        self.line.repeats = Repetition::listed(work.repeats.clone());
        match work.refused_repeats() {
            _ if work.pieces.is_empty() => None,
            Some(why) => self.block(why),
            None => Some(work.planned()),
        }
    }

    /// Leaves the work out.
    pub(super) fn leave_out<T>(&mut self, cause: LeftOut) -> Option<T> {
        self.left_out.push((cause, self.line.clone()));
        None
    }

    /// Leaves the work out, because it cannot run now.
    pub(super) fn block<T>(&mut self, reason: impl Into<String>) -> Option<T> {
        self.line.reason = reason.into();
        self.leave_out(LeftOut::Blocked)
    }

    fn records(&self) -> TimeRecords {
        let ScheduledTime { account, records, doubted, gap, .. } = self.time;
        TimeRecords {
            account: account.clone(),
            records: records.clone(),
            doubted: doubted.clone(),
            gap: *gap,
            // A rerun takes a time without records only with the consent for lost work.
            may_be_trimmed: false,
        }
    }

    fn obstacle(&self) -> Option<String> {
        let (state, spec) = (&self.times.state, &self.job.spec);
        Some(if !self.times.may_run(&spec.name) {
            "it needs the role operator".to_owned()
        } else if let Some(obstacle) = state.backfill_obstacle(self.job) {
            obstacle
        } else if spec.disabled {
            "the job is disabled: enable it".to_owned()
        } else if let Some(pause) = state.pauses().of(spec) {
            format!("{}; resume it", pause.explain())
        } else if spec.ephemeral {
            "the job is ephemeral, so a success deletes it: use job run".to_owned()
        } else if state.is_at_work(self.job, self.time.account.time) {
            "an execution for this time has not ended".to_owned()
        } else {
            return None;
        })
    }
}
