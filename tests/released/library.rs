//! The public items and methods of the library in the releases `8cb54e6` and `2c699db`. This file
//! does not compile if one of them is gone.

#![allow(unused_imports, reason = "the imports are the test")]
#![allow(deprecated, reason = "a released name stays when it is deprecated")]

macro_rules! items {
    ($($($module:ident)::+ { $($name:ident)* })*) => {
        $(use cronclave::$($module::)+{$($name as _),*};)*
    };
}

macro_rules! methods {
    ($($($part:ident)::+ { $($name:ident)* })*) => {
        $(const _: fn() = || {
            use cronclave::$($part)::+ as Type;
            $(let _ = Type::$name;)*
        };)*
    };
}

macro_rules! fields {
    ($($($part:ident)::+ { $($name:ident)* })*) => {
        $(const _: fn(&cronclave::$($part)::+) = |it| {
            $(let _ = &it.$name;)*
        };)*
    };
}

macro_rules! engine_methods {
    ($($name:ident)*) => {
        fn _engine_methods<M: cronclave::consensus::Machine>() {
            $(let _ = cronclave::consensus::Engine::<M>::$name;)*
        }
    };
}

#[path = "library_0_4.rs"]
mod version_0_4;
#[path = "library_0_5.rs"]
mod version_0_5;
#[path = "library_0_5_types.rs"]
mod version_0_5_types;
#[path = "library_0_6.rs"]
mod version_0_6;
#[path = "library_0_6_hidden.rs"]
mod version_0_6_hidden;
#[path = "library_0_7.rs"]
mod version_0_7;
#[path = "library_0_7_hidden.rs"]
mod version_0_7_hidden;

