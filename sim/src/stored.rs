//! Reads the plans in `sim/scenarios` and `sim/corpus`, and judges plans for tests: [`judge`].
//!
//! A test runs its plan in one world. With `CRONCLAVE_SIM_WORLDS=both`, as in `make soak`, it runs
//! in both.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use cronclave_sim_engine::plan::{Action, Expect, Plan};
use cronclave_sim_engine::run::{Look, World, run};

/// Both worlds.
pub const WORLDS: [World; 2] = [World::Heap, World::Madsim];

/// The variable that asks for both worlds.
const WORLDS_VARIABLE: &str = "CRONCLAVE_SIM_WORLDS";

/// The comment that names the only world in which a plan has to reach its situations.
const FOUND_IN: &str = "# found in world: ";

/// madsim extends each shorter wait to this time.
const MADSIM_WAIT_MIN_MICROS: u64 = 1_000;

/// Returns the world of a stored plan. About half of all names have each, and a new plan changes
/// that of no other.
pub fn world_of(name: &str) -> World {
    WORLDS[name.bytes().map(usize::from).sum::<usize>() % WORLDS.len()]
}

/// Returns the world in which `make sim` and the tests run the plan of a seed.
pub fn world_of_seed(plan: &Plan) -> World {
    if is_too_fast_for_madsim(plan) { World::Heap } else { World::Madsim }
}

/// The directory of the plans that verify the table of quorum sizes.
pub const QUORUM: &str = "scenarios/quorum";

/// Returns the names of these plans for a number of servers: with the leader among the lost
/// servers, and without. A single server is always the leader.
pub fn quorum_plans(size: usize) -> impl Iterator<Item = String> {
    let places = if size == 1 { &["lost"][..] } else { &["lost", "spared"] };
    places.iter().map(move |place| format!("{size}_leader_{place}"))
}

/// Returns a directory of this package.
pub fn directory(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

/// Returns the names of all plans in a directory of this package, without the extension.
///
/// # Errors
/// If the directory cannot be read.
pub fn names(of: &str) -> io::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(directory(of))? {
        let name = entry?.file_name();
        let name = name.to_str().and_then(|name| name.strip_suffix(".plan"));
        names.extend(name.map(str::to_owned));
    }
    Ok(names)
}

/// Reads a plan from a directory of this package.
///
/// # Errors
/// If it does not exist, or is not valid.
pub fn read(of: &str, name: &str) -> Result<Plan, String> {
    read_with_world(of, name).map(|(plan, _)| plan)
}

/// Reads a plan, and the world in which it was found if it names one.
fn read_with_world(of: &str, name: &str) -> Result<(Plan, Option<World>), String> {
    let path = directory(of).join(format!("{name}.plan"));
    let in_file = |error: String| format!("{}: {error}", path.display());
    let text = fs::read_to_string(&path).map_err(|error| in_file(error.to_string()))?;
    let found_in = text.lines().find_map(|line| line.strip_prefix(FOUND_IN)).map(|named| {
        let world = WORLDS.into_iter().find(|world| name_of(*world) == named);
        world.ok_or_else(|| in_file(format!("{named:?} is not a world")))
    });
    let plan = text.parse::<Plan>().map_err(|error| in_file(format!("{error}")))?;
    Ok((plan, found_in.transpose()?))
}

/// Runs a plan from a directory of this package. If it names the world in which it was found, it
/// runs there in place of `world`, and has to reach its situations only there.
///
/// # Errors
/// See [`judge`].
pub fn replay(of: &str, name: &str, world: World) -> Result<(), String> {
    let (plan, found_in) = read_with_world(of, name)?;
    let command = format!("replay sim/{of}/{name}.plan");
    for world in worlds_for(&plan, found_in.unwrap_or(world))? {
        let mut plan = plan.clone();
        if found_in.is_some_and(|own| own != world) {
            plan.steps.retain(|step| !matches!(step.action, Action::Expect(Expect::Situation(_))));
        }
        judge_in(&plan, world, &command)?;
    }
    Ok(())
}

/// Runs a plan in `world`, or in both. `command` are the arguments with which the simulator repeats
/// it.
///
/// # Errors
/// If there is a violation. The last line is the command that repeats the run.
pub fn judge(plan: &Plan, world: World, command: &str) -> Result<(), String> {
    worlds_for(plan, world)?.into_iter().try_for_each(|world| judge_in(plan, world, command))
}

/// Returns the worlds in which a test runs a plan: `world`, or both.
fn worlds_for(plan: &Plan, world: World) -> Result<Vec<World>, String> {
    match std::env::var(WORLDS_VARIABLE).unwrap_or_default().as_str() {
        "" | "both" if is_too_fast_for_madsim(plan) => Ok(vec![World::Heap]),
        "" => Ok(vec![world]),
        "both" => Ok(WORLDS.to_vec()),
        other => Err(format!("{WORLDS_VARIABLE} is {other:?}, but can only be \"both\"")),
    }
}

fn judge_in(plan: &Plan, world: World, command: &str) -> Result<(), String> {
    let report = run(plan, world, Look::default());
    let Some(first) = report.violation() else { return Ok(()) };
    let (checker, at, text) = (&first.checker, first.at, &first.text);
    let again = format!("replay: {} {command} --world {}", simulator(), name_of(world));
    Err(format!("{world:?}: {checker} at {at:?}: {text}\n{again}"))
}

/// Returns the name of a world, as `--world` takes it.
pub(crate) fn name_of(world: World) -> String {
    format!("{world:?}").to_lowercase()
}

/// Returns the path of the simulator that is built already: the running program, or the one that
/// Cargo has built together with the running test.
pub fn simulator() -> String {
    let running = std::env::current_exe().unwrap_or_default();
    let path = match running.parent().filter(|folder| folder.ends_with("deps")) {
        Some(folder) => folder.with_file_name("cronclave-sim"),
        None => running,
    };
    path.display().to_string()
}

/// Returns whether a plan measures the speed of a leader on disks that madsim cannot simulate.
fn is_too_fast_for_madsim(plan: &Plan) -> bool {
    plan.options.work > 0 && plan.options.sync.to < MADSIM_WAIT_MIN_MICROS
}
