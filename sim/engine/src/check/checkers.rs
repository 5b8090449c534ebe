//! Runs all checkers on what a simulation shows: [`Checkers`].

mod clocks;
mod committed;
mod histories;
mod logs;
mod recorded;
pub(crate) mod run_records;
mod service;

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::consensus::{Role, Status};
use cronclave_core::decoding::decode_entry;
use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::dispatch::leader::OutgoingMessage;
use cronclave_core::id::{ExecutionId, LogIndex, NodeId, Term};
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::node::io::Event;
use cronclave_core::node::request::Request;
use cronclave_core::node::{end_in, order_in};
use cronclave_core::state::State;
use cronclave_core::time::{Mono, Wall};

use super::clients::access::AccessRules;
use super::coverage::{Coverage, Situation};
use super::observations::{Answer, FinalState, Loss, NodeProfile, Observation, OpId, Start};
use super::promises::Requests;
use super::promises::runs::Runs;
use super::promises::verdicts::Verdicts;
use super::runs::clock_changes::ClockChanges;
use super::runs::retention::Retention;
use super::setup::Setup;
use super::step_runs::StepRuns;
use super::violations::{Judge, Verdict, Violation};
use crate::check::clients::audit_log::AuditLog;
use crate::check::clients::durability::Durability;
use crate::check::clients::execution_lists::ExecutionLists;
use crate::check::clients::linearizability::Linearizability;
use crate::check::clients::owners::Owners;
use crate::check::clients::transactions::Transactions;
use crate::check::clients::views::Views;
use crate::check::coverage::cluster::ClusterSituations;

use crate::check::fleet::Fleet;
use crate::check::model::state::Model;
use crate::check::model::steps::Step;
use crate::check::nodes::availability::Availability;
use crate::check::nodes::event_streams::EventStreams;
use crate::check::nodes::halts::Halts;
use crate::check::nodes::resource_limits::ResourceLimits;
use crate::check::raft::committed_entries::CommittedEntries;
use crate::check::raft::committed_log::CommittedLog;
use crate::check::raft::committed_on_quorum::CommittedOnQuorum;
use crate::check::raft::disks::{Disks, Image, Op, ServerStatus};
use crate::check::raft::election::Election;
use crate::check::raft::equal_states::EqualStates;
use crate::check::raft::leader_completeness::LeaderCompleteness;
use crate::check::raft::log_entries::{Comparison, LogEntries, Mark, Work, hash};
use crate::check::raft::log_matching::LogMatching;
use crate::check::raft::membership::Membership;
use crate::check::runs::deadlines::Deadlines;
use crate::check::runs::happenings::Happenings;
use crate::check::runs::job_counters::JobCounters;
use crate::check::runs::job_rules::JobRules;
use crate::check::runs::ledger::Ledger;
use crate::check::runs::next_run_times::NextRunTimes;
use crate::check::runs::notifications::Notifications;
use crate::check::runs::pauses_and_retries::PausesAndRetries;
use crate::check::runs::planned_runs::PlannedRuns;
use crate::check::runs::reasons::Reasons;
use crate::check::runs::started_commands::StartedCommands;
use crate::check::runs::targets::Targets;
use crate::check::teams::TeamRules;
use crate::words;

