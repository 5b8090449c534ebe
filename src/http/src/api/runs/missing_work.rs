//! Reads the history for the plan of a rerun, a backfill, one time or one run.

use std::sync::Arc;

use cronclave_base::time::Wall;
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, RunOptions, Write};
use cronclave_jobs::model::backfill::BackfillOptions;
use cronclave_jobs::model::execution::{Execution, Outcome, Trigger};
use cronclave_jobs::model::job::{Concurrency, Job};
use cronclave_jobs::model::options::RunOn;
use cronclave_jobs::model::run_values::Values;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::dispatch::missing_work::{
    ClearedChildren, HiddenChildren, Past, Repetition, Terms, Work,
};
use cronclave_scheduler::dispatch::repeats::RepeatError;
use cronclave_scheduler::dispatch::run_times::meant_by;
use cronclave_scheduler::planning::reruns::result::RerunPlan;
use cronclave_scheduler::planning::reruns::{Planner, Selection};
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::run_command::RunCommand;
use cronclave_scheduler::verdict::MissingPiece;
use tokio::time::timeout_at;

use super::former_teams::read_audit_log;
use super::report;
use crate::computing::compute;
use crate::error::ApiError;
use crate::{ApiCall, Backend, mismatch};

const NO_INPUTS: &str = "no record has the results of the parent job for this time";

impl From<RepeatError> for ApiError {
    fn from(error: RepeatError) -> Self {
        match error == RepeatError::Changed {
            true => Self::Changed(error.to_string()),
            false => Self::Conflict(error.to_string()),
        }
    }
}

/// Reads the period of a backfill, which takes as much time and memory as a report.
pub(crate) async fn read_period(
    asked: &ApiCall,
    state: &State,
    job: &Job,
    options: &BackfillOptions,
) -> Result<Past, ApiError> {
    let mut past = Past::new(state, job, (options.from, options.to));
    if options.has_children {
        past = past.with_children(&asked.caller.role);
        past.hidden = read_hidden(asked, &job.spec.name, past.period).await?;
        past.cleared = read_cleared(asked, &job.spec.name, past.period.0).await?;
    }
    let take = |past: &mut Past, page| {
        past.read(page);
        Ok(())
    };
    report::read(asked, past, Past::next_query, take).await
}

/// Reads one scheduled time, without waiting for reports.
pub(crate) async fn read_time(
    asked: &ApiCall,
    state: &State,
    job: &Job,
    time: Wall,
) -> Result<Past, ApiError> {
    read(asked, job, Past::new(state, job, (time, time))).await
}

/// Reads the scheduled time that a client means by a day or a time.
pub(crate) async fn read_meant(
    asked: &ApiCall,
    (state, job): (&State, &Job),
    text: &str,
) -> Result<Result<(Past, Wall), String>, ApiError> {
    let past = match Past::for_text(state, job, text, asked.begun) {
        Ok(past) => read(asked, job, past).await?,
        Err(why) => return Ok(Err(why)),
    };
    let (text, now) = (text.to_owned(), asked.begun);
    let meant = compute(move || past.meant_by(&text, now).map(|time| (past, time)));
    Ok(meant.await.expect("a plan only reads"))
}

/// Reads the time that the leader would give a child whose root job the caller cannot see.
async fn read_by_hidden_schedule(
    asked: &ApiCall,
    (state, job): (&State, &Job),
    text: &str,
) -> Result<Option<(Past, Wall)>, ApiError> {
    if !asked.caller.role.is_narrow() {
        return Ok(None);
    }
    let whole = asked.whole_state(Consistency::Stale).await?;
    let Ok(time) = meant_by(&whole, job, text, asked.begun) else { return Ok(None) };
    Ok(Some((read_time(asked, state, job, time).await?, time)))
}

