//! Reads the output of an execution from its node: [`Question`] and [`Answer`].
//!
//! A reader requests one part after the other, each from where the last one ended. The node answers
//! at once if it has more output. Otherwise it waits up to [`WAIT_MAX`] for the execution to write
//! something. So a slow reader, or one that is gone, costs the node nothing.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::ExecutionId;

/// Maximum number of bytes of output in one answer.
pub const PART_LEN_MAX: usize = 64 * 1024;

/// How long a node waits for new output before it answers that there is none. Well below
/// `REQUEST_TIMEOUT`.
pub const WAIT_MAX: Duration = Duration::from_secs(1);

/// A request for the next part of an output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    /// The execution.
    pub execution: ExecutionId,
    /// Where the part begins.
    pub from: Position,
    /// Whether the answer may wait for new output.
    pub patience: Patience,
}

/// A position in an output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// After this many bytes.
    Byte(u64),
    /// After everything that was written when the request arrived.
    End,
}

/// Whether an answer may wait for new output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Patience {
    /// The answer comes at once, even if it is empty.
    AtOnce,
    /// The answer may wait up to [`WAIT_MAX`].
    Waits,
}

/// The answer of an execution's node to a [`Question`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The next part.
    Part(Part),
    /// The node does not have the output: the execution has not started there, or it has ended and
    /// its full output was not kept.
    Absent,
    /// The node already answers too many readers.
    Busy,
}

/// A part of an output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Where the bytes begin. Later than requested if the bytes at that position are not kept any
    /// more.
    pub from: u64,
    /// The bytes, at most [`PART_LEN_MAX`]. Empty if there is nothing new.
    pub bytes: Bytes,
    /// Number of bytes that the execution has written so far.
    pub written: u64,
    /// Whether the execution may write more.
    pub stage: Stage,
}

impl Part {
    /// Returns the position at which the next part begins.
    pub fn end(&self) -> u64 {
        self.from + self.bytes.len() as u64
    }
}

/// Whether an execution may write more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The execution runs.
    Open,
    /// The execution has ended.
    Ended,
}
