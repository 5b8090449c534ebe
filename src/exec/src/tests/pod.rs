//! Tests of Kubernetes pods with a simulated API. `make test-kubernetes` runs the same with the
//! real one.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use axum::body::{Body, Bytes};
use axum::extract::{Path as Segments, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use cronclave_base::id::NodeId;
use cronclave_net::trust::Vault;
use cronclave_providers::kube::Kube;
use cronclave_scheduler::dispatch::output::{Patience, Position};
use futures_util::stream;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::sync::Notify;

use super::*;

mod leases;
mod soak;

/// The value of the secret `db`.
const SECRET: &str = "hunter$$2$(A)";

/// Simulates Kubernetes: it runs the command of a pod's container as a process.
struct Cluster {
    dir: PathBuf,
    pods: Mutex<BTreeMap<String, Arc<Pod>>>,
}

struct Pod {
    manifest: Value,
    output: PathBuf,
    exit: Mutex<Option<i32>>,
    deleted: Notify,
    was_read: AtomicBool,
}

impl Pod {
    fn exit(&self) -> Option<i32> {
        *self.exit.lock().unwrap()
    }

    fn shown(&self) -> Value {
        let exit = self.exit();
        let state = match exit {
            Some(code) => json!({ "terminated": { "exitCode": code, "reason": "Error" } }),
            None => json!({ "running": { "startedAt": "2026-01-01T00:00:00Z" } }),
        };
        let container = json!({ "name": "job", "state": state });
        let mut shown = self.manifest.clone();
        let phase = exit.map_or("Running", |code| if code == 0 { "Succeeded" } else { "Failed" });
        shown["status"] = json!({ "phase": phase, "containerStatuses": [container] });
        shown
    }
}

impl Cluster {
    fn find(&self, name: &str) -> Option<Arc<Pod>> {
        self.pods.lock().unwrap().get(name).cloned()
    }

    fn create(self: &Arc<Self>, manifest: &Value) {
        let name = manifest["metadata"]["name"].as_str().unwrap().to_owned();
        let container = &manifest["spec"]["containers"][0];
        let words = container["command"].as_array().unwrap().iter();
        let words: Vec<&str> = words.map(|word| word.as_str().unwrap()).collect();
        let output = self.dir.join(&name);
        let file = fs::File::create(&output).unwrap();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).stdout(file).stderr(Stdio::null());
        for variable in container["env"].as_array().unwrap() {
            command.env(variable["name"].as_str().unwrap(), variable["value"].as_str().unwrap());
        }
        let mut child = command.spawn().unwrap();
        let (exit, was_read) = (Mutex::default(), AtomicBool::new(false));
        let deleted = Notify::new();
        let pod = Arc::new(Pod { manifest: manifest.clone(), output, exit, deleted, was_read });
        self.pods.lock().unwrap().insert(name.clone(), Arc::clone(&pod));
        let cluster = Arc::clone(self);
        tokio::spawn(async move {
            let code = tokio::select! {
                status = child.wait() => Some(status.unwrap().code().unwrap()),
                () = pod.deleted.notified() => None,
            };
            if code.is_none() {
                child.kill().await.unwrap();
            }
            *pod.exit.lock().unwrap() = Some(code.unwrap_or(143));
            if code.is_some() {
                pod.deleted.notified().await;
            }
            cluster.pods.lock().unwrap().remove(&name);
        });
    }

    fn list(&self) -> Value {
        let pods = self.pods.lock().unwrap();
        json!({ "items": pods.values().map(|pod| pod.shown()).collect::<Vec<_>>() })
    }
}

/// Returns an output with a timestamp before each line. All are in the same second.
fn stamped(output: &Path) -> Vec<u8> {
    let text = fs::read_to_string(output).unwrap();
    let lines = text.split_inclusive('\n').enumerate();
    let lines = lines.map(|(at, line)| format!("2026-01-01T00:00:00.{at:09}Z {line}"));
    lines.collect::<String>().into_bytes()
}

/// Sends the output of a pod while it runs. The first connection breaks off after some bytes.
fn log(pod: Arc<Pod>) -> Response {
    let breaks = !pod.was_read.swap(true, Ordering::Relaxed);
    let parts = stream::unfold(0, move |at| {
        let pod = Arc::clone(&pod);
        async move {
            loop {
                let has_ended = pod.exit().is_some();
                let new = stamped(&pod.output).split_off(at);
                if breaks && at > 0 {
                    // The pause lets the earlier bytes arrive.
                    sleep(Duration::from_millis(50)).await;
                    return Some((Err(std::io::Error::other("it breaks off")), at));
                }
                if !new.is_empty() {
                    let end = at + new.len();
                    return Some((Ok(Bytes::from(new)), end));
                }
                if has_ended {
                    return None;
                }
                sleep(Duration::from_millis(5)).await;
            }
        }
    });
    Body::from_stream(parts).into_response()
}

