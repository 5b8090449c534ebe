//! Load and memory of a node's machine: [`Usage`].
//!
//! A server asks for them only when somebody looks at the node. It reads them like the output of an
//! execution, by an id that no execution has. So a node of an older version understands the request
//! too, and answers that it has no such output.

use cronclave_base::id::LogIndex;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::output::{Answer, Part, Patience, Position, Question, Stage};
use procfs::{Current, LoadAverage, Meminfo};
use serde::{Deserialize, Serialize};

/// The request for the usage of a machine.
pub const QUESTION: Question = Question {
    execution: ExecutionId { claim: LogIndex(0), slot: u32::MAX },
    from: Position::Byte(0),
    patience: Patience::AtOnce,
};

/// Load and memory of a machine. In a container they are those of the host.
#[derive(Debug, Serialize, Deserialize)]
pub struct Usage {
    /// Load averages over 1, 5 and 15 minutes.
    pub load: [f32; 3],
    /// Number of processors that the node can use.
    pub processors: usize,
    /// Size of the memory, in bytes.
    pub memory: u64,
    /// Memory that is not available for new processes, in bytes.
    pub memory_used: u64,
}

impl Usage {
    fn measure() -> Option<Self> {
        let (load, memory) = (LoadAverage::current().ok()?, Meminfo::current().ok()?);
        let available = memory.mem_available.unwrap_or(memory.mem_free);
        Some(Self {
            load: [load.one, load.five, load.fifteen],
            processors: std::thread::available_parallelism().ok()?.get(),
            memory: memory.mem_total,
            memory_used: memory.mem_total.saturating_sub(available),
        })
    }

    /// Returns the answer of this node to [`QUESTION`].
    pub fn answer() -> Answer {
        let bytes = Self::measure().and_then(|usage| serde_json::to_vec(&usage).ok());
        bytes.map_or(Answer::Absent, |bytes| {
            let written = bytes.len() as u64;
            Answer::Part(Part { from: 0, bytes: bytes.into(), written, stage: Stage::Ended })
        })
    }

    /// Reads the answer of a node to [`QUESTION`].
    pub fn read(answer: &Answer) -> Option<Self> {
        let Answer::Part(part) = answer else { return None };
        serde_json::from_slice(&part.bytes).ok()
    }
}
