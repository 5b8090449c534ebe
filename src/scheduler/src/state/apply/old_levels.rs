//! Rules that only clusters at older [levels](Level) follow, and the conversions when they leave
//! them. Logs of earlier releases and rolling upgrades depend on these staying as they are.

use std::sync::Arc;

use super::turn::{Cause, Turn};
use crate::id::{ExecutionId, JobName};
use crate::model::definitions::Edit;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::lineage::Lineage;
use crate::model::options::RunOn;
use crate::model::run_status::Group;
use crate::model::served_times::Served;
use crate::state::State;
use crate::state::command::{Command, Timing};
use crate::state::command_result::{Applied, Reject};
use crate::state::flows::joins::{End, Ending, Join};
use crate::state::level::Level;
use crate::state::reasons::Reason;
use crate::state::run_command::RunCommand;
use crate::state::runs::is_stranded;
use crate::state::writes::request_ids::Key;
use crate::time::Wall;

/// Upgrades.
impl State {
    /// Raises the level, and converts what the levels in between have changed.
    pub(super) fn raise(&mut self, turn: &mut Turn, level: Level, by: &str) -> Applied {
        if level > self.level {
            if self.level < Level::CLOCK {
                self.begin_served(turn);
            }
            // A cluster whose servers all support tokens when it is founded requires them from the
            // start.
            if self.cluster.is_none() && level >= Level::ACCESS {
                self.security.require_tokens();
            }
            if self.level < Level::JOINS && level >= Level::JOINS {
                self.begin_joins(turn);
            }
            if level >= Level::OLD_CLUSTER {
                // Until now they have followed from the last gap.
                self.incidents.old_leases = self.old_leases(turn.stamp);
            }
            if self.level < Level::KEPT_RIGHTS && level >= Level::KEPT_RIGHTS {
                self.confine_open_runs();
            }
            if self.level < Level::OWN_REQUEST_IDS && level >= Level::OWN_REQUEST_IDS {
                self.writes.forget_replaced_requests();
            }
            if self.level < Level::BOUND_RETRIES && level >= Level::BOUND_RETRIES {
                self.revive_stranded_retries();
            }
            let has_tokens = self.fencing_token().is_some();
            (self.level, self.raised_by) = (level, by.to_owned());
            if !has_tokens {
                self.raise_tokens(turn);
            }
        }
        Applied::SettingsChanged
    }

    /// Returns the command that a leader with this state proposes right after a raise to `level`.
    #[doc(hidden)]
    pub fn command_after_raise(&self, level: Level) -> Option<Command> {
        let ids = self.writes.request_ids().replaced();
        (level >= Level::OWN_REQUEST_IDS && !ids.is_empty())
            .then(|| Command::Run(Box::new(RunCommand::KeepRequestIds(ids))))
    }

    pub(super) fn keep_request_ids(&mut self, ids: &[(Key, ExecutionId)]) -> Applied {
        if self.level >= Level::OWN_REQUEST_IDS {
            self.writes.keep_replaced_requests(ids);
        }
        Applied::SettingsChanged
    }

    /// Confines the open runs with steps of confined jobs, as if they had begun at
    /// [`Level::KEPT_RIGHTS`].
    fn confine_open_runs(&mut self) {
        let runs =
            self.open().filter(|it| it.course.workflow.is_some() && self.has_confined_job(it));
        for id in runs.map(|it| it.id).collect::<Vec<_>>() {
            self.runs.edit(id, |it| it.course.is_confined = true);
        }
    }

    /// Lets the retries that were claimed without a node wait for one.
    fn revive_stranded_retries(&mut self) {
        for id in Vec::from_iter(self.open().filter(|it| is_stranded(it)).map(|it| it.id)) {
            if let Some(retry) = self.take_open(id).map(Arc::unwrap_or_clone) {
                self.store_open(Arc::new(Execution { outcome: Outcome::Waiting, ..retry }));
            }
        }
    }

    /// Initializes [`Served`] when the cluster leaves the first level. Servers of the first release
    /// did not record it, and the state must be equal on all servers. So everything that was due by
    /// now counts as served.
    fn begin_served(&mut self, turn: &mut Turn) {
        let jobs: Vec<Arc<Job>> = self.jobs().cloned().collect();
        for job in jobs {
            let served = Served::nothing(job.anchor);
            if job.served != served {
                self.store_job(turn, Arc::new(Job { served, ..(*job).clone() }));
            }
        }
    }

