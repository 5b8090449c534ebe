//! Judges a pod by the states that Kubernetes has shown of it: [`Observed`].
//!
//! As for a Kubernetes Job, the exit code 0 is not enough: many programs end with it on SIGTERM. A
//! pod has also failed if it was deleted before its end, or if its node has stopped it.

use std::time::Duration;

use chrono::{DateTime, FixedOffset};
use cronclave_jobs::model::execution::RunResult;
use serde_json::Value;
use tokio::time::Instant;

use crate::failed;
use crate::server_calls::exited;

/// How long Kubernetes may take to stop a pod in addition to its grace period.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the last phase of a pod is awaited after all its containers have ended. The kubelet
/// reports an eviction only together with that phase.
const PHASE_TIMEOUT: Duration = Duration::from_secs(10);

/// State of an execution's container.
#[derive(Debug, PartialEq)]
pub(super) enum Stand {
    /// The container has not started, for this reason.
    Waits(String),
    /// An init container is at work.
    Initializes,
    Runs,
    Ended(RunResult),
    /// The pod has ended, and the container has no log to read.
    Aborted(RunResult),
}

/// The evidence on whether anything of a pod runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    /// The pod may run or start.
    Exists,
    /// The pod should have ended, but its kubelet has not reported that.
    Overdue,
    /// Its kubelet has reported the end of all containers, or it never had one.
    Stopped,
    /// The pod was removed without such a report.
    Forced,
    /// The pod was removed in an unknown state. It has been deleted since this time at the latest.
    Missing(Instant),
}

/// What is known about a pod.
#[derive(Debug, Default)]
pub(super) struct Observed {
    /// The pod as it was shown last.
    pod: Value,
    /// The evidence at the removal of the pod.
    removed: Option<Presence>,
    /// A recent version of the cluster in which the pod exists, and when it was learned.
    version: Option<(String, Instant)>,
    /// When the pod was first seen to be deleted before its end, and its grace period.
    deleted: Option<(Instant, Duration)>,
    /// Time of the first status in which all containers had ended.
    ended_at: Option<Instant>,
}

impl Observed {
    /// Takes the pod as Kubernetes shows it.
    pub(super) fn update(&mut self, pod: Value, now: Instant) {
        if self.removed.is_some() || (has_last_phase(&self.pod) && has_stopped(&self.pod)) {
            return;
        }
        if pod["metadata"]["resourceVersion"] != self.pod["metadata"]["resourceVersion"] {
            self.set_version(&pod, now);
        }
        self.deleted = self.deleted.or_else(|| Some((now, deleted_early(&pod)?)));
        if containers(&pod).next().is_some() && containers(&pod).all(|it| code(it).is_some()) {
            self.ended_at.get_or_insert(now);
        }
        self.pod = pod;
    }

    /// Notes that the pod no longer exists. `last` is its state at the removal, if that is known.
    pub(super) fn remove(&mut self, last: Option<Value>, now: Instant) {
        let (has_last, had_node) = (last.is_some(), last.as_ref().is_none_or(has_node));
        last.into_iter().for_each(|pod| self.update(pod, now));
        let presence = match self.presence(now) {
            Presence::Exists | Presence::Overdue if !had_node => Presence::Stopped,
            Presence::Exists if !has_last => Presence::Missing(self.deleted.map_or(now, |it| it.0)),
            Presence::Exists | Presence::Overdue => Presence::Forced,
            known @ (Presence::Stopped | Presence::Forced | Presence::Missing(_)) => known,
        };
        (self.removed, self.version) = (Some(presence), None);
    }

    pub(super) fn presence(&self, now: Instant) -> Presence {
        match self.removed {
            Some(presence) => presence,
            None if has_stopped(&self.pod) => Presence::Stopped,
            None if self.is_stuck(now) || has_last_phase(&self.pod) => Presence::Overdue,
            None => Presence::Exists,
        }
    }

    /// Returns the pod as it was shown last, which is null until it is seen.
    pub(super) fn pod(&self) -> &Value {
        &self.pod
    }

