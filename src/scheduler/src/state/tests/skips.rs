//! Tests of jobs that have stopped running, and of skipped children.

use serde_json::json;

use super::*;
use crate::model::notifications::Occasion;
use crate::model::options::Rules;
use crate::state::command::ClusterRule;
use crate::state::level::Level;
use crate::view::JobView;

fn bench(level: Level) -> Bench {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level, by: String::new() });
    let rule = Some(notices::rule(&[Occasion::Missed, Occasion::Recovery], &[]));
    bench.run(Command::Rule(ClusterRule::Notify { name: "ops".to_owned(), rule }));
    bench.put(JobSpec { concurrency: Concurrency::Forbid, ..spec("a") });
    bench
}

impl Bench {
    /// Claims the next scheduled time of the job `a`, whose times are `gap` seconds apart.
    fn claim_next(&mut self, gap: i64) -> ExecutionId {
        let claim = self.claim_of("a", Trigger::Schedule, Plan::Run(vec![target("n1")]));
        self.now = claim.due;
        let next = Some(secs(claim.due.as_secs() + gap));
        self.claim_this(Claim { next, ..claim }).unwrap().first
    }

    /// Starts a run, and lets `count` later ones be skipped.
    fn hang(&mut self, gap: i64, count: u32) -> ExecutionId {
        let execution = self.claim_next(gap);
        self.run(Command::Started { execution, at: self.now });
        for _ in 0..count {
            self.claim_next(gap);
        }
        execution
    }

    fn events(&self) -> Vec<Occasion> {
        self.state.outlet("ops").unwrap().waiting.iter().map(|it| it.occasion).collect()
    }
}

#[test]
fn hung_run_is_reported_once_until_the_job_runs_again() {
    for (gap, count) in [(1, 46), (60, 20), (600, 7), (86_400, 2)] {
        let mut bench = bench(Level::STOPPED_JOBS);
        let hung = bench.hang(gap, count - 1);
        assert!(bench.state.problems_of(&name("a")).is_empty(), "{gap}");
        bench.claim_next(gap);
        assert!(bench.job("a").misses_runs(), "{gap}");
        bench.claim_next(gap);
        let (problem, count) = (&bench.state.problems_of(&name("a"))[0], u64::from(count) + 1);
        let reason = format!(
            "the job has stopped running, {count} runs in a row were skipped: concurrency forbid: \
             execution {hung} is still open"
        );
        assert_eq!((problem.count, &problem.reason), (count, &reason));
        assert_eq!(problem.text(), "job a stopped running");
        assert!(problem.remedy().ends_with(&format!("cronclave job cancel a {hung}")));
        bench.finish(hung, Outcome::Succeeded);
        assert_eq!(bench.events(), [Occasion::Missed, Occasion::Recovery]);
        assert!(bench.state.problems_of(&name("a"))[0].recovered_at.is_some());
        assert!(!bench.job("a").misses_runs() && bench.job("a").recent.skips.is_none());
    }
}

#[test]
fn job_that_skips_as_usual_has_no_problem() {
    let mut usual = bench(Level::STOPPED_JOBS);
    for count in [15, 15, 30] {
        let execution = usual.hang(60, count);
        usual.finish(execution, Outcome::Succeeded);
    }
    let mut older = bench(Level::LEASES);
    older.hang(60, 30);
    for bench in [usual, older] {
        assert!(bench.state.problems_of(&name("a")).is_empty() && bench.events().is_empty());
    }
}

#[test]
fn child_shows_as_skipped_until_it_runs_again() {
    let mut bench = bench(Level::STOPPED_JOBS);
    let rules = Some(Rules { parents: vec![name("a")], ..Rules::default() }.into());
    bench.put(JobSpec { rules, ..spec("child") });
    let parent = bench.claim_next(10);
    bench.finish(parent, Outcome::Failed);
    assert_eq!(json!(JobView::from(bench.job("child")))["skipped"], true);
    let own = bench.at(15).fire("child", &["n1"])[0];
    bench.finish(own, Outcome::Succeeded);
    assert!(!bench.job("child").is_skipped_child());
}
