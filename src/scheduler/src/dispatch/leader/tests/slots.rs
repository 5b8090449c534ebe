//! Tests of slots, priorities, drains, and the options that depend on earlier runs.

use serde_json::{Value, json};

use super::*;
use crate::codec::{decode, encode};
use crate::model::json::parse_job;
use crate::model::nodes::{NodeChange, NodeNews, NodeProfile};
use crate::model::notifications::{Notify, Occasion};
use crate::model::pause_scope::Scope;
use crate::model::run_details::{Mark, RunRequest};
use crate::planted::stress::{Limit, Stress};
use crate::state::acknowledgements::Acknowledge;
use crate::state::command::ClusterRule;
use crate::state::run_command::{MarkDone, RunCommand};

/// Returns a cluster with the nodes `a`, `b`, ..., which have these slots; 0 for no limit.
fn fleet(slots: &[u32]) -> Bench {
    let tags = ["a", "b", "c", "d", "e"].map(|name| [("pool", "x"), ("host", name)]);
    let named: Vec<Named<'_>> = tags.iter().map(|it| (it[1].1, &it[..])).collect();
    let mut bench = Bench::new(&named[..slots.len()]);
    let describe = |(node, slots): (&NodeView, &u32)| {
        Arc::new(changed!(
            NodeProfile::new(node.name.clone(), node.id),
            tags = node.tags.clone(),
            max_runs = Some(*slots).filter(|slots| *slots > 0)
        ))
    };
    let described = bench.nodes.iter().zip(slots).map(describe).collect();
    bench.change(Command::Nodes(Box::new(changed!(NodeNews::default(), described = described))));
    bench
}

fn one_node() -> Value {
    json!({ "pool": "x:1" })
}

impl Bench {
    /// Applies a command, and lets the leader see what it has changed about the nodes.
    fn change(&mut self, command: Command) {
        self.apply(command);
        for node in &mut self.nodes {
            node.limits = self.state.limits_of(&node.name, node.id);
        }
        assert_eq!(decode::<State>("state", &encode(&self.state)).unwrap(), self.state);
    }

    /// Saves a job for one node, unless `more` has other tags.
    fn define(&mut self, job: &str, more: Value) {
        let mut all = json!({ "name": job, "schedule": "@manually", "executor": "shell",
                              "executor_config": { "command": "true" }, "tags": one_node() });
        all.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let spec = Arc::new(parse_job(all.to_string().as_bytes(), &|_| Ok(())).unwrap());
        self.change(Command::PutJob { spec, timing: Timing { anchor: self.now.wall, next: None } });
    }

    fn ask(&mut self, job: &str) -> Result<Claim, String> {
        let job = self.state.jobs().find(|it| it.spec.name.as_str() == job).ok_or("no job")?;
        self.leader
            .claim_manual_in(&self.state, self.now.wall, job, &self.nodes)
            .ok_or_else(|| no_node_for(&job.spec, &self.nodes))
    }

    fn start(&mut self, jobs: &[&str]) {
        for job in jobs {
            let claim = self.ask(job).unwrap();
            self.change(Command::Claim(vec![claim]));
        }
    }

    /// Applies all that the leader decides now. Returns what has slots, as `job@node`.
    fn active(&mut self) -> Vec<String> {
        for _ in 0..3 {
            let Step { placements, lost, .. } = self.step();
            self.change(Command::Place(placements));
            self.leader.on_placed();
            for (execution, result) in lost {
                self.change(Command::Finished { execution, result });
            }
        }
        let active = self.state.assigned().filter(|it| !it.course.awaits_slots);
        active.map(|it| format!("{}@{}", it.job, it.node.as_ref().unwrap().name)).collect()
    }

    /// Ends the oldest execution that has slots.
    fn end_first(&mut self, outcome: Outcome) {
        let execution = self.state.assigned().find(|it| !it.course.awaits_slots).unwrap().id;
        self.change(Command::Finished { execution, result: RunResult { outcome, ..lost("why") } });
    }

    fn loads(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| self.state.slots_in_use(node.id)).collect()
    }
}

