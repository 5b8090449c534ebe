//! Detects situations around leaders, logs and clients: [`ClusterSituations`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::consensus::Role;
use cronclave_core::id::{ExecutionId, LogIndex, NodeId, Term};
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::node::io::Event;
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError};
use cronclave_core::time::{Mono, Wall};

use super::past_bugs::PastBugs;
use super::rules::RuleSituations;
use super::workload::WorkloadSituations;
use super::{Coverage, Situation};
use crate::check::model::state::Model;
use crate::check::model::steps::{Step, WriteResult};
use crate::check::nodes::availability::Availability;
use crate::check::observations::{Answer, OpId, Start};
use crate::check::raft::committed_log::CommittedLog;
use crate::check::raft::disks::{Ballot, Disks, Image, Op, ServerStatus};
use crate::check::raft::log_entries::{Config, Mark};
use crate::check::violations::Judge;

/// A process that starts later than this after its scheduled time is late.
const LATE: Duration = Duration::from_secs(2);

/// What has to be remembered to detect these situations.
#[derive(Debug, Default)]
pub(crate) struct ClusterSituations {
    pub(crate) coverage: Coverage,
    pub(crate) past_bugs: PastBugs,
    candidates: BTreeMap<Term, NodeId>,
    /// The highest term with a leader, who that is, and since when.
    term: Term,
    leader: Option<usize>,
    won_at: Wall,
    /// The last term in which a server reported that it has become the leader.
    announced: Option<Term>,
    voters: Option<Arc<Config>>,
    /// Open reads, each with the term in which it was sent.
    reads: BTreeMap<OpId, Term>,
    /// Puts whose outcome the client does not know.
    unknown: BTreeSet<OpId>,
    /// Leaders that died, and when.
    fallen: BTreeMap<usize, Mono>,
    running: BTreeMap<usize, BTreeSet<ExecutionId>>,
    /// Servers that went down and lost the end of a synced log, each with the term at that time.
    cut: BTreeMap<usize, Term>,
    workload: WorkloadSituations,
    rule_situations: RuleSituations,
}

impl ClusterSituations {
    fn note(&mut self, situation: Situation) {
        self.coverage.note(situation);
    }

    pub(crate) fn on_boot(&mut self, disks: &Disks, host: usize) {
        if disks.machine(host).written.in_doubt {
            self.note(Situation::TornRecordFound);
        }
        let leads = |leader: usize| {
            let status = disks.machine(leader).status.as_ref();
            leader != host
                && status.is_some_and(|it| (it.role, it.term) == (Role::Leader, self.term))
        };
        if self.cut.remove(&host) == Some(self.term) && self.leader.is_some_and(leads) {
            self.note(Situation::CountedOnCutLog);
        }
    }

    /// The disk of `host` was read as `found`. `mirror` still has its earlier contents.
    pub(crate) fn on_disk(&mut self, disks: &Disks, host: usize, found: &Image) {
        if found.last() < disks.machine(host).durable.last() {
            self.cut.insert(host, self.term);
        }
    }

    /// The node on `host` goes down. `mirror` still has its earlier state.
    pub(crate) fn on_down(&mut self, judge: &Judge, disks: &Disks, host: usize) {
        let machine = disks.machine(host);
        if !self.running.remove(&host).unwrap_or_default().is_empty() {
            self.note(Situation::NodeDiedWithRun);
        }
        let Some(status) = machine.status.as_ref().filter(|status| status.role == Role::Leader)
        else {
            return;
        };
        self.note(Situation::LeaderCrash);
        self.fallen.insert(host, judge.at);
        if machine.has_unsynced() {
            self.note(Situation::LeaderCrashUnsynced);
        }
        if status.is_joint {
            self.note(Situation::JointInterrupted);
        }
    }

    pub(crate) fn on_op(&mut self, id: NodeId, op: &Op) {
        match *op {
            Op::Vote(Ballot { term, to, is_leader: false }) if to == id => {
                let first = *self.candidates.entry(term).or_insert(id);
                if first != id {
                    self.note(Situation::TwoCandidatesInTerm);
                }
            }
            Op::Vote(_) | Op::Entry { .. } | Op::Reset { .. } => {}
            Op::Truncate { .. } => self.note(Situation::LogTruncated),
            Op::Purge { .. } => self.note(Situation::LogPurged),
        }
    }

