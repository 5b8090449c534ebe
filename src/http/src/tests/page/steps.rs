//! Tests of the pages of jobs with steps and parameters.

use cronclave_jobs::model::backfill::BackfillOptions;
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::run_values::Datum;
use cronclave_jobs::model::workflow_run::RepeatFrom;
use cronclave_scheduler::dispatch::repeats;
use cronclave_scheduler::state::command::Placement;
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::run_command::{BackfillChange, RunCommand};

use super::super::access::Guarded;
use super::*;

fn flow() -> JobName {
    JobName::new("flow").unwrap()
}

fn step(name: &str, mut more: Value) -> Value {
    more["name"] = json!(name);
    more["executor_config"] = json!({ "command": "date" });
    more
}

fn pipeline() -> Value {
    let confirm = json!({ "name": "confirm", "parents": ["transform"], "executor": "approval",
        "executor_config": { "question": HOSTILE } });
    let regions = json!({ "param": "regions" });
    json!({ "name": "flow", "schedule": "30 2 * * *", "executor": "steps", "executor_config": {},
        "params": {
            "regions": { "default": ["eu", HOSTILE], "description": HOSTILE },
            "mode": { "of": ["changes", "full"], "default": "full" },
            "note": { "type": "text", "default": "" },
            "dry": false,
        },
        "steps": [
            step("stop", json!({ "run_on": "always" })),
            step("extract", json!({ "results": ["rows"], "retries": 0 })),
            step("transform", json!({ "parents": ["extract"], "for_each": regions })),
            confirm,
        ],
    })
}

impl Bench {
    async fn with_flow(job: Value) -> Self {
        let bench = Self::start().await;
        bench.fake.apply(Command::Raise { level: Level::KNOWN, by: "test".to_owned() });
        bench.put("flow", job).await;
        bench
    }

    /// Returns a page, after checking that it has no HTML of users.
    async fn page(&self, path: &str) -> String {
        let answer = self.get(path).await;
        assert_eq!(answer.status, StatusCode::OK, "{path}: {}", answer.text);
        assert!(!answer.text.contains("<img src=x"), "{path} has the text of a user as its own");
        answer.text
    }
}

/// What the leader and the nodes do with the job `flow`.
impl Fake {
    fn open_rows(&self) -> Vec<Arc<Execution>> {
        self.lock().jobs.open().cloned().collect()
    }

    /// Begins the run that waits.
    fn begin_flow(&self) -> ExecutionId {
        let id = self.open_rows()[0].id;
        let placement = Placement { begins: Some(Box::default()), ..Placement::on(id, Vec::new()) };
        self.apply(Command::Place(vec![placement]));
        id
    }

    fn run_flow(&self) -> ExecutionId {
        self.lock().write(Write::RunJob(flow()), None);
        self.begin_flow()
    }

    /// Starts the first waiting execution of a step.
    fn start_step(&self, name: &str) -> ExecutionId {
        let is_it = |execution: &Arc<Execution>| {
            execution.course.step.as_ref().is_some_and(|it| it.name == name)
        };
        let execution = self.open_rows().into_iter().find(is_it).unwrap().id;
        let target = Target { id: NodeId(1), name: node_name() };
        self.apply(Command::Place(vec![Placement::on(execution, vec![target])]));
        let at = self.lock().stamp();
        self.apply(Command::Started { execution, at });
        execution
    }

    fn end_step(&self, name: &str, outcome: Outcome) -> ExecutionId {
        let (execution, mut result) =
            (self.start_step(name), RunResult::new(outcome, String::new()));
        result.results.insert("rows".to_owned(), Datum::from(HOSTILE));
        self.apply(Command::Finished { execution, result });
        execution
    }

    /// Runs the pipeline so that its second element fails. Returns the run and that execution.
    fn fail_flow(&self) -> (ExecutionId, ExecutionId) {
        let run = self.run_flow();
        self.end_step("extract", Outcome::Succeeded);
        self.end_step("transform", Outcome::Succeeded);
        let failed = self.end_step("transform", Outcome::Failed);
        self.end_step("stop", Outcome::Succeeded);
        (run, failed)
    }

