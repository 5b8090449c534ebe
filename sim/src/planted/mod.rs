//! The proof that the checkers check: plants each known fault, and tells whether a checker that
//! [`Detection`] names for it finds it ([`run`]).
//!
//! Faults in the node and in openraft need a build from edited sources ([`build`]). That program
//! plants the former in its own process, and starts itself for the latter ([`program`]). The
//! simulator without a fault runs first and has to be green, and what is found in a run that is not
//! green without the fault does not count.
//!
//! A fault with a plan has a hundred seeds of it to be found in. The others have the seeds that
//! are named for them, or 60 seconds of one core if these are more. One that survives fails the
//! whole, and so does one that only other checkers have found: they may have found something else.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use cronclave_sim_engine::plan::{Plan, generate};
use cronclave_sim_engine::planted::{Mutant, OpenraftFault};

pub mod build;
pub(crate) mod cargo;
mod detection;
pub mod edits;
pub mod program;
pub mod table;

use build::Workshop;
pub use detection::{Cases, Detection, FoundBy, Runs};
use program::Program;
use table::{Row, Verdict, render};

use crate::parallel::{lock, parallel};

/// The shortest time, on one core, in which a fault without a plan has to be found.
const TIME_MIN: Duration = Duration::from_secs(60);

/// Number of seeds for which the simulator without a fault has to be green.
const CONTROL_SEEDS: u64 = 50;

/// Name of the simulator without a fault.
pub const CONTROL: &str = "none";

/// Result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunSummary {
    /// Names of the checkers that found something. Empty if the run is green.
    pub violated: Vec<String>,
    /// Number of times that each situation came up that a campaign has to have seen.
    pub counts: BTreeMap<String, u64>,
}

/// Runs simulations.
pub trait Simulator: Sync {
    /// Runs a plan, with the fault that it names. Never panics: a crash is a violation.
    fn run(&self, plan: &Plan) -> RunSummary;

    /// Returns the names of the gates that do not let a campaign of these runs pass, each alone or
    /// with what is missing behind `: `.
    fn gates(&self, runs: &[RunSummary]) -> Vec<String>;
}

/// Options of [`run`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Names of the faults to plant; all if there are none.
    pub names: Vec<String>,
    /// The most seeds for each fault, in the place of what is named for it.
    pub seeds: Option<u64>,
    /// Number of runs at the same time, at least 1.
    pub jobs: usize,
    /// The root of the workspace, of which the faults in openraft need a copy.
    pub workspace: PathBuf,
}

/// Reason why no fault was planted.
#[derive(Debug)]
pub enum MutantsError {
    /// There is none of this name.
    Unknown(String),
    /// The workspace is not there, or the table could not be written.
    Io(io::Error),
}

impl fmt::Display for MutantsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(name) => {
                write!(f, "there is no planted fault {name:?}: `mutants --list` prints all")
            }
            Self::Io(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for MutantsError {}

impl From<io::Error> for MutantsError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// A simulator that is judged.
#[derive(Clone, Copy)]
enum Subject {
    /// Without a fault.
    Control,
    /// With a fault around or in the node.
    Mutant(Mutant),
    /// With a fault in openraft.
    Openraft(OpenraftFault),
}

impl Subject {
    /// Returns all of them. Those in openraft come last.
    fn all() -> impl Iterator<Item = Self> {
        let openraft = OpenraftFault::ALL.iter().copied().map(Self::Openraft);
        std::iter::once(Self::Control).chain(Mutant::all().map(Self::Mutant)).chain(openraft)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Control => CONTROL,
            Self::Mutant(mutant) => mutant.name(),
            Self::Openraft(fault) => fault.name(),
        }
    }

    fn about(self) -> &'static str {
        match self {
            Self::Control => "No fault is planted.",
            Self::Mutant(mutant) => mutant.about(),
            Self::Openraft(fault) => fault.about(),
        }
    }

    fn detection(self) -> Option<Detection> {
        match self {
            Self::Control => None,
            Self::Mutant(mutant) => Some(Detection::from(mutant)),
            Self::Openraft(fault) => Some(fault.into()),
        }
    }
}

