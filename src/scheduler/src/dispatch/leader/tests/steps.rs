//! Tests of workflows and backfills, with a leader, the state and the store of the history.

mod backfills;
mod bad_days;
mod cut_runs;
mod doubt;
mod doubt_by_name;
mod edits;
mod kept_days;
mod later_changes;
mod left_behind;
mod links;
mod missing_work;
mod repeats;
mod reruns;
mod retry_nodes;
mod rivals;
mod runs;
mod settings;
mod timeouts;

use cronclave_history::memory_backend::MemoryBackend;
use cronclave_history::store::Store;
use serde_json::{Value, json};

use super::*;
use crate::dispatch::launch::LaunchSpec;
use crate::dispatch::run_times::meant_by;
use crate::dispatch::timing::first_after;
use crate::history::query::{Page, Query, Select};
use crate::history::retention::Limits;
use crate::model::execution::Execution;
use crate::model::json::parse_job;
use crate::model::notifications::{Notify, Occasion};
use crate::model::run_details::RunRequest;
use crate::model::run_values::Values;
use crate::state::claim::Asked;
use crate::state::command::ClusterRule;
use crate::state::command_result::{Reject, Rows};
use crate::state::run_command::{Rest, RunCommand};

/// A cluster of three nodes on 24 December 2026, whose processes end when a test says so.
struct Cluster {
    bench: Bench,
    store: Store,
    /// The orders of the processes that run, each with the name of its node.
    running: Vec<(LaunchSpec, String)>,
}

fn job_name(text: &str) -> JobName {
    JobName::new(text).unwrap()
}

fn time(text: &str) -> Wall {
    crate::values::time(text, None).unwrap()
}

fn values(object: &Value) -> Values {
    object.as_object().unwrap().iter().map(|(name, it)| (name.clone(), it.into())).collect()
}

/// Returns `STEP`, `STEP[ITEM]`, or the name of a job without steps.
fn label(order: &LaunchSpec) -> String {
    let variable = |name| order.run.variables.get(name);
    let item = variable("CRONCLAVE_ITEM").map(|item| format!("[{item}]")).unwrap_or_default();
    format!("{}{item}", variable("CRONCLAVE_STEP").map_or(order.job.as_str(), String::as_str))
}

impl Cluster {
    fn new(job: Value) -> Self {
        Self::keeping(job, Limits::default())
    }

    fn keeping(job: Value, limits: Limits) -> Self {
        let mut bench =
            Bench::new(&[("a", &[("dc", "1")]), ("b", &[("dc", "1")]), ("c", &[("dc", "1")])]);
        bench.now.wall = time("2026-12-24T12:00:00Z");
        bench.now.mono = bench.now.mono + MINUTE;
        let store = Store::open(MemoryBackend::new(), limits).unwrap();
        let mut cluster = Self { bench, store, running: Vec::new() };
        let (jobs, labels, channel) = (Vec::new(), Vec::new(), "webhook".to_owned());
        let on = vec![Occasion::Success, Occasion::Failure, Occasion::Missed, Occasion::Approval];
        let rule = Notify {
            on,
            jobs,
            labels,
            channel,
            settings: StringMap::default(),
            gap: MINUTE,
            after_failures: None,
        };
        cluster.apply(Command::Rule(ClusterRule::Notify {
            name: "all".into(),
            rule: Some(rule.into()),
        }));
        cluster.put(job);
        cluster
    }

    /// Saves a job. By default it is called `job` and runs by hand, and its steps run `true`.
    fn put(&mut self, mut job: Value) {
        let fields = job.as_object_mut().unwrap();
        fields.entry("name").or_insert(json!("job"));
        fields.entry("schedule").or_insert(json!("@manually"));
        let command = |it: &mut Value| {
            if it["executor"].is_null() {
                it["executor"] = json!("shell");
                it.as_object_mut()
                    .unwrap()
                    .entry("executor_config")
                    .or_insert(json!({ "command": "true" }));
            }
        };
        match job["steps"].as_array_mut() {
            Some(steps) => steps.iter_mut().for_each(command),
            None => command(&mut job),
        }
        let spec = parse_job(job.to_string().as_bytes(), &|_| Ok(())).unwrap();
        let anchor = self.bench.now.wall;
        let next = first_after(&self.bench.state, &spec, anchor, anchor).unwrap();
        let put =
            self.apply(Command::PutJob { spec: spec.into(), timing: Timing { anchor, next } });
        assert!(matches!(put, Applied::Put { .. }), "{put:?}");
    }

