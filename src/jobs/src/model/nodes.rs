//! What the cluster remembers of a node: [`KnownNode`], and the commands that change it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use cronclave_base::constructor;
use serde::{Deserialize, Serialize};

use crate::collections::insertion::InsertAll as _;
use crate::id::{NodeId, NodeName};
use crate::model::predecessors::OldRun;
use crate::model::restrictions::Restrictions;
use crate::model::teams::{Audience, Teams};
use crate::model::text_ends::head;
use crate::schedule::format_go_duration;
use crate::time::Wall;

/// A node that the cluster has seen and not forgotten.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KnownNode {
    /// What the node last said about itself.
    pub profile: Arc<NodeProfile>,
    /// A drain belongs to the name, so it also holds for a new disk.
    pub drain: Option<Drain>,
    /// Why runs go to other nodes for a while.
    pub avoided: Option<Avoidance>,
    /// Since when it has not answered a leader. This is recorded after a minute.
    pub gone_since: Option<Wall>,
}

/// What a node says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeProfile {
    /// Name of the node.
    pub name: NodeName,
    /// Id of the node.
    pub id: NodeId,
    /// Gossip address, `ip:port`.
    pub gossip_addr: String,
    /// Peer address, `ip:port`.
    pub peer_addr: String,
    /// Tags, including the reserved ones.
    pub tags: BTreeMap<String, String>,
    /// The team that its certificate names.
    pub team: Option<String>,
    /// The setting `run-jobs`.
    pub runs_jobs: bool,
    /// The number of its slots: the setting `max-runs`.
    pub max_runs: Option<u32>,
    /// Whether it listens on no port: the setting `connect`.
    pub dials_out: bool,
    /// Whether it has left the cluster.
    pub has_left: bool,
    /// The node's restrictions on jobs; `None` below level 10, and for older versions.
    #[doc(hidden)]
    #[serde(default, rename = "restrictions@2")]
    pub restrictions: Option<Arc<Restrictions>>,
    /// The runs of a replaced cluster that are still active on the node; none below level 12.
    #[doc(hidden)]
    #[serde(default, rename = "old_runs@2")]
    pub old_runs: Vec<OldRun>,
}

impl NodeProfile {
    /// Returns the profile of a node of which nothing else is known.
    #[doc(hidden)]
    pub fn new(name: NodeName, id: NodeId) -> Self {
        Self {
            name,
            id,
            gossip_addr: String::new(),
            peer_addr: String::new(),
            tags: BTreeMap::new(),
            team: None,
            runs_jobs: true,
            max_runs: None,
            dials_out: false,
            has_left: false,
            restrictions: None,
            old_runs: Vec::new(),
        }
    }

    /// Returns whose jobs the node runs.
    #[doc(hidden)]
    pub fn audience(&self, teams: &Teams) -> Audience {
        Audience::new(teams, &self.name, self.team.as_deref(), self.runs_jobs)
            .restricted(self.restrictions.as_ref())
    }
}

/// A time in which a node gets no new runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Drain {
    /// The beginning of the drain.
    pub since: Wall,
    /// The end of the drain; `None` if it lasts until a client ends it.
    pub until: Option<Wall>,
    /// The reason that the client gave; may be empty.
    pub reason: String,
    /// Whether a role for all jobs has set it. Then members of teams cannot end or change it.
    #[serde(default, rename = "is_locked@2")]
    pub is_locked: bool,
}

/// A time in which a node gets only the runs that no other node can take.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Avoidance {
    /// The end of that time.
    pub until: Wall,
    /// Why the last job could not start there. Empty for a client that may not see that job.
    pub reason: String,
    /// The teams whose jobs avoid the node; empty if all jobs do.
    #[serde(default, rename = "teams@2")]
    pub teams: BTreeSet<String>,
}

constructor!(Avoidance { until: Wall, reason: String, teams: BTreeSet<String> });

/// What the choice of nodes has to know about one, besides its tags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeLimits {
    /// The number of its slots; `None` for no limit.
    pub max_runs: Option<u32>,
    /// Whether it gets no new runs.
    pub is_drained: bool,
    /// Whether other nodes come first, for the jobs of all teams.
    pub is_avoided: bool,
}

impl NodeLimits {
    /// Returns the limits of the incarnation `id` of a node.
    #[doc(hidden)]
    pub fn new(node: &KnownNode, id: NodeId) -> Self {
        Self {
            max_runs: node.profile.max_runs.filter(|_| node.profile.id == id),
            is_drained: node.drain.is_some(),
            is_avoided: node.avoided.as_ref().is_some_and(|it| it.teams.is_empty()),
        }
    }

