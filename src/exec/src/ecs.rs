//! The executor `ecs`: a task in an Amazon ECS cluster ([`carry_out`]).
//!
//! A task is started only once, even if the answer is lost. Tasks that a killed agent has left
//! behind are stopped when it starts again, or before it next starts a task in their cluster.
//!
//! AWS may not find a task for a while after its start, and may give no answer at all. Neither says
//! anything about the task, so the query is repeated for some minutes.

mod stopping;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cronclave_jobs::executors::{Definition, TaskSettings};
use cronclave_jobs::model::execution::RunResult;
use cronclave_providers::aws::{Aws, AwsConfig, AwsError};
use cronclave_scheduler::dispatch::agent::lost;
use serde_json::{Value, json};
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep};

use self::stopping::Stopping;
use super::environment::variables;
use super::execution_notes::{Notes, Workload};
use super::outputs::Outputs;
use super::remote_work::end_reading;
use super::server_calls::{ANSWER_TIMEOUT, SILENCE_MAX, Written, exited, filled, mark, stop};
use super::sweeps::Sweeps;
use super::{Task, cancelled, failed};

/// Time between the first two queries of a task's state. It grows to [`LOOK_EVERY_MAX`].
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Longest time between two queries.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(6);

/// Longest reason of a stop that ECS accepts.
const REASON_LEN_MAX: usize = 255;

/// How long the last lines may take to arrive after the end of a task.
const LAST_LINES: Duration = Duration::from_secs(5);

/// Number of empty pages of a log after which reading pauses until the next query of the task.
const EMPTY_PAGES_MAX: usize = 100;

/// Number of task definitions that are remembered.
const DEFINITIONS_MAX: usize = 1_000;

/// Prefix of log streams, which is added to container definitions so that their logs can be read.
const STREAMS: &str = "cronclave";

/// The region of a cluster, which is `None` for that of the agent, and its name.
type Place = (Option<String>, String);

/// The ECS clusters in which this agent starts tasks.
#[derive(Debug, Default)]
pub struct Ecs {
    config: AwsConfig,
    agent: String,
    known: Mutex<Known>,
    pub(super) sweeps: Sweeps,
}

#[derive(Debug, Default)]
struct Known {
    /// Clients by region and cluster.
    clusters: BTreeMap<Place, Aws>,
    /// ARNs of registered task definitions, by region and text.
    definitions: BTreeMap<(Option<String>, String), String>,
    /// Tasks from before the agent's restart, by region and cluster.
    left: BTreeMap<Place, Vec<String>>,
}

impl Ecs {
    /// Returns the clusters at AWS, or at the address in `config`. Tasks of this agent are marked
    /// with the name `agent`.
    pub fn new(config: AwsConfig, agent: &str) -> Self {
        Self { config, agent: mark(agent), known: Mutex::default(), sweeps: Sweeps::default() }
    }

    /// Returns the client for a cluster. Before its first use, tasks of lost executions are stopped
    /// there.
    async fn cluster(&self, place: Place) -> Result<Aws, String> {
        let mut known = self.known.lock().await;
        if let Some(aws) = known.clusters.get(&place) {
            return Ok(aws.clone());
        }
        let region = place.0.clone().or_else(|| self.config.region.clone());
        let aws = Aws::find(&AwsConfig { region, ..self.config.clone() }).await?;
        let left = match self.list(&aws, &place.1).await {
            Ok(left) => left,
            Err(error) if error.is_silent => return Err(error.text),
            // An agent that may start tasks need not have the permission to list them.
            Err(error) => {
                tracing::warn!(error = error.text, "cannot look for ECS tasks of lost runs");
                Vec::new()
            }
        };
        for arn in if self.sweeps.are_allowed() { left } else { Vec::new() } {
            tracing::warn!(task = arn, "stopping the ECS task of a lost run");
            let left = known.left.entry(place.clone()).or_default();
            if !left.contains(&arn) {
                left.push(arn.clone());
            }
            match stop_task(&aws, (&place.1, &arn), "its run is lost").await {
                Ok(()) => {}
                Err(error) if error.is_silent => return Err(error.text),
                Err(error) => {
                    tracing::warn!(task = arn, error = error.text, "cannot stop an ECS task")
                }
            }
        }
        known.clusters.insert(place, aws.clone());
        Ok(aws)
    }

