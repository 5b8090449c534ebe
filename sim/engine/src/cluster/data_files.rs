//! The files of a data directory beside log and snapshots, the loss of files, and the checker `lost
//! files`: a node that starts under its old id has all that it had before the loss.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;

use bytes::Bytes;
use cronclave_core::codec::log::{LogLimits, Owner, SegmentNumber};
use cronclave_core::codec::record::Recovered;
use cronclave_core::codec::startup::{Contents, StartError, StoredNode};
use cronclave_core::codec::superblock::{SYNC_EVERY, SuperblockWriter};
use cronclave_core::consensus::survey;
use cronclave_core::id::Boot;
use cronclave_core::node::config::NodeConfig;
use cronclave_core::time::Mono;

use super::Sim;
use super::machine::{Machine, empty_snapshots, host_name};
use crate::check::observations::Loss;
use crate::plan::{Files, Keep};
use crate::story::What;

const CHECKER: &str = "lost files";

/// The length of a segment's file, which is allocated in advance.
const ALLOCATED: u64 = u64::MAX;

/// `node.json` and the superblock.
#[derive(Clone, Debug, Default)]
pub(crate) struct DataFiles {
    node: Option<StoredNode>,
    pub(super) peers: Vec<SocketAddr>,
    superblock: Option<Vec<u8>>,
    /// The superblock as it is on the disk for certain, and the time of the next periodic sync.
    synced: (Vec<u8>, Mono),
    /// Whether a power cut has taken the last writes of the superblock, until the next start.
    is_behind: bool,
    /// The number of writes of the superblock, and of those before its last sync.
    writes: u64,
    synced_writes: u64,
    writer: Option<SuperblockWriter>,
    truncated: BTreeSet<SegmentNumber>,
    /// The synced content of the log before files were lost, until the next start.
    before_loss: Option<Box<Recovered>>,
}

impl DataFiles {
    fn sync(&mut self) {
        if let (Some(writer), Some(bytes)) = (&mut self.writer, &self.superblock) {
            writer.on_synced();
            self.synced_writes = self.writes;
            self.synced.0.clone_from(bytes);
        }
    }

    /// The power fails. A torn write keeps every other byte.
    pub(super) fn crash(&mut self, keep: Keep) {
        let Some(bytes) = &mut self.superblock else { return };
        if keep != Keep::All {
            self.is_behind |= *bytes != self.synced.0;
            let lost =
                bytes.iter_mut().zip(&self.synced.0).step_by(1 + usize::from(keep == Keep::Torn));
            lost.for_each(|(byte, synced)| *byte = *synced);
        }
        self.synced.0.clone_from(bytes);
    }
}

impl Machine {
    fn contents(&self) -> Contents {
        let mut contents = Contents::default();
        (contents.node, contents.superblock) = (self.files.node, self.files.superblock.clone());
        let len = |number, len| {
            if self.files.truncated.contains(&number) { len as u64 } else { ALLOCATED }
        };
        contents.segments = self.disk.segments().map(|it| (it.0, len(it.0, it.1))).collect();
        contents.leaves_entries = true;
        contents.history_lost_at = self.history_lost_at();
        contents.has_other_files = self.files.writer.is_some();
        contents
    }

    /// Returns why no node may start with these files.
    pub(super) fn start_error(&self) -> Option<StartError> {
        let contents = Some(self.contents()).filter(|it| !it.is_empty())?;
        let load = |number| {
            Ok::<_, Infallible>(Bytes::copy_from_slice(self.disk.file(number).unwrap_or_default()))
        };
        let Ok(found) = contents.examine(LogLimits::default(), load, self.snapshots.newest());
        found.err()
    }

    /// Updates the superblock, after a write of the log is done.
    pub(super) fn follow_log(&mut self) {
        let files = &mut self.files;
        let (Some(writer), Some(bytes)) = (&mut files.writer, &mut files.superblock) else {
            return;
        };
        let Some(write) = writer.follow(self.disk.writer(), ALLOCATED) else { return };
        bytes[write.at..][..write.bytes.len()].copy_from_slice(&write.bytes);
        files.writes += 1;
        if write.needs_sync {
            files.sync();
        }
    }

    /// Stores the cluster and the peers of the running node, and syncs the superblock if it is due.
    pub(super) fn maintain_files(&mut self, now: Mono) {
        let (Some(host), Some(stored)) = (&self.host, &mut self.files.node) else { return };
        if self.disk_faults.hangs || self.disk_faults.is_full {
            return;
        }
        if let Some(cluster) = host.view().cluster() {
            stored.owner.cluster = Some(cluster);
            self.disk.set_cluster(cluster);
        }
        if let Some(peers) = host.view().other_voters() {
            (stored.has_peers, self.files.peers) = (Some(!peers.is_empty()), peers);
        }
        if now >= self.files.synced.1 {
            self.files.sync();
            self.files.synced.1 = now + SYNC_EVERY;
        }
    }
}

