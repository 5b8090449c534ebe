//! Situations that a campaign must have met, because it proves nothing without them: [`Situation`].
//! [`Coverage`] counts them.

pub(crate) mod cluster;
mod past_bugs;
mod rules;
mod workload;

macro_rules! situations {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)* ; $($rare:ident = $says:literal,)*) => {
        /// A situation that a campaign or a plan of the corpus must have met.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Situation {
            $($(#[$doc])* $name,)*
            $(#[doc = $says] $rare,)*
        }

        impl Situation {
            /// All situations.
            pub const ALL: &[Self] = &[$(Self::$name,)* $(Self::$rare,)*];

            /// Those that generated plans have to reach.
            const COMMON: &[Self] = &[$(Self::$name,)*];

            /// Returns its name, for reports and plans.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                    $(Self::$rare => $says,)*
                }
            }
        }
    };
}

situations! {
    /// The leader was cut off with a minority. Reported by the fault.
    LeaderInMinority = "leader in minority",
    /// A minority without the leader was cut off. Reported by the fault.
    LeaderInMajority = "leader in majority",
    /// A link was cut in one direction only. Reported by the fault.
    OneWayPartition = "one-way partition",
    /// Some servers could reach a server that others could not. Reported by the fault.
    PartialPartition = "partial partition",
    /// As many servers as the cluster tolerates were lost for 10 s. Reported by the cluster.
    ToleratedHeld = "tolerated faults held 10 s",
    /// One server more was lost for 10 s. Reported by the cluster.
    BeyondToleratedHeld = "one fault too many held 10 s",
    /// A leader crashed during a write to its disk.
    LeaderCrashUnsynced = "leader crash with unsynced tail",
    /// A server adapted Raft's timeouts to the network.
    TimeoutsChanged = "timeouts adapted",
    /// A leader crashed.
    LeaderCrash = "leader crash",
    /// A leader was restarted before its lease was over, and got a read in that time.
    LeaderRestartedInLeaseThenRead = "leader restarted inside its lease, then read",
    /// A server whose log differs from the committed one installed a snapshot.
    SnapshotOverDivergedLog = "snapshot installed while log diverges",
    /// A server installed a snapshot of another server.
    SnapshotInstalled = "snapshot installed",
    /// A server received a chunk of a snapshot that was not its first.
    SnapshotInChunks = "snapshot sent in several chunks",
    /// A server rejected a snapshot that the disk of its sender had damaged.
    DamagedSnapshotRejected = "damaged snapshot rejected",
    /// A server built a snapshot without a copy of its history.
    SnapshotWithoutHistory = "snapshot without history",
    /// A server died while it received a snapshot. Reported by the fault.
    SnapshotReceiverDied = "snapshot receiver died",
    /// A server died while it sent a snapshot. Reported by the fault.
    SnapshotSenderDied = "snapshot sender died",
    /// Two servers voted for themselves in the same term.
    TwoCandidatesInTerm = "two candidates in one term",
    /// An entry of an earlier term was on a majority, but not committed (Raft thesis, figure 3.7).
    EarlierTermOnQuorum = "figure-8 shape",
    /// A leader died during a joint configuration.
    JointInterrupted = "joint phase interrupted by crash",
    /// The set of voters changed.
    VotersChanged = "voters changed",
    /// A server asked for pre-votes and did not get enough.
    PreVoteRefused = "pre-vote refused",
    /// A server asked for pre-votes as soon as its session with the leader ended, while the leader
    /// was still working. Reported by the cluster.
    EarlyPreVote = "early pre-vote while the leader lives",
    /// A read was sent in one term and answered in a later one.
    ReadAcrossTerms = "read retried across terms",
    /// A server that had lost its disk votes again, under a new id.
    WipedRejoined = "wiped node rejoined",
    /// A log was cut at a start, because its end was damaged.
    TornRecordFound = "torn record found",
    /// A server learned whether acknowledged entries were missing in its cut log.
    DoubtSettled = "doubt settled",
    /// A disk was too damaged to be read. Reported by the start of the node.
    CorruptRecordFound = "corrupt record found",
    /// A sync failed. Reported by the disk.
    SyncFailed = "sync failed",
    /// A machine lost its power after a sync had failed and its server was restarted. Reported by
    /// the fault.
    PowerCutAfterFailedSync = "power cut after a failed sync and a restart",
    /// A sync of a log hung. Reported by the disk.
    SyncHung = "sync hung",
    /// A disk was full.
    DiskFull = "disk full",
    /// Entries were removed from a log because the leader has others.
    LogTruncated = "log truncated on conflict",
    /// A log was purged.
    LogPurged = "log purged",
    /// A run was due under one leader, and was claimed by a later one.
    FireAcrossLeaders = "fire window crossed a leader change",
    /// A write was in the log twice, and was carried out once.
    DuplicateWrite = "duplicate client retry",
    /// A write of unknown outcome was in the log.
    UnknownWriteDone = "unknown write was done",
    /// A write of unknown outcome was not in the log.
    UnknownWriteNotDone = "unknown write was not done",
    /// A client was told that there is no leader.
    NoLeaderTold = "client told of no leader",
    /// A process ended when its node was no longer there.
    ProcessOutlivedNode = "process outlived its node",
    /// A node died while a process that it had started was running.
    NodeDiedWithRun = "node died during a run",
    /// An execution was recorded as lost.
    RunLost = "run lost",
    /// A lost execution had a real result after all.
    RunFoundAgain = "lost run ended after all",
    /// A run was skipped.
    RunSkipped = "run skipped",
    /// A run was missed.
    RunMissed = "run missed",
    /// A failed execution was retried.
    RunRetried = "run retried",
    /// A process started more than 2 s after its scheduled time.
    RunLate = "run late",
    /// A job was changed while it had an open execution.
    JobChangedWhileOpen = "job changed while it ran",
    /// A leader's clock was off the cluster's clock.
    ClockOff = "leader's clock off",
    /// The checkers trusted the clocks again after those of servers had been wrong.
    ClocksRightAgain = "clocks right again",
    /// A process was paused while its clocks went on. Reported by the fault.
    Paused = "node paused",
    /// A session hung. Reported by the fault.
    SessionHung = "session hung",
    /// Servers with different configurations ran together. Reported by the start of the node.
    MixedConfiguration = "mixed configuration",
    /// Servers of different versions ran together. Reported by the start of the node.
    MixedVersions = "mixed versions",
    /// A cluster that began with an older version was raised to a newer level.
    LevelRaised = "level raised",
    /// There were a thousand jobs or more. Reported by the client that creates them.
    ManyJobs = "thousands of jobs",
    /// Another server became the leader while the previous one was still running.
    HandedOver = "leadership moved to another live node",
    /// A run had executions on several nodes.
    RanOnSeveral = "run on several nodes",
    /// An execution failed twice and was retried.
    RunRetriedAgain = "run tried a third time",
    /// An ephemeral job was deleted after its success.
    EphemeralEnded = "ephemeral job gone with its success",
    /// A job was due exactly at its `starts_at`.
    DueAtItsStart = "due at the job's very start",
    /// A job was due exactly at its `expires_at`.
    DueAtItsEnd = "due at the job's very end",
    /// The time zone of a running cluster was changed.
    ZoneChanged = "time zone of the cluster changed",
    /// More jobs were due at one time than one log entry can claim.
    ManyDueAtOnce = "more than 512 due at once",
    /// A server was asked to leave a moment after another one had died. Reported by the client.
    LeaveBesideFresh = "leave beside a server that has just died",
    /// A server was asked to leave while another one had been dead for longer. Reported by the
    /// client.
    LeaveBesideDead = "leave beside a dead server",
    /// The clock of an agent was off by more than a minute, for more than a minute. Reported by the
    /// cluster.
    AgentClockOff = "agent's clock wrong for minutes",
    /// A new leader was elected while one server was lost and a clock was off by about an hour.
    /// Reported by the cluster.
    LeaderChangedWithClockOff = "leader changed beside a lost server and a wrong clock",
    /// There was no leader for ten minutes. Reported by the cluster.
    LeaderlessLong = "ten minutes without a leader",
    /// An agent came back from an outage after a new leader had been elected. Reported by the start
    /// of the agent.
    AgentsAfterLeader = "agent back after the new leader",
    /// A server missed a change of the voters, installed a snapshot, built its own, and restarted.
    /// Reported by the cluster.
    RestartedOnOwnSnapshot = "voters changed behind a server, its snapshot and its restart",
    /// A cluster was founded by some of its servers, while not all of them could reach each other.
    /// Reported by the cluster.
    FoundedByPart = "founded by a part of the servers",
    /// A leader could send but not receive, while clients kept writing the same job. Reported by
    /// the cluster.
    DeafLeaderWritten = "deaf leader while clients write one job",
    /// A server came back without the end of a log that the leader had already counted.
    CountedOnCutLog = "leader counted on a log that was cut",
    /// The clocks of all servers were wrong, and were corrected at the same moment. Reported by the
    /// cluster.
    ClocksPutRight = "all clocks put right at once",
    /// A machine was suspended for an hour. Reported by the cluster.
    Suspended = "machine suspended for an hour",
    /// A leader lost its quorum and got it back in the same term.
    LeaderBackInTerm = "leader back in its term",
    /// A server finished building a snapshot after it had installed a newer one.
    SnapshotBuiltLate = "snapshot built behind an installed one",
    /// A parent's run ended under one leader, and a later leader started the child.
    ChainAcrossLeaders = "leader lost between a parent's end and its child's start",
    /// An execution was cancelled while its node was down, cut off or delayed.
    CancelledWhileCutOff = "run cancelled while its node was cut off",
    /// A run had to wait for a limit.
    LimitReached = "limit reached",
    /// Three runs of one job were waiting.
    QueueOfThree = "queue of three runs",
    /// A later run of a job replaced an earlier one.
    RunReplaced = "run replaced",
    /// A pause began under one leader and ended under a later one.
    PauseAcrossLeaders = "pause over a change of leader",
    /// An execution failed on one node and was retried on another.
    RetriedElsewhere = "retry on another node",
    /// A record was deleted from the history because its job had too many.
    HistoryAtRows = "history at its limit of records",
    /// A record was deleted because the history was too large.
    HistoryAtBytes = "history at its limit of bytes",
    /// A record was deleted from the history because it was too old.
    HistoryAtAge = "history at its limit of age",
    /// A first attempt was given up while it waited.
    WaitGivenUp = "waiting run given up",
    /// A retry was given up, because it had waited for too long.
    RetryGivenUp = "waiting retry given up",
    /// A retry without a node was given up, because it held up another run.
    RetryGaveWay = "retry gave way to another run",
    /// Two leaders died within 0.1 s during writes, and there was none for longer than clients
    /// wait. Reported by the cluster.
    TwoLeadersLost = "two leaders lost at once, then none",
    /// A server started with an older version than all others, which were restarted while it was
    /// down. Reported by the start of the node.
    OldServerBack = "old version back after the others were upgraded",
    /// A node on a copy of a data directory was rejected. Reported by the cluster.
    CopyRejected = "copy rejected beside its original",
    /// The cluster's clock was set back to a time before the start of a pause in force.
    ClockBackInPause = "clock set back during a pause",
    /// The cluster's clock was set back while a retry waited for its time or for its turn.
    ClockBackBeforeRetry = "clock set back while a retry waits",
    /// A new leader was elected while the agents with wrong clocks outnumbered the servers.
    /// Reported by the cluster.
    AgentClocksOutnumber = "more agents with wrong clocks than servers",
    /// A lost execution succeeded after all, and that started a child job.
    ChildAfterLateSuccess = "child started by a lost run that succeeded",
    /// Executions ended on a second day of the cluster's clock.
    EndsOnTwoDays = "executions ended on two days",
    /// An agent was expelled.
    AgentExpelled = "agent expelled",
    /// A node asked for a certificate with a revoked token or certificate.
    RevokedCredentialShown = "revoked credential shown",
    /// An agent got new keys after its own had been retired.
    RotationMissed = "rotation missed",
    /// A token was revoked.
    TokenRevoked = "token revoked",
    /// A role was changed while a token had it.
    RoleInUseChanged = "role of a token changed",
    /// A notification rule was changed while it had unsent notifications.
    RuleChangedWithNotices = "notification rule changed while notices wait",
    /// A notification rule was deleted while it had unsent notifications.
    RuleDeletedWithNotices = "notification rule deleted while notices wait",
    /// The process of a leader died in a healthy cluster with a fast network and fast disks, and
    /// the time until the next leader was measured. Reported by the cluster.
    FailoverTimed = "dead leader replaced on a local network",
    /// A node read records at its start that a failed sync had not written. Reported by the start.
    DroppedPagesRead = "start read what a failed sync had dropped",
    /// A node started while only the page cache had the end of its log. Reported by the start.
    UnsyncedLogRead = "start read an unsynced log",
    /// A step `damage` found a file to damage. Reported by the fault.
    FileDamaged = "file damaged",
    /// A sync failed because the disk was full. Reported by the disk.
    SyncWithoutSpace = "sync found the disk full",
    /// A write failed because the rest of its page could not be read. Reported by the disk.
    WriteAtBadSector = "write met a bad sector",
    /// The good copy of a damaged page left the page cache. Reported by the disk.
    HiddenDamageShown = "hidden damage came to light",
    /// The grant of a lease arrived two seconds or more after its request. Reported by the cluster.
    LateGrant = "lease granted seconds late",
    /// A workflow was rerun that kept some finished steps and had to run others.
    PartialRerun = "partly finished workflow rerun",
    /// A workflow that only waited for other jobs gave up its place in a limit.
    PlaceYielded = "place in a limit yielded",
    /// Messages waited because the send window of their session was full. Reported by the cluster.
    SendWindowFull = "send window full",
    ;
    // Rare ones, such as the preconditions of past bugs. Only their own plans have to reach them.
    EndedByLease = "process ended by its lease",
    SurvivorGivenUp = "survivor given up",
    AgentMetDoubt =  "agent met a server whose log is in doubt",
    LeaderKnownByHearsay = "agent knows a leader that it has not met",
CancelledRunFound = "cancelled and lost execution still runs",
    HistoryFetched = "history fetched",
    SnapshotFetched = "snapshot fetched",
    LostRunStartsLate = "lost execution starts late",
    AwaitedNodeIsBack = "run starts late on a node that was away",

RunBesideFound = "run is due while a lost execution of its job runs",
ChangedTwiceWhileDue = "job changed twice while several times are due",
    ChangedWhileDue = "schedule changed while several times are due",
    ClockBackBehindNotice = "clock set back to before the last notification",
    CopiedMetLaterServer = "copied agent met a later server",
    CutAndCommitted = "entries replaced and committed in one turn",
    DeposedLeaderGotResult = "deposed leader got the result of a later claim",
    EndedBehindNewParent = "run ended after a later run of its new parent",
    HistoryDeletedBeforeRetry = "history deleted while a retry waits for a lost attempt",
    LateResultOfEphemeral = "late result for an ephemeral job that has succeeded",
    LaterServerLeadsCopied = "later server leads a copied agent",
    LeaderHeardByOne = "leader heard by one follower and answered by none",
    LogContradictsSnapshot = "start with a log that contradicts the snapshot",
    MissRacedTwoPolicies = "run missed while two misfire policies are uncommitted",
    OldCalendarInNewZone = "time zone changed for an interval with a calendar at level 3",
    OneOfTwoLostSucceeded = "one of two lost executions succeeded",
    OrderForLeaver = "order accepted by a server that has left",
    OriginalFoundByGossip = "agent found a copied server without the leader",
    OtherAtAddressOfCopy = "agent met the successor of a copy before the original",
    OvertakenRunGivenUp = "join gave up an overtaken run",
    PausedJobEdited = "paused job edited before its next time is known",
    PutOffInPause = "run became late in its pause",
    RebornLostSessions = "wiped server lost its sessions before it had a log",
    RebornUnnoticed = "wiped server back at once under an old leader",
    ResultRacedNewRule = "delivery result while its rule is deleted and saved",
    ResultsAlike = "two messages with the same number await their results",
    RetryBeforeLaterTurns = "retry placed while a later run of its exclusive job takes turns",
    RetryAfterSibling = "retry placed after another node has succeeded in its run",
    RetryRacedSibling = "retry placed while the end of its sibling is uncommitted",
    RootChangedBeforeJoin = "root job changed while a join waits",
    RotBehindStart = "end of the log damaged right after a process started",
    SetBackBesideLaggards = "disk set back, and a quorum lacks committed entries",
    SetBackToLastStart = "disk set back to an image of its last start",
    StartAfterLateSnapshot = "start after a snapshot was built behind an installed one",
    StoppedBeforeStart = "node stopped while it syncs an order",
    StoppedWithProposal = "server stopped with a proposed write",
    WrongClocksOutvote = "minority of wrong clocks outnumbers the others at an election",
    AppliedBeforeStatus = "leader applied an entry before its status shows the commit",
    QuorumSyncsSlowly = "quorum needs a disk whose syncs take a second",
    EntriesQueued = "entries queued behind others on a narrow link",
    SnapshotQueued = "snapshot sent over a narrow link",
    RoundAfterFailedAddition = "round of a parent ends after a success and a failure",
}

