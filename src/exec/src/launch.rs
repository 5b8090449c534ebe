//! The last step of the start of a command: [`Launch`]. A supervisor takes it itself, or sends it
//! to the [guard](super::guard) of a command with a lease.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::process::Stdio;

use cronclave_process::child_environment::hide_settings;
use cronclave_process::inherited_state::leave_terminal;
use cronclave_process::orphans::{self, Awaited};
use cronclave_process::process_limits::Inherited;
use rustix::process::Pid;
use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};

use super::confinement::{Failure, Sandbox};
use super::supplementary_groups;

/// A program with everything that it needs to start, except its streams.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Launch {
    pub(super) program: String,
    pub(super) arguments: Vec<String>,
    /// Later variables replace earlier ones.
    pub(super) variables: Vec<(OsString, OsString)>,
    pub(super) rights: Rights,
    pub(super) limits: Inherited,
}

/// The rights with which a program starts.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Rights {
    /// Those of an account; `None` for that of the agent. It inherits the agent's variables.
    Plain { account: Option<Credentials>, directory: Option<OsString> },
    /// Those that the sandbox leaves, which also changes the account and the directory.
    Confined(Sandbox),
}

/// The user and the groups of a process.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Credentials {
    pub(super) user: u32,
    pub(super) group: u32,
    pub(super) groups: Vec<u32>,
}

impl Launch {
    /// Starts the program as the leader of a new process group. Both of its output streams go to
    /// `output`, because the order of writing would be lost with two pipes. Blocks until the
    /// program has loaded.
    pub(super) fn start(&self, input: Stdio, output: OwnedFd) -> Result<(Child, Awaited), Failure> {
        let variables = self.variables.iter().cloned();
        match &self.rights {
            Rights::Plain { account, directory } => {
                let mut command = Command::new(&self.program);
                hide_settings(&mut command);
                command.envs(variables).stderr(output.try_clone()?).stdout(output);
                if let Some(directory) = directory {
                    command.current_dir(directory);
                }
                Ok(self.spawn(command, input, account.as_ref())?)
            }
            Rights::Confined(sandbox) => {
                let mut command = sandbox.command(&self.program, variables);
                let (report, reporter) = io::pipe()?;
                command.stdout(output).stderr(reporter);
                let started = self.spawn(command, input, None)?;
                Sandbox::wait(report).map(|()| started)
            }
        }
    }

    fn spawn(
        &self,
        mut command: Command,
        input: Stdio,
        account: Option<&Credentials>,
    ) -> io::Result<(Child, Awaited)> {
        command.args(&self.arguments).stdin(input);
        if !leave_terminal(&mut command)? {
            command.process_group(0);
        }
        let (child, awaited) = match account {
            Some(Credentials { user, group, groups }) => {
                supplementary_groups::start(command.uid(*user).gid(*group), *group, groups)?
            }
            None => orphans::start(&mut command)?,
        };
        if let Some(id) = Pid::from_raw(id_of(&child)) {
            self.limits.give(id);
        }
        Ok((child, awaited))
    }
}

/// Returns the ID of a child that has just been started.
pub(super) fn id_of(child: &Child) -> i32 {
    child.id().expect("a child that was not waited for has its id").cast_signed()
}
