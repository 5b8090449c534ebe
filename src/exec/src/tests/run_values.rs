//! Tests of the values of a run in settings, and of the places in which they are allowed.

use axum::Router;
use axum::http::{HeaderMap, Uri};
use cronclave_jobs::executors::references::{self, Format, Kinds};
use cronclave_jobs::model::json::parse_job;
use cronclave_jobs::model::options::parameters::PARAMS_LEN_MAX;
use cronclave_jobs::model::valid;
use serde_json::{Value, json};

use super::*;

/// Values that would do harm as syntax, or if they were split or searched.
pub(super) const VALUES: [&str; 8] = [
    "it's \"a\"  b",
    "$(echo ran) `echo ran` $HOME $$",
    "a\nEND\necho ran; b",
    "a,B=c",
    "/* \\",
    "-n",
    "${secret:db} ${param:p}",
    "",
];

/// The secret `db`, which looks like a reference.
pub(super) const SECRET: &str = "s3\"${param:p}";

/// Returns an order in which every reference has this value.
pub(super) fn order(executor: &str, config: &[(&str, &str)], value: &str) -> LaunchSpec {
    let mut spec = LaunchSpec { executor: executor.to_owned(), ..launch(config) };
    for found in config.iter().flat_map(|(_, text)| references::valid(text, Kinds::ALL)) {
        let text = (found.format == Format::Json).then(|| json!(value).to_string());
        spec.run.values.insert(found.text.to_owned(), text.unwrap_or_else(|| value.to_owned()));
    }
    if value.len() <= PARAMS_LEN_MAX {
        spec.run.variables.insert("CRONCLAVE_PARAM_P".to_owned(), value.to_owned());
    }
    spec
}

/// Runs an order on a node that has [`SECRET`].
pub(super) async fn run_on(terms: Terms, spec: LaunchSpec) -> RunResult {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("db"), SECRET).unwrap();
    let terms = Terms { secrets: Secrets { vault: None, dir: Some(dir.path().into()) }, ..terms };
    let (events, receiver) = mpsc::channel(16);
    let executor = Executor::with(events, Handle::current(), terms, Outputs::default());
    executor.launch(spec);
    finished(receiver).await.0
}

async fn run(spec: LaunchSpec) -> RunResult {
    run_on(Terms::default(), spec).await
}

/// Saves a job with the parameter `p` and these further fields.
fn save(mut job: Value) -> Result<(), String> {
    job["name"] = json!("a");
    job["schedule"] = json!("@manually");
    job["params"] = json!({ "p": { "type": "text" } });
    let saved = parse_job(job.to_string().as_bytes(), &valid::check_new);
    saved.map(drop).map_err(|error| error.to_string())
}

/// Returns a job that has one setting besides those that its executor needs.
fn job(executor: &str, key: &str, text: &str) -> Value {
    let mut config = match executor {
        "script" => json!({ "command": "true", "shell": "true" }),
        "http" => json!({ "url": "http://127.0.0.1/" }),
        "grpc" => json!({ "url": "127.0.0.1:1/a.B/C" }),
        "nats" => json!({ "url": "127.0.0.1:1", "subject": "s" }),
        "gcppubsub" => json!({ "project": "p", "topic": "t" }),
        "docker" | "kubernetes" => json!({ "image": "a" }),
        "ecs" => json!({ "taskdefName": "a" }),
        _ => json!({ "command": "true" }),
    };
    config[key] = json!(text);
    json!({ "executor": executor.replace("script", "shell"), "executor_config": config })
}

