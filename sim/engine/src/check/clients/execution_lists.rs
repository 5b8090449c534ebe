//! The checker `lists of executions`: a list that a client gets is the one after some log entry,
//! and not older than what clients knew when it was requested.
//!
//! An answer does not name its entry. So it is compared with the list after each entry that changed
//! it since: one of these has to be equal, with the same order.
//!
//! **Left out on purpose**
//! - The order by start or end, and the output of processes.
//! - Lists of a job with a rerun, which has a record in the history and an open one.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::history::query::{Order, Page, Select, Sort};
use cronclave_core::id::{JobName, LogIndex};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError};
use cronclave_core::time::Mono;

use crate::check::model::executions::ExpectedExecution;
use crate::check::model::state::Model;
use crate::check::model::steps::{RuleEffect, Step};
use crate::check::observations::{Answer, OpId};
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct ExecutionLists {
    /// Whether the records of a server are unknown from now on.
    pub(crate) is_off: bool,
    count: Count,
    asked: BTreeMap<OpId, Question>,
    /// Answers that wait, because the entry that they show may not be known to be committed.
    answered: Vec<(Mono, OpId, Question, Shown)>,
    /// The jobs of each name: the entry from which on it applies, and the entry that created the
    /// job, or `None` if there was no job from then on.
    lives: BTreeMap<JobName, Vec<(LogIndex, Option<LogIndex>)>>,
    /// The last entry that has renamed a job of each name.
    renamed: BTreeMap<JobName, LogIndex>,
    /// The entries after which a history has had no room. It deletes old records only when it
    /// stores new ones, so its lists still have those that it had then.
    pub(crate) full_at: BTreeSet<LogIndex>,
}

#[derive(Clone, Debug)]
struct Question {
    job: JobName,
    select: Select,
    /// The last entry that clients knew.
    floor: LogIndex,
}

#[derive(Clone, Debug)]
enum Shown {
    Rows(Page),
    NoSuchJob,
}

impl ExecutionLists {
    pub(crate) fn new() -> Self {
        Self {
            is_off: false,
            count: Count::new("lists of executions"),
            asked: BTreeMap::new(),
            answered: Vec::new(),
            lives: BTreeMap::new(),
            renamed: BTreeMap::new(),
            full_at: BTreeSet::new(),
        }
    }

    /// A client requests a list. `known` is the last entry that any client knows.
    pub(crate) fn on_asked(&mut self, op: OpId, request: &Request, acknowledged: Option<LogIndex>) {
        if let Request::Executions { job, select, consistency: Consistency::Linearizable } = request
            && matches!(select, Select::One(_) | Select::Part { .. })
        {
            let floor = acknowledged.unwrap_or_default();
            let question = Question { job: job.clone(), select: *select, floor };
            self.asked.insert(op, question);
        }
    }

    pub(crate) fn on_answered(&mut self, at: Mono, op: OpId, answer: &Answer) {
        let Some(question) = self.asked.remove(&op) else { return };
        let shown = match answer {
            Answer::Reply(Reply::Executions(page)) => Shown::Rows((**page).clone()),
            Answer::Reply(Reply::Failed(RequestError::JobNotFound(_))) => Shown::NoSuchJob,
            Answer::Reply(
                Reply::Written(_)
                | Reply::View(_)
                | Reply::Members(_)
                | Reply::Status(_)
                | Reply::Left
                | Reply::Removed
                | Reply::HandsOver(_)
                | Reply::Output(_)
                | Reply::Failed(_),
            )
            | Answer::Unheard
            | Answer::Lost
            | Answer::Silence => return,
        };
        if !self.is_off {
            self.answered.push((at, op, question, shown));
        }
    }

    /// The entry at `index` was applied to the reference model.
    pub(crate) fn on_steps(&mut self, model: &Model, index: LogIndex, steps: &[Step]) {
        for step in steps {
            if let Step::Defined { job, .. } = step {
                let created = model.jobs.get(job).map(|job| job.created);
                self.lives.entry(job.clone()).or_default().push((index, created));
            } else if let Step::RuleEffect(RuleEffect::Renamed(from, _)) = step {
                self.renamed.insert(from.clone(), index);
            }
        }
    }

    /// Checks the answers that were given before now. Everything that their servers had applied
    /// then is known by now.
    pub(crate) fn look(&mut self, judge: &mut Judge, model: &Model) {
        let now = judge.at;
        let old: Vec<_> = self.answered.extract_if(.., |(at, ..)| *at < now).collect();
        for (_, op, question, shown) in old {
            let Some(is_true) = self.is_true(model, &question, &shown) else { continue };
            self.count.check(judge, is_true, || {
                let Question { job, select, floor } = &question;
                let rows: Vec<&ExpectedExecution> =
                    model.executions.named(job).rev().take(12).collect();
                format!(
                    "request {} for {select:?} of {job}, not older than entry {floor}, got \
                     {shown:?}, \
                     which the log never had; the newest executions are {rows:?}",
                    op.0
                )
            });
        }
    }

