//! `rerun ID` of a run whose work another run has taken up.

use super::links::call;
use super::missing_work::NIGHT;
use super::reruns::{child, daily, night};
use super::*;
use crate::dispatch::missing_work::{Past, Terms, Work};
use crate::model::backfill::{BackfillOptions, Redo};
use crate::model::workflow_run::RepeatFrom;

/// Returns a cluster in which the step `call` has started `inner` for each of these items.
fn calling(items: &Value, inner: Value) -> Cluster {
    let (mut job, mut step) = (daily("job", 13), call("inner"));
    step["for_each"] = items.clone();
    job["steps"] = json!([step]);
    night(&[job, inner])
}

fn inner(has_steps: bool, size: u32) -> Value {
    let mut job = json!({ "name": "inner", "tags": { "dc": "1:1" }, "params": { "size": size },
                          "concurrency": "allow" });
    if has_steps {
        job["steps"] = json!([{ "name": "inner" }]);
    }
    job
}

impl Cluster {
    /// Reruns the run at this position among those of `inner`.
    fn rerun_call(&mut self, position: usize) {
        let (job, at) =
            (Arc::clone(self.bench.state.job(&job_name("inner")).unwrap()), time(NIGHT));
        let past = self.read(Past::new(&self.bench.state, &job, (at, at)));
        let rest = past.of_run(&past.pages[0].rows[position], &Terms::new(false)).unwrap().rest;
        self.ask_job_for(&job, &json!({}), Some(Arc::new(rest))).unwrap();
    }
}

/// Returns why the first run of `inner` cannot be rerun, or an empty text.
fn refusal(cluster: &Cluster, terms: &Terms) -> String {
    let (state, at) = (&cluster.bench.state, time(NIGHT));
    let past = cluster.read(Past::new(state, state.job(&job_name("inner")).unwrap(), (at, at)));
    let work = past.of_run(&past.pages[0].rows[0], terms).and_then(Work::complete);
    work.err().map(|it| it.to_string()).unwrap_or_default()
}

#[test]
fn earlier_call_is_rerun_freely_only_if_the_later_one_has_done_nothing() {
    let cases = [
        (Outcome::Failed, ""),
        (Outcome::Succeeded, "has taken its place"),
        (Outcome::Lost, "add --lost"),
    ];
    for (outcome, expected) in cases {
        let (mut cluster, terms) = (calling(&json!([1]), inner(false, 1)), Terms::new(false));
        cluster.fail("inner");
        cluster.repair("rerun ID", time(NIGHT), false).unwrap();
        assert!(refusal(&cluster, &terms).contains("has not ended"));
        assert_eq!(cluster.finish(|_| outcome).len(), 1);
        let why = refusal(&cluster, &terms);
        assert!(why.contains(expected) && why.is_empty() == expected.is_empty(), "{why}");
        assert_eq!(refusal(&cluster, &Terms::new(true).with_repeats(true)), "");
    }
}

#[test]
fn later_call_with_a_new_default_takes_the_place_also_if_it_has_failed() {
    for has_steps in [false, true] {
        let mut cluster = calling(&json!([1]), inner(has_steps, 1));
        cluster.fail("inner");
        cluster.put(inner(has_steps, 2));
        assert_eq!(rerun(&mut cluster, (time(NIGHT), 0), &from(RepeatFrom::Start, false)), "");
        assert_eq!(cluster.variable("inner", "PARAM_SIZE"), "2");
        cluster.fail("inner");
        assert!(refusal(&cluster, &Terms::new(false)).contains("has taken its place"));
    }
}

#[test]
fn rerun_of_the_caller_keeps_the_defaults_with_which_a_call_has_failed_or_was_lost() {
    for has_steps in [false, true] {
        for outcome in [Outcome::Failed, Outcome::Lost] {
            let mut cluster = calling(&json!([1]), inner(has_steps, 1));
            cluster.finish(|_| outcome);
            cluster.put(inner(has_steps, 2));
            cluster.repair("rerun ID", time(NIGHT), true).unwrap();
            assert_eq!(cluster.variable("inner", "PARAM_SIZE"), "1");
        }
    }
}

#[test]
fn repair_of_one_call_does_not_count_for_another_with_the_same_values() {
    let (mut cluster, at) = (calling(&json!([1, 2]), inner(false, 1)), time(NIGHT));
    assert_eq!(cluster.finish(|_| Outcome::Failed).len(), 2);
    cluster.rerun_call(1);
    cluster.succeed("inner");
    assert_eq!(refusal(&cluster, &Terms::new(false)), "");
    cluster.repair("rerun ID", at, false).unwrap();
    assert_eq!(cluster.finish(|_| Outcome::Succeeded).len(), 1);
}

