//! Tests of runs whose nodes are not connected: due runs and lost executions.

use super::*;
use crate::model::options::{Misfire, Retry, RetryOn, Rules};
use crate::state::command::ClusterRule;

const SECOND: Duration = Duration::from_secs(1);

impl Bench {
    /// Saves a job that runs on one or all nodes with the tag `role=db`.
    fn put_db(&mut self, schedule: &str, is_one: bool, retries: u32, rules: Rules) {
        let value = if is_one { "db:1" } else { "db" };
        self.put_with(schedule, |spec| {
            let tags = StringMap::from([("role".to_owned(), value.to_owned())]);
            let mut spec = JobSpec { tags, retries, ..spec };
            spec.set_rules(rules);
            spec
        });
    }

    /// Ends the session of this node. [`Bench::come_back`] starts a new one.
    fn leave(&mut self, node: usize) {
        self.nodes[node].session = None;
    }

    fn come_back(&mut self, node: usize) {
        self.nodes[node].session = Some(SessionId(self.now.mono.as_micros()));
    }

    /// Takes a step, and applies everything that it proposes. Returns the reasons of executions
    /// that were given up.
    fn work(&mut self) -> Vec<String> {
        let step = self.step();
        self.apply(Command::Claim(step.claims));
        self.leader.on_claimed();
        let reasons = step.placements.iter().map(|it| it.reason.clone());
        let mut messages: Vec<String> = reasons.filter(|reason| !reason.is_empty()).collect();
        self.apply(Command::Place(step.placements));
        self.leader.on_placed();
        for (execution, result) in step.lost {
            messages.push(format!("{execution}: {}", result.reason));
            self.apply(Command::Finished { execution, result });
            self.leader.on_reported(execution);
        }
        messages
    }

    /// Returns the nodes of the open executions; `-` for one that waits.
    fn runs_on(&self) -> Vec<&str> {
        let rows = self.state.open();
        rows.map(|execution| execution.node.as_ref().map_or("-", |node| node.name.as_str()))
            .collect()
    }
}

fn db(name: &'static str) -> Named<'static> {
    (name, &[("role", "db")])
}

#[test]
fn a_due_instant_waits_for_its_node_as_long_as_its_grace_allows() {
    for grace in [None, Some(MINUTE * 120)] {
        let mut bench = Bench::new(&[db("alpha"), ("beta", &[])]);
        let misfire = Misfire { grace, ..Misfire::default() };
        bench.put_db("@every 24h", false, 0, Rules { misfire, ..Rules::default() });
        bench.leave(0);
        bench.pass(MINUTE * 24 * 60);
        assert_eq!(summaries(&bench.claim()), [("wait", 1, 87_400)]);
        assert_eq!(bench.job().late.reason, "no node that answers matches the tags role=db");
        bench.pass(grace.unwrap_or(MINUTE * 60));
        assert_eq!(summaries(&bench.claim()), []);
        let before = bench.state.clone();
        bench.pass(SECOND);
        let claims = bench.claim();
        assert_eq!(summaries(&claims), [("miss", 1, 87_400)]);
        let text = reason(&claims[0]);
        assert!(text.contains("misfire grace") && text.contains("role=db"), "{text}");
        // If the node had come back one second earlier, the job would have run.
        bench.state = before;
        bench.now = Now { mono: bench.now.mono, wall: bench.now.wall - SECOND };
        bench.come_back(0);
        assert_eq!(summaries(&bench.claim()), [("run", 1, 87_400)]);
        assert_eq!(bench.job().late.reason, "");
    }
}

#[test]
fn a_job_says_how_long_it_waits_for_a_node() {
    let mut bench = Bench::new(&[db("alpha")]);
    let node_wait = Some(SECOND * 30);
    bench.put_db("@every 10s", false, 0, Rules { node_wait, ..Rules::default() });
    bench.leave(0);
    bench.pass(SECOND * 10);
    assert_eq!(summaries(&bench.claim()), [("wait", 1, 1_010)]);
    bench.pass(SECOND * 25);
    assert_eq!(summaries(&bench.claim()), [("wait", 2, 1_030)]);
    bench.pass(SECOND * 5);
    let claims = bench.claim();
    assert_eq!(summaries(&claims), [("wait", 1, 1_040), ("miss", 1, 1_010)]);
    let text =
        "it could not start within 30 s (node_wait): no node that answers matches the tags role=db";
    assert_eq!(reason(&claims[1]), text);
}

#[test]
fn what_is_late_does_not_end_with_a_short_absence_of_its_node() {
    let mut bench = Bench::new(&[db("alpha")]);
    let node_wait = Some(SECOND * 30);
    bench.put_db("@every 1m", false, 0, Rules { node_wait, ..Rules::default() });
    bench.pass(MINUTE * 10);
    bench.claim();
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_060)]);
    bench.finish(1_060);
    bench.leave(0);
    assert_eq!(summaries(&bench.claim()), []);
    bench.pass(SECOND * 29);
    assert_eq!(summaries(&bench.claim()), []);
    bench.come_back(0);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_120)]);
    bench.finish(1_120);
    bench.leave(0);
    assert_eq!(summaries(&bench.claim()), []);
    bench.pass(SECOND * 30);
    assert_eq!(summaries(&bench.claim()), [("miss", 7, 1_540)]);
}

