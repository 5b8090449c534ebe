//! Tests of the checker `run ledger` with whole runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::id::{ExecutionId, Term};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::state::claim::Plan;
use cronclave_core::state::command::Command;
use cronclave_core::state::level::Level;

use super::super::ledger::Ledger;
use crate::check::coverage::Situation;
use crate::check::observations::Start;
use crate::check::setup::Setup;
use crate::check::test_cluster::*;
use crate::check::test_run::{TestRun, name};
use crate::check::violations::Judge;

fn every_ten() -> JobSpec {
    spec("a", "@every 10s")
}

#[test]
fn a_job_that_runs_at_its_instants_is_well() {
    let mut run = TestRun::new(&every_ten());
    for due in [10, 20, 30] {
        run.run(due);
    }
    let claim = run.claim_as(Trigger::Manual, 33, None, Plan::Run(vec![target(1)]));
    run.cluster.start(execution(claim, 0), "a", 33, 1);
    run.run(40);
    run.cluster.assert_healthy();
    run.claim_as(Trigger::Schedule, 50, Some(60), Plan::Miss("nobody was there".to_owned()));
    run.assert_booked();
    assert_eq!(run.finish(5), Vec::<String>::new());
}

#[test]
fn an_execution_that_starts_twice_is_found() {
    let mut run = TestRun::new(&every_ten());
    let claim = run.claim(10);
    run.cluster.start(execution(claim, 0), "a", 10, 0);
    run.assert_booked();
    run.cluster.start(execution(claim, 0), "a", 10, 0);
    assert_eq!(run.found().len(), 1);
}

#[test]
fn a_start_without_a_committed_claim_is_found() {
    let mut run = TestRun::new(&every_ten());
    run.pass_to(10);
    run.cluster.start(execution(9, 0), "a", 10, 0);
    assert_eq!(run.found().len(), 1);
    let mut run = TestRun::new(&every_ten());
    run.pass_to(10);
    let put = run.revision;
    run.cluster.start(execution(put, 0), "a", 10, 0);
    assert_eq!(run.found().len(), 1, "that entry claims nothing");
}

#[test]
fn a_start_that_is_not_what_was_claimed_is_found() {
    let start = |host: usize, job: &str, due: i64, slot: u32| {
        let mut run = TestRun::new(&every_ten());
        let claim = run.claim(10);
        run.cluster.start(execution(claim, slot), job, due, host);
        run.found().len()
    };
    assert_eq!(start(0, "a", 10, 0), 0);
    assert_eq!(start(1, "a", 10, 0), 1, "another node");
    assert_eq!(start(0, "b", 10, 0), 1, "another job");
    assert_eq!(start(0, "a", 9, 0), 1, "another instant");
    assert_eq!(start(0, "a", 10, 1), 1, "another execution");
}

#[test]
fn an_early_start_is_found() {
    let mut run = TestRun::new(&every_ten());
    let stamped = stamped(10, Command::Claim(Vec::new()));
    run.apply(&stamped);
    let claim = run.claim(10);
    run.cluster.secs = 9;
    run.cluster.start(execution(claim, 0), "a", 10, 0);
    assert_eq!(run.found().len(), 2, "by its instant, and by its claim");
}

#[test]
fn an_instant_that_is_left_out_twice_claimed_or_made_up_is_found() {
    let mut run = TestRun::new(&every_ten());
    run.run(10);
    run.claim(30);
    assert_eq!(run.found().len(), 1, "20 is left out");
    let mut run = TestRun::new(&every_ten());
    run.claim(10);
    run.claim(10);
    run.assert_booked();
    assert_eq!(run.state.open_count(), 1, "the second claim is void");
    let mut run = TestRun::new(&every_ten());
    run.claim(13);
    assert_eq!(run.found().len(), 1, "13 is no instant");
}

#[test]
fn an_instant_that_is_never_claimed_is_found_in_the_end() {
    let mut run = TestRun::new(&every_ten());
    run.run(10);
    run.pass_to(29);
    run.apply(&stamped(29, Command::Claim(Vec::new())));
    assert_eq!(run.finish(1).len(), 1);
    let mut run = TestRun::new(&every_ten());
    run.run(10);
    run.pass_to(24);
    run.apply(&stamped(24, Command::Claim(Vec::new())));
    assert_eq!(run.finish(1), Vec::<String>::new(), "its claim may be on its way");
}

