//! Chooses nodes for waiting executions, ends cancelled executions, and marks those that start or
//! end later than expected.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::entry_size::EntrySize;
use super::lookups::HeldByPast;
use super::room::{Room, keep_usable, lacks_willing_node, target};
use super::{
    CLAIMS_MAX, Leader, NodeView, ORDER_REPEAT, Step, available, matching, no_node_with,
    old_levels, wake_at,
};
use crate::id::{ExecutionId, JobName, NodeId, NodeName};
use crate::model::execution::{Execution, Phase, Target};
use crate::model::job::{Concurrency, Job};
use crate::model::node_tags::node_count;
use crate::model::placement::Demand;
use crate::planted::stress::{Limit, limit};
use crate::state::Place;
use crate::state::State;
use crate::state::admission::{
    AdmissionView, Deadline, Hold, Reason, begins_workflow, needs_room_at_once, placed_as,
};
use crate::state::command::Placement;
use crate::state::level::Level;
use crate::state::placement_order::Full;
use crate::state::quotas::until_next_minute;
use crate::time::{Mono, Now};

/// Maximum number of a team's waiting executions to check in one step, of those that no limit holds
/// back.
const LOOKS_MAX: usize = 4_096;

/// Pause before the remaining waiting executions are checked.
const LOOKS_EVERY: Duration = Duration::from_millis(50);

/// Time after which a node that is back has reported everything that runs on it. It reports twice
/// in this time.
const HEARD_AFTER: Duration = Duration::from_secs(10);

/// A retry that waits for its node is given up this long before the next scheduled time of its job,
/// so that it does not block that run.
const GIVES_WAY_BEFORE: Duration = Duration::from_secs(1);

/// Up to this many executions are checked in every step. More are checked less often, so that the
/// checks take no more than a hundredth of the time.
const LOOKS_ALWAYS: u32 = 256;

/// Returns the pause after a check of this many executions. Only the passing time can change its
/// result.
fn pause_after(looks: u32) -> Duration {
    if looks <= limit(Limit::Looks, LOOKS_ALWAYS) {
        Duration::ZERO
    } else {
        Duration::from_micros(100) * looks
    }
}

impl Deadline {
    /// Returns whether it has passed. If not, the leader is woken when it has.
    fn has_passed(self, now: Now, step: &mut Step) -> bool {
        if now.wall <= self.at() {
            wake_at(
                step,
                now.mono + self.at().saturating_since(now.wall) + Duration::from_millis(1),
            );
        }
        now.wall > self.at()
    }

    /// Returns the reason for giving the execution up.
    fn reason(self, why: &dyn Display) -> String {
        Reason::Expired { after: self.grace, option: "misfire grace", why }.to_string()
    }
}

/// The position at which the next step continues, if one step could not check all waiting
/// executions. A *pass* is one scan of all of them.
///
/// A step sees no more room than the earlier steps of the pass. Room that has become free meanwhile
/// is given out by the next pass, since the executions before `from` have the first right to it.
#[derive(Debug, Default)]
pub(super) struct RestOfPass {
    from: Place,
    room: Room,
    full: Full,
}

/// The data of one scan of the waiting executions.
struct Pass<'a> {
    nodes: &'a [NodeView],
    room: Room,
    view: AdmissionView<'a>,
    /// Whether the nodes are full for all executions in the queue of the last one.
    is_queue_blocked: bool,
}

