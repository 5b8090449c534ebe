//! The report of a period, which gives each scheduled time one verdict: [`Reporter`].
//!
//! | module | contents |
//! |---|---|
//! | [`result`] | the report, as the API returns it |
//! | `lifetimes` | the definitions that jobs had during the period, from the audit log |
//! | `timetable` | the scheduled times that follow from these definitions |
//! | `runs` | the reasons and the lateness of runs; [`crate::verdict`] judges them |
//! | `absent_nodes` | the nodes that runs for all nodes have gone on without |
//! | `findings` | verdicts for ranges of time, of which later ones replace earlier ones |
//! | `job_period` | the verdicts of one job, from its timetable, its records and the state |
//! | `summary` | the counts, lines and notes of one job |
//! | `times` | its single scheduled times with their accounts, for reruns |
//!
//! **Invariants**
//! - A scheduled time without a record never counts as a success, and never as missed.
//! - A report shows one state of the cluster, however long the history takes to read.
//! - The work depends on the number of records and of days, and not on that of scheduled times.

mod absent_nodes;
mod findings;
mod job_period;
mod lifetimes;
pub mod result;
mod runs;
mod summary;
#[cfg(test)]
mod tests;
mod times;
mod timetable;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use self::job_period::{JobPeriod, Records, Workflow};
use self::lifetimes::{Lifetime, Lifetimes};
use self::result::{JobReport, Report, Verdict};
use self::summary::Summary;
pub use self::times::ScheduledTime;
use crate::history::query::{Page, Select};
use crate::id::{ExecutionId, JobName};
use crate::model::access::Role;
use crate::model::job::JobSpec;
use crate::model::wildcard::matches;
use crate::schedule::Zone;
use crate::state::State;
use crate::state::incidents::JUMP_MIN;
use crate::state::level::Level;
use crate::time::Wall;

/// The longest period: a year and some days. Counting scheduled times takes time for each day.
pub(super) const PERIOD_MAX: Duration = Duration::from_secs(370 * 86_400);

/// The most records of one job in the period. They are in memory together.
const RECORDS_MAX: usize = 250_000;

/// The most lines about scheduled times in one report.
const LINES_MAX: usize = 100_000;

/// For each child job, the times for which its root job has run without it.
pub(super) type Unfollowed = Arc<BTreeMap<JobName, BTreeSet<Wall>>>;

/// The content of a report.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The first moment of the period.
    pub from: Wall,
    /// The last moment of the period.
    pub to: Wall,
    /// The time zone in which times are shown.
    pub zone: Zone,
    /// Only the jobs that this role covers.
    pub role: Role,
    /// Only the jobs that match one of these names or patterns, if there are any.
    pub jobs: Vec<String>,
    /// Only the jobs that have all of these labels.
    pub labels: Vec<String>,
    /// The delay beyond which a run is late, in place of the `expect_start_within` of its job.
    pub late_after: Option<Duration>,
    /// The verdicts whose scheduled times are listed; `None` for counts alone.
    pub details: Option<Vec<Verdict>>,
    /// Only the jobs with exactly these names, which may be many.
    pub(super) names: Option<BTreeSet<JobName>>,
    /// Whether the accounts also have the unknown times with a record of their own.
    pub(super) has_recorded_unknown: bool,
    /// The times that count as skipped, unless they have a regular run.
    pub(super) unfollowed: Unfollowed,
}

impl Options {
    /// Returns the options for the counts of all jobs that `role` covers.
    pub fn new(from: Wall, to: Wall, zone: Zone, role: Role) -> Self {
        let (jobs, labels) = (Vec::new(), Vec::new());
        Self {
            from,
            to,
            zone,
            role,
            jobs,
            labels,
            late_after: None,
            details: None,
            names: None,
            has_recorded_unknown: false,
            unfollowed: Unfollowed::default(),
        }
    }

    fn selects(&self, spec: &JobSpec) -> bool {
        let is_named = |pattern: &String| matches(pattern, spec.name.as_str());
        self.role.covers(spec)
            && self.names.as_ref().is_none_or(|names| names.contains(&spec.name))
            && (self.jobs.is_empty() || self.jobs.iter().any(is_named))
            && self.labels.iter().all(|label| spec.has_label(label))
    }

    /// Returns a time in RFC 3339, with the offset of the report's time zone.
    fn show(&self, time: Wall) -> String {
        self.zone.local(time).to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true)
    }

    /// As [`Options::show`], without the fraction of the second.
    fn show_second(&self, time: Wall) -> String {
        self.show(Wall::from_secs(time.as_secs()))
    }
}

