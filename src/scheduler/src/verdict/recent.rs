//! The accounts that the replicated state keeps of a job: [`RecentAccounts`].
//!
//! `apply` cannot read the execution history. So the state has the accounts of the last scheduled
//! times whose regular run failed, was lost or was missed. A job that works has none.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Verdict;
use super::account::Account;
use super::run::RunResults;
use crate::id::ExecutionId;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::late_times::Span;
use crate::model::lineage::Purpose;
use crate::model::run_values::{Values, len_of};
use crate::time::{TICK, Wall};

/// How long after a scheduled time its account is kept: over a long weekend, and some days more.
pub(crate) const ACCOUNTS_KEPT: Duration = Duration::from_secs(7 * 86_400);

/// The most accounts of a job. A range of missed times counts once.
const ACCOUNTS_MAX: usize = 10;

/// About the most bytes of the accounts of a job: room for some runs on a thousand nodes.
const LEN_MAX: usize = 256 << 10;

/// About the bytes of the result on one node, and of a time.
const RESULT_LEN: usize = 64;
const TIME_LEN: usize = 16;

/// What has become of the scheduled times that had one kind of problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Arrears {
    /// The number of those that no run has made up for.
    pub count: u64,
    /// None of those is before this time.
    pub since: Option<Wall>,
    /// Whether there may be earlier ones, which only a report knows.
    pub has_more: bool,
    /// Whether there were some, and all are made up.
    pub is_made_up: bool,
}

/// The account of one time, or the common one of a range of missed times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    span: Span,
    account: Account,
    /// The times of the range that have got an entry of their own.
    taken: BTreeSet<Wall>,
}

impl Entry {
    /// Returns the number of its times that are not made up.
    fn open(&self) -> u64 {
        match self.account.verdict().is_success() {
            true => 0,
            false => self.span.count.saturating_sub(self.taken.len() as u64),
        }
    }

    fn len(&self) -> usize {
        let of_run =
            |it: &RunResults| (it.nodes.len() + it.only.len()) * RESULT_LEN + len_of(&it.params);
        self.account.runs.iter().map(of_run).sum::<usize>() + self.taken.len() * TIME_LEN
    }
}

/// A run that has not ended, with the times that it is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ActiveRun {
    results: RunResults,
    times: Vec<Span>,
}

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecentAccounts {
    /// Sorted by their first times.
    entries: Vec<Arc<Entry>>,
    /// The open runs that have a failure, or are for the time of an entry.
    active: Vec<ActiveRun>,
    /// The last time whose entry was dropped for lack of room, and the last such that was open.
    dropped: Option<Wall>,
    dropped_open: Option<Wall>,
}

impl RecentAccounts {
    /// Returns whether a record matters even to a job without accounts.
    pub(crate) fn begins_with(execution: &Execution) -> bool {
        !matches!(execution.outcome, Outcome::Succeeded | Outcome::Skipped)
    }

    /// Takes the record of an execution that has ended, or its late result.
    pub(crate) fn add(&mut self, job: &Job, execution: &Execution, has_marked_steps: bool) {
        let mut is_late = false;
        for entry in &mut self.entries {
            if let Some(at) = entry.account.runs.iter().position(|run| run.has(execution)) {
                Arc::make_mut(entry).account.runs[at].add(execution);
                is_late = true;
            }
        }
        let has_entry = execution.times().any(|time| self.position(time).is_some());
        if let Some(run) = self.active.iter_mut().find(|it| it.results.has(execution)) {
            run.results.add(execution);
        } else if !is_late && (has_entry || Self::begins_with(execution)) {
            // The parents of a child can decide it again, after a late result. And its own schedule
            // may have run the time before it became a child.
            let was_own = execution.time() <= job.cursor && job.revision.0 != job.created.0;
            let is_again = (has_entry || was_own) && execution.course.lineage.is_some();
            let is_regular = execution.purpose() == Purpose::Scheduled && !is_again;
            let mut results = RunResults::by_rules(execution, is_regular, has_marked_steps);
            results.add(execution);
            let times = match execution.span {
                Some(span) => vec![span],
                None if !execution.concerns_schedule() => Vec::new(),
                None => execution.times().map(single).collect(),
            };
            self.active.push(ActiveRun { results, times });
        }
    }

