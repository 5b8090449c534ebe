//! Tests of the checkers of rules: the same log, applied by the product and by the reference model.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName, LogIndex, Revision, Term};
use cronclave_core::jobs::execution::{Outcome, RunResult, Trigger};
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::jobs::options::{Retry, RetryOn, Rules, RunOn};
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::State;
use cronclave_core::state::claim::{Claim, Plan};
use cronclave_core::state::command::{ClusterRule, Command, Placement, Timing};
use cronclave_core::state::command_result::Applied;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::super::job_rules::JobRules;
use crate::check::applied_entry::AppliedEntry;
use crate::check::model::actual::Actual;
use crate::check::model::state::Model;
use crate::check::model::steps::Step;
use crate::check::nodes::availability::Availability;
use crate::check::test_cluster::*;
use crate::check::violations::Judge;
use crate::random::RandomStream;

/// A log that the product and the reference model apply.
struct Log {
    state: State,
    model: Model,
    rules: JobRules,
    judge: Judge,
    next: u64,
    term: u64,
    secs: i64,
    /// Whether the product ignores further entries, so that its state becomes wrong.
    is_deaf: bool,
    /// Whether the checkers are not shown the new runs of children.
    hides_children: bool,
}

impl Log {
    fn new() -> Self {
        Self {
            state: State::default(),
            model: Model::default(),
            rules: JobRules::new(),
            judge: Judge::default(),
            next: 1,
            term: 1,
            secs: 0,
            is_deaf: false,
            hides_children: false,
        }
    }

    fn apply(&mut self, command: Command) -> LogIndex {
        let (index, entry) = (LogIndex(self.next), stamped(self.secs, command));
        self.next += 1;
        let mut steps: Vec<Step> = Vec::new();
        let before = self.state.clone();
        let result = match self.is_deaf {
            true => (Applied::SettingsChanged, Vec::new()),
            false => self.state.apply(index, &entry),
        };
        let mut actual = Actual::new(before, self.state.clone(), result);
        actual.records.retain(|_, it| !self.hides_children || it.trigger != Trigger::Parent);
        self.model.actual = Arc::new(actual);
        self.model.apply(index, &entry, &mut steps);
        let (state, changes) = (&self.state, &self.model.actual.changes[..]);
        let made = AppliedEntry { index, term: Term(self.term), state, changes };
        self.rules.on_entry(&mut self.judge, &made, &self.model, &steps);
        index
    }

    fn pass(&mut self, secs: u32) {
        self.secs += i64::from(secs);
        self.judge.at = self.judge.at + Duration::from_secs(secs.into());
    }

    fn put(&mut self, spec: &JobSpec) {
        let timing = Timing { anchor: wall(self.secs), next: None };
        self.apply(Command::PutJob { spec: Arc::new(spec.clone()), timing });
    }

    /// Runs a job by hand on server 0.
    fn run(&mut self, job: &str) -> ExecutionId {
        self.claim(job, Trigger::Manual)
    }

    fn claim(&mut self, job: &str, trigger: Trigger) -> ExecutionId {
        let job = name(job);
        let revision = self.model.jobs.get(&job).map_or(Revision(0), |job| job.revision);
        let (due, plan) = (wall(self.secs), Plan::Run(vec![target(0)]));
        let claim = Claim { job, revision, trigger, due, next: None, plan };
        let index = self.apply(Command::Claim(vec![claim]));
        ExecutionId { claim: index, slot: 0 }
    }

    fn end(&mut self, execution: ExecutionId, outcome: Outcome) -> LogIndex {
        let result = RunResult { reason: "exit status: 3".to_owned(), ..result(outcome) };
        self.apply(Command::Finished { execution, result })
    }

    fn place(&mut self, execution: ExecutionId, host: usize) {
        let (targets, reason) = (vec![target(host)], String::new());
        self.apply(Command::Place(vec![Placement {
            execution,
            targets,
            reason,
            begins: None,
            link: None,
        }]));
    }

    fn rule(&mut self, rule: ClusterRule) {
        self.apply(Command::Rule(rule));
    }

    fn outcome(&self, id: ExecutionId) -> Option<Outcome> {
        self.model.executions.get(id).map(|expected| expected.outcome)
    }

    /// Returns the names of the checkers that have found something.
    fn found(&self) -> Vec<&'static str> {
        self.judge.violations.iter().map(|violation| violation.checker).collect()
    }

    fn compared(&self) -> BTreeMap<&'static str, usize> {
        let verdicts = self.rules.verdicts(&self.judge);
        verdicts.map(|verdict| (verdict.checker, verdict.comparisons)).collect()
    }
}

