//! The requests of this node's clients: [`Clients`] accepts them, passes them to the leader, and
//! answers each of them once.
//!
//! A request goes to the leader as a message, also if the leader is this node. What the leader
//! answers comes back as a message, too.

mod old_levels;
mod outputs;
mod requests;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use self::outputs::Readers;
use self::requests::{Look, Requests, Stage, What};
use super::config::NodeConfig;
use super::io::Output;
use super::peers::Peers;
use super::peers::message::{Message, Refusal};
use super::replica::Replica;
use super::request::{Consistency, Reply, Request, RequestError, Transaction, Write};
use crate::consensus::ProposeError;
use crate::history::query::{Page, Query, Select};
use crate::id::{Boot, CommandId, JobName, LogIndex, NodeId, NodeName, RequestId, Term};
use crate::planted::stress::{Rare, is_provoked};
use crate::state::command_result::{Applied, Reject};
use crate::state::level::Level;
use crate::time::Mono;

/// What the rest of the node has to do for clients.
#[derive(Debug)]
pub(super) enum ClientsEffect {
    /// Pass this to the driver.
    Output(Output),
    /// Send this message to a node, which may be this one.
    Send { to: NodeId, message: Message },
    /// Answer this request with what this node knows.
    Query(RequestId, LocalQuery),
    /// Read the execution history as of the last applied entry.
    ReadHistory { id: RequestId, query: Query },
    /// No leader has answered that this node may leave the cluster, so it stays.
    Stay,
}

/// What a node can answer by itself, from all of its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LocalQuery {
    Status,
    Members,
    State,
}

/// Which requests the leader accepts now. Of other nodes than this one, the best is assumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ready {
    /// All.
    ForAll,
    /// All but writes, because its disk is full and another server takes over.
    ForReads,
    /// None, because it has not begun to lead.
    No,
}

/// The requests of clients. See the [module](self).
#[derive(Debug)]
pub(super) struct Clients {
    me: NodeId,
    boot: Boot,
    requests: Requests,
    last_leader: Option<(NodeId, Term)>,

    readers: Readers,
    effects: VecDeque<ClientsEffect>,
}

/// Returns the number from which a start of the node counts its requests in messages. The answer to
/// a request of an earlier start may still arrive, and must not match a new one.
const fn first_number(boot: Boot) -> u64 {
    boot.0 << 32
}

impl Clients {
    pub(super) fn new(config: &NodeConfig) -> Self {
        Self {
            me: config.id(),
            boot: config.boot,
            requests: Requests::default(),
            last_leader: None,
            readers: Readers::new(config.boot),
            effects: VecDeque::new(),
        }
    }

    /// Accepts a request. Returns whether it is open now, and goes to the leader.
    pub(super) fn on_request(
        &mut self,
        now: Mono,
        id: RequestId,
        request: Request,
        peers: &Peers,
        replica: &Replica,
    ) -> bool {
        let changes_cluster = request.changes_cluster();
        let (mut stage, mut rest) = (Stage::Waiting, None);
        let mut executions = |job, select, consistency, role| {
            if consistency == Consistency::Stale {
                // Any applied state will do.
                stage = Stage::Applying(LogIndex(0));
            }
            What::Read(Look::Executions { job, select, role })
        };
        let what = match request {
            Request::Status => return self.query(id, LocalQuery::Status),
            Request::Members => return self.query(id, LocalQuery::Members),
            Request::Read(Consistency::Stale) => return self.query(id, LocalQuery::State),
            Request::Output { node, question } => {
                self.open_output(now, id, node, question, peers);
                return false;
            }
            Request::Write(write) => What::Write { write, by: None },
            Request::WriteBy(by, write) => What::Write { write, by: Some(by) },
            Request::Transaction(by, Transaction { mut writes }) => {
                let Some(write) = writes.pop_front() else {
                    self.reply(id, Reply::Written(Box::new(Applied::SettingsChanged)));
                    return false;
                };
                rest = Some(writes);
                What::Write { write, by }
            }
            Request::Read(Consistency::Linearizable) => What::Read(Look::State),
            Request::Executions { job, select, consistency } => {
                executions(job, select, consistency, None)
            }
            Request::ExecutionsAs(role, job, select, consistency) => {
                executions(job, select, consistency, Some(role))
            }
            Request::Leave => What::Leave,
            Request::Remove { member, is_forced } => What::Remove { member, is_forced },
            Request::HandOver { to } => What::HandOver { to },
        };
        let opened = old_levels::authorize(&what, replica)
            .and_then(|()| self.requests.open(now, id, changes_cluster, what, stage));
        if let Err(error) = opened {
            self.reply(id, Reply::Failed(error));
            return false;
        }
        if let Some(writes) = rest {
            let first = CommandId { node: self.me, boot: self.boot, seq: 0 };
            self.requests.begin_transaction(now, id, first, writes);
        }
        true
    }

