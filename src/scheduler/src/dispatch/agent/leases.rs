//! The agent's part of [leases](crate::dispatch::lease): it asks for them, and passes the grants on
//! to the driver. The driver ends the processes by itself, because the agent may be dead by then.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Agent, Effect, SYNC_ROUNDS_MAX, Stage};
use crate::dispatch::launch::LaunchSpec;
use crate::dispatch::lease::{LeaseRequest, request_every};
use crate::dispatch::message::{Progress, Report};
use crate::id::{Boot, ExecutionId};
use crate::time::Mono;

/// The executions in the journal that have a lease.
#[derive(Clone, Debug, Default)]
pub(super) struct Leases {
    /// The start of the node; `None` if its driver enforces no leases.
    boot: Option<Boot>,
    now: Mono,
    /// The length of each lease, and the time of its next request.
    held: BTreeMap<ExecutionId, (Duration, Mono)>,
    /// No request is due before this time.
    next_request: Option<Mono>,
}

impl Leases {
    pub(super) fn add(&mut self, execution: ExecutionId, length: Option<Duration>) {
        let Some(length) = length else { return };
        let at = self.now + request_every(length);
        self.held.insert(execution, (length, at));
        self.next_request = Some(self.next_request.map_or(at, |next| next.min(at)));
    }

    pub(super) fn remove(&mut self, execution: ExecutionId) {
        self.held.remove(&execution);
    }

    pub(super) fn has(&self, execution: ExecutionId) -> bool {
        self.held.contains_key(&execution)
    }

    pub(super) fn lengths(&self) -> impl Iterator<Item = (ExecutionId, Duration)> {
        self.held.iter().map(|(id, (length, _))| (*id, *length))
    }

    pub(super) fn are_enforced(&self) -> bool {
        self.boot.is_some()
    }

    /// Returns whether an execution needs a lease, and has no valid one.
    pub(super) fn forbid_start(&self, spec: &LaunchSpec) -> bool {
        spec.run.lease.is_some_and(|lease| {
            !(lease.granted().is_some_and(|it| self.is_own(it)) && lease.allows_start(self.now))
        })
    }

    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.next_request
    }

    fn request(&self) -> Option<LeaseRequest> {
        Some(LeaseRequest::new(self.boot?, self.now))
    }

    fn is_own(&self, request: LeaseRequest) -> bool {
        self.boot.is_some_and(|boot| request.is_of(boot, self.now))
    }
}

#[doc(hidden)]
impl Agent {
    /// Accepts executions with leases from now on, because the driver enforces them.
    pub fn allow_leases(&mut self, boot: Boot) {
        self.leases.boot = Some(boot);
    }

    /// Sets the time for the calls that follow. The clock has to count a suspension of the machine.
    pub fn set_now(&mut self, now: Mono) {
        self.leases.now = now;
    }

    /// Handles the leader's grant of a request.
    pub fn on_renewal(&mut self, execution: ExecutionId, request: LeaseRequest) {
        if !self.leases.is_own(request) {
            return;
        }
        match self.journal.get_mut(&execution).map(|entry| &mut entry.stage) {
            Some(Stage::Starting(spec)) => {
                spec.run.lease.iter_mut().for_each(|it| it.renew(self.leases.now, request));
            }
            Some(Stage::Running) => self.effects.push_back(Effect::Renew(execution, request)),
            Some(Stage::Ending(_) | Stage::Ended(_)) | None => {}
        }
    }

    /// Answers an order without a valid lease. Nothing is kept of it, so what starts is always an
    /// order that the leader has made after its grant, with the fencing token of that time.
    pub(super) fn ask_for_lease(&mut self, execution: ExecutionId) {
        let Some(request) = self.leases.request() else { return };
        let progress = Progress::NeedsLease(request);
        self.effects.push_back(Effect::Report(Report { execution, progress }));
    }

    /// Asks for the renewals that are due.
    pub(super) fn renew_due(&mut self, now: Mono) {
        self.set_now(now);
        if self.leases.next_request.is_some_and(|at| at <= now) {
            // Those that are due soon go along, so that the requests of a node share their frames.
            self.renew(|length, due| due <= now + request_every(length) / 2);
        }
    }

    /// Asks for the renewal of all leases, because a leader may have missed the last requests.
    pub(super) fn renew_all(&mut self) {
        self.renew(|_, _| true);
    }

    fn renew(&mut self, is_due: impl Fn(Duration, Mono) -> bool) {
        let (now, request) = (self.leases.now, self.leases.request());
        for (&execution, (length, due)) in &mut self.leases.held {
            if !is_due(*length, *due) {
                continue;
            }
            *due = now + request_every(*length);
            let (Some(entry), Some(request)) = (self.journal.get(&execution), request) else {
                continue;
            };
            let started = match entry.stage {
                // A disk that hangs must not keep the job from running elsewhere for ever.
                Stage::Starting(_) if self.syncing.get(&execution) >= Some(&SYNC_ROUNDS_MAX) => {
                    continue;
                }
                Stage::Ending(_) => continue,
                // A result may wait for long. Without the lease, a short silence would lose it.
                Stage::Starting(_) | Stage::Ended(_) => None,
                Stage::Running => Some(entry.at),
            };
            let progress = Progress::Leased { started, request };
            self.effects.push_back(Effect::Report(Report { execution, progress }));
        }
        self.leases.next_request = self.leases.held.values().map(|(_, due)| *due).min();
    }
}
