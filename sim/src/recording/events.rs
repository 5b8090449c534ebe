//! The lines of `history.jsonl`, as `tests/robustness/history.py` writes them: [`Event`].

use std::collections::BTreeMap;
use std::path::Path;

use cronclave_core::id::{JobName, LogIndex, NodeName};
use cronclave_core::time::{Mono, Wall};
use serde::Deserialize;
use serde_json::Value;

/// All events of a run, in the order of time.
#[derive(Debug)]
pub(super) struct History {
    pub(super) machines: usize,
    /// The true time at which the run began.
    pub(super) begun: Wall,
    pub(super) events: Vec<(Mono, Event)>,
}

#[derive(Deserialize)]
struct Line {
    /// Microseconds since the run began.
    at: u64,
    #[serde(flatten)]
    event: Event,
}

/// One event. Machines (`host`) are numbered from 0.
#[derive(Debug, Deserialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub(super) enum Event {
    /// The run begins, `wall` microseconds after 1970.
    Begin { wall: i64, machines: usize },
    /// The identity of the node on a machine, for the whole run.
    Node { host: usize, id: String, name: NodeName, server: bool, tags: BTreeMap<String, String> },
    /// A node is about to start. Its starts are numbered.
    Boot { host: usize, boot: u64 },
    /// A node was killed or stopped.
    Down { host: usize },
    /// A node has ended by itself.
    Halted { host: usize, reason: String },
    /// A fault begins.
    Disturbed { hosts: Vec<usize> },
    /// The cluster has recovered from a fault.
    Calm { hosts: Vec<usize> },
    /// A client is about to send a request.
    Asked(Asked),
    /// A client has its answer, or has given up.
    Answered(Answered),
    /// The process of an execution has started.
    Started(Process),
    /// The process of an execution is about to exit.
    Ended(Process),
    /// All executions that a server shows at the end of the run.
    History { host: usize, index: LogIndex, executions: Vec<Value> },
}

/// The kind of a request.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Read,
    Put,
    Toggle,
    Delete,
    Run,
}

/// An HTTP request.
#[derive(Debug, Deserialize)]
pub(super) struct Asked {
    pub(super) op: u64,
    pub(super) host: usize,
    pub(super) kind: Kind,
    pub(super) job: Option<JobName>,
    pub(super) body: Value,
}

/// An HTTP answer. Its fields depend on the request and the status.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Answered {
    pub(super) op: u64,
    /// The status, or `unsent`, or `unanswered`.
    pub(super) status: Value,
    /// The code of an error.
    pub(super) code: String,
    /// The last entry that a read includes.
    pub(super) index: Option<LogIndex>,
    pub(super) jobs: Vec<Value>,
    pub(super) job: Value,
    /// The execution of a manual run.
    pub(super) execution: String,
}

/// The report of an execution's process about itself.
#[derive(Debug, Deserialize)]
pub(super) struct Process {
    pub(super) host: usize,
    /// The start of the node that has launched the process.
    pub(super) boot: u64,
    pub(super) execution: String,
    pub(super) job: JobName,
    pub(super) due: String,
    pub(super) attempt: u32,
    /// The request that has saved its command.
    pub(super) op: u64,
    /// The exit code.
    pub(super) code: i32,
}

/// Reads the history in the file `path`.
pub(super) fn read(path: &Path) -> Result<History, String> {
    let name = path.display();
    let text = std::fs::read_to_string(path).map_err(|error| format!("{name}: {error}"))?;
    let mut events = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let Line { at, event } =
            serde_json::from_str(line).map_err(|error| format!("{name}:{number}: {error}"))?;
        events.push((Mono::from_micros(at), event));
    }
    events.sort_by_key(|(at, _)| *at);
    let Some(&(_, Event::Begin { wall, machines })) = events.first() else {
        return Err(format!("{name}: the first event is not `begin`"));
    };
    Ok(History { machines, begun: Wall::from_micros(wall), events })
}
