//! Ends executions whose [leases](cronclave_scheduler::dispatch::lease) run out.
//!
//! The task of an execution ends it as after a cancel, with a grace period that is cut short at the
//! end of the lease. Two things do not depend on that task:
//!
//! - The [`Timer`] has a thread of its own, which never touches a disk. It kills the process group
//!   of a command even if the task hangs.
//! - A [`Guard`] kills that group if this whole process dies, and no lease could be enforced.

use std::io::{self, Write as _};
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread;

use cronclave_base::time::Mono;
use cronclave_process::boot_clock::{self, Alarm};
use cronclave_process::orphans;
use cronclave_scheduler::dispatch::lease::{Lease, LeaseRequest};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::process::Command;
use tokio::sync::watch;

use super::Shared;

/// Reads a process group, and kills it if the input ends without another line. It does not name
/// this program, so `pkill -f` leaves it alone.
const GUARD: &str =
    r#"trap '' HUP INT TERM; read group && { read ended || kill -s KILL -- "-$group"; }"#;

/// The lease of an execution that has not reported its end.
#[derive(Debug)]
pub(super) struct HeldLease {
    /// The lease, and the process group of the command while that runs.
    state: Mutex<(Lease, Option<Pid>)>,
    has_ended: watch::Sender<bool>,
}

impl HeldLease {
    pub(super) fn new(lease: Lease) -> Arc<Self> {
        Arc::new(Self { state: Mutex::new((lease, None)), has_ended: watch::Sender::new(false) })
    }

    fn state(&self) -> MutexGuard<'_, (Lease, Option<Pid>)> {
        self.state.lock().expect("no holder of this lock panics")
    }

    pub(super) fn get(&self) -> Lease {
        self.state().0
    }

    pub(super) fn renew(&self, request: LeaseRequest) {
        // The clock is read under the lock, so the timer cannot have seen a later time.
        let lease = &mut self.state().0;
        lease.renew(boot_clock::now(), request);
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

    /// Kills the command if the lease has ended. Returns the reason if the execution has to stop,
    /// and when to call this again.
    fn enforce(&self) -> (Option<String>, Option<Mono>) {
        let (lease, group) = &*self.state();
        let now = boot_clock::now();
        if now >= lease.kill_at() {
            self.has_ended.send_replace(true);
            // It may have ended at this very moment.
            let _ = group.map(|it| killpg(it, Signal::SIGKILL));
        }
        let next = [lease.stop_at(), lease.kill_at()].into_iter().find(|at| now < *at);
        ((now >= lease.stop_at()).then(|| lease.reason()), next)
    }

    /// Starts the guard for a command that is about to start. Blocks.
    pub(super) fn guard(self: &Arc<Self>) -> Guard {
        let input = start_guard().inspect_err(|error| {
            tracing::warn!(%error, "cannot start /bin/sh to guard the lease of a run");
        });
        Guard { lease: Arc::clone(self), input: input.ok() }
    }
}

fn start_guard() -> io::Result<io::PipeWriter> {
    let (reader, writer) = io::pipe()?;
    let mut command = Command::new("/bin/sh");
    command.args(["-c", GUARD]).env_clear().current_dir("/").process_group(0);
    command.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
    // The runtime reaps it.
    orphans::start(&mut command).map(|_| writer)
}

/// Ties a process group to its lease, and to the life of this process, until it is dropped.
#[derive(Debug)]
pub(super) struct Guard {
    lease: Arc<HeldLease>,
    input: Option<io::PipeWriter>,
}

impl Guard {
    /// Names the group of the command that has started.
    pub(super) fn watch(&mut self, group: Pid) {
        self.write(&format!("{group}\n"));
        self.lease.state().1 = Some(group);
        // The start may have hung beyond the end of the lease.
        self.lease.enforce();
    }

    fn write(&mut self, line: &str) {
        // It fails only if somebody has killed the shell.
        let _ = self.input.as_mut().map(|input| input.write_all(line.as_bytes()));
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if self.lease.state().1.take().is_some() {
            self.write("\n");
        }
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
