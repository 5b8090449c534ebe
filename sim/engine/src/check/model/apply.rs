//! Applies log entries to the reference model: [`Model::apply`].

use std::sync::Arc;

use cronclave_core::id::{ExecutionId, JobName, LogIndex, Revision};
use cronclave_core::jobs::execution::Trigger;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::state::command::{ClusterRule, Command, Counts, Stamped, Timing};
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::job::{Job, Served};
use super::job_times::retime;
use super::run_counts::{Group, RunCounts};
use super::state::Model;
use super::steps::{EntryContext, Step, WriteKind, WriteResult};

impl Model {
    /// Applies the command at `index`, and appends its effects to `steps`.
    pub(crate) fn apply(&mut self, index: LogIndex, entry: &Stamped, steps: &mut Vec<Step>) {
        self.last_stamp = self.last_stamp.max(entry.stamp);
        self.ended_runs.clear();
        self.drop_abandoned_parts();
        self.drop_owners_of_deleted();
        let known = entry.id.map_or(WriteResult::Done, |id| self.writes.look(id));
        let mut context = EntryContext { index, stamp: self.last_stamp, slot: 0, steps };
        let is_done = match known {
            WriteResult::Done => {
                self.permits(entry.by.as_deref(), &entry.command)
                    && self.carry_out(&mut context, &entry.command)
            }
            WriteResult::Repeated | WriteResult::Rejected => false,
        };
        self.follow_all(&mut context);
        // A rejection is final, too: a repeated copy of the write is not carried out later.
        if let (WriteResult::Done, Some(id)) = (known, entry.id) {
            self.writes.remember(id);
        }
        let fate = match (known, is_done) {
            (WriteResult::Repeated, _) => WriteResult::Repeated,
            (_, true) => WriteResult::Done,
            (_, false) => WriteResult::Rejected,
        };
        steps.extend(write_of(entry, fate));
    }

    /// Returns whether the command was accepted.
    pub(super) fn carry_out(&mut self, context: &mut EntryContext<'_>, command: &Command) -> bool {
        if moves_all_times(command) {
            self.staged.clear();
        }
        match command {
            Command::PutJob { spec, timing } => self.put(context, spec, *timing),
            Command::DeleteJob { name } => self.delete(context, name),
            Command::ToggleJob { name, revision, next } => {
                self.toggle(context, name, *revision, *next)
            }
            Command::Claim(claims) => {
                claims.iter().filter(|claim| self.decide_all(context, claim)).count() > 0
            }
            Command::Finished { execution, result } => {
                self.finish(context, *execution, result);
                true
            }
            Command::Started { execution, at } => {
                self.executions.start(*execution, *at, (context.index, context.stamp));
                if self.level >= Level::LOST && execution.claim < context.index {
                    self.executions.find(*execution, true);
                }
                true
            }
            Command::Settings { timezone } => {
                if self.zone != *timezone {
                    self.zone.clone_from(timezone);
                    if self.level >= Level::CLOCK {
                        self.follow_zone(context);
                    }
                    self.follow_zone_some_day(context.steps);
                }
                true
            }
            Command::SetClock { to } => {
                self.last_stamp = *to;
                self.set_clock(context, *to);
                self.put_back_zone_rules(context, *to);
                true
            }
            Command::Found { .. } | Command::Refound { .. } | Command::Admit { .. } => true,
            Command::Rule(rule) => self.rule(context, rule),
            Command::ZoneRules { update, .. } => self.update_zone_rules(context, update),
            Command::Batch(edits) => self.batch(context, edits),
            Command::Transaction(part) => self.part(context, part),
            Command::DeleteTree { name } => self.delete_tree(context, name),
            Command::Cancel { execution, reason } => self.cancel(context, *execution, reason),
            Command::Place(placements) => {
                placements.iter().for_each(|placement| self.place(context, placement));
                true
            }
            Command::Mark(marked) => {
                marked.iter().for_each(|(id, _)| self.executions.mark(*id, context.stamp));
                true
            }
            Command::ForgetRuns { name } => {
                if self.level >= Level::AWAITED_LOST {
                    self.executions.await_lost(name);
                }
                self.executions.forget_ended(name, context.index);
                let job = self.jobs.get_mut(name);
                job.map(|job| job.counts.forget()).is_some()
            }
            Command::Count { name, counts } => self.count(name, *counts),
            Command::Access(change) => self.access.change(context.index, change),
            // Notifications are compared by a checker of their own.
            Command::Told { .. } | Command::Delivery(_) | Command::Run(_) => true,
            Command::Nodes(_) | Command::Node(..) | Command::Acknowledge(_) => true,
            // In the model, a changed setting reaches all jobs at once.
            Command::Pass => true,
            Command::Raise { level, .. } => self.raise(*level),
        }
    }

    fn raise(&mut self, level: Level) -> bool {
        if level >= Level::CLOCK && self.level < Level::CLOCK {
            self.take_all_for_served();
        }
        if level >= Level::JOINS && self.level < Level::JOINS {
            self.begin_joins();
        }
        self.level = self.level.max(level);
        true
    }

    pub(super) fn count(&mut self, name: &JobName, counts: Counts) -> bool {
        let Some(job) = self.jobs.get_mut(name) else { return false };
        job.counts.raise(counts);
        if self.level >= Level::LOST && job.last_group.is_none() {
            let group = match counts.status {
                JobStatus::Untriggered => return true,
                JobStatus::Success => (1, 0),
                JobStatus::Failed => (0, 1),
                JobStatus::PartiallyFailed => (1, 1),
            };
            let (succeeded, failed) = group;
            // No execution has this id.
            job.last_group = Some((ExecutionId::default(), Group { open: 0, succeeded, failed }));
        }
        true
    }

