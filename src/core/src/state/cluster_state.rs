//! The replicated state: every server holds an equal copy.
//!
//! [`State`] is a pure function of the log. [`State::apply`] takes one entry after the other, and
//! neither reads a clock nor evaluates a schedule. Its maps are persistent data structures, so a
//! clone costs next to nothing. Clones serve as read views and as the source of snapshots.
//!
//! **Invariants**
//! - The same entries give the same state, byte for byte, on every machine.
//! - Indexes are derived from the rest, and rebuilt when a snapshot is loaded: `due` holds
//!   `(next, name)` of exactly the jobs that have a `next` and are neither disabled nor paused (by
//!   name or by label); `late` holds the jobs with late scheduled times; `open_by_job` holds
//!   exactly the open executions, and `assigned` those of them that have a node.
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
use crate::jobs::nodes::KnownNode;
use crate::jobs::options::Misfire;
use crate::jobs::pause_scope::Scope;
use crate::jobs::recent::Acknowledgement;
use crate::jobs::run_status::Group;
use crate::jobs::secrets::Secret;
use crate::schedule::Zones;
use crate::state::command::Role;
use crate::state::executions_by_job::ByJob;
use crate::state::joins::Join;
use crate::state::level::Level;
use crate::state::limits::Limits;
use crate::state::node_table::KnownNodes;
use crate::state::outlet::NotificationQueue;
use crate::state::pauses::Pauses;
use crate::state::request_ids::RequestIds;
use crate::state::run_counts::{DailyCounts, Day};
use crate::state::run_problems::JobProblem;
use crate::state::run_queues::{Queues, Rule};
use crate::state::staged_parts::Staged;
use crate::state::team_accounts::{Accounts, Spent};
use crate::state::write_dedup::{ClientImage, Seen, WriteDedup};
use crate::time::Wall;

/// The most lost executions that are remembered, so that the real result can replace `lost` if it
/// is reported later. Beyond it the oldest are forgotten; their records in the history stay as they
/// are.
pub const LOST_COUNT_MAX: usize = 16_384;

/// The replicated state of the cluster. A clone is cheap, and does not follow later changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Image", into = "Image")]
pub struct State {
    pub(super) applied: Option<LogIndex>,
    pub(super) last_stamp: Wall,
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
    pub(super) due: OrdSet<(Wall, JobName)>,
    pub(super) late: OrdSet<JobName>,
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

/// The state as it is written to a snapshot. It has plain lists, because the decoders of the
/// persistent maps trust the length that the input claims.
#[derive(Serialize, Deserialize)]
struct Image {
    applied: Option<LogIndex>,
    last_stamp: Wall,
    cluster: Option<ClusterId>,
    timezone: String,
    nodes: Vec<(NodeName, NodeRecord)>,
    jobs: Vec<Arc<Job>>,
    open: Vec<Arc<Execution>>,
    groups: Vec<Group>,
    lost: Vec<Arc<Execution>>,
    dedup: Vec<ClientImage>,
    #[serde(default, rename = "level@2")]
    level: Level,
    #[serde(default, rename = "raised_by@2")]
    raised_by: String,
    #[serde(default, rename = "limits@2")]
    limits: Limits,
    #[serde(default, rename = "pauses@2")]
    pauses: Pauses,
    #[serde(default, rename = "calendars@2")]
    calendars: Vec<(String, Arc<Calendar>)>,
    #[serde(default, rename = "misfire@2")]
    misfire: Misfire,
    #[serde(default, rename = "met@2")]
    met: Vec<(JobName, Vec<(JobName, ExecutionId)>)>,
    #[serde(default, rename = "tally@2")]
    tally: Vec<Day>,
    #[serde(default, rename = "access@2")]
    access: Arc<Access>,
    #[serde(default, rename = "secrets@2")]
    secrets: Vec<(String, Arc<Secret>)>,
    #[serde(default, rename = "outlets@2")]
    outlets: Vec<(String, Arc<NotificationQueue>)>,
    #[serde(default, rename = "totals@2")]
    totals: Totals,
    #[serde(default, rename = "problems@2")]
    problems: Vec<(JobName, Arc<Vec<JobProblem>>)>,
    #[serde(default, rename = "owners@2")]
    owners: Vec<(Key, String)>,
    #[serde(default, rename = "zones@2")]
    zones: Arc<Zones>,
    #[serde(default, rename = "joins@2")]
    joins: Vec<(JobName, Arc<Join>)>,
    #[serde(default, rename = "newest_runs@2")]
    newest_runs: Vec<(JobName, (ExecutionId, Wall))>,
    #[serde(default, rename = "staged@2")]
    staged: Staged,
    #[serde(default, rename = "backfills@2")]
    backfills: Vec<Arc<Backfill>>,
    #[serde(default, rename = "request_ids@2")]
    request_ids: RequestIds,
    #[serde(default, rename = "repeat_ended@2")]
    repeat_ended: LogIndex,
    #[serde(default, rename = "deliveries@2")]
    deliveries: Vec<(JobName, (Wall, u32))>,
    #[serde(default, rename = "spent@2")]
    spent: Vec<(String, Spent)>,
    #[serde(default, rename = "known_nodes@2")]
    known_nodes: Vec<Arc<KnownNode>>,
    #[serde(default, rename = "acknowledged@2")]
    acknowledged: Vec<Arc<Acknowledgement>>,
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

