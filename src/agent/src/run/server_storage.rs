//! Opens the execution history and the snapshots of a server at its start: [`start`].

use std::sync::Arc;

use cronclave_core::history::retention::Limits;
use cronclave_disk::history::{Archive, ArchiveEvent};
use cronclave_disk::{SnapshotEvent, Snapshots, Started};
use cronclave_process::exit::ExitError;
use tokio::sync::mpsc;

use super::disk_space::StepError;
use crate::node_io::ServerStorage;

/// Starts the threads for the execution history and the snapshots of a server.
pub(super) fn start(
    started: &Started,
    limits: Limits,
    archive_events: &mpsc::Sender<ArchiveEvent>,
    snapshot_events: &mpsc::Sender<SnapshotEvent>,
) -> Result<ServerStorage, StepError> {
    let archive = start_archive(started, limits, archive_events.clone())?;
    let snapshot_events = snapshot_events.clone();
    let report = Arc::new(move |event| {
        // It fails only if the node is gone, and then nobody waits for the result.
        let _ = snapshot_events.blocking_send(event);
    });
    let history = Arc::new(archive.snapshots());
    let snapshots =
        Snapshots::start(started.data.snapshots(), history, report).map_err(|error| {
            ExitError::Environment(format!("cannot start the thread for snapshots: {error}"))
        })?;
    Ok(ServerStorage { archive, snapshots })
}

fn start_archive(
    started: &Started,
    limits: Limits,
    events: mpsc::Sender<ArchiveEvent>,
) -> Result<Archive, StepError> {
    let (store, space) = started.open_history(limits)?;
    tracing::info!(rows = store.rows(), upto = ?store.upto(), "opened the execution history");
    let report = Box::new(move |event| {
        // It fails only if the node is gone, and then nobody waits for the result.
        let _ = events.blocking_send(event);
    });
    Archive::start(store, space, report).map_err(|error| {
        ExitError::Environment(format!(
            "cannot start the thread for the execution history: {error}"
        ))
        .into()
    })
}
