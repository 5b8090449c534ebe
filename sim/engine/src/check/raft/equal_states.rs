//! State machine safety (Raft thesis, figure 3.2): after the same entry, all servers have equal
//! states and equal histories.
//!
//! Two states are computed from the committed log. One uses the product's own code, and the state
//! of each server has to equal it in everything. The other is the reference model's, which is
//! compared with the first one after each entry, in what the entry changed.
//!
//! States also check their own invariants: after some entries, and with each snapshot.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{JobName, LogIndex};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::State;
use cronclave_core::state::command::Stamped;

use crate::check::model::actual::Actual;
use crate::check::model::state::Model;
use crate::check::model::steps::Step;
use crate::check::raft::log_entries::hash;
use crate::check::terms::pauses_of;
use crate::check::twins::Twins;
use crate::check::violations::{Count, Judge, Verdict, say};

/// Number of past states that are kept for comparison. They share most of their data.
const RECENT_MAX: usize = 256;

/// The most states that wait for a comparison because they are ahead of the known commit index.
const WAITING_MAX: usize = 16;

/// During a pass, no job that is due within this time may be paused.
const AHEAD: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct EqualStates {
    states: Count,
    histories: Count,
    pub(crate) twins: Twins,
    /// The state after each of the last entries, oldest first. It is empty if the log is not known
    /// from its beginning. Then the servers are compared with each other.
    recent: VecDeque<State>,
    /// The last entry, with the states as they are after their passes. The checkers get these: what
    /// users see must not depend on how far a pass has come.
    actual: Arc<Actual>,
    is_whole: bool,

    waiting: VecDeque<(usize, State)>,
    samples: BTreeMap<LogIndex, (usize, State)>,
}

impl EqualStates {
    pub(crate) fn new() -> Self {
        Self {
            states: Count::new("equal states"),
            histories: Count::new("equal histories"),
            twins: Twins::new(),
            recent: VecDeque::from([State::default()]),
            actual: Arc::default(),
            is_whole: true,

            waiting: VecDeque::new(),
            samples: BTreeMap::new(),
        }
    }

    /// The beginning of the log is unknown, so no state can be computed from it.
    pub(crate) fn give_up_replay(&mut self) {
        self.is_whole = false;
        self.recent.clear();
    }

