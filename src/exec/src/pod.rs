//! The executor `kubernetes`: a pod in the cluster in which the agent itself runs as a pod
//! ([`carry_out`]).
//!
//! A pod is created only once, even if the answer is lost, and deleted when its execution has
//! ended. Pods that a killed agent has left behind are deleted when it starts again, or before it
//! next starts a pod in their namespace. [`lifetime`] covers an agent that never returns.

mod deletion;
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
use self::status::{Observed, Stand, all};
use super::ending::Ending;
use super::environment::variables;
use super::execution_notes::{Notes, Workload};
use super::outputs::Outputs;
use super::pod_log::PodLog;
use super::remote_work::end_reading;
use super::run_values::Marked;
use super::server_calls::{SILENCE_MAX, Written, mark, stop};
use super::sweeps::Sweeps;
use super::{Task, cancelled, failed};

/// Time between the first two queries of a pod's state. It grows to [`LOOK_EVERY_MAX`].
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Longest time between two queries.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(5);

/// How long a pod may wait for a node or an image. The work of init containers does not count.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// How long Kubernetes works on a request whose answer is missing, by its default settings.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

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
                        self.discard(namespace, name).await;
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

    /// Deletes a pod whose end nobody waits for. Retries while there is no answer.
    async fn discard(&self, namespace: &str, pod: &str) {
        let begin = Instant::now();
        loop {
            match self.kube.ask(Method::DELETE, &place(namespace, pod), None).await {
                Ok(_) | Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => return,
                Err(error) if error.is_passing() && begin.elapsed() < SILENCE_MAX => {
                    tracing::debug!(pod, %error, "no answer from Kubernetes");
                    sleep(PAUSE).await;
                }
                Err(error) => return tracing::warn!(pod, %error, "cannot delete a pod"),
            }
        }
    }
}

/// Repeats the creation of an object while it may succeed later. Returns the object, or `None` if
/// the answer was lost. Its name keeps it from being created twice.
async fn create<F>(once: impl Fn() -> F) -> Result<Option<Value>, KubeError>
where
    F: Future<Output = Result<Option<Value>, KubeError>>,
{
    let mut attempt = 1;
    loop {
        match once().await {
            Err(error) if error.is_passing() && attempt < STARTS_MAX => sleep(LOOK_EVERY).await,
            created => return created,
        }
        attempt += 1;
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
    mut killed: oneshot::Receiver<String>,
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
    let namespace = match settings.namespace.clone().map_or_else(|| pods.kube.namespace(), Ok) {
        Ok(namespace) => namespace,
        Err(error) => return written.end(Err(error.to_string())),
    };
    // Two clusters may use the same execution IDs, and share a namespace.
    let name = format!("cronclave-{}-{:08x}", task.spec.execution, rand::random::<u32>());
    let ending = &task.ending;
    let grace = ending.stop_secs_max().map(|max| lifetime::fit_grace(&mut settings.pod, max));
    let run = Run { grace, ..Run::new(pods, namespace, name, ending) };
    let started = tokio::select! {
        biased;
        reason = cancelled(&mut killed) => Err(reason),
        started = run.start(notes, &mut settings, &marked, &task) => started,
    };
    let may_exist = run.appears_until().is_some();
    let result = match started {
        Ok(()) => {
            let followed = run.to_its_end(&containers, on_start, &written);
            let stop = stop(settings.timeout.clone(), killed);
            run.supervise(ending, &containers, followed, stop, &written).await
        }
        Err(reason) if may_exist => ending.explain(&run.delete(ending).await, failed(reason)),
        Err(reason) => failed(reason),
    };
    written.close(result)
}

/// The pod of an execution.
struct Run<'a> {
    pods: &'a Pods,
    namespace: String,
    name: String,
    /// Whether only the proof of its end can close the execution.
    needs_proof: bool,
    /// Its grace period in seconds, if a lease has set it.
    grace: Option<u64>,
    /// The time until which a request may create the pod; `None` if none can have done so.
    appears_until: std::sync::Mutex<Option<Instant>>,
    observed: std::sync::Mutex<Observed>,
    /// Whether the output has the log of an init container.
    shows_blocker: AtomicBool,
}

/// A request to create a pod. If it is dropped with its content, the pod may still appear.
struct Unanswered<'a>(Option<&'a std::sync::Mutex<Option<Instant>>>);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(Ok(mut until)) = self.0.map(std::sync::Mutex::lock) {
            *until = Some(Instant::now() + REQUEST_TIME_MAX);
        }
    }
}

