//! Finds lost work in the records of a time, and tells whether a later run has taken it up.

use super::check::piece;
use crate::dispatch::repeats::recorded_round;
use crate::history::query::Page;
use crate::id::ExecutionId;
use crate::model::execution::{Execution, Outcome};
use crate::model::workflow_run::{ItemKey, Part, StepStatus, WorkflowRun};
use crate::time::Wall;
use crate::verdict::MissingPiece;
use crate::verdict::recorded::{TimeRecords, is_called};

/// Returns the lost work in one record of a run.
pub(super) fn lost_in(record: &Execution) -> Vec<MissingPiece> {
    match recorded_round(record) {
        Some(round) => lost_pieces(&round),
        None if record.outcome == Outcome::Lost => {
            vec![MissingPiece { lost: true, ..MissingPiece::default() }]
        }
        None => Vec::new(),
    }
}

/// Returns all lost work of a run that nobody has marked as done.
pub(super) fn lost_pieces(run: &WorkflowRun) -> Vec<MissingPiece> {
    let own = run.iter().filter(|it| !it.1.is_marked());
    let own = own.flat_map(|(step, it)| it.parts.iter().map(|part| (&step.name, part)));
    let all = own.chain(run.set_aside.iter().map(|(name, part)| (name, part)));
    all.flat_map(|(name, part)| lost_of(name, &part.item.as_ref().map(|it| (it.text(), 0)), part))
        .collect()
}

/// Returns the lost work of one part of a step.
pub(super) fn lost_of(step: &str, key: &ItemKey, part: &Part) -> Vec<MissingPiece> {
    let nodes = part.failed_on().filter(|it| it.1 && part.status != StepStatus::Succeeded);
    let called_run = part.called.map(|it| it.to_string());
    let lost = |(node, _)| MissingPiece {
        lost: true,
        called_run: called_run.clone(),
        ..piece(step, key, node)
    };
    nodes.map(lost).collect()
}

/// Returns a run with lost work that the record of a caller does not show: a user has started it
/// for the work of a called run, or it has tolerated the loss. A run that began afterwards has had
/// the consent.
pub(crate) fn lost_rerun_of_call(pages: &[Page], time: Wall) -> Option<ExecutionId> {
    let records = pages.iter().flat_map(|it| &it.rows).map(|it| &**it);
    let runs = Vec::from_iter(records.filter(|it| it.course.step.is_none() && it.time() == time));
    let first_call = runs.iter().filter(|it| is_called(it)).map(|it| it.id).min()?;
    let is_followed = |run: &Execution| {
        runs.iter().any(|other| match other.group == run.group {
            true => other.course.after == Some(run.id) && other.outcome == Outcome::Succeeded,
            false => {
                let calls = run.called_for().zip(other.called_for());
                other.id > run.id
                    && Some(other.claimed_at) >= run.finished_at
                    && calls.is_none_or(|(own, other)| own == other)
            }
        })
    };
    let is_hidden = |run: &Execution| match run.caller() {
        Some(_) => run.outcome == Outcome::Succeeded,
        None => run.is_rerun(),
    };
    let hidden = runs.iter().filter(|it| is_hidden(it) && it.id >= first_call);
    hidden.filter(|it| !lost_in(it).is_empty() && !is_followed(it)).map(|it| it.group).max()
}

/// Returns the lost work of the runs that are still open, or that do not count for their time, for
/// example because they have had newer defaults. A whole run may repeat that too.
pub(super) fn lost_beside(time: &TimeRecords) -> Vec<MissingPiece> {
    let is_beside = |it: &&Execution| {
        let is_run = it.course.step.is_none() && it.course.with.is_none();
        is_run && (it.outcome.is_open() || !time.account.counts(it))
    };
    time.records.iter().map(|it| &**it).filter(is_beside).flat_map(lost_in).collect()
}

/// Returns whether a run that counts for `time` has taken up the work of a `lost` record.
pub(super) fn is_made_up(time: &TimeRecords, lost: &Execution) -> bool {
    time.records.iter().any(|it| takes_up(it, lost) && time.account.counts(it))
}

/// Returns whether a record is the retry of a `lost` one, or is a mark or a run that has begun
/// after the loss, and so had the consent for it.
pub(super) fn takes_up(record: &Execution, lost: &Execution) -> bool {
    if record.group == lost.group {
        return record.is_retry() && record.course.after == Some(lost.id);
    }
    let has_done = match record.course.workflow {
        // The mark of a step needs no consent if it starts nothing.
        Some(_) => record.started_at.is_some() && record.mark().is_none(),
        None => record.outcome == Outcome::Succeeded,
    };
    let nodes = record.course.request.as_ref().map_or(&[][..], |it| &it.nodes);
    let has_node = nodes.is_empty() || lost.node.iter().any(|it| nodes.contains(&it.name));
    // A call is not checked against the runs of the job itself.
    let is_checked = !is_called(record) || is_called(lost);
    has_done
        && has_node
        && is_checked
        && Some(record.started_at.unwrap_or(record.claimed_at)) >= lost.finished_at
}

/// Returns whether a further round of `other` was at work after `run` was created.
pub(super) fn has_round_after(other: &Execution, run: &Execution) -> bool {
    !other.earlier_rounds().is_empty() && other.finished_at.is_none_or(|end| end > run.claimed_at)
}

/// Returns whether `other` has lost work, and no client has begun a round of `run` since, which
/// would have needed the consent for that.
pub(super) fn has_unchecked_loss(time: &TimeRecords, run: &Execution, other: &Execution) -> bool {
    let is_later = |it: &Execution| {
        let is_by_client = !it.earlier_rounds().is_empty() && it.caller().is_none();
        it.group == run.group && is_by_client && it.started_at >= other.finished_at
    };
    !lost_in(other).is_empty() && !time.has_consent(is_later)
}
