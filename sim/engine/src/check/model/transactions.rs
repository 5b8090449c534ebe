//! Transactions in the reference model: staged parts, permissions, and edits that are all carried
//! out or none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::history::audit_entry::Author;
use cronclave_core::id::{CommandId, JobName, Revision};
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::definitions::{Definition, Edit, Item, Key, PauseOptions};
use cronclave_core::jobs::execution::Trigger;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::claim::{Claim, Plan};
use cronclave_core::state::command::{ClusterRule, Command, Timing};
use cronclave_core::state::command_result::Reject;
use cronclave_core::state::level::Level;
use cronclave_core::state::parts::Part;
use cronclave_core::time::Wall;

use super::cluster_rules::Limit;
use super::job::Job;
use super::job_times::ask_anew;
use super::state::Model;
use super::steps::{EntryContext, RuleEffect, Step};
use crate::check::clients::transactions::{is_reattached, may_take_over};
use crate::check::terms::{owner, owns, rank_for, reaches};

/// How long staged parts wait for the next one.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// The staged parts of each transaction, and when the last one came.
pub(crate) type Staged = BTreeMap<CommandId, (Vec<Vec<(Edit, Timing)>>, Wall)>;

/// The settings that have an owner, as they were last saved with it. A job has its own.
pub(super) type Owned = BTreeMap<Key, Item>;

impl Model {
    /// A setting that is deleted loses its owner.
    pub(super) fn drop_owners_of_deleted(&mut self) {
        let mut owned = std::mem::take(&mut self.owned);
        owned.retain(|_, item| !self.has_definition(&item.definition.clone().deleted()));
        self.owned = owned;
    }

    pub(super) fn drop_abandoned_parts(&mut self) {
        let now = self.last_stamp;
        self.staged.retain(|_, (_, at)| now.saturating_since(*at) <= ABANDONED_AFTER);
    }

    /// Returns whether the client of a command may make it. For other commands than those
    /// that are named here, the checkers `roles` and `teams` judge the product's answer.
    pub(super) fn permits(&mut self, by: Option<&Author>, command: &Command) -> bool {
        self.role = None;
        let is_checked =
            |by: &&Author| by.credential.is_some() && self.level >= Level::TRANSACTIONS;
        let Some(by) = by.filter(is_checked) else { return true };
        let Some(role) = self.access.role_of(by, self.last_stamp) else { return false };
        let is_denied = matches!(self.actual.refusal(), Some(Reject::Denied(_)));
        let is_permitted = if role.is_of_teams() {
            !is_denied
        } else if let Command::Transaction(_) = command {
            role.rank >= Rank::Operator && !(role.is_narrow() && is_denied)
        } else if let Command::DeleteJob { name } = command {
            self.may(&role, Rank::Editor, name)
        } else if let Command::ToggleJob { name, .. }
        | Command::Rule(ClusterRule::Pause { scope: Scope::Job(name), .. }) = command
        {
            self.may(&role, Rank::Operator, name)
        } else if let Command::Claim(claims) = command
            && let [Claim { job, plan: Plan::Run(_) | Plan::Force(_), .. }] = &claims[..]
        {
            self.may(&role, Rank::Operator, job)
        } else {
            role == Role::whole(Rank::Admin) || !is_denied
        };
        self.role = Some(role);
        is_permitted
    }

    pub(super) fn may(&self, role: &Role, rank: Rank, job: &JobName) -> bool {
        self.jobs.get(job).map_or(Some(role.rank), |job| rank_for(role, &job.spec)) >= Some(rank)
    }

    fn may_edit(&self, edit @ Edit { before, after, progress, .. }: &Edit) -> bool {
        let Some(role) = self.role.as_ref().filter(|it| !it.is_of_teams()) else { return true };
        if let Definition::Job(name, new) = &after.definition {
            let enabled = |spec: &Arc<JobSpec>| JobSpec { disabled: false, ..JobSpec::clone(spec) };
            let is_toggle = new.is_some() && new.as_ref().map(enabled) == before.job().map(enabled);
            let is_toggle = is_toggle && edit.source.is_none();
            let rank = if is_toggle && progress.is_none() { Rank::Operator } else { Rank::Editor };
            let specs = || before.job().into_iter().chain(new);
            // The checker `roles` judges whose parent a job may get back.
            (self.may(role, rank, name) && specs().all(|spec| rank_for(role, spec).is_some()))
                || (role.is_narrow() && is_reattached(edit))
        } else if let Definition::Pause(Scope::Job(job), _) = &after.definition {
            self.may(role, Rank::Operator, job)
        } else {
            let is_pause = matches!(after.definition, Definition::Pause(..));
            !role.is_narrow() && role.rank >= if is_pause { Rank::Operator } else { Rank::Admin }
        }
    }

