//! What went wrong in the ended runs of each job: [`JobProblem`].
//!
//! It is part of the replicated state, so all servers know the same, also after a restart and after
//! the execution history has dropped the runs.
//!
//! **Invariants**
//! - A job has at most one problem of each kind, and a job without any has no entry.
//! - A problem stays until a later run goes well, and for at least [`KEPT`] after it last occurred.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName, NodeName};
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::run_status::JobStatus;
use crate::model::text_ends::{error_line, error_line_of_level_9, head, last_line};
use crate::schedule::format_go_duration;
use crate::time::Wall;
use crate::verdict::recent::ACCOUNTS_KEPT;
use crate::verdict::{Arrears, Verdict};

/// How long a problem from which its job has recovered is kept after it last occurred.
pub const KEPT: Duration = Duration::from_secs(86_400);

/// The most bytes of a reason or a line of output. Servers hold them in memory for each job.
const TEXT_LEN_MAX: usize = 240;

/// The kind of a job's problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// An execution failed.
    Failed,
    /// The node of an execution died.
    Lost,
    /// A run could not start in time, or the job has stopped running because a run does not end.
    Missed,
    /// An execution started later than its job expects.
    Late,
    /// An execution took longer than its job expects.
    Overdue,
    /// A run is due, and no node can run it. This is never stored.
    Waiting,
    /// An execution is open on a node that does not answer. This is never stored.
    NodeSilent,
}

impl Kind {
    /// All values.
    #[doc(hidden)]
    pub const ALL: [Self; 7] = [
        Self::Failed,
        Self::Lost,
        Self::Missed,
        Self::Late,
        Self::Overdue,
        Self::Waiting,
        Self::NodeSilent,
    ];

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Lost => "lost",
            Self::Missed => "missed",
            Self::Late => "late",
            Self::Overdue => "overdue",
            Self::Waiting => "waiting",
            Self::NodeSilent => "node_silent",
        }
    }

    /// Returns the problems that the record of an execution shows.
    #[doc(hidden)]
    pub fn all_of(execution: &Execution) -> impl Iterator<Item = Self> + use<> {
        // A run that never started is reported as missed, or was not meant to run.
        let counts = execution.started_at.is_some() || execution.outcome.is_open();
        let kinds = [
            (Self::Failed, execution.outcome == Outcome::Failed && !execution.is_spare()),
            (Self::Lost, execution.outcome == Outcome::Lost && !execution.is_spare()),
            (Self::Missed, execution.outcome == Outcome::Missed),
            (Self::Late, counts && execution.course.marks.is_late),
            (Self::Overdue, counts && execution.course.marks.is_overdue),
        ];
        kinds.into_iter().filter_map(|(kind, is_there)| is_there.then_some(kind))
    }

    /// Returns the verdict of a scheduled time with this problem, if that leaves its work undone.
    pub(super) fn verdict(self) -> Option<Verdict> {
        match self {
            Self::Failed => Some(Verdict::Failed),
            Self::Lost => Some(Verdict::Lost),
            Self::Missed => Some(Verdict::Missed),
            Self::Late | Self::Overdue | Self::Waiting | Self::NodeSilent => None,
        }
    }
}

/// An execution that has ended, with its job after that.
#[derive(Clone, Copy)]
pub(crate) struct Ended<'a> {
    pub(crate) job: &'a Job,
    pub(crate) record: &'a Execution,
    /// For a rerun: whether it has ended, and leaves nothing to do for its time.
    pub(crate) rerun_is_done: Option<bool>,
}

impl Ended<'_> {
    fn has_set_status(self) -> bool {
        self.job.last_group.is_some_and(|group| group.id == self.record.group)
    }

    pub(super) fn is_old(self) -> bool {
        self.rerun_is_done.is_some() && !self.has_set_status()
    }

    /// Returns whether it shows a recovery from a problem that the job last had for `time`.
    pub(crate) fn ends(self, kind: Kind, time: Wall) -> bool {
        let is_failure = matches!(kind, Kind::Failed | Kind::Lost);
        match self.rerun_is_done {
            _ if is_failure && self.has_set_status() => self.job.status == JobStatus::Success,
            Some(is_done) => is_done && time <= self.record.time(),
            None => {
                !is_failure && matches!(self.record.outcome, Outcome::Succeeded | Outcome::Failed)
            }
        }
    }
}

/// All occurrences of one kind of problem of a job, with the details of the last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobProblem {
    /// The job's name.
    pub job: JobName,
    /// The kind of the problem.
    pub kind: Kind,
    /// The time at which the problem first occurred.
    pub since: Wall,
    /// When the problem last occurred.
    pub last_at: Wall,
    /// Number of executions or scheduled times with the problem.
    pub count: u64,
    /// When a run went well again; `None` if none has since `last_at`.
    pub recovered_at: Option<Wall>,
    /// The last execution with the problem.
    pub execution: Option<ExecutionId>,
    /// The node of that execution.
    pub node: Option<NodeName>,
    /// The exit code of that execution.
    pub exit_code: Option<i32>,
    /// The cause of the problem; may be empty.
    pub reason: String,
    /// The last line of the execution's output; may be empty.
    pub last_line: String,
    /// The line of that output that names an error; empty if there is none.
    #[serde(default, rename = "error_line@2")]
    pub error_line: String,
    /// The scheduled time for which the problem last occurred.
    #[doc(hidden)]
    #[serde(default, rename = "time@2")]
    pub time: Wall,
    /// Whether its scheduled times are made up. A recovery does not say that.
    #[doc(hidden)]
    #[serde(default, rename = "arrears@2")]
    pub arrears: Arrears,
}