    /// Returns the jobs that are due at or before `at`, earliest first, each with its `next`.
    pub fn due_until(&self, at: Wall) -> impl Iterator<Item = (Wall, &JobName)> {
        self.due.iter().map(|(due, name)| (*due, name)).take_while(move |(due, _)| *due <= at)
    }

    /// Returns the jobs that have a `next`, earliest first: all, or those behind `after`.
    pub(crate) fn due_after(
        &self,
        after: Option<(Wall, JobName)>,
    ) -> impl Iterator<Item = &(Wall, JobName)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.due.range::<_, (Wall, JobName)>((from, Bound::Unbounded))
    }

    /// Returns the jobs with [late scheduled times](crate::jobs::late_times), sorted by name: first
    /// those from `from` on, then those before it.
    pub fn late_from<'a>(&'a self, from: &'a JobName) -> impl Iterator<Item = &'a Arc<Job>> {
        let names = self.late.range::<_, JobName>(from..);
        let names = names.chain(self.late.range::<_, JobName>(..from));
        names.filter_map(|name| self.jobs.get(name))
    }

    /// Returns the earliest time at which a job is due.
    pub fn next_due(&self) -> Option<Wall> {
        self.due.get_min().map(|(due, _)| *due)
    }

    /// Returns the earliest time after `at` at which a job is due.
    pub fn next_due_after(&self, at: Wall) -> Option<Wall> {
        let later = Wall::from_micros(at.as_micros().saturating_add(1));
        let least = (later, JobName::least());
        self.due.range(least..).next().map(|(due, _)| *due)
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
    pub(crate) fn cancel_of_lost(&self, id: ExecutionId) -> Option<&String> {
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

impl From<State> for Image {
    fn from(state: State) -> Self {
        let nodes = state.nodes.iter().map(|(name, node)| (name.clone(), node.clone()));
        Self {
            applied: state.applied,
            last_stamp: state.last_stamp,
            cluster: state.cluster,
            nodes: nodes.collect(),
            jobs: state.jobs.values().cloned().collect(),
            open: state.open.values().cloned().collect(),
            groups: state.groups.values().copied().collect(),
            dedup: state.dedup.image(),
            timezone: state.timezone,
            lost: state.lost.values().cloned().collect(),
            level: state.level,
            raised_by: state.raised_by,
            limits: state.limits,
            pauses: state.pauses,
            calendars: state.calendars.into_iter().collect(),
            misfire: state.misfire,
            met: state.met.into_iter().collect(),
            tally: state.tally.into(),
            totals: state.totals,
            problems: state.problems.into_iter().collect(),
            access: state.access,
            secrets: state.secrets.into_iter().collect(),
            outlets: state.outlets.into_iter().collect(),
            owners: state.owners.into_iter().collect(),
            zones: state.zones,
            joins: state.joins.into_iter().collect(),
            newest_runs: state.newest_runs.into_iter().collect(),
            staged: state.staged,
            backfills: state.backfills.values().cloned().collect(),
            request_ids: state.request_ids,
            repeat_ended: state.repeat_ended,
            deliveries: state.deliveries.into_iter().collect(),
            spent: state.accounts.spent.into_iter().collect(),
            known_nodes: state.known_nodes.by_name.values().cloned().collect(),
            acknowledged: state.acknowledged,
        }
    }
}

impl From<Image> for State {
    fn from(image: Image) -> Self {
        let mut state = Self {
            applied: image.applied,
            last_stamp: image.last_stamp,
            cluster: image.cluster,
            timezone: image.timezone,
            nodes: image.nodes.into_iter().collect(),
            groups: image.groups.into_iter().map(|group| (group.id, group)).collect(),
            dedup: WriteDedup::restore(image.dedup),
            level: image.level,
            raised_by: image.raised_by,
            limits: image.limits,
            pauses: image.pauses,
            calendars: image.calendars.into_iter().collect(),
            misfire: image.misfire,
            tally: image.tally.into(),
            totals: image.totals,
            problems: image.problems.into_iter().collect(),
            access: image.access,
            secrets: image.secrets.into_iter().collect(),
            outlets: image.outlets.into_iter().collect(),
            owners: image.owners.into_iter().collect(),
            zones: image.zones,
            staged: image.staged,
            request_ids: image.request_ids,
            repeat_ended: image.repeat_ended,
            deliveries: image.deliveries.into_iter().collect(),
            acknowledged: image.acknowledged,
            ..Self::default()
        };
        for node in image.known_nodes {
            state.known_nodes.store(Arc::unwrap_or_clone(node));
        }
        state.limits.teams = state.teams().clone();
        state.accounts.spent = image.spent.into_iter().collect();
        for job in image.jobs {
            state.store_job(job);
        }
        state.update_firsts();
        state.met = image.met.into_iter().collect();
        state.joins = image.joins.into_iter().collect();
        state.newest_runs = image.newest_runs.into_iter().collect();
        // The queue of a step depends on its run, which has a lower id.
        for record in image.open {
            state.store_open(record);
        }
        state.backfills = image.backfills.into_iter().map(|it| (it.plan.job.clone(), it)).collect();
        for record in image.lost {
            state.store_lost(record);
        }
        state
    }
}

impl State {
    /// Returns the time under which a job is in the index `due`, or `None` if it is disabled or
    /// paused.
    pub(super) fn listed_at(&self, job: &Job) -> Option<Wall> {
        let is_off = job.spec.disabled || self.pauses.of_job(&job.spec).is_some();
        job.next.filter(|_| !is_off)
    }

    /// Saves a job, replaces the one with its name, and updates the indexes.
    pub(super) fn store_job(&mut self, job: Arc<Job>) {
        let (name, after) = (job.spec.name.clone(), self.listed_at(&job));
        if job.late.spans.is_empty() {
            self.late.remove(&name);
        } else {
            self.late.insert(name.clone());
        }
        self.stir(&name);
        let (spec, old) = (Arc::clone(&job.spec), self.jobs.insert(name.clone(), job));
        let before = old.as_ref().and_then(|old| self.listed_at(old));
        if old.is_none() {
            self.hold_job(&name, 1);
        }
        if old.as_ref().is_none_or(|old| !Arc::ptr_eq(&old.spec, &spec)) {
            self.relate(old.as_ref().map(|old| &*old.spec), Some(&spec));
            self.queues.set_rule(&name, || Rule::new(self.jobs.get(&name), &self.limits));
            self.sort_apart_of(&name);
        }
        if before == after {
            return;
        }
        if let Some(next) = before {
            self.due.remove(&(next, name.clone()));
        }
        if let Some(next) = after {
            self.due.insert((next, name));
        }
    }

    /// Removes a job, and its entries in the indexes.
    pub(super) fn remove_job(&mut self, name: &JobName) -> Option<Arc<Job>> {
        let job = self.jobs.remove(name)?;
        self.hold_job(name, -1);
        self.late.remove(name);
        if let Some(next) = job.next {
            self.due.remove(&(next, name.clone()));
        }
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

fn results_len(record: &Execution) -> usize {
    record.course.workflow.as_ref().map_or(0, |run| run.results_len)
}
