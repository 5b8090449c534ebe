//! The longest turn of a leader for each kind of request at its limits. The aim is under 50 ms.
//!
//! A leader sends no heartbeat during a turn. The figures are processor time of its thread, so
//! other load matters little. Arguments choose groups. `cargo test --features sim --bench turns`
//! runs it with the build of the tests.

#![expect(clippy::print_stdout, reason = "it prints its results")]

mod leader;

use std::sync::Arc;
use std::time::Duration;

use cronclave::dispatch::backfills;
use cronclave::dispatch::plan::edits::{BATCH_EDITS_MAX, Plan};
use cronclave::fuzzing::zone_rules::tzif;
use cronclave::history::query::Select;
use cronclave::id::{JobName, NodeName};
use cronclave::jobs::access::{AccessChange, Rank, Role, Token};
use cronclave::jobs::backfill::{AT_ONCE_MAX, BackfillOptions, TIMES_MAX};
use cronclave::jobs::calendars::{Calendar, DAYS_MAX, Days};
use cronclave::jobs::job::JobSpec;
use cronclave::jobs::json::parse_job;
use cronclave::jobs::nodes::NodeChange;
use cronclave::jobs::notifications::{Notify, Occasion};
use cronclave::jobs::options::NAMES_MAX;
use cronclave::jobs::options::steps::{ELEMENTS_MAX, STEPS_MAX};
use cronclave::jobs::pause_scope::Scope;
use cronclave::jobs::secrets::Secret;
use cronclave::jobs::teams::{TEAMS_MAX, Team};
use cronclave::node::request::{Consistency, Request, RunOptions, Transaction, Write};
use cronclave::schedule::{Replaces, ZoneRules, ZoneUpdate};
use cronclave::state::acknowledgements::Acknowledge;
use cronclave::state::command::{ClusterRule, Counts};
use cronclave::state::run_command::RunCommand;
use serde_json::{Value, json};

use self::leader::{Leader, START};

#[cfg(all(feature = "server", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let groups = [
        ("values", values as fn(&mut Leader)),
        ("definitions", definitions),
        ("calendars", calendars),
        ("steps", steps),
        ("items", items),
        ("backfill", backfill),
        ("many", many),
        ("large", large),
        ("children", children),
        ("access", access),
    ];
    let wanted: Vec<String> = std::env::args().skip(1).filter(|it| !it.starts_with('-')).collect();
    println!("| request | longest turn |\n|---|---|");
    for (name, group) in groups {
        if wanted.is_empty() || wanted.iter().any(|it| it == name) {
            group(&mut Leader::start());
        }
    }
}

fn name(text: &str) -> JobName {
    JobName::new(text).expect("it is a name")
}

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

fn object(count: usize, value: &Value) -> Value {
    names("k", count).into_iter().map(|key| (key, value.clone())).collect()
}

fn job(name: &str, more: &Value) -> Arc<JobSpec> {
    let mut job = json!({ "name": name, "schedule": "@manually", "executor": "shell",
                          "executor_config": { "command": "true" } });
    more.as_object().into_iter().flatten().for_each(|(key, value)| job[key] = value.clone());
    Arc::new(parse_job(job.to_string().as_bytes(), &|_| Ok(())).expect("the job is valid"))
}

/// Returns a run of the job `a`, checked as the API does it.
fn run(leader: &mut Leader, change: impl FnOnce(&mut RunOptions)) -> Write {
    let mut options = RunOptions::default();
    change(&mut options);
    options.check(leader.state().job(&name("a")).expect("it is saved")).expect("they are valid");
    Write::RunAs(name("a"), Arc::new(options))
}

fn change(leader: &mut Leader, jobs: impl Iterator<Item = Arc<JobSpec>>) -> Request {
    let items = jobs.map(Into::into).collect();
    let plan = Plan::new(&leader.state(), items, START, &Role::whole(Rank::Admin));
    Request::Transaction(None, plan.and_then(|it| Transaction::of(&it)).expect("it is valid"))
}

fn values(leader: &mut Leader) {
    for (what, param) in [
        ("a pattern", json!({ "type": "list", "pattern": r"\w{1,64}" })),
        ("100,000 choices", json!({ "type": "list", "of": names("", 100_000) })),
    ] {
        leader.prepare(Write::PutJob(job("a", &json!({ "params": { "ids": param } }))));
        let list = (&json!(vec!["99999"; 2_000])).into();
        let write = run(leader, |it| it.params.extend([("ids".to_owned(), list)]));
        leader.write(&format!("run with a list of 16 KiB and {what}"), write);
    }
    let http = json!({ "executor": "http", "executor_config": { "url": "http://a.invalid" } });
    leader.prepare(Write::PutJob(job("a", &http)));
    let settings = [("expectBody", r"\w{100}".to_owned()), ("body", "${run:id}".repeat(110_000))];
    let settings = settings.into_iter().map(|(key, text)| (key.to_owned(), text)).collect();
    let write = run(leader, |it| it.settings = Some(Arc::new(settings)));
    leader.write("run with settings of 1 MiB", write);
}

