//! Tests of the work that a lost cluster may have done after the end of the data.

use super::links::{SILENCE, call};
use super::missing_work::{COMMANDS, NIGHT, decision};
use super::reruns::{HOUR, child, daily, night};
use super::*;
use crate::dispatch::missing_work::{Past, Terms};
use crate::id::ClusterId;
use crate::model::access::{AccessChange, Rank, Role};
use crate::model::backfill::BackfillOptions;
use crate::model::pause_scope::Scope;
use crate::model::teams::Team;
use crate::planning::report::{Options, Reporter};
use crate::planning::reruns::Selection;
use crate::planning::reruns::result::LeftOut;
use crate::state::command::Stamped;
use crate::state::incidents::MAY_HAVE_RUN;
use crate::state::run_command::BackfillChange;
use crate::verdict::Verdict;

impl Cluster {
    /// Continues from the present data, `later`. The processes that run still report.
    pub(super) fn recover(&mut self, later: Duration) {
        let (index, command) =
            (self.bench.index(), Command::Refound { cluster: ClusterId(8), fork: None });
        let entry = Stamped { stamp: Wall::default(), id: None, command, by: None };
        self.bench.state.apply(LogIndex(index.0 + 1), &entry);
        self.bench.pass(later);
        self.apply(Command::Found { cluster: ClusterId(8) });
        self.pass(MINUTE);
    }

    /// Returns what the report says about the night of a job.
    pub(super) fn reported(&self, job: &str) -> Verdict {
        self.reported_at(job, time(NIGHT))
    }

    pub(super) fn reported_at(&self, job: &str, at: Wall) -> Verdict {
        let state = &self.bench.state;
        let mut options = Options::new(at, at, state.default_zone(), Role::whole(Rank::Admin));
        (options.jobs, options.details) = (vec![job.to_owned()], Some(Verdict::ALL.to_vec()));
        let mut reporter = Reporter::new(state, options, self.bench.now.wall).unwrap();
        while let Some((job, select)) = reporter.next_query() {
            let page = self.store.page(&Query { job, open: Vec::new(), select }).unwrap();
            reporter.read(page).unwrap();
        }
        reporter.finish().jobs.remove(0).times.unwrap()[0].verdict
    }

    fn mark_step(&mut self, step: &str, results: Value) {
        let mut terms = Terms::new(false);
        terms.from = decision().about_step(step.to_owned(), values(&results));
        self.repair_with("rerun ID", time(NIGHT), &terms).unwrap();
    }
}

/// Returns a recovered cluster whose data ends in the first of three steps, which is lost.
fn lost_flow() -> Cluster {
    let mut job = daily("job", 13);
    job["steps"] = json!([
        { "name": "load", "results": ["all"] },
        { "name": "pay", "parents": ["load"], "for_each": { "result": "load.all" } },
        { "name": "mail", "parents": ["pay"] },
    ]);
    let mut cluster = night(&[job]);
    cluster.recover(HOUR);
    cluster.end("load", RunResult::new(Outcome::Lost, String::new()));
    cluster
}

#[test]
fn steps_after_a_lost_one_are_lost_and_start_only_with_consent() {
    for command in COMMANDS {
        let mut cluster = lost_flow();
        cluster.mark_step("load", json!({ "all": "[1, 2]" }));
        cluster.repair(command, time(NIGHT), false);
        assert_eq!(cluster.active(), "", "{command}");
        cluster.repair(command, time(NIGHT), true);
        cluster.succeed("pay[1]");
        cluster.fail("pay[2]");
        assert!(cluster.refusal(&Terms::new(false)).starts_with("step mail: lost"));
        cluster.repair(command, time(NIGHT), true);
        assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["mail", "pay[2]"], "{command}");
    }
}