/// All checkers. They are shown every event of a simulation, in order.
#[derive(Debug)]
pub struct Checkers {
    setup: Setup,
    judge: Judge,
    disks: Disks,
    entries: LogEntries,
    commits: CommittedLog,
    model: Model,
    steps: Vec<Step>,
    /// The true time at which the last entry was committed.
    committed_at: Wall,
    /// Whether there is still one common log: see [`Setup::losses_max`].
    is_one_log: bool,
    /// The machines that have lost synced data, and the last term of each node that has.
    lost_disks: BTreeSet<usize>,
    lost_terms: BTreeMap<NodeId, u64>,
    election: Election,
    log_matching: LogMatching,
    leader_completeness: LeaderCompleteness,
    committed_on_quorum: CommittedOnQuorum,
    committed_entries: CommittedEntries,
    pub(crate) equal_states: EqualStates,
    durability: Durability,
    linearizability: Linearizability,
    availability: Availability,
    ledger: Ledger,
    targets: Targets,
    reasons: Reasons,
    deadlines: Deadlines,
    job_rules: JobRules,
    step_runs: StepRuns,
    teams: TeamRules,
    fleet: Fleet,
    next_run_times: NextRunTimes,
    planned_runs: PlannedRuns,
    transactions: Transactions,
    started_commands: StartedCommands,
    audit_log: AuditLog,
    happenings: Happenings,
    notifications: Notifications,
    pauses_and_retries: PausesAndRetries,
    requests: Requests,
    runs: Runs,
    verdicts: Verdicts,
    owners: Owners,
    views: Views,
    event_streams: EventStreams,
    job_counters: JobCounters,
    retention: Retention,
    clock_changes: ClockChanges,
    access: AccessRules,
    pub(crate) execution_lists: ExecutionLists,
    membership: Membership,
    resource_limits: ResourceLimits,
    halts: Halts,
    situations: ClusterSituations,
}

impl Checkers {
    /// Creates the checkers for a run that is about to begin.
    pub fn new(setup: Setup) -> Self {
        Self {
            judge: Judge::default(),
            disks: Disks::new(setup.machines),
            entries: LogEntries::default(),
            commits: CommittedLog::default(),
            model: Model::default(),
            steps: Vec::new(),
            committed_at: Wall::EPOCH,
            is_one_log: true,
            lost_disks: BTreeSet::new(),
            lost_terms: BTreeMap::new(),
            election: Election::new(),
            log_matching: LogMatching::new(),
            leader_completeness: LeaderCompleteness::new(),
            committed_on_quorum: CommittedOnQuorum::new(),
            committed_entries: CommittedEntries::new(),
            equal_states: EqualStates::new(),
            durability: Durability::new(),
            linearizability: Linearizability::new(),
            availability: Availability::default(),
            ledger: Ledger::new(),
            targets: Targets::new(),
            reasons: Reasons::new(),
            deadlines: Deadlines::new(),
            job_rules: JobRules::new(),
            step_runs: StepRuns::new(),
            teams: TeamRules::new(),
            fleet: Fleet::new(),
            next_run_times: NextRunTimes::new(),
            planned_runs: PlannedRuns::new(),
            transactions: Transactions::new(),
            started_commands: StartedCommands::new(),
            audit_log: AuditLog::new(),
            happenings: Happenings::default(),
            notifications: Notifications::new(),
            pauses_and_retries: PausesAndRetries::new(),
            requests: Requests::new(),
            runs: Runs::new(),
            verdicts: Verdicts::new(),
            owners: Owners::new(),
            views: Views::new(),
            event_streams: EventStreams::new(),
            job_counters: JobCounters::new(),
            retention: Retention::new(),
            clock_changes: ClockChanges::new(),
            access: AccessRules::new(),
            execution_lists: ExecutionLists::new(),
            membership: Membership::new(),
            resource_limits: ResourceLimits::new(),
            halts: Halts::new(),
            situations: ClusterSituations::default(),
            setup,
        }
    }

