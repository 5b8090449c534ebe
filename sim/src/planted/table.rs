//! The table of planted faults: [`Row`], for people and for the exit code.

use std::time::Duration;

/// The result for one planted fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Name of the fault.
    pub name: String,
    /// What is wrong, in a sentence.
    pub about: String,
    /// Checkers or gates of which one has to find it.
    pub expected: Vec<String>,
    /// The result.
    pub verdict: Verdict,
    /// Number of runs.
    pub runs: u64,
    /// Time that they took on one core, without building.
    pub time: Duration,
}

/// Whether a planted fault was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// One of those that have to find it has.
    Found {
        /// The checker or gate.
        by: String,
        /// The run.
        run: String,
    },
    /// Only others have found it: they may have found something else.
    FoundByOthers {
        /// Their names, with commas.
        by: String,
    },
    /// Nothing has found it.
    Survived,
    /// No fault was planted, and no checker has complained.
    Green,
    /// The simulator could not be built or run.
    Failed(String),
}

impl Row {
    /// Returns whether the result is as it has to be.
    pub fn is_well(&self) -> bool {
        match &self.verdict {
            Verdict::Found { .. } | Verdict::Green => true,
            Verdict::FoundByOthers { .. } | Verdict::Survived | Verdict::Failed(_) => false,
        }
    }

    /// Returns the result in one line.
    pub fn brief(&self) -> String {
        match &self.verdict {
            Verdict::Found { by, run } => format!("found by {by} ({run})"),
            Verdict::FoundByOthers { by } => format!("found by {by} ALONE"),
            Verdict::Survived => "SURVIVED".to_owned(),
            Verdict::Green => "green".to_owned(),
            Verdict::Failed(reason) => format!("FAILED: {reason}"),
        }
    }

    fn cells(&self) -> [String; 6] {
        let (result, by, run) = match &self.verdict {
            Verdict::Found { by, run } => ("found", by.clone(), run.clone()),
            Verdict::FoundByOthers { by } => ("BY OTHERS", by.clone(), String::new()),
            Verdict::Survived => ("SURVIVED", String::new(), String::new()),
            Verdict::Green => ("green", String::new(), String::new()),
            Verdict::Failed(_) => ("FAILED", String::new(), String::new()),
        };
        let seconds = format!("{:.1}", self.time.as_secs_f64());
        [self.name.clone(), result.to_owned(), by, run, self.runs.to_string(), seconds]
    }
}

const HEADS: [&str; 6] = ["fault", "result", "found by", "in", "runs", "core-s"];

/// The columns that hold numbers, which are aligned to the right.
const NUMBERS: [bool; 6] = [false, false, false, false, true, true];

/// Returns all rows as text, and under them what is wrong and what was expected.
pub fn render(rows: &[Row]) -> String {
    let cells: Vec<[String; 6]> =
        std::iter::once(HEADS.map(str::to_owned)).chain(rows.iter().map(Row::cells)).collect();
    let mut widths = [0; 6];
    for line in &cells {
        for (width, cell) in widths.iter_mut().zip(line) {
            *width = cell.chars().count().max(*width);
        }
    }
    let mut text = String::new();
    for line in &cells {
        let mut out = String::new();
        for ((cell, width), is_number) in line.iter().zip(widths).zip(NUMBERS) {
            match is_number {
                true => out.push_str(&format!("{cell:>width$}  ")),
                false => out.push_str(&format!("{cell:<width$}  ")),
            }
        }
        text.push_str(out.trim_end());
        text.push('\n');
    }
    for row in rows.iter().filter(|row| !row.is_well()) {
        text.push_str(&complaint(row));
    }
    let well = rows.iter().filter(|row| row.is_well()).count();
    text.push_str(&format!("{well} of {} are as they should be\n", rows.len()));
    text
}

fn complaint(row: &Row) -> String {
    let (name, about, expected) = (&row.name, &row.about, row.expected.join(" or "));
    match &row.verdict {
        Verdict::Failed(reason) => format!("{name} could not be tried: {reason}\n"),
        Verdict::Survived => {
            format!("{name} survived, and {expected} should have found it: {about}\n")
        }
        Verdict::FoundByOthers { by } if expected.is_empty() => {
            format!("{by} complained without a planted fault\n")
        }
        Verdict::FoundByOthers { by } => {
            format!("{name} was found by {by}, and not by {expected}: {about}\n")
        }
        Verdict::Found { .. } | Verdict::Green => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, expected: &[&str], verdict: Verdict) -> Row {
        let expected = expected.iter().map(|&name| name.to_owned()).collect();
        let (name, about) = (name.to_owned(), "It is wrong.".to_owned());
        Row { name, about, expected, verdict, runs: 12, time: Duration::from_millis(1_250) }
    }

    #[test]
    fn a_table_lines_up_and_ends_with_what_is_not_well() {
        let found = Verdict::Found { by: "log matching".to_owned(), run: "seed 7".to_owned() };
        let rows = [
            row("none", &[], Verdict::Green),
            row("forgotten", &["log matching"], found),
            row("kept", &["durability", "liveness"], Verdict::Survived),
            row("odd", &["durability"], Verdict::FoundByOthers { by: "no halt".to_owned() }),
            row("broken", &["durability"], Verdict::Failed("it does not compile".to_owned())),
        ];
        let expected = "\
fault      result     found by      in      runs  core-s
none       green                              12     1.2
forgotten  found      log matching  seed 7    12     1.2
kept       SURVIVED                           12     1.2
odd        BY OTHERS  no halt                 12     1.2
broken     FAILED                             12     1.2
kept survived, and durability or liveness should have found it: It is wrong.
odd was found by no halt, and not by durability: It is wrong.
broken could not be tried: it does not compile
2 of 5 are as they should be
";
        assert_eq!(render(&rows), expected);
        assert_eq!(rows.map(|row| row.is_well()), [true, true, false, false, false]);
    }

    #[test]
    fn a_complaint_without_a_fault_says_so() {
        let others = Verdict::FoundByOthers { by: "liveness".to_owned() };
        let text = render(&[row("none", &[], others)]);
        assert!(text.contains("liveness complained without a planted fault"), "{text}");
    }
}