#[test]
fn nodes_fill_evenly_and_never_beyond_their_slots() {
    let mut bench = fleet(&[2, 4, 6, 8, 10]);
    bench.define("j", json!({}));
    bench.start(&["j"; 15]);
    assert_eq!(bench.loads(), [1, 2, 3, 4, 5]);
    // Claims that were all decided on the same state.
    let claim = bench.ask("j").unwrap();
    bench.change(Command::Claim(vec![claim; 25]));
    assert_eq!((bench.active().len(), bench.state.waiting().count()), (30, 10));
    assert_eq!(bench.loads(), [2, 4, 6, 8, 10]);
}

#[test]
fn room_that_becomes_free_during_a_long_pass_goes_to_the_oldest_run() {
    let limits = [(Limit::Looks, 2)].into();
    crate::planted::stress::apply(&changed!(Stress::default(), limits = limits), 1);

    let mut bench = fleet(&[1, 1, 1]);
    bench.nodes[2].tags = Bench::new(&[("c", &[])]).nodes[0].tags.clone();
    let jobs = ["j0", "j1", "j2", "j3", "j4", "j5", "j6"];
    for job in jobs {
        bench.define(job, json!({}));
    }
    bench.start(&jobs);
    assert_eq!(bench.step().placements, []);
    bench.end_first(Outcome::Succeeded);
    bench.end_first(Outcome::Succeeded);
    assert_eq!(Vec::from_iter(bench.active().iter().map(|it| &it[..2])), ["j2", "j3"]);

    let mut bench = fleet(&[1, 0]);
    bench.change(Command::Rule(ClusterRule::Limit { label: "db".to_owned(), max: Some(1) }));
    bench.define("x", json!({ "tags": { "host": "a:1" } }));
    for job in ["d0", "d1", "d2"] {
        bench.define(job, json!({ "tags": { "host": "b:1" }, "metadata": { "db": "" } }));
    }
    bench.start(&["d0", "x", "d1", "x", "x", "x", "d2"]);
    assert_eq!(bench.step().placements, []);
    bench.end_first(Outcome::Succeeded);
    assert_eq!(bench.active(), ["x@a", "d1@b"]);
}

#[test]
fn without_limits_a_run_goes_to_the_node_with_the_fewest() {
    let mut bench = fleet(&[0, 0, 0]);
    bench.define("j", json!({}));
    let claims = (0..9).map(|_| bench.ask("j").unwrap()).collect();
    bench.change(Command::Claim(claims));
    assert_eq!(bench.loads(), [3, 3, 3]);
}

#[test]
fn waiting_runs_start_by_priority_and_then_by_age_until_half_of_the_grace_is_over() {
    let mut bench = fleet(&[1]);
    for (job, priority) in [("low", -5), ("one", 0), ("two", 0), ("high", 7)] {
        bench.define(job, json!({ "priority": priority }));
    }
    bench.start(&["one", "low", "two", "one", "high"]);
    for next in ["high@a", "two@a", "one@a"] {
        bench.end_first(Outcome::Succeeded);
        assert_eq!(bench.active(), [next]);
    }
    for (minutes, next) in [(29, "high@a"), (1, "low@a")] {
        bench.pass(MINUTE * minutes);
        bench.end_first(Outcome::Succeeded);
        bench.start(&["high"]);
        assert_eq!(bench.active(), [next]);
    }
}

#[test]
fn large_run_keeps_one_node_for_itself_and_leaves_the_other_to_small_ones() {
    let mut bench = fleet(&[2, 2]);
    bench.define("small", json!({}));
    bench.define("large", json!({ "slots": 2 }));
    bench.start(&["small", "small", "large", "small", "small"]);
    assert_eq!(bench.active().len(), 3);
    for _ in 0..2 {
        bench.end_first(Outcome::Succeeded);
        bench.active();
    }
    assert!(bench.active().iter().any(|it| it.starts_with("large")), "{:?}", bench.active());
    bench.define("huge", json!({ "slots": 3 }));
    let why = "it needs 3 slots, but max-runs is at most 2 on its nodes";
    assert_eq!(bench.ask("huge").unwrap_err(), why);
}