impl Pass<'_> {
    /// Returns the placement that gives an execution its slots on the node that it has.
    fn give_slots(&mut self, state: &State, execution: &Execution) -> Option<Placement> {
        debug_assert_eq!(execution.phase(), Phase::WaitingForSlots);
        let id = execution.node.as_ref()?.id;
        let node = self.nodes.iter().find(|node| node.id == id && node.session.is_some());
        self.is_queue_blocked = node.is_none();
        let node = node.filter(|node| node.limits.can_hold(execution.slots()))?;
        if execution.course.cancelled.is_some() || self.view.hold_on_node(execution).is_some() {
            return None;
        }
        let targets = self.take(state, &[node], execution.slots());
        self.is_queue_blocked = targets.is_none();
        Some(Placement::on(execution.id, targets?))
    }

    /// Takes slots on all of these nodes. If one has no room, they are reserved instead.
    fn take(&mut self, state: &State, nodes: &[&NodeView], slots: u32) -> Option<Vec<Target>> {
        if !nodes.iter().all(|node| self.room.has(state, node, slots)) {
            // Without a reservation, smaller runs would take each slot that becomes free, and this
            // one would never get enough.
            nodes.iter().for_each(|node| self.room.reserve(node));
            return None;
        }
        let targets: Vec<Target> = nodes.iter().copied().map(target).collect();
        self.room.take(&targets, slots);
        Some(targets)
    }
}

impl Leader {
    /// Chooses nodes for executions that have none. Only one batch is proposed at a time.
    pub(super) fn place_waiting(
        &mut self,
        now: Now,
        state: &State,
        nodes: &[NodeView],
        step: &mut Step,
    ) {
        // The state does not show proposed placements yet, so their slots would be given out twice.
        if self.is_placing || state.level() < Level::RULES {
            return;
        }
        debug_assert!(step.placements.is_empty(), "late starts have an entry of their own");
        self.unplaced.retain(|id, _| state.open_execution(*id).is_some());
        self.back.retain(|id, _| state.open_execution(*id).is_some());
        // Just after its start, a leader would choose among the few nodes that have connected.
        if now.mono < self.booted + self.patience.settle {
            return;
        }
        let RestOfPass { from, room, full } = std::mem::take(&mut self.rest_of_pass);
        if from > Place::default() {
            wake_at(step, now.mono + LOOKS_EVERY);
        }
        let at = (now.wall, self.patience.misfire_grace);
        let mut next = state.next_to_place_at(from, at, limit(Limit::Looks, LOOKS_MAX));
        next.keep_full(full);
        let view = AdmissionView::new(state, now.wall);
        let mut pass = Pass { nodes, room, view, is_queue_blocked: false };

        let mut begun: BTreeSet<&JobName> = BTreeSet::new();
        let mut size = EntrySize::default();
        while let Some(execution) = next.pop_for(|it| pass.room.shared_nodes_for(state, it, nodes))
        {
            if size.is_full(&step.placements) {
                break;
            }
            let Some(job) = &state.job_of(execution) else { continue };
            if execution.not_before > now.wall {
                wake_at(step, now.mono + execution.not_before.saturating_since(now.wall));
                continue;
            }
            // The state does not show the runs that this batch starts, so `begun` has to enforce
            // the concurrency policy among them.
            let is_alone =
                job.spec.concurrency != Concurrency::Allow && !execution.course.is_forced;
            let has_turn = !(is_alone && begun.contains(&execution.job));
            pass.is_queue_blocked = false;
            let placement = match execution.phase() == Phase::WaitingForSlots {
                true if self.deadline_of(state, job, execution).forbids_start(now.wall) => None,
                true => pass.give_slots(state, execution),
                false => self.place(now, state, job, execution, has_turn, &mut pass, step),
            };
            if let Some(placement) = placement {
                if !placement.targets.is_empty() || placement.begins.is_some() {
                    next.start_on(&placement.targets);
                    begun.insert(&execution.job);
                }
                debug_assert!(
                    placement.begins.is_none() || placement.targets.is_empty(),
                    "a workflow begins without nodes"
                );
                step.placements.push(placement);
            } else if pass.is_queue_blocked {
                next.skip_queue();
            }
        }
        if let Some(from) = next.rest.filter(|_| !size.is_full(&step.placements)) {
            let (room, full) = (pass.room.held(state, nodes), std::mem::take(&mut next.full));
            self.rest_of_pass = RestOfPass { from, room, full };
            wake_at(step, now.mono + LOOKS_EVERY);
        }
        if next.awaits_minute {
            wake_at(step, now.mono + until_next_minute(now.wall));
        }
        if now.mono >= self.late_look_at {
            // The pass has not seen the nodes of executions that a rule or their queue holds back.
            self.unplaced.retain(|id, _| !has_node_again(state, *id, nodes));
        }
        self.give_up_late(now, state, &mut size, step);
        self.decide_links(now, state, &mut size, step);
        self.is_placing = !step.placements.is_empty();
    }

