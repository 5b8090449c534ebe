//! The guard of a command with a lease, as its supervisor sees it: [`Guard`].
//!
//! The guard is a small [process](program) between the supervisor and the command. It is a child
//! subreaper: the kernel makes it the parent of each descendant whose own parent ends. So no
//! process of the execution can get away, whatever group, session, control group or account it
//! moves to, and when the guard has no child, none is left. It kills them all when the lease ends,
//! or at once when its supervisor dies.
//!
//! Supervisor and guard are the same program. They exchange lines of JSON over a socket, which is
//! the standard error of the guard. Its other two streams are those of the command.

pub(super) mod program;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as StdStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use cronclave_process::child_environment::hide_settings;
use cronclave_process::orphans::{self, Awaited};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::timeout;

use super::cgroups::{Entry, RunCgroup};
use super::confinement::Failure;
use super::launch::{Launch, id_of};
use super::leases::HeldLease;
use super::process_list::GUARD_NAME;
use super::run_processes::GuardState;

/// The last resort if all processes of this program are killed together, as by `kill -9 $(pidof
/// cronclave)`: a shell that kills the process group and the control group of the command if its
/// input ends without a third line.
const LAST_RESORT: &str = r#"trap '' HUP INT TERM; read -r group && read -r file &&
    { read -r ended || { echo 1 > "$file"; kill -s KILL -- "-$group"; }; }"#;

/// How often a silent guard gets SIGCONT. One that somebody has stopped neither reports nor kills.
const CONTINUE_EVERY: Duration = Duration::from_secs(1);

/// The first line to a guard. Each further one is a later `kill_at`.
#[derive(Serialize, Deserialize)]
struct Assignment {
    launch: Launch,
    cgroup: Option<Entry>,
    /// The end of the lease, in microseconds of the clock since the boot.
    kill_at: u64,
}

/// A line from a guard.
#[derive(Debug, Serialize, Deserialize)]
enum Report {
    /// The command runs with this process ID.
    Started(i32),
    NotStarted(Failure),
    /// The guard kills the processes, because the lease has ended.
    Expired,
    /// The first process of the command has ended with this status of `wait`.
    Exited(i32),
    /// No process is left, and the guard exits.
    Empty,
}

/// A guard that has not got its command yet.
pub(super) struct NewGuard {
    process: (Child, Awaited),
    socket: StdStream,
    launch: Launch,
    last_resort: Option<io::PipeWriter>,
    lease: Arc<HeldLease>,
}

/// The guard of a command that has started.
#[derive(Debug)]
pub(super) struct Guard {
    /// The process ID of the command.
    pub(super) command: i32,
    state: watch::Receiver<GuardState>,
    exit: watch::Receiver<Exit>,
    last_resort: Option<io::PipeWriter>,
}

/// What a guard has reported of the end of its command.
#[derive(Clone, Copy, Debug, Default)]
struct Exit {
    status: Option<ExitStatus>,
    expiry: Option<Expiry>,
}

/// What was left to kill when a guard found that the lease had ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    /// The first process still ran. It may exit normally once another one is killed.
    Command,
    /// Only processes in the background still ran.
    Rest,
}

impl NewGuard {
    /// Starts a guard for `launch`, which gets these streams. `variables` name the execution, so
    /// that the guard is found without a note. Blocks.
    pub(super) fn start(
        launch: Launch,
        (input, output): (Stdio, OwnedFd),
        variables: impl Iterator<Item = (OsString, OsString)>,
        lease: Arc<HeldLease>,
    ) -> io::Result<Self> {
        let last_resort = start_last_resort().inspect_err(|error| {
            tracing::warn!(%error, "cannot start /bin/sh, which ends a run if its guard is killed");
        });
        let (socket, theirs) = StdStream::pair()?;
        socket.set_nonblocking(true)?;
        let mut command = Command::new("/proc/self/exe");
        hide_settings(&mut command);
        command.arg0(GUARD_NAME).envs(variables);
        command.stdin(input).stdout(output).stderr(OwnedFd::from(theirs));
        let process = orphans::start(&mut command)?;
        Ok(Self { process, socket, launch, last_resort: last_resort.ok(), lease })
    }

    pub(super) fn id(&self) -> i32 {
        id_of(&self.process.0)
    }