/// Returns a line for each planted fault: its name, what is wrong, and where this bug was seen.
pub fn list() -> String {
    let line = |subject: Subject| {
        let seen = subject.detection().and_then(|detection| detection.seen_in);
        let seen = seen.map(|place| format!(" Seen in {place}.")).unwrap_or_default();
        format!("{:<36}{}{seen}\n", subject.name(), subject.about())
    };
    Subject::all().map(line).collect()
}

/// Plants faults, tells of each whether it was found, and prints the table. Returns whether all is
/// as it has to be.
///
/// # Errors
/// If a name is not known, or the table cannot be written.
pub fn run<S: Simulator>(
    options: &Options,
    simulator: &S,
    out: &mut impl Write,
) -> Result<bool, MutantsError> {
    let subjects = choose(&options.names)?;
    let workshop = Workshop::new(&options.workspace)?;
    let trial = Trial { options, simulator, workshop, control: OnceLock::new() };
    let mut rows = Vec::new();
    for subject in subjects {
        writeln!(out, "{}: {}", subject.name(), subject.about())?;
        out.flush()?;
        let row = trial.judge(subject);
        // The table comes when all are through, which takes a while.
        writeln!(out, "    {}", row.brief())?;
        rows.push(row);
    }
    out.write_all(render(&rows).as_bytes())?;
    Ok(rows.iter().all(Row::is_well))
}

/// Returns all subjects, or those with these names. The control always comes first.
fn choose(names: &[String]) -> Result<Vec<Subject>, MutantsError> {
    let is_unknown = |name: &&String| Subject::all().all(|subject| subject.name() != *name);
    if let Some(name) = names.iter().find(is_unknown) {
        return Err(MutantsError::Unknown(name.clone()));
    }
    let is_chosen = |subject: &Subject| {
        let is_named = names.is_empty() || names.iter().any(|name| name == subject.name());
        is_named || matches!(subject, Subject::Control)
    };
    Ok(Subject::all().filter(is_chosen).collect())
}

/// Whether a fault was found, in how many runs, and how long these took on one core.
type Judged = (Verdict, u64, Duration);

/// Everything that is needed to try a fault.
struct Trial<'a, S> {
    options: &'a Options,
    simulator: &'a S,
    workshop: Workshop,
    /// The simulator with a patched openraft and no fault planted.
    control: OnceLock<Result<Program, String>>,
}