items! {
    cli { BOOTSTRAP_EXPECT_MAX JOIN_COUNT_MAX run }
    cli::addr { AddrError Interface expand interfaces is_loopback_host join_host_port private_ip
        private_ips split_host_port }
    cli::logging { LogHandle init }
    codec { DecodeError decode encode }
    codec::frame { FRAME_LEN_MAX FrameError FrameReader HEADER_LEN Lane PREFACE_LEN VERSION preface
        write_frame write_keep_alive }
    codec::log { Cut DamageReason EncodeError LOG_FORMAT LogDamage LogLimits LogWriter Owner
        RECORD_LEN_MAX RecoverError Recovery SEGMENT_LEN Seen SegmentEnd SegmentHeader SegmentNumber
        SegmentSurvey Step newer_format recover recover_loaded survey_segment }
    codec::memory_disk { MemoryDisk }
    codec::memory_snapshots { MemorySnapshots }
    codec::record { Doubt Record Recovered Snapshot }
    codec::snapshot { BLOCK_LEN_MAX BLOCK_PREFIX_LEN Decoder Encoder FORMAT HEADER_LEN Header
        History META_LEN_MAX Origin SnapshotDamage SnapshotFile block_len decode encode history }
    codec::value { SINCE ValueError read write }
    consensus { Appended Ballot BootError Change ChangeError Content Described Effect Engine
        EngineConfig Entry Follower Footing Inadmissible Lane LogBounds LogId Machine Message
        NotLeader Payload Peer Position Promise ProposeError Reach RescueError Restore Role RpcId
        Settled SnapshotDone SnapshotMeta SnapshotSource SnapshotTask Standing Status Survey TaskId
        TransferError TransferRefused Trust Vote Voters Waiting describe rescue survey }
    dispatch::agent { Agent Checkpoint Effect Fact JOURNAL_LEN_MAX lost }
    dispatch::explain { Explanation explain next_after }
    dispatch::forecast { Due forecast }
    dispatch::launch { LaunchSpec }
    dispatch::leader { CLAIMS_MAX Leader NodeView ORDERS_MAX Patience Step Telling fits }
    dispatch::message { Message Order Progress Report }
    dispatch::output { Answer PART_LEN_MAX Part Patience Position Question Stage WAIT_MAX }
    dispatch::timing { Schedules first_after next_after parse rests_at }
    dispatch::trace { TraceId }
    driver { Turn World turn }
    id { CommandId ExecutionId JOB_NAME_LEN_MAX JobName JobNameError NODE_NAME_LEN_MAX NodeName
        NodeNameError }
    jobs { State }
    jobs::access { Access AccessChange Rank Role TOKENS_MAX Token matches }
    jobs::audit { Act Author Deed Versions }
    jobs::chain { ParentError }
    jobs::clock { Served }
    jobs::command { Applied Claim ClusterRule Command Counts Fate Placement Plan Reject Role Rows
        Stamped Timing }
    jobs::history::change { Change Limits Order Page Query Select Sort Subject }
    jobs::history::memory_backend { MemoryBackend }
    jobs::history::store { BLOCK_LEN_MAX CACHE_LEN DEEDS_LEN_MAX DEEDS_MAX DEEDS_PAGE_MAX DROPS_MAX
        Digest HistoryError PAGE_OUTPUT_LEN_MAX PAGE_ROWS_MAX ROW_OVERHEAD Store View }
    jobs::job { Concurrency Course Execution Group Job JobSpec JobStatus Marks OUTPUT_LEN_MAX
        Outcome RunResult Target Trigger }
    jobs::json { EXECUTOR FIELDS SpecError parse_job parse_job_and_rest parse_misfire }
    jobs::late { Late SPANS_MAX Span }
    jobs::level { Level }
    jobs::limits { LABEL_LEN_MAX LIMITS_MAX Limits Reached }
    jobs::notice { KEPT_FOR Notice Notify Occasion Outlet RULES_MAX Trouble WAITING_MAX }
    jobs::pause { OPEN_MAX Pause Pauses Scope }
    jobs::rare { Nothing Rare }
    jobs::rest { CALENDARS_MAX Calendar DAYS_MAX Days DaysError }
    jobs::rules { CatchUp Expect Keeps Misfire NAMES_MAX ON_TIME Retry RetryOn Rules RunOn }
    jobs::secret { NAME_LEN_MAX SECRETS_MAX Secret are_in at_start fill in_script is_name names }
    jobs::settings { Account Codes ContainerSettings Definition HttpSettings LOG_DIR Mechanism
        MessageSettings Named PodSettings Processor ProgramSettings Pull Queue Quoted RabbitSettings
        STRUCTURED Server Service SettingsError ShellSettings TaskSettings Tls }
    jobs::settings::words { Words WordsError split }
    jobs::state { LOST_COUNT_MAX NodeRecord State }
    jobs::tally { DAYS_MAX Day Tally Totals }
    jobs::texts { Iter Texts }
    jobs::valid { DOCKER ECS EXECUTOR EXECUTORS HTTP KUBERNETES PROGRAM check check_executor
        check_schedule is_process unknown }
    jobs::view { ExecutionView JobView MisfireView RulesView }
    membership { Autopilot Candidate Config Formation FormationEffect Gossiper Message Pledge
        Profile Proposal Roster RosterEffect Step Stranger }
    membership::autopilot { Autopilot Change GRACE_DEFAULT Health Present Role Server Step View Wish
        }
    membership::formation { Candidate Formation FormationEffect MEMBERS_MAX Message Pledge Proposal
        Refusal Start }
    membership::gossip { DATAGRAM_LEN_MAX DatagramError Gossiper Profile }
    membership::roster { Config MEMBERS_MAX Roster RosterEffect Stranger }
    node { BootError INPUTS_MAX Node Timer order_in }
    node::config { NODE_TAGS NodeConfig NodeRole }
    node::io { CONNECT_TIMEOUT DialId Event Identity Input KEEP_ALIVE Output Reader SILENCE_MAX }
    node::level { TOO_OLD }
    node::message { Envelope Hello Message Refusal }
    node::policy { Policy ZoneOrigin }
    node::request { Consistency Member MemberStatus NodeStatus REQUEST_TIMEOUT RaftRole Reply
        Request RequestError View Write }
    node::rescue { NodeSurvey Position RescueError Survey describe refound rehome survey }
    quorum { is_reached size }
    schedule { ClockChange DurationError FieldProblem GO_DURATION_NANOS_MAX SCHEDULES_MAX
        SCHEDULE_LEN_MAX Schedule ScheduleError Series TZ_VERSION Upcoming format_go_duration
        parse_go_duration parse_zone }
    shell::archive { Archive ArchiveError ArchiveEvent ArchiveSnapshots ArchiveStopped Depth
        HISTORY_FILE Look PendingView READS_MAX RESERVE_LEN Room Space look open }
    shell::aws { Aws AwsConfig Keys }
    shell::config { AgentConfig GOSSIP_PORT GossipProfile HTTP_PORT LogFormat LogLevel MASK Mode
        NotAWord PEER_PORT Reload Reloaded Services TAGS_LEN_MAX }
    shell::counters { Counter Counters Gauge LogCounters NodeCounters REFUSALS RUNS Refusals
        RunCounters Waiting }
    shell::definition { bare yaml }
    shell::disk { At Blocks Completion DataDir DataDirError Disk DiskEvent DiskStopped ExitClass
        FileView Held History Inspection Listed LogFiles Offline Place PutBlock RecoverPlan
        RepairPlan SnapshotEvent SnapshotFiles Snapshots SnapshotsStopped ToolError parse_cluster
        recover_by_peers_file show }
    shell::door { Caller Door Hash LOCAL_FILE Origin Stranger draw_token hash_of }
    shell::exec { Allowed DRAIN_TIMEOUT Ecs Engine ExecEvent Executor KILL_GRACE KeepLimits Kept
        Pods Secrets Terms reap_orphans }
    shell::exit { ExitError }
    shell::feed { Called Feed Listener Told }
    shell::finder { Finder is_finder is_program shown }
    shell::http { ANSWER_TIMEOUT Backend HttpConfig Remote gauges router serve serve_with }
    shell::kube { Kube KubeError }
    shell::limits { First Inherited raise }
    shell::net { DialId GOSSIP_PORT_DEFAULT Net NetEvent NetLimits listen }
    shell::notify { CHANNELS MailConfig Notifier check main_setting }
    shell::oidc { NotSignedIn Person Provider ProviderConfig Trip }
    shell { run }
    shell::saved_text { plain }
    shell::stderr { LAST_LINES_MAX Stderr flush }
    shell::telemetry { Figures Kind Scope Sources TelemetryConfig Value }
    shell::telemetry::service { report }
    shell::telemetry::statsd { Dialect Target push }
    shell::telemetry::traces { export }
    shell::tls { ClientFiles HttpCert acceptor certificates client client_of install private_key
        provider }
    shell::trust { Authority JoinToken Names Role SEAL_LEN Seal Stance TRUST_DIR TokenError Trust
        TrustConfig TrustError TrustFiles Vault draw_key fuzz_stranger init parse_key }
    shell::world { Call Client End Keeper QUEUE_LEN_MAX Sources TokioWorld }
    time { Mono Now Wall }
}