    pub(super) fn is_seen(&self) -> bool {
        !self.pod.is_null()
    }

    /// Returns the version from which a watch shows the removal, and when it was learned.
    pub(super) fn version(&self) -> Option<(&str, Instant)> {
        self.version.as_ref().map(|(version, at)| (version.as_str(), *at))
    }

    /// Takes the version of the pod, or of a list that has it.
    pub(super) fn set_version(&mut self, of: &Value, now: Instant) {
        self.version = of["metadata"]["resourceVersion"].as_str().map(|it| (it.to_owned(), now));
    }

    /// Whether a container has an exit code.
    pub(super) fn has_ended(&self, container: &str) -> bool {
        containers(&self.pod).any(|it| name(it) == container && code(it).is_some())
    }

    /// Whether the pod was deleted before its end.
    pub(super) fn is_deleted(&self) -> bool {
        self.deleted.is_some()
    }

    /// Whether a deleted pod should have ended by now, as when its node is unreachable.
    fn is_stuck(&self, now: Instant) -> bool {
        let is_late = self.deleted.is_some_and(|(at, grace)| now - at >= grace + STOP_TIMEOUT);
        is_late && self.removed.is_none() && !has_last_phase(&self.pod)
    }

    /// Returns the name of the init container that keeps the others from starting, if it has a log.
    pub(super) fn blocker(&self) -> Option<&str> {
        let pod = &self.pod;
        failed_init(pod).or_else(|| working_init(pod)).or_else(|| crashing(pod))?["name"].as_str()
    }

    /// Returns the state of a container.
    pub(super) fn stand(&self, container: &str, now: Instant) -> Stand {
        let (pod, cause) = (&self.pod, self.interruption());
        if let Some(init) = failed_init(pod) {
            let result = result_of(init);
            let reason = format!("init container {}: {}", name(init), result.reason);
            return Stand::Aborted(with_cause(RunResult { reason, ..result }, cause));
        }
        let own = all(&pod["status"]["containerStatuses"]).find(|it| it["name"] == container);
        let own = own.unwrap_or(&Value::Null);
        if code(own).is_some() {
            let awaits_phase =
                matches!(pod["status"]["phase"].as_str(), Some("Pending" | "Running"))
                    && self.ended_at.is_some_and(|at| now - at < PHASE_TIMEOUT);
            return match awaits_phase && cause.is_none() && self.removed.is_none() {
                true => Stand::Runs,
                false => Stand::Ended(with_cause(result_of(own), cause)),
            };
        }
        let is_running = own["state"]["running"].is_object();
        if self.removed.is_some() {
            Stand::Aborted(failed(cause.unwrap_or_else(|| "the pod was deleted".to_owned())))
        } else if self.is_stuck(now) || has_last_phase(pod) {
            let cause = cause.unwrap_or_else(|| format!("the pod has ended: {}", obstacle(pod)));
            Stand::Aborted(failed(cause))
        } else if is_running {
            Stand::Runs
        } else if working_init(pod).is_some() {
            Stand::Initializes
        } else {
            Stand::Waits(obstacle(pod))
        }
    }

    /// Returns why the pod was stopped from outside, if it was.
    fn interruption(&self) -> Option<String> {
        let status = &self.pod["status"];
        // The condition alone proves nothing: the eviction may have been given up.
        let disruption = all(&status["conditions"])
            .find(|it| it["type"] == "DisruptionTarget" && it["status"] == "True");
        let why = said(status).or_else(|| said(disruption?));
        if self.is_deleted() {
            let why = why.map(|why| format!(": {why}")).unwrap_or_default();
            Some(format!("the pod was deleted{why}"))
        } else if status["phase"] == "Failed"
            || disruption.is_some_and(|it| it["reason"] == "TerminationByKubelet")
        {
            Some(format!("Kubernetes has ended the pod: {}", why?))
        } else {
            None
        }
    }
}

