//! Tests of tasks on Amazon ECS.

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::{Json, Router};
use cronclave_providers::aws::{Aws, AwsConfig, Keys};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;

/// The test server. It executes nothing: a task runs until somebody stops it, or sets the server to
/// end all tasks.
struct Server {
    aws: Aws,
    config: AwsConfig,
}

impl Server {
    async fn new() -> Self {
        let endpoint = std::env::var("CRONCLAVE_TEST_ECS").expect("make test-services names it");
        let config = config(endpoint);
        let server = Self { aws: Aws::find(&config).await.unwrap(), config };
        server.ecs("CreateCluster", json!({ "clusterName": "jobs" })).await;
        server
    }

    async fn ecs(&self, action: &str, call: Value) -> Value {
        let action = format!("AmazonEC2ContainerServiceV20141113.{action}");
        self.aws.ask("ecs", &action, &call).await.unwrap()
    }

    async fn logs(&self, action: &str, call: Value) {
        self.aws.ask("logs", &format!("Logs_20140328.{action}"), &call).await.unwrap();
    }

    /// Returns the tasks of the cluster with this status.
    async fn tasks(&self, status: &str) -> Vec<String> {
        let call = json!({ "cluster": "jobs", "desiredStatus": status });
        let list = self.ecs("ListTasks", call).await;
        let all = list["taskArns"].as_array().unwrap().iter();
        all.map(|arn| arn.as_str().unwrap().to_owned()).collect()
    }

    fn agent(&self) -> (Executor, mpsc::Receiver<ExecEvent>) {
        let (sender, events) = mpsc::channel(16);
        let ecs = Arc::new(Ecs::new(self.config.clone(), "here"));
        let terms = Terms { ecs, ..Terms::default() };
        (Executor::with(sender, Handle::current(), terms, Outputs::default()), events)
    }
}

/// Returns the settings for a test server, with which nothing is looked up on this machine.
pub(super) fn config(endpoint: String) -> AwsConfig {
    let keys = Keys { id: "a".to_owned(), secret: "b".to_owned(), session: None };
    AwsConfig { region: Some("eu-west-1".to_owned()), keys: Some(keys), endpoint: Some(endpoint) }
}

fn task(more: &[(&str, &str)]) -> LaunchSpec {
    let containers = json!([{ "name": "one", "image": "a", "memory": 9 }]);
    let body = json!({ "family": "hello", "containerDefinitions": containers }).to_string();
    let all =
        [("taskdefBody", &*body), ("cluster", "jobs"), ("fargate", "yes"), ("logGroup", "lines")];
    LaunchSpec { executor: "ecs".to_owned(), ..launch(&[&all[..], more].concat()) }
}

#[tokio::test]
#[ignore = "needs a server: make test-services"]
async fn ecs_runs_a_task_whose_lines_are_read_and_which_can_be_stopped() {
    let server = Server::new().await;
    let (executor, mut events) = server.agent();
    executor.launch(task(&[("env", "A=b"), ("overrides", "echo,\"Hello, you\"")]));
    let execution = launch(&[]).execution;
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    let tasks = server.tasks("RUNNING").await;
    let [arn] = &*tasks else { panic!("{tasks:?}") };
    let known = server.ecs("DescribeTasks", json!({ "cluster": "jobs", "tasks": [arn] })).await;
    let container = &known["tasks"][0]["overrides"]["containerOverrides"][0];
    assert_eq!(container["command"], json!(["echo", "Hello, you"]));
    assert_eq!(container["environment"][0], json!({ "name": "A", "value": "b" }));

    let stream = format!("cronclave/one/{}", arn.rsplit_once('/').unwrap().1);
    let place = json!({ "logGroupName": "lines", "logStreamName": stream });
    server.logs("CreateLogGroup", json!({ "logGroupName": "lines" })).await;
    server.logs("CreateLogStream", place.clone()).await;
    let lines = [json!({ "message": "first", "timestamp": chrono::Utc::now().timestamp_millis() })];
    let mut put = place;
    put["logEvents"] = json!(lines);
    server.logs("PutLogEvents", put).await;
    executor.kill(execution, "it is no longer needed".to_owned());
    let (result, _) = finished(events).await;
    assert_eq!((result.outcome, &*result.reason), (Outcome::Failed, "it is no longer needed"));
    assert_eq!(result.output, "first\n");
    assert_eq!(server.tasks("RUNNING").await, [] as [String; 0]);

    // An agent that was killed has left a task. It is stopped after the agent's restart.
    let (lost, mut events) = server.agent();
    lost.launch(task(&[]));
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    let left = server.tasks("RUNNING").await;
    let (next, mut events) = server.agent();
    next.launch(task(&[]));
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    let running = server.tasks("RUNNING").await;
    assert!(left.len() == 1 && running.len() == 1 && left != running, "{left:?}, {running:?}");

    // From here on, each task has already ended at the next query.
    let url = server.config.endpoint.as_deref().unwrap();
    let url = format!("{url}/moto-api/state-manager/set-transition");
    let ends = json!({ "model_name": "ecs::task", "transition": { "progression": "immediate" } });
    cronclave_net::tls::install();
    let received = reqwest::Client::new().post(url).json(&ends).send().await.unwrap();
    assert!(received.status().is_success());
    let (result, _) = finished(events).await;
    assert_eq!((result.outcome, result.exit_code), (Outcome::Succeeded, Some(0)), "{result:?}");

    let (executor, events) = server.agent();
    let nowhere = [("cluster", "none"), ("taskdefName", "hello")];
    executor.launch(LaunchSpec { executor: "ecs".to_owned(), ..launch(&nowhere) });
    let (result, was_started) = finished(events).await;
    assert!(!was_started && result.reason.contains("ClusterNotFound"), "{result:?}");
}

