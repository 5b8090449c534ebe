//! The time zone rules in the reference model: [`RulesInEffect`].
//!
//! The model knows what the clocks of the zone have shown: the old time up to an update, and the
//! new time after it. Its [schedules](crate::check::schedule) watch these clocks second by second.

use cronclave_core::schedule::{Replaces, ZoneUpdate, Zones};
use cronclave_core::time::Wall;

use super::job_times::ask_anew;
use super::state::Model;
use super::steps::EntryContext;
use crate::check::schedule::offset_after;
use crate::plan::CHANGING_ZONE;

/// The releases that a cluster has had, and their effect on [`CHANGING_ZONE`].
#[derive(Debug, Default)]
pub(crate) struct RulesInEffect {
    version: String,
    newest: String,
    /// Each offset in seconds, after the second from which it applies. Before the first, the zone
    /// has its real offset.
    pub(crate) offsets: Vec<(i64, i64)>,
}

impl Model {
    /// Returns whether the cluster takes the rules.
    pub(super) fn update_zone_rules(
        &mut self,
        context: &mut EntryContext<'_>,
        update: &ZoneUpdate,
    ) -> bool {
        let (rules, version) = (&mut self.zone_rules, update.rules.version().to_owned());
        let is_refused = (update.replaces == Replaces::Older && version <= rules.newest)
            || (update.replaces == Replaces::NotNewer && version < rules.version);
        if is_refused {
            return false;
        }
        rules.newest = version.clone().max(rules.newest.clone());
        rules.version = version;
        let zone = Zones::of(update.rules.clone()).get_or_utc(CHANGING_ZONE);
        let offset = i64::from(zone.local(context.stamp).offset().local_minus_utc());
        let from = context.stamp.as_secs() + 1;
        // After the clock was set back, earlier updates can lie ahead.
        let stays = !rules.offsets.is_empty()
            && offset_after(&rules.offsets, from) == offset
            && rules.offsets.iter().all(|it| it.0 <= from || it.1 == offset);
        rules.offsets.retain(|(since, _)| *since < from);
        rules.offsets.push((from, offset));
        if !self.jobs.values().any(|job| *job.spec.timezone == CHANGING_ZONE) {
            self.zone_rules.offsets = vec![(i64::MIN, offset)];
        } else if !stays {
            self.follow_zone_rules(context);
        }
        true
    }

    /// The clock was set back to `to`. Updates that then lie more than a day ahead apply at once.
    pub(super) fn put_back_zone_rules(&mut self, context: &mut EntryContext<'_>, to: Wall) {
        let offsets = &self.zone_rules.offsets;
        let Some(&(from, offset)) = offsets.last() else { return };
        let has_past = offsets[0].0 > i64::MIN || offsets.iter().any(|it| it.1 != offset);
        if has_past && from > to.as_secs() + 86_400 {
            self.zone_rules.offsets = vec![(i64::MIN, offset)];
            let (index, slot, steps) = (context.index, context.slot, &mut *context.steps);
            self.follow_zone_rules(&mut EntryContext {
                copies: &[],
                index,
                stamp: to,
                slot,
                steps,
            });
        }
    }

    fn follow_zone_rules(&mut self, context: &mut EntryContext<'_>) {
        for job in self.jobs.values_mut().filter(|job| *job.spec.timezone == CHANGING_ZONE) {
            ask_anew(context, job, self.level);
        }
    }
}
