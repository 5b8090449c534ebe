//! The public items and methods that the library has gained with the release `736cc118`. This file
//! does not compile if one of them is gone.

items! {
    consensus { DurablePosition PeerLogState }
    dispatch::agent { NODE_STOPPED }
    dispatch::backfills { BackfillPlan Earlier plan plan_rest }
    dispatch::launch { Confinement RunContext }
    dispatch::leader { OutgoingMessage }
    dispatch::moved_runs { command moved_runs }
    dispatch::plan::collisions { find_with_teams }
    dispatch::plan::edits { old_names }
    dispatch::plan::restore { Backup Restore SavedJob ended_pause }
    dispatch::plan::undo { Changes Past Undo }
    dispatch::plan::warnings { losses }
    dispatch::repeats { RepeatError Version plan }
    dispatch::report { Options ReportError Reporter }
    dispatch::report::result { Gap JobReport Line Report Verdict }
    dispatch::run_times { meant_by period }
    dispatch::timing { parse_in time_zone_of }
    executors { Executor Service }
    executors::kill_grace { KEY }
    executors::references { Format Kinds NAME_LEN_MAX Reference RunFact Subject all at_start replace
        valid }
    executors::script_references { rewrite }
    history::audit_entry { AuditEntry }
    history::query { Scan }
    jobs::access { Credential Denial Membership }
    jobs::backfill { ALL_TIMES_MAX AT_ONCE_MAX BACKFILLS_MAX Backfill BackfillOptions BackfillStatus
        BackfillTimes FAILURES_IN_ROW_MAX Redo TIMES_MAX }
    jobs::definitions { DefinitionKind Progress }
    jobs::execution { ExecutionDetails }
    jobs::lineage { Lineage }
    jobs::node_tags { fits node_count }
    jobs::nodes { Avoidance Drain KnownNode NodeChange NodeLimits NodeNews NodeProfile }
    jobs::options { JobOption OptionKind PRIORITY_MAX }
    jobs::options::hook { DELIVERIES_PER_MINUTE Hook Proof }
    jobs::options::parameters { PARAMS_LEN_MAX PARAMS_MAX Param ParamType Params }
    jobs::options::steps { APPROVAL Approval Condition ELEMENTS_MAX Elements STEPS STEPS_MAX Source
        Step StepRunOn Steps }
    jobs::recent { ACKNOWLEDGED_FOR Acknowledge Acknowledgement Recent }
    jobs::run_details { InTurn RunRequest RunTimes StepExecution }
    jobs::run_status { Counts }
    jobs::run_values { Datum RESULTS_LEN_MAX RESULTS_MAX Values as_json check_results name }
    jobs::secrets { SERVER_KEY_MARK SecretUsers }
    jobs::teams { Audience Quotas TEAMS_MAX Team Teams }
    jobs::valid { check_new_without_zones check_schedule_in }
    jobs::workflow_run { PARTS_MAX Part ROUNDS_MAX RUN_RESULTS_LEN_MAX RepeatFrom StepProgress
        StepStatus WorkflowRun }
    jobs::workflow_walk { Script blocked_by walk }
    node { message problems rescue }
    node::drains { stranded_by }
    node::io { ANY_SERVER }
    node::request { MemberWork RunOptions Transaction }
    schedule { Replaces ZONE_RULES_LEN_MAX Zone ZoneRules ZoneRulesJson ZoneUpdate Zones }
    shell::cluster_file { ALL_LISTS QuotasEntry RENAMED_FROM TeamEntry }
    shell::config::settings { BOOTSTRAP_EXPECT_MAX Found Key Kind Raw Setting Settings Standing Type
        find nearest split_list }
    shell::exec { Confiner Supervision start_confined_if_asked supervise_if_asked }
    shell::net { Entry }
    shell::stderr { divert }
    shell::tls { machine_verifier }
    shell::tls::recorder { Recorder }
    shell::yaml { warnings }
    state { RoleJobs }
    state::acknowledgements { Acknowledge JOBS_MAX NOTE_LEN_MAX }
    state::claim { Asked }
    state::delivery { DeliveryResult NoticeId RecipientError SentMessage }
    state::limits { ALL_RESULTS_LEN_MAX }
    state::moved_runs { MovedRun MovedRuns }
    state::outlet { DeferredMail NotificationQueue }
    state::parts { Part }
    state::quotas { Usage }
    state::request_ids { IDS_MAX ID_LEN_MAX REMEMBERED_FOR }
    state::run_command { BackfillChange Repeat RunCommand }
    state::run_counts { DailyCounts }
    state::saved_rules { zone_rules }
    values { end_from_in time_from_in time_in }
}

