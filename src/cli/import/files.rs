//! Reads the sources of imports: files, directories of systemd, and the API of Dkron.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use cronclave_common::exit::ExitError;

use super::systemd::Files;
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

/// Reads timers and services, their drop-ins, and the links that enable them.
pub(super) fn units(directories: &[PathBuf]) -> Result<Files, ExitError> {
    let mut files = Files::new();
    let mut add = |name: String, path: &Path| {
        // A masked unit is a link to /dev/null, and counts as empty.
        files.entry(name).or_insert_with(|| match path.exists() && !path.is_file() {
            true => Ok(Vec::new()),
            false => read(path, UNIT_LEN_MAX).map_err(|error| error.to_string()),
        });
        let text = || format!("the directories have more than {UNITS_MAX} unit files");
        if files.len() > UNITS_MAX { Err(ExitError::Environment(text())) } else { Ok(()) }
    };
    for directory in directories {
        for (name, path) in entries(directory, &[".timer", ".service"])? {
            add(name, &path)?;
        }
        for (name, path) in entries(directory, &["timer.d", "service.d", ".wants", ".requires"])? {
            let ending = if name.ends_with(".d") { ".conf" } else { ".timer" };
            for (inner, path) in entries(&path, &[ending])? {
                add(format!("{name}/{inner}"), &path)?;
            }
        }
    }
    Ok(files)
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