    /// Returns whether the list was like this after some entry; `None` if this checker cannot
    /// decide.
    fn is_true(&self, model: &Model, question: &Question, shown: &Shown) -> Option<bool> {
        let Question { job, floor, .. } = question;
        let lives = self.lives.get(job).map_or(&[][..], Vec::as_slice);
        // The model has its executions under their new name only.
        if self.renamed.get(job).is_some_and(|at| at > floor) {
            return None;
        }
        let mut changes: BTreeSet<LogIndex> = lives.iter().map(|(index, _)| *index).collect();
        for expected in model.executions.named(job) {
            if expected.is_rerun() {
                return None;
            }
            changes.extend(expected.past.iter().map(|(index, _)| *index));
            changes.extend(expected.forgotten_by);
            changes.extend(model.history.deletions_of(expected.id).iter().map(|(by, _)| *by));
        }
        let mut at = vec![*floor];
        at.extend(changes.into_iter().filter(|index| index > floor));
        let created = |index: LogIndex| {
            let life = lives.iter().rev().find(|(from, _)| *from <= index);
            life.and_then(|(_, created)| *created)
        };
        let page = match shown {
            Shown::Rows(page) => page,
            Shown::NoSuchJob => return Some(at.into_iter().any(|at| created(at).is_none())),
        };

        let stored = |index| self.full_at.range(..index).copied().chain([index]).rev();
        for (index, stored) in
            at.into_iter().rev().flat_map(|at| stored(at).map(move |it| (at, it)))
        {
            let Some(created) = created(index) else { continue };
            let there = |expected: &&ExpectedExecution| {
                // One that ended after the deletion of its job never had a record.
                let gone_by =
                    expected.forgotten_by.or(expected.closed_by.filter(|_| !expected.has_row));
                let is_deleted =
                    [stored, index].iter().all(|at| model.history.is_deleted(expected.id, *at));
                let is_kept = gone_by.is_none_or(|by| index < by) && !is_deleted;
                expected.job_created == created && expected.outcome_at(index).is_some() && is_kept
            };
            let rows: Vec<&ExpectedExecution> = model.executions.named(job).filter(there).collect();
            if is_page_of(page, index, &question.select, rows)? {
                return Some(true);
            }
        }
        Some(false)
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns whether `page` is the part of `rows` that `select` requests. `rows` are sorted by id.
fn is_page_of(
    page: &Page,
    at: LogIndex,
    select: &Select,
    mut rows: Vec<&ExpectedExecution>,
) -> Option<bool> {
    let total = rows.len() as u64;
    match *select {
        // The checker `history queries` judges these.
        Select::Deeds { .. }
        | Select::Ended { .. }
        | Select::During { .. }
        | Select::WithoutSteps { .. }
        | Select::StepsOf { .. }
        | Select::OnNode { .. }
        | Select::DuringByPrefix { .. }
        | Select::OnNodeByPrefix { .. }
        | Select::Latest { .. }
        | Select::Scheduled { .. } => return None,
        Select::One(id) => rows.retain(|expected| expected.id == id),
        Select::Part { sort, order, skip, limit, .. } => {
            match sort {
                Sort::Id => {}
                Sort::Due => rows.sort_by_key(|expected| expected.due),
                Sort::Attempt => rows.sort_by_key(|expected| expected.attempt),
                Sort::StartedAt | Sort::FinishedAt => return None,
            }
            if order == Order::Descending {
                rows.reverse();
            }
            let skip = usize::try_from(skip).unwrap_or(usize::MAX).min(rows.len());
            rows.drain(..skip);
            rows.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        }
    }
    let is_same = |(expected, shown): (&&ExpectedExecution, &std::sync::Arc<Execution>)| {
        is_row(expected, at, shown)
    };
    let has_all = rows.len() == page.rows.len() && page.total == total;
    Some(has_all && rows.iter().zip(&page.rows).all(is_same))
}

/// Returns whether the execution was like this after the entry at `at`. Of earlier states, only the
/// outcome is known.
fn is_row(expected: &ExpectedExecution, at: LogIndex, shown: &Execution) -> bool {
    let outcome = expected.outcome_at(at);
    let is_final = outcome == Some(expected.outcome) && !expected.outcome.is_open();
    // The late result of a step can change the reason of its failed run.
    let is_final = is_final && expected.closed_by <= Some(at);
    expected.id == shown.id
        && outcome == Some(shown.outcome)
        && (!is_final || expected.is_shown_by(shown))
}
