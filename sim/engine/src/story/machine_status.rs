//! The status of each machine at a given time: [`StatusBoard`], which is updated by one event after
//! the other.

use cronclave_core::consensus::Role;
use cronclave_core::id::{LogIndex, Term};

use super::{Moment, What};

/// The status of a machine, as far as it is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MachineStatus {
    /// Whether its node runs; `None` if there was no event of the machine yet.
    pub(super) up: Option<bool>,
    /// Its status as a server, if it has reported one since its start.
    pub(super) server: Option<Server>,
}

/// The status of a server: the fields of [`What::Stands`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Server {
    /// The role.
    pub(super) role: Role,
    /// The term.
    pub(super) term: Term,
    /// The machine of the leader, as far as the server knows it.
    pub(super) leader: Option<usize>,
    /// The last entry in its log.
    pub(super) last: Option<LogIndex>,
    /// The last committed entry.
    pub(super) committed: Option<LogIndex>,
    /// The last applied entry.
    pub(super) applied: Option<LogIndex>,
}

/// The status of all machines.
#[derive(Clone, Debug)]
pub(super) struct StatusBoard {
    machines: Vec<MachineStatus>,
}

impl StatusBoard {
    /// Creates the board for this number of machines, all of them unknown.
    pub(super) fn new(hosts: usize) -> Self {
        Self { machines: vec![MachineStatus::default(); hosts] }
    }

    /// Returns the status of a machine. One that does not exist is unknown.
    pub(super) fn of(&self, host: usize) -> MachineStatus {
        self.machines.get(host).copied().unwrap_or_default()
    }

    /// Updates the status with an event.
    pub(super) fn see(&mut self, moment: &Moment) {
        let Some(machine) = moment.host.and_then(|host| self.machines.get_mut(host)) else {
            return;
        };
        match &moment.what {
            What::Up { .. } => *machine = MachineStatus { up: Some(true), server: None },
            What::Down { .. } => *machine = MachineStatus { up: Some(false), server: None },
            What::Stands { role, term, leader, last, committed, applied, .. } => {
                let server = Server {
                    role: *role,
                    term: *term,
                    leader: *leader,
                    last: *last,
                    committed: *committed,
                    applied: *applied,
                };
                *machine = MachineStatus { up: Some(true), server: Some(server) };
            }
            What::Fault(_)
            | What::Event(_)
            | What::Process(_)
            | What::Client(_)
            | What::Message { .. }
            | What::Violation { .. } => {}
        }
    }
}

impl Server {
    /// Returns whether it leads and knows that: a leader whose lease is over names no leader.
    pub(super) fn leads(&self, host: usize) -> bool {
        self.role == Role::Leader && self.leader == Some(host)
    }
}
