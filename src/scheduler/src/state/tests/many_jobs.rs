//! Tests of what lets a cluster have millions of jobs, with the limits of production.

use cronclave_schedule::fuzzing::zone_rules::fixed_offset;

use super::*;
use crate::codec::encode;
use crate::model::access::{self, Rank};
use crate::model::options::Rules;
use crate::model::pause_scope::Scope;
use crate::schedule::{Replaces, ZoneUpdate};
use crate::state::RoleJobs;
use crate::state::command::ClusterRule;

const JOBS: usize = 5_000;

fn of_team(job: &str, team: usize) -> JobSpec {
    let metadata = StringMap::from([("team".to_owned(), team.to_string())]);
    let mut spec = JobSpec { schedule: "0 0 3 * * *".to_owned(), metadata, ..spec(job) };
    spec.set_rules(Rules { priority: 1, ..Rules::default() });
    spec
}

fn crowded() -> Bench {
    let mut bench = Bench::newest_level();
    for number in 0..JOBS {
        bench.put(of_team(&format!("job-{number:04}"), number % 2));
    }
    bench
}

impl Bench {
    /// Returns the number of steps after which a pass has ended.
    fn pass(&mut self) -> usize {
        let mut step = || self.state.has_pass().then(|| self.run(Command::Pass));
        std::iter::from_fn(&mut step).take(JOBS).count()
    }

    fn due_count(&self) -> usize {
        self.state.due_until(secs(60)).count()
    }
}

#[test]
fn a_pause_by_label_holds_at_once_and_a_resume_reaches_all_in_a_few_steps() {
    let (mut bench, scope) = (crowded(), Scope::Label("team=1".to_owned()));
    let (reason, allows_edits) = (String::new(), false);
    bench.rule(ClusterRule::Pause { scope: scope.clone(), reason, allows_edits });
    assert_eq!((bench.due_count(), bench.pass(), bench.due_count()), (JOBS / 2, 4, JOBS / 2));
    bench.rule(ClusterRule::Resume { scope });
    assert_eq!((bench.pass(), bench.due_count()), (4, JOBS));
}

#[test]
fn no_job_runs_at_a_time_of_the_former_zone_and_each_step_leaves_room_for_due_runs() {
    let mut bench = crowded();
    bench.at(5).run(Command::Settings { timezone: "Asia/Tokyo".to_owned() });
    let refused = bench.at(10).claim("job-4999", Trigger::Schedule, Plan::Run(vec![target("n")]));
    assert!(matches!(refused, Err(Reject::StaleRevision(_))), "{refused:?}");
    bench.run(Command::Pass);
    assert_eq!(bench.state.due_until(secs(5)).count(), 1 + 256);
    assert_eq!((bench.pass(), bench.state.due_until(secs(5)).count()), (19, JOBS));
}

#[test]
fn new_rules_of_a_zone_reach_its_jobs_in_steps_and_those_of_an_unused_zone_need_none() {
    let mut bench = crowded();
    let update = |bench: &mut Bench, offset| {
        let rules = fixed_offset("2026a", "Asia/Tokyo", offset);
        let update = Arc::new(ZoneUpdate::new(rules, String::new(), Replaces::Any));
        bench.at(5).run(Command::ZoneRules { update, moved: Arc::default() });
        bench.run(Command::SetClock { to: secs(6) });
        let at_once = bench.state.due_until(secs(6)).count();
        (at_once, bench.pass(), bench.state.due_until(secs(6)).count())
    };
    assert_eq!(update(&mut bench, 0), (0, 0, 0));
    bench.put(JobSpec { timezone: "Asia/Tokyo".into(), ..of_team("job-4999", 1) });
    assert_eq!(update(&mut bench, 3_600), (0, 2, 1));
    bench.run(Command::DeleteJob { name: name("job-4999") });
    assert_eq!(update(&mut bench, 0), (0, 0, 0));
}

#[test]
fn a_snapshot_is_written_and_read_in_pieces_and_jobs_share_what_they_have_in_common() {
    let state = crowded().state;
    let mut pieces: Vec<Vec<u8>> = Vec::new();
    let written = state.write_pieces(&mut |piece| {
        pieces.push(piece.to_vec());
        Ok(())
    });
    assert!(written.is_ok() && pieces.len() > 2 && pieces.iter().all(|it| it.len() < 300_000));
    let bytes = pieces.concat();
    assert!(bytes == encode(&state));
    let read = State::read_pieces(&mut &bytes[..]).unwrap();
    assert!(read == state);
    for wrong in [&bytes[..bytes.len() - 1], &bytes[..300_000], &[&bytes[..], &[0]].concat()] {
        assert!(State::read_pieces(&mut &*wrong).is_err());
    }
    for state in [state, read] {
        let places = |job: &str| {
            let spec = &state.job(&name(job)).unwrap().spec;
            (spec.metadata["team"].as_ptr(), std::ptr::from_ref(spec.rules()))
        };
        assert_eq!(places("job-0001"), places("job-4999"));
    }
}

#[test]
fn a_job_fits_into_two_small_allocations() {
    let counts = 2 * size_of::<usize>();
    assert!(size_of::<Job>() + counts <= 192 && size_of::<JobSpec>() + counts <= 160);
}

#[test]
fn the_kept_view_of_a_role_follows_each_change() {
    let labels = vec!["team=1".to_owned()];
    let role = access::Role { labels, ..access::Role::whole(Rank::Viewer) };
    let (mut bench, mut kept) = (crowded(), RoleJobs::new(role.clone()));
    let mut check = |bench: &Bench| {
        let view = kept.view(&bench.state);
        assert!(view.jobs().eq(bench.state.jobs().filter(|job| role.covers(&job.spec))));
        assert!(view == bench.state.seen_by(&role));
    };
    check(&bench);
    bench.put(of_team("job-0001", 0));
    bench.put(of_team("job-4000", 1));
    bench.put(of_team("new", 1));
    check(&bench);
    bench.run(Command::DeleteJob { name: name("job-2001") });
    let failing = bench.fire("job-0003", &["n"])[0];
    bench.finish(failing, Outcome::Failed);
    check(&bench);
    // Enough to split and to merge the nodes of the tree.
    for number in 1_000..1_400 {
        bench.run(Command::DeleteJob { name: name(&format!("job-{number}")) });
        bench.put(of_team(&format!("job-3000-{number}"), number % 3));
    }
    check(&bench);
}