    fn deadline_of(&self, state: &State, job: &Job, execution: &Execution) -> Deadline {
        Deadline::of(state, job, execution, self.patience.misfire_grace)
    }

    /// Gives up runs that have waited too long for a limit or for an earlier run of their job. Only
    /// first attempts are checked here: later attempts are always among the executions that
    /// [`Leader::place_waiting`] checks.
    fn give_up_late(&mut self, now: Now, state: &State, size: &mut EntrySize, step: &mut Step) {
        if now.mono < self.late_look_at {
            return wake_at(step, self.late_look_at);
        }
        let placed: BTreeSet<ExecutionId> = step.placements.iter().map(|it| it.execution).collect();
        let (mut view, mut looks) = (AdmissionView::new(state, now.wall), 0);
        for execution in state.waiting().filter(|execution| !execution.is_retry()) {
            looks += 1;
            let Some(job) = &state.job_of(execution) else { continue };
            let deadline = self.deadline_of(state, job, execution);
            // The scan skips the rest of a blocked queue, so it may never have reached this run.
            let queued = deadline.forbids_start(now.wall).then_some(Hold::QueuedBehindOthers);
            if deadline.has_passed(now, step)
                && !size.is_full(&step.placements)
                && !placed.contains(&execution.id)
                && !state.waits_for_backfill(job, execution)
                && !state.waits_for_own_run(execution)
                && let Some(hold) = view.rule_hold(job, execution).or(queued)
            {
                step.placements.push(Placement::given_up(execution.id, deadline.reason(&hold)));
            }
        }
        self.late_look_at = now.mono + pause_after(looks);
    }

