//! Removes ended [pauses](crate::state::pauses) that no job needs any more.
//!
//! The scheduled times in a pause are skipped after its end, by the leader. Any number of pauses
//! can end before that, so each one is kept while a job has undecided times in it.

use std::collections::BTreeSet;

use imbl::OrdMap;

use crate::model::job::Job;
use crate::model::pause_scope::Scope;
use crate::state::State;
use crate::state::capacity::pauses::{Pause, Pauses};
use crate::state::level::Level;
use crate::time::Wall;

impl State {
    /// Limits the number of ended pauses, after one may have ended.
    pub(super) fn trim_pauses(&mut self) {
        let Some(pause) = self.capacity.change_pauses(Pauses::take_surplus) else { return };
        if self.level < Level::NO_SILENT_LIMITS {
            return;
        }
        // A job that a pass has not reached may get an earlier time.
        if self.capacity.change_pauses(|pauses| pauses.keep(pause))
            && !self.catalog.pass().retimes()
        {
            let older = self.pauses().older().clone();
            let needed = self.needed_pauses(&older);
            self.capacity.change_pauses(|pauses| pauses.sweep(&needed));
        }
    }

    /// Returns the scope and the end of each older pause in which a job may have undecided times.
    fn needed_pauses<'a>(
        &self,
        by_scope: &'a OrdMap<Scope, Vec<Pause>>,
    ) -> BTreeSet<(&'a Scope, Option<Wall>)> {
        let (mut needed, mut last_shared_end) = (BTreeSet::new(), None);
        for (scope, pauses) in by_scope {
            match scope {
                Scope::Job(name) => {
                    needed.extend(self.job(name).into_iter().flat_map(|it| self.needs(it, pauses)));
                }
                Scope::Cluster | Scope::Label(_) | Scope::Team(_) => {
                    last_shared_end = last_shared_end.max(pauses.last().and_then(|it| it.until));
                }
            }
        }
        if let Some(end) = last_shared_end {
            let names = self.catalog.timetable().all_before(end).chain(self.catalog.late());
            for job in names.filter_map(|name| self.job(name)) {
                let lists =
                    self.pauses().scopes_of(&job.spec).filter_map(|scope| by_scope.get(&scope));
                needed.extend(lists.flat_map(|pauses| self.needs(job, pauses)));
            }
        }
        needed
    }

    /// Returns those of `pauses` in which `job` may have undecided times that no pause in force
    /// covers. So a job that stays paused for months does not keep all pauses of that time.
    fn needs<'a>(
        &self,
        job: &Job,
        pauses: &'a [Pause],
    ) -> impl Iterator<Item = (&'a Scope, Option<Wall>)> + use<'a> {
        let lasts = |pause: &&Pause| pause.until.is_none_or(|end| end > self.last_stamp);
        let open = self.pauses().scopes_of(&job.spec).filter_map(|scope| self.pauses().get(&scope));
        let covered_from = open.filter(lasts).map(|pause| pause.from).min();
        let is_uncovered = move |at: Wall| covered_from.is_none_or(|from| at < from);
        let first = first_undecided(job).filter(|at| is_uncovered(*at));
        let decided = pauses.partition_point(|pause| first.is_none() || pause.until <= first);
        let needed = pauses[decided..].iter().take_while(move |pause| is_uncovered(pause.from));
        needed.map(|pause| (&pause.scope, pause.until))
    }
}

/// Returns the time before which all scheduled times of a job are decided.
fn first_undecided(job: &Job) -> Option<Wall> {
    job.late.first().into_iter().chain(job.next).min()
}
