//! Tests of repairs after an edit that adds work, or of which the record cannot tell.

use std::collections::BTreeSet;

use super::links::call;
use super::missing_work::{COMMANDS, NIGHT};
use super::reruns::{HOUR, child, daily, night};
use super::*;
use crate::dispatch::missing_work::Terms;
use crate::model::access::{Rank, Role};
use crate::model::backfill::{BackfillOptions, Redo};
use crate::model::workflow_run::RepeatFrom;
use crate::planning::report::{Options, Reporter};
use crate::planning::reruns::Selection;
use crate::verdict::Verdict;

fn with_steps(steps: Value) -> Value {
    let mut job = daily("job", 13);
    job["steps"] = steps;
    job
}

fn allowed() -> Terms {
    Terms::new(false).with_repeats(true)
}

impl Cluster {
    pub(super) fn refusal(&self, terms: &Terms) -> String {
        let at = time(NIGHT);
        self.past((at, at)).of_time(at, &Values::new(), terms).unwrap_err().to_string()
    }

    /// Returns the times that a backfill would run, followed by its notes.
    fn backfill_notes(
        &self,
        (from, to): (&str, &str),
        set: fn(&mut BackfillOptions),
    ) -> (usize, String) {
        let mut options = changed!(BackfillOptions::default(), from = time(from), to = time(to));
        set(&mut options);
        let plan = self
            .past((options.from, options.to))
            .backfill(options, None, self.bench.now.wall)
            .unwrap();
        (plan.runs.times.len(), plan.notes.into_values().collect())
    }
}

#[test]
fn items_are_known_by_their_values_through_any_lists() {
    let job = |list: Value| with_steps(json!([{ "name": "pay", "for_each": list }]));
    for command in COMMANDS {
        let mut cluster = night(&[job(json!(["eu", "us", "us", "aisa"]))]);
        cluster.finish(|it| if it == "pay[aisa]" { Outcome::Failed } else { Outcome::Succeeded });
        cluster.put(job(json!(["asia", "us"])));
        cluster.repair(command, time(NIGHT), false);
        assert_eq!(cluster.finish(|_| Outcome::Failed), ["pay[asia]"], "{command}");
        cluster.put(job(json!(["us", "eu", "us", "us", "asia"])));
        cluster.repair(command, time(NIGHT), false);
        assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["pay[asia]", "pay[us]"], "{command}");
        cluster.assert_repaired();
    }
}

#[test]
fn work_of_which_the_record_cannot_tell_needs_consent() {
    let mail = json!({ "name": "mail" });
    let edits = [
        (with_steps(json!([{ "name": "payment" }, mail])), "the finished step pay", "mail payment"),
        (with_steps(json!([{ "name": "pay" }, mail])), "", "mail"),
        (with_steps(json!([{ "name": "pay" }, mail, { "name": "new" }])), "", "mail new"),
        (daily("job", 13), "step pay (run", "job"),
    ];
    for (command, (job, why, ran)) in
        COMMANDS.into_iter().flat_map(|it| edits.iter().map(move |edit| (it, edit)))
    {
        if command == "rerun ID" && *ran == "job" {
            continue;
        }
        let mut cluster = night(&[with_steps(json!([{ "name": "pay" }, mail]))]);
        cluster.succeed("pay");
        cluster.fail("mail");
        cluster.put(job.clone());
        if !why.is_empty() {
            let refusal = cluster.refusal(&Terms::new(true));
            assert!(refusal.contains(why) && refusal.contains("--allow-repeats"), "{refusal}");
            cluster.repair(command, time(NIGHT), true);
            assert_eq!(cluster.active(), "", "{command}: {ran}");
        }
        cluster.repair_with(command, time(NIGHT), &Terms::new(false).with_repeats(!why.is_empty()));
        assert_eq!(cluster.finish(|_| Outcome::Succeeded).join(" "), *ran, "{command}");
    }
}

#[test]
fn step_that_was_removed_and_has_come_back_stays_done() {
    let both = with_steps(json!([{ "name": "pay" }, { "name": "mail" }]));
    let mut cluster = night(std::slice::from_ref(&both));
    cluster.succeed("pay");
    cluster.fail("mail");
    cluster.put(with_steps(json!([{ "name": "mail" }])));
    cluster.repair("run --for", time(NIGHT), false);
    cluster.fail("mail");
    cluster.put(both);
    cluster.repair("run --for", time(NIGHT), false);
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["mail"]);
    cluster.assert_repaired();
}