    fn query(&mut self, id: RequestId, what: LocalQuery) -> bool {
        self.effects.push_back(ClientsEffect::Query(id, what));
        false
    }

    fn reply(&mut self, id: RequestId, reply: Reply) {
        self.effects.push_back(ClientsEffect::Output(Output::Reply { id, reply }));
    }

    /// Answers an open request and removes it.
    pub(super) fn answer(&mut self, id: RequestId, reply: Reply) {
        let Some(open) = self.requests.close(id) else { return };
        if let Reply::Failed(error) = reply {
            return self.reply(id, Reply::Failed(open.failure(error)));
        }
        self.reply(id, reply);
    }

    /// Answers a request with an error, because this node is stopping.
    pub(super) fn refuse(&mut self, id: RequestId) {
        let may_have_acted = self.requests.get_mut(id).is_some_and(|open| open.may_have_acted());
        let error = if may_have_acted { RequestError::Unknown } else { RequestError::Stopping };
        self.answer(id, Reply::Failed(error));
    }

    /// Answers all requests with errors, because this node is stopping.
    pub(super) fn refuse_all(&mut self) {
        for id in self.requests.all() {
            self.refuse(id);
        }
        self.refuse_readers();
    }

    /// Answers the requests whose time is over, and the reads whose log entry is applied. Returns
    /// whether there were any.
    pub(super) fn run(&mut self, now: Mono, replica: &Replica, peers: &Peers) -> bool {
        let mut acted = false;
        for id in self.requests.overdue(now) {
            acted = true;
            self.expire(id, replica, peers);
        }
        for id in self.requests.applied(replica.applied()) {
            acted |= self.serve_read(id, replica);
        }
        acted
    }

    fn expire(&mut self, id: RequestId, replica: &Replica, peers: &Peers) {
        let Some(open) = self.requests.close(id) else { return };
        if open.what == What::Leave {
            self.effects.push_back(ClientsEffect::Stay);
        }
        // A full disk stops a read only if this server lacks entries because of it.
        let is_behind = matches!(open.stage, Stage::Applying(_));
        let needs_disk = !matches!(open.what, What::Read(_)) || (is_behind && peers.me().disk_full);
        let full = peers.full_disk().filter(|_| needs_disk);
        let error = match (open.may_have_acted(), full, peers.leader()) {
            (false, _, _) if open.awaits_store(replica.applied()) => {
                RequestError::HistoryUnavailable("it was not read in time".to_owned())
            }
            (true, Some(full), _) => RequestError::UnknownDiskFull(full),
            (true, None, _) => RequestError::Unknown,
            (false, Some(full), _) if is_behind => RequestError::DiskFull(format!(
                "{full}, so it lacks the latest changes: ask another server, or read with ?stale"
            )),
            (false, Some(full), _) => RequestError::DiskFull(format!("{full}: ask another server")),
            (false, None, Some(leader)) => {
                let name = peers.name_of(leader);
                RequestError::NoLeader(format!("{name} did not answer in time"))
            }
            (false, None, None) => RequestError::NoLeader(peers.missing(replica)),
        };
        self.reply(id, Reply::Failed(open.failure(error)));
    }

