//! The events of a run, for people: [`Story`]. The short log and the page are made from it.
//!
//! | module | contents |
//! |---|---|
//! | [`log`] | the short log, with one line for each event and one column for each machine |
//! | [`page`] | an HTML page with a timeline |
//! | `faults` | the duration of faults, and the machines that they affect |
//! | `machine_status` | the status of each machine at a given time |
//! | `sentences` | an event as a sentence |
//! | `reports` | recognises events that several machines report |
//! | `data` | the events as JSON, for the script of the page |

pub mod log;
pub mod page;

mod data;
mod faults;
mod machine_status;
mod reports;
pub(crate) mod sentences;

use cronclave_core::consensus::Role;
use cronclave_core::id::{LogIndex, Term};
use cronclave_core::time::Mono;

/// The recorded events of a run.
#[derive(Clone, Debug, Default)]
pub struct Story {
    /// Names of the machines, in the order of their numbers: servers, agents, spare servers.
    pub hosts: Vec<String>,
    /// Number of servers.
    pub servers: usize,
    /// Number of agents. The rest are spare servers.
    pub agents: usize,
    /// Seed and options, each with its value.
    pub options: Vec<(String, String)>,
    /// All events, in order.
    pub moments: Vec<Moment>,
}

/// Name of the option with the command that repeats the run. It is shown separately.
pub const REPLAY: &str = "replay";

impl Story {
    /// Returns the command that repeats the run, if [`Story::options`] has it under [`REPLAY`].
    pub fn replay(&self) -> Option<&str> {
        let mut options = self.options.iter();
        options.find(|(name, _)| name == REPLAY).map(|(_, command)| command.as_str())
    }

    /// Returns the violations, in order.
    pub fn violations(&self) -> impl Iterator<Item = &Moment> {
        let found = |moment: &&Moment| matches!(moment.what, What::Violation { .. });
        self.moments.iter().filter(found)
    }
}

/// An event of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Time on the simulation's clock.
    pub at: Mono,
    /// The machine; `None` if it concerns the whole cluster.
    pub host: Option<usize>,
    /// The event.
    pub what: What,
}

impl What {
    /// Returns whether it is a request or a message. There are many of them.
    pub fn is_traffic(&self) -> bool {
        matches!(self, Self::Client(_) | Self::Message { .. })
    }

    /// Returns whether it says little to a reader.
    pub fn is_detail(&self) -> bool {
        match self {
            Self::Stands { is_news, .. } => !is_news,
            Self::Client(_)
            | Self::Message { .. }
            | Self::Up { .. }
            | Self::Down { .. }
            | Self::Fault(_)
            | Self::Event(_)
            | Self::Process(_)
            | Self::Violation { .. } => self.is_traffic(),
        }
    }
}

/// Kind and data of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    /// The node starts.
    Up {
        /// Number of the start.
        boot: u64,
    },
    /// The node is down.
    Down {
        /// The reason.
        why: String,
    },
    /// The status of a server has changed, or it has applied an entry.
    Stands {
        /// Whether role, term or leader have changed.
        is_news: bool,
        /// The role.
        role: Role,
        /// The term.
        term: Term,
        /// The machine of the leader, as far as the server knows it.
        leader: Option<usize>,
        /// The last entry in its log.
        last: Option<LogIndex>,
        /// The last committed entry.
        committed: Option<LogIndex>,
        /// The last applied entry.
        applied: Option<LogIndex>,
    },
    /// A fault of the plan, or its end, as the plan's line. The module `faults` derives the
    /// duration from it: `pause for=2`, or `pause` and later `end pause` or `resume`.
    Fault(String),
    /// An event that the node reports, or that the simulator sees in it.
    Event(String),
    /// A process starts or ends. The text says which.
    Process(String),
    /// A request of a client, or its answer. The text of an answer has one of the words
    /// acknowledged, refused, unknown.
    Client(String),
    /// The machine sends a message.
    Message {
        /// The receiver.
        to: usize,
        /// Its kind in one word: `append`, `vote`, `gossip`, ...
        label: String,
        /// Time of its arrival, or `None` if it is lost.
        arrives: Option<Mono>,
    },
    /// A checker has found a violation.
    Violation {
        /// Name of the checker.
        checker: String,
        /// The violation as a sentence.
        text: String,
    },
}
