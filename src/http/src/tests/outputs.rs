//! Tests of reading outputs, from stored executions and from nodes.

use cronclave_scheduler::dispatch::output::{Answer as Output, Part, Stage};

use super::*;

fn part(from: u64, bytes: &'static [u8], written: u64) -> Output {
    Output::Part(Part { from, bytes: Bytes::from_static(bytes), written, stage: Stage::Open })
}

#[tokio::test]
async fn the_output_of_a_run_that_has_ended_is_in_its_row() {
    let bench = Bench::start().await;
    let stored = bench.put("a", json!({ "output": "keep" })).await;
    assert_eq!(
        (stored.json()["output"].as_str(), stored.header("x-cronclave-warning")),
        (Some("keep"), "")
    );
    let id = bench.ran("a", Outcome::Succeeded, "one\ntwo\n").await;
    let path = format!("/v1/jobs/a/executions/{id}/output");
    let output = bench.get(&path).await;
    assert_eq!((output.status, output.text.as_str()), (StatusCode::OK, "one\ntwo\n"));
    assert_eq!(output.header("content-type"), "text/plain; charset=utf-8");
    for (query, text) in [("follow", "one\ntwo\n"), ("from=4", "two\n"), ("from=end", "")] {
        assert_eq!(bench.get(&format!("{path}?{query}")).await.text, text, "{query}");
    }
    let wrong = bench.get(&format!("{path}?from=x")).await;
    wrong.assert_error(400, "invalid_request", "from");
    let nothing = bench.get("/v1/jobs/a/executions/99-0/output").await;
    nothing.assert_error(404, "not_found", "99-0");
    bench.get("/v1/jobs/b/executions/1-0/output").await.assert_error(404, "not_found", "b");
}

#[tokio::test]
async fn the_output_of_a_run_that_goes_on_is_with_its_node() {
    let bench = Bench::start().await;
    bench.put("a", json!({})).await;
    let id = bench.started("a").await;
    let path = format!("/v1/jobs/a/executions/{id}/output");
    // One character is split between two parts, and some bytes are no longer available when they
    // are read.
    let parts = || [part(0, b"caf\xc3", 14), part(4, b"\xa9!\xff", 14), part(10, b"last", 14)];
    bench.fake.lock().outputs.extend(parts());
    let output = bench.get(&path).await;
    assert_eq!(output.text, "caf\u{e9}!\u{fffd}\n[3 bytes are missing here]\nlast");
    bench.fake.lock().outputs.extend(parts());
    let request = bench.request(Method::GET, &path).header("accept", "text/event-stream");
    let events = bench.send(request).await.text;
    let events: Vec<&str> = events.split_terminator("\n\n").collect();
    let [first, second, gap, third, end] = events[..] else { panic!("{events:?}") };
    assert!(first.contains("event: output") && first.contains("id: 3"), "{first}");
    assert!(second.contains("{\"text\":\"\u{e9}!\u{fffd}\"}") && second.contains("id: 7"));
    assert!(gap.contains("event: gap") && gap.contains("\"bytes\":3"), "{gap}");
    assert!(third.contains("last") && third.contains("id: 14"), "{third}");
    assert!(end.contains("event: end") && end.contains("running"), "{end}");
    bench.fake.lock().outputs.push_back(Output::Busy);
    bench.get(&path).await.assert_error(503, "output_unavailable", "too many readers");
}
