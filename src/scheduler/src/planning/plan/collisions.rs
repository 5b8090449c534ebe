//! What the runs after a change collide with, and did not before: [`find`].
//!
//! Runs are assumed to succeed and to take their usual time. A change of a few jobs is judged from
//! these jobs and from those that share a limit with them. All jobs are looked at only for the
//! few moments at which the change adds many runs.

mod slots;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;

use chrono::NaiveDate;

use super::edits::Plan;
use super::runs::{Durations, JobRuns, RUNS_MAX, affected};
use super::times::{PlannedStarts, Timetable, duration};
use crate::collections::string_map::StringMap;
use crate::dispatch::timing::{Schedules, time_zone_of};
use crate::id::{JobName, NodeName};
use crate::model::calendars::{Calendar, Days};
use crate::model::definitions::Definition;
use crate::model::job::{Concurrency, Job};
use crate::model::node_tags::{fits, node_count};
use crate::model::teams::Audience;
use crate::schedule::ClockChange;
use crate::state::State;
use crate::time::{TICK, Wall};

/// Least number of additional runs at one moment that is reported as a peak.
const PEAK_MIN: i64 = 10;

/// Number of moments at which all jobs are counted, for starts and for nodes each.
const PEAKS_MAX: usize = 3;

/// Number of runs that are calculated for one such moment.
const PEAK_RUNS_MAX: usize = RUNS_MAX / 20;

/// The period whose starts count as simultaneous.
const MINUTE: Duration = Duration::from_secs(60);

/// The nodes that run jobs, with their tags.
pub type Nodes = [(NodeName, BTreeMap<String, String>)];

/// A collision that a change causes or makes worse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collision {
    /// The job, label or node; empty for the whole cluster.
    pub name: String,
    /// The time of the first run that is affected.
    pub at: Wall,
    /// Number of runs that are affected.
    pub count: usize,
    /// The cause of the collision.
    pub cause: Cause,
}

/// What runs collide with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Runs are due before the previous one, which usually takes this long, has ended.
    Overlap(Duration, Concurrency),
    /// Runs wait for the limit of a label.
    Limit {
        /// The limit.
        max: u32,
        /// The longest wait; `None` if the limit lets nothing start.
        longest: Option<Duration>,
        /// The time up to which runs were counted.
        until: Wall,
    },
    /// A node has many more runs at once than this number without the change.
    Node(usize),
    /// Many more jobs start within a minute than this number without the change.
    Peak(usize),
    /// Runs fall on a clock change.
    ClockChange(ClockChange),
    /// Runs fall on a date in this calendar, which the job does not use.
    Holiday(String),
    /// Times of the schedule are left out because of the job's own calendars.
    LeftOut,
    /// Runs wait for the slots of the nodes on which a job runs.
    Slots {
        /// The slots of these nodes together.
        max: u32,
        /// The longest wait.
        longest: Duration,
        /// The time up to which runs were counted.
        until: Wall,
    },
}

/// Returns the jobs whose usual durations matter to a plan, the most important first.
pub fn timed_jobs(plan: &Plan) -> Vec<JobName> {
    let mut seen = affected(plan);
    let mut jobs: Vec<JobName> = seen.iter().cloned().collect();
    let limited = limited_jobs(plan, seen.iter());
    jobs.extend(limited.into_values().flatten().filter(|it| seen.insert((*it).clone())).cloned());
    let pooled = slots::pools(plan, &jobs).into_iter().flat_map(|pool| pool.jobs.into_keys());
    jobs.extend(pooled.filter(|it| seen.insert((*it).clone())).cloned().collect::<Vec<_>>());
    let mut next = 0;
    while let Some(name) = jobs.get(next) {
        let parents = plan.after.job(name).into_iter().flat_map(|job| &job.spec.rules().parents);
        jobs.extend(parents.filter(|it| seen.insert((*it).clone())).cloned());
        next += 1;
    }
    jobs
}

/// As [`find_with_teams`], with nodes that run the jobs of all teams.
pub fn find(
    plan: &Plan,
    runs: &[JobRuns],
    until: Wall,
    usual: &Durations,
    nodes: &Nodes,
) -> Vec<Collision> {
    find_with_teams(plan, runs, until, usual, (nodes, &[]))
}

