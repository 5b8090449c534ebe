//! The past of a run, as far as several checkers need it: [`Facts`].
//!
//! The simulated cluster keeps the facts up to date. Checkers only read them.

use std::collections::BTreeMap;

use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use crate::plan::Action;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Facts {
    /// Time at which the plan last changed a machine or a link.
    pub(crate) changed: Mono,
    /// The same, without requests about members.
    pub(crate) faulted: Mono,
    pub(crate) health: Health,
    /// The highest level that a server has applied.
    pub(crate) level: Level,
    /// While the cluster's clock may be wrong: when that of a server was last wrong or stopped.
    pub(crate) wrong_clock: Option<Mono>,
    /// Since when the cluster's clock has to be right again.
    pub(crate) right_clock: Mono,
    /// Whether a node was asked to leave. Its drain timeout begins at a time that is not known.
    pub(crate) has_leavers: bool,
    /// The machine that was last asked to leave a calm cluster, and the number of steps until then.
    pub(crate) calm_leave: Option<(usize, usize)>,
    /// The life of each machine in which its node has answered that it has left.
    pub(crate) left: BTreeMap<usize, u64>,
    /// The life of each machine in which its server was removed.
    pub(crate) removed: BTreeMap<usize, u64>,
}

impl Facts {
    /// The plan has carried out an action.
    pub(crate) fn on_action(&mut self, now: Mono, action: &Action) {
        use Action::{ForceRemove, Lead, LeadAny, Leave, Remove};
        if !action.befalls_machines() {
            return;
        }
        self.changed = now;
        if !matches!(action, Leave(_) | Remove(_) | ForceRemove(_) | Lead(_) | LeadAny) {
            self.faulted = now;
        }
    }

    /// A machine or a link has changed without a step of the plan.
    pub(crate) fn on_fault(&mut self, now: Mono) {
        (self.changed, self.faulted) = (now, now);
    }
}

/// The machines in service: see [`health`](super::health).
#[derive(Debug, Default)]
pub(crate) struct Health {
    /// Each of them, with the life of its node and the time since which it is in service.
    pub(super) serving: Vec<(usize, u64, Mono)>,
    /// The last server that was seen to lead.
    pub(super) leader: Option<usize>,
    /// Whether all nodes that run are well and reach each other.
    pub(crate) is_sound: bool,
    /// Since when all machines are well and reach each other, if they do.
    pub(super) whole_since: Option<Mono>,
}

impl Health {
    /// Returns whether a machine is in service.
    pub(crate) fn serves(&self, host: usize) -> bool {
        self.serves_since(host).is_some()
    }

    pub(crate) fn serves_since(&self, host: usize) -> Option<Mono> {
        self.serving.iter().find(|it| it.0 == host).map(|it| it.2)
    }
}
