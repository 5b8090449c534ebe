//! Prepares a process from a job's settings: [`ShellCommand`].

use std::ffi::{CString, OsStr, OsString};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::fchown;
use std::path::PathBuf;
use std::process::Stdio;

use cronclave_jobs::executors::{
    Account, Executor, ProgramSettings, Quoted, SettingsError, ShellSettings, secret_refs,
};
use cronclave_process::process_limits::Inherited;
use nix::errno::Errno;
use nix::unistd::{Gid, Group, Uid, User, getgrouplist};
use rustix::fs::{Mode, fchmod};

use super::confinement::{self, Confined, Failure};
use super::environment::{AGENT, EXECUTION};
use super::launch::{Credentials, Launch, Rights};
use super::result_file::{self, ResultFile};
use super::results::Results;
use super::run_values::{self, Marked};
use super::secrets::VARIABLE;
use super::work_dir::{WorkDir, WorkDirSpec};
use super::{Allowed, Task, environment, program_protocol};

/// The command of an execution.
#[derive(Clone, Debug)]
pub(super) struct ShellCommand {
    /// The job's settings.
    pub(super) settings: ShellSettings,
    /// Variables that identify the execution for the process.
    ours: Vec<(String, String)>,
    /// Variables with the secrets and the values in the job's script.
    inserted: Vec<(String, String)>,
    /// The file for its results, if something reads them.
    wanted: Option<WantedFile>,
    /// Whether the program is a plugin, which a node allows by its name and not by its account.
    pub(super) is_plugin: bool,
    /// Its confinement, and its temporary directory.
    confined: Option<(Confined, WorkDirSpec)>,
}

/// The file for results that a command gets.
#[derive(Clone, Debug)]
struct WantedFile {
    prefix: String,
    /// Whether the command must not run without it. Most jobs with children give no results.
    is_needed: bool,
}

/// A command that is ready to start.
pub(super) struct Prepared {
    pub(super) launch: Launch,
    /// The standard input and the output of the process.
    pub(super) streams: (Stdio, OwnedFd),
    pub(super) belongings: Belongings,
}

/// What an execution holds of its process.
pub(super) struct Belongings {
    /// The standard input, if the job has a payload.
    pub(super) input: Option<io::PipeWriter>,
    /// Both output streams, in the order of writing.
    pub(super) output: io::PipeReader,
    /// The file for its results.
    pub(super) result_file: Option<ResultFile>,
    /// The temporary directory of a confined process.
    pub(super) work_dir: Option<WorkDir>,
}

/// Reason why an execution could not be started. The text is stored as the reason of the execution,
/// and only its beginning is kept, so the cause comes first and texts from the job are shortened.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    /// The settings cannot be used.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The account does not exist on this machine, or cannot be looked up.
    #[error("su {0} is not valid: {1}")]
    Account(Quoted, String),
    /// The account is not allowed to run jobs here.
    #[error("the account {0} is not allowed on this node: allow-users is {1}")]
    Forbidden(String, String),
    /// The command is not allowed here.
    #[error("{0}")]
    NotAllowed(String),
    /// A reference is in a place of the script that cannot be made safe.
    #[error("command: {0}")]
    Reference(String),
    /// The arguments or the variables exceed a limit of the system.
    #[error(
        "Argument list too long: Linux allows 128 KiB for an argument or a \
         variable, and usually 2 MiB for all; set shell to \"true\", and pass a long value as \
         input: printf %s VALUE | PROGRAM"
    )]
    TooLong,
    /// The file for the results cannot be created.
    #[error("cannot create the file for the results: {0}")]
    ResultFile(io::Error),
    /// The temporary directory of a confined process cannot be created.
    #[error("cannot create a temporary directory for the job: {0}")]
    WorkDir(io::Error),
    /// The working directory cannot be used.
    #[error("{0}: cannot run {1} in the working directory {2}")]
    Directory(io::Error, Quoted, Quoted),
    /// The system could not start the process.
    #[error("{0}: cannot run {1}")]
    Spawn(io::Error, Quoted),
    /// The system could not start the process under another account.
    #[error("{0}: cannot run {1} as {2}")]
    SpawnAs(io::Error, Quoted, Quoted),
}

