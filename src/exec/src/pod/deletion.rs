//! A pod as [`Work`] that is ended: [`Deletion`].
//!
//! Kubernetes has no call that kills a pod. A deletion with a grace period of 0 only removes the
//! object, and with it all evidence. A kubelet also ignores a second, shorter period. So a pod is
//! deleted once, with at least a second, and its kubelet has to report that it has stopped.
//!
//! The kubelet removes the object right after that report, mostly between two queries. For a pod
//! with a lease, a watch from an earlier version then shows its last state.

use std::time::Duration;

use cronclave_net::outbound::describe_error;
use cronclave_net::url::escape;
use cronclave_providers::kube::KubeError;
use reqwest::{Method, StatusCode};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::status::{Presence, STOP_TIMEOUT};
use super::{LOOK_EVERY, Pods, Run, lifetime, place};
use crate::ending::{Ended, Ending, Sighting, Work};
use crate::server_calls::ANSWER_TIMEOUT;

/// Age from which the version for a watch is replaced. Kubernetes keeps changes for 75 seconds.
const VERSION_AGE_MAX: Duration = Duration::from_secs(30);

/// Seconds for which a watch waits for the removal of a pod, since its cache may be behind.
const WATCH_SECS: u64 = 5;

/// Longest event of a watch. Kubernetes stores no object that is half as large.
const EVENT_LEN_MAX: usize = 4 << 20;

impl Pods {
    /// Ends a pod that is no longer supervised. Also returns the number of pods that were found:
    /// one or none.
    pub(crate) async fn end(&self, ending: &Ending, namespace: &str, name: &str) -> (usize, Ended) {
        let run = Run::new(self, namespace.to_owned(), name.to_owned(), ending);
        // This shows its grace period. If it fails, the default counts.
        let _ = in_time(run.refresh()).await;
        let ended = run.delete(ending).await;
        let count = usize::from(run.observed().is_seen());
        (count, ended)
    }
}

