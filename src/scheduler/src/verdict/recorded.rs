//! The accounts of a job's scheduled times, from the execution history: [`Accounts`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::Verdict;
use super::account::Account;
use super::pieces::may_have_effect;
use super::recalled::Recalled;
use super::run::RunResults;
use crate::history::query::{Page, Scan};
use crate::id::{ExecutionId, LogIndex, NodeName};
use crate::model::execution::{Absence, Execution, Outcome, Trigger};
use crate::model::job::Job;
use crate::model::run_values::Values;
use crate::time::Wall;

/// A run, or one round of it, with its records.
#[derive(Debug)]
pub(crate) struct RecordedRun {
    pub(crate) results: RunResults,
    /// The executions in the order of their ids, at least one.
    pub(crate) records: Vec<Arc<Execution>>,
    /// The delay of the start on the node that started last.
    pub(crate) delay: Option<Duration>,
}

/// Returns the successful records of the run or the mark that gives a parent's results. A called
/// run comes last, because it has only the results that its caller has asked for.
fn successes<'a>(account: &Account, records: &'a [Arc<Execution>]) -> Vec<&'a Arc<Execution>> {
    let is_own = |run| !records.iter().any(|it| it.group == run && is_called(it));
    let run = account.successful_runs().max_by_key(|run| (is_own(*run), *run));
    let run = run.or(account.last_run());
    records.iter().filter(|it| Some(it.group) == run && it.outcome == Outcome::Succeeded).collect()
}

/// Returns the results that a parent gives to its child: those of a run on one node.
pub(crate) fn results_of(account: &Account, records: &[Arc<Execution>]) -> Option<Values> {
    let [only] = successes(account, records)[..] else { return None };
    only.course.results.as_deref().cloned()
}

/// Returns the results that a parent has for its child; `None` unless a record has its success.
pub(crate) fn recorded_results(account: &Account, records: &[Arc<Execution>]) -> Option<Values> {
    (account.verdict().is_success() && !successes(account, records).is_empty())
        .then(|| results_of(account, records).unwrap_or_default())
}

/// An account with the records of its runs, sorted by id.
#[derive(Debug)]
pub(crate) struct TimeRecords {
    pub(crate) account: Account,
    pub(crate) records: Vec<Arc<Execution>>,
    /// The manual runs for it that a recovery has skipped. They do not count for its verdict.
    pub(crate) doubted: Vec<Arc<Execution>>,
    /// The end of the gap in the history, as in [`Scan`].
    pub(crate) gap: Option<(LogIndex, Wall)>,
    /// Whether the limits of the history may have deleted the regular run of this time.
    pub(crate) may_be_trimmed: bool,
}

impl TimeRecords {
    /// Returns the results of its parent that the last run with such results has had.
    pub(crate) fn inputs(&self) -> Option<Values> {
        let requests = self.records.iter().filter_map(|it| it.course.request.as_ref());
        requests.map(|it| &it.inputs).rfind(|it| !it.is_empty()).cloned()
    }

    /// Returns whether damage may have destroyed records of this time, also those of child jobs.
    pub(crate) fn may_be_damaged(&self, job: &Job) -> bool {
        let Some((last, until)) = self.gap else { return false };
        let begins_later = |it: &Arc<Execution>| {
            let is_first = it.trigger == Trigger::Schedule || it.is_for_now();
            is_first && it.started_at.is_some() && it.id.claim > last
        };
        job.created <= last
            && (self.records.iter().any(|it| it.id.claim <= last)
                || (self.account.time < until && !self.records.iter().any(begins_later)))
    }

    /// Returns whether a newer run than the one to continue has waited at a recovery, so that the
    /// lost cluster may have done its work, and no later run has had the consent for that.
    pub(crate) fn has_newer_run_in_doubt(&self) -> bool {
        let last = self.last_run();
        // Without steps, the verdicts of the nodes have the doubt of all runs that count.
        let counted = self.records.iter().filter(|it| {
            last.is_some_and(|last| {
                last.course.workflow.is_some()
                    && it.id > last.id
                    && is_called(it) == is_called(last)
            })
        });
        counted.chain(&self.doubted).any(|it| {
            it.course.is_in_doubt
                && it.outcome == Outcome::Skipped
                && self.account.counts(it)
                && !self.has_consent(|run| {
                    run.started_at >= it.finished_at && (run.caller().is_none() || is_called(it))
                })
        })
    }