    /// Returns the verdict of the run of `execution` alone, if any of its results are kept.
    pub(crate) fn verdict_of_run(&self, execution: &Execution) -> Option<Verdict> {
        self.active
            .iter()
            .map(|it| &it.results)
            .find(|it| it.has(execution))
            .map(RunResults::verdict)
    }

    /// Returns whether the open run of `execution` was lost on any node.
    pub(crate) fn has_lost_node(&self, execution: &Execution) -> bool {
        let own = self.active.iter().map(|it| &it.results).filter(|it| it.has(execution));
        own.flat_map(|it| &it.nodes).any(|it| it.verdict == Verdict::Lost)
    }

    /// Returns the account of a scheduled time, if it is kept.
    pub(crate) fn at(&self, time: Wall) -> Option<&Account> {
        Some(&self.entries[self.position(time)?].account)
    }

    /// Returns all accounts with their times. A time comes after the range that contains it.
    pub(super) fn spans(&self) -> impl Iterator<Item = (Span, &Account)> {
        self.entries.iter().map(|it| (it.span, &it.account))
    }

    /// Returns the ranges in which all times have the same account, each with their number if that
    /// is known. A time that was taken out of a range divides it.
    pub(super) fn ranges(&self) -> impl Iterator<Item = ((Wall, Wall), Option<u64>)> {
        self.entries.iter().flat_map(|it| {
            let count = it.taken.is_empty().then_some(it.span.count);
            let firsts = [it.span.first].into_iter().chain(it.taken.iter().map(|at| *at + TICK));
            let lasts = it.taken.iter().map(|at| *at - TICK).chain([it.span.last]);
            firsts.zip(lasts).filter(|(first, last)| first <= last).map(move |range| (range, count))
        })
    }

    /// Returns whether a later run than that of `execution` may have ended for the same time.
    pub(crate) fn may_have_later_run(&self, execution: &Execution) -> bool {
        match self.at(execution.time()) {
            Some(account) => account.runs.iter().any(|run| run.id > execution.run()),
            None => Some(execution.time()) <= self.dropped,
        }
    }

    /// Adds the runs that have ended to the accounts of their times.
    pub(crate) fn close(&mut self, has_ended: impl Fn(ExecutionId) -> bool) {
        let ended: Vec<_> = self.active.extract_if(.., |it| has_ended(it.results.id)).collect();
        for ActiveRun { results, times } in ended {
            times.into_iter().for_each(|span| self.book(span, results.clone()));
        }
    }

    fn book(&mut self, span: Span, run: RunResults) {
        let mut account = match self.position(span.first).filter(|_| span.count == 1) {
            Some(at) => {
                let entry = Arc::make_mut(&mut self.entries[at]);
                if entry.span.count == 1 {
                    return entry.account.add(run);
                }
                entry.taken.insert(span.first);
                Account { time: span.first, ..entry.account.clone() }
            }
            None if !run.is_regular || !is_problem(run.verdict()) => return,
            // It may be the late result for a time that was made up.
            None if Some(span.last) <= self.dropped => {
                return self.dropped_open = self.dropped_open.max(Some(span.last));
            }
            None => Account::new(span.first, Values::new()),
        };
        account.add(run);
        let at = self.entries.partition_point(|it| it.span.first <= span.first);
        self.entries.insert(at, Arc::new(Entry { span, account, taken: BTreeSet::new() }));
    }

    /// Drops what is too old, and then what is too much: first the times that are made up.
    pub(crate) fn trim(&mut self, now: Wall) {
        let is_recent = |time: &Wall| now.saturating_since(*time) <= ACCOUNTS_KEPT;
        self.entries
            .retain(|it| is_recent(&it.span.last) && it.account.verdict() != Verdict::OnTime);
        (self.dropped, self.dropped_open) =
            (self.dropped.filter(is_recent), self.dropped_open.filter(is_recent));
        while !self.is_bounded() {
            let done = self.entries.iter().position(|it| it.open() == 0);
            let last = Some(self.entries.remove(done.unwrap_or(0)).span.last);
            self.dropped = self.dropped.max(last);
            if done.is_none() {
                self.dropped_open = self.dropped_open.max(last);
            }
        }
    }

