//! Creates a control group (cgroup) for each execution: [`Cgroups`].
//!
//! All processes that a process starts are in its control group, even if they have left the process
//! group (`setsid`), so all of them can be ended. This needs cgroups version 2, and a cgroup in
//! which the agent may create others: under systemd a unit with `Delegate=yes`.
//!
//! A process is moved into its group after it has run for a while. Moving takes the system ten
//! milliseconds or more, in which starting any process is slow, so one process is moved at a time,
//! and none that ends soon. Processes that it has started before are moved as well, as long as it
//! is still their parent. If an execution has limits, its process is moved at once. A command with
//! a lease begins in its group, because its guard [enters](Entry) that for the moment of the start.
//!
//! Limits need controllers, which can be enabled only if the parent group contains no processes
//! itself. So an agent that is alone in its group moves into a group next to those of its
//! executions. Its supervisors stay in that group too.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, Once, OnceLock};
use std::time::Duration;

use nix::unistd::{Uid, geteuid};
use procfs::ProcResult;
use procfs::process::Process;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::sleep;

use super::process_tree::descendants;

/// Prefix of group names. The ID of the agent's process and a number follow.
const PREFIX: &str = "cronclave";

/// Name of the agent's own group, if groups can be limited.
const OWN: &str = "agent";

/// The controllers that limit CPU and memory of a group.
const CONTROLLERS: &str = "+cpu +memory";

/// The file of a group that kills its processes. Linux has it since 5.14.
const KILL: &str = "cgroup.kill";

/// The reason why a limit has no effect on a node without groups.
const NO_CGROUPS: &str = "this node has no cgroups for jobs";

/// Period in which the CPU time of a group is measured, in microseconds.
const PERIOD: u64 = 100_000;

/// Age at which a process is moved.
const MOVED_AFTER: Duration = Duration::from_millis(250);

/// How often child processes are searched while a process is moved, since it may start more.
const FOLLOWED_MAX: usize = 4;

/// Number of abandoned groups that are checked whenever an execution ends.
const LOOKS_MAX: usize = 16;

/// Number of groups that this process has created.
static MADE: AtomicU64 = AtomicU64::new(0);

/// The directory for groups, and the reason if they cannot be limited. It is found once, since the
/// process may leave it then.
static PLACE: OnceLock<Option<(PathBuf, Option<String>)>> = OnceLock::new();

/// Creates control groups, if the system allows it.
#[derive(Clone, Debug, Default)]
pub(super) struct Cgroups {
    place: Option<Arc<Place>>,
}

/// Limits for all processes of an execution together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Limits {
    /// Memory in bytes.
    pub(super) memory: Option<u64>,
    /// CPU in thousandths of a core.
    pub(super) processors: Option<u32>,
}

#[derive(Debug)]
struct Place {
    dir: PathBuf,
    /// Reason why groups cannot be limited, if they cannot.
    unlimited: Option<String>,
    /// Held while a process is moved.
    mover: Semaphore,
    /// Groups with background processes of ended executions. They cannot be removed yet.
    left: Mutex<VecDeque<PathBuf>>,
    /// The groups of running executions that have limits.
    limited: Mutex<BTreeMap<PathBuf, Limits>>,
}

/// The group of one execution. After it was dropped, it is removed as soon as no process is in it.
#[derive(Debug)]
struct Cgroup {
    dir: PathBuf,
    /// `None` in a guard, which neither limits nor removes the group.
    place: Option<Arc<Place>>,
}

/// The way into the group of an execution and back, for its guard.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    dir: OsString,
    /// The group of the supervisor.
    home: OsString,
}

impl Entry {
    /// Moves this process into the group.
    pub(super) fn enter(&self) -> io::Result<()> {
        fs::write(Path::new(&self.dir).join("cgroup.procs"), "0")
    }

    /// Moves this process back.
    pub(super) fn leave(&self) -> io::Result<()> {
        fs::write(Path::new(&self.home).join("cgroup.procs"), "0")
    }

    /// Returns the file that kills all processes of the group when it gets a `1`.
    pub(super) fn kill_file(&self) -> PathBuf {
        Path::new(&self.dir).join(KILL)
    }
}

