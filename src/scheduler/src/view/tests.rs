//! Tests that every entry of the table of options is read, shown and read back.

use serde_json::{Value, json};

use crate::codec;
use crate::model::job::JobSpec;
use crate::model::json::{normalize, parse_job_and_rest};
use crate::model::options::{JobOption, OptionKind, Rules};
use crate::view::{JobView, RulesView};

/// Returns steps for the options that need some.
fn steps() -> Value {
    json!([{ "name": "a", "executor_config": { "command": "a" } }])
}

/// Reads a job with these fields, all of which have to be known.
fn read(mut job: Value) -> Result<JobSpec, String> {
    job["name"] = json!("a");
    if !job["timeout"].is_null() || !job["step_defaults"].is_null() {
        job["steps"] = steps();
    }
    if job["steps"].is_null() {
        job["executor"] = json!("shell");
        job["executor_config"] = json!({ "command": "date" });
    }
    let read = parse_job_and_rest(job.to_string().as_bytes(), &|_| Ok(()));
    let (spec, unknown) = read.map_err(|error| error.to_string())?;
    assert_eq!(unknown, [] as [&str; 0]);
    Ok(spec)
}

/// Returns a value that sets an option: as people may write it, and as the API shows it.
#[allow(clippy::wildcard_enum_match_arm, reason = "the enum is not exhaustive")]
fn example(option: &JobOption) -> (Value, Value) {
    match option.kind {
        OptionKind::Flag if option.is_on_by_default() => (json!("off"), json!(false)),
        OptionKind::Flag => (json!("yes"), json!(true)),
        OptionKind::Count => (json!("1_000"), json!(1000)),
        OptionKind::Duration => (json!("5min"), json!("5m0s")),
        OptionKind::Priority => (json!(" -5"), json!(-5)),
        OptionKind::Tags => (json!({ "rack": 7 }), json!({ "rack": "7" })),
        OptionKind::Text => (json!(12), json!("12")),
        OptionKind::Names => (json!([12, " b ", "b", ""]), json!(["12", "b"])),
        OptionKind::Choice(words) => (json!(words[1].to_uppercase()), json!(words[1])),
        OptionKind::Object if option.name == "hook" => {
            let shown = json!({ "header": "Authorization", "secret": "a" });
            (json!({ "Token": { "secret": "a" } }), json!({ "token": shown }))
        }
        OptionKind::Object if option.name == "step_defaults" => {
            (json!({ "Env": { "A": 1 } }), json!({ "executor_config": { "env": "A=1" } }))
        }
        OptionKind::Object => {
            (json!({ "Days": 3 }), json!({ "days": { "type": "integer", "default": 3 } }))
        }
        OptionKind::Objects => {
            let step = |name, count| {
                json!([{ "name": name, "retries": count,
                         "executor_config": { "command": "a" } }])
            };
            (step("Load", json!("0")), step("load", json!(0)))
        }
        other => panic!("{other:?} has no example"),
    }
}

#[test]
fn every_option_is_read_shown_and_read_back() {
    for option in JobOption::all() {
        let (name, (written, shown)) = (option.name, example(option));
        // `run_on` is shown only with parents, and parents are always shown with it.
        let mut job = json!({ "parents": ["p"] });
        let mut all_shown = json!({ "parents": ["p"], "run_on": "success" });
        if name == "depends_on_past" {
            (job, all_shown) = (json!({ "schedule": "@daily" }), json!({}));
        }
        (job[name], all_shown[name]) = (written, shown);
        if ["timeout", "step_defaults"].contains(&name) {
            (job["steps"], all_shown["steps"]) = (steps(), steps());
        }
        let spec = read(job.clone()).unwrap();
        assert_eq!(json!(RulesView::from(spec.rules())), all_shown);
        assert_eq!(read(json!(JobView::of_spec(&spec))).as_ref(), Ok(&spec), "{name}");
        normalize(&mut job);
        assert_eq!(read(job).as_ref(), Ok(&spec), "{name}");
        assert_eq!(codec::decode::<JobSpec>(name, &codec::encode(&spec)).unwrap(), spec);
    }
}

