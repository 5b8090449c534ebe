//! The known nodes by name: [`KnownNodes`].
//!
//! **Invariants**
//! - `limited` is the number of them that have `max-runs`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, OrdSet};

use super::Capacity;
use crate::id::NodeName;
use crate::model::nodes::{Avoidance, KnownNode, NodeChange, NodeNews};
use crate::model::text_ends::head;
use crate::state::command_result::{Applied, REASON_LEN_MAX, Reject};
use crate::time::Wall;

/// The most nodes that the cluster admits: ten times the number of agents that one cluster is
/// designed for.
pub const NODE_COUNT_MAX: usize = 65_536;

/// How long a node is avoided after jobs have failed to start on it.
const AVOIDED_FOR: Duration = Duration::from_secs(300);

/// The known nodes. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KnownNodes {
    pub(crate) by_name: OrdMap<NodeName, Arc<KnownNode>>,
    pub(crate) limited: usize,
    /// The nodes that have runs of a replaced cluster.
    pub(super) with_old_runs: OrdSet<NodeName>,
}

impl KnownNodes {
    /// Returns whether nothing has changed since `other` was cloned from this.
    #[doc(hidden)]
    pub fn is_same(&self, other: &Self) -> bool {
        self.by_name.ptr_eq(&other.by_name) || (self.by_name.is_empty() && other.by_name.is_empty())
    }

    pub(crate) fn has_place_for(&self, name: &NodeName) -> bool {
        self.by_name.len() < NODE_COUNT_MAX || self.by_name.contains_key(name)
    }

    pub(crate) fn with_old_runs(&self) -> impl Iterator<Item = &Arc<KnownNode>> {
        self.with_old_runs.iter().filter_map(|name| self.by_name.get(name))
    }

    pub(super) fn store(&mut self, node: KnownNode) {
        self.remove(&node.profile.name);
        self.limited += usize::from(node.profile.max_runs.is_some());
        if !node.profile.old_runs.is_empty() {
            self.with_old_runs.insert(node.profile.name.clone());
        }
        self.by_name.insert(node.profile.name.clone(), Arc::new(node));
    }

    fn remove(&mut self, name: &NodeName) {
        let gone = self.by_name.remove(name);
        self.with_old_runs.remove(name);
        self.limited -= usize::from(gone.is_some_and(|it| it.profile.max_runs.is_some()));
    }

    fn edit(&mut self, name: &NodeName, change: impl FnOnce(&mut KnownNode)) {
        if let Some(node) = self.by_name.get_mut(name) {
            change(Arc::make_mut(node));
        }
    }

    /// Moves all times, after the cluster's clock was set.
    pub(super) fn move_times(&mut self, moved: impl Fn(Wall) -> Wall) {
        for name in self.by_name.keys().cloned().collect::<Vec<_>>() {
            self.edit(&name, |node| {
                node.gone_since = node.gone_since.map(&moved);
                if let Some(drain) = &mut node.drain {
                    (drain.since, drain.until) = (moved(drain.since), drain.until.map(&moved));
                }
                if let Some(avoided) = &mut node.avoided {
                    avoided.until = moved(avoided.until);
                }
            });
        }
    }
}

impl Capacity {
    pub(crate) fn change_node(
        &mut self,
        now: Wall,
        name: &NodeName,
        change: &NodeChange,
        is_locked: bool,
    ) -> Result<Applied, Reject> {
        self.known_nodes.by_name.get(name).ok_or(Reject::NodeNotFound)?;
        if *change == NodeChange::Forget {
            self.known_nodes.remove(name);
        } else {
            self.known_nodes.edit(name, |node| node.change(now, change, is_locked, REASON_LEN_MAX));
        }
        Ok(Applied::SettingsChanged)
    }

    /// Gives the drains that would be over at `to` the time that they had left at `from`.
    pub(crate) fn prolong_drains(&mut self, from: Wall, to: Wall) {
        let jump = to.saturating_since(from);
        for name in self.known_nodes.by_name.keys().cloned().collect::<Vec<_>>() {
            self.known_nodes.edit(&name, |node| {
                if node.is_drain_over(to)
                    && let Some(drain) = &mut node.drain
                {
                    (drain.since, drain.until) =
                        (drain.since + jump, drain.until.map(|it| it + jump));
                }
            });
        }
    }

    pub(crate) fn learn_of_nodes(&mut self, now: Wall, news: &NodeNews) -> Applied {
        let over = self.known_nodes.by_name.values().filter(|node| node.has_outlived(now));
        for name in over.map(|node| node.profile.name.clone()).collect::<Vec<_>>() {
            self.known_nodes.edit(&name, |node| {
                if node.is_drain_over(now) {
                    node.drain = None;
                }
                node.avoided.take_if(|it| it.until <= now);
            });
        }
        for (name, since) in &news.gone {
            self.known_nodes.edit(name, |node| node.gone_since = Some(*since));
        }
        for name in &news.forgotten {
            // A client may have drained it since the leader has looked.
            if self.known_nodes.by_name.get(name).is_some_and(|node| node.drain.is_none()) {
                self.known_nodes.remove(name);
            }
        }
        for profile in &news.described {
            if self.known_nodes.has_place_for(&profile.name) {
                let before = self.known_nodes.by_name.get(&profile.name);
                let drain = before.and_then(|it| it.drain.clone());
                let before = before.filter(|it| it.profile.id == profile.id);
                let (avoided, profile) =
                    (before.and_then(|it| it.avoided.clone()), profile.clone());
                self.known_nodes.store(KnownNode::new(profile, drain, avoided));
            }
        }
        for (name, reason) in &news.avoided {
            let (until, reason) = (now + AVOIDED_FOR, head(reason, REASON_LEN_MAX).to_owned());
            self.known_nodes.edit(name, |node| {
                let teams = match (&node.avoided, &news.avoided_by) {
                    (_, None) => BTreeSet::new(),
                    (Some(old), Some(_)) if old.teams.is_empty() => return,
                    (old, Some(team)) => {
                        old.iter().flat_map(|it| &it.teams).chain([team]).cloned().collect()
                    }
                };
                node.avoided = Some(Avoidance::new(until, reason, teams));
            });
        }
        Applied::SettingsChanged
    }
}
