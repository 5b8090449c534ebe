//! Tests that drive what a node knows of its peers alone, and the nodes that other tests need.

use rand::SeedableRng;

use super::message::{Envelope, Watch};
use super::*;
use crate::codec::record::Recovered;
use crate::codec::{decode, encode};
use crate::id::{Incarnation, Term};
use crate::node::config::NodeRole;
use crate::node::tests::config;

const NOW: Mono = Mono::from_micros(1_000_000);

/// Returns the peers of an agent or a server that has not met anybody.
pub(in crate::node) fn alone(role: NodeRole) -> Peers {
    let config = Arc::new(NodeConfig { role, ..config(1) });
    let (storage, _) = Storage::recover(&Recovered::default()).unwrap();
    let mut rng = StdRng::seed_from_u64(1);
    Peers::new(config, &storage, &Replica::default(), true, &mut rng, NOW)
}

/// Connects the server `name`, which sends its Hello and then `messages`. Returns its id.
pub(in crate::node) fn meet(
    peers: &mut Peers,
    session: u64,
    name: &str,
    messages: &[Message],
) -> NodeId {
    let name = NodeName::new(name).unwrap();
    let hello = Hello {
        id: NodeId::derive(&name, Incarnation(1)),
        nonce: 7,
        peer_addr: format!("{name}:6868"),
        gossip_addr: format!("{name}:8946"),
        name,
        server: true,
        ..peers.me().clone()
    };
    let id = hello.id;
    let remote = Remote { addr: "10.0.0.2:40000".parse().unwrap(), identity: None };
    peers.on_connected(NOW, SessionId(session), None, remote);
    let hello = [Message::Hello(Box::new(hello))];
    let messages = hello.into_iter().chain(messages.iter().cloned()).collect();
    let payload = encode(&Envelope { wall: Wall::EPOCH, messages, stamp: None, flow: None });
    peers.on_frame(NOW, SessionId(session), &payload, &Replica::default());
    id
}

/// Has the peer lead in this term, as an agent learns it.
pub(in crate::node) fn lead(peers: &mut Peers, leader: NodeId, term: u64) {
    peers.on_leads(NOW, leader, Term(term), Some(leader), None, &Replica::default());
}

/// Returns short names of all effects.
pub(in crate::node) fn effects(peers: &mut Peers) -> Vec<String> {
    let name = |effect| {
        if let PeersEffect::Output(Output::Event(event)) = effect {
            event.to_string()
        } else if let PeersEffect::Received { message, .. } = effect {
            format!("said {message:?}")
        } else {
            let text = format!("{effect:?}");
            text.split('(').next().unwrap_or_default().to_lowercase()
        }
    };
    std::iter::from_fn(|| peers.poll_effect()).map(name).collect()
}

#[test]
fn a_peer_is_up_before_it_is_heard() {
    let mut peers = alone(NodeRole::Agent);
    let s1 = meet(&mut peers, 1, "s1", &[Message::Leave, Message::Removed]);
    let all = ["member s1 at s1:6868 is up", "up", "clock", "said Leave", "clock", "said Removed"];
    assert_eq!(effects(&mut peers), all);
    assert!(peers.is_linked(s1));
    peers.on_disconnected(NOW, SessionId(1));
    assert_eq!(effects(&mut peers), ["member s1 does not answer", "down"]);
    assert_eq!(peers.name_of(s1).as_str(), "s1", "it is remembered");
}

#[test]
fn an_agent_that_loses_its_leader_knows_of_none() {
    let mut peers = alone(NodeRole::Agent);
    let s1 = meet(&mut peers, 1, "s1", &[]);
    effects(&mut peers);
    lead(&mut peers, s1, 3);
    assert_eq!(effects(&mut peers), ["s1 is the leader (term 3)", "leader", "report"]);
    assert_eq!((peers.leader(), peers.leader_term()), (Some(s1), Term(3)));
    peers.on_disconnected(NOW, SessionId(1));
    let lost = ["member s1 does not answer", "down", "leader"];
    assert_eq!(effects(&mut peers), lost);
    assert_eq!(peers.missing(&Replica::default()), "waiting for a server to answer");
}

