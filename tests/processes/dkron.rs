//! The API of Dkron 4, request by request, against a real server.

use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::Cluster;

/// The requests, and what has to come back.
const GOLDEN: &str = include_str!("../golden/dkron.http");

/// What the server says of its answers.
struct Api(Value);

impl Api {
    /// Why an answer is not as it is described.
    fn breach(&self, method: &str, path: &str, status: u16, answer: &Value) -> Option<String> {
        let path = path.split('?').next().unwrap_or(path).trim_end_matches('/');
        let is_it = |known: &str| {
            let (known, asked) = (known.split('/'), path.split('/'));
            known.clone().count() == asked.clone().count()
                && known.zip(asked).all(|(known, asked)| known == asked || known.starts_with('{'))
        };
        let paths = self.0["paths"].as_object()?;
        // A path without parameters comes before one that has some in their place.
        let exact = paths.get(path);
        let call = exact.or_else(|| paths.iter().find(|(known, _)| is_it(known)).map(|it| it.1));
        let answers = &call?[method.to_lowercase()]["responses"];
        let described = answers.get(status.to_string()).unwrap_or(&answers["default"]);
        let schema = &described["content"]["application/json"]["schema"];
        let whole = json!({ "allOf": [schema], "components": self.0["components"] });
        let validator = jsonschema::validator_for(&whole).expect("the schemas are valid");
        validator.iter_errors(answer).next().map(|error| format!("{error} ({schema})"))
    }
}

/// Why an answer is not the one that is wanted.
fn differs(wanted: &Value, found: &Value) -> Option<String> {
    let whole = || Some(format!("{found} is not {wanted}"));
    match (wanted, found) {
        (Value::String(wanted), Value::String(text)) => match wanted.strip_prefix('~') {
            Some(part) if text.contains(part) => None,
            None if wanted == text => None,
            Some(_) | None => whole(),
        },
        (Value::Object(wanted), Value::Object(_)) => wanted.iter().find_map(|(key, value)| {
            differs(value, &found[key]).map(|why| format!("{key}: {why}"))
        }),
        (Value::Array(wanted), Value::Array(found)) => {
            // Schedules go on for ever: of their instants the first are compared.
            let is_whole = wanted.len() == found.len() || (found.len() == 10 && !wanted.is_empty());
            let pairs = wanted.iter().zip(found);
            let other = pairs.map(|(wanted, found)| differs(wanted, found)).find(Option::is_some);
            if is_whole { other.flatten() } else { whole() }
        }
        _ if wanted == found => None,
        _ => whole(),
    }
}

#[test]
fn clients_of_dkron_get_the_fields_that_they_know() {
    let cluster = Cluster::start(1, 0);
    let requests = GOLDEN
        .split("\n\n")
        .map(|block| block.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>());
    let api = Api(cluster.get(0, "/v1/openapi.json").expect("the server answers").json());
    let mut wrong = Vec::new();
    let mut count = 0;
    for lines in requests.filter(|lines| !lines.is_empty()) {
        let [request, answer] = lines[..] else { panic!("{lines:?} is no request with an answer") };
        let (method, rest) = request.split_once(' ').expect("a method and a path");
        // A body begins with the first brace or bracket behind a blank.
        let body_at = [" {", " ["].iter().filter_map(|sign| rest.find(sign)).min();
        let (path, body) = body_at.map_or((rest, ""), |at| (&rest[..at], &rest[at + 1..]));
        let (status, wanted) = answer.split_once(' ').expect("a status and a body");
        let method: Method = method.parse().expect("a method");
        let path = path.replace(' ', "%20");
        let found = cluster.call(0, method.clone(), &path, body.into());
        let found = found.expect("the server answers");
        let breach = api.breach(method.as_str(), &path, found.status, &found.json());
        wrong.extend(breach.map(|why| format!("{request}\n    is not described: {why}\n")));
        let wanted: Value = serde_json::from_str(wanted).expect(answer);
        let differs = match found.status.to_string() == status {
            true => differs(&wanted, &found.json()),
            false => Some(format!("status {}: {}", found.status, found.json())),
        };
        wrong.extend(differs.map(|why| format!("{request}\n    {why}\n")));
        count += 1;
    }
    assert!(wrong.is_empty(), "{} of {count}:\n{}", wrong.len(), wrong.concat());
}

#[test]
fn a_failed_run_is_reported_as_in_dkron() {
    let cluster = Cluster::start_with(1, 0, &["--enable-prometheus"]);
    let get = |path: &str| cluster.get(0, path).expect("the server answers");
    let config = json!({ "command": "echo out; exit 3", "shell": "true" });
    let mut job = json!({ "name": "a", "schedule": "@manually", "executor": "shell" });
    job["executor_config"] = config;
    cluster.put_job(0, &job);
    let ran = cluster.post(0, "/v1/jobs/a/run?wait=60s", "").expect("the server answers");
    assert_eq!(ran.json()["executions"][0]["output"], "exit status 3\nout\n");
    let execution = ran.header("location").expect("the run has one execution");
    assert_eq!(get(&format!("{execution}/output")).text, "out\n");
    // Midnight may have passed since the run.
    let days = get("/v1/stats?days=2").json();
    let mut failed = [0, 1].map(|day| days["stats"][day]["failed_count"].as_u64());
    failed.sort_unstable();
    assert_eq!(failed, [Some(0), Some(1)]);
    let vars = get("/debug/vars").json();
    assert_eq!(vars["cmdline"][1], "agent");
    assert!(vars["memstats"]["Alloc"].as_u64() > Some(1 << 20), "{vars}");
    let metrics = get("/metrics").text;
    for line in [
        "dkron_scheduler_start 1",
        "dkron_scheduler_job_add{job=\"a\"} 1",
        "dkron_grpc_set_job_count 1",
        "dkron_grpc_execution_done_count 1",
        "dkron_grpc_agent_agent_run_count 1",
        "dkron_job_exit_code{job_name=\"a\"} 3",
        "dkron_job_execution_done_count{exit_code=\"3\",job_name=\"a\"} 1",
    ] {
        assert!(metrics.lines().any(|found| found == line), "no {line} in {metrics}");
    }
}
