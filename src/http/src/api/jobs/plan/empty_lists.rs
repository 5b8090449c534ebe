//! Finds lists in the entries of a file that are empty, but do not mean "none": [`check`].

use cronclave_jobs::model::access::Role;
use cronclave_jobs::model::definitions::Definition;
use cronclave_jobs::model::notifications::Notify;
use cronclave_scheduler::state::State;
use serde_json::Value;

use crate::api::access::selection::{describe, empty_list, misleading};
use crate::error::ApiError;

/// Returns the warnings for `entry`, which was read as `definition`.
///
/// # Errors
/// If an empty list would give a role more jobs than it has.
pub(super) fn check(
    state: &State,
    entry: &Value,
    definition: &Definition,
) -> Result<Vec<String>, ApiError> {
    let only_if = |is_so: bool, text: &str| Vec::from_iter(is_so.then(|| text.to_owned()));
    let text = "misfire_max 0 counts as not set: for no late runs, write misfire: none";
    let no_limit = only_if(entry["misfire_max"] == 0, text);
    if let Definition::Role(name, Some(role)) = definition {
        return of_role(entry, role, state.access().roles.get(name));
    }
    Ok(if let Definition::Notification(name, Some(rule)) = definition {
        let stored = state.outlet(name).map(|queue| rule_lists(&queue.rule));
        let keys = misleading(entry, rule_lists(rule), stored);
        let text = "on is empty, so the rule has the default events: name some, or remove the key";
        let events = only_if(empty_list(entry, "on").is_some(), text);
        keys.into_iter().map(describe).chain(events).collect()
    } else if let Definition::Calendar(_, Some(calendar)) = definition {
        only_if(calendar.days.is_empty(), "it has no days, so its jobs run on all days")
    } else if let Definition::Job(name, Some(_)) = definition {
        // Dkron writes `null` for a job without tags, so only their loss is remarkable.
        let had_tags = state.job(name).is_some_and(|job| !job.spec.tags.is_empty());
        let text = "tags is empty, so the job runs on all nodes from now on";
        [only_if(had_tags && empty_list(entry, "tags").is_some(), text), no_limit].concat()
    } else if let Definition::Misfire(_) = definition {
        no_limit
    } else {
        Vec::new()
    })
}

fn of_role(entry: &Value, role: &Role, stored: Option<&Role>) -> Result<Vec<String>, ApiError> {
    let keys = misleading(entry, role_lists(role), stored.map(role_lists));
    // A file that an earlier version has saved can be applied again.
    let is_as_before = stored.is_some_and(|stored| role_lists(stored) == role_lists(role));
    if let Some(key) = keys.first().filter(|_| !is_as_before) {
        return Err(ApiError::BadRequest(describe(key)));
    }
    let is_widened = !role.is_narrow() && stored.is_some_and(Role::is_narrow);
    let widened = is_widened.then(|| "the role applies to all jobs from now on".to_owned());
    Ok(keys.into_iter().map(describe).chain(widened).collect())
}

fn role_lists(role: &Role) -> [&[String]; 2] {
    [&role.jobs, &role.labels]
}

fn rule_lists(rule: &Notify) -> [&[String]; 2] {
    [&rule.jobs, &rule.labels]
}
