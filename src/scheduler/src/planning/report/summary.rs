//! The counts, lines and notes of one job, from its verdicts: [`Summary`].

use super::absent_nodes::lacks_node;
use super::findings::Finding;
use super::job_period::JobPeriod;
use super::lifetimes::Lifetimes;
use super::result::{Gap, JobReport, Line, LineRun, Verdict};
use super::runs::{describe, left_out_note};
use super::timetable::Timetable;
use super::{Options, ReportError};
use crate::model::late_times::Span;
use crate::time::{TICK, Wall};
use crate::verdict::{Accounts, MissingPiece};

/// The longest range whose scheduled times get a line each.
const LISTED_MAX: u64 = 100;

/// Writes the report of one job.
pub(super) struct Summary<'a, 'b> {
    pub(super) verdicts: &'a mut JobPeriod<'b>,
    /// Number of lines that the whole report can still have.
    pub(super) lines_left: &'a mut usize,
}

impl Summary<'_, '_> {
    /// Returns the report of the job.
    ///
    /// # Errors
    /// If it has too many lines.
    pub(super) fn finish(self) -> Result<JobReport, ReportError> {
        let notes = notes(self.verdicts);
        let JobPeriod { options, life, timetable, accounts, findings, gaps, .. } = self.verdicts;
        let mut counts = Verdict::ALL.map(|verdict| (verdict, 0_u64));
        let (mut lines, mut left_out) = (Vec::new(), 0);
        for (first, piece) in &findings.pieces {
            let recorded = piece.count.map(|count| Span { first: *first, last: piece.last, count });
            let Some(span) = recorded.or_else(|| timetable.span(*first, piece.last)) else {
                continue;
            };
            let verdict = piece.finding.verdict;
            let count = &mut counts[verdict as usize].1;
            *count = count.saturating_add(span.count);
            left_out += u64::from(verdict.is_success() && lacks_node(accounts, *first));
            if options.details.as_ref().is_some_and(|listed| listed.contains(&verdict)) {
                let spans = divided(timetable, span);
                *self.lines_left =
                    self.lines_left.checked_sub(spans.len()).ok_or(ReportError::TooManyLines)?;
                lines.extend(
                    spans.into_iter().map(|span| line(options, accounts, span, &piece.finding)),
                );
            }
        }
        gaps.sort();
        let gap = |((from, to), reason): &((Wall, Wall), String)| Gap {
            from: options.show(*from),
            to: options.show(*to),
            reason: reason.clone(),
        };
        Ok(JobReport {
            job: life.spec.name.to_string(),
            deleted: life.deleted.is_some(),
            scheduled: counts.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count)),
            counts: counts.into(),
            left_out,
            gaps: gaps.iter().map(gap).collect(),
            notes,
            times: options.details.is_some().then_some(lines),
        })
    }
}

/// Returns each time of a short range, if the timetable has them all, and else the whole range.
fn divided(timetable: &mut Timetable<'_>, span: Span) -> Vec<Span> {
    let is_short = (2..=LISTED_MAX).contains(&span.count);
    if !is_short || timetable.span(span.first, span.last) != Some(span) {
        return vec![span];
    }
    let next = |time: &Wall| timetable.first(*time + TICK, span.last);
    let times = std::iter::successors(Some(span.first), next);
    times.map(|time| Span { first: time, last: time, count: 1 }).collect()
}

fn line(options: &Options, accounts: &Accounts, span: Span, finding: &Finding) -> Line {
    let missing = matches!(finding.verdict, Verdict::Failed | Verdict::Lost).then(|| {
        let time = accounts.with_records(span.first, &Default::default());
        MissingPiece::listed(MissingPiece::of(&time.account, time.last_run()))
    });
    Line {
        missing: missing.unwrap_or_default(),
        due: options.show(span.first),
        due_last: (span.count > 1).then(|| options.show(span.last)),
        count: span.count,
        verdict: finding.verdict,
        reason: finding.reason.clone(),
        run: finding.run.map(|id| id.to_string()),
        started_at: finding.started_at.map(|time| options.show(time)),
        finished_at: finding.finished_at.map(|time| options.show(time)),
        delay_seconds: finding.delay.map(|delay| delay.as_micros() as f64 / 1e6),
        attempts: finding.attempts,
        nodes: finding.nodes.iter().map(ToString::to_string).collect(),
        marked_by: finding.marked_by.clone(),
        runs: all_runs(options, accounts, span.first),
    }
}

/// Returns the runs for a time, unless it has only its regular one.
fn all_runs(options: &Options, accounts: &Accounts, time: Wall) -> Vec<LineRun> {
    let runs = accounts.runs_for(time);
    if runs.iter().all(|run| run.is_regular_for(time)) {
        return Vec::new();
    }
    let account = accounts.at(time);
    let listed = runs.into_iter().map(|run| {
        let Finding { verdict, finished_at, .. } = describe(run, None);
        LineRun {
            run: run.results.id.to_string(),
            result: if verdict.is_success() { "succeeded" } else { verdict.as_str() }.to_owned(),
            finished_at: finished_at.map(|time| options.show(time)),
            params: run.results.params.iter().map(|(name, it)| (name.clone(), it.text())).collect(),
            counts: account.difference(&run.results).is_none(),
        }
    });
    listed.collect()
}

/// Returns the facts that explain the number of a job's scheduled times.
fn notes(verdicts: &JobPeriod<'_>) -> Vec<String> {
    let JobPeriod { options, life, .. } = verdicts;
    let period = (options.from, options.to);
    let since_start = |time: Option<Wall>| time.filter(|time| *time >= options.from);
    let mut notes = Vec::new();
    let mut note = |text: &str, time: Option<Wall>| {
        notes.extend(time.map(|time| format!("{text} {}", options.show_second(time))));
    };
    note("created at", since_start(life.created));
    for (name, time) in life.names.iter().rev() {
        note(&format!("renamed from {name} at"), since_start(Some(*time)));
    }
    let changes = life.versions.windows(2).filter(|it| !it[0].spec.has_times_of(&it[1].spec));
    let mut changes = changes.map(|pair| pair[0].since);
    let last = changes.find(|time| *time <= options.to);
    note("its scheduled times were last changed at", since_start(last));
    note("deleted at", life.deleted);
    if let Some(version) = life.versions.iter().find(|it| it.within(period).is_some()) {
        let spec = &version.spec;
        note("starts at", spec.starts_at.filter(|time| *time > options.from));
        note("expired at", spec.expires_at.filter(|time| *time < options.to));
        if !spec.rules().calendars.is_empty() {
            notes.push(format!(
                "not scheduled on the days of {}",
                spec.rules().calendars.join(", ")
            ));
        }
    }
    let left_out = verdicts.findings.pieces.values().flat_map(|it| &it.finding.left_out);
    notes.extend(left_out_note(&left_out.collect()));
    if !verdicts.unscheduled.is_empty() {
        notes.push("its times after other jobs are counted by its own records alone".to_owned());
    }
    notes
}

/// Returns the sentences about jobs that a report cannot list.
pub(super) fn general_notes(lifetimes: &Lifetimes, options: &Options) -> Vec<String> {
    let start = lifetimes.log_start.map(|start| {
        let start = options.show_second(start);
        format!("the audit log begins at {start}: jobs that were deleted before are not listed")
    });
    let count = Some(lifetimes.ephemeral).filter(|count| *count > 0 && !options.role.is_narrow());
    let ephemeral = count.map(|count| {
        format!("ephemeral jobs that were deleted after their success are not listed: {count}")
    });
    start.into_iter().chain(ephemeral).collect()
}
