//! Tests of the leader's rules, on a cluster that is plain data.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::transfer::{can_elect, named_voter, successor, successor_for_full_disk};
use super::voter_changes::{RemovalError, Review, VoterChanges};
use super::*;
use crate::id::LogIndex;
use crate::membership::Step;
use crate::raft::{Follower, Peer};

const SECOND: Duration = Duration::from_secs(1);
const REQUEST: (NodeId, u64) = (NodeId(9), 1);

/// Server 1 is the leader.
struct Cluster {
    now: Mono,
    raft: Status,
    peers: BTreeMap<NodeId, PeerStatus<'static>>,
}

impl LeaderView for Cluster {
    fn now(&self) -> Mono {
        self.now
    }

    fn id(&self) -> NodeId {
        NodeId(1)
    }

    fn raft(&self) -> &Status {
        &self.raft
    }

    fn name_of(&self, id: NodeId) -> NodeName {
        name(id.0)
    }

    fn peer(&self, id: NodeId) -> PeerStatus<'_> {
        self.peers.get(&id).copied().unwrap_or_default()
    }

    fn connected_servers(&self) -> Vec<(NodeId, String)> {
        let connected = self.peers.iter().filter(|(_, peer)| peer.is_connected);
        connected.map(|(id, _)| (*id, String::new())).collect()
    }
}

fn name(number: u64) -> NodeName {
    NodeName::new(format!("s{number}")).unwrap()
}

fn healthy(voters: u64) -> (Cluster, VoterChanges) {
    let (now, last) = (Mono::ZERO + 60 * SECOND, Some(LogIndex(7)));
    let ids = || (1..=voters).map(NodeId);
    let raft = Status {
        voters: Arc::new(ids().collect()),
        members: Arc::new(ids().map(|id| (id, Peer::default())).collect()),
        followers: ids().map(|id| (id, Follower { matched: last, acked: Some(now) })).collect(),
        is_settled: true,
        last,
        committed: last,
        ..Status::default()
    };
    let peer = PeerStatus { is_connected: true, is_alive: true, ..PeerStatus::default() };
    let peers = ids().map(|id| (id, peer)).collect();
    (Cluster { now, raft, peers }, VoterChanges::new(now, 3_600 * SECOND))
}

impl Cluster {
    fn server(&mut self, number: u64) -> &mut PeerStatus<'static> {
        self.peers.entry(NodeId(number)).or_default()
    }

    fn set_behind(&mut self, number: u64) {
        self.raft.followers.get_mut(&NodeId(number)).unwrap().matched = Some(LogIndex(3));
    }

    fn drop_voter(&mut self, number: u64) {
        Arc::make_mut(&mut self.raft.voters).remove(&NodeId(number));
        Arc::make_mut(&mut self.raft.members).remove(&NodeId(number));
    }

    /// Reviews two seconds later. The connected servers have just answered.
    fn review(&mut self, changes: &mut VoterChanges) -> Review {
        self.now = self.now + 2 * SECOND;
        for (id, _) in self.connected_servers() {
            self.raft.followers.entry(id).or_default().acked = Some(self.now);
        }
        changes.review(self, SECOND / 4)
    }

    fn steps(&mut self, changes: &mut VoterChanges) -> Vec<Step> {
        (0..4).filter_map(|_| self.review(changes).step).collect()
    }
}

#[test]
fn the_successor_is_healthy_then_not_stopping_then_most_up_to_date() {
    let (mut cluster, _) = healthy(3);
    cluster.set_behind(3);
    assert_eq!(successor(&cluster), Some(NodeId(2)));
    cluster.server(2).is_stopping = true;
    assert_eq!(successor(&cluster), Some(NodeId(3)));
    cluster.server(3).ailment = Some(Ailment::InDoubt);
    assert_eq!(successor(&cluster), Some(NodeId(2)));
    cluster.server(2).is_connected = false;
    assert_eq!(successor(&cluster), None);
}

#[test]
fn a_leader_with_a_full_disk_stays_unless_the_others_can_elect_without_it() {
    let (mut cluster, _) = healthy(3);
    cluster.set_behind(3);
    cluster.server(3).ailment = Some(Ailment::Behind);
    assert_eq!(successor_for_full_disk(&cluster), Some(NodeId(2)));
    cluster.server(3).ailment = Some(Ailment::DiskStalled);
    assert_eq!(successor_for_full_disk(&cluster), None);
}

