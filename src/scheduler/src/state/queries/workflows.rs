//! Dependencies: jobs that run after other jobs, their parents.
//!
//! The log entry that ends a run also decides which jobs follow it. A child whose parents ended as
//! it requires gets an execution in that entry, which waits for its nodes. For a child that does
//! not run, the history gets a record with the reason. So a change of the leader neither loses a
//! run nor starts one twice.
//!
//! This module has the graph of the jobs, and the rule of clusters below [`Level::JOINS`], which
//! combine the last ends of the parents without regard to their runs. `child_runs` has the rule
//! from that level on.
//!
//! **Invariants**
//! - `children` holds each job under each of its parents. It is derived from the jobs.
//! - Each parent exists, and no job depends on itself, directly or through other jobs.
//! - Below [`Level::JOINS`], `met` holds, for children with several parents, the parents that have
//!   ended as required since the child's last run. From that level on it is empty.
//!
//! [`Level::JOINS`]: super::level::Level::JOINS

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use crate::id::{ExecutionId, JobName};
use crate::jobs::access::Role;
use crate::jobs::execution::Trigger;
use crate::jobs::job::{Job, JobSpec};
use crate::jobs::options::RunOn;
use crate::jobs::run_status::Group;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::state::admission::{Admission, Reason};
use crate::state::command_result::{Applied, Fate, Reject};
use crate::state::turn::{Cause, Turn};

/// Reasons for which a job cannot have these parents.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParentError {
    /// A parent does not exist.
    #[error("specified parent job not found: {0}")]
    NotFound(JobName),
    /// The job would depend on itself.
    #[error("the job would run after itself: {}", circle(.0))]
    Circle(Vec<JobName>),
}

fn circle(names: &[JobName]) -> String {
    let names: Vec<&str> = names.iter().map(JobName::as_str).collect();
    names.join(" after ")
}

/// Sorts jobs into levels, so that each job comes after its parents and no two jobs of a level
/// depend on each other. Parents outside `jobs` are ignored.
///
/// # Errors
/// If jobs depend on each other in a cycle: the names of these jobs, and of those that depend on
/// them.
pub fn in_levels<T>(
    jobs: BTreeMap<JobName, T>,
    spec_of: impl Fn(&T) -> &JobSpec,
) -> Result<Vec<Vec<T>>, Vec<JobName>> {
    let mut children: BTreeMap<JobName, Vec<JobName>> = BTreeMap::new();
    // For each job that is not sorted yet, the number of its parents that are not sorted either.
    let mut open: BTreeMap<JobName, (usize, T)> = BTreeMap::new();
    let names: BTreeSet<JobName> = jobs.keys().cloned().collect();
    for (name, job) in jobs {
        let parents: BTreeSet<&JobName> =
            spec_of(&job).rules().parents.iter().filter(|name| names.contains(name)).collect();
        for parent in &parents {
            children.entry((*parent).clone()).or_default().push(name.clone());
        }
        let count = parents.len();
        open.insert(name, (count, job));
    }
    let is_first = |(_, (count, _)): &(&JobName, &(usize, T))| *count == 0;
    let mut next: BTreeSet<JobName> =
        open.iter().filter(is_first).map(|(name, _)| name.clone()).collect();
    let mut levels = Vec::new();
    while !next.is_empty() {
        let mut level = Vec::with_capacity(next.len());
        for name in std::mem::take(&mut next) {
            for child in children.remove(&name).unwrap_or_default() {
                if let Some((count, _)) = open.get_mut(&child) {
                    *count -= 1;
                    if *count == 0 {
                        next.insert(child);
                    }
                }
            }
            level.extend(open.remove(&name).map(|(_, job)| job));
        }
        levels.push(level);
    }
    if open.is_empty() { Ok(levels) } else { Err(open.into_keys().collect()) }
}

impl State {
    /// Returns the jobs that depend on this one.
    pub fn children_of(&self, job: &JobName) -> impl Iterator<Item = &JobName> {
        self.children.get(job).into_iter().flat_map(|names| names.iter())
    }

