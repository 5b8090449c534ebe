//! Tests of reruns of missing work, and of marks.

use super::*;
use crate::dispatch::missing_work::Past;
use crate::model::access::{Rank, Role};
use crate::model::nodes::{NodeNews, NodeProfile};
use crate::model::pause_scope::Scope;
use crate::planning::reruns::marks::Decision;
use crate::planning::reruns::result::RerunPlan;
use crate::planning::reruns::{Planner, Selection};

pub(super) const HOUR: Duration = Duration::from_secs(3_600);

/// Returns a job for one node that runs each day at this hour.
pub(super) fn daily(name: &str, hour: u32) -> Value {
    json!({ "name": name, "schedule": format!("0 {hour} * * *"), "tags": { "dc": "1:1" } })
}

pub(super) fn child(name: &str, parents: &[&str]) -> Value {
    json!({ "name": name, "parents": parents, "tags": { "dc": "1:1" } })
}

/// Returns a cluster with these jobs at 13:00.
pub(super) fn night(jobs: &[Value]) -> Cluster {
    let mut cluster = Cluster::new(jobs[0].clone());
    let describe = |it: &NodeView| {
        Arc::new(changed!(NodeProfile::new(it.name.clone(), it.id), tags = it.tags.clone()))
    };
    let described = cluster.bench.nodes.iter().map(describe).collect();
    cluster.apply(Command::Nodes(Box::new(changed!(NodeNews::default(), described = described))));
    jobs[1..].iter().for_each(|job| cluster.put(job.clone()));
    cluster.pass(HOUR);
    cluster
}

/// Returns the runs of a plan, and then what it leaves out.
pub(super) fn shown(plan: &RerunPlan) -> Vec<String> {
    let runs = plan.runs.iter().map(|it| format!("{}: {}", it.job, it.work));
    let rest = plan.left_out.iter().flat_map(|(cause, lines)| {
        lines.times.iter().map(move |it| format!("{cause:?} {}: {}", it.job, it.work))
    });
    runs.chain(rest).collect()
}

impl Cluster {
    pub(super) fn planner(&self, selection: Selection) -> Planner {
        let (role, now) = (Role::whole(Rank::Admin), self.bench.now.wall);
        let mut planner = Planner::new(&self.bench.state, selection, role, now).unwrap();
        while let Some((job, select)) = planner.next_query() {
            planner
                .read(self.store.page(&Query { job, open: Vec::new(), select }).unwrap())
                .unwrap();
        }
        planner
    }

    pub(super) fn missing(&self, select: fn(&mut Selection)) -> RerunPlan {
        let mut selection = Selection::new(time("2026-12-24T12:30:00Z"), self.bench.now.wall);
        select(&mut selection);
        self.planner(selection).finish()
    }

    pub(super) fn rerun(&mut self, select: fn(&mut Selection)) -> Vec<String> {
        let plan = self.missing(select);
        self.command(RunCommand::Rerun(plan.command.clone())).unwrap();
        shown(&plan)
    }

    pub(super) fn mark_of(&self, job: &str) -> Result<RunCommand, String> {
        let (job, at) = (job_name(job), time("2026-12-24T13:00:00Z"));
        let decision = Decision::new("ada".to_owned(), "paid by phone").expect("it has a note");
        self.planner(Selection::for_mark(&job, (at, at)))
            .mark(&job, decision)
            .map(RunCommand::MarkDone)
    }

    pub(super) fn end_on(&mut self, node: &str, outcome: Outcome) {
        let at = self.running.iter().position(|it| it.1 == node).unwrap();
        let execution = self.running.remove(at).0.execution;
        self.apply(Command::Finished { execution, result: RunResult::new(outcome, String::new()) });
    }

    #[track_caller]
    pub(super) fn assert_repaired(&self) {
        assert_eq!((self.active(), shown(&self.missing(|_| ()))), Default::default());
        assert!(self.bench.state.backfills().all(|it| !it.is_busy()));
    }
}

