//! Whether a missing record shows that a child job has not run: [`Uncovered`].

use std::fmt;
use std::sync::Arc;

use super::check::Repetition;
use super::past::Past;
use super::terms::Terms;
use super::work::Work;
use crate::id::{ExecutionId, JobName};
use crate::model::execution::Execution;
use crate::time::Wall;

/// A child job whose history may not cover a time.
#[derive(Clone, Copy)]
pub(super) struct Uncovered<'a> {
    pub(super) job: &'a JobName,
    /// Whether the client must not see its name.
    pub(super) is_hidden: bool,
    pub(super) why: &'static str,
}

impl fmt::Display for Uncovered<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_hidden {
            write!(f, "a child job that is hidden from your role")?;
        } else {
            write!(f, "its child job {}", self.job)?;
        }
        write!(f, " may have run, because {}", self.why)
    }
}

impl Past {
    /// Returns the warning about the children that follow a time without any record.
    ///
    /// # Errors
    /// If one of them follows only with a consent that the terms lack.
    pub(crate) fn check_unrecorded(
        &self,
        time: Wall,
        terms: &Terms,
    ) -> Result<Option<String>, String> {
        let mut work = Work::default();
        self.check_cleared(&mut work, (time, None), std::iter::empty(), terms);
        match work.refused_repeats() {
            Some(why) => Err(why),
            None => Ok(work.repeats.pop().map(|it| it.reason).or(work.warning)),
        }
    }

    /// Asks for consent if a child would follow whose history may not cover a time with `records`.
    /// A time before the whole history only gets a warning, because it may never have run.
    pub(super) fn check_cleared<'a>(
        &self,
        work: &mut Work,
        at @ (time, _): (Wall, Option<ExecutionId>),
        records: impl Iterator<Item = &'a Arc<Execution>>,
        terms: &Terms,
    ) {
        if work.request().is_without_children {
            return;
        }
        let follows = |it: &Uncovered<'_>| !work.spared().contains(it.job);
        match self.uncovered(at, records).find(follows) {
            Some(child) => work.add_repeat(Repetition::of_run(child.to_string()), terms),
            None => work.warning = self.younger_than(time).find(follows).map(|it| it.to_string()),
        }
    }

    /// Returns the children that may have lost records of a time since its parent has run it. The
    /// parent has `records`, and the state may have `recalled` its regular run.
    pub(super) fn uncovered<'a, I: Iterator<Item = &'a Arc<Execution>>>(
        &self,
        (time, recalled): (Wall, Option<ExecutionId>),
        records: I,
    ) -> impl Iterator<Item = Uncovered<'_>> + use<'_, I> {
        let first = records.min_by_key(|it| (it.claimed_at, it.id));
        let first = recalled.map(|run| (time, run)).or(first.map(|it| (it.claimed_at, it.group)));
        let trimmed = first.into_iter().flat_map(move |it| self.trimmed_children(time, it.0));
        self.cleared.at(time, first).chain(trimmed)
    }

    /// Returns the children whose history begins after a time.
    pub(super) fn younger_than(&self, time: Wall) -> impl Iterator<Item = Uncovered<'_>> {
        self.trimmed_children(time, time)
    }

    /// Returns the children of which the limits may have deleted a record from `first` for `time`.
    fn trimmed_children(&self, time: Wall, first: Wall) -> impl Iterator<Item = Uncovered<'_>> {
        let seen = self.trimmed.at(time, first).map(|job| (job, false));
        let all = seen.chain(self.hidden.trimmed.at(time, first).map(|job| (job, true)));
        let why = "its history no longer reaches back that far";
        all.map(move |(job, is_hidden)| Uncovered { job, is_hidden, why })
    }
}