#[test]
fn run_for_all_nodes_waits_only_on_the_full_ones_and_fails_on_a_small_one() {
    let mut bench = fleet(&[2, 2, 1]);
    bench.define("own", json!({ "tags": { "host": "a" } }));
    bench.define("all", json!({ "tags": {}, "slots": 2 }));
    bench.start(&["own", "all", "own"]);
    assert_eq!(bench.active(), ["own@a", "all@b"]);
    assert_eq!(bench.state.job(&JobName::new("all").unwrap()).unwrap().error_count, 1);
    assert!(bench.step().orders.is_empty(), "nothing is ordered without its slots");
    bench.end_first(Outcome::Succeeded);
    assert_eq!(bench.active(), ["all@a", "all@b"]);
    bench.pass(MINUTE * 61);
    assert_eq!((bench.active().len(), bench.state.open_count()), (2, 2), "own has failed");
}

#[test]
fn node_wait_begins_anew_for_a_run_that_was_behind_another_while_its_node_was_back() {
    let mut bench = fleet(&[1]);
    bench.define("j", json!({ "node_wait": "12s" }));
    bench.start(&["j"; 3]);
    let session = bench.nodes[0].session;
    for (session, secs, waiting) in [(None, 8, 2), (session, 2, 2), (None, 11, 2), (None, 2, 0)] {
        bench.nodes[0].session = session;
        bench.active();
        bench.pass(Duration::from_secs(secs));
        bench.active();
        assert_eq!(bench.state.waiting().count(), waiting);
    }
}

#[test]
fn late_start_on_a_node_that_is_back_does_not_overtake_a_waiting_workflow() {
    let mut bench = fleet(&[0, 1]);
    let steps = json!([{ "name": "step", "command": "true" }]);
    let tags = json!({ "host": "b:1" });
    bench.define(
        "flow",
        json!({ "steps": steps, "tags": tags, "executor": null, "executor_config": null }),
    );
    bench.define("all", json!({ "tags": { "pool": "x" } }));
    let session = bench.nodes[1].session.take();
    bench.start(&["flow", "all"]);
    assert_eq!(bench.active(), ["all@a"]);
    bench.nodes[1].session = session;
    assert_eq!(bench.active(), ["all@a", "flow@b"]);
}

#[test]
fn run_without_room_is_missed_after_its_grace_and_not_after_its_node_wait() {
    let mut bench = fleet(&[1]);
    bench.define("j", json!({ "node_wait": "1s", "misfire_grace": "10m" }));
    bench.start(&["j"; 4]);
    for (minutes, open) in [(0, 4), (9, 4), (2, 1)] {
        bench.pass(MINUTE * minutes);
        bench.active();
        assert_eq!(bench.state.open_count(), open);
    }
}

#[test]
fn lost_execution_that_still_runs_keeps_its_slot() {
    let mut bench = fleet(&[1]);
    bench.define("j", json!({}));
    bench.start(&["j", "j"]);
    let execution = bench.state.assigned().next().unwrap().id;
    bench.end_first(Outcome::Lost);
    bench.change(Command::Started { execution, at: bench.now.wall });
    assert!(bench.active().is_empty());
    bench.change(Command::Finished { execution, result: lost("") });
    assert_eq!(bench.active(), ["j@a"]);
}

#[test]
fn preferred_and_last_nodes_come_first_while_they_have_room() {
    let mut bench = fleet(&[9, 9, 1]);
    bench.define("p", json!({ "prefer": { "host": "c" } }));
    bench.define("s", json!({ "prefer": { "host": "c" }, "sticky": true }));
    bench.start(&["p", "s"]);
    let first = bench.active();
    assert!(first[0] == "p@c" && first[1] != "s@c", "{first:?}");
    bench.end_first(Outcome::Succeeded);
    bench.end_first(Outcome::Succeeded);
    bench.start(&["s"; 3]);
    assert_eq!(bench.active(), [&*first[1]; 3]);
}