    /// Returns whether the node has at least this many slots, free or not.
    pub fn can_hold(self, slots: u32) -> bool {
        self.max_runs.is_none_or(|max| slots <= max)
    }
}

/// A change of one node that a client asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeChange {
    /// The node gets no new runs. The executions that it has go on, with their retries on it.
    Drain {
        /// How long; `None` until it is resumed.
        lasts: Option<Duration>,
        /// The reason; may be empty.
        reason: String,
    },
    /// Ends its drain, and its avoidance.
    Resume,
    /// Removes a node that does not answer from the members.
    Forget,
}

impl fmt::Display for NodeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Drain { lasts, reason } => {
                let lasts = lasts.map(|it| format!(" for {}", format_go_duration(it)));
                let colon = if reason.is_empty() { "" } else { ": " };
                write!(f, "drain{}{colon}{reason}", lasts.unwrap_or_default())
            }
            Self::Resume => f.write_str("resume"),
            Self::Forget => f.write_str("forget"),
        }
    }
}

/// What a leader has learned about nodes. The entry also ends the drains and avoidances whose time
/// is over.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeNews {
    /// Nodes that are new, back or changed.
    pub described: Vec<Arc<NodeProfile>>,
    /// Nodes on which jobs fail to start, each with the last reason.
    pub avoided: Vec<(NodeName, String)>,
    /// Nodes that do not answer, and since when.
    pub gone: Vec<(NodeName, Wall)>,
    /// Nodes that have been gone for so long that they are forgotten.
    pub forgotten: Vec<NodeName>,
    /// The team whose jobs have failed on the `avoided` nodes, if that says nothing about others.
    #[serde(default, rename = "avoided_by@2")]
    pub avoided_by: Option<String>,
    /// The lost servers, if they have changed.
    #[doc(hidden)]
    #[serde(default, rename = "lost_servers@2")]
    pub lost_servers: Option<LostServers>,
}

/// Servers that have lost their vote, or soon will, although no operator has removed them.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LostServers {
    /// Their names.
    pub names: BTreeSet<String>,
    /// The number of voters with them; 0 if none is lost.
    pub expected: usize,
}

impl LostServers {
    /// Returns the lost servers of a cluster with these `voters`, of which some are `dead`.
    #[must_use]
    pub fn among(&self, voters: &BTreeSet<&str>, dead: BTreeSet<String>) -> Self {
        let missing = self.missing_from(voters);
        // A replacement can vote before the dead server is removed.
        let most = if self.names.is_empty() { usize::MAX } else { self.expected };
        let expected = most.min(voters.len() + missing.len());
        let names: BTreeSet<_> = missing.into_iter().cloned().chain(dead).insert_all();
        if names.is_empty() { Self::default() } else { Self { names, expected } }
    }

    /// Returns those that have no vote, and whose place no other server has taken.
    pub fn missing_from(&self, voters: &BTreeSet<&str>) -> Vec<&String> {
        let missing = self.names.iter().filter(|name| !voters.contains(name.as_str()));
        missing.take(self.expected.saturating_sub(voters.len())).collect()
    }
}

impl KnownNode {
    /// Returns a node that is there.
    #[doc(hidden)]
    pub fn new(
        profile: Arc<NodeProfile>,
        drain: Option<Drain>,
        avoided: Option<Avoidance>,
    ) -> Self {
        Self { profile, drain, avoided, gone_since: None }
    }

    /// Begins or ends a drain. Of its reason, `reason_len` bytes are kept.
    #[doc(hidden)]
    pub fn change(&mut self, now: Wall, change: &NodeChange, is_locked: bool, reason_len: usize) {
        match change {
            NodeChange::Drain { lasts, reason } => {
                let since = self.drain.as_ref().map_or(now, |drain| drain.since);
                let reason = head(reason, reason_len).to_owned();
                self.drain =
                    Some(Drain { since, until: lasts.map(|it| now + it), reason, is_locked });
            }
            NodeChange::Resume => (self.drain, self.avoided) = (None, None),
            NodeChange::Forget => {}
        }
    }

    /// Returns whether the time of its drain or of its avoidance is over.
    #[doc(hidden)]
    pub fn has_outlived(&self, now: Wall) -> bool {
        self.is_drain_over(now) || self.avoided.as_ref().is_some_and(|it| it.until <= now)
    }

    #[doc(hidden)]
    pub fn is_drain_over(&self, now: Wall) -> bool {
        let until = self.drain.as_ref().and_then(|drain| drain.until);
        until.is_some_and(|until| until <= now)
    }
}
