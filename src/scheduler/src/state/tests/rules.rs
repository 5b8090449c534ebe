//! Tests of job options and cluster settings: dependencies, retries, limits, pauses, cancelled
//! runs.

use std::time::Duration;

use super::*;
use crate::model::execution::Marks;
use crate::model::options::{Expect, Retry, RetryOn, Rules, RunOn};
use crate::model::pause_scope::Scope;
use crate::state::command::{ClusterRule, Placement};
use crate::state::command_result::Fate;
use crate::state::level::Level;

fn ruled(job: &str, rules: Rules) -> JobSpec {
    let mut spec = spec(job);
    spec.set_rules(rules);
    spec
}

pub(super) fn child(job: &str, parents: &[&str], run_on: RunOn) -> JobSpec {
    let parents = parents.iter().map(|parent| name(parent)).collect();
    JobSpec { schedule: String::new(), ..ruled(job, Rules { parents, run_on, ..Rules::default() }) }
}

fn labelled(job: &str, label: &str) -> JobSpec {
    JobSpec { metadata: StringMap::from([(label.to_owned(), "yes".to_owned())]), ..spec(job) }
}

impl Bench {
    /// Saves a job that is not due by itself.
    pub(super) fn put_idle(&mut self, spec: JobSpec) -> Applied {
        let timing = Timing { anchor: self.now, next: None };
        self.run(Command::PutJob { spec: Arc::new(spec), timing })
    }

    pub(super) fn rule(&mut self, rule: ClusterRule) -> Applied {
        self.run(Command::Rule(rule))
    }

    /// Returns another bench with a copy of the state.
    fn state_alone(&self) -> Self {
        let log = self.log.clone();
        Self { state: self.state.clone(), history: self.history.clone(), log, now: self.now }
    }

    fn fate(&mut self, job: &str) -> Fate {
        self.claim(job, Trigger::Manual, Plan::Run(vec![target("n1")])).unwrap().fate
    }

    /// Assigns this node to all waiting executions that may start.
    pub(super) fn place(&mut self, node: &str) {
        let targets = vec![target(node)];
        let placement = |execution| Placement {
            execution,
            targets: targets.clone(),
            reason: String::new(),
            begins: None,
            link: None,
        };
        let waiting = self.state.waiting().map(|execution| placement(execution.id)).collect();
        self.run(Command::Place(waiting));
    }

    pub(super) fn waiting(&self) -> Vec<&str> {
        self.state.waiting().map(|execution| execution.job.as_str()).collect()
    }

    /// Returns outcome and reason of the newest execution of a job.
    pub(super) fn newest(&self, job: &str) -> (Outcome, &str) {
        let execution = self.rows_of(job).into_iter().max_by_key(|execution| execution.id).unwrap();
        (execution.outcome, &execution.reason)
    }

    /// Checks that a snapshot restores an equal state.
    pub(super) fn check_image(&self) {
        let bytes = crate::codec::encode(&self.state);
        let back: State = crate::codec::decode("state", &bytes).unwrap();
        assert!(back == self.state, "a snapshot gives back another state");
    }
}

#[test]
fn a_child_runs_after_its_parent_in_the_entry_that_ends_it() {
    let mut bench = Bench::default();
    bench.put_idle(spec("a"));
    bench.put_idle(child("b", &["a"], RunOn::Success));
    bench.put_idle(child("c", &["a"], RunOn::Failure));
    let run = bench.fire("a", &["n1", "n2"]);
    bench.finish(run[0], Outcome::Succeeded);
    assert_eq!(bench.waiting(), [""; 0], "another node still runs it");
    bench.finish(run[1], Outcome::Succeeded);
    assert_eq!(bench.waiting(), ["b"]);
    let (outcome, reason) = bench.newest("c");
    assert_eq!(outcome, Outcome::Skipped);
    assert_eq!(reason, "its parent a ended as success, and it runs on failure");
    let execution = bench.state.waiting().next().unwrap();
    assert_eq!((execution.trigger, execution.course.after), (Trigger::Parent, Some(run[0])));
    bench.check_image();
    bench.place("n3");
    let execution = bench.rows_of("b")[0];
    assert_eq!((execution.outcome, execution.node.clone()), (Outcome::Claimed, Some(target("n3"))));
}

#[test]
fn a_parent_can_run_again_while_its_children_run() {
    let mut bench = Bench::default();
    bench.put_idle(JobSpec { concurrency: Concurrency::Forbid, ..spec("a") });
    bench.put_idle(child("b", &["a"], RunOn::Success));
    let run = bench.fire("a", &["n1"])[0];
    bench.finish(run, Outcome::Succeeded);
    bench.place("n1");
    assert_eq!(bench.rows_of("b")[0].outcome, Outcome::Claimed);
    assert_eq!(bench.fate("a"), Fate::Starts);
}

