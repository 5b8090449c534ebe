//! Tests of teams on shared nodes: their turns, and the nodes that their jobs pass over.

use super::*;
use crate::model::restrictions::Restrictions;

/// Returns three teams that share the nodes `a` and `b`.
fn shared_nodes(max_runs: Option<u32>) -> Bench {
    let mut bench = Bench::new(&[("a", &[("host", "a")]), ("b", &[("host", "b")])]);
    for team in ["bulk", "data", "web"] {
        bench.set_team(team, |it| it.account = team.to_owned());
    }
    bench.introduce(|it| it.max_runs = max_runs);
    bench
}

fn on(host: &str, labels: &[&str]) -> Value {
    let labels = BTreeMap::from_iter(labels.iter().map(|it| (it, "")));
    json!({ "tags": { "host": format!("{host}:1") }, "metadata": labels })
}

fn set_limit(bench: &mut Bench, label: &str, max: u32) {
    bench.apply(Command::Rule(ClusterRule::Limit { label: label.to_owned(), max: Some(max) }));
}

fn flood(bench: &mut Bench, job: &str, more: Value, runs: usize) {
    bench.store(job, more);
    (0..runs).for_each(|_| bench.run_by_hand(job));
}

/// Ends the execution on a node, if it has one, and returns the job that runs there next.
fn next_on(bench: &mut Bench, node: &str) -> String {
    let there = |it: &Bench| {
        it.state.assigned().find(|it| it.node.as_ref().unwrap().name.as_str() == node).cloned()
    };
    if let Some(execution) = there(bench) {
        let result = RunResult::new(Outcome::Succeeded, String::new());
        bench.apply(Command::Finished { execution: execution.id, result });
    }
    bench.running();
    there(bench).map(|it| it.job.to_string()).unwrap_or_default()
}

fn targets_of(bench: &mut Bench, job: &str) -> Vec<String> {
    let job = bench.state.job(&name(job)).unwrap();
    let targets = bench.leader.choose_new(&bench.state, job, &bench.nodes);
    targets.iter().map(|it| it.name.to_string()).collect()
}

#[test]
fn limit_that_only_one_team_uses_does_not_change_its_turns_at_a_node() {
    for max in [1, 100] {
        let mut bench = shared_nodes(Some(1));
        set_limit(&mut bench, "db", max);
        flood(&mut bench, "bulk-a", on("a", &[]), 9);
        flood(&mut bench, "web-db", on("a", &["db"]), 2);
        flood(&mut bench, "web-plain", on("a", &[]), 2);
        let order = [(); 6].map(|()| next_on(&mut bench, "a"));
        assert_eq!(order, ["web-db", "bulk-a", "web-db", "bulk-a", "web-plain", "bulk-a"]);
    }
}

#[test]
fn teams_take_turns_at_a_shared_limit_on_nodes_with_slots() {
    let mut bench = shared_nodes(Some(4));
    set_limit(&mut bench, "db", 1);
    flood(&mut bench, "bulk-a", on("a", &["db"]), 9);
    flood(&mut bench, "web-a", on("a", &["db"]), 9);
    flood(&mut bench, "web-b", on("b", &[]), 20);
    for job in ["web-a", "bulk-a", "web-a", "bulk-a"] {
        assert_eq!(["b", "a"].map(|it| next_on(&mut bench, it)), ["web-b", job]);
    }
}

#[test]
fn turns_at_one_node_do_not_count_at_another() {
    let mut bench = shared_nodes(Some(1));
    for (job, host) in [("bulk-a", "a"), ("web-b", "b"), ("data-b", "b"), ("web-a", "a")] {
        flood(&mut bench, job, on(host, &[]), 9);
    }
    for job in ["web-a", "bulk-a", "web-a", "bulk-a"] {
        assert_eq!(["b", "b", "a"].map(|it| next_on(&mut bench, it)), ["data-b", "web-b", job]);
    }
}

