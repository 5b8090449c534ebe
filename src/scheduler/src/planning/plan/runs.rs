//! The runs that appear, vanish or move by a change: [`compare`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::edits::Plan;
use super::times::Timetable;
use crate::id::JobName;
use crate::model::definitions::{Definition, Edit};
use crate::model::job::JobSpec;
use crate::model::pause_scope::Scope;
use crate::schedule::Schedule;
use crate::state::State;
use crate::time::Wall;

/// Number of runs that are calculated for each of the two states, in a few seconds. Beyond it,
/// jobs that run often are compared for a shorter time.
pub(super) const RUNS_MAX: usize = 2_000_000;

/// The usual duration of jobs, from the execution history.
pub type Durations = BTreeMap<JobName, Duration>;

/// The runs of one job without and with a change. All lists are ascending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobRuns {
    /// The job.
    pub job: JobName,
    /// The time up to which the runs were compared.
    pub until: Wall,
    /// Whether the times depend on the moment of saving, or on the duration of parent jobs.
    pub is_estimated: bool,
    /// All runs without the change.
    pub before: Vec<Wall>,
    /// All runs with the change.
    pub after: Vec<Wall>,
    /// New runs.
    pub appear: Vec<Wall>,
    /// Runs that do not take place any more.
    pub vanish: Vec<Wall>,
    /// The old and the new time of the runs that move: each is the nearest to the other.
    pub moves: Vec<(Wall, Wall)>,
}

/// Returns the jobs whose runs a plan may change.
pub fn affected(plan: &Plan) -> BTreeSet<JobName> {
    let (mut open, mut calendars, mut labels) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    let (mut has_zone, mut is_all) = (false, false);
    for Edit { before, after, .. } in &plan.edits {
        match &after.definition {
            same if *same == before.definition => {}
            Definition::Job(name, _) | Definition::Pause(Scope::Job(name), _) => open.push(name),
            Definition::Timezone(_) => has_zone = true,
            Definition::Calendar(name, _) => drop(calendars.insert(name)),
            Definition::Pause(Scope::Label(label), _) => drop(labels.insert(label)),
            Definition::Pause(Scope::Cluster, _) => is_all = true,
            Definition::Team(name, _)
                if plan.after.pauses().get(&Scope::Team(name.clone())).is_none() => {}
            Definition::Team(name, _) | Definition::Pause(Scope::Team(name), _) => {
                let teams =
                    [&plan.before, &plan.after].into_iter().filter_map(|it| it.teams().get(name));
                let jobs = teams.flat_map(|team| plan.after.jobs_under(&team.prefixes));
                open.extend(jobs.map(|job| &job.spec.name));
            }
            Definition::Misfire(_)
            | Definition::Limit(..)
            | Definition::Notification(..)
            | Definition::Role(..)
            | Definition::Secret(..)
            | Definition::Token(..)
            | Definition::Expelled(..) => {}
        }
    }
    let follows = |spec: &JobSpec| {
        is_all
            || (has_zone && State::uses_default_zone(spec))
            || spec.rules().calendars.iter().any(|name| calendars.contains(name))
            || (!labels.is_empty() && spec.labels().any(|label| labels.contains(&label)))
    };
    if is_all || has_zone || !calendars.is_empty() || !labels.is_empty() {
        open.extend(plan.after.jobs().filter(|job| follows(&job.spec)).map(|job| &job.spec.name));
    }
    let mut jobs = BTreeSet::new();
    while let Some(name) = open.pop() {
        if jobs.insert(name.clone()) {
            open.extend(plan.after.children_of(name));
        }
    }
    jobs
}

/// Compares the runs of the [`affected`] jobs up to `until`.
pub fn compare(plan: &Plan, until: Wall, usual: &Durations) -> Vec<JobRuns> {
    let jobs = affected(plan);
    let [mut old, mut new] = [&plan.before, &plan.after]
        .map(|state| Timetable::new(state, usual, (plan.now, until), (RUNS_MAX, jobs.len())));
    let compare = |job: JobName| {
        let (before, after) = (old.of(&job), new.of(&job));
        let until = before.until.min(after.until);
        let (before, after) = (before.up_to(until).to_vec(), after.up_to(until).to_vec());
        let is_estimated = plan.after.job(&job).is_some_and(|it| {
            let form = || Schedule::parse_form(&it.spec.schedule, &job);
            it.spec.is_child()
                || (it.anchor == plan.now && form().is_ok_and(|it| it.has_interval()))
        });
        let (mut vanish, mut moves) = (Vec::new(), Vec::new());
        for from in before.iter().filter(|at| after.binary_search(at).is_err()) {
            // Half-way between two runs, a run moves to the later one.
            let to = nearest(&after, *from, true);
            match to.filter(|to| nearest(&before, *to, false) == Some(*from)) {
                Some(to) => moves.push((*from, to)),
                None => vanish.push(*from),
            }
        }
        let is_new = |at: &Wall| {
            before.binary_search(at).is_err() && moves.binary_search_by_key(at, |it| it.1).is_err()
        };
        let appear = after.iter().copied().filter(is_new).collect();
        JobRuns { job, until, is_estimated, before, after, appear, vanish, moves }
    };
    jobs.into_iter().map(compare).collect()
}

/// Returns the one of the ascending `times` that is nearest to `at`.
fn nearest(times: &[Wall], at: Wall, prefers_later: bool) -> Option<Wall> {
    let next = times.partition_point(|time| *time < at);
    let around = times.iter().skip(next.saturating_sub(1)).take(2).copied();
    around.min_by_key(|it| (it.as_micros().abs_diff(at.as_micros()), (*it > at) != prefers_later))
}
