//! The part of a server's health that only its leader can see.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::LeaderView;
use super::ailment::{Ailment, HEALTHY_WITHIN};
use crate::id::{LogIndex, NodeId};
use crate::time::Mono;

/// Least time between two samples of the commit index.
const SAMPLE_EVERY: Duration = Duration::from_millis(250);

/// Follows the commit index, to find the servers that do not keep up with it.
#[derive(Debug, Default)]
pub(super) struct CommitTrail {
    samples: VecDeque<(Mono, Option<LogIndex>)>,
    /// The last entry that has been committed for [`HEALTHY_WITHIN`].
    due: Option<LogIndex>,
}

impl CommitTrail {
    /// Returns those of `voters` that are not healthy, although they answer.
    pub(super) fn ailments(
        &mut self,
        cluster: &dyn LeaderView,
        mut voters: Vec<NodeId>,
    ) -> BTreeMap<NodeId, Ailment> {
        let behind = self.behind(cluster, &voters);
        let own = |id: &NodeId| {
            let ailment = cluster.peer(*id).reported;
            Some((*id, ailment.or(behind.contains(id).then_some(Ailment::Behind))?))
        };
        let mut ailments: BTreeMap<NodeId, Ailment> = voters.iter().filter_map(own).collect();
        voters.retain(|id| !ailments.contains_key(id));
        ailments.extend(cut_off(cluster, voters).into_iter().map(|id| (id, Ailment::CutOff)));
        ailments
    }

    /// Returns those of `voters` that have not confirmed a committed entry in time.
    fn behind(&mut self, cluster: &dyn LeaderView, voters: &[NodeId]) -> Vec<NodeId> {
        let now = cluster.now();
        if self.samples.back().is_none_or(|(at, _)| now >= *at + SAMPLE_EVERY) {
            self.samples.push_back((now, cluster.raft().committed));
        }
        // Followers are compared with an earlier commit index. Under load, even a healthy one is
        // often behind the latest.
        while let Some((_, index)) = self.samples.pop_front_if(|it| now >= it.0 + HEALTHY_WITHIN) {
            self.due = index;
        }
        let followers = voters.iter().copied().filter(|id| *id != cluster.id());
        followers.filter(|id| cluster.raft().matched(*id) < self.due).collect()
    }
}

/// Returns those of `voters` that have to be left out, so that all others have sessions with each
/// other. The voter with the most missing sessions goes first.
fn cut_off(cluster: &dyn LeaderView, mut voters: Vec<NodeId>) -> Vec<NodeId> {
    let lacks = |one, other| cluster.peer(one).unreached.contains(&other);
    let mut left_out = Vec::new();
    voters.retain(|id| *id != cluster.id());
    loop {
        let missing = |id| voters.iter().filter(|it| lacks(id, **it) || lacks(**it, id)).count();
        let Some((1.., worst)) = voters.iter().map(|id| (missing(*id), *id)).max() else {
            return left_out;
        };
        voters.retain(|id| *id != worst);
        left_out.push(worst);
    }
}
