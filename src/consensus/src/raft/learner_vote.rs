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

use super::peer_log_state::{PeerLogState, Reach, Trust};
use crate::id::NodeId;

/// Returns whether `me` is a learner by its `own` log, and a `candidate` whose log ends at `last`
/// is in the middle of a change that begins at the membership of that log.
pub fn is_promoted_by(
    me: NodeId,
    own: &PeerLogState,
    candidate: &PeerLogState,
    last: Reach,
) -> bool {
    let (Some(known), Some(theirs)) = (&own.membership, &candidate.membership) else {
        return false;
    };
    let ([voters], [old, _]) = (&known.halves[..], &theirs.halves[..]) else { return false };
    voters == old
        && !voters.contains(&me)
        && last >= Reach::Upto(known.term, known.index)
        // The lost end of a log may have held the promotion.
        && own.trust == Trust::Sure
}
