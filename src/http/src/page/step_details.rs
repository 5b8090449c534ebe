//! The elements or the executions of one step of a run: [`Details`].

use std::collections::BTreeMap;

use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::options::steps::Step;
use cronclave_core::jobs::run_values::Datum;
use cronclave_core::jobs::workflow_run::{Part, StepProgress, StepStatus};
use cronclave_core::time::Wall;

use super::formatting::{Duration, Pager, VALUE_LEN, assignments, clipped, lasted, run_link};
use super::step_graph::Mark;
use crate::error::ApiError;
use crate::query::Params;

/// Number of rows on a page.
const ROWS: usize = 50;

/// Maximum number of earlier executions that are linked beside an element.
const EARLIER_MAX: usize = 5;

/// Maximum number of results in a row.
pub(super) const RESULTS_MAX: usize = 8;

pub(super) struct Details {
    pub(super) name: String,
    pub(super) has_elements: bool,
    pub(super) rows: Vec<Row>,
    pub(super) pager: Pager,
}

/// An execution, or an element with its last execution.
pub(super) struct Row {
    pub(super) title: String,
    pub(super) link: Option<String>,
    pub(super) mark: Mark,
    pub(super) node: String,
    pub(super) lasted: Option<Duration>,
    pub(super) reason: String,
    pub(super) results: Vec<String>,
    /// The title and the URL of each earlier execution of an element.
    pub(super) earlier: Vec<(String, String)>,
}

impl Row {
    fn of_execution(row: &Execution, now: Wall) -> Self {
        let round = row.course.step.as_ref().map_or(1, |step| step.round);
        let results = row.course.results.iter().flat_map(|it| assignments(it, VALUE_LEN));
        Self {
            title: format!("Round {round}, attempt {}", row.attempt),
            link: Some(run_link(&row.job, row.id)),
            mark: Mark { class: row.outcome.as_str(), word: row.outcome.as_str() },
            node: row.node.as_ref().map(|node| node.name.to_string()).unwrap_or_default(),
            lasted: lasted(row, now),
            reason: row.reason.clone(),
            results: results.take(RESULTS_MAX).collect(),
            earlier: Vec::new(),
        }
    }

    /// Returns the row of an element with these executions, which may not be all.
    fn of_element(
        run: &Execution,
        step: &Step,
        part: &Part,
        own: &[&Execution],
        now: Wall,
    ) -> Self {
        let (last, earlier) = match own.split_last() {
            Some((last, earlier)) if part.execution == Some(last.group) => (Some(*last), earlier),
            Some(_) | None => (None, own),
        };
        let link = last.map(|it| it.id).or(part.execution).map(|id| run_link(&run.job, id));
        let last = last.map(|row| Self::of_execution(row, now));
        let earlier = earlier.iter().rev().take(EARLIER_MAX).rev();
        let earlier = earlier.map(|row| Self::of_execution(row, now));
        let results = part.results.iter().flat_map(|(_, it)| assignments(it, VALUE_LEN));
        let item = part.item.as_ref().map(Datum::text).filter(|text| !text.trim().is_empty());
        Self {
            title: clipped(item.as_deref().unwrap_or("(empty)"), VALUE_LEN),
            link,
            mark: Mark::of(step, part.status).with(own),
            node: last.as_ref().map(|it| it.node.clone()).unwrap_or_default(),
            lasted: last.as_ref().and_then(|it| it.lasted),
            reason: last.map_or_else(|| part.reason.clone(), |it| it.reason),
            results: results.take(RESULTS_MAX).collect(),
            earlier: earlier
                .filter_map(|it| Some((format!("{}: {}", it.title, it.mark.word), it.link?)))
                .collect(),
        }
    }
}

impl Details {
    /// Lists a step of the run `record`. `executions` are those of the step, oldest first.
    pub(super) fn new(
        record: &Execution,
        (step, progress): (&Step, &StepProgress),
        executions: &[&Execution],
        params: &Params,
        now: Wall,
    ) -> Result<Self, ApiError> {
        let has_elements = step.for_each.is_some() && !progress.parts.is_empty();
        let count = if has_elements { progress.parts.len() } else { executions.len() };
        let mut pager = Pager::new(&run_link(&record.job, record.id), params, &[], ROWS, count)?;
        for link in [&mut pager.before, &mut pager.after].into_iter().flatten() {
            link.push_str(&format!("&step={}#step", step.name));
        }
        let rows = if has_elements {
            let mut by_part: BTreeMap<_, Vec<&Execution>> = BTreeMap::new();
            for row in executions {
                let key =
                    row.course.step.as_ref().map(|it| (it.part, it.item.as_ref().map(Datum::json)));
                by_part.entry(key).or_default().push(row);
            }
            let mut parts: Vec<(usize, &Part)> = progress.parts.iter().enumerate().collect();
            let first = [StepStatus::Failed, StepStatus::Active];
            parts.sort_by_key(|(_, part)| first.map(|status| part.status != status));
            let row = |(place, part): &(usize, &Part)| {
                let own = by_part.get(&Some((*place, part.item.as_ref().map(Datum::json))));
                Row::of_element(record, step, part, own.map_or(&[], Vec::as_slice), now)
            };
            parts[pager.range.clone()].iter().map(row).collect()
        } else {
            executions[pager.range.clone()].iter().map(|row| Row::of_execution(row, now)).collect()
        };
        Ok(Self { name: step.name.clone(), has_elements, rows, pager })
    }
}
