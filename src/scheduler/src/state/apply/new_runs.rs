//! Applies claims, which start scheduled and manual runs.
//!
//! **Invariants**
//! - A scheduled time at or before a job's cursor is never decided again. The cursor goes back only
//!   when the cluster's clock is set back, and no scheduled time that has run runs again then.
//! - An execution's id is the log index of the entry that created it, and its number in that entry.

use std::slice;
use std::sync::Arc;

use super::late_runs::Timeliness;
use super::turn::{Cause, Turn};
use super::waiting_runs::in_turn;
use crate::collections::string_map::StringMap;
use crate::id::ExecutionId;
use crate::model::execution::{Execution, Outcome, Target, Trigger};
use crate::model::job::Job;
use crate::model::run_details::RunRequest;
use crate::model::text_ends::head;
use crate::planted::stress::{Limit, limit};
use crate::state::State;
use crate::state::admission::{Admission, AdmissionView, Hold};
use crate::state::capacity::limits::OPEN_PER_JOB_MAX;
use crate::state::claim::{Asked, Claim, Plan};
use crate::state::command_result::{Applied, Fate, REASON_LEN_MAX, Reject, Rows};
use crate::state::level::Level;
use crate::state::run_command::Rest;
use crate::state::writes::request_ids::{
    DELIVERY_REMEMBERED_FOR, REMEMBERED_FOR, own_key, shared_key,
};
use crate::time::Wall;

/// Claims: decisions about scheduled times, and manual runs.
impl State {
    pub(super) fn claim_all(&mut self, turn: &mut Turn, claims: &[Claim]) -> Applied {
        let results: Vec<_> = claims.iter().map(|claim| self.claim(turn, claim)).collect();
        let mut accepted = claims.iter().zip(&results).filter(|(_, result)| result.is_ok());
        if accepted.any(|(claim, _)| matches!(claim.plan, Plan::Run(_))) {
            self.last_claim.0 = turn.stamp;
        }
        Applied::Claimed(results)
    }

    fn claim(&mut self, turn: &mut Turn, claim: &Claim) -> Result<Rows, Reject> {
        let rows = match &claim.plan {
            Plan::With { targets, is_forced, settings } => {
                self.claim_with(turn, claim, (targets, *is_forced), Some(settings), None)
            }
            Plan::Asked(asked) => self.claim_asked(turn, claim, asked),
            Plan::Run(_)
            | Plan::Skip(_)
            | Plan::Miss(_)
            | Plan::Wait { .. }
            | Plan::SkipAll { .. }
            | Plan::MissAll { .. }
            | Plan::Force(_) => self.claim_plain(turn, claim, None),
        }?;
        if claim.trigger == Trigger::Manual && rows.fate != Fate::Known {
            self.spare_started(turn, rows.first);
        }
        Ok(rows)
    }

    /// Creates a manual run, unless an earlier request with the same id has done so.
    fn claim_asked(
        &mut self,
        turn: &mut Turn,
        claim: &Claim,
        asked: &Asked,
    ) -> Result<Rows, Reject> {
        let Asked { targets, is_forced, settings, request, id, is_hook, rest } = asked;
        let job = self.job(&claim.job).ok_or(Reject::JobNotFound)?;
        let key_of = if self.level >= Level::OWN_REQUEST_IDS { own_key } else { shared_key };
        let (spec, key) = (Arc::clone(&job.spec), key_of(job, id));
        // Before the limit on webhook deliveries, so that a repeated request does not count twice.
        if let Some(first) = self.writes.request_ids().run_for(job, id, turn.stamp) {
            return Ok(Rows { first, count: 1, fate: Fate::Known });
        }
        let deliveries =
            is_hook.then(|| self.writes.next_delivery(&spec, turn.stamp)).transpose()?;
        let rows = match rest {
            Some(rest) => self.claim_rest(turn, claim, asked, rest)?,
            None => self.claim_with(
                turn,
                claim,
                (targets, *is_forced),
                settings.as_ref(),
                Some(request),
            )?,
        };
        if let Some(count) = deliveries {
            self.writes.count_delivery(&claim.job, count);
        }
        // A request whose run was skipped can be sent again.
        if !id.is_empty() && rows.fate != Fate::Ends {
            let is_long = *is_hook && self.level() >= Level::HOOK_EVENTS;
            let lasts = if is_long { DELIVERY_REMEMBERED_FOR } else { REMEMBERED_FOR };
            self.writes.remember_request(key, rows.first, (turn.stamp, lasts), self.level);
            self.writes.forget_requests(self.proven_time());
        }
        Ok(rows)
    }

