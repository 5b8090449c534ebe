//! Starts the process of a supervisor: [`start`] in the agent, [`supervise_if_asked`] in `main`.
//!
//! The agent starts its own program again. Standard input is their connection, and standard output
//! the socket for later agents. The process has no other file of the agent, not even its standard
//! error: log lines go to whichever agent is connected.

use std::env;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::{UnixListener as StdListener, UnixStream as StdStream};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::sync::Arc;

use bytes::Bytes;
use cronclave_process::child_environment::hide_settings;
use cronclave_process::inherited_state::{self, leave_terminal};
use cronclave_process::orphans::{self, Awaited};
use cronclave_process::{stderr, unused_signals};
#[cfg(feature = "aws")]
use cronclave_providers::aws::AwsConfig;
use cronclave_providers::kube::Kube;
use nix::unistd::{dup2_stdin, dup2_stdout, setsid};
use tokio::net::{UnixListener, UnixStream};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::host::{self, Surroundings};
use super::protocol::{Setup, split};
use crate::cgroups::Cgroups;
use crate::process_list::GUARD_NAME;
use crate::{Allowed, Confiner, Engine, PluginDirs, Pods, Terms, guard, own_program};

/// The name under which the program is started as a supervisor.
const NAME: &str = "cronclave-supervisor";

/// Starts a supervisor. `folder` is only shown in the list of processes. Blocks.
pub(super) fn start(
    folder: &Path,
    connection: StdStream,
    listener: StdListener,
) -> io::Result<(Child, Awaited)> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0(NAME).arg(folder).stderr(Stdio::null());
    command.stdin(OwnedFd::from(connection)).stdout(OwnedFd::from(listener));
    hide_settings(&mut command);
    leave_terminal(&mut command)?;
    orphans::start(&mut command)
}

/// Supervises executions until none is left, or guards one with a lease, if this process was
/// started for that. Returns `None` in any other process.
///
/// `start_log` gets the settings `log-level` and `log-format`, and
/// returns a function that changes the level.
///
/// A program that runs a node has to call this in `main`. Otherwise its executions do not survive
/// its restart.
pub fn supervise_if_asked<F: Fn(&str) + Send + 'static>(
    start_log: impl FnOnce(&str, &str) -> F,
) -> Option<ExitCode> {
    own_program::allow_restarts();
    match env::args_os().next()? {
        name if name == GUARD_NAME => return Some(guard::program::run()),
        name if name == NAME => {}
        _ => return None,
    }
    // It fails if the process has its own session already.
    let _ = setsid();
    // Without this, `top` shows the name `exe`.
    let _ = rustix::thread::set_name(c"cronclave-super");
    let _small_pages = cronclave_process::huge_pages::disable();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let served = runtime.and_then(|runtime| {
        let served = runtime.block_on(supervise(start_log));
        runtime.shutdown_background();
        served
    });
    Some(if served.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn supervise<F: Fn(&str) + Send + 'static>(
    start_log: impl FnOnce(&str, &str) -> F,
) -> io::Result<()> {
    let terminated = catch_signals()?;
    let (stream, listener) = take_sockets()?;
    let (mut inbox, outbox, writer) = split(stream);
    let setup: Setup = inbox.next().await.ok_or(io::ErrorKind::UnexpectedEof)?;
    let (lines, log) = mpsc::channel(1);
    stderr::divert(Box::new(LogLines(lines)));
    let set_log_level = Box::new(start_log(&setup.log_level, &setup.log_format));
    inherited_state::reset();
    tokio::spawn(cronclave_process::spare_thread::keep());
    cronclave_net::tls::install();
    Cgroups::preset(setup.cgroups.clone().map(|(dir, unlimited)| (dir.into(), unlimited)));
    let surroundings = Surroundings { listener, log, terminated, set_log_level };
    host::serve(&setup, terms(&setup), (inbox, outbox, writer), surroundings).await
}

/// Moves the sockets away from the standard streams.
fn take_sockets() -> io::Result<(UnixStream, UnixListener)> {
    let stream = StdStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let listener = StdListener::from(io::stdout().as_fd().try_clone_to_owned()?);
    let null = File::options().read(true).write(true).open("/dev/null")?;
    dup2_stdin(&null).and_then(|()| dup2_stdout(&null))?;
    stream.set_nonblocking(true).and_then(|()| listener.set_nonblocking(true))?;
    Ok((UnixStream::from_std(stream)?, UnixListener::from_std(listener)?))
}

/// Returns a channel for SIGTERM and SIGINT. Signals for an agent have no effect: `pkill` sends
/// them to its supervisor as well.
fn catch_signals() -> io::Result<mpsc::Receiver<()>> {
    unused_signals::catch();
    // A handler stays after its stream is dropped.
    drop((signal(SignalKind::hangup())?, signal(SignalKind::user_defined2())?));
    let (sender, terminated) = mpsc::channel(1);
    for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
        let (mut received, sender) = (signal(kind)?, sender.clone());
        tokio::spawn(async move {
            while received.recv().await.is_some() && sender.send(()).await.is_ok() {}
        });
    }
    Ok(terminated)
}

fn terms(setup: &Setup) -> Terms {
    let [users, executors, commands] = setup.allowed.clone();
    let confiner = Confiner {
        private: setup.private.iter().map(PathBuf::from).collect(),
        allowed: setup.allowed_confined.clone(),
        ..Confiner::default()
    };
    Terms {
        limits: setup.limits.clone(),
        allowed: Allowed { users, executors, commands },
        engine: Engine::new(env::var("DOCKER_HOST").ok(), setup.agent.clone()),
        #[cfg(feature = "aws")]
        ecs: Arc::new(crate::Ecs::new(AwsConfig::default(), &setup.node_id)),
        pods: Arc::new(Pods::new(Kube::default(), &setup.node_id)),
        // The agent removes the ID of a trace that is not exported.
        has_traces: true,
        agent: setup.agent.clone(),
        notes: setup.notes.clone().map(PathBuf::from),
        plugins: PluginDirs(setup.plugins.iter().map(PathBuf::from).collect()),
        node: setup.node.clone(),
        confiner,
        ..Terms::default()
    }
}

/// Passes log lines to the task that talks to the agent. A write waits while there is no agent.
struct LogLines(mpsc::Sender<Bytes>);

impl Write for LogLines {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(Bytes::copy_from_slice(text)).map_err(io::Error::other)?;
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
