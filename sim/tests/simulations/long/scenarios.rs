//! Scenarios: plans that are written by hand. Each tests one promise, which its file in
//! `sim/scenarios/` explains.

use std::collections::BTreeSet;

use cronclave_sim::stored;

/// Creates one test for each file.
macro_rules! scenarios {
    ($($name:ident,)*) => {
        const NAMES: &[&str] = &[$(stringify!($name),)*];
        $(
            #[test]
            #[ignore = "long: make test-long"]
            fn $name() {
                let name = stringify!($name);
                assert_eq!(stored::replay("scenarios", name, stored::world_of(name)), Ok(()));
            }
        )*
    };
}

scenarios! {
    administrator_at_work,
    agents_later_than_the_new_leader,
    agent_back_after_all_servers_were_replaced,
    agent_long_gone,
    agents_cut_off_while_they_run,
    agents_that_dial_out,
    backlog_without_collapse,
    calm_cluster,
    changes_in_steps,
    changes_of_many_jobs,
    clock_of_a_leader_of_five_ahead,
    clock_of_a_leader_of_three_ahead,
    clock_of_a_leader_of_three_back,
    clock_of_a_lone_server_put_back,
    clock_of_a_lone_server_put_forward,
    clocks_of_agents_minutes_off,
    clocks_of_all_put_right_at_once,
    clocks_of_agents_ahead,
    clocks_of_suspended_machines,
    clocks_put_back,
    clocks_put_back_one_after_the_other,
    clocks_put_back_over_midnight,
    clocks_put_forward,
    copy_beside_its_original,
    cut_of_four_in_halves,
    cut_of_the_leader_of_five_and_one,
    cut_of_the_leader_of_three,
    cut_of_two_in_halves,
    deferred_mail_during_an_upgrade,
    deferred_mail_through_outages,
    doubt_after_a_power_cut_of_five,
    doubt_after_a_power_cut_of_one,
    doubt_after_a_power_cut_of_three,
    doubt_beside_a_laggard,
    doubt_of_a_follower,
    doubt_of_one_rotten_end_of_five,
    doubt_of_one_rotten_end_of_three,
    doubt_without_quorum,
    five_voters_founded_by_three,
    fleet_that_is_full,
    fleet_through_outages,
    fleet_with_room,
    fleet_with_steps,
    folder_of_200_jobs,
    folder_through_outages,
    full_agent,
    full_follower_and_dead_leader,
    full_leader_of_five,
    full_leader_of_three,
    full_leader_of_two,
    full_lone_server,
    full_three_of_five,
    full_two_of_three,
    history_at_its_limits,
    job_replaced_before_its_retry,
    jobs_of_all_kinds,
    joint_quorum_with_a_slow_disk,
    late_orders_of_a_deposed_leader,
    late_runs_after_an_outage,
    leader_counts_on_a_cut_log,
    leader_suspended_for_an_hour,
    leader_that_is_heard_and_hears_nothing,
    leader_whose_sessions_break,
    leaderless_for_ten_minutes,
    leaders_are_stopped,
    leave_beside_a_dead_server,
    leave_beside_a_server_long_dead,
    leave_beside_a_server_that_has_just_died,
    log_from_the_future,
    lost_runs_end_after_all,
    lost_server_and_a_clock_an_hour_ahead,
    lost_server_and_a_clock_an_hour_back,
    more_due_at_once_than_an_entry_claims,
    many_pauses_end_together,
    more_servers_than_expected,
    nodes_away_for_minutes,
    older_version_after_an_upgrade,
    one_job_of_many_clients,
    one_leader_sets_the_rate,
    overload_that_passes,
    pauses_while_an_agent_restarts,
    pauses_with_an_end,
    power_cut_after_a_failed_sync,
    quorum_back_to_its_leader,
    quorum_is_back_long_before_the_rest,
    read_of_a_deposed_leader,
    removed_when_dead,
    replaced_one_by_one_under_new_names,
    rest_of_two_hours,
    restart_after_a_replaced_log_end,
    rules_of_runs,
    rules_through_outages,
    runs_outlive_their_agent,
    servers_half_a_second_apart,
    servers_return_to_their_agents,
    several_owners,
    slow_network_recovers,
    small_limits,
    snapshot_for_an_older_version,
    snapshot_over_a_conflicting_log,
    snapshot_receiver_dies,
    snapshot_sender_dies,
    spare_takes_the_place_of_a_server_cut_off,
    stand_of_a_lone_server,
    steps_of_all_kinds,
    steps_of_many_clients,
    steps_on_lost_agents,
    steps_through_outages,
    steps_through_snapshots,
    teams_at_work,
    teams_through_outages,
    thousands_of_jobs,
    transactions_through_outages,
    two_leaders_die_at_once,
    upgrade_held,
    upgrade_through_a_dead_leader,
    upgrade_while_a_server_is_down,
    voters_change_behind_a_server,
    votes_on_slow_disks,
    workflows_through_an_upgrade,
    workflows_with_joins,
    writes_repeated_after_a_lost_answer,
    zone_changes_under_load,
    zone_rules_change_between_leaders,
}

#[test]
fn every_scenario_has_its_test() {
    let listed: BTreeSet<String> = NAMES.iter().map(|&name| name.to_owned()).collect();
    assert_eq!(stored::names("scenarios").expect("it is there"), listed);
}
