//! Tests of retries after a node died, and of results that arrive late.

use super::*;
use crate::model::options::{Retry, RetryOn, Rules};
use crate::state::command::{ClusterRule, Placement};
use crate::state::level::Level;

impl Bench {
    /// Creates a job with this number of retries, in a cluster of the newest level.
    fn retrying(retries: u32, retry: Retry) -> Self {
        let mut bench = Self::default();
        bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
        let mut spec = JobSpec { retries, ..spec("a") };
        spec.set_rules(Rules { retry, ..Rules::default() });
        bench.put(spec);
        bench
    }

    fn place_on(&mut self, execution: ExecutionId, node: &str) {
        let (targets, reason) = (vec![target(node)], String::new());
        self.run(Command::Place(vec![Placement {
            execution,
            targets,
            reason,
            begins: None,
            link: None,
        }]));
    }

    fn starts(&mut self, execution: ExecutionId) {
        self.run(Command::Started { execution, at: self.now });
    }
}

#[test]
fn a_lost_run_is_tried_again_unless_its_job_forbids_it() {
    let mut bench = Bench::retrying(1, Retry::default());
    let first = bench.at(3).fire("a", &["n1"])[0];
    let second = bench.at(70).finish(first, Outcome::Lost).unwrap();
    let execution = bench.row(second);
    assert_eq!(
        (execution.attempt, execution.outcome, &execution.node),
        (2, Outcome::Waiting, &None)
    );
    assert_eq!(
        (execution.group, execution.due, execution.course.after),
        (first, secs(3), Some(first))
    );
    assert_eq!(bench.job("a").status, JobStatus::Untriggered, "the run goes on");
    bench.at(80).place_on(second, "n2");
    assert_eq!(bench.at(150).finish(second, Outcome::Lost), None, "these were all");
    assert_eq!((bench.job("a").status, bench.job("a").error_count), (JobStatus::Failed, 2));

    let never = Retry { never_lost: true, ..Retry::default() };
    let mut bench = Bench::retrying(3, never);
    let run = bench.fire("a", &["n1"])[0];
    assert_eq!(bench.finish(run, Outcome::Lost), None);
    let run = bench.fire("a", &["n1"])[0];
    assert!(bench.finish(run, Outcome::Failed).is_some(), "what has failed is tried again");
}

#[test]
fn a_cancelled_run_that_is_lost_is_not_tried_again() {
    let mut bench = Bench::retrying(3, Retry::default());
    let run = bench.fire("a", &["n1"])[0];
    bench.run(Command::Cancel { execution: run, reason: "enough".to_owned() });
    assert_eq!(bench.finish(run, Outcome::Lost), None);
}

#[test]
fn an_attempt_without_a_node_is_the_last() {
    let mut bench = Bench::retrying(3, Retry { on: RetryOn::Any, ..Retry::default() });
    let run = bench.fire("a", &["n1"])[0];
    let execution = bench.finish(run, Outcome::Failed).unwrap();
    let reason = "no node answers".to_owned();
    bench.run(Command::Place(vec![Placement {
        execution,
        targets: Vec::new(),
        reason,
        begins: None,
        link: None,
    }]));
    assert_eq!((bench.state.open_count(), bench.job("a").status), (0, JobStatus::Failed));
}

#[test]
fn retry_that_an_old_level_has_claimed_without_a_node_waits_for_one_after_the_upgrade() {
    let mut bench = Bench::default();
    bench.raise_to(Level(6));
    let job = |on| {
        let mut spec = JobSpec { retries: 3, ..spec("a") };
        spec.set_rules(Rules { retry: Retry { on, ..Retry::default() }, ..Rules::default() });
        spec
    };
    bench.put(job(RetryOn::Any));
    let run = bench.fire("a", &["n1"])[0];
    let second = bench.finish(run, Outcome::Failed).unwrap();
    bench.put(job(RetryOn::Same));
    bench.run(Command::Place(vec![Placement::given_up(second, "no node answers".to_owned())]));
    let third = bench.state.open().next().unwrap().id;
    assert_eq!((bench.row(third).outcome, &bench.row(third).node), (Outcome::Claimed, &None));
    bench.raise_to(Level::KNOWN);
    assert_eq!(Vec::from_iter(bench.state.waiting().map(|it| it.id)), [third]);
    bench.place_on(third, "n2");
    bench.finish(third, Outcome::Succeeded);
    assert_eq!((bench.state.open_count(), bench.job("a").status), (0, JobStatus::Success));
}

