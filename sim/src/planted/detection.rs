//! How planted faults are found: one entry for each, with the checkers of which one has to find it,
//! the runs in which it is found, and where the world has seen this bug.

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;

use cronclave_core::state::level::Level;
use cronclave_sim_engine::plan::{Plan, generate};
use cronclave_sim_engine::planted::{Fault, Mutant, OpenraftFault, WorldFault};

/// Seeds whose plans are tried with a fault that has no plan of its own.
const SEEDS: RangeInclusive<u64> = 1..=1_000;

/// Number of seeds that are tried with a stored plan. Which of them shows a fault changes with any
/// change of the product or the workload, so no entry names one.
const SEEDS_OF_PLAN: u64 = 100;

/// Bugs that an earlier version of this project had.
const CRONCLAVE: &str = "Cronclave";

/// How a planted fault is found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Detection {
    /// What has to notice it.
    pub found_by: FoundBy,
    /// The runs in which that happens.
    pub runs: Runs,
    /// Where this bug was seen, if it was.
    pub seen_in: Option<&'static str>,
}

/// What has to notice a planted fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoundBy {
    /// One of these checkers, in a single run.
    Checkers(&'static [&'static str]),
    /// One of these gates, which judge a campaign of runs as a whole.
    Gates(&'static [&'static str]),
}

