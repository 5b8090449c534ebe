//! Decides about due runs in a cluster whose level does not support [late
//! runs](crate::jobs::late_times): each scheduled time needs a claim of its own, oldest first, and
//! blocks the later ones of its job until it is decided.

use super::{CLAIMS_MAX, Leader, NodeView, Step, no_match, shown_at, wake_at};
use crate::jobs::execution::Trigger;
use crate::jobs::job::Job;
use crate::state::State;
use crate::state::claim::{Claim, Plan};
use crate::time::{Now, Wall};

impl Leader {
    /// Claims the due times of `job`, oldest first, until one has to wait for a node.
    pub(super) fn claim_each(
        &mut self,
        now: Now,
        state: &State,
        job: &Job,
        nodes: &[NodeView],
        claims: &mut Vec<Claim>,
        step: &mut Step,
    ) {
        let mut next = job.next;
        while let Some(due) = next.filter(|&due| due <= now.wall) {
            if claims.len() >= CLAIMS_MAX {
                return;
            }
            let Some(plan) = self.plan_one(now, (state, job), due, nodes, step) else { return };
            next = self.schedules.next_after(state, job, due);
            let (job, revision) = (job.spec.name.clone(), job.revision);
            claims.push(Claim { job, revision, trigger: Trigger::Schedule, due, next, plan });
        }
    }

    /// Returns claims for all due times, before the job's schedule is changed. Times that wait for
    /// a node are recorded as missed. `None` if there are too many for one log entry.
    pub(super) fn claim_each_before_change(
        &mut self,
        now: Now,
        state: &State,
        job: &Job,
        nodes: &[NodeView],
    ) -> Option<Vec<Claim>> {
        let mut claims = Vec::new();
        let mut next = job.next;
        while let Some(due) = next.filter(|&due| due <= now.wall) {
            if claims.len() >= CLAIMS_MAX {
                return None;
            }
            let plan = self.plan_one(now, (state, job), due, nodes, &mut Step::default());
            let changed = || Plan::Miss("the job was changed before it could run".to_owned());
            let plan = plan.unwrap_or_else(changed);
            next = self.schedules.next_after(state, job, due);
            let (job, revision) = (job.spec.name.clone(), job.revision);
            claims.push(Claim { job, revision, trigger: Trigger::Schedule, due, next, plan });
        }
        Some(claims)
    }

    /// Returns the decision about one scheduled time, or `None` if it has to wait for a node.
    fn plan_one(
        &mut self,
        now: Now,
        (state, job): (&State, &Job),
        due: Wall,
        nodes: &[NodeView],
        step: &mut Step,
    ) -> Option<Plan> {
        let (late, grace) = (now.wall.saturating_since(due), self.patience.misfire_grace);
        if late > grace {
            let (late, grace) = (late.as_secs(), grace.as_secs());
            let reason = format!("{late} s late, more than the misfire grace of {grace} s");
            return Some(Plan::Miss(reason));
        }
        let targets = self.choose_new(state, job, nodes);
        if !targets.is_empty() {
            return Some(Plan::Run(targets));
        }
        let patience = due.max(shown_at(now, self.since)) + self.patience.target_wait;
        if now.wall < patience {
            wake_at(step, now.mono + patience.saturating_since(now.wall));
            return None;
        }
        Some(Plan::Miss(no_match(&job.spec, nodes)))
    }
}