    /// Continues a read whose log entry is applied. Returns false if it has to wait for something
    /// else.
    fn serve_read(&mut self, id: RequestId, replica: &Replica) -> bool {
        let look = match self.requests.get_mut(id).map(|open| &open.what) {
            Some(What::Read(look)) => look.clone(),
            Some(
                What::Write { .. } | What::Leave | What::Remove { .. } | What::HandOver { .. },
            )
            | None => return false,
        };
        match look {
            Look::State => {
                self.requests.close(id);
                self.query(id, LocalQuery::State);
                true
            }
            Look::Executions { job, role: Some(role), .. }
                if replica.read(|state| state.hides(&role, &job)) == Some(true) =>
            {
                self.answer(id, Reply::Failed(RequestError::JobNotFound(job)));
                true
            }
            Look::Executions { job, select, .. } => self.read_history(id, job, select, replica),
        }
    }

    /// Reads executions of a job from the store. Returns false if the read has to wait.
    fn read_history(
        &mut self,
        id: RequestId,
        job: JobName,
        select: Select,
        replica: &Replica,
    ) -> bool {
        let open = match select {
            Select::Deeds { .. }
            | Select::Ended { .. }
            | Select::During { .. }
            | Select::DuringByPrefix { .. }
            | Select::OnNode { .. }
            | Select::OnNodeByPrefix { .. }
            | Select::Latest { .. }
            | Select::Scheduled { .. } => Vec::new(),
            Select::One(_)
            | Select::Part { .. }
            | Select::WithoutSteps { .. }
            | Select::StepsOf { .. } => {
                let open = replica.read(|state| {
                    let stored = state.job(&job)?;
                    Some(state.open_of(stored).cloned().collect())
                });
                let Some(open) = open.flatten() else {
                    self.answer(id, Reply::Failed(RequestError::JobNotFound(job)));
                    return true;
                };
                open
            }
        };
        if !self.requests.begin_reading(id) {
            return false;
        }
        let query = Query { job, open, select };
        self.effects.push_back(ClientsEffect::ReadHistory { id, query });
        true
    }

    /// Handles the answer of the store. If the request has expired meanwhile, it was answered
    /// before.
    pub(super) fn on_history_read(&mut self, id: RequestId, page: Result<Page, String>) {
        if self.requests.end_reading(id) {
            let reply = match page {
                Ok(page) => Reply::Executions(Box::new(page)),
                Err(reason) => Reply::Failed(RequestError::HistoryUnavailable(reason)),
            };
            self.answer(id, reply);
        }
    }

    /// Returns the requests that can be passed to the leader now, oldest first. Has to be called
    /// without a leader, too.
    pub(super) fn waiting(&mut self, now: Mono, leader: Option<NodeId>) -> Vec<RequestId> {
        // Even without a leader, so that a pause that is over no longer counts as a deadline.
        let waiting = self.requests.waiting(now);
        if leader.is_some() { waiting } else { Vec::new() }
    }