fn answer(found: Option<Value>) -> Response {
    match found {
        Some(value) => Json(value).into_response(),
        None => (StatusCode::NOT_FOUND, Json(json!({ "message": "no such pod" }))).into_response(),
    }
}

/// Starts the API. Returns its address, and the directory with the files of a service account.
async fn server(dir: &Path) -> (String, PathBuf) {
    if let Ok(place) = std::env::var("CRONCLAVE_TEST_KUBERNETES") {
        let (api, account) = place.split_once(' ').unwrap();
        return (api.to_owned(), account.into());
    }
    let own = rcgen::generate_simple_self_signed(Vec::new()).unwrap();
    for (name, text) in
        [("ca.crt", own.cert.pem().as_str()), ("namespace", "jobs"), ("token", "t-1")]
    {
        fs::write(dir.join(name), text).unwrap();
    }
    let cluster = Arc::new(Cluster { dir: dir.to_owned(), pods: Mutex::default() });
    type Pods = State<Arc<Cluster>>;
    let create = |State(cluster): Pods, headers: HeaderMap, Json(pod): Json<Value>| async move {
        if headers.get("authorization").is_none_or(|it| it != "Bearer t-1") {
            let refusal = Json(json!({ "message": "pods is forbidden" }));
            return (StatusCode::FORBIDDEN, refusal).into_response();
        }
        cluster.create(&pod);
        answer(Some(pod))
    };
    let show = |State(cluster): Pods, Segments(name): Segments<String>| async move {
        answer(cluster.find(&name).map(|pod| pod.shown()))
    };
    let delete = |State(cluster): Pods, Segments(name): Segments<String>| async move {
        answer(cluster.find(&name).map(|pod| {
            pod.deleted.notify_one();
            json!({})
        }))
    };
    let follow = |State(cluster): Pods, Segments(name): Segments<String>| async move {
        cluster.find(&name).map_or_else(|| answer(None), log)
    };
    let list = |State(cluster): Pods| async move { Json(cluster.list()) };
    let router = Router::new()
        .route("/api/v1/namespaces/jobs/pods", get(list).post(create))
        .route("/api/v1/namespaces/jobs/pods/{pod}", get(show).delete(delete))
        .route("/api/v1/namespaces/jobs/pods/{pod}/log", get(follow))
        .with_state(cluster);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let api = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    (api, dir.to_owned())
}

fn agent((api, account): &(String, PathBuf)) -> (Executor, mpsc::Receiver<ExecEvent>) {
    let (sender, events) = mpsc::channel(16);
    let pods = Arc::new(Pods::new(Kube::at(api.clone(), account.clone()), "here"));
    let terms = Terms { pods, ..Terms::default() };
    (Executor::with(sender, Handle::current(), terms, Outputs::default()), events)
}

fn pod(command: &str) -> LaunchSpec {
    let config = [("image", "alpine"), ("command", command)];
    LaunchSpec { executor: "kubernetes".to_owned(), ..launch(&config) }
}

#[tokio::test]
async fn a_pod_runs_to_its_end_and_all_that_it_writes_is_taken() {
    let dir = tempfile::tempdir().unwrap();
    let server = server(dir.path()).await;
    let (executor, events) = agent(&server);
    let script = r#"sh -c 'echo "$ENV_JOB_NAME"; sleep 0.3; seq 1 20000; exit 3'"#;
    executor.launch(pod(script));
    let (result, was_started) = finished(events).await;
    assert_eq!((result.outcome, &*result.reason), (Outcome::Failed, "exit code 3"));
    assert_eq!((was_started, result.exit_code), (true, Some(3)));
    let job = launch(&[]).job;
    let lines: String = (1..=20_000).map(|number| format!("{number}\n")).collect();
    assert!(result.output == format!("{job}\n{lines}"), "it is not what was written");
}

