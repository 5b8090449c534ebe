//! `cronclave job delete`.

use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::Value;

use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, list, plain};
use crate::{complain, confirm};

/// Deletes a job, and with `cascade` the jobs after it. On a terminal it asks first, unless `yes`.
pub(super) fn run(
    client: &ClusterClient,
    job: &str,
    cascade: bool,
    yes: bool,
) -> Result<(), ExitError> {
    let (path, names) = (["v1", "jobs", job], |all: &Value| {
        plain(&Vec::from_iter(list(all).iter().filter_map(Value::as_str)).join(", "))
    });
    let children = names(&client.get(&path, &[])?["dependent_jobs"]);
    let others = match cascade && !children.is_empty() {
        true => format!(", with {children} and all jobs after these"),
        false => String::new(),
    };
    // A job can be deleted even if its history cannot be read.
    match client.get(&["v1", "jobs", job, "explain"], &[]).map(|it| names(&it["used_by"])) {
        Ok(callers) if callers.is_empty() => {}
        Ok(callers) => complain(&format!(
            "warning: steps of {callers} run {job} or wait for it, and fail without it\n"
        )),
        Err(error) => complain(&format!("warning: cannot find the jobs that use {job}: {error}\n")),
    }
    if !yes
        && let Some(answer) =
            confirm::answer(&format!("Delete {job} and its history{others}? [y/N] "))?
        && !matches!(answer.as_str(), "y" | "yes")
    {
        return Err(ExitError::Environment("nothing was deleted".to_owned()));
    }
    let query = Vec::from_iter(cascade.then_some(("cascade", "true")));
    let answer = client.call(&Method::DELETE, &path, &query, None, ANSWER_TIMEOUT)?.good()?;
    client.show(&answer.body, || format!("{job} is deleted{others}\n"));
    Ok(())
}
