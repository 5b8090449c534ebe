//! Tests of the leader's orders: which it sends, how many in one step, and which executions it
//! gives up.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Returns the execution of the first order of a step, and the number of its attempt.
fn ordered(step: &Step) -> Option<(ExecutionId, u32)> {
    step.orders.first().map(|(_, order)| (order.spec.execution, order.spec.attempt))
}

#[test]
fn a_retry_is_ordered_when_its_pause_is_over_and_not_before() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put_with("@every 1h", |spec| JobSpec { retries: 2, ..spec });
    bench.pass(MINUTE * 60);
    bench.claim();
    let mut pause = Duration::from_millis(500);
    for attempt in 1..=2 {
        let (execution, number) = ordered(&bench.step()).unwrap();
        assert_eq!(number, attempt);
        let result = RunResult { outcome: Outcome::Failed, ..lost("") };
        bench.apply(Command::Finished { execution, result });
        let step = bench.step();
        assert_eq!((ordered(&step), step.wake), (None, Some(bench.now.mono + pause)));
        bench.pass(pause - Duration::from_micros(1));
        assert_eq!(ordered(&bench.step()), None);
        bench.pass(Duration::from_micros(1));
        pause *= 2;
    }
    assert_eq!(ordered(&bench.step()).map(|(_, attempt)| attempt), Some(3));
}

#[test]
fn after_its_start_a_node_waits_for_the_others_before_it_claims() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.pass(SECOND * 10);
    let patience = Patience::default();
    bench.leader = Leader::new(Term(4), bench.now, bench.now.mono, patience, 7);
    let job = Arc::clone(bench.state.jobs().next().unwrap());
    let step = bench.step();
    assert_eq!((step.claims, step.wake), (vec![], Some(bench.now.mono + patience.settle)));
    let change = |bench: &mut Bench| {
        bench.leader.claim_before_change(bench.now, &bench.state, &job, &bench.nodes)
    };
    assert_eq!(change(&mut bench), None);
    bench.pass(patience.settle);
    assert_eq!(summaries(&change(&mut bench).unwrap()), [("run", 1, 1_010)]);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_010)]);
}

#[test]
fn of_more_jobs_than_an_entry_takes_claims_for_none_is_forgotten() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    let count = CLAIMS_MAX + 88;
    for number in 0..count {
        let name = JobName::new(&format!("job-{number}")).unwrap();
        bench.put_with("@every 10s", |spec| JobSpec { name, ..spec });
    }
    bench.pass(SECOND * 10);
    let mut names = BTreeSet::new();
    for expected in [CLAIMS_MAX, 88, 0] {
        let claims = bench.claim();
        assert_eq!(claims.len(), expected);
        names.extend(claims.into_iter().map(|claim| claim.job));
    }
    assert_eq!(names.len(), count);
}

#[test]
fn after_a_rest_a_step_looks_at_some_jobs_and_the_next_ones_at_the_others() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    for number in 0..40 {
        let name = JobName::new(&format!("job-{number}")).unwrap();
        bench.put_with("@every 10s", |spec| JobSpec { name, ..spec });
    }
    bench.pass(SECOND * 172_800);
    let mut newest = 0;
    let mut jobs = Vec::new();
    for _ in 0..2 {
        let claims = bench.claim();
        let runs = claims.iter().filter(|claim| summary(claim) == ("run", 1, 173_800)).count();
        newest += runs;
        jobs.push(runs);
    }
    assert_eq!((newest, jobs), (40, vec![32, 8]));
}

