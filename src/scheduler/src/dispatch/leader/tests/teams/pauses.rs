//! Tests of the pauses of teams and of steps, and of who can end pauses and drains.

use super::*;
use crate::jobs::nodes::NodeChange;
use crate::jobs::pause_scope::Scope;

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
