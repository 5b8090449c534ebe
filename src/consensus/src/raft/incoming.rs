//! A snapshot that is being received: where it comes from, and how far it has got.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use super::channels::lock;
use super::message::{Message, RpcId};
use super::network::Net;
use super::sending::WINDOW_BYTES;
use super::snapshots::{Slot, TaskId};
use super::types::{SnapshotMeta, Vote, index_of};
use crate::codec::snapshot::SnapshotFile;
use crate::id::NodeId;

/// Announcement of a snapshot by its sender.
pub(crate) struct Announced {
    pub(crate) rpc: RpcId,
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    pub(crate) len: u64,
    pub(crate) crc: u32,
}

impl Announced {
    /// Returns the announced file.
    pub(super) fn file(&self) -> SnapshotFile {
        let index = self.meta.last_log_id.as_ref().map(index_of).unwrap_or_default();
        SnapshotFile { index, len: self.len, crc: self.crc }
    }

    /// Returns the message that announced the snapshot.
    pub(super) fn begin(&self) -> Message {
        let Self { rpc, vote, ref meta, len, crc } = *self;
        Message::SnapshotBegin { rpc, vote, meta: meta.clone(), len, crc }
    }
}

/// A snapshot that is being received.
pub(crate) struct Incoming<M> {
    pub(super) file: SnapshotFile,
    pub(super) meta: SnapshotMeta,
    /// The sender; `None` while there is no session with it.
    pub(super) sender: Arc<Mutex<Option<Sender>>>,
    pub(super) stage: Stage<M>,
}

/// Progress of a snapshot that is being received.
pub(super) enum Stage<M> {
    Receiving(Receiving),
    Verifying {
        task: TaskId,
        state: Slot<M>,
    },
    /// Complete and decoded. It is installed when a leader announces it again.
    Verified(M),
    /// Passed to openraft, which has finished with it when no one else holds this token.
    Installing(Arc<()>),
}

/// Progress of the transfer.
#[derive(Default)]
pub(super) struct Receiving {
    /// Number of bytes written to disk.
    pub(super) written: u64,
    /// Chunks that are being written: their tasks, and the position after each chunk.
    pub(super) writing: VecDeque<(TaskId, u64)>,
}

impl Receiving {
    /// Returns how many bytes have arrived, written or not.
    pub(super) fn accepted(&self) -> u64 {
        self.writing.back().map_or(self.written, |(_, end)| *end)
    }
}

/// The peer that sends the snapshot.
#[derive(Clone)]
pub(super) struct Sender {
    pub(super) peer: NodeId,
    pub(super) session: u64,
    pub(super) rpc: RpcId,
    pub(super) vote: Vote,
    pub(super) answered: Answered,
}

impl Sender {
    /// Informs the sender how many bytes have arrived, and how many more may follow.
    pub(super) fn ack(&self, net: &Net, received: u64) {
        let ack = Message::SnapshotAck { rpc: self.rpc, received, window: Some(WINDOW_BYTES) };
        net.send_in(self.session, self.peer, ack);
    }
}

/// Whether the sender has got the offset at which to begin.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Answered {
    /// No: chunks from an earlier session are still being written.
    NotYet,
    Yes,
}

impl<M> Incoming<M> {
    /// Informs the sender, if it has a session, how many bytes have arrived.
    pub(super) fn ack(&self, net: &Net, received: u64) {
        if let Some(sender) = self.sender() {
            sender.ack(net, received);
        }
    }

    /// Returns whether it is being checked or installed, so that no other one can replace it.
    pub(super) fn is_busy(&self) -> bool {
        matches!(self.stage, Stage::Verifying { .. } | Stage::Installing(_))
    }

    /// Returns the sender, if there is a session with it.
    pub(super) fn sender(&self) -> Option<Sender> {
        lock(&self.sender).clone()
    }
}