methods! {
    codec::snapshot::Decoder { without_state }
    codec::snapshot::Encoder { state }
    collections::string_map::StringMap { contains_key get insert is_empty iter len }
    consensus::DurablePosition { breaks promise }
    consensus::SnapshotSource { write }
    dispatch::backfills::Earlier { as_str runs }
    dispatch::leader::OutgoingMessage { by_recipients new result }
    dispatch::plan::edits::Plan { empty forbidden rename save }
    dispatch::plan::restore::Backup { plan select }
    dispatch::plan::restore::SavedJob { new }
    dispatch::plan::undo::Past { gap items last_change new next_page read undo }
    dispatch::report::Options { new }
    dispatch::report::Reporter { finish new next_query read }
    dispatch::report::result::JobReport { count }
    dispatch::report::result::Verdict { ALL as_str }
    executors::Executor { added_to_dkron check env_ambiguity fields has_own_settings is_container
        is_process kill_grace knows main_setting merged_setting name names of outlives_agent
        stored_setting title warnings }
    executors::PodSettings { awaited }
    executors::references::Kinds { ALL new }
    executors::references::RunFact { ALL }
    history::audit_entry::AuditEntry { describe is_version item_before }
    history::audit_entry::Author { trusted }
    jobs::access::Credential { of }
    jobs::access::Role { is_of_teams rank_for rank_for_key rank_for_name rank_in reads }
    jobs::backfill::Backfill { progress remaining }
    jobs::backfill::BackfillStatus { as_str has_ended }
    jobs::backfill::Redo { ALL as_str }
    jobs::definitions::DefinitionKind { LISTED as_str has_owners is_credential section }
    jobs::definitions::Edit { new renames }
    jobs::execution::Execution { backfill error_line is_approval run slots time values_len }
    jobs::execution::RunResult { new }
    jobs::job::JobSpec { is_workflow kill_grace of_step reference_kinds slots uses_run_values }
    jobs::nodes::NodeLimits { can_hold }
    jobs::notifications::Notice { id }
    jobs::options::JobOption { all is_on_by_default named }
    jobs::options::hook::Hook { params_of secret_reference }
    jobs::options::parameters::Params { get is_empty iter of_run }
    jobs::options::steps::Step { approval }
    jobs::options::steps::Steps { all before find is_empty }
    jobs::run_values::Datum { json text value }
    jobs::secrets::Secret { is_for_jobs is_for_rules }
    jobs::teams::Audience { new runs_jobs serves takes team }
    jobs::teams::Team { checked owns }
    jobs::teams::Teams { conflict get is_empty is_foreign iter of_job owner_of with }
    jobs::workflow_run::StepStatus { as_str has_ended }
    jobs::workflow_run::WorkflowRun { failures has_ended iter results_of step }
    node::Node { boot_reading }
    node::request::Member { suits takes_runs }
    node::request::Transaction { in_parts is_atomic of timeout writes }
    node::request::Write { authorize }
    schedule::Schedule { has_interval is_manual parse_form parse_in time_zone warnings }
    schedule::Zone { UTC abbreviation first_at local name }
    schedule::ZoneRules { built_in check_year completed_by is_newer_than names new version }
    schedule::ZoneUpdate { new }
    schedule::Zones { accepts built_in get get_or_utc of origin rules version }
    shell::config::AgentConfig { settings }
    shell::config::Reload { with_settings }
    shell::config::settings::Found { is_set source }
    shell::config::settings::Key { description names }
    shell::config::settings::Kind { is_list }
    shell::config::settings::Raw { is_empty of_text }
    shell::config::settings::Setting { list optional path text untrimmed url }
    shell::disk::DataDir { recover_without_state state_of }
    shell::exec::Confiner { knows }
    shell::exec::Executor { can_detach close drop_unclaimed prepare_stop release set_log_level
        supervised take_over }
    shell::exec::OutputFiles { open }
    shell::http_auth::HttpAuth { admit asks changes check check_again expires guarded is_guarded
        knows_teams learn }
    shell::net::Entry { check serve }
    shell::net::Net { entry start_dialing_out }
    shell::notify::Notifier { without_mail_tls }
    shell::oidc::Provider { with_separator }
    shell::telemetry::Metrics { into_plain_text into_text of without_process }
    shell::tls::recorder::Recorder { heard heard_nothing heard_only_tls start }
    shell::trust::JoinToken { issue_for_team }
    shell::trust::Trust { accepts_any_name has_token_agents key_holders learn_cluster open_through }
    shell::trust::Vault { for_order has_second_key may_need_order_key }
    state::RoleJobs { new view }
    state::cluster_state::State { acknowledgement active_runs after_pass as_saved_by backfill_of
        backfills check_approver check_edit default_zone edits_of for_plans_of has_in_files has_pass
        hides is_confined job_of jobs_under keys_under known_node known_nodes lack_of_room limits_of
        lost_by_team placement_warnings secrets_for_rule shows shows_setting slots_in_use
        staged_parts teams too_many_first_jobs unconfined_jobs usage wants_zone_rules workflow_run
        zones }
    state::command::ClusterRule { definition }
    state::command::Placement { given_up on }
    state::delivery::RecipientError { deferred rejected }
    state::delivery::SentMessage { new }
    state::level::Level { ACKNOWLEDGEMENTS AWAITED_LOST DEFERRED_MAIL FLEET JOINS KILL_GRACE
        MOVABLE_RETRIES NO_SILENT_LIMITS QUIET_CORRECTIONS STEPS TEAMS TRANSACTIONS ZONE_RULES }
    state::outlet::NotificationQueue { batch deferred_count ready_at }
    state::run_command::RunCommand { job }
    state::run_counts::DailyCounts { days }
}
