//! The executor `kubernetes`: a pod in the cluster in which the agent itself runs as a pod
//! ([`carry_out`]).
//!
//! A pod is created only once, even if the answer is lost, and deleted when its execution has
//! ended. Pods that a killed agent has left behind are deleted when it starts again, or before it
//! next starts a pod in their namespace. [`lifetime`] covers an agent that never returns.

mod lifetime;
mod secret;
mod status;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, SystemTime};

use cronclave_jobs::executors::PodSettings;
use cronclave_jobs::model::execution::{Outcome, RunResult};
use cronclave_net::outbound::describe_error;
use cronclave_net::url::escape;
use cronclave_providers::kube::{Kube, KubeError};
use cronclave_schedule::format_go_duration;
use reqwest::{Method, StatusCode};
use serde_json::Value;
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use self::secret::Split;
use self::status::{Observed, STOP_TIMEOUT, Stand, all};
use super::environment::variables;
use super::execution_notes::{Notes, Workload};
use super::outputs::Outputs;
use super::pod_log::PodLog;
use super::run_values::Marked;
use super::server_calls::{SILENCE_MAX, Written, mark, may_go_on, stop};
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

/// Shortest time between two searches for the pods of lost executions in a namespace.
const SWEEP_EVERY: Duration = Duration::from_secs(300);

/// How long the last lines may take to arrive after the end of a container.
const LAST_LINES: Duration = Duration::from_secs(10);

/// Pause before an interrupted output is requested again.
const PAUSE: Duration = Duration::from_secs(1);

/// Time without output after which the log is requested again. Some kubelets keep following the old
/// file after a rotation.
const QUIET_MAX: Duration = Duration::from_secs(30);

/// Number of attempts to create a pod or its Secret.
const STARTS_MAX: usize = 3;

/// Label of a pod with its agent.
const LABEL: &str = "cronclave/agent";

/// The pods of this agent.
#[derive(Debug, Default)]
pub struct Pods {
    kube: Kube,
    agent: String,
    /// The time of the last search for pods of lost executions, by namespace.
    swept: Mutex<BTreeMap<String, Instant>>,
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

    /// Deletes pods of lost executions in a namespace: those of agents that are gone, and before
    /// the first execution there those of this agent.
    ///
    /// # Errors
    /// If Kubernetes does not answer.
    async fn sweep(&self, namespace: &str) -> Result<(), KubeError> {
        let mut swept = self.swept.lock().await;
        if swept.get(namespace).is_some_and(|at| at.elapsed() < SWEEP_EVERY) {
            return Ok(());
        }
        let is_first = !swept.contains_key(namespace);
        let path = format!("{}?labelSelector={}", place(namespace, ""), escape(LABEL));
        match self.kube.ask(Method::GET, &path, None).await {
            Ok(found) => {
                let mut gone = BTreeMap::new();
                let has_own = is_first && self.sweeps.are_allowed();
                for pod in all(&found["items"]) {
                    let (metadata, agent) = (&pod["metadata"], lifetime::agent_of(pod));
                    let is_lost = match gone.get(&agent) {
                        _ if !metadata["deletionTimestamp"].is_null() => false,
                        _ if has_own && metadata["labels"][LABEL] == self.agent => true,
                        Some(is_gone) => *is_gone,
                        None => *gone.entry(agent).or_insert(self.is_gone(agent).await),
                    };
                    if let (true, Some(name)) = (is_lost, metadata["name"].as_str()) {
                        tracing::warn!(pod = name, "deleting the pod of a lost run");
                        self.delete(namespace, name).await;
                    }
                }
            }
            Err(error) if !is_first => tracing::debug!(%error, "cannot look for pods of lost runs"),
            Err(error) if error.is_passing() => return Err(error),
            // An agent that may create pods need not have the permission to list them.
            Err(error) => tracing::warn!(%error, "cannot look for pods of lost runs"),
        }
        swept.insert(namespace.to_owned(), Instant::now());
        Ok(())
    }

    /// Whether Kubernetes confirms that the pod of an agent is gone.
    async fn is_gone(&self, agent: Option<[&str; 3]>) -> bool {
        let Some([namespace, name, uid]) = agent else { return false };
        match self.kube.ask(Method::GET, &place(namespace, name), None).await {
            Ok(found) => lifetime::is_gone(uid, &found, SystemTime::now().into()),
            Err(error) => matches!(error, KubeError::Refused { status: StatusCode::NOT_FOUND, .. }),
        }
    }

