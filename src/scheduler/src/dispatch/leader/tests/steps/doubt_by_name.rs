//! Tests that work in doubt stays with the name of its job, and reaches the jobs that it calls.

use super::doubt::with_planned_rerun;
use super::links::call;
use super::missing_work::NIGHT;
use super::reruns::{HOUR, child, daily, night};
use super::*;
use crate::dispatch::missing_work::{Past, Terms};
use crate::dispatch::timing::Schedules;
use crate::model::access::{AccessChange, Rank, Role};
use crate::model::backfill::BackfillOptions;
use crate::model::definitions::{Definition, Edit};
use crate::model::job::JobSpec;
use crate::model::pause_scope::Scope;
use crate::model::teams::Team;
use crate::model::workflow_run::RepeatFrom;
use crate::planning::plan::edits::with_timings_after;
use crate::planning::plan::restore::{Backup, SavedJob};
use crate::state::parts::Part;
use crate::verdict::Verdict;

impl Cluster {
    /// Returns why the night of `job` does not run without consent; empty if it does.
    fn objection(&self) -> String {
        let at = time(NIGHT);
        let work = self.past((at, at)).of_time(at, &Values::new(), &Terms::new(false));
        work.err().map(|it| it.to_string()).unwrap_or_default()
    }

    fn save_edits(&mut self, edits: &[Edit]) {
        let (state, now) = (&self.bench.state, self.bench.now.wall);
        let timed = with_timings_after(state, std::iter::empty(), edits, now).unwrap();
        let applied = self.apply(Command::Transaction(Part::new(0, 1, timed)));
        assert!(matches!(applied, Applied::Saved(_)), "{applied:?}");
    }

    fn delete_and_undo(&mut self) {
        let spec = Arc::clone(&self.job().spec);
        self.apply(Command::DeleteJob { name: job_name("job") });
        self.bench.pass(MINUTE);
        let gone = Definition::Job(job_name("job"), None);
        self.save_edits(&[Edit::new(gone.into(), spec.into())]);
    }

    fn rename_to(&mut self, from: &str, to: &str) {
        let old = Arc::clone(&self.bench.state.job(&job_name(from)).unwrap().spec);
        let new = Arc::new(JobSpec { name: job_name(to), ..JobSpec::clone(&old) });
        self.save_edits(&[Edit::new(old.into(), new.into())]);
    }

    /// Restores its own jobs as those of another cluster at noon. Returns the warnings.
    fn restore_from_noon(&mut self, catches_up: bool) -> String {
        let (state, noon) = (&self.bench.state, time(NIGHT) - HOUR);
        let mut backup = Backup { cluster: "other".to_owned(), ..Backup::default() };
        for job in state.jobs() {
            let mut saved = SavedJob::new(Arc::clone(&job.spec));
            (saved.anchor, saved.cursor) = (Some(noon), Some(noon));
            backup.jobs.insert(job.spec.name.clone(), saved);
        }
        let role = Role::whole(Rank::Admin);
        let mut plan = backup.plan(state, self.bench.now.wall, &role, catches_up).unwrap().plan;
        backup.continue_in(&mut plan);
        let warnings = backup.times_not_restored(&plan, catches_up);
        self.save_edits(&plan.edits);
        self.pass(MINUTE);
        warnings.get(&job_name("job")).cloned().unwrap_or_default()
    }
}

/// Returns a cluster that has got `job` and its child an hour after the night.
fn applied_late() -> Cluster {
    let mut cluster = night(&[json!({ "name": "other" })]);
    cluster.pass(HOUR);
    cluster.put(daily("job", 13));
    cluster.put(child("next", &["job"]));
    cluster.pass(MINUTE);
    cluster
}

#[test]
fn job_that_exists_before_its_restore_continues_where_the_backup_ends() {
    let mut cluster = applied_late();
    assert_eq!(cluster.restore_from_noon(false), "");
    assert!(cluster.objection().contains("add --lost"));
    assert_eq!(["job", "next"].map(|it| cluster.reported(it)), [Verdict::Unknown; 2]);
    assert!(cluster.bench.state.unknown_times().is_some());
    cluster.apply(Command::DeleteJob { name: job_name("next") });
    cluster.delete_and_undo();
    assert!(cluster.objection().contains("add --lost"));
}

