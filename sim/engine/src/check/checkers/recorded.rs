//! What the checkers need to judge a recording of real processes. It has no
//! reports of servers about their status, and does not show when they synced.

use cronclave_core::id::{LogIndex, NodeId, Term};
use cronclave_core::time::{Mono, Wall};

use super::Checkers;
use crate::check::observations::NodeProfile;
use crate::check::raft::log_entries::{Mark, hash};

impl Checkers {
    /// The next entry is known to be committed. It was shown as written before.
    pub fn on_recorded_commit(
        &mut self,
        (at, wall): (Mono, Wall),
        (index, term): (LogIndex, Term),
        body: &[u8],
    ) {
        (self.judge.at, self.judge.wall) = (at, wall);
        self.commits.push(Some(Mark { term, hash: hash(body) }), term);
        self.replay(index);
    }

    /// A node starts. The contents of its disk are unknown.
    pub fn on_recorded_boot(
        &mut self,
        at: Mono,
        host: usize,
        (id, profile): (NodeId, &NodeProfile),
    ) {
        self.halts.on_boot(&mut self.judge);
        self.availability.on_boot(at, host, id, profile);
    }

    /// A node is down, and keeps its disk.
    pub fn on_recorded_down(&mut self, at: Mono, host: usize) {
        self.availability.on_down(at, host, false);
    }
}
