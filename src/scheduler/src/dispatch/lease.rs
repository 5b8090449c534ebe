//! Leases: the processes of an execution live only while a leader renews its lease, and the
//! execution stays open until that has certainly ended. Everything that follows an execution waits
//! for it while it is open, so nothing else has to know of leases.
//!
//! ```text
//! node     request ------------------------------------ SIGTERM -- SIGKILL
//!             \                /                                      |
//! leader       `-- a quorum --' grant ------------------------------------------ lost
//!                  confirms it                                        |<- margin ->|
//! ```
//!
//! **Why no process outlives its execution**
//! 1. A node counts a [`Lease`] from the moment of its request, so no delay makes it longer.
//! 2. A leader grants a request only after a quorum has confirmed its leadership, in a round that
//!    began after the request arrived. So a later leader was elected after the request was made.
//! 3. A leader gives an execution up only when [`safe_after`] has passed since its last grant, or
//!    else since it became the leader. By 1 and 2, each request that was ever granted is older.
//! 4. A lease that has run out is never renewed, and an order starts only with a lease of its own.
//!
//! No step compares the clocks of two machines. Only their rates matter. `sim/model` checks these
//! rules together with the journal of the agent.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::executors::kill_grace;
use crate::id::{Boot, ExecutionId, NodeId};
pub use crate::model::lease_time::safe_after;
use crate::schedule::format_go_duration;
use crate::time::Mono;

/// The environment variable with the fencing token of an execution.
pub const TOKEN_VARIABLE: &str = "CRONCLAVE_FENCING_TOKEN";

/// A node asks for a renewal this many times in the length of a lease.
const REQUESTS_PER_LEASE: u32 = 10;

/// Longest time between two requests. They also report that the execution runs.
const REQUEST_EVERY_MAX: Duration = Duration::from_secs(5);

/// Returns the time between two requests for a lease of this length.
pub(super) fn request_every(length: Duration) -> Duration {
    (length / REQUESTS_PER_LEASE).clamp(Duration::from_millis(100), REQUEST_EVERY_MAX)
}

/// A node's request for a lease. The leader returns it unchanged when it grants it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LeaseRequest {
    /// The start of the node that has asked. The clock of another one may count from elsewhere.
    boot: Boot,
    /// Its monotonic clock, in microseconds.
    at: u64,
}

impl LeaseRequest {
    /// Returns the request that a node makes at `now` in its start `boot`.
    pub fn new(boot: Boot, now: Mono) -> Self {
        Self { boot, at: now.as_micros() }
    }

    /// Returns whether a node can have made this request.
    pub(super) fn is_of(self, boot: Boot, now: Mono) -> bool {
        self.boot == boot && self.at <= now.as_micros()
    }
}

/// The lease of one execution, as its node holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Lease {
    length: Duration,
    /// The time between SIGTERM and SIGKILL.
    grace: Duration,
    /// The latest request that was granted. Without one, the lease is over.
    granted: Option<LeaseRequest>,
}

impl Lease {
    /// Returns a lease that counts from `granted`. The grace period gets at most half of it: a
    /// called job can have a longer one than the lease of its caller allows.
    pub fn new(length: Duration, grace: Option<Duration>, granted: Option<LeaseRequest>) -> Self {
        Self { length, grace: grace.unwrap_or(kill_grace::DEFAULT).min(length / 2), granted }
    }

    /// Returns the length of the lease.
    pub fn length(&self) -> Duration {
        self.length
    }

    /// Returns the latest request that was granted.
    pub fn granted(&self) -> Option<LeaseRequest> {
        self.granted
    }

    /// Returns how long the processes run without a renewal.
    pub fn lasts(&self) -> Duration {
        self.length.saturating_sub(self.grace)
    }

    /// Returns when the processes get SIGTERM.
    pub fn stop_at(&self) -> Mono {
        self.kill_at() - self.grace
    }

    /// Returns when the processes get SIGKILL.
    pub fn kill_at(&self) -> Mono {
        self.granted.map_or(Mono::ZERO, |it| Mono::from_micros(it.at) + self.length)
    }

    /// Returns whether a process that starts now has the time for one more request.
    pub fn allows_start(&self, now: Mono) -> bool {
        now + request_every(self.length) < self.stop_at()
    }

    /// Counts the lease from a request that a leader has granted, unless it has run out.
    pub fn renew(&mut self, now: Mono, request: LeaseRequest) {
        if now < self.stop_at() && self.granted.is_some_and(|it| it.at < request.at) {
            self.granted = Some(request);
        }
    }

    /// Returns the reason of an execution that this lease has ended.
    pub fn reason(&self) -> String {
        let [length, lasts] = [self.length, self.lasts()].map(format_go_duration);
        format!("its lease of {length} has ended the run: no leader has renewed it for {lasts}")
    }
}

/// A request at a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pending {
    /// The node that has asked.
    pub node: NodeId,
    /// Its request.
    pub request: LeaseRequest,
    /// Whether the node has not accepted the execution yet, and needs its order with the lease.
    pub needs_order: bool,
}

