//! Writes the report of a period as CSV, in which a spreadsheet evaluates no text: [`write()`].

use cronclave_scheduler::planning::report::result::{JobReport, Report, Verdict};

/// The characters with which a formula can begin.
const FORMULA_STARTS: [char; 4] = ['=', '+', '-', '@'];

const DETAIL_HEADINGS: &str =
    "job,due,due_last,count,verdict,started_at,finished_at,delay_seconds,attempts,nodes,run,reason";

/// Returns a line for each job, or with `has_details` for each scheduled time and each gap.
pub fn write(report: &Report, has_details: bool) -> String {
    let verdicts = Verdict::ALL.map(Verdict::as_str).join(",");
    let mut csv = match has_details {
        true => format!("{DETAIL_HEADINGS}\n"),
        false => format!("job,from,to,timezone,scheduled,{verdicts},gaps,notes\n"),
    };
    for job in &report.jobs {
        match has_details {
            true => write_details(&mut csv, job),
            false => write_counts(&mut csv, report, job),
        }
    }
    csv
}

fn write_counts(csv: &mut String, report: &Report, job: &JobReport) {
    let gaps =
        job.gaps.iter().map(|it| format!("unknown from {} to {}: {}", it.from, it.to, it.reason));
    let notes: Vec<String> = gaps.chain(job.notes.iter().cloned()).collect();
    let texts = [&job.job, &report.from, &report.to, &report.timezone].map(|it| text(it));
    let counts = Verdict::ALL.map(|verdict| job.count(verdict).to_string());
    let end = [job.gaps.len().to_string(), text(&notes.join("; "))];
    write_line(csv, &[&texts[..], &[job.scheduled.to_string()], &counts, &end].concat());
}

fn write_details(csv: &mut String, job: &JobReport) {
    let optional = |value: &Option<String>| text(value.as_deref().unwrap_or_default());
    for gap in &job.gaps {
        let start = [&job.job, &gap.from, &gap.to, "", Verdict::Unknown.as_str()];
        let cells = start.into_iter().chain([""; 6]).chain([gap.reason.as_str()]);
        write_line(csv, &cells.map(text).collect::<Vec<_>>());
    }
    for line in job.times.iter().flatten() {
        let cells = [
            text(&job.job),
            text(&line.due),
            optional(&line.due_last),
            line.count.to_string(),
            line.verdict.as_str().to_owned(),
            optional(&line.started_at),
            optional(&line.finished_at),
            line.delay_seconds.map(|delay| delay.to_string()).unwrap_or_default(),
            line.attempts.to_string(),
            text(&line.nodes.join(" ")),
            // Commands accept this form too, and no spreadsheet takes it for a date.
            optional(&line.run.as_ref().map(|id| format!("run-{id}"))),
            text(&line.reason),
        ];
        write_line(csv, &cells);
    }
}

fn write_line(csv: &mut String, cells: &[String]) {
    csv.push_str(&cells.join(","));
    csv.push('\n');
}

/// Returns a cell that stays text. An apostrophe stands before anything that a spreadsheet would
/// take for a formula, a number or a date. Control characters become spaces.
fn text(value: &str) -> String {
    let is_number = value.starts_with(|c: char| c.is_ascii_digit())
        && value.chars().all(|c| c.is_ascii_digit() || matches!(c, '-' | '.' | 'e'));
    let mut cell =
        String::from(if is_number || value.starts_with(['\t', '\r']) { "'" } else { "" });
    let value: String = value.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    // In many languages a spreadsheet begins a new cell after each semicolon.
    for part in value.split_inclusive(';') {
        let start = part.trim_start_matches(|c: char| c.is_whitespace() || c == '"');
        if start.starts_with(FORMULA_STARTS) && cell != "'" {
            cell.push('\'');
        }
        cell.push_str(part);
    }
    match cell.contains([',', '"', ';']) {
        true => format!("\"{}\"", cell.replace('"', "\"\"")),
        false => cell,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_stay_text_in_a_spreadsheet() {
        for (value, cell) in [
            ("=1+1", "'=1+1"),
            ("+1", "'+1"),
            ("-job", "'-job"),
            ("@every counted", "'@every counted"),
            ("\t=1", "' =1"),
            ("\rx", "' x"),
            ("\n =1", "'  =1"),
            ("a;=1", "\"a;'=1\""),
            ("=A(\"b\",1)", "\"'=A(\"\"b\"\",1)\""),
            ("a\nb\x1b[31m", "a b [31m"),
            ("007", "'007"),
            ("1e5", "'1e5"),
            ("12-1", "'12-1"),
            ("2026-11-01T02:00:00+01:00", "2026-11-01T02:00:00+01:00"),
            ("a-1", "a-1"),
            ("", ""),
        ] {
            assert_eq!(text(value), cell, "{value:?}");
        }
    }
}