/// If AWS does not know a task yet, or fails, that says nothing about the task.
#[tokio::test]
async fn a_task_is_followed_while_aws_has_nothing_to_say_of_it() {
    let calls = Arc::new(Mutex::new(Vec::<(String, Value)>::new()));
    let received = Arc::clone(&calls);
    let answer = move |headers: HeaderMap, call: Bytes| {
        let action = headers["x-amz-target"].to_str().unwrap().rsplit_once('.').unwrap().1;
        let mut received = received.lock().unwrap();
        received.push((action.to_owned(), serde_json::from_slice(&call).unwrap()));
        let count = received.iter().filter(|(known, _)| known == action).count();
        let answer = match (action, count) {
            ("DescribeTaskDefinition", _) => {
                json!({ "taskDefinition": { "containerDefinitions": [{ "name": "one" }] } })
            }
            ("RunTask", 1) => json!({ "__type": "ServerException", "message": "it is down" }),
            ("RunTask", _) => json!({ "tasks": [{ "taskArn": "arn:task/7" }] }),
            ("DescribeTasks", 1) => json!({}),
            ("DescribeTasks", 2) => json!({ "tasks": [], "failures": [{ "reason": "MISSING" }] }),
            ("DescribeTasks", _) => {
                let containers = [json!({ "name": "one", "exitCode": 3 })];
                json!({ "tasks": [{ "lastStatus": "STOPPED", "containers": containers }] })
            }
            _ => json!({}),
        };
        let is_down = answer["__type"].is_string();
        let status = if is_down { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::OK };
        async move { (status, Json(answer)) }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });

    cronclave_net::tls::install();
    let config = config(endpoint);
    let (sender, events) = mpsc::channel(16);
    let terms = Terms { ecs: Arc::new(Ecs::new(config, "here")), ..Terms::default() };
    let executor = Executor::with(sender, Handle::current(), terms, Outputs::default());
    let settings = [("taskdefName", "hello"), ("cluster", "jobs")];
    executor.launch(LaunchSpec { executor: "ecs".to_owned(), ..launch(&settings) });
    let (result, was_started) = finished(events).await;
    assert_eq!((was_started, result.reason.as_str()), (true, "exit code 3"), "{result:?}");
    let calls = calls.lock().unwrap();
    let tokens = calls.iter().filter(|(action, _)| action == "RunTask");
    let tokens: Vec<&Value> = tokens.map(|(_, call)| &call["clientToken"]).collect();
    assert!(tokens.len() == 2 && tokens[0] == tokens[1], "{tokens:?}");
}

