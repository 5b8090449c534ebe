//! Tests of due and waiting runs after the cluster's clock was set.

use rand::RngExt;

use super::*;
use crate::model::options::Rules;

/// A schedule that is due every 10 seconds.
const TENTHS: &str = "*/10 * * * * *";

const ROLE: (&str, &str) = ("role", "db");

impl Bench {
    /// Sets the cluster's clock to this second. The monotonic clock does not change.
    fn set_clock(&mut self, to: i64) {
        let to = Wall::from_secs(to);
        self.apply(Command::SetClock { to });
        self.now.wall = to;
    }

    /// Takes steps until there is nothing left to claim at this time. Returns the claims that were
    /// accepted.
    fn claim_all(&mut self) -> Vec<Claim> {
        let mut all = Vec::new();
        for _ in 0..100 {
            let claims = self.step().claims;
            if claims.is_empty() {
                return all;
            }
            let applied = self.apply(Command::Claim(claims.clone()));
            self.leader.on_claimed();
            let Applied::Claimed(rows) = applied else { panic!("{applied:?}") };
            all.extend(
                claims
                    .into_iter()
                    .zip(rows)
                    .filter(|(_, execution)| execution.is_ok())
                    .map(|it| it.0),
            );
        }
        panic!("there is always more to claim: {:?}", self.job());
    }

    fn late(&self) -> Vec<(i64, i64, u64)> {
        let spans = self.job().late.spans.iter();
        spans.map(|span| (span.first.as_secs(), span.last.as_secs(), span.count)).collect()
    }
}

#[test]
fn what_waits_and_lies_ahead_after_a_step_back_runs_when_its_time_comes() {
    let mut bench = Bench::new(&[("n1", &[])]);
    bench.put(TENTHS, &[ROLE]);
    bench.pass(Duration::from_secs(25));
    assert_eq!(summaries(&bench.claim_all()), [("wait", 2, 1_020)]);
    bench.set_clock(1_005);
    assert_eq!((bench.late(), bench.claim_all()), (vec![], vec![]));
    bench.nodes[0].tags = BTreeMap::from([(ROLE.0.into(), ROLE.1.into())]);
    for due in [1_010, 1_020, 1_030] {
        assert_eq!(bench.claim_all(), []);
        bench.pass(Duration::from_secs(10));
        assert_eq!(summaries(&bench.claim_all()), [("run", 1, due)]);
    }
}

#[test]
fn clock_set_back_splits_a_late_range() {
    let mut bench = Bench::new(&[("n1", &[])]);
    bench.put(TENTHS, &[]);
    bench.pass(Duration::from_secs(55));
    assert_eq!(
        summaries(&bench.claim_all()),
        [("wait", 4, 1_040), ("run", 1, 1_050), ("run", 1, 1_010)]
    );
    bench.set_clock(1_035);
    // 1,010 still runs, and 1,030 is the newest that is due now.
    assert_eq!(summaries(&bench.claim_all()), [("wait", 1, 1_020), ("run", 1, 1_030)]);
    bench.finish(1_010);
    assert_eq!(summaries(&bench.claim_all()), [("run", 1, 1_020)]);
    bench.pass(Duration::from_secs(30));
    // 1,050 has already run.
    assert_eq!(summaries(&bench.claim_all()), [("wait", 1, 1_040), ("run", 1, 1_060)]);
    bench.finish(1_020);
    assert_eq!(summaries(&bench.claim_all()), [("run", 1, 1_040)]);
}

/// Saves a job that waits 30 seconds for a node.
fn put_impatient(bench: &mut Bench, schedule: &str) {
    bench.put_with(schedule, |spec| {
        let tags = StringMap::from([(ROLE.0.to_owned(), ROLE.1.to_owned())]);
        let mut spec = JobSpec { tags, ..spec };
        let node_wait = Some(Duration::from_secs(30));
        spec.set_rules(Rules { node_wait, ..Rules::default() });
        spec
    });
}

#[test]
fn an_interval_waits_as_long_as_before_the_step() {
    let mut bench = Bench::new(&[("n1", &[])]);
    put_impatient(&mut bench, "@every 10s");
    bench.pass(Duration::from_secs(25));
    bench.claim_all();
    bench.set_clock(25);
    assert_eq!(bench.late(), [(10, 20, 2)]);
    assert_eq!(bench.claim_all(), []);
    bench.pass(Duration::from_secs(16));
    let missed = bench.claim_all();
    assert_eq!(summaries(&missed), [("wait", 2, 40), ("miss", 1, 10)]);
}

#[test]
fn patience_with_a_missing_node_does_not_grow_when_the_clock_is_put_back() {
    let mut bench = Bench::new(&[("n1", &[])]);
    put_impatient(&mut bench, TENTHS);
    bench.set_clock(505);
    bench.pass(Duration::from_secs(6));
    assert_eq!(summaries(&bench.claim_all()), [("wait", 1, 510)]);
    bench.pass(Duration::from_secs(30));
    assert_eq!(summaries(&bench.claim_all())[1], ("miss", 1, 510));
}

#[test]
fn however_the_clock_is_set_no_instant_runs_twice_and_none_is_forgotten() {
    for seed in 0..300 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut bench = Bench::new(&[("n1", &[])]);
        let concurrency = if seed % 3 == 0 { Concurrency::Forbid } else { Concurrency::Allow };
        bench.put_as(TENTHS, &[ROLE], concurrency);
        let (mut ran, mut decided) = (BTreeSet::new(), BTreeSet::new());
        for round in 0..60 {
            let is_last = round == 59;
            match rng.random_range(0..8) {
                0 if !is_last => {
                    let to = bench.now.wall.as_secs() + rng.random_range(-300..300);
                    bench.set_clock(to.max(1_001));
                }
                1 | 2 => {
                    let has_role = rng.random_bool(0.7);
                    let tag = (ROLE.0.into(), ROLE.1.into());
                    bench.nodes[0].tags = has_role.then_some(tag).into_iter().collect();
                }
                3 | 4 => {
                    let open = bench.state.open().next().map(|execution| execution.due.as_secs());
                    open.into_iter().for_each(|due| bench.finish(due));
                }
                _ => bench.pass(Duration::from_secs(rng.random_range(1..60))),
            }
            for claim in bench.claim_all() {
                let span = claim.span();
                let instants = (span.first.as_secs()..=span.last.as_secs()).step_by(10);
                assert_eq!(instants.clone().count() as u64, span.count, "{seed}: {claim:?}");
                match claim.plan {
                    Plan::Run(_) | Plan::Force(_) | Plan::With { .. } | Plan::Asked(_) => {
                        assert!(ran.insert(claim.due), "{seed}: {claim:?} again")
                    }
                    Plan::Wait { .. } => continue,
                    Plan::Skip(_) | Plan::SkipAll { .. } | Plan::Miss(_) | Plan::MissAll { .. } => {
                    }
                }
                decided.extend(instants);
            }
        }
        for (first, last, _) in bench.late() {
            decided.extend((first..=last).step_by(10));
        }
        let now = bench.now.wall.as_secs();
        let forgotten = (1_010..=now).step_by(10).find(|due| !decided.contains(due));
        assert_eq!(forgotten, None, "{seed}: it is {now}, {:?}", bench.job());
    }
}