    /// Checks one observation, made at `at` on the simulation's clock, when the true time was
    /// `wall`.
    pub fn observe(&mut self, at: Mono, wall: Wall, seen: &Observation<'_>) {
        (self.judge.at, self.judge.wall) = (at, wall);
        match *seen {
            Observation::Boot { host, id, profile, recovered } => {
                self.on_boot(host, (id, profile), recovered);
            }
            Observation::Written { host, write, records } => self.on_written(host, write, records),
            Observation::Synced { host, write } => self.on_synced(host, write),
            Observation::Snapshot { host, index } => self.on_snapshot(host, index),
            Observation::Down { host, durable, loss } => self.on_down(host, durable, loss),
            Observation::Status { host, id: _, status, committed_term } => {
                self.on_status(host, status, committed_term);
            }
            Observation::Event { host, event } => self.on_event(host, event),
            Observation::Asked { op, via, request } => self.on_asked(op, via, request),
            Observation::Answered { op, answer } => self.on_answered(op, answer),
            Observation::Started(start) => self.on_start(start),
            Observation::Ended { execution, host, result, is_heard } => {
                self.runs.on_ended(execution);
                self.ledger.on_end(&mut self.judge, (execution, host), result, is_heard);
                self.step_runs.on_ended(execution, result);
                // An execution that ended with its machine is counted when the node goes down.
                if result.outcome != Outcome::Lost {
                    self.situations.on_ended(host, execution, is_heard);
                }
            }
            Observation::Taken { rule, is_confirmed, notices, receipts } => {
                self.notifications.on_taken((at, rule), (notices, receipts), is_confirmed);
            }
            Observation::Halted { host, reason, is_excused } => {
                self.halts.on_halt(&mut self.judge, host, reason, is_excused);
            }
            Observation::History { host, upto, rows, bytes } => {
                if self.has_log() && self.commits.has(upto) && !self.retention.may_differ {
                    self.retention.on_history(
                        &mut self.judge,
                        &self.model.history,
                        (host, upto),
                        (rows, bytes),
                    );
                }
            }
            Observation::Certificate { host, name, issued } => {
                self.access.on_certificate(host, name, issued)
            }
            Observation::Load { host, load } => {
                self.resource_limits.on_load(&mut self.judge, host, load, self.setup.bounds);
            }
        }
    }

    /// Compares the state of the server on `host` with the state that follows from the log. Called
    /// from time to time.
    pub fn on_state(&mut self, host: usize, state: &State) {
        if self.is_one_log {
            self.equal_states.on_state(&mut self.judge, host, state);
        }
    }

    /// Checks the invariants of a state, after its server has taken or restored a snapshot.
    pub(crate) fn on_snapshot_state(&mut self, host: usize, state: &State) {
        let which = format!("the state of n{}", host + 1);
        self.equal_states.check_invariants(&mut self.judge, &which, state);
    }

    /// A fault affects a machine and may cut it off or delay it: a partition, a pause, a full or
    /// slow disk, a wrong clock. Its executions may be given up as lost.
    pub fn disturb(&mut self, at: Mono, host: usize) {
        self.availability.disturb(at, host);
    }

    /// No fault affects that machine any more.
    pub fn calm(&mut self, at: Mono, host: usize) {
        self.availability.calm(at, host);
    }

    /// The server on `host` has installed the snapshot of another one.
    pub(crate) fn on_installed(&mut self, host: usize) {
        self.event_streams.on_installed(host);
    }

    /// The server on `host` sends a notification. `times` are now, and that of its result.
    pub(crate) fn on_message(
        &mut self,
        host: usize,
        message: &OutgoingMessage,
        times: (Wall, Wall),
    ) {
        self.situations.past_bugs.on_message(&mut self.situations.coverage, (host, message), times);
    }

    /// Counts a situation that the observations do not show.
    pub fn note(&mut self, situation: Situation) {
        self.situations.coverage.note(situation);
    }

    /// Returns all violations so far.
    pub fn violations(&self) -> &[Violation] {
        &self.judge.violations
    }

    /// Returns how often each situation has occurred.
    pub fn coverage(&self) -> &Coverage {
        &self.situations.coverage
    }

    /// Returns what the cluster should have recorded or started by now and has not.
    pub fn overdue(&self, at: Mono, wall: Wall) -> Option<String> {
        if !self.has_log() {
            return None;
        }
        let overdue = self.ledger.overdue((&self.model, &self.availability), (at, wall));
        let overdue =
            overdue.or_else(|| self.job_rules.overdue(&self.model, &self.availability, at));
        let overdue = overdue.or_else(|| self.ledger.unclaimed(&self.setup, &self.model));
        overdue.or_else(|| self.notifications.overdue(self.setup.end))
    }

