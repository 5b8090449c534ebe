//! The checker `promptness`: a cluster in which nothing has been wrong for a while waits for no
//! timer.
//!
//! It keeps its leader and fails no write. Due runs start, and requests are answered, within a few
//! ways of a packet and syncs. So a lost wake-up is found, though a repetition would hide it. A
//! node that leaves it loses no run.

use std::time::Duration;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::planted::stress::Stress;
use cronclave_core::time::Mono;

use super::Sim;
use super::clients::TICK;
use super::health::RECOVERY;
use crate::clock::true_wall;

const CHECKER: &str = "promptness";

/// The most packets and syncs, one after the other, for which a run or a request waits.
const HOPS_MAX: u32 = 12;

/// Time for the pauses of requests that meet another change.
const SLACK: Duration = Duration::from_millis(150);

/// The longest sync of a calm cluster, in microseconds. Slower ones can cause an election.
const SYNC_MAX: u64 = 20_000;

impl Sim {
    /// Returns since when the cluster has to be prompt, if it has to. Its network has to be
    /// right throughout, its load light, and its limits and branches those of
    /// production.
    pub(super) fn calm_since(&self) -> Option<Mono> {
        let options = &self.options;
        let is_light = options.stock == 0 && options.job_bytes == 0 && options.sync.to <= SYNC_MAX;
        let is_plain =
            (options.tail, options.regions) == (0, 1) && options.stress == Stress::default();
        let since =
            self.health.whole_since?.max(self.failover.changed).max(self.right_clocks_since()?)
                + RECOVERY * self.slowness();
        let applies = is_light && is_plain;
        Some(since).filter(|since| applies && *since <= self.now)
    }

    /// Returns the longest wait in a calm cluster.
    pub(super) fn prompt_bound(&self) -> Duration {
        let options = &self.options;
        let hop = Duration::from_micros(options.latency.to + options.sync.to + options.turn.to);
        hop * HOPS_MAX + Duration::from_millis(2 * u64::from(options.skew)) + SLACK
    }

    /// Reports something that must not happen if the cluster has been calm since `since`.
    pub(super) fn check_calm(&mut self, since: Mono, text: impl FnOnce() -> String) {
        if self.calm_since().is_some_and(|calm| calm <= since) {
            self.violated(CHECKER, &format!("{}, though nothing is wrong", text()));
        }
    }

    /// Something is done for which a user has waited since `since`.
    pub(super) fn check_wait(&mut self, since: Mono, what: impl FnOnce() -> String) {
        let Some(calm) = self.calm_since() else { return };
        self.own_checks.compared(CHECKER, u64::from(calm <= since));
        let waited = self.now.saturating_since(since);
        if waited > self.prompt_bound() {
            self.check_calm(since, || format!("{} after {waited:?}", what()));
        }
    }

    /// A process starts. That of the job which every run has waits for no other.
    pub(super) fn check_start(&mut self, spec: &LaunchSpec) {
        let due = self.now - true_wall(self.now).saturating_since(spec.due);
        if spec.job.as_str() == TICK && !self.pauses.cluster_since(due) {
            self.check_wait(due, || format!("{} of {TICK} starts", spec.execution));
        }
    }

    /// A node has stopped. If it has left, no execution that could have started may wait for it.
    pub(super) fn check_leaver(&mut self, host: usize) {
        let has_time = Duration::from_secs(self.options.leave_drain.into()) > self.prompt_bound();
        let is_judged = has_time && self.health.calm_leave == Some((host, self.steps_done));
        let Some(state) = self.newest_state().filter(|_| is_judged) else { return };
        self.own_checks.compared(CHECKER, 1);
        let waits = state.assigned().find(|execution| {
            let is_here = state.node_of(execution.id) == Some(self.machines[host].config.id());
            let has_turn = execution.course.in_turn.is_none() && !execution.course.awaits_slots;
            is_here
                && has_turn
                && execution.outcome == Outcome::Claimed
                && execution.not_before <= execution.claimed_at
        });
        if let Some(execution) = waits {
            self.violated(CHECKER, &format!("{} waits for a node that has left", execution.id));
        }
    }

    /// A server has won an election.
    pub(super) fn check_election(&mut self) {
        self.check_calm(self.now, || "another server becomes the leader".to_owned());
    }
}
