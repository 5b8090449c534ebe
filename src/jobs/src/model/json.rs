//! Reads jobs from the JSON that clients send, in Dkron's format, into [`JobSpec`].
//!
//! It is as lenient as Dkron: any field can be `null`, the case of keys does not matter, and
//! unknown fields are ignored. So are fields that the cluster maintains itself (`id`, `next`,
//! counters, `status`), and everything after the first JSON value. But an unknown executor or
//! processor is an error that names it: a job must not silently do less than it says.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Value, json};

use crate::executors::Quoted;
use crate::executors::plugins::Plugins;
use crate::id::JobName;
use crate::model::job::{Concurrency, JobSpec};
pub use crate::model::json_fields::SpecError;
use crate::model::json_fields::{Fields, expected};
use crate::model::options::steps::STEPS;
use crate::model::options::{Misfire, Rules};
use crate::model::{field_advice, valid};
use crate::time::Wall;
use crate::values;

mod lists;
mod spelling;
mod written;

use spelling::{Context, time_of_dkron};
pub use spelling::{normalize, time_warnings};
#[doc(hidden)]
pub use written::{ShortKey, WrittenJob};

/// All fields of a job, including those that the cluster maintains.
pub const FIELDS: [&str; OTHER_FIELDS.len() + Rules::NAMES.len() + Misfire::NAMES.len()] = {
    let mut all = [""; _];
    let (other, options) = all.split_at_mut(OTHER_FIELDS.len());
    let (rules, misfire) = options.split_at_mut(Rules::NAMES.len());
    other.copy_from_slice(OTHER_FIELDS);
    rules.copy_from_slice(Rules::NAMES);
    misfire.copy_from_slice(Misfire::NAMES);
    all
};

/// The fields that are not the name of an [option](crate::model::options::JobOption): those of
/// Dkron, those that the cluster maintains, and aliases.
const OTHER_FIELDS: &[&str] = &[
    "id",
    "name",
    "displayname",
    "timezone",
    "schedule",
    "owner",
    "owner_email",
    "success_count",
    "error_count",
    "last_success",
    "last_error",
    "disabled",
    "tags",
    "metadata",
    "retries",
    "dependent_jobs",
    "parent_job",
    "processors",
    "concurrency",
    "executor",
    "executor_config",
    "status",
    "next",
    "ephemeral",
    "starts_at",
    "expires_at",
    "calendar",
    "late",
    "waiting",
    "missed",
    "skipped",
    "paused",
];

/// Reads a job, and checks everything but its schedule. Then it calls `check`, for example
/// [`valid::check_schedule`], whose error becomes [`SpecError::Invalid`].
///
/// # Errors
/// If `bytes` is not a JSON object, or the job in it is not valid.
pub fn parse_job(
    bytes: &[u8],
    check: &dyn Fn(&JobSpec) -> Result<(), String>,
) -> Result<JobSpec, SpecError> {
    parse_job_and_rest(bytes, check).map(|(spec, _)| spec)
}

/// As [`parse_job`], and also returns the names of unknown fields, which may be misspelt.
///
/// # Errors
/// As [`parse_job`].
pub fn parse_job_and_rest(
    bytes: &[u8],
    check: &dyn Fn(&JobSpec) -> Result<(), String>,
) -> Result<(JobSpec, Vec<String>), SpecError> {
    parse_job_with_plugins(bytes, &Plugins::NONE, check)
}

/// As [`parse_job_and_rest`], for a job that may use these plugins.
///
/// # Errors
/// As [`parse_job`].
pub fn parse_job_with_plugins(
    bytes: &[u8],
    plugins: &Plugins,
    check: &dyn Fn(&JobSpec) -> Result<(), String>,
) -> Result<(JobSpec, Vec<String>), SpecError> {
    parse_written_job(bytes, plugins, check).map(|(spec, written)| (spec, written.unknown))
}

