//! Tests of nodes that are away and come back, with their real journals.

use serde_json::{Value, json};

use super::*;
use crate::codec::{decode, encode};
use crate::dispatch::agent::{Agent, Effect};
use crate::history::change::Change;
use crate::model::access::AccessChange;
use crate::model::execution::Execution;
use crate::model::json::parse_job;
use crate::model::nodes::{NodeChange, NodeNews, NodeProfile};
use crate::model::run_status::JobStatus;
use crate::model::teams::Team;
use crate::state::admission::Reason;
use crate::state::command::ClusterRule;

/// The id of the node `b`.
const B: NodeId = NodeId(2);

/// The nodes `a` and `b`, of which `b` comes and goes.
struct World {
    bench: Bench,
    history: BTreeMap<ExecutionId, Arc<Execution>>,
    /// The executions that `b` has launched.
    launched: Vec<ExecutionId>,
    hangs_on_a: bool,
}

impl World {
    fn new(job: &Value) -> Self {
        let bench = Bench::new(&[("a", &[("host", "a")]), ("b", &[("host", "b")])]);
        let profile = |it: &NodeView| {
            Arc::new(changed!(NodeProfile::new(it.name.clone(), it.id), tags = it.tags.clone()))
        };
        let described = bench.nodes.iter().map(profile).collect();
        let (history, launched) = Default::default();
        let mut world = Self { bench, history, launched, hangs_on_a: false };
        world.apply(Command::Nodes(Box::new(changed!(NodeNews::default(), described = described))));
        let mut all = json!({ "name": "job", "schedule": "@manually", "executor": "shell" });
        all.as_object_mut().unwrap().extend(job.as_object().unwrap().clone());
        if job["steps"].is_null() {
            all["executor_config"] = json!({ "command": "true" });
        } else {
            all.as_object_mut().unwrap().remove("executor");
        }
        let spec = parse_job(all.to_string().as_bytes(), &|_| Ok(())).unwrap();
        world.bench.put_with("", |_| spec);
        world
    }

    fn apply(&mut self, command: Command) -> Applied {
        let (applied, changes) = self.bench.append(command);
        for change in changes {
            if let Change::Put(execution) = change {
                self.history.insert(execution.id, execution);
            }
        }
        let state = &self.bench.state;
        state.check().unwrap();
        assert_eq!(decode::<State>("state", &encode(state)).unwrap(), *state);
        applied
    }

    fn run(&mut self) {
        let Bench { leader, state, nodes, now, .. } = &mut self.bench;
        let claim = leader.claim_manual_in(state, now.wall, state.jobs().next().unwrap(), nodes);
        self.apply(Command::Claim(vec![claim.unwrap()]));
    }

    fn set_away(&mut self, is_away: bool) {
        self.bench.nodes[1].session = (!is_away).then_some(SessionId(self.bench.index().0 + 10));
    }

    /// Lets some seconds pass, and carries out all that the leader and the nodes do then.
    fn after(&mut self, secs: u64) {
        self.bench.pass(Duration::from_secs(secs));
        for _ in 0..6 {
            self.lead();
            self.run_agents();
        }
    }

    fn lead(&mut self) {
        let step = self.bench.step();
        for command in self.bench.carry_out(step).unwrap_or_default() {
            self.apply(command);
        }
    }

    /// Runs both agents. Reports arrive also from a node that is away.
    fn run_agents(&mut self) {
        while let effects = self.bench.run_agents()
            && !effects.is_empty()
        {
            for (node, effect) in effects {
                if let Effect::Launch(spec) = effect {
                    match node {
                        B => self.launched.push(spec.execution),
                        _ if self.hangs_on_a => {}
                        // What runs on `a` succeeds at once.
                        _ => self.bench.end_process(node, spec.execution, success()),
                    }
                } else if let Effect::Report(report) = effect
                    && let Some(command) = self.bench.on_report(node, report)
                {
                    self.apply(command);
                }
            }
        }
    }

    /// Takes `b` away until its executions are lost.
    fn lose(&mut self) {
        self.set_away(true);
        self.after(0);
        self.after(60);
    }

    fn come_back(&mut self) {
        self.set_away(false);
        self.after(0);
    }

    fn finish_last(&mut self) {
        self.bench.end_process(B, *self.launched.last().unwrap(), success());
        self.after(0);
    }