#[test]
fn an_election_needs_a_quorum_of_working_disks() {
    let (mut cluster, _) = healthy(3);
    cluster.server(3).is_connected = false;
    assert!(can_elect(&cluster));
    cluster.server(1).ailment = Some(Ailment::DiskFull);
    assert!(!can_elect(&cluster));
}

#[test]
fn a_server_that_cannot_store_the_term_is_full_and_not_dead() {
    let (mut cluster, mut changes) = healthy(3);
    (cluster.server(3).disk_full, cluster.server(3).reported) = (true, Some(Ailment::DiskFull));
    cluster.now = cluster.now + 10 * SECOND;
    cluster.server(3).heard_at = Some(cluster.now - SECOND);
    cluster.raft.followers.get_mut(&NodeId(2)).unwrap().acked = Some(cluster.now);
    let Review { silent, ailments, .. } = changes.review(&cluster, SECOND / 4);
    assert_eq!((silent, ailments), (vec![], [(NodeId(3), Ailment::DiskFull)].into()));
    let removal = changes.request_removal(&cluster, REQUEST, "s3", false, cluster.now + SECOND);
    assert_eq!(removal, Err(RemovalError::Alive(name(3))));
    // It hangs, and its session stays open.
    cluster.now = cluster.now + 2 * SECOND;
    cluster.raft.followers.get_mut(&NodeId(2)).unwrap().acked = Some(cluster.now);
    assert_eq!(changes.review(&cluster, SECOND / 4).silent, [NodeId(3)]);
}

#[test]
fn no_vote_is_added_when_a_server_that_cannot_store_the_term_loses_its_session() {
    let (mut cluster, mut changes) = healthy(4);
    Arc::make_mut(&mut cluster.raft.voters).remove(&NodeId(4));
    Arc::make_mut(&mut cluster.raft.learners).insert(NodeId(4));
    cluster.raft.followers.remove(&NodeId(3));
    cluster.server(3).disk_full = true;
    for is_connected in [true, true, true, false] {
        cluster.now = cluster.now + SECOND / 10;
        let now = Some(cluster.now);
        (cluster.server(3).is_connected, cluster.server(3).heard_at) = (is_connected, now);
        cluster.raft.followers.values_mut().for_each(|it| it.acked = now);
        assert_eq!(changes.review(&cluster, SECOND / 4).step, None, "{is_connected}");
    }
    cluster.server(3).disk_full = false;
    cluster.server(3).is_connected = true;
    cluster.raft.followers.entry(NodeId(3)).or_default().matched = cluster.raft.last;
    assert!(matches!(cluster.steps(&mut changes)[..], [Step::Promote { id: NodeId(4), .. }]));
}

#[test]
fn a_removed_server_is_added_again_only_after_a_restart() {
    let (mut cluster, mut changes) = healthy(3);
    cluster.server(3).boot = Some(Boot(1));
    changes.request_removal(&cluster, REQUEST, "s3", true, cluster.now + 60 * SECOND).unwrap();
    assert!(matches!(cluster.steps(&mut changes)[..], [Step::Remove { id: NodeId(3), .. }]));
    cluster.drop_voter(3);
    changes.on_change_done();
    assert_eq!(cluster.steps(&mut changes), []);
    assert_eq!(cluster.review(&mut changes).not_stopped, [NodeId(3)]);
    cluster.server(3).boot = Some(Boot(2));
    assert!(matches!(cluster.steps(&mut changes)[..], [Step::AddLearner { id: NodeId(3), .. }]));
}

#[test]
fn a_voter_is_found_by_name_or_id() {
    let (cluster, _) = healthy(3);
    let found = ["s2", &NodeId(3).to_string(), "s4"].map(|text| named_voter(&cluster, text));
    assert_eq!(found, [Some(NodeId(2)), Some(NodeId(3)), None]);
}

