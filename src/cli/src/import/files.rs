//! Reads the sources of imports: files, directories of systemd, and the API of Dkron.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use cronclave_process::exit::ExitError;

use super::systemd::Units;
use crate::cluster_client::ANSWER_TIMEOUT;
use crate::http_client::{http, wait_for};

/// Maximum length of a list of jobs or of manifests, in bytes. It is held in memory.
pub(super) const LIST_LEN_MAX: u64 = 256 << 20;

/// Maximum length of a crontab, in bytes. Long ones have some ten thousand.
pub(super) const TEXT_LEN_MAX: u64 = 1 << 20;

/// Maximum length of a unit file, in bytes. Long ones have some thousand.
const UNIT_LEN_MAX: u64 = 64 << 10;

/// Maximum number of unit files, drop-ins and links in one import. A machine has some hundred.
const UNITS_MAX: usize = 10_000;

/// Maximum number of crontabs or files with jobs in a directory.
const FILES_MAX: usize = 10_000;

/// The directories whose `systemd/system` or `systemd/user` has units, the one that counts first.
const SEARCH_PATH: [&str; 5] = ["etc", "run", "usr/local/lib", "usr/lib", "lib"];

/// Reads a file of at most `len_max` bytes.
pub(super) fn read(path: &Path, len_max: u64) -> Result<Vec<u8>, ExitError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(len_max + 1).read_to_end(&mut bytes));
    if read.map_err(|cause| unreadable(path, &cause))? as u64 > len_max {
        let text = format!("{} is longer than {len_max} bytes", path.display());
        return Err(ExitError::Environment(text));
    }
    Ok(bytes)
}

fn unreadable(path: &Path, cause: &io::Error) -> ExitError {
    ExitError::Environment(format!("cannot read {}: {cause}", path.display()))
}

/// Returns the absolute path without following links: a link in `cron.d` is a system crontab,
/// wherever it leads.
pub(super) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Returns the files in a directory that have one of `endings` and are not hidden, sorted by name.
pub(super) fn in_directory(directory: &Path, endings: &[&str]) -> Result<Vec<PathBuf>, ExitError> {
    let mut files = Vec::from_iter(entries(directory, endings)?.into_iter().map(|(_, path)| path));
    // A broken link stays, so that it is reported.
    files.retain(|path| path.is_file() || !path.exists());
    files.sort();
    let len: u64 = files.iter().filter_map(|path| Some(path.metadata().ok()?.len())).sum();
    let why = match files.len() {
        0 => "no files to import".to_owned(),
        1..=FILES_MAX if len <= LIST_LEN_MAX => return Ok(files),
        _ => format!("more than {FILES_MAX} files or {LIST_LEN_MAX} bytes: import it in parts"),
    };
    Err(ExitError::Environment(format!("{} has {why}", directory.display())))
}

/// Reads timers and services, their drop-ins, and the links that enable them. For a directory of
/// systemd's search path, the others of the same machine are read as well.
pub(super) fn units(given: &[PathBuf]) -> Result<Units, ExitError> {
    let mut units = Units::default();
    let mut directories = VecDeque::from(search_path(given));
    let mut seen = BTreeSet::new();
    while let Some(directory) = directories.pop_front() {
        // /lib is often a link to /usr/lib.
        let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        if !seen.insert(real(&directory)) {
            continue;
        }
        let is_given = given.iter().any(|it| real(it) == real(&directory));
        let root = root_of(&directory).map(|(root, _)| root);
        let mut add = |name: String, content: &dyn Fn() -> Result<Vec<u8>, String>| {
            if !is_given && !units.files.contains_key(&name) {
                units.unasked.insert(name.clone());
            } else if is_given {
                units.unasked.remove(&name);
            }
            units.files.entry(name).or_insert_with(content);
            let text = || format!("the directories have more than {UNITS_MAX} unit files");
            (units.files.len() <= UNITS_MAX)
                .then_some(())
                .ok_or_else(|| ExitError::Environment(text()))
        };
        for (name, path) in entries(&directory, &[".timer", ".service"])? {
            add(name, &|| unit(&path, root.as_deref()))?;
        }
        for (name, path) in entries(&directory, &["timer.d", "service.d"])? {
            for (inner, path) in entries(&path, &[".conf"])? {
                add(format!("{name}/{inner}"), &|| unit(&path, root.as_deref()))?;
            }
        }
        for (name, path) in entries(&directory, &[".wants", ".requires"])? {
            for (inner, path) in entries(&path, &[""])? {
                add(format!("{name}/{inner}"), &|| Ok(Vec::new()))?;
                // Outside the search path, only the link shows where the files of a timer are.
                if root.is_none() && inner.ends_with(".timer") && path.is_symlink() {
                    let file = path.canonicalize().ok().filter(|file| file.is_file());
                    directories.extend(file.as_deref().and_then(Path::parent).map(Path::to_owned));
                }
            }
        }
    }
    Ok(units)
}