/// Runs in which a planted fault has to be found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Runs {
    /// The plans that are drawn from these seeds.
    Drawn(RangeInclusive<u64>),
    /// This plan with its seed and the following ones: a path in `sim/`, without its extension.
    Plan(&'static str),
    /// The same in a cluster of this level.
    PlanAtLevel(&'static str, Level),
}

impl From<Mutant> for Detection {
    fn from(mutant: Mutant) -> Self {
        match mutant {
            Mutant::World(fault) => fault.into(),
            Mutant::Node(fault) => fault.into(),
        }
    }
}

impl From<WorldFault> for Detection {
    fn from(fault: WorldFault) -> Self {
        match fault {
            // Peers let no vote through that is older than its candidate's log, so a cluster that
            // has forgotten its terms stands still before it elects twice.
            WorldFault::VotesForgotten => {
                by(&["protocol", "election", "progress", "service", "settles"])
            }
            WorldFault::EarlyCompletion => by(&["protocol", "committed on quorum", "durability"]),
            WorldFault::SnapshotUnsynced => {
                by(&["protocol", "committed entries immutable", "halts", "durability"])
            }
            // A leader hears nothing that takes back what was confirmed, so the wiped server may as
            // well stay empty for ever.
            WorldFault::OldIdentity => by(&[
                "protocol",
                "committed on quorum",
                "durability",
                "leader completeness",
                "committed entries immutable",
                "settles",
                "halts",
            ]),
            WorldFault::StartedTwice => by(&["run ledger"]),
            WorldFault::RowDropped => by(&["retention", "run ledger", "lists of executions"]),
            WorldFault::StaleReads => by(&["linearizability", "lists of executions"]),
            WorldFault::SlowToReturn => {
                by(&["resumption", "service"]).plan("scenarios/quorum_is_back_long_before_the_rest")
            }
            WorldFault::NoFaults => Self {
                found_by: FoundBy::Gates(&["coverage"]),
                runs: Runs::Drawn(1..=100),
                seen_in: None,
            },
            WorldFault::NoAcknowledgements => by(&["workload"]),
            WorldFault::Canary => by(&["canary"]),
        }
    }
}

const CALM: &str = "scenarios/calm_cluster";
const STEPS: &str = "scenarios/steps_of_all_kinds";
const TRANSACTIONS: &str = "scenarios/transactions_through_outages";

impl From<Fault> for Detection {
    #[expect(clippy::too_many_lines, reason = "it is a table")]
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::CalendarsOfAllTeamsListed
            | Fault::EventsOfAllTeamsSent
            | Fault::RunsOfAllTeamsCounted
            | Fault::TakenNameTold => by(&["comparison of teams"]),
            Fault::JobOnAnotherTeamsNode
            | Fault::QuotaOffByOne
            | Fault::SecretOfAnotherTeam
            | Fault::TeamJobUnconfined => by(&["teams"]).plan("scenarios/teams_at_work"),
            Fault::RuleHearsOfAllTeams => by(&["notices"]).plan("scenarios/teams_at_work"),
            Fault::TeamsTakeNoTurns => by(&["teams", "runs"]).plan("scenarios/teams_at_one_slot"),
            Fault::LargeChangeStaysInTheCopy => {
                by(&["linearizability"]).plan("scenarios/large_change_outside_the_turn")
            }
            Fault::LargePendingChangeIgnored => {
                by(&["expectations"]).plan("scenarios/save_behind_a_large_change")
            }
            Fault::CutOffVoterCounts => by(&["progress"])
                .plan("scenarios/followers_cut_off_from_each_other")
                .seen_in(CRONCLAVE),
            Fault::LostFilesIgnored => {
                by(&["lost files"]).plan("scenarios/log_lost_beside_a_snapshot").seen_in(CRONCLAVE)
            }
            Fault::StalledLeaderFollowed => {
                by(&["service"]).plan("corpus/leader-that-hears-no-answers").seen_in(CRONCLAVE)
            }
            Fault::AgentStaysWithItsServer => {
                by(&["dialling out"]).plan("scenarios/agents_that_dial_out")
            }
            Fault::AgentIgnoresMaxRuns => {
                by(&["fleet"]).plan_at_level_9("scenarios/fleet_through_outages")
            }
            Fault::DrainIgnored
            | Fault::DrainNeverEnds
            | Fault::FailuresAddUp
            | Fault::LargeRunStarves
            | Fault::LowPriorityStarves
            | Fault::NewRunJumpsTheQueue
            | Fault::PriorityIgnored
            | Fault::SlotTooMany => by(&["fleet"]).plan("scenarios/fleet_that_is_full"),
            Fault::BrokenNodeChosen | Fault::BusyNodeChosen | Fault::StickyIgnored => {
                by(&["fleet"]).plan("scenarios/fleet_with_room")
            }
            Fault::CancelForgottenWhenLost => by(&["service"])
                .plan_at_level_9("corpus/cancelled-while-its-agent-is-away")
                .seen_in(CRONCLAVE),
            Fault::OverloadNeverEnds => by(&["service"]).plan("scenarios/overload_that_passes"),
            Fault::RecoveryRunsTimesAgain | Fault::RecoveryStartsOpenWork => {
                by(&["recovery"]).seen_in(CRONCLAVE)
            }
            Fault::EditedListBeginsAnew => {
                by(&["steps"]).plan("scenarios/edits_and_listed_repeats").seen_in(CRONCLAVE)
            }
            Fault::NightMovesWithSchedule
            | Fault::NewDefaultCallsAnew
            | Fault::RepeatsNeedNoConsent => {
                by(&["steps"]).plan("scenarios/edits_before_repairs").seen_in(CRONCLAVE)
            }
            Fault::WholeRunsLostWork => {
                by(&["steps"]).plan("scenarios/whole_repairs").seen_in(CRONCLAVE)
            }
            Fault::RerunMakesNightLate => {
                by(&["verdicts"]).plan("scenarios/edits_and_listed_repeats").seen_in(CRONCLAVE)
            }
            Fault::FailureGoesWithRecords => {
                by(&["verdicts"]).plan("scenarios/careful_repairs").seen_in(CRONCLAVE)
            }
            Fault::RetryNotInDoubt => {
                by(&["recovery"]).plan("scenarios/retries_after_a_recovery").seen_in(CRONCLAVE)
            }
            Fault::LaterStepsNotInDoubt => {
                by(&["recovery"]).plan("scenarios/later_steps_after_a_recovery").seen_in(CRONCLAVE)
            }
            Fault::BackfillNotInDoubt => {
                by(&["recovery"]).plan("scenarios/backfills_after_a_recovery").seen_in(CRONCLAVE)
            }
            Fault::BackupForgetsOpenTimes => {
                by(&["recovery"]).plan("scenarios/repairs_after_a_restore").seen_in(CRONCLAVE)
            }
            Fault::BacklogScannedInEachStep => {
                by(&["expectations"]).plan("scenarios/backlog_without_collapse")
            }
            Fault::HistoryStopsAndGoes => by(&["expectations"]).plan("scenarios/slow_history"),
            Fault::AllJobsInOneStep => by(&["expectations"]).plan("scenarios/changes_of_many_jobs"),
            Fault::FormerTimeBeforeThePass => {
                by(&["equal states", "queues"]).plan("scenarios/changes_in_steps")
            }
            Fault::PauseWaitsForItsPass => by(&["equal states"]).plan("scenarios/changes_in_steps"),
            Fault::PassStandsStill => by(&["service"]).plan("scenarios/changes_in_steps"),
            Fault::ResultOfAnEarlierTerm => {
                by(&["notices"]).plan("corpus/result-from-an-earlier-term").seen_in(CRONCLAVE)
            }
            Fault::ResultReleasedEarly => {
                by(&["run ledger"]).plan("scenarios/runs_outlive_their_agent")
            }
            Fault::AbsentServerNotAsked => {
                by(&["levels"]).plan("scenarios/upgrade_while_a_server_is_down")
            }
            Fault::ActiveRunTakesNewSteps
            | Fault::BackfillRunsATimeTwice
            | Fault::CancelSkipsAlways
            | Fault::ElementTooMany
            | Fault::NodeOutOfTurn
            | Fault::RequestIdForgotten
            | Fault::StepAfterItsFirstParent => by(&["steps"]).plan(STEPS),
            Fault::BlockedStepHidden => {
                by(&["steps"]).plan("scenarios/steps_cancelled_and_repeated").seen_in(CRONCLAVE)
            }
            Fault::LaterAttemptGivesResults => {
                by(&["steps"]).plan("scenarios/steps_on_lost_agents")
            }
            Fault::BatchSavedInPart | Fault::PlanIgnoresPauses => {
                by(&["planned runs"]).plan("scenarios/folder_through_outages")
            }
            Fault::CommitWithoutDroppedParts => by(&["all or nothing"]).plan(TRANSACTIONS),
            Fault::RekeyOverwritesASecret => by(&["rekey"]).plan(TRANSACTIONS),
            Fault::RenameEndsThePause => by(&["rename", "undo"]).plan(TRANSACTIONS),
            Fault::RestoreRestartsIntervals => by(&["restore"]).plan(TRANSACTIONS),
            Fault::RoleCheckedOnlyBeforeTheLog => by(&["roles"]).plan(TRANSACTIONS),
            Fault::UndoReadsOnePage => by(&["undo"]).plan(TRANSACTIONS),
            Fault::CancelledRunRetried => by(&["cancelled runs"]).plan("scenarios/rules_of_runs"),
            Fault::ChildForgottenByTheNextLeader => {
                by(&["chains", "service", "settles"]).plan("scenarios/rules_through_outages")
            }
            Fault::ChildOpenedTwice => by(&["workflows"]),
            Fault::OneParentIsEnough | Fault::PartialFailureSucceeds => by(&["workflows"]),
            Fault::LongestDescriptionRefused => by(&["size limits"]),
            Fault::ReconnectsSlowly => by(&["resumption"]),
            Fault::QuotaCountsTwice => by(&["teams"]),
            Fault::ClocksOfAgentsCount => by(&["run ledger", "cluster clock", "resumption"])
                .plan("scenarios/clocks_of_agents_ahead"),
            Fault::CopyAccepted => by(&["copies"]).plan("scenarios/copy_beside_its_original"),
            Fault::DeadCopyKeepsItsPlace => {
                by(&["expectations"]).plan("corpus/original-after-its-copy").seen_in(CRONCLAVE)
            }
            Fault::DeadNodeChosen => by(&["targets", "progress"]),
            Fault::DeadSinceTheLeadership => by(&["voter changes", "membership"])
                .plan("corpus/reborn-before-gossip-knows")
                .seen_in(CRONCLAVE),
            Fault::DeferredRecipientForgotten => {
                by(&["notices"]).plan("scenarios/deferred_mail_through_outages")
            }
            Fault::DeposedLeaderObeyed => {
                by(&["run ledger"]).plan_at_level_9("scenarios/late_orders_of_a_deposed_leader")
            }
            Fault::ExpelledAgentRenews
            | Fault::RevokedTokenAdmits
            | Fault::CertificateNotRenewed
            | Fault::RotationLeavesServer => {
                by(&["credentials", "requests"]).plan("scenarios/keys_and_certificates")
            }
            Fault::ExpelledAgentStays => by(&["access"]).plan("scenarios/administrator_at_work"),
            Fault::FailedSyncForgotten => by(&["failed syncs"])
                .plan("scenarios/power_cut_after_a_failed_sync")
                .seen_in("PostgreSQL before 11.1, which trusted the second sync"),
            Fault::FoundAgainStaysAnError => by(&["job counters"]),
            Fault::GossipCountsAsQuorum => by(&["voter changes", "progress", "membership"])
                .plan("scenarios/leave_beside_a_dead_server")
                .seen_in(CRONCLAVE),
            Fault::GraceForgotten => by(&["voter changes", "membership"]),
            Fault::HalfAMinuteForANode => by(&["reasons"]).plan("scenarios/nodes_away_for_minutes"),
            Fault::HistoryAgeIgnored => by(&["retention"]).plan("scenarios/history_at_its_limits"),
            Fault::HistoryBytesNotFreed => {
                by(&["retention"]).plan("scenarios/history_at_its_limits")
            }
            Fault::HistoryRowTooMany => by(&["retention"]).plan("scenarios/history_at_its_limits"),
            Fault::HistoryTiesByLocalNumber => by(&["retention", "lists of executions"])
                .plan("scenarios/history_at_its_limits")
                .seen_in(CRONCLAVE),
            Fault::JoinMixesRuns => by(&["workflows"]).plan("scenarios/workflows_with_joins"),
            Fault::JudgedBeforeTheCut => {
                by(&["halts"]).plan("corpus/replaced-tail-accuses-its-leader").seen_in(CRONCLAVE)
            }
            Fault::LateSnapshotReplacesNewer => by(&["halts", "committed entries immutable"])
                .plan("corpus/started-again-behind-a-late-snapshot")
                .seen_in(CRONCLAVE),
            Fault::LateSuccessStartsNoChild => {
                by(&["workflows"]).plan("scenarios/lost_runs_end_after_all")
            }
            Fault::LaunchBeforeJournal => by(&["run ledger"]),
            Fault::LeadsBeforeItsOwnTail => {
                by(&["run ledger"]).plan("scenarios/quorum_back_to_its_leader").seen_in(CRONCLAVE)
            }
            Fault::LeaseAwaitedAfterDeath => {
                by(&["failover"]).plan("scenarios/two_leaders_die_at_once")
            }
            Fault::LeaverRefusesOrders => {
                by(&["promptness"]).plan("corpus/run-due-while-its-node-leaves").seen_in(CRONCLAVE)
            }
            Fault::LeftBehindCountsAsOver => {
                by(&["run ledger"]).plan("scenarios/agents_cut_off_while_they_run")
            }
            Fault::LimitOffByOne => by(&["limits"]).plan("scenarios/rules_of_runs"),
            Fault::LostRunAlwaysRetried => {
                by(&["lost runs"]).plan("scenarios/nodes_away_for_minutes")
            }
            Fault::LostStaysInItsDay => {
                by(&["job counters"]).plan("scenarios/lost_runs_end_after_all")
            }
            Fault::MisfireLatestRunsAll => by(&["reasons"]).plan("scenarios/rules_through_outages"),
            Fault::MissedWithinGrace => {
                by(&["reasons"]).plan("scenarios/clock_of_a_lone_server_put_forward")
            }
            Fault::MoreLateThanTheMax => {
                by(&["reasons"]).plan("scenarios/late_runs_after_an_outage").seen_in(CRONCLAVE)
            }
            Fault::DistanceIgnored => by(&["leader at the fault", "writes"])
                .plan("scenarios/servers_half_a_second_apart")
                .seen_in(CRONCLAVE),
            Fault::LeaseNotAwaited => by(&["leases"]).plan("scenarios/leases_through_partitions"),
            Fault::DeletedLeaseForgotten => by(&["leases", "queues"])
                .plan("scenarios/leased_jobs_are_deleted_and_come_back")
                .seen_in(CRONCLAVE),
            Fault::InheritedLeaseIgnored => {
                by(&["leases"]).plan("scenarios/called_job_inherits_a_lease").seen_in(CRONCLAVE)
            }
            Fault::CallWithoutLease | Fault::StepWithoutLease | Fault::RetriesNotInherited => {
                by(&["what is started"]).plan("scenarios/steps_and_calls_inherit_options")
            }
            Fault::SurvivorReportedOnce
            | Fault::SurvivorNotAwaited
            | Fault::GiveUpIgnored
            | Fault::StopAwaitsSurvivor => {
                by(&["leases"]).plan("scenarios/survivors_through_outages")
            }
            Fault::LeaseWithoutQuorum => {
                by(&["leases"]).plan("scenarios/lease_of_a_deposed_leader")
            }
            Fault::SkipNotPassedOn => by(&["workflows"]).plan("scenarios/workflows_with_joins"),
            Fault::TimeNotInherited => by(&["workflows"]).plan("scenarios/workflows_with_joins"),
            Fault::TimeoutsStayLong => {
                by(&["expectations"]).plan("scenarios/slow_network_recovers")
            }
            Fault::ConflictOfTheLeader => {
                by(&["durability"]).plan("scenarios/one_job_of_many_clients").seen_in(CRONCLAVE)
            }
            Fault::LaterValueAnswered => by(&["durability"])
                .plan("scenarios/writes_repeated_after_a_lost_answer")
                .seen_in(CRONCLAVE),
            Fault::NextInAnotherZone => by(&["next instants"]),
            Fault::NodeWaitCutShort => by(&["reasons"]).plan("scenarios/lost_runs_end_after_all"),
            Fault::NoticeForgottenWhenSent => by(&["notices"]),
            Fault::NoticeWaitsForAWrongClock => {
                by(&["settles"]).plan("corpus/notice-of-clocks-that-were-ahead").seen_in(CRONCLAVE)
            }
            Fault::NoticesDroppedWithAChange => {
                by(&["notices"]).plan("scenarios/administrator_at_work")
            }
            Fault::OldAddressDialledOnce => by(&["resumption", "reasons", "progress"])
                .plan("corpus/agent-after-a-copy")
                .seen_in(CRONCLAVE),
            Fault::OldListOfExecutions => {
                by(&["lists of executions"]).plan("scenarios/one_job_of_many_clients")
            }
            Fault::OneNodeTooMany => by(&["targets"]),
            Fault::OwnWallClock => {
                by(&["run ledger", "progress"]).plan("scenarios/clock_of_a_leader_of_three_ahead")
            }
            Fault::EndedPauseForgotten => {
                by(&["pauses"]).plan("scenarios/many_pauses_end_together").seen_in(CRONCLAVE)
            }
            Fault::PauseEndForgotten => {
                by(&["pauses", "settles"]).plan("scenarios/pauses_with_an_end")
            }
            Fault::PauseEndsWithItsEntry => by(&["pauses"]).plan("scenarios/pauses_with_an_end"),
            Fault::PauseIgnoredByTheNextLeader => {
                by(&["pauses"]).plan("scenarios/rules_through_outages")
            }
            Fault::PauseStaysADeadline => by(&["spins"]).seen_in(CRONCLAVE),
            Fault::PausedJobCannotChange => by(&["promptness"])
                .plan("corpus/paused-job-edited-after-its-zone")
                .seen_in(CRONCLAVE),
            Fault::PauseStaysAhead => {
                by(&["clock changes"]).plan("scenarios/clocks_put_back_over_midnight")
            }
            Fault::ProblemStaysRecovered => {
                by(&["job counters"]).plan("scenarios/pauses_with_an_end")
            }
            Fault::PruneIgnoresOwners => by(&["owners"]).plan("scenarios/several_owners"),
            Fault::PutOffBeforeItsPause => {
                by(&["pauses"]).plan("corpus/put-off-just-before-its-pause").seen_in(CRONCLAVE)
            }
            Fault::ReadBeforeFirstCommit => by(&["linearizability", "lists of executions"])
                .plan("scenarios/agents_later_than_the_new_leader")
                .seen_in("etcd #7331, RedisRaft PR 22, raft-rs 8c95a3f"),
            Fault::RefusalHidesEarlierAttempt => {
                by(&["durability"]).plan("scenarios/two_leaders_die_at_once")
            }
            Fault::ResultBehindADeletion => by(&["notices"])
                .plan("corpus/result-behind-the-deletion-of-its-rule")
                .seen_in(CRONCLAVE),
            Fault::ResultForADeletedRule => {
                by(&["notices"]).plan("scenarios/administrator_at_work").seen_in(CRONCLAVE)
            }
            Fault::ResultForgottenWhenTold => by(&["run ledger", "settles"]),
            Fault::HistoryTakesTheLostOne => by(&["run ledger"])
                .plan_at_level_9("corpus/history-deleted-before-a-retry")
                .seen_in(CRONCLAVE),
            Fault::RetryBesideTheLostOne => {
                by(&["run ledger"]).plan_at_level_9("scenarios/agents_cut_off_while_they_run")
            }
            Fault::RetryGivesWayAtOnce => {
                by(&["reasons"]).plan("scenarios/lost_runs_end_after_all")
            }
            Fault::RetryOfALaterJob => {
                by(&["what is started"]).plan("scenarios/job_replaced_before_its_retry")
            }
            Fault::RetryOnATakenNode => by(&["runs"])
                .plan("corpus/retry-on-a-node-that-has-done-its-part")
                .seen_in(CRONCLAVE),
            Fault::RetryTiedToItsNode => by(&["queues"]).plan("scenarios/one_job_of_many_clients"),
            Fault::RetryWaitsForTheOldClock => {
                by(&["clock changes"]).plan("scenarios/clocks_put_back_over_midnight")
            }
            Fault::RoleInUseDeleted => by(&["access"]).plan("scenarios/administrator_at_work"),
            Fault::SecretForEveryJob => by(&["what is started"]),
            Fault::MinoritySetsClock => {
                by(&["run ledger"]).plan("corpus/two-of-five-clocks-ahead").seen_in(CRONCLAVE)
            }
            Fault::SnapshotSentWithoutHistory => {
                by(&["halts"]).plan("scenarios/large_history_from_a_peer")
            }
            Fault::SnapshotOpenedLate => by(&["expectations"])
                .plan("scenarios/snapshot_replaced_after_its_announcement")
                .seen_in(CRONCLAVE),
            Fault::SnapshotStaysOpen => by(&["settles"]),
            Fault::StandsBesideItsLeader => {
                by(&["protocol", "expectations"]).plan("scenarios/leader_whose_sessions_break")
            }
            Fault::StartNotSealed => by(&["run ledger", "settles"])
                .plan("corpus/start-forgotten-with-the-end-of-the-log"),
            Fault::StatusFromElsewhere => by(&["job counters"]).seen_in("Dkron's restore"),
            Fault::StopFailsAcceptedOrder => {
                by(&["stops"]).plan("corpus/stop-while-an-order-is-synced").seen_in(CRONCLAVE)
            }
            Fault::StopWithoutHandOver => by(&["failover"]).plan("scenarios/leaders_are_stopped"),
            Fault::YoungLeaderChoosesAtOnce => {
                by(&["targets"]).plan("scenarios/servers_return_to_their_agents").seen_in(CRONCLAVE)
            }
            Fault::SuccessAnnouncedAsFailure => {
                by(&["notices"]).plan("corpus/lost-on-two-nodes").seen_in(CRONCLAVE)
            }
            Fault::AgentKeepsADoubt => {
                by(&["reports"]).plan("corpus/agent-meets-a-server-in-doubt").seen_in(CRONCLAVE)
            }
            Fault::DisabledNotShown => by(&["views"]).plan(CALM),
            Fault::LastRetryLeftOut => by(&["retry follows"]).plan(CALM),
            Fault::PeriodIncludesItsEnd => by(&["history queries"]).plan(CALM),
            Fault::StartNotReported => by(&["events"]).plan(CALM),
            Fault::WakeForgotten => by(&["promptness"]).plan(CALM),
            Fault::FullQueueNotCounted => by(&["notices"]).plan("scenarios/small_limits"),
            Fault::WaitingRunIgnoresPause => {
                by(&["paused never runs"]).plan("scenarios/rules_of_runs")
            }
            Fault::TornRecordAccepted => by(&["halts", "log matching"]),
            Fault::TotalThatFalls => {
                by(&["job counters"]).seen_in("Dkron, which counts again what it replays")
            }
            Fault::TruncateForgotten => {
                by(&["log matching", "halts"]).plan("scenarios/restart_after_a_replaced_log_end")
            }
            Fault::UnknownLevelIgnored => {
                by(&["levels"]).plan("scenarios/older_version_after_an_upgrade")
            }
            Fault::UnwatchedEndForgotten => by(&["run ledger", "service", "settles"]),
            Fault::VoteInDoubt => by(&[
                "protocol",
                "leader completeness",
                "committed on quorum",
                "durability",
                "committed entries immutable",
            ])
            .plan("scenarios/doubt_beside_a_laggard"),
            Fault::VoteNotAwaited => {
                by(&["protocol", "election"]).seen_in("openraft ee460f37, Yugabyte #32875")
            }
            Fault::WindowLost => by(&["run ledger"]).seen_in("dkron #998, #1210"),
            Fault::OlderZoneRulesTaken => {
                by(&["linearizability", "run ledger", "next instants", "equal states"])
                    .plan("scenarios/zone_rules_change_between_leaders")
            }
            Fault::ZoneRulesKeepNextTimes | Fault::ZoneRulesRewriteThePast => {
                by(&["run ledger", "next instants", "equal states"])
                    .plan("scenarios/zone_rules_change_between_leaders")
            }
        }
    }
}