    /// Stages a part, or commits its transaction.
    pub(super) fn part(
        &mut self,
        context: &mut EntryContext<'_>,
        part: &Part<(Edit, Timing)>,
    ) -> bool {
        let (mut parts, _) = self.staged.remove(&part.transaction).unwrap_or_default();
        if parts.len() != part.number as usize {
            return false;
        }
        if !part.is_last {
            parts.push(part.edits.to_vec());
            self.staged.insert(part.transaction, (parts, context.stamp));
            return true;
        }
        let mut edits = parts.concat();
        for (_, timing) in &mut edits {
            timing.next = timing.next.map(|next| next.max(context.stamp));
        }
        edits.extend(part.edits.iter().cloned());
        if !self.change(context, &edits, |it, edit| it.has(&edit.before) && it.may_edit(edit)) {
            return false;
        }
        let catch_up =
            edits.iter().filter(|(it, _)| it.progress.as_ref().is_some_and(|it| it.catches_up));
        for job in catch_up.filter_map(|(edit, _)| self.jobs.get(&edit.after.job()?.name)) {
            if !self.rules.is_paused(&job.spec) && !self.declined.has(&job.spec.name) {
                let id = context.draw();
                self.executions.wait(id, job, (Trigger::Manual, context.stamp), context.stamp);
                context.steps.push(Step::Opened(id));
            }
        }
        true
    }

    /// Applies a batch, whose conditions are about the state before it.
    pub(super) fn batch(
        &mut self,
        context: &mut EntryContext<'_>,
        edits: &[(Edit, Timing)],
    ) -> bool {
        edits.iter().all(|(edit, _)| self.has(&edit.before))
            && self.change(context, edits, |_, _| true)
    }

    /// Makes all edits if a copy of the definitions accepts each of them, and their result.
    fn change(
        &mut self,
        context: &mut EntryContext<'_>,
        edits: &[(Edit, Timing)],
        allows: impl Fn(&mut Self, &Edit) -> bool,
    ) -> bool {
        let (mut copy, mut steps) = (self.definitions(), Vec::new());
        let mut trial = EntryContext { steps: &mut steps, ..*context };
        let plain = edits.iter().map(|it| &it.0).filter(|it| it.renames().is_none());
        let new = plain.clone().filter_map(|it| it.after.job()).filter(|_| self.level >= Level(12));
        let jobs = plain.filter_map(|it| it.before.job()).chain(new).filter(|it| it.is_child());
        copy.edited = (self.level >= Level(10)).then(|| jobs.map(|it| it.name.clone()).collect());
        let mut saved = edits.iter().filter_map(|(it, _)| it.after.job());
        let is_outdated = self.actual.refusal() == Some(Reject::Changed);
        if !edits
            .iter()
            .all(|(it, timing)| allows(&mut copy, it) && copy.edit(&mut trial, it, *timing))
            || (copy.edited.is_some() && copy.outgrows_quota(self))
            || (is_outdated && may_take_over(&self.actual.before, edits.iter().map(|it| &it.0)))
            || saved.any(|it| copy.jobs.get(&it.name).is_some_and(|it| copy.runs_itself(&it.spec)))
        {
            return false;
        }
        self.edited = copy.edited;
        for (edit, timing) in edits {
            self.edit(context, edit, *timing);
        }
        (self.edited, self.has_renamed) = (None, false);
        true
    }

    /// Returns whether a team has grown beyond a quota of jobs that it has had `before`.
    fn outgrows_quota(&self, before: &Self) -> bool {
        self.rules.teams.iter().any(|(name, team)| {
            let [had, has] = [before, self]
                .map(|it| it.jobs.keys().filter(|job| owns(team, job.as_str())).count());
            let old = before.rules.teams.get(name).and_then(|it| it.quotas.jobs);
            old == team.quotas.jobs && old.is_some_and(|most| has > had.max(most as usize))
        })
    }

