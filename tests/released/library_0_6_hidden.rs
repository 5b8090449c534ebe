//! Names that programs can reach in the release `f282292f`, although its documentation hides them.
//! This file does not compile if one of them is gone.

#![allow(elided_lifetimes_in_paths, reason = "the list has only the names of types")]

items! {
    node::credentials { CertificateEnd Credentials KeyTask KeyWait }
    shell::archive { put_aside }
    shell::config::settings { AllowList Count Duration EncryptionKey KEYS List MailTls Number
        OptionalPort Port Separator ServerUrls Size Switch Tags Text Timeout Token Word Zone }
    shell::disk::history { put_aside }
    shell::tls { acceptor_of }
    shell::tls::pinned { AUTHORITY_FILE Pin }
    shell::trust { ClusterCert key_in_use }
}

methods! {
    codec::memory_disk::MemoryDisk { replace_file writer }
    collections::string_map::StringMap { size }
    dispatch::agent::Agent { continues_at detach is_detached on_inquiry on_withdrawal refuse_orders
        set_policy }
    dispatch::leader::Leader { claim_manual_in continue_pass inherit is_reading lacks_answer
        on_delivery on_heard on_history_read on_passed on_running on_unstarted set_claim_time
        take_queries watch_start }
    dispatch::plan::undo::Past { return_foreign_children was_changed_again }
    dispatch::report::Reporter { take_accounts with_accounts }
    dispatch::report::result::Verdict { is_success }
    executors::Executor { env_object needs_new_leader needs_new_node }
    executors::references::Reference { filtered has_date_filters }
    history::audit_entry::AuditEntry { renamed_from }
    history::query::Scan { and }
    id::JobName { bound }
    jobs::State { all_known_nodes authorize call_cycle cancel_of_lost cancellable check failing_jobs
        follows_default_zone found found_of has_place_for is_expelled is_full_of_nodes
        is_time_taken_over jobs_with_problems last_claim late_backlog link_warnings live
        live_execution live_of read_pieces registry rerun_parts role_of run_needs_node step_of
        unreported_of write_pieces }
    jobs::access::Access { team_of_token tokens_of }
    jobs::backfill::Backfill { child_runs count count_child end is_busy name new planned_run
        rerun_id stop take_planned_run times_in_progress }
    jobs::backfill::BackfillTimes { new }
    jobs::clock::Served { add nothing pass_over remove }
    jobs::command::Applied { is_overtaken }
    jobs::command::Asked { new }
    jobs::command::Command { changed_times }
    jobs::definitions::DefinitionKind { belongs_to_teams }
    jobs::execution::Execution { as_earlier_round awaits_node begins_run caller chosen_time
        concerns_schedule earlier_rounds follows_variant is_for_now is_left_out is_manual
        is_nodeless_step is_part_of is_rerun is_retry kind leave_out left_out lent_labels link mark
        node_of_lost phase previous_round process_output purpose ready_at required_nodes times
        times_out_at work_start }
    jobs::history::memory_backend::MemoryBackend { copy }
    jobs::history::store::Store { allow_migration continue_after maintain needs_maintenance }
    jobs::history::store::View { is_large }
    jobs::job::Job { ask_next new of_step remember_schedule scheduled_time_of steps with_schedule }
    jobs::job::JobSpec { confined of_first_step secret_names tasks }
    jobs::late::Late { push put_back shift }
    jobs::level::Level { LINKS LIVE_SESSIONS NODE_RESTRICTIONS RERUNS SEPARATE_HISTORY SUCCESSION
        TEAM_PAUSES TRUST VERDICTS }
    jobs::lineage::Lineage { first new with_origins }
    jobs::nodes::Avoidance { new }
    jobs::nodes::KnownNode { change has_outlived is_drain_over new }
    jobs::nodes::NodeLimits { new }
    jobs::nodes::NodeProfile { audience new }
    jobs::notice::Notify { is_monitor is_pager }
    jobs::options::JobOption { INHERITED SHORT_SETTINGS SYNONYMS }
    jobs::options::Retry { pause_after }
    jobs::options::Rules { level }
    jobs::options::hook::Hook { tests_headers }
    jobs::options::parameters::Params { with_defaults }
    jobs::options::steps::Step { is_root link needs_node }
    jobs::options::steps::Steps { links relinked }
    jobs::recent::Acknowledgement { new }
    jobs::rest::Calendar { range_end }
    jobs::rules::Misfire { level }
    jobs::run_details::InTurn { new }
    jobs::run_details::RunRequest { new }
    jobs::run_details::RunTimes { new }
    jobs::run_values::Datum { shown }
    jobs::tally::Totals { add count }
    jobs::teams::Audience { restricted restrictions team_of }
    jobs::teams::Teams { prefix_after prefix_of }
    jobs::workflow_run::DoneMark { new }
    jobs::workflow_run::Part { missing_nodes }
    jobs::workflow_run::StepProgress { nodes }
    jobs::workflow_run::StepStatus { outcome }
    jobs::workflow_run::WorkflowRun { advance declared failed_nodes failed_output failure
        is_cancelled lost_steps new nodes_for on_attempt on_called on_ended on_failure
        on_late_result on_opened on_output on_success outcome_so_far part_that_lacks repeated
        step_execution stop_reason summary times_out_at value }
    membership::Roster { readdress }
    node::Node { boot_on_disk }
    node::ailment::Ailment { blocks_writes remedy }
    node::config::NodeConfig { expects_peers }
    node::job_problems::JobProblem { add_to is_old new of }
    node::job_problems::Kind { ALL all_of }
    schedule::Schedule { is_after_0_3 is_cron is_interval prefix_zones }
    schedule::Zones { is_old put_back updated }
    shell::archive::Archive { allow_migration }
    shell::config::settings::Settings { check iter iter_mut }
    shell::disk::DataDir { recover_in_place }
    shell::disk::LogFiles { reader }
    shell::exec::Allowed { restrictions }
    shell::tls::pinned::Pin { client fetch fingerprint parse pem read }
    shell::trust::Authority { id }
    shell::trust::ClusterCert { new }
    shell::trust::JoinToken { draw hash id servers }
    shell::trust::Trust { attach authority begin_rotation follow open_near remember_servers
        renew_at }
    shell::trust::Vault { rekeyed }
    state::delivery::DeliveryResult { is_whole whole }
}

