//! How parts, steps and runs fail, and what the late result of a lost attempt changes.
//!
//! **Invariants**
//! - A part has one [`Failure`] for each of its nodes whose newest ended attempt has not succeeded.
//! - A late result corrects its own step. Steps that were decided meanwhile stay as they are, since
//!   a handler or the cleanup may have run. The next round continues behind it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Edition, Part, StepProgress, StepStatus, WorkflowRun};
use crate::id::{ExecutionId, NodeName};
use crate::model::options::steps::{Step, StepRunOn};
use crate::model::text_ends::{error_line, head, tail};
use crate::time::Wall;

/// The most bytes that a run keeps of the output of a failed step. Its execution has the rest.
const OUTPUT_KEPT_MAX: usize = 2_048;

/// A way not to succeed. Of several, the least one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FailureKind {
    /// The work was not done.
    Failed,
    /// The work may have been done.
    Lost,
    /// The work was stopped on purpose.
    Cancelled,
}

impl FailureKind {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Lost => "lost",
            Self::Cancelled => "cancelled",
        }
    }
}

/// An ended execution of a step.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// Its id.
    pub id: ExecutionId,
    /// The attempt of which it is the retry.
    pub after: Option<ExecutionId>,
    /// The first lost attempt before it, or else its own id.
    pub first_lost: ExecutionId,
    /// Its node, if it got one.
    pub node: Option<NodeName>,
    /// `None` if it has succeeded, or another attempt in its place.
    pub failure: Option<FailureKind>,
}

/// An attempt and its retries, of which none has succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Failure {
    newest: ExecutionId,
    first_lost: ExecutionId,
    /// The attempt that has given `kind`.
    decisive: ExecutionId,
    kind: FailureKind,
    /// The node of the first attempt.
    pub(super) node: Option<NodeName>,
}

impl Failure {
    /// Returns the loss of an attempt that only a lost cluster would know.
    pub(super) fn without_record() -> Self {
        let (id, kind) = (ExecutionId::default(), FailureKind::Lost);
        Self { newest: id, first_lost: id, decisive: id, kind, node: None }
    }
}

/// What the first failed part of a step has left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedOutput {
    part: usize,
    /// The exit code of its process.
    pub exit_code: Option<i32>,
    /// The end of its output, with the line that names the error.
    pub text: String,
}

impl Part {
    /// Returns the nodes on which it has not succeeded, and for each whether the work was lost.
    #[doc(hidden)]
    pub fn failed_on(&self) -> impl Iterator<Item = (Option<&NodeName>, bool)> {
        self.failures.iter().map(|it| (it.node.as_ref(), it.kind == FailureKind::Lost))
    }

    /// Returns whether it has failed, but may have had its effect.
    #[doc(hidden)]
    pub fn is_lost(&self) -> bool {
        self.status == StepStatus::Failed && self.failed_on().any(|it| it.1)
    }
}

impl StepProgress {
    /// Returns whether it has failed, but a part may have had its effect.
    #[doc(hidden)]
    pub fn is_lost(&self) -> bool {
        self.status == StepStatus::Failed && self.parts.iter().any(Part::is_lost)
    }
}

/// Queries.
impl WorkflowRun {
    /// Returns whether a new run could repeat work that this one or its called runs have done.
    #[doc(hidden)]
    pub fn has_work_to_keep(&self) -> bool {
        let is_begun = |part: &Part| !part.results.is_empty() || part.called.is_some();
        let has_work = |it: &Arc<StepProgress>| {
            it.status == StepStatus::Succeeded || it.parts.iter().any(is_begun)
        };
        self.steps.iter().any(has_work) || !self.set_aside.is_empty()
    }

    /// Returns the nodes on which the steps have failed that make the run fail.
    #[doc(hidden)]
    pub fn failed_nodes(&self) -> impl Iterator<Item = &NodeName> {
        let parts = self.failures().flat_map(|(_, it)| &it.parts);
        parts.flat_map(|part| &part.failures).filter_map(|it| it.node.as_ref())
    }

    /// Returns the failed steps with a lost execution, which may have had its effect.
    #[doc(hidden)]
    pub fn lost_steps(&self) -> impl Iterator<Item = &Step> {
        let is_lost = |part: &Part| part.failures.iter().any(|it| it.kind == FailureKind::Lost);
        let open = self.iter().filter(|(_, it)| it.status != StepStatus::Succeeded);
        open.filter(move |(_, it)| it.parts.iter().any(is_lost)).map(|(step, _)| step)
    }

