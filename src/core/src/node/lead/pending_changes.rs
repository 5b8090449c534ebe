//! Changes that are in the leader's log and not yet in its state: [`PendingChanges`].

use std::collections::{BTreeMap, BTreeSet};

use cronclave_scheduler::state::command_properties::ChangedTimes;

use crate::id::{CommandId, JobName};
use crate::planted::stress::{Limit, limit};
use crate::state::State;
use crate::state::command::{ClusterRule, Command};
use crate::state::parts::Part;
use crate::time::Wall;

/// The most jobs of a change that get an entry each in an index. More would make the turn too long.
const INDEXED_MAX: usize = 4_096;

/// A changed job, and the first of its new scheduled times.
type Changed = (JobName, Option<Wall>);

/// Changes that this leader has proposed and that are not applied yet: those of jobs, with the
/// first of the new scheduled times, those of the time zone or the calendars of the cluster,
/// deletions of notification rules, and parts of transactions.
#[derive(Debug, Default)]
pub(super) struct PendingChanges {
    zones: BTreeSet<CommandId>,
    /// The jobs of each change, sorted by name.
    jobs: BTreeMap<CommandId, Vec<Changed>>,
    /// The same by job, except for the `large` changes.
    firsts: BTreeMap<(JobName, CommandId), Option<Wall>>,
    large: BTreeSet<CommandId>,
    deleted_rules: BTreeMap<CommandId, BTreeSet<String>>,
    /// The parts that others will follow, each with its transaction.
    parts: BTreeMap<CommandId, CommandId>,
}

impl PendingChanges {
    pub(super) fn on_proposed(&mut self, id: CommandId, state: &State, command: &Command) {
        if let Command::Transaction(Part { transaction, is_last: false, .. }) = command {
            self.parts.insert(id, *transaction);
        }
        let mut jobs = Vec::new();
        for (edit, timing) in state.edits_of(command) {
            match edit.renames() {
                // The job may be due, and nobody can claim that under its new name yet.
                Some((from, to)) => {
                    jobs.extend([(from.clone(), None), (to.clone(), Some(Wall::EPOCH))]);
                }
                None => {
                    let command = Command::defining(&edit.after.definition, *timing);
                    jobs.extend(self.on_command(id, &command));
                }
            }
        }
        jobs.extend(self.on_command(id, command));
        // The same write can be proposed again.
        let earlier = self.jobs.get(&id).into_iter().flat_map(|jobs| jobs.iter().cloned());
        jobs.extend(earlier);
        if !jobs.is_empty() {
            self.on_jobs(id, jobs);
        }
    }

    fn on_jobs(&mut self, id: CommandId, mut jobs: Vec<Changed>) {
        // A change can have several edits of one job. The earliest time comes first, and stays.
        jobs.sort_unstable_by(|a, b| (&a.0, a.1.is_none(), a.1).cmp(&(&b.0, b.1.is_none(), b.1)));
        jobs.dedup_by(|later, first| later.0 == first.0);
        if jobs.len() > limit(Limit::PassJobs, INDEXED_MAX) {
            self.large.insert(id);
        } else {
            self.firsts.extend(jobs.iter().map(|(job, first)| ((job.clone(), id), *first)));
        }
        self.jobs.insert(id, jobs);
    }

    /// Notes what a command changes in the cluster, and returns the job that it changes.
    fn on_command(&mut self, id: CommandId, command: &Command) -> Option<Changed> {
        if let Command::Rule(ClusterRule::Notify { name, rule: None }) = command {
            self.deleted_rules.entry(id).or_default().insert(name.clone());
        }
        match command.changed_times()? {
            ChangedTimes::OfJob { job, first } => Some((job.clone(), first)),
            ChangedTimes::OfCluster => {
                self.zones.insert(id);
                None
            }
        }
    }

    /// The change was applied, or the log did not accept it.
    pub(super) fn on_settled(&mut self, id: CommandId) {
        self.zones.remove(&id);
        self.parts.remove(&id);
        self.deleted_rules.remove(&id);
        let jobs = self.jobs.remove(&id).unwrap_or_default();
        // A write that was proposed twice may have been small the first time.
        if !(self.large.remove(&id) && self.firsts.is_empty()) {
            for (name, _) in jobs {
                self.firsts.remove(&(name, id));
            }
        }
    }

    /// Returns whether a pending change gives the job a scheduled time up to `at`. Nobody can claim
    /// that time yet.
    pub(super) fn is_due(&self, job: &JobName, at: Wall) -> bool {
        self.of_job(job).any(|first| first.is_some_and(|first| first <= at))
    }

    /// Returns whether a change of the job's definition is pending.
    pub(super) fn is_changing(&self, job: &JobName) -> bool {
        self.of_job(job).next().is_some()
    }

    /// Returns whether a change of the cluster's time zone or calendars is pending.
    pub(super) fn changes_zone(&self) -> bool {
        !self.zones.is_empty()
    }

    /// Returns whether a part of a transaction is pending, other than the write `id`.
    pub(super) fn has_other_part(&self, transaction: CommandId, id: CommandId) -> bool {
        self.parts.iter().any(|(other, of)| *of == transaction && *other != id)
    }

    /// Returns whether the deletion of this notification rule is pending.
    pub(super) fn deletes_rule(&self, name: &str) -> bool {
        self.deleted_rules.values().any(|names| names.contains(name))
    }

    fn of_job(&self, job: &JobName) -> impl Iterator<Item = Option<Wall>> {
        let from = self.firsts.range((job.clone(), CommandId::default())..);
        let small = from.take_while(move |((name, _), _)| name == job).map(|(_, first)| *first);
        small.chain(self.large.iter().filter_map(move |id| {
            let jobs = self.jobs.get(id)?;
            jobs.binary_search_by(|(name, _)| name.cmp(job)).ok().map(|at| jobs[at].1)
        }))
    }
}
