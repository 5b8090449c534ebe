//! Which answers each request may get: [`Requests::is_right`].

use std::time::Duration;

use cronclave_core::id::{JobName, LogIndex};
use cronclave_core::jobs::nodes::NodeChange;
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, Write};
use cronclave_core::state::State;
use cronclave_core::state::command_result::Reject;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::writes::Promise;
use super::{PAST_MAX, Requests, Sent, is_allowed, refusal_in, suits};
use crate::check::nodes::availability::Availability;
use crate::check::observations::Answer;
use crate::check::terms::rank_for;
use crate::check::violations::Judge;

/// A leader refuses a write by the state that it has applied, which can be this old.
const APPLIED_WITHIN: Duration = Duration::from_secs(3);

/// The cluster while a request was open.
struct During<'a> {
    /// Its states since its founding; empty if they are not all known.
    states: Vec<&'a State>,
    nodes: &'a Availability,
    /// Whether nothing was wrong with it.
    is_calm: bool,
}

impl During<'_> {
    fn ever(&self, is_so: impl Fn(&State) -> bool) -> bool {
        self.states.is_empty() || self.states.iter().any(|state| is_so(state))
    }
}

impl Requests {
    /// Judges the answers so far. Nothing has been wrong with the cluster since `calm`.
    pub(crate) fn check_answers(
        &mut self,
        judge: &mut Judge,
        (state, nodes): (&State, &Availability),
        calm: Option<Mono>,
    ) {
        // A server can answer before the checkers learn of the commit.
        let is_ready = |sent: &Sent| match &sent.answer {
            Some((at, Answer::Reply(Reply::View(view)))) => {
                *at < judge.at && view.state.applied() <= state.applied()
            }
            Some((at, _)) => *at < judge.at && state.cluster().is_some() && !sent.awaits_entry(),
            None => false,
        };
        for (op, sent) in self.sent.extract_if(.., |_, it| is_ready(it)).collect::<Vec<_>>() {
            let Some((_, Answer::Reply(reply))) = &sent.answer else { continue };
            let past = self.past.iter().take_while(|it| sent.at <= it.0 + APPLIED_WITHIN);
            let mut states: Vec<&State> = past.map(|it| &it.1).chain([state]).collect();
            let is_whole = states.len() <= PAST_MAX;
            states.retain(|it| is_whole && it.cluster().is_some());
            let during = During { states, nodes, is_calm: calm.is_some_and(|it| it < sent.at) };
            self.count.check(judge, self.is_right(&sent, reply, &during), || {
                format!("op-{} gets a wrong answer: {}", op.0, sent.describe())
            });
        }
    }

    /// The run is over: each result that a client has got is that of an entry.
    pub(crate) fn on_end(&mut self, judge: &mut Judge) {
        for (op, sent) in self.sent.iter().filter(|(_, it)| it.result().is_some()) {
            self.count.check(judge, !sent.awaits_entry(), || {
                format!("no entry has the result of op-{}: {}", op.0, sent.describe())
            });
        }
    }

    /// `answers` and `promptness`: the reply comes in time.
    fn is_right(&self, sent: &Sent, reply: &Reply, during: &During<'_>) -> bool {
        use RequestError::{Busy, DiskFull, HistoryUnavailable, NoLeader, NotServer, Stopping};
        let is_unavailable = matches!(reply, Reply::Failed(NotServer))
            || (!during.is_calm
                && matches!(
                    reply,
                    Reply::Failed(
                        NoLeader(_) | DiskFull(_) | Busy(_) | HistoryUnavailable(_) | Stopping
                    )
                ));
        let is_list = |job: &JobName, consistency, sees: &dyn Fn(&State) -> Option<bool>| {
            let ever = |is_so: &dyn Fn(&State) -> bool| {
                consistency == Consistency::Stale || during.ever(is_so)
            };
            if let Reply::Failed(RequestError::JobNotFound(name)) = reply {
                return name == job && ever(&|it| sees(it) != Some(true));
            }
            is_unavailable
                || (matches!(reply, Reply::Executions(_)) && ever(&|it| sees(it) != Some(false)))
        };
        match &sent.request {
            Request::Write(_) | Request::WriteBy(..) | Request::Transaction(..) => {
                sent.is_right_for_write(reply, during)
            }
            // `linearizability`: the jobs in it.
            Request::Read(consistency) => {
                let Reply::View(view) = reply else { return is_unavailable };
                let is_fresh = view.applied >= sent.floor && view.state.cluster().is_some();
                (is_fresh || *consistency == Consistency::Stale)
                    && self
                        .facts
                        .iter()
                        .all(|(since, it)| Some(*since) > view.applied || it.holds(&view.state))
            }
            // `lists of executions` and `history queries`: the records in it.
            Request::Executions { job, consistency, .. } => {
                is_list(job, *consistency, &|it| it.job(job).map(|_| true))
            }
            Request::ExecutionsAs(role, job, _, consistency) => {
                is_list(job, *consistency, &|it| Some(rank_for(role, &it.job(job)?.spec).is_some()))
            }
            // `reports`: what they say comes true. Neither needs a leader.
            Request::Members => matches!(reply, Reply::Members(_) | Reply::Failed(Stopping)),
            Request::Status => matches!(reply, Reply::Status(_) | Reply::Failed(Stopping)),
            // `promptness`: the operator gets the right bytes.
            Request::Output { .. } => {
                is_unavailable
                    || matches!(
                        reply,
                        Reply::Output(_) | Reply::Failed(RequestError::OutputUnavailable(_))
                    )
            }
            // `member requests`: their effects and refusals.
            Request::Leave => matches!(reply, Reply::Left | Reply::Failed(_)),
            Request::Remove { .. } => matches!(reply, Reply::Removed | Reply::Failed(_)),
            Request::HandOver { .. } => matches!(reply, Reply::HandsOver(_) | Reply::Failed(_)),
        }
    }
}