    /// An entry is durable on one more disk.
    pub(crate) fn on_durable(
        &mut self,
        disks: &Disks,
        commits: &CommittedLog,
        index: LogIndex,
        mark: Mark,
    ) {
        // The entry of a bootstrap is always older than the first leader.
        if index.0 == 0 || mark.term >= self.term || commits.has(index) {
            return;
        }
        let Some(config) = self.voters.as_ref().filter(|config| !config.halves.is_empty()) else {
            return;
        };
        if disks.is_on_quorum(config, index, Some(mark)) {
            self.note(Situation::EarlierTermOnQuorum);
        }
    }

    /// A snapshot is durable on `host`. `mirror` still has the earlier state.
    pub(crate) fn on_snapshot(
        &mut self,
        disks: &Disks,
        commits: &CommittedLog,
        host: usize,
        index: LogIndex,
    ) {
        let machine = disks.machine(host);
        let applied = machine.status.as_ref().and_then(|status| status.applied);
        if applied >= Some(index) {
            return;
        }
        self.note(Situation::SnapshotInstalled);
        let log = &machine.written;
        let last = log.last().min(commits.watermark());
        let differs = |last: LogIndex| match (log.at(last), commits.at(last)) {
            (Some(has), Some(committed)) => has != committed,
            (_, _) => false,
        };
        if last.is_some_and(differs) {
            self.note(Situation::SnapshotOverDivergedLog);
        }
    }

    pub(crate) fn on_status(
        &mut self,
        judge: &Judge,
        disks: &Disks,
        host: usize,
        before: Option<&ServerStatus>,
    ) {
        let machine = disks.machine(host);
        let Some(now) = &machine.status else { return };
        let was = before.map_or((Role::Learner, now.term), |before| (before.role, before.term));
        if was == (Role::Candidate, now.term) && now.role == Role::Follower {
            let own = machine.written.vote;
            if own.is_none_or(|vote| Some(vote.to) != machine.id || vote.term < now.term) {
                self.note(Situation::PreVoteRefused);
            }
        }
        if now.role != Role::Leader || was == (Role::Leader, now.term) && now.term <= self.term {
            if now.role == Role::Leader && now.term == self.term {
                self.on_voters(disks, &now.config);
            }
            return;
        }
        if now.term > self.term {
            let last = self.leader.filter(|last| *last != host);
            if last.is_some_and(|last| disks.machine(last).is_up) {
                self.note(Situation::HandedOver);
            }
            self.term = now.term;
            self.leader = Some(host);
            self.won_at = judge.wall;
            self.on_voters(disks, &now.config);
        }
    }

    fn on_voters(&mut self, disks: &Disks, config: &Arc<Config>) {
        if self.voters.as_ref().is_some_and(|known| Arc::ptr_eq(known, config)) {
            return;
        }
        let before = self.voters.replace(Arc::clone(config));
        let Some(before) = before.filter(|before| before != config) else { return };
        self.note(Situation::VotersChanged);
        let voters = config.halves.iter().flatten();
        for id in voters.filter(|id| !before.halves.iter().any(|half| half.contains(id))) {
            let host = disks.host_of(*id);
            if host.is_some_and(|host| disks.machine(host).wiped_at.is_some()) {
                self.coverage.note(Situation::WipedRejoined);
            }
        }
    }

    pub(crate) fn on_event(&mut self, event: &Event) {
        match event {
            Event::DiskFull(_) => self.note(Situation::DiskFull),
            Event::TimeoutsChanged { .. } => self.note(Situation::TimeoutsChanged),
            Event::ClockOff { .. } => self.note(Situation::ClockOff),
            Event::Settled { .. } => self.note(Situation::DoubtSettled),
            Event::LeadershipWon(term) => {
                if self.announced.replace(*term) == Some(*term) {
                    self.note(Situation::LeaderBackInTerm);
                }
            }
            Event::Rejected { .. }
            | Event::ClusterJoined(_)
            | Event::LeadershipLost(_)
            | Event::LeaderKnown { .. }
            | Event::NoLeader(_)
            | Event::InDoubt(_)
            | Event::MemberUp { .. }
            | Event::MemberDown { .. }
            | Event::MemberLeft { .. }
            | Event::VotersChanged { .. }
            | Event::Refused(_)
            | Event::JobTrouble(_)
            | Event::DiskFree
            | Event::Launching(_)
            | Event::HistoryBehind { .. }
            | Event::HistoryCaughtUp
            | Event::LevelRaised { .. }
            | Event::ClockSet { .. }
            | Event::RunEnded(_)
            | Event::RunMarked(_)
            | Event::RunStarted(_)
            | Event::JobStored(_)
            | Event::JobDeleted(_)
            | Event::SettingNotice(_)
            | Event::AccessKnown(_) => {}
        }
    }

