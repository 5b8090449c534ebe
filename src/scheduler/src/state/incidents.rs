//! What the cluster remembers of its bad days: [`Incidents`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::id::{JobName, LogIndex};
use crate::model::job::Job;
use crate::model::nodes::LostServers;
use crate::model::pause_scope::Scope;
use crate::model::recent::FormerSchedule;
use crate::state::capacity::pauses::Pause;
use crate::state::catalog::job_times::moved;
use crate::state::cleared_histories::{ClearedHistories, names_to_forget};
use crate::state::collections::under;
use crate::state::old_leases::OldLeases;
use crate::state::past_times::PastTimes;
use crate::time::Wall;

/// The reason of all work that a cluster may have done in a [`Gap`].
pub(crate) const MAY_HAVE_RUN: &str = "it may have run: the cluster has continued from older data";

/// A clock that jumps by more than this may show a wrong date.
pub(crate) const JUMP_MIN: Duration = Duration::from_secs(86_400);

/// The most corrections of a wrong date, and the most dates in a row, that are remembered.
pub(super) const DATES_MAX: usize = 16;

/// See the [module](self). All of it is empty below level 11.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Incidents {
    /// The end of the data and the entry of a recovery, until a leader has told the time.
    pub(super) recovery: Option<(Wall, LogIndex)>,
    /// The last gaps, the oldest first.
    pub(super) gaps: Vec<Gap>,
    /// The first and the last time of the work in doubt that nobody has acknowledged.
    pub(super) unknown: Option<(Wall, Wall)>,
    pub(super) lost_servers: LostServers,
    pub(super) jump: Option<Jump>,
    /// What is added to an index of the log to get a fencing token. Each gap raises it.
    #[serde(default, rename = "token_offset@2")]
    pub(super) token_offset: u64,
    /// Empty below level 12.
    #[serde(default, rename = "old_leases@2")]
    pub(super) old_leases: Arc<OldLeases>,
    /// When the newest whole backup was saved; `None` below level 12.
    #[serde(default, rename = "backup@2")]
    pub(super) backup: Option<Wall>,
    /// A snapshot has these among the fields of level 12.
    #[serde(skip)]
    pub(super) past_times: PastTimes,
    /// A snapshot has these among the fields of level 12.
    #[serde(skip)]
    pub(super) cleared: ClearedHistories,
    /// The dates that the clock may return to, the oldest first; also among the fields of level 12.
    #[serde(skip)]
    pub(super) dates: Vec<Arc<LeftDate>>,
    /// The last corrections of a wrong date, the oldest first; also among the fields of level 12.
    #[serde(skip)]
    pub(super) corrections: Vec<Correction>,
    /// The period that restarts have passed as a wrong date, although it may have been an outage,
    /// until that is acknowledged; also among the fields of level 12.
    #[serde(skip)]
    pub(super) passed: Option<(Wall, Wall)>,
}

impl Incidents {
    pub(super) fn add_unknown(&mut self, period: (Wall, Wall)) {
        let (first, last) = self.unknown.unwrap_or(period);
        self.unknown = Some((first.min(period.0), last.max(period.1)));
    }

    pub(super) fn add_correction(&mut self, correction: Correction) {
        let now = correction.to.max(correction.left);
        self.cleared.move_times(|index, at| {
            if correction.entries.contains(&index) { correction.real_time(at).min(now) } else { at }
        });
        self.corrections.push(correction);
        self.corrections.drain(..self.corrections.len().saturating_sub(DATES_MAX));
    }

    /// Renames a job in what the correction of a wrong date needs.
    pub(super) fn rename_in_jumps(&mut self, from: &JobName, to: &JobName) {
        let (old, new) = (Scope::Job(from.clone()), Scope::Job(to.clone()));
        if let Some(jump) = &mut self.jump {
            jump.pauses.retain(|it| it.scope != new);
            for pause in jump.pauses.iter_mut().filter(|it| it.scope == old) {
                pause.scope = new.clone();
            }
        }
        for date in self.dates.iter_mut().map(Arc::make_mut) {
            move_entry(&mut date.jobs, from, to);
            move_entry(&mut date.pauses, &old, &new);
        }
    }
}

