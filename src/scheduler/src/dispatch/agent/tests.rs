//! Tests of the journal and the outbox of an agent.

use super::*;
use crate::dispatch::trace::TraceId;
use crate::id::{JobName, LogIndex};
use crate::model::options::Keeps;
use std::collections::BTreeMap;

const ID: ExecutionId = ExecutionId { claim: LogIndex(7), slot: 0 };

fn order(term: u64) -> Order {
    let spec = LaunchSpec {
        execution: ID,
        job: JobName::new("backup").unwrap(),
        due: Wall::from_secs(60),
        attempt: 1,
        executor: "shell".into(),
        config: BTreeMap::new(),
        keeps: Keeps::Tail,
        secrets: BTreeMap::new(),
        processors: Vec::new(),
        trace: TraceId::default(),
        time: String::new(),
        run: Default::default(),
        confinement: None,
    };
    Order { term: Term(term), spec, slots: None }
}

fn done() -> RunResult {
    RunResult { outcome: Outcome::Succeeded, exit_code: Some(0), ..lost("") }
}

fn drain(agent: &mut Agent) -> Vec<Effect> {
    std::iter::from_fn(|| agent.poll_effect()).collect()
}

/// Returns the only fact that the agent wants to make durable.
fn persisted(agent: &mut Agent) -> Fact {
    match drain(agent).as_slice() {
        [Effect::Persist(fact)] => fact.clone(),
        effects => panic!("{effects:?}"),
    }
}

fn started(agent: &mut Agent) -> Fact {
    agent.on_order(Wall::from_secs(61), order(3));
    let fact = persisted(agent);
    agent.on_persisted(fact.clone());
    fact
}

#[test]
fn an_order_is_journaled_before_it_is_launched_and_never_launched_twice() {
    let mut agent = Agent::default();
    agent.on_order(Wall::from_secs(61), order(3));
    let effects = drain(&mut agent);
    let [Effect::Persist(fact)] = effects.as_slice() else { panic!("{effects:?}") };
    agent.on_order(Wall::from_secs(61), order(3));
    assert_eq!(drain(&mut agent), []);
    agent.on_persisted(fact.clone());
    assert!(matches!(drain(&mut agent)[..], [Effect::Launch(_)]));
    agent.on_started(Wall::from_secs(64), ID);
    let progress = Progress::Started(Wall::from_secs(64));
    assert_eq!(drain(&mut agent), [Effect::Report(Report { execution: ID, progress })]);
    agent.on_order(Wall::from_secs(62), order(4));
    assert!(matches!(drain(&mut agent)[..], [Effect::Report(_)]));
}

#[test]
fn what_ran_when_the_node_died_is_over_when_nothing_is_left_and_not_started_again() {
    let mut agent = Agent::default();
    let fact = started(&mut agent);
    let mut agent = Agent::recover(Checkpoint::default(), [fact]);
    assert_eq!(drain(&mut agent), [Effect::EndLeftover(ID)]);
    agent.report_all();
    let progress = Progress::Started(Wall::from_secs(61));
    assert_eq!(drain(&mut agent), [Effect::Report(Report { execution: ID, progress })]);
    assert!(!agent.is_settled(), "it may still run");
    // If the node dies again before the process is gone, the next start still knows of it.
    let mut again = Agent::recover(agent.checkpoint(), []);
    assert_eq!(drain(&mut again), [Effect::EndLeftover(ID)]);
    agent.on_finished(ID, lost(LEFT_ALONE));
    let effects = drain(&mut agent);
    let [Effect::Persist(Fact::Ended { result, .. })] = effects.as_slice() else { panic!() };
    assert_eq!(result.outcome, Outcome::Lost);
    agent.on_order(Wall::from_secs(99), order(9));
    assert!(!drain(&mut agent).iter().any(|effect| matches!(effect, Effect::Launch(_))));
}

