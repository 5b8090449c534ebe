//! Decides about the steps that run another job or wait for one.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use serde_json::Value;

use super::entry_size::EntrySize;
use super::lookups::{Answer, Question};
use super::{Leader, Step, wake_at};
use crate::dispatch::missing_work::{Terms, Work};
use crate::dispatch::run_context;
use crate::dispatch::run_times::period;
use crate::dispatch::timing::time_zone_of;
use crate::executors::references::{self, Kinds};
use crate::id::{ExecutionId, JobName};
use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::job::Job;
use crate::model::options::steps::Link;
use crate::model::run_values::{Datum, Values};
use crate::schedule::format_go_duration;
use crate::state::State;
use crate::state::command::{LinkDecision, Placement};
use crate::state::level::Level;
use crate::state::run_command::Rest;
use crate::time::Now;
use crate::verdict::recorded::TimeRecords;
use crate::verdict::{Verdict, may_have_effect};

/// How long a timeout waits for a read of the history, if the awaited job keeps changing.
const LAST_READ_WITHIN: Duration = Duration::from_secs(1);

/// With more steps than this, each look at one is followed by a pause of some times its cost.
const LOOKS_ALWAYS: u32 = 16;
const PAUSE_PER_LOOK: Duration = Duration::from_micros(200);

/// The advice for a step that cannot go on with the run that it has called before.
const START_ANEW: &str = "for a new run, rerun from this step";

/// The reason after a cleared history, a deletion of the called job, or a step for another job.
const UNRECORDED: &str = "the job has no record of it, so finished work could run again: if that \
                          does no harm, add --allow-repeats";

/// A decision with its reason, or why the step fails. `Ok(None)` while the history is read.
type Decided = Result<Option<(LinkDecision, String)>, String>;

impl Leader {
    /// Adds a placement for each of these steps that can go on, or has another reason to wait.
    pub(super) fn decide_links(
        &mut self,
        now: Now,
        state: &State,
        size: &mut EntrySize,
        step: &mut Step,
    ) {
        if now.mono < self.link_look_at {
            return wake_at(step, self.link_look_at);
        }
        let mut looks = 0;
        for execution in state.open_links().filter(|it| it.course.cancelled.is_none()) {
            if size.is_full(&step.placements) {
                break;
            }
            looks += 1;
            let placement = self.decide_link((now, state), execution, step);
            step.placements.extend(placement);
        }
        if looks > LOOKS_ALWAYS {
            self.link_look_at = now.mono + PAUSE_PER_LOOK * looks;
        }
    }

    fn decide_link(
        &mut self,
        at @ (now, state): (Now, &State),
        execution: &Execution,
        step: &mut Step,
    ) -> Option<Placement> {
        let (link, progress) = (state.step_of(execution)?.link()?, execution.link()?);
        let is_over = link.timeout.is_some() && now.wall >= execution.not_before;
        if link.timeout.is_some() && !is_over {
            wake_at(step, now.mono + execution.not_before.saturating_since(now.wall));
        }
        let decided = match progress.called {
            _ if progress.is_timed_out => return None,
            None if !link.is_call => self.await_job(at, execution, (&link, is_over), step),
            None if !is_over => self.call_job(at, execution, &link, step),
            Some(_) | None => Ok(Some((LinkDecision::Wait, execution.reason.clone()))),
        };
        // A limit, a label or the level can change during the wait.
        let has_to_yield = || {
            !link.is_call
                && state.level() >= Level::MISSING_WORK
                && (!progress.is_blocked || !state.places_to_yield(execution.run()).is_empty())
        };
        let (link, reason) = match decided.transpose()? {
            Ok((LinkDecision::Wait, why)) if is_over => {
                (None, format!("timeout after {}: {why}", format_go_duration(link.timeout?)))
            }
            Ok((LinkDecision::Wait, why)) if why == execution.reason && !has_to_yield() => {
                return None;
            }
            Ok((decision, reason)) => (Some(Box::new(decision)), reason),
            Err(reason) => (None, reason),
        };
        Some(Placement { link, ..Placement::given_up(execution.id, reason) })
    }

