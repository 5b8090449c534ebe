//! Options of a manual run that the server of the client has checked.

use cronclave_scheduler::state::run_command::Rest;
use serde_json::json;

use super::*;
use crate::jobs::json::parse_job;
use crate::node::request::RunOptions;

#[test]
fn leader_checks_parameters_again_only_if_the_job_has_changed() {
    let save = |bench: &mut Bench, pattern: &str| {
        let job = json!({
            "name": "a", "schedule": "@manually", "params": { "id": { "pattern": pattern } },
            "executor": "shell", "executor_config": { "command": "true" },
        });
        let spec = parse_job(job.to_string().as_bytes(), &|_| Ok(())).unwrap();
        let Reply::Written(applied) = bench.write(Write::PutJob(Arc::new(spec))) else { panic!() };
        let Applied::Put { job, .. } = *applied else { panic!("{applied:?}") };
        job
    };
    let (mut bench, mut options) = (Bench::start(), RunOptions::default());
    let job = save(&mut bench, "[a-z]+");
    options.params.insert("id".to_owned(), "abc".into());
    options.check(&job).unwrap();
    options.params.clear();
    let run = Write::RunAs(name("a"), Arc::new(options));
    assert!(matches!(bench.write(run.clone()), Reply::Written(_)));
    save(&mut bench, "[0-9]+");
    assert!(matches!(bench.write(run), Reply::Failed(RequestError::Invalid(_))));
}

#[test]
fn missing_work_has_the_values_of_its_plan_in_place_of_the_present_defaults() {
    let job = json!({
        "name": "a", "schedule": "@manually", "executor": "shell",
        "executor_config": { "command": "true" },
        "params": { "added": "new", "given": "new", "kept": "new" },
    });
    let spec = parse_job(job.to_string().as_bytes(), &|_| Ok(())).unwrap();
    let Reply::Written(applied) = Bench::start().write(Write::PutJob(Arc::new(spec))) else {
        panic!()
    };
    let Applied::Put { job, .. } = *applied else { panic!("{applied:?}") };
    let (mut options, mut rest) = (RunOptions::default(), Rest::default());
    options.params.insert("Given".to_owned(), "own".into());
    options.check(&job).unwrap();
    for name in ["given", "kept", "removed"] {
        rest.request.params.insert(name.to_owned(), "old".into());
    }
    options.rest = Some(Arc::new(rest));
    let params = options.params_for(&job).unwrap();
    let params = Vec::from_iter(params.iter().map(|(name, it)| format!("{name}={}", it.text())));
    assert_eq!(params, ["added=new", "given=own", "kept=old"]);
}