#[test]
fn a_result_is_reported_until_it_is_acknowledged_across_a_restart() {
    let mut agent = Agent::default();
    started(&mut agent);
    agent.on_finished(ID, done());
    drain(&mut agent);
    let ended = Fact::Ended { execution: ID, result: done() };
    agent.on_persisted(ended);
    assert!(matches!(drain(&mut agent)[..], [Effect::Report(_)]));
    let mut agent = Agent::recover(agent.checkpoint(), []);
    agent.report_all();
    let report = Report { execution: ID, progress: Progress::Finished(done()) };
    assert_eq!(drain(&mut agent), [Effect::Report(report)]);
    agent.on_ack(ID);
    assert_eq!(drain(&mut agent), [Effect::Persist(Fact::Acknowledged(ID))]);
    agent.report_all();
    agent.on_order(Wall::from_secs(99), order(3));
    assert!(matches!(drain(&mut agent)[..], [Effect::Refused { .. }]));
}

#[test]
fn a_deposed_leader_is_refused() {
    let mut agent = Agent::default();
    started(&mut agent);
    drain(&mut agent);
    let mut late = order(2);
    late.spec.execution.slot = 1;
    agent.on_order(Wall::from_secs(62), late);
    assert!(matches!(drain(&mut agent)[..], [Effect::Refused { .. }]));
}

#[test]
fn with_a_full_disk_nothing_is_taken_and_what_was_taken_starts_once_it_is_journaled() {
    let mut agent = Agent::default();
    agent.on_order(Wall::from_secs(61), order(3));
    let fact = persisted(&mut agent);
    agent.hold();
    let mut second = order(3);
    second.spec.execution.slot = 1;
    agent.on_order(Wall::from_secs(62), second.clone());
    assert!(matches!(drain(&mut agent)[..], [Effect::Refused { .. }]));
    agent.on_persisted(fact);
    assert!(matches!(drain(&mut agent)[..], [Effect::Launch(_)]));
    agent.go_on();
    agent.on_order(Wall::from_secs(67), second);
    assert!(matches!(drain(&mut agent)[..], [Effect::Persist(Fact::Starting { .. })]));
}

#[test]
fn a_stopping_node_starts_nothing_more() {
    let mut agent = Agent::default();
    agent.on_order(Wall::from_secs(61), order(3));
    let fact = persisted(&mut agent);
    agent.stop();
    agent.on_persisted(fact);
    assert!(matches!(drain(&mut agent)[..], [Effect::Persist(Fact::Ended { .. })]));
}

#[test]
fn end_is_reported_once_and_only_after_it_is_durable() {
    let mut agent = Agent::default();
    started(&mut agent);
    drain(&mut agent);
    assert_eq!(agent.running().collect::<Vec<_>>(), [ID]);
    agent.on_ack(ID);
    assert_eq!(drain(&mut agent), [], "what runs is not acknowledged");
    agent.on_finished(ID, done());
    let fact = persisted(&mut agent);
    agent.on_finished(ID, lost("too late"));
    agent.on_started(Wall::from_secs(70), ID);
    agent.report_all();
    agent.on_ack(ID);
    assert_eq!(drain(&mut agent), [], "its end is not durable yet");
    assert_eq!((agent.running().count(), agent.is_settled()), (0, false));
    agent.on_persisted(fact.clone());
    let report = Report { execution: ID, progress: Progress::Finished(done()) };
    assert_eq!(drain(&mut agent), [Effect::Report(report)]);
    assert!(agent.is_settled() && agent.has_unreported());
    agent.on_persisted(fact);
    assert_eq!(drain(&mut agent), []);
    agent.on_ack(ID);
    assert!(agent.is_settled() && !agent.has_unreported());
}

#[test]
fn what_was_acknowledged_and_whose_orders_count_is_known_after_a_restart() {
    let mut agent = Agent::default();
    let facts = [
        started(&mut agent),
        Fact::Ended { execution: ID, result: done() },
        Fact::Acknowledged(ID),
    ];
    for checkpoint in [false, true] {
        let mut agent = Agent::recover(Checkpoint::default(), facts.clone());
        if checkpoint {
            agent = Agent::recover(agent.checkpoint(), []);
        }
        assert_eq!(drain(&mut agent), []);
        let mut refused = |order: Order| {
            agent.on_order(Wall::from_secs(99), order);
            match drain(&mut agent).as_slice() {
                [Effect::Refused { reason, .. }] => *reason,
                effects => panic!("{effects:?}"),
            }
        };
        assert_eq!(refused(order(3)), "it ended and was acknowledged");
        let mut other = order(2);
        other.spec.execution.slot = 1;
        assert_eq!(refused(other), "it comes from an earlier leader");
    }
}

