//! Pauses of one job, of the jobs with a label, of a team, or of the whole cluster.
//!
//! While a job is paused, none of its runs start, and those that run go on. Its scheduled times are
//! skipped, and the history gets one record for all of them. Runs that wait for a limit or an
//! earlier run keep waiting. A run that a client forces starts in spite of a pause.
//!
//! A pause can have an end. It stays in force until a leader has put that end into the log, but
//! covers only the scheduled times before it. So those after it run, late if there was no leader.
//!
//! **Invariants**
//! - `ends` holds exactly the pauses in force that have an end.
//! - `past` holds the newest [`PAST_MAX`] pauses that have ended, in the order in which they ended.
//!   `older` holds at least those earlier ones in which a job has undecided scheduled times.

use std::collections::BTreeSet;

use imbl::{OrdMap, OrdSet, Vector};
use serde::{Deserialize, Serialize};

use crate::id::JobName;
use crate::model::job::JobSpec;
use crate::model::lineage::Rename;
use crate::model::pause_scope::Scope;
use crate::model::teams::Teams;
use crate::planted::stress::{Limit, limit};
use crate::time::Wall;

/// The most pauses that can be in force at once.
pub const OPEN_MAX: usize = 65_536;

/// The number of ended pauses that are remembered even if all scheduled times in them are decided.
const PAST_MAX: usize = 256;

/// The least number of pauses that are added between two searches for obsolete ones. A search reads
/// all jobs that are paused or late.
const SWEEP_EVERY: u64 = 256;

/// A pause that is in force or has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    /// The jobs that it applies to.
    pub scope: Scope,
    /// When it began.
    pub from: Wall,
    /// When it ended or will end; `None` if it lasts until a client ends it.
    pub until: Option<Wall>,
    /// The reason that the client gave; may be empty.
    pub reason: String,
    /// Whether jobs can be saved, enabled and disabled while the whole cluster is paused. As in
    /// Dkron they cannot, unless the client allows it.
    pub allows_edits: bool,
    /// Whether a role for all jobs has set it. Then members of teams cannot end or change it.
    #[serde(default, rename = "is_locked@2")]
    pub is_locked: bool,
}

impl Pause {
    /// Returns the reason for a run that was skipped because of this pause.
    pub fn explain(&self) -> String {
        let whom = match &self.scope {
            Scope::Cluster => "the cluster was paused".to_owned(),
            Scope::Label(label) => format!("jobs with the label {label} were paused"),
            Scope::Job(_) => "the job was paused".to_owned(),
            Scope::Team(team) => format!("the team {team} was paused"),
        };
        match self.reason.as_str() {
            "" => format!("{whom} at {}", self.from),
            reason => format!("{whom} at {}: {reason}", self.from),
        }
    }
}

/// The pauses of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Image", into = "Image")]
pub struct Pauses {
    open: OrdMap<Scope, Pause>,
    past: Vector<Pause>,
    pub(super) ends: OrdSet<(Wall, Scope)>,
    older: OlderPauses,
    /// The teams of the cluster.
    pub(super) teams: Teams,
}

#[derive(Serialize, Deserialize)]
struct Image {
    open: Vec<Pause>,
    past: Vec<Pause>,
    #[serde(default, rename = "older@2")]
    older: OlderPauses,
}

impl From<Pauses> for Image {
    fn from(pauses: Pauses) -> Self {
        let open = pauses.open.values().cloned().collect();
        Self { open, past: pauses.past.into_iter().collect(), older: pauses.older }
    }
}

impl From<Image> for Pauses {
    fn from(image: Image) -> Self {
        let past = image.past.into_iter().collect();
        let mut pauses = Self { past, older: image.older, ..Self::default() };
        for pause in image.open {
            pauses.insert(pause);
        }
        pauses
    }
}

impl Pauses {
    /// Returns the pauses in force: that of the cluster first, then those of labels, jobs and
    /// teams.
    pub fn open(&self) -> impl Iterator<Item = &Pause> {
        self.open.values()
    }

    /// Returns the number of pauses in force.
    pub fn len(&self) -> usize {
        self.open.len()
    }

    /// Returns whether no pause is in force.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns the pause in force that has exactly this scope.
    pub fn get(&self, scope: &Scope) -> Option<&Pause> {
        self.open.get(scope)
    }

