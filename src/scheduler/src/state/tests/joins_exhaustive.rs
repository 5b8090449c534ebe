//! Runs every small workflow with every outcome of its jobs and every order of their ends.
//!
//! The checks use only what a user sees: the job, the time and the outcome of each record.

mod soak;

use std::collections::BTreeSet;

use super::rules::child;
use super::*;
use crate::model::options::RunOn;
use crate::state::level::Level;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// The parents and `run_on` of each job. Parents have lower numbers than their children.
type Graph = Vec<(Vec<usize>, RunOn)>;

/// The outcome of each job in each night, which is the second of its time.
type Records = BTreeMap<(usize, i64), Outcome>;

/// Returns all graphs of `jobs` jobs that begin with one first job.
fn graphs(jobs: usize, options: &[RunOn]) -> Vec<Graph> {
    let mut all = vec![vec![(Vec::new(), RunOn::Success)]];
    for job in 1..jobs {
        let sets = (1..1 << job).map(|set| (0..job).filter(|at| set >> at & 1 == 1).collect());
        let choices: Graph =
            sets.flat_map(|set: Vec<_>| options.iter().map(move |on| (set.clone(), *on))).collect();
        let longer = |graph: &Graph| -> Vec<Graph> {
            choices.iter().map(|it| [graph, std::slice::from_ref(it)].concat()).collect()
        };
        all = all.iter().flat_map(longer).collect();
    }
    all
}

fn saved(graph: &Graph, level: Level) -> Bench {
    let mut bench = Bench::default();
    bench.raise_to(level);
    for (job, (parents, run_on)) in NAMES.iter().zip(graph) {
        let parents: Vec<&str> = parents.iter().map(|at| NAMES[*at]).collect();
        bench.put_idle(child(job, &parents, *run_on));
    }
    bench
}

/// Returns the records. It fails if a job has two of one night.
fn records<'a>(rows: impl Iterator<Item = &'a Arc<Execution>>, known: &Records) -> Records {
    let (mut records, mut new) = (known.clone(), BTreeSet::new());
    for execution in rows {
        let job = NAMES.iter().position(|name| *name == execution.job.as_str()).unwrap();
        let key = (job, execution.time().as_secs());
        let before = records.insert(key, execution.outcome);
        assert!(
            new.insert(key) && before.is_none_or(Outcome::is_open),
            "a second record: {execution:?}"
        );
    }
    records
}

/// Checks that a job has a record of a night exactly if all its parents have ended in that night,
/// and that it runs exactly if they have ended as `run_on` says.
fn check(graph: &Graph, records: &Records, night: i64) {
    let mut failures = Vec::new();
    for (job, (parents, run_on)) in graph.iter().enumerate() {
        let own = records.get(&(job, night)).copied();
        let ends = parents.iter().map(|it| records.get(&(*it, night)).filter(|it| !it.is_open()));
        let Some(ends) = ends.collect::<Option<Vec<_>>>() else {
            assert_eq!(own, None, "{job} is early in {night}: {graph:?} {records:?}");
            continue;
        };
        let failed = parents.iter().filter(|parent| failures.contains(*parent)).count();
        let runs = match run_on {
            RunOn::Success => ends.iter().all(|end| **end == Outcome::Succeeded),
            RunOn::Failure => failed == parents.len(),
            RunOn::Completion => failed > 0 || ends.iter().any(|end| **end != Outcome::Skipped),
        };
        let ran = own.map(|own| own != Outcome::Skipped);
        assert_eq!(ran, Some(runs), "{job} in {night}: {graph:?} {records:?}");
        if own == Some(Outcome::Failed) || (!runs && failed > 0) {
            failures.push(job);
        }
    }
}

/// Visits all that can happen while `nights` runs of the first job are active at once. Returns the
/// number of steps.
fn explore(graph: &Graph, nights: i64, outcomes: &[Outcome]) -> usize {
    let mut bench = saved(graph, Level::JOINS);
    for night in 0..nights {
        bench.at(night).fire("a", &["n1"]);
    }
    let first = records(bench.state.open(), &Records::new());
    let (mut open, mut seen, mut steps) = (vec![(bench.state, first)], BTreeSet::new(), 0);
    while let Some((state, known)) = open.pop() {
        for (execution, outcome) in
            state.open().flat_map(|execution| outcomes.iter().map(move |it| (execution, it)))
        {
            let command = Command::Finished { execution: execution.id, result: result(*outcome) };
            let entry = Stamped { stamp: secs(100), id: None, command, by: None };
            let (mut next, index) = (state.clone(), LogIndex(state.applied().unwrap().0 + 1));
            let mut history = History::default();
            history.carry_out(next.apply(index, &entry).1);
            let opened = next.open().filter(|execution| execution.id.claim == index);
            let records = records(history.0.values().chain(opened), &known);
            (0..nights).for_each(|night| check(graph, &records, night));
            steps += 1;
            // Orders that lead to the same records are continued once.
            if seen.insert(records.iter().map(|(key, it)| (*key, *it as u8)).collect::<Vec<_>>()) {
                open.push((next, records));
            }
        }
    }
    steps
}

const BOTH: [Outcome; 2] = [Outcome::Succeeded, Outcome::Failed];

fn explore_all(graphs: &[Graph], nights: i64, outcomes: &[Outcome]) -> usize {
    graphs.iter().map(|graph| explore(graph, nights, outcomes)).sum()
}

#[test]
fn each_workflow_of_four_jobs_follows_run_on() {
    assert!(explore_all(&graphs(4, &RunOn::ALL), 1, &BOTH) > 5_000);
}

#[test]
fn each_workflow_of_four_jobs_keeps_two_nights_apart() {
    assert!(explore_all(&graphs(4, &[RunOn::Success]), 2, &BOTH) > 5_000);
}

#[test]
fn each_workflow_of_three_jobs_keeps_two_nights_apart_with_any_run_on() {
    assert!(explore_all(&graphs(3, &RunOn::ALL), 2, &BOTH) > 2_000);
}

#[test]
fn each_workflow_of_three_jobs_keeps_three_nights_apart() {
    assert!(explore_all(&graphs(3, &[RunOn::Success]), 3, &BOTH) > 2_000);
}

#[test]
fn independent_parents_start_their_child_as_they_did_before_the_upgrade() {
    for (run_on, ends) in RunOn::ALL.into_iter().flat_map(|on| (0..256).map(move |it| (on, it))) {
        let first = (Vec::new(), RunOn::Success);
        let graph = vec![first.clone(), first, (vec![0, 1], run_on)];
        let [before, after] = [Level(8), Level::JOINS].map(|level| {
            let mut bench = saved(&graph, level);
            for step in 0..4 {
                let run = bench.fire(NAMES[ends >> (2 * step) & 1], &["n1"])[0];
                bench.finish(run, BOTH[ends >> (2 * step + 1) & 1]);
            }
            let rows = bench.rows_of("c").into_iter();
            rows.map(|execution| (execution.id, execution.outcome, execution.reason.clone()))
                .collect::<Vec<_>>()
        });
        assert_eq!(before, after);
    }
}
