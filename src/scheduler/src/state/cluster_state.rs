//! The replicated state: every server holds an equal copy.
//!
//! [`State`] is a pure function of the log. [`State::apply`] takes one entry after the other, and
//! neither reads a clock nor evaluates a schedule. Its maps are persistent data structures, so a
//! clone costs next to nothing. Clones serve as read views and as the source of snapshots.
//!
//! **Invariants**
//! - The same entries give the same state, byte for byte, on every machine.
//! - Indexes are derived from the rest, and rebuilt when a snapshot is loaded. [`State::check`]
//!   verifies them, and the invariants between the parts.
//!
//! **Left out on purpose**
//! - Ended executions. [`State::apply`] returns them as changes of the execution history, which a
//!   store on disk keeps: see [`history`](crate::history).

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::id::{Boot, ClusterId, CommandId, ExecutionId, JobName, LogIndex, NodeId, NodeName};
use crate::model::execution::Execution;
use crate::model::execution_totals::Totals;
use crate::model::job::{Job, JobSpec};
use crate::state::alerts::Alerts;
use crate::state::alerts::run_counts::DailyCounts;
use crate::state::capacity::Capacity;
use crate::state::capacity::limits::Limits;
use crate::state::capacity::node_table::NODE_COUNT_MAX;
use crate::state::capacity::pauses::Pauses;
use crate::state::catalog::Catalog;
use crate::state::command::Role;
use crate::state::flows::Flows;
use crate::state::incidents::Incidents;
use crate::state::level::Level;
pub use crate::state::runs::LOST_COUNT_MAX;
use crate::state::runs::Runs;
use crate::state::security::Security;
use crate::state::writes::Writes;
use crate::state::writes::write_dedup::Seen;
use crate::time::Wall;

/// The replicated state of the cluster. A clone is cheap, and does not follow later changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    pub(super) applied: Option<LogIndex>,
    pub(super) last_stamp: Wall,
    pub(super) last_claim: LastClaim,
    pub(super) cluster: Option<ClusterId>,
    pub(super) level: Level,
    pub(super) raised_by: String,
    pub(super) nodes: OrdMap<NodeName, NodeRecord>,
    pub(super) catalog: Catalog,
    pub(super) runs: Runs,
    pub(super) capacity: Capacity,
    pub(super) flows: Flows,
    pub(super) security: Security,
    pub(super) alerts: Alerts,
    pub(super) writes: Writes,
    pub(super) incidents: Incidents,
}

/// When the last entry that this process has applied gave a run to a node. It only explains
/// problems, so it is in no snapshot, and any two of this type are equal.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastClaim(pub(super) Wall);

impl PartialEq for LastClaim {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// A node that the cluster has admitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The node's id, which changes when its data directory is created anew.
    pub id: NodeId,
    /// The last start of the node that was admitted.
    pub boot: Boot,
    /// The node's role: server or agent.
    pub role: Role,
}

impl State {
    /// Returns the index of the last applied entry.
    pub fn applied(&self) -> Option<LogIndex> {
        self.applied
    }

    /// Returns the cluster's clock as this state knows it: the greatest time stamp of all entries
    /// since that clock was last set.
    pub fn last_stamp(&self) -> Wall {
        self.last_stamp
    }

    /// Returns the cluster's id, or `None` before the cluster is founded.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// Returns the level in force: the format version that all servers can read.
    pub fn level(&self) -> Level {
        self.level
    }

    /// Returns the version of the program that raised the level; empty at the first level.
    pub fn raised_by(&self) -> &str {
        &self.raised_by
    }

    /// Returns the default time zone, for jobs without one of their own; empty means UTC.
    pub fn timezone(&self) -> &str {
        self.catalog.timezone()
    }

    /// Returns the admitted nodes, sorted by name.
    pub fn nodes(&self) -> impl Iterator<Item = (&NodeName, &NodeRecord)> {
        self.nodes.iter()
    }

    /// Returns the node with this name.
    pub fn node(&self, name: &NodeName) -> Option<&NodeRecord> {
        self.nodes.get(name)
    }

    /// Returns the jobs, sorted by name.
    pub fn jobs(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.catalog.jobs().values()
    }

    /// Returns the number of jobs.
    pub fn job_count(&self) -> usize {
        self.catalog.jobs().len()
    }

    /// Returns the jobs whose names sort after `name`. No job needs to have that name.
    pub fn jobs_after<'a>(&'a self, name: &'a JobName) -> impl Iterator<Item = &'a Arc<Job>> {
        let behind = (Bound::Excluded(name), Bound::Unbounded);
        self.catalog.jobs().range::<_, JobName>(behind).map(|(_, job)| job)
    }

