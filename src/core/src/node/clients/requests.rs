//! The open requests of clients, until each is answered.
//!
//! A write keeps its [`CommandId`] when it is forwarded again, and the replicated state carries out
//! each id only once. So a write that may have been lost is sent again until it is answered or its
//! time is over. The parts of a transaction are such writes, one after the other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::history::audit_entry::Author;
use crate::history::query::Select;
use crate::id::{Boot, CommandId, JobName, LogIndex, NodeId, RequestId};
use crate::jobs::access::Role;
use crate::node::request::{OPEN_MAX, PART_TIMEOUT, REQUEST_TIMEOUT, RequestError, Write};
use crate::planted::stress::{Limit, limit};
use crate::time::Mono;

/// Pause before a request is tried again that the leader could not accept yet.
const PAUSE: Duration = Duration::from_millis(50);

/// Maximum number of reads of the execution history that are given to its store at a time. More
/// have to wait, because each answer may be large. A read that the store never answers keeps its
/// place.
pub(super) const READING_MAX: usize = 16;

/// An open request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Open {
    pub(super) what: What,
    /// A number that no other request of this start has.
    pub(super) number: u64,
    pub(super) stage: Stage,
    deadline: Mono,
    /// The other writes, if this is a transaction.
    rest: Option<Box<Rest>>,
    /// Whether the cluster may be changed by it.
    changes_cluster: bool,
    /// Whether a leader may have acted on it.
    exposed: bool,
    /// Whether a leader may have acted on it before the present attempt.
    was_exposed: bool,
}

/// The writes of a transaction besides the present one.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Rest {
    /// The number of earlier writes.
    done: u32,
    writes: VecDeque<Write>,
}

impl Open {
    /// Returns whether this is a transaction. It is tried again whenever that may help, because its
    /// client waits, and cannot easily find out what has become of it.
    pub(super) fn is_transaction(&self) -> bool {
        self.rest.is_some()
    }

    /// Returns whether earlier writes of this transaction have taken effect on their own.
    pub(super) fn is_saved_in_part(&self) -> bool {
        !matches!(self.what, What::Write { write: Write::Part(_), .. })
            && self.rest.as_ref().is_some_and(|rest| rest.done > 0)
    }

    /// Returns the error for the client if the present write has failed for this reason.
    pub(super) fn failure(&self, error: RequestError) -> RequestError {
        let Some(rest) = self.rest.as_ref().filter(|_| self.is_saved_in_part()) else {
            return error;
        };
        let left = u32::try_from(rest.writes.len() + 1).unwrap_or(u32::MAX);
        RequestError::SavedInPart(rest.done, rest.done.saturating_add(left), error.to_string())
    }

    /// Starts an attempt: the request is given to `leader`. From then on this node has to assume
    /// that the leader acts on it.
    pub(super) fn begin_attempt(&mut self, leader: NodeId) {
        self.stage = Stage::With(leader);
        self.was_exposed = self.exposed;
        self.exposed |= self.changes_cluster;
    }

    /// Returns whether the request may have been carried out, or may still be, although the client
    /// gets an error now. This decides between an unknown outcome and "try again".
    pub(super) fn may_have_acted(&self) -> bool {
        self.exposed
    }

    /// Returns whether the request only waits for the store of the execution history, or for a
    /// place there. `applied` is the last applied entry.
    pub(super) fn awaits_store(&self, applied: LogIndex) -> bool {
        match &self.stage {
            Stage::Reading => true,
            Stage::Applying(at) => *at <= applied,
            Stage::Waiting | Stage::Paused(_) | Stage::With(_) => false,
        }
    }

    /// Returns whether an attempt before the present one may have had an effect.
    pub(super) fn was_exposed(&self) -> bool {
        self.was_exposed
    }

    /// The request could not be given to the leader, and waits again.
    pub(super) fn give_up_attempt(&mut self) {
        self.stage = Stage::Waiting;
        self.undo_attempt();
    }

