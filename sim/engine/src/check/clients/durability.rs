//! The checker `durability`: an acknowledged write is in the committed log once, and a rejected one
//! is not.
//!
//! A put is recognised by the id in the `displayname` of its job. Other writes have no id, so they
//! are counted: the log must have at least the acknowledged ones, and at most these and those of
//! unknown outcome. Other checkers compare the states of servers
//! ([`equal_states`](crate::check::raft::equal_states)) and the answers to reads
//! ([`linearizability`](super::linearizability)) with the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cronclave_core::id::{CommandId, JobName, LogIndex};
use cronclave_core::node::request::{Reply, Request, RequestError, Write};
use cronclave_core::state::State;
use cronclave_core::state::command_result::{Applied, Reject};

use super::linearizability::token;
use crate::check::model::state::Model;
use crate::check::model::steps::{Step, WriteKind, WriteResult};
use crate::check::observations::{Answer, OpId};
use crate::check::violations::{Count, Judge, Verdict, say};

#[derive(Debug)]
pub(crate) struct Durability {
    count: Count,
    writes: BTreeMap<OpId, Asked>,
    /// The entry of each put, and the id of the write in it.
    tokens: BTreeMap<OpId, (LogIndex, Option<CommandId>)>,
    tallies: BTreeMap<(JobName, WriteKind), Tally>,
    /// The jobs that each entry changed. A change of the cluster's time zone affects many jobs.
    defined: BTreeSet<(LogIndex, JobName)>,
    /// Answers that name an entry which is not applied yet.
    waiting: VecDeque<(OpId, JobName, LogIndex)>,
    /// All puts.
    puts: BTreeSet<OpId>,
    /// The runs whose clients have planned them for a revision of the job.
    planned: BTreeSet<OpId>,
    /// The last entry that an acknowledgement names.
    acknowledged: Option<LogIndex>,
}

#[derive(Debug)]
struct Asked {
    kind: WriteKind,
    job: JobName,
    known: Known,
}

/// What the client knows about its write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Known {
    Acknowledged,
    Refused,
    Unknown,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    acknowledged: usize,
    unknown: usize,
    done: usize,
}

impl Durability {
    pub(crate) fn new() -> Self {
        Self {
            count: Count::new("durability"),
            writes: BTreeMap::new(),
            tokens: BTreeMap::new(),
            tallies: BTreeMap::new(),
            defined: BTreeSet::new(),
            waiting: VecDeque::new(),
            puts: BTreeSet::new(),
            planned: BTreeSet::new(),
            acknowledged: None,
        }
    }

    pub(crate) fn on_asked(&mut self, op: OpId, request: &Request) {
        let (Request::Write(write) | Request::WriteBy(_, write)) = request else { return };
        self.planned
            .extend(matches!(write, Write::RunAs(_, it) if it.rest.is_some()).then_some(op));
        let (kind, job) = match write {
            Write::PutJob(spec) => (WriteKind::Put, &spec.name),
            Write::DeleteJob(name) => (WriteKind::Delete, name),
            Write::ToggleJob(name) => (WriteKind::Toggle, name),
            Write::RunJob(name)
            | Write::RunAs(name, _)
            | Write::ForceJob(name)
            | Write::RunWith { name, .. } => (WriteKind::Run, name),
            Write::DeleteTree(name) => (WriteKind::Delete, name),
            Write::SetTimezone(_)
            | Write::Cancel { .. }
            | Write::Rule(_)
            | Write::ForgetRuns(_)
            | Write::Count(..)
            | Write::Batch(_)
            | Write::Part(_)
            | Write::Run(_)
            | Write::Node(..)
            | Write::Acknowledge(_)
            | Write::Trust(_)
            | Write::BackupSaved
            | Write::ZoneRules(_)
            | Write::Access(_) => return,
        };
        let (job, known) = (job.clone(), Known::Unknown);
        if kind == WriteKind::Put {
            self.puts.insert(op);
        }
        self.writes.insert(op, Asked { kind, job, known });
    }