    fn command(&self, command: RunCommand) {
        let applied = self.apply(Command::Run(Box::new(command)));
        assert!(!matches!(applied, Applied::Rejected(_)), "{applied:?}");
    }
}

#[track_caller]
fn assert_has(page: &str, parts: &[&str]) {
    for part in parts {
        assert!(page.contains(part), "{part:?} is missing in {page}");
    }
}

#[tokio::test]
async fn executions_of_steps_are_not_shown_as_runs_of_their_job() {
    let bench = Bench::with_flow(pipeline()).await;
    bench.fake.fail_flow();
    bench.fake.run_flow();
    let step = bench.fake.start_step("extract");
    assert_has(&bench.page("/jobs").await, &["aria-label=\"1 failed, 1 running\""]);
    let overview = bench.page("/").await;
    assert_has(&overview, &["1 job, 1 running", "At extract", "/repeat\">Rerun</a>"]);
    assert!(!overview.contains("href=\"nodes/\""), "{overview}");
    assert_eq!(bench.page("/jobs/flow").await.matches("<rect class=\"bar ").count(), 2);
    assert_has(&bench.page("/nodes/alpha").await, &["Step extract", "Step transform (eu)"]);
    assert_has(&bench.page("/workflows").await, &["Jobs with steps"]);
    let page = bench.page(&format!("/jobs/flow/runs/{step}")).await;
    assert!(page.contains("All steps") && !page.contains("Run again"), "{page}");
}

#[tokio::test]
async fn editor_keeps_steps_and_parameters_through_both_views() {
    let bench = Bench::with_flow(pipeline()).await;
    assert_has(&bench.page("/new").await, &["data-executor=\"steps\""]);
    let saved = bench.post("/editor/jobs", "[\"flow\"]").await.json()[0]["job"].take();
    let yaml = bench.post("/editor/convert", saved.to_string()).await.json()["yaml"].take();
    let request = bench.request(Method::POST, "/editor/convert");
    let request = request.header("content-type", "application/yaml");
    let read = bench.send(request.body(yaml.as_str().unwrap().to_owned())).await.json();
    let spec = || Arc::clone(&bench.fake.lock().jobs.job(&flow()).unwrap().spec);
    let before = spec();
    assert_eq!(bench.post("/v1/jobs", read["job"].to_string()).await.status, StatusCode::CREATED);
    assert_eq!(spec(), before);
}

#[tokio::test]
async fn run_shows_its_steps_elements_and_rounds_with_links_to_outputs() {
    let bench = Bench::with_flow(pipeline()).await;
    let (run, failed) = bench.fake.fail_flow();
    let (path, output) = (format!("/jobs/flow/runs/{run}"), format!("execution={failed}#step\">"));
    let page = bench.page(&path).await;
    assert_has(&page, &["<title>transform, 1 of 2 failed<", "<title>confirm, blocked<", &output]);
    assert_has(&page, &["rows=&#60;img", "Items of transform", "<path class=\"failed\""]);
    assert_has(&page, &[&format!("data-execution=\"{failed}\""), "steps/transform/done"]);
    let blocked = bench.page(&format!("{path}?step=confirm&execution={failed}")).await;
    assert!(!blocked.contains("data-execution") && !blocked.contains("data-mark"), "{blocked}");
    let row = |name: &str| page.find(&format!("<tr data-key=\"{name}")).unwrap();
    assert!(row("&#60;img") < row("eu"), "the failed element is not the first");
    assert!(row("extract") < row("confirm") && row("confirm") < row("stop"));
    assert_eq!(bench.get(&format!("{path}?step=nope")).await.status, StatusCode::NOT_FOUND);

    let Reply::Executions(found) = bench.fake.lock().executions(flow(), Select::One(run)) else {
        panic!("the run is not in the history");
    };
    let plan = repeats::plan(&bench.fake.lock().jobs, &found.rows[0], &RepeatFrom::Failures, None);
    bench.fake.command(RunCommand::Repeat(plan.unwrap()));
    bench.fake.begin_flow();
    let earlier = format!("{output}Round 1, attempt 1: failed");
    assert_has(&bench.page(&path).await, &["Kept from round 1", "Round 2,", &earlier, "/cancel"]);
    assert_has(&bench.page(&path).await, &["<title>transform, waiting, 1 of 2 done<"]);
}