impl StartError {
    /// Whether the same start may succeed a little later: the system was out of processes, open
    /// files or memory, or the program file is being written.
    pub(super) fn may_pass(&self) -> bool {
        let error = match self {
            Self::Spawn(error, _)
            | Self::SpawnAs(error, ..)
            | Self::ResultFile(error)
            | Self::WorkDir(error) => error,
            Self::Settings(_)
            | Self::Account(..)
            | Self::Forbidden(..)
            | Self::NotAllowed(_)
            | Self::Reference(_)
            | Self::TooLong
            | Self::Directory(..) => return false,
        };
        let passing = [Errno::EAGAIN, Errno::EMFILE, Errno::ENFILE, Errno::ENOMEM, Errno::ETXTBSY];
        error.raw_os_error().is_some_and(|code| passing.contains(&Errno::from_raw(code)))
    }
}

impl ShellCommand {
    /// Parses the settings of an execution, and fills in its secrets and values. The process gets
    /// the name of its `agent` in its environment.
    ///
    /// # Errors
    /// If a setting is invalid, or the command is not allowed.
    pub(super) fn parse(task: &Task, allowed: &Allowed, agent: &str) -> Result<Self, StartError> {
        let (spec, marked) = (&task.spec, Marked::new(task));
        let is_program = task.executor == Executor::Exec;
        let mut settings = match is_program {
            true => ProgramSettings::parse(&marked.config)?,
            false => ShellSettings::parse(&marked.config)?,
        };
        settings.command = spec.config.get("command").cloned().unwrap_or_default();
        if !allowed.commands.is_empty() {
            let finished = finished(task, &marked, settings.clone());
            allowed.check_command(&finished).map_err(StartError::NotAllowed)?;
        }
        let inserted = fill(task, &marked, &mut settings).map_err(StartError::Reference)?;
        if is_program {
            settings.payload = program_protocol::request(spec, &marked);
        }
        let mut ours = environment::variables(spec);
        ours.push((AGENT.to_owned(), agent.to_owned()));
        if !is_program {
            ours.push((result_file::VARIABLE.to_owned(), "/dev/null".to_owned()));
        }
        let wanted = Results::of(spec).filter(|_| !is_program).map(|_| WantedFile {
            prefix: result_file::prefix(agent, Some(spec.execution)),
            is_needed: spec.run.is_step,
        });
        let confined = task.confined.clone().map(|it| (it, WorkDirSpec::of(agent, spec)));
        Ok(Self { settings, ours, inserted, wanted, is_plugin: false, confined })
    }

    /// Returns the command that starts a plugin for an execution.
    pub(super) fn of_plugin(task: &Task, settings: ShellSettings, agent: &str) -> Self {
        let mut ours = environment::variables(&task.spec);
        ours.push((AGENT.to_owned(), agent.to_owned()));
        Self { settings, ours, inserted: Vec::new(), wanted: None, is_plugin: true, confined: None }
    }

    /// Returns the account of the process; `None` for that of the agent.
    fn account(&self) -> Result<Option<Account>, String> {
        match &self.confined {
            Some((confined, _)) => confined.account(self.settings.account.as_ref()),
            None => Ok(self.settings.account.clone()),
        }
    }

