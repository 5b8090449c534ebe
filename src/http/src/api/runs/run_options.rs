//! What a client gives to a run by hand: settings, parameters, a time and the id of the request.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::HeaderMap;
use cronclave_base::collections::string_map::StringMap;
use cronclave_core::node::request::RunOptions;
use cronclave_formats::json;
use cronclave_jobs::executors::{Executor, Quoted};
use cronclave_jobs::model::access::Rank;
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::job::{Job, JobSpec};
use cronclave_jobs::model::lineage::Purpose;
use cronclave_jobs::model::run_values::{Datum, Values};
use cronclave_schedule::values;
use cronclave_scheduler::dispatch::missing_work::Work;
use cronclave_scheduler::dispatch::run_times::meant_by;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::verdict::Arrears;
use schemars::JsonSchema;
use serde_json::{Map, Value};

use super::{former_teams, missing_work, run_records};
use crate::ApiCall;
use crate::computing::compute;
use crate::error::ApiError;

/// The header with an id that a repeated request has too.
pub(crate) const IDEMPOTENCY_KEY: &str = "Idempotency-Key";

/// The values for one run of a job.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "it describes the body, of which unknown parts have to be found")]
pub(crate) struct RunBody {
    /// Values of the job's parameters.
    params: Option<BTreeMap<String, Value>>,
    /// The day or the scheduled time that the run is for, in the job's time zone.
    r#for: Option<String>,
    /// Settings of the executor for this run only. They need the role `editor`.
    executor_config: Option<BTreeMap<String, Value>>,
}

/// The body and the headers of a call that runs a job.
#[derive(Clone)]
pub(crate) struct Given {
    options: RunOptions,
    /// The part of the body that was not read. Clients of Dkron may send any body, so this is an
    /// error only for a job with parameters.
    unread: Option<String>,
}

