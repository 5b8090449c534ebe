//! Which jobs a step may run or wait for, and what it gets from a called run.
//!
//! Names are looked up when a step runs, so jobs can be saved in any order. A job that a step may
//! not use looks like one that does not exist.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::executors::references::{self, Kinds};
use crate::id::{JobName, LogIndex};
use crate::model::access::Rank;
use crate::model::definitions::Edit;
use crate::model::execution::{Execution, Outcome, RunResult};
use crate::model::job::{Concurrency, Job, JobSpec};
use crate::model::options::CatchUp;
use crate::model::options::steps::{CALL_DEPTH_MAX, Link, Step, Steps};
use crate::model::run_values::Values;
use crate::state::State;
use crate::state::level::Level;

/// Permissions.
impl State {
    /// Returns the open steps that run other jobs or wait for them.
    pub(crate) fn open_links(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.runs.links().iter().filter_map(|id| self.open_execution(*id))
    }

    /// Returns the definition of the step of an open execution.
    #[doc(hidden)]
    pub fn step_of(&self, execution: &Execution) -> Option<&Step> {
        let place = execution.course.step.as_ref()?;
        Some(self.workflow_run(place.run)?.step(place.position)?.0)
    }

    /// Returns the job that an open step runs or waits for, or why it cannot use one.
    pub(crate) fn linked_job(&self, step: &Execution) -> Result<&Arc<Job>, String> {
        let found = self.job(&step.job).zip(self.step_of(step).and_then(Step::link));
        let (own, link) = found.ok_or("the step names no job")?;
        match self.stays_confined(step) && !self.is_confined(&own.spec) {
            true => self.target_of(&own.spec.confined(), &link),
            false => self.target_of(&own.spec, &link),
        }
    }

    fn target_of(&self, own: &JobSpec, link: &Link<'_>) -> Result<&Arc<Job>, String> {
        let job = self.job(&link.job).filter(|it| self.may_link(own, &it.spec, link.is_call));
        let verb = if link.is_call { "run" } else { "wait for" };
        job.ok_or_else(|| format!("there is no job {} that this job may {verb}", link.job))
    }

    /// Returns whether a step of `own` may use `other`. No editor of `own` gains a right by it.
    fn may_link(&self, own: &JobSpec, other: &JobSpec, is_call: bool) -> bool {
        if !self.is_same_team(&own.name, &other.name) {
            let is_of_team = self.teams().of_job(&own.name).is_some();
            return !is_call
                && self.is_visible_to(&other.name, &own.name)
                && (is_of_team || !own.rules().confined);
        }
        let editors = self.access().roles.values().filter(|it| it.rank >= Rank::Editor);
        !self.is_confined(own)
            || ((!is_call || self.is_confined(other))
                && editors.filter(|it| it.covers(own)).all(|it| it.covers(other)))
    }

    pub(in crate::state) fn is_same_team(&self, one: &JobName, other: &JobName) -> bool {
        self.teams().owner_of(one.as_str()) == self.teams().owner_of(other.as_str())
    }

    /// Returns whether the team of the job `reader`, if it has one, may know of `job`.
    pub(crate) fn is_visible_to(&self, job: &JobName, reader: &JobName) -> bool {
        let mut shared = self.job(job).into_iter().flat_map(|it| &it.spec.rules().shared_with);
        let team = self.teams().owner_of(reader.as_str());
        team.is_none_or(|team| self.is_same_team(job, reader) || shared.any(|it| it == team))
    }

    /// Returns the jobs with steps that name `job`, and whose teams may know of it.
    pub(crate) fn jobs_that_follow_rename(&self, job: &JobName) -> Vec<Arc<JobSpec>> {
        let all = self.jobs_linking(job).filter(|it| self.is_visible_to(job, &it.name));
        all.cloned().collect()
    }

    /// Returns the jobs with steps that run `job` or wait for it.
    #[doc(hidden)]
    pub fn jobs_linking(&self, job: &JobName) -> impl Iterator<Item = &Arc<JobSpec>> {
        self.flows.linked_by(job).filter_map(|it| Some(&self.job(it)?.spec))
    }
}