#[test]
fn a_run_that_waited_behind_another_waits_for_its_node_as_well() {
    for node_wait in [None, Some(SECOND * 30)] {
        let mut bench = Bench::new(&[db("alpha")]);
        bench.put_db("@manually", false, 0, Rules { node_wait, ..Rules::default() });
        let spec = JobSpec { concurrency: Concurrency::Queue, ..(*bench.job().spec).clone() };
        bench.put_with("@manually", |_| spec);
        let first = bench.run();
        bench.run();
        let result = RunResult { outcome: Outcome::Succeeded, ..lost("") };
        bench.apply(Command::Finished { execution: first, result });
        bench.leave(0);
        assert_eq!(bench.work(), [""; 0]);
        bench.pass(SECOND * 40);
        let messages = bench.work();
        if node_wait.is_some() {
            assert!(messages[0].contains("30 s (node_wait): no node"), "{messages:?}");
            continue;
        }
        assert_eq!(messages, [""; 0]);
        bench.come_back(0);
        bench.work();
        assert_eq!(bench.runs_on(), ["alpha"]);
        // The same, if there is no node for an hour.
        bench.run();
        let due = bench.state.open().next().unwrap().due.as_secs();
        bench.finish(due);
        bench.leave(0);
        bench.pass(MINUTE * 61);
        let messages = bench.work();
        assert!(messages[0].contains("3600 s (misfire grace): no node"), "{messages:?}");
    }
}

#[test]
fn manual_run_waits_no_longer_when_the_clock_is_set_back() {
    let mut bench = Bench::new(&[db("alpha")]);
    bench.put_db("@manually", false, 0, Rules::default());
    let spec = JobSpec { concurrency: Concurrency::Queue, ..(*bench.job().spec).clone() };
    bench.put_with("@manually", |_| spec);
    let first = bench.run();
    bench.run();
    let result = RunResult { outcome: Outcome::Succeeded, ..lost("") };
    bench.apply(Command::Finished { execution: first, result });
    bench.leave(0);
    bench.pass(MINUTE * 30);
    let to = Wall::from_secs(100);
    bench.apply(Command::SetClock { to });
    bench.now.wall = to;
    bench.pass(MINUTE * 29);
    assert_eq!(bench.work(), [""; 0]);
    bench.pass(MINUTE * 2);
    let messages = bench.work();
    assert!(messages.iter().any(|it| it.contains("3600 s (misfire grace)")), "{messages:?}");
}

/// Loses a run on `alpha`, and waits until its retry may start.
fn lose(bench: &mut Bench) {
    bench.run();
    bench.work();
    bench.leave(0);
    bench.work();
    bench.pass(MINUTE);
    let messages = bench.work();
    assert!(messages[0].contains("did not answer for 60 s"), "{messages:?}");
    bench.pass(SECOND);
}

#[test]
fn a_lost_run_goes_to_another_node_where_one_is_enough() {
    for on in RetryOn::ALL {
        let mut bench = Bench::new(&[db("alpha")]);
        let retry = Retry { on, ..Retry::default() };
        bench.put_db("@manually", true, 1, Rules { retry, ..Rules::default() });
        lose(&mut bench);
        assert_eq!(bench.work(), [""; 0]);
        assert_eq!(bench.runs_on(), ["-"], "no other is there");
        bench.nodes.push(NodeView {
            id: NodeId(9),
            name: NodeName::new("beta").unwrap(),
            session: Some(SessionId(9)),
            ..bench.nodes[0].clone()
        });
        bench.work();
        assert_eq!(bench.runs_on(), ["beta"], "{on:?}");
    }
}

#[test]
fn a_lost_run_waits_for_its_node_where_the_others_have_run_as_well() {
    let mut bench = Bench::new(&[db("alpha"), db("beta")]);
    bench.put_db("@manually", false, 1, Rules::default());
    lose(&mut bench);
    assert_eq!(bench.work(), [""; 0]);
    assert_eq!(bench.runs_on(), ["beta", "-"]);
    bench.pass(MINUTE * 10);
    bench.come_back(0);
    bench.work();
    assert_eq!(bench.runs_on(), ["beta", "-"], "it may still run there: that is not heard yet");
    let execution = bench.state.waiting().next().unwrap().course.after.unwrap();
    bench.apply(Command::Finished { execution, result: lost("its node stopped while it ran") });
    bench.work();
    bench.pass(SECOND * 10);
    bench.work();
    assert_eq!(bench.runs_on(), ["beta", "alpha"]);
}

