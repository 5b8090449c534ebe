//! The verdict of one run, from its executions on all nodes and in all attempts: [`judge`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::findings::Finding;
use super::result::Verdict;
use crate::id::ExecutionId;
use crate::jobs::execution::{Execution, Outcome};
use crate::schedule::format_go_duration;
use crate::time::Wall;

/// The delay beyond which a run is late, if neither the report nor the job sets one.
const LATE_AFTER: Duration = Duration::from_secs(60);

/// The verdicts of nodes that decide that of their run, the strongest first.
const PRECEDENCE: [Verdict; 6] = [
    Verdict::Pending,
    Verdict::Failed,
    Verdict::Lost,
    Verdict::Cancelled,
    Verdict::Missed,
    Verdict::Skipped,
];

/// Returns the finding for a run. `run` has its executions in the order of their ids, at least one.
/// A run that was created before `complete_from` may have had more.
pub(super) fn judge(
    run: &[&Execution],
    late_after: Option<Duration>,
    complete_from: Option<Wall>,
) -> Finding {
    let (first, series) = (run[0], attempts(run));
    let results: Vec<(Verdict, String)> = series.iter().map(|it| result_of(it)).collect();
    let started = |attempts: &Vec<&Execution>| attempts.iter().find_map(|it| it.lateness());
    let placed = || run.iter().filter_map(|it| Some((it, it.node.as_ref()?)));
    let nodes: BTreeSet<_> = placed().map(|(_, node)| &node.name).collect();
    let has_run = !nodes.is_empty() || first.course.workflow.is_some();
    let has_ended = has_run && run.iter().all(|it| !it.outcome.is_open());
    let mut finding = Finding {
        verdict: Verdict::OnTime,
        reason: String::new(),
        run: Some(first.group),
        started_at: run.iter().filter_map(|it| it.started_at).min(),
        finished_at: run.iter().filter_map(|it| it.finished_at).max().filter(|_| has_ended),
        delay: series.iter().filter_map(started).max(),
        attempts: placed().map(|(it, _)| it.attempt).max().unwrap_or(0),
        nodes: nodes.into_iter().cloned().collect(),
    };
    let with = |verdict| results.iter().filter(move |result| result.0 == verdict);
    let decisive = PRECEDENCE.into_iter().find_map(|verdict| with(verdict).next());
    (finding.verdict, finding.reason) = match decisive {
        Some((verdict, reason)) if results.len() > 1 => (
            *verdict,
            format!("on {} of {} nodes: {reason}", with(*verdict).count(), results.len()),
        ),
        Some(result) => result.clone(),
        None if first.id != first.group || Some(first.claimed_at) < complete_from => {
            let reason = "the executions that the history still has succeeded, but others of the \
                          run may have been deleted";
            (Verdict::Unknown, reason.to_owned())
        }
        None => timeliness(first, &finding, late_after),
    };
    finding
}

/// Divides a run into its first attempts, one for each node, each followed by its retries.
fn attempts<'a>(run: &[&'a Execution]) -> Vec<Vec<&'a Execution>> {
    let mut series: Vec<Vec<&Execution>> = Vec::new();
    let mut places: BTreeMap<ExecutionId, usize> = BTreeMap::new();
    for record in run {
        let place = match record.course.after {
            _ if record.attempt == 1 => None,
            Some(before) => places.get(&before).copied(),
            // The first release did not link retries, and ran them on the same node.
            None => series.iter().position(|attempts| attempts[0].node == record.node),
        };
        let place = place.unwrap_or_else(|| {
            series.push(Vec::new());
            series.len() - 1
        });
        series[place].push(record);
        places.insert(record.id, place);
    }
    series
}

/// Returns the result of an attempt and its retries. [`Verdict::OnTime`] stands for any success.
fn result_of(attempts: &[&Execution]) -> (Verdict, String) {
    // A lost attempt can turn out to have succeeded, whatever its retries did.
    if attempts.iter().any(|it| it.outcome == Outcome::Succeeded || it.is_spare()) {
        return (Verdict::OnTime, String::new());
    }
    let mut last = attempts[attempts.len() - 1];
    // A retry that got no node does not tell what a lost attempt has done.
    if let [.., before, retry] = attempts
        && (before.outcome, retry.outcome) == (Outcome::Lost, Outcome::Failed)
        && retry.node.is_none()
    {
        last = before;
    }
    // The reason of a range begins with its times, which a report may show only in part.
    let without_times = last.span.and_then(|_| last.reason.split_once(": "));
    let reason = without_times.map_or(last.reason.as_str(), |(_, reason)| reason);
    let (verdict, reason) = match last.outcome {
        Outcome::Succeeded => (Verdict::OnTime, ""),
        Outcome::Failed => (Verdict::Failed, reason),
        Outcome::Lost => (Verdict::Lost, reason),
        Outcome::Cancelled => (Verdict::Cancelled, reason),
        Outcome::Missed => (Verdict::Missed, reason),
        Outcome::Skipped => (Verdict::Skipped, reason),
        Outcome::Running => (Verdict::Pending, "it is running"),
        Outcome::Claimed | Outcome::Waiting if last.attempt > 1 => {
            (Verdict::Pending, "it waits for a retry")
        }
        Outcome::Claimed | Outcome::Waiting => (Verdict::Pending, "it waits for its start"),
    };
    (verdict, reason.to_owned())
}

/// Returns whether a successful run was on time. `first` is its first execution.
fn timeliness(first: &Execution, run: &Finding, late_after: Option<Duration>) -> (Verdict, String) {
    let expect = first.course.expect;
    let shown = |duration: Duration| match duration.as_secs() {
        0 => format_go_duration(duration),
        secs => format_go_duration(Duration::from_secs(secs)),
    };
    let mut reasons = Vec::new();
    let allowed = late_after.or(expect.start_within).unwrap_or(LATE_AFTER);
    if let Some(delay) = run.delay.filter(|delay| *delay > allowed) {
        reasons.push(format!("it started {} late", shown(delay)));
    }
    let took = run.finished_at.map(|end| end.saturating_since(first.due));
    if let Some((took, max)) = took.zip(expect.end_within).filter(|(took, max)| took > max) {
        reasons.push(format!("it ended {} after its expect_end_by", shown(took - max)));
    }
    let verdict = if reasons.is_empty() { Verdict::OnTime } else { Verdict::Late };
    if run.attempts > 1 {
        reasons.push(format!("it took {} attempts", run.attempts));
    }
    (verdict, reasons.join("; "))
}