    /// Returns whether a recovery has left a rerun without a result, and no later run has had the
    /// consent for that.
    pub(crate) fn has_rerun_in_doubt(&self) -> bool {
        self.records.iter().any(|it| {
            it.course.is_in_doubt
                && it.is_rerun()
                && matches!(it.outcome, Outcome::Lost | Outcome::Skipped)
                && self.account.counts(it)
                && !self.has_consent(|run| {
                    run.started_at >= it.finished_at
                        && !run.course.is_in_doubt
                        && run.caller().is_none()
                })
        })
    }

    /// Returns whether runs after a recovery, which `is_later` selects, had the consent for all
    /// missing work. Only reruns are checked for it, and the mark of a step needs none.
    pub(crate) fn has_consent(&self, is_later: impl Fn(&Execution) -> bool) -> bool {
        let is_bare_mark = |it: &Execution| {
            it.course.workflow.is_some()
                && it.mark().is_some()
                && it.course.request.as_ref().is_some_and(|it| it.spares_lost)
        };
        let mut runs = Vec::from_iter(self.records.iter().map(|it| &**it));
        runs.retain(|it| {
            is_later(it) && it.is_rerun() && !is_bare_mark(it) && self.account.counts(it)
        });
        let is_covered = |node: &NodeName| {
            let mut requests = runs.iter().map(|it| it.course.request.as_deref());
            requests.any(|it| it.is_none_or(|it| it.nodes.is_empty() || it.nodes.contains(node)))
        };
        !runs.is_empty() && self.account.missing().iter().flat_map(|it| &it.node).all(is_covered)
    }

    /// Returns the first record of the run to continue: the newest one that has had an effect. A
    /// called run and one of the job's own lack each other's work, so each kind continues its own.
    pub(crate) fn last_run(&self) -> Option<&Execution> {
        let record = |id| self.records.iter().map(|it| &**it).find(|it| it.id == id);
        let is_for_call =
            self.account.regular().and_then(|it| record(it.id)).is_some_and(is_called);
        self.account.begun_runs().filter_map(record).max_by_key(|it| {
            (
                it.course.workflow.is_none() || may_have_effect(it),
                is_called(it) == is_for_call,
                it.id,
            )
        })
    }
}

/// Returns the manual runs for a scheduled time that have waited at a recovery, by that time.
fn doubted<'a>(
    records: impl Iterator<Item = &'a Arc<Execution>>,
) -> BTreeMap<Wall, Vec<Arc<Execution>>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for it in records.filter(|it| it.course.is_in_doubt && it.course.step.is_none()) {
        if !it.concerns_schedule() && !it.is_for_now() {
            all.entry(it.time()).or_default().push(Arc::clone(it));
        }
    }
    all
}

/// Returns whether a step has started the run, in this round or an earlier one.
pub(crate) fn is_called(execution: &Execution) -> bool {
    execution.course.request.as_ref().is_some_and(|it| it.caller.is_some() || it.was_called)
}

/// The runs of one job, by the scheduled times that they are for.
#[derive(Debug)]
pub struct Accounts {
    /// Sorted by id and round.
    pub(crate) runs: Vec<RecordedRun>,
    by_time: BTreeMap<Wall, Vec<usize>>,
    /// The records for several times, by the first one, each with the last.
    ranges: BTreeMap<Wall, (Wall, usize)>,
    params: Values,
    scan: Scan,
    /// The manual runs that a recovery has skipped, by their scheduled times.
    doubted: BTreeMap<Wall, Vec<Arc<Execution>>>,
    pub(crate) recalled: Recalled,
}

