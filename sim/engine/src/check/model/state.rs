//! The state of the reference model: [`Model`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_core::id::{ExecutionId, JobName, NodeName};
use cronclave_core::jobs::access::Role;
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};

use super::access::ExpectedAccess;
use super::actual::Actual;

use super::cluster_rules::ClusterRules;
use super::declined::Declined;
use super::executions::ExpectedExecutions;
use super::history::KeptRecords;
use super::job::Job;
use super::run_counts::{Days, Ends, Group};
use super::transactions::{Owned, Staged};
use super::write_dedup::WriteDedup;
use super::zone_rules::RulesInEffect;

/// The state of the reference model. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Model {
    pub(crate) jobs: BTreeMap<JobName, Job>,
    pub(crate) executions: ExpectedExecutions,
    /// The executions that a leader has given up, and whose nodes have not reported their ends.
    pub(crate) unreported: BTreeSet<ExecutionId>,
    pub(crate) zone: String,
    pub(crate) zone_rules: RulesInEffect,
    pub(crate) last_stamp: Wall,
    pub(crate) rules: ClusterRules,
    /// The children of each job.
    pub(crate) children: BTreeMap<JobName, BTreeSet<JobName>>,
    /// Number of executions that have ended, from the level on at which clusters count them.
    pub(crate) ends: Ends,
    pub(crate) days: Days,
    /// The runs that the last entry has ended, each under the execution that ended it, and
    /// whether its failure has paused its job.
    pub(crate) ended_runs: BTreeMap<ExecutionId, (Group, bool)>,
    pub(crate) access: ExpectedAccess,
    pub(crate) history: KeptRecords,
    pub(crate) level: Level,
    pub(super) writes: WriteDedup,
    pub(crate) staged: Staged,
    pub(super) owned: Owned,
    /// The role of the client whose entry is being applied, if it has shown a credential.
    pub(crate) role: Option<Role>,
    /// During a change from level 10 on: the children that it saves or deletes itself.
    pub(super) edited: Option<BTreeSet<JobName>>,
    /// Whether the present change has renamed a job.
    pub(super) has_renamed: bool,
    /// The nodes that run an older version.
    pub(crate) old_nodes: BTreeMap<NodeName, Level>,
    /// The last entry as the product has applied it. It is set before the model applies it.
    pub(crate) actual: Arc<Actual>,
    pub(crate) declined: Declined,
    /// Until when a leader may decide by the earlier drain or slots of a node, or earlier teams.
    pub(super) unsettled: BTreeMap<Option<NodeName>, Mono>,
    /// The number of jobs that were ever created.
    pub(crate) created: u64,
}