fn name(text: &str) -> JobName {
    JobName::new(text).unwrap()
}

fn job(name: &str, concurrency: Concurrency, rules: Rules) -> JobSpec {
    let metadata = BTreeMap::from([("db".to_owned(), "main".to_owned())]);
    let mut spec = JobSpec { concurrency, metadata: metadata.into(), ..spec(name, "@manually") };
    spec.set_rules(rules);
    spec
}

fn after(parents: &[&str], run_on: RunOn) -> Rules {
    let parents = parents.iter().map(|parent| name(parent)).collect();
    Rules { parents, run_on, ..Rules::default() }
}

fn at(claim: LogIndex, slot: u32) -> ExecutionId {
    ExecutionId { claim, slot }
}

#[test]
fn children_follow_the_runs_of_their_parents() {
    let mut log = Log::new();
    log.put(&job("a", Concurrency::Allow, Rules::default()));
    log.put(&job("b", Concurrency::Allow, after(&["a"], RunOn::Success)));
    log.put(&job("c", Concurrency::Allow, after(&["a"], RunOn::Failure)));
    log.put(&job("d", Concurrency::Allow, after(&["a", "b"], RunOn::Completion)));
    let run = log.run("a");
    let end = log.end(run, Outcome::Succeeded);
    assert_eq!(log.outcome(at(end, 0)), Some(Outcome::Waiting));
    assert_eq!(log.outcome(at(end, 1)), Some(Outcome::Skipped), "its parent did not fail");
    assert_eq!(log.outcome(at(end, 2)), None, "the other parent has not ended");
    log.place(at(end, 0), 1);
    let end = log.end(at(end, 0), Outcome::Failed);
    assert_eq!(log.outcome(at(end, 0)), Some(Outcome::Waiting));
    log.apply(Command::DeleteJob { name: name("a") });
    assert_eq!(log.model.jobs.len(), 4, "others run after it");
    log.apply(Command::DeleteTree { name: name("a") });
    assert!(log.model.jobs.is_empty() && !log.model.executions.has_waiting());
    assert_eq!(log.found(), [""; 0]);
    assert!(log.compared()["chains"] >= 3);
}

#[test]
fn a_retry_with_jitter_has_to_start_only_after_its_longest_pause() {
    let mut log = Log::new();
    let backoff = Some(Duration::from_secs(20));
    let retry = Retry { backoff, has_jitter: true, on: RetryOn::Any, ..Retry::default() };
    let spec = job("a", Concurrency::Allow, Rules { retry, ..Rules::default() });
    log.put(&JobSpec { retries: 1, ..spec });
    let run = log.run("a");
    log.end(run, Outcome::Failed);
    let mut availability = Availability::default();
    let profile = crate::check::observations::NodeProfile {
        name: target(1).name,
        is_server: true,
        tags: BTreeMap::new(),
    };
    availability.on_boot(log.judge.at, 1, id(1), &profile);
    for (secs, count) in [(19, 0), (1, 1)] {
        log.pass(secs);
        log.put(&job("b", Concurrency::Allow, Rules::default()));
        assert_eq!(log.rules.placeable(&log.model, &availability, |_| true).count(), count);
    }
}

#[test]
fn a_child_that_is_lost_or_waits_for_ever_is_found() {
    let mut log = Log::new();
    log.put(&job("a", Concurrency::Allow, Rules::default()));
    log.put(&job("b", Concurrency::Allow, after(&["a"], RunOn::Success)));
    let run = log.run("a");
    let end = log.end(run, Outcome::Succeeded);
    let mut availability = Availability::default();
    log.pass(50);
    let overdue = log.rules.overdue(&log.model, &availability, log.judge.at);
    assert_eq!(overdue, None, "no node is there");
    let profile = crate::check::observations::NodeProfile {
        name: target(1).name,
        is_server: true,
        tags: BTreeMap::new(),
    };
    availability.on_boot(log.judge.at, 1, id(1), &profile);
    log.pass(44);
    assert_eq!(log.rules.overdue(&log.model, &availability, log.judge.at), None);
    log.pass(2);
    assert!(log.rules.overdue(&log.model, &availability, log.judge.at).is_some());
    log.rules.on_end(&mut log.judge, &log.model, &availability);
    assert_eq!(log.found(), ["chains"]);
    log.place(at(end, 0), 1);
    assert_eq!(log.rules.overdue(&log.model, &availability, log.judge.at), None);
    let run = log.run("a");
    log.hides_children = true;
    log.end(run, Outcome::Succeeded);
    assert!(log.found().contains(&"workflows"), "{:?}", log.found());
}