    fn outcomes_on_b(&self) -> Vec<Outcome> {
        let own = self.history.values().filter(|it| it.node.iter().any(|it| it.id == NodeId(2)));
        own.map(|it| it.outcome).collect()
    }
}

fn success() -> RunResult {
    RunResult::new(Outcome::Succeeded, String::new())
}

/// Returns a job in plain form, and as a workflow.
fn both_forms(job: Value) -> [World; 2] {
    let mut workflow = job.clone();
    workflow["steps"] = json!([{ "name": "step", "executor_config": { "command": "true" } }]);
    [job, workflow].map(|it| World::new(&it))
}

#[test]
fn time_that_has_waited_for_the_node_does_not_start_beside_its_lost_run() {
    for policy in ["forbid", "queue", "replace"] {
        let job =
            json!({ "schedule": "@every 100s", "tags": { "host": "b" }, "concurrency": policy });
        for mut world in both_forms(job) {
            world.after(100);
            world.lose();
            world.after(40);
            world.come_back();
            assert_eq!(world.bench.agents[&B].running().count(), 1, "{policy}");
        }
    }
}

#[test]
fn replaced_run_is_also_ended_on_a_node_that_was_away() {
    for mut world in both_forms(json!({ "concurrency": "replace", "retries": 1 })) {
        world.run();
        world.after(0);
        world.lose();
        world.run();
        world.after(0);
        world.come_back();
        assert_eq!(world.history[&world.launched[0]].outcome, Outcome::Cancelled);
    }
}

#[test]
fn found_execution_counts_for_limits_and_quotas_until_it_is_lost_again_or_ends() {
    for mut world in both_forms(json!({ "tags": { "host": "b" }, "metadata": { "db": "" } })) {
        world.apply(Command::Rule(ClusterRule::Limit { label: "db".into(), max: Some(1) }));
        world.run();
        world.after(0);
        let team = Some(changed!(Team::default(), prefixes = vec!["job".into()]).into());
        world.apply(Command::Access(AccessChange::SetTeam { name: "web".into(), team }));
        let used = |World { bench: Bench { state, now, .. }, .. }: &World| {
            let limit = state.limits().iter().next().unwrap().2;
            [limit, state.usage("web", now.wall).runs, state.slots_in_use(NodeId(2))]
        };
        for _ in 0..2 {
            world.lose();
            assert_eq!(used(&world), [0; 3]);
            world.come_back();
            assert_eq!(used(&world), [1; 3]);
        }
        world.finish_last();
        assert_eq!((used(&world), world.outcomes_on_b()), ([0; 3], vec![Outcome::Succeeded]));
    }
}

#[test]
fn lost_execution_is_listed_and_cancelled_without_its_job_or_history() {
    let name = JobName::new("job").unwrap();
    for change in [Command::DeleteJob { name: name.clone() }, Command::ForgetRuns { name }] {
        for mut world in both_forms(json!({ "tags": { "host": "b" } })) {
            world.run();
            world.after(0);
            world.lose();
            world.apply(change.clone());
            world.come_back();
            let execution = world.bench.state.live().next().unwrap().id;
            world.apply(Command::Cancel { execution, reason: "by hand".into() });
            world.after(0);
            assert_eq!(
                (world.bench.agents[&B].running().count(), world.bench.state.live().count()),
                (0, 0)
            );
        }
    }
}

#[test]
fn cancel_while_the_node_is_away_ends_the_process_and_its_retry() {
    let mut world = World::new(&json!({ "tags": { "host": "b" }, "retries": 1 }));
    world.run();
    world.after(0);
    world.lose();
    world.apply(Command::Cancel { execution: world.launched[0], reason: "by hand".into() });
    world.come_back();
    world.after(20);
    assert_eq!((world.outcomes_on_b(), world.launched.len()), (vec![Outcome::Cancelled], 1));
}