    /// Returns a model that has only the jobs and the settings, and the open executions.
    fn definitions(&self) -> Self {
        let (jobs, children, zone) = (self.jobs.clone(), self.children.clone(), self.zone.clone());
        let (level, role, executions) =
            (self.level, self.role.clone(), self.executions.only_open());
        let mut copy = Self { jobs, children, zone, level, role, executions, ..Self::default() };
        copy.rules.calendars.clone_from(&self.rules.calendars);
        copy.rules.pauses.clone_from(&self.rules.pauses);
        copy.rules.secrets.clone_from(&self.rules.secrets);
        copy.rules.teams.clone_from(&self.rules.teams);
        (copy.access, copy.actual) = (self.access.clone(), Arc::clone(&self.actual));
        copy.owned.clone_from(&self.owned);
        copy.rules.misfire = self.rules.misfire;
        for (label, Limit { max, .. }) in &self.rules.limits {
            copy.rules.limits.insert(label.clone(), Limit { max: *max, runs: BTreeSet::new() });
        }
        copy
    }

    fn edit(&mut self, context: &mut EntryContext<'_>, edit: &Edit, timing: Timing) -> bool {
        if let Some((from, to)) = edit.renames() {
            self.has_renamed = true;
            return self.rename(context, from, to);
        }
        match edit.after.owner().is_empty() || edit.after.job().is_some() {
            true => self.owned.remove(&edit.after.key()),
            false => self.owned.insert(edit.after.key(), edit.after.clone()),
        };
        let seen = edit.before.job().and_then(|it| self.jobs.get(&it.name)).zip(edit.revision);
        if seen.is_some_and(|(job, at)| job.revision > at && job.revision.0 != context.index.0) {
            return false;
        }
        let command = Command::defining(&edit.after.definition, timing);
        let counts = edit.after.job().zip(edit.progress.as_ref());
        (edit.before.definition == edit.after.definition || self.carry_out(context, &command))
            && counts.is_none_or(|(spec, progress)| self.count(&spec.name, progress.counts))
            && self.set_source(context, edit)
    }

    /// From level 12 on, another text is another revision of its job. Returns true.
    fn set_source(&mut self, context: &mut EntryContext<'_>, edit: &Edit) -> bool {
        let job = edit.after.job().and_then(|spec| self.jobs.get(&spec.name));
        if let Some((job, text)) = job.zip(edit.source.as_ref())
            && self.level >= Level(12)
            && job.source != *text
        {
            let (source, revision) = (Arc::clone(text), Revision(context.index.0));
            let job = Job { source, revision, ..job.clone() };
            self.define(context, job);
        }
        true
    }

    /// Renames a job, also in its children and in the roles and secrets that name it.
    fn rename(&mut self, context: &mut EntryContext<'_>, from: &JobName, to: &JobName) -> bool {
        let [old, new] = [from, to].map(|it| owner(&self.rules.teams, it.as_str()));
        let open = self.jobs.get(from).into_iter().flat_map(|it| self.executions.open_of(it));
        let has_own = { open }.any(|it| it.runs_steps() || it.is_rerun() || it.with.is_some());
        let leaves_teams = old.is_some() && new.is_none();
        let is_refused = (old != new && self.level >= Level(12) && has_own)
            || (!reaches(&self.rules.teams, to.as_str(), from) && self.is_full_of_jobs(to));
        if is_refused || self.jobs.contains_key(to) || self.executions.open_named(to) > 0 {
            return false;
        }
        let Some(mut job) = self.jobs.remove(from) else { return false };
        // A deleted job of the new name may have been created by the same entry.
        self.executions.forget_ended(to, context.index);
        self.executions.rename(&job, to);

        let is_its = |scope: &Scope| matches!(scope, Scope::Job(job) if job == from);
        for pause in self.rules.pauses.iter_mut().filter(|pause| is_its(&pause.scope)) {
            pause.scope = Scope::Job(to.clone());
        }
        let pause = |job: &JobName| {
            Definition::Pause(Scope::Job(job.clone()), Some(PauseOptions::default()))
        };
        if let Some(old) = self.owned.remove(&pause(from).key()) {
            self.owned.insert(pause(to).key(), Item::from(pause(to)).owned_by(old.owner()));
        }
        if leaves_teams && self.level >= Level(10) {
            job.spec = Arc::new(job.spec.confined());
        }
        (Arc::make_mut(&mut job.spec).name, job.revision) = (to.clone(), Revision(context.index.0));
        context.steps.extend([
            Step::RuleEffect(RuleEffect::Renamed(from.clone(), to.clone())),
            Step::Defined { job: from.clone(), revision: None },
        ]);
        self.relate(from, &job.spec.rules().parents, &[]);
        if job.spec.schedule.contains('~') && !job.spec.is_child() {
            ask_anew(context, &mut job, self.level);
        }
        let shared = job.spec.rules().shared_with.clone();
        self.define(context, job);
        self.relink(context, (from, to), &shared);
        for child in self.children_of(from) {
            let mut child =
                Job { revision: Revision(context.index.0), ..self.jobs[&child].clone() };
            let mut rules = child.spec.rules().clone();
            rules.parents.iter_mut().filter(|it| *it == from).for_each(|it| it.clone_from(to));
            Arc::make_mut(&mut child.spec).set_rules(rules);
            self.define(context, child);
        }
        let secrets = self.rules.secrets.values_mut().map(|it| &mut Arc::make_mut(it).jobs);
        let patterns = secrets.chain(self.access.roles.values_mut().map(|it| &mut it.jobs));
        for names in patterns.filter(|names| names.iter().any(|it| it == from.as_str())) {
            names.retain(|it| it != to.as_str());
            names.iter_mut().filter(|it| *it == from.as_str()).for_each(|it| *it = to.to_string());
        }
        let secrets = self.rules.secrets.keys().cloned().map(RuleEffect::Secret);
        context.steps.extend(secrets.map(Step::RuleEffect));
        true
    }

