//! Teams learn nothing of each other. The same [`plan`] runs twice, and only what belongs to the
//! other team differs. Whatever differs in the bytes that the team `web` receives is a leak.

mod calls;
mod filters;
mod plan;
mod world;

use std::collections::BTreeSet;

use cronclave_core::planted::{Fault, plant};
use serde_json::Value;

use self::calls::{Expect, Line};
use self::plan::{Common, OTHER_TEAMS, Part};
use self::world::Seen;

/// With the default allocator, a run takes twice as long.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The most differences that a failed test shows.
const SHOWN_MAX: usize = 12;

/// The characters that are shown before and after the start of a difference.
const AROUND: usize = 150;

/// The place at which the two runs differ.
#[derive(Debug)]
struct Difference {
    subject: String,
    texts: [String; 2],
}

/// Runs a part of the plan with both other teams, and returns what `web` has seen in each run.
fn run_twice(part: &Part) -> [Vec<Seen>; 2] {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime can be built").block_on(async {
        let common = Common::new();
        let (first, ids) = plan::run(&common, &OTHER_TEAMS[0], part, None).await;
        let (second, _) = plan::run(&common, &OTHER_TEAMS[1], part, Some(ids)).await;
        [first, second]
    })
}

fn differences([first, second]: &[Vec<Seen>; 2]) -> Vec<Difference> {
    let differ = first.iter().zip(second).filter(|(one, two)| one != two);
    let mut found: Vec<Difference> = differ.map(|(one, two)| difference(one, two)).collect();
    if first.len() != second.len() {
        let texts = [first, second].map(|all| all.len().to_string());
        found.push(Difference { subject: "the number of answers".to_owned(), texts });
    }
    found
}

fn difference(one: &Seen, two: &Seen) -> Difference {
    let same = one.text.chars().zip(two.text.chars()).take_while(|(a, b)| a == b).count();
    let part =
        |it: &Seen| it.text.chars().skip(same.saturating_sub(AROUND)).take(2 * AROUND).collect();
    Difference { subject: one.subject.clone(), texts: [part(one), part(two)] }
}

#[test]
fn a_team_receives_the_same_bytes_whatever_another_team_has() {
    let seen = run_twice(&Part::Whole);
    let wrong: BTreeSet<&str> =
        seen.iter().flatten().filter_map(|it| it.wrong.as_deref()).collect();
    let found = differences(&seen);
    let shown = found.iter().take(SHOWN_MAX).map(|Difference { subject, texts: [one, two] }| {
        format!("{subject}\n  first:  {one:?}\n  second: {two:?}")
    });
    let shown: Vec<String> = wrong.iter().map(ToString::to_string).chain(shown).collect();
    let (wrong, leaks) = (wrong.len(), found.len());
    assert!(shown.is_empty(), "{wrong} unexpected answers, {leaks} leaks:\n{}", shown.join("\n"));
    for (subject, text) in [
        ("events", "event: run"),
        ("events", "event: leader"),
        ("notifications", "web-failing"),
        ("node", "echo web"),
        ("viewer: GET /v1/busy", "web-long"),
        ("viewer: GET /runs", "web-failing"),
        ("viewer: GET /v1/executions", "web-failing"),
        ("viewer: GET /nodes/shared", "web-failing"),
        ("admin: GET /v1/audit?limit=1000", "(another team)"),
        ("admin: GET /v1/audit?limit=1000", "web-1: drain for 1h"),
    ] {
        let has_it = |it: &Seen| it.subject == subject && it.text.contains(text);
        assert!(seen[0].iter().any(has_it), "{subject} never has {text:?}, so it proves nothing");
    }
}

/// Compares two runs with a planted fault. `cronclave-sim mutants` passes the fault, the call to
/// make and the subject that has to differ in the environment.
#[expect(dead_code, reason = "a test only in the copy that has the faults: make mutants")]
fn planted_leak_is_found() {
    let [name, call, subject] = ["CRONCLAVE_FAULT", "CRONCLAVE_CALL", "CRONCLAVE_DIFFERS"]
        .map(|variable| std::env::var(variable).expect(variable));
    let fault = Fault::ALL.iter().copied().find(|fault| fault.name() == name);
    let _planted = plant(Some(fault.expect("the fault exists")));
    let found = differences(&run_twice(&Part::Call(call.leak())));
    assert!(found.iter().any(|it| it.subject == subject), "the leak was not found: {found:#?}");
}

#[test]
fn every_call_and_every_page_is_compared() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let api: Value = serde_json::from_str(&runtime.block_on(plan::openapi())).unwrap();
    let paths = api["paths"].as_object().unwrap();
    let lines: Vec<Line> = calls::lines().collect();
    let mut missing = Vec::new();
    for (path, methods) in paths {
        for (method, call) in methods.as_object().unwrap() {
            // Two refusals are equal, so a call that teams can make has to succeed.
            let covers = |line: &Line| match line.expect {
                _ if !line.method.eq_ignore_ascii_case(method) || !line.has_route(path) => false,
                Expect::From(_) => call["x-teams"] != false,
                Expect::Forbidden => call["x-teams"] == false,
                // A call that only opens a WebSocket has no answer that could succeed here.
                Expect::Error => call["responses"]["101"].is_object(),
            };
            missing.extend((!lines.iter().any(covers)).then(|| format!("{method} {path}")));
        }
    }
    let routes = include_str!("../../../../src/http/src/page/mod.rs").split(".route(\"").skip(1);
    let pages: Vec<&str> = routes.filter_map(|rest| rest.split('"').next()).collect();
    assert!(paths.len() > 50 && pages.len() > 20, "the calls or the pages were not found");
    let pages = pages.into_iter().filter(|page| !lines.iter().any(|line| line.has_route(page)));
    missing.extend(pages.map(str::to_owned));
    assert!(missing.is_empty(), "add these to sim/teams/tests/teams/calls.txt: {missing:?}");
}