#[test]
fn lost_attempt_that_is_cancelled_later_decides_over_its_retry_without_a_node() {
    let mut bench = Bench::retrying(1, Retry::default());
    let run = bench.fire("a", &["n1"])[0];
    let retry = bench.finish(run, Outcome::Lost).unwrap();
    bench.run(Command::Place(vec![Placement::given_up(retry, "no node answers".to_owned())]));
    bench.starts(run);
    bench.run(Command::Cancel { execution: run, reason: "enough".to_owned() });
    bench.finish(run, Outcome::Failed);
    let records = [bench.row(run), bench.row(retry)];
    let decisive = crate::verdict::decisive_execution(&records).unwrap();
    assert_eq!((decisive.id, decisive.outcome), (run, Outcome::Cancelled));
}

#[test]
fn retry_of_the_first_release_makes_up_only_for_the_failure_on_its_node() {
    let mut bench = Bench::retrying(1, Retry::default());
    let runs = bench.fire("a", &["n1", "n2"]);
    bench.finish(runs[0], Outcome::Failed);
    let retry = bench.finish(runs[1], Outcome::Failed).unwrap();
    bench.place_on(retry, "n2");
    bench.finish(retry, Outcome::Succeeded);
    let unlinked = Execution { course: Default::default(), ..bench.row(retry).clone() };
    let records = [bench.row(runs[0]), bench.row(runs[1]), &unlinked];
    let decisive = |records| crate::verdict::decisive_execution(records).unwrap().id;
    assert_eq!((decisive(&records[..]), decisive(&records[1..])), (runs[0], retry));
}

#[test]
fn a_success_that_is_heard_of_late_takes_the_place_of_the_retry_that_waits() {
    let mut bench = Bench::retrying(2, Retry::default());
    let run = bench.at(3).fire("a", &["n1"])[0];
    let retry = bench.at(70).finish(run, Outcome::Lost).unwrap();
    bench.at(90).finish(run, Outcome::Succeeded);
    let dropped = bench.row(retry);
    assert_eq!(dropped.outcome, Outcome::Cancelled);
    assert_eq!(dropped.reason, format!("attempt {run} has succeeded after all"));
    let job = bench.job("a");
    assert_eq!((job.status, job.success_count, job.error_count), (JobStatus::Success, 1, 0));
    assert_eq!(bench.state.open_count(), 0);
}

#[test]
fn a_retry_that_has_started_goes_on_and_fails_no_run_that_has_succeeded() {
    for end in [Outcome::Failed, Outcome::Lost, Outcome::Succeeded] {
        let mut bench = Bench::retrying(5, Retry::default());
        let runs = bench.at(3).fire("a", &["n1", "n2"]);
        bench.finish(runs[1], Outcome::Succeeded);
        let retry = bench.at(70).finish(runs[0], Outcome::Lost).unwrap();
        bench.at(80).place_on(retry, "n3");
        bench.starts(retry);
        bench.at(90).finish(runs[0], Outcome::Succeeded);
        assert_eq!(bench.row(retry).outcome, Outcome::Running);
        assert_eq!(bench.at(95).finish(retry, end), None, "nothing is left to be done");
        let group = bench.job("a").last_group.unwrap();
        assert_eq!((bench.job("a").status, group.succeeded), (JobStatus::Success, 2), "{end:?}");
        assert_eq!(bench.row(retry).outcome, end);
        bench.at(99).finish(retry, Outcome::Succeeded);
        assert_eq!(bench.job("a").last_group.unwrap().succeeded, 2);
    }
}

#[test]
fn after_the_last_attempt_one_late_success_makes_the_run_succeed_once() {
    let mut bench = Bench::retrying(1, Retry::default());
    let runs = bench.at(3).fire("a", &["n1", "n2"]);
    bench.finish(runs[1], Outcome::Failed).unwrap();
    let other = bench.state.open().last().unwrap().id;
    let retry = bench.at(70).finish(runs[0], Outcome::Lost).unwrap();
    bench.at(80).place_on(retry, "n3");
    bench.at(150).finish(retry, Outcome::Lost);
    bench.finish(other, Outcome::Failed);
    assert_eq!(bench.job("a").status, JobStatus::Failed);
    bench.at(160).finish(runs[0], Outcome::Succeeded);
    bench.at(170).finish(retry, Outcome::Succeeded);
    let group = bench.job("a").last_group.unwrap();
    assert_eq!((group.succeeded, group.failed), (1, 1), "the other node has failed");
}

