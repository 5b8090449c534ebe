//! Gaps, lost servers, and the newest backup.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::id::{JobName, LogIndex};
use crate::model::execution::{Execution, Outcome};
use crate::model::job::{Job, JobSpec};
use crate::model::lineage::Purpose;
use crate::model::nodes::LostServers;
use crate::model::served_times::Served;
use crate::schedule::is_default_zone;
use crate::state::State;
use crate::state::incidents::{Correction, Gap, LostBackfill};
use crate::time::{TICK, Wall};
use crate::verdict::Verdict;
use crate::verdict::recorded::TimeRecords;

impl State {
    /// The name of the problem for [`Self::unknown_times`], which an acknowledgement ends.
    #[doc(hidden)]
    pub const TIMES_UNKNOWN: &'static str = "times_unknown";

    /// Returns the period of the work that may have run in a gap, until that is acknowledged.
    #[doc(hidden)]
    pub fn unknown_times(&self) -> Option<(Wall, Wall)> {
        self.incidents.unknown
    }

    /// Returns the period whose times did not run because a restart counted as the correction of a
    /// wrong date, until [`Self::TIMES_UNKNOWN`] is acknowledged.
    #[doc(hidden)]
    pub fn passed_times(&self) -> Option<(Wall, Wall)> {
        self.incidents.passed
    }

    /// Returns when the newest whole backup of this cluster was saved.
    #[doc(hidden)]
    pub fn newest_backup(&self) -> Option<Wall> {
        self.incidents.backup
    }

    /// Returns the servers that the cluster should have beside its live voters.
    #[doc(hidden)]
    pub fn lost_servers(&self) -> &LostServers {
        &self.incidents.lost_servers
    }

    /// Returns whether the gap of a recovery has no end yet. Nothing may start until it has.
    pub(crate) fn is_recovering(&self) -> bool {
        self.incidents.recovery.is_some()
    }

    /// Returns when a history under one of the names of a job was last deleted, from level 12 on.
    pub(crate) fn cleared_at(&self, job: &JobName) -> Option<Wall> {
        self.incidents.cleared.0.get(job).map(|(_, at, _)| *at)
    }

    /// Returns whether the history of a job was deleted after the entry `read_at`. A plan from that
    /// entry may have found no records, and has not asked for the consent that this needs.
    pub(crate) fn is_cleared_after(&self, job: &JobName, read_at: LogIndex) -> bool {
        self.incidents.cleared.0.get(job).is_some_and(|(index, ..)| *index > read_at)
    }

    /// Returns the last corrections of a wrong date, the oldest first.
    pub(crate) fn corrections(&self) -> &[Correction] {
        &self.incidents.corrections
    }

    pub(crate) fn gaps(&self) -> &[Gap] {
        &self.incidents.gaps
    }

    /// Returns the time up to which the undecided times of a job may have run.
    pub(crate) fn in_doubt_until(&self, job: &Job) -> Option<Wall> {
        self.gaps_of(job).map(|gap| gap.until).max()
    }

    /// Returns whether a job has come from the backup of another cluster.
    pub(crate) fn is_restored(&self, job: &Job) -> bool {
        self.gaps_of(job).any(Gap::is_restore)
    }

    /// Returns whether a job has neither run nor decided a scheduled time, so that a restore can
    /// treat it as a new one.
    pub(crate) fn is_unused(&self, job: &Job) -> bool {
        job.served == Served::nothing(job.cursor)
            && job.last_group.is_none()
            && job.late.first().is_none()
            && job.recent.schedules.iter().all(|it| it.is_zone_only())
            && self.open_of(job).next().is_none()
    }

