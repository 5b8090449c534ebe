//! What a called run has in common with its callers: deadlines, pauses, limits and the result.

use crate::id::ExecutionId;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::JobSpec;
use crate::model::options::steps::{CALL_DEPTH_MAX, StepRunOn};
use crate::model::workflow_run::StepStatus;
use crate::state::State;
use crate::state::level::Level;
use crate::state::pauses::Pause;
use crate::time::Wall;

impl State {
    /// Returns the open runs and steps that an execution is a part of, the nearest first.
    pub(crate) fn enclosing<'a>(
        &'a self,
        execution: &'a Execution,
    ) -> impl Iterator<Item = &'a Execution> {
        let above = |it: &&'a Execution| {
            let id = it.course.step.as_ref().map(|it| it.run).or(it.caller().map(|it| it.step));
            self.open_execution(id?).map(|it| &**it)
        };
        std::iter::successors(Some(execution), above).skip(1).take(2 * CALL_DEPTH_MAX + 1)
    }

    /// Returns when a waiting approval fails: at its timeout, or that of a run or call around it.
    #[doc(hidden)]
    pub fn approval_deadline(&self, approval: &Execution) -> Wall {
        let is_cleanup = |it| self.step_of(it).is_some_and(|it| it.run_on == StepRunOn::Always);
        let inner = [approval].into_iter().chain(self.enclosing(approval));
        // A stop does not end a cleanup.
        let outer = inner.zip(self.enclosing(approval)).take_while(|it| !is_cleanup(it.0));
        let ends = outer.filter_map(|(_, it)| {
            it.times_out_at().or_else(|| self.step_of(it)?.link()?.timeout.map(|_| it.not_before))
        });
        ends.fold(approval.not_before, Wall::min)
    }

    /// Returns the pause that keeps a run from beginning. One that also covers a caller does not,
    /// because that has begun and may finish.
    pub(crate) fn pause_of_run(&self, spec: &JobSpec, execution: &Execution) -> Option<&Pause> {
        let pauses = self.pauses();
        let first = pauses.of(spec)?;
        if execution.caller().is_none() || self.level < Level::MISSING_WORK {
            return Some(first);
        }
        let callers = self.enclosing(execution).filter_map(|it| self.job(&it.job));
        let shared = Vec::from_iter(callers.flat_map(|it| pauses.scopes_of(&it.spec)));
        pauses.scopes_of(spec).filter(|it| !shared.contains(it)).find_map(|it| pauses.get(&it))
    }

    /// Returns the labels for which a waiting execution can use the place of a caller. Each place
    /// serves one at a time. The others need places of their own, or wait.
    pub(crate) fn borrowed_labels(&self, spec: &JobSpec, execution: &Execution) -> Vec<String> {
        let is_contested = |label: &String| {
            self.level >= Level::MISSING_WORK
                && !execution.is_retry()
                && self.limits().of(spec).contains_key(label.as_str())
                && self.is_lent_to_other(execution, label)
        };
        execution.lent_labels().iter().filter(|it| !is_contested(it)).cloned().collect()
    }

    fn is_lent_to_other(&self, execution: &Execution, label: &String) -> bool {
        let has_label = |it: &Execution| self.job_of(it).is_some_and(|it| it.spec.has_label(label));
        let lender = |it| {
            let nearest = self.enclosing(it).find(|it| has_label(it));
            nearest.or_else(|| self.enclosing(it).last()).map(|it| it.id)
        };
        let (own, outermost) =
            (lender(execution), self.enclosing(execution).last().map(|it| it.id));
        // In an exceeded limit, a run that counts for itself can still be without a real place.
        let is_exceeded = self.level >= Level::EXCEEDED_LIMITS && self.limits().is_exceeded(label);
        self.runs.open().range(outermost.unwrap_or_default()..).any(|(_, other)| {
            (other.outcome != Outcome::Waiting || other.is_retry())
                && other.lent_labels().contains(label)
                && other.group != execution.group
                && (is_exceeded || !self.has_own_place(other.group, label))
                && has_label(other)
                && lender(other) == own
        })
    }

    /// Returns whether a run or a step counts toward the limit of a label.
    #[doc(hidden)]
    pub fn has_own_place(&self, run: ExecutionId, label: &String) -> bool {
        self.limits().held().get(&run).is_some_and(|labels| labels.contains(label))
    }

    /// Returns whether a called run has succeeded for one item, and another one still lacks that.
    pub(crate) fn lacks_other_items(&self, execution: &Execution) -> bool {
        let mut steps = self
            .enclosing(execution)
            .filter_map(|it| Some((it, it.course.step.as_ref()?)))
            .enumerate();
        self.level >= Level::MISSING_WORK
            && steps.any(|(depth, (step, place))| {
                let job = self.step_of(step).and_then(|it| it.link()).map(|it| it.job);
                let all = self.workflow_run(place.run).into_iter().flat_map(|it| it.iter());
                let alike =
                    all.filter(|it| it.0.link().filter(|it| it.is_call).map(|it| it.job) == job);
                let mut others =
                    alike.flat_map(|it| &it.1.parts).filter(|it| it.execution != Some(step.group));
                // An item further up can be active although it has made this call.
                others.any(|it| {
                    it.status == StepStatus::Failed || (depth == 0 && !it.status.has_ended())
                })
            })
    }
}
