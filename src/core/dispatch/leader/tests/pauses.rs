//! Tests of pauses that end by themselves.

use super::*;
use crate::dispatch::forecast::forecast;
use crate::jobs::pause_scope::{PauseEnd, Scope};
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
        assert_eq!(told(&bench.claim()[0]), ("skip", 5, 1_050));
        assert_eq!(told(&bench.claim()[0]), ("run", 1, 1_060));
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
    assert_eq!(claims.iter().map(told).collect::<Vec<_>>(), [("skip", 2, 1_050); 400]);
}
