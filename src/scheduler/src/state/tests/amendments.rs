//! Tests of the results that outdate the plan for one time.

use super::rules::child;
use super::*;
use crate::model::options::RunOn;
use crate::model::run_details::RunRequest;
use crate::state::claim::Asked;
use crate::state::level::Level;
use crate::state::run_command::Rest;

/// Claims the missing work of `a` for a time, by a plan from after the entry `read_at`.
fn claim_rest(bench: &mut Bench, time: i64, read_at: Option<LogIndex>) -> Result<Rows, Reject> {
    claim_rest_of(bench, "a", time, read_at)
}

fn claim_rest_of(
    bench: &mut Bench,
    job: &str,
    time: i64,
    read_at: Option<LogIndex>,
) -> Result<Rows, Reject> {
    let mut request = RunRequest::default();
    request.time = Some(secs(time));
    let rest = Rest { request: request.clone(), round: None, read_at };
    let targets = vec![target("n1")];
    let mut asked = Asked::new(targets, false, None, Arc::new(request), String::new(), false);
    asked.rest = Some(Arc::new(rest));
    bench.claim(job, Trigger::Manual, Plan::Asked(Box::new(asked)))
}

#[test]
fn plan_for_one_time_is_outdated_only_by_a_result_for_that_time() {
    for (before, after) in [(11, 11), (11, 12), (12, 12)] {
        let bench = &mut Bench::default();
        bench.run(Command::Raise { level: Level(before), by: String::new() });
        bench.at(100).put(spec("a"));
        let read_at = bench.state.applied();
        let run = claim_rest(bench, 10, read_at).unwrap().first;
        bench.finish(run, Outcome::Succeeded);
        bench.run(Command::Raise { level: Level(after), by: String::new() });
        let now = bench.state.applied();
        let run = claim_rest(bench, 20, now).unwrap().first;
        bench.finish(run, Outcome::Succeeded);
        let bytes = crate::codec::encode(&bench.state);
        bench.state = crate::codec::decode("snapshot", &bytes).unwrap();
        assert_eq!(claim_rest(bench, 10, read_at).err(), Some(Reject::Changed));
        assert_eq!(claim_rest(bench, 20, now).err(), Some(Reject::Changed));
        assert_eq!(claim_rest(bench, 30, now).is_ok(), after == 12);
        assert_eq!(claim_rest(bench, 40, read_at).is_ok(), before == 12);
    }
}

#[test]
fn plan_for_one_time_is_outdated_only_by_a_child_at_that_time() {
    for (level, has_ended) in [(11, true), (12, false), (12, true)] {
        let bench = &mut Bench::default();
        bench.run(Command::Raise { level: Level(level), by: String::new() });
        bench.at(100).put(spec("a"));
        bench.put(child("b", &["a"], RunOn::Success));
        let read_at = bench.state.applied();
        let run = claim_rest_of(bench, "b", 10, read_at).unwrap().first;
        if has_ended {
            bench.finish(run, Outcome::Succeeded);
        }
        assert_eq!(claim_rest(bench, 10, read_at).err(), (level == 12).then_some(Reject::Changed));
        claim_rest(bench, 20, read_at).unwrap();
    }
}
