//! The nodes, steps and values of the run that does the missing work of one time: [`Work`].

use std::collections::BTreeSet;
use std::sync::Arc;

use super::check::{Findings, Repetition, Start};
use super::former_days::precedes_parents;
use super::losses::lost_beside;
use super::terms::Terms;
use crate::dispatch::repeats::{self, RepeatError, Version};
use crate::dispatch::run_times::recorded_zone;
use crate::dispatch::timing::local_text;
use crate::id::{JobName, NodeName};
use crate::model::execution::{Execution, Outcome};
use crate::model::job::{Job, JobSpec};
use crate::model::node_tags::node_count;
use crate::model::options::RetryOn;
use crate::model::rerun::PlannedRun;
use crate::model::run_details::RunRequest;
use crate::model::workflow_run::{RepeatFrom, StepStatus, WorkflowRun};
use crate::state::State;
use crate::state::level::Level;
use crate::state::run_command::{Repeat, Rest};
use crate::verdict::recorded::TimeRecords;
use crate::verdict::{Missing, MissingPiece};

/// The missing work of one time, divided into what runs and what does not.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Work {
    /// The run, if there are `pieces`.
    pub rest: Rest,
    /// The pieces that it does.
    pub pieces: Vec<MissingPiece>,
    /// The pieces that need the consent of the user.
    pub lost: Vec<MissingPiece>,
    /// The finished pieces that it does again.
    pub repeats: Vec<Repetition>,
    /// Names a child that follows although its history does not reach back to the time, or one
    /// that cannot follow.
    #[doc(hidden)]
    pub warning: Option<String>,
    /// Whether some of these need a consent that the user has not given, so that nothing runs.
    lacks_consent: bool,
    /// The pieces whose nodes cannot run the job.
    pub(crate) absent: Vec<MissingPiece>,
    is_partial: bool,
    /// Whether it repeats a time that is done, which cannot be marked.
    is_repetition: bool,
}

impl Work {
    pub(crate) const ABSENT: &str = "the node is gone, drained, or does not match the job any more";
    pub(crate) const LOST: &str =
        "lost, and may have had its effect; check it, then add --lost or mark it as done";

    /// Returns the missing work of a time that has no active run.
    pub(crate) fn of(
        state: &State,
        job: &Job,
        time: &TimeRecords,
        terms: &Terms,
    ) -> Result<Self, RepeatError> {
        let mut work = Self::default();
        match time.last_run().and_then(|it| Some((it, it.course.workflow.as_ref()?))) {
            Some((last, round)) => {
                let continues = (job.spec.is_workflow() || terms.version != Some(Version::Current))
                    && (round.has_work_to_keep() || !terms.may_begin_anew);
                let next =
                    continues.then(|| repeats::plan(state, last, &terms.from, terms.version));
                work.rest.round = next.transpose()?;
                work.add_steps(state, job, round);
            }
            None => work.add_nodes(state, job, time, terms),
        }
        work.check(state, job, time, terms);
        if time.account.last_run().is_none()
            && let Some(later) = state.replacement_of(job, time.account.time)
        {
            let later = local_text(state, &job.spec, later);
            let reason = format!("the run for {later} takes its place, by the window of @after");
            work.add_repeat(Repetition::of_run(reason), terms);
        } else if time.records.is_empty()
            && state.past_times_of(&job.spec.name).contains(&time.account.time)
            && !state.may_have_run(job, time)
        {
            let reason = "the job has run for this time, although its history does not show it";
            work.add_repeat(Repetition::of_run(reason.to_owned()), terms);
        }
        let (request, declared) = (&mut work.rest.request, &job.spec.rules().params);
        if work.rest.round.is_none() {
            let mut params = time.account.params.clone();
            params.retain(|name, _| declared.get(name).is_ok());
            request.params = declared.of_run(&params).map_err(RepeatError::Impossible)?;
        }
        request.time = Some(time.account.time);
        request.called_for = time.last_run().and_then(Execution::called_for);
        work.rest.set_inputs(time.inputs().unwrap_or_default());
        work.keep_date(state, job, time);
        if state.level() >= Level::MISSING_WORK {
            work.rest.read_at = state.applied();
            work.request().spares_lost = !terms.includes_lost;
        }
        work.request().allows_repeats =
            terms.allows_repeats && state.level() >= Level::RECORDED_WORK;
        Ok(work)
    }

