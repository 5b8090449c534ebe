//! Files that users give to commands, for the fuzz targets `imports` and `job_yaml`.

use std::collections::BTreeSet;

use cronclave_base::codec::text_encoding;
use cronclave_formats::job_definition::{bare, yaml};
use cronclave_formats::yaml::parse as parse_yaml;
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::json::{SpecError, parse_job};
use cronclave_jobs::model::valid::check_schedule;
use cronclave_scheduler::view::JobView;
use serde_json::{Value, json};

use super::import::read_with_each_importer;

/// Reads `bytes` as each kind of file that can be imported. A server has to accept every job that
/// comes of it, and no job may replace another.
pub fn fuzz_imports(bytes: &[u8]) {
    for jobs in read_with_each_importer(bytes).into_iter().flatten() {
        let mut names = BTreeSet::new();
        for job in jobs {
            let spec = accept(&job).unwrap_or_else(|error| panic!("{job}: {error}"));
            assert!(names.insert(spec.name.clone()), "two jobs have the name {}", spec.name);
            check_round_trip(&spec);
        }
    }
}

/// Reads `bytes` as the YAML of a job or of a list of jobs. A valid job has to stay the same when
/// it is written as YAML and read again, as `job edit` does.
pub fn fuzz_job_yaml(bytes: &[u8]) {
    let bytes = text_encoding::plain(bytes);
    let Ok(Ok(value)) = std::str::from_utf8(&bytes).map(parse_yaml) else { return };
    let jobs = value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice);
    for spec in jobs.iter().flat_map(accept) {
        check_round_trip(&spec);
    }
}

/// Reads a job as a server does.
fn accept(job: &Value) -> Result<JobSpec, SpecError> {
    parse_job(job.to_string().as_bytes(), &check_schedule)
}

fn check_round_trip(spec: &JobSpec) {
    let definition = |spec: &JobSpec| bare(json!(JobView::of_spec(spec)));
    let text = yaml(&definition(spec));
    let Ok(value) = parse_yaml(&text) else { panic!("the YAML of a job is not valid:\n{text}") };
    let again = accept(&value).unwrap_or_else(|error| panic!("{error}:\n{text}"));
    assert_eq!(definition(&again), definition(spec), "the job has changed:\n{text}");
}
