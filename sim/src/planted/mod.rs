//! The proof that the tests can fail: plants each known fault, and reports whether each [`Suite`]
//! that has to find it does so ([`run`]).
//!
//! Faults in the node and in openraft need a build from edited sources ([`build`]). Each run is a
//! process with a time limit ([`program`]). The simulator without a fault runs first and has to be
//! green, and what is found in a run that is not green without the fault does not count.
//!
//! A fault with a plan has a hundred seeds of it to be found in. The others have the seeds that
//! are named for them, or 60 seconds of one core if these are more. One that survives fails the
//! whole, and so does one that only other checkers have found: they may have found something else.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use cronclave_sim_engine::check::coverage::Coverage;
use cronclave_sim_engine::plan::{Plan, generate};
use cronclave_sim_engine::planted::{LEAKS, Mutant, OpenraftFault};

pub mod build;
pub(crate) mod cargo;
mod detection;
pub mod edits;
mod fuzzer;
pub mod program;
mod suites;
pub mod table;

use build::{Workshop, failed_at};
pub use detection::{Cases, Detection, FoundBy, Runs};
use program::Program;
pub use suites::Suite;
use table::{Row, Verdict, render};

use crate::parallel::{lock, parallel};

/// The shortest time, on one core, in which a fault without a plan has to be found.
const TIME_MIN: Duration = Duration::from_secs(60);

/// Number of seeds for which the simulator without a fault has to be green.
const CONTROL_SEEDS: u64 = 50;

/// Name of the simulator without a fault.
const CONTROL: &str = "none";

/// The test that compares what a team receives in two runs with a planted fault.
const LEAK_TEST: &str = "planted_leak_is_found";

/// Result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunSummary {
    /// Names of the checkers that found something. Empty if the run is green.
    pub violated: Vec<String>,
    /// The situations that came up, each with the number of times.
    pub counts: BTreeMap<String, u64>,
}

/// Runs simulations.
trait Simulator: Sync {
    /// Runs a plan with a fault. A crash is a violation, and no error.
    fn run(&self, plan: &Plan, subject: Subject) -> Result<RunSummary, String>;

    /// Returns the names of the gates that do not let a campaign of these runs pass, each alone or
    /// with what is missing behind `: `.
    fn gates(&self, runs: &[RunSummary]) -> Vec<String>;
}

/// Runs simulations with the command `replay` of a program.
struct Replays {
    program: Program,
    /// The directory for the plans.
    dir: PathBuf,
}

impl Simulator for Replays {
    fn run(&self, plan: &Plan, subject: Subject) -> Result<RunSummary, String> {
        let path = self.dir.join(format!("{}-{}.plan", subject.name(), plan.options.seed));
        let text = subject.planted_in(plan.clone()).to_string();
        fs::create_dir_all(&self.dir).and(fs::write(&path, text)).map_err(failed_at(&path))?;
        self.program.clone().with_fault(subject).replay(path)
    }

    fn gates(&self, runs: &[RunSummary]) -> Vec<String> {
        let missing = Coverage::default().missing().into_iter().map(|situation| situation.as_str());
        let missing = missing.filter(|it| runs.iter().all(|run| !run.counts.contains_key(*it)));
        missing.map(|situation| format!("coverage: {situation}")).collect()
    }
}

/// Options of [`run`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Names of the faults to plant; all if there are none.
    pub names: Vec<String>,
    /// The suites that have to find them.
    pub suites: Vec<Suite>,
    /// The most seeds, or inputs of the fuzzer, for each fault.
    pub seeds: Option<u64>,
    /// The seed of each search of the fuzzer.
    pub fuzzer_seed: u64,
    /// Number of runs at the same time, at least 1.
    pub jobs: usize,
    /// The root of the workspace, which is copied and edited.
    pub workspace: PathBuf,
}

/// A planted fault of any kind, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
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
        let mutants = Mutant::all().chain(LEAKS.map(Mutant::Node)).map(Self::Mutant);
        std::iter::once(Self::Control).chain(mutants).chain(openraft)
    }

    /// Returns whether this program can plant it, without a build of the edited copy.
    pub fn is_built(self) -> bool {
        match self {
            Self::Control => true,
            Self::Mutant(mutant) => mutant.is_built(),
            Self::Openraft(_) => false,
        }
    }

    /// Returns the plan with this fault in it, if a plan can name the fault.
    pub(crate) fn planted_in(self, mut plan: Plan) -> Plan {
        if let Self::Mutant(mutant) = self {
            plan.options.mutant = Some(mutant.name().to_owned());
        }
        plan
    }

    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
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