    fn put(&mut self, context: &mut EntryContext<'_>, spec: &Arc<JobSpec>, timing: Timing) -> bool {
        let has_calendar = |name: &String| self.rules.calendars.contains_key(name);
        if !self.may_follow(spec) || !spec.rules().calendars.iter().all(has_calendar) {
            return false;
        }
        let revision = Revision(context.index.0);
        let old = self.jobs.get(&spec.name);
        if old.is_some_and(|old| old.spec == *spec) {
            return true;
        }
        let keeps = old
            .is_some_and(|old| old.spec.has_times_of(spec) && !old.spec.disabled && !spec.disabled);
        let fresh = Job {
            spec: Arc::clone(spec),
            created: context.index,
            revision,
            anchor: timing.anchor,
            cursor: context.stamp,
            next: None,
            late: Vec::new(),
            late_run: None,
            served: Served::default(),
            last_group: None,
            counts: RunCounts::default(),
        };
        let mut job = old.cloned().unwrap_or(fresh);
        if !job.spec.has_schedule_of(spec) {
            job.anchor = timing.anchor;
            job.served = Served::default();
        }
        if !keeps {
            self.stop(context, &spec.name);
        }
        job.spec = Arc::clone(spec);
        job.revision = revision;
        if !keeps {
            retime(context, &mut job, timing);
        }
        self.define(context, job);
        true
    }

    fn toggle(
        &mut self,
        context: &mut EntryContext<'_>,
        name: &JobName,
        revision: Revision,
        next: Option<Wall>,
    ) -> bool {
        let current = self.jobs.get(name).filter(|job| job.revision == revision);
        let Some(mut job) = current.cloned() else { return false };
        self.stop(context, name);
        let spec = Arc::make_mut(&mut job.spec);
        spec.disabled = !spec.disabled;
        job.revision = Revision(context.index.0);
        let timing = Timing { anchor: job.anchor, next };
        retime(context, &mut job, timing);
        self.define(context, job);
        true
    }

    fn define(&mut self, context: &mut EntryContext<'_>, job: Job) {
        let (name, revision) = (job.spec.name.clone(), Some(job.revision));
        context.steps.push(Step::Defined { job: name.clone(), revision });
        let after = Arc::clone(&job.spec);
        let before = self.jobs.insert(name.clone(), job).map(|job| job.spec);
        let parents = before.as_ref().map_or(&[][..], |spec| &spec.rules().parents);
        self.relate(&name, parents, &after.rules().parents);
    }

    /// Deletes a job, unless it has children.
    fn delete(&mut self, context: &mut EntryContext<'_>, name: &JobName) -> bool {
        self.children_of(name).is_empty() && self.remove(context, name)
    }

    fn delete_tree(&mut self, context: &mut EntryContext<'_>, name: &JobName) -> bool {
        let children = self.children_of(name);
        let was_there = self.remove(context, name);
        for child in children.iter().filter(|_| was_there) {
            self.delete_tree(context, child);
        }
        was_there
    }

    pub(crate) fn remove(&mut self, context: &mut EntryContext<'_>, name: &JobName) -> bool {
        let Some(job) = self.jobs.remove(name) else { return false };
        if !job.spec.disabled {
            let (job, until) = (name.clone(), context.stamp);
            context.steps.push(Step::Stopped { job, until, missed: None, is_deleted: true });
        }
        context.steps.push(Step::Defined { job: name.clone(), revision: None });
        self.relate(name, &job.spec.rules().parents, &[]);
        self.rules.forget(name);
        self.workflows.forget(name);
        for row in self.executions.drop_waiting(&job, context.index) {
            if self.executions.leave_group(row.group, row.outcome).is_some() {
                self.rules.end_run(row.group);
            }
            context.steps.push(Step::Closed { id: row.id, has_row: false, is_corrected: false });
        }
        true
    }
}

/// Returns whether a command can make the scheduled times in staged parts wrong.
fn moves_all_times(command: &Command) -> bool {
    matches!(
        command,
        Command::Settings { .. }
            | Command::SetClock { .. }
            | Command::ZoneRules { .. }
            | Command::Rule(ClusterRule::Calendar { .. })
    )
}

/// Returns the write of a client that this entry contains, if there is one.
fn write_of(entry: &Stamped, fate: WriteResult) -> Option<Step> {
    let (kind, job, displayname) = match &entry.command {
        Command::PutJob { spec, .. } => {
            (WriteKind::Put, spec.name.clone(), spec.displayname.to_string())
        }
        Command::DeleteJob { name } | Command::DeleteTree { name } => {
            (WriteKind::Delete, name.clone(), String::new())
        }
        Command::ToggleJob { name, .. } => (WriteKind::Toggle, name.clone(), String::new()),
        Command::Claim(claims) => {
            let manual = claims.iter().find(|claim| claim.trigger == Trigger::Manual)?;
            (WriteKind::Run, manual.job.clone(), String::new())
        }
        Command::Found { .. }
        | Command::Admit { .. }
        | Command::Settings { .. }
        | Command::Started { .. }
        | Command::Finished { .. }
        | Command::Refound { .. }
        | Command::Raise { .. }
        | Command::SetClock { .. }
        | Command::Rule(_)
        | Command::Cancel { .. }
        | Command::Place(_)
        | Command::Mark(_)
        | Command::ForgetRuns { .. }
        | Command::Count { .. }
        | Command::Told { .. }
        | Command::Delivery(_)
        | Command::Batch(_)
        | Command::Transaction(_)
        | Command::Run(_)
        | Command::Nodes(_)
        | Command::Node(..)
        | Command::Acknowledge(_)
        | Command::Pass
        | Command::ZoneRules { .. }
        | Command::Access(_) => return None,
    };
    Some(Step::Write { kind, job, displayname, id: entry.id, fate })
}
