//! The replicated state: every server holds an equal copy.
//!
//! [`State`] is a pure function of the log. [`State::apply`] takes one entry after the other, and
//! neither reads a clock nor evaluates a schedule. Its maps are persistent data structures, so a
//! clone costs next to nothing. Clones serve as read views and as the source of snapshots.
//!
//! **Invariants**
//! - The same entries give the same state, byte for byte, on every machine.
//! - Indexes are derived from the rest, and rebuilt when a snapshot is loaded: `timetable` has
//!   the next scheduled times; `late` holds the jobs with late ones, and `failing` those whose last
//!   run has failed or was missed; `open_by_job` holds exactly the open executions, and `assigned`
//!   those of them that have a node.
//! - Each group in `groups` has at least one open execution, and each open execution has a group.
//! - `lost` holds the newest [`LOST_COUNT_MAX`] executions that ended as lost and whose jobs still
//!   exist; `lost_by_job` holds exactly these.
//!
//! **Left out on purpose**
//! - Ended executions. [`State::apply`] returns them as changes of the execution history, which a
//!   store on disk keeps: see [`history`](crate::history).

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::id::{Boot, ClusterId, CommandId, ExecutionId, JobName, LogIndex, NodeId, NodeName};
use crate::jobs::access::Access;
use crate::jobs::backfill::Backfill;
use crate::jobs::calendars::Calendar;
use crate::jobs::definitions::{Definition, Key};
use crate::jobs::execution::{Execution, Outcome};
use crate::jobs::execution_totals::Totals;
use crate::jobs::job::{Job, JobSpec};
use crate::jobs::options::Misfire;
use crate::jobs::pause_scope::Scope;
use crate::jobs::recent::Acknowledgement;
use crate::jobs::run_status::{Group, JobStatus};
use crate::jobs::secrets::Secret;
use crate::schedule::Zones;
use crate::state::command::Role;
use crate::state::executions_by_job::ByJob;
use crate::state::joins::Join;
use crate::state::level::Level;
use crate::state::limits::Limits;
use crate::state::node_table::KnownNodes;
use crate::state::outlet::NotificationQueue;
use crate::state::pass_tasks::Pass;
use crate::state::pauses::Pauses;
use crate::state::request_ids::RequestIds;
use crate::state::run_counts::DailyCounts;
use crate::state::run_problems::JobProblem;
use crate::state::run_queues::{Queues, Rule};
use crate::state::shared_values::SharedValues;
use crate::state::staged_parts::Staged;
use crate::state::team_accounts::Accounts;
use crate::state::timetable::{Timetable, time_of};
use crate::state::write_dedup::{Seen, WriteDedup};
use crate::time::Wall;

/// The most lost executions that are remembered, so that the real result can replace `lost` if it
/// is reported later. Beyond it the oldest are forgotten; their records in the history stay as they
/// are.
pub const LOST_COUNT_MAX: usize = 16_384;

