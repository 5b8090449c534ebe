//! One rerun leaves nothing missing, judged by the client's selection and the records of the log.
//!
//! - Its plan has each failed time with all failed nodes, and the children that this has blocked.
//!   If job and nodes are well, the work runs; otherwise the plan may name it as left out.
//! - No later plan has a time whose rerun has done all of its work.
//!
//! That each planned time gets its run, and that the rerun ends, is in [`super::reruns`].

use std::sync::Arc;

use cronclave_core::id::ExecutionId;
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::job::Job;
use cronclave_core::jobs::options::RunOn;
use cronclave_core::state::State;
use cronclave_core::time::Wall;
use cronclave_scheduler::planning::reruns::result::{Line, RerunPlan};

use super::StepRuns;
use crate::check::exemptions::Exemption;
use crate::check::terms::{children_of, is_paused, was_expelled};
use crate::check::violations::Judge;

impl StepRuns {
    /// A client with `state` has asked for the missing work of all jobs from `since` on.
    pub(crate) fn check_rerun_plan(
        &mut self,
        judge: &mut Judge,
        (state, since): (&State, Wall),
        plan: &RerunPlan,
    ) {
        for job in state.jobs() {
            let all = self
                .reruns
                .ended
                .get(&job.spec.name)
                .into_iter()
                .flat_map(|it| it.range(since..=state.last_stamp()));
            let all = all.filter(|(time, records)| is_plain(state, job, **time, records));
            for (time, records) in all {
                if self.is_passed_again(job, *time, records[0].id) {
                    continue;
                }
                let wrong = self.wrong_plan((state, job), (*time, records), plan);
                self.count.check(judge, wrong.is_none(), || {
                    format!(
                        "the plan of a rerun {} {} for {time}",
                        wrong.unwrap_or_default(),
                        job.spec.name
                    )
                });
            }
        }
    }

    /// Returns whether a range of times of an `@every` was decided after the `regular` run, and has
    /// its time again. Only such a job ignores what has run before the clock was set back.
    fn is_passed_again(&self, job: &Job, time: Wall, regular: ExecutionId) -> bool {
        let ended = self.reruns.ended.get(&job.spec.name);
        let mut earlier = ended.into_iter().flat_map(|it| it.range(..time)).flat_map(|it| it.1);
        job.spec.schedule.starts_with("@every")
            && earlier.any(|it| it.id > regular && it.span.is_some_and(|span| time <= span.last))
    }

    fn wrong_plan(
        &self,
        (state, job): (&State, &Job),
        (time, records): (Wall, &[Arc<Execution>]),
        plan: &RerunPlan,
    ) -> Option<&'static str> {
        let spec = &job.spec;
        let runs = plan.runs.iter().any(|it| it.job == spec.name && it.at == Some(time));
        let is_mended = |it: &Execution| {
            records.iter().any(|later| {
                later.id >= it.id && later.node == it.node && later.outcome == Outcome::Succeeded
            })
        };
        let failed = Vec::from_iter(records.iter().filter(|it| !is_mended(it)));
        if failed.is_empty() {
            // The cluster still knows a failure that `job clear-history` took from an active run.
            let is_cut = self.reruns.cleared.get(&spec.name) >= Some(&records[0].claimed_at);
            return (runs && !is_cut).then_some("has finished work of");
        }
        // A retry or a rerun may have done the work on another node.
        if records
            .iter()
            .any(|it| it.outcome == Outcome::Succeeded && (it.is_retry() || it.is_rerun()))
        {
            return None;
        }
        let is_named = |execution: &Execution| {
            // If the job has lost its steps, the nodes of a later run stand for the whole work.
            let later = records.iter().filter(|it| it.id > execution.id && !is_mended(it));
            let nodes = match &execution.node {
                Some(own) => vec![own],
                None => later.flat_map(|it| &it.node).collect(),
            };
            lines(plan, job, time).any(|line| {
                line.nodes.is_empty()
                    || nodes.iter().any(|it| line.nodes.contains(&it.name.to_string()))
            })
        };
        if !failed.iter().filter(|it| !it.is_retry() && !it.is_rerun()).all(|it| is_named(it)) {
            return Some("lacks failed work of");
        }
        let is_well = !(spec.disabled
            || spec.ephemeral
            || spec.rules().depends_on_past
            || spec.is_workflow()
            || is_paused(state, spec))
            // An edit can give it parents, or take its nodes or the value of a parameter.
            && records.iter().all(|it| it.revision == job.revision)
            && state.backfill_of(&spec.name).is_none()
            && state.teams().is_empty()
            && failed.iter().flat_map(|it| &it.node).all(|it| {
                state.known_node(&it.name).is_some_and(|it| {
                    it.drain.is_none()
                        && it.gone_since.is_none()
                        && !it.profile.has_left
                        && it.profile.max_runs.is_none()
                        && !was_expelled(state, &it.profile.name)
                })
            });
        if !runs {
            let mut repeats = lines(plan, job, time).flat_map(|it| &it.repeats);
            let is_damaged = repeats.any(|it| it.reason.contains("damage has left in the history"));
            return (is_well && !Exemption::SuccessForgotten.allows(is_damaged))
                .then_some("has no cause to leave out");
        }
        let is_forgotten = |child: &Arc<Job>| {
            let rules = child.spec.rules();
            let [only] = self.reruns.ended(&child.spec.name, time) else { return false };
            (only.outcome, only.revision) == (Outcome::Skipped, child.revision)
                && child.created < records[0].id.claim
                && (rules.parents.len(), rules.run_on) == (1, RunOn::Success)
                && state.open_of(child).all(|it| it.time() != time)
                && lines(plan, child, time).next().is_none()
                && !Exemption::SuccessForgotten
                    .allows(self.reruns.cleared.get(&child.spec.name).is_some_and(|it| time < *it))
        };
        children_of(state, &spec.name)
            .filter_map(|it| state.job(it))
            .any(is_forgotten)
            .then_some("lacks a blocked child of")
    }
}

/// Returns whether a time has only had its regular run and planned reruns, and all
/// of them had ended with a result when the client asked.
fn is_plain(state: &State, job: &Job, time: Wall, records: &[Arc<Execution>]) -> bool {
    let Some(regular) = records.first().filter(|it| it.trigger == Trigger::Schedule) else {
        return false;
    };
    state.live().all(|it| it.job != job.spec.name || it.time() != time)
        && records.iter().all(|it| {
            let is_planned = it.course.request.as_ref().is_some_and(|it| it.rerun.is_some());
            (is_planned || (it.group == regular.group && it.earlier_rounds().is_empty()))
                && it.job_created == job.created
                && matches!(it.outcome, Outcome::Succeeded | Outcome::Failed)
                && it.started_at.is_some()
                && Some(it.id.claim) <= state.applied()
                && it.finished_at < Some(state.last_stamp())
        })
}

/// Returns what a plan says about a time, whether it runs or not.
fn lines<'a>(plan: &'a RerunPlan, job: &Job, time: Wall) -> impl Iterator<Item = &'a Line> {
    let all = plan.runs.iter().chain(plan.left_out.values().flat_map(|it| &it.times));
    all.filter(move |it| it.job == job.spec.name && it.at == Some(time))
}
