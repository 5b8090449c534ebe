//! Decides about due runs: which start, which wait, which are *missed* (could not start in time),
//! and which are *skipped* (not started because of a rule, such as a pause).
//!
//! The newest scheduled time of a job is decided at once, so that no older one delays it. Earlier
//! ones are [late](crate::model::late_times), and are decided separately: they run one after the
//! other, or are recorded as missed in whole ranges. So the work of a step and the number of log
//! entries depend on the number of jobs, and not on how long the cluster was down.
//!
//! - A *step* is one pass of the leader over the state. `first_step` is unrelated: it is the step
//!   of a workflow that needs a node first, or the job itself if that is no workflow.
//! - A *claim* is the leader's decision about scheduled times of one job, which counts once the log
//!   has committed it. A *span* is a range of such times.
//! - A job's *cursor* is the last time that has had a claim. If that claim only made the time late,
//!   a second one decides whether it runs.
//! - `self.backlog` counts the executions that each node was ordered to start and has not started.
//!   A node with too many is *overloaded*.
//! - [`TICK`] is the smallest unit of time, so `time - TICK` is the last instant before `time`.
//! - [`spend`] and [`limit`] serve the simulator, which counts work and makes limits small. In
//!   other builds the first does nothing, and the second returns its last argument.
//!
//! **Left out on purpose**
//! - Claiming a run before its scheduled time, and writing it to its node's journal (the durable
//!   record of the executions that the node starts). It would save some milliseconds. But if the
//!   node died in between, it could not say whether the process had started, and a run that could
//!   have been late would be lost.

use std::collections::BTreeMap;
use std::time::Duration;

use super::backlog::{Gate, Sweep, Urgency};
use super::entry_size::EntrySize;
use super::lookups::{AWAITS_PAST, HeldByPast, is_waiting_for_node};
use super::place::node_wait_expired;
use super::{
    CLAIMS_MAX, Leader, NodeView, Step, matching, no_node_for, pause_after_scan, shown_at, wake_at,
};
use crate::id::JobName;
use crate::model::execution::Trigger;
use crate::model::job::{Concurrency, Job};
use crate::model::late_times::{SPANS_MAX, Span};
use crate::model::options::{CatchUp, Misfire};
use crate::planted::stress::{Limit, limit, spend};
use crate::state::State;
use crate::state::admission::{Reason, WaitKind, deadline};
use crate::state::claim::{Claim, Plan};
use crate::state::incidents::MAY_HAVE_RUN;
use crate::state::level::Level;
use crate::time::{Now, TICK, Wall};

/// Maximum number of jobs with calendars, or with due times of more than [`LONG_SPAN`], to handle
/// in one step, because counting these times takes time for each day. The others follow in the next
/// step.
const COSTLY_JOBS_MAX: usize = 32;

const LONG_SPAN: Duration = Duration::from_secs(86_400);

/// Maximum number of jobs with late scheduled times to check in one step.
const LATE_CHECKS_MAX: usize = 4_096;

/// Pause before the remaining jobs with late scheduled times are checked.
const LATE_CHECKS_EVERY: Duration = Duration::from_millis(50);

/// Pause between two steps that scan the due jobs during an overload, so that the leader's node can
/// do other work.
const SWEEP_PAUSE: Duration = Duration::from_millis(1);

/// The claims of one step.
pub(super) struct Batch<'a> {
    pub(super) nodes: &'a [NodeView],
    pub(super) claims: Vec<Claim>,
    size: EntrySize,
    /// The number of jobs with several due times.
    catch_ups: usize,
    /// The number of those whose due times were costly to count.
    costly: usize,
}

impl<'a> Batch<'a> {
    fn new(nodes: &'a [NodeView]) -> Self {
        Self { nodes, claims: Vec::new(), size: EntrySize::default(), catch_ups: 0, costly: 0 }
    }

    /// Returns whether no more due jobs may be added.
    pub(super) fn is_full(&mut self) -> bool {
        self.size.is_full(&self.claims)
            || self.costly >= COSTLY_JOBS_MAX
            || self.catch_ups >= limit(Limit::CatchUps, CLAIMS_MAX)
    }

