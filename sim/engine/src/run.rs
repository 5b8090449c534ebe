//! Runs a plan and returns a [`Report`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use cronclave_core::time::Mono;

use crate::check::coverage::Coverage;
use crate::check::exemptions::Exemption;
use crate::cluster::Sim;
pub use crate::cluster::workload::usage::all_features;
pub use crate::cluster::{Counts, Detail};
use crate::heap::Heap;
use crate::plan::{Hit, Plan};
use crate::story::{Moment, Story, What};
use crate::trace::Trace;
pub use crate::trace::TraceEntry;
use crate::words;

/// The world in which a plan runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum World {
    /// A plain event heap, which is fast.
    Heap,
    /// madsim, with its own scheduler, links and crashes.
    #[cfg(all(feature = "sim", madsim))]
    Madsim,
}

/// What is recorded of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Look {
    /// How much goes into the log of the run.
    pub detail: Detail,
    /// Whether all outputs and states of the nodes are hashed, which takes time.
    pub traced: bool,
    /// Whether the checkers get observations. A run without them only measures the speed.
    pub watched: bool,
}

impl Default for Look {
    fn default() -> Self {
        Self { detail: Detail::Nothing, traced: false, watched: true }
    }
}

/// Kind of a violation, for exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// A node halted, or the simulator itself panicked.
    Crash,
    /// Something did not happen that has to.
    Liveness,
    /// Something happened that must not.
    Correctness,
}

impl Class {
    /// Returns the kind of a checker's violations.
    pub fn of(checker: &str) -> Self {
        match checker {
            "halts" | "unwinds" => Self::Crash,
            "progress" | "service" | "settles" | "answers" | "writes" | "workload" | "spins"
            | "failover" | "promptness" | "resumption" | "dialling out" | "slow commits" => {
                Self::Liveness
            }
            _ => Self::Correctness,
        }
    }

    /// Returns the exit code, which is the same as TigerBeetle's (its `src/vopr.zig`).
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Crash => 127,
            Self::Liveness => 128,
            Self::Correctness => 129,
        }
    }
}

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Name of the checker that found it.
    pub checker: String,
    /// Time since the start of the run.
    pub at: Duration,
    /// The violation as a sentence.
    pub text: String,
}

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// All violations, the first one first.
    pub violations: Vec<Violation>,
    /// Number of comparisons of each checker.
    pub comparisons: Vec<(String, u64)>,
    /// How often each situation occurred.
    pub coverage: Coverage,
    /// How often each exemption has applied.
    pub exemptions: BTreeMap<Exemption, u64>,
    /// The strikes of the plan's aims.
    pub hits: Vec<Hit>,
    /// How often each branch of the core was passed, in a build that counts them.
    pub branches: BTreeMap<u32, u8>,
    /// The features that the run has really used, of [`all_features`].
    pub features: BTreeSet<&'static str>,
    /// The totals.
    pub counts: Counts,
    /// The number of jobs that were created, and of those that the reference model has declined.
    pub jobs: (u64, u64),
    /// The simulated time.
    pub simulated: Duration,
    /// A hash of all random numbers and, if the run was traced, of all outputs and states.
    pub hash: u64,
    /// The recorded events.
    pub story: Story,
}

impl Report {
    /// Returns the first violation.
    pub fn violation(&self) -> Option<&Violation> {
        self.violations.first()
    }
}

/// Runs a plan.
///
/// # Panics
/// If the simulator itself has an error. Errors of nodes are in the report.
pub fn run(plan: &Plan, world: World, look: Look) -> Report {
    match world {
        World::Heap => on_heap(plan, look, look.traced.then(Trace::default), None),
        #[cfg(all(feature = "sim", madsim))]
        World::Madsim => crate::madsim_world::run(plan, look),
    }
}

/// Runs a plan on the event heap, and shows `listener` everything that goes into its trace.
///
/// # Panics
/// See [`run`].
pub fn run_traced(plan: &Plan, listener: impl FnMut(&TraceEntry<'_>) + Send + 'static) -> Report {
    on_heap(plan, Look::default(), Some(Trace::with_listener(Box::new(listener))), None)
}

/// Runs of similar plans on the event heap.
///
/// A run ends with trials of its jobs, which do not depend on its faults and can take longer than
/// the run itself. Plans that begin alike draw the same trials, so a series runs each only once,
/// and only the first of these plans reports a violation in it.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Series {
    /// The seed and the encoded job of each trial so far.
    tried: Mutex<BTreeSet<(u64, Bytes)>>,
}