#[test]
fn step_that_comes_back_as_an_approval_waits_for_a_decision() {
    let mail = json!({ "name": "mail", "parents": ["check"] });
    for command in COMMANDS {
        let mut cluster = night(&[with_steps(json!([{ "name": "check" }, mail]))]);
        cluster.succeed("check");
        cluster.fail("mail");
        cluster.put(with_steps(json!([{ "name": "mail" }])));
        cluster.repair(command, time(NIGHT), false);
        cluster.fail("mail");
        cluster.put(with_steps(json!([{ "name": "check", "executor": "approval" }, mail])));
        cluster.repair(command, time(NIGHT), false);
        assert!(cluster.bench.state.waiting().any(|it| it.is_approval()), "{command}");
        assert!(!cluster.active().contains("mail"), "{command}");
    }
}

#[test]
fn step_that_gets_or_loses_its_list_needs_consent() {
    let job = |list: Value| with_steps(json!([{ "name": "pay", "for_each": list }]));
    let mut cluster = night(&[job(json!([1, 2]))]);
    cluster.succeed("pay[1]");
    cluster.fail("pay[2]");
    cluster.put(with_steps(json!([{ "name": "pay" }])));
    assert!(cluster.refusal(&Terms::new(true)).contains("got or lost its for_each"));
    cluster.repair_with("rerun", time(NIGHT), &allowed());
    assert_eq!(cluster.active(), "pay");
}

#[test]
fn changed_input_needs_consent_and_what_the_job_asks_for_is_only_listed() {
    let mut cluster = night(&[with_steps(json!([
        { "name": "create", "results": ["id"] }, { "name": "bill", "parents": ["create"] },
        { "name": "send", "parents": ["bill"] },
        { "name": "drop", "run_on": "always", "undoes": ["create"] },
    ]))]);
    cluster.give("create", json!({ "id": "1" }));
    cluster.succeed("bill");
    cluster.fail("send");
    cluster.succeed("drop");
    let refusal = cluster.refusal(&Terms::new(true));
    assert!(
        refusal.contains("again: step bill (its input from step create changes);"),
        "{refusal}"
    );
    assert_eq!(cluster.missing(|_| ()).total, 0);
    let plan = cluster.missing(|it| it.allows_repeats = true);
    let listed = plan.runs[0].repeats.iter().map(|it| (&*it.reason, it.needs_consent));
    assert_eq!(
        Vec::from_iter(listed),
        [
            ("its input from step create changes", true),
            ("it was undone", false),
            ("it has run_on: always", false)
        ]
    );
}

#[test]
fn no_way_to_ask_for_everything_includes_lost_work() {
    let at = time(NIGHT);
    for (jobs, lost) in [
        ([with_steps(json!([{ "name": "a" }, { "name": "b" }])), child("next", &["job"])], "b"),
        ([daily("job", 13), child("next", &["job"])], "job"),
        ([daily("job", 13), child("next", &["job"])], "next"),
    ] {
        let mut cluster = night(&jobs);
        cluster.finish(|it| if it == lost { Outcome::Lost } else { Outcome::Succeeded });
        let past = cluster.past((at, at));
        for includes_lost in [false, true] {
            let mut terms = Terms::new(includes_lost).with_repeats(true);
            assert_eq!(past.whole(at, &Values::new(), &terms).is_ok(), includes_lost, "{lost}");
            for from in [RepeatFrom::Start, RepeatFrom::Step("b".to_owned())]
                .into_iter()
                .filter(|_| lost == "b")
            {
                terms.from = from;
                let work = past.of_run(&past.pages[0].rows[0], &terms).unwrap();
                assert_eq!(work.complete().is_ok(), includes_lost);
            }
        }
        let night = (NIGHT, NIGHT);
        assert_eq!(cluster.backfill_notes(night, |it| it.is_whole = true).0, 0, "{lost}");
        assert_eq!(cluster.backfill_notes(night, |it| it.redo = Redo::All).0, 0, "{lost}");
        let with_lost = |it: &mut BackfillOptions| (it.redo, it.includes_lost) = (Redo::All, true);
        assert_eq!(cluster.backfill_notes(night, with_lost).0, 1, "{lost}");
    }
}

/// Returns whether a whole run of the night is accepted without and with consent to lost work.
fn accepts_whole(cluster: &Cluster) -> [bool; 2] {
    let (at, given) = (time(NIGHT), Values::new());
    [false, true].map(|lost| cluster.past((at, at)).whole(at, &given, &Terms::new(lost)).is_ok())
}