/// Reads the work of the jobs after `job` that the caller cannot see, so that none runs twice.
async fn read_hidden(
    asked: &ApiCall,
    job: &JobName,
    period: (Wall, Wall),
) -> Result<HiddenChildren, ApiError> {
    if !asked.caller.role.is_narrow() {
        return Ok(HiddenChildren::default());
    }
    let whole = asked.whole_state(Consistency::Stale).await?;
    let mut hidden = HiddenChildren::new(&whole, &asked.caller.role, job, period);
    while let Some((job, select)) = hidden.next_query() {
        let request = Request::Executions { job, select, consistency: Consistency::Stale };
        let reply = timeout_at(ApiCall::deadline(), asked.api.backend.request(request)).await;
        // An error of the history could name the job.
        let Ok(Reply::Executions(page)) = reply else {
            let text = "the history of the child jobs cannot be read: try again";
            return Err(ApiError::Conflict(text.to_owned()));
        };
        hidden.read(&page);
    }
    Ok(hidden)
}

/// Reads which of the jobs after `job` have lost their history from `since` on.
async fn read_cleared(
    asked: &ApiCall,
    job: &JobName,
    since: Wall,
) -> Result<ClearedChildren, ApiError> {
    let whole = asked.whole_state(Consistency::Stale).await?;
    let mut cleared = ClearedChildren::new(&whole, &asked.caller.role, job, since);
    while let Some(select) = cleared.next_query() {
        let page = read_audit_log(asked, select).await?;
        cleared.read(&page);
    }
    Ok(cleared)
}

async fn read(asked: &ApiCall, job: &Job, past: Past) -> Result<Past, ApiError> {
    let mut past = past.with_children(&asked.caller.role);
    past.hidden = read_hidden(asked, &job.spec.name, past.period).await?;
    past.cleared = read_cleared(asked, &job.spec.name, past.period.0).await?;
    read_pages(asked, past).await
}

async fn read_pages(asked: &ApiCall, mut past: Past) -> Result<Past, ApiError> {
    while let Some((job, select)) = past.next_query() {
        // The history of this server is at least as new as the state that it has returned.
        let request = Request::Executions { job, select, consistency: Consistency::Stale };
        let reply = asked.ask(ApiCall::deadline(), request).await?;
        let Reply::Executions(page) = reply else { return Err(mismatch(&reply)) };
        past.read(*page);
    }
    Ok(past)
}

/// Returns the id of the request that reruns `run`. A run for the moment of its request has no
/// scheduled time, so only this id connects it with its rerun.
fn rerun_request(run: ExecutionId) -> String {
    format!("rerun of run {run}")
}

/// Returns the last of the reruns that have followed a run without a scheduled time, or that run.
fn last_rerun(asked: &ApiCall, (state, job): (&State, &Job), run: ExecutionId) -> ExecutionId {
    let next = |run: &ExecutionId| {
        state.run_of_request(job, &rerun_request(*run), asked.begun).filter(|it| it > run)
    };
    std::iter::successors(Some(run), next).last().unwrap_or(run)
}

/// Lets a run do the `work` that the run of an `earlier` execution has left.
pub(crate) fn continue_run(
    asked: &ApiCall,
    (state, job): (&State, &Job),
    (earlier, work): (&Execution, Work),
    options: &mut RunOptions,
) {
    let is_unconnected = options.time.is_empty() && options.id.is_empty();
    if is_unconnected && work.rest.round.is_none() && state.level() >= Level::MISSING_WORK {
        options.id = rerun_request(last_rerun(asked, (state, job), earlier.group));
    }
    narrow(state, options, work);
}

