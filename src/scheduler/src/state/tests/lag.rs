//! Tests of the schedule lag: which runs count as late, and which are held back by a rule.

use super::*;
use crate::model::pause_scope::Scope;
use crate::state::command::ClusterRule;
use crate::state::level::Level;

const MOST: usize = 99;

fn bench() -> Bench {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    bench
}

fn late_since(bench: &Bench) -> Option<Wall> {
    bench.state.late_since(bench.now, MOST)
}

#[test]
fn what_is_due_in_a_pause_is_not_late_and_neither_is_it_after_the_pause() {
    for scope in [Scope::Cluster, Scope::Job(name("a")), Scope::Label("db".to_owned())] {
        let mut bench = bench();
        let metadata = StringMap::from([("db".to_owned(), String::new())]);
        bench.put(JobSpec { metadata, ..spec("a") });
        assert_eq!(late_since(bench.at(9)), None);
        assert_eq!(late_since(bench.at(12)), Some(secs(10)));
        let claim = bench.claim_of("a", Trigger::Schedule, Plan::Run(vec![target("n1")]));
        bench.claim_this(claim).unwrap();
        let reason = String::new();
        let pause = ClusterRule::Pause { scope: scope.clone(), reason, allows_edits: false };
        bench.at(15).run(Command::Rule(pause));
        assert_eq!(late_since(bench.at(3_600)), None, "{scope:?}");
        bench.run(Command::Rule(ClusterRule::Resume { scope }));
        assert_eq!(late_since(bench.at(3_601)), None, "it is skipped in a moment");
    }
}

#[test]
fn a_run_that_waits_for_its_node_is_late_and_one_behind_a_rule_is_not() {
    let mut bench = bench();
    bench.put(JobSpec { concurrency: Concurrency::Queue, ..spec("a") });
    let wait = Plan::Wait { last: secs(10), count: 1, reason: "no node answers".to_owned() };
    let claim = bench.claim_of("a", Trigger::Schedule, wait);
    bench.at(12).claim_this(claim).unwrap();
    assert_eq!(late_since(&bench), Some(secs(10)));
    let claim = Claim {
        due: secs(10),
        next: None,
        ..bench.claim_of("a", Trigger::Schedule, Plan::Run(vec![target("n1")]))
    };
    let run = bench.claim_this(claim).unwrap().first;
    assert_eq!(late_since(&bench), None);
    bench.at(13).fire("a", &["n1"]);
    assert_eq!(late_since(bench.at(19)), None, "it is behind another");
    bench.finish(run, Outcome::Succeeded);
    assert_eq!(late_since(&bench), Some(secs(13)), "nothing keeps it, and it has no node");
    let limit = ClusterRule::Limit { label: "db".to_owned(), max: Some(0) };
    bench.run(Command::Rule(limit));
    let metadata = StringMap::from([("db".to_owned(), String::new())]);
    bench.put(JobSpec { metadata, concurrency: Concurrency::Queue, ..spec("a") });
    assert_eq!(late_since(&bench), None, "a limit keeps it");
}

#[test]
fn late_instants_that_wait_for_their_turn_are_not_late_by_more_than_their_rule() {
    let mut bench = bench();
    bench.put(spec("a"));
    let wait = Plan::Wait { last: secs(30), count: 3, reason: String::new() };
    let claim = Claim { next: Some(secs(40)), ..bench.claim_of("a", Trigger::Schedule, wait) };
    bench.at(32).claim_this(claim).unwrap();
    assert_eq!(late_since(&bench), Some(secs(10)));
    let plan = Plan::Run(vec![target("n1")]);
    let claim = bench.claim_of("a", Trigger::Schedule, plan);
    let run = bench.claim_this(Claim { due: secs(10), next: Some(secs(20)), ..claim }).unwrap();
    assert_eq!(late_since(&bench), None, "they run one after the other");
    bench.finish(run.first, Outcome::Succeeded);
    assert_eq!(late_since(&bench), Some(secs(20)));
}

#[test]
fn late_run_does_not_keep_a_changed_job_from_times_before_its_old_next_one() {
    let mut bench = bench();
    bench.put(spec("a"));
    let wait = Plan::Wait { last: secs(10), count: 1, reason: String::new() };
    let claim = Claim { next: Some(secs(9_000)), ..bench.claim_of("a", Trigger::Schedule, wait) };
    bench.at(12).claim_this(claim.clone()).unwrap();
    bench.claim_this(Claim { plan: Plan::Run(vec![target("n1")]), ..claim }).unwrap();
    bench.at(20).put(JobSpec { starts_at: Some(secs(5)), ..spec("a") });
    assert_eq!(bench.job("a").next, Some(secs(30)));
    let run = bench.at(30).claim("a", Trigger::Schedule, Plan::Run(vec![target("n1")]));
    assert!(run.is_ok(), "{run:?}");
}