impl Sent {
    /// Returns the refusal in the answer, if the client was told the result of an entry.
    fn result(&self) -> Option<Option<Reject>> {
        let Some((_, Answer::Reply(Reply::Written(it)))) = &self.answer else { return None };
        Some(refusal_in(it)).filter(|it| *it != Some(Reject::Forgotten))
    }

    /// Returns the first entry with the result that the client was told.
    pub(super) fn answered_entry(&self) -> Option<LogIndex> {
        self.entries.iter().find(|it| Some(it.1) == self.result()).map(|it| it.0)
    }

    fn awaits_entry(&self) -> bool {
        match &self.answer {
            _ if self.writes.is_empty() => false,
            Some((_, Answer::Unheard)) => false,
            Some((_, Answer::Reply(Reply::Failed(error)))) if !error.is_unknown() => false,
            _ if self.result().is_some() => self.answered_entry().is_none(),
            _ => self.is_ambiguous || self.decisions().next().is_none(),
        }
    }

    /// Returns its entries, without those after which its server has to try again: the leader has
    /// chosen their revision.
    fn decisions(&self) -> impl Iterator<Item = Option<Reject>> {
        let names_revision = matches!(self.writes[..], [Write::Run(_)]);
        let all = self.entries.iter().map(|it| it.1);
        all.filter(move |it| names_revision || !matches!(it, Some(Reject::StaleRevision(_))))
    }

    fn is_right_for_write(&self, reply: &Reply, during: &During<'_>) -> bool {
        use RequestError::*;
        let is_once = self.is_ambiguous || self.decisions().count() <= 1;
        let Some(write) = self.writes.first() else { return true };
        let forbids_edits =
            |it: &State| it.pauses().of_cluster().is_some_and(|it| !it.allows_edits);
        let is_edit = matches!(write, Write::PutJob(_) | Write::ToggleJob(_));
        let Reply::Failed(error) = reply else {
            let is_barred = (is_edit && !during.ever(|it| !forbids_edits(it)))
                || (during.is_calm && self.forgets_member(write, during));
            return is_once && !is_barred && matches!(reply, Reply::Written(_));
        };
        let has_cause = match error {
            Unknown | UnknownDiskFull(_) | SavedInPart(..) => return is_once,
            // `service` and `promptness`: not while a quorum is well.
            NoLeader(_) | DiskFull(_) | Busy(_) | LogFull | NotServer => true,
            HistoryUnavailable(_) | Stopping => !during.is_calm,
            Paused => (is_edit || matches!(write, Write::Batch(_))) && during.ever(forbids_edits),
            NotAllowed(_) | JobNotFound(_) => during.ever(|state| {
                let now = state.last_stamp();
                is_allowed(&Promise::of(write, None, state, now), self.by.as_deref(), state, now)
                    != Some(true)
            }),
            Invalid(_) if let Write::Node(name, NodeChange::Forget) = write => {
                during.ever(|state| {
                    let node = state.known_node(name).map(|it| it.profile.id);
                    let node = node.filter(|it| during.nodes.is_surely_gone(self.at, *it));
                    node.and_then(|it| during.nodes.profile_of(it)).is_none_or(|it| it.is_server)
                        || during.nodes.up().any(|(_, it)| it.name == *name)
                })
            }
            Invalid(_) => during.ever(|state| {
                let lacks_node = write.runs().and_then(|job| state.job(job)).is_some_and(|job| {
                    let mut nodes =
                        state.known_nodes().filter(|it| suits(state, during.nodes, it, &job.spec));
                    !(during.is_calm
                        && nodes.any(|it| during.nodes.is_surely_there(self.at, it.profile.id)))
                });
                lacks_node
                    || state.level() < Level::KNOWN
                    || Promise::of(write, None, state, state.last_stamp()).may_be_invalid
            }),
            ServerNeeded(_) | ServerNotFound(_) | ServerAlive(_) | NotHandedOver(_)
            | OutputUnavailable(_) => false,
        };
        has_cause && (self.is_ambiguous || self.decisions().all(|it| it.is_some()))
    }

    /// Returns whether a write forgets a node that answers.
    fn forgets_member(&self, write: &Write, during: &During<'_>) -> bool {
        let Write::Node(name, NodeChange::Forget) = write else { return false };
        during.nodes.surely_there(self.at).any(|(_, node)| node.name == *name)
    }

    fn describe(&self) -> String {
        let Self { request, at, floor, entries, .. } = self;
        let answer = match &self.answer {
            Some((_, Answer::Reply(Reply::View(view)))) => {
                format!("the state at {:?}", view.applied)
            }
            other => format!("{other:?}"),
        };
        let request = format!("{request:?}");
        format!("{request:.400}, sent at {at} after {floor:?}, has {entries:?}, gets {answer:.400}")
    }
}
