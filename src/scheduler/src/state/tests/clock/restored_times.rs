//! Tests of the times of `@after` that a backup remembers for names.

use std::collections::BTreeMap;

use super::*;
use crate::model::access::{AccessChange, Rank, Role};
use crate::model::teams::Team;
use crate::planning::plan::restore::{Backup, SavedJob};

fn once(job: &str) -> JobSpec {
    JobSpec { name: name(job), ..after_each(&[10]) }
}

/// Returns a cluster in which `a` has run for its `@after`, and was renamed to `b` and changed.
fn old_cluster() -> State {
    let mut bench = Bench::newest_level();
    bench.at(20).put_timed(once("a"));
    bench.run_last(21);
    bench.rename("a", "b");
    bench.put_timed(cron("b"));
    bench.state
}

impl Bench {
    /// Restores a whole backup of `old` with `role`, and returns the number of edits.
    fn restore(&mut self, old: &State, role: &Role) -> usize {
        let mut backup = Backup::default();
        let jobs = old.jobs().map(|it| (it.spec.name.clone(), SavedJob::new(Arc::clone(&it.spec))));
        backup.jobs.extend(jobs);
        let times = old.past_times(&Role::whole(Rank::Viewer)).into_iter();
        let times = BTreeMap::from_iter(times.map(|(job, all)| (job.clone(), all.to_vec())));
        let mut plan = backup.plan(&self.state, self.now, role, false).unwrap().plan;
        plan.add_past_times(&times, &self.state, role);
        if !plan.edits.is_empty() {
            assert!(matches!(self.commit(&plan.edits), Applied::Saved(_)));
        }
        plan.edits.len()
    }
}

#[test]
fn after_that_has_run_before_a_backup_does_not_run_after_the_restore() {
    let (old, admin) = (old_cluster(), Role::whole(Rank::Admin));
    for present in [None, Some("a"), Some("b")] {
        let mut bench = Bench::newest_level();
        if let Some(job) = present {
            bench.put_timed(cron(job));
        }
        assert_eq!(bench.at(30).restore(&old, &admin), 2);
        assert_eq!(bench.state.job(&name("a")).is_some(), present == Some("a"));
        assert_eq!(bench.restore(&old, &admin), 0);
        let next = ["a", "b", "c"].map(|job| bench.put_timed(once(job)));
        assert_eq!(next, [None, None, Some(secs(31))], "{present:?}");
    }
}

#[test]
fn restore_below_level_12_has_no_past_times() {
    let mut bench = Bench::default();
    bench.raise_to(Level(11));
    assert_eq!(bench.at(30).restore(&old_cluster(), &Role::whole(Rank::Admin)), 1);
}

#[test]
fn restricted_role_backs_up_and_restores_only_its_own_past_times() {
    let (old, editor) = (old_cluster(), || Role::whole(Rank::Editor));
    let names = |state: &State, role: &Role| {
        Vec::from_iter(state.past_times(role).into_iter().map(|(job, _)| job.to_string())).concat()
    };
    let with_team = || {
        let mut bench = Bench::newest_level();
        let team = Some(Arc::new(changed!(Team::default(), prefixes = vec!["a".to_owned()])));
        bench.run(Command::Access(AccessChange::SetTeam { name: "web".to_owned(), team }));
        bench
    };
    for (role, own) in [
        (Role { jobs: vec!["a*".into()], ..editor() }, "a"),
        (Role { jobs: vec!["b".into()], ..editor() }, "b"),
        (Role { labels: vec!["db".into()], ..editor() }, ""),
        (with_team().state.access().role("web:editor").unwrap(), "a"),
    ] {
        assert_eq!(names(&old, &role), own, "{role}");
        let mut bench = with_team();
        bench.at(30).restore(&old, &role);
        assert_eq!(names(&bench.state, &editor()), own, "{role}");
    }
}

#[test]
fn view_of_a_team_has_the_corrections_and_only_its_own_past_times() {
    let (mut bench, admin) = (Bench::newest_level(), Role::whole(Rank::Admin));
    bench.at(30).restore(&old_cluster(), &admin);
    let team = Some(Arc::new(changed!(Team::default(), prefixes = vec!["a".to_owned()])));
    bench.run(Command::Access(AccessChange::SetTeam { name: "web".to_owned(), team }));
    bench.set_clock(30 * 86_400);
    bench.set_clock(40);
    let view = bench.state.seen_by(&bench.state.access().role("web:viewer").unwrap());
    assert_eq!(view.corrections().len(), 1);
    assert_eq!(view.past_times(&admin), [(&name("a"), &[secs(10)][..])]);
}
