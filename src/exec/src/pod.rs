//! The executor `kubernetes`: a pod in the cluster in which the agent itself runs as a pod
//! ([`carry_out`]).
//!
//! A pod is created only once, even if the answer is lost, and deleted when its execution has
//! ended. Pods that a killed agent has left behind are deleted when it starts again, or before it
//! next starts a pod in their namespace.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::executors::PodSettings;
use cronclave_core::jobs::execution::{Outcome, RunResult};
use cronclave_core::schedule::format_go_duration;
use cronclave_net::outbound::tell;
use cronclave_net::url::escape;
use cronclave_providers::kube::{Kube, KubeError};
use reqwest::{Method, StatusCode};
use serde_json::Value;
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use super::environment::variables;
use super::execution_notes::{Notes, Workload};
use super::outputs::Outputs;
use super::pod_log::PodLog;
use super::run_values::Marked;
use super::server_calls::{SILENCE_MAX, Written, exited, mark, may_go_on, stop};
use super::sweeps::Sweeps;
use super::{Task, failed};

/// Time between the first two queries of a pod's state. It grows to [`LOOK_EVERY_MAX`].
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Longest time between two queries.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(5);

/// How long a pod may wait for a node or an image. The work of init containers does not count.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// Default time that a pod gets to end after it was asked to, in seconds.
const GRACE_SECS: u64 = 30;

/// How long Kubernetes may take to stop a pod in addition to that time.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the last lines may take to arrive after the end of a container.
const LAST_LINES: Duration = Duration::from_secs(10);

/// Pause before an interrupted output is requested again.
const PAUSE: Duration = Duration::from_secs(1);

/// Time without output after which the log is requested again. Some kubelets keep following the old
/// file after a rotation.
const QUIET_MAX: Duration = Duration::from_secs(30);

/// Number of attempts to create a pod.
const STARTS_MAX: usize = 3;

/// Label of a pod with its agent.
const LABEL: &str = "cronclave/agent";

/// The pods of this agent.
#[derive(Debug, Default)]
pub struct Pods {
    kube: Kube,
    agent: String,
    /// Namespaces that were checked for pods from before the agent's restart.
    swept: Mutex<BTreeSet<String>>,
    pub(super) sweeps: Sweeps,
    /// Replaces [`START_TIMEOUT`] in tests.
    pub(super) start_timeout: Option<Duration>,
}

impl Pods {
    /// Returns the pods in the cluster of `kube`. Pods of this agent get a label made from the name
    /// `agent`.
    pub fn new(kube: Kube, agent: &str) -> Self {
        Self { kube, agent: mark(agent), ..Self::default() }
    }

    /// Deletes pods of lost executions in a namespace, before the first execution there.
    ///
    /// # Errors
    /// If Kubernetes does not answer.
    async fn sweep(&self, namespace: &str) -> Result<(), KubeError> {
        let mut swept = self.swept.lock().await;
        if swept.contains(namespace) {
            return Ok(());
        }
        let label = escape(&format!("{LABEL}={}", self.agent));
        let path = format!("{}?labelSelector={label}", place(namespace, ""));
        match self.kube.ask(Method::GET, &path, None).await {
            Ok(left) => {
                let left = left["items"].as_array().filter(|_| self.sweeps.are_allowed());
                for pod in left.into_iter().flatten() {
                    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
                    tracing::warn!(pod = name, "deleting the pod of a lost run");
                    self.delete(namespace, name).await;
                }
            }
            Err(error) if error.is_passing() => return Err(error),
            // An agent that may create pods need not have the permission to list them.
            Err(error) => tracing::warn!(%error, "cannot look for pods of lost runs"),
        }
        swept.insert(namespace.to_owned());
        Ok(())
    }

    /// Deletes a pod, and returns whether Kubernetes has accepted that. Retries while there is no
    /// answer, since the pod would keep running.
    async fn delete(&self, namespace: &str, pod: &str) -> bool {
        let begin = Instant::now();
        loop {
            match self.kube.ask(Method::DELETE, &place(namespace, pod), None).await {
                Ok(_) | Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => {
                    return true;
                }
                Err(error) if error.is_passing() && begin.elapsed() < SILENCE_MAX => {
                    tracing::debug!(pod, %error, "no answer from Kubernetes");
                    sleep(PAUSE).await;
                }
                Err(error) => {
                    tracing::warn!(pod, %error, "cannot delete a pod");
                    return false;
                }
            }
        }
    }

