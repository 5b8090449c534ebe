//! What the state counts for each team, for its [quotas](crate::state::quotas): [`Accounts`].
//!
//! **Invariants**
//! - `held` is derived from the jobs and the open executions, and has no empty entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::Capacity;
use crate::id::{ExecutionId, JobName, NodeId};
use crate::model::execution::{Execution, Outcome};
use crate::model::execution_totals::Totals;
use crate::model::job::JobSpec;
use crate::model::teams::{Team, Teams};
use crate::model::text_ends::tail;
use crate::state::alerts::run_counts::{DAYS_MAX, DailyCounts, Day};
use crate::state::collections::only;
use crate::time::Wall;

/// The bytes at the end of each output that are stored beyond the quota.
const OUTPUT_LEN_LEAST: usize = 256;

/// The most nodes at which the last turn of a team is remembered. The oldest turn is dropped, which
/// leaves it the oldest.
const NODE_TURNS_MAX: usize = 256;

/// The first line of an output that was cut because of the quota.
const OUTPUT_WAS_CUT: &str = "[cut: the team has used its quota of output for today]\n";

/// What all teams use, by their names. The empty name has the turns of the jobs without a team.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Accounts {
    pub(crate) spent: OrdMap<String, Spent>,
    pub(super) held: OrdMap<String, Held>,
}

/// What a team has used.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Spent {
    /// The number of a minute, and the runs that have started in it.
    pub(super) starts: (i64, u32),
    /// The number of a day, and the bytes of output that were stored in it.
    pub(super) output: (i64, u64),
    /// When the team has last got a place in each limit: the entry, and the number in it.
    pub(crate) turns: BTreeMap<String, ExecutionId>,
    pub(crate) days: Vec<Day>,
    pub(crate) totals: Totals,
    /// When the team has last got slots of any shared node below level 10, like `turns`.
    #[serde(default, rename = "slot_turn@2")]
    pub(crate) slot_turn: ExecutionId,
    /// When the team has last got slots of each shared node.
    #[serde(default, rename = "node_turns@2")]
    pub(crate) node_turns: Arc<BTreeMap<NodeId, ExecutionId>>,
}

/// What a team uses now.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Held {
    pub(super) jobs: u32,
    /// The open executions of each run in progress.
    pub(super) runs: OrdMap<ExecutionId, OrdSet<ExecutionId>>,
    /// The first attempts that have no node yet.
    pub(super) waiting: OrdSet<ExecutionId>,
}

impl Accounts {
    fn change_held(&mut self, team: &str, change: impl FnOnce(&mut Held)) {
        let held = self.held.entry(team.to_owned()).or_default();
        change(held);
        if held.jobs == 0 && held.runs.is_empty() && held.waiting.is_empty() {
            self.held.remove(team);
        }
    }
}

/// What a team uses at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The number of its jobs.
    pub jobs: u32,
    /// The number of its runs in progress.
    pub runs: u32,
    /// The number of its runs that wait.
    pub waiting: u32,
    /// The number of its runs that have started in this minute.
    pub runs_this_minute: u32,
    /// The bytes of its output that were stored today.
    pub output_today: u64,
}

pub(crate) fn minute_of(at: Wall) -> i64 {
    at.as_secs().div_euclid(60)
}

fn day_of(at: Wall) -> i64 {
    at.as_secs().div_euclid(86_400)
}

/// Returns the count of the period `now`. That of another period does not count.
fn counted<T: Default + Copy>((period, count): (i64, T), now: i64) -> T {
    if period == now { count } else { T::default() }
}

impl Capacity {
    pub(crate) fn teams(&self) -> &Teams {
        &self.limits.teams
    }

    /// Takes changed teams. If names have changed their teams, [`Self::recount`] has to follow.
    pub(crate) fn set_teams(&mut self, teams: &Teams) {
        self.limits.teams = teams.clone();
        self.pauses.teams = teams.clone();
    }

