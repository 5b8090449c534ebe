//! Snapshots sent to a follower.
//!
//! The follower's first acknowledgement says how much of the file it already has: nothing, or a
//! part left by an interrupted transfer. From there on, the file is read part by part and sent in
//! chunks, with a limit on unacknowledged bytes. The follower acknowledges what it has written,
//! so a slow disk there slows down the reading here.
//!
//! The file stays readable until the transfer ends, even if a newer snapshot has replaced it.
//! Otherwise a transfer that takes longer than the leader needs for its next snapshot would never
//! complete.
//!
//! **Invariants**
//! - At most [`WINDOW_BYTES`] are in memory or on the network.
//! - A transfer fails if the follower sends nothing for a while. openraft then starts it again.

use bytes::Bytes;
use openraft::errors::{StreamingError, Timeout, Unreachable};
use openraft::network::RPCTypes;
use openraft::raft::SnapshotResponse;
use openraft::rt::{AsyncRuntime, MpscReceiver as _};

use super::channels::mpsc;
use super::message::{Message, RpcId};
use super::network::{Net, Progress, no_session};
use super::runtime::Host;
use super::snapshots::SnapshotTask;
use super::types::{Snapshot, TypeConfig, Vote};
use crate::codec::snapshot::SnapshotFile;
use crate::id::NodeId;
use crate::planted::stress::{Limit, limit};

/// Size of a part that is read at once, and of the largest chunk that a follower accepts.
pub(crate) const PART_BYTES: usize = 256 << 10;
/// Size of a chunk: bytes of a snapshot in one message. A heartbeat has to wait for a message that
/// has begun to leave.
const CHUNK_BYTES: usize = 32 << 10;
/// Maximum number of unacknowledged bytes.
pub(crate) const WINDOW_BYTES: u64 = 8 << 20;
/// The same for a follower that names no limit.
const OLD_WINDOW_BYTES: u64 = 1 << 20;
/// Maximum number of waiting messages from the follower. More are dropped. A follower sends one
/// message for each chunk, and one now and then while it installs the snapshot.
const PROGRESS_MAX: usize = 2 * WINDOW_BYTES as usize / CHUNK_BYTES;

type C = TypeConfig;

/// A snapshot that is being sent to a follower. See the module's documentation.
pub(crate) struct Sending {
    net: Net,
    session: u64,
    peer: NodeId,
    rpc: RpcId,
    file: SnapshotFile,
    /// Position up to which the file was sent; `None` until the follower has said where to begin.
    sent: Option<u64>,
    received: u64,
    /// Number of bytes after `received` that the follower accepts.
    window: u64,
    reading: Reading,
    progress: mpsc::Receiver<Progress>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    Opening,
    Idle,
    UnderWay,
}

impl Sending {
    /// Announces `snapshot` to `peer`, and returns the transfer.
    pub(crate) fn begin(
        net: &Net,
        peer: NodeId,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<Self, Unreachable<C>> {
        let Snapshot { meta, snapshot: file } = snapshot;
        let (tx, progress) = mpsc::channel(PROGRESS_MAX);
        let SnapshotFile { len, crc, index: _ } = file;
        let make = |rpc| Message::SnapshotBegin { rpc, vote, meta, len, crc };
        let (session, rpc) = net.begin_transfer(peer, file, tx, make)?;
        let net = net.clone();
        let (sent, received, reading) = (None, 0, Reading::Opening);
        // A read of nothing opens the file. By the time of the follower's answer, a newer snapshot
        // may have replaced it.
        net.read_for((peer, rpc), SnapshotTask::Read { file, offset: 0, len: 0 });
        let window = OLD_WINDOW_BYTES;
        Ok(Self { net, session, peer, rpc, file, sent, received, window, reading, progress })
    }

    /// Sends the whole snapshot. Returns when the follower has installed it.
    pub(crate) async fn run(mut self) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        loop {
            self.read_ahead();
            let limit = Host::unslowed(self.net.snapshot_timeout);
            let progress = match Host::timeout(limit, self.progress.recv()).await {
                Ok(Some(progress)) => progress,
                Ok(None) => return Err(no_session().into()),
                Err(_) => {
                    let action = RPCTypes::InstallSnapshot;
                    let (id, target) = (self.net.me(), self.peer);
                    return Err(Timeout { action, id, target, timeout: limit }.into());
                }
            };
            match progress {
                Progress::Received(upto, window) => self.on_received(upto, window),
                Progress::Read(Some(part))
                    if self.reading == Reading::Opening || !part.is_empty() =>
                {
                    self.on_read(part);
                }
                // openraft waits a little after this error, and then sends the newest snapshot.
                Progress::Read(_) => {
                    self.net.suspect(self.file);
                    let reason = "cannot read the snapshot file";
                    return Err(Unreachable::from_string(reason).into());
                }
                Progress::Done(Some(vote)) => return Ok(SnapshotResponse::new(vote)),
                Progress::Done(None) => {
                    self.net.suspect(self.file);
                    let reason = "the follower could not use the snapshot";
                    return Err(Unreachable::from_string(reason).into());
                }
            }
        }
    }

    /// Requests the next part from the disk if the window has room for it.
    fn read_ahead(&mut self) {
        let Some(sent) = self.sent else { return };
        let len = limit(Limit::ChunkBytes, PART_BYTES);
        // A simulation with small parts has a window of four.
        let window = self.window.min(4 * limit(Limit::ChunkBytes, WINDOW_BYTES));
        let has_room = sent.saturating_sub(self.received) + len as u64 <= window;
        if self.reading != Reading::Idle || sent >= self.file.len || !has_room {
            return;
        }
        self.reading = Reading::UnderWay;
        let task = SnapshotTask::Read { file: self.file, offset: sent, len };
        self.net.read_for((self.peer, self.rpc), task);
    }

    fn on_received(&mut self, upto: u64, window: Option<u64>) {
        self.window = window.unwrap_or_default().clamp(OLD_WINDOW_BYTES, WINDOW_BYTES);
        match self.sent {
            None => {
                let begin = upto.min(self.file.len);
                (self.sent, self.received) = (Some(begin), begin);
            }
            Some(sent) => self.received = upto.clamp(self.received, sent),
        }
    }

    fn on_read(&mut self, mut part: Bytes) {
        if std::mem::replace(&mut self.reading, Reading::Idle) == Reading::Opening {
            return;
        }
        let sent = self.sent.as_mut().expect("nothing is read before it is known where to begin");
        while !part.is_empty() {
            let (offset, data) = (*sent, part.split_to(CHUNK_BYTES.min(part.len())));
            *sent += data.len() as u64;
            let message = Message::SnapshotChunk { rpc: self.rpc, offset, data };
            self.net.send_in(self.session, self.peer, message);
        }
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        self.net.end_transfer((self.peer, self.rpc), self.file);
    }
}