impl From<OpenraftFault> for Detection {
    fn from(fault: OpenraftFault) -> Self {
        match fault {
            OpenraftFault::AppendReplyBeforeFlush => by(&["protocol", "committed on quorum"])
                .seen_in("openraft ee460f37, cubefs PR 4070"),
            OpenraftFault::ClaimBeforeCommit => by(&["committed on quorum"]),
            OpenraftFault::CommitBeyondTheLog => {
                by(&["committed entries immutable", "halts", "equal states"])
                    .seen_in("openraft #1500, which is its dual")
            }
            OpenraftFault::CommitsEarlierTermsByCount => {
                by(&["committed entries immutable", "leader completeness", "durability"])
                    .seen_in("LogCabin #44, canonical/raft #220, async-raft #106")
            }
            OpenraftFault::JointCountsNewHalf => {
                by(&["committed on quorum", "election", "leader completeness"])
                    .plan("scenarios/joint_quorum_with_a_slow_disk")
                    .seen_in("raft-rs #416")
            }
            OpenraftFault::LeaderCountsUnflushed => {
                by(&["committed on quorum"]).seen_in("openraft a9f696a9")
            }
            OpenraftFault::PreVoteEndsAtEqualVote => {
                by(&["resumption"]).plan("scenarios/rejections_overtake_grants").seen_in(CRONCLAVE)
            }
            OpenraftFault::QuorumTooLarge => by(&["progress", "service", "settles"]),
            OpenraftFault::QuorumTooSmall => {
                by(&["protocol", "election", "committed on quorum", "stands still"])
            }
            OpenraftFault::ReadWithoutQuorum => {
                by(&["protocol", "linearizability", "lists of executions"])
                    .plan("scenarios/read_of_a_deposed_leader")
                    .seen_in("openraft d60f1e85")
            }
            OpenraftFault::SnapshotKeepsConflict => {
                by(&["committed entries immutable", "log matching", "halts"])
                    .plan("scenarios/snapshot_over_a_conflicting_log")
                    .seen_in("openraft 674e78aa, hashicorp/raft #697")
            }
            OpenraftFault::VoteCountedTwice => by(&["protocol", "election"]),
            OpenraftFault::VoteWithoutLogCheck => {
                by(&["protocol", "leader completeness"]).plan("scenarios/doubt_beside_a_laggard")
            }
        }
    }
}