/// Returns the work that the run of `execution` has left, if all of it can run.
pub(crate) async fn of_run(
    asked: &ApiCall,
    (state, job): (&State, &Job),
    execution: &Arc<Execution>,
    terms: &Terms,
) -> Result<Work, ApiError> {
    let execution = match last_rerun(asked, (state, job), execution.group) {
        last if last == execution.group => Arc::clone(execution),
        last => super::run_records::record(asked, &job.spec.name, &last.to_string()).await?,
    };
    let past = read_time(asked, state, job, execution.time()).await?;
    let mut work = past.of_run(&execution, terms)?.complete()?;
    // A child can have been skipped, or have run, before its parent had results.
    if work.rest.request.inputs.is_empty()
        && execution.caller().is_none()
        && !execution.is_for_now()
        && state.level() >= Level::MISSING_WORK
    {
        let inputs = read_inputs(asked, (state, job), &past, execution.time()).await?;
        let is_skipped = execution.outcome == Outcome::Skipped;
        if inputs.is_none() && is_skipped && job.spec.rules().run_on == RunOn::Success {
            let (job, time) = (&job.spec.name, execution.time());
            return Err(ApiError::Conflict(format!(
                "{NO_INPUTS}: to run without them, use cronclave job run {job} --for {time}"
            )));
        }
        work.rest.set_inputs(inputs.unwrap_or_default());
    }
    if !work.rest.request.nodes.is_empty() && state.level() < Level::RERUNS {
        let text = "a run on the failed nodes needs version 0.6.0 on all servers";
        return Err(ApiError::Conflict(text.to_owned()));
    }
    Ok(work)
}

/// Returns the terms in the flags of a call that runs a job.
pub(crate) fn terms_of(asked: &ApiCall) -> Terms {
    Terms::new(asked.params.flag("lost")).with_repeats(asked.params.flag("allow_repeats"))
}

/// Gives a run for a chosen time the recorded time of that day, and narrows it to its missing work
/// unless it `is_whole`. Returns what its client should know.
pub(crate) async fn plan_time(
    asked: &ApiCall,
    (state, job): (&State, &Job),
    options: &mut RunOptions,
    is_whole: bool,
) -> Result<Option<String>, ApiError> {
    let text = options.time.trim().to_owned();
    let (past, time) = match read_meant(asked, (state, job), &text).await? {
        Ok(meant) => meant,
        Err(why) if meant_by(state, job, &text, asked.begun).err().as_ref() != Some(&why) => {
            return Err(ApiError::BadRequest(why));
        }
        Err(_) => match read_by_hidden_schedule(asked, (state, job), &text).await? {
            Some(meant) => meant,
            // The leader says what is wrong with a time.
            None => return Ok(None),
        },
    };
    keep_time(asked, (state, job), options, time);
    let zone = past.kept_zone(time);
    if !zone.is_empty() {
        let request = &mut Arc::make_mut(options.rest.get_or_insert_default()).request;
        (request.time, request.zone) = (Some(time), zone);
    }
    let inputs = read_inputs(asked, (state, job), &past, time).await?;
    let notes = plan_work(asked, (state, job), options, (past, time), is_whole).await?;
    let Some(inputs) = inputs else {
        let text = format!("{NO_INPUTS}, so the run may lack CRONCLAVE_IN_*");
        return Ok(joined([Some(text), notes]));
    };
    if !inputs.is_empty() && state.level() >= Level::MISSING_WORK {
        let rest = Arc::make_mut(options.rest.get_or_insert_default());
        rest.request.time = Some(time);
        rest.set_inputs(inputs);
    }
    Ok(notes)
}

