//! The process of a guard: [`run`].
//!
//! The main thread starts the command and reaps all descendants. A second one reads the renewals of
//! the lease, and a third kills when it has ended. None of them touches a disk once the command has
//! started, and the third is ready before that, since a start can hang.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{mem, thread};

use cronclave_base::time::Mono;
use cronclave_process::boot_clock::{self, Alarm};
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::Signal::{
    self, SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2,
};
use nix::unistd::{dup2_stderr, dup2_stdin, dup2_stdout, setsid};
use rustix::io::Errno;
use rustix::process::{WaitOptions, wait};
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::{Assignment, Report, line};
use crate::cgroups::{Entry, RunCgroup};
use crate::confinement::Failure;
use crate::ending::Ending;
use crate::execution_notes::Leader;
use crate::launch::id_of;
use crate::process_list::{GUARD_NAME, ProcessList};
use crate::run_processes::{GuardState, RunProcesses};

/// Signals that have no effect on a guard. A stop of the machine sends SIGTERM to all processes,
/// and some programs signal their parent when they are ready.
const CAUGHT: [Signal; 8] = [SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2];

/// What the threads of a guard share.
struct Watch {
    socket: UnixStream,
    alarm: Alarm,
    /// Whether the lease has ended, or the supervisor is gone.
    is_over: AtomicBool,
}

/// Guards one command until none of its processes is left.
pub(crate) fn run() -> ExitCode {
    let Ok(socket) = io::stderr().as_fd().try_clone_to_owned() else { return ExitCode::FAILURE };
    let socket = UnixStream::from(socket);
    let command = match start(&socket) {
        Ok(command) => command,
        Err(failure) => {
            report(&socket, &Report::NotStarted(failure));
            return ExitCode::FAILURE;
        }
    };
    report(&socket, &Report::Started(command));
    loop {
        match wait(WaitOptions::empty()) {
            Ok(Some((id, status))) if id.as_raw_pid() == command => {
                report(&socket, &Report::Exited(status.as_raw()));
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(Errno::CHILD) => {
                report(&socket, &Report::Empty);
                return ExitCode::SUCCESS;
            }
            Err(_) => return ExitCode::FAILURE,
        }
    }
}

fn report(mut socket: &UnixStream, report: &Report) {
    // If the supervisor is gone, nobody needs the report.
    let _ = socket.write_all(&line(report));
}

/// Starts the other threads and the command, and returns its process ID.
fn start(socket: &UnixStream) -> Result<i32, Failure> {
    let cannot = |error: io::Error| match error.raw_os_error().map(Errno::from_raw_os_error) {
        // The start is tried again after these.
        Some(Errno::AGAIN | Errno::MFILE | Errno::NFILE | Errno::NOMEM) => Failure::from(error),
        Some(_) | None => Failure::Refused(format!("cannot guard its lease: {error}")),
    };
    let runtime = Builder::new_current_thread().enable_io().build().map_err(cannot)?;
    let _entered = runtime.enter();
    let (input, output) = become_guard().map_err(cannot)?;
    let (Assignment { launch, cgroup, .. }, watch) = keep_watch(socket).map_err(cannot)?;
    // A child begins in the control group of its parent. If this fails, the command has none.
    let inside = cgroup.filter(|entry| entry.enter().is_ok());
    // If the lease ends during the start, the third thread goes on killing until it finds the
    // child.
    let started = match watch.is_over.load(Ordering::SeqCst) {
        true => Err(Failure::Refused("its lease ended before it could start".to_owned())),
        false => launch.start(input.into(), output),
    };
    // In there, the guard would be killed together with the command.
    let _ = inside.as_ref().map(Entry::leave);
    let (child, _awaited) = started?;
    let id = id_of(&child);
    // The runtime must not wait for it.
    mem::forget(child);
    Ok(id)
}

/// Prepares this process, and returns the input and the output for the command.
fn become_guard() -> io::Result<(OwnedFd, OwnedFd)> {
    for caught in CAUGHT {
        // The handler stays, and does nothing. A signal that is blocked or ignored would be so in
        // the command too.
        drop(signal(SignalKind::from_raw(caught as i32))?);
    }
    setsid()?;
    set_child_subreaper(true)?;
    rustix::thread::set_name(&CString::new(GUARD_NAME)?)?;
    let input = io::stdin().as_fd().try_clone_to_owned()?;
    let output = io::stdout().as_fd().try_clone_to_owned()?;
    // The output has to close when the processes of the command have closed it.
    let null = File::options().read(true).write(true).open("/dev/null")?;
    dup2_stdin(&null).and_then(|()| dup2_stdout(&null)).and_then(|()| dup2_stderr(&null))?;
    Ok((input, output))
}

/// Reads the assignment, and starts the threads that enforce its lease.
fn keep_watch(socket: &UnixStream) -> io::Result<(Assignment, Arc<Watch>)> {
    let mut orders = BufReader::new(socket.try_clone()?).lines();
    let first = orders.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    let assignment: Assignment = serde_json::from_str(&first)?;
    let (socket, alarm) = (socket.try_clone()?, Alarm::new()?);
    let kill_at = Mono::from_micros(assignment.kill_at);
    alarm.set(kill_at)?;
    let is_over = AtomicBool::new(boot_clock::now() >= kill_at);
    let watch = Arc::new(Watch { socket, alarm, is_over });

    let shared = Arc::clone(&watch);
    thread::Builder::new().spawn(move || {
        // A renewal that fails leaves the earlier time.
        for kill_at in orders.map_while(|line| line.ok()?.parse().ok()) {
            let _ = shared.alarm.set(Mono::from_micros(kill_at));
        }
        // The supervisor is gone, so the execution has no result and gets no renewal.
        let _ = shared.alarm.set(Mono::ZERO);
    })?;

    let myself = Leader::of(std::process::id().cast_signed(), true);
    let myself = myself.ok_or_else(|| io::Error::other("/proc does not show this process"))?;
    let cgroup = assignment.cgroup.as_ref().map(RunCgroup::of_entry).unwrap_or_default();
    // This state never changes: the main thread ends the process when no descendant is left.
    let state = Some(watch::channel(GuardState::Watching).1);
    let list = ProcessList::new(String::new());
    let mut processes = RunProcesses::started(list, None, myself, cgroup, state);
    let (runtime, shared) =
        (Builder::new_current_thread().enable_time().build()?, Arc::clone(&watch));
    thread::Builder::new().spawn(move || {
        // An alarm that fails cannot say that there is time left.
        let _ = shared.alarm.wait();
        shared.is_over.store(true, Ordering::SeqCst);
        report(&shared.socket, &Report::Expired);
        let _never = runtime.block_on(Ending::of_guard().kill(&mut processes));
    })?;
    Ok((assignment, watch))
}