    /// An entry was committed. Returns what the product's code makes of it.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (index, entry): (LogIndex, &Stamped),
    ) -> Option<Arc<Actual>> {
        let mut applied = self.recent.back().cloned()?;
        let result = applied.apply(index, entry);
        self.twins.on_entry(judge, (index, entry), (&applied, &result));
        if is_sampled(index, &applied) {
            self.check_invariants(judge, "the state of the log", &applied);
        }
        let after_pass = applied.has_pass().then(|| applied.after_pass());

        if let Some(state) = &after_pass {
            let due = applied.due_until(state.last_stamp() + AHEAD);
            let mut due = due.filter_map(|(_, name)| state.job(name)).map(|job| &job.spec);
            let paused =
                due.find(|spec| pauses_of(state, spec).any(|it| it.scope != Scope::Cluster));
            self.states.check(judge, paused.is_none(), || {
                format!(
                    "after entry {index}, {} is due in its pause",
                    say(paused.map(|it| &it.name))
                )
            });
        }
        let after = after_pass.unwrap_or_else(|| applied.clone());
        self.actual = Arc::new(Actual::new(self.actual.after.clone(), after, result));
        self.recent.push_back(applied);
        if self.recent.len() > RECENT_MAX {
            self.recent.pop_front();
        }
        while self.waiting.front().is_some_and(|(_, state)| state.applied() <= Some(index)) {
            if let Some((host, state)) = self.waiting.pop_front() {
                self.on_state(judge, host, &state);
            }
        }
        Some(Arc::clone(&self.actual))
    }

    /// The model has applied that entry too, with the effects `steps`.
    pub(crate) fn on_steps(
        &mut self,
        judge: &mut Judge,
        index: LogIndex,
        model: &Model,
        steps: &[Step],
    ) {
        let state = &model.actual.after;
        for step in steps {
            match step {
                Step::Moved { spec, .. } => {
                    self.compare_job(judge, index, state, model, &spec.name);
                }
                Step::Defined { job, .. } | Step::Instant { job, .. } | Step::Waits { job, .. } => {
                    self.compare_job(judge, index, state, model, job);
                }
                Step::Opened(_) | Step::Closed { .. } => {
                    let (theirs, ours) = (state.open_count(), model.executions.open_count());
                    self.states.check(judge, theirs == ours, || {
                        format!("after entry {index}, {theirs} executions are open, not {ours}")
                    });
                }
                Step::Write { .. }
                | Step::Timed { .. }
                | Step::Stopped { .. }
                | Step::RuleEffect(_)
                | Step::Decided(_) => {}
            }
        }
    }

    /// Has a state check its own indexes and invariants.
    pub(crate) fn check_invariants(&mut self, judge: &mut Judge, which: &str, state: &State) {
        let broken = state.check().err();
        self.states.check(judge, broken.is_none(), || {
            format!("in {which} at entry {}, {}", say(state.applied()), say(broken))
        });
    }

    fn compare_job(
        &mut self,
        judge: &mut Judge,
        index: LogIndex,
        state: &State,
        model: &Model,
        name: &JobName,
    ) {
        let theirs = state.job(name).map(|job| {
            let times = (job.anchor, job.cursor, job.next, &job.late.spans);
            (job.created, job.revision, times, &job.spec)
        });
        let ours = model.jobs.get(name).map(|job| {
            let times = (job.anchor, job.cursor, job.next, &job.late);
            (job.created, job.revision, times, &job.spec)
        });
        self.states.check(judge, theirs == ours, || {
            format!("after entry {index}, {name} is {theirs:?}, but the rules say {ours:?}")
        });
    }

    /// Compares the present state of the server on `host`.
    pub(crate) fn on_state(&mut self, judge: &mut Judge, host: usize, state: &State) {
        let Some(index) = state.applied() else { return };
        if !self.is_whole {
            return self.compare_samples(judge, host, index, state);
        }
        let newest = self.recent.back().and_then(State::applied);
        if Some(index) > newest {
            if self.waiting.len() < WAITING_MAX {
                self.waiting.push_back((host, state.clone()));
            }
            return;
        }
        let found = self.recent.binary_search_by_key(&Some(index), State::applied);
        let Some(known) = found.ok().and_then(|at| self.recent.get(at)) else { return };
        let same = known == state;
        self.states.check(judge, same, || {
            let known = found.ok().and_then(|at| self.recent.get(at));
            let differs = known.map(|known| difference(known, state)).unwrap_or_default();
            format!("n{} differs from the log at entry {index}: {differs}", host + 1)
        });
    }

    fn compare_samples(&mut self, judge: &mut Judge, host: usize, index: LogIndex, state: &State) {
        match self.samples.get(&index) {
            None => {
                self.samples.insert(index, (host, state.clone()));
                if self.samples.len() > RECENT_MAX {
                    self.samples.pop_first();
                }
            }
            Some((other, known)) => {
                self.states.check(judge, known == state, || {
                    let differs = difference(known, state);
                    let (other, host) = (other + 1, host + 1);
                    format!("n{other} and n{host} differ at entry {index}: {differs}")
                });
            }
        }
    }

    /// The run is over.
    pub(crate) fn on_end(
        &mut self,
        judge: &mut Judge,
        states: &BTreeMap<usize, State>,
        histories: &BTreeMap<usize, (Option<LogIndex>, Vec<Arc<Execution>>)>,
    ) {
        for (host, state) in states {
            self.on_state(judge, *host, state);
        }
        for (host, state) in std::mem::take(&mut self.waiting) {
            self.states.check(judge, false, || {
                let applied = say(state.applied());
                format!("n{} has applied entry {applied}, which was never committed", host + 1)
            });
        }
        type History<'a> = (usize, &'a Vec<Arc<Execution>>);
        let mut first: BTreeMap<Option<LogIndex>, History<'_>> = BTreeMap::new();
        for (host, (upto, rows)) in histories {
            let (other, known) = *first.entry(*upto).or_insert((*host, rows));
            if other != *host {
                self.histories.check(judge, known == rows, || {
                    let (other, host, upto) = (other + 1, host + 1, say(*upto));
                    format!("the histories of n{other} and n{host} differ at entry {upto}")
                });
            }
        }
    }

    pub(crate) fn verdicts(&self, judge: &Judge) -> [Verdict; 2] {
        [self.states.verdict(judge), self.histories.verdict(judge)]
    }
}

/// Returns whether the invariants are checked after an entry. The chance falls with the size of the
/// state, so the cost for each entry stays the same. It takes none of the run's random numbers.
fn is_sampled(index: LogIndex, state: &State) -> bool {
    let size = state.job_count() + state.open_count() + state.pauses().len();
    let entry = [index.0.to_le_bytes(), state.last_stamp().as_micros().to_le_bytes()];
    hash(entry.as_flattened()).is_multiple_of(4 + size as u64)
}

/// Describes the first difference between two states.
fn difference(one: &State, two: &State) -> String {
    let job = one.jobs().find(|job| two.job(&job.spec.name) != Some(job));
    if let Some(job) = job {
        return format!("{job:?} is {:?} in the other", two.job(&job.spec.name));
    }
    if one.job_count() != two.job_count() {
        return format!("{} jobs are {} in the other", one.job_count(), two.job_count());
    }
    let open = one.open().find(|execution| two.open_execution(execution.id) != Some(execution));
    if let Some(execution) = open {
        return format!("{execution:?} is {:?} in the other", two.open_execution(execution.id));
    }
    let brief = |state: &State| (state.last_stamp(), state.cluster(), state.open_count());
    format!(
        "time stamp, cluster and number of open executions are {:?} and {:?}",
        brief(one),
        brief(two)
    )
}
