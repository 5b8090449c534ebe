//! The order in which due and waiting runs get nodes: [`State::next_to_place`].
//!
//! Teams take turns, and the jobs without a team count as one. Within a team the oldest run is
//! first.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::id::{ExecutionId, JobName};
use crate::jobs::execution::Execution;
use crate::jobs::job::JobSpec;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::state::run_queues::{Lane, Rule};
use crate::time::{TICK, Wall};

/// The most due jobs that are looked at to choose those of one entry.
const DUE_LOOKS_MAX: usize = 16_384;

/// The most runs that a team starts in one turn before the one for which it has got the turn.
const STARTS_PER_TURN: usize = 64;

type Queue<'a> = Box<dyn Iterator<Item = ExecutionId> + 'a>;

/// Iterates over the waiting executions that can get nodes now: see [`State::next_to_place`].
pub struct NextToPlace<'a> {
    state: &'a State,
    /// The teams that have waiting executions. The first one has the turn.
    teams: VecDeque<TeamQueues<'a>>,
    /// The number of runs that may still start, by label.
    room: BTreeMap<&'a str, u32>,
    /// The queue of the execution that was returned last. Its team is the first in `teams`.
    lane: Option<&'a Lane>,
    /// Whether runs wait for the next minute.
    pub(crate) awaits_minute: bool,
    /// The oldest execution that was left out because its team has had all its looks.
    pub(crate) rest: Option<ExecutionId>,
}

/// The queues of one team.
struct TeamQueues<'a> {
    /// The next execution of each queue, with the rest of it.
    firsts: BTreeMap<ExecutionId, (&'a Lane, Queue<'a>)>,
    /// The number of runs that its quotas still allow: at once, and in this minute.
    room: [u32; 2],
    /// The number of its executions that may still be returned.
    looks: usize,
    /// The number of its runs that have started.
    starts: usize,
}

impl State {
    /// Returns the waiting executions from `from` on that are not held back by a limit, a quota or
    /// an earlier run of their job. A pause, the time before a retry or a missing node may still
    /// hold them back.
    pub fn next_to_place(&self, from: ExecutionId) -> NextToPlace<'_> {
        self.next_to_place_at(from, self.last_stamp, usize::MAX)
    }

    /// As [`Self::next_to_place`], when the cluster's clock shows `now`, and with at most `looks`
    /// executions of each team.
    pub(crate) fn next_to_place_at(
        &self,
        from: ExecutionId,
        now: Wall,
        looks: usize,
    ) -> NextToPlace<'_> {
        let (mut teams, mut room) = (BTreeMap::new(), BTreeMap::new());
        for (lane, queue) in &self.queues.queues {
            room.extend(lane.labels.iter().map(|label| (label.as_str(), self.limits.room(label))));
            let mut queue: Queue<'_> = Box::new(queue.range(from..).copied());
            let Some(first) = queue.next() else { continue };
            let room = self.room_of(&lane.team, now);
            let team = teams.entry(&lane.team).or_insert(TeamQueues {
                firsts: BTreeMap::new(),
                room,
                looks,
                starts: 0,
            });
            team.firsts.insert(first, (lane, queue));
        }
        // First the team that has gone longest without a place in a shared limit that has room.
        let last_turn = |(name, team): &(&String, TeamQueues<'_>)| {
            let spent = self.accounts.spent.get(*name);
            let spent = spent.filter(|_| !is_planted(Fault::TeamsTakeNoTurns));
            let labels = team.firsts.values().flat_map(|(lane, _)| lane.labels.iter());
            let open = labels.filter(|it| self.is_shared(it) && self.limits.room(it) > 0);
            open.map(|label| spent.and_then(|it| it.turns.get(label).copied())).min()
        };
        let mut teams: Vec<_> = teams.into_iter().collect();
        teams.sort_by_cached_key(last_turn);
        let teams = teams.into_iter().map(|(_, team)| team).collect();
        NextToPlace { state: self, teams, room, lane: None, awaits_minute: false, rest: None }
    }

    /// Returns whether the limit of a label counts the runs of all teams.
    fn is_shared(&self, label: &str) -> bool {
        self.teams().owner_of(label).is_none()
    }

    /// Returns whether a new run of a job has to get in line behind runs that wait. What other
    /// teams wait for holds a team up only if they have a limit in common.
    pub(super) fn others_wait_for_limits(&self, spec: &JobSpec) -> bool {
        if self.teams().of_job(&spec.name).is_none() {
            return !self.waiting.is_empty();
        }
        let own = self.limits.of(spec);
        let mut labels = self.queues.queues.keys().flat_map(|lane| lane.labels.iter());
        labels.any(|label| own.contains_key(label.as_str()))
    }

    /// Returns jobs that are due at or before `at`: up to `most` of each team, in turns.
    pub(crate) fn due_in_turns(&self, at: Wall, most: usize) -> Vec<&JobName> {
        if self.teams().is_empty() {
            return self.due_until(at).map(|(_, name)| name).take(most).collect();
        }
        let mut teams: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        let (mut due, mut found) = (self.due.range::<_, (Wall, JobName)>(..), Vec::new());
        for _ in 0..DUE_LOOKS_MAX {
            let Some((time, name)) = due.next().filter(|(time, _)| *time <= at) else { break };
            let owner = self.teams().prefix_of(name.as_str());
            let count = teams.entry(owner.map(|(_, team)| team)).or_default();
            if *count < most {
                found.push((*count, name));
                *count += 1;
                continue;
            }
            // The rest of a flood is not read.
            let rest = owner.map(|(prefix, _)| format!("{prefix}{}", char::MAX));
            let rest = rest.as_deref().or_else(|| self.teams().prefix_after(name.as_str()));
            let next =
                rest.map_or((*time + TICK, JobName::least()), |it| (*time, JobName::bound(it)));
            due = self.due.range(next..);
        }
        found.sort_by_key(|(turn, _)| *turn);
        found.into_iter().map(|(_, name)| name).collect()
    }

    /// Sorts the waiting executions into new queues after the limited labels have changed.
    pub(super) fn sort_queues(&mut self) {
        let names: Vec<JobName> = self.queues.jobs.keys().cloned().collect();
        for name in names {
            let rule = Rule::new(self.jobs.get(&name), &self.limits);
            self.queues.set_rule(&name, || rule);
        }
        let apart = self.queues.apart.keys().filter_map(|id| self.open.get(id));
        for record in apart.cloned().collect::<Vec<_>>() {
            self.enqueue(&record);
        }
    }

    /// Puts a waiting execution into its queue.
    pub(super) fn enqueue(&mut self, record: &Execution) {
        if record.course.step.is_some() {
            let is_sorted = !self.limits.is_empty() || !self.teams().is_empty();
            let job = self.job_of(record).filter(|_| is_sorted);
            let mut rule = Rule::new(job.as_ref(), &self.limits);
            rule.lane.uses_quota &= !record.is_approval();
            self.queues.insert_apart(record, rule);
        } else if record.course.is_forced || record.course.in_turn.is_some() {
            self.queues.insert_apart(record, Rule::default());
        } else {
            let job = self.jobs.get(&record.job);
            self.queues.insert(record, || Rule::new(job, &self.limits));
        }
    }
}