    /// Returns the number of jobs that were created, and of those that the model has ever declined.
    pub(crate) fn declined_jobs(&self) -> (u64, u64) {
        (self.model.created, self.model.declined.ever.len() as u64)
    }

    /// Returns the number of rejected messages of peers.
    pub fn rejected(&self) -> usize {
        self.halts.rejected
    }

    /// Returns the last entry that is known to be committed.
    pub fn committed(&self) -> Option<LogIndex> {
        self.commits.watermark()
    }

    /// Returns whether the plan has a fault that can put the cluster's clock ahead.
    pub(crate) fn may_have_wrong_clock(&self) -> bool {
        self.setup.early_max_with_wrong_clocks > self.setup.early_max
    }

    /// Replaces the setup, because a fault was added to the plan during the run.
    pub(crate) fn set_setup(&mut self, setup: Setup) {
        self.setup = setup;
    }

    /// Returns the log that was written to the disk of a machine.
    pub(crate) fn written_log(&self, host: usize) -> &Image {
        &self.disks.machine(host).written
    }

    /// Describes the entry at `index`. If leaders wrote different ones there, it describes all.
    pub(crate) fn describe_entry(&self, index: LogIndex) -> Option<String> {
        let describe = |work: &Work| match work {
            Work::None => "a leader's first entry".to_owned(),
            Work::Config(config) => format!("voters {:?}", config.halves),
            Work::Command(bytes) => decode_entry(bytes)
                .map_or_else(|error| error.to_string(), |entry| words::command(&entry.command)),
            Work::Broken => "unreadable".to_owned(),
        };
        match &self.entries.all_at(index).collect::<Vec<_>>()[..] {
            [] => None,
            [(_, work)] => Some(describe(work)),
            all => {
                let all = all.iter().map(|(term, work)| format!("term {term}: {}", describe(work)));
                Some(all.collect::<Vec<_>>().join("; "))
            }
        }
    }

    /// Returns the number of terms with a leader.
    pub fn terms_led(&self) -> usize {
        self.election.terms_led()
    }

    /// Checks the end of the run, when everything is healed and has settled. Returns the results of
    /// all checkers, without those that had to stop because disks were lost for good.
    pub fn finish(&mut self, ending: &FinalState) -> Vec<Verdict> {
        (self.judge.at, self.judge.wall) = (ending.at, ending.wall);
        if self.is_one_log {
            self.equal_states.on_end(&mut self.judge, &ending.states, &ending.histories);
            self.finish_disks(ending);
        }
        if self.has_log() {
            self.durability.on_end(&mut self.judge, &self.model, &ending.states);
            self.linearizability.on_end(&mut self.judge);
            self.requests.on_end(&mut self.judge);
            self.transactions.on_end(&mut self.judge);
            let world = (&self.model, &self.availability);
            self.ledger.on_ending(&mut self.judge, &self.setup, world, ending);
            self.job_rules.on_end(&mut self.judge, &self.model, &self.availability);
            self.notifications.on_end(&mut self.judge, self.setup.end);
            self.event_streams.on_end(&mut self.judge, &ending.states);
            self.access.on_end(&mut self.judge, &ending.states);
            self.execution_lists.look(&mut self.judge, &self.model);
            let durability = &self.durability;
            self.situations.on_end(|op| durability.is_in_log(op));
        }
        self.equal_states.twins.on_end(&mut self.judge, self.setup.trials);
        self.verdicts()
    }