impl Run<'_> {
    /// Deletes the pod, and waits until it has stopped.
    pub(super) async fn delete(&self, ending: &Ending) -> Ended {
        let mut deletion = Deletion { run: self, is_accepted: false, unproven: None };
        let ended = ending.killed_after(self.stop_time()).end(&mut deletion).await;
        if ended.is_gone() && !deletion.is_accepted {
            self.pods.discard(&self.namespace, &self.name).await;
        }
        deletion.unproven.map_or(ended, Ended::Unconfirmed)
    }

    /// Returns how long the pod can run after its deletion.
    pub(super) fn stop_time(&self) -> Duration {
        lifetime::stop_time(self.observed().pod(), self.grace)
    }

    /// Queries the state of the pod.
    pub(super) async fn refresh(&self) -> Result<(), KubeError> {
        match self.get().await {
            Ok(pod) => {
                self.observed().update(pod, Instant::now());
                self.renew_version().await;
            }
            Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => {
                let version = self.observed().version().map(|(version, _)| version.to_owned());
                let last = match version {
                    Some(version) if self.needs_proof => self.last_state(&version).await?,
                    Some(_) | None => None,
                };
                if !self.may_appear() {
                    self.observed().remove(last, Instant::now());
                }
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Whether a request whose answer is missing can still create the pod.
    fn may_appear(&self) -> bool {
        let until = *self.appears_until();
        until.is_some_and(|until| Instant::now() < until) && !self.observed().is_seen()
    }

    fn selected(&self) -> String {
        let selector = escape(&format!("metadata.name={}", self.name));
        format!("{}?fieldSelector={selector}", place(&self.namespace, ""))
    }

    /// Gets a recent version of the cluster in which the pod exists. Its own may be hours old.
    async fn renew_version(&self) {
        let is_old = self.observed().version().is_some_and(|it| it.1.elapsed() > VERSION_AGE_MAX);
        if self.needs_proof
            && is_old
            && let Ok(list) = self.pods.kube.ask(Method::GET, &self.selected(), None).await
            && list["items"][0].is_object()
        {
            self.observed().set_version(&list, Instant::now());
        }
    }

    /// Returns the pod as it was removed after `version`, or `None` if Kubernetes does not show it.
    async fn last_state(&self, version: &str) -> Result<Option<Value>, KubeError> {
        let (pods, version) = (self.selected(), escape(version));
        let path = format!("{pods}&watch=1&resourceVersion={version}&timeoutSeconds={WATCH_SECS}");
        let read = async {
            let mut events = self.pods.kube.send(Method::GET, &path, None).await?;
            let (mut line, broken) = (Vec::new(), |it| KubeError::Silent(describe_error(it)));
            while let Some(bytes) = events.chunk().await.map_err(broken)? {
                for part in bytes.split_inclusive(|byte| *byte == b'\n') {
                    line.extend_from_slice(part);
                    if part.ends_with(b"\n") || line.len() > EVENT_LEN_MAX {
                        let mut event = serde_json::from_slice::<Value>(&line).unwrap_or_default();
                        if event["type"] == "DELETED" {
                            return Ok(Some(event["object"].take()));
                        }
                        line.clear();
                    }
                }
            }
            Ok(None)
        };
        match in_time(read).await {
            Err(error) if !error.is_passing() => {
                tracing::warn!(%error, "cannot see how a pod has ended: allow to watch pods");
                Ok(None)
            }
            last => last,
        }
    }
}

/// Limits a call, which its client would repeat for minutes while Kubernetes throttles it.
async fn in_time<T>(call: impl Future<Output = Result<T, KubeError>>) -> Result<T, KubeError> {
    let late = |_| KubeError::Silent("timeout".to_owned());
    timeout(ANSWER_TIMEOUT, call).await.map_err(late)?
}

/// A pod that has to end.
struct Deletion<'a> {
    run: &'a Run<'a>,
    /// Whether Kubernetes has accepted the deletion, or does not have the pod.
    is_accepted: bool,
    /// The name of a pod without a lease whose end can never be proven, so that waiting is useless.
    unproven: Option<String>,
}

impl Work for Deletion<'_> {
    const PAUSE_MIN: Duration = LOOK_EVERY;
    const KILL_TIME: Duration = STOP_TIMEOUT;

    async fn ask(&mut self, _grace: Duration) {
        self.kill().await;
    }

    async fn kill(&mut self) {
        if self.is_accepted {
            return;
        }
        let Run { pods, namespace, name, grace, .. } = self.run;
        let query = grace.or_else(|| lifetime::unforced_grace(self.run.observed().pod()));
        let query = query.map(|secs| format!("?gracePeriodSeconds={secs}")).unwrap_or_default();
        let path = place(namespace, name) + &query;
        match in_time(pods.kube.ask(Method::DELETE, &path, None)).await {
            Ok(pod) => {
                self.is_accepted = true;
                if pod["kind"] == "Pod" {
                    self.run.observed().update(pod, Instant::now());
                }
            }
            Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => {
                self.is_accepted = !self.run.may_appear();
            }
            Err(error) => tracing::debug!(pod = name, %error, "cannot delete a pod yet"),
        }
    }

    async fn look(&mut self) -> Sighting {
        let run = self.run;
        if run.observed().presence(Instant::now()) == Presence::Stopped {
            return Sighting::Gone;
        }
        // A deletion that has failed must not wait for the end of the grace period.
        self.kill().await;
        let name = format!("pod {}/{}", run.namespace, run.name);
        if let Err(error) = in_time(run.refresh()).await {
            return Sighting::Unknown(format!("{name} ({error})"));
        }
        if run.may_appear() {
            return Sighting::Unknown(format!("{name} (it may still be created)"));
        }
        let (presence, is_seen) = {
            let observed = run.observed();
            (observed.presence(Instant::now()), observed.is_seen())
        };
        match presence {
            Presence::Stopped => Sighting::Gone,
            Presence::Exists if self.is_accepted => Sighting::Alive(name),
            Presence::Exists => Sighting::Alive(format!("{name} (it cannot be deleted)")),
            Presence::Overdue => Sighting::Unknown(format!("{name} (its kubelet is silent)")),
            // If it was deleted by force, its kubelet is still stopping it.
            Presence::Missing(at)
                if run.needs_proof && is_seen && at.elapsed() < run.stop_time() =>
            {
                Sighting::Unknown(name)
            }
            Presence::Missing(_) => Sighting::Gone,
            Presence::Forced => {
                let name = format!("{name} (deleted by force)");
                if run.needs_proof {
                    return Sighting::Unknown(name);
                }
                self.unproven = Some(name);
                Sighting::Gone
            }
        }
    }
}
