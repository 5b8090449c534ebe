//! Tests of the score and the outages of a live run.

use super::score::{Fate, Score};
use super::*;

const SECOND: u64 = 1_000_000;

/// Runs the lines of a plan up to a second, or to its first violation. Without other lines, the
/// only job is due each second.
fn reach(lines: &str, seconds: u64) -> (LiveRun, Frame) {
    let lines = lines.replace(';', "\n");
    let plan = format!("plan 1\nclients 1\nreads 100\nrun 900000..900000us\n{lines}\nt=99 end");
    let mut run = LiveRun::new(plan.parse().unwrap(), false);
    loop {
        let frame = run.advance(seconds * SECOND, Pace::Skip);
        if frame.now >= seconds * SECOND || run.is_finished() {
            let Score { due, ran, lost, waiting, missed, skipped, .. } = frame.score;
            assert_eq!(due, ran + lost + waiting + missed + skipped);
            return (run, frame);
        }
    }
}

#[test]
fn death_of_the_leader_costs_a_failover_and_no_run() {
    let (run, Frame { score, outages, .. }) = reach("t=4 mark;t=4 crash @0 keep=all", 8);
    let starts = run.sim.counts().starts;
    assert!(starts >= 5);
    assert_eq!(score, Score { due: starts, ran: starts, ..Score::default() });
    assert!((1..SECOND).contains(&outages.failover) && outages.no_quorum == 0, "{outages:?}");
}

#[test]
fn runs_are_due_without_a_quorum_and_run_late_after_it() {
    let plan = "t=4 crash n1 keep=all;t=4 crash n2 keep=all;t=8 heal all";
    assert_eq!(reach(plan, 8).1.score.waiting, 3);
    let (run, Frame { score, outages, .. }) = reach(plan, 15);
    assert_eq!((score.ran, outages.no_quorum), (score.due, 4 * SECOND));
    assert!(score.late >= 3 && score.longest_delay > 3 * SECOND, "{score:?}");
    assert_eq!(run.marks.iter().filter(|mark| mark.1 == Fate::Late).count() as u64, score.late);
}

#[test]
fn process_that_dies_with_its_machine_is_lost_at_once() {
    let score = reach("t=4.5 crash n4 keep=all", 5).1.score;
    assert_eq!((score.lost, score.ran), (1, score.due - 1));
}

#[test]
fn retries_and_runs_on_several_nodes_are_not_twice() {
    let plan = "plan 1\nagents 2\nvariety 100\nfails 50\nreads 0\nlost-after 3\n\
                run 900000..900000us\nt=7 crash n4 keep=all\nt=9 heal all\nt=99 end";
    let mut run = LiveRun::new(plan.parse().unwrap(), false);
    let mut frames = std::iter::repeat_with(|| run.advance(14 * SECOND, Pace::Skip));
    let score = frames.find(|frame| frame.now == 14 * SECOND).unwrap().score;
    let first_attempts = run.sim.launches().iter().filter(|(start, _)| start.attempt == 1);
    assert!(first_attempts.count() as u64 > score.ran + score.lost, "{score:?}");
    assert!(score.retried > 0 && score.twice == 0, "{score:?}");
}

#[test]
fn execution_that_starts_two_processes_is_twice() {
    let score = reach("mutant started-twice", 5).1.score;
    assert_eq!((score.due, score.twice), (1, 1));
}

#[test]
fn scheduled_time_that_a_restored_disk_claims_again_is_twice() {
    let plan = "servers 1;agents 0;t=3 image n1;t=6 set-back n1;t=6 restart n1";
    assert!(reach(plan, 12).1.score.twice > 0);
}
