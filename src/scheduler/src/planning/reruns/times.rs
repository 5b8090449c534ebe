//! What a client has selected, and what was read of the scheduled times of these jobs: [`Times`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::dispatch::run_times::last_meant;
use crate::dispatch::timing::Schedules;
use crate::id::{JobName, NodeName};
use crate::model::access::{Rank, Role};
use crate::model::backfill::{BackfillOptions, BackfillTimes, Redo};
use crate::model::execution::Outcome;
use crate::model::job::{Job, JobSpec};
use crate::model::wildcard::matches;
use crate::planning::report::result::Report;
use crate::planning::report::{PERIOD_MAX, ScheduledTime, Unfollowed};
use crate::state::State;
use crate::state::level::Level;
use crate::time::Wall;
use crate::verdict::Verdict;

pub(super) const BAD: [Verdict; 4] =
    [Verdict::Failed, Verdict::Lost, Verdict::Missed, Verdict::Cancelled];

/// The most runs of a rerun at the same time, unless its client sets another number.
const AT_ONCE: u32 = 10;

/// The missing work that a client wants to run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Selection {
    since: Wall,
    until: Wall,
    /// Only the jobs that match one of these names or patterns, if there are any.
    pub jobs: Vec<String>,
    /// Only the jobs that have all of these labels.
    pub labels: Vec<String>,
    /// Only the jobs of this team.
    pub team: Option<String>,
    /// Only the work that has failed on one of these nodes, if there are any.
    pub nodes: Vec<NodeName>,
    /// Whether lost work runs.
    pub includes_lost: bool,
    /// Whether finished work runs again where the plan needs that, or cannot rule it out.
    pub allows_repeats: bool,
    /// Whether work runs that a rule or a person has prevented.
    pub includes_skipped: bool,
    /// Whether the part of that work runs that the misfire policy has dropped.
    pub includes_dropped: bool,
    /// The most runs at the same time.
    pub at_once: u32,
    /// Whether unknown times are read one by one.
    pub(super) lists_unknown: bool,
    /// The times for which the jobs follow a backfill instead.
    pub(super) except: BTreeSet<Wall>,
    /// The times for which their root job has succeeded without them.
    pub(in crate::planning) unfollowed: Unfollowed,
}

impl Selection {
    /// Selects what has failed or was missed from `since` to `until`, both included.
    pub fn new(since: Wall, until: Wall) -> Self {
        Self { since, until, at_once: AT_ONCE, ..Self::default() }
    }

    /// Selects the jobs after that of a backfill with children, for the times that it leaves out.
    pub fn for_children(state: &State, plan: &BackfillTimes, role: &Role) -> Option<Self> {
        let BackfillOptions { from, to, has_children, redo, includes_lost, at_once, .. } =
            plan.options;
        let all = state.with_descendants([&plan.job].into_iter());
        let all =
            all.iter().skip(1).filter_map(|it| state.job(it)).filter(|it| role.covers(&it.spec));
        let jobs = Vec::from_iter(all.map(|it| it.spec.name.to_string()));
        let is_wanted = has_children && redo == Redo::Failed && from <= to && !jobs.is_empty();
        (is_wanted && state.level() >= Level::RERUNS).then(|| {
            let except = plan.times.iter().copied().collect();
            Self {
                jobs,
                includes_lost,
                allows_repeats: plan.options.allows_repeats,
                at_once,
                except,
                ..Self::new(from.max(to - PERIOD_MAX), to)
            }
        })
    }

    /// Selects the times of a job that can be marked as done.
    pub fn for_mark(job: &JobName, (since, until): (Wall, Wall)) -> Self {
        let all = Self::new(since, until.max(last_meant(since)));
        Self { jobs: vec![job.to_string()], includes_skipped: true, lists_unknown: true, ..all }
    }

    /// Returns whether the plan needs the unknown times. Those in a gap run like lost work.
    pub(super) fn reads_unknown(&self, state: &State) -> bool {
        self.lists_unknown
            || (self.includes_lost && state.gaps().iter().any(|gap| self.since <= gap.until))
    }

    pub(super) fn has(&self, state: &State, spec: &JobSpec) -> bool {
        let name = spec.name.as_str();
        (self.jobs.is_empty() || self.jobs.iter().any(|pattern| matches(pattern, name)))
            && self.labels.iter().all(|label| spec.has_label(label))
            && (self.team.is_none() || self.team.as_deref() == state.teams().owner_of(name))
    }

    pub(super) fn has_node(&self, node: Option<&NodeName>) -> bool {
        self.nodes.is_empty() || node.is_some_and(|node| self.nodes.contains(node))
    }
}

/// The input of a plan.
#[derive(Debug)]
pub(super) struct Times {
    pub(super) state: State,
    pub(super) selection: Selection,
    pub(super) role: Role,
    pub(super) now: Wall,
    /// The selected jobs and those after them, parents first.
    pub(super) jobs: Vec<JobName>,
    read: BTreeMap<JobName, BTreeMap<Wall, ScheduledTime>>,
    counts: BTreeMap<String, BTreeMap<Verdict, u64>>,
}

