//! Changes of jobs neither repeat finished work nor give old steps more rights.

use super::links::call;
use super::missing_work::{COMMANDS, NIGHT, decision};
use super::reruns::{HOUR, child, daily, night};
use super::*;
use crate::dispatch::missing_work::{ClearedChildren, HiddenChildren, Past, Terms};
use crate::dispatch::repeats::Version;
use crate::model::access::{AccessChange, Rank, Role};
use crate::model::backfill::BackfillOptions;
use crate::model::definitions::{Definition, Edit};
use crate::model::job::JobSpec;
use crate::model::teams::Team;
use crate::model::workflow_run::RepeatFrom;
use crate::planning::plan::edits::with_timings;
use crate::state::parts::Part;

impl Cluster {
    fn edit_job(&mut self, job: &str, edit: impl FnOnce(&mut JobSpec)) -> Applied {
        let old = Arc::clone(&self.bench.state.job(&job_name(job)).unwrap().spec);
        let mut new = JobSpec::clone(&old);
        edit(&mut new);
        let edits = [Edit::new(old.into(), Arc::new(new).into())];
        let timed = with_timings(&self.bench.state, &edits, self.bench.now.wall).unwrap();
        self.apply(Command::Transaction(Part::new(0, 1, timed)))
    }

    fn rename(&mut self, from: &str, to: &str) -> Applied {
        self.edit_job(from, |it| it.name = job_name(to))
    }
}

/// Returns a workflow for 13:00 that pays, and then sends an email.
fn payer(name: &str) -> Value {
    let mut job = daily(name, 13);
    job["steps"] = json!([{ "name": "pay" }, { "name": "mail", "parents": ["pay"] }]);
    job
}

/// Returns a cluster in which the email has failed, and the job `child` has succeeded after that.
fn with_finished_child() -> Cluster {
    let mut last = child("child", &["between"]);
    last["run_on"] = json!("completion");
    let mut cluster = night(&[payer("job"), child("between", &["job"]), last]);
    cluster.succeed("pay");
    cluster.fail("mail");
    cluster.succeed("child");
    cluster
}

/// Reads the night of `job` for a role that covers no other job.
fn night_of_restricted_role(cluster: &Cluster) -> Past {
    let at = time(NIGHT);
    let role = Role { jobs: vec!["job".to_owned()], ..Role::whole(Rank::Operator) };
    let (whole, job) = (&cluster.bench.state, cluster.job());
    let page = |(job, select)| cluster.store.page(&Query { job, open: Vec::new(), select });
    let mut past = Past::new(&whole.seen_by(&role), &job, (at, at)).with_children(&role);
    past.hidden = HiddenChildren::new(whole, &role, &job.spec.name, past.period);
    while let Some(query) = past.hidden.next_query() {
        past.hidden.read(&page(query).unwrap());
    }
    while let Some(query) = past.next_query() {
        past.read(page(query).unwrap());
    }
    past
}

#[test]
fn called_run_without_a_record_needs_consent_to_begin_anew() {
    for is_deleted in [false, true] {
        let (mut job, mut inner) = (daily("job", 13), payer("inner"));
        (job["steps"], inner["schedule"]) = (json!([call("inner")]), json!("@manually"));
        let (mut cluster, name) = (night(&[job, inner.clone()]), job_name("inner"));
        cluster.succeed("pay");
        cluster.fail("mail");
        cluster.apply(match is_deleted {
            true => Command::DeleteJob { name },
            false => Command::ForgetRuns { name },
        });
        cluster.put(inner);
        cluster.repair("run --for", time(NIGHT), true).unwrap();
        assert_eq!(cluster.active(), "");
        let terms = Terms::new(false).with_repeats(true);
        cluster.repair_with("run --for", time(NIGHT), &terms).unwrap();
        assert_eq!(cluster.active(), "pay");
    }
}

