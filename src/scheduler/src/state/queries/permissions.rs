//! Who may read and change what.
//!
//! The server that receives a write adds the client's [`Credential`] to it. The role of that
//! credential is looked up and checked when the write is applied, so no revoked token, changed role
//! or changed job slips in between the check and the write. The leader makes the same check before
//! it proposes, so that its errors show nothing of a hidden job. Below level 9 only the server that
//! receives the write checks it, against the state that it has.

use std::collections::BTreeSet;

use crate::collections::string_map::StringMap;
use crate::executors::secret_refs::names;
use crate::history::audit_entry::Author;
use crate::id::{ExecutionId, JobName, NodeName};
use crate::model::access::{AccessChange, Credential, Denial, Rank, Role, Token};
use crate::model::definitions::{Definition, DefinitionKind, Edit};
use crate::model::job::JobSpec;
use crate::model::nodes::NodeChange;
use crate::model::notifications::Notify;
use crate::model::options::steps::Step;
use crate::model::pause_scope::Scope;
use crate::model::recent::Acknowledge;
use crate::state::State;
use crate::state::claim::{Claim, Plan};
use crate::state::command::{ClusterRule, Command};
use crate::state::run_command::RunCommand;
use crate::time::Wall;

/// What a write does, as far as permissions depend on it.
#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    /// It creates or replaces this job.
    Save(&'a JobSpec),
    /// It affects one job, and needs this rank.
    OnJob(Rank, &'a JobName),
    /// The write deletes this job, and so ends the job's pause.
    Delete(&'a JobName),
    /// The write begins, changes or ends this pause.
    OnPause(&'a Scope),
    /// It runs this job with these settings.
    RunWith(&'a JobName, &'a StringMap),
    /// It runs this job in spite of its pauses, with these settings if there are any.
    Force(&'a JobName, Option<&'a StringMap>),
    /// It deletes this job and those after it.
    DeleteTree(&'a JobName),
    /// It saves or deletes this secret, notification rule, calendar or limit.
    OnSetting(DefinitionKind, &'a str, Option<&'a Notify>),
    /// It saves or revokes this token.
    OnToken(&'a str, Option<&'a Token>),
    /// It cancels this execution.
    Cancel(ExecutionId),
    /// The client decides this approval of this job.
    Approve(&'a JobName, ExecutionId),
    /// It affects these jobs, and needs an operator.
    OnJobs(&'a [JobName]),
    /// It affects one node, and needs this rank: in the cluster, or in the team of the node.
    OnNode(Rank, &'a NodeName),
    /// It can affect any job, and needs this rank.
    OnAll(Rank),
    /// It has edits, each of which is checked when it is made.
    Edits,
}

impl Command {
    /// Returns the permission that a client needs for this command.
    pub(crate) fn action(&self) -> Action<'_> {
        match self {
            Self::PutJob { spec, .. } => Action::Save(spec),
            Self::DeleteJob { name } => Action::Delete(name),
            Self::ForgetRuns { name } | Self::Count { name, .. } => {
                Action::OnJob(Rank::Editor, name)
            }
            Self::ToggleJob { name, .. } => Action::OnJob(Rank::Operator, name),
            Self::Claim(claims) => match &claims[..] {
                [Claim { job, plan: Plan::With { settings, is_forced, .. }, .. }] => {
                    Action::of_manual_run(job, Some(settings), *is_forced)
                }
                [Claim { job, plan: Plan::Asked(asked), .. }] => {
                    Action::of_manual_run(job, asked.settings.as_deref(), asked.is_forced)
                }
                [Claim { job, plan: Plan::Force(_), .. }] => Action::Force(job, None),
                [Claim { job, .. }] => Action::OnJob(Rank::Operator, job),
                _ => Action::OnAll(Rank::Admin),
            },
            Self::Cancel { execution, .. } => Action::Cancel(*execution),
            Self::DeleteTree { name } => Action::DeleteTree(name),
            Self::Access(change) => Action::of_access(change),
            Self::Rule(rule) => Action::of_rule(rule),
            Self::Run(command) => Action::of_run(command),
            Self::Batch(_) | Self::Transaction(_) => Action::Edits,
            Self::Node(name, change) => Action::of_node(name, change),
            Self::Acknowledge(it) => Action::of_acknowledge(it),
            Self::Found { .. }
            | Self::Trust(_)
            | Self::Admit { .. }
            | Self::Settings { .. }
            | Self::Started { .. }
            | Self::Finished { .. }
            | Self::Refound { .. }
            | Self::Raise { .. }
            | Self::SetClock { .. }
            | Self::Place(_)
            | Self::Mark(_)
            | Self::Told { .. }
            | Self::Delivery(_)
            | Self::Nodes(_)
            | Self::Pass
            | Self::Survives { .. }
            | Self::BackupSaved
            | Self::ZoneRules { .. } => Action::OnAll(Rank::Admin),
        }
    }
}

impl<'a> Action<'a> {
    #[doc(hidden)]
    pub fn of_rule(rule: &'a ClusterRule) -> Self {
        match rule {
            ClusterRule::Pause { scope, .. }
            | ClusterRule::PauseUntil { scope, .. }
            | ClusterRule::Resume { scope } => Self::OnPause(scope),
            ClusterRule::Limit { label, .. } => Self::OnSetting(DefinitionKind::Limit, label, None),
            ClusterRule::Calendar { name, .. } => {
                Self::OnSetting(DefinitionKind::Calendar, name, None)
            }
            ClusterRule::Secret { name, .. } => Self::OnSetting(DefinitionKind::Secret, name, None),
            ClusterRule::Notify { name, rule } => {
                Self::OnSetting(DefinitionKind::Notification, name, rule.as_deref())
            }
            ClusterRule::Misfire(_) | ClusterRule::EndPauses { .. } => Self::OnAll(Rank::Admin),
        }
    }

    #[doc(hidden)]
    pub fn of_access(change: &'a AccessChange) -> Self {
        match change {
            AccessChange::Grant { name, token } => Self::OnToken(name, Some(token)),
            AccessChange::Revoke { name } => Self::OnToken(name, None),
            AccessChange::SetRole { .. }
            | AccessChange::Succeed(_)
            | AccessChange::DropRole { .. }
            | AccessChange::Used { .. }
            | AccessChange::Expel { .. }
            | AccessChange::SetTeam { .. } => Self::OnAll(Rank::Admin),
        }
    }

    #[doc(hidden)]
    pub fn of_manual_run(
        job: &'a JobName,
        settings: Option<&'a StringMap>,
        is_forced: bool,
    ) -> Self {
        match settings {
            _ if is_forced => Self::Force(job, settings),
            Some(settings) => Self::RunWith(job, settings),
            None => Self::OnJob(Rank::Operator, job),
        }
    }

    #[doc(hidden)]
    pub fn of_run(command: &'a RunCommand) -> Self {
        if let RunCommand::Approve { job, execution, .. } = command {
            return Self::Approve(job, *execution);
        }
        if let RunCommand::GiveUp(execution, _) = command {
            return Self::Cancel(*execution);
        }
        match command.jobs() {
            [] if matches!(command, RunCommand::ReleaseOldLeases(_)) => Self::OnAll(Rank::Operator),
            [job] => Self::OnJob(Rank::Operator, job),
            jobs => Self::OnJobs(jobs),
        }
    }

    #[doc(hidden)]
    pub fn of_node(name: &'a NodeName, change: &NodeChange) -> Self {
        Self::OnNode(if *change == NodeChange::Forget { Rank::Admin } else { Rank::Operator }, name)
    }

    #[doc(hidden)]
    pub fn of_acknowledge(it: &'a Acknowledge) -> Self {
        if it.jobs.is_empty() { Self::OnAll(Rank::Operator) } else { Self::OnJobs(&it.jobs) }
    }

    /// Returns the action of an edit: that of the call which makes it on its own.
    fn of_edit(Edit { before, after, progress, source, .. }: &'a Edit) -> Self {
        let is_toggle = |new: &JobSpec| {
            let is_rest_same =
                |old: &JobSpec| *old == JobSpec { disabled: old.disabled, ..new.clone() };
            progress.is_none() && before.job().is_some_and(|old| is_rest_same(old))
        };
        match &after.definition {
            Definition::Job(job, Some(spec)) if is_toggle(spec) => {
                // Editors see the YAML text as the definition of the job, so only they may set it.
                Self::OnJob(if source.is_some() { Rank::Editor } else { Rank::Operator }, job)
            }
            Definition::Job(_, Some(spec)) => Self::Save(spec),
            Definition::Job(job, None) => Self::Delete(job),
            Definition::Pause(scope, _) => Self::OnPause(scope),
            Definition::Calendar(name, _)
            | Definition::Limit(name, _)
            | Definition::Secret(name, _) => Self::OnSetting(after.key().kind, name, None),
            Definition::Notification(name, rule) => {
                Self::OnSetting(DefinitionKind::Notification, name, rule.as_deref())
            }
            Definition::Token(name, token) => Self::OnToken(name, token.as_ref()),
            Definition::Timezone(_)
            | Definition::Misfire(_)
            | Definition::Role(..)
            | Definition::Team(..)
            | Definition::Expelled(..) => Self::OnAll(Rank::Admin),
        }
    }

    fn rank(self) -> Rank {
        match self {
            Self::Save(_) | Self::RunWith(..) | Self::Delete(_) | Self::DeleteTree(_) => {
                Rank::Editor
            }
            Self::OnSetting(..) | Self::OnToken(..) => Rank::Admin,
            Self::Force(job, settings) => Self::of_manual_run(job, settings, false).rank(),
            Self::Approve(..) => Rank::Viewer,
            Self::OnJob(rank, _) | Self::OnNode(rank, _) | Self::OnAll(rank) => rank,
            Self::Cancel(_) | Self::OnJobs(_) | Self::OnPause(_) | Self::Edits => Rank::Operator,
        }
    }
}

impl State {
    /// Returns the role that a client has at `now`.
    #[doc(hidden)]
    pub fn role_of(&self, by: &Author, now: Wall) -> Result<Role, Denial> {
        let access = self.access();
        let role = match by.credential {
            None => Some(Role::whole(Rank::Admin)),
            Some(Credential::NoToken) => access.tokens.is_empty().then(|| Role::whole(Rank::Admin)),
            Some(shown @ Credential::Token(_)) => (access.tokens.get(&by.name))
                .filter(|token| Credential::of(&token.hash) == shown)
                .filter(|token| token.expires.is_none_or(|end| now < end))
                .and_then(|token| access.role(&token.role)),
            Some(_) => None,
        };
        role.ok_or(Denial::Credential)
    }

    /// Returns the role of a client if it allows the action at `now`.
    #[doc(hidden)]
    pub fn authorize(&self, by: &Author, action: Action<'_>, now: Wall) -> Result<Role, Denial> {
        let role = self.role_of(by, now)?;
        self.check_action(&role, action)?;
        if let Action::Approve(_, execution) = action {
            let token = self.access().tokens.get(&by.name).map(|token| token.role.as_str());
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
        let step = self.open_execution(id).and_then(|execution| execution.course.step.as_deref());
        let step = step.and_then(|step| self.workflow_run(step.run)?.step(step.position));
        // The command is rejected if there is no such approval.
        let Some((step, _)) = step else { return Ok(()) };
        let job = self.open_execution(id).map_or("", |execution| execution.job.as_str());
        Self::check_decision(role, names, job, step)
    }

    /// Returns whether a client may decide all approvals that a mark of these steps of `job` would
    /// pass: those among them, and those of the jobs that they run or wait for, at any depth.
    #[doc(hidden)]
    pub fn may_pass_approvals(
        &self,
        role: &Role,
        names: &[&str],
        job: &JobName,
        steps: &[Step],
    ) -> bool {
        let (mut open, mut seen) = (Vec::from_iter(steps), BTreeSet::new());
        while let Some(step) = open.pop() {
            if Self::check_decision(role, names, job.as_str(), step).is_err() {
                return false;
            }
            if let Some(link) = step.link()
                && let Some(other) = self.job(&link.job)
                && seen.insert(link.job)
            {
                open.extend(other.spec.rules().steps.all());
            }
        }
        true
    }

    fn check_decision(role: &Role, names: &[&str], job: &str, step: &Step) -> Result<(), Denial> {
        let Some(approval) = step.approval() else { return Ok(()) };
        let own = role.rank_for_name(job).unwrap_or(role.rank);
        let in_team =
            |(team, rank)| Rank::of(rank).is_some_and(|it| role.rank_in(team) >= Some(it));
        let is_named =
            names.contains(&approval.role) || approval.role.split_once(':').is_some_and(in_team);
        let rank =
            if approval.role.is_empty() { Some(Rank::Operator) } else { Rank::of(approval.role) };
        match rank {
            Some(rank) if own < rank => Err(Denial::Rank(rank)),
            None if own < Rank::Admin && !is_named => Err(Denial::NotApprover),
            Some(_) | None => Ok(()),
        }
    }

    fn check_action(&self, role: &Role, action: Action<'_>) -> Result<(), Denial> {
        if role.rank < action.rank() {
            return Err(Denial::Rank(action.rank()));
        }
        if !role.is_narrow() {
            return Ok(());
        }
        self.check_reach(role, action)?;
        if role.is_of_teams() && self.is_locked(role, action) {
            Err(Denial::Locked)
        } else {
            Ok(())
        }
    }

    /// Returns whether an action would end, change or pass a pause or drain of a role for all jobs.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few actions affect pauses and drains")]
    fn is_locked(&self, role: &Role, action: Action<'_>) -> bool {
        let has_lock = |scope: &Scope| self.pauses().get(scope).is_some_and(|it| it.is_locked);
        match action {
            Action::OnPause(scope) => has_lock(scope),
            Action::Force(job, _) => self.job(job).is_some_and(|job| {
                let is_held = |it: &JobSpec| self.pauses().scopes_of(it).any(|it| has_lock(&it));
                is_held(&job.spec) || job.spec.tasks().any(|(_, step)| is_held(&step))
            }),
            Action::Delete(job) => has_lock(&Scope::Job(job.clone())),
            Action::DeleteTree(job) => {
                self.own_tree(Some(role), job).into_iter().any(|it| has_lock(&Scope::Job(it)))
            }
            Action::OnNode(_, node) => self
                .known_node(node)
                .and_then(|it| it.drain.as_ref())
                .is_some_and(|it| it.is_locked),
            _ => false,
        }
    }

    /// Checks that an action stays within the jobs, settings and nodes of a restricted role.
    fn check_reach(&self, role: &Role, action: Action<'_>) -> Result<(), Denial> {
        let check_in = |team: Option<&str>| {
            let own = team.and_then(|team| role.rank_in(team)).ok_or(Denial::OnlySomeJobs)?;
            if own < action.rank() { Err(Denial::Rank(action.rank())) } else { Ok(()) }
        };
        match action {
            Action::Save(spec) => self.check_save(role, spec),
            Action::RunWith(job, settings) => {
                self.check_commands(role, job, settings.iter().flat_map(|(_, text)| names(text)))
            }
            Action::Force(job, settings) => {
                self.check_reach(role, Action::of_manual_run(job, settings, false))
            }
            Action::DeleteTree(_) if !role.is_of_teams() => Err(Denial::OnlySomeJobs),
            Action::OnJob(_, job)
            | Action::OnPause(Scope::Job(job))
            | Action::Approve(job, _)
            | Action::Delete(job)
            | Action::DeleteTree(job) => self.check_on_job(role, action.rank(), job),
            Action::Cancel(id) => (self.cancellable(id))
                .map_or(Ok(()), |it| self.check_on_job(role, action.rank(), &it.job)),
            Action::OnSetting(kind, name, rule) => self.check_setting(role, (kind, name), rule),
            Action::OnToken(name, token) => self.check_token(role, name, token),
            Action::OnJobs(jobs) => {
                jobs.iter().try_for_each(|job| self.check_on_job(role, action.rank(), job))
            }
            Action::OnNode(_, node) => check_in(self.team_of_node(node).as_deref()),
            Action::OnPause(Scope::Team(team)) => check_in(Some(team)),
            Action::OnAll(_) | Action::OnPause(Scope::Cluster | Scope::Label(_)) => {
                Err(Denial::OnlySomeJobs)
            }
            Action::Edits => Ok(()),
        }
    }

    /// Checks whether a role may make an edit now.
    ///
    /// # Errors
    /// If it may not.
    pub fn check_edit(&self, role: &Role, edit: &Edit) -> Result<(), Denial> {
        if let Some((from, _)) = edit.renames() {
            self.check_on_job(role, Rank::Editor, from)?;
        }
        self.check_action(role, Action::of_edit(edit))
    }
}
