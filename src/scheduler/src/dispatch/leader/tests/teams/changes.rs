//! Tests of planned changes in a cluster with teams: quotas, rights, placements and undo.

use super::*;
use crate::model::definitions::{Definition, Edit, Item, PauseOptions};
use crate::model::pause_scope::Scope;
use crate::planning::plan::edits::{Plan, with_timings};
use crate::planning::plan::placements::compare;
use crate::planning::plan::undo::{Changes, Past};
use crate::state::parts::Part;

fn saved(job: &str, more: Value) -> Item {
    spec(job, more).into()
}

fn deleted(job: &str) -> Item {
    Definition::Job(name(job), None).into()
}

fn plan(bench: &Bench, role: &str, wanted: Vec<Item>) -> Plan {
    let role = bench.state.access().role(role).unwrap();
    Plan::new(&bench.state.for_plans_of(&role), wanted, bench.now.wall, &role).unwrap()
}

#[expect(clippy::unwrap_in_result, reason = "only a rejection is a result here")]
fn commit(bench: &mut Bench, role: &str, plan: &Plan) -> Result<Vec<Change>, Reject> {
    let edits = with_timings(&bench.state, &plan.edits, plan.now).unwrap();
    let (answer, changes) = bench.apply_as(role, Command::Transaction(Part::new(0, 1, edits)));
    if let Applied::Rejected(reject) = answer { Err(reject) } else { Ok(changes) }
}

/// Plans and commits a change. Both have to agree on whether it is accepted.
fn save(bench: &mut Bench, role: &str, wanted: Vec<Item>) -> Result<Vec<Change>, Reject> {
    let plan = plan(bench, role, wanted);
    let result = commit(bench, role, &plan);
    assert_eq!(result.is_ok(), plan.rejected.is_empty(), "{:?}", plan.rejected);
    result
}

fn undo(bench: &mut Bench, by: &str, changes: Vec<Change>) {
    let role = bench.state.access().role(by).unwrap();
    let audited = |it| if let Change::Did(entry) = it { Some(entry) } else { None };
    let mut past = Past::new(&bench.state, &role, Changes::Last);
    past.read(changes.into_iter().rev().filter_map(audited).collect()).unwrap();
    let mut plan = plan(bench, by, Vec::new());
    let wanted = past.undo(&mut plan).wanted;
    plan.save(wanted, &role).unwrap();
    past.return_foreign_children(&mut plan);
    commit(bench, by, &plan).unwrap();
}

fn stored(bench: &Bench, job: &str) -> Arc<JobSpec> {
    Arc::clone(&bench.state.job(&name(job)).unwrap().spec)
}

#[test]
fn quota_of_jobs_judges_the_result_of_a_change() {
    let (mut bench, new) = (two_teams(), |job| saved(job, json!({})));
    let mut team = Team::clone(bench.state.teams().get("web").unwrap());
    team.quotas.jobs = Some(2);
    let team = Definition::Team("web".to_owned(), Some(Arc::new(team))).into();
    save(&mut bench, "admin", vec![team, new("web-1"), new("web-2"), new("web-3")]).unwrap();
    for (wanted, fits) in [
        (vec![new("web-4"), deleted("web-1")], true),
        (vec![new("web-5"), new("web-6"), deleted("web-2")], false),
        (vec![new("web-5"), deleted("web-2"), deleted("web-3"), deleted("web-4")], true),
        (vec![new("web-6"), new("web-7")], false),
    ] {
        let refusal = save(&mut bench, "web:editor", wanted).err();
        assert_eq!(refusal, (!fits).then_some(Reject::QuotaOfJobs(2)));
    }
}

#[test]
fn undo_of_a_team_returns_the_children_of_others_unless_they_were_changed() {
    for change in [deleted("data-a"), saved("data-a", json!({}))] {
        let (mut bench, child) = (two_teams(), json!({ "parents": ["data-a"] }));
        bench.store("data-a", json!({ "shared_with": ["web"] }));
        bench.store("web-a", child.clone());
        bench.store("web-b", child.clone());
        let changes = save(&mut bench, "data:editor", vec![change]).unwrap();
        bench.store("web-b", json!({ "retries": 1 }));
        let forged = plan(&bench, "admin", vec![saved("web-a", child.clone())]);
        assert!(matches!(commit(&mut bench, "data:editor", &forged), Err(Reject::Denied(_))));
        undo(&mut bench, "data:editor", changes);
        assert_eq!(stored(&bench, "web-a"), spec("web-a", child));
        assert_eq!(stored(&bench, "web-b"), spec("web-b", json!({ "retries": 1 })));
    }
}

#[test]
fn unsharing_spares_the_children_that_its_change_saves_or_that_are_older_than_the_sharing() {
    let (mut bench, shared) = (two_teams(), json!({ "shared_with": ["web"] }));
    bench.store("data-a", json!({}));
    bench.store("web-a", json!({ "parents": ["data-a"] }));
    let changes = save(&mut bench, "admin", vec![saved("data-a", shared.clone())]).unwrap();
    undo(&mut bench, "admin", changes);
    assert!(stored(&bench, "web-a").is_child());
    bench.store("data-a", shared);
    save(&mut bench, "admin", ["data-a", "web-a"].map(|it| saved(it, json!({}))).into()).unwrap();
    assert_eq!(stored(&bench, "web-a"), spec("web-a", json!({})));
}