    /// Passes a request to the leader, which may be this node. Returns false if it has to wait.
    pub(super) fn pass_on(
        &mut self,
        now: Mono,
        id: RequestId,
        ready: Ready,
        peers: &Peers,
    ) -> bool {
        let (Some(open), Some(leader)) = (self.requests.get_mut(id), peers.leader()) else {
            return false;
        };
        match (ready, &open.what) {
            (Ready::No, _) => return false,
            (Ready::ForReads, What::Write { .. }) => {
                self.requests.pause(now, id);
                return false;
            }
            (Ready::ForAll, What::Write { .. }) if !peers.takes_writes(leader) => return false,
            (Ready::ForReads | Ready::ForAll, _) => {}
        }
        open.begin_attempt(leader);
        let (seq, what) = (open.number, open.what.clone());
        let number = first_number(self.boot).wrapping_add(seq);
        let message = match what {
            What::Write { write, by } => {
                if let Some(Err(error)) = peers
                    .get(leader)
                    .map(|it| old_levels::check_jobs(&write, it.hello.level, peers.level()))
                {
                    self.on_refused(now, id, Refusal::Failed(error));
                    return true;
                }
                let id = CommandId { node: self.me, boot: self.boot, seq };
                Message::Forward { id, write, by }
            }
            What::Read(_) => Message::ReadIndex { id: number },
            What::Leave => Message::Leave,
            What::Remove { member, is_forced } => {
                Message::Dismiss { id: number, member, is_forced }
            }
            What::HandOver { to } => {
                // An older version cannot read the message, and would end the session.
                let level = peers.get(leader).map(|peer| peer.hello.level);
                if level.is_some_and(|level| level < Level::RULES) {
                    let name = peers.name_of(leader);
                    let text = format!("{name} runs a version that cannot be asked");
                    self.answer(id, Reply::Failed(RequestError::NotHandedOver(text)));
                    return true;
                }
                Message::HandOver { id: number, to }
            }
        };
        if leader != self.me && !peers.is_linked(leader) {
            open.give_up_attempt();
            return false;
        }
        if is_provoked(Rare::RepeatedWrite) && matches!(message, Message::Forward { .. }) {
            open.begin_attempt(leader);
            self.effects.push_back(ClientsEffect::Send { to: leader, message: message.clone() });
        }
        self.effects.push_back(ClientsEffect::Send { to: leader, message });
        true
    }

    /// Another node leads, or none. Requests that the one before has not answered are passed on
    /// again. A leader that was only silent for a while still gets the writes that were sent to it.
    pub(super) fn on_leader(&mut self, leader: Option<NodeId>, term: Term) {
        let Some(leader) = leader else {
            return self.requests.recall(|_, what| !matches!(what, What::Write { .. }));
        };
        if self.last_leader.replace((leader, term)) != Some((leader, term)) {
            self.requests.recall(|node, what| node != leader || what.ends_with_term());
        }
    }

    /// The session with a node has ended. The requests that were sent in it are passed on again.
    pub(super) fn on_session_end(&mut self, peer: NodeId) {
        self.requests.recall(|node, _| node == peer);
    }

    /// Handles that a leader did not accept a request. If no attempt may have acted, the client
    /// gets the reason. Otherwise it may still be carried out, so it is tried again until its time
    /// is over.
    fn on_refused(&mut self, now: Mono, id: RequestId, refusal: Refusal) {
        let Some(open) = self.requests.get_mut(id) else { return };
        let error = match refusal {
            Refusal::Failed(RequestError::Unknown) if open.is_transaction() => None,
            Refusal::Failed(RequestError::Busy(_) | RequestError::LogFull)
                if open.is_transaction() =>
            {
                open.undo_attempt();
                None
            }
            Refusal::Failed(error) if error.is_unknown() => Some(error),
            Refusal::Failed(error) => {
                open.undo_attempt();
                Some(error).filter(|_| !open.may_have_acted())
            }
            Refusal::NotLeader | Refusal::NotYet => {
                open.undo_attempt();
                None
            }
        };
        match error {
            Some(error) => self.answer(id, Reply::Failed(error)),
            None => self.requests.pause(now, id),
        }
    }

    /// Handles the leader's answer to a write.
    pub(super) fn on_forwarded(
        &mut self,
        now: Mono,
        id: CommandId,
        result: Result<Box<Applied>, Refusal>,
    ) {
        let Some(request) = self.requests.of_command(self.me, self.boot, id) else { return };
        let is_toggle =
            |what: &What| matches!(what, What::Write { write: Write::ToggleJob(_), .. });
        let is_toggle = self.requests.get_mut(request).is_some_and(|open| is_toggle(&open.what));
        // A rerun or a backfill names a revision itself. Only its client can prepare it anew.
        let is_prepared = |what: &What| {
            let What::Write { write, .. } = what else { return false };
            matches!(write, Write::Run(_))
                || matches!(write, Write::RunAs(_, it) if it.rest.is_some())
        };
        let is_prepared = self.requests.get_mut(request).is_some_and(|it| is_prepared(&it.what));
        match result {
            // The client has named no revision, so the conflict is not its concern.
            Ok(applied) if applied.is_overtaken() && !is_prepared => {
                self.requests.begin_again(request);
            }
            // Only the first entry of the write shows whether it has enabled or disabled the job.
            // This server answers when it applies that entry.
            Ok(applied) if is_toggle && *applied == Applied::Repeated => {}
            Ok(applied) => self.on_written(now, request, applied),
            Err(refusal) => self.on_refused(now, request, refusal),
        }
    }

