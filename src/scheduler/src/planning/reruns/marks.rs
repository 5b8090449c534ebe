//! Prepares the commands that mark a step or a scheduled time as done: [`Decision`].

use std::collections::BTreeSet;
use std::sync::Arc;

use super::times::Times;
use crate::dispatch::missing_work::Past;
use crate::executors::references;
use crate::id::JobName;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::{Job, JobSpec};
use crate::model::options::RunOn;
use crate::model::run_details::{Mark, RunRequest};
use crate::model::run_values::{self, Values};
use crate::model::workflow_run::{DoneMark, RepeatFrom};
use crate::state::State;
use crate::state::run_command::MarkDone;
use crate::time::Wall;
use crate::verdict::Verdict;

const NOT_ENDED: &str = "the run for this time has not ended: wait, or cancel it";
const ALREADY_DONE: &str = "this time is already done";

/// The most bytes of a note.
pub const NOTE_LEN_MAX: usize = 500;

/// The decision of a person that some work is done.
#[derive(Clone, Debug)]
pub struct Decision {
    mark: Mark,
    results: Values,
    /// The names of the results that the job's last success has given.
    usual: BTreeSet<String>,
}

/// Returns the results of a job that the settings of its children name as variables.
#[doc(hidden)]
pub fn results_read_by_children(state: &State, job: &JobName) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for spec in heirs(state, job) {
        let steps = spec.rules().steps.all().iter().filter(|it| it.parents.is_empty());
        let settings = steps.map(|it| &it.executor_config).chain([&spec.executor_config]);
        let variables =
            settings.flat_map(|it| it.iter()).flat_map(|it| references::variables(it.1));
        names.extend(
            variables.filter_map(|it| Some(it.strip_prefix("CRONCLAVE_IN_")?.to_ascii_lowercase())),
        );
    }
    names
}

/// Returns the children that get the results of a success of a job.
fn heirs<'a>(state: &'a State, job: &'a JobName) -> impl Iterator<Item = &'a JobSpec> {
    let children = state.children_of(job).filter_map(|it| Some(&*state.job(it)?.spec));
    children.filter(|it| it.rules().parents.len() == 1 && it.rules().run_on == RunOn::Success)
}

impl Decision {
    /// Returns `None` unless the note is one line that is neither empty nor too long.
    pub fn new(by: String, note: &str) -> Option<Self> {
        let note = note.trim();
        let is_valid = (1..=NOTE_LEN_MAX).contains(&note.len()) && !note.contains(char::is_control);
        let (results, usual) = Default::default();
        is_valid.then(|| Self { mark: Mark::new(by, note.to_owned()), results, usual })
    }

    /// Adds the results for the children of a job, whose newest records are `recent`.
    #[doc(hidden)]
    pub fn with_results(self, results: Values, recent: &[Arc<Execution>]) -> Self {
        let last = recent.iter().find(|it| it.outcome == Outcome::Succeeded);
        let usual = last
            .iter()
            .flat_map(|it| &it.course.results)
            .flat_map(|it| it.keys())
            .cloned()
            .collect();
        Self { results, usual, ..self }
    }

    /// Returns the start of a [repeat](crate::dispatch::repeats) in which a step counts as done.
    pub fn about_step(self, step: String, results: Values) -> RepeatFrom {
        RepeatFrom::Done(DoneMark::new(step, self.mark.by, self.mark.note, results))
    }

    pub(super) fn about_time(self, times: &Times, name: &JobName) -> Result<MarkDone, String> {
        let (state, mut missing) = (&times.state, times.missing(name).map(|it| &it.account));
        let job = state.job(name).ok_or("the job was deleted")?;
        let account = match (missing.next(), missing.next()) {
            (Some(only), None) => only,
            (Some(one), Some(other)) => {
                let (one, other) = (one.time, other.time);
                return Err(format!(
                    "several times are not done: name one, such as {one} or {other}"
                ));
            }
            (None, _) => return Err(why_none_is_missing(times, name).to_owned()),
        };
        // A child that has run by itself does not follow once more.
        let is_decided = |child: &JobName| {
            let skipped = times.at(child, account.time).map(|it| &it.account);
            let is_blocked = skipped
                .is_some_and(|it| it.verdict() == Verdict::Skipped && it.last_run().is_none());
            !state.hides(&times.role, child) && !is_blocked
        };
        let mut request = RunRequest::new(account.params.clone(), Values::new());
        request.time = Some(account.time);
        request.is_by_present_schedule =
            times.at(name, account.time).is_some_and(|it| times.is_of_lost_backfill(it));
        self.into_command((state, job), request, is_decided)
    }

    /// Returns the mark for a time that no report has, such as one from before the job's creation,
    /// if a run for it has failed or a lost cluster may have run it. `None` for any other time.
    #[doc(hidden)]
    pub fn about_doubt(self, past: &Past, time: Wall) -> Option<Result<MarkDone, String>> {
        let params = past.unrecorded_doubt(time).or_else(|| past.failure_at(time))?;
        let (mut request, is_recorded) =
            (RunRequest::new(params, Values::new()), past.has_record(time));
        (request.time, request.is_by_present_schedule) = (Some(time), !is_recorded);
        let is_decided = |child: &JobName| !(is_recorded && past.is_blocked(child, time));
        Some(self.into_command((&past.state, &past.job), request, is_decided))
    }

    fn into_command(
        self,
        (state, job): (&State, &Job),
        mut request: RunRequest,
        is_decided: impl Fn(&JobName) -> bool,
    ) -> Result<MarkDone, String> {
        let name = &job.spec.name;
        run_values::check_results(&self.results)?;
        // A script can read a variable that no setting names.
        let usual = self.usual.into_iter().filter(|_| heirs(state, name).next().is_some());
        let mut needed = results_read_by_children(state, name).into_iter().chain(usual);
        if let Some(it) = needed.find(|it| !self.results.contains_key(it)) {
            return Err(format!("its child jobs need the result {it}: add --result {it}=VALUE"));
        }
        request.mark = Some(self.mark);
        Ok(MarkDone {
            results: self.results,
            job: name.clone(),
            revision: job.revision,
            request: Arc::new(request),
            decided: state.children_of(name).filter(|it| is_decided(it)).cloned().collect(),
            read_at: state.applied().unwrap_or_default(),
        })
    }
}

impl Past {
    /// Returns why a time cannot be marked that no report has, if its records or `now` tell.
    #[doc(hidden)]
    pub fn why_no_mark(&self, time: Wall, now: Wall) -> Option<&'static str> {
        let verdict = self.accounts(Values::new()).at(time).verdict();
        if verdict == Verdict::Pending {
            Some(NOT_ENDED)
        } else if verdict.is_success() {
            Some(ALREADY_DONE)
        } else {
            (time > now).then_some("this time has not come yet")
        }
    }
}

/// Returns why a job has no time in the period that could be marked.
fn why_none_is_missing(times: &Times, job: &JobName) -> &'static str {
    let has = |verdict| times.count(job, verdict) > 0;
    if has(Verdict::Pending) {
        NOT_ENDED
    } else if Verdict::ALL.into_iter().any(|it| it.is_success() && has(it)) {
        ALREADY_DONE
    } else if has(Verdict::Disabled) {
        "the job was disabled then"
    } else {
        "the job was not scheduled then, and no run for that time has failed"
    }
}
