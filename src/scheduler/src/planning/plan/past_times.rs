//! Adds the remembered times of `@at` and `@after` of a backup to the plan that restores it.
//!
//! The times belong to a name, which no job may have. Such a name gets an edit that changes no
//! definition, so the times are saved in the same transaction as the jobs.

use std::collections::BTreeMap;

use super::edits::Plan;
use crate::id::JobName;
use crate::model::access::Role;
use crate::model::definitions::{Definition, Edit};
use crate::state::State;
use crate::state::level::Level;
use crate::state::past_times::SINGLE_TIMES_MAX;
use crate::time::Wall;

impl Plan {
    /// Completes a restore for saving: these times count as run under their names, as far as `role`
    /// may edit those. `whole` is the state that the plan is based on. The client must not see
    /// the added edits.
    #[doc(hidden)]
    pub fn add_past_times(
        &mut self,
        saved: &BTreeMap<JobName, Vec<Wall>>,
        whole: &State,
        role: &Role,
    ) {
        if whole.level() < Level::KEPT_TIMES {
            return;
        }
        let jobs = self.edits.iter().enumerate();
        let jobs = jobs
            .filter_map(|(at, edit)| Some((saved.get_key_value(&edit.after.job()?.name)?.0, at)));
        let positions: BTreeMap<&JobName, usize> = jobs.collect();
        for (name, times) in saved.iter().filter(|(name, _)| self.after.covers_name(role, name)) {
            // A time in the future has run under a wrong date.
            let is_new = |at: &Wall| *at <= self.now && !whole.past_times_of(name).contains(at);
            let times = Vec::from_iter(times.iter().copied().filter(is_new).take(SINGLE_TIMES_MAX));
            if times.is_empty() {
                continue;
            }
            let planned = positions.get(name).and_then(|at| self.edits.get_mut(*at));
            let present = self.before.item(&Definition::Job(name.clone(), None));
            let mut edit =
                planned.as_deref().cloned().unwrap_or_else(|| Edit::new(present.clone(), present));
            edit.progress.get_or_insert_default().past_times = times;
            if self.before.check_edit(role, &edit).is_err() {
                continue;
            }
            match planned {
                Some(planned) => *planned = edit,
                None => self.edits.push(edit),
            }
        }
    }
}
