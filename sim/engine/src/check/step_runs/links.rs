//! What users expect of steps that run another job or wait for one, and of `depends_on_past`.
//! Each method states its rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::history::change::Change;
use cronclave_core::history::retention::Limits;
use cronclave_core::id::ExecutionId;
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::job::Job;
use cronclave_core::jobs::node_tags::fits;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::StepRuns;
use crate::check::exemptions::Exemption;
use crate::check::model::actual::Actual;
use crate::check::terms::{has_label, is_confined, labels, owner, reaches};
use crate::check::violations::Judge;

/// A leader's decision may not know of a result that is this new.
const NOTICED_WITHIN: Duration = Duration::from_secs(3);

const DAY: Duration = Duration::from_secs(86_400);

/// Returns the text of the first rule that is broken.
fn broken<const N: usize>(rules: [(bool, &str); N]) -> Option<String> {
    rules.into_iter().find(|it| it.0).map(|it| it.1.to_owned())
}

/// Returns whether an execution has succeeded, in any round.
fn has_succeeded(execution: &Execution) -> bool {
    execution
        .earlier_rounds()
        .iter()
        .map(|it| it.outcome)
        .chain([execution.outcome])
        .any(|it| it == Outcome::Succeeded)
}

/// Returns a limit that the called runs of one job and caller exceed when one of them begins.
fn exceeded_limit(Actual { before, after, .. }: &Actual, execution: &Execution) -> Option<String> {
    let has_begun = |it: &Execution| it.outcome != Outcome::Waiting && it.course.step.is_none();
    if after.level() < Level(11)
        || execution.is_retry()
        || !has_begun(execution)
        || has_begun(before.open_execution(execution.id)?)
    {
        return None;
    }
    let (job, caller) = (after.job(&execution.job)?, execution.caller()?.run);
    let beside = after.open_of(job).filter(|it| has_begun(it) && it.revision == job.revision);
    let beside = beside.filter(|it| it.caller().is_some_and(|it| it.run == caller));
    let runs = BTreeSet::from_iter(beside.map(|it| it.group));
    // Older levels lend a place even in a limit that is exceeded already.
    let is_judged =
        |it: &str| after.level() >= Level::EXCEEDED_LIMITS || !before.limits().is_exceeded(it);
    let mut own =
        labels(&job.spec).filter(|it| reaches(after.teams(), it, &execution.job) && is_judged(it));
    own.find_map(|label| {
        let max = after.limits().max_of(&label)?;
        // A run that only waits for another job can have given up its place.
        let has_yielded = |run: &ExecutionId| {
            after.limits().yielded().get(run).is_some_and(|it| it.contains(&label))
        };
        let holders = BTreeSet::from_iter(runs.iter().copied().filter(|it| !has_yielded(it)));
        (holders.len() > max as usize)
            .then(|| format!("makes {holders:?} exceed the limit of {label}"))
    })
}

/// Returns whether a caller has given up its place in a limit, and does not have it back yet.
fn is_given_up(state: &State, called: &Execution, label: &String) -> bool {
    let yielded = state.limits().yielded();
    let mut lacking = state.yielding_runs(called).filter_map(|it| yielded.get(&it.id));
    Exemption::PlaceGivenUp.allows(lacking.any(|it| it.contains(label)))
}

impl StepRuns {
    /// An active run keeps its steps, but these may get the new name of a job.
    pub(super) fn follow_renames(&mut self, actual: &Actual) {
        let renames = actual.changes.iter().filter_map(|it| {
            if let Change::Rename { from, to } = it { Some((from, to)) } else { None }
        });
        for (from, to) in renames {
            for (id, run) in self.runs.iter_mut().filter(|it| actual.records.contains_key(it.0)) {
                let shown = actual.records[id].course.workflow.as_ref();
                if let Some((round, shown)) = run.rounds.values_mut().last().zip(shown)
                    && shown.definition != round.definition
                    && let Some(steps) = round.definition.relinked(from, to)
                {
                    round.definition = steps;
                }
            }
        }
    }

    /// Judges an entry whose records are known. `history` has the limits of the servers.
    pub(crate) fn check_links(&mut self, judge: &mut Judge, actual: &Actual, history: Limits) {
        for change in &actual.changes {
            if let Change::Forget(job) = change {
                self.forgotten.extend(actual.before.job(job).map(|it| it.created));
            }
        }
        let keeps_all = history == Limits::default();
        for execution in actual.records.values() {
            let wrong = if execution.link().is_some() {
                self.wrong_link(actual, execution, keeps_all)
            } else if execution.caller().is_some() && execution.course.step.is_none() {
                self.wrong_called(actual, execution, keeps_all)
            } else if let Some(job) = actual.before.job(&execution.job)
                && job.spec.rules().depends_on_past
            {
                self.wrong_after_past(actual, job, execution, keeps_all)
            } else {
                continue;
            };
            self.report(judge, execution, wrong);
        }
    }