/// Returns the results that a job gets from its parent for a time: those in its `own` records, or
/// else those in the record of the parent. `None` if they are unknown.
async fn read_inputs(
    asked: &ApiCall,
    (state, job): (&State, &Job),
    own: &Past,
    time: Wall,
) -> Result<Option<Values>, ApiError> {
    let [parent] = &job.spec.rules().parents[..] else { return Ok(Some(Values::new())) };
    if let Some(inputs) = own.inputs_at(time) {
        return Ok(Some(inputs));
    }
    if job.spec.rules().run_on == RunOn::Failure {
        return Ok(Some(Values::new()));
    }
    let parent = match state.job(parent).filter(|_| !state.hides(&asked.caller.role, parent)) {
        Some(parent) if parent.spec.is_workflow() => return Ok(Some(Values::new())),
        Some(parent) => read_pages(asked, Past::new(state, parent, (time, time))).await?,
        None => return Ok(None),
    };
    // A run is asked for results only if children follow it.
    let own = own.pages.iter().flat_map(|it| &it.rows).filter(|it| it.trigger == Trigger::Parent);
    let child_since = own.map(|it| it.revision).fold(job.revision, Ord::min);
    let has_had_child = |it: &Arc<Execution>| {
        it.time() == time
            && it.outcome == Outcome::Succeeded
            && it.caller().is_none()
            && child_since.0 < it.id.claim.0
    };
    let was_asked = parent.pages.iter().flat_map(|it| &it.rows).any(has_had_child);
    Ok(parent.results_at(time).filter(|it| was_asked || !it.is_empty()))
}

/// Checks a run for a recorded time, and narrows it to its missing work unless it `is_whole`.
async fn plan_work(
    asked: &ApiCall,
    (state, job): (&State, &Job),
    options: &mut RunOptions,
    (past, time): (Past, Wall),
    is_whole: bool,
) -> Result<Option<String>, ApiError> {
    let is_forced = asked.params.flag("force");
    // A run with other settings continues nothing, and does not have to wait for the usual one.
    let has_settings = options.settings.is_some();
    let is_whole = is_whole || has_settings;
    if !is_forced && !is_whole {
        past.check_order(time)?;
    }
    let (given, terms) = (options.params.clone(), terms_of(asked));
    options.spares_lost = !terms.includes_lost;
    let is_named = asked.params.flag("whole");
    let passes_active = is_forced || has_settings || job.spec.concurrency == Concurrency::Replace;
    let planned = compute(move || {
        let work = if is_named { Ok(None) } else { past.of_time(time, &given, &terms) };
        match past.whole(time, &given, &terms) {
            Err(RepeatError::Active) if passes_active => (work, Ok(None)),
            whole => (work, whole.map(|it| it.warning)),
        }
    });
    let work = match planned.await.expect("a plan only reads") {
        // `?again` asks for a whole run, but does not say that the user knows of finished work.
        (work, whole) if is_whole => {
            let repeats = !is_named && !work.is_ok_and(|it| it.is_some_and(|it| !it.keeps_work()));
            let warning = "all work of that time runs again, also what has succeeded";
            return Ok(joined([repeats.then(|| warning.to_owned()), whole?]));
        }
        (Ok(Some(work)), _) => work,
        (Ok(None), whole) => {
            let warning = done_before(state, &job.spec.name, asked.caller.role.is_narrow(), time);
            return Ok(joined([whole?, Some(warning)]));
        }
        (Err(RepeatError::Active), whole) if passes_active => return Ok(whole?),
        (Err(why), Ok(_)) => {
            return Err(ApiError::Conflict(format!("{why}. To run all of it: --whole")));
        }
        (Err(why), Err(_)) => return Err(why.into()),
    };
    if state.level() < Level::MISSING_WORK {
        let text = "finished steps and nodes run again until all servers have version 0.7.0";
        return Ok(work.keeps_work().then(|| text.to_owned()));
    }
    let spared = spared_names(asked, state, &work);
    let notes = joined([
        work.warning.clone(),
        work.keeps_work().then(|| {
            format!("only the missing work runs: {}", MissingPiece::describe(&work.pieces))
        }),
        (!work.repeats.is_empty())
            .then(|| format!("again: {}", Repetition::describe(&work.repeats))),
        (!spared.is_empty()).then(|| format!("jobs that have run before do not follow: {spared}")),
    ]);
    let is_part = work.keeps_work() || !spared.is_empty();
    let advice = if is_part { ". To run all of it: --whole" } else { "" };
    narrow(state, options, work);
    Ok(notes.map(|it| it + advice))
}

