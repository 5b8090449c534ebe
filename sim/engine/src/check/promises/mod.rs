//! The checker `requests`: each request keeps the promise that the manual makes for it.
//!
//! A write takes effect at one entry of the log. There it is refused for a cause, or has its
//! effect, and its client gets that answer. Without an entry it has no effect.
//!
//! | module | contents |
//! |---|---|
//! | here | finds the entry of each write, and judges it |
//! | `answers` | the promise of each request: which answers it may get |
//! | `writes` | the promise of each write: its effect, and the causes for a refusal |
//! | `facts` | for how long an effect lasts |
//! | `runs` | the checker `runs`: what holds for runs whatever clients request |
//! | `verdicts`, `periods` | the checker `verdicts`: what holds for each scheduled time |

mod answers;
mod facts;
mod periods;
pub(crate) mod runs;
pub(crate) mod verdicts;
mod writes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;
use std::sync::Arc;

use cronclave_core::history::audit_entry::Author;
use cronclave_core::history::change::Change;
use cronclave_core::id::{CommandId, LogIndex, NodeId};
use cronclave_core::jobs::access::Rank;
use cronclave_core::jobs::definitions::{Edit, Item};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::jobs::teams::Team;
use cronclave_core::node::request::{Request, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::{Command, Stamped};
use cronclave_core::state::command_result::{Applied, Reject};
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};

use self::facts::Fact;
use self::writes::Promise;
use super::applied_entry::AppliedEntry;
use super::clients::linearizability::token;
use super::model::actual::Actual;
use super::nodes::availability::Availability;
use super::observations::{Answer, OpId};
use super::runs::targets::Wants;

use super::violations::{Count, Judge, Verdict, say};
use crate::check::exemptions::Exemption;
use crate::check::terms::{
    has_room, is_for as is_node_for, owner, owns, rank_for, refuses, role_of, was_expelled,
};

/// The number of the newest facts that are followed, and of past states that can explain a refusal.
const FACTS_MAX: usize = 32;
const PAST_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Requests {
    count: Count,
    /// The requests that are not judged yet, and the writes that may still take effect.
    sent: BTreeMap<OpId, Sent>,
    /// The writes in the log. One that a server has sent again can have several entries.
    logged: BTreeSet<CommandId>,
    /// The last entry of an acknowledged write.
    acknowledged: Option<LogIndex>,
    facts: VecDeque<(LogIndex, Fact)>,
    /// The states before the last changes of jobs, settings and nodes, each with its end.
    past: VecDeque<(Mono, State)>,
}

#[derive(Debug)]
struct Sent {
    request: Request,
    /// Its writes. All parts of a transaction are one batch.
    writes: Vec<Write>,
    by: Option<Arc<Author>>,
    via: Option<NodeId>,
    at: Mono,
    /// The last entry of a write that was acknowledged before.
    floor: Option<LogIndex>,
    /// Its entries with their refusals, and whether one of them can belong to an equal request.
    entries: Vec<(LogIndex, Option<Reject>)>,
    is_ambiguous: bool,
    answer: Option<(Mono, Answer)>,
}

impl Requests {
    pub(crate) fn new() -> Self {
        let (sent, logged, acknowledged, facts, past) = Default::default();
        Self { count: Count::new("requests"), sent, logged, acknowledged, facts, past }
    }

    pub(crate) fn on_asked(&mut self, at: Mono, op: OpId, via: Option<NodeId>, request: &Request) {
        let (by, writes) = writes_of(request);
        let (request, floor, is_ambiguous) = (request.clone(), self.acknowledged, writes.len() > 1);
        let (entries, answer) = Default::default();
        self.sent.insert(
            op,
            Sent { request, writes, by, via, at, floor, entries, is_ambiguous, answer },
        );
    }