    /// Counts anew what each team holds. `jobs` returns the number of a team's jobs.
    pub(crate) fn recount<'a>(
        &mut self,
        jobs: impl Fn(&Team) -> usize,
        open: impl Iterator<Item = &'a Arc<Execution>>,
    ) {
        let spent = only(&self.accounts.spent, |name| self.teams().get(name).is_some());
        self.accounts = Accounts { spent, held: OrdMap::new() };
        for (name, team) in self.limits.teams.iter() {
            let jobs = u32::try_from(jobs(team)).unwrap_or(u32::MAX);
            self.accounts.change_held(name, |held| held.jobs = jobs);
        }
        open.for_each(|execution| self.hold_execution(execution, true));
    }

    /// Takes the numbers of jobs from `own`, for the view of a role.
    pub(crate) fn count_jobs_of(&mut self, own: &Self) {
        for (team, _) in self.limits.teams.iter() {
            let count = own.accounts.held.get(team).map_or(0, |held| held.jobs);
            self.accounts.change_held(team, |held| held.jobs = count);
        }
    }

    /// Returns what a team uses at `now`.
    pub(crate) fn usage(&self, team: &str, now: Wall) -> Usage {
        let (held, spent) = (self.accounts.held.get(team), self.accounts.spent.get(team));
        let number = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
        Usage {
            jobs: held.map_or(0, |held| held.jobs),
            runs: held.map_or(0, |held| number(held.runs.len())),
            waiting: held.map_or(0, |held| number(held.waiting.len())),
            runs_this_minute: spent.map_or(0, |spent| counted(spent.starts, minute_of(now))),
            output_today: spent.map_or(0, |spent| counted(spent.output, day_of(now))),
        }
    }

    pub(crate) fn output_room(&self, job: &JobName, now: Wall) -> u64 {
        let Some((name, team)) = self.teams().of_job(job) else { return u64::MAX };
        let most = team.quotas.output_per_day.unwrap_or(u64::MAX);
        most.saturating_sub(self.usage(name, now).output_today)
    }

    /// Counts the output of an ended execution for its team, and cuts what is beyond the quota.
    pub(crate) fn spend_output(&mut self, execution: &mut Execution, now: Wall) {
        let room = usize::try_from(self.output_room(&execution.job, now)).unwrap_or(usize::MAX);
        let kept = tail(&execution.output, room.max(OUTPUT_LEN_LEAST));
        if kept.len() < execution.output.len() {
            execution.output = format!("{OUTPUT_WAS_CUT}{kept}").into();
            execution.output_truncated = true;
        }
        if let Some(spent) = self.spent_of(&execution.job) {
            let len = execution.output.len() as u64;
            spent.output = (day_of(now), counted(spent.output, day_of(now)).saturating_add(len));
        }
    }

    /// Counts the start of a run. `place` orders it among all starts. A run that `has_steps` takes
    /// its turn, but only its steps count for the quota.
    pub(crate) fn spend_start(
        &mut self,
        spec: &JobSpec,
        has_steps: bool,
        now: Wall,
        place: ExecutionId,
    ) {
        if self.teams().is_empty() {
            return;
        }
        let team = self.teams().owner_of(spec.name.as_str()).unwrap_or_default().to_owned();
        let spent = self.accounts.spent.entry(team).or_default();
        let starts = counted(spent.starts, minute_of(now));
        spent.starts = (minute_of(now), starts.saturating_add(u32::from(!has_steps)));
        for label in self.limits.of(spec).into_keys() {
            if spent.turns.insert(label.to_owned(), place).is_none() {
                spent.turns.retain(|label, _| self.limits.max_of(label).is_some());
            }
        }
    }

    /// Notes that the team of a job has had its turn at the slots of one shared node, or of all.
    pub(crate) fn spend_slot_turn(
        &mut self,
        job: &JobName,
        node: Option<NodeId>,
        place: ExecutionId,
    ) {
        let team = self.teams().owner_of(job.as_str()).unwrap_or_default().to_owned();
        let spent = self.accounts.spent.entry(team).or_default();
        let Some(node) = node else {
            spent.slot_turn = place;
            return;
        };
        let turns = Arc::make_mut(&mut spent.node_turns);
        turns.insert(node, place);
        if turns.len() > NODE_TURNS_MAX
            && let Some((&oldest, _)) = turns.iter().min_by_key(|(_, turn)| **turn)
        {
            turns.remove(&oldest);
        }
    }

    /// Adds an ended execution to the totals of its team.
    pub(crate) fn count_end(&mut self, execution: &Execution) {
        if let Some(spent) = self.spent_of(&execution.job) {
            spent.totals.count(execution);
        }
    }

    /// Changes the daily counts of the team of a job.
    pub(crate) fn change_tally(&mut self, job: &JobName, change: impl Fn(&mut DailyCounts)) {
        if let Some(spent) = self.spent_of(job) {
            // Only the last days can change.
            let last = spent.days.split_off(spent.days.len().saturating_sub(7));
            let mut last = DailyCounts::from(last);
            change(&mut last);
            spent.days.extend(last.days());
            spent.days.drain(..spent.days.len().saturating_sub(DAYS_MAX));
        }
    }

    fn spent_of(&mut self, job: &JobName) -> Option<&mut Spent> {
        let team = self.limits.teams.owner_of(job.as_str())?;
        Some(self.accounts.spent.entry(team.to_owned()).or_default())
    }

    /// Counts a job that was added (1) or removed (-1).
    pub(crate) fn hold_job(&mut self, job: &JobName, change: i32) {
        if let Some(team) = self.limits.teams.owner_of(job.as_str()) {
            self.accounts.change_held(team, |held| {
                debug_assert!(held.jobs > 0 || change > 0, "{job} was not counted");
                held.jobs = held.jobs.saturating_add_signed(change);
            });
        }
    }

    /// Counts an execution that is open or has changed, or stops counting it.
    pub(super) fn hold_execution(&mut self, execution: &Execution, is_open: bool) {
        let Some(team) = self.limits.teams.owner_of(execution.job.as_str()) else { return };
        let has_begun = execution.node.is_some() || execution.is_retry();
        let waits =
            !has_begun && execution.outcome == Outcome::Waiting && !execution.is_nodeless_step();
        self.accounts.change_held(team, |held| {
            match is_open && waits {
                true => held.waiting.insert(execution.id),
                false => held.waiting.remove(&execution.id),
            };
            let mut of_run = held.runs.remove(&execution.group).unwrap_or_default();
            match is_open && has_begun {
                true => of_run.insert(execution.id),
                false => of_run.remove(&execution.id),
            };
            if !of_run.is_empty() {
                held.runs.insert(execution.group, of_run);
            }
        });
    }
}