/// Whether a pod has succeeded or failed.
pub(super) fn has_last_phase(pod: &Value) -> bool {
    matches!(pod["status"]["phase"].as_str(), Some("Failed" | "Succeeded"))
}

/// Whether the kubelet has reported that nothing of a pod runs, or can start.
fn has_stopped(pod: &Value) -> bool {
    let has_codes = pod["status"]["containerStatuses"].get(0).is_some()
        && containers(pod).all(|it| code(it).is_some());
    // The garbage collector sets the last phase of a pod whose node it has given up.
    let is_collected =
        all(&pod["status"]["conditions"]).any(|it| it["reason"] == "DeletionByPodGC");
    let runs = containers(pod).any(|it| it["state"]["running"].is_object());
    has_codes || (has_last_phase(pod) && !is_collected && !runs)
}

fn has_node(pod: &Value) -> bool {
    pod["spec"]["nodeName"].as_str().is_some_and(|it| !it.is_empty())
}

/// Returns the grace period of a pod that was deleted before its end. One that had ended gets none.
fn deleted_early(pod: &Value) -> Option<Duration> {
    let deleted = time(&pod["metadata"]["deletionTimestamp"])?;
    let grace = pod["metadata"]["deletionGracePeriodSeconds"].as_u64().unwrap_or_default();
    let mut ends = containers(pod).filter_map(|it| time(&it["state"]["terminated"]["finishedAt"]));
    let had_ended = grace == 0 && has_last_phase(pod) && ends.all(|end| end < deleted);
    (!had_ended).then_some(Duration::from_secs(grace))
}

/// Returns the result of a container that has ended.
fn result_of(container: &Value) -> RunResult {
    let ended = &container["state"]["terminated"];
    // `Completed` and `Error` say no more than the exit code.
    let reason = ended["reason"].as_str().filter(|it| !["Completed", "Error"].contains(it));
    let why: Vec<&str> = [reason, ended["message"].as_str()].into_iter().flatten().collect();
    exited(code(container).unwrap_or_default(), why.join(": ").trim_end())
}

/// Turns a result into a failure if the pod was stopped for `cause`.
fn with_cause(result: RunResult, cause: Option<String>) -> RunResult {
    let Some(cause) = cause else { return result };
    let own = if result.reason.is_empty() { "exit code 0" } else { &result.reason };
    let exit_code = result.exit_code.filter(|code| *code != 0);
    RunResult { exit_code, ..failed(format!("{cause} ({own})")) }
}

/// Returns the init containers that are sidecars, or the others. Sidecars run as long as the pod,
/// are restarted, and do not count for its result.
fn inits(pod: &Value, are_sidecars: bool) -> impl Iterator<Item = &Value> {
    all(&pod["status"]["initContainerStatuses"]).filter(move |status| {
        let mut declared = all(&pod["spec"]["initContainers"]);
        are_sidecars
            == declared.any(|it| it["name"] == status["name"] && it["restartPolicy"] == "Always")
    })
}

fn failed_init(pod: &Value) -> Option<&Value> {
    inits(pod, false).find(|it| code(it).is_some_and(|code| code != 0))
}

fn working_init(pod: &Value) -> Option<&Value> {
    inits(pod, false).find(|it| it["state"]["running"].is_object())
}

/// Returns a sidecar that has crashed, if the pod has not started yet.
fn crashing(pod: &Value) -> Option<&Value> {
    let is_pending = pod["status"]["phase"] == "Pending";
    inits(pod, true).find(|it| is_pending && it["lastState"]["terminated"].is_object())
}

/// Returns why a container has not started: the first reason that Kubernetes gives.
fn obstacle(pod: &Value) -> String {
    let mut conditions = all(&pod["status"]["conditions"]).filter(|it| it["status"] == "False");
    said(&pod["status"])
        .or_else(|| containers(pod).find_map(|it| said(&it["state"]["waiting"])))
        .or_else(|| conditions.find_map(said))
        .unwrap_or_else(|| "Kubernetes gives no reason".to_owned())
}

