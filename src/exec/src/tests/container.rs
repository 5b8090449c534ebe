//! Tests of jobs in containers with a simulated engine. `tests/containers/run.sh` uses a real one.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use axum::body::{Body, Bytes};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use futures_util::StreamExt;
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::sync::Notify;

use super::*;

/// State of the engine. It has one container at a time, whose command is `say`, `outlive`,
/// `docker`, `podman`, `stall` or `exit`.
#[derive(Debug, Default)]
struct Known {
    images: Mutex<BTreeSet<String>>,
    container: Mutex<Value>,
    removed: Mutex<Vec<String>>,
    stopped: Notify,
    /// Whether a container with the command `say` runs.
    is_running: AtomicBool,
    /// Whether that container survives its kill.
    survives: AtomicBool,
    /// The grace periods of the requests to stop. With 90, the container ignores SIGTERM.
    graces: Mutex<Vec<String>>,
    /// Number of answers that break off, until an engine that was restarted while its container ran
    /// is back.
    breaks: AtomicU32,
    /// The call that takes some time: `create` or `start`.
    slow_call: Mutex<&'static str>,
    slow_call_begun: Notify,
    /// The calls that have changed a container, in the order of their answers.
    answered: Mutex<Vec<&'static str>>,
}

impl Known {
    fn end(&self) {
        if !self.survives.load(Ordering::Relaxed) {
            self.is_running.store(false, Ordering::Relaxed);
            self.stopped.notify_one();
        }
    }

    /// Records the answer to a call, after a delay if it is the slow one.
    async fn answer(&self, call: &'static str) {
        let is_slow = *self.slow_call.lock().unwrap() == call;
        if is_slow {
            self.slow_call_begun.notify_one();
            sleep(Duration::from_millis(300)).await;
        }
        self.answered.lock().unwrap().push(call);
    }
}

/// Returns an answer of an engine that ends while it sends it.
fn broken(before: Vec<Bytes>) -> Response {
    let parts = before.into_iter().map(Ok);
    let parts = parts.chain([Err(std::io::Error::other("the engine ends"))]);
    // The pause lets the parts before the error arrive.
    let parts = futures_util::stream::iter(parts).then(|part| async move {
        sleep(Duration::from_millis(50)).await;
        part
    });
    Body::from_stream(parts).into_response()
}

type Shared = State<Arc<Known>>;

fn refusal(status: StatusCode, message: &str) -> Response {
    (status, Json(json!({ "message": message }))).into_response()
}

async fn create(State(known): Shared, Json(container): Json<Value>) -> Response {
    let image = container["Image"].as_str().unwrap().to_owned();
    if !known.images.lock().unwrap().contains(&image) {
        return refusal(StatusCode::NOT_FOUND, &format!("No such image: {image}"));
    }
    *known.container.lock().unwrap() = container;
    known.answer("create").await;
    (StatusCode::CREATED, Json(json!({ "Id": "c1" }))).into_response()
}

async fn pull(State(known): Shared, Query(asked): Query<BTreeMap<String, String>>) -> String {
    let (image, tag) = (&asked["fromImage"], &asked["tag"]);
    if image == "secret" {
        return "{\"status\":\"Pulling\"}\n{\"error\":\"pull access denied\"}\n".to_owned();
    }
    assert_eq!(tag, if image.contains(':') { "" } else { "latest" });
    known.images.lock().unwrap().insert(image.clone());
    "{\"status\":\"Done\"}\n".to_owned()
}

