//! Tests of the pauses of teams and of steps, and of who can end pauses and drains.

use super::*;
use crate::model::nodes::NodeChange;
use crate::model::pause_scope::Scope;
use crate::state::claim::Asked;

fn pause(scope: &Scope) -> Command {
    Command::Rule(ClusterRule::Pause {
        scope: scope.clone(),
        reason: String::new(),
        allows_edits: false,
    })
}

fn resume(scope: &Scope) -> Command {
    Command::Rule(ClusterRule::Resume { scope: scope.clone() })
}

#[test]
fn pause_of_a_team_follows_its_prefixes_and_is_hidden_from_others() {
    let (mut bench, web) = (two_teams(), Scope::Team("web".to_owned()));
    let due = bench.now.wall + Duration::from_secs(1);
    for job in ["data-a", "shop-a", "web-a"] {
        let spec = spec(job, json!({ "schedule": "* * * * * *" }));
        bench.apply(Command::PutJob { spec, timing: Timing { anchor: due, next: Some(due) } });
    }
    let due_jobs = |it: &Bench| {
        assert_eq!(decode::<State>("state", &encode(&it.state)).unwrap(), it.state);
        Vec::from_iter(it.state.due_until(due).map(|(_, job)| job.to_string()))
    };
    assert_eq!(bench.apply_as("data:admin", pause(&web)).0, denied(Denial::OnlySomeJobs));
    assert_eq!(bench.apply_as("web:operator", pause(&web)).0, DONE);
    assert_eq!(due_jobs(&bench), ["data-a", "shop-a"]);
    bench.set_team("web", |it| it.prefixes = vec!["shop-".to_owned()]);
    assert_eq!(due_jobs(&bench), ["data-a", "web-a"]);
    let view = bench.state.seen_by(&bench.state.access().role("data:admin").unwrap());
    assert!(!format!("{view:?}").contains("web"), "{view:?}");
    bench.pass(Duration::from_millis(3_500));
    assert_eq!(bench.apply_as("web:operator", resume(&web)).0, DONE);
    let claim = bench.claim().into_iter().find(|it| it.job == name("shop-a")).unwrap();
    assert!(matches!(claim.plan, Plan::SkipAll { count: 3, .. }), "{claim:?}");
}

#[test]
fn team_ends_its_own_pauses_and_drains_and_not_those_of_the_cluster() {
    let (team, job) = (Scope::Team("web".to_owned()), Scope::Job(name("web-a")));
    let node = |change| Command::Node(NodeName::new("web-1").unwrap(), change);
    let drain = |lasts| node(NodeChange::Drain { lasts, reason: String::new() });
    for (begin, end) in [
        (pause(&team), resume(&team)),
        (pause(&job), resume(&job)),
        (pause(&job), pause(&job)),
        (pause(&job), Command::DeleteJob { name: name("web-a") }),
        (pause(&job), Command::DeleteTree { name: name("web-a") }),
        (drain(None), node(NodeChange::Resume)),
        (drain(None), node(NodeChange::Forget)),
        (drain(None), drain(Some(Duration::from_secs(1)))),
    ] {
        for (role, is_locked) in [("web:operator", false), ("operator", true)] {
            let mut bench = two_teams();
            bench.introduce(|_| {});
            bench.store("web-a", json!({}));
            assert_eq!(bench.apply_as(role, begin.clone()).0, DONE);
            let answer = bench.apply_as("web:admin", end.clone()).0;
            let refusal = matches!(answer, Applied::Rejected(_)).then_some(answer);
            assert_eq!(refusal, is_locked.then(|| denied(Denial::Locked)), "{role}: {end:?}");
        }
    }
}