#[tokio::test]
async fn run_that_has_not_begun_has_a_page() {
    let bench = Bench::with_flow(pipeline()).await;
    bench.fake.lock().write(Write::RunJob(flow()), None);
    let path = format!("/jobs/flow/runs/{}", bench.fake.open_rows()[0].id);
    assert_has(&bench.page(&path).await, &["No step has begun", "/cancel"]);
}

#[tokio::test]
async fn largest_run_has_a_small_page() {
    let items: Vec<String> = (0..1_000).map(|n| format!("item-{n}")).collect();
    let mut steps = vec![step("s0", json!({ "for_each": items }))];
    let after = |n: u32| step(&format!("s{n}"), json!({ "parents": [format!("s{}", n / 2)] }));
    steps.extend((1..256).map(after));
    let job = json!({ "executor": "steps", "executor_config": {}, "steps": steps });
    let bench = Bench::with_flow(job).await;
    let path = format!("/jobs/flow/runs/{}", bench.fake.run_flow());
    let page = bench.page(&path).await;
    assert_has(&page, &["<title>s255, pending<", "1 to 50 of 1,000", "_start=50&#38;step=s0#step"]);
    assert!(page.len() < 250_000, "{} bytes", page.len());
    assert_has(&bench.page(&format!("{path}?_start=950&step=s0")).await, &["item-999"]);
}

#[tokio::test]
async fn approval_has_buttons_for_the_role_that_its_step_names() {
    let server = Guarded::start().await;
    let job = json!({ "name": "flow", "schedule": "@manually", "executor": "steps",
        "metadata": { "team": "web" },
        "steps": [{ "name": "ask", "executor": "approval",
            "executor_config": { "question": HOSTILE, "role": "leads" } }] });
    let admin = &server.tokens["admin"];
    let role = json!({ "rank": "viewer", "jobs": [], "labels": [] });
    assert_eq!(server.call(Method::PUT, "/v1/roles/leads", admin, Some(role)).await.0, 200);
    assert_eq!(server.call(Method::POST, "/v1/jobs", admin, Some(job)).await.0, 201);
    let token = json!({ "name": "lea", "role": "leads" });
    let created = server.call(Method::POST, "/v1/tokens", admin, Some(token));
    let applied = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        server.learn();
    };
    let ((_, lead), ()) = tokio::join!(created, applied);
    server.learn();
    let run = server.bench.fake.run_flow();
    let call = format!("POST v1/jobs/flow/runs/{run}/steps/ask/approval");
    let (lead, editor) = (lead["token"].as_str().unwrap(), server.tokens["editor"].as_str());
    for path in ["/", "/jobs/flow", &format!("/jobs/flow/runs/{run}")] {
        for (token, may) in [(lead, true), (admin.as_str(), true), (editor, false)] {
            let page = server.call(Method::GET, path, token, None).await.1;
            let page = page.as_str().unwrap();
            assert!(page.contains(&call) && !page.contains("<img src=x"), "{path}: {page}");
            assert_eq!(page.contains("title=\"Needs the role leads\">Approve"), !may, "{path}");
        }
    }
    let hidden = server.call(Method::GET, "/", &server.tokens["web"], None).await;
    assert!(hidden.0 == 200 && !hidden.1.as_str().unwrap().contains(&call));
}

