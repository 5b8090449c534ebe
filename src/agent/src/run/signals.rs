//! Signals from the operator, which stop or restart a node, or make it read its settings again:
//! [`Signals`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cronclave_config::{AgentConfig, Reloaded};
use cronclave_core::node::io::Input;
use cronclave_core::schedule::format_go_duration;
use cronclave_exec::{Executor, KILL_GRACE, PluginDirs};
use cronclave_net::tls::HttpCert;
use cronclave_net::trust::Trust;
use cronclave_process::exit::ExitError;
use cronclave_process::stderr;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::certificate_files;

/// The part of `drain-timeout` that is reserved for executions to end after they were asked to, and
/// for writing what is left then.
const END_TIME: Duration = KILL_GRACE.saturating_add(Duration::from_secs(1));

/// The part of `stop-timeout` that is reserved for the process to exit.
const EXIT_TIME: Duration = Duration::from_secs(5);

/// Longest time that a process may take to end after a second signal.
const HURRY_MAX: Duration = Duration::from_secs(5);

/// Whether the node stops because of SIGUSR2.
static IS_RESTART: AtomicBool = AtomicBool::new(false);

/// Returns whether the node that has just stopped got the signal for a restart.
pub(super) fn take_restart() -> bool {
    IS_RESTART.swap(false, Ordering::Relaxed)
}

/// Signals from the operator.
pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    restart: Signal,
}

impl Signals {
    /// Listens for the signals from now on.
    pub(super) fn new() -> Result<Self, ExitError> {
        let listen = |kind| {
            signal(kind)
                .map_err(|error| ExitError::Environment(format!("cannot handle signals: {error}")))
        };
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hangup: listen(SignalKind::hangup())?,
            restart: listen(SignalKind::user_defined2())?,
        })
    }

    /// The first SIGTERM or SIGINT stops the node once its executions have ended, the second ends
    /// them, and the third ends the process at once. SIGUSR2 stops it without waiting for
    /// executions that can outlive it.
    pub(super) async fn watch(
        mut self,
        config: AgentConfig,
        trust: Arc<Trust>,
        cert: Option<Arc<HttpCert>>,
        executor: Executor,
        control: mpsc::Sender<Input>,
    ) -> Stop {
        // New certificates need no signal. The task ends with this one.
        let mut files = JoinSet::new();
        files.spawn(certificate_files::watch(config.clone(), Arc::clone(&trust), cert.clone()));
        let mut stopping = false;
        loop {
            let input = tokio::select! {
                _ = self.hangup.recv() => {
                    let peers = trust.reload().map_err(|error| error.to_string());
                    let http = cert.as_ref().map_or(Ok(()), |cert| cert.reload());
                    if let Err(error) = peers.and(http) {
                        tracing::error!(
                            error,
                            "cannot read the new certificate: the old one stays in use"
                        );
                    }
                    reload(&config, &executor).await
                }
                _ = self.restart.recv() => restart(&executor, stopping),
                _ = self.terminate.recv() => None,
                _ = self.interrupt.recv() => None,
            };
            let input = match input {
                Some(Ok(input)) => input,
                Some(Err(())) => continue,
                None if stopping => {
                    tracing::warn!("second signal: ending the remaining runs");
                    // Sending fails only if the node has just stopped.
                    let _ = control.send(Input::Shutdown { drain: Duration::ZERO }).await;
                    tokio::spawn(self.insist());
                    return Stop::Hurried;
                }
                None => {
                    stopping = true;
                    let running = executor.running();
                    let killed_after = config.settings().stop_timeout.get();
                    let timeout = config.drain_timeout.min(before_kill(killed_after.ok()));
                    let limit = match timeout {
                        Duration::MAX => "unlimited".to_owned(),
                        limit => format_go_duration(limit),
                    };
                    tracing::info!(
                        running,
                        drain_timeout = limit,
                        "stopping: waiting for the runs on this node; a second signal ends them"
                    );
                    let drain = patience(timeout);
                    executor.prepare_stop(drain);
                    Input::Shutdown { drain }
                }
            };
            if control.send(input).await.is_err() {
                return Stop::Patient;
            }
        }
    }

    /// Waits for SIGTERM, SIGINT or SIGUSR2.
    pub(super) async fn stop(&mut self) {
        tokio::select! {
            _ = self.restart.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }

    /// Ends the process at one more signal, or if it is still there after [`HURRY_MAX`].
    async fn insist(mut self) {
        tokio::select! {
            () = self.stop() => {}
            () = tokio::time::sleep(HURRY_MAX) => {}
        }
        tracing::warn!("exiting at once");
        stderr::flush(stderr::LAST_LINES_MAX);
        std::process::exit(1);
    }
}

/// Returns the input for SIGUSR2: an error for none, and `None` for a stop that waits.
fn restart(executor: &Executor, is_stopping: bool) -> Option<Result<Input, ()>> {
    IS_RESTART.store(true, Ordering::Relaxed);
    if !executor.can_detach() {
        return is_stopping.then_some(Err(()));
    }
    tracing::info!(running = executor.running(), "stopping for a restart: the runs continue");
    Some(Ok(Input::Detach))
}

/// How the node stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// After the running executions have ended.
    Patient,
    /// At once: running executions are ended.
    Hurried,
}

/// Returns how long a stop may take if the service manager kills the process after `stop_timeout`.
fn before_kill(stop_timeout: Option<Duration>) -> Duration {
    match stop_timeout {
        None | Some(Duration::MAX) => Duration::MAX,
        Some(limit) => limit - EXIT_TIME.min(limit / 2),
    }
}

/// Returns how long executions may go on, so that the whole stop takes no longer than
/// `drain_timeout`. After that time, a service manager would kill the process.
pub(super) fn patience(drain_timeout: Duration) -> Duration {
    match drain_timeout {
        Duration::MAX => Duration::MAX,
        limit => limit - END_TIME.min(limit / 2),
    }
}

/// Reads tags and log level again. The files are read on a blocking thread, not on those that move
/// bytes.
async fn reload(config: &AgentConfig, executor: &Executor) -> Option<Result<Input, ()>> {
    let reload = config.reload.clone();
    let plugins = PluginDirs::new(config.config_file.as_deref());
    let tagged = move |read: Reloaded| Reloaded { tags: plugins.tagged(read.tags), ..read };
    let read = tokio::task::spawn_blocking(move || reload.read().map(tagged)).await;
    Some(match read {
        Ok(Ok(reloaded)) => {
            for warning in &reloaded.warnings {
                tracing::warn!("{warning}");
            }
            tracing::info!(log_level = %reloaded.log_level, "read tags and log level again");
            executor.set_log_level(&reloaded.log_level.to_string());
            Ok(Input::Retag(reloaded.tags))
        }
        Ok(Err(error)) => {
            tracing::error!(%error, "cannot read the configuration again");
            Err(())
        }
        Err(error) => {
            tracing::error!(%error, "cannot read the configuration again");
            Err(())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_is_over_when_its_time_is() {
        let secs = Duration::from_secs;
        assert_eq!(patience(Duration::MAX), Duration::MAX);
        assert_eq!(patience(secs(10)), secs(7), "the rest is for those that are asked to end");
        assert_eq!(patience(secs(2)), secs(1));
        assert_eq!(patience(Duration::ZERO), Duration::ZERO);
        assert_eq!(before_kill(Some(Duration::MAX)), Duration::MAX);
        assert_eq!([900, 4, 0].map(|it| before_kill(Some(secs(it)))), [895, 2, 0].map(secs));
    }
}
