//! Remembers that the snapshot of a leader has not fit on the disk: [`RefusedSnapshot`].
//!
//! The received parts are deleted at once, so the disk does not look full afterwards. But the
//! server cannot catch up until somebody frees space.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::consensus::{SnapshotDone, SnapshotTask, TaskId};
use crate::id::LogIndex;
use crate::node::io::{Input, Output};
use crate::time::Mono;

/// A leader sends its snapshot again within ten seconds. After this time none is trying.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// A part of a snapshot.
#[derive(Clone, Copy, Debug)]
struct Part {
    /// The last entry that the snapshot covers.
    index: LogIndex,
    /// The end of the part in the file.
    end: u64,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct RefusedSnapshot {
    writing: BTreeMap<TaskId, Part>,
    /// The last part that has found no room, and when the leader last sent any.
    refused: Option<(Part, Mono)>,
}

impl RefusedSnapshot {
    /// Notes a part that is about to be written.
    pub(super) fn on_output(&mut self, output: &Output) {
        if let Output::Snapshot { id, task: SnapshotTask::Receive { file, offset, data } } = output
        {
            self.writing.insert(*id, Part { index: file.index, end: offset + data.len() as u64 });
        }
    }

    /// Notes whether a part was written. Any other error than a lack of room halts the node.
    pub(super) fn on_input(&mut self, now: Mono, input: &Input) {
        let Input::SnapshotDone { id, done: SnapshotDone::Received(written) } = input else {
            return;
        };
        let Some(part) = self.writing.remove(id) else { return };
        self.refused = match (written, self.refused) {
            (Ok(()), Some((refused, _))) if part.end < refused.end => Some((refused, now)),
            (Ok(()), _) => None,
            (Err(_), _) => Some((part, now)),
        };
    }

    /// Returns whether a server that has applied the entry `applied` still lacks that room.
    pub(super) fn lasts(&mut self, now: Mono, applied: LogIndex) -> bool {
        self.refused.take_if(|(part, at)| part.index <= applied || now >= *at + FORGOTTEN_AFTER);
        self.refused.is_some()
    }
}
