//! Tests of whole clusters, with and without faults.

use std::collections::BTreeSet;
use std::time::Duration;

use super::support::{Note, World, id};
use crate::id::{CommandId, LogIndex, NodeId};
use crate::raft::*;
use crate::time::Mono;

fn await_applied(world: &mut World, node: NodeId, index: LogIndex) {
    world.until("it applies", |w| (w.status(node).applied >= Some(index)).then_some(()));
}

#[test]
fn three_servers_elect_and_commit() {
    let (mut world, leader) = World::founded(3, 1);
    let index = world.commit(leader, 1, b"one");
    for follower in world.others(leader) {
        await_applied(&mut world, follower, index);
        assert_eq!(world.machine(follower).0, [&b"one"[..]]);
        assert_eq!(world.status(follower).leader, Some(leader));
    }
    world.assert_no_trouble();
}

#[test]
fn a_commit_travels_with_the_next_write_unless_the_follower_has_clients() {
    for (is_forwarded, expected) in [(false, 200..210), (true, 300..310)] {
        let (mut world, leader) = World::founded(3, 2);
        world.run_for(Duration::from_secs(1));
        let followers = world.others(leader);
        let (node, before) =
            (if is_forwarded { followers[0] } else { leader }, world.counts().appends_sent);
        for seq in 0..100 {
            let id = CommandId { node, seq, ..CommandId::default() };
            world.cluster.submit(world.slot(leader), id, "one".into());
            world.until("the commit", |world| world.fate(id)).unwrap();
        }
        world.run_for(Duration::from_millis(8));
        let sent = world.counts().appends_sent - before;
        assert!(expected.contains(&sent), "{sent} appends");
        for follower in followers {
            assert_eq!(world.machine(follower).0.len(), 100, "the last commit follows soon");
        }
        world.assert_no_trouble();
    }
}

#[test]
fn distant_servers_seldom_split_the_vote() {
    let is_split = |seed: &u64| {
        let (mut world, leader) = World::founded(3, *seed);
        world.delays().latency = 25_000;
        world.run_for(Duration::from_secs(1));
        let term = world.status(leader).term;
        for follower in world.others(leader) {
            world.mute(follower, leader);
            world.mute(leader, follower);
        }
        let next = world.until("another leader", |world| world.leader().filter(|it| *it != leader));
        world.status(next).term.0 > term.0 + 1
    };
    let split = (0..40).filter(is_split).count();
    assert!(split <= 2, "{split} of 40 elections");
}

#[test]
fn a_single_server_leads_and_stays_alive() {
    let (mut world, leader) = World::founded(1, 3);
    world.run_for(Duration::from_secs(5));
    world.commit(leader, 1, b"one");
    assert_eq!(world.status(leader).leader, Some(leader));
    assert_eq!(world.engine(leader).poll_timeout(), None, "nobody has to hear that it lives");
    world.assert_no_trouble();
}

#[test]
fn an_idle_cluster_keeps_its_leader() {
    let (mut world, leader) = World::founded(3, 4);
    let term = world.status(leader).term;
    world.run_for(Duration::from_secs(20));
    assert_eq!(world.status(leader).term, term);
    assert_eq!(world.leader(), Some(leader));
    world.assert_no_trouble();
}

#[test]
fn clocks_rest_while_a_leader_lives_and_wake_its_followers_in_time() {
    let (mut world, leader) = World::founded(3, 4);
    world.run_for(Duration::from_secs(1));
    let followers = world.others(leader);
    for &follower in &followers {
        let wakes = world.engine(follower).poll_timeout().unwrap();
        // The leader was last heard from at most a heartbeat and a tick ago: the rest of the 250 ms
        // lease is left.
        let rests = wakes.saturating_since(Mono::from_micros(world.now()));
        assert!(rests > Duration::from_millis(120), "{follower}: {rests:?}");
    }
    let beats = world.engine(leader).poll_timeout().unwrap();
    assert!(beats.saturating_since(Mono::from_micros(world.now())) <= Duration::from_millis(100));
    world.kill(leader);
    world.run_for(Duration::from_millis(800));
    let next = world.leader();
    assert!(next.is_some_and(|next| followers.contains(&next)), "{next:?}");
    world.assert_no_trouble();
}

