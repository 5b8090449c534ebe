//! Tests that the log entries and the orders of a leader fit into a frame.

use super::*;
use crate::codec::FRAME_LEN_MAX;
use crate::codec::encode;
use crate::model::secrets::Secret;
use crate::state::command::ClusterRule;

/// Number of jobs. With all their nodes, their claims need more than a frame.
const JOBS: usize = 300;

/// Returns a cluster of 250 nodes with long names, and jobs for all of them that are due.
fn crowd() -> Bench {
    let names = Vec::from_iter((0..250).map(|number| format!("{number:n>120}")));
    let mut bench = Bench::new(&Vec::from_iter(names.iter().map(|name| (name.as_str(), &[][..]))));
    for number in 0..JOBS {
        let name = JobName::new(&format!("job-{number}")).unwrap();
        let metadata = StringMap::from([("db".to_owned(), String::new())]);
        bench.put_with("@every 1m", |spec| JobSpec { name, metadata, ..spec });
    }
    bench.pass(MINUTE);
    bench
}

#[test]
fn claims_and_placements_for_many_nodes_are_split_into_entries_that_fit_into_a_frame() {
    let mut bench = crowd();
    let limit = |max| Command::Rule(ClusterRule::Limit { label: "db".to_owned(), max });
    bench.apply(limit(Some(0)));
    let entries = Vec::from_iter((0..9).map(|_| bench.claim()));
    assert!(entries.iter().all(|claims| encode(claims).len() < FRAME_LEN_MAX / 2));
    let claims = entries.concat();
    assert_eq!(claims.len(), JOBS);
    assert!(encode(&claims).len() > FRAME_LEN_MAX);
    let parts = in_entries(claims.clone());
    assert!(parts.iter().all(|claims| encode(claims).len() < FRAME_LEN_MAX / 2));
    assert!(parts.concat() == claims);
    bench.apply(limit(None));
    let placements = bench.step().placements;
    assert!(!placements.is_empty() && encode(&placements).len() < FRAME_LEN_MAX / 2);
}

#[test]
fn execution_whose_secrets_do_not_fit_into_an_order_fails() {
    for (len, is_ordered) in [(4 << 20, true), ((4 << 20) + 1, false)] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        let secret = Some(Arc::new(Secret {
            sealed: vec![0; len],
            jobs: Vec::new(),
            set: Wall::EPOCH,
            users: None,
        }));
        bench.apply(Command::Rule(ClusterRule::Secret { name: "key".to_owned(), secret }));
        let executor_config = StringMap::from([("command".into(), "echo ${secret:key}".into())]);
        bench.put_with("@manually", |spec| JobSpec { executor_config, ..spec });
        bench.run();
        let step = bench.step();
        assert_eq!(step.orders.len(), usize::from(is_ordered));
        let reason = step.lost.first().map(|(_, result)| result.reason.as_str());
        assert_eq!(reason, (!is_ordered).then_some("its secrets have more than 4 MiB together"));
    }
}
