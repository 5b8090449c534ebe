//! Takes the steps of the model on real engines, and compares the two after each step.
//!
//! The engines run in the simulator of `cronclave-consensus`, where no clock moves and no message
//! arrives by itself. Pre-votes are granted here, since the model has none. An append or heartbeat
//! whose reply never arrives is built from the real log of its sender.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_consensus::codec::decode;
use cronclave_consensus::id::NodeId;
use cronclave_consensus::raft::{
    self, Appended, Ballot, Content, EngineConfig, Message, PeerLogState, Reach, RpcId, Vote,
};
use cronclave_consensus::simulator::compiled::CompiledCluster;
use cronclave_consensus::simulator::manual::{DiskCopy, Frame};

use super::Voting;
use super::log::{Entry, Id, Log, Membership, Set};
use super::rules::{Report, View, node_id, node_ids};
use super::state::{Role, State};
use super::steps::{Fate, Step};

/// Hundreds of heartbeats fit into a lease, so that a leader loses it only where a step needs that.
const HEARTBEAT: Duration = Duration::from_millis(10);
const LEASE: Duration = Duration::from_secs(4);

/// Time after which a leader tries again to complete the change of an earlier one.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Greatest number of round trips or heartbeat intervals in one step.
const ROUNDS_MAX: usize = 40;

/// Time in which real engines have to elect a leader: more than ten election timeouts.
const ELECTED_WITHIN: Duration = Duration::from_secs(120);

/// Reason why a replay ends early.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The model leaves out a timer that has fired, or a fact that a server has learned.
    OutsideModel(&'static str),
    /// The engines do something else than the model.
    Differs(String),
}

/// A message of Raft, with its sender and its receiver.
type Sent = (NodeId, NodeId, Message);

pub(super) struct Replay<'a> {
    model: &'a Voting,
    pub(super) state: State,
    cluster: CompiledCluster,
    /// The last request for a vote from each server to each other one.
    requests: BTreeMap<(NodeId, NodeId), Message>,
    /// The log of the server whose messages are late, and its requests for votes.
    late: (Vec<raft::Entry>, BTreeMap<(NodeId, NodeId), Message>),
    copy: Option<DiskCopy>,
    /// The servers that were asked for a change of the voters.
    asked_to_change: Set,
}

fn configure(config: &mut EngineConfig) {
    (config.heartbeat, config.election_min, config.election_max) = (HEARTBEAT, LEASE / 2, LEASE);
    // Each append has one entry, as in the model.
    config.batch_bytes = 1;
}

impl<'a> Replay<'a> {
    /// Starts real engines, and brings them into the state in which the search begins.
    pub(super) fn new(model: &'a Voting) -> Self {
        let (servers, voters) = (model.bounds.servers().ids().count(), model.bounds.voters.into());
        let mut cluster = CompiledCluster::new(servers, voters, configure);
        // The properties of the model judge a trace, which may end in a violation.
        cluster.stop_checks();
        // The founder initializes the cluster when it starts.
        cluster.kill(node_id(0));
        let (requests, late, asked_to_change) = Default::default();
        let state = model.empty_state();
        let mut replay =
            Self { model, state, cluster, requests, late, copy: None, asked_to_change };
        replay.take_all(&model.prologue()).unwrap();
        replay
    }

    pub(super) fn take_all(&mut self, steps: &[Step]) -> Result<(), Stop> {
        steps.iter().try_for_each(|step| self.take(*step))
    }

    /// Takes a step in the model and on the engines, and compares the results.
    pub(super) fn take(&mut self, step: Step) -> Result<(), Stop> {
        let next = self.model.after(&self.state, step);
        let result = self.perform(step, &next).and_then(|()| self.compare(&next));
        if let Err(Stop::Differs(what)) = &result {
            self.check_own_steps(&next)?;
            return Err(Stop::Differs(format!("{what}, at {step:?} from\n{:?}", self.state)));
        }
        self.state = next;
        result
    }

    /// Ends the process of a server, which [`Self::elects`] starts from its unchanged disk.
    pub(super) fn kill(&mut self, id: Id) {
        self.cluster.kill(node_id(id));
    }

    /// Stops all other servers, and lets `servers` run freely. Returns whether they get a leader.
    pub(super) fn elects(mut self, servers: Set) -> bool {
        for id in self.model.bounds.servers().ids() {
            if servers.has(id) {
                self.cluster.start(node_id(id));
                self.cluster.isolate(node_id(id));
                self.cluster.advance(node_id(id), LEASE + HEARTBEAT);
            } else {
                self.cluster.kill(node_id(id));
            }
        }
        self.cluster.heal();
        (0..ELECTED_WITHIN.as_millis() / 100).any(|_| {
            self.cluster.run_for(Duration::from_millis(100));
            servers.ids().map(node_id).any(|id| self.cluster.status(id).leader == Some(id))
        })
    }