    /// Checks the parents of a job. The cost is at most that of the smaller side of a new
    /// dependency: the jobs before the parent, or those after the child.
    ///
    /// # Errors
    /// If a parent does not exist, or depends on the job itself.
    pub fn check_parents(&self, spec: &JobSpec) -> Result<(), ParentError> {
        let parents = &spec.rules().parents;
        let is_missing = |name: &&JobName| **name != spec.name && !self.jobs.contains_key(*name);
        if let Some(missing) = parents.iter().find(is_missing) {
            return Err(ParentError::NotFound(missing.clone()));
        }
        let known = self.parents_of(&spec.name);
        let new: Vec<&JobName> = parents.iter().filter(|name| !known.contains(name)).collect();
        match self.is_before_any(&spec.name, &new).then(|| self.way_up(&spec.name, &new)) {
            Some(Some(circle)) => Err(ParentError::Circle(circle)),
            Some(None) | None => Ok(()),
        }
    }

    pub(super) fn parents_of(&self, job: &JobName) -> &[JobName] {
        self.jobs.get(job).map_or(&[], |job| &job.spec.rules().parents)
    }

    /// Returns whether one of `others` is `job` or depends on it. The search alternates between the
    /// children of the job and the parents of the others, and ends as soon as one side is
    /// exhausted.
    fn is_before_any(&self, job: &JobName, others: &[&JobName]) -> bool {
        let (mut below, mut above) = (BTreeSet::from([job]), BTreeSet::new());
        let (mut down, mut up) = (vec![job], Vec::new());
        for other in others {
            if *other == job {
                return true;
            }
            if above.insert(*other) {
                up.push(*other);
            }
        }
        while let (Some(low), Some(high)) = (down.pop(), up.pop()) {
            for child in self.children_of(low) {
                if above.contains(child) {
                    return true;
                }
                if below.insert(child) {
                    down.push(child);
                }
            }
            for parent in self.parents_of(high) {
                if below.contains(parent) {
                    return true;
                }
                if above.insert(parent) {
                    up.push(parent);
                }
            }
        }
        false
    }

    /// Returns the cycle from `job` through one of `parents` and its own parents back to `job`.
    fn way_up(&self, job: &JobName, parents: &[&JobName]) -> Option<Vec<JobName>> {
        let mut reached_from: BTreeMap<&JobName, &JobName> = BTreeMap::new();
        let mut open: Vec<(&JobName, &JobName)> = parents.iter().map(|it| (*it, job)).collect();
        while let Some((name, from)) = open.pop() {
            if name == job {
                let before = |name: &&JobName| reached_from.get(*name).copied();
                let mut way = vec![job.clone()];
                way.extend(std::iter::successors(Some(from), before).cloned());
                way.reverse();
                return Some(way);
            }
            if let Entry::Vacant(entry) = reached_from.entry(name) {
                entry.insert(from);
                open.extend(self.parents_of(name).iter().map(|parent| (parent, name)));
            }
        }
        None
    }

    /// Updates `children` after the parents of a job have changed.
    pub(super) fn relate(&mut self, old: Option<&JobSpec>, new: Option<&JobSpec>) {
        fn of(spec: Option<&JobSpec>) -> &[JobName] {
            spec.map_or(&[], |spec| &spec.rules().parents)
        }
        let Some(name) = new.or(old).map(|spec| &spec.name) else { return };
        for parent in of(old).iter().filter(|parent| !of(new).contains(parent)) {
            if let Some(names) = self.children.get_mut(parent) {
                names.remove(name);
                if names.is_empty() {
                    self.children.remove(parent);
                }
            }
        }
        for parent in of(new).iter().filter(|parent| !of(old).contains(parent)) {
            self.children.entry(parent.clone()).or_default().insert(name.clone());
        }
        if of(old) != of(new) {
            self.met.remove(name);
            self.rewired.insert(name.clone());
        }
    }