    /// Creates what the process needs, which gets these resource limits. Blocks.
    ///
    /// # Errors
    /// If the account or the directory does not exist, or the system lacks resources.
    pub(super) fn prepare(
        &self,
        limits: &Inherited,
        allowed: &Allowed,
    ) -> Result<Prepared, StartError> {
        let settings = &self.settings;
        let account = self.account().map_err(StartError::NotAllowed)?;
        let identity = account.as_ref().map(Identity::look_up).transpose()?;
        let user = identity.as_ref().map_or_else(Uid::effective, |identity| identity.user.uid);
        let forbidden = |name| StartError::Forbidden(name, allowed.users.join(", "));
        if !self.is_plugin {
            allowed.check_user(user).map_err(forbidden)?;
        }
        if let Some(directory) = settings.directory.as_ref().filter(|_| self.confined.is_none()) {
            self.check_directory(directory)?;
        }
        let (result_file, identity) = (self.result_file(user)?, identity.as_ref());
        let file = result_file.as_ref();
        let (rights, variables, work_dir) = match &self.confined {
            Some((confined, dir)) => {
                let dir = dir.open(user.as_raw()).map_err(StartError::WorkDir)?;
                let directory = settings.directory.clone().unwrap_or_else(|| dir.path());
                let own = file.into_iter().map(ResultFile::directory).chain([dir.path()]).collect();
                let ids = identity.map(|it| (&it.user, it.group, it.groups.as_slice()));
                let sandbox =
                    confined.sandbox(ids, directory, own).map_err(StartError::NotAllowed)?;
                (
                    Rights::Confined(sandbox),
                    self.confined_variables(identity, file, &dir),
                    Some(dir),
                )
            }
            None => {
                let account = identity.map(Identity::credentials);
                let directory = settings.directory.clone().map(Into::into);
                let of_account = identity.into_iter().flat_map(Identity::environment);
                let variables = of_account.chain(self.variables(file)).collect();
                (Rights::Plain { account, directory }, variables, None)
            }
        };
        let (program, arguments) = (settings.program.clone(), settings.arguments.clone());
        let launch = Launch { program, arguments, variables, rights, limits: limits.clone() };
        let pipe = || io::pipe().map_err(|error| self.error(error.into(), None));
        let (output, writer) = pipe()?;
        share(&writer, Mode::WGRP | Mode::WOTH, identity);
        let (stdin, input) = if settings.payload.is_empty() {
            (Stdio::null(), None)
        } else {
            let (reader, input) = pipe()?;
            share(&reader, Mode::RGRP | Mode::ROTH, identity);
            (reader.into(), Some(input))
        };
        let belongings = Belongings { input, output, result_file, work_dir };
        Ok(Prepared { launch, streams: (stdin, writer.into()), belongings })
    }

    /// Describes why the process has not started.
    pub(super) fn error(&self, failure: Failure, work_dir: Option<&WorkDir>) -> StartError {
        let command = Quoted::new(&self.settings.command);
        let error = match failure {
            Failure::Refused(reason) => return StartError::NotAllowed(reason),
            Failure::Directory(number) => {
                let directory = self.settings.directory.clone().or(work_dir.map(WorkDir::path));
                let directory = Quoted::new(&directory.unwrap_or_default().to_string_lossy());
                return StartError::Directory(
                    io::Error::from_raw_os_error(number),
                    command,
                    directory,
                );
            }
            Failure::Program(number) => io::Error::from_raw_os_error(number),
            Failure::Invalid(text) => io::Error::other(text),
        };
        match self.account().ok().flatten() {
            _ if error.kind() == io::ErrorKind::ArgumentListTooLong => StartError::TooLong,
            Some(account) => StartError::SpawnAs(error, command, quoted(&account)),
            None => StartError::Spawn(error, command),
        }
    }

    /// Returns the variables by which the processes of the execution are found.
    pub(super) fn marks(&self) -> impl Iterator<Item = (OsString, OsString)> {
        let marks = self.ours.iter().filter(|(name, _)| [AGENT, EXECUTION].contains(&&**name));
        marks.map(|(name, value)| (name.into(), value.into()))
    }