impl Cgroups {
    /// Returns where groups can be created, and the reason if they cannot be limited. The first
    /// call removes empty groups of earlier agents.
    pub(super) fn place() -> Option<(PathBuf, Option<String>)> {
        let find = || {
            let dir = place_of_groups().ok()?.filter(|dir| is_delegated(dir, geteuid()))?;
            tidy(&dir);
            let unlimited = turn_on(&dir).err().map(|error| error.to_string());
            Some((dir, unlimited))
        };
        PLACE.get_or_init(find).clone()
    }

    /// Lets a supervisor use the [`place`](Self::place) of its agent.
    pub(super) fn preset(place: Option<(PathBuf, Option<String>)>) {
        PLACE.get_or_init(|| place);
    }

    /// Finds out whether groups can be created.
    pub(super) fn find() -> Self {
        let usable = Self::place().and_then(|(dir, unlimited)| {
            let (mover, left, limited) = (Semaphore::new(1), Mutex::default(), Mutex::default());
            let place = Arc::new(Place { dir, unlimited, mover, left, limited });
            // The directory may be read-only, as in most containers.
            Cgroup::make(&place)
                .map(|_| place)
                .inspect_err(|error| {
                    tracing::debug!(%error, "jobs run without cgroups");
                })
                .ok()
        });
        Self { place: usable }
    }

    /// Sets the limits of all groups again. They are lost when the controllers are disabled, which
    /// systemd needs to start the next agent. Blocks.
    pub(super) fn renew_limits(&self) {
        if let Some(place) = &self.place {
            let limited = place.limited().clone();
            limited.into_iter().for_each(|(dir, limits)| write_limits(&dir, limits));
        }
    }

    /// Whether control groups can be created here.
    #[cfg(test)]
    pub(super) fn are_there(&self) -> bool {
        self.place.is_some()
    }

    /// Creates an empty group for a guard to enter. Blocks.
    pub(super) fn create(&self) -> RunCgroup {
        let made = self.place.as_ref().map(Cgroup::make).transpose().inspect_err(|error| {
            tracing::warn!(%error, "cannot create a cgroup: a run with a lease starts without one");
        });
        RunCgroup::of(made.ok().flatten())
    }

    /// Moves `process` into its own group soon, together with its child processes.
    pub(super) fn move_soon(&self, process: i32, limits: Limits) -> RunCgroup {
        let run_cgroup = RunCgroup::default();
        if let Some(place) = self.place.clone() {
            let mover = tokio::spawn(run_cgroup.clone().fill(place, process, limits));
            run_cgroup.1.get_or_init(|| mover.abort_handle());
        } else if limits.processors.is_some() {
            warn_unlimited(NO_CGROUPS);
        }
        run_cgroup
    }
}

/// Control group of an execution, as soon as it has one, and the task that creates it.
#[derive(Clone, Debug, Default)]
pub(super) struct RunCgroup(Arc<Mutex<Stage>>, Arc<OnceLock<AbortHandle>>);

#[derive(Debug, Default)]
enum Stage {
    /// The process has not been moved yet.
    #[default]
    Open,
    /// The process is in this group.
    In(Cgroup),
    /// The process has ended without a group. Its ID may soon belong to another process.
    Over,
}

impl RunCgroup {
    fn of(cgroup: Option<Cgroup>) -> Self {
        Self(Arc::new(Mutex::new(cgroup.map_or(Stage::Over, Stage::In))), Arc::default())
    }

    /// Returns the group as a guard has it.
    pub(super) fn of_entry(entry: &Entry) -> Self {
        Self::of(Some(Cgroup { dir: entry.dir.clone().into(), place: None }))
    }

    /// Returns how a child of this process enters the group, if there is one.
    pub(super) fn entry(&self) -> Option<Entry> {
        static HOME: LazyLock<Option<PathBuf>> = LazyLock::new(|| place_of_groups().ok().flatten());
        let Stage::In(cgroup) = &*self.stage() else { return None };
        Some(Entry { dir: cgroup.dir.clone().into(), home: HOME.clone()?.into() })
    }

    /// Sets the limits of a group that its guard has left.
    pub(super) fn limit(&self, limits: Limits) {
        match &*self.stage() {
            Stage::In(cgroup) => cgroup.limit(limits),
            Stage::Open | Stage::Over if limits.processors.is_some() => warn_unlimited(NO_CGROUPS),
            Stage::Open | Stage::Over => {}
        }
    }

