//! Tests of leases and fencing tokens, with the real agents.

mod old_cluster;

use serde_json::{Value, json};

use super::*;
use crate::dispatch::agent::{Agent, Effect, Fact};
use crate::dispatch::launch::LaunchSpec;
use crate::dispatch::lease::TOKEN_VARIABLE;
use crate::dispatch::start_record::StartRecord;
use crate::history::change::Change;
use crate::id::ClusterId;
use crate::model::json::parse_job;
use crate::model::nodes::{NodeNews, NodeProfile};
use crate::model::restrictions::Restrictions;
use crate::state::run_command::RunCommand;

/// The nodes `a` and `b`. What they launch runs for ever.
struct World {
    bench: Bench,
    /// Each launched execution, with its node and the second of its start.
    launched: Vec<(NodeId, i64, LaunchSpec)>,
    /// The reasons of the executions that were lost.
    lost: Vec<String>,
    /// The facts in the journal of `a`.
    facts: Vec<Fact>,
    renewals: usize,
}

fn leased() -> Value {
    json!({
        "name": "job", "lease": "20s", "concurrency": "forbid", "retries": 3,
        "tags": { "role": "work:1" }, "prefer": { "host": "a" },
        "executor": "shell", "executor_config": { "command": "true" },
    })
}

impl World {
    fn new(jobs: &[Value]) -> Self {
        let tags = |host| [("role", "work"), ("host", host)];
        let bench = Bench::new(&[("a", &tags("a")), ("b", &tags("b"))]);
        let (launched, lost, facts, renewals) = Default::default();
        let mut world = Self { bench, launched, lost, facts, renewals };
        for mut job in jobs.iter().cloned() {
            job["schedule"] = json!("@manually");
            let spec = parse_job(job.to_string().as_bytes(), &|_| Ok(())).unwrap();
            world.bench.put_with("", |_| spec);
        }
        world
    }

    fn apply(&mut self, command: Command) {
        for change in self.bench.append(command).1 {
            if let Change::Put(execution) = change
                && execution.outcome == Outcome::Lost
            {
                self.lost.push(execution.reason.clone());
            }
        }
        self.bench.state.check().unwrap();
    }

    fn run(&mut self) {
        let Bench { leader, state, nodes, now, .. } = &mut self.bench;
        let job = state.job(&JobName::new("job").unwrap()).unwrap();
        let claim = leader.claim_manual_in(state, now.wall, job, nodes);
        self.apply(Command::Claim(vec![claim.unwrap()]));
        self.settle();
    }

    fn after(&mut self, secs: u64) {
        for _ in 0..secs {
            self.bench.pass(Duration::from_secs(1));
            let now = self.bench.now.mono;
            self.bench.agents.values_mut().for_each(|it| it.on_timeout(now));
            self.settle();
        }
    }

    fn settle(&mut self) {
        for _ in 0..6 {
            self.run_agents();
            let step = self.bench.step();
            for command in self.bench.carry_out(step).unwrap_or_default() {
                self.apply(command);
            }
        }
    }

    fn run_agents(&mut self) {
        for (node, effect) in self.bench.run_agents() {
            let is_heard = self.bench.nodes.iter().any(|it| it.id == node && it.session.is_some());
            if let Effect::Launch(spec) = effect {
                self.launched.push((node, self.bench.now.wall.as_secs(), spec));
            } else if let Effect::Renew(..) = effect {
                self.renewals += 1;
            } else if let (Effect::Persist(fact), NodeId(1)) = (&effect, node) {
                self.facts.push(fact.clone());
            } else if let (Effect::Report(report), true) = (effect, is_heard)
                && let Some(command) = self.bench.on_report(node, report)
            {
                self.apply(command);
            }
        }
    }

    fn starts(&self) -> Vec<(u64, i64)> {
        self.launched.iter().map(|(node, at, _)| (node.0, *at)).collect()
    }

    fn tokens(&self) -> Vec<u64> {
        self.launched.iter().map(|it| it.2.run.variables[TOKEN_VARIABLE].parse().unwrap()).collect()
    }

