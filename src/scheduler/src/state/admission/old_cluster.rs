//! Holds back what could collide with a lease or a run of an old cluster, and nothing else.
//!
//! From level 12 on such a run waits without a node, so that it takes no slots. At every level the
//! leader asks once more before it sends an order.

use std::iter::successors;

use super::{AdmissionView, Hold, Phase};
use crate::model::execution::Execution;
use crate::model::job::{Concurrency, Job, JobSpec};
use crate::model::options::steps::CALL_DEPTH_MAX;
use crate::state::level::Level;
use crate::state::old_leases::OldLeases;

impl AdmissionView<'_> {
    /// Returns what of an old cluster keeps a new run of a job from getting nodes.
    pub(super) fn old_cluster_of_new(&self, job: &Job) -> Option<Hold> {
        if self.state.level() < Level::OLD_CLUSTER {
            return None;
        }
        self.old_job(job, None).or_else(|| self.old_places(&job.spec, 1))
    }

    /// Returns what of an old cluster keeps an execution from starting. `job` is its
    /// [job](crate::state::State::job_of).
    pub(crate) fn old_cluster(&self, job: &Job, execution: &Execution) -> Option<Hold> {
        let (state, is_waiting) = (self.state, execution.phase() == Phase::Waiting);
        if is_waiting && state.level() < Level::OLD_CLUSTER {
            return None;
        }
        // A node cannot tell two executions with one id apart.
        let on = execution.node.as_ref().map(|it| &it.name);
        let same = state.old_runs().find(|it| Some(it.0) == on && it.1.execution == execution.id);
        if let Some((node, _)) = same {
            return Some(Hold::OldRun { node: node.clone() });
        }
        let run_of = |it: &Execution| it.course.step.as_ref().map(|step| step.run);
        let above = |it: &&Execution| {
            let id = run_of(it).or_else(|| Some(it.caller()?.run))?;
            state.open_execution(id).map(|it| &**it)
        };
        let runs = || successors(Some(execution), above).take(CALL_DEPTH_MAX + 2);
        if runs().any(|it| it.course.is_forced) {
            return None;
        }
        // A run that has begun has its places already.
        let needs = u32::from(is_waiting && !execution.is_retry());
        self.old_places(&job.spec, needs).or_else(|| {
            runs().filter(|it| it.course.step.is_none()).find_map(|run| {
                let job = state.job(&run.job)?;
                self.old_job(job, Some(run)).or_else(|| self.old_places(&job.spec, 0))
            })
        })
    }

    fn old_leases(&self) -> &OldLeases {
        self.old_leases.get_or_init(|| self.state.old_leases(self.now))
    }

    /// Returns the lease or the run of the same job beside which `run` must not start.
    fn old_job(&self, job: &Job, run: Option<&Execution>) -> Option<Hold> {
        let name = &job.spec.name;
        // A called run is part of its caller's, whatever its own policy is.
        let is_alone = job.spec.concurrency != Concurrency::Allow
            || run.is_some_and(|it| it.caller().is_some());
        // Even a job that allows overlaps must not do the work of one time twice at once.
        let lease = self.old_leases().of(name, Some(job)).filter(|(since, until)| {
            self.now < *until && (is_alone || run.is_some_and(|it| it.time() < *since))
        });
        if let Some((_, until)) = lease {
            return Some(Hold::OldLease { until, label: None });
        }
        let node = self.state.old_run_of(&job.spec)?;
        let is_again = run.is_some_and(|it| it.is_rerun());
        (is_alone || is_again).then(|| Hold::OldRun { node: node.clone() })
    }

    /// Returns a limit that an old cluster may exceed together with this one, after a run of `spec`
    /// has taken `needs` more places in it.
    fn old_places(&self, spec: &JobSpec, needs: u32) -> Option<Hold> {
        let state = self.state;
        state.limits().of(spec).into_keys().find_map(|label| {
            // If the limit is reached anyway, that is the reason.
            let mut spare = state.limits().room(label).checked_sub(needs)?;
            for (node, _) in state.old_runs().filter(|it| state.may_take_place(&it.1.job, label)) {
                let Some(left) = spare.checked_sub(1) else {
                    return Some(Hold::OldRun { node: node.clone() });
                };
                spare = left;
            }
            let until = self.old_leases().take_until(label, spare.saturating_add(1))?;
            (self.now < until).then(|| Hold::OldLease { until, label: Some(label.to_owned()) })
        })
    }
}
