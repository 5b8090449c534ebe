//! Tests of the rename of a job.

use proptest::prelude::*;

use super::rules::child;
use super::*;
use crate::model::access::{self, AccessChange, Rank};
use crate::model::definitions::{Definition, Edit, Item};
use crate::model::json::parse_job_and_rest;
use crate::model::options::RunOn::{Completion, Success};
use crate::model::pause_scope::Scope;
use crate::model::run_details::RunRequest;
use crate::model::secrets::Secret;
use crate::model::valid::check_schedule;
use crate::state::claim::Asked;
use crate::state::command::ClusterRule;
use crate::state::level::Level;

const JOBS: [&str; 6] = ["extract", "other", "fast", "slow", "load", "clean"];

impl Bench {
    pub(super) fn rename(&mut self, from: &str, to: &str) -> Applied {
        let old = Arc::clone(&self.job(from).spec);
        let new = Arc::new(JobSpec { name: name(to), ..JobSpec::clone(&old) });
        self.commit(&[Edit::new(old.into(), new.into())])
    }
}

/// Returns the run that answers a request with an id. A new one ends at once.
fn run_with_id(bench: &mut Bench, job: &str, id: &str) -> ExecutionId {
    let request = Arc::new(RunRequest::default());
    let asked = Asked::new(vec![target("n1")], false, None, request, id.to_owned(), false);
    let run = bench.claim(job, Trigger::Manual, Plan::Asked(Box::new(asked))).unwrap().first;
    if bench.state.open_execution(run).is_some() {
        bench.finish(run, Outcome::Succeeded);
    }
    run
}

#[test]
fn jobs_of_one_entry_have_their_own_request_ids_and_keep_them_in_a_rename() {
    let bench = &mut Bench::default();
    bench.run(Command::Raise { level: Level(11), by: String::new() });
    bench.commit(
        &["a", "b"].map(|job| {
            Edit::new(Definition::Job(name(job), None).into(), Arc::new(spec(job)).into())
        }),
    );
    let old = run_with_id(bench, "a", "old");
    assert_eq!(run_with_id(bench, "b", "old"), old, "the rule of level 11");
    bench.run(Command::Raise { level: Level(12), by: String::new() });
    let [of_a, of_b] = ["a", "b"].map(|job| run_with_id(bench, job, "new"));
    assert_ne!(of_a, of_b);
    let only_of_b = run_with_id(bench, "b", "other");
    let deleted = Arc::clone(&bench.job("b").spec);
    bench.commit(&[Edit::new(deleted.into(), Definition::Job(name("b"), None).into())]);
    assert!(matches!(bench.rename("a", "b"), Applied::Saved(_)));
    bench.check_image();
    assert_eq!(["old", "new"].map(|id| run_with_id(bench, "b", id)), [old, of_a]);
    assert_ne!(run_with_id(bench, "b", "other"), only_of_b, "that job is deleted");
}

/// Plays `moves` in a workflow with two first jobs and two joins. Before the move `at`, the job
/// `renamed` gets the name `to`. Returns for each job its records and its counters.
fn play(moves: &[(usize, u8)], at: usize, renamed: usize, to: Option<&str>) -> Vec<String> {
    let (mut bench, mut names) = (Bench::newest_level(), JOBS);
    bench.put(spec("extract"));
    bench.put(spec("other"));
    bench.put_idle(child("fast", &["extract"], Success));
    bench.put_idle(child("slow", &["extract", "other"], Success));
    bench.put_idle(child("load", &["slow", "fast"], Success));
    bench.put_idle(child("clean", &["load"], Completion));
    for (step, (job, choice)) in moves.iter().enumerate() {
        bench.at(step as i64);
        match to.filter(|_| step == at) {
            Some(to) => {
                assert!(matches!(bench.rename(names[renamed], to), Applied::Saved(_)));
                names[renamed] = to;
                bench.check_image();
            }
            // The ids of executions stay the same.
            None => drop((step == at).then(|| bench.run(Command::Mark(Vec::new())))),
        }
        let open = bench.state.open_of(bench.job(names[*job])).next().map(|it| it.id);
        let lost = bench
            .rows_of(names[*job])
            .iter()
            .find(|it| it.outcome == Outcome::Lost)
            .map(|it| it.id);
        match (open, lost, choice) {
            (_, Some(id), 0) => drop(bench.finish(id, Outcome::Succeeded)),
            (Some(id), _, 1) => drop(bench.finish(id, Outcome::Failed)),
            (Some(id), _, 2) => drop(bench.finish(id, Outcome::Lost)),
            (Some(id), _, _) => drop(bench.finish(id, Outcome::Succeeded)),
            (None, _, _) if *job < 2 => drop(bench.fire(names[*job], &["n1"])),
            (None, _, _) => drop(bench.run(Command::Mark(Vec::new()))),
        }
    }
    let summary = |job: &&str| {
        // Children that one entry starts get their ids in the order of their names.
        let records =
            bench.rows_of(job).into_iter().map(|it| (it.id.claim, it.time(), it.outcome.as_str()));
        let mut records: Vec<_> = records.collect();
        records.sort();
        let job = bench.job(job);
        format!("{records:?} {} {} {:?}", job.success_count, job.error_count, job.next)
    };
    names.iter().map(summary).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(52),
        ..ProptestConfig::default()
    })]

    #[test]
    fn rename_in_the_middle_of_a_workflow_changes_nothing_but_the_name(
        moves in proptest::collection::vec((0..JOBS.len(), 0_u8..10), 60),
        (at, renamed) in (0_usize..40, 0..JOBS.len()),
        first in prop_oneof![Just("a"), Just("zz")],
    ) {
        // Siblings that end in one log entry are handled in the order of their names.
        let to = [first, first, "fast2", "slow2", "a", "zz"][renamed];
        prop_assert_eq!(play(&moves, at, renamed, Some(to)), play(&moves, at, renamed, None));
    }
}

