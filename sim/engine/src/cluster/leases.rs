//! The supervisors that end processes with a lease.
//!
//! A supervisor has the product's [`Lease`], the clock of its machine, and no use for its node.

use std::time::Duration;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::ExecutionId;
use cronclave_scheduler::dispatch::lease::{Lease, LeaseRequest};

use super::{Event, Sim};
use crate::check::cluster::leases::{check_end_by_lease, check_recorded_end};
use crate::check::cluster::view::Supervised;
use crate::check::coverage::Situation;

/// A supervisor looks at its clock at least this often, since the plan may change its rate.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// A grant that takes this long is counted as late.
const LATE_GRANT: Duration = Duration::from_secs(2);

impl Sim {
    /// Returns the lease of a process that starts now, and begins to watch it.
    pub(super) fn supervise(
        &mut self,
        host: usize,
        spec: &LaunchSpec,
        serial: u64,
    ) -> Option<Supervised> {
        let lease = spec.run.lease?;
        self.after(Duration::ZERO, Event::Lease { host, execution: spec.execution, serial });
        Some(Supervised { lease, started: self.now, committed: self.checkers.committed() })
    }

    pub(super) fn renew_lease(&mut self, host: usize, id: ExecutionId, request: LeaseRequest) {
        let machine = &mut self.machines[host];
        if let Some(it) = machine.processes.get_mut(&id).and_then(|it| it.lease.as_mut()) {
            let now = machine.clock.mono(self.now);
            it.lease.renew(now, request);
            // A lease of no length ends at the time of its request.
            if Lease::new(Duration::ZERO, None, Some(request)).kill_at() + LATE_GRANT <= now {
                self.checkers.note(Situation::LateGrant);
            }
            self.offer_process(crate::plan::Trigger::Renew, host, id);
        }
    }

    /// Ends a process if its lease says so, and else waits for that.
    pub(super) fn on_lease_due(&mut self, host: usize, execution: ExecutionId, serial: u64) {
        let machine = &self.machines[host];
        let process = machine.processes.get(&execution).filter(|it| it.serial == serial);
        let Some((process, held)) = process.and_then(|it| Some((it, it.lease?))) else { return };
        let (now, lease, is_known) =
            (machine.clock.mono(self.now), held.lease, process.life == machine.life);
        let next = if now < lease.stop_at() { lease.stop_at() } else { lease.kill_at() };
        let at = machine.clock.when(next).clamp(self.now, self.now + LOOK_EVERY);
        if now >= lease.stop_at() && process.killed.is_none() {
            self.checkers.note(Situation::EndedByLease);
            if is_known {
                self.check(|_, view, sink| check_end_by_lease(view, sink, host, execution, &lease));
            }
            self.kill_process(host, execution, lease.reason());
        }
        self.check(|_, view, sink| check_recorded_end(view, sink, host, execution, &held));
        match now >= lease.kill_at() {
            true => self.on_process_ends(host, execution, serial),
            false => self.at(at, Event::Lease { host, execution, serial }),
        }
    }
}