    /// Cancels the first execution, whose process survives that.
    fn fail_to_cancel(&mut self) -> ExecutionId {
        let execution = self.launched[0].2.execution;
        self.bench.unkillable.insert(execution);
        self.apply(Command::Cancel { execution, reason: "enough".to_owned() });
        self.after(1);
        execution
    }

    fn give_up(&mut self, execution: ExecutionId) {
        self.apply(Command::Run(Box::new(RunCommand::GiveUp(execution, "by hand".to_owned()))));
    }

    fn survivors(&self) -> Vec<&str> {
        self.bench
            .state
            .survivors()
            .flat_map(|it| &it.course.survivor)
            .map(|it| &*it.what)
            .collect()
    }

    fn recover(&mut self) {
        self.apply(Command::Refound { cluster: ClusterId(8), fork: None });
        self.apply(Command::Found { cluster: ClusterId(8) });
        self.bench.elect_leader();
    }
}

#[test]
fn renewals_go_on_through_an_election() {
    let mut world = World::new(&[leased()]);
    world.run();

    world.after(60);
    world.bench.elect_leader();
    world.after(60);
    assert_eq!(world.starts(), [(1, 1_000)]);
    assert!(world.renewals >= 60, "{}", world.renewals);
}

#[test]
fn a_retry_starts_after_the_lease_and_with_a_greater_token() {
    let mut world = World::new(&[leased()]);
    world.run();
    world.after(10);
    world.bench.nodes[0].session = None;
    world.after(25);
    assert_eq!(world.lost, [""; 0]);
    world.after(3);
    assert_eq!(world.lost, ["its node did not answer for 26 s, and its lease has expired"]);
    assert_eq!(world.starts(), [(1, 1_000), (2, 1_037)]);
    assert!(world.tokens().is_sorted_by(|a, b| a < b), "{:?}", world.tokens());
}

#[test]
fn a_new_leader_waits_for_a_whole_lease() {
    let mut world = World::new(&[leased()]);
    world.run();
    world.bench.nodes[0].session = None;
    world.after(20);
    world.bench.elect_leader();
    world.after(25);
    assert_eq!(world.starts(), [(1, 1_000)]);
    world.after(4);
    assert_eq!(world.launched.len(), 2);
}

#[test]
fn a_new_disk_under_the_same_name_does_not_shorten_the_wait() {
    let mut world = World::new(&[leased()]);
    world.run();
    world.bench.nodes[0].id = NodeId(7);
    world.after(25);
    assert_eq!(world.lost, [""; 0]);
    world.after(3);
    assert_eq!(world.lost.len(), 1);
}

#[test]
fn a_cancel_does_not_shorten_the_wait_for_a_run_that_an_older_disk_lacks() {
    let mut world = World::new(&[leased()]);
    world.run();
    let execution = world.launched[0].2.execution;
    world.bench.agents.insert(NodeId(1), Agent::default());
    world.bench.nodes[0].session = Some(SessionId(99));
    world.apply(Command::Cancel { execution, reason: "enough".to_owned() });

    world.after(15);
    assert!(world.bench.state.live_execution(execution).is_some(), "its process may still run");
    world.after(45);
    assert_eq!(world.lost, ["its node has no record of it"]);
}

#[test]
fn a_cancel_does_not_wait_after_a_lost_run_has_turned_up() {
    let mut job = leased();
    (job["lease"], job["retries"]) = (Value::Null, json!(0));
    let mut world = World::new(&[job]);
    world.run();
    let execution = world.launched[0].2.execution;
    world.bench.nodes[0].session = None;
    world.after(70);
    assert_eq!(world.lost.len(), 1);
    world.bench.nodes[0].session = Some(SessionId(99));
    let step = world.bench.step();
    assert_eq!(step.messages.len(), 1, "the node is asked");
    world.apply(Command::Started { execution, at: world.bench.now.wall });

    world.apply(Command::Cancel { execution, reason: "enough".to_owned() });
    world.settle();

    assert!(world.bench.processes.is_empty());
}

