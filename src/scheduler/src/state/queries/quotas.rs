//! What each team uses, and its [quotas](crate::jobs::teams::Quotas): [`Usage`].
//!
//! A run beyond a quota waits, as for a [limit](super::limits). Retries belong to their run.

use std::time::Duration;

use imbl::OrdMap;

use super::command_result::Reject;
use super::run_counts::{DAYS_MAX, DailyCounts};
use super::team_accounts::{Accounts, Spent};
use crate::id::{ExecutionId, JobName};
use crate::jobs::execution::{Execution, Outcome};
use crate::jobs::job::JobSpec;
use crate::jobs::text_ends::tail;
use crate::planted::stress::{Limit, limit};
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::time::Wall;

/// The most runs that wait for the quotas of one team. Further ones are skipped.
const WAITING_MAX: usize = 10_000;

/// The bytes at the end of each output that are stored beyond the quota.
const OUTPUT_LEN_LEAST: usize = 256;

/// The first line of an output that was cut because of the quota.
const OUTPUT_WAS_CUT: &str = "[cut: the team has used its quota of output for today]\n";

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

fn minute_of(at: Wall) -> i64 {
    at.as_secs().div_euclid(60)
}

fn day_of(at: Wall) -> i64 {
    at.as_secs().div_euclid(86_400)
}

/// Returns the time from `now` until the quotas of runs per minute begin anew.
pub(crate) fn until_next_minute(now: Wall) -> Duration {
    Wall::from_secs(minute_of(now).saturating_add(1).saturating_mul(60)).saturating_since(now)
}

/// Returns the count of the period `now`. That of another period does not count.
fn counted<T: Default + Copy>((period, count): (i64, T), now: i64) -> T {
    if period == now { count } else { T::default() }
}

