//! Starts a confined process: [`Sandbox`], [`start_confined_if_asked`].
//!
//! The agent starts its own program again, which gives up its rights and then replaces itself by
//! the program of the job. A thread of the agent cannot do that: the job would be in the same
//! Landlock domain as this thread, and could read the memory of the agent through it.
//!
//! Until then the variables of the job have other names, because some, such as `LD_PRELOAD`, would
//! run its code too early. A failure is reported on standard error, which closes with the start of
//! the job's program.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{self, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, fmt};

use nix::errno::Errno;
use nix::unistd::{Gid, Uid, setgroups, setresgid, setresuid};
use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities, set_no_new_privs};
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use super::files::{Paths, Rules};
use super::mounts;

/// The name under which the program is started to confine a job.
const NAME: &str = "cronclave-confine";

/// Variable with the [`Plan`].
const PLAN: &str = "CRONCLAVE_CONFINEMENT";

/// Prefix of the variables for the job.
const FOR_JOB: &str = "JOB_";

/// The most bytes of a report of a failure that are read.
const REPORT_LEN_MAX: u64 = 16 << 10;

/// Whether this program calls [`start_confined_if_asked`].
static IS_SUPPORTED: AtomicBool = AtomicBool::new(false);

/// Everything that is needed to confine a process.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    /// Its account; `None` for that of the agent.
    pub(super) account: Option<Ids>,
    pub(super) paths: Paths,
    /// Its working directory.
    pub(super) directory: PathBuf,
}

/// User and groups of an account.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Ids {
    pub(super) name: String,
    pub(super) user: u32,
    pub(super) group: u32,
    pub(super) groups: Vec<u32>,
}

/// Reason why the program of a job was not started.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Failure {
    /// It could not be confined.
    Refused(String),
    /// The error number from entering the working directory.
    Directory(i32),
    /// The error number from starting the program.
    Program(i32),
    /// An error without a number from starting the program, such as a zero byte in an argument.
    Invalid(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        error.raw_os_error().map_or_else(|| Self::Invalid(error.to_string()), Self::Program)
    }
}

/// The start of one confined process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sandbox(String);

impl Sandbox {
    pub(super) fn new(plan: &Plan) -> Result<Self, String> {
        if !IS_SUPPORTED.load(Ordering::Relaxed) {
            return Err("the program on this node cannot confine jobs: use cronclave".to_owned());
        }
        serde_json::to_string(plan).map(Self).map_err(cannot)
    }

    /// Returns the command that confines `program`. Its arguments have to be added, and its
    /// standard error has to be a pipe for [`Sandbox::wait`].
    pub(crate) fn command(
        &self,
        program: &str,
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).arg(program).env_clear().env(PLAN, &self.0);
        for (name, value) in variables {
            command.env([OsStr::new(FOR_JOB), &name].join(OsStr::new("")), value);
        }
        command
    }

    /// Waits until the program of the job has started. Blocks.
    pub(crate) fn wait(report: io::PipeReader) -> Result<(), Failure> {
        let mut text = String::new();
        report.take(REPORT_LEN_MAX).read_to_string(&mut text).map_err(refused)?;
        match text.is_empty() {
            true => Ok(()),
            false => Err(serde_json::from_str(&text).unwrap_or_else(|_| refused(text.trim()))),
        }
    }
}

fn cannot(cause: impl fmt::Display) -> String {
    format!("cannot confine the job: {cause}")
}

fn refused(cause: impl fmt::Display) -> Failure {
    Failure::Refused(cannot(cause))
}

/// Confines this process and replaces it by the program of a job, if an agent has started it for
/// that. Returns an exit code if this fails, and `None` in any other process.
///
/// A program that runs a node has to call this first in `main`. Otherwise confined jobs fail on it.
pub fn start_confined_if_asked() -> Option<ExitCode> {
    let name = env::args_os().next().unwrap_or_default();
    if name == mounts::PROBE {
        return Some(if mounts::probe() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    if name != NAME {
        IS_SUPPORTED.store(true, Ordering::Relaxed);
        return None;
    }
    // Standard error itself is replaced before the program is known to exist.
    if let Ok(report) = io::stderr().as_fd().try_clone_to_owned() {
        let failure = match confine() {
            Ok(()) => Failure::Program(number(&replace())),
            Err(failure) => failure,
        };
        // If the agent is gone, nobody needs the report.
        let _ = File::from(report).write_all(&serde_json::to_vec(&failure).unwrap_or_default());
    }
    Some(ExitCode::from(126))
}

fn number(error: &io::Error) -> i32 {
    error.raw_os_error().unwrap_or(Errno::EINVAL as i32)
}

fn confine() -> Result<(), Failure> {
    let plan: Plan = serde_json::from_str(&env::var(PLAN).map_err(refused)?).map_err(refused)?;
    let name = plan.account.as_ref().map(|ids| ids.name.as_str());
    let rules = Rules::new(&plan.paths, name).map_err(Failure::Refused)?;
    if let Some(ids) = &plan.account {
        change_account(ids).map_err(|errno| {
            let name = &ids.name;
            refused(format!("{errno}: the agent needs CAP_SETUID and CAP_SETGID to become {name}"))
        })?;
    }
    let none = CapabilitySet::empty();
    let none = CapabilitySets { effective: none, permitted: none, inheritable: none };
    set_capabilities(None, none).and_then(|()| set_no_new_privs(true)).map_err(refused)?;
    if Uid::current().is_root() || Uid::effective().is_root() {
        return Err(refused("it would run as root"));
    }
    rules.enforce().map_err(Failure::Refused)?;
    env::set_current_dir(&plan.directory).map_err(|error| Failure::Directory(number(&error)))
}

fn change_account(ids: &Ids) -> nix::Result<()> {
    let (user, group) = (Uid::from_raw(ids.user), Gid::from_raw(ids.group));
    setgroups(&ids.groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>())?;
    setresgid(group, group, group)?;
    setresuid(user, user, user)
}

/// Replaces this process by the program of the job, or returns why that has failed.
fn replace() -> io::Error {
    let mut words = env::args_os().skip(1);
    let mut command = process::Command::new(words.next().unwrap_or_default());
    command.args(words).env_clear();
    for (name, value) in env::vars_os() {
        if let Some(name) = name.as_bytes().strip_prefix(FOR_JOB.as_bytes()) {
            command.env(OsStr::from_bytes(name), value);
        }
    }
    match io::stdout().as_fd().try_clone_to_owned() {
        Ok(output) => command.stderr(output).exec(),
        Err(error) => error,
    }
}
