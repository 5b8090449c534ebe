//! What the checkers `steps`, `teams` and `fleet` are shown, in the place of the reference model.

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::{JobName, LogIndex, Term};
use cronclave_core::state::command::Stamped;

use super::Checkers;
use crate::check::applied_entry::AppliedEntry;

impl Checkers {
    /// Returns whether jobs have steps, and all committed entries are known and form one log.
    pub(super) fn has_steps(&self) -> bool {
        self.setup.has_steps && self.is_one_log && self.commits.is_whole()
    }

    pub(super) fn has_teams(&self) -> bool {
        self.setup.teams.1 > 0
    }

    /// The entry at `index` has just been committed. Of the model, only its clock is kept.
    pub(super) fn replay_steps(&mut self, index: LogIndex, term: Term, entry: &Stamped) {
        self.equal_states.on_entry(&mut self.judge, (index, entry), &self.model, &[]);
        let states = self.equal_states.previous().zip(self.equal_states.newest());
        let Some((before, (state, changes))) = states else { return };
        self.model.last_stamp = state.last_stamp();
        let applied = AppliedEntry { index, term, state, changes };
        self.deadlines.on_entry(&mut self.judge, state, entry.stamp);
        self.step_runs.on_entry(&mut self.judge, (before, &applied), entry);
        if self.setup.teams.1 > 0 {
            self.teams.on_entry(&mut self.judge, (before, &applied), entry);
        }
        if self.setup.has_fleet {
            self.fleet.on_entry(&mut self.judge, (before, &applied), self.setup.early_max);
        }
    }

    /// A process has started on the machine `host`, which has `max` slots and now runs these jobs.
    pub(crate) fn on_processes<'a>(
        &mut self,
        host: usize,
        max: u32,
        jobs: impl Iterator<Item = &'a JobName>,
    ) {
        self.fleet.on_processes(&mut self.judge, host, max, jobs);
    }

    /// The plan changes a machine or a link.
    pub(crate) fn on_machines_changed(&mut self) {
        self.fleet.on_machines_changed();
    }

    /// The process whose start was just observed on `host` has got these instructions.
    pub(crate) fn on_launch(&mut self, spec: &LaunchSpec, host: usize) {
        if self.has_teams() {
            self.teams.on_launch(&mut self.judge, spec, host);
        }
        if self.has_steps() {
            self.step_runs.on_launch(&mut self.judge, spec);
        }
    }

    /// Returns a run from before the end of the plan that has not ended.
    pub(super) fn unended_run(&self) -> Option<String> {
        let (state, _) = self.equal_states.newest().filter(|_| self.has_steps())?;
        self.step_runs.unended(state, self.setup.end?)
    }
}