    /// Answers a write that was applied, or goes on to the next one of its transaction.
    fn on_written(&mut self, now: Mono, request: RequestId, applied: Box<Applied>) {
        let Some(open) = self.requests.get_mut(request) else { return };
        let is_saved_in_part = open.is_saved_in_part();
        let reply = if let Applied::Rejected(reject) = *applied {
            match (reject, &open.what) {
                (Reject::Denied(denial), What::Write { write, .. }) => {
                    Reply::Failed(write.denied(denial))
                }
                _ if is_saved_in_part => Reply::Failed(RequestError::Invalid(reject.to_string())),
                _ => Reply::Written(applied),
            }
        } else if self.requests.next_part(now, request) {
            return;
        } else if is_saved_in_part {
            // No single entry has made the whole change.
            Reply::Written(Box::new(Applied::SettingsChanged))
        } else {
            Reply::Written(applied)
        };
        self.answer(request, reply);
    }

    /// Handles that the log did not accept a write that this node has proposed as the leader.
    pub(super) fn on_not_proposed(&mut self, now: Mono, id: CommandId, error: ProposeError) {
        let Some(request) = self.requests.of_command(self.me, self.boot, id) else { return };
        let Some(open) = self.requests.get_mut(request) else { return };
        if error != ProposeError::Unknown {
            open.undo_attempt();
        }
        if error == ProposeError::LogFull && !open.may_have_acted() && !open.is_transaction() {
            return self.answer(request, Reply::Failed(RequestError::LogFull));
        }
        self.requests.pause(now, request);
    }

    /// Handles the leader's answer to a read: the log entry that has to be applied before.
    pub(super) fn on_read_index_is(&mut self, now: Mono, number: u64, index: Option<LogIndex>) {
        let is_read = |what: &What| matches!(what, What::Read(_));
        let Some((request, open)) = self.requests.of_number(self.boot, number, is_read) else {
            return;
        };
        match index {
            Some(index) => open.stage = Stage::Applying(index),
            None => self.requests.pause(now, request),
        }
    }

    /// Handles the leader's answer to a removal.
    pub(super) fn on_dismissed(&mut self, now: Mono, number: u64, result: Result<(), Refusal>) {
        let is_removal = |what: &What| matches!(what, What::Remove { .. });
        let Some((request, open)) = self.requests.of_number(self.boot, number, is_removal) else {
            return;
        };
        match result {
            Ok(()) => self.answer(request, Reply::Removed),
            // An earlier attempt has removed the server, and the answer was lost.
            Err(Refusal::Failed(RequestError::ServerNotFound(_))) if open.was_exposed() => {
                self.answer(request, Reply::Removed);
            }
            Err(refusal) => self.on_refused(now, request, refusal),
        }
    }

    /// Handles the leader's answer: the next leader, or the reason why there is none.
    pub(super) fn on_hands_over(
        &mut self,
        now: Mono,
        number: u64,
        result: Result<NodeName, Refusal>,
    ) {
        let is_hand_over = |what: &What| matches!(what, What::HandOver { .. });
        let Some((request, _)) = self.requests.of_number(self.boot, number, is_hand_over) else {
            return;
        };
        match result {
            Ok(heir) => self.answer(request, Reply::HandsOver(heir)),
            Err(refusal) => self.on_refused(now, request, refusal),
        }
    }

    /// Returns when a request has to be answered or passed on again.
    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.requests.poll_timeout().into_iter().chain(self.readers.poll_timeout()).min()
    }

    /// Returns the next effect. Call it until it returns `None`, after every other call.
    pub(super) fn poll_effect(&mut self) -> Option<ClientsEffect> {
        self.effects.pop_front()
    }
}
