//! The jobs, and the settings that decide when they are due: [`Catalog`].

mod check;
pub(super) mod job_times;
mod old_levels;
pub(super) mod pass_tasks;
pub(super) mod passes;
pub(super) mod shared_values;
pub(super) mod timetable;
mod zones;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use self::job_times::zone_names;
use self::pass_tasks::Pass;
use self::shared_values::SharedValues;
use self::timetable::{Division, Timetable, time_of};
use crate::id::JobName;
use crate::model::calendars::{CALENDARS_MAX, Calendar};
use crate::model::definitions::{Definition, Edit};
use crate::model::job::{Job, JobSpec};
use crate::model::options::Misfire;
use crate::model::run_status::JobStatus;
use crate::schedule::Zones;
use crate::state::capacity::pauses::Pauses;
use crate::state::collections::{Counters, only, readers};
use crate::state::command_result::Reject;
use crate::time::Wall;

/// The jobs with their indexes, the calendars and the time zones.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Catalog {
    jobs: OrdMap<JobName, Arc<Job>>,
    calendars: OrdMap<String, Arc<Calendar>>,
    timezone: String,
    /// The last default time zones, oldest first, each after its end. Empty below level 12.
    former_zones: Arc<Vec<(Wall, String)>>,
    zones: Arc<Zones>,
    misfire: Misfire,
    pass: Pass,
    // The rest is derived from the jobs.
    timetable: Timetable,
    /// The jobs with late scheduled times.
    late: OrdSet<JobName>,
    /// The jobs whose last run has failed or was missed.
    failing: OrdSet<JobName>,
    /// The jobs that have a lease of their own.
    leased: OrdSet<JobName>,
    /// How often jobs name each calendar.
    calendar_users: Counters<String>,
    /// How often jobs name each time zone.
    zone_users: Counters<String>,
    shared: SharedValues,
}

impl Catalog {
    readers! {
        jobs: OrdMap<JobName, Arc<Job>>,
        calendars: OrdMap<String, Arc<Calendar>>,
        timezone: String,
        former_zones: Arc<Vec<(Wall, String)>>,
        zones: Arc<Zones>,
        misfire: Misfire,
        pass: Pass,
        timetable: Timetable,
        late: OrdSet<JobName>,
        failing: OrdSet<JobName>,
        leased: OrdSet<JobName>,
        zone_users: Counters<String>,
    }

    /// Returns the catalog of a snapshot, without its jobs.
    pub(crate) fn restore(
        calendars: Vec<(String, Arc<Calendar>)>,
        (timezone, former_zones, zones): (String, Vec<(Wall, String)>, Arc<Zones>),
        misfire: Misfire,
        pass: Pass,
        shared: SharedValues,
    ) -> Self {
        let (calendars, mut timetable) = (calendars.into(), Timetable::default());
        if pass.relists() {
            timetable.division = Division::Pending;
        }
        let rest = Self { former_zones: Arc::new(former_zones), ..Self::default() };
        Self { calendars, timezone, zones, misfire, pass, timetable, shared, ..rest }
    }

    pub(crate) fn parents_of(&self, job: &JobName) -> &[JobName] {
        self.jobs.get(job).map_or(&[], |job| &job.spec.rules().parents)
    }

