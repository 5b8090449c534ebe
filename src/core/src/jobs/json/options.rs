//! Reads the job options beyond those of Dkron into [`Rules`].

use std::time::Duration;

use serde_json::Value;

use super::{Fields, SpecError, expected, texts};
use crate::executors::Named;
use crate::id::JobName;
use crate::jobs::options::{
    CatchUp, Expect, Keeps, MANAGER_LEN_MAX, Misfire, NAMES_MAX, Retry, RetryOn, Rules, RunOn,
};

/// The shortest pause before a retry that a job can set.
const BACKOFF_MIN: Duration = Duration::from_millis(1);

pub(super) fn read_rules(fields: &mut Fields, job: &JobName) -> Result<Rules, SpecError> {
    // The cluster computes the children of a job, so what a client sends here is ignored.
    drop(fields.take("dependent_jobs"));
    Ok(Rules {
        parents: parents(fields, job)?,
        run_on: fields.word("run_on", &RunOn::ALL, RunOn::as_str)?,
        retry: retry(fields)?,
        misfire: misfire(fields)?,
        calendars: names(fields, "calendars", "calendar")?,
        expect: Expect {
            start_within: fields.duration("expect_start_within")?,
            end_within: fields.duration("expect_end_by")?,
            max_runtime: fields.duration("max_runtime")?,
        },
        keeps: fields.word("output", &Keeps::ALL, Keeps::as_str)?,
        processors: processors(fields)?,
        node_wait: fields.duration("node_wait")?,
        managed_by: manager(fields)?,
    })
}

fn manager(fields: &mut Fields) -> Result<String, SpecError> {
    let name = fields.text("managed_by")?;
    let invalid = |why: String| Err(SpecError::Invalid(format!("managed_by {name:?} {why}")));
    if name.chars().count() > MANAGER_LEN_MAX {
        return invalid(format!("is longer than {MANAGER_LEN_MAX} characters"));
    }
    if name.chars().any(char::is_control) {
        return invalid("has a control character, such as a line break".to_owned());
    }
    Ok(name)
}

/// Reads the output processors: an object with the settings of each processor.
fn processors(fields: &mut Fields) -> Result<Vec<Named>, SpecError> {
    let object = match fields.take("processors") {
        None => return Ok(Vec::new()),
        Some(Value::Object(object)) => object,
        Some(other) => return Err(expected("processors", "an object", &other)),
    };
    let read = |(name, config): (String, Value)| {
        let place = format!("processors.{name}");
        Ok(Named { config: texts(&place, config)?, name })
    };
    object.into_iter().map(read).collect()
}

/// Reads the parent jobs. Dkron has only one, in `parent_job`.
fn parents(fields: &mut Fields, job: &JobName) -> Result<Vec<JobName>, SpecError> {
    let invalid = |text: String| SpecError::Invalid(text);
    let mut parents = Vec::new();
    for text in names(fields, "parents", "parent_job")? {
        if text == job.as_str() {
            return Err(invalid("the job can not have itself as parent".to_owned()));
        }
        let name =
            JobName::new(&text).map_err(|error| invalid(format!("parent {text:?}: {error}")));
        parents.push(name?);
    }
    Ok(parents)
}

/// Reads names from a list and from the field for a single name, without duplicates.
fn names(fields: &mut Fields, list: &str, one: &str) -> Result<Vec<String>, SpecError> {
    let mut names = fields.list(one)?;
    for name in fields.list(list)? {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    if names.len() > NAMES_MAX {
        let text = format!("{list} has {} names, but at most {NAMES_MAX} are allowed", names.len());
        return Err(SpecError::Invalid(text));
    }
    Ok(names)
}

fn retry(fields: &mut Fields) -> Result<Retry, SpecError> {
    Ok(Retry {
        backoff: fields.duration("retry_backoff")?.map(|pause| pause.max(BACKOFF_MIN)),
        max_interval: fields.duration("retry_max_interval")?.map(|pause| pause.max(BACKOFF_MIN)),
        has_jitter: fields.flag("retry_jitter")?,
        on: fields.word("retry_on", &RetryOn::ALL, RetryOn::as_str)?,
        never_lost: !fields.flag_or("retry_lost", true)?,
    })
}

/// Reads the options for late scheduled times, of a job or of the cluster.
pub(super) fn misfire(fields: &mut Fields) -> Result<Misfire, SpecError> {
    let is_said = !fields.peek_is_empty("misfire");
    let policy = fields.word("misfire", &CatchUp::ALL, CatchUp::as_str)?;
    Ok(Misfire {
        policy: is_said.then_some(policy),
        grace: fields.duration("misfire_grace")?,
        max: match fields.count("misfire_max")? {
            0 => None,
            max => Some(max),
        },
    })
}
