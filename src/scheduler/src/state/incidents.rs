//! What the cluster remembers of its bad days: [`Incidents`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::{JobName, LogIndex};
use crate::model::nodes::LostServers;
use crate::model::pause_scope::Scope;
use crate::state::capacity::pauses::Pause;
use crate::state::catalog::job_times::moved;
use crate::state::cleared_histories::ClearedHistories;
use crate::state::old_leases::OldLeases;
use crate::state::past_times::PastTimes;
use crate::time::Wall;

/// The reason of all work that a cluster may have done in a [`Gap`].
pub(crate) const MAY_HAVE_RUN: &str = "it may have run: the cluster has continued from older data";

/// A clock that jumps by more than this may show a wrong date.
pub(crate) const JUMP_MIN: Duration = Duration::from_secs(86_400);

/// The most corrections of a wrong date, and the most jumps in a row, that are remembered.
const CORRECTIONS_MAX: usize = 16;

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
    /// The last step back. Before it is the same step as seen from the date before, in case the one
    /// that it has left was wrong too. A snapshot has these among the fields of level 12, too.
    #[serde(skip)]
    pub(super) set_backs: Vec<Arc<SetBack>>,
    /// The last corrections of a wrong date, the oldest first; also among the fields of level 12.
    #[serde(skip)]
    pub(super) corrections: Vec<Correction>,
}

impl Incidents {
    pub(super) fn add_correction(&mut self, correction: Correction) {
        let now = correction.to.max(correction.left);
        self.cleared.move_times(|index, at| {
            if correction.entries.contains(&index) { correction.real_time(at).min(now) } else { at }
        });
        self.corrections.push(correction);
        self.corrections.drain(..self.corrections.len().saturating_sub(CORRECTIONS_MAX));
    }

    /// Renames a job in what the correction of a wrong date needs.
    pub(super) fn rename_in_jumps(&mut self, from: &JobName, to: &JobName) {
        let (old, new) = (Scope::Job(from.clone()), Scope::Job(to.clone()));
        if let Some(jump) = &mut self.jump {
            jump.pauses.retain(|it| it.scope != new);
            for pause in jump.pauses.iter_mut().filter(|it| it.scope == old) {
                pause.scope = new.clone();
            }
            if let Some(start) = &mut jump.start {
                move_entry(&mut Arc::make_mut(start).decided, from, to);
            }
        }
        for back in self.set_backs.iter_mut().map(Arc::make_mut) {
            move_entry(&mut back.jobs, from, to);
            back.pauses.remove(&new);
            if back.pauses.remove(&old) {
                back.pauses.insert(new.clone());
            }
        }
    }
}

/// Gives the entry of a job its new name. What a deleted job has left under that name is dropped.
pub(super) fn move_entry<T>(map: &mut BTreeMap<JobName, T>, from: &JobName, to: &JobName) {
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
    /// `None` below level 12. A snapshot has this among the fields of that level.
    #[serde(skip)]
    pub(super) start: Option<Arc<JumpStart>>,
}

impl Jump {
    /// Returns whether a clock that is set back to `to` undoes it.
    pub(super) fn is_undone_at(&self, to: Wall) -> bool {
        to + JUMP_MIN < self.to
    }

    /// Returns the correction that undoes it in the entry `index`; `None` below level 12.
    pub(super) fn correction(&self, index: LogIndex, from: Wall, to: Wall) -> Option<Correction> {
        let start = self.start.as_ref().filter(|_| self.is_undone_at(to))?;
        let steps = start.steps.clone();
        Some(Correction { entries: start.index..index, from, to, left: self.from, steps })
    }

    /// Adds a further jump from `from` to `to`.
    pub(super) fn extend(&mut self, from: Wall, to: Wall) {
        self.to = to;
        if let Some(JumpStart { steps, .. }) = self.start.as_mut().map(Arc::make_mut) {
            steps.push((from, to));
            steps.drain(..steps.len().saturating_sub(CORRECTIONS_MAX));
        }
    }

