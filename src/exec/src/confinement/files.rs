//! The files that a confined process can use: [`Rules`].
//!
//! Landlock can only allow. So a path is hidden by rules for everything beside it, and beside each
//! directory above it. These directories themselves cannot be listed, and get no new files.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use landlock::{
    ABI, Access as _, AccessFs, BitFlags, CompatLevel, Compatible as _, PathBeneath, Ruleset,
    RulesetAttr as _, RulesetCreated, RulesetCreatedAttr as _, RulesetError, RulesetStatus, Scope,
};
use nix::unistd::Uid;
use procfs::process::{MountInfo, Process};
use rustix::fs::{Access, Mode, OFlags};
use serde::{Deserialize, Serialize};

use super::mounts::{Mounts, SHARED_MEMORY, cover_for};

/// What follows the name of the agent in the name of a directory that steps share.
pub(crate) const SHARED: &str = "-shared-";

/// Directories with files of other executions, terminals and disks, which a process under the
/// account of the agent cannot read.
const OF_ACCOUNT: [&str; 4] = ["/dev", "/run/user", "/tmp", "/var/tmp"];

/// Devices that it can use.
const DEVICES: [&str; 5] = ["/dev/full", "/dev/null", "/dev/random", "/dev/urandom", "/dev/zero"];

/// Sockets for logging and for looking up names, to which it can connect.
const SERVICES: [&str; 6] = [
    "/dev/log",
    "/run/nscd",
    "/run/systemd/journal",
    "/run/systemd/resolve",
    "/run/systemd/userdb",
    "/var/lib/sss/pipes",
];

/// The paths from which the rules for a process are made.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Paths {
    /// Data, settings, keys and credentials of the node.
    pub(super) private: Vec<PathBuf>,
    /// Home directories of the agent.
    pub(super) homes: Vec<PathBuf>,
    /// Temporary directory of the agent.
    pub(super) temporary: PathBuf,
    /// The paths in `allow-confined`.
    pub(super) allowed: Vec<PathBuf>,
    /// Directories of this execution alone.
    pub(super) own: Vec<PathBuf>,
    /// Sockets of container engines.
    pub(super) engines: Vec<PathBuf>,
}

/// Rules that are not yet in force.
pub(super) struct Rules<'a> {
    ruleset: RulesetCreated,
    paths: &'a Paths,
    /// Every path that leads to something private.
    hidden: Vec<PathBuf>,
    /// The account of the process; `None` for that of the agent.
    account: Option<&'a str>,
    /// The owners of the hidden paths, some of which mounts have covered since.
    owners: Vec<(PathBuf, u32)>,
    abi: ABI,
}

impl<'a> Rules<'a> {
    /// Returns the rules for a process under `account`. With `None` it keeps that of the agent, so
    /// permissions protect nothing, and it can write only where that is allowed explicitly.
    pub(super) fn new(paths: &'a Paths, account: Option<&'a str>) -> Result<Self, String> {
        let hidden = with_aliases(paths.private.iter().flat_map(|path| targets(path)).collect())?;
        let abi = landlock_version();
        if account.is_none() {
            check_own_account(paths, abi)?;
        }
        let owner = |path: &PathBuf| Some((path.clone(), path.metadata().ok()?.uid()));
        let owners = hidden.iter().filter_map(owner).collect();
        let mut view = View { visible: hidden.clone(), own: paths.own.clone() };
        if abi >= ABI::V2 {
            let covers = with_aliases(hidden.iter().filter_map(|it| cover_for(it)).collect())?;
            let mounted = view.mount(paths, &covers, account.is_none());
            mounted.map_err(|error| format!("cannot confine the job with mounts: {error}"))?;
        }
        let ruleset = match account {
            Some(_) => for_other_account(&view),
            None => for_own_account(paths, &view),
        };
        Ok(Self { ruleset: ruleset.map_err(failed)?, paths, hidden, owners, account, abi })
    }

