//! Opens the storage of a node at its start: [`Started`].

use std::sync::Arc;
use std::time::Duration;

use cronclave_consensus::codec::log::LogReader;
use cronclave_consensus::raft::BootOptions;
use cronclave_core::codec::log::LogLimits;
use cronclave_core::codec::record::Recovered;
use cronclave_core::codec::startup::Contents;
use cronclave_core::history::retention::Limits;
use cronclave_core::id::NodeName;

use super::data_dir::DataDir;
use super::error::DataDirError;
use super::examination::Examination;
use super::findings::Reporter;
use super::fs::DiskPath;
use super::history::{ArchiveError, ArchiveEvent, ArchiveSnapshots, HistoryFiles, Worker};
use super::log_files::LogFiles;
use super::scrubber::Scrubber;
use super::snapshot_files::Keep;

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
    /// Locks the data directory `dir`, and reads its log. A node that has lost what it promised
    /// starts as a new one, if it has peers.
    /// After an error for lack of space, the call can be repeated.
    pub fn open(
        dir: &DiskPath,
        name: &NodeName,
        limits: LogLimits,
        expects_peers: bool,
    ) -> Result<Self, DataDirError> {
        let read = |rejoins| {
            let data = DataDir::open_at(dir, name)?.with_log_limits(limits);
            let (recovered, log) = data.recover_promised(expects_peers)?;
            Ok(Self { data, recovered, log, rejoins })
        };
        let error = match read(None) {
            Err(error @ (DataDirError::Damaged { .. } | DataDirError::Log { .. })) => error,
            opened => return opened,
        };
        let loss = |found: Contents| {
            Ok(Examination::new(dir, found, limits, Keep::NoState)?.promised(true)?.err())
        };
        let (loss, aside) = DataDir::rejoin(dir, name, expects_peers, loss)?.ok_or(error)?;
        let reason = loss.to_string();
        tracing::warn!(
            reason,
            kept = %aside.display(),
            "this node rejoins as a new one, and fetches its data from the other servers"
        );
        read(Some(reason)).inspect(|it| it.data.findings.get().found += 1)
    }

    /// Opens the history of a server, and repairs it as far as its other files allow.
    pub fn open_history(
        &self,
        limits: Limits,
        report: Box<dyn Fn(ArchiveEvent) + Send>,
        repairs: Reporter,
    ) -> Result<Worker, ArchiveError> {
        let snapshots = self.data.snapshots().place().clone();
        let files = HistoryFiles::new(self.data.dir(), limits, self.log.reader(), snapshots);
        let worker = Worker::repairing(files, &self.recovered, report, Arc::clone(&repairs))?;
        Ok(worker.reporting_to(self.data.dir(), repairs))
    }

    /// Returns a scrubber that pauses for `interval` between its passes.
    pub fn scrubber(
        &self,
        history: Option<ArchiveSnapshots>,
        interval: Duration,
        report: Reporter,
    ) -> Scrubber {
        let (dir, findings) = (self.data.dir().clone(), Arc::clone(&self.data.findings));
        Scrubber::new(dir, self.log.reader(), history, findings, interval, report)
    }

    /// Returns the options with which a node boots from such files.
    pub fn boot_options<'a>(log: LogReader) -> BootOptions<'a> {
        let mut options = BootOptions::default().with_log(Some(log));
        options.fetches_snapshot = true;
        options
    }
}