    /// Returns the earliest end after `now` of a pause in force.
    pub fn next_end(&self, now: Wall) -> Option<Wall> {
        self.ends.iter().map(|(end, _)| *end).find(|end| *end > now)
    }

    /// Returns the pauses whose time is over and that can be ended now. `undecided` is the oldest
    /// scheduled time that is neither skipped nor started. Many pauses with the same end are ended
    /// in parts, because a cluster below level 9 remembers only the newest ones.
    pub fn over(&self, now: Wall, undecided: Option<Wall>) -> Vec<&Pause> {
        let is_over = |pause: &&Pause| pause.until.is_some_and(|until| until <= now);
        // Nothing is decided while the cluster is paused, so this pause waits for no other.
        if let Some(pause) = self.of_cluster().filter(is_over) {
            return vec![pause];
        }
        if self.ends.is_empty() {
            return Vec::new();
        }
        let is_done = |pause: &&Pause| undecided.is_none() || pause.until <= undecided;
        let needed = self.past.iter().skip_while(is_done).count();
        let by_end = self.ends.iter().filter_map(|(_, scope)| self.open.get(scope));
        let room = limit(Limit::EndedPauses, PAST_MAX) / 2;
        by_end.take_while(is_over).take(room.saturating_sub(needed)).collect()
    }

    /// Returns the pause of the whole cluster.
    pub fn of_cluster(&self) -> Option<&Pause> {
        self.open.get(&Scope::Cluster)
    }

    /// Returns the pause of this job, by its name, a label or its team. A pause of the whole
    /// cluster does not count.
    pub fn of_job(&self, spec: &JobSpec) -> Option<&Pause> {
        if self.open.is_empty() {
            return None;
        }
        let by_name = self.open.get(&Scope::Job(spec.name.clone()));
        by_name.or_else(|| self.of_labels(spec)).or_else(|| self.open.get(&self.team_scope(spec)?))
    }

    /// Returns the pause of one of the labels of a job or a step.
    pub(crate) fn of_labels(&self, spec: &JobSpec) -> Option<&Pause> {
        self.labels().next()?;
        let all = spec.labels().filter_map(|label| self.open.get(&Scope::Label(label)));
        all.min_by(|a, b| a.scope.cmp(&b.scope))
    }

    /// Returns the pause of a step's labels that ends last, of those that began from `since` on.
    pub(crate) fn last_of_labels(&self, step: &JobSpec, since: Wall) -> Option<&Pause> {
        let recent = self.past.iter().rev().take_while(|it| it.until >= Some(since));
        let is_its = |it: &&Pause| {
            it.from >= since && matches!(&it.scope, Scope::Label(it) if step.has_label(it))
        };
        self.labels().chain(recent).filter(is_its).max_by_key(|it| (it.until.is_none(), it.until))
    }

    fn team_scope(&self, spec: &JobSpec) -> Option<Scope> {
        Some(Scope::Team(self.teams.owner_of(spec.name.as_str())?.to_owned()))
    }

    /// Returns the scopes of all pauses that can apply to a job.
    pub(crate) fn scopes_of(&self, spec: &JobSpec) -> impl Iterator<Item = Scope> {
        let wide = spec.labels().map(Scope::Label).chain(self.team_scope(spec));
        [Scope::Cluster, Scope::Job(spec.name.clone())].into_iter().chain(wide)
    }

    /// Returns when the last pause of this job ends, except that of the cluster. `None` if it has
    /// none, or one without an end.
    pub fn end_for_job(&self, spec: &JobSpec) -> Option<Wall> {
        let scopes = self.scopes_of(spec).filter(|scope| *scope != Scope::Cluster);
        let ends = scopes.filter_map(|scope| self.open.get(&scope)).map(|pause| pause.until);
        ends.collect::<Option<Vec<Wall>>>()?.into_iter().max()
    }

    /// Returns the pause that applies to this job now.
    pub fn of(&self, spec: &JobSpec) -> Option<&Pause> {
        self.of_cluster().or_else(|| self.of_job(spec))
    }

    /// Returns a pause that applied to this job at `due`, whether it is in force or has ended.
    pub fn at(&self, spec: &JobSpec, due: Wall) -> Option<&Pause> {
        let holds =
            |pause: &&Pause| pause.from <= due && pause.until.is_none_or(|until| due < until);
        self.all_of(spec).find(holds)
    }

