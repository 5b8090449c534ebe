//! The runs that do the same work as the one that is rerun, and that its plan has not seen.
//!
//! `rerun ID` plans from one run and the later ones that count with it, and with `--all` or
//! `--from` from that run alone. This leaves out a later call of the same step, a run with other
//! defaults, and a further round of an earlier run.

use super::check::{Findings, Repetition};
use super::losses::{has_round_after, has_unchecked_loss, is_made_up};
use super::other_defaults::{may_have_defaults, other_work};
use super::terms::Terms;
use super::work::Work;
use crate::dispatch::repeats::RepeatError;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::workflow_run::RepeatFrom;
use crate::verdict::may_have_effect;
use crate::verdict::recorded::{TimeRecords, is_called};

/// A run that is rerun, with the records from which that was `planned`, and `all` for its time.
#[derive(Clone, Copy)]
pub(super) struct Rerun<'a> {
    pub(super) run: &'a Execution,
    pub(super) planned: &'a TimeRecords,
    pub(super) all: &'a TimeRecords,
}

impl<'a> Rerun<'a> {
    /// Returns the records of the rivals that were at work after this run was created.
    fn rivals(self, job: &Job) -> Vec<&'a Execution> {
        let Self { run, planned, all } = self;
        let counts = |it: &Execution| planned.account.counts(it);
        let mut rivals = Vec::from_iter(all.records.iter().map(|it| &**it));
        if is_for_call(run) {
            // Records from before level 12 have only their values.
            let is_same_call = |it: &Execution| match run.called_for().zip(it.called_for()) {
                Some((own, other)) => own == other,
                None => counts(it),
            };
            rivals.retain(|it| is_for_call(it) && is_same_call(it));
        } else {
            rivals.retain(|it| !is_for_call(it) && counts(it));
            if may_have_defaults(job, all, run) {
                let others = other_work(all).map(|it| &**it);
                rivals.extend(others.filter(|it| !counts(it) && may_have_defaults(job, all, it)));
            }
        }
        rivals.retain(|it| {
            let is_seen = counts(it) && planned.records.iter().any(|own| own.id == it.id);
            it.group != run.group && !is_seen && (it.group > run.group || has_round_after(it, run))
        });
        rivals
    }

    /// Returns whether the lost work of a rival still needs the consent of the user.
    fn has_lost_work_of(self, rival: &Execution) -> bool {
        let is_done = !is_for_call(self.run)
            && self.all.account.verdict().is_success()
            && is_made_up(self.all, rival);
        !is_done && has_unchecked_loss(self.planned, self.run, rival)
    }

    /// Returns why all the work of the run may be that of a rival.
    fn replacement(self, rival: &Execution) -> Option<String> {
        let (run, id, counts) = (self.run, rival.group, self.planned.account.counts(rival));
        if !is_for_call(run) {
            let first = id.min(run.group);
            return (!counts).then(|| {
                format!("the record cannot tell whether run {first} had the defaults of its day")
            });
        }
        // A rerun without steps is a new run, which also counts for a later call with its values.
        let has_steps = run.course.workflow.is_some() || rival.course.workflow.is_some();
        let has_work = may_have_effect(rival) && rival.outcome != Outcome::Lost;
        let has =
            if run.called_for().and(rival.called_for()).is_some() { "has" } else { "may have" };
        (id > run.group && (!counts || has_steps || has_work))
            .then(|| format!("run {id} {has} taken its place, as a later call of its step"))
    }
}

/// Returns whether a step has called the run, or it does the work of a called one.
fn is_for_call(run: &Execution) -> bool {
    is_called(run) || run.called_for().is_some()
}

impl Work {
    /// As [`Self::check_rivals`], for a plan that has seen all runs that count for `time`.
    pub(crate) fn check_rivals_of_time(
        &mut self,
        job: &Job,
        time: &TimeRecords,
        terms: &Terms,
    ) -> Result<(), RepeatError> {
        let first = time.records.iter().find(|it| time.account.counts(it) && !is_for_call(it));
        let rerun = first.map(|run| Rerun { run, planned: time, all: time });
        rerun.map_or(Ok(()), |rerun| self.check_rivals(job, rerun, terms))
    }

    /// Asks for consent if a rival has done or lost some of this work.
    ///
    /// # Errors
    /// If a rival has not ended, and so can still do either.
    pub(super) fn check_rivals(
        &mut self,
        job: &Job,
        rerun: Rerun<'_>,
        terms: &Terms,
    ) -> Result<(), RepeatError> {
        if rerun.run.is_for_now() {
            return Ok(());
        }
        let (rivals, insists) = (rerun.rivals(job), terms.insists());
        if rivals.iter().any(|it| it.outcome.is_open()) && !(insists && terms.includes_lost) {
            return Err(RepeatError::Active);
        }
        let replaced = rivals.iter().rev().find_map(|it| rerun.replacement(it));
        let repeats = match (replaced.filter(|_| !insists), &self.rest.round) {
            _ if self.pieces.is_empty() || terms.from == RepeatFrom::Start => Vec::new(),
            (Some(reason), _) => vec![Repetition::of_run(reason)],
            (None, Some(next)) => Findings::beside(&next.round, &rivals, &terms.from).repeats,
            (None, None) => Vec::new(),
        };
        repeats.into_iter().for_each(|it| self.add_repeat(it, terms));
        if rivals.iter().any(|it| rerun.has_lost_work_of(it)) {
            self.doubt(terms);
        }
        Ok(())
    }
}
