//! Measures the simulator: which faults does a hunt of a given length find?
//!
//! One hunt without a fault records its runs. These are then repeated, the cheapest first, each
//! with the faults that it reaches. Most faults that survive their first runs survive all, so they
//! are switched on together, and a red group is halved. A fault counts as found only if a run is
//! red with it alone, and one that is red only with others is dropped. So the share is a lower
//! bound of what a hunt for each fault would find.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use super::places::Place;
use super::schema::Schema;
use super::trials::{Fate, MEMORY_KB};
use super::{Options, line};
use crate::branches::RecordedRun;
use crate::parallel::{lock, parallel};
use crate::planted::program::{HANG, Program, VARIABLE};

/// The size of the groups in the first, second and third run that reaches a fault. After that all
/// are one group.
const GROUPS: [usize; 3] = [1, 6, 16];

/// A group is red if its run takes this many times as long as without a fault, and [`SLACK`] more.
/// A single fault counts as hanging only after the second factor.
const SLOWER_MAX: [u32; 2] = [3, 10];
const SLACK: Duration = Duration::from_secs(3);

/// The results of the runs with one fault.
#[derive(Clone, Debug, Default)]
struct Trial {
    /// Number of runs that have reached it.
    runs: usize,
    /// The checker that has found it.
    found_by: Option<String>,
    /// Whether it is not tried any more, because it makes groups red and no run by itself.
    is_dropped: bool,
}

/// The cause of a violation in a run with a group of faults.
#[derive(Debug, PartialEq, Eq)]
enum Culprit {
    /// A fault by itself, and the checker that has found it.
    Alone(u32, String),
    /// A fault together with others.
    Accomplice(u32),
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
    let simulator = schema.build_simulator()?;
    let mut runs = record(&simulator, hunt, options)?;
    runs.sort_by_key(|run| run.cost);
    let trial = |place: &&Place| {
        let found_by = match last.get(&place.name) {
            Some(Fate::Simulator(by)) => Some(by.clone()),
            Some(Fate::Tests | Fate::Unseen | Fate::Unreached) | None => None,
        };
        (place.id, Trial { found_by, ..Trial::default() })
    };
    let shared = Mutex::new((chosen.iter().map(trial).collect::<BTreeMap<_, _>>(), out));
    parallel(options.jobs, &runs, |run| {
        let arguments: [OsString; 4] =
            ["replay".into(), run.plan.clone().into(), "--world".into(), run.world.clone().into()];
        let violated = |faults: &[u32], slower_max: u32| {
            let faults: Vec<String> = faults.iter().map(u32::to_string).collect();
            let program = Program::new(simulator.clone()).with_variable(VARIABLE, faults.join(","));
            let program = program.with_limits(run.cost * slower_max + SLACK, MEMORY_KB);
            Ok::<_, String>(program.run_with(&arguments)?.violated.into_iter().next())
        };
        let groups = groups(&mut lock(&shared).0, run);
        for group in groups {
            for culprit in culprits(&group, &mut |faults| violated(faults, SLOWER_MAX[0]))? {
                let (fault, by) = match culprit {
                    Culprit::Alone(it, by) if by == HANG => (it, violated(&[it], SLOWER_MAX[1])?),
                    Culprit::Alone(it, by) => (it, Some(by)),
                    Culprit::Accomplice(it) => (it, None),
                };
                let (trials, out) = &mut *lock(&shared);
                let trial = trials.entry(fault).or_default();
                if trial.found_by.is_some() {
                    // A run beside this one has found it, too.
                    continue;
                }
                (trial.is_dropped, trial.found_by) = (true, by.clone());
                let place = chosen.iter().find(|place| place.id == fault).ok_or("no such fault")?;
                let verdict = line(place, &by.map_or(Fate::Unseen, Fate::Simulator));
                writeln!(out, "{verdict}").map_err(|error| error.to_string())?;
            }
        }
        Ok::<_, String>(())
    })?;
    let trials = &lock(&shared).0;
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
        if trial.found_by.is_none() && !trial.is_dropped && run.branches.contains(fault) {
            let size = GROUPS.get(trial.runs).copied().unwrap_or(usize::MAX);
            by_size.entry(size).or_default().push(*fault);
            trial.runs += 1;
        }
    }
    by_size.iter().flat_map(|(size, faults)| faults.chunks(*size).map(<[u32]>::to_vec)).collect()
}

/// Returns the faults that make the run of a group red.
fn culprits(
    group: &[u32],
    violated: &mut impl FnMut(&[u32]) -> Result<Option<String>, String>,
) -> Result<Vec<Culprit>, String> {
    let Some(by) = violated(group)? else { return Ok(Vec::new()) };
    if let [fault] = group {
        return Ok(vec![Culprit::Alone(*fault, by)]);
    }
    let half = group.len() / 2;
    let mut found = culprits(&group[..half], violated)?;
    found.extend(culprits(&group[half..], violated)?);
    if found.is_empty() {
        // The last fault of the shortest red beginning of the group.
        let (mut green, mut red) = (half, group.len());
        while green + 1 < red {
            let middle = green.midpoint(red);
            *(if violated(&group[..middle])?.is_some() { &mut red } else { &mut green }) = middle;
        }
        found.push(Culprit::Accomplice(group[green]));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_is_found_only_if_a_run_is_red_with_it_alone() {
        let mut violated = |on: &[u32]| {
            let is_red = on.contains(&14) || (on.contains(&2) && on.contains(&7));
            Ok(is_red.then(|| "ledger".to_owned()))
        };
        let found = culprits(&(1..=16).collect::<Vec<_>>(), &mut violated).unwrap();
        assert_eq!(found, [Culprit::Accomplice(7), Culprit::Alone(14, "ledger".to_owned())]);
    }
}