    /// Returns the period of the times that were open in the backup of a restored job.
    pub(crate) fn open_at_backup(&self, job: &Job) -> Option<(Wall, Wall)> {
        let restores = self.gaps_of(job).filter(|gap| gap.is_restore());
        let all = restores.filter_map(|gap| gap.planned.get(&job.spec.name)).copied();
        all.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    /// Returns the period of the open times that the cursor of a job does not show: those that it
    /// has from a restore, until all are decided, and all those of a child, which decides none.
    #[doc(hidden)]
    pub fn other_open_times(&self, job: &Job) -> Option<(Wall, Wall)> {
        let inherited = self.open_at_backup(job);
        if !job.spec.is_child() {
            return inherited.filter(|(_, last)| self.decided_until(job) < *last);
        }
        let own = self.open_of(job).filter(|it| is_scheduled_run(it));
        let all = own.map(|it| (it.time(), it.time())).chain(inherited);
        all.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    /// Returns whether a time lies in a gap of this job.
    pub(crate) fn is_in_gap(&self, job: &Job, time: Wall) -> bool {
        self.gaps_of(job).any(|gap| (gap.from..=gap.until).contains(&time))
    }

    /// Returns the times in a period that a backfill of a lost cluster had still to run for a job,
    /// or for its only root job and then for it.
    pub(crate) fn lost_backfills(&self, job: &Job, (from, to): (Wall, Wall)) -> BTreeSet<Wall> {
        let (name, mut times) = (&job.spec.name, BTreeSet::<Wall>::new());
        for gap in self.gaps_of(job).filter(|it| from <= to && it.planned.contains_key(name)) {
            let roots = self.firsts_of(name);
            let own = gap.backfills.contains_key(name).then_some(name);
            let sources = roots.first().filter(|_| roots.len() == 1).into_iter().chain(own);
            for all in sources.filter_map(|it| gap.followers.get(it)) {
                times.extend(all.range(from..=to).filter(|it| gap.is_planned(name, **it)));
            }
        }
        times
    }

    /// Returns the lost backfills of a job that has got another schedule, zone or parent since.
    pub(crate) fn rescheduled_backfills<'a>(
        &'a self,
        job: &'a Job,
    ) -> impl Iterator<Item = &'a LostBackfill> {
        let all = self.gaps_of(job).filter_map(|gap| gap.backfills.get(&job.spec.name));
        all.map(|it| &**it).filter(|LostBackfill { schedule: then, .. }| {
            job.spec.is_child()
                || *then.schedule != *job.spec.schedule
                || then.timezone != self.zone_name_of(job)
        })
    }

    /// Returns the job's field `timezone`, or the time zone of the cluster if it stands for that.
    pub(in crate::state) fn zone_name_of(&self, job: &Job) -> String {
        match is_default_zone(&job.spec.timezone) {
            true => self.default_zone().name().to_owned(),
            false => job.spec.timezone.to_string(),
        }
    }

    /// Returns whether a lost cluster may have done work for a time that its records do not show.
    /// That ends when a run with the user's consent has started since. A called run needs none.
    pub(crate) fn may_have_run(&self, job: &Job, time: &TimeRecords) -> bool {
        let (at, is_unrecorded) = (time.account.time, !time.account.has_regular_run());
        // Below level 12, an edit during a pause records the times of a gap as missed.
        let is_missed = || {
            time.account.regular_verdict() == Some(Verdict::Missed)
                || time.records.iter().any(|it| it.outcome == Outcome::Missed)
        };
        self.gaps_of(job).any(|gap| {
            let is_planned = gap.is_unfinished(&job.spec.name, at);
            // The times of a child or a called job are those of other runs, and can be older.
            let calls = |it: &Arc<JobSpec>| {
                it.rules().steps.links().any(|link| link.is_call && link.job == job.spec.name)
            };
            let follows_others =
                || job.spec.is_child() || self.jobs_linking(&job.spec.name).any(calls);
            // The record of a run that was active or lost before the gap may be gone.
            let lacks_history = || {
                time.may_be_trimmed
                    || !gap.jobs.contains(&job.created)
                    || self.cleared_at(&job.spec.name) >= Some(gap.until)
            };
            let is_older = || {
                gap.is_restore()
                    || (time.records.is_empty() && (follows_others() || lacks_history()))
            };
            let is_in_gap = at <= gap.until && (gap.from <= at || is_older());
            let is_newer = |it: &Execution| {
                let decided = it.started_at.or(it.finished_at.filter(|_| it.mark().is_some()));
                decided > Some(gap.until) && !it.course.is_in_doubt && it.caller().is_none()
            };
            let is_undecided = is_unrecorded || (gap.from < at && is_missed());
            (is_planned || (is_in_gap && is_undecided)) && !time.has_consent(is_newer)
        })
    }

    /// Returns the time up to which all scheduled times of a job have ended. A restore continues
    /// from there, so that the times that wait or run are unknown afterwards instead of forgotten.
    #[doc(hidden)]
    pub fn decided_until(&self, job: &Job) -> Wall {
        let all =
            self.with_descendants([&job.spec.name].into_iter().filter(|_| !job.spec.is_child()));
        let open = all.iter().filter_map(|it| self.job(it)).flat_map(|it| self.open_of(it));
        let open = open.filter(|it| is_scheduled_run(it));
        let first = open.map(|it| it.time()).chain(job.late.first()).min();
        first.map_or(job.cursor, |it| job.cursor.min(it - TICK))
    }

    pub(crate) fn gaps_of(&self, job: &Job) -> impl Iterator<Item = &Gap> {
        self.gaps().iter().filter(|gap| gap.covers(job))
    }
}

fn is_scheduled_run(execution: &Execution) -> bool {
    execution.course.step.is_none() && execution.purpose() == Purpose::Scheduled
}
