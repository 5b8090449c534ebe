//! The option `slowest`: for a whole run, the same packets lose every race.
//!
//! They take the longest latency of the plan, and all others one of the shortest. With random
//! latencies, a protocol that needs a lucky order gets it at one of its next attempts.

use std::fmt;
use std::str::FromStr;

use super::aim::words;
use crate::random::RandomStream;

/// The share of the drawn plans that have this option.
const SLOWEST_PPM: u32 = 300_000;

words! {
    /// A kind of packet. It also holds up what follows it in its session.
    #[non_exhaustive]
    Traffic {
        /// A granted vote or pre-vote.
        Grant = "grant",
        /// A request for a vote, or its rejection.
        Vote = "vote",
        /// A heartbeat or its answer.
        Heartbeat = "heartbeat",
        /// Entries.
        Append = "append",
        /// The answer to entries.
        Appended = "appended",
        /// An order or a report about an execution.
        Job = "job",
        /// Greetings, forwarded requests and other messages of nodes.
        Data = "data",
        /// Gossip.
        Gossip = "gossip",
        /// The end of a connection.
        Reset = "reset",
    }
}

/// See the [module](self).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Slowest {
    /// All that this machine receives.
    Machine(usize),
    /// All packets of this kind.
    Kind(Traffic),
}

impl Slowest {
    /// Returns the option for the plan of a seed, which has this many machines.
    pub fn draw(seed: u64, machines: usize) -> Option<Self> {
        let mut draws = RandomStream::new(seed, "slowest");
        draws.chance(SLOWEST_PPM).then(|| match draws.chance(300_000) {
            true => Self::Machine(draws.index(machines)),
            false => Self::Kind(Traffic::ALL[draws.index(Traffic::ALL.len())]),
        })
    }
}

impl fmt::Display for Slowest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Machine(host) => write!(f, "n{}", host + 1),
            Self::Kind(kind) => kind.fmt(f),
        }
    }
}

impl FromStr for Slowest {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.strip_prefix('n').and_then(|it| it.parse::<usize>().ok()?.checked_sub(1)) {
            Some(host) => Ok(Self::Machine(host)),
            None => text.parse().map(Self::Kind),
        }
    }
}
