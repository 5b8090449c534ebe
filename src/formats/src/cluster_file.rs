//! The format in which files hold the jobs and settings of a cluster: [`ClusterFile`].
//!
//! Entries are parsed one by one, so that each can get an error of its own. Their numbers and
//! booleans are converted to text before, so `max: 2` and `max: "2"` are the same.

use std::collections::BTreeMap;

use cronclave_jobs::model::options::table::MisfireView;
use cronclave_schedule::values::text_of;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

/// The keys of a file that have one value.
pub const SINGLE: [&str; 2] = ["timezone", "misfire"];

/// The keys of a file that have a list of entries.
pub const ALL_LISTS: [&str; 8] =
    ["teams", "calendars", "limits", "pauses", "notifications", "roles", "secrets", "jobs"];

/// Those of [`ALL_LISTS`] that version 0.4 knows.
pub const LISTS: [&str; 7] =
    ["calendars", "limits", "pauses", "notifications", "roles", "secrets", "jobs"];

/// Stands for an address or a key of a notification rule that is not shown. When it is saved, the
/// cluster keeps the value that it has.
pub const HIDDEN: &str = "(hidden)";

/// The key under which a job in a file has its earlier name.
pub const RENAMED_FROM: &str = "renamed_from";

/// Jobs and settings of a cluster.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
pub struct ClusterFile {
    /// The default time zone, such as `Europe/Vienna`.
    #[schemars(with = "Option<String>")]
    pub timezone: Option<Value>,
    /// The default handling of late runs.
    #[schemars(with = "Option<MisfireView>")]
    pub misfire: Option<Value>,
    /// Teams.
    #[schemars(with = "Option<Vec<TeamEntry>>")]
    pub teams: Option<Vec<Value>>,
    /// Calendars: days without runs.
    #[schemars(with = "Option<Vec<CalendarEntry>>")]
    pub calendars: Option<Vec<Value>>,
    /// Limits for simultaneous runs.
    #[schemars(with = "Option<Vec<LimitEntry>>")]
    pub limits: Option<Vec<Value>>,
    /// Pauses.
    #[schemars(with = "Option<Vec<PauseEntry>>")]
    pub pauses: Option<Vec<Value>>,
    /// Notification rules.
    #[schemars(with = "Option<Vec<NotificationEntry>>")]
    pub notifications: Option<Vec<Value>>,
    /// Roles.
    #[schemars(with = "Option<Vec<RoleEntry>>")]
    pub roles: Option<Vec<Value>>,
    /// Secrets that have to exist. Their values are never in a file.
    #[schemars(with = "Option<Vec<SecretEntry>>")]
    pub secrets: Option<Vec<Value>>,
    /// Jobs.
    pub jobs: Option<Vec<Value>>,
}

/// A team.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
#[non_exhaustive]
pub struct TeamEntry {
    /// Name of the team.
    pub name: String,
    /// The team owns the jobs and settings whose names begin with one of these.
    pub prefixes: Option<Vec<String>>,
    /// Names of its nodes, in which `*` matches any text.
    pub nodes: Option<Vec<String>>,
    /// The account of its jobs. Without one, they run only on the team's own nodes.
    pub account: Option<String>,
    /// How much it may use.
    pub quotas: Option<QuotasEntry>,
    /// The owner, such as a repository.
    pub managed_by: Option<String>,
}

/// The quotas of a team. Each can be `none`.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
#[non_exhaustive]
pub struct QuotasEntry {
    /// Maximum number of jobs.
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    pub jobs: Option<String>,
    /// Maximum number of simultaneous runs.
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    pub runs: Option<String>,
    /// Maximum number of runs that start in a minute.
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    pub runs_per_minute: Option<String>,
    /// Maximum size of the output that is stored in a day (UTC), such as `500MB`.
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    pub output_per_day: Option<String>,
}