#[test]
fn whole_run_needs_consent_while_the_job_or_its_child_can_lose_work() {
    let mut cluster = night(&[daily("job", 13), child("next", &["job"])]);
    for active in ["job", "next"] {
        assert_eq!(accepts_whole(&cluster), [false, true], "{active}");
        cluster.succeed(active);
    }
    assert_eq!(accepts_whole(&cluster), [true, true]);
}

#[test]
fn whole_run_needs_consent_for_the_lost_work_of_a_run_with_other_values() {
    for outcome in [Outcome::Failed, Outcome::Lost] {
        let mut job = daily("job", 13);
        job["params"] = json!({ "mode": "old" });
        let mut cluster = night(&[job]);
        cluster.succeed("job");
        cluster.ask(&json!({ "for": NIGHT, "params": { "mode": "new" } }));
        assert_eq!(cluster.finish(|_| outcome), ["job"]);
        assert_eq!(accepts_whole(&cluster), [outcome != Outcome::Lost, true]);
    }
}

#[test]
fn new_call_needs_consent_for_what_a_rerun_of_the_earlier_called_run_has_lost() {
    let cases = [(Outcome::Lost, false), (Outcome::Lost, true), (Outcome::Failed, false)];
    for ((outcome, has_consent), is_whole) in
        cases.iter().flat_map(|it| [(*it, false), (*it, true)])
    {
        let mut cleanup = call("inner");
        (cleanup["run_on"], cleanup["undoes"]) = (json!("always"), json!("work"));
        let mut cluster = night(&[with_steps(json!([{ "name": "work" }, cleanup]))]);
        cluster.put(json!({ "name": "inner", "steps": [{ "name": "own" }] }));
        cluster.fail("work");
        let own = cluster.order("own").0.execution;
        let select = Select::One(cluster.bench.state.open_execution(own).unwrap().run());
        cluster.fail("own");
        let query = Query { job: job_name("inner"), open: Vec::new(), select };
        let record = cluster.store.page(&query).unwrap().rows.remove(0);
        let (state, from) = (&cluster.bench.state, RepeatFrom::Failures);
        let round = crate::dispatch::repeats::plan(state, &record, &from, None).unwrap();
        cluster.command(RunCommand::Repeat(round)).unwrap();
        cluster.end("own", RunResult::new(outcome, String::new()));
        cluster.pass(Duration::from_secs(1));
        if is_whole {
            let at = time(NIGHT);
            let options = changed!(
                BackfillOptions::default(),
                from = at,
                to = at,
                is_whole = true,
                includes_lost = has_consent
            );
            let plan = cluster.past((at, at)).backfill(options, None, cluster.bench.now.wall);
            cluster.command(RunCommand::Backfill(plan.unwrap().runs)).unwrap();
        } else {
            cluster.repair("run --for", time(NIGHT), has_consent).unwrap();
        }
        cluster.succeed("work");
        let is_refused = outcome == Outcome::Lost && !has_consent;
        assert_eq!(cluster.active(), if is_refused { "" } else { "own" }, "{outcome:?}");
    }
}

#[test]
fn new_call_needs_consent_for_a_loss_that_the_earlier_called_run_has_tolerated() {
    for has_consent in [false, true] {
        let mut cleanup = call("inner");
        cleanup["run_on"] = json!("always");
        let mut cluster = night(&[with_steps(json!([{ "name": "work" }, cleanup]))]);
        cluster.put(json!({ "name": "inner", "steps": [{ "name": "own", "may_fail": true }] }));
        cluster.fail("work");
        cluster.end("own", RunResult::new(Outcome::Lost, String::new()));
        cluster.pass(Duration::from_secs(1));
        cluster.repair("run --for", time(NIGHT), has_consent).unwrap();
        cluster.succeed("work");
        assert_eq!(cluster.active(), if has_consent { "own" } else { "" });
    }
}