/// The graph of calls.
impl State {
    /// Returns the names that these steps of the job `own` run, within its team.
    fn callees<'a>(
        &self,
        own: &JobName,
        steps: impl IntoIterator<Item = &'a Step>,
    ) -> Vec<JobName> {
        let calls = steps.into_iter().filter_map(Step::link).filter(|it| it.is_call);
        calls.map(|it| it.job).filter(|it| self.is_same_team(own, it)).collect()
    }

    /// Returns the names that these steps of `own` run, directly or not, each with a caller.
    pub(in crate::state) fn called_by<'a>(
        &self,
        own: &JobName,
        steps: impl IntoIterator<Item = &'a Step>,
    ) -> BTreeMap<JobName, JobName> {
        let first = self.callees(own, steps).into_iter().map(|it| (it, own.clone()));
        let (mut found, mut open) = (BTreeMap::new(), VecDeque::from_iter(first));
        while let Some((name, caller)) = open.pop_front() {
            if found.contains_key(&name) {
                continue;
            }
            if let Some(job) = self.job(&name).filter(|it| it.spec.name != *own) {
                let next = self.callees(own, job.spec.rules().steps.all());
                open.extend(next.into_iter().map(|it| (it, name.clone())));
            }
            found.insert(name, caller);
        }
        found
    }

    /// Returns the error for a job that would run itself, with the jobs on the way, or that a
    /// rename would leave waiting for its own run.
    #[doc(hidden)]
    pub fn call_cycle(&self, spec: &JobSpec) -> Option<String> {
        let mut waits = spec.rules().steps.links().filter(|it| !it.is_call);
        if waits.any(|it| it.is_to_own_run(&spec.name)) {
            return Some(format!("a step of {} would wait for its own run", spec.name));
        }
        let (own, callers) = (&spec.name, self.called_by(&spec.name, spec.rules().steps.all()));
        let back = std::iter::successors(Some(callers.get(own)?), |it| callers.get(*it));
        let mut way = Vec::from_iter(back.take_while(|it| *it != own).map(JobName::as_str));
        way.push(own.as_str());
        way.reverse();
        Some(format!("the job would run itself: {} runs {own}", way.join(" runs ")))
    }

    /// Returns those of the edits of a change whose jobs run themselves after it.
    pub(crate) fn call_cycles<'a>(
        &self,
        edits: impl Iterator<Item = &'a Edit>,
    ) -> impl Iterator<Item = (&'a Edit, String)> {
        edits.filter_map(|it| Some((it, self.call_cycle(&self.job(&it.after.job()?.name)?.spec)?)))
    }

    fn calls_too_deep(&self, spec: &JobSpec) -> bool {
        let below = |it: &JobSpec| self.callees(&spec.name, it.rules().steps.all());
        let mut level = BTreeSet::from_iter(below(spec));
        for _ in 0..CALL_DEPTH_MAX {
            level =
                level.iter().filter_map(|it| self.job(it)).flat_map(|it| below(&it.spec)).collect();
        }
        !level.is_empty()
    }

    /// Returns warnings about the steps of a job that name other jobs, and `depends_on_past`.
    #[doc(hidden)]
    pub fn link_warnings(&self, spec: &JobSpec) -> Vec<String> {
        let mut all = Vec::from_iter(spec.rules().steps.all().iter().filter_map(|step| {
            let why = self.check_target(spec, step, &step.link()?).err()?;
            Some(format!("step {}: {why}", step.name))
        }));
        if self.calls_too_deep(spec) {
            all.push(format!("its calls of jobs fail beyond a depth of {CALL_DEPTH_MAX}"));
        }
        let misfire = self.misfire_of(spec);
        let drops = misfire.max.is_some() || misfire.policy.unwrap_or_default() != CatchUp::All;
        if spec.rules().depends_on_past && drops {
            all.push("depends_on_past: a time that misfire drops holds back all later ones".into());
        }
        all
    }

    /// Returns a limit of `own` that can hold up a run of `other` that it waits for, and has not
    /// called. A called run waits for such a run if its job allows only one at a time.
    fn contested_limit(&self, own: &JobSpec, other: &JobSpec, is_call: bool) -> Option<&str> {
        let in_step = |label| other.is_workflow() && other.tasks().any(|it| it.1.has_label(label));
        let is_needed = |label| match is_call {
            true => other.concurrency != Concurrency::Allow && in_step(label),
            false if self.level >= Level::MISSING_WORK => false,
            false => other.has_label(label) || in_step(label),
        };
        let is_known = self.is_same_team(&own.name, &other.name);
        self.limits().of(own).into_keys().find(|label| is_known && is_needed(label))
    }

    fn check_target(&self, spec: &JobSpec, step: &Step, link: &Link<'_>) -> Result<(), String> {
        let (other, name) = (&self.target_of(spec, link)?.spec, &link.job);
        if let Some(label) = self.contested_limit(spec, other, link.is_call) {
            return Err(format!(
                "while it waits, its run holds a place in the limit {label}, which {name} needs: \
                 give that label only to steps"
            ));
        }
        if other.ephemeral && !self.children_of(name).any(|it| self.is_same_team(it, name)) {
            return Err(format!(
                "job {name} is ephemeral, so a step that needs it fails once it has succeeded and \
                 is deleted: remove ephemeral"
            ));
        }
        if !link.is_call {
            return Ok(());
        }
        let (rules, in_job) = (other.rules(), |why| format!("job {name}: {why}"));
        let params = link.params().unwrap_or_default();
        let given = Values::from_iter(
            params.iter().map(|(key, it)| (key.trim().to_ascii_lowercase(), it.into())),
        );
        given.keys().try_for_each(|it| rules.params.get(it).map(drop)).map_err(in_job)?;
        if given.values().all(|it| references::valid(it.json(), Kinds::ALL).next().is_none()) {
            rules.params.of_run(&given).map_err(in_job)?;
        }
        if other.is_workflow() {
            step.results
                .iter()
                .try_for_each(|it| source_of(&rules.steps, it).map(drop))
                .map_err(in_job)?;
        }
        match self.children_of(name).any(|it| self.is_same_team(it, name)) {
            _ if other.disabled => Err(format!("job {name} is disabled, so the step fails")),
            true => Err(format!("the child jobs of {name} do not follow the run that it starts")),
            false => Ok(()),
        }
    }
}