    async fn fill(self, place: Arc<Place>, process: i32, limits: Limits) {
        if limits == Limits::default() {
            sleep(MOVED_AFTER).await;
        }
        // The semaphore is never closed.
        let Ok(_turn) = place.mover.acquire().await else { return };
        if !matches!(*self.stage(), Stage::Open) {
            return;
        }
        let shared = Arc::clone(&place);
        let moved = spawn_blocking(move || {
            let cgroup = Cgroup::make(&shared)?;
            cgroup.limit(limits);
            cgroup.take_in(process)?;
            cgroup.take_in_children_of(process);
            Ok::<_, io::Error>(cgroup)
        });
        match moved.await {
            Ok(Ok(cgroup)) => {
                let mut stage = self.stage();
                if matches!(*stage, Stage::Open) {
                    *stage = Stage::In(cgroup);
                }
            }
            // The process may have ended by now.
            Ok(Err(error)) => tracing::debug!(
                process,
                %error,
                "the process was not moved to its cgroup"
            ),
            Err(error) => tracing::debug!(
                process,
                %error,
                "the process was not moved to its cgroup"
            ),
        }
    }

    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.0.lock().expect("no holder of this lock panics")
    }

    /// Notes that the process has ended, so that it is no longer moved.
    pub(super) fn close(&self) {
        let mut stage = self.stage();
        if matches!(*stage, Stage::Open) {
            *stage = Stage::Over;
            // Most commands end before they are moved, and each timer would wake the process.
            self.1.get().inspect(|mover| mover.abort());
        }
    }

    /// Whether the system has killed processes of the group because its memory was used up.
    pub(super) fn ran_out_of_memory(&self) -> bool {
        match &*self.stage() {
            Stage::In(cgroup) => cgroup.ran_out_of_memory(),
            Stage::Open | Stage::Over => false,
        }
    }

    /// Returns the processes in the group, if there is one.
    pub(super) fn members(&self) -> Vec<i32> {
        match &*self.stage() {
            Stage::In(cgroup) => cgroup.members(),
            Stage::Open | Stage::Over => Vec::new(),
        }
    }

    /// Returns whether a process runs in the group, or in one that the job has created within it.
    pub(super) fn is_populated(&self) -> bool {
        matches!(&*self.stage(), Stage::In(cgroup) if is_populated(&cgroup.dir))
    }

    /// Kills all processes in the group at once.
    pub(super) fn kill(&self) {
        if let Stage::In(cgroup) = &*self.stage() {
            cgroup.kill();
        }
    }
}

impl Cgroup {
    fn make(place: &Arc<Place>) -> io::Result<Self> {
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let dir = place.dir.join(format!("{PREFIX}.{}.{number}", std::process::id()));
        fs::create_dir(&dir)?;
        Ok(Self { dir, place: Some(Arc::clone(place)) })
    }

    fn limit(&self, limits: Limits) {
        let Some(place) = &self.place else { return };
        if limits == Limits::default() {
            return;
        }
        if let Some(reason) = &place.unlimited {
            if limits.processors.is_some() {
                warn_unlimited(reason);
            }
            return;
        }
        place.limited().insert(self.dir.clone(), limits);
        write_limits(&self.dir, limits);
    }

    fn ran_out_of_memory(&self) -> bool {
        let events = fs::read_to_string(self.dir.join("memory.events")).unwrap_or_default();
        let killed = events.lines().find_map(|line| line.strip_prefix("oom_kill "));
        killed.is_some_and(|count| count != "0")
    }

    fn take_in(&self, process: i32) -> io::Result<()> {
        fs::write(self.dir.join("cgroup.procs"), process.to_string())
    }

    /// Moves the child processes of `process` that were started in the agent's own group.
    fn take_in_children_of(&self, process: i32) {
        let group_of = |id: i32| path_of(&Process::new(id).ok()?);
        let own = group_of(std::process::id().cast_signed());
        for _ in 0..FOLLOWED_MAX {
            let mut outside = descendants(process);
            outside.retain(|id| own.is_some() && group_of(*id) == own);
            if outside.is_empty() {
                return;
            }
            for process in outside {
                // The process may have ended.
                let _ = self.take_in(process);
            }
        }
    }

