//! Tests of the recorded problems of jobs.

use super::*;
use crate::model::recent::Acknowledge;
use crate::state::level::Level;
use crate::state::run_problems::Kind;

fn bench(level: Level) -> Bench {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level, by: String::new() });
    bench.put(spec("a"));
    bench
}

/// Runs the job on one node for each outcome. Returns kind, start, count and recovery of its
/// problems.
fn after(bench: &mut Bench, outcomes: &[Outcome]) -> Vec<(Kind, i64, u64, Option<i64>)> {
    let nodes = (0..outcomes.len()).map(|number| target(&format!("n{number}"))).collect();
    bench.claim("a", Trigger::Manual, Plan::Run(nodes)).unwrap();
    let open: Vec<ExecutionId> = bench.state.open().map(|execution| execution.id).collect();
    for (execution, outcome) in open.into_iter().zip(outcomes) {
        let output = "first\n10%\r\x1b[1;31mdisk\tfull\x1b(B\x1b[m\r\n\x1b[0m \n".to_owned();
        bench
            .run(Command::Finished { execution, result: RunResult { output, ..result(*outcome) } });
    }
    let problems = bench.state.problems_of(&name("a")).iter();
    problems
        .map(|it| (it.kind, it.since.as_secs(), it.count, it.recovered_at.map(Wall::as_secs)))
        .collect()
}

#[test]
fn failures_are_counted_until_a_day_has_gone_well() {
    let (good, bad) = (Outcome::Succeeded, Outcome::Failed);
    let bench = &mut bench(Level::PROBLEMS);
    assert_eq!(after(bench.at(1), &[good]), []);
    assert_eq!(after(bench.at(2), &[bad, good]), [(Kind::Failed, 2, 1, None)]);
    assert_eq!(bench.state.problems_of(&name("a"))[0].last_line, "disk full");
    assert_eq!(after(bench.at(3), &[good, good]), [(Kind::Failed, 2, 1, Some(3))]);
    assert_eq!(after(bench.at(4), &[bad]), [(Kind::Failed, 2, 2, None)]);
    assert_eq!(after(bench.at(100_000), &[bad]), [(Kind::Failed, 2, 3, None)]);
    after(bench.at(100_001), &[good]);
    assert_eq!(after(bench.at(200_000), &[good]), []);
}

#[test]
fn problems_are_deleted_with_the_history_and_need_their_level() {
    for command in [Command::ForgetRuns { name: name("a") }, Command::DeleteJob { name: name("a") }]
    {
        let bench = &mut bench(Level::PROBLEMS);
        assert_eq!(after(bench, &[Outcome::Lost]), [(Kind::Lost, 0, 1, None)]);
        bench.run(command);
        assert_eq!(bench.state.problems_of(&name("a")), []);
    }
    assert_eq!(after(&mut bench(Level::LOST), &[Outcome::Failed]), []);
}

const YEAR: i64 = 365 * 86_400;

fn set_clock(bench: &mut Bench, to: i64) {
    bench.run(Command::SetClock { to: secs(to) });
    bench.at(to);
}

#[test]
fn corrected_date_keeps_the_problems_from_before_the_jump() {
    for (level, expected) in [(11, vec![]), (12, vec![(Kind::Failed, secs(10), 1)])] {
        let bench = &mut bench(Level(level));
        let plan = Plan::Run(vec![target("n1")]);
        let run = bench.at(10).claim("a", Trigger::Schedule, plan).unwrap().first;
        bench.finish(run, Outcome::Failed);
        set_clock(bench, YEAR);
        after(bench, &[Outcome::Succeeded]);
        after(bench, &[Outcome::Succeeded]);
        set_clock(bench, 15);
        let problems = bench.state.problems_of(&name("a"));
        let kept = problems.iter().map(|it| (it.kind, it.since, it.arrears.count));
        assert_eq!(Vec::from_iter(kept), expected);
        assert!(problems.iter().all(|it| it.recovered_at == Some(secs(15))));
    }
}

#[test]
fn acknowledgement_holds_for_a_day_in_spite_of_a_wrong_date() {
    for job in [Some(name("a")), None] {
        let bench = &mut bench(Level::KNOWN);
        for (problem, next_date) in [("failed", YEAR), ("lost", 60)] {
            let mut it = Acknowledge::default();
            (it.jobs, it.problem) = (Vec::from_iter(job.clone()), problem.to_owned());
            it.note = Some(String::new());
            bench.run(Command::Acknowledge(Box::new(it)));
            set_clock(bench, next_date);
        }
        for problem in ["failed", "lost"] {
            let holds = |at| bench.state.acknowledgement(job.as_ref(), problem, secs(at)).is_some();
            assert_eq!([60, 90_000].map(holds), [true, false], "{problem}");
        }
    }
}

#[test]
fn acknowledgement_outlasts_a_date_in_the_past() {
    let bench = &mut bench(Level::KNOWN);
    let mut it = Acknowledge::default();
    (it.jobs, it.problem, it.note) = (vec![name("a")], "failed".to_owned(), Some(String::new()));
    bench.at(YEAR).run(Command::Acknowledge(Box::new(it)));
    set_clock(bench.at(YEAR + 10), 100);
    set_clock(bench.at(105), YEAR + 60);
    let note = bench.state.acknowledgement(Some(&name("a")), "failed", secs(YEAR + 60));
    assert_eq!(note.map(|it| it.at), Some(secs(YEAR)));
}