#[test]
fn drained_node_gets_nothing_until_its_drain_ends() {
    let mut bench = fleet(&[0]);
    bench.define("j", json!({}));
    let decided_before = bench.ask("j").unwrap();
    let drain = NodeChange::Drain { lasts: Some(MINUTE), reason: String::new() };
    bench.change(Command::Node(bench.nodes[0].name.clone(), drain));
    bench.change(Command::Claim(vec![decided_before]));
    assert_eq!(bench.ask("j").unwrap_err(), "no node can start it: a is drained");
    for (secs, active) in [(59, 0), (1, 1)] {
        bench.pass(Duration::from_secs(secs));
        bench.change(Command::Nodes(Box::default()));
        assert_eq!(bench.active().len(), active);
    }
}

#[test]
fn node_is_avoided_after_three_different_jobs_in_a_row_have_failed_to_start() {
    let mut bench = fleet(&[9, 1]);
    let mut avoided = Vec::new();
    for (job, starts) in [("p", 0), ("q", 0), ("r", 1), ("p", 0), ("p", 0), ("q", 0), ("r", 0)] {
        assert!(avoided.is_empty());
        bench.define(job, json!({}));
        bench.start(&[job]);
        let execution = bench.step().orders[0].1.spec.execution;
        let progress = match starts {
            0 => Progress::Finished(RunResult::new(Outcome::Failed, "no mount".to_owned())),
            _ => Progress::Started(bench.now.wall),
        };
        let report = Report { execution, progress };
        avoided.extend(bench.leader.watch_start(&bench.state, &report, &bench.nodes));
        bench.end_first(Outcome::Failed);
    }
    bench.change(Command::Nodes(Box::new(avoided.remove(0))));
    bench.define("own", json!({ "tags": { "host": "a:1" } }));
    bench.start(&["p", "p", "own"]);
    assert_eq!(bench.active(), ["p@b", "own@a"]);
}

#[test]
fn job_is_paused_after_failures_in_a_row_with_one_notification() {
    let mut bench = fleet(&[0]);
    let (on, channel) = (vec![Occasion::Paused], "webhook".to_owned());
    let (jobs, labels, settings, gap) = Default::default();
    let rule =
        Some(Arc::new(Notify { on, jobs, labels, channel, settings, gap, after_failures: None }));
    bench.change(Command::Rule(ClusterRule::Notify { name: "r".to_owned(), rule }));
    bench.define("j", json!({ "pause_after_failures": 2 }));
    bench.start(&["j"; 6]);
    let mut paused_after = |outcome| {
        bench.end_first(outcome);
        (bench.state.pauses().len(), bench.state.outlet("r").unwrap().waiting.len())
    };
    let (good, bad) = (Outcome::Succeeded, Outcome::Failed);
    let seen = [bad, good, bad, bad, bad, bad].map(&mut paused_after);
    assert_eq!(seen, [(0, 0), (0, 0), (0, 0), (1, 1), (1, 1), (1, 1)]);
    let scope = Scope::Job(JobName::new("j").unwrap());
    bench.change(Command::Rule(ClusterRule::Resume { scope }));
    bench.start(&["j"]);
    bench.end_first(bad);
    assert!(bench.state.pauses().is_empty(), "the count begins anew");
}

#[test]
fn acknowledgement_holds_through_further_failures_until_the_job_recovers() {
    let mut bench = fleet(&[0]);
    let job = JobName::new("j").unwrap();
    bench.define("j", json!({}));
    bench.start(&["j"; 3]);
    bench.end_first(Outcome::Failed);
    let (jobs, problem, note) = (vec![job.clone()], "failed".to_owned(), Some(String::new()));
    bench.change(Command::Acknowledge(Box::new(changed!(
        Acknowledge::default(),
        jobs = jobs,
        problem = problem,
        note = note
    ))));
    for (outcome, holds) in [(Outcome::Failed, true), (Outcome::Succeeded, false)] {
        bench.end_first(outcome);
        let note = |at| bench.state.acknowledgement(Some(&job), "failed", at).is_some();
        assert_eq!((note(bench.now.wall), note(bench.now.wall + MINUTE * 1_440)), (holds, false));
    }
}