    #[expect(clippy::too_many_arguments, reason = "all of it is what the step looks at")]
    fn place(
        &mut self,
        now: Now,
        state: &State,
        job: &Job,
        record: &Execution,
        has_turn: bool,
        pass: &mut Pass<'_>,
        step: &mut Step,
    ) -> Option<Placement> {
        debug_assert_eq!(record.phase(), Phase::Waiting);
        debug_assert!(record.not_before <= now.wall, "its backoff or its approval is not over");
        let (execution, nodes) = (record.id, pass.nodes);
        let give_up = |reason| Some(Placement::given_up(execution, reason));
        // The `not_before` of an approval is its timeout, so it gets here only when that is over.
        if record.is_approval() {
            return give_up("nobody has decided before its timeout".to_owned());
        }
        // The lost attempt has turned out to be running, and its retry must not run beside it.
        if let Some(before) = state.found_before(record) {
            self.watch(now, before, nodes, step);
            return None;
        }
        let deadline = self.deadline_of(state, job, record);
        let queued = (!has_turn).then_some(Hold::QueuedBehindOthers);
        if let Some(hold) = pass.view.rule_hold(job, record).or(queued) {
            let is_over = !state.waits_for_backfill(job, record)
                && deadline.has_passed(now, step)
                && !state.waits_for_own_run(record);
            return if is_over { give_up(deadline.reason(&hold)) } else { None };
        }
        if let Some(reason) = self.out_of_order((now, state), job, record, step) {
            return reason.and_then(give_up);
        }
        let too_late = deadline
            .forbids_start(now.wall)
            .then(|| deadline.reason(&"its turn came too late"))
            .and_then(give_up);
        let is_workflow = begins_workflow(job, record);
        let start = |leader: &mut Self, targets| match is_workflow {
            true => {
                let begins = Some(Box::new(leader.schedules.run_times(state, job, record)));
                Placement { begins, ..Placement::on(execution, Vec::new()) }
            }
            false => Placement::on(execution, targets),
        };
        let Some(job) = &placed_as(state, job, record) else {
            debug_assert!(is_workflow, "a placement without nodes would give the run up");
            return too_late.or_else(|| Some(start(self, Vec::new())));
        };
        let nodes = &*past_drains(state, record, nodes);
        let awaited = match record.is_retry() {
            true => self.awaits_answer(now, (&job.spec, deadline.at()), nodes),
            false => self.awaits_nodes(now, state, (&job.spec, deadline.at()), nodes),
        };
        if let Some(until) = awaited {
            wake_at(step, until);
            return None;
        }
        let found = self.find_room(now, state, (job, record), nodes, pass, step);
        // A full node usually blocks the rest of the queue too. Not so for a workflow, whose queue
        // has executions with other tags, and not if a node is drained, which some steps and called
        // runs may still use.
        let may_pass = record.course.step.is_some() || record.caller().is_some();
        pass.is_queue_blocked &=
            !is_workflow && (!may_pass || pass.nodes.iter().all(|it| !it.limits.is_drained));
        let since = match found {
            Some(targets) if !targets.is_empty() => {
                self.unplaced.remove(&execution);
                return too_late.or_else(|| Some(start(self, targets)));
            }
            Some(_) => Some(*self.unplaced.entry(execution).or_insert(now.mono)),
            // It has nodes, so the time for `node_wait` begins anew when it has none.
            None => self.unplaced.remove(&execution).and(None),
        };
        if deadline.has_passed(now, step) && (since.is_some() || !state.waits_for_own_run(record)) {
            return give_up(match since {
                Some(_) => deadline.reason(&no_node(state, job, record, nodes)),
                None => deadline.reason(&Hold::Slots { node: None }),
            });
        }
        let reason = self.stops_waiting(now, state, (job, record), since?, nodes, step);
        reason.and_then(give_up)
    }

    /// Returns `Some` if `depends_on_past` keeps a rerun from starting, with a reason if it is
    /// given up. It does not wait for a user to rerun the previous time, because it would block
    /// that very run.
    fn out_of_order(
        &mut self,
        at @ (now, state): (Now, &State),
        job: &Job,
        execution: &Execution,
        step: &mut Step,
    ) -> Option<Option<String>> {
        let applies = state.keeps_order(job)
            && execution.begins_run()
            && execution.is_rerun()
            && !execution.is_for_now()
            && !execution.course.is_forced;
        let held =
            applies.then(|| self.held_by_past(at, job, (execution.time(), true), step))??;
        let is_over = match held {
            HeldByPast::Unread => false,
            // With another policy, the run for the previous time waits behind this one.
            HeldByPast::Open(_) => {
                job.spec.concurrency != Concurrency::Allow
                    || self.deadline_of(state, job, execution).has_passed(now, step)
            }
            HeldByPast::Undone(_) => true,
        };
        Some(is_over.then(|| held.to_string()))
    }

    /// Returns the nodes for a waiting execution: an empty list if none can run it, and `None` if
    /// it has to wait for slots.
    fn find_room(
        &mut self,
        now: Now,
        state: &State,
        (job, execution): (&Job, &Execution),
        nodes: &[NodeView],
        pass: &mut Pass<'_>,
        step: &mut Step,
    ) -> Option<Vec<Target>> {
        debug_assert!(!begins_workflow(job, execution), "a workflow needs no node");
        if execution.required_nodes().is_empty() && lacks_willing_node(state, &job.spec, nodes) {
            return Some(Vec::new());
        }
        let (fit, slots) = (fit_for(state, job, execution, nodes), job.spec.slots());
        if execution.is_retry() {
            let node = self.choose_again(now, (state, &pass.room), job, execution, &fit, step);
            return pass.take(state, node.as_slice(), slots);
        }
        let chosen = match execution.required_nodes() {
            [] => self.choose((state, &pass.room), job, &fit),
            // Its success counts for all of them, whatever number the tags have by now.
            _ => available(fit.iter()),
        };
        if !needs_room_at_once(&job.spec, chosen.len()) {
            // Its executions wait on their nodes, ahead of the runs that follow here.
            let targets: Vec<Target> = chosen.into_iter().map(target).collect();
            pass.room.take(&targets, slots);
            return Some(targets);
        }
        let targets = pass.take(state, &chosen, slots);
        // Another job of its queue may have an executor that more nodes accept.
        pass.is_queue_blocked = targets.is_none()
            && fit.len() == pass.nodes.len()
            && !pass.room.is_refused_by_free_node(state, job, pass.nodes);
        targets
    }