    /// Puts the rules in force for this process, which has its account by now, and checks their
    /// effect.
    pub(super) fn enforce(self) -> Result<(), String> {
        let Self { ruleset, paths, hidden, owners, account, abi } = self;
        let check = |has_landlock| {
            account
                .map_or(Ok(()), |it| check_permissions(paths, (&hidden, &owners), it, has_landlock))
        };
        // Version 1 forbids each rename into another directory, so it is the last resort.
        if abi >= ABI::V2 || check(false).is_err() {
            let status = ruleset.restrict_self().map_err(failed)?;
            let has_landlock = status.ruleset != RulesetStatus::NotEnforced;
            if abi >= ABI::V2 && !has_landlock {
                return Err("cannot confine the job: Landlock has no effect".to_owned());
            }
            check(has_landlock)?;
        }
        let is_open = |path: &&PathBuf| open(path, OFlags::RDONLY | OFlags::NONBLOCK).is_some();
        match hidden.iter().find(is_open) {
            Some(path) => Err(format!(
                "a confined job could read {} on this node: remove other links to it",
                path.display()
            )),
            None => Ok(()),
        }
    }
}

/// Checks that a process can be confined although it keeps the account of the agent.
pub(super) fn check_own_account(paths: &Paths, abi: ABI) -> Result<(), String> {
    // Before that, a process can truncate every file of its account.
    if abi < ABI::V3 {
        let text = "this node cannot confine a job: its agent is not root, and its kernel lacks \
                    the Landlock of Linux 6.2; run the agent as root";
        return Err(text.to_owned());
    }
    if abi < ABI::V9 { check_sockets(paths, abi) } else { Ok(()) }
}

/// What the rules have to hide and to allow, given the mounts of a process.
struct View {
    /// The private paths that no mount covers.
    visible: Vec<PathBuf>,
    /// Directories of this execution alone.
    own: Vec<PathBuf>,
}

impl View {
    /// Mounts what helps the process, if the machine allows it. `covers` are sorted.
    fn mount(&mut self, paths: &Paths, covers: &[PathBuf], keeps_account: bool) -> io::Result<()> {
        let memory = Path::new(SHARED_MEMORY);
        let mut usable = paths.own.iter().chain(&paths.allowed);
        let lacks_memory = keeps_account
            && memory.is_dir()
            && !usable.any(|it| it.starts_with(memory) || memory.starts_with(it));
        if covers.is_empty() && !lacks_memory {
            return Ok(());
        }
        let Some(mounts) = Mounts::enter()? else { return Ok(()) };
        if keeps_account {
            mounts.copy_ssh_settings(&self.visible)?;
        }
        covers
            .iter()
            .filter(|it| it.is_dir())
            .try_for_each(|it| mounts.cover(it, &self.visible))?;
        self.visible.retain(|path| !path.ancestors().take(2).any(|it| covers.contains(&it.into())));
        if lacks_memory {
            mounts.add_shared_memory()?;
            self.own.push(memory.to_owned());
        }
        Ok(())
    }
}

/// Returns the newest version of Landlock that the kernel has, of those that make a difference
/// here. A kernel without Landlock counts as version 1.
pub(super) fn landlock_version() -> ABI {
    let is_supported = |abi: &ABI| {
        let strict = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
        match *abi == ABI::V6 {
            true => strict.scope(Scope::from_all(*abi)).is_ok(),
            false => strict.handle_access(AccessFs::from_all(*abi)).is_ok(),
        }
    };
    let known = [ABI::V2, ABI::V3, ABI::V6, ABI::V9];
    known.into_iter().take_while(is_supported).last().unwrap_or(ABI::V1)
}

fn failed(error: RulesetError) -> String {
    format!("cannot confine the job with Landlock: {error}")
}

fn for_other_account(view: &View) -> Result<RulesetCreated, RulesetError> {
    let all = AccessFs::from_all(ABI::V3);
    let mut ruleset = Ruleset::default().handle_access(all)?.create()?;
    allow(&mut ruleset, Path::new("/"), all, &view.visible)?;
    view.own.iter().try_for_each(|dir| allow(&mut ruleset, dir, all, &[]))?;
    Ok(ruleset)
}

