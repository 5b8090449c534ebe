//! The warning that a job with several parents does not follow the repair of one of them.

use std::collections::BTreeSet;

use super::past::Past;
use super::work::Work;
use crate::id::JobName;
use crate::time::Wall;

impl Past {
    /// Names a job that waits for this child and for another branch from the same root job. It
    /// follows only in a run of that root job, while it holds or awaits the end of that branch.
    pub(super) fn warn_of_joins(&self, work: &mut Work, time: Wall) {
        let (state, own) = (&self.state, &self.job.spec.name);
        let roots = state.firsts_of(own);
        if roots.contains(own) {
            return;
        }
        // A further round stays with the run of the root job that has started it.
        let lineage = work.rest.round.as_ref().and_then(|it| it.record.course.lineage.as_ref());
        let is_decided = |join: &JobName| {
            self.recorded.get(join).is_some_and(|times| times.contains(&time))
                || self.followed.has(join, time)
        };
        let is_apart = |edge: (&JobName, &JobName), root| {
            let own = lineage.and_then(|it| it.origins.get(root).copied());
            let (newest, its_time) = state.newest_run(root);
            let run = own.or((its_time == Some(time)).then_some(newest));
            run.is_none_or(|run| is_decided(edge.0) && !state.join_holds(edge, (root, run)))
        };
        let branch = BTreeSet::from_iter(state.with_descendants(std::iter::once(own)));
        let is_beside = |join: &JobName, parent: &JobName| {
            let of_parent = state.firsts_of(parent);
            !branch.contains(parent)
                && roots
                    .iter()
                    .any(|root| of_parent.contains(root) && is_apart((join, parent), root))
        };
        let join = branch
            .iter()
            .filter(|it| *it != own)
            .filter_map(|it| state.job(it))
            .map(|it| &it.spec)
            .find(|spec| {
                self.recorded.contains_key(&spec.name)
                    && spec.rules().parents.iter().any(|it| is_beside(&spec.name, it))
                    && !work.spared().contains(&spec.name)
            });
        let warning = join.map(|it| {
            let name = &it.name;
            format!(
                "the job {name} has other parents too, so it does not follow this run: afterwards, \
                 use cronclave job run {name} --for {time}"
            )
        });
        work.warning = work.warning.take().into_iter().chain(warning).reduce(|a, b| a + "; " + &b);
    }
}