#[test]
fn what_a_change_makes_void_has_to_leave_a_row() {
    let change = |secs: i64| {
        let mut run = TestRun::new(&every_ten());
        run.run(10);
        run.pass_to(secs);
        let disabled = JobSpec { disabled: true, ..every_ten() };
        run.put(secs, &disabled, None);
        run.finish(0)
    };
    assert_eq!(change(19), Vec::<String>::new());
    assert_eq!(change(23), Vec::<String>::new(), "20 is missed");
    assert_eq!(change(45).len(), 1, "30 and 40 leave no row");
    let mut run = TestRun::new(&every_ten());
    run.pass_to(45);
    run.apply(&stamped(45, Command::DeleteJob { name: name("a") }));
    assert_eq!(run.finish(0), Vec::<String>::new(), "with a job its history goes");
}

#[test]
fn times_begin_anew_with_another_schedule_and_go_on_with_the_same() {
    let mut run = TestRun::new(&every_ten());
    run.run(10);
    let renamed = JobSpec { owner: "somebody".into(), ..every_ten() };
    run.put(12, &renamed, Some(20));
    run.run(20);
    run.put(21, &spec("a", "@every 7s"), Some(28));
    let plan = Plan::Run(vec![target(0)]);
    run.claim_as(Trigger::Schedule, 28, Some(35), plan.clone());
    run.assert_booked();
    run.claim_as(Trigger::Schedule, 38, Some(45), plan);
    assert_eq!(run.found().len(), 1);
}

#[test]
fn another_zone_of_the_cluster_counts_for_jobs_that_name_none() {
    let cron = spec("a", "0 45 * * * *");
    let mut run = TestRun::new(&cron);
    run.put(1, &cron, Some(45 * 60));
    let timezone = "Asia/Kolkata".to_owned();
    run.apply(&stamped(2, Command::Raise { level: Level(2), by: "2".to_owned() }));
    // The leader is asked for the next scheduled time. The new zone, with its half hour, applies at
    // once.
    run.revision = run.apply(&stamped(2, Command::Settings { timezone }));
    let plan = Plan::Run(vec![target(0)]);
    run.claim_as(Trigger::Schedule, 2, Some(15 * 60), plan.clone());
    run.claim_as(Trigger::Schedule, 15 * 60, Some(75 * 60), plan.clone());
    run.assert_booked();
    run.claim_as(Trigger::Schedule, 105 * 60, Some(135 * 60), plan);
    assert_eq!(run.found().len(), 1);
}

#[test]
fn a_run_that_is_skipped_or_missed_for_no_reason_is_found() {
    for plan in [Plan::Skip(String::new()), Plan::Miss(String::new())] {
        let mut run = TestRun::new(&every_ten());
        run.claim_as(Trigger::Schedule, 10, Some(20), plan);
        assert_eq!(run.found().len(), 1);
    }
}

#[test]
fn a_run_that_is_forbidden_and_starts_is_found() {
    let forbid = JobSpec { concurrency: Concurrency::Forbid, ..every_ten() };
    let mut run = TestRun::new(&forbid);
    let first = run.claim(10);
    run.cluster.start(execution(first, 0), "a", 10, 0);
    let second = run.claim(20);
    run.assert_booked();
    assert_eq!(run.cluster.checkers.coverage().count(Situation::RunSkipped), 1);
    run.cluster.start(execution(second, 0), "a", 20, 0);
    assert_eq!(run.found().len(), 1);
    let mut run = TestRun::new(&forbid);
    run.run(10);
    run.run(20);
    assert_eq!(run.finish(5), Vec::<String>::new(), "one after the other is allowed");
}

#[test]
fn a_lost_run_needs_a_fault() {
    let mut run = TestRun::new(&every_ten());
    run.pass_to(500);
    let claim = run.claim_as(Trigger::Manual, 502, None, Plan::Run(vec![target(0)]));
    let mut other = TestRun::new(&every_ten());
    other.pass_to(500);
    let again = other.claim_as(Trigger::Manual, 502, None, Plan::Run(vec![target(0)]));
    run.finished(claim, Outcome::Lost);
    assert_eq!(run.found().len(), 1, "nothing has befallen the node");
    let at = other.cluster.now;
    other.cluster.checkers.disturb(at, 0);
    other.pass_to(600);
    other.cluster.checkers.calm(other.cluster.now, 0);
    other.finished(again, Outcome::Lost);
    other.assert_booked();
    // The node comes back with the result.
    other.cluster.start(execution(again, 0), "a", 502, 0);
    other.cluster.end(execution(again, 0), 0, Outcome::Succeeded);
    other.finished(again, Outcome::Succeeded);
    let coverage = other.cluster.checkers.coverage();
    assert_eq!(coverage.count(Situation::RunLost), 1);
    assert_eq!(coverage.count(Situation::RunFoundAgain), 1);
}