    /// Fails an execution that has waited for slots on its node for too long. Runs that `at_once`
    /// spreads over time are exempt, because they can take any time.
    pub(super) fn watch_wait(
        &mut self,
        now: Now,
        state: &State,
        (job, execution): (&Job, &Execution),
        step: &mut Step,
    ) {
        debug_assert_eq!(execution.phase(), Phase::WaitingForSlots);
        let deadline = self.deadline_of(state, job, execution);
        let view = AdmissionView::new(state, now.wall);
        let cannot_start =
            || deadline.forbids_start(now.wall) || view.slots_hold(execution).is_some();
        if execution.course.in_turn.is_none()
            && deadline.has_passed(now, step)
            && cannot_start()
            && !state.waits_for_own_run(execution)
        {
            let node = execution.node.as_ref().map(|node| node.name.clone());
            let hold = view.pause_on_node(execution).unwrap_or(Hold::Slots { node });
            self.fail(execution.id, deadline.reason(&hold), step);
        }
    }

    /// Returns why an execution that has had no node since `since` is given up before its misfire
    /// grace is over, if it is.
    fn stops_waiting(
        &self,
        now: Now,
        state: &State,
        (job, execution): (&Job, &Execution),
        since: Mono,
        nodes: &[NodeView],
        step: &mut Step,
    ) -> Option<String> {
        if let Some(wait) = job.spec.rules().node_wait {
            if now.mono >= since + wait {
                return Some(node_wait_expired(wait, &no_node(state, job, execution, nodes)));
            }
            wake_at(step, since + wait);
        }
        if let Some(at) = self.gives_way(now, state, job, execution, since) {
            if at <= now.mono {
                let why = no_node(state, job, execution, nodes);
                return Some(format!("it gave way to another run: {why}"));
            }
            wake_at(step, at);
        }
        None
    }

    /// Returns when a further attempt, which has had no node since `since`, gives way to runs that
    /// it holds up. These are runs of its own job, if that allows one run at a time and other nodes
    /// are available, and runs that wait for a limit for which its run counts.
    fn gives_way(
        &self,
        now: Now,
        state: &State,
        job: &Job,
        execution: &Execution,
        since: Mono,
    ) -> Option<Mono> {
        if !execution.is_retry() {
            return None;
        }
        // A step blocks the same runs as its workflow does, so the rules of both count.
        let (own, job) = (job, &**state.job(&execution.job)?);
        let is_step = execution.course.step.is_some();
        let is_bound =
            execution.node_of_lost().is_some() || state.has_separate_parts(execution.group);
        let is_alone = job.spec.concurrency != Concurrency::Allow && is_bound;
        let holds_up_own =
            is_alone && state.open_of(job).any(|other| other.run() > execution.run());
        let others = (holds_up_own
            || holds_up_others(state, own, execution)
            || (is_step && holds_up_others(state, job, execution)))
        .then(|| since + self.patience.target_wait);
        let next = job.next.filter(|next| is_alone && *next > job.cursor);
        let next = next.map(|next| now.mono + (next - GIVES_WAY_BEFORE).saturating_since(now.wall));
        others.into_iter().chain(next).min()
    }

