//! What each team uses, and its [quotas](crate::model::teams::Quotas): [`Usage`].
//!
//! A run beyond a quota waits, as for a [limit](crate::state::limits). Retries belong to their run.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::id::JobName;
use crate::model::definitions::{Definition, Edit, Item};
use crate::planted::stress::{Limit, limit};
use crate::state::State;
pub use crate::state::capacity::team_accounts::Usage;
use crate::state::capacity::team_accounts::minute_of;
use crate::state::command_result::Reject;
use crate::state::level::Level;
use crate::time::Wall;

/// The most runs that wait for the quotas of one team. Further ones are skipped.
const WAITING_MAX: usize = 10_000;

/// Returns the time from `now` until the quotas of runs per minute begin anew.
pub(crate) fn until_next_minute(now: Wall) -> Duration {
    Wall::from_secs(minute_of(now).saturating_add(1).saturating_mul(60)).saturating_since(now)
}

impl State {
    /// Returns what a team uses at `now`.
    pub fn usage(&self, team: &str, now: Wall) -> Usage {
        self.capacity.usage(team, now)
    }

    /// Returns how many more runs a team may start at `now`, by its quotas of simultaneous runs and
    /// of runs per minute.
    pub(crate) fn room_of(&self, team: &str, now: Wall) -> [u32; 2] {
        let quotas = self.teams().get(team).map(|team| team.quotas).unwrap_or_default();
        let used = self.usage(team, now);
        [(quotas.runs, used.runs), (quotas.runs_per_minute, used.runs_this_minute)]
            .map(|(most, used)| most.map_or(u32::MAX, |it| it.saturating_sub(used)))
    }

    /// Returns how many runs of its team are ahead of a new run of a job, if it has quotas of runs.
    pub(crate) fn waiting_for_quota(&self, job: &JobName) -> usize {
        let Some((name, team)) = self.teams().of_job(job) else { return 0 };
        let has_quota = team.quotas.runs.or(team.quotas.runs_per_minute).is_some();
        if has_quota { self.usage(name, self.last_stamp).waiting as usize } else { 0 }
    }

    /// Returns why no further run of a job may wait, if its team has too many that do.
    pub(crate) fn too_many_wait(&self, job: &JobName) -> Option<String> {
        let count = self.waiting_for_quota(job);
        (count >= limit(Limit::OpenPerJob, WAITING_MAX))
            .then(|| format!("{count} runs of its team are waiting"))
    }

    /// Checks that the team of a new job may have one more.
    pub(crate) fn check_job_quota(&self, job: &JobName) -> Result<(), Reject> {
        let Some((name, team)) = self.teams().of_job(job) else { return Ok(()) };
        match team.quotas.jobs {
            Some(most) if self.usage(name, self.last_stamp).jobs >= most => {
                Err(Reject::QuotaOfJobs(most))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the new jobs that are too many, after a change has made these edits. A team may stay
    /// above its quota if it does not grow. A change that sets the quota, as a restore does, counts
    /// as if it did so last.
    pub(crate) fn jobs_beyond_quotas<'a>(
        &self,
        edits: impl Iterator<Item = &'a Edit>,
    ) -> Vec<(&'a Edit, Reject)> {
        #[derive(Default)]
        struct Growth<'a> {
            added: Vec<&'a Edit>,
            removed: usize,
            has_new_quota: bool,
        }
        if self.level < Level::WHOLE_CHANGES || self.teams().is_empty() {
            return Vec::new();
        }
        let team_of = |item: &Item| self.teams().owner_of(item.job()?.name.as_str());
        let quota_of = |team: &str| self.teams().get(team)?.quotas.jobs;
        let mut teams: BTreeMap<Option<&str>, Growth<'a>> = BTreeMap::new();
        for edit in edits {
            let (from, to) = (team_of(&edit.before), team_of(&edit.after));
            if let Definition::Team(name, old) = &edit.before.definition {
                let old = old.as_ref().and_then(|it| it.quotas.jobs);
                teams.entry(Some(name)).or_default().has_new_quota = old != quota_of(name);
            } else if from != to {
                teams.entry(from).or_default().removed += 1;
                teams.entry(to).or_default().added.push(edit);
            }
        }
        let judged = teams.into_iter().filter(|(_, it)| !it.has_new_quota);
        let excess = judged.filter_map(|(team, Growth { added, removed, .. })| {
            let most = quota_of(team?)?;
            let excess = self.usage(team?, self.last_stamp).jobs.saturating_sub(most);
            let last = added.into_iter().skip(removed).rev().take(excess as usize);
            Some(last.map(move |edit| (edit, Reject::QuotaOfJobs(most))))
        });
        excess.flatten().collect()
    }

    /// Returns whether the team of a job has stored all the output that it may store today.
    pub(crate) fn has_used_output(&self, job: &JobName) -> bool {
        self.capacity.output_room(job, self.last_stamp) == 0
    }
}