impl<S: Simulator> Trial<'_, S> {
    fn judge(&self, subject: Subject) -> Row {
        let simulate = |plan: &Plan| Ok(self.simulator.run(plan));
        let (expected, judged): (&[&str], _) = match (subject, subject.detection()) {
            (Subject::Control, _) | (_, None) => (&[], self.control()),
            (Subject::Mutant(mutant), Some(detection)) => {
                let with = |plan: &Plan| simulate(&planted(plan, mutant));
                match detection.found_by {
                    FoundBy::Checkers(names) => {
                        (names, self.hunt(names, &detection.runs, with, simulate))
                    }
                    FoundBy::Gates(names) => (names, self.compare(names, &detection.runs, mutant)),
                }
            }
            (Subject::Openraft(fault), Some(detection)) => {
                let (FoundBy::Checkers(names) | FoundBy::Gates(names)) = detection.found_by;
                (names, self.openraft(names, &detection.runs, fault))
            }
        };
        let (verdict, runs, time) = judged;
        let expected = expected.iter().map(|&name| name.to_owned()).collect();
        let (name, about) = (subject.name().to_owned(), subject.about().to_owned());
        Row { name, about, expected, verdict, runs, time }
    }

    fn control(&self) -> Judged {
        let count = self.options.seeds.unwrap_or(CONTROL_SEEDS);
        let hunt = Hunt { first: 1, count, time: Duration::ZERO, until: Until::Any };
        let caught = hunt.go(self.options.jobs, |seed| Ok(self.simulator.run(&generate(seed))));
        let (runs, time) = (caught.runs.len() as u64, caught.time);
        let by = caught.violated();
        let verdict = match (caught.failed, by.is_empty()) {
            (Some(reason), _) => Verdict::Failed(reason),
            (None, true) => Verdict::Green,
            (None, false) => Verdict::FoundByOthers { by: by.join(", ") },
        };
        (verdict, runs, time)
    }

    /// Runs plans with a fault until one of these checkers finds it. What is violated without the
    /// fault too is not counted.
    fn hunt(
        &self,
        checkers: &[&str],
        runs: &Runs,
        with: impl Fn(&Plan) -> Result<RunSummary, String> + Sync,
        without: impl Fn(&Plan) -> Result<RunSummary, String> + Sync,
    ) -> Judged {
        let cases = match runs.cases() {
            Ok(cases) => cases,
            Err(reason) => return (Verdict::Failed(reason), 0, Duration::ZERO),
        };
        let run = |seed| {
            let plan = cases.at(seed);
            let mut summary = with(&plan)?;
            if !summary.violated.is_empty() && !without(&plan)?.violated.is_empty() {
                summary.violated.clear();
            }
            Ok(summary)
        };
        let hunt = Hunt::new(self.options, &cases, checkers);
        hunt.go(self.options.jobs, run).verdict(checkers, &cases)
    }

    /// Does the same with a program, since the fault is in openraft.
    fn openraft(&self, checkers: &[&str], runs: &Runs, fault: OpenraftFault) -> Judged {
        let build = |fault| self.workshop.build(fault);
        let control = self.control.get_or_init(|| build(None)).as_ref().map_err(Clone::clone);
        let programs = control.and_then(|control| Ok((build(Some(fault))?, control)));
        let (program, control) = match programs {
            Ok(programs) => programs,
            Err(reason) => return (Verdict::Failed(reason), 0, Duration::ZERO),
        };
        let run = |program: &Program, plan: &Plan| {
            let dir = self.workshop.plans();
            let path = dir.join(format!("{}-{}.plan", fault.name(), plan.options.seed));
            let written = fs::create_dir_all(&dir).and(fs::write(&path, plan.to_string()));
            written.map_err(|error| format!("{}: {error}", path.display()))?;
            program.replay(path)
        };
        self.hunt(checkers, runs, |plan| run(&program, plan), |plan| run(control, plan))
    }

    /// Judges a campaign with a fault beside the same without: only a gate that lets the one pass
    /// and not the other has found it.
    fn compare(&self, gates: &[&str], runs: &Runs, mutant: Mutant) -> Judged {
        let cases = match runs.cases() {
            Ok(cases) => cases,
            Err(reason) => return (Verdict::Failed(reason), 0, Duration::ZERO),
        };
        let campaign = |prepare: &(dyn Fn(Plan) -> Plan + Sync)| {
            let hunt = Hunt { until: Until::End, ..Hunt::new(self.options, &cases, gates) };
            let hunt = Hunt { time: Duration::ZERO, ..hunt };
            let run = |seed| Ok(self.simulator.run(&prepare(cases.at(seed))));
            let caught = hunt.go(self.options.jobs, run);
            let runs: Vec<RunSummary> = caught.runs.into_values().collect();
            let closed: BTreeSet<String> = self.simulator.gates(&runs).into_iter().collect();
            (closed, runs.len() as u64, caught.time)
        };
        let (without, _, _) = campaign(&|plan| plan);
        let (with, runs, time) = campaign(&|plan| planted(&plan, mutant));
        let new: Vec<String> = with.difference(&without).cloned().collect();
        let is_of = |gate: &str, name: &str| {
            gate.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(": "))
        };
        let found = new.iter().find(|gate| gates.iter().any(|name| is_of(gate, name)));
        let verdict = match found {
            Some(gate) => Verdict::Found { by: gate.clone(), run: format!("{runs} runs") },
            None if new.is_empty() => Verdict::Survived,
            None => Verdict::FoundByOthers { by: new.join(", ") },
        };
        (verdict, runs, time)
    }
}

