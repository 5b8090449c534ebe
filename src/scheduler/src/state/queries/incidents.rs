//! Gaps, and lost servers.

use crate::model::job::Job;
use crate::model::nodes::LostServers;
use crate::state::State;
use crate::state::incidents::Gap;
use crate::time::Wall;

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

    pub(crate) fn gaps_of(&self, job: &Job) -> impl Iterator<Item = &Gap> {
        self.gaps().iter().filter(|gap| gap.jobs.contains(&job.created))
    }
}