impl State {
    /// Returns what a team uses at `now`.
    pub fn usage(&self, team: &str, now: Wall) -> Usage {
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

    /// Returns how many more runs a team may start at `now`, by its quotas of simultaneous runs and
    /// of runs per minute.
    pub(super) fn room_of(&self, team: &str, now: Wall) -> [u32; 2] {
        let quotas = self.teams().get(team).map(|team| team.quotas).unwrap_or_default();
        let used = self.usage(team, now);
        let more = u32::from(is_planted(Fault::QuotaOffByOne));
        [(quotas.runs, used.runs), (quotas.runs_per_minute, used.runs_this_minute)].map(
            |(most, used)| most.map_or(u32::MAX, |it| it.saturating_add(more).saturating_sub(used)),
        )
    }

    /// Returns how many runs of its team are ahead of a new run of a job, if it has quotas of runs.
    pub(super) fn waiting_for_quota(&self, job: &JobName) -> usize {
        let Some((name, team)) = self.teams().of_job(job) else { return 0 };
        let has_quota = team.quotas.runs.or(team.quotas.runs_per_minute).is_some();
        self.accounts.held.get(name).filter(|_| has_quota).map_or(0, |held| held.waiting.len())
    }

    /// Returns why no further run of a job may wait, if its team has too many that do.
    pub(super) fn too_many_wait(&self, job: &JobName) -> Option<String> {
        let count = self.waiting_for_quota(job);
        (count >= limit(Limit::OpenPerJob, WAITING_MAX))
            .then(|| format!("{count} runs of its team are waiting"))
    }

    /// Checks that the team of a new job may have one more.
    pub(super) fn check_job_quota(&self, job: &JobName) -> Result<(), Reject> {
        let Some((name, team)) = self.teams().of_job(job) else { return Ok(()) };
        match team.quotas.jobs {
            Some(most) if self.usage(name, self.last_stamp).jobs >= most => {
                Err(Reject::QuotaOfJobs(most))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether the team of a job has stored all the output that it may store today.
    pub(crate) fn has_used_output(&self, job: &JobName) -> bool {
        self.output_room(job, self.last_stamp) == 0
    }

    fn output_room(&self, job: &JobName, now: Wall) -> u64 {
        let Some((name, team)) = self.teams().of_job(job) else { return u64::MAX };
        let most = team.quotas.output_per_day.unwrap_or(u64::MAX);
        most.saturating_sub(self.usage(name, now).output_today)
    }

    /// Counts the output of an ended execution for its team, and cuts what is beyond the quota.
    pub(super) fn spend_output(&mut self, record: &mut Execution, now: Wall) {
        let room = usize::try_from(self.output_room(&record.job, now)).unwrap_or(usize::MAX);
        let kept = tail(&record.output, room.max(OUTPUT_LEN_LEAST));
        if kept.len() < record.output.len() {
            record.output = format!("{OUTPUT_WAS_CUT}{kept}").into();
            record.output_truncated = true;
        }
        if let Some(spent) = self.spent_of(&record.job) {
            let len = record.output.len() as u64;
            spent.output = (day_of(now), counted(spent.output, day_of(now)).saturating_add(len));
        }
    }

    /// Counts the start of a run. `place` orders it among all starts.
    pub(super) fn spend_start(&mut self, spec: &JobSpec, now: Wall, place: ExecutionId) {
        if self.teams().is_empty() {
            return;
        }
        let team = self.teams().owner_of(spec.name.as_str()).unwrap_or_default().to_owned();
        let spent = self.accounts.spent.entry(team).or_default();
        let starts = counted(spent.starts, minute_of(now));
        spent.starts = (minute_of(now), starts.saturating_add(u32::from(!spec.is_workflow())));
        for label in self.limits.of(spec).into_keys() {
            if spent.turns.insert(label.to_owned(), place).is_none() {
                spent.turns.retain(|label, _| self.limits.max_of(label).is_some());
            }
        }
    }

    /// Changes the daily counts of the cluster, and those of the team of a job.
    pub(super) fn change_tally(&mut self, job: &JobName, change: impl Fn(&mut DailyCounts)) {
        change(&mut self.tally);
        if let Some(spent) = self.spent_of(job) {
            // Only the last days can change.
            let last = spent.days.split_off(spent.days.len().saturating_sub(7));
            let mut last = DailyCounts::from(last);
            change(&mut last);
            spent.days.extend(last.days());
            spent.days.drain(..spent.days.len().saturating_sub(DAYS_MAX));
        }
    }

    pub(super) fn spent_of(&mut self, job: &JobName) -> Option<&mut Spent> {
        let team = self.access.teams.owner_of(job.as_str())?;
        Some(self.accounts.spent.entry(team.to_owned()).or_default())
    }

    /// Counts a job that was added (1) or removed (-1).
    pub(super) fn hold_job(&mut self, job: &JobName, change: i32) {
        if let Some(team) = self.access.teams.owner_of(job.as_str()) {
            self.accounts.change_held(team, |it| it.jobs = it.jobs.saturating_add_signed(change));
        }
    }

    /// Counts an execution that is open or has changed, or stops counting it.
    pub(super) fn hold_execution(&mut self, record: &Execution, is_open: bool) {
        let Some(team) = self.access.teams.owner_of(record.job.as_str()) else { return };
        let has_begun = record.node.is_some() || record.is_retry();
        let waits = !has_begun && record.outcome == Outcome::Waiting && !record.is_approval();
        self.accounts.change_held(team, |held| {
            match is_open && waits {
                true => held.waiting.insert(record.id),
                false => held.waiting.remove(&record.id),
            };
            let mut of_run = held.runs.remove(&record.group).unwrap_or_default();
            match is_open && has_begun {
                true => of_run.insert(record.id),
                false => of_run.remove(&record.id),
            };
            if !of_run.is_empty() {
                held.runs.insert(record.group, of_run);
            }
        });
    }

    /// Counts everything anew, after names have changed their teams.
    pub(super) fn count_for_teams(&mut self) {
        let teams = self.teams().clone();
        let is_kept = |name: &String| teams.get(name).is_some();
        let spent = self.accounts.spent.clone().into_iter().filter(|(name, _)| is_kept(name));
        self.accounts = Accounts { spent: spent.collect(), held: OrdMap::new() };
        for (name, team) in teams.iter() {
            let jobs = u32::try_from(self.jobs_under(&team.prefixes).count()).unwrap_or(u32::MAX);
            self.accounts.change_held(name, |held| held.jobs = jobs);
        }
        for record in self.open.clone().values() {
            self.hold_execution(record, true);
        }
    }
}
