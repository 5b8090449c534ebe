//! Restrictions that the operator of a node sets for jobs: [`Allowed`].

use std::sync::Arc;

use cronclave_jobs::executors::{Executor, Quoted, ShellSettings};
use cronclave_jobs::model::restrictions::Restrictions;
use cronclave_jobs::model::wildcard::matches;
use nix::unistd::{Uid, User};

/// Restrictions for jobs on a node. An empty list allows everything.
#[derive(Clone, Debug, Default)]
pub struct Allowed {
    /// Accounts under which jobs may run, by name or number.
    pub users: Arc<[String]>,
    /// Executors that jobs may use.
    pub executors: Arc<[String]>,
    /// Commands that jobs may run. `*` stands for any text.
    pub commands: Arc<[String]>,
}

impl Allowed {
    /// Returns these lists and the rights of this process, as the leader gets to know them.
    #[doc(hidden)]
    pub fn restrictions(&self) -> Restrictions {
        let mut it = Restrictions::default();
        it.is_unprivileged = !Uid::effective().is_root();
        (it.users, it.executors) = (self.users.to_vec(), self.executors.to_vec());
        it.restricts_commands = !self.commands.is_empty();
        it
    }

    /// Checks whether jobs with this executor may run here.
    ///
    /// # Errors
    /// If they may not, with the reason.
    pub(super) fn check_executor(&self, executor: Executor) -> Result<(), String> {
        self.restrictions().check_executor(executor)
    }

    /// Checks whether jobs may use this plugin. It runs under the account of the agent and can
    /// start any command, so a node with any restriction has to name it.
    ///
    /// # Errors
    /// If they may not, with the reason.
    pub(super) fn check_plugin(&self, name: &str) -> Result<(), String> {
        self.restrictions().check_plugin(name)
    }

    /// Checks whether jobs may run under this account.
    ///
    /// # Errors
    /// If they may not, with the name of the account.
    pub(super) fn check_user(&self, user: Uid) -> Result<(), String> {
        let is_it = |name: &String| match User::from_name(name) {
            Ok(Some(known)) => known.uid == user,
            Ok(None) | Err(_) => name.parse() == Ok(user.as_raw()),
        };
        if self.users.is_empty() || self.users.iter().any(is_it) {
            return Ok(());
        }
        Err(User::from_uid(user).ok().flatten().map_or(user.to_string(), |user| user.name))
    }

    /// Checks whether jobs may run this command. A shell script counts as `/bin/sh -c SCRIPT`. Jobs
    /// that set variables and paths with `..` are rejected, since both could make it run another
    /// program.
    ///
    /// # Errors
    /// If they may not, with the reason.
    pub(super) fn check_command(&self, settings: &ShellSettings) -> Result<(), String> {
        if self.commands.is_empty() {
            return Ok(());
        }
        if !settings.environment.is_empty() {
            return Err("env is not allowed on this node, because it has allow-commands".to_owned());
        }
        let program = [settings.program.as_str()];
        let words = program.into_iter().chain(settings.arguments.iter().map(String::as_str));
        let command = words.collect::<Vec<_>>().join(" ");
        let climbs = settings.program.split('/').any(|part| part == "..");
        if !climbs && self.commands.iter().any(|pattern| matches(pattern, &command)) {
            return Ok(());
        }
        let (command, allowed) = (Quoted::new(&command), self.commands.join(", "));
        Err(format!("{command} is not allowed on this node: allow-commands is {allowed}"))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn commands_are_those_that_a_pattern_describes() {
        let commands = ["/opt/jobs/*".to_owned(), "/bin/sh -c df".to_owned()];
        let allowed = Allowed { commands: commands.into(), ..Allowed::default() };
        let check = |config: &[(&str, &str)]| {
            let own = config.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
            let settings = ShellSettings::parse(&own.collect::<BTreeMap<_, _>>()).unwrap();
            allowed.check_command(&settings)
        };
        assert_eq!(check(&[("command", "/opt/jobs/backup --all")]), Ok(()));
        assert_eq!(check(&[("command", "df"), ("shell", "true")]), Ok(()));
        for refused in [
            &[("command", "df")][..],
            &[("command", "/opt/jobs/../../bin/sh -c 'rm -r /'")],
            &[("command", "/opt/jobs/backup; id"), ("shell", "true")],
            &[("command", "/opt/jobs/backup"), ("env", "LD_PRELOAD=/tmp/a.so")],
        ] {
            assert!(check(refused).unwrap_err().contains("allow-commands"), "{refused:?}");
        }
    }

    #[test]
    fn executors_are_those_in_the_list() {
        let allowed = Allowed { executors: ["http".to_owned()].into(), ..Allowed::default() };
        assert_eq!(allowed.check_executor(Executor::Http), Ok(()));
        let refused = allowed.check_executor(Executor::Shell).unwrap_err();
        assert!(refused.ends_with("allow-executors is http"), "{refused}");
        assert_eq!(Allowed::default().check_executor(Executor::Shell), Ok(()));
    }
}