    /// Deletes a pod from before the agent's restart, and waits until it is gone. Returns the
    /// number of pods that were found: one or none.
    pub(super) async fn end(&self, namespace: &str, pod: &str) -> usize {
        let (mut count, mut is_told) = (0, false);
        loop {
            match self.kube.ask(Method::GET, &place(namespace, pod), None).await {
                Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => return count,
                Ok(found) => {
                    count = 1;
                    if found["metadata"]["deletionTimestamp"].is_null() {
                        self.delete(namespace, pod).await;
                    }
                }
                Err(error) if !std::mem::replace(&mut is_told, true) => {
                    tracing::warn!(pod, %error, "cannot delete the pods of lost runs yet");
                }
                Err(error) => tracing::debug!(pod, %error, "no answer from Kubernetes"),
            }
            sleep(PAUSE).await;
        }
    }
}

/// Returns the API path of a pod, or with an empty name that of all pods in the namespace.
fn place(namespace: &str, pod: &str) -> String {
    let pods = format!("/api/v1/namespaces/{}/pods", escape(namespace));
    if pod.is_empty() { pods } else { format!("{pods}/{}", escape(pod)) }
}

/// Runs a pod to its end, or until `killed`. `on_start` runs as soon as a container runs.
pub(super) async fn carry_out(
    pods: &Pods,
    outputs: &Arc<Outputs>,
    notes: &Notes,
    task: Task,
    on_start: impl Future<Output = ()>,
    killed: oneshot::Receiver<String>,
) -> RunResult {
    let marked = Marked::new(&task);
    let mut settings = match PodSettings::parse(&marked.config) {
        Ok(settings) => settings,
        Err(error) => return failed(error.to_string()),
    };
    settings.fill(&|name| marked.get(name));
    let containers = match settings.awaited(&task.spec.config) {
        Ok(containers) => containers,
        Err(error) => return failed(error.to_string()),
    };
    let written = Written::begin(outputs, &task);
    let ended = async {
        // This is never interrupted, so it is always known whether there is a pod.
        let run = Run::start(pods, notes, &mut settings, &task).await?;
        let result = {
            let mut ended = pin!(run.to_its_end(&containers, on_start, &written));
            tokio::select! {
                biased;
                result = &mut ended => result,
                reason = stop(settings.timeout.clone(), killed) => {
                    run.delete().await;
                    // What the pod writes while it ends is read as well.
                    let grace = settings.pod["spec"]["terminationGracePeriodSeconds"].as_u64();
                    let grace = Duration::from_secs(grace.unwrap_or(GRACE_SECS));
                    match timeout(grace + STOP_TIMEOUT, ended).await {
                        Ok(_) => Err(reason),
                        Err(_) => Err(may_go_on(reason)),
                    }
                }
            }
        };
        run.delete().await;
        result
    };
    let ended = ended.await;
    written.close(ended.unwrap_or_else(failed))
}

/// A pod that Kubernetes has accepted.
struct Run<'a> {
    pods: &'a Pods,
    namespace: String,
    name: String,
}

/// State of an execution's container.
#[derive(Debug, PartialEq)]
enum Stand {
    /// The container has not started, for this reason.
    Waits(String),
    /// An init container is at work.
    Initializes,
    Runs,
    Ended(RunResult),
}