#[test]
fn a_result_that_is_lost_or_another_is_found_in_the_end() {
    let end = |booked: Option<Outcome>, falls: bool| {
        let mut run = TestRun::new(&spec("a", "@manually"));
        let claim = run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
        run.cluster.start(execution(claim, 0), "a", 10, 0);
        run.cluster.end(execution(claim, 0), 0, Outcome::Succeeded);
        if falls {
            run.cluster.down(0);
            run.cluster.boot(0, id(0));
        }
        if let Some(outcome) = booked {
            run.finished(claim, outcome);
        }
        run.finish(300).len()
    };
    assert_eq!(end(Some(Outcome::Succeeded), false), 0);
    assert_eq!(end(Some(Outcome::Failed), false), 1);
    assert_eq!(end(Some(Outcome::Lost), true), 0, "it may have died before the end was durable");
    assert_eq!(end(None, false), 2, "its end is lost, and its row stays open");
    assert_eq!(end(None, true), 2, "though its node is back");
}

#[test]
fn what_died_with_its_machine_has_its_end_booked() {
    let end = |is_booked: bool| {
        let mut run = TestRun::new(&spec("a", "@manually"));
        let claim = run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
        run.cluster.start(execution(claim, 0), "a", 10, 0);
        run.cluster.die(execution(claim, 0), 0);
        run.cluster.down(0);
        run.cluster.boot(0, id(0));
        if is_booked {
            run.finished(claim, Outcome::Lost);
        }
        run.finish(300).len()
    };
    assert_eq!((end(true), end(false)), (0, 1));
}

/// Returns the start of an execution on the first machine.
fn start(execution: ExecutionId, judge: &Judge) -> Start {
    Start {
        execution,
        job: name("a"),
        due: wall(10),
        attempt: 1,
        executor: "shell".to_owned(),
        config: BTreeMap::new(),
        secrets: BTreeMap::new(),
        host: 0,
        node: id(0),
        at: judge.at,
        wall: wall(10),
    }
}

#[test]
fn a_node_that_notes_the_end_of_what_still_runs_is_found() {
    let found = |has_ended: bool| {
        let (mut judge, mut runs) = (Judge::default(), Ledger::new());
        let execution = execution(7, 0);
        let start = start(execution, &judge);
        runs.on_start(&mut judge, &Setup::default(), &start, None);
        if has_ended {
            runs.on_end(&mut judge, (execution, 0), &result(Outcome::Failed), false);
        }
        runs.on_end_noted(&mut judge, execution, 0);
        judge.violations.len()
    };
    assert_eq!((found(true), found(false)), (0, 1));
}

#[test]
fn an_order_of_a_deposed_leader_is_found() {
    let found = |second: u64| {
        let (mut judge, mut runs) = (Judge::default(), Ledger::new());
        for (slot, term) in [(0, 3), (1, second)] {
            let id = execution(7, slot);
            runs.on_order(id, Term(term));
            let start = start(id, &judge);
            runs.on_start(&mut judge, &Setup::default(), &start, None);
        }
        judge.violations.len()
    };
    assert_eq!((found(2), found(3), found(4)), (1, 0, 0));
}

#[test]
fn a_success_that_never_was_is_found_in_the_end() {
    let mut run = TestRun::new(&spec("a", "@manually"));
    let claim = run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
    run.finished(claim, Outcome::Succeeded);
    assert_eq!(run.finish(0).len(), 1);
}

#[test]
fn a_claim_that_never_starts_is_found_in_the_end() {
    let finish = |secs: u32| {
        let mut run = TestRun::new(&spec("a", "@manually"));
        run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
        run.finish(secs).len()
    };
    assert_eq!((finish(5), finish(300)), (0, 1));
}

