//! The leader's reads of its own execution history: [`Lookups`].
//!
//! An answer is about the state in which its read began, and is read again when its job changes.
//! An outdated answer does no harm, because a scheduled time that is done stays done.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Leader, Step, wake_at};
use crate::dispatch::awaited_runs::{Awaited, in_period, last_unskipped};
use crate::dispatch::missing_work::lost_rerun_of_call;
use crate::history::query::{Page, Query, Select};
use crate::id::{ExecutionId, JobName, LogIndex, RequestId};

use crate::model::job::Job;
use crate::model::late_times::Late;
use crate::state::State;
use crate::state::run_problems::HELD_BY_PAST;
use crate::time::{Mono, Now, TICK, Wall};
use crate::verdict::recorded::TimeRecords;
use crate::verdict::{Accounts, Verdict};

/// The most reads at the same time. Writes of the history and reads of clients wait behind them.
const READS_AT_ONCE: usize = 32;

/// The shortest time between two reads for one question.
const PAUSE: Duration = Duration::from_millis(200);

/// An answer is read again after this time, since it also depends on root jobs and calendars.
const VALID_FOR: Duration = Duration::from_secs(30);

/// This bit tells the ids of these reads from those of requests, which drivers count from 1.
const OWN_ID: u64 = 1 << 63;

/// A query of the leader about the execution history of one job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Question {
    /// Its last scheduled time in this period that was not skipped. For a rerun, it is read after
    /// the last entry that has given a past time another result.
    Last((Wall, Wall), Option<LogIndex>),
    /// Its time in this period that a run for the other time waits for.
    Period((Wall, Wall), Wall),
    /// The records of this called run for this time, as they are after this entry.
    Run(ExecutionId, Wall, LogIndex),
    /// Whether work of a called run for this time was lost unknown to its caller, as of this entry.
    /// If so, the answer is an error.
    LostRerun(Wall, LogIndex),
}

#[derive(Clone, Debug)]
pub(super) enum Answer {
    Nothing,
    Time(Awaited),
    Run(Arc<TimeRecords>),
    /// The limits of the history may have deleted the run.
    Deleted,
    /// Why the run cannot go on, such as a history that could not be read.
    Error(String),
}

type Key = (JobName, LogIndex, Question);

#[derive(Debug)]
struct Read {
    key: Key,
    state: State,
    job: Arc<Job>,
    at: Mono,
    pages: Vec<Page>,
}

/// The reads in progress, and the answers with the job and the time at which each was read.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    reads: BTreeMap<RequestId, Read>,
    answers: BTreeMap<Key, (Answer, Arc<Job>, Mono)>,
    queries: Vec<(RequestId, Query)>,
    count: u32,
    swept_at: Mono,
}

impl Lookups {
    fn request(&mut self, id: RequestId, read: Read) {
        let after = read.pages.last().and_then(|it| it.scan.next);
        let select = match read.key.2 {
            Question::Last((from, to), _) | Question::Period((from, to), _) => {
                Select::Scheduled { from, to, after }
            }
            Question::LostRerun(time, _) => Select::Scheduled { from: time, to: time, after },
            Question::Run(run, time, _) => {
                let before =
                    ExecutionId { claim: LogIndex(run.claim.0.saturating_sub(1)), slot: 0 };
                Select::Scheduled { from: time, to: time, after: after.or(Some(before)) }
            }
        };
        self.queries.push((id, Query { job: read.key.0.clone(), open: Vec::new(), select }));
        self.reads.insert(id, read);
    }

    /// Drops the answers that nothing has needed for a while, and reads that got no answer.
    pub(super) fn sweep(&mut self, now: Mono) {
        if now >= self.swept_at + VALID_FOR {
            self.swept_at = now;
            self.answers.retain(|_, (.., at)| now < *at + VALID_FOR * 2);
            self.reads.retain(|_, it| now < it.at + VALID_FOR * 2);
        }
    }
}

impl Leader {
    /// Returns the last answer to a question, and whether `job` is unchanged since. Begins a read
    /// if a newer answer is needed.
    pub(super) fn look_up(
        &mut self,
        (now, state): (Now, &State),
        job: &Job,
        question: Question,
        step: &mut Step,
    ) -> Option<(Answer, bool)> {
        let (lookups, job) = (&mut self.lookups, state.job(&job.spec.name)?);
        let key = (job.spec.name.clone(), job.created, question);
        let known = lookups.answers.get(&key);
        let is_current = known.is_some_and(|(_, then, _)| then == job);
        let again = known.map(|(.., at)| *at + if is_current { VALID_FOR } else { PAUSE });
        let (answer, again) =
            (known.map(|it| (it.0.clone(), is_current)), again.filter(|at| now.mono < *at));
        wake_at(step, again.unwrap_or(now.mono + VALID_FOR));
        if again.is_none()
            && lookups.reads.len() < READS_AT_ONCE
            && lookups.reads.values().all(|it| it.key != key)
        {
            lookups.count = lookups.count.wrapping_add(1);
            let id = RequestId(OWN_ID | self.term.0 << 32 | u64::from(lookups.count));
            let (state, job) = (state.clone(), Arc::clone(job));
            lookups.request(id, Read { key, state, job, at: now.mono, pages: Vec::new() });
        }
        answer
    }