    /// Renames a job in its own steps, and in those of the jobs whose teams own it, or with which
    /// it is `shared`.
    fn relink(
        &mut self,
        context: &mut EntryContext<'_>,
        (from, to): (&JobName, &JobName),
        shared: &[String],
    ) {
        let teams = self.rules.teams.clone();
        let follows = |job: &&Job| {
            let team = owner(&teams, job.spec.name.as_str()).filter(|_| job.spec.name != *to);
            team.is_none_or(|team| {
                owner(&teams, from.as_str()) == Some(team) || shared.iter().any(|it| it == team)
            })
        };
        let relinked = |job: &Job| Some((job.spec.rules().steps.relinked(from, to)?, job.clone()));
        for (steps, mut job) in
            Vec::from_iter(self.jobs.values().filter(follows).filter_map(relinked))
        {
            let mut rules = job.spec.rules().clone();
            (rules.steps, job.revision) = (steps, Revision(context.index.0));
            Arc::make_mut(&mut job.spec).set_rules(rules);
            self.define(context, job);
        }
    }

    /// Returns whether a job or setting is as a client saw it, and has the same owner.
    fn has(&mut self, seen: &Item) -> bool {
        let is_setting = seen.job().is_none() && seen.definition.exists();
        self.has_definition(&seen.definition)
            && (!is_setting || self.owned.get(&seen.key()).map_or("", Item::owner) == seen.owner())
    }

    fn has_definition(&mut self, seen: &Definition) -> bool {
        match seen {
            Definition::Job(name, spec) => self.jobs.get(name).map(|it| &it.spec) == spec.as_ref(),
            Definition::Timezone(zone) => self.zone == *zone,
            Definition::Misfire(misfire) => self.rules.misfire == *misfire,
            Definition::Calendar(name, days) => self.rules.calendars.get(name) == days.as_ref(),
            Definition::Limit(label, max) => self.rules.limits.get(label).map(|it| it.max) == *max,
            // The checker `requests` compares the options besides the end.
            Definition::Pause(scope, pause) => {
                self.rules.open(scope).map(|it| it.planned_end) == pause.as_ref().map(|it| it.until)
                    && self.actual.before.pauses().get(scope).zip(pause.as_ref()).is_none_or(
                        |(old, seen)| {
                            (&old.reason, old.allows_edits) == (&seen.reason, seen.allows_edits)
                        },
                    )
            }
            Definition::Secret(name, secret) => self.rules.secrets.get(name) == secret.as_ref(),
            Definition::Role(name, role) => self.access.roles.get(name) == role.as_ref(),
            // A rename earlier in the same change has rewritten the rules that name its job.
            Definition::Notification(..) if self.has_renamed => self.actual.refusal().is_none(),
            // The checkers `access` and `notices` compare these.
            Definition::Notification(..)
            | Definition::Token(..)
            | Definition::Expelled(..)
            | Definition::Team(..) => self.actual.before.item(seen).definition == *seen,
        }
    }
}
