//! Properties of admission on generated states, in which the holds meet in all possible pairs.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::*;
use crate::dispatch::leader::{Leader, NodeView, Patience, Step};
use crate::id::{SessionId, Term};
use crate::model::access::AccessChange;
use crate::model::execution::Phase;
use crate::model::json::parse_job;
use crate::model::nodes::{NodeChange, NodeNews, NodeProfile};
use crate::model::options::RunOn;
use crate::model::pause_scope::Scope;
use crate::model::teams::Team;
use crate::state::admission::{Admission, AdmissionView, Hold, Reason, ReasonKind};
use crate::state::command::{ClusterRule, Placement};
use crate::state::level::Level;
use crate::time::{Mono, Now};

const JOBS: [&str; 3] = ["plain", "web-job", "web-flow"];
const NODES: [&str; 2] = ["a", "b"];

#[derive(Clone, Default)]
struct World {
    state: State,
    now: Wall,
}

impl World {
    fn apply(&mut self, command: Command) {
        let index = LogIndex(self.state.applied().unwrap_or_default().0 + 1);
        self.state.apply(index, &Stamped { stamp: self.now, id: None, command, by: None });
    }

    fn put(&mut self, spec: JobSpec) {
        let timing = Timing { anchor: self.now, next: None };
        self.apply(Command::PutJob { spec: Arc::new(spec), timing });
    }

    fn set_node(&mut self, node: &str, max_runs: Option<u32>, has_left: bool) {
        let (Target { id, name }, tags) = (target(node), [("pool".into(), "x".into())].into());
        let mut profile = NodeProfile::new(name, id);
        (profile.tags, profile.max_runs, profile.has_left) = (tags, max_runs, has_left);
        let news = changed!(NodeNews::default(), described = vec![Arc::new(profile)]);
        self.apply(Command::Nodes(Box::new(news)));
    }

    fn set_quotas(&mut self, runs: Option<u32>, per_minute: Option<u32>) {
        let mut team = Team::default();
        (team.prefixes, team.account) = (vec!["web-".into()], "web".into());
        (team.quotas.runs, team.quotas.runs_per_minute) = (runs, per_minute);
        let team = Some(Arc::new(team));
        self.apply(Command::Access(AccessChange::SetTeam { name: "web".into(), team }));
    }

    fn define(&mut self, job: &str, rng: &mut StdRng) {
        let mut pick = |all: serde_json::Value| all.as_array().unwrap().choose(rng).cloned();
        let mut it = json!({
            "name": job, "schedule": "@manually", "retries": 3, "metadata": { "db": "1" },
            "concurrency": pick(json!(["allow", "queue", "queue", "forbid", "replace"])),
            "tags": { "pool": pick(json!(["x", "x:1"])) }, "slots": pick(json!([1, 2])),
            "retry_backoff": "20s",
        });
        let config = json!({ "command": "true" });
        if job == "web-flow" {
            it["steps"] = json!([
                { "name": "ask", "executor": "approval" },
                { "name": "a", "executor": "shell", "executor_config": config },
                { "name": "b", "executor": "shell", "executor_config": config,
                  "parents": "a", "same_node_as": "a", "metadata": { "io": "1" } },
            ]);
        } else {
            (it["executor"], it["executor_config"]) = (json!("shell"), config);
            it["at_once"] = pick(json!([1, 2, 2])).unwrap();
        }
        self.put(parse_job(it.to_string().as_bytes(), &|_| Ok(())).unwrap());
    }

    /// Returns what a new leader does, to which all nodes answer that have not left.
    fn lead(&self) -> Step {
        let there = self.state.known_nodes().map(|it| &it.profile).filter(|it| !it.has_left);
        let nodes = there.map(|it| NodeView {
            id: it.id,
            name: it.name.clone(),
            tags: it.tags.clone(),
            session: Some(SessionId(1)),
            disk_full: false,
            stopping: false,
            level: Level::KNOWN,
            audience: it.audience(self.state.teams()),
            limits: self.state.limits_of(&it.name, it.id),
        });
        let now = Now { mono: Mono::from_micros(1 << 30), wall: self.now };
        let mut leader = Leader::new(Term(1), now, Mono::ZERO, Patience::default(), 7);
        leader.step(now, &self.state, &Vec::from_iter(nodes))
    }

