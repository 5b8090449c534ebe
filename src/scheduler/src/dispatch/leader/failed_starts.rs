//! Finds nodes on which different jobs fail to start, one after the other.
//!
//! Such a node has a broken mount or no memory, for example. One job that cannot start says nothing
//! about its node. Neither do the jobs of one team on a shared node, which may all have the same
//! mistake: they count once, and get it avoided for that team. A new leader counts from zero.

use std::collections::BTreeSet;

use super::{Leader, NodeView};
use crate::dispatch::agent::NODE_STOPPED;
use crate::dispatch::message::{Progress, Report};
use crate::id::JobName;
use crate::model::execution::Outcome;
use crate::model::nodes::NodeNews;
use crate::state::State;
use crate::state::level::Level;

/// The number of different jobs that have to fail to start.
const JOBS: usize = 3;

/// Returns whether an agent reports that the stop of its node has ended an execution. Reports have
/// no field for that, so [`NODE_STOPPED`] is part of the protocol and of the stored format.
fn is_node_stopped(reason: &str) -> bool {
    reason.starts_with(NODE_STOPPED)
}

impl Leader {
    /// Looks at a report before it is proposed. Returns news if its node is avoided from now on.
    #[doc(hidden)]
    pub fn watch_start(
        &mut self,
        state: &State,
        report: &Report,
        nodes: &[NodeView],
    ) -> Option<NodeNews> {
        let execution = state.open_execution(report.execution)?;
        let node = execution.node.as_ref().filter(|_| execution.outcome == Outcome::Claimed)?;
        let result = match &report.progress {
            Progress::Finished(result) if result.outcome == Outcome::Failed => result,
            Progress::Unstarted
            | Progress::Survives(_)
            | Progress::NeedsLease(_)
            | Progress::Leased { .. } => return None,
            Progress::Finished(_) | Progress::Started(_) => {
                self.failed_starts.remove(&node.id);
                return None;
            }
        };
        // Only in the session of the order would the report of a start have come first.
        let view = nodes.iter().find(|it| it.id == node.id)?;
        if self.sent.get(&execution.id).map(|(to, _)| *to) != view.session
            || self.reporting.contains(&(execution.id, false))
            || self.absences.is_withdrawn(execution.id)
            || result.exit_code.is_some()
            || execution.course.cancelled.is_some()
            || is_node_stopped(&result.reason)
        {
            return None;
        }
        let jobs = self.failed_starts.entry(node.id).or_default();
        jobs.insert(execution.job.clone());
        let is_shared = view.audience.team().is_none() && state.level() >= Level::NODE_RESTRICTIONS;
        let team_of = |job: &JobName| is_shared.then(|| view.audience.team_of(job)).flatten();
        let witnesses: BTreeSet<_> = jobs.iter().map(|job| team_of(job).ok_or(job)).collect();
        let mut news = NodeNews::default();
        if witnesses.len() >= JOBS {
            self.failed_starts.remove(&node.id);
        } else {
            let team = team_of(&execution.job)?;
            if jobs.iter().filter(|job| team_of(job) == Some(team)).count() < JOBS {
                return None;
            }
            jobs.retain(|job| team_of(job) != Some(team) || *job == execution.job);
            news.avoided_by = Some(team.to_owned());
        }
        news.avoided.push((node.name.clone(), result.reason.clone()));
        Some(news)
    }
}