#[test]
fn a_server_leaves_by_one_change_which_is_repeated_only_after_its_result() {
    let (mut cluster, mut changes) = healthy(3);
    changes.request_leave(NodeId(3), Boot(1), cluster.now + 60 * SECOND);
    let remove = [Step::Remove { id: NodeId(3), voters: [1, 2].map(NodeId).into() }];
    assert_eq!(cluster.steps(&mut changes), remove);
    changes.on_change_done();
    assert_eq!(cluster.steps(&mut changes), remove);
    assert_eq!(cluster.review(&mut changes).left, []);
    cluster.drop_voter(3);
    cluster.raft.is_settled = false;
    assert_eq!(cluster.review(&mut changes).left, [], "it is not committed");
    cluster.raft.is_settled = true;
    assert_eq!(cluster.review(&mut changes).left, [NodeId(3)]);
}

#[test]
fn requests_end_with_their_deadline_or_a_restart() {
    let (mut cluster, mut changes) = healthy(5);
    changes.request_leave(NodeId(2), Boot(1), cluster.now + SECOND);
    changes.request_removal(&cluster, REQUEST, "s3", true, cluster.now + SECOND).unwrap();
    changes.request_leave(NodeId(4), Boot(1), cluster.now + 60 * SECOND);
    cluster.server(4).boot = Some(Boot(2));
    assert_eq!(cluster.steps(&mut changes), []);
}

#[test]
fn a_voter_that_the_quorum_needs_can_neither_leave_nor_be_removed() {
    let (mut cluster, mut changes) = healthy(3);
    let (until, needed) = (cluster.now + 60 * SECOND, RemovalError::Needed(name(2), vec![name(3)]));
    cluster.server(3).reported = Some(Ailment::DiskStalled);
    changes.request_leave(NodeId(2), Boot(1), until);
    assert_eq!(cluster.review(&mut changes).refused, [(NodeId(2), needed.clone())]);
    assert_eq!(changes.request_removal(&cluster, REQUEST, "s2", true, until), Err(needed));
    cluster.server(3).reported = None;
    assert_eq!(cluster.steps(&mut changes), [], "a refused request is not carried out later");
}

#[test]
fn the_removal_of_a_dead_server_is_answered_once_it_is_committed() {
    let (mut cluster, mut changes) = healthy(3);
    *cluster.server(3) = PeerStatus::default();
    assert_eq!(cluster.review(&mut changes).silent, [NodeId(3)]);
    let until = cluster.now + 60 * SECOND;
    let remove = |member| changes.request_removal(&cluster, REQUEST, member, false, until);
    let expected = [Err(RemovalError::NotFound), Err(RemovalError::Alive(name(2))), Ok(())];
    assert_eq!(["s4", "s2", "s3"].map(remove), expected);
    assert!(matches!(cluster.steps(&mut changes)[..], [Step::Remove { id: NodeId(3), .. }]));
    cluster.drop_voter(3);
    cluster.raft.is_settled = false;
    assert_eq!(cluster.review(&mut changes).removed, []);
    cluster.raft.is_settled = true;
    assert_eq!(cluster.review(&mut changes).removed, [(REQUEST, NodeId(3))]);
}

#[test]
fn grace_of_a_server_that_gossip_does_not_reach_begins_when_its_session_ends() {
    for dead_since in [None, Some(Mono::ZERO)] {
        let (mut cluster, mut changes) = healthy(3);
        cluster.now = cluster.now + 7_200 * SECOND;
        let disconnected_at = Some(cluster.now);
        *cluster.server(3) = PeerStatus { dead_since, disconnected_at, ..PeerStatus::default() };
        assert_eq!(cluster.steps(&mut changes), []);
        cluster.now = cluster.now + 3_600 * SECOND;
        assert!(matches!(cluster.steps(&mut changes)[..], [Step::Remove { id: NodeId(3), .. }]));
    }
}

#[test]
fn voters_are_unhealthy_when_cut_off_or_behind_for_long() {
    let (mut cluster, mut changes) = healthy(5);
    cluster.server(2).unreached = &[NodeId(3), NodeId(4)];
    cluster.set_behind(5);
    let (cut_off, behind) = ((NodeId(2), Ailment::CutOff), (NodeId(5), Ailment::Behind));
    assert_eq!(cluster.review(&mut changes).ailments, [cut_off].into());
    cluster.now = cluster.now + ailment::HEALTHY_WITHIN;
    assert_eq!(cluster.review(&mut changes).ailments, [cut_off, behind].into());
}

#[test]
fn a_removed_leader_does_not_add_itself_again() {
    let (mut cluster, mut changes) = healthy(3);
    cluster.drop_voter(1);
    assert_eq!(cluster.steps(&mut changes), []);
}
