use std::panic::{AssertUnwindSafe, catch_unwind};

use super::*;
use crate::raft::{Message, Peer, Role};

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Delivers the frames between these servers until none is left, and drops all others.
fn exchange(cluster: &mut ManualCluster, among: &[NodeId]) {
    for _ in 0..100 {
        cluster.settle();
        let waiting = cluster.take_messages();
        if waiting.is_empty() {
            return;
        }
        for envelope in waiting {
            if among.contains(&envelope.from) && among.contains(&envelope.to) {
                cluster.deliver(&envelope);
            }
        }
    }
    panic!("the servers do not stop sending");
}

/// Returns three voters that server 1 leads.
fn founded() -> ManualCluster {
    let mut cluster = ManualCluster::new(3, 3, 1);
    exchange(&mut cluster, &IDS);
    assert_eq!(cluster.status(IDS[0]).role, Role::Leader);
    cluster
}

fn has_command(cluster: &ManualCluster, id: NodeId) -> bool {
    cluster.log(id).iter().any(|(.., content)| matches!(content, Content::Command(_)))
}

#[test]
fn only_the_server_whose_clock_advances_campaigns() {
    let (mut cluster, [a, b, c]) = (founded(), IDS);
    assert!(!cluster.time_out(a), "a leader has no election timer");
    cluster.take_messages();
    assert!(cluster.time_out(c));
    exchange(&mut cluster, &[b, c]);
    assert_eq!(IDS.map(|id| cluster.status(id).term), [Term(1); 3], "the lease of b still holds");

    cluster.expire_lease(b);
    assert!(cluster.time_out(c));
    exchange(&mut cluster, &[b, c]);
    let roles = IDS.map(|id| (cluster.status(id).role, cluster.status(id).term.0));
    assert_eq!(roles, [(Role::Leader, 1), (Role::Follower, 2), (Role::Leader, 2)]);
    assert_eq!(cluster.vote(b).unwrap().leader_id.voted_for, c);
}

#[test]
fn a_frame_can_be_dropped_or_repeated_within_its_session() {
    let (mut cluster, [a, b, c]) = (founded(), IDS);
    let before = cluster.status(a).committed;
    cluster.propose(a, 1, b"x");
    cluster.settle();
    let has_entries = |it: &Envelope| {
        let Frame::Raft(Message::Append { entries, .. }) = &it.frame else { return false };
        !entries.is_empty()
    };
    let waiting = cluster.take_messages();
    let append = waiting.iter().find(|it| it.to == b && has_entries(it)).unwrap();
    assert_eq!(cluster.status(a).committed, before);
    assert!(cluster.deliver(append) && cluster.deliver(append));
    exchange(&mut cluster, &[a, b]);
    assert!(cluster.status(a).committed > before);
    assert_eq!([b, c].map(|id| has_command(&cluster, id)), [true, false]);
    cluster.kill(b);
    cluster.start(b);
    assert!(!cluster.deliver(append));
}

#[test]
fn a_server_with_a_cut_log_does_not_campaign() {
    let (mut cluster, [a, b, _]) = (founded(), IDS);
    cluster.propose(a, 1, b"x");
    exchange(&mut cluster, &IDS);
    assert!(has_command(&cluster, b));
    cluster.cut_log(b, 1);
    cluster.start(b);
    assert!(!has_command(&cluster, b) && cluster.status(b).doubt.is_some());
    assert!(!cluster.time_out(b));
    cluster.run_for(Duration::from_secs(2));
    assert!(has_command(&cluster, b) && cluster.status(b).doubt.is_none());
}

#[test]
fn a_server_without_its_disk_rejoins_under_a_new_id() {
    let (mut cluster, [a, b, c]) = (founded(), IDS);
    let new = cluster.lose_disk(c);
    assert_eq!((cluster.ids(), cluster.log(new)), (vec![a, b, new], Vec::new()));
    cluster.engine(a).add_learner(new, Peer::default());
    exchange(&mut cluster, &[a, b, new]);
    cluster.engine(a).change_voters([a, b, new].into());
    exchange(&mut cluster, &[a, b, new]);
    assert_eq!(*cluster.status(new).voters, [a, b, new].into());
}

#[test]
fn the_checks_notice_an_entry_that_an_older_copy_of_a_disk_has_lost() {
    let (mut cluster, [a, b, c]) = (founded(), IDS);
    let copy = cluster.copy_disk(b);
    cluster.propose(a, 1, b"x");
    exchange(&mut cluster, &[a, b]);
    cluster.kill(a);
    cluster.restore_disk(&copy);
    cluster.start(b);
    assert!(!has_command(&cluster, b));
    let panic = catch_unwind(AssertUnwindSafe(|| {
        cluster.expire_lease(b);
        cluster.time_out(c);
        exchange(&mut cluster, &[b, c]);
    }));
    let reason = panic.unwrap_err().downcast::<String>().unwrap();
    assert!(reason.starts_with("leader completeness"), "{reason}");
}
