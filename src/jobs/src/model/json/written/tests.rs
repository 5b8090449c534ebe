//! Tests of short forms, synonyms and the defaults of steps.

use serde_json::{Value, json};

use crate::executors::references::Kinds;
use crate::executors::{Executor, ShellSettings};
use crate::model::job::JobSpec;
use crate::model::json::{normalize, parse_job_and_rest};
use crate::model::options::table::RulesView;
use crate::model::valid;

/// Reads a job, which has to mean the same after [`normalize`].
fn read(mut job: Value) -> Result<JobSpec, String> {
    (job["name"], job["schedule"]) = (json!("a"), json!("@daily"));
    let parse = |job: &Value| parse_job_and_rest(job.to_string().as_bytes(), &valid::check_new);
    let first = parse(&job);
    normalize(&mut job);
    assert_eq!(parse(&job), first);
    let (spec, unknown) = first.map_err(|error| error.to_string())?;
    assert!(unknown.is_empty(), "{unknown:?}");
    Ok(spec)
}

#[test]
fn short_form_is_the_same_job_as_the_long_one() {
    let config = json!({ "command": "a | b", "shell": "true", "env": "A=1,B=", "timeout": "5m0s" });
    let mut short = json!({ "Command": "a | b", "env": { "A": 1, "B": null }, "timeout": "5min",
        "labels": { "k": 1 }, "metadata": null, "depends_on": "p", "max_parallel": "2" });
    let mut long = json!({ "executor": "shell", "executor_config": config,
        "metadata": { "k": "1" }, "parents": ["p"], "at_once": 2 });
    assert_eq!(read(short.clone()).unwrap(), read(long.clone()).unwrap());
    (short["allow_failure"], long["may_fail"]) = (json!("yes"), json!(true));
    let [short, long] = [short, long].map(|mut step| {
        step["name"] = json!("s");
        read(json!({ "steps": [{ "name": "p", "command": true }, step] })).unwrap()
    });
    assert_eq!(short, long);
}

#[test]
fn variables_of_a_map_keep_their_text_and_are_watched_in_inner_shells() {
    let text = " a,B=\"c\"\\\n${param:p}";
    let job = json!({ "command": "eval \"$A\"", "env": { "A": text }, "params": { "p": "a" } });
    let config = (&read(job).unwrap().executor_config).into();
    assert_eq!(ShellSettings::parse(&config).unwrap().environment, [("A".into(), text.into())]);
    assert_eq!(Executor::Shell.exposures(&config, Kinds::ALL).len(), 1);
}

#[test]
fn steps_get_the_defaults_that_fit_and_are_shown_without_them() {
    let spec = read(json!({
        "env": { "A": "1,2", "B": 2 },
        "step_defaults": { "executor": "docker", "image": "i", "timeout": "1h", "retries": 3 },
        "steps": [
            { "name": "a", "command": "a", "env": { "B": 3 } },
            { "name": "b", "executor": "shell", "command": "b", "env": "", "timeout": 5 },
            { "name": "c", "executor": "approval" },
        ],
    }))
    .unwrap();
    let steps = spec.rules().steps.all().iter().map(|it| json!([it.executor, it.executor_config]));
    let env = r#"{"A":"1,2","B":"3"}"#;
    let right = json!([
        ["docker", { "command": "a", "env": env, "image": "i", "timeout": "1h" }],
        ["shell", { "command": "b", "env": "", "shell": "true", "timeout": "5s" }],
        ["approval", {}],
    ]);
    assert_eq!((steps.collect::<Value>(), spec.retries), (right, 3));
    let shown = json!(RulesView::from(spec.rules()));
    let own = json!({ "name": "a", "executor_config": { "command": "a", "env": "B=3" } });
    assert_eq!(shown["steps"][0], own);
    assert_eq!(read(shown).unwrap().rules, spec.rules);
}