    /// Starts the missing work of one time, unless another run may have done some since its plan.
    fn claim_rest(
        &mut self,
        turn: &mut Turn,
        claim: &Claim,
        asked: &Asked,
        rest: &Rest,
    ) -> Result<Rows, Reject> {
        if let Some((job, read_at)) = self.job(&claim.job).zip(rest.read_at) {
            let is_rival =
                |it: &Arc<Execution>| it.id.claim > read_at && Some(it.time()) == rest.request.time;
            let is_amended = self.flows.is_amended_at(&claim.job, rest.request.time, read_at);
            if is_amended
                || self.is_cleared_after(&claim.job, read_at)
                || self.open_of(job).any(is_rival)
                || self.has_changed_children(
                    slice::from_ref(&claim.job),
                    rest.request.time,
                    read_at,
                )
            {
                return Err(Reject::Changed);
            }
        }
        if let Some(round) = &rest.round {
            let rows = self.open_round(turn, round, None, asked.is_forced)?;
            return Ok(if asked.is_forced { self.mark_forced(turn, rows) } else { rows });
        }
        let mut request = rest.request.clone();
        request.time = asked.request.time;
        // The remaining nodes get the values that the others had.
        if request.nodes.is_empty() {
            request.params.clone_from(&asked.request.params);
        }
        let (targets, request) = ((&asked.targets[..], asked.is_forced), Arc::new(request));
        self.claim_with(turn, claim, targets, asked.settings.as_ref(), Some(&request))
    }

    /// Creates a manual run with its own settings, time or parameters.
    fn claim_with(
        &mut self,
        turn: &mut Turn,
        claim: &Claim,
        (targets, is_forced): (&[Target], bool),
        settings: Option<&Arc<StringMap>>,
        request: Option<&Arc<RunRequest>>,
    ) -> Result<Rows, Reject> {
        let plan = if is_forced { Plan::Force } else { Plan::Run };
        let claim = Claim { plan: plan(targets.to_vec()), ..claim.clone() };
        let rows = self.claim_plain(turn, &claim, request.map(Arc::as_ref))?;
        let is_confined = settings.is_some() && turn.restricted_role().is_some();
        let add_request = |Execution { course: details, .. }: &mut Execution| {
            (details.with, details.is_confined) = (settings.cloned(), is_confined);
            details.request = request.cloned().or(details.request.take());
        };
        for id in rows.ids() {
            self.runs.edit(id, add_request);
        }
        // Only now is the request final, with the time that it may have chosen.
        self.give_results(&claim.job, rows);
        // A skipped run can be started again from its record.
        if rows.fate == Fate::Ends && self.level >= Level::VERDICTS {
            turn.edit_last_row(rows.first, add_request);
        }
        Ok(rows)
    }