fn for_own_account(paths: &Paths, view: &View) -> Result<RulesetCreated, RulesetError> {
    let (all, hidden) = (AccessFs::from_all(ABI::V9), &view.visible[..]);
    let ruleset = Ruleset::default().handle_access(all)?.scope(Scope::from_all(ABI::V6))?;
    let mut ruleset = ruleset.create()?;
    let of_account = OF_ACCOUNT.into_iter().map(Path::new).chain([paths.temporary.as_path()]);
    let of_account = of_account.chain(paths.homes.iter().map(PathBuf::as_path));
    let unreadable: Vec<PathBuf> = of_account.map(resolve).chain(hidden.to_vec()).collect();
    let read = AccessFs::Execute | AccessFs::ReadFile | AccessFs::ReadDir;
    allow(&mut ruleset, Path::new("/"), read, &unreadable)?;
    for device in DEVICES {
        allow(&mut ruleset, Path::new(device), all, &[])?;
    }
    for service in SERVICES.map(Path::new) {
        allow(&mut ruleset, &resolve(service), AccessFs::ResolveUnix.into(), hidden)?;
    }
    // A job could replace an entry that lies in another one by a link to any directory.
    let is_inner = |path: &Path| paths.allowed.iter().any(|it| it != path && path.starts_with(it));
    for path in paths.allowed.iter().filter(|path| !path.is_file() && !is_inner(path)) {
        allow(&mut ruleset, &resolve(path), all, hidden)?;
    }
    view.own.iter().try_for_each(|dir| allow(&mut ruleset, dir, all, &[]))?;
    Ok(ruleset)
}

/// Allows `access` to `path` and everything in it, except for the paths `hidden`.
fn allow(
    ruleset: &mut RulesetCreated,
    path: &Path,
    access: BitFlags<AccessFs>,
    hidden: &[PathBuf],
) -> Result<(), RulesetError> {
    if hidden.iter().any(|it| path.starts_with(it)) {
        return Ok(());
    }
    if hidden.iter().any(|it| it.starts_with(path)) {
        let mut entries = fs::read_dir(path).into_iter().flatten().flatten();
        return entries.try_for_each(|entry| allow(ruleset, &entry.path(), access, hidden));
    }
    // The rules for the target of a symbolic link decide.
    let Some(file) = open(path, OFlags::PATH | OFlags::NOFOLLOW) else { return Ok(()) };
    let access = match file.metadata() {
        Ok(about) if about.is_dir() => access,
        Ok(about) if !about.is_symlink() => access & AccessFs::from_file(ABI::V9),
        Ok(_) | Err(_) => return Ok(()),
    };
    ruleset.add_rule(PathBeneath::new(file, access)).map(drop)
}

fn open(path: &Path, flags: OFlags) -> Option<File> {
    rustix::fs::open(path, flags | OFlags::CLOEXEC, Mode::empty()).ok().map(File::from)
}

/// Returns a path without symbolic links, as far as it exists.
fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut known = path.ancestors().filter_map(|part| {
        Some(part.canonicalize().ok()?.join(path.strip_prefix(part).ok()?).components().collect())
    });
    known.next().unwrap_or_else(|| path.clone())
}

/// Returns where a path leads, and where the symbolic links directly in it lead.
fn targets(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let links = entries.filter(|entry| entry.file_type().is_ok_and(|it| it.is_symlink()));
    let links = links.map(|entry| entry.path()).filter(|path| path.is_file() || path.is_dir());
    links.chain([path.to_owned()]).map(|path| resolve(&path)).collect()
}

