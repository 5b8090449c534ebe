//! The durations of one job over time: a chart, and their trend in words.

use std::time::Duration as Span;

use cronclave_base::time::Wall;
use cronclave_jobs::model::execution::{Execution, Outcome};

use super::formatting::{Duration, Moment, run_link};
use crate::api::runs::run_tally::end_of;

/// The fewest successes from which a trend is told.
const SUCCESSES_MIN: usize = 6;

/// A change of fewer percent, or of less time, is no trend.
const PERCENT_MIN: u128 = 20;
const CHANGE_MIN: Span = Span::from_millis(200);

/// Maximum number of points of a chart.
const POINTS_MAX: usize = 200;

/// A chart of durations. Positions are percentages of its width and its height.
pub(super) struct Chart {
    pub(super) longest: Duration,
    pub(super) half: Duration,
    pub(super) points: Vec<Point>,
    /// The number of older executions that have no point.
    pub(super) left_out: usize,
    pub(super) trend: Option<String>,
}

pub(super) struct Point {
    pub(super) x: String,
    pub(super) y: String,
    pub(super) link: String,
    pub(super) outcome: &'static str,
    pub(super) at: Moment,
    pub(super) took: Duration,
}

fn took(execution: &Execution) -> Option<Span> {
    Some(execution.finished_at?.saturating_since(execution.started_at?))
}

impl Chart {
    /// Returns the chart of executions, newest first, in a period; `None` if none has started.
    pub(super) fn new(rows: &[&Execution], (since, until): (Wall, Wall)) -> Option<Self> {
        let all: Vec<_> =
            rows.iter().filter_map(|execution| Some((*execution, took(execution)?))).collect();
        let shown = &all[..all.len().min(POINTS_MAX)];
        let longest = shown.iter().map(|(_, took)| *took).max()?.max(Span::from_millis(2));
        let percent = |part: Span, whole: Span| part.div_duration_f64(whole) * 100.0;
        let period = until.saturating_since(since);
        let points = shown.iter().map(|(execution, took)| Point {
            x: format!("{:.1}%", percent(end_of(execution).saturating_since(since), period)),
            y: format!("{:.1}%", 100.0 - percent(*took, longest)),
            link: run_link(&execution.job, execution.id),
            outcome: execution.outcome.as_str(),
            at: Moment(end_of(execution)),
            took: Duration(*took),
        });
        Some(Self {
            longest: Duration(longest),
            half: Duration(longest / 2),
            points: points.collect(),
            left_out: all.len() - shown.len(),
            trend: in_words(rows.iter().copied()),
        })
    }
}

/// Compares the newest third of the successes among `rows`, which begin with the newest, with the
/// oldest third. Returns `None` if there are too few.
pub(super) fn in_words<'a>(rows: impl Iterator<Item = &'a Execution>) -> Option<String> {
    let successes = rows.filter(|execution| execution.outcome == Outcome::Succeeded);
    of_durations(&successes.filter_map(took).collect::<Vec<_>>())
}

fn of_durations(all: &[Span]) -> Option<String> {
    let third = (all.len() >= SUCCESSES_MIN).then_some(all.len() / 3)?;
    let median = |part: &[Span]| {
        let mut part = part.to_vec();
        part.sort_unstable();
        part[part.len() / 2]
    };
    let (new, old) = (median(&all[..third]), median(&all[all.len() - third..]));
    let change = new.abs_diff(old);
    if change < CHANGE_MIN || change.as_micros() * 100 < old.as_micros() * PERCENT_MIN {
        return Some("The duration is steady.".to_owned());
    }
    let way = if new > old { "slower" } else { "faster" };
    let (count, old, new) = (all.len(), Duration(old), Duration(new));
    Some(format!("It has become {way}: from {old} to {new} over {count} successes."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_outlier_is_no_trend() {
        let of = |secs: &[u64]| {
            of_durations(&Vec::from_iter(secs.iter().map(|it| Span::from_secs(*it))))
        };
        assert_eq!(of(&[30, 20, 10]), None);
        assert_eq!(of(&[500, 10, 11, 10, 10, 9, 10, 10, 10]).unwrap(), "The duration is steady.");
        let slower = "It has become slower: from 10.0 s to 29.0 s over 9 successes.";
        assert_eq!(of(&[30, 29, 25, 20, 18, 15, 11, 10, 10]).unwrap(), slower);
        assert!(of(&[5, 5, 7, 8, 10, 10]).unwrap().contains("faster"));
    }
}
