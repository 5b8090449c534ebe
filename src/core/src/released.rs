//! The items of the crates below this one that programs can rely on, under their released paths.
//!
//! They are listed one by one, so that an item does not become a promise to users only because two
//! of our crates share it. Code of the workspace takes a new item from the crate that defines it.

/// Re-exports the listed items of a module. `::name { .. }` lists those of a submodule.
macro_rules! items {
    ($from:path as $source:ident: $($item:ident)* $(::$module:ident { $($inner:tt)* })*) => {
        #[allow(unused_imports, reason = "a released module may have no public items")]
        use $from as $source;
        $(#[doc(inline)] pub use self::$source::$item;)*
        $(
            pub mod $module {
                //! Released items of [this module](self::source).
                items! { super::$source::$module as source: $($inner)* }
            }
        )*
    };
}

/// Encodes and decodes frames, the log and snapshots; every length is bounded.
pub mod codec {
    items! { cronclave_base::codec as in_base:
        DecodeError decode encode
        ::text_encoding { plain }
        ::value { SINCE ValueError read write }
    }
    items! { cronclave_jobs as in_jobs:
        ::backup { Backup EXECUTION End FORMAT File Header ReadError Reader }
    }
    items! { cronclave_consensus::codec as in_consensus:
        ::frame {
            FRAME_LEN_MAX FrameError FrameReader HEADER_LEN Lane PREFACE_LEN VERSION preface
            write_frame write_keep_alive
        }
        ::log {
            Cut DamageReason EncodeError LOG_FORMAT LogDamage LogLimits LogWriter Owner
            RECORD_LEN_MAX RecoverError Recovery SEGMENT_LEN Seen SegmentEnd SegmentHeader
            SegmentNumber SegmentSurvey Step newer_format recover recover_loaded survey_segment
        }
        ::memory_disk { MemoryDisk }
        ::memory_snapshots { MemorySnapshots }
        ::record { Doubt Record Recovered Snapshot }
        ::snapshot {
            BLOCK_LEN_MAX BLOCK_PREFIX_LEN Decoder Encoder FORMAT HEADER_LEN Header History
            META_LEN_MAX Origin SnapshotDamage SnapshotFile block_len decode encode history
        }
        ::startup { Contents DataLoss StartError StoredNode }
        ::superblock { SYNC_EVERY SuperblockWrite SuperblockWriter }
    }
}

/// General containers: compact maps of strings, fields that are mostly empty.
pub mod collections {
    items! { cronclave_base::collections as in_base:
        ::boxed_default { BoxedDefault Nothing }
        ::string_map { Iter StringMap }
    }
}

/// Raft: openraft, hosted without an async runtime.
pub mod consensus {
    items! { cronclave_consensus::raft as in_consensus:
        Appended Ballot BootError BootOptions Change ChangeError Content Described DurablePosition
        Effect Engine EngineConfig Entry Follower Inadmissible Lane LogBounds LogId MULTIPLIER_MAX
        Machine Message
        NotLeader Payload Peer PeerLogState Position Promise ProposeError Reach RescueError Restore
        Role RpcId Settled SnapshotDone SnapshotMeta SnapshotSource SnapshotTask Status Survey
        TaskId TransferError TransferRefused Trust Vote Voters Waiting describe rescue survey
    }
}

/// From a due run in the log to a process on a node, and back to the history.
pub mod dispatch {
    items! { cronclave_scheduler::dispatch as in_scheduler:
        ::agent {
            Agent Checkpoint Effect Fact JOURNAL_LEN_MAX LEFT_ALONE NODE_STOPPED REPORT_EVERY lost
        }
        ::launch { Confinement LaunchSpec RunContext SharedFiles }
        ::leader { CLAIMS_MAX Leader NodeView ORDERS_MAX OutgoingMessage Patience Step fits }
        ::message { Message Order Progress Report }
        ::output { Answer PART_LEN_MAX Part Patience Position Question Stage WAIT_MAX }
        ::repeats { RepeatError Version plan }
        ::run_times { meant_by period }
        ::timing { Schedules first_after next_after parse parse_in rests_at time_zone_of zone_of }
        ::trace { TraceId }
    }
    items! { cronclave_scheduler::planning as in_planning:
        ::backfills { BackfillPlan Earlier plan plan_rest }
        ::explain { Explanation activity explain next_after }
        ::forecast { Due forecast }
        ::moved_runs { command moved_runs }
        ::plan {
            ::collisions { Cause Collision Nodes find find_with_teams timed_jobs }
            ::edits { BATCH_EDITS_MAX BATCH_LEN_MAX Plan old_names searches_jobs with_timings }
            ::owners { Owner belongs_in_files }
            ::restore { Backup Restore SavedJob ended_pause }
            ::runs { Durations JobRuns affected compare }
            ::undo { Changes Past Undo }
            ::warnings { losses }
        }
        ::report {
            Options ReportError Reporter
            ::result { Gap JobReport Line Report Verdict }
        }
    }
}

/// The executors, and the settings of each one.
pub mod executors {
    items! { cronclave_jobs::executors as in_jobs:
        Account Codes ContainerSettings Definition Executor Exposure Field FieldKind HttpSettings
        LOG_DIR Mechanism MessageSettings Named PodSettings Processor ProgramSettings Pull Queue
        Quoted RabbitSettings Server Service SettingsError ShellSettings TaskSettings Tls
        UnknownExecutor is_on object_settings
        ::command_words { Words WordsError split }
        ::kill_grace { KEY }
        ::output_processors { LOG_DIR Named Processor }
        ::plugins { NAME_LEN_MAX PluginKind Plugins TAG }
        ::redact { Redacted without_password }
        ::references {
            Format Kinds NAME_LEN_MAX Reference RunFact Subject all at_start replace valid variables
        }
        ::script_references { rewrite }
        ::secret_refs { NAME_LEN_MAX are_in at_start fill in_script is_name names }
    }
}

/// The execution history and the audit log: changes, queries, the store.
pub mod history {
    items! { cronclave_jobs::history as in_jobs:
        ::audit_entry { Act AuditEntry Author Versions }
        ::change { Change }
        ::query { COUNTED_MAX Order Page Period Query Scan Select Sort Subject }
        ::retention { Limits }
    }
    items! { cronclave_history as in_history:
        ::memory_backend { MemoryBackend }
        ::store {
            BLOCK_LEN_MAX CACHE_LEN DEEDS_LEN_MAX DEEDS_MAX DEEDS_PAGE_MAX DROPS_MAX Digest
            HistoryError PAGE_OUTPUT_LEN_MAX PAGE_ROWS_MAX ROW_OVERHEAD Store View
        }
    }
}

/// Types for names and ids.
pub mod id {
    items! { cronclave_schedule::id as in_schedule:
        Boot ClusterId CommandId ExecutionId Incarnation JOB_NAME_LEN_MAX JobName JobNameError
        LogIndex NODE_NAME_LEN_MAX NodeId NodeName NodeNameError RequestId Revision SessionId Term
        WriteId
    }
}

/// What a job is, and everything that belongs to one.
pub mod jobs {
    items! { cronclave_jobs::model as in_jobs:
        ::access { Access AccessChange Credential Denial Membership Rank Role TOKENS_MAX Token }
        ::backfill {
            ALL_TIMES_MAX AT_ONCE_MAX BACKFILLS_MAX Backfill BackfillOptions BackfillStatus
            BackfillTimes FAILURES_IN_ROW_MAX Redo TIMES_MAX
        }
        ::calendars { CALENDARS_MAX Calendar DAYS_MAX Days DaysError }
        ::definitions { Definition DefinitionKind Edit Item Key PauseOptions Progress }
        ::exact_numbers { ExactNumbers }
        ::execution {
            Execution ExecutionDetails Marks OUTPUT_LEN_MAX Outcome Recovery RunResult Target
            Trigger
        }
        ::execution_totals { Totals }
        ::exit_status { add strip }
        ::job { Concurrency Job JobSpec }
        ::json {
            FIELDS SpecError normalize parse_job parse_job_and_rest parse_job_with_plugins
            parse_misfire time_warnings
        }
        ::late_times { Late SPANS_MAX Span }
        ::lineage { Lineage }
        ::node_tags { fits node_count }
        ::nodes { Avoidance Drain KnownNode NodeChange NodeLimits NodeNews NodeProfile }
        ::notifications { Notice Notify Occasion }
        ::options {
            CatchUp Expect JobOption Keeps MANAGER_LEN_MAX Misfire NAMES_MAX ON_TIME OptionKind
            PRIORITY_MAX Retry RetryOn Rules RunOn
            ::hook { DELIVERIES_PER_MINUTE Hook Proof }
            ::parameters { PARAMS_LEN_MAX PARAMS_MAX Param ParamType Params }
            ::steps {
                APPROVAL Approval Condition ELEMENTS_MAX Elements STEPS STEPS_MAX Source Step
                StepRunOn Steps
            }
        }
        ::pause_scope { PauseEnd Scope }
        ::recent { ACKNOWLEDGED_FOR Acknowledge Acknowledgement Recent }
        ::run_details { InTurn RunRequest RunTimes StepExecution }
        ::run_status { Counts Group JobStatus }
        ::run_values { Datum RESULTS_LEN_MAX RESULTS_MAX Values as_json check_results name }
        ::secrets { SERVER_KEY_MARK Secret SecretUsers }
        ::served_times { Served }
        ::teams { Audience Quotas TEAMS_MAX Team Teams }
        ::valid {
            ambiguity check check_executor check_new check_new_without_zones check_run
            check_schedule check_schedule_in check_with_plugins
        }
        ::wildcard { matches }
        ::workflow_run {
            DoneMark PARTS_MAX Part ROUNDS_MAX RUN_RESULTS_LEN_MAX RepeatFrom StepProgress
            StepStatus WorkflowRun
        }
        ::workflow_walk { Script blocked_by walk }
    }
    items! { cronclave_scheduler as in_scheduler:
        ::view { ExecutionView JobView MisfireView RulesView }
    }
}

/// Gossip (live nodes), founding of a cluster (pledges), choice of voters.
pub mod membership {
    items! { cronclave_consensus::membership as in_consensus:
        Autopilot Candidate Config Formation FormationEffect Gossiper Message Pledge Profile
        Proposal Roster RosterEffect Step Stranger
        ::autopilot { Autopilot Change GRACE_DEFAULT Health Present Role Server Step View Wish }
        ::formation {
            Candidate Formation FormationEffect MEMBERS_MAX Message Pledge Proposal Refusal Start
        }
        ::gossip { DATAGRAM_LEN_MAX DatagramError Gossiper Holdings Profile }
        ::roster { Config MEMBERS_MAX Roster RosterEffect Stranger }
    }
}

/// How many voters are a majority.
pub mod quorum {
    items! { cronclave_consensus::quorum as in_consensus:
        is_reached size
    }
}

/// Parses schedules and calculates the next scheduled time.
pub mod schedule {
    items! { cronclave_schedule as in_schedule:
        ClockChange DurationError FieldProblem GO_DURATION_NANOS_MAX Replaces SCHEDULES_MAX
        SCHEDULE_LEN_MAX Schedule ScheduleError Series TZ_VERSION Upcoming ZONE_RULES_LEN_MAX Zone
        ZoneRules ZoneRulesJson ZoneUpdate Zones format_go_duration is_default_zone
        parse_go_duration parse_zone
    }
}

/// The replicated state, a function of the log.
pub mod state {
    items! { cronclave_scheduler::state as in_scheduler:
        LOST_COUNT_MAX NodeRecord RoleJobs State
        ::acknowledgements { Acknowledge JOBS_MAX NOTE_LEN_MAX }
        ::claim { Asked Claim Plan }
        ::cluster_state { LOST_COUNT_MAX NodeRecord State }
        ::command { ClusterRule Command Counts Placement Role Stamped Timing }
        ::command_result { Applied Fate Reject Rows }
        ::delivery { DeliveryResult NoticeId RecipientError SentMessage }
        ::level { Level }
        ::limits { ALL_RESULTS_LEN_MAX LABEL_LEN_MAX LIMITS_MAX Limits OPEN_PER_JOB_MAX Reached }
        ::moved_runs { MovedRun MovedRuns }
        ::notifications { RULES_MAX }
        ::parts { Part }
        ::pauses { OPEN_MAX Pause Pauses }
        ::permissions {}
        ::placement_order { NextToPlace }
        ::quotas { Usage }
        ::request_ids { IDS_MAX ID_LEN_MAX REMEMBERED_FOR }
        ::run_command { BackfillChange Repeat RunCommand }
        ::run_counts { DAYS_MAX DailyCounts Day }
        ::run_problems { JobProblem KEPT Kind }
        ::saved_rules { calendar limit misfire pause text texts time zone_rules }
        ::secrets { SECRETS_MAX }
        ::step_runs {}
        ::transactions {}
        ::workflows { ParentError in_levels }
    }

    /// The notifications that a rule has not sent yet.
    pub mod outlet {
        items! { cronclave_scheduler::state::notification_queue as source:
            DeferredMail KEPT_FOR NotificationQueue Trouble WAITING_MAX
        }
    }
}

/// Types for the monotonic and the wall clock.
pub mod time {
    items! { cronclave_base::time as in_base:
        Mono Now TICK Wall
    }
}

/// Reads durations, sizes, times and booleans as people write them.
pub mod values {
    items! { cronclave_schedule::values as in_schedule:
        UnknownValue ValueError as_texts boolean duration duration_with_unit end_from_in size
        text_of time time_from time_from_in time_in whole_number
    }
}