#[tokio::test]
async fn value_is_one_word_wherever_it_stands_in_a_script() {
    for script in [
        "f ${param:p}",
        "f \"${param:p|or=a 'b, c}\"",
        "f '${param:p}'",
        "# don't ${param:p}\ntrue 2>&1 && f \\\n ${param:p}",
        "a=${param:p}; f \"$a\"",
        "printf %s \"$(f ${param:p})\"",
        "printf %s \"$( (true); f '${param:p}')\"",
        "printf %s \"$(case ${param:p} in ${param:p}) f '${param:p}';; esac)\"",
        "printf %s \"$(cat <<END\n1<${param:p}>\nEND\n)\"",
        "a=$(cat <<-END\n\t1<$(printf %s ${param:p})>\n\tEND\n); printf %s \"$a\"",
        ": <<A <<'B'\nit's\nA\n\"`\nB\n: $((1 << 2)) ${#1} `:`; f ${param:p}",
        "f \"$CRONCLAVE_PARAM_P\"",
    ] {
        let script = format!("f() {{ printf '%s<%s>' $# \"$1\"; }}; : ${{secret:db}}\n{script}");
        assert_eq!(save(job("script", "command", &script)), Ok(()), "{script}");
        for value in VALUES {
            let result = run(order("shell", &[("command", &script), ("shell", "1")], value)).await;
            assert_eq!(result.output, format!("1<{value}>"), "{script} {result:?}");
        }
    }
    let script = "echo $${param:p} '$${param:p}' \\${param:p} ${result:-none}";
    let result = run(order("shell", &[("command", script), ("shell", "1")], "5")).await;
    assert_eq!(result.output, "$5 $5 ${param:p} none\n");
}

#[tokio::test]
async fn value_is_one_argument_or_variable_and_is_never_searched() {
    let command = "sh -c 'printf \"%s<%s><%s><%s>\" $# \"$1\" \"$A\" \"$2$B\"' sh \
                   ${param:p|or=a b} ${secret:db}";
    let config = [("command", command), ("env", "A=${param:p|or=a,b}")];
    for value in VALUES {
        let result = run(order("shell", &config, value)).await;
        assert_eq!(result.output, format!("2<{value}><{value}><***>"), "{result:?}");
    }
}

#[tokio::test]
async fn long_value_reaches_a_script_and_fails_a_command_with_a_reason() {
    let value = "\u{20ac} '\n".repeat(174_000);
    let script = "#!/bin/sh\nprintf %s ${param:p} | wc -c";
    let result = run(order("shell", &[("command", script), ("shell", "1")], &value)).await;
    assert_eq!(result.output, format!("{}\n", value.len()), "{result:?}");
    let result = run(order("shell", &[("command", "echo ${param:p}")], &value)).await;
    assert!(result.reason.contains("128 KiB for an argument"), "{result:?}");
}

