//! The mounts that only one confined process sees: [`Mounts`].
//!
//! They do what Landlock cannot. To hide `/etc/cronclave/cronclave.yml`, it needs a rule for each
//! other entry of `/etc`, which is lost when that entry is replaced. With a mount over
//! `/etc/cronclave`, one rule for `/etc` is enough. Landlock in turn keeps the process from
//! changing its mounts, and from reaching those of other processes through `/proc`.

use std::fs::{self, File, Metadata};
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, io};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{Gid, Uid};
use rustix::fs::{Mode, OFlags};

/// The name under which the program is started to call [`probe`].
pub(super) const PROBE: &str = "cronclave-probe";

/// The directory in which the C library keeps semaphores and shared memory.
pub(super) const SHARED_MEMORY: &str = "/dev/shm";

/// Directories with files that the configuration of `ssh` includes. It accepts only those of root
/// or its user, and in a user namespace those of root seem to belong to nobody.
const OF_SSH: [&str; 2] = ["/etc/ssh/ssh_config.d", "/etc/crypto-policies/back-ends"];

const NONE: Option<&str> = None;

/// Returns whether this process, which has to end afterwards, could get mounts of its own.
pub(super) fn probe() -> bool {
    leave_namespace().and_then(|()| empty(Path::new("/dev"), "")).is_ok()
}

fn leave_namespace() -> io::Result<()> {
    let (user, group) = (Uid::effective(), Gid::effective());
    if !user.is_root() {
        unshare(CloneFlags::CLONE_NEWUSER)?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
        fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?;
    }
    unshare(CloneFlags::CLONE_NEWNS)?;
    // Later mounts of the machine still arrive, and none leaves.
    Ok(mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?)
}

fn empty(dir: &Path, options: &str) -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    Ok(mount(Some("tmpfs"), dir, Some("tmpfs"), flags, Some(options))?)
}

/// Returns the directory whose [cover](Mounts::cover) would hide a path below an `etc`. Elsewhere
/// programs rename files between directories, which is not possible between mounts.
pub(super) fn cover_for(hidden: &Path) -> Option<PathBuf> {
    let parent = hidden.parent()?;
    let dir = if parent.ends_with("etc") { hidden } else { parent };
    // A cover would not hide a second name of a file, and has no access control list.
    let is_linked = hidden.metadata().is_ok_and(|it| it.is_file() && it.nlink() > 1);
    let has_list = rustix::fs::getxattr(dir, "system.posix_acl_access", &mut [0; 0][..]).is_ok();
    let is_fit = parent.iter().any(|name| name == "etc") && dir.is_dir();
    // A job that could rename a directory above it would show the files to the next job.
    let is_fixed = dir.ancestors().skip(1).all(|above| {
        let is_closed =
            |mode| mode & 0o022 == 0 || (mode & 0o1000 != 0 && Some(above) != dir.parent());
        above.metadata().is_ok_and(|it| it.uid() == 0 && is_closed(it.mode()))
    });
    (is_fit && is_fixed && !is_linked && !has_list).then(|| dir.to_owned())
}

/// The proof that this process has mounts of its own.
pub(super) struct Mounts(());

impl Mounts {
    /// Gives this process mounts of its own, if the machine allows that. Another process tries it
    /// first, because AppArmor refuses only when there is no way back.
    pub(super) fn enter() -> io::Result<Option<Self>> {
        let tried = Command::new("/proc/self/exe").arg0(PROBE).stderr(Stdio::null()).status();
        if !tried.is_ok_and(|status| status.success()) {
            return Ok(None);
        }
        leave_namespace().map(|()| Some(Self(())))
    }

    /// Mounts an empty [`SHARED_MEMORY`], which ends with the last process of the execution.
    pub(super) fn add_shared_memory(&self) -> io::Result<()> {
        empty(Path::new(SHARED_MEMORY), "mode=0700")
    }

    /// Replaces the files in [`OF_SSH`] by copies that belong to this account.
    pub(super) fn copy_ssh_settings(&self, hidden: &[PathBuf]) -> io::Result<()> {
        let read = |entry: fs::DirEntry| {
            let path = entry.path().canonicalize().ok()?;
            let is_open = path.is_file() && !hidden.iter().any(|it| path.starts_with(it));
            Some((entry.path(), is_open.then(|| fs::read(path))?.ok()?))
        };
        for dir in OF_SSH.map(Path::new) {
            let files: Vec<_> =
                fs::read_dir(dir).into_iter().flatten().flatten().filter_map(read).collect();
            if !files.is_empty() {
                empty(dir, "mode=0755")?;
            }
            for (path, content) in files {
                let mut options = File::options();
                options.write(true).create_new(true).mode(0o444).open(path)?.write_all(&content)?;
            }
        }
        Ok(())
    }

    /// Replaces a directory by one that has its present entries except for the paths `hidden`. A
    /// mount on a hidden file itself would end when an editor replaces that file.
    pub(super) fn cover(&self, dir: &Path, hidden: &[PathBuf]) -> io::Result<()> {
        let is_hidden = |path: &Path| hidden.iter().any(|it| path.starts_with(it));
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let original = File::from(rustix::fs::open(dir, flags, Mode::empty())?);
        let working = env::current_dir().unwrap_or_default();
        let options =
            if is_hidden(dir) { "mode=0".to_owned() } else { like(&original.metadata()?) };
        empty(dir, &options)?;
        let entries = fs::read_dir(format!("/proc/self/fd/{}", original.as_raw_fd()));
        for entry in entries.into_iter().flatten().flatten() {
            let path = dir.join(entry.file_name());
            if !is_hidden(&path) {
                match show(&entry, &path) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    shown => shown?,
                }
            }
        }
        // The working directory could still be the original.
        env::set_current_dir(working).or_else(|_| env::set_current_dir("/"))?;
        let flags = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
        Ok(mount(NONE, dir, NONE, flags, NONE)?)
    }
}

/// Returns the mount options that give a job the access that it has to an existing directory.
fn like(dir: &Metadata) -> String {
    match Uid::effective().is_root() {
        true => format!("mode={:o},uid={},gid={}", dir.mode() & 0o777, dir.uid(), dir.gid()),
        false => "mode=0700".to_owned(),
    }
}

/// Makes an entry of a covered directory appear at `path`.
fn show(entry: &fs::DirEntry, path: &Path) -> io::Result<()> {
    let kind = entry.file_type()?;
    if kind.is_symlink() {
        return symlink(fs::read_link(entry.path())?, path);
    }
    if kind.is_dir() { fs::create_dir(path) } else { fs::write(path, "") }?;
    Ok(mount(Some(&entry.path()), path, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)?)
}