    /// Returns the ARNs of the tasks of this agent that nobody has asked to stop.
    async fn list(&self, aws: &Aws, cluster: &str) -> Result<Vec<String>, AwsError> {
        let (mut call, mut arns) =
            (json!({ "cluster": cluster, "startedBy": self.agent }), Vec::new());
        loop {
            let page = call_ecs(aws, "ListTasks", call.clone()).await?;
            let all = page["taskArns"].as_array().into_iter().flatten();
            arns.extend(all.filter_map(Value::as_str).map(str::to_owned));
            if !page["nextToken"].is_string() || page["nextToken"] == call["nextToken"] {
                return Ok(arns);
            }
            call["nextToken"] = page["nextToken"].clone();
        }
    }

    /// Returns the ARN or the name of the task definition, which is registered if the job contains
    /// it. That one gets at most `stop_secs_max` to stop.
    async fn definition(
        &self,
        aws: &Aws,
        settings: &TaskSettings,
        stop_secs_max: Option<u64>,
    ) -> Result<String, String> {
        let mut body = match &settings.definition {
            Definition::Known(name) => return Ok(name.clone()),
            Definition::Told(body) => body.clone(),
        };
        if let Some(secs) = stop_secs_max {
            stopping::fit_stop_time(&mut body, secs);
        }
        let containers = body.get_mut("containerDefinitions").and_then(Value::as_array_mut);
        let containers = containers.into_iter().flatten().filter_map(Value::as_object_mut);
        for container in
            containers.filter(|it| it.get("logConfiguration").is_none_or(Value::is_null))
        {
            if let Some(group) = &settings.log_group {
                let log = json!({ "logDriver": "awslogs", "options": {
                    "awslogs-group": group, "awslogs-region": aws.region(),
                    "awslogs-stream-prefix": STREAMS,
                } });
                container.insert("logConfiguration".to_owned(), log);
            }
        }
        let key = (settings.region.clone(), body.to_string());
        // AWS creates another revision each time a definition is registered.
        if let Some(arn) = self.known.lock().await.definitions.get(&key) {
            return Ok(arn.clone());
        }
        let stored = ask(aws, "RegisterTaskDefinition", body).await?;
        let arn = stored["taskDefinition"]["taskDefinitionArn"].as_str().unwrap_or_default();
        let mut known = self.known.lock().await;
        if known.definitions.len() >= DEFINITIONS_MAX {
            known.definitions.clear();
        }
        known.definitions.insert(key, arn.to_owned());
        Ok(arn.to_owned())
    }
}

async fn ask(aws: &Aws, action: &str, call: Value) -> Result<Value, String> {
    call_ecs(aws, action, call).await.map_err(|error| error.text)
}

async fn call_ecs(aws: &Aws, action: &str, call: Value) -> Result<Value, AwsError> {
    aws.call("ecs", &format!("AmazonEC2ContainerServiceV20141113.{action}"), &call).await
}

/// Returns the task in an answer, if AWS has found it.
fn task_in(answer: &Value) -> Option<&Value> {
    answer["tasks"].get(0).filter(|task| task.is_object())
}

fn has_stopped(task: &Value) -> bool {
    matches!(task["lastStatus"].as_str(), Some("STOPPED" | "DELETED"))
}

/// Asks ECS to stop a task.
async fn stop_task(aws: &Aws, (cluster, arn): (&str, &str), reason: &str) -> Result<(), AwsError> {
    let reason = &reason[..reason.floor_char_boundary(REASON_LEN_MAX)];
    let call = json!({ "cluster": cluster, "task": arn, "reason": reason });
    call_ecs(aws, "StopTask", call).await.map(drop)
}