/// Returns the output of the container. One with the command `say` runs until it is stopped.
async fn logs(State(known): Shared, Query(asked): Query<BTreeMap<String, String>>) -> Response {
    let frame = |text: &str| {
        let len = u32::try_from(text.len()).unwrap().to_be_bytes();
        Bytes::from([&[1, 0, 0, 0][..], &len, text.as_bytes()].concat())
    };
    let command = known.container.lock().unwrap()["Cmd"].clone();
    if command[0] == "outlive" {
        return match known.breaks.load(Ordering::Relaxed) {
            0 => [frame("one\n"), frame("two\n")].concat().into_response(),
            _ => broken(vec![frame("one\n")]),
        };
    }
    let follows = asked["follow"] == "true";
    if command[0] == "stall" {
        if !follows {
            known.slow_call_begun.notify_one();
            pending::<()>().await;
        }
        return frame("one\n").into_response();
    }
    // These lose a part of an output that is followed, as the engines with these names do.
    if command[0] == "docker" || command[0] == "podman" {
        if !follows {
            return [frame("one\n"), frame("two\n"), frame("end")].concat().into_response();
        }
        if command[0] == "docker" {
            return [frame("one\n"), frame("two\n")].concat().into_response();
        }
        let parts = [(0, frame("one\n")), (5, frame("end"))];
        let parts = futures_util::stream::iter(parts).then(|(secs, part)| async move {
            sleep(Duration::from_secs(secs)).await;
            Ok::<Bytes, Infallible>(part)
        });
        return ([("libpod-api-version", "4.3.1")], Body::from_stream(parts)).into_response();
    }
    let (sender, receiver) = mpsc::channel::<Result<Bytes, Infallible>>(4);
    if command[0] == "say" && follows {
        sender.send(Ok(frame(command[1].as_str().unwrap()))).await.unwrap();
        tokio::spawn(async move {
            known.stopped.notified().await;
            sender.send(Ok(frame("bye\n"))).await.unwrap();
        });
    }
    let parts = futures_util::stream::unfold(receiver, |mut receiver| async {
        receiver.recv().await.map(|part| (part, receiver))
    });
    Body::from_stream(parts).into_response()
}

async fn inspect(State(known): Shared) -> Response {
    let command = known.container.lock().unwrap()["Cmd"].clone();
    let left = known.breaks.load(Ordering::Relaxed);
    if left > 0 {
        known.breaks.store(left - 1, Ordering::Relaxed);
        return broken(Vec::new());
    }
    if known.is_running.load(Ordering::Relaxed) {
        // This is how Podman shows a container in its grace period.
        let state = json!({ "Status": "stopping", "Running": false, "ExitCode": 0 });
        return Json(json!({ "State": state })).into_response();
    }
    let code: i32 = command[1].as_str().and_then(|code| code.parse().ok()).unwrap_or(143);
    Json(json!({ "State": { "ExitCode": code, "OOMKilled": code == 137 } })).into_response()
}

async fn stop(State(known): Shared, Query(asked): Query<BTreeMap<String, String>>) -> StatusCode {
    known.graces.lock().unwrap().push(asked["t"].clone());
    known.answer("stop").await;
    if asked["t"] != "90" {
        known.end();
    }
    StatusCode::NO_CONTENT
}

/// Starts an engine. Returns its state, its address, and the directory of its socket.
fn serve() -> (Arc<Known>, String, tempfile::TempDir) {
    let known = Arc::<Known>::default();
    let router = Router::new()
        .route("/containers/create", post(create))
        .route("/images/create", post(pull))
        .route("/containers/json", get(|| async { Json(json!([{ "Id": "left" }])) }))
        .route(
            "/containers/{name}/start",
            post(|State(known): Shared| async move {
                known.answer("start").await;
                let says = known.container.lock().unwrap()["Cmd"][0] == "say";
                known.is_running.store(says, Ordering::Relaxed);
                StatusCode::NO_CONTENT
            }),
        )
        .route("/containers/{name}/wait", post(|| async { Json(json!({ "StatusCode": 0 })) }))
        .route("/containers/{name}/logs", get(logs))
        .route("/containers/{name}/json", get(inspect))
        .route("/containers/{name}/stop", post(stop))
        .route(
            "/containers/{name}/kill",
            post(|State(known): Shared| async move {
                known.end();
                StatusCode::NO_CONTENT
            }),
        )
        .route(
            "/containers/{name}",
            delete(|State(known): Shared, Path(name): Path<String>| async move {
                known.removed.lock().unwrap().push(name);
                known.answer("remove").await;
                StatusCode::NO_CONTENT
            }),
        )
        .with_state(Arc::clone(&known));
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("docker.sock");
    let listener = UnixListener::bind(&path).unwrap();
    tokio::spawn(async move { axum::serve(listener, router).await });
    (known, format!("unix://{}", path.display()), dir)
}

