//! `cronclave job enable`, `disable` and `toggle`.

use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::Value;

use crate::cluster_client::ClusterClient;
use crate::complain;
use crate::job_definitions::owner;

/// Maximum number of tries while other clients toggle the same job.
const TRIES_MAX: usize = 8;

/// Disables a job if it is enabled, else enables it.
pub(super) fn toggle(client: &ClusterClient, job: &str) -> Result<(), ExitError> {
    let after = send_toggle(client, job)?;
    client.show(&after, || format!("{job} is {}\n", state(&after)));
    Ok(())
}

/// Disables or enables a job, unless it already has that state.
///
/// The role operator can only toggle a job. If another client does so between the read and the
/// write, the answer has the wrong state, and both are repeated.
pub(super) fn set_disabled(
    client: &ClusterClient,
    job: &str,
    disabled: bool,
) -> Result<(), ExitError> {
    for _ in 0..TRIES_MAX {
        let before = client.without_stale().get(&["v1", "jobs", job], &[])?;
        let is_paused = before["paused"] == true;
        let (after, already) = match before["disabled"] == disabled {
            true => (before, "already "),
            false => (send_toggle(client, job)?, ""),
        };
        if after["disabled"] == disabled {
            client.show(&after, || format!("{job} is {already}{}\n", state(&after)));
            if is_paused && !disabled {
                complain(&format!("warning: {job} is still paused: see cronclave pauses\n"));
            }
            let owner = owner(&after);
            if !owner.is_empty() && already.is_empty() {
                complain(&format!(
                    "warning: {job} is managed by {owner}, whose next apply can undo this\n"
                ));
            }
            return Ok(());
        }
    }
    Err(ExitError::Environment(format!(
        "another client keeps enabling and disabling {job}: see cronclave job versions {job}"
    )))
}

fn send_toggle(client: &ClusterClient, job: &str) -> Result<Value, ExitError> {
    client.change(&Method::POST, &["v1", "jobs", job, "toggle"], None)
}

fn state(job: &Value) -> &'static str {
    if job["disabled"] == true { "disabled" } else { "enabled" }
}