/// Runs a task to its end, or until `killed`. `on_start` runs as soon as AWS has accepted the task.
pub(super) async fn carry_out(
    ecs: &Ecs,
    outputs: &Arc<Outputs>,
    notes: &Notes,
    task: Task,
    on_start: impl Future<Output = ()>,
    mut killed: oneshot::Receiver<String>,
) -> RunResult {
    let (mut settings, marked) = match filled(&task, TaskSettings::parse) {
        Ok(parsed) => parsed,
        Err(reason) => return failed(reason),
    };
    marked.insert_command(&mut settings.command, &mut settings.environment);
    let written = Written::begin(outputs, &task);
    let (ending, place) = (&task.ending, (settings.region.clone(), settings.cluster.clone()));
    let may_exist = AtomicBool::new(false);
    let started = tokio::select! {
        biased;
        reason = cancelled(&mut killed) => Err(reason),
        started = Run::start(ecs, notes, &settings, &task, &may_exist) => started,
    };
    let run = match started {
        Ok(run) => run,
        Err(reason) if may_exist.load(Ordering::Relaxed) => {
            let ended = ecs.end(ending, place, None).await.1;
            return written.close(ending.explain(&ended, failed(reason)));
        }
        Err(reason) => return written.end(Err(reason)),
    };
    let result = {
        let mut followed = pin!(async {
            let (region, cluster, arn) = (place.0.clone(), place.1.clone(), Some(run.arn.clone()));
            // Without this note, the task is searched.
            let _ = notes.note_remote(ending, Workload::Task { region, cluster, arn }).await;
            on_start.await;
            run.to_its_end(&written, ending.needs_proof).await
        });
        let (result, is_stopped) = tokio::select! {
            biased;
            result = &mut followed => (result, false),
            reason = stop(settings.timeout.clone(), killed) => (Err(failed(reason)), true),
            reason = ending.lease_runs_out(run.stop_time) => (Err(failed(reason)), true),
        };
        match result {
            Ok(result) => result,
            Err(result) => {
                let (arn, reason) = (Some(run.arn.clone()), result.reason.clone());
                let mut work = Stopping::new(ecs, ending, place.clone(), arn, &reason);
                let reading = async {
                    if is_stopped {
                        // The reason of the end replaces its result.
                        let _ = followed.await;
                    }
                };
                let limit = LOOK_EVERY_MAX + LAST_LINES + ANSWER_TIMEOUT;
                ending.explain(&end_reading(work.end(run.stop_time), reading, limit).await, result)
            }
        }
    };
    written.close(result)
}

/// A task that AWS has accepted.
struct Run {
    aws: Aws,
    cluster: String,
    arn: String,
    /// The container whose exit code is the result.
    container: String,
    /// Log group and log stream of that container.
    log: Option<(String, String)>,
    /// Client for the region of the log group.
    logs: Aws,
    /// How long the task can run after it was asked to stop.
    stop_time: Duration,
}

impl Run {
    /// Starts the task. `may_exist` says whether a call that has failed or was dropped may have.
    async fn start(
        ecs: &Ecs,
        notes: &Notes,
        settings: &TaskSettings,
        task: &Task,
        may_exist: &AtomicBool,
    ) -> Result<Self, String> {
        let aws = ecs.cluster((settings.region.clone(), settings.cluster.clone())).await?;
        let stop_secs_max = task.ending.stop_secs_max();
        let name = ecs.definition(&aws, settings, stop_secs_max).await?;
        let known = ask(&aws, "DescribeTaskDefinition", json!({ "taskDefinition": name })).await?;
        let known = &known["taskDefinition"];
        let mut containers = known["containerDefinitions"].as_array().into_iter().flatten();
        let is_it =
            |it: &&Value| settings.container.as_deref().is_none_or(|name| it["name"] == name);
        let Some(definition) = containers.find(is_it) else {
            let container = settings.container.as_deref().unwrap_or_default();
            return Err(format!("the task definition {name} has no container {container:?}"));
        };
        let container = definition["name"].as_str().unwrap_or_default().to_owned();
        let call = call(ecs, settings, task, &known["taskDefinitionArn"], &container);
        let stop_time = stopping::stop_time(known);
        if stop_secs_max.is_some_and(|max| stop_time.as_secs() > max) {
            tracing::warn!(
                job = task.spec.job.as_str(),
                definition = name,
                "a task can outlive its lease: make the lease at least twice its stopTimeout"
            );
        }
        let (region, cluster) = (settings.region.clone(), settings.cluster.clone());
        notes.note_remote(&task.ending, Workload::Task { region, cluster, arn: None }).await?;
        let begin = Instant::now();
        let answer = loop {
            task.ending.check_lease()?;
            let was_unanswered = may_exist.swap(true, Ordering::Relaxed);
            // The call contains a token, so repeating it starts nothing twice.
            match call_ecs(&aws, "RunTask", call.clone()).await {
                Ok(answer) => break answer,
                Err(error) if error.is_silent && begin.elapsed() < SILENCE_MAX => {
                    tracing::debug!(error = error.text, "no answer from ECS");
                    sleep(LOOK_EVERY).await;
                }
                Err(error) => {
                    may_exist.store(was_unanswered || error.is_silent, Ordering::Relaxed);
                    return Err(error.text);
                }
            }
        };
        let Some(arn) = answer["tasks"][0]["taskArn"].as_str() else {
            may_exist.store(false, Ordering::Relaxed);
            let reason = answer["failures"][0]["reason"].as_str().unwrap_or("no reason given");
            return Err(format!("ECS did not start the task: {reason}"));
        };
        let log = log(definition, settings.log_group.as_deref(), &container, arn);
        let (cluster, arn) = (settings.cluster.clone(), arn.to_owned());
        let region = definition["logConfiguration"]["options"]["awslogs-region"].as_str();
        let logs = aws.in_region(region.unwrap_or(aws.region()));
        Ok(Self { aws, cluster, arn, container, log, logs, stop_time })
    }