#[test]
fn work_that_is_lost_beside_a_newer_run_needs_consent() {
    for overlaps in [false, true] {
        let mut cluster = night(&[with_steps(json!([{ "name": "pay" }, { "name": "mail" }]))]);
        cluster.succeed("mail");
        let execution = cluster.running.remove(0).0.execution;
        let lose = |cluster: &mut Cluster| {
            let result = RunResult::new(Outcome::Lost, String::new());
            cluster.apply(Command::Finished { execution, result });
        };
        if !overlaps {
            lose(&mut cluster);
        }
        cluster.pass(Duration::from_secs(1));
        cluster.ask(&json!({ "for": NIGHT, "force": true }));
        cluster.pass(Duration::from_secs(1));
        if overlaps {
            lose(&mut cluster);
        }
        // With finished work, the newer run is the one that a rerun continues.
        cluster.succeed("mail");
        cluster.fail("pay");
        assert_eq!(accepts_whole(&cluster), [!overlaps, true]);
    }
}

#[test]
fn night_without_steps_keeps_its_time_and_its_date_after_a_new_zone() {
    for command in ["rerun", "backfill", "run --for"] {
        let mut job = daily("job", 13);
        let mut cluster = night(&[job.clone()]);
        cluster.fail("job");
        job["timezone"] = json!("Pacific/Auckland");
        cluster.put(job);
        cluster.repair(command, time(NIGHT), false);
        assert_eq!(cluster.variable("job", "DATE"), &NIGHT[..10], "{command}");
        cluster.succeed("job");
        cluster.assert_repaired();
    }
}

#[test]
fn backfill_needs_consent_where_another_schedule_or_default_may_have_done_the_work() {
    let mut job = daily("job", 13);
    job["params"] = json!({ "mode": "old" });
    let mut cluster = night(&[job.clone()]);
    cluster.succeed("job");
    let past_day = ("2026-12-01T13:00:00Z", "2026-12-01T13:00:00Z");
    cluster.repair("backfill", time(past_day.0), false);
    cluster.succeed("job");
    job["params"]["mode"] = json!("new");
    cluster.put(job.clone());
    let (count, note) = cluster.backfill_notes(past_day, |_| ());
    assert!(count == 0 && note.contains("the defaults of its day"), "{count}: {note}");
    job["schedule"] = json!("30 */6 * * *");
    cluster.put(job);
    let days = ("2026-12-23T00:00:00Z", NIGHT);
    let (count, note) = cluster.backfill_notes(days, |_| ());
    assert!(count == 4 && note.contains("by an earlier schedule"), "{count}: {note}");
    assert_eq!(cluster.backfill_notes(days, |it| it.allows_repeats = true).0, 7);
}

#[test]
fn skipped_time_needs_consent_if_a_backfill_with_earlier_defaults_has_done_its_work() {
    let mut job = daily("job", 13);
    job["params"] = json!({ "mode": "old" });
    let mut cluster = night(&[daily("root", 13)]);
    cluster.pass(MINUTE);
    cluster.put(job.clone());
    cluster.repair("backfill", time(NIGHT), false).unwrap();
    cluster.succeed("job");
    (job["params"]["mode"], job["parents"]) = (json!("new"), json!(["root"]));
    cluster.put(job);
    cluster.fail("root");
    let work = "job: whole run; the job was changed since";
    assert_eq!(cluster.rerun(|_| ()), ["root: whole run", &format!("Blocked {work}")]);
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["root"]);
    assert_eq!(cluster.repair("run --for", time(NIGHT), false), None);
    let plan = cluster.rerun(|it| it.allows_repeats = true);
    assert!(plan[0].starts_with(work) && plan[0].contains("the defaults of its day"), "{plan:?}");
    assert_eq!(cluster.active(), "job");
}

#[test]
fn repair_of_a_branch_warns_exactly_if_the_job_that_joins_it_does_not_follow() {
    // Whether a later night has run, with which end of the other branch, and whether `job` has
    // steps. A join that has not been decided for a later night still knows the earlier one.
    let later = [None, Some(Outcome::Succeeded), Some(Outcome::Running)];
    let mut answers = BTreeSet::new();
    for (later, has_steps) in later.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (other, join) = (child("other", &["root"]), child("join", &["job", "other"]));
        let mut job = child("job", &["root"]);
        if has_steps {
            job["steps"] = json!([{ "name": "pay" }, { "name": "mail", "parents": ["pay"] }]);
        }
        let mut cluster = night(&[daily("root", 13), job, other, join]);
        cluster.succeed(if has_steps { "root other pay" } else { "root other" });
        cluster.fail(if has_steps { "mail" } else { "job" });
        if let Some(outcome) = later {
            cluster.pass(HOUR * 24);
            cluster.succeed(if has_steps { "root pay mail" } else { "root job" });
            if outcome == Outcome::Running {
                cluster.running.clear();
            } else {
                cluster.succeed("other join");
            }
        }
        let (at, terms) = (time(NIGHT), Terms::new(false));
        let past = cluster.past((at, at));
        let warning = past.of_time(at, &Values::new(), &terms).unwrap().unwrap().warning;
        let run = past.pages[0].rows.iter().find(|it| it.time() == at && it.course.step.is_none());
        assert_eq!(past.of_run(run.unwrap(), &terms).unwrap().warning, warning);
        cluster.repair("run --for", at, false).unwrap();
        let follows = cluster.finish(|_| Outcome::Succeeded).contains(&"join".to_owned());
        let warns = warning.is_some_and(|it| it.contains("job run join --for"));
        assert_eq!(warns, !follows, "{later:?}, {has_steps}");
        answers.insert((has_steps, follows));
    }
    assert_eq!(answers.len(), 4, "{answers:?}");
}