#[test]
fn lost_execution_that_never_started_follows_the_misfire_policy() {
    for (mut job, outcome) in [
        (json!({}), Outcome::Succeeded),
        (json!({ "retries": 1, "retry_lost": false }), Outcome::Succeeded),
        (json!({ "misfire": "none" }), Outcome::Missed),
        (json!({ "misfire_grace": "59s" }), Outcome::Missed),
        (json!({ "retries": 1 }), Outcome::Failed),
    ] {
        (job["schedule"], job["tags"]) = (json!("@every 100s"), json!({ "host": "b" }));
        let mut world = World::new(&job);
        world.bench.pass(Duration::from_secs(100));
        world.bench.claim();
        world.lose();
        assert_eq!(world.outcomes_on_b(), [Outcome::Lost]);
        world.come_back();
        if !world.launched.is_empty() {
            world.finish_last();
        }
        assert_eq!(world.outcomes_on_b(), [outcome], "{job}");
    }
}

/// Returns a new leader with a due run for two nodes. `b` has been back for long, but one of its
/// lost executions still waits for its turn.
fn after_election() -> World {
    let mut world =
        World::new(&json!({ "schedule": "@every 100s", "tags": { "role": "dkron:2" } }));
    for _ in 0..2 {
        world.bench.pass(Duration::from_secs(100));
        world.bench.claim();
    }
    world.lose();
    world.come_back();
    assert_eq!((world.outcomes_on_b().len(), world.launched.len()), (2, 1));
    let booted = world.bench.now.mono;
    world.bench.pass(Duration::from_secs(40));
    world.bench.leader = Leader::new(Term(4), world.bench.now, booted, Patience::default(), 7);
    world
}

#[test]
fn new_leader_leaves_out_no_node_that_it_has_to_ask_again() {
    let mut world = after_election();
    world.after(0);
    assert_eq!(world.launched.len(), 2);
}

#[test]
fn new_leader_waits_one_second_for_that_answer() {
    let mut world = after_election();
    for (millis, runs) in [(999, 0), (1, 1)] {
        world.bench.pass(Duration::from_millis(millis));
        let claims = [world.bench.claim(), world.bench.claim()].into_iter().flatten();
        assert_eq!(claims.filter(|it| matches!(it.plan, Plan::Run(_))).count(), runs);
    }
}

#[test]
fn retry_stays_on_a_node_that_a_new_leader_has_to_ask_again() {
    let mut world = World::new(&json!({ "tags": { "role": "dkron:2" }, "retries": 1 }));
    world.run();
    world.after(0);
    // The order of a second run has not reached the node.
    world.run();
    let execution = world.bench.state.open().last().unwrap().id;
    let result = lost(&Reason::Silence(Duration::from_secs(60)).to_string());
    world.apply(Command::Finished { execution, result });
    let result = RunResult::new(Outcome::Failed, String::new());
    world.apply(Command::Finished { execution: world.launched[0], result });
    let booted = world.bench.now.mono;
    world.bench.pass(Duration::from_secs(40));
    world.bench.leader = Leader::new(Term(4), world.bench.now, booted, Patience::default(), 7);
    world.hangs_on_a = true;
    world.after(0);
    let retry = world.bench.state.open().find(|it| it.course.after == Some(world.launched[0]));
    assert_eq!(retry.unwrap().node.as_ref().map(|it| it.id), Some(NodeId(2)));
}

#[test]
fn late_start_in_an_active_run_waits_for_a_limit_that_its_job_has_got_since() {
    let limit = |max| Command::Rule(ClusterRule::Limit { label: "db".into(), max: Some(max) });
    let mut world = World::new(&json!({}));
    world.hangs_on_a = true;
    world.apply(limit(1));
    world.run();
    world.lose();
    let mut spec = JobSpec::clone(&world.bench.state.jobs().next().unwrap().spec);
    spec.metadata = StringMap::from([("db".into(), String::new())]);
    world.bench.put_with("", |_| spec.clone());
    spec.tags = StringMap::from([("host".into(), "a".into())]);
    world.bench.put_with("", |_| JobSpec { name: JobName::new("another").unwrap(), ..spec });
    world.run();
    world.come_back();
    assert_eq!(world.launched, []);
    world.apply(limit(2));
    world.after(1);
    assert_eq!(world.launched.len(), 1);
}

