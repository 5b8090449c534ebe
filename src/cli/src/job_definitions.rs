//! Job definitions of a cluster and of files: reads, compares and saves them.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_formats::job_definition::bare;
use cronclave_formats::wording::counted;
use cronclave_jobs::executors::plugins::{Plugins, TAG};
use cronclave_jobs::model::json::{normalize, parse_job_with_plugins};
use cronclave_jobs::model::options::MANAGER_LEN_MAX;
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::Value;

use crate::cluster_client::{ClusterClient, plain, text};
use crate::terminal::{Goal, Progress};

/// Time limit for saving many jobs.
const STORE_TIMEOUT: Duration = Duration::from_secs(600);

/// Maximum number of rejected jobs that an error lists.
const NAMED_MAX: usize = 5;

/// Returns the jobs of a cluster by name, in the form that files have.
pub(super) fn stored(client: &ClusterClient) -> Result<BTreeMap<String, Value>, ExitError> {
    let jobs = client.get(&["v1", "jobs"], &[])?;
    let jobs = jobs.as_array().into_iter().flatten();
    let named = jobs.filter_map(|job| Some((job["name"].as_str()?.to_owned(), bare(job.clone()))));
    Ok(named.collect())
}

/// Returns the plugins that the nodes of a cluster have.
pub(super) fn plugins(client: &ClusterClient) -> Result<Plugins, ExitError> {
    let members = client.get(&["v1", "members"], &[])?;
    let members = members.as_array().into_iter().flatten();
    Ok(Plugins::of_tags(members.filter_map(|member| member["Tags"][TAG].as_str())))
}

/// The owner of a job (`managed_by`), such as a folder, a repository or an import. Empty for a job
/// that was saved by hand.
pub(super) fn owner(job: &Value) -> &str {
    job["managed_by"].as_str().unwrap_or_default()
}

/// Checks an owner from the command line.
///
/// # Errors
/// If it is not a valid owner.
pub(super) fn check_owner(owner: &str) -> Result<&str, ExitError> {
    let is_good = !owner.trim().is_empty()
        && owner.chars().count() <= MANAGER_LEN_MAX
        && !owner.chars().any(char::is_control);
    let right = format!("1 to {MANAGER_LEN_MAX} characters, without line breaks");
    let wrong = || ExitError::Usage(format!("--owner {owner:?} is not valid: expected {right}"));
    is_good.then(|| owner.trim()).ok_or_else(wrong)
}

/// Whether two definitions describe the same job, even if values are written differently.
pub(super) fn is_same(one: &Value, two: &Value) -> bool {
    let read = |job: &Value| {
        let read = parse_job_with_plugins(job.to_string().as_bytes(), &Plugins::Any, &|_| Ok(()));
        read.ok().map(|(spec, _)| spec)
    };
    one == two || read(one).is_some_and(|one| read(two) == Some(one))
}

/// Saves jobs, parent jobs first. None is saved if one is invalid.
///
/// # Errors
/// If a job is rejected. The error has its name and the reason.
pub(super) fn store(client: &ClusterClient, jobs: Vec<Value>) -> Result<Value, ExitError> {
    let answer = restore(client, jobs, "strict", "saving")?;
    let fates = answer["jobs"].as_array().cloned().unwrap_or_default();
    warn(&fates);
    let failed: Vec<&Value> = fates.iter().filter(|fate| fate["result"] == "failed").collect();
    if failed.is_empty() {
        return Ok(answer);
    }
    let describe =
        |fate: &&Value| plain(&format!("{}: {}", text(fate, "job"), text(fate, "error")));
    let errors: Vec<String> = failed.iter().take(NAMED_MAX).map(describe).collect();
    let (count, errors) = (counted(failed.len(), "job was", "jobs were"), errors.join("; "));
    Err(ExitError::Environment(format!("{count} not saved: {errors}")))
}

/// Returns the report of what [`store`] would change.
pub(super) fn preview(client: &ClusterClient, jobs: Vec<Value>) -> Result<Value, ExitError> {
    restore(client, jobs, "dry_run", "planning")
}

fn restore(
    client: &ClusterClient,
    mut jobs: Vec<Value>,
    flag: &str,
    activity: &'static str,
) -> Result<Value, ExitError> {
    jobs.iter_mut().for_each(normalize);
    let (query, body) = ([("report", "true"), (flag, "true")], Value::Array(jobs));
    let (path, _progress) = (["v1", "restore"], Progress::start(activity, Goal::Unknown));
    Ok(client.call(&Method::POST, &path, &query, Some(&body), STORE_TIMEOUT)?.good()?.body)
}

/// Prints the warnings that the answer to a restore has for its jobs.
pub(super) fn warn(jobs: &[Value]) {
    for job in jobs {
        for warning in job["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            let line = plain(&format!("{}: {warning}", text(job, "job")));
            crate::complain(&format!("warning: {line}\n"));
        }
    }
}
