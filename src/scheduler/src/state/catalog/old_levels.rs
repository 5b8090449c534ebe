//! How clusters below [`Level::ZONE_RULES`] read schedules.

use crate::model::job::JobSpec;
use crate::schedule::is_default_zone;
use crate::state::level::Level;

/// Returns whether a change of the default time zone changes the scheduled times of a job.
pub(super) fn follows_default_zone(spec: &JobSpec, level: Level) -> bool {
    let has_calendars = level >= Level::ACCESS && !spec.rules().calendars.is_empty();
    is_default_zone(&spec.timezone) && (has_calendars || !counted_as_interval(spec))
}

/// Returns whether the versions up to 0.4.0 take a schedule for an interval. They are wrong about
/// some comments, but their log entries must have the same effect on every server.
pub(super) fn counted_as_interval(spec: &JobSpec) -> bool {
    let lines = spec.schedule.lines().filter_map(|line| line.split(" #").next());
    let parts = lines.flat_map(|line| line.split(';')).map(str::trim);
    let mut parts = parts.filter(|part| !part.is_empty()).peekable();
    parts.peek().is_some() && parts.all(|part| part.to_ascii_lowercase().contains("@every"))
}
