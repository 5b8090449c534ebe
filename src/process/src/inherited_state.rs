//! Keeps what the agent has inherited from the programs that it starts: blocked and ignored
//! signals ([`unblock_signals`], [`reset`]), open files, and its terminal
//! ([`leave_terminal`]).
//!
//! A job has to behave the same whether its agent was started by systemd, by `nohup`, or by a
//! script that holds a lock.

use std::io;
use std::sync::LazyLock;

use nix::sys::signal::{SigSet, Signal};
use process_wrap::std::{CommandWrap, CommandWrapper, ProcessSession};
use procfs::process::Process;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

/// The first descriptor after the standard streams.
const FIRST_FILE: i32 = 3;

/// Signals that stay ignored. The standard library resets SIGPIPE in each child. With a handler for
/// the other two, an agent in the background would repeat a write to its terminal for ever.
const STAY_IGNORED: [Signal; 3] = [Signal::SIGPIPE, Signal::SIGTTIN, Signal::SIGTTOU];

/// Unblocks all signals for this thread and those that it starts. Has to be called before the
/// threads of a runtime are started.
pub fn unblock_signals() {
    if let Err(errno) = SigSet::empty().thread_set_mask() {
        tracing::warn!(%errno, "cannot unblock signals: jobs may not get SIGTERM");
    }
}

/// Keeps the ignored signals and the open files of this process from its children. Has to be called
/// within a runtime.
pub fn reset() {
    // The agent keeps them open, because they may hold a lock.
    close_fds::set_fds_cloexec_threadsafe(FIRST_FILE, &[]);
    let status = Process::myself().and_then(|agent| agent.status());
    let ignored = status.map_or(0, |status| status.sigign);
    let stays = |number: &i32| Signal::try_from(*number).is_ok_and(|it| STAY_IGNORED.contains(&it));
    for number in (1..=64).filter(|number| ignored & (1 << (number - 1)) != 0 && !stays(number)) {
        // A child inherits that a signal is ignored, but gets the default for one with a handler.
        // The handler stays after its stream is dropped, and does nothing.
        if let Err(error) = signal(SignalKind::from_raw(number)) {
            tracing::debug!(number, %error, "jobs inherit an ignored signal");
        }
    }
}

/// Lets `command` start a session without a terminal, if this process has a controlling terminal.
/// Returns whether it does; the process then also leads a new process group. Otherwise a program
/// that asks a question at `/dev/tty` would wait or be stopped for ever.
///
/// Without a terminal no session is started, because that takes a copy of the whole agent (`fork`).
///
/// # Errors
/// If the command cannot be changed.
pub fn leave_terminal(command: &mut Command) -> io::Result<bool> {
    static HAS_TERMINAL: LazyLock<bool> = LazyLock::new(|| {
        Process::myself().and_then(|agent| agent.stat()).is_ok_and(|stat| stat.tty_nr != 0)
    });
    if *HAS_TERMINAL {
        // The second argument is for wrappers that depend on others.
        ProcessSession.pre_spawn(command.as_std_mut(), &CommandWrap::with_new("", |_| {}))?;
    }
    Ok(*HAS_TERMINAL)
}
