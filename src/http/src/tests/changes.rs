//! Tests of reads that wait for a change, of paging with a cursor, and of events about jobs.

use std::time::Duration;

use cronclave_core::node::io::Event;

use super::*;

impl Bench {
    fn stored(&self, name: &str) -> Event {
        let name = JobName::new(name).unwrap();
        Event::JobStored(Arc::clone(self.fake.lock().jobs.job(&name).unwrap()))
    }
}

#[tokio::test]
async fn a_read_waits_until_its_job_changes() {
    let bench = Bench::start().await;
    for name in ["a", "b"] {
        bench.put(name, json!({})).await;
    }
    let first = bench.get("/v1/jobs/a").await;
    let index = first.header("x-cronclave-index").to_owned();
    assert_eq!(index, "2");
    let path = format!("/v1/jobs/a?index={index}&wait=20s");
    let change = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        bench.put("b", json!({ "owner": "me" })).await;
        bench.feed.publish(bench.stored("b"));
        tokio::time::sleep(Duration::from_millis(50)).await;
        bench.put("a", json!({ "owner": "you" })).await;
        bench.feed.publish(bench.stored("a"));
    };
    let (answer, ()) = tokio::join!(bench.get(&path), change);
    assert_eq!(
        (answer.json()["owner"].as_str(), answer.header("x-cronclave-index")),
        (Some("you"), "4")
    );
    // Without a change, the answer is sent when the time limit is over.
    bench.feed.note(LogIndex(4));
    let started = Instant::now();
    let same = bench.get("/v1/jobs?index=4&wait=300ms").await;
    assert!(started.elapsed() >= Duration::from_millis(300));
    assert_eq!(same.names(), ["a", "b"]);
    // If the change has already happened, the answer is sent at once.
    let path = format!("/v1/jobs/b?index={index}&wait=1h");
    assert_eq!(bench.get(&path).await.json()["owner"], "me");
    for wrong in ["index=x", "index=4&wait=2h", "index=4&wait=soon"] {
        let answer = bench.get(&format!("/v1/jobs?{wrong}")).await;
        answer.assert_error(400, "invalid_request", "must be");
    }
}

#[tokio::test]
async fn a_page_says_where_the_next_one_begins() {
    let bench = Bench::start().await;
    for name in ["a", "b", "c", "d", "e"] {
        let team = if name == "c" { "two" } else { "one" };
        bench.put(name, json!({ "metadata": { "team": team } })).await;
    }
    let mut path = "/v1/jobs?limit=2&metadata[team]=one".to_owned();
    let mut pages = Vec::new();
    loop {
        let page = bench.get(&path).await;
        pages.push(page.names());
        let next = page.header("x-cronclave-next");
        if next.is_empty() {
            break;
        }
        path = format!("/v1/jobs?limit=2&metadata[team]=one&after={next}");
    }
    assert_eq!(pages, [["a", "b"], ["d", "e"]]);
    assert_eq!(bench.get("/v1/jobs?after=c").await.names(), ["d", "e"]);
    let mixed = bench.get("/v1/jobs?after=c&_sort=next").await;
    mixed.assert_error(400, "invalid_request", "remove _sort");
}

#[tokio::test]
async fn a_long_list_is_whole_as_well() {
    let bench = Bench::start().await;
    bench.put("job-0", json!({})).await;
    let spec = Arc::clone(&bench.fake.lock().jobs.jobs().next().unwrap().spec);
    for number in 1..2_500 {
        let name = JobName::new(&format!("job-{number}")).unwrap();
        let spec = Arc::new(cronclave_jobs::model::job::JobSpec { name, ..(*spec).clone() });
        let timing = Timing { anchor: Wall::EPOCH, next: None };
        bench.fake.apply(Command::PutJob { spec, timing });
    }
    let all = bench.get("/v1/jobs?_sort=schedule&_order=DESC").await;
    assert_eq!((all.names().len(), all.header("x-total-count")), (2_500, "2500"));
    assert_eq!(all.header("content-type"), "application/json; charset=utf-8");
    let part = bench.get("/v1/jobs?_start=1&_end=3").await;
    assert_eq!(
        (part.names(), part.header("x-total-count")),
        (vec!["job-1".to_owned(), "job-10".to_owned()], "2500")
    );
}

#[tokio::test]
async fn jobs_that_run_are_a_list() {
    let bench = Bench::start().await;
    bench.put("idle", json!({})).await;
    bench.put("busy", json!({})).await;
    bench.started("busy").await;
    assert_eq!(bench.get("/v1/jobs?status=running").await.names(), ["busy"]);
    assert_eq!(bench.get("/v1/jobs?status=untriggered").await.names(), ["busy", "idle"]);
}

#[tokio::test]
async fn days_are_counted_as_dkron_shows_them() {
    let bench = Bench::start().await;
    bench.apply_level();
    bench.put("a", json!({})).await;
    bench.ran("a", Outcome::Succeeded, "").await;
    bench.ran("a", Outcome::Failed, "").await;
    // The runs of the test node are years ago.
    let week = bench.get("/v1/stats?days=7").await.json();
    let week = week["stats"].as_array().unwrap();
    assert_eq!(week.len(), 7);
    assert!(week.iter().all(|day| day["success_count"] == 0 && day["failed_count"] == 0));
    assert!(week.is_sorted_by(|a, b| a["date"].as_str() < b["date"].as_str()), "{week:?}");
    bench.get("/v1/stats?days=366").await.assert_error(400, "invalid_request", "from 1 to 365");
}

#[tokio::test]
async fn leadership_is_passed_on() {
    let bench = Bench::start().await;
    let answer = bench.call(Method::POST, "/v1/leader?to=beta").await;
    assert_eq!((answer.status.as_u16(), answer.json()), (202, json!({ "leader": "beta" })));
    let stays = bench.call(Method::POST, "/v1/leader").await;
    stays.assert_error(409, "not_handed_over", "no other");
}
