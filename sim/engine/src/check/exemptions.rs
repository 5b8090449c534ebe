//! The cases in which a checker sees its rule broken, and lets that pass: [`Exemption`].
//!
//! Each has the sentence of the manual that allows it, and a test finds that sentence there. If no
//! such sentence can be written, the product is wrong.

use std::cell::RefCell;
use std::collections::BTreeMap;

macro_rules! exemptions {
    ($($name:ident in $page:literal: $sentence:literal,)*) => {
        /// A documented exception to the rule of a checker.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Exemption { $(#[doc = $sentence] $name,)* }

        impl Exemption {
            /// All exemptions, each with a page in `docs` and its sentence there.
            pub const ALL: &[(Self, &str, &str)] = &[$((Self::$name, $page, $sentence),)*];
        }
    };
}

exemptions! {
    OlderLevel in "reference/compatibility":
        "Until then the cluster keeps the rules of its level, with the faults that later levels \
         correct.",
    MajorityOfDisksLost in "internals/guarantees":
        "The guarantees assume that a majority of the servers keeps its synced data and has \
         correct clocks.",
    QuorumLostForGood in "internals/identity":
        "If it never comes back, the quorum is lost.",
    LogCut in "internals/identity":
        "So what a server cuts off after a crash may have been acknowledged.",
    SnapshotDamaged in "internals/guarantees":
        "A server repairs damaged files, and a damaged snapshot or history costs no vote",
    OwnVoteForgotten in "internals/identity":
        "A restored data directory lacks entries that the node had acknowledged, and votes that \
         it had given.",
    HistoryLimitsDiffer in "guides/recovery":
        "Each server deletes records by its own limits.",
    HistoryLost in "guides/recovery":
        "If no server has some part of the history, jobs continue",
    GapFromSnapshot in "guides/recovery":
        "or needs a snapshot to catch up, `history_lost` remains, even if nothing is missing.",
    RejoinAfterLoss in "guides/recovery":
        "If an agent, or a server with peers, has lost data that it had acknowledged, it can no \
         longer act under its old identity. It moves its remaining data to a directory \
         `replaced-*`, and joins as a new node.",
    HaltOnBadDisk in "guides/recovery":
        "A node also exits if a sync fails, or if it cannot read or repair its data at a start.",
    HaltOnLostEntry in "guides/recovery":
        "It exits if its log is truncated, if it cannot read an entry that it has not applied yet",
    HaltOfOldVersion in "reference/compatibility":
        "Older servers are rejected from then on.",
    LearnerVotes in "internals/identity":
        "a server whose log does not yet contain its promotion to voter may vote for a candidate \
         that lacks some of its entries.",
    StartForgotten in "internals/guarantees":
        "An older disk can repeat a start.",
    ResultLostWithDisk in "guides/recovery":
        "Results that it had not yet reported to the leader are lost.",
    ResultNotSynced in "reference/runs":
        "An execution is `lost` when its node is silent for a minute, or restarts without it.",
    ResultOfDeletedHistory in "reference/runs":
        "If the job's history was deleted meanwhile, the retry runs anyway.",
    ResultMissing in "guides/workflows":
        "The execution fails if a declared result is missing, too large, or contains a secret.",
    LateResult in "guides/workflows":
        "If the node comes back and reports the real result, that corrects the outcome of the \
         step and of its run.",
    Forced in "reference/runs":
        "`--force` overrides pauses, limits and `concurrency`, also for its retries, but not \
         slots and drains.",
    FoundBeyondLimit in "reference/runs":
        "One that still runs is listed, can be cancelled, and counts for concurrency, slots and \
         limits.",
    BegunBeforePause in "reference/runs":
        "Active runs continue with their retries and steps",
    DueOutsidePause in "internals/guarantees":
        "A paused job gets a new run only if a user forces it, or if its scheduled time lies \
         outside the pause.",
    CalledInPause in "guides/workflows":
        "If a pause covers the calling workflow, its active run can still finish its calls.",
    CalledInOtherTeam in "guides/workflows":
        "Both jobs have to belong to the same team.",
    CalledJobDeleted in "guides/workflows":
        "If the job is missing or disabled, the step fails.",
    PlaceGivenUp in "guides/workflows":
        "The run's next step waits until the run has these places back.",
    DeadlockAfterChange in "guides/workflows":
        "Lowering a limit while runs are active can still cause a deadlock, which ends when a \
         waiting step is missed.",
    LateReplacement in "reference/late":
        "runs with `concurrency: replace` use only the first and the last of these, from the \
         time at which they could first start.",
    LateByTurns in "reference/late":
        "No run is missed for the turns of `at_once`.",
    LateBesideRerun in "guides/rerun":
        "Regular runs take precedence, and are never missed because of a backfill.",
    RerunBeyondAtOnce in "guides/rerun":
        "If all active runs are waiting for other jobs of the rerun, those jobs start even though \
         that exceeds `--at-once`.",
    TimeTaken in "guides/rerun":
        "A time is left out if another run for that time starts before the backfill reaches it.",
    PlannedRunSkipped in "reference/late":
        "With `concurrency: forbid` or `replace`, all but the newest are `skipped`.",
    NodeTooSmall in "guides/fleet":
        "A job for a number of nodes is never assigned to a node that has fewer slots in total \
         than the job needs. A job for all nodes fails on such a node.",
    NoticeRepeated in "internals/guarantees":
        "It is sent twice only after a change of the leader or the rule, or if the receiver's \
         answer is lost",
    CallerCancelled in "guides/notifications":
        "It is also reported if the workflow was cancelled, which may then send nothing.",
    NoticeDropped in "guides/notifications":
        "dropped after a day or when its queue is full.",
    SecretOfOtherTeam in "guides/teams":
        "Its secrets, rules, calendars and limits apply only to its own jobs.",
    ChildDetached in "guides/teams":
        "If the owning team deletes the job or stops sharing it, the other team's child jobs are \
         disabled.",
    ChildReattached in "guides/teams":
        "An `undo` of that change enables them again.",
    ChildOfOtherTeam in "guides/teams":
        "the team `web` can name that job in `parents` or in a `wait` step",
    FollowsRename in "guides/apply":
        "References in child jobs are updated, and so are those in notification rules, roles and \
         secrets that name the job exactly",
    StepsFollowRename in "guides/workflows":
        "If the job is renamed, the steps that call it are updated.",
    RerunGoesOn in "guides/rerun":
        "When a run ends or is cancelled, the next run of the rerun starts, whichever team it \
         belongs to.",
    UndoKeepsSecret in "guides/apply":
        "Earlier values of secrets and tokens, key rotations and expulsions cannot be taken \
         back.",
    UndoOfActiveJob in "guides/workflows":
        "An active run keeps the steps with which it began, and its job cannot be deleted until \
         the run has ended.",
    PauseIsOver in "guides/apply":
        "A pause whose end has passed does not return.",
    PausedByFailures in "guides/fleet":
        "Only `cronclave resume --job NAME` ends the pause; saving or applying the job does \
         not.",
    Frozen in "guides/leases":
        "No lease can stop a virtual machine that is frozen together with its clock",
    OverlapBeforeChange in "reference/runs":
        "Runs that are already active together go on, and their retries can overlap.",
    LeaseForgotten in "guides/leases":
        "If a node comes back with an older copy of its disk, and no longer knows a run, that run \
         stays active until its lease has expired.",
    SurvivorAwaited in "reference/runs":
        "If it has a lease, it stays active even when its node no longer answers.",
    SurvivorForgotten in "reference/runs":
        "A node that comes back with an empty or older disk cannot tell whether the process has \
         ended, so you have to give such an execution up.",
    SurvivorUnknown in "reference/runs":
        "A node that is cut off cannot report such a process, so its execution becomes `lost` as \
         usual, and another run can start beside it.",
    SurvivorGivenUp in "reference/runs":
        "The execution then ends as `lost`, and other runs can start while the process still runs.",
    ShortResultRepeated in "internals/guarantees":
        "Only a result of less than 1 KiB may be sent twice.",
    EntriesForNewAddress in "internals/guarantees":
        "when a server gets a new address, its unanswered entries are sent once more.",
    SnapshotRetried in "guides/recovery":
        "If it had no room for a snapshot that it was sent, that snapshot is sent again within \
         ten seconds.",
    SuccessForgotten in "guides/rerun":
        "failed, but the history may have deleted a success for that time",
    ClearedInRun in "guides/rerun":
        "The same holds if `job clear-history` came in the middle of a run",
    LossRetried in "guides/rerun":
        "Further reruns then need no flag, and can repeat what the lost execution has done.",
    StepsLost in "guides/rerun":
        "or after a job has got or lost its steps.",
    TimeForgotten in "guides/rerun":
        "Times without a record run, unless they",
    ParametersForgotten in "guides/rerun":
        "If the history has deleted the regular run, the parameters get their present defaults.",
    ParametersOfBegunWork in "guides/rerun":
        "work that has begun keeps its values",
    ResultIsList in "guides/workflows":
        "A step with `for_each` or several nodes gives a list",
    CallerMarked in "guides/rerun":
        "A mark does not cover the runs of other jobs that the marked work has called.",
    IntervalSetBack in "guides/report":
        "for a job with `@every`, before the cluster's clock was set back",
    BeforeCreation in "guides/report":
        "Such a time may be missing if it has no record of its own.",
    WrongClocks in "internals/guarantees":
        "The guarantees assume that a majority of the servers keeps its synced data and has \
         correct clocks.",
    ClockSetBack in "internals/guarantees":
        "The guarantees assume that a majority of the servers keeps its synced data and has \
         correct clocks.",
}

thread_local! {
    /// A run stays on one thread, so pure helpers of checkers can count too.
    static APPLIED: RefCell<BTreeMap<Exemption, u64>> = RefCell::default();
}

impl Exemption {
    /// Returns `applies`, and counts it. Write `holds || exemption.allows(..)`, so that only a
    /// broken rule counts.
    pub(crate) fn allows(self, applies: bool) -> bool {
        if applies {
            APPLIED.with_borrow_mut(|all| *all.entry(self).or_default() += 1);
        }
        applies
    }

    /// Returns how often each has applied on this thread since the last call.
    pub(crate) fn take_counts() -> BTreeMap<Self, u64> {
        APPLIED.take()
    }
}
