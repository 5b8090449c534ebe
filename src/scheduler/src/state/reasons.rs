//! Why a run waits or did not start: the types, their texts, and the way back from a text.
//!
//! The log and the history hold reasons as text, and `apply` writes some of them. So a text changes
//! only with a new level: the texts that this module reads are part of the stored format.

use std::fmt;
use std::time::Duration;

use crate::id::{ExecutionId, JobName, NodeName};
use crate::model::job::Concurrency;
use crate::model::options::RunOn;
use crate::model::wildcard::matches;
use crate::state::alerts::run_problems::STOPPED;
use crate::state::limits::ALL_RESULTS_LEN_MAX;
use crate::state::pauses::Pause;
use crate::time::Wall;

/// What keeps a run, a step, an item or a retry from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Hold {
    /// The delay before a retry.
    Backoff { until: Wall },
    /// A person has to decide, `until` the step times out.
    Approval { until: Wall },
    /// The job, one of its labels, its team or the cluster is paused.
    Paused(Pause),
    /// The concurrency policy lets another run of the job go first.
    EarlierRun { policy: Concurrency, execution: ExecutionId },
    /// The previous attempt was given up as lost, but still runs; or an execution with a lease
    /// does, whose job was deleted.
    LostAttempt { execution: ExecutionId, node: Option<NodeName> },
    /// `max` runs with a label are in progress.
    Limit { label: String, max: u32 },
    /// The team of the job has reached a quota.
    Quota { team: String, kind: QuotaKind, max: u32 },
    /// Other runs are ahead of it at a limit or a quota.
    QueuedBehindOthers,
    /// The results of the active workflows take too much memory for another one.
    ResultsFull,
    /// Other nodes of its run come first, because of `at_once`.
    NodeTurn,
    /// Its `node` is full, or all that match. Numbers would show the runs of other teams.
    Slots { node: Option<NodeName> },
    /// It needs more slots than its `node` has, or the largest one that matches.
    TooLarge { needs: u32, largest: u32, node: Option<NodeName> },
    /// It needs a node that is drained.
    Drained(NodeName),
    /// No matching node is there, or not the `required` one.
    NoNode { required: Option<NodeName> },
    /// The step waits for a run of another job.
    OtherJob,
    /// After a recovery or a restore, the old cluster may have a lease for the job, or for a place
    /// in the limit of `label`.
    #[doc(hidden)]
    OldLease { until: Wall, label: Option<String> },
    /// A run that the old cluster has started is still active on `node`.
    #[doc(hidden)]
    OldRun { node: NodeName },
}

/// A quota of a team for which runs wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QuotaKind {
    /// Runs in progress.
    Runs,
    /// Starts in one minute.
    RunsPerMinute,
}

impl Hold {
    /// Returns the hold without its details.
    pub fn kind(&self) -> ReasonKind {
        match self {
            Self::Backoff { .. } => ReasonKind::Backoff,
            Self::Approval { .. } => ReasonKind::Approval,
            Self::Paused(_) => ReasonKind::Paused,
            Self::EarlierRun { .. } => ReasonKind::EarlierRun,
            Self::LostAttempt { .. } => ReasonKind::LostAttempt,
            Self::Limit { .. } => ReasonKind::Limit,
            Self::Quota { .. } => ReasonKind::Quota,
            Self::QueuedBehindOthers => ReasonKind::Queued,
            Self::ResultsFull => ReasonKind::ResultsFull,
            Self::NodeTurn => ReasonKind::NodeTurn,
            Self::Slots { .. } => ReasonKind::Slots,
            Self::TooLarge { .. } => ReasonKind::TooLarge,
            Self::Drained(_) => ReasonKind::Drained,
            Self::NoNode { .. } => ReasonKind::NoNode,
            Self::OtherJob => ReasonKind::OtherJob,
            Self::OldLease { .. } | Self::OldRun { .. } => ReasonKind::OldCluster,
        }
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Backoff { until } => write!(f, "the backoff before its retry ends at {until}"),
            Self::Approval { until } => write!(f, "it needs an approval by {until}"),
            Self::Paused(pause) => f.write_str(&pause.explain()),
            Self::EarlierRun { policy, execution } => {
                write!(f, "concurrency {}: execution {execution} is still open", policy.as_str())
            }
            Self::LostAttempt { execution, node } => {
                let node = node.as_ref().map_or("its node", NodeName::as_str);
                write!(f, "execution {execution} still runs on {node}")
            }
            Self::Limit { label, max } => {
                let runs = if *max == 1 { "run" } else { "runs" };
                write!(f, "the limit of {max} {runs} with the label {label} is reached")
            }
            Self::Quota { team, kind, max } => {
                let what = match kind {
                    QuotaKind::Runs => "simultaneous runs",
                    QuotaKind::RunsPerMinute => "runs per minute",
                };
                write!(f, "the team {team} has reached its quota of {what}: {max}")
            }
            Self::OtherJob => f.write_str("it waits for another job"),
            Self::OldLease { until, label: None } => {
                write!(f, "a lease of the old cluster may be valid until {until}")
            }
            Self::OldLease { until, label: Some(label) } => {
                write!(f, "a lease of the old cluster may fill the limit of {label} until {until}")
            }
            Self::OldRun { node } => {
                write!(f, "a run of the old cluster is still active on {node}")
            }
            Self::QueuedBehindOthers => f.write_str("other runs came first"),
            Self::ResultsFull => {
                write!(f, "the active runs have over {} MiB of results", ALL_RESULTS_LEN_MAX >> 20)
            }
            Self::NodeTurn => f.write_str("other nodes of its run come first (at_once)"),
            Self::Slots { node } => {
                let nodes = if node.is_some() { "node has" } else { "nodes have" };
                write!(f, "its {nodes} no free slots for it (max-runs)")
            }
            Self::TooLarge { needs, largest, node: Some(node) } => {
                write!(f, "it needs {needs} slots, but {node} has max-runs {largest}")
            }
            Self::TooLarge { needs, largest, node: None } => {
                write!(f, "it needs {needs} slots, but max-runs is at most {largest} on its nodes")
            }
            Self::Drained(node) => write!(f, "{node} is drained"),
            Self::NoNode { required: Some(node) } => {
                write!(f, "it has to run on {node}, which is not available")
            }
            Self::NoNode { required: None } => f.write_str("no node is available"),
        }
    }
}

