//! Early election after the leader's process has ended, without waiting for its lease to expire.
//!
//! The sessions of a process end with it. So a voter that loses its session with the leader no
//! longer relies on the leader's lease, and asks the other voters for a pre-vote. Those that still
//! hear the leader refuse, and nothing changes for them: one voter with a broken session cannot
//! depose a leader that a quorum hears. A machine that is cut off from the network ends no session,
//! so its lease has to expire as usual.
//!
//! Several voters lose a leader at the same time. They take turns, so that the votes are not split
//! between them, and each asks again after a pause, since others may not have noticed the loss yet.

use std::time::Duration;

use crate::id::NodeId;
use crate::time::Mono;

/// Time that one voter gives another to try first. A vote takes a round trip and a write.
const TURN: Duration = Duration::from_millis(30);

/// Maximum number of attempts. After that, the normal election timeout is over anyway.
const TRIES_MAX: u8 = 4;

/// Early election campaign of a voter that has lost its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Campaign {
    /// Time of the next request for votes.
    at: Mono,
    /// Time between two requests.
    pause: Duration,
    tries: u8,
}

impl Campaign {
    /// Starts the campaign of `me`, one of the `voters` without the lost leader. The connected
    /// voters with lower ids have their turn first. `multiplier` is that of all times of Raft.
    pub(crate) fn new(
        now: Mono,
        me: NodeId,
        voters: &[NodeId],
        is_connected: impl Fn(NodeId) -> bool,
        multiplier: u32,
    ) -> Self {
        assert!(voters.contains(&me), "only a voter campaigns");
        // A voter without a session is probably down, and waiting for its turn would be time lost.
        let before = voters.iter().filter(|voter| **voter < me && is_connected(**voter));
        let turn = TURN * multiplier;
        let at = now + turn * u32::try_from(before.count()).unwrap_or(u32::MAX);
        // A whole round, so that the next attempt does not fall into the turn of another voter.
        let pause = turn * u32::try_from(voters.len()).unwrap_or(u32::MAX);
        Self { at, pause, tries: 0 }
    }

    /// Returns the time of the next request for votes.
    pub(crate) fn at(&self) -> Mono {
        self.at
    }

    /// Returns the campaign after one more request for votes at `now`; `None` if there were enough.
    pub(crate) fn next(self, now: Mono) -> Option<Self> {
        debug_assert!(self.at <= now, "a voter waits for its turn");
        let (at, tries) = (now + self.pause, self.tries + 1);
        (self.tries < TRIES_MAX).then_some(Self { at, tries, ..self })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_take_turns_and_give_up_after_some_requests() {
        let voters = [NodeId(1), NodeId(2), NodeId(3)];
        let start = |me: u64, gone: u64| {
            let is_connected = |id| id != NodeId(gone);
            Campaign::new(Mono::ZERO, NodeId(me), &voters, is_connected, 1)
        };
        let ats = [1, 2, 3].map(|me| start(me, 9).at());
        assert_eq!(ats, [0, 1, 2].map(|turns| Mono::ZERO + TURN * turns));
        assert_eq!(start(3, 1).at(), Mono::ZERO + TURN, "it does not wait for one that is gone");

        let mut campaign = Some(start(2, 9));
        let mut asked = Vec::new();
        while let Some(now) = campaign {
            asked.push(now.at());
            campaign = now.next(now.at());
        }
        assert_eq!(asked, [1, 4, 7, 10, 13].map(|turns| Mono::ZERO + TURN * turns));
    }
}