#[test]
fn children_follow_a_late_start_but_no_late_result_behind_a_later_run() {
    let (on_b, on_both) = (json!({ "host": "b" }), json!({}));
    for (has_started, is_late_on_a, tags) in [
        (false, false, &on_b),
        (true, false, &on_b),
        (false, false, &on_both),
        (true, false, &on_both),
        (true, true, &on_both),
    ] {
        let mut world = World::new(&json!({ "tags": tags }));
        let child = json!({ "name": "next", "parent_job": "job", "tags": { "host": "a" },
            "schedule": "@manually", "executor": "shell",
            "executor_config": { "command": "true" } });
        let child = parse_job(child.to_string().as_bytes(), &|_| Ok(())).unwrap();
        world.bench.put_with("", |_| child);
        world.run();
        let session = world.bench.nodes[0].session;
        world.bench.nodes[0].session.take_if(|_| is_late_on_a);
        if has_started {
            world.after(0);
        }
        world.lose();
        world.bench.nodes[0].session = session;
        world.after(0);
        let parent = world.bench.state.jobs().next().unwrap();
        let mut later = JobSpec::clone(&parent.spec);
        let (lost, own) = (parent.last_group.unwrap().id, later.clone());
        later.tags = world.bench.nodes[0].tags.clone().into();
        world.bench.put_with("", |_| later);
        world.run();
        world.after(0);
        world.after(1);
        world.bench.put_with("", |_| own);
        world.come_back();
        world.finish_last();
        world.after(1);
        let children = world.history.values().filter(|it| it.course.after == Some(lost));
        let outcomes: Vec<_> = children.map(|it| it.outcome).collect();
        let expected = [Outcome::Skipped, Outcome::Succeeded];
        assert_eq!(outcomes, expected[..2 - usize::from(has_started && !is_late_on_a)], "{tags}");
        assert!(world.history.values().all(|it| it.course.ended_run.is_none()));
    }
}

#[test]
fn retry_of_a_lost_execution_stops_counting_node_wait_when_its_node_is_back() {
    for is_back in [true, false] {
        let job = json!({ "retries": 1, "node_wait": "8s", "tags": { "host": "b" } });
        for mut world in both_forms(job) {
            world.run();
            world.after(0);
            world.lose();
            world.after(2);
            let result = lost("its node stopped while it ran");
            world.bench.end_process(B, world.launched[0], result);
            world.set_away(!is_back);
            (0..20).for_each(|_| world.after(1));
            world.come_back();
            (0..12).for_each(|_| world.after(1));
            let reasons: Vec<_> = world.history.values().map(|it| &it.reason).collect();
            assert_eq!(world.launched.len(), 1 + usize::from(is_back), "{reasons:?}");
        }
    }
}

#[test]
fn execution_whose_result_its_node_has_lost_does_not_start_again() {
    let mut world = World::new(&json!({ "tags": { "host": "b" } }));
    world.run();
    world.lose();
    let execution = *world.history.keys().next().unwrap();
    world.apply(Command::Finished { execution, result: lost("its node stopped while it ran") });
    world.come_back();
    assert_eq!((world.outcomes_on_b(), world.launched.len()), (vec![Outcome::Lost], 0));
}

#[test]
fn running_execution_is_lost_if_its_node_returns_with_an_older_journal() {
    let mut world = World::new(&json!({ "tags": { "host": "b" } }));
    world.run();
    world.after(0);
    world.bench.agents.insert(B, Agent::default());
    world.set_away(false);
    // The first inquiry, or its answer, is lost.
    world.bench.step();
    world.after(5);
    assert_eq!((world.outcomes_on_b(), world.launched.len()), (vec![Outcome::Lost], 1));
}

#[test]
fn execution_on_a_stalled_disk_is_lost_only_when_it_is_no_longer_reported() {
    let mut world = World::new(&json!({ "tags": { "host": "b" } }));
    world.run();
    world.after(0);
    world.set_away(true);
    for _ in 0..4 {
        world.bench.leader.on_heard(world.bench.now.mono, world.launched[0]);
        world.after(59);
    }
    assert_eq!(world.outcomes_on_b(), []);
    world.after(1);
    assert_eq!(world.outcomes_on_b(), [Outcome::Lost]);
}

#[test]
fn order_that_waits_for_the_disk_is_withdrawn_by_its_node() {
    let mut world = World::new(&json!({ "tags": { "host": "b" } }));
    world.run();
    world.lead();
    let b = &mut world.bench.nodes[1];
    b.audience = Audience::new(&Default::default(), &b.name, None, false);
    world.bench.pass(ORDER_REPEAT);
    world.lead();
    assert_eq!(world.outcomes_on_b(), []);
    world.after(0);
    assert_eq!((world.outcomes_on_b(), world.launched.len()), (vec![Outcome::Failed], 0));
}

