//! Runs experiments and counts the verdicts.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use cronclave_sim_engine::plan::{Action, Expect, Plan};
use cronclave_sim_engine::run::{Look, Report, World};

use super::planted::experiments_with;
use super::{Experiment, Kind, Slice, experiments};
use crate::parallel::{lock, parallel};
use crate::planted::build::Workshop;
use crate::planted::program::Program;
use crate::planted::{Subject, Suite};
use crate::shrink::run_safely;
use crate::stored::{name_of, simulator};

/// Number of experiments after which the progress is printed.
const PROGRESS_EVERY: usize = 100;

/// Options for a run of the lattice.
#[derive(Clone, Debug)]
pub struct Options {
    /// How many of the experiments run.
    pub slice: Slice,
    /// Only experiments whose id begins with this. With a planted fault, the id begins with its
    /// name.
    pub only: Option<String>,
    /// The planted faults with which experiments have to fail.
    pub planted: Vec<Subject>,
    /// Root directory of the workspace, for the builds with patches.
    pub workspace: PathBuf,
    /// The world.
    pub world: World,
    /// Number of parallel runs, at least 1.
    pub jobs: usize,
    /// Directory for the plans of failed experiments, and for plans that are passed to a program.
    pub plans: PathBuf,
}

/// Number of checks for each verdict that held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// P: servers with a quorum worked.
    pub progress: usize,
    /// Z: servers without a quorum acknowledged and answered nothing.
    pub zero: usize,
    /// R: with exactly a quorum back, it worked.
    pub recovers: usize,
    /// Only safety was checked, because the servers may work or not.
    pub either: usize,
    /// L: nothing was lost, and all servers reached the same state.
    pub loses_nothing: usize,
}

impl Seen {
    /// Returns the checks that a plan asks for.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most actions are none of these")]
    fn asked_by(plan: &Plan) -> Self {
        let mut seen = Self { loses_nothing: 1, ..Self::default() };
        let mark = plan.steps.iter().position(|step| step.action == Action::Mark);
        // Everything before the fault is the load.
        for step in plan.steps.iter().skip(mark.unwrap_or(0)) {
            match &step.action {
                Action::Expect(Expect::Progress(_)) if is_over(plan, step.at) => {
                    seen.recovers += 1;
                }
                Action::Expect(Expect::Progress(_)) => seen.progress += 1,
                Action::Expect(Expect::Still(_) | Expect::ReadOnly(_)) => seen.zero += 1,
                Action::Expect(Expect::Either(_)) => seen.either += 1,
                _ => {}
            }
        }
        seen
    }

    /// Adds other numbers.
    pub fn add(&mut self, other: Self) {
        self.progress += other.progress;
        self.zero += other.zero;
        self.recovers += other.recovers;
        self.either += other.either;
        self.loses_nothing += other.loses_nothing;
    }
}

/// Returns whether servers had to stand still before `at`, but were not being asked any more. If
/// they work then, they have recovered.
fn is_over(plan: &Plan, at: Duration) -> bool {
    const LONG_AGO: Duration = Duration::from_secs(5);
    let is_still = |action: &Action| {
        matches!(action, Action::Expect(Expect::Still(_) | Expect::ReadOnly(_) | Expect::Either(_)))
    };
    plan.steps.iter().any(|step| is_still(&step.action) && step.at + LONG_AGO <= at)
}

/// Experiments of one size and kind, either with tolerated faults or with more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// Number of runs.
    pub ran: usize,
    /// Number of failed ones.
    pub red: usize,
    /// The checks in the others.
    pub seen: Seen,
}

/// A failed experiment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Its id.
    pub id: String,
    /// The violations: checker and text.
    pub what: Vec<(String, String)>,
    /// File of its plan.
    pub plan: PathBuf,
}

/// The result of the lattice.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// Results by size and kind, and whether more was lost than tolerated.
    pub rows: BTreeMap<(usize, Kind, bool), Row>,
    /// Results with planted faults: fault, size, and whether the experiment has to fail.
    pub planted_rows: BTreeMap<(Subject, usize, bool), Row>,
    /// Experiments with an unexpected result.
    pub failures: Vec<Failure>,
    /// Simulated time in all.
    pub simulated: Duration,
    /// Time of all threads.
    pub took: Duration,
}

