//! Applies log entries to the reference model: [`Model::apply`].

use std::sync::Arc;

use cronclave_core::id::{ExecutionId, JobName, LogIndex, Revision};
use cronclave_core::jobs::access::{AccessChange, Rank};
use cronclave_core::jobs::execution::Trigger;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::state::command::{ClusterRule, Command, Counts, Stamped, Timing};
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_scheduler::state::trust::TrustChange;

use super::executions::{ExpectedExecution, NotRun, alone};
use super::job::Job;
use super::job_times::retime;
use super::run_counts::{Group, RunCounts};
use super::state::Model;
use super::steps::{EntryContext, Step, WriteKind, WriteResult};
use crate::check::served::Served;
use crate::check::terms::{owner, owns, team_of};

impl Model {
    /// Applies the command at `index`, and appends its effects to `steps`.
    pub(crate) fn apply(&mut self, index: LogIndex, entry: &Stamped, steps: &mut Vec<Step>) {
        self.last_stamp = self.last_stamp.max(entry.stamp);
        self.ended_runs.clear();
        self.drop_abandoned_parts();
        self.drop_owners_of_deleted();
        let known = entry.id.map_or(WriteResult::Done, |id| self.writes.look(id));
        let copies = &self.decline(&entry.command);
        let mut context = EntryContext { index, stamp: self.last_stamp, slot: 0, copies, steps };
        self.follow_absences(&context, &entry.command);
        let is_done = match known {
            WriteResult::Done => {
                self.permits(entry.by.as_deref(), &entry.command)
                    && self.carry_out(&mut context, &entry.command)
            }
            WriteResult::Repeated | WriteResult::Rejected => false,
        };
        if let Command::SetClock { .. } = entry.command {
            self.rules.waited_across_jump.extend(self.executions.all_waiting().map(|it| it.id));
        }
        self.copy_records(&mut context, &entry.command);
        self.correct_workflows(&mut context);
        self.follow_all(&mut context);
        self.copy_counts(&mut context);
        self.actual.records.values().for_each(|it| self.executions.note_waits(it, context.stamp));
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
            Command::Started { execution, .. }
            | Command::Finished { execution, .. }
            | Command::Cancel { execution, .. }
                if self.is_copied(*execution) =>
            {
                true
            }
            Command::PutJob { spec, timing } => self.put(context, spec, *timing),
            Command::DeleteJob { name } => self.delete(context, name, false),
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
            Command::Started { execution, at } => self.start(context, *execution, *at),
            Command::Settings { timezone } => self.set_zone(context, timezone),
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
            Command::DeleteTree { name } => self.delete(context, name, true),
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
                self.jobs.get_mut(name).map(|job| job.counts.forget()).is_some()
            }
            Command::Count { name, counts } => self.count(name, *counts),
            Command::Access(change) => self.change_access(context.index, change),
            Command::Trust(change) => self.change_trust(context.index, change),
            Command::Nodes(_) | Command::Node(..) => {
                self.change_nodes(false);
                true
            }
            // Notifications are compared by a checker of their own. In the model, a changed setting
            // reaches all jobs at once.
            Command::Told { .. } | Command::Delivery(_) | Command::Run(_) | Command::Pass => true,
            Command::Acknowledge(_) | Command::Survives { .. } | Command::BackupSaved => true,
            Command::Raise { level, .. } => self.raise(*level),
        }
    }

    fn start(&mut self, context: &EntryContext<'_>, id: ExecutionId, at: Wall) -> bool {
        // The pause before a retry is random, so only the product knows its earliest start.
        let retry = self.actual.before.open_execution(id).filter(|it| it.attempt > 1);
        let at = retry.map_or(at, |it| it.not_before.max(at));
        self.executions.start(id, at, (context.index, context.stamp));
        if self.level >= Level::LOST && id.claim < context.index {
            self.executions.find(id, true);
        }
        true
    }

    fn set_zone(&mut self, context: &mut EntryContext<'_>, zone: &String) -> bool {
        if self.zone != *zone {
            self.zone.clone_from(zone);
            if self.level >= Level::CLOCK {
                self.follow_zone(context);
            }
            self.follow_zone_some_day(context.steps);
        }
        true
    }

    /// Follows an expulsion. The checkers `requests` and `credentials` judge the rest.
    fn change_trust(&mut self, index: LogIndex, change: &TrustChange) -> bool {
        let TrustChange::Expel(node, at) = change else { return true };
        let newest = self.actual.before.registry().certificates().get(node);
        let at = newest.map_or(*at, |it| it.issued.max(*at));
        self.change_access(index, &AccessChange::Expel { node: node.clone(), at })
    }

    fn change_access(&mut self, index: LogIndex, change: &AccessChange) -> bool {
        let is_done = self.access.change(index, change);
        self.change_nodes(self.rules.teams != self.access.teams);
        self.rules.teams.clone_from(&self.access.teams);
        is_done
    }

    fn raise(&mut self, level: Level) -> bool {
        if level >= Level::CLOCK && self.level < Level::CLOCK {
            self.take_all_for_served();
        }

        self.level = self.level.max(level);
        self.rules.counts_new_labels = self.level >= Level(10);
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
        if !self.may_follow(spec)
            || (self.edited.is_none() && self.runs_itself(spec))
            || !spec.rules().calendars.iter().all(has_calendar)
        {
            return false;
        }
        let revision = Revision(context.index.0);
        let old = self.jobs.get(&spec.name);
        if old.is_some_and(|old| old.spec == *spec) {
            return true;
        }
        if old.is_none() && self.is_full_of_jobs(&spec.name) {
            return false;
        }
        self.created += u64::from(old.is_none());
        let shared = old.map(|old| old.spec.rules().shared_with.clone()).unwrap_or_default();
        let keeps = old
            .is_some_and(|old| old.spec.has_times_of(spec) && !old.spec.disabled && !spec.disabled);
        let fresh = Job {
            spec: Arc::clone(spec),
            created: context.index,
            revision,
            source: Arc::default(),
            anchor: timing.anchor,
            cursor: context.stamp,
            next: None,
            late: Vec::new(),
            late_run: None,
            served: Served::inherited(&self.actual.after, &spec.name),
            last_group: None,
            counts: RunCounts::default(),
        };
        let mut job = old.cloned().unwrap_or(fresh);
        if !job.spec.has_schedule_of(spec) {
            job.anchor = timing.anchor;
            job.served.change_schedule((&job.spec, spec), self.level, &self.actual.after);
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
        for child in self.children_of(&spec.name) {
            let [own, team] = [&spec.name, &child].map(|it| owner(&self.rules.teams, it.as_str()));
            let has = |teams: &[String]| teams.iter().any(|it| Some(it.as_str()) == team);
            let is_edited = self.edited.as_ref().is_some_and(|it| it.contains(&child));
            if !is_edited && own != team && has(&shared) && !has(&spec.rules().shared_with) {
                self.detach(context, &spec.name, &child);
            }
        }
        true
    }

    /// Returns whether the team of a new job has as many as it may have, and that counts now.
    pub(super) fn is_full_of_jobs(&self, job: &JobName) -> bool {
        team_of(&self.rules.teams, job.as_str()).is_some_and(|(_, team)| {
            let own = self.jobs.keys().filter(|it| owns(team, it.as_str()));
            self.edited.is_none()
                && team.quotas.jobs.is_some_and(|most| own.count() >= most as usize)
        })
    }

    /// A job loses a parent that is somebody else's. It is disabled, and its history says why.
    fn detach(&mut self, context: &mut EntryContext<'_>, parent: &JobName, child: &JobName) {
        let mut spec = JobSpec { disabled: true, ..JobSpec::clone(&self.jobs[child].spec) };
        let mut rules = spec.rules().clone();
        rules.parents.retain(|it| it != parent);
        if rules.parents.is_empty() {
            "@manually".clone_into(&mut spec.schedule);
        }
        spec.set_rules(rules);
        self.put(context, &Arc::new(spec), Timing { anchor: context.stamp, next: None });
        let missed = NotRun::by_change(alone(context.stamp));
        self.not_run(
            context,
            child,
            NotRun { trigger: Trigger::Parent, reason: "disabled", ..missed },
        );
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

    pub(super) fn define(&mut self, context: &mut EntryContext<'_>, job: Job) {
        let (name, revision) = (job.spec.name.clone(), Some(job.revision));
        context.steps.push(Step::Defined { job: name.clone(), revision });
        let after = Arc::clone(&job.spec);
        let before = self.jobs.insert(name.clone(), job).map(|job| job.spec);
        let parents = before.as_ref().map_or(&[][..], |spec| &spec.rules().parents);
        self.relate(&name, parents, &after.rules().parents);
    }

    /// Deletes a job that has no children, or with `is_tree` these too. Children that the client
    /// may not edit do not count. A job whose steps are running cannot be deleted.
    fn delete(&mut self, context: &mut EntryContext<'_>, name: &JobName, is_tree: bool) -> bool {
        let is_own =
            |it: &JobName| self.role.as_ref().is_none_or(|by| self.may(by, Rank::Editor, it));
        let (mut open, mut tree) = (vec![name.clone()], Vec::new());
        while let Some(job) = open.pop() {
            if !tree.contains(&job) {
                open.extend(self.children_of(&job).into_iter().filter(is_own));
                tree.push(job);
            }
        }
        let may = (is_tree || tree.len() == 1) && !tree.iter().any(|job| self.runs_steps(job));
        may && tree.iter().all(|job| {
            for child in self.children_of(job).iter().filter(|it| !tree.contains(it)) {
                self.detach(context, job, child);
            }
            self.remove(context, job)
        })
    }

    pub(super) fn runs_steps(&self, name: &JobName) -> bool {
        let job = self.jobs.get(name);
        job.is_some_and(|job| self.executions.open_of(job).any(ExpectedExecution::runs_steps))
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

        for ours in self.executions.drop_waiting(&job, context.index) {
            self.executions.leave_group(ours.group, ours.outcome);
            if !self.executions.has_open(ours.group) {
                self.rules.end_run(ours.group);
            }
            context.steps.push(Step::Closed { id: ours.id, has_row: false, is_corrected: false });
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
        | Command::Trust(_)
        | Command::Pass
        | Command::Survives { .. }
        | Command::BackupSaved
        | Command::ZoneRules { .. }
        | Command::Access(_) => return None,
    };
    Some(Step::Write { kind, job, displayname, id: entry.id, fate })
}
