//! Starts the threads of the storage beside that of the log: history, snapshots and scrubber.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use cronclave_config::AgentConfig;
use cronclave_core::history::retention::Limits;
use cronclave_core::node::io::Input;
use cronclave_disk::history::{Archive, ArchiveEvent};
use cronclave_disk::{Reporter, SnapshotEvent, Snapshots, Started};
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
    inputs: &mpsc::Sender<Input>,
) -> Result<ServerStorage, StepError> {
    let worker =
        started.open_history(limits, Box::new(sender(archive_events)), reporter(inputs))?;
    let (rows, upto) = (worker.store().rows(), worker.store().upto());
    tracing::info!(rows, ?upto, "opened the execution history");
    let archive = Archive::run(worker).map_err(no_thread("the execution history"))?;
    let (history, report) = (Arc::new(archive.snapshots()), Arc::new(sender(snapshot_events)));
    let files = started.data.snapshots().reporting_to(reporter(inputs));
    let snapshots = Snapshots::start(files, history, report);
    Ok(ServerStorage { archive, snapshots: snapshots.map_err(no_thread("snapshots"))? })
}

/// Returns the pause between two checks of all files; zero for none.
pub(super) fn scrub_interval(config: &AgentConfig) -> Duration {
    config.settings().scrub_interval.get().unwrap_or_default()
}

/// Starts the thread that looks for damage. It ends when the result is dropped.
pub(super) fn scrub(
    config: &AgentConfig,
    started: &Started,
    storage: Option<&ServerStorage>,
    inputs: &mpsc::Sender<Input>,
) -> Result<Sender<()>, ExitError> {
    let history = storage.map(|it| it.archive.snapshots());
    let mut scrubber = started.scrubber(history, scrub_interval(config), reporter(inputs));
    let (running, ended) = channel();
    let run =
        move || while ended.recv_timeout(scrubber.step()) == Err(RecvTimeoutError::Timeout) {};
    let thread = std::thread::Builder::new().name("cronclave-scrub".into()).spawn(run);
    thread.map(|_| running).map_err(no_thread("the scrubber"))
}

/// Returns a function that sends to `events`. That fails only if the node is gone.
fn sender<T>(events: &mpsc::Sender<T>) -> impl Fn(T) + use<T> {
    let events = events.clone();
    move |event| drop(events.blocking_send(event))
}

fn reporter(inputs: &mpsc::Sender<Input>) -> Reporter {
    let send = sender(inputs);
    Arc::new(move |event| send(Input::Repair(event)))
}

fn no_thread(purpose: &'static str) -> impl Fn(io::Error) -> ExitError {
    move |error| ExitError::Environment(format!("cannot start the thread for {purpose}: {error}"))
}