/// Gives the entry of a job its new name. What a deleted job has left under that name is dropped.
fn move_entry<K: Clone + Ord, T>(map: &mut BTreeMap<K, T>, from: &K, to: &K) {
    let entry = map.remove(from);
    map.remove(to);
    map.extend(entry.map(|it| (to.clone(), it)));
}

/// The last jump of the cluster's clock by more than [`JUMP_MIN`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Jump {
    pub(super) from: Wall,
    pub(super) to: Wall,
    /// The pauses that it has ended.
    pub(super) pauses: Vec<Pause>,
}

/// A date that the cluster's clock has left by more than [`JUMP_MIN`], in either direction.
///
/// Its times are those of a clock that has stayed at this date. A time after `left` thus belongs to
/// a change that was made under another date.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct LeftDate {
    /// The entry that has left it.
    pub(super) index: LogIndex,
    pub(super) left: Wall,
    /// `left`, plus the time that has passed under other dates before the last jump.
    pub(super) shown: Wall,
    /// The end of the last jump, by the cluster's clock.
    pub(super) since: Wall,
    /// The last decided time and the anchor of the jobs that cannot simply go on at `left`.
    pub(super) jobs: BTreeMap<JobName, (Wall, Wall)>,
    pub(super) pauses: BTreeMap<Scope, KeptEnd>,
}

impl LeftDate {
    /// Returns whether the clock has run for at most [`JUMP_MIN`] under other dates.
    pub(super) fn is_recent(&self) -> bool {
        self.shown <= self.left + JUMP_MIN
    }

    /// Returns what becomes of one of its times if the clock returns to `to`. The servers may have
    /// been off, so a change under another date keeps its age.
    pub(super) fn real_time(&self, at: Wall, to: Wall) -> Wall {
        to.min(if at > self.left { moved(at, self.shown, to) } else { at })
    }
}

/// The end of a pause by a [`LeftDate`].
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct KeptEnd {
    pub(super) end: Wall,
    /// Whether it was set under another date.
    pub(super) is_new: bool,
    /// The end that the pause had after the last jump. Any other one has been set since.
    pub(super) seen: Wall,
}

/// The end of a wrong date, which showed `from` when the clock was set to `to`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Correction {
    /// The entries that were written under the wrong date.
    pub(crate) entries: Range<LogIndex>,
    pub(super) from: Wall,
    pub(super) to: Wall,
    /// The time that the clock had left for the first wrong date.
    pub(super) left: Wall,
}

impl Correction {
    /// Returns the real time of a time stamp of one of its entries.
    pub(crate) fn real_time(&self, at: Wall) -> Wall {
        moved(at, self.from, self.to).max(self.left)
    }
}

/// The time between the end of a cluster's data and its recovery or restore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Gap {
    pub(crate) from: Wall,
    pub(crate) until: Wall,
    /// The entries that have created the jobs of that data.
    pub(super) jobs: RangeInclusive<LogIndex>,
    /// The first and the last time that a backfill or a rerun had still to run, for each job.
    /// After a restore, the period of the times that were open at the backup. Empty below level 12.
    #[serde(default, rename = "planned@2")]
    pub(super) planned: BTreeMap<JobName, (Wall, Wall)>,
    /// The times for which each job had still to follow a run that was open or lost, or to be
    /// called. For a root job, also the remaining times of its backfill, which its own schedule may
    /// never have had.
    /// Empty after a restore, and below level 12.
    #[serde(default, rename = "followers@2")]
    pub(super) followers: Arc<BTreeMap<JobName, BTreeSet<Wall>>>,
    /// The names whose jobs belong to it whenever they were created, each with the entry that has
    /// added it: those of its deleted and renamed jobs, and of jobs that existed before their
    /// restore. Empty below level 12.
    #[serde(default, rename = "names@2")]
    pub(super) names: OrdMap<JobName, LogIndex>,
    /// The backfills that a recovery has stopped, by their jobs. Empty below level 12.
    #[serde(default, rename = "backfills@2")]
    pub(super) backfills: BTreeMap<JobName, Arc<LostBackfill>>,
}

