//! What may still run of a cluster that this one has replaced, or from which it has restored jobs:
//! [leases](OldLeases), and the runs that agents have taken along.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::id::{JobName, NodeName};
use crate::model::job::{Concurrency, JobSpec};
use crate::model::lease_time::safe_after;
use crate::model::options::LEASE_MAX;
use crate::model::predecessors::OldRun;
use crate::state::State;
use crate::state::level::Level;
use crate::state::old_leases::{OldLease, OldLeases};
use crate::time::Wall;

impl State {
    /// The name of the problem for [`Self::awaited_leases`].
    #[doc(hidden)]
    pub const OLD_LEASES: &'static str = "old_leases";

    /// Returns the jobs for which an old cluster may still have a lease at `now`, each with the
    /// time at which that has certainly expired.
    #[doc(hidden)]
    pub fn awaited_leases(&self, now: Wall) -> BTreeMap<JobName, Wall> {
        let leases = self.old_leases(now);
        let is_recent = leases.replaced_at().is_some_and(|at| may_be_valid(at, now));
        let later = is_recent.then(|| self.catalog.leased().iter()).into_iter().flatten();
        let ends = leases.jobs().chain(later).filter_map(|name| {
            let (_, until) = leases.of(name, self.job(name).map(|it| &**it))?;
            (now < until).then(|| (name.clone(), until))
        });
        ends.collect()
    }

    /// Returns the leases of old clusters. Below level 12 they follow from the last gap.
    pub(in crate::state) fn old_leases(&self, now: Wall) -> Arc<OldLeases> {
        let gap = self.gaps().last().filter(|gap| may_be_valid(gap.until, now));
        let Some(gap) = gap.filter(|_| self.level < Level::OLD_CLUSTER) else {
            return Arc::clone(&self.incidents.old_leases);
        };
        let mut leases = OldLeases::default();
        leases.add(now, self.leases_of(gap.until, self.catalog.leased()));
        Arc::new(leases)
    }

    /// Returns the leases that these jobs, and the jobs that they call, can have had at `since`.
    pub(in crate::state) fn leases_of<'a>(
        &self,
        since: Wall,
        jobs: impl IntoIterator<Item = &'a JobName>,
    ) -> Vec<(JobName, OldLease)> {
        let mut lengths = BTreeMap::<&JobName, (&JobSpec, Duration)>::new();
        for job in jobs.into_iter().filter_map(|name| self.job(name)) {
            let Some(length) = job.spec.rules().lease else { continue };
            for spec in std::iter::once(&*job.spec).chain(self.heirs_of(&job.spec)) {
                let longest = &mut lengths.entry(&spec.name).or_insert((spec, length)).1;
                *longest = length.max(*longest);
            }
        }
        let lease = |(spec, length): (&JobSpec, Duration)| {
            // Runs that may overlap can fill a limit, and so can the items of a step.
            let own = if spec.concurrency == Concurrency::Allow { u32::MAX } else { 1 };
            let of_steps = self.labels_of_steps(spec).into_iter().map(|it| (it, u32::MAX));
            let of_job = self.limits().of(spec).into_keys().map(|it| (it.to_owned(), own));
            let places = BTreeMap::from_iter(of_job.chain(of_steps)).into_iter().collect();
            (spec.name.clone(), OldLease { places, ..OldLease::new(since, length) })
        };
        lengths.into_values().map(lease).collect()
    }

    /// Returns the limited labels that the steps of a workflow have themselves.
    fn labels_of_steps(&self, spec: &JobSpec) -> BTreeSet<String> {
        let steps = spec.tasks().filter(|(step, _)| step.is_some());
        steps.flat_map(|(_, it)| self.limits().of(&it).into_keys().map(str::to_owned)).collect()
    }

    /// Returns whether an old run of a job can have a place in the limit of a label: its own, or
    /// that of a workflow that has called it.
    pub(in crate::state) fn may_take_place(&self, job: &JobName, label: &str) -> bool {
        let renamed = self.incidents.old_leases.new_names(job);
        let mut seen = BTreeSet::from_iter(renamed.chain([job]).cloned());
        let mut open = Vec::from_iter(seen.iter().cloned());
        while let Some(name) = open.pop() {
            let Some(job) = self.job(&name) else { continue };
            if self.limits().of(&job.spec).contains_key(label)
                || self.labels_of_steps(&job.spec).contains(label)
            {
                return true;
            }
            for caller in self.jobs_linking(&name) {
                let calls = caller.rules().steps.links().any(|it| it.is_call && it.job == name);
                if calls && seen.insert(caller.name.clone()) {
                    open.push(caller.name.clone());
                }
            }
        }
        false
    }

    /// Returns a node with an old run of this job, or of a job that it calls.
    pub(in crate::state) fn old_run_of(&self, spec: &JobSpec) -> Option<&NodeName> {
        self.old_runs().next()?;
        let called = self.called_by(&spec.name, spec.rules().steps.all());
        let names = || called.keys().chain([&spec.name]);
        let old_names = names().filter_map(|it| self.incidents.old_leases.old_name(it));
        let all: BTreeSet<&JobName> = names().chain(old_names).collect();
        self.old_runs().find(|(_, run)| all.contains(&run.job)).map(|(node, _)| node)
    }

    /// Returns the runs of a replaced cluster on the nodes that answer. A node cannot hold back
    /// the jobs of a team that it does not serve.
    pub(in crate::state) fn old_runs(&self) -> impl Iterator<Item = (&NodeName, &OldRun)> {
        let nodes = self.capacity.known_nodes().with_old_runs();
        nodes.filter(|node| node.gone_since.is_none()).flat_map(|node| {
            let (profile, audience) = (&node.profile, node.profile.audience(self.teams()));
            let runs = profile.old_runs.iter().filter(move |it| audience.takes(&it.job));
            runs.map(|run| (&profile.name, run))
        })
    }
}

/// Returns whether the longest possible lease from before `since` can be valid at `now`.
fn may_be_valid(since: Wall, now: Wall) -> bool {
    now <= since + safe_after(LEASE_MAX)
}
