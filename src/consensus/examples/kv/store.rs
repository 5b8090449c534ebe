//! The replicated state: texts by key, and the last request of each client.

use std::collections::BTreeMap;

use cronclave_consensus::Bytes;
use cronclave_consensus::codec::{DecodeError, decode, encode};
use cronclave_consensus::id::{LogIndex, Term};
use cronclave_consensus::raft::Machine;
use serde::{Deserialize, Serialize};

/// A client numbers its requests, and sends each until it has a reply before it sends the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct RequestId {
    pub(crate) client: u64,
    pub(crate) seq: u64,
}

/// The content of a log entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) id: RequestId,
    pub(crate) key: String,
    pub(crate) operation: Operation,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Operation {
    Put(String),
    Append(String),
    Delete,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The request has taken effect, now or earlier. The key had the value `previous` before it.
    Done { id: RequestId, previous: Option<String> },
    /// The entry is no request, or its client has sent a later one.
    Ignored,
}

/// The engine clones the store for each snapshot. A large one would use persistent maps, and expire
/// its sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Store {
    pub(crate) values: BTreeMap<String, String>,
    /// By client. Snapshots need them too, because a retry may arrive after a restart.
    sessions: BTreeMap<u64, Session>,
}

/// The last request of a client, and its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Session {
    seq: u64,
    previous: Option<String>,
}

impl Machine for Store {
    type Reply = Reply;

    fn apply(&mut self, _: LogIndex, _: Term, payload: &[u8]) -> Reply {
        let Ok(Request { id, key, operation }) = decode("request", payload) else {
            return Reply::Ignored;
        };
        #[cfg(test)]
        if crate::bugs::is_on(crate::bugs::Bug::RetryAppliedTwice) {
            self.sessions.retain(|client, last| (*client, last.seq) != (id.client, id.seq));
        }
        match self.sessions.get(&id.client) {
            Some(last) if id.seq < last.seq => return Reply::Ignored,
            Some(last) if id.seq == last.seq => {
                return Reply::Done { id, previous: last.previous.clone() };
            }
            Some(_) | None => {}
        }
        let previous = self.values.get(&key).cloned();
        match operation {
            Operation::Put(value) => _ = self.values.insert(key, value),
            Operation::Append(suffix) => self.values.entry(key).or_default().push_str(&suffix),
            Operation::Delete => _ = self.values.remove(&key),
        }
        self.sessions.insert(id.client, Session { seq: id.seq, previous: previous.clone() });
        Reply::Done { id, previous }
    }

    fn snapshot(&self) -> Bytes {
        encode(self)
    }

    fn restore(data: &[u8]) -> Result<Self, DecodeError> {
        decode("store", data)
    }
}