#[test]
fn steps_and_items_that_a_cancel_or_a_timeout_leaves_out_are_lost() {
    for times_out in [false, true] {
        let mut job = daily("job", 13);
        job["timeout"] = json!("2h");
        job["steps"] = json!([
            { "name": "pay", "for_each": [1, 2], "at_once": 1 },
            { "name": "mail", "parents": ["pay"] },
        ]);
        let mut cluster = night(&[job]);
        let run = cluster.bench.state.open().next().unwrap().run();
        cluster.recover(HOUR);
        match times_out {
            true => cluster.pass(HOUR),
            false => cluster.cancel(run),
        }
        cluster.finish(|_| Outcome::Failed);
        let record = cluster.row(run);
        let steps = Vec::from_iter(record.course.workflow.as_ref().unwrap().iter().map(|it| it.1));
        assert!(!steps[0].parts[0].is_lost() && steps[0].parts[1].is_lost(), "{steps:?}");
        assert!(steps[1].is_lost(), "{steps:?}");
        assert!(cluster.refusal(&Terms::new(false)).contains("add --lost"));
    }
}

#[test]
fn each_later_step_can_be_marked() {
    let mut cluster = lost_flow();
    cluster.mark_step("load", json!({ "all": "[1, 2]" }));
    cluster.mark_step("pay", json!({}));
    cluster.mark_step("mail", json!({}));
    cluster.assert_repaired();
}

#[test]
fn steps_of_a_repair_that_has_waited_are_lost() {
    // The first command opens another round, and the second one a new run.
    for command in ["rerun ID", "run --for"] {
        let mut job = daily("job", 13);
        (job["steps"], job["concurrency"]) = (json!([{ "name": "pay" }]), json!("queue"));
        let mut cluster = night(&[job]);
        cluster.fail("pay");
        cluster.pass(HOUR * 24);
        cluster.repair(command, time(NIGHT), false).unwrap();
        cluster.recover(HOUR);
        cluster.succeed("pay");
        assert!(cluster.refusal(&Terms::new(false)).contains("add --lost"), "{command}");
        assert_eq!(cluster.repair("rerun ID", time(NIGHT), false), None, "{command}");
        cluster.repair("rerun ID", time(NIGHT), true).unwrap();
        cluster.fail("pay");
        cluster.repair("rerun ID", time(NIGHT), false).unwrap();
        assert_eq!(cluster.active(), "pay", "{command}");
    }
}

#[test]
fn tolerated_failure_is_lost_after_a_whole_run_that_has_waited() {
    let mut job = daily("job", 13);
    job["steps"] = json!([{ "name": "pay", "may_fail": true }]);
    job["concurrency"] = json!("queue");
    let mut cluster = night(&[job]);
    let (at, terms) = (time(NIGHT), Terms::new(false));
    cluster.fail("pay");
    cluster.pass(HOUR * 24);
    let rest = cluster.past((at, at)).whole(at, &Values::new(), &terms).unwrap().rest;
    cluster.ask_for(&json!({}), Some(Arc::new(rest)));
    cluster.recover(HOUR);
    cluster.succeed("pay");
    let past = cluster.past((at, at));
    let first = past.pages[0].rows.iter().find(|it| it.time() == at).unwrap();
    let refusal = past.of_run(first, &terms).unwrap().complete().unwrap_err().to_string();
    assert!(refusal.contains("add --lost"), "{refusal}");
}

#[test]
fn repair_without_steps_that_has_waited_is_lost() {
    let mut job = daily("job", 13);
    job["concurrency"] = json!("queue");
    let mut cluster = night(&[job]);
    cluster.fail("job");
    cluster.pass(HOUR * 24);
    cluster.repair("run --for", time(NIGHT), false).unwrap();
    cluster.recover(HOUR);
    cluster.succeed("job");
    assert!(cluster.refusal(&Terms::new(false)).contains("add --lost"));
    cluster.repair("run --for", time(NIGHT), true).unwrap();
    cluster.fail("job");
    cluster.repair("run --for", time(NIGHT), false).unwrap();
    assert_eq!(cluster.active(), "job");
}