    /// Returns the jobs whose names begin with one of `prefixes`.
    pub(crate) fn jobs_under<'a>(
        &'a self,
        prefixes: &'a [String],
    ) -> impl Iterator<Item = &'a Arc<Job>> {
        prefixes.iter().flat_map(|prefix| {
            let jobs = self.jobs.range(JobName::bound(prefix)..).map(|(_, job)| job);
            jobs.take_while(move |job| job.spec.name.as_str().starts_with(prefix.as_str()))
        })
    }

    /// Returns whether a job that is listed is paused.
    pub(crate) fn is_listed_in_pause(&self, name: &JobName, pauses: &Pauses) -> bool {
        self.timetable.division != Division::Exact
            && !pauses.is_empty()
            && self.jobs.get(name).is_some_and(|job| pauses.of_job(&job.spec).is_some())
    }

    /// Lists a job or takes it off the list, after its pauses have changed.
    pub(crate) fn relist(&mut self, job: &Job, pauses: &Pauses) {
        let Some(entry) = time_of(job).map(|next| (next, job.spec.name.clone())) else { return };
        self.timetable.relist(&entry, pauses.of_job(&job.spec).is_some());
    }

    /// Saves a job, and returns the one that it replaces.
    pub(crate) fn store(&mut self, job: &Arc<Job>, pauses: &Pauses) -> Option<Arc<Job>> {
        let name = &job.spec.name;
        let replaced = self.jobs.insert(name.clone(), Arc::clone(job));
        let old = replaced.as_deref();
        index(&mut self.late, name, old.is_some_and(is_late), is_late(job));
        index(&mut self.failing, name, old.is_some_and(is_failing), is_failing(job));
        let is_leased = |job: &Job| job.spec.rules().lease.is_some();
        index(&mut self.leased, name, old.is_some_and(is_leased), is_leased(job));
        let (before, after) = (old.and_then(time_of), time_of(job));
        if before != after {
            if let Some(next) = before {
                self.timetable.remove(&(next, name.clone()));
            }
            if let Some(next) = after {
                self.timetable.insert((next, name.clone()), pauses.of_job(&job.spec).is_some());
            }
        }
        if old.is_none_or(|old| !Arc::ptr_eq(&old.spec, &job.spec)) {
            self.count_users(old.map(|old| &*old.spec), Some(&job.spec));
            if before == after {
                self.relist(job, pauses);
            }
        }
        replaced
    }

    /// Changes the counters or notes of a job in place. Its definition and times have to stay.
    pub(crate) fn edit(&mut self, name: &JobName, edit: impl FnOnce(&mut Job)) {
        let Some(job) = self.jobs.get_mut(name).map(Arc::make_mut) else { return };
        let indexed = |job: &Job| (Arc::as_ptr(&job.spec), time_of(job), is_late(job));
        let (before, was_failing) = (indexed(job), is_failing(job));
        edit(job);
        debug_assert_eq!(indexed(job), before, "this change of {name} needs `store`");
        index(&mut self.failing, name, was_failing, is_failing(job));
    }

    pub(crate) fn remove(&mut self, name: &JobName) -> Option<Arc<Job>> {
        let job = self.jobs.remove(name)?;
        self.late.remove(name);
        self.failing.remove(name);
        self.leased.remove(name);
        if let Some(next) = time_of(&job) {
            self.timetable.remove(&(next, name.clone()));
        }
        self.count_users(Some(&job.spec), None);
        Some(job)
    }

    /// Counts the users of calendars and time zones, after a job was saved or deleted.
    fn count_users(&mut self, old: Option<&JobSpec>, new: Option<&JobSpec>) {
        let [before, after] = [old, new].map(|spec| spec.map(|it| (&it.schedule, &it.timezone)));
        for (spec, change) in new.map(|it| (it, 1)).into_iter().chain(old.map(|it| (it, -1))) {
            for name in &spec.rules().calendars {
                self.calendar_users.add(name.clone(), change);
            }
            if before != after {
                zone_names(spec).for_each(|name| self.zone_users.add(name, change));
            }
        }
    }

    /// Returns a copy of a definition that shares memory with those of other jobs.
    pub(crate) fn share(&mut self, spec: &JobSpec) -> Arc<JobSpec> {
        let mut spec = spec.clone();
        self.shared.share(&mut spec);
        Arc::new(spec)
    }

    pub(crate) fn set_misfire(&mut self, misfire: Misfire) {
        self.misfire = misfire;
    }

    /// Saves or deletes a calendar. Returns whether that changes the scheduled times of jobs.
    pub(crate) fn set_calendar(
        &mut self,
        name: &str,
        days: Option<&Arc<Calendar>>,
    ) -> Result<bool, Reject> {
        let is_used = self.calendar_users.get(name) > 0;
        match days {
            Some(_) if self.calendars.get(name) == days => return Ok(false),
            Some(days) => {
                if self.calendars.len() >= CALENDARS_MAX && !self.calendars.contains_key(name) {
                    return Err(Reject::TooManyRules(self.calendars.len() as u64));
                }
                self.calendars.insert(name.to_owned(), Arc::clone(days));
            }
            None if is_used => return Err(Reject::CalendarInUse),
            None => {
                self.calendars.remove(name).ok_or(Reject::RuleNotFound)?;
            }
        }
        Ok(is_used)
    }
}

/// Copies for roles and plans.
impl Catalog {
    /// Returns an empty catalog for the jobs of a role. It lists paused jobs too.
    pub(crate) fn for_role() -> Self {
        let mut catalog = Self::default();
        catalog.timetable.division = Division::Loose;
        catalog
    }

    /// Returns the jobs of `own`, with the settings and some of the calendars of this catalog.
    pub(crate) fn view(&self, own: &Self, has_calendar: impl Fn(&str) -> bool, pass: Pass) -> Self {
        let calendars = only(&self.calendars, |name| has_calendar(name));
        let (timezone, zones) = (self.timezone.clone(), Arc::clone(&self.zones));
        let (former_zones, misfire) = (Arc::clone(&self.former_zones), self.misfire);
        Self { calendars, timezone, former_zones, zones, misfire, pass, ..own.clone() }
    }

    /// Returns the time zones and calendars that apply after `edits`, without jobs.
    pub(crate) fn calendars_after<'a>(&self, edits: impl Iterator<Item = &'a Edit>) -> Self {
        let (mut timezone, mut calendars) = (self.timezone.clone(), self.calendars.clone());
        for edit in edits {
            if let Definition::Timezone(zone) = &edit.after.definition {
                timezone.clone_from(zone);
            } else if let Definition::Calendar(name, Some(days)) = &edit.after.definition {
                calendars.insert(name.clone(), Arc::clone(days));
            }
        }
        Self { timezone, calendars, zones: Arc::clone(&self.zones), ..Self::default() }
    }
}

/// Keeps a job in an index for as long as it has a property.
fn index(names: &mut OrdSet<JobName>, name: &JobName, had: bool, has: bool) {
    match (had, has) {
        (false, true) => drop(names.insert(name.clone())),
        (true, false) => drop(names.remove(name)),
        (true, true) | (false, false) => {}
    }
}

fn is_failing(job: &Job) -> bool {
    matches!(job.status, JobStatus::Failed | JobStatus::PartiallyFailed) || job.misses_runs()
}

fn is_late(job: &Job) -> bool {
    !job.late.spans.is_empty()
}