#[test]
fn a_killed_leader_is_replaced_within_a_second_and_nothing_is_lost() {
    let (mut world, leader) = World::founded(3, 2);
    for seq in 1..=20 {
        world.commit(leader, seq, &[u8::try_from(seq).unwrap()]);
    }
    world.kill(leader);
    let killed = world.now();
    let next = world.await_leader();
    assert!(world.now() - killed < 1_000_000, "it took {} us", world.now() - killed);
    assert_ne!(next, leader);
    let index = world.commit(next, 30, b"after");
    assert_eq!(world.machine(next).0.len(), 21);
    world.start(leader);
    await_applied(&mut world, leader, index);
    assert_eq!(world.machine(leader), world.machine(next));
    world.assert_no_trouble();
}

#[test]
fn nobody_waits_for_the_silence_of_a_leader_whose_process_has_ended() {
    for (count, seed) in [(3, 21), (3, 22), (4, 23), (5, 24), (5, 25), (7, 26)] {
        let (mut world, leader) = World::founded(count, seed);
        world.commit(leader, 1, b"before");
        let killed = world.now();
        world.kill(leader);
        let next = world.await_leader();
        world.commit(next, 2, b"after");
        let took = world.now() - killed;
        assert!(took < 120_000, "{count} servers, seed {seed}: it took {took} us");
        let term = world.status(next).term;
        world.run_for(Duration::from_secs(1));
        assert_eq!((world.leader(), world.status(next).term), (Some(next), term));
        world.assert_no_trouble();
    }
}

#[test]
fn a_leader_that_a_quorum_hears_survives_the_end_of_sessions() {
    for seed in 31..36 {
        let (mut world, leader) = World::founded(3, seed);
        let term = world.status(leader).term;
        let others: Vec<_> = [1, 2, 3].map(id).into_iter().filter(|node| *node != leader).collect();
        for round in 1..=20 {
            world.disconnect(leader, others[round % 2]);
            world.heal();
            world.run_for(Duration::from_millis(150));
            world.commit(leader, round as u64, b"goes on");
        }
        assert_eq!((world.leader(), world.status(leader).term), (Some(leader), term));
        world.assert_no_trouble();
    }
}

#[test]
fn everything_committed_survives_the_death_of_all_servers() {
    let (mut world, leader) = World::founded(3, 5);
    for seq in 1..=30 {
        world.commit(leader, seq, &[u8::try_from(seq).unwrap()]);
    }
    let before = world.machine(leader);
    for n in 1..=3 {
        world.kill(id(n));
    }
    for n in 1..=3 {
        world.start(id(n));
    }
    let next = world.await_leader();
    world.commit(next, 40, b"after");
    assert_eq!(world.machine(next).0[..30], before.0);
    world.assert_no_trouble();
}

#[test]
fn a_leader_cut_off_knows_it_and_takes_nothing() {
    let (mut world, leader) = World::founded(3, 6);
    let pending = world.propose(leader, 1, b"lost?");
    world.run_for(Duration::from_micros(100));
    world.isolate(leader);
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.status(leader).leader, None);
    assert_eq!(world.status(leader).role, Role::Leader);
    let refused = world.propose(leader, 2, b"refused");
    assert_eq!(world.fate(refused), None);
    world.run_for(Duration::from_millis(1));
    assert_eq!(world.fate(refused), Some(Err(ProposeError::LeaseExpired)));
    world.heal();
    let _fate = world.until("its fate", |w| w.fate(pending));
    let next = world.await_leader();
    let index = world.commit(next, 3, b"after");
    await_applied(&mut world, leader, index);
    assert_eq!(world.machine(leader), world.machine(next));
    world.assert_no_trouble();
}

fn with_small_log(config: &mut EngineConfig) {
    config.log.snapshot_after_bytes = 20_000;
    config.log.keep_bytes = 10_000;
    config.log.keep_entries = 100;
}

#[test]
fn a_follower_that_lags_gets_a_snapshot_and_the_log_stays_bounded() {
    let (mut world, leader) = World::founded_with(3, 7, with_small_log);
    let late = world.others(leader)[0];
    world.isolate(late);
    // Incompressible, and large enough that a snapshot takes several chunks.
    let payload = vec![7; 6_000];
    for seq in 1..=200 {
        world.commit(leader, seq, &payload);
    }
    assert!(world.status(leader).purged > Some(LogIndex(100)));
    assert!(world.status(leader).log_bytes < 1_500_000);
    world.heal();
    let index = world.commit(leader, 500, b"after");
    await_applied(&mut world, late, index);
    assert_eq!(world.machine(late), world.machine(leader));
    assert!(world.counts().snapshots_sent > 0);
    world.kill(late);
    world.start(late);
    let index = world.commit(leader, 501, b"again");
    await_applied(&mut world, late, index);
    assert_eq!(world.machine(late), world.machine(leader));
    world.assert_no_trouble();
}

