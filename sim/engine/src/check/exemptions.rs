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
    RejoinAfterLoss in "guides/recovery":
        "An agent, or a server with peers, that has lost something that it acknowledged moves \
         its data to `replaced-*`, and joins as a new node.",
    HaltOnBadDisk in "guides/recovery":
        "A node also exits if a sync fails, or if it cannot read or repair its data at a start.",
    HaltOfOldVersion in "reference/compatibility":
        "Older servers are rejected from then on.",
    LearnerVotes in "internals/identity":
        "A server that is a learner by its own log also votes for a shorter log, because no \
         commit has needed it.",
    StartForgotten in "internals/guarantees":
        "An older disk can repeat a start.",
    ResultLostWithDisk in "guides/recovery":
        "Its unreported results are lost.",
    ResultNotSynced in "reference/runs":
        "An execution is `lost` when its node is silent for a minute, or restarts without it.",
    ResultOfDeletedHistory in "reference/runs":
        "If the job's history was deleted meanwhile, the retry runs anyway.",
    ResultMissing in "guides/workflows":
        "The execution fails if a declared result is missing, too large, or contains a secret.",
    LateResult in "guides/workflows":
        "A late result corrects a lost step and its run.",
    Forced in "reference/runs":
        "`--force` overrides pauses, limits and `concurrency`, also for its retries, but not \
         slots and drains.",
    FoundBeyondLimit in "reference/runs":
        "One that still runs is listed, can be cancelled, and counts for concurrency, slots and \
         limits.",
    BegunBeforePause in "reference/runs":
        "Active runs continue with their retries and steps",
    DueOutsidePause in "internals/guarantees":
        "A paused job gets no new run, unless that is forced or was due outside the pause.",
    CalledInPause in "guides/workflows":
        "A pause that covers the caller lets it finish its calls.",
    CalledInOtherTeam in "guides/workflows":
        "Both jobs need the same team.",
    CalledJobDeleted in "guides/workflows":
        "If the job is missing or disabled, the step fails.",
    DeadlockAfterChange in "guides/workflows":
        "A limit that is lowered during the runs can still cause a deadlock, and then a step is \
         missed.",
    LateReplacement in "reference/late":
        "runs with `concurrency: replace` use only the first and the last of these, from the \
         time at which they could first start.",
    LateByTurns in "reference/late":
        "No run is missed for the turns of `at_once`.",
    LateBesideRerun in "guides/rerun":
        "Regular runs go first, and are never missed because of a backfill.",
    RerunBeyondAtOnce in "guides/rerun":
        "If all its runs wait for other jobs, these start beyond `--at-once`.",
    TimeTaken in "guides/rerun":
        "A time is left out if another run does work for it first.",
    PlannedRunSkipped in "reference/late":
        "With `concurrency: forbid` or `replace`, all but the newest are `skipped`.",
    NodeTooSmall in "guides/fleet":
        "A job for a number of nodes never gets a node that is too small, and a job for all \
         nodes fails there.",
    NoticeRepeated in "internals/guarantees":
        "Duplicates need a new leader, a changed rule or a lost answer",
    NoticeDropped in "guides/notifications":
        "dropped after a day or when its queue is full.",
    SecretOfOtherTeam in "guides/teams":
        "These apply only within the team.",
    ChildDetached in "guides/teams":
        "If its owner deletes it or stops sharing it, these children are disabled.",
    ChildReattached in "guides/teams":
        "An `undo` enables them again.",
    ChildOfOtherTeam in "guides/teams":
        "that team can name it in `parents` or in a `wait` step",
    FollowsRename in "guides/apply":
        "Child jobs follow, and so do rules, roles and secrets with its exact name",
    StepsFollowRename in "guides/workflows":
        "Steps follow a rename",
    RerunGoesOn in "guides/rerun":
        "When one of its runs ends, also by a cancel, the next one starts, whichever team it \
         belongs to.",
    UndoKeepsSecret in "guides/apply":
        "Earlier values of secrets and tokens, key rotations and expulsions cannot be taken \
         back.",
    UndoOfActiveJob in "guides/workflows":
        "An active run keeps the steps with which it began, and its job cannot be deleted.",
    PauseIsOver in "guides/apply":
        "A pause whose end has passed does not return.",
    PausedByFailures in "guides/fleet":
        "Only `cronclave resume --job NAME` ends the pause; saving or applying the job does \
         not.",
    Frozen in "guides/leases":
        "No lease can stop a virtual machine that is frozen together with its clock",
    LeaseForgotten in "guides/leases":
        "A run that a node with an older disk has forgotten stays open until its lease has ended.",
    ShortResultRepeated in "internals/guarantees":
        "Only a result of less than 1 KiB may be sent twice.",
    SnapshotRetried in "guides/recovery":
        "A snapshot for which it had no room is sent again within ten seconds.",
    ParametersForgotten in "guides/rerun":
        "If the history has deleted the regular run, the present defaults apply.",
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
