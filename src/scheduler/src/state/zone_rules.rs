//! The time zone rules as data of the cluster. See [`Zones`] for what an update does to a zone.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::command_result::{Applied, Reject};
use super::level::Level;
use super::pass_tasks::{ChangedZones, Times};
use super::turn::Turn;
use crate::jobs::job::JobSpec;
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

    /// Counts the users of time zones, after a job was saved or deleted.
    pub(super) fn count_zone_users(&mut self, old: Option<&JobSpec>, new: Option<&JobSpec>) {
        if let Some((old, new)) = old.zip(new)
            && (&old.schedule, &old.timezone) == (&new.schedule, &new.timezone)
        {
            return;
        }
        for name in new.into_iter().flat_map(zone_names) {
            *self.zone_users.entry(name).or_default() += 1;
        }
        for name in old.into_iter().flat_map(zone_names) {
            let count = self.zone_users.remove(&name).filter(|count| *count > 1);
            self.zone_users.extend(count.map(|count| (name, count - 1)));
        }
    }

    /// Returns the time zone that a job means by `name`.
    fn zone_named<'a>(&'a self, name: &'a str) -> &'a str {
        if is_default_zone(name) { &self.timezone } else { name }
    }

    /// Returns the zones in `changed` under all names that jobs have for them.
    fn as_jobs_name(&self, changed: &BTreeMap<String, Wall>) -> ChangedZones {
        let first = |name: &String| Some((name.clone(), *changed.get(self.zone_named(name))?));
        self.zone_users.keys().filter_map(first).collect()
    }

    /// Returns the first moment from which on the scheduled times of a job may differ, if they
    /// depend on one of the zones.
    pub(crate) fn first_change_of(&self, spec: &JobSpec, zones: &ChangedZones) -> Option<Wall> {
        let first = *zone_names(spec).filter_map(|name| zones.get(&name)).min()?;
        self.has_local_times(spec).then_some(first)
    }

    /// Returns how often jobs name one of the zones: all jobs, or only `spec`.
    pub(crate) fn uses_of(&self, spec: Option<&JobSpec>, zones: &ChangedZones) -> u64 {
        match spec {
            Some(spec) => zone_names(spec).filter(|name| zones.contains_key(name)).count() as u64,
            None => zones.keys().filter_map(|name| self.zone_users.get(name)).sum(),
        }
    }

    /// Replaces the rules at the time `at`, and leaves the jobs as they are.
    pub(crate) fn replace_zones(&mut self, update: &ZoneUpdate, at: Wall) -> ChangedZones {
        let used = self.zone_users.keys().map(|name| self.zone_named(name).to_owned()).collect();
        let (zones, changed) = self.zones.updated(update, at, &used);
        self.zones = Arc::new(zones);
        self.as_jobs_name(&changed)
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
        let changed = self.replace_zones(update, turn.stamp);
        if !changed.is_empty() && !is_planted(Fault::ZoneRulesKeepNextTimes) {
            self.begin_retiming(turn, Times::Zones(changed));
        }
        Ok(Applied::SettingsChanged)
    }

    /// Adapts the zones and their jobs to a clock that was set back to the time stamp of `turn`.
    pub(super) fn put_back_zones(&mut self, turn: &Turn) {
        let (zones, changed) = self.zones.put_back(turn.stamp);
        if zones != *self.zones {
            self.zones = Arc::new(zones);
        }
        let changed = changed.into_iter().map(|name| (name, turn.stamp)).collect();
        let changed = self.as_jobs_name(&changed);
        if !changed.is_empty() {
            self.begin_retiming(turn, Times::Zones(changed));
        }
    }
}

/// Returns the time zones that can affect the scheduled times of a job, as it names them.
fn zone_names(spec: &JobSpec) -> impl Iterator<Item = String> + use<> {
    let prefixes = Schedule::prefix_zones(&spec.schedule, &spec.name);
    prefixes.into_iter().chain([spec.timezone.to_string()])
}
