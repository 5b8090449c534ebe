//! The time zone rules as data of the cluster. See [`Zones`] for what an update does to a zone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::command_result::{Applied, Reject};
use super::level::Level;
use super::turn::Turn;
use crate::jobs::job::{Job, JobSpec};
use crate::planted::{Fault, is_planted};
use crate::schedule::{Schedule, Zone, ZoneUpdate, Zones, is_default_zone};
use crate::state::State;
use crate::time::Wall;

impl State {
    /// Returns the time zones, by the rules that are in effect.
    pub fn zones(&self) -> &Arc<Zones> {
        &self.zones
    }

    /// Returns the time zone of jobs without one of their own.
    pub fn default_zone(&self) -> Zone {
        self.zones.get_or_utc(&self.timezone)
    }

    /// Returns whether the cluster can take this update now, and would.
    pub fn wants_zone_rules(&self, update: &ZoneUpdate) -> bool {
        self.level >= Level::ZONE_RULES && self.zones.accepts(update)
    }

    /// Returns whether the default time zone can affect the scheduled times of a job.
    pub(crate) fn uses_default_zone(spec: &JobSpec) -> bool {
        let prefixes = || Schedule::prefix_zones(&spec.schedule, &spec.name);
        is_default_zone(&spec.timezone) || prefixes().iter().any(|name| is_default_zone(name))
    }

    /// Returns the names of the time zones that can affect the scheduled times of a job.
    fn zones_of(&self, spec: &JobSpec) -> Vec<String> {
        let mut names = Schedule::prefix_zones(&spec.schedule, &spec.name);
        names.push(spec.timezone.to_string());
        for name in names.iter_mut().filter(|name| is_default_zone(name)) {
            name.clone_from(&self.timezone);
        }
        names
    }

    /// Returns the jobs whose scheduled times depend on the zones in `changed`, each with the
    /// earliest of the times that these zones have there.
    fn jobs_in(&self, changed: &BTreeMap<String, Wall>) -> Vec<(Arc<Job>, Wall)> {
        if changed.is_empty() {
            return Vec::new();
        }
        let affected = |job: &Arc<Job>| {
            let names = self.zones_of(&job.spec);
            let first = names.iter().filter_map(|name| changed.get(name)).min()?;
            self.has_local_times(&job.spec).then(|| (Arc::clone(job), *first))
        };
        self.jobs.values().filter_map(affected).collect()
    }

    /// Replaces the rules at the time `at`, and leaves the jobs as they are. Returns the jobs whose
    /// scheduled times may change, each with the first moment at which its zone differs.
    pub(crate) fn replace_zones(&mut self, update: &ZoneUpdate, at: Wall) -> Vec<(Arc<Job>, Wall)> {
        let mut used = BTreeSet::new();
        for job in self.jobs.values() {
            used.extend(self.zones_of(&job.spec));
        }
        let (zones, changed) = self.zones.updated(update, at, &used);
        self.zones = Arc::new(zones);
        self.jobs_in(&changed)
    }

    /// Takes new rules. What is due by now stays due.
    pub(super) fn set_zone_rules(
        &mut self,
        turn: &Turn,
        update: &ZoneUpdate,
    ) -> Result<Applied, Reject> {
        if !self.zones.accepts(update) {
            return Err(Reject::OlderZoneRules);
        }
        for (job, _) in self.replace_zones(update, turn.stamp) {
            if !is_planted(Fault::ZoneRulesKeepNextTimes) {
                self.ask_anew(turn, &job);
            }
        }
        Ok(Applied::SettingsChanged)
    }

    /// Adapts the zones to a clock that was set back to `to`. Returns the jobs whose scheduled
    /// times may change by that.
    pub(super) fn put_back_zones(&mut self, to: Wall) -> Vec<(Arc<Job>, Wall)> {
        let (zones, changed) = self.zones.put_back(to);
        if zones != *self.zones {
            self.zones = Arc::new(zones);
        }
        self.jobs_in(&changed.into_iter().map(|name| (name, to)).collect())
    }
}
