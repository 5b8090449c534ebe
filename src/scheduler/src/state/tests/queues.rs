//! Tests of waiting runs and workflows of the greatest size.

use proptest::prelude::*;

use super::*;
use crate::model::options::Rules;
use crate::state::command::{ClusterRule, Placement};
use crate::state::level::Level;

const JOBS: [&str; 4] = ["a", "b", "c", "d"];
const LABELS: [&str; 3] = ["x", "y", "y=1"];

impl Bench {
    fn next_to_place(&self) -> Vec<ExecutionId> {
        let mut next = self.state.next_to_place(ExecutionId::default());
        std::iter::from_fn(|| next.pop().map(|execution| execution.id)).collect()
    }

    /// Checks that the queues hold every execution that may start, and none that would be checked
    /// in vain.
    fn check_queues(&self) {
        let next = self.next_to_place();
        let mut first_of = BTreeMap::new();
        for execution in self.state.waiting() {
            let job = self.state.job(&execution.job).unwrap();
            if self.state.kept_back(job, execution).is_none() {
                assert!(next.contains(&execution.id), "{execution:?} may start");
            }
            if next.contains(&execution.id) {
                assert_eq!(
                    self.state.limits().reached(&job.spec, execution.group),
                    None,
                    "{execution:?}"
                );
                let first = *first_of.entry(&execution.job).or_insert(execution.group);
                assert!(job.spec.concurrency == Concurrency::Allow || first == execution.group);
            }
        }
        assert!(next.is_sorted());
    }

    fn step(&mut self, (what, job, variant): (u8, usize, u8)) {
        let job = JOBS[job];
        match what {
            0 | 1 => {
                let rules = [Concurrency::Allow, Concurrency::Queue, Concurrency::Replace];
                let labels = [(1, "x"), (2, "y"), (4, "z")];
                let labels = labels.iter().filter(|(bit, _)| variant & bit > 0);
                let metadata = labels.map(|(_, label)| ((*label).to_owned(), "1".to_owned()));
                let metadata = StringMap::from(metadata.collect::<BTreeMap<String, String>>());
                let concurrency = rules[usize::from(variant / 8) % rules.len()];
                self.put(JobSpec { concurrency, metadata, ..spec(job) });
            }
            2 => {
                let (label, max) = (LABELS[usize::from(variant) % 3], u32::from(variant / 3 % 4));
                let max = max.checked_sub(1);
                self.run(Command::Rule(ClusterRule::Limit { label: label.to_owned(), max }));
            }
            3 => drop(self.run(Command::DeleteJob { name: name(job) })),
            4 | 5 => {
                let open = self.state.open().filter(|execution| execution.node.is_some());
                let open: Vec<ExecutionId> = open.map(|execution| execution.id).collect();
                if let Some(id) = open.get(usize::from(variant) % open.len().max(1)) {
                    self.finish(*id, Outcome::Succeeded);
                }
            }
            6 | 7 => {
                let targets = vec![target("n1")];
                let placement = |execution| Placement {
                    execution,
                    targets: targets.clone(),
                    reason: String::new(),
                    begins: None,
                    link: None,
                };
                let next = self.next_to_place().into_iter().take(usize::from(variant % 4));
                self.run(Command::Place(next.map(placement).collect()));
            }
            _ if self.state.job(&name(job)).is_some() => {
                let plan = Plan::Run(vec![target("n1")]);
                self.claim(job, Trigger::Manual, plan).unwrap();
            }
            _ => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None, cases: 64, ..Default::default()
    })]

    #[test]
    fn whatever_may_start_is_found_without_a_look_at_the_others(
        steps in prop::collection::vec((0..16_u8, 0..JOBS.len(), any::<u8>()), 1..150),
    ) {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
        for step in steps {
            bench.step(step);
            bench.check_queues();
        }
        bench.check_image();
    }
}

fn after(job: usize, parents: impl IntoIterator<Item = usize>) -> Command {
    let parents = parents.into_iter().map(|parent| name(&format!("j{parent}"))).collect();
    let mut spec = JobSpec { schedule: String::new(), ..spec(&format!("j{job}")) };
    spec.set_rules(Rules { parents, ..Rules::default() });
    Command::PutJob { spec: Arc::new(spec), timing: Timing { anchor: secs(0), next: None } }
}

/// Saving a job must not look at all other jobs, or at all paths to it. If it did, this test would
/// not end.
#[test]
fn a_workflow_of_thousands_of_jobs_is_stored_and_deleted() {
    const COUNT: usize = 5_000;
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    for job in 0..COUNT {
        let applied = bench.run(after(job, (job.saturating_sub(3)..job).rev()));
        assert!(matches!(applied, Applied::Put { created: true, .. }), "{applied:?}");
    }
    let circle = bench.run(after(10, [COUNT - 1]));
    assert_eq!(circle, Applied::Rejected(Reject::Circle));
    assert!(matches!(bench.run(after(COUNT - 1, [10])), Applied::Put { created: false, .. }));
    let (command, by) = (Command::DeleteTree { name: name("j0") }, Some(Arc::default()));
    let entry = Stamped { stamp: secs(0), id: None, command, by };
    let (_, changes) = bench.state.apply(LogIndex(bench.log.len() as u64 + 1), &entry);
    let deleted = changes.iter().filter(|change| matches!(change, Change::Did(_))).count();
    assert_eq!((bench.state.job_count(), deleted), (0, COUNT));
}