    /// Returns a new run with all work of a time, which the user has asked for.
    pub(crate) fn whole(state: &State, job: &Job, time: &TimeRecords, terms: &Terms) -> Self {
        let mut work = Self { pieces: vec![MissingPiece::default()], ..Self::default() };
        work.rest.request.time = Some(time.account.time);
        work.rest.request.called_for = time.last_run().and_then(Execution::called_for);
        work.is_repetition = time.account.verdict().is_success();
        work.keep_date(state, job, time);
        work.check(state, job, time, &Terms { from: RepeatFrom::Start, ..terms.clone() });
        work.add_lost(lost_beside(time), terms);
        work
    }

    /// Gives the run the time zone of the first run for its time.
    fn keep_date(&mut self, state: &State, job: &Job, time: &TimeRecords) {
        let first = time.records.iter().filter(|it| it.span.is_none()).min_by_key(|it| it.id);
        if let Some(first) = first.filter(|_| state.level() >= Level::RECORDED_WORK)
            && let Some(zone) = recorded_zone(state, job, first)
        {
            zone.name().clone_into(&mut self.rest.request.zone);
        }
    }

    /// Compares the planned run with the records. Its pieces start together, so one that lacks its
    /// consent keeps all from running.
    pub(super) fn check(&mut self, state: &State, job: &Job, time: &TimeRecords, terms: &Terms) {
        let start = match (&self.rest.round, time.last_run(), &self.rest.request.nodes[..]) {
            _ if self.pieces.is_empty() => return,
            (Some(next), Some(last), _) => Start::Round(&next.round, last),
            (_, _, []) => Start::Whole,
            (_, _, nodes) => Start::Nodes(nodes),
        };
        let Findings { lost, repeats } = Findings::of(time, start, &terms.from);
        // A whole run has the consent to repeat a success.
        let is_whole = terms.from == RepeatFrom::Start;
        let may_be_done = !is_whole && time.account.may_lack_success();
        let has_rival =
            !(is_whole && time.account.verdict().is_success()) && time.has_newer_run_in_doubt();
        if lost.is_empty() && (may_be_done || has_rival || state.may_have_run(job, time)) {
            self.doubt(terms);
        }
        repeats.into_iter().for_each(|it| self.add_repeat(it, terms));
        self.add_lost(lost, terms);
    }

    /// Asks for consent if a success for this time may lie in a gap of the history. The leader does
    /// not check that for a called job: the plan of its caller has done so.
    pub(crate) fn check_damage(&mut self, job: &Job, time: &TimeRecords, terms: &Terms) {
        if time.may_be_damaged(job) {
            let reason = "a success may lie in the gap that damage has left in the history";
            self.add_repeat(Repetition::of_run(reason.to_owned()), terms);
        }
    }

    /// Asks for consent if a child may have done the day of a time that it has not begun.
    pub(crate) fn check_own_day(
        &mut self,
        (state, job): (&State, &Job),
        time: &TimeRecords,
        terms: &Terms,
    ) {
        let has_begun = time.records.iter().any(|it| it.outcome != Outcome::Skipped);
        if !has_begun && precedes_parents(state, job, time.account.time) {
            let reason = "the job had its own schedule then, and may have run on that day";
            self.add_repeat(Repetition::of_run(reason.to_owned()), terms);
        }
    }

    /// Lets all its pieces count as lost.
    pub(super) fn doubt(&mut self, terms: &Terms) {
        let lost = self.pieces.iter().map(|it| MissingPiece { lost: true, ..it.clone() });
        self.add_lost(lost.collect(), terms);
    }

    pub(super) fn add_repeat(&mut self, repeat: Repetition, terms: &Terms) {
        self.lacks_consent |= repeat.needs_consent && !terms.allows_repeats;
        self.repeats.push(repeat);
    }