impl Times {
    pub(super) fn new(state: &State, selection: Selection, role: Role, now: Wall) -> Self {
        let state = state.after_pass();
        let selected =
            state.jobs().filter(|it| role.covers(&it.spec) && selection.has(&state, &it.spec));
        let mut jobs = state.with_descendants(selected.map(|job| &job.spec.name));
        jobs.retain(|job| !state.hides(&role, job));
        let (now, (read, counts)) = (now.max(state.last_stamp()), Default::default());
        Self { state, selection, role, now, jobs, read, counts }
    }

    pub(super) fn add(&mut self, times: Vec<ScheduledTime>) {
        for time in times {
            self.read.entry(time.job.clone()).or_default().entry(time.account.time).or_insert(time);
        }
    }

    pub(super) fn add_counts(&mut self, report: Report) {
        self.counts
            .extend(report.jobs.into_iter().filter(|it| !it.deleted).map(|it| (it.job, it.counts)));
    }

    pub(super) fn period(&self) -> (Wall, Wall) {
        (self.selection.since, self.selection.until.min(self.now))
    }

    pub(super) fn all_jobs(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.jobs.iter().filter_map(|name| self.state.job(name))
    }

    /// Returns whether the role can run a job. A viewer gets the plan that an operator would.
    pub(super) fn may_run(&self, job: &JobName) -> bool {
        let rank = self.state.job(job).and_then(|job| self.role.rank_for(&job.spec));
        rank >= Some(self.role.rank.min(Rank::Operator))
    }

    /// Returns the number of a job's times with a verdict in the period.
    pub(super) fn count(&self, job: &JobName, verdict: Verdict) -> u64 {
        self.counts.get(job.as_str()).and_then(|it| it.get(&verdict)).copied().unwrap_or(0)
    }

    pub(super) fn at(&self, job: &JobName, time: Wall) -> Option<&ScheduledTime> {
        self.read.get(job)?.get(&time)
    }

    /// Returns the scheduled time that has to be done before `time` can run.
    pub(super) fn predecessor(&self, job: &Job, time: Wall) -> Option<Wall> {
        job.spec
            .rules()
            .depends_on_past
            .then(|| Schedules::default().before(&self.state, job, time))?
    }

    /// Returns whether a time is unknown because the cluster has continued from older data.
    pub(super) fn is_in_doubt(&self, time: &ScheduledTime) -> bool {
        let ScheduledTime { job, account, .. } = time;
        let has_record = |time: &ScheduledTime| time.records.iter().any(|it| it.course.is_in_doubt);
        // A child has one record for a whole range. Late times of its root lie before the gap.
        let has_root = || {
            let roots = self.state.firsts_of(job);
            roots.iter().any(|root| self.at(root, account.time).is_some_and(has_record))
        };
        let is_in_range = |job: &Arc<Job>| {
            job.spec.is_child() && (self.state.is_in_gap(job, account.time) || has_root())
        };
        // The times of a paused job get their records when the pause ends.
        let awaits_record = |job: &Arc<Job>| {
            let is_late =
                job.late.spans.iter().any(|it| (it.first..=it.last).contains(&account.time));
            !job.spec.is_child()
                && self.state.pauses().of(&job.spec).is_some()
                && (is_late || account.time > job.cursor)
                && Some(account.time) <= self.state.in_doubt_until(job)
        };
        if account.verdict() != Verdict::Unknown {
            false
        } else if account.may_lack_reruns {
            time.records.iter().any(|it| it.course.is_in_doubt && it.outcome == Outcome::Skipped)
        } else {
            has_record(time)
                || self.is_of_lost_backfill(time)
                || self.state.job(job).is_some_and(|it| is_in_range(it) || awaits_record(it))
        }
    }

    /// Returns whether a backfill of a lost cluster had still to run a time without a regular run.
    pub(super) fn is_of_lost_backfill(&self, time: &ScheduledTime) -> bool {
        let (at, job) = (time.account.time, self.state.job(&time.job));
        !time.account.has_regular_run()
            && job.is_some_and(|it| !self.state.lost_backfills(it, (at, at)).is_empty())
    }

    /// Returns whether this cluster has decided not to start a time.
    pub(super) fn is_passed_over(&self, time: &ScheduledTime) -> bool {
        time.account.verdict() == Verdict::Skipped || self.is_in_doubt(time)
    }

    /// Returns the times of a job in the period that are neither done nor active, oldest first.
    pub(super) fn missing<'a>(
        &'a self,
        job: &JobName,
    ) -> impl Iterator<Item = &'a ScheduledTime> + use<'a> {
        let (from, to) = self.period();
        let all = self.read.get(job).into_iter().flat_map(move |it| it.range(from..=to));
        all.map(|(_, time)| time).filter(|it| {
            let verdict = it.account.verdict();
            !verdict.is_success() && verdict != Verdict::Pending
        })
    }
}
