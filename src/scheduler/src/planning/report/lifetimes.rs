//! The definitions that jobs, calendars and the default time zone had during a period, from the
//! audit log: [`Lifetimes`].
//!
//! The log is read from its newest entry back to the start of the period. It is read further only
//! for the time from which an earlier `@every` counted.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::history::audit_entry::{Act, AuditEntry};
use crate::history::query::{Select, Subject};
use crate::history::retention::DEEDS_PAGE_MAX;
use crate::id::{ExecutionId, JobName};
use crate::model::definitions::{Definition, Edit};
use crate::model::job::{Job, JobSpec};
use crate::schedule::Schedule;
use crate::state::State;
use crate::state::incidents::Correction;
use crate::time::{TICK, Wall};

/// A time before all others.
pub(super) const EARLIEST: Wall = Wall::from_micros(i64::MIN);

/// A time after all others.
pub(super) const LATEST: Wall = Wall::from_micros(i64::MAX);

/// A definition of a job, from one change of its scheduled times to the next.
#[derive(Debug)]
pub(super) struct Version {
    /// The version applies to the scheduled times after this time.
    pub(super) since: Wall,
    /// The version applies to the scheduled times up to and including this time.
    pub(super) until: Wall,
    pub(super) spec: Arc<JobSpec>,
    /// The time from which `@every` counted; `None` if the schedule needs it and it is not known.
    pub(super) anchor: Option<Wall>,
}

impl Version {
    /// Returns a version whose beginning is not known yet.
    fn before(until: Wall, spec: Arc<JobSpec>) -> Self {
        let schedule = Schedule::parse_form(&spec.schedule, &spec.name);
        let needs_anchor = schedule.is_ok_and(|it| it.has_interval() || it.grace().is_some());
        let anchor = (spec.is_child() || !needs_anchor).then_some(Wall::EPOCH);
        Self { since: EARLIEST, until, spec, anchor }
    }

    /// Returns the first and the last moment that it shares with `range`, if there are any.
    pub(super) fn within(&self, (from, to): (Wall, Wall)) -> Option<(Wall, Wall)> {
        Some((from.max(self.since + TICK), to.min(self.until))).filter(|(from, to)| from <= to)
    }
}

/// One job from its creation to its deletion, under all its names.
#[derive(Debug)]
pub(super) struct Lifetime {
    /// The last definition.
    pub(super) spec: Arc<JobSpec>,
    /// The job, unless it was deleted.
    pub(super) job: Option<Arc<Job>>,
    /// The versions, newest first; at least one.
    pub(super) versions: Vec<Version>,
    pub(super) created: Option<Wall>,
    pub(super) deleted: Option<Wall>,
    /// The last deletion of its execution history.
    pub(super) cleared: Option<Wall>,
    /// Its earlier names, newest first, each with the time of the rename.
    pub(super) names: Vec<(JobName, Wall)>,
    /// Its definitions up to this time are not in the audit log.
    pub(super) unknown_until: Option<Wall>,
}

impl Lifetime {
    fn new(job: Option<Arc<Job>>, version: Version) -> Self {
        let (spec, deleted) = (Arc::clone(&version.spec), job.is_none().then_some(version.until));
        let (versions, names) = (vec![version], Vec::new());
        let (created, cleared, unknown_until) = (None, None, None);
        Self { spec, job, versions, created, deleted, cleared, names, unknown_until }
    }

    pub(super) fn oldest(&self) -> &Version {
        &self.versions[self.versions.len() - 1]
    }

    /// Returns whether the job may have existed at or before `time`.
    pub(super) fn begins_by(&self, time: Wall) -> bool {
        self.unknown_until.is_some() || self.oldest().since <= time
    }

    /// Sets the beginning of the oldest version, and returns it. It is before `at` if the clock was
    /// set back.
    fn begin_oldest(&mut self, at: Wall) -> Wall {
        let since = at.min(self.oldest().until);
        if let Some(version) = self.versions.last_mut() {
            version.since = since;
        }
        since
    }

    /// Notes that the schedule of the oldest versions was set at `at`.
    fn set_anchor(&mut self, at: Wall) {
        let open = self.versions.iter_mut().rev().take_while(|it| it.anchor.is_none());
        open.for_each(|version| version.anchor = Some(at));
    }