/// Returns the collisions of a plan up to `until`. `runs` are those that it changes. `nodes` has
/// the audience of each node at the same position.
pub fn find_with_teams(
    plan: &Plan,
    runs: &[JobRuns],
    until: Wall,
    usual: &Durations,
    nodes: (&Nodes, &[Audience]),
) -> Vec<Collision> {
    let search = Search { plan, runs, until, usual };
    let mut found = search.limits();
    found.extend(search.slots());
    found.extend(search.peaks());
    found.extend(search.nodes(nodes));
    found.extend(runs.iter().filter_map(|runs| search.overlap(runs)));
    let mut holidays = Holidays::of(plan);
    for runs in runs.iter().filter(|runs| runs.before != runs.after) {
        let Some(job) = plan.after.job(&runs.job).filter(|it| !it.spec.is_child()) else {
            continue;
        };
        let (mut schedules, zone) = (Schedules::default(), time_zone_of(&plan.after, &job.spec));
        let new = || runs.after.iter().copied().filter(|at| runs.before.binary_search(at).is_err());
        let changes = new().filter_map(|at| Some((at, schedules.change_at(&plan.after, job, at)?)));
        found.extend(first_of(runs, changes, Cause::ClockChange));
        let dates = new().filter_map(|at| Some((at, holidays.on(zone.local(at).date_naive())?)));
        found.extend(first_of(runs, dates, |name| Cause::Holiday(name.to_owned())));
        found.extend(search.left_out(runs, job));
    }
    found
}

/// Returns one collision for all these runs of a job, with the cause of the first one.
fn first_of<T>(
    runs: &JobRuns,
    mut found: impl Iterator<Item = (Wall, T)>,
    cause: impl FnOnce(T) -> Cause,
) -> Option<Collision> {
    let (at, first) = found.next()?;
    let (name, count) = (runs.job.to_string(), 1 + found.count());
    Some(Collision { name, at, count, cause: cause(first) })
}

/// The dates in the calendars of a cluster, and in those that a plan deletes. Days of the week do
/// not count as holidays.
struct Holidays<'a> {
    calendars: Vec<(&'a str, Calendar)>,
    known: BTreeMap<NaiveDate, Option<&'a str>>,
}

impl<'a> Holidays<'a> {
    fn of(plan: &'a Plan) -> Self {
        let all: BTreeMap<_, _> = plan.before.calendars().chain(plan.after.calendars()).collect();
        let calendars = all.into_iter().map(|(name, calendar)| {
            let dates = calendar.days.iter().filter(|days| !matches!(days, Days::Weekly(_)));
            (name.as_str(), Calendar { days: dates.copied().collect() })
        });
        Self { calendars: calendars.collect(), known: BTreeMap::new() }
    }

    fn on(&mut self, day: NaiveDate) -> Option<&'a str> {
        let find = || self.calendars.iter().find(|(_, it)| it.has(day)).map(|(name, _)| *name);
        *self.known.entry(day).or_insert_with(find)
    }
}

/// Returns the limits that a plan changes or that apply to the `affected` jobs, each with the jobs
/// that have its label without or with the change.
fn limited_jobs<'a, 'b>(
    plan: &'a Plan,
    affected: impl Iterator<Item = &'b JobName>,
) -> BTreeMap<String, BTreeSet<&'a JobName>> {
    let changed = plan.edits.iter().filter_map(|edit| {
        let Definition::Limit(label, _) = &edit.after.definition else { return None };
        Some(label.clone())
    });
    let labels = affected.filter_map(|name| plan.after.job(name)).flat_map(|job| job.spec.labels());
    let labels = labels.chain(changed).filter(|it| plan.after.limits().max_of(it).is_some());
    let mut limited: BTreeMap<_, _> = labels.map(|label| (label, BTreeSet::new())).collect();
    if limited.is_empty() {
        return limited;
    }
    let replaced = plan.edits.iter().filter_map(|edit| edit.before.job());
    for spec in plan.after.jobs().map(|job| &job.spec).chain(replaced) {
        for label in spec.labels() {
            if let Some(jobs) = limited.get_mut(&label) {
                jobs.insert(&spec.name);
            }
        }
    }
    limited
}

/// The arguments of [`find`].
struct Search<'a> {
    plan: &'a Plan,
    runs: &'a [JobRuns],
    until: Wall,
    usual: &'a Durations,
}