/// The reason why there is no report.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReportError {
    /// The period ends before its start.
    #[error("the period ends at {1}, before its start at {0}: choose an earlier start")]
    Reversed(String, String),
    /// The period has not begun.
    #[error("the period begins in the future, at {0}: a forecast lists future runs")]
    Future(String),
    /// The period is too long.
    #[error("the period is longer than {} days: divide it", PERIOD_MAX.as_secs() / 86_400)]
    TooLong,
    /// A name or a pattern matches no job.
    #[error("no job matches {0:?}")]
    NoJob(String),
    /// A job has too many records.
    #[error("job {0} has more than {RECORDS_MAX} executions in the period: choose a shorter one")]
    TooManyRecords(JobName),
    /// There are too many details.
    #[error(
        "the details have more than {LINES_MAX} lines: choose a shorter period, fewer jobs, or \
         only some verdicts"
    )]
    TooManyLines,
}

/// A job whose records have to be read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Task {
    /// The lifetime of the job whose scheduled times it has: its first job, or itself.
    first: usize,
    /// Its own lifetime, if it is another one.
    child: Option<usize>,
}

/// Makes a report from pages of the execution history: call [`Reporter::read`] with the answer to
/// each [`Reporter::next_query`], and then [`Reporter::finish`].
#[derive(Debug)]
pub struct Reporter {
    state: State,
    options: Options,
    lifetimes: Lifetimes,
    /// The jobs that are still to be read, the next one last. Children follow their first job.
    tasks: Vec<Task>,
    records: Records,
    /// The last record that was read of the next job.
    after: Option<ExecutionId>,
    /// What the first job that was read last passes on to its children.
    workflow: Option<Workflow>,
    /// The finished jobs, each with its lifetime.
    jobs: Vec<(usize, JobReport)>,
    lines_left: usize,
    /// The single times of the finished jobs, if they are wanted.
    times: Option<Vec<ScheduledTime>>,
}

impl Reporter {
    /// Begins a report about `state`. A period that has not ended is reported up to `now`.
    ///
    /// # Errors
    /// If the period is empty, in the future or too long.
    pub fn new(state: &State, mut options: Options, now: Wall) -> Result<Self, ReportError> {
        let (from, now) = (options.from, now.max(state.last_stamp()));
        if from > now {
            return Err(ReportError::Future(options.show(from)));
        }
        if options.to < from {
            return Err(ReportError::Reversed(options.show(from), options.show(options.to)));
        }
        options.to = options.to.min(now);
        if options.to.saturating_since(from) > PERIOD_MAX {
            return Err(ReportError::TooLong);
        }
        Ok(Self {
            lifetimes: Lifetimes::new(state, from, now),
            state: state.clone(),
            options,
            tasks: Vec::new(),
            records: Records::default(),
            after: None,
            workflow: None,
            jobs: Vec::new(),
            lines_left: LINES_MAX,
            times: None,
        })
    }

    /// Returns the next query of the execution history, or `None` if all is read.
    pub fn next_query(&self) -> Option<(JobName, Select)> {
        if let Some(select) = self.lifetimes.next_query() {
            return Some((JobName::least(), select));
        }
        let task = self.tasks.last()?;
        let name = self.lifetimes.all[task.child.unwrap_or(task.first)].spec.name.clone();
        let (from, to) = (self.options.from, self.options.to);
        Some((name, Select::Scheduled { from, to, after: self.after }))
    }

    /// Takes the answer to the last query. The history must be at least as new as the state.
    ///
    /// # Errors
    /// If a name matches no job, or the report exceeds a limit.
    pub fn read(&mut self, page: Page) -> Result<(), ReportError> {
        if self.lifetimes.next_query().is_some() {
            self.lifetimes.read(&page.deeds);
            return if self.lifetimes.next_query().is_none() { self.plan() } else { Ok(()) };
        }
        let Some(task) = self.tasks.last().cloned() else { return Ok(()) };
        let life = &self.lifetimes.all[task.child.unwrap_or(task.first)];
        let Some(job) = life.job.clone() else { return Ok(()) };
        // What was created after the state is left out, and what is open in the state stays open.
        let stored = page.rows.into_iter().filter(|execution| {
            execution.job_created == job.created && Some(execution.id.claim) <= self.state.applied()
        });
        // A record from the future was made by a wrong clock.
        let stored = stored.filter(|it| it.claimed_at <= self.state.last_stamp() + JUMP_MIN);
        self.records.all.extend(stored.map(|execution| (execution.id, execution)));
        self.records.scan = self.records.scan.and(page.scan);
        if self.records.all.len() > RECORDS_MAX {
            return Err(ReportError::TooManyRecords(job.spec.name.clone()));
        }
        self.after = page.scan.next;
        if self.after.is_some() {
            return Ok(());
        }
        let period = self.options.from..=self.options.to;
        let open = self.state.open_of(&job).filter(|execution| {
            execution.course.step.is_none() && execution.times().any(|it| period.contains(&it))
        });
        self.records.all.extend(open.map(|execution| (execution.id, Arc::clone(execution))));
        self.tasks.pop();
        self.finish_job(&task)
    }

