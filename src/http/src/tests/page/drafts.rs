//! Tests of the check of a job while it is typed.

use super::super::access::Guarded;
use super::*;

const DRAFT: &str = "name: flow
schedule: '@manually'
timezone: UTC
owner: ada
params:
  day: { type: date }
  regions: [eu, us]
steps:
  - name: extract
    results: [rows, files]
    for_each: { param: regions }
    executor_config:
      command: extract ${param:day}
      timeout: 5m
  - name: count
    results: [rows]
    executor_config: { command: count }
  - name: load
    if: { result: count.rows, above: 7 }
    retries: 2
    parents:
      - count
      - extract
    executor_config: { command: load }
  - { name: alarm, parents: [load], run_on: failure, executor_config: { command: alarm } }
";

async fn check(bench: &Bench, yaml: &str, scenario: Value) -> Value {
    let body = json!({ "yaml": yaml, "scenario": scenario });
    bench.post("/editor/check", body.to_string()).await.json()
}

#[tokio::test]
async fn mistake_is_reported_in_its_line() {
    let bench = Bench::start().await;
    assert_eq!(check(&bench, DRAFT, json!({})).await["remarks"], json!([]));
    // A required parameter would be a second mistake beside another schedule.
    let draft = DRAFT.replace("date }", "date, default: 2026-12-24 }");
    let mut misplaced = Vec::new();
    for (right, wrong) in [
        ("flow", "My Flow"),
        ("'@manually'", "@manually"),
        ("'@manually'", "0 99 * * *"),
        ("UTC", "Mars"),
        ("owner", "onwer"),
        ("type: date", "type: datum"),
        ("param: regions", "param: lands"),
        ("${param:day}", "${param:night}"),
        ("5m", "soon"),
        ("timeout", "timeuot"),
        ("above: 7", "above: many"),
        ("retries: 2", "retries: often"),
        ("retries", "retrys"),
        ("- extract", "- extrakt"),
        ("name: alarm", "name: count"),
    ] {
        let line = draft.lines().position(|line| line.contains(right)).unwrap() + 1;
        let text = format!("\u{feff}{}", draft.replacen(right, wrong, 1).replace('\n', "\r\n"));
        let all = check(&bench, &text, json!({})).await["remarks"].take();
        let is_right = all[0]["line"] == line && all[1]["severity"] != "error";
        misplaced.extend((!is_right).then(|| format!("{wrong} in {line}: {all}")));
    }
    assert!(misplaced.is_empty(), "{misplaced:#?}");
}

#[tokio::test]
async fn all_errors_are_reported_at_once() {
    let bench = Bench::start().await;
    let (mut text, mut lines) = (DRAFT.to_owned(), Vec::new());
    for (right, wrong) in [
        ("flow", "My Flow"),
        ("'@manually'", "0 99 * * *"),
        ("type: date", "type: datum"),
        ("5m", "soon"),
        ("retries: 2", "retries: often"),
        ("- count", "- cuont"),
        ("run_on: failure", "run_on: never"),
    ] {
        lines.push(json!(text.lines().position(|line| line.contains(right)).unwrap() + 1));
        text = text.replacen(right, wrong, 1);
    }
    let all = check(&bench, &text, json!({})).await["remarks"].take();
    let found: Vec<Value> = all.as_array().unwrap().iter().map(|it| it["line"].clone()).collect();
    assert_eq!(found, lines, "{all:#}");
}

#[tokio::test]
async fn preview_shows_what_follows_from_failures_and_values() {
    let bench = Bench::start().await;
    for (scenario, shown) in [
        (json!({}), ["load, would run", "alarm, left out"]),
        (
            json!({ "failing": ["load", "alarm", "gone"] }),
            ["load, would fail", "alarm, would fail"],
        ),
        (json!({ "failing": ["load", "extract"] }), ["load, blocked", "alarm, would run"]),
        (json!({ "values": { "count.rows": "7" } }), ["load, left out", "count, would run"]),
        (json!({ "values": { "day": HOSTILE } }), ["load, not known", "the parameter day"]),
    ] {
        let answer = check(&bench, DRAFT, scenario).await;
        let html = answer["preview"]["html"].as_str().unwrap();
        assert!(shown.iter().all(|it| html.contains(it)) && !html.contains("<img"), "{html}");
    }
}

#[tokio::test]
async fn editor_works_for_a_restricted_role_and_not_without_a_token() {
    let server = Guarded::start().await;
    for (token, status) in [(server.tokens["web"].as_str(), 200), ("", 401)] {
        let draft = Some(json!({ "yaml": DRAFT }));
        assert_eq!(server.call(Method::POST, "/editor/check", token, draft).await.0, status);
        assert_eq!(server.call(Method::GET, "/editor/schema", token, None).await.0, status);
    }
}