#[tokio::test]
async fn throttled_calls_are_repeated_and_a_log_is_read_past_empty_pages_in_its_region() {
    let seen = Arc::new(Mutex::new(std::collections::BTreeSet::new()));
    let answer = |headers: HeaderMap, call: Bytes| async move {
        let header = |name: &str| headers[name].to_str().unwrap();
        let action = header("x-amz-target").rsplit_once('.').unwrap().1;
        if seen.lock().unwrap().insert(action.to_owned()) {
            return (StatusCode::BAD_REQUEST, Json(json!({ "__type": "ThrottlingException" })));
        }
        let options = json!({ "awslogs-group": "g", "awslogs-stream-prefix": "p",
                              "awslogs-region": "us-east-2" });
        let all = [json!({ "exitCode": 0, "logConfiguration": { "options": options } })];
        let answer = match action {
            "DescribeTaskDefinition" => {
                json!({ "taskDefinition": { "containerDefinitions": all } })
            }
            "GetLogEvents" if header("authorization").contains("/us-east-2/logs/") => {
                let call: Value = serde_json::from_slice(&call).unwrap();
                let page: u32 = call["nextToken"].as_str().map_or(0, |it| it.parse().unwrap());
                let events = Vec::from_iter((page == 30).then(|| json!({ "message": "last" })));
                json!({ "events": events, "nextForwardToken": (page + 1).min(31).to_string() })
            }
            _ => json!({
                "tasks": [{ "taskArn": "arn:task/7", "lastStatus": "STOPPED", "containers": all }],
            }),
        };
        (StatusCode::OK, Json(answer))
    };
    let config = config(secret_stores::serve(Router::new().fallback(answer)).await);
    let server = Server { aws: Aws::find(&config).await.unwrap(), config };
    let (executor, events) = server.agent();
    executor.launch(LaunchSpec { executor: "ecs".to_owned(), ..launch(&[("taskdefName", "a")]) });
    let (result, _) = finished(events).await;
    assert_eq!((result.reason.as_str(), result.output.as_str()), ("", "last\n"));
    let error = server.aws.in_region("eu west").ask("ecs", "a.b", &json!({})).await.unwrap_err();
    assert!(error.contains("is not valid"), "{error}");
}

/// Runs a task with a lease of 8 seconds that nobody renews. Returns its result, and the tasks that
/// were stopped. Another execution of the agent has the task 6.
async fn run_leased(answers_start: bool) -> (RunResult, Vec<Value>) {
    let stopped = Arc::new(Mutex::new(Vec::new()));
    let (stops, is_started) = (Arc::clone(&stopped), Arc::new(Mutex::new(false)));
    let answer = move |headers: HeaderMap, call: Bytes| async move {
        let action = headers["x-amz-target"].to_str().unwrap().rsplit_once('.').unwrap().1;
        let call: Value = serde_json::from_slice(&call).unwrap();
        let shown = |arn: &Value| {
            let id = if arn == "arn:task/7" { "7-1" } else { "6-1" };
            let change = json!({ "environment": [{ "name": "CRONCLAVE_EXECUTION", "value": id }] });
            let status = if stops.lock().unwrap().contains(arn) { "STOPPED" } else { "RUNNING" };
            let overrides = json!({ "containerOverrides": [change] });
            json!({ "taskArn": arn, "lastStatus": status, "overrides": overrides })
        };
        Json(match action {
            "DescribeTaskDefinition" => {
                json!({ "taskDefinition": { "containerDefinitions": [{ "name": "one" }] } })
            }
            "RunTask" => {
                *is_started.lock().unwrap() = true;
                if !answers_start {
                    pending::<()>().await;
                }
                json!({ "tasks": [{ "taskArn": "arn:task/7" }] })
            }
            "ListTasks" if *is_started.lock().unwrap() => {
                json!({ "taskArns": ["arn:task/6", "arn:task/7"] })
            }
            "DescribeTasks" => {
                let asked = call["tasks"].as_array().unwrap().iter();
                json!({ "tasks": Vec::from_iter(asked.map(shown)) })
            }
            "StopTask" => {
                stops.lock().unwrap().push(call["task"].clone());
                json!({})
            }
            _ => json!({}),
        })
    };
    let config = config(secret_stores::serve(Router::new().fallback(answer)).await);
    let server = Server { aws: Aws::find(&config).await.unwrap(), config };
    let (executor, events) = server.agent();
    let spec = LaunchSpec { executor: "ecs".to_owned(), ..launch(&[("taskdefName", "a")]) };
    executor.launch(leased(spec, 8));
    let result = finished(events).await.0;
    (result, stopped.lock().unwrap().clone())
}

#[tokio::test]
async fn a_lease_stops_its_task_early_and_even_if_the_answer_to_the_start_is_missing() {
    let (known, searched) = tokio::join!(run_leased(true), run_leased(false));
    assert_eq!(known.0.reason, "no leader has renewed its lease of 8s for 4s");
    assert!(searched.0.reason.starts_with("its lease of 8s"), "{searched:?}");
    assert_eq!([known.1, searched.1], [["arn:task/7"]; 2]);
}
