//! Faults by the hundred: many small changes of the pure half, to see which of them no test finds.
//!
//! [`places`] finds where the sources can be changed, [`schema`] builds one program with all faults
//! in it, each behind a switch, and [`trials`] switches on one after the other and runs the tests.
//! The faults that survive show which unit tests and checkers are missing. Those that no user could
//! notice are listed with a reason in a file ([`read_excuses`]) and do not count. With
//! [`Options::blind`], a hunt of the simulator is the only judge.
//!
//! | column | what |
//! |---|---|
//! | `faults` | number of faults that were tried |
//! | `tests`, `simulator` | found by a unit test; of the others, found by a checker |
//! | `unseen` | survived, although tests or seeds reach them |
//! | `excused` | survived, and no user could notice them |
//! | `unreached` | survived, since no test and no seed reaches them |
//! | `found` | the share of those that are not excused |

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

mod blind;
pub mod edits;
pub mod places;
pub mod schema;
pub mod trials;

use places::Place;
use schema::Schema;
use trials::{Bench, Fate};

use crate::parallel::{lock, parallel};

/// Number of seeds that are mapped for each seed that a fault gets: not every seed reaches it.
const SEEDS_MAPPED: u64 = 5;

/// Options of [`run`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of faults to try, spread over the modules by their size; all if there is none.
    pub count: Option<usize>,
    /// Only faults of these modules; of all if the list is empty.
    pub modules: Vec<String>,
    /// Number of the sample that is drawn.
    pub sample: u64,
    /// The most seeds of the simulator for a fault. With 0 the simulator is not built.
    pub seeds: usize,
    /// Number of runs at the same time.
    pub jobs: usize,
    /// Tries only the faults that survived the last run with this directory, and keeps its other
    /// results.
    pub again: bool,
    /// Lets a hunt with these arguments judge the faults, and nothing else.
    pub blind: Option<Vec<String>>,
    /// The root of the workspace.
    pub workspace: PathBuf,
    /// The directory of the build.
    pub dir: PathBuf,
}

/// Plants faults, prints what finds them, and returns whether all that count were found.
///
/// # Errors
/// If the faults cannot be built or run, with the reason.
pub fn run(options: &Options, out: &mut (impl Write + Send)) -> Result<bool, String> {
    let failed = |error: io::Error| error.to_string();
    let excuses = options.workspace.join("sim/src/mutants/excused.txt");
    let excuses = fs::read_to_string(&excuses).map_err(failed)?;
    let excuses = read_excuses(&excuses)?;
    fs::create_dir_all(&options.dir).map_err(failed)?;
    let memory = options.dir.join("fates");
    let last = read_fates(&fs::read_to_string(&memory).unwrap_or_default());
    let schema = Schema::write(&options.workspace, &options.dir, out)?;
    let chosen = choose(&schema.places, &last, options)?;
    let last = if options.again { last } else { BTreeMap::new() };
    let fates = match &options.blind {
        Some(hunt) => blind::judge(&schema, &chosen, (hunt, &last), options, out)?,
        None => judge(&schema, &chosen, (&memory, last), options, out)?,
    };
    let trials: Vec<(&Place, Fate)> = chosen.into_iter().zip(fates).collect();
    let fates = trials.iter().map(|(place, fate)| (place.name.clone(), fate.clone())).collect();
    write_fates(&memory, &fates).map_err(failed)?;
    let known: BTreeSet<&str> = schema.places.iter().map(|place| &*place.name).collect();
    for name in excuses.keys().filter(|name| !known.contains(name.as_str())) {
        writeln!(out, "excused, and not there any more: {name}").map_err(failed)?;
    }
    out.write_all(report(&trials, &excuses).as_bytes()).map_err(failed)?;
    let is_fine = |(place, fate): &(&Place, Fate)| {
        matches!(fate, Fate::Tests | Fate::Simulator(_)) || excuses.contains_key(&place.name)
    };
    Ok(trials.iter().all(is_fine))
}