#[test]
fn a_follower_that_swallows_appends_is_served_again_when_it_answers() {
    let (mut world, leader) = World::founded(3, 8);
    let late = world.others(leader)[0];
    // The session stays open, but no reply arrives: only the timeout of the stream can notice that.
    world.mute(leader, late);
    for seq in 1..=40 {
        world.commit(leader, seq, b"x");
    }
    world.run_for(Duration::from_secs(3));
    world.heal();
    let index = world.status(leader).last.unwrap();
    await_applied(&mut world, late, index);
    assert_eq!(world.machine(late), world.machine(leader));
    world.assert_no_trouble();
}

#[test]
fn leadership_is_handed_over_at_once() {
    let (mut world, leader) = World::founded(3, 9);
    world.commit(leader, 1, b"x");
    let next = world.others(leader)[1];
    world.run_for(Duration::from_secs(1));
    let begun = world.now();
    world.engine(leader).transfer(next).unwrap();
    world.until("the handover", |w| (w.leader() == Some(next)).then_some(()));
    assert!(world.now() - begun < 200_000, "it took {} us", world.now() - begun);
    world.commit(next, 2, b"y");
    world.assert_no_trouble();
}

#[test]
fn a_handover_that_fails_leaves_a_leader_that_takes_proposals() {
    let (mut world, leader) = World::founded(3, 10);
    let next = world.others(leader)[1];
    world.run_for(Duration::from_secs(1));
    for follower in world.others(leader) {
        world.mute(leader, follower);
    }
    world.engine(leader).transfer(next).unwrap();
    world.run_for(Duration::from_millis(100));
    world.heal();
    let refused = world.propose(leader, 1, b"x");
    world.run_for(Duration::from_secs(2));
    assert_eq!(world.fate(refused), Some(Err(ProposeError::NotLeader { leader: Some(next) })));
    let next = world.await_leader();
    world.commit(next, 2, b"y");
    world.assert_no_trouble();
}

#[test]
fn a_leader_whose_disk_hangs_hands_over() {
    let (mut world, leader) = World::founded(3, 11);
    world.run_for(Duration::from_secs(1));
    world.hold_disk(leader, true);
    world.propose(leader, 1, b"x");
    world.until("another leads", |w| w.leader().filter(|now| *now != leader));
    world.assert_no_trouble();
}

#[test]
fn a_leader_whose_disk_is_full_leaves_it_to_its_owner_who_takes_over() {
    let (mut world, leader) = World::founded(3, 11);
    world.run_for(Duration::from_secs(1));
    world.hold_disk(leader, true);
    world.engine(leader).on_disk_full();
    world.propose(leader, 1, b"x");
    world.run_for(Duration::from_secs(10));
    assert_eq!(world.leader(), Some(leader));
    world.engine(leader).on_disk_free();
    world.until("another leads", |w| w.leader().filter(|now| *now != leader));
    world.assert_no_trouble();
}

#[test]
fn a_server_joins_learns_and_votes_and_another_leaves() {
    let (mut world, leader) = World::founded(3, 12);
    world.commit(leader, 1, b"x");
    world.add_server();
    world.engine(leader).add_learner(id(4), Peer::default());
    world.until("it learns", |w| {
        let status = w.status(leader);
        let matched = status.followers.get(&id(4))?.matched;
        (status.learners.contains(&id(4)) && matched == status.last).then_some(())
    });
    let gone = world.others(leader)[0];
    let voters: BTreeSet<_> = (1..=4).map(id).filter(|node| *node != gone).collect();
    world.engine(leader).change_voters(voters.clone());
    let change = Change::Voters(voters.clone());
    world.until("the change", |w| {
        w.notes().contains(&(leader, Note::Change(change.clone(), Ok(())))).then_some(())
    });
    let status = world.status(leader);
    assert_eq!((&*status.voters, status.is_joint), (&voters, false));
    assert!(status.learners.is_empty());
    world.commit(leader, 2, b"y");
    world.assert_no_trouble();
}

#[test]
fn a_leader_appends_no_command_after_its_own_removal() {
    let (mut world, leader) = World::founded(4, 1);
    world.commit(leader, 1, b"x");
    let others = world.others(leader);
    world.engine(leader).change_voters(others.iter().copied().collect());
    let mut last = None;
    for seq in 2..200 {
        last = Some(world.propose(leader, seq, b"y"));
        world.run_for(Duration::from_micros(100));
    }
    let (_, _, end) = world.log(leader).pop().unwrap();
    assert!(matches!(&end, Content::Membership { halves, .. } if halves.len() == 1), "{end:?}");
    assert!(matches!(world.fate(last.unwrap()), Some(Err(ProposeError::NotLeader { .. }))));
}