/// The other stored reasons that programs tell apart.
#[derive(Clone, Copy)]
pub(crate) enum Reason<'a> {
    /// A wait has taken as long as `option` allows.
    Expired { after: Duration, option: &'static str, why: &'a dyn fmt::Display },
    /// A node refuses an order, because it has been restarted with this smaller `max-runs`.
    NodeShrunk(u32),
    /// An option with this value lets only the newest scheduled time run.
    DueAgain(&'static str, &'static str),
    /// More scheduled times are late than `misfire_max` allows.
    TooManyLate(u32),
    /// The ending of a parent job is not the one that its child runs on.
    Parent { job: &'a JobName, ending: &'a str, run_on: RunOn },
    /// A job is paused after this number of failed runs.
    Failures(u32),
    /// The notice of such a pause, with the reason of the last failure.
    PauseNotice(u32, &'a str),
    /// A leader has given up an execution whose node was silent for this long.
    Silence(Duration),
    /// The same for an execution with a lease, which has expired in this time. Whether that has
    /// ended its processes is known only to its node.
    LeaseEnded(Duration),
    /// A job has stopped running: this many runs in a row were skipped, the last for this reason.
    Stopped(u64, &'a str),
}

const SILENCE: &str = "its node did not answer for ";

impl Reason<'_> {
    /// Returns whether an execution is lost by [`Self::Silence`], so that its node knows more.
    pub(crate) fn is_silence(reason: &str) -> bool {
        reason.starts_with(SILENCE)
    }

    /// Returns the reason of a range of scheduled times without the times at its start. The colon
    /// after them is part of the stored format.
    pub(crate) fn without_range(reason: &str) -> &str {
        reason.split_once(": ").map_or(reason, |(_, cause)| cause)
    }
}

const PAUSE_NOTICE: &str = "the job is paused, since ";

impl fmt::Display for Reason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Expired { after, option, why } => {
                write!(f, "it could not start within {} s ({option}): {why}", after.as_secs())
            }
            Self::Silence(time) => write!(f, "{SILENCE}{} s", time.as_secs()),
            Self::LeaseEnded(time) => {
                write!(f, "{}, and its lease has expired", Self::Silence(time))
            }
            Self::Stopped(runs, last) => {
                write!(f, "{STOPPED}{runs} runs in a row were skipped: {last}")
            }
            Self::NodeShrunk(max) => {
                write!(f, "it needs more slots than its node has now: max-runs is {max}")
            }
            Self::DueAgain(option, value) => {
                write!(f, "{option} {value}: it was due again before it could run")
            }
            Self::TooManyLate(1) => f.write_str("misfire_max 1: only the newest late run starts"),
            Self::TooManyLate(max) => {
                write!(f, "misfire_max {max}: only the newest {max} late runs start")
            }
            Self::Parent { job, ending, run_on } => {
                write!(f, "its parent {job} {ending}, and it runs on {}", run_on.as_str())
            }
            Self::Failures(1) => f.write_str("a run has failed (pause_after_failures)"),
            Self::Failures(runs) => {
                write!(f, "{runs} runs in a row have failed (pause_after_failures)")
            }
            Self::PauseNotice(runs, last) => {
                let colon = if last.is_empty() { "" } else { ": " };
                write!(f, "{PAUSE_NOTICE}{}{colon}{last}", Self::Failures(runs))
            }
        }
    }
}