#[tokio::test]
async fn request_has_the_id_of_its_step_or_else_of_its_run() {
    let echo = |headers: HeaderMap| async move { format!("{:?}", headers.get("x-cronclave-id")) };
    let url = secret_stores::serve(Router::new().fallback(echo)).await;
    let mut spec = order("http", &[("url", &url)], "");
    spec.run.variables.insert("CRONCLAVE_RUN".to_owned(), "5-0".to_owned());
    assert_eq!(run(spec.clone()).await.output, r#"Some("5-0")"#);
    spec.run.is_step = true;
    assert_eq!(run(spec.clone()).await.output, r#"Some("5-0")"#, "a step has called the run");
    spec.run.variables.insert("CRONCLAVE_STEP".to_owned(), "a".to_owned());
    assert_eq!(run(spec.clone()).await.output, "None", "an older leader sends no id of the step");
    spec.run.variables.insert("CRONCLAVE_STEP_ID".to_owned(), "5-0.1.a.2".to_owned());
    assert_eq!(run(spec).await.output, r#"Some("5-0.1.a.2")"#);
}

#[tokio::test]
async fn program_gets_values_in_its_settings() {
    for value in VALUES {
        let config = [("command", "cat"), ("title", "${param:p}!"), ("key", "${secret:db}")];
        let request: Value =
            serde_json::from_str(&run(order("exec", &config, value)).await.output).unwrap();
        let config = &request["config"];
        // Only the exact secret is masked, here with the escapes of JSON.
        assert_eq!(
            (&config["title"], &config["key"]),
            (&json!(format!("{value}!")), &json!("***"))
        );
    }
}

#[tokio::test]
async fn allow_commands_judges_the_command_with_its_values() {
    let commands = ["echo eu", "/bin/sh -c echo eu", "/bin/sh -c echo 'a; echo b'"];
    let allowed = Allowed { commands: commands.map(str::to_owned).into(), ..Allowed::default() };
    for (command, shell, value, is_allowed) in [
        ("echo ${param:p}", "0", "eu", true),
        ("echo ${param:p}", "0", "us", false),
        ("echo ${param:p}", "1", "eu", true),
        ("echo ${param:p}", "1", "us", false),
        ("echo ${param:p}a; echo b${param:p}", "1", "'", false),
    ] {
        let terms = Terms { allowed: allowed.clone(), ..Terms::default() };
        let spec = order("shell", &[("command", command), ("shell", shell)], value);
        let result = run_on(terms, spec).await;
        assert_eq!(result.reason.contains("allow-commands"), !is_allowed, "{command} {result:?}");
        assert_eq!(result.output == "eu\n", is_allowed, "{command} {result:?}");
    }
}

#[tokio::test]
async fn value_stays_in_its_part_of_a_request() {
    let echo = |uri: Uri, headers: HeaderMap, body: String| async move {
        format!("{uri} {} {body}", headers.get("x-p").map_or("-", |it| it.to_str().unwrap()))
    };
    let server = secret_stores::serve(Router::new().fallback(echo)).await;
    let url = format!("{server}/a/${{param:p}}/b?c=${{param:p}}");
    let body = "[${param:p|json}] ${param:p|raw}";
    let config =
        [("url", &*url), ("method", "POST"), ("headers", "X-P: ${param:p}"), ("body", body)];
    let result = run(order("http", &config, "../\"&d=#%")).await;
    let encoded = "..%2F%22%26d%3D%23%25";
    let right = format!(r#"/a/{encoded}/b?c={encoded} ../"&d=#% ["../\"&d=#%"] ../"&d=#%"#);
    assert_eq!(result.output, right);
    for (value, reason) in [
        ("..", "a value in url gives the path segment \"..\""),
        (".", "a value in url gives the path segment \".\""),
        ("", "a value in the path of url is empty"),
        ("a\r\nX-Other: b", "a value for the header X-P has a line break"),
    ] {
        let result = run(order("http", &config, value)).await;
        assert!(result.reason.starts_with(reason) && result.output.is_empty(), "{result:?}");
    }
    let config = [("url", "127.0.0.1:1/a.B/C"), ("headers", "X-P: ${param:p}")];
    assert!(run(order("grpc", &config, "a\nb")).await.reason.contains("has a line break"));
}

#[test]
fn reference_is_saved_without_a_warning_where_its_value_is_data() {
    for (executor, key, text) in [
        ("shell", "command", "load ${param:p|json} \"${param:p|or=it's; a}\" ${run:date}"),
        ("shell", "command", "sh -c 'load \"$1\" ${run:date}' sh ${param:p}"),
        ("shell", "command", "sh load.sh -c ${param:p}"),
        ("shell", "env", "A=${param:p|or=a,B},C=${run:id}"),
        ("exec", "title", "${param:p}"),
        ("docker", "command", "load, ${param:p}"),
        ("ecs", "overrides", "load ${param:p|raw}"),
        ("kubernetes", "env", "A=${param:p}"),
        ("http", "url", "https://example.com?a=${param:p|or=a b}"),
        ("http", "url", "${secret:base}/${param:p}"),
        ("http", "headers", r#"["X-P: ${param:p}"]"#),
        ("http", "body", r#"{"p": ${param:p|json}, "day": "${run:date}"}"#),
        ("grpc", "body", r#"{"p": ${param:p|json}}"#),
        ("nats", "message", "${param:p|raw}"),
        ("gcppubsub", "attributes", r#"{"p": "${param:p}"}"#),
    ] {
        assert_eq!(save(job(executor, key, text)), Ok(()), "{text}");
        let config = [(key.to_owned(), text.to_owned())].into();
        assert_eq!(Kind::of(executor).warnings(&config), [""; 0], "{text}");
    }
}

#[test]
fn reference_is_rejected_where_its_value_would_be_more_than_data() {
    for (executor, key, text, part) in [
        ("shell", "command", "/opt/${param:p} a", "the name of the program"),
        ("shell", "command", "sudo bash -ec 'load ${param:p}'", "another shell"),
        ("shell", "command", "load ${secret:${param:p}}", "the name of a secret"),
        ("shell", "env", "${param:p}=a", "only be in a value"),
        ("shell", "su", "${param:p}", "or use it in command, env"),
        ("shell", "timeout", "${param:p}", "write a fixed value"),
        ("shell", "other", "${param:p}", "write a fixed value"),
        ("exec", "cwd", "/${run:date}", "write a fixed value"),
        ("script", "command", "true; A=1 \"${param:p}\" a", "the name of the program"),
        ("script", "command", "echo $(( (1) + ${param:p} ))", "$((...))"),
        ("script", "command", "echo `echo ${param:p}`", "backquotes"),
        ("script", "command", "echo ${A:-${param:p}}", "another ${...}"),
        ("script", "command", "cat <<'END'\n${param:p}\nEND", "here-document"),
        ("script", "command", "bash -e <<END\necho ${param:p}\nEND", "another shell"),
        ("script", "command", "bash -c \"echo ${param:p}\"", "another shell"),
        ("script", "command", "# don't\na=$(sh -c \\\n \"b ${param:p}\")", "another shell"),
        ("docker", "image", "a/${param:p}", "only be in the tag"),
        ("docker", "volumes", "${param:p}:/a", "write a fixed value"),
        ("docker", "command", "sh, -c, echo ${param:p}", "another shell"),
        ("ecs", "overrides", "${param:p},a", "the name of the program"),
        ("kubernetes", "pod", "${param:p}", "write a fixed value"),
        ("http", "url", "https://example.com${param:p}/a", "the scheme, host or port"),
        ("http", "url", "${secret:base}${param:p}", "the scheme, host or port"),
        ("http", "url", "https://example.com/${param:p|raw}", "remove |raw"),
        ("http", "body", "${param:p}", "needs a filter"),
        ("http", "body", r#"{"p": "${param:p|json}"}"#, "adds its own"),
        ("grpc", "url", "a:1/b.C/${param:p}", "or use it in body, headers"),
        ("nats", "subject", "${param:p}", "or use it in message"),
        ("gcppubsub", "attributes", r#"{"${param:p}": "a"}"#, "only be in a value"),
    ] {
        let mut step = job(executor, key, text);
        let error = save(step.clone()).unwrap_err();
        assert!(error.contains(&format!("{key}: ")) && error.contains(part), "{error}");
        step["name"] = json!("one");
        let error = save(json!({ "executor": "steps", "steps": [step] })).unwrap_err();
        assert!(error.contains(&format!("step one: {key}: ")) && error.contains(part), "{error}");
    }
    for (field, value) in [
        ("tags", json!({ "role": "${param:p}" })),
        ("processors", json!({ "files": { "log_dir": "/${param:p}" } })),
    ] {
        let mut job = job("shell", "command", "true");
        job[field] = value;
        let error = save(job).unwrap_err();
        assert!(error.contains(&format!("cannot be in {field}")), "{error}");
    }
}

#[test]
fn settings_of_one_run_have_the_same_places_for_references() {
    let job = json!({
        "name": "a", "schedule": "@manually", "executor": "shell",
        "executor_config": { "command": "true" },
    });
    let job = parse_job(job.to_string().as_bytes(), &valid::check_schedule).unwrap();
    for (key, is_valid) in [("env", true), ("cwd", false)] {
        let mut run = job.clone();
        run.executor_config.insert(key.to_owned(), "A=${run:date}".to_owned());
        assert_eq!(valid::check_run(&job, &run).is_ok(), is_valid, "{key}");
    }
}