    /// Counts a job whose due times in `span` were handled.
    fn count(&mut self, job: &Job, span: Option<Span>) {
        let Some(span) = span.filter(|span| span.count > 1) else { return };
        let is_long = span.last.saturating_since(span.first) > LONG_SPAN;
        self.catch_ups += 1;
        self.costly += usize::from(is_long || !job.spec.rules().calendars.is_empty());
    }
}

impl Leader {
    /// Puts the next batch of claims into `step`: first for due times, then for late ones.
    pub(super) fn claim_due(
        &mut self,
        now: Now,
        state: &State,
        nodes: &[NodeView],
        step: &mut Step,
    ) {
        // The state does not show proposed claims yet, so the same times would be claimed again.
        if !self.claiming.is_empty() {
            return;
        }
        // Wait for the rate limit that lets the history keep up, and for `patience.settle` after
        // the boot of this node, or the leader would choose among the few nodes that have
        // connected.
        let earliest = self.pace.next_at().max(self.booted + self.patience.settle);
        if now.mono < earliest {
            return wake_at(step, earliest);
        }
        // Runs that are due during a pause are skipped when the pause is over.
        if state.pauses().of_cluster().is_some() {
            return;
        }
        let mut batch = Batch::new(nodes);
        // Some servers may be too old to read claims for ranges, so each time gets its own.
        if state.level() < Level::LATE {
            self.claim_each_due(now, state, &mut batch, step);
        } else if self.backlog.is_any_full() {
            self.claim_during_overload(now, state, &mut batch, step);
        } else {
            // The next overload has to begin its scan with the jobs that have waited longest.
            self.sweep = Sweep::default();
            // `due_in_turns` takes jobs from each team in turn, so that no team fills the batch.
            for job in
                state.due_in_turns(now.wall, CLAIMS_MAX).iter().filter_map(|it| state.job(it))
            {
                if batch.is_full() {
                    break;
                }
                // No node is overloaded, so `may_run` is `true`.
                let span = self.claim_newest(now, state, job, nodes, &mut batch.claims, true);
                batch.count(job, span);
            }
        }
        // Late times get the room that is left in the batch, so they never delay a run that is on
        // time.
        self.claim_late(now, state, &mut batch, step);
        let claims = batch.claims;
        // `claim_before_change` needs to know up to which time each job has proposed claims.
        for claim in &claims {
            let initial = (claim.revision, claim.due);
            let (_, last) = self.claiming.entry(claim.job.clone()).or_insert(initial);
            *last = claim.span().last.max(*last);
        }
        self.pace.on_batch(now.mono, claims.len());
        debug_assert!(step.claims.is_empty(), "a step has only one batch of claims");
        step.claims = claims;
        if let Some(due) = state.next_due_after(now.wall) {
            wake_at(step, now.mono + due.saturating_since(now.wall));
        }
    }

    /// Claims the due runs whose nodes are not overloaded. Other jobs get no claim until their
    /// oldest due time is past its misfire grace. Then their due times become late or are missed.
    fn claim_during_overload(
        &mut self,
        now: Now,
        state: &State,
        batch: &mut Batch<'_>,
        step: &mut Step,
    ) {
        let mut gate = Gate::new(state, batch.nodes);
        for job in self.sweep.next(now, state, step) {
            if batch.is_full() {
                break;
            }
            self.sweep.pass(job);
            // Set a timer: if nothing is claimed, no applied entry will wake the leader.
            wake_at(step, now.mono + SWEEP_PAUSE);
            // The gate holds a job back if all its nodes are overloaded.
            let may_run = !gate.holds(&self.backlog, &job.spec, Urgency::Due);
            if may_run
                || job
                    .next
                    .is_some_and(|next| next + self.misfire_rule(state, job).grace < now.wall)
            {
                let span =
                    self.claim_newest(now, state, job, batch.nodes, &mut batch.claims, may_run);
                batch.count(job, span);
            }
        }
    }