#[test]
fn doubt_about_a_retry_outlasts_an_edit_a_late_result_and_a_repeated_one() {
    let (silence, failure) = (
        RunResult::new(Outcome::Lost, SILENCE.to_owned()),
        RunResult::new(Outcome::Failed, "exit code 1".to_owned()),
    );
    let reports = [vec![&failure], vec![&silence, &failure], vec![&failure, &failure]];
    for (has_steps, results) in reports.iter().flat_map(|it| [(false, it), (true, it)]) {
        for (before, after) in [(1, 1), (1, 0), (0, 1)] {
            let mut job = daily("job", 13);
            if has_steps {
                job["steps"] = json!([{ "name": "job" }]);
            }
            job["retries"] = json!(before);
            let mut cluster = night(&[job.clone()]);
            let execution = cluster.order("job").0.execution;
            cluster.recover(HOUR);
            job["retries"] = json!(after);
            cluster.put(job);
            cluster.running.clear();
            for result in results {
                cluster.apply(Command::Finished { execution, result: RunResult::clone(result) });
            }
            cluster.repair("run --for", time(NIGHT), false);
            let case = format!("{has_steps} {before} {after} {results:?}");
            assert_eq!(cluster.active(), if before == 0 { "job" } else { "" }, "{case}");
        }
    }
}

#[test]
fn failure_with_a_retry_left_counts_as_lost() {
    for (retries, is_cancelled, outcome) in [
        (0, false, Outcome::Failed),
        (0, true, Outcome::Cancelled),
        (1, false, Outcome::Lost),
        (1, true, Outcome::Lost),
    ] {
        let mut job = daily("job", 13);
        job["retries"] = json!(retries);
        let mut cluster = night(&[job]);
        let id = cluster.order("job").0.execution;
        cluster.recover(HOUR);
        if is_cancelled {
            cluster.cancel(id);
        }
        assert!(cluster.finish(|_| Outcome::Failed).len() <= 1, "no retry starts");
        assert_eq!(cluster.row(id).outcome, outcome, "{retries} {is_cancelled}");
    }
}

#[test]
fn remaining_times_of_a_backfill_need_consent_whatever_runs_them() {
    let (from, to) = (time("2026-12-01T13:00:00Z"), time("2026-12-03T13:00:00Z"));
    let mut cluster = night(&[daily("job", 13), child("next", &["job"])]);
    cluster.succeed("job next");
    let options = changed!(BackfillOptions::default(), from = from, to = to, includes_lost = true);
    let plan = cluster.past((from, to)).backfill(options, None, cluster.bench.now.wall).unwrap();
    cluster.command(RunCommand::Backfill(plan.runs)).unwrap();
    cluster.recover(HOUR);
    cluster.succeed("job");
    let resume = |it: &Cluster, lost| {
        let paused = it.bench.state.backfill_of(&job_name("job")).unwrap();
        let mut options = paused.plan.options.clone();
        options.includes_lost |= lost;
        it.past((from, to))
            .backfill(options, Some(paused), it.bench.now.wall)
            .map(|it| it.runs.times.len())
    };
    assert!(resume(&cluster, false).unwrap_err().contains("and 1 more times: lost"));
    assert_eq!(resume(&cluster, true), Ok(2));
    let mark = decision().about_doubt(&cluster.past((from, to)), from + HOUR * 24);
    cluster.command(RunCommand::MarkDone(mark.unwrap().unwrap())).unwrap();
    assert_eq!((resume(&cluster, true), cluster.active()), (Ok(1), String::new()));
    assert_eq!(cluster.repair("run --for", to, false), None);
    cluster.repair("run --for", from - HOUR * 24, false).unwrap();
    cluster.succeed("job next");
    cluster.repair("run --for", to, true).unwrap();
    cluster.fail("job");
    cluster.repair("run --for", to, false).unwrap();
}

#[test]
fn paused_backfill_loses_its_consent_at_a_recovery() {
    let (from, to) = (time(NIGHT) - HOUR * 24, time(NIGHT));
    let mut cluster = night(&[daily("job", 13)]);
    let lost = cluster.running.remove(0).0.execution;
    let options = changed!(BackfillOptions::default(), from = from, to = to, includes_lost = true);
    let plan = cluster.past((from, to)).backfill(options, None, cluster.bench.now.wall).unwrap();
    cluster.command(RunCommand::Backfill(plan.runs)).unwrap();
    let backfill = |it: &Cluster| Arc::clone(it.bench.state.backfill_of(&job_name("job")).unwrap());
    let pause = BackfillChange::Pause;
    cluster
        .command(RunCommand::ChangeBackfill(job_name("job"), backfill(&cluster).id, pause))
        .unwrap();
    cluster.recover(HOUR);
    let result = RunResult::new(Outcome::Lost, String::new());
    cluster.apply(Command::Finished { execution: lost, result });
    let (paused, now) = (backfill(&cluster), cluster.bench.now.wall);
    let rest = |has_consent: bool| {
        let mut options = paused.plan.options.clone();
        options.includes_lost |= has_consent;
        let plan = cluster.past((from, to)).backfill(options, Some(&paused), now);
        plan.map_or(0, |it| it.runs.times.len())
    };
    assert_eq!((rest(false), rest(true)), (0, 1));
}

