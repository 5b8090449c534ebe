//! A command that has started, with or without a guard: [`StartedProcess`].

use std::future::{Future, pending};
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use cronclave_process::orphans::Awaited;
use tokio::process::Child;
use tokio::time::timeout;

use super::ending::{Ended, Ending, Sighting, Work as _};
use super::guard::{Expiry, Guard};
use super::run_processes::{GuardState, RunProcesses};

/// How long the processes that a command with a lease leaves behind may take to end by themselves,
/// at least. A script does not wait for a filter of its output, as in `exec > >(tee log)`.
const FINISH_TIME: Duration = Duration::from_secs(5);

/// The first process of a command, and all that stem from it.
pub(super) struct StartedProcess {
    pub(super) first: FirstProcess,
    pub(super) all: RunProcesses,
}

/// The first process of a command.
pub(super) enum FirstProcess {
    /// A child of this process.
    Child { child: Child, _awaited: Awaited },
    /// A child of this guard.
    Guarded(Guard),
}

impl FirstProcess {
    async fn wait(&mut self) -> io::Result<ExitStatus> {
        match self {
            Self::Child { child, .. } => child.wait().await,
            Self::Guarded(guard) => guard.wait().await,
        }
    }
}

impl StartedProcess {
    /// Waits for the end of the first process. Later calls return the same status.
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.first.wait().await;
        self.all.cgroup().close();
        status
    }

    /// Returns what its guard has killed by itself, if the lease has ended.
    pub(super) fn expiry(&self) -> Option<Expiry> {
        if let FirstProcess::Guarded(guard) = &self.first { guard.expiry() } else { None }
    }

    /// Ends all processes, with a grace period that is over at `deadline` at the latest.
    pub(super) async fn end_by(
        &mut self,
        ending: &Ending,
        deadline: impl Future<Output = ()>,
    ) -> Ended {
        let Self { first, all } = self;
        let cgroup = all.cgroup().clone();
        // As a zombie, the first process would keep its group in existence.
        let reaped = async {
            let _ = first.wait().await;
            cgroup.close();
            pending().await
        };
        tokio::select! {
            biased;
            never = reaped => never,
            ended = ending.end_by(all, deadline) => ended,
        }
    }

    /// Ends what a command with a lease has left running after its own end, since nothing would
    /// renew the lease for that. It first gets a moment to finish, unless `stop` comes earlier.
    /// The grace period after that is over at `deadline` at the latest.
    ///
    /// Returns the name of a process that had to be ended, and the result.
    pub(super) async fn end_rest(
        &mut self,
        ending: &Ending,
        stop: impl Future,
        deadline: impl Future<Output = ()>,
    ) -> Option<(String, Ended)> {
        let FirstProcess::Guarded(guard) = &mut self.first else { return None };
        let state = tokio::select! {
            biased;
            state = timeout(FINISH_TIME.max(ending.grace.duration()), guard.ended()) => state.ok(),
            _ = stop => None,
        };
        let (Sighting::Alive(name) | Sighting::Unknown(name)) = self.all.look().await else {
            return None;
        };
        let ended = match state {
            // Each moment gives a process time to get away from a parent that shows where it is.
            Some(GuardState::Killed) => ending.kill(&mut self.all).await,
            Some(GuardState::Watching | GuardState::Empty) | None => {
                ending.end_by(&mut self.all, deadline).await
            }
        };
        Some((name, ended))
    }
}