    fn add_lost(&mut self, lost: Vec<MissingPiece>, terms: &Terms) {
        if !lost.is_empty() && !terms.includes_lost {
            self.lost.extend(lost);
            self.pieces.clear();
        }
    }

    /// A step that has succeeded on some nodes is bound to the others, also after an edit of its
    /// tags. `last` is the round before the edit.
    fn add_steps(&mut self, state: &State, job: &Job, last: &WorkflowRun) {
        let Some(Repeat { round: next, .. }) = &self.rest.round else {
            return self.pieces.push(MissingPiece::default());
        };
        for (step, progress) in next.iter().filter(|it| it.1.status == StepStatus::Pending) {
            let tags = next.placement_of(step).0;
            let old = last.named(&step.name).map(|it| last.placement_of(it.1).0);
            if step.same_node_as.is_some() || old.as_ref() == Some(&tags) {
                continue;
            }
            let spec = JobSpec { tags, ..JobSpec::clone(&job.spec) };
            let can_run =
                |node: &NodeName| state.known_node(node).is_some_and(|it| state.can_run(it, &spec));
            let nodes = progress.parts.iter().flat_map(|it| it.missing_nodes());
            self.absent.extend(nodes.filter(|it| !can_run(it)).map(|node| MissingPiece {
                step: Some(step.name.clone()),
                node: Some(node.to_string()),
                ..MissingPiece::default()
            }));
        }
        if self.absent.is_empty() {
            self.pieces = MissingPiece::of_steps(next, |it| it == StepStatus::Pending);
            // After an edit, a step can be pending although all its items are done.
            let is_done = |it: &MissingPiece| {
                let parts =
                    it.step.as_ref().and_then(|name| next.named(name)).map(|it| &it.2.parts);
                parts.is_some_and(|it| {
                    !it.is_empty() && it.iter().all(|it| it.status == StepStatus::Succeeded)
                })
            };
            if !self.pieces.iter().all(is_done) {
                self.pieces.retain(|it| !is_done(it));
            }
        }
    }

    fn add_nodes(&mut self, state: &State, job: &Job, time: &TimeRecords, terms: &Terms) {
        let whole = || vec![Missing { node: None, is_lost: true }];
        let missing = missing_nodes(job, time).unwrap_or_else(whole);
        let keeps = time.account.has_work_to_keep();
        let is_selected = |it: &Missing| {
            terms.nodes.is_empty() || it.node.as_ref().is_some_and(|it| terms.nodes.contains(it))
        };
        // A job for a number of nodes gets new ones, unless these could repeat work.
        let is_bound = keeps
            || !missing.iter().all(is_selected)
            || (node_count(&job.spec.tags).is_none() && !terms.may_begin_anew);
        if !is_bound || job.spec.is_workflow() || missing.iter().any(|it| it.node.is_none()) {
            let lost = missing.iter().any(|it| it.is_lost || (keeps && it.node.is_none()));
            let list = if lost && !terms.includes_lost { &mut self.lost } else { &mut self.pieces };
            return list.push(MissingPiece { lost, ..MissingPiece::default() });
        }
        for it in missing.iter().filter(|it| is_selected(it)) {
            let node = it.node.as_ref().and_then(|name| state.known_node(name));
            let list = if it.is_lost && !terms.includes_lost {
                &mut self.lost
            } else if node.is_some_and(|it| it.drain.is_none() && state.can_run(it, &job.spec)) {
                self.rest.request.nodes.extend(it.node.clone());
                &mut self.pieces
            } else {
                &mut self.absent
            };
            list.push(MissingPiece::of_node(it));
        }
        self.is_partial = self.pieces.len() < missing.len();
    }

    /// Returns the request that the run gets: a round takes it from the record that it continues.
    pub(super) fn request(&mut self) -> &mut RunRequest {
        match &mut self.rest.round {
            Some(it) => {
                Arc::make_mut(Arc::make_mut(&mut it.record).course.request.get_or_insert_default())
            }
            None => &mut self.rest.request,
        }
    }

