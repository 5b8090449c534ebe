//! The order in which due and waiting runs get nodes: [`State::next_to_place`].
//!
//! Teams take turns, and the jobs without a team count as one. Within a team the highest priority
//! is first, and then the oldest run. A run that has waited for half of its misfire grace counts as
//! one of the highest priority, so that none starves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::id::{ExecutionId, JobName};
use crate::jobs::execution::Execution;
use crate::jobs::job::JobSpec;
use crate::state::State;
use crate::state::admission::Deadline;
use crate::state::capacity::run_queues::Lane;
use crate::time::{TICK, Wall};

/// The most due jobs that are looked at to choose those of one entry.
const DUE_LOOKS_MAX: usize = 16_384;

/// The most runs that a team starts in one turn before the one for which it has got the turn.
const STARTS_PER_TURN: usize = 64;

type Queue<'a> = Box<dyn Iterator<Item = ExecutionId> + 'a>;

/// The place of an execution in the line of its team: its priority, its age and its id.
type Rank = (Reverse<i32>, ExecutionId, ExecutionId);

/// What the rank of an execution depends on besides its queue.
#[derive(Clone, Copy)]
struct Ranking<'a> {
    state: &'a State,
    now: Wall,
    /// The leader's setting `misfire-grace`.
    grace: Duration,
    /// The highest priority of all queues.
    highest: i32,
}

impl Ranking<'_> {
    fn has_waited_long(&self, id: ExecutionId) -> bool {
        let run = self.state.open_execution(id);
        let end = run.and_then(|it| {
            Some(Deadline::of(self.state, self.state.job(&it.job)?, it, self.grace))
        });
        end.is_some_and(|end| self.now.saturating_since(end.from) >= end.grace / 2)
    }

    fn of(&self, lane: &Lane, id: ExecutionId) -> Rank {
        let is_raised = lane.priority < self.highest && self.has_waited_long(id);
        // A retry is as old as its run, so it does not get in line for slots a second time. Neither
        // does the first step of a workflow.
        let record =
            self.state.has_limited_nodes().then(|| self.state.open_execution(id)).flatten();
        let has_queued =
            |it: &&Arc<Execution>| lane.are_retries || self.state.run_started_by(it).is_some();
        let run = record.filter(has_queued).map(|it| it.run());
        (Reverse(if is_raised { self.highest } else { lane.priority }), run.unwrap_or(id), id)
    }
}

/// Iterates over the waiting executions that can get nodes now: see [`State::next_to_place`].
pub struct NextToPlace<'a> {
    state: &'a State,
    ranking: Ranking<'a>,
    /// The teams that have waiting executions. The first one has the turn.
    teams: VecDeque<TeamQueues<'a>>,
    /// The number of runs that may still start, by label.
    room: BTreeMap<&'a str, u32>,
    /// The queue of the execution that was returned last. Its team is the first in `teams`.
    lane: Option<&'a Lane>,
    /// The next execution of that queue.
    follower: Option<Rank>,
    /// Whether runs wait for the next minute.
    pub(crate) awaits_minute: bool,
    /// The oldest execution that was left out because its team has had all its looks.
    pub(crate) rest: Option<ExecutionId>,
}

