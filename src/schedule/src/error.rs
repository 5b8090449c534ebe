//! Errors in the text of a schedule.

use super::duration::DurationError;
use super::read::FieldProblem;
use super::{SCHEDULE_LEN_MAX, SCHEDULES_MAX};

/// Error in the text of a schedule. The wording is that of Dkron and robfig/cron where they have
/// one, and each error that a user can correct shows a valid example.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    /// The text is empty.
    #[error("empty spec string")]
    Empty,
    /// A schedule is longer than [`SCHEDULE_LEN_MAX`].
    #[error("schedule has {0} bytes, at most {SCHEDULE_LEN_MAX} are allowed")]
    TooLong(usize),
    /// The expression has neither five fields nor six.
    #[error("expected 5 or 6 fields, found {found}: [{fields}]{hint}")]
    FieldCount {
        /// Number of fields.
        found: usize,
        /// The fields as written.
        fields: String,
        /// What was probably meant, after a semicolon.
        hint: String,
    },
    /// A field is not valid.
    #[error("{field}: {problem}: {item}; expected {expected}")]
    Field {
        /// Name of the field.
        field: &'static str,
        /// The invalid item in the field's list.
        item: String,
        /// Description of the problem.
        problem: FieldProblem,
        /// Values that the field accepts, with an example.
        expected: &'static str,
    },
    /// The word after `@` is not known.
    #[error(
        "unrecognized descriptor: {0}; known are @yearly, @annually, @monthly, @weekly, @daily, \
         @midnight, @hourly, @minutely, @every <duration>, @at <RFC 3339 time>, \
         @after <RFC 3339 time> <grace>, @manually"
    )]
    Descriptor(String),
    /// `@every` is followed by something other than a duration.
    #[error("failed to parse duration {text}: {error}; expected for example @every 1h30m")]
    Every {
        /// The whole text.
        text: String,
        /// The error in the duration.
        error: DurationError,
    },
    /// `@at` is followed by something other than a time, or `@every` with a first date is not
    /// valid.
    #[error("failed to parse date {text}: {reason}; expected for example {}", date_example(.text))]
    At {
        /// The whole text.
        text: String,
        /// The error in the time.
        reason: String,
    },
    /// The time zone is not in the database.
    #[error("provided bad location {name}: unknown time zone {name}{}", near_text(*.near))]
    UnknownZone {
        /// The given name.
        name: String,
        /// A similar name that is in the database.
        near: Option<&'static str>,
    },
    /// Nothing follows the time zone after `TZ=` or `CRON_TZ=`.
    #[error("no schedule after the time zone in {0}; expected for example TZ=UTC 0 0 2 * * *")]
    ZoneAlone(String),
    /// The calendar rejected fields that had been accepted. This does not happen in this version.
    #[error("the calendar refuses {0}")]
    Untranslatable(String),
    /// `@after` is followed by something other than a time and a duration.
    #[error(
        "failed to parse {text}: {reason}; expected for example @after 2026-11-23T02:00:00Z <PT2H, \
         which runs up to 2 hours late if the job is saved late"
    )]
    After {
        /// The whole text.
        text: String,
        /// The error in it.
        reason: String,
    },
    /// `@reboot`.
    #[error(
        "@reboot is not supported, because a cluster does not boot as a whole; to run the job once \
         now, save it with the schedule @manually and ?runoncreate; to run a command at each boot \
         of a machine, use systemd or the crontab of that machine"
    )]
    Reboot,
    /// The text contains more than [`SCHEDULES_MAX`] schedules.
    #[error("{0} schedules, at most {SCHEDULES_MAX} are allowed for one job")]
    TooMany(usize),
}

impl ScheduleError {
    pub(super) fn field_count(parts: &[&str]) -> Self {
        let is_year = |text: &&&str| {
            matches!(**text, "*" | "?") || text.starts_with("20") || text.starts_with("19")
        };
        let hint = if parts.iter().any(|part| part.starts_with(',') || part.ends_with(',')) {
            "; write lists without spaces, as in 30,45".to_owned()
        } else if parts.len() == 7 && parts.last().is_some_and(|last| is_year(&last)) {
            format!(
                "; there is no field for the year: write {}, and set the job's starts_at and \
                 expires_at, or @at 2026-11-23T02:00:00Z for a single run",
                parts[..6].join(" ")
            )
        } else {
            "; expected for example 30 2 * * 1-5 (minute, hour, day, month, weekday) or \
             0 30 2 * * 1-5 (with the second first)"
                .to_owned()
        };
        Self::FieldCount { found: parts.len(), fields: parts.join(" "), hint }
    }
}

fn date_example(text: &str) -> &'static str {
    match text.get(..6).is_some_and(|word| word.eq_ignore_ascii_case("@every")) {
        true => "@every 2 weeks from 2027-01-04 09:00",
        false => "@at 2026-11-23T02:00:00Z",
    }
}

fn near_text(near: Option<&'static str>) -> String {
    near.map_or_else(String::new, |name| format!("; did you mean {name}?"))
}