#[test]
fn job_that_takes_the_name_of_a_deleted_one_reruns_only_its_failed_node() {
    for is_cleared in [false, true] {
        let mut cluster = night(&[json!({ "schedule": "0 13 * * *", "tags": { "dc": "1:2" } })]);
        let nodes = cluster.busy_nodes();
        cluster.end_on(&nodes[0], Outcome::Succeeded);
        if is_cleared {
            cluster.apply(Command::ForgetRuns { name: job_name("job") });
        }
        cluster.fail("job");
        cluster.rename("job", "new");
        cluster.put(json!({}));
        cluster.apply(Command::DeleteJob { name: job_name("job") });
        cluster.rename("new", "job");
        assert_eq!(cluster.missing(|_| ()).runs[0].nodes, [nodes[1].as_str()]);
        crate::state::tests::forget_accounts(&mut cluster.bench.state);
        assert_eq!(cluster.missing(|_| ()).total == 0, is_cleared);
        cluster.rerun(|it| it.includes_lost = true);
        assert_eq!(cluster.busy_nodes().len(), if is_cleared { 2 } else { 1 });
    }
}

#[test]
fn child_whose_history_was_deleted_follows_only_with_consent() {
    let (mut cluster, at) = (with_finished_child(), time(NIGHT));
    cluster.apply(Command::ForgetRuns { name: job_name("child") });
    let mut past = cluster.past((at, at));
    past.cleared.deleted_at.insert(job_name("child"), cluster.bench.now.wall + MINUTE);
    let plan = |terms: Terms| past.of_time(at, &Values::new(), &terms);
    assert!(plan(Terms::new(false)).unwrap_err().to_string().contains("--allow-repeats"));
    assert_eq!(plan(Terms::new(false).with_repeats(true)).unwrap().unwrap().repeats.len(), 1);
}

#[test]
fn child_whose_history_was_deleted_needs_consent_also_if_its_parent_has_no_record() {
    let (mut cluster, at) = (with_finished_child(), time(NIGHT));
    for name in [job_name("child"), cluster.job().spec.name.clone()] {
        cluster.apply(Command::ForgetRuns { name });
    }
    let mut past = cluster.past((at, at));
    past.cleared.deleted_at.insert(job_name("child"), at + MINUTE);
    let plan = past.of_time(at, &Values::new(), &Terms::new(false));
    assert!(plan.unwrap_err().to_string().contains("job child may have run"));
}

#[test]
fn deleted_history_of_a_child_needs_consent_without_the_audit_log() {
    for is_deleted in [false, true] {
        let (mut cluster, at, name) = (with_finished_child(), time(NIGHT), job_name("child"));
        if is_deleted {
            cluster.apply(Command::DeleteJob { name });
            cluster.put(child("child", &["between"]));
        } else {
            cluster.apply(Command::ForgetRuns { name });
        }
        cluster.rename("child", "copy");
        let snapshot = crate::codec::encode(&cluster.bench.state);
        cluster.bench.state = crate::codec::decode("a state", &snapshot).unwrap();
        let mut past = cluster.past((at, at));
        let role = Role::whole(Rank::Admin);
        past.cleared = ClearedChildren::new(&cluster.bench.state, &role, &job_name("job"), at);
        let error = past.of_time(at, &Values::new(), &Terms::new(false)).unwrap_err().to_string();
        assert!(error.contains("copy may have run, because its history was deleted"), "{error}");
    }
}

#[test]
fn child_whose_records_a_limit_has_deleted_follows_only_with_consent() {
    let (cluster, at) = (with_finished_child(), time(NIGHT));
    let past = Past::new(&cluster.bench.state, &cluster.job(), (at, at));
    let mut past = past.with_children(&Role::whole(Rank::Admin));
    while let Some((job, select)) = past.next_query() {
        let is_trimmed = job == job_name("child");
        let mut page = cluster.store.page(&Query { job, open: Vec::new(), select }).unwrap();
        if is_trimmed {
            page.rows.clear();
            page.scan.complete_from = Some(cluster.bench.now.wall + MINUTE);
        }
        past.read(page);
    }
    let plan = |terms: Terms| past.of_time(at, &Values::new(), &terms);
    assert!(plan(Terms::new(false)).unwrap_err().to_string().contains("job child may have run"));
    assert_eq!(plan(Terms::new(false).with_repeats(true)).unwrap().unwrap().repeats.len(), 1);
}

