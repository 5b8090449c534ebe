//! The page with the days of a month, shaded by their numbers of runs.

use askama::Template;
use axum::http::HeaderMap;
use axum::response::Response;
use chrono::{Datelike, Months, NaiveDate};
use cronclave_base::time::Wall;

use super::load::{Counted, Load};
use super::local_time::{self, Zone};
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::error::ApiError;

/// Number of shades for days with runs.
const SHADES: u64 = 4;

#[derive(Template)]
#[template(path = "month.html")]
struct Month {
    frame: Frame,
    zone: Zone,
    first: NaiveDate,
    before: NaiveDate,
    after: NaiveDate,
    /// Number of days from Monday to the first of the month.
    blanks: u32,
    days: Vec<Day>,
    is_estimated: bool,
}

struct Day {
    date: NaiveDate,
    runs: Counted,
    shade: u64,
    is_today: bool,
    /// The calendars that have this day as a holiday.
    calendars: String,
}

pub(super) async fn show(headers: HeaderMap, asked: ApiCall) -> Result<Response, ApiError> {
    let day = local_time::day(&asked.params)?;
    let look = Look::at(&asked).await?;
    let zone = Zone::of(&headers, &look.view.state);
    let today = zone.local(look.now).date_naive();
    let first = day.unwrap_or(today).with_day(1).unwrap_or(today);
    let after = first + Months::new(1);
    let bounds: Vec<Wall> =
        first.iter_days().take_while(|day| *day <= after).map(|day| zone.start_of(day)).collect();
    let Load { periods, is_estimated } = Load::of(&asked, &look, &bounds).await;
    // Most days have about the same number, so the shades span the lowest to the highest.
    let counts = || periods.iter().map(|day| day.count).filter(|count| *count > 0);
    let (low, high) = (counts().min().unwrap_or(1), counts().max().unwrap_or(1));
    let days = first.iter_days().zip(periods).map(|(date, runs)| {
        let holidays = look.view.state.calendars().filter(|(_, calendar)| calendar.has(date));
        let names: Vec<&str> = holidays.map(|(name, _)| name.as_str()).take(3).collect();
        let above = runs.count.checked_sub(low);
        let shade = above.map_or(0, |above| 1 + above * SHADES / (high - low + 1));
        Day { date, runs, shade, is_today: date == today, calendars: names.join(", ") }
    });
    page(&Month {
        frame: look.frame("timeline", "Month", "month".to_owned()),
        days: days.collect(),
        blanks: first.weekday().num_days_from_monday(),
        before: first - Months::new(1),
        zone,
        first,
        after,
        is_estimated,
    })
}