    fn change(&mut self, rng: &mut StdRng) {
        let (job, node) = (*JOBS.choose(rng).unwrap(), *NODES.choose(rng).unwrap());
        let (number, coin) =
            (*[None, Some(1), Some(1), Some(2)].choose(rng).unwrap(), rng.random());
        let scopes = [Scope::Cluster, Scope::Label("db".into()), Scope::Job(name(job))];
        // Words of users must not confuse the classifier.
        let (scope, reason) = (scopes.choose(rng).unwrap().clone(), "so: a is drained".to_owned());
        let paused = self.state.pauses().open().next().map(|pause| pause.scope.clone());
        match rng.random_range(0..24) {
            0 | 1 => self.define(job, rng),
            2 => self.set_node(node, number, coin),
            3 => NODES.iter().for_each(|node| self.set_node(node, number, coin)),
            4 if coin => self.set_quotas(number, None),
            4 => self.set_quotas(None, number),
            5 | 6 => {
                let label = if coin { "db" } else { "io" }.to_owned();
                self.apply(Command::Rule(ClusterRule::Limit { label, max: number }));
            }
            7 => self.apply(Command::Rule(match paused {
                Some(scope) => ClusterRule::Resume { scope },
                None => ClusterRule::Pause { scope, reason, allows_edits: true },
            })),
            8 => {
                let drain = NodeChange::Drain { lasts: None, reason };
                let change = if coin { drain } else { NodeChange::Resume };
                self.apply(Command::Node(target(node).name, change));
            }
            9 => self.now = self.now + Duration::from_secs(30),
            10..=14 => {
                let it = self.state.job(&name(job)).unwrap();
                let count = crate::model::node_tags::node_count(&it.spec.tags).unwrap_or(2);
                let plan = if rng.random_ratio(1, 6) { Plan::Force } else { Plan::Run };
                let plan = plan(NODES.sample(rng, count).map(|it| target(it)).collect());
                let (job, revision, trigger) = (name(job), it.revision, Trigger::Manual);
                let claim = Claim { job, revision, trigger, due: self.now, next: None, plan };
                self.apply(Command::Claim(vec![claim]));
            }
            15..=18 => {
                let ordered = self.state.assigned().filter(|it| it.phase() == Phase::Ordered);
                let Some(execution) = ordered.map(|it| it.id).choose(rng) else { return };
                let ends = [Outcome::Succeeded, Outcome::Failed, Outcome::Lost];
                let result = result(*ends.choose(rng).unwrap());
                self.apply(Command::Finished { execution, result });
                if coin {
                    self.apply(Command::Started { execution, at: self.now });
                }
            }
            _ => self.apply(Command::Place(self.lead().placements)),
        }
    }

    fn hold(&self, id: ExecutionId) -> Option<Hold> {
        AdmissionView::new(&self.state, self.now).hold(self.state.open_execution(id)?)
    }

    /// Does what a user would do who reads `hold`. Returns false if nothing helps but to wait.
    fn remove_cause(&mut self, execution: &Execution, hold: Hold) -> bool {
        match hold {
            Hold::Backoff { until } => self.now = until,
            Hold::Paused(it) => self.apply(Command::Rule(ClusterRule::Resume { scope: it.scope })),
            Hold::EarlierRun { .. } => {
                let spec = JobSpec::clone(&self.state.job(&execution.job).unwrap().spec);
                self.put(JobSpec { concurrency: Concurrency::Allow, ..spec });
            }
            Hold::LostAttempt { execution, .. } => {
                self.apply(Command::Finished { execution, result: result(Outcome::Failed) });
            }
            Hold::Limit { label, .. } => {
                self.apply(Command::Rule(ClusterRule::Limit { label, max: None }));
            }
            Hold::Quota { .. } => self.set_quotas(None, None),
            Hold::ResultsFull => self.state.runs.feign_results(0),
            Hold::Drained(node) => self.apply(Command::Node(node, NodeChange::Resume)),
            Hold::NoNode { required: Some(node) } => self.set_node(node.as_str(), None, false),
            Hold::TooLarge { .. } => NODES.iter().for_each(|it| self.set_node(it, None, false)),
            Hold::Approval { .. } | Hold::QueuedBehindOthers | Hold::NodeTurn => return false,
            Hold::OldLease { .. } | Hold::OldRun { .. } => return false,
            Hold::Slots { .. } | Hold::OtherJob | Hold::NoNode { required: None } => return false,
        }
        true
    }

