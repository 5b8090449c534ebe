//! Content of a log entry, for tools that inspect logs from outside the engine: [`Content`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::EntryPayload;

use super::types::{Entry, LogId, Membership, Payload, Peer};
use crate::codec::{DecodeError, decode, encode};
use crate::id::{LogIndex, NodeId, Term};

/// Content of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// No content: the first entry of a new leader.
    Blank,
    /// A command of the application on top of the engine.
    Command(Bytes),
    /// Voters and learners, valid from this entry on.
    Membership {
        /// The voters. While a change is under way there are two sets, each of which needs a
        /// majority.
        halves: Vec<BTreeSet<NodeId>>,
        /// The learners.
        learners: BTreeSet<NodeId>,
    },
}

impl Content {
    /// Reads the body of a [`Record::Entry`](crate::codec::record::Record::Entry).
    ///
    /// # Errors
    /// If the bytes are not a log entry.
    pub fn read(body: &[u8]) -> Result<Self, DecodeError> {
        let entry: Entry = decode("log entry", body)?;
        Ok(match entry.payload {
            EntryPayload::Blank => Self::Blank,
            EntryPayload::Normal(Payload(bytes)) => Self::Command(bytes),
            EntryPayload::Membership(membership) => Self::Membership {
                halves: membership.get_joint_config().clone(),
                learners: membership.non_write_voter_ids().collect(),
            },
        })
    }

    /// Returns the body of an entry at `index` with this content. The addresses of members are left
    /// empty.
    ///
    /// # Errors
    /// If it is a membership without voters.
    pub fn write(&self, index: LogIndex, term: Term) -> Result<Bytes, DecodeError> {
        let payload = match self {
            Self::Blank => EntryPayload::Blank,
            Self::Command(bytes) => EntryPayload::Normal(Payload(bytes.clone())),
            Self::Membership { halves, learners } => {
                let error = |reason: String| DecodeError { what: "membership", reason };
                if halves.is_empty() {
                    return Err(error("it has no voters".to_owned()));
                }
                let ids = halves.iter().flatten().chain(learners);
                let nodes: BTreeMap<NodeId, Peer> = ids.map(|&id| (id, Peer::default())).collect();
                let membership = Membership::new(halves.clone(), nodes);
                EntryPayload::Membership(membership.map_err(|e| error(e.to_string()))?)
            }
        };
        let log_id = LogId::new_term_index(term.0, index.0);
        Ok(encode(&Entry { log_id, payload }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_reads_back_as_it_was_written() {
        let (a, b) = (NodeId(1), NodeId(2));
        let halves = vec![BTreeSet::from([a]), BTreeSet::from([a, b])];
        let learners = BTreeSet::from([NodeId(3)]);
        let membership = Content::Membership { halves, learners };
        for content in [Content::Blank, Content::Command(Bytes::from_static(b"put")), membership] {
            let body = content.write(LogIndex(7), Term(2)).unwrap();
            assert_eq!(Content::read(&body), Ok(content));
        }
        let nobody = Content::Membership { halves: Vec::new(), learners: BTreeSet::new() };
        assert!(nobody.write(LogIndex(7), Term(2)).is_err());
    }
}
