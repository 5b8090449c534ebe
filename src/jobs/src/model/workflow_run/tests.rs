//! Tests of definitions of steps and parameters, and of all small graphs.

mod repeats;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::*;
use crate::model::job::JobSpec;
use crate::model::json::parse_job;
use crate::model::workflow_walk::{Script, blocked_by, walk};

fn read(mut job: Value) -> Result<JobSpec, String> {
    job["name"] = json!("job");
    if job["schedule"].is_null() {
        job["schedule"] = json!("@manually");
    }
    for step in job["steps"].as_array_mut().into_iter().flatten() {
        if step["executor_config"].is_null() && step["executor"].is_null() {
            step["executor_config"] = json!({ "command": "true" });
        }
    }
    parse_job(job.to_string().as_bytes(), &|_| Ok(())).map_err(|error| error.to_string())
}

fn values(object: Value) -> Values {
    object.as_object().unwrap().iter().map(|(name, it)| (name.clone(), it.into())).collect()
}

fn statuses(run: &WorkflowRun) -> String {
    run.iter().map(|(_, it)| it.status.as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn steps_that_could_never_run_as_they_say_are_rejected_with_their_name() {
    let command = |text: &str| json!({ "command": text });
    for (step, error) in [
        (json!({ "parents": ["c"] }), "step b: it would run after itself: b after c after b"),
        (json!({ "parents": ["x"] }), "step b: parents: unknown step \"x\": the job has a, b, c"),
        (json!({ "name": "A" }), "step number 2: another step has the name a"),
        (json!({ "parent": "a" }), "step b: the field \"parent\" is unknown"),
        (json!({ "run_on": "failure" }), "step b: run_on failure needs parents"),
        (json!({ "run_on": "always" }), "step c: its parent b has run_on always"),
        (json!({ "if": { "result": "a.rows", "above": 0 } }), "the step a does not run before it"),
        (json!({ "if": { "param": "mode", "is": "ful" } }), "must be one of changes, full"),
        (json!({ "if": { "param": "mode" } }), "step b: if: write one of is, not, in"),
        (json!({ "for_each": { "param": "mode" } }), "for_each needs a list"),
        (json!({ "for_each": vec![0; 1_001] }), "at most 1000 are allowed"),
        (json!({ "executor_config": command("a ${param:mod}") }), "unknown parameter \"mod\""),
        (json!({ "executor_config": command("a ${run:item}") }), "${run:item} needs for_each"),
        (
            json!({ "parents": "a", "executor_config": command("a ${result:a.row}") }),
            "result \"row\"",
        ),
        (json!({ "executor_config": {} }), "step b: "),
        (json!({ "metadata": { "db": "other" } }), "the job has the label \"db\" too"),
        (json!({ "parents": "a", "same_node_as": "a", "tags": {} }), "it has tags too"),
        (json!({ "executor": "approval", "executor_config": { "timeout": "31d" } }), "at most 30d"),
        (json!({ "results": { "id": "/id" } }), "has a pointer, but no response"),
    ] {
        let mut b = json!({ "name": "b" });
        b.as_object_mut().unwrap().extend(step.as_object().unwrap().clone());
        let steps =
            json!([{ "name": "a", "results": ["rows"] }, b, { "name": "c", "parents": "b" }]);
        let params = json!({ "mode": { "of": ["changes", "full"] } });
        let job = json!({ "steps": steps, "params": params, "metadata": { "db": "main" } });
        let found = read(job).unwrap_err();
        assert!(found.contains(error), "{found}");
    }
    let without = read(json!({ "executor": "steps" })).unwrap_err();
    assert!(without.contains("the executor steps needs the field steps"), "{without}");
    let required =
        read(json!({ "schedule": "@daily", "params": { "a": {} }, "steps": [{ "name": "a" }] }));
    assert!(required.unwrap_err().contains("parameter a: it needs a default"));
}

#[test]
fn parameter_takes_the_values_of_its_type_and_names_what_is_wrong() {
    let params = json!({
        "text": "", "count": { "type": "integer", "min": -1, "max": 9, "default": 1 }, "dry": false,
        "day": { "type": "date" }, "mode": { "of": ["Full"], "default": "full" }, "list": [],
        "flag": { "pattern": "-[a-z]|", "default": "" },
    });
    let spec = read(json!({ "params": params, "steps": [{ "name": "a" }] })).unwrap();
    let of = |name: &str, value: Value| {
        let mut given = values(json!({ "day": "2026-12-24" }));
        given.insert(name.to_owned(), (&value).into());
        spec.rules().params.of_run(&given).map(|all| all[&name.to_lowercase()].value())
    };
    for (name, given, right) in [
        ("text", json!(12), json!("12")),
        ("COUNT", json!(" -1 "), json!(-1)),
        ("count", json!(""), json!(1)),
        ("dry", json!("Yes"), json!(true)),
        ("mode", json!("FULL"), json!("Full")),
        ("list", json!("a, b,\r\nc,"), json!(["a", "b", "c"])),
        ("list", json!(r#"["a,b", 1]"#), json!(["a,b", "1"])),
        ("flag", json!("-v"), json!("-v")),
    ] {
        assert_eq!(of(name, given), Ok(right));
    }
    for (name, given, error) in [
        ("other", json!(1), "unknown parameter \"other\": the job has count, day"),
        ("text", json!("-rf"), "begins with -"),
        ("list", json!(["a", "--all"]), "begins with -"),
        ("text", json!("a".repeat(16 << 10)), "at most 16384 are allowed"),
        ("count", json!(10), "must be at most 9, not 10"),
        ("count", json!(1.5), "must be a whole number"),
        ("day", json!("2026-02-30"), "must be a date"),
        ("day", Value::Null, "the parameter day is required"),
        ("flag", json!("-v\n-w"), "must match"),
    ] {
        let found = of(name, given).unwrap_err();
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn walk_takes_the_branch_that_its_script_chooses() {
    let spec = read(json!({ "steps": [
        { "name": "count", "results": ["files", "note"] },
        { "name": "many", "parents": "count", "for_each": { "result": "count.files" } },
        { "name": "alarm", "parents": "many", "run_on": "failure" },
        { "name": "load", "parents": "many" },
        { "name": "end", "run_on": "always" },
    ] }));
    let spec = spec.unwrap();
    let script = |failures: &[(&str, Option<&str>)]| Script {
        failures: failures.iter().map(|(a, b)| (a.to_string(), b.map(str::to_owned))).collect(),
        results: values(json!({ "count.files": ["a", "b"] })),
        ..Script::default()
    };
    let of = |script: Script| walk(&spec, &script).map(|run| statuses(&run));
    assert_eq!(of(script(&[])).unwrap(), "succeeded succeeded left_out succeeded succeeded");
    assert_eq!(
        of(script(&[("many", Some("b"))])).unwrap(),
        "succeeded failed succeeded blocked succeeded"
    );
    let cancelled = of(Script { cancel_in: Some("many".to_owned()), ..script(&[]) });
    assert_eq!(cancelled.unwrap(), "succeeded failed blocked blocked succeeded");
    assert!(of(Script::default()).unwrap_err().contains("depends on the result count.files"));
    assert!(of(script(&[("many", Some("c"))])).unwrap_err().contains("no item \"c\""));
    assert!(of(script(&[("alarm", None)])).unwrap_err().contains("does not start in this run"));
    assert_eq!(blocked_by(spec.rules().steps.all(), 0), ["many", "load"]);
}

/// Ends the active steps of a run in every order and with every outcome, and checks each start.
/// `ends` collects the final statuses by the steps that were made to fail.
fn explore(mut run: WorkflowRun, started: [bool; 4], ends: &mut BTreeMap<[bool; 4], String>) {
    let mut started = started;
    let status = |run: &WorkflowRun, at: usize| run.steps[at].status;
    let is_bad =
        |run: &WorkflowRun, at| matches!(status(run, at), StepStatus::Failed | StepStatus::Blocked);
    for event in run.advance(Wall::EPOCH, run_values::ValueRules::Exact) {
        let (Event::Begins(at, _) | Event::Passed(at)) = event;
        assert!(!std::mem::replace(&mut started[at], true), "a step is decided once");
        let (step, runs) = (&run.definition.all()[at], matches!(event, Event::Begins(..)));
        assert!(step.parents.iter().all(|parent| status(&run, *parent).has_ended()));
        let after_trouble = step.parents.iter().any(|parent| is_bad(&run, *parent));
        let after_success =
            step.parents.iter().any(|it| status(&run, *it) == StepStatus::Succeeded);
        assert_eq!(
            runs,
            match step.run_on {
                StepRunOn::Success => !after_trouble && (after_success || step.parents.is_empty()),
                StepRunOn::Failure => after_trouble,
                StepRunOn::Completion | StepRunOn::Always => true,
            }
        );
        let is_rest_over =
            run.iter().all(|(it, is)| it.run_on == StepRunOn::Always || is.status.has_ended());
        assert!(step.run_on != StepRunOn::Always || is_rest_over, "cleanup runs last");
    }
    let active: Vec<usize> = (0..4).filter(|at| status(&run, *at) == StepStatus::Active).collect();
    if active.is_empty() {
        assert!(run.has_ended() && started == [true; 4], "each step has a record");
        let failed = [0, 1, 2, 3].map(|at| status(&run, at) == StepStatus::Failed);
        assert_eq!(run.failures().next().is_some(), failed.contains(&true));
        let known = ends.entry(failed).or_insert_with(|| statuses(&run));
        assert_eq!(*known, statuses(&run), "the order of ends decides nothing");
    }
    for (at, has_succeeded) in active.into_iter().flat_map(|at| [(at, true), (at, false)]) {
        let mut next = run.clone();
        next.on_ended((at, 0), has_succeeded);
        explore(next, started, ends);
    }
}

#[test]
fn all_graphs_of_four_steps_keep_the_rules_with_every_outcome_and_order() {
    const EDGES: [(usize, usize); 6] = [(0, 1), (0, 2), (0, 3), (1, 2), (1, 3), (2, 3)];
    let mut graphs = 0;
    for (edges, kinds) in (0..64).flat_map(|edges| (0..81).map(move |kinds| (edges, kinds))) {
        // Children stand before their parents, as they may in a file.
        let step = |at: usize| {
            let parents = (0..6).filter(|bit| edges >> bit & 1 == 1 && EDGES[*bit].0 == at);
            let parents: Vec<String> = parents.map(|bit| format!("s{}", EDGES[bit].1)).collect();
            let words = match parents.is_empty() {
                true => ["success", "always", "failure"],
                false => ["success", "completion", "failure"],
            };
            json!({ "name": format!("s{at}"), "parents": parents,
                    "run_on": words[kinds / 3_usize.pow(at as u32) % 3] })
        };
        let Ok(spec) = read(json!({ "steps": ([0, 1, 2, 3].map(step)) })) else { continue };
        let definition = (spec.rules().steps.clone(), spec.inherited(), Revision(1));
        explore(
            WorkflowRun::new(definition, RunTimes::default(), Values::new()),
            [false; 4],
            &mut BTreeMap::new(),
        );
        graphs += 1;
    }
    assert!(graphs > 1_000, "{graphs}");
}
