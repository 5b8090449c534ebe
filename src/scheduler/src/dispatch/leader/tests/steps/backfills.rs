//! Tests of backfills.

use super::*;
use crate::dispatch::run_times::period;
use crate::dispatch::timing::time_zone_of;
use crate::model::backfill::{Backfill, BackfillOptions, BackfillStatus, Redo};
use crate::planning::backfills::{BackfillPlan, plan, plan_rest};
use crate::state::run_command::BackfillChange;

fn daily(policy: &str) -> Value {
    json!({ "schedule": "30 2 * * *", "timezone": "Europe/Vienna",
            "concurrency": policy, "tags": { "dc": "1:1" } })
}

impl Cluster {
    fn history(&self, options: &BackfillOptions) -> [Page; 1] {
        [self.page(Select::Scheduled { from: options.from, to: options.to, after: None })]
    }

    fn backfill_plan(
        &self,
        from: &str,
        to: &str,
        mut options: BackfillOptions,
    ) -> Result<BackfillPlan, String> {
        let (state, job, now) = (&self.bench.state, self.job(), self.bench.now.wall);
        let zone = time_zone_of(state, &job.spec);
        (options.from, options.to) = (period(from, &zone, now)?.0, period(to, &zone, now)?.1);
        plan(state, &job, options.clone(), &self.history(&options), now)
    }

    #[expect(clippy::unwrap_in_result, reason = "the error is that of the command")]
    fn backfill(&mut self, from: &str, to: &str, options: BackfillOptions) -> Result<(), Reject> {
        self.command(RunCommand::Backfill(self.backfill_plan(from, to, options).unwrap().runs))
    }

    fn progress(&self) -> Arc<Backfill> {
        Arc::clone(self.bench.state.backfill_of(&job_name("job")).unwrap())
    }

    fn change(&mut self, change: BackfillChange) -> Result<(), Reject> {
        self.command(RunCommand::ChangeBackfill(job_name("job"), self.progress().id, change))
    }

    fn resume(&mut self) {
        let (backfill, now) = (self.progress(), self.bench.now.wall);
        let history = self.history(&backfill.plan.options);
        let rest = plan_rest(&self.bench.state, &self.job(), &backfill, &history, now).unwrap();
        self.change(BackfillChange::Resume(backfill.position, rest.runs)).unwrap();
    }
}

#[test]
fn backfill_runs_each_day_once_across_a_change_of_the_clocks() {
    let mut cluster = Cluster::new(daily("forbid"));
    cluster.put(json!({ "name": "child", "parents": ["job"] }));
    let next = cluster.job().next;
    cluster.backfill("2026-10-01", "2026-10-30", BackfillOptions::default()).unwrap();
    assert_eq!(
        cluster.backfill("2026-11-01", "2026-11-01", BackfillOptions::default()),
        Err(Reject::BackfillIsActive)
    );
    let mut previous = "2026-09-30T02:30:00+02:00".to_owned();
    for day in 1..=30 {
        assert_eq!(
            (cluster.active(), cluster.variable("job", "DATE")),
            ("job".into(), &*format!("2026-10-{day:02}"))
        );
        assert_eq!(cluster.variable("job", "PREVIOUS_TIME"), previous);
        previous.clone_from(&cluster.order("job").0.time);
        if day == 7 { cluster.fail("job") } else { cluster.succeed("job") }
    }
    assert_eq!((cluster.progress().status, cluster.job().next), (BackfillStatus::Done, next));
    let [(Occasion::Failure, text)] = &cluster.notices()[..] else {
        panic!("{:?}", cluster.notices())
    };
    assert!(text.ends_with("has ended: 29 of 30 runs succeeded, 1 failed"), "{text}");
    let count = |redo| {
        let plan = cluster.backfill_plan(
            "2026-10-01",
            "2026-10-31",
            changed!(BackfillOptions::default(), redo = redo),
        );
        plan.unwrap().runs.times.len()
    };
    assert_eq!(Redo::ALL.map(count), [2, 1, 31]);
}