    /// Returns what is left of it if a correction is still far ahead of its start. That date may be
    /// wrong too.
    pub(super) fn rest_after(mut self, correction: &Correction) -> Option<Self> {
        let began = Some(correction.began()).filter(|at| self.from + JUMP_MIN < *at)?;
        let steps = &mut Arc::make_mut(self.start.as_mut()?).steps;
        steps.retain(|(from, _)| *from < began);
        for (_, to) in steps {
            *to = began.min(*to);
        }
        let is_over = |it: &Pause| it.from <= correction.left && it.until <= Some(correction.to);
        self.pauses.retain(is_over);
        Some(Self { to: correction.to, ..self })
    }
}

/// The state of the jobs right before a [`Jump`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct JumpStart {
    /// The entry of the jump.
    pub(super) index: LogIndex,
    /// The last decided time of the jobs that cannot simply go on at the start of the jump.
    pub(super) decided: BTreeMap<JobName, Wall>,
    /// The start and the end of each of the jumps in a row, the oldest first.
    pub(super) steps: Vec<(Wall, Wall)>,
}

/// The last step back of the cluster's clock by more than [`JUMP_MIN`] that has corrected no jump.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SetBack {
    /// The entry that has set the clock.
    pub(super) index: LogIndex,
    pub(super) from: Wall,
    /// `from`, plus the time that has passed under other wrong dates before this step.
    pub(super) shown: Wall,
    pub(super) to: Wall,
    /// The last decided time and the anchor of the jobs that cannot simply go on at `from`.
    pub(super) jobs: BTreeMap<JobName, (Wall, Wall)>,
    /// The pauses whose ends have moved with the clock.
    pub(super) pauses: BTreeSet<Scope>,
}

/// The end of a wrong date: the clock was set from `from` to `to`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Correction {
    /// The entries that were written under the wrong date.
    pub(crate) entries: Range<LogIndex>,
    pub(super) from: Wall,
    pub(super) to: Wall,
    /// The time that the clock had left for the wrong date.
    pub(super) left: Wall,
    /// The steps of the [`Jump`] that it undoes.
    pub(super) steps: Vec<(Wall, Wall)>,
}

impl Correction {
    /// Returns the real time of a time stamp of one of its entries.
    pub(crate) fn real_time(&self, at: Wall) -> Wall {
        // The first of two jumps in a row may have been right.
        let is_right = self.to < self.from && at <= self.to;
        if is_right { at } else { moved(self.by_last_date(at), self.from, self.to).max(self.left) }
    }

    /// Returns a time stamp of any of its wrong dates as the last one would have shown it.
    pub(super) fn by_last_date(&self, at: Wall) -> Wall {
        let carry = |at: Wall, &(from, to): &(Wall, Wall)| {
            if self.left < at && at <= from { moved(at, from, to) } else { at }
        };
        self.steps.iter().fold(at, carry)
    }

    /// Returns the real time at which the clock has jumped to its first wrong date.
    pub(super) fn began(&self) -> Wall {
        let wrong = self.steps.iter().find(|(_, to)| self.to + JUMP_MIN < *to);
        wrong.or(self.steps.last()).map_or(self.left, |(_, to)| self.real_time(*to))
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
    /// The times for which each child job had still to follow a run that was open or lost. Empty
    /// after a restore, and below level 12.
    #[serde(default, rename = "followers@2")]
    pub(super) followers: Arc<BTreeMap<JobName, BTreeSet<Wall>>>,
}

impl Gap {
    /// Returns whether it follows a backup, whose jobs come without their history.
    pub(super) fn is_restore(&self) -> bool {
        *self.jobs.start() != LogIndex::default()
    }

    /// Returns the times that the lost cluster of a recovery had still to run for a job.
    pub(crate) fn unfinished(&self, job: &JobName) -> impl Iterator<Item = RangeInclusive<Wall>> {
        let planned = self.planned.get(job).filter(|_| !self.is_restore()).map(|it| it.0..=it.1);
        let following = self.followers.get(job).into_iter().flatten();
        planned.into_iter().chain(following.map(|it| *it..=*it))
    }

    /// Returns whether `time` is one of those times.
    pub(super) fn is_unfinished(&self, job: &JobName, time: Wall) -> bool {
        self.unfinished(job).any(|it| it.contains(&time))
    }
}