    /// Returns claims for all due times of `job` that are not claimed, before its schedule is
    /// changed. Times that are still late when the change is applied never run. `None` if the
    /// claims cannot be made yet; then the change has to wait.
    pub fn claim_before_change(
        &mut self,
        now: Now,
        state: &State,
        job: &Job,
        nodes: &[NodeView],
    ) -> Option<Vec<Claim>> {
        let mut claims = Vec::new();
        if job.spec.disabled || job.next.is_none_or(|due| due > now.wall) {
            return Some(claims);
        }
        // A node that has returned counts as unreachable until it has reported on the executions
        // that were declared lost.
        let nodes = &*self.settled(state, nodes);
        let can_decide = now.mono >= self.booted + self.patience.settle && !state.is_recovering();
        // Some servers may be too old to read claims for ranges.
        if state.level() < Level::LATE {
            return self.claim_each_before_change(now, state, job, nodes).filter(|_| can_decide);
        }
        let proposed = self.claiming.get(&job.spec.name);
        if proposed.is_some_and(|(revision, _)| *revision != job.revision) {
            // The proposed claims are void, because the job was changed before they came into the
            // log.
            return None;
        }
        // Just after its boot and during a recovery, the leader cannot make claims. A `next` at or
        // before the cursor is stale, though: if the real one lies ahead, the change need not wait.
        let stale_next =
            if can_decide { None } else { job.next.filter(|next| *next <= job.cursor) };
        // No time up to `claimed` needs a further claim.
        if let Some(claimed) = proposed.map(|(_, last)| *last).or(stale_next) {
            // The proposed claims are in the log before the change. They are complete if nothing
            // was due since.
            let next = self.schedules.next_after(state, job, claimed);
            return Some(claims).filter(|_| next.is_none_or(|next| next > now.wall));
        }
        if !can_decide {
            return None;
        }
        let mut job = job.clone();
        if job.next.is_some_and(|next| next <= job.cursor) {
            // Its next time is not calculated yet, and during a pause no step would do that.
            self.claim_newest(now, state, &job, nodes, &mut claims, true);
            job.next = claims.last().and_then(|claim| claim.next);
        }
        // The copy of the job advances as the state will when these claims are applied. A pause can
        // divide the due times, so one call may not cover them all.
        while let Some(span) = self.claim_newest(now, state, &job, nodes, &mut claims, true) {
            debug_assert!(span.first > job.cursor, "no scheduled time is claimed twice");
            let next = claims.last().and_then(|claim| claim.next);
            (job.cursor, job.next) = (span.last, next);
        }
        Some(claims).filter(|claims| !claims.is_empty())
    }