impl Given {
    /// Reads the body and the headers.
    pub(crate) async fn read(
        asked: &ApiCall,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<Self, ApiError> {
        let (mut options, body) = (RunOptions::default(), asked.payload(body).await?);
        if let Some(key) = headers.get(IDEMPOTENCY_KEY) {
            let wrong = |_| ApiError::BadRequest(format!("{IDEMPOTENCY_KEY} must be ASCII text"));
            key.to_str().map_err(wrong)?.trim().clone_into(&mut options.id);
        }
        if matches!(body.trim_ascii(), b"" | b"null") {
            return Ok(Self { options, unread: None });
        }
        let mut fields: Map<String, Value> = match serde_json::from_slice(&body) {
            Ok(fields) => fields,
            Err(error) if names_values(&body) => return Err(ApiError::Payload(error.to_string())),
            Err(error) => return Ok(Self { options, unread: Some(error.to_string()) }),
        };
        let mut take = |field: &str| fields.remove(field).filter(|value| !value.is_null());
        options.settings = take("executor_config").map(settings).transpose()?.flatten();
        options.params = params(take("params"))?;
        if let Some(time) = take("for") {
            let text = "for: expected a day or time such as 2026-12-24";
            options.time = values::text_of(&time).ok_or(ApiError::Payload(text.to_owned()))?;
        }
        let unknown = fields.keys().next().map(|field| {
            format!("unknown field {}: expected params, for or executor_config", Quoted::new(field))
        });
        let unread = unknown.or_else(|| json::repeated_key(&body).map(|fault| fault.text));
        Ok(Self { options, unread })
    }

    /// Returns whether the run is for a chosen day or time.
    pub(crate) fn has_time(&self) -> bool {
        !self.options.time.is_empty()
    }

    /// Returns the options for a run of `job`, with those of the run that `?again` names. The
    /// second value is a warning.
    pub(crate) async fn options(
        self,
        asked: &ApiCall,
        state: &State,
        job: &Job,
    ) -> Result<(RunOptions, Option<String>), ApiError> {
        let Self { mut options, unread } = self;
        if let Some(text) = unread.filter(|_| !job.spec.rules().params.is_empty()) {
            return Err(ApiError::Payload(text));
        }
        let earlier = match asked.params.value("again") {
            Some(id) => Some(run_records::record(asked, &job.spec.name, id).await?),
            None => None,
        };
        let of_earlier = earlier.as_ref().and_then(|execution| execution.course.with.clone());
        // The settings can contain another command, so they require the role that can change jobs.
        if options.settings.as_ref().or(of_earlier.as_ref()).is_some()
            && asked.caller.role.rank_for(&job.spec) < Some(Rank::Editor)
        {
            let text = "running a job with other settings needs the role editor";
            return Err(ApiError::Forbidden(text.to_owned()));
        }
        let replaces = asked.params.flag("replace");
        let given = options.settings.take().map(|it| stored(&job.spec, &it, replaces));
        if let Some(earlier) = earlier.as_ref().filter(|_| given.is_none()) {
            former_teams::check_settings(asked, job, earlier).await?;
        }
        options.settings = given.transpose()?.or(of_earlier);
        if state.level() < Level::STEPS {
            if !options.params.is_empty() || !options.time.is_empty() {
                return Err(needs_upgrade("a run with params or for"));
            }
            let text = "Idempotency-Key has no effect until all servers have version 0.5.0";
            let warning = (!std::mem::take(&mut options.id).is_empty()).then(|| text.to_owned());
            return Ok((options, warning));
        }
        if let Some(earlier) = &earlier {
            keep_values(&mut options, earlier, (state, job), asked);
        }
        let mut options = checked(options, job).await?;
        let mut warning = if options.time.is_empty() { left_undone(state, job) } else { None };
        match &earlier {
            _ if state.knows_request(job, &options.id, asked.begun) => {}
            Some(earlier) if asked.params.flag("failed_nodes") => {
                let terms = missing_work::terms_of(asked);
                let work = missing_work::of_run(asked, (state, job), earlier, &terms).await?;
                warning = work.warning.as_deref().map(missing_work::for_header).or(warning);
                missing_work::continue_run(asked, (state, job), (earlier, work), &mut options);
            }
            _ if !options.time.is_empty() => {
                let is_whole = earlier.is_some() || asked.params.flag("whole");
                let ahead =
                    missing_work::ahead_of_schedule((state, job), &options.time, asked.begun);
                let notes =
                    missing_work::plan_time(asked, (state, job), &mut options, is_whole).await?;
                warning = ahead.into_iter().chain(notes).reduce(|all, it| format!("{all}; {it}"));
            }
            Some(_) | None => {}
        }
        Ok((options, warning))
    }
}

/// Returns the options of a run that does the `work` which an `earlier` one has left.
pub(crate) fn for_rest(
    asked: &ApiCall,
    (state, job): (&State, &Job),
    earlier: &Execution,
    work: Work,
) -> RunOptions {
    let mut options = RunOptions::default();
    options.settings.clone_from(&earlier.course.with);
    keep_values(&mut options, earlier, (state, job), asked);
    missing_work::continue_run(asked, (state, job), (earlier, work), &mut options);
    options
}

/// Returns the warning for a run for the present moment, if earlier times of its job are undone.
fn left_undone(state: &State, job: &Job) -> Option<String> {
    let all = state.problems_of(&job.spec.name).iter().map(|it| it.arrears);
    let arrears = all.reduce(Arrears::and).filter(|it| it.count > 0 && !job.spec.is_child())?;
    Some(format!("this run is for now, and {}: use cronclave rerun, or --for", arrears.text()?))
}

/// Checks the settings and parameters of a run on another thread, so that the leader need not.
pub(crate) async fn checked(mut options: RunOptions, job: &Job) -> Result<RunOptions, ApiError> {
    if options.params.is_empty() && options.settings.is_none() {
        return Ok(options);
    }
    let job = job.clone();
    let checked = compute(move || options.check(&job).map(|()| options)).await;
    checked.expect("a check only reads").map_err(ApiError::BadRequest)
}

/// Returns the error for something that a cluster with older servers cannot do.
pub(crate) fn needs_upgrade(what: &str) -> ApiError {
    ApiError::Conflict(format!("{what} needs version 0.5.0 on all servers: finish the upgrade"))
}

/// Returns the values in the field `params` of a body.
pub(crate) fn params(field: Option<Value>) -> Result<Values, ApiError> {
    match field {
        None | Some(Value::Null) => Ok(Values::new()),
        Some(Value::Object(all)) => {
            Ok(all.iter().map(|(name, value)| (name.clone(), Datum::from(value))).collect())
        }
        Some(Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_)) => {
            let text = "params: expected an object such as {\"mode\": \"full\"}";
            Err(ApiError::Payload(text.to_owned()))
        }
    }
}