    fn finish_disks(&mut self, ending: &FinalState) {
        let members = ending.states.keys().filter_map(|host| ending.disks.get_key_value(host));
        let mut images = BTreeMap::new();
        for (host, recovered) in members {
            let Some(id) = self.disks.machine(*host).id else { continue };
            let image = Image::of(recovered);
            self.committed_entries.on_end(&mut self.judge, &self.commits, id, &image);
            images.insert(id, image);
        }
        let leads = |host: &&usize| {
            let status = self.disks.machine(**host).status.as_ref();
            status.is_some_and(|status| status.role == Role::Leader)
        };
        let leader = ending.states.keys().filter(leads).max_by_key(|host| {
            self.disks.machine(**host).status.as_ref().map(|status| status.term)
        });
        let status = leader.and_then(|host| self.disks.machine(*host).status.as_ref());
        if let Some(status) = status {
            let holds = |id: NodeId, index, mark| {
                images.get(&id).is_some_and(|image: &Image| image.holds(index, mark))
            };
            self.committed_on_quorum.on_end(&mut self.judge, &self.commits, &status.config, holds);
        }
    }

    fn verdicts(&self) -> Vec<Verdict> {
        let judge = &self.judge;
        let mut verdicts = vec![self.election.verdict(judge)];
        verdicts.extend([self.resource_limits.verdict(judge), self.halts.verdict(judge)]);
        if self.is_one_log {
            verdicts.extend([
                self.log_matching.verdict(judge),
                self.leader_completeness.verdict(judge),
                self.committed_on_quorum.verdict(judge),
                self.committed_entries.verdict(judge),
                self.membership.verdict(judge),
            ]);
            verdicts.extend(self.equal_states.verdicts(judge));
            verdicts.extend(self.equal_states.twins.verdicts(judge));
        }
        if self.has_log() {
            verdicts.extend([
                self.durability.verdict(judge),
                self.linearizability.verdict(judge),
                self.ledger.verdict(judge),
                self.targets.verdict(judge),
                self.reasons.verdict(judge),
                self.next_run_times.verdict(judge),
                self.started_commands.verdict(judge),
                self.audit_log.verdict(judge),
                self.notifications.verdict(judge),
                self.job_counters.verdict(judge),
                self.retention.verdict(judge),
                self.clock_changes.verdict(judge),
                self.access.verdict(judge),
                self.execution_lists.verdict(judge),
                self.requests.verdict(judge),
                self.runs.verdict(judge),
                self.verdicts.verdict(judge),
                self.views.verdict(judge),
                self.event_streams.verdict(judge),
                self.step_runs.verdict(judge),
                self.teams.verdict(judge),
                self.fleet.verdict(judge),
            ]);
            verdicts.extend(self.pauses_and_retries.verdicts(judge));
            verdicts.push(self.owners.verdict(judge));
            verdicts.extend(self.job_rules.verdicts(judge));
            verdicts.extend(self.planned_runs.verdict(judge));
            verdicts.extend(self.transactions.verdicts(judge));
        }
        verdicts.extend(self.deadlines.verdict(judge));

        verdicts
    }

    /// Returns whether all committed entries are known, form one log, and are in the model.
    pub(crate) fn has_log(&self) -> bool {
        self.is_one_log && self.commits.is_whole()
    }
}

/// Requests of clients, and starts of processes.
impl Checkers {
    fn on_asked(&mut self, op: OpId, via: usize, request: &Request) {
        if self.has_log() {
            self.execution_lists.look(&mut self.judge, &self.model);
            self.step_runs.on_asked(op, request);
        }
        let judge = &mut self.judge;
        self.execution_lists.on_asked(op, request, self.linearizability.acknowledged());
        self.linearizability.on_asked(op, request);
        self.durability.on_asked(op, request);
        self.requests.on_asked(judge.at, op, self.disks.machine(via).id, request);
        self.transactions.on_asked(op, request);
        self.situations.on_asked(judge, (op, via), request, self.setup.lease);
        let node = self.disks.machine(via).id;
        self.membership.on_asked(&self.availability, node, request);
    }

