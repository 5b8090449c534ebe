//! The short logs of small runs, in `sim/scenarios/examples/`: each plan there has its log beside
//! it. `make transcripts` writes the logs anew.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use cronclave_core::time::Mono;
use cronclave_sim_engine::plan::{Action, Plan};
use cronclave_sim_engine::run::{Detail, Look, World, run};
use cronclave_sim_engine::story::Story;
use cronclave_sim_engine::story::log::{Log, short_lines};

#[path = "../../../tests/transcripts/expected.rs"]
mod expected;

/// Returns the plans, in the order of their names.
fn plans() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/examples");
    let files = fs::read_dir(dir).expect("the examples are there");
    let files = files.map(|entry| entry.expect("the directory can be read").path());
    let is_plan = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "plan");
    let mut plans: Vec<PathBuf> = files.filter(is_plan).collect();
    plans.sort();
    plans
}

/// Runs a plan, and compares its log.
fn check(path: &Path) -> Result<(), String> {
    let text = fs::read_to_string(path).map_err(|error| error.to_string())?;
    let plan: Plan = text.parse().map_err(|error| format!("{}: {error}", path.display()))?;
    let look = Look { detail: Detail::Short, ..Look::default() };
    let report = run(&plan, World::Heap, look);
    if let Some(found) = report.violation() {
        return Err(format!("{}: {}: {}", path.display(), found.checker, found.text));
    }
    expected::check(&path.with_extension("log"), &log_of(&plan, &report.story))
}

/// Returns the short log from the first step `mark` to the end of the plan. Before that, the
/// cluster starts; after that, all faults end.
fn log_of(plan: &Plan, story: &Story) -> String {
    let mark = plan.steps.iter().find(|step| step.action == Action::Mark);
    let (begin, end) = (mark.map_or(Duration::ZERO, |mark| mark.at), plan.end);
    let mut lines = vec![Log::new(&story.hosts).header()];
    let is_shown = |at: &Mono| (begin..end).contains(&at.saturating_since(Mono::ZERO));
    lines.extend(short_lines(story).into_iter().filter(|(at, _)| is_shown(at)).map(|it| it.1));
    // No line ends with spaces, since editors remove them.
    lines.iter().map(|line| line.trim_end().to_owned() + "\n").collect()
}

#[test]
fn plans_give_the_logs_beside_them() {
    let plans = plans();
    assert!(plans.len() > 10, "the examples were not found");
    let found: Vec<String> = thread::scope(|scope| {
        let running: Vec<_> = plans.iter().map(|path| scope.spawn(|| check(path))).collect();
        running.into_iter().filter_map(|plan| plan.join().expect("a run ends").err()).collect()
    });
    assert!(found.is_empty(), "{}", found.join("\n"));
}