#[test]
fn a_history_that_lacks_a_row_or_makes_one_up_is_found() {
    let tamper = |change: fn(&mut BTreeMap<ExecutionId, Arc<Execution>>)| {
        let mut run = TestRun::new(&every_ten());
        run.run(10);
        run.run(20);
        change(&mut run.rows);
        run.finish(5).len()
    };
    assert_eq!(tamper(|_| {}), 0);
    assert_eq!(tamper(|rows| drop(rows.pop_first())), 3, "on each of three servers");
    let lie = |rows: &mut BTreeMap<ExecutionId, Arc<Execution>>| {
        let execution = Arc::make_mut(rows.values_mut().next().unwrap());
        execution.outcome = Outcome::Failed;
    };
    assert_eq!(tamper(lie), 3);
    let make_up = |rows: &mut BTreeMap<ExecutionId, Arc<Execution>>| {
        let mut row = (**rows.values().next().unwrap()).clone();
        row.id = execution(99, 0);
        rows.insert(row.id, Arc::new(row));
    };
    assert_eq!(tamper(make_up), 3);
}

#[test]
fn failed_runs_are_tried_again_under_ids_that_are_known() {
    let mut run = TestRun::new(&JobSpec { retries: 1, ..spec("a", "@manually") });
    let claim = run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
    run.cluster.start(execution(claim, 0), "a", 10, 0);
    run.cluster.end(execution(claim, 0), 0, Outcome::Failed);
    let failed = run.finished(claim, Outcome::Failed);
    run.cluster.start(execution(failed, 0), "a", 10, 0);
    assert_eq!(run.found().len(), 1, "the pause before it is not over");
    run.pass_to(11);
    run.cluster.end(execution(failed, 0), 0, Outcome::Succeeded);
    run.finished(failed, Outcome::Succeeded);
    assert_eq!(run.cluster.checkers.coverage().count(Situation::RunRetried), 1);
    assert_eq!(run.finish(300).len(), 1);
}

#[test]
fn a_fire_window_that_crosses_leaders_is_noticed() {
    let mut run = TestRun::new(&every_ten());
    run.pass_to(15);
    run.cluster.elect(0);
    run.cluster.commit();
    run.run(10);
    run.assert_booked();
    let coverage = run.cluster.checkers.coverage();
    assert_eq!(coverage.count(Situation::FireAcrossLeaders), 1);
    assert_eq!(coverage.count(Situation::RunLate), 1);
}

fn wait(last: i64, count: u64) -> Plan {
    Plan::Wait { last: wall(last), count, reason: String::new() }
}

fn miss(last: i64, count: u64) -> Plan {
    Plan::MissAll { last: wall(last), count, reason: "too late".to_owned() }
}

/// Creates a run after forty seconds: the first three scheduled times are late, and the fourth
/// runs.
fn late() -> TestRun {
    let mut run = TestRun::new(&every_ten());
    run.pass_to(45);
    run.claim_as(Trigger::Schedule, 10, Some(40), wait(30, 3));
    run.run(40);
    run
}

#[test]
fn instants_that_wait_run_one_after_the_other_or_share_a_row() {
    let mut run = late();
    let claim = run.claim_as(Trigger::Schedule, 10, Some(20), Plan::Run(vec![target(0)]));
    run.cluster.start(execution(claim, 0), "a", 10, 0);
    run.cluster.end(execution(claim, 0), 0, Outcome::Succeeded);
    run.finished(claim, Outcome::Succeeded);
    run.claim_as(Trigger::Schedule, 20, None, miss(30, 2));
    run.assert_booked();
    assert_eq!(run.finish(4), Vec::<String>::new());
}

#[test]
fn two_late_runs_of_a_job_at_a_time_are_found() {
    let mut run = late();
    for (due, found) in [(10, 0), (20, 1)] {
        let plan = Plan::Run(vec![target(0)]);
        run.claim_as(Trigger::Schedule, due, Some(due + 10), plan);
        assert_eq!(run.found().len(), found);
    }
}

#[test]
fn a_range_that_holds_other_instants_than_it_says_is_found() {
    for (last, count) in [(30, 2), (20, 3), (25, 2)] {
        let mut run = TestRun::new(&every_ten());
        run.pass_to(45);
        run.claim_as(Trigger::Schedule, 10, Some(40), miss(last, count));
        assert_eq!(run.found().len(), 1, "{count} until {last}");
        let mut run = late();
        run.claim_as(Trigger::Schedule, 10, Some(last + 10), miss(last, count));
        assert_eq!(run.found().len(), 1, "{count} until {last}");
    }
}