#[test]
fn pause_roles_and_secrets_follow_a_renamed_job() {
    let mut bench = Bench::newest_level();
    bench.put(spec("a"));
    let (jobs, labels) = (vec!["a".to_owned(), "a*".to_owned()], Vec::new());
    let secret =
        Some(Arc::new(Secret { sealed: vec![1], jobs: jobs.clone(), set: secs(0), users: None }));
    bench.run(Command::Rule(ClusterRule::Secret { name: "key".to_owned(), secret }));
    let role = access::Role { rank: Rank::Editor, jobs, labels, teams: Vec::new() };
    bench.run(Command::Access(AccessChange::SetRole { name: "team".to_owned(), role }));
    let (scope, reason) = (Scope::Job(name("a")), String::new());
    bench.run(Command::Rule(ClusterRule::Pause { scope, reason, allows_edits: false }));
    bench.rename("a", "b");
    assert_eq!(bench.state.secret("key").unwrap().jobs, ["b", "a*"]);
    assert_eq!(bench.state.access().roles["team"].jobs, ["b", "a*"]);
    assert_eq!(bench.state.next_due(), None, "it is still paused");
    bench.put(spec("a"));
    assert_eq!(
        bench.state.due_until(secs(99)).map(|(_, job)| job.as_str()).collect::<Vec<_>>(),
        ["a"]
    );
}

#[test]
fn name_is_taken_while_a_deleted_job_still_runs_under_it() {
    let mut bench = Bench::newest_level();
    bench.put(spec("a"));
    bench.put(spec("b"));
    assert_eq!(bench.rename("a", "b"), Applied::Rejected(Reject::NameTaken));
    let execution = bench.fire("b", &["n1"])[0];
    bench.run(Command::DeleteJob { name: name("b") });
    assert_eq!(bench.rename("a", "b"), Applied::Rejected(Reject::NameTaken));
    bench.finish(execution, Outcome::Succeeded);
    assert!(matches!(bench.rename("a", "b"), Applied::Saved(_)));
}

#[test]
fn schedule_that_depends_on_the_name_is_calculated_anew() {
    let mut bench = Bench::newest_level();
    bench.put(JobSpec { schedule: "0 ~ ~ * * *".to_owned(), ..spec("a") });
    bench.at(5).rename("a", "b");
    assert_eq!(bench.job("b").next, Some(secs(5)), "the leader is asked");
}

#[test]
fn job_takes_the_name_and_the_parent_of_a_deleted_one_in_one_change() {
    let mut bench = Bench::newest_level();
    bench.put(spec("root"));
    bench.put(spec("new"));
    bench.put_idle(child("old", &["root"], Success));
    bench.put_idle(child("leaf", &["new"], Success));
    let item = |spec: JobSpec| Item::from(Arc::new(spec));
    let (old, renamed) = (item(child("old", &["root"], Success)), item(spec("old")));
    let saved = bench.commit(&[
        Edit::new(old.clone(), old.definition.clone().deleted().into()),
        Edit::new(item(spec("new")), renamed.clone()),
        Edit::new(renamed, old),
    ]);
    assert!(matches!(saved, Applied::Saved(_)), "{saved:?}");
    assert_eq!(*bench.state.firsts_of(&name("leaf")), [name("root")]);
}

#[test]
fn job_cannot_take_the_name_that_its_step_runs_or_waits_for() {
    for executor in ["job", "wait"] {
        let config = serde_json::json!({ "job": "b" });
        let job = serde_json::json!({ "name": "a", "schedule": "@daily",
            "steps": [{ "name": "s", "executor": executor, "executor_config": config }] });
        let parsed = parse_job_and_rest(job.to_string().as_bytes(), &check_schedule);
        let mut bench = Bench::newest_level();
        bench.put(parsed.unwrap().0);
        assert_eq!(bench.rename("a", "b"), Applied::Rejected(Reject::Circle), "{executor}");
        assert!(matches!(bench.rename("a", "c"), Applied::Saved(_)));
    }
}