impl Accounts {
    /// Reads the pages of [`Select::Scheduled`](crate::history::query::Select::Scheduled), and the
    /// `open` executions of the job. `params` are for times whose regular run has no record.
    pub fn of<'a>(
        pages: &'a [Page],
        open: impl Iterator<Item = &'a Arc<Execution>>,
        params: Values,
    ) -> Self {
        let scan = pages.iter().fold(Scan::default(), |all, page| all.and(page.scan));
        let records = pages.iter().flat_map(|page| &page.rows).chain(open);
        Self::new(&records.map(|it| (it.id, Arc::clone(it))).collect(), scan, params)
    }

    pub(crate) fn new(
        records: &BTreeMap<ExecutionId, Arc<Execution>>,
        scan: Scan,
        params: Values,
    ) -> Self {
        let mut grouped: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for execution in records.values().filter(|it| it.course.step.is_none()).flat_map(rounds) {
            grouped
                .entry((execution.group, execution.earlier_rounds().len()))
                .or_default()
                .push(execution);
        }
        let (runs, by_time, ranges, recalled) = Default::default();
        let doubted = doubted(records.values());
        let mut accounts = Self { runs, by_time, ranges, doubted, params, scan, recalled };
        let mut decided = BTreeSet::new();
        for records in grouped.into_values() {
            let first = &records[0];
            if !first.concerns_schedule() {
                continue;
            }
            let is_requested = first.chosen_time().is_some()
                || first.is_manual()
                || !first.earlier_rounds().is_empty();
            let is_regular = !is_requested
                && !first.follows_variant()
                && (decided.insert(first.time()) || first.trigger == Trigger::Schedule);
            accounts.add(records, is_regular);
        }
        accounts
    }

    /// Adds what the state knows of the records that the history has deleted.
    pub(crate) fn with(mut self, recalled: Recalled) -> Self {
        for RecordedRun { results, records, .. } in &mut self.runs {
            // The oldest record of a child need not be that of its regular run.
            results.is_regular &= !recalled.follows_regular_run(&records[0]);
            if results.is_incomplete
                && let Some(whole) = recalled.complete(results, records)
            {
                *results = whole;
            }
        }
        Self { recalled, ..self }
    }

    fn add(&mut self, records: Vec<Arc<Execution>>, is_regular: bool) {
        let (first, at) = (&records[0], self.runs.len());
        let mut results = RunResults::new(first, is_regular);
        results.is_incomplete = records.iter().any(|it| it.course.lacks_other_nodes)
            || may_lack_records(first, self.scan.complete_from);
        // The history has deleted the attempts before it, and those of other nodes with them.
        results.has_run = first.is_retry();
        let mut delays = BTreeMap::new();
        for execution in &records {
            let delay = delays.entry(results.add(execution)).or_insert(None);
            *delay = delay.or(delay_of(execution));
        }
        match first.span {
            Some(span) => drop(self.ranges.insert(span.first, (span.last, at))),
            None => first.times().for_each(|time| self.by_time.entry(time).or_default().push(at)),
        }
        self.runs.push(RecordedRun {
            results,
            records,
            delay: delays.into_values().max().flatten(),
        });
    }

    /// Returns the account of a scheduled time.
    pub fn at(&self, time: Wall) -> Account {
        let mut account = Account::new(time, self.params.clone());
        let runs = self.runs_for(time);
        for run in &runs {
            // After the clock was set back, the schedule can miss a time that it has run before.
            let is_missed_again = run.results.verdict() == Verdict::Missed
                && account.regular().is_some_and(|it| it.has_run);
            let is_regular = run.is_regular_for(time) && !is_missed_again;
            account.add(RunResults { is_regular, ..run.results.clone() });
        }
        self.recalled.add_deleted_runs(&mut account);
        let has_all_runs =
            account.regular().is_some_and(|it| self.recalled.has_all_runs_since(time, it.id));
        account.may_lack_reruns = !has_all_runs
            && (Some(time) < self.scan.reruns_from
                || runs.iter().any(|run| self.may_outlive_reruns(run)));
        // A skip at a recovery is unknown. A time that was missed or has failed keeps its values,
        // as in the accounts from which problems and alerts follow.
        let is_skipped = |run: &RunResults| {
            !run.has_run && matches!(run.verdict(), Verdict::Skipped | Verdict::Unknown)
        };
        if account.regular().is_some_and(is_skipped) {
            // No client gives values to a run that follows its parents: it has the defaults.
            let is_following = |run: &RecordedRun| {
                run.records[0].trigger == Trigger::Parent && !run.results.follows_variant
            };
            let begun = self.runs_for(time).into_iter().filter(|run| run.results.has_run);
            let mut counted =
                begun.filter(|run| is_following(run) || account.difference(&run.results).is_none());
            if let Some(first) = counted.next().filter(|run| is_following(run)) {
                account.adopt_params(&first.results.params);
            }
        }
        account
    }

    /// Returns the account of one run, with the later runs for its time. The runs that other steps
    /// have called, and their reruns, do other work than a called one. `None` if the run has no
    /// record.
    pub(crate) fn since<'a>(
        run: ExecutionId,
        pages: &'a [Page],
        open: impl Iterator<Item = &'a Arc<Execution>>,
        recalled: Recalled,
    ) -> Option<TimeRecords> {
        let all = pages.iter().flat_map(|page| &page.rows).chain(open);
        let all = all.filter(|it| it.course.step.is_none() && it.group >= run);
        let all: BTreeMap<_, _> = all.map(|it| ((it.group, it.id), Arc::clone(it))).collect();
        let first = Arc::clone(all.values().next().filter(|it| it.group == run)?);
        let doubted = doubted(all.values());
        let follows = |it: &Execution| {
            let is_same_work = match (first.called_for(), it.called_for()) {
                (Some(own), Some(other)) => own == other,
                // Only a run by hand can stand for a call without naming it.
                (Some(_), None) => it.trigger == Trigger::Manual && it.backfill().is_none(),
                (None, _) => true,
            };
            it.concerns_schedule() && is_same_work && !(is_called(&first) && is_called(it))
        };
        let all = Vec::from_iter(all.into_values().filter(|it| it.group == run || follows(it)));
        let scan = pages.iter().fold(Scan::default(), |all, page| all.and(page.scan));
        let mut accounts = Self { doubted, ..Self::new(&BTreeMap::new(), scan, Values::new()) };
        for records in all.chunk_by(|one, other| one.group == other.group) {
            accounts.add(records.to_vec(), records[0].group == run);
        }
        // The state has no account of these, and its runs for their time do other work.
        let is_apart = is_called(&first) || !first.concerns_schedule();
        let recalled = if is_apart { Recalled::default() } else { recalled.since(run) };
        Some(accounts.with(recalled).with_records(first.time(), &Values::new()))
    }

    /// Returns the account of a time with its records. Other values in `given` than those of the
    /// regular run ask for other work, which has an account of its own.
    pub(crate) fn with_records(&self, time: Wall, given: &Values) -> TimeRecords {
        let mut account = self.at(time);
        if given.iter().any(|(name, it)| account.params.get(name).is_some_and(|own| own != it)) {
            account.params.clone_from(&self.params);
            account.runs.iter_mut().for_each(|run| run.is_regular = false);
        }
        // The last round of a run is its stored record.
        let records = self.runs_for(time).into_iter().flat_map(|run| &run.records);
        let records: BTreeMap<_, _> = records.map(|it| (it.id, Arc::clone(it))).collect();
        let doubted = self.doubted.get(&time).cloned().unwrap_or_default();
        TimeRecords {
            account,
            records: records.into_values().collect(),
            doubted,
            gap: self.scan.gap,
            may_be_trimmed: Some(time) < self.scan.complete_from,
        }
    }

    /// Returns the account of a time that has no regular run, if a backfill has run it.
    pub(crate) fn backfilled(&self, time: Wall) -> Option<Account> {
        let is_backfill = |run: &&RecordedRun| {
            let request = run.records[0].course.request.as_ref();
            request.is_some_and(|it| it.is_by_present_schedule) && run.results.earlier_rounds == 0
        };
        let run = &self.runs_for(time).into_iter().rfind(is_backfill)?.results;
        let mut account = Some(self.at(time)).filter(|it| it.regular().is_none())?;
        account.params.clone_from(&run.params);
        account.unrecorded = run.decisive().map_or(Verdict::Unknown, |it| it.verdict);
        Some(account)
    }

    /// Returns the runs that steps have called for a time, oldest first.
    pub(crate) fn calls_for(&self, time: Wall) -> impl Iterator<Item = &RunResults> {
        self.runs_for(time).into_iter().filter(|it| is_called(&it.records[0])).map(|it| &it.results)
    }

    /// Returns whether a record or the state has a run for a time.
    pub(crate) fn has_run_for(&self, time: Wall) -> bool {
        !self.runs_for(time).is_empty() || self.recalled.runs_for(time).next().is_some()
    }

    /// Returns the runs with records for a scheduled time, oldest first.
    pub(crate) fn runs_for(&self, time: Wall) -> Vec<&RecordedRun> {
        let range = self.ranges.range(..=time).next_back().filter(|(_, (last, _))| *last >= time);
        let own = self.by_time.get(&time).into_iter().flatten();
        let all: BTreeSet<&usize> = own.chain(range.map(|(_, (_, at))| at)).collect();
        all.into_iter().map(|at| &self.runs[*at]).collect()
    }

    /// Returns whether the history, which deletes records in the order of their ends, may have
    /// deleted a success for the time of a run. A late result can be newer than what has made up
    /// for its loss, and the oldest record of a child need not be its first for that time.
    fn may_outlive_reruns(&self, run: &RecordedRun) -> bool {
        let is_cut = |time: Wall| Some(time) < self.scan.complete_from;
        run.records.iter().any(|it| {
            // A backfill has asked for the work, whatever was done before.
            let seems_first =
                run.results.is_regular && it.trigger == Trigger::Parent && it.backfill().is_none();
            (has_late_result(it) && is_cut(it.claimed_at)) || (seems_first && is_cut(it.time()))
        })
    }

    /// Returns the times that have another run than their regular one, or may have had one.
    pub(crate) fn rerun_times(&self) -> BTreeSet<Wall> {
        let is_alone =
            |run: &RecordedRun, time| run.is_regular_for(time) && !self.may_outlive_reruns(run);
        let all = self.by_time.iter();
        let recorded =
            all.filter(|(time, runs)| runs.iter().any(|at| !is_alone(&self.runs[*at], **time)));
        let recalled = self.recalled.spans().filter(|(_, account)| account.has_reruns());
        recorded.map(|(time, _)| *time).chain(recalled.map(|(span, _)| span.first)).collect()
    }
}

