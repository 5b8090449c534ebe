//! Recognises writes that are repeated in the log: [`WriteDedup`].

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::id::{CommandId, NodeId};
use cronclave_core::planted::stress::{Limit, limit};

use super::steps::WriteResult;

/// Number of writes of one server that are remembered, to recognise repeated ones.
const WINDOW: usize = 4_096;

/// The last writes of each server.
#[derive(Debug, Default)]
pub(super) struct WriteDedup {
    clients: BTreeMap<NodeId, Client>,
}

#[derive(Debug, Default)]
struct Client {
    boot: u64,
    done: BTreeSet<u64>,
    forgotten: u64,
}

impl WriteDedup {
    /// Returns the result of a write that is in the log again, or [`WriteResult::Done`] if it is
    /// new.
    pub(super) fn look(&self, id: CommandId) -> WriteResult {
        let Some(client) = self.clients.get(&id.node) else { return WriteResult::Done };
        match id.boot.0.cmp(&client.boot) {
            std::cmp::Ordering::Greater => WriteResult::Done,
            std::cmp::Ordering::Less => WriteResult::Rejected,
            std::cmp::Ordering::Equal if client.done.contains(&id.seq) => WriteResult::Repeated,
            std::cmp::Ordering::Equal if id.seq <= client.forgotten => WriteResult::Rejected,
            std::cmp::Ordering::Equal => WriteResult::Done,
        }
    }

    /// Remembers a write.
    pub(super) fn remember(&mut self, id: CommandId) {
        let client = self.clients.entry(id.node).or_default();
        if client.boot != id.boot.0 {
            *client = Client { boot: id.boot.0, ..Client::default() };
        }
        client.done.insert(id.seq);
        if client.done.len() > limit(Limit::Writes, WINDOW)
            && let Some(oldest) = client.done.pop_first()
        {
            client.forgotten = client.forgotten.max(oldest);
        }
    }
}
