//! Finds out which tests find a fault: [`Bench`].
//!
//! One run without a fault records which unit tests, seeds and plans reach which places. A fault is
//! then tried only with those that reach it: first the unit tests of its module, then those of
//! other modules, then seeds of the simulator, and then its plans.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::places::Place;
use super::schema::Schema;
use crate::parallel::parallel;
use crate::planted::RunSummary;
use crate::planted::program::{Program, VARIABLE};

/// Number of unit tests in one process.
const TESTS_AT_ONCE: usize = 40;

/// The most plans for a fault. The ones that reach little else come first.
const PLANS_MAX: usize = 16;

/// Directories of the plans.
const PLANS: [&str; 2] = ["sim/corpus", "sim/scenarios"];

/// Unit tests that take longer count as hanging.
const TESTS_MAX: Duration = Duration::from_secs(60);

/// A seed that takes longer counts as hanging.
const SEED_MAX: Duration = Duration::from_secs(120);

/// How much address space a run may take: a fault can make a queue grow without end.
pub(super) const MEMORY_KB: u64 = 6 * 1024 * 1024;

/// The result for a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// A unit test fails.
    Tests,
    /// This checker of the simulator complains.
    Simulator(String),
    /// Tests or seeds reach it, and none of them fails.
    Unseen,
    /// Nothing reaches it.
    Unreached,
}

/// The unit tests that reach a place, the ones that reach little else first.
type ByTests = BTreeMap<u32, Vec<String>>;

/// The programs, and what reaches which place.
#[derive(Debug)]
pub struct Bench {
    /// The test program of each crate.
    tests: Vec<(Program, ByTests)>,
    simulator: Option<Program>,
    /// The seeds that reach a place.
    by_seeds: BTreeMap<u32, Vec<u64>>,
    /// The plans that do, as the tests.
    by_plans: BTreeMap<u32, Vec<PathBuf>>,
}

impl Bench {
    /// Runs all unit tests, the first `seeds` seeds and all plans without a fault.
    ///
    /// # Errors
    /// If a program cannot be run, or records nothing.
    pub fn new(schema: &Schema, seeds: u64, jobs: usize) -> Result<Self, String> {
        let dir = schema.tree.with_file_name("maps");
        let failed = |error: std::io::Error| format!("{}: {error}", dir.display());
        if dir.exists() {
            fs::remove_dir_all(&dir).map_err(failed)?;
        }
        fs::create_dir_all(&dir).map_err(failed)?;
        let mut tests = Vec::new();
        for path in schema.build_tests()? {
            let by_tests = map_tests(&path, &dir.join(format!("tests-{}", tests.len())), jobs)?;
            tests.push((Program::new(path).with_limits(TESTS_MAX, MEMORY_KB), by_tests));
        }
        let simulator =
            (seeds > 0).then(|| schema.build_simulator()).transpose()?.map(Program::new);
        let simulator = simulator.map(|program| program.with_limits(SEED_MAX, MEMORY_KB));
        let (mut by_seeds, mut by_plans) = (BTreeMap::new(), BTreeMap::new());
        if let Some(simulator) = &simulator {
            let seeds: Vec<u64> = (1..=seeds).collect();
            let run = |simulator: &Program, seed: &u64| simulator.run(*seed);
            by_seeds = by_place(&map_runs(simulator, &dir.join("seeds"), jobs, &seeds, run)?);
            let plans = plans(&schema.tree)?;
            let replay = |simulator: &Program, plan: &PathBuf| simulator.replay(plan.clone());
            let mut reached = map_runs(simulator, &dir.join("plans"), jobs, &plans, replay)?;
            reached.sort_by_key(|(_, places)| places.len());
            by_plans = by_place(&reached);
        }
        Ok(Self { tests, simulator, by_seeds, by_plans })
    }

