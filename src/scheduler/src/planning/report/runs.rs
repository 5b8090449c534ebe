//! What a report says about runs: their reasons, their times, and whether they were late.

use std::collections::BTreeSet;
use std::time::Duration;

use super::absent_nodes::left_out_by;
use super::findings::Finding;
use crate::id::NodeName;
use crate::model::execution::{Execution, Outcome};
use crate::schedule::format_go_duration;
use crate::state::admission::Reason;
use crate::verdict::recorded::{RecordedRun, has_late_result};
use crate::verdict::{Account, Verdict};

/// The delay beyond which a run is late, if neither the report nor the job sets one.
const LATE_AFTER: Duration = Duration::from_secs(60);

/// The most nodes that a reason names.
const NAMED_MAX: usize = 5;

/// The reason of a result that only the replicated state still has.
pub(super) const DELETED: &str = "the history has deleted the record with the reason";

/// Returns the finding for one run alone.
pub(super) fn describe(run: &RecordedRun, late_after: Option<Duration>) -> Finding {
    let RecordedRun { results, records, delay } = run;
    let placed = || records.iter().filter_map(|it| Some((it, it.node.as_ref()?)));
    let nodes: BTreeSet<_> =
        placed().filter(|it| !it.0.is_left_out()).map(|(_, node)| &node.name).collect();
    let has_ended = results.has_run && records.iter().all(|it| !it.outcome.is_open());
    // Once a retry has done the work, the return of a lost node does not make the run late.
    let awaited = records.iter().filter(|it| !(it.is_spare() && has_late_result(it)));
    let mut finding = Finding {
        run: Some(results.id),
        started_at: records.iter().filter_map(|it| it.started_at).min(),
        finished_at: awaited.filter_map(|it| it.finished_at).max().filter(|_| has_ended),
        delay: *delay,
        attempts: placed().map(|(it, _)| it.attempt).max().unwrap_or(0),
        nodes: nodes.into_iter().cloned().collect(),
        left_out: left_out_by(run).cloned().collect(),
        ..Finding::new(results.verdict(), "")
    };
    if let Some(result) = results.decisive() {
        let reason =
            records.iter().find(|it| it.id == result.execution).map_or(DELETED, |it| reason_of(it));
        let alike = results.nodes.iter().filter(|it| it.verdict == result.verdict).count();
        finding.reason = match results.nodes.len() {
            1 => reason.to_owned(),
            all if results.may_lack_nodes() => {
                format!("on {alike} of at least {all} nodes: {reason}")
            }
            all => format!("on {alike} of {all} nodes: {reason}"),
        };
    } else if finding.verdict.is_success() {
        (finding.verdict, finding.reason) = timeliness(&records[0], &finding, late_after);
    } else {
        finding.reason = "the executions that the history still has succeeded, but others of the \
                          run may have been deleted"
            .to_owned();
    }
    if let Some(note) = left_out_note(&finding.left_out.iter().collect()) {
        finding.reason += if finding.reason.is_empty() { "" } else { "; " };
        finding.reason += &note;
    }
    finding
}

/// Returns the sentence about nodes that runs have left out, if there are any.
pub(super) fn left_out_note(nodes: &BTreeSet<&NodeName>) -> Option<String> {
    let names: Vec<&str> = nodes.iter().take(NAMED_MAX).map(|name| name.as_str()).collect();
    let more = if nodes.len() > NAMED_MAX { " and more" } else { "" };
    (!names.is_empty()).then(|| format!("left out while away: {}{more}", names.join(", ")))
}

/// Returns the finding for a time whose `regular` run did not succeed, and which has `reruns`.
pub(super) fn after_reruns(
    regular: &Finding,
    account: &Account,
    reruns: &[&RecordedRun],
) -> Finding {
    let verdict = account.verdict();
    let before = format!("before it: {}: {}", regular.verdict.as_str(), regular.reason);
    let counted = || reruns.iter().filter(|run| account.difference(&run.results).is_none());
    let good = counted().rfind(|run| run.results.verdict().is_success());
    // The run that has made up for the time need not have a record.
    let last = counted().next_back().filter(|run| {
        verdict != Verdict::MadeUp || account.last_run().is_none_or(|it| it <= run.results.id)
    });
    match (verdict, good.or(last)) {
        (Verdict::MadeUp, Some(run)) => {
            let (marked_by, how) = decision_in(&run.records[0]).unzip();
            let reason = format!("{}; {before}", how.as_deref().unwrap_or("a later run succeeded"));
            let finished_at = run.records.iter().filter_map(|it| it.finished_at).max();
            Finding { verdict, reason, delay: None, finished_at, marked_by, ..describe(run, None) }
        }
        (Verdict::MadeUp, None) => {
            let how = "a later run or a mark has done its work, and its record is deleted";
            Finding::new(verdict, format!("{how}; {before}"))
        }
        (Verdict::Pending, _) if regular.verdict != verdict => Finding {
            verdict,
            reason: format!("a rerun has not ended; {before}"),
            ..regular.clone()
        },
        (Verdict::Failed | Verdict::Lost | Verdict::Missed | Verdict::Cancelled, Some(run))
            if regular.verdict == Verdict::Unknown =>
        {
            Finding { verdict, reason: shortfall(account, run), delay: None, ..describe(run, None) }
        }
        (Verdict::Unknown, None) if regular.verdict != verdict => {
            Finding::new(verdict, format!("the history may have deleted a success; {before}"))
        }
        _ => {
            // A child has a record for each parent that has kept it from running.
            let last = reruns.iter().rfind(|run| run.results.verdict() != Verdict::Skipped);
            let last = last.map(|run| format!("; {}", shortfall(account, run))).unwrap_or_default();
            Finding { verdict, reason: format!("{}{last}", regular.reason), ..regular.clone() }
        }
    }
}

/// Returns the person who has marked the work of a run as done, and that decision in words.
fn decision_in(execution: &Execution) -> Option<(String, String)> {
    if let Some(mark) = execution.mark() {
        return Some((mark.by.clone(), format!("marked as done by {}: {}", mark.by, mark.note)));
    }
    let mark = execution.course.workflow.as_ref()?.marks().next()?;
    Some((
        mark.by.clone(),
        format!("step {} was marked as done by {}: {}", mark.step, mark.by, mark.note),
    ))
}

/// Returns why a rerun has not made up for its time.
fn shortfall(account: &Account, run: &RecordedRun) -> String {
    let (id, own) = (run.results.id, describe(run, None));
    if let Some(difference) = account.difference(&run.results) {
        return format!("run {id} does not count, because it had {difference}");
    }
    if !own.verdict.is_success() {
        return format!("rerun {id}: {}: {}", own.verdict.as_str(), own.reason);
    }
    let missing = account.missing();
    let names = missing.iter().map(|it| it.node.as_ref().map_or("other nodes", |it| it.as_str()));
    let more = if missing.len() > NAMED_MAX { " and more" } else { "" };
    format!("rerun {id} left out {}{more}", Vec::from_iter(names.take(NAMED_MAX)).join(", "))
}

fn reason_of(execution: &Execution) -> &str {
    match &execution.span {
        _ if execution.outcome == Outcome::Running => "it is running",
        _ if execution.outcome.is_open() && execution.is_retry() => "it waits for a retry",
        _ if execution.outcome.is_open() => "it waits for its start",
        // The reason of a range begins with its times, which a report may show only in part.
        Some(_) => Reason::without_range(&execution.reason),
        None => &execution.reason,
    }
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