#[test]
fn job_that_exists_before_its_restore_catches_up_once() {
    let mut cluster = applied_late();
    assert_eq!(cluster.restore_from_noon(true), "");
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["job", "next"]);
    assert!(cluster.restore_from_noon(true).contains("--catch-up does not run it"));
    assert_eq!(cluster.active(), "");
}

#[test]
fn job_that_has_run_before_its_restore_keeps_its_records_and_gets_a_warning() {
    for catches_up in [false, true] {
        let mut cluster = applied_late();
        cluster.pass(HOUR * 23);
        cluster.succeed("job next");
        assert!(cluster.restore_from_noon(catches_up).contains("--lost"));
        assert_eq!(cluster.active(), "");
        assert!(cluster.objection().contains("add --lost"));
        assert!(cluster.reported_at("job", time(NIGHT) + HOUR * 24).is_success());
    }
}

#[test]
fn job_that_comes_back_under_a_former_name_needs_consent_unless_it_brings_its_history() {
    for is_deleted in [true, false] {
        let mut cluster = Cluster::new(daily("job", 13));
        cluster.pass(HOUR + MINUTE);
        cluster.rename_to("job", "new");
        if is_deleted {
            cluster.apply(Command::DeleteJob { name: job_name("new") });
            cluster.put(daily("job", 13));
        } else {
            cluster.rename_to("new", "job");
        }
        let started = cluster.repair("run --for", time(NIGHT) - HOUR * 24, true);
        assert_eq!(started.is_none(), is_deleted);
    }
}

#[test]
fn edit_beside_a_rename_neither_hides_a_deletion_nor_makes_one() {
    for has_had_the_name in [true, false] {
        let mut cluster = Cluster::new(daily("job", 13));
        cluster.pass(HOUR + MINUTE);
        cluster.succeed("job");
        let mut edits = Vec::new();
        if has_had_the_name {
            cluster.rename_to("job", "new");
        } else {
            cluster.put(daily("new", 13));
            let gone = Definition::Job(job_name("job"), None);
            edits.push(Edit::new(Arc::clone(&cluster.job().spec).into(), gone.into()));
        }
        let old = Arc::clone(&cluster.bench.state.job(&job_name("new")).unwrap().spec);
        let new = Arc::new(JobSpec { retries: 1, ..JobSpec::clone(&old) });
        edits.push(Edit::new(old.into(), new.into()));
        cluster.save_edits(&edits);
        cluster.rename_to("new", "job");
        let started = cluster.repair("run --for", time(NIGHT) - HOUR * 24, true);
        assert_eq!(started.is_some(), has_had_the_name);
    }
}

#[test]
fn doubt_outlasts_the_job_and_its_history() {
    let changes: [fn(&mut Cluster); 4] = [
        Cluster::delete_and_undo,
        |it| drop(it.apply(Command::ForgetRuns { name: job_name("job") })),
        |it| {
            it.rename_to("job", "new");
            it.put(daily("job", 13));
        },
        |it| {
            it.delete_and_undo();
            it.rename_to("job", "new");
            it.apply(Command::DeleteJob { name: job_name("new") });
            it.put(daily("new", 13));
            it.recover(HOUR);
            it.rename_to("new", "job");
        },
    ];
    for (at, change) in changes.into_iter().enumerate() {
        // The night lies in the gap, or its run is lost before the gap.
        for is_in_gap in [true, false] {
            let mut cluster = Cluster::new(daily("job", 13));
            if !is_in_gap {
                cluster.pass(HOUR);
                cluster.pass(MINUTE);
                cluster.put(daily("other", 20));
            }
            cluster.recover(HOUR * 2);
            cluster.finish(|_| Outcome::Lost);
            change(&mut cluster);
            assert!(cluster.objection().contains("add --lost"), "{at} {is_in_gap}");
        }
    }
}

#[test]
fn doubt_about_an_active_run_outlasts_the_limits_of_the_history() {
    let limits = Limits { rows_per_job: 1, ..Limits::default() };
    let mut cluster = Cluster::keeping(daily("job", 13), limits);
    cluster.pass(HOUR);
    cluster.pass(MINUTE);
    cluster.put(daily("other", 20));
    cluster.recover(HOUR * 2);
    cluster.finish(|_| Outcome::Lost);
    cluster.run();
    cluster.succeed("job");
    assert!(cluster.objection().contains("add --lost"));
    crate::state::tests::forget_accounts(&mut cluster.bench.state);
    assert!(!cluster.past((time(NIGHT), time(NIGHT))).has_record(time(NIGHT)));
    assert!(cluster.objection().contains("add --lost"));
}

