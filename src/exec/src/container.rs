//! The executor `docker`: a container on this machine ([`carry_out`]).
//!
//! A container is removed when its execution ends. Containers that a killed agent has left behind
//! are ended and removed when it starts again.
//!
//! The container engine can be restarted while a container runs, and the container keeps running if
//! the engine is set up for that (`live-restore`). So a broken connection says nothing about the
//! container, and the engine is asked again until it answers. The output continues where it was
//! interrupted.
//!
//! An output that is followed can be incomplete when its container ends: Docker drops a last line
//! without a line break, and Podman drops any of the lines that it has not sent yet. So the rest is
//! read from the stored output.

use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use cronclave_jobs::executors::{ContainerSettings, Pull};
use cronclave_jobs::model::execution::RunResult;
use cronclave_net::outbound::{CONNECT_TIMEOUT, describe_error};
use cronclave_scheduler::dispatch::agent::lost;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep, timeout};

pub use self::engine::Engine;
use self::engine::{Frames, PAUSE, Refusal};
use self::stopping::Stopping;
use super::environment::variables;
use super::execution_notes::{Notes, Workload};
use super::outputs::Outputs;
use super::remote_work::end_reading;
use super::server_calls::{SILENCE_MAX, Written, exited, filled, stop};
use super::{Task, failed};

mod engine;
mod stopping;

/// How long the engine may take to create a container that has to end, or to send its last output.
const END_TIMEOUT: Duration = Duration::from_secs(15);

/// How long to wait for the end of a container before its output is requested again.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Longest line that a registry may send while an image is pulled.
const LINE_LEN_MAX: usize = 1 << 20;

/// An execution and its container.
struct Run<'a> {
    engine: &'a Engine,
    settings: ContainerSettings,
    task: &'a Task,
    written: &'a Written<'a>,
    /// The name of the container.
    name: String,
    /// Set as soon as the container may run.
    is_begun: AtomicBool,
    /// Set when the container has to end, so that its start is not tried again.
    is_stopped: AtomicBool,
    /// Held while the engine creates or starts the container. A stop or a removal in that time
    /// would have no effect.
    starting: Mutex<()>,
}

/// Runs a container to its end, or until `killed`. `on_start` runs as soon as the container has
/// started.
pub(super) async fn carry_out(
    engine: &Engine,
    outputs: &Arc<Outputs>,
    notes: &Notes,
    task: Task,
    on_start: impl Future<Output = ()>,
    killed: oneshot::Receiver<String>,
) -> RunResult {
    let (mut settings, marked) = match filled(&task, ContainerSettings::parse) {
        Ok(parsed) => parsed,
        Err(reason) => return failed(reason),
    };
    marked.insert_command(&mut settings.command, &mut settings.environment);
    let limit = settings.timeout.clone();
    let written = Written::begin(outputs, &task);
    let run = Run {
        engine,
        settings,
        task: &task,
        written: &written,
        // Agents of two clusters may share an engine, and use the same execution IDs.
        name: format!("cronclave-{}-{:08x}", task.spec.execution, rand::random::<u32>()),
        is_begun: AtomicBool::new(false),
        is_stopped: AtomicBool::new(false),
        starting: Mutex::new(()),
    };
    let result = match notes.note_remote(&task.ending, Workload::Container(run.name.clone())).await
    {
        Ok(()) => run.supervise(on_start, stop(limit, killed)).await,
        Err(reason) => return written.end(Err(reason)),
    };
    engine.discard(&run.name).await;
    written.close(result)
}

/// Progress of reading an output, and the last sign of the engine.
struct Reading {
    /// Number of bytes that were read.
    taken: u64,
    /// When the engine answered last.
    heard: Instant,
    /// Whether the output was left before its end, so that any amount of it may be unread.
    is_behind: bool,
}