/// Returns the warnings as one text for a header, if there are any.
fn joined<const N: usize>(warnings: [Option<String>; N]) -> Option<String> {
    warnings.into_iter().flatten().reduce(|all, it| all + "; " + &it).map(|it| for_header(&it))
}

/// Returns a warning with only the characters that a header can have.
pub(crate) fn for_header(warning: &str) -> String {
    warning.replace(|it: char| !(' '..='~').contains(&it), "?")
}

/// Returns the warning for a time that is done, and so runs again with all child jobs. If these
/// `may_be_hidden` from the caller, the text does not depend on whether there are any.
fn done_before(state: &State, job: &JobName, may_be_hidden: bool, time: Wall) -> String {
    let text = "this time was done before, and runs again";
    if !may_be_hidden && state.children_of(job).next().is_none() {
        return text.to_owned();
    }
    format!(
        "{text}; any child jobs follow again, also those that have succeeded. To repair only a \
         failed child: cronclave job run CHILD --for {time}"
    )
}

/// Returns the first of the jobs that do not follow a run, as far as the caller may see them.
fn spared_names(asked: &ApiCall, state: &State, work: &Work) -> String {
    let is_seen = |it: &&JobName| state.job(it).is_some() && !state.hides(&asked.caller.role, it);
    let seen = work.spared().iter().filter(is_seen);
    Vec::from_iter(seen.map(JobName::as_str).take(10)).join(", ")
}

/// Returns a warning if a client means a time that the schedule has still to run.
pub(crate) fn ahead_of_schedule(
    (state, job): (&State, &Job),
    text: &str,
    now: Wall,
) -> Option<String> {
    let time = meant_by(state, job, text.trim(), now).ok().filter(|it| *it > now)?;
    let has_times = |it: &JobName| state.job(it).is_some_and(|it| it.next.is_some());
    (!job.spec.disabled && state.firsts_of(&job.spec.name).iter().any(has_times))
        .then(|| format!("{time} has not come yet: the job runs now, and again at that time"))
}

/// Lets a run be for a recorded time. The leader would reject one that the schedule has lost.
pub(crate) fn keep_time(
    asked: &ApiCall,
    (state, job): (&State, &Job),
    options: &mut RunOptions,
    time: Wall,
) {
    if meant_by(state, job, options.time.trim(), asked.begun) != Ok(time) {
        options.time = time.to_string();
        if state.level() >= Level::MISSING_WORK {
            Arc::make_mut(options.rest.get_or_insert_default()).request.time = Some(time);
        }
    }
}

/// Lets a run do only this work.
pub(crate) fn narrow(state: &State, options: &mut RunOptions, work: Work) {
    if state.level() < Level::MISSING_WORK {
        options.nodes = work.rest.request.nodes;
    } else {
        options.rest = Some(Arc::new(work.rest));
    }
}

/// Returns the plan of a rerun.
pub(crate) async fn plan_for(
    asked: &ApiCall,
    state: &State,
    selection: Selection,
) -> Result<RerunPlan, ApiError> {
    let spares_cleared = asked.caller.role.is_narrow() && !selection.allows_repeats;
    let planner = read_history(asked, state, selection).await?;
    let mut plan = compute(move || planner.finish()).await.expect("a plan only reads");
    for (part, runs) in &mut plan.command.parts {
        if let Some((from, to)) = runs.keys().next().zip(runs.keys().next_back()) {
            let period = (*from, *to);
            let hidden = read_hidden(asked, &part.job, period).await?;
            hidden.spare_in(runs);
            if spares_cleared {
                hidden.spare_trimmed_in(runs);
                read_cleared(asked, &part.job, period.0).await?.spare_hidden_in(runs);
            }
        }
    }
    Ok(plan)
}