fn definitions(leader: &mut Leader) {
    let secrets = names("} ${secret:s", 50_000).concat() + "}";
    for (what, more) in [
        ("70,000 labels", json!({ "metadata": object(70_000, &json!("v")) })),
        ("50,000 secrets", json!({ "executor_config": { "command": format!("echo {secrets}") } })),
        ("16 rare schedules", json!({ "schedule": (["0 0 0 29 2 +mon"; 16].join(";")) })),
    ] {
        leader.write(&format!("save a job with {what}"), Write::PutJob(job("a", &more)));
        leader.write("run it", Write::RunJob(name("a")));
    }
    leader.write("disable it", Write::ToggleJob(name("a")));
    leader.write("set its counters", Write::Count(name("a"), Counts::default()));
    leader.write("delete its history", Write::ForgetRuns(name("a")));
    leader.write("delete it", Write::DeleteJob(name("a")));
}

/// Returns a calendar with single days from 2017 to the middle of 2028, one in each `step`.
fn calendar(name: &str, offset: usize, step: usize) -> Write {
    let days = (736_400..).take(DAYS_MAX).enumerate().map(|(at, day)| {
        let day = if at % step == offset { day } else { day - 10_000 };
        Days::Range { first: day, last: day }
    });
    let days = Some(Arc::new(Calendar { days: days.collect() }));
    Write::Rule(ClusterRule::Calendar { name: name.to_owned(), days })
}

fn calendars(leader: &mut Leader) {
    let all = names("c", NAMES_MAX);
    all.iter().enumerate().for_each(|(at, name)| leader.prepare(calendar(name, at, NAMES_MAX)));
    let spec = job("a", &json!({ "schedule": "@daily", "calendars": all }));
    leader.write("save a job with 64 full calendars and years of holidays", Write::PutJob(spec));
    let write = run(leader, |it| it.time = "2029-01-01".to_owned());
    leader.write("run it for a day", write);
    leader.write("run it now", Write::RunJob(name("a")));
    leader.write("change a calendar", calendar("c0", 0, 2));
}

fn workflow(leader: &mut Leader, what: &str, steps: impl Iterator<Item = Value>) {
    let steps = steps.enumerate().map(|(at, mut step)| {
        step["name"] = format!("s{at}").into();
        step["executor_config"] = json!({ "command": "true" });
        step
    });
    let more =
        json!({ "executor": "steps", "executor_config": {}, "steps": Value::from_iter(steps) });
    leader.write(&format!("save a workflow with {what}"), Write::PutJob(job("a", &more)));
    leader.write("run it", Write::RunJob(name("a")));
    let execution = leader.state().open().next().expect("it runs").run();
    let (select, consistency) = (Select::One(execution), Consistency::Linearizable);
    leader.measure("read its run", Request::Executions { job: name("a"), select, consistency });
    leader.write("cancel its run", Write::Cancel { execution, reason: "x".repeat(1_000) });
}

fn steps(leader: &mut Leader) {
    let parents = |at: usize| names("s", at).split_off(at.saturating_sub(NAMES_MAX));
    workflow(leader, "256 steps", (0..STEPS_MAX).map(|at| json!({ "parents": parents(at) })));
}

fn items(leader: &mut Leader) {
    let step = json!({ "for_each": names("", ELEMENTS_MAX), "at_once": ELEMENTS_MAX });
    workflow(leader, "9,000 items at once", std::iter::repeat_n(step, 9));
}

fn backfill(leader: &mut Leader) {
    leader.prepare(Write::PutJob(job("a", &json!({ "schedule": "@hourly" }))));
    let (state, mut options) = (leader.state(), BackfillOptions::default());
    options.from = START - Duration::from_secs(3_600 * (TIMES_MAX as u64 - 1));
    (options.to, options.at_once) = (START, AT_ONCE_MAX);
    let plan = backfills::plan(&state, state.job(&name("a")).expect("saved"), options, &[], START);
    let command = RunCommand::Backfill(plan.expect("it is valid").runs);
    leader.write("backfill of 100,000 times", Write::Run(Box::new(command)));
}