/// As [`parse_job_with_plugins`], and returns the job also as it is written, for warnings.
///
/// # Errors
/// As [`parse_job`].
#[doc(hidden)]
pub fn parse_written_job(
    bytes: &[u8],
    plugins: &Plugins,
    check: &dyn Fn(&JobSpec) -> Result<(), String>,
) -> Result<(JobSpec, WrittenJob), SpecError> {
    let body = serde_json::Deserializer::from_slice(bytes).into_iter::<Body>().next();
    let (mut written, fields) = match body {
        None => return Err(SpecError::Payload("the body is empty".to_owned())),
        Some(Err(error)) => return Err(SpecError::Payload(error.to_string())),
        Some(Ok(Body::Object(fields))) => converted(fields)?,
        Some(Ok(Body::Other(other))) => return Err(expected("the body", "an object", &other)),
    };
    let mut fields = Fields::new(fields);
    let spec = read(&mut fields)?;
    let rest = ignored(fields);
    // A missing field may be there under a misspelt name, so the error lists unknown fields.
    let invalid = |text: String| {
        let advised = rest.iter().map(|name| match field_advice::for_name(name) {
            Some(advice) => format!("{name} ({advice})"),
            None => name.clone(),
        });
        SpecError::Invalid(match Vec::from_iter(advised).as_slice() {
            [] => text,
            all => format!("{text}; unknown fields: {}", all.join(", ")),
        })
    };
    valid::check_with_plugins(&spec, plugins).map_err(invalid)?;
    check(&spec).map_err(invalid)?;
    written.unknown = rest;
    Ok((spec, written))
}

/// Returns the names of the unknown fields, and of those that only the cluster sets if somebody
/// has written them by hand.
fn ignored(Fields(fields): Fields) -> Vec<String> {
    let is_answer = fields.iter().any(|(name, _)| name == written::OF_ANSWERS || name == "id");
    let is_ignored = |(name, value): &(String, Value)| match name.as_str() {
        "paused" | "dependent_jobs" | "next" | "status" => {
            !is_answer && ![json!(null), json!(false), json!(""), json!([])].contains(value)
        }
        name => !FIELDS.contains(&name) && ShortKey::of(name) != Some(ShortKey::Extension),
    };
    fields.into_iter().filter(is_ignored).map(|(name, _)| name).collect()
}

/// Reads the cluster's default for late scheduled times: the fields `misfire`, `misfire_grace` and
/// `misfire_max`.
///
/// # Errors
/// If `bytes` is not a JSON object, or a field in it is not valid.
pub fn parse_misfire(bytes: &[u8]) -> Result<Misfire, SpecError> {
    match serde_json::from_slice::<Body>(bytes) {
        Ok(Body::Object(fields)) => Misfire::read(&mut Fields::new(fields)),
        Ok(Body::Other(other)) => Err(expected("the body", "an object", &other)),
        Err(error) => Err(SpecError::Payload(error.to_string())),
    }
}

/// Returns a job as it is written, and its fields in Dkron's format.
fn converted(
    fields: Vec<(String, Value)>,
) -> Result<(WrittenJob, Vec<(String, Value)>), SpecError> {
    if !fields.iter().any(|(name, value)| written::concerns(name, value)) {
        return Ok((WrittenJob::default(), fields));
    }
    WrittenJob::convert(fields).map(|(written, fields)| (written, fields.into_iter().collect()))
}

fn read(fields: &mut Fields) -> Result<JobSpec, SpecError> {
    let name = JobName::new(&fields.text("name")?);
    let name = name.map_err(|error| SpecError::Invalid(error.to_string()))?;
    let rules = Rules::read(fields)?;
    if rules.parents.contains(&name) {
        return Err(SpecError::Invalid("the job can not have itself as parent".to_owned()));
    }
    let rules = Rules { processors: fields.processors("processors")?, ..rules };
    let mut spec = JobSpec {
        name,
        displayname: fields.text("displayname")?.into(),
        schedule: fields.text("schedule")?,
        timezone: fields.text("timezone")?.into(),
        owner: fields.text("owner")?.into(),
        owner_email: fields.text("owner_email")?.into(),
        disabled: fields.flag("disabled")?,
        tags: fields.texts("tags")?,
        metadata: fields.texts("metadata")?,
        retries: fields.count("retries")?,
        concurrency: fields.concurrency("concurrency")?,
        executor: fields.text("executor")?,
        executor_config: fields.settings("executor_config")?,
        ephemeral: fields.flag("ephemeral")?,
        starts_at: fields.time("starts_at")?,
        expires_at: fields.time("expires_at")?,
        rules: None,
    };
    if spec.executor.is_empty() && !rules.steps.is_empty() {
        STEPS.clone_into(&mut spec.executor);
    }
    spec.set_rules(rules);
    Ok(spec)
}

/// A JSON value. The fields of an object are in their original order.
enum Body {
    Object(Vec<(String, Value)>),
    Other(Value),
}