    /// Returns the result of the task, or as an error one that does not prove its end. A run that
    /// `needs_proof` could not be closed anyway, so it waits for its result.
    async fn to_its_end(
        &self,
        written: &Written<'_>,
        needs_proof: bool,
    ) -> Result<RunResult, RunResult> {
        let (mut pause, mut heard, mut next) = (LOOK_EVERY, Instant::now(), None);
        let ended = loop {
            sleep(pause).await;
            pause = (pause * 2).min(LOOK_EVERY_MAX);
            self.read(&mut next, written).await;
            let call = json!({ "cluster": self.cluster, "tasks": [self.arn] });
            let answer = ask(&self.aws, "DescribeTasks", call).await;
            let unknown = "ECS does not know the task".to_owned();
            let found = answer.and_then(|answer| task_in(&answer).cloned().ok_or(unknown));
            match found {
                Ok(task) if has_stopped(&task) => break task,
                Ok(_) => heard = Instant::now(),
                Err(error) if !needs_proof && heard.elapsed() > SILENCE_MAX => {
                    return Err(lost(&format!("the result of the task is unknown: {error}")));
                }
                Err(error) => tracing::debug!(task = self.arn, error, "no answer from ECS"),
            }
        };
        let end = Instant::now();
        while self.log.is_some() && end.elapsed() < LAST_LINES {
            sleep(LOOK_EVERY * 2).await;
            self.read(&mut next, written).await;
        }
        Ok(result(&ended, &self.container))
    }

    /// Copies the new output of the container.
    async fn read(&self, next: &mut Option<String>, written: &Written<'_>) {
        let Some((group, stream)) = &self.log else { return };
        let mut empty_pages = 0;
        while empty_pages < EMPTY_PAGES_MAX {
            let call = json!({
                "logGroupName": group, "logStreamName": stream,
                "startFromHead": true, "nextToken": next,
            });
            let answer = match self.logs.ask("logs", "Logs_20140328.GetLogEvents", &call).await {
                Ok(answer) => answer,
                // There is no log stream before the first line.
                Err(error) => return tracing::debug!(stream, error, "no log stream yet"),
            };
            let events = answer["events"].as_array().map(Vec::as_slice).unwrap_or_default();
            for event in events {
                let line = event["message"].as_str().unwrap_or_default();
                written.push(format!("{line}\n").as_bytes()).await;
            }
            empty_pages += usize::from(events.is_empty());
            // Any page can be empty. At the end, AWS returns the token that it was given.
            match answer["nextForwardToken"].as_str() {
                Some(token) if next.as_deref() != Some(token) => *next = Some(token.to_owned()),
                Some(_) | None => return,
            }
        }
    }
}