/// The replicated state of the cluster. A clone is cheap, and does not follow later changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    pub(super) applied: Option<LogIndex>,
    pub(super) last_stamp: Wall,
    pub(super) last_claim: LastClaim,
    pub(super) cluster: Option<ClusterId>,
    pub(super) timezone: String,
    pub(super) nodes: OrdMap<NodeName, NodeRecord>,
    pub(super) jobs: OrdMap<JobName, Arc<Job>>,
    pub(super) open: OrdMap<ExecutionId, Arc<Execution>>,
    pub(super) groups: OrdMap<ExecutionId, Group>,
    /// Lost executions as they were when they were given up, without reason and output. The outcome
    /// is [`Outcome::Running`] if the node has reported since that the process still runs.
    pub(super) lost: OrdMap<ExecutionId, Arc<Execution>>,
    pub(super) dedup: WriteDedup,
    pub(super) timetable: Timetable,
    pub(super) late: OrdSet<JobName>,
    pub(super) failing: OrdSet<JobName>,
    /// The number of jobs that name each calendar.
    pub(super) calendar_users: OrdMap<String, u64>,
    /// The same for time zones.
    pub(super) zone_users: OrdMap<String, u64>,
    pub(super) shared: SharedValues,
    pub(super) pass: Pass,
    pub(super) open_by_job: ByJob,
    pub(super) lost_by_job: ByJob,
    pub(super) level: Level,
    pub(super) raised_by: String,
    pub(super) limits: Limits,
    pub(super) pauses: Pauses,
    pub(super) calendars: OrdMap<String, Arc<Calendar>>,
    pub(super) misfire: Misfire,
    pub(super) met: OrdMap<JobName, Vec<(JobName, ExecutionId)>>,
    pub(super) children: OrdMap<JobName, OrdSet<JobName>>,
    pub(super) firsts: OrdMap<JobName, Arc<[JobName]>>,
    /// The jobs whose parents the entry that is being applied has changed.
    pub(super) rewired: OrdSet<JobName>,
    pub(super) joins: OrdMap<JobName, Arc<Join>>,
    /// The newest ended run of each first job, with its time.
    pub(super) newest_runs: OrdMap<JobName, (ExecutionId, Wall)>,
    pub(super) waiting: OrdSet<ExecutionId>,
    pub(super) queues: Queues,
    pub(super) assigned: OrdSet<ExecutionId>,
    pub(super) expecting: OrdSet<ExecutionId>,
    pub(super) tally: DailyCounts,
    pub(super) totals: Totals,
    pub(super) access: Arc<Access>,
    pub(super) secrets: OrdMap<String, Arc<Secret>>,
    pub(super) outlets: OrdMap<String, Arc<NotificationQueue>>,
    pub(super) problems: OrdMap<JobName, Arc<Vec<JobProblem>>>,
    /// The owners of the settings that have one.
    pub(super) owners: OrdMap<Key, String>,
    pub(super) zones: Arc<Zones>,
    pub(super) staged: Staged,
    pub(super) backfills: OrdMap<JobName, Arc<Backfill>>,
    /// The jobs with a backfill that the entry that is being applied has touched.
    pub(super) stirred: OrdSet<JobName>,
    pub(super) request_ids: RequestIds,
    /// For each job with a hook, the start of a minute and the runs that it has started since.
    pub(super) deliveries: OrdMap<JobName, (Wall, u32)>,
    /// The last entry that has ended a repeat of a run.
    pub(super) repeat_ended: LogIndex,
    /// The number of bytes of the results in all open runs of workflows.
    pub(super) results_len: usize,
    pub(super) accounts: Accounts,
    pub(super) known_nodes: KnownNodes,
    pub(super) slots_in_use: OrdMap<NodeId, u64>,
    /// The notes about problems of the cluster.
    pub(super) acknowledged: Vec<Arc<Acknowledgement>>,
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
        &self.timezone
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
        self.jobs.values()
    }

    /// Returns the number of jobs.
    pub fn job_count(&self) -> usize {
        self.jobs.len()
    }

    /// Returns the jobs whose names sort after `name`. No job needs to have that name.
    pub fn jobs_after<'a>(&'a self, name: &'a JobName) -> impl Iterator<Item = &'a Arc<Job>> {
        let behind = (Bound::Excluded(name), Bound::Unbounded);
        self.jobs.range::<_, JobName>(behind).map(|(_, job)| job)
    }

    /// Returns how many executions ended on each day.
    pub fn tally(&self) -> &DailyCounts {
        &self.tally
    }

    /// Returns how many executions have ended in all.
    pub fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Returns the job with this name.
    pub fn job(&self, name: &JobName) -> Option<&Arc<Job>> {
        self.jobs.get(name)
    }

    /// Returns the jobs with [late scheduled times](crate::jobs::late_times), sorted by name: first
    /// those from `from` on, then those before it.
    pub fn late_from<'a>(&'a self, from: &'a JobName) -> impl Iterator<Item = &'a Arc<Job>> {
        let names = self.late.range::<_, JobName>(from..);
        let names = names.chain(self.late.range::<_, JobName>(..from));
        names.filter_map(|name| self.jobs.get(name))
    }

    /// Returns the jobs whose last run has failed or was missed, sorted by name.
    #[doc(hidden)]
    pub fn failing_jobs(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.failing.iter().filter_map(|name| self.jobs.get(name))
    }

    /// Returns the time from which `@every` will count if `spec` is saved now: the stored anchor if
    /// schedule and time zone do not change, else `stamp`. For [`Timing`](super::command::Timing).
    pub fn anchor_for(&self, spec: &JobSpec, stamp: Wall) -> Wall {
        match self.jobs.get(&spec.name) {
            Some(job) if job.spec.has_schedule_of(spec) => job.anchor,
            Some(_) | None => stamp,
        }
    }

    /// Returns whether this write was applied before. Applying it again then changes nothing.
    pub fn has_carried_out(&self, id: CommandId) -> bool {
        matches!(self.dedup.look(id), Seen::Before(_))
    }

    /// Returns the open executions, those that have not ended, in the order of their ids. It
    /// includes those of deleted jobs.
    pub fn open(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.open.values()
    }

    /// Returns the open executions that have a node, in the order of their ids.
    pub fn assigned(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.assigned.iter().filter_map(|id| self.open.get(id))
    }

    /// Returns those of the [assigned](Self::assigned) executions that were created after `id`.
    pub(crate) fn assigned_after(&self, id: ExecutionId) -> impl Iterator<Item = &Arc<Execution>> {
        let later = self.assigned.range::<_, ExecutionId>((Bound::Excluded(id), Bound::Unbounded));
        later.filter_map(|id| self.open.get(id))
    }

    /// Returns the number of open executions.
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Returns the execution with this id if it is open.
    pub fn open_execution(&self, id: ExecutionId) -> Option<&Arc<Execution>> {
        self.open.get(&id)
    }

    /// Returns whether a reported result of this execution would change anything: either it is
    /// open, or it was given up as lost and its real result can still replace that.
    pub fn awaits_end(&self, id: ExecutionId) -> bool {
        self.open.contains_key(&id) || self.lost.contains_key(&id)
    }

    /// Returns why an execution was cancelled, if it was given up as lost before it had ended.
    #[doc(hidden)]
    pub fn cancel_of_lost(&self, id: ExecutionId) -> Option<&String> {
        self.lost.get(&id)?.course.cancelled.as_ref()
    }

    /// Returns the node of an execution that is open or was given up as lost, if it has one.
    pub fn node_of(&self, id: ExecutionId) -> Option<NodeId> {
        let record = self.open.get(&id).or_else(|| self.lost.get(&id))?;
        record.node.as_ref().map(|target| target.id)
    }

    /// Returns the open executions of this job, oldest first, without those of a deleted job of the
    /// same name.
    pub fn open_of(&self, job: &Job) -> impl Iterator<Item = &Arc<Execution>> {
        let created = job.created;
        let rows = self.open_by_job.of(&job.spec.name).filter_map(|id| self.open.get(&id));
        rows.filter(move |record| record.job_created == created)
    }
}

