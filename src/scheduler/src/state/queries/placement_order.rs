//! The order in which due and waiting runs get nodes: [`State::next_to_place`].
//!
//! Each team has one line, and the jobs without a team count as one team. In a line the highest
//! priority is first, and then the oldest run. A run that has waited for half of its misfire grace
//! counts as one of the highest priority.
//!
//! The lines are merged by one rule: of the runs at their heads, that one is next whose team has
//! gone longest without a shared resource that the run would take now. These resources are the
//! slots of a shared node, and a limit that has too little room for the teams that wait for it. A
//! run that takes none is next at once, so it never costs its team a turn.
//!
//! **Invariants**
//! - A limit with room for all waiting runs has no effect on the order.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::id::{ExecutionId, JobName, LogIndex, NodeId};
use crate::model::execution::{Execution, Target};
use crate::model::job::JobSpec;
use crate::state::State;
use crate::state::admission::{AdmissionView, Deadline, Hold};
use crate::state::capacity::run_queues::{Lane, Place};
use crate::state::level::Level;
use crate::time::{TICK, Wall};

/// The most due jobs that are looked at to choose those of one entry.
const DUE_LOOKS_MAX: usize = 16_384;

/// The place of an execution in the line of its team: its priority and its age.
type Rank = (Reverse<i32>, Place);

/// The place of a line among the others: its last turn, its starts in this pass, and its team.
type Standing<'a> = (ExecutionId, usize, &'a str);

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
        let execution = self.state.open_execution(id);
        let end = execution.and_then(|it| {
            Some(Deadline::of(self.state, self.state.job(&it.job)?, it, self.grace))
        });
        end.is_some_and(|end| self.now.saturating_since(end.from) >= end.grace / 2)
    }

    fn of(&self, lane: &Lane, place: Place) -> Rank {
        let is_raised = lane.priority < self.highest && self.has_waited_long(place.id);
        (Reverse(if is_raised { self.highest } else { lane.priority }), place)
    }
}

/// Iterates over the waiting executions that can get nodes now: see [`State::next_to_place`].
pub struct NextToPlace<'a> {
    state: &'a State,
    ranking: Ranking<'a>,
    /// The lines, by the standing of their heads.
    sorted: BTreeMap<Standing<'a>, Line<'a>>,
    /// The lines with a new head. The last one has had the execution that was returned last.
    unsorted: Vec<Line<'a>>,
    /// The limits that have less room than runs wait for them, by label.
    scarce: BTreeMap<&'a str, ScarceLimit<'a>>,
    /// The numbers of the queues whose nodes or limits are full.
    blocked: BTreeSet<usize>,
    /// The execution that was returned last, with the lane and the number of its queue.
    last: Option<(ExecutionId, &'a Lane, usize)>,
    /// The turn of the last start in this pass, which is later than all turns in the state.
    turn: ExecutionId,
    /// Whether runs wait for the next minute.
    pub(crate) awaits_minute: bool,
    /// The oldest execution that was left out because its team has had all its looks.
    pub(crate) rest: Option<Place>,
    pub(crate) full: Full,
}

/// The limits and quotas that have held back an execution in a pass.
#[derive(Debug, Default)]
pub(crate) struct Full {
    limits: BTreeSet<String>,
    teams: BTreeSet<String>,
}

#[derive(Default)]
struct ScarceLimit<'a> {
    /// The number of runs that may still start.
    room: u32,
    waiting: usize,
    /// The teams that wait for it.
    teams: BTreeSet<&'a str>,
    /// Whether the last place is kept for a run that also waits for something else.
    is_reserved: bool,
}

/// The executions of the lanes that differ only in limits that are not scarce, oldest first.
struct Queue<'a> {
    /// Any of the lanes.
    lane: &'a Lane,
    number: usize,
    /// The next execution of each lane, and those behind it.
    rest: BTreeMap<Place, Box<dyn Iterator<Item = Place> + 'a>>,
}

impl<'a> Queue<'a> {
    fn add(&mut self, mut lane: Box<dyn Iterator<Item = Place> + 'a>) {
        self.rest.extend(lane.next().map(|first| (first, lane)));
    }

