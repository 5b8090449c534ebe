//! Questions about a stored log that a repair has to answer without an engine.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::EntryPayload;

use super::durable_position::DurablePosition;
use super::store::{LogStore, StoreLimits, Sync};
use super::types::{Entry, LogId, SnapshotMeta, Vote};
use crate::codec::log::LogReader;
use crate::codec::record::{Recovered, Snapshot};
use crate::codec::{DecodeError, decode, encode};
use crate::id::{LogIndex, NodeId};

/// Returns the command in the body of an entry; `None` for an entry of Raft itself.
pub fn command_in(body: &[u8]) -> Result<Option<Bytes>, DecodeError> {
    Ok(match decode::<Entry>("log entry", body)?.payload {
        EntryPayload::Normal(command) => Some(command.0),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    })
}

/// Returns the fields of the record that purges the entries which `snapshot` covers.
pub fn purge_for(snapshot: &Snapshot) -> Option<(LogIndex, Bytes)> {
    let last = decode::<SnapshotMeta>("snapshot meta", &snapshot.meta).ok()?.last_log_id?;
    Some((LogIndex(last.index), encode(&last)))
}

/// Returns the index in the body of a record that names an entry, such as the last committed one.
pub fn index_in(body: Option<&Bytes>) -> Option<LogIndex> {
    decode::<LogId>("log id", body?).ok().map(|id| LogIndex(id.index))
}

/// Returns whether a member in `snapshot` is `me`, or is named in the log. Ids are random, so only
/// a cluster that was recovered shares one with another cluster.
pub fn shares_a_server(snapshot: &Snapshot, log: &Recovered, me: NodeId) -> bool {
    let vote = log.vote.as_ref().and_then(|it| decode::<Vote>("vote", it).ok());
    let mut known = BTreeSet::from([me, vote.map_or(me, |it| it.leader_id.voted_for)]);
    for (.., body) in &log.entries {
        if let Ok(EntryPayload::Membership(it)) =
            decode::<Entry>("log entry", body).map(|it| it.payload)
        {
            known.extend(it.nodes().map(|(id, _)| *id));
        }
    }
    let meta = decode::<SnapshotMeta>("snapshot meta", &snapshot.meta);
    meta.is_ok_and(|it| it.last_membership.membership().nodes().any(|(id, _)| known.contains(id)))
}

/// Returns the term of the vote and the last entry of a log.
pub fn durable_position(
    recovered: &Recovered,
    log: Option<LogReader>,
) -> Result<DurablePosition, String> {
    let limits = StoreLimits { batch_bytes: 0, cached_bytes: 0 };
    let store = LogStore::recover(recovered, log, limits, Sync::OnCompletion);
    store.map(|store| store.durable_position()).map_err(|error| error.to_string())
}