#[test]
fn a_lost_run_that_goes_on_is_not_tried_again_beside_itself() {
    let mut bench = Bench::new(&[db("alpha")]);
    bench.put_db("@manually", false, 1, Rules::default());
    lose(&mut bench);
    let lost = bench.state.open().next().unwrap().course.after.unwrap();
    bench.come_back(0);
    bench.work();
    bench.apply(Command::Started { execution: lost, at: bench.now.wall });
    bench.pass(MINUTE * 180);
    assert_eq!(bench.work(), [""; 0], "however long it takes");
    assert_eq!(bench.runs_on(), ["-"]);
    // Then its node dies after all.
    bench.leave(0);
    bench.work();
    bench.pass(MINUTE);
    let messages = bench.work();
    assert!(messages[0].starts_with(&format!("{lost}: its node did not answer")), "{messages:?}");
    let execution = bench.state.open().next().unwrap();
    assert_eq!(bench.state.kept_back(bench.job(), execution), None);
}

#[test]
fn a_retry_that_waits_for_one_node_does_not_hold_up_the_others() {
    for concurrency in [Concurrency::Forbid, Concurrency::Queue] {
        let mut bench = Bench::new(&[db("alpha"), db("beta")]);
        bench.put_db("@every 10m", false, 1, Rules::default());
        let spec = JobSpec { concurrency, ..(*bench.job().spec).clone() };
        bench.put_with("@every 10m", |_| spec);
        lose(&mut bench);
        let on_beta = bench.state.open().next().unwrap().due.as_secs();
        bench.finish(on_beta);
        assert_eq!(bench.work(), [""; 0]);
        let next = bench.job().next.unwrap();
        bench.pass(next.saturating_since(bench.now.wall) - SECOND);
        let messages = bench.work();
        assert!(messages[0].contains("only alpha can run it"), "{messages:?}");
        bench.pass(SECOND);
        bench.work();
        assert_eq!(bench.runs_on(), ["beta"], "{concurrency:?}");
    }
}

#[test]
fn a_retry_without_a_node_keeps_no_place_in_a_limit() {
    let mut bench = Bench::new(&[db("alpha")]);
    bench.put_db("@manually", true, 1, Rules::default());
    let metadata = StringMap::from([("disk".to_owned(), String::new())]);
    let spec = JobSpec { metadata, ..(*bench.job().spec).clone() };
    bench.put_with("@manually", |_| spec);
    let limit = ClusterRule::Limit { label: "disk".to_owned(), max: Some(1) };
    bench.apply(Command::Rule(limit));
    lose(&mut bench);
    bench.pass(MINUTE);
    assert_eq!(bench.work(), [""; 0], "nobody waits for it");
    let claim = Claim {
        job: bench.job().spec.name.clone(),
        revision: bench.job().revision,
        trigger: Trigger::Manual,
        due: bench.now.wall,
        next: None,
        plan: Plan::Run(vec![Target { id: NodeId(1), name: bench.nodes[0].name.clone() }]),
    };
    bench.apply(Command::Claim(vec![claim]));
    assert_eq!(bench.work(), [""; 0], "its node may be back in a moment");
    bench.pass(SECOND * 30);
    let messages = bench.work();
    assert!(messages[0].starts_with("it gave way to another run: no node"), "{messages:?}");
}

#[test]
fn retry_stays_on_its_node_unless_that_is_gone_when_the_retry_is_due() {
    for case in ["stays", "restarts", "stops", "leaves"] {
        let mut bench = Bench::new(&[db("alpha"), db("beta"), db("gamma"), db("delta")]);
        let retry = Retry { backoff: Some(SECOND * 6), ..Retry::default() };
        bench.put_db("@manually", true, 1, Rules { retry, ..Rules::default() });
        let execution = bench.run();
        let first = bench.runs_on()[0].to_owned();
        let node = bench.nodes.iter().position(|node| node.name.as_str() == first).unwrap();
        let result = RunResult { outcome: Outcome::Failed, ..lost("") };
        bench.apply(Command::Finished { execution, result });
        bench.nodes[node].stopping = case == "stops";
        if matches!(case, "restarts" | "leaves") {
            bench.leave(node);
        }
        bench.work();
        bench.pass(SECOND * 6);
        if case == "restarts" {
            bench.come_back(node);
        }
        assert_eq!(bench.work(), [""; 0]);
        let [second] = bench.runs_on()[..] else { panic!("{case}") };
        assert_ne!(second, "-", "{case}");
        assert_eq!(second == first, matches!(case, "stays" | "restarts"), "{case}");
    }
}