#[test]
fn of_jobs_that_are_due_together_the_highest_priority_gets_the_slot() {
    let mut bench = fleet(&[1]);
    for (job, priority) in [("a", 0), ("b", 3), ("c", 1)] {
        bench.define(job, json!({}));
        let mut spec = JobSpec::clone(&bench.state.job(&JobName::new(job).unwrap()).unwrap().spec);
        spec.set_rules(crate::model::options::Rules { priority, ..Default::default() });
        bench.put_with("@every 10s", |_| JobSpec { schedule: "@every 10s".into(), ..spec });
    }
    bench.pass(Duration::from_secs(10));
    bench.claim();
    assert_eq!(bench.active(), ["b@a"]);
}

#[test]
fn execution_that_waits_on_its_node_starts_neither_in_a_pause_nor_after_it_was_given_up() {
    let mut bench = fleet(&[1]);
    bench.define("all", json!({ "tags": {} }));
    bench.start(&["all", "all"]);
    let scope = Scope::Job(JobName::new("all").unwrap());
    let pause =
        ClusterRule::Pause { scope: scope.clone(), reason: String::new(), allows_edits: true };
    bench.change(Command::Rule(pause));
    bench.end_first(Outcome::Succeeded);
    assert!(bench.active().is_empty());
    bench.pass(MINUTE * 61);
    let lost = bench.step().lost;
    bench.change(Command::Rule(ClusterRule::Resume { scope }));
    let placements = bench.step().placements;
    assert_eq!((placements.len(), lost.len()), (1, 1));
    bench.change(Command::Place(placements));
    assert!(bench.step().orders.is_empty());
}

#[test]
fn execution_that_a_pause_holds_on_its_node_does_not_start_as_a_retry() {
    let steps = json!([{ "name": "s", "executor_config": { "command": "true" } }]);
    let workflow = json!({ "executor": "steps", "executor_config": null, "steps": steps });
    for (mut job, is_lost) in [(json!({}), false), (json!({}), true), (workflow, false)] {
        let mut bench = fleet(&[1]);
        (job["tags"], job["retries"]) = (json!({ "pool": "x" }), json!(1));
        bench.define("all", job);
        bench.start(&["all", "all"]);
        assert_eq!(bench.active(), ["all@a"]);
        let (scope, reason) = (Scope::Cluster, String::new());
        bench.change(Command::Rule(ClusterRule::Pause { scope, reason, allows_edits: true }));
        bench.end_first(Outcome::Succeeded);
        bench.pass(MINUTE * 61);
        let (execution, result) = bench.step().lost.remove(0);
        assert!(result.reason.contains("paused"), "{}", result.reason);
        let result = if is_lost { lost("its node is silent") } else { result };
        bench.change(Command::Finished { execution, result });
        assert_eq!(bench.state.open_count(), 0);
    }
}

#[test]
fn retry_gets_free_slots_after_an_outage_beyond_its_grace() {
    let mut bench = fleet(&[1]);
    bench.define("all", json!({ "tags": {}, "retries": 1 }));
    bench.start(&["all"]);
    bench.end_first(Outcome::Failed);
    bench.pass(MINUTE * 61);
    assert_eq!(bench.active(), ["all@a"]);
}

/// Returns a cluster whose only slot is taken, with a run of `j` that was due `late` seconds ago.
/// It is due at second 1,010.
fn scheduled_run_waits(level: Level, more: &Value, late: u64) -> Bench {
    let mut bench = fleet(&[1]);
    let described = bench.state.known_nodes().map(|it| Arc::clone(&it.profile)).collect();
    bench.state = State::default();
    bench.change(Command::Raise { level, by: String::new() });
    bench.change(Command::Nodes(Box::new(changed!(NodeNews::default(), described = described))));
    bench.change(Command::Rule(ClusterRule::Limit { label: "db".to_owned(), max: Some(1) }));
    bench.define("busy", json!({ "metadata": { "db": "1" } }));
    bench.start(&["busy"]);
    bench.define("j", more.clone());
    let spec = JobSpec::clone(&bench.state.jobs().last().unwrap().spec);
    bench.change(Command::DeleteJob { name: spec.name.clone() });
    let schedule = more["schedule"].as_str().unwrap_or("@at 1970-01-01T00:16:50Z");
    bench.put_with(schedule, |it| JobSpec { schedule: it.schedule, ..spec });
    bench.pass(Duration::from_secs(10 + late));
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_010)]);
    bench
}

