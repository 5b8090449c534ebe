//! The executor `ecs`: a task in an Amazon ECS cluster ([`carry_out`]).
//!
//! A task is started only once, even if the answer is lost. Tasks that a killed agent has left
//! behind are stopped when it starts again, or before it next starts a task in their cluster.
//!
//! AWS may not find a task for a while after its start, and may give no answer at all. Neither says
//! anything about the task, so the query is repeated for some minutes.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use cronclave_jobs::executors::{Definition, TaskSettings};
use cronclave_jobs::model::execution::RunResult;
use cronclave_providers::aws::{Aws, AwsConfig, AwsError};
use cronclave_scheduler::dispatch::agent::lost;
use serde_json::{Value, json};
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::environment::variables;
use super::execution_notes::{Notes, Workload};
use super::outputs::Outputs;
use super::server_calls::{SILENCE_MAX, Written, exited, filled, mark, may_go_on, stop};
use super::sweeps::Sweeps;
use super::{Task, failed};

/// Time between the first two queries of a task's state. It grows to [`LOOK_EVERY_MAX`].
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Longest time between two queries.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(6);

/// How long AWS may not find a task that it has just started.
const SEEN_AFTER: Duration = Duration::from_secs(60);

/// How long a task may take to stop. AWS kills it after 30 seconds by default, and after two
/// minutes at the latest.
const STOP_TIMEOUT: Duration = Duration::from_secs(150);

/// How long the last lines may take to arrive after the end of a task.
const LAST_LINES: Duration = Duration::from_secs(5);

/// Number of empty pages of a log after which reading pauses until the next query of the task.
const EMPTY_PAGES_MAX: usize = 100;

/// Number of task definitions that are remembered.
const DEFINITIONS_MAX: usize = 1_000;

/// Prefix of log streams, which is added to container definitions so that their logs can be read.
const STREAMS: &str = "cronclave";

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
    clusters: BTreeMap<(Option<String>, String), Aws>,
    /// ARNs of registered task definitions, by region and text.
    definitions: BTreeMap<(Option<String>, String), String>,
    /// Tasks from before the agent's restart, by region and cluster.
    left: BTreeMap<(Option<String>, String), Vec<String>>,
}

impl Ecs {
    /// Returns the clusters at AWS, or at the address in `config`. Tasks of this agent are marked
    /// with the name `agent`.
    pub fn new(config: AwsConfig, agent: &str) -> Self {
        Self { config, agent: mark(agent), known: Mutex::default(), sweeps: Sweeps::default() }
    }

    /// Returns the client for a cluster. Before its first use, tasks of lost executions are stopped
    /// there.
    async fn cluster(&self, place: (Option<String>, String)) -> Result<Aws, String> {
        let mut known = self.known.lock().await;
        if let Some(aws) = known.clusters.get(&place) {
            return Ok(aws.clone());
        }
        let region = place.0.clone().or_else(|| self.config.region.clone());
        let aws = Aws::find(&AwsConfig { region, ..self.config.clone() }).await?;
        let left = json!({ "cluster": place.1, "startedBy": self.agent });
        let left = match call_ecs(&aws, "ListTasks", left).await {
            Ok(left) => left,
            Err(error) if error.is_silent => return Err(error.text),
            // An agent that may start tasks need not have the permission to list them.
            Err(error) => {
                tracing::warn!(error = error.text, "cannot look for ECS tasks of lost runs");
                Value::Null
            }
        };
        let arns = left["taskArns"].as_array().filter(|_| self.sweeps.are_allowed());
        let arns = arns.into_iter().flatten().filter_map(Value::as_str);
        let arns: Vec<String> = arns.map(str::to_owned).collect();
        for arn in &arns {
            tracing::warn!(task = arn, "stopping the ECS task of a lost run");
            stop_task(&aws, (&place.1, arn), "its run is lost").await;
        }
        known.left.insert(place.clone(), arns);
        known.clusters.insert(place, aws.clone());
        Ok(aws)
    }

    /// Stops the task `arn`, which the agent started in a cluster before its restart. If the agent
    /// was killed before it knew the ARN, all tasks that it has left there are stopped. Returns how
    /// many still ran.
    pub(super) async fn end(&self, place: (Option<String>, String), arn: Option<String>) -> usize {
        if arn.is_none() {
            // AWS lists a new task only after a while.
            sleep(LOOK_EVERY_MAX).await;
        }
        let aws = loop {
            match self.cluster(place.clone()).await {
                Ok(aws) => break aws,
                Err(error) => tracing::warn!(error, "cannot stop the ECS tasks of lost runs yet"),
            }
            sleep(LOOK_EVERY_MAX).await;
        };
        let left = self.known.lock().await.left.get(&place).cloned().unwrap_or_default();
        let arns = arn.map_or(left, |arn| vec![arn]);
        let mut count = 0;
        for arn in arns {
            let (begin, mut running) = (Instant::now(), false);
            loop {
                let call = json!({ "cluster": place.1, "tasks": [arn] });
                match ask(&aws, "DescribeTasks", call).await {
                    Ok(answer) => match task_in(&answer) {
                        Some(task) if task["lastStatus"] == "STOPPED" => break,
                        Some(_) if !running => {
                            running = stop_task(&aws, (&place.1, &arn), "its run is lost").await;
                        }
                        Some(_) => {}
                        // AWS lists stopped tasks for an hour, so this task has ended long ago.
                        None if begin.elapsed() > SEEN_AFTER => break,
                        None => {}
                    },
                    Err(error) => tracing::debug!(task = arn, error, "no answer from ECS"),
                }
                sleep(LOOK_EVERY_MAX).await;
            }
            count += usize::from(running);
        }
        count
    }