/// The leases that one leader grants. Nothing of this is stored: the next leader assumes the worst.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Grants {
    /// The time from which this server has been the leader.
    since: Mono,
    /// The requests that have arrived since the last confirmation began.
    waiting: BTreeMap<ExecutionId, Pending>,
    /// The requests for which a quorum is being asked.
    confirming: BTreeMap<ExecutionId, Pending>,
    /// The node and the time of the last grant for each execution.
    granted: BTreeMap<ExecutionId, (NodeId, Mono)>,
}

impl Grants {
    /// Returns the grants of a leader that was elected before `now`.
    pub fn new(now: Mono) -> Self {
        let (waiting, confirming, granted) = Default::default();
        Self { since: now, waiting, confirming, granted }
    }

    /// Keeps a request for the next confirmation. One that is under way does not count for it.
    pub fn on_request(&mut self, execution: ExecutionId, pending: Pending) {
        self.waiting.insert(execution, pending);
    }

    /// Returns whether the leader has to ask a quorum now. The answer goes to
    /// [`Grants::on_confirmed`] or [`Grants::on_unconfirmed`].
    pub fn begin_confirmation(&mut self) -> bool {
        let is_needed = self.confirming.is_empty() && !self.waiting.is_empty();
        if is_needed {
            self.confirming = std::mem::take(&mut self.waiting);
        }
        is_needed
    }

    /// Returns the requests that are granted: those whose executions are still `open` on their
    /// nodes, and are not being given up.
    pub fn on_confirmed(
        &mut self,
        now: Mono,
        is_open: impl Fn(ExecutionId, NodeId) -> bool,
    ) -> BTreeMap<ExecutionId, Pending> {
        let mut granted = std::mem::take(&mut self.confirming);
        granted.retain(|id, it| is_open(*id, it.node));
        self.granted.extend(granted.iter().map(|(id, it)| (*id, (it.node, now))));
        granted
    }

    /// Keeps the requests for the next confirmation, since no quorum has answered.
    pub fn on_unconfirmed(&mut self) {
        for (execution, pending) in std::mem::take(&mut self.confirming) {
            self.waiting.entry(execution).or_insert(pending);
        }
    }

    /// Returns from when on no lease of this execution is valid. `silent_since` counts if this
    /// leader has granted none.
    pub fn ended_at(&self, execution: ExecutionId, length: Duration, silent_since: Mono) -> Mono {
        let from = self.granted.get(&execution).map_or(silent_since, |(_, at)| *at);
        from.max(self.since) + safe_after(length)
    }

    /// Forgets the grants for executions that have ended.
    pub(super) fn retain(&mut self, is_open: impl Fn(ExecutionId) -> bool) {
        self.granted.retain(|id, _| is_open(*id));
    }

    /// Counts the leases of the nodes that answer as renewed in a time that a simulation skips.
    pub(super) fn skip(&mut self, by: Duration, answers: impl Fn(NodeId) -> bool) {
        let renewed = self.granted.values_mut().filter(|(node, _)| answers(*node));
        renewed.for_each(|(_, at)| *at = *at + by);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_secs(20);

    fn at(secs: u64) -> Mono {
        Mono::from_micros(secs * 1_000_000)
    }

    fn request(secs: u64) -> LeaseRequest {
        LeaseRequest::new(Boot(1), at(secs))
    }

    #[test]
    fn the_grace_period_ends_within_the_lease() {
        let times = |grace: Option<u64>| {
            let lease = Lease::new(LENGTH, grace.map(Duration::from_secs), Some(request(100)));
            [lease.stop_at(), lease.kill_at()]
        };
        assert_eq!(times(None), [118, 120].map(at));
        assert_eq!(times(Some(7)), [113, 120].map(at));
        assert_eq!(times(Some(90)), [110, 120].map(at));
    }

    #[test]
    fn a_late_or_an_old_grant_renews_nothing() {
        let mut lease = Lease::new(LENGTH, None, Some(request(100)));
        lease.renew(at(117), request(104));
        lease.renew(at(117), request(102));
        assert_eq!(lease.kill_at(), at(124));
        lease.renew(at(122), request(121));
        assert_eq!(lease.kill_at(), at(124));
    }

    #[test]
    fn the_wait_covers_the_stated_drift() {
        for length in [5, 20, 86_400].map(Duration::from_secs) {
            let to_kill = Duration::from_millis(500);
            assert!(safe_after(length).div_f64(1.1) > length.div_f64(0.9) + to_kill);
        }
    }

    #[test]
    fn a_request_needs_a_confirmation_that_began_after_it() {
        let (mut grants, id) = (Grants::new(at(1)), ExecutionId::default());
        let pending =
            |secs| Pending { node: NodeId(1), request: request(secs), needs_order: false };
        grants.on_request(id, pending(2));
        assert!(grants.begin_confirmation());
        grants.on_request(id, pending(3));
        assert!(!grants.begin_confirmation());
        assert_eq!(grants.on_confirmed(at(4), |_, _| true), [(id, pending(2))].into());
        assert_eq!(grants.ended_at(id, LENGTH, at(9)), at(30));
        assert!(grants.begin_confirmation());
        grants.on_unconfirmed();
        assert!(grants.begin_confirmation());
        assert!(grants.on_confirmed(at(5), |_, _| false).is_empty());
        assert_eq!(grants.ended_at(id, LENGTH, at(9)), at(30));
    }
}
