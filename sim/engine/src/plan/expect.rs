//! The expectations of a plan: [`Expect`].

use std::fmt;

use super::Target;
use super::options_text::number;
use super::text::{List, target, targets};
use crate::check::coverage::Situation;

/// An expectation.
///
/// The first seven are checked by requests to their servers, from this moment on. The others are
/// checked at this moment. They are about the time since the last [`Action::Mark`](super::Action),
/// or since the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expect {
    /// These servers have a quorum: they have a leader, acknowledge writes and answer reads.
    Progress(Vec<Target>),
    /// These servers have no quorum: they name no leader, acknowledge and answer nothing, and
    /// nothing starts.
    Still(Vec<Target>),
    /// These servers may work or not. Only safety is checked.
    Either(Vec<Target>),
    /// These servers reject every write, name a server whose disk is full, and answer every read.
    Full(Vec<Target>),
    /// Too few disks work: these servers acknowledge no write, and nothing starts. They may name a
    /// leader and answer reads.
    ReadOnly(Vec<Target>),
    /// These servers acknowledge every write.
    Writes(Vec<Target>),
    /// The healthy servers that the last `lose-spare` has left make progress.
    Survivors,
    /// One of these servers reports to be the leader.
    Leader(Vec<Target>),
    /// The node has reported this event: the name of a variant of
    /// [`cronclave_core::node::io::Event`].
    Event(Target, String),
    /// The node has not reported this event.
    NoEvent(Target, String),
    /// At least this many processes have started.
    Starts(u64),
    /// No process has started.
    NoStarts,
    /// This situation has occurred.
    Situation(Situation),
    /// This situation has not occurred.
    NoSituation(Situation),
}

impl Expect {
    /// Returns whether it is about a promise of the product, and not about the result of one
    /// particular run.
    pub fn holds_under_any_seed(&self) -> bool {
        match self {
            Self::Progress(_)
            | Self::Still(_)
            | Self::Either(_)
            | Self::Full(_)
            | Self::ReadOnly(_)
            | Self::Survivors
            | Self::Writes(_) => true,
            Self::Leader(_)
            | Self::Event(..)
            | Self::NoEvent(..)
            | Self::Starts(_)
            | Self::NoStarts
            | Self::Situation(_)
            | Self::NoSituation(_) => false,
        }
    }

    /// Returns the machines that it names.
    pub fn targets(&self) -> Vec<Target> {
        match self {
            Self::Progress(targets)
            | Self::Still(targets)
            | Self::Either(targets)
            | Self::Full(targets)
            | Self::ReadOnly(targets)
            | Self::Writes(targets)
            | Self::Leader(targets) => targets.clone(),
            Self::Event(target, _) | Self::NoEvent(target, _) => vec![*target],
            Self::Starts(_)
            | Self::NoStarts
            | Self::Situation(_)
            | Self::Survivors
            | Self::NoSituation(_) => Vec::new(),
        }
    }

    /// Parses the words of a plan after `expect`.
    pub(super) fn parse(words: &[&str]) -> Result<Self, String> {
        Ok(match *words {
            ["progress", hosts] => Self::Progress(targets(hosts)?),
            ["still", hosts] => Self::Still(targets(hosts)?),
            ["either", hosts] => Self::Either(targets(hosts)?),
            ["full", hosts] => Self::Full(targets(hosts)?),
            ["read-only", hosts] => Self::ReadOnly(targets(hosts)?),
            ["writes", hosts] => Self::Writes(targets(hosts)?),
            ["survivors"] => Self::Survivors,
            ["leader", hosts] => Self::Leader(targets(hosts)?),
            ["event", host, name] => Self::Event(target(host)?, name.to_owned()),
            ["no", "event", host, name] => Self::NoEvent(target(host)?, name.to_owned()),
            ["starts", count] => Self::Starts(number(count)?),
            ["no", "starts"] => Self::NoStarts,
            ["situation", ref name @ ..] => Self::Situation(situation(name)?),
            ["no", "situation", ref name @ ..] => Self::NoSituation(situation(name)?),
            _ => return Err(format!("expect {}: unknown expectation", words.join(" "))),
        })
    }
}

fn situation(words: &[&str]) -> Result<Situation, String> {
    let name = words.join(" ");
    let found = Situation::ALL.iter().copied().find(|known| known.as_str() == name);
    found.ok_or_else(|| format!("{name:?} is not a known situation"))
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Progress(targets) => write!(f, "progress {}", List(targets)),
            Self::Still(targets) => write!(f, "still {}", List(targets)),
            Self::Either(targets) => write!(f, "either {}", List(targets)),
            Self::Full(targets) => write!(f, "full {}", List(targets)),
            Self::ReadOnly(targets) => write!(f, "read-only {}", List(targets)),
            Self::Writes(targets) => write!(f, "writes {}", List(targets)),
            Self::Leader(targets) => write!(f, "leader {}", List(targets)),
            Self::Event(target, name) => write!(f, "event {target} {name}"),
            Self::NoEvent(target, name) => write!(f, "no event {target} {name}"),
            Self::Starts(count) => write!(f, "starts {count}"),
            Self::Survivors => f.write_str("survivors"),
            Self::NoStarts => f.write_str("no starts"),
            Self::Situation(situation) => write!(f, "situation {}", situation.as_str()),
            Self::NoSituation(situation) => write!(f, "no situation {}", situation.as_str()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Expect, String> {
        Expect::parse(&text.split_whitespace().collect::<Vec<_>>())
    }

    #[test]
    fn what_is_expected_is_printed_and_read_back_to_the_letter() {
        for text in [
            "progress n1,@1",
            "still n1",
            "either n1,n2",
            "full @0,@1",
            "read-only @0,@1",
            "writes @0",
            "leader @1,@2",
            "event n3 DiskFull",
            "no event @0 HistoryBehind",
            "starts 18",
            "no starts",
            "situation snapshot installed",
            "situation leader restarted inside its lease, then read",
            "no situation run late",
        ] {
            assert_eq!(parse(text).unwrap().to_string(), text);
        }
        assert_eq!(parse("event n3 DiskFull").unwrap().targets(), [Target::Host(2)]);
    }

    #[test]
    fn what_nobody_can_expect_is_named() {
        assert!(
            parse("situation bliss").unwrap_err().contains("\"bliss\" is not a known situation")
        );
        assert!(parse("starts many").unwrap_err().contains("\"many\" is not a valid number"));
        assert!(parse("no progress n1").unwrap_err().contains("expect no progress n1"));
        assert!(parse("").is_err());
    }
}