    /// Notes that the job had the definition `spec` until `at`.
    fn change(&mut self, at: Wall, spec: Arc<JobSpec>) {
        let later = Arc::clone(&self.oldest().spec);
        let is_same = spec.has_times_of(&later)
            && (spec.disabled, &spec.rules().parents) == (later.disabled, &later.rules().parents)
            && !(spec.name != later.name && State::times_depend_on_name(&spec, &later.name));
        if is_same {
            return;
        }
        let mut version = Version::before(self.begin_oldest(at), spec);
        // A job with `@after` keeps its anchor under another schedule, once it has run.
        let mut formers = self.job.iter().flat_map(|job| &job.recent.schedules);
        let is_kept = formers.any(|it| it.until <= at && Some(it.anchor) == self.oldest().anchor);
        match is_kept || version.spec.has_schedule_of(&later) {
            true => version.anchor = self.oldest().anchor,
            false => self.set_anchor(at),
        }
        self.versions.push(version);
    }

    /// Notes that the job was created at `at`. A job from a backup has an earlier anchor: it had
    /// its scheduled times from then on.
    fn create(&mut self, at: Wall) {
        self.set_anchor(at);
        self.created = Some(at);
        let has_schedule = |job: &&Arc<Job>| {
            self.versions.iter().all(|version| version.spec.has_schedule_of(&job.spec))
        };
        let anchor = self.job.as_ref().filter(has_schedule).map(|job| job.anchor);
        self.begin_oldest(anchor.map_or(at, |anchor| anchor.min(at)));
    }
}

/// A change of the default time zone or of a calendar.
#[derive(Debug)]
pub(super) struct SettingChange {
    pub(super) at: Wall,
    /// The name of the calendar; `None` for the time zone.
    pub(super) calendar: Option<String>,
    /// A state with the time zone and the calendars up to the change.
    pub(super) before: State,
}

/// The jobs that exist, and those that were deleted since the start of a period.
#[derive(Debug)]
pub(super) struct Lifetimes {
    /// The jobs that exist, sorted by name; then the deleted ones, the last deleted first.
    pub(super) all: Vec<Lifetime>,
    /// The changes since the start of the period, newest first.
    pub(super) settings: Vec<SettingChange>,
    /// The time of the oldest entry of the audit log, if that is after the start of the period.
    pub(super) log_start: Option<Wall>,
    /// Number of jobs that were created since the start of the period and have deleted themselves.
    /// The number is too high if the state lacks jobs.
    pub(super) ephemeral: u64,
    /// A state with the time zone and the calendars before the entries that were read.
    earlier: State,
    /// The jobs that existed before the entries that were read, by their names then.
    existing: BTreeMap<JobName, usize>,
    /// For each name, the oldest job that was created with it.
    successors: BTreeMap<JobName, usize>,
    corrections: Vec<Correction>,
    from: Wall,
    /// The time of the entry that was read last.
    reached: Wall,
    /// The entry that was read last; `None` when all are read that are needed.
    before: Option<ExecutionId>,
}

impl Lifetimes {
    /// Begins to read the audit log backwards, from `state` at the time `now` to `from`.
    pub(super) fn new(state: &State, from: Wall, now: Wall) -> Self {
        let present = |job: &Arc<Job>| {
            let (spec, anchor) = (Arc::clone(&job.spec), Some(job.anchor));
            let version = Version { since: EARLIEST, until: LATEST, spec, anchor };
            Lifetime::new(Some(Arc::clone(job)), version)
        };
        Self {
            all: state.jobs().map(present).collect(),
            settings: Vec::new(),
            log_start: None,
            ephemeral: 0,
            earlier: state.calendars_after(std::iter::empty()),
            existing: state.jobs().map(|job| job.spec.name.clone()).zip(0..).collect(),
            successors: BTreeMap::new(),
            corrections: state.corrections().to_vec(),
            from,
            reached: now,
            before: Some(ExecutionId {
                claim: state.applied().unwrap_or_default(),
                slot: u32::MAX,
            }),
        }
    }

    /// Returns the query for the next page of the audit log, if one is needed.
    pub(super) fn next_query(&self) -> Option<Select> {
        let before = Some(self.before?);
        Some(Select::Deeds { of: Subject::Anything, before, limit: DEEDS_PAGE_MAX })
    }

