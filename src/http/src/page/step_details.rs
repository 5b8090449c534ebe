//! The elements or the executions of one step of a run: [`Details`].

use std::collections::BTreeMap;

use cronclave_base::time::Wall;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::options::steps::Step;
use cronclave_jobs::model::run_values::Datum;
use cronclave_jobs::model::workflow_run::{Part, StepProgress, StepStatus};
use cronclave_schedule::id::ExecutionId;

use super::formatting::{Duration, Pager, VALUE_LEN, assignments, clipped, lasted, run_link};
use super::reason::Reason;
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
    /// The URL that shows the output of an execution, without its id.
    pub(super) link: String,
    /// The output that is shown.
    pub(super) log: Option<Log>,
    pub(super) has_items: bool,
    pub(super) rows: Vec<Row>,
    pub(super) pager: Pager,
}

/// The output of an execution that has got a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Log {
    pub(super) id: ExecutionId,
    pub(super) is_open: bool,
}

impl Log {
    fn of(execution: &Execution) -> Option<Self> {
        execution
            .node
            .is_some()
            .then(|| Self { id: execution.id, is_open: execution.outcome.is_open() })
    }

    fn of_part(part: &Part) -> Option<Self> {
        part.execution.map(|id| Self { id, is_open: !part.status.has_ended() })
    }

    /// Returns the output that explains why a step has failed, which may have run on several nodes.
    fn of_failure(executions: &[&Execution]) -> Option<Self> {
        let placed = executions.iter().filter(|row| row.node.is_some());
        let last = placed.clone().next_back()?;
        let is_retried = |execution: &Execution| {
            placed.clone().any(|it| {
                it.group == execution.group && it.node == execution.node && it.id > execution.id
            })
        };
        let mut failed = placed.clone().rev().filter(|execution| {
            execution.group == last.group
                && matches!(execution.outcome, Outcome::Failed | Outcome::Lost)
        });
        Self::of(failed.find(|row| !is_retried(row)).unwrap_or(last))
    }
}

/// An execution, or an element with its last execution.
pub(super) struct Row {
    pub(super) title: String,
    pub(super) log: Option<Log>,
    pub(super) mark: Mark,
    pub(super) node: String,
    /// The URL of the run of another job that it has called.
    pub(super) called: Option<String>,
    pub(super) lasted: Option<Duration>,
    pub(super) reason: Reason,
    /// The line with the error of the called run; may be empty.
    pub(super) line: String,
    pub(super) results: Vec<String>,
    /// The title and the output of each earlier execution of an element.
    pub(super) earlier: Vec<(String, Log)>,
}

fn called_link(step: &Step, run: Option<ExecutionId>) -> Option<String> {
    Some(run_link(&step.link()?.job, run?))
}

impl Row {
    fn of_execution(step: &Step, execution: &Execution, now: Wall) -> Self {
        let round = execution.course.step.as_ref().map_or(1, |step| step.round);
        let results = execution.course.results.iter().flat_map(|it| assignments(it, VALUE_LEN));
        Self {
            title: format!("Round {round}, attempt {}", execution.attempt),
            log: Log::of(execution),
            called: called_link(step, execution.link().and_then(|it| it.called)),
            mark: Mark { class: execution.outcome.as_str(), word: execution.outcome.as_str() },
            node: execution.node.as_ref().map(|node| node.name.to_string()).unwrap_or_default(),
            lasted: lasted(execution, now),
            reason: Reason::of(execution),
            line: if execution.link().is_some() {
                execution.output.to_string()
            } else {
                String::new()
            },
            results: results.take(RESULTS_MAX).collect(),
            earlier: Vec::new(),
        }
    }