#[tokio::test]
async fn a_pod_can_be_ended_and_is_not_left_behind() {
    let dir = tempfile::tempdir().unwrap();
    let server = server(dir.path()).await;
    let (executor, mut events) = agent(&server);
    let execution = launch(&[]).execution;
    executor.launch(pod("sh -c 'echo first; exec sleep 600'"));
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    let question = Question { execution, from: Position::Byte(0), patience: Patience::Waits };
    loop {
        executor.read(Reader { node: NodeId(1), number: 1 }, question);
        let Some(ExecEvent::Output { answer: Answer::Part(part), .. }) = events.recv().await else {
            panic!("there is no output")
        };
        if &part.bytes[..] == b"first\n" {
            break;
        }
    }
    executor.kill(execution, "it is no longer needed".to_owned());
    let (result, _) = finished(events).await;
    assert_eq!((result.outcome, &*result.reason), (Outcome::Failed, "it is no longer needed"));
    assert_eq!(result.output, "first\n");

    // An agent that was killed has left a pod. It is deleted after the agent's restart.
    let (killed, mut events) = agent(&server);
    killed.launch(pod("sleep 600"));
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    let (next, after) = agent(&server);
    next.launch(pod("true"));
    assert_eq!(finished(after).await.0.outcome, Outcome::Succeeded);
    let (left, _) = finished(events).await;
    assert_eq!(left.outcome, Outcome::Failed, "{left:?}");
}

#[tokio::test]
async fn a_pod_survives_the_restart_of_its_agent_and_the_first_pod_of_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    let (api, account) = server(dir.path()).await;
    let terms = || {
        let pods = Arc::new(Pods::new(Kube::at(api.clone(), account.clone()), "here"));
        let allowed = Allowed { executors: ["kubernetes".to_owned()].into(), ..Allowed::default() };
        Terms { pods, allowed, ..Terms::default() }
    };
    let start = async || {
        let (sender, events) = mpsc::channel(16);
        let supervision = Supervision {
            is_on: true,
            folder: dir.path().join("supervisors"),
            in_process: Some(Arc::new(Mutex::new(vec![terms()]))),
            ..Supervision::default()
        };
        let outputs = (dir.path().join("outputs"), KeepLimits { bytes: 0, age: Duration::ZERO });
        let runtime = Handle::current();
        (Executor::supervised(sender, runtime, terms(), outputs, supervision).await, events)
    };
    let (gate, execution) = (dir.path().join("gate"), launch(&[]).execution);
    let waits = format!("until [ -e {} ]; do sleep 0.1; done", gate.display());
    let (first, mut events) = start().await;
    first.launch(pod(&format!("sh -c 'echo before; {waits}; echo after; exit 3'")));
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    first.close().await;

    let (next, mut events) = start().await;
    next.take_over(execution);
    next.drop_unclaimed();
    let other = ExecutionId { slot: 2, ..execution };
    next.launch(LaunchSpec { execution: other, ..pod("true") });
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution: other }));
    let result = RunResult { exit_code: Some(0), ..succeeded() };
    assert_eq!(events.recv().await, Some(ExecEvent::Finished { execution: other, result }));
    fs::write(gate, "").unwrap();
    let (result, _) = finished(events).await;
    assert_eq!((result.exit_code, &*result.output), (Some(3), "before\nafter\n"), "{result:?}");
}

#[tokio::test]
async fn a_refusal_of_kubernetes_is_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let (api, account) = server(dir.path()).await;
    let stranger = tempfile::tempdir().unwrap();
    for file in ["ca.crt", "namespace"] {
        fs::copy(account.join(file), stranger.path().join(file)).unwrap();
    }
    fs::write(stranger.path().join("token"), "t-0").unwrap();
    let (executor, events) = agent(&(api, stranger.path().to_owned()));
    executor.launch(pod("true"));
    let (result, was_started) = finished(events).await;
    assert!(
        result.reason.starts_with("cannot create the pod: Kubernetes returned an error: 40"),
        "{result:?}"
    );
    assert!(!was_started);
}

#[tokio::test]
async fn a_pod_outlasts_throttling_a_conflict_and_a_log_rotation() {
    let posts = Arc::new(Mutex::new(Vec::new()));
    let times = Arc::clone(&posts);
    let api = |method: Method, uri: Uri| async move {
        let query = uri.query().unwrap_or_default();
        if method == Method::POST {
            let mut posts = posts.lock().unwrap();
            posts.push(Instant::now());
            let conflict = Json(json!({ "reason": "Conflict", "message": "please try again" }));
            match posts.len() {
                1 => (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "1")]).into_response(),
                2 => (StatusCode::CONFLICT, conflict).into_response(),
                _ => answer(Some(json!({}))),
            }
        } else if query.ends_with("timestamps=true") {
            "2026-01-01T00:00:07.5Z in the old file\n".into_response()
        } else if query.contains("sinceTime=2026-01-01T00:00:07Z") {
            "2026-01-01T00:00:07.6Z new\n".into_response()
        } else {
            let ended = json!({ "name": "job", "state": { "terminated": { "exitCode": 0 } } });
            answer(Some(json!({ "status": { "containerStatuses": [ended] } })))
        }
    };
    let dir = tempfile::tempdir().unwrap();
    let (_, account) = server(dir.path()).await;
    let api = secret_stores::serve(Router::new().fallback(api)).await;
    let (executor, events) = agent(&(api, account));
    executor.launch(pod("true"));
    let (result, _) = finished(events).await;
    assert_eq!((result.reason.as_str(), result.output.as_str()), ("", "in the old file\nnew\n"));
    let times = times.lock().unwrap();
    assert!(times.len() == 3 && times[1] - times[0] >= Duration::from_secs(1), "{times:?}");
}