impl<'a> NextToPlace<'a> {
    /// Returns the next execution: the oldest of the team that has the turn.
    pub fn pop(&mut self) -> Option<&'a Arc<Execution>> {
        while let Some(mut team) = self.teams.pop_front() {
            if let Some(record) = self.pop_of(&mut team) {
                self.teams.push_front(team);
                return Some(record);
            }
        }
        None
    }

    fn pop_of(&mut self, team: &mut TeamQueues<'a>) -> Option<&'a Arc<Execution>> {
        while let Some((id, (lane, mut queue))) = team.firsts.pop_first() {
            self.awaits_minute |= lane.uses_quota && team.room[1] == 0;
            if lane.labels.iter().any(|label| self.room.get(label.as_str()) == Some(&0))
                || (lane.uses_quota && team.room.contains(&0))
            {
                continue;
            }
            let Some(looks) = team.looks.checked_sub(1) else {
                self.rest = Some(self.rest.map_or(id, |rest| rest.min(id)));
                return None;
            };
            team.looks = looks;
            if let Some(next) = queue.next() {
                team.firsts.insert(next, (lane, queue));
            }
            if let Some(record) = self.state.open_execution(id) {
                self.lane = Some(lane);
                return Some(record);
            }
        }
        None
    }

    /// Counts the execution that was returned last toward its limits and quotas, because it starts.
    pub fn start(&mut self) {
        let Some(lane) = self.lane else { return };
        for label in lane.labels.iter() {
            if let Some(room) = self.room.get_mut(label.as_str()) {
                *room = room.saturating_sub(1);
            }
        }
        let Some(mut team) = self.teams.pop_front() else { return };
        team.room = team.room.map(|room| room.saturating_sub(lane.uses_quota.into()));
        team.starts += 1;
        // A team that waits for a shared limit keeps its turn until it has had a place in it.
        let is_shared = |lane: &Lane| lane.labels.iter().any(|it| self.state.is_shared(it));
        let waits = || team.firsts.values().any(|(lane, _)| is_shared(lane));
        match team.starts < STARTS_PER_TURN && !is_shared(lane) && waits() {
            true => self.teams.push_front(team),
            false => self.teams.push_back(team),
        }
    }
}