    /// Creates an object and returns it, or `None` if the answer was lost. Its name keeps it from
    /// being created twice.
    async fn create(&self, path: &str, object: &Value) -> Result<Option<Value>, KubeError> {
        let mut attempt = 1;
        loop {
            match self.kube.create(path, object).await {
                Err(error) if error.is_passing() && attempt < STARTS_MAX => sleep(LOOK_EVERY).await,
                created => return created,
            }
            attempt += 1;
        }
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
        let (mut count, mut has_logged) = (0, false);
        loop {
            match self.kube.ask(Method::GET, &place(namespace, pod), None).await {
                Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => return count,
                Ok(found) => {
                    count = 1;
                    if found["metadata"]["deletionTimestamp"].is_null() {
                        self.delete(namespace, pod).await;
                    }
                }
                Err(error) if !std::mem::replace(&mut has_logged, true) => {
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
    let containers = match settings.awaited(&task.spec.config) {
        Ok(containers) => containers,
        Err(error) => return failed(error.to_string()),
    };
    let written = Written::begin(outputs, &task);
    let ended = async {
        // This is never interrupted, so it is always known whether there is a pod.
        let run = Run::start(pods, notes, &mut settings, &marked, &task).await?;
        let result = {
            let mut ended = pin!(run.to_its_end(&containers, on_start, &written));
            tokio::select! {
                biased;
                result = &mut ended => result,
                reason = stop(settings.timeout.clone(), killed) => {
                    run.show_blocker(&written).await;
                    run.delete().await;
                    // What the pod writes while it ends is read as well.
                    let grace = settings.pod["spec"]["terminationGracePeriodSeconds"].as_u64();
                    let grace = Duration::from_secs(grace.unwrap_or(GRACE_SECS));
                    match timeout(grace + STOP_TIMEOUT, ended).await {
                        Ok(_) if !run.observed().is_stuck(Instant::now()) => Err(reason),
                        Ok(_) | Err(_) => Err(may_go_on(reason)),
                    }
                }
            }
        };
        run.show_blocker(&written).await;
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
    observed: std::sync::Mutex<Observed>,
    /// Whether the output has the log of an init container.
    shows_blocker: AtomicBool,
}

impl<'a> Run<'a> {
    async fn start(
        pods: &'a Pods,
        notes: &Notes,
        settings: &mut PodSettings,
        marked: &Marked<'_>,
        task: &Task,
    ) -> Result<Self, String> {
        let namespace = match &settings.namespace {
            Some(namespace) => namespace.clone(),
            None => pods.kube.namespace().map_err(|error| error.to_string())?,
        };
        pods.sweep(&namespace).await.map_err(|error| format!("cannot create the pod: {error}"))?;
        let (spec, execution) = (&task.spec, task.spec.execution.to_string());
        // Two clusters may use the same execution IDs, and share a namespace.
        let name = format!("cronclave-{execution}-{:08x}", rand::random::<u32>());
        let (observed, shows_blocker) = Default::default();
        let run = Self { pods, namespace, name, observed, shows_blocker };
        let (namespace, name) = (&run.namespace, &run.name);
        let secret = run.fill(settings, marked, task).await?;
        let about = [("cronclave/job", spec.job.as_str()), ("cronclave/execution", &execution)];
        settings.identify(name, &[(LABEL, &pods.agent)], &about);
        settings.add_variables(variables(spec).into_iter());
        if let Some((timeout, _)) = settings.timeout {
            lifetime::set_deadline(&mut settings.pod, timeout);
        }
        if let Some(agent) = pods.kube.own_pod() {
            lifetime::set_agent(&mut settings.pod, namespace, &agent);
        }
        let thing = Workload::Pod { namespace: namespace.clone(), name: name.clone() };
        notes.note_soon(spec.execution, thing).await;
        let created = match pods.create(&place(namespace, ""), &settings.pod).await {
            Ok(created) => created,
            Err(error) => {
                let reason = format!("cannot create the pod: {error}");
                // One of the calls may have succeeded.
                let is_known = !error.is_passing() || pods.delete(namespace, name).await;
                return Err(if is_known { reason } else { may_go_on(reason) });
            }
        };
        if let Some(secret) = secret
            && let Err(error) = run.create_secret(secret, created).await
        {
            let reason = format!("cannot create the Secret of the pod: {error}");
            return Err(if pods.delete(namespace, name).await {
                reason
            } else {
                may_go_on(reason)
            });
        }
        Ok(run)
    }

    /// Inserts values and secrets into the pod. Returns the Secret that it needs, if any.
    async fn fill(
        &self,
        settings: &mut PodSettings,
        marked: &Marked<'_>,
        task: &Task,
    ) -> Result<Option<Value>, String> {
        let Split { pod, secret, shows_secret } =
            Split::of(settings, marked, &task.secrets, &self.name);
        let job = task.spec.job.as_str();
        if shows_secret {
            tracing::warn!(job, "a pod shows a secret that is outside of command, args and env");
        }
        if let Some(secret) = &secret {
            match self.pods.create(&format!("{}?dryRun=All", self.secrets_path()), secret).await {
                Ok(_) => {}
                // A role or a quota forbids it with 403, an admission policy also with 400 or 422.
                Err(error) if !error.is_passing() => {
                    tracing::warn!(job, %error, "a pod shows its secrets: allow to create Secrets");
                    settings.fill(&|name| marked.get(name));
                    return Ok(None);
                }
                Err(error) => return Err(format!("cannot create the Secret of the pod: {error}")),
            }
        }
        settings.pod = pod;
        Ok(secret)
    }

    /// Creates the Secret after its pod, which waits for it. So it has the pod as its owner from
    /// the start, and Kubernetes deletes it even if this agent is killed.
    async fn create_secret(&self, mut secret: Value, pod: Option<Value>) -> Result<(), KubeError> {
        let pod = match pod {
            Some(pod) => pod,
            None => self.get().await?,
        };
        let uid = pod["metadata"]["uid"].as_str().unwrap_or_default();
        secret["metadata"]["ownerReferences"] = [lifetime::owner(&self.name, uid)].into();
        self.pods.create(&self.secrets_path(), &secret).await.map(drop)
    }

    fn secrets_path(&self) -> String {
        format!("/api/v1/namespaces/{}/secrets", escape(&self.namespace))
    }

    async fn get(&self) -> Result<Value, KubeError> {
        self.pods.kube.ask(Method::GET, &place(&self.namespace, &self.name), None).await
    }

    fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().expect("no holder of this lock panics")
    }

    /// Copies the log of the init container that has failed, or is at work when the pod is stopped.
    async fn show_blocker(&self, written: &Written<'_>) {
        let Some(name) = self.observed().blocker().map(str::to_owned) else { return };
        if !self.shows_blocker.swap(true, Ordering::Relaxed) {
            written.push(format!("==> init container {name} <==\n").as_bytes()).await;
            let (mut log, ended) = (PodLog::default(), watch::channel(true).1);
            let copied = timeout(LAST_LINES, self.follow(&name, &mut log, written, ended)).await;
            if let Ok(Err(error)) = copied {
                written.push(format!("[cannot read the log: {error}]\n").as_bytes()).await;
            }
        }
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
            if let Some(result) = self.await_start(container, &mut on_start, written).await? {
                return Ok(all.filter(|all| all.outcome != Outcome::Succeeded).unwrap_or(result));
            }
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

    /// Waits until a container has started. Runs `on_start` as soon as the pod is at work. Returns
    /// the result if the pod has ended instead.
    async fn await_start(
        &self,
        container: &str,
        on_start: &mut Option<impl Future<Output = ()>>,
        written: &Written<'_>,
    ) -> Result<Option<RunResult>, String> {
        let limit = self.pods.start_timeout.unwrap_or(START_TIMEOUT);
        let (mut since, mut pause) = (Instant::now(), LOOK_EVERY);
        loop {
            match self.look(container).await? {
                Some(Stand::Waits(why)) if since.elapsed() > limit => {
                    let limit = format_go_duration(limit);
                    return Err(format!("the pod has not started within {limit}: {why}"));
                }
                Some(Stand::Waits(_)) | None => {}
                Some(Stand::Aborted(result)) => return Ok(Some(result)),
                Some(stand @ (Stand::Initializes | Stand::Runs | Stand::Ended(_))) => {
                    if let Some(on_start) = on_start.take() {
                        on_start.await;
                    }
                    if stand != Stand::Initializes {
                        return Ok(None);
                    }
                    // The log goes with the pod.
                    if self.observed().is_deleted() {
                        self.show_blocker(written).await;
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
            if let Some(Stand::Ended(result) | Stand::Aborted(result)) =
                self.look(container).await?
            {
                return Ok(result);
            }
            if timeout(pause, broke_off.notified()).await.is_err() {
                pause = (pause * 2).min(LOOK_EVERY_MAX);
            }
        }
    }

    /// Returns the state of the container, or `None` if Kubernetes does not answer.
    async fn look(&self, container: &str) -> Result<Option<Stand>, String> {
        let begin = Instant::now();
        let pod = loop {
            match self.get().await {
                Ok(pod) => break Some(pod),
                Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => break None,
                // The pod keeps running, and its state can be queried again later.
                Err(error) if error.is_passing() => {
                    tracing::debug!(pod = self.name, %error, "cannot get the state of a pod");
                    return Ok(None);
                }
                // A permission may be missing only while a role is replaced.
                Err(_) if begin.elapsed() < SILENCE_MAX => sleep(LOOK_EVERY_MAX).await,
                Err(error) => {
                    return Err(may_go_on(format!("cannot get the state of the pod: {error}")));
                }
            }
        };
        let (mut observed, now) = (self.observed(), Instant::now());
        observed.update(pod, now);
        Ok(Some(observed.stand(container, now)))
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
                    Err(error @ KubeError::Refused { status: StatusCode::FORBIDDEN, .. })
                        if is_last =>
                    {
                        let note = format!("[cannot read the log: {error}]\n");
                        return written.push(note.as_bytes()).await;
                    }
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
        let (follow, position) = (!*ended.borrow(), log.resume());
        let path = format!("{place}/log?follow={follow}&container={container}&{position}");
        let mut stream = self.pods.kube.send(Method::GET, &path, None).await?;
        loop {
            // A dead connection must not hold this up after the container has ended.
            let quiet = async {
                drop(timeout(QUIET_MAX, ended.wait_for(|ended| *ended)).await);
                sleep(2 * PAUSE).await;
            };
            let chunk = tokio::select! {
                biased;
                chunk = stream.chunk() => chunk.map_err(describe_error),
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