impl Summary {
    /// Returns whether every result was as expected.
    pub fn is_green(&self) -> bool {
        self.failures.is_empty()
    }

    /// Returns the number of experiments that ran.
    pub fn ran(&self) -> usize {
        self.rows.values().chain(self.planted_rows.values()).map(|row| row.ran).sum()
    }
}

/// Runs the lattice. Prints each unexpected result, with the command that repeats it.
///
/// # Errors
/// If no experiment is selected, the output cannot be written, a plan cannot be saved, or a planted
/// fault cannot be built.
pub fn run(options: &Options, out: &mut (dyn Write + Send)) -> io::Result<Summary> {
    let all = cases(options, out)?;
    if let ([], Some(only)) = (all.as_slice(), &options.only) {
        let reason = format!("no experiment begins with {only:?}: use a prefix such as C2/n5");
        return Err(io::Error::other(reason));
    }
    let mut summary = Summary::default();
    writeln!(out, "{} experiments", all.len())?;
    let shared = Mutex::new((&mut summary, &mut *out));
    parallel(options.jobs, &all, |case| {
        let outcome = run_case(case, options)?;
        let (summary, out) = &mut *lock(&shared);
        book(summary, options, case, outcome, out)?;
        match summary.ran().is_multiple_of(PROGRESS_EVERY) {
            true => print_result(summary, all.len(), out),
            false => Ok(()),
        }
    })?;
    print_result(&summary, all.len(), out)?;
    Ok(summary)
}

/// An experiment with its expected result.
struct Case {
    experiment: Experiment,
    /// The planted fault, whether it has to be noticed, and the program that contains it.
    planted: Option<(Subject, bool, Option<Program>)>,
}

impl Case {
    /// Returns whether the experiment has to fail.
    fn is_red(&self) -> bool {
        self.planted.as_ref().is_some_and(|(_, is_red, _)| *is_red)
    }
}

fn cases(options: &Options, out: &mut dyn Write) -> io::Result<Vec<Case>> {
    let is_chosen = |experiment: &Experiment| {
        options.only.as_ref().is_none_or(|only| experiment.id.starts_with(only))
    };
    let control = experiments(options.slice).into_iter().filter(is_chosen);
    let mut all: Vec<Case> = control.map(|experiment| Case { experiment, planted: None }).collect();
    for &planted in &options.planted {
        let mut shown = experiments_with(planted, options.slice);
        shown.retain(|(experiment, _)| is_chosen(experiment));
        if shown.is_empty() {
            continue;
        }
        writeln!(out, "{} ...", planted.name())?;
        out.flush()?;
        let build = || Ok(Workshop::new(&options.workspace)?.simulator()?.with_fault(planted));
        let program = (!planted.is_built()).then(build).transpose();
        let program = program.map_err(io::Error::other::<String>)?;
        all.extend(shown.into_iter().map(|(experiment, is_red)| Case {
            experiment,
            planted: Some((planted, is_red, program.clone())),
        }));
    }
    Ok(all)
}

/// The result of one run.
struct RunOutcome {
    /// The violations.
    what: Vec<(String, String)>,
    simulated: Duration,
    took: Duration,
}