    /// Decides about the newest due time of `job`, and lets the earlier ones wait. Returns the due
    /// times that were handled. `may_run` is `true` unless the job's nodes are overloaded; if it is
    /// `false`, the newest time waits too.
    fn claim_newest(
        &mut self,
        now: Now,
        state: &State,
        job: &Job,
        nodes: &[NodeView],
        claims: &mut Vec<Claim>,
        may_run: bool,
    ) -> Option<Span> {
        debug_assert!(state.level() >= Level::LATE, "older servers cannot read these claims");
        debug_assert!(!state.is_recovering(), "nothing is claimed during a recovery");
        debug_assert!(
            now.mono >= self.booted + self.patience.settle,
            "nodes are chosen only after they had time to connect"
        );
        spend(1);
        let first = job.next.filter(|due| *due <= now.wall)?;
        if first <= job.cursor {
            // `job.next` is stale: this time has had its claim. Servers evaluate no schedules when
            // they apply an entry, so only the leader can replace it. This `Wait` does only that.
            // It makes no time late, so its reason is empty.
            let next = self.schedules.next_after(state, job, job.cursor);
            let plan = Plan::Wait { last: first, count: 1, reason: String::new() };
            claims.push(claim(job, first, next, plan));
            return None;
        }
        if let Some((until, why)) = skipped_from(state, job, first, now.wall) {
            let (span, next) = self.schedules.span(state, job, first, until.min(now.wall));
            claims.push(claim(job, first, next, why.plan(span)));
            return Some(span);
        }
        // Times that were due in a later pause are skipped by a claim of their own.
        let pause = state.pauses().first_between(&job.spec, first, now.wall);
        let until = pause.map_or(now.wall, |from| from - TICK);
        let (span, next) = self.schedules.span(state, job, first, until);
        let rule = self.misfire_rule(state, job);
        if let Some(reason) = too_late_reason(now.wall, span, rule.grace) {
            let reason = with_no_node_reason(reason, &state.first_step_of(job), nodes);
            let Span { last, count, .. } = span;
            claims.push(claim(job, first, next, Plan::MissAll { last, count, reason }));
            return Some(span);
        }
        // The result of the previous time has to be read from the history, which takes more than
        // one step. So even a punctual time joins the job's late times, and is started like those.
        // The reason names a lack of nodes first: `matching(..).0` are the nodes that can run the
        // job.
        if job.spec.rules().depends_on_past {
            let first_step = &state.first_step_of(job).spec;
            let reason = match !first_step.is_workflow() && matching(first_step, nodes).0.is_empty()
            {
                true => no_node_for(first_step, nodes),
                false => AWAITS_PAST.to_owned(),
            };
            claims.push(claim(job, first, next, wait_or_miss(job, span, reason)));
            return Some(span);
        }
        // The whole span becomes late in three cases:
        // - Its nodes are overloaded.
        // - A newer time is due, which has to go first, in the next step. The span has then ended
        //   early: at a pause, or at times that ran before the clock was set back.
        // - Its nodes are still connecting.
        if !may_run
            || next.is_some_and(|next| next <= now.wall)
            || self.awaits_nodes(now, state, (&job.spec, span.last + rule.grace), nodes).is_some()
        {
            claims.push(claim(job, first, next, wait_or_miss(job, span, String::new())));
            return Some(span);
        }
        let targets = self.choose_for(state, job, nodes);
        let (has_nodes, targets) = (targets.is_some(), targets.unwrap_or_default());
        if has_nodes && span.count == 1 {
            claims.push(claim(job, first, next, Plan::Run(targets)));
            return Some(span);
        }
        if has_nodes {
            // Several times are due. The earlier ones become late first, because the claims of a
            // job are applied in the order of their times.
            let (late, newest) = self.schedules.span(state, job, first, span.last - TICK);
            claims.push(claim(job, first, newest, wait_or_miss(job, late, String::new())));
            claims.push(claim(job, span.last, next, Plan::Run(targets)));
        } else {
            // No node fits. The times become late, so that they still run if one appears in time.
            let reason = no_node_for(&state.first_step_of(job).spec, nodes);
            claims.push(claim(job, first, next, wait_or_miss(job, span, reason)));
        }
        Some(span)
    }

    fn claim_late(&mut self, now: Now, state: &State, batch: &mut Batch<'_>, step: &mut Step) {
        debug_assert!(self.claiming.is_empty(), "one batch of claims at a time");
        if now.mono < self.next_late_check {
            return wake_at(step, self.next_late_check);
        }
        let is_late =
            |name: &JobName| state.job(name).is_some_and(|job| !job.late.spans.is_empty());
        // A job's next wait for a node must not count from the start of an earlier one.
        self.without_node_since.retain(|name, _| is_late(name));
        let just_claimed: BTreeMap<JobName, Option<Wall>> =
            batch.claims.iter().map(|claim| (claim.job.clone(), claim.next)).collect();
        // A scan continues where the last one had to stop, so that the last jobs get their turn.
        let from = std::mem::replace(&mut self.next_late_job, JobName::least());
        let (mut gate, mut undecided) = (Gate::new(state, batch.nodes), 0);
        for (checked, job) in state.late_from(&from).enumerate() {
            if batch.size.is_full(&batch.claims) || checked >= limit(Limit::Looks, LATE_CHECKS_MAX)
            {
                self.next_late_job = job.spec.name.clone();
                wake_at(step, now.mono + LATE_CHECKS_EVERY);
                break;
            }
            let claim =
                self.claim_oldest(now, state, job, (batch.nodes, &mut gate), &just_claimed, step);
            undecided += usize::from(claim.is_none());
            batch.claims.extend(claim);
        }
        // Many jobs that only wait must not be scanned again in every step.
        self.next_late_check = now.mono + pause_after_scan(undecided);
    }

