//! The keys for the secrets in a backup: which it needs, and whether a restore has had them.

use std::path::PathBuf;

use cronclave_formats::wording::counted;
use cronclave_process::exit::ExitError;
use cronclave_scheduler::planning::plan::restore::keeps_newer_value;
use serde_json::Value;

use crate::cluster_client::{ClusterClient, list, plain, text};
use crate::key::read_key;

const HEADER: &str = "X-Cronclave-Backup-Key";

/// Returns a line for each key that the last line of a backup names.
pub(super) fn needed(last_line: &[u8]) -> String {
    let line: Value = serde_json::from_slice(last_line).unwrap_or_default();
    let keys = list(&line["end"]["keys"]).iter().filter_map(Value::as_str).map(plain);
    keys.map(|key| format!("its secrets need the key {key}: keep that too\n")).collect()
}

/// Returns a client that sends the keys in these files with a restore.
pub(super) fn client_with_keys(
    client: &ClusterClient,
    files: &[PathBuf],
) -> Result<ClusterClient, ExitError> {
    if files.is_empty() {
        return Ok(client.clone());
    }
    let keys = files.iter().map(|file| Ok(read_key(file)?.trim().to_owned()));
    let keys = keys.collect::<Result<Vec<_>, ExitError>>()?;
    if !client.knows_parameter(("post", "/v1/restore"), HEADER)? {
        let text = "--key-file needs version 0.7 or later on the server: set encrypt-also there";
        return Err(ExitError::Environment(text.to_owned()));
    }
    Ok(client.with_header(HEADER, keys.join(",")))
}

/// Fails if the report of a restore lacks secrets, other than those with a newer value.
pub(super) fn check_secrets(report: &Value) -> Result<(), ExitError> {
    let is_lost = |it: &&Value| {
        text(it, "setting").starts_with("secret ") && !keeps_newer_value(&text(it, "reason"))
    };
    match list(&report["set_again"]).iter().filter(is_lost).count() {
        0 => Ok(()),
        lost => Err(ExitError::Environment(format!(
            "{} cannot be restored: restore again with the key of the backup as --key-file, or \
             use cronclave secret set",
            counted(lost, "secret", "secrets")
        ))),
    }
}