#[test]
fn node_that_is_back_makes_up_for_its_runs_one_after_the_other() {
    use Outcome::{Skipped, Succeeded};
    for (mut job, outcomes) in [
        (json!({}), [Succeeded; 3]),
        (json!({ "misfire_max": 2 }), [Skipped, Succeeded, Succeeded]),
        (json!({ "misfire": "latest" }), [Skipped, Skipped, Succeeded]),
        (json!({ "concurrency": "forbid" }), [Skipped, Skipped, Succeeded]),
        (json!({ "node_wait": "15s" }), [Skipped, Succeeded, Succeeded]),
    ] {
        (job["schedule"], job["tags"]) = (json!("@every 10s"), json!({ "role": "cronclave" }));
        for mut world in both_forms(job.clone()) {
            world.set_away(true);
            (0..3).for_each(|_| world.after(10));
            world.come_back();
            for _ in outcomes.iter().filter(|it| **it == Succeeded) {
                assert_eq!(world.bench.agents[&B].running().count(), 1, "{job}");
                world.finish_last();
            }
            assert_eq!(world.outcomes_on_b(), outcomes, "{job}");
            assert_eq!(world.bench.job().error_count, 0);
        }
    }
}

#[test]
fn node_that_stays_away_is_left_out_and_fails_nothing() {
    for mut world in both_forms(json!({ "tags": { "role": "cronclave" } })) {
        world.set_away(true);
        world.run();
        world.lose();
        assert_eq!(world.outcomes_on_b(), [Outcome::Skipped]);
        let name = world.bench.nodes[1].name.clone();
        let gone = vec![(name.clone(), world.bench.now.wall)];
        world.apply(Command::Nodes(Box::new(changed!(NodeNews::default(), gone = gone))));
        // The second run names it too, and the third does not, because it is forgotten.
        for _ in 0..2 {
            world.run();
            world.after(0);
            let runs = world.history.values().filter(|it| it.course.step.is_none());
            assert_eq!(runs.flat_map(|it| it.left_out()).count(), 2);
            assert_eq!(
                (world.bench.job().status, world.bench.state.open_count()),
                (JobStatus::Success, 0)
            );
            world.apply(Command::Node(name.clone(), NodeChange::Forget));
        }
    }
}

#[test]
fn node_that_leaves_while_a_run_waits_for_it_is_not_named_as_left_out() {
    for mut world in both_forms(json!({ "tags": { "role": "cronclave" } })) {
        world.set_away(true);
        world.run();
        world.after(0);
        world.apply(Command::Node(world.bench.nodes[1].name.clone(), NodeChange::Forget));
        world.after(1);
        assert_eq!(world.outcomes_on_b(), [Outcome::Skipped]);
        assert_eq!(world.history.values().flat_map(|it| it.left_out()).count(), 0);
    }
}

#[test]
fn time_in_the_queue_does_not_shorten_the_wait_for_a_node() {
    let tags = json!({ "role": "cronclave" });
    let job = json!({ "tags": tags, "concurrency": "queue", "misfire_grace": "20s" });
    for mut world in both_forms(job) {
        world.run();
        world.after(0);
        world.run();
        world.after(15);
        world.bench.end_process(B, world.launched[0], success());
        world.run_agents();
        world.set_away(true);
        world.after(0);
        world.after(10);
        world.come_back();
        assert_eq!(world.launched.len(), 2, "{}", world.bench.job().spec.executor);
    }
}

#[test]
fn late_run_in_turns_waits_for_a_node_from_its_own_start() {
    let tags = json!({ "role": "cronclave" });
    let job = json!({ "schedule": "@every 100s", "tags": tags, "misfire_grace": "20s" });
    let step = json!({ "name": "step", "at_once": 1, "executor_config": { "command": "true" } });
    for (field, value) in [("at_once", json!(1)), ("steps", json!([step]))] {
        let mut job = job.clone();
        job[field] = value;
        let mut world = World::new(&job);
        world.set_away(true);
        world.after(115);
        world.after(10);
        assert!(world.bench.state.open().any(|it| it.awaits_node()), "{field}");
    }
}