/// Adds the paths under which other mounts show the same files.
fn with_aliases(mut paths: Vec<PathBuf>) -> Result<Vec<PathBuf>, String> {
    let mounts = Process::myself().and_then(|process| process.mountinfo());
    let mounts =
        mounts.map_err(|error| format!("cannot confine the job without /proc: {error}"))?;
    let places = |mount: &MountInfo| {
        let plain = |text: &str| PathBuf::from(text.replace("\\040", " "));
        (mount.majmin.clone(), plain(&mount.root), plain(&mount.mount_point.to_string_lossy()))
    };
    let mounts: Vec<(String, PathBuf, PathBuf)> = mounts.0.iter().map(places).collect();
    let mut aliases = Vec::new();
    for path in &paths {
        let above = mounts.iter().filter(|(.., at)| path.starts_with(at));
        let own = above.max_by_key(|(.., at)| at.components().count());
        let Some((device, root, at)) = own else { continue };
        let inner = root.join(path.strip_prefix(at).unwrap_or(path));
        for (_, root, at) in mounts.iter().filter(|(other, ..)| other == device) {
            match inner.strip_prefix(root) {
                Ok(rest) => aliases.push(at.join(rest).components().collect::<PathBuf>()),
                Err(_) if root.starts_with(&inner) => aliases.push(at.clone()),
                Err(_) => {}
            }
        }
    }
    paths.extend(aliases.into_iter().filter(|alias| alias.exists()));
    paths.sort();
    paths.dedup();
    Ok(paths)
}

/// Checks what only permissions keep from a process of another account.
fn check_permissions(
    paths: &Paths,
    (hidden, owners): (&[PathBuf], &[(PathBuf, u32)]),
    account: &str,
    has_landlock: bool,
) -> Result<(), String> {
    let can = |path: &Path, access| rustix::fs::access(path, access).is_ok();
    let owns = |path: &&Path| path.metadata().is_ok_and(|it| it.uid() == Uid::current().as_raw());
    let refuse = |what: &str, path: &Path, remedy: &str| {
        let path = path.display();
        Err(format!("a confined job cannot run as {account}, which {what} {path}: {remedy}"))
    };
    if let Some((path, _)) = owners.iter().find(|(_, owner)| *owner == Uid::current().as_raw()) {
        return refuse("owns", path, "use another account");
    }
    for path in if has_landlock { &[] } else { hidden } {
        if let Some(path) = path.ancestors().find(owns) {
            return refuse("owns", path, "use another account");
        }
        let needed = if path.is_dir() { Access::EXEC_OK } else { Access::WRITE_OK };
        if can(path, needed) || can(path, Access::READ_OK) {
            return refuse("can use", path, "close it with chmod, or enable Landlock on this node");
        }
    }
    match paths.engines.iter().find(|socket| can(socket, Access::WRITE_OK)) {
        Some(socket) => refuse("can use", socket, "close it with chmod"),
        None => Ok(()),
    }
}

/// Checks that the account of the agent has no socket through which a process could leave its
/// confinement, on a kernel that cannot forbid connections.
fn check_sockets(paths: &Paths, abi: ABI) -> Result<(), String> {
    let open = procfs::net::unix().map_err(|error| format!("cannot list the sockets: {error}"))?;
    let open = open.into_iter().filter_map(|socket| socket.path);
    let is_risky = |path: &PathBuf| {
        if let Some(name) = path.to_str().and_then(|name| name.strip_prefix('@')) {
            return abi < ABI::V6 && (name.contains("/dbus-") || name.contains(".X11-unix"));
        }
        let is_special = path.metadata().is_ok_and(|it| {
            let is_for_all = it.mode() & 0o002 != 0 && !paths.engines.contains(path);
            it.file_type().is_socket() && (it.uid() == Uid::current().as_raw() || !is_for_all)
        });
        is_special
            && rustix::fs::access(path, Access::WRITE_OK).is_ok()
            && !paths.allowed.iter().any(|it| path.starts_with(it))
            && !is_of_execution(path, paths)
    };
    match paths.engines.iter().cloned().chain(open).find(is_risky) {
        Some(path) => Err(format!(
            "a confined job could use the socket {} on this node: run the agent as root or under \
             an account of its own, or add the socket to allow-confined",
            path.display()
        )),
        None => Ok(()),
    }
}

/// Returns whether a path is in the directory of an execution. A socket there must not keep other
/// executions from starting.
fn is_of_execution(path: &Path, paths: &Paths) -> bool {
    let name = path.strip_prefix(&paths.temporary).ok().and_then(|rest| rest.iter().next());
    name.and_then(|name| name.to_str())
        .is_some_and(|name| name.contains("-result-") || name.contains(SHARED))
}