#[test]
fn repetition_of_a_branch_warns_that_the_job_that_joins_it_does_not_follow() {
    for (run_on, failing) in [("success", ""), ("success", "join"), ("completion", "job")] {
        let (other, mut join) = (child("other", &["root"]), child("join", &["job", "other"]));
        join["run_on"] = json!(run_on);
        let mut cluster = night(&[daily("root", 13), child("job", &["root"]), other, join]);
        let ran =
            cluster.finish(|it| if it == failing { Outcome::Failed } else { Outcome::Succeeded });
        assert_eq!(ran, ["job", "join", "other", "root"]);
        let (at, terms) = (time(NIGHT), Terms::new(false));
        // After the first one, the join holds the end of this branch.
        for _ in 0..2 {
            let work = cluster.past((at, at)).whole(at, &Values::new(), &terms).unwrap();
            assert!(work.warning.is_some_and(|it| it.contains("job run join --for")), "{run_on}");
            cluster.ask_for(&json!({}), Some(Arc::new(work.rest)));
            assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["job"]);
        }
    }
}

#[test]
fn rerun_gives_the_results_of_a_parent_to_a_workflow_that_has_run_before_it() {
    let mut job = child("job", &["root"]);
    job["steps"] = json!([{ "name": "ping" }, { "name": "load" }]);
    let mut cluster = night(&[daily("root", 13), job]);
    cluster.fail("root");
    cluster.repair("run --for", time(NIGHT), false).unwrap();
    cluster.succeed("ping");
    cluster.fail("load");
    cluster.repair("rerun", time(NIGHT), false).unwrap();
    cluster.give("root", json!({ "dir": "7" }));
    assert_eq!((&*cluster.active(), cluster.variable("load", "IN_DIR")), ("load", "7"));
}

#[test]
fn failed_backfill_needs_consent_after_a_run_with_the_new_default_has_done_its_time() {
    for command in ["rerun ID", "rerun"] {
        let mut job = with_steps(json!([{ "name": "pay" }]));
        job["params"] = json!({ "mode": "old" });
        let (mut cluster, at) = (Cluster::new(job.clone()), time("2026-12-01T13:00:00Z"));
        cluster.repair("backfill", at, false).unwrap();
        cluster.fail("pay");
        let failed = Arc::clone(&cluster.past((at, at)).pages[0].rows[0]);
        job["params"]["mode"] = json!("new");
        cluster.put(job);
        cluster.repair("run --for", at, false).unwrap();
        assert_eq!(cluster.variable("pay", "PARAM_MODE"), "new");
        cluster.succeed("pay");
        let runs = [Terms::new(false), allowed()].map(|terms| {
            let mut selection = Selection::new(at, at);
            selection.allows_repeats = terms.allows_repeats;
            match command {
                "rerun" => cluster.planner(selection).finish().total == 1,
                _ => cluster.past((at, at)).of_run(&failed, &terms).unwrap().complete().is_ok(),
            }
        });
        assert_eq!(runs, [false, true], "{command}");
    }
}

#[test]
fn backfilled_time_needs_consent_also_if_it_was_repaired_after_the_new_default() {
    let mut job = with_steps(json!([{ "name": "pay" }]));
    job["params"] = json!({ "mode": "old" });
    let (mut cluster, day) = (Cluster::new(job.clone()), "2026-12-01T13:00:00Z");
    cluster.repair("backfill", time(day), false).unwrap();
    cluster.fail("pay");
    job["params"]["mode"] = json!("new");
    cluster.put(job);
    cluster.repair("rerun ID", time(day), false).unwrap();
    cluster.succeed("pay");
    let (count, note) = cluster.backfill_notes((day, day), |_| ());
    assert!(count == 0 && note.contains("the defaults of its day"), "{count}: {note}");
}