    pub(crate) fn on_answered(&mut self, at: Mono, op: OpId, answer: &Answer) {
        let Some(sent) = self.sent.get_mut(&op) else { return };
        sent.answer = Some((at, answer.clone()));
        self.acknowledged = self.acknowledged.max(sent.answered_entry());
    }

    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (actual, after): (&Actual, &AppliedEntry<'_>),
        entry: &Stamped,
    ) {
        let (before, command) = (&actual.before, &entry.command);
        let is_setting =
            matches!(command, Command::Rule(_) | Command::Nodes(_) | Command::Raise { .. });
        if entry.id.is_some() || is_setting || before.job_count() != after.state.job_count() {
            self.past.truncate(PAST_MAX - 1);
            self.past.push_front((judge.at, before.clone()));
        }
        let new = match (entry.id, &actual.answer) {
            (Some(id), Some(answer)) if self.logged.insert(id) => {
                self.on_write(judge, (before, after), (entry, answer))
            }
            _ => Vec::new(),
        };
        self.facts.retain_mut(|(since, fact)| {
            fact.follow_rename((before, after.state), command);
            let holds = fact.holds(after.state);
            let is_replaced = new.iter().any(|it| it.replaces(fact));
            self.count.check(
                judge,
                holds || is_replaced || fact.may_end((before, after), command),
                || {
                    format!(
                        "entry {} takes back what entry {since} has promised: {fact:?}",
                        after.index
                    )
                },
            );
            // The end of a note may have moved with the clock.
            let is_moved = matches!(fact, Fact::Note(_, _, Some(_)))
                && after.state.last_stamp() < before.last_stamp();
            holds && !is_replaced && !is_moved
        });
        new.into_iter().for_each(|fact| self.facts.push_front((after.index, fact)));
        self.facts.truncate(FACTS_MAX);
    }

