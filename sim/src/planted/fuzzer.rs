//! Searches for a planted fault with the fuzz target `cluster`: [`Fuzzer`].

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::build::failed_at;
use super::program::Program;
use super::table::Verdict;
use super::{Judged, Options, Subject};

/// The most inputs for one fault, unless the options set a limit.
const INPUTS_MAX: u64 = 100_000;

/// A search that takes longer is ended. [`INPUTS_MAX`] inputs take about 20 minutes.
const SEARCH_MAX: Duration = Duration::from_secs(2 * 3_600);

/// Options of libFuzzer: 60 seconds for one input, and the number of inputs at the end.
const OPTIONS: [&str; 3] = ["-timeout=60", "-print_funcs=0", "-print_final_stats=1"];

/// Number of characters of a panic message that the table shows.
const MESSAGE_LEN_MAX: usize = 100;

/// Number of lines that are shown from the end of the output of a broken search.
const LINES_SHOWN: usize = 30;

/// The fuzz target with all faults.
pub(super) struct Fuzzer {
    /// The program, with the options of libFuzzer that `fuzz/run.py` uses for it.
    pub(super) program: Program,
    /// The directory for the input that finds each fault.
    pub(super) artifacts: PathBuf,
}

impl Fuzzer {
    /// Fuzzes from an empty corpus. An input counts only if it passes without the fault.
    pub(super) fn search(&self, fault: Subject, options: &Options) -> Result<Judged, String> {
        let input = self.artifacts.join(fault.name());
        fs::create_dir_all(&self.artifacts).map_err(failed_at(&self.artifacts))?;
        if input.exists() {
            fs::remove_file(&input).map_err(failed_at(&input))?;
        }
        let limits = [
            format!("-seed={}", options.fuzzer_seed),
            format!("-runs={}", options.seeds.unwrap_or(INPUTS_MAX)),
            format!("-exact_artifact_path={}", input.display()),
        ];
        let arguments = limits.iter().map(String::as_str).chain(OPTIONS);
        let arguments: Vec<OsString> = arguments.map(OsString::from).collect();
        let program = self.program.clone().with_fault(fault).with_time_limit(SEARCH_MAX);
        let begun = Instant::now();
        let (status, output) = program.output(&arguments)?;
        let time = begun.elapsed();
        let inputs = output.lines().find_map(|line| line.split_once("executed_units: "));
        let inputs = inputs.and_then(|(_, count)| count.parse().ok());
        let panic = output.lines().skip_while(|line| !line.contains("panicked at ")).nth(1);
        let verdict = match (inputs, panic) {
            (Some(_), None) if status == Some(Some(0)) => Verdict::Survived,
            (Some(_), Some(message)) => {
                if self.program.output(&[input.clone().into()])?.0 != Some(Some(0)) {
                    return Err(format!("{} also fails without the fault", input.display()));
                }
                let run = message.chars().take(MESSAGE_LEN_MAX).collect();
                Verdict::Found { by: "fuzzer".to_owned(), run }
            }
            (None, _) | (_, None) => {
                let lines: Vec<&str> = output.lines().collect();
                return Err(lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n"));
            }
        };
        Ok((verdict, inputs.unwrap_or(0), time))
    }
}

#[cfg(test)]
mod tests {
    use cronclave_sim_engine::planted::OpenraftFault;

    use super::*;
    use crate::planted::tests::options;

    #[test]
    fn only_a_panic_that_needs_the_fault_counts() {
        let dir = tempfile::tempdir().unwrap();
        let search = |script: &str| {
            let program = Program::new("sh".into()).with_arguments(["-c", script, "fuzzer"]);
            let fuzzer = Fuzzer { program, artifacts: dir.path().into() };
            let fault = Subject::Openraft(OpenraftFault::QuorumTooSmall);
            fuzzer.search(fault, &options(&[])).map(|(verdict, inputs, _)| (verdict, inputs))
        };
        let count = "echo stat::number_of_executed_units: 7 >&2";
        let panic = format!("printf 'panicked at a.rs:1\\ntwo leaders\\n'; {count}; exit 77");
        let with_fault = format!("[ -z \"$CRONCLAVE_OPENRAFT_FAULT\" ] || {{ {panic}; }}");
        let found = Verdict::Found { by: "fuzzer".to_owned(), run: "two leaders".to_owned() };
        assert_eq!(search(&with_fault), Ok((found, 7)));
        assert_eq!(search(count), Ok((Verdict::Survived, 7)));
        assert!(search(&panic).unwrap_err().ends_with("also fails without the fault"));
        assert!(
            search(&format!("{count}; echo timeout; exit 70")).unwrap_err().contains("timeout")
        );
    }
}
