//! Changes that are in the leader's log and not yet in its state: [`PendingChanges`].

use std::collections::{BTreeMap, BTreeSet};

use cronclave_scheduler::state::command_properties::ChangedTimes;

use crate::id::{CommandId, JobName};
use crate::state::State;
use crate::state::command::{ClusterRule, Command};
use crate::time::Wall;

/// Changes that this leader has proposed and that are not applied yet: those of jobs, with the
/// first of the new scheduled times, those of the time zone or the calendars of the cluster, and
/// deletions of notification rules.
#[derive(Debug, Default)]
pub(super) struct PendingChanges {
    zones: BTreeSet<CommandId>,
    jobs: BTreeMap<CommandId, Vec<JobName>>,
    firsts: BTreeMap<(JobName, CommandId), Option<Wall>>,
    deleted_rules: BTreeMap<CommandId, BTreeSet<String>>,
}

impl PendingChanges {
    pub(super) fn on_proposed(&mut self, id: CommandId, state: &State, command: &Command) {
        for (edit, timing) in state.edits_of(command) {
            match edit.renames() {
                // The job may be due, and nobody can claim that under its new name yet.
                Some((from, to)) => {
                    self.on_job(id, from, None);
                    self.on_job(id, to, Some(Wall::EPOCH));
                }
                None => self.on_command(id, &Command::defining(&edit.after.definition, *timing)),
            }
        }
        self.on_command(id, command);
    }

    fn on_job(&mut self, id: CommandId, job: &JobName, first: Option<Wall>) {
        self.jobs.entry(id).or_default().push(job.clone());
        // A change can have several edits of one job.
        let earliest = self.firsts.entry((job.clone(), id)).or_default();
        *earliest = earliest.iter().copied().chain(first).min();
    }

    fn on_command(&mut self, id: CommandId, command: &Command) {
        if let Command::Rule(ClusterRule::Notify { name, rule: None }) = command {
            self.deleted_rules.entry(id).or_default().insert(name.clone());
        }
        match command.changed_times() {
            Some(ChangedTimes::OfJob { job, first }) => self.on_job(id, job, first),
            Some(ChangedTimes::OfCluster) => drop(self.zones.insert(id)),
            None => {}
        }
    }

    /// The change was applied, or the log did not accept it.
    pub(super) fn on_settled(&mut self, id: CommandId) {
        self.zones.remove(&id);
        self.deleted_rules.remove(&id);
        for name in self.jobs.remove(&id).unwrap_or_default() {
            self.firsts.remove(&(name, id));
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

    /// Returns whether the deletion of this notification rule is pending.
    pub(super) fn deletes_rule(&self, name: &str) -> bool {
        self.deleted_rules.values().any(|names| names.contains(name))
    }

    fn of_job(&self, job: &JobName) -> impl Iterator<Item = Option<Wall>> {
        let from = self.firsts.range((job.clone(), CommandId::default())..);
        from.take_while(move |((name, _), _)| name == job).map(|(_, first)| *first)
    }
}
