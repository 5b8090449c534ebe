//! All commands that run past work do the same pieces of it.

mod soak;

use super::links::call;
use super::reruns::{HOUR, child, daily, night, shown};
use super::*;
use crate::dispatch::missing_work::{Past, Terms};
use crate::dispatch::run_times::period;
use crate::dispatch::timing::time_zone_of;
use crate::model::access::{Rank, Role};
use crate::model::backfill::{BackfillOptions, BackfillTimes};
use crate::planning::reruns::Selection;
use crate::planning::reruns::marks::Decision;

pub(super) const NIGHT: &str = "2026-12-24T13:00:00Z";
pub(super) const COMMANDS: [&str; 4] = ["rerun", "backfill", "rerun ID", "run --for"];

impl Cluster {
    pub(super) fn read(&self, past: Past) -> Past {
        let mut past = past.with_children(&Role::whole(Rank::Admin));
        while let Some((job, select)) = past.next_query() {
            past.read(self.store.page(&Query { job, open: Vec::new(), select }).unwrap());
        }
        past
    }

    pub(super) fn past(&self, period: (Wall, Wall)) -> Past {
        self.read(Past::new(&self.bench.state, &self.job(), period))
    }

    pub(super) fn meant(&self, text: &str) -> (Past, Wall) {
        let now = self.bench.now.wall;
        let past = self.read(Past::for_text(&self.bench.state, &self.job(), text, now).unwrap());
        let time = past.meant_by(text, now).unwrap();
        (past, time)
    }

    fn backfill_of(&self, (from, to): (Wall, Wall), terms: &Terms) -> Option<BackfillTimes> {
        let mut options = changed!(BackfillOptions::default(), from = from, to = to);
        (options.includes_lost, options.allows_repeats) =
            (terms.includes_lost, terms.allows_repeats);
        options.has_children = true;
        Some(self.past((from, to)).backfill(options, None, self.bench.now.wall).ok()?.runs)
    }

    /// Asks for the missing work of `job` at one time. `None` if that is refused.
    pub(super) fn repair(&mut self, command: &str, at: Wall, lost: bool) -> Option<()> {
        self.repair_with(command, at, &Terms::new(lost))
    }

    /// As `repair`. The commands that take a day get the date of `at` in UTC.
    pub(super) fn repair_with(&mut self, command: &str, at: Wall, terms: &Terms) -> Option<()> {
        let (state, job, now) = (&self.bench.state, self.job(), self.bench.now.wall);
        let day = &at.to_string()[..10];
        let command = match command {
            "rerun" => {
                let mut selection =
                    changed!(Selection::new(at, at), includes_lost = terms.includes_lost);
                selection.allows_repeats = terms.allows_repeats;
                RunCommand::Rerun(self.planner(selection).finish().command)
            }
            "backfill" => {
                let period = period(day, &time_zone_of(state, &job.spec), now).unwrap();
                RunCommand::Backfill(self.backfill_of(period, terms)?)
            }
            "rerun ID" => {
                let past = self.past((at, at));
                let is_run = |it: &&Arc<Execution>| it.time() == at && it.course.workflow.is_some();
                let work = past.of_run(past.pages[0].rows.iter().rfind(is_run)?, terms).ok()?;
                RunCommand::Repeat(work.complete().ok()?.rest.round?)
            }
            _ => {
                let (past, time) = self.meant(day);
                let rest = past.of_time(time, &Values::new(), terms).ok()??.rest;
                self.ask_for(&json!({}), Some(Arc::new(rest)));
                return Some(());
            }
        };
        self.command(command).ok()
    }

    /// Ends each process that starts, and returns their names in the order of the alphabet.
    pub(super) fn finish(&mut self, outcome_of: impl Fn(&str) -> Outcome) -> Vec<String> {
        let mut all = Vec::new();
        while let Some((order, node)) = self.running.pop() {
            let name = label(&order).replace("inner", &node);
            let result = RunResult::new(outcome_of(&name), String::new());
            self.apply(Command::Finished { execution: order.execution, result });
            all.push(name);
            assert!(all.len() < 20, "{all:?}");
        }
        all.sort();
        all
    }
}

/// Returns a fan-out beside a job that is called on the nodes `a` and `b`.
fn tree(has_inner_steps: bool) -> [Value; 4] {
    let (mut job, mut always) = (daily("job", 13), child("x-always", &["job"]));
    job["steps"] = json!([
        { "name": "fan", "for_each": [1, 2] }, call("inner"),
        { "name": "last", "parents": ["fan", "call"] }, { "name": "x-spare" },
    ]);
    always["run_on"] = json!("completion");
    let mut inner = json!({ "name": "inner", "tags": { "pair": "yes" } });
    if has_inner_steps {
        inner = json!({ "name": "inner", "steps": [inner] });
    }
    (job["params"], inner["params"]) = (json!({ "mode": "old" }), json!({ "size": 1 }));
    [job, inner, always, child("next", &["job"])]
}