// Generic methods are left out, because they cannot be named without their types.
methods! {
    cli::logging::LogHandle { set_level }
    codec::frame::FrameReader { buffer new next_frame read_preface }
    codec::frame::Lane { index }
    codec::log::LogWriter { encode end is_sealed limits new next_index seal set_cluster }
    codec::log::SegmentNumber { next }
    codec::log::SegmentSurvey { is_broken }
    codec::memory_disk::MemoryDisk { end file finish new next_index pending read recover
        recover_unrepaired rot run_to_sync seal segments set_cluster set_snapshot step
        with_sector_len with_segment_len write }
    codec::memory_snapshots::MemorySnapshots { build close crash discard history install new newest
        read receive verify }
    codec::record::Record { is_hint }
    codec::record::Snapshot { index }
    codec::snapshot::Decoder { finish new push }
    codec::snapshot::Encoder { block finish new }
    codec::snapshot::Header { decode encode file history_at }
    codec::value::ValueError { is_newer }
    consensus::Content { read write }
    consensus::EngineConfig { lease new }
    consensus::Footing { breaks promise }
    consensus::Message { lane }
    consensus::Restore { decode }
    consensus::SnapshotSource { encode }
    consensus::SnapshotTask { perform }
    dispatch::agent::Agent { checkpoint go_on has_unreported hold is_settled on_ack on_cancel
        on_finished on_order on_persisted on_started poll_effect report_all running stop }
    dispatch::leader::Leader { claim_before_change claim_manual new on_claimed on_marked on_placed
        on_report on_reported step term }
    dispatch::output::Part { end }
    dispatch::timing::Schedules { change_at first_of grace late_after late_span next_after span }
    dispatch::trace::TraceId { bytes is_none of parent span }
    id::JobName { as_str new }
    id::NodeName { as_str }
    jobs::access::Access { refuses role }
    jobs::access::Rank { about as_str of }
    jobs::access::Role { covers is_narrow whole }
    jobs::audit::Act { as_str }
    jobs::audit::Deed { is_version }
    jobs::audit::Versions { after new }
    jobs::clock::Served { next_span until }
    jobs::command::Claim { span }
    jobs::command::Command { level }
    jobs::command::Rows { ids }
    jobs::history::memory_backend::MemoryBackend { fail_after file_len new rot syncs }
    jobs::history::store::Store { apply bytes commit deeds durable page rows upto view }
    jobs::history::store::View { digest export rows upto }
    jobs::job::Concurrency { as_str }
    jobs::job::Execution { lateness }
    jobs::job::Group { status }
    jobs::job::Job { joins_late }
    jobs::job::JobSpec { has_label has_schedule_of has_times_of is_child names_secrets rules
        set_rules }
    jobs::job::JobStatus { as_str }
    jobs::job::Marks { and }
    jobs::job::Outcome { as_str is_open }
    jobs::job::Trigger { as_str }
    jobs::late::Late { count first }
    jobs::limits::Limits { concerns is_empty iter len reached }
    jobs::notice::Notify { covers }
    jobs::notice::Occasion { about as_str is_bad of_many }
    jobs::notice::Outlet { batch ready_at }
    jobs::pause::Pause { explain }
    jobs::pause::Pauses { at first_between is_empty len of of_cluster of_job open }
    jobs::pause::Scope { covers }
    jobs::rest::Calendar { has }
    jobs::rules::CatchUp { as_str }
    jobs::rules::Expect { is_nothing marks next_look }
    jobs::rules::Keeps { as_str }
    jobs::rules::Misfire { or }
    jobs::rules::RetryOn { as_str }
    jobs::rules::RunOn { admits as_str }
    jobs::settings::Codes { have }
    jobs::settings::ContainerSettings { check parse }
    jobs::settings::HttpSettings { check parse }
    jobs::settings::Named { read }
    jobs::settings::PodSettings { check identify parse }
    jobs::settings::ProgramSettings { check parse }
    jobs::settings::Quoted { new }
    jobs::settings::Service { check message_key name of parse }
    jobs::settings::ShellSettings { check parse }
    jobs::settings::TaskSettings { check parse }
    jobs::state::State { access anchor_for applied apply awaits_end calendar calendars check_parents
        children_of cluster due_until expecting has_carried_out job job_count jobs jobs_after
        kept_back last_stamp late_from level limits misfire misfire_of next_due next_due_after node
        node_of nodes open open_count open_execution open_of outlet outlets pauses raised_by
        runs_late secrets secrets_for_all seen_by tally timezone totals waiting }
    jobs::tally::Day { start }
    jobs::tally::Tally { days }
    jobs::tally::Totals { by_outcome }
    jobs::texts::Texts { contains_key get insert is_empty iter len }
    jobs::view::JobView { of_spec within }
    membership::autopilot::Autopilot { answers check_without is_waiting new next_step with_lease }
    membership::formation::Formation { founded is_over new on_message on_persisted on_timeout pledge
        poll_effect poll_timeout update waiting_for }
    membership::formation::Pledge { proposal }
    membership::gossip::Gossiper { peer_addr }
    membership::gossip::Profile { suspicion }
    membership::roster::Roster { dead_since is_alive leave me member members new on_datagram
        on_resolved on_timeout poll_effect poll_timeout rejected_count servers set_cluster strangers
        unanswered version }
    node::Node { boot boot_beside cluster committed_term id level poll_output poll_timeout push raft
        run set_policy state }
    node::config::NodeConfig { all_tags expect id is_server }
    node::message::Message { is_for_agents }
    node::request::RequestError { is_unknown }
    node::rescue::NodeSurvey { has_no_raft }
    schedule::Schedule { check describe grace is_newer next_after parse series upcoming zone }
    shell::archive::Archive { apply found read snapshots start stop }
    shell::archive::ArchiveError { exit_class }
    shell::archive::ArchiveSnapshots { view }
    shell::archive::PendingView { wait }
    shell::aws::Aws { ask find region send }
    shell::config::Reload { read }
    shell::counters::Counter { add new value }
    shell::counters::Gauge { set value }
    shell::counters::LogCounters { count_group }
    shell::counters::Refusals { calls count_call }
    shell::disk::Blocks { is_empty len upto }
    shell::disk::DataDir { boot cluster history_of id incarnation joins open path put_aside recover
        set_cluster set_level snapshots with_log_limits }
    shell::disk::DataDirError { exit_class }
    shell::disk::Disk { set_cluster start stop submit }
    shell::disk::Inspection { held }
    shell::disk::LogFiles { counters }
    shell::disk::Offline { name open }
    shell::disk::Place { describe }
    shell::disk::RecoverPlan { certain last new perform }
    shell::disk::RepairPlan { keeps_identity new perform }
    shell::disk::Snapshots { set_cluster start submit }
    shell::door::Door { admit asks guarded learn }
    shell::exec::Ecs { new }
    shell::exec::Engine { new }
    shell::exec::Executor { keeping kill launch limited new read running starting }
    shell::exec::Kept { open }
    shell::exec::Pods { new }
    shell::exit::ExitError { code }
    shell::feed::Feed { calls has_changed listen note tell tell_call troubles }
    shell::finder::Finder { addrs parse }
    shell::http::HttpConfig { new }
    shell::kube::Kube { ask at namespace send }
    shell::limits::First { take }
    shell::limits::Inherited { give }
    shell::net::Net { close connections_refused datagram datagrams_dropped dial learn resolve send
        shutdown start start_with }
    shell::notify::Notifier { new send tell }
    shell::oidc::Provider { is_secure name new way who }
    shell::oidc::Trip { begin }
    shell::telemetry::Figures { into_text of }
    shell::tls::HttpCert { open reload }
    shell::trust::Authority { certificate fingerprint of_key seal }
    shell::trust::JoinToken { new role }
    shell::trust::Role { as_str }
    shell::trust::Trust { is_there learn open reload renew seals vault }
    shell::trust::Vault { close draw open }
    shell::world::Client { new }
    shell::world::TokioWorld { close counters end new note_applied set_cluster wait with_door
        with_feed with_finders with_notifier }
    time::Mono { as_micros from_micros saturating_since }
    time::Wall { as_micros as_secs from_micros from_secs saturating_since to_utc }
}