/// Runs a job with an API that shows the pod as `shown` returns it for the number of the query. The
/// output of each container is its name.
async fn run_shown(config: &[(&str, &str)], shown: fn(usize) -> Value) -> RunResult {
    let (queries, is_deleted) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let api = move |method: Method, uri: Uri| async move {
        let query = uri.query().unwrap_or_default();
        if is_deleted.fetch_or(method == Method::DELETE, Ordering::Relaxed) {
            return answer(None);
        }
        match query.split('&').find_map(|pair| pair.strip_prefix("container=")) {
            Some(name) => format!("2026-01-01T00:00:07Z {name}\n").into_response(),
            None if method != Method::GET || !query.is_empty() => answer(Some(json!({}))),
            None => answer(Some(shown(queries.fetch_add(1, Ordering::Relaxed)))),
        }
    };
    let dir = tempfile::tempdir().unwrap();
    let (_, account) = server(dir.path()).await;
    let api = secret_stores::serve(Router::new().fallback(api)).await;
    let mut pods = Pods::new(Kube::at(api, account), "here");
    pods.start_timeout = Some(Duration::from_millis(600));
    let (_executor, events) = launch_with_secret(pods, config);
    finished(events).await.0
}

fn launch_with_secret(
    pods: Pods,
    config: &[(&str, &str)],
) -> (Executor, mpsc::Receiver<ExecEvent>) {
    let (vault, (sender, events)) = (Vault::draw(), mpsc::channel(16));
    let secrets = BTreeMap::from([("db".to_owned(), vault.close("db", SECRET))]);
    let sources = Secrets { vault: Some(vault), dir: None };
    let terms = Terms { pods: Arc::new(pods), secrets: sources, ..Terms::default() };
    let executor = Executor::with(sender, Handle::current(), terms, Outputs::default());
    executor.launch(LaunchSpec { executor: "kubernetes".to_owned(), secrets, ..launch(config) });
    (executor, events)
}

/// Returns the status of a container that runs, or has ended with `code`.
fn status(name: &str, code: Option<i32>) -> Value {
    let ended = code.map(|code| json!({ "terminated": { "exitCode": code } }));
    json!({ "name": name, "state": ended.unwrap_or_else(|| json!({ "running": {} })) })
}

#[tokio::test]
async fn a_run_that_waits_for_the_pod_fails_with_its_second_container() {
    let pod = ("pod", r#"{"containers": [{"name": "dump"}, {"name": "upload"}]}"#);
    let shown = |query| {
        let all = [status("dump", Some(0)), status("upload", (query > 4).then_some(3))];
        json!({ "status": { "containerStatuses": all } })
    };
    let whole = run_shown(&[pod, ("wait_for", "pod")], shown).await;
    assert_eq!((&*whole.reason, whole.exit_code), ("container upload: exit code 3", Some(3)));
    assert_eq!(whole.output, "dump\n\n==> container upload <==\nupload\n");
    assert_eq!(run_shown(&[pod], shown).await.outcome, Outcome::Succeeded);
}

#[tokio::test]
async fn an_init_container_may_outlast_the_start_timeout_but_a_sidecar_does_not_extend_it() {
    let slow = |query| {
        let ended: Vec<Value> = (query > 2).then(|| status("job", Some(0))).into_iter().collect();
        let init = [status("fetch", (query > 2).then_some(0))];
        json!({ "status": { "initContainerStatuses": init, "containerStatuses": ended } })
    };
    let stuck = |_| {
        json!({
            "spec": { "initContainers": [{ "name": "proxy", "restartPolicy": "Always" }] },
            "status": { "initContainerStatuses": [status("proxy", None)] },
        })
    };
    let image = [("image", "a")];
    let (slow, stuck) = tokio::join!(run_shown(&image, slow), run_shown(&image, stuck));
    assert_eq!(slow.outcome, Outcome::Succeeded, "{slow:?}");
    assert!(stuck.reason.starts_with("the pod has not started within"), "{stuck:?}");
}

#[tokio::test]
async fn the_output_is_the_log_of_an_init_container_that_fails_or_hangs() {
    let fails = |_| {
        let mut init = status("migrate", Some(2));
        init["state"]["terminated"]["message"] = json!(SECRET);
        json!({ "status": { "phase": "Failed", "initContainerStatuses": [init] } })
    };
    let result = run_shown(&[("image", "a"), ("env", "A=${secret:db}")], fails).await;
    assert_eq!(
        (&*result.reason, result.exit_code),
        ("init container migrate: exit code 2: ***", Some(2))
    );
    assert_eq!(result.output, "==> init container migrate <==\nmigrate\n");
    let hangs = |query| match query {
        0 => json!({
            "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" },
            "status": { "initContainerStatuses": [status("migrate", None)] },
        }),
        _ => json!({ "status": { "phase": "Failed" } }),
    };
    let evicted = run_shown(&[("image", "a")], hangs).await;
    assert_eq!((&*evicted.reason, evicted.output), ("the pod was deleted", result.output));
}