    /// Returns the queries for the store of this node, each followed by [`Self::on_history_read`].
    #[doc(hidden)]
    pub fn take_queries(&mut self) -> Vec<(RequestId, Query)> {
        std::mem::take(&mut self.lookups.queries)
    }

    /// Returns whether the leader waits for the read with this id.
    #[doc(hidden)]
    pub fn is_reading(&self, id: RequestId) -> bool {
        self.lookups.reads.contains_key(&id)
    }

    /// Takes the answer of the store. The next step uses it.
    #[doc(hidden)]
    pub fn on_history_read(&mut self, id: RequestId, page: Result<Page, String>) {
        let Some(mut read) = self.lookups.reads.remove(&id) else { return };
        let answer = match page {
            Err(reason) => Answer::Error(format!("the history cannot be read: {reason}")),
            Ok(mut page) => {
                // Of a run that began after the state, some nodes could be missing.
                page.rows.retain(|it| {
                    it.job_created == read.job.created && Some(it.id.claim) <= read.state.applied()
                });
                let has_more = page.scan.next.is_some();
                read.pages.push(page);
                if has_more {
                    return self.lookups.request(id, read);
                }
                self.answer(&read).unwrap_or(Answer::Nothing)
            }
        };
        self.lookups.answers.insert(read.key, (answer, read.job, read.at));
    }

    fn answer(&mut self, Read { key, state, job, pages, .. }: &Read) -> Option<Answer> {
        match key.2 {
            Question::Last(period, rerun) => {
                last_unskipped(state, job, pages, period, rerun.is_some()).map(Answer::Time)
            }
            Question::Period(period, own) => {
                in_period((state, &mut self.schedules), job, pages, period, own).map(Answer::Time)
            }
            Question::Run(run, time, _) => {
                let is_cut = job.created < run.claim
                    && pages.iter().any(|it| it.scan.reruns_from > Some(time));
                let found = Accounts::since(run, pages, state.open_of(job), state.recalled(job));
                found.map(|it| Answer::Run(Arc::new(it))).or(is_cut.then_some(Answer::Deleted))
            }
            Question::LostRerun(time, _) => lost_rerun_of_call(pages, time).map(|run| {
                Answer::Error(format!(
                    "job {} has lost work in run {run}, which may have had its effect: \
                     check it, then rerun this run with --lost",
                    job.spec.name
                ))
            }),
        }
    }

    /// Returns why `depends_on_past` holds a run for `time` back, if it does.
    pub(super) fn held_by_past(
        &mut self,
        at @ (_, state): (Now, &State),
        job: &Job,
        (time, is_rerun): (Wall, bool),
        step: &mut Step,
    ) -> Option<HeldByPast> {
        if !job.spec.rules().depends_on_past {
            return None;
        }
        if let Some(late) = job.late.first().filter(|late| *late < time) {
            return Some(HeldByPast::Undone(format!("its run for {late} has not started")));
        }
        let rerun = is_rerun.then(|| state.last_amendment(&job.spec.name));
        // Mostly the previous time decides, and older records need not be decoded.
        for from in self.schedules.before(state, job, time).into_iter().chain([Wall::EPOCH]) {
            return Some(
                match self.look_up(at, job, Question::Last((from, time - TICK), rerun), step) {
                    Some((Answer::Nothing | Answer::Run(_) | Answer::Deleted, _)) => continue,
                    Some((Answer::Time(it), _)) if it.verdict.is_success() => return None,
                    Some((Answer::Time(it), true)) => {
                        let why = format!("its {}", it.describe(state, job));
                        if it.verdict == Verdict::Pending {
                            HeldByPast::Open(why)
                        } else {
                            HeldByPast::Undone(why)
                        }
                    }
                    Some((Answer::Error(why), true)) => HeldByPast::Open(why),
                    Some((_, false)) | None => HeldByPast::Unread,
                },
            );
        }
        None
    }
}

/// The state of the previous scheduled time, which keeps a run from starting.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum HeldByPast {
    #[error("{AWAITS_PAST}")]
    Unread,
    /// The run for the previous time has not ended.
    #[error("{HELD_BY_PAST} {0}")]
    Open(String),
    #[error("{HELD_BY_PAST} {0}")]
    Undone(String),
}

/// The reason with which each scheduled time of a job with `depends_on_past` waits at first.
/// The leader reads it back from the state, so it is part of the stored format.
pub(super) const AWAITS_PAST: &str =
    "depends_on_past: the previous scheduled time has to succeed or be made up";

/// Returns whether the newest late time of a job found no node when it was due. The leader stores
/// only one other reason for a wait, [`AWAITS_PAST`].
pub(super) fn is_waiting_for_node(late: &Late) -> bool {
    !late.reason.is_empty() && late.reason != AWAITS_PAST
}