    /// Returns a job and all jobs that depend on it, without those that `role` may not delete.
    pub(super) fn own_tree(&self, role: Option<&Role>, job: &JobName) -> Vec<JobName> {
        let (mut open, mut seen, mut found) = (vec![job], BTreeSet::new(), Vec::new());
        while let Some(name) = open.pop() {
            if seen.insert(name) {
                open.extend(self.own_children(role, name));
                found.push(name.clone());
            }
        }
        found
    }

    /// Deletes a job and all jobs that depend on it.
    pub(super) fn delete_tree(
        &mut self,
        turn: &mut Turn,
        name: &JobName,
    ) -> Result<Applied, Reject> {
        let root = self.jobs.get(name).cloned().ok_or(Reject::JobNotFound)?;
        let tree = self.own_tree(turn.restricted_role(), name);
        tree.iter().try_for_each(|it| self.check_idle(it))?;
        let own: BTreeSet<&JobName> = tree.iter().collect();
        for name in &tree {
            let others = self.children_of(name).filter(|it| !own.contains(it)).cloned().collect();
            self.detach(turn, name, others, "was deleted");
            self.forget_job(turn, name);
        }
        Ok(Applied::Deleted(root))
    }

    /// Starts the children of `parent` after its run `group` has ended, or records why they do not
    /// run. Only for clusters that do not match the runs of parents yet.
    pub(super) fn follow_unmatched(&mut self, turn: &mut Turn, parent: &JobName, group: Group) {
        let cause = Cause { after: Some(group.id), ..Cause::default() };
        let children: Vec<JobName> = self.children_of(parent).cloned().collect();
        for child in children {
            let Some(job) = self.jobs.get(&child).cloned() else { continue };
            let rules = job.spec.rules();
            if !rules.run_on.admits(group.status()) {
                self.met(&child, parent, None);
                let ending = &format!("ended as {}", group.status().as_str());
                let reason = Reason::Parent { job: parent, ending, run_on: rules.run_on };
                turn.pass_child(&job, cause.clone(), &reason.to_string());
                continue;
            }
            if self.met(&child, parent, Some(group.id)) == rules.parents.len() {
                self.met.remove(&child);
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
            let Some(job) = self.jobs.get(&child).cloned() else { continue };
            let rules = job.spec.rules();
            if rules.run_on == RunOn::Success
                && !is_planted(Fault::LateSuccessStartsNoChild)
                && self.met(&child, parent, Some(group.id)) == rules.parents.len()
            {
                self.met.remove(&child);
                self.start_child(turn, &job, cause.clone());
            }
        }
    }

    /// Records whether the last run of `parent` ended as `child` requires: `run` is that run, or
    /// `None` if it did not. Returns how many parents have ended as required.
    fn met(&mut self, child: &JobName, parent: &JobName, run: Option<ExecutionId>) -> usize {
        let mut met = self.met.remove(child).unwrap_or_default();
        met.retain(|(name, _)| name != parent);
        met.extend(run.map(|run| (parent.clone(), run)));
        let count = met.len();
        if count > 0 {
            self.met.insert(child.clone(), met);
        }
        count
    }

    /// Creates the run of a child whose parents allow it. Returns the record if its own rules skip
    /// it.
    pub(super) fn start_child(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        cause: Cause,
    ) -> Option<ExecutionId> {
        let spec = &job.spec;
        let reason = if spec.disabled {
            "the job is disabled".to_owned()
        } else if let Some(starts) = spec.starts_at.filter(|at| *at > turn.stamp) {
            format!("the job starts at {starts}")
        } else if let Some(expired) = spec.expires_at.filter(|at| *at < turn.stamp) {
            format!("the job has expired at {expired}")
        } else if let Admission::Skip(hold) = self.admit_run(turn, job) {
            hold.to_string()
        } else {
            if is_planted(Fault::ChildOpenedTwice) {
                self.open_waiting(turn, job, Trigger::Parent, turn.stamp, cause.clone());
            }
            let rows = self.open_waiting(turn, job, Trigger::Parent, turn.stamp, cause);
            return (rows.fate == Fate::Ends).then_some(rows.first);
        };
        Some(turn.pass_child(job, cause, &reason))
    }
}