type Edit = fn(&mut [Value; 4]);

/// Changes of the tree between its night and the repair. None of them adds work.
const EDITS: [(&str, Edit); 11] = [
    ("none", |_| ()),
    ("list", |[job, ..]| job["steps"][0]["for_each"] = json!(["2", 1])),
    ("default", |[job, ..]| job["params"]["mode"] = json!("new")),
    ("default of the called job", |[_, inner, ..]| inner["params"]["size"] = json!(2)),
    ("schedule", |[job, ..]| job["schedule"] = json!("0 3 * * *")),
    ("zone", |[job, ..]| job["timezone"] = json!("Pacific/Auckland")),
    ("tags", |[job, inner, ..]| {
        job["tags"] = json!({ "pair": "yes:1" });
        inner.pointer_mut("/steps/0").into_iter().for_each(|it| it["tags"]["dc"] = json!("1"));
        inner.pointer_mut("/tags").into_iter().for_each(|it| it["dc"] = json!("1"));
    }),
    ("order", |[job, ..]| job["steps"].as_array_mut().unwrap().reverse()),
    ("removed step", |[job, ..]| drop(job["steps"].as_array_mut().unwrap().pop())),
    ("command", |[job, ..]| job["steps"][0]["executor_config"] = json!({ "command": "new" })),
    ("parents", |[job, ..]| job["steps"][2]["parents"] = json!(["call", "x-spare", "fan"])),
];

/// Plays one combination of outcomes, edits the jobs, and repairs the night with a command.
fn repair_after(number: usize, command: &str, edit: usize) {
    use Outcome::{Failed, Lost, Succeeded};
    let (pieces, at) = (["a", "b", "fan[1]", "fan[2]"], time(NIGHT));
    let outcome_of = |name: &str| {
        let place = pieces.iter().position(|it| *it == name);
        place.map_or(Succeeded, |it| [Succeeded, Failed, Lost][number / 3_usize.pow(it as u32) % 3])
    };
    let (mut jobs, (name, change)) = (tree(number >= 81), EDITS[edit]);
    let (mut cluster, case) = (night(&jobs), (number, command, name, pieces.map(outcome_of)));
    for node in &mut cluster.bench.nodes[..2] {
        node.tags.insert("pair".to_owned(), "yes".to_owned());
    }
    cluster.drain("c");
    cluster.pass(MINUTE);
    assert_eq!(cluster.finish(outcome_of)[..4], pieces, "{case:?}");
    let missing = Vec::from_iter(pieces.into_iter().filter(|it| outcome_of(it) != Succeeded));
    change(&mut jobs);
    jobs.into_iter().take(2).filter(|_| edit > 0).for_each(|job| cluster.put(job));
    cluster.repair(command, at, false);
    if case.3.contains(&Lost) {
        assert_eq!(cluster.active(), "", "{case:?}");
        cluster.repair(command, at, true);
    }
    if let Some(&first) = missing.first() {
        let ran = cluster.finish(|it| if it == first { Failed } else { Succeeded });
        assert_eq!(ran, missing, "{case:?}");
        cluster.repair(command, at, false);
        assert_eq!(cluster.finish(|_| Succeeded), [first, "last", "next"], "{case:?}");
    }
    cluster.repair(command, at, true);
    cluster.assert_repaired();
}

/// Each command meets each combination of outcomes once, and each edit about fifteen times.
#[test]
fn each_command_does_exactly_the_missing_pieces_after_any_outcomes_and_edits() {
    let all = (0..2 * 81).flat_map(|it| COMMANDS.map(|command| (it, command)));
    all.enumerate()
        .for_each(|(at, (number, command))| repair_after(number, command, at % EDITS.len()));
}

#[test]
fn no_command_runs_a_marked_time_or_passes_a_failed_predecessor() {
    for command in COMMANDS {
        let mut job = daily("job", 13);
        job["steps"] = json!([{ "name": "pay" }]);
        let mut cluster = night(&[job.clone()]);
        cluster.fail("pay");
        cluster.pass(HOUR * 24);
        cluster.fail("pay");
        job["depends_on_past"] = json!(true);
        cluster.put(job);
        cluster.repair(command, time(NIGHT) + HOUR * 24, false);
        cluster.command(cluster.mark_of("job").unwrap()).unwrap();
        cluster.repair(command, time(NIGHT), true);
        assert_eq!(cluster.active(), "", "{command}");
        cluster.repair(command, time(NIGHT) + HOUR * 24, false);
        assert_eq!(cluster.variable("pay", "DATE"), "2026-12-25", "{command}");
    }
}