#[test]
fn time_without_any_record_names_a_child_whose_history_does_not_cover_it() {
    let (mut cluster, at) = (with_finished_child(), time(NIGHT));
    // Otherwise the state still knows that the night has begun.
    crate::state::tests::forget_accounts(&mut cluster.bench.state);
    let (now, past) =
        (cluster.bench.now.wall, Past::new(&cluster.bench.state, &cluster.job(), (at, at)));
    let mut past = past.with_children(&Role::whole(Rank::Admin));
    while let Some((job, select)) = past.next_query() {
        let mut page = cluster.store.page(&Query { job, open: Vec::new(), select }).unwrap();
        page.rows.clear();
        page.scan.complete_from = Some(now + MINUTE);
        past.read(page);
    }
    let options = changed!(BackfillOptions::default(), from = at, to = at, has_children = true);
    let plan = past.backfill(options.clone(), None, now).unwrap();
    assert_eq!(*plan.runs.times, [at]);
    assert!(plan.notes[&at].contains("job between may have run"), "{:?}", plan.notes);
    let work = past.of_time(at, &Values::new(), &Terms::new(false)).unwrap().unwrap();
    assert!(plan.notes[&at].ends_with(&work.warning.unwrap()));
    past.cleared.deleted_at.insert(job_name("child"), at + MINUTE);
    let plan = past.backfill(options, None, now).unwrap();
    assert!(plan.runs.times.is_empty() && plan.notes[&at].contains("--allow-repeats"));
}

#[test]
fn time_whose_reruns_a_limit_has_deleted_runs_like_lost_work() {
    for outcome in [Outcome::Failed, Outcome::Lost] {
        let limits = Limits { rows_per_job: 2, ..Limits::default() };
        let mut cluster = Cluster::keeping(daily("job", 13), limits);
        cluster.pass(HOUR);
        cluster.end("job", RunResult::new(outcome, String::new()));
        for _ in 0..3 {
            cluster.repair("run --for", time(NIGHT), true).unwrap();
            cluster.fail("job");
        }
        assert_eq!(cluster.missing(|_| ()).total, usize::from(outcome == Outcome::Failed));
        crate::state::tests::forget_accounts(&mut cluster.bench.state);
        assert_eq!(cluster.missing(|_| ()).total, 0);
        assert_eq!(cluster.missing(|it| it.includes_lost = true).total, 1);
        assert!(cluster.refusal(&Terms::new(false)).contains("add --lost"));
    }
}

#[test]
fn time_before_a_gap_in_the_history_runs_only_with_consent() {
    for command in COMMANDS {
        let (mut cluster, at) = (with_finished_child(), time(NIGHT));
        cluster.store.distrust(cluster.bench.state.applied().unwrap()).unwrap();
        assert!(cluster.past((at, at)).may_be_damaged(at));
        let _ = cluster.repair(command, at, true);
        assert_eq!(cluster.active(), "", "{command}");
        cluster.repair_with(command, at, &Terms::new(false).with_repeats(true)).unwrap();
        assert_eq!(cluster.active(), "mail", "{command}");
    }
}