/// For a directory of systemd's search path, returns the root directory of its machine and its
/// index in [`SEARCH_PATH`].
fn root_of(directory: &Path) -> Option<(PathBuf, usize)> {
    let directory = absolute(directory);
    let is_known = directory.ends_with("systemd/system") || directory.ends_with("systemd/user");
    let top = directory.ancestors().nth(2).filter(|_| is_known)?;
    let at = SEARCH_PATH.iter().position(|it| top.ends_with(it))?;
    Some((top.ancestors().nth(SEARCH_PATH[at].split('/').count())?.to_owned(), at))
}

/// Returns the given directories, and around them the others that systemd reads with them.
fn search_path(given: &[PathBuf]) -> Vec<PathBuf> {
    let (mut all, mut later) = (Vec::new(), Vec::new());
    for directory in given {
        if let Some((root, own)) = root_of(directory) {
            let kind = if absolute(directory).ends_with("user") { "user" } else { "system" };
            for (at, top) in SEARCH_PATH.iter().enumerate().filter(|(at, _)| *at != own) {
                let path = root.join(top).join("systemd").join(kind);
                let list = if at < own { &mut all } else { &mut later };
                list.extend(path.is_dir().then_some(path));
            }
        }
        all.push(directory.clone());
    }
    [all, later].concat()
}

/// Reads a unit file or a drop-in. `root` is the root directory of its machine, if that is known.
fn unit(path: &Path, root: Option<&Path>) -> Result<Vec<u8>, String> {
    let target = fs::read_link(path).unwrap_or_default();
    // An absolute link in a copy of a machine leads to a file of that copy.
    let inside = root.zip(target.strip_prefix("/").ok()).map(|(root, rest)| root.join(rest));
    let file = inside.filter(|it| it.is_file()).unwrap_or_else(|| path.to_owned());
    // A masked unit is a link to /dev/null, and counts as empty.
    if file.exists() && !file.is_file() {
        return Ok(Vec::new());
    }
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let (own, other) = (name(path), name(&target));
    let is_unit = other.ends_with(".timer") || other.ends_with(".service");
    if is_unit && own != other && !other.contains("@.") {
        return Err(format!("{own} is an alias of {other}: use that name instead"));
    }
    read(&file, UNIT_LEN_MAX).map_err(|error| error.to_string())
}

/// Returns the names and paths in a directory that have one of `endings` and are not hidden.
fn entries(directory: &Path, endings: &[&str]) -> Result<Vec<(String, PathBuf)>, ExitError> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).map_err(|cause| unreadable(directory, &cause))? {
        let entry = entry.map_err(|cause| unreadable(directory, &cause))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') && endings.iter().any(|ending| name.ends_with(ending)) {
            found.push((name, entry.path()));
        }
    }
    Ok(found)
}

/// Returns the answer to `GET /v1/jobs` of the Dkron at `addr`.
pub(super) fn download_jobs(addr: &str) -> Result<Vec<u8>, ExitError> {
    let base = addr.trim_end_matches('/').trim_end_matches("/v1/jobs").trim_end_matches("/v1");
    let url = format!("{base}/v1/jobs");
    let fail = |cause: &dyn std::fmt::Display| {
        ExitError::Environment(format!("cannot get the jobs from {url}: {cause}"))
    };
    let client = http()?;
    wait_for(async {
        let answer = client.get(&url).timeout(ANSWER_TIMEOUT * 6).send().await;
        let answer = answer.and_then(reqwest::Response::error_for_status);
        let (mut answer, mut bytes) = (answer.map_err(|cause| fail(&cause))?, Vec::new());
        while let Some(chunk) = answer.chunk().await.map_err(|cause| fail(&cause))? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() as u64 > LIST_LEN_MAX {
                return Err(fail(&format!("the answer is longer than {LIST_LEN_MAX} bytes")));
            }
        }
        Ok(bytes)
    })
}
