//! Finds the runs that new time zone rules move: [`moved_runs`].

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::dispatch::timing::{self, Schedules};
use crate::model::job::Job;
use crate::schedule::ZoneUpdate;
use crate::state::State;
use crate::state::command::Command;
use crate::state::moved_runs::{MovedRun, MovedRuns};
use crate::time::{TICK, Wall};

/// Maximum number of jobs whose moved runs are listed. Each is an entry of the audit log.
const LISTED_MAX: usize = 1_000;

/// Maximum number of runs that are compared for one job: four days of the densest schedule, and
/// more than a year of a daily one.
const STEPS_MAX: usize = 400;

/// Maximum number of runs that are compared in all, so that the leader is not held up.
const ALL_STEPS_MAX: usize = 50_000;

/// Maximum number of jobs that a leader looks at for the audit log.
const LOOKS_MAX: usize = 20_000;

/// Of the runs within one quarter of an hour, only the first is compared. The offsets of zones are
/// whole quarters, so the others move with it.
const QUARTER_SECS: i64 = 900;

/// Returns the runs that would move if `update` were applied at `now`.
pub fn moved_runs(state: &State, update: &ZoneUpdate, now: Wall) -> MovedRuns {
    moved_among(usize::MAX, state, update, now)
}

/// As [`moved_runs`], for the first `looks` jobs. The others in changed zones count as unlisted.
pub(crate) fn moved_among(
    looks: usize,
    state: &State,
    update: &ZoneUpdate,
    now: Wall,
) -> MovedRuns {
    let mut after = state.clone();
    let zones = after.replace_zones(update, now);
    let mut unseen = state.uses_of(None, &zones);
    let mut search = Search { states: [state, &after], parsed: Default::default(), steps: 0 };
    let (mut moved, mut known) = (MovedRuns::default(), BTreeMap::new());
    for job in state.jobs().take(if zones.is_empty() { 0 } else { looks }) {
        unseen = unseen.saturating_sub(state.uses_of(Some(&job.spec), &zones));
        let is_scheduled = |_: &Wall| !job.spec.disabled && !job.spec.is_child();
        let Some(first) = state.first_change_of(&job.spec, &zones).filter(is_scheduled) else {
            continue;
        };
        moved.jobs += 1;
        if moved.runs.len() >= LISTED_MAX || search.steps >= ALL_STEPS_MAX {
            moved.unlisted += 1;
            continue;
        }
        search.steps += 1;
        let found = match times_key(state, job) {
            Some(key) => *known.entry(key).or_insert_with(|| search.first_move(job, first)),
            None => search.first_move(job, first),
        };
        let run = |(from, to)| MovedRun { job: job.spec.name.clone(), from, to };
        moved.runs.extend(found.map(run));
    }
    MovedRuns { jobs: moved.jobs + unseen, unlisted: moved.unlisted + unseen, ..moved }
}

/// Returns the command for `update`. Zones that the new rules lack keep the present ones, so that
/// no job loses its zone.
///
/// # Errors
/// If the rules become too large by that.
pub fn command(state: &State, update: &ZoneUpdate, now: Wall) -> Result<Command, String> {
    let mut update = update.clone();
    if let Some(present) = state.zones().rules() {
        update.rules = update.rules.completed_by(present)?;
    }
    let moved = match state.zones().accepts(&update) {
        true => moved_among(LOOKS_MAX, state, &update, now),
        false => MovedRuns::default(),
    };
    Ok(Command::ZoneRules { update: Arc::new(update), moved: Arc::new(moved) })
}

/// Returns a text that jobs with the same scheduled times have in common, if only their schedules
/// determine these.
fn times_key(state: &State, job: &Job) -> Option<String> {
    let (spec, schedule) = (&job.spec, timing::parse_in(state, &job.spec).ok()?);
    let is_plain = spec.starts_at.or(spec.expires_at).is_none()
        && spec.rules().calendars.is_empty()
        && schedule.is_cron();
    is_plain.then(|| schedule.to_string())
}

/// Compares scheduled times before and after an update.
struct Search<'a> {
    states: [&'a State; 2],
    parsed: [Schedules; 2],
    steps: usize,
}

impl Search<'_> {
    /// Returns the first scheduled times from `first` on that differ.
    fn first_move(&mut self, job: &Job, first: Wall) -> Option<(Option<Wall>, Option<Wall>)> {
        let mut after = first - TICK;
        for _ in 0..STEPS_MAX {
            self.steps += 1;
            let [old, new] =
                [0, 1].map(|at| self.parsed[at].late_after(self.states[at], job, after));
            if old != new {
                return Some((old, new));
            }
            let quarter = old?.as_secs().div_euclid(QUARTER_SECS) + 1;
            after = Wall::from_secs(quarter * QUARTER_SECS) - TICK;
        }
        None
    }
}
