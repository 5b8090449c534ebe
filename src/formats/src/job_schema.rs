//! The JSON Schema of files with jobs, for editors: [`job_file`].

use cronclave_jobs::executors::{Executor, Field, FieldKind};
use cronclave_jobs::model::job::Concurrency;
use cronclave_jobs::model::job::Concurrency::{Allow, Forbid, Queue, Replace};
use cronclave_jobs::model::options::steps::{APPROVAL, STEPS};
use cronclave_jobs::model::options::{JobOption, OptionKind, PRIORITY_MAX};
use cronclave_scheduler::view::JobView;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use crate::cluster_file::{ClusterFile, RENAMED_FROM};
use crate::job_definition::KEPT;
use crate::value_schemas::{
    DRAFT, boolean, choice, described, duration, list, map_of, number, object, text, zone,
};

/// Returns the schemas of the fields of a type, by name.
fn fields_of<T: JsonSchema>() -> Value {
    let settings = SchemaSettings::draft07().with(|it| it.inline_subschemas = true);
    settings.into_generator().into_root_schema_for::<T>().to_value()["properties"].take()
}

/// Returns the schema of a file. That of one job is at `#/definitions/job`.
pub fn job_file() -> Value {
    let one = json!({ "$ref": "#/definitions/job" });
    let list = json!({ "type": "array", "items": one });
    let mut sections = fields_of::<ClusterFile>();
    sections["jobs"] = list.clone();
    let named = Value::from_iter(Executor::ALL.iter().copied().map(settings_of));
    let mut unnamed = settings_of(Executor::Shell);
    unnamed["if"]["required"] = json!([]);
    json!({
        "$schema": DRAFT,
        "title": "Cronclave jobs",
        "anyOf": [one, list, with_extensions(object(&sections))],
        "definitions": {
            "job": job(), "executor_config": { "allOf": named }, "shell_config": unnamed,
        },
    })
}

/// Allows the keys that hold YAML anchors in the schema of an object.
fn with_extensions(mut object: Value) -> Value {
    object["patternProperties"] = json!({ "^[xX]-": {} });
    object
}

fn job() -> Value {
    let mut fields = fields_of::<JobView<'_>>();
    for (name, field) in fields.as_object_mut().into_iter().flatten() {
        let about = field["description"].as_str().unwrap_or_default().replace('\n', " ");
        *field = described(job_field(name, field), &about);
    }
    for option in JobOption::all() {
        fields[option.name] = job_option(option);
        if let Some(alias) = option.alias.filter(|alias| fields.get(alias).is_none()) {
            fields[alias] = job_option(option);
        }
    }
    let about = "The earlier name. A job that has it is renamed, and keeps its history.";
    fields[RENAMED_FROM] = described(json!({ "type": ["string", "null"] }), about);
    fields["params"] = described(map_of(&param()), about_of(&fields["params"]));
    fields["hook"] = described(hook(), about_of(&fields["hook"]));
    let steps = json!({ "type": ["array", "null"], "items": step(&fields) });
    let defaults = step_defaults(&steps["items"]["properties"]);
    fields["step_defaults"] = described(defaults, about_of(&fields["step_defaults"]));
    add_short_forms(&mut fields);
    for (name, schema, about) in [
        ("enabled", boolean(), "false disables the job."),
        ("paused", boolean(), "true disables the job."),
        ("suspend", boolean(), "true disables the job."),
        ("tz", text(), "Another name for timezone."),
    ] {
        fields[name] = described(schema, about);
    }
    fields["steps"] = described(steps, about_of(&fields["steps"]));
    let mut job = with_extensions(object(&fields));
    job["required"] = json!(["name"]);
    let actions = ["executor_config", "steps", "command", "image"];
    let needs_one = Value::from_iter(actions.map(|name| json!({ "required": [name] })));
    let is_built_in = json!({ "properties": { "executor": { "enum": Executor::names() } } });
    // Steps without an executor have the settings of shell, unless the defaults name another.
    let mut is_shell = json!({ "properties": { "step_defaults": has_executor("shell") } });
    is_shell["properties"]["step_defaults"]["required"] = json!([]);
    let shell = json!({ "$ref": "#/definitions/shell_config" });
    job["allOf"] = json!([
        { "$ref": "#/definitions/executor_config" },
        { "if": has_executor(STEPS), "then": { "required": ["steps"] } },
        { "if": is_built_in, "then": { "anyOf": needs_one } },
        { "if": is_shell, "then": { "properties": { "steps": { "items": shell } } } },
        shell,
    ]);
    job
}