#[test]
fn a_node_that_never_met_a_server_dials_its_listed_address_beside_that_of_a_copy() {
    let mut peers = alone(NodeRole::Agent);
    let (id, gossip) = (NodeId(7), SocketAddr::from(([10, 0, 0, 8], 8_946)));
    let mut settings = roster_config(&peers.config, peers.me());
    settings.me = Gossiper { id, gossip, server: true, ..settings.me };
    settings.join = vec!["n1".to_owned()];
    let mut copy = Roster::new(settings, 1, NOW);
    copy.on_timeout(NOW);
    copy.on_resolved(NOW, "n1", Ok(vec![peers.config.gossip_addr]));
    while let Some(effect) = copy.poll_effect() {
        if let RosterEffect::Datagram { bytes, .. } = effect {
            peers.on_datagram(NOW, gossip, &bytes);
        }
    }
    assert_eq!(Vec::from_iter(peers.targets().into_values()), ["10.0.0.8:6868"]);

    peers.named_servers = vec![(id, "10.0.0.2:6868".to_owned())];
    assert_eq!(Vec::from_iter(peers.targets().into_values()), ["10.0.0.8:6868", "10.0.0.2:6868"]);
}

#[test]
fn a_follower_passes_on_each_new_list_of_the_servers_once() {
    let mut peers = alone(NodeRole::Server { bootstrap_expect: 3 });
    let s1 = meet(&mut peers, 1, "s1", &[]);
    peers.learn_leader(Term(3), Some(s1));
    let mut passes_on = |addr: &str| {
        let watch = Watch { servers: vec![(s1, addr.to_owned())], ..Watch::default() };
        peers.on_leads(NOW, s1, Term(3), Some(s1), Some(watch), &Replica::default());
        peers.flush(Now { mono: NOW, wall: Wall::EPOCH }).into_iter().any(|output| {
            let Output::Send { payload, .. } = output else { return false };
            let sent = decode::<Envelope>("envelope", &payload).unwrap().messages;
            sent.iter().any(|it| matches!(it, Message::Leads { watch: Some(_), .. }))
        })
    };
    assert!(passes_on("s1:6868"));
    assert!(!passes_on("s1:6868"));
    assert!(passes_on("s1:7000"));
}

#[test]
fn a_server_that_has_left_believes_other_servers_about_the_leader() {
    let role = NodeRole::Server { bootstrap_expect: 3 };
    let mut peers = alone(role);
    let s1 = meet(&mut peers, 1, "s1", &[]);
    lead(&mut peers, s1, 3);
    assert_eq!(peers.leader(), None, "its own Raft knows of no leader");
    peers.leave();
    lead(&mut peers, s1, 3);
    assert_eq!(peers.leader(), Some(s1));
}

#[test]
fn the_full_disk_of_a_node_counts_until_it_has_left_or_is_gone() {
    for (left, is_gone) in [(false, false), (true, false), (false, true)] {
        let mut peers = alone(NodeRole::Agent);
        let id = meet(&mut peers, 1, "s1", &[]);
        let hello = Hello { left, disk_full: true, ..peers.hello_of(id).unwrap().clone() };
        let messages = vec![Message::Hello(Box::new(hello))];
        let payload = encode(&Envelope { wall: Wall::EPOCH, messages, stamp: None, flow: None });
        peers.on_frame(NOW, SessionId(1), &payload, &Replica::default());
        if is_gone {
            peers.on_disconnected(NOW, SessionId(1));
        }
        effects(&mut peers);
        let members = peers.members(NOW, &crate::state::State::default());
        assert_eq!(members.iter().any(|it| it.disk_full), !left && !is_gone);
    }
}

#[test]
fn a_server_that_has_left_founds_no_cluster() {
    for has_left in [false, true] {
        let mut peers = alone(NodeRole::Server { bootstrap_expect: 1 });
        if has_left {
            peers.leave();
        }
        for seconds in 0..10 {
            peers.run(NOW + Duration::from_secs(seconds), &Replica::default());
        }
        let mut effects = std::iter::from_fn(|| peers.poll_effect());
        let founds = effects.any(|it| matches!(it, PeersEffect::Pledge(_) | PeersEffect::Found(_)));
        assert_eq!(founds, !has_left);
    }
}
