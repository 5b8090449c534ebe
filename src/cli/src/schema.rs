//! `cronclave schema`: JSON Schemas with which editors complete and check files.
//!
//! They are made from the types of the API, the settings of the executors and the list of an
//! agent's settings. They check names and types; a server checks the rest.

use clap::{Args, ValueEnum};
#[cfg(target_os = "linux")]
use cronclave_config::settings::{KEYS, Key, Kind};
use cronclave_formats::job_schema::job_file;
#[cfg(target_os = "linux")]
use cronclave_formats::value_schemas::{
    DRAFT, boolean, choice, described, duration, list, map_of, number, object, text, zone,
};
#[cfg(target_os = "linux")]
use cronclave_schedule::values;
#[cfg(target_os = "linux")]
use serde_json::{Map, Value, json};

use crate::say;

/// The arguments of `cronclave schema`.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct SchemaArgs {
    /// The kind of file
    #[arg(value_enum, default_value = "jobs")]
    kind: FileKind,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FileKind {
    /// Files with jobs and rules, for apply
    Jobs,
    /// The configuration file of a server or agent
    #[cfg(target_os = "linux")]
    Settings,
}

/// Prints a schema.
pub(crate) fn print(args: SchemaArgs) {
    let schema = match args.kind {
        FileKind::Jobs => job_file(),
        #[cfg(target_os = "linux")]
        FileKind::Settings => settings_file(),
    };
    say(&format!("{schema:#}\n"));
}

#[cfg(target_os = "linux")]
fn settings_file() -> Value {
    let mut fields = Map::new();
    for key in KEYS.iter() {
        let mut hidden = setting(key);
        hidden["doNotSuggest"] = true.into();
        for name in key.names() {
            fields.insert(name.replace('-', "_"), hidden.clone());
            fields.insert(name.to_owned(), setting(key));
        }
    }
    let mut file = object(&fields.into());
    file["$schema"] = DRAFT.into();
    file["title"] = "Cronclave settings".into();
    file
}

#[cfg(target_os = "linux")]
fn setting(key: &Key) -> Value {
    let (mut schema, default) = match key.kind {
        Kind::Switch => (boolean(), values::boolean(key.default).ok().map(Value::from)),
        Kind::Number => (number(), values::whole_number(key.default).ok().map(Value::from)),
        Kind::Text => (text(), None),
        Kind::Zone => (zone(), None),
        Kind::Duration => (duration(), None),
        Kind::Timeout => (json!({ "anyOf": [duration(), choice(["unlimited"])] }), None),
        Kind::List | Kind::AllowList => (list(), None),
        Kind::Tags => (json!({ "anyOf": [map_of(&text()), list()] }), None),
    };
    if !key.default.is_empty() {
        schema["default"] = default.unwrap_or_else(|| key.default.into());
    }
    described(schema, &key.description())
}

#[cfg(test)]
mod tests {
    use cronclave_formats::yaml;
    use cronclave_jobs::model::json::{FIELDS, parse_job};
    use cronclave_scheduler::view::JobView;

    use super::*;

    #[test]
    fn the_schema_of_jobs_takes_what_is_written_or_shown_and_finds_mistakes() {
        let fields = &job_file()["definitions"]["job"]["properties"];
        assert_eq!(FIELDS.iter().find(|name| fields.get(name).is_none()), None);
        let schema = jsonschema::validator_for(&job_file()).unwrap();
        let text = "name: a\ntimezone: UTC\nretries: 2\ndisabled: no\nmetadata: {cost: 12}\n\
                    calendar: rest\nretry_on: any\nmax_runtime: 2h\nmisfire_max: 7\n\
                    executor: shell\nexecutor_config: {command: date, shell: true, timeout: 5min}";
        let job = yaml::parse(text).unwrap();
        let spec = parse_job(job.to_string().as_bytes(), &|_| Ok(())).unwrap();
        for file in [json!([JobView::of_spec(&spec)]), json!({ "jobs": [job] }), job] {
            assert!(schema.is_valid(&file), "{file}");
        }
        for word in ["retries", "UTC", "no", "timeout", "5min", "true", "any", "2h", "7"] {
            assert!(!schema.is_valid(&yaml::parse(&text.replace(word, "x")).unwrap()), "{word}");
        }
    }

    #[test]
    fn the_schema_of_jobs_knows_steps_and_parameters() {
        let schema = jsonschema::validator_for(&job_file()).unwrap();
        let text = "name: a\nschedule: '@daily'\nexecutor: steps\n\
                    params: {n: 1, all: [p, q], mode: {type: choice, of: [u, v], default: u}}\n\
                    steps:\n\
                    - {name: b, executor_config: {command: date}, results: [r], retry_on: any}\n\
                    - {name: c, parents: [b], if: {result: b.r, above: 0}, executor: approval, \
                       executor_config: {question: why, timeout: 8h}}\n\
                    - {name: d, run_on: always, for_each: {param: all}, executor: http, \
                       executor_config: {url: 'http://a', method: GET}}";
        let job = yaml::parse(text).unwrap();
        let spec = parse_job(job.to_string().as_bytes(), &|_| Ok(())).unwrap();
        schema.validate(&json!(JobView::of_spec(&spec))).unwrap();
        schema.validate(&job).unwrap();
        let words = "choice default command results any above question 8h always url";
        for word in words.split(' ') {
            assert!(!schema.is_valid(&yaml::parse(&text.replace(word, "x")).unwrap()), "{word}");
        }
        assert!(!schema.is_valid(&json!({ "name": "a", "executor": "steps" })));
    }

    #[test]
    fn the_schema_of_jobs_knows_short_forms_and_defaults() {
        let schema = jsonschema::validator_for(&job_file()).unwrap();
        let text = "- {name: a, command: date, env: {A: 1}, labels: {a: b}, description: why}\n\
                    - {name: b, timeout: 2h, step_defaults: {executor: docker, image: i}, steps: [\
                       {name: c, allow_failure: yes, executor_config: {pull: never}},\
                       {name: d, depends_on: c, max_parallel: 7}]}";
        schema.validate(&yaml::parse(text).unwrap()).unwrap();
        for word in ["command", "2h", "image", "yes", "depends_on", "7"] {
            assert!(!schema.is_valid(&yaml::parse(&text.replace(word, "x")).unwrap()), "{word}");
        }
        assert!(!schema.is_valid(&json!({ "name": "a", "schedule": "@daily" })));
    }

    #[test]
    fn the_schema_of_settings_takes_all_defaults_and_finds_mistakes() {
        let schema = jsonschema::validator_for(&settings_file()).unwrap();
        schema.validate(&KEYS.iter().map(|key| (key.name, key.default)).collect()).unwrap();
        assert!(schema.is_valid(&json!({ "retry_join": ["a"], "tags": { "rack": 7 } })));
        assert!(!schema.is_valid(&json!({ "sever": true })));
        assert!(!schema.is_valid(&json!({ "server": "maybe" })));
    }
}
