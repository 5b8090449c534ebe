//! Messages between leader and agent about executions.

use serde::{Deserialize, Serialize};

use crate::dispatch::launch::LaunchSpec;
use crate::dispatch::lease::LeaseRequest;
use crate::id::{ExecutionId, Term};
use crate::model::execution::RunResult;
use crate::time::Wall;

/// A message about one execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Leader to agent: run this execution. Repeated until the execution is known to have started.
    Order(Order),
    /// Agent to leader: progress of an execution. Repeated until it is acknowledged.
    Report(Report),
    /// Leader to agent: the end of this execution is committed, and the agent can forget it.
    Ack(ExecutionId),
    /// Leader to agent: end this execution, or do not start it. Repeated until its end is in the
    /// log.
    Cancel {
        /// The leader's term.
        term: Term,
        /// The execution.
        execution: ExecutionId,
        /// The reason, for the execution history.
        reason: String,
    },
    /// Leader to agent: report on this execution, even if it is not in the journal.
    Inquire {
        /// The leader's term.
        term: Term,
        /// The execution.
        execution: ExecutionId,
    },
    /// Leader to agent: never start this execution. If it has started, it goes on.
    Withdraw {
        /// The leader's term.
        term: Term,
        /// The execution.
        execution: ExecutionId,
        /// The result to report if it has not started.
        result: RunResult,
    },
    /// Leader to agent: the answer to [`Progress::Leased`].
    #[doc(hidden)]
    Renewal {
        /// The execution.
        execution: ExecutionId,
        /// The request that is granted.
        request: LeaseRequest,
    },
    /// Leader to agent: stop waiting for what has survived the end of this execution, and report it
    /// as lost. Repeated until its end is in the log.
    #[doc(hidden)]
    GiveUp {
        /// The leader's term.
        term: Term,
        /// The execution.
        execution: ExecutionId,
        /// The reason, for the execution history.
        reason: String,
    },
}

impl Message {
    /// Returns whether it asks for a lease or renews one. Such a message is short, and must not
    /// wait behind orders and results.
    #[doc(hidden)]
    pub fn is_about_lease(&self) -> bool {
        matches!(
            self,
            Self::Renewal { .. }
                | Self::Report(Report {
                    progress: Progress::NeedsLease(_) | Progress::Leased { .. },
                    ..
                })
        )
    }
}

/// A leader's order to run an execution that is claimed in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The leader's term. An agent that has seen a higher one refuses the order.
    pub term: Term,
    /// What to run.
    pub spec: LaunchSpec,
    /// The slots that it takes, if its job sets a number.
    #[serde(default, rename = "slots@2")]
    pub slots: Option<u32>,
}

/// An agent's report on an execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The execution.
    pub execution: ExecutionId,
    /// Its progress.
    pub progress: Progress,
}

/// Progress of an execution on its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// Started at this time by the node's clock.
    Started(Wall),
    /// Ended with this result.
    Finished(RunResult),
    /// Not in the journal. This is only sent as the answer to [`Message::Inquire`].
    Unstarted,
    /// Not in the journal, because its order had no valid lease. The leader repeats it with one.
    #[doc(hidden)]
    NeedsLease(LeaseRequest),
    /// In the journal, with a lease that has to be renewed. This replaces the repeated reports of
    /// its start.
    #[doc(hidden)]
    Leased {
        /// The time of its start, while it runs.
        started: Option<Wall>,
        /// The request for the renewal.
        request: LeaseRequest,
    },
    /// It had to end, but this is still alive. It comes beside the reports of its start, and only
    /// to a leader that knows [level 12](crate::state::level::Level::SURVIVORS).
    #[doc(hidden)]
    Survives(String),
}