    /// Returns the variables of the job, and ours, which replace those of the job.
    fn variables(&self, file: Option<&ResultFile>) -> impl Iterator<Item = (OsString, OsString)> {
        let all = self.settings.environment.iter().chain(&self.ours).chain(&self.inserted);
        let file = file.map(|file| (result_file::VARIABLE.into(), file.path().into()));
        all.map(|(key, value)| (key.into(), value.into())).chain(file)
    }

    /// Returns the whole environment of a confined process. Later variables replace earlier ones.
    fn confined_variables(
        &self,
        identity: Option<&Identity>,
        file: Option<&ResultFile>,
        dir: &WorkDir,
    ) -> Vec<(OsString, OsString)> {
        let mut all: Vec<_> = confinement::inherited_variables().collect();
        all.extend(identity.into_iter().flat_map(Identity::environment));
        if !identity.is_some_and(|identity| identity.user.dir.is_dir()) {
            all.push(("HOME".into(), dir.path().into()));
        }
        all.push(("TMPDIR".into(), dir.path().into()));
        all.extend(self.variables(file));
        all
    }

    /// Creates the file for the results of a command that runs as `user`, if it gets one.
    fn result_file(&self, user: Uid) -> Result<Option<ResultFile>, StartError> {
        let Some(WantedFile { prefix, is_needed }) = &self.wanted else { return Ok(None) };
        match ResultFile::create(prefix, Some(user.as_raw())) {
            Ok(file) => Ok(Some(file)),
            Err(error) if *is_needed => Err(StartError::ResultFile(error)),
            Err(error) => {
                tracing::warn!(%error, "cannot create a file for results: child jobs get none");
                Ok(None)
            }
        }
    }

    /// Checks the working directory. After a failed start, the system does not say whether the
    /// program or the directory was missing.
    fn check_directory(&self, directory: &PathBuf) -> Result<(), StartError> {
        let error = match std::fs::metadata(directory) {
            Ok(metadata) if metadata.is_dir() => return Ok(()),
            Ok(_) => io::Error::from(io::ErrorKind::NotADirectory),
            Err(error) => error,
        };
        let directory = Quoted::new(&directory.to_string_lossy());
        Err(StartError::Directory(error, Quoted::new(&self.settings.command), directory))
    }
}

/// Lets the processes of a job open a pipe by its name, such as `/dev/stdout`, for which the system
/// checks the permissions again. Its owner becomes the job's account. Other accounts, to which the
/// command itself may change, get the permissions `others`. They can reach the pipe only through a
/// process of their own that has it open.
fn share(pipe: &impl AsFd, others: Mode, identity: Option<&Identity>) {
    let owner = identity.map(|identity| identity.user.uid.as_raw());
    let shared = fchmod(pipe, Mode::RUSR | Mode::WUSR | others).map_err(io::Error::from);
    let given = owner.map_or(Ok(()), |owner| fchown(pipe, Some(owner), None));
    if let Err(error) = shared.and(given) {
        // Most jobs never open their streams by name.
        tracing::debug!(%error, "cannot change the permissions of a pipe");
    }
}

/// Returns the settings as `allow-commands` judges them: with the values of the run, but without
/// those of secrets, since a refusal quotes the command.
fn finished(task: &Task, marked: &Marked<'_>, mut settings: ShellSettings) -> ShellSettings {
    match settings.arguments.last_mut().filter(|_| settings.is_script) {
        Some(script) => *script = run_values::finished_script(task, &settings.command),
        None => marked.insert(&mut settings.arguments),
    }
    settings
}