impl Run<'_> {
    /// Runs the container to its end, or ends it when `stop` returns a reason.
    async fn supervise(
        &self,
        on_start: impl Future<Output = ()>,
        stop: impl Future<Output = String>,
    ) -> RunResult {
        let mut followed = pin!(self.to_its_end(on_start));
        let (result, mut is_followed) = tokio::select! {
            biased;
            result = &mut followed => match result {
                Ok(result) => return result,
                Err(result) => (result, false),
            },
            reason = stop => (failed(reason), true),
        };
        self.is_stopped.store(true, Ordering::Relaxed);
        if is_followed && !self.is_begun.load(Ordering::Relaxed) {
            // A container that is being created is awaited, so that it can be removed.
            is_followed = tokio::select! {
                biased;
                _ = timeout(END_TIMEOUT, self.starting.lock()) => true,
                _ = &mut followed => false,
            };
        }
        if !self.is_begun.load(Ordering::Relaxed) {
            return result;
        }
        let mut container = Stopping::new(self.engine, &self.name, &self.starting);
        let reading = async {
            if is_followed {
                // The reason of the end replaces its result.
                let _ = followed.await;
            }
        };
        let ending = &self.task.ending;
        let ended = end_reading(ending.end(&mut container), reading, END_TIMEOUT).await;
        ending.explain(&ended, result)
    }

    /// Returns the result of the container, or as an error one that does not prove its end.
    async fn to_its_end(&self, on_start: impl Future<Output = ()>) -> Result<RunResult, RunResult> {
        self.prepare().await.map_err(failed)?;
        self.start().await?;
        tokio::join!(on_start, self.follow()).1
    }

    async fn prepare(&self) -> Result<(), String> {
        if self.settings.pull == Pull::Always {
            self.pull().await?;
        }
        let mut created = self.create().await;
        if self.settings.pull == Pull::Missing
            && created.as_ref().is_err_and(|it| it.status == Some(StatusCode::NOT_FOUND))
        {
            self.pull().await?;
            created = self.create().await;
        }
        created.map_err(|refusal| format!("cannot create the container: {refusal}"))
    }

    async fn start(&self) -> Result<(), RunResult> {
        let _starting = self.starting.lock().await;
        let (begin, path) = (Instant::now(), format!("/containers/{}/start", self.name));
        while !self.is_stopped.load(Ordering::Relaxed) {
            self.task.ending.check_lease().map_err(failed)?;
            self.is_begun.store(true, Ordering::Relaxed);
            // The container may start although the call fails. Repeated calls start it only once.
            let Err(refusal) = self.engine.post(&path, None).await else { return Ok(()) };
            let reason = format!("cannot start the container: {refusal}");
            if refusal.status.is_some() {
                return Err(failed(reason));
            }
            if begin.elapsed() > SILENCE_MAX {
                return Err(lost(&reason));
            }
            sleep(PAUSE).await;
        }
        Err(failed("it had to end before its start".to_owned()))
    }

    /// Waits for the end of the container, and copies its output.
    async fn follow(&self) -> Result<RunResult, RunResult> {
        let Self { engine, name, .. } = self;
        let wait = format!("/containers/{name}/wait");
        let mut reading = Reading { taken: 0, heard: Instant::now(), is_behind: false };
        let (mut has_logged, needs_proof) = (false, self.task.ending.needs_proof);
        loop {
            let copied = self.read(&mut reading, true).await;
            if let Err(refusal) = &copied
                && !std::mem::replace(&mut has_logged, true)
            {
                tracing::warn!(
                    container = name,
                    %refusal,
                    "the output of a container was interrupted"
                );
            }
            // Without an engine, there is nothing to wait for.
            if !matches!(&copied, Err(Refusal { status: None, .. })) {
                // The query below shows whether the container has ended.
                let _ = timeout(WAIT_MAX, engine.post(&wait, None)).await;
            }
            match engine.look(name).await {
                Ok(found) => {
                    reading.heard = Instant::now();
                    if let Some(result) = result(&found["State"]) {
                        let limit = if reading.is_behind { SILENCE_MAX } else { END_TIMEOUT };
                        if timeout(limit, self.read(&mut reading, false)).await.is_err() {
                            self.written.push(b"\n[output may be missing: slow engine]\n").await;
                        }
                        return Ok(result);
                    }
                }
                Err(refusal) if refusal.status == Some(StatusCode::NOT_FOUND) => {
                    return Ok(failed("the container was removed before it had ended".to_owned()));
                }
                // A run with a lease could not be closed anyway, so it waits for its result.
                Err(refusal) if !needs_proof && reading.heard.elapsed() > SILENCE_MAX => {
                    return Err(lost(&format!(
                        "the result of the container is unknown: {refusal}"
                    )));
                }
                Err(refusal) => tracing::debug!(
                    container = name,
                    %refusal,
                    "no answer from Docker"
                ),
            }
            sleep(PAUSE).await;
        }
    }

    async fn create(&self) -> Result<(), Refusal> {
        let (spec, settings) = (&self.task.spec, &self.settings);
        let own = settings.environment.iter().map(|(key, value)| format!("{key}={value}"));
        let ours = variables(spec).into_iter().map(|(key, value)| format!("{key}={value}"));
        let (job, execution) = (spec.job.to_string(), spec.execution.to_string());
        let about =
            [("io.cronclave.job", job.as_str()), ("io.cronclave.execution", execution.as_str())];
        let labels: BTreeMap<&str, &str> = self.engine.labels().into_iter().chain(about).collect();
        let body = json!({
            "Image": settings.image,
            "Cmd": (!settings.command.is_empty()).then_some(&settings.command),
            "Env": own.chain(ours).collect::<Vec<_>>(),
            "User": settings.user.as_deref().unwrap_or_default(),
            "Labels": labels,
            "HostConfig": {
                "Binds": settings.volumes,
                "NetworkMode": settings.network.as_deref().unwrap_or_default(),
                "Memory": settings.memory_max.unwrap_or(0),
                // The same value for both disables swap.
                "MemorySwap": settings.memory_max.unwrap_or(0),
                "NanoCpus": u64::from(settings.processors_max.unwrap_or(0)) * 1_000_000,
            },
        });
        let path = format!("/containers/create?name={}", self.name);
        let _starting = self.starting.lock().await;
        self.engine.post(&path, Some(&body)).await.map(drop)
    }

    /// Lets the engine pull the image.
    async fn pull(&self) -> Result<(), String> {
        let image = &self.settings.image;
        let name = image.rsplit('/').next().unwrap_or_default();
        // Without a tag, the engine would pull all tags.
        let tag = if name.contains([':', '@']) { "" } else { "latest" };
        let request = self.engine.request(Method::POST, "/images/create")?;
        let mut request = request.query(&[("fromImage", image.as_str()), ("tag", tag)]);
        if let Some((name, password)) = &self.settings.login {
            let login = json!({
                "username": name, "password": password, "serveraddress": registry(image),
            });
            request = request.header("X-Registry-Auth", URL_SAFE.encode(login.to_string()));
        }
        let fail = |text: &dyn std::fmt::Display| format!("cannot pull the image {image}: {text}");
        let mut progress = Refusal::or(request).await.map_err(|refusal| fail(&refusal))?;
        let mut held = Vec::new();
        while let Some(bytes) = progress.chunk().await.map_err(|error| fail(&error))? {
            for part in bytes.split_inclusive(|byte| *byte == b'\n') {
                held.extend_from_slice(part);
                if part.ends_with(b"\n") || held.len() > LINE_LEN_MAX {
                    check_progress(&held).map_err(|text| fail(&text))?;
                    held.clear();
                }
            }
        }
        check_progress(&held).map_err(|text| fail(&text))
    }

    /// Copies the output of the container after the part that was already read. With `follow`, it
    /// continues until the container ends.
    async fn read(&self, reading: &mut Reading, follow: bool) -> Result<(), Refusal> {
        let name = &self.name;
        let path = format!("/containers/{name}/logs?follow={follow}&stdout=true&stderr=true");
        let asked = Instant::now();
        let output = Refusal::or(self.engine.request(Method::GET, &path)?).await;
        // Some engines answer only after the first line. One that takes longer than a connection
        // attempt is there.
        if output.is_ok() || asked.elapsed() > CONNECT_TIMEOUT {
            reading.heard = Instant::now();
        }
        let mut output = output?;
        // Podman begins to drop lines a quarter of a second after the end of the container.
        let drops_lines = follow && output.headers().contains_key("libpod-api-version");
        let wait = format!("/containers/{name}/wait");
        let mut ended = pin!(async {
            if !drops_lines || self.engine.post(&wait, None).await.is_err() {
                pending::<()>().await;
            }
        });
        let (mut frames, mut known) = (Frames::default(), reading.taken);
        loop {
            let chunk = tokio::select! {
                biased;
                () = &mut ended => {
                    reading.is_behind = true;
                    Ok(None)
                }
                chunk = output.chunk() => chunk,
            };
            // The engine was reachable up to this moment, however long the container wrote nothing.
            reading.heard = Instant::now();
            let Some(bytes) = chunk.map_err(describe_error)? else { return Ok(()) };
            let mut rest = &bytes[..];
            while let Some(written) = frames.next(&mut rest) {
                let len = written.len() as u64;
                let old = known.min(len);
                known -= old;
                reading.taken += len - old;
                let new = usize::try_from(old).map_or(&[][..], |old| &written[old..]);
                if !new.is_empty() {
                    self.written.push(new).await;
                }
            }
        }
    }
}