#[test]
fn failed_nights_that_a_rerun_had_planned_need_consent() {
    let mut cluster = night(&[daily("job", 13)]);
    cluster.fail("job");
    cluster.pass(HOUR * 24);
    cluster.fail("job");
    cluster.rerun(|_| ());
    cluster.recover(HOUR);
    cluster.succeed("job");
    assert_eq!(cluster.missing(|_| ()).total, 0);
    assert_eq!(cluster.missing(|it| it.includes_lost = true).total, 1);
}

#[test]
fn night_in_the_gap_of_a_paused_job_waits_for_the_end_of_the_pause() {
    let mut cluster = night(&[daily("job", 13)]);
    cluster.succeed("job");
    let (scope, reason) = (Scope::Job(job_name("job")), String::new());
    let pause = ClusterRule::Pause { scope: scope.clone(), reason, allows_edits: true };
    cluster.apply(Command::Rule(pause));
    cluster.recover(HOUR * 25);
    let plan = cluster.missing(|it| it.includes_lost = true);
    assert!(plan.left_out[&LeftOut::Blocked].times[0].reason.ends_with("resume it"));
    assert_eq!((plan.total, plan.left_out.get(&LeftOut::Unknown).map_or(0, |it| it.total)), (0, 0));
    cluster.apply(Command::Rule(ClusterRule::Resume { scope }));
    cluster.pass(MINUTE);
    assert_eq!(cluster.missing(|it| it.includes_lost = true).total, 1);
}

#[test]
fn backup_continues_before_the_times_that_have_not_ended() {
    let mut cluster = night(&[daily("job", 13), child("next", &["job"])]);
    let until = |it: &Cluster| it.bench.state.decided_until(&it.job());
    for name in ["job", "next"] {
        assert!(until(&cluster) < time(NIGHT), "{name}");
        cluster.succeed(name);
    }
    assert_eq!(until(&cluster), time(NIGHT));
}

#[test]
fn backup_has_the_open_time_of_a_job_that_has_got_a_parent() {
    let mut cluster = night(&[daily("job", 13), daily("other", 20)]);
    let open = |it: &Cluster| it.bench.state.other_open_times(&it.job());
    cluster.put(child("job", &["other"]));
    assert_eq!(open(&cluster), Some((time(NIGHT), time(NIGHT))));
    cluster.succeed("job");
    assert_eq!(open(&cluster), None);
}

#[test]
fn job_that_a_lost_step_would_have_called_needs_consent_too() {
    let (mut caller, mut step) = (daily("caller", 13), call("job"));
    step["parents"] = json!(["first"]);
    caller["steps"] = json!([{ "name": "first" }, step]);
    let mut cluster = night(&[json!({ "tags": { "dc": "1:1" } }), caller]);
    cluster.pass(MINUTE);
    cluster.put(daily("other", 20));
    cluster.recover(HOUR);
    assert!(cluster.refusal(&Terms::new(false)).contains("add --lost"));
}

#[test]
fn call_whose_run_has_waited_is_lost() {
    let (mut job, mut step) = (daily("job", 13), call("pay"));
    step["parents"] = json!(["first"]);
    job["steps"] = json!([{ "name": "first" }, step]);
    let mut block = daily("block", 13);
    (block["schedule"], block["metadata"]) = (json!("1 13 * * *"), json!({ "db": "a" }));
    let pay = json!({ "name": "pay", "metadata": { "db": "a" }, "tags": { "dc": "1:1" } });
    let mut cluster = night(&[job, pay]);
    cluster.put(block);
    cluster.apply(Command::Rule(ClusterRule::Limit { label: "db".into(), max: Some(1) }));
    cluster.pass(MINUTE);
    cluster.succeed("first");
    assert_eq!(cluster.active(), "block");
    cluster.recover(HOUR);
    cluster.succeed("block");
    let refusal = cluster.refusal(&Terms::new(false));
    assert!(refusal.contains("lost"), "{refusal}");
    cluster.repair("rerun ID", time(NIGHT), true);
    assert_eq!(cluster.active(), "pay");
}