#[test]
fn regular_run_waits_for_one_run_of_a_backfill_and_is_not_missed() {
    for policy in ["forbid", "queue", "replace"] {
        let mut cluster = Cluster::new(daily(policy));
        cluster.backfill("2026-12-01", "2026-12-02", BackfillOptions::default()).unwrap();
        cluster.pass(MINUTE * 810);
        cluster.pass(MINUTE * 180);
        for date in ["2026-12-01", "2026-12-25", "2026-12-02"] {
            assert_eq!(
                (cluster.active().as_str(), cluster.variable("job", "DATE")),
                ("job", date),
                "{policy}"
            );
            cluster.succeed("job");
        }
    }
}

#[test]
fn second_of_two_resumes_that_were_prepared_together_is_rejected() {
    let mut cluster = Cluster::new(daily("allow"));
    cluster.backfill("2026-12-01", "2026-12-10", BackfillOptions::default()).unwrap();
    cluster.change(BackfillChange::Pause).unwrap();
    cluster.succeed("job");
    let (backfill, now) = (cluster.progress(), cluster.bench.now.wall);
    let rest = plan_rest(&cluster.bench.state, &cluster.job(), &backfill, &[], now).unwrap();
    let resume = BackfillChange::Resume(backfill.position, rest.runs);
    cluster.change(resume.clone()).unwrap();
    assert_eq!(cluster.change(resume), Err(Reject::Changed));
}

#[test]
fn backfill_pauses_after_three_failures_and_after_a_change_of_its_job() {
    let mut cluster = Cluster::new(daily("allow"));
    let options = changed!(BackfillOptions::default(), is_newest_first = true);
    cluster.backfill("2026-12-01", "2026-12-10", options).unwrap();
    (0..3).for_each(|_| cluster.fail("job"));
    assert_eq!(
        (cluster.active().as_str(), cluster.progress().status),
        ("", BackfillStatus::Paused)
    );
    cluster.resume();
    let mut job = daily("allow");
    job["schedule"] = json!("0 4 1,2,9 * *");
    cluster.put(job);
    assert_eq!(cluster.progress().reason, "the job was changed");
    cluster.succeed("job");
    cluster.resume();
    assert_eq!(
        (cluster.order("job").0.time.as_str(), cluster.progress().total),
        ("2026-12-02T04:00:00+01:00", 6)
    );
    cluster.change(BackfillChange::Cancel).unwrap();
    assert_eq!((cluster.active().as_str(), cluster.notices().len()), ("", 2));
    assert_eq!(cluster.change(BackfillChange::Pause), Err(Reject::BackfillHasEnded));
}

#[test]
fn backfill_of_a_workflow_leaves_out_a_time_that_is_active_and_can_run_children() {
    let mut cluster = Cluster::new(json!({ "schedule": "@daily", "steps": [{ "name": "a" }] }));
    cluster.put(json!({ "name": "child", "parents": ["job"], "tags": { "dc": "1:1" } }));
    let options = changed!(BackfillOptions::default(), at_once = 2, has_children = true);
    cluster.backfill("2026-12-01", "2026-12-04", options).unwrap();
    cluster.ask(&json!({ "for": "2026-12-03" }));
    cluster.succeed("a");
    assert_eq!(
        (&*cluster.active(), cluster.variable("child", "DATE")),
        ("a a child", "2026-12-01")
    );
    cluster.succeed("child");
    let dates = cluster.running.iter().map(|(it, _)| &it.run.variables["CRONCLAVE_DATE"][8..]);
    assert_eq!(dates.collect::<BTreeSet<_>>(), ["02", "03", "04"].into());
    assert_eq!(cluster.progress().left_out, 1);
}

/// Returns a cluster in which a backfill of three days has begun, with a child and a grandchild.
fn with_children(policy: &str, at_once: u32) -> Cluster {
    let (mut cluster, tags) = (Cluster::new(daily("allow")), json!({ "dc": "1:1" }));
    cluster
        .put(json!({ "name": "child", "parents": ["job"], "concurrency": policy, "tags": tags }));
    cluster.put(json!({ "name": "last", "parents": ["child"], "tags": tags }));
    let options = changed!(BackfillOptions::default(), at_once = at_once, has_children = true);
    cluster.backfill("2026-12-01", "2026-12-03", options).unwrap();
    cluster
}

