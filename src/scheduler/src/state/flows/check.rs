//! The invariants of [`Flows`].

use std::collections::BTreeSet;

use super::Flows;
use crate::id::JobName;
use crate::state::catalog::Catalog;
use crate::state::invariants::{Checked, each, same};

impl Flows {
    /// Rebuilds the graph from the jobs and compares it, and checks what is stored about them.
    pub(crate) fn check(&self, catalog: &Catalog) -> Checked {
        let (mut rebuilt, jobs) = (Self::default(), catalog.jobs());
        let children = jobs.iter().filter(|(_, job)| rebuilt.relate(None, Some(&job.spec)));
        let children: BTreeSet<JobName> = children.map(|(name, _)| name.clone()).collect();
        rebuilt.update_firsts(&children, catalog);
        // A job in a cycle never has all its parents before it.
        each("no job depends on itself", jobs, |job, _| {
            children.contains(job) == rebuilt.firsts.contains_key(job)
        })?;
        same("flows.children", &self.children, &rebuilt.children)?;
        same("flows.linked_by", &self.linked_by, &rebuilt.linked_by)?;
        same("flows.firsts", &self.firsts, &rebuilt.firsts)?;
        each("a join has a job, and is not empty", &self.joins, |job, join| {
            jobs.contains_key(job) && !join.is_empty()
        })?;
        each("a newest run has a job", &self.newest_runs, |job, _| jobs.contains_key(job))?;
        each("results have a job", &self.results, |job, _| jobs.contains_key(job))?;
        each("an amended job exists", &self.amended, |job, _| jobs.contains_key(job))?;
        // So no step of a pass has to wake a backfill.
        each("a backfill has a job, which waits for no pass", &self.backfills, |job, it| {
            *job == it.plan.job && jobs.get(job).is_some_and(|job| catalog.retimed(job).is_none())
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::state::tests::invariants::finds;
    use crate::state::tests::invariants::first;
    use crate::state::tests::name;

    #[test]
    fn each_damage_is_found() {
        finds("flows.children", |it| it.flows.children = Default::default());
        finds("flows.firsts", |it| it.flows.firsts = Default::default());
        finds("depends on itself", |it| {
            let mut job = it.job(&name("b")).cloned().unwrap();
            Arc::make_mut(&mut Arc::make_mut(&mut job).spec).name = name("a");
            it.insert_job(&job);
        });
        finds("a join has", |it| drop(it.flows.joins.insert(name("b"), Arc::default())));
        finds("a newest run", |it| {
            it.flows.newest_runs.extend([(name("x"), it.flows.newest_runs[&name("a")])])
        });
        finds("results have", |it| it.flows.set_results(&name("x"), Some(Default::default())));
        finds("an amended job", |it| it.flows.amend(&name("x"), Default::default()));
        finds("a backfill has", |it| first(&mut it.flows.backfills).plan.job = name("x"));
    }
}