#[test]
fn a_child_of_several_runs_when_all_have_succeeded_since_its_last_run() {
    let mut bench = Bench::default();
    bench.put_idle(spec("a"));
    bench.put_idle(spec("b"));
    bench.put_idle(child("c", &["a", "b"], RunOn::Success));
    let end = |bench: &mut Bench, job: &str, outcome| {
        let run = bench.fire(job, &["n1"])[0];
        bench.finish(run, outcome);
    };
    end(&mut bench, "a", Outcome::Succeeded);
    end(&mut bench, "a", Outcome::Succeeded);
    assert_eq!(bench.waiting(), [""; 0]);
    end(&mut bench, "b", Outcome::Failed);
    assert!(bench.newest("c").1.contains("parent b ended as failed"));
    bench.check_image();
    end(&mut bench, "b", Outcome::Succeeded);
    assert_eq!(bench.waiting(), ["c"]);
    end(&mut bench, "b", Outcome::Succeeded);
    assert_eq!(bench.waiting(), ["c"], "a has not run again");
}

#[test]
fn a_chain_has_no_end_that_is_its_beginning_and_no_missing_link() {
    let mut bench = Bench::default();
    let missing = bench.put_idle(child("b", &["a"], RunOn::Success));
    assert_eq!(missing, Applied::Rejected(Reject::ParentNotFound));
    bench.put_idle(spec("a"));
    bench.put_idle(child("b", &["a"], RunOn::Success));
    bench.put_idle(child("c", &["b"], RunOn::Success));
    let circle = child("a", &["c"], RunOn::Success);
    let error = bench.state.check_parents(&circle).unwrap_err();
    assert_eq!(error.to_string(), "the job would run after itself: a after c after b after a");
    assert_eq!(bench.put_idle(circle), Applied::Rejected(Reject::Circle));
    let delete = |name| Command::DeleteJob { name };
    assert_eq!(bench.run(delete(name("b"))), Applied::Rejected(Reject::HasChildren));
    bench.run(Command::DeleteTree { name: name("b") });
    assert_eq!(bench.state.jobs().count(), 1);
    assert_eq!(bench.state.children_of(&name("a")).count(), 0);
}

#[test]
fn a_job_that_is_not_to_run_now_leaves_a_row_when_its_parent_ends() {
    let mut bench = Bench::default();
    bench.put_idle(spec("a"));
    bench.put_idle(JobSpec { disabled: true, ..child("b", &["a"], RunOn::Completion) });
    let expired = Some(secs(5));
    bench.put_idle(JobSpec { expires_at: expired, ..child("c", &["a"], RunOn::Completion) });
    let run = bench.at(10).fire("a", &["n1"])[0];
    bench.finish(run, Outcome::Failed);
    assert_eq!(bench.newest("b"), (Outcome::Skipped, "the job is disabled"));
    assert_eq!(bench.newest("c").1, "the job has expired at 1970-01-01T00:00:05Z");
}

#[test]
fn a_lost_run_that_has_succeeded_after_all_is_followed() {
    let mut bench = Bench::default();
    bench.put_idle(spec("a"));
    bench.put_idle(child("b", &["a"], RunOn::Success));
    let run = bench.fire("a", &["n1"])[0];
    bench.finish(run, Outcome::Lost);
    assert_eq!(bench.waiting(), [""; 0]);
    bench.finish(run, Outcome::Succeeded);
    assert_eq!(bench.waiting(), ["b"]);
    let run = bench.fire("a", &["n1"])[0];
    bench.finish(run, Outcome::Lost);
    bench.finish(run, Outcome::Failed);
    assert_eq!(bench.waiting(), ["b"], "one that has failed is not");
}