    fn claim_plain(
        &mut self,
        turn: &mut Turn,
        claim: &Claim,
        request: Option<&RunRequest>,
    ) -> Result<Rows, Reject> {
        let rerun_for = request.and_then(|it| it.time);
        // The leader places a run for certain nodes like one that has waited.
        let has_nodes = request.is_some_and(|it| !it.nodes.is_empty());
        let job = self.job(&claim.job).cloned().ok_or(Reject::JobNotFound)?;
        // The job was changed between the proposal and this entry. The times and nodes of the claim
        // were calculated for the old definition.
        if job.revision != claim.revision {
            return Err(Reject::StaleRevision(job.revision));
        }
        let span = claim.span();
        // `advance` rejects a time that is already decided. This is what makes each time run once,
        // even if two leaders have claimed it.
        let timeliness = match claim.trigger {
            Trigger::Schedule if span.last > turn.stamp => return Err(Reject::Early(turn.stamp)),
            Trigger::Schedule => self.advance(turn, &job, claim)?,
            Trigger::Manual => Timeliness::Present,
            Trigger::Retry | Trigger::Parent => return Err(Reject::RetryClaimed),
        };
        // After a recovery, the lost cluster may have run these times, whatever the claim plans.
        if claim.trigger == Trigger::Schedule && Some(span.last) <= self.in_doubt_until(&job) {
            return Ok(turn.pass_in_doubt(&job, span));
        }
        let rows = match &claim.plan {
            Plan::Run(targets) => {
                let time =
                    rerun_for.or_else(|| self.time_of_manual_child(turn, &job, claim.trigger));
                // Admission is decided here and not by the leader, because earlier entries and
                // claims may have started other runs since it chose the nodes.
                let admission = self.admit_in_order(turn, &job, claim, time);
                // A rerun with `depends_on_past` always waits: the previous result is in the
                // history, which only the leader reads, before it places the run.
                let waits = (admission != Admission::Start && !targets.is_empty())
                    || (rerun_for.is_some() && self.keeps_order(&job));
                let rows = if let Admission::Skip(hold) = admission {
                    not_run(turn, &job, claim, Outcome::Skipped, &hold.to_string())
                } else if waits || has_nodes || job.spec.is_workflow() {
                    // The leader begins a workflow, with the times that it has calculated.
                    self.open_waiting(turn, &job, claim.trigger, claim.due, Cause::default())
                } else {
                    self.open_all(turn, &job, claim, targets)
                };
                if claim.trigger == Trigger::Schedule
                    && self.runs.groups().contains_key(&rows.first)
                {
                    self.on_run(turn, claim, rows.first, timeliness);
                }
                rows
            }
            Plan::Skip(reason) => not_run(turn, &job, claim, Outcome::Skipped, reason),
            Plan::Miss(reason) => not_run(turn, &job, claim, Outcome::Missed, reason),
            Plan::Force(targets) => self.force(turn, &job, claim, (!has_nodes).then_some(targets)),
            // `claim` has handled these cases.
            Plan::With { .. } | Plan::Asked(_) => return Err(Reject::NotDue(turn.stamp)),
            Plan::Wait { .. } => Rows { first: turn.next_id(), count: 0, fate: Fate::Waits },
            Plan::SkipAll { reason, .. } => turn.pass(&job, span, Outcome::Skipped, reason),
            Plan::MissAll { reason, .. } => turn.pass(&job, span, Outcome::Missed, reason),
        };
        if claim.trigger == Trigger::Manual && rerun_for.is_none() {
            self.join_newest(turn, &claim.job, rows);
        }
        Ok(rows)
    }

    /// As [`Self::admit_run`], but a scheduled time that later ones depend on waits for other runs,
    /// and one in a pause is skipped.
    fn admit_in_order(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        Claim { trigger, due, .. }: &Claim,
        rerun_for: Option<Wall>,
    ) -> Admission {
        // A pause that is shorter than a commit is over before the leader knows of it.
        if *trigger == Trigger::Schedule
            && self.level >= Level::SHORT_PAUSES
            && let Some(pause) = self.pauses().at(&job.spec, *due)
        {
            return Admission::Skip(Hold::Paused(pause.clone()));
        }
        let admission = self.admit_run(turn, job, rerun_for);
        if let Admission::Skip(hold @ Hold::EarlierRun { .. }) = &admission
            && *trigger == Trigger::Schedule
            && self.keeps_order(job)
        {
            return Admission::Wait(hold.clone());
        }
        admission
    }

