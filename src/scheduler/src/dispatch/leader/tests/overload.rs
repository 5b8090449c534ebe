//! Tests of a leader whose nodes are slower than its jobs are due.

use super::*;
use crate::model::options::{CatchUp, Rules};
use crate::model::teams::Team;
use crate::planted::stress::{Stress, apply};
use crate::state::command::ClusterRule;

const TENTH: Duration = Duration::from_millis(100);
const UNSTARTED: usize = 8;
const CLAIMS: usize = 4;

/// Nodes that carry out their orders one after the other, at a fixed speed.
struct Slow {
    bench: Bench,
    /// For each node, how many executions it ends in a tenth of a second, and those that wait.
    nodes: Vec<(usize, Vec<ExecutionId>)>,
    /// The job, the scheduled time and the delay of each run so far.
    ran: Vec<(String, Wall, Duration)>,
    most_open: usize,
}

impl Slow {
    /// Creates the nodes `a` and `b` with these speeds. Both have the tag `any`.
    fn new(speeds: [usize; 2]) -> Self {
        let limits = [(Limit::Unstarted, UNSTARTED), (Limit::Claims, CLAIMS), (Limit::Looks, 5)];
        let limits = limits.map(|(limit, value)| (limit, u32::try_from(value).unwrap())).into();
        apply(&changed!(Stress::default(), limits = limits), 1);
        let bench =
            Bench::new(&[("a", &[("a", "1"), ("any", "1")]), ("b", &[("b", "1"), ("any", "1")])]);
        Self {
            bench,
            nodes: speeds.map(|it| (it, Vec::new())).into(),
            ran: Vec::new(),
            most_open: 0,
        }
    }

    /// Saves `count` jobs for one node with this tag, which are due each second for `seconds`.
    fn put(&mut self, (prefix, count): (&str, usize), tag: &str, seconds: u64, rules: &Rules) {
        let expires_at = Some(self.bench.now.wall + Duration::from_secs(seconds));
        for number in 0..count {
            let name = JobName::new(&format!("{prefix}-{number}")).unwrap();
            let tags = StringMap::from([(tag.to_owned(), "1:1".to_owned())]);
            let rules = Some(Arc::new(rules.clone()));
            self.bench.put_with("* * * * * *", |it| JobSpec {
                name,
                tags,
                expires_at,
                rules,
                ..it
            });
        }
    }

    /// Lets time pass. The leader takes steps only after changes, and when it has asked for one.
    fn run(&mut self, seconds: u64) {
        for _ in 0..10 * seconds {
            let until = self.bench.now.mono + TENTH;
            while let Some(wake) = self.lead().filter(|wake| *wake < until) {
                self.bench.pass(wake.saturating_since(self.bench.now.mono));
            }
            self.bench.pass(until.saturating_since(self.bench.now.mono));
            for (speed, orders) in &mut self.nodes {
                for execution in orders.drain(..orders.len().min(*speed)) {
                    let record = self.bench.state.open_execution(execution).unwrap();
                    let delay = self.bench.now.wall.saturating_since(record.due);
                    self.ran.push((record.job.to_string(), record.due, delay));
                    let result = RunResult { outcome: Outcome::Succeeded, ..lost("") };
                    self.bench.apply(Command::Finished { execution, result });
                }
            }
        }
    }

    /// Takes a step, and returns the time of the next one.
    fn lead(&mut self) -> Option<Mono> {
        let step = self.bench.step();
        for (node, order) in step.orders {
            let orders = &mut self.nodes[usize::try_from(node.0).unwrap() - 1].1;
            if !orders.contains(&order.spec.execution) {
                orders.push(order.spec.execution);
            }
        }
        if step.claims.is_empty() {
            return step.wake;
        }
        self.bench.apply(Command::Claim(step.claims));
        self.bench.leader.on_claimed();
        self.most_open = self.most_open.max(self.bench.state.open_count());
        Some(self.bench.now.mono)
    }

    /// Returns the delays of the runs whose jobs have this prefix.
    fn delays(&self, prefix: &str) -> Vec<Duration> {
        self.ran.iter().filter(|it| it.0.starts_with(prefix)).map(|it| it.2).collect()
    }
}