#[test]
fn gap_in_the_history_concerns_only_the_times_before_its_end() {
    let (mut cluster, at) = (with_finished_child(), time(NIGHT));
    cluster.store.distrust(cluster.job().created).unwrap();
    assert!(!cluster.past((at, at)).may_be_damaged(at));
    let before = at - HOUR * 24;
    let plan = |options| cluster.past((before, before)).backfill(options, None, at).unwrap();
    let mut options = BackfillOptions::default();
    (options.from, options.to) = (before, before);
    assert!(plan(options.clone()).runs.times.is_empty());
    options.allows_repeats = true;
    assert_eq!(*plan(options).runs.times, [before]);
}

#[test]
fn finished_child_that_is_renamed_during_a_rerun_does_not_follow() {
    for (command, is_late) in COMMANDS[1..].iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut cluster = with_finished_child();
        cluster.repair(command, time(NIGHT), false).unwrap();
        if is_late {
            cluster.succeed("mail");
        }
        assert!(matches!(cluster.rename("child", "report"), Applied::Saved(_)));
        let ran = cluster.finish(|_| Outcome::Succeeded);
        assert_eq!(ran, ["between", "mail"][..if is_late { 1 } else { 2 }], "{command}");
    }
}

#[test]
fn child_that_is_marked_during_a_rerun_does_not_follow() {
    for command in COMMANDS {
        let mut cluster = night(&[payer("job"), child("child", &["job"])]);
        cluster.fail("pay");
        let mark = cluster.mark_of("child").unwrap();
        cluster.repair(command, time(NIGHT), false).unwrap();
        cluster.command(mark).unwrap();
        assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["mail", "pay"], "{command}");
    }
}

#[test]
fn child_that_is_repaired_beside_its_parent_runs_once_and_so_does_the_job_after_it() {
    let outcomes = [Outcome::Succeeded, Outcome::Failed];
    for (outcome, is_first) in outcomes.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (mut last, at) = (child("last", &["job"]), time(NIGHT));
        last["run_on"] = json!("completion");
        let mut cluster = night(&[daily("root", 13), child("job", &["root"]), last]);
        cluster.fail("root");
        cluster.fail("last");
        if is_first {
            cluster.repair("run --for", at, false).unwrap();
        }
        let (state, now) = (&cluster.bench.state, cluster.bench.now.wall);
        let past = cluster.read(Past::new(state, state.job(&job_name("root")).unwrap(), (at, at)));
        let options = changed!(BackfillOptions::default(), from = at, to = at, has_children = true);
        cluster
            .command(RunCommand::Backfill(past.backfill(options, None, now).unwrap().runs))
            .unwrap();
        if !is_first {
            cluster.repair("run --for", at, false).unwrap();
        }
        cluster.succeed("job last");
        assert_eq!(cluster.finish(|_| outcome), ["root"], "{outcome:?} {is_first}");
    }
}

#[test]
fn child_whose_step_is_marked_during_a_rerun_does_not_follow() {
    for command in &COMMANDS[1..] {
        let (mut root, mut follower) = (daily("child", 13), child("child", &["job"]));
        let steps = json!([{ "name": "ship" }]);
        (root["steps"], follower["steps"]) = (steps.clone(), steps);
        let mut cluster = night(&[payer("job"), root]);
        let select = Select::One(cluster.variable("ship", "RUN").parse().unwrap());
        cluster.fail("pay");
        cluster.fail("ship");
        cluster.repair(command, time(NIGHT), false).unwrap();
        cluster.put(follower);
        let query = Query { job: job_name("child"), open: Vec::new(), select };
        let record = cluster.store.page(&query).unwrap().rows.remove(0);
        let from = decision().about_step("ship".to_owned(), Values::new());
        let mark = crate::dispatch::repeats::plan(
            &cluster.bench.state,
            &record,
            &from,
            Some(Version::Original),
        );
        cluster.command(RunCommand::Repeat(mark.unwrap())).unwrap();
        assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["mail", "pay"], "{command}");
    }
}

