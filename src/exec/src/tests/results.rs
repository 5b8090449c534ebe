//! Tests of the results that executions give.

use std::path::Path;

use axum::Router;
use cronclave_jobs::model::run_values::as_json;
use serde_json::{Value, json};

use super::run_values::run_on;
use super::*;

/// Returns the order of a step with these results, or without any that of a job with children. A
/// name can be followed by its pointer.
pub(super) fn wanting(mut spec: LaunchSpec, names: &[&str]) -> LaunchSpec {
    let split = |text: &&str| {
        let (name, pointer) = text.split_at(text.find('/').unwrap_or(text.len()));
        (name.to_owned(), pointer.to_owned())
    };
    spec.run.results = Some(names.iter().map(split).collect());
    spec.run.is_step = !names.is_empty();
    spec
}

/// Returns the settings of an agent whose files no other test removes.
fn terms() -> Terms {
    Terms { agent: rand::random::<u64>().to_string(), ..Terms::default() }
}

fn script(command: &str, more: &[(&str, &str)]) -> LaunchSpec {
    launch(&[&[("command", command), ("shell", "true")], more].concat())
}

/// Returns the results of an execution, or the reason of its failure.
async fn given(spec: LaunchSpec, names: &[&str]) -> Result<Value, String> {
    let result = run_on(terms(), wanting(spec, names)).await;
    assert!(result.outcome == Outcome::Succeeded || result.results.is_empty(), "{result:?}");
    (result.outcome == Outcome::Succeeded).then(|| as_json(&result.results)).ok_or(result.reason)
}

