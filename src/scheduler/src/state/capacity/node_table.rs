//! The known nodes by name: [`KnownNodes`].
//!
//! **Invariants**
//! - `limited` is the number of them that have `max-runs`.

use std::sync::Arc;

use imbl::OrdMap;

use crate::id::NodeName;
use crate::jobs::nodes::KnownNode;
use crate::time::Wall;

/// The known nodes. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KnownNodes {
    pub(super) by_name: OrdMap<NodeName, Arc<KnownNode>>,
    pub(super) limited: usize,
}

impl KnownNodes {
    /// Returns whether nothing has changed since `other` was cloned from this.
    #[doc(hidden)]
    pub fn is_same(&self, other: &Self) -> bool {
        self.by_name.ptr_eq(&other.by_name) || (self.by_name.is_empty() && other.by_name.is_empty())
    }

    pub(super) fn store(&mut self, node: KnownNode) {
        self.remove(&node.profile.name);
        self.limited += usize::from(node.profile.max_runs.is_some());
        self.by_name.insert(node.profile.name.clone(), Arc::new(node));
    }

    pub(super) fn remove(&mut self, name: &NodeName) {
        let gone = self.by_name.remove(name);
        self.limited -= usize::from(gone.is_some_and(|it| it.profile.max_runs.is_some()));
    }

    pub(super) fn edit(&mut self, name: &NodeName, change: impl FnOnce(&mut KnownNode)) {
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