#[test]
fn member_of_a_team_needs_consent_too() {
    let mut cluster = Cluster::new(daily("job", 13));
    cluster.put(daily("hidden", 13));
    cluster.recover(HOUR * 2);
    cluster.apply(Command::DeleteJob { name: job_name("hidden") });
    cluster.delete_and_undo();
    let team = Some(Arc::new(changed!(Team::default(), prefixes = vec!["job".to_owned()])));
    cluster.apply(Command::Access(AccessChange::SetTeam { name: "web".to_owned(), team }));
    let state = &cluster.bench.state;
    let view = state.seen_by(&state.access().role("web:operator").unwrap());
    assert!(!format!("{view:?}").contains("hidden"));
    let at = time(NIGHT);
    let past = cluster.read(Past::new(&view, &cluster.job(), (at, at)));
    let refusal = past.of_time(at, &Values::new(), &Terms::new(false)).unwrap_err();
    assert!(refusal.to_string().contains("add --lost"));
}

#[test]
fn single_time_that_a_deleted_job_has_run_late_needs_consent() {
    let mut cluster = night(&[json!({ "name": "other" })]);
    cluster.pass(MINUTE);
    cluster.put(json!({ "schedule": format!("@after {NIGHT} <PT3H"), "tags": { "dc": "1:1" } }));
    cluster.pass(MINUTE);
    cluster.succeed("job");
    cluster.delete_and_undo();
    assert!(cluster.objection().contains("--allow-repeats"), "{}", cluster.objection());
}

#[test]
fn single_time_that_a_backup_remembers_needs_consent() {
    let mut cluster = night(&[json!({ "name": "other" })]);
    cluster.pass(MINUTE);
    let gone = || Definition::Job(job_name("job"), None).into();
    let mut edit = Edit::new(gone(), gone());
    edit.progress.get_or_insert_default().past_times = vec![time(NIGHT)];
    cluster.save_edits(&[edit]);
    cluster.put(json!({ "schedule": format!("@after {NIGHT} <PT3H"), "tags": { "dc": "1:1" } }));
    assert!(cluster.objection().contains("--allow-repeats"), "{}", cluster.objection());
    // This saves it as a server would, so that it has its time again.
    cluster.delete_and_undo();
    let (from, to) = (time(NIGHT) - HOUR, time(NIGHT) + MINUTE);
    let options = changed!(BackfillOptions::default(), from = from, to = to);
    let plan = cluster.past((from, to)).backfill(options, None, to).unwrap();
    assert_eq!((plan.all.len(), plan.runs.times.len()), (1, 0));
}

/// Returns `outer`, which reaches `job` through another workflow after its step `begin`.
fn calls() -> [Value; 3] {
    let (mut caller, mut step) = (daily("outer", 13), call("middle"));
    step["parents"] = json!(["begin"]);
    caller["steps"] = json!([{ "name": "begin" }, step]);
    let middle = json!({ "name": "middle", "steps": [call("job")] });
    [json!({ "tags": { "dc": "1:1" } }), middle, caller]
}

#[test]
fn job_that_a_planned_rerun_would_have_called_needs_consent() {
    let mut cluster = with_planned_rerun(&calls(), |it| {
        it.succeed("begin");
        it.fail("job");
        it.pass(MINUTE);
    });
    assert!(cluster.objection().contains("add --lost"));
    cluster.rerun(|it| (it.jobs, it.includes_lost) = (vec!["outer".into()], true));
    assert_eq!(cluster.active(), "job");
}

#[test]
fn job_that_an_active_run_had_still_to_call_needs_consent() {
    for has_called in [false, true] {
        let [job, middle, mut caller] = calls();
        caller["steps"].as_array_mut().unwrap().push(json!({ "name": "beside" }));
        let mut cluster = night(&[job, middle, caller]);
        cluster.succeed("begin");
        cluster.fail("job");
        if !has_called {
            cluster.succeed("beside");
            let (at, state) = (time(NIGHT), &cluster.bench.state);
            let caller = Arc::clone(state.job(&job_name("outer")).unwrap());
            let past = cluster.read(Past::new(state, &caller, (at, at)));
            let first = past.pages[0].rows.iter().find(|it| it.course.workflow.is_some()).unwrap();
            let mut terms = Terms::new(false);
            terms.from = RepeatFrom::Start;
            let round = past.of_run(first, &terms).unwrap().rest.round.unwrap();
            cluster.command(RunCommand::Repeat(round)).unwrap();
            assert_eq!(cluster.active(), "begin beside");
        }
        cluster.pass(MINUTE);
        cluster.put(daily("other", 20));
        cluster.recover(HOUR);
        assert_eq!(cluster.objection().contains("add --lost"), !has_called);
    }
}