    fn on_answered(&mut self, op: OpId, answer: &Answer) {
        self.requests.on_answered(self.judge.at, op, answer);
        self.situations.on_answered(op, answer);
        if self.has_log() {
            let upto = self.commits.watermark();
            self.linearizability.on_answered(&mut self.judge, op, answer, upto);
            self.durability.on_answered(&mut self.judge, op, answer, upto);
            self.execution_lists.on_answered(self.judge.at, op, answer);
            self.transactions.on_answered(&mut self.judge, op, answer);
            self.step_runs.on_answered(op, answer);
        }
    }

    fn on_start(&mut self, start: &Start) {
        let upto = self.commits.watermark();
        let model = self.has_log().then_some((&self.model, upto, &self.availability));
        self.ledger.on_start(&mut self.judge, &self.setup, start, model);
        if self.has_log() {
            self.started_commands.on_start(&mut self.judge, &self.model, start);
            self.access.on_start(&mut self.judge, &self.model.access, start);
            self.job_rules.on_start(&mut self.judge, &self.model, start.execution);
        }
        self.runs.on_start(start.execution);
        self.situations.on_start(start);
    }

    /// The process whose start was just observed on `host` has got these instructions.
    pub(crate) fn on_launch(&mut self, spec: &LaunchSpec, host: usize) {
        let node = self.disks.machine(host).id.and_then(|id| self.availability.profile_of(id));
        if let Some(node) = node.filter(|_| self.has_log()) {
            self.teams.on_launch(&mut self.judge, spec, node.name.as_str());
            self.step_runs.on_launch(&mut self.judge, spec);
            self.started_commands.on_launch(&mut self.judge, &self.model, spec);
            let has_all = self.known_limits() == Default::default();
            self.step_runs.check_repair(&mut self.judge, spec.execution, &self.setup, has_all);
            self.verdicts.on_launch(&mut self.judge, spec);
        }
    }

    /// A process has started on the machine `host`, which has `max` slots and now runs `all`.
    pub(crate) fn on_processes(&mut self, host: usize, max: u32, all: Vec<ExecutionId>) {
        self.fleet.on_processes(&mut self.judge, host, max, &all);
    }
}

/// Contents of disks.
impl Checkers {
    /// Reads a disk, and compares its log with the logs of all others.
    fn read_image(&mut self, id: Option<NodeId>, recovered: &Recovered) -> Image {
        let mut image = Image::of(recovered);
        if self.is_one_log {
            for (index, term, body) in &recovered.entries {
                let mark = Mark { term: *term, hash: hash(body) };
                if image.at(*index) == Some(mark) {
                    let comparison = self.entries.add(*index, mark, image.before(*index), body);
                    self.log_matching.on_entry(&mut self.judge, id, *index, mark, comparison);
                }
            }
        }
        image.find_configs(&self.entries);
        image
    }

    fn on_boot(
        &mut self,
        host: usize,
        (id, profile): (NodeId, &NodeProfile),
        recovered: &Recovered,
    ) {
        self.halts.on_boot(&mut self.judge);
        self.event_streams.on_boot(host);
        self.availability.on_boot(self.judge.at, host, id, profile);
        let image = self.read_image(Some(id), recovered);
        if self.disks.machine(host).id == Some(id) {
            self.compare_image(host, &image);
        }
        if self.is_one_log && image.covered >= Some(self.commits.next()) {
            if let Some(covered) = image.covered {
                self.commits.skip_to(covered);
            }
            self.equal_states.give_up_replay();
        }
        if let Some(ballot) = image.vote {
            self.election.on_durable(&mut self.judge, id, ballot);
        }
        self.disks.boot(host, id, image);
        self.situations.on_boot(&self.disks, host);
    }