impl JobProblem {
    /// Returns one occurrence without details.
    #[doc(hidden)]
    pub fn new(job: &JobName, kind: Kind, at: Wall) -> Self {
        Self {
            job: job.clone(),
            kind,
            since: at,
            last_at: at,
            count: 1,
            recovered_at: None,
            execution: None,
            node: None,
            exit_code: None,
            reason: String::new(),
            last_line: String::new(),
            error_line: String::new(),
            time: Wall::EPOCH,
            arrears: Arrears::default(),
        }
    }

    /// Returns the problem of one execution.
    #[doc(hidden)]
    pub fn of(execution: &Execution, kind: Kind, at: Wall) -> Self {
        let output = execution.process_output();
        Self {
            count: execution.span.map_or(1, |span| span.count),
            execution: Some(execution.id),
            node: execution.node.as_ref().map(|node| node.name.clone()),
            exit_code: execution.exit_code,
            reason: head(&reason(execution, kind), TEXT_LEN_MAX).to_owned(),
            last_line: Self::kept(Some(last_line(output)), execution),
            error_line: Self::kept(error_line(output), execution),
            ..Self::new(&execution.job, kind, at)
        }
    }

    /// Returns the problem of a job that has stopped running, for one of its skipped runs.
    pub(crate) fn of_stop(job: &Job, record: &Execution, at: Wall) -> Self {
        Self { time: job.scheduled_time_of(record), ..Self::of(record, Kind::Missed, at) }
    }

    /// Returns the `error_line` that servers of version 0.5.0 store for an execution.
    pub(super) fn error_line_of_level_9(execution: &Execution) -> String {
        Self::kept(error_line_of_level_9(execution.process_output()), execution)
    }

    /// Returns what is stored of a line of the output: nothing if it only repeats the reason.
    fn kept(line: Option<String>, execution: &Execution) -> String {
        let line = line.filter(|line| *line != execution.reason);
        head(&line.unwrap_or_default(), TEXT_LEN_MAX).to_owned()
    }

    /// Adds this problem to those of its job, and combines it with one of the same kind.
    #[doc(hidden)]
    pub fn add_to(mut self, problems: &mut Vec<Self>) {
        let Some(earlier) = problems.iter_mut().find(|it| it.kind == self.kind) else {
            return problems.push(self);
        };
        self.since = self.since.min(earlier.since);
        self.count = self.count.saturating_add(earlier.count);
        *earlier = self;
    }

    /// Returns whether the problem has not occurred for [`KEPT`], or longer if work is undone.
    #[doc(hidden)]
    pub fn is_old(&self, now: Wall) -> bool {
        now.saturating_since(self.last_at)
            > if self.arrears.count > 0 { ACCOUNTS_KEPT } else { KEPT }
    }
}

fn reason(execution: &Execution, kind: Kind) -> String {
    let expect = execution.course.expect;
    let within = |what: &str, option: &str, limit: Option<Duration>| {
        limit.map(|limit| format!("to {what} within {} ({option})", format_go_duration(limit)))
    };
    let limits = match kind {
        Kind::Late => [within("start", "expect_start_within", expect.start_within), None],
        Kind::Overdue => [
            within("end", "max_runtime", expect.max_runtime),
            within("end", "expect_end_by", expect.end_within),
        ],
        Kind::Failed | Kind::Lost | Kind::Missed | Kind::Waiting | Kind::NodeSilent => {
            return execution.reason.clone();
        }
    };
    format!("it is expected {}", limits.into_iter().flatten().collect::<Vec<_>>().join(" and "))
}

/// The start of the stored reason of a time that waits for the one before it.
pub(crate) const HELD_BY_PAST: &str = "depends_on_past:";

/// The start of the stored reason of a job that has stopped running.
pub(crate) const STOPPED: &str = "the job has stopped running, ";

/// Returns the active execution that such a reason names.
pub(crate) fn stopped_by(reason: &str) -> Option<ExecutionId> {
    let (_, rest) = reason.strip_prefix(STOPPED)?.split_once("execution ")?;
    rest.split(' ').next()?.parse().ok()
}

impl JobProblem {
    /// Returns whether scheduled times wait because of `depends_on_past`, and not for a node. Only
    /// the start of the reason says so, and that text is part of the stored format.
    #[doc(hidden)]
    pub fn is_held_by_past(&self) -> bool {
        self.kind == Kind::Waiting && self.reason.starts_with(HELD_BY_PAST)
    }

    /// Returns whether the job has stopped running because one of its runs does not end.
    #[doc(hidden)]
    pub fn is_stop(&self) -> bool {
        self.kind == Kind::Missed && stopped_by(&self.reason).is_some()
    }

    /// Returns what is wrong, in one sentence.
    pub fn text(&self) -> String {
        let Self { job, count, .. } = self;
        let (times, runs) = match count {
            1 => (String::new(), "a run".to_owned()),
            _ => (format!(" {count} times"), format!("{count} runs")),
        };
        match self.kind {
            Kind::Failed => format!("job {job} failed{times}"),
            Kind::Lost => format!("job {job} lost {runs}"),
            Kind::Missed if self.is_stop() => format!("job {job} stopped running"),
            Kind::Missed => format!("job {job} missed {runs}"),
            Kind::Late => format!("job {job} did not start in time{times}"),
            Kind::Overdue => format!("job {job} did not end in time{times}"),
            Kind::Waiting if self.is_held_by_past() => {
                format!("job {job} has {runs} waiting for an earlier one")
            }
            Kind::Waiting => format!("job {job} has {runs} waiting for a node"),
            Kind::NodeSilent => {
                let node = self.node.as_ref().map_or("a node", |node| node.as_str());
                format!("job {job} was running on {node}, which does not answer")
            }
        }
    }
}