/// Returns a recovered cluster whose backfill had still to run the 2nd and the 3rd of December.
pub(super) fn with_lost_backfill(param: &str) -> Cluster {
    let (from, to) = (time("2026-12-01T00:00:00Z"), time("2026-12-03T23:59:59Z"));
    let mut cluster = night(&[scheduled("0 13 * * *", ""), child("next", &["job"])]);
    cluster.succeed("job next");
    let mut options = changed!(BackfillOptions::default(), from = from, to = to);
    options.params = values(&json!({ "p": param }));
    let plan = cluster.past((from, to)).backfill(options, None, cluster.bench.now.wall).unwrap();
    cluster.command(RunCommand::Backfill(plan.runs)).unwrap();
    cluster.recover(HOUR);
    cluster.succeed("job");
    cluster
}

pub(super) fn scheduled(schedule: &str, zone: &str) -> Value {
    json!({ "schedule": schedule, "timezone": zone,
            "params": { "p": "a" }, "tags": { "dc": "1:1" } })
}

impl Cluster {
    /// Asserts that what `text` means runs only with consent, also as a whole. Returns that time.
    pub(super) fn assert_lost(&self, text: &str) -> Wall {
        let ((past, at), given) = (self.meant(text), Values::new());
        let terms = |lost| Terms::new(lost).with_repeats(true);
        let missing = |lost| past.of_time(at, &given, &terms(lost)).map(drop);
        let whole = |lost| past.whole(at, &given, &terms(lost)).map(drop);
        for refusal in [missing(false), whole(false)] {
            assert!(refusal.is_err_and(|it| it.to_string().contains("add --lost")), "{text}");
        }
        assert!(missing(true).is_ok() && whole(true).is_ok(), "{text}");
        at
    }

    /// Returns the number of runs of a new or the resumed backfill for those two days, in UTC.
    fn backfill_len(&self, is_resumed: bool) -> Result<usize, String> {
        let paused = self.bench.state.backfill_of(&job_name("job")).unwrap();
        let mut options = paused.plan.options.clone();
        options.from = options.from + HOUR * 24;
        let (past, now) = (self.past((options.from, options.to)), self.bench.now.wall);
        Ok(past.backfill(options, is_resumed.then_some(&**paused), now)?.runs.times.len())
    }
}

#[test]
fn days_of_a_lost_backfill_keep_their_times_after_a_new_schedule() {
    let edits = [("0 5 * * *", ""), ("0 20 * * *", ""), ("0 20 * * *", "Pacific/Auckland")];
    for (param, (schedule, zone)) in ["a", "b"].into_iter().flat_map(|p| edits.map(|it| (p, it))) {
        let mut cluster = with_lost_backfill(param);
        cluster.put(scheduled(schedule, zone));
        for day in ["2026-12-02", "2026-12-03"] {
            assert_eq!(cluster.assert_lost(day), time(&format!("{day}T13:00:00Z")), "{schedule}");
        }
        assert_eq!(cluster.backfill_len(false), Ok(0));
        assert!(cluster.backfill_len(true).unwrap_err().contains("and 1 more times: lost"));
        let last = time("2026-12-03T13:00:00Z");
        cluster.repair("run --for", last, true).unwrap();
        let (state, job) = (&cluster.bench.state, cluster.job());
        let times = Schedules::default().times_for(state, &job, last, (true, None));
        assert_eq!(times.time, "2026-12-03T13:00:00Z");
        cluster.succeed("job next");
        assert_eq!(cluster.meant("2026-12-03").1, last);
        cluster.repair("run --for", last + HOUR * 24, false).unwrap();
    }
}