    /// Judges the first entry of a write, and returns what stays true after it.
    fn on_write(
        &mut self,
        judge: &mut Judge,
        (before, after): (&State, &AppliedEntry<'_>),
        (entry, answer): (&Stamped, &Applied),
    ) -> Vec<Fact> {
        let (index, command) = (after.index, &entry.command);
        let refusal = refusal_in(answer);
        if *answer == Applied::Staged || refusal == Some(Reject::Forgotten) {
            return Vec::new();
        }
        let op = entry.by.as_ref().and_then(|by| token(&by.from).or(token(&by.name)));
        let sent = self.sent.range_mut(op.unwrap_or(OpId(0))..=op.unwrap_or(OpId(u64::MAX)));
        let sent = sent.map(|it| it.1).filter(|it| it.via == entry.id.map(|id| id.node));
        let mut sent: Vec<_> =
            sent.filter(|it| it.writes.iter().any(|it| is_for(it, command))).collect();
        // A change that has failed may still have a part in the log, which saves nothing.
        if sent.is_empty() && matches!(command, Command::Transaction(part) if !part.is_last) {
            return Vec::new();
        }
        let is_ambiguous = sent.len() > 1;
        for sent in &mut sent {
            sent.entries.push((index, refusal));
            sent.is_ambiguous |= is_ambiguous;
            self.acknowledged = self.acknowledged.max(sent.answered_entry());
        }
        let mut kept = Err("no request is open for it".to_owned());
        for write in sent.iter().flat_map(|it| &it.writes).filter(|it| is_for(it, command)) {
            kept = kept
                .or_else(|_| judge_write((write, entry.by.as_deref()), (before, after), answer));
        }
        // Below level 10, each edit of a change is judged by itself.
        let is_old = before.level() < Level(10);
        let is_own_conflict =
            is_old && refusal == Some(Reject::Changed) && edits_unshared_child(before, command);
        self.count.check(
            judge,
            kept.is_ok() || Exemption::OlderLevel.allows(is_own_conflict),
            || format!("entry {index} breaks a promise: {}", say(kept.as_ref().err())),
        );
        if let (Some(Reject::QuotaOfJobs(_)), Command::Transaction(_)) = (refusal, command) {
            let edits = || before.edits_of(command).map(|it| &it.0);
            let is_over = |team: &Team| {
                let own =
                    |it: &Item| i64::from(it.job().is_some_and(|it| owns(team, it.name.as_str())));
                let more: i64 = edits().map(|it| own(&it.after) - own(&it.before)).sum();
                more > 0 && !has_room(before, team, more)
            };
            self.count.check(
                judge,
                before.teams().iter().any(|it| is_over(it.1))
                    || Exemption::OlderLevel.allows(is_old),
                || format!("a quota refuses entry {index}, after which no team would exceed it"),
            );
        }
        kept.unwrap_or_default()
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns what stays true after a write, or how its entry breaks its promise.
fn judge_write(
    (write, by): (&Write, Option<&Author>),
    (before, after): (&State, &AppliedEntry<'_>),
    answer: &Applied,
) -> Result<Vec<Fact>, String> {
    let now = after.state.last_stamp();
    let role = by.and_then(|by| role_of(before.access(), by, now));
    let promise = Promise::of(write, role, before, now);
    let is_allowed = is_allowed(&promise, by, before, now);
    if let Some(refusal) = refusal_in(answer) {
        let has_cause =
            promise.refusals.iter().any(|it| discriminant(&it.0) == discriminant(&refusal))
                || (matches!(refusal, Reject::Denied(_)) && is_allowed != Some(true));
        return has_cause.then(Vec::new).ok_or_else(|| format!("{refusal:?} has no cause"));
    }
    if is_allowed == Some(false) {
        Err(format!("{by:?} may not do that"))
    } else if let Some((refusal, _)) = promise.refusals.iter().find(|it| it.1) {
        Err(format!("it has to be refused with {refusal:?}"))
    } else if let Some((text, _)) = promise.effects.iter().find(|it| !it.1(after, answer)) {
        Err(format!("it is not true that {text}"))
    } else if let Some(fact) = promise.facts.iter().find(|it| !it.holds(after.state)) {
        Err(format!("it does not lead to {fact:?}"))
    } else {
        Ok(promise.facts)
    }
}

/// Returns whether a client may make a write; `None` if that depends on more than rank and job.
fn is_allowed(
    promise: &Promise<'_>,
    by: Option<&Author>,
    state: &State,
    now: Wall,
) -> Option<bool> {
    let Some(by) = by.filter(|it| it.credential.is_some()) else { return Some(true) };
    if state.level() < Level::TRANSACTIONS {
        return None;
    }
    let Some(role) = role_of(state.access(), by, now) else { return Some(false) };
    let rank = promise.job.map_or(Some(role.rank), |job| rank_for(&role, &job.spec));
    let rank = promise.jobs.iter().map(|job| rank_for(&role, &job.spec)).fold(rank, Ord::min);
    // The checker `teams` knows who has set a pause.
    let may_be_locked =
        role.is_of_teams() && promise.pause.is_some_and(|it| state.pauses().get(it).is_some());
    let is_enough = (role.rank == Rank::Admin && !role.is_narrow())
        || (promise.rank == Rank::Editor && !role.is_narrow())
        || (promise.rank == Rank::Operator && promise.job.is_some() && !may_be_locked);
    if rank < Some(promise.rank) { Some(false) } else { is_enough.then_some(true) }
}

/// Returns whether a change stops sharing a job with a team, and then edits a child in that team.
fn edits_unshared_child(state: &State, command: &Command) -> bool {
    let mut unshared = BTreeSet::new();
    state.edits_of(command).any(|(edit, _)| {
        let Some((old, new)) = edit.before.job().zip(edit.after.job()) else { return false };
        let teams =
            old.rules().shared_with.iter().filter(|it| !new.rules().shared_with.contains(it));
        unshared.extend(teams.map(|team| (&old.name, Some(team.as_str()))));
        let team = owner(state.teams(), old.name.as_str());
        old.rules().parents.iter().any(|parent| unshared.contains(&(parent, team)))
    })
}

fn refusal_in(answer: &Applied) -> Option<Reject> {
    if let Applied::Claimed(claims) = answer {
        return claims.first()?.err();
    }
    if let Applied::Rejected(reject) = answer { Some(*reject) } else { None }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`answers` has an arm for each request")]
fn writes_of(request: &Request) -> (Option<Arc<Author>>, Vec<Write>) {
    match request {
        Request::Write(write) => (None, vec![write.clone()]),
        Request::WriteBy(by, write) => (Some(Arc::clone(by)), vec![write.clone()]),
        Request::Transaction(by, all) => {
            let parts = all
                .writes()
                .flat_map(|it| if let Write::Part(it) = it { &it.edits[..] } else { &[] });
            match parts.cloned().collect::<Vec<Edit>>() {
                edits if edits.is_empty() => (by.clone(), all.writes().cloned().collect()),
                edits => (by.clone(), vec![Write::Batch(Arc::new(edits))]),
            }
        }
        _ => (None, Vec::new()),
    }
}

/// Returns whether a leader can have made `command` of `write`.
fn is_for(write: &Write, command: &Command) -> bool {
    match (write, command) {
        (Write::PutJob(a), Command::PutJob { spec: b, .. }) => {
            a.name == b.name && a.displayname == b.displayname
        }
        (Write::DeleteJob(job), Command::DeleteJob { name })
        | (Write::DeleteTree(job), Command::DeleteTree { name })
        | (Write::ToggleJob(job), Command::ToggleJob { name, .. })
        | (Write::ForgetRuns(job), Command::ForgetRuns { name })
        | (Write::Count(job, _), Command::Count { name, .. }) => job == name,
        (_, Command::Claim(claims)) => write.runs() == claims.first().map(|it| &it.job),
        (Write::Cancel { execution: a, .. }, Command::Cancel { execution: b, .. }) => a == b,
        (Write::SetTimezone(zone), Command::Settings { timezone }) => zone == timezone,
        (Write::Rule(a), Command::Rule(b)) => a == b,
        (Write::Access(a), Command::Access(b)) => a == b,
        (Write::Trust(a), Command::Trust(b)) => a == b,
        (Write::Run(a), Command::Run(b)) => a == b,
        (Write::Node(a, of_a), Command::Node(b, of_b)) => (a, of_a) == (b, of_b),
        (Write::Acknowledge(a), Command::Acknowledge(b)) => a == b,
        (Write::ZoneRules(_), Command::ZoneRules { .. })
        | (Write::BackupSaved, Command::BackupSaved)
        | (Write::Batch(_) | Write::Part(_), Command::Batch(_) | Command::Transaction(_)) => true,
        _ => false,
    }
}

/// Returns the executions that an entry has ended or corrected.
fn ended<'a>(entry: &AppliedEntry<'a>) -> impl Iterator<Item = &'a Arc<Execution>> {
    entry
        .changes
        .iter()
        .filter_map(|it| if let Change::Put(execution) = it { Some(execution) } else { None })
}

/// Returns whether a job is meant to run on a node: by its tags, team and slots, and no drain.
pub(super) fn suits(state: &State, nodes: &Availability, node: &KnownNode, spec: &JobSpec) -> bool {
    let it = &node.profile;
    Wants::of(spec).zip(nodes.profile_of(it.id)).is_some_and(|(wants, node)| wants.fits(node))
        && !(it.has_left || node.drain.is_some() || was_expelled(state, &it.name))
        && it.runs_jobs
        && !super::terms::may_lack_lease(state, node, spec)
        && !refuses(state.teams(), node, &spec.name)
        && is_node_for(state.teams(), it.name.as_str(), &spec.name)
        && it.max_runs.is_none_or(|max| spec.slots() <= max)
}