#[test]
fn job_that_becomes_a_child_during_a_rerun_does_not_follow() {
    for (command, fails_again) in COMMANDS.iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut last = child("last", &["load"]);
        last["run_on"] = json!("completion");
        let mut cluster = night(&[payer("job"), daily("load", 13), last]);
        cluster.fail("pay");
        cluster.succeed("load last");
        cluster.repair(command, time(NIGHT), false).unwrap();
        cluster.put(child("load", &["job"]));
        cluster.succeed("pay");
        let outcome = if fails_again { Outcome::Failed } else { Outcome::Succeeded };
        assert_eq!(cluster.finish(|_| outcome), ["mail"], "{command}");
    }
}

#[test]
fn finished_child_follows_a_failed_round_of_a_done_night_only_if_that_was_a_repetition() {
    for (from, expected) in [(RepeatFrom::Failures, ""), (RepeatFrom::Start, "child")] {
        let (mut job, at) = (payer("job"), time(NIGHT));
        let mut cluster = night(&[job.clone(), child("child", &["job"])]);
        assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["child", "mail", "pay"]);
        job["steps"].as_array_mut().unwrap().push(json!({ "name": "new", "parents": ["mail"] }));
        cluster.put(job);
        let mut terms = changed!(Terms::new(false), from = from);
        terms.version = Some(Version::Current);
        for _ in 0..2 {
            cluster.repair_with("rerun ID", at, &terms).unwrap();
            cluster.finish(|it| if it == "new" { Outcome::Failed } else { Outcome::Succeeded });
            terms.from = RepeatFrom::Failures;
        }
        cluster.repair_with("rerun ID", at, &terms).unwrap();
        cluster.succeed("new");
        assert_eq!(cluster.active(), expected);
    }
}

/// Plans the next round of a job's run in the night.
fn next_round(cluster: &Cluster, job: &str) -> RunCommand {
    let (state, at) = (&cluster.bench.state, time(NIGHT));
    let past = cluster.read(Past::new(state, state.job(&job_name(job)).unwrap(), (at, at)));
    let record = past.pages[0].rows.iter().rfind(|it| it.course.workflow.is_some()).unwrap();
    RunCommand::Repeat(past.of_run(record, &Terms::new(false)).unwrap().rest.round.unwrap())
}

#[test]
fn plan_is_rejected_if_a_child_has_changed_before_its_commit() {
    let plans: [fn(&Cluster) -> RunCommand; 4] = [
        |it| RunCommand::Rerun(it.missing(|it| it.jobs = vec!["job".into()]).command),
        |it| {
            let (at, now) = (time(NIGHT), it.bench.now.wall);
            let options =
                changed!(BackfillOptions::default(), from = at, to = at, has_children = true);
            RunCommand::Backfill(it.past((at, at)).backfill(options, None, now).unwrap().runs)
        },
        |it| next_round(it, "job"),
        |it| it.mark_of("job").unwrap(),
    ];
    let changes: [fn(&mut Cluster); 6] = [
        |it| it.put(daily("unrelated", 20)),
        |it| it.put(child("load", &["child"])),
        |it| it.command(it.mark_of("child").unwrap()).unwrap(),
        |it| it.command(next_round(it, "child")).unwrap(),
        |it| {
            let bench = &mut it.bench;
            let job = bench.state.job(&job_name("child")).unwrap();
            let claim = bench.leader.claim_manual(bench.now.wall, job, &bench.nodes).unwrap();
            it.apply(Command::Claim(vec![claim]));
        },
        |it| {
            it.apply(Command::ForgetRuns { name: job_name("child") });
        },
    ];
    for (plan, change) in (0..4).flat_map(|plan| (0..6).map(move |change| (plan, change))) {
        let mut follower = child("child", &["job"]);
        (follower["steps"], follower["run_on"]) =
            (json!([{ "name": "ship" }]), json!("completion"));
        let mut cluster = night(&[payer("job"), daily("load", 13), follower]);
        cluster.succeed("load");
        cluster.fail("pay");
        cluster.fail("ship");
        let command = plans[plan](&cluster);
        changes[change](&mut cluster);
        let expected = (change > 0).then_some(Reject::Changed);
        assert_eq!(cluster.command(command).err(), expected, "plan {plan}, change {change}");
    }
}