    /// Converts the workflows in progress when the cluster reaches [`Level::JOINS`].
    ///
    /// Runs from before have no lineage. One that was created after the last ended run of a first
    /// job counts for that run, and all older ones for one run before it. So ends that an earlier
    /// failure has left behind never meet the next run, and a workflow in progress continues.
    fn begin_joins(&mut self, turn: &mut Turn) {
        let is_of_child = |execution: &&Arc<Execution>| !self.flows.is_first(&execution.job);
        let rows = self.open().chain(self.runs.lost().values()).filter(is_of_child);
        let guess = |execution: &Arc<Execution>| {
            (execution.id, self.guess(&execution.job, execution.group, execution.due))
        };
        for (id, lineage) in rows.map(guess).collect::<Vec<_>>() {
            self.runs.set_lineage(id, lineage);
        }
        for job in self.flows.firsts().keys().cloned().collect::<Vec<_>>() {
            let newest = |first: &JobName| (first.clone(), self.newest_run(first).0);
            let decided = self.parents(&job).shared().iter().map(newest).collect();
            self.flows.edit_join(&job, |join| *join = Join::after(decided));
        }
        for (child, ends) in self.flows.take_met() {
            let has_failed = self.run_on(&child) == RunOn::Failure;
            for (job, run) in ends {
                let ending = if has_failed { Ending::Failed } else { Ending::Succeeded };
                // The child gets the time of a parent that ends later.
                let lineage = self.guess(&job, run, Wall::EPOCH);
                turn.ends.push_back((child.clone(), End::new(job, run, ending, lineage)));
            }
        }
    }

    /// Returns the lineage of a run from before the upgrade.
    fn guess(&self, job: &JobName, run: ExecutionId, time: Wall) -> Arc<Lineage> {
        let origin = |first: &JobName| (first.clone(), self.run_before(first, run));
        Arc::new(Lineage::new(time, self.firsts_of(job).iter().map(origin).collect()))
    }
}

/// Below [`Level::JOINS`], a child combines the last ends of its parents, of whichever runs.
impl State {
    /// Starts the children of `parent` after its run `group` has ended, or records why they do not
    /// run. Only for clusters that do not match the runs of parents yet.
    pub(super) fn follow_unmatched(&mut self, turn: &mut Turn, parent: &JobName, group: Group) {
        let cause = Cause { after: Some(group.id), ..Cause::default() };
        let children: Vec<JobName> = self.children_of(parent).cloned().collect();
        for child in children {
            let Some(job) = self.job(&child).cloned() else { continue };
            let rules = job.spec.rules();
            if !rules.run_on.admits(group.status()) {
                self.flows.meet(&job.spec, parent, None);
                let ending = &format!("ended as {}", group.status().as_str());
                let reason = Reason::Parent { job: parent, ending, run_on: rules.run_on };
                turn.pass_child(&job, cause.clone(), &reason.to_string());
                continue;
            }
            if self.flows.meet(&job.spec, parent, Some(group.id)) {
                self.start_child(turn, &job, cause.clone());
            }
        }
    }

    /// Starts the children that required a success of `parent`, after a run that had counted as
    /// failed turned out to have succeeded. Other children have already run. Only for clusters that
    /// do not match the runs of parents yet.
    pub(super) fn follow_late_unmatched(
        &mut self,
        turn: &mut Turn,
        parent: &JobName,
        group: Group,
    ) {
        let cause = Cause { after: Some(group.id), ..Cause::default() };
        let children: Vec<JobName> = self.children_of(parent).cloned().collect();
        for child in children {
            let Some(job) = self.job(&child).cloned() else { continue };
            let rules = job.spec.rules();
            if rules.run_on == RunOn::Success && self.flows.meet(&job.spec, parent, Some(group.id))
            {
                self.start_child(turn, &job, cause.clone());
            }
        }
    }
}

/// Below [`Level::TRANSACTIONS`], many edits are one batch.
impl State {
    /// Applies a batch of level 8, whose conditions are about the state before all of its edits.
    pub(super) fn batch(
        &mut self,
        turn: &mut Turn,
        edits: &[(Edit, Timing)],
    ) -> Result<Applied, Reject> {
        if !edits.iter().all(|(edit, _)| self.meets_condition(edit)) {
            return Err(Reject::Changed);
        }
        turn.begin_change(edits.iter().map(|(edit, _)| edit));
        self.all_or_none(turn, |state, turn| {
            edits.iter().try_for_each(|(edit, timing)| state.edit(turn, edit, *timing))
        })?;
        Ok(Applied::Saved(turn.index))
    }
}

/// Returns whether an execution may be retried below [`Level::LOST`]: not a lost one, but one that
/// got no node.
pub(super) fn retries_before_lost(execution: &Execution) -> bool {
    execution.outcome == Outcome::Failed
}

/// Returns the execution that a notification names before [`Level::VERDICTS`]. Its id has to differ
/// between the rounds of a run, so a further round takes that of its last step.
pub(super) fn execution_before_verdicts(execution: &Execution) -> ExecutionId {
    let rounds = execution.course.workflow.iter().filter(|run| run.round > 1);
    let parts = rounds.flat_map(|run| &run.steps).flat_map(|step| &step.parts);
    parts.filter_map(|part| part.execution).max().unwrap_or(execution.id)
}