/// Counts of all situations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    counts: Vec<u64>,
}

impl Default for Coverage {
    fn default() -> Self {
        Self { counts: vec![0; Situation::ALL.len()] }
    }
}

impl Coverage {
    /// Counts a situation.
    pub fn note(&mut self, situation: Situation) {
        self.counts[situation as usize] += 1;
    }

    fn note_if(&mut self, situation: Situation, holds: bool) {
        self.counts[situation as usize] += u64::from(holds);
    }

    /// Returns how often a situation occurred.
    pub fn count(&self, situation: Situation) -> u64 {
        self.counts[situation as usize]
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(&other.counts) {
            *count += more;
        }
    }

    /// Returns the situations that a campaign must have met, and that never occurred.
    pub fn missing(&self) -> Vec<Situation> {
        Situation::COMMON.iter().copied().filter(|situation| self.count(*situation) == 0).collect()
    }

    /// Returns all situations with their counts.
    pub fn counts(&self) -> impl Iterator<Item = (Situation, u64)> + '_ {
        Situation::ALL.iter().map(|situation| (*situation, self.count(*situation)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_never_happened_is_missing() {
        let mut coverage = Coverage::default();
        assert_eq!(coverage.missing().len(), Situation::COMMON.len());
        for situation in &Situation::ALL[1..] {
            coverage.note(*situation);
        }
        assert_eq!(coverage.missing(), [Situation::LeaderInMinority]);
        let mut other = Coverage::default();
        other.note(Situation::LeaderInMinority);
        coverage.add(&other);
        assert_eq!(coverage.missing(), []);
        assert_eq!(
            coverage.counts().map(|(_, count)| count).sum::<u64>() as usize,
            Situation::ALL.len()
        );
    }
}
