//! An ECS task as [`Work`] that is ended: [`Stopping`].
//!
//! ECS has no call that kills a task. After `StopTask` it kills each container when the
//! `stopTimeout` of its definition is over, and a run cannot override that.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::{Ecs, LOOK_EVERY, Place, ask, has_stopped, stop_task, task_in};
use crate::ending::{Ended, Ending, Sighting, Work};
use crate::environment::EXECUTION;
use crate::grace::KILL_GRACE;
use crate::server_calls::{ANSWER_TIMEOUT, SILENCE_MAX};

/// The `stopTimeout` of a container whose definition has none, in seconds.
const STOP_SECS_DEFAULT: u64 = 30;

/// The least and the greatest `stopTimeout` that ECS accepts on Fargate, in seconds.
const STOP_SECS: (u64, u64) = (2, 120);

/// How long AWS may not find a task that it has just started. With a lease, [`SILENCE_MAX`] counts,
/// which is the longest wait that AWS recommends.
const SEEN_AFTER: Duration = Duration::from_secs(60);

/// Number of tasks that one call can describe.
const DESCRIBED_MAX: usize = 100;

fn containers(definition: &Value) -> &[Value] {
    definition["containerDefinitions"].as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Whether the containers of a task may be stopped one after the other.
fn has_order(definition: &Value) -> bool {
    containers(definition).iter().any(|it| it["dependsOn"].get(0).is_some())
}

/// Returns how long a task with this definition can run after `StopTask`.
pub(super) fn stop_time(definition: &Value) -> Duration {
    let all = containers(definition).iter();
    let all = all.map(|it| it["stopTimeout"].as_u64().unwrap_or(STOP_SECS_DEFAULT));
    let secs = if has_order(definition) { all.reduce(u64::saturating_add) } else { all.max() };
    Duration::from_secs(secs.unwrap_or(STOP_SECS_DEFAULT))
}

/// Sets the `stopTimeout` in a definition, so that its task ends within `secs_max` if possible.
pub(super) fn fit_stop_time(definition: &mut Value, secs_max: u64) {
    let turns = if has_order(definition) { containers(definition).len() as u64 } else { 1 };
    let all = definition.get_mut("containerDefinitions").and_then(Value::as_array_mut);
    for container in all.into_iter().flatten().filter(|it| it.is_object()) {
        let wanted = container["stopTimeout"].as_u64().unwrap_or(KILL_GRACE.as_secs());
        container["stopTimeout"] = json!(wanted.min(secs_max / turns).max(STOP_SECS.0));
    }
}

impl Ecs {
    /// Stops the task of an execution that is no longer supervised. Without `arn`, it is searched.
    /// Also returns the number of tasks that still ran: one or none.
    pub(crate) async fn end(
        &self,
        ending: &Ending,
        place: Place,
        arn: Option<String>,
    ) -> (usize, Ended) {
        let mut task = Stopping::new(self, ending, place, arn, "its run is lost");
        let ended = task.end(Duration::from_secs(STOP_SECS_DEFAULT)).await;
        (usize::from(task.was_running), ended)
    }
}

/// A task that has to end.
pub(super) struct Stopping<'a> {
    ecs: &'a Ecs,
    ending: &'a Ending,
    place: Place,
    /// `None` while it is unknown, because the answer to the start is missing.
    arn: Option<String>,
    reason: &'a str,
    /// Whether ECS has accepted `StopTask`.
    is_accepted: bool,
    /// The time of the first of the answers in a row in which AWS has not found the task.
    missing_since: Option<Instant>,
    was_running: bool,
}

impl<'a> Stopping<'a> {
    pub(super) fn new(
        ecs: &'a Ecs,
        ending: &'a Ending,
        place: Place,
        arn: Option<String>,
        reason: &'a str,
    ) -> Self {
        let (is_accepted, missing_since, was_running) = Default::default();
        Self { ecs, ending, place, arn, reason, is_accepted, missing_since, was_running }
    }

    /// Stops the task, which can take `stop_time`, and waits until it has stopped.
    pub(super) async fn end(&mut self, stop_time: Duration) -> Ended {
        self.ending.killed_after(stop_time).end(self).await
    }