/// Returns the same plan with this fault.
fn planted(plan: &Plan, mutant: Mutant) -> Plan {
    let mut plan = plan.clone();
    plan.options.mutant = Some(mutant.name().to_owned());
    plan
}

/// Returns the first checker of a run that has to find the fault, and has found something.
fn first_of(violated: &[String], expected: &[&str]) -> Option<String> {
    violated.iter().find(|name| expected.contains(&name.as_str())).cloned()
}

/// Seeds that are run until something is found.
struct Hunt<'a> {
    first: u64,
    /// The least number of seeds. More are run until `time` is over.
    count: u64,
    time: Duration,
    until: Until<'a>,
}

/// The end of a hunt before its last seed.
#[derive(Clone, Copy)]
enum Until<'a> {
    /// One of these has found something.
    One(&'a [&'a str]),
    /// Any checker has found something.
    Any,
    /// There is none.
    End,
}

/// Results of a hunt.
#[derive(Default)]
struct Caught {
    runs: BTreeMap<u64, RunSummary>,
    time: Duration,
    /// Reason why a run could not be made.
    failed: Option<String>,
}

impl<'a> Hunt<'a> {
    fn new(options: &Options, cases: &Cases, expected: &'a [&'a str]) -> Self {
        let given = cases.seeds.end() - cases.seeds.start() + 1;
        let is_limited = options.seeds.is_some() || cases.have_a_plan();
        Self {
            first: *cases.seeds.start(),
            count: options.seeds.map_or(given, |seeds| seeds.min(given)),
            time: if is_limited { Duration::ZERO } else { TIME_MIN },
            until: Until::One(expected),
        }
    }

    fn go(&self, jobs: usize, run: impl Fn(u64) -> Result<RunSummary, String> + Sync) -> Caught {
        let mut caught = Caught::default();
        // The results so far, and whether they end the hunt.
        let shared = Mutex::new((&mut caught, false));
        let goes_on = |number: &u64| {
            let (caught, is_over) = &*lock(&shared);
            !is_over && (*number < self.count || caught.time < self.time)
        };
        let done = parallel(jobs, (0..).take_while(goes_on), |number| {
            let begun = Instant::now();
            let summary = run(self.first + number)?;
            let (caught, is_over) = &mut *lock(&shared);
            caught.time += begun.elapsed();
            *is_over |= self.until.is_met(&summary);
            caught.runs.insert(self.first + number, summary);
            Ok(())
        });
        Caught { failed: done.err(), ..caught }
    }
}

impl Until<'_> {
    fn is_met(self, summary: &RunSummary) -> bool {
        match self {
            Self::One(expected) => first_of(&summary.violated, expected).is_some(),
            Self::Any => !summary.violated.is_empty(),
            Self::End => false,
        }
    }
}

impl Caught {
    /// Returns all checkers that have found something.
    fn violated(&self) -> Vec<String> {
        let all = self.runs.values().flat_map(|summary| summary.violated.iter().cloned());
        all.collect::<BTreeSet<String>>().into_iter().collect()
    }

    /// Judges a fault that one of `expected` has to find.
    fn verdict(self, expected: &[&str], cases: &Cases) -> Judged {
        let by = self.violated();
        let found = self.runs.iter().find_map(|(&seed, summary)| {
            let by = first_of(&summary.violated, expected)?;
            Some(Verdict::Found { by, run: cases.name(seed) })
        });
        let runs = self.runs.len() as u64;
        let verdict = match (found, self.failed) {
            (Some(found), _) => found,
            (None, Some(reason)) => Verdict::Failed(reason),
            (None, None) if by.is_empty() => Verdict::Survived,
            (None, None) => Verdict::FoundByOthers { by: by.join(", ") },
        };
        (verdict, runs, self.time)
    }
}

#[cfg(test)]
mod tests;
