//! The reasons why a node that answers is not healthy: [`Ailment`].

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How long a sync, a committed entry or a session may be outstanding on a healthy node.
pub const HEALTHY_WITHIN: Duration = Duration::from_secs(5);

/// Reason why a node that answers is not healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Ailment {
    /// Its disk is full.
    DiskFull,
    /// Its disk has not finished a sync in time.
    DiskStalled,
    /// The end of its log was cut after a crash, so it does not vote yet.
    InDoubt,
    /// The server has not confirmed committed entries in time.
    Behind,
    /// It has no session with another healthy voter, so the two could not elect a leader.
    CutOff,
    /// The server has no room for its execution history or its snapshot.
    NoRoom,
    /// Its log can be written, but other work on its files makes no progress.
    StorageStalled,
    /// The server has damaged data that is not repaired yet.
    Damaged,
}

impl Ailment {
    /// Returns whether the node cannot write to its disk.
    #[doc(hidden)]
    pub fn blocks_writes(self) -> bool {
        matches!(self, Self::DiskFull | Self::DiskStalled)
    }

    /// Returns whether the node can still write its log, but another part of its storage fails.
    #[doc(hidden)]
    pub fn is_beside_log(self) -> bool {
        matches!(self, Self::NoRoom | Self::StorageStalled | Self::Damaged)
    }

    /// Returns what an operator can do about it.
    #[doc(hidden)]
    pub fn remedy(self) -> &'static str {
        match self {
            Self::Damaged => "wait until it has repaired itself, and check its disk with smartctl",
            Self::DiskFull | Self::NoRoom => "free some space on its disk",
            Self::DiskStalled | Self::StorageStalled => {
                "check its disk with dmesg and iostat, or replace the machine"
            }
            Self::InDoubt => "wait until a leader has confirmed its log",
            Self::Behind => "wait until it has caught up; if it does not, check its disk and log",
            Self::CutOff => "open rpc-port (TCP) between all servers, in both directions",
        }
    }
}

impl fmt::Display for Ailment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Damaged => "has damaged data",
            Self::StorageStalled => "has a volume that does not respond",
            Self::DiskFull | Self::NoRoom => "has a full disk",
            Self::DiskStalled => "has a disk that does not respond",
            Self::InDoubt => "cannot vote yet",
            Self::Behind => "is behind the leader's log",
            Self::CutOff => "has no connection to another voter",
        })
    }
}
