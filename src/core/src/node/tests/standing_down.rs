//! Tests of what makes a server stand down for a successor, and of what must not.

use super::succession::{NEW, OldCluster, connect, exchange, proof};
use super::*;
use crate::id::ClusterId;
use crate::node::io::Identity;
use crate::node::rescue::refound;

const SOUGHT: &str = "10.0.0.2:8946";

/// Returns a server that has come back with `SOUGHT` in its `retry-join`, and its successor.
fn both() -> (Bench, Bench) {
    let old = OldCluster::start();
    let (new, mut old) = (old.recovered(), old.server);
    old.restart_as(NodeConfig { join: vec![SOUGHT.to_owned()], ..config(7) }, None);
    old.lead();
    let result = Ok(vec![SOUGHT.parse().unwrap()]);
    old.input(Input::Resolved { name: SOUGHT.to_owned(), result });
    old.sent.clear();
    (old, new)
}

/// Lets `new` answer the gossip of `old` from `addr`, and the calls of `old` with `identity`.
fn answer(old: &mut Bench, new: &mut Bench, addr: &str, identity: Option<Identity>) {
    let (own, from) = (old.node.config.gossip_addr, addr.parse().unwrap());
    new.datagrams.clear();
    let payload = old.datagrams.pop().expect("it looks for its cluster");
    new.input(Input::Datagram { from: own, payload });
    for payload in std::mem::take(&mut new.datagrams) {
        old.input(Input::Datagram { from, payload });
    }
    let Some((dial, remote)) = old.dials.pop() else { return };
    let (session, remote) = (SessionId(9), remote.parse().unwrap());
    old.input(Input::Connected { session, dial: Some(dial), remote, identity });
    new.input(Input::Connected { session, dial: None, remote: own, identity: None });
    exchange([old, new]);
}

fn starts_a_run(server: &mut Bench) -> bool {
    server.launched.clear();
    server.ask(Request::Write(Write::RunJob(name("job"))));
    server.pass(Duration::from_secs(1));
    !server.launched.is_empty()
}

#[test]
fn server_stands_down_for_its_successor_until_it_is_recovered_itself() {
    let (mut old, mut new) = both();
    assert!(starts_a_run(&mut old));
    let identity = Some(proof(&new));
    answer(&mut old, &mut new, SOUGHT, identity);
    assert!(!starts_a_run(&mut old));

    old.restart();
    (0..200).for_each(|_| old.pass(Duration::from_millis(50)));
    assert!(!starts_a_run(&mut old) && old.node.peers.leader().is_none());
    assert_eq!(old.node.state().unwrap().job_count(), 1);
    let advice = old.node.peers.division(&old.node.replica).unwrap().remedy;
    assert!(advice.contains(&format!("--cluster {NEW}")), "{advice}");

    let (log, mut kept) = (old.disk.recover().unwrap(), Bench::boot(config(1)));
    kept.disk.write(&refound(&log, old.node.id(), None, ClusterId(5)).unwrap(), None).unwrap();
    kept.disk.finish();
    kept.now = old.now;
    kept.restart_as(config(20), None);
    kept.lead();
    (0..200).for_each(|_| kept.pass(Duration::from_millis(50)));
    assert!(starts_a_run(&mut kept));
}

#[test]
fn copy_at_an_address_where_the_server_does_not_look_stops_nothing() {
    let (mut old, mut copy) = both();
    let identity = Some(proof(&copy));
    answer(&mut old, &mut copy, "10.0.0.3:8946", identity);
    assert!(starts_a_run(&mut old));
}

#[test]
fn stranger_who_connects_stops_nothing_even_from_the_right_address() {
    let (mut old, mut stranger) = both();
    let session = SessionId(8);
    let (identity, remote) = (Some(proof(&stranger)), old.node.config.peer_addr);
    old.input(Input::Connected { session, dial: None, remote, identity });
    stranger.input(Input::Connected { session, dial: None, remote, identity: None });
    exchange([&mut old, &mut stranger]);
    connect(9, [&mut old, &mut stranger], [None, None]);
    assert!(starts_a_run(&mut old));
}

#[test]
fn stranger_with_the_certificate_of_an_agent_or_of_another_name_stops_nothing() {
    for (is_server, name) in [(false, "n1"), (true, "n2")] {
        let (mut old, mut stranger) = both();
        let identity = Identity { is_server, name: NodeName::new(name).unwrap(), ..proof(&old) };
        answer(&mut old, &mut stranger, SOUGHT, Some(identity));
        assert!(old.events.iter().any(|it| it.to_string().contains("its certificate belongs to")));
        assert!(starts_a_run(&mut old));
    }
}

#[test]
fn successor_of_another_cluster_stops_nothing() {
    let (mut old, mut other) = both();
    other.node.peers.update_me(|me| me.predecessors = vec![ClusterId(5)]);
    answer(&mut old, &mut other, SOUGHT, None);
    assert!(old.events.iter().any(|it| it.to_string().contains("it belongs to cluster")));
    assert!(starts_a_run(&mut old));
}

#[test]
fn member_without_a_vote_stops_nothing() {
    let OldCluster { mut server, mut agent } = OldCluster::start();
    agent.node.peers.update_me(|me| me.successor = Some(NEW));
    exchange([&mut server, &mut agent]);
    assert_eq!(server.node.peers.get(agent.node.id()).unwrap().hello.successor, Some(NEW));
    assert!(starts_a_run(&mut server));
}