impl Series {
    /// Runs a plan.
    ///
    /// # Panics
    /// See [`run`].
    pub fn run(&self, plan: &Plan) -> Report {
        // A planted fault can change the result of a trial.
        on_heap(plan, Look::default(), None, plan.options.mutant.is_none().then_some(self))
    }
}

fn on_heap(plan: &Plan, look: Look, trace: Option<Trace>, series: Option<&Series>) -> Report {
    #[cfg(feature = "planted-faults")]
    let _planted = crate::planted::plant(plan);
    let mut sim = Sim::with_trace(plan, look, trace);
    let mut heap = Heap::default();
    while !sim.is_finished() && heap.advance(&mut sim) {}
    if let Some(series) = series.filter(|_| sim.is_watched && !sim.has_violation()) {
        let mut tried = series.tried.lock().unwrap_or_else(PoisonError::into_inner);
        sim.checkers.equal_states.twins.keep_new_trials(&mut tried);
    }
    finish(sim)
}

impl Sim {
    /// Returns whether the run is over: its end has come, or there is a violation.
    pub(crate) fn is_finished(&self) -> bool {
        self.is_over || self.has_violation()
    }

    pub(crate) fn has_violation(&self) -> bool {
        (!self.checkers.violations().is_empty() && !self.is_in_disaster())
            || !self.own_checks.failed().is_empty()
    }
}

/// Runs the checks for the end of a run, and returns the report.
pub(crate) fn finish(mut sim: Sim) -> Report {
    let since = |at: Mono| at.saturating_since(Mono::ZERO);
    let mut violations: Vec<Violation> = Vec::new();
    let failed = sim.own_checks.failed().iter().map(|it| (it.checker, it.at, &it.text));
    let found = sim.checkers.violations();
    let found = found.iter().map(|found| (found.checker, found.at, &found.text));
    for (checker, at, text) in failed.chain(found) {
        let (checker, text) = (checker.to_owned(), text.clone());
        violations.push(Violation { checker, at: since(at), text });
    }
    let mut comparisons: Vec<(String, u64)> =
        sim.own_checks.comparisons().map(|(checker, count)| (checker.to_owned(), count)).collect();
    let now = sim.since_begin();
    // A run that was ended by a violation has not settled, so its end is not checked.
    if violations.is_empty() && sim.is_watched {
        let ending = sim.ending();
        for verdict in sim.checkers.finish(&ending) {
            comparisons.push((verdict.checker.to_owned(), verdict.comparisons as u64));
            violations.extend(verdict.violations.into_iter().map(|text| Violation {
                checker: verdict.checker.to_owned(),
                at: since(now),
                text,
            }));
        }
    }
    sim.trace_final_states();
    let (counts, hash) = (sim.counts(), sim.hash());
    let features = sim.features_used();
    let (coverage, jobs) = (sim.checkers.coverage().clone(), sim.checkers.declined_jobs());
    let (names, hits) = (sim.names(), sim.take_hits());
    for found in &mut violations {
        let text = words::with_entries(&found.text, |index| sim.checkers.describe_entry(index));
        found.text = words::plain(&in_names(&text, &names));
    }
    let mut story = sim.into_story();
    for moment in &mut story.moments {
        if let What::Event(text) | What::Client(text) = &mut moment.what {
            *text = words::plain(&in_names(text, &names));
        }
    }
    for Violation { checker, at, text } in &violations {
        let (checker, text) = (checker.clone(), text.clone());
        let what = What::Violation { checker, text };
        story.moments.push(Moment { at: Mono::ZERO + *at, host: None, what });
    }
    let simulated = since(now);
    #[cfg(feature = "planted-faults")]
    let branches = cronclave_core::planted::branches::take();
    #[cfg(not(feature = "planted-faults"))]
    let branches = BTreeMap::new();
    Report {
        violations,

        comparisons,
        exemptions: Exemption::take_counts(),
        coverage,
        hits,
        branches,
        features,
        counts,
        jobs,
        simulated,
        hash,
        story,
    }
}

/// Replaces the ids of nodes by their names.
pub(crate) fn in_names(text: &str, names: &[(String, String)]) -> String {
    names.iter().fold(text.to_owned(), |text, (id, name)| text.replace(id, name))
}