impl<'a> Run<'a> {
    fn new(pods: &'a Pods, namespace: String, name: String, ending: &Ending) -> Self {
        let (grace, appears_until, observed, shows_blocker) = Default::default();
        let needs_proof = ending.needs_proof;
        Self { pods, namespace, name, needs_proof, grace, appears_until, observed, shows_blocker }
    }

    /// Waits until the pod is `followed` to its end, or `stop` returns a reason. Then deletes it.
    async fn supervise(
        &self,
        ending: &Ending,
        containers: &[String],
        followed: impl Future<Output = Result<RunResult, String>>,
        stop: impl Future<Output = String>,
        written: &Written<'_>,
    ) -> RunResult {
        let (mut followed, stop_time) = (pin!(followed), self.stop_time());
        let (result, is_stopped) = tokio::select! {
            biased;
            result = &mut followed => (result.unwrap_or_else(failed), false),
            reason = stop => (failed(reason), true),
            reason = ending.lease_runs_out(stop_time) => (failed(reason), true),
        };
        // The log goes with the pod, but a lease leaves no time to read it first.
        if !(is_stopped && self.needs_proof) {
            self.show_blocker(written).await;
        }
        let has_ended = containers.iter().all(|it| self.observed().has_ended(it));
        if has_ended && !is_stopped && !self.needs_proof {
            // Like a command without a lease, it does not wait for what runs in the background.
            self.pods.discard(&self.namespace, &self.name).await;
            return result;
        }
        let reading = async {
            if is_stopped {
                self.show_blocker(written).await;
                // The reason of the end replaces its result.
                let _ = followed.await;
            }
        };
        let ended = end_reading(self.delete(ending), reading, LOOK_EVERY_MAX + LAST_LINES).await;
        ending.explain(&ended, result)
    }

    async fn start(
        &self,
        notes: &Notes,
        settings: &mut PodSettings,
        marked: &Marked<'_>,
        task: &Task,
    ) -> Result<(), String> {
        let Self { pods, namespace, name, .. } = self;
        pods.sweep(namespace).await.map_err(|error| format!("cannot create the pod: {error}"))?;
        let (spec, execution) = (&task.spec, task.spec.execution.to_string());
        let secret = self.fill(settings, marked, task).await?;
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
        notes.note_remote(&task.ending, thing).await?;
        task.ending.check_lease()?;
        let pod = &settings.pod;
        let created = create(|| self.create_pod(pod)).await;
        let created = created.map_err(|error| format!("cannot create the pod: {error}"))?;
        // Admission may have changed the pod, for example by a sidecar.
        self.observed().update(created.as_ref().unwrap_or(pod).clone(), Instant::now());
        let Some(secret) = secret else { return Ok(()) };
        let created = self.create_secret(secret, created).await;
        created.map_err(|error| format!("cannot create the Secret of the pod: {error}"))
    }

    async fn create_pod(&self, pod: &Value) -> Result<Option<Value>, KubeError> {
        // The client repeats a throttled request, so the time counts from the end of the call.
        let mut unanswered = Unanswered(Some(&self.appears_until));
        let created = self.pods.kube.create(&place(&self.namespace, ""), pod).await;
        let may_exist = match &created {
            Err(
                KubeError::Silent(_)
                | KubeError::Refused { status: StatusCode::GATEWAY_TIMEOUT, .. },
            ) => {
                return created;
            }
            Err(error) => error.is_passing(),
            Ok(_) => true,
        };
        unanswered.0 = None;
        if may_exist {
            self.appears_until().get_or_insert_with(Instant::now);
        }
        created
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
            let path = format!("{}?dryRun=All", self.secrets_path());
            match create(|| self.pods.kube.create(&path, secret)).await {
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
        let path = self.secrets_path();
        create(|| self.pods.kube.create(&path, &secret)).await.map(drop)
    }

    fn secrets_path(&self) -> String {
        format!("/api/v1/namespaces/{}/secrets", escape(&self.namespace))
    }

    async fn get(&self) -> Result<Value, KubeError> {
        self.pods.kube.ask(Method::GET, &place(&self.namespace, &self.name), None).await
    }

    fn appears_until(&self) -> MutexGuard<'_, Option<Instant>> {
        self.appears_until.lock().expect("no holder of this lock panics")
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
        while let Err(error) = self.refresh().await {
            if error.is_passing() {
                // The pod keeps running, and its state can be queried again later.
                tracing::debug!(pod = self.name, %error, "cannot get the state of a pod");
                return Ok(None);
            }
            // A permission may be missing only while a role is replaced.
            if begin.elapsed() >= SILENCE_MAX {
                return Err(format!("cannot get the state of the pod: {error}"));
            }
            sleep(LOOK_EVERY_MAX).await;
        }
        Ok(Some(self.observed().stand(container, Instant::now())))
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
}
