//! The leader's part of dispatch: which runs are due, on which nodes they run, which orders to
//! send, and which executions are lost.
//!
//! Everything is derived from the replicated state and from the nodes that answer now. So a new
//! leader continues where the old one stopped, and a replayed log repeats nothing. What the leader
//! remembers itself (which order it sent in which session, since when a node is silent) may be lost
//! at any time.
//!
//! **Invariants**
//! - An order is sent only for an execution that is open or starts late in the applied state.
//! - A scheduled time without a fitting node waits for one as long as its job allows, and is then
//!   recorded as missed. None is dropped. See [`due`].
//! - A node that is overloaded gets no new runs: see [`backlog`].
//! - An execution with a lease is not given up before that has ended: see [`leases`].
//! - Nor is one of which something is known to be alive, unless a client asks: see [`survivors`].
//! - Only one batch of claims is proposed at a time. The next one is calculated from its result.

mod absences;
mod backlog;
mod claim_pace;
mod confinement;
mod due;
mod entry_size;
mod failed_starts;
mod leases;
mod links;
mod lookups;
mod notifications;
mod old_levels;
mod orders;
mod pass;
mod pauses;
mod place;
mod room;
mod survivors;
mod young;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;

use self::absences::Absences;
pub use self::backlog::UNSTARTED_MAX;
use self::backlog::{Backlog, Sweep};
use self::claim_pace::ClaimPace;
pub use self::entry_size::in_entries;
use self::leases::Leases;
use self::lookups::Lookups;
pub use self::notifications::OutgoingMessage;
use self::notifications::{Flight, Remaining, Retry};
use self::orders::OrderScan;
use self::place::RestOfPass;
use self::room::Room;
use super::message::{Message, Order, Progress, Report};
use super::timing::Schedules;
use crate::dispatch::agent::lost;
use crate::id::{ExecutionId, JobName, LogIndex, NodeId, NodeName, Revision, SessionId, Term};
use crate::model::execution::{Marks, Outcome, RunResult, Target, Trigger};
use crate::model::job::{Job, JobSpec};
pub use crate::model::node_tags::fits;
use crate::model::node_tags::split_count;
use crate::model::nodes::NodeLimits;
use crate::model::placement::{Demand, Host};
use crate::model::teams::Audience;
use crate::planted::stress::{Limit, limit};
use crate::state::State;
use crate::state::admission::Hold;
use crate::state::claim::{Claim, Plan};
use crate::state::command::{Command, Placement};
use crate::state::level::Level;
use crate::time::{Mono, Now, Wall};

/// Maximum number of claims in one log entry.
pub const CLAIMS_MAX: usize = 512;

/// Maximum number of orders in one step. The others follow in the next step.
pub const ORDERS_MAX: usize = 1_024;

/// Up to this many jobs or executions are scanned without a pause.
const SCANNED_ALWAYS: usize = 256;

/// An order is repeated after this time if the start of its execution is not known. The node starts
/// it only once.
const ORDER_REPEAT: Duration = Duration::from_secs(5);

/// Time limits of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// Longest delay with which a run still starts, unless its job or the cluster sets another
    /// limit. After that it is missed.
    pub misfire_grace: Duration,
    /// How long a further attempt without a node may hold up other runs. How long a run itself
    /// waits for a node follows from its misfire grace and its `node_wait`. This is different only
    /// in a cluster whose level does not support [late runs](crate::model::late_times): there a run
    /// waits this long, from its scheduled time or from the start of the leader's term, whichever
    /// is later.
    pub target_wait: Duration,
    /// How long a leader waits after the start of its node for the other nodes to connect, before
    /// it chooses any.
    pub settle: Duration,
    /// Time without an answer of its node after which an execution is lost.
    pub lost_after: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            misfire_grace: Duration::from_secs(3_600),
            target_wait: Duration::from_secs(30),
            settle: Duration::from_secs(1),
            lost_after: Duration::from_secs(60),
        }
    }
}