    /// Returns whether [`Self::trim`] would find something that is too old.
    pub(crate) fn has_old(&self, now: Wall) -> bool {
        let mut times =
            self.entries.iter().map(|it| it.span.last).chain(self.dropped).chain(self.dropped_open);
        times.any(|time| now.saturating_since(time) > ACCOUNTS_KEPT)
    }

    /// Returns whether a record can change anything.
    pub(crate) fn concerns(&self, execution: &Execution) -> bool {
        !self.active.is_empty() || execution.times().any(|time| self.position(time).is_some())
    }

    /// Drops all accounts, as the history of the job is deleted.
    pub(crate) fn clear(&mut self) {
        *self = Self { active: std::mem::take(&mut self.active), ..Self::default() };
    }

    /// Drops the times after `now`, which only a wrong date has reached.
    pub(crate) fn forget_future(&mut self, now: Wall) {
        self.entries.retain(|it| it.span.last <= now);
        self.active.iter_mut().for_each(|run| run.times.retain(|it| it.last <= now));
        self.dropped = self.dropped.min(Some(now));
        self.dropped_open = self.dropped_open.min(Some(now));
    }

    pub(crate) fn is_bounded(&self) -> bool {
        self.entries.len() <= ACCOUNTS_MAX
            && self.entries.iter().map(|it| it.len()).sum::<usize>() <= LEN_MAX
    }

    /// Sums up the times whose verdict, or that of their regular run, is `wanted`.
    pub(crate) fn arrears(&self, wanted: impl Fn(Verdict) -> bool) -> Arrears {
        let mut arrears = Arrears { has_more: self.dropped_open.is_some(), ..Arrears::default() };
        let (mut has_any, mut has_open) = (false, arrears.has_more);
        for entry in &self.entries {
            let open = entry.open();
            if open > 0 && wanted(entry.account.verdict()) {
                arrears.count = arrears.count.saturating_add(open);
                arrears.since.get_or_insert(entry.span.first);
            }
            if entry.account.regular().is_some_and(|run| wanted(run.verdict())) {
                (has_any, has_open) = (true, has_open || open > 0);
            }
        }
        Arrears { is_made_up: has_any && !has_open && arrears.count == 0, ..arrears }
    }

    fn position(&self, time: Wall) -> Option<usize> {
        let has = |it: &Entry| (it.span.first..=it.span.last).contains(&time);
        self.entries.iter().rposition(|it| has(it) && !it.taken.contains(&time))
    }
}

/// A cancel and a skip are what a user or a rule has decided.
pub(crate) fn is_problem(verdict: Verdict) -> bool {
    matches!(verdict, Verdict::Failed | Verdict::Lost | Verdict::Missed)
}

fn single(time: Wall) -> Span {
    Span { first: time, last: time, count: 1 }
}

impl Arrears {
    /// Returns the sum for two problems.
    pub fn and(self, other: Self) -> Self {
        Self {
            count: self.count.saturating_add(other.count),
            since: self.since.into_iter().chain(other.since).min(),
            has_more: self.has_more || other.has_more,
            is_made_up: self.is_made_up && other.is_made_up,
        }
    }

    /// Returns the state in one sentence; `None` if there is nothing to say.
    pub fn text(&self) -> Option<String> {
        let least = if self.has_more { "at least " } else { "" };
        Some(match (self.count, self.since) {
            (1, Some(since)) => format!("{least}1 scheduled time since {since} is not made up"),
            (count, Some(since)) => {
                format!("{least}{count} scheduled times since {since} are not made up")
            }
            _ if self.is_made_up => "the scheduled times are made up".to_owned(),
            _ if self.has_more => {
                "only cronclave report knows whether earlier times are made up".to_owned()
            }
            _ => return None,
        })
    }
}
