//! Runs executions of teams and of restricted roles without the rights of the node: [`Confiner`].
//!
//! `account` chooses the account of a process, `sandbox` starts it, `files` says which files it can
//! use, `mounts` gives it directories of its own, and `command_line` removes secrets from the list
//! of processes. Executors and processors that act with the rights of the agent are refused, unless
//! the setting `allow-confined` names them.
//!
//! **Invariants**
//! - An execution that cannot be confined fails before anything of its job runs.
//!
//! **Left out on purpose**
//! - The network: a confined execution can connect to everything that its machine can.

mod account;
mod command_line;
mod files;
mod mounts;
mod sandbox;

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cronclave_jobs::executors::{Account, Quoted};
use cronclave_jobs::model::execution::{Outcome, RunResult};
use cronclave_jobs::model::restrictions::{check_closed_api, check_confined, uses_rights};
use cronclave_scheduler::dispatch::launch::{Confinement, LaunchSpec};
use nix::unistd::{Gid, Uid, User};
use rustix::thread::{CapabilitySet, capabilities};

pub(super) use self::files::SHARED;
pub use self::sandbox::start_confined_if_asked;
pub(super) use self::sandbox::{Failure, Sandbox};
use self::sandbox::{Ids, Plan};

/// Entry of `allow-confined` for the node's own secrets.
const SECRETS: &str = "secrets";

/// Variables of the agent that a confined process gets, beside those that begin with `LC_`.
const INHERITED: [&str; 8] = [
    "CRONCLAVE_ADDR",
    "CRONCLAVE_CA_FILE",
    "LANG",
    "LANGUAGE",
    "PATH",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
    "TZ",
];

/// Variables of the agent that name a file or a directory with credentials.
const CREDENTIAL_VARIABLES: [&str; 8] = [
    "AWS_CONFIG_FILE",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "CREDENTIALS_DIRECTORY",
    "DOCKER_CONFIG",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "KUBECONFIG",
];

/// Usual places of credentials. Relative ones are in the home directory of the agent.
const CREDENTIAL_PATHS: [&str; 8] = [
    "/run/secrets",
    "/var/run/secrets",
    ".aws",
    ".config/cronclave",
    ".config/gcloud",
    ".docker",
    ".kube",
    ".ssh",
];

/// Sockets of container engines, which give the rights of root.
const ENGINES: [&str; 3] =
    ["/var/run/docker.sock", "/run/podman/podman.sock", "/run/containerd/containerd.sock"];

/// What a node keeps from confined executions, and what it allows them.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Confiner {
    /// Files and directories that they cannot use: data, settings, keys and secrets. Without any,
    /// the node runs no confined process.
    pub private: Vec<PathBuf>,
    /// The setting `allow-confined`.
    pub allowed: Vec<String>,
    /// Whether this node is a server that checks no caller: the setting `http-open`.
    pub is_api_open: bool,
}

impl Confiner {
    /// Returns whether `allow-confined` can have this entry. It can also name plugins.
    pub fn knows(entry: &str) -> bool {
        let is_path = Path::new(entry).is_absolute();
        is_path
            || [SECRETS, "files", "syslog"].contains(&entry)
            || entry.parse().is_ok_and(uses_rights)
    }

    /// Overwrites secrets in the command line of this process, which every account can read.
    /// `is_secret` gets the name of a flag, without its dashes, and its value.
    pub fn hide_arguments(is_secret: impl Fn(&str, &str) -> bool) {
        command_line::hide(is_secret);
    }

    /// Returns the confinement of an execution, if it has one.
    ///
    /// # Errors
    /// If it would get rights of this node, with the reason.
    pub(super) fn of(self: &Arc<Self>, spec: &LaunchSpec) -> Result<Option<Confined>, String> {
        let Some(job) = spec.confinement.clone() else { return Ok(None) };
        check_closed_api(self.is_api_open)?;
        if job.lacks_tokens {
            return Err("a confined job could call a server as an admin, because the cluster has \
                        no tokens: run cronclave token create"
                .to_owned());
        }
        check_confined(&self.allowed, &spec.executor, &spec.processors)?;
        Ok(Some(Confined { node: Arc::clone(self), job }))
    }

    /// Checks what confining a process needs of this machine, whatever the job is.
    ///
    /// # Errors
    /// If no process can be confined, with the reason.
    #[doc(hidden)]
    pub fn check_machine(&self) -> Result<(), String> {
        command_line::check()?;
        if !Uid::effective().is_root() {
            return files::check_own_account(&self.paths(Vec::new()), files::landlock_version());
        }
        let needed = CapabilitySet::SETUID | CapabilitySet::SETGID;
        match capabilities(None).is_ok_and(|own| !own.effective.contains(needed)) {
            true => Err("the agent needs CAP_SETUID and CAP_SETGID to confine a job".to_owned()),
            false => Ok(()),
        }
    }

