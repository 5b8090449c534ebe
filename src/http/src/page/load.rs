//! Numbers of past and future runs in consecutive hours or days: [`Load`].

use std::sync::Arc;

use cronclave_base::time::Wall;
use cronclave_jobs::history::query::COUNTED_MAX;

use super::formatting::number;
use super::{Look, aside, history, scheduled};
use crate::ApiCall;

/// Consecutive periods with their numbers of runs.
pub(super) struct Load {
    pub(super) periods: Vec<Counted>,
    /// Whether the numbers of future runs come from a sample of the schedules.
    pub(super) is_estimated: bool,
}

/// An hour or a day.
pub(super) struct Counted {
    pub(super) from: Wall,
    /// The URL of the list of its runs.
    pub(super) link: String,
    pub(super) count: u64,
    /// The count as people read it.
    pub(super) text: String,
    /// The count as a percentage of the highest one.
    pub(super) percent: u64,
    pub(super) is_past: bool,
}

impl Load {
    /// Counts the runs between each two neighbours in `bounds`.
    pub(super) async fn of(asked: &ApiCall, look: &Look, bounds: &[Wall]) -> Self {
        let (view, owned, now) = (Arc::clone(&look.view), bounds.to_vec(), look.now);
        let (future, is_estimated) =
            aside(move || scheduled::counts(&view.state, &owned, now)).await;
        let mut periods = Vec::new();
        for (place, future) in future.into_iter().enumerate() {
            let (from, to) = (bounds[place], bounds[place + 1]);
            let past = match from < now {
                true => history::ended(asked, &look.view.state, from, to).await,
                false => 0,
            };
            let count = past + future;
            let text = number(count) + if past >= COUNTED_MAX { "+" } else { "" };
            let link = format!("runs?from={from}&to={to}");
            periods.push(Counted { from, link, count, text, percent: 0, is_past: to <= now });
        }
        let peak = periods.iter().map(|period| period.count).fold(1, u64::max);
        for period in &mut periods {
            period.percent = (period.count * 100).div_ceil(peak);
        }
        Self { periods, is_estimated }
    }
}