#[test]
fn manual_run_of_a_child_gets_the_results_of_its_parent_in_the_newest_run() {
    let mut cluster = night(&[daily("root", 13), child("mid", &["root"]), child("job", &["mid"])]);
    cluster.succeed("root");
    cluster.give("mid", json!({ "dir": "7" }));
    cluster.fail("job");
    cluster.pass(HOUR);
    cluster.run();
    assert_eq!(cluster.variable("job", "IN_DIR"), "7");
    cluster.fail("job");
    let request = changed!(RunRequest::default(), time = Some(time("2026-12-24T13:00:00Z")));
    cluster.ask_for(&json!({}), Some(Arc::new(Rest { request, round: None, read_at: None })));
    assert_eq!(cluster.variable("job", "IN_DIR"), "7", "a whole run for that time");
    cluster.fail("job");
    cluster.pass(HOUR * 23);
    cluster.give("root", json!({ "dir": "8" }));
    cluster.fail("mid");
    cluster.run();
    assert_eq!(cluster.variable("job", "IN_DIR"), "", "the results are those of yesterday");
    let (mid, bench) = (job_name("mid"), &mut cluster.bench);
    let claim =
        bench.leader.claim_manual(bench.now.wall, bench.state.job(&mid).unwrap(), &bench.nodes);
    cluster.apply(Command::Claim(vec![claim.unwrap()]));
    assert_eq!(cluster.variable("mid", "IN_DIR"), "8");
}

#[test]
fn history_has_the_results_of_a_parent_for_a_time_before_the_newest_run() {
    let mut cluster = night(&[daily("root", 13), child("job", &["root"])]);
    for dir in ["7", "8"] {
        cluster.give("root", json!({ "dir": dir }));
        cluster.succeed("job");
        cluster.pass(HOUR * 24);
    }
    cluster.fail("root");
    let [first, failed] = ["2026-12-24T13:00:00Z", "2026-12-26T13:00:00Z"].map(time);
    let (state, seven) = (&cluster.bench.state, Some(values(&json!({ "dir": "7" }))));
    let past = cluster.past((first, failed));
    assert_eq!([first, failed].map(|it| past.inputs_at(it)), [seven.clone(), None]);
    let root = state.job(&job_name("root")).unwrap();
    let past = cluster.read(Past::new(state, root, (first, failed)));
    assert_eq!([first, failed].map(|it| past.results_at(it)), [seven, None]);
}

#[test]
fn children_run_once_after_their_parents_with_their_results() {
    let (mut always, mut handler) = (child("always", &["job"]), child("handler", &["job"]));
    (always["run_on"], handler["run_on"]) = (json!("completion"), json!("failure"));
    let [left, right] = ["left", "right"].map(|name| child(name, &["job"]));
    let mut cluster =
        night(&[daily("job", 13), left, right, child("join", &["left", "right"]), always, handler]);
    cluster.fail("job");
    cluster.succeed("always handler");
    cluster.pass(HOUR * 24);
    cluster.succeed("job always left right join");
    assert_eq!(cluster.rerun(|it| it.jobs = vec!["job".into()]).len(), 4);
    assert_eq!(cluster.active(), "job");
    cluster.give("job", json!({ "rows": "7" }));
    let inputs = |it: &Cluster, job| {
        it.bench
            .state
            .open_execution(it.order(job).0.execution)
            .unwrap()
            .course
            .request
            .as_ref()
            .unwrap()
            .inputs
            .clone()
    };
    assert_eq!(inputs(&cluster, "left"), values(&json!({ "rows": "7" })));
    cluster.succeed("left");
    cluster.fail("right");
    assert_eq!(cluster.active(), "");
    assert_eq!(
        shown(&cluster.missing(|it| it.jobs = vec!["join".into()])),
        ["Blocked join: whole run"]
    );
    assert_eq!(cluster.rerun(|_| ()), ["right: whole run", "join: whole run; after right"]);
    assert_eq!(inputs(&cluster, "right"), values(&json!({ "rows": "7" })));
    cluster.succeed("right");
    assert_eq!(cluster.variable("join", "DATE"), "2026-12-24");
    cluster.succeed("join");
    cluster.assert_repaired();
}

#[test]
fn only_failed_nodes_run_and_lost_ones_need_the_flag() {
    let mut cluster = night(&[json!({ "schedule": "0 13 * * *" }), child("child", &["job"])]);
    for (node, outcome) in [("a", Outcome::Succeeded), ("b", Outcome::Failed), ("c", Outcome::Lost)]
    {
        cluster.end_on(node, outcome);
    }
    assert_eq!(cluster.missing(|it| it.nodes = vec![NodeName::new("a").unwrap()]).total, 0);
    assert_eq!(cluster.rerun(|_| ()), ["job: on b", "Lost job: on c", "Blocked child: whole run"]);
    cluster.end_on("b", Outcome::Succeeded);
    assert_eq!(cluster.bench.state.backfill_of(&job_name("job")).unwrap().succeeded, 1);
    assert!(cluster.notices().iter().all(|it| it.0 != Occasion::Success));
    assert_eq!(cluster.active(), "");
    assert_eq!(
        cluster.rerun(|it| it.includes_lost = true),
        ["job: on c", "child: whole run; after job"]
    );
    cluster.end_on("c", Outcome::Succeeded);
    cluster.succeed("child");
    cluster.assert_repaired();
}

