//! Finds the work that is missing in a period, and plans its runs: [`Planner`].
//!
//! A rerun has no rules of its own. The [report](super::report) says which times are not done,
//! [`missing_work`](crate::dispatch::missing_work) what they lack, and a backfill for each job runs
//! them.
//!
//! | module | contents |
//! |---|---|
//! | `times` | what was read of the scheduled times of jobs |
//! | `parents` | which times of its parents a child follows |
//! | `entry` | the lines of one time |
//! | `plan` | the runs of all jobs, parents first |
//! | [`result`] | the plan, as the API returns it |
//! | [`marks`] | commands that mark work as done |
//!
//! **Invariants**
//! - A plan has no work that has succeeded, or is active. Work whose result is unknown needs the
//!   consent for lost work.

mod entry;
pub mod marks;
mod parents;
mod plan;
pub mod result;
mod times;

use std::collections::BTreeSet;

use self::parents::Matching;
pub(super) use self::plan::LEN_MAX;
use self::result::RerunPlan;
pub use self::times::Selection;
use self::times::{BAD, Times};
use super::report::{Options, PERIOD_MAX, ReportError, Reporter};
use crate::history::query::{Page, Select};
use crate::id::JobName;
use crate::model::access::Role;
use crate::model::options::RunOn;
use crate::model::wildcard::matches;
use crate::state::State;
use crate::state::run_command::MarkDone;
use crate::time::Wall;
use crate::verdict::Verdict;

/// The reports that a planner reads, in their order. Each lists only what the plan needs.
#[derive(Clone, Copy, Debug)]
enum Reading {
    /// The bad times of the selected jobs, and of the jobs after them.
    Failures,
    /// The skipped times of those of them that may have to run.
    Skips,
    /// The times of their parents.
    Parents,
    /// The bad times just before the period, of jobs with `depends_on_past`.
    Predecessors,
}

/// Plans a rerun from pages of the execution history: call [`Planner::read`] with the answer to
/// each [`Planner::next_query`], and then [`Planner::finish`].
#[derive(Debug)]
pub struct Planner {
    times: Times,
    report: Option<(Reading, Reporter)>,
}

impl Planner {
    /// Begins a plan for the jobs that `role` covers. `state` must not be newer than the history.
    ///
    /// # Errors
    /// If a report cannot have the period, or a name matches no job.
    pub fn new(
        state: &State,
        selection: Selection,
        role: Role,
        now: Wall,
    ) -> Result<Self, ReportError> {
        let visible = || state.jobs().map(|job| &job.spec).filter(|spec| role.covers(spec));
        let is_known = |pattern: &&String| visible().any(|it| matches(pattern, it.name.as_str()));
        if let Some(pattern) = selection.jobs.iter().find(|pattern| !is_known(pattern)) {
            return Err(ReportError::NoJob(pattern.clone()));
        }
        let mut verdicts = BAD.to_vec();
        verdicts.extend(selection.reads_unknown(state).then_some(Verdict::Unknown));
        let mut planner = Self { times: Times::new(state, selection, role, now), report: None };
        let jobs = planner.times.jobs.iter().cloned().collect();
        planner.begin(Reading::Failures, jobs, planner.times.period(), verdicts)?;
        Ok(planner)
    }

    /// Returns the next query of the execution history, or `None` if all is read.
    pub fn next_query(&self) -> Option<(JobName, Select)> {
        self.report.as_ref()?.1.next_query()
    }

    /// Takes the answer to the last query.
    ///
    /// # Errors
    /// If the period has more than a report can list.
    pub fn read(&mut self, page: Page) -> Result<(), ReportError> {
        self.report.as_mut().map_or(Ok(()), |(_, reporter)| reporter.read(page))?;
        let is_read = |(_, reporter): &mut (_, Reporter)| reporter.next_query().is_none();
        let Some((reading, mut reporter)) = self.report.take_if(is_read) else { return Ok(()) };
        self.times.add(reporter.take_accounts());
        match reading {
            Reading::Failures => {
                self.times.add_counts(reporter.finish());
                self.read_skips()
            }
            Reading::Skips => self.read_parents(),
            Reading::Parents => self.read_predecessors(),
            Reading::Predecessors => Ok(()),
        }
    }