/// Returns whether a body that is no JSON object was meant to have parameters or a time.
fn names_values(body: &[u8]) -> bool {
    let text = String::from_utf8_lossy(body);
    ["\"params\"", "\"for\"", "params:", "for:"].iter().any(|field| text.contains(field))
}

/// Adds the parameters and the time of an `earlier` run, as far as `options` has none of its own.
fn keep_values(
    options: &mut RunOptions,
    earlier: &Execution,
    (state, job): (&State, &Job),
    asked: &ApiCall,
) {
    for (name, value) in run_records::params_of(earlier).into_iter().flatten() {
        let is_given = options.params.keys().any(|it| it.trim().eq_ignore_ascii_case(name));
        if !is_given && job.spec.rules().params.get(name).is_ok() {
            options.params.insert(name.clone(), value.clone());
        }
    }
    // A run for the moment of its request is repeated for the present moment. Any other keeps its
    // time, also if the schedule has lost it.
    let time = earlier.time().to_string();
    let is_chosen = earlier.course.request.as_ref().is_some_and(|it| it.time.is_some());
    let is_recorded = earlier.purpose() != Purpose::Manual && state.level() >= Level::MISSING_WORK;
    let is_kept = || {
        (!job.spec.is_child() || state.level() >= Level::RERUNS)
            && (is_chosen
                || is_recorded
                || meant_by(state, job, &time, asked.begun) == Ok(earlier.time()))
    };
    if options.time.is_empty() && is_kept() {
        options.time = time;
        missing_work::keep_time(asked, (state, job), options, earlier.time());
    }
}

/// Returns the settings in the field `executor_config`, if it has any.
fn settings(mut field: Value) -> Result<Option<Arc<StringMap>>, ApiError> {
    values::as_texts(&mut field);
    if let Some(env) = field.get_mut("env").filter(|env| env.is_object()) {
        *env = env.to_string().into();
    }
    let settings: BTreeMap<String, String> = serde_json::from_value(field)
        .map_err(|error| ApiError::Payload(format!("executor_config: {error}")))?;
    Ok((!settings.is_empty()).then(|| Arc::new(settings.into())))
}

/// Returns the settings of one run in the spellings that agents of all versions read. Unless
/// `replaces` is set, lists such as `env` also get the other entries of the job.
fn stored(job: &JobSpec, settings: &StringMap, replaces: bool) -> Result<Arc<StringMap>, ApiError> {
    let executor = Executor::of(&job.executor);
    if let Some(text) = settings.get("env").and_then(|env| executor.env_ambiguity(env)) {
        return Err(ApiError::BadRequest(text));
    }
    let stored = settings.iter().map(|(key, text)| {
        let saved = job.executor_config.get(key).filter(|_| !replaces).unwrap_or_default();
        let text = executor.merged_setting(key, saved, text);
        (key.to_owned(), executor.stored_setting(key, &text).unwrap_or(text))
    });
    let stored: StringMap = stored.collect();
    // A list cannot always be merged with a map.
    let merged = stored.get("env").filter(|env| env.starts_with('{'));
    match merged.and_then(|env| executor.env_ambiguity(env)) {
        Some(text) => Err(ApiError::BadRequest(text)),
        None => Ok(Arc::new(stored)),
    }
}