/// The queues of one team.
struct TeamQueues<'a> {
    /// The next execution of each queue, with the rest of it.
    firsts: BTreeMap<Rank, (&'a Lane, Queue<'a>)>,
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
        self.next_to_place_at(from, (self.last_stamp, Duration::MAX), usize::MAX)
    }

    /// As [`Self::next_to_place`], when the cluster's clock shows `now`, and with at most `looks`
    /// executions of each team. `grace` is the misfire grace of the leader's configuration.
    pub(crate) fn next_to_place_at(
        &self,
        from: ExecutionId,
        (now, grace): (Wall, Duration),
        looks: usize,
    ) -> NextToPlace<'_> {
        let highest =
            self.capacity.queues().queues.keys().map(|lane| lane.priority).max().unwrap_or(0);
        let ranking = Ranking { state: self, now, grace, highest };
        let (mut teams, mut room) = (BTreeMap::new(), BTreeMap::new());
        for (lane, queue) in &self.capacity.queues().queues {
            room.extend(
                lane.labels.iter().map(|label| (label.as_str(), self.limits().room(label))),
            );
            let mut queue: Queue<'_> = Box::new(queue.range(from..).copied());
            let Some(first) = queue.next() else { continue };
            let room = self.room_of(&lane.team, now);
            let team = teams.entry(&lane.team).or_insert(TeamQueues {
                firsts: BTreeMap::new(),
                room,
                looks,
                starts: 0,
            });
            team.firsts.insert(ranking.of(lane, first), (lane, queue));
        }
        // First the team that has gone longest without a place in a shared limit that has room.
        let last_turn = |(name, team): &(&String, TeamQueues<'_>)| {
            let spent = self.capacity.accounts().spent.get(*name);
            let labels = team.firsts.values().flat_map(|(lane, _)| lane.labels.iter());
            let open = labels.filter(|it| self.is_shared(it) && self.limits().room(it) > 0);
            let turn = open.map(|label| spent.and_then(|it| it.turns.get(label).copied())).min();
            // Among those, the one that has gone longest without slots. Neither may starve a team.
            let is_starved = self.has_limited_nodes()
                && team.firsts.iter().any(|(rank, _)| ranking.has_waited_long(rank.2));
            (!is_starved, turn, spent.map(|it| it.slot_turn).unwrap_or_default())
        };
        let mut teams: Vec<_> = teams.into_iter().collect();
        teams.sort_by_cached_key(last_turn);
        let teams = teams.into_iter().map(|(_, team)| team).collect();
        let (lane, follower, rest) = (None, None, None);
        NextToPlace {
            state: self,
            ranking,
            teams,
            room,
            lane,
            follower,
            awaits_minute: false,
            rest,
        }
    }

    /// Returns whether the limit of a label counts the runs of all teams.
    fn is_shared(&self, label: &str) -> bool {
        self.teams().owner_of(label).is_none()
    }

    /// Returns whether a new run of a job has to get in line behind runs that wait. What other
    /// teams wait for holds a team up only if they have a limit in common.
    pub(crate) fn others_wait_for_limits(&self, spec: &JobSpec) -> bool {
        if self.teams().of_job(&spec.name).is_none() {
            return !self.runs.waiting().is_empty();
        }
        let own = self.limits().of(spec);
        let mut labels = self.capacity.queues().queues.keys().flat_map(|lane| lane.labels.iter());
        labels.any(|label| own.contains_key(label.as_str()))
    }

    /// Returns jobs that are due at or before `at`: up to `most` of each team, in turns. Of those,
    /// the highest priority is first, because the first claims take the free slots.
    pub(crate) fn due_in_turns(&self, at: Wall, most: usize) -> Vec<&JobName> {
        let rank = |name: &JobName| Reverse(self.job(name).map(|job| job.spec.rules().priority));
        if self.teams().is_empty() {
            let mut due: Vec<&JobName> = self.due_until(at).map(|(_, it)| it).take(most).collect();
            due.sort_by_cached_key(|name| rank(name));
            return due;
        }
        let mut teams: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        let listed = &self.catalog.timetable().listed;
        let (mut due, mut found) = (listed.range::<_, (Wall, JobName)>(..), Vec::new());
        for _ in 0..DUE_LOOKS_MAX {
            let Some((time, name)) = due.next().filter(|(time, _)| *time <= at) else { break };
            if self.catalog.is_listed_in_pause(name, self.pauses()) {
                continue;
            }
            let owner = self.teams().prefix_of(name.as_str());
            let count = teams.entry(owner.map(|(_, team)| team)).or_default();
            if *count < most {
                found.push((0, name));
                *count += 1;
                continue;
            }
            // The rest of a flood is not read.
            let rest = owner.map(|(prefix, _)| format!("{prefix}{}", char::MAX));
            let rest = rest.as_deref().or_else(|| self.teams().prefix_after(name.as_str()));
            let next =
                rest.map_or((*time + TICK, JobName::least()), |it| (*time, JobName::bound(it)));
            due = listed.range(next..);
        }
        found.sort_by_cached_key(|(_, name)| rank(name));
        teams.clear();
        for (turn, name) in &mut found {
            let count = teams.entry(self.teams().owner_of(name.as_str())).or_default();
            (*turn, *count) = (*count, *count + 1);
        }
        found.sort_by_key(|(turn, _)| *turn);
        found.into_iter().map(|(_, name)| name).collect()
    }
}

impl<'a> NextToPlace<'a> {
    /// Returns the next execution: the first in the line of the team that has the turn.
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
        while let Some(((_, _, id), (lane, mut queue))) = team.firsts.pop_first() {
            self.awaits_minute |= lane.uses_quota && team.room[1] == 0;
            if lane.labels.iter().any(|label| self.room.get(label.as_str()) == Some(&0))
                || (lane.uses_quota && team.room.contains(&0))
            {
                continue;
            }
            let Some(looks) = team.looks.checked_sub(1) else {
                self.rest =
                    team.firsts.keys().map(|rank| rank.2).chain(self.rest).chain([id]).min();
                return None;
            };
            team.looks = looks;
            self.follower = queue.next().map(|next| self.ranking.of(lane, next));
            if let Some(next) = self.follower {
                team.firsts.insert(next, (lane, queue));
            }
            if let Some(record) = self.state.open_execution(id) {
                self.lane = Some(lane);
                return Some(record);
            }
        }
        None
    }

    /// Leaves out the rest of the queue of the execution that was returned last, because the nodes
    /// that they all need are full.
    pub(crate) fn skip_queue(&mut self) {
        if let (Some(team), Some(next)) = (self.teams.front_mut(), self.follower.take()) {
            team.firsts.remove(&next);
        }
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