fn start(address: &str, config: &[(&str, &str)]) -> (Executor, mpsc::Receiver<ExecEvent>) {
    let (sender, events) = mpsc::channel(16);
    let engine = Engine::new(Some(address.to_owned()), "here".to_owned());
    let terms = Terms { engine, ..Terms::default() };
    let executor = Executor::with(sender, Handle::current(), terms, Outputs::default());
    executor.launch(LaunchSpec { executor: "docker".to_owned(), ..launch(config) });
    (executor, events)
}

async fn run(address: &str, config: &[(&str, &str)]) -> RunResult {
    finished(start(address, config).1).await.0
}

#[tokio::test]
async fn a_container_is_made_as_the_job_says_and_removed_when_it_has_ended() {
    let (known, address, _dir) = serve();
    let config = [
        ("image", "alpine"),
        ("command", "exit, 0"),
        ("env", "A=b"),
        ("volumes", "/logs:/var/log"),
        ("network", "host"),
        ("mem_limit", "1k"),
        ("cpu_limit", "1.5"),
    ];
    let result = run(&address, &config).await;
    assert_eq!((result.outcome, result.exit_code), (Outcome::Succeeded, Some(0)), "{result:?}");
    let container = known.container.lock().unwrap().clone();
    let host = &container["HostConfig"];
    let env = (&container["Env"][0], &container["Env"][1]);
    assert_eq!(env, (&json!("A=b"), &json!("CRONCLAVE_JOB=nightly")));
    assert_eq!(host["Binds"], json!(["/logs:/var/log"]));
    assert_eq!((&host["NetworkMode"], &host["Memory"]), (&json!("host"), &json!(1_024)));
    assert_eq!(host["NanoCpus"], json!(1_500_000_000));
    let removed = known.removed.lock().unwrap().clone();
    assert!(removed.len() == 1 && removed[0].starts_with("cronclave-7-1-"), "{removed:?}");
}

#[tokio::test]
async fn an_output_is_complete_although_the_engine_drops_lines_at_the_end() {
    let (_known, address, _dir) = serve();
    for command in ["docker 0", "podman 0"] {
        let result = run(&address, &[("image", "a:1"), ("command", command)]).await;
        assert_eq!(result.output, "one\ntwo\nend", "{command}");
    }
}

#[tokio::test]
async fn an_output_says_that_a_slow_engine_has_cut_it_off() {
    let (known, address, _dir) = serve();
    let (_executor, events) = start(&address, &[("image", "a:1"), ("command", "stall 0")]);
    known.slow_call_begun.notified().await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(16)).await;
    tokio::time::resume();
    let result = finished(events).await.0;
    assert_eq!(result.outcome, Outcome::Succeeded, "{result:?}");
    assert_eq!(result.output.trim_end(), "one\n\n[output may be missing: slow engine]");
}

#[tokio::test]
async fn each_way_to_fail_has_its_reason() {
    let (_known, address, dir) = serve();
    for (config, reason) in [
        (vec![("image", "a:1"), ("command", "exit 3")], "exit code 3"),
        (vec![("image", "a:1"), ("command", "exit 137")], "the container ran out of memory"),
        (vec![("image", "b"), ("pull", "never")], "cannot create the container: No such image: b"),
        (vec![("image", "secret")], "cannot pull the image secret: pull access denied"),
    ] {
        let result = run(&address, &config).await;
        assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Failed, reason));
    }
    let nobody = format!("unix://{}/none", dir.path().display());
    let result = run(&nobody, &[("image", "a")]).await;
    assert!(result.reason.contains("Docker: cannot connect: No such file"), "{result:?}");
    let result = run("ssh://a", &[("image", "a")]).await;
    assert!(
        result.reason.contains("expected an address that begins with unix:// or tcp://"),
        "{result:?}"
    );
}