#[test]
fn all_new_times_on_a_day_of_a_lost_backfill_need_consent() {
    let mut cluster = with_lost_backfill("a");
    cluster.put(scheduled("0 5,20 * * *", ""));
    cluster.assert_lost("2026-12-02T05:00:00Z");
    cluster.assert_lost("2026-12-03T20:00:00Z");
    assert_eq!(cluster.backfill_len(false), Ok(0));
    assert!(cluster.backfill_len(true).unwrap_err().contains("and 3 more times: lost"));
}

#[test]
fn day_of_a_time_in_the_gap_needs_consent_after_a_new_schedule() {
    for (is_paused, schedule) in
        [false, true].into_iter().flat_map(|it| [(it, "0 5 * * *"), (it, "0 5,6 * * *")])
    {
        let mut cluster = Cluster::new(daily("job", 13));
        if is_paused {
            let (scope, reason) = (Scope::Job(job_name("job")), String::new());
            cluster.apply(Command::Rule(ClusterRule::Pause { scope, reason, allows_edits: true }));
        }
        cluster.recover(HOUR * 2);
        cluster.put(scheduled(schedule, ""));
        cluster.apply(Command::Rule(ClusterRule::Resume { scope: Scope::Job(job_name("job")) }));
        cluster.pass(MINUTE);
        cluster.assert_lost("2026-12-24T05:00:00Z");
    }
}

#[test]
fn job_for_which_a_step_only_waits_needs_no_consent() {
    let step = json!({ "name": "wait", "executor": "wait", "executor_config": { "job": "job" } });
    let mut cluster = night(&[daily("job", 13), json!({ "name": "other", "steps": [step] })]);
    cluster.succeed("job");
    cluster.recover(HOUR);
    cluster.repair("run --for", time(NIGHT) - HOUR * 24, false).unwrap();
}

#[test]
fn days_of_a_backfill_before_the_creation_keep_their_dates_after_a_new_zone() {
    let days = ["2026-12-01", "2026-12-02", "2026-12-03"];
    let at = |day| time(&format!("{day}T02:00:00Z"));
    for has_been_due in [true, false] {
        let mut cluster = Cluster::new(scheduled("0 2 * * *", ""));
        if has_been_due {
            cluster.pass(HOUR * 14);
            cluster.succeed("job");
        }
        for (day, outcome) in days.into_iter().zip([Outcome::Failed, Outcome::Succeeded].repeat(2))
        {
            cluster.repair("backfill", at(day), false).unwrap();
            assert_eq!(cluster.finish(|_| outcome), ["job"]);
        }
        cluster.pass(MINUTE);
        cluster.put(scheduled("0 2 * * *", "America/New_York"));
        assert_eq!(days.map(|it| cluster.meant(it).1), days.map(at), "{has_been_due}");
        for (day, runs) in [(days[0], 1), (days[1], 0), (days[2], 1), ("2026-11-30", 1)] {
            cluster.repair("backfill", at(day), false);
            assert!(runs == 0 || cluster.variable("job", "DATE") == day, "{day}");
            assert_eq!(cluster.finish(|_| Outcome::Succeeded).len(), runs, "{day}");
        }
        assert_eq!(cluster.meant("2026-11-30").1, time("2026-11-30T07:00:00Z"));
    }
}

#[test]
fn later_hour_of_today_is_new_work_with_and_without_a_recovery() {
    for (is_recovered, is_deleted) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut cluster = Cluster::new(daily("job", 13));
        if is_recovered {
            cluster.recover(HOUR * 2);
        } else {
            cluster.pass(HOUR);
            cluster.succeed("job");
            cluster.pass(HOUR + MINUTE);
        }
        if is_deleted {
            cluster.apply(Command::DeleteJob { name: job_name("job") });
        }
        cluster.put(daily("job", 15));
        cluster.pass(HOUR - MINUTE);
        assert_eq!(cluster.active(), "job", "{is_recovered} {is_deleted}");
    }
}

#[test]
fn time_in_the_gap_stays_unknown_after_an_edit_during_a_pause() {
    let mut cluster = Cluster::new(daily("job", 13));
    let (scope, reason) = (Scope::Job(job_name("job")), String::new());
    cluster.apply(Command::Rule(ClusterRule::Pause { scope, reason, allows_edits: true }));
    cluster.recover(HOUR * 2);
    cluster.put(daily("job", 5));
    assert_eq!(cluster.reported("job"), Verdict::Unknown);
    assert!(cluster.bench.state.unknown_times().is_some());
}