    /// Reads the next page of the audit log, which has the newest entries first.
    pub(super) fn read(&mut self, page: &[Arc<AuditEntry>]) {
        // Entries before level 8 lack the earlier values of settings.
        let lacks_value = |entry: &AuditEntry| {
            matches!(entry.act, Act::Timezone | Act::Calendar) && entry.setting.is_none()
        };
        for entry in page {
            let entry = &self.with_real_time(entry);
            (self.before, self.reached) = (Some(entry.id), self.reached.min(entry.at));
            if self.reached >= self.from && lacks_value(entry) {
                return self.end_log();
            }
            self.take(entry);
        }
        let lacks_anchor = |life: &Lifetime| {
            let mut versions = life.versions.iter().take_while(|it| it.until >= self.from);
            versions.any(|version| version.anchor.is_none())
        };
        if page.is_empty() {
            self.end_log();
        } else if self.reached < self.from && !self.all.iter().any(lacks_anchor) {
            self.before = None;
        }
    }

    /// Returns an entry with its real time, if it was written under a date that was corrected.
    fn with_real_time(&self, entry: &Arc<AuditEntry>) -> Arc<AuditEntry> {
        let (mut entry, index) = (Arc::clone(entry), entry.id.claim);
        for it in self.corrections.iter().filter(|it| it.entries.contains(&index)) {
            Arc::make_mut(&mut entry).at = it.real_time(entry.at);
        }
        entry
    }

    /// Returns whether a job had the same parents in a version as now, under any of their names.
    pub(super) fn has_present_parents(&self, life: &Lifetime, version: &Version) -> bool {
        let (now, then) = (&life.spec.rules().parents, &version.spec.rules().parents);
        let present = &self.all[..self.all.partition_point(|life| life.job.is_some())];
        let name_then = |name: &JobName| {
            let parent = &present[present.binary_search_by(|it| it.spec.name.cmp(name)).ok()?];
            parent.names.iter().rfind(|(_, at)| *at >= version.until).map(|(old, _)| old)
        };
        let was_parent =
            |name: &JobName| then.contains(name_then(name).unwrap_or(name)) || then.contains(name);
        now.len() == then.len() && now.iter().all(was_parent)
    }

    /// Notes that nothing is known about changes before the entries that were read.
    fn end_log(&mut self) {
        self.before = None;
        self.log_start = Some(self.reached).filter(|start| *start >= self.from);
        for at in self.existing.values() {
            let life = &mut self.all[*at];
            let unchanged = life.job.as_ref().filter(|job| job.revision.0 == job.created.0);
            if let Some(anchor) = unchanged.map(|job| job.anchor) {
                life.create(anchor);
            } else if let Some(start) = self.log_start {
                life.unknown_until = Some(life.begin_oldest(start));
            }
        }
    }

    fn take(&mut self, entry: &AuditEntry) {
        let Some(name) = &entry.job else { return self.take_setting(entry) };
        let at = self.existing.get(name).copied();
        match (entry.act, at, entry.before.clone()) {
            (Act::Forget, Some(at), _) => {
                self.all[at].cleared = self.all[at].cleared.max(Some(entry.at));
            }
            (Act::Change, Some(at), Some(spec)) => self.all[at].change(entry.at, spec),
            (Act::Create, Some(at), _) => {
                self.existing.remove(name);
                let life = &mut self.all[at];
                let Some(old) = entry.renamed_from() else {
                    life.create(entry.at);
                    self.successors.insert(name.clone(), at);
                    return;
                };
                let spec = JobSpec { name: old.clone(), ..JobSpec::clone(&life.oldest().spec) };
                life.change(entry.at, Arc::new(spec));
                life.names.push((old.clone(), entry.at));
                self.existing.insert(old, at);
            }
            (Act::Create, None, _) if entry.at >= self.from && entry.renamed_from().is_none() => {
                self.ephemeral += 1;
            }
            // The entry about the old name of a renamed job finds the job under that name.
            (Act::Delete, None, Some(spec)) if entry.at >= self.from => {
                // A job that is restored to the same cluster does not have these times again.
                if let Some(life) = self.successors.get(name).map(|at| &mut self.all[*at]) {
                    life.begin_oldest(life.oldest().since.max(entry.at));
                }
                self.existing.insert(name.clone(), self.all.len());
                self.all.push(Lifetime::new(None, Version::before(entry.at, spec)));
            }
            _ => {}
        }
    }

    fn take_setting(&mut self, entry: &AuditEntry) {
        let Some(item) = entry.setting.as_deref().filter(|_| self.reached >= self.from) else {
            return;
        };
        let calendar = if let Definition::Calendar(name, _) = &item.definition {
            Some(name.clone())
        } else if entry.act == Act::Timezone {
            None
        } else {
            return;
        };
        let back = Edit::new(item.clone(), item.clone());
        self.earlier = self.earlier.calendars_after(std::iter::once(&back));
        let before = self.earlier.clone();
        self.settings.push(SettingChange { at: self.reached, calendar, before });
    }
}