/// Saves one of seven jobs, with up to three parents.
fn put_any(log: &mut Log, random: &mut RandomStream, number: usize) {
    let count = if number == 0 { 0 } else { [0, 1, 1, 2, 2, 2, 3][random.index(7)] };
    let mut parents: Vec<String> =
        (0..count).map(|_| format!("j{}", random.index(number))).collect();
    parents.sort();
    parents.dedup();
    let parents: Vec<&str> = parents.iter().map(String::as_str).collect();
    let run_on = *RunOn::ALL.get(random.index(6)).unwrap_or(&RunOn::Success);
    let policies = [Concurrency::Forbid, Concurrency::Queue, Concurrency::Replace];
    let concurrency = *policies.get(random.index(12)).unwrap_or(&Concurrency::Allow);
    let spec = job(&format!("j{number}"), concurrency, after(&parents, run_on));
    log.put(&JobSpec {
        disabled: random.chance(40_000),
        retries: random.chance(200_000).into(),
        ..spec
    });
}

#[test]
fn workflows_follow_the_rules_through_edits_manual_runs_late_results_and_an_upgrade() {
    let mut compared = 0;
    for seed in 0..150 {
        let (mut log, mut random) = (Log::new(), RandomStream::new(seed, "workflows"));
        log.apply(Command::Raise { level: Level(8), by: String::new() });
        (0..7).for_each(|number| put_any(&mut log, &mut random, number));
        let (upgrade, mut lost) = (random.index(60), Vec::new());
        for step in 0..200 {
            log.pass(1);
            if step == upgrade {
                log.apply(Command::Raise { level: Level::JOINS, by: String::new() });
            }
            let open: Vec<ExecutionId> = log.state.open().map(|execution| execution.id).collect();
            let some = open.get(random.index(open.len().max(1))).copied();
            let number = random.index(7);
            let (job, reason) = (format!("j{number}"), "test".to_owned());
            match (random.index(40), some) {
                (0, _) => put_any(&mut log, &mut random, number),
                (1, _) if seed % 8 == 0 => drop(log.apply(Command::DeleteJob { name: name(&job) })),
                (2, _) => drop(log.claim("j0", Trigger::Schedule)),
                (3..=5, _) => drop(log.run("j0")),
                (6..=9, _) | (_, None) => drop(log.run(&job)),
                (10, Some(execution)) => drop(log.apply(Command::Cancel { execution, reason })),
                (11, Some(execution)) => {
                    let placement = Placement {
                        execution,
                        targets: Vec::new(),
                        reason,
                        begins: None,
                        link: None,
                    };
                    log.apply(Command::Place(vec![placement]));
                }
                (12 | 13, _) => drop(lost.pop().map(|id| log.end(id, Outcome::Succeeded))),
                (choice, Some(id)) => {
                    log.place(id, 0);
                    let is_placed = log.outcome(id) == Some(Outcome::Claimed);
                    let outcome = match choice {
                        14..=16 => Outcome::Lost,
                        17..=20 => Outcome::Failed,
                        _ => Outcome::Succeeded,
                    };
                    if is_placed {
                        log.end(id, outcome);
                        lost.extend((outcome == Outcome::Lost).then_some(id));
                    }
                }
            }
            assert_eq!(log.judge.violations.first(), None, "seed {seed}");
        }
        compared += log.compared()["workflows"];
    }
    assert!(compared > 3_000, "{compared}");
}

#[test]
fn runs_wait_for_each_other_and_for_limits() {
    let mut log = Log::new();
    log.put(&job("a", Concurrency::Queue, Rules::default()));
    log.put(&job("b", Concurrency::Replace, Rules::default()));
    let (first, second, third) = (log.run("a"), log.run("a"), log.run("a"));
    log.place(third, 0);
    assert_eq!(log.outcome(third), Some(Outcome::Waiting), "another one comes before it");
    log.end(first, Outcome::Succeeded);
    log.place(second, 0);
    assert_eq!(log.outcome(second), Some(Outcome::Claimed));
    log.rule(ClusterRule::Limit { label: "db=main".to_owned(), max: Some(1) });
    let run = log.run("b");
    assert_eq!(log.outcome(run), Some(Outcome::Waiting), "one runs already");
    log.end(second, Outcome::Succeeded);
    log.place(third, 0);
    log.place(run, 0);
    assert_eq!(log.outcome(run), Some(Outcome::Waiting));
    log.end(third, Outcome::Succeeded);
    log.place(run, 0);
    let later = log.run("b");
    log.end(run, Outcome::Failed);
    assert_eq!(log.outcome(run), Some(Outcome::Cancelled), "a later run has replaced it");
    log.place(later, 0);
    assert_eq!(log.outcome(later), Some(Outcome::Claimed));
    assert_eq!(log.found(), [""; 0]);
    let compared = log.compared();
    assert!(compared["limits"] > 0 && compared["queues"] > 0);
    log.is_deaf = true;
    log.end(later, Outcome::Succeeded);
    assert_eq!(log.found(), ["limits"], "the run counts for ever");
}

