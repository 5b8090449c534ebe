//! Commands for one plan: run, replay, repeat, shrink.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cronclave_core::codec::text_encoding;
use cronclave_sim::shrink::{self, Limits, run_safely};
use cronclave_sim_engine::plan::{Plan, chain, generate};
use cronclave_sim_engine::run::{Class, Detail, Look, Report, World};
use cronclave_sim_engine::story::log::{self, Log};
use cronclave_sim_engine::story::{REPLAY, page};

use crate::{LogLength, Show, WorldName, refuse};

/// Shows the path of this program, for commands that repeat a run.
pub(crate) const SELF: ThisProgram = ThisProgram;

pub(crate) struct ThisProgram;

impl std::fmt::Display for ThisProgram {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&cronclave_sim::stored::simulator())
    }
}

/// Returns the plan of a seed, or its chain while no cell is filled.
pub(crate) fn drawn(seed: u64, is_chain: bool) -> Plan {
    if is_chain { chain(seed, &BTreeSet::new()) } else { generate(seed) }
}

/// Returns the plan or the chain of a seed, with a planted fault if one is named.
fn plan_of(seed: u64, is_chain: bool, mutant: Option<String>) -> Result<Plan, String> {
    let mut plan = drawn(seed, is_chain);
    plan.options.mutant = mutant;
    // Parsing the text also checks the plan.
    plan.to_string().parse::<Plan>().map_err(|error| error.to_string())
}

pub(crate) fn run(seed: Option<u64>, is_chain: bool, mutant: Option<String>, show: &Show) -> u8 {
    let seed = seed.unwrap_or_else(rand::random);
    let planted = mutant.as_ref().map(|name| format!(" --mutant {name}")).unwrap_or_default();
    let chain = if is_chain { " --chain" } else { "" };
    match plan_of(seed, is_chain, mutant) {
        Ok(plan) => show_run(&plan, show, &format!("{SELF} run {seed}{chain}{planted}")),
        Err(reason) => refuse(&reason),
    }
}

pub(crate) fn replay(path: &Path, seed: Option<u64>, show: &Show) -> u8 {
    match (read(path), seed) {
        (Ok(plan), None) => show_run(&plan, show, &format!("{SELF} replay {}", path.display())),
        (Ok(plan), Some(seed)) => {
            let again = format!("{SELF} replay {} --seed {seed}", path.display());
            show_run(&plan.under(seed), show, &again)
        }
        (Err(reason), _) => refuse(&reason),
    }
}

pub(crate) fn read(path: &Path) -> Result<Plan, String> {
    let bytes = fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let text = String::from_utf8_lossy(&text_encoding::plain(&bytes)).into_owned();
    text.parse().map_err(|error| format!("{}: {error}", path.display()))
}

/// Prints the plan before anything can fail, then the log and the result. The last line of a
/// failure is the command that repeats it.
fn show_run(plan: &Plan, show: &Show, replay: &str) -> u8 {
    println!("{plan}");
    let detail = match (show.log, &show.html) {
        (LogLength::Full, _) | (_, Some(_)) => Detail::Full,
        (LogLength::Short, None) => Detail::Short,
        (LogLength::None, None) => Detail::Nothing,
    };
    let world = show.world.for_plan(plan);
    let replay = format!("{replay}{}", world_option(world));
    let print_link = |violated_at| {
        if let Some(url) = &show.lab {
            println!("lab: {}", lab_link(url, plan, violated_at));
        }
    };
    match run_safely(plan, world, Look { detail, traced: show.traced, ..Look::default() }) {
        Ok(report) => {
            let violated_at = report.violation().map(|found| found.at);
            let aims = plan.aims().count();
            if aims > 0 {
                let struck = report.hits.iter().filter(|hit| hit.has_effect).count();
                println!("{struck} of {aims} aims have struck");
            }
            let code = print_result(report, show, &replay);
            print_link(violated_at);
            if code != 0 {
                println!("replay: {replay}");
            }
            code
        }
        Err(text) => {
            print_link(None);
            println!("violated unwinds: {text}\nreplay: {replay}");
            Class::Crash.exit_code()
        }
    }
}

/// Returns what a command needs to repeat a run in this world.
fn world_option(world: World) -> &'static str {
    match world {
        World::Heap => "",
        World::Madsim => " --world madsim",
    }
}

fn print_result(mut report: Report, show: &Show, replay: &str) -> u8 {
    report.story.options.push((REPLAY.to_owned(), replay.to_owned()));
    match show.log {
        LogLength::None => {}
        LogLength::Short => {
            println!("{}", Log::new(&report.story.hosts).header());
            log::short_lines(&report.story).iter().for_each(|(_, line)| println!("{line}"));
        }
        LogLength::Full => println!("{}", log::render(&report.story).trim_end()),
    }
    if let Some(path) = &show.html
        && let Err(error) = fs::write(path, page::render(&report.story))
    {
        return refuse(&format!("{}: {error}", path.display()));
    }
    println!(
        "{:.3} s simulated, {} turns, {} writes acknowledged, {} reads, {} starts, hash {:016x}",
        report.simulated.as_secs_f64(),
        report.counts.turns,
        report.counts.acked,
        report.counts.read,
        report.counts.starts,
        report.hash
    );
    for (checker, count) in &report.comparisons {
        println!("{count:>10} comparisons by {checker}");
    }
    for (situation, count) in report.coverage.counts().filter(|(_, count)| *count > 0) {
        println!("{count:>10} times: {}", situation.as_str());
    }
    for found in &report.violations {
        println!("violated {}: {} (at {:.6} s)", found.checker, found.text, found.at.as_secs_f64());
    }
    report.violation().map_or(0, |found| Class::of(&found.checker).exit_code())
}