#[test]
fn called_run_with_work_gets_other_parameters_only_with_consent() {
    let job = |size: u32| {
        let mut step = call("inner");
        step["executor_config"]["params"] = json!(json!({ "size": size }).to_string());
        with_steps(json!([step]))
    };
    let inner = json!({ "name": "inner", "params": { "size": 0 }, "tags": { "dc": "1:1" },
                        "steps": [{ "name": "pay" }, { "name": "mail" }] });
    let mut cluster = night(&[job(1), inner]);
    cluster.succeed("pay");
    cluster.fail("mail");
    cluster.put(job(2));
    cluster.repair("rerun ID", time(NIGHT), false);
    assert_eq!(cluster.active(), "");
    cluster.repair_with("rerun ID", time(NIGHT), &allowed());
    assert_eq!(cluster.active(), "pay mail");
}

#[test]
fn rerun_of_a_tolerated_failure_leaves_its_night_on_time() {
    let mut cluster = night(&[with_steps(json!([{ "name": "fetch", "may_fail": true }]))]);
    cluster.fail("fetch");
    cluster.pass(HOUR);
    cluster.repair("rerun ID", time(NIGHT), false);
    cluster.succeed("fetch");
    let (state, at) = (&cluster.bench.state, time(NIGHT));
    let options = Options::new(at, at, state.default_zone(), Role::whole(Rank::Admin));
    let mut reporter = Reporter::new(state, options, cluster.bench.now.wall).unwrap();
    while let Some((job, select)) = reporter.next_query() {
        reporter
            .read(cluster.store.page(&Query { job, open: Vec::new(), select }).unwrap())
            .unwrap();
    }
    let counts = &reporter.finish().jobs[0].counts;
    assert_eq!(counts.get(&Verdict::OnTime), Some(&1), "{counts:?}");
}

#[test]
fn run_by_its_own_schedule_stays_on_time_when_the_job_gets_a_parent() {
    let mut cluster = night(&[daily("root", 13), daily("job", 13)]);
    cluster.fail("root");
    cluster.succeed("job");
    cluster.pass(HOUR);
    cluster.repair("rerun", time(NIGHT), false).unwrap();
    cluster.succeed("root");
    cluster.put(child("job", &["root"]));
    let (state, at) = (&cluster.bench.state, time(NIGHT));
    let options = Options::new(at, at, state.default_zone(), Role::whole(Rank::Admin));
    let mut reporter = Reporter::new(state, options, cluster.bench.now.wall).unwrap();
    while let Some((job, select)) = reporter.next_query() {
        let mut page = cluster.store.page(&Query { job, open: Vec::new(), select }).unwrap();
        // Without its records, nothing says when the root job has ended.
        page.rows.retain(|it| it.job != job_name("root"));
        reporter.read(page).unwrap();
    }
    let all = reporter.finish().jobs;
    let count = |job, verdict| all.iter().find(|it| it.job == job)?.counts.get(&verdict).copied();
    assert_eq!([count("root", Verdict::MadeUp), count("job", Verdict::OnTime)], [Some(1); 2]);
}

#[test]
fn plan_is_outdated_if_a_second_root_job_lets_a_child_do_the_same_time() {
    let (join, mut job) = (child("join", &["root", "other"]), child("job", &["join"]));
    job["run_on"] = json!("completion");
    let mut cluster = night(&[daily("root", 13), daily("other", 13), join, job]);
    cluster.fail("other");
    cluster.fail("job");
    let mut selection = Selection::new(time(NIGHT), time(NIGHT));
    selection.jobs = vec!["job".to_owned()];
    let plan = cluster.planner(selection).finish();
    assert_eq!(plan.total, 1);
    cluster.fail("root");
    cluster.succeed("job");
    assert_eq!(cluster.command(RunCommand::Rerun(plan.command)), Err(Reject::Changed));
}

#[test]
fn skipped_child_that_follows_any_end_waits_for_the_rerun_of_its_parent() {
    let mut job = child("job", &["root"]);
    (job["run_on"], job["disabled"]) = (json!("completion"), json!(true));
    let mut cluster = night(&[daily("root", 13), job.clone()]);
    cluster.fail("root");
    job["disabled"] = json!(false);
    cluster.put(job);
    let mut selection = Selection::new(time(NIGHT), time(NIGHT));
    selection.includes_skipped = true;
    cluster.command(RunCommand::Rerun(cluster.planner(selection).finish().command)).unwrap();
    assert_eq!(cluster.active(), "root");
    cluster.fail("root");
    assert_eq!(cluster.active(), "job");
}