    /// Returns how many executions ended on each day.
    pub fn tally(&self) -> &DailyCounts {
        self.alerts.tally()
    }

    /// Returns how many executions have ended in all.
    pub fn totals(&self) -> &Totals {
        self.alerts.totals()
    }

    /// Returns the job with this name.
    pub fn job(&self, name: &JobName) -> Option<&Arc<Job>> {
        self.catalog.jobs().get(name)
    }

    /// Returns the jobs with [late scheduled times](crate::model::late_times), sorted by name:
    /// first those from `from` on, then those before it.
    pub fn late_from<'a>(&'a self, from: &'a JobName) -> impl Iterator<Item = &'a Arc<Job>> {
        let names = self.catalog.late().range::<_, JobName>(from..);
        let names = names.chain(self.catalog.late().range::<_, JobName>(..from));
        names.filter_map(|name| self.job(name))
    }

    /// Returns the jobs whose last run has failed or was missed, sorted by name.
    #[doc(hidden)]
    pub fn failing_jobs(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.catalog.failing().iter().filter_map(|name| self.job(name))
    }

    /// Returns the time from which `@every` will count if `spec` is saved now: the stored anchor if
    /// schedule and time zone do not change or its `@after` has run, else `stamp` or a time before
    /// an `@after` that has run under its name. An `@after` in its window that has not run gives a
    /// changed schedule `stamp`. For [`Timing`](super::command::Timing).
    pub fn anchor_for(&self, spec: &JobSpec, stamp: Wall) -> Wall {
        match self.job(&spec.name) {
            Some(job) if self.keeps_anchor(job, spec, stamp) => job.anchor,
            Some(_) | None => self.new_anchor(&spec.name, spec, stamp),
        }
    }

    /// Returns whether this write was applied before. Applying it again then changes nothing.
    pub fn has_carried_out(&self, id: CommandId) -> bool {
        matches!(self.writes.dedup().look(id), Seen::Before(_))
    }

    /// Returns the open executions, those that have not ended, in the order of their ids. It
    /// includes those of deleted jobs.
    pub fn open(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.runs.open().values()
    }

    /// Returns the open executions that have a node, in the order of their ids.
    pub fn assigned(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.runs.assigned().iter().filter_map(|id| self.open_execution(*id))
    }

    /// Returns those of the [assigned](Self::assigned) executions that were created after `id`.
    pub(crate) fn assigned_after(&self, id: ExecutionId) -> impl Iterator<Item = &Arc<Execution>> {
        let later =
            self.runs.assigned().range::<_, ExecutionId>((Bound::Excluded(id), Bound::Unbounded));
        later.filter_map(|id| self.open_execution(*id))
    }

    /// Returns the number of open executions.
    pub fn open_count(&self) -> usize {
        self.runs.open().len()
    }

    /// Returns the execution with this id if it is open.
    pub fn open_execution(&self, id: ExecutionId) -> Option<&Arc<Execution>> {
        self.runs.open().get(&id)
    }

    /// Returns whether a reported result of this execution would change anything: either it is
    /// open, or it was given up as lost and its real result can still replace that.
    pub fn awaits_end(&self, id: ExecutionId) -> bool {
        self.runs.open().contains_key(&id) || self.runs.lost().contains_key(&id)
    }

    /// Returns why an execution was cancelled, if it was given up as lost before it had ended.
    #[doc(hidden)]
    pub fn cancel_of_lost(&self, id: ExecutionId) -> Option<&String> {
        self.runs.lost().get(&id)?.course.cancelled.as_ref()
    }

    /// Returns the node of an execution that is open or was given up as lost, if it has one.
    pub fn node_of(&self, id: ExecutionId) -> Option<NodeId> {
        let execution = self.open_execution(id).or_else(|| self.runs.lost().get(&id))?;
        execution.node.as_ref().map(|target| target.id)
    }

    /// Returns the open executions of this job, oldest first, without those of a deleted job of the
    /// same name.
    pub fn open_of(&self, job: &Job) -> impl Iterator<Item = &Arc<Execution>> {
        let created = job.created;
        let rows =
            self.runs.open_by_job().of(&job.spec.name).filter_map(|id| self.open_execution(id));
        rows.filter(move |execution| execution.job_created == created)
    }

    /// Returns the limits on runs of jobs with a label.
    pub fn limits(&self) -> &Limits {
        self.capacity.limits()
    }

    /// Returns the pauses in force, and the last ones that ended.
    pub fn pauses(&self) -> &Pauses {
        self.capacity.pauses()
    }

    /// Returns whether the cluster has admitted as many node names as it can.
    #[doc(hidden)]
    pub fn is_full_of_nodes(&self) -> bool {
        self.nodes.len() >= NODE_COUNT_MAX
    }
}