    /// Returns the first step that makes the run fail and has left an output or an exit code.
    #[doc(hidden)]
    pub fn failed_output(&self) -> Option<(&Step, &FailedOutput)> {
        self.failures().find_map(|(step, it)| Some((step, it.output.as_deref()?)))
    }

    /// Returns how and why a run whose steps have ended has not succeeded.
    #[doc(hidden)]
    pub fn failure(&self) -> Option<(FailureKind, String)> {
        let failure = self.failure_of_steps()?;
        Some(if self.has_timed_out { self.after_timeout(failure) } else { failure })
    }

    fn failure_of_steps(&self) -> Option<(FailureKind, String)> {
        let kinds =
            self.failures().map(|(step, it)| (self.kind_of(step, it), &step.name, &it.reason));
        if let Some((kind, name, why)) = kinds.min_by_key(|(kind, ..)| *kind) {
            let what = match (kind, self.failures().count() - 1) {
                (FailureKind::Failed, 0) => "has failed".to_owned(),
                (FailureKind::Lost, 0) => "was lost".to_owned(),
                (FailureKind::Cancelled, 0) => "was cancelled".to_owned(),
                (_, more) => format!("and {more} more have failed"),
            };
            return Some((kind, format!("step {name} {what}: {why}")));
        }
        if self.is_cut_short(|_| true) {
            return Some((FailureKind::Cancelled, String::new()));
        }
        if let Some((step, it)) = self.lost_in_stop().next() {
            return Some((
                FailureKind::Lost,
                format!("step {} was lost: {}", step.name, it.reason),
            ));
        }
        if let Some((handler, _)) = self.rolled_back_by.and_then(|at| self.step(at)) {
            let why = format!("step {} has undone a part of the run: repeat it", handler.name);
            return Some((FailureKind::Failed, why));
        }
        // Blocked steps remain after a late success, and in a repeat from another step.
        let (step, _) = self.iter().find(|(_, it)| it.status == StepStatus::Blocked)?;
        let why = format!("step {} has not run: repeat the run from that step", step.name);
        Some((FailureKind::Failed, why))
    }

    /// Returns the lost steps of a stopped run. They count even if they may fail, because only
    /// their nodes know whether the stop has ended them.
    pub(super) fn lost_in_stop(&self) -> impl Iterator<Item = (&Step, &StepProgress)> {
        let failed =
            self.iter().filter(|it| self.is_stopped() && it.1.status == StepStatus::Failed);
        failed.filter(|(step, it)| self.kind_of(step, it) == FailureKind::Lost)
    }

    /// Returns whether the run was stopped before all of these steps had done their work.
    pub(super) fn is_cut_short(&self, counts: impl Fn(&Step) -> bool) -> bool {
        let is_cut = |(step, it): (&Step, &StepProgress)| {
            let is_stopped =
                it.status == StepStatus::Failed && self.kind_of(step, it) == FailureKind::Cancelled;
            counts(step) && (is_stopped || it.status == StepStatus::Blocked)
        };
        self.is_stopped() && (self.edition == Edition::Level9 || self.iter().any(is_cut))
    }

    /// Returns how a step has failed. Without an execution, it is a victim of the cancel, if any.
    fn kind_of(&self, step: &Step, progress: &StepProgress) -> FailureKind {
        let unrun = if self.is_stopped() { FailureKind::Cancelled } else { FailureKind::Failed };
        let failures = progress.parts.iter().flat_map(|part| &part.failures);
        let kinds = failures.map(|it| it.kind);
        if step.may_fail && self.is_stopped() {
            // The tolerated failure of one item or node must not hide what became of the others.
            let reason = self.stop_reason();
            let left_out = progress.parts.iter().any(|it| it.reason == reason).then_some(unrun);
            let others = kinds.clone().filter(|kind| *kind != FailureKind::Failed);
            if let Some(kind) = others.chain(left_out).min() {
                return kind;
            }
        }
        kinds.min().unwrap_or(unrun)
    }