/// One of these checkers has to find the fault, in the plan of one of [`SEEDS`] unless a plan is
/// named.
fn by(checkers: &'static [&'static str]) -> Detection {
    Detection { found_by: FoundBy::Checkers(checkers), runs: Runs::Drawn(SEEDS), seen_in: None }
}

impl Detection {
    fn plan(self, path: &'static str) -> Self {
        Self { runs: Runs::Plan(path), ..self }
    }

    /// For a fault that level 10 hides, because its leaders ask nodes about their executions.
    fn plan_at_level_9(self, path: &'static str) -> Self {
        Self { runs: Runs::PlanAtLevel(path, Level(9)), ..self }
    }

    fn seen_in(self, place: &'static str) -> Self {
        Self { seen_in: Some(place), ..self }
    }
}

/// The plans in which a planted fault has to be found, one for each seed.
#[derive(Clone, Debug, PartialEq)]
pub struct Cases {
    /// The seeds.
    pub seeds: RangeInclusive<u64>,
    /// The path of the plan in `sim/` and the plan, unless each seed draws its own.
    plan: Option<(&'static str, Plan)>,
}

impl Runs {
    /// Reads the plan, if there is one.
    ///
    /// # Errors
    /// If it cannot be read or is not valid.
    pub fn cases(&self) -> Result<Cases, String> {
        let (path, level) = match self {
            Self::Drawn(seeds) => return Ok(Cases { seeds: seeds.clone(), plan: None }),
            Self::Plan(path) => (*path, None),
            Self::PlanAtLevel(path, level) => (*path, Some(level.0)),
        };
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("{path}.plan"));
        let in_file = |error: String| format!("{}: {error}", file.display());
        let text = fs::read_to_string(&file).map_err(|error| in_file(error.to_string()))?;
        let mut plan: Plan = text.parse().map_err(|error| in_file(format!("{error}")))?;
        let own = plan.options.seed;
        plan.options.level = level.unwrap_or(plan.options.level);
        Ok(Cases { seeds: own..=own + SEEDS_OF_PLAN - 1, plan: Some((path, plan)) })
    }
}

