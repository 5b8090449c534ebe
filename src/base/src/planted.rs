//! Faults that the simulator plants on purpose, to prove that its checkers find them: [`Fault`].
//!
//! A fault is a branch on [`is_planted`]. These branches are not in the source: the edits in
//! `sim/src/planted/edits` add them to a copy, which `make mutants` builds. Only the two that the
//! lab shows stand beside the rules that they break. Without the feature `planted-faults`, which
//! only the simulator sets, the compiler leaves those out too.
//!
//! To add a fault, add a variant here, its edit, and an entry in `sim/src/planted/detection.rs`,
//! which names the checker that has to find it.

#[cfg(feature = "planted-faults")]
pub mod branches;
pub mod stress;

#[cfg(feature = "planted-faults")]
use std::cell::Cell;
#[cfg(feature = "planted-faults")]
use std::marker::PhantomData;

/// Defines an enum of faults. Each variant has its name on the command line and in plans, and a doc
/// comment that says what is wrong.
#[doc(hidden)]
#[macro_export]
macro_rules! faults {
    (
        $(#[$attribute:meta])*
        pub enum $Faults:ident {
            $($(#[doc = $about:literal])+ $Fault:ident = $name:literal,)+
        }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $Faults {
            $($(#[doc = $about])+ $Fault,)+
        }

        impl $Faults {
            /// All faults.
            pub const ALL: &[Self] = &[$(Self::$Fault,)+];

            /// Returns the name on the command line and in plans.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$Fault => $name,)+
                }
            }

            /// Returns what is wrong, in a sentence.
            pub fn about(self) -> &'static str {
                match self {
                    $(Self::$Fault => concat!($($about),+).trim_start(),)+
                }
            }
        }
    };
}

faults! {
    /// A fault in the code of a node.
    pub enum Fault {
        /// A node starts what it is ordered to although lost executions still fill its slots.
        AgentIgnoresMaxRuns = "agent-ignores-max-runs",
        /// An agent that only dials out stays with a server that is cut off from the leader.
        AgentStaysWithItsServer = "agent-stays-with-its-server",
        /// A node on which no job can start is chosen like any other.
        BrokenNodeChosen = "broken-node-chosen",
        /// A run goes to any node with room, however busy that is.
        BusyNodeChosen = "busy-node-chosen",
        /// A cancelled execution goes on if it was given up as lost before its node heard of that.
        CancelForgottenWhenLost = "cancel-forgotten-when-lost",
        /// Two voters that cannot reach each other both count for the failure tolerance.
        CutOffVoterCounts = "cut-off-voter-counts",
        /// A server that has lost the end of its log, or all of it, starts under its old id.
        LostFilesIgnored = "lost-files-ignored",
        /// A node that was overloaded once never gets a run again.
        OverloadNeverEnds = "overload-never-ends",
        /// A recovered cluster runs the scheduled times since the end of its data.
        RecoveryRunsTimesAgain = "recovery-runs-times-again",
        /// A recovered cluster starts the executions that were open at the end of its data.
        RecoveryStartsOpenWork = "recovery-starts-open-work",
        /// A rerun forgets the finished items of a list that was edited.
        EditedListBeginsAnew = "edited-list-begins-anew",
        /// The start of a rerun counts as that of the regular run.
        RerunMakesNightLate = "rerun-makes-night-late",
        /// The report forgets a failure when the history deletes its records.
        FailureGoesWithRecords = "failure-goes-with-records",
        /// A day means the time of the present schedule, and not the one that was recorded.
        NightMovesWithSchedule = "night-moves-with-schedule",
        /// A step calls a new run if a default of the called job has changed.
        NewDefaultCallsAnew = "new-default-calls-anew",
        /// The last check of a plan lets finished work run again without consent.
        RepeatsNeedNoConsent = "repeats-need-no-consent",
        /// `--whole` runs lost work without `--lost`.
        WholeRunsLostWork = "whole-runs-lost-work",
        /// After a recovery, the steps after a lost one are merely blocked.
        LaterStepsNotInDoubt = "later-steps-not-in-doubt",
        /// After a recovery, a failure with retries left is a plain failure.
        RetryNotInDoubt = "retry-not-in-doubt",
        /// After a recovery, the remaining times of a backfill run without `--lost`.
        BackfillNotInDoubt = "backfill-not-in-doubt",
        /// A backup continues after the scheduled times that wait or run.
        BackupForgetsOpenTimes = "backup-forgets-open-times",
        /// A leader looks at all executions with a node in each step, however many there are.
        BacklogScannedInEachStep = "backlog-scanned-in-each-step",
        /// A leader claims runs at full speed until its history is too far behind, and then none.
        HistoryStopsAndGoes = "history-stops-and-goes",
        /// One entry takes a changed setting to all jobs, however many there are.
        AllJobsInOneStep = "all-jobs-in-one-step",
        /// A job runs at a former time, because a changed setting has not reached it yet.
        FormerTimeBeforeThePass = "former-time-before-the-pass",
        /// A job counts as due in its pause, until that has reached it.
        PauseWaitsForItsPass = "pause-waits-for-its-pass",
        /// A leader takes a changed setting only to the first jobs.
        PassStandsStill = "pass-stands-still",
        /// The slow result of a notification from an earlier term counts for a new one.
        ResultOfAnEarlierTerm = "result-of-an-earlier-term",
        /// A drained node gets new runs.
        DrainIgnored = "drain-ignored",
        /// A drain with an end lasts for ever.
        DrainNeverEnds = "drain-never-ends",
        /// A success does not reset the count for `pause_after_failures`.
        FailuresAddUp = "failures-add-up",
        /// Small runs take every slot that becomes free, while a large one waits.
        LargeRunStarves = "large-run-starves",
        /// A large change is applied to a copy of the state, which does not replace the state.
        LargeChangeStaysInTheCopy = "large-change-stays-in-the-copy",
        /// The leader overlooks the jobs of a large change that is in its log and not yet applied.
        LargePendingChangeIgnored = "large-pending-change-ignored",
        /// A run of low priority waits as long as any of higher priority does.
        LowPriorityStarves = "low-priority-starves",
        /// A new run takes a free slot for which an older one waits.
        NewRunJumpsTheQueue = "new-run-jumps-the-queue",
        /// Waiting runs start by their age alone.
        PriorityIgnored = "priority-ignored",
        /// A result that waits for its agent is dropped before the agent has written it down.
        ResultReleasedEarly = "result-released-early",
        /// A node gets executions for one slot more than it has.
        SlotTooMany = "slot-too-many",
        /// Voters follow a leader without a quorum for as long as its heartbeats arrive.
        StalledLeaderFollowed = "stalled-leader-followed",
        /// A sticky job goes to any node.
        StickyIgnored = "sticky-ignored",
        /// The level is raised without a server that is down, whose version is unknown.
        AbsentServerNotAsked = "absent-server-not-asked",
        /// The members of a team see the calendars of all teams.
        CalendarsOfAllTeamsListed = "calendars-of-all-teams-listed",
        /// The members of a team get the events of all teams.
        EventsOfAllTeamsSent = "events-of-all-teams-sent",
        /// A node of one team runs the jobs of all teams.
        JobOnAnotherTeamsNode = "job-on-another-teams-node",
        /// A team can start one run more than its quota allows.
        QuotaOffByOne = "quota-off-by-one",
        /// Each start counts twice for a team's quota of runs per minute.
        QuotaCountsTwice = "quota-counts-twice",
        /// A notification rule of a team hears of the jobs of all teams.
        RuleHearsOfAllTeams = "rule-hears-of-all-teams",
        /// The numbers of runs that a team sees are those of the whole cluster.
        RunsOfAllTeamsCounted = "runs-of-all-teams-counted",
        /// A job gets a secret of another team.
        SecretOfAnotherTeam = "secret-of-another-team",
        /// The error for saving a job of another team shows whether it exists.
        TakenNameTold = "taken-name-told",
        /// The job of a team runs with the rights of its node.
        TeamJobUnconfined = "team-job-unconfined",
        /// Waiting runs of the team whose name sorts first always come first.
        TeamsTakeNoTurns = "teams-take-no-turns",
        /// The steps of an active run get the settings that their job has now.
        ActiveRunTakesNewSteps = "active-run-takes-new-steps",
        /// An agent reports a server as in doubt long after that votes again.
        AgentKeepsADoubt = "agent-keeps-a-doubt",
        /// A backfill runs its first time twice.
        BackfillRunsATimeTwice = "backfill-runs-a-time-twice",
        /// The edits of a batch before a rejected one stay saved.
        BatchSavedInPart = "batch-saved-in-part",
        /// A repeated run succeeds although steps that a cancel has blocked never ran.
        BlockedStepHidden = "blocked-step-hidden",
        /// The first cancel of a run also blocks its steps with `run_on: always`.
        CancelSkipsAlways = "cancel-skips-always",
        /// A cancelled execution is retried.
        CancelledRunRetried = "cancelled-run-retried",
        /// A new leader starts no child runs that were created under the previous leader.
        ChildForgottenByTheNextLeader = "child-forgotten-by-the-next-leader",
        /// The end of a parent run creates two runs of its child job.
        ChildOpenedTwice = "child-opened-twice",
        /// A child with independent parents runs as soon as one of them has ended.
        OneParentIsEnough = "one-parent-is-enough",
        /// A parent that has failed on some of its nodes counts as a success.
        PartialFailureSucceeds = "partial-failure-succeeds",
        /// A description of the greatest length is refused.
        LongestDescriptionRefused = "longest-description-refused",
        /// A node waits five seconds before it connects again.
        ReconnectsSlowly = "reconnects-slowly",
        /// The clocks of agents count for the cluster's clock, as those of voters do.
        ClocksOfAgentsCount = "clocks-of-agents-count",
        /// The last part of a transaction commits although earlier ones were dropped.
        CommitWithoutDroppedParts = "commit-without-dropped-parts",
        /// A toggle or a manual run is rejected because another write came just before it.
        ConflictOfTheLeader = "conflict-of-the-leader",
        /// A job combines parents that descend from different runs of their first job.
        JoinMixesRuns = "join-mixes-runs",
        /// A retry gives the results of its step although the lost attempt has succeeded before.
        LaterAttemptGivesResults = "later-attempt-gives-results",
        /// A repeated save is answered with the job that another client has saved since.
        LaterValueAnswered = "later-value-answered",
        /// A node on a copy of a data directory is accepted beside the original.
        CopyAccepted = "copy-accepted",
        /// Gossip ignores a node after a copy of its data directory has started and died.
        DeadCopyKeepsItsPlace = "dead-copy-keeps-its-place",
        /// A run is assigned to any node that the leader remembers, also to a dead one.
        DeadNodeChosen = "dead-node-chosen",
        /// A server that is back with a new incarnation counts as dead since the leader's election.
        DeadSinceTheLeadership = "dead-since-the-leadership",
        /// A letter that some recipients have accepted counts as delivered to the deferred ones.
        DeferredRecipientForgotten = "deferred-recipient-forgotten",
        /// An agent starts what a leader has ordered that was deposed since.
        DeposedLeaderObeyed = "deposed-leader-obeyed",
        /// The JSON of a disabled job shows it as enabled.
        DisabledNotShown = "disabled-not-shown",
        /// Raft's timeouts do not follow the round trips between servers.
        DistanceIgnored = "distance-ignored",

        /// One element of a `for_each` more than `at_once` allows runs at the same time.
        ElementTooMany = "element-too-many",
        /// A change of the key overwrites a secret that was set in the meantime.
        RekeyOverwritesASecret = "rekey-overwrites-a-secret",
        /// A paused job that is renamed runs again.
        RenameEndsThePause = "rename-ends-the-pause",
        /// A restored job with `@every` counts from the restore.
        RestoreRestartsIntervals = "restore-restarts-intervals",
        /// A client's role is checked when its write is proposed, and not when it is applied.
        RoleCheckedOnlyBeforeTheLog = "role-checked-only-before-the-log",
        /// The jobs after a skipped child get no record.
        SkipNotPassedOn = "skip-not-passed-on",
        /// The run of a child job is for the moment of its start, not for the time of its parent.
        TimeNotInherited = "time-not-inherited",
        /// Raft's timeouts stay long after the network has recovered.
        TimeoutsStayLong = "timeouts-stay-long",
        /// An ended pause is forgotten when many others end, before the times in it are skipped.
        EndedPauseForgotten = "ended-pause-forgotten",
        /// An expelled agent keeps the sessions that it has.
        ExpelledAgentStays = "expelled-agent-stays",
        /// An expelled agent renews its certificate.
        ExpelledAgentRenews = "expelled-agent-renews",
        /// A revoked join token admits nodes.
        RevokedTokenAdmits = "revoked-token-admits",
        /// An agent renews its certificate only after a start or a rotation.
        CertificateNotRenewed = "certificate-not-renewed",
        /// A rotation does not wait for a server that is down.
        RotationLeavesServer = "rotation-leaves-server",
        /// A start takes the end of its log for synced because it can read it and a sync succeeds.
        FailedSyncForgotten = "failed-sync-forgotten",
        /// A lost execution that turns out to have succeeded counts as an error and as a success.
        FoundAgainStaysAnError = "found-again-stays-an-error",
        /// A full queue of notifications drops one and does not count it.
        FullQueueNotCounted = "full-queue-not-counted",
        /// Voters are removed while gossip reports a dead one as alive, and no quorum is left.
        GossipCountsAsQuorum = "gossip-counts-as-quorum",
        /// A dead server loses its vote at once, without a grace period.
        GraceForgotten = "grace-forgotten",
        /// A run whose node is away is missed after half a minute, whatever its grace period is.
        HalfAMinuteForANode = "half-a-minute-for-a-node",
        /// Records of the execution history are kept beyond their age limit.
        HistoryAgeIgnored = "history-age-ignored",
        /// The records of a deleted job still count for the size of the execution history.
        HistoryBytesNotFreed = "history-bytes-not-freed",
        /// The execution history keeps one record of a job more than its limit allows.
        HistoryRowTooMany = "history-row-too-many",
        /// Deleting the history of a job makes a retry forget that its lost attempt may still run.
        HistoryTakesTheLostOne = "history-takes-the-lost-one",
        /// Servers delete different records from a full history if several ended at the same time.
        HistoryTiesByLocalNumber = "history-ties-by-local-number",
        /// A leader is accused of contradicting entries that its own messages are about to replace.
        JudgedBeforeTheCut = "judged-before-the-cut",
        /// A job gets one retry less than it asks for.
        LastRetryLeftOut = "last-retry-left-out",
        /// A snapshot that was built late replaces a newer one that was installed meanwhile.
        LateSnapshotReplacesNewer = "late-snapshot-replaces-newer",
        /// A lost run that turns out to have succeeded does not start its child jobs.
        LateSuccessStartsNoChild = "late-success-starts-no-child",
        /// A process is started before its journal record is on the disk.
        LaunchBeforeJournal = "launch-before-journal",
        /// A leader that gets its quorum back decides before the end of its own log is applied.
        LeadsBeforeItsOwnTail = "leads-before-its-own-tail",
        /// Voters wait for the end of the lease although the process of their leader has ended.
        LeaseAwaitedAfterDeath = "lease-awaited-after-death",

        /// A leader gives up an execution with a lease as soon as one without.
        LeaseNotAwaited = "lease-not-awaited",
        /// A leader grants the lease of an execution without asking a quorum.
        LeaseWithoutQuorum = "lease-without-quorum",
        /// A job that comes back after its deletion does not wait for what still runs of it.
        DeletedLeaseForgotten = "deleted-lease-forgotten",
        /// A called job goes to a node that cannot enforce the lease of its caller.
        InheritedLeaseIgnored = "inherited-lease-ignored",
        /// A called job runs without the lease of its caller.
        CallWithoutLease = "call-without-lease",
        /// A step runs without the lease of its workflow.
        StepWithoutLease = "step-without-lease",
        /// A step without `retries` of its own has none, whatever its job says.
        RetriesNotInherited = "retries-not-inherited",
        /// A node reports a survivor only once, also if no leader has heard that.
        SurvivorReportedOnce = "survivor-reported-once",
        /// A leader takes the silence of a node for the end of a known survivor.
        SurvivorNotAwaited = "survivor-not-awaited",
        /// A node goes on waiting for a survivor that a client has given up.
        GiveUpIgnored = "give-up-ignored",
        /// A stopping node waits for a survivor without a limit.
        StopAwaitsSurvivor = "stop-awaits-survivor",
        /// A node that leaves refuses the executions that were assigned to it a moment before.
        LeaverRefusesOrders = "leaver-refuses-orders",
        /// A restarted node reports the end of an execution whose process has outlived it.
        LeftBehindCountsAsOver = "left-behind-counts-as-over",
        /// One run more than a limit allows runs at the same time.
        LimitOffByOne = "limit-off-by-one",
        /// A run whose node died is retried although its job forbids that.
        LostRunAlwaysRetried = "lost-run-always-retried",
        /// A lost execution with a real result counts twice in the numbers per day.
        LostStaysInItsDay = "lost-stays-in-its-day",
        /// A new leader takes the median of the clocks that it knows, though no quorum agrees.
        MinoritySetsClock = "minority-sets-clock",
        /// All late runs start where only the latest one should.
        MisfireLatestRunsAll = "misfire-latest-runs-all",
        /// A run that is seconds late counts as missed, as if its grace period were over.
        MissedWithinGrace = "missed-within-grace",
        /// A late run starts although newer ones already make up the job's `misfire_max`.
        MoreLateThanTheMax = "more-late-than-the-max",
        /// The next run of a saved job is calculated in the cluster's time zone, not in the job's.
        NextInAnotherZone = "next-in-another-zone",
        /// A run is on one node more at the same time than `at_once` allows.
        NodeOutOfTurn = "node-out-of-turn",
        /// A waiting execution is given up at once if its job has a `node_wait`.
        NodeWaitCutShort = "node-wait-cut-short",
        /// A notification counts as delivered when it is sent, not when somebody has accepted it.
        NoticeForgottenWhenSent = "notice-forgotten-when-sent",
        /// A notification stamped by clocks that were ahead waits until right ones catch up.
        NoticeWaitsForAWrongClock = "notice-waits-for-a-wrong-clock",
        /// The time zone rules that a server offers replace newer ones.
        OlderZoneRulesTaken = "older-zone-rules-taken",
        /// A change of a notification rule drops its unsent notifications.
        NoticesDroppedWithAChange = "notices-dropped-with-a-change",
        /// A node that reached another one at a server's old address does not dial the new one.
        OldAddressDialledOnce = "old-address-dialled-once",
        /// A list of executions shows what the asked server has, however old that is.
        OldListOfExecutions = "old-list-of-executions",
        /// A job that asks for a number of nodes runs on one more.
        OneNodeTooMany = "one-node-too-many",
        /// A leader takes its own wall clock for the cluster's clock.
        OwnWallClock = "own-wall-clock",
        /// A new leader does not end pauses that began before its election.
        PauseEndForgotten = "pause-end-forgotten",
        /// A pause whose end passes without a leader also skips the runs after that end.
        PauseEndsWithItsEntry = "pause-ends-with-its-entry",
        /// A new leader starts runs in a pause that began before its election.
        PauseIgnoredByTheNextLeader = "pause-ignored-by-the-next-leader",
        /// Without a leader the expired pause of a request stays a deadline, and the node spins.
        PauseStaysADeadline = "pause-stays-a-deadline",
        /// A pause begins in the future after the clock was set back.
        PauseStaysAhead = "pause-stays-ahead",
        /// An edit of a paused job whose zone or calendar has changed does not decide its times.
        PausedJobCannotChange = "paused-job-cannot-change",
        /// A list of executions has those that ended exactly at the end of its period.
        PeriodIncludesItsEnd = "period-includes-its-end",
        /// The plan of a change promises runs of jobs that are paused.
        PlanIgnoresPauses = "plan-ignores-pauses",
        /// A job that fails again after a success still counts as recovered.
        ProblemStaysRecovered = "problem-stays-recovered",
        /// A repository prunes the jobs and settings of other owners, too.
        PruneIgnoresOwners = "prune-ignores-owners",
        /// A run that was put off just before the pause of its job starts after the pause.
        PutOffBeforeItsPause = "put-off-before-its-pause",
        /// A new leader answers reads as of what it knows committed, without the first entry of its
        /// term.
        ReadBeforeFirstCommit = "read-before-first-commit",
        /// A write that one leader has rejected counts as not done, although an earlier one got it.
        RefusalHidesEarlierAttempt = "refusal-hides-earlier-attempt",
        /// A repeated request with the same id creates a second run.
        RequestIdForgotten = "request-id-forgotten",
        /// A delivery result is proposed although the deletion of its rule is already in the log.
        ResultBehindADeletion = "result-behind-a-deletion",
        /// The delivery result for a deleted notification rule counts for a new rule of its name.
        ResultForADeletedRule = "result-for-a-deleted-rule",
        /// An agent forgets a result when it has reported it, not when the cluster has stored it.
        ResultForgottenWhenTold = "result-forgotten-when-told",
        /// A lost run is retried on a node that is back and still runs the lost attempt.
        RetryBesideTheLostOne = "retry-beside-the-lost-one",
        /// A retry without a node gives way although it holds up no other run.
        RetryGivesWayAtOnce = "retry-gives-way-at-once",
        /// A retry starts the command of a later job with the same name.
        RetryOfALaterJob = "retry-of-a-later-job",
        /// A retry gets a node that has its own execution in the same run.
        RetryOnATakenNode = "retry-on-a-taken-node",
        /// The retry of a job for any one node is assigned to the previous node, which may leave.
        RetryTiedToItsNode = "retry-tied-to-its-node",
        /// The pause before a retry gets longer when the clock is set back.
        RetryWaitsForTheOldClock = "retry-waits-for-the-old-clock",
        /// A role is deleted although a token has it.
        RoleInUseDeleted = "role-in-use-deleted",
        /// A node gets secrets that its job may not use.
        SecretForEveryJob = "secret-for-every-job",
        /// A snapshot's file is opened only when the follower has answered, and may be gone.
        SnapshotOpenedLate = "snapshot-opened-late",
        /// A follower gets a snapshot that has no copy of the history.
        SnapshotSentWithoutHistory = "snapshot-sent-without-history",
        /// A snapshot that was sent is never closed, and its file stays on the disk.
        SnapshotStaysOpen = "snapshot-stays-open",
        /// A voter that loses its session with the leader starts an election without a pre-vote.
        StandsBesideItsLeader = "stands-beside-its-leader",
        /// A server reports no starts of executions to its metrics and event streams.
        StartNotReported = "start-not-reported",
        /// A process starts before its journal record is sealed: if the end of the log rots, it
        /// starts twice.
        StartNotSealed = "start-not-sealed",
        /// The last status that a restore brings from another cluster replaces that of own runs.
        StatusFromElsewhere = "status-from-elsewhere",
        /// A step is decided as soon as one of its parents has ended.
        StepAfterItsFirstParent = "step-after-its-first-parent",
        /// A leader that is asked to stop does not hand over its leadership.
        StopWithoutHandOver = "stop-without-hand-over",
        /// A node that is told to stop fails an order that it is still syncing.
        StopFailsAcceptedOrder = "stop-fails-accepted-order",
        /// A lost execution that has succeeded announces the failure of its run once more.
        SuccessAnnouncedAsFailure = "success-announced-as-failure",
        /// A torn record is read as if its checksum were right.
        TornRecordAccepted = "torn-record-accepted",
        /// The result that replaces a lost one lowers a counter that may only rise.
        TotalThatFalls = "total-that-falls",
        /// Conflicting entries are overwritten one by one, and the entries behind them survive.
        TruncateForgotten = "truncate-forgotten",
        /// An undo takes back only the edits on the first page of the audit log.
        UndoReadsOnePage = "undo-reads-one-page",
        /// A server continues at a level that it does not know, and skips what it cannot read.
        UnknownLevelIgnored = "unknown-level-ignored",
        /// A restarted node does not report the executions that died with it.
        UnwatchedEndForgotten = "unwatched-end-forgotten",
        /// A server that has lost the end of its log votes as if it had lost nothing.
        VoteInDoubt = "vote-in-doubt",
        /// A vote is given before it is on the disk.
        VoteNotAwaited = "vote-not-awaited",
        /// A run that waited for a limit or an earlier run starts during a pause.
        WaitingRunIgnoresPause = "waiting-run-ignores-pause",
        /// A leader sets no timer for the next scheduled time, and sees it at its next look around.
        WakeForgotten = "wake-forgotten",
        /// A new leader never starts what was due before its election.
        WindowLost = "window-lost",
        /// A leader that has just started chooses among the nodes that have found it so far.
        YoungLeaderChoosesAtOnce = "young-leader-chooses-at-once",
        /// Jobs keep their next scheduled times when the time zone rules change.
        ZoneRulesKeepNextTimes = "zone-rules-keep-next-times",
        /// New time zone rules apply to the past too, so a local time runs twice or never.
        ZoneRulesRewriteThePast = "zone-rules-rewrite-the-past",
    }
}

impl Fault {
    /// The faults whose branches are in these sources. In the edited copy that is all of them.
    #[doc(hidden)]
    pub const BUILT: &[Self] = &[Self::LaunchBeforeJournal, Self::VoteNotAwaited];
}

#[cfg(feature = "planted-faults")]
thread_local! {
    static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
}

/// A thread with a planted fault. When this is dropped, the fault before it is planted again, and
/// all [`stress`] ends.
#[cfg(feature = "planted-faults")]
#[derive(Debug)]
#[must_use = "the fault is removed when this is dropped"]
pub struct Planted {
    before: Option<Fault>,
    /// It must not be dropped in another thread.
    _thread: PhantomData<*const ()>,
}

/// Plants a fault in all nodes that run in this thread, or none.
///
/// # Panics
/// If this build lacks the fault: a run without it would prove nothing.
#[cfg(feature = "planted-faults")]
pub fn plant(fault: Option<Fault>) -> Planted {
    if let Some(fault) = fault {
        assert!(Fault::BUILT.contains(&fault), "only `make mutants` builds {}", fault.name());
    }
    Planted { before: PLANTED.replace(fault), _thread: PhantomData }
}

#[cfg(feature = "planted-faults")]
impl Drop for Planted {
    fn drop(&mut self) {
        PLANTED.set(self.before);
        stress::apply(&stress::Stress::default(), 0);
    }
}

/// Returns whether this fault is planted.
#[cfg(feature = "planted-faults")]
#[inline]
pub fn is_planted(fault: Fault) -> bool {
    PLANTED.get() == Some(fault)
}

/// Returns whether this fault is planted: never in this build.
#[cfg(not(feature = "planted-faults"))]
#[inline(always)]
pub const fn is_planted(_fault: Fault) -> bool {
    false
}

#[cfg(all(test, feature = "planted-faults"))]
mod tests {
    use super::*;

    #[test]
    fn a_fault_that_this_build_lacks_cannot_be_planted() {
        assert!(std::panic::catch_unwind(|| plant(Some(Fault::WindowLost))).is_err());
    }

    #[test]
    fn a_fault_is_planted_for_one_thread_until_it_is_removed_or_the_thread_unwinds() {
        let fault = Fault::LaunchBeforeJournal;
        let planted = plant(Some(fault));
        assert!(is_planted(fault) && !is_planted(Fault::VoteNotAwaited));
        let elsewhere = std::thread::scope(|scope| scope.spawn(|| is_planted(fault)).join());
        assert!(!elsewhere.unwrap());
        let unwound = std::panic::catch_unwind(|| {
            let _inner = plant(Some(Fault::VoteNotAwaited));
            assert!(!is_planted(Fault::VoteNotAwaited), "it is");
        });
        assert!(unwound.is_err() && is_planted(fault));
        drop(planted);
        assert!(!is_planted(fault));
    }
}
