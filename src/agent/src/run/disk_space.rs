//! Gets a node through its start on a full disk: [`with_space`].

use std::io;
use std::time::Duration;

use cronclave_disk::history::ArchiveError;
use cronclave_disk::{DataDirError, Reserve, is_full};
use cronclave_process::exit::ExitError;

use super::waiting::Waiting;

/// Pause before something is tried again for which the disk had no space.
pub(super) const FULL_PAUSE: Duration = Duration::from_secs(1);

/// How often a reserve that was used is filled again, if there is space.
const REFILL_EVERY: Duration = Duration::from_secs(30);

/// Reason why a step of the start has failed.
#[derive(Debug)]
pub(super) struct StepError {
    pub(super) error: ExitError,
    /// Whether the step only lacks disk space.
    pub(super) is_full: bool,
}

impl From<ExitError> for StepError {
    fn from(error: ExitError) -> Self {
        Self { error, is_full: false }
    }
}

impl From<DataDirError> for StepError {
    fn from(error: DataDirError) -> Self {
        Self { is_full: error.is_full(), error: error.into() }
    }
}

impl From<ArchiveError> for StepError {
    fn from(error: ArchiveError) -> Self {
        let is_full = matches!(&error, ArchiveError::Io(error) if is_full(error));
        Self { is_full, error: error.into() }
    }
}

/// Carries out a step of the start. While it finds the disk full, it is repeated: with space from
/// the reserve, and after that until there is space or the node is told to stop.
pub(super) async fn with_space<T>(
    reserve: &Reserve,
    waiting: &mut Waiting<'_>,
    mut step: impl FnMut() -> Result<T, StepError>,
) -> Result<T, ExitError> {
    let mut has_warned = false;
    loop {
        let error = match step() {
            Err(StepError { error, is_full: true }) => error,
            result => return result.map_err(|failed| failed.error),
        };
        if reserve.release_part() {
            tracing::warn!(%error, "the disk is full: this start uses reserved space");
            continue;
        }
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(%error, "the disk is full: this node starts as soon as there is space");
        }
        if waiting.pause(FULL_PAUSE, format!("waits for disk space: {error}")).await {
            return Err(error);
        }
    }
}

/// Keeps the reserve filled for as long as the node runs.
pub(super) async fn keep_filled(reserve: Reserve) {
    loop {
        let reserve = reserve.clone();
        let filled = tokio::task::spawn_blocking(move || reserve.refill()).await;
        if let Err(error) = filled.map_err(io::Error::other).flatten() {
            tracing::debug!(%error, "cannot reserve space for a start on a full disk");
        }
        tokio::time::sleep(REFILL_EVERY).await;
    }
}