/// The times of a backfill that a lost cluster may have finished. They keep their days when the job
/// gets another schedule, as the times with records do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LostBackfill {
    /// The schedule of the job at the recovery, with the name of its time zone.
    pub(crate) schedule: FormerSchedule,
    pub(crate) times: BTreeSet<Wall>,
}

impl Gap {
    /// Returns whether the lost cluster had this job, or one with its name.
    pub(super) fn covers(&self, job: &Job) -> bool {
        self.jobs.contains(&job.created) || self.names.contains_key(&job.spec.name)
    }

    /// Lets it cover each job with this name, and forgets the oldest of too many unused names.
    pub(super) fn add_name(
        &mut self,
        name: &JobName,
        index: LogIndex,
        jobs: &OrdMap<JobName, Arc<Job>>,
    ) {
        self.names.insert(name.clone(), index);
        for name in names_to_forget(&self.names, |it| *it, jobs) {
            self.names.remove(&name);
            self.planned.remove(&name);
            self.backfills.remove(&name);
            Arc::make_mut(&mut self.followers).remove(&name);
        }
    }

    /// Returns it without the names that have none of these prefixes.
    pub(super) fn under(&self, prefixes: &[String]) -> Self {
        fn part<T: Clone>(all: &BTreeMap<JobName, T>, prefix: &str) -> Vec<(JobName, T)> {
            let own = all.range(JobName::bound(prefix)..);
            let own = own.take_while(|(name, _)| name.as_str().starts_with(prefix));
            own.map(|(name, it)| (name.clone(), it.clone())).collect()
        }
        Self {
            jobs: self.jobs.clone(),
            planned: prefixes.iter().flat_map(|it| part(&self.planned, it)).collect(),
            followers: Arc::new(prefixes.iter().flat_map(|it| part(&self.followers, it)).collect()),
            names: under(&self.names, prefixes),
            backfills: prefixes.iter().flat_map(|it| part(&self.backfills, it)).collect(),
            ..*self
        }
    }

    /// Extends the period that a job had still to run.
    pub(super) fn add_planned(&mut self, job: JobName, (first, last): (Wall, Wall)) {
        let own = self.planned.entry(job).or_insert((first, last));
        *own = (own.0.min(first), own.1.max(last));
    }

    /// Returns whether it follows a backup, whose jobs come without their history.
    pub(super) fn is_restore(&self) -> bool {
        *self.jobs.start() != LogIndex::default()
    }

    /// Returns the times that the lost cluster of a recovery had still to run for a job.
    pub(crate) fn unfinished(&self, job: &JobName) -> impl Iterator<Item = RangeInclusive<Wall>> {
        let following = self.followers.get(job).into_iter().flatten();
        let others = following.filter(move |it| !self.is_planned(job, **it));
        self.planned_period(job).into_iter().chain(others.map(|it| *it..=*it))
    }

    /// Returns whether `time` is one of those times.
    pub(super) fn is_unfinished(&self, job: &JobName, time: Wall) -> bool {
        self.is_planned(job, time) || self.followers.get(job).is_some_and(|it| it.contains(&time))
    }

    /// Returns whether `time` lies in the period that a backfill or a rerun had still to run.
    pub(super) fn is_planned(&self, job: &JobName, time: Wall) -> bool {
        self.planned_period(job).is_some_and(|it| it.contains(&time))
    }

    fn planned_period(&self, job: &JobName) -> Option<RangeInclusive<Wall>> {
        self.planned.get(job).filter(|_| !self.is_restore()).map(|it| it.0..=it.1)
    }
}