#[test]
fn tolerated_failure_is_not_rerun_after_a_later_run_for_its_time() {
    for outcome in [Outcome::Succeeded, Outcome::Lost] {
        let mut cluster = night(&[with_steps(json!([{ "name": "pay", "may_fail": true }]))]);
        let (at, terms) = (time(NIGHT), Terms::new(false));
        let refusal = |cluster: &Cluster| {
            let past = cluster.past((at, at));
            past.of_run(&past.pages[0].rows[0], &terms).err().map(|it| it.to_string())
        };
        cluster.fail("pay");
        assert_eq!(refusal(&cluster), None);
        let rest = cluster.past((at, at)).whole(at, &Values::new(), &terms).unwrap().rest;
        cluster.ask_for(&json!({}), Some(Arc::new(rest)));
        assert!(refusal(&cluster).unwrap().contains("has not ended"));
        assert_eq!(cluster.finish(|_| outcome), ["pay"]);
        assert!(refusal(&cluster).unwrap().contains("has taken its place"), "{outcome:?}");
    }
}

#[test]
fn new_times_of_a_recorded_day_do_not_repeat_its_work() {
    let mut job = with_steps(json!([{ "name": "pay" }, { "name": "mail" }]));
    let mut cluster = night(&[job.clone()]);
    cluster.succeed("pay");
    cluster.fail("mail");
    let new_time = "2026-12-24T01:00:00Z";
    let meant = |it: &Cluster, text| it.meant(text).1;
    job["schedule"] = json!("0 1 * * *");
    cluster.put(job.clone());
    assert_eq!(meant(&cluster, new_time), time(NIGHT));
    job["schedule"] = json!("0 1,2 * * *");
    cluster.put(job.clone());
    assert_eq!(meant(&cluster, &NIGHT[..10]), time(NIGHT));
    let (past, at) = cluster.meant(new_time);
    let refusal = past.of_time(at, &Values::new(), &Terms::new(true)).unwrap_err().to_string();
    assert!(refusal.contains("by an earlier schedule"), "{refusal}");
    job["schedule"] = json!("0 1 * * MON");
    cluster.put(job);
    cluster.repair("backfill", time(NIGHT), false);
    assert_eq!(cluster.active(), "mail");
}

/// Returns a job without a schedule, whose step `mail` runs after `pay`.
fn called_job(default: &str) -> Value {
    json!({ "tags": { "dc": "1:1" }, "params": { "mode": default },
            "steps": [{ "name": "pay" }, { "name": "mail", "parents": ["pay"] }] })
}

/// Returns a night in which `job` was called with each of these parameters, and `mail` has failed.
fn night_of_calls(params: &[Value]) -> Cluster {
    let mut jobs = vec![called_job("old")];
    for (at, params) in params.iter().enumerate() {
        let mut caller = with_steps(json!([call("job")]));
        caller["name"] = json!(format!("caller{at}"));
        caller["steps"][0]["executor_config"]["params"] = json!(params.to_string());
        jobs.push(caller);
    }
    let mut cluster = night(&jobs);
    let ran = cluster.finish(|it| if it == "pay" { Outcome::Succeeded } else { Outcome::Failed });
    assert_eq!(ran.len(), 2 * params.len());
    cluster
}

#[test]
fn day_of_a_job_without_a_schedule_continues_its_call() {
    let (none, given, at) = (json!({}), json!({ "mode": "given" }), time(NIGHT));
    for (params, default, mode) in
        [(&none, "old", "old"), (&none, "new", "old"), (&given, "old", "given")]
    {
        let mut cluster = night_of_calls(std::slice::from_ref(params));
        cluster.put(called_job(default));
        assert_eq!(cluster.past((at, at)).failure_at(at), Some(values(&json!({ "mode": mode }))));
        for outcome in [Outcome::Failed, Outcome::Succeeded] {
            cluster.repair("run --for", at, false).unwrap();
            assert_eq!(
                (&*cluster.active(), cluster.variable("mail", "PARAM_MODE")),
                ("mail", mode)
            );
            cluster.finish(|_| outcome);
        }
        let left = cluster.past((at, at)).of_time(at, &Values::new(), &Terms::new(false));
        assert!(left.unwrap().is_none(), "{mode}");
    }
}