#[test]
fn join_in_doubt_stays_so_when_its_job_gets_other_parents() {
    let (at, edits): (Wall, [&[&str]; 2]) = (time(NIGHT), [&["a"], &["a", "c"]]);
    for (parents, ends_before) in edits.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let [a, b, c] = ["a", "b", "c"].map(|name| child(name, &["root"]));
        let mut cluster = night(&[daily("root", 13), a, b, c, child("job", &["a", "b"])]);
        cluster.succeed(if ends_before { "root c a" } else { "root c" });
        cluster.recover(HOUR);
        if !ends_before {
            cluster.succeed("a");
        }
        cluster.put(child("job", parents));
        let past = cluster.past((at, at));
        let doubts = Vec::from_iter(past.pages[0].rows.iter().map(|it| it.course.is_in_doubt));
        assert_eq!((&*cluster.active(), doubts), ("b", vec![true]), "{parents:?} {ends_before}");
    }
}

#[test]
fn join_in_doubt_does_not_follow_a_rerun_from_before_its_record() {
    let ([a, job], at) = (["a", "job"].map(|name| child(name, &["root"])), time(NIGHT));
    let mut cluster = night(&[daily("root", 13), a, job, child("last", &["a", "job"])]);
    cluster.succeed("root");
    cluster.recover(HOUR);
    cluster.end("job", RunResult::new(Outcome::Lost, String::new()));
    let work = cluster.past((at, at)).of_time(at, &Values::new(), &Terms::new(true));
    cluster.ask_for(&json!({}), Some(Arc::new(work.unwrap().unwrap().rest)));
    cluster.succeed("a job");
    assert_eq!(cluster.active(), "");
}

#[test]
fn end_in_doubt_counts_for_a_time_after_the_recovery() {
    let mut cluster = night(&[daily("a", 13), daily("b", 15), child("job", &["a", "b"])]);
    cluster.recover(HOUR);
    cluster.succeed("a");
    cluster.pass(MINUTE * 59);
    cluster.succeed("b");
    assert_eq!(cluster.active(), "job");
}

/// Returns a recovered cluster in which a rerun had still to run the jobs that `fail` lets fail.
pub(super) fn with_planned_rerun(jobs: &[Value], fail: fn(&mut Cluster)) -> Cluster {
    let mut cluster = night(&[&[daily("first", 13)][..], jobs].concat());
    cluster.fail("first");
    fail(&mut cluster);
    cluster.rerun(|it| it.at_once = 1);
    cluster.recover(HOUR);
    cluster.succeed("first");
    assert_eq!(cluster.active(), "");
    cluster
}

#[test]
fn child_that_a_rerun_had_planned_follows_a_whole_run_only_with_consent() {
    let cluster = with_planned_rerun(&[daily("job", 13), child("next", &["job"])], |it| {
        it.succeed("job");
        it.fail("next");
    });
    let at = time(NIGHT);
    let whole = |lost| cluster.past((at, at)).whole(at, &Values::new(), &Terms::new(lost));
    assert!(whole(false).unwrap_err().to_string().contains("child job next: lost"));
    whole(true).unwrap();
}

#[test]
fn manual_run_of_a_child_is_no_consent() {
    let mut cluster = with_planned_rerun(&[daily("root", 13), child("job", &["root"])], |it| {
        it.succeed("root");
        it.fail("job");
    });
    cluster.run();
    cluster.fail("job");
    assert!(cluster.refusal(&Terms::new(false)).contains("add --lost"));
}

