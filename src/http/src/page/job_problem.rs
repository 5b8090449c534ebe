//! A problem of a job, as the overview and the page of the job show it.

use std::collections::BTreeSet;
use std::time::Duration;

use cronclave_core::node::job_problems::Kind;
use cronclave_jobs::model::recent::Acknowledgement;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::State;
use cronclave_scheduler::verdict::Arrears;

use super::formatting::{Moment, address, link, number};
use super::history;
use super::reason::Reason;
use crate::ApiCall;
use crate::api::cluster::problem_groups::{Group, Member, line};

/// Maximum number of jobs that the row of a group names.
const NAMES_MAX: usize = 8;

/// How long before the start of a problem its first scheduled time is looked for.
const LONG_RUN: Duration = Duration::from_secs(3_600);

/// Maximum number of executions of a job among which the runs of a problem are counted.
const COUNTED_MAX: u64 = 100;

pub(super) struct Trouble {
    pub(super) job: String,
    pub(super) job_link: String,
    /// The URL of the newest run with the problem, or else of the job.
    pub(super) link: String,
    pub(super) kind: &'static str,
    /// The name of its kind in the API.
    pub(super) problem: &'static str,
    pub(super) words: &'static str,
    /// The id of the execution, if running it again can solve the problem.
    pub(super) again: Option<String>,
    /// Whether the run has steps, so that a repeat can keep those that have succeeded.
    pub(super) is_repeated: bool,
    /// The number of executions or scheduled times with the problem.
    pub(super) count: u64,
    /// The number of runs to which these executions belong, if it is known.
    runs: Option<u64>,
    pub(super) since: Moment,
    pub(super) last: Moment,
    pub(super) recovered: Option<Moment>,
    /// Whether the scheduled times with the problem are made up.
    pub(super) arrears: Arrears,
    pub(super) node: Option<String>,
    pub(super) reason: Reason,
    /// The line of the output that names the error, or else the last one.
    pub(super) line: String,
    /// The number of jobs that have this problem, and the first ones if there are several.
    pub(super) job_count: usize,
    pub(super) alike: Vec<Self>,
    /// The acknowledgement, in words.
    pub(super) note: Option<String>,
}

/// Returns an acknowledgement in words.
pub(super) fn acknowledged(it: &Acknowledgement) -> String {
    let by = if it.by.is_empty() { String::new() } else { format!(" by {}", it.by) };
    let colon = if it.note.is_empty() { "" } else { ": " };
    format!("Acknowledged{by}{colon}{}", it.note)
}

impl Trouble {
    fn counts_attempts(&self) -> bool {
        self.count > 1 && matches!(self.problem, "failed" | "lost")
    }

    /// Finds out from the history to how many runs the failed or lost executions belong.
    pub(super) async fn count_runs(&mut self, asked: &ApiCall) {
        let is_countable = self.counts_attempts() && self.count <= COUNTED_MAX;
        let (Ok(job), true) = (JobName::new(&self.job), is_countable) else { return };
        let (mut attempts, mut runs) = (0, BTreeSet::new());
        for row in history::newest(asked, &job, COUNTED_MAX).await {
            let rounds = row.earlier_rounds().iter().map(|it| it.outcome).chain([row.outcome]);
            let own = rounds.filter(|it| it.as_str() == self.problem && !row.is_spare()).count();
            if own > 0 && attempts < self.count {
                attempts += own as u64;
                runs.insert(row.group);
            }
        }
        self.runs = (attempts >= self.count).then_some(runs.len() as u64);
    }

    /// Says how often the problem has occurred; empty for once.
    pub(super) fn times(&self) -> String {
        let count = number(self.count);
        match self.runs {
            _ if self.count <= 1 => String::new(),
            runs if !self.counts_attempts() || runs == Some(self.count) => format!("{count} times"),
            Some(1) => format!("once, in {count} attempts"),
            Some(runs) => format!("{runs} times, in {count} attempts"),
            None => format!("in {count} attempts"),
        }
    }

    /// Returns the first scheduled time that may not be made up.
    pub(super) fn undone_since(&self) -> Option<Moment> {
        self.arrears.since.map(Moment)
    }

    /// Returns the URL of the plan for the scheduled times that are not made up, if there are any.
    pub(super) fn rerun_link(&self) -> Option<String> {
        // The state knows only the last of them. The history has those since the problem began.
        let known = self.arrears.since?;
        let since = if self.arrears.has_more { known.min(self.since.0 - LONG_RUN) } else { known };
        let (key, problem) = if self.job_count > 1 { ("alike", self.problem) } else { ("job", "") };
        Some(address(
            "rerun",
            &[("since", &since.to_string()), (key, &self.job), ("problem", problem)],
        ))
    }

    /// Returns one row for all problems of a group.
    pub(super) fn of_group(state: &State, group: &Group<'_>) -> Self {
        let (example, members) = (group.example(), group.members());
        let mut row = Self::new(state, example);
        if members.len() > 1 {
            let first = members.iter().take(NAMES_MAX);
            row.alike = first.map(|it| Self::new(state, it)).collect();
            (row.job_count, row.count, row.again) = (members.len(), 1, None);
            (row.since, row.arrears) = (Moment(group.period().0), group.arrears());
            row.node = group.place();
        }
        row
    }

    pub(super) fn new(state: &State, member: &Member<'_>) -> Self {
        let problem = member.problem;
        let (words, has_ended) = match problem.kind {
            Kind::Failed => ("failed", true),
            Kind::Lost => ("lost", true),
            Kind::Missed if problem.is_stop() => ("stopped running", false),
            Kind::Missed => ("missed", true),
            Kind::Late => ("late", false),
            Kind::Overdue => ("overdue", false),
            Kind::Waiting if problem.is_held_by_past() => ("waits for an earlier run", false),
            Kind::Waiting => ("waits for a node", false),
            Kind::NodeSilent => ("node does not answer", false),
        };
        let (job_link, id) = (link(&problem.job), problem.execution);
        Self {
            job: problem.job.to_string(),
            link: id.map_or_else(|| job_link.clone(), |id| format!("{job_link}/runs/{id}")),
            job_link,
            kind: if has_ended { words } else { "late" },
            problem: problem.kind.as_str(),
            words,
            again: id.filter(|_| has_ended).map(|id| id.to_string()),
            is_repeated: problem.kind == Kind::Failed
                && state.job(&problem.job).is_some_and(|job| job.spec.is_workflow()),
            count: problem.count,
            runs: None,
            since: Moment(problem.since),
            last: Moment(problem.last_at),
            recovered: problem.recovered_at.map(Moment),
            arrears: problem.arrears,
            node: problem.node.as_ref().map(ToString::to_string),
            reason: Reason::new(&problem.reason, &problem.job, id.unwrap_or_default()),
            line: line(problem).to_owned(),
            job_count: 1,
            alike: Vec::new(),
            note: member.note.map(acknowledged),
        }
    }
}
