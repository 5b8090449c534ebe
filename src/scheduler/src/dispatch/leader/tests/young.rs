//! Tests of a leader whose node has just started.

use super::*;
use crate::id::Boot;
use crate::model::nodes::{NodeChange, NodeNews, NodeProfile};
use crate::model::options::{CatchUp, Misfire, Rules};
use crate::model::restrictions::Restrictions;
use crate::state::command::Role;

const SECOND: Duration = Duration::from_secs(1);

/// Returns a leader that has just started in a cluster of `n1` and `n2`, and the view of `n2`,
/// which has not found it yet.
fn restarted() -> (Bench, NodeView) {
    let mut bench = Bench::new(&[("n1", &[]), ("n2", &[])]);
    for NodeView { id, name, .. } in bench.nodes.clone() {
        let described = vec![Arc::new(NodeProfile::new(name.clone(), id))];
        bench.apply(Command::Nodes(Box::new(changed!(NodeNews::default(), described = described))));
        bench.apply(Command::Admit { name, id, boot: Boot(1), role: Role::Agent });
    }
    bench.leader = Leader::new(Term(4), bench.now, bench.now.mono, Patience::default(), 7);
    let absent = bench.nodes.pop().unwrap();
    (bench, absent)
}

/// Returns the second in which the first run is claimed, and the number of its nodes.
fn first_run(bench: &mut Bench, mut each_second: impl FnMut(&mut Bench, u64)) -> (u64, usize) {
    let run = (1..20).find_map(|second| {
        bench.pass(SECOND);
        each_second(bench, second);
        let mut claims = [bench.claim(), bench.claim()].into_iter().flatten();
        claims.find_map(|claim| {
            let Plan::Run(targets) = claim.plan else { return None };
            Some((second, targets.len()))
        })
    });
    run.unwrap()
}

#[test]
fn run_for_all_nodes_waits_until_they_have_found_the_leader() {
    let (mut bench, absent) = restarted();
    bench.put("@every 2s", &[]);
    let connects = |bench: &mut Bench, at| bench.nodes.extend((at == 5).then(|| absent.clone()));
    assert_eq!(first_run(&mut bench, connects), (5, 2));
}

#[test]
fn node_that_stays_away_is_awaited_for_eight_seconds() {
    let (mut bench, _) = restarted();
    bench.put("@every 2s", &[]);
    assert_eq!(first_run(&mut bench, |_, _| {}), (8, 1));
}

#[test]
fn forgotten_node_is_not_awaited() {
    let (mut bench, absent) = restarted();
    bench.apply(Command::Node(absent.name, NodeChange::Forget));
    bench.put("@every 2s", &[]);
    assert_eq!(first_run(&mut bench, |_, _| {}), (2, 1));
}

#[test]
fn run_that_has_enough_nodes_does_not_wait() {
    let (mut bench, _) = restarted();
    bench.put("@every 2s", &[("role", "dkron:1")]);
    assert_eq!(first_run(&mut bench, |_, _| {}), (2, 1));
}

#[test]
fn run_is_not_missed_for_the_wait() {
    let (mut bench, _) = restarted();
    bench.put_with("41 * * * * *", |mut spec| {
        let misfire = Misfire { policy: Some(CatchUp::None), ..Misfire::default() };
        spec.set_rules(Rules { misfire, ..Rules::default() });
        spec
    });
    assert_eq!(first_run(&mut bench, |_, _| {}), (6, 1));
}

#[test]
fn node_that_refuses_a_run_is_not_enough_for_it() {
    let (mut bench, absent) = restarted();
    let only_http = Arc::new(changed!(Restrictions::default(), executors = vec!["http".into()]));
    bench.nodes[0].audience = bench.nodes[0].audience.clone().restricted(Some(&only_http));
    bench.put("@every 2s", &[("role", "dkron:1")]);
    let connects = |bench: &mut Bench, at| bench.nodes.extend((at == 5).then(|| absent.clone()));
    assert_eq!(first_run(&mut bench, connects), (5, 1));
}