#[test]
fn mark_of_a_step_is_no_consent_for_the_others() {
    let mut job = daily("job", 13);
    job["steps"] = json!([{ "name": "one" }, { "name": "two" }]);
    let mut cluster = with_planned_rerun(&[job], |it| {
        it.fail("one");
        it.fail("two");
    });
    cluster.mark_step("one", json!({}));
    assert!(cluster.refusal(&Terms::new(false)).contains("add --lost"));
}

#[test]
fn consent_for_one_node_is_none_for_the_others() {
    let mut job = daily("job", 13);
    job["tags"] = json!({ "dc": "1" });
    let mut cluster = with_planned_rerun(&[job], |it| (0..3).for_each(|_| it.fail("job")));
    cluster.rerun(|it| {
        it.includes_lost = true;
        it.nodes.push(NodeName::new("a").unwrap());
    });
    cluster.succeed("job");
    assert_eq!(cluster.missing(|_| ()).total, 0);
    assert_eq!(cluster.missing(|it| it.includes_lost = true).total, 1);
}

#[test]
fn join_after_a_repair_that_was_active_needs_consent() {
    let ([a, job], at) = (["a", "job"].map(|name| child(name, &["root"])), time(NIGHT));
    let mut cluster = night(&[daily("root", 13), a, job, child("last", &["a", "job"])]);
    cluster.succeed("root a");
    cluster.fail("job");
    let work = cluster.past((at, at)).of_time(at, &Values::new(), &Terms::new(false));
    cluster.ask_for(&json!({}), Some(Arc::new(work.unwrap().unwrap().rest)));
    cluster.recover(HOUR);
    cluster.end("job", RunResult::new(Outcome::Lost, String::new()));
    cluster.command(cluster.mark_of("job").unwrap()).unwrap();
    assert_eq!(cluster.missing(|_| ()).total, 0);
    assert_eq!(cluster.missing(|it| it.includes_lost = true).total, 1);
}

#[test]
fn report_has_a_skipped_join_as_unknown_after_a_repair_that_was_active() {
    let [a, job] = ["a", "job"].map(|name| child(name, &["root"]));
    let mut cluster = night(&[daily("root", 13), a, job, child("last", &["a", "job"])]);
    cluster.succeed("root a");
    cluster.fail("job");
    cluster.repair("run --for", time(NIGHT), false).unwrap();
    assert_eq!(cluster.reported("last"), Verdict::Skipped);
    cluster.recover(HOUR);
    assert_eq!(cluster.reported("last"), Verdict::Unknown);
}

#[test]
fn report_has_a_failure_that_a_rerun_had_planned_as_unknown_until_it_runs_again() {
    let mut cluster = with_planned_rerun(&[daily("job", 13)], |it| it.fail("job"));
    assert_eq!(
        ["first", "job"].map(|it| cluster.reported(it)),
        [Verdict::MadeUp, Verdict::Unknown]
    );
    cluster.rerun(|it| it.includes_lost = true);
    cluster.fail("job");
    assert_eq!(cluster.reported("job"), Verdict::Failed);
}

#[test]
fn child_in_doubt_does_not_follow_a_manual_run() {
    for parents in [&["job"][..], &["a", "job"]] {
        let [a, job] = ["a", "job"].map(|name| child(name, &["root"]));
        let mut cluster = night(&[daily("root", 13), a, job, child("last", parents)]);
        cluster.succeed("root a");
        cluster.recover(HOUR);
        cluster.end("job", RunResult::new(Outcome::Lost, String::new()));
        cluster.run();
        cluster.succeed("job");
        assert_eq!(cluster.active(), "", "{parents:?}");
        cluster.pass(HOUR * 23);
        cluster.succeed("root a job last");
    }
}

#[test]
fn child_in_doubt_does_not_follow_a_rerun_that_cannot_see_it() {
    let mut cluster = night(&[daily("job", 13), child("next", &["job"])]);
    cluster.fail("job");
    cluster.rerun(|_| ());
    cluster.recover(HOUR);
    cluster.fail("job");
    let mut rerun = cluster.missing(|_| ()).command;
    // A plan decides only about the children that its role can run.
    for run in Arc::make_mut(&mut rerun.parts[0].1).values_mut() {
        Arc::make_mut(run).decided.clear();
    }
    cluster.command(RunCommand::Rerun(rerun)).unwrap();
    cluster.succeed("job");
    assert_eq!(cluster.active(), "");
}