/// Returns the schemas of the fields that a job can have in a request, but not in an answer.
pub fn short_forms() -> Vec<(String, Value)> {
    let (mut all, shown) = (job(), fields_of::<JobView<'_>>());
    let fields = all["properties"].as_object_mut().map(std::mem::take).unwrap_or_default();
    fields
        .into_iter()
        .filter(|(name, _)| shown.get(name).is_none() && name != RENAMED_FROM)
        .collect()
}

/// Adds the synonyms of these fields, and the settings that need no `executor_config`.
fn add_short_forms(fields: &mut Value) {
    let count = json!({ "type": ["integer", "string", "null"], "examples": [1, "all"] });
    fields["nodes"] =
        described(count, "On how many of the matching nodes each run starts, or all.");
    fields["user"] = described(text(), "The account that runs the command.");
    fields["retry"] = described(number(), "Another name for retries.");
    for (other, own) in JobOption::SYNONYMS {
        if let Some(schema) = fields.get(own).cloned() {
            fields[other] = described(schema, &format!("Another name for {own}."));
        }
    }
    for field in [Executor::Shell, Executor::Docker].into_iter().flat_map(Executor::fields) {
        if JobOption::SHORT_SETTINGS.contains(&field.name) && fields.get(field.name).is_none() {
            fields[field.name] = executor_setting(field);
        }
    }
}

/// Returns the schema of `step_defaults`. `step` has those of the fields of a step.
fn step_defaults(step: &Value) -> Value {
    let names = ["executor", "executor_config", "nodes", "user"]
        .into_iter()
        .chain(JobOption::SHORT_SETTINGS);
    let mut all =
        object(&names.chain(JobOption::INHERITED).map(|it| (it, step[it].clone())).collect());
    all["type"] = json!(["object", "null"]);
    all["allOf"] = json!([
        { "$ref": "#/definitions/executor_config" },
        { "$ref": "#/definitions/shell_config" },
    ]);
    all
}

fn about_of(schema: &Value) -> &str {
    schema["description"].as_str().unwrap_or_default()
}

fn has_executor(name: &str) -> Value {
    json!({ "properties": { "executor": { "const": name } }, "required": ["executor"] })
}

/// Returns the rule for the `executor_config` of a job or step that names this executor.
fn settings_of(executor: Executor) -> Value {
    let all = executor.fields().iter();
    let mut config = object(&all.map(|it| (it.name, executor_setting(it))).collect());
    config["additionalProperties"] = executor.has_own_settings().into();
    let then = json!({ "properties": { "executor_config": config } });
    json!({ "if": has_executor(executor.name()), "then": then })
}

/// Returns the schema of a parameter: a declaration, or only its default.
fn param() -> Value {
    let bound = |about| described(json!({ "type": ["integer", "string", "null"] }), about);
    let kinds = ["text", "integer", "boolean", "date", "choice", "list"];
    let mut param = object(&json!({
        "type": described(choice(kinds), "The type of its values."),
        "default": described(json!({}), "The value if a run has none. Without it one is required."),
        "description": described(text(), "An explanation for people."),
        "of": described(list(), "The allowed texts of a choice or a list."),
        "choices": described(list(), "Another name for of."),
        "trusted": trusted(),
        "pattern": described(text(), "A regular expression that a whole text has to match."),
        "min": bound("The least value of an integer, or length of a text or list."),
        "max": bound("The greatest value of an integer, or length of a text or list."),
    }));
    param["type"] = json!(["object", "array", "string", "number", "boolean", "null"]);
    param
}

fn trusted() -> Value {
    described(boolean(), "Whether any value may reach a place where a command could run it.")
}

fn hook() -> Value {
    let proof = object(&json!({
        "header": described(text(), "The header that has the proof."),
        "secret": described(text(), "The name of a secret of the cluster."),
    }));
    let mut hook = object(&json!({
        "signature": described(proof.clone(), "The header has the HMAC-SHA256 of the body."),
        "token": described(proof, "The header has the secret itself."),
        "delivery_header": described(text(), "The header with the id of a delivery."),
        "only": described(map_of(&json!({})), "Values of JSON pointers or headers for a run."),
        "params": described(map_of(&text()), "The JSON pointer for each parameter."),
        "per_minute": described(number(), "The most runs in a minute. Default: 60."),
    }));
    hook["type"] = json!(["object", "null"]);
    hook
}

/// Returns the schema of a step. `job` has those of the fields of a job.
fn step(job: &Value) -> Value {
    let source = json!({
        "param": described(text(), "The name of a parameter."),
        "result": described(text(), "A result of an earlier step, as STEP.NAME."),
    });
    let mut condition = source.clone();
    for comparison in ["is", "not", "in", "above", "below", "or"] {
        condition[comparison] = json!({});
    }
    let condition = object(&condition);
    let conditions = json!({ "anyOf": [condition, { "type": "array", "items": condition }] });
    let items = json!({ "anyOf": [{ "type": "array" }, object(&source)] });
    let run_on = choice(["success", "failure", "completion", "always"]);
    let result = object(&json!({ "pointer": text(), "trusted": trusted() }));
    let result = json!({ "anyOf": [text(), result] });
    let results = json!({ "anyOf": [list(), map_of(&result)] });
    let executors = [Executor::names(), vec![APPROVAL, "job", "wait"]].concat();
    let mut fields = json!({
        "name": described(text(), "The name of the step, unique in its job."),
        "parents": described(list(), "The steps after which it is decided."),
        "run_on": described(run_on, "How its parents must end for it to run."),
        "if": described(conditions, "The step is left out unless these comparisons hold."),
        "may_fail": described(boolean(), "Whether its failure counts as a success."),
        "for_each": described(items, "The list for whose items it runs."),
        "at_once": described(number(), "The most items, or nodes, at the same time."),
        "same_node_as": described(text(), "The step on whose nodes it runs."),
        "undoes": described(list(), "The steps that a rerun has to do again after it."),
        "results": described(results, "The names of its results, or a JSON pointer for each."),
        "executor": { "type": "string", "examples": executors, "default": "shell" },
    });
    for name in
        JobOption::INHERITED.into_iter().chain(["executor_config", "metadata", "max_runtime"])
    {
        fields[name] = job[name].clone();
    }
    add_short_forms(&mut fields);
    let approval = object(&json!({
        "role": described(text(), "The role that decides. By default any operator."),
        "question": described(text(), "The question for people."),
        "timeout": described(duration(), "The step fails after this time. Default: 24h."),
    }));
    let values = json!({ "type": ["object", "string", "null"] });
    let mut step = object(&fields);
    step["required"] = json!(["name"]);
    step["allOf"] = json!([
        { "$ref": "#/definitions/executor_config" },
        { "if": has_executor(APPROVAL), "then": { "properties": { "executor_config": approval } } },
        link("job", "params", described(values, "The parameters of its run."), "none"),
        link("wait", "date", described(text(), "The day or time. Default: ${run:date}."), "24h"),
    ]);
    step
}

/// Returns the rule for a step that runs another job or waits for one. `own` is its third setting.
fn link(executor: &str, own: &str, schema: Value, timeout: &str) -> Value {
    let about = format!("The step fails after this time. Default: {timeout}.");
    let mut config = object(&json!({
        "job": described(text(), "The name of the other job."),
        "timeout": described(duration(), &about),
    }));
    config["properties"][own] = schema;
    config["required"] = json!(["job"]);
    json!({
        "if": has_executor(executor),
        "then": { "properties": { "executor_config": config }, "required": ["executor_config"] },
    })
}

/// Returns what a file can have for a field. `shown` is its schema in the answers of the API.
fn job_field(name: &str, shown: &Value) -> Value {
    let is = |kind: &str| shown["type"] == kind || shown["type"][0] == kind;
    match name {
        "executor" => {
            let names = [Executor::names(), vec![STEPS]].concat();
            json!({ "type": "string", "examples": names })
        }
        "executor_config" => json!({ "type": ["object", "null"] }),
        "schedule" => {
            json!({ "type": ["string", "array"], "examples": ["30 2 * * *", "@every 5min"] })
        }
        "timezone" => zone(),
        "concurrency" => choice([Allow, Forbid, Queue, Replace].map(Concurrency::as_str)),
        "processors" => map_of(&map_of(&text())),
        "parent_job" => text(),
        // A list of jobs that the cluster has printed can be applied again.
        _ if KEPT.contains(&name) => json!({ "readOnly": true, "doNotSuggest": true }),
        _ if is("boolean") => boolean(),
        _ if is("integer") => number(),
        _ if is("object") => map_of(&text()),
        _ => text(),
    }
}

fn job_option(option: &JobOption) -> Value {
    let schema = match option.kind {
        OptionKind::Flag => boolean(),
        OptionKind::Count => number(),
        OptionKind::Duration => duration(),
        OptionKind::Names => list(),
        OptionKind::Choice(words) => choice(words.iter().copied()),
        OptionKind::Object => json!({ "type": ["object", "null"] }),
        OptionKind::Tags => map_of(&text()),
        OptionKind::Objects => json!({ "type": ["array", "null"] }),
        OptionKind::Priority => {
            let types = ["integer", "string", "null"];
            json!({ "type": types, "minimum": -PRIORITY_MAX, "maximum": PRIORITY_MAX })
        }
        OptionKind::Text | _ => text(),
    };
    described(schema, &format!("{} Default: {}.", option.description, option.default))
}

fn executor_setting(field: &Field) -> Value {
    let mut schema = match field.kind {
        _ if matches!(field.name, "timeout" | "kill_grace") => duration(),
        _ if matches!(field.name, "env" | "headers") => {
            json!({ "type": ["object", "array", "string", "null"], "items": {},
                    "additionalProperties": text() })
        }
        _ if matches!(field.name, "allowed_exitcodes" | "expectCode" | "volumes") => {
            json!({ "type": ["array", "integer", "string", "null"] })
        }
        FieldKind::Line | FieldKind::Text(_) | FieldKind::Ignored => text(),
        FieldKind::Flag => boolean(),
        // Some executors take more words than their forms offer, such as other methods of HTTP.
        FieldKind::Choice(words) => json!({ "type": "string", "examples": words }),
        FieldKind::Object => json!({ "type": ["object", "string"] }),
    };
    if !field.example.is_empty() {
        schema["examples"] = json!([field.example]);
    }
    described(schema, &format!("{}. {}", field.label, field.help))
}
