//! The jobs of one role, kept up to date at the cost of what has changed: [`RoleJobs`].

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use crate::id::JobName;
use crate::model::access::Role;
use crate::model::job::Job;
use crate::state::State;
use crate::state::catalog::Catalog;

/// The jobs that a restricted role may see, with their indexes.
///
/// The first view reads the jobs whose names the role can have: all, if it has only labels. Later
/// ones read only the jobs that differ from those of the last state, which this value keeps alive.
#[derive(Debug)]
#[non_exhaustive]
pub struct RoleJobs {
    role: Role,
    /// All jobs of the last state.
    source: Option<OrdMap<JobName, Arc<Job>>>,
    /// A state that has only the teams, and the jobs of the role.
    own: State,
}

impl RoleJobs {
    /// Returns the value for a role, without any work yet.
    pub fn new(role: Role) -> Self {
        Self { role, source: None, own: State::default() }
    }

    /// Returns the same as [`State::seen_by`].
    pub fn view(&mut self, state: &State) -> State {
        if !self.role.is_narrow() {
            return state.clone();
        }
        match self.source.replace(state.catalog.jobs().clone()) {
            Some(before) if self.own.capacity.teams() == state.teams() => {
                self.follow(&before, state)
            }
            Some(_) | None => self.collect(state),
        }
        state.view_with(&self.role, &self.own)
    }

    fn collect(&mut self, state: &State) {
        let Self { role, own, .. } = self;
        *own = State { catalog: Catalog::for_role(), ..State::default() };
        own.capacity.set_teams(state.teams());
        let start = |pattern: &String| pattern.split('*').next().unwrap_or_default().to_owned();
        let prefixes: Vec<String> = match (&role.teams[..], &role.jobs[..]) {
            ([], []) => vec![String::new()],
            ([], patterns) => patterns.iter().map(start).collect(),
            (teams, _) => teams.iter().flat_map(|it| it.prefixes.clone()).collect(),
        };
        for job in state.jobs_under(&prefixes).filter(|job| role.covers(&job.spec)) {
            own.insert_job(job);
        }
    }

    fn follow(&mut self, before: &OrdMap<JobName, Arc<Job>>, state: &State) {
        for item in before.diff(state.catalog.jobs()) {
            match item {
                DiffItem::Add(_, job) | DiffItem::Update { new: (_, job), .. }
                    if self.role.covers(&job.spec) =>
                {
                    self.own.insert_job(job);
                }
                DiffItem::Update { new: (name, _), .. } | DiffItem::Remove(name, _) => {
                    self.own.take_job(name);
                }
                DiffItem::Add(..) => {}
            }
        }
    }
}
