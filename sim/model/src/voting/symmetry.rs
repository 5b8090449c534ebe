//! The hash of a state, which is the same for states that differ only in the servers' numbers.
//!
//! Stateright tells states apart by their hashes alone, and continues with the first state that has
//! a hash. So a trace consists of real steps. Its own support for symmetry needs a depth-first
//! search, whose counterexamples are long.

use std::hash::{Hash, Hasher};

use super::log::{Entry, Id, LOG_LEN_MAX, Log, Membership, SERVERS_MAX, Set};
use super::state::{Budget, Earlier, Role, Server, State};

/// A new number for each server.
#[derive(Clone, Copy)]
struct Renaming {
    ids: [Id; SERVERS_MAX],
    sets: [Set; 1 << SERVERS_MAX],
}

impl Renaming {
    /// Gives the server `order[n]` the number `n`.
    fn new(order: [Id; SERVERS_MAX]) -> Self {
        let (mut ids, mut sets) = ([0; SERVERS_MAX], [Set(0); 1 << SERVERS_MAX]);
        (0..).zip(order).for_each(|(new, old)| ids[old as usize] = new);
        for set in 1..sets.len() {
            sets[set] = sets[set & (set - 1)].with(ids[set.trailing_zeros() as usize]);
        }
        Self { ids, sets }
    }

    fn id(&self, id: Id) -> Id {
        self.ids[id as usize]
    }

    fn set(&self, set: Set) -> Set {
        self.sets[set.0 as usize]
    }

    fn hash_log(&self, log: &Log, hasher: &mut impl Hasher) {
        let mut entries = [u16::MAX; LOG_LEN_MAX];
        for (renamed, entry) in entries.iter_mut().zip(log.entries()) {
            let rename = |Membership { old, new, all }| Membership {
                old: self.set(old),
                new: self.set(new),
                all: self.set(all),
            };
            *renamed = Entry::new(entry.term(), entry.membership().map(rename)).0;
        }
        u16::hash_slice(&entries, hasher);
    }

    fn hash_server(&self, server: &Server, has_open_vote: bool, hasher: &mut impl Hasher) {
        let mut acknowledged = [0; SERVERS_MAX];
        let role = match server.role {
            Role::Follower => [0, 0],
            Role::Candidate { granted, asked } => [1, self.set(granted).0 << 4 | self.set(asked).0],
            Role::Leader { matched, commit } => {
                (0..).zip(matched).for_each(|(id, len)| acknowledged[self.id(id) as usize] = len);
                [2, commit]
            }
            Role::Gone => [3, 0],
        };
        let voted_for = if has_open_vote { self.id(server.voted_for) } else { Id::MAX };
        let (prev, commit) = server.heartbeat.map(|it| (it.prev, it.commit)).unwrap_or_default();
        let words = [
            acknowledged,
            [role[0], role[1], server.term, voted_for],
            [prev.0, prev.1, commit.0, commit.1],
            [server.is_in_doubt.into(), 0, 0, 0],
        ];
        hasher.write(words.as_flattened());
        self.hash_log(&server.log, hasher);
    }
}

impl State {
    /// Returns a number that depends on the part that a server plays, and not on its id. Servers
    /// with the same number keep their order, which may cost states but never loses one.
    fn signature(&self, id: Id) -> u64 {
        let mut signature = 0;
        for (other, server) in (0..).zip(&self.servers) {
            let (Membership { old, new, all }, (term, len)) =
                (server.log.membership(), server.log.end());
            let (role, counted) = match server.role {
                Role::Follower => (0, 0),
                Role::Candidate { granted, asked } => {
                    (1, u8::from(granted.has(id)) + 2 * u8::from(asked.has(id)))
                }
                Role::Leader { matched, .. } => (2, matched[id as usize]),
                Role::Gone => (3, 0),
            };
            let is_chosen = self.has_open_vote(server) && server.voted_for == id;
            let flags = [other == id, old.has(id), new.has(id), all.has(id), server.is_in_doubt];
            let flags = flags.into_iter().fold(0, |bits, flag| bits << 1 | u8::from(flag));
            let word = [server.term, term, len, role, counted, flags, is_chosen.into(), 1];
            let mixed = u64::from_le_bytes(word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            signature = (mixed ^ mixed >> 32).wrapping_mul(mixed).wrapping_add(signature);
        }
        let is_me = |it: &Option<Earlier>| u64::from(it.is_some_and(|it| it.id == id));
        signature.wrapping_add(is_me(&self.late) + 2 * is_me(&self.copy))
    }

    /// Returns whether it can still matter for whom a server has voted.
    fn has_open_vote(&self, server: &Server) -> bool {
        let asks =
            |it: &Server| it.term == server.term && matches!(it.role, Role::Candidate { .. });
        asks(self.server(server.voted_for))
            || self.late.is_some_and(|it| it.id == server.voted_for && asks(&it.server))
            // A copy could let a server campaign in the same term again.
            || self.copy.is_some_and(|it| it.id == server.voted_for && it.server.term < server.term)
    }
}

impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let mut order: [Id; SERVERS_MAX] = std::array::from_fn(|id| id as Id);
        let signatures = order.map(|id| self.signature(id));
        order.sort_by_key(|id| signatures[*id as usize]);
        let renaming = Renaming::new(order);
        for server in order.map(|id| self.server(id)) {
            renaming.hash_server(server, self.has_open_vote(server), hasher);
        }
        for earlier in [&self.late, &self.copy] {
            hasher.write_u8(earlier.map_or(Id::MAX, |it| renaming.id(it.id)));
            if let Some(Earlier { server, .. }) = earlier {
                renaming.hash_server(server, self.has_open_vote(server), hasher);
            }
        }
        renaming.hash_log(&self.committed, hasher);
        let Budget { commands, changes, cuts, lost_disks, copies, delays } = self.budget;
        hasher.write(&[commands, changes, cuts, lost_disks, copies, delays]);
        hasher.write(&[
            renaming.set(self.late_for).0,
            self.founder.map_or(Id::MAX, |id| renaming.id(id)),
            self.elected,
            self.has_second_leader.into(),
            self.has_diverged.into(),
            self.is_beyond_repair.into(),
        ]);
    }
}