    /// A client got an answer. `upto` is the last applied entry.
    pub(crate) fn on_answered(
        &mut self,
        judge: &mut Judge,
        op: OpId,
        answer: &Answer,
        upto: Option<LogIndex>,
    ) {
        let known = match answer {
            Answer::Reply(Reply::Written(applied)) => known_by(applied),
            Answer::Reply(Reply::Failed(
                RequestError::Unknown | RequestError::UnknownDiskFull(_),
            ))
            | Answer::Lost
            | Answer::Silence => Known::Unknown,
            // Each of these errors promises that the state is unchanged.
            Answer::Reply(Reply::Failed(_)) | Answer::Unheard => Known::Refused,
            Answer::Reply(
                Reply::View(_)
                | Reply::Executions(_)
                | Reply::Members(_)
                | Reply::Status(_)
                | Reply::Left
                | Reply::Removed
                | Reply::HandsOver(_)
                | Reply::Output(_),
            ) => return,
        };
        let Some(asked) = self.writes.get_mut(&op) else { return };
        asked.known = known;
        if let (Known::Refused, Some((index, _))) = (known, self.tokens.get(&op)) {
            self.count.check(judge, false, || refused_is_there(op, *index));
        }
        if let Answer::Reply(Reply::Written(applied)) = answer {
            let wrong = wrong_in(op, applied).filter(|_| !self.planned.contains(&op));
            self.count.check(judge, wrong.is_none(), || format!("write {} {}", op.0, say(wrong)));
        }
        if let Answer::Reply(Reply::Written(applied)) = answer
            && let Applied::Put { job, .. } | Applied::Toggled(job) = &**applied
        {
            let (name, index) = (job.spec.name.clone(), LogIndex(job.revision.0));
            self.acknowledged = self.acknowledged.max(Some(index));
            if Some(index) <= upto {
                self.name(judge, op, &name, index);
            } else {
                self.waiting.push_back((op, name, index));
            }
        }
    }

    /// An answer names the entry at `index` as the last change of this job.
    fn name(&mut self, judge: &mut Judge, op: OpId, job: &JobName, index: LogIndex) {
        let is_so = self.defined.contains(&(index, job.clone()));
        self.count.check(judge, is_so, || {
            format!("write {} was told that entry {index} changed {job}, which is not so", op.0)
        });
    }

    /// A log entry was applied to the reference model.
    pub(crate) fn on_steps(&mut self, judge: &mut Judge, index: LogIndex, steps: &[Step]) {
        for step in steps {
            match step {
                Step::Defined { job, .. } => {
                    self.defined.insert((index, job.clone()));
                }
                Step::Write {
                    kind: WriteKind::Put,
                    displayname,
                    id,
                    fate: WriteResult::Done,
                    ..
                } => {
                    if let Some(op) = token(displayname) {
                        self.on_put(judge, index, op, *id);
                    }
                }
                Step::Write { kind, job, fate: WriteResult::Done, .. } => {
                    self.tallies.entry((job.clone(), *kind)).or_default().done += 1;
                }
                Step::Write { .. }
                | Step::Timed { .. }
                | Step::Stopped { .. }
                | Step::Moved { .. }
                | Step::Instant { .. }
                | Step::Decided(_)
                | Step::Waits { .. }
                | Step::RuleEffect(_)
                | Step::Opened(_)
                | Step::Closed { .. } => {}
            }
        }
    }

    fn on_put(&mut self, judge: &mut Judge, index: LogIndex, op: OpId, id: Option<CommandId>) {
        let first = *self.tokens.entry(op).or_insert((index, id));
        self.count.check(judge, first.0 == index, || {
            format!(
                "write {} was carried out by entry {} and again by entry {index}",
                op.0, first.0
            )
        });
        let known = self.writes.get(&op).map(|asked| asked.known);
        self.count.check(judge, known != Some(Known::Refused), || refused_is_there(op, index));
    }