/// Returns a planner that has read all that it needs.
pub(crate) async fn read_history(
    asked: &ApiCall,
    state: &State,
    selection: Selection,
) -> Result<Planner, ApiError> {
    check_level(state)?;
    let planner = Planner::new(state, selection, (*asked.caller.role).clone(), asked.begun);
    report::read(asked, planner.map_err(report::refusal)?, Planner::next_query, Planner::read).await
}

/// Checks that all servers know reruns and marks.
pub(crate) fn check_level(state: &State) -> Result<(), ApiError> {
    let text = "reruns and marks need version 0.6.0 on all servers: finish the upgrade";
    if state.level() < Level::RERUNS { Err(ApiError::Conflict(text.to_owned())) } else { Ok(()) }
}

/// Starts a rerun, and returns its id. `None` if it has to be planned again.
pub(crate) async fn start(
    asked: &ApiCall,
    plan: &mut RerunPlan,
) -> Result<Option<ExecutionId>, ApiError> {
    let command = RunCommand::Rerun(std::mem::take(&mut plan.command));
    let applied = asked.write(ApiCall::deadline(), Write::Run(Box::new(command))).await?;
    if let Applied::Claimed(claims) = &applied
        && let [Ok(rows)] = claims[..]
    {
        return Ok(Some(rows.first));
    }
    let refusal = if let Applied::Rejected(it) = applied { Some(it) } else { None };
    match refusal {
        Some(
            Reject::Changed
            | Reject::StaleRevision(_)
            | Reject::JobNotFound
            | Reject::BackfillIsActive,
        ) => Ok(None),
        Some(reject) => Err(reject.into()),
        None => Err(RequestError::Unknown.into()),
    }
}

#[cfg(test)]
mod tests {
    use cronclave_base::id::LogIndex;
    use cronclave_jobs::model::json::parse_job;
    use cronclave_scheduler::state::command::{Command, Stamped, Timing};

    use super::*;

    #[test]
    fn run_for_a_time_that_the_schedule_has_still_to_run_warns() {
        let json = br#"{"name":"a","schedule":"0 1 * * *","timezone":"UTC","executor":"shell",
                        "executor_config":{"command":"true"}}"#;
        let spec = Arc::new(parse_job(json, &|_| Ok(())).unwrap());
        let (mut state, now) = (State::default(), Wall::from_secs(86_400));
        let timing = Timing { anchor: now, next: Some(Wall::from_secs(90_000)) };
        let command = Command::PutJob { spec, timing };
        state.apply(LogIndex(1), &Stamped { stamp: now, id: None, command, by: None });
        let job: &Job = state.jobs().next().unwrap();
        let warns = |day: &str| ahead_of_schedule((&state, job), day, now).is_some();
        assert_eq!(["yesterday", "today"].map(warns), [false, true]);
    }

    #[test]
    fn warning_for_a_done_time_says_that_children_follow_and_how_to_repair_one() {
        let (mut state, now) = (State::default(), Wall::from_secs(86_400));
        let jobs = [r#""name":"a","schedule":"@daily""#, r#""name":"b","parents":["a"]"#];
        for (index, job) in (1..).zip(jobs) {
            let json =
                format!(r#"{{{job},"executor":"shell","executor_config":{{"command":"true"}}}}"#);
            let spec = Arc::new(parse_job(json.as_bytes(), &|_| Ok(())).unwrap());
            let command = Command::PutJob { spec, timing: Timing { anchor: now, next: None } };
            state.apply(LogIndex(index), &Stamped { stamp: now, id: None, command, by: None });
        }
        let warning = |job: &str, may_be_hidden| {
            done_before(&state, &JobName::new(job).unwrap(), may_be_hidden, now)
        };
        let of_parent = warning("a", false);
        assert!(of_parent.contains("child jobs follow again"), "{of_parent}");
        assert!(of_parent.ends_with(&format!("job run CHILD --for {now}")), "{of_parent}");
        assert_eq!(warning("b", false), "this time was done before, and runs again");
        assert_eq!(warning("b", true), of_parent);
    }
}
