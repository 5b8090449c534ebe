//! The page that answers what failed in a period: filters, bars over time, and the runs of all
//! jobs.

use std::time::Duration as Span;

use askama::Template;
use axum::http::HeaderMap;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_jobs::model::execution::Execution;

use super::formatting::{Moment, Pager, Run, address, counted, number};
use super::local_time::Zone;
use super::trend::Chart;
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::api::runs::run_filter::{OUTCOMES, PERIOD_MAX, RunFilter};
use crate::api::runs::run_search::{error_lines, search};
use crate::api::runs::run_tally::{Counts, Entry, Tally, end_of};
use crate::error::ApiError;
use crate::query::Params;

/// Number of rows on a page.
const ROWS: usize = 50;

/// Maximum number of bars, and of the times that are written below them.
const BARS_MAX: u64 = 60;
const TICKS_MAX: u64 = 5;

/// The lengths of bars in seconds. Each is a round time.
const STEPS: [u64; 18] = [
    1, 5, 15, 30, 60, 120, 300, 600, 900, 1_800, 3_600, 7_200, 10_800, 21_600, 43_200, 86_400,
    172_800, 604_800,
];

/// The least height of a part of a bar in percent, so that one failure among thousands shows.
const HEIGHT_MIN: u64 = 4;

/// The periods that end now: the parameter `since`, and the title.
const PERIODS: [(&str, &str); 5] = [
    ("1h", "1 hour"),
    ("", "12 hours"),
    ("24h", "24 hours"),
    ("168h", "7 days"),
    ("720h", "30 days"),
];

/// The parameters that links keep.
const KEPT: [&str; 8] = ["since", "until", "outcome", "job", "label", "node", "team", "each"];

#[derive(Template)]
#[template(path = "explorer.html")]
struct Explorer<'a> {
    frame: Frame,
    params: &'a Params,
    zone: Zone,
    since: Moment,
    until: Moment,
    /// The URL of a period that is three times as long.
    wider: Option<String>,
    /// The number of executions for each outcome that occurs.
    outcomes: Vec<(&'static str, String)>,
    jobs: String,
    /// From when on executions are counted, and the URL of the rest, if the search was cut.
    cut: Option<(Moment, String)>,
    warnings: Vec<String>,
    bars: Vec<Bar>,
    /// The numbers at the top and in the middle of the axis.
    axis: [String; 2],
    durations: Option<Chart>,
    is_by_job: bool,
    rows: Vec<Row>,
    pager: Pager,
}

impl Explorer<'_> {
    fn param(&self, key: &str) -> &str {
        self.params.value(key).unwrap_or_default()
    }

    fn link(&self, key: &str, value: &str) -> String {
        with(self.params, &[(key, value)])
    }

    /// Returns the periods that end now: the URL, the title, and whether it is the one shown.
    fn periods(&self) -> Vec<(String, &'static str, bool)> {
        let period = |(since, title)| {
            let is_shown = (self.param("since"), self.param("until")) == (since, "");
            (with(self.params, &[("since", since), ("until", "")]), title, is_shown)
        };
        PERIODS.map(period).into()
    }

    /// Returns the values of the filter for outcomes, with their titles.
    fn choices(&self) -> Vec<(&str, &str)> {
        let mut all = vec![("", "All"), ("failed,lost,missed", "Failed, lost or missed")];
        all.extend(OUTCOMES.map(|it| (it.as_str(), it.as_str())));
        let chosen = self.param("outcome");
        all.extend(all.iter().all(|it| it.0 != chosen).then_some((chosen, chosen)));
        all
    }
}

/// The executions that ended in a part of the period.
struct Bar {
    start: Wall,
    link: String,
    text: String,
    /// The time that is written below it; mostly empty.
    tick: String,
    /// The heights of the whole bar and of its failures, in percent.
    height: u64,
    failed: u64,
}

struct Row {
    run: Run,
    ended: Moment,
    /// The executions of its job in words, and the URL of their list.
    count: String,
    all: String,
    line: String,
}

/// Returns the URL of this page with some parameters changed.
fn with(params: &Params, changed: &[(&str, &str)]) -> String {
    let kept = KEPT.iter().filter(|key| changed.iter().all(|it| it.0 != **key));
    let kept = kept.flat_map(|key| params.values(key).map(move |value| (*key, value)));
    address("history", &kept.chain(changed.iter().copied()).collect::<Vec<_>>())
}

fn period_link(params: &Params, since: Wall, until: Wall) -> String {
    with(params, &[("since", &since.to_string()), ("until", &until.to_string())])
}

/// Returns the length of the bars of a period in seconds, and their starts. These are round times
/// in `zone`.
fn divide(filter: &RunFilter, zone: &Zone) -> (u64, Vec<(Wall, Counts)>) {
    let secs = filter.until.saturating_since(filter.since).as_secs();
    let step = STEPS.into_iter().find(|step| secs / step <= BARS_MAX).unwrap_or(STEPS[17]);
    let first =
        Wall::from_secs(filter.since.as_secs()) - Span::from_secs(past(zone, filter.since, step));
    let starts = (0..).map(|place| first + Span::from_secs(step * place));
    (step, starts.take_while(|it| *it < filter.until).map(|it| (it, Counts::default())).collect())
}