    fn on_down(&mut self, host: usize, durable: Option<&Recovered>, loss: Loss) {
        let is_wiped = loss == Loss::Disk;
        self.ledger.on_down(host);

        self.situations.on_down(&self.judge, &self.disks, host);
        self.availability.on_down(self.judge.at, host, is_wiped);
        if loss != Loss::Nothing {
            self.availability.on_power_lost(self.judge.at, host);
        }
        let id = self.disks.machine(host).id;
        if is_wiped {
            self.on_disk_lost(host);
        }
        let image = durable.map(|recovered| self.read_image(id, recovered));
        if let Some(image) = &image {
            self.situations.on_disk(&self.disks, host, image);
        }
        match (&image, id, is_wiped) {
            (_, Some(id), true) => self.election.on_lost(id),
            (Some(image), Some(id), false) => {
                self.compare_image(host, image);
                if let Some(ballot) = image.vote {
                    self.election.on_durable(&mut self.judge, id, ballot);
                }
            }
            (_, _, _) => {}
        }
        self.disks.down(self.judge.at, host, image, loss);
    }

    fn on_written(&mut self, host: usize, write: u64, records: &[Record]) {
        let mut ops = Vec::with_capacity(records.len());
        for record in records {
            if let Some((id, term)) = order_in(record) {
                self.ledger.on_order(id, term);
            }
            if let Some(id) = end_in(record) {
                self.ledger.on_end_noted(&mut self.judge, id, host);
                self.ledger.unsynced_ends.push((host, write, id));
            }
            let Some(op) = Op::of(record) else { continue };
            let machine = self.disks.machine(host);
            if let Op::Vote(ballot) = op {
                self.election.on_written(&mut self.judge, machine, ballot);
            }
            if self.is_one_log {
                self.committed_entries.on_written(&mut self.judge, &self.commits, machine, &op);
                if let Op::Purge { upto, term: Some(term) } = op
                    && let Some(has) = machine.written.at(upto)
                {
                    let terms = (term, has.term);
                    self.log_matching.on_purge(&mut self.judge, machine.id, upto, terms);
                }
            }
            if let Some(id) = machine.id {
                self.situations.on_op(id, &op);
            }
            self.disks.machine_mut(host).written.apply(&op);
            if let (Op::Entry { index, mark }, Record::Entry { body, .. }) = (op, record) {
                self.add_entry(host, index, mark, body);
            }
            ops.push(op);
        }
        self.disks.queue(host, write, ops);
    }

    /// An entry is being written to a disk.
    fn add_entry(&mut self, host: usize, index: LogIndex, mark: Mark, body: &[u8]) {
        let machine = self.disks.machine_mut(host);
        let prev = machine.written.before(index);
        if self.is_one_log {
            let comparison = self.entries.add(index, mark, prev, body);
            self.log_matching.on_entry(&mut self.judge, machine.id, index, mark, comparison);
            if let (Comparison::New, Some(config)) = (comparison, self.entries.config(index, mark))
            {
                let before = machine.written.config().map(|(_, config)| &**config);
                let world = (&self.availability, &self.setup);
                self.membership.on_config(&mut self.judge, world, before, config);
            }
        }
        if let Some(config) = self.entries.config(index, mark) {
            machine.written.note_config(index, config);
        }
    }

    fn on_synced(&mut self, host: usize, write: u64) {
        self.ledger.on_synced(host, write);
        while let Some(ops) = self.disks.take_synced(host, write) {
            for op in ops {
                let cut = self.committed_at_cut(host, &op);
                self.disks.machine_mut(host).durable.apply(&op);
                if let (Op::Vote(ballot), Some(id)) = (op, self.disks.machine(host).id) {
                    self.election.on_durable(&mut self.judge, id, ballot);
                }
                if let Op::Entry { index, mark } = op {
                    self.situations.on_durable(&self.disks, &self.commits, index, mark);
                }
                if let Some((index, mark)) = cut {
                    self.committed_on_quorum.on_cut(
                        &mut self.judge,
                        &self.disks,
                        host,
                        index,
                        mark,
                    );
                }
            }
        }
    }

    /// Returns the committed entry that this change removes from a disk, unless a snapshot there
    /// covers it.
    fn committed_at_cut(&self, host: usize, op: &Op) -> Option<(LogIndex, Mark)> {
        let Op::Truncate { from } = *op else { return None };
        let durable = &self.disks.machine(host).durable;
        let mark = durable.at(from)?;
        let is_lost =
            self.is_one_log && self.commits.at(from) == Some(mark) && durable.covered < Some(from);
        is_lost.then_some((from, mark))
    }

