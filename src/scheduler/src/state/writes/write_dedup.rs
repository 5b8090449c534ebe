//! Deduplication of writes: a write that is sent again is not applied twice.
//!
//! A client here is a server that takes writes from users. It numbers its writes from 1 after each
//! of its starts. The results of its last [`WINDOW`] writes are kept in a short form. An older
//! write that comes again is rejected, because it is not known any more whether it was applied. So
//! a write is applied at most once, however late it is sent again, as long as its client is among
//! the last [`CLIENT_COUNT_MAX`].
//!
//! Rejected writes are kept too, although they changed nothing. Their users have been told of the
//! rejection, so a copy that arrives later through another leader must not be applied.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::id::{Boot, CommandId, LogIndex, NodeId};
use crate::planted::stress::{Limit, limit};
use crate::state::command_result::{Applied, Reject, Rows};
use crate::state::level::Level;

/// The number of writes that are kept for each client. It is the number that a driver accepts in
/// one turn, so a write that waited for a leader is not too old because of the writes after it.
const WINDOW: usize = 4_096;

/// The number of clients that are kept. Only servers take writes, so this covers many replaced data
/// directories of each.
const CLIENT_COUNT_MAX: usize = 256;

/// The results of the last writes, by client.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct WriteDedup(OrdMap<NodeId, Client>);

#[derive(Clone, Debug, PartialEq)]
struct Client {
    boot: Boot,
    /// The log index of the client's last write.
    used: LogIndex,
    /// All writes up to this number that are not in `done` are forgotten.
    forgotten: u64,
    done: OrdMap<u64, StoredResult>,
}

/// The result of a write in a short form. The full result is rebuilt from the jobs as they are now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StoredResult {
    Put { created: bool },
    Toggled,
    Deleted,
    Claimed(Vec<Result<Rows, Reject>>),
    Other,
    Rejected(Reject),
    Saved(LogIndex),
}

/// What is known about a write.
pub(crate) enum Seen {
    Never,
    Before(StoredResult),
    Forgotten,
}

/// A client, as it is written to a snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ClientImage {
    id: NodeId,
    boot: Boot,
    used: LogIndex,
    forgotten: u64,
    done: Vec<(u64, StoredResult)>,
}

impl StoredResult {
    /// Returns the short form of a result. `None` if the write was not carried out because it was
    /// applied before, or is too old to know.
    pub(crate) fn of(applied: &Applied, level: Level) -> Option<Self> {
        match applied {
            Applied::Saved(index) if level >= Level::TRANSACTIONS => Some(Self::Saved(*index)),
            Applied::Put { created, .. } => Some(Self::Put { created: *created }),
            Applied::Deleted(_) => Some(Self::Deleted),
            Applied::Toggled(_) => Some(Self::Toggled),
            Applied::Claimed(claims) => Some(Self::Claimed(claims.clone())),
            Applied::Founded(_)
            | Applied::Admitted
            | Applied::Saved(_)
            | Applied::Staged
            | Applied::SettingsChanged
            | Applied::Started
            | Applied::Finished { .. }
            | Applied::Cancelled
            | Applied::Placed
            | Applied::Marked(_)
            | Applied::ClockSet { .. } => Some(Self::Other),
            Applied::Rejected(Reject::AlreadyApplied(_) | Reject::Forgotten)
            | Applied::Repeated => None,
            Applied::Rejected(reject) => Some(Self::Rejected(*reject)),
        }
    }
}

impl WriteDedup {
    pub(crate) fn look(&self, id: CommandId) -> Seen {
        let Some(client) = self.0.get(&id.node) else { return Seen::Never };
        if id.boot > client.boot {
            return Seen::Never;
        }
        if id.boot < client.boot {
            return Seen::Forgotten;
        }
        match client.done.get(&id.seq) {
            Some(answer) => Seen::Before(answer.clone()),
            None if id.seq <= client.forgotten => Seen::Forgotten,
            None => Seen::Never,
        }
    }

    /// Keeps the result of a write. To be called only if [`WriteDedup::look`] returned
    /// [`Seen::Never`].
    pub(super) fn remember(&mut self, id: CommandId, index: LogIndex, answer: StoredResult) {
        let fresh = || Client { boot: id.boot, used: index, forgotten: 0, done: OrdMap::new() };
        let client = self.0.entry(id.node).or_insert_with(fresh);
        if client.boot != id.boot {
            *client = fresh();
        }
        client.used = index;
        client.done.insert(id.seq, answer);
        if client.done.len() > limit(Limit::Writes, WINDOW)
            && let Some(oldest) = client.done.get_min().map(|(seq, _)| *seq)
        {
            client.done.remove(&oldest);
            client.forgotten = client.forgotten.max(oldest);
        }
        if self.0.len() > CLIENT_COUNT_MAX
            && let Some(oldest) = self.0.iter().min_by_key(|(_, c)| c.used).map(|(id, _)| *id)
        {
            self.0.remove(&oldest);
        }
    }

    pub(crate) fn image(&self) -> Vec<ClientImage> {
        let image = |(id, client): (&NodeId, &Client)| ClientImage {
            id: *id,
            boot: client.boot,
            used: client.used,
            forgotten: client.forgotten,
            done: client.done.iter().map(|(seq, answer)| (*seq, answer.clone())).collect(),
        };
        self.0.iter().map(image).collect()
    }

    pub(super) fn restore(clients: Vec<ClientImage>) -> Self {
        let restore = |image: ClientImage| {
            let ClientImage { id, boot, used, forgotten, done } = image;
            (id, Client { boot, used, forgotten, done: done.into_iter().collect() })
        };
        Self(clients.into_iter().map(restore).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(node: u64, boot: u64, seq: u64) -> CommandId {
        CommandId { node: NodeId(node), boot: Boot(boot), seq }
    }

    #[test]
    fn below_the_window_a_write_is_refused_and_not_repeated() {
        let mut dedup = WriteDedup::default();
        let window = WINDOW as u64;
        for seq in 1..=window + 1 {
            dedup.remember(id(1, 1, seq), LogIndex(seq), StoredResult::Other);
        }
        assert!(matches!(dedup.look(id(1, 1, 1)), Seen::Forgotten));
        assert!(matches!(dedup.look(id(1, 1, 2)), Seen::Before(StoredResult::Other)));
        assert!(matches!(dedup.look(id(1, 1, window + 2)), Seen::Never));
        assert_eq!(dedup.0.get(&NodeId(1)).unwrap().done.len(), WINDOW);
    }

    #[test]
    fn a_new_boot_starts_numbering_anew_and_ends_the_one_before() {
        let mut dedup = WriteDedup::default();
        dedup.remember(id(1, 1, 9), LogIndex(1), StoredResult::Other);
        assert!(matches!(dedup.look(id(1, 2, 9)), Seen::Never));
        dedup.remember(id(1, 2, 1), LogIndex(2), StoredResult::Other);
        assert!(matches!(dedup.look(id(1, 2, 9)), Seen::Never));
        assert!(matches!(dedup.look(id(1, 1, 9)), Seen::Forgotten));
    }

    #[test]
    fn the_client_that_was_silent_longest_goes_first() {
        let mut dedup = WriteDedup::default();
        for node in 0..=CLIENT_COUNT_MAX as u64 {
            dedup.remember(id(node, 1, 1), LogIndex(node), StoredResult::Other);
        }
        assert_eq!(dedup.0.len(), CLIENT_COUNT_MAX);
        assert!(matches!(dedup.look(id(0, 1, 1)), Seen::Never));
        assert!(matches!(dedup.look(id(1, 1, 1)), Seen::Before(_)));
    }
}
