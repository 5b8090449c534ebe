//! What the cluster remembers of its bad days: [`Incidents`].

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::LogIndex;
use crate::jobs::job::Job;
use crate::jobs::nodes::LostServers;
use crate::state::State;
use crate::state::capacity::pauses::Pause;
use crate::time::Wall;

/// The reason of all work that a cluster may have done in a [`Gap`].
pub(crate) const MAY_HAVE_RUN: &str = "it may have run: the cluster has continued from older data";

/// A clock that jumps by more than this may show a wrong date.
pub(crate) const JUMP_MIN: Duration = Duration::from_secs(86_400);

/// See the [module](self). All of it is empty below level 11.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Incidents {
    /// The end of the data and the entry of a recovery, until a leader has told the time.
    pub(super) recovery: Option<(Wall, LogIndex)>,
    /// The last gaps, the oldest first.
    pub(super) gaps: Vec<Gap>,
    /// The first and the last time of the work in doubt that nobody has acknowledged.
    pub(super) unknown: Option<(Wall, Wall)>,
    pub(super) lost_servers: LostServers,
    pub(super) jump: Option<Jump>,
}

/// The last jump of the cluster's clock by more than [`JUMP_MIN`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Jump {
    pub(super) from: Wall,
    pub(super) to: Wall,
    /// The pauses that it has ended.
    pub(super) pauses: Vec<Pause>,
}

/// The time between the end of a cluster's data and its recovery or restore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Gap {
    pub(crate) from: Wall,
    pub(crate) until: Wall,
    /// The entries that have created the jobs of that data.
    pub(super) jobs: RangeInclusive<LogIndex>,
}

impl State {
    /// The name of the problem for [`Self::unknown_times`], which an acknowledgement ends.
    #[doc(hidden)]
    pub const TIMES_UNKNOWN: &'static str = "times_unknown";

    /// Returns the period of the work that may have run in a gap, until that is acknowledged.
    #[doc(hidden)]
    pub fn unknown_times(&self) -> Option<(Wall, Wall)> {
        self.incidents.unknown
    }

    /// Returns the servers that the cluster should have beside its live voters.
    #[doc(hidden)]
    pub fn lost_servers(&self) -> &LostServers {
        &self.incidents.lost_servers
    }

    /// Returns whether the gap of a recovery has no end yet. Nothing may start until it has.
    pub(crate) fn is_recovering(&self) -> bool {
        self.incidents.recovery.is_some()
    }

    pub(crate) fn gaps(&self) -> &[Gap] {
        &self.incidents.gaps
    }

    /// Returns the time up to which the undecided times of a job may have run.
    pub(crate) fn in_doubt_until(&self, job: &Job) -> Option<Wall> {
        self.gaps_of(job).map(|gap| gap.until).max()
    }

    /// Returns whether a time lies in a gap of this job.
    pub(crate) fn is_in_gap(&self, job: &Job, time: Wall) -> bool {
        self.gaps_of(job).any(|gap| (gap.from..=gap.until).contains(&time))
    }

    fn gaps_of(&self, job: &Job) -> impl Iterator<Item = &Gap> {
        self.gaps().iter().filter(|gap| gap.jobs.contains(&job.created))
    }
}
