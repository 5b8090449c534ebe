//! Tests of late scheduled times, and of records that stand for several of them.

use super::*;
use crate::model::late_times::Span;
use crate::state::level::Level;

fn span(first: i64, last: i64) -> Span {
    let count = u64::try_from((last - first) / 10 + 1).unwrap();
    Span { first: secs(first), last: secs(last), count }
}

impl Bench {
    /// Claims the scheduled times from `first` to `last`, which are ten seconds apart.
    fn claim_span(&mut self, first: i64, last: i64, plan: fn(Wall, u64) -> Plan) -> Option<Rows> {
        let Span { count, .. } = span(first, last);
        let mut claim = self.claim_of("a", Trigger::Schedule, plan(secs(last), count));
        (claim.due, claim.next) = (secs(first), Some(secs(last + 10)));
        self.claim_this(claim).ok()
    }

    fn late(&self) -> &[Span] {
        &self.job("a").late.spans
    }
}

fn wait(last: Wall, count: u64) -> Plan {
    Plan::Wait { last, count, reason: String::new() }
}

fn miss(last: Wall, count: u64) -> Plan {
    Plan::MissAll { last, count, reason: "why".to_owned() }
}

fn run(_last: Wall, _count: u64) -> Plan {
    Plan::Run(vec![target("n1")])
}

#[test]
fn instants_wait_beside_the_next_ones_and_each_is_decided_once() {
    let mut bench = Bench::default();
    bench.put(spec("a"));
    bench.at(100);
    assert_eq!(bench.claim_span(20, 30, wait), None, "10 is next");
    assert_eq!(bench.claim_span(10, 30, wait).unwrap().count, 0);
    assert_eq!(bench.claim_span(10, 30, wait), None, "they wait already");
    assert!(bench.claim_span(40, 40, run).is_some());
    assert_eq!((bench.late(), bench.job("a").next), (&[span(10, 30)][..], Some(secs(50))));
    bench.claim_span(50, 60, wait).unwrap();
    bench.claim_span(70, 70, wait).unwrap();
    assert_eq!(bench.late(), [span(10, 30), span(50, 70)], "40 is not among them");
    assert_eq!(bench.claim_span(20, 20, run), None, "10 is the oldest");
    let first = bench.claim_span(10, 10, run).unwrap().first;
    assert!(bench.state.runs_late(bench.job("a")));
    assert_eq!(bench.late(), [span(20, 30), span(50, 70)]);
    bench.claim_span(20, 30, miss).unwrap();
    bench.claim_span(50, 70, miss).unwrap();
    assert_eq!((bench.late(), bench.job("a").next), (&[][..], Some(secs(80))));
    bench.finish(first, Outcome::Succeeded);
    assert!(!bench.state.runs_late(bench.job("a")));
}

#[test]
fn one_row_stands_for_all_instants_that_did_not_run() {
    let mut bench = Bench::default();
    bench.put(spec("a"));
    let rows = bench.at(60).claim_span(10, 50, miss).unwrap();
    let execution = bench.row(rows.first);
    assert_eq!(
        (execution.due, execution.span, execution.outcome),
        (secs(10), Some(span(10, 50)), Outcome::Missed)
    );
    assert_eq!(
        execution.reason,
        "missed 5 times from 1970-01-01T00:00:10Z to 1970-01-01T00:00:50Z: why"
    );
}

#[test]
fn what_waits_when_the_times_of_its_job_are_changed_is_missed() {
    let mut bench = Bench::default();
    bench.put(spec("a"));
    bench.at(55).claim_span(10, 30, wait).unwrap();
    bench.put(JobSpec { owner: "me".into(), ..spec("a") });
    assert_eq!(bench.late(), [span(10, 30)], "its times are the same");
    bench.put(JobSpec { schedule: "@every 7s".to_owned(), ..spec("a") });
    assert_eq!(bench.late(), []);
    let rows = bench.rows_of("a");
    let recorded: Vec<_> = rows.iter().map(|execution| (execution.due, execution.span)).collect();
    assert_eq!(recorded, [(secs(10), Some(span(10, 30))), (secs(40), None)]);
    assert!(rows.iter().all(|execution| execution.reason.contains("changed before it could run")));
}

#[test]
fn no_instant_is_silent_whose_schedule_has_others_now() {
    let mut bench = Bench::default();
    bench.put(spec("a"));
    bench.at(100).claim_span(10, 50, wait).unwrap();
    let mut claim = bench.claim_of("a", Trigger::Schedule, run(secs(10), 1));
    (claim.due, claim.next) = (secs(10), Some(secs(90)));
    assert_eq!(bench.claim_this(claim).unwrap().count, 1);
    assert_eq!(bench.late(), []);
    let execution = bench
        .rows_of("a")
        .into_iter()
        .find(|execution| execution.outcome == Outcome::Missed)
        .unwrap();
    assert_eq!(execution.span.unwrap().count, 4);
}

#[test]
fn last_late_time_that_the_schedule_has_lost_is_missed_under_its_own_time() {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    bench.put(spec("a"));
    bench.at(100).claim_span(10, 20, wait).unwrap();
    let mut claim = bench.claim_of("a", Trigger::Schedule, run(secs(10), 1));
    (claim.due, claim.next) = (secs(10), Some(secs(90)));
    bench.claim_this(claim).unwrap();
    let missed = bench.rows_of("a").into_iter().find(|it| it.outcome == Outcome::Missed);
    assert_eq!(missed.unwrap().due, secs(20));
}

#[test]
fn late_times_that_the_schedule_has_lost_are_missed_without_the_one_that_has_run() {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    bench.put(spec("a"));
    bench.at(100).claim_span(10, 30, wait).unwrap();
    let mut claim = bench.claim_of("a", Trigger::Schedule, run(secs(10), 1));
    (claim.due, claim.next) = (secs(10), Some(secs(90)));
    bench.claim_this(claim).unwrap();
    let missed = bench.rows_of("a").into_iter().find_map(|it| it.span).unwrap();
    assert!(missed.first > secs(10) && missed.first <= secs(20), "{missed:?}");
    assert_eq!((missed.last, missed.count), (secs(30), 2));
}