    /// The present attempt has changed nothing. The effect of earlier attempts remains unknown.
    pub(super) fn undo_attempt(&mut self) {
        self.exposed = self.was_exposed;
    }
}

/// The action that a client requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum What {
    Write { write: Write, by: Option<Arc<Author>> },
    Read(Look),
    Leave,
    Remove { member: String, is_forced: bool },
    HandOver { to: Option<String> },
}

impl What {
    /// Returns whether the leader may forget the request when its term ends.
    pub(super) fn ends_with_term(&self) -> bool {
        match self {
            Self::Write { .. } | Self::Leave | Self::Remove { .. } => true,
            Self::Read { .. } | Self::HandOver { .. } => false,
        }
    }
}

/// The data that a read needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Look {
    /// The replicated state.
    State,
    /// Executions of a job, unless it is outside of the role.
    Executions { job: JobName, select: Select, role: Option<Arc<Role>> },
}

/// The stage of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Waits until a leader is known.
    Waiting,
    /// Waits until this time and is then tried again, because the leader was not ready.
    Paused(Mono),
    /// Given to this node, which was the leader as far as known; it may be this node itself.
    With(NodeId),
    /// A read that waits until this entry is applied on this node.
    Applying(LogIndex),
    /// A read that waits for the store of the execution history.
    Reading,
}

/// All open requests of a node.
#[derive(Debug, Default)]
pub(super) struct Requests {
    open: BTreeMap<RequestId, Open>,
    by_number: BTreeMap<u64, RequestId>,
    deadlines: BTreeSet<(Mono, RequestId)>,
    /// Reads that the store of the execution history has not answered, including those that have
    /// expired.
    reading: BTreeSet<RequestId>,
    last: u64,
    resume_at: Option<Mono>,
}

impl Requests {
    /// Opens a request. `changes_cluster` is what [`Request::changes_cluster`] says.
    ///
    /// [`Request::changes_cluster`]: crate::node::request::Request::changes_cluster
    ///
    /// # Errors
    /// If too many requests are open.
    pub(super) fn open(
        &mut self,
        now: Mono,
        request: RequestId,
        changes_cluster: bool,
        what: What,
        stage: Stage,
    ) -> Result<(), RequestError> {
        self.last += 1;
        if self.open.len() >= OPEN_MAX {
            return Err(RequestError::Busy(OPEN_MAX));
        }
        self.by_number.insert(self.last, request);
        let open = Open {
            what,
            number: self.last,
            stage,
            deadline: now + REQUEST_TIMEOUT,
            rest: None,
            changes_cluster,
            exposed: false,
            was_exposed: false,
        };
        self.deadlines.insert((open.deadline, request));
        self.open.insert(request, open);
        Ok(())
    }

    /// Makes an open write the first of a transaction. `id` is its id without the number.
    pub(super) fn begin_transaction(
        &mut self,
        now: Mono,
        request: RequestId,
        id: CommandId,
        mut writes: VecDeque<Write>,
    ) {
        let Some(open) = self.open.get_mut(&request) else { return };
        let What::Write { write: first, .. } = &mut open.what else { return };
        for write in std::iter::once(first).chain(&mut writes) {
            if let Write::Part(part) = write {
                part.transaction = CommandId { seq: open.number, ..id };
            }
        }
        open.rest = Some(Box::new(Rest { done: 0, writes }));
        self.begin_part(now, request);
    }

    /// Goes on to the next write of a transaction. Returns false if there is none.
    pub(super) fn next_part(&mut self, now: Mono, request: RequestId) -> bool {
        let Some(Open { what: What::Write { write, .. }, rest: Some(rest), .. }) =
            self.open.get_mut(&request)
        else {
            return false;
        };
        let Some(next) = rest.writes.pop_front() else { return false };
        (*write, rest.done) = (next, rest.done + 1);
        self.begin_again(request);
        self.begin_part(now, request);
        true
    }