    /// Returns the row of an element with these executions, which may not be all.
    fn of_item(
        execution: &Execution,
        (step, part): (&Step, &Part),
        own: &[&Execution],
        now: Wall,
    ) -> Self {
        let (last, earlier) = match own.split_last() {
            Some((last, earlier)) if part.execution == Some(last.group) => (Some(*last), earlier),
            Some(_) | None => (None, own),
        };
        let log = last.map_or(Log::of_part(part), Log::of).filter(|_| step.needs_node());
        let last = last.map(|row| Self::of_execution(step, row, now));
        let earlier = earlier.iter().rev().take(EARLIER_MAX).rev();
        let earlier = earlier.map(|row| Self::of_execution(step, row, now));
        let results = part.results.iter().flat_map(|(_, it)| assignments(it, VALUE_LEN));
        let item = part.item.as_ref().map(Datum::text).filter(|text| !text.trim().is_empty());
        Self {
            title: clipped(item.as_deref().unwrap_or("(empty)"), VALUE_LEN),
            log,
            called: called_link(step, part.called),
            mark: Mark::of(step, part.status).or_lost(part.is_lost()).with(own),
            node: last.as_ref().map(|it| it.node.clone()).unwrap_or_default(),
            lasted: last.as_ref().and_then(|it| it.lasted),
            line: last.as_ref().map(|it| it.line.clone()).unwrap_or_default(),
            reason: last.map_or_else(
                || Reason::new(&part.reason, &execution.job, execution.id),
                |it| it.reason,
            ),
            results: results.take(RESULTS_MAX).collect(),
            earlier: earlier
                .filter_map(|it| Some((format!("{}: {}", it.title, it.mark.word), it.log?)))
                .collect(),
        }
    }
}

impl Details {
    /// Lists a step of the run `execution`. `executions` are those of the step, oldest first.
    pub(super) fn new(
        execution: &Execution,
        (step, progress): (&Step, &StepProgress),
        executions: &[&Execution],
        params: &Params,
        now: Wall,
    ) -> Result<Self, ApiError> {
        let has_items = step.for_each.is_some() && !progress.parts.is_empty();
        let count = if has_items { progress.parts.len() } else { executions.len() };
        let mut pager =
            Pager::new(&run_link(&execution.job, execution.id), params, &[], ROWS, count)?;
        for link in [&mut pager.before, &mut pager.after].into_iter().flatten() {
            link.push_str(&format!("&step={}#step", step.name));
        }
        let rows: Vec<Row> = if has_items {
            let mut by_part: BTreeMap<_, Vec<&Execution>> = BTreeMap::new();
            for execution in executions {
                let key = execution
                    .course
                    .step
                    .as_ref()
                    .map(|it| (it.part, it.item.as_ref().map(Datum::json)));
                by_part.entry(key).or_default().push(execution);
            }
            let mut parts: Vec<(usize, &Part)> = progress.parts.iter().enumerate().collect();
            let first = [StepStatus::Failed, StepStatus::Active];
            parts.sort_by_key(|(_, part)| first.map(|status| part.status != status));
            let row = |(place, part): &(usize, &Part)| {
                let own = by_part.get(&Some((*place, part.item.as_ref().map(Datum::json))));
                Row::of_item(execution, (step, part), own.map_or(&[], Vec::as_slice), now)
            };
            parts[pager.range.clone()].iter().map(row).collect()
        } else {
            executions[pager.range.clone()]
                .iter()
                .map(|row| Row::of_execution(step, row, now))
                .collect()
        };
        let of_rows = rows.iter().filter_map(|row| row.log);
        let mut all = executions.iter().filter_map(|row| Log::of(row));
        let wanted = params.value("execution").and_then(|id| id.parse().ok());
        let named = all.clone().chain(of_rows.clone()).find(|log| Some(log.id) == wanted);
        let log = named.or_else(|| match (has_items, progress.status == StepStatus::Failed) {
            (true, _) => of_rows.clone().next(),
            (false, true) => Log::of_failure(executions),
            (false, false) => all.next_back(),
        });
        // The executions from the middle of a large run were not read.
        let has_unread = executions.is_empty() && step.needs_node();
        let log = log.or_else(|| Log::of_part(progress.parts.first()?).filter(|_| has_unread));
        let (run, start) = (run_link(&execution.job, execution.id), pager.range.start);
        let page = if start == 0 { String::new() } else { format!("&_start={start}") };
        let link = format!("{run}?step={}{page}&execution=", step.name);
        Ok(Self { link, log, has_items, rows, pager })
    }

    /// Returns whether a row already gives this reason.
    pub(super) fn has_reason(&self, reason: &str) -> bool {
        self.rows.iter().any(|row| row.reason.text == reason)
    }

    /// Returns whether the output that is shown belongs to `row`.
    pub(super) fn is_chosen(&self, row: &Row) -> bool {
        row.log.iter().chain(row.earlier.iter().map(|it| &it.1)).any(|it| Some(*it) == self.log)
    }
}
