//! Tests of the checkers of lists, processes, counters and notifications, with whole runs.

mod job_rules;
mod ledger;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::string_map::StringMap;
use cronclave_core::id::LogIndex;
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::notifications::{Notice, Notify, Occasion};
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::state::State;
use cronclave_core::state::claim::Plan;
use cronclave_core::state::command::{ClusterRule, Command, Stamped};

use super::job_counters::JobCounters;
use crate::check::model::state::Model;
use crate::check::observations::{FinalState, Observation, Receipt};
use crate::check::test_cluster::*;
use crate::check::test_run::TestRun;
use crate::check::violations::Judge;

#[test]
fn a_command_from_before_the_claim_is_found() {
    let config = |token: &str| BTreeMap::from([("command".to_owned(), token.to_owned())]);
    let found = |token: &str, attempt: u32| {
        let with = |token: &str| JobSpec {
            executor_config: config(token).into(),
            ..spec("a", "@manually")
        };
        let mut run = TestRun::new(&with("one"));
        run.put(1, &with("two"), None);
        let claim = run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
        run.put(10, &with("three"), None);
        (run.cluster.config, run.cluster.attempt) = (config(token), attempt);
        run.cluster.start(execution(claim, 0), "a", 10, 0);
        run.cluster.found("what is started").len()
    };
    assert_eq!((found("two", 1), found("three", 1)), (0, 0));
    assert_eq!((found("one", 1), found("four", 1), found("two", 2)), (1, 1, 1));
}

#[test]
fn a_secret_that_is_not_for_the_job_or_another_one_is_found() {
    let found = |jobs: &str, passed: &[&[u8]]| {
        let config = BTreeMap::from([("command".to_owned(), "${secret:s}".to_owned())]);
        let names_it = JobSpec { executor_config: config.clone().into(), ..spec("a", "@manually") };
        let mut run = TestRun::new(&names_it);
        let secret = Secret {
            sealed: b"x".to_vec(),
            jobs: vec![jobs.to_owned()],
            set: wall(1),
            users: None,
        };
        let rule = ClusterRule::Secret { name: "s".to_owned(), secret: Some(Arc::new(secret)) };
        run.apply(&stamped(1, Command::Rule(rule)));
        let claim = run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
        let passed = passed.iter().map(|secret| ("s".to_owned(), secret.to_vec()));
        (run.cluster.config, run.cluster.secrets) = (config, passed.collect());
        run.cluster.start(execution(claim, 0), "a", 10, 0);
        run.cluster.found("what is started").len()
    };
    assert_eq!((found("a*", &[b"x"]), found("b", &[])), (0, 0));
    assert_eq!((found("b", &[b"x"]), found("a*", &[]), found("a*", &[b"y"])), (1, 1, 1));
}

#[test]
fn the_command_of_an_earlier_job_of_the_same_name_is_found() {
    let config = |token: &str| BTreeMap::from([("command".to_owned(), token.to_owned())]);
    let with =
        |token: &str| JobSpec { executor_config: config(token).into(), ..spec("a", "@manually") };
    let mut run = TestRun::new(&with("one"));
    let first = run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
    run.apply(&stamped(10, Command::DeleteJob { name: spec("a", "").name }));
    run.put(10, &with("two"), None);
    run.cluster.config = config("two");
    run.cluster.start(execution(first, 0), "a", 10, 0);
    assert_eq!(run.cluster.found("what is started").len(), 1);
}

#[test]
fn counters_that_the_executions_do_not_add_up_to_are_found() {
    let found = |booked: Outcome| {
        let mut run = TestRun::new(&spec("a", "@manually"));
        let claim = run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
        let (mut model, mut state, mut steps) = (Model::default(), State::default(), Vec::new());
        let mut counters = JobCounters::new();
        let mut judge = Judge::default();
        let end = |outcome: Outcome| {
            let (execution, result) = (execution(claim, 0), result(outcome));
            stamped(11, Command::Finished { execution, result })
        };
        let mut apply = |ours: &Stamped, theirs: &Stamped, index: u64| {
            steps.clear();
            model.apply(LogIndex(index), ours, &mut steps);
            state.apply(LogIndex(index), theirs);
            counters.on_steps(&mut judge, &state, &model, &steps);
        };
        for (index, entry) in &run.log {
            apply(entry, entry, *index);
        }
        apply(&end(Outcome::Succeeded), &end(booked), claim + 1);
        assert!(counters.verdict(&judge).comparisons > 1);
        judge.violations.len()
    };
    assert_eq!((found(Outcome::Succeeded), found(Outcome::Failed)), (0, 1));
}

/// Returns the number of violations if a run fails and the receiver gets these messages about it.
fn notice_violations(messages: &[(Occasion, &[Receipt])]) -> usize {
    let mut run = TestRun::new(&spec("a", "@manually"));
    let rule = Notify {
        on: vec![Occasion::Failure, Occasion::Success],
        jobs: Vec::new(),
        labels: Vec::new(),
        channel: "webhook".to_owned(),
        settings: StringMap::default(),
        gap: Duration::ZERO,
        after_failures: None,
    };
    let rule = ClusterRule::Notify { name: "all".to_owned(), rule: Some(Arc::new(rule)) };
    run.apply(&stamped(1, Command::Rule(rule)));
    let claim = run.claim_as(Trigger::Manual, 10, None, Plan::Run(vec![target(0)]));
    run.finished(claim, Outcome::Failed);
    let waiting = &run.state.outlet("all").unwrap().waiting;
    let known = waiting.front().unwrap().clone();
    for (occasion, receipts) in messages {
        let notice = Arc::new(Notice { occasion: *occasion, ..(*known).clone() });
        let (rule, notices) = ("all", &[notice]);
        run.cluster.see(&Observation::Taken { rule, is_confirmed: true, notices, receipts });
    }
    run.cluster.finish(FinalState::default());
    run.cluster.found("notices").len()
}

#[test]
fn recipient_that_is_left_out_or_gets_a_letter_twice_is_found() {
    use Receipt::{Accepted, NotYet, Rejected};
    let found = |retry: [Receipt; 3]| {
        let first = [Accepted, NotYet, Rejected];
        notice_violations(&[(Occasion::Failure, &first), (Occasion::Failure, &retry)])
    };
    assert_eq!(found([NotYet, Accepted, NotYet]), 0);
    assert_eq!((found([NotYet; 3]), found([Accepted, Accepted, NotYet])), (1, 1));
}

#[test]
fn missing_and_invented_notifications_are_found() {
    use Occasion::{Failure, Success};
    let found = |passed: &[Occasion]| {
        let accepted: &[Receipt] = &[Receipt::Accepted];
        notice_violations(&Vec::from_iter(passed.iter().map(|occasion| (*occasion, accepted))))
    };
    assert_eq!((found(&[Failure]), found(&[])), (0, 1));
    assert_eq!((found(&[Failure, Success]), found(&[Failure, Failure, Failure])), (1, 1));
}