/// A calendar.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
pub struct CalendarEntry {
    /// Name of the calendar.
    pub name: String,
    /// Days without runs, such as `2026-12-25`, `2026-12-24..2027-01-06`, `12-25` or `SAT`.
    #[serde(default)]
    pub days: Vec<String>,
    /// The owner, such as a repository.
    pub managed_by: Option<String>,
}

/// A limit for simultaneous runs.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
pub struct LimitEntry {
    /// Label of the limited jobs, as `key` or `key=value`.
    pub label: String,
    /// Maximum number of simultaneous runs.
    #[schemars(with = "u32")]
    pub max: String,
    /// The owner, such as a repository.
    pub managed_by: Option<String>,
}

/// A pause. It has one of `job`, `label` and `cluster`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
pub struct PauseEntry {
    /// The paused job.
    pub job: Option<String>,
    /// Label of the paused jobs, as `key` or `key=value`.
    pub label: Option<String>,
    /// The team whose jobs are paused.
    pub team: Option<String>,
    /// Whether all jobs are paused.
    #[schemars(with = "Option<bool>")]
    pub cluster: Option<String>,
    /// Reason for the pause.
    #[serde(default)]
    pub reason: String,
    /// Whether jobs can be changed while the whole cluster is paused.
    #[schemars(with = "Option<bool>")]
    pub edits: Option<String>,
    /// End of the pause, such as `2026-12-24T06:00Z`.
    pub until: Option<String>,
    /// The owner, such as a repository.
    pub managed_by: Option<String>,
}

/// A notification rule.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
pub struct NotificationEntry {
    /// Name of the rule.
    pub name: String,
    /// Channel, such as `mail`, `slack` or `webhook`.
    pub channel: String,
    /// Address or key for the channel. It can be in `settings` instead.
    #[serde(default)]
    pub to: String,
    /// Other settings of the channel.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    /// When to notify. The default is `failure`, `recovery`, `missed`, `lost` and `paused`.
    #[serde(default)]
    pub on: Vec<String>,
    /// Only for jobs with one of these names, in which `*` matches any text.
    #[serde(default)]
    pub jobs: Vec<String>,
    /// Only for jobs with one of these labels, as `key` or `key=value`.
    #[serde(default)]
    pub labels: Vec<String>,
    /// Minimum time between two messages; the default is `1m`.
    pub gap: Option<String>,
    /// Failed and lost runs are sent only once this many runs of a job have failed in a row.
    #[schemars(with = "Option<u32>")]
    pub after_failures: Option<String>,
    /// The owner, such as a repository.
    pub managed_by: Option<String>,
}

/// A role.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
pub struct RoleEntry {
    /// Name of the role.
    pub name: String,
    /// Permissions: `viewer`, `operator`, `editor` or `admin`.
    pub rank: String,
    /// Names of jobs, in which `*` matches any text; empty for all jobs.
    #[serde(default)]
    pub jobs: Vec<String>,
    /// Labels of jobs, as `key` or `key=value`; empty for all jobs.
    #[serde(default)]
    pub labels: Vec<String>,
    /// The owner, such as a repository.
    pub managed_by: Option<String>,
}

/// A secret that has to exist.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
pub struct SecretEntry {
    /// Name of the secret.
    pub name: String,
}

/// Returns the name by which plans call an entry under the key `section`; empty if it has none.
pub fn entry_name(section: &str, entry: &Value) -> String {
    let field = |name: &str| {
        let (_, value) =
            entry.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name))?;
        Some(text_of(value)?.trim().to_owned()).filter(|text| !text.is_empty())
    };
    let scope = |kind: &str| field(kind).map(|name| format!("{kind} {name}"));
    match section {
        "limits" => field("label").unwrap_or_default(),
        "teams" => field("name").unwrap_or_default().to_lowercase(),
        "pauses" => ["job", "label", "team"]
            .into_iter()
            .find_map(scope)
            .unwrap_or_else(|| "cluster".to_owned()),
        _ => field("name").unwrap_or_default(),
    }
}