pub(crate) fn shrink(
    (what, is_chain): (&str, bool),
    world: WorldName,
    seconds: u64,
    mutant: Option<String>,
    out: Option<PathBuf>,
) -> u8 {
    let plan = match what.parse::<u64>() {
        Ok(seed) => plan_of(seed, is_chain, mutant),
        Err(_) if is_chain => Err(format!("--chain is only for seeds, and {what} is none")),
        Err(_) if mutant.is_some() => {
            Err(format!("--mutant is only for seeds: add the line `mutant NAME` to {what}"))
        }
        Err(_) => read(Path::new(what)),
    };
    let plan = match plan {
        Ok(plan) => plan,
        Err(reason) => return refuse(&reason),
    };
    let world = world.for_plan(&plan);
    let before = (plan.faults(), plan.steps.len());
    let limits = Limits { time: Duration::from_secs(seconds), ..Limits::default() };
    let Some(shrunk) = shrink::shrink(&plan, world, limits) else {
        println!("nothing is violated");
        return 0;
    };
    let name = shrunk.checker.replace(' ', "-");
    let seed = plan.options.seed;
    let out = out.unwrap_or_else(|| PathBuf::from(format!("sim/corpus/{name}-{seed}.plan")));
    let head = format!("# {}: {}\n# Made smaller from {what}.\n", shrunk.checker, shrunk.text);
    if let Err(error) = fs::write(&out, format!("{head}{}", shrunk.plan)) {
        return refuse(&format!("{}: {error}", out.display()));
    }
    println!("{}", shrunk.plan);
    println!(
        "{} faults of {} steps became {} of {} in {} runs",
        before.0,
        before.1,
        shrunk.plan.faults(),
        shrunk.plan.steps.len(),
        shrunk.runs
    );
    println!("violated {}: {}", shrunk.checker, shrunk.text);
    println!("replay: {SELF} replay {}{}", out.display(), world_option(world));
    Class::of(&shrunk.checker).exit_code()
}

/// Returns the hash of a traced run of a plan.
pub(crate) fn hash_here(plan: &Plan, world: World) -> Result<u64, String> {
    let look = Look { traced: true, ..Look::default() };
    run_safely(plan, world, look).map(|report| report.hash)
}

/// Returns the hash of a traced run in another process.
pub(crate) fn hash_elsewhere(seed: u64, world: World) -> Result<u64, String> {
    // A build during a hunt replaces the file, but this link still leads to the running program.
    let program = match cfg!(target_os = "linux") {
        true => "/proc/self/exe".into(),
        false => std::env::current_exe().map_err(|error| error.to_string())?,
    };
    let world = match world {
        World::Heap => "heap",
        World::Madsim => "madsim",
    };
    let arguments = ["run", &seed.to_string(), "--traced", "--world", world];
    let output = Command::new(program).args(arguments).output();
    let output = output.map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&output.stdout);
    let hash = text.lines().find_map(|line| line.split_once(", hash ").map(|(_, hash)| hash));
    let hash = hash.and_then(|hash| u64::from_str_radix(hash.trim(), 16).ok());
    hash.ok_or_else(|| "the other process prints no hash".to_owned())
}

pub(crate) fn twice(seed: u64) -> u8 {
    let plan = match plan_of(seed, false, None) {
        Ok(plan) => plan,
        Err(reason) => return refuse(&reason),
    };
    for world in [World::Heap, World::Madsim] {
        let hashes =
            [hash_here(&plan, world), hash_here(&plan, world), hash_elsewhere(seed, world)];
        println!("{world:?}: {hashes:016x?}");
        if hashes[0].is_err() || hashes.windows(2).any(|pair| pair[0] != pair[1]) {
            println!("violated determinism: the same seed gives different runs");
            println!("replay: {SELF} twice {seed}");
            return Class::Correctness.exit_code();
        }
    }
    0
}

/// Returns the link that replays a plan in the lab at `url`. It opens shortly before the violation,
/// if there is one.
fn lab_link(url: &str, plan: &Plan, violated_at: Option<Duration>) -> String {
    const LEAD_IN: Duration = Duration::from_secs(2);
    let page = url.split_once('#').map_or(url, |(page, _)| page);
    let plan = plan.short_text().replace(' ', "+").replace('\n', ";");
    let time = violated_at.map(|at| format!("&t={}", at.saturating_sub(LEAD_IN).as_secs()));
    format!("{page}#plan={plan}{}", time.unwrap_or_default())
}
