//! Linearizability. The committed log is the total order of all changes, so no search is needed.
//!
//! - The position of a read is the last entry that its state includes. It must not be before
//!   anything that a client knew when the read was sent, and the read must show the state of the
//!   log at this position.
//! - The position of a write is its entry. It must be after everything that a client knew when the
//!   write was sent. No answer may show a write that nobody has sent.
//!
//! A write of unknown outcome may be in the log or not.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cronclave_core::id::{JobName, LogIndex, Revision};
use cronclave_core::node::request::{Consistency, Reply, Request, View};
use cronclave_core::state::State;
use cronclave_core::state::command_result::Applied;

use crate::check::model::steps::{Step, WriteKind, WriteResult};
use crate::check::observations::{Answer, OpId};
use crate::check::violations::{Count, Judge, Verdict, say};

/// In each read, this many of the last changed jobs are compared.
const LATELY: usize = 16;

#[derive(Debug)]
pub(crate) struct Linearizability {
    count: Count,
    asked: BTreeMap<OpId, Asked>,
    /// For writes that are not in the log yet: the last entry that clients knew when they were
    /// sent.
    floors: BTreeMap<OpId, Option<LogIndex>>,
    /// The last entry that any client knows.
    acknowledged: Option<LogIndex>,
    /// All changes of job definitions.
    changes: Vec<Change>,
    /// Reads of states that are not known to be committed.
    waiting: VecDeque<(OpId, LogIndex, State)>,
    jobs: BTreeSet<JobName>,
}

#[derive(Debug)]
struct Asked {
    floor: Option<LogIndex>,
    is_fresh_read: bool,
}

#[derive(Debug)]
struct Change {
    index: LogIndex,
    job: JobName,
    revision: Option<Revision>,
    /// Number of jobs from then on.
    jobs: usize,
}

/// Reads the id of a put from the `displayname` of its job.
pub(crate) fn token(displayname: &str) -> Option<OpId> {
    displayname.strip_prefix("op-")?.parse().ok().map(OpId)
}

impl Linearizability {
    pub(crate) fn new() -> Self {
        Self {
            count: Count::new("linearizability"),
            asked: BTreeMap::new(),
            floors: BTreeMap::new(),
            acknowledged: None,
            changes: Vec::new(),
            waiting: VecDeque::new(),
            jobs: BTreeSet::new(),
        }
    }

    pub(crate) fn on_asked(&mut self, op: OpId, request: &Request) {
        let is_fresh_read = matches!(request, Request::Read(Consistency::Linearizable));
        if matches!(request, Request::Write(_) | Request::WriteBy(..)) {
            self.floors.insert(op, self.acknowledged);
        }
        self.asked.insert(op, Asked { floor: self.acknowledged, is_fresh_read });
    }

    /// Returns the last entry that any client knows.
    pub(crate) fn acknowledged(&self) -> Option<LogIndex> {
        self.acknowledged
    }

    /// A client got an answer. `upto` is the last applied entry.
    pub(crate) fn on_answered(
        &mut self,
        judge: &mut Judge,
        op: OpId,
        answer: &Answer,
        upto: Option<LogIndex>,
    ) {
        let Some(asked) = self.asked.remove(&op) else { return };
        match answer {
            Answer::Reply(Reply::View(view)) => self.on_view(judge, op, &asked, view, upto),
            Answer::Reply(Reply::Written(applied)) => {
                let position = position_of(applied);
                self.acknowledged = self.acknowledged.max(position);
            }
            Answer::Reply(
                Reply::Executions(_)
                | Reply::Members(_)
                | Reply::Status(_)
                | Reply::Left
                | Reply::Removed
                | Reply::HandsOver(_)
                | Reply::Output(_)
                | Reply::Failed(_),
            )
            | Answer::Unheard
            | Answer::Lost
            | Answer::Silence => {}
        }
    }

    fn on_view(
        &mut self,
        judge: &mut Judge,
        op: OpId,
        asked: &Asked,
        view: &View,
        upto: Option<LogIndex>,
    ) {
        if asked.is_fresh_read {
            self.count.check(judge, view.applied >= asked.floor, || {
                format!(
                    "read {} shows the state at {}, but {} was known when it was sent",
                    op.0,
                    say(view.applied),
                    say(asked.floor)
                )
            });
            self.acknowledged = self.acknowledged.max(view.applied);
        }
        let applied = view.state.applied();
        self.count.check(judge, applied <= view.applied, || {
            let (said, applied) = (say(view.applied), say(applied));
            format!("read {} names entry {said}, but its state includes {applied}", op.0)
        });
        let Some(at) = view.applied else { return };
        if Some(at) <= upto {
            self.compare(judge, op, at, &view.state);
        } else {
            self.waiting.push_back((op, at, view.state.clone()));
        }
    }

