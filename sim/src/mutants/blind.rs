//! Measures the simulator: which faults does a hunt of a given length find?
//!
//! One hunt without a fault records its runs. These are then repeated in their order, each with the
//! faults that it reaches. Most faults that survive their first runs survive all, so they are
//! switched on together, and a red group is halved. A fault counts as found only if a run is red
//! with it alone. So the share is a lower bound of what a hunt for each fault would find.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::places::Place;
use super::schema::Schema;
use super::trials::{Fate, MEMORY_KB, VARIABLE, parallel};
use super::{Options, line};
use crate::branches::RecordedRun;
use crate::planted::program::Program;

/// The size of the groups in the first, second and third run that reaches a fault. After that all
/// are one group.
const GROUPS: [usize; 3] = [1, 6, 16];

/// A run hangs if it takes this many times as long as without a fault, and [`SLACK`] more.
const SLOWER_MAX: u32 = 10;
const SLACK: Duration = Duration::from_secs(20);

/// What is known of a fault.
#[derive(Clone, Debug, Default)]
struct Trial {
    /// Number of runs that have reached it.
    runs: usize,
    /// The checker that has found it.
    found_by: Option<String>,
}

/// Returns the fate of each fault in a hunt with the arguments `hunt`. Those that are found in
/// `last` keep their fate.
pub(super) fn judge(
    schema: &Schema,
    chosen: &[&Place],
    (hunt, last): (&[String], &BTreeMap<String, Fate>),
    options: &Options,
    out: &mut (impl Write + Send),
) -> Result<Vec<Fate>, String> {
    let simulator = schema.build_simulator().map_err(|error| error.to_string())?;
    let runs = record(&simulator, hunt, options)?;
    let trial = |place: &&Place| {
        let found_by = match last.get(&place.name) {
            Some(Fate::Simulator(by)) => Some(by.clone()),
            Some(Fate::Tests | Fate::Unseen | Fate::Unreached) | None => None,
        };
        (place.id, Trial { runs: 0, found_by })
    };
    let shared = Mutex::new((chosen.iter().map(trial).collect::<BTreeMap<_, _>>(), out));
    let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
    parallel(options.jobs, &runs, |run| {
        let program = Program::new(simulator.clone());
        let program = program.with_limits(run.cost * SLOWER_MAX + SLACK, MEMORY_KB);
        let arguments = ["replay".into(), run.plan.clone().into(), "--world".into()];
        let arguments = [&arguments[..], &[OsString::from(&run.world)]].concat();
        let mut violated = |faults: &[u32]| {
            let faults: Vec<String> = faults.iter().map(u32::to_string).collect();
            let program = program.clone().with_variable(VARIABLE, faults.join(","));
            Ok(program.run_with(&arguments)?.violated.into_iter().next())
        };
        let groups = groups(&mut lock().0, run);
        for group in groups {
            for (fault, by) in culprits(&group, &mut violated)? {
                let (trials, out) = &mut *lock();
                trials.entry(fault).or_default().found_by.get_or_insert(by.clone());
                let place = chosen.iter().find(|place| place.id == fault).ok_or("no such fault")?;
                let found = line(place, &Fate::Simulator(by));
                writeln!(out, "{:>4} s {found}", run.at.as_secs()).map_err(|it| it.to_string())?;
            }
        }
        Ok(())
    })?;
    let trials = &lock().0;
    let fate = |place: &&Place| match &trials[&place.id] {
        Trial { found_by: Some(by), .. } => Fate::Simulator(by.clone()),
        Trial { runs: 0, .. } => Fate::Unreached,
        Trial { .. } => Fate::Unseen,
    };
    Ok(chosen.iter().map(fate).collect())
}

/// Hunts without a fault from an empty directory, and returns the green runs.
fn record(
    simulator: &Path,
    hunt: &[String],
    options: &Options,
) -> Result<Vec<RecordedRun>, String> {
    let dir = options.dir.join("hunt");
    let failed = |error: std::io::Error| format!("{}: {error}", dir.display());
    if dir.exists() {
        fs::remove_dir_all(&dir).map_err(failed)?;
    }
    fs::create_dir_all(&dir).map_err(failed)?;
    Command::new(simulator)
        .args(["hunt", "--record", "--jobs", &options.jobs.to_string()])
        .args(hunt)
        .arg("--directory")
        .arg(&dir)
        .stdout(Stdio::from(fs::File::create(dir.join("report")).map_err(failed)?))
        .status()
        .map_err(failed)?;
    RecordedRun::read_all(&dir).map_err(failed)
}

/// Returns the faults that a run reaches and that are not found yet, in groups.
fn groups(trials: &mut BTreeMap<u32, Trial>, run: &RecordedRun) -> Vec<Vec<u32>> {
    let mut by_size: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
    for (fault, trial) in trials {
        if trial.found_by.is_none() && run.branches.contains(fault) {
            let size = GROUPS.get(trial.runs).copied().unwrap_or(usize::MAX);
            by_size.entry(size).or_default().push(*fault);
            trial.runs += 1;
        }
    }
    by_size.iter().flat_map(|(size, faults)| faults.chunks(*size).map(<[u32]>::to_vec)).collect()
}

/// Returns the faults of a group that make a run red by themselves, each with its checker.
fn culprits(
    group: &[u32],
    violated: &mut impl FnMut(&[u32]) -> Result<Option<String>, String>,
) -> Result<Vec<(u32, String)>, String> {
    match (violated(group)?, group) {
        (None, _) => Ok(Vec::new()),
        (Some(by), [fault]) => Ok(vec![(*fault, by)]),
        (Some(_), _) => {
            let (left, right) = group.split_at(group.len() / 2);
            Ok([culprits(left, violated)?, culprits(right, violated)?].concat())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_is_found_only_if_a_run_is_red_with_it_alone() {
        let mut violated = |on: &[u32]| {
            let is_red = on.contains(&3) || on.contains(&14) || on.contains(&6) && on.contains(&7);
            Ok(is_red.then(|| "ledger".to_owned()))
        };
        let found = culprits(&(1..=16).collect::<Vec<_>>(), &mut violated).unwrap();
        assert_eq!(found, [(3, "ledger".to_owned()), (14, "ledger".to_owned())]);
    }
}
