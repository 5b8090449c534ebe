//! Names that programs can reach in the release `e7f16d68`, although its documentation hides them.
//! This file does not compile if one of them is gone. Generic methods are left out.

#![allow(elided_lifetimes_in_paths, reason = "the list has only the names of types")]

items! {
    node::repair_io { Chunk Digests FileReport Offer RepairCounts RepairEvent RepairMessage
        RepairTask StorageHealth Wanted }
    node::rescue { refound_with }
    shell::aws { AwsError }
    shell::yaml { is_over_budget }
}

methods! {
    codec::log::LogWriter { leave }
    consensus::BootOptions { of_old_driver }
    dispatch::agent::Agent { allow_leases drop_unstarted on_renewal order_term set_now }
    dispatch::leader::Leader { begin_confirmation on_confirmed on_lease_request on_unconfirmed
        skip_renewals }
    dispatch::message::Message { is_about_lease }
    dispatch::plan::restore::Backup { continue_in pause }
    history::audit_entry::AuditEntry { node node_note other_name }
    history::store::Store { distrust expire_gap fill_gap gap import owner salvage set_owner }
    history::store::View { next_block summary }
    jobs::State { TIMES_UNKNOWN approval_deadline firsts_of has_own_place is_slow jobs_linking
        knows_request lost_servers nodes_for unknown_times yielding_runs }
    jobs::access::AccessChange { is_role_note }
    jobs::backfill::Backfill { has_remaining }
    jobs::level::Level { CANNOT_CONFINE INCIDENTS LEASES MISSING_WORK SOURCES }
    jobs::limits::Limits { yielded }
    jobs::rules::hook::Hook { sets }
    jobs::workflow_run::Part { failed_on is_lost }
    jobs::workflow_run::StepProgress { is_lost }
    jobs::workflow_run::WorkflowRun { has_work_to_keep }
    membership::Formation { expire_timers fork fork_key }
    membership::Roster { seeks_only_itself }
    node::Node { repair_counts }
    node::ailment::Ailment { is_beside_log }
    node::job_problems::JobProblem { is_held_by_past }
    shell::archive::Archive { run }
    shell::archive::ArchiveSnapshots { allow_migration apply read repair source }
    shell::archive::PendingView { poll }
    shell::aws::Aws { call }
    shell::disk::DataDir { count_damage open_at repair_node_file }
    shell::disk::LogFiles { begin_seal begin_write go_on maintain prepare set_cluster step steps }
    shell::disk::Offline { only_copy open_at restore }
    shell::disk::RecoverPlan { of_copy pause_if }
    shell::disk::Reserve { at }
    shell::disk::SnapshotFiles { build perform set_cluster }
    shell::exec::Confiner { check_machine }
    shell::exec::Executor { earlier_starts enforces_leases renew }
    shell::kube::Kube { create }
    shell::tls::pinned::Pin { watching_client }
    shell::trust::Trust { has_only_configured_key join_rotation mismatches }
    shell::trust::Vault { key_of with_key }
}

items! {
    dispatch::agent::Effect { Renew }
    dispatch::message::Message { Renewal }
    dispatch::message::Progress { Leased NeedsLease }
    node::io::Input { Repair }
    node::io::Output { Renew Repair Restart }
    node::message::Message { Repair }
    node::repair_io::Offer { Chunk Later Useless }
    node::repair_io::RepairEvent { Digests Files HistoryGap RewriteSnapshot Served SnapshotFetched
        Wants }
    node::repair_io::RepairMessage { Answer Ask Digests }
    node::repair_io::RepairTask { Abort AcceptGap Admitted Digest DistrustHistory Fetch Serve Take }
    node::repair_io::Wanted { History More Nothing Snapshot }
    shell::node_io::End { Repaired }
}

fields! {
    consensus::BootOptions { fetches_snapshot }
    dispatch::backfills::BackfillPlan { notes }
    dispatch::launch::RunContext { lease trusted }
    history::audit_entry::AuditEntry { source }
    jobs::backfill::Backfill { overtaken }
    jobs::backfill::BackfillTimes { read_at rests }
    jobs::command::Asked { rest }
    jobs::definitions::Edit { source }
    jobs::definitions::Progress { cursor }
    jobs::execution::ExecutionDetails { has_lease_ended is_in_doubt lease }
    jobs::lineage::Lineage { spared }
    jobs::nodes::NodeNews { lost_servers }
    jobs::run_details::RunRequest { spared spares_lost was_called }
    node::credentials::Credentials { has_encrypt }
    node::message::Hello { older_copies order_term storage }
    node::policy::Policy { enforces_leases repairs starts }
    node::problems::Upkeep { key_mismatches }
    node::repair_io::Chunk { bytes is_last upto }
    node::repair_io::Digests { history index state }
    node::repair_io::FileReport { bytes damaged_upto found is_damaged is_stalled lacks_room passes }
    node::repair_io::RepairCounts { comparisons differences files }
    node::repair_io::StorageHealth { differs has_gap is_damaged is_gap_final is_stalled
        lacks_snapshot }
    node::request::Observed { agents_ahead repairs servers_with_encrypt storage }
    node::request::RunOptions { rest }
    shell::aws::AwsError { is_silent text }
    shell::config::settings::Settings { advertise_addr advertise_rpc_port agent_run_max_retries
        agent_run_retry_initial_interval agent_run_retry_max_interval allow_commands allow_confined
        allow_executors allow_users bind_addr bootstrap bootstrap_expect connect connect_ca_file
        cronitor_endpoint data_dir datacenter dead_server_grace devmode disable_usage_stats
        dog_statsd_addr dog_statsd_tags drain_timeout enable_prometheus encrypt encrypt_also
        encrypt_mode history_age history_bytes history_rows_per_job http_addr http_cert_file
        http_key_file http_open http_origins https https_names join join_token live_restore
        log_format log_keep_entries log_keep_size log_level log_max_size log_segment_size mail_from
        mail_host mail_oauth_client_id mail_oauth_client_secret mail_oauth_refresh_token
        mail_oauth_scope mail_oauth_token_url mail_password mail_payload mail_port
        mail_subject_prefix mail_tls mail_username max_runs metrics_addr misfire_grace node_name
        oidc_claim oidc_claim_separator oidc_client_id oidc_client_secret oidc_issuer oidc_page
        oidc_role oidc_scopes otel_endpoint output_age output_bytes page_url pre_webhook_endpoint
        pre_webhook_headers pre_webhook_payload profile raft_multiplier reconcileinterval region
        retry_interval retry_join retry_max rpc_port run_jobs scrub_interval secrets_aws_manager
        secrets_aws_parameters secrets_cache secrets_dir secrets_exec secrets_vault_addr
        secrets_vault_auth secrets_vault_auth_path secrets_vault_ca_file secrets_vault_namespace
        secrets_vault_path secrets_vault_role secrets_vault_token secrets_vault_token_file
        serf_reconnect_timeout server snapshot_after statsd_addr tag timezone tls_ca_file
        tls_cert_file tls_key_file tls_names ui upgrade_hold webhook_endpoint webhook_headers
        webhook_payload webhook_url }
    shell::exec::Supervision { boot }
}

engine_methods! { discard_entries rewrite_snapshot }