/// Returns the seconds since the last multiple of `step` on the clocks of `zone`.
fn past(zone: &Zone, at: Wall, step: u64) -> u64 {
    zone.local(at).naive_local().and_utc().timestamp().unsigned_abs() % step
}

/// Returns the bars, and the number at the top of their axis.
fn bars(
    (params, filter, zone): (&Params, &RunFilter, &Zone),
    step: u64,
    parts: &[(Wall, Counts)],
) -> (Vec<Bar>, u64) {
    let most = parts.iter().map(|(_, counts)| counts.all).max().unwrap_or(0).max(2);
    let top = most.next_multiple_of(2 * 10_u64.pow(most.ilog10()).div_ceil(10));
    let height = |count: u64| match count {
        0 => 0,
        _ => (count.saturating_mul(100) / top).max(HEIGHT_MIN),
    };
    let least = step * (parts.len() as u64).div_ceil(TICKS_MAX);
    let every =
        STEPS.into_iter().find(|it| *it >= least && it.is_multiple_of(step)).unwrap_or(least);
    let format = match every {
        0..60 => "%H:%M:%S",
        60..21_600 => "%H:%M",
        21_600..86_400 => "%a %H:%M",
        _ => "%-d %b",
    };
    let bar = |&(start, Counts { all, failures }): &(Wall, Counts)| {
        let (local, end) = (zone.local(start), start + Span::from_secs(step));
        let is_round = past(zone, start, every) < step;
        let (time, all_text) = (local.format("%-d %b %H:%M:%S"), counted(all, "execution"));
        Bar {
            start,
            link: period_link(params, start.max(filter.since), end.min(filter.until)),
            text: format!("{time}: {all_text}, {}", counted(failures, "failure")),
            tick: if is_round { local.format(format).to_string() } else { String::new() },
            height: height(all),
            failed: height(failures),
        }
    };
    (parts.iter().map(bar).collect(), top)
}

pub(super) async fn show(headers: HeaderMap, asked: ApiCall) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    let (state, params, now) = (&look.view.state, &asked.params, look.now);
    let zone = Zone::of(&headers, state);
    let filter = RunFilter::read(params, now, &zone.0)?;
    let (step, parts) = divide(&filter, &zone);
    let tally = Tally { parts, ..Tally::default() };
    let found = search(&asked, (state, &look.members), &filter, tally).await?;
    let (tally, RunFilter { since, until, .. }) = (&found.tally, &filter);

    let is_by_job = !params.flag("each") && filter.only_job().is_none();
    let entries = found.entries(is_by_job, (state, &look.problems.jobs), now);
    let pager = Pager::new("history", params, &KEPT, ROWS, entries.len())?;
    let entries = &entries[pager.range.clone()];
    let row = |(Entry { row, counts }, line): (&Entry, Option<String>)| Row {
        run: look.run(row),
        ended: Moment(end_of(row)),
        count: match counts.failures {
            0 => number(counts.all),
            // A filter may have left out the successes.
            failures if failures == counts.all => format!("{} failed", number(failures)),
            failures => format!("{} of {} failed", number(failures), number(counts.all)),
        },
        all: with(params, &[("job", row.job.as_str())]),
        line: line.unwrap_or_default(),
    };
    let lines = error_lines(&asked, state, entries).await;
    let rows = entries.iter().copied().zip(lines).map(row).collect();

    let (bars, top) = bars((params, &filter, &zone), step, &tally.parts);
    let drawn = tally.parts.first().map_or(*since, |(start, _)| *start);
    let drawn = (drawn, drawn + Span::from_secs(step * tally.parts.len() as u64));
    let newest: Vec<&Execution> = tally.newest.iter().map(|it| &*it.row).collect();
    let len = until.saturating_since(*since);
    let end = (*until + len).min(now.max(*until));
    let count = |outcome: &'static str| Some((outcome, number(*tally.outcomes.get(outcome)?)));
    let mut warnings = found.warnings.clone();
    if !is_by_job && tally.records > tally.newest.len() {
        let (listed, all) = (number(tally.newest.len() as u64), number(tally.records as u64));
        warnings
            .push(format!("only the newest {listed} of {all} are listed: choose a bar for others"));
    }
    page(&Explorer {
        frame: look.frame("history", "Runs", with(params, &[])),
        since: Moment(*since),
        until: Moment(*until),
        wider: (len * 3 <= PERIOD_MAX).then(|| period_link(params, end - len * 3, end)),
        outcomes: OUTCOMES.into_iter().filter_map(|it| count(it.as_str())).collect(),
        jobs: counted(tally.jobs.len() as u64, "job"),
        cut: (found.searched_since > *since).then(|| {
            (Moment(found.searched_since), period_link(params, *since, found.searched_since))
        }),
        axis: [top, top / 2].map(number),
        durations: filter.only_job().and_then(|_| Chart::new(&newest, drawn)),
        params,
        zone,
        warnings,
        bars,
        is_by_job,
        rows,
        pager,
    })
}
