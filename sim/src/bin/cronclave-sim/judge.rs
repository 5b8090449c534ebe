//! The command `judge`: prints the verdicts about a recording of real processes.

use std::path::Path;

/// The most violations that are printed for one checker.
const SHOWN_MAX: usize = 8;

/// Judges the recording in `dir`, and returns the exit code.
pub(crate) fn judge(dir: &Path) -> u8 {
    let verdicts = match cronclave_sim::recording::judge(dir) {
        Ok(verdicts) => verdicts,
        Err(reason) => return crate::refuse(&reason),
    };
    println!("{:24}{:>12}", "checker", "comparisons");
    for verdict in &verdicts {
        let result = if verdict.violations.is_empty() { "" } else { "  violated" };
        println!("{:24}{:12}{result}", verdict.checker, verdict.comparisons);
    }
    for verdict in &verdicts {
        for violation in verdict.violations.iter().take(SHOWN_MAX) {
            println!("VIOLATED {}: {violation}", verdict.checker);
        }
    }
    if verdicts.iter().all(|verdict| verdict.violations.is_empty()) { 0 } else { 129 }
}
