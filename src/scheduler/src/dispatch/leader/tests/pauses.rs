//! Tests of pauses that end by themselves.

use super::*;
use crate::model::pause_scope::{PauseEnd, Scope};
use crate::planning::forecast::forecast;
use crate::state::command::ClusterRule;

impl Bench {
    fn pause_for(&mut self, scope: Scope, duration: Duration) {
        let (reason, end) = (String::new(), PauseEnd::After(duration));
        self.apply(Command::Rule(ClusterRule::PauseUntil {
            scope,
            reason,
            allows_edits: true,
            end,
        }));
    }

    /// Applies the end of pauses if the leader proposes it. Returns when it wants to look again.
    fn end_pauses(&mut self) -> Option<Mono> {
        let mut step = Step::default();
        if let Some(command) = self.leader.end_pauses(self.now, &self.state, &mut step) {
            self.apply(command);
            self.leader.on_pauses_ended();
        }
        step.wake
    }
}

#[test]
fn a_pause_covers_the_times_before_its_end_however_late_it_is_ended() {
    for scope in [Scope::Cluster, Scope::Job(JobName::new("job").unwrap())] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        bench.put("@every 10s", &[]);
        bench.pause_for(scope, MINUTE);
        assert_eq!(bench.end_pauses(), Some(bench.now.mono + MINUTE));
        let (due, _) = forecast(&bench.state, bench.now.wall, Wall::from_secs(1_070), 99);
        let runs = due.iter().filter(|due| !due.is_paused).map(|due| due.at.as_secs());
        assert_eq!(runs.collect::<Vec<_>>(), [1_060, 1_070]);
        bench.pass(Duration::from_secs(65));
        assert_eq!(bench.end_pauses(), None);
        assert_eq!(summary(&bench.claim()[0]), ("skip", 5, 1_050));
        assert_eq!(summary(&bench.claim()[0]), ("run", 1, 1_060));
    }
}

#[test]
fn run_after_the_time_of_a_pause_waits_until_that_is_ended() {
    for (of_job, waiting) in [(MINUTE, 1), (MINUTE * 2, 0)] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        bench.put("@manually", &[]);
        bench.pause_for(Scope::Cluster, MINUTE);
        bench.pause_for(Scope::Job(JobName::new("job").unwrap()), of_job);
        bench.pass(MINUTE);
        let job = Arc::clone(bench.state.jobs().next().unwrap());
        let claim = bench.leader.claim_manual(bench.now.wall, &job, &bench.nodes).unwrap();
        bench.apply(Command::Claim(vec![claim]));
        assert_eq!((bench.state.open_count(), bench.state.waiting().count()), (waiting, waiting));
        bench.end_pauses();
        bench.end_pauses();
        assert_eq!(bench.step().placements.len(), waiting);
    }
}

#[test]
fn time_in_a_pause_that_was_over_before_the_leader_knew_of_it_is_skipped() {
    for (seconds, is_ended, open) in [(15, false, 0), (15, true, 0), (5, false, 1), (5, true, 1)] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        bench.put("@every 10s", &[]);
        let unpaused = bench.state.clone();
        bench.pause_for(Scope::Cluster, Duration::from_secs(seconds));
        bench.pass(Duration::from_secs(16));
        if is_ended {
            bench.end_pauses();
        }
        let paused = std::mem::replace(&mut bench.state, unpaused);
        let claims = bench.step().claims;
        assert_eq!(summaries(&claims), [("run", 1, 1_010)]);
        bench.state = paused;
        bench.apply(Command::Claim(claims));
        assert_eq!(bench.state.open_count(), open, "{seconds} s, ended: {is_ended}");
    }
}

#[test]
fn a_pause_that_is_renewed_while_its_end_is_proposed_goes_on() {
    let mut bench = Bench::new(&[]);
    bench.pause_for(Scope::Cluster, MINUTE);
    bench.pass(MINUTE);
    let end = bench.leader.end_pauses(bench.now, &bench.state, &mut Step::default()).unwrap();
    bench.pause_for(Scope::Cluster, MINUTE);
    bench.apply(end);
    assert_eq!(bench.state.pauses().of_cluster().unwrap().until, Some(Wall::from_secs(1_120)));
}