#[test]
fn conflicts_and_mistakes_are_refused() {
    let refused = |mut job: Value, more: Value, error: &str| {
        job.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let found = read(job).unwrap_err();
        assert!(found.contains(error), "{found}");
    };
    for (more, error) in [
        (json!({ "labels": { "a": 1 }, "Metadata": { "b": 1 } }), "labels and metadata mean"),
        (json!({ "executor_config": { "command": "b" } }), "executor_config.command and command"),
        (json!({ "nodes": 0 }), "nodes must be a number from 1"),
        (json!({ "nodes": "" }), "nodes must be a number from 1"),
        (json!({ "nodes": null }), "nodes must be a number from 1"),
        (json!({ "env": [{ "variable": "A", "value": 1 }] }), "write env: { NAME: value }"),
        (json!({ "nodes": 1, "tags": { "a": "b:2" } }), "differs from the number in the tag a"),
        (json!({ "args": ["--dry-run"] }), "write them in command"),
        (json!({ "paused": true, "enabled": true }), "enabled: true contradicts paused: true"),
        (json!({ "suspend": "no", "enabled": "no" }), "suspend: false contradicts enabled: false"),
        (json!({ "user": "ada", "su": "bob" }), "su and user mean the same"),
        (json!({ "paused": "maybe" }), "paused must be true or false"),
        (json!({ "tags": ["daily"] }), "labels: { team: ops } groups jobs"),
        (json!({ "env": [{ "name": "A", "valueFrom": {} }] }), "write env: { NAME: value }"),
        (json!({ "executor": "kubernetes", "image": "a", "user": "a" }), "user is no setting"),
        (json!({ "image": "a" }), "use the executor docker, kubernetes"),
        (json!({ "env": { "A": 1, "V": 1.1 } }), "env.V must be a string, not 1.1"),
        (json!({ "env": { "A=B": 1 } }), "\"A=B\" in env is not valid"),
        (json!({ "env": { "A": "${run:date|or=\"}" } }), "cannot have quotes"),
        (json!({ "env": { "A": "${param:p|utc}" }, "params": { "p": 1 } }), "is not a date"),
        (json!({ "executor": "docker", "image": "a:${run:time}" }), "of the image is not valid"),
        (json!({ "step_defaults": { "cwd": "/" } }), "step_defaults needs steps"),
        (json!({ "description": "a".repeat(4_097) }), "longer than 4096"),
    ] {
        refused(json!({ "command": "a" }), more, error);
    }
    let both = json!([{ "name": "S", "allow_failure": true, "may_fail": false }]);
    for (more, error) in [
        (json!({ "steps": both }), "step s: allow_failure and may_fail"),
        (json!({ "steps": [{ "name": "a", "run": "a" }] }), "is unknown; write command"),
        (json!({ "command": "a" }), "make it a step"),
        (json!({ "retries": 1, "step_defaults": { "retries": 2 } }), "mean the same"),
        (json!({ "step_defaults": { "parents": ["a"] } }), "step_defaults: the field \"parents\""),
        (json!({ "step_defaults": { "executor": "job" } }), "cannot be the default"),
        (json!({ "cwd": "/" }), "no step can use \"cwd\""),
        (json!({ "env": "A=".to_owned() + &"a".repeat(1 << 19) }), "more than 512 KiB"),
    ] {
        let steps = json!([{ "name": "s", "executor": "docker", "image": "a" }]);
        refused(json!({ "steps": steps }), more, error);
    }
}

#[test]
fn fields_of_other_schedulers_mean_what_they_say() {
    let with = |mut job: Value| {
        job["command"] = json!("a");
        read(job).unwrap()
    };
    let variables = json!(["A=1,2", { "B": 2 }, null, { "name": "C", "value": "3" }]);
    for (written, meant) in [
        (json!({ "nodes": 1 }), json!({ "tags": { "role": "cronclave:1" } })),
        (json!({ "Nodes": "All", "tags": { "a": 1 } }), json!({ "tags": { "a": "1" } })),
        (json!({ "nodes": "2", "tags": { "a": "b" } }), json!({ "tags": { "a": "b:2" } })),
        (json!({ "user": "ada" }), json!({ "executor_config": { "su": "ada" } })),
        (json!({ "paused": true, "disabled": false }), json!({ "disabled": true })),
        (json!({ "paused": false, "disabled": true }), json!({ "disabled": true })),
        (json!({ "enabled": false, "success_count": 3 }), json!({ "disabled": true })),
        (json!({ "enabled": "no" }), json!({ "disabled": true })),
        (json!({ "enabled": true, "suspend": false }), json!({})),
        (json!({ "paused": true, "success_count": 3 }), json!({})),
        (json!({ "TZ": "UTC", "retry": 2 }), json!({ "timezone": "UTC", "retries": 2 })),
        (json!({ "x-usual": { "nodes": 0 } }), json!({})),
        (
            json!({ "env": [{ "key": "A", "value": 1 }, { "Name": "B", "Value": 2 }] }),
            json!({ "env": { "A": 1, "B": 2 } }),
        ),
        (json!({ "env": variables }), json!({ "env": { "A": "1,2", "B": 2, "C": 3 } })),
    ] {
        assert_eq!(with(written), with(meant));
    }
    let job = json!({ "name": "a", "schedule": ["@daily", { "cron": "0 9 * * *" }],
        "executor": "http", "executor_config": { "url": "http://a", "headers": { "A": 1, "B": 2 } },
        "nodes": 1, "user": "ada", "paused": true });
    let (spec, rest) = parse_job_and_rest(job.to_string().as_bytes(), &valid::check_new).unwrap();
    assert_eq!(spec.schedule, "@daily\n0 9 * * *");
    assert_eq!(
        [&spec.executor_config["headers"], &spec.tags["role"]],
        ["A: 1\nB: 2", "cronclave:1"]
    );
    assert!(spec.disabled && rest == ["user"], "a request has no account");
}