#[test]
fn after_a_recovery_a_run_waits_for_the_leases_of_the_lost_cluster() {
    let mut world = World::new(&[leased()]);
    let copy = world.bench.state.clone();
    world.run();
    world.after(10);
    // The server that is left has never heard of the run, so its indexes are used again.
    world.bench.state = copy;
    world.bench.nodes[0].session = None;
    world.recover();
    world.run();
    world.after(30);
    assert_eq!(world.starts(), [(1, 1_000), (2, 1_036)]);
    let [old, new] = world.tokens()[..] else { panic!("there are two") };
    assert!(new > old + 1_000_000, "{old} {new}");
}

#[test]
fn steps_and_called_jobs_have_the_lease_of_their_caller() {
    let config = json!({ "command": "true" });
    let called = json!({ "name": "called", "executor": "shell", "executor_config": config });
    let steps = json!([
        { "name": "own", "executor_config": config },
        { "name": "call", "executor": "job", "executor_config": { "job": "called" } },
    ]);
    let job = json!({ "name": "job", "lease": "20s", "steps": steps });
    let mut world = World::new(&[called, job]);
    world.run();
    world.after(1);
    assert!(world.launched.iter().any(|it| it.2.job.as_str() == "called"));
    for (_, _, spec) in &world.launched {
        assert_eq!(spec.run.lease.map(|it| it.length().as_secs()), Some(20), "{}", spec.job);
    }
}

#[test]
fn a_node_of_an_older_version_gets_no_job_with_a_lease() {
    let mut world = World::new(&[leased()]);
    world.bench.nodes[0].level = Level(10);
    world.run();
    assert_eq!(world.starts(), [(2, 1_000)]);

    let mut everywhere = leased();
    (everywhere["tags"], everywhere["prefer"]) = (json!({}), json!({}));
    let mut world = World::new(&[everywhere]);
    world.bench.nodes[0].level = Level(10);
    world.run();
    world.after(30);
    assert_eq!(world.starts(), [(2, 1_000)]);
}

#[test]
fn an_order_that_no_supervisor_has_seen_starts_late_after_a_crash() {
    for has_started in [false, true] {
        let mut job = leased();
        (job["lease"], job["retries"]) = (json!("0s"), json!(0));
        let mut world = World::new(&[job]);
        let before = world.bench.state.clone();
        world.run();
        // The agent was killed right after the sync, so nobody has heard of a start.
        world.bench.state = before;
        let mut agent = Agent::recover(Default::default(), world.facts.clone());
        let mut record = StartRecord::default();
        if has_started {
            record.add(world.launched[0].2.execution);
        }
        agent.drop_unstarted(&record);
        world.bench.agents.insert(NodeId(1), agent);
        world.bench.elect_leader();
        world.launched.clear();
        world.run();
        let ends = (world.launched.len(), world.lost.len());
        assert_eq!(ends, if has_started { (0, 1) } else { (1, 0) });
    }
}

#[test]
fn a_survivor_keeps_its_place_until_it_is_given_up() {
    for is_silent in [false, true] {
        let mut world = World::new(&[leased()]);
        world.run();
        let execution = world.fail_to_cancel();
        world.bench.elect_leader();
        world.bench.nodes[0].session.take_if(|_| is_silent);
        world.after(100);
        world.run();
        assert_eq!((world.survivors(), world.launched.len()), (vec!["process 7"], 1));
        assert!(world.bench.agents[&NodeId(1)].can_stop());

        world.give_up(execution);
        world.after(30);
        let silent = "its node did not answer for 26 s, and its lease has expired; process 7 may \
                      still be running; by hand";
        assert_eq!(world.lost, [if is_silent { silent } else { "by hand" }]);
        world.run();
        assert_eq!((world.survivors(), world.launched.len()), (vec![], 2));
    }
}

#[test]
fn a_survivor_that_an_older_disk_lacks_keeps_its_place_until_it_is_given_up() {
    let mut world = World::new(&[leased()]);
    world.run();
    let execution = world.fail_to_cancel();
    world.bench.agents.insert(NodeId(1), Agent::default());
    world.bench.nodes[0].session = Some(SessionId(99));
    world.after(100);
    assert_eq!((world.survivors(), world.lost.len()), (vec!["process 7"], 0));

    world.give_up(execution);
    world.after(10);
    assert_eq!(world.lost, ["by hand"]);
}