#[test]
fn a_voter_that_moved_has_its_new_address_everywhere_and_keeps_its_vote() {
    let (mut world, leader) = World::founded(3, 17);
    let moved = world.others(leader)[0];
    world.commit(leader, 1, b"x");
    let peer = Peer { addr: "elsewhere:6868".to_owned(), ..Peer::default() };
    world.engine(leader).readdress(moved, peer.clone());
    for node in (1..=3).map(id) {
        world.until("the address", |w| {
            (w.status(node).members.get(&moved) == Some(&peer)).then_some(())
        });
        assert_eq!(world.status(node).voters.len(), 3);
    }
    world.commit(leader, 2, b"y");
    world.assert_no_trouble();
}

#[test]
fn a_change_of_voters_is_finished_by_the_next_leader() {
    let (mut world, leader) = World::founded(3, 13);
    world.run_for(Duration::from_millis(100));
    world.add_server();
    world.engine(leader).add_learner(id(4), Peer::default());
    world.until("it learns", |w| w.status(leader).learners.contains(&id(4)).then_some(()));
    world.run_for(Duration::from_secs(1));
    world.engine(leader).change_voters((1..=4).map(id).collect());
    let witness = world.others(leader)[0];
    world.until("the joint membership spreads", |w| w.status(witness).is_joint.then_some(()));
    world.kill(leader);
    let next = world.await_leader();
    world.until("it is finished", |w| {
        let status = w.status(next);
        (!status.is_joint && status.is_settled && status.voters.len() == 4).then_some(())
    });
    world.assert_no_trouble();
}

#[test]
fn a_stalled_change_of_voters_is_replaced_unless_both_remove_the_leader() {
    // Positions in a list that begins with the leader.
    let cases: [(&[usize], &[usize], _); 5] = [
        (&[0, 1], &[0, 2], Ok(())),
        (&[0, 1], &[1], Ok(())),
        (&[1, 2], &[0, 2], Ok(())),
        (&[1, 2], &[1, 2], Ok(())),
        (&[1, 2], &[1], Err(ChangeError::InProgress)),
    ];
    for (first, second, expected) in cases {
        let (mut world, leader) = World::founded(3, 13);
        world.commit(leader, 1, b"x");
        let all = [vec![leader], world.others(leader)].concat();
        let voters = |some: &[usize]| BTreeSet::from_iter(some.iter().map(|at| all[*at]));
        // The answers come after the end of the lease, so the second half cannot be appended.
        let slow = world.engine(leader).lease().as_micros() as u64 * 6 / 10;
        let usual = std::mem::replace(&mut world.delays().latency, slow);
        world.engine(leader).change_voters(voters(first));
        world.until("the change stalls", |w| {
            (w.status(leader).is_joint && w.status(leader).is_settled).then_some(())
        });
        world.delays().latency = usual;
        world.run_for(Duration::from_micros(2 * slow));
        assert!(world.status(leader).is_joint);
        world.cluster.notes.retain(|(_, note)| !matches!(note, Note::Change(..)));
        world.engine(leader).change_voters(voters(second));
        world.run_for(Duration::from_secs(2));
        let answer = (leader, Note::Change(Change::Voters(voters(second)), expected));
        assert!(world.notes().contains(&answer), "{first:?}, {second:?}: {:?}", world.notes());
        world.assert_no_trouble();
    }
}

#[test]
fn a_learner_with_the_newest_log_does_not_block_the_election() {
    let (mut world, first) = World::founded(3, 13);
    let voters = world.others(first);
    world.run_for(Duration::from_millis(100));
    world.add_server();
    world.engine(first).add_learner(id(4), Peer::default());
    world.run_for(Duration::from_secs(1));
    (1..=4).for_each(|other| world.mute(first, id(other)));
    world.engine(first).change_voters((1..=4).map(id).collect());
    world.run_for(Duration::from_millis(50));
    assert!(world.status(first).is_joint);
    world.kill(first);
    let leads = |w: &World| voters.iter().position(|it| w.status(*it).role == Role::Leader);
    let second = world.until("another one leads", leads);
    let (second, third) = (voters[second], voters[1 - second]);
    world.kill(third);
    world.run_for(Duration::from_millis(100));
    world.kill(second);
    world.start(first);
    world.start(third);
    world.heal();
    assert_eq!(world.await_leader(), first);
    world.commit(first, 1, b"x");
    world.assert_no_trouble();
}