impl RecordedRun {
    /// Returns whether it is the regular run of `time`, which is one of its times.
    pub(crate) fn is_regular_for(&self, time: Wall) -> bool {
        let first = &self.records[0];
        self.results.is_regular && (first.span.is_some() || first.time() == time)
    }
}

/// Returns whether the history may have deleted records of a run before `first`, its oldest one.
/// `complete_from` is that of the [`Scan`].
pub(crate) fn may_lack_records(first: &Execution, complete_from: Option<Wall>) -> bool {
    let is_single = first.course.workflow.is_some() || first.mark().is_some();
    !is_single && (first.id != first.group || Some(first.claimed_at) < complete_from)
}

/// Returns whether a record has replaced that of a lost execution.
pub(crate) fn has_late_result(execution: &Execution) -> bool {
    matches!(execution.course.absence, Some(Absence::Silent | Absence::Replaced))
}

/// Returns the delay of a start, or of the beginning of a workflow that ended without a process.
fn delay_of(execution: &Execution) -> Option<Duration> {
    let began = execution.started_at.filter(|_| !execution.outcome.is_open());
    execution.lateness().or(began.map(|at| at.saturating_since(execution.due)))
}

/// Returns a record, and one for each of its earlier rounds.
fn rounds(execution: &Arc<Execution>) -> impl Iterator<Item = Arc<Execution>> {
    std::iter::successors(Some(Arc::clone(execution)), |it| it.previous_round().map(Arc::new))
}