items! {
    jobs::command::Command { Trust }
    jobs::command::Reject { Trust }
    node::credentials::KeyTask { Follow Remember Renew Take }
    node::credentials::KeyWait { AgentAway ServerAway Storing Unable }
    node::io::Input { Credentials }
    node::io::Output { Keys }
    node::request::Write { Trust }
    shell::config::settings::MailTls { Off Offered Required }
}

fields! {
    dispatch::leader::Step { messages }
    history::query::Scan { reruns_from }
    jobs::access::Access { predecessors }
    jobs::backfill::Backfill { failed_in_row followed last_run rerun }
    jobs::execution::ExecutionDetails { absence ended_run is_kept_as_rerun is_manual_retry left_out
        run_started_late }
    jobs::job::Job { status_time }
    jobs::lineage::Lineage { also_for is_variant origins purpose time }
    jobs::nodes::NodeProfile { restrictions }
    jobs::notifications::Notice { event }
    jobs::options::parameters::Param { has_large_pattern }
    jobs::recent::Recent { failed_in_row rerun_ended_at schedules }
    jobs::run_details::RunRequest { caller earlier_rounds is_by_present_schedule mark nodes rerun }
    jobs::run_details::RunTimes { zone }
    jobs::run_details::StepExecution { is_lost_cleanup link nodes position }
    jobs::workflow_run::Part { called }
    jobs::workflow_run::WorkflowRun { edition has_timed_out inherited progressed_at results_len
        start timeout }
    node::credentials::CertificateEnd { at is_automatic }
    node::credentials::Credentials { expires is_confirmed issued keys }
    node::job_problems::JobProblem { arrears time }
    node::message::Hello { credentials restrictions }
    node::policy::Policy { restrictions }
    node::request::MemberWork { certificate }
    node::request::Observed { key_waits }
    node::request::RunOptions { nodes }
    state::command::Placement { link }
    state::outlet::NotificationQueue { alerts drop_reason }
}