#[test]
fn a_read_is_answered_by_the_leader_and_refused_by_followers() {
    let (mut world, leader) = World::founded(3, 14);
    let index = world.commit(leader, 1, b"x");
    let follower = world.others(leader)[0];
    world.run_for(Duration::from_secs(1));
    world.read(leader, 1);
    world.read(follower, 2);
    world.run_for(Duration::from_millis(50));
    let read = |w: &World, n| {
        let answer = |note: &Note| {
            if let Note::Read(read, result) = note { (*read == n).then_some(*result) } else { None }
        };
        w.notes().iter().find_map(|(_, note)| answer(note))
    };
    assert!(read(&world, 1).unwrap().unwrap() >= index);
    assert_eq!(read(&world, 2), Some(Err(NotLeader { leader: Some(leader) })));
    world.assert_no_trouble();
}

#[test]
fn a_transfer_that_nobody_takes_is_followed_by_an_election() {
    let (mut world, leader) = World::founded(2, 15);
    let other = world.others(leader)[0];
    world.commit(leader, 1, b"x");
    world.run_for(Duration::from_secs(1));
    world.mute(leader, other);
    world.mute(other, leader);
    let pending = world.propose(leader, 2, b"lost?");
    world.run_for(Duration::from_millis(1));
    world.engine(leader).transfer(other).unwrap();
    world.run_for(Duration::from_millis(700));
    assert_eq!(world.status(leader).leader, None);
    let term = world.status(leader).term;
    world.heal();
    let next = world.until("a new term", |w| w.leader().filter(|it| w.status(*it).term > term));
    world.until("the result of the write", |w| w.fate(pending).map(drop));
    world.commit(next, 3, b"y");
    assert_eq!(world.machine(next).0.first().unwrap(), &b"x"[..]);
    world.assert_no_trouble();
}

#[test]
fn a_reply_to_an_earlier_append_does_not_confirm_a_read() {
    let (mut world, leader) = World::founded(3, 14);
    let (followers, moment) = (world.others(leader), Duration::from_millis(20));
    world.run_for(Duration::from_secs(1));
    world.hold_disk(leader, true);
    world.hold_disk(followers[0], true);
    world.propose(leader, 1, b"x");
    world.run_for(moment);
    followers.iter().for_each(|it| world.mute(leader, *it));
    world.read(leader, 1);
    // The leader commits and sends an empty append. Then the slow follower answers the first one.
    for server in [leader, followers[0]] {
        world.run_for(moment);
        world.hold_disk(server, false);
    }
    world.run_for(moment);
    assert!(!world.notes().iter().any(|(_, note)| matches!(note, Note::Read(1, Ok(_)))));
}

#[test]
fn a_reply_to_an_earlier_append_is_no_fresh_answer() {
    let (mut world, leader) = World::founded(3, 14);
    let (slow, moment) = (world.others(leader)[0], Duration::from_millis(15));
    world.run_for(Duration::from_secs(1));
    world.hold_disk(leader, true);
    world.hold_disk(slow, true);
    world.propose(leader, 1, b"x");
    world.run_for(moment);
    world.mute(leader, slow);
    let since = Mono::from_micros(world.now());
    for server in [leader, slow] {
        world.run_for(moment);
        world.hold_disk(server, false);
    }
    world.run_for(moment * 4);
    assert!(world.engine(leader).status().followers[&slow].acked <= Some(since));
}

#[test]
fn a_rejection_by_the_winner_of_the_last_election_does_not_end_a_pre_vote() {
    // Server 3 has voted for server 1, and never heard that it won.
    let (mut world, _) = World::founded(3, 1);
    world.run_for(Duration::from_secs(1));
    let cast = Vote::new(9, id(1));
    world.edit_disk(id(3), |log| log.vote = Some(crate::codec::encode(&cast)));
    world.start(id(3));
    let now = Mono::from_micros(world.now() + 1_000_000);
    let (engine, mut stands) = (world.engine(id(3)), false);
    engine.run(now);
    while let Some(effect) = engine.poll_effect() {
        stands |= matches!(effect, Effect::Persist { .. });
        if let Effect::Send { peer, message: Message::Vote { rpc, last, .. } } = effect {
            let granted = peer == id(2);
            let vote = Vote { committed: !granted, ..cast };
            engine.on_message(now, peer, Message::VoteReply { rpc, vote, granted, last });
            engine.run(now);
        }
    }
    assert!(stands, "it has the pre-votes of a quorum");
}
