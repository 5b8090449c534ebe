//! The rules of the checker `leases` for processes that survive their end:
//!
//! - The cluster names a survivor on a machine that is in service, whoever leads.
//! - Once it has named one with a lease, that execution stays active while the process lives,
//!   whatever becomes of its node, unless a client gives it up.
//! - A node gives up only what a client has asked for, and does so if it is in service.
//! - A node that is told to stop does not wait for survivors for long.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, LogIndex};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;

use super::sink::Sink;
use super::stopwatches::Stopwatches;
use super::view::{Process, View};
use crate::check::exemptions::Exemption;
use crate::check::runs::ledger_end::BOOKED_MAX;
use crate::words::host_name;

pub(super) const CHECKER: &str = "leases";

/// A stopping node waits for survivors for two rounds of its reports, and then for other nodes.
const STOP_MAX: Duration = Duration::from_secs(25);

/// The survivors so far, each known by the serial number of its process.
#[derive(Debug, Default)]
pub(crate) struct Survivors {
    /// The entry after which the cluster was first seen to name each.
    named_at: BTreeMap<u64, LogIndex>,
    /// The step that is outstanding for each.
    outstanding: Stopwatches<(u64, &'static str)>,
}

/// A node stops waiting for a survivor.
pub(crate) fn check_given_up(view: &View<'_>, sink: &mut Sink, execution: ExecutionId) {
    sink.compared(CHECKER, 1);
    if !view.is_given_up(execution) {
        sink.violated(CHECKER, &format!("{execution} is given up, though no client has asked"));
    }
}

/// Returns whether an execution has a lease and a named survivor that no client has given up.
pub(crate) fn is_awaited_survivor(state: &State, id: ExecutionId) -> bool {
    state.live_execution(id).is_some_and(|it| {
        let survivor = it.course.survivor.as_ref();
        it.course.lease.is_some() && survivor.is_some_and(|it| it.given_up.is_none())
    })
}

/// Returns whether a node is stopping, and nothing but survivors can hold that up.
fn stops_beside_survivors(view: &View<'_>, host: usize) -> bool {
    let machine = view.machine(host);
    machine.node.is_some_and(|it| it.is_stopping)
        && !(machine.is_paused || machine.clock.drifts() || machine.disk.blocks_a_file)
        && view.processes(host).iter().filter(|it| it.is_watched).all(|it| it.is_survivor)
}

impl Survivors {
    /// Returns whether the manual allows another run beside a process with a lease.
    pub(super) fn may_overlap(&self, view: &View<'_>, host: usize, id: ExecutionId) -> bool {
        let process = view.processes(host).into_iter().find(|it| it.execution == id);
        let Some(Process { serial, is_survivor: true, .. }) = process else { return false };
        Exemption::SurvivorGivenUp.allows(view.is_given_up(id))
            || Exemption::SurvivorUnknown.allows(!self.named_at.contains_key(&serial))
    }

    /// Checks all survivors. The machines `hosts` are in service.
    pub(crate) fn check(&mut self, view: &View<'_>, sink: &mut Sink, hosts: &[usize]) {
        for host in view.hosts() {
            for process in view.processes(host).into_iter().filter(|it| it.is_survivor) {
                let named_at = self.named_at.get(&process.serial).copied();
                let Some(state) = view.judged_state(named_at) else { continue };
                sink.compared(CHECKER, 1);
                if let Some(wrong) = self.judge(view, &state, (host, process), hosts) {
                    let (id, host) = (process.execution, host_name(host));
                    let text = format!("{id} survives its end on {host}, but {wrong}");
                    sink.violated(CHECKER, &text);
                }
            }
        }
    }

    /// Returns what is wrong about a survivor in `state`.
    fn judge(
        &mut self,
        view: &View<'_>,
        state: &State,
        (host, process): (usize, Process),
        hosts: &[usize],
    ) -> Option<&'static str> {
        let Process { execution: id, serial, .. } = process;
        let shown = state.survivors().find(|it| it.id == id);
        let was_named = self.named_at.contains_key(&serial);
        if process.lease.is_some()
            && was_named
            && shown.is_none()
            && !self.may_overlap(view, host, id)
        {
            return Some("is recorded as ended");
        }
        let is_served =
            hosts.contains(&host) && state.level() >= Level::SURVIVORS && state.awaits_end(id);
        let due = match shown {
            _ if !process.is_watched => None,
            _ if stops_beside_survivors(view, host) => {
                Some(("keeps its node from stopping", STOP_MAX))
            }
            _ if !is_served => None,
            None => Some(("is not named", BOOKED_MAX)),
            Some(it) => it.given_up().map(|_| ("is not given up as asked", BOOKED_MAX)),
        };
        if let Some(applied) = shown.and(state.applied()) {
            self.named_at.entry(serial).or_insert(applied);
        }
        self.outstanding.stop_if(|key, _| key.0 == serial && due.is_none_or(|it| it.0 != key.1));
        let (what, bound) = due?;
        let since = self.outstanding.run(view.now, (serial, what));
        (since + bound * view.slowness() < view.now).then_some(what)
    }
}