impl Search<'_> {
    fn overlap(&self, runs: &JobRuns) -> Option<Collision> {
        let (takes, job) = (*self.usual.get(&runs.job)?, self.plan.after.job(&runs.job)?);
        let is_early = |pair: &&[Wall]| pair[1] < pair[0] + takes;
        let before = runs.before.windows(2).filter(is_early).count();
        let early = runs.after.windows(2).filter(is_early).map(|pair| (pair[1], takes));
        let policy = job.spec.concurrency;
        let is_same =
            self.plan.before.job(&runs.job).is_some_and(|it| it.spec.concurrency == policy);
        let found = first_of(runs, early, |takes| Cause::Overlap(takes, policy));
        found.filter(|found| found.count > before || !is_same)
    }

    /// Finds the times of a schedule that the job's calendars leave out.
    fn left_out(&self, runs: &JobRuns, job: &Job) -> Option<Collision> {
        if job.spec.rules().calendars.is_empty() || job.spec.disabled || job.spec.ephemeral {
            return None;
        }
        let (mut job, mut rules) = (job.clone(), job.spec.rules().clone());
        rules.calendars.clear();
        Arc::make_mut(&mut job.spec).set_rules(rules);
        let (period, share) = ((self.plan.now, runs.until), (RUNS_MAX, self.runs.len()));
        let all = Timetable::new(&self.plan.after, self.usual, period, share).scheduled(&job);
        let left_out = all.starts.into_iter().filter(|at| runs.after.binary_search(at).is_err());
        first_of(runs, left_out.map(|at| (at, ())), |()| Cause::LeftOut)
    }

    fn limits(&self) -> Vec<Collision> {
        let Plan { before, after, now, .. } = self.plan;
        let limited = limited_jobs(self.plan, self.runs.iter().map(|runs| &runs.job));
        let share = (RUNS_MAX / 4, limited.values().map(BTreeSet::len).sum());
        let mut tables = [before, after]
            .map(|state| (state, Timetable::new(state, self.usual, (*now, self.until), share)));
        let find = |(label, jobs): (String, BTreeSet<&JobName>)| {
            let [old, new] = tables.each_mut().map(|(state, table)| {
                let jobs = jobs.iter().filter_map(|name| state.job(name));
                let jobs = jobs.filter(|job| job.spec.has_label(&label));
                jobs.map(|job| (&**job, table.of(&job.spec.name))).collect::<Vec<_>>()
            });
            let until = old.iter().chain(&new).map(|(_, times)| times.until).min()?;
            let max = after.limits().max_of(&label)?;
            let old =
                before.limits().max_of(&label).map(|max| self.waits(&old, (max, |_| 1), until));
            let (old, new) = (old.unwrap_or_default(), self.waits(&new, (max, |_| 1), until));
            let longest = |waits: &[(Wall, Duration)]| waits.iter().map(|(_, it)| *it).max();
            let is_worse = new.len() > old.len() || longest(&new) > longest(&old);
            let cause = Cause::Limit { max, longest: longest(&new).filter(|_| max > 0), until };
            is_worse.then_some(Collision {
                name: label,
                at: new.first()?.0,
                count: new.len(),
                cause,
            })
        };
        limited.into_iter().filter_map(find).collect()
    }

    /// Lets the runs of these jobs queue for `max` places, of which each `needs` some. Returns the
    /// scheduled time and the wait of each one that has to wait.
    fn waits(
        &self,
        jobs: &[(&Job, PlannedStarts)],
        (max, needs): (u32, impl Fn(&Job) -> u32),
        until: Wall,
    ) -> Vec<(Wall, Duration)> {
        let mut due = Vec::new();
        for (place, (_, times)) in jobs.iter().enumerate() {
            due.extend(times.up_to(until).iter().map(|at| (*at, place)));
        }
        due.sort_unstable();
        let takes: Vec<_> = jobs.iter().map(|it| duration(self.usual, &it.0.spec.name)).collect();
        let mut busy_until = vec![Wall::EPOCH; jobs.len()];
        let (mut ends, mut waits, mut unused) = (BinaryHeap::new(), Vec::new(), max);
        for (at, job) in due {
            // With any other policy, a job has one run at a time.
            if jobs[job].0.spec.concurrency != Concurrency::Allow && at < busy_until[job] {
                continue;
            }
            let needed = needs(jobs[job].0);
            if needed > max {
                waits.push((at, Duration::MAX));
                continue;
            }
            let mut free = at;
            while unused < needed
                && let Some(Reverse((end, places))) = ends.pop()
            {
                (free, unused) = (end, unused + places);
            }
            unused -= needed;
            waits.extend((free > at).then(|| (at, free.saturating_since(at))));
            busy_until[job] = free.max(at) + takes[job];
            ends.push(Reverse((busy_until[job], needed)));
        }
        waits
    }

    /// Finds minutes in which many more jobs start.
    fn peaks(&self) -> Vec<Collision> {
        let mut added: BTreeMap<Wall, i64> = BTreeMap::new();
        let minute = |at: &Wall| Wall::from_secs(at.as_secs() / 60 * 60);
        for runs in self.runs.iter().filter(|runs| runs.before != runs.after) {
            for (starts, sign) in [(&runs.before, -1), (&runs.after, 1)] {
                for same in starts.chunk_by(|a, b| minute(a) == minute(b)) {
                    *added.entry(minute(&same[0])).or_default() += sign;
                }
            }
        }
        let peak = |(at, added): (Wall, i64)| {
            let count = self.started(&self.plan.after, at + MINUTE - TICK, |_| MINUTE).len();
            let before = count.saturating_sub(usize::try_from(added).ok()?);
            let found = Collision { name: String::new(), at, count, cause: Cause::Peak(before) };
            is_many_more(before, count).then_some(found)
        };
        highest(added).into_iter().filter_map(peak).collect()
    }

    /// Finds nodes that get many more runs at once. Runs are spread evenly over the nodes that fit.
    fn nodes(&self, (nodes, audiences): (&Nodes, &[Audience])) -> Vec<Collision> {
        let Plan { before, after, .. } = self.plan;
        let mut steps: BTreeMap<Wall, i64> = BTreeMap::new();
        for runs in self.runs {
            let [old, new] = [before, after].map(|it| it.job(&runs.job).map(|job| &job.spec.tags));
            // With other tags, all runs may be new to their nodes.
            let kept = if old == new { &runs.before[..] } else { &[] };
            let takes = duration(self.usual, &runs.job);
            for (starts, others, sign) in [(kept, &runs.after[..], -1), (&runs.after, kept, 1)] {
                for at in starts.iter().filter(|at| others.binary_search(at).is_err()) {
                    *steps.entry(*at).or_default() += sign;
                    *steps.entry(*at + takes).or_default() -= sign;
                }
            }
        }
        let mut sum = 0;
        for step in steps.values_mut() {
            sum += *step;
            *step = sum;
        }
        let mut found: BTreeMap<&NodeName, Collision> = BTreeMap::new();
        for (at, _) in highest(steps) {
            let [old, new] = [before, after].map(|state| self.loads(state, at, nodes, audiences));
            for (((node, _), old), count) in nodes.iter().zip(old).zip(new) {
                if is_many_more(old, count) {
                    let (name, cause) = (node.to_string(), Cause::Node(old));
                    found.entry(node).or_insert(Collision { name, at, count, cause });
                }
            }
        }
        found.into_values().collect()
    }

    /// Returns the number of runs that each node has at `at`.
    fn loads(&self, state: &State, at: Wall, nodes: &Nodes, audiences: &[Audience]) -> Vec<usize> {
        let mut by_tags: BTreeMap<_, (&StringMap, usize)> = BTreeMap::new();
        for (Job { spec, .. }, count) in self.started(state, at, |it| duration(self.usual, it)) {
            let count = if spec.concurrency == Concurrency::Allow { count } else { 1 };
            let key =
                (state.teams().owner_of(spec.name.as_str()), Vec::from_iter(spec.tags.iter()));
            by_tags.entry(key).or_insert((&spec.tags, 0)).1 += count;
        }
        let mut loads = vec![0; nodes.len()];
        for ((team, _), (tags, runs)) in by_tags {
            let serving =
                (0..nodes.len()).filter(|at| audiences.get(*at).is_none_or(|it| it.serves(team)));
            let fit: Vec<usize> = serving.filter(|at| fits(tags, &nodes[*at].1)).collect();
            let executions = runs * node_count(tags).unwrap_or(usize::MAX).min(fit.len());
            fit.iter().for_each(|node| loads[*node] += executions.div_ceil(fit.len()));
        }
        loads
    }

    /// Returns the jobs that start in the time `within` up to `at`, with the number of starts.
    fn started<'s>(
        &self,
        state: &'s State,
        at: Wall,
        within: impl Fn(&JobName) -> Duration,
    ) -> Vec<(&'s Job, usize)> {
        let table = |from: Wall, share| Timetable::new(state, self.usual, (from, at), share);
        let children = state.jobs().filter(|job| job.spec.is_child()).count();
        let mut since_now = table(self.plan.now, (PEAK_RUNS_MAX, children));
        let count = |job: &'s Arc<Job>| {
            let name = &job.spec.name;
            let from = self.plan.now.max(at - within(name));
            let times = match job.spec.is_child() || job.spec.ephemeral {
                true => since_now.of(name),
                false => table(from, (PEAK_RUNS_MAX, state.job_count())).of(name),
            };
            (&**job, times.starts.len() - times.up_to(from).len())
        };
        state.jobs().map(count).filter(|(_, count)| *count > 0).collect()
    }
}

/// Returns the moments with the most additional runs. Of peaks that recur at the same hour of the
/// day, or with the same height, it returns the first.
fn highest(added: BTreeMap<Wall, i64>) -> Vec<(Wall, i64)> {
    let mut peaks: Vec<_> = added.into_iter().filter(|(_, added)| *added >= PEAK_MIN).collect();
    peaks.sort_by_key(|(_, added)| Reverse(*added));
    peaks.dedup_by_key(|(_, added)| *added);
    let mut hours = BTreeSet::new();
    peaks.retain(|(at, _)| hours.insert(at.as_secs() / 3_600 % 24));
    peaks.truncate(PEAKS_MAX);
    peaks
}

/// Returns whether a number has grown by [`PEAK_MIN`] and by half.
fn is_many_more(before: usize, after: usize) -> bool {
    after >= before + (PEAK_MIN as usize).max(before / 2)
}