/// Returns the faults to try. A run without any would pass, so that is an error.
fn choose<'a>(
    places: &'a [Place],
    last: &BTreeMap<String, Fate>,
    options: &Options,
) -> Result<Vec<&'a Place>, String> {
    let modules: BTreeSet<&str> = places.iter().map(Place::module).collect();
    if let Some(name) = options.modules.iter().find(|name| !modules.contains(name.as_str())) {
        let known = Vec::from_iter(modules).join(", ");
        return Err(format!("there is no module {name:?}: use one of {known}"));
    }
    let chosen = match options.again {
        true => places.iter().filter(|place| last.contains_key(&place.name)).collect(),
        false => sample(places, options),
    };
    match (chosen.is_empty(), options.again) {
        (true, true) => Err("there is no earlier run to continue: leave out --again".to_owned()),
        (true, false) => Err("no fault is selected: --count must be at least 1".to_owned()),
        (false, _) => Ok(chosen),
    }
}

/// Builds a simulator that counts the branches of the core, and returns its path.
///
/// # Errors
/// If it cannot be built, with the reason.
pub fn build_simulator(options: &Options, out: &mut impl Write) -> Result<PathBuf, String> {
    fs::create_dir_all(&options.dir).map_err(|error| error.to_string())?;
    Schema::write(&options.workspace, &options.dir, out)?.build_simulator()
}

/// Tries each fault that is not found in `last` with the unit tests, seeds and plans that reach it.
fn judge(
    schema: &Schema,
    chosen: &[&Place],
    (memory, last): (&Path, BTreeMap<String, Fate>),
    options: &Options,
    out: &mut (impl Write + Send),
) -> Result<Vec<Fate>, String> {
    let failed = |error: io::Error| error.to_string();
    let bench = Bench::new(schema, options.seeds as u64 * SEEDS_MAPPED, options.jobs)?;
    // A run that is interrupted has saved its results so far, and `again` continues from there.
    let progress = Mutex::new((out, last.clone()));
    parallel(options.jobs, chosen, |place| {
        if let Some(found @ (Fate::Tests | Fate::Simulator(_))) = last.get(&place.name) {
            return Ok(found.clone());
        }
        let fate = bench.judge(place, options.seeds)?;
        let (out, so_far) = &mut *lock(&progress);
        writeln!(out, "{}", line(place, &fate)).map_err(failed)?;
        so_far.insert(place.name.clone(), fate.clone());
        write_fates(memory, so_far).map_err(failed)?;
        Ok(fate)
    })
}

/// Returns some of the places of each module. The choice depends only on the names of the places:
/// a change elsewhere leaves the sample as it is.
fn sample<'a>(places: &'a [Place], options: &Options) -> Vec<&'a Place> {
    let wanted = |place: &&Place| {
        options.modules.is_empty() || options.modules.iter().any(|name| name == place.module())
    };
    let all: Vec<&Place> = places.iter().filter(wanted).collect();
    let Some(count) = options.count.filter(|count| *count < all.len()) else { return all };
    let drawn = |place: &&Place| {
        let mut hasher = DefaultHasher::new();
        (options.sample, &place.name).hash(&mut hasher);
        hasher.finish()
    };
    let mut chosen = Vec::new();
    for module in all.iter().map(|place| place.module()).collect::<BTreeSet<_>>() {
        let mut own: Vec<&Place> =
            all.iter().copied().filter(|place| place.module() == module).collect();
        let share = (own.len() * count).div_ceil(all.len());
        own.sort_by_key(drawn);
        chosen.extend(own.into_iter().take(share));
    }
    chosen
}

/// Reads the changes that no user could notice: a line with the name of the fault, as the table
/// prints it, and under it the reason, indented.
///
/// # Errors
/// If a fault has no reason.
pub fn read_excuses(text: &str) -> Result<BTreeMap<String, String>, String> {
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    let mut excuses: BTreeMap<String, String> = BTreeMap::new();
    let mut names: Vec<&str> = Vec::new();
    let mut is_told = true;
    for line in lines {
        match line.strip_prefix("    ") {
            Some(reason) => {
                for name in &names {
                    let excuse = excuses.entry((*name).to_owned()).or_default();
                    excuse.push_str(reason);
                    excuse.push(' ');
                }
                is_told = true;
            }
            None => {
                // Several faults can share a reason.
                if is_told {
                    names.clear();
                }
                names.push(line);
                is_told = false;
            }
        }
    }
    match names.last().filter(|_| !is_told) {
        Some(name) => Err(format!("{name} is excused without a reason")),
        None => Ok(excuses),
    }
}