    /// Returns the jobs after this one that do not follow the run.
    pub fn spared(&self) -> &[JobName] {
        let of_round = self.rest.round.as_ref().and_then(|it| it.record.course.request.as_deref());
        &of_round.unwrap_or(&self.rest.request).spared
    }

    /// Returns whether the run needs something from the records of its time: its date, or its call.
    pub(crate) fn has_origin(&self) -> bool {
        !self.rest.request.zone.is_empty() || self.rest.request.called_for.is_some()
    }

    /// Returns whether the run leaves out work that is done.
    pub fn keeps_work(&self) -> bool {
        self.rest.round.is_some() || !self.rest.request.nodes.is_empty()
    }

    /// Returns the work if its run leaves nothing missing.
    ///
    /// # Errors
    /// Otherwise, with the pieces that cannot run.
    pub fn complete(self) -> Result<Self, RepeatError> {
        let [lost, absent] = [&self.lost, &self.absent].map(|it| MissingPiece::describe(it));
        Err(RepeatError::Impossible(if !lost.is_empty() && self.is_repetition {
            format!("{lost}: lost, and may have had its effect; check it, then add --lost")
        } else if !lost.is_empty() {
            format!("{lost}: {}", Self::LOST)
        } else if !absent.is_empty() {
            format!("{absent}: {}", Self::ABSENT)
        } else if let Some(why) = self.refused_repeats() {
            why
        } else {
            return Ok(self);
        }))
    }

    /// Returns the refusal if finished work would run again without consent.
    pub fn refused_repeats(&self) -> Option<String> {
        let refused = Repetition::describe(self.repeats.iter().filter(|it| it.needs_consent));
        let advice = "if that does no harm, add --allow-repeats";
        self.lacks_consent.then(|| format!("finished work would run again: {refused}; {advice}"))
    }

    /// Returns the run in the form in which it waits for its turn.
    pub(crate) fn planned(self) -> PlannedRun {
        let mut run = PlannedRun::default();
        (run.request, run.is_partial) = (self.rest.request, self.is_partial);
        run.round = self.rest.round.map(|it| (it.record, it.round));
        run
    }
}

/// Returns the missing work of a job without steps; `None` if no record tells whose work it is.
fn missing_nodes(job: &Job, time: &TimeRecords) -> Option<Vec<Missing>> {
    let missing = time.account.missing();
    if lacks_first_node(job, time, &missing) || lacks_nodes(time) {
        return None;
    }
    let had_one_node = node_count(&job.spec.tags) == Some(1)
        && time.records.iter().all(|it| it.revision == job.revision);
    // The limits of the history may have deleted other failures of the run.
    (missing.is_empty() || had_one_node || !time.account.may_lack_nodes()).then_some(missing)
}

/// Returns whether `job clear-history` has deleted the results of some nodes of the last run, while
/// that went on with others.
fn lacks_nodes(time: &TimeRecords) -> bool {
    let last = time.account.last_run().filter(|it| !time.account.recalls(*it));
    time.records.iter().any(|it| Some(it.group) == last && it.course.lacks_other_nodes)
}

/// Returns whether the `missing` work may be that of other nodes: the history has deleted the
/// attempt before a retry, and nothing shows that both had the same node.
fn lacks_first_node(job: &Job, time: &TimeRecords, missing: &[Missing]) -> bool {
    let kept = BTreeSet::from_iter(time.records.iter().map(|it| it.id));
    let nodes = BTreeSet::from_iter(missing.iter().flat_map(|it| &it.node));
    let has_stayed = |retry: &Execution| {
        retry.revision == job.revision
            && job.spec.rules().retry.on == RetryOn::Same
            && retry.course.prefers.is_none()
            && retry.course.recovery.is_none()
    };
    let retries = time.records.iter().filter(|it| it.is_retry() && time.account.counts(it));
    retries
        .filter(|it| !time.account.recalls(it.group))
        .filter(|it| !has_stayed(it) && it.course.after.is_some_and(|id| !kept.contains(&id)))
        .any(|it| it.node.as_ref().map_or(!nodes.is_empty(), |node| nodes.contains(&node.name)))
}