    fn perform(&mut self, step: Step, next: &State) -> Result<(), Stop> {
        match step {
            Step::Initialize(id) => self.start(id, next),
            Step::Campaign(id) => self.campaign(id)?,
            Step::Vote { from, to, view, fate } => self.vote(from, to, view, fate)?,
            Step::Append { from, to, fate } | Step::Heartbeat { from, to, fate }
                if fate != Fate::Answered =>
            {
                let message = self.build(step, from, to, fate == Fate::Late);
                self.hand((node_id(from), node_id(to), message));
            }
            Step::Append { from, to, .. } => self.append(from, to, next)?,
            Step::Heartbeat { from, to, .. } => self.heartbeat(from, to)?,
            Step::Settle(id, view) => self.report(id, view)?,
            Step::Propose(id) => self.leader(id)?.propose(node_id(id)),
            Step::AddLearner { leader, learner } => {
                self.leader(leader)?.add_learner(node_id(leader), node_id(learner));
            }
            Step::ChangeVoters { leader, voters } => {
                self.asked_to_change = self.asked_to_change.with(leader);
                self.leader(leader)?.change_voters(node_id(leader), node_ids(voters));
            }
            Step::Crash { id, len } => {
                self.cluster.edit_disk(node_id(id), &|disk| {
                    disk.entries.truncate(len.into());
                    disk.committed = None;
                });
                self.start(id, next);
            }
            Step::Cut { id, len } => {
                self.cluster.cut_log(node_id(id), (self.state.server(id).log.len() - len).into());
                self.start(id, next);
            }
            Step::LoseDisk(id) => self.kill(id),
            Step::Copy(id) => self.copy = Some(self.cluster.copy_disk(node_id(id))),
            Step::Restore(id) => {
                self.cluster.restore_disk(self.copy.as_ref().unwrap());
                self.start(id, next);
            }
            Step::Delay(id) => self.late = (self.entries(id), self.requests.clone()),
        }
        self.settle();
        self.forget_reports();
        Ok(())
    }

    fn running(&self) -> Set {
        self.model.bounds.servers().filter(|id| self.cluster.is_up(node_id(id)))
    }

    fn start(&mut self, id: Id, next: &State) {
        let server = next.server(id);
        if server.role != Role::Gone && !(next.founder == Some(id) && server.is_fresh()) {
            self.cluster.start(node_id(id));
            self.forget_reports();
        }
    }

    /// Takes all reports from the servers in doubt, to which only a step gives any.
    fn forget_reports(&mut self) {
        for id in self.running().ids().map(node_id) {
            if self.cluster.status(id).doubt.is_some() {
                for peer in self.model.bounds.servers().ids().map(node_id).filter(|it| *it != id) {
                    self.cluster.on_connected(id, peer);
                }
            }
        }
    }

    /// Lets the engines work, and returns what they have sent.
    fn settle(&mut self) -> Vec<Sent> {
        self.cluster.settle();
        let mut sent = Vec::new();
        for envelope in self.cluster.take_messages() {
            let Frame::Raft(message) = envelope.frame else { continue };
            if let Message::Vote { ballot: Ballot::Binding, .. } = message {
                self.requests.insert((envelope.from, envelope.to), message.clone());
            }
            sent.push((envelope.from, envelope.to, message));
        }
        sent
    }

    /// Delivers a message, and returns what the engines send then.
    fn hand(&mut self, (from, to, message): Sent) -> Vec<Sent> {
        self.cluster.on_message(to, from, message);
        self.settle()
    }

    fn advance(&mut self, id: Id, duration: Duration) -> Vec<Sent> {
        self.cluster.advance(node_id(id), duration);
        self.settle()
    }

    /// Delivers a request, and returns the reply.
    fn ask(&mut self, request: Sent) -> Result<Sent, Stop> {
        let (from, to) = (request.0, request.1);
        let is_reply = |it: &Sent| {
            (it.0, it.1) == (to, from)
                && matches!(
                    it.2,
                    Message::VoteReply { .. }
                        | Message::AppendReply { .. }
                        | Message::HeartbeatReply { .. }
                )
        };
        self.hand(request).into_iter().find(is_reply).ok_or_else(|| differs("there is no reply"))
    }

    fn leader(&mut self, id: Id) -> Result<&mut CompiledCluster, Stop> {
        match self.cluster.status(node_id(id)).leader == Some(node_id(id)) {
            true => Ok(&mut self.cluster),
            false => Err(Stop::OutsideModel("the lease of the leader is over")),
        }
    }

