//! The vote of a learner that does not know of its promotion.
//!
//! A leader can append the joint membership that promotes a learner, and fail before anybody else
//! has it. If the next leader reaches only the learner with its first entry and fails too, nobody
//! could be elected. The first leader has the best log among the voters and needs the learner's
//! vote, but the learner has a newer log, and never campaigns.
//!
//! So a learner does not hold the entries after its last membership against such a candidate. That
//! is safe: any of them that is committed is on a majority of the voters of that membership, and
//! the candidate needs a majority of the same voters.

use super::engine::Engine;
use super::machine::Machine;
use super::types::LogId;
use crate::id::NodeId;

impl<M: Machine> Engine<M> {
    /// Returns whether this server is a learner, and a candidate whose log ends with `last` is in
    /// the middle of a change that begins at this server's membership.
    pub(super) fn is_promoted_by(&self, candidate: NodeId, last: Option<LogId>) -> bool {
        let theirs = self.doubts.peers.get(&candidate).and_then(|it| it.membership.as_ref());
        let Some((reading, theirs)) = self.reading().zip(theirs) else { return false };
        let own = &reading.membership_config;
        let ([voters], [old, _]) = (&own.get_joint_config()[..], &theirs.halves[..]) else {
            return false;
        };
        voters == old
            && !voters.contains(&self.config.id)
            && last >= *own.log_id()
            // The lost end of a log may have held the promotion.
            && self.store.doubt().is_none()
    }
}
