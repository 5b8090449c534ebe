//! Keeps signals that have no meaning for a node from ending it: [`catch`].
//!
//! Log rotation sends SIGUSR1, and scripts for Dkron send signals that Go programs ignore. SIGQUIT
//! and SIGABRT still end the process with a core dump: that is their purpose.

use std::time::Duration;

use nix::libc::{SIGRTMAX, SIGRTMIN};
use nix::sys::signal::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

/// Signals that end a process by default, apart from the real-time signals. After SIGXFSZ, the
/// write that caused it fails with an error.
const UNUSED: [Signal; 9] = [
    Signal::SIGALRM,
    Signal::SIGIO,
    Signal::SIGPROF,
    Signal::SIGPWR,
    Signal::SIGSTKFLT,
    Signal::SIGUSR1,
    Signal::SIGVTALRM,
    Signal::SIGXCPU,
    Signal::SIGXFSZ,
];

/// Shortest time between two log lines about the same signal. A log file that has reached its size
/// limit answers each line with another signal.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// Logs these signals from now on. They get handlers instead of being ignored, because jobs would
/// inherit that. Has to be called within a runtime.
pub fn catch() {
    for number in UNUSED.into_iter().map(|it| it as i32).chain(SIGRTMIN()..=SIGRTMAX()) {
        let name =
            Signal::try_from(number).map_or_else(|_| number.to_string(), |it| it.to_string());
        match signal(SignalKind::from_raw(number)) {
            Ok(mut received) => drop(tokio::spawn(async move {
                while received.recv().await.is_some() {
                    tracing::info!(
                        signal = name,
                        "ignored a signal that has no meaning for a node"
                    );
                    sleep(LOG_EVERY).await;
                }
            })),
            Err(error) => tracing::debug!(signal = name, %error, "cannot handle a signal"),
        }
    }
}
