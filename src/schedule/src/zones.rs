//! The time zones of a cluster, and the replacement of their rules: [`Zones`].
//!
//! New rules never change the past. A zone keeps the offsets that it had up to the update, and has
//! the new ones from the next second on. For schedules that is an ordinary change of the clocks: a
//! local time that has just run does not run again, and one that the update skips runs at once.
//!
//! **Invariants**
//! - A cluster that has no rules yet uses release 2025b, as the servers up to version 0.4.0 do. So
//!   leaders of different versions agree during an upgrade.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use chrono::Datelike;
use chrono_tz::Tz;
use serde::{Deserialize, Serialize};

use super::ScheduleError;
use super::zone::{PastOffsets, Zone};
use super::zone_hints::suggest;
use super::zone_rules::{Release, ZoneRules};
use crate::time::Wall;

/// How far back the earlier offsets of a zone are kept, in seconds. Late runs are younger.
const PAST_SECS: i64 = 400 * 86_400;

/// 2099-01-01: the end of the comparison of two zones. The compiled rules end in that year.
const COMPARED_UNTIL_SECS: i64 = 4_070_908_800;

/// Age from which on rules count as old. IANA publishes several releases in most years.
const OLD_AFTER: Duration = Duration::from_secs(366 * 86_400);

static BUILT_IN: LazyLock<Zones> = LazyLock::new(|| Zones::of(ZoneRules::built_in()));

/// A request to replace the time zone rules of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ZoneUpdate {
    /// The new rules.
    pub rules: Arc<ZoneRules>,
    /// The origin of the rules, for people.
    pub source: String,
    /// The rules that the new ones may replace.
    pub replaces: Replaces,
}

impl ZoneUpdate {
    /// Returns the request to use `rules`, which come from `source`.
    pub fn new(rules: Arc<ZoneRules>, source: String, replaces: Replaces) -> Self {
        Self { rules, source, replaces }
    }
}

/// The rules that an update may replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Replaces {
    /// Older ones, unless the cluster had this release or a later one before. Servers offer their
    /// rules in this way, so they do not take back the choice of an operator.
    Older,
    /// Older ones, and those of the same release.
    NotNewer,
    /// All rules.
    Any,
}

/// The time zone rules that are in effect in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Zones {
    rules: Option<Arc<ZoneRules>>,
    source: String,
    /// The time at which the release came into effect.
    since: Wall,
    /// The latest release that was ever in effect.
    newest: String,
    /// The earlier offsets of the zones that jobs used at the last update, where they differ.
    past: BTreeMap<String, Arc<PastOffsets>>,
}

impl Zones {
    /// Returns the zones by the rules that are built into this program.
    pub fn built_in() -> &'static Self {
        &BUILT_IN
    }

    /// Returns the zones by these rules, without a past of their own.
    pub fn of(rules: Arc<ZoneRules>) -> Self {
        Self { newest: rules.version().to_owned(), rules: Some(rules), ..Self::default() }
    }

    /// Finds a time zone by its IANA name.
    ///
    /// # Errors
    /// As [`parse_zone`](super::parse_zone).
    pub fn get(&self, name: &str) -> Result<Zone, ScheduleError> {
        if name == "UTC" {
            return Ok(Zone::UTC);
        }
        let compiled = || name.parse::<Tz>().ok().map(Zone::compiled);
        match self.rules.as_ref().and_then(|rules| rules.get(name)).or_else(compiled) {
            Some(zone) => Ok(zone.with_past(self.past.get(name).cloned())),
            None => Err(ScheduleError::UnknownZone { name: name.to_owned(), near: suggest(name) }),
        }
    }

    /// Returns the time zone with this name, or UTC for an empty or unknown name.
    pub fn get_or_utc(&self, name: &str) -> Zone {
        if name.is_empty() { Zone::UTC } else { self.get(name).unwrap_or(Zone::UTC) }
    }

    /// Returns the rules, or `None` before the first update.
    pub fn rules(&self) -> Option<&Arc<ZoneRules>> {
        self.rules.as_ref()
    }

    /// Returns the release that is in effect, such as `2026f`.
    pub fn version(&self) -> &str {
        self.rules.as_ref().map_or(chrono_tz::IANA_TZDB_VERSION, |rules| rules.version())
    }

    /// Returns the origin of the rules, and when their release came into effect. `None` before the
    /// first update.
    pub fn origin(&self) -> Option<(&str, Wall)> {
        self.rules.as_ref().map(|_| (self.source.as_str(), self.since))
    }

    /// Returns whether the release is certainly more than a year old. Its name has only the year.
    #[doc(hidden)]
    pub fn is_old(&self, now: Wall) -> bool {
        let Some(release) = self.rules.as_ref().and_then(|it| Release::of(it.version())) else {
            return false;
        };
        let year = |at: Wall| at.to_utc().map_or(0, |at| at.year());
        // A cluster whose clock was far behind cannot have got the release that early.
        let is_long_here = year(self.since) >= release.year && self.since + OLD_AFTER < now;
        is_long_here || year(now) > release.year + 1
    }

    /// Returns whether `update` may replace the rules.
    pub fn accepts(&self, update: &ZoneUpdate) -> bool {
        match update.replaces {
            Replaces::Older => update.rules.is_newer_than(&self.newest),
            Replaces::NotNewer => {
                Release::of(update.rules.version()) >= Release::of(self.version())
            }
            Replaces::Any => true,
        }
    }

    /// Returns the zones after `update` at the time `at`. `used` are the zones that jobs use. The
    /// second result has those of them whose future changes, each with its first different moment.
    #[doc(hidden)]
    pub fn updated(
        &self,
        update: &ZoneUpdate,
        at: Wall,
        used: &BTreeSet<String>,
    ) -> (Self, BTreeMap<String, Wall>) {
        let mut new = Self::of(Arc::clone(&update.rules));
        if !update.rules.is_newer_than(&self.newest) {
            new.newest.clone_from(&self.newest);
        }
        let is_same_release = self.rules.is_some() && self.version() == new.version();
        new.since = if is_same_release { self.since } else { at };
        new.source.clone_from(&update.source);
        let (until, mut changed) = (at.as_secs() + 1, BTreeMap::new());
        for name in used {
            let (Ok(before), Ok(after)) = (self.get(name), new.get(name)) else { continue };
            if before.first_difference(&after, until - PAST_SECS, until - 1).is_some() {
                let past = PastOffsets::of(&before, until - PAST_SECS, until);
                new.past.insert(name.clone(), Arc::new(past));
            }
            if let Some(first) = before.first_difference(&after, until, COMPARED_UNTIL_SECS) {
                changed.insert(name.clone(), Wall::from_secs(first));
            }
        }
        (new, changed)
    }

    /// Returns the zones after the cluster's clock was set back to `to`, and the names of those
    /// that change. An update more than a day ahead of `to` was stamped by a wrong clock, and the
    /// old offsets must not last until then.
    #[doc(hidden)]
    pub fn put_back(&self, to: Wall) -> (Self, BTreeSet<String>) {
        let mut zones = Self { since: self.since.min(to), ..self.clone() };
        let ahead = zones.past.extract_if(.., |_, past| past.until > to.as_secs() + 86_400);
        let names = ahead.map(|(name, _)| name).collect();
        (zones, names)
    }
}