#[tokio::test]
async fn a_container_is_asked_to_end_and_what_it_says_then_is_read() {
    let (known, address, _dir) = serve();
    let config = [("image", "a"), ("command", "say hello")];
    let (executor, mut events) = start(&address, &config);
    let execution = launch(&[]).execution;
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    executor.kill(execution, "enough".to_owned());
    let result = finished(events).await.0;
    assert_eq!((result.reason.as_str(), result.output.as_str()), ("enough", "hellobye\n"));
    assert_eq!(known.removed.lock().unwrap().len(), 1);
    let result = run(&address, &[config[0], config[1], ("timeout", "50ms")]).await;
    assert_eq!(result.reason, "timeout after 50ms");
}

#[tokio::test]
async fn a_container_gets_its_kill_grace_until_its_node_has_to_stop() {
    let (known, address, _dir) = serve();
    let execution = launch(&[]).execution;
    for (grace, reason) in [("", "enough"), ("2500ms", "enough"), ("90s", NODE_STOPPED)] {
        let config = [("image", "a"), ("command", "say hello"), ("kill_grace", grace)];
        let (executor, mut events) = start(&address, &config);
        assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
        executor.kill(execution, reason.to_owned());
        let result = finished(events).await.0;
        assert_eq!((result.reason.as_str(), result.output.as_str()), (reason, "hellobye\n"));
    }
    assert_eq!(*known.graces.lock().unwrap(), ["2", "3", "90"]);
}

#[tokio::test]
async fn a_container_that_survives_its_kill_keeps_its_run_open_until_it_is_given_up() {
    let (known, address, _dir) = serve();
    known.survives.store(true, Ordering::Relaxed);
    let config = [("image", "a"), ("command", "say hello"), ("kill_grace", "0")];
    let (executor, mut events) = start(&address, &config);
    let execution = launch(&[]).execution;
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    executor.kill(execution, "enough".to_owned());
    let result = given_up(&executor, events).await;
    assert_eq!(result.outcome, Outcome::Lost);
    assert!(result.reason.starts_with("given up; container cronclave-7-1-"), "{result:?}");
}