    /// Switches a fault on, and returns what finds it: unit tests, up to `seeds` seeds, or plans.
    ///
    /// # Errors
    /// If a program cannot be run.
    pub fn judge(&self, place: &Place, seeds: usize) -> Result<Fate, String> {
        let value = place.id.to_string();
        let mut is_tested = false;
        for (tests, by_tests) in &self.tests {
            let Some(by_tests) = by_tests.get(&place.id) else { continue };
            is_tested = true;
            let module = format!("{}::", place.module());
            let (own, other): (Vec<_>, Vec<_>) =
                by_tests.iter().partition(|test| test.starts_with(&module));
            let tests = tests.clone().with_variable(VARIABLE, value.clone());
            let chunks = own.chunks(TESTS_AT_ONCE).chain(other.chunks(TESTS_AT_ONCE));
            for chunk in chunks {
                let head = ["--exact", "--test-threads", "1"].into_iter().map(OsString::from);
                let arguments: Vec<OsString> =
                    head.chain(chunk.iter().map(OsString::from)).collect();
                if !tests.run_with(&arguments)?.violated.is_empty() {
                    return Ok(Fate::Tests);
                }
            }
        }
        let by_seeds = self.by_seeds.get(&place.id).map_or(&[][..], Vec::as_slice);
        let by_plans = self.by_plans.get(&place.id).map_or(&[][..], Vec::as_slice);
        if let Some(simulator) = &self.simulator {
            let simulator = simulator.clone().with_variable(VARIABLE, value);
            let by_seeds = by_seeds.iter().take(seeds).map(|seed| simulator.run(*seed));
            let by_plans =
                by_plans.iter().take(PLANS_MAX).map(|plan| simulator.replay(plan.clone()));
            for summary in by_seeds.chain(by_plans) {
                if let Some(by) = summary?.violated.first() {
                    return Ok(Fate::Simulator(by.clone()));
                }
            }
        }
        let is_reached = is_tested || !(by_seeds.is_empty() && by_plans.is_empty());
        Ok(if is_reached { Fate::Unseen } else { Fate::Unreached })
    }
}

fn in_map(path: &Path) -> String {
    format!("map:{}", path.display())
}

/// All plans of a workspace.
fn plans(tree: &Path) -> Result<Vec<PathBuf>, String> {
    let mut plans = Vec::new();
    for dir in PLANS.map(|dir| tree.join(dir)) {
        let failed = |error: std::io::Error| format!("{}: {error}", dir.display());
        for entry in fs::read_dir(&dir).map_err(failed)? {
            plans.push(entry.map_err(failed)?.path());
        }
    }
    plans.retain(|path| path.extension().is_some_and(|extension| extension == "plan"));
    plans.sort();
    Ok(plans)
}

/// A run and the places that it reaches.
type Reached<T> = (T, BTreeSet<u32>);

/// Returns the places that each of these runs reaches. They are recorded in `dir`.
fn map_runs<T: Clone + Send + Sync>(
    simulator: &Program,
    dir: &Path,
    jobs: usize,
    runs: &[T],
    run: impl Fn(&Program, &T) -> Result<RunSummary, String> + Sync,
) -> Result<Vec<Reached<T>>, String> {
    fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    parallel(jobs, runs.iter().enumerate(), |(number, item)| {
        let path = dir.join(number.to_string());
        let mapped = simulator.clone().with_variable(VARIABLE, in_map(&path));
        let is_green = run(&mapped, item)?.violated.is_empty();
        let text = fs::read_to_string(&path).map_err(|error| error.to_string())?;
        let places = text.lines().filter_map(|line| line.split_once('\t')?.1.parse().ok());
        // A run that is red without a fault says nothing about one.
        Ok((item.clone(), places.filter(|_| is_green).collect()))
    })
}

/// Returns the runs that reach each place, in the order of `reached`.
fn by_place<T: Clone>(reached: &[Reached<T>]) -> BTreeMap<u32, Vec<T>> {
    let mut by_place: BTreeMap<u32, Vec<T>> = BTreeMap::new();
    for (item, places) in reached {
        places.iter().for_each(|place| by_place.entry(*place).or_default().push(item.clone()));
    }
    by_place
}

/// Returns the unit tests that reach each place. A test that fails without a fault is left out.
fn map_tests(tests: &Path, map: &Path, jobs: usize) -> Result<ByTests, String> {
    let said = |command: &mut Command| {
        let output = command.output();
        let output = output.map_err(|error| format!("{}: {error}", tests.display()))?;
        Ok::<String, String>(String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let listed = said(Command::new(tests).arg("--list"))?;
    let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
    let listing = said(
        Command::new(tests)
            .args(["--exact", "--test-threads", &jobs.max(2).to_string()])
            .args(names)
            .env(VARIABLE, in_map(map)),
    )?;
    let green =
        listing.lines().filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... ok"));
    let green: BTreeSet<&str> = green.collect();
    if green.is_empty() {
        return Err("no unit test is green without a fault".to_owned());
    }
    let text = fs::read_to_string(map).map_err(|error| format!("{}: {error}", map.display()))?;
    let reached = text.lines().filter_map(|line| {
        let (test, place) = line.split_once('\t')?;
        Some((green.get(test)?, place.parse::<u32>().ok()?))
    });
    let reached: BTreeSet<(&&str, u32)> = reached.collect();
    let mut breadth: BTreeMap<&str, usize> = BTreeMap::new();
    reached.iter().for_each(|(test, _)| *breadth.entry(test).or_default() += 1);
    let mut by_place: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    for (test, place) in &reached {
        by_place.entry(*place).or_default().push((**test).to_owned());
    }
    for tests in by_place.values_mut() {
        tests.sort_by_key(|test| breadth.get(test.as_str()).copied());
    }
    Ok(by_place)
}