/// Returns a line for each planted fault: its name, its suites, what is wrong, and where this bug
/// was seen.
pub fn list() -> String {
    let line = |subject: Subject| {
        let seen = subject.detection().and_then(|detection| detection.seen_in);
        let seen = seen.map(|place| format!(" Seen in {place}.")).unwrap_or_default();
        let suites = Suite::ALL.into_iter().filter(|suite| suite.checkers(subject).is_some());
        let suites = suites.map(Suite::name).collect::<Vec<_>>().join(",");
        format!("{:<36}{suites:<26}{}{seen}\n", subject.name(), subject.about())
    };
    Subject::all().map(line).collect()
}

/// Plants faults, reports for each whether it was found, and prints the table. Returns whether all
/// were found. The lattice uses this module, so the caller passes the function that runs it.
///
/// # Errors
/// If a name is not known, a program cannot be built, or the table cannot be written.
pub fn run(
    options: &Options,
    lattice: impl Fn(Subject, &Options) -> Result<Judged, String>,
    out: &mut impl Write,
) -> Result<bool, String> {
    let workshop = Workshop::new(&options.workspace)?;
    let mut rows = Vec::new();
    for (suite, subjects) in choose(options)? {
        print(out, &format!("building for the suite {} ...\n", suite.name()))?;
        let mut try_each = |judge: &dyn Fn(Subject) -> _| try_each(suite, &subjects, judge, out);
        rows.extend(match suite {
            Suite::Simulator => {
                let is_built = subjects.iter().all(|subject| subject.is_built());
                let program = if is_built { Program::current() } else { workshop.simulator() }?;
                let simulator = &Replays { program, dir: workshop.plans() };
                try_each(&|subject| Trial { options, simulator }.judge(subject))?
            }
            Suite::Teams => {
                let tests = workshop.teams()?;
                try_each(&|subject| compare_teams(&tests, subject))?
            }
            Suite::Lattice => try_each(&|subject| lattice(subject, options))?,
            Suite::Fuzzer => {
                let fuzzer = workshop.fuzzer()?;
                try_each(&|subject| fuzzer.search(subject, options))?
            }
        });
    }
    print(out, &render(&rows))?;
    Ok(rows.iter().all(Row::is_well))
}

/// Returns the suites that have something to find, each with its subjects among those of the
/// options. The control comes first in the simulator.
fn choose(Options { names, suites, .. }: &Options) -> Result<Vec<(Suite, Vec<Subject>)>, String> {
    let has = |suite: &Suite, name: &str| suite.subjects().any(|it| it.name() == name);
    if let Some(name) = names.iter().find(|name| !suites.iter().any(|suite| has(suite, name))) {
        let suites = suites.iter().map(|suite| suite.name()).collect::<Vec<_>>().join(" or ");
        return Err(format!("{name:?} is no fault of {suites}: `mutants --list` prints all"));
    }
    let is_named = |it: &Subject| names.is_empty() || names.iter().any(|name| name == it.name());
    let is_chosen = |subject: &Subject| is_named(subject) || *subject == Subject::Control;
    let suites = suites.iter().filter(|suite| suite.subjects().any(|it| is_named(&it)));
    Ok(suites.map(|suite| (*suite, suite.subjects().filter(is_chosen).collect())).collect())
}

/// Judges each subject of a suite, and prints each result at once: the table takes a while.
fn try_each(
    suite: Suite,
    subjects: &[Subject],
    judge: &dyn Fn(Subject) -> Result<Judged, String>,
    out: &mut impl Write,
) -> Result<Vec<Row>, String> {
    let mut rows = Vec::new();
    for &subject in subjects {
        let (name, about) = (subject.name().to_owned(), subject.about().to_owned());
        print(out, &format!("{name}: {about}\n"))?;
        let (verdict, runs, time) =
            judge(subject).unwrap_or_else(|reason| (Verdict::Failed(reason), 0, Duration::ZERO));
        let expected = suite.checkers(subject).unwrap_or_default();
        let expected = expected.iter().map(|&name| name.to_owned()).collect();
        let row = Row { name, about, expected, verdict, runs, time };
        print(out, &format!("    {}\n", row.brief()))?;
        rows.push(row);
    }
    Ok(rows)
}