    /// Has the guard start its command in `cgroup`. If the guard is killed meanwhile, the command
    /// may have started, so the result is a guard in the state [`GuardState::Killed`].
    pub(super) async fn assign(self, cgroup: &RunCgroup) -> Result<Guard, Failure> {
        let (id, entry) = (self.id(), cgroup.entry());
        let Self { process, socket, launch, mut last_resort, lease } = self;
        let (reports, orders) = UnixStream::from_std(socket)?.into_split();
        let kill_file = entry.as_ref().map_or_else(|| "/dev/null".into(), Entry::kill_file);
        let kill_at = lease.get().kill_at().as_micros();
        let first = line(&Assignment { launch, cgroup: entry, kill_at });
        let orders = tokio::spawn(send_orders(orders, first, lease));
        let mut reports = BufReader::new(reports).lines();
        let (mut command, mut exit) = (id, Exit::default());
        while let Some(report) = next(&mut reports, id).await {
            match report {
                Report::Started(started) => {
                    command = started;
                    let lines = format!("{command}\n{}\n", kill_file.display());
                    // It fails only if somebody has killed the shell.
                    let _ = last_resort.as_mut().map(|input| input.write_all(lines.as_bytes()));
                    break;
                }
                Report::NotStarted(failure) => {
                    orders.abort();
                    // The runtime reaps the guard.
                    return Err(failure);
                }
                Report::Expired => exit.expiry = Some(Expiry::Command),
                Report::Exited(_) | Report::Empty => {}
            }
        }
        let (state_sender, state) = watch::channel(GuardState::Watching);
        let (exit_sender, exit) = watch::channel(exit);
        tokio::spawn(async move {
            let (mut child, _awaited) = process;
            tokio::select! {
                last = follow(&mut reports, id, &exit_sender) => {
                    state_sender.send_replace(last);
                }
                // The execution was given up. The guard goes on killing by itself.
                () = state_sender.closed() => {}
            }
            orders.abort();
            drop(exit_sender);
            // Its reports say all that matters.
            let _ = child.wait().await;
        });
        Ok(Guard { command, state, exit, last_resort })
    }
}

impl Guard {
    pub(super) fn state(&self) -> watch::Receiver<GuardState> {
        self.state.clone()
    }

    /// Waits for the end of the first process of the command.
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let exit = self.exit.wait_for(|exit| exit.status.is_some()).await;
        let status = exit.ok().and_then(|exit| exit.status);
        status.ok_or_else(|| io::Error::other("the guard of its lease was killed"))
    }

    /// Returns what the guard has killed by itself, if the lease has ended.
    pub(super) fn expiry(&self) -> Option<Expiry> {
        self.exit.borrow().expiry
    }

    /// Waits until no process is left, or the guard is killed.
    pub(super) async fn ended(&mut self) -> GuardState {
        let state = self.state.wait_for(|state| *state != GuardState::Watching).await;
        state.map_or(GuardState::Killed, |state| *state)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // It fails only if somebody has killed the shell.
        let _ = self.last_resort.as_mut().map(|input| input.write_all(b"\n"));
    }
}

/// Sends the assignment, and then each renewal of the lease.
async fn send_orders(mut orders: OwnedWriteHalf, first: Vec<u8>, lease: Arc<HeldLease>) {
    let mut renewals = lease.subscribe();
    // It may have been renewed since the assignment was made.
    renewals.mark_changed();
    let mut next = first;
    while orders.write_all(&next).await.is_ok() && renewals.changed().await.is_ok() {
        next = line(&renewals.borrow_and_update().kill_at().as_micros());
    }
}

/// Reads the reports after the start, and returns the last state of the guard.
async fn follow(
    reports: &mut Lines<BufReader<OwnedReadHalf>>,
    guard: i32,
    exit: &watch::Sender<Exit>,
) -> GuardState {
    while let Some(report) = next(reports, guard).await {
        match report {
            Report::Expired => exit.send_modify(|exit| {
                exit.expiry = Some(exit.status.map_or(Expiry::Command, |_| Expiry::Rest));
            }),
            Report::Exited(status) => {
                exit.send_modify(|exit| exit.status = Some(ExitStatus::from_raw(status)));
            }
            Report::Empty => return GuardState::Empty,
            Report::Started(_) | Report::NotStarted(_) => {}
        }
    }
    GuardState::Killed
}

/// Waits for the next report. `guard` is not reaped before its last one, so the ID is still its
/// own.
async fn next(reports: &mut Lines<BufReader<OwnedReadHalf>>, guard: i32) -> Option<Report> {
    loop {
        let Ok(line) = timeout(CONTINUE_EVERY, reports.next_line()).await else {
            // A guard that has ended closes the socket.
            let _ = kill(Pid::from_raw(guard), Signal::SIGCONT);
            continue;
        };
        let line = line.ok()??;
        match serde_json::from_str(&line) {
            Ok(report) => return Some(report),
            // The dynamic linker writes there too.
            Err(_) => tracing::warn!(line, "unexpected output of the guard of a lease"),
        }
    }
}

fn line(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("no message has a map or fails to serialize");
    line.push(b'\n');
    line
}

fn start_last_resort() -> io::Result<io::PipeWriter> {
    let (reader, writer) = io::pipe()?;
    let mut command = Command::new("/bin/sh");
    command.args(["-c", LAST_RESORT]).env_clear().current_dir("/").process_group(0);
    command.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
    // The runtime reaps it.
    orphans::start(&mut command).map(|_| writer)
}