    fn begin_part(&mut self, now: Mono, request: RequestId) {
        let Some(open) = self.open.get_mut(&request) else { return };
        let only_stages =
            matches!(&open.what, What::Write { write: Write::Part(part), .. } if !part.is_last);
        self.deadlines.remove(&(open.deadline, request));
        (open.deadline, open.changes_cluster) = (now + PART_TIMEOUT, !only_stages);
        self.deadlines.insert((open.deadline, request));
    }

    pub(super) fn get_mut(&mut self, request: RequestId) -> Option<&mut Open> {
        self.open.get_mut(&request)
    }

    /// Returns the request that a write belongs to. `node` and `boot` are those of this node.
    pub(super) fn of_command(&self, node: NodeId, boot: Boot, id: CommandId) -> Option<RequestId> {
        let is_ours = (id.node, id.boot) == (node, boot);
        let request = self.by_number.get(&id.seq).copied().filter(|_| is_ours)?;
        let open = self.open.get(&request)?;
        matches!(open.what, What::Write { .. }).then_some(request)
    }

    /// Returns the request that has this number in messages, if it is of the right kind.
    pub(super) fn of_number(
        &mut self,
        boot: Boot,
        number: u64,
        is_meant: impl FnOnce(&What) -> bool,
    ) -> Option<(RequestId, &mut Open)> {
        let request = *self.by_number.get(&number.wrapping_sub(super::first_number(boot)))?;
        let open = self.open.get_mut(&request).filter(|open| is_meant(&open.what))?;
        Some((request, open))
    }

    /// Removes a request, which is being answered.
    pub(super) fn close(&mut self, request: RequestId) -> Option<Open> {
        let open = self.open.remove(&request)?;
        self.by_number.remove(&open.number);
        self.deadlines.remove(&(open.deadline, request));
        Some(open)
    }

    /// Has a write that the state has rejected tried again as a new one. Its old number stays
    /// rejected, whichever copies of it are still on their way.
    pub(super) fn begin_again(&mut self, request: RequestId) {
        let Some(open) = self.open.get_mut(&request) else { return };
        self.last += 1;
        self.by_number.remove(&open.number);
        self.by_number.insert(self.last, request);
        (open.number, open.stage) = (self.last, Stage::Waiting);
        (open.exposed, open.was_exposed) = (false, false);
    }

    /// Has a request tried again after [`PAUSE`].
    pub(super) fn pause(&mut self, now: Mono, request: RequestId) {
        if let Some(open) = self.open.get_mut(&request) {
            let until = now + PAUSE;
            open.stage = Stage::Paused(until);
            self.resume_at = Some(self.resume_at.map_or(until, |at| at.min(until)));
        }
    }

    /// Returns the requests that can be given to the leader now, oldest first.
    pub(super) fn waiting(&mut self, now: Mono) -> Vec<RequestId> {
        if self.resume_at.is_some_and(|at| at <= now) {
            self.resume_at = None;
            for open in self.open.values_mut() {
                match open.stage {
                    Stage::Paused(until) if until <= now => open.stage = Stage::Waiting,
                    Stage::Paused(until) => {
                        self.resume_at = Some(self.resume_at.map_or(until, |at| at.min(until)));
                    }
                    Stage::Waiting | Stage::With(_) | Stage::Applying(_) | Stage::Reading => {}
                }
            }
        }
        let waits = |open: &Open| open.stage == Stage::Waiting;
        self.open.iter().filter(|(_, open)| waits(open)).map(|(&id, _)| id).collect()
    }

    /// Marks a read as given to the store of the execution history. Returns false if the store has
    /// no free place, or has the read already.
    pub(super) fn begin_reading(&mut self, request: RequestId) -> bool {
        let Some(open) = self.open.get_mut(&request) else { return false };
        if self.reading.len() >= limit(Limit::Reads, READING_MAX) || open.stage == Stage::Reading {
            return false;
        }
        open.stage = Stage::Reading;
        self.reading.insert(request);
        true
    }