impl<'a> Run<'a> {
    async fn start(
        pods: &'a Pods,
        notes: &Notes,
        settings: &mut PodSettings,
        Task { spec, .. }: &Task,
    ) -> Result<Self, String> {
        let namespace = match &settings.namespace {
            Some(namespace) => namespace.clone(),
            None => pods.kube.namespace().map_err(|error| error.to_string())?,
        };
        pods.sweep(&namespace).await.map_err(|error| format!("cannot create the pod: {error}"))?;
        let execution = spec.execution.to_string();
        // Two clusters may use the same execution IDs, and share a namespace.
        let name = format!("cronclave-{execution}-{:08x}", rand::random::<u32>());
        let about = [("cronclave/job", spec.job.as_str()), ("cronclave/execution", &execution)];
        settings.identify(&name, &[(LABEL, &pods.agent)], &about);
        settings.add_variables(variables(spec).into_iter());
        let thing = Workload::Pod { namespace: namespace.clone(), name: name.clone() };
        notes.note_soon(spec.execution, thing).await;
        let path = place(&namespace, "");
        for attempt in 1.. {
            match pods.kube.ask(Method::POST, &path, Some(&settings.pod)).await {
                Ok(_) => break,
                // An earlier call has succeeded, although its answer was lost.
                Err(KubeError::Refused { status: StatusCode::CONFLICT, reason })
                    if reason.ends_with("already exists") =>
                {
                    break;
                }
                Err(error) if error.is_passing() && attempt < STARTS_MAX => {
                    sleep(LOOK_EVERY).await;
                }
                Err(error) => {
                    let reason = format!("cannot create the pod: {error}");
                    // One of the calls may have succeeded.
                    let is_known = !error.is_passing() || pods.delete(&namespace, &name).await;
                    return Err(if is_known { reason } else { may_go_on(reason) });
                }
            }
        }
        Ok(Self { pods, namespace, name })
    }

    /// Follows the containers one after the other. The first one that fails gives the result.
    async fn to_its_end(
        &self,
        containers: &[String],
        on_start: impl Future<Output = ()>,
        written: &Written<'_>,
    ) -> Result<RunResult, String> {
        let (mut on_start, mut all) = (Some(on_start), None::<RunResult>);
        for container in containers {
            self.await_start(container, &mut on_start).await?;
            if all.is_some() {
                written.push(format!("\n==> container {container} <==\n").as_bytes()).await;
            }
            let (has_ended, ended) = watch::channel(false);
            let broke_off = Notify::new();
            let end = async {
                let result = self.end(container, &broke_off).await;
                has_ended.send_replace(true);
                result
            };
            let mut result =
                tokio::join!(end, self.copy(container, written, ended, &broke_off)).0?;
            written.read_last_line();
            if containers.len() > 1 && result.outcome != Outcome::Succeeded {
                result.reason = format!("container {container}: {}", result.reason);
            }
            all = all.filter(|all| all.outcome != Outcome::Succeeded).or(Some(result));
        }
        all.ok_or_else(|| "the pod has no container".to_owned())
    }

    /// Waits until a container has started. Runs `on_start` as soon as the pod is at work.
    async fn await_start(
        &self,
        container: &str,
        on_start: &mut Option<impl Future<Output = ()>>,
    ) -> Result<(), String> {
        let limit = self.pods.start_timeout.unwrap_or(START_TIMEOUT);
        let (mut since, mut pause) = (Instant::now(), LOOK_EVERY);
        loop {
            match self.look(container).await? {
                Some(Stand::Waits(why)) if since.elapsed() > limit => {
                    let limit = format_go_duration(limit);
                    return Err(format!("the pod has not started within {limit}: {why}"));
                }
                Some(Stand::Waits(_)) | None => {}
                Some(stand @ (Stand::Initializes | Stand::Runs | Stand::Ended(_))) => {
                    if let Some(on_start) = on_start.take() {
                        on_start.await;
                    }
                    if stand != Stand::Initializes {
                        return Ok(());
                    }
                    since = Instant::now();
                }
            }
            sleep(pause).await;
            pause = (pause * 2).min(LOOK_EVERY_MAX / 2);
        }
    }

    /// Waits for the end of the container. An interrupted output is a sign that it is near, so the
    /// state is queried at once.
    async fn end(&self, container: &str, broke_off: &Notify) -> Result<RunResult, String> {
        let mut pause = LOOK_EVERY;
        loop {
            if let Some(Stand::Ended(result)) = self.look(container).await? {
                return Ok(result);
            }
            if timeout(pause, broke_off.notified()).await.is_err() {
                pause = (pause * 2).min(LOOK_EVERY_MAX);
            }
        }
    }