/// Returns the options of jobs that wait for a slot, on their node, and for a limit.
fn kinds_of_waits(option: &str, value: &str) -> [Value; 3] {
    [("tags", one_node()), ("tags", json!({})), ("metadata", json!({ "db": "1" }))]
        .map(|(field, it)| json!({ field: it, option: value }))
}

#[test]
fn scheduled_run_has_one_deadline_from_its_scheduled_time_whatever_it_waits_for() {
    for (level, option, value, last_second) in [
        (Level::KNOWN, "misfire", "none", 5),
        (Level::KNOWN, "schedule", "@after 1970-01-01T00:16:50Z <PT1M", 60),
        (Level::KNOWN, "schedule", "@after 1970-01-01T00:16:50Z <PT2H", 7_200),
        (Level::KNOWN, "misfire_grace", "30s", 30),
        (Level(9), "misfire", "none", 3_603),
    ] {
        for job in kinds_of_waits(option, value) {
            let mut bench = scheduled_run_waits(level, &job, 3);
            for (secs, open) in [(last_second - 3, 2), (1, 1)] {
                bench.pass(Duration::from_secs(secs));
                bench.active();
                assert_eq!(bench.state.open_count(), open, "{job} at level {level}");
            }
        }
    }
}

#[test]
fn scheduled_run_does_not_start_after_its_deadline_although_there_is_room_by_then() {
    for job in kinds_of_waits("misfire", "none") {
        for (secs, starts) in [(5, true), (6, false)] {
            let mut bench = scheduled_run_waits(Level::KNOWN, &job, 0);
            bench.pass(Duration::from_secs(secs));
            bench.end_first(Outcome::Succeeded);
            let placements = bench.step().placements;
            assert_eq!(placements.iter().any(|it| !it.targets.is_empty()), starts, "{job}");
        }
    }
}

#[test]
fn mark_as_done_does_not_extend_the_deadline_of_a_scheduled_run() {
    let job = json!({ "misfire": "none", "concurrency": "queue" });
    let mut bench = scheduled_run_waits(Level::KNOWN, &job, 3);
    let job = bench.state.jobs().last().unwrap();
    let (time, mark) = (Wall::from_secs(900), Mark::new("ann".to_owned(), "by hand".to_owned()));
    let request = changed!(RunRequest::default(), time = Some(time), mark = Some(mark));
    let mark = MarkDone {
        job: job.spec.name.clone(),
        revision: job.revision,
        request: Arc::new(request),
        decided: Vec::new(),
        results: Default::default(),
        read_at: bench.state.applied().unwrap(),
    };
    bench.change(Command::Run(Box::new(RunCommand::MarkDone(mark))));
    bench.pass(Duration::from_secs(3));
    bench.active();
    assert_eq!(bench.state.waiting().count(), 0);
}

#[test]
fn manual_run_outlasts_misfire_none_and_does_not_hide_a_scheduled_run_behind_it() {
    let job = json!({ "misfire": "none", "schedule": "@every 10s" });
    let mut bench = scheduled_run_waits(Level::KNOWN, &job, 0);
    bench.start(&["j"]);
    bench.pass(Duration::from_secs(10));
    bench.claim();
    assert_eq!(bench.state.waiting().count(), 3);
    bench.leader.on_placed();
    bench.pass(Duration::from_secs(6));
    bench.active();
    assert_eq!(Vec::from_iter(bench.state.waiting().map(|it| it.trigger)), [Trigger::Manual]);
}

#[test]
fn replacement_outlasts_misfire_none_while_the_cancelled_run_ends() {
    let mut bench = fleet(&[0]);
    bench.define("j", json!({ "misfire": "none", "concurrency": "replace" }));
    let spec = JobSpec::clone(&bench.state.jobs().last().unwrap().spec);
    bench.put_with("@every 10s", |it| JobSpec { schedule: it.schedule, ..spec });
    for _ in 0..2 {
        bench.pass(Duration::from_secs(10));
        bench.claim();
    }
    bench.pass(Duration::from_secs(8));
    bench.active();
    assert_eq!(bench.state.waiting().count(), 1);
    bench.end_first(Outcome::Failed);
    assert!(bench.step().placements.iter().any(|it| !it.targets.is_empty()));
}