#[test]
fn a_cancelled_run_ends_and_is_not_tried_again() {
    let retry = Retry { on: RetryOn::Other, ..Retry::default() };
    let mut log = Log::new();
    let spec = job("a", Concurrency::Allow, Rules { retry, ..Rules::default() });
    log.put(&JobSpec { retries: 3, ..spec });
    let run = log.run("a");
    let end = log.end(run, Outcome::Failed);
    assert_eq!(log.outcome(at(end, 0)), Some(Outcome::Waiting), "it looks for another node");
    log.pass(1);
    log.place(at(end, 0), 1);
    let cancel = |execution| Command::Cancel { execution, reason: "enough".to_owned() };
    log.apply(cancel(at(end, 0)));
    let mut availability = Availability::default();
    let profile = crate::check::observations::NodeProfile {
        name: target(1).name,
        is_server: true,
        tags: BTreeMap::new(),
    };
    availability.on_boot(Mono::ZERO, 1, id(1), &profile);
    log.pass(13);
    let overdue = log.rules.overdue(&log.model, &availability, log.judge.at);
    assert!(overdue.is_some_and(|text| text.contains("was cancelled")));
    let last = log.end(at(end, 0), Outcome::Failed);
    assert_eq!(
        (log.outcome(at(end, 0)), log.outcome(at(last, 0))),
        (Some(Outcome::Cancelled), None)
    );
    assert_eq!(log.found(), [""; 0]);
    log.rules.on_start(&mut log.judge, &log.model, at(end, 0));
    assert_eq!(log.found(), ["cancelled runs"]);
}

#[test]
fn nothing_is_claimed_in_a_pause_by_a_later_leader() {
    let mut log = Log::new();
    let spec = JobSpec { schedule: "@every 1s".to_owned(), ..spec("a", "") };
    log.put(&spec);
    let scope = Scope::Job(name("a"));
    let reason = String::new();
    log.pass(1);
    log.rule(ClusterRule::Pause { scope: scope.clone(), reason, allows_edits: true });
    log.pass(1);
    let skipped = log.claim("a", Trigger::Schedule);
    assert_eq!(log.outcome(skipped), Some(Outcome::Skipped));
    assert_eq!(log.found(), [""; 0], "the claim was under way");
    log.term = 2;
    log.pass(1);
    log.claim("a", Trigger::Schedule);
    assert_eq!(log.found(), ["pauses"]);
    log.rule(ClusterRule::Resume { scope });
    log.pass(1);
    let run = log.claim("a", Trigger::Schedule);
    assert_eq!(log.outcome(run), Some(Outcome::Claimed));
    assert_eq!(log.found(), ["pauses"]);
}

#[test]
fn a_lost_run_is_tried_again_and_its_late_end_counts() {
    let mut log = Log::new();
    log.apply(Command::Raise { level: Level::KNOWN, by: String::new() });
    for (number, ends) in [Outcome::Succeeded, Outcome::Failed].into_iter().enumerate() {
        let name = ["a", "b"][number];
        let spec = job(name, Concurrency::Allow, Rules::default());
        log.put(&JobSpec { retries: 2, ..spec });
        let run = log.run(name);
        let lost = log.end(run, Outcome::Lost);
        assert_eq!(log.outcome(at(lost, 0)), Some(Outcome::Waiting));
        log.apply(Command::Started { execution: run, at: wall(log.secs) });
        log.pass(1);
        log.place(at(lost, 0), 1);
        assert_eq!(log.outcome(at(lost, 0)), Some(Outcome::Waiting), "the lost one goes on");
        log.end(run, ends);
        let waits = (ends == Outcome::Failed).then_some(Outcome::Waiting);
        assert_eq!(log.outcome(at(lost, 0)), waits.or(Some(Outcome::Cancelled)));
        log.place(at(lost, 0), 1);
        log.end(at(lost, 0), Outcome::Failed);
    }
    assert_eq!(log.found(), [""; 0]);
    assert!(log.compared()["lost runs"] > 0);

    let retry = Retry { never_lost: true, ..Retry::default() };
    let spec = job("c", Concurrency::Allow, Rules { retry, ..Rules::default() });
    log.put(&JobSpec { retries: 2, ..spec });
    let run = log.run("c");
    let lost = log.end(run, Outcome::Lost);
    assert_eq!((log.outcome(at(lost, 0)), log.found()), (None, vec![]));
}