#[test]
fn rerun_has_the_failed_steps_and_the_original_parameters() {
    let steps = json!([{ "name": "pay" }, { "name": "mail", "parents": ["pay"] }]);
    let (mut flow, mut plain) = (daily("job", 13), daily("plain", 13));
    (flow["steps"], plain["params"]) = (steps, json!({ "mode": "old" }));
    let mut cluster = night(&[flow, plain.clone()]);
    cluster.succeed("pay");
    ["mail", "plain"].into_iter().for_each(|it| cluster.fail(it));
    plain["params"]["mode"] = json!("new");
    cluster.put(plain);
    assert_eq!(
        cluster.rerun(|it| it.at_once = 1),
        ["job: steps mail", "plain: whole run; the job was changed since"]
    );
    assert_eq!(cluster.active(), "mail");
    cluster.succeed("mail");
    assert_eq!(cluster.variable("plain", "PARAM_MODE"), "old");
    cluster.succeed("plain");
    cluster.assert_repaired();
}

#[test]
fn join_of_independent_parents_runs_once_and_waits_for_both_on_the_next_day() {
    for failing in ["job", "rates", "job rates"] {
        let mut cluster =
            night(&[daily("job", 13), daily("rates", 14), child("bill", &["job", "rates"])]);
        for job in ["job", "rates"] {
            if failing.contains(job) {
                cluster.fail(job)
            } else {
                cluster.succeed(job)
            }
            cluster.pass(HOUR);
        }
        cluster.rerun(|_| ());
        assert_eq!(cluster.active(), failing);
        cluster.succeed(&format!("{failing} bill"));
        cluster.assert_repaired();
        cluster.pass(HOUR * 22);
        cluster.succeed("job");
        assert_eq!(cluster.active(), "", "{failing}");
    }
}

#[test]
fn join_whose_other_parent_is_still_to_come_follows_that() {
    let mut cluster =
        night(&[daily("job", 13), daily("rates", 14), child("bill", &["job", "rates"])]);
    cluster.fail("job");
    assert_eq!(cluster.rerun(|_| ()), ["job: whole run", "Blocked bill: whole run"]);
    cluster.succeed("job");
    cluster.pass(HOUR);
    cluster.succeed("rates bill");
    cluster.assert_repaired();
}

#[test]
fn missed_times_run_oldest_first_with_their_children() {
    let mut cluster = night(&[daily("job", 14), child("child", &["job"])]);
    cluster.pass(HOUR * 30);
    assert_eq!(cluster.rerun(|it| it.at_once = 1).len(), 4);
    for (job, day) in [("job", 24), ("job", 25), ("child", 24), ("child", 25)] {
        assert_eq!(cluster.variable(job, "DATE"), format!("2026-12-{day}"));
        cluster.succeed(job);
    }
    cluster.assert_repaired();
}

#[test]
fn work_that_is_done_after_the_plan_does_not_run_again() {
    let mut cluster = night(&[daily("job", 13), daily("first", 13), daily("marked", 13)]);
    ["job", "first", "marked"].into_iter().for_each(|it| cluster.fail(it));
    let (rival, mark) =
        (RunCommand::Rerun(cluster.missing(|_| ()).command), cluster.mark_of("marked").unwrap());
    cluster.rerun(|it| it.at_once = 1);
    assert_eq!(cluster.command(rival.clone()), Err(Reject::BackfillIsActive));
    assert_eq!(cluster.missing(|_| ()).total, 0);
    cluster.ask(&json!({ "for": "2026-12-24" }));
    cluster.command(mark.clone()).unwrap();
    cluster.succeed("job first");
    cluster.assert_repaired();
    assert_eq!([rival, mark].map(|it| cluster.command(it)), [Err(Reject::Changed); 2]);
}