    /// Watches an execution that was given up as lost but still runs. If its node is silent again,
    /// it is recorded as lost once more.
    fn watch(&mut self, now: Now, lost: &Execution, nodes: &[NodeView], step: &mut Step) {
        debug_assert!(lost.phase() == Phase::Running, "its node has not reported it");
        let Some(target) = &lost.node else { return };
        let answers = |node: &NodeView| node.id == target.id && node.session.is_some();
        if !nodes.iter().any(answers) {
            self.consider_lost(now, lost, target, nodes, step);
        }
    }

    /// Returns the node for a further attempt: the one that it prefers, or else one without another
    /// part of the same run, and not the one to avoid, if there are other nodes. Below level 12, it
    /// takes a node with another part if there is no other.
    ///
    /// After a lost attempt, the same node is chosen if it is connected. If it is not, another node
    /// replaces it if the job runs on only some of the matching nodes. If the job runs on all of
    /// them, the other nodes already have their executions, so the attempt waits for its node.
    fn choose_again<'a>(
        &mut self,
        now: Now,
        (state, room): (&State, &Room),
        job: &Job,
        execution: &Execution,
        nodes: &'a [NodeView],
        step: &mut Step,
    ) -> Option<&'a NodeView> {
        debug_assert!(execution.is_retry());
        let siblings = state.open_of(job).filter(|other| other.group == execution.group);
        let taken: BTreeSet<NodeId> =
            siblings.filter_map(|other| other.node.as_ref()).map(|node| node.id).collect();
        let (mut found, count) = matching(&job.spec, nodes);
        keep_without_part(&mut found, state, (job, execution), &step.placements);
        if let Some(node) = state.lost_before(execution).and_then(|before| before.node.as_ref())
            && !self.is_back(now, execution.id, node.id, nodes, step)
        {
            found.retain(|other| other.id != node.id);
        }
        // The only node of a run for all nodes cannot be avoided.
        let needed = if count.is_some() { 1 } else { usize::MAX };
        keep_usable(&mut found, state, job, needed);
        if let Some(node) = execution.node_of_lost() {
            let is_same = |other: &&NodeView| other.name == node.name;
            if count.is_none() || found.iter().any(is_same) {
                found.retain(is_same);
            }
        }
        if let Some(node) = found.iter().find(|node| Some(node.id) == execution.course.prefers) {
            return Some(node);
        }
        let is_free = |node: &&&NodeView| !taken.contains(&node.id);
        let is_other = |node: &&&NodeView| Some(node.id) != execution.course.avoids;
        let others: Vec<&NodeView> =
            found.iter().filter(is_free).filter(is_other).copied().collect();
        let mut found = if others.is_empty() { found } else { others };
        if state.level() < Level::FLEET {
            return self.choose_at_random(&found);
        }
        // The sort is stable, so without a random start the same one of equal nodes would always
        // win.
        let first = (!found.is_empty()).then(|| self.rng.random_range(..found.len()))?;
        found.rotate_left(first);
        room.sort(state, job, &mut found);
        found.first().copied()
    }

    /// Returns whether the node of a lost attempt has been back long enough to report whether that
    /// attempt still runs. Two attempts of a run must not run side by side on one node.
    fn is_back(
        &mut self,
        now: Now,
        attempt: ExecutionId,
        node: NodeId,
        nodes: &[NodeView],
        step: &mut Step,
    ) -> bool {
        let session = nodes.iter().find(|other| other.id == node).and_then(|other| other.session);
        let Some(session) = session else {
            self.back.remove(&attempt);
            return false;
        };
        let (known, since) = self.back.entry(attempt).or_insert((session, now.mono));
        // The reports of the earlier session may be lost, so the wait begins again.
        if *known != session {
            (*known, *since) = (session, now.mono);
        }
        let at = *since + HEARD_AFTER;
        if now.mono < at {
            wake_at(step, at);
        }
        now.mono >= at
    }

    /// Has a node end a cancelled execution. Repeated until its end is in the log.
    pub(super) fn end_cancelled(
        &mut self,
        now: Now,
        execution: &Execution,
        node: &NodeView,
        step: &mut Step,
    ) {
        debug_assert!(node.session.is_some(), "a cancel without a session would be dropped");
        let Some(reason) = &execution.course.cancelled else { return };
        // A cancel that was sent in an earlier session may be lost, so it is repeated at once.
        let sent = self.cancelled.get(&execution.id).filter(|(to, _)| *to == node.session);
        let again = sent.map(|(_, at)| *at + ORDER_REPEAT);
        if let Some(again) = again.filter(|again| now.mono < *again) {
            return wake_at(step, again);
        }
        self.cancelled.insert(execution.id, (node.session, now.mono));
        wake_at(step, now.mono + ORDER_REPEAT);
        step.cancels.push((node.id, execution.id, reason.clone()));
    }

    /// Marks executions that have not started or ended as early as their jobs expect, and runs
    /// whose timeout is over.
    pub(super) fn mark_overdue(&mut self, now: Now, state: &State, step: &mut Step) {
        if self.is_marking || state.level() < Level::RULES {
            return;
        }
        if now.mono < self.mark_look_at {
            return wake_at(step, self.mark_look_at);
        }
        let mut looks = 0;
        for execution in state.expecting() {
            looks += 1;
            let (expect, marked) = (&execution.course.expect, execution.course.marks);
            let marks = marked.and(expect.marks(execution, now.wall));
            let timeout = execution.times_out_at();
            let is_news = marks != marked || timeout.is_some_and(|at| at <= now.wall);
            if is_news && step.marks.len() < limit(Limit::Claims, CLAIMS_MAX) {
                step.marks.push((execution.id, marks));
            } else if let Some(at) =
                expect.next_look(execution, now.wall).into_iter().chain(timeout).min()
            {
                wake_at(step, now.mono + at.saturating_since(now.wall));
            }
        }
        self.mark_look_at = now.mono + pause_after(looks);
        self.is_marking = !step.marks.is_empty();
    }

    /// Allows the next batch of placements. To be called when the last one is applied, or has
    /// failed.
    pub fn on_placed(&mut self) {
        self.is_placing = false;
        self.order_scan.on_placed();
    }

    /// Allows the next batch of marks. To be called when the last one is applied, or has failed.
    pub fn on_marked(&mut self) {
        self.is_marking = false;
    }
}

