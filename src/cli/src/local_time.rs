//! Times and durations in tables.

use std::time::Duration;

use chrono::{DateTime, SecondsFormat, Utc};
use cronclave_base::time::Wall;
use cronclave_schedule::{Zones, format_go_duration};
use serde_json::Value;

use crate::cluster_client::text;

fn time(of: &Value, field: &str) -> Option<DateTime<Utc>> {
    DateTime::parse_from_rfc3339(&text(of, field)).ok().map(|it| it.to_utc())
}

/// Returns the time in a field with the offset of `zone`, or in UTC if this program does not know
/// the zone. It is one word, which `--for` and `--at` accept.
pub(super) fn in_zone(of: &Value, field: &str, zone: &str) -> String {
    let Some(time) = time(of, field) else { return String::new() };
    let local = Zones::built_in().get_or_utc(zone).local(Wall::from_secs(time.timestamp()));
    local.to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// Returns the scheduled time that an execution is for. Older servers send only `due`.
pub(super) fn scheduled_for(execution: &Value, zone: &str) -> String {
    in_zone(execution, if execution["time"].is_null() { "due" } else { "time" }, zone)
}

/// Returns how long a run, a step or an execution has lasted; empty if it has not started.
pub(super) fn elapsed(of: &Value) -> String {
    let Some(start) = time(of, "started_at") else { return String::new() };
    let millis = (time(of, "finished_at").unwrap_or_else(Utc::now) - start).num_milliseconds();
    format_go_duration(match u64::try_from(millis).unwrap_or(0) {
        millis @ ..1_000 => Duration::from_millis(millis),
        millis => Duration::from_secs(millis / 1_000),
    })
}