    /// Returns the state of the container, or `None` if Kubernetes does not answer.
    async fn look(&self, container: &str) -> Result<Option<Stand>, String> {
        match self.pods.kube.ask(Method::GET, &place(&self.namespace, &self.name), None).await {
            Ok(pod) => Ok(Some(Stand::of(&pod, container))),
            Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => {
                Err("the pod was deleted".to_owned())
            }
            // The pod keeps running, and its state can be queried again later.
            Err(error) => {
                tracing::debug!(pod = self.name, %error, "cannot get the state of a pod");
                Ok(None)
            }
        }
    }

    /// Copies the output of the container until it has ended.
    async fn copy(
        &self,
        container: &str,
        written: &Written<'_>,
        ended: watch::Receiver<bool>,
        broke_off: &Notify,
    ) {
        let has_ended = || {
            let mut ended = ended.clone();
            async move { drop(ended.wait_for(|ended| *ended).await) }
        };
        let mut log = PodLog::default();
        let whole = async {
            loop {
                // Only a stream that begins after the end is sure to read the last log file.
                let is_last = *ended.borrow();
                let copied = self.follow(container, &mut log, written, ended.clone()).await;
                broke_off.notify_one();
                match copied {
                    Ok(()) if is_last => return,
                    Ok(()) => timeout(PAUSE, has_ended()).await.unwrap_or_default(),
                    Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => return,
                    Err(error) => {
                        tracing::debug!(
                            pod = self.name,
                            %error,
                            "the output of a pod was interrupted"
                        );
                        sleep(PAUSE).await;
                    }
                }
            }
        };
        let late = async {
            has_ended().await;
            sleep(LAST_LINES).await;
        };
        tokio::select! {
            () = whole => {}
            () = late => tracing::warn!(
                pod = self.name,
                "the end of the output of a pod is missing"
            ),
        }
    }

    /// Copies the output of the container from the position `log`, until the stream ends.
    async fn follow(
        &self,
        container: &str,
        log: &mut PodLog,
        written: &Written<'_>,
        mut ended: watch::Receiver<bool>,
    ) -> Result<(), KubeError> {
        let (place, container) = (place(&self.namespace, &self.name), escape(container));
        let path = format!("{place}/log?follow=true&container={container}&{}", log.resume());
        let mut stream = self.pods.kube.send(Method::GET, &path, None).await?;
        loop {
            // A dead connection must not hold this up after the container has ended.
            let quiet = async {
                drop(timeout(QUIET_MAX, ended.wait_for(|ended| *ended)).await);
                sleep(2 * PAUSE).await;
            };
            let chunk = tokio::select! {
                biased;
                chunk = stream.chunk() => chunk.map_err(tell),
                () = quiet => Err("no new output".to_owned()),
            };
            let Some(bytes) = chunk.map_err(KubeError::Silent)? else { return Ok(()) };
            written.push(&log.pass(&bytes)).await;
        }
    }

    async fn delete(&self) {
        self.pods.delete(&self.namespace, &self.name).await;
    }
}

impl Stand {
    fn of(pod: &Value, container: &str) -> Self {
        let status = &pod["status"];
        let own = all(&status["containerStatuses"]).find(|it| it["name"] == container);
        let state = own.map_or(&Value::Null, |own| &own["state"]);
        let ended = &state["terminated"];
        if let Some(code) = ended["exitCode"].as_i64().and_then(|code| i32::try_from(code).ok()) {
            // `Completed` and `Error` say no more than the exit code.
            let plain = ["Completed", "Error"];
            let reason = ended["reason"].as_str().filter(|reason| !plain.contains(reason));
            let why = [reason, ended["message"].as_str()].into_iter().flatten();
            return Self::Ended(exited(code, &why.collect::<Vec<_>>().join(": ")));
        }
        if state["running"].is_object() {
            return Self::Runs;
        }
        let why = reason(status);
        match status["phase"].as_str() {
            Some("Failed" | "Succeeded") => {
                Self::Ended(failed(format!("the pod has ended: {why}")))
            }
            _ if is_initializing(pod) => Self::Initializes,
            _ => Self::Waits(why),
        }
    }
}