#[test]
fn backfill_waits_for_its_children_and_counts_them() {
    for policy in ["forbid", "queue", "replace"] {
        let mut cluster = with_children(policy, 3);
        cluster.succeed("job job job");
        cluster.pass(MINUTE * 120);
        cluster.succeed("child child child last last");
        assert_eq!(cluster.progress().status, BackfillStatus::Running);
        cluster.fail("last");
        let end = "2 of 3 runs succeeded, 1 failed; runs of child jobs: 5 succeeded, 1 failed";
        let notices = cluster.notices();
        assert!(
            matches!(&notices[..], [(Occasion::Failure, it)] if it.ends_with(end)),
            "{notices:?}"
        );
    }
}

#[test]
fn backfill_continues_when_a_child_is_deleted_and_its_cancel_ends_children() {
    let mut cluster = with_children("forbid", 1);
    cluster.succeed("job child");
    cluster.apply(Command::DeleteJob { name: job_name("last") });
    if cluster.active() == "last" {
        cluster.succeed("last");
    }
    cluster.succeed("job");
    assert_eq!(cluster.variable("child", "DATE"), "2026-12-02");
    cluster.change(BackfillChange::Cancel).unwrap();
    assert_eq!((&*cluster.active(), cluster.progress().failed), ("", 2));
}

#[test]
fn backfill_that_cannot_work_is_rejected_with_the_reason() {
    for (job, at_once, error) in [
        (json!({ "schedule": "@every 1h" }), 1, "a schedule with fixed times"),
        (json!({ "schedule": "@manually" }), 1, "a schedule with fixed times"),
        (json!({ "schedule": "@daily", "ephemeral": true }), 1, "ephemeral"),
        (daily("queue"), 2, "needs concurrency allow"),
    ] {
        let options = changed!(BackfillOptions::default(), at_once = at_once);
        let found =
            Cluster::new(job).backfill_plan("2026-12-01", "2026-12-02", options).unwrap_err();
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn run_of_a_deleted_job_takes_no_day_from_the_backfill_of_its_successor() {
    let mut cluster = Cluster::new(daily("allow"));
    cluster.backfill("2026-10-02", "2026-10-02", BackfillOptions::default()).unwrap();
    cluster.apply(Command::DeleteJob { name: job_name("job") });
    cluster.put(daily("allow"));
    let options = changed!(BackfillOptions::default(), allows_repeats = true);
    cluster.backfill("2026-10-01", "2026-10-02", options).unwrap();
    cluster.succeed("job job");
    assert_eq!(cluster.variable("job", "DATE"), "2026-10-02");
}

#[test]
fn resume_leaves_out_a_time_that_has_run_with_a_new_default() {
    let mut job = daily("allow");
    job["params"] = json!({ "mode": "old" });
    let mut cluster = Cluster::new(job.clone());
    cluster.backfill("2026-10-01", "2026-10-03", BackfillOptions::default()).unwrap();
    job["params"]["mode"] = json!("new");
    cluster.put(job);
    cluster.succeed("job");
    cluster.ask(&json!({ "for": "2026-10-02" }));
    cluster.succeed("job");
    cluster.resume();
    assert_eq!(cluster.variable("job", "DATE"), "2026-10-03");
}

#[test]
fn resume_asks_for_consent_if_the_history_was_deleted_meanwhile() {
    let mut cluster = Cluster::new(daily("allow"));
    cluster.backfill("2026-10-01", "2026-10-03", BackfillOptions::default()).unwrap();
    cluster.change(BackfillChange::Pause).unwrap();
    cluster.succeed("job");
    cluster.apply(Command::ForgetRuns { name: job_name("job") });
    let (backfill, now) = (cluster.progress(), cluster.bench.now.wall);
    let rest = |allows_repeats| {
        let options = changed!(backfill.plan.options.clone(), allows_repeats = allows_repeats);
        cluster.past((options.from, options.to)).backfill(options, Some(&backfill), now)
    };
    assert!(rest(false).unwrap_err().contains("add --allow-repeats"));
    assert_eq!(rest(true).unwrap().runs.times.len(), 2);
}