#[test]
fn more_pauses_than_are_remembered_end_together_without_late_runs() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    for number in 0..400 {
        let name = JobName::new(&format!("job-{number}")).unwrap();
        bench.put_with("@every 25s", |spec| JobSpec { name: name.clone(), ..spec });
        bench.pause_for(Scope::Job(name), MINUTE);
    }
    bench.pass(MINUTE);
    let mut claims = Vec::new();
    for _ in 0..30 {
        bench.end_pauses();
        claims.extend(bench.claim());
    }
    assert_eq!(claims.iter().map(summary).collect::<Vec<_>>(), [("skip", 2, 1_050); 400]);
}

#[test]
fn times_in_a_pause_are_skipped_however_many_jobs_are_resumed_together() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    let names = Vec::from_iter((0..800).map(|it| JobName::new(&format!("job-{it}")).unwrap()));
    for name in &names {
        bench.put_with("@every 25s", |spec| JobSpec { name: name.clone(), ..spec });
        bench.pause_for(Scope::Job(name.clone()), MINUTE * 60);
    }
    bench.pass(MINUTE);
    for name in names {
        bench.apply(Command::Rule(ClusterRule::Resume { scope: Scope::Job(name) }));
    }
    // The next leader may know the pauses only from a snapshot.
    let image: State = crate::codec::decode("state", &crate::codec::encode(&bench.state)).unwrap();
    assert!(image == bench.state);
    let claims = Vec::from_iter((0..30).flat_map(|_| bench.claim()));
    assert_eq!(summaries(&claims), [("skip", 2, 1_050); 800]);
}

impl Bench {
    /// Begins and ends a pause `count` times, a millisecond each.
    fn toggle_pause(&mut self, scope: &Scope, count: usize) {
        for _ in 0..count {
            self.pause_for(scope.clone(), MINUTE);
            self.pass(Duration::from_millis(1));
            self.apply(Command::Rule(ClusterRule::Resume { scope: scope.clone() }));
        }
    }
}

#[test]
fn pause_of_a_label_or_the_cluster_outlasts_many_others_until_its_times_are_skipped() {
    let other = Scope::Label("other".to_owned());
    for scope in [Scope::Cluster, Scope::Label("db".to_owned())] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        let metadata = StringMap::from([("db".to_owned(), "main".to_owned())]);
        bench.put_with("@every 25s", |spec| JobSpec { metadata, ..spec });
        bench.pause_for(scope.clone(), MINUTE * 60);
        bench.pass(MINUTE);
        bench.apply(Command::Rule(ClusterRule::Resume { scope }));
        bench.toggle_pause(&other, 600);
        assert_eq!(summaries(&bench.claim()), [("skip", 2, 1_050)]);
        bench.toggle_pause(&other, 600);
        assert_eq!(bench.state.pauses().at(&bench.job().spec, Wall::from_secs(1_025)), None);
    }
}

#[test]
fn job_that_stays_paused_does_not_keep_the_pauses_that_end_meanwhile() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 25s", &[]);
    bench.pause_for(Scope::Job(bench.job().spec.name.clone()), MINUTE * 60);
    bench.pass(MINUTE);
    let size = |bench: &Bench| crate::codec::encode(bench.state.pauses()).len();
    bench.toggle_pause(&Scope::Cluster, 256);
    let before = size(&bench);
    bench.toggle_pause(&Scope::Cluster, 2_000);
    assert!(size(&bench) < before * 3, "{} bytes after {before}", size(&bench));
}

#[test]
fn wrong_date_ends_no_pause_and_leaves_nothing_in_the_future() {
    let (scope, day) = (Scope::Label("a=b".to_owned()), MINUTE * 1_440);
    for (lasts, is_ended) in [(MINUTE, false), (MINUTE * 11, true)] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        bench.put("0 0 * * * *", &[]);
        bench.pause_for(scope.clone(), day * 7);
        let (right, pause) = (bench.now.wall, bench.state.pauses().get(&scope).cloned());
        bench.apply(Command::SetClock { to: right + day * 400 });
        bench.now.wall = right + day * 400;
        bench.pass(lasts);
        let run = bench.claim().pop().unwrap();
        assert_eq!(summary(&run).0, "run");
        bench.claim();
        bench.end_pauses();
        assert_eq!(bench.state.pauses().is_empty(), is_ended);
        assert!(bench.job().misses_runs());
        bench.apply(Command::SetClock { to: right + lasts });
        assert_eq!(bench.state.pauses().get(&scope), pause.as_ref());
        assert!(!bench.job().misses_runs() && bench.job().served.until(run.due).is_none());
    }
}