    /// Returns the plan.
    pub fn finish(self) -> RerunPlan {
        plan::make(&self.times)
    }

    /// Returns the command that marks the time of a [selection](Selection::for_mark) as done.
    ///
    /// # Errors
    /// Unless the job has exactly one time in the period that is neither done nor active.
    pub fn mark(self, job: &JobName, decision: marks::Decision) -> Result<MarkDone, String> {
        decision.about_time(&self.times, job)
    }

    fn read_skips(&mut self) -> Result<(), ReportError> {
        let times = &self.times;
        let jobs = times.all_jobs().map(|job| &job.spec).filter(|spec| {
            let may_run = match spec.is_child() {
                true => spec.rules().run_on != RunOn::Failure,
                false => times.selection.includes_skipped,
            };
            may_run && times.count(&spec.name, Verdict::Skipped) > 0
        });
        match jobs.map(|spec| spec.name.clone()).collect::<BTreeSet<_>>() {
            jobs if jobs.is_empty() => self.read_parents(),
            jobs => self.begin(Reading::Skips, jobs, times.period(), vec![Verdict::Skipped]),
        }
    }

    fn read_parents(&mut self) -> Result<(), ReportError> {
        let (times, mut matching) = (&self.times, Matching::default());
        let (mut jobs, mut needed) = (BTreeSet::new(), BTreeSet::new());
        for job in times.all_jobs().filter(|job| job.spec.is_child()) {
            let name = &job.spec.name;
            // A time without a record needs the results of its parent again.
            let all = times.missing(name);
            for time in all.filter(|it| times.is_passed_over(it) || it.lacks_records()) {
                let Ok(cycle) = matching.cycle(&times.state, name, time.account.time) else {
                    continue;
                };
                needed.extend(cycle.times_of(&times.state, name));
                jobs.extend(job.spec.rules().parents.iter().chain([name]).cloned());
            }
        }
        let Some((from, to)) = needed.first().zip(needed.last()) else {
            return self.read_predecessors();
        };
        let known = Verdict::ALL
            .into_iter()
            .filter(|it| !matches!(it, Verdict::Unknown | Verdict::Disabled));
        self.begin(Reading::Parents, jobs, (*from, *to), known.collect())
    }

    fn read_predecessors(&mut self) -> Result<(), ReportError> {
        let (times, since) = (&self.times, self.times.period().0);
        let all = times
            .all_jobs()
            .filter_map(|job| Some((job.spec.name.clone(), times.predecessor(job, since)?)));
        let (jobs, earlier): (BTreeSet<_>, BTreeSet<_>) = all.unzip();
        let Some(from) = earlier.range(since - PERIOD_MAX..).next() else { return Ok(()) };
        self.begin(Reading::Predecessors, jobs, (*from, since), BAD.to_vec())
    }

    fn begin(
        &mut self,
        reading: Reading,
        jobs: BTreeSet<JobName>,
        (from, to): (Wall, Wall),
        verdicts: Vec<Verdict>,
    ) -> Result<(), ReportError> {
        let Times { state, role, now, .. } = &self.times;
        let mut options = Options::new(from, to, state.default_zone(), role.clone());
        (options.names, options.details) = (Some(jobs), Some(verdicts));
        options.unfollowed.clone_from(&self.times.selection.unfollowed);
        options.has_recorded_unknown =
            matches!(reading, Reading::Failures) && self.times.selection.includes_lost;
        self.report = Some((reading, Reporter::new(state, options, *now)?.with_accounts()));
        Ok(())
    }
}