impl Cases {
    /// Returns whether all seeds run the same plan.
    pub fn have_a_plan(&self) -> bool {
        self.plan.is_some()
    }

    /// Returns the plan of a seed.
    pub fn at(&self, seed: u64) -> Plan {
        match &self.plan {
            None => generate(seed),
            Some((_, plan)) if plan.options.seed == seed => plan.clone(),
            Some((_, plan)) => plan.clone().under(seed),
        }
    }

    /// Returns what to call the run of a seed.
    pub fn name(&self, seed: u64) -> String {
        match &self.plan {
            None => format!("seed {seed}"),
            Some((path, _)) => format!("{path}, seed {seed}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_has_something_that_finds_it_and_runs_that_can_be_read() {
        let openraft = OpenraftFault::ALL.iter().copied().map(Detection::from);
        for detection in Mutant::all().map(Detection::from).chain(openraft) {
            let (FoundBy::Checkers(names) | FoundBy::Gates(names)) = detection.found_by;
            assert!(!names.is_empty(), "{detection:?}");
            let cases = detection.runs.cases().unwrap();
            assert!(!cases.seeds.is_empty(), "{detection:?}");
            let plan = cases.at(7);
            assert_eq!(plan.options.seed, 7);
            assert_eq!(plan.to_string().parse::<Plan>().as_ref(), Ok(&plan), "{detection:?}");
        }
    }
}
