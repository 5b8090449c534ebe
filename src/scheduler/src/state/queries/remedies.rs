//! What a user can do about the problem of a job: [`JobProblem::remedy`].

use crate::state::alerts::run_problems::{JobProblem, Kind, stopped_by};
use crate::verdict::recent::ACCOUNTS_KEPT;

/// Maximum number of jobs that the advice for a group names.
const NAMES_MAX: usize = 20;

impl JobProblem {
    /// Returns what to do about the problem.
    pub fn remedy(&self) -> String {
        let job = &self.job;
        if let Some(rerun) = Self::rerun_advice(&[self]) {
            return rerun;
        }
        if let (None, Some(id)) = (self.recovered_at, stopped_by(&self.reason)) {
            return format!(
                "if it hangs, end it and set a timeout: cronclave job cancel {job} {id}"
            );
        }
        match (self.kind, self.execution) {
            (Kind::Failed | Kind::Overdue, Some(id)) => {
                format!("read the output: cronclave job logs {job} {id}")
            }
            (Kind::Failed | Kind::Overdue, None) | (Kind::Lost | Kind::Missed | Kind::Late, _) => {
                format!("see its runs: cronclave job history {job}")
            }
            (Kind::Waiting, _) if self.is_held_by_past() => {
                format!("rerun the earlier time, or mark it as done: cronclave job history {job}")
            }
            (Kind::Waiting, _) => "start a node with the job's tags, or correct them".to_owned(),
            (Kind::NodeSilent, _) => "start the node again; else the run ends as lost".to_owned(),
        }
    }

    /// Returns the rerun for the missing times of these problems, if they have ended and left any.
    #[doc(hidden)]
    pub fn rerun_advice(problems: &[&Self]) -> Option<String> {
        let first_time = |it: &&Self| {
            let since = it.recovered_at.and(it.arrears.since)?;
            // It lists only the last times, and the others can be as old as accounts get.
            Some(if it.arrears.has_more { since - ACCOUNTS_KEPT } else { since })
        };
        let since = problems.iter().filter_map(first_time).min()?;
        // A problem has only the last reason, so any of its times may have been dropped.
        let flag =
            if problems.iter().any(|it| it.kind == Kind::Missed) { " --dropped" } else { "" };
        if problems.len() > NAMES_MAX {
            return Some(format!("run what all jobs miss: cronclave rerun --since {since}{flag}"));
        }
        let jobs = Vec::from_iter(problems.iter().map(|it| it.job.as_str())).join(",");
        Some(format!("run what is missing: cronclave rerun --job {jobs} --since {since}{flag}"))
    }
}