#[test]
fn a_node_that_is_back_with_a_survivor_holds_up_new_runs() {
    let mut job = leased();
    job["retries"] = json!(0);
    let mut world = World::new(&[job]);
    world.run();
    let execution = world.launched[0].2.execution;
    world.bench.unkillable.insert(execution);
    world.bench.nodes[0].session = None;
    world.after(30);
    assert_eq!(world.lost.len(), 1);

    world.bench.nodes[0].session = Some(SessionId(9));
    world.bench.agents.get_mut(&NodeId(1)).unwrap().on_survivor(execution, "process 7\n");
    world.after(6);
    world.run();
    assert_eq!((world.survivors(), world.launched.len()), (vec!["process 7?"], 1));
    world.give_up(execution);
    world.after(1);
    world.run();
    assert_eq!((world.survivors(), world.launched.len()), (vec![], 2));
}

#[test]
fn a_job_that_comes_back_waits_for_its_execution_with_a_lease() {
    for (lease, starts) in [("20s", 1), ("0s", 2)] {
        let mut job = leased();
        job["lease"] = json!(lease);
        let mut world = World::new(&[job]);
        world.run();
        let spec = Arc::clone(&world.bench.state.jobs().next().unwrap().spec);
        world.apply(Command::DeleteJob { name: spec.name.clone() });
        world.bench.put_with("", |_| JobSpec::clone(&spec));
        world.run();
        world.after(60);
        assert_eq!(world.launched.len(), starts);
        world.bench.nodes[0].session = None;
        world.after(25);
        assert_eq!(world.launched.len(), starts);
        world.after(4);
        assert_eq!(world.launched.len(), 2);
    }
}

/// Returns a job that runs `command` on one node, and a job with a lease that calls it.
fn caller_of(command: &str) -> [Value; 2] {
    let steps =
        json!([{ "name": "call", "executor": "job", "executor_config": { "job": "part" } }]);
    [
        json!({
            "name": "part", "tags": { "role": "work:1" }, "prefer": { "host": "a" },
            "executor": "shell", "executor_config": { "command": command },
        }),
        json!({ "name": "job", "lease": "20s", "steps": steps }),
    ]
}

#[test]
fn a_called_job_goes_to_a_node_that_enforces_the_lease_of_its_caller() {
    let mut world = World::new(&caller_of("true"));
    world.bench.nodes[0].level = Level(10);
    world.run();
    world.after(1);
    assert_eq!(Vec::from_iter(world.starts().iter().map(|it| it.0)), [2]);
}

#[test]
fn warnings_name_the_nodes_that_could_not_stop_a_job() {
    for (command, version, cannot_kill, expected) in [
        ("dump", "0.8.0", true, None),
        ("sudo dump", "0.8.0", false, None),
        ("sudo dump", "0.8.0", true, Some("a may not kill what runs under sudo")),
        ("dump", "0.7.0", false, Some("upgrade that node")),
        ("dump", "0.6.0", false, Some("it cannot run on a")),
    ] {
        let mut world = World::new(&caller_of(command));
        let NodeView { name, id, tags, .. } = world.bench.nodes[0].clone();
        let (mut node, mut rules) = (NodeProfile::new(name, id), Restrictions::default());
        rules.cannot_kill_others = cannot_kill;
        (node.tags, node.restrictions) = (tags, Some(Arc::new(rules)));
        node.tags.insert("version".to_owned(), version.to_owned());
        let mut news = NodeNews::default();
        news.described = vec![Arc::new(node)];
        world.apply(Command::Nodes(Box::new(news)));
        let state = &world.bench.state;
        let mut all =
            Vec::from_iter(state.jobs().flat_map(|it| state.placement_warnings(&it.spec)));
        all.extend(state.unenforced_leases().into_iter().map(|(job, why)| format!("{job}: {why}")));
        // The caller, the called job, and the status.
        assert_eq!(all.len(), if expected.is_some() { 3 } else { 0 }, "{command} {all:?}");
        assert!(all.iter().all(|it| expected.is_some_and(|text| it.contains(text))), "{all:?}");
    }
}
