//! The time zone rules as data of the cluster. See `Zones` for what an update does to a zone.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Catalog;
use super::pass_tasks::ChangedZones;
use crate::schedule::{ZoneUpdate, is_default_zone};
use crate::time::Wall;

/// The most former default time zones.
const FORMER_ZONES_MAX: usize = 8;

impl Catalog {
    /// Sets the default time zone. Returns whether it was another one.
    pub(crate) fn set_timezone(&mut self, timezone: &str) -> bool {
        std::mem::replace(&mut self.timezone, timezone.to_owned()) != timezone
    }

    /// Remembers that the default time zone ends at `until`, for the dates of past times.
    pub(crate) fn remember_zone(&mut self, until: Wall) {
        let all = Arc::make_mut(&mut self.former_zones);
        all.drain(..all.len().saturating_sub(FORMER_ZONES_MAX - 1));
        all.push((until, self.timezone.clone()));
    }

    /// Replaces the rules at the time `at`, and leaves the jobs as they are.
    pub(crate) fn replace_zones(&mut self, update: &ZoneUpdate, at: Wall) -> ChangedZones {
        let used = self.zone_users.keys().map(|name| self.zone_named(name).to_owned()).collect();
        let (zones, changed) = self.zones.updated(update, at, &used);
        self.zones = Arc::new(zones);
        self.as_jobs_name(&changed)
    }

    /// Adapts the zones to a clock that was set back to `to`, and leaves the jobs as they are.
    pub(crate) fn put_back_zones(&mut self, to: Wall) -> ChangedZones {
        for (until, _) in Arc::make_mut(&mut self.former_zones) {
            *until = to.min(*until);
        }
        let (zones, changed) = self.zones.put_back(to);
        if zones != *self.zones {
            self.zones = Arc::new(zones);
        }
        self.as_jobs_name(&changed.into_iter().map(|name| (name, to)).collect())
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
}