    /// Returns the processes in the group. A process in a PID namespace that this one cannot see is
    /// listed as 0. As the target of a signal, 0 would be the agent's own process group, so it is
    /// left out.
    fn members(&self) -> Vec<i32> {
        let listed = fs::read_to_string(self.dir.join("cgroup.procs")).unwrap_or_default();
        listed.lines().filter_map(|id| id.parse().ok()).filter(|id| *id > 0).collect()
    }

    /// Kills all processes in the group at once.
    fn kill(&self) {
        if let Err(error) = fs::write(self.dir.join(KILL), "1") {
            tracing::debug!(%error, "cannot kill a cgroup as a whole");
        }
    }
}

impl Place {
    fn limited(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Limits>> {
        self.limited.lock().expect("no holder of this lock panics")
    }
}

fn write_limits(dir: &Path, limits: Limits) {
    let quota = limits.processors.map(|share| u64::from(share) * PERIOD / 1_000);
    let quota = quota.map(|quota| ("cpu.max", format!("{quota} {PERIOD}")));
    let memory = limits.memory.map(|max| {
        // All processes are killed together then, since a part of them would be of no use.
        let together = ("memory.oom.group", "1".to_owned());
        [together, ("memory.swap.max", "0".to_owned()), ("memory.max", max.to_string())]
    });
    for (name, value) in quota.into_iter().chain(memory.into_iter().flatten()) {
        let written = fs::write(dir.join(name), &value);
        // A system without swap has no limit for it.
        if let Err(error) = written
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(name, value, %error, "cannot set the limit of a cgroup");
        }
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let Some(place) = &self.place else { return };
        place.limited().remove(&self.dir);
        let mut left = place.left.lock().expect("no holder of this lock panics");
        left.push_front(std::mem::take(&mut self.dir));
        for _ in 0..left.len().min(LOOKS_MAX) {
            let Some(dir) = left.pop_front() else { return };
            if remove(&dir).is_err_and(|error| error.kind() != ErrorKind::NotFound) {
                left.push_back(dir);
            }
        }
    }
}

fn is_populated(dir: &Path) -> bool {
    let events = fs::read_to_string(dir.join("cgroup.events"));
    events.is_ok_and(|events| events.lines().any(|line| line == "populated 1"))
}

/// Removes a group with those that its job has created in it, unless one of them has a process.
fn remove(dir: &Path) -> io::Result<()> {
    let Err(error) = fs::remove_dir(dir) else { return Ok(()) };
    if error.kind() != ErrorKind::ResourceBusy || is_populated(dir) {
        return Err(error);
    }
    let entries = fs::read_dir(dir)?.flatten();
    let mut inner = entries.filter(|entry| entry.file_type().is_ok_and(|it| it.is_dir()));
    inner.try_for_each(|entry| remove(&entry.path()))?;
    fs::remove_dir(dir)
}

/// Returns the path of the control group of a process.
pub(super) fn path_of(process: &Process) -> Option<String> {
    let groups = process.cgroups().ok()?.0;
    groups.into_iter().find(|group| group.hierarchy == 0).map(|group| group.pathname)
}

/// Returns the control group of an execution that contains `path`, the group of a process. A group
/// that also contains the agent itself, whose group is `own`, does not count: a job of another
/// agent may have started this agent.
pub(super) fn of_run(path: &str, own: &str) -> Option<String> {
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    let is_ours = |name: &str| {
        let parts: Vec<&str> = name.split('.').collect();
        matches!(parts[..], [PREFIX, agent, number] if is_number(agent) && is_number(number))
    };
    let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
    let found = ends
        .map(|end| &path[..end])
        .rfind(|group| group.rsplit_once('/').is_some_and(|(_, name)| is_ours(name)))?;
    let rest = own.strip_prefix(found);
    let holds_agent = rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    (!holds_agent).then(|| found.to_owned())
}

/// Returns the directory of this process's control group.
fn place_of_groups() -> ProcResult<Option<PathBuf>> {
    let this = Process::myself()?;
    let own = this.cgroups()?.0.into_iter().find(|group| group.hierarchy == 0);
    let mounts = this.mountinfo()?;
    let mount = mounts.0.into_iter().find(|mount| mount.fs_type == "cgroup2");
    Ok(own.zip(mount).and_then(|(own, mount)| {
        let below = Path::new(&own.pathname).strip_prefix(&mount.root).ok()?;
        Some(mount.mount_point.join(below))
    }))
}