    /// Returns the paths for the rules of a process with the directories `own`.
    fn paths(&self, own: Vec<PathBuf>) -> files::Paths {
        let of_account = User::from_uid(Uid::effective()).ok().flatten().map(|user| user.dir);
        let homes = env::var_os("HOME").map(PathBuf::from).into_iter().chain(of_account);
        let homes: Vec<PathBuf> = homes.filter(|home| home.parent().is_some()).collect();
        let private = self.private.iter().cloned().chain(credentials(&homes)).collect();
        let allowed = self.allowed.iter().map(PathBuf::from);
        let allowed = allowed.filter(|path| path.is_absolute()).collect();
        let named = env::var("DOCKER_HOST").ok();
        let named = named.as_deref().and_then(|host| host.strip_prefix("unix://"));
        let engines = ENGINES.into_iter().chain(named).map(PathBuf::from).collect();
        let temporary = env::temp_dir();
        files::Paths { private, homes, temporary, allowed, own, engines }
    }

    fn allows(&self, entry: &str) -> bool {
        self.allowed.iter().any(|allowed| allowed == entry)
    }
}

/// Checks that the list of processes shows no secret setting of this agent.
pub(super) fn check_arguments() -> Result<(), String> {
    command_line::check()
}

/// Adds to the reason of a failed confined process that the sandbox may be the cause. The kernel
/// reports a refusal only to the process, so its output is the evidence.
pub(super) fn explain(result: &mut RunResult) {
    if result.outcome != Outcome::Failed {
        return;
    }
    let text = [result.reason.as_str(), &result.output].concat().to_ascii_lowercase();
    let denials =
        ["permission denied", "not permitted", "read-only file system", "accessdeniedexc"];
    let rule = if text.contains("cross-device link") {
        "Landlock can forbid moving a file to another directory, and always does before Linux 5.19"
    } else if text.contains("no new privileges") {
        "it cannot gain rights"
    } else if !denials.iter().any(|denial| text.contains(denial)) {
        return;
    } else if Uid::effective().is_root() {
        "it has an account without rights, and cannot use the files of its node"
    } else {
        "it cannot use the files of its node, and writes only to TMPDIR and paths in allow-confined"
    };
    result.reason += &format!(" (the job is confined: {rule}; see /docs/security#confined-jobs)");
}

/// The confinement of one execution on this node.
#[derive(Clone, Debug)]
pub(super) struct Confined {
    node: Arc<Confiner>,
    job: Box<Confinement>,
}

impl Confined {
    /// Returns whether the execution can use `secrets-dir` and the stores of the node. For a job of
    /// a team, the leader has checked the names.
    pub(super) fn may_use_stores(&self) -> bool {
        !self.job.team.is_empty() || self.node.allows(SECRETS)
    }

    /// Returns whether it can use the secrets in variables of the agent. Names of two teams, such
    /// as `a-b` and `a_b`, can lead to the same variable.
    pub(super) fn may_use_variables(&self) -> bool {
        self.node.allows(SECRETS) || !(self.job.team.is_empty() || self.job.is_shared)
    }

    /// Checks a file that the agent would read for the execution.
    ///
    /// # Errors
    /// If `allow-confined` does not name it.
    pub(super) fn check_file(&self, path: &Path) -> Result<(), String> {
        if path.is_absolute() && self.node.allowed.iter().any(|it| Path::new(it) == path) {
            return Ok(());
        }
        Err("a confined job cannot use a file of this node for TLS: to allow it, add its absolute \
             path to allow-confined on the node"
            .to_owned())
    }

    /// Returns the account of a process whose job names `su`; `None` for that of the agent.
    ///
    /// # Errors
    /// If there is none that it may use.
    pub(super) fn account(&self, su: Option<&Account>) -> Result<Option<Account>, String> {
        account::choose(&self.job, su)
    }

    /// Prepares the start of `program` in `directory`. It can write to the directories `own`.
    ///
    /// # Errors
    /// If its account has too many rights, or this node cannot confine it.
    pub(super) fn sandbox(
        &self,
        account: Option<(&User, Gid, &[u32])>,
        directory: PathBuf,
        own: Vec<PathBuf>,
    ) -> Result<Sandbox, String> {
        if self.node.private.is_empty() {
            return Err("this node does not know its own files, so it cannot confine a job".into());
        }
        command_line::check()?;
        let ids = account.map(|(user, group, groups)| {
            account::check(&self.job, user, group, groups)?;
            let name = Quoted::new(&user.name).to_string();
            let (user, group, groups) = (user.uid.as_raw(), group.as_raw(), groups.to_vec());
            Ok::<_, String>(Ids { name, user, group, groups })
        });
        let paths = self.node.paths(own);
        Sandbox::new(&Plan { account: ids.transpose()?, paths, directory })
    }
}

/// Returns the existing files and directories with credentials of the agent.
fn credentials(homes: &[PathBuf]) -> Vec<PathBuf> {
    let named = CREDENTIAL_VARIABLES.into_iter().filter_map(env::var_os);
    let mut all: Vec<PathBuf> =
        named.flat_map(|paths| env::split_paths(&paths).collect::<Vec<_>>()).collect();
    for path in CREDENTIAL_PATHS.map(Path::new) {
        match path.is_absolute() {
            true => all.push(path.to_owned()),
            false => all.extend(homes.iter().map(|home| home.join(path))),
        }
    }
    all.retain(|path| path.is_file() || path.is_dir());
    all
}

/// Returns the variables of the agent that a confined process gets.
pub(super) fn inherited_variables() -> impl Iterator<Item = (OsString, OsString)> {
    env::vars_os().filter(|(name, _)| {
        name.to_str().is_some_and(|name| INHERITED.contains(&name) || name.starts_with("LC_"))
    })
}
