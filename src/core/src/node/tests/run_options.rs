//! Options of a manual run that the server of the client has checked.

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
