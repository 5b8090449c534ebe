//! Reads the rules of a cluster from the lines of a backup. Each function returns `None` for an
//! invalid value.

use std::sync::Arc;

use chrono::DateTime;
use serde::Deserialize;
use serde_json::Value;

use super::command::ClusterRule;
use crate::id::JobName;
use crate::model::calendars::{Calendar, Days};
use crate::model::json::parse_misfire;
use crate::model::pause_scope::{PauseEnd, Scope};
use crate::schedule::{Replaces, ZoneRules, ZoneRulesJson, ZoneUpdate};
use crate::time::Wall;

/// Returns the text in a field.
pub fn text(value: &Value, field: &str) -> Option<String> {
    value[field].as_str().map(str::to_owned)
}

/// Returns the list of texts in a field; an empty one if the field is missing.
pub fn texts(value: &Value, field: &str) -> Option<Vec<String>> {
    let items = value[field].as_array().into_iter().flatten();
    items.map(|item| item.as_str().map(str::to_owned)).collect()
}

/// Returns the time in a field.
pub fn time(value: &Value, field: &str) -> Option<Wall> {
    let time = DateTime::parse_from_rfc3339(value[field].as_str()?).ok()?;
    Some(Wall::from_utc(&time))
}

/// Reads a line `misfire`.
pub fn misfire(value: &Value) -> Option<ClusterRule> {
    parse_misfire(value.to_string().as_bytes()).ok().map(ClusterRule::Misfire)
}

/// Reads a line `calendar`.
pub fn calendar(value: &Value) -> Option<ClusterRule> {
    let days = texts(value, "days")?;
    let days = days.iter().map(|day| day.parse::<Days>().ok()).collect::<Option<Vec<Days>>>()?;
    Some(ClusterRule::Calendar {
        name: text(value, "name")?,
        days: Some(Arc::new(Calendar { days })),
    })
}

/// Reads a line `limit`.
pub fn limit(value: &Value) -> Option<ClusterRule> {
    let max = u32::try_from(value["max"].as_u64()?).ok()?;
    Some(ClusterRule::Limit { label: text(value, "label")?, max: Some(max) })
}

/// Reads a line `pause`.
pub fn pause(value: &Value) -> Option<ClusterRule> {
    let scope = match (text(value, "job"), text(value, "label")) {
        (Some(job), _) => Scope::Job(JobName::new(&job).ok()?),
        (None, Some(label)) => Scope::Label(label),
        (None, None) => text(value, "team").map_or(Scope::Cluster, Scope::Team),
    };
    let (reason, allows_edits) =
        (text(value, "reason").unwrap_or_default(), value["edits"] == true);
    if value["until"].is_null() {
        return Some(ClusterRule::Pause { scope, reason, allows_edits });
    }
    let end = PauseEnd::At(time(value, "until")?);
    Some(ClusterRule::PauseUntil { scope, reason, allows_edits, end })
}

/// Reads time zone rules. They replace only older ones.
pub fn zone_rules(value: &Value) -> Option<Arc<ZoneUpdate>> {
    let rules = ZoneRules::try_from(ZoneRulesJson::deserialize(value).ok()?).ok()?;
    Some(Arc::new(ZoneUpdate::new(Arc::new(rules), "a backup".to_owned(), Replaces::Older)))
}