    /// Returns whether `apply` gives a waiting execution a node that has room.
    fn places(&self, execution: &Execution) -> bool {
        let (mut world, mut placement) =
            (self.clone(), Placement::on(execution.id, vec![target("c")]));
        placement.begins =
            self.state.job_of(execution).unwrap().spec.is_workflow().then(Box::default);
        world.apply(Command::Place(vec![placement]));
        world.state.open_execution(execution.id).is_none_or(|it| it.phase() != Phase::Waiting)
    }

    /// Returns all holds of an execution, by removing the cause of one after the other.
    fn holds_of(mut self, execution: &Execution) -> Vec<Hold> {
        let mut holds = Vec::new();
        while let Some(hold) = self.hold(execution.id) {
            assert!(!holds.contains(&hold), "{hold:?} stays without its cause: {execution:?}");
            assert_eq!(ReasonKind::of(&hold.to_string()), Some(hold.kind()), "{hold}");
            if execution.phase() == Phase::Waiting && hold.kind() != ReasonKind::Backoff {
                let is_rule = hold.kind() < ReasonKind::Slots && hold != Hold::QueuedBehindOthers;
                assert_eq!(self.places(execution), !is_rule, "{hold:?}: {execution:?}");
            }
            holds.push(hold.clone());
            if !self.remove_cause(execution, hold) {
                break;
            }
        }
        holds
    }

    /// Checks that the leader starts nothing that is shown as held back. It may find free slots or
    /// a node, and gives a run for all nodes also to those that are too small.
    fn check_leader(&self) {
        let Step { placements, orders, .. } = self.lead();
        for id in orders.iter().map(|(_, order)| order.spec.execution) {
            assert_eq!(self.hold(id), None);
        }
        for placement in placements.iter().filter(|it| it.reason.is_empty()) {
            let Some(hold) = self.hold(placement.execution) else { continue };
            let may_start = matches!(hold, Hold::Slots { .. } | Hold::TooLarge { .. })
                || matches!(hold, Hold::QueuedBehindOthers | Hold::NoNode { required: None });
            assert!(may_start, "{hold:?}: {:?}", self.state.open_execution(placement.execution));
        }
    }
}

/// Calls `check` for the states of some seeds.
fn generate(seeds: u64, mut check: impl FnMut(&World)) {
    for seed in 0..seeds {
        let (mut world, rng) = (World::default(), &mut StdRng::seed_from_u64(seed));
        world.apply(Command::Raise { level: Level::KNOWN, by: String::new() });
        world.set_quotas(None, None);
        NODES.iter().for_each(|node| world.set_node(node, None, false));
        JOBS.iter().for_each(|job| world.define(job, rng));
        for _ in 0..10 {
            (0..8).for_each(|_| world.change(rng));
            assert_eq!(world.state.check(), Ok(()));
            let mut world = world.clone();
            if rng.random_ratio(1, 4) {
                world.state.runs.feign_results(1 << 30);
            }
            check(&world);
        }
    }
}