/// A reason without its details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the first ones are the variants of `Hold`")]
pub enum ReasonKind {
    Backoff,
    Approval,
    Paused,
    EarlierRun,
    LostAttempt,
    Limit,
    Quota,
    Queued,
    ResultsFull,
    NodeTurn,
    Slots,
    TooLarge,
    Drained,
    NoNode,
    /// Newer scheduled times have taken its place.
    Superseded,
    /// It runs after a success of its parent, and there was none.
    ParentFailed,
    /// The option `pause_after_failures` has begun a pause.
    FailurePause,
    /// A step waits for a run of another job.
    OtherJob,
    /// After a recovery or a restore, something of the old cluster may still run.
    OldCluster,
}

impl ReasonKind {
    /// The kinds of holds, with their names in the API and the metrics.
    pub const HOLDS: [(Self, &str); 16] = [
        (Self::Backoff, "backoff"),
        (Self::Approval, "approval"),
        (Self::Paused, "paused"),
        (Self::EarlierRun, "earlier_run"),
        (Self::LostAttempt, "lost_attempt"),
        (Self::Limit, "limit"),
        (Self::Quota, "quota"),
        (Self::Queued, "queued"),
        (Self::ResultsFull, "results_full"),
        (Self::NodeTurn, "node_turn"),
        (Self::Slots, "slots"),
        (Self::TooLarge, "too_large"),
        (Self::Drained, "drained"),
        (Self::NoNode, "no_node"),
        (Self::OtherJob, "other_job"),
        (Self::OldCluster, "old_cluster"),
    ];

    /// The form of each text. The first match counts, so those with words of users come first.
    const FORMS: [(&str, Self); 25] = [
        ("the cluster was paused at *", Self::Paused),
        ("jobs with the label * were paused at *", Self::Paused),
        ("the job was paused at *", Self::Paused),
        ("the team * was paused at *", Self::Paused),
        ("the limit of * is reached", Self::Limit),
        ("a lease of the old cluster may *", Self::OldCluster),
        ("a run of the old cluster is still active on *", Self::OldCluster),
        ("the backoff before its retry ends at *", Self::Backoff),
        ("it needs an approval by *", Self::Approval),
        ("concurrency *: execution * is still open", Self::EarlierRun),
        ("execution * still runs on *", Self::LostAttempt),
        ("the team * has reached its quota of *", Self::Quota),
        ("other runs came first", Self::Queued),
        ("it waits for another job", Self::OtherJob),
        ("the active runs have over * MiB of results", Self::ResultsFull),
        ("other nodes of its run come first (at_once)", Self::NodeTurn),
        ("its node* no free slots for it (max-runs)", Self::Slots),
        ("it needs * slots*max-runs *", Self::TooLarge),
        ("* is drained", Self::Drained),
        ("*, which is not available", Self::NoNode),
        ("no node *", Self::NoNode),
        ("*: it was due again before it could run", Self::Superseded),
        ("misfire_max *", Self::Superseded),
        ("its parent *, and it runs on success", Self::ParentFailed),
        ("* failed (pause_after_failures)", Self::FailurePause),
    ];

    /// Classifies the stored reason of an execution or of a pause. For a range of scheduled times
    /// and for a wait that has expired, it is the kind of the cause.
    pub fn of(reason: &str) -> Option<Self> {
        let heads = [
            "missed * times from *",
            "skipped * times from *",
            "it never started",
            "it could not start *",
        ];
        let cause = heads.iter().fold(reason, |text, form| match text.split_once(": ") {
            Some((head, cause)) if matches(form, head) => cause,
            Some(_) | None => text,
        });
        Self::FORMS.iter().find(|(form, _)| matches(form, cause)).map(|(_, kind)| *kind)
    }

    /// Returns why a job was paused, if `reason` is that of a notice about such a pause.
    pub fn cause_of_pause(reason: &str) -> Option<&str> {
        reason.strip_prefix(PAUSE_NOTICE)
    }
}
