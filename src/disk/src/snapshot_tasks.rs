//! Carries out the tasks of an engine on its snapshot files, one at a time and without waiting.

use std::io::{self, ErrorKind};

use cronclave_core::codec::snapshot::SnapshotFile;
use cronclave_core::consensus::{SnapshotDone, SnapshotSource, SnapshotTask, TaskId};
use cronclave_core::id::LogIndex;

use super::files::is_full;
use super::snapshot_files::{Blocks, Place, PutBlock, SnapshotFiles};

/// The execution history, as snapshots include it and restore it.
pub trait History: Send + Sync {
    /// Syncs all changes by entries up to `index`, and passes all blocks of the history to `put`.
    /// Returns the last entry whose changes they contain: `index`, or a later one.
    ///
    /// # Errors
    /// The error of `put`, which ends the export, or an error of reading the history.
    fn export(&self, index: LogIndex, put: PutBlock<'_>) -> io::Result<Option<LogIndex>>;

    /// Like [`History::export`], but a history that is too large to be copied without need is only
    /// synced, and `None` is returned.
    ///
    /// # Errors
    /// As [`History::export`].
    fn export_if_small(&self, index: LogIndex, put: PutBlock<'_>) -> io::Result<Option<LogIndex>> {
        self.export(index, put)
    }

    /// Replaces the history by the blocks of a snapshot, and syncs it.
    ///
    /// # Errors
    /// [`ErrorKind::StorageFull`] if the blocks do not fit on the disk, and then nothing has
    /// changed; or any other error.
    fn replace(&self, blocks: Blocks) -> io::Result<()>;
}

/// The remainder of a task after [`SnapshotFiles::perform`].
#[derive(Debug)]
pub enum Performed {
    /// The task is done. Some tasks have no answer.
    Done(Option<SnapshotDone>),
    /// A snapshot has to be built, beside the later tasks.
    ToBuild(SnapshotSource),
    /// A received snapshot has its name. Its history has to replace that of the server.
    Named(SnapshotFile),
}

impl SnapshotFiles {
    /// Does the part of `task` that needs no history. An error is final.
    #[doc(hidden)]
    pub fn perform(&mut self, task: SnapshotTask) -> io::Result<Performed> {
        let _observing = self.place().heartbeat.begin_task();
        let done = match task {
            SnapshotTask::Build(source) => {
                self.place().findings.get().is_building = true;
                return Ok(Performed::ToBuild(source));
            }
            SnapshotTask::Read { file, offset, len } => {
                let read = self.read(file, offset, len);
                if let Err(error) = &read {
                    tracing::warn!(%error, "cannot read a snapshot");
                }
                SnapshotDone::Read(read.ok())
            }
            SnapshotTask::Close { file } => {
                self.close(file);
                return Ok(Performed::Done(None));
            }
            SnapshotTask::Receive { file, offset, data } => {
                SnapshotDone::Received(match self.receive(file, offset, &data) {
                    Ok(()) => Ok(()),
                    // These parts were on their way when an earlier one did not fit on the disk.
                    Err(error) if error.kind() == ErrorKind::InvalidInput || is_full(&error) => {
                        Err(error.to_string())
                    }
                    Err(error) => return Err(error),
                })
            }
            SnapshotTask::Verify { file, meta, restore } => {
                let verified = match self.verify(file) {
                    Ok((covers, mut state)) if covers == meta => {
                        restore.read(&mut state).map_err(|error| error.to_string())
                    }
                    Ok(_) => Err("it is not the announced snapshot".to_owned()),
                    Err(reason) => Err(reason),
                };
                if verified.is_err() {
                    self.discard(file)?;
                }
                SnapshotDone::Verified(verified)
            }

            SnapshotTask::Install { file } => {
                return self.install(file).map(|()| Performed::Named(file));
            }
            SnapshotTask::Discard { file } => {
                return self.discard(file).map(|()| Performed::Done(None));
            }
        };
        Ok(Performed::Done(Some(done)))
    }

    /// Builds a snapshot on this thread.
    #[doc(hidden)]
    pub fn build(
        &self,
        id: TaskId,
        source: &SnapshotSource,
        history: &dyn History,
    ) -> io::Result<SnapshotDone> {
        self.place().build_with(id, source, history, &|| Ok(()))
    }
}

impl Place {
    /// Builds a snapshot, with a copy of the history if it needs one. An error of `go_on` ends it.
    pub(super) fn build_with(
        &self,
        id: TaskId,
        source: &SnapshotSource,
        history: &dyn History,
        go_on: &dyn Fn() -> io::Result<()>,
    ) -> io::Result<SnapshotDone> {
        let (_observing, mut is_omitted) = (self.heartbeat.begin_task(), false);
        let mut export = |put: PutBlock<'_>| match source.needs_history() {
            true => history.export(source.index, put),
            false => history
                .export_if_small(source.index, put)
                .inspect(|upto| is_omitted = upto.is_none()),
        };
        let built = self.build(id.0, source, &mut export, go_on);
        self.findings.get().lacks_room = built.as_ref().is_err_and(is_full);
        let file = built?;
        self.findings.get().is_building = false;
        Ok(if is_omitted {
            SnapshotDone::BuiltWithoutHistory(file)
        } else {
            SnapshotDone::Built(file)
        })
    }
}
