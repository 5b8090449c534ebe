//! The public items, methods, variants and fields that the library has gained with the release
//! `f282292f`, and all methods of its Raft engine. This file does not compile if one of them is
//! gone. Other generic methods cannot be named without their types, and are left out.

#![allow(elided_lifetimes_in_paths, reason = "the list has only the names of types")]

items! {
    cli::fuzzing { fuzz_imports fuzz_job_yaml }
    codec::startup { Contents DataLoss StartError StoredNode }
    codec::superblock { SYNC_EVERY SuperblockWrite SuperblockWriter }
    dispatch::launch { SharedFiles }
    executors { Exposure }
    executors::references { variables }
    id { Boot ClusterId Incarnation LogIndex NodeId RequestId Revision SessionId Term WriteId }
    jobs::audit { AuditEntry }
    jobs::command { Asked }
    jobs::exact_numbers { ExactNumbers }
    jobs::history::change { Scan }
    jobs::job { Counts ExecutionDetails }
    jobs::limits { ALL_RESULTS_LEN_MAX }
    jobs::notice { DeferredMail NotificationQueue }
    jobs::rules { JobOption OptionKind PRIORITY_MAX }
    jobs::rules::hook { DELIVERIES_PER_MINUTE Hook Proof }
    jobs::rules::parameters { PARAMS_LEN_MAX PARAMS_MAX Param ParamType Params }
    jobs::rules::steps { APPROVAL Approval Condition ELEMENTS_MAX Elements STEPS STEPS_MAX Source
        Step StepRunOn Steps }
    jobs::secret { SERVER_KEY_MARK SecretUsers }
    jobs::settings { Executor Exposure }
    jobs::settings::kill_grace { KEY }
    jobs::settings::references { Format Kinds NAME_LEN_MAX Reference RunFact Subject all at_start
        replace valid variables }
    jobs::settings::script_references { rewrite }
    jobs::tally { DailyCounts }
    jobs::workflow_run { DoneMark }
    node::ailment { Ailment }
    shell::disk { rehome }
    shell::kube { OwnPod }
    shell::notify { MailOAuth }
}

methods! {
    codec::startup::Contents { cluster is_empty last_boot may_rejoin }
    codec::startup::StoredNode { new }
    codec::superblock::SuperblockWriter { follow is_synced new on_synced repeat }
    consensus::Restore { read }
    consensus::SnapshotSource { needs_history }
    executors::Executor { ALL exposures }
    executors::Exposure { check is_plain param warning }
    id::NodeId { derive }
    jobs::exact_numbers::ExactNumbers { take }
    jobs::options::Rules { NAMES }
    jobs::options::hook::Hook { delivery_headers proof_headers }
    jobs::options::parameters::ParamType { ALL as_str }
    jobs::options::steps::StepRunOn { ALL as_str }
    jobs::pause::Scope { covers_in }
    jobs::rules::Misfire { NAMES }
    jobs::run_values::Datum { exact }
    jobs::workflow_run::WorkflowRun { marks }
    node::Node { other_voters }
    node::request::RunOptions { check is_checked }
    shell::disk::DataDir { peers rejoin_if_incomplete set_peers }
    shell::disk::Offline { start_error }
    shell::kube::Kube { own_pod }
    shell::notify::Notifier { with_mail_oauth }
    state::run_command::RunCommand { jobs }
}

