//! The clusters that a cluster has replaced, and whose agents it takes over: [`Predecessors`].

use serde::{Deserialize, Serialize};

use crate::id::{ClusterId, ExecutionId, JobName, LogIndex, Term};

/// The most predecessors that a cluster remembers. Only an agent that was switched off during that
/// many recoveries needs an older one.
pub const PREDECESSORS_MAX: usize = 16;

/// The last log entry that a recovery has kept. The old and the new cluster use later indexes and
/// terms for different things.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// Term of the entry.
    pub term: Term,
    /// Index of the entry.
    pub index: LogIndex,
    /// The last entry that was known to be committed. A later leader may have replaced the rest.
    pub committed: LogIndex,
}

/// The most runs that an agent takes along into a cluster that does not know them.
pub const OLD_RUNS_MAX: usize = 128;

/// An execution that a replaced cluster has started, and that still runs on an agent which has
/// moved. The new cluster may use its id for another execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldRun {
    /// Its id in the replaced cluster.
    pub execution: ExecutionId,
    /// Its job.
    pub job: JobName,
}

/// How much of another cluster's backup is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Extent {
    /// Some of its jobs.
    Jobs,
    /// All of it, so that this cluster replaces the other.
    Cluster,
}

/// The replaced clusters, the oldest first. One that was restored from a backup has no [`Fork`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessors(Vec<(ClusterId, Option<Fork>)>);

impl Predecessors {
    /// Adds a cluster, unless it is known.
    pub fn add(&mut self, cluster: ClusterId, fork: Option<Fork>) {
        if !self.contains(cluster) {
            self.0.push((cluster, fork));
            self.0.drain(..self.0.len().saturating_sub(PREDECESSORS_MAX));
        }
    }

    /// Returns whether this cluster was replaced.
    pub fn contains(&self, cluster: ClusterId) -> bool {
        self.clusters().any(|known| known == cluster)
    }

    /// Returns where the log has left that of `cluster`, if they have common entries.
    pub fn fork(&self, cluster: ClusterId) -> Option<Fork> {
        self.0.iter().find(|(known, _)| *known == cluster)?.1
    }

    /// Returns the replaced clusters, the oldest first.
    pub fn clusters(&self) -> impl Iterator<Item = ClusterId> {
        self.0.iter().map(|(cluster, _)| *cluster)
    }
}
