//! Protocol of programs that act as an executor (executor `exec`): [`ProgramOutput`].
//!
//! The program gets its execution as one line of JSON on its standard input, and writes lines.
//! Lines that are JSON objects with `output` or `result` are interpreted, and so is an object
//! `results` if something reads them. All others are output as they are.

use std::collections::BTreeMap;

use cronclave_jobs::model::exact_numbers::ExactNumbers;
use cronclave_jobs::model::execution::{Outcome, RunResult};
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use serde::{Deserialize, Serialize};

use super::results::{Fields, Results};
use super::run_values::Marked;

/// Longer lines are output as they are.
const LINE_LEN_MAX: usize = 1 << 20;

/// The ways in which a line reports a failure, without white space, and the longest first.
const FAILURES: [&str; 3] =
    [r#""result":"failure""#, r#""result":"failed""#, r#""result":"error""#];

/// The execution, as the program gets it.
#[derive(Serialize)]
struct Request<'a> {
    job: &'a str,
    execution: String,
    due: String,
    attempt: u32,
    config: BTreeMap<&'a str, String>,
}

/// Returns the line for the program's standard input.
pub(super) fn request(spec: &LaunchSpec, marked: &Marked<'_>) -> Vec<u8> {
    let request = Request {
        job: spec.job.as_str(),
        execution: spec.execution.to_string(),
        due: spec.due.to_string(),
        attempt: spec.attempt,
        config: marked.config.iter().map(|(key, text)| (&**key, marked.filled(text))).collect(),
    };
    let mut line = serde_json::to_vec(&request).expect("texts and numbers are JSON");
    line.push(b'\n');
    line
}

/// A line from the program that is interpreted.
#[derive(Debug, Deserialize)]
struct Line {
    output: Option<String>,
    result: Option<Verdict>,
    #[serde(default)]
    reason: String,
}

/// A line from the program with results for later steps.
#[derive(Debug, Deserialize)]
struct ResultsLine {
    results: Fields,
}

/// Result of the execution, as the program reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Verdict {
    #[serde(alias = "success")]
    Succeeded,
    #[serde(alias = "failure", alias = "error")]
    Failed,
}

/// Interprets what the program writes.
#[derive(Debug, Default)]
pub(super) struct ProgramOutput {
    /// The beginning of a line that has not ended yet.
    held: Vec<u8>,
    /// The last bytes, without white space, of what was output of a JSON line that is too long.
    overlong: Option<Vec<u8>>,
    said: Option<(Verdict, String)>,
    /// Its results, if something reads them.
    results: Option<Results>,
}

impl ProgramOutput {
    /// Returns the interpreter for the program of an execution.
    pub(super) fn new(spec: &LaunchSpec) -> Self {
        Self { results: Results::of(spec), ..Self::default() }
    }

    /// Returns the results of a program that has ended, if something reads them.
    pub(super) fn take_results(&mut self) -> Option<Results> {
        self.results.take()
    }

    /// Takes the results in a line, and returns whether it has any.
    fn hear_results(&mut self, line: &[u8]) -> bool {
        let Some(results) = &mut self.results else { return false };
        let text = str::from_utf8(line).ok().filter(|text| text.trim_start().starts_with('{'));
        let Some((json, numbers)) = text.map(ExactNumbers::take) else { return false };
        let Ok(line) = serde_json::from_str::<ResultsLine>(&json) else { return false };
        results.add(line.results, &numbers);
        true
    }