items! {
    codec::startup::DataLoss { Gap History Log NodeFile Segment SegmentEnd Superblock }
    codec::startup::StartError { Damaged Incomplete }
    consensus::BootError { Config Log Raft Snapshot }
    consensus::Change { AddLearner Initialize Readdress RemoveLearner Voters }
    consensus::Effect { Applied Halt MembershipDone Persist Proposed ReadIndex Rejected Send Settled
        Snapshot StatusChanged }
    consensus::Lane { Append Bulk Control }
    consensus::Message { Append AppendReply Heartbeat HeartbeatReply SnapshotAck SnapshotBegin
        SnapshotChunk SnapshotReply Transfer TransferReply Vote VoteReply }
    consensus::Role { Candidate Follower Leader Learner }
    consensus::SnapshotDone { BuiltWithoutHistory }
    dispatch::message::Message { Inquire Withdraw }
    dispatch::message::Progress { Unstarted }
    executors::Definition { Known Told }
    executors::Executor { Docker Ecs Exec Http Kubernetes Shell }
    jobs::access::AccessChange { Succeed }
    jobs::access::Denial { JobOfOthers Locked }
    jobs::audit::Act { MarkDone Rerun }
    jobs::command::Reject { PartOfRerun }
    jobs::pause::Scope { Team }
    jobs::settings::Service { Grpc Kafka Nats PubSub RabbitMq }
    jobs::workflow_run::RepeatFrom { Done }
    node::ailment::Ailment { Behind CutOff DiskFull DiskStalled InDoubt }
    node::io::Input { Readdress }
    node::io::Output { Rehome }
    node::message::Message { AskOutput Dismiss Dismissed Dispatch Footing Formation Forward
        Forwarded HandOver HandsOver Hello Invite Leads Leave Needed Outlived OutputIs Raft
        ReadIndex ReadIndexIs Refused Removed Retire Servers SetBack Standing }
    node::message::Refusal { Failed NotLeader NotYet }
    node::problems::Severity { Critical Notice Warning }
    shell::node_io::End { Rehomed }
    shell::trust::TrustError { Unavailable }
    state::run_command::RunCommand { CancelRerun MarkDone Rerun }
}

fields! {
    codec::log::Recovery { cut recovered repairs writer }
    codec::startup::Contents { has_other_files history_lost_at leaves_entries node segments
        superblock }
    codec::startup::StoredNode { boot has_peers has_superblock owner }
    codec::superblock::SuperblockWrite { at bytes needs_sync }
    consensus::Position { index term }
    dispatch::launch::Confinement { shared_files }
    dispatch::launch::SharedFiles { is_last keep run }
    dispatch::report::result::JobReport { left_out }
    dispatch::report::result::Line { marked_by runs }
    executors::Exposure { source }
    executors::Server { address login mechanism tls }
    jobs::backfill::Backfill { children_failed children_succeeded }
    jobs::nodes::Avoidance { teams }
    jobs::nodes::Drain { is_locked }
    jobs::nodes::NodeNews { avoided_by }
    jobs::notice::Notify { after_failures }
    jobs::options::Rules { at_once confined depends_on_past description hook managed_by node_wait
        params pause_after_failures prefer priority shared_with slots step_defaults steps sticky
        timeout }
    jobs::pause::Pause { is_locked }
    jobs::view::ExecutionView { left_out }
    jobs::view::MisfireView { misfire misfire_grace misfire_max }
    jobs::view::RulesView { at_once calendars confined depends_on_past description expect_end_by
        expect_start_within hook managed_by max_runtime misfire node_wait output params parents
        pause_after_failures prefer priority retry_backoff retry_jitter retry_lost
        retry_max_interval retry_on run_on shared_with slots step_defaults steps sticky timeout }
    jobs::workflow_run::DoneMark { by note results step }
    jobs::workflow_walk::Script { timeout_in }
    membership::gossip::Holdings { peer_port }
    node::message::Envelope { messages stamp wall }
    node::message::Hello { boot cluster dials_out disk_full disk_stalled expect footing gossip_addr
        holds_level id incarnation left level max_runs name nonce peer_addr refuses_jobs server
        short_of_room standing stopping tags unreached version virgin }
    node::message::Stamp { echo multiplier sent }
    node::message::Watch { ailments clocks servers silent }
    node::policy::Policy { keeps_runs last_peers }
    node::problems::Known { members now state status upkeep }
    node::problems::Problem { name remedy severity text }
    node::problems::Upkeep { accepts_any_name certificates encryption_step has_token_agents history
        key_holders key_mismatch unconfined }
    node::problems::Voters { able alive all quorum }
    node::request::Observed { ailments blocked catch_up_left stalled waiting_agents }
    node::rescue::NodeSurvey { cluster is_pledged raft }
    shell::cluster_file::NotificationEntry { after_failures }
    shell::cluster_file::PauseEntry { team }
    shell::kube::OwnPod { name namespace uid }
    shell::notify::MailOAuth { client_id client_secret refresh_token scope token_url }
}

engine_methods! {
    add_learner boot boot_on_disk boot_reading boot_silent change_voters check_transfer count_others
    draws footing hears initialize is_in_doubt lease machine on_connected on_disconnected
    on_disk_free on_disk_full on_message on_persisted on_snapshot_done on_standing poll_effect
    poll_timeout promise_of propose read_index readdress remove_learner require_fresh_answers run
    set_multiplier set_now standing status term_at transfer waiting
}