#[test]
fn run_starts_although_its_two_resources_are_never_free_together() {
    for (slots, labels) in [(Some(1), &["db"][..]), (None, &["db", "api"])] {
        let mut bench = shared_nodes(slots);
        set_limit(&mut bench, "db", 1);
        set_limit(&mut bench, "api", 1);
        flood(&mut bench, "bulk-a", on("a", &["api"]), 9);
        flood(&mut bench, "data-b", on("b", &["db"]), 9);
        flood(&mut bench, "web-a", on("a", labels), 1);
        assert_eq!(["b", "a"].map(|it| next_on(&mut bench, it)), ["data-b", "bulk-a"]);
        bench.pass(Patience::default().misfire_grace / 2);
        assert_eq!(["b", "a"].map(|it| next_on(&mut bench, it)), ["", "web-a"]);
    }
}

#[test]
fn failed_starts_count_for_their_team_until_three_teams_have_some() {
    let mut bench = shared_nodes(None);
    for job in ["web-any", "any"] {
        bench.store(job, json!({ "tags": { "role": "dkron:1" }, "prefer": { "host": "a" } }));
    }
    for (job, nodes) in
        [("web-1", "aa"), ("web-2", "aa"), ("web-3", "ba"), ("data-1", "ba"), ("bulk-1", "bb")]
    {
        flood(&mut bench, job, on("a", &[]), 1);
        let execution = bench.step().orders[0].1.spec.execution;
        let progress = Progress::Finished(RunResult::new(Outcome::Failed, "typo".to_owned()));
        let news =
            bench.leader.watch_start(&bench.state, &Report { execution, progress }, &bench.nodes);
        bench.end_all("");
        bench.learn(news.unwrap_or_default());
        let chosen = ["web-any", "any"].map(|it| targets_of(&mut bench, it).concat());
        assert_eq!(chosen.concat(), nodes, "after {job}");
    }
}

#[test]
fn node_gets_a_job_that_it_refuses_only_if_no_other_matches() {
    type Restrict = fn(&mut Restrictions);
    let cases: [(Restrict, &str); 6] = [
        (|it| it.is_unprivileged = true, "ab"),
        (|it| it.is_api_open = true, "ab"),
        (|it| it.cannot_confine = Some("no Landlock".to_owned()), "ab"),
        (|it| it.users = vec!["root".to_owned()], "ab"),
        (|it| it.users = vec!["backup".to_owned()], "b"),
        (|it| it.executors = vec!["http".to_owned()], "b"),
    ];
    for (restrict, without_team) in cases {
        let (mut bench, mut rules) = (shared_nodes(None), Restrictions::default());
        restrict(&mut rules);
        bench.introduce(|it| {
            it.restrictions = (it.id == NodeId(1)).then(|| Arc::new(rules.clone()))
        });
        for (job, more, nodes) in [
            ("all", json!({}), without_team),
            ("web-all", json!({}), "b"),
            ("web-a", on("a", &[]), "a"),
        ] {
            bench.store(job, more);
            assert_eq!(targets_of(&mut bench, job).concat(), nodes, "{job}: {rules:?}");
        }
        bench.nodes[1].session = None;
        assert!(targets_of(&mut bench, "web-all").is_empty(), "it waits for b");
        assert!(no_node_for(&spec("web-all", json!({})), &bench.nodes).contains("a refuses it"));
        bench.nodes.truncate(1);
        assert!(targets_of(&mut bench, "web-all").is_empty(), "also if the leader has not met b");
    }
}

#[test]
fn forced_runs_that_have_waited_for_slots_keep_to_the_quota() {
    let mut bench = shared_nodes(Some(3));
    bench.set_team("web", |it| it.quotas.runs = Some(1));
    flood(&mut bench, "bulk-a", on("a", &[]), 3);
    bench.store("web-a", on("a", &[]));
    let claim = bench.by_hand("web-a");
    let Plan::Run(targets) = claim.plan.clone() else { panic!("{claim:?}") };
    bench.apply(Command::Claim(vec![Claim { plan: Plan::Force(targets), ..claim }; 3]));
    bench.end_all("");
    assert_eq!(bench.running(), ["web-a"]);
}
