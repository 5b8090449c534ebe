//! [`Origin`]: what the place of a crontab says about its columns and the cron that ran it.

use std::fs;
use std::path::Path;

use clap::ValueEnum;

use crate::import::files::{self, TEXT_LEN_MAX};
use crate::import::shell_text::{is_among, is_variable};

/// The directories with the crontabs of users.
const SPOOLS: [&str; 4] = ["spool/cron", "cron/crontabs", "cron/tabs", "etc/crontabs"];

/// The kinds of crontabs. Their content does not tell them apart: `php` may be a user or a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::import) enum Kind {
    /// Schedule and command, with the name of the user if it is known.
    User(Option<String>),
    /// Schedule, user and command.
    System,
    /// Period, delay, name and command.
    Anacron,
}

impl Kind {
    /// Returns the kind of crontab that cron expects at this absolute path.
    pub(super) fn of_path(path: &Path) -> Self {
        if path.ends_with("etc/crontab") || is_in(path, "cron.d") {
            Self::System
        } else if path.ends_with("anacrontab") {
            Self::Anacron
        } else {
            let name = path.file_name().filter(|_| SPOOLS.iter().any(|it| is_in(path, it)));
            Self::User(name.map(|name| name.to_string_lossy().into_owned()))
        }
    }
}

/// The programs that run crontabs. Each reads some lines in its own way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Cron {
    /// The cron of Debian
    Debian,
    /// The cron of Debian as Ubuntu starts it, with the PATH of the system
    Ubuntu,
    /// The cron of Red Hat, Fedora, SUSE and Arch
    Cronie,
    /// The cron of Alpine and OpenWrt
    Busybox,
}

impl Cron {
    /// Whether this is the program of Debian.
    pub(super) fn is_debian(self) -> bool {
        matches!(self, Self::Debian | Self::Ubuntu)
    }

    /// Returns the cron that is installed below `root`.
    fn installed(root: &Path) -> Option<Self> {
        let crond = root.join("usr/sbin/crond");
        if let Ok(target) = fs::read_link(&crond) {
            return Some(if target.ends_with("busybox") { Self::Busybox } else { Self::Cronie });
        }
        if crond.is_file() {
            return Some(Self::Cronie);
        }
        let service = text_of(&root.join("lib/systemd/system/cron.service"));
        let cron = if service.contains(" -P") { Self::Ubuntu } else { Self::Debian };
        root.join("etc/debian_version").exists().then_some(cron)
    }
}

/// Facts about a crontab beside its text.
#[derive(Clone, Debug)]
pub(in crate::import) struct Origin {
    pub(in crate::import) kind: Kind,
    /// The cron that ran the file, if it is known.
    pub(in crate::import) cron: Option<Cron>,
    /// Why cron ignores the file, if it does.
    pub(in crate::import) ignored: Option<String>,
    /// The variables that cron takes from `/etc/environment`.
    pub(in crate::import) environment: Vec<String>,
}

impl Origin {
    /// Returns the origin of a file of which only the columns are known.
    pub(in crate::import) fn of_kind(kind: Kind) -> Self {
        Self { kind, cron: None, ignored: None, environment: Vec::new() }
    }

    /// Returns the origin of the file at an absolute path, which may be in a copy of a machine.
    /// `kind` and `cron` are what the user has said.
    pub(in crate::import) fn of_file(path: &Path, kind: Option<Kind>, cron: Option<Cron>) -> Self {
        let by_path = Kind::of_path(path);
        let is_in_place = matches!(by_path, Kind::System | Kind::User(Some(_)));
        let kind = kind.unwrap_or(by_path);
        if kind == Kind::Anacron {
            return Self::of_kind(kind);
        }
        let top = path.ancestors().skip(1).find(|it| it.ends_with("etc") || it.ends_with("var"));
        let Some(root) = top.and_then(Path::parent).filter(|_| is_in_place) else {
            let ignored = ignored_name(path, cron).filter(|_| is_in_place);
            return Self { cron, ignored, ..Self::of_kind(kind) };
        };
        let can_read = |cron: &Cron| match cron {
            Cron::Busybox => kind != Kind::System,
            Cron::Debian | Cron::Ubuntu => kind == Kind::System || is_in(path, "cron/crontabs"),
            Cron::Cronie => true,
        };
        let cron = cron.or_else(|| Cron::installed(root).filter(can_read)).or_else(|| {
            let is_cronie = is_in(path, "spool/cron") || is_in(path, "cron/tabs");
            let busybox = is_in(path, "etc/crontabs").then_some(Cron::Busybox);
            busybox.or(is_cronie.then_some(Cron::Cronie))
        });
        let ignored = ignored_name(path, cron).or_else(|| ignored_mode(path, root, &kind, cron));
        let environment = if cron == Some(Cron::Busybox) { Vec::new() } else { environment(root) };
        Self { kind, cron, ignored, environment }
    }
}