/// Whether a container has not been started. Podman has three names for that.
fn is_unstarted(state: &Value) -> bool {
    matches!(state["Status"].as_str(), Some("created" | "configured" | "initialized"))
}

/// Returns the result of a container, or `None` until it has ended.
fn result(state: &Value) -> Option<RunResult> {
    // Podman does not call a container running during its grace period.
    let going = ["running", "paused", "restarting", "stopping", "unknown"];
    let is_going = state["Status"].as_str().is_some_and(|status| going.contains(&status));
    if state["Running"] == true || is_going || is_unstarted(state) {
        return None;
    }
    let code = state["ExitCode"].as_i64().and_then(|code| i32::try_from(code).ok());
    // The system may have killed another process in the container than its main process.
    let had_no_memory = state["OOMKilled"] == true && code != Some(0);
    Some(match code {
        _ if had_no_memory => {
            let result = failed("the container ran out of memory".to_owned());
            RunResult { exit_code: code, ..result }
        }
        Some(code) => exited(code, ""),
        None => failed("Docker reports no exit code".to_owned()),
    })
}

/// Checks a progress line of a pull for an error. The engine answers with success before it knows
/// the result.
fn check_progress(line: &[u8]) -> Result<(), String> {
    let line = serde_json::from_slice::<Value>(line).unwrap_or_default();
    line["error"].as_str().map_or(Ok(()), |error| Err(error.to_owned()))
}

/// Returns the registry of an image: the first part of its name, if that is a host.
fn registry(image: &str) -> &str {
    let host = image.split_once('/').map(|(host, _)| host);
    let host = host.filter(|host| host.contains(['.', ':']) || *host == "localhost");
    host.unwrap_or("https://index.docker.io/v1/")
}