#[test]
fn work_of_a_child_that_is_run_by_hand_after_the_plan_does_not_run_again() {
    // Such a run is for the time of its parent's last run, and so are those that follow it.
    for (before, failed) in [(&["first"][..], "job"), (&["first", "job"], "last")] {
        let mut cluster =
            night(&[daily("first", 13), child("job", &["first"]), child("last", &["job"])]);
        before.iter().for_each(|it| cluster.succeed(it));
        cluster.fail(failed);
        let plan = RunCommand::Rerun(cluster.missing(|_| ()).command);
        cluster.pass(HOUR);
        cluster.ask(&json!({}));
        ["job", "last"].into_iter().for_each(|it| cluster.succeed(it));
        assert_eq!(cluster.missing(|_| ()).total, 0);
        assert_eq!(cluster.command(plan), Err(Reject::Changed), "{failed}");
    }
}

#[test]
fn rerun_goes_past_jobs_that_are_deleted_changed_or_paused_and_can_be_cancelled() {
    let names = ["a", "b", "c", "d", "e"];
    let mut cluster = night(&names.map(|name| daily(name, 13)));
    names.into_iter().for_each(|it| cluster.fail(it));
    cluster.rerun(|it| it.at_once = 1);
    cluster.put(daily("b", 20));
    let (scope, reason) = (Scope::Job(job_name("c")), String::new());
    cluster.apply(Command::Rule(ClusterRule::Pause { scope, reason, allows_edits: true }));
    cluster.apply(Command::DeleteJob { name: job_name("a") });
    let id = cluster.bench.state.backfill_of(&job_name("d")).unwrap().rerun_id().unwrap();
    assert!(cluster.active().ends_with('d'), "{}", cluster.active());
    cluster.command(RunCommand::CancelRerun(id, names.map(job_name).into())).unwrap();
    let counts = cluster.bench.state.backfills().map(|it| (it.failed, it.left_out));
    assert_eq!(Vec::from_iter(counts), [(0, 1), (0, 1), (1, 0), (0, 1)]);
    assert_eq!(
        shown(&cluster.missing(|_| ()))[1..],
        ["d: whole run", "e: whole run", "Blocked c: whole run"]
    );
}

#[test]
fn cancelled_run_needs_the_flag() {
    let mut cluster = night(&[daily("job", 13), child("child", &["job"])]);
    cluster.cancel(cluster.order("job").0.execution);
    assert_eq!(
        shown(&cluster.missing(|_| ())),
        ["Skipped job: whole run", "Skipped child: whole run"]
    );
    cluster.rerun(|it| it.includes_skipped = true);
    cluster.succeed("job child");
    cluster.assert_repaired();
}

#[test]
fn marked_time_lets_only_its_blocked_children_follow() {
    let mut always = child("always", &["job"]);
    always["run_on"] = json!("completion");
    let mut cluster = night(&[daily("job", 13), child("child", &["job"]), always]);
    assert!(cluster.mark_of("job").unwrap_err().contains("has not ended"));
    cluster.fail("job");
    cluster.succeed("always");
    cluster.command(cluster.mark_of("job").unwrap()).unwrap();
    cluster.succeed("child");
    cluster.assert_repaired();
    assert!(cluster.mark_of("job").unwrap_err().contains("is already done"));
    cluster.put(daily("other", 20));
    assert!(cluster.mark_of("other").unwrap_err().contains("was not scheduled"));
}

#[test]
fn child_runs_by_itself_for_an_old_day() {
    let mut cluster = night(&[daily("root", 13), child("job", &["root"]), child("last", &["job"])]);
    cluster.succeed("root");
    cluster.fail("job");
    cluster.pass(HOUR * 24);
    cluster.succeed("root job last");
    cluster.ask(&json!({ "for": "2026-12-24" }));
    cluster.succeed("job last");
    cluster.assert_repaired();
}

#[test]
fn round_that_ends_before_it_begins_ends_its_rerun() {
    let mut flow = daily("job", 13);
    flow["steps"] = json!([{ "name": "pay" }]);
    let mut cluster = night(&[flow]);
    cluster.fail("pay");
    let rerun = RunCommand::Rerun(cluster.missing(|_| ()).command);
    cluster.record(Command::Run(Box::new(rerun)));
    let round = cluster.bench.state.waiting().next().unwrap().id;
    cluster.cancel(round);
    let part = cluster.bench.state.backfill_of(&job_name("job")).unwrap();
    assert_eq!((part.is_busy(), part.failed), (false, 1));
}