    pub(crate) fn on_asked(
        &mut self,
        judge: &Judge,
        (op, via): (OpId, usize),
        request: &Request,
        lease: Duration,
    ) {
        if !matches!(request, Request::Read(Consistency::Linearizable)) {
            return;
        }
        self.reads.insert(op, self.term);
        if self.fallen.remove(&via).is_some_and(|fell| judge.at <= fell + lease) {
            self.note(Situation::LeaderRestartedInLeaseThenRead);
        }
    }

    pub(crate) fn on_answered(&mut self, op: OpId, answer: &Answer) {
        let asked = self.reads.remove(&op);
        match answer {
            Answer::Reply(Reply::View(_)) if asked.is_some_and(|term| term < self.term) => {
                self.note(Situation::ReadAcrossTerms);
            }
            Answer::Reply(Reply::Failed(RequestError::NoLeader(_))) => {
                self.note(Situation::NoLeaderTold);
            }
            Answer::Reply(Reply::Failed(
                RequestError::Unknown | RequestError::UnknownDiskFull(_),
            ))
            | Answer::Lost
                if asked.is_none() =>
            {
                self.unknown.insert(op);
            }
            Answer::Reply(_) | Answer::Unheard | Answer::Lost | Answer::Silence => {}
        }
    }

    pub(crate) fn on_start(&mut self, start: &Start) {
        self.running.entry(start.host).or_default().insert(start.execution);
        if start.wall.saturating_since(start.due) > LATE {
            self.note(Situation::RunLate);
        }
    }

    pub(crate) fn on_ended(&mut self, host: usize, id: ExecutionId, is_heard: bool) {
        if let Some(running) = self.running.get_mut(&host) {
            running.remove(&id);
        }
        if !is_heard {
            self.note(Situation::ProcessOutlivedNode);
        }
    }

    /// An entry of `term` was applied to the reference model.
    pub(crate) fn on_steps(
        &mut self,
        (model, availability): (&Model, &Availability),
        term: Term,
        steps: &[Step],
    ) {
        self.workload.on_steps(&mut self.coverage, model, steps);
        self.rule_situations.on_steps(&mut self.coverage, (model, availability), term, steps);
        for step in steps {
            match step {
                Step::Instant { span, outcome, .. } => {
                    if term == self.term && span.first < self.won_at {
                        self.note(Situation::FireAcrossLeaders);
                    }
                    match outcome {
                        Outcome::Skipped => self.note(Situation::RunSkipped),
                        Outcome::Missed => self.note(Situation::RunMissed),
                        Outcome::Claimed
                        | Outcome::Running
                        | Outcome::Succeeded
                        | Outcome::Failed
                        | Outcome::Lost
                        | Outcome::Cancelled
                        | Outcome::Waiting => {}
                    }
                }
                Step::Write { fate: WriteResult::Repeated, .. } => {
                    self.note(Situation::DuplicateWrite)
                }
                Step::Defined { job, .. } if model.executions.open_named(job) > 0 => {
                    self.note(Situation::JobChangedWhileOpen);
                }
                Step::Opened(id) => {
                    let expected = model.executions.get(*id);
                    if expected.is_some_and(|execution| execution.trigger == Trigger::Retry) {
                        self.note(Situation::RunRetried);
                    }
                }
                Step::Closed { is_corrected: true, .. } => self.note(Situation::RunFoundAgain),
                Step::Closed { id, .. } => {
                    let expected = model.executions.get(*id);
                    if expected.is_some_and(|execution| execution.outcome == Outcome::Lost) {
                        self.note(Situation::RunLost);
                    }
                }
                Step::Write { .. }
                | Step::Defined { .. }
                | Step::Decided(_)
                | Step::Timed { .. }
                | Step::Stopped { .. }
                | Step::Moved { .. }
                | Step::RuleEffect(_)
                | Step::Waits { .. } => {}
            }
        }
    }

    /// The run is over: writes of unknown outcome are in the log or not.
    pub(crate) fn on_end(&mut self, is_in_log: impl Fn(OpId) -> Option<bool>) {
        for op in std::mem::take(&mut self.unknown) {
            match is_in_log(op) {
                Some(true) => self.note(Situation::UnknownWriteDone),
                Some(false) => self.note(Situation::UnknownWriteNotDone),
                None => {}
            }
        }
    }
}
