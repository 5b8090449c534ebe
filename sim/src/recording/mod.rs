//! Judges what `tests/robustness` has recorded of real processes, with the
//! [checkers](cronclave_sim_engine::check) of the simulator: [`judge`].
//!
//! A recording is a directory with `history.jsonl`, and with copies of all log segments of each
//! server in `n1`, `n2` and so on. The logs give the order of all changes.
//!
//! | module | contents |
//! |---|---|
//! | `events` | the lines of `history.jsonl` |
//! | `logs` | the records of each server, and the committed entries |
//! | `answers` | turns HTTP requests and answers into those of a node |
//! | `timeline` | shows everything to the checkers, in the order of time |

mod answers;
mod events;
mod logs;
mod timeline;

use std::path::Path;

use cronclave_sim_engine::check::Verdict;

use self::logs::Logs;

/// The checkers that judge a recording. The others need more than can be seen of real processes, or
/// rules that the recorded jobs do not have.
const CHECKERS: [&str; 17] = [
    "election",
    "halts",
    "log matching",
    "equal states",
    "equal histories",
    "durability",
    "linearizability",
    "run ledger",
    "targets",
    "reasons",
    "next instants",
    "what is started",
    "what clients have done",
    "job counters",
    "chains",
    "queues",
    "lost runs",
];

/// Checkers whose situations a short run may not have.
const MAY_BE_IDLE: [&str; 3] = ["chains", "queues", "lost runs"];

/// Judges the recording in `dir`. A checker that has compared nothing counts as violated.
///
/// The last verdict, `recording`, has what no checker can be shown: an answer that no state of the
/// log explains, or servers that have committed different entries.
///
/// # Errors
/// If the recording cannot be read.
pub fn judge(dir: &Path) -> Result<Vec<Verdict>, String> {
    let history = events::read(&dir.join("history.jsonl"))?;
    let mut findings = Findings::default();
    let logs = Logs::read(dir, history.machines, &mut findings)?;
    let all = timeline::check(&history, &logs, &mut findings)?;
    let mut verdicts = Vec::new();
    for name in CHECKERS {
        let verdict = all.iter().find(|verdict| verdict.checker == name);
        let mut verdict = verdict.ok_or_else(|| format!("there is no checker {name:?}"))?.clone();
        if verdict.comparisons == 0 && !MAY_BE_IDLE.contains(&name) {
            verdict.violations.push("the recording has nothing to compare".to_owned());
        }
        verdicts.push(verdict);
    }
    let Findings { comparisons, violations } = findings;
    verdicts.push(Verdict { checker: "recording", comparisons, violations });
    Ok(verdicts)
}

/// The comparisons and violations of the verdict `recording`.
#[derive(Debug, Default)]
struct Findings {
    comparisons: usize,
    violations: Vec<String>,
}

impl Findings {
    /// Counts a comparison, and stores `text` if it does not hold.
    fn check(&mut self, holds: bool, text: impl FnOnce() -> String) {
        self.comparisons += 1;
        if !holds {
            self.violations.push(text());
        }
    }
}
