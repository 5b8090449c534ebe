//! What an engine or a node starts from, besides the records of its log: [`BootOptions`].

use std::fmt;
use std::io::Read;

use crate::codec::log::LogReader;
use crate::id::LogIndex;

/// Options of a boot. By default, all data is taken from the recovered records and stays in memory.
#[derive(Default)]
#[non_exhaustive]
pub struct BootOptions<'a> {
    /// The last entry whose results the caller has kept from before the restart. Entries up to and
    /// including it are [replayed](super::Machine::replay).
    pub replay_through: Option<LogIndex>,
    /// The source of the state in the recovered snapshot, so that its bytes need not be in memory.
    pub snapshot_state: Option<&'a mut dyn Read>,
    /// The source of the entries, instead of the recovered records. Old entries then do not stay in
    /// memory, and the driver has to carry out each [`Work`](super::Work).
    pub log: Option<LogReader>,
    /// Whether a node starts without Raft if it lacks the snapshot that its log needs.
    #[doc(hidden)]
    pub fetches_snapshot: bool,
    /// Whether the engine does all [`Work`](super::Work) itself, and waits for the disk.
    pub(super) works_in_turn: bool,
}

impl<'a> BootOptions<'a> {
    /// Returns the options for a driver of version 0.6.0, which carries out no such work.
    #[doc(hidden)]
    pub fn of_old_driver(
        replay_through: Option<LogIndex>,
        state: &'a mut dyn Read,
        log: Option<LogReader>,
    ) -> Self {
        Self {
            replay_through,
            snapshot_state: Some(state),
            log,
            fetches_snapshot: false,
            works_in_turn: true,
        }
    }

    /// Sets [`replay_through`](Self::replay_through).
    #[must_use]
    pub fn replaying_through(self, replay_through: Option<LogIndex>) -> Self {
        Self { replay_through, ..self }
    }

    /// Sets [`snapshot_state`](Self::snapshot_state).
    #[must_use]
    pub fn with_snapshot_state(self, state: &'a mut dyn Read) -> Self {
        Self { snapshot_state: Some(state), ..self }
    }

    /// Sets [`log`](Self::log).
    #[must_use]
    pub fn with_log(self, log: Option<LogReader>) -> Self {
        Self { log, ..self }
    }
}

impl fmt::Debug for BootOptions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut options = f.debug_struct("BootOptions");
        options.field("replay_through", &self.replay_through).finish_non_exhaustive()
    }
}