/// Logs once per process why `cpu_limit` has no effect here.
fn warn_unlimited(reason: &str) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| tracing::warn!(reason, "cpu_limit has no effect on this node"));
}

/// Enables the controllers for the groups in `dir`. For that the agent moves out of `dir` itself.
fn turn_on(dir: &Path) -> io::Result<()> {
    let me = std::process::id().to_string();
    let members = fs::read_to_string(dir.join("cgroup.procs"))?;
    if members.lines().any(|member| member != me) {
        return Err(io::Error::other("other processes run in the cgroup of the agent"));
    }
    let own = dir.join(OWN);
    if let Err(error) = fs::create_dir(&own)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(error);
    }
    fs::write(own.join("cgroup.procs"), &me)?;
    fs::write(dir.join("cgroup.subtree_control"), CONTROLLERS).inspect_err(|_| {
        // Without controllers, the agent can stay where it was.
        let _ = fs::write(dir.join("cgroup.procs"), &me).and_then(|()| fs::remove_dir(&own));
    })
}

/// Whether systemd lets the processes of this group, which belong to `user`, manage it. True for
/// groups that do not belong to systemd.
///
/// Before version 251, systemd marks a delegated group only with `trusted.delegate`, which takes
/// `CAP_SYS_ADMIN` to read. But all versions hand such a group over to the `User` of its unit, and
/// leave other groups to the owner of their parent.
fn is_delegated(dir: &Path, user: Uid) -> bool {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let is_unit = [".service", ".scope"].iter().any(|kind| name.ends_with(kind));
    let says_so = |name: &str| {
        let mut value = [0; 8];
        rustix::fs::getxattr(dir, name, &mut value[..]).is_ok_and(|len| value[..len] == *b"1")
    };
    let is_own = |dir: &Path| fs::metadata(dir).is_ok_and(|found| found.uid() == user.as_raw());
    let is_handed_over = is_own(dir) && dir.parent().is_some_and(|parent| !is_own(parent));
    !is_unit || says_so("trusted.delegate") || says_so("user.delegate") || is_handed_over
}

/// Removes the groups of agents that no longer run. Groups with processes stay.
fn tidy(dir: &Path) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for name in entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()) {
        let mut parts = name.split('.');
        let agent = (parts.next() == Some(PREFIX)).then(|| parts.next()).flatten();
        if agent.is_some_and(|agent| !Path::new("/proc").join(agent).exists()) {
            // It fails if there are processes in the group.
            let _ = remove(&dir.join(&name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_of_an_execution_is_known_by_its_name() {
        let own = "/system.slice/cronclave.service/agent";
        let group = "/system.slice/cronclave.service/cronclave.812.7";
        assert_eq!(of_run(group, own).as_deref(), Some(group));
        assert_eq!(of_run(&format!("{group}/inner"), own).as_deref(), Some(group));
        assert_eq!(of_run(own, own), None);
        assert_eq!(of_run("/", "/"), None);
        // An agent that a job of another agent has started.
        assert_eq!(of_run(group, &format!("{group}/agent")), None);
        assert_eq!(of_run(group, group), None);
    }

    #[test]
    fn a_unit_is_delegated_if_systemd_has_handed_its_group_to_the_user() {
        // The parent belongs to root, as a slice does.
        let unit = tempfile::Builder::new().suffix(".service").tempdir_in("/tmp").unwrap();
        let unit = unit.path();
        let user = if geteuid().is_root() { Uid::from_raw(65_534) } else { geteuid() };
        assert!(!is_delegated(unit, Uid::from_raw(0)), "root owns the groups of all units");
        std::os::unix::fs::chown(unit, Some(user.as_raw()), None).unwrap();
        assert!(is_delegated(unit, user));
        assert!(!is_delegated(unit, Uid::from_raw(user.as_raw() + 1)));
        // A user's own systemd creates all its groups as that user.
        let inner = unit.join("terminal.scope");
        fs::create_dir(&inner).unwrap();
        std::os::unix::fs::chown(&inner, Some(user.as_raw()), None).unwrap();
        assert!(!is_delegated(&inner, user));
    }
}