#[test]
fn unsharing_spares_a_job_that_its_change_makes_a_child() {
    for exists in [false, true] {
        let (mut bench, child) = (two_teams(), json!({ "parents": ["data-a"] }));
        bench.store("data-a", json!({ "shared_with": ["web"] }));
        if exists {
            bench.store("web-a", json!({}));
        }
        let edits = [saved("web-a", child.clone()), saved("data-a", json!({}))]
            .map(|it| Edit::new(bench.state.item(&it.definition), it));
        let timed = with_timings(&bench.state, &edits, bench.now.wall).unwrap();
        bench.apply(Command::Transaction(Part::new(0, 1, timed)));
        assert_eq!(stored(&bench, "web-a"), spec("web-a", child));
    }
}

#[test]
fn plan_shows_nodes_and_accounts_and_gives_no_rights_unasked() {
    let (mut bench, admin) = (two_teams(), Role::whole(Rank::Admin));
    bench.introduce(|it| it.restrictions = Some(Arc::default()));
    bench.store("web-a", json!({}));
    let shown = |plan: &Plan| {
        let [change] = &compare(&bench.state, plan, &admin)[..] else { panic!("not one job") };
        assert_eq!(change.before.as_ref().unwrap().to_string(), "on web-1 as nobody (confined)");
        format!("{}; {} warnings", change.after, change.warnings().len())
    };
    let team =
        changed!(Team::clone(bench.state.teams().get("web").unwrap()), account = "www".into());
    for (team, is_meant, text) in [
        (Some(Arc::new(team)), false, "on shared, web-1 as www (confined); 1 warnings"),
        (None, false, "on shared, web-1 as nobody (confined); 1 warnings"),
        (None, true, "on shared, web-1 as root; 2 warnings"),
    ] {
        let mut wanted = vec![Definition::Team("web".to_owned(), team).into()];
        plan(&bench, "admin", Vec::new()).confine_leavers(&mut wanted, |_| is_meant);
        assert_eq!(shown(&plan(&bench, "admin", wanted)), text);
    }
    let mut rename = plan(&bench, "admin", Vec::new());
    rename.rename(&name("web-a"), &name("old"), &admin).unwrap();
    assert_eq!(shown(&rename), "on shared as nobody (confined); 0 warnings");
    let changes = commit(&mut bench, "admin", &rename).unwrap();
    assert!(stored(&bench, "old").rules().confined);
    undo(&mut bench, "admin", changes);
    assert_eq!(stored(&bench, "web-a"), spec("web-a", json!({})));
}

#[test]
fn only_the_result_of_a_change_with_a_rename_must_not_run_itself() {
    let mut bench = two_teams();
    let steps = json!([{ "name": "s", "executor": "job", "executor_config": { "job": "a" } }]);
    let job = json!({ "name": "b", "schedule": "@daily", "steps": steps }).to_string();
    let calls_a = parse_job(job.as_bytes(), &|_| Ok(())).unwrap();
    save(&mut bench, "admin", vec![Arc::new(calls_a).into()]).unwrap();
    let admin = bench.state.access().role("admin").unwrap();
    for wanted in [vec![], vec![saved("a", json!({}))]] {
        let (mut plan, is_repaired) = (plan(&bench, "admin", Vec::new()), !wanted.is_empty());
        plan.rename(&name("b"), &name("a"), &admin).unwrap();
        plan.save(wanted, &admin).unwrap();
        assert_eq!(plan.rejected.is_empty(), is_repaired, "{:?}", plan.rejected);
        assert_eq!(commit(&mut bench, "admin", &plan).is_ok(), is_repaired);
    }
}

#[test]
fn undo_of_renames_ends_the_pause_that_their_change_has_set() {
    for names in [&["a", "b"][..], &["a", "b", "c"]] {
        let mut bench = two_teams();
        bench.store("a", json!({}));
        let mut edits = Vec::from_iter(
            names
                .windows(2)
                .map(|pair| Edit::new(saved(pair[0], json!({})), saved(pair[1], json!({})))),
        );
        let pause = |it| Definition::Pause(Scope::Job(name(names[names.len() - 1])), it).into();
        edits.push(Edit::new(pause(None), pause(Some(PauseOptions::default()))));
        let mut change = plan(&bench, "admin", Vec::new());
        change.edits = edits;
        let changes = commit(&mut bench, "admin", &change).unwrap();
        assert_eq!(bench.state.pauses().open().count(), 1);
        undo(&mut bench, "admin", changes);
        assert!(bench.state.job(&name("a")).is_some());
        assert_eq!(bench.state.pauses().open().count(), 0, "{names:?}");
    }
}

#[test]
fn undo_of_a_deletion_does_not_run_a_job_with_after_again() {
    for has_come in [true, false] {
        let mut bench = two_teams();
        let at = Wall::from_secs(bench.now.wall.as_secs() + 30);
        let job = saved("web-a", json!({ "schedule": format!("@after {at} <PT2H") }));
        save(&mut bench, "admin", vec![job]).unwrap();
        bench.pass(if has_come { MINUTE } else { Duration::ZERO });
        let changes = save(&mut bench, "admin", vec![deleted("web-a")]).unwrap();
        bench.pass(MINUTE);
        undo(&mut bench, "admin", changes);
        assert_eq!(bench.state.job(&name("web-a")).unwrap().next.is_none(), has_come);
    }
}