#[test]
fn later_times_of_a_backfill_spare_a_new_child_and_a_marked_one() {
    let (from, to) = (time(NIGHT) - HOUR * 24, time(NIGHT));
    let mut cluster = night(&[daily("job", 13), daily("load", 13), child("child", &["job"])]);
    cluster.fail("job");
    cluster.succeed("load");
    let options = changed!(BackfillOptions::default(), from = from, to = to, has_children = true);
    let plan = cluster.past((from, to)).backfill(options, None, cluster.bench.now.wall).unwrap();
    cluster.command(RunCommand::Backfill(plan.runs)).unwrap();
    cluster.command(cluster.mark_of("child").unwrap()).unwrap();
    cluster.put(child("load", &["job"]));
    assert!(matches!(cluster.rename("load", "other"), Applied::Saved(_)));
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["child", "job", "job"]);
}

#[test]
fn rerun_by_a_restricted_role_spares_the_finished_children_that_it_cannot_see() {
    let (mut cluster, at) = (with_finished_child(), time(NIGHT));
    let past = night_of_restricted_role(&cluster);
    let mut runs = cluster.missing(|_| ()).command.parts.remove(0).1;
    past.hidden.spare_in(&mut runs);
    let record = &runs[&at].round.as_ref().unwrap().0;
    assert!(record.course.request.as_ref().unwrap().spared.contains(&job_name("child")));
    let work = past.of_time(at, &Values::new(), &Terms::new(false)).unwrap().unwrap();
    cluster.ask_for(&json!({}), Some(Arc::new(work.rest)));
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["between", "mail"]);
}

#[test]
fn whole_run_by_a_restricted_role_needs_consent_for_a_lost_child_that_it_cannot_see() {
    let mut cluster = night(&[daily("job", 13), child("secret", &["job"])]);
    let refusal = |cluster: &Cluster, includes_lost: bool| {
        let (past, terms) = (night_of_restricted_role(cluster), Terms::new(includes_lost));
        past.whole(time(NIGHT), &Values::new(), &terms).err().map(|it| it.to_string())
    };
    cluster.succeed("job");
    assert!(refusal(&cluster, false).unwrap().contains("has not ended"));
    cluster.end("secret", RunResult::new(Outcome::Lost, "no answer".to_owned()));
    let text = refusal(&cluster, false).unwrap();
    assert!(text.contains("add --lost") && !text.contains("secret"), "{text}");
    assert_eq!(refusal(&cluster, true), None);
}

#[test]
fn failed_night_from_before_the_creation_of_its_job_can_be_marked_once() {
    let mut cluster = night(&[daily("job", 14), child("child", &["job"])]);
    let at = time("2026-12-20T14:00:00Z");
    let mark = |it: &Cluster| decision().about_doubt(&it.past((at, at)), at);
    let why = |it: &Cluster, now| it.past((at, at)).why_no_mark(at, now).unwrap_or_default();
    assert!(mark(&cluster).is_none());
    assert_eq!((why(&cluster, at), why(&cluster, at - HOUR)), ("", "this time has not come yet"));
    cluster.ask(&json!({ "for": "2026-12-20" }));
    assert!(mark(&cluster).is_none() && why(&cluster, at).contains("has not ended"));
    cluster.fail("job");
    cluster.command(RunCommand::MarkDone(mark(&cluster).unwrap().unwrap())).unwrap();
    assert_eq!(cluster.active(), "child");
    assert!(mark(&cluster).is_none() && why(&cluster, at).contains("already done"));
}