    /// Decides about the oldest late times of `job`, unless they have to wait. `just_claimed`
    /// contains the jobs that already have a claim in this step, each with its next time.
    fn claim_oldest<'a>(
        &mut self,
        now: Now,
        state: &State,
        job: &'a Job,
        (nodes, gate): (&[NodeView], &mut Gate<'a>),
        just_claimed: &BTreeMap<JobName, Option<Wall>>,
        step: &mut Step,
    ) -> Option<Claim> {
        spend(1);
        let oldest = *job.late.spans.first()?;
        if state.pauses().of(&job.spec).is_some() {
            return None;
        }
        // A time in a pause can be late too, if the claim that made it so was proposed before the
        // pause was applied. It has to be skipped all the same.
        if let Some((until, why)) = skipped_from(state, job, oldest.first, now.wall) {
            let (span, next) = self.span_until(state, job, oldest, until);
            return Some(claim(job, oldest.first, next, why.plan(span)));
        }
        let rule = self.misfire_rule(state, job);
        let grace = rule.grace;
        // Before the reasons to wait below, so that a time which is held back is missed on time.
        if now.wall.saturating_since(oldest.first) > grace {
            let (span, next) = self.span_until(state, job, oldest, now.wall - grace - TICK);
            let (reason, Span { last, count, .. }) =
                (too_late_reason(now.wall, span, grace)?, span);
            let reason = with_no_node_reason(reason, &state.first_step_of(job), nodes);
            // Adds what `depends_on_past` has waited for, unless that is not read from the history
            // yet (`Unread`). The `false`, here and below, says that this is no rerun.
            let held = self.held_by_past((now, state), job, (oldest.first, false), step);
            let held = held.filter(|why| *why != HeldByPast::Unread);
            let reason = reason + &held.map(|why| format!(": {why}")).unwrap_or_default();
            return Some(claim(job, oldest.first, next, Plan::MissAll { last, count, reason }));
        }
        // Some policies let only a job's newest time run. A late time can be that one, for example
        // if it has waited for a node.
        let is_due_again = job.next.is_some_and(|next| next > job.cursor && next <= now.wall);
        let is_newest = oldest.last == job.cursor && !is_due_again;
        if let Some(why) = rule.superseded_reason(job)
            && !(is_newest && oldest.count == 1)
        {
            // Newer due times are decided first: in this step, or in the next if this one is full.
            if is_due_again && !just_claimed.contains_key(&job.spec.name) {
                return None;
            }
            let until = if is_newest { oldest.last - TICK } else { oldest.last };
            let (span, next) = self.span_until(state, job, oldest, until);
            return Some(claim(job, oldest.first, next, why.plan(span)));
        }
        let has_newer_times = is_due_again || just_claimed.contains_key(&job.spec.name);
        if rule.max.is_some() && has_newer_times {
            // The newer times may become late too, and push this one over `misfire_max`.
            return None;
        }
        if let Some(max) = rule.max.filter(|max| job.late.count() > u64::from(*max)) {
            return Some(self.miss_excess(state, job, oldest, max));
        }
        let missed_at = oldest.first + grace + TICK;
        // The leader has to wake when the grace ends. If the clock is at its maximum, `missed_at`
        // saturates and is not in the future, and waking at once would be a busy loop.
        if now.wall < missed_at {
            wake_at(step, now.mono + missed_at.saturating_since(now.wall));
        }
        // Late runs of a job start one at a time, and only after its newest due time is decided.
        // That can take several steps, if a pause divides the due times. `runs_late` says whether a
        // late run of the job is in progress.
        let next = just_claimed.get(&job.spec.name).copied().flatten();
        if state.runs_late(job) || next.is_some_and(|next| next <= now.wall) {
            return None;
        }
        if self.held_by_past((now, state), job, (oldest.first, false), step).is_some() {
            return None;
        }
        if gate.holds(&self.backlog, &job.spec, Urgency::Late) {
            wake_at(step, now.mono + LATE_CHECKS_EVERY);
            return None;
        }
        if let Some(until) = self.awaits_nodes(now, state, (&job.spec, missed_at), nodes) {
            wake_at(step, until);
            return None;
        }
        if let Some(targets) = self.choose_for(state, job, nodes) {
            debug_assert!(
                now.wall.saturating_since(oldest.first) <= grace,
                "no run starts after its misfire grace"
            );
            self.without_node_since.remove(&job.spec.name);
            let next = self.schedules.late_after(state, job, oldest.first);
            return Some(claim(job, oldest.first, next, Plan::Run(targets)));
        }
        self.miss_without_node(now, state, job, nodes, step)
    }