impl State {
    /// Saves a job, replaces the one with its name, and updates the indexes.
    pub(super) fn store_job(&mut self, job: Arc<Job>) {
        let name = &job.spec.name;
        self.stir(name);
        let old = self.jobs.insert(name.clone(), Arc::clone(&job));
        let old = old.as_deref();
        let is_late = |job: &Job| !job.late.spans.is_empty();
        index(&mut self.late, name, old.is_some_and(is_late), is_late(&job));
        index(&mut self.failing, name, old.is_some_and(is_failing), is_failing(&job));
        if old.is_none() {
            self.hold_job(name, 1);
        }
        let is_new = old.is_none_or(|old| !Arc::ptr_eq(&old.spec, &job.spec));
        if is_new {
            self.relate(old.map(|old| &*old.spec), Some(&job.spec));
            self.count_calendar_users(old.map(|old| &*old.spec), Some(&job.spec));
            self.count_zone_users(old.map(|old| &*old.spec), Some(&job.spec));
            self.queues.set_rule(name, || Rule::new(Some(&job), &self.limits));
            self.sort_apart_of(name);
        }
        let (before, after) = (old.and_then(time_of), time_of(&job));
        if before == after {
            if is_new {
                self.relist(&job);
            }
            return;
        }
        if let Some(next) = before {
            self.timetable.remove(&(next, name.clone()));
        }
        if let Some(next) = after {
            self.timetable.insert((next, name.clone()), self.pauses.of_job(&job.spec).is_some());
        }
    }