impl Sim {
    /// Stops a machine, and takes files away from it.
    pub(super) fn lose_files(&mut self, host: usize, files: Files) {
        let before = self.machines[host].read_disk_without_power();
        if self.machines[host].files.before_loss.is_none() {
            self.crash(host, Keep::All);
        }
        let machine = &mut self.machines[host];
        if machine.files.before_loss.is_none() {
            machine.files.before_loss = before.map(Box::new);
            machine.lost_disks += 1;
        }
        let segments: Vec<(SegmentNumber, usize)> = machine.disk.segments().collect();
        let any = segments.get(self.draws.crash.index(segments.len().max(1)));
        match files {
            Files::Log => segments.iter().for_each(|it| machine.disk.replace_file(it.0, None)),
            Files::Segment => any.iter().for_each(|it| machine.disk.replace_file(it.0, None)),
            Files::SegmentEnd => {
                if let Some(&(number, len)) = any {
                    let left = self.draws.crash.index(len.max(1));
                    let bytes = machine.disk.file(number).map(|it| it[..left].to_vec());
                    machine.disk.replace_file(number, bytes);
                    machine.files.truncated.insert(number);
                }
            }
            Files::NewerLog => {
                for &(number, _) in &segments {
                    let older = machine.image.as_ref().and_then(|it| it.1.disk.file(number));
                    machine.disk.replace_file(number, older.map(<[u8]>::to_vec));
                }
                // To lack only the last second before a power cut is beyond `identity.md`.
                // The copy also has the write that was in progress.
                let copied = machine.image.as_ref().map_or(0, |it| it.1.files.writes + 1);
                if machine.files.is_behind && copied >= machine.files.synced_writes {
                    segments.iter().for_each(|it| machine.disk.replace_file(it.0, None));
                }
            }
            Files::Snapshot => machine.snapshots = empty_snapshots(&machine.config),
            Files::Superblock => machine.files.superblock = None,
            Files::History => machine.history = Default::default(),
            Files::NodeFile => machine.files.node = None,
        }
        machine.disk_faults.is_corrupt = true;
        self.show_disk(host, None, Loss::Disk);
    }

    /// Decides as a starting node does. One that has lost files and has peers gets a new id.
    pub(super) fn examine_files(&mut self, host: usize) -> Result<(), StartError> {
        let machine = &mut self.machines[host];
        let Some(error) = machine.start_error() else { return Ok(()) };
        let (contents, config) = (machine.contents(), &machine.config);
        let may_rejoin = contents.may_rejoin(NodeConfig::expects_peers(config.role, &config.join));
        // A node that gives up files which nobody has touched is reported like one that halts.
        if !(matches!(error, StartError::Incomplete(_))
            && may_rejoin
            && machine.disk_faults.is_corrupt)
        {
            return Err(error);
        }
        let cluster = contents.cluster().or(config.joins);
        machine.take_new_identity(&self.options, self.draws.boot.any(), cluster, Vec::new());
        self.tell(host, || What::Event(format!("it starts again with an empty disk: {error}")));
        self.show_disk(host, None, Loss::Disk);
        Ok(())
    }

    /// Writes the files of a start that has recovered and repaired its log.
    pub(super) fn begin_files(&mut self, host: usize, recovered: &Recovered) {
        let machine = &mut self.machines[host];
        let (files, boot) = (&mut machine.files, Boot(machine.boots));
        let owner = Owner { node: machine.config.id(), cluster: None };
        let node = files.node.get_or_insert(StoredNode::new(owner, boot));
        (node.boot, node.has_superblock) = (boot, true);
        let (writer, bytes) = SuperblockWriter::new(machine.disk.writer(), boot, ALLOCATED);
        (files.writer, files.superblock, files.is_behind) = (Some(writer), Some(bytes), false);
        files.sync();
        // A server in doubt fetches its last entries again before it votes.
        let may_lack_end = recovered.doubt.is_some() && files.truncated.is_empty();
        files.truncated.clear();
        let Some(before) = files.before_loss.take() else { return };
        self.own_checks.compared(CHECKER, 1);
        let last = |log: &Recovered| log.entries.last().map(|(index, term, _)| (*term, *index));
        let term = |log| survey(log).ok().and_then(|it| it.term);
        if term(recovered) < term(&before) || (last(recovered) < last(&before) && !may_lack_end) {
            let text = format!("{} starts under its old id with less than it had", host_name(host));
            self.violated(CHECKER, &text);
        }
    }
}