/// A node that could run jobs, as the leader sees it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeView {
    /// Id of the node.
    pub id: NodeId,
    /// Name of the node.
    pub name: NodeName,
    /// Tags, including the reserved ones.
    pub tags: BTreeMap<String, String>,
    /// The session to the node, or `None` if there is none. Without a session it gets no new runs.
    pub session: Option<SessionId>,
    /// Whether its disk is full. Then it starts nothing until there is room.
    pub disk_full: bool,
    /// Whether it is stopping. Then it starts nothing until it is back.
    pub stopping: bool,
    /// The newest level that it supports.
    pub level: Level,
    /// Whose jobs it runs.
    pub audience: Audience,
    /// Its slots, and whether it is drained or avoided, as the state has them.
    pub limits: NodeLimits,
}

impl Host for &NodeView {
    fn tags(&self) -> &BTreeMap<String, String> {
        &self.tags
    }

    fn audience(&self) -> Cow<'_, Audience> {
        Cow::Borrowed(&self.audience)
    }
}

/// The actions that the leader requests after a look at the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Claims to propose in one entry, followed by [`Leader::on_claimed`]. Empty if there are none.
    pub claims: Vec<Claim>,
    /// Executions to record as lost or failed, each followed by [`Leader::on_reported`].
    pub lost: Vec<(ExecutionId, RunResult)>,
    /// Orders to send, each with its node.
    pub orders: Vec<(NodeId, Order)>,
    /// Placements to propose in one entry, followed by [`Leader::on_placed`]. Empty if there are
    /// none.
    pub placements: Vec<Placement>,
    /// Marks to propose in one entry, followed by [`Leader::on_marked`]. Empty if there are none.
    pub marks: Vec<(ExecutionId, Marks)>,
    /// Executions that their nodes have to end, with the reasons.
    pub cancels: Vec<(NodeId, ExecutionId, String)>,
    /// Notifications to send. The delivery result of each has to be proposed.
    pub tellings: Vec<OutgoingMessage>,
    /// When the next step is due, if nothing happens before.
    pub wake: Option<Mono>,
    /// Inquiries and withdrawals to send, each with its node.
    #[doc(hidden)]
    pub messages: Vec<(NodeId, Message)>,
}

/// The leader's memory for one term. See the [module](self).
#[derive(Debug)]
pub struct Leader {
    term: Term,
    since: Mono,
    booted: Mono,
    patience: Patience,
    rng: StdRng,
    schedules: Schedules,
    /// Jobs with claims that are proposed but not applied, each with its revision and the last
    /// scheduled time of these claims.
    claiming: BTreeMap<JobName, (Revision, Wall)>,
    /// The slots of claims that are not applied.
    claimed: Room,
    /// For each node, the jobs that have failed to start there since one has started.
    failed_starts: BTreeMap<NodeId, BTreeSet<JobName>>,
    /// Jobs with late scheduled times for which no node fits, and since when.
    without_node_since: BTreeMap<JobName, Mono>,
    /// The job at which the next step begins to check late scheduled times.
    next_late_job: JobName,
    /// The time of the next check of late scheduled times.
    next_late_check: Mono,
    backlog: Backlog,
    sweep: Sweep,
    pace: ClaimPace,
    order_scan: OrderScan,
    reporting: BTreeSet<(ExecutionId, bool)>,
    /// The executions whose only proposed end is this leader's verdict that they are lost.
    giving_up: BTreeSet<ExecutionId>,
    /// The executions whose survivors are proposed but not applied.
    surviving: BTreeSet<ExecutionId>,
    sent: BTreeMap<ExecutionId, (SessionId, Mono)>,
    silent_since: BTreeMap<NodeId, Mono>,
    /// When each execution on a node with a stalled disk was last reported to run.
    heard: BTreeMap<ExecutionId, Mono>,
    /// The last entry whose executions an earlier leader may have ordered.
    inherited: Option<LogIndex>,
    absences: Absences,
    leases: Leases,
    /// Whether placements are proposed but not applied. `is_marking` is the same for marks.
    is_placing: bool,
    is_marking: bool,
    /// Whether the end of pauses is proposed but not applied.
    is_ending_pauses: bool,
    /// The same for a step of a pass.
    is_passing: bool,
    rest_of_pass: RestOfPass,
    /// When to look next for runs that have waited too long.
    late_look_at: Mono,
    /// When to look next for runs that start or end later than expected.
    mark_look_at: Mono,
    /// When to look next at the steps that run other jobs or wait for them.
    link_look_at: Mono,
    lookups: Lookups,
    /// Waiting executions for which no node fits, and since when.
    unplaced: BTreeMap<ExecutionId, Mono>,
    /// For further attempts of lost executions: the session in which the node of the lost attempt
    /// is back, and since when.
    back: BTreeMap<ExecutionId, (SessionId, Mono)>,
    /// In which session and when nodes were last told to end cancelled executions.
    cancelled: BTreeMap<ExecutionId, (Option<SessionId>, Mono)>,
    /// Notifications that were sent and have no result in the log yet, by the names of their rules.
    in_flight: BTreeMap<String, Flight>,
    /// The same for mail that was sent again to a deferred recipient.
    retrying: BTreeMap<String, Retry>,
    /// For each rule, the progress of its queued notifications that a cluster below
    /// [`DEFERRED_MAIL`](crate::state::level::Level::DEFERRED_MAIL) cannot record.
    remaining: BTreeMap<String, Remaining>,
}

