//! Opens the execution history and the snapshots of a server at its start: [`start`].

use std::sync::Arc;

use cronclave_core::codec::record::{Recovered, Snapshot};
use cronclave_core::history::retention::Limits;
use cronclave_core::history::store::{HistoryError, Store};
use cronclave_disk::history::{Archive, ArchiveError, ArchiveEvent, Space};
use cronclave_disk::{DataDir, DataDirError, SnapshotEvent, Snapshots, history, is_full};
use cronclave_process::exit::ExitError;
use tokio::sync::mpsc;

use super::disk_space::StepError;
use crate::node_io::ServerStorage;

/// Starts the threads for the execution history and the snapshots of a server.
pub(super) fn start(
    data: &DataDir,
    limits: Limits,
    recovered: &Recovered,
    archive_events: &mpsc::Sender<ArchiveEvent>,
    snapshot_events: &mpsc::Sender<SnapshotEvent>,
) -> Result<ServerStorage, StepError> {
    let archive = start_archive(data, limits, recovered, archive_events.clone())?;
    let snapshot_events = snapshot_events.clone();
    let report = Arc::new(move |event| {
        // It fails only if the node is gone, and then nobody waits for the result.
        let _ = snapshot_events.blocking_send(event);
    });
    let history = Arc::new(archive.snapshots());
    let snapshots = Snapshots::start(data.snapshots(), history, report).map_err(|error| {
        ExitError::Environment(format!("cannot start the thread for snapshots: {error}"))
    })?;
    Ok(ServerStorage { archive, snapshots })
}

fn start_archive(
    data: &DataDir,
    limits: Limits,
    recovered: &Recovered,
    events: mpsc::Sender<ArchiveEvent>,
) -> Result<Archive, StepError> {
    let (mut store, space) = open_history(data, limits)?;
    if let Some(snapshot) = &recovered.snapshot
        && store.upto() < Some(snapshot.index())
    {
        take_history_of(data, snapshot, &mut store)?;
    }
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

/// Opens the history. A damaged one is moved aside, since snapshot and log have all that it had.
fn open_history(data: &DataDir, limits: Limits) -> Result<(Store, Space), ArchiveError> {
    let opened = history::open(data.path(), limits);
    let Err(ArchiveError::Damaged { reason, .. }) = opened else { return opened };
    let aside = history::put_aside(data.path()).map_err(ArchiveError::Io)?;
    tracing::warn!(
        reason,
        kept = %aside.display(),
        "the execution history is damaged, and is restored from the snapshot and the log"
    );
    history::open(data.path(), limits)
}

/// Replaces the history with that of the snapshot, because it is behind the snapshot. Either the
/// node died after it had received a snapshot and before it replaced the history, or the history's
/// file was moved away.
fn take_history_of(
    data: &DataDir,
    snapshot: &Snapshot,
    store: &mut Store,
) -> Result<(), StepError> {
    let before = store.upto();
    let blocks = data.history_of(snapshot.file)?;
    let failed = |reason: String| {
        let (dir, index) = (data.path().display(), snapshot.index());
        ExitError::Damaged(format!(
            "data-dir {dir}: cannot restore the execution history from the snapshot up to {index}: \
             {reason}"
        ))
    };
    let upto = blocks.upto().ok_or_else(|| failed("it contains no history".to_owned()))?;
    match store.replace(upto, blocks) {
        Err(HistoryError::Io(error)) if is_full(&error) => {
            return Err(DataDirError::Io(error).into());
        }
        result => result.map_err(|error| failed(error.to_string()))?,
    }
    tracing::warn!(
        ?before,
        %upto,
        "restored the execution history from the snapshot, because it was older"
    );
    Ok(())
}