fn run_case(case: &Case, options: &Options) -> io::Result<RunOutcome> {
    let begun = Instant::now();
    let Experiment { id, plan, .. } = &case.experiment;
    if let Some((_, _, Some(program))) = &case.planted {
        let path = put_down(&options.plans, id, plan)?;
        let summary = program.replay(path).map_err(io::Error::other)?;
        let what = summary.violated.into_iter().map(|checker| (checker, String::new()));
        let (what, took) = (what.collect(), begun.elapsed());
        return Ok(RunOutcome { what, simulated: plan.end, took });
    }
    let ran = run_safely(plan, options.world, Look::default());
    let took = begun.elapsed();
    let report = match ran {
        Ok(report) => report,
        Err(text) => {
            let what = vec![("unwinds".to_owned(), text)];
            return Ok(RunOutcome { what, simulated: Duration::ZERO, took });
        }
    };
    let mut what: Vec<(String, String)> =
        report.violations.iter().map(|it| (it.checker.clone(), it.text.clone())).collect();
    if what.is_empty() && !is_judged(plan, &report) {
        let text = format!("some expectations were not checked: {:?}", report.comparisons);
        what.push(("lattice".to_owned(), text));
    }
    Ok(RunOutcome { what, simulated: report.simulated, took })
}

/// Returns whether all expectations of the plan were checked.
fn is_judged(plan: &Plan, report: &Report) -> bool {
    let asked = Seen::asked_by(plan);
    let compared = |name: &str| {
        let found = report.comparisons.iter().find(|(checker, _)| checker == name);
        found.map_or(0, |(_, count)| usize::try_from(*count).unwrap_or(usize::MAX))
    };
    // The load is one more.
    compared("progress") == asked.progress + asked.recovers + 1
        && compared("stands still") >= asked.zero
        && compared("settles") == 1
}

fn book(
    summary: &mut Summary,
    options: &Options,
    case: &Case,
    outcome: RunOutcome,
    out: &mut dyn Write,
) -> io::Result<()> {
    let Experiment { id, size, kind, beyond, plan } = &case.experiment;
    summary.simulated += outcome.simulated;
    summary.took += outcome.took;
    let row = match &case.planted {
        None => summary.rows.entry((*size, *kind, *beyond)).or_default(),
        Some((planted, is_red, _)) => {
            summary.planted_rows.entry((*planted, *size, *is_red)).or_default()
        }
    };
    row.ran += 1;
    let Some(what) = complaint(case, outcome.what) else {
        if !case.is_red() {
            row.seen.add(Seen::asked_by(plan));
        }
        return Ok(());
    };
    row.red += 1;
    let path = put_down(&options.plans, id, plan)?;
    writeln!(out, "RED {id}")?;
    for (checker, text) in &what {
        writeln!(out, "  {checker}: {text}")?;
    }
    writeln!(out, "  {}", replay(&path, options.world))?;
    out.flush()?;
    summary.failures.push(Failure { id: id.clone(), what, plan: path });
    Ok(())
}

/// Returns what is unexpected about a result.
fn complaint(case: &Case, what: Vec<(String, String)>) -> Option<Vec<(String, String)>> {
    let Some((planted, true, _)) = &case.planted else {
        return (!what.is_empty()).then_some(what);
    };
    let checkers = Suite::Lattice.checkers(*planted).unwrap_or_default();
    let is_expected = |(checker, _): &(String, String)| checkers.contains(&&**checker);
    if what.iter().any(is_expected) {
        return None;
    }
    let text = format!("{} was found by none of the checkers {checkers:?}", planted.name());
    Some(std::iter::once(("lattice".to_owned(), text)).chain(what).collect())
}

/// Saves the plan of an experiment.
fn put_down(dir: &Path, id: &str, plan: &Plan) -> io::Result<PathBuf> {
    fs::create_dir_all(dir)?;
    let path = dir.join(format!("{}.plan", id.replace('/', "_")));
    fs::write(&path, format!("# {id}\n{plan}"))?;
    Ok(path)
}

/// Returns the command that repeats a plan.
fn replay(plan: &Path, world: World) -> String {
    format!("{} replay {} --world {}", simulator(), plan.display(), name_of(world))
}

fn print_result(summary: &Summary, of: usize, out: &mut dyn Write) -> io::Result<()> {
    let (ran, red) = (summary.ran(), summary.failures.len());
    let simulated = summary.simulated.as_secs_f64();
    let speed = simulated / summary.took.as_secs_f64().max(1e-9);
    writeln!(
        out,
        "{ran} of {of} done, {red} failed, {simulated:.0} simulated s, {speed:.0} per thread second"
    )?;
    out.flush()
}