/// Returns the parameters of `RunTask`.
fn call(
    ecs: &Ecs,
    settings: &TaskSettings,
    Task { spec, .. }: &Task,
    definition: &Value,
    container: &str,
) -> Value {
    let environment = settings.environment.iter().cloned().chain(variables(spec));
    let environment = environment.map(|(name, value)| json!({ "name": name, "value": value }));
    let mut change = json!({ "name": container, "environment": environment.collect::<Vec<_>>() });
    if !settings.command.is_empty() {
        change["command"] = json!(settings.command);
    }
    let mut call = json!({
        "cluster": settings.cluster,
        "taskDefinition": definition,
        "count": 1,
        // Two clusters may use the same execution IDs, and share an account.
        "clientToken": format!("{}-{:016x}", spec.execution, rand::random::<u64>()),
        "startedBy": ecs.agent,
        "enableExecuteCommand": settings.allows_shell,
        "overrides": { "containerOverrides": [change] },
    });
    if settings.is_fargate {
        call["launchType"] = json!("FARGATE");
    }
    if let Some(source) = &settings.tags_of {
        call["propagateTags"] = json!(source);
    }
    if !settings.subnets.is_empty() {
        let mut network =
            json!({ "subnets": settings.subnets, "securityGroups": settings.security_groups });
        if settings.is_fargate {
            // Without a public address, a task in a public subnet cannot pull its image.
            network["assignPublicIp"] = json!("ENABLED");
        }
        call["networkConfiguration"] = json!({ "awsvpcConfiguration": network });
    }
    call
}

/// Returns log group and log stream of a container.
fn log(
    definition: &Value,
    group: Option<&str>,
    container: &str,
    task: &str,
) -> Option<(String, String)> {
    let options = &definition["logConfiguration"]["options"];
    let group = group.or(options["awslogs-group"].as_str())?;
    let prefix = options["awslogs-stream-prefix"].as_str()?;
    let (_, id) = task.rsplit_once('/')?;
    Some((group.to_owned(), format!("{prefix}/{container}/{id}")))
}

/// Returns the result of a stopped task.
fn result(task: &Value, container: &str) -> RunResult {
    let all = task["containers"].as_array().map(Vec::as_slice).unwrap_or_default();
    let ended = all.iter().find(|it| it["name"] == container).or(all.first());
    let ended = ended.unwrap_or(&Value::Null);
    let code = ended["exitCode"].as_i64().and_then(|code| i32::try_from(code).ok());
    // Many programs exit with 0 on SIGTERM, as when Spot capacity is taken back.
    let stop =
        task["stopCode"].as_str().filter(|it| !["", "EssentialContainerExited"].contains(it));
    if let (Some(0), Some(stop)) = (code, stop) {
        let why = task["stoppedReason"].as_str().unwrap_or("no reason given");
        return failed(format!("the task was stopped: {stop}: {why} (exit code 0)"));
    }
    if let Some(code) = code {
        return exited(code, ended["reason"].as_str().unwrap_or_default());
    }
    let reasons = [&ended["reason"], &task["stoppedReason"]].into_iter().filter_map(Value::as_str);
    let reason = reasons.into_iter().find(|reason| !reason.is_empty());
    failed(reason.unwrap_or("ECS reports no exit code").to_owned())
}

#[cfg(test)]
mod tests {
    use cronclave_jobs::model::execution::Outcome;

    use super::*;

    #[test]
    fn the_end_of_one_container_counts() {
        let of = |task: Value| {
            let result = result(&task, "job");
            (result.outcome, result.exit_code, result.reason)
        };
        let helper = json!({ "name": "helper", "exitCode": 137 });
        let task = |job: Value| {
            json!({
                "stoppedReason": "Essential container in task exited", "containers": [helper, job],
            })
        };
        let ended = of(task(json!({ "name": "job", "exitCode": 0 })));
        assert_eq!(ended, (Outcome::Succeeded, Some(0), String::new()));
        let ended =
            of(task(json!({ "name": "job", "exitCode": 137, "reason": "OutOfMemoryError" })));
        let text = "exit code 137: OutOfMemoryError".to_owned();
        assert_eq!(ended, (Outcome::Failed, Some(137), text));
        let (outcome, code, reason) =
            of(task(json!({ "name": "job", "reason": "CannotPullContainerError: a" })));
        assert_eq!((outcome, code), (Outcome::Failed, None));
        assert!(reason.starts_with("CannotPull"), "{reason}");
        assert_eq!(of(json!({ "stoppedReason": "Spot" })).2, "Spot");
        let stopped = |code| of(json!({ "stopCode": code, "containers": [{ "exitCode": 0 }] })).0;
        assert_eq!(stopped("EssentialContainerExited"), Outcome::Succeeded);
        assert_eq!(stopped("SpotInterruption"), Outcome::Failed);
    }
}