#[test]
fn success_that_the_history_has_deleted_is_not_repeated() {
    let mut job = daily("job", 13);
    job["tags"]["dc"] = json!("1:2");
    let mut cluster = night(&[job]);
    let limits = Limits { rows_per_job: 1, ..Limits::default() };
    cluster.store = Store::open(MemoryBackend::new(), limits).unwrap();
    let failed = cluster.running[1].1.clone();
    cluster.succeed("job");
    cluster.fail("job");
    assert_eq!(shown(&cluster.missing(|_| ())), [format!("job: on {failed}")]);
    cluster.put(daily("job", 13));
    assert_eq!(cluster.rerun(|_| ()), [format!("job: on {failed}; the job was changed since")]);
    assert_eq!((&*cluster.active(), &cluster.order("job").1), ("job", &failed));
}

#[test]
fn failure_that_is_made_up_does_not_run_again_when_the_other_nodes_are_deleted() {
    let mut job = daily("job", 13);
    job["tags"]["dc"] = json!("1:2");
    let mut cluster = night(&[job]);
    let limits = Limits { rows_per_job: 1, ..Limits::default() };
    cluster.store = Store::open(MemoryBackend::new(), limits).unwrap();
    cluster.succeed("job");
    cluster.fail("job");
    cluster.rerun(|_| ());
    cluster.succeed("job");
    cluster.assert_repaired();
    crate::state::tests::forget_accounts(&mut cluster.bench.state);
    let plan = cluster.missing(|it| (it.includes_lost, it.allows_repeats) = (true, true));
    assert_eq!((plan.total, shown(&plan)), (0, vec!["Unknown job: whole run".to_owned()]));
}

#[test]
fn repaired_time_needs_consent_if_the_only_kept_rerun_is_for_an_earlier_one() {
    let mut cluster = night(&[daily("job", 13)]);
    let limits = Limits { rows_per_job: 1, ..Limits::default() };
    cluster.store = Store::open(MemoryBackend::new(), limits).unwrap();
    cluster.fail("job");
    cluster.rerun(|_| ());
    cluster.succeed("job");
    cluster.pass(MINUTE);
    cluster.ask(&json!({ "for": "2026-12-20" }));
    cluster.succeed("job");
    assert_eq!(cluster.missing(|_| ()).total, 0);
}

fn for_all_nodes(retry_on: &str) -> Value {
    json!({ "schedule": "0 13 * * *", "retries": 1, "retry_backoff": "1m", "retry_on": retry_on })
}

/// Returns a job for three nodes, whose retries can move.
fn retried_on(retry_on: &str) -> Value {
    let mut job = for_all_nodes(retry_on);
    job["tags"] = json!({ "dc": "1:3" });
    job
}

#[test]
fn rerun_reaches_all_failed_nodes_after_the_job_has_got_a_lower_number() {
    for has_steps in [false, true] {
        let job = |tags: &str| {
            let mut job = json!({ "schedule": "0 13 * * *", "tags": { "dc": tags } });
            if has_steps {
                job["steps"] = json!([{ "name": "job" }]);
            }
            job
        };
        let mut cluster = night(&[job("1")]);
        cluster.end_on("a", Outcome::Succeeded);
        cluster.finish(|_| Outcome::Failed);
        cluster.put(job("1:1"));
        cluster.rerun(|_| ());
        let nodes = Vec::from_iter(cluster.running.iter().map(|it| &*it.1));
        assert_eq!(nodes, ["b", "c"], "{has_steps}");
    }
}

#[test]
fn run_of_which_only_a_retry_without_a_node_remains_needs_consent() {
    let job = retried_on("other");
    let mut cluster = night(&[job]);
    let limits = Limits { rows_per_job: 1, ..Limits::default() };
    cluster.store = Store::open(MemoryBackend::new(), limits).unwrap();
    cluster.end_on("a", Outcome::Succeeded);
    cluster.end_on("b", Outcome::Succeeded);
    cluster.end_on("c", Outcome::Failed);
    let retry = cluster.bench.state.open().next().unwrap().clone();
    assert!(retry.is_retry() && retry.node.is_none(), "{retry:?}");
    cluster.cancel(retry.id);
    assert_eq!(shown(&cluster.missing(|it| it.includes_skipped = true)), ["Lost job: whole run"]);
}