#[test]
fn edit_does_not_run_a_job_with_after_again() {
    let edits: [fn(&mut JobSpec); 3] = [
        |it| it.timezone = "Europe/Vienna".to_owned().into(),
        |it| it.schedule = format!("@after {NIGHT} <PT3H"),
        |it| it.schedule = format!("@after {NIGHT} <PT2H; @yearly"),
    ];
    for first in [format!("@after {NIGHT} <PT2H"), format!("@at {NIGHT}")] {
        let mut cluster = night(&[json!({ "schedule": first, "tags": { "dc": "1:1" } })]);
        // The first edit meets an active run.
        for (at, edit) in edits.into_iter().enumerate() {
            assert!(matches!(cluster.edit_job("job", edit), Applied::Saved(_)));
            cluster.pass(MINUTE);
            assert_eq!(cluster.finish(|_| Outcome::Succeeded).len(), usize::from(at == 0));
        }
        let other = format!("@after {} <PT2H", time(NIGHT) - HOUR);
        cluster.edit_job("job", |it| it.schedule = other);
        cluster.pass(MINUTE);
        assert_eq!(cluster.active(), "job", "another time is other work");
    }
}

#[test]
fn missed_time_that_an_edit_has_made_due_later_needs_consent() {
    for first in [format!("@after {NIGHT} <PT1H"), format!("@at {NIGHT}")] {
        let mut cluster = Cluster::new(json!({ "schedule": first, "tags": { "dc": "1:1" } }));
        cluster.pass(HOUR * 4);
        assert_eq!(cluster.missing(|_| ()).total, 1);
        cluster.edit_job("job", |it| it.schedule = format!("@after {NIGHT} <PT9H"));
        assert_eq!(cluster.missing(|_| ()).total, 0, "the later run is still to come");
        cluster.pass(MINUTE);
        cluster.succeed("job");
        cluster.edit_job("job", |it| it.schedule = "0 3 * * *".to_owned());
        assert!(cluster.refusal(&Terms::new(false)).contains("--allow-repeats"));
        assert_eq!(cluster.missing(|_| ()).total, 0);
        assert_eq!(cluster.missing(|it| it.allows_repeats = true).total, 1);
    }
}

#[test]
fn old_steps_stay_confined_after_their_job_has_got_other_steps_and_more_rights() {
    let job = |is_confined: bool, command: &str| {
        let mut job = payer("job");
        job["steps"][1]["executor_config"] = json!({ "command": command });
        job["confined"] = json!(is_confined);
        job
    };
    let is_confined = |it: &Cluster| it.order("mail").0.confinement.is_some();
    let mut cluster = Cluster::new(job(true, "old"));
    let run = cluster.run();
    cluster.put(job(false, "new"));
    cluster.succeed("pay");
    for version in [Version::Original, Version::Current] {
        assert!(is_confined(&cluster));
        cluster.fail("mail");
        cluster.repeat(run, RepeatFrom::Failures, Some(version));
    }
    assert!(!is_confined(&cluster));
}

#[test]
fn waiting_round_stays_confined_after_its_job_has_got_other_steps_and_more_rights() {
    let job = |is_confined: bool, command: &str| {
        let step = json!({ "name": "pay", "executor_config": { "command": command } });
        json!({ "confined": is_confined, "concurrency": "queue", "steps": [step] })
    };
    let mut cluster = Cluster::new(job(true, "old"));
    let run = cluster.run();
    cluster.fail("pay");
    cluster.pass(MINUTE);
    cluster.run();
    cluster.repeat(run, RepeatFrom::Failures, None);
    assert_eq!(cluster.active(), "pay");
    cluster.put(job(false, "new"));
    cluster.succeed("pay");
    assert!(cluster.order("pay").0.confinement.is_some());
}

#[test]
fn old_confined_step_cannot_call_a_job_with_more_rights() {
    let mut step = call("inner");
    step["parents"] = json!(["first"]);
    let mut cluster =
        Cluster::new(json!({ "confined": true, "steps": [{ "name": "first" }, step] }));
    cluster.put(json!({ "name": "inner" }));
    let run = cluster.run();
    cluster.put(json!({ "steps": [{ "name": "first" }] }));
    cluster.succeed("first");
    assert!(cluster.row(run).reason.contains("no job inner that this job may run"));
}