/// Fills secrets and values into the command and its variables. A script gets them in variables,
/// which are returned.
fn fill(
    task: &Task,
    marked: &Marked<'_>,
    settings: &mut ShellSettings,
) -> Result<Vec<(String, String)>, String> {
    let (mut secrets, mut values) = (Vec::new(), Vec::new());
    if let Some(script) = settings.arguments.last_mut().filter(|_| settings.is_script) {
        let variable = |name: &str| {
            let variable = format!("{VARIABLE}{}", secrets.len());
            secrets.push((variable.clone(), task.secrets.get(name).unwrap_or_default().to_owned()));
            variable
        };
        let with_values = run_values::in_script(task, &settings.command, &mut values)?;
        *script = secret_refs::in_script(&with_values, variable);
    } else {
        settings.arguments.iter_mut().for_each(|word| *word = marked.filled(word));
        settings.program = secret_refs::fill(&settings.program, |name| task.secrets.get(name));
    }
    settings.environment.iter_mut().for_each(|(_, text)| *text = marked.filled(text));
    Ok([secrets, values].concat())
}

/// User and groups of a process.
#[derive(Clone, Debug)]
struct Identity {
    user: User,
    group: Gid,
    /// All groups of which the user is a member.
    groups: Vec<u32>,
}

impl Identity {
    /// Looks up an account. User and group are each a name or a number. The default group is the
    /// user's.
    fn look_up(account: &Account) -> Result<Self, StartError> {
        let failed = |cause: &dyn ToString| wrong(account, cause);
        let known = User::from_name(&account.user).map_err(|errno| failed(&errno))?;
        let known = match (known, account.user.parse()) {
            (None, Ok(id)) => User::from_uid(Uid::from_raw(id)).map_err(|errno| failed(&errno))?,
            (known, _) => known,
        };
        let Some(user) = known else {
            return Err(failed(&format!("unknown user {}", Quoted::new(&account.user))));
        };
        let group = match &account.group {
            None => user.gid,
            Some(group) => look_up_group(account, group)?,
        };
        let name = CString::new(user.name.as_str()).map_err(|error| failed(&error))?;
        let groups = getgrouplist(&name, group).map_err(|errno| failed(&errno))?;
        Ok(Self { user, group, groups: groups.into_iter().map(Gid::as_raw).collect() })
    }

    /// Returns the variables that name the user: a job of another account must not look for its
    /// files in the home of the agent's account.
    fn environment(&self) -> [(OsString, OsString); 4] {
        let User { name, dir, shell, .. } = &self.user;
        [
            ("HOME", dir.as_os_str()),
            ("USER", name.as_ref()),
            ("LOGNAME", name.as_ref()),
            ("SHELL", shell.as_os_str()),
        ]
        .map(|(name, value): (_, &OsStr)| (name.into(), value.into()))
    }

    fn credentials(&self) -> Credentials {
        let (user, group) = (self.user.uid.as_raw(), self.group.as_raw());
        Credentials { user, group, groups: self.groups.clone() }
    }
}

fn look_up_group(account: &Account, group: &str) -> Result<Gid, StartError> {
    let known = Group::from_name(group).map_err(|errno| wrong(account, &errno))?;
    match (known, group.parse()) {
        (Some(known), _) => Ok(known.gid),
        (None, Ok(id)) => Ok(Gid::from_raw(id)),
        (None, Err(_)) => Err(wrong(account, &format!("unknown group {}", Quoted::new(group)))),
    }
}

fn wrong(account: &Account, cause: &dyn ToString) -> StartError {
    StartError::Account(quoted(account), cause.to_string())
}

fn quoted(account: &Account) -> Quoted {
    Quoted::new(&account.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_account_is_named() {
        let look_up = |user: &str, group: Option<&str>| {
            Identity::look_up(&Account { user: user.to_owned(), group: group.map(str::to_owned) })
        };
        assert_eq!(
            look_up("no-such-user", None).unwrap_err().to_string(),
            "su \"no-such-user\" is not valid: unknown user \"no-such-user\""
        );
        let error = look_up("root", Some("no-such-group")).unwrap_err();
        assert!(error.to_string().contains("unknown group \"no-such-group\""), "{error}");
        assert_eq!(look_up("root", Some("7")).unwrap().group, Gid::from_raw(7));
        assert_eq!(look_up("0", None).unwrap().user.uid, Uid::from_raw(0));
    }
}
