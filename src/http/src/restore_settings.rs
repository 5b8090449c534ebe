//! Restores the settings of a cluster from a backup.
//!
//! Some settings cannot be restored. A secret is usable only if the nodes have the key with which
//! it was encrypted. A token that is in the backup but no longer in the same cluster was revoked,
//! and stays revoked. Settings that are not restored are [reported](SetAgain).

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cronclave_core::executors::secret_refs::is_name;
use cronclave_core::id::NodeName;
use cronclave_core::jobs::access::{AccessChange, Rank, Role, Token};
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::node::request::{RequestError, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::command_result::Applied;
use cronclave_core::state::saved_rules::{
    calendar, limit, misfire, pause, text, texts, time, zone_rules,
};
use cronclave_net::trust::Vault;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::Asked;
use super::error::ApiError;
use super::notifications::{self, NotifyBody};

/// A setting that was not restored and has to be set by hand.
#[derive(Debug, JsonSchema, PartialEq, Serialize)]
pub(super) struct SetAgain {
    /// Name of the setting, for example `secret db`.
    setting: String,
    /// Why it was not restored.
    reason: String,
}

/// A setting from a backup.
#[derive(Debug)]
pub(super) struct Setting {
    name: String,
    write: Write,
}

/// The cluster in which a backup is restored.
pub(super) struct Scene<'a> {
    pub(super) state: &'a State,
    /// Decrypts secrets. `None` if the nodes have no common key.
    pub(super) vault: Option<&'a Vault>,
    /// The id of the cluster in which the backup was created.
    pub(super) cluster: &'a str,
}

impl Scene<'_> {
    fn is_same_cluster(&self) -> bool {
        self.state.cluster().is_some_and(|id| id.to_string() == self.cluster)
    }
}

impl Setting {
    /// Whether it is restored after the jobs, because it may refer to one, or lock out the caller.
    pub(super) fn comes_last(&self) -> bool {
        matches!(
            self.write,
            Write::Access(_)
                | Write::Rule(ClusterRule::Pause { .. } | ClusterRule::PauseUntil { .. })
        )
    }

    /// Returns the name of the calendar, if the setting is one.
    pub(super) fn calendar(&self) -> Option<&str> {
        let Write::Rule(ClusterRule::Calendar { name, .. }) = &self.write else { return None };
        Some(name)
    }
}

/// Saves the settings one after the other, and records rejected ones in `set_again`. Returns the
/// number of rejected ones.
pub(super) async fn set_all(
    asked: &Asked,
    settings: Vec<Setting>,
    set_again: &mut Vec<SetAgain>,
) -> Result<usize, ApiError> {
    let before = set_again.len();
    for Setting { name, write } in settings {
        let reason = match asked.write(Asked::deadline(), write).await {
            Ok(Applied::Rejected(reject)) => reject.to_string(),
            Err(ApiError::Node(RequestError::Invalid(reason))) => reason,
            Ok(_) => continue,
            Err(error) => return Err(error),
        };
        set_again.push(SetAgain { setting: name, reason });
    }
    Ok(set_again.len() - before)
}