#[test]
fn backfill_of_a_called_job_repairs_one_call() {
    for redo in [Redo::Failed, Redo::All] {
        let (mut job, at) = (inner(false, 1), time("2026-12-01T13:00:00Z"));
        job["schedule"] = json!("0 13 1 * *");
        let mut cluster = calling(&json!([1, 2]), job);
        cluster.finish(|_| Outcome::Succeeded);
        cluster.ask(&json!({ "for": "2026-12-01" }));
        assert_eq!(cluster.finish(|_| Outcome::Failed).len(), 2);
        let state = &cluster.bench.state;
        let past = cluster.read(Past::new(state, state.job(&job_name("inner")).unwrap(), (at, at)));
        let options = changed!(BackfillOptions::default(), from = at, to = at, redo = redo);
        let plan = past.backfill(options, None, cluster.bench.now.wall).unwrap();
        cluster.command(RunCommand::Backfill(plan.runs)).unwrap();
        assert_eq!(cluster.finish(|_| Outcome::Succeeded).len(), 1);
        cluster.repair("rerun ID", at, false).unwrap();
        assert_eq!(cluster.finish(|_| Outcome::Succeeded).len(), 1, "{redo:?}");
    }
}

#[test]
fn call_for_another_item_is_other_work_even_with_the_same_values() {
    for items in [json!([1, 2]), json!([1, 1])] {
        let mut cluster = calling(&items, inner(false, 1));
        cluster.fail("inner");
        assert_eq!(refusal(&cluster, &Terms::new(false)), "");
        cluster.succeed("inner");
        assert_eq!(refusal(&cluster, &Terms::new(false)), "");
    }
}

fn two_steps(size: u32) -> Value {
    let mut job = daily("job", 13);
    job["steps"] = json!([{ "name": "pay" }, { "name": "mail" }]);
    job["params"] = json!({ "size": size });
    job
}

/// Continues the run at this position among those of a time, or returns why that is refused.
fn rerun(cluster: &mut Cluster, (at, position): (Wall, usize), terms: &Terms) -> String {
    let past = cluster.past((at, at));
    match past.of_run(&past.pages[0].rows[position], terms).and_then(Work::complete) {
        Ok(work) => {
            cluster.command(RunCommand::Repeat(work.rest.round.unwrap())).unwrap();
            String::new()
        }
        Err(why) => why.to_string(),
    }
}

fn from(from: RepeatFrom, includes_lost: bool) -> Terms {
    changed!(Terms::new(includes_lost), from = from)
}

/// Returns a cluster in which the night has failed without any effect, and runs a second time.
fn with_second_run() -> (Cluster, Wall) {
    let mut cluster = night(&[two_steps(1)]);
    cluster.finish(|_| Outcome::Failed);
    cluster.repair("run --for", time(NIGHT), false).unwrap();
    (cluster, time(NIGHT))
}

#[test]
fn all_steps_of_an_earlier_run_need_the_consent_for_what_a_later_one_has_lost() {
    let (mut cluster, at) = with_second_run();
    assert!(rerun(&mut cluster, (at, 0), &from(RepeatFrom::Start, false)).contains("not ended"));
    cluster.finish(|_| Outcome::Lost);
    assert!(rerun(&mut cluster, (at, 0), &from(RepeatFrom::Start, false)).contains("add --lost"));
    assert_eq!(rerun(&mut cluster, (at, 0), &from(RepeatFrom::Start, true)), "");
    assert_eq!(cluster.finish(|_| Outcome::Failed), ["mail", "pay"]);
    let again = rerun(&mut cluster, (at, 0), &from(RepeatFrom::Start, false));
    assert_eq!(again, "", "the consent is needed once");
}

#[test]
fn backfill_of_all_work_leaves_out_a_time_whose_work_was_lost_since() {
    let cases =
        [(Outcome::Lost, false, 0), (Outcome::Lost, true, 1), (Outcome::Succeeded, false, 1)];
    for (outcome, includes_lost, runs) in cases {
        let mut job = daily("job", 13);
        job["concurrency"] = json!("allow");
        let mut cluster = Cluster::new(job);
        let (from, to) = (time("2026-12-01T13:00:00Z"), time("2026-12-02T13:00:00Z"));
        let mut options = changed!(BackfillOptions::default(), from = from, to = to);
        (options.redo, options.includes_lost) = (Redo::All, includes_lost);
        let plan = cluster.past((from, to)).backfill(options, None, cluster.bench.now.wall);
        cluster.command(RunCommand::Backfill(plan.unwrap().runs)).unwrap();
        let first = cluster.running.remove(0);
        cluster.ask(&json!({ "for": "2026-12-02" }));
        assert_eq!(cluster.finish(|_| outcome), ["job"]);
        cluster.running.push(first);
        assert_eq!(cluster.finish(|_| Outcome::Succeeded).len() - 1, runs, "{outcome:?}");
    }
}