    /// Everything up to and including `upto` is applied.
    pub(crate) fn on_replayed(&mut self, judge: &mut Judge, upto: LogIndex) {
        while let Some((op, job, index)) = self.waiting.pop_front_if(|it| it.2 <= upto) {
            self.name(judge, op, &job, index);
        }
    }

    /// The run is over.
    pub(crate) fn on_end(
        &mut self,
        judge: &mut Judge,
        model: &Model,
        states: &BTreeMap<usize, State>,
    ) {
        for (op, job, index) in std::mem::take(&mut self.waiting) {
            self.name(judge, op, &job, index);
        }
        let mut tallies = std::mem::take(&mut self.tallies);
        for (op, Asked { kind, job, known }) in std::mem::take(&mut self.writes) {
            if kind == WriteKind::Put {
                let lost = known == Known::Acknowledged && !self.tokens.contains_key(&op);
                self.count.check(judge, !lost, || {
                    format!("write {} of {job} was acknowledged, but is lost", op.0)
                });
                continue;
            }
            let tally = tallies.entry((job, kind)).or_default();
            match known {
                Known::Acknowledged => tally.acknowledged += 1,
                Known::Unknown => tally.unknown += 1,
                Known::Refused => {}
            }
        }
        for ((job, kind), tally) in tallies {
            let Tally { acknowledged, unknown, done } = tally;
            let fits = acknowledged <= done && done <= acknowledged + unknown;
            self.count.check(judge, fits, || format!("{kind:?} of {job}: {tally:?}"));
        }
        for (host, state) in states {
            let behind = self.acknowledged.filter(|index| Some(*index) > state.applied());
            self.count.check(judge, behind.is_none(), || {
                format!("n{} does not have the acknowledged entry {}", host + 1, say(behind))
            });
        }
        for (name, job) in &model.jobs {
            let gone = states.iter().find(|(_, state)| state.job(name).is_none());
            self.count.check(judge, gone.is_none(), || {
                let host = say(gone.map(|(host, _)| host + 1));
                format!("the job {name} of entry {} is missing on n{host}", job.revision)
            });
        }
    }

    /// Returns whether a put is in the log; `None` if the write was not a put.
    pub(crate) fn is_in_log(&self, op: OpId) -> Option<bool> {
        self.puts.contains(&op).then(|| self.tokens.contains_key(&op))
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns what is wrong with the answer to a write, whatever the log contains.
fn wrong_in(op: OpId, applied: &Applied) -> Option<&'static str> {
    if let Applied::Put { job, .. } = applied {
        let is_foreign = token(&job.spec.displayname).is_some_and(|shown| shown != op);
        return is_foreign.then_some("was answered with the job of another write");
    }
    let is_old = |run: &Result<_, Reject>| matches!(run, Err(Reject::StaleRevision(_)));
    let is_stale = matches!(applied, Applied::Rejected(Reject::StaleRevision(_)))
        || matches!(applied, Applied::Claimed(runs) if runs.iter().any(is_old));
    is_stale.then_some("was rejected for an old revision, although it named none")
}

fn refused_is_there(op: OpId, index: LogIndex) -> String {
    format!("write {} was rejected, but is in the log as entry {index}", op.0)
}

/// Returns what the result of a write tells the client.
fn known_by(applied: &Applied) -> Known {
    match applied {
        Applied::Put { .. }
        | Applied::Deleted(_)
        | Applied::Toggled(_)
        | Applied::Repeated
        | Applied::SettingsChanged
        | Applied::ClockSet { .. }
        | Applied::Founded(_)
        | Applied::Admitted
        | Applied::Saved(_)
        | Applied::Staged
        | Applied::Started
        | Applied::Cancelled
        | Applied::Placed
        | Applied::Marked(_)
        | Applied::Finished { .. } => Known::Acknowledged,
        Applied::Claimed(claims) if claims.iter().any(Result::is_ok) => Known::Acknowledged,
        Applied::Claimed(_) => Known::Refused,
        // It may have been carried out before. Nobody remembers that.
        Applied::Rejected(Reject::Forgotten) => Known::Unknown,
        Applied::Rejected(_) => Known::Refused,
    }
}