    /// Returns the output in these bytes and in the unfinished line before them.
    pub(super) fn hear(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut output = Vec::new();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.held.extend_from_slice(part);
            if part.ends_with(b"\n") || self.held.len() > LINE_LEN_MAX {
                self.end_line(&mut output);
            }
        }
        output
    }

    /// Returns the output in a last line without a line end.
    pub(super) fn rest(&mut self) -> Vec<u8> {
        let mut output = Vec::new();
        self.end_line(&mut output);
        output
    }

    fn end_line(&mut self, output: &mut Vec<u8>) {
        let line = std::mem::take(&mut self.held);
        let is_cut = line.len() > LINE_LEN_MAX && !line.ends_with(b"\n");
        let begins = (is_cut && line.trim_ascii_start().starts_with(b"{")).then(Vec::new);
        if let Some(mut seen) = self.overlong.take().or(begins) {
            // The line is not parsed, but its failure must not turn into a success.
            seen.extend(line.iter().filter(|byte| !byte.is_ascii_whitespace()));
            let has = |text: &&str| seen.windows(text.len()).any(|it| it == text.as_bytes());
            if FAILURES.iter().any(has) {
                let limit = LINE_LEN_MAX >> 20;
                let reason =
                    format!("the program reported a failure in a line of over {limit} MiB");
                self.said = Some((Verdict::Failed, reason));
            }
            if let Some(results) = self.results.as_mut().filter(|_| has(&r#""results":{"#)) {
                let limit = LINE_LEN_MAX >> 20;
                results.fail(format!("the program gave results in a line of over {limit} MiB"));
            }
            let kept = seen.len().saturating_sub(FAILURES[0].len());
            self.overlong = is_cut.then(|| seen.split_off(kept));
            return output.extend(line);
        }
        let has_results = self.hear_results(&line);
        match serde_json::from_slice::<Line>(&line) {
            Ok(Line { output: None, result: None, .. }) if has_results => {}
            Ok(Line { output: None, result: None, .. }) | Err(_) => output.extend(line),
            Ok(Line { output: text, result, reason }) => {
                output.extend(text.unwrap_or_default().into_bytes());
                if let Some(verdict) = result {
                    self.said = Some((verdict, reason));
                }
            }
        }
    }

    /// Returns the result of an execution whose program has ended with `result`. A failure that the
    /// program reported counts, unless the program was killed.
    pub(super) fn judge(&self, result: RunResult) -> RunResult {
        match &self.said {
            Some((Verdict::Failed, reason)) if result.exit_code.is_some() => {
                let reason = match reason.is_empty() {
                    true => "the program reported a failure without a reason".to_owned(),
                    false => reason.clone(),
                };
                RunResult { outcome: Outcome::Failed, reason, ..result }
            }
            Some(_) | None => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failed;

    #[test]
    fn lines_are_output_or_a_result() {
        let text = "{\"output\":\"a\\n\"}\nplain\n{\"other\":1}\n{\"output\":\"b\"}\n\
                    {\"result\":\"failure\",\"reason\":\"no route\"}\n{\"output\":\"end\"}";
        for piece in [1, 7, text.len()] {
            let mut program = ProgramOutput::default();
            let mut output: Vec<u8> =
                text.as_bytes().chunks(piece).flat_map(|part| program.hear(part)).collect();
            output.extend(program.rest());
            assert_eq!(String::from_utf8(output).unwrap(), "a\nplain\n{\"other\":1}\nbend");
            let ended = RunResult {
                outcome: Outcome::Succeeded,
                exit_code: Some(0),
                ..failed(String::new())
            };
            let judged = program.judge(ended);
            assert_eq!((judged.outcome, judged.reason.as_str()), (Outcome::Failed, "no route"));
            let killed = program.judge(failed("timeout after 1s".to_owned()));
            assert_eq!(killed.reason, "timeout after 1s");
        }
    }

    #[test]
    fn failure_in_a_line_that_is_too_long_counts() {
        let piece = 4_096;
        // With the second length, the line is cut within the word `result`.
        for len in [2 * LINE_LEN_MAX, LINE_LEN_MAX + piece - 18] {
            for (word, outcome) in [("failed", Outcome::Failed), ("succeeded", Outcome::Succeeded)]
            {
                let text =
                    format!("{{\"output\":\"{}\", \"result\": \"{word}\"}}\n", "x".repeat(len));
                let mut program = ProgramOutput::default();
                let output = text.as_bytes().chunks(piece).flat_map(|part| program.hear(part));
                assert_eq!(output.count(), text.len());
                assert_eq!(program.hear(b"{\"output\":\"next\"}\n"), b"next");
                let (exit_code, ended) = (Some(0), failed(String::new()));
                let ended = RunResult { outcome: Outcome::Succeeded, exit_code, ..ended };
                assert_eq!(program.judge(ended).outcome, outcome);
            }
        }
    }
}
