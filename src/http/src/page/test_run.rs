//! `POST /editor/test-run`: saves the temporary job with which the editor tries a definition.

use axum::body::Body;
use axum::response::Response;
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::options::{Expect, Rules, RunOn};
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::State;
use serde_json::{Map, Value};

use crate::ApiCall;
use crate::api::access::selection;
use crate::api::jobs::single_job;
use crate::error::ApiError;

/// Number of bytes of a job's name that the temporary job keeps.
const STEM_LEN: usize = 240;

/// Saves the temporary job for the definition in the body, as `POST /v1/jobs` would.
pub(super) async fn create(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let mut fields: Map<String, Value> = selection::parse(&asked.payload(body).await?)?;
    // A form can be tried before it has a name and a schedule.
    for (name, usual) in [("name", "job"), ("schedule", "@manually")] {
        if fields.get(name).is_none_or(|value| value.is_null() || value == "") {
            fields.insert(name.to_owned(), usual.into());
        }
    }
    let definition = Value::Object(fields);
    let (mut spec, ..) = single_job::parse(definition.to_string().as_bytes(), None)?;
    if spec.is_workflow() {
        let text = "a job with steps has no test run: save it as @manually, and run it";
        return Err(ApiError::BadRequest(text.to_owned()));
    }
    let until = ApiCall::deadline();
    let view = asked.view(until).await?;
    single_job::keep_confined(&view.state, &mut spec, &definition);
    // The previous time of a child job comes from the schedule of its root job.
    let roots = spec.rules().parents.first().map(|parent| view.state.firsts_of(parent));
    if let Some(root) = roots.and_then(|all| view.state.job(all.first()?)) {
        spec.schedule.clone_from(&root.spec.schedule);
    }
    let name = temporary_name(&view.state, spec.name.as_str())?;
    single_job::put(asked, until, temporary(name, spec), Vec::new()).await
}

/// Returns a new name of the same team. Roles and secrets for the beginning of `name` cover it too.
fn temporary_name(state: &State, name: &str) -> Result<JobName, ApiError> {
    let (stem, random) = (&name[..name.floor_char_boundary(STEM_LEN)], rand::random::<u32>());
    let names = ['-', '_'].map(|sign| format!("{stem}{sign}test-{random:08x}"));
    let own = names.iter().find(|it| state.teams().owner_of(it) == state.teams().owner_of(name));
    own.and_then(|it| JobName::new(it).ok()).ok_or_else(|| {
        ApiError::BadRequest(format!("the test run {} would belong to another team", names[0]))
    })
}

/// Returns a job that runs as `spec` does, but only by hand, once, and on one node. It keeps every
/// option that is not named here.
fn temporary(name: JobName, mut spec: JobSpec) -> JobSpec {
    spec.set_rules(Rules {
        parents: Vec::new(),
        run_on: RunOn::default(),
        depends_on_past: false,
        hook: None,
        expect: Expect::default(),
        managed_by: String::new(),
        shared_with: Vec::new(),
        pause_after_failures: None,
        at_once: None,
        ..spec.rules().clone()
    });
    // Every node has the role `cronclave`.
    let role = spec.tags.get("role").and_then(|it| it.split(':').next()).unwrap_or("cronclave");
    spec.tags.insert("role".to_owned(), format!("{role}:1"));
    JobSpec {
        name,
        displayname: "Temporary job of a test run".to_owned().into(),
        owner_email: String::new().into(),
        // Its schedule only gives the run a previous time.
        disabled: true,
        ephemeral: false,
        retries: 0,
        starts_at: None,
        expires_at: None,
        ..spec
    }
}