#[test]
fn call_starts_no_child_after_a_round_that_would_have() {
    let mut cluster = night_of_calls(&[json!({})]);
    cluster.put(child("child", &["job"]));
    cluster.repair("run --for", time(NIGHT), false).unwrap();
    assert_eq!(cluster.finish(|_| Outcome::Failed), ["mail"]);
    cluster.rerun(|it| it.jobs = vec!["caller0".to_owned()]);
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["mail"]);
}

#[test]
fn one_of_several_calls_is_chosen_by_its_values() {
    let (cluster, at) = (night_of_calls(&[json!({}), json!({ "mode": "given" })]), time(NIGHT));
    let refusal = cluster.refusal(&allowed());
    assert!(refusal.contains("different values") && refusal.contains("rerun ID"), "{refusal}");
    for (mode, continues) in [("old", true), ("given", true), ("other", false)] {
        let given = values(&json!({ "mode": mode }));
        let work = cluster.past((at, at)).of_time(at, &given, &Terms::new(false)).unwrap().unwrap();
        assert_eq!(work.rest.round.map(|it| it.round.params.clone()), continues.then_some(given));
    }
}

#[test]
fn failed_repetition_of_a_call_that_is_done_keeps_its_work() {
    let (mut cluster, at) = (night_of_calls(&[json!({ "mode": "given" })]), time(NIGHT));
    cluster.repair("rerun ID", at, false).unwrap();
    cluster.succeed("mail");
    cluster.ask(&json!({ "for": NIGHT }));
    cluster.succeed("pay");
    cluster.fail("mail");
    cluster.repair("run --for", at, false).unwrap();
    assert_eq!((&*cluster.active(), cluster.variable("mail", "PARAM_MODE")), ("mail", "old"));
}

#[test]
fn new_parent_does_not_repeat_the_night_of_its_child() {
    for command in ["backfill", "run --for"] {
        let mut cluster = night(&[daily("job", 20), daily("load", 13)]);
        cluster.succeed("load");
        cluster.pass(HOUR);
        cluster.put(daily("job", 13));
        cluster.put(child("load", &["job"]));
        cluster.repair(command, time(NIGHT), false);
        cluster.succeed("job");
        assert_eq!(cluster.active(), "", "{command}");
    }
}

#[test]
fn failed_night_without_steps_keeps_its_parameters_after_a_new_default() {
    for command in ["rerun", "backfill"] {
        let (mut job, at) = (daily("job", 13), time(NIGHT));
        job["params"] = json!({ "mode": "old" });
        let mut cluster = night(&[job.clone()]);
        cluster.fail("job");
        job["params"] = json!({ "mode": "new" });
        cluster.put(job);
        cluster.repair(command, at, false).unwrap();
        cluster.succeed("job");
        let left = cluster.past((at, at)).of_time(at, &Values::new(), &Terms::new(false));
        assert!(left.unwrap().is_none(), "{command}");
    }
}

#[test]
fn skipped_child_that_follows_a_repair_counts_after_a_new_default() {
    for is_marked in [true, false] {
        let mut load = child("load", &["job"]);
        load["params"] = json!({ "mode": "old" });
        let mut cluster = night(&[daily("job", 13), load.clone()]);
        cluster.fail("job");
        load["params"] = json!({ "mode": "new" });
        cluster.put(load);
        if is_marked {
            let mark = cluster.mark_of("job").unwrap();
            cluster.command(mark).unwrap();
        } else {
            cluster.repair("run --for", time(NIGHT), false).unwrap();
            cluster.succeed("job");
        }
        cluster.succeed("load");
        cluster.assert_repaired();
    }
}

#[test]
fn failed_child_keeps_its_parameters_after_a_new_default() {
    let (mut job, at) = (child("job", &["root"]), time(NIGHT));
    job["params"] = json!({ "mode": "old" });
    let mut cluster = night(&[daily("root", 13), job.clone()]);
    cluster.succeed("root");
    cluster.fail("job");
    job["params"] = json!({ "mode": "new" });
    cluster.put(job);
    let work = cluster.past((at, at)).of_time(at, &Values::new(), &Terms::new(false));
    assert_eq!(work.unwrap().unwrap().rest.request.params, values(&json!({ "mode": "old" })));
    cluster.repair("rerun", at, false).unwrap();
    cluster.succeed("job");
    cluster.assert_repaired();
}