#[test]
fn the_reason_that_is_shown_is_what_keeps_an_execution_from_starting() {
    use ReasonKind::*;
    let mut behind: BTreeMap<ReasonKind, BTreeSet<ReasonKind>> = BTreeMap::new();
    generate(30, |world| {
        world.check_leader();
        let mut view = AdmissionView::new(&world.state, world.now);
        for execution in world.state.open() {
            let holds = world.clone().holds_of(execution);
            assert_eq!(view.hold(execution).as_ref(), holds.first(), "a view that is used again");
            for (at, hold) in holds.iter().enumerate() {
                let later = holds[at..].iter().map(Hold::kind).filter(|it| *it != hold.kind());
                behind.entry(hold.kind()).or_default().extend(later);
            }
        }
    });
    assert_eq!(behind.len(), 14, "every hold occurs: {behind:?}");
    // Pauses and quotas do not apply to a retry, and it has the place of its run in each limit.
    // The run of a workflow needs no node.
    let nodes = &[Slots, TooLarge, Drained, NoNode][..];
    for (first, rules, nodes) in [
        (Backoff, &[LostAttempt, EarlierRun, NodeTurn][..], nodes),
        (ResultsFull, &[Paused, EarlierRun, Limit], &[]),
        (Paused, &[EarlierRun, Limit, Quota], nodes),
        (LostAttempt, &[EarlierRun], nodes),
        (EarlierRun, &[Limit, Quota], nodes),
        (Limit, &[Quota], nodes),
        (Quota, &[], nodes),
        (Drained, &[], &[Slots, TooLarge, NoNode]),
    ] {
        for later in rules.iter().chain(nodes) {
            assert!(behind[&first].contains(later), "{first:?} never comes before {later:?}");
        }
    }
}

#[test]
fn a_new_run_starts_only_if_no_rule_would_hold_it_back_as_a_waiting_one() {
    let mut seen = BTreeSet::new();
    generate(20, |World { state, now }| {
        let mut view = AdmissionView::new(state, *now);
        let turn = crate::state::apply::turn::Turn::new(LogIndex(1 << 30), *now, Level::KNOWN);
        for job in state.jobs().filter(|job| !job.spec.is_workflow()) {
            let execution = turn.new_row(job, turn.next_id(), Trigger::Manual, *now);
            let held = view.rule_hold(job, &execution).map(|hold| hold.kind());
            let (decision, expected) = match view.admit(job, None) {
                Admission::Start => ("start", None),
                Admission::Wait(Hold::QueuedBehindOthers) => ("wait", None),
                Admission::Wait(hold) => ("wait", Some(hold.kind())),
                Admission::Skip(hold) => ("skip", Some(hold.kind())),
                Admission::ReplaceEarlier => ("replace", Some(ReasonKind::EarlierRun)),
            };
            assert_eq!(held, expected, "{decision}");
            seen.insert((decision, held));
        }
    });
    assert_eq!(seen.len(), 8, "{seen:?}");
}

#[test]
fn stored_reasons_are_classified_by_their_cause() {
    let (job, node) = (&name("a"), Some(target("a").name));
    let parent = |run_on| Reason::Parent { job, ending: "was missed", run_on };
    let expired = |why| Reason::Expired { after: Duration::ZERO, option: "misfire grace", why };
    let small = Hold::TooLarge { needs: 2, largest: 1, node };
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    bench.put(spec("a"));
    for (reason, kind) in [
        (expired(&Hold::Slots { node: None }), Some(ReasonKind::Slots)),
        (expired(&small), Some(ReasonKind::TooLarge)),
        (expired(&"exit status 1: see max-runs"), None),
        (Reason::NodeShrunk(1), Some(ReasonKind::TooLarge)),
        (Reason::DueAgain("concurrency", "forbid"), Some(ReasonKind::Superseded)),
        (Reason::TooManyLate(1), Some(ReasonKind::Superseded)),
        (Reason::TooManyLate(2), Some(ReasonKind::Superseded)),
        (parent(RunOn::Success), Some(ReasonKind::ParentFailed)),
        (parent(RunOn::Failure), None),
        (Reason::Failures(1), Some(ReasonKind::FailurePause)),
        (Reason::Failures(2), Some(ReasonKind::FailurePause)),
    ] {
        let (reason, last) = (reason.to_string(), bench.job("a").next.unwrap());
        assert_eq!(ReasonKind::of(&reason), kind, "{reason}");
        let plan = Plan::MissAll { last, count: 2, reason };
        let range = bench.at(1_000).claim("a", Trigger::Schedule, plan).unwrap().first;
        assert_eq!(ReasonKind::of(&bench.row(range).reason), kind, "{:?}", bench.row(range));
    }
    let notice = Reason::PauseNotice(1, "exit 1").to_string();
    let cause = "a run has failed (pause_after_failures): exit 1";
    assert_eq!(ReasonKind::cause_of_pause(&notice), Some(cause));
}
