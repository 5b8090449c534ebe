//! Queries of the execution history and of the audit log: [`Query`], and its result [`Page`].

use std::sync::Arc;

use crate::history::audit_entry::AuditEntry;
use crate::id::{ExecutionId, JobName, LogIndex, NodeId};
use crate::model::execution::Execution;
use crate::time::Wall;

/// The most executions that [`Select::During`] counts. Writes wait meanwhile.
pub const COUNTED_MAX: u64 = 200_000;

/// A query for executions, or for entries of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The job's name.
    pub job: JobName,
    /// The open executions of the job, which the store does not have. They are merged into the
    /// result.
    pub open: Vec<Arc<Execution>>,
    /// What the query returns.
    pub select: Select,
}

/// What a [`Query`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Select {
    /// This execution, with its whole output.
    One(ExecutionId),
    /// A page of the job's executions.
    Part {
        /// The sort key. Executions with the same key are sorted by id, which is the order of their
        /// creation.
        sort: Sort,
        /// The direction.
        order: Order,
        /// The number of executions to skip.
        skip: u64,
        /// The most executions to return.
        limit: u64,
        /// The most bytes of output of each execution. The end of the output is kept.
        output_len_max: u64,
    },
    /// Ended executions of all jobs, sorted by job name and id, with their whole output. A page has
    /// as many as fit, and the page after the last one is empty.
    Ended {
        /// The last execution of the previous page. It belongs to the job that the query names.
        after: Option<ExecutionId>,
    },
    /// Entries of the audit log, newest first, and no executions.
    Deeds {
        /// Whether to return the entries of one job, or all.
        of: Subject,
        /// Only entries before this one.
        before: Option<ExecutionId>,
        /// The most entries to return.
        limit: u64,
    },
    /// Ended executions of all jobs, sorted by their end, without output. [`Page::total`] is their
    /// number, up to [`COUNTED_MAX`].
    During {
        /// The period in which they ran.
        period: Period,
        /// The most executions to return.
        limit: u64,
    },
    /// The executions that ended last on a node, newest first, without output.
    OnNode {
        /// The node.
        node: NodeId,
        /// The most executions to return.
        limit: u64,
    },
    /// Ended executions of the job that are [for](Execution::time) scheduled times in a period,
    /// sorted by id, without output and without those of steps. [`Page::scan`] says where the next
    /// page begins.
    Scheduled {
        /// Start of the period, which is included.
        from: Wall,
        /// End of the period, which is included.
        to: Wall,
        /// Only executions after this one.
        after: Option<ExecutionId>,
    },
    /// A page of the job's executions without those of steps, newest first, without output.
    WithoutSteps {
        /// The number of executions to skip.
        skip: u64,
        /// The most executions to return.
        limit: u64,
    },
    /// A page of the executions of the steps of one run, oldest first, without output.
    StepsOf {
        /// The run.
        run: ExecutionId,
        /// The number of executions to skip.
        skip: u64,
        /// The most executions to return.
        limit: u64,
    },
    /// As [`Self::During`], for the jobs whose names begin with the name in the query.
    DuringByPrefix {
        /// The period in which they ran.
        period: Period,
        /// The most executions to return.
        limit: u64,
    },
    /// As [`Self::OnNode`], for the jobs whose names begin with the name in the query.
    OnNodeByPrefix {
        /// The node.
        node: NodeId,
        /// The most executions to return.
        limit: u64,
    },
    /// Executions of all jobs that ended in a period, the latest first, without output and without
    /// those of steps. [`Page::scan`] says where the next page ends.
    Latest {
        /// Start of the period, which is included.
        from: Wall,
        /// End of the period, which is not included.
        to: Wall,
        /// Whether only the jobs count whose names begin with the name in the query.
        is_by_prefix: bool,
        /// Whether those that have succeeded are left out. Then a page covers a longer time.
        skips_successes: bool,
    },
}

/// The period in which executions ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    /// Start of the period, which is included.
    pub from: Wall,
    /// End of the period, which is not included.
    pub to: Wall,
    /// Whether executions count too that ended after the period, but began before its end.
    pub has_later_ends: bool,
}

/// Which entries of the audit log a query returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The entries of the job that the query names, even if the job is deleted.
    Job,
    /// All entries. The job that the query names is ignored.
    Anything,
}

/// Sort key for executions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sort {
    /// The id, which is the order of creation.
    Id,
    /// The scheduled time.
    Due,
    /// The start.
    StartedAt,
    /// The end.
    FinishedAt,
    /// The number of the attempt.
    Attempt,
}

/// Sort direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Lowest first.
    Ascending,
    /// Highest first.
    Descending,
}

/// The result of a [`Query`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The executions, in the requested order.
    pub rows: Vec<Arc<Execution>>,
    /// The number of all executions of the job, including open ones.
    pub total: u64,
    /// The entries of the audit log, if the query asked for them.
    pub deeds: Vec<Arc<AuditEntry>>,
    /// What a page of [`Select::Scheduled`] or [`Select::Latest`] leaves out.
    pub scan: Scan,
}

/// The records that a page of [`Select::Scheduled`] or [`Select::Latest`] leaves out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scan {
    /// The value of `after` for the next page; `None` on the last one.
    pub next: Option<ExecutionId>,
    /// The limits of the history may have deleted records of the job's runs that were created
    /// before this time.
    pub complete_from: Option<Wall>,
    /// The value of `to` for the next page of [`Select::Latest`]; `None` on the last one.
    pub next_to: Option<Wall>,
    /// The limits of the history may have deleted the job's reruns for times before this one.
    #[doc(hidden)]
    pub reruns_from: Option<Wall>,
    /// The last log entry whose records damage may have destroyed, and a time after that entry.
    #[doc(hidden)]
    pub gap: Option<(LogIndex, Wall)>,
}

impl Scan {
    /// Returns what this page and the `later` one leave out together.
    #[doc(hidden)]
    pub fn and(self, later: Self) -> Self {
        Self {
            complete_from: self.complete_from.max(later.complete_from),
            reruns_from: self.reruns_from.max(later.reruns_from),
            gap: self.gap.max(later.gap),
            ..later
        }
    }
}