    /// Returns the earliest time after `due`, and not after `until`, at which a pause of this job
    /// began.
    pub fn first_between(&self, spec: &JobSpec, due: Wall, until: Wall) -> Option<Wall> {
        let begins = self.all_of(spec).map(|pause| pause.from);
        begins.filter(|from| *from > due && *from <= until).min()
    }

    /// Returns all pauses of this job, in force and ended. They can overlap.
    fn all_of<'a>(&'a self, spec: &JobSpec) -> impl Iterator<Item = &'a Pause> {
        let has_open = !self.open.is_empty();
        let by_name = has_open.then(|| Scope::Job(spec.name.clone()));
        let by_name = by_name.and_then(|scope| self.open.get(&scope));
        let wide = self.of_cluster().into_iter().chain(self.labels());
        let by_team = has_open.then(|| self.open.get(&self.team_scope(spec)?)).flatten();
        let all = wide.chain(by_name).chain(by_team).chain(self.past.iter());
        let scopes = (self.older.len > 0).then(|| self.scopes_of(spec)).into_iter().flatten();
        let older = scopes.filter_map(|scope| self.older.by_scope.get(&scope)).flatten();
        all.filter(|pause| pause.scope.covers_in(&self.teams, spec)).chain(older)
    }

    /// Returns the pauses of the cluster, and of some labels, jobs and teams.
    pub(crate) fn only(
        &self,
        labels: impl Fn(&str) -> bool,
        jobs: impl Fn(&JobName) -> bool,
        teams: impl Fn(&str) -> bool,
    ) -> Self {
        let keeps = |pause: &Pause| match &pause.scope {
            Scope::Cluster => true,
            Scope::Label(label) => labels(label),
            Scope::Job(job) => jobs(job),
            Scope::Team(team) => teams(team),
        };
        let open = self.open().filter(|it| keeps(it)).cloned().collect();
        let past = self.past.iter().filter(|it| keeps(it)).cloned().collect();
        let older = self.older.filtered(keeps);
        Self { teams: self.teams.clone(), ..Image { open, past, older }.into() }
    }

    fn labels(&self) -> impl Iterator<Item = &Pause> {
        let is_label = |pause: &&Pause| matches!(pause.scope, Scope::Label(_));
        // `Scope` sorts labels before jobs.
        let first = Scope::Label(String::new());
        self.open.range(first..).map(|(_, pause)| pause).take_while(is_label)
    }

    fn insert(&mut self, pause: Pause) {
        self.ends.extend(pause.until.map(|end| (end, pause.scope.clone())));
        self.open.insert(pause.scope.clone(), pause);
    }

    fn remove(&mut self, scope: &Scope) -> Option<Pause> {
        let pause = self.open.remove(scope)?;
        if let Some(end) = pause.until {
            self.ends.remove(&(end, scope.clone()));
        }
        Some(pause)
    }

    /// Begins a pause. If one is in force for the same jobs, it goes on with the new reason and
    /// end.
    pub(crate) fn begin(&mut self, pause: Pause) {
        self.end_if_over(&pause.scope, pause.from);
        let from = self.remove(&pause.scope).map_or(pause.from, |open| open.from);
        self.insert(Pause { from, ..pause });
    }

    /// Ends a pause if its time is over.
    pub(crate) fn end_if_over(&mut self, scope: &Scope, now: Wall) {
        if self.open.get(scope).and_then(|pause| pause.until).is_some_and(|end| end <= now) {
            self.end(scope, now);
        }
    }

    /// Ends a pause, now or at its own end if that has passed. Returns false if there was none.
    pub(crate) fn end(&mut self, scope: &Scope, now: Wall) -> bool {
        let Some(pause) = self.remove(scope) else { return false };
        let until = pause.until.map_or(now, |end| end.min(now));
        self.past.push_back(Pause { until: Some(until), ..pause });
        true
    }

    /// Removes the oldest pause from `past` and returns it, if there are too many.
    pub(crate) fn take_surplus(&mut self) -> Option<Pause> {
        if self.past.len() > limit(Limit::EndedPauses, PAST_MAX) {
            self.past.pop_front()
        } else {
            None
        }
    }

    /// Keeps a surplus pause. Returns whether there are enough of them for a [`Self::sweep`].
    pub(crate) fn keep(&mut self, pause: Pause) -> bool {
        self.older.push(pause);
        self.older.len > self.older.sweep_above
    }

    pub(crate) fn older(&self) -> &OrdMap<Scope, Vec<Pause>> {
        &self.older.by_scope
    }

    /// Drops the older pauses except those with these scopes and ends.
    pub(crate) fn sweep(&mut self, needed: &BTreeSet<(&Scope, Option<Wall>)>) {
        self.older = self.older.filtered(|it| needed.contains(&(&it.scope, it.until)));
        self.older.sweep_above = self.older.len * 2 + limit(Limit::EndedPauses, SWEEP_EVERY);
    }

    /// Removes the pauses of a deleted job, so that they do not apply to a later job of the same
    /// name.
    pub(super) fn forget(&mut self, job: &JobName) {
        let scope = Scope::Job(job.clone());
        self.older.forget(&scope);
        self.remove(&scope);
        self.past.retain(|pause| pause.scope != scope);
    }

    /// Moves the pauses of a job, in force and ended, to its new name.
    pub(crate) fn rename(&mut self, Rename { from, to }: Rename<'_>) {
        let (from, to) = (Scope::Job(from.clone()), Scope::Job(to.clone()));
        let moved = |pause: Pause| Pause { scope: to.clone(), ..pause };
        if let Some(pause) = self.remove(&from) {
            self.insert(moved(pause));
        }
        self.past.iter_mut().filter(|it| it.scope == from).for_each(|it| it.scope = to.clone());
        if let Some(older) = self.older.by_scope.remove(&from) {
            self.older.by_scope.insert(to.clone(), older.into_iter().map(moved).collect());
        }
    }

    /// Adjusts the pauses after the clock was set back to `to`. Pauses that ended after `to` are
    /// removed, and those in force begin at `to` at the latest, and keep their ends.
    pub(super) fn put_back(&mut self, to: Wall) {
        let is_past = |pause: &Pause| pause.until.is_none_or(|until| until <= to);
        self.past.retain(is_past);
        self.older = self.older.filtered(is_past);
        let ahead: Vec<Scope> =
            self.open().filter(|pause| pause.from > to).map(|pause| pause.scope.clone()).collect();
        for scope in ahead {
            if let Some(pause) = self.open.get_mut(&scope) {
                pause.from = to;
            }
        }
    }
}

