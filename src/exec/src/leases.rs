//! Ends executions whose [leases](cronclave_scheduler::dispatch::lease) run out.
//!
//! The task of an execution ends it as after a cancel, with a grace period that is cut short at the
//! end of the lease. The [`Timer`] says when: its clock goes on while the machine is suspended. A
//! command also has a [guard](super::guard), which depends on neither.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread;

use cronclave_base::time::Mono;
use cronclave_process::boot_clock::{self, Alarm};
use cronclave_scheduler::dispatch::lease::{Lease, LeaseRequest};
use tokio::sync::watch;

use super::Shared;

/// The lease of an execution that has not reported its end.
#[derive(Debug)]
pub(super) struct HeldLease {
    lease: watch::Sender<Lease>,
    has_ended: watch::Sender<bool>,
}

impl HeldLease {
    pub(super) fn new(lease: Lease) -> Arc<Self> {
        Arc::new(Self { lease: watch::Sender::new(lease), has_ended: watch::Sender::new(false) })
    }

    pub(super) fn get(&self) -> Lease {
        *self.lease.borrow()
    }

    /// Returns a receiver of the renewals.
    pub(super) fn subscribe(&self) -> watch::Receiver<Lease> {
        self.lease.subscribe()
    }

    pub(super) fn renew(&self, request: LeaseRequest) {
        // The clock is read under the lock, so the timer cannot have seen a later time.
        self.lease.send_modify(|lease| lease.renew(boot_clock::now(), request));
    }

    /// Fails with the reason if it is too late to start anything.
    pub(super) fn check(&self) -> Result<(), String> {
        let lease = self.get();
        if boot_clock::now() < lease.stop_at() { Ok(()) } else { Err(lease.reason()) }
    }

    /// Waits until no process may live any more.
    pub(super) async fn ended(&self) {
        // It cannot fail, since the sender is here.
        let _ = self.has_ended.subscribe().wait_for(|it| *it).await;
    }

    /// Returns the reason if the execution has to stop, and when to call this again.
    fn enforce(&self) -> (Option<String>, Option<Mono>) {
        let lease = self.lease.borrow();
        let now = boot_clock::now();
        if now >= lease.kill_at() {
            self.has_ended.send_replace(true);
        }
        let next = [lease.stop_at(), lease.kill_at()].into_iter().find(|at| now < *at);
        ((now >= lease.stop_at()).then(|| lease.reason()), next)
    }
}

/// The thread that enforces the leases of an executor. It runs while there are any.
#[derive(Debug, Default)]
pub(super) struct Timer(Mutex<Option<Arc<Alarm>>>);

impl Timer {
    fn alarm(&self) -> MutexGuard<'_, Option<Arc<Alarm>>> {
        self.0.lock().expect("no holder of this lock panics")
    }
}

impl Shared {
    /// Has the timer look at a new lease. Renewals need no call, since they only postpone its work.
    pub(super) fn watch_leases(self: &Arc<Self>) -> io::Result<()> {
        let mut running = self.timer.alarm();
        if let Some(alarm) = &*running {
            return alarm.set(Mono::ZERO);
        }
        let (alarm, shared) = (Arc::new(Alarm::new()?), Arc::downgrade(self));
        let own = Arc::clone(&alarm);
        thread::Builder::new().name("leases".to_owned()).spawn(move || run(&shared, &own))?;
        *running = Some(alarm);
        Ok(())
    }

    /// Ends the executions whose time has come. Returns when that of the next one comes.
    fn enforce_leases(&self) -> Option<Mono> {
        let mut running = self.running();
        let times = running.values_mut().filter_map(|it| {
            let (reason, next) = it.lease.as_ref()?.enforce();
            // It fails only if the process has just ended by itself.
            let _ = reason.and_then(|reason| Some(it.kill.take()?.send(reason)));
            next
        });
        times.min()
    }
}

fn run(shared: &Weak<Shared>, alarm: &Alarm) {
    while let Some(shared) = shared.upgrade() {
        let is_set = {
            let mut running = shared.timer.alarm();
            let Some(next) = shared.enforce_leases() else { return *running = None };
            alarm.set(next)
        };
        drop(shared);
        if is_set.and_then(|()| alarm.wait()).is_err() {
            // Without an alarm, the leases are polled.
            thread::sleep(std::time::Duration::from_millis(50));
        }
    }
}
