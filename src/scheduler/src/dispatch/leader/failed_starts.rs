//! Finds nodes on which different jobs fail to start, one after the other.
//!
//! Such a node has a broken mount or no memory, for example. One job that cannot start says nothing
//! about its node. A new leader counts from zero.

use super::{Leader, NodeView};
use crate::dispatch::agent::NODE_STOPPED;
use crate::dispatch::message::{Progress, Report};
use crate::id::NodeName;
use crate::jobs::execution::Outcome;
use crate::state::State;

/// The number of different jobs that have to fail to start.
const JOBS: usize = 3;

impl Leader {
    /// Looks at a report before it is proposed. Returns the node and the last reason if that node
    /// has to be avoided from now on.
    #[doc(hidden)]
    pub fn watch_start(
        &mut self,
        state: &State,
        report: &Report,
        nodes: &[NodeView],
    ) -> Option<(NodeName, String)> {
        let record = state.open_execution(report.execution)?;
        let node = record.node.as_ref().filter(|_| record.outcome == Outcome::Claimed)?;
        let result = match &report.progress {
            Progress::Finished(result) if result.outcome == Outcome::Failed => result,
            Progress::Unstarted => return None,
            Progress::Finished(_) | Progress::Started(_) => {
                self.failed_starts.remove(&node.id);
                return None;
            }
        };
        // Only in the session of the order would the report of a start have come first.
        let session = nodes.iter().find(|it| it.id == node.id)?.session;
        if self.sent.get(&record.id).map(|(to, _)| *to) != session
            || self.reporting.contains(&(record.id, false))
            || self.absences.is_withdrawn(record.id)
            || result.exit_code.is_some()
            || record.course.cancelled.is_some()
            || result.reason.starts_with(NODE_STOPPED)
        {
            return None;
        }
        let jobs = self.failed_starts.entry(node.id).or_default();
        jobs.insert(record.job.clone());
        if jobs.len() < JOBS {
            return None;
        }
        self.failed_starts.remove(&node.id);
        Some((node.name.clone(), result.reason.clone()))
    }
}