    /// Returns the task, if AWS finds it.
    async fn describe(&mut self) -> Result<Option<Value>, String> {
        let (aws, cluster) = (self.ecs.cluster(self.place.clone()).await?, &self.place.1);
        if let Some(arn) = &self.arn {
            let call = json!({ "cluster": cluster, "tasks": [arn] });
            return Ok(task_in(&ask(&aws, "DescribeTasks", call).await?).cloned());
        }
        // A list has no tasks that were asked to stop.
        let mut arns =
            self.ecs.known.lock().await.left.get(&self.place).cloned().unwrap_or_default();
        arns.extend(self.ecs.list(&aws, cluster).await.map_err(|error| error.text)?);
        let own = json!({ "name": EXECUTION, "value": self.ending.execution.to_string() });
        let is_own = |task: &&Value| {
            let changes = task["overrides"]["containerOverrides"].as_array().into_iter().flatten();
            changes.filter_map(|it| it["environment"].as_array()).any(|all| all.contains(&own))
        };
        for arns in arns.chunks(DESCRIBED_MAX) {
            let call = json!({ "cluster": cluster, "tasks": arns });
            let answer = ask(&aws, "DescribeTasks", call).await?;
            if let Some(task) = answer["tasks"].as_array().into_iter().flatten().find(is_own) {
                self.arn = task["taskArn"].as_str().map(str::to_owned);
                return Ok(Some(task.clone()));
            }
        }
        Ok(None)
    }
}

impl Work for Stopping<'_> {
    const PAUSE_MIN: Duration = LOOK_EVERY.saturating_mul(2);
    /// A task also has to release its network, and a leftover one may have any `stopTimeout`.
    const KILL_TIME: Duration = Duration::from_secs(STOP_SECS.1);

    async fn ask(&mut self, _grace: Duration) {
        self.kill().await;
    }

    async fn kill(&mut self) {
        let (false, Some(arn)) = (self.is_accepted, &self.arn) else { return };
        let stop = async {
            let aws = self.ecs.cluster(self.place.clone()).await?;
            stop_task(&aws, (&self.place.1, arn), self.reason).await.map_err(|error| error.text)
        };
        match timeout(ANSWER_TIMEOUT, stop).await {
            Ok(Ok(())) => self.is_accepted = true,
            Ok(Err(error)) => tracing::debug!(task = arn, error, "cannot stop an ECS task yet"),
            Err(_) => tracing::debug!(task = arn, "no answer from ECS"),
        }
    }

    async fn look(&mut self) -> Sighting {
        let found = timeout(ANSWER_TIMEOUT, self.describe()).await;
        let found = found.unwrap_or_else(|_| Err("no answer from ECS".to_owned()));
        let name = match &self.arn {
            Some(arn) => format!("ECS task {}", arn.rsplit('/').next().unwrap_or(arn)),
            None => format!("an ECS task in {}", self.place.1),
        };
        let missing_since = self.missing_since.take().unwrap_or_else(Instant::now);
        let seen_after = if self.ending.needs_proof { SILENCE_MAX } else { SEEN_AFTER };
        let sighting = match found {
            Ok(Some(task)) if has_stopped(&task) => return Sighting::Gone,
            Ok(Some(_)) => {
                self.was_running = true;
                Sighting::Alive(name)
            }
            // It was never started, or has ended long ago: AWS lists stopped tasks for an hour.
            Ok(None) if missing_since.elapsed() > seen_after => return Sighting::Gone,
            Ok(None) => {
                self.missing_since = Some(missing_since);
                Sighting::Unknown(format!("{name} (ECS does not list it yet)"))
            }
            Err(error) => Sighting::Unknown(format!("{name} ({error})")),
        };
        // A stop that has failed must not wait for the end of the grace period.
        self.kill().await;
        sighting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_definition_with_a_lease_stops_within_half_of_it() {
        let (plain, slow) = (json!({}), json!({ "stopTimeout": 90 }));
        let later = json!({ "stopTimeout": 90, "dependsOn": [{ "containerName": "a" }] });
        for (all, before, after) in
            [(vec![&plain], 30, 2), (vec![&plain, &slow], 90, 10), (vec![&slow, &later], 180, 10)]
        {
            let mut definition = json!({ "containerDefinitions": all });
            assert_eq!(stop_time(&definition).as_secs(), before);
            fit_stop_time(&mut definition, 10);
            assert_eq!(stop_time(&definition).as_secs(), after);
        }
    }
}