    /// Records as missed those of the `oldest` late times that exceed `misfire_max`.
    fn miss_excess(&mut self, state: &State, job: &Job, oldest: Span, max: u32) -> Claim {
        debug_assert!(
            job.late.count() > u64::from(max),
            "only times beyond the maximum are missed"
        );
        let excess = job.late.count() - u64::from(max);
        let (span, next) = match oldest.count <= excess {
            true => self.span_until(state, job, oldest, oldest.last),
            false => self.schedules.first_of(state, job, oldest, excess),
        };
        let why = NoRunReason::Missed(Reason::TooManyLate(max).to_string());
        claim(job, oldest.first, next, why.plan(span))
    }

    /// Records as missed the late times of `job` that have had no node for longer than `node_wait`.
    fn miss_without_node(
        &mut self,
        now: Now,
        state: &State,
        job: &Job,
        nodes: &[NodeView],
        step: &mut Step,
    ) -> Option<Claim> {
        debug_assert!(state.pauses().of(&job.spec).is_none(), "nothing is missed during a pause");
        let oldest = *job.late.spans.first()?;
        let first_step = &state.first_step_of(job).spec;
        let wait = first_step.rules().node_wait?;
        // `node_wait` counts only time without a node. If the job became late for lack of a node,
        // count from the start of this term (`self.since`), because nodes need time to reach a new
        // leader. Otherwise count from now. Never count from before the scheduled time. `shown_at`
        // converts that to wall time.
        let since = if is_waiting_for_node(&job.late) { self.since } else { now.mono };
        let since = *self.without_node_since.entry(job.spec.name.clone()).or_insert(since);
        let give_up_at = shown_at(now, since).max(oldest.first) + wait;
        if now.wall < give_up_at {
            wake_at(step, now.mono + give_up_at.saturating_since(now.wall));
            return None;
        }
        let (Span { last, count, .. }, next) = self.span_until(state, job, oldest, now.wall - wait);
        let reason = node_wait_expired(wait, &no_node_for(first_step, nodes));
        Some(claim(job, oldest.first, next, Plan::MissAll { last, count, reason }))
    }

    /// Returns the times of `span` up to and including `until`, and the next one after them.
    fn span_until(
        &mut self,
        state: &State,
        job: &Job,
        span: Span,
        until: Wall,
    ) -> (Span, Option<Wall>) {
        if until >= span.last {
            // The next time is needed even after the whole span, because a claim that is applied
            // before this one may add times to the span.
            return (span, self.schedules.late_after(state, job, span.last));
        }
        self.schedules.late_span(state, job, span.first, until)
    }