/// Ended pauses that may contain undecided scheduled times. Those of one scope are sorted and do
/// not overlap.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "OlderImage", into = "OlderImage")]
struct OlderPauses {
    by_scope: OrdMap<Scope, Vec<Pause>>,
    /// The number of pauses.
    len: u64,
    /// The number of pauses above which obsolete ones are removed.
    sweep_above: u64,
}

#[derive(Serialize, Deserialize)]
struct OlderImage {
    pauses: Vec<Pause>,
    sweep_above: u64,
}

impl From<OlderPauses> for OlderImage {
    fn from(older: OlderPauses) -> Self {
        let pauses = older.by_scope.values().flatten().cloned().collect();
        Self { pauses, sweep_above: older.sweep_above }
    }
}

impl From<OlderImage> for OlderPauses {
    fn from(OlderImage { pauses, sweep_above }: OlderImage) -> Self {
        let mut older = Self { sweep_above, ..Self::default() };
        pauses.into_iter().for_each(|pause| older.push(pause));
        older
    }
}

impl OlderPauses {
    /// Adds a pause that ended after the others of its scope.
    fn push(&mut self, pause: Pause) {
        self.by_scope.entry(pause.scope.clone()).or_default().push(pause);
        self.len += 1;
    }

    /// Removes the pauses with exactly this scope.
    fn forget(&mut self, scope: &Scope) {
        self.len -= self.by_scope.remove(scope).map_or(0, |pauses| pauses.len() as u64);
    }

    /// Returns the pauses for which `keeps` is true.
    fn filtered(&self, keeps: impl Fn(&Pause) -> bool) -> Self {
        let pauses = self.by_scope.values().flatten().filter(|pause| keeps(pause));
        OlderImage { pauses: pauses.cloned().collect(), sweep_above: self.sweep_above }.into()
    }
}
