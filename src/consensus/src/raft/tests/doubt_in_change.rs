//! Tries each moment of each change of voters among four servers, with each set of them in doubt.
//! The rule for servers in doubt is the real one, and the election is a model.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{LogIndex, NodeId, Term};
use crate::raft::doubt_rules::outlook;
use crate::raft::peer_log_state::{PeerLogState, Reach, Trust, Voters};

type Halves = Vec<BTreeSet<NodeId>>;
type Servers = BTreeMap<NodeId, PeerLogState>;

fn set(bits: u64) -> BTreeSet<NodeId> {
    (0..4).filter(|at| (bits >> at) & 1 == 1).map(NodeId).collect()
}

fn has_quorum(halves: &Halves, counts: impl Fn(NodeId) -> bool) -> bool {
    halves.iter().all(|half| 2 * half.iter().filter(|id| counts(**id)).count() > half.len())
}

fn grants(servers: &Servers, voter: NodeId, reach: Reach) -> bool {
    let mut peers = servers.clone();
    let own = peers.remove(&voter).unwrap();
    let allows = || outlook(voter, &own, &peers).is_ok_and(|least| least <= reach);
    own.reach <= reach && (own.trust == Trust::Sure || allows())
}

fn gets_leader(mut servers: Servers, log: &[Halves; 3]) -> bool {
    while let Some((&id, _)) = servers
        .iter()
        .find(|(id, it)| it.trust == Trust::InDoubt && grants(&servers, **id, it.reach))
    {
        servers.get_mut(&id).unwrap().trust = Trust::Sure;
    }
    servers.iter().filter(|(_, it)| it.trust == Trust::Sure).any(|(id, it)| {
        let Voters { index, halves, .. } = it.membership.as_ref().unwrap();
        // A voter campaigns until its removal is committed.
        let mut known = log[..=index.0 as usize].iter().flatten();
        known.any(|half| half.contains(id))
            && has_quorum(halves, |voter| grants(&servers, voter, it.reach))
    })
}

#[test]
fn servers_that_all_answer_get_a_leader() {
    for (old, new) in [1, 3, 7, 15].into_iter().flat_map(|old| (1..16).map(move |new| (old, new))) {
        let log = [vec![set(old)], vec![set(old), set(new)], vec![set(new)]];
        for (ends, cut) in (0..81).flat_map(|ends| (0..16).map(move |cut| (ends, set(cut)))) {
            let end = |id: NodeId| ends / [1, 3, 9, 27][id.0 as usize] % 3;
            // The last entry exists only if a quorum has had the joint one.
            let is_committed = has_quorum(&log[1], |id| end(id) >= 1 || cut.contains(&id));
            if !is_committed && set(old | new).into_iter().any(|id| end(id) == 2) {
                continue;
            }
            let server = |id| {
                let (term, index) = (Term(1), LogIndex(end(id)));
                let membership =
                    Some(Voters { term, index, halves: log[index.0 as usize].clone() });
                let trust = if cut.contains(&id) { Trust::InDoubt } else { Trust::Sure };
                (id, PeerLogState { trust, membership, reach: Reach::Upto(term, index) })
            };
            let servers: Servers = set(old | new).into_iter().map(server).collect();
            assert!(gets_leader(servers.clone(), &log), "{servers:?}");
        }
    }
}