    fn on_snapshot(&mut self, host: usize, index: LogIndex) {
        self.situations.on_snapshot(&self.disks, &self.commits, host, index);
        let machine = self.disks.machine_mut(host);
        for image in [&mut machine.written, &mut machine.durable] {
            image.covered = image.covered.max(Some(index));
        }
    }
}

/// What servers report about themselves.
impl Checkers {
    fn on_event(&mut self, host: usize, event: &Event) {
        let peer = if let Event::Rejected { peer, .. } = event { *peer } else { None };
        let excuse = peer.and_then(|peer| self.excuse_for_rejection(host, peer));
        self.halts.on_event(&mut self.judge, &self.setup, host, event, excuse);
        self.situations.on_event(event);
        self.event_streams.on_event(host, event);
        if let Event::AccessKnown(access) = event {
            self.access.on_reported(host, access);
        }
        if let Event::MemberDown { name } = event {
            self.availability.on_unheard(self.judge.at, name);
        }
        if let (Event::LeadershipWon(term), Some(id)) = (event, self.disks.machine(host).id) {
            self.election.on_role(&mut self.judge, id, Role::Leader, *term);
            self.notifications.on_leader(self.judge.at);
        }
    }

    fn on_status(&mut self, host: usize, status: &Status, committed_term: Option<Term>) {
        let before = self.disks.update_status(host, status);
        let was = before.as_ref().map(|before| (before.role, before.term));
        if was != Some((status.role, status.term)) {
            self.on_role(host, status.role, status.term);
        }
        self.situations.on_status(&self.judge, &self.disks, host, before.as_ref());
        if !self.is_one_log {
            return;
        }
        self.on_commits(host, status.committed, before.as_ref());
        let machine = self.disks.machine(host);
        if let (Some(id), Some(before), Some(entry_term), Some(index)) =
            (machine.id, &before, committed_term, status.committed)
            && (before.role, before.term) == (Role::Leader, status.term)
            && status.role == Role::Leader
            // It can still learn what an earlier leader has committed.
            && before.committed.max(self.commits.last_before(status.term)) < Some(index)
        {
            let leader = (id, status.term);
            self.leader_completeness.on_advance(&mut self.judge, leader, index, entry_term);
        }
        let own = (machine, committed_term);
        self.committed_entries.on_status(&mut self.judge, &self.commits, own, before.as_ref());
    }

    /// A server has applied entries that its status does not show as committed yet.
    pub(crate) fn on_applied(&mut self, now: (Mono, Wall), host: usize, upto: Option<LogIndex>) {
        (self.judge.at, self.judge.wall) = now;
        self.note(Situation::AppliedBeforeStatus);
        self.on_commits(host, upto, None);
    }

    fn on_commits(&mut self, host: usize, upto: Option<LogIndex>, before: Option<&ServerStatus>) {
        while self.is_one_log && upto >= Some(self.commits.next()) {
            let index = self.commits.next();
            let world = (&self.disks, &self.entries, &mut self.commits);
            self.committed_on_quorum.on_commit(&mut self.judge, world, host, before);
            self.replay(index);
        }
    }

    fn on_role(&mut self, host: usize, role: Role, term: Term) {
        let machine = self.disks.machine(host);
        let Some(id) = machine.id else { return };
        self.election.on_role(&mut self.judge, id, role, term);
        if role == Role::Leader {
            self.availability.on_leader(self.judge.at, id, term);
        }
        if role == Role::Leader && self.is_one_log {
            if let Some(status) = &machine.status {
                self.election.on_elected(&mut self.judge, id, term, &status.config);
            }
            let log = &machine.written;
            self.leader_completeness.on_leader(&mut self.judge, &self.commits, id, term, log);
        }
    }
}