#[test]
fn short_forms_mean_the_same_with_each_executor_and_dkrons_format_keeps_its_meaning() {
    let parse = |executor: &str, mut job: Value| {
        (job["name"], job["schedule"]) = (json!("a"), json!("@daily"));
        let (key, value) = if executor == "http" { ("url", "http://a") } else { ("command", "a") };
        (job["executor"], job["executor_config"]) = (json!(executor), json!({ key: value }));
        parse_job_and_rest(job.to_string().as_bytes(), &valid::check_new)
    };
    for executor in ["shell", "exec", "http"] {
        let fields = json!({ "enabled": false, "retry": 2, "tz": "Asia/Tokyo" });
        let (spec, rest) = parse(executor, fields).unwrap();
        assert_eq!((spec.disabled, spec.retries, spec.timezone.as_str()), (true, 2, "Asia/Tokyo"));
        assert!(rest.is_empty(), "{rest:?}");
        let (spec, rest) = parse(executor, json!({ "enabled": true })).unwrap();
        assert!(!spec.disabled && rest.is_empty(), "{rest:?}");
        let own_data = json!({ "enabled": "by Ada", "retry": "never", "tz": 1, "user": "ada" });
        let (spec, rest) = parse(executor, own_data).unwrap();
        assert_eq!((spec.disabled, spec.retries, rest.len()), (false, 0, 4), "{executor}");
        for wrong in [json!({ "nodes": 0 }), json!({ "enabled": true, "disabled": true })] {
            assert!(parse(executor, wrong).is_err(), "{executor}");
        }
    }
}

#[test]
fn empty_value_in_a_step_inherits() {
    let with = |mut step: Value| {
        (step["name"], step["command"]) = (json!("s"), json!("a"));
        let defaults = json!({ "user": "" });
        let job = json!({ "user": "ada", "tags": { "db": "shop" }, "step_defaults": defaults,
            "steps": [step] });
        read(job).unwrap()
    };
    for step in [
        json!({ "tags": {} }),
        json!({ "user": "" }),
        json!({ "su": " " }),
        json!({ "executor_config": { "su": "" } }),
    ] {
        assert_eq!(with(step), with(json!({})));
    }
    assert_eq!(with(json!({ "tags": {}, "nodes": 2 })), with(json!({ "nodes": 2 })));
}

#[test]
fn stored_step_with_empty_tags_comes_back_from_a_backup_on_any_one_node() {
    let steps = json!([{ "name": "s", "executor_config": { "command": "a" }, "tags": {} }]);
    let spec = read(json!({ "success_count": 0, "tags": { "db": "shop" }, "steps": steps }));
    let spec = spec.unwrap();
    assert_eq!(json!(spec.tasks().next().unwrap().1.tags), json!({ "role": "cronclave:1" }));
}

#[test]
fn account_and_nodes_of_a_workflow_reach_each_step() {
    let spec = read(json!({ "user": "ada", "nodes": 1, "tags": { "db": "shop" }, "steps": [
        { "name": "a", "command": "a" },
        { "name": "b", "command": "b", "user": "bob", "nodes": "all" },
        { "name": "c", "executor": "docker", "image": "i", "nodes": 2 },
        { "name": "d", "executor": "approval" },
        { "name": "e", "command": "e", "tags": { "db": "hr" } },
        { "name": "f", "command": "f", "tags": { "db": "hr:3" } },
    ] }))
    .unwrap();
    let found = spec.tasks().map(|(_, it)| {
        let user = it.executor_config.get("su").or(it.executor_config.get("user"));
        format!("{} {}", user.unwrap(), &it.tags["db"])
    });
    let right = ["ada shop:1", "bob shop", "ada shop:2", "ada hr:1", "ada hr:3"];
    assert_eq!(Vec::from_iter(found), right);
}