    fn campaign(&mut self, id: Id) -> Result<(), Stop> {
        let term = self.cluster.status(node_id(id)).term;
        for (from, to, message) in self.advance(id, LEASE * 5) {
            if let Message::Vote { rpc, ballot: Ballot::Pre, .. } = message {
                let vote = Vote::new(0, to);
                self.hand((to, from, Message::VoteReply { rpc, vote, granted: true, last: None }));
            }
        }
        let membership = self.state.server(id).log.membership();
        if self.cluster.status(node_id(id)).term == term {
            if !membership.voters().has(id) {
                return Err(Stop::OutsideModel("a server knows that it was removed"));
            } else if !membership.is_quorum(self.running()) {
                return Err(Stop::OutsideModel("too few servers are left for a pre-vote"));
            }
        }
        Ok(())
    }

    /// Gives a server the reports of `view`, which have to be those of the model.
    fn report(&mut self, id: Id, view: View) -> Result<(), Stop> {
        let is_in_doubt = self.state.server(id).is_in_doubt;
        let mut reports = Vec::new();
        for peer in view.peers.ids() {
            let expected = Report::of(peer, self.state.sender(peer, view.is_stale)).log_state();
            let is_earlier = view.is_stale && self.state.late.is_some_and(|it| it.id == peer);
            if is_in_doubt && !is_earlier && self.running().has(peer) {
                if self.log_state(peer).reach == Reach::Growing {
                    self.advance(peer, LEASE + HEARTBEAT);
                }
                if self.log_state(peer) != expected {
                    return Err(differs(format!("{peer} reports {:?}", self.log_state(peer))));
                }
            }
            reports.push((node_id(peer), expected));
        }
        reports.into_iter().for_each(|(peer, it)| self.cluster.on_standing(node_id(id), peer, it));
        Ok(())
    }

    fn log_state(&mut self, id: Id) -> PeerLogState {
        self.cluster.standing(node_id(id))
    }

    fn vote(&mut self, from: Id, to: Id, view: View, fate: Fate) -> Result<(), Stop> {
        let ends = (node_id(from), node_id(to));
        let requests = if fate == Fate::Late { &self.late.1 } else { &self.requests };
        let term = u64::from(self.state.sender(from, fate == Fate::Late).term);
        let is_current =
            |it: &&Message| matches!(it, Message::Vote { vote, .. } if vote.leader_id.term == term);
        let Some(request) = requests.get(&ends).filter(is_current).cloned() else {
            return Err(differs("the candidate has not asked"));
        };
        if self.cluster.vote(ends.1).is_some_and(|it| it.committed) {
            self.advance(to, LEASE + HEARTBEAT);
        }
        self.report(to, view)?;
        let reply = self.ask((ends.0, ends.1, request))?;
        if fate == Fate::Answered {
            self.hand(reply);
        }
        Ok(())
    }

    /// Begins a new session at the leader, which forgets what is under way.
    fn reconnect(&mut self, from: Id, to: Id) -> Vec<Sent> {
        let log_state = self.log_state(to);
        self.cluster.on_connected(node_id(from), node_id(to));
        self.cluster.on_standing(node_id(from), node_id(to), log_state);
        self.settle()
    }

    fn heartbeat(&mut self, from: Id, to: Id) -> Result<(), Stop> {
        self.reconnect(from, to);
        let is_it = |it: &Sent| it.1 == node_id(to) && matches!(it.2, Message::Heartbeat { .. });
        let found =
            (0..ROUNDS_MAX).find_map(|_| self.advance(from, HEARTBEAT).into_iter().find(is_it));
        let reply = self.ask(found.ok_or_else(|| differs("there is no heartbeat"))?)?;
        self.hand(reply);
        Ok(())
    }

    /// Lets the leader probe and send until the follower has acknowledged one more entry.
    fn append(&mut self, from: Id, to: Id, next: &State) -> Result<(), Stop> {
        let log = &self.state.server(from).log;
        let goal = u64::from(log.len().min(log.common(&self.state.server(to).log) + 1));
        let mut sent = self.reconnect(from, to);
        for _ in 0..ROUNDS_MAX {
            for request in std::mem::take(&mut sent) {
                let Message::Append { prev, entries, .. } = &request.2 else { continue };
                let len = prev.map_or(0, |it| it.index + 1) + entries.len() as u64;
                let fits = prev.is_none_or(|id| self.entries(to).iter().any(|it| it.log_id == id));
                if request.1 != node_id(to) || (fits && len > goal) {
                    continue;
                }
                let reply = self.ask(request)?;
                let is_held =
                    matches!(reply.2, Message::AppendReply { outcome: Appended::Success, .. });
                sent.extend(self.hand(reply));
                if is_held && len == goal {
                    return self.complete_change(from, next);
                }
            }
            if sent.is_empty() {
                sent = self.advance(from, HEARTBEAT);
            }
        }
        Err(differs("the leader does not send the entry"))
    }