#[tokio::test]
async fn a_pod_shows_its_secrets_only_if_the_agent_may_not_create_a_secret() {
    let created = async |for_secrets: StatusCode| {
        let all = Arc::new(Mutex::new(Vec::<Value>::new()));
        let created = Arc::clone(&all);
        let api = move |uri: Uri, body: Bytes| async move {
            if uri.query().is_none() {
                all.lock().unwrap().extend(serde_json::from_slice(&body).ok());
            }
            let status = if uri.path().ends_with("secrets") { for_secrets } else { StatusCode::OK };
            (status, Json(json!({ "metadata": { "uid": "7" }, "status": { "phase": "Failed" } })))
        };
        let dir = tempfile::tempdir().unwrap();
        let api = secret_stores::serve(Router::new().fallback(api)).await;
        let pods = Pods::new(Kube::at(api, server(dir.path()).await.1), "here");
        let config = [
            ("image", "a"),
            ("command", "a -p${secret:db}"),
            ("env", "A=${secret:db}"),
            ("timeout", "1h"),
        ];
        let (_executor, events) = launch_with_secret(pods, &config);
        finished(events).await;
        created.lock().unwrap().clone()
    };
    let [pod, secret] = &created(StatusCode::CREATED).await[..] else { panic!("no Secret") };
    assert!(!pod.to_string().contains("hunter"), "{pod}");
    assert_eq!(pod["spec"]["containers"][0]["command"][1], "-p$(CRONCLAVE_POD_SECRET_0)");
    assert_eq!(pod["spec"]["activeDeadlineSeconds"], 3_610);
    assert_eq!(secret["stringData"]["CRONCLAVE_POD_SECRET_0"], SECRET);
    assert_eq!(secret["metadata"]["ownerReferences"][0]["uid"], "7");
    let [pod] = &created(StatusCode::FORBIDDEN).await[..] else { panic!("no pod") };
    assert_eq!(pod["spec"]["containers"][0]["command"][1], "-phunter$$$$2$$(A)");
    assert!(created(StatusCode::BAD_GATEWAY).await.is_empty());
}

#[tokio::test]
async fn pod_gets_values_escaped_and_gives_results_in_its_last_line() {
    let dir = tempfile::tempdir().unwrap();
    let server = server(dir.path()).await;
    let run = async |last: &str| {
        let command = format!(
            r#"sh -c 'echo "$1" "$CRONCLAVE_PARAM_P"; echo "$2"; echo' sh ${{param:p}} '{last}'"#
        );
        let config = [("image", "alpine"), ("command", &*command)];
        let (executor, events) = agent(&server);
        let spec = run_values::order("kubernetes", &config, "$(A) b");
        executor.launch(results::wanting(spec, &["rows"]));
        finished(events).await.0
    };
    let result = run(r#"{"Rows": 7, "other": 1}"#).await;
    // Unlike a kubelet, the simulated one does not remove the escapes.
    let is_real = std::env::var("CRONCLAVE_TEST_KUBERNETES").is_ok();
    let right = if is_real { "$(A) b $(A) b\n" } else { "$$(A) b $$(A) b\n" };
    assert!(result.output.starts_with(right), "{result:?}");
    let given: Vec<_> = result.results.iter().map(|(name, it)| (&**name, it.json())).collect();
    assert_eq!(given, [("rows", "7")]);
    let reason = run("done").await.reason;
    assert!(reason.ends_with("the last line of the output: it is not a JSON object"), "{reason}");
}