#[test]
fn the_pause_between_attempts_is_the_jobs() {
    let mut bench = Bench::default();
    let retry = |has_jitter| Retry {
        backoff: Some(Duration::from_secs(10)),
        max_interval: Some(Duration::from_secs(15)),
        has_jitter,
        ..Retry::default()
    };
    let with = |job, has_jitter| {
        let rules = Rules { retry: retry(has_jitter), ..Rules::default() };
        JobSpec { retries: 2, ..ruled(job, rules) }
    };
    bench.put_idle(with("a", false));
    let first = bench.at(100).fire("a", &["n1"])[0];
    let second = bench.finish(first, Outcome::Failed).unwrap();
    assert_eq!(bench.row(second).not_before, secs(110));
    let third = bench.at(200).finish(second, Outcome::Failed).unwrap();
    assert_eq!(bench.row(third).not_before, secs(215));
    assert_eq!(bench.row(third).course.after, Some(second));
    bench.put_idle(with("b", true));
    for _ in 0..20 {
        let first = bench.at(300).fire("b", &["n1"])[0];
        let second = bench.finish(first, Outcome::Failed).unwrap();
        let pause = bench.row(second).not_before.saturating_since(secs(300)).as_secs_f64();
        assert!((5.0..=10.0).contains(&pause), "{pause}");
    }
}

#[test]
fn another_attempt_may_wait_for_another_node_and_a_success_is_one() {
    let mut bench = Bench::default();
    let retry = Retry { on: RetryOn::Other, ..Retry::default() };
    let rules = Rules { retry, ..Rules::default() };
    bench.put_idle(JobSpec { retries: 1, ..ruled("a", rules) });
    let first = bench.fire("a", &["n1"])[0];
    let second = bench.finish(first, Outcome::Failed).unwrap();
    let execution = bench.row(second);
    assert_eq!((execution.outcome, execution.node.as_ref()), (Outcome::Waiting, None));
    assert_eq!(execution.course.avoids, Some(target("n1").id));
    bench.place("n2");
    assert_eq!(bench.row(second).node, Some(target("n2")));
    bench.finish(second, Outcome::Succeeded);
    assert_eq!(bench.job("a").status, JobStatus::Success);
}

#[test]
fn an_attempt_that_gets_no_node_has_failed() {
    let mut bench = Bench::default();
    let retry = Retry { on: RetryOn::Any, ..Retry::default() };
    bench.put_idle(JobSpec { retries: 1, ..ruled("a", Rules { retry, ..Rules::default() }) });
    let first = bench.fire("a", &["n1"])[0];
    let execution = bench.finish(first, Outcome::Failed).unwrap();
    let reason = "no node answers".to_owned();
    bench.run(Command::Place(vec![Placement {
        execution,
        targets: Vec::new(),
        reason,
        begins: None,
        link: None,
    }]));
    assert_eq!(bench.newest("a"), (Outcome::Failed, "no node answers"));
    assert_eq!((bench.state.open_count(), bench.job("a").status), (0, JobStatus::Failed));
}

#[test]
fn queued_runs_follow_each_other_in_their_order() {
    let mut bench = Bench::default();
    bench.put_idle(JobSpec { concurrency: Concurrency::Queue, ..spec("a") });
    let first = bench.fire("a", &["n1"])[0];
    assert_eq!((bench.fate("a"), bench.fate("a")), (Fate::Waits, Fate::Waits));
    bench.place("n2");
    assert_eq!(bench.waiting().len(), 2, "the first still runs");
    bench.check_image();
    bench.finish(first, Outcome::Succeeded);
    let second = bench.state.waiting().next().unwrap().id;
    bench.place("n2");
    assert_eq!(bench.waiting().len(), 1);
    assert_eq!(bench.row(second).outcome, Outcome::Claimed);
}

#[test]
fn a_run_that_replaces_another_starts_when_that_has_ended() {
    let mut bench = Bench::default();
    bench.put_idle(JobSpec { retries: 3, concurrency: Concurrency::Replace, ..spec("a") });
    let first = bench.fire("a", &["n1"])[0];
    assert_eq!(bench.fate("a"), Fate::Waits);
    let second = bench.state.waiting().next().unwrap().id;
    assert_eq!(bench.fate("a"), Fate::Waits, "the second has never started");
    assert_eq!(bench.row(second).outcome, Outcome::Cancelled);
    bench.place("n2");
    assert_eq!(bench.waiting().len(), 1);
    assert_eq!(bench.finish(first, Outcome::Failed), None, "what was cancelled is not retried");
    assert_eq!(bench.row(first).outcome, Outcome::Cancelled);
    assert_eq!(bench.row(first).reason, "a later run of the job replaces it");
    bench.place("n2");
    assert_eq!(bench.waiting().len(), 0);
}