#[test]
fn partly_finished_child_in_doubt_follows_a_whole_run_only_after_consent() {
    let (mut next, at) = (child("next", &["job"]), time(NIGHT));
    next["steps"] = json!([{ "name": "one" }, { "name": "two", "parents": ["one"] }]);
    let mut cluster = with_planned_rerun(&[daily("job", 13), next], |it| {
        it.succeed("job one");
        it.fail("two");
    });
    let whole = |it: &Cluster| it.past((at, at)).whole(at, &Values::new(), &Terms::new(false));
    assert!(whole(&cluster).unwrap_err().to_string().contains("child job next: lost"));
    cluster.rerun(|it| it.includes_lost = true);
    cluster.succeed("two");
    whole(&cluster).unwrap();
}

#[test]
fn report_has_a_failure_whose_rerun_is_lost_as_unknown_until_it_runs_again() {
    let mut cluster = night(&[daily("job", 13)]);
    cluster.fail("job");
    cluster.rerun(|_| ());
    cluster.recover(HOUR);
    cluster.end("job", RunResult::new(Outcome::Lost, String::new()));
    assert_eq!(cluster.reported("job"), Verdict::Unknown);
    cluster.rerun(|it| it.includes_lost = true);
    cluster.fail("job");
    assert_eq!(cluster.reported("job"), Verdict::Failed);
}

/// Returns a recovered cluster whose data ends in the first of three nights of a backfill, before
/// the creation of its jobs, and the other two nights. The first one succeeds.
fn with_early_backfill() -> (Cluster, [Wall; 2]) {
    let (from, to) = (time("2026-12-01T13:00:00Z"), time("2026-12-03T13:00:00Z"));
    let mut cluster = night(&[daily("job", 13), child("next", &["job"])]);
    cluster.succeed("job next");
    let options = changed!(BackfillOptions::default(), from = from, to = to, has_children = true);
    let plan = cluster.past((from, to)).backfill(options, None, cluster.bench.now.wall).unwrap();
    cluster.command(RunCommand::Backfill(plan.runs)).unwrap();
    cluster.recover(HOUR);
    cluster.succeed("job");
    (cluster, [from + HOUR * 24, to])
}

#[test]
fn rerun_names_the_command_that_continues_a_paused_backfill() {
    let (mut cluster, [second, third]) = with_early_backfill();
    let reason = |cluster: &Cluster| {
        let mut selection = Selection::new(second, third);
        selection.includes_lost = true;
        cluster.planner(selection).finish().left_out[&LeftOut::Blocked].times[0].reason.clone()
    };
    let paused = Arc::clone(cluster.bench.state.backfill_of(&job_name("job")).unwrap());
    let (id, now) = (paused.id, cluster.bench.now.wall);
    let advice = |flag| format!("cronclave backfill resume {id}{flag}, or cancel it");
    assert!(reason(&cluster).ends_with(&advice(" --lost")), "{}", reason(&cluster));
    let options = changed!(paused.plan.options.clone(), includes_lost = true);
    let plan = cluster.past((options.from, third)).backfill(options, Some(&paused), now).unwrap();
    let mut change = |change| {
        cluster.command(RunCommand::ChangeBackfill(job_name("job"), id, change)).unwrap();
        cluster.bench.state.backfill_obstacle(&cluster.job()).unwrap()
    };
    assert!(change(BackfillChange::Resume(paused.position, plan.runs)).contains("wait for it"));
    assert!(change(BackfillChange::Pause).ends_with(&advice("")));
}

#[test]
fn run_on_a_node_that_has_followed_a_recovery_may_have_run() {
    let mut cluster = night(&[daily("job", 13)]);
    let (execution, at) = (cluster.order("job").0.execution, cluster.bench.now.wall);
    cluster.apply(Command::Started { execution, at });
    cluster.recover(HOUR);
    for (node, id) in cluster.bench.nodes.iter_mut().zip(77..) {
        node.id = NodeId(id);
    }
    cluster.bench.pass(MINUTE);
    assert_eq!(cluster.bench.step().lost[0].1.reason, MAY_HAVE_RUN);
}

