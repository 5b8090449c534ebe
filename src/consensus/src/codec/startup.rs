//! Decides whether a node may start with what its data directory holds: [`Contents::examine`].
//!
//! A server that has lost entries or votes must never vote under its old id. It either has
//! everything that it acknowledged, or it knows that it has not, and then
//! [rejoins](Contents::may_rejoin) under a new id. The agent, the simulator and the offline
//! commands all decide here.
//!
//! **Cannot be detected here**, and is left to the peers (`docs/internals/identity.md`):
//! - The log and the [superblock](super::superblock) are both older, and fit each other.
//! - The power failed, and the log is a copy from the last second before that.
//! - All files are gone. This is a new node, with a new id.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::log::{
    DamageReason, LogDamage, LogLimits, Owner, RecoverError, Recovery, SegmentNumber,
    continues_after, recover_with_end,
};
use super::record::{Recovered, Snapshot};
use super::superblock::Superblock;
use crate::id::{Boot, ClusterId, LogIndex};

/// What `node.json` says about the other files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredNode {
    /// The node and its cluster.
    pub owner: Owner,
    /// Number of its last start.
    pub boot: Boot,
    /// Whether there has to be a superblock. Versions before 0.6.0 write none.
    pub has_superblock: bool,
    /// Whether its cluster has other voters; `None` if that is not stored.
    pub has_peers: Option<bool>,
}

impl StoredNode {
    /// Returns a node without a superblock, whose peers are unknown.
    pub fn new(owner: Owner, boot: Boot) -> Self {
        Self { owner, boot, has_superblock: false, has_peers: None }
    }
}

/// The files of a data directory.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Contents {
    /// `node.json`, unless it is missing or not valid.
    pub node: Option<StoredNode>,
    /// The bytes of the superblock, if the file exists.
    pub superblock: Option<Vec<u8>>,
    /// The segments of the log, with the lengths of their files.
    pub segments: BTreeMap<SegmentNumber, u64>,
    /// Whether there is another trace of a node: a snapshot, a history, or an invalid `node.json`.
    pub has_other_files: bool,
    /// The index of a snapshot without the history, if the history is missing, damaged or older.
    pub history_lost_at: Option<LogIndex>,
    /// Whether the entries are left on the disk, for a [`LogReader`](super::log::LogReader).
    pub leaves_entries: bool,
    /// The last entry of the snapshot with its log id, if the log may do without those up to it.
    pub covered: Option<(LogIndex, Bytes)>,
}

/// Data that a node had and no longer has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DataLoss {
    /// The identity of the node.
    #[error("node.json is missing or not valid, but other files of a node are there")]
    NodeFile,
    /// The superblock, without which a loss of the log's end would not be noticed.
    #[error("the file superblock is missing or not valid, so the log may be incomplete")]
    Superblock,
    /// All of the log.
    #[error("the log is empty, but the other files show that it was not")]
    Log,
    /// The last segment.
    #[error("log segment {0} is missing")]
    Segment(SegmentNumber),
    /// The end of the last segment.
    #[error("log segment {0} lacks records that were synced: it is truncated, or an older copy")]
    SegmentEnd(SegmentNumber),
    /// An earlier segment or its end, or the snapshot before the log.
    #[error(transparent)]
    Gap(LogDamage),
    /// The history, of which the snapshot has no copy.
    #[error("the execution history is missing, damaged or older than the snapshot")]
    History,
}

/// Reason why a node cannot start with its data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Files are missing, truncated or older. See [`Contents::may_rejoin`].
    #[error(transparent)]
    Incomplete(#[from] DataLoss),
    /// The log has wrong bytes, or belongs to another node or a newer version.
    #[error(transparent)]
    Damaged(LogDamage),
}

impl Contents {
    /// Returns whether the directory has no trace of a node, so that a new one may be created.
    pub fn is_empty(&self) -> bool {
        self.node.is_none()
            && self.superblock.is_none()
            && self.segments.is_empty()
            && !self.has_other_files
    }

    /// Returns the number of the last start, also if `node.json` is an older copy.
    pub fn last_boot(&self) -> Boot {
        let stored = self.node.map(|node| node.boot);
        stored.max(self.superblock().map(|it| it.boot)).unwrap_or(Boot(0))
    }