#[tokio::test]
async fn job_has_a_grid_of_runs_by_steps_and_a_form_for_its_parameters() {
    let bench = Bench::with_flow(pipeline()).await;
    let (failed, _) = bench.fake.fail_flow();
    let running = bench.fake.run_flow();
    assert_has(&bench.page("/jobs/flow").await, &["<title>extract, waiting<", "kind-approval"]);
    let page = bench.page("/jobs/flow/runs").await;
    for (run, step, word) in [
        (failed, "transform", "failed"),
        (failed, "confirm", "blocked"),
        (running, "extract", "running"),
        (running, "stop", "pending"),
    ] {
        assert_has(&page, &[&format!("{run}?step={step}#step\" tabindex=\"-1\" title=\"{word}\"")]);
    }
    assert_has(&page, &["value=\"full\" selected", "value=\"false\" selected", "data-lines>eu\n"]);
    assert_has(&page, &["name=\"for\" type=\"date\"", ">Run now<"]);
    assert!(!page.contains("Settings for one run"), "{page}");

    let params = json!({ "count": { "type": "integer", "min": 1 } });
    bench.put("plain", json!({ "schedule": "@manually", "params": params })).await;
    let page = bench.page("/jobs/plain").await;
    assert_has(&page, &["type=\"number\"", "aria-label=\"count\" required", "At least 1"]);
    assert!(page.contains("Settings for one run") && !page.contains("/backfill"), "{page}");
}

#[tokio::test]
async fn preview_of_a_repeat_names_what_runs_and_asks_for_the_version() {
    let bench = Bench::with_flow(pipeline()).await;
    let path = format!("/jobs/flow/runs/{}/repeat", bench.fake.fail_flow().0);
    let page = bench.page(&path).await;
    assert_has(&page, &["extract, kept: succeeded", "transform: 1 of 2", "Rerun 3 steps"]);
    assert_has(&page, &["data-body=\"{}\""]);
    let page = bench.page(&format!("{path}?from=extract")).await;
    assert_has(&page, &["Rerun 4 steps", "{&#34;from&#34;:&#34;extract&#34;}"]);

    let mut changed = pipeline();
    changed["steps"].as_array_mut().unwrap().push(step("new", json!({})));
    bench.put("flow", changed).await;
    let page = bench.page(&path).await;
    assert!(page.contains("?version=current") && !page.contains("data-body"), "{page}");
    let page = bench.page(&format!("{path}?all&version=current")).await;
    assert_has(&page, &["Rerun 5 steps", "&#34;all&#34;:true", "&#34;version&#34;:&#34;current"]);
}

#[tokio::test]
async fn backfill_shows_its_plan_and_then_its_progress() {
    let bench = Bench::with_flow(json!({ "schedule": "30 2 * * *" })).await;
    let page = bench.page("/jobs/flow/backfill?from=2023-10-30&to=2023-11-02").await;
    assert_has(&page, &["October 2023", "November 2023", "Start 4 runs"]);
    assert_eq!(page.matches("<a class=\"will\"").count(), 4);
    let page = bench.page("/jobs/flow/backfill?from=2023-11-02&to=2023-10-30").await;
    assert!(page.contains("ends before it begins") && !page.contains("data-body"), "{page}");

    let mut options = BackfillOptions::default();
    (options.from, options.to) = (Wall::from_secs(1_698_624_000), Wall::from_secs(1_698_969_599));
    let (state, now) = (bench.fake.lock().jobs.clone(), Wall::from_secs(1_700_000_000));
    let job = state.job(&flow()).unwrap();
    let plan = cronclave_scheduler::planning::backfills::plan(&state, job, options, &[], now);
    bench.fake.command(RunCommand::Backfill(plan.unwrap().runs));
    let id = bench.fake.lock().jobs.backfill_of(&flow()).unwrap().id;
    let page = bench.page("/jobs/flow/backfill").await;
    assert_has(&page, &["Still to run: 3 runs", "1 active", &format!("backfills/{id}/pause")]);
    assert!(!page.contains("data-body"), "{page}");
    bench.fake.command(RunCommand::ChangeBackfill(flow(), id, BackfillChange::Pause));
    assert_has(&bench.page("/jobs/flow/backfill").await, &["Still to run: 3 runs", "/resume"]);
    assert_has(&bench.page("/").await, &["0 of 4 runs succeeded"]);
}