/// Returns the reason for giving up a run that has had no node for its whole `node_wait`.
pub(super) fn node_wait_expired(after: Duration, why: &dyn Display) -> String {
    Reason::Expired { after, option: "node_wait", why }.to_string()
}

/// Returns one of the required nodes of an execution that cannot run it now.
fn absent<'a>(job: &Job, execution: &'a Execution, nodes: &[NodeView]) -> Option<&'a NodeName> {
    let (there, demand) = (available(nodes.iter()), Demand::of(&job.spec));
    let is_there =
        |name: &NodeName| there.iter().any(|node| node.name == *name && demand.matches(node));
    execution.required_nodes().iter().find(|name| !is_there(name))
}

/// Returns the nodes without the drains that do not apply to an execution.
fn past_drains<'a>(
    state: &State,
    execution: &Execution,
    nodes: &'a [NodeView],
) -> Cow<'a, [NodeView]> {
    let mut seen = Cow::Borrowed(nodes);
    for (at, node) in nodes.iter().enumerate() {
        if node.limits.is_drained && state.passes_drain(execution, &node.name) {
            seen.to_mut()[at].limits.is_drained = false;
        }
    }
    seen
}

/// Returns the nodes among which those of a waiting execution are chosen by its tags.
fn fit_for<'a>(
    state: &State,
    job: &Job,
    execution: &Execution,
    nodes: &'a [NodeView],
) -> Cow<'a, [NodeView]> {
    let has_lease = state.lease_for(execution, &job.spec).is_some();
    match execution.required_nodes() {
        [] => old_levels::able_nodes(&job.spec, execution.course.step.is_some(), has_lease, nodes),
        _ if !execution.is_retry() && absent(job, execution, nodes).is_some() => Cow::Borrowed(&[]),
        required => nodes.iter().filter(|node| required.contains(&node.name)).cloned().collect(),
    }
}