/// Reads the setting on a line of a backup. Returns `None` if the line is not a setting, or if the
/// cluster already has it.
///
/// # Errors
/// If the setting cannot be parsed.
pub(super) fn read_setting(
    scene: &Scene<'_>,
    key: &str,
    value: &Value,
) -> Result<Option<Result<Setting, SetAgain>>, ApiError> {
    let text = |field: &str| value[field].as_str().map(str::to_owned);
    let title = ["name", "label", "job", "node"].into_iter().find_map(text).unwrap_or_default();
    let named = match key {
        "notification" => format!("notification rule {title}"),
        "expelled" => format!("expelled agent {title}"),
        _ => format!("{key} {title}").trim_end().to_owned(),
    };
    let write = match key {
        "timezone" => value.as_str().map(|zone| Write::SetTimezone(zone.to_owned())),
        "timezone_rules" => zone_rules(value).map(Write::ZoneRules),
        "misfire" => misfire(value).map(Write::Rule),
        "calendar" => calendar(value).map(Write::Rule),
        "limit" => limit(value).map(Write::Rule),
        "pause" => pause(value).map(Write::Rule),
        "secret" => secret(value).map(Write::Rule),
        "role" => role(value).map(Write::Access),
        "token" => token(value).map(Write::Access),
        "expelled" => expelled(value).map(Write::Access),
        "notification" => {
            let body = serde_json::from_value::<NotifyBody>(value.clone());
            let Ok(body) = body else { return Err(unreadable(key, value)) };
            match notifications::rule(body) {
                Ok(rule) => {
                    let rule = Some(Arc::new(rule));
                    Some(Write::Rule(ClusterRule::Notify { name: title, rule }))
                }
                Err(error) => {
                    let reason = error.to_string();
                    return Ok(Some(Err(SetAgain { setting: named, reason })));
                }
            }
        }
        _ => return Ok(None),
    };
    let setting = Setting { name: named, write: write.ok_or_else(|| unreadable(key, value))? };
    if is_known(scene.state, &setting.write) {
        return Ok(None);
    }
    let outcome = match why_not(scene, &setting.write) {
        Some(reason) => Err(SetAgain { setting: setting.name, reason }),
        None => Ok(setting),
    };
    Ok(Some(outcome))
}

fn unreadable(key: &str, value: &Value) -> ApiError {
    // The value is not shown, because it may contain a secret.
    let name = value["name"].as_str().unwrap_or_default();
    ApiError::Payload(format!("invalid {key} {name:?} in the backup"))
}

/// Whether the setting is a token that the cluster already has, or time zone rules that are not
/// newer than its own.
fn is_known(state: &State, write: &Write) -> bool {
    if let Write::ZoneRules(update) = write {
        return !state.zones().accepts(update);
    }
    let Write::Access(AccessChange::Grant { name, token }) = write else { return false };
    state.access().tokens.get(name).is_some_and(|known| known.hash == token.hash)
}

/// Returns the reason why a setting must not be restored, if there is one.
fn why_not(scene: &Scene<'_>, write: &Write) -> Option<String> {
    let reason = if let Write::Rule(ClusterRule::Secret { name, secret: Some(secret) }) = write {
        match scene.vault {
            None => "the nodes of this cluster have no encryption key",
            Some(vault) if vault.open(name, &secret.sealed).is_some() => return None,
            Some(_) => "it was encrypted with the key of another cluster",
        }
    } else if let Write::Access(AccessChange::Grant { name, .. }) = write {
        if scene.state.access().tokens.contains_key(name) {
            "this cluster has another token with this name, which was kept"
        } else if scene.is_same_cluster() {
            "it was revoked after the backup, and stays revoked"
        } else {
            return None;
        }
    } else {
        return None;
    };
    Some(reason.to_owned())
}

fn secret(value: &Value) -> Option<ClusterRule> {
    let sealed = STANDARD.decode(value["sealed"].as_str()?).ok()?;
    let secret = Secret { sealed, jobs: texts(value, "jobs")?, set: time(value, "set")? };
    let name = text(value, "name").filter(|name| is_name(name))?;
    Some(ClusterRule::Secret { name, secret: Some(Arc::new(secret)) })
}

fn role(value: &Value) -> Option<AccessChange> {
    let name = text(value, "name").filter(|name| Rank::of(name).is_none())?;
    let rank = Rank::of(value["rank"].as_str()?)?;
    let role = Role { rank, jobs: texts(value, "jobs")?, labels: texts(value, "labels")? };
    Some(AccessChange::SetRole { name, role })
}

fn token(value: &Value) -> Option<AccessChange> {
    let hash = STANDARD.decode(value["hash"].as_str()?).ok()?;
    let token = Token {
        hash: hash.try_into().ok()?,
        role: text(value, "role")?,
        created: time(value, "created")?,
        // An expiry time that cannot be parsed must not make the token valid for ever.
        expires: match value["expires"].is_null() {
            true => None,
            false => Some(time(value, "expires")?),
        },
        used: time(value, "used"),
    };
    Some(AccessChange::Grant { name: text(value, "name")?, token })
}

fn expelled(value: &Value) -> Option<AccessChange> {
    let node = NodeName::new(value["node"].as_str()?).ok()?;
    Some(AccessChange::Expel { node, at: time(value, "until")? })
}
