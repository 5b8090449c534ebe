//! The fields of a pod that limit its life: its grace period, its deadline and its owner.
//!
//! The last two end the pods of an agent that never returns. A pod has the timeout of its job as a
//! deadline, and belongs to the pod of its agent, so that Kubernetes ends it. An owner has to be in
//! the same namespace, and stays while its node is unreachable. So a pod also names the agent's pod
//! in an annotation, for the other agents.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use cronclave_providers::kube::OwnPod;
use serde_json::{Value, json};

use super::status::{all, has_last_phase, time};
use crate::grace::KILL_GRACE;

/// Annotation of a pod with the pod of its agent, as `NAMESPACE/NAME/UID`.
const AGENT_POD: &str = "cronclave/agent-pod";

/// Time by which the deadline of a pod follows the timeout, so that a live agent comes first.
const DEADLINE_MARGIN: Duration = Duration::from_secs(10);

/// Time after the grace period of its pod from which an agent counts as gone. It allows for clocks
/// that differ.
const GONE_AFTER: TimeDelta = TimeDelta::minutes(2);

/// The field of a pod's `spec` with its grace period.
const GRACE: &str = "terminationGracePeriodSeconds";

/// The grace period of a pod that sets none, in seconds.
const GRACE_SECS: u64 = 30;

/// Seconds between SIGTERM and SIGKILL that a kubelet gives each container in any case.
const SIGNAL_SECS_MIN: u64 = 2;

/// Returns the seconds by which a pod can outlast its grace period. A `preStop` hook, or the wait
/// of a sidecar for the other containers, can use up the period before the SIGTERM.
fn overtime(pod: &Value) -> u64 {
    let mut containers = all(&pod["spec"]["containers"]).chain(all(&pod["spec"]["initContainers"]));
    let is_late =
        |it: &Value| it["lifecycle"]["preStop"].is_object() || it["restartPolicy"] == "Always";
    if containers.any(is_late) { SIGNAL_SECS_MIN } else { 0 }
}

/// Returns how long a pod can run after its deletion, with the period `grace` or else its own.
pub(super) fn stop_time(pod: &Value, grace: Option<u64>) -> Duration {
    let grace = grace.or_else(|| pod["spec"][GRACE].as_u64()).unwrap_or(GRACE_SECS);
    Duration::from_secs(grace.max(1).saturating_add(overtime(pod)).max(SIGNAL_SECS_MIN))
}

/// Gives a pod with a lease a grace period with which it ends within `secs_max`, whoever deletes
/// it. Returns that period.
pub(super) fn fit_grace(pod: &mut Value, secs_max: u64) -> u64 {
    let wanted = pod["spec"][GRACE].as_u64().unwrap_or(KILL_GRACE.as_secs());
    let secs = wanted.min(secs_max.saturating_sub(overtime(pod))).max(1);
    pod["spec"][GRACE] = json!(secs);
    secs
}

/// Returns the grace period for the deletion of a pod whose own one would force that.
pub(super) fn unforced_grace(pod: &Value) -> Option<u64> {
    (pod["spec"][GRACE] == 0).then_some(1)
}

/// Gives a pod the deadline for a timeout, unless it has an earlier one.
pub(super) fn set_deadline(pod: &mut Value, timeout: Duration) {
    // The API accepts no more than 31 bits.
    let secs = timeout.saturating_add(DEADLINE_MARGIN).as_secs().min(u64::from(u32::MAX >> 1));
    let deadline = &mut pod["spec"]["activeDeadlineSeconds"];
    *deadline = json!(deadline.as_u64().map_or(secs, |own| own.min(secs)));
}

/// Ties a pod in `namespace` to the pod of its agent.
pub(super) fn set_agent(pod: &mut Value, namespace: &str, agent: &OwnPod) {
    let (metadata, OwnPod { name, uid, .. }) = (&mut pod["metadata"], agent);
    metadata["annotations"][AGENT_POD] = json!(format!("{}/{name}/{uid}", agent.namespace));
    if agent.namespace == namespace {
        let owners = all(&metadata["ownerReferences"]).cloned().chain([owner(name, uid)]);
        metadata["ownerReferences"] = owners.collect();
    }
}

/// Returns the reference to a pod as the owner of an object.
pub(super) fn owner(name: &str, uid: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid })
}

/// Returns namespace, name and UID of the pod of the agent that has started `pod`.
pub(super) fn agent_of(pod: &Value) -> Option<[&str; 3]> {
    let parts = pod["metadata"]["annotations"][AGENT_POD].as_str()?.split('/');
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().try_into().ok()
}

/// Whether the agent in the pod with this UID is gone. `found` is the pod that has its name.
pub(super) fn is_gone(uid: &str, found: &Value, now: DateTime<Utc>) -> bool {
    let end = time(&found["metadata"]["deletionTimestamp"]);
    found["metadata"]["uid"] != uid
        || has_last_phase(found)
        || end.is_some_and(|end| end + GONE_AFTER < now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_with_a_lease_stops_within_half_of_it() {
        let (plain, hook) = (json!({}), json!({ "lifecycle": { "preStop": {} } }));
        let sidecar = json!({ "restartPolicy": "Always" });
        for (own, container, right) in [
            (None, &plain, (2, 2)),
            (Some(0), &plain, (1, 2)),
            (Some(7), &plain, (7, 7)),
            (Some(600), &plain, (10, 10)),
            (None, &hook, (2, 4)),
            (Some(600), &sidecar, (8, 10)),
        ] {
            let mut pod = json!({ "spec": { GRACE: own, "initContainers": [container] } });
            let secs = fit_grace(&mut pod, 10);
            assert_eq!((secs, stop_time(&pod, None).as_secs()), right, "{pod}");
        }
    }

    #[test]
    fn the_earlier_deadline_counts() {
        for (own, timeout, right) in
            [(None, 60, 70), (Some(5), 60, 5), (Some(99), 60, 70), (None, u64::MAX, i32::MAX)]
        {
            let mut pod = json!({ "spec": { "activeDeadlineSeconds": own } });
            set_deadline(&mut pod, Duration::from_secs(timeout));
            assert_eq!(pod["spec"]["activeDeadlineSeconds"], right);
        }
    }

    #[test]
    fn an_agent_is_not_gone_while_it_drains() {
        let now = "2026-01-01T12:00:00Z".parse().unwrap();
        for (uid, end, phase, right) in [
            ("1", "", "Running", false),
            ("1", "2026-01-01T11:59:00Z", "Running", false),
            ("1", "2026-01-01T11:57:00Z", "Running", true),
            ("1", "", "Failed", true),
            ("2", "", "Running", true),
        ] {
            let metadata = json!({ "uid": uid, "deletionTimestamp": end });
            let found = json!({ "metadata": metadata, "status": { "phase": phase } });
            assert_eq!(is_gone("1", &found, now), right, "{found}");
        }
    }
}
