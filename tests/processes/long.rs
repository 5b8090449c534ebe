//! Tests that keep the processor busy: kills by the hundred, large changes and large outputs.
//! `make test-long` and the gate run them. `cargo test` has those with kills in a short form.

use crate::{apply, fleet, narrow_link, outputs, snapshots, sudden, zone_rules};

#[test]
#[ignore = "long: make test-long"]
fn lone_servers_keep_what_they_acknowledged_through_many_kills() {
    sudden::kill_lone_servers(sudden::LONE_KILLS);
}

#[test]
#[ignore = "long: make test-long"]
fn a_cluster_keeps_what_it_acknowledged_through_many_kills() {
    sudden::kill_servers_of_a_cluster(sudden::CLUSTER_KILLS);
}

#[test]
#[ignore = "long: make test-long"]
fn a_server_that_installs_snapshots_catches_up_through_many_kills() {
    snapshots::kill_a_receiver(snapshots::KILLS);
}

#[test]
#[ignore = "long: make test-long"]
fn a_server_that_writes_snapshots_keeps_its_data_through_many_kills() {
    snapshots::kill_a_writer(snapshots::WRITER_KILLS);
}

#[test]
#[ignore = "long: make test-long"]
fn change_beyond_one_log_entry_is_saved_and_undone_whole() {
    apply::save_a_change_in_parts();
}

#[test]
#[ignore = "long: make test-long"]
fn a_hundred_megabytes_are_kept_and_fetched_whole_from_another_node() {
    outputs::fetch_a_hundred_megabytes();
}

#[test]
#[ignore = "long: make test-long"]
fn a_hundred_jobs_share_the_slots_of_five_nodes_through_kills_of_the_leader() {
    fleet::share_slots_through_kills();
}

#[test]
#[ignore = "long: make test-long"]
fn new_time_zone_rules_reach_many_jobs_in_steps_under_the_next_leader() {
    zone_rules::move_many_jobs(4_200);
}

#[test]
#[ignore = "long: make test-long"]
fn a_repair_ends_over_a_narrow_link_that_breaks_twice_while_jobs_run() {
    narrow_link::repair_a_history();
}