    /// Gives a leader the time to append the end of a change, if it does so in the model.
    fn complete_change(&mut self, id: Id, next: &State) -> Result<(), Stop> {
        if self.entries(id).len() < next.server(id).log.len().into() {
            self.leader(id)?;
            self.advance(id, RETRY_AFTER);
        }
        Ok(())
    }

    /// Returns the append or the heartbeat of a step, with the real entries of its sender.
    fn build(&self, step: Step, from: Id, to: Id, is_late: bool) -> Message {
        let sender = self.state.sender(from, is_late);
        let log = if is_late { self.late.0.clone() } else { self.entries(from) };
        let last_of = |len: u8| log[..len.into()].last().map(|it| it.log_id);
        let (rpc, vote) = (RpcId(0), Vote::new_committed(sender.term.into(), node_id(from)));
        if let (Step::Heartbeat { .. }, Role::Leader { matched, commit }) = (step, sender.role) {
            let (prev, commit) = (last_of(matched[to as usize]), last_of(commit.max(1)));
            return Message::Heartbeat { rpc, vote, prev, commit };
        }
        let common = sender.log.common(&self.state.server(to).log);
        let entries = log.iter().skip(common.into()).take(1).cloned().collect();
        Message::Append { rpc, vote, prev: last_of(common), entries, commit: None }
    }

    fn entries(&self, id: Id) -> Vec<raft::Entry> {
        let stored = &self.cluster.disk(node_id(id)).entries;
        stored.iter().map(|(.., body)| decode("entry", body).unwrap()).collect()
    }

    /// Returns the log on the disk of a server in the form of the model.
    fn log(&self, id: Id) -> Log {
        let mut log = Log::default();
        for (_, term, body) in &self.cluster.disk(node_id(id)).entries {
            let set = |has: &dyn Fn(&NodeId) -> bool| Set(u8::MAX).filter(|id| has(&node_id(id)));
            let mut membership = None;
            if let Content::Membership { halves, learners } = Content::read(body).unwrap() {
                let [old, new] = [0, halves.len() - 1].map(|at| set(&|id| halves[at].contains(id)));
                let all = Set(old.0 | new.0 | set(&|id| learners.contains(id)).0);
                membership = Some(Membership { old, new, all });
            }
            log.push(Entry::new(term.0 as u8, membership));
        }
        log
    }

    /// Compares the terms, votes, logs, doubts and leaders, and what each leader has committed.
    fn compare(&self, next: &State) -> Result<(), Stop> {
        for id in self.running().ids() {
            let (server, status) = (next.server(id), self.cluster.status(node_id(id)));
            let vote = self.cluster.vote(node_id(id)).map(|it| it.leader_id);
            let vote = vote.map(|it| (it.term, it.voted_for));
            let leads = status.role == raft::Role::Leader;
            let real = (vote, self.log(id), status.doubt.is_some(), leads);
            let vote = (server.term > 0).then(|| (server.term.into(), node_id(server.voted_for)));
            if real != (vote, server.log, server.is_in_doubt, server.is_leader()) {
                return Err(differs(format!("{id} has (vote, log, doubt, leads) {real:?}")));
            }
            if let Role::Leader { commit, .. } = server.role {
                let last = status
                    .committed
                    .filter(|it| server.log.entries()[it.0 as usize].term() == server.term);
                if last.map_or(0, |it| it.0 + 1) != u64::from(commit) {
                    return Err(differs(format!("{id} has committed {:?}", status.committed)));
                }
            }
        }
        Ok(())
    }

    /// Fails if an engine has done something by itself that no step can hold back.
    fn check_own_steps(&self, next: &State) -> Result<(), Stop> {
        for id in self.running().ids() {
            let (server, status) = (self.state.server(id), self.cluster.status(node_id(id)));
            let membership = next.server(id).log.membership();
            if membership.is_quorum(Set(0).with(id)) && status.term.0 > next.server(id).term.into()
            {
                return Err(Stop::OutsideModel("the only voter has elected itself"));
            }
            // A server that leads again ends its change, even if another leader has done so.
            let (expected, real) = (next.server(id).log, self.log(id));
            if self.asked_to_change.has(id)
                && real.len() == expected.len() + 1
                && real.starts_with(&expected)
                && real.memberships().next() == Some((expected.len(), membership))
            {
                return Err(Stop::OutsideModel("a leader repeats the end of a change"));
            }
            let is_removed = matches!(server.role, Role::Leader { commit, .. } if commit > 0
                && !server.log.prefix(commit).membership().voters().has(id));
            if is_removed && status.role != raft::Role::Leader {
                return Err(Stop::OutsideModel("a removed leader has stepped down"));
            }
        }
        Ok(())
    }
}

fn differs(what: impl Into<String>) -> Stop {
    Stop::Differs(what.into())
}