impl Leader {
    /// Creates the leader of `term`. In `since`, the wall clock is the cluster's clock.
    pub fn new(term: Term, since: Now, booted: Mono, patience: Patience, seed: u64) -> Self {
        Self {
            term,
            since: since.mono,
            booted,
            patience,
            rng: StdRng::seed_from_u64(seed),
            schedules: Schedules::default(),
            claiming: BTreeMap::new(),
            claimed: Room::default(),
            failed_starts: BTreeMap::new(),
            without_node_since: BTreeMap::new(),
            next_late_job: JobName::least(),
            next_late_check: since.mono,
            backlog: Backlog::default(),
            sweep: Sweep::default(),
            pace: ClaimPace::default(),
            order_scan: OrderScan::default(),
            reporting: BTreeSet::new(),
            giving_up: BTreeSet::new(),
            surviving: BTreeSet::new(),
            sent: BTreeMap::new(),
            silent_since: BTreeMap::new(),
            heard: BTreeMap::new(),
            inherited: None,
            absences: Absences::default(),
            leases: Leases::new(since.mono),
            is_placing: false,
            is_marking: false,
            is_ending_pauses: false,
            is_passing: false,
            rest_of_pass: RestOfPass::default(),
            late_look_at: since.mono,
            mark_look_at: since.mono,
            link_look_at: since.mono,
            lookups: Lookups::default(),
            unplaced: BTreeMap::new(),
            back: BTreeMap::new(),
            cancelled: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            retrying: BTreeMap::new(),
            remaining: BTreeMap::new(),
        }
    }

    /// Returns the term of the leader.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns the actions that are due at `now`, whose wall clock is the cluster's clock.
    pub fn step(&mut self, now: Now, state: &State, nodes: &[NodeView]) -> Step {
        let mut step = Step::default();
        // After a recovery, it is not known yet which scheduled times the lost cluster may have
        // run. Anything that started now could run twice.
        if state.is_recovering() {
            return step;
        }
        self.lookups.sweep(now.mono);
        self.leases.set_now(now.mono);
        self.settle_absences(now, state, nodes, &mut step);
        // Late starts get an entry of their own, because they change the room for other runs.
        self.is_placing |= !step.placements.is_empty();
        // A node that is back gets no new runs until it has said which of its lost executions still
        // run. Executions that it already has are not held up, so `order_open` sees all nodes.
        let settled = self.settled(state, nodes);
        self.claim_due(now, state, &settled, &mut step);
        self.place_waiting(now, state, &settled, &mut step);
        self.order_open(now, state, nodes, &mut step);
        self.mark_overdue(now, state, &mut step);
        self.send_notifications(now, state, &mut step);
        self.retry_deferred(now, state, &mut step);
        debug_assert!(
            step.claims.is_empty() || !self.claiming.is_empty(),
            "proposed claims block the next batch"
        );
        debug_assert!(
            step.placements.is_empty() || self.is_placing,
            "proposed placements block the next batch"
        );
        debug_assert!(
            step.orders.iter().all(|(_, it)| state.live_execution(it.spec.execution).is_some()),
            "only committed executions are ordered"
        );
        step
    }

    /// Allows the next batch of claims. To be called when the last one is applied, or has failed.
    pub fn on_claimed(&mut self) {
        self.claiming.clear();
    }

    /// Returns the claim for a manual run of a job, however busy the nodes are.
    ///
    /// # Errors If no connected node matches the job's tags. The text says why.
    pub fn claim_manual(
        &mut self,
        stamp: Wall,
        job: &Job,
        nodes: &[NodeView],
    ) -> Result<Claim, String> {
        self.claim_manual_in(&State::default(), stamp, job, nodes)
            .ok_or_else(|| no_node_for(&job.spec, nodes))
    }