#[test]
fn repetition_needs_the_consent_for_what_the_one_before_has_lost() {
    for job in [daily("job", 13), two_steps(1)] {
        let (mut cluster, at) = (night(&[job]), time(NIGHT));
        cluster.finish(|_| Outcome::Succeeded);
        let mut repeat = |includes_lost: bool, outcome: Outcome| {
            cluster.pass(MINUTE);
            let work = cluster.past((at, at)).whole(at, &Values::new(), &Terms::new(includes_lost));
            cluster.ask_for(&json!({}), Some(Arc::new(work.ok()?.rest)));
            Some(cluster.finish(|_| outcome))
        };
        assert!(repeat(false, Outcome::Lost).is_some());
        assert_eq!(repeat(false, Outcome::Succeeded), None);
        assert!(repeat(true, Outcome::Succeeded).is_some());
        assert!(repeat(false, Outcome::Succeeded).is_some());
    }
}

#[test]
fn repetition_needs_the_consent_for_a_child_that_was_lost_on_one_of_its_nodes() {
    let mut next = child("next", &["job"]);
    next["tags"] = json!({ "dc": "1:2" });
    let (mut cluster, at) = (night(&[daily("job", 13), next]), time(NIGHT));
    cluster.succeed("job next");
    cluster.finish(|_| Outcome::Lost);
    let whole = |lost| cluster.past((at, at)).whole(at, &Values::new(), &Terms::new(lost));
    assert!(whole(false).unwrap_err().to_string().contains("its child job next: lost"));
    whole(true).unwrap();
}

#[test]
fn new_call_waits_for_the_rerun_of_the_earlier_one_and_needs_consent_if_that_is_lost() {
    let ends = [(Outcome::Lost, "inner"), (Outcome::Failed, "inner inner")];
    for ((outcome, expected), has_steps) in
        ends.into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        let (mut cluster, at) = (calling(&json!([1, 2]), inner(has_steps, 1)), time(NIGHT));
        cluster.finish(|_| Outcome::Failed);
        cluster.rerun_call(0);
        assert_eq!(rerun(&mut cluster, (at, 0), &from(RepeatFrom::Start, false)), "");
        assert_eq!(cluster.active(), "inner inner", "the rerun, and the call for the other item");
        cluster.end("inner", RunResult::new(outcome, String::new()));
        assert_eq!(cluster.active(), expected);
    }
}

#[test]
fn later_run_is_checked_against_a_further_round_of_an_earlier_one() {
    for (outcome, advice) in [(Outcome::Succeeded, "--allow-repeats"), (Outcome::Lost, "--lost")] {
        let (mut cluster, at) = with_second_run();
        cluster.finish(|_| Outcome::Failed);
        cluster.pass(MINUTE);
        assert_eq!(rerun(&mut cluster, (at, 0), &from(RepeatFrom::Start, false)), "");
        cluster.finish(|name| if name == "pay" { outcome } else { Outcome::Failed });
        let why = rerun(&mut cluster, (at, 1), &Terms::new(false));
        assert!(why.contains(advice), "{why}");
    }
}

#[test]
fn all_steps_need_the_consent_for_lost_work_while_a_child_is_active() {
    let (mut cluster, at) = (night(&[two_steps(1), child("next", &["job"])]), time(NIGHT));
    cluster.succeed("pay mail");
    assert!(rerun(&mut cluster, (at, 0), &from(RepeatFrom::Start, false)).contains("not ended"));
    assert_eq!(rerun(&mut cluster, (at, 0), &from(RepeatFrom::Start, true)), "");
}

#[test]
fn new_default_does_not_replace_the_consent_for_a_lost_backfill() {
    let (mut cluster, at) = (Cluster::new(two_steps(1)), time("2026-12-01T13:00:00Z"));
    cluster.repair("backfill", at, false).unwrap();
    cluster.finish(|_| Outcome::Lost);
    cluster.put(two_steps(2));
    for command in ["backfill", "run --for"] {
        cluster.repair_with(command, at, &Terms::new(false).with_repeats(true));
        assert_eq!(cluster.active(), "", "{command}");
    }
    cluster.repair_with("run --for", at, &Terms::new(true).with_repeats(true)).unwrap();
    assert_eq!(cluster.active(), "pay mail");
}

#[test]
fn backfilled_runs_with_two_former_defaults_do_not_repeat_each_other() {
    for (worker, other) in [(0, 1), (1, 0)] {
        let (mut cluster, at) = (Cluster::new(two_steps(1)), time("2026-12-01T13:00:00Z"));
        for size in [2, 3] {
            cluster.repair("backfill", at, false).unwrap();
            cluster.finish(|_| Outcome::Failed);
            cluster.put(two_steps(size));
        }
        cluster.pass(MINUTE);
        assert_eq!(rerun(&mut cluster, (at, worker), &Terms::new(false)), "");
        cluster.succeed("pay");
        cluster.fail("mail");
        let why = rerun(&mut cluster, (at, other), &Terms::new(false));
        assert!(why.contains("the defaults of its day"), "{why}");
    }
}
