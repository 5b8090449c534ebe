//! A fault that waits for an event instead of a time: [`Aim`].

use std::fmt;
use std::time::Duration;

use super::Seconds;
use super::options_text::number;
use super::text::seconds;

/// A fault that strikes at an event. Aims wait in line: each counts from the strike before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Aim {
    /// The kind of event.
    pub trigger: Trigger,
    /// Number of such events that pass first, on all machines together.
    pub skip: u32,
    /// The fault of the machine with the event.
    pub strike: Strike,
    /// Time until the fault is repaired.
    pub lasts: Duration,
}

/// Defines an enum whose variants are words of a plan.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $word:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$about])* $variant,)* }

        impl $name {
            /// All variants.
            pub const ALL: [Self; [$($word),*].len()] = [$(Self::$variant),*];
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(match self { $(Self::$variant => $word,)* })
            }
        }

        impl std::str::FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                match text {
                    $($word => Ok(Self::$variant),)*
                    _ => Err(format!("{text:?} is not one of: {}", [$($word),*].join(", "))),
                }
            }
        }
    };
}
pub(super) use words;

words! {
    /// The events that an [`Aim`] counts.
    #[non_exhaustive]
    Trigger {
        /// An operation on the log, a snapshot or the history is about to complete.
        Disk = "disk",
        /// A packet is about to arrive.
        Packet = "packet",
        /// A server has changed its role, its term, its voters or its learners.
        Change = "change",
        /// A snapshot of another server has become durable.
        Install = "install",
        /// A node has started a process.
        Start = "start",
        /// A process has ended.
        End = "end",
        /// A node has sent an order or a report about an execution.
        Report = "report",
        /// A server has acknowledged a write to its client.
        Ack = "ack",
    }
}

words! {
    /// The fault of an [`Aim`].
    #[non_exhaustive]
    Strike {
        /// The power fails, and unsynced data is lost.
        Crash = "crash",
        /// The power fails, and a part of the unsynced data is kept.
        Tear = "tear",
        /// The same on all machines.
        Blackout = "blackout",
        /// The node is killed, and its data is kept.
        Kill = "kill",
        /// The leader is killed, wherever the event is.
        KillLeader = "kill-leader",
        /// Syncs fail.
        FailSync = "fail-sync",
        /// The disk of the log does not respond.
        Stall = "stall",
        /// The disk is full.
        Fill = "fill",
        /// The process is paused.
        Pause = "pause",
        /// The machine is cut off.
        Isolate = "isolate",
        /// The packet is lost, and its link is cut. At other events the machine receives nothing.
        Drop = "drop",
        /// The power fails, and the end of the synced log is damaged. A server keeps its log if
        /// the cluster would not tolerate that.
        Rot = "rot",
    }
}

impl Trigger {
    /// The events that cannot be taken back, because the world outside a node has seen them.
    pub const EFFECTS: [Self; 4] = [Self::Start, Self::End, Self::Report, Self::Ack];
}

impl Strike {
    /// Returns the faults that are allowed. Beside a lost disk, no log may be cut: its server
    /// could rightly wait for ever.
    pub fn allowed(loses_disk: bool) -> Vec<Self> {
        let cuts =
            |it: &Self| matches!(it, Self::Tear | Self::Blackout | Self::FailSync | Self::Rot);
        Self::ALL.into_iter().filter(|it| !(loses_disk && cuts(it))).collect()
    }
}

impl Aim {
    /// Creates an aim.
    pub fn new(trigger: Trigger, skip: u32, strike: Strike, lasts: Duration) -> Self {
        Self { trigger, skip, strike, lasts }
    }

    /// Reads the words after `aim` in a plan.
    pub(super) fn read([trigger, skip, strike, lasts]: [&str; 4]) -> Result<Self, String> {
        Ok(Self::new(trigger.parse()?, number(skip)?, strike.parse()?, seconds(lasts)?))
    }
}

impl fmt::Display for Aim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {}", self.trigger, self.skip, self.strike, Seconds(self.lasts))
    }
}