#[tokio::test]
async fn a_container_with_a_lease_does_not_start_without_its_note() {
    let (known, address, dir) = serve();
    let (sender, events) = mpsc::channel(16);
    let engine = Engine::new(Some(address), "here".to_owned());
    let terms = Terms { engine, notes: Some(dir.path().join("docker.sock")), ..Terms::default() };
    let executor = Executor::with(sender, Handle::current(), terms, Outputs::default());
    let spec = launch(&[("image", "a"), ("command", "exit 0")]);
    executor.launch(leased(LaunchSpec { executor: "docker".to_owned(), ..spec }, 600));
    let reason = finished(events).await.0.reason;
    assert!(reason.starts_with("cannot record its start in the data directory"), "{reason}");
    assert!(known.answered.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_cancellation_waits_until_the_engine_has_created_or_started_the_container() {
    for (slow_call, answered) in
        [("create", vec!["create", "remove"]), ("start", vec!["create", "start", "stop", "remove"])]
    {
        let (known, address, _dir) = serve();
        *known.slow_call.lock().unwrap() = slow_call;
        let (executor, events) = start(&address, &[("image", "a"), ("command", "say hello")]);
        known.slow_call_begun.notified().await;
        executor.kill(launch(&[]).execution, "enough".to_owned());
        assert_eq!(finished(events).await.0.reason, "enough");
        assert_eq!(*known.answered.lock().unwrap(), answered);
    }
}

#[tokio::test]
async fn containers_of_lost_runs_are_removed() {
    let (known, address, _dir) = serve();
    Engine::new(Some(address), "here".to_owned()).clean().await;
    assert_eq!(*known.removed.lock().unwrap(), ["left"]);
}

#[test]
fn a_node_that_bounds_its_jobs_has_to_name_containers() {
    let bound = |executors: &[&str]| Allowed {
        users: Arc::new(["www".to_owned()]),
        executors: executors.iter().map(|&name| name.to_owned()).collect(),
        ..Allowed::default()
    };
    let refused = bound(&[]).check_executor(Kind::Docker).unwrap_err();
    assert!(refused.contains("add docker to allow-executors"), "{refused}");
    assert_eq!(bound(&[]).check_executor(Kind::Shell), Ok(()));
    assert_eq!(bound(&["docker"]).check_executor(Kind::Docker), Ok(()));
    assert_eq!(Allowed::default().check_executor(Kind::Docker), Ok(()));
}

#[tokio::test]
async fn a_container_that_outlives_its_engine_is_followed_to_its_end() {
    let (known, address, _dir) = serve();
    known.breaks.store(2, Ordering::Relaxed);
    let result = run(&address, &[("image", "a:1"), ("command", "outlive 0")]).await;
    assert_eq!((result.outcome, result.exit_code), (Outcome::Succeeded, Some(0)), "{result:?}");
    assert_eq!(result.output, "one\ntwo\n");
    assert_eq!(known.removed.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn a_container_that_a_killed_agent_has_left_is_ended_before_its_run_is_over() {
    let (known, address, dir) = serve();
    let agent = || {
        let (sender, events) = mpsc::channel(16);
        let engine = Engine::new(Some(address.clone()), "here".to_owned());
        let notes = Some(dir.path().join("running"));
        let terms = Terms { engine, notes, ..Terms::default() };
        (Executor::with(sender, Handle::current(), terms, Outputs::default()), events)
    };
    let (killed, mut events) = agent();
    let config = [("image", "a"), ("command", "say hello")];
    killed.launch(LaunchSpec { executor: "docker".to_owned(), ..launch(&config) });
    let execution = launch(&[]).execution;
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    let (next, after) = agent();
    next.end_leftover(execution);
    let (result, _) = finished(after).await;
    let reason = "its node stopped while it ran, and its remaining processes were ended";
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Lost, reason));
    let removed = known.removed.lock().unwrap().clone();
    assert!(removed.iter().all(|name| name.starts_with("cronclave-7-1-")), "{removed:?}");
    assert!(!removed.is_empty());
}

#[tokio::test]
async fn container_gets_each_value_as_one_argument_and_one_variable() {
    let (known, address, _dir) = serve();
    let command = ("command", "exit, 0, ${param:p}, ${secret:db}");
    let config = [("image", "a:1"), command, ("env", "A=${param:p}")];
    for value in run_values::VALUES {
        let engine = Engine::new(Some(address.clone()), "here".to_owned());
        let spec = run_values::order("docker", &config, value);
        run_values::run_on(Terms { engine, ..Terms::default() }, spec).await;
        let container = known.container.lock().unwrap().clone();
        assert_eq!(container["Cmd"], json!(["exit", "0", value, run_values::SECRET]));
        let right = [json!(format!("A={value}")), json!(format!("CRONCLAVE_PARAM_P={value}"))];
        assert_eq!(container["Env"].as_array().unwrap()[..2], right);
    }
}

#[tokio::test]
async fn container_gets_the_variables_of_a_map_whole() {
    let (known, address, _dir) = serve();
    let env = ("env", r#"{"A":"1,${param:p}","B":"${secret:db}"}"#);
    let spec = run_values::order("docker", &[("image", "a:1"), ("command", "exit 0"), env], "\"");
    let engine = Engine::new(Some(address), "here".to_owned());
    run_values::run_on(Terms { engine, ..Terms::default() }, spec).await;
    let right = [json!("A=1,\""), json!(format!("B={}", run_values::SECRET))];
    assert_eq!(known.container.lock().unwrap()["Env"].as_array().unwrap()[..2], right);
}