    /// As [`Self::claim_manual`], on the nodes that have the most room in `state`. If there is
    /// none, [`no_node_for`] says why.
    #[doc(hidden)]
    pub fn claim_manual_in(
        &mut self,
        state: &State,
        stamp: Wall,
        job: &Job,
        nodes: &[NodeView],
    ) -> Option<Claim> {
        // A workflow gets its nodes step by step, so its manual run is accepted without any, and
        // waits for them.
        let is_workflow = job.spec.is_workflow();
        let targets = if is_workflow {
            Vec::new()
        } else {
            self.choose_for(state, job, &self.settled(state, nodes))?
        };
        Some(Claim {
            job: job.spec.name.clone(),
            revision: job.revision,
            trigger: Trigger::Manual,
            due: stamp,
            next: None,
            plan: Plan::Run(targets),
        })
    }

    /// Chooses the nodes for a run of a job; `None` if there is none. A workflow gets none, but
    /// its first step needs one.
    fn choose_for(&mut self, state: &State, job: &Job, nodes: &[NodeView]) -> Option<Vec<Target>> {
        if job.spec.is_workflow() {
            let first = &state.first_step_of(job).spec;
            let (found, count) = matching(first, nodes);
            let is_usable = |it: &&NodeView| count.is_none() || it.limits.can_hold(first.slots());
            return (first.is_workflow() || found.iter().any(is_usable)).then(Vec::new);
        }
        let able =
            old_levels::able_nodes(&job.spec, false, job.spec.rules().lease.is_some(), nodes);
        Some(self.choose_new(state, job, &able)).filter(|targets| !targets.is_empty())
    }

    fn give_up(&mut self, execution: ExecutionId, reason: &str, step: &mut Step) {
        if !self.reporting.contains(&(execution, true)) {
            self.giving_up.insert(execution);
        }
        self.end(execution, lost(reason), step);
    }

    /// Records an execution that its node cannot start as failed.
    fn fail(&mut self, execution: ExecutionId, reason: String, step: &mut Step) {
        self.end(execution, RunResult::new(Outcome::Failed, reason), step);
    }

    fn end(&mut self, execution: ExecutionId, result: RunResult, step: &mut Step) {
        debug_assert!(!result.outcome.is_open(), "the state rejects a result that is not an end");
        // The state shows the execution as open until its end is applied, so each step until then
        // would propose that end again.
        if self.reporting.insert((execution, true)) {
            step.lost.push((execution, result));
        }
    }

    /// Returns the command to propose for a node's report, unless one is already proposed for it.
    pub fn on_report(&mut self, report: Report) -> Option<Command> {
        let Report { execution, progress } = report;
        let ended = matches!(progress, Progress::Finished(_));
        let command = match progress {
            Progress::Started(at) => Command::Started { execution, at },
            Progress::Finished(result) => Command::Finished { execution, result },
            Progress::Unstarted
            | Progress::Survives(_)
            | Progress::NeedsLease(_)
            | Progress::Leased { .. } => return None,
        };
        // The result follows a proposed loss, or its node would get no runs until it repeats it.
        let is_correction = ended && self.giving_up.remove(&execution);
        (self.reporting.insert((execution, ended)) || is_correction).then_some(command)
    }

    /// Allows further reports on an execution. To be called when a proposed one is applied, or has
    /// failed.
    pub fn on_reported(&mut self, execution: ExecutionId) {
        self.reporting.remove(&(execution, false));
        self.reporting.remove(&(execution, true));
        self.giving_up.remove(&execution);
    }
}

/// Returns the nodes that can run a job, and how many to choose: all if there is no count.
fn matching<'a>(spec: &JobSpec, nodes: &'a [NodeView]) -> (Vec<&'a NodeView>, Option<usize>) {
    let demand = Demand::of(spec);
    (available(demand.eligible(nodes).into_iter()), demand.count())
}

