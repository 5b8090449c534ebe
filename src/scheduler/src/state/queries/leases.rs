//! Where a [lease](crate::dispatch::lease) does not suffice: what has survived its end, what still
//! runs of a deleted job, and the nodes that could not stop a job.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::id::JobName;
use crate::model::execution::Execution;
use crate::model::job::{Concurrency, Job, JobSpec};
use crate::model::node_tags::{node_count, version};
use crate::model::nodes::KnownNode;
use crate::model::placement::Demand;
use crate::state::State;
use crate::state::level::Level;

/// The first version with leases: its major and minor number.
const WITH_LEASES: (u32, u32) = (0, 7);

/// The first version that ends all descendants of a command, and verifies that.
const WITH_PROOF: (u32, u32) = (0, 8);

/// The most pairs of a job and a node that one search compares, so that `status` stays quick.
const COMPARED_MAX: usize = 100_000;

/// What a node lacks to stop a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lack {
    /// It does not start a job with a lease.
    Leases,
    /// Its version lets some processes escape.
    Version,
    /// It may not kill the processes of other accounts.
    Rights,
}

impl Lack {
    fn of(node: &KnownNode, level: Level) -> Option<Self> {
        let (rules, version) = (node.profile.restrictions.as_deref(), version(&node.profile.tags));
        if rules.is_some_and(|it| it.cannot_enforce_leases)
            || version.is_some_and(|it| it < WITH_LEASES)
        {
            Some(Self::Leases)
        } else if version.is_some_and(|it| it < WITH_PROOF) {
            // Until then the whole upgrade is unfinished, which is a problem of its own.
            (level >= Level::SURVIVORS).then_some(Self::Version)
        } else {
            rules.is_some_and(|it| it.cannot_kill_others).then_some(Self::Rights)
        }
    }
}

/// Executions.
impl State {
    /// Returns the active executions of which something has survived their end.
    #[doc(hidden)]
    pub fn survivors(&self) -> impl Iterator<Item = &Arc<Execution>> {
        let open = self.runs.surviving().iter().filter_map(|id| self.open_execution(*id));
        self.found().filter(|it| it.course.survivor.is_some()).chain(open)
    }

    /// Returns an active execution with a lease that a deleted job of the same name has left, if
    /// the runs of `job` must not overlap with it. A called one stands for the run of its caller.
    pub(crate) fn leased_predecessor(&self, job: &Job) -> Option<&Arc<Execution>> {
        if self.level < Level::SURVIVORS {
            return None;
        }
        // They are older than the job, so the search ends before its own executions.
        let ids = self.runs.open_by_job().of(&job.spec.name);
        let open = ids.take_while(|id| id.claim <= job.created);
        let open = open.filter_map(|id| self.open_execution(id));
        open.chain(self.runs.found_named(&job.spec.name)).find(|it| {
            it.job_created != job.created
                && it.course.lease.is_some()
                && (job.spec.concurrency != Concurrency::Allow || it.caller().is_some())
        })
    }
}

/// Nodes.
impl State {
    /// Returns the warnings about nodes that could not stop a job that has or inherits a lease, or
    /// the jobs that inherit it in turn.
    pub(super) fn lease_warnings(&self, spec: &JobSpec) -> Vec<String> {
        if spec.rules().lease.is_none() && !self.has_leased_caller(&spec.name) {
            return Vec::new();
        }
        let (nodes, mut left) = (self.lacking_nodes(), COMPARED_MAX);
        let mut warnings = Vec::from_iter(self.unenforced(spec, &nodes, &mut left));
        for heir in self.heirs_of(spec) {
            let text = self.unenforced(heir, &nodes, &mut left);
            warnings.extend(text.map(|text| format!("called job {}: {text}", heir.name)));
        }
        warnings
    }

    /// Returns the enabled jobs that have or inherit a lease, and could go to a node that cannot
    /// stop them. Each comes with the reason.
    #[doc(hidden)]
    pub fn unenforced_leases(&self) -> Vec<(&JobName, String)> {
        let leased = self.catalog.leased();
        let nodes = if leased.is_empty() { Vec::new() } else { self.lacking_nodes() };
        let (mut found, mut seen, mut left) = (Vec::new(), BTreeSet::new(), COMPARED_MAX);
        if nodes.is_empty() {
            return found;
        }
        for job in leased.iter().filter_map(|it| self.job(it)).filter(|it| !it.spec.disabled) {
            let heirs = self.heirs_of(&job.spec).filter(|it| seen.insert(&it.name));
            for spec in std::iter::once(&*job.spec).chain(heirs) {
                found.extend(self.unenforced(spec, &nodes, &mut left).map(|it| (&spec.name, it)));
            }
        }
        found
    }