/// Whether an init container runs. Sidecars do not count, since they run as long as the pod.
fn is_initializing(pod: &Value) -> bool {
    let is_sidecar = |name: &Value| {
        let mut declared = all(&pod["spec"]["initContainers"]);
        declared.any(|it| it["name"] == *name && it["restartPolicy"] == "Always")
    };
    let mut statuses = all(&pod["status"]["initContainerStatuses"]);
    statuses.any(|it| it["state"]["running"].is_object() && !is_sidecar(&it["name"]))
}

/// Returns why a container has not started: the first reason that Kubernetes gives.
fn reason(status: &Value) -> String {
    let said = |of: &Value| {
        let texts = [&of["reason"], &of["message"]].into_iter().filter_map(Value::as_str);
        let text = texts.collect::<Vec<_>>().join(": ");
        Some(text).filter(|text| !text.is_empty() && text != "PodInitializing")
    };
    let before = all(&status["initContainerStatuses"]).find_map(|it| {
        let ended = &it["state"]["terminated"];
        let code = ended["exitCode"].as_i64().filter(|code| *code != 0)?;
        Some(format!("{} has not ended yet; its last exit code was {code}", it["name"]))
    });
    let containers = ["initContainerStatuses", "containerStatuses"].into_iter();
    let mut waiting = containers.flat_map(|list| all(&status[list]));
    let mut conditions = all(&status["conditions"]).filter(|it| it["status"] == "False");
    before
        .or_else(|| said(status))
        .or_else(|| waiting.find_map(|it| said(&it["state"]["waiting"])))
        .or_else(|| conditions.find_map(said))
        .unwrap_or_else(|| "Kubernetes gives no reason".to_owned())
}

fn all(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use cronclave_core::jobs::execution::Outcome;
    use serde_json::json;

    use super::*;

    fn of(status: Value) -> Stand {
        Stand::of(&json!({ "status": status }), "job")
    }

    #[test]
    fn the_end_of_one_container_counts() {
        let other = json!({ "name": "proxy", "state": { "running": {} } });
        let ended = |state: Value| {
            let own = json!({ "name": "job", "state": { "terminated": state } });
            match of(json!({ "phase": "Running", "containerStatuses": [other, own] })) {
                Stand::Ended(result) => (result.outcome, result.exit_code, result.reason),
                stand @ (Stand::Initializes | Stand::Runs | Stand::Waits(_)) => panic!("{stand:?}"),
            }
        };
        let done = ended(json!({ "exitCode": 0, "reason": "Completed" }));
        assert_eq!(done, (Outcome::Succeeded, Some(0), String::new()));
        let failed = ended(json!({ "exitCode": 3, "reason": "Error" }));
        assert_eq!(failed, (Outcome::Failed, Some(3), "exit code 3".to_owned()));
        let killed = ended(json!({ "exitCode": 137, "reason": "OOMKilled" }));
        assert_eq!(killed.2, "exit code 137: OOMKilled");
        let running = json!([{ "name": "job", "state": { "running": {} } }]);
        assert_eq!(of(json!({ "containerStatuses": running })), Stand::Runs);
    }

    #[test]
    fn a_pod_that_does_not_begin_says_why() {
        let waits = |status: Value| match of(status) {
            Stand::Waits(why) => why,
            stand @ (Stand::Initializes | Stand::Runs | Stand::Ended(_)) => panic!("{stand:?}"),
        };
        let full = json!({
            "type": "PodScheduled", "status": "False", "reason": "Unschedulable",
            "message": "0/3 nodes are available",
        });
        let full = waits(json!({ "phase": "Pending", "conditions": [full] }));
        assert_eq!(full, "Unschedulable: 0/3 nodes are available");
        let waiting = json!({ "waiting": { "reason": "ErrImagePull", "message": "not found" } });
        let no_image = json!([{ "name": "job", "state": waiting }]);
        assert_eq!(waits(json!({ "containerStatuses": no_image })), "ErrImagePull: not found");
        let prepare = json!([{ "name": "a", "state": { "terminated": { "exitCode": 2 } } }]);
        let broken = of(json!({ "phase": "Failed", "initContainerStatuses": prepare }));
        let Stand::Ended(result) = broken else { panic!("{broken:?}") };
        assert!(
            result.reason.contains("\"a\" has not ended yet; its last exit code was 2"),
            "{result:?}"
        );
    }
}