    /// Removes a job, and its entries in the indexes.
    pub(super) fn remove_job(&mut self, name: &JobName) -> Option<Arc<Job>> {
        let job = self.jobs.remove(name)?;
        self.hold_job(name, -1);
        self.late.remove(name);
        self.failing.remove(name);
        if let Some(next) = job.next {
            self.timetable.remove(&(next, name.clone()));
        }
        self.count_calendar_users(Some(&job.spec), None);
        self.count_zone_users(Some(&job.spec), None);
        self.relate(Some(&job.spec), None);
        self.joins.remove(name);
        self.newest_runs.remove(name);
        self.queues.set_rule(name, Rule::default);
        self.sort_apart_of(name);
        self.pauses.forget(name);
        self.problems.remove(name);
        self.backfills.remove(name);
        self.deliveries.remove(name);
        self.forget_owner(&Definition::Pause(Scope::Job(name.clone()), None));
        Some(job)
    }

    /// Saves an open execution, and replaces the one with its id.
    pub(super) fn store_open(&mut self, record: Arc<Execution>) {
        self.open_by_job.insert(&record.job, record.id);
        self.hold_execution(&record, true);
        if record.outcome == Outcome::Waiting {
            self.waiting.insert(record.id);
            self.enqueue(&record);
        } else {
            if record.node.is_some() {
                self.assigned.insert(record.id);
            }
            if self.waiting.remove(&record.id).is_some() || self.queues.is_apart(record.id) {
                self.queues.remove(&record);
            }
            if record.course.awaits_slots {
                self.enqueue(&record);
            }
        }
        if !record.course.expect.is_nothing() {
            self.expecting.insert(record.id);
        }
        self.results_len = self.results_len.saturating_add(results_len(&record));
        self.count_slots(&record, true);
        if let Some(before) = self.open.insert(record.id, record) {
            self.count_slots(&before, false);
            self.results_len = self.results_len.saturating_sub(results_len(&before));
        }
    }

    /// Has the backfill of a job look whether it can go on.
    fn stir(&mut self, job: &JobName) {
        if self.backfills.contains_key(job) {
            self.stirred.insert(job.clone());
        }
    }

    /// Removes an open execution and returns it.
    pub(super) fn remove_open(&mut self, id: ExecutionId) -> Option<Arc<Execution>> {
        let record = self.open.remove(&id)?;
        self.open_by_job.remove(&record.job, id);
        self.hold_execution(&record, false);
        self.results_len = self.results_len.saturating_sub(results_len(&record));
        self.stir(&record.job);
        self.count_slots(&record, false);
        if record.outcome == Outcome::Waiting {
            self.waiting.remove(&id);
        } else {
            self.assigned.remove(&id);
        }
        if record.outcome == Outcome::Waiting || record.course.awaits_slots {
            self.queues.remove(&record);
        }
        if !record.course.expect.is_nothing() {
            self.expecting.remove(&id);
        }
        Some(record)
    }

    /// Remembers an execution that ended as lost.
    pub(super) fn store_lost(&mut self, record: Arc<Execution>) {
        self.lost_by_job.insert(&record.job, record.id);
        self.count_slots(&record, true);
        if let Some(before) = self.lost.insert(record.id, record) {
            self.count_slots(&before, false);
        }
        if self.lost.len() > LOST_COUNT_MAX
            && let Some(oldest) = self.lost.get_min().map(|(id, _)| *id)
        {
            self.remove_lost(oldest);
        }
    }

    /// Removes a remembered lost execution and returns it.
    pub(super) fn remove_lost(&mut self, id: ExecutionId) -> Option<Arc<Execution>> {
        let record = self.lost.remove(&id)?;
        self.lost_by_job.remove(&record.job, id);
        self.count_slots(&record, false);
        Some(record)
    }

    /// Removes all remembered lost executions of a job.
    pub(super) fn forget_lost(&mut self, job: &JobName) {
        let ids: Vec<ExecutionId> = self.lost_by_job.of(job).collect();
        for id in ids {
            self.remove_lost(id);
        }
    }
}

/// Keeps a job in an index for as long as it has a property.
fn index(names: &mut OrdSet<JobName>, name: &JobName, had: bool, has: bool) {
    match (had, has) {
        (false, true) => drop(names.insert(name.clone())),
        (true, false) => drop(names.remove(name)),
        (true, true) | (false, false) => {}
    }
}

pub(super) fn is_failing(job: &Job) -> bool {
    matches!(job.status, JobStatus::Failed | JobStatus::PartiallyFailed) || job.misses_runs()
}

fn results_len(record: &Execution) -> usize {
    record.course.workflow.as_ref().map_or(0, |run| run.results_len)
}