fn word(fate: &Fate) -> String {
    match fate {
        Fate::Tests => "tests".to_owned(),
        Fate::Simulator(by) => format!("simulator: {by}"),
        Fate::Unseen => "UNSEEN".to_owned(),
        Fate::Unreached => "UNREACHED".to_owned(),
    }
}

fn read_fates(text: &str) -> BTreeMap<String, Fate> {
    let read = |line: &str| {
        let (word, name) = line.split_once('\t')?;
        let fate = match word {
            "tests" => Fate::Tests,
            "UNSEEN" => Fate::Unseen,
            "UNREACHED" => Fate::Unreached,
            other => Fate::Simulator(other.strip_prefix("simulator: ")?.to_owned()),
        };
        Some((name.to_owned(), fate))
    };
    text.lines().filter_map(read).collect()
}

fn write_fates(path: &Path, fates: &BTreeMap<String, Fate>) -> io::Result<()> {
    let lines: Vec<String> =
        fates.iter().map(|(name, fate)| format!("{}\t{name}", word(fate))).collect();
    fs::write(path, lines.join("\n"))
}

fn line(place: &Place, fate: &Fate) -> String {
    format!("{:<28} :{} {}", word(fate), place.line, place.name)
}

/// Results for the faults of one module.
#[derive(Default)]
struct Sums {
    faults: usize,
    tests: usize,
    simulator: usize,
    unseen: usize,
    excused: usize,
    unreached: usize,
}

/// Returns the table of the modules, the number of faults that each checker found, and a list of
/// those that survived.
fn report(trials: &[(&Place, Fate)], excuses: &BTreeMap<String, String>) -> String {
    let mut modules: BTreeMap<&str, Sums> = BTreeMap::new();
    let mut checkers: BTreeMap<&str, usize> = BTreeMap::new();
    let (mut unseen, mut unreached) = (String::new(), String::new());
    for (place, fate) in trials {
        let is_excused = excuses.contains_key(&place.name);
        for module in [place.module(), "all"] {
            let sums = modules.entry(module).or_default();
            sums.faults += 1;
            match fate {
                Fate::Tests => sums.tests += 1,
                Fate::Simulator(_) => sums.simulator += 1,
                Fate::Unseen | Fate::Unreached if is_excused => sums.excused += 1,
                Fate::Unseen => sums.unseen += 1,
                Fate::Unreached => sums.unreached += 1,
            }
        }
        let listed = format!("  {}:{} {}\n", place.file, place.line, place.name);
        match fate {
            Fate::Simulator(by) => *checkers.entry(by).or_default() += 1,
            Fate::Unseen if !is_excused => unseen.push_str(&listed),
            Fate::Unreached if !is_excused => unreached.push_str(&listed),
            Fate::Tests | Fate::Unseen | Fate::Unreached => {}
        }
    }
    let mut text =
        String::from("module      faults  tests  simulator  unseen  excused  unreached  found\n");
    for (module, sums) in &modules {
        let (found, counted) = (sums.tests + sums.simulator, sums.faults - sums.excused);
        text.push_str(&format!(
            "{module:<10}  {:>6}  {:>5}  {:>9}  {:>6}  {:>7}  {:>9}  {:>4} %\n",
            sums.faults,
            sums.tests,
            sums.simulator,
            sums.unseen,
            sums.excused,
            sums.unreached,
            (100 * found).checked_div(counted).unwrap_or(100),
        ));
    }
    for (checker, count) in &checkers {
        text.push_str(&format!("{checker}: {count}\n"));
    }
    for (head, list) in [("reached and unseen", &unseen), ("not reached", &unreached)] {
        if !list.is_empty() {
            text.push_str(&format!("{head}:\n{list}"));
        }
    }
    text
}

#[cfg(test)]
mod tests;