    /// Returns the cluster of the node, from whichever file still names it.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.node.and_then(|node| node.owner.cluster).or_else(|| self.superblock()?.cluster)
    }

    /// Returns whether a node with lost or wrong data sets it aside, and fetches it again as a
    /// new node. A server that is alone has to refuse to start instead. `expects_peers` is what the
    /// configuration says, and counts only if the files say nothing.
    pub fn may_rejoin(&self, expects_peers: bool) -> bool {
        self.node.and_then(|node| node.has_peers).unwrap_or(expects_peers)
    }

    /// Reads the log, and checks that it has everything that was acknowledged. `snapshot` is the
    /// newest complete one.
    ///
    /// # Errors
    /// The outer error is that of `load`. The inner one says why the node must not start.
    pub fn examine<E>(
        &self,
        limits: LogLimits,
        mut load: impl FnMut(SegmentNumber) -> Result<Bytes, E>,
        snapshot: Option<Snapshot>,
    ) -> Result<Result<Recovery, StartError>, E> {
        let Some(node) = self.node else { return Ok(Err(DataLoss::NodeFile.into())) };
        let numbers: Vec<SegmentNumber> = self.segments.keys().copied().collect();
        match recover_with_end(
            node.owner,
            limits,
            &numbers,
            &mut load,
            snapshot,
            !self.leaves_entries,
            self.covered.as_ref(),
        ) {
            Ok((recovery, end)) => match self.loss(node, &recovery, end) {
                Some(loss) => Ok(Err(loss.into())),
                None => Ok(Ok(recovery)),
            },
            Err(RecoverError::Load(error)) => Err(error),
            Err(RecoverError::Damage(damage)) => Ok(Err(match is_gap(node, damage, load)? {
                true => DataLoss::Gap(damage).into(),
                false => StartError::Damaged(damage),
            })),
        }
    }

    /// Returns the superblock, unless it belongs to another log. The repairs of versions before
    /// 0.6.0 replace the log, and leave its superblock behind.
    fn superblock(&self) -> Option<Superblock> {
        let found = Superblock::read(self.superblock.as_ref()?)?;
        let fits = |StoredNode { owner, .. }| {
            owner.node == found.node && owner.cluster.zip(found.cluster).is_none_or(|(a, b)| a == b)
        };
        self.node.is_none_or(fits).then_some(found)
    }

    /// Returns what is missing from a valid log whose records reach up to `end`.
    fn loss(
        &self,
        node: StoredNode,
        Recovery { recovered, writer, cut, .. }: &Recovery,
        end: (SegmentNumber, u64),
    ) -> Option<DataLoss> {
        // A node notes its cluster in the log before it stores it or a snapshot anywhere else.
        let Recovered { vote, checkpoint, locals, snapshot, doubt, .. } = recovered;
        let is_empty =
            vote.is_none() && !writer.has_entries() && checkpoint.is_none() && locals.is_empty();
        let superblock = self.superblock();
        if is_empty && (node.owner.cluster.is_some() || snapshot.is_some() && superblock.is_none())
        {
            return Some(DataLoss::Log);
        }
        if snapshot.as_ref().is_some_and(|it| Some(it.index()) == self.history_lost_at) {
            return Some(DataLoss::History);
        }
        let Some(Superblock { segment, marked, synced, file_len, .. }) = superblock else {
            return node.has_superblock.then_some(DataLoss::Superblock);
        };
        let Some(&len) = self.segments.get(&segment) else {
            return (end.0 < segment).then_some(DataLoss::Segment(segment));
        };
        // No crash shortens a file, so this holds even if the superblock is behind.
        let is_truncated = len < file_len && cut.is_some_and(|cut| cut.segment == segment);
        // The last group has no vote that counts, and a server in doubt fetches its entries again
        // before it votes.
        let needed = if doubt.is_some() { marked } else { synced };
        (is_truncated || end < (segment, needed)).then_some(DataLoss::SegmentEnd(segment))
    }
}

/// Returns whether the damage comes from data that is absent, and not from data that is wrong.
fn is_gap<E>(
    node: StoredNode,
    damage: LogDamage,
    load: impl FnOnce(SegmentNumber) -> Result<Bytes, E>,
) -> Result<bool, E> {
    Ok(match damage.reason {
        DamageReason::EntriesMissing { .. }
        | DamageReason::SnapshotMissing(_)
        | DamageReason::Unchained => true,
        DamageReason::Checksum | DamageReason::Header => {
            !continues_after(node.owner.node, damage, &load(damage.segment)?)
        }
        // The file was an earlier segment before it was reused.
        DamageReason::WrongNumber(found) => found < damage.segment,
        DamageReason::NewerFormat(_)
        | DamageReason::WrongNode(_)
        | DamageReason::WrongCluster(_)
        | DamageReason::Unreadable
        | DamageReason::OutOfOrder { .. } => false,
    })
}

#[cfg(test)]
mod tests;
