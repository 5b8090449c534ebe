//! On which nodes a job or a step may run, and as whom: [`Demand`]. Dispatch and all previews ask
//! here. Whether such a node answers, is drained or has free slots is a later question.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::job::JobSpec;
use super::node_tags::{has, split_count};
use super::nodes::KnownNode;
use super::restrictions::{check_closed_api, check_confined};
use super::teams::{Audience, Teams};
use crate::executors::plugins::{self, PluginKind};
use crate::executors::{Executor, account_changes};

/// A node, as far as it decides which jobs it gets.
pub trait Host {
    /// Returns its tags.
    fn tags(&self) -> &BTreeMap<String, String>;
    /// Returns whose jobs it runs, and what it refuses.
    fn audience(&self) -> Cow<'_, Audience>;
}

impl AsRef<Self> for KnownNode {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl<N: AsRef<KnownNode>> Host for (N, &Teams) {
    fn tags(&self) -> &BTreeMap<String, String> {
        &self.0.as_ref().profile.tags
    }

    fn audience(&self) -> Cow<'_, Audience> {
        Cow::Owned(self.0.as_ref().profile.audience(self.1))
    }
}

impl Host for (&BTreeMap<String, String>, &Audience) {
    fn tags(&self) -> &BTreeMap<String, String> {
        self.0
    }

    fn audience(&self) -> Cow<'_, Audience> {
        Cow::Borrowed(self.1)
    }
}

/// What a job without steps, or one step, asks of its nodes.
#[derive(Debug)]
pub struct Demand<'a> {
    spec: &'a JobSpec,
    executor: Executor,
    tags: Vec<(&'a str, &'a str, Option<usize>)>,
}

impl<'a> Demand<'a> {
    /// Returns the demand of a job or a step.
    pub fn of(spec: &'a JobSpec) -> Self {
        let tags = spec.tags.iter().map(|(key, value)| split_count(key, value)).collect();
        Self { spec, executor: Executor::of(&spec.executor), tags }
    }

    /// Returns on how many nodes it runs; `None` for all that are eligible.
    pub fn count(&self) -> Option<usize> {
        self.tags.iter().filter_map(|(_, _, count)| *count).min()
    }

    /// Returns those of all `nodes` that match it and do not refuse it. If all that match refuse
    /// it, they are returned: waiting would not help, and its run fails with their reason.
    pub fn eligible<H: Host>(&self, nodes: impl IntoIterator<Item = H>) -> Vec<H> {
        let matching = nodes.into_iter().filter(|node| self.matches(node));
        let (willing, others): (Vec<H>, Vec<H>) = matching.partition(|it| self.check(it).is_ok());
        if willing.is_empty() { others } else { willing }
    }

    /// Returns whether a node has its tags, and runs jobs of its team.
    pub fn matches(&self, node: &impl Host) -> bool {
        self.tags
            .iter()
            .all(|(key, value, count)| *count != Some(0) && has(node.tags(), key, value))
            && node.audience().takes(&self.spec.name)
    }

    /// Checks that a node does not have to refuse it, as far as others can know that.
    ///
    /// # Errors
    /// If the node has to, with the reason.
    pub fn check(&self, node: &impl Host) -> Result<(), String> {
        let (audience, spec) = (node.audience(), self.spec);
        let Some(rules) = audience.restrictions() else { return Ok(()) };
        match self.executor == Executor::Plugin {
            true if spec.is_workflow() => return Ok(()),
            true => self.check_installed(node).and(rules.check_plugin(&spec.executor))?,
            false => rules.check_executor(self.executor)?,
        }
        let team = audience.team_of(&spec.name);
        if team.is_some() || spec.rules().confined {
            check_closed_api(rules.is_api_open)?;
            check_confined(&rules.confined, &spec.executor, &spec.rules().processors)?;
        }
        if self.starts_command()
            && rules.is_unprivileged
            && team.is_some()
            && audience.team().is_none()
        {
            return Err("its agent is not root, so it cannot use the account of a team".to_owned());
        }
        if let Some(reason) = &rules.cannot_confine
            && self.starts_command()
            && (team.is_some() || spec.rules().confined)
        {
            return Err(reason.clone());
        }
        let user = (!rules.users.is_empty()).then(|| self.user(&audience)).flatten();
        user.map_or(Ok(()), |user| rules.check_user(user))
    }

    /// A job for all nodes fails where its plugin is missing, since that is hardly meant.
    fn check_installed(&self, node: &impl Host) -> Result<(), String> {
        let wanted = Some((PluginKind::Executor, self.spec.executor.as_str()));
        let mut installed = node.tags().get(plugins::TAG).into_iter().flat_map(|it| it.split(','));
        match self.count().is_none() || installed.any(|it| PluginKind::split(it) == wanted) {
            true => Ok(()),
            false => Err(format!("it lacks the plugin {}", self.spec.executor)),
        }
    }

    /// Returns whether it runs a command on its node.
    #[doc(hidden)]
    pub fn starts_command(&self) -> bool {
        matches!(self.executor, Executor::Shell | Executor::Exec)
    }

    /// Returns the program or the setting with which its command leaves the account of the agent.
    #[doc(hidden)]
    pub fn account_change(&self) -> Option<&'a str> {
        let config = self.starts_command().then_some(&self.spec.executor_config)?;
        let has_su = config.get("su").is_some_and(|it| !it.trim().is_empty());
        let program = config.get("command").and_then(account_changes::program_in);
        program.or(has_su.then_some("the account in su"))
    }

    /// Returns the account of its command on a node. `None` stands for that of the agent, which is
    /// not root or not known, and for a job without a command.
    pub fn user<'b>(&'b self, node: &'b Audience) -> Option<&'b str> {
        let su = self.spec.executor_config.get("su").and_then(|it| it.split(':').next());
        let su = su.map(str::trim).filter(|it| !it.is_empty());
        let is_root = node.restrictions().map(|it| !it.is_unprivileged);
        match node.account_of(&self.spec.name) {
            _ if !self.starts_command() => None,
            None if !self.spec.rules().confined => su.or((is_root == Some(true)).then_some("root")),
            _ if is_root == Some(false) => None,
            None | Some("") => su.or(Some("nobody")),
            account => account,
        }
    }
}