    /// Lists the jobs to read. Deleted ones have no records, and are finished at once.
    fn plan(&mut self) -> Result<(), ReportError> {
        let (all, options) = (&self.lifetimes.all, &self.options);
        let is_matched = |pattern: &&String| {
            let mut visible = all.iter().filter(|life| options.role.covers(&life.spec));
            visible.any(|life| matches(pattern, life.spec.name.as_str()))
        };
        if let Some(pattern) = options.jobs.iter().find(|pattern| !is_matched(pattern)) {
            return Err(ReportError::NoJob(pattern.clone()));
        }
        let present = all.iter().enumerate().filter(|(_, life)| life.job.is_some());
        let by_name: BTreeMap<_, _> = present.map(|(at, life)| (&life.spec.name, at)).collect();
        let first_of = |life: &Lifetime| {
            let firsts = self.state.firsts_of(&life.spec.name);
            let [first] = &*firsts else { return None };
            let first = by_name.get(first).copied().filter(|at| !all[*at].spec.is_child());
            first.filter(|_| life.spec.is_child() && self.state.level() >= Level::JOINS)
        };
        let (mut tasks, mut deleted) = (Vec::new(), Vec::new());
        for (at, life) in all.iter().enumerate().filter(|(_, life)| options.selects(&life.spec)) {
            let alone = Task { first: at, child: None };
            if life.job.is_none() {
                deleted.push(alone);
            } else if let Some(first) = first_of(life) {
                tasks.extend([None, Some(at)].map(|child| Task { first, child }));
            } else {
                tasks.push(alone);
            }
        }
        tasks.sort_unstable_by(|a, b| b.cmp(a));
        tasks.dedup();
        self.tasks = tasks;
        deleted.iter().try_for_each(|task| self.finish_job(task))
    }

    /// Finishes a job whose records are read.
    fn finish_job(&mut self, task: &Task) -> Result<(), ReportError> {
        let at = task.child.unwrap_or(task.first);
        let (life, records) = (&self.lifetimes.all[at], std::mem::take(&mut self.records));
        let first = task.child.and(self.workflow.as_ref());
        let first = first.map(|workflow| (&self.lifetimes.all[task.first], workflow));
        let sources = (&self.state, &self.lifetimes, &self.options);
        let mut verdicts = JobPeriod::new(sources, life, first, &records);
        if task.child.is_none() && self.tasks.last().is_some_and(|next| next.first == at) {
            self.workflow = Some(verdicts.to_workflow(&records));
        }
        // A plan needs the recorded verdicts, and asks for the consent itself.
        if self.times.is_none() {
            verdicts.doubt_unfinished();
        }
        let period = (self.options.from, self.options.to);
        if self.options.selects(&life.spec)
            && (life.begins_by(self.options.to)
                || life.job.iter().any(|it| !self.state.lost_backfills(it, period).is_empty())
                || !records.all.is_empty()
                || self.options.unfollowed.contains_key(&life.spec.name)
                || !verdicts.gaps.is_empty())
        {
            let summary = Summary { verdicts: &mut verdicts, lines_left: &mut self.lines_left };
            self.jobs.push((at, summary.finish()?));
            if let (Some(all), Some(_)) = (&mut self.times, &life.job) {
                times::collect(&mut verdicts, all, LINES_MAX)?;
            }
        }
        Ok(())
    }

    /// Makes the reporter keep each time whose verdict is in the details, before it reads anything.
    #[doc(hidden)]
    pub fn with_accounts(self) -> Self {
        Self { times: Some(Vec::new()), ..self }
    }

    /// Returns the times that it has [kept](Self::with_accounts), job by job.
    #[doc(hidden)]
    pub fn take_accounts(&mut self) -> Vec<ScheduledTime> {
        self.times.take().unwrap_or_default()
    }

    /// Returns the report.
    pub fn finish(mut self) -> Report {
        // Of jobs with the same name, the one that was deleted first comes first.
        self.jobs.sort_by(|(a, one), (b, other)| one.job.cmp(&other.job).then(b.cmp(a)));
        let jobs: Vec<JobReport> = self.jobs.into_iter().map(|(_, job)| job).collect();
        let total = |verdict| jobs.iter().map(|job| job.count(verdict)).sum();
        Report {
            from: self.options.show(self.options.from),
            to: self.options.show(self.options.to),
            timezone: self.options.zone.name().to_owned(),
            scheduled: jobs.iter().map(|job| job.scheduled).sum(),
            counts: Verdict::ALL.into_iter().map(|verdict| (verdict, total(verdict))).collect(),
            notes: summary::general_notes(&self.lifetimes, &self.options),
            jobs,
        }
    }
}