fn print(out: &mut impl Write, text: &str) -> Result<(), String> {
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(|error| error.to_string())
}

/// Whether a fault was found, in how many runs, and how long these took on one core.
pub type Judged = (Verdict, u64, Duration);

/// Runs the comparison of teams with a planted fault, which has to make the named subject differ.
fn compare_teams(tests: &Program, subject: Subject) -> Result<Judged, String> {
    let leak = suites::IN_TEAMS.iter().find(|(fault, ..)| fault.name() == subject.name());
    let (_, call, differs) = leak.ok_or("it is no leak between teams")?;
    let tests = tests.clone().with_fault(subject).with_variable("CRONCLAVE_CALL", (*call).into());
    let tests = tests.with_variable("CRONCLAVE_DIFFERS", (*differs).into());
    let begun = Instant::now();
    let verdict = match tests.output(&["--exact".into(), LEAK_TEST.into()])? {
        // The program also succeeds if no test has this name.
        (Some(Some(0)), said) if said.contains("ok. 1 passed") => {
            Verdict::Found { by: "comparison of teams".to_owned(), run: (*differs).to_owned() }
        }
        (_, said) if said.contains("the leak was not found") => Verdict::Survived,
        (_, said) => Verdict::Failed(said),
    };
    Ok((verdict, 2, begun.elapsed()))
}

/// Tries faults in the simulator.
struct Trial<'a, S> {
    options: &'a Options,
    simulator: &'a S,
}

impl<S: Simulator> Trial<'_, S> {
    fn judge(&self, subject: Subject) -> Result<Judged, String> {
        let Some(Detection { found_by, runs, .. }) = subject.detection() else {
            return Ok(self.control());
        };
        match found_by {
            FoundBy::Checkers(names) => Ok(self.hunt(names, &runs.cases()?, subject)),
            FoundBy::Gates(names) => self.compare(names, &runs.cases()?, subject),
        }
    }

    fn control(&self) -> Judged {
        let count = self.options.seeds.unwrap_or(CONTROL_SEEDS);
        let hunt = Hunt { first: 1, count, time: Duration::ZERO, until: Until::Any };
        let caught = hunt
            .go(self.options.jobs, |seed| self.simulator.run(&generate(seed), Subject::Control));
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
    fn hunt(&self, checkers: &[&str], cases: &Cases, subject: Subject) -> Judged {
        let run = |seed| {
            let plan = cases.at(seed);
            let mut summary = self.simulator.run(&plan, subject)?;
            if !summary.violated.is_empty()
                && !self.simulator.run(&plan, Subject::Control)?.violated.is_empty()
            {
                summary.violated.clear();
            }
            Ok(summary)
        };
        let hunt = Hunt::new(self.options, cases, checkers);
        hunt.go(self.options.jobs, run).verdict(checkers, cases)
    }

    /// Judges a campaign with a fault beside the same without: only a gate that lets the one pass
    /// and not the other has found it.
    fn compare(&self, gates: &[&str], cases: &Cases, subject: Subject) -> Result<Judged, String> {
        let campaign = |subject| {
            let hunt = Hunt::new(self.options, cases, gates);
            let hunt = Hunt { until: Until::End, time: Duration::ZERO, ..hunt };
            let run = |seed| self.simulator.run(&cases.at(seed), subject);
            let caught = hunt.go(self.options.jobs, run);
            let runs: Vec<RunSummary> = caught.runs.into_values().collect();
            let closed: BTreeSet<String> = self.simulator.gates(&runs).into_iter().collect();
            caught.failed.map_or(Ok((closed, runs.len() as u64, caught.time)), Err)
        };
        let (without, _, _) = campaign(Subject::Control)?;
        let (with, runs, time) = campaign(subject)?;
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
        Ok((verdict, runs, time))
    }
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