fn is_in(path: &Path, directory: &str) -> bool {
    path.parent().is_some_and(|it| it.ends_with(directory))
}

/// Returns the text of a file of the system; nothing if it cannot be read.
fn text_of(path: &Path) -> String {
    String::from_utf8_lossy(&files::read(path, TEXT_LEN_MAX).unwrap_or_default()).into_owned()
}

/// Returns the names in `/etc/environment`, without those that an agent has as a service too.
fn environment(root: &Path) -> Vec<String> {
    let text = text_of(&root.join("etc/environment"));
    let lines = text.lines().map(|line| line.trim().trim_start_matches("export "));
    let names = lines.filter_map(|line| Some(line.split_once('=')?.0));
    let is_common = |name: &str| is_among(name, "PATH LANG LANGUAGE") || name.starts_with("LC_");
    names.filter(|name| is_variable(name) && !is_common(name)).map(str::to_owned).collect()
}

/// Returns why cron ignores a file of this name, such as `backup.dpkg-old`.
fn ignored_name(path: &Path, cron: Option<Cron>) -> Option<String> {
    let name = path.file_name()?.to_string_lossy();
    let is_copy = name.starts_with(['.', '#'])
        || ["~", ".rpmsave", ".rpmorig", ".rpmnew"].iter().any(|end| name.ends_with(end));
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    let who = match cron {
        _ if is_copy => "cron",
        Some(Cron::Busybox) if name.contains('.') => "busybox",
        Some(Cron::Debian | Cron::Ubuntu) | None if is_in(path, "cron.d") && !is_plain => {
            "Debian's cron"
        }
        Some(_) | None => return None,
    };
    Some(format!("{who} ignores a file with the name {name}"))
}

/// Returns why cron ignores a file with this owner and mode. Copies often lose both, so a file of
/// the system is checked only in a directory of root, and that of a user only on this machine.
fn ignored_mode(path: &Path, root: &Path, kind: &Kind, cron: Option<Cron>) -> Option<String> {
    let of = |path: &Path| cronclave_process::system::owner_mode_links(&fs::metadata(path).ok()?);
    let ((owner, mode, links), (directory_owner, ..)) = (of(path)?, of(path.parent()?)?);
    let is_system = *kind == Kind::System;
    if directory_owner != 0 || !(is_system || root == Path::new("/")) {
        return None;
    }
    if owner != 0 && (is_system || cron == Some(Cron::Busybox)) {
        return Some("cron ignores a file that does not belong to root".to_owned());
    }
    let is_good = match cron {
        Some(Cron::Busybox) => true,
        Some(Cron::Cronie) => mode & 0o7533 == 0o400,
        Some(Cron::Debian | Cron::Ubuntu) if !is_system => mode == 0o600,
        Some(Cron::Debian | Cron::Ubuntu) | None => mode & 0o022 == 0,
    };
    if !is_good {
        return Some(format!("cron ignores a file with the mode {mode:o}"));
    }
    let counts_links = !is_system || cron.is_some_and(Cron::is_debian);
    let has_links = counts_links && cron != Some(Cron::Busybox) && links > 1;
    has_links.then(|| "cron ignores a file with several hard links".to_owned())
}
