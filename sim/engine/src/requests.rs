//! Requests that a plan spells out in a step `ask`, so that it does not depend on random clients.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::string_map::StringMap;
use cronclave_core::id::JobName;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::json::parse_job;
use cronclave_core::jobs::notifications::{Notify, Occasion};
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::valid;
use cronclave_core::node::request::Write;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::{State, saved_rules};
use serde_json::{Map, Value, json};

/// Returns the write that `text` describes, as the request number `op` to a cluster in `state`.
pub(crate) fn write(text: &str, op: u64, state: &State) -> Result<Write, String> {
    let mut words = text.splitn(3, ' ');
    let [verb, name, rest] = ["", "", "{}"].map(|default| words.next().unwrap_or(default));
    let fields = serde_json::from_str::<Map<String, Value>>(rest);
    let mut fields = Value::from(fields.map_err(|error| format!("{rest}: {error}"))?);
    let named = || JobName::new(name).map_err(|error| error.to_string());
    let rule = |rule: Option<_>| rule.map(Write::Rule).ok_or(format!("{text}: not a valid {verb}"));
    let reason = "by the plan".to_owned();
    Ok(match verb {
        "save" => {
            fields["displayname"] = json!(format!("op-{op}"));
            Write::PutJob(Arc::new(job(name, fields)?))
        }
        "run" => Write::RunJob(named()?),
        "forget" => Write::ForgetRuns(named()?),
        "cancel" => {
            let oldest = state.job(&named()?).and_then(|job| state.open_of(job).next());
            Write::Cancel { execution: oldest.map(|it| it.id).unwrap_or_default(), reason }
        }
        "pause" => Write::Rule(ClusterRule::Pause {
            scope: Scope::Job(named()?),
            reason,
            allows_edits: true,
        }),
        "resume" => Write::Rule(ClusterRule::Resume { scope: Scope::Job(named()?) }),
        "zone" => Write::SetTimezone(name.to_owned()),
        "misfire" => rule(saved_rules::misfire(&json!({ "misfire": name })))?,
        "calendar" => {
            rule(saved_rules::calendar(&json!({ "name": name, "days": fields["days"] })))?
        }
        "notify" => Write::Rule(notify(name)),
        "no-notify" => Write::Rule(ClusterRule::Notify { name: name.to_owned(), rule: None }),
        _ => {
            return Err(format!(
                "{verb:?}: save, run, forget, cancel, pause, resume, zone, misfire, \
                 calendar, notify or no-notify"
            ));
        }
    })
}

/// Returns a job with these fields of the API. By default it runs only by hand. The further field
/// `sleep` is the duration of its processes in seconds.
pub(crate) fn job(name: &str, mut fields: Value) -> Result<JobSpec, String> {
    let own = fields.as_object_mut().ok_or("a job is an object")?;
    let command = format!("sleep {}", own.remove("sleep").unwrap_or(json!(0.1)));
    own.insert("name".to_owned(), json!(name));
    own.entry("schedule").or_insert(json!("@manually"));
    if !own.contains_key("steps") {
        own.entry("executor").or_insert(json!("shell"));
        own.entry("executor_config").or_insert(json!({ "command": command }));
    }
    parse_job(fields.to_string().as_bytes(), &valid::check_schedule).map_err(|it| it.to_string())
}

/// Returns the duration of the command of such a job.
pub(crate) fn sleep_of(command: &str) -> Option<Duration> {
    Duration::try_from_secs_f64(command.strip_prefix("sleep ")?.parse().ok()?).ok()
}

/// Returns a notification rule for all events of all jobs.
pub(crate) fn notify(name: &str) -> ClusterRule {
    let (on, channel, gap) = (Occasion::ALL.to_vec(), "webhook".to_owned(), Duration::from_secs(1));
    let rule = Notify {
        on,
        jobs: vec![],
        labels: vec![],
        channel,
        settings: StringMap::default(),
        gap,
        after_failures: None,
    };
    ClusterRule::Notify { name: name.to_owned(), rule: Some(Arc::new(rule)) }
}