/// Returns those of `nodes` that get new runs now.
fn available<'a>(nodes: impl Iterator<Item = &'a NodeView>) -> Vec<&'a NodeView> {
    // A run that is assigned to a stopping node would be lost if the node stays away for a while.
    let is_there =
        |node: &&NodeView| node.session.is_some() && !node.stopping && !node.limits.is_drained;
    let mut found: Vec<&NodeView> = nodes.filter(is_there).collect();
    // Nodes with full disks are chosen only if there are no others. Then the order waits until
    // there is room.
    let has_space = |node: &&NodeView| !node.disk_full;
    if found.iter().any(has_space) {
        found.retain(has_space);
    }
    found
}

/// Returns why none of `nodes` can run a job.
pub fn no_node_for(spec: &JobSpec, nodes: &[NodeView]) -> String {
    no_node_with(spec, spec.rules().lease.is_some(), nodes)
}

/// The same for a run that `has_lease`, which may be that of its caller.
fn no_node_with(spec: &JobSpec, has_lease: bool, nodes: &[NodeView]) -> String {
    let found = matching(spec, nodes).0;
    if !found.iter().any(|node| node.limits.can_hold(spec.slots()))
        && let Some(largest) = found.iter().filter_map(|node| node.limits.max_runs).max()
    {
        return Hold::TooLarge { needs: spec.slots(), largest, node: None }.to_string();
    }
    old_levels::too_old_among(spec, has_lease, &found).unwrap_or_else(|| no_match(spec, nodes))
}

/// Returns the wall time of the earlier instant `at`, counted back from `now`. If the clock was set
/// in between, this differs from what it showed then.
fn shown_at(now: Now, at: Mono) -> Wall {
    now.wall - now.mono.saturating_since(at)
}

/// Returns the pause after a scan of this many jobs or executions, so that scans take only a small
/// part of the time. Few are scanned in every step.
fn pause_after_scan(looks: usize) -> Duration {
    if looks <= limit(Limit::Looks, SCANNED_ALWAYS) {
        return Duration::ZERO;
    }
    Duration::from_micros(20).saturating_mul(u32::try_from(looks).unwrap_or(u32::MAX))
}

fn wake_at(step: &mut Step, at: Mono) {
    step.wake = Some(step.wake.map_or(at, |wake| wake.min(at)));
}

/// Returns why none of `nodes` matches a job. It says nothing about the nodes of other teams.
fn no_match(spec: &JobSpec, nodes: &[NodeView]) -> String {
    let (tags, all) = (&spec.tags, nodes);
    let nodes: Vec<&NodeView> = all.iter().filter(|node| node.audience.takes(&spec.name)).collect();
    if let Some(node) = all.first().filter(|_| nodes.iter().all(|node| node.session.is_none())) {
        if let Some(team) = node.audience.team_of(&spec.name) {
            return format!(
                "no node of the team {team} answers: it needs one of its own, or an account for \
                 shared nodes"
            );
        } else if all.iter().any(|node| node.session.is_some()) {
            return "the nodes that answer have run-jobs off or belong to teams".to_owned();
        }
    }
    let stops =
        |node: &&&NodeView| node.session.is_some() && node.stopping && fits(tags, &node.tags);
    if let Some(node) = nodes.iter().find(stops) {
        return format!("no node can start it: {} is stopping", node.name);
    }
    if let Some(node) = nodes.iter().find(|it| it.limits.is_drained && fits(tags, &it.tags)) {
        return format!("no node can start it: {}", Hold::Drained(node.name.clone()));
    }
    let demand = Demand::of(spec);
    let mut there = nodes.iter().copied().filter(|it| it.session.is_some() && demand.matches(it));
    if let Some((name, why)) = there.find_map(|it| Some((&it.name, demand.check(&it).err()?))) {
        return format!("no node can start it: {name} refuses it: {why}");
    }
    if tags.is_empty() {
        return "no node answers".to_owned();
    }
    let has = |key: &str, value: &str| {
        let (key, value, _) = split_count(key, value);
        let mut there = nodes.iter().filter(|node| node.session.is_some());
        there.any(|node| node.tags.get(key).is_some_and(|own| own == value))
    };
    let list = |tags: Vec<(&str, &str)>| {
        tags.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ")
    };
    let unknown: Vec<_> = tags.iter().filter(|(key, value)| !has(key, value)).collect();
    let all = format!("no node that answers matches the tags {}", list(tags.iter().collect()));
    if unknown.is_empty() || unknown.len() == tags.len() {
        return all;
    }
    format!("{all}: none has {}", list(unknown))
}

#[cfg(test)]
mod tests;
