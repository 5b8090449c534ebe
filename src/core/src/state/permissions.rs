//! Who may read and change what.
//!
//! The server that receives a write adds the client's [`Credential`] to it. The role of that
//! credential is looked up and checked when the write is applied, so no revoked token, changed role
//! or changed job slips in between the check and the write. The leader makes the same check before
//! it proposes, so that its errors show nothing of a hidden job. Below level 9 only the server that
//! receives the write checks it, against the state that it has.

use super::claim::{Claim, Plan};
use super::command::{ClusterRule, Command};
use super::run_command::RunCommand;
use crate::history::audit_entry::Author;
use crate::id::{ExecutionId, JobName};
use crate::jobs::access::{Credential, Denial, Rank, Role};
use crate::jobs::definitions::{Definition, DefinitionKind, Edit, Item};
use crate::jobs::job::JobSpec;
use crate::jobs::pause_scope::Scope;
use crate::state::State;
use crate::time::Wall;

/// What a write does, as far as permissions depend on it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Action<'a> {
    /// It creates or replaces this job.
    Save(&'a JobSpec),
    /// It affects one job, and needs this rank.
    OnJob(Rank, &'a JobName),
    /// It cancels this execution.
    Cancel(ExecutionId),
    /// The client decides this approval of this job.
    Approve(&'a JobName, ExecutionId),
    /// It can affect any job, and needs this rank.
    OnAll(Rank),
    /// It has edits, each of which is checked when it is made.
    Edits,
}

impl Command {
    /// Returns the permission that a client needs for this command.
    pub(super) fn action(&self) -> Action<'_> {
        match self {
            Self::PutJob { spec, .. } => Action::Save(spec),
            Self::DeleteJob { name } | Self::ForgetRuns { name } | Self::Count { name, .. } => {
                Action::OnJob(Rank::Editor, name)
            }
            Self::ToggleJob { name, .. } => Action::OnJob(Rank::Operator, name),
            Self::Claim(claims) => match &claims[..] {
                [Claim { job, plan: Plan::With { .. }, .. }] => Action::OnJob(Rank::Editor, job),
                [Claim { job, plan: Plan::Asked(asked), .. }] if asked.settings.is_some() => {
                    Action::OnJob(Rank::Editor, job)
                }
                [Claim { job, .. }] => Action::OnJob(Rank::Operator, job),
                _ => Action::OnAll(Rank::Admin),
            },
            Self::Cancel { execution, .. } => Action::Cancel(*execution),
            Self::DeleteTree { .. } => Action::OnAll(Rank::Editor),
            Self::Rule(rule) => Action::of_rule(rule),
            Self::Run(command) => Action::of_run(command),
            Self::Batch(_) | Self::Transaction(_) => Action::Edits,
            Self::Found { .. }
            | Self::Admit { .. }
            | Self::Settings { .. }
            | Self::Started { .. }
            | Self::Finished { .. }
            | Self::Refound { .. }
            | Self::Raise { .. }
            | Self::SetClock { .. }
            | Self::Place(_)
            | Self::Mark(_)
            | Self::Access(_)
            | Self::Told { .. }
            | Self::Delivery(_)
            | Self::ZoneRules { .. } => Action::OnAll(Rank::Admin),
        }
    }
}

impl<'a> Action<'a> {
    pub(crate) fn of_rule(rule: &'a ClusterRule) -> Self {
        match rule {
            ClusterRule::Pause { scope, .. }
            | ClusterRule::PauseUntil { scope, .. }
            | ClusterRule::Resume { scope } => Self::of_pause(scope),
            ClusterRule::Limit { .. }
            | ClusterRule::Calendar { .. }
            | ClusterRule::Misfire(_)
            | ClusterRule::Secret { .. }
            | ClusterRule::Notify { .. }
            | ClusterRule::EndPauses { .. } => Self::OnAll(Rank::Admin),
        }
    }

    pub(crate) fn of_run(command: &'a RunCommand) -> Self {
        if let RunCommand::Approve { job, execution, .. } = command {
            return Self::Approve(job, *execution);
        }
        Self::OnJob(Rank::Operator, command.job())
    }

    fn of_pause(scope: &'a Scope) -> Self {
        match scope {
            Scope::Job(job) => Self::OnJob(Rank::Operator, job),
            Scope::Cluster | Scope::Label(_) => Self::OnAll(Rank::Operator),
        }
    }

    /// Returns the action of an edit: that of the call which makes it on its own.
    fn of_edit(Edit { before, after, progress }: &'a Edit) -> Self {
        let is_toggle = |new: &JobSpec| {
            let is_rest_same =
                |old: &JobSpec| *old == JobSpec { disabled: old.disabled, ..new.clone() };
            progress.is_none() && before.job().is_some_and(|old| is_rest_same(old))
        };
        match &after.definition {
            Definition::Job(job, Some(spec)) if is_toggle(spec) => Self::OnJob(Rank::Operator, job),
            Definition::Job(_, Some(spec)) => Self::Save(spec),
            Definition::Job(job, None) => Self::OnJob(Rank::Editor, job),
            Definition::Pause(scope, _) => Self::of_pause(scope),
            Definition::Timezone(_)
            | Definition::Misfire(_)
            | Definition::Calendar(..)
            | Definition::Limit(..)
            | Definition::Notification(..)
            | Definition::Role(..)
            | Definition::Secret(..)
            | Definition::Token(..)
            | Definition::Expelled(..) => Self::OnAll(Rank::Admin),
        }
    }

    fn rank(self) -> Rank {
        match self {
            Self::Save(_) => Rank::Editor,
            Self::Approve(..) => Rank::Viewer,
            Self::OnJob(rank, _) | Self::OnAll(rank) => rank,
            Self::Cancel(_) | Self::Edits => Rank::Operator,
        }
    }
}

impl Role {
    /// Returns whether this role may read settings of a kind.
    pub fn reads(&self, kind: DefinitionKind) -> bool {
        match kind {
            DefinitionKind::Notification
            | DefinitionKind::Role
            | DefinitionKind::Token
            | DefinitionKind::Expelled => self.rank == Rank::Admin,
            DefinitionKind::Secret => self.rank >= Rank::Editor,
            DefinitionKind::Timezone
            | DefinitionKind::Misfire
            | DefinitionKind::Calendar
            | DefinitionKind::Limit
            | DefinitionKind::Job
            | DefinitionKind::Pause => true,
        }
    }
}

impl State {
    /// Returns the role that a client has at `now`.
    pub(crate) fn role_of(&self, by: &Author, now: Wall) -> Result<Role, Denial> {
        let access = &*self.access;
        let role = match by.credential {
            None => Some(Role::whole(Rank::Admin)),
            Some(Credential::NoToken) => access.tokens.is_empty().then(|| Role::whole(Rank::Admin)),
            Some(shown @ Credential::Token(_)) => (access.tokens.get(&by.name))
                .filter(|token| Credential::of(&token.hash) == shown)
                .filter(|token| token.expires.is_none_or(|end| now < end))
                .and_then(|token| access.role(&token.role)),
        };
        role.ok_or(Denial::Credential)
    }

    /// Returns the role of a client if it allows the action at `now`.
    pub(crate) fn authorize(
        &self,
        by: &Author,
        action: Action<'_>,
        now: Wall,
    ) -> Result<Role, Denial> {
        let role = self.role_of(by, now)?;
        self.check(&role, action)?;
        if let Action::Approve(_, execution) = action {
            let token = self.access.tokens.get(&by.name).map(|token| token.role.as_str());
            self.check_approver(&role, token.as_slice(), execution)?;
        }
        Ok(role)
    }

    /// Checks whether a client may decide an approval. `names` are those of the client's roles. A
    /// step that names a role needs that one or an admin, and another step needs an operator.
    ///
    /// # Errors
    /// If it may not.
    pub fn check_approver(
        &self,
        role: &Role,
        names: &[&str],
        id: ExecutionId,
    ) -> Result<(), Denial> {
        let step = self.open.get(&id).and_then(|record| record.course.step.as_deref());
        let step = step.and_then(|step| self.workflow_run(step.run)?.step(step.position));
        // The command is rejected if there is no such approval.
        let Some(approval) = step.and_then(|(step, _)| step.approval()) else { return Ok(()) };
        let rank =
            if approval.role.is_empty() { Some(Rank::Operator) } else { Rank::of(approval.role) };
        match rank {
            Some(rank) if role.rank < rank => Err(Denial::Rank(rank)),
            None if role.rank < Rank::Admin && !names.contains(&approval.role) => {
                Err(Denial::NotApprover)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check(&self, role: &Role, action: Action<'_>) -> Result<(), Denial> {
        if role.rank < action.rank() {
            return Err(Denial::Rank(action.rank()));
        }
        let job = match action {
            _ if !role.is_narrow() => None,
            Action::Save(spec) if !role.covers(spec) => return Err(Denial::NotCovered),
            Action::Save(spec) => Some(&spec.name),
            Action::OnJob(_, job) | Action::Approve(job, _) => Some(job),
            Action::Cancel(id) => self.open.get(&id).map(|execution| &execution.job),
            Action::OnAll(_) => return Err(Denial::OnlySomeJobs),
            Action::Edits => None,
        };
        if job.is_some_and(|job| self.hides(role, job)) { Err(Denial::Hidden) } else { Ok(()) }
    }

    /// Checks whether a role may make an edit now.
    ///
    /// # Errors
    /// If it may not.
    pub fn check_edit(&self, role: &Role, edit: &Edit) -> Result<(), Denial> {
        if edit.renames().is_some_and(|(from, _)| self.hides(role, from)) {
            return Err(Denial::Hidden);
        }
        self.check(role, Action::of_edit(edit))
    }

    /// Returns whether a job exists and is outside of a role.
    pub fn hides(&self, role: &Role, job: &JobName) -> bool {
        self.job(job).is_some_and(|job| !role.covers(&job.spec))
    }

    /// Returns whether a role may read an item, and the present one of the same name.
    pub fn shows(&self, role: &Role, item: &Item) -> bool {
        let (Definition::Job(job, _) | Definition::Pause(Scope::Job(job), _)) = &item.definition
        else {
            return role.reads(item.key().kind);
        };
        !self.hides(role, job) && item.job().is_none_or(|spec| role.covers(spec))
    }

    /// Returns the state as the holder of `role` may see it: without the jobs that the role does
    /// not apply to, and without their executions.
    #[must_use]
    pub fn seen_by(&self, role: &Role) -> Self {
        let mut state = self.clone();
        let hidden: Vec<_> = self.jobs().filter(|job| !role.covers(&job.spec)).cloned().collect();
        for job in hidden {
            let name = &job.spec.name;
            let open: Vec<_> = self.open_by_job.of(name).collect();
            for id in open {
                state.remove_open(id);
            }
            state.remove_job(name);
        }
        state
    }
}