    /// Returns the part that still lacks the work of a lost attempt. That attempt can be of an
    /// earlier round, as long as the part has not begun again.
    #[doc(hidden)]
    pub fn part_that_lacks(
        &self,
        (step, part): (&str, usize),
        first_lost: ExecutionId,
    ) -> Option<(usize, usize)> {
        let at = self.definition.find(step).ok()?;
        let progress = self.steps.get(at).filter(|it| it.mark.is_none())?;
        let failures = &progress.parts.get(part)?.failures;
        failures.iter().any(|it| it.first_lost == first_lost).then_some((at, part))
    }
}

/// Reports about attempts.
impl WorkflowRun {
    /// Notes how an attempt of an active part has ended.
    #[doc(hidden)]
    pub fn on_attempt(&mut self, part: (usize, usize), attempt: &Attempt) {
        if self.edition == Edition::Level9 {
            return;
        }
        let Some(Part { failures, .. }) = self.part_mut(part) else { return };
        let before = failures.iter().position(|it| Some(it.newest) == attempt.after);
        let before = before.map(|at| failures.remove(at));
        let Some(kind) = attempt.failure else { return };
        let (newest, first_lost, node) = (attempt.id, attempt.first_lost, attempt.node.clone());
        let own = Failure { newest, first_lost, decisive: newest, kind, node };
        // A retry that got no node does not tell what a lost attempt has done.
        let tells_nothing = own.node.is_none() && kind == FailureKind::Failed;
        failures.push(match before {
            Some(it) if tells_nothing && it.kind == FailureKind::Lost => Failure { newest, ..it },
            Some(it) => Failure { node: it.node, ..own },
            None => own,
        });
    }

    /// Keeps the end of the output with which a part has failed for good.
    #[doc(hidden)]
    pub fn on_output(&mut self, (at, part): (usize, usize), exit_code: Option<i32>, output: &str) {
        let Some(progress) = self.steps.get_mut(at) else { return };
        let is_first = progress.output.as_ref().is_none_or(|it| part < it.part);
        let is_empty = output.is_empty() && exit_code.is_none();
        if self.edition == Edition::Level9 || !is_first || is_empty {
            return;
        }
        let end = tail(output, OUTPUT_KEPT_MAX);
        let text = match error_line(output) {
            Some(line) if error_line(end).as_ref() != Some(&line) => {
                let half = OUTPUT_KEPT_MAX / 2;
                format!("{}\n[...]\n{}", head(&line, half), tail(end, half))
            }
            Some(_) | None => end.to_owned(),
        };
        Arc::make_mut(progress).output = Some(Box::new(FailedOutput { part, exit_code, text }));
    }

    /// Replaces the loss of an attempt by its real result. `reason` is that of a failure.
    #[doc(hidden)]
    pub fn on_late_result(
        &mut self,
        place: (usize, usize),
        (attempt, reason): (&Attempt, &str),
        now: Wall,
    ) {
        let Some(part) = self.part_mut(place) else { return };
        let (before, at) = (part.status, place.0);
        if let Some(kind) = attempt.failure {
            let lost = part.failures.iter_mut().find(|it| it.decisive == attempt.id);
            let Some(lost) = lost else { return };
            lost.kind = kind;
            if before == StepStatus::Failed {
                part.reason.clear();
                self.on_failure(place, reason);
            }
        } else {
            for done in part.failures.extract_if(.., |it| it.first_lost == attempt.first_lost) {
                part.only_on.retain(|node| Some(node) != done.node.as_ref());
            }
            if before != StepStatus::Active && part.failures.is_empty() {
                self.on_ended(place, true);
            }
        }
        if (before, self.steps[at].status) != (StepStatus::Failed, StepStatus::Failed) {
            return;
        }
        Arc::make_mut(&mut self.steps[at]).end(now);
        if self.steps[at].status == StepStatus::Succeeded {
            self.rolled_back_by = self.rolled_back_by.or(self.rollback_after(at));
        }
    }

    /// Returns a handler that has begun to undo steps after the failure of the step at `failed`.
    fn rollback_after(&self, failed: usize) -> Option<usize> {
        self.iter().enumerate().position(|(at, (step, progress))| {
            step.run_on == StepRunOn::Failure
                && !step.undoes.is_empty()
                && !progress.parts.is_empty()
                && self.definition.before(at).contains(&failed)
        })
    }
}
