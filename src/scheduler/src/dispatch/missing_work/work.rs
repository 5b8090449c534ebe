//! The nodes, steps and values of the run that does the missing work of one time: [`Work`].

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::dispatch::repeats::{self, RepeatError, Version};
use crate::id::{JobName, NodeName};
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::node_tags::node_count;
use crate::model::rerun::PlannedRun;
use crate::model::run_details::RunRequest;
use crate::model::workflow_run::{RepeatFrom, StepStatus};
use crate::state::State;
use crate::state::level::Level;
use crate::state::run_command::Rest;
use crate::verdict::recorded::TimeRecords;
use crate::verdict::{Missing, MissingPiece};

/// The choices of a user.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Terms {
    /// Whether work runs that was lost, and may have had its effect.
    pub includes_lost: bool,
    /// The steps that run although they have succeeded, or the one that counts as done.
    pub from: RepeatFrom,
    /// The definition for a workflow that was changed; `None` if the user has to be asked.
    pub version: Option<Version>,
    /// Only the work of these nodes, if there are any.
    pub(crate) nodes: Vec<NodeName>,
    /// Whether a time with nothing to keep gets a new run, on any nodes.
    pub(crate) may_begin_anew: bool,
}

impl Terms {
    /// Asks for all missing work, by the present definition of the job.
    pub fn new(includes_lost: bool) -> Self {
        let (from, version) = (RepeatFrom::Failures, Some(Version::Current));
        Self { includes_lost, from, version, nodes: Vec::new(), may_begin_anew: false }
    }
}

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
    /// The pieces whose nodes cannot run the job.
    pub(crate) absent: Vec<MissingPiece>,
    is_partial: bool,
}

impl Work {
    pub(crate) const ABSENT: &str = "the node is gone, drained, or does not match the job any more";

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
                work.add_steps(time, last, terms);
            }
            None => work.add_nodes(state, job, time, terms),
        }
        let (request, declared) = (&mut work.rest.request, &job.spec.rules().params);
        if work.rest.round.is_none() {
            let mut params = time.account.params.clone();
            params.retain(|name, _| declared.get(name).is_ok());
            request.params = declared.of_run(&params).map_err(RepeatError::Impossible)?;
        }
        let earlier = time.records.iter().filter_map(|it| it.course.request.as_ref());
        let inputs = earlier.map(|it| &it.inputs).rfind(|it| !it.is_empty());
        (request.time, request.inputs) =
            (Some(time.account.time), inputs.cloned().unwrap_or_default());
        if state.level() >= Level::MISSING_WORK {
            work.rest.read_at = state.applied();
            work.request().spares_lost = !terms.includes_lost;
        }
        Ok(work)
    }

    /// The steps of a run end together, so one that is lost keeps all from running.
    fn add_steps(&mut self, time: &TimeRecords, last: &Execution, terms: &Terms) {
        self.pieces = match &self.rest.round {
            Some(next) => MissingPiece::of_steps(&next.round, |it| it == StepStatus::Pending),
            None => vec![MissingPiece::default()],
        };
        if terms.includes_lost || terms.from != RepeatFrom::Failures {
            return;
        }
        self.lost = MissingPiece::of(&time.account, Some(last));
        // The records of 0.5.0 do not say which step was lost.
        if last.outcome != Outcome::Lost || self.lost.iter().any(|it| it.lost) {
            let steps = BTreeSet::from_iter(self.pieces.iter().map(|it| &it.step));
            self.lost.retain(|it| it.lost && (steps.contains(&it.step) || steps.contains(&None)));
        }
        if !self.lost.is_empty() {
            self.pieces.clear();
        }
    }

    fn add_nodes(&mut self, state: &State, job: &Job, time: &TimeRecords, terms: &Terms) {
        let (missing, keeps) = (time.account.missing(), time.account.has_work_to_keep());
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
        Err(RepeatError::Impossible(if !lost.is_empty() {
            let advice = "check it, then add --lost or mark it as done";
            format!("{lost}: lost, and may have had its effect; {advice}")
        } else if !absent.is_empty() {
            format!("{absent}: {}", Self::ABSENT)
        } else {
            return Ok(self);
        }))
    }

    /// Returns the run in the form in which it waits for its turn.
    pub(crate) fn planned(self) -> PlannedRun {
        let mut run = PlannedRun::default();
        (run.request, run.is_partial) = (self.rest.request, self.is_partial);
        run.round = self.rest.round.map(|it| (it.record, it.round));
        run
    }
}
