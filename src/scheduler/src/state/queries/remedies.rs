//! What a user can do about the problem of a job: [`JobProblem::remedy`].

use crate::state::alerts::run_problems::{JobProblem, Kind, stopped_by};
use crate::verdict::recent::ACCOUNTS_KEPT;

impl JobProblem {
    /// Returns what to do about the problem.
    pub fn remedy(&self) -> String {
        let job = &self.job;
        if let (Some(_), Some(since)) = (self.recovered_at, self.arrears.since) {
            // The problem has only the last reason, so any of its times may have been dropped.
            let flag = if self.kind == Kind::Missed { " --dropped" } else { "" };
            // It lists only the last times, and the others can be as old as accounts get.
            let since = if self.arrears.has_more { since - ACCOUNTS_KEPT } else { since };
            return format!(
                "run what is missing: cronclave rerun --job {job} --since {since}{flag}"
            );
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
}