/// Removes the nodes that belong to another part of a retry's run. The state does not show yet what
/// the placements of this `batch` give out.
fn keep_without_part(
    found: &mut Vec<&NodeView>,
    state: &State,
    (job, execution): (&Job, &Execution),
    batch: &[Placement],
) {
    // Only its own node can have it, so the other executions of a large run need not be read.
    if execution.node_of_lost().is_some() && node_count(&job.spec.tags).is_none() {
        return;
    }
    if !execution.is_retry() || !state.has_separate_parts(execution.group) {
        return;
    }
    let others = state.nodes_of_other_parts(execution);
    let is_sibling = |it: &&Placement| {
        state.open_execution(it.execution).is_some_and(|it| it.group == execution.group)
    };
    let given = batch.iter().filter(is_sibling).flat_map(|it| &it.targets);
    let given = BTreeSet::from_iter(given.map(|it| it.id));
    found.retain(|node| !others.contains(&node.name) && !given.contains(&node.id));
}

/// Returns whether a node can run an execution with `node_wait`, so that this wait is over. The
/// retry of a lost execution may still have to wait for the report of that node.
fn has_node_again(state: &State, id: ExecutionId, nodes: &[NodeView]) -> bool {
    let execution = state.open_execution(id);
    let Some((execution, job)) = execution.and_then(|it| Some((it, state.job_of(it)?))) else {
        return false;
    };
    let job = placed_as(state, &job, execution);
    let Some(job) = job.filter(|it| it.spec.rules().node_wait.is_some()) else { return false };
    let nodes = &*past_drains(state, execution, nodes);
    let fit = fit_for(state, &job, execution, nodes);
    let (mut found, count) = matching(&job.spec, &fit);
    keep_without_part(&mut found, state, (&job, execution), &[]);
    if let (Some(own), None) = (execution.node_of_lost(), count) {
        found.retain(|it| it.name == own.name);
    }
    let takes_any = count.is_none() && !execution.is_retry();
    found.iter().any(|it| takes_any || it.limits.can_hold(job.spec.slots()))
        && !(execution.required_nodes().is_empty() && lacks_willing_node(state, &job.spec, nodes))
}

/// Returns why there is no node for a waiting execution.
fn no_node(state: &State, job: &Job, execution: &Execution, nodes: &[NodeView]) -> String {
    if let Some(name) = absent(job, execution, nodes) {
        return Hold::NoNode { required: Some(name.clone()) }.to_string();
    }
    let mut found = matching(&job.spec, nodes).0;
    if !found.is_empty() {
        if let Some(node) = execution.node_of_lost() {
            return format!("only {} can run it, which is not available", node.name);
        }
        keep_without_part(&mut found, state, (job, execution), &[]);
        if found.is_empty() {
            return "each available node that matches has its own execution in this run".to_owned();
        }
    }
    no_node_with(&job.spec, state.lease_for(execution, &job.spec).is_some(), nodes)
}

/// Returns whether another run waits for a limit for which the run of this execution counts.
pub(super) fn holds_up_others(state: &State, job: &Job, execution: &Execution) -> bool {
    let limits = state.limits();
    let waits_for_it = |other: &Arc<Execution>| {
        let is_limited = other.group != execution.group && !other.course.is_forced;
        let of_other = state.job_of(other).filter(|_| is_limited);
        let reached = of_other.and_then(|it| limits.reached(&it.spec, other.group));
        reached.is_some_and(|reached| job.spec.has_label(reached.label))
    };
    limits.concerns(&job.spec) && state.waiting().take(LOOKS_MAX).any(waits_for_it)
}
