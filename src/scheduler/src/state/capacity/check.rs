//! The invariants of [`Capacity`].

use std::sync::Arc;

use super::run_queues::Place;
use super::{Capacity, is_queued};
use crate::id::JobName;
use crate::model::execution::Execution;
use crate::model::job::Job;
use crate::state::invariants::{Checked, same};

impl Capacity {
    /// Rebuilds the counters and queues and compares them. Each open execution comes with its job.
    pub(crate) fn check<'a>(
        &self,
        jobs: impl Iterator<Item = &'a JobName>,
        open: impl Iterator<Item = (&'a Arc<Execution>, Option<Arc<Job>>, Place)>,
        lost: impl Iterator<Item = &'a Arc<Execution>>,
    ) -> Checked {
        // These copies are made from the stored fields alone.
        let limits = self.limits.only(|label| self.limits.max_of(label).is_some(), |_| true);
        let pauses = self.pauses.only(|_| true, |_| true, |_| true);
        let nodes = self.known_nodes.by_name.values().cloned().collect();
        let mut rebuilt = Self::new(limits, pauses, nodes, self.accounts.spent.clone());
        jobs.for_each(|name| rebuilt.hold_job(name, 1));
        lost.for_each(|execution| rebuilt.count_lost(Some(execution), None));
        for (execution, job, place) in open {
            rebuilt.add_open(execution, None);
            if is_queued(execution) {
                rebuilt.enqueue(execution, job.as_ref(), place);
            }
        }
        same("capacity.limits", &self.limits, &rebuilt.limits)?;
        same("capacity.pauses", &self.pauses, &rebuilt.pauses)?;
        same("capacity.known_nodes", &self.known_nodes, &rebuilt.known_nodes)?;
        same("capacity.accounts", &self.accounts, &rebuilt.accounts)?;
        same("capacity.queues", &self.queues, &rebuilt.queues)?;
        same("capacity.slots_in_use", &self.slots_in_use, &rebuilt.slots_in_use)
    }
}

#[cfg(test)]
mod tests {
    use crate::state::tests::invariants::finds;

    #[test]
    fn each_damage_is_found() {
        finds("capacity.accounts", |it| it.capacity.accounts = Default::default());
        finds("capacity.queues", |it| it.capacity.queues = Default::default());
        finds("capacity.slots_in_use", |it| it.capacity.slots_in_use = Default::default());
        finds("capacity.known_nodes", |it| it.capacity.known_nodes.limited += 1);
        finds("capacity.limits", |it| it.capacity.limits.count = Default::default());
        finds("capacity.pauses", |it| it.capacity.pauses.ends.clear());
    }
}
