//! Tests of the HTML of the web UI. Its behaviour in a browser is tested in `tests/page`.

use super::*;

mod drafts;
mod steps;

/// A text that must never become a part of a page's HTML.
const HOSTILE: &str = "<img src=x onerror=\"alert(1)\">";

#[tokio::test]
async fn every_screen_is_there_and_keeps_the_text_of_users_text() {
    let bench = Bench::start().await;
    let more = json!({"displayname": HOSTILE, "owner": HOSTILE, "metadata": {"note": HOSTILE},
        "schedule": "0 0 2 * * *", "executor_config": {"command": "date", HOSTILE: "x"}});
    bench.put("a", more).await;
    bench.put("b", json!({"parent_job": "a", "schedule": ""})).await;
    let id = bench.ran("a", Outcome::Failed, HOSTILE).await;
    let run = format!("/jobs/a/runs/{id}");
    for (path, shown) in [
        ("/", "Next runs"),
        ("/jobs", r#"data-total="2""#),
        ("/jobs?q=a&rows", "Select a"),
        ("/jobs?owner=ONERROR&node=alpha", "1 of 2 jobs"),
        ("/jobs?owner=nobody", "0 of 2 jobs"),
        ("/jobs/a", "at 02:00 every day"),
        ("/jobs/a?at=2099-01-01T02:00", "it will be due at that time"),
        ("/jobs/a", "is kept, but has no effect"),
        ("/jobs/a/edit", "Edit a"),
        (run.as_str(), "failed"),
        ("/new", "New job"),
        ("/timeline", "The last and the next 24 hours"),
        ("/timeline?day=2023-11-14", "<path class=\"failed\""),
        ("/month?day=2099-02-10", "February 2099"),
        ("/runs?from=2023-11-14T22:00:00Z", "2 executions<"),
        ("/runs?from=2099-01-01T02:00:00Z", "1 run of 1 job<"),
        ("/runs?from=2099-01-01T01:00:00Z", "0 runs of 0 jobs"),
        ("/jobs?q=ONERROR&is=failed", "1 of 2 jobs"),
        ("/nodes/alpha", "2 jobs can run only here"),
        ("/chains", "after success"),
        ("/workflows", "<title>b, new<"),
        ("/jobs/a/runs", "Past runs"),
        ("/jobs/a/definition", "name: a\ndisplayname: "),
        ("/cluster", "alpha"),
        ("/settings", "Nothing is paused"),
    ] {
        let answer = bench.get(path).await;
        assert_eq!(answer.status, StatusCode::OK, "{path}: {}", answer.text);
        assert!(answer.text.contains(shown), "{path} without {shown:?}: {}", answer.text);
        assert!(!answer.text.contains("<img src=x"), "{path} has the text of a user as its own");
        assert!(answer.header("content-security-policy").contains("script-src 'self'"), "{path}");
    }
}

#[tokio::test]
async fn addresses_in_the_page_hold_below_any_path_of_a_proxy() {
    let bench = Bench::start().await;
    bench.put("a", json!({})).await;
    for (path, base) in
        [("/", "./"), ("/jobs", "./"), ("/jobs/a", "../"), ("/jobs/a/edit", "../../")]
    {
        let text = bench.get(path).await.text;
        assert!(text.contains(&format!("<base href=\"{base}\">")), "{path}: {text}");
        assert!(!text.contains("=\"/"), "{path} has an address from the root of the host");
    }
}

/// With a query in its URL, a script would run twice: for the page, and for the scripts that import
/// it.
#[tokio::test]
async fn scripts_import_each_other_by_the_address_that_the_page_has() {
    let bench = Bench::start().await;
    let text = bench.get("/jobs").await.text;
    let addresses = text.split('"').filter(|part| part.ends_with(".js")).collect::<Vec<_>>();
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(addresses.len(), 2, "{text}");
    for name in ["jobs", "page"] {
        let path = format!("static/{version}/{name}.js");
        assert!(addresses.contains(&path.as_str()), "{addresses:?}");
        assert_eq!(bench.get(&format!("/{path}")).await.status, StatusCode::OK);
    }
    let script = bench.get(&format!("/static/{version}/jobs.js")).await.text;
    assert!(script.contains("from \"./page.js\""), "{script}");
}

#[tokio::test]
async fn what_is_not_there_is_said_as_a_page_and_without_a_leader_there_is_still_one() {
    let bench = Bench::start().await;
    bench.put("a", json!({})).await;
    let missing = bench.get("/jobs/nope").await;
    assert_eq!(missing.status, StatusCode::NOT_FOUND);
    assert!(missing.text.contains("<h1>404</h1>") && missing.text.contains("nope"));
    assert_eq!(bench.get("/static/0.3.0/nope.js").await.status, StatusCode::NOT_FOUND);
    bench.fake.feel(Mood::Leaderless);
    let answer = bench.get("/jobs/a").await;
    assert_eq!(answer.status, StatusCode::OK);
    assert!(answer.text.contains("may be out of date: 3 servers, know 1"), "{}", answer.text);
}

#[tokio::test]
async fn disabled_job_has_no_next_run() {
    let bench = Bench::start().await;
    for disabled in [false, true] {
        bench.put("a", json!({ "schedule": "0 0 2 * * *", "disabled": disabled })).await;
        assert_eq!(bench.get("/jobs/a").await.text.contains("No further runs"), disabled);
        let explained = bench.get("/v1/jobs/a/explain?at=2089-12-24T12:00:00Z").await;
        assert_eq!(explained.json()["next"].is_null(), disabled);
        assert_eq!(explained.text.contains("due next"), !disabled, "{}", explained.text);
    }
}

#[tokio::test]
async fn wrong_parameters_are_named() {
    let bench = Bench::start().await;
    for (path, text) in [
        ("/timeline?day=2026-02-30", "a date such as"),
        ("/month?day=%2B262142-12-31", "from 1970 to 9998"),
        ("/runs?from=2026-01-02T00:00:00Z&to=2026-01-01T00:00:00Z", "has to be after"),
        ("/runs?from=2026-01-01T00:00:00Z&to=2027-01-01T00:00:00Z", "at most 31 days"),
        ("/jobs?is=broken", "failed, missed"),
    ] {
        let answer = bench.get(path).await;
        assert_eq!(answer.status, StatusCode::BAD_REQUEST, "{path}");
        assert!(answer.text.contains(text), "{path}: {}", answer.text);
    }
}

#[tokio::test]
async fn pages_are_compressed_unless_another_site_asks_for_them() {
    let bench = Bench::start().await;
    for (site, is_compressed) in [("same-origin", true), ("cross-site", false)] {
        let request = bench.request(Method::GET, "/jobs").header("accept-encoding", "br, gzip");
        let answer = bench.send(request.header("sec-fetch-site", site)).await;
        assert_eq!(answer.text.starts_with('\x1f'), is_compressed, "{site}");
    }
}

#[tokio::test]
async fn test_run_has_the_whole_definition_except_for_what_starts_it() {
    let bench = Bench::start().await;
    bench.put("boxed", json!({ "confined": true })).await;
    for (name, confined, is_confined) in
        [("", Some(true), true), ("boxed", None, true), ("boxed", Some(false), false)]
    {
        let definition = json!({
            "name": name, "confined": confined, "slots": 3, "tags": { "dc": "dc1" }, "retries": 2,
            "parents": ["other"], "disabled": true, "hook": { "token": { "secret": "s" } },
            "executor": "shell", "executor_config": { "command": "id" },
        });
        let job = bench.post("/editor/test-run", definition.to_string()).await.json();
        assert!(job["name"].as_str().is_some_and(|it| it.contains("-test-")), "{job}");
        assert_eq!(job["confined"] == true, is_confined, "{job}");
        assert_eq!(job["tags"], json!({ "dc": "dc1", "role": "cronclave:1" }));
        let fields = ["slots", "schedule", "retries", "parents", "disabled", "hook"];
        assert_eq!(json!(fields.map(|it| &job[it])), json!([3, "@manually", 0, null, true, null]));
    }
}

#[tokio::test]
async fn overview_has_failures_after_outages_and_before_warnings_about_the_set_up() {
    let bench = Bench::start().await;
    bench.put("backup", json!({})).await;
    bench.ran("backup", Outcome::Failed, "no space left").await;
    bench.fake.feel(Mood::Stops);
    let page = bench.get("/").await.text;
    let parts = ["data-key=\"separate_clusters", "data-key=\"backup", "data-key=\"stopping"];
    let places = parts.map(|part| page.find(part).unwrap_or_else(|| panic!("{part}: {page}")));
    assert!(places.is_sorted(), "{places:?}");
}