#[test]
fn retry_without_its_first_attempt_names_the_node_only_while_the_state_knows_it() {
    for on in ["same", "other", "any"] {
        let job = if on == "same" { for_all_nodes(on) } else { retried_on(on) };
        let mut cluster = night(&[job]);
        let limits = Limits { rows_per_job: 1, ..Limits::default() };
        cluster.store = Store::open(MemoryBackend::new(), limits).unwrap();
        cluster.end_on("a", Outcome::Succeeded);
        cluster.end_on("b", Outcome::Succeeded);
        cluster.end_on("c", Outcome::Failed);
        cluster.pass(MINUTE * 2);
        cluster.fail("job");
        assert_eq!(shown(&cluster.missing(|_| ())), ["job: on c"], "{on}");
        crate::state::tests::forget_accounts(&mut cluster.bench.state);
        assert_eq!(shown(&cluster.missing(|_| ())), ["Lost job: whole run"], "{on}");
    }
}

#[test]
fn failed_retry_on_another_node_does_not_repeat_the_work_of_that_one() {
    let mut cluster = night(&[retried_on("other")]);
    cluster.end_on("a", Outcome::Failed);
    cluster.succeed("job job");
    cluster.retry_on_finished("b");
    cluster.pass(MINUTE);
    assert_eq!(cluster.order("job").1, "b");
    cluster.fail("job");
    cluster.rerun(|_| ());
    assert_eq!((&*cluster.active(), &*cluster.order("job").1), ("job", "a"));
}

#[test]
fn rerun_closes_the_problem_of_a_retry_that_failed_on_a_finished_node() {
    let mut cluster = night(&[retried_on("other")]);
    cluster.end_on("b", Outcome::Succeeded);
    cluster.end_on("c", Outcome::Succeeded);
    cluster.fail("job");
    cluster.retry_on_finished("b");
    cluster.pass(MINUTE);
    cluster.fail("job");
    let is_listed = |it: &Cluster| {
        it.bench.state.problems_of(&job_name("job")).iter().any(|it| it.arrears.since.is_some())
    };
    assert!(is_listed(&cluster));
    cluster.rerun(|_| ());
    cluster.succeed("job");
    assert!(!is_listed(&cluster));
}

#[test]
fn advised_rerun_includes_the_times_that_the_misfire_policy_has_dropped() {
    let mut job = daily("job", 13);
    (job["misfire"], job["misfire_grace"]) = (json!("latest"), json!("100h"));
    let mut cluster = night(&[job]);
    cluster.succeed("job");
    cluster.pass(HOUR * 73);
    cluster.succeed("job");
    // The time that a user has cancelled is not missing.
    cluster.pass(HOUR * 24);
    cluster.cancel(cluster.order("job").0.execution);
    let advice = cluster.bench.state.problems_of(&job_name("job"))[0].remedy();
    assert!(advice.contains("cronclave rerun") && advice.ends_with(" --dropped"), "{advice}");
    assert_eq!(cluster.missing(|_| ()).runs.len(), 0);
    assert_eq!(cluster.missing(|it| it.includes_dropped = true).runs.len(), 2);
    assert_eq!(cluster.missing(|it| it.includes_skipped = true).runs.len(), 3);
}

#[test]
fn advised_rerun_includes_more_failures_than_the_problem_lists() {
    let mut cluster = night(&[json!({ "schedule": "0 * * * *", "tags": { "dc": "1:1" } })]);
    for _ in 0..14 {
        cluster.fail("job");
        cluster.pass(HOUR);
    }
    cluster.succeed("job");
    let advice = cluster.bench.state.problems_of(&job_name("job"))[0].remedy();
    let since = advice.split_once("--since ").map(|it| time(it.1));
    assert!(since.is_some_and(|it| it <= time("2026-12-24T13:00:00Z")), "{advice}");
}

#[test]
fn paused_job_shows_its_next_time_after_its_times_have_changed() {
    let mut cluster = night(&[daily("job", 13)]);
    let (scope, reason) = (Scope::Job(job_name("job")), String::new());
    cluster.apply(Command::Rule(ClusterRule::Pause { scope, reason, allows_edits: true }));
    cluster.apply(Command::Settings { timezone: "America/New_York".to_owned() });
    let next = crate::view::JobView::within(&cluster.job(), &cluster.bench.state).next;
    assert_eq!(next, Some(time("2026-12-24T18:00:00Z")));
    let later = time("2026-12-26T12:00:00Z");
    let next = crate::view::JobView::next_of(&cluster.job(), &cluster.bench.state, later);
    assert_eq!(next, Some(time("2026-12-26T18:00:00Z")));
}
