//! openraft's metrics with the member lists derived from them: [`Reading`], built once per change
//! of the metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use openraft::RaftMetrics;

use super::types::{Peer, StoredMembership, TypeConfig};
use crate::id::NodeId;

/// openraft's metrics and the members of the cluster.
#[derive(Debug)]
pub(crate) struct Reading {
    metrics: RaftMetrics<TypeConfig>,
    pub(crate) members: Members,
}

impl Reading {
    /// Builds a reading from new metrics. It reuses the member lists of `before` if the membership
    /// is the same.
    pub(crate) fn new(metrics: RaftMetrics<TypeConfig>, before: Option<&Self>) -> Self {
        let known = before.map(|before| &before.members);
        let is_same = |known: &&Members| Arc::ptr_eq(&known.of, &metrics.membership_config);
        let members = match known.filter(is_same) {
            Some(known) => known.clone(),
            None => Members::new(Arc::clone(&metrics.membership_config)),
        };
        Self { metrics, members }
    }
}

impl Deref for Reading {
    type Target = RaftMetrics<TypeConfig>;

    fn deref(&self) -> &Self::Target {
        &self.metrics
    }
}

/// The members of one membership. All readings share them until it changes.
#[derive(Clone, Debug)]
pub(crate) struct Members {
    of: Arc<StoredMembership>,
    /// Voters; in a joint membership, those of both halves.
    pub(crate) voters: Arc<BTreeSet<NodeId>>,
    /// Learners.
    pub(crate) learners: Arc<BTreeSet<NodeId>>,
    /// Names and addresses of all members.
    pub(crate) all: Arc<BTreeMap<NodeId, Peer>>,
}

impl Members {
    fn new(of: Arc<StoredMembership>) -> Self {
        let all = of.nodes().map(|(id, peer)| (*id, peer.clone())).collect();
        let learners = of.membership().non_write_voter_ids().collect();
        let voters = of.voter_ids().collect();
        Self { of, voters: Arc::new(voters), learners: Arc::new(learners), all: Arc::new(all) }
    }
}