    /// Creates a run in spite of pauses, limits and the concurrency policy, but not of quotas.
    /// Without `targets`, the leader places it later.
    fn force(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        claim: &Claim,
        targets: Option<&[Target]>,
    ) -> Rows {
        if let Some(hold) = AdmissionView::new(self, turn.stamp).quota(&job.spec) {
            return not_run(turn, job, claim, Outcome::Skipped, &hold.to_string());
        }
        let rows = match targets.filter(|_| !job.spec.is_workflow()) {
            None => self.open_waiting(turn, job, claim.trigger, claim.due, Cause::default()),
            Some(targets) => self.open_all(turn, job, claim, targets),
        };
        self.mark_forced(turn, rows)
    }

    fn mark_forced(&mut self, turn: &mut Turn, rows: Rows) -> Rows {
        for id in rows.ids() {
            if let Some(mut execution) = self.remove_open(turn, id) {
                Arc::make_mut(&mut execution).course.is_forced = true;
                self.store_open(execution);
            }
        }
        rows
    }

    fn open_all(&mut self, turn: &mut Turn, job: &Job, claim: &Claim, targets: &[Target]) -> Rows {
        debug_assert!(!job.spec.is_workflow(), "only the steps of a workflow get nodes");
        // The leader chose these nodes from an older state. If they cannot take the run now, it
        // waits and is placed again.
        if AdmissionView::new(self, turn.stamp).admit_on(&job.spec, targets).is_some() {
            return self.open_waiting(turn, job, claim.trigger, claim.due, Cause::default());
        }
        let open = self.runs.open_by_job().len_of(&job.spec.name);
        if open.saturating_add(targets.len()) > limit(Limit::OpenPerJob, OPEN_PER_JOB_MAX) {
            let reason = format!(
                "{open} executions are still open, with {} more there would be over \
                 {OPEN_PER_JOB_MAX}",
                targets.len()
            );
            return not_run(turn, job, claim, Outcome::Skipped, &reason);
        }
        let absent = self.absent_nodes(&job.spec, targets);
        let targets = &*absent.after(targets);
        let Ok(count @ 1..) = u32::try_from(targets.len()) else {
            return not_run(turn, job, claim, Outcome::Missed, "no node to run it on");
        };
        let ids: Vec<ExecutionId> = targets.iter().map(|_| turn.draw_id()).collect();
        let first = ids[0];
        for ((id, target), place) in ids.into_iter().zip(targets).zip(0..) {
            let mut execution = turn.new_row(job, id, claim.trigger, claim.due);
            execution.group = first;
            execution.course.in_turn = in_turn(job, place, targets);
            let starts = execution.course.in_turn.is_none()
                && self.has_room_for_new(target, job.spec.slots());
            self.assign(&mut execution, &job.spec, target, starts);
            execution.finished_at = None;
            self.spend_slots(&execution, first);
            self.store_open(Arc::new(execution));
        }
        self.note_absent(turn, first, &absent);
        self.runs.begin_group(first, count);
        self.capacity.begin_run(&job.spec, first, &[]);
        self.capacity.spend_start(&job.spec, job.spec.is_workflow(), turn.stamp, first);
        Rows { first, count, fate: Fate::Starts }
    }
}

/// Adds a record for a scheduled time at which the job does not run.
fn not_run(turn: &mut Turn, job: &Job, claim: &Claim, outcome: Outcome, reason: &str) -> Rows {
    debug_assert!(
        matches!(outcome, Outcome::Skipped | Outcome::Missed),
        "a time without a run is skipped or missed"
    );
    let first = turn.draw_id();
    let mut execution = turn.new_row(job, first, claim.trigger, claim.due);
    execution.outcome = outcome;
    execution.reason = head(reason, REASON_LEN_MAX).to_owned();
    turn.put_row(execution);
    Rows { first, count: 1, fate: Fate::Ends }
}