#[tokio::test]
async fn file_is_read_as_people_write_it() {
    let large = "18446744073709551616";
    for (text, right) in [
        ("", json!({})),
        ("rows<<END\n a=1\n\n# b\nEND\nurl=a<<b", json!({ "rows": " a=1\n\n# b", "url": "a<<b" })),
        ("\u{feff}Rows=1\r\n\r\n# a\nurl = a=b, c\nrows=2", json!({"rows": "2", "url": "a=b, c"})),
        ("rows=\nother=1\nno-name=2\n", json!({ "rows": "" })),
        (
            "\u{feff}\n{\"rows\": 1,\r\n \"ROWS\": [2.5, -3], \"a b\": 3}",
            json!({"rows": [2.5, -3]}),
        ),
        (
            &format!(r#"{{"rows": [{large}, {}], "url": "\" {large}"}}"#, u64::MAX),
            json!({ "rows": [large, u64::MAX], "url": format!("\" {large}") }),
        ),
    ] {
        let spec = run_values::order(
            "shell",
            &[("command", "printf %s ${param:p} >> $CRONCLAVE_RESULT"), ("shell", "true")],
            text,
        );
        assert_eq!(given(spec, &["rows", "url"]).await, Ok(right), "{text}");
    }
    let replace = "echo Any=1 > $R.new; mv $R.new $R".replace("$R", "$CRONCLAVE_RESULT");
    assert_eq!(given(script(&replace, &[]), &[]).await, Ok(json!({ "any": "1" })));
}

#[tokio::test]
async fn results_that_cannot_be_kept_fail_the_execution() {
    for (command, reason) in [
        ("printf 'a=1\\nmore' > $R", "line 2 is not name=value"),
        ("echo '{\"a\": 1' > $R", "it is not one JSON object"),
        ("printf 'a=\\377' > $R", "it is not UTF-8"),
        ("printf 'a=\\0' > $R", "has a NUL character"),
        ("echo a-b=1 > $R", "the name \"a-b\" is not valid"),
        ("printf 'a=%070000d' 1 > $R", "at most 65536 are allowed"),
        ("printf 'a=%01100000d' 1 > $R", "it has more than 1 MiB"),
        ("seq -f 'a%g=1' 65 > $R", "it gave 65 results"),
        ("echo a=x${secret:db}y > $R", "the result a contains a secret of the run"),
        (r#": ${secret:db}; echo '{"a": ["s3\"$''{param:p}"]}' > $R"#, "contains a secret"),
        ("rm $R; mkfifo $R", "not a regular file"),
        ("echo a=1 > $R.other; ln -sf $R.other $R", "not a regular file"),
        ("echo a=1 > $R; exit 3", "exit code 3"),
    ] {
        let spec = script(&format!("R=$CRONCLAVE_RESULT; {command}"), &[]);
        let found = given(spec, &[]).await.unwrap_err();
        assert!(found.contains(reason), "{command}: {found}");
    }
}

#[test]
fn lack_of_space_for_results_is_named() {
    let cause = "cannot write the results to the file CRONCLAVE_RESULT: no space left in /tmp";
    let exited = RunResult { exit_code: Some(1), ..failed("exit code 1".to_owned()) };
    for (is_empty, has_declared, mut result, reason) in [
        (true, true, exited, format!("exit code 1; {cause}")),
        (true, true, succeeded(), cause.to_owned()),
        (false, false, succeeded(), cause.to_owned()),
        (true, false, succeeded(), String::new()),
    ] {
        result_file::NoSpace { place: "/tmp".into(), is_empty }.explain(has_declared, &mut result);
        assert_eq!(result.outcome == Outcome::Succeeded, reason.is_empty());
        assert_eq!(result.reason, reason);
    }
    assert!(result_file::ResultFile::create("room-", None).unwrap().no_space().is_none());
}

#[tokio::test]
async fn value_of_several_lines_is_never_cut_silently() {
    let spec = |value: &str| script(&format!("echo 'a={value}' > $CRONCLAVE_RESULT"), &[]);
    let base64 = format!("{}\nYQ==", "YWFh".repeat(19));
    for value in ["s3://b/day=1\ns3://b/day=2", "B=1\nC=2", "list\nday=1\nday=2", &base64] {
        let reason = given(spec(value), &["a"]).await.unwrap_err();
        assert!(reason.contains("seems to continue line 1"), "{value}: {reason}");
    }
    given(spec("day=1\nday=2"), &[]).await.unwrap_err();
    for value in ["text\nb=1", "text\n# title"] {
        let result = run_on(terms(), wanting(spec(value), &["a"])).await;
        assert_eq!(result.outcome, Outcome::Succeeded);
        assert!(result.reason.starts_with("line 2 of CRONCLAVE_RESULT"), "{result:?}");
    }
}

#[tokio::test]
async fn numbers_keep_their_digits() {
    let list = r#"[1.10,"0.5",{"b":12345678901234567.89},1e3,-0.0]"#;
    let spec = script(&format!("echo '{{\"a\": {list}}}' > $CRONCLAVE_RESULT"), &[]);
    let results = run_on(terms(), wanting(spec, &["a"])).await.results;
    assert_eq!(results["a"].text(), list);
    assert_eq!(as_json(&results)["a"][2]["b"], "12345678901234567.89");
}

#[tokio::test]
async fn file_is_private_and_exists_only_while_something_reads_it() {
    let result = run_shell("echo a=1 > $CRONCLAVE_RESULT; echo $CRONCLAVE_RESULT", &[]).await;
    assert_eq!((&*result.output, result.results.len()), ("/dev/null\n", 0));
    let command = "stat -c '%a %s' $CRONCLAVE_RESULT; echo $CRONCLAVE_RESULT; \
                   echo a=1 > $CRONCLAVE_RESULT";
    let su = if nix::unistd::Uid::effective().is_root() { "nobody" } else { "" };
    let result = run_on(terms(), wanting(script(command, &[("su", su)]), &["a"])).await;
    assert_eq!(as_json(&result.results), json!({ "a": "1" }), "{result:?}");
    let path = result.output.strip_prefix("600 0\n").unwrap().trim_end();
    assert!(!Path::new(path).ancestors().nth(2).unwrap().exists(), "{path}");
}

#[tokio::test]
async fn file_that_a_killed_agent_has_left_is_removed() {
    let (terms, execution) = (terms(), launch(&[]).execution);
    let file = |agent: &str| {
        let prefix = result_file::prefix(&server_calls::mark(agent), Some(execution));
        result_file::ResultFile::create(&prefix, None).unwrap()
    };
    let (left, other) = (file(&terms.agent), file(&format!("not {}", terms.agent)));
    let (events, receiver) = mpsc::channel(16);
    let executor = Executor::with(events, Handle::current(), terms, Outputs::default());
    executor.end_leftover(execution);
    assert_eq!(finished(receiver).await.0.outcome, Outcome::Lost);
    assert_eq!((left.path().exists(), other.path().exists()), (false, true));
}

#[tokio::test]
async fn program_gives_results_in_its_answers() {
    let lines = [r#"{"results": {"A": 1, "b": 2}}"#, r#"{"output": "x", "results": {"a": 3}}"#];
    let command = format!("printf '%s\\n' '{}'", lines.join("' '"));
    let spec = LaunchSpec { executor: "exec".to_owned(), ..launch(&[("command", &command)]) };
    assert_eq!(given(spec.clone(), &[]).await, Ok(json!({ "a": 3, "b": 2 })));
    let result = run_on(terms(), wanting(spec.clone(), &["b"])).await;
    assert_eq!((as_json(&result.results), &*result.output), (json!({ "b": 2 }), "x"));
    let result = run_on(terms(), spec).await;
    assert_eq!((result.results.len(), result.output), (0, format!("{}\nx", lines[0])));
}

#[tokio::test]
async fn pointers_select_results_from_a_response() {
    let echo = |body: String| async move { body };
    let url = secret_stores::serve(Router::new().fallback(echo)).await;
    let spec = |body: &str| {
        let config = [("url", &*url), ("method", "POST"), ("body", body), ("debug", "true")];
        LaunchSpec { executor: "http".to_owned(), ..launch(&config) }
    };
    let body = r#"{"order": {"id": 123456789012345678901}, "rows": [1], "nextPage": null}"#;
    let right = json!({ "id": "123456789012345678901", "rows": [1], "next_page": null });
    assert_eq!(given(spec(body), &["id/order/id", "rows", "next_page"]).await, Ok(right));
    assert_eq!(given(spec("no JSON"), &[]).await, Ok(json!({})), "a job with children");
    for (body, reason) in [
        (body, "it has no /order/no for id"),
        ("no JSON", "it is not JSON"),
        (&"1".repeat((1 << 20) + 1), "it has more than 1 MiB"),
    ] {
        let found = given(spec(body), &["id/order/no"]).await.unwrap_err();
        assert!(found.contains(reason), "{found}");
    }
}
