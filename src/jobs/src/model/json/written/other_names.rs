//! Rewrites the fields that people know from other schedulers, such as `user` and `enabled`.
//!
//! They apply beside a short `command`, `image` or `steps`, and with the executors that have none
//! of these. Elsewhere they are unknown fields, in which clients of Dkron may keep their own data.

use chrono_tz::Tz;
use serde_json::Value;

use super::keys::{OTHER_KEYS, ShortKey};
use super::{Object, executor_of, given, put, put_setting};
use crate::executors::Executor;
use crate::model::json_fields::{SpecError, written_flag};
use crate::model::options::steps::{APPROVAL, JOB, WAIT};
use crate::values::text_of;

/// Expands the fields that only a job has.
pub(super) fn of_job(job: &mut Object) -> Result<(), SpecError> {
    for (name, meaning) in OTHER_KEYS {
        expand_key(job, name, meaning)?;
    }
    if given(job, "args").is_some() {
        let text = "the command would run without its args: write them in command";
        return Err(SpecError::Invalid(text.to_owned()));
    }
    Ok(())
}

/// As [`of_job`], for a job that may be in Dkron's format: a field whose value does not fit stays.
pub(super) fn of_long_job(job: &mut Object) {
    for (name, meaning) in OTHER_KEYS {
        let Some(value) = job.get(name).cloned() else { continue };
        let fits = match name {
            "tz" => value.as_str().is_some_and(|it| it.trim().parse::<Tz>().is_ok()),
            "retry" => value.is_u64(),
            _ => true,
        };
        if fits && expand_key(job, name, meaning).is_err() {
            job.insert(name.to_owned(), value);
        }
    }
}

/// Expands a switch or an alias.
fn expand_key(job: &mut Object, name: &str, meaning: ShortKey) -> Result<(), SpecError> {
    match meaning {
        ShortKey::Switch(disables) => {
            let Some(value) = job.remove(name).filter(|it| !it.is_null()) else { return Ok(()) };
            // One field that stops the job is enough, whatever the others say.
            if written_flag(name, &value)? == disables {
                job.insert("disabled".to_owned(), true.into());
            }
            Ok(())
        }
        ShortKey::Alias("retries") => retry(job),
        ShortKey::Alias(own) => {
            let value = job.remove(name);
            put(job, own, value, name)
        }
        ShortKey::Setting | ShortKey::Nodes | ShortKey::Account | ShortKey::Extension => Ok(()),
    }
}

/// Expands `retry` if it is a single value. A policy has other fields in each scheduler.
pub(super) fn retry(fields: &mut Object) -> Result<(), SpecError> {
    if fields.get("retry").and_then(text_of).is_none() {
        return Ok(());
    }
    let count = fields.remove("retry");
    put(fields, "retries", count, "retry")
}

/// Takes the account of a job, a step or the defaults of steps.
pub(super) fn take_user(fields: &mut Object) -> Result<Option<Value>, SpecError> {
    let su = fields.remove("su");
    put(fields, "user", su, "su")?;
    Ok(fields.remove("user").filter(|it| !it.is_null()))
}

/// Moves the account of a job or a step into its settings. A step without one gets the `usual` one.
pub(super) fn user(
    fields: &mut Object,
    defaults: &Object,
    usual: Option<&Value>,
) -> Result<(), SpecError> {
    let name = executor_of(fields, defaults).to_owned();
    let executor = Executor::of(&name);
    let key = ["su", "user"].into_iter().find(|key| executor.has_field(key));
    let starts_nothing = matches!(executor, Executor::Http | Executor::Message(_))
        || [APPROVAL, JOB, WAIT].contains(&name.as_str());
    let setting = key.and_then(|key| fields.get(super::CONFIG)?.get(key));
    let usual =
        if starts_nothing || setting.is_some_and(|it| !it.is_null()) { None } else { usual };
    match (take_user(fields)?.or_else(|| usual.cloned()), key) {
        (None, _) => Ok(()),
        (Some(user), Some(key)) => put_setting(fields, key, user).map(drop),
        (Some(_), None) => Err(SpecError::Invalid(format!(
            "user is no setting of {name}: only shell, exec and docker can change the account"
        ))),
    }
}