fn many(leader: &mut Leader) {
    let (all, label) = (names("j", BATCH_EDITS_MAX), "app=a".to_owned());
    let more = json!({ "schedule": "0 3 * * *", "metadata": { "app": "a" } });
    let request = change(leader, all.iter().map(|name| job(name, &more)));
    leader.measure("save 10,000 jobs in one change", request);
    leader.measure("read them", Request::Read(Consistency::Linearizable));
    leader.measure("status", Request::Status);
    leader.measure("members", Request::Members);
    let (scope, reason) = (Scope::Label(label.clone()), "x".repeat(1_000));
    let pause = ClusterRule::Pause { scope: scope.clone(), reason, allows_edits: true };
    leader.write("pause them by label", Write::Rule(pause));
    leader.write("resume them", Write::Rule(ClusterRule::Resume { scope }));
    leader.write("limit them", Write::Rule(ClusterRule::Limit { label, max: Some(1) }));
    let (jobs, note) = (all.iter().map(|it| name(it)).collect(), Some("x".repeat(500)));
    let mut seen = Acknowledge::default();
    (seen.jobs, seen.problem, seen.note) = (jobs, "failed".to_owned(), note);
    leader.write("acknowledge a problem of all", Write::Acknowledge(Box::new(seen)));
    let drain = NodeChange::Drain { lasts: None, reason: String::new() };
    leader.write("drain their node", Write::Node(NodeName::new("alone").expect("valid"), drain));
    leader.write("change their time zone", Write::SetTimezone("Asia/Tokyo".to_owned()));
    let built_in = ZoneRules::built_in();
    let zones = built_in.names().zip(0..).map(|(name, at)| (name.to_owned(), tzif(at).into()));
    let other = Arc::new(ZoneRules::new("2026z", zones.collect()).expect("they are valid"));
    for (what, rules) in [("first time zone rules", built_in), ("new rules for all zones", other)] {
        let update = ZoneUpdate::new(rules, String::new(), Replaces::Any);
        leader.write(what, Write::ZoneRules(Arc::new(update)));
    }
}

fn large(leader: &mut Leader) {
    let all = names("j", 10 * BATCH_EDITS_MAX);
    for (what, hour) in [("save", 3), ("reschedule", 4)] {
        let more = json!({ "schedule": format!("0 {hour} * * *") });
        let request = change(leader, all.iter().map(|name| job(name, &more)));
        leader.measure(&format!("{what} 100,000 jobs in one change"), request);
    }
}

fn children(leader: &mut Leader) {
    for (what, step) in [("1,000 children of a job", 0), ("a chain of 1,000 jobs", 1)] {
        leader.prepare(Write::PutJob(job("j0", &json!({}))));
        let child = |at: u32| {
            job(&format!("j{}", at + 1), &json!({ "parents": [format!("j{}", at * step)] }))
        };
        let request = change(leader, (0..1_000).map(child));
        leader.measure(&format!("save {what}"), request);
        leader.write("delete them", Write::DeleteTree(name("j0")));
    }
}

fn access(leader: &mut Leader) {
    let team = |name: &str| {
        let mut team = Team::default();
        team.prefixes = names(&format!("{name}-"), 64).into_iter().map(|it| it + "-").collect();
        team.nodes = team.prefixes.iter().map(|it| format!("{it}*")).collect();
        let team = team.checked(name).expect("it is valid");
        Write::Access(AccessChange::SetTeam { name: name.to_owned(), team: Some(Arc::new(team)) })
    };
    names("t", TEAMS_MAX - 1).iter().for_each(|name| leader.prepare(team(name)));
    leader.write("save the last of 1,000 teams with 64 prefixes and patterns", team("last"));
    let (name, jobs, labels) = (|| "a".to_owned(), || names("*a*", 256), || names("a=", 256));
    let role = Role { jobs: jobs(), labels: labels(), ..Role::whole(Rank::Editor) };
    leader.write("save a role", Write::Access(AccessChange::SetRole { name: name(), role }));
    let token = Token { hash: [1; 32], role: name(), created: START, expires: None, used: None };
    leader.write("create a token", Write::Access(AccessChange::Grant { name: name(), token }));
    let secret = Secret { sealed: vec![1; 64 << 10], jobs: jobs(), set: START, users: None };
    let secret = ClusterRule::Secret { name: name(), secret: Some(Arc::new(secret)) };
    leader.write("save a secret", Write::Rule(secret));
    let rule = Notify {
        on: Occasion::ALL.to_vec(),
        jobs: jobs(),
        labels: labels(),
        channel: "webhook".to_owned(),
        settings: [("template".to_owned(), "x".repeat(1_000_000))].into_iter().collect(),
        gap: Duration::ZERO,
        after_failures: None,
    };
    let rule = ClusterRule::Notify { name: name(), rule: Some(Arc::new(rule)) };
    leader.write("save a notification rule", Write::Rule(rule));
}
