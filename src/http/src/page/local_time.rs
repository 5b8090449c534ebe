//! Days and hours in the time zone of the browser, which a script reports in a cookie.

use std::time::Duration;

use axum::http::{HeaderMap, header};
use chrono::{DateTime, Datelike, FixedOffset, NaiveDate, NaiveTime, Timelike};
use cronclave_base::time::Wall;
use cronclave_scheduler::state::State;

use crate::error::ApiError;
use crate::query::{Params, invalid};

pub(super) const HOUR: Duration = Duration::from_secs(3_600);

/// The time zone of a page.
pub(super) struct Zone(pub(super) cronclave_schedule::Zone);

impl Zone {
    /// Returns the time zone of the browser. Without scripts it is UTC, like all times on a page.
    pub(super) fn of(headers: &HeaderMap, state: &State) -> Self {
        let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
        let mut cookies = lines.flat_map(|line| line.split(';'));
        let name = cookies.find_map(|cookie| cookie.trim().strip_prefix("cronclave-zone="));
        Self(state.zones().get_or_utc(name.unwrap_or_default()))
    }

    pub(super) fn local(&self, at: Wall) -> DateTime<FixedOffset> {
        self.0.local(at)
    }

    /// Returns the start of the local hour that contains `at`.
    pub(super) fn hour_of(&self, at: Wall) -> Wall {
        let since = self.local(at).num_seconds_from_midnight() % 3_600;
        Wall::from_secs(at.as_secs() - i64::from(since))
    }

    /// Returns the start of a day, which is after midnight if the clock skips that.
    pub(super) fn start_of(&self, day: NaiveDate) -> Wall {
        let midnight = day.and_time(NaiveTime::MIN);
        self.0.first_at(midnight).unwrap_or_else(|| Wall::from_utc(&midnight.and_utc()))
    }
}

/// Reads the parameter `day`.
pub(super) fn day(params: &Params) -> Result<Option<NaiveDate>, ApiError> {
    let read = |text: &str| {
        let day = text.trim().parse::<NaiveDate>().ok();
        day.filter(|day| (1970..=9998).contains(&day.year()))
            .ok_or_else(|| invalid("day", text, "a date such as 2026-12-24, from 1970 to 9998"))
    };
    params.value("day").map(read).transpose()
}