impl<'de> Deserialize<'de> for Body {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BodyVisitor)
    }
}

struct BodyVisitor;

impl<'de> Visitor<'de> for BodyVisitor {
    type Value = Body;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any valid JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Body, A::Error> {
        let mut fields = Vec::new();
        while let Some(field) = map.next_entry()? {
            fields.push(field);
        }
        Ok(Body::Object(fields))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Body, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = seq.next_element()? {
            items.push(item);
        }
        Ok(Body::Other(Value::Array(items)))
    }

    fn visit_str<E>(self, text: &str) -> Result<Body, E> {
        Ok(Body::Other(Value::from(text)))
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Body, E> {
        Ok(Body::Other(Value::from(flag)))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Body, E> {
        Ok(Body::Other(Value::from(number)))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Body, E> {
        Ok(Body::Other(Value::from(number)))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Body, E> {
        Ok(Body::Other(Value::from(number)))
    }

    fn visit_unit<E>(self) -> Result<Body, E> {
        Ok(Body::Other(Value::Null))
    }
}

impl Fields {
    /// Returns the fields with their values in the spellings that the other methods read.
    fn new(fields: Vec<(String, Value)>) -> Self {
        let Self(mut fields) = Self::in_lower_case(fields);
        let context =
            Context::new("", |name| Some(&fields.iter().rfind(|(key, _)| key == name)?.1));
        for (key, value) in &mut fields {
            context.rewrite(key, value);
        }
        Self(fields)
    }

    fn concurrency(&mut self, field: &str) -> Result<Concurrency, SpecError> {
        match self.text(field)?.to_ascii_lowercase().as_str() {
            "" | "allow" => Ok(Concurrency::Allow),
            "forbid" => Ok(Concurrency::Forbid),
            "queue" => Ok(Concurrency::Queue),
            "replace" => Ok(Concurrency::Replace),
            _ => Err(SpecError::Invalid(
                "invalid concurrency policy value, use \"allow\" or \"forbid\", \"queue\" or \
                 \"replace\""
                    .to_owned(),
            )),
        }
    }

    fn time(&mut self, field: &str) -> Result<Option<Wall>, SpecError> {
        let text = match self.take(field) {
            None => return Ok(None),
            Some(Value::String(text)) => text,
            Some(other) => return Err(expected(field, "a time", &other)),
        };
        let time = time_of_dkron(&text).map_or_else(|| values::time(&text, None), Ok);
        time.map(Some).map_err(|error| {
            SpecError::Payload(format!(
                "{field} {} is not a valid time: {error}, or a local time if the job has a \
                 timezone",
                Quoted::new(&text)
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<JobSpec, String> {
        parse_job(text.as_bytes(), &|_| Ok(())).map_err(|error| error.to_string())
    }

    fn with(field: &str) -> Result<JobSpec, String> {
        parse(&format!(
            r#"{{"name":"a","executor":"shell","executor_config":{{"command":"date"}},{field}}}"#
        ))
    }

    #[test]
    fn a_job_is_read_as_leniently_as_dkron_reads_it() {
        let spec = parse(
            r#"{"Name":"nightly","SCHEDULE":"@every 1m","executor":"shell","tags":null,
                "executor_config":{"command":"date","cwd":null},"metadata":{"team":"a"},
                "id":"other","next":"0001-01-01T00:00:00Z","success_count":9,"colour":"red",
                "retries":2,"concurrency":"","processors":{},"dependent_jobs":null} trailing"#,
        )
        .unwrap();
        assert_eq!(spec.name.as_str(), "nightly");
        assert_eq!(spec.schedule, "@every 1m");
        assert_eq!(spec.retries, 2);
        assert_eq!(spec.concurrency, Concurrency::Allow);
        assert_eq!(&spec.executor_config["cwd"], "");
        assert_eq!(&spec.metadata["team"], "a");
        assert!(spec.tags.is_empty());
    }

    #[test]
    fn fields_that_no_job_has_are_named() {
        let text = br#"{"name":"a","shedule":"@daily","ID":"b","next":null,"executor":"shell",
                        "executor_config":{"command":"date"},"processors":{},"Colour":1}"#;
        let (_, rest) = parse_job_and_rest(text, &|_| Ok(())).unwrap();
        assert_eq!(rest, ["colour", "shedule"]);
        let error = parse_job_and_rest(text, &|_| Err("empty spec string".to_owned())).unwrap_err();
        let right = "Job validation failed: empty spec string; unknown fields: colour, shedule.";
        assert_eq!(error.to_string(), right);
    }

    #[test]
    fn a_key_in_the_right_case_counts_before_one_in_another() {
        assert_eq!(*with(r#""OWNER":"b","owner":"c","Owner":"d""#).unwrap().owner, "c");
        assert_eq!(*with(r#""owner":"b","OWNER":"c","owner":"d""#).unwrap().owner, "d");
        assert_eq!(*with(r#""Owner":"b","OWNER":"c","OWNER":"d""#).unwrap().owner, "d");
    }

    #[test]
    fn errors_are_worded_as_dkron_words_them() {
        let error = |text| parse(text).unwrap_err();
        assert_eq!(error("{}"), "Job validation failed: name cannot be empty.");
        assert_eq!(
            error(r#"{"name":"Big"}"#),
            "Job validation failed: name contains illegal character 'B'."
        );
        assert_eq!(
            with(r#""concurrency":"never""#).unwrap_err(),
            "Job validation failed: invalid concurrency policy value, use \"allow\" or \
             \"forbid\", \"queue\" or \"replace\"."
        );
        assert_eq!(
            with(r#""parent_job":"a""#).unwrap_err(),
            "Job validation failed: the job can not have itself as parent."
        );
        assert!(error("").starts_with("Unable to parse payload: "));
        assert!(error("{\"name\":").starts_with("Unable to parse payload: "));
        assert_eq!(
            error("[]"),
            "Unable to parse payload: the body must be an object, not an array"
        );
    }

    #[test]
    fn a_wrong_type_is_named_with_its_field() {
        assert_eq!(
            with(r#""retries":-1"#).unwrap_err(),
            "Unable to parse payload: retries must be a whole number from 0 to 4294967295, not -1"
        );
        assert_eq!(
            with(r#""tags":{"role":1.10}"#).unwrap_err(),
            "Unable to parse payload: tags.role must be a string, not 1.1: put it in quotes"
        );
        assert_eq!(
            with(r#""disabled":"maybe""#).unwrap_err(),
            "Unable to parse payload: disabled must be true or false (also yes, no, on, off), not \
             a string"
        );
    }

    #[test]
    fn a_pod_may_stand_there_as_it_is() {
        let pod = r#"{"containers":[{"name":"a"}]}"#;
        let with = |pod: &str| {
            let config = format!(r#""executor":"kubernetes","executor_config":{{"pod":{pod}}}"#);
            parse_job(format!(r#"{{"name":"a","schedule":"@daily",{config}}}"#).as_bytes(), &|_| {
                Ok(())
            })
        };
        let written = with(pod).unwrap();
        assert_eq!(&written.executor_config["pod"], pod);
        assert_eq!(written, with(&Value::String(pod.to_owned()).to_string()).unwrap());
        assert!(with("[1]").unwrap_err().to_string().contains("executor_config.pod"));
    }

    #[test]
    fn what_has_no_function_yet_is_refused_by_name() {
        for (field, name) in [
            (r#""processors":{"fax":{}}"#, "processor \"fax\""),
            (r#""executor":"cobol""#, "executor \"cobol\""),
            (r#""executor_config":{}"#, "command"),
            (r#""executor_config":{"comand":"a"}"#, "unknown key \"comand\""),
        ] {
            let error = with(field).unwrap_err();
            assert!(error.contains(name), "{error}");
        }
    }

    #[test]
    fn starts_and_expiries_are_rfc_3339_or_minutes_in_utc() {
        let spec =
            with(r#""starts_at":"1970-01-01T01:00:01+01:00","expires_at":"1970-01-01T00:01""#);
        let spec = spec.unwrap();
        assert_eq!(spec.starts_at, Some(Wall::from_secs(1)));
        assert_eq!(spec.expires_at, Some(Wall::from_secs(60)));
        assert!(with(r#""starts_at":"tomorrow""#).unwrap_err().contains("tomorrow"));
    }

    #[test]
    fn the_callers_check_comes_last_and_is_quoted() {
        let text = br#"{"name":"a","executor":"shell","executor_config":{"command":"date"}}"#;
        let error = parse_job(text, &|_| Err("can't parse job schedule: x".to_owned()));
        assert_eq!(
            error.unwrap_err().to_string(),
            "Job validation failed: can't parse job schedule: x."
        );
    }
}
