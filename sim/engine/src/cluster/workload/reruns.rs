//! Requests about missing work: reruns of a period, their cancels, and marks.

use std::time::Duration;

use cronclave_core::history::query::Page;
use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::run_values::Datum;
use cronclave_core::jobs::workflow_run::{RepeatFrom, StepStatus, WorkflowRun};
use cronclave_core::node::request::Request;
use cronclave_core::state::level::Level;
use cronclave_core::state::run_command::RunCommand;
use cronclave_core::time::Wall;
use cronclave_scheduler::planning::reruns::marks::Decision;
use cronclave_scheduler::planning::reruns::{Planner, Selection};
use serde_json::json;

use super::repairs::Repair;
use super::{Client, Purpose};

/// What a client wants of a plan.
#[derive(Debug)]
pub(super) enum Goal {
    /// The missing work of all jobs from this time on.
    All(Wall),
    Selected,
    Mark(JobName),
}

impl Client<'_> {
    /// Sometimes cancels an active rerun. Reruns are short, so each request has this chance.
    pub(super) fn cancel_rerun(&mut self) -> Option<Request> {
        let state = self.state;
        let id =
            state.backfills().filter(|it| !it.status.has_ended()).find_map(|it| it.rerun_id())?;
        let jobs = state.rerun_parts(id).iter().map(|it| it.plan.job.clone()).collect();
        self.happens(5)
            .then(|| self.run_command("rerun-missing", RunCommand::CancelRerun(id, jobs)))
    }

    /// Begins to plan a rerun.
    pub(super) fn rerun_missing(&mut self, name: &JobName) -> Option<Request> {
        let (state, now) = (self.state, self.state.last_stamp());
        let since = now - Duration::from_secs(self.number(5..=40).into());
        let since = self.memory.in_doubt.iter().map(|it| it.1).fold(since, Wall::min);
        let mut it = Selection::new(since, now);
        it.jobs.extend(self.happens(40).then(|| name.to_string()));
        if self.happens(15) {
            it.nodes.extend(self.one_of(state.known_nodes().map(|it| it.profile.name.clone())));
        }
        it.team = self.team.map(|team| format!("t{team}"));
        (it.includes_lost, it.includes_skipped, it.at_once) =
            (self.happens(30) && !self.is_careful(), self.happens(30), self.number(1..=3));
        it.includes_dropped = it.at_once == 3;
        let is_all = it.jobs.is_empty() && it.nodes.is_empty() && it.team.is_none();
        self.begin_plan(it, if is_all { Goal::All(since) } else { Goal::Selected })
    }

    /// Begins to prepare the mark for a time at which a job has had a problem.
    pub(super) fn mark_time(&mut self) -> Option<Request> {
        if let Some((job, time)) = self.one_of(self.memory.in_doubt.clone()) {
            return self.begin_plan(Selection::for_mark(&job, (time, time)), Goal::Mark(job));
        }
        let job = self.one_of(self.state.jobs_with_problems())?;
        let time = self.one_of(self.state.problems_of(job))?.arrears.since?;
        self.begin_plan(Selection::for_mark(job, (time, time)), Goal::Mark(job.clone()))
    }

    /// Returns the mark for a failed step of a run, if this client makes one.
    pub(super) fn mark_step(&mut self, run: &WorkflowRun) -> Option<RepeatFrom> {
        if self.features.get("mark-done") == 0
            || self.state.level() < Level::RERUNS
            || self.happens(60)
        {
            return None;
        }
        let (step, progress) =
            self.one_of(run.iter().filter(|(_, it)| it.status == StepStatus::Failed))?;
        let count = progress.parts.iter().map(|it| it.results.len() + it.failed_on().count()).sum();
        let value = if count > 1 { json!(vec!["1"; count]) } else { json!("1") };
        let results = step.results.keys().map(|name| (name.clone(), Datum::from(&value)));
        Some(decision()?.about_step(step.name.clone(), results.collect()))
    }

    pub(super) fn begin_plan(&mut self, mut selection: Selection, goal: Goal) -> Option<Request> {
        selection.allows_repeats = self.allows_repeats();
        let planner =
            Planner::new(self.state, selection, Role::whole(Rank::Admin), self.state.last_stamp())
                .ok()?;
        let (job, select) = planner.next_query()?;
        Some(self.read_for(Purpose::Plan(Box::new(planner), goal), job, select))
    }

    /// Asks for the next page of the history, or sends the command after the last one.
    pub(super) fn continue_plan(
        &mut self,
        mut planner: Box<Planner>,
        goal: Goal,
        page: &Page,
    ) -> Option<Request> {
        planner.read(page.clone()).ok()?;
        if let Some((job, select)) = planner.next_query() {
            return Some(self.read_for(Purpose::Plan(planner, goal), job, select));
        }
        if let Goal::Mark(job) = goal {
            let mark = planner.mark(&job, decision()?).ok()?;
            let time = mark.request.time?;
            return self.begin_repair(&job, (time, time), Repair::Mark(mark));
        }
        let plan = planner.finish();
        if let Goal::All(since) = goal {
            self.memory.rerun_plan = Some((since, plan.clone()));
        }
        (plan.total > 0).then(|| self.run_command("rerun-missing", RunCommand::Rerun(plan.command)))
    }
}

fn decision() -> Option<Decision> {
    Decision::new("ada".to_owned(), "done elsewhere")
}