#[test]
fn unknown_times_include_the_rest_of_a_backfill() {
    let (cluster, [second, third]) = with_early_backfill();
    let (first, last) = cluster.bench.state.unknown_times().unwrap();
    assert!(first <= second && last == third, "{first} to {last}");
}

#[test]
fn rest_of_a_backfill_before_the_creation_of_its_job_is_reported_and_offered() {
    let (mut cluster, [second, third]) = with_early_backfill();
    assert_eq!(["job", "next"].map(|it| cluster.reported_at(it, third)), [Verdict::Unknown; 2]);
    let id = cluster.bench.state.backfill_of(&job_name("job")).unwrap().id;
    let cancel = RunCommand::ChangeBackfill(job_name("job"), id, BackfillChange::Cancel);
    cluster.command(cancel).unwrap();
    let plan = |includes_lost| {
        let mut selection = Selection::new(second, third);
        selection.includes_lost = includes_lost;
        cluster.planner(selection).finish()
    };
    let (without, with) = (plan(false), plan(true));
    assert_eq!((without.total, with.total), (0, 4));
    cluster.command(RunCommand::Rerun(with.command)).unwrap();
    cluster.finish(|_| Outcome::Succeeded);
    assert_eq!(["job", "next"].map(|it| cluster.reported_at(it, third)), [Verdict::MadeUp; 2]);
}

#[test]
fn remaining_times_of_a_backfill_need_the_consent_of_a_restricted_role_too() {
    let (from, to) = (time("2026-12-01T13:00:00Z"), time("2026-12-03T13:00:00Z"));
    let mut cluster = night(&[daily("job", 13), child("hidden", &["job"])]);
    cluster.succeed("job hidden");
    let options = changed!(BackfillOptions::default(), from = from, to = to, has_children = true);
    let plan = cluster.past((from, to)).backfill(options, None, cluster.bench.now.wall).unwrap();
    cluster.command(RunCommand::Backfill(plan.runs)).unwrap();
    cluster.recover(HOUR);
    cluster.succeed("job");
    let team = Some(Arc::new(changed!(Team::default(), prefixes = vec!["job".to_owned()])));
    cluster.apply(Command::Access(AccessChange::SetTeam { name: "web".to_owned(), team }));
    let (whole, now) = (&cluster.bench.state, cluster.bench.now.wall);
    let by_name = Role { jobs: vec!["job".into()], ..Role::whole(Rank::Operator) };
    let in_team = whole.access().role("web:operator").unwrap();
    for role in [&by_name, &in_team] {
        let view = whole.seen_by(role);
        let paused = view.backfill_of(&job_name("job")).unwrap();
        let past = cluster.read(Past::new(&view, &cluster.job(), (from, to)));
        let plan = past.backfill(paused.plan.options.clone(), Some(paused), now);
        let refusal = plan.err().unwrap_or_default();
        assert!(refusal.contains("and 1 more times: lost"), "{role}: {refusal}");
    }
    let names_hidden = |state: &State| format!("{:?}", state.gaps()).contains("hidden");
    assert!(names_hidden(whole) && !names_hidden(&whole.seen_by(&in_team)));
}

#[test]
fn node_is_asked_for_a_process_in_doubt_before_it_gets_a_cancel() {
    let mut cluster = night(&[daily("job", 13)]);
    let execution = cluster.order("job").0.execution;
    cluster.recover(HOUR);
    // The node has followed its cluster. It has forgotten what the lost one has acknowledged.
    for node in &mut cluster.bench.nodes {
        node.session = Some(SessionId(99));
    }
    cluster.record(Command::Cancel { execution, reason: "no need".to_owned() });
    let step = cluster.bench.step();
    assert_eq!((step.cancels.len(), step.messages.len()), (0, 1));
    let result = cluster.bench.leader.on_unstarted(&cluster.bench.state, execution);
    assert_eq!(result.map(|it| it.outcome), Some(Outcome::Lost));
    cluster.bench.leader.on_running(execution);
    cluster.bench.pass(MINUTE);
    assert_eq!(cluster.bench.step().cancels.len(), 1);
}