/// Results.
impl State {
    /// Returns the last entry that has replaced the record of a workflow in the history.
    pub(crate) fn last_change_of_ended_run(&self) -> LogIndex {
        *self.flows.repeat_ended()
    }

    /// Returns the result of an open step whose called run has ended as `end` says.
    pub(crate) fn result_of_call(&self, step: &Execution, end: &Execution) -> RunResult {
        let failure = |reason| RunResult::new(Outcome::Failed, reason);
        // The job may have moved to another team since the call.
        if !self.is_same_team(&step.job, &end.job) {
            return failure("the called job belongs to another team now".to_owned());
        }
        let run = format!("run {} of job {}", end.group, end.job);
        if end.outcome == Outcome::Succeeded {
            let wanted = self.step_of(step).into_iter().flat_map(|it| &it.results);
            return match results_of(end, wanted) {
                Ok(results) => RunResult { results, ..RunResult::new(end.outcome, run) },
                Err(why) => failure(format!("{run} has succeeded, but {why}")),
            };
        }
        let is_timed_out = step.link().is_some_and(|it| it.is_timed_out);
        let reason = match is_timed_out {
            true => step.reason.clone(),
            false if end.reason.is_empty() => format!("{run}: {}", end.outcome.as_str()),
            false => format!("{run}: {}: {}", end.outcome.as_str(), end.reason),
        };
        // A run that waited at the end of a recovery's data may have begun in the lost cluster.
        let may_have_run = end.course.is_in_doubt
            && end.outcome == Outcome::Skipped
            && self.level >= Level::RECORDED_WORK;
        let is_lost = end.outcome == Outcome::Lost || may_have_run;
        let outcome = if is_lost { Outcome::Lost } else { Outcome::Failed };
        // The reason of a timeout names no job, so the line could not be hidden from any reader.
        let has_line = !is_timed_out || self.level < Level::HIDDEN_CALLS;
        RunResult {
            exit_code: end.exit_code,
            output: if has_line { end.error_line() } else { String::new() },
            ..RunResult::new(outcome, reason)
        }
    }
}

/// Returns the `wanted` results of a run that has succeeded. Each comes with its pointer.
fn results_of<'a>(
    end: &Execution,
    wanted: impl Iterator<Item = (&'a String, &'a String)>,
) -> Result<Values, String> {
    let find = |wanted @ (name, _): (&String, &String)| {
        let found = match &end.course.workflow {
            Some(run) => {
                let (at, own) = source_of(&run.definition, wanted)?;
                run.results_of(at).remove(&own).ok_or("")
            }
            None => end
                .course
                .results
                .as_ref()
                .and_then(|it| it.get(name))
                .cloned()
                .ok_or(", or ran on several nodes"),
        };
        Ok((name.clone(), found.map_err(|or| format!("it gave no result {name}{or}"))?))
    };
    wanted.map(find).collect()
}

/// Returns the step of a called workflow that gives a result, and the name that it has there.
fn source_of(
    steps: &Steps,
    (name, pointer): (&String, &String),
) -> Result<(usize, String), String> {
    let pointer = pointer.trim_matches('/').to_ascii_lowercase();
    let (step, own) = pointer.split_once('/').unwrap_or((&pointer, name));
    let gives = |it: &Step| (step.is_empty() || it.name == step) && it.results.contains_key(own);
    let mut givers = steps.all().iter().enumerate().filter(|(_, it)| gives(it));
    match (givers.next(), givers.next()) {
        (Some((at, _)), None) => Ok((at, own.to_owned())),
        (Some((_, it)), Some(_)) => Err(format!(
            "several steps have the result {own}: choose one, as in {name}: /{}/{own}",
            it.name
        )),
        (None, _) if step.is_empty() => Err(format!("no step has the result {own}")),
        (None, _) => Err(format!("it has no step {step} with the result {own}")),
    }
}
