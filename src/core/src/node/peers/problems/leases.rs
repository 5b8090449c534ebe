//! Problems of runs that their nodes have failed to end, or could fail to, and of old leases.

use super::{Found, NAMES_MAX, Severity, names};
use crate::id::JobName;
use crate::state::State;
use crate::time::Wall;

impl Found {
    pub(super) fn in_survivors(&mut self, state: &State) {
        let count = state.survivors().count();
        for (at, execution) in state.survivors().enumerate().take(NAMES_MAX) {
            let Some((node, survivor)) =
                execution.node.as_ref().zip(execution.course.survivor.as_ref())
            else {
                continue;
            };
            let (id, job, node, what) = (execution.id, &execution.job, &node.name, &survivor.what);
            // The cluster has recorded it as lost, so another run may have started beside it.
            let (severity, effect) = match state.open_execution(id) {
                None => (Severity::Critical, "was recorded as lost, but is active again"),
                Some(_) => (Severity::Warning, "stays active"),
            };
            let more = match count.saturating_sub(NAMES_MAX) {
                others @ 1.. if at + 1 == NAMES_MAX => format!("; {others} more cannot be ended"),
                _ => String::new(),
            };
            self.add(
                ("process_survives", severity),
                format!("{node} cannot end {what}, so execution {id} of {job} {effect}{more}"),
                format!(
                    "end it on {node}, or let other runs start beside it: cronclave job cancel \
                     {job} {id} --give-up"
                ),
            );
        }
    }

    pub(super) fn in_old_leases(&mut self, state: &State, now: Wall) {
        let awaited = state.awaited_leases(now);
        let Some(until) = awaited.values().max() else { return };
        let jobs = names(&Vec::from_iter(awaited.keys()));
        self.add(
            (State::OLD_LEASES, Severity::Warning),
            format!(
                "the old cluster may still run {jobs} with a lease, so runs that could overlap \
                 with that wait, at most until {until}"
            ),
            "wait, or check that no node runs these jobs any more, and end the wait with \
             `cronclave resume --old-leases`, or for one job with `--job NAME`",
        );
    }

    pub(super) fn in_leases(&mut self, state: &State) {
        let found = state.unenforced_leases();
        if let [(first, reason), ..] = found.as_slice() {
            let jobs: Vec<&JobName> = found.iter().map(|(job, _)| *job).collect();
            self.add(
                ("lease_not_enforced", Severity::Warning),
                format!("not every node can enforce the lease of {}", names(&jobs)),
                format!(
                    "correct the node, or keep the job away from it with tags. {first}: {reason}"
                ),
            );
        }
    }
}