    /// A failed run does not end the wait, because a rerun can still make up for it.
    fn await_job(
        &mut self,
        at @ (now, state): (Now, &State),
        execution: &Execution,
        (link, is_over): (&Link<'_>, bool),
        step: &mut Step,
    ) -> Decided {
        let (job, name) = (state.linked_job(execution)?, &link.job);
        let date = filled(state, execution, link.date)?;
        let period = period(&date, &time_zone_of(state, &job.spec), now.wall)?;
        let why = match self.look_up(at, job, Question::Period(period, execution.time()), step) {
            Some((Answer::Time(it), _)) if it.verdict.is_success() => {
                let reason = format!("job {name}: its {}", it.describe(state, job));
                return Ok(Some((LinkDecision::Succeed(Values::new()), reason)));
            }
            // The run may have succeeded just before the timeout.
            Some((_, false)) if is_over && now.wall < execution.not_before + LAST_READ_WITHIN => {
                return Ok(None);
            }
            None => return Ok(None),
            Some((Answer::Time(it), _)) => format!("its {}", it.describe(state, job)),
            Some((Answer::Error(why), _)) => why,
            Some((Answer::Nothing | Answer::Run(_) | Answer::Deleted, _)) => {
                format!("it has no run for {date}")
            }
        };
        Ok(Some((LinkDecision::Wait, format!("it waits for job {name}: {why}"))))
    }

    /// Decides whether a step can make its `call` of a new run now, or needs `--lost` for that.
    fn call_anew(
        &mut self,
        at @ (_, state): (Now, &State),
        (job, call): (&Job, Decided),
        execution: &Execution,
        step: &mut Step,
    ) -> Decided {
        if !spares_lost(state, execution) {
            return call;
        }
        // A client's rerun of an earlier call can still lose work.
        let mut reruns = state.open_of(job).filter(|it| {
            it.caller().is_none() && it.called_for().is_some() && it.time() == execution.time()
        });
        if let Some(run) = reruns.find(|it| it.called_for() == state.called_for(execution)) {
            return Ok(Some(wait_for_rerun(run.id, &job.spec.name)));
        }
        // After that wait, the answer that another item has got is outdated.
        let has_waited = execution.link().is_some_and(|it| it.is_blocked);
        let ended = state.last_change_of_ended_run().max(state.last_amendment(&job.spec.name));
        let since = if has_waited { ended.max(execution.id.claim) } else { execution.id.claim };
        let question = Question::LostRerun(execution.time(), since);
        match self.look_up(at, job, question, step) {
            Some((Answer::Error(why), _)) => Err(why),
            Some(_) => call,
            None => Ok(None),
        }
    }

    /// In a further round, a step continues the run that it has called. So steps and nodes that
    /// have succeeded there do not run twice.
    fn call_job(
        &mut self,
        at @ (_, state): (Now, &State),
        execution: &Execution,
        link: &Link<'_>,
        step: &mut Step,
    ) -> Decided {
        let job = state.linked_job(execution)?;
        let (params, named) = params_of(state, execution, link, job)?;
        let call = Ok(Some((LinkDecision::Call(params.clone()), String::new())));
        let can_continue = job.spec.is_workflow() || state.level() >= Level::MISSING_WORK;
        let Some(id) = earlier_call(state, execution).filter(|_| can_continue) else {
            return self.call_anew(at, (job, call), execution, step);
        };
        let request =
            state.open_execution(execution.run()).and_then(|it| it.course.request.as_ref());
        let includes_lost = request.is_none_or(|it| !it.spares_lost);
        let terms =
            Terms::new(includes_lost).with_repeats(request.is_some_and(|it| it.allows_repeats));
        let refusal = |why: &dyn Display| {
            format!("run {id} of job {} cannot continue: {why}; {START_ANEW}", link.job)
        };
        let may_repeat = terms.allows_repeats || state.level() < Level::RECORDED_WORK;
        let since = state.last_change_of_ended_run().max(execution.id.claim);
        let time = match self.look_up(at, job, Question::Run(id, execution.time(), since), step) {
            None => return Ok(None),
            Some((Answer::Run(it), _)) => it,
            Some((Answer::Error(why), _)) => return Err(why),
            Some((Answer::Deleted, _)) if !includes_lost => {
                return Err(refusal(&"the history has deleted it"));
            }
            Some((Answer::Nothing, _)) if !may_repeat => return Err(refusal(&UNRECORDED)),
            Some((Answer::Nothing | Answer::Time(_) | Answer::Deleted, _)) => return call,
        };
        let of_round =
            time.last_run().and_then(|it| it.course.workflow.as_ref()).map(|it| &it.params);
        let old =
            job.spec.rules().params.with_defaults(of_round.unwrap_or(&time.account.params).clone());
        let changed =
            Vec::from_iter(params.iter().filter(|it| old.get(it.0) != Some(it.1)).map(|it| it.0));
        let has_work =
            time.account.has_work_to_keep() || time.records.iter().any(|it| may_have_effect(it));
        // A new default does not change the work that has begun. Another value in the step does.
        let given = changed.iter().find(|it| named.contains(&it.to_ascii_lowercase()));
        let keeps_values =
            given.is_none() && time.last_run().is_some() && can_have(job, old.clone());
        if !changed.is_empty() && !has_work && !keeps_values {
            return call;
        }
        if let Some(name) = given {
            let advice = "it may have done work with another value of the parameter";
            if !terms.allows_repeats {
                return Err(refusal(&format!("{advice} {name}")));
            }
            Work::whole(state, job, &time, &terms).complete().map_err(|it| refusal(&it))?;
            return call;
        }
        let is_open = time.records.iter().any(|it| state.open_execution(it.id).is_some());
        if is_open || time.account.verdict() == Verdict::Pending {
            return Ok(Some(wait_for_rerun(id, &job.spec.name)));
        }
        if time.account.verdict().is_success() {
            return adopted(state, execution, &time);
        }
        let terms = Terms { may_begin_anew: !job.spec.is_workflow(), ..terms };
        let work = Work::of(state, job, &time, &terms);
        let Rest { round, request, .. } =
            work.and_then(Work::complete).map_err(|it| refusal(&it))?.rest;
        let decision = match round {
            Some(round) => LinkDecision::Continue(round),
            None if !request.nodes.is_empty() => {
                LinkDecision::CallOn(request.params, request.nodes)
            }
            None => LinkDecision::Call(request.params),
        };
        Ok(Some((decision, String::new())))
    }
}

/// Returns whether a run of a job can still have these values, as far as it has their parameters.
fn can_have(job: &Job, mut values: Values) -> bool {
    let declared = &job.spec.rules().params;
    values.retain(|name, _| declared.get(name).is_ok());
    declared.of_run(&values).is_ok()
}

fn wait_for_rerun(run: ExecutionId, job: &JobName) -> (LinkDecision, String) {
    (LinkDecision::Wait, format!("it waits for run {run} of job {job}, which runs again"))
}

/// Returns the run that this step has called in an earlier round.
fn earlier_call(state: &State, step: &Execution) -> Option<ExecutionId> {
    let own = step.course.step.as_ref()?;
    state.workflow_run(own.run)?.step(own.position)?.1.parts.get(own.part)?.called
}

/// Returns whether the run of a step, or one that has called it, is a rerun without `--lost`.
fn spares_lost(state: &State, step: &Execution) -> bool {
    let callers = step.caller().into_iter().flat_map(|it| &it.chain).map(|(run, _)| *run);
    let mut runs = callers.chain([step.run()]).filter_map(|run| state.open_execution(run));
    runs.any(|run| {
        let request = run.course.request.as_deref();
        // A child that follows a rerun has no plan of its own, and so no consent.
        let follows = run.trigger == Trigger::Parent && run.earlier_rounds().is_empty();
        let backfill = state.backfill_of(&run.job).filter(|it| run.backfill() == Some(it.id));
        request.is_some_and(|it| it.spares_lost)
            || (follows && run.is_rerun())
            || backfill.is_some_and(|it| it.rerun.is_none() && !it.plan.options.includes_lost)
    })
}

/// Returns the end of a step whose called run was repaired meanwhile.
fn adopted(state: &State, step: &Execution, time: &TimeRecords) -> Decided {
    let mut good = time
        .records
        .iter()
        .filter(|it| it.outcome == Outcome::Succeeded && time.account.counts(it));
    let mut end = Execution::clone(good.next_back().ok_or(START_ANEW)?);
    end.course.results.take_if(|_| good.next().is_some());
    let result = state.result_of_call(step, &end);
    match result.outcome == Outcome::Succeeded {
        true => Ok(Some((LinkDecision::Succeed(result.results), result.reason))),
        false => Err(format!("{}; {START_ANEW}", result.reason)),
    }
}

/// Returns the parameters of the run of `job` that a step calls, and the names of those that the
/// step gives, in lower case.
fn params_of(
    state: &State,
    execution: &Execution,
    link: &Link<'_>,
    job: &Job,
) -> Result<(Values, Vec<String>), String> {
    let mut given = Values::new();
    for (name, mut value) in link.params().unwrap_or_default() {
        let items = if let Value::Array(all) = &mut value {
            &mut all[..]
        } else {
            std::slice::from_mut(&mut value)
        };
        for item in items {
            if let Value::String(text) = item {
                *text = filled(state, execution, text)?;
            }
        }
        given.insert(name, Datum::from(&value));
    }
    let all =
        job.spec.rules().params.of_run(&given).map_err(|why| format!("job {}: {why}", link.job))?;
    Ok((all, given.keys().map(|it| it.trim().to_ascii_lowercase()).collect()))
}

/// Returns a setting of a step with the values of its references.
fn filled(state: &State, execution: &Execution, text: &str) -> Result<String, String> {
    let found = state.job(&execution.job).zip(state.workflow_run(execution.run()));
    let (job, run) = found.ok_or("its run has ended")?;
    let mut config = BTreeMap::from([(String::new(), text.to_owned())]);
    let values = run_context::of(state, (&job.spec, execution), &run.times, &mut config)?.values;
    Ok(references::replace(text, Kinds::ALL, |it| values.get(it.text).cloned()))
}
