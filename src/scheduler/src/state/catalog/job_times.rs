//! Which settings the scheduled times of a job depend on, and the job after they have changed.

use super::old_levels;
use super::pass_tasks::{ChangedZones, Times};
use crate::id::Revision;
use crate::model::job::{Job, JobSpec};
use crate::model::served_times::Served;
use crate::schedule::{Schedule, is_default_zone};
use crate::state::level::Level;
use crate::time::{TICK, Wall};

/// Returns whether the scheduled times of a job depend on a setting.
pub(crate) fn depends_on(spec: &JobSpec, times: &Times, level: Level) -> bool {
    match times {
        Times::DefaultZone if level < Level::ZONE_RULES => {
            old_levels::follows_default_zone(spec, level)
        }
        Times::DefaultZone => uses_default_zone(spec) && has_local_times(spec, level),
        Times::Calendar(name) => spec.rules().calendars.contains(name),
        Times::Zones(zones) => first_change_of(spec, zones, level).is_some(),
    }
}

pub(crate) fn uses_default_zone(spec: &JobSpec) -> bool {
    let prefixes = || Schedule::prefix_zones(&spec.schedule, &spec.name);
    is_default_zone(&spec.timezone) || prefixes().iter().any(|name| is_default_zone(name))
}

pub(crate) fn first_change_of(spec: &JobSpec, zones: &ChangedZones, level: Level) -> Option<Wall> {
    let first = *zone_names(spec).filter_map(|name| zones.get(&name)).min()?;
    has_local_times(spec, level).then_some(first)
}

/// Returns whether the scheduled times of a job depend on its time zone. An interval has no fixed
/// times of the day, but the days of a calendar begin and end with the time zone.
fn has_local_times(spec: &JobSpec, level: Level) -> bool {
    !spec.rules().calendars.is_empty() || !is_interval(spec, level)
}

/// Returns whether all schedules of a job are intervals. Otherwise the times of the day count.
pub(crate) fn is_interval(spec: &JobSpec, level: Level) -> bool {
    if level < Level::ZONE_RULES {
        return old_levels::counted_as_interval(spec);
    }
    Schedule::parse_form(&spec.schedule, &spec.name).is_ok_and(|it| it.is_interval())
}

/// Returns the time zones that can affect the scheduled times of a job, as it names them.
pub(crate) fn zone_names(spec: &JobSpec) -> impl Iterator<Item = String> + use<> {
    let prefixes = Schedule::prefix_zones(&spec.schedule, &spec.name);
    prefixes.into_iter().chain([spec.timezone.to_string()])
}

/// Returns the job after an entry at `stamp` has changed its time zone or calendars. What is due by
/// then stays due, and the leader recomputes the rest.
pub(crate) fn asked_anew(job: &Job, revision: Revision, stamp: Wall, level: Level) -> Job {
    // Claims in progress were made for the old times. The new revision makes them invalid.
    let mut job = Job { revision, ..job.clone() };
    if job.next.is_none_or(|next| next > stamp) {
        job.served.pass_over(job.cursor, job.cursor, job.cursor.max(stamp));
        job.cursor = job.cursor.max(stamp);
        job.ask_next();
    }
    if level < Level::KEPT_TIMES {
        job.served = Served::nothing(job.cursor);
    }
    job
}

/// Returns the job after the clock was set back from `from` to `to`, which is before its cursor.
pub(crate) fn put_back(job: &Job, is_interval: bool, from: Wall, to: Wall) -> Job {
    let mut job = job.clone();
    // Its former schedules would no longer end where the present one begins.
    let changed = job.recent.schedules.last().map(|it| it.until.max(job.anchor));
    if changed.is_some_and(|changed| is_interval || changed > to) {
        job.recent.edit(|recent| recent.schedules.clear());
    }
    if is_interval {
        job.anchor = moved(job.anchor, from, to);
        job.cursor = moved(job.cursor, from, to);
        job.served = Served::nothing(job.cursor);
        job.late.edit(|late| {
            for span in &mut late.spans {
                (span.first, span.last) = (moved(span.first, from, to), moved(span.last, from, to));
            }
        });
    } else {
        let (cursor, ahead) = job.late.edit(|late| late.put_back(to));
        job.served.pass_over(job.cursor, job.cursor, cursor);
        for span in ahead {
            job.served.remove(span.first - TICK, span.last);
        }
        job.anchor = job.anchor.min(cursor);
        job.cursor = cursor;
    }
    job.ask_next();
    job
}

/// Returns the job after the clock has come back from a wrong date in the past. No time up to
/// `decided` is due or late.
pub(crate) fn put_forward(job: &Job, decided: Wall, anchor: Wall) -> Job {
    let mut job = job.clone();
    if job.cursor < decided {
        job.served.pass_over(job.cursor, job.cursor, decided);
        (job.cursor, job.anchor) = (decided, job.anchor.max(anchor));
        job.late.edit(|late| {
            late.spans.clear();
            late.reason.clear();
        });
        job.ask_next();
    }
    job
}

/// Returns the time that is as far from `to` as `at` is from `from`.
pub(crate) fn moved(at: Wall, from: Wall, to: Wall) -> Wall {
    let distance = at.as_micros().saturating_sub(from.as_micros());
    Wall::from_micros(to.as_micros().saturating_add(distance))
}