#[test]
fn backfill_leaves_out_a_day_that_is_done_meanwhile_and_its_failure_is_rerun() {
    let mut cluster = night(&[daily("job", 14)]);
    let period = (time("2026-12-01T00:00:00Z"), time("2026-12-03T00:00:00Z"));
    cluster
        .command(RunCommand::Backfill(cluster.backfill_of(period, &Terms::new(false)).unwrap()))
        .unwrap();
    cluster.ask(&json!({ "for": "2026-12-02" }));
    cluster.running.reverse();
    cluster.succeed("job");
    cluster.fail("job");
    let plan = |it: &Cluster| it.planner(Selection::new(period.0, period.1)).finish();
    assert_eq!(
        (cluster.active(), shown(&plan(&cluster))),
        (String::new(), vec!["job: whole run".to_owned()])
    );
    cluster.command(RunCommand::Rerun(plan(&cluster).command)).unwrap();
    cluster.succeed("job");
    assert_eq!(plan(&cluster).total, 0);
}

#[test]
fn backfill_with_children_has_the_failed_child_of_a_good_day() {
    let mut cluster = night(&[daily("job", 13), child("child", &["job"])]);
    cluster.succeed("job");
    cluster.fail("child");
    let plan = cluster.backfill_of((time(NIGHT), time(NIGHT)), &Terms::new(false)).unwrap();
    let children = Selection::for_children(&cluster.bench.state, &plan, &Role::whole(Rank::Admin));
    assert_eq!(shown(&cluster.planner(children.unwrap()).finish()), ["child: whole run"]);
}

#[test]
fn run_that_waits_leaves_room_for_its_dependency_and_the_parent_of_that() {
    let mut job = daily("job", 13);
    job["steps"] = json!([
        { "name": "wait", "executor": "wait", "executor_config": { "job": "z", "timeout": "5m" } },
        { "name": "build", "parents": ["wait"] },
    ]);
    let mut cluster = night(&[job, daily("y", 13), child("z", &["y"])]);
    cluster.fail("y");
    cluster.pass(HOUR);
    cluster.rerun(|it| it.at_once = 1);
    cluster.succeed("y z");
    cluster.pass(MINUTE);
    cluster.succeed("build");
    cluster.assert_repaired();
}

pub(super) fn decision() -> Decision {
    Decision::new("ada".to_owned(), "by hand").unwrap()
}

#[test]
fn marked_time_needs_the_results_that_its_children_read() {
    let mut clean = child("clean", &["job"]);
    clean["executor_config"] =
        json!({ "command": "rm -r /data/$CRONCLAVE_IN_FILE", "shell": "true" });
    let mut cluster = night(&[daily("job", 13), clean]);
    cluster.fail("job");
    assert!(cluster.mark_of("job").unwrap_err().contains("--result file=VALUE"));
    let planner =
        cluster.planner(Selection::for_mark(&job_name("job"), (time(NIGHT), time(NIGHT))));
    let mark = planner
        .mark(&job_name("job"), decision().with_results(values(&json!({ "file": "a" })), &[]));
    cluster.command(RunCommand::MarkDone(mark.unwrap())).unwrap();
    assert_eq!(cluster.variable("clean", "IN_FILE"), "a");
}

#[test]
fn marked_step_of_a_run_with_other_parameters_makes_up_for_nothing() {
    let mut job = daily("job", 13);
    (job["steps"], job["params"]) = (json!([{ "name": "pay" }]), json!({ "mode": "real" }));
    let mut cluster = night(&[job]);
    cluster.fail("pay");
    let run = cluster.ask(&json!({ "for": NIGHT, "params": { "mode": "dry" } })).first;
    cluster.fail("pay");
    cluster.repeat(run, decision().about_step("pay".to_owned(), Values::new()), None);
    assert_eq!(cluster.row(run).outcome, Outcome::Succeeded);
    assert_eq!(cluster.missing(|_| ()).runs.len(), 1);
    let problems = cluster.bench.state.problems_of(&job_name("job"));
    assert_eq!(problems.iter().map(|it| it.arrears.count).sum::<u64>(), 1);
}

#[test]
fn mark_for_a_time_with_a_fraction_does_not_reach_the_next_second() {
    let mut cluster = night(&[daily("job", 13)]);
    cluster.fail("job");
    let (job, at) = (job_name("job"), time("2026-12-24T12:59:59.158243Z"));
    let planner = cluster.planner(Selection::for_mark(&job, (at, at)));
    assert!(planner.mark(&job, decision()).is_err());
}

#[test]
fn marked_fan_out_needs_a_result_for_each_item() {
    let mut cluster = Cluster::new(json!({ "steps": [
        { "name": "export", "for_each": [1, 2], "results": ["file"] },
        { "name": "load", "parents": ["export"] },
    ] }));
    let run = cluster.run();
    cluster.give("export[1]", json!({ "file": "a" }));
    cluster.fail("export[2]");
    let mark = |results| decision().about_step("export".to_owned(), values(&results));
    for results in [json!({}), json!({ "file": "b" }), json!({ "file": ["b"] })] {
        assert!(
            cluster.plan(run, mark(results), None).unwrap_err().to_string().contains("all 2 items")
        );
    }
    cluster.repeat(run, mark(json!({ "file": r#"["a", "b"]"# })), None);
    assert_eq!(cluster.variable("load", "IN_FILE"), r#"["a","b"]"#);
}