#[test]
fn step_waits_for_the_pause_of_its_label_and_has_no_deadline_if_its_run_began_before() {
    for began_before in [true, false] {
        let (mut bench, db) = (two_teams(), Scope::Label("db".to_owned()));
        bench.introduce(|_| {});
        let config = json!({ "command": "true" });
        let steps = json!([
            { "name": "get", "executor_config": config },
            { "name": "load", "parents": ["get"], "metadata": { "db": "" },
              "executor_config": config },
        ]);
        bench.store("web-a", json!({ "steps": steps, "executor": "", "executor_config": {} }));
        if !began_before {
            bench.apply(pause(&db));
        }
        bench.pass(Duration::from_secs(1));
        bench.run_by_hand("web-a");
        bench.running();
        assert_eq!(bench.running(), ["web-a"]);
        bench.apply(pause(&db));
        bench.end_all("");
        assert!(bench.running().is_empty());
        bench.pass(Patience::default().misfire_grace * 2);
        assert!(bench.running().is_empty());
        bench.apply(resume(&db));
        assert_eq!(bench.running().len(), usize::from(began_before));
    }
}

/// Returns a plain job and a workflow, each with the label `db` on what runs.
fn with_label() -> [Value; 2] {
    let config = json!({ "command": "true" });
    let step = |name| json!({ "name": name, "metadata": { "db": "" }, "executor_config": config });
    let steps = ["a", "b"].map(step);
    let workflow = json!({ "steps": steps, "executor": "", "executor_config": {} });
    [json!({ "metadata": { "db": "" } }), workflow]
}

/// Returns all commands that force a run of `web-a`.
fn forced_runs(bench: &mut Bench) -> [Command; 3] {
    let claim = bench.by_hand("web-a");
    let Plan::Run(targets) = claim.plan.clone() else { panic!("{claim:?}") };
    let asked = Asked::new(targets.clone(), true, None, Arc::default(), String::new(), false);
    let with = Plan::With { targets: targets.clone(), is_forced: true, settings: Arc::default() };
    [Plan::Force(targets), with, Plan::Asked(Box::new(asked))]
        .map(|plan| Command::Claim(vec![Claim { plan, ..claim.clone() }]))
}

#[test]
fn team_forces_a_run_only_through_its_own_pauses() {
    let (own, team) = (Scope::Job(name("web-a")), Scope::Team("web".to_owned()));
    for job in with_label() {
        for (scope, is_locked) in [
            (Scope::Cluster, true),
            (team.clone(), true),
            (own.clone(), true),
            (Scope::Label("db".to_owned()), true),
            (Scope::Label("api".to_owned()), false),
        ] {
            let mut bench = two_teams();
            bench.store("web-a", job.clone());
            // The team's own pause does not hide the other one.
            assert_eq!(bench.apply_as("web:operator", pause(&own)).0, DONE);
            assert_eq!(bench.apply_as("operator", pause(&scope)).0, DONE);
            for force in forced_runs(&mut bench) {
                let before = bench.state.open_count();
                let answer = bench.apply_as("web:admin", force.clone()).0;
                assert_eq!(answer == denied(Denial::Locked), is_locked, "{scope:?}: {force:?}");
                assert_eq!(bench.apply_as("data:admin", force.clone()).0, denied(Denial::Hidden));
                bench.apply_as("editor", force);
                assert_eq!(bench.state.open_count() - before, if is_locked { 1 } else { 2 });
            }
        }
    }
}

#[test]
fn forced_run_of_a_team_waits_for_the_end_of_a_drain() {
    for job in with_label() {
        let mut bench = two_teams();
        bench.introduce(|_| {});
        bench.store("web-a", job);
        let forced = forced_runs(&mut bench);
        let node = |change| Command::Node(NodeName::new("web-1").unwrap(), change);
        bench.apply(node(NodeChange::Drain { lasts: None, reason: String::new() }));
        bench.pass(Duration::from_secs(1));
        forced.into_iter().for_each(|it| drop(bench.apply_as("web:admin", it)));
        (0..2).for_each(|_| assert!(bench.running().is_empty()));
        bench.apply(node(NodeChange::Resume));
        assert!(bench.running().len() >= 3);
    }
}