#[test]
fn a_cancelled_execution_ends_when_its_node_says_so() {
    let mut bench = Bench::default();
    bench.put_idle(JobSpec { retries: 3, ..spec("a") });
    let first = bench.fire("a", &["n1"])[0];
    let cancel = |execution| Command::Cancel { execution, reason: "enough".to_owned() };
    assert_eq!(bench.run(cancel(first)), Applied::Cancelled);
    assert!(bench.row(first).outcome.is_open());
    assert_eq!(bench.finish(first, Outcome::Failed), None);
    assert_eq!(bench.newest("a"), (Outcome::Cancelled, "enough"));
    assert_eq!(bench.run(cancel(first)), Applied::Rejected(Reject::Ended));
    let second = bench.fire("a", &["n1"])[0];
    bench.run(cancel(second));
    bench.finish(second, Outcome::Succeeded);
    assert_eq!(bench.newest("a").0, Outcome::Succeeded, "it ended before it was told to");
}

#[test]
fn reason_of_a_cancel_keeps_what_the_node_could_not_stop() {
    let unconfirmed = "enough; the end of container c is not confirmed, so it may still be running";
    for (level, reported, stored) in [
        (Level::SURVIVORS, unconfirmed, unconfirmed),
        (Level::SURVIVORS, "exit code 1", "enough"),
        (Level::SOURCES, unconfirmed, "enough"),
    ] {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level, by: String::new() });
        bench.put_idle(spec("a"));
        let execution = bench.fire("a", &["n1"])[0];
        bench.run(Command::Cancel { execution, reason: "enough".to_owned() });
        let result = RunResult { reason: reported.to_owned(), ..result(Outcome::Failed) };
        bench.run(Command::Finished { execution, result });
        assert_eq!(bench.newest("a"), (Outcome::Cancelled, stored));
    }
}

#[test]
fn a_limit_holds_for_all_jobs_with_its_label() {
    let mut bench = Bench::default();
    for job in ["a", "b", "c"] {
        bench.put_idle(labelled(job, "db"));
    }
    bench.put_idle(spec("free"));
    let first = bench.fire("a", &["n1", "n2"]);
    bench.rule(ClusterRule::Limit { label: "db".to_owned(), max: Some(2) });
    assert_eq!(bench.state.limits().iter().collect::<Vec<_>>(), [("db", 2, 1)], "it runs already");
    assert_eq!(bench.fate("b"), Fate::Starts);
    assert_eq!((bench.fate("c"), bench.fate("free")), (Fate::Waits, Fate::Starts));
    bench.place("n1");
    assert_eq!(bench.waiting(), ["c"]);
    bench.check_image();
    for id in first {
        bench.finish(id, Outcome::Succeeded);
    }
    assert_eq!(bench.fate("a"), Fate::Waits, "c was there before");
    let forced = bench.claim("b", Trigger::Manual, Plan::Force(vec![target("n1")])).unwrap();
    assert_eq!(forced.fate, Fate::Starts);
    bench.rule(ClusterRule::Limit { label: "db".to_owned(), max: None });
    bench.place("n1");
    assert_eq!(bench.waiting(), [""; 0]);
}

#[test]
fn a_paused_job_is_not_in_the_timetable_and_starts_nothing() {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    bench.put(labelled("a", "db"));
    bench.put(spec("b"));
    let due = |bench: &Bench| bench.state.due_until(secs(99)).count();
    for scope in [Scope::Job(name("a")), Scope::Label("db".to_owned())] {
        let mut bench = bench.state_alone();
        bench.at(3).rule(ClusterRule::Pause {
            scope: scope.clone(),
            reason: "move".to_owned(),
            allows_edits: false,
        });
        assert_eq!(due(&bench), 1);
        bench.check_image();
        assert_eq!((bench.fate("a"), bench.fate("b")), (Fate::Ends, Fate::Starts));
        let (_, reason) = bench.newest("a");
        assert!(reason.ends_with("paused at 1970-01-01T00:00:03Z: move"), "{reason}");
        bench.at(7).rule(ClusterRule::Resume { scope });
        assert_eq!(due(&bench), 2);
        let pauses = bench.state.pauses();
        let held = |at| pauses.at(&bench.job("a").spec, secs(at)).is_some();
        assert_eq!((held(2), held(3), held(6), held(7)), (false, true, true, false));
        assert!(pauses.at(&bench.job("b").spec, secs(5)).is_none());
        let first = |due, until| {
            pauses.first_between(&bench.job("a").spec, secs(due), secs(until)).is_some()
        };
        assert_eq!((first(2, 2), first(2, 3), first(3, 9)), (false, true, false));
    }
    let unknown = ClusterRule::Pause {
        scope: Scope::Job(name("x")),
        reason: String::new(),
        allows_edits: false,
    };
    assert_eq!(bench.rule(unknown), Applied::Rejected(Reject::JobNotFound));
}