    /// Returns whether a job with a lease runs this one, directly or not.
    fn has_leased_caller(&self, job: &JobName) -> bool {
        let (mut seen, mut open) = (BTreeSet::new(), vec![job]);
        while let Some(called) = open.pop() {
            let calls = |it: &&Arc<JobSpec>| {
                self.is_same_team(&it.name, called)
                    && it.rules().steps.links().any(|link| link.is_call && link.job == *called)
            };
            for caller in self.jobs_linking(called).filter(calls) {
                if caller.rules().lease.is_some() {
                    return true;
                }
                open.extend(seen.insert(&caller.name).then_some(&caller.name));
            }
        }
        false
    }

    /// Returns the jobs without a lease of their own that this one runs, directly or not.
    pub(super) fn heirs_of<'a>(
        &'a self,
        spec: &JobSpec,
    ) -> impl Iterator<Item = &'a JobSpec> + use<'a> {
        let names = self.called_by(&spec.name, spec.rules().steps.all()).into_keys();
        let jobs = names.filter_map(|name| Some(&*self.job(&name)?.spec));
        jobs.filter(|it| it.rules().lease.is_none() && !it.disabled)
    }

    fn lacking_nodes(&self) -> Vec<(&KnownNode, Lack)> {
        let present = self.known_nodes().filter(|it| it.gone_since.is_none());
        present.filter_map(|it| Some((&**it, Lack::of(it, self.level)?))).collect()
    }

    /// Returns why the lease of a job or of one of its steps would not hold on one of `nodes`.
    /// `left` is the number of comparisons that may still be made.
    fn unenforced(
        &self,
        spec: &JobSpec,
        nodes: &[(&KnownNode, Lack)],
        left: &mut usize,
    ) -> Option<String> {
        if nodes.is_empty() || *left == 0 {
            return None;
        }
        let only_rights = nodes.iter().all(|(_, lack)| *lack == Lack::Rights);
        spec.tasks().find_map(|(step, task)| {
            let change = Demand::of(&task).account_change();
            *left = left.saturating_sub(1);
            if only_rights && change.is_none() {
                return None;
            }
            *left = left.saturating_sub(nodes.len());
            let (node, lack) = self.weak_node_for(&task, nodes, change.is_some())?;
            let (node, change) = (&node.profile.name, change.unwrap_or_default());
            let text = match lack {
                Lack::Leases => format!(
                    "it cannot run on {node}, which cannot enforce a lease: see the log of that \
                     node, or upgrade it"
                ),
                Lack::Version => format!(
                    "on {node}, a process that leaves its process group or changes its account can \
                     outlive the lease: upgrade that node to version 0.8.0 or later"
                ),
                Lack::Rights => format!(
                    "{node} may not kill what runs under {change}, so that can outlive the lease: \
                     run its agent as root, or give it the capability CAP_KILL"
                ),
            };
            Some(step.map(|name| format!("step {name}: ")).unwrap_or_default() + &text)
        })
    }

    /// Returns the first of `nodes` that can get a job without steps, and lacks what it needs.
    fn weak_node_for<'a>(
        &self,
        task: &JobSpec,
        nodes: &[(&'a KnownNode, Lack)],
        changes_account: bool,
    ) -> Option<(&'a KnownNode, Lack)> {
        let demand = Demand::of(task);
        // The leader chooses a node that enforces leases, if the job leaves it a choice.
        let is_avoided = std::cell::LazyCell::new(|| {
            let is_able = |it: &Arc<KnownNode>| Lack::of(it, self.level) != Some(Lack::Leases);
            node_count(&task.tags).is_some() && self.nodes_for(task).any(is_able)
        });
        nodes.iter().copied().find(|(node, lack)| {
            demand.matches(&(*node, self.teams()))
                && match lack {
                    Lack::Leases => !*is_avoided,
                    Lack::Version => demand.starts_command(),
                    Lack::Rights => changes_account,
                }
                && self.is_node_for(node, task)
        })
    }
}