#[test]
fn job_moves_to_another_team_only_without_an_active_run_with_steps() {
    let mut cluster = Cluster::new(payer("job"));
    let team = Some(Arc::new(changed!(Team::default(), prefixes = vec!["data-".to_owned()])));
    cluster.apply(Command::Access(AccessChange::SetTeam { name: "data".to_owned(), team }));
    cluster.run();
    assert_eq!(cluster.rename("job", "data-a"), Applied::Rejected(Reject::RunIsActive));
    assert!(matches!(cluster.rename("job", "other"), Applied::Saved(_)));
    cluster.succeed("pay mail");
    assert!(matches!(cluster.rename("other", "data-a"), Applied::Saved(_)));
}

#[test]
fn planned_takeover_is_rejected_if_a_run_with_steps_has_begun_since() {
    for name in ["job", "jobs"] {
        let mut job = payer("job");
        job["confined"] = json!(true);
        let mut cluster = Cluster::new(job);
        let old = Arc::clone(&cluster.job().spec);
        let new = Arc::new(changed!(JobSpec::clone(&old), name = job_name(name)));
        let team = Definition::Team(
            "data".to_owned(),
            Some(Arc::new(changed!(Team::default(), prefixes = vec![name.to_owned()]))),
        );
        let edits = [
            Edit::new(old.into(), new.into()),
            Edit::new(team.clone().deleted().into(), team.into()),
        ];
        let timed = with_timings(&cluster.bench.state, &edits, cluster.bench.now.wall).unwrap();
        let commit = || Command::Transaction(Part::new(0, 1, timed.clone()));
        cluster.run();
        assert_eq!(cluster.apply(commit()), Applied::Rejected(Reject::Changed), "{name}");
        cluster.succeed("pay mail");
        assert!(matches!(cluster.apply(commit()), Applied::Saved(_)), "{name}");
    }
}

#[test]
fn step_that_waits_for_an_ephemeral_job_gets_a_warning() {
    let wait = json!({ "name": "wait", "executor": "wait", "executor_config": { "job": "load" } });
    let mut cluster = Cluster::new(json!({ "steps": [wait] }));
    let warns = |it: &Cluster| {
        it.bench.state.link_warnings(&it.job().spec).concat().contains("is ephemeral")
    };
    cluster.put(json!({ "name": "load", "ephemeral": true }));
    assert!(warns(&cluster));
    cluster.put(child("child", &["load"]));
    assert!(!warns(&cluster), "a job with children is not deleted");
}

#[test]
fn run_with_other_parameters_does_not_let_a_finished_child_follow_again() {
    let (mut job, mut always, at) = (daily("job", 13), child("always", &["job"]), time(NIGHT));
    (job["params"], always["run_on"]) = (json!({ "mode": "real" }), json!("completion"));
    let mut cluster = night(&[job, always]);
    let regular = cluster.order("job").0.execution;
    cluster.fail("job");
    cluster.succeed("always");
    let trial = cluster.ask(&json!({ "for": &at.to_string()[..10], "params": { "mode": "dry" } }));
    cluster.fail("job");
    cluster.succeed("always");
    let (past, terms) = (cluster.past((at, at)), Terms::new(false));
    let of_time = |given| past.of_time(at, &values(&given), &terms).unwrap().unwrap();
    let of_run = |id| past.of_run(&cluster.row(id), &terms).unwrap();
    let all = [
        of_time(json!({})),
        of_run(regular),
        of_time(json!({ "mode": "other" })),
        of_run(trial.first),
    ];
    assert_eq!(all.map(|it| it.spared().len()), [1, 1, 0, 0]);
}