#[test]
fn what_is_late_or_overdue_is_marked_once() {
    let mut bench = Bench::default();
    let expect = Expect {
        start_within: Some(Duration::from_secs(5)),
        end_within: None,
        max_runtime: Some(Duration::from_secs(60)),
    };
    bench.put_idle(ruled("a", Rules { expect, ..Rules::default() }));
    let id = bench.at(100).fire("a", &["n1"])[0];
    let execution = Arc::clone(bench.state.expecting().next().unwrap());
    assert_eq!(expect.marks(&execution, secs(105)), Marks::default());
    assert_eq!(expect.next_look(&execution, secs(100)).map(Wall::as_secs), Some(105));
    let late = Marks { is_late: true, is_overdue: false };
    assert_eq!(expect.marks(&execution, secs(106)), late);
    let marked = bench.at(106).run(Command::Mark(vec![(id, late)]));
    let Applied::Marked(rows) = marked else { panic!("{marked:?}") };
    assert_eq!(rows.len(), 1);
    let again = bench.run(Command::Mark(vec![(id, late)]));
    assert_eq!(again, Applied::Marked(Vec::new()));
    bench.at(107).run(Command::Started { execution: id, at: secs(107) });
    bench.at(168).finish(id, Outcome::Succeeded);
    assert_eq!(bench.row(id).course.marks, Marks { is_late: true, is_overdue: true });
    assert_eq!(bench.state.expecting().count(), 0);
}

#[test]
fn what_was_late_stays_late_after_the_clock_is_put_back() {
    let mut bench = Bench::default();
    let expect = Expect { start_within: Some(Duration::from_secs(5)), ..Expect::default() };
    let job = ruled("a", Rules { expect, ..Rules::default() });
    bench.put_idle(JobSpec { concurrency: Concurrency::Queue, ..job });
    bench.at(100).fire("a", &["n1"]);
    assert_eq!(bench.fate("a"), Fate::Waits);
    let id = bench.state.waiting().next().unwrap().id;
    let late = Marks { is_late: true, is_overdue: false };
    bench.at(106).run(Command::Mark(vec![(id, late)]));
    bench.run(Command::SetClock { to: secs(50) });
    bench.at(51).run(Command::Cancel { execution: id, reason: "enough".to_owned() });
    let execution = bench.row(id);
    assert_eq!((execution.outcome, execution.course.marks), (Outcome::Cancelled, late));
}

#[test]
fn start_in_time_that_is_reported_late_is_not_late() {
    let mut bench = Bench::default();
    let expect = Expect { start_within: Some(Duration::from_secs(5)), ..Expect::default() };
    bench.put_idle(ruled("a", Rules { expect, ..Rules::default() }));
    let id = bench.at(100).fire("a", &["n1"])[0];
    bench.at(106).run(Command::Started { execution: id, at: secs(104) });
    let late = Marks { is_late: true, is_overdue: false };
    assert_eq!(bench.run(Command::Mark(vec![(id, late)])), Applied::Marked(Vec::new()));
}

#[test]
fn a_job_that_is_deleted_takes_with_it_what_has_no_node() {
    let mut bench = Bench::default();
    bench.put_idle(JobSpec { concurrency: Concurrency::Queue, ..spec("a") });
    let first = bench.fire("a", &["n1"])[0];
    bench.fate("a");
    bench.run(Command::DeleteJob { name: name("a") });
    assert_eq!(bench.state.open().map(|execution| execution.id).collect::<Vec<_>>(), [first]);
    assert_eq!(bench.state.waiting().count(), 0);
}

#[test]
fn each_run_has_its_group_and_counts_when_it_is_cancelled_without_a_node() {
    for (level, groups, errors) in [(Level::LOST, 1, 0), (Level::EACH_RUN, 4, 1)] {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level, by: String::new() });
        bench.put_idle(JobSpec { concurrency: Concurrency::Queue, ..spec("a") });
        bench.fire("a", &["n1", "n2"]);
        let claim = bench.claim_of("a", Trigger::Manual, Plan::Run(vec![target("n1")]));
        bench.run(Command::Claim(vec![claim.clone(), claim]));
        let execution = bench.fire("a", &["n1"])[0];
        bench.run(Command::Cancel { execution, reason: "no longer needed".to_owned() });
        let mut numbers: Vec<i64> =
            bench.rows_of("a").iter().map(|execution| execution.group_number()).collect();
        numbers.sort_unstable();
        numbers.dedup();
        assert_eq!((numbers.len(), bench.job("a").error_count), (groups, errors), "level {level}");
    }
}