    fn of_run(&self, run: ExecutionId) -> impl Iterator<Item = &Arc<Execution>> + Clone {
        self.records.range(run..).map(|it| it.1).filter(move |it| it.group == run)
    }

    /// Returns the records of a job under all its names, without those of steps.
    fn of_job<'a>(
        &'a self,
        state: &'a State,
        job: &'a Job,
    ) -> impl Iterator<Item = &'a Arc<Execution>> + Clone {
        let is_its = |name| {
            name == &job.spec.name || state.job(name).is_none_or(|it| it.created != job.created)
        };
        self.records.values().filter(move |it| {
            it.job_created == job.created && it.course.step.is_none() && is_its(&it.job)
        })
    }

    /// Returns whether the scheduled run for `time` has succeeded on all nodes a while ago.
    fn has_long_succeeded(&self, state: &State, job: &Job, time: Wall) -> bool {
        let by = Some(state.last_stamp() - NOTICED_WITHIN);
        let mut own = self.of_job(state, job).filter(|it| it.time() == time);
        !self.forgotten.contains(&job.created)
            && own.clone().any(|it| it.trigger == Trigger::Schedule && it.job == job.spec.name)
            && own.all(|it| it.outcome == Outcome::Succeeded && it.finished_at < by)
    }

    /// A called run has the time and the parameters of its step, which waits for it. It gives its
    /// caller no rights, shares only the places of its callers, and never waits for those. A rerun
    /// continues a called workflow.
    fn wrong_called(
        &self,
        actual: &Actual,
        execution: &Execution,
        keeps_all: bool,
    ) -> Option<String> {
        let (before, after, caller) = (&actual.before, &actual.after, execution.caller()?);
        let step = after
            .open_execution(caller.step)
            .filter(|it| it.link().and_then(|it| it.called) == Some(execution.group));
        if !execution.outcome.is_open() {
            let (run, own) = before
                .open_execution(caller.run)
                .and_then(|it| Some((it, before.job(&it.job)?)))?;
            let is_own = |it: &String| execution.reason.contains(&format!("label {it} is reached"));
            let is_behind = execution.outcome == Outcome::Missed
                && run.revision == own.revision
                && labels(&own.spec).filter(is_own).any(|it| !is_given_up(before, execution, &it));
            let mut drains = before.known_nodes().filter_map(|it| Some(it.drain.as_ref()?.since));
            let is_stranded = execution.outcome == Outcome::Missed
                && execution.reason.contains("drained")
                && before.job(&execution.job).is_some_and(|job| {
                    let mut nodes =
                        before.known_nodes().filter(|it| fits(&job.spec.tags, &it.profile.tags));
                    nodes.next().is_some_and(|it| it.drain.is_some() && it.gone_since.is_none())
                        && nodes.next().is_none()
                })
                && drains.all(|since| Some(since) > run.started_at);
            let pause = before.pauses().of_cluster().filter(|_| before.level() >= Level(11));
            let is_paused = pause.is_some_and(|it| execution.reason.ends_with(&it.explain()));
            return broken([
                (is_paused, "is given up in a pause that lets its caller go on"),
                (is_behind, "is missed at a limit that its caller holds"),
                (is_stranded, "is missed because its only node was drained after its caller began"),
            ]);
        }
        let Some(step) = step else { return Some("runs, but no step waits for it".to_owned()) };
        if execution.id != execution.group || before.open_execution(execution.id).is_some() {
            return exceeded_limit(actual, execution);
        }
        let (own, job) = after.job(&step.job).zip(after.job(&execution.job))?;
        let (place, run) = (step.course.step.as_ref()?, before.workflow_run(caller.run)?);
        let link = after.step_of(step)?.link()?;
        let params = &execution.course.request.as_ref()?.params;
        let has_mode = link.params()?.is_empty() || params.get("mode") == run.params.get("mode");
        let team = |job: &Job| owner(after.teams(), job.spec.name.as_str());
        let is_held = |it: &String| {
            run.revision != own.revision
                || place.round > 1
                || has_label(&own.spec, it)
                || step.lent_labels().contains(it)
        };
        let earlier =
            run.steps[place.position].parts[place.part].called.and_then(|it| self.records.get(&it));
        let starts_anew = earlier.is_some_and(|it| {
            (&it.job, it.job_created) == (&execution.job, execution.job_created)
                && job.spec.is_workflow()
                && it.id != execution.id
                && execution.earlier_rounds().is_empty()
                && it.course.workflow.as_ref().is_some_and(|it| it.params == *params)
        });
        let request = before.open_execution(caller.run)?.course.request.as_ref();
        let has_consent = before.level() < Level(12) || request.is_some_and(|it| it.allows_repeats);
        let may_begin_anew = has_consent && self.forgotten.contains(&job.created);
        broken([
            (link.job != execution.job || !link.is_call, "is not the job that its step runs"),
            (execution.time() != step.time() || !has_mode, "lacks the time or a value of its step"),
            (team(own) != team(job), "is called by another team"),
            (
                is_confined(after, &own.spec) && !is_confined(after, &job.spec),
                "has more rights than its caller",
            ),
            (job.spec.disabled, "is called although its job is disabled"),
            (!caller.labels.iter().all(is_held), "passes a limit that no caller counts for"),
            (starts_anew && keeps_all && !may_begin_anew, "begins anew in a rerun"),
        ])
    }

    /// Such a step takes no node, and does not time out early. A call ends with its run and like
    /// it, has its results, and passes on a cancel or a timeout. A wait succeeds only after a
    /// success on that day, and does not time out after one.
    fn wrong_link(
        &self,
        actual: &Actual,
        execution: &Execution,
        keeps_all: bool,
    ) -> Option<String> {
        let (state, progress) = (&actual.before, execution.link()?);
        let link = state.step_of(state.open_execution(execution.id)?)?.link()?;
        let (is_good, is_over) =
            (execution.outcome == Outcome::Succeeded, execution.reason.starts_with("timeout"));
        let waited = actual.after.last_stamp().saturating_since(execution.due);
        let is_early = is_over
            && link.timeout.is_none_or(|it| waited < it)
            && !self.moved.contains(&execution.run());
        if is_early || execution.node.is_some() {
            return Some("times out early, or has a node".to_owned());
        }
        if let Some(run) = progress.called {
            let mut open = actual.after.open().filter(|it| it.group == run).peekable();
            let is_stopped = is_over || execution.course.cancelled.is_some();
            let mut good = self.of_run(run).map(|it| it.outcome == Outcome::Succeeded);
            let id = execution.course.results.as_ref().and_then(|it| it.get("id"));
            let plain = self.of_run(run).filter(|it| it.node.is_some());
            let mut given = plain.map(|it| self.processes.given.get(&it.id)?.get("id")).peekable();
            return broken([
                (open.peek().is_some() != execution.outcome.is_open(), "does not end with its run"),
                (
                    is_stopped && open.any(|it| it.course.cancelled.is_none()),
                    "is stopped, but its run is not",
                ),
                (is_good && !good.clone().any(|it| it), "succeeds although its run has not"),
                (
                    !is_good
                        && !is_stopped
                        && good.all(|it| it)
                        && !self.may_fail_after_success(actual, execution, run),
                    "fails although its run has succeeded",
                ),
                (
                    id.is_some() && given.peek().is_some() && given.all(|it| it != id),
                    "has a result that its run has not given",
                ),
            ]);
        }
        let (job, time) = (state.job(&link.job).filter(|_| !link.is_call)?, execution.time());
        // Two time zones can be a day apart.
        let near =
            if link.date == "${run:time}" { time..=time } else { time - DAY * 2..=time + DAY * 2 };
        let mut all = self.of_job(state, job).filter(|it| it.times().any(|it| near.contains(&it)));
        let has_success = all.any(|it| has_succeeded(it));
        let team = |name: &str| owner(state.teams(), name);
        let is_foreign = team(execution.job.as_str()).is_some_and(|own| {
            team(link.job.as_str()) != Some(own)
                && job.spec.rules().shared_with.iter().all(|it| it != own)
        });
        let is_in_vain = is_over
            && keeps_all
            && near == (time..=time)
            && self.has_long_succeeded(state, job, time);
        broken([
            (is_good && !has_success, "ends its wait before the job has succeeded"),
            (is_good && is_foreign, "learns the result of a job that is not shared"),
            (is_in_vain, "times out although the job has succeeded"),
        ])
    }

    fn may_fail_after_success(&self, actual: &Actual, call: &Execution, run: ExecutionId) -> bool {
        let (before, after) = (&actual.before, &actual.after);
        let Some(step) = before.open_execution(call.id).and_then(|it| before.step_of(it)) else {
            return false;
        };
        let team = |it: &Execution| owner(after.teams(), it.job.as_str());
        let ends = Vec::from_iter(self.of_run(run));
        let gives_all = |it: &Execution| {
            let has = |name| it.course.results.as_ref().is_some_and(|it| it.contains_key(name));
            // A rerun on some of the nodes is a part of a run on several.
            it.node.is_some() && it.required_nodes().is_empty() && step.results.keys().all(has)
        };
        let has_all = matches!(ends[..], [only] if gives_all(only));
        // A run has no record if its job is deleted in the entry that creates it.
        let is_deleted =
            ends.is_empty() && step.link().is_some_and(|it| after.job(&it.job).is_none());
        Exemption::CalledJobDeleted.allows(is_deleted)
            || Exemption::CalledInOtherTeam.allows(ends.iter().any(|it| team(it) != team(call)))
            || Exemption::ResultMissing.allows(!step.results.is_empty() && !has_all)
    }

    /// With `depends_on_past`, a run for a scheduled time begins only after a success for the last
    /// time that was not skipped. It is not missed because of a time that has succeeded, and only a
    /// pause skips it.
    fn wrong_after_past(
        &self,
        actual: &Actual,
        job: &Job,
        execution: &Execution,
        keeps_all: bool,
    ) -> Option<String> {
        let state = &actual.before;
        let is_new = Some(execution.group.claim) == actual.after.applied();
        let is_regular = is_new && execution.trigger == Trigger::Schedule;
        let has_waited =
            state.open_execution(execution.id).map_or(is_new, |it| it.outcome == Outcome::Waiting);
        let begins_rerun = state.level() >= Level(11)
            && execution.is_rerun()
            && execution.begins_run()
            && !execution.is_for_now()
            && !execution.course.is_forced
            && execution.revision == job.revision
            && has_waited
            && matches!(execution.outcome, Outcome::Claimed | Outcome::Running);
        if !(is_regular || begins_rerun) || self.forgotten.contains(&job.created) {
            return None;
        }
        if state.level() >= Level(11)
            && execution.outcome == Outcome::Skipped
            && execution.reason.contains("concurrency")
        {
            return Some("is dropped, although later times depend on it".to_owned());
        }
        let own = self.of_job(state, job);
        // A skipped time counts once somebody runs it after all.
        let has_run = |time| own.clone().any(|it| it.time() == time && has_succeeded(it));
        let scheduled = own.clone().filter(|it| {
            // A child that has lost its parent misses a time without a run of that.
            let is_of_child = it.course.lineage.is_some() || it.trigger == Trigger::Parent;
            // For a rerun, the previous time can be one that only a backfill has run.
            let is_backfilled = begins_rerun
                && it.course.request.as_ref().is_some_and(|it| it.is_by_present_schedule)
                && has_run(it.time());
            it.trigger == Trigger::Schedule || is_of_child && !it.is_manual() || is_backfilled
        });
        // The previous time can lie inside a missed range, whose record names only its ends.
        let mut spans = scheduled.clone().filter_map(|it| it.span);
        if let Some(span) =
            spans.find(|it| it.first < execution.time() && execution.time() <= it.last)
            && own
                .clone()
                .any(|it| (span.first..execution.time()).contains(&it.time()) && has_succeeded(it))
        {
            return None;
        }
        let times = scheduled.filter_map(|it| {
            let time = it.span.map_or(it.time(), |it| it.last);
            (it.outcome != Outcome::Skipped || has_run(time)).then_some((time, &it.job))
        });
        let (last, _) =
            times.filter(|it| it.0 < execution.time()).max().filter(|it| *it.1 == execution.job)?;
        let mut own = own.filter(|it| it.times().any(|it| it == last));
        // It was backfilled, or the job was a child then and may have followed a manual run.
        if own.clone().all(|it| it.trigger != Trigger::Schedule) {
            return None;
        }
        let is_known = keeps_all || own.clone().any(|it| it.outcome.is_open() && !it.is_rerun());
        let has_success = own.any(|it| has_succeeded(it));
        let is_held = keeps_all && execution.reason.contains("depends_on_past");
        broken([
            (
                execution.outcome.is_open() && is_known && !has_success,
                "begins before its previous time has succeeded",
            ),
            (
                is_held && self.has_long_succeeded(state, job, last),
                "is missed behind a time that has succeeded",
            ),
        ])
    }
}