#[test]
fn a_late_result_deletes_an_ephemeral_job_only_if_the_run_succeeds_with_it() {
    let ephemeral = || JobSpec { ephemeral: true, ..spec("a") };
    for (level, stays) in [(Level::BATCHES, false), (Level::QUIET_CORRECTIONS, true)] {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level, by: String::new() });
        bench.put(JobSpec { retries: 1, ..spec("a") });
        let run = bench.at(3).fire("a", &["n1"])[0];
        let retry = bench.at(70).finish(run, Outcome::Lost).unwrap();
        bench.place_on(retry, "n2");
        bench.finish(retry, Outcome::Succeeded);
        bench.put(ephemeral());
        bench.finish(run, Outcome::Succeeded);
        assert_eq!(bench.state.job(&name("a")).is_some(), stays, "{level:?}");
    }
    let mut bench = Bench::retrying(0, Retry::default());
    bench.put(ephemeral());
    let run = bench.at(3).fire("a", &["n1"])[0];
    bench.at(70).finish(run, Outcome::Lost);
    bench.finish(run, Outcome::Succeeded);
    assert_eq!(bench.state.job_count(), 0);
}

#[test]
fn a_lost_run_that_goes_on_keeps_its_retry_waiting() {
    let mut bench = Bench::retrying(1, Retry::default());
    let run = bench.at(3).fire("a", &["n1"])[0];
    let retry = bench.at(70).finish(run, Outcome::Lost).unwrap();
    bench.at(90).starts(run);
    let kept = |bench: &Bench| bench.state.kept_back(bench.job("a"), bench.row(retry));
    assert_eq!(kept(&bench), Some(format!("execution {run} still runs on n1")));
    bench.place_on(retry, "n2");
    assert_eq!(bench.row(retry).outcome, Outcome::Waiting);
    bench.at(99).finish(run, Outcome::Lost);
    assert_eq!(kept(&bench), None, "its node has died again");
    bench.starts(run);
    bench.finish(run, Outcome::Failed);
    assert_eq!(kept(&bench), None);
    bench.place_on(retry, "n2");
    bench.finish(retry, Outcome::Succeeded);
    assert_eq!(bench.job("a").status, JobStatus::Success);
}

#[test]
fn lost_attempt_of_a_deleted_history_holds_up_its_retry_and_its_result_is_not_counted() {
    let mut bench = Bench::retrying(1, Retry::default());
    let run = bench.at(3).fire("a", &["n1"])[0];
    let retry = bench.at(70).finish(run, Outcome::Lost).unwrap();
    bench.run(Command::ForgetRuns { name: name("a") });
    bench.at(90).starts(run);
    bench.check_image();
    let kept = |bench: &Bench| bench.state.kept_back(bench.job("a"), bench.row(retry));
    assert_eq!(kept(&bench), Some(format!("execution {run} still runs on n1")));
    bench.at(99).finish(run, Outcome::Succeeded);
    assert_eq!((kept(&bench), bench.row(retry).outcome), (None, Outcome::Waiting));
    assert_eq!((bench.job("a").success_count, bench.rows_of("a").len()), (0, 1));
}

#[test]
fn older_servers_read_the_same_log_and_do_not_try_lost_runs_again() {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::TOTALS, by: String::new() });
    bench.put(JobSpec { retries: 3, ..spec("a") });
    let run = bench.fire("a", &["n1"])[0];
    assert_eq!(bench.finish(run, Outcome::Lost), None);
    bench.starts(run);
    assert_eq!(bench.state.runs.lost().get(&run).unwrap().outcome, Outcome::Lost);
}

#[test]
fn new_limit_counts_a_run_that_waits_for_its_retry() {
    let mut bench = Bench::retrying(1, Retry::default());
    let metadata = StringMap::from([("db".to_owned(), String::new())]);
    bench.put(JobSpec { retries: 1, metadata, ..spec("a") });
    let run = bench.fire("a", &["n1"])[0];
    bench.finish(run, Outcome::Lost).unwrap();
    bench.run(Command::Rule(ClusterRule::Limit { label: "db".to_owned(), max: Some(2) }));
    assert_eq!(Vec::from_iter(bench.state.limits().iter()), [("db", 2, 1)]);
}