    fn job(&self) -> Arc<Job> {
        Arc::clone(self.bench.state.job(&job_name("job")).unwrap())
    }

    fn record(&mut self, command: Command) -> Applied {
        let (applied, changes) = self.bench.append(command);
        let index = self.bench.index();
        crate::state::tests::check_sometimes(&self.bench.state);
        self.store
            .apply(index, &Vec::from_iter(changes.into_iter().map(|it| (index, it))))
            .unwrap();
        applied
    }

    /// Applies a command, and lets the leader and the nodes do all that follows at this time.
    fn apply(&mut self, command: Command) -> Applied {
        let applied = self.record(command);
        self.work();
        let state = &self.bench.state;
        let restored: State = crate::codec::decode("state", &crate::codec::encode(state)).unwrap();
        assert!(restored == *state, "a snapshot has the whole state");
        applied
    }

    fn work(&mut self) {
        loop {
            let (before, mut step) = (self.bench.index(), self.bench.step());
            let lost = std::mem::take(&mut step.lost);
            for command in take_commands(&mut self.bench.leader, &mut step) {
                self.record(command);
            }
            let cancelled = step
                .cancels
                .into_iter()
                .map(|(_, id, why)| (id, RunResult::new(Outcome::Failed, why)));
            for (execution, result) in lost.into_iter().chain(cancelled) {
                self.running
                    .retain(|(it, _)| it.execution != execution || result.outcome == Outcome::Lost);
                self.record(Command::Finished { execution, result });
                self.bench.leader.on_reported(execution);
            }
            for (node, Order { spec, .. }) in step.orders {
                self.record(Command::Started {
                    execution: spec.execution,
                    at: self.bench.now.wall,
                });
                let node = self.bench.nodes.iter().find(|it| it.id == node).unwrap();
                self.running.push((spec, node.name.to_string()));
            }
            let queries = self.bench.leader.take_queries();
            for (id, query) in &queries {
                self.bench.leader.on_history_read(*id, Ok(self.store.page(query).unwrap()));
            }
            if self.bench.index() == before && queries.is_empty() {
                return;
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        self.bench.pass(time);
        self.work();
    }

    /// Runs the job by hand. `asked` can have `params`, `for`, `id` and `force`.
    fn ask(&mut self, asked: &Value) -> Rows {
        self.ask_for(asked, None)
    }

    fn ask_for(&mut self, asked: &Value, rest: Option<Arc<Rest>>) -> Rows {
        self.try_ask_for(asked, rest).unwrap()
    }

    fn try_ask_for(&mut self, asked: &Value, rest: Option<Arc<Rest>>) -> Result<Rows, Reject> {
        self.ask_job_for(&self.job(), asked, rest)
    }

    #[expect(clippy::unwrap_in_result, reason = "the error is that of the command")]
    fn ask_job_for(
        &mut self,
        job: &Arc<Job>,
        asked: &Value,
        rest: Option<Arc<Rest>>,
    ) -> Result<Rows, Reject> {
        let now = self.bench.now.wall;
        let given = asked.get("params").map(values).unwrap_or_default();
        let meant =
            || asked["for"].as_str().map(|it| meant_by(&self.bench.state, job, it, now).unwrap());
        let time = rest.as_ref().and_then(|it| it.request.time).or_else(meant);
        let params = job.spec.rules().params.of_run(&given).unwrap();
        let mut claim = self.bench.leader.claim_manual(now, job, &self.bench.nodes).unwrap();
        let Plan::Run(targets) = claim.plan else { panic!("{claim:?}") };
        let request = Arc::new(changed!(RunRequest::default(), time = time, params = params));
        let (is_forced, id) = (asked["force"] == true, asked["id"].as_str().unwrap_or("").into());
        claim.plan = Plan::Asked(Box::new(Asked {
            targets,
            is_forced,
            settings: None,
            request,
            id,
            is_hook: false,
            rest,
        }));
        let Applied::Claimed(rows) = self.apply(Command::Claim(vec![claim])) else { panic!() };
        rows[0]
    }

    fn run(&mut self) -> ExecutionId {
        self.ask(&json!({})).first
    }

    /// Returns the labels of the processes that run.
    fn active(&self) -> String {
        self.running.iter().map(|(order, _)| label(order)).collect::<Vec<_>>().join(" ")
    }

    fn order(&self, name: &str) -> &(LaunchSpec, String) {
        let found = self.running.iter().find(|(order, _)| label(order) == name);
        found.unwrap_or_else(|| panic!("{name} is not among {}", self.active()))
    }

    fn variable(&self, name: &str, variable: &str) -> &str {
        self.order(name).0.run.variables.get(&format!("CRONCLAVE_{variable}")).map_or("", |it| it)
    }

    fn end(&mut self, name: &str, result: RunResult) {
        let execution = self.order(name).0.execution;
        self.running.retain(|(order, _)| order.execution != execution);
        self.apply(Command::Finished { execution, result });
    }

    fn give(&mut self, name: &str, results: Value) {
        self.end(
            name,
            RunResult {
                results: values(&results),
                ..RunResult::new(Outcome::Succeeded, String::new())
            },
        );
    }

    fn succeed(&mut self, names: &str) {
        names.split(' ').for_each(|name| self.give(name, json!({})));
    }

    fn fail(&mut self, name: &str) {
        self.end(name, RunResult::new(Outcome::Failed, "exit code 1".to_owned()));
    }

    fn cancel(&mut self, execution: ExecutionId) {
        self.apply(Command::Cancel { execution, reason: "no need".to_owned() });
    }

    fn command(&mut self, command: RunCommand) -> Result<(), Reject> {
        let Applied::Rejected(reject) = self.apply(Command::Run(Box::new(command))) else {
            return Ok(());
        };
        Err(reject)
    }

    fn page(&self, select: Select) -> Page {
        let open = self.bench.state.open_of(&self.job()).cloned().collect();
        let open = if matches!(select, Select::Scheduled { .. }) { Vec::new() } else { open };
        self.store.page(&Query { job: job_name("job"), open, select }).unwrap()
    }

    fn row(&self, id: ExecutionId) -> Arc<Execution> {
        self.page(Select::One(id)).rows.remove(0)
    }

    /// Returns the outcome of a run, followed by the statuses of its steps.
    fn outcome(&self, run: ExecutionId) -> String {
        let execution = self.row(run);
        let steps = execution.course.workflow.iter().flat_map(|run| run.iter());
        let steps: Vec<&str> = steps.map(|(_, it)| it.status.as_str()).collect();
        format!("{}: {}", execution.outcome.as_str(), steps.join(" "))
    }

    fn notices(&self) -> Vec<(Occasion, String)> {
        let waiting = self.bench.state.outlet("all").unwrap().waiting.iter();
        waiting.map(|it| (it.occasion, it.reason.clone())).collect()
    }

    fn connect(&mut self, node: &str, is_up: bool) {
        let session = is_up.then_some(SessionId(self.bench.index().0 + 10));
        self.bench.nodes.iter_mut().find(|it| it.name.as_str() == node).unwrap().session = session;
        self.work();
    }
}

/// The nightly pipeline of the manual.
fn nightly() -> Value {
    json!({
        "schedule": "30 2 * * *", "timezone": "Europe/Vienna", "concurrency": "queue",
        "params": { "regions": ["eu", "us", "asia"],
                    "mode": { "of": ["changes", "full"], "default": "changes" } },
        "steps": [
            { "name": "start-db" },
            { "name": "extract", "results": ["rows", "url"] },
            { "name": "transform", "parents": ["extract"],
              "if": { "result": "extract.rows", "above": 0 },
              "for_each": { "param": "regions" }, "at_once": 2, "results": ["file"],
              "executor_config": { "command": "transform ${run:item} ${result:extract.url}" } },
            { "name": "confirm", "parents": ["transform"], "if": { "param": "mode", "is": "full" },
              "executor": "approval",
              "executor_config": { "timeout": "8h", "question": "Replace?" } },
            { "name": "load", "parents": ["start-db", "transform", "confirm"],
              "if": { "result": "extract.rows", "above": 0 },
              "executor_config": { "command": "load ${run:date} ${result:transform.file}" } },
            { "name": "report", "parents": ["load"], "may_fail": true },
            { "name": "stop-db", "run_on": "always", "undoes": ["start-db"] },
        ],
    })
}

impl Cluster {
    /// Runs [`nightly`] until its transformations have ended. That of `failing` fails.
    fn transform(&mut self, failing: &str) {
        self.succeed("start-db");
        self.give("extract", json!({ "rows": "42", "url": "s3://a" }));
        for region in ["eu", "us", "asia"] {
            let name = format!("transform[{region}]");
            match region == failing {
                true => self.fail(&name),
                false => self.give(&name, json!({ "file": region })),
            }
        }
    }
}