#[test]
fn a_journal_takes_so_many_executions_and_no_more() {
    let mut agent = Agent::default();
    let with_slot = |slot: usize| {
        let mut order = order(3);
        order.spec.execution.claim = LogIndex(slot as u64);
        order
    };
    for slot in 0..JOURNAL_LEN_MAX {
        agent.on_order(Wall::from_secs(61), with_slot(slot));
    }
    let taken = drain(&mut agent);
    assert_eq!(taken.len(), JOURNAL_LEN_MAX);
    assert!(taken.iter().all(|effect| matches!(effect, Effect::Persist(_))));
    agent.on_order(Wall::from_secs(61), with_slot(JOURNAL_LEN_MAX));
    assert!(matches!(drain(&mut agent)[..], [Effect::Refused { reason, .. }]
        if reason == "the journal is full"));
}

#[test]
fn slots_of_executions_from_before_a_restart_count() {
    let mut agent = Agent::default();
    agent.on_order(Wall::from_secs(61), Order { slots: Some(2), ..order(3) });
    let fact = persisted(&mut agent);
    let restarts =
        [Agent::recover(agent.checkpoint(), []), Agent::recover(Default::default(), [fact])];
    for mut agent in restarts {
        agent.set_policy(Some(2), true);
        assert_eq!(drain(&mut agent), [Effect::TakeOver(ID)]);
        let mut next = order(3);
        next.spec.execution.slot = 1;
        agent.on_order(Wall::from_secs(62), next.clone());
        assert!(matches!(drain(&mut agent)[..], [Effect::Refused { .. }]));
        agent.on_finished(ID, done());
        let ended = persisted(&mut agent);
        agent.on_persisted(ended);
        assert!(matches!(drain(&mut agent)[..], [Effect::Release(ID), Effect::Report(_)]));
        agent.on_order(Wall::from_secs(67), next);
        assert!(matches!(persisted(&mut agent), Fact::Starting { .. }));
    }
}

#[test]
fn detached_agent_launches_what_it_has_accepted_and_does_not_wait_for_its_end() {
    let mut agent = Agent::default();
    agent.set_policy(None, true);
    agent.on_order(Wall::from_secs(61), order(3));
    let fact = persisted(&mut agent);
    agent.detach();
    assert!(!agent.is_settled());
    agent.on_persisted(fact);
    assert!(matches!(drain(&mut agent)[..], [Effect::Launch(_)]) && agent.is_settled());
}

#[test]
fn order_for_more_slots_than_the_node_has_fails_without_a_start() {
    let mut agent = Agent::default();
    agent.set_policy(Some(1), false);
    agent.on_order(Wall::from_secs(61), Order { slots: Some(2), ..order(3) });
    let fact = persisted(&mut agent);
    agent.on_persisted(fact);
    let Fact::Ended { result, .. } = persisted(&mut agent) else { panic!("it has not ended") };
    assert!(result.reason.ends_with("max-runs is 1"), "{result:?}");
}

#[test]
fn withdrawn_execution_does_not_start_after_a_restart() {
    let mut agent = Agent::default();
    agent.on_withdrawal(Wall::from_secs(61), Term(3), ID, failed("too late".into()));
    let facts = drain(&mut agent).into_iter().map(|effect| {
        let Effect::Persist(fact) = effect else { panic!("before the sync: {effect:?}") };
        fact
    });
    let mut agent = Agent::recover(Checkpoint::default(), facts);
    agent.on_order(Wall::from_secs(62), order(3));
    let progress = Progress::Finished(failed("too late".into()));
    assert_eq!(drain(&mut agent), [Effect::Report(Report { execution: ID, progress })]);
}

#[test]
fn order_that_has_waited_long_for_the_disk_starts_only_if_it_is_repeated() {
    let mut agent = Agent::default();
    agent.on_order(Wall::from_secs(61), order(3));
    let fact = persisted(&mut agent);
    (1..=SYNC_ROUNDS_MAX).for_each(|round| agent.on_timeout(Mono::ZERO + REPORT_EVERY * round));
    agent.on_persisted(fact);
    assert!(matches!(drain(&mut agent)[..], [Effect::Refused { .. }]));
    started(&mut agent);
    assert!(matches!(drain(&mut agent)[..], [Effect::Launch(_)]));
}