/// Returns the reason and the message in a status or a condition.
fn said(of: &Value) -> Option<String> {
    let texts = [&of["reason"], &of["message"]].into_iter().filter_map(Value::as_str);
    let text = texts.map(str::trim).collect::<Vec<_>>().join(": ");
    Some(text).filter(|text| !text.is_empty() && text != "PodInitializing")
}

fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    all(&pod["status"]["initContainerStatuses"]).chain(all(&pod["status"]["containerStatuses"]))
}

fn code(container: &Value) -> Option<i32> {
    container["state"]["terminated"]["exitCode"].as_i64()?.try_into().ok()
}

fn name(container: &Value) -> &str {
    container["name"].as_str().unwrap_or_default()
}

pub(super) fn time(text: &Value) -> Option<DateTime<FixedOffset>> {
    DateTime::parse_from_rfc3339(text.as_str()?).ok()
}

pub(super) fn all(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn container(name: &str, code: Option<i32>) -> Value {
        let ended = json!({ "exitCode": code, "finishedAt": "2026-01-01T00:00:05Z" });
        let state = code.map_or(json!({ "running": {} }), |_| json!({ "terminated": ended }));
        json!({ "name": name, "state": state })
    }

    fn pod(phase: &str, code: Option<i32>) -> Value {
        json!({ "status": { "phase": phase, "containerStatuses": [container("job", code)] } })
    }

    fn with(mut pod: Value, key: &str, value: impl Into<Value>) -> Value {
        pod["status"][key] = value.into();
        pod
    }

    fn deleted(mut pod: Value, second: u32, grace: u64) -> Value {
        let at = format!("2026-01-01T00:00:{second:02}Z");
        pod["metadata"] = json!({ "deletionTimestamp": at, "deletionGracePeriodSeconds": grace });
        pod
    }

    fn disrupted(pod: Value, reason: &str) -> Value {
        let condition = json!({ "type": "DisruptionTarget", "status": "True", "reason": reason });
        with(pod, "conditions", [condition])
    }

    /// Returns the first result for states that are a minute apart, or else the last state.
    fn judged(states: Vec<Value>) -> String {
        let (mut observed, mut now, mut text) =
            (Observed::default(), Instant::now(), String::new());
        for pod in states {
            if pod.is_object() {
                observed.update(pod, now)
            } else {
                observed.remove(None, now)
            }
            match observed.stand("job", now) {
                Stand::Ended(it) | Stand::Aborted(it) => {
                    return format!("{:?} {}", it.outcome, it.reason);
                }
                it @ (Stand::Waits(_) | Stand::Initializes | Stand::Runs) => {
                    text = format!("{it:?}")
                }
            }
            now += Duration::from_secs(60);
        }
        text
    }

    #[test]
    fn a_pod_that_was_stopped_has_failed_whatever_its_exit_code() {
        let (runs, done) = (|| pod("Running", None), || pod("Succeeded", Some(0)));
        let stopped = |reason| with(pod("Failed", Some(0)), "reason", reason);
        let preempted = |pod| disrupted(deleted(pod, 34, 30), "PreemptionByScheduler");
        let rejected = json!({ "status": { "phase": "Failed", "reason": "OutOfcpu" } });
        for (states, right) in [
            (vec![preempted(done())], "deleted: PreemptionByScheduler (exit code 0)"),
            (vec![preempted(runs()), Value::Null], "deleted: PreemptionByScheduler"),
            (vec![runs(), Value::Null], "the pod was deleted"),
            (vec![deleted(done(), 4, 0)], "the pod was deleted (exit code 0)"),
            // The clock of the node is behind.
            (vec![deleted(runs(), 39, 30), deleted(done(), 9, 0)], "deleted (exit code 0)"),
            (vec![deleted(runs(), 34, 30); 2], "the pod was deleted"),
            (vec![disrupted(pod("Failed", None), "DeletionByPodGC")], "DeletionByPodGC"),
            (vec![pod("Running", Some(0)), stopped("Evicted")], "Evicted (exit code 0)"),
            (vec![stopped("DeadlineExceeded")], "DeadlineExceeded (exit code 0)"),
            (vec![disrupted(done(), "TerminationByKubelet")], "TerminationByKubelet (exit code 0)"),
            (vec![rejected], "has ended the pod: OutOfcpu"),
        ] {
            let found = judged(states);
            assert!(found.starts_with("Failed") && found.ends_with(right), "{found} | {right}");
        }
    }

    #[test]
    fn only_the_report_of_a_kubelet_proves_the_end_of_a_pod() {
        let placed = |mut pod: Value| {
            pod["spec"]["nodeName"] = json!("a");
            pod
        };
        let (begin, later) = (Instant::now(), Instant::now() + Duration::from_secs(60));
        let (runs, killed) = (placed(pod("Running", None)), placed(pod("Failed", Some(137))));
        let (ending, waits) =
            (deleted(runs.clone(), 34, 30), with(Value::Null, "phase", "Pending"));
        let collected = disrupted(placed(with(Value::Null, "phase", "Failed")), "DeletionByPodGC");
        // The state, the evidence a minute later, the last state, and the evidence with that.
        for (first, before, last, after) in [
            (&runs, Presence::Exists, Some(&killed), Presence::Stopped),
            (&runs, Presence::Exists, Some(&runs), Presence::Forced),
            (&runs, Presence::Exists, None, Presence::Missing(later)),
            (&waits, Presence::Exists, Some(&waits), Presence::Stopped),
            (&ending, Presence::Overdue, Some(&killed), Presence::Stopped),
            (&ending, Presence::Overdue, None, Presence::Forced),
            (&collected, Presence::Overdue, Some(&collected), Presence::Forced),
            (&killed, Presence::Stopped, None, Presence::Stopped),
        ] {
            let mut observed = Observed::default();
            observed.update(first.clone(), begin);
            assert_eq!(observed.presence(later), before, "{first}");
            observed.remove(last.cloned(), later);
            assert_eq!(observed.presence(later), after, "{first} {last:?}");
        }
    }

    #[test]
    fn otherwise_the_end_of_one_container_counts() {
        let done = || pod("Succeeded", Some(0));
        let beside = |phase, code| {
            let both = [container("proxy", code), container("job", Some(0))];
            with(pod(phase, None), "containerStatuses", both)
        };
        let mut sidecar = with(done(), "initContainerStatuses", [container("proxy", Some(137))]);
        sidecar["spec"]["initContainers"] = json!([{ "name": "proxy", "restartPolicy": "Always" }]);
        for states in [
            vec![deleted(done(), 9, 0)],
            vec![disrupted(done(), "EvictionByEvictionAPI")],
            vec![pod("Running", Some(0)); 2],
            vec![pod("Running", Some(0)), Value::Null],
            vec![beside("Running", None)],
            vec![beside("Failed", Some(1))],
            vec![sidecar],
        ] {
            assert_eq!(judged(states.clone()), "Succeeded ", "{states:?}");
        }
        let mut killed = pod("Failed", Some(137));
        killed["status"]["containerStatuses"][0]["state"]["terminated"]["reason"] =
            json!("OOMKilled");
        assert_eq!(judged(vec![killed]), "Failed exit code 137: OOMKilled");
        assert_eq!(judged(vec![deleted(pod("Running", None), 34, 90); 2]), "Runs");
    }

    #[test]
    fn a_pod_that_does_not_begin_says_why() {
        let of = |key, entry: Value| judged(vec![with(Value::Null, key, [entry])]);
        let full = json!({ "status": "False", "reason": "Unschedulable", "message": "no node" });
        assert_eq!(of("conditions", full), r#"Waits("Unschedulable: no node")"#);
        let waiting =
            json!({ "name": "job", "state": { "waiting": { "reason": "ErrImagePull" } } });
        assert_eq!(of("containerStatuses", waiting), r#"Waits("ErrImagePull")"#);
        let broken = of("initContainerStatuses", container("a", Some(2)));
        assert_eq!(broken, "Failed init container a: exit code 2");
    }
}
