//! Decrypts the secrets of a backup, and gives them the key of this cluster.
//!
//! A key that the caller sends counts only for that call. As `encrypt-also`, a retired key would
//! let its holders act as nodes again.

use axum::http::HeaderMap;
use cronclave_jobs::model::definitions::Definition;
use cronclave_net::trust::{SecondKey, Vault, parse_key};
use cronclave_scheduler::state::key_ring::KEYS_MAX;

use crate::api::access::secrets;
use crate::error::ApiError;

/// The header with the keys of a backup, separated by commas.
const HEADER: &str = "X-Cronclave-Backup-Key";

/// Returns the vault of the cluster, with the keys that the caller has sent.
pub(super) fn vault(own: Option<&Vault>, headers: &HeaderMap) -> Result<Option<Vault>, ApiError> {
    let wrong = |cause| ApiError::BadRequest(format!("invalid {HEADER}: {cause}"));
    let keys = headers.get_all(HEADER).iter().flat_map(|it| it.to_str().unwrap_or("").split(','));
    keys.enumerate().try_fold(own.cloned(), |vault, (count, key)| {
        if count >= KEYS_MAX {
            return Err(wrong(format!("expected at most {KEYS_MAX} keys")));
        }
        let key = SecondKey(parse_key(key).map_err(|right| wrong(format!("expected {right}")))?);
        vault.map(|it| it.with_key(&key)).transpose().map_err(|error| wrong(error.to_string()))
    })
}

/// Returns a setting as this cluster stores it, or why it cannot. `key` is the id that the backup
/// names for a secret.
pub(super) fn usable(
    setting: Definition,
    key: Option<&str>,
    vault: Option<&Vault>,
) -> Result<Definition, String> {
    let Definition::Secret(name, Some(secret)) = &setting else { return Ok(setting) };
    let vault = vault.ok_or("the nodes of this cluster have no encryption key")?;
    match (vault.open(name, &secret.sealed), key) {
        (Some(value), _) => secrets::check_value(&value)?,
        (None, Some(key)) => return Err(format!("it needs the key {key:.16}")),
        (None, None) => return Err("it was encrypted with the key of another cluster".to_owned()),
    }
    Ok(vault.rekeyed(name, secret).unwrap_or(setting))
}