#[test]
fn of_more_executions_than_a_step_orders_the_rest_follows_at_once() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    let count = ORDERS_MAX as u64 + 76;
    let alpha = bench.nodes.remove(0);
    let view = |number| NodeView {
        id: NodeId(number),
        name: NodeName::new(format!("n{number}")).unwrap(),
        session: Some(SessionId(number)),
        ..alpha.clone()
    };
    bench.nodes = (1..=count).map(view).collect();
    bench.put("@every 1h", &[]);
    bench.pass(MINUTE * 60);
    bench.claim();
    let mut ordered = BTreeSet::new();
    let first = bench.step();
    assert_eq!((first.orders.len(), first.wake), (ORDERS_MAX, Some(bench.now.mono)));
    ordered.extend(first.orders.into_iter().map(|(node, _)| node));
    for execution in
        bench.state.open().map(|execution| execution.id).take(ORDERS_MAX).collect::<Vec<_>>()
    {
        let at = bench.now.wall;
        bench.apply(Command::Started { execution, at });
    }
    ordered.extend(bench.step().orders.into_iter().map(|(node, _)| node));
    assert_eq!(ordered.len() as u64, count);
}

#[test]
fn an_execution_whose_job_was_deleted_or_put_anew_does_not_start() {
    let name = JobName::new("job").unwrap();
    for is_put_anew in [false, true] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        bench.put("@every 10m", &[]);
        bench.pass(MINUTE * 10);
        bench.claim();
        bench.apply(Command::DeleteJob { name: name.clone() });
        if is_put_anew {
            bench.put("@every 10m", &[]);
        }
        let step = bench.step();
        assert_eq!(step.orders, []);
        let reasons: Vec<&str> = step.lost.iter().map(|(_, result)| &*result.reason).collect();
        assert_eq!(reasons, ["its job was deleted before it started"]);
        assert_eq!(bench.step().lost, [], "it is told once");
    }
}

#[test]
fn the_silence_of_a_node_is_counted_anew_after_it_has_answered() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10m", &[]);
    bench.pass(MINUTE * 10);
    bench.claim();
    let session = bench.nodes[0].session;
    let lost_after = Patience::default().lost_after;
    for takes_steps in [true, false] {
        bench.nodes[0].session = None;
        let step = bench.step();
        assert_eq!(step.wake, Some(bench.now.mono + lost_after));
        bench.pass(lost_after - Duration::from_micros(1));
        assert_eq!(bench.step().lost, []);
        bench.nodes[0].session = session;
        if takes_steps {
            bench.step();
        } else {
            bench.leader.end_silences(&bench.nodes);
        }
    }
    bench.nodes[0].session = None;
    assert_eq!(bench.step().wake, Some(bench.now.mono + lost_after));
    bench.pass(lost_after);
    let lost = bench.step().lost;
    assert_eq!(lost[0].1.reason, "its node did not answer for 60 s");
}

#[test]
fn a_job_begins_and_ends_at_the_very_instants_of_its_bounds() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    let (starts_at, expires_at) = (Some(Wall::from_secs(1_020)), Some(Wall::from_secs(1_040)));
    bench.put_with("*/10 * * * * *", |spec| JobSpec { starts_at, expires_at, ..spec });
    let mut runs = Vec::new();
    for _ in 0..8 {
        bench.pass(SECOND * 10);
        runs.extend(bench.claim().iter().map(|claim| claim.due.as_secs()));
    }
    assert_eq!(runs, [1_020, 1_030, 1_040]);
    assert_eq!(bench.job().next, None);
}

#[test]
fn order_that_an_older_node_may_have_started_keeps_its_result() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.nodes[0].level = Level(9);
    bench.put("@every 10m", &[]);
    bench.pass(MINUTE * 10);
    bench.claim();
    assert_eq!(bench.step().orders.len(), 1);
    bench.nodes[0].audience = Audience::new(bench.state.teams(), &bench.nodes[0].name, None, false);
    bench.pass(ORDER_REPEAT);
    let (execution, refusal) = bench.step().lost.remove(0);
    for result in [refusal, RunResult::new(Outcome::Succeeded, String::new())] {
        bench.apply(Command::Finished { execution, result });
    }
    assert_eq!(bench.job().success_count, 1);
}