    fn pop(&mut self) -> Option<Place> {
        let (first, lane) = self.rest.pop_first()?;
        self.add(lane);
        Some(first)
    }
}

/// Something at which teams take turns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Resource<'a> {
    Limit(&'a str),
    Node(NodeId),
}

/// The waiting executions of one team.
#[derive(Default)]
struct Line<'a> {
    team: &'a str,
    /// The queues, by the rank of their next executions.
    queues: BTreeMap<Rank, Queue<'a>>,
    /// The turns that the team has had in this pass.
    turns: BTreeMap<Resource<'a>, ExecutionId>,
    /// The number of runs that its quotas still allow: at once, and in this minute.
    room: [u32; 2],
    /// The number of its executions that may still be returned.
    looks: usize,
    /// The number of its runs that have started.
    starts: usize,
}

impl State {
    /// Returns the waiting executions from the run `from` on that are not held back by a limit, a
    /// quota or an earlier run of their job. A pause, the time before a retry or a missing node may
    /// still hold them back.
    pub fn next_to_place(&self, from: ExecutionId) -> NextToPlace<'_> {
        self.next_to_place_at(Place::ahead_of(from), (self.last_stamp, Duration::MAX), usize::MAX)
    }

    /// As [`Self::next_to_place`], when the cluster's clock shows `now`, and with at most `looks`
    /// executions of each team. `grace` is the misfire grace of the leader's configuration.
    pub(crate) fn next_to_place_at(
        &self,
        from: Place,
        (now, grace): (Wall, Duration),
        looks: usize,
    ) -> NextToPlace<'_> {
        let highest =
            self.capacity.queues().queues.keys().map(|lane| lane.priority).max().unwrap_or(0);
        let ranking = Ranking { state: self, now, grace, highest };
        let scarce = self.scarce_limits();
        let (mut lines, mut queues) = (BTreeMap::new(), BTreeMap::new());
        for (number, (lane, ids)) in self.capacity.queues().queues.iter().enumerate() {
            let labels = lane.labels.iter().filter(|it| scarce.contains_key(it.as_str()));
            let common = Lane { labels: labels.cloned().collect(), ..lane.clone() };
            let queue =
                queues.entry(common).or_insert(Queue { lane, number, rest: BTreeMap::new() });
            queue.add(Box::new(ids.range(from..).copied()));
        }
        for mut queue in queues.into_values() {
            let (lane, Some(first)) = (queue.lane, queue.pop()) else { continue };
            let team = lane.team.as_str();
            let new = || Line { team, room: self.room_of(team, now), looks, ..Line::default() };
            let line = lines.entry(team).or_insert_with(new);
            line.queues.insert(ranking.of(lane, first), queue);
        }
        NextToPlace {
            state: self,
            ranking,
            sorted: BTreeMap::new(),
            unsorted: lines.into_values().collect(),
            scarce,
            blocked: BTreeSet::new(),
            last: None,
            turn: ExecutionId { claim: LogIndex(u64::MAX), slot: 0 },
            awaits_minute: false,
            rest: None,
            full: Full::default(),
        }
    }

    /// Returns the place that an execution has in its queue while it waits.
    pub(in crate::state) fn place_of(&self, execution: &Execution) -> Place {
        let is_first_step = execution.course.step.as_ref().is_some_and(|step| {
            let own = self.workflow_run(step.run).and_then(|run| run.step(step.position));
            (step.round, step.part) == (1, 0) && own.is_some_and(|(it, _)| it.is_root())
        });
        Place::of(execution, is_first_step)
    }

    fn scarce_limits(&self) -> BTreeMap<&str, ScarceLimit<'_>> {
        let mut limits: BTreeMap<&str, ScarceLimit<'_>> = BTreeMap::new();
        for (lane, ids) in &self.capacity.queues().queues {
            for label in lane.labels.iter() {
                let limit = limits.entry(label).or_default();
                limit.room = self.limits().room(label);
                limit.waiting += ids.len();
                limit.teams.insert(&lane.team);
            }
        }
        limits.retain(|_, limit| limit.waiting > limit.room as usize);
        limits
    }

    /// Returns whether the runs that wait need all the room in a limit or a quota of this job, so
    /// that a new run has to get in line.
    pub(crate) fn is_room_taken_by_queue(&self, spec: &JobSpec, now: Wall) -> bool {
        let (team, own) = (self.teams().owner_of(spec.name.as_str()), self.limits().of(spec));
        let (all, for_quota) = (self.runs.waiting().len(), self.waiting_for_quota(&spec.name));
        let waiting_for = |label: &str| -> usize {
            let queues = self.capacity.queues().queues.iter();
            let queues = queues.filter(|(lane, _)| lane.labels.iter().any(|it| it == label));
            queues.map(|(_, ids)| ids.len()).sum()
        };
        if self.level < Level::FAIR_ORDER {
            let others_wait = |label| all > 0 && (team.is_none() || waiting_for(label) > 0);
            return for_quota > 0 || own.into_keys().any(others_wait);
        }
        let is_taken = |label| {
            let room = self.limits().room(label) as usize;
            all >= room && waiting_for(label) >= room
        };
        let mut quotas = team.into_iter().flat_map(|team| self.room_of(team, now));
        quotas.any(|room| for_quota >= room as usize) || own.into_keys().any(is_taken)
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
    /// Leaves no room in the limits and quotas that were full in an earlier step of this pass.
    pub(crate) fn keep_full(&mut self, full: Full) {
        for label in &full.limits {
            if let Some(limit) = self.scarce.get_mut(label.as_str()) {
                limit.room = 0;
            }
        }
        for line in self.unsorted.iter_mut().filter(|it| full.teams.contains(it.team)) {
            line.room[0] = 0;
        }
        self.full = full;
    }

    /// Returns the next execution, as if no node had a limit.
    pub fn pop(&mut self) -> Option<&'a Arc<Execution>> {
        self.pop_for(|_| Vec::new())
    }

    /// Returns the next execution. `nodes_of` returns the shared nodes whose slots one would take.
    pub(crate) fn pop_for(
        &mut self,
        nodes_of: impl Fn(&Execution) -> Vec<NodeId>,
    ) -> Option<&'a Arc<Execution>> {
        loop {
            let has_rivals = self.sorted.len() + self.unsorted.len() > 1;
            while let Some(mut line) = self.unsorted.pop() {
                let Some((id, lane)) = self.head_of(&mut line) else { continue };
                let head = has_rivals.then(|| self.state.open_execution(id)).flatten();
                let turn = head.and_then(|it| self.last_turn(&line, lane, nodes_of(it)));
                self.sorted.insert((turn.unwrap_or_default(), line.starts, line.team), line);
            }
            let (_, mut line) = self.sorted.pop_first()?;
            let execution = self.take_head(&mut line);
            self.unsorted.push(line);
            if execution.is_some() {
                return execution;
            }
        }
    }

    /// Returns the first execution of a line whose queue is neither blocked nor at its quota.
    fn head_of(&mut self, line: &mut Line<'a>) -> Option<(ExecutionId, &'a Lane)> {
        loop {
            let (&(_, Place { id, .. }), &Queue { lane, number, .. }) =
                line.queues.first_key_value()?;
            self.awaits_minute |= lane.uses_quota && line.room[1] == 0;
            if lane.uses_quota && line.room.contains(&0) {
                self.full.teams.insert(line.team.to_owned());
            } else if !self.blocked.contains(&number) {
                return Some((id, lane));
            }
            line.queues.pop_first();
        }
    }

    /// Returns the oldest turn of a team at the resources that a run would take. Any of `nodes`
    /// will do for the run, so they count as one resource.
    fn last_turn(
        &self,
        line: &Line<'a>,
        lane: &'a Lane,
        nodes: Vec<NodeId>,
    ) -> Option<ExecutionId> {
        let spent = self.state.capacity.accounts().spent.get(line.team);
        let turn_at = |resource| {
            let stored = spent.and_then(|spent| match resource {
                Resource::Limit(label) => spent.turns.get(label),
                Resource::Node(id) => spent.node_turns.get(&id).or(Some(&spent.slot_turn)),
            });
            line.turns.get(&resource).or(stored).copied().unwrap_or_default()
        };
        let limits = self.scarce_of(lane).filter(|(_, it)| it.room > 0 && it.teams.len() > 1);
        let at_nodes = nodes.into_iter().map(|id| turn_at(Resource::Node(id))).max();
        limits.map(|(label, _)| turn_at(Resource::Limit(label))).chain(at_nodes).min()
    }

    fn scarce_of(&self, lane: &'a Lane) -> impl Iterator<Item = (&'a str, &ScarceLimit<'a>)> {
        lane.labels.iter().filter_map(|it| Some((it.as_str(), self.scarce.get(it.as_str())?)))
    }

    /// Removes the head of a line, and returns it unless a limit holds it back.
    fn take_head(&mut self, line: &mut Line<'a>) -> Option<&'a Arc<Execution>> {
        let ((_, place @ Place { id, .. }), mut queue) = line.queues.pop_first()?;
        let (execution, lane, number) = (self.state.open_execution(id)?, queue.lane, queue.number);
        let full = self.scarce_of(lane).filter(|(_, it)| it.room == 0);
        let full = Vec::from_iter(full.map(|(label, _)| label.to_owned()));
        if !full.is_empty() {
            self.full.limits.extend(full);
            if lane.labels.len() > 1 && self.lacks_only_limits(execution) {
                self.reserve_limits(id, lane);
            }
            self.blocked.insert(number);
            return None;
        }
        let Some(looks) = line.looks.checked_sub(1) else {
            let left = std::mem::take(&mut line.queues).into_keys().map(|(_, place)| place);
            self.rest = left.chain(self.rest).chain([place]).min();
            return None;
        };
        line.looks = looks;
        if let Some(next) = queue.pop() {
            line.queues.insert(self.ranking.of(lane, next), queue);
        }
        self.last = Some((id, lane, number));
        // The run of a step may hold what the owner of the reserved place waits for.
        let gives_way = execution.course.step.is_none()
            && self.scarce_of(lane).any(|(_, it)| it.is_reserved && it.room == 1);
        (!gives_way).then_some(execution)
    }

    /// Returns whether an execution will start as soon as other runs leave its limits.
    fn lacks_only_limits(&self, execution: &Execution) -> bool {
        let Some(job) = self.state.job_of(execution) else { return false };
        let hold = AdmissionView::new(self.state, self.ranking.now).rule_hold(&job, execution);
        matches!(hold, Some(Hold::Limit { .. }))
            && self.state.limits().of(&job.spec).into_values().all(|max| max > 0)
            && self.state.nodes_for(&job.spec).any(|node| node.drain.is_none())
    }

    /// Keeps a place in the limits of a run that has waited long. Otherwise all that it needs might
    /// never be free at the same moment.
    fn reserve_limits(&mut self, id: ExecutionId, lane: &Lane) {
        for label in lane.labels.iter() {
            if let Some(limit) = self.scarce.get_mut(label.as_str()) {
                limit.is_reserved |= self.ranking.has_waited_long(id);
            }
        }
    }

    /// Leaves out the rest of the queue of the execution that was returned last, because the nodes
    /// that they all need are full.
    pub(crate) fn skip_queue(&mut self) {
        if let Some((id, lane, number)) = self.last.take() {
            self.blocked.insert(number);
            self.reserve_limits(id, lane);
        }
    }

    /// Counts the execution that was returned last toward its limits and quotas, because it starts.
    pub fn start(&mut self) {
        self.start_on(&[]);
    }

    /// As [`Self::start`]. Its team has also had its turn at these nodes.
    pub(crate) fn start_on(&mut self, nodes: &[Target]) {
        let (Some((_, lane, _)), Some(line)) = (self.last.take(), self.unsorted.last_mut()) else {
            return;
        };
        self.turn.slot += 1;
        for label in lane.labels.iter() {
            if let Some(limit) = self.scarce.get_mut(label.as_str()) {
                limit.room = limit.room.saturating_sub(1);
                line.turns.insert(Resource::Limit(label), self.turn);
            }
        }
        line.turns.extend(nodes.iter().map(|node| (Resource::Node(node.id), self.turn)));
        line.room = line.room.map(|room| room.saturating_sub(lane.uses_quota.into()));
        line.starts += 1;
    }
}