#[test]
fn at_four_times_the_load_the_rate_holds_each_job_has_turns_and_all_runs_follow_once() {
    let mut slow = Slow::new([1, 1]);
    slow.put(("job", 80), "any", 10, &Rules::default());
    slow.run(11);
    assert!(slow.ran.len() >= 20 * 10, "no node was idle: {}", slow.ran.len());
    assert!((0..80).all(|job| slow.ran.iter().any(|it| it.0 == format!("job-{job}"))));
    slow.run(31);
    let times: BTreeSet<_> = slow.ran.iter().map(|(job, due, _)| (job, due)).collect();
    assert_eq!((times.len(), slow.ran.len()), (800, 800));
    assert!(slow.most_open <= 2 * (UNSTARTED + CLAIMS), "{}", slow.most_open);
}

#[test]
fn a_job_for_another_node_is_on_time_beside_one_that_starts_nothing() {
    let mut slow = Slow::new([0, 1]);
    slow.put(("flood", 60), "a", 20, &Rules::default());
    slow.put(("other", 1), "b", 20, &Rules::default());
    let prefer = StringMap::from([("a".to_owned(), "1".to_owned())]);
    slow.put(("prefers", 1), "any", 20, &Rules { prefer, ..Rules::default() });
    slow.run(21);
    for prefix in ["other", "prefers"] {
        let delays = slow.delays(prefix);
        assert!(delays.len() == 20 && delays.iter().all(|it| *it <= 2 * TENTH), "{delays:?}");
    }
    assert!(slow.most_open <= UNSTARTED + 2 * CLAIMS, "{}", slow.most_open);
}

#[test]
fn another_team_and_a_higher_priority_do_not_wait_behind_a_flood() {
    let mut slow = Slow::new([2, 0]);
    let team = changed!(Team::default(), prefixes = vec!["web-".to_owned()]);
    let team = Some(Arc::new(team));
    let change = crate::model::access::AccessChange::SetTeam { name: "web".to_owned(), team };
    slow.bench.apply(Command::Access(change));
    slow.put(("flood", 100), "a", 10, &Rules::default());
    slow.put(("web", 1), "a", 10, &Rules::default());
    slow.put(("urgent", 1), "a", 10, &Rules { priority: 1, ..Rules::default() });
    slow.run(12);
    for prefix in ["web", "urgent"] {
        let delays = slow.delays(prefix);
        assert!(delays.len() == 10 && delays.iter().all(|it| *it < 10 * TENTH), "{delays:?}");
    }
}

#[test]
fn runs_that_wait_for_an_overloaded_node_are_recorded_as_missed_when_they_are_too_late() {
    let mut slow = Slow::new([0, 0]);
    let misfire =
        crate::model::options::Misfire { policy: Some(CatchUp::None), ..Default::default() };
    slow.bench.apply(Command::Rule(ClusterRule::Misfire(misfire)));
    slow.put(("job", 30), "a", 10, &Rules::default());
    slow.run(20);
    let state = &slow.bench.state;
    assert_eq!(state.totals().missed + state.open_count() as u64, 300);
    assert!(state.open_count() <= UNSTARTED + CLAIMS, "{}", state.open_count());
}

#[test]
fn a_slow_history_sets_the_rate_of_many_jobs_and_does_not_delay_a_few() {
    for (jobs, ran) in [(100, 200..=444), (3, 30..=30)] {
        let mut slow = Slow::new([100, 100]);
        slow.bench.leader.set_claim_time(Duration::from_millis(25));
        slow.put(("job", jobs), "any", 10, &Rules::default());
        slow.run(11);
        // There is time for 440 claims, and a run that has become late takes two.
        assert!(ran.contains(&slow.ran.len()), "{}", slow.ran.len());
        assert_eq!(slow.delays("job").iter().all(|it| *it <= 2 * TENTH), jobs == 3);
    }
}

#[test]
fn beside_many_executions_a_new_one_is_ordered_at_once_and_a_cancel_follows_soon() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    for number in 0..2 * SCANNED_ALWAYS {
        let name = JobName::new(&format!("job-{number}")).unwrap();
        bench.put_with("@every 1h", |spec| JobSpec { name, ..spec });
    }
    bench.pass(MINUTE * 60);
    bench.claim();
    let old = bench.step().orders[0].1.spec.execution;
    let claim = bench.leader.claim_manual(bench.now.wall, &bench.job().clone(), &bench.nodes);
    bench.apply(Command::Claim(vec![claim.unwrap()]));
    bench.apply(Command::Cancel { execution: old, reason: "why".to_owned() });
    let step = bench.step();
    assert_eq!((step.orders.len(), step.cancels.len()), (1, 0));
    let pause = step.wake.unwrap().saturating_since(bench.now.mono);
    assert!(pause < TENTH, "{pause:?}");
    bench.pass(pause);
    assert_eq!(bench.step().cancels.len(), 1);
}
