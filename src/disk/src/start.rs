//! Opens the storage of a node at its start: [`Started`].

use cronclave_core::codec::log::LogLimits;
use cronclave_core::codec::record::Recovered;
use cronclave_core::history::retention::Limits;
use cronclave_core::history::store::{HistoryError, Store};
use cronclave_core::id::NodeName;

use super::data_dir::DataDir;
use super::error::DataDirError;
use super::fs::DiskPath;
use super::history::{self, ArchiveError, Space};
use super::log_files::LogFiles;
use super::names::SNAPSHOT_DIR;
use super::snapshot_files;

/// A locked data directory whose log is recovered.
#[derive(Debug)]
#[non_exhaustive]
pub struct Started {
    /// The directory.
    pub data: DataDir,
    /// The content of the log, without the entries and the state, which stay on the disk.
    pub recovered: Recovered,
    /// The files of the log.
    pub log: LogFiles,
    /// The reason why the node has a new id, if this start has given it one.
    pub rejoins: Option<String>,
}

impl Started {
    /// Locks the data directory `dir`, and reads its log. A node that has lost files starts as a
    /// new one, if it has peers. After an error for lack of space, the call can be repeated.
    pub fn open(
        dir: &DiskPath,
        name: &NodeName,
        limits: LogLimits,
        expects_peers: bool,
    ) -> Result<Self, DataDirError> {
        let read = |rejoins| {
            let data = DataDir::open_at(dir, name)?.with_log_limits(limits);
            let (recovered, log) = data.recover_in_place()?;
            Ok(Self { data, recovered, log, rejoins })
        };
        let error = match read(None) {
            Err(error @ (DataDirError::Damaged { .. } | DataDirError::Log { .. })) => error,
            opened => return opened,
        };
        let (loss, aside) = DataDir::rejoin_at(dir, name, expects_peers)?.ok_or(error)?;
        let reason = loss.to_string();
        tracing::warn!(
            reason,
            kept = %aside.display(),
            "this node rejoins as a new one, and fetches its data from the other servers"
        );
        read(Some(reason))
    }

    /// Opens the history of a server. One that is damaged or behind the snapshot is replaced by the
    /// copy in the snapshot.
    pub fn open_history(&self, limits: Limits) -> Result<(Store, Space), ArchiveError> {
        let dir = self.data.dir();
        let (mut store, space) = match history::open_at(dir, limits) {
            Err(ArchiveError::Damaged { reason, .. }) => {
                let aside = history::put_aside_at(dir).map_err(ArchiveError::Io)?;
                tracing::warn!(
                    reason,
                    kept = %aside.display(),
                    "the execution history is damaged, and is restored from the snapshot and the log"
                );
                history::open_at(dir, limits)?
            }
            opened => opened?,
        };
        if let Some(snapshot) = &self.recovered.snapshot
            && store.upto() < Some(snapshot.index())
        {
            let dir = dir.join(SNAPSHOT_DIR);
            let blocks = snapshot_files::history(&dir, snapshot.file).map_err(ArchiveError::Io)?;
            let failed = |reason| ArchiveError::Damaged { path: dir.to_path_buf(), reason };
            let upto = blocks.upto().ok_or_else(|| failed("it contains no history".to_owned()))?;
            match store.replace(upto, blocks) {
                Err(HistoryError::Io(error)) => return Err(ArchiveError::Io(error)),
                result => result.map_err(|error| failed(error.to_string()))?,
            }
            tracing::warn!(%upto, "restored the execution history from the snapshot, because it was older");
        }
        Ok((store, space))
    }
}
