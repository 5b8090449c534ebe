//! The checks of the state fail when it is damaged. Each part has the cases for its own fields.

use std::time::Duration;

use imbl::OrdMap;
use serde_json::{Value, json};

use super::*;
use crate::model::access::{AccessChange, Token};
use crate::model::json::parse_job;
use crate::model::notifications::Occasion;
use crate::model::pause_scope::{PauseEnd, Scope};
use crate::model::teams::Team;
use crate::state::command::{ClusterRule, Placement};
use crate::state::level::Level;
use crate::state::run_command::RunCommand;
use crate::state::saved_rules;

fn job(name: &str, mut fields: Value) -> JobSpec {
    fields["name"] = json!(name);
    if fields["parent_job"].is_null() {
        fields["schedule"] = json!("@every 10s");
    }
    if fields["steps"].is_null() {
        (fields["executor"], fields["executor_config"]) =
            (json!("shell"), json!({ "command": "true" }));
    }
    parse_job(fields.to_string().as_bytes(), &|_| Ok(())).unwrap()
}

fn newest_level() -> Bench {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    bench
}

/// Begins a run of `b`, an ephemeral child of `a` with an approval, and returns that approval.
fn begin_child(bench: &mut Bench) -> ExecutionId {
    let steps = json!([{ "name": "ask", "executor": "approval" }]);
    bench.put(job("b", json!({ "parent_job": "a", "ephemeral": true, "steps": steps })));
    let mut placement = Placement::on(bench.fire("b", &["n"])[0], Vec::new());
    placement.begins = Some(Box::default());
    bench.run(Command::Place(vec![placement]));
    bench.state.open().find(|it| it.is_approval()).unwrap().id
}

/// Returns a state in which every index has an entry.
fn busy() -> State {
    let (mut bench, mut team) = (newest_level(), Team::default());
    (team.prefixes, team.account) = (vec!["t-".into()], "t".into());
    let team = Some(Arc::new(team));
    bench.run(Command::Access(AccessChange::SetTeam { name: "t".into(), team }));
    let (role, created) = ("t:admin".into(), secs(0));
    let token = Token { hash: [1; 32], role, created, expires: None, used: None };
    bench.run(Command::Access(AccessChange::Grant { name: "t/x".into(), token }));
    let (scope, end) = (Scope::Label("off".into()), PauseEnd::At(secs(99)));
    for rule in [
        ClusterRule::Limit { label: "db".into(), max: Some(9) },
        ClusterRule::Notify {
            name: "all".into(),
            rule: Some(notices::rule(&[Occasion::Lost], &[])),
        },
        ClusterRule::PauseUntil { scope, reason: String::new(), allows_edits: true, end },
        saved_rules::calendar(&json!({ "name": "c", "days": ["2030-01-01"] })).unwrap(),
    ] {
        bench.run(Command::Rule(rule));
    }
    bench.put(job("a", json!({ "metadata": { "db": "1" }, "max_runtime": "1h" })));
    bench.put(job("paused", json!({ "metadata": { "off": "1" }, "calendars": ["c"] })));
    let revision = bench.put(spec("t-a")).revision;
    let [open, lost] = [(); 2].map(|()| bench.fire("a", &["n"])[0]);
    begin_child(&mut bench);
    bench.finish(lost, Outcome::Lost);
    let late = Plan::Wait { last: secs(10), count: 1, reason: String::new() };
    bench.at(20).claim("t-a", Trigger::Schedule, late).unwrap();
    let options = crate::model::backfill::BackfillOptions::default();
    let times =
        json!({ "job": "t-a", "revision": revision, "options": options, "times": [secs(1)] });
    let times = serde_json::from_value(times).unwrap();
    bench.run(Command::Run(RunCommand::Backfill(times).into()));
    let level = bench.state.level();
    bench.state.writes.remember_request(
        Default::default(),
        open,
        (secs(20), Duration::ZERO),
        level,
    );
    bench.state
}

/// Asserts that a damage makes the check fail with an error that contains `expected`.
#[track_caller]
pub(crate) fn finds(expected: &str, damage: impl FnOnce(&mut State)) {
    let mut state = busy();
    assert_eq!(state.check(), Ok(()));
    damage(&mut state);
    let error = state.check().expect_err(expected).to_string();
    assert!(error.contains(expected), "{error}");
}

pub(crate) fn first<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, Arc<V>>) -> &mut V {
    let key = map.keys().next().unwrap().clone();
    Arc::make_mut(&mut map[&key])
}

#[test]
fn parts_that_disagree_are_found() {
    let (a, gone) = (&name("a"), &name("gone"));
    finds("capacity.teams", |it| it.capacity.set_teams(&Default::default()));
    finds("without a node has a job", |it| drop(it.take_job(&name("t-a"))));
    finds("lost execution has a job", |it| it.catalog.edit(a, |job| job.created = LogIndex(0)));
    finds("counts for a limit", |it| {
        it.capacity.begin_run(&it.catalog.jobs()[a].spec, ExecutionId::default(), &[]);
    });
    finds("runs of a backfill", |it| {
        let mut backfill = it.backfills().next().unwrap().clone();
        Arc::make_mut(&mut backfill).active.insert(ExecutionId::default());
        it.flows.store_backfill(backfill);
    });
    finds("unmatched ends", |it| {
        it.flows.meet(&spec("a"), gone, Some(ExecutionId::default()));
    });
    finds("problem has a job", |it| {
        it.alerts.rename(crate::model::lineage::Rename { from: a, to: gone })
    });
    finds("texts have a job", |it| drop(it.writes.set_source(gone, &"# a".into())));
    finds("deliveries have a job", |it| it.writes.count_delivery(gone, (secs(0), 1)));
    finds("paused job exists", |it| {
        let mut pause = it.pauses().open().next().unwrap().clone();
        pause.scope = Scope::Job(gone.clone());
        it.capacity.change_pauses(|pauses| pauses.begin(pause));
    });
}

fn assert_equals_its_snapshot(state: &State) {
    let restored: State = crate::codec::decode("snapshot", &crate::codec::encode(state)).unwrap();
    assert!(restored == *state);
}

#[test]
fn a_cancelled_run_after_a_missed_one_leaves_no_stale_index() {
    let mut bench = newest_level();
    bench.put(JobSpec { concurrency: Concurrency::Queue, ..spec("a") });
    let [_, execution] = [(); 2].map(|()| bench.fire("a", &["n"])[0]);
    bench.at(10).claim("a", Trigger::Schedule, Plan::Miss(String::new())).unwrap();
    assert_eq!(bench.state.failing_jobs().count(), 1);
    bench.at(11).run(Command::Cancel { execution, reason: String::new() });
    assert_equals_its_snapshot(&bench.state);
}

#[test]
fn an_ephemeral_child_with_steps_leaves_no_stale_index() {
    let mut bench = newest_level();
    bench.put(spec("a"));
    let (job, execution, reason) = (name("b"), begin_child(&mut bench), String::new());
    bench.run(Command::Run(
        RunCommand::Approve { job, execution, is_approved: true, reason }.into(),
    ));
    assert_eq!(bench.state.job(&name("b")), None);
    assert_equals_its_snapshot(&bench.state);
}
