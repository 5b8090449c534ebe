//! The invariants between the parts of the state: [`State::check`].

use crate::id::{ExecutionId, JobName};
use crate::model::execution::Execution;
use crate::model::pause_scope::Scope;
use crate::state::State;
use crate::state::invariants::{BrokenInvariant, Checked, each, same};
use crate::state::level::Level;

impl State {
    /// Checks each part, and then the invariants between them. It costs about as much as loading a
    /// snapshot, and is meant for tests, simulations and fuzzers. The view of a role is incomplete,
    /// and need not pass.
    ///
    /// # Errors
    /// The first invariant that does not hold.
    #[doc(hidden)]
    pub fn check(&self) -> Result<(), BrokenInvariant> {
        let Self { catalog, runs, capacity, flows, security, alerts, writes, .. } = self;
        catalog.check(capacity.pauses())?;
        runs.check(self.level)?;
        security.check()?;
        same("capacity.teams", capacity.teams(), self.teams())?;
        let open = self
            .open()
            .map(|execution| (execution, self.job_of(execution), self.place_of(execution)));
        capacity.check(catalog.jobs().keys(), open, runs.lost().values())?;
        flows.check(catalog)?;
        alerts.check()?;
        writes.check()?;
        self.check_references()
    }

    /// Checks that no part keeps anything for a job, run or setting that another one has removed.
    fn check_references(&self) -> Checked {
        let Self { runs, flows, alerts, writes, .. } = self;
        let is_job = |name: &JobName| self.job(name).is_some();
        let is_open = |run: &ExecutionId| runs.groups().contains_key(run);
        let has_job =
            |it: &Execution| self.job(&it.job).is_some_and(|job| job.created == it.job_created);
        each("an execution without a node has a job", runs.open(), |_, it| {
            it.node.is_some() || has_job(it)
        })?;
        each("a lost execution has a job", runs.lost(), |_, it| {
            has_job(it) || it.finished_at.is_none()
        })?;
        each("a run that counts for a limit is open", self.limits().held(), |run, _| {
            is_open(run) || self.found().any(|it| it.is_part_of(*run))
        })?;
        each("the active runs of a backfill are open", flows.backfills(), |_, it| {
            it.active.iter().all(is_open)
        })?;
        each("joins have replaced unmatched ends", flows.met(), |_, _| self.level < Level::JOINS)?;
        each("a step waits only for a called run that is open", runs.open(), |_, it| {
            it.link().and_then(|it| it.called).as_ref().is_none_or(is_open)
        })?;
        each("a problem has a job", alerts.problems(), |job, _| is_job(job))?;
        each("deliveries have a job", writes.deliveries(), |job, _| is_job(job))?;
        each("texts have a job", writes.sources(), |job, _| is_job(job))?;
        let pauses = self.pauses().open().map(|pause| (&pause.scope, ()));
        each("a paused job exists", pauses, |it, ()| !matches!(it, Scope::Job(job) if !is_job(job)))
    }
}