    /// Compares the answer to a read with the log at its position.
    fn compare(&mut self, judge: &mut Judge, op: OpId, at: LogIndex, state: &State) {
        // The log gives a job its revision at once, which a pass brings to it later.
        let state = &state.after_pass();
        let before = self.changes.partition_point(|change| change.index <= at);
        let changes = &self.changes[..before];
        let jobs = changes.last().map_or(0, |change| change.jobs);
        let shown = state.job_count();
        self.count.check(judge, shown == jobs, || {
            format!("read {} shows {shown} jobs at entry {at}, but there are {jobs}", op.0)
        });
        let mut looked: Vec<&JobName> = Vec::with_capacity(LATELY);
        for Change { job, revision, .. } in changes.iter().rev().take(LATELY) {
            if looked.contains(&job) {
                continue;
            }
            looked.push(job);
            let shown = state.job(job).map(|job| job.revision);
            self.count.check(judge, shown == *revision, || {
                let (op, shown, revision) = (op.0, say(shown), say(*revision));
                format!("read {op} shows revision {shown} of {job} at entry {at}, not {revision}")
            });
        }
    }

    /// A log entry was applied to the reference model.
    pub(crate) fn on_steps(&mut self, judge: &mut Judge, index: LogIndex, steps: &[Step]) {
        for step in steps {
            match step {
                Step::Defined { job, revision } => self.on_defined(index, job, *revision),
                Step::Write {
                    kind: WriteKind::Put, displayname, fate: WriteResult::Done, ..
                } => {
                    if let Some(op) = token(displayname) {
                        self.on_write(judge, index, op);
                    }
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

    fn on_defined(&mut self, index: LogIndex, job: &JobName, revision: Option<Revision>) {
        match revision {
            Some(_) => self.jobs.insert(job.clone()),
            None => self.jobs.remove(job),
        };
        let jobs = self.jobs.len();
        self.changes.push(Change { index, job: job.clone(), revision, jobs });
    }

    fn on_write(&mut self, judge: &mut Judge, index: LogIndex, op: OpId) {
        let floor = self.floors.remove(&op);
        self.count.check(judge, floor.is_some(), || {
            format!("entry {index} is write {}, which no client has sent", op.0)
        });
        let floor = floor.flatten();
        self.count.check(judge, Some(index) > floor, || {
            format!(
                "write {} is entry {index}, but {} was known when it was sent",
                op.0,
                say(floor)
            )
        });
    }

    /// Everything up to and including `upto` is applied.
    pub(crate) fn on_replayed(&mut self, judge: &mut Judge, upto: LogIndex) {
        while let Some((op, at, state)) = self.waiting.pop_front_if(|(_, at, _)| *at <= upto) {
            self.compare(judge, op, at, &state);
        }
    }

    /// The run is over. Reads of states that were never committed are violations.
    pub(crate) fn on_end(&mut self, judge: &mut Judge) {
        for (op, at, _) in std::mem::take(&mut self.waiting) {
            self.count.check(judge, false, || {
                format!("read {} shows the state at {at}, which was never committed", op.0)
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns an entry that must be in the log because of this result. If the write was carried out
/// before, the entry is not before that.
fn position_of(applied: &Applied) -> Option<LogIndex> {
    match applied {
        Applied::Put { job, .. } | Applied::Toggled(job) => Some(LogIndex(job.revision.0)),
        // The deletion comes after the last change of the job.
        Applied::Deleted(job) => Some(LogIndex(job.revision.0 + 1)),
        Applied::Claimed(claims) => claims.iter().flatten().map(|rows| rows.first.claim).max(),
        Applied::Founded(_)
        | Applied::Admitted
        | Applied::Saved(_)
        | Applied::Staged
        | Applied::SettingsChanged
        | Applied::ClockSet { .. }
        | Applied::Started
        | Applied::Finished { .. }
        | Applied::Cancelled
        | Applied::Placed
        | Applied::Marked(_)
        | Applied::Rejected(_)
        | Applied::Repeated => None,
    }
}