#[test]
fn option_has_its_level_only_if_it_is_set() {
    for option @ &JobOption { name, .. } in JobOption::all() {
        let level = |value: Value| read(json!({ name: value })).unwrap().rules().level();
        assert_eq!(level(example(option).0), option.level, "{name}");
        assert_eq!(level(Value::Null), 0, "{name}");
    }
}

#[test]
fn flags_and_choices_are_described_with_their_real_default_and_words() {
    for option @ &JobOption { name, default, .. } in JobOption::all() {
        let words = if let OptionKind::Choice(words) = option.kind { words } else { &[] };
        for word in words {
            assert!(option.description.contains(&format!("`{word}`")), "{name} lacks {word}");
        }
        let default = default.trim_matches('`');
        if option.kind == OptionKind::Flag || words.contains(&default) {
            assert_eq!(read(json!({ name: default })).unwrap().rules, None, "{name}");
        }
    }
}

#[test]
fn wrong_type_is_rejected_with_the_name_of_its_option_or_alias() {
    for name in JobOption::all().flat_map(|it| [Some(it.name), it.alias]).flatten() {
        let is_object = ["params", "hook", "prefer", "step_defaults"].contains(&name);
        let error =
            read(json!({ name: if is_object { json!(1) } else { json!({}) } })).unwrap_err();
        assert!(error.starts_with(&format!("Unable to parse payload: {name} must be ")), "{error}");
    }
}

#[test]
fn released_options_keep_their_order_in_answers_and_in_storage() {
    let spec = read(
        JobOption::all().filter(|it| it.level < 9).map(|it| (it.name, example(it).0)).collect(),
    )
    .unwrap();
    let assert_order = |text: String, keys: &str| {
        let places: Vec<_> = keys.split(' ').map(|key| text.find(&format!("\"{key}\":"))).collect();
        assert!(places[0].is_some() && places.is_sorted(), "{text}");
    };
    assert_order(
        serde_json::to_string(&RulesView::from(spec.rules())).unwrap(),
        "parents run_on retry_backoff retry_max_interval retry_jitter retry_on retry_lost \
         node_wait managed_by misfire misfire_grace misfire_max calendars expect_start_within \
         expect_end_by max_runtime output",
    );
    let stored = serde_json::to_string(&Rules::default()).unwrap();
    let last = r#""keeps@2":"Tail","processors@2":[],"node_wait@2":null,"managed_by@2":"""#;
    assert!(stored.contains(last), "a new option has to be the last entry: {stored}");
}

#[test]
fn workflow_is_read_as_people_write_it_and_shown_so_that_it_reads_back() {
    let mut job = json!({
        "schedule": "@manually",
        "retries": 2, "retry_jitter": true,
        "params": { "Regions": ["eu", "us"], "day": { "Type": "Date", "default": "2026-12-24" } },
        "steps": [
            { "Name": "Extract", "results": ["Rows"], "retries": "0", "retry_jitter": "no" },
            { "name": "each", "parents": "EXTRACT", "for_each": { "param": "regions" },
              "at_once": "2",
              "if": [{ "result": "extract.rows", "above": 0, "below": 9 },
                     { "param": "day", "not": "2026-12-25" }],
              "may_fail": "yes", "node_wait": "5min", "tags": { "dc": 1 }, "output": "keep" },
            { "name": "ask", "executor": "approval" },
            { "name": "here", "parents": ["extract"], "same_node_as": "extract" },
            { "name": "end", "run_on": "always", "undoes": ["extract"], "for_each": [1, "a"] },
        ],
    });
    for step in
        job["steps"].as_array_mut().unwrap().iter_mut().filter(|it| it["executor"].is_null())
    {
        step["executor_config"] = json!({ "command": "true" });
    }
    let spec = read(job).unwrap();
    assert_eq!(read(json!(JobView::of_spec(&spec))).as_ref(), Ok(&spec));
    assert_eq!(codec::decode::<JobSpec>("job", &codec::encode(&spec)).unwrap(), spec);
    let [extract, each] = [0, 1].map(|at| spec.of_step(&spec.rules().steps.all()[at]));
    assert_eq!((extract.retries, extract.rules().retry.has_jitter), (0, false));
    assert_eq!((each.retries, each.rules().retry.has_jitter, &each.tags["dc"]), (2, true, "1:1"));
}
