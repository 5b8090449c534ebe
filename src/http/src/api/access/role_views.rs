//! Keeps the jobs of restricted roles between their reads: [`RoleViews`].

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cronclave_jobs::model::access::Role;
use cronclave_scheduler::state::{RoleJobs, State};
use tokio::task::spawn_blocking;

/// Up to this number of jobs in the cluster, a view is made anew, and on the current thread.
const BRIEF_MAX: usize = 1_000;

/// The most roles whose jobs are kept. The reads of others make their views anew.
const ROLES_MAX: usize = 256;

/// The jobs of a role are dropped when it has not read for this long, at the latest after twice
/// that time. They keep an old version of all jobs in memory.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The roles that have read recently.
#[derive(Default)]
pub(crate) struct RoleViews(Arc<Mutex<Vec<Kept>>>);

struct Kept {
    role: Arc<Role>,
    /// The reads of one role take turns, so a first read of many jobs is not done many times.
    jobs: Arc<tokio::sync::Mutex<RoleJobs>>,
    is_used: bool,
}

impl RoleViews {
    /// Returns `state` as a role may see it.
    pub(crate) async fn of(&self, role: &Arc<Role>, state: State) -> State {
        if state.job_count() <= BRIEF_MAX {
            return state.seen_by(role);
        }
        let mut jobs = self.jobs_of(role).lock_owned().await;
        spawn_blocking(move || jobs.view(&state)).await.expect("a view only reads")
    }

    fn jobs_of(&self, role: &Arc<Role>) -> Arc<tokio::sync::Mutex<RoleJobs>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(kept) = all.iter_mut().find(|kept| kept.role == *role) {
            kept.is_used = true;
            return Arc::clone(&kept.jobs);
        }
        let jobs = Arc::new(tokio::sync::Mutex::new(RoleJobs::new(Role::clone(role))));
        if all.is_empty() {
            tokio::spawn(drop_unused(Arc::clone(&self.0)));
        }
        if all.len() < ROLES_MAX {
            all.push(Kept { role: Arc::clone(role), jobs: Arc::clone(&jobs), is_used: true });
        }
        jobs
    }
}

/// Drops the jobs of roles that do not read any more, until none is left.
async fn drop_unused(all: Arc<Mutex<Vec<Kept>>>) {
    loop {
        tokio::time::sleep(KEPT_FOR).await;
        let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
        let unused: Vec<Kept> =
            all.extract_if(.., |kept| !std::mem::take(&mut kept.is_used)).collect();
        // To free millions of jobs takes seconds.
        spawn_blocking(move || drop(unused));
        if all.is_empty() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use cronclave_base::id::LogIndex;
    use cronclave_base::time::Wall;
    use cronclave_jobs::model::access::Rank;
    use cronclave_jobs::model::json::parse_job;
    use cronclave_scheduler::state::command::{Command, Stamped, Timing};

    use super::*;

    fn save(state: &mut State, job: usize, team: &str) {
        let json = format!(
            r#"{{"name":"job-{job}","schedule":"@manually","metadata":{{"team":"{team}"}},
                "executor":"shell","executor_config":{{"command":"true"}}}}"#
        );
        let spec = Arc::new(parse_job(json.as_bytes(), &|_| Ok(())).unwrap());
        let command = Command::PutJob { spec, timing: Timing { anchor: Wall::EPOCH, next: None } };
        let index = LogIndex(state.applied().unwrap_or_default().0 + 1);
        state.apply(index, &Stamped { stamp: Wall::EPOCH, id: None, command, by: None });
    }

    #[tokio::test]
    async fn in_a_large_cluster_each_role_sees_only_the_jobs_that_it_has_now() {
        let (views, mut state) = (RoleViews::default(), State::default());
        (0..=BRIEF_MAX).for_each(|job| save(&mut state, job, if job < 2 { "web" } else { "db" }));
        let count = async |team: &str, state: &State| {
            let role = Role { labels: vec![format!("team={team}")], ..Role::whole(Rank::Viewer) };
            views.of(&Arc::new(role), state.clone()).await.job_count()
        };
        assert_eq!((count("web", &state).await, count("db", &state).await), (2, BRIEF_MAX - 1));
        save(&mut state, 0, "db");
        assert_eq!((count("web", &state).await, count("db", &state).await), (1, BRIEF_MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn the_jobs_of_a_role_are_kept_while_it_reads() {
        let views = RoleViews::default();
        let [one, two] = [Rank::Viewer, Rank::Editor].map(|rank| Arc::new(Role::whole(rank)));
        let kept = [&one, &two].map(|role| Arc::downgrade(&views.jobs_of(role)));
        for _ in 0..5 {
            tokio::time::sleep(KEPT_FOR * 3 / 4).await;
            assert!(Arc::downgrade(&views.jobs_of(&one)).ptr_eq(&kept[0]));
        }
        assert_eq!(kept[1].strong_count(), 0);
        tokio::time::sleep(KEPT_FOR * 3).await;
        assert_eq!(kept[0].strong_count(), 0);
    }
}