    /// Returns the ARN or the name of the task definition, which is registered if the job contains
    /// it.
    async fn definition(&self, aws: &Aws, settings: &TaskSettings) -> Result<String, String> {
        let mut body = match &settings.definition {
            Definition::Known(name) => return Ok(name.clone()),
            Definition::Told(body) => body.clone(),
        };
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

/// Stops a task. Returns false if AWS rejects that.
async fn stop_task(aws: &Aws, (cluster, arn): (&str, &str), reason: &str) -> bool {
    let (begin, call) =
        (Instant::now(), json!({ "cluster": cluster, "task": arn, "reason": reason }));
    loop {
        match call_ecs(aws, "StopTask", call.clone()).await {
            Ok(_) => return true,
            Err(error) if error.is_silent && begin.elapsed() < SILENCE_MAX => {
                tracing::debug!(task = arn, error = error.text, "no answer from ECS");
                sleep(LOOK_EVERY_MAX).await;
            }
            Err(error) => {
                tracing::warn!(task = arn, error = error.text, "cannot stop an ECS task");
                return false;
            }
        }
    }
}

/// Runs a task to its end, or until `killed`. `on_start` runs as soon as AWS has accepted the task.
pub(super) async fn carry_out(
    ecs: &Ecs,
    outputs: &Arc<Outputs>,
    notes: &Notes,
    task: Task,
    on_start: impl Future<Output = ()>,
    killed: oneshot::Receiver<String>,
) -> RunResult {
    let (mut settings, marked) = match filled(&task, TaskSettings::parse) {
        Ok(parsed) => parsed,
        Err(reason) => return failed(reason),
    };
    marked.insert_command(&mut settings.command, &mut settings.environment);
    let written = Written::begin(outputs, &task);
    let ended = async {
        // This is never interrupted, so it is always known whether there is a task.
        let run = Run::start(ecs, notes, &settings, &task).await?;
        on_start.await;
        let mut ended = pin!(run.to_its_end(&written));
        tokio::select! {
            biased;
            result = &mut ended => result,
            reason = stop(settings.timeout.clone(), killed) => {
                stop_task(&run.aws, (&run.cluster, &run.arn), &reason).await;
                // What the task writes while it stops is read as well.
                match timeout(STOP_TIMEOUT, ended).await {
                    Ok(_) => Err(reason),
                    Err(_) => Err(may_go_on(reason)),
                }
            }
        }
    };
    let ended = ended.await;
    written.close(ended.unwrap_or_else(failed))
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
}

impl Run {
    async fn start(
        ecs: &Ecs,
        notes: &Notes,
        settings: &TaskSettings,
        task: &Task,
    ) -> Result<Self, String> {
        let aws = ecs.cluster((settings.region.clone(), settings.cluster.clone())).await?;
        let name = ecs.definition(&aws, settings).await?;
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
        let thing = |arn| {
            let (region, cluster) = (settings.region.clone(), settings.cluster.clone());
            Workload::Task { region, cluster, arn }
        };
        notes.note_soon(task.spec.execution, thing(None)).await;
        let begin = Instant::now();
        let answer = loop {
            // The call contains a token, so repeating it starts nothing twice.
            match call_ecs(&aws, "RunTask", call.clone()).await {
                Err(error) if error.is_silent && begin.elapsed() < SILENCE_MAX => {
                    tracing::debug!(error = error.text, "no answer from ECS");
                    sleep(LOOK_EVERY).await;
                }
                Err(error) if error.is_silent => return Err(may_go_on(error.text)),
                answer => break answer.map_err(|error| error.text)?,
            }
        };
        let Some(arn) = answer["tasks"][0]["taskArn"].as_str() else {
            let reason = answer["failures"][0]["reason"].as_str().unwrap_or("no reason given");
            return Err(format!("ECS did not start the task: {reason}"));
        };
        let log = log(definition, settings.log_group.as_deref(), &container, arn);
        let (cluster, arn) = (settings.cluster.clone(), arn.to_owned());
        notes.note_soon(task.spec.execution, thing(Some(arn.clone()))).await;
        let region = definition["logConfiguration"]["options"]["awslogs-region"].as_str();
        let logs = aws.in_region(region.unwrap_or(aws.region()));
        Ok(Self { aws, cluster, arn, container, log, logs })
    }

    async fn to_its_end(&self, written: &Written<'_>) -> Result<RunResult, String> {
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
                Ok(task) if task["lastStatus"] == "STOPPED" => break task,
                Ok(_) => heard = Instant::now(),
                Err(error) if heard.elapsed() > SILENCE_MAX => {
                    stop_task(&self.aws, (&self.cluster, &self.arn), "its agent cannot follow it")
                        .await;
                    return Ok(lost(&format!("the result of the task is unknown: {error}")));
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