    /// Records that the store has answered a read. Returns whether the request is still open.
    pub(super) fn end_reading(&mut self, request: RequestId) -> bool {
        let was_asked = self.reading.remove(&request);
        let is_open = |open: &Open| open.stage == Stage::Reading;
        was_asked && self.open.get(&request).is_some_and(is_open)
    }

    /// Returns the reads that wait for an entry up to `applied`.
    pub(super) fn applied(&self, applied: LogIndex) -> Vec<RequestId> {
        let ready = |open: &Open| matches!(open.stage, Stage::Applying(at) if at <= applied);
        self.open.iter().filter(|(_, open)| ready(open)).map(|(&id, _)| id).collect()
    }

    /// Resets the requests that are lost at the node to which they were given, so that they are
    /// tried again.
    pub(super) fn recall(&mut self, is_lost: impl Fn(NodeId, &What) -> bool) {
        for open in self.open.values_mut() {
            if matches!(open.stage, Stage::With(node) if is_lost(node, &open.what)) {
                open.stage = Stage::Waiting;
            }
        }
    }

    /// Returns the requests whose deadline has passed.
    pub(super) fn overdue(&self, now: Mono) -> Vec<RequestId> {
        self.deadlines.iter().take_while(|(at, _)| *at <= now).map(|(_, id)| *id).collect()
    }

    pub(super) fn all(&self) -> Vec<RequestId> {
        self.open.keys().copied().collect()
    }

    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        let expiry = self.deadlines.first().map(|(at, _)| *at);
        expiry.into_iter().chain(self.resume_at).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: NodeId = NodeId(2);

    /// Opens one request of each kind.
    fn requests() -> (Requests, [RequestId; 5]) {
        let mut requests = Requests::default();
        let ids = [1, 2, 3, 4, 5].map(RequestId);
        let write = Write::DeleteJob(JobName::new("a").unwrap());
        let kinds = [
            (true, What::Write { write, by: None }),
            (true, What::Leave),
            (true, What::Remove { member: "n3".to_owned(), is_forced: false }),
            (false, What::Read(Look::State)),
            (true, What::HandOver { to: None }),
        ];
        for (id, (changes_cluster, what)) in ids.into_iter().zip(kinds) {
            requests.open(Mono::ZERO, id, changes_cluster, what, Stage::Waiting).unwrap();
        }
        (requests, ids)
    }

    /// Returns whether each of the requests may have been carried out.
    fn may_have_acted(requests: &mut Requests, ids: [RequestId; 5]) -> [bool; 5] {
        ids.map(|id| requests.get_mut(id).unwrap().may_have_acted())
    }

    #[test]
    fn what_a_leader_has_got_may_be_carried_out_unless_it_says_that_it_was_not() {
        let (mut requests, ids) = requests();
        assert_eq!(may_have_acted(&mut requests, ids), [false; 5], "no leader knows of them");
        for id in ids {
            requests.get_mut(id).unwrap().begin_attempt(LEADER);
        }
        let acted = [true, true, true, false, true];
        assert_eq!(may_have_acted(&mut requests, ids), acted);
        for id in ids {
            requests.get_mut(id).unwrap().undo_attempt();
        }
        assert_eq!(may_have_acted(&mut requests, ids), [false; 5]);
        for id in ids {
            requests.get_mut(id).unwrap().begin_attempt(LEADER);
            requests.get_mut(id).unwrap().begin_attempt(LEADER);
            requests.get_mut(id).unwrap().undo_attempt();
        }
        assert_eq!(may_have_acted(&mut requests, ids), acted, "the first attempt counts");
    }

    #[test]
    fn what_a_leader_forgets_with_its_term_is_passed_on_again() {
        let (mut requests, ids) = requests();
        for id in ids {
            requests.get_mut(id).unwrap().begin_attempt(LEADER);
        }
        requests.recall(|_, what| what.ends_with_term());
        assert_eq!(requests.waiting(Mono::ZERO), ids[..3]);
        requests.recall(|node, _| node == LEADER);
        assert_eq!(requests.waiting(Mono::ZERO), ids);
    }
}