    /// Returns the rules for late runs of this job.
    fn misfire_rule(&mut self, state: &State, job: &Job) -> MisfireRule {
        let Misfire { policy, max, .. } = state.misfire_of(&job.spec);
        let wait = WaitKind::Scheduled { window: self.schedules.grace(state, job) };
        // `deadline` returns a duration: how long after its scheduled time a run may still start.
        let grace = deadline(state, job.spec.rules().misfire, wait, self.patience.misfire_grace);
        MisfireRule { policy: policy.unwrap_or_default(), grace, max }
    }
}

/// The rules for late runs of a job.
struct MisfireRule {
    policy: CatchUp,
    grace: Duration,
    max: Option<u32>,
}

/// The reason why late times do not run.
enum NoRunReason {
    Skipped(String),
    Missed(String),
}

impl NoRunReason {
    fn plan(self, Span { last, count, .. }: Span) -> Plan {
        match self {
            Self::Skipped(reason) => Plan::SkipAll { last, count, reason },
            Self::Missed(reason) => Plan::MissAll { last, count, reason },
        }
    }
}

impl MisfireRule {
    /// Returns why a late time does not run if a later one is due, or `None` if it does.
    fn superseded_reason(&self, job: &Job) -> Option<NoRunReason> {
        if let how @ (Concurrency::Forbid | Concurrency::Replace) = job.spec.concurrency
            && !job.spec.rules().depends_on_past
        {
            return Some(NoRunReason::Skipped(
                Reason::DueAgain("concurrency", how.as_str()).to_string(),
            ));
        }
        let text = Reason::DueAgain("misfire", self.policy.as_str()).to_string();
        (self.policy != CatchUp::All).then_some(NoRunReason::Missed(text))
    }
}

/// Returns until when times are skipped, and why, if `due` lies in a pause or is *in doubt*: the
/// cluster was recovered or restored from older data, and may have run that time before.
fn skipped_from(state: &State, job: &Job, due: Wall, now: Wall) -> Option<(Wall, NoRunReason)> {
    // Before the pauses: the older data may show a pause that had in fact ended, so the job may
    // have run all the same, and the record must say so.
    if let Some(until) = state.in_doubt_until(job).filter(|until| due <= *until) {
        return Some((until, NoRunReason::Skipped(MAY_HAVE_RUN.to_owned())));
    }
    let pause = state.pauses().at(&job.spec, due)?;
    Some((pause.until.map_or(now, |until| until - TICK), NoRunReason::Skipped(pause.explain())))
}

/// Returns the reason if even the last time of the span is too late to run.
fn too_late_reason(now: Wall, span: Span, grace: Duration) -> Option<String> {
    let late = now.saturating_since(span.last);
    let at_least = if span.count > 1 { "at least " } else { "" };
    let (secs, max) = (late.as_secs(), grace.as_secs());
    let text = || format!("{at_least}{secs} s late, more than the misfire grace of {max} s");
    (late > grace).then(text)
}

/// Returns `reason`, followed by why no node can run the job if none can.
fn with_no_node_reason(reason: String, job: &Job, nodes: &[NodeView]) -> String {
    match matching(&job.spec, nodes).0.iter().any(|it| it.limits.can_hold(job.spec.slots())) {
        true => reason,
        false => format!("{reason}: {}", no_node_for(&job.spec, nodes)),
    }
}

/// Returns a plan that lets the times wait, or marks them as missed if the job already has too many
/// late ranges. `reason` is empty unless they wait for a node or for the previous run's result.
fn wait_or_miss(job: &Job, Span { first, last, count }: Span, reason: String) -> Plan {
    // Times that only extend the last late range (`joins_late`) need no new one.
    if job.late.spans.len() < limit(Limit::LateRanges, SPANS_MAX) || job.joins_late(first) {
        return Plan::Wait { last, count, reason };
    }
    let reason = format!("too many late runs: {SPANS_MAX} earlier ranges are waiting");
    Plan::MissAll { last, count, reason }
}

pub(super) fn claim(job: &Job, due: Wall, next: Option<Wall>, plan: Plan) -> Claim {
    let (job, revision) = (job.spec.name.clone(), job.revision);
    Claim { job, revision, trigger: Trigger::Schedule, due, next, plan }
}
