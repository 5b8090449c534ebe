//! The checker `history queries`: each way to read the execution history of a server agrees with
//! the plain list of its records, which other checkers compare with the log.

use std::sync::Arc;

use cronclave_core::history::query::{Order, Page, Period, Query, Select, Sort};
use cronclave_core::history::store::Store;
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::time::Wall;

use super::sink::Sink;
use super::view::View;

const CHECKER: &str = "history queries";

/// Longer histories are not judged, so that no query reaches a limit.
const ROWS_MAX: usize = 5_000;

/// Number of records from which queries are made, and the most records in a page.
const SAMPLES: usize = 4;
const LIMIT: usize = 5;

/// Bytes of output that pages are asked for.
const OUTPUT_LEN: usize = 6;

type Rows = Vec<Arc<Execution>>;

/// Checks the store of a server.
pub(crate) fn check(view: &View<'_>, sink: &mut Sink, host: usize) {
    let Some(store) = view.machine(host).node.and_then(|it| it.history) else { return };
    let all = all_rows(store);
    let samples = all.iter().step_by(all.len().div_ceil(SAMPLES).max(1));
    let wrong = samples
        .filter(|_| all.len() <= ROWS_MAX)
        .map(|execution| wrong_about(store, &all, execution));
    let wrong: Vec<Option<String>> = wrong.collect();
    sink.compared(CHECKER, wrong.len() as u64);
    if let Some(text) = wrong.into_iter().flatten().next() {
        sink.violated(CHECKER, &format!("n{}: {text}", host + 1));
    }
}

fn read(store: &Store, job: &JobName, select: Select) -> Page {
    store.page(&Query { job: job.clone(), open: Vec::new(), select }).unwrap_or_default()
}

/// Reads all records as a backup does, page by page.
pub(super) fn all_rows(store: &Store) -> Rows {
    let mut all = Rows::new();
    while all.len() <= ROWS_MAX {
        let job = all.last().map_or_else(JobName::least, |execution| execution.job.clone());
        let page =
            read(store, &job, Select::Ended { after: all.last().map(|execution| execution.id) });
        if page.rows.is_empty() {
            break;
        }
        all.extend(page.rows);
    }
    all
}

/// Returns what is wrong with the queries about the job, the time and the node of `execution`.
fn wrong_about(store: &Store, all: &Rows, execution: &Arc<Execution>) -> Option<String> {
    let mut own: Rows = all.iter().filter(|it| it.job == execution.job).cloned().collect();
    let one = read(store, &execution.job, Select::One(execution.id));
    if (one.rows.as_slice(), one.total) != (std::slice::from_ref(execution), own.len() as u64) {
        return Some(format!("{execution:?} of {} records is read as {one:?}", own.len()));
    }
    for (sort, order) in
        [(Sort::StartedAt, Order::Ascending), (Sort::FinishedAt, Order::Descending)]
    {
        own.sort_by_key(|it| {
            (if sort == Sort::StartedAt { it.started_at } else { it.finished_at }, it.id)
        });
        if order == Order::Descending {
            own.reverse();
        }
        let (limit, output_len_max) = (LIMIT as u64, OUTPUT_LEN as u64);
        let page = read(
            store,
            &execution.job,
            Select::Part { sort, order, skip: 1, limit, output_len_max },
        );
        if !page.rows.iter().map(|it| (**it).clone()).eq(own
            .iter()
            .skip(1)
            .take(LIMIT)
            .map(|it| cut(it)))
        {
            return Some(format!("the records of {} by {sort:?} are {page:?}", execution.job));
        }
    }
    wrong_by_time(store, all, execution)
}

/// Returns a record with the end of its output.
fn cut(execution: &Execution) -> Execution {
    let from = execution.output.len().saturating_sub(OUTPUT_LEN);
    Execution {
        output: execution.output[from..].into(),
        output_truncated: from > 0,
        ..execution.clone()
    }
}

fn wrong_by_time(store: &Store, all: &Rows, execution: &Execution) -> Option<String> {
    let end = |execution: &Execution| execution.finished_at.unwrap_or(execution.claimed_at);
    let (from, to, limit) = (execution.due, end(execution), LIMIT as u64);
    // Records with the same end come in any order.
    let is_first = |page: &Page, mut matching: Vec<(Wall, ExecutionId)>, order: Order| {
        matching.sort_unstable();
        if order == Order::Descending {
            matching.reverse();
        }
        page.rows.iter().all(|it| matching.contains(&(end(it), it.id)))
            && page.rows.iter().map(|it| end(it)).eq(matching.iter().take(LIMIT).map(|it| it.0))
    };
    let matching = |is_it: &dyn Fn(&Execution) -> bool| -> Vec<_> {
        all.iter().filter(|it| is_it(it)).map(|it| (end(it), it.id)).collect()
    };
    for has_later_ends in [false, true] {
        let period = Period { from, to, has_later_ends };
        let page = read(store, &execution.job, Select::During { period, limit });
        let has_begun = |it: &Execution| has_later_ends && it.started_at.unwrap_or(it.due) < to;
        let ours = matching(&|it| end(it) >= from && (end(it) < to || has_begun(it)));
        if page.total != ours.len() as u64 || !is_first(&page, ours, Order::Ascending) {
            return Some(format!("the records of {period:?} are {page:?}"));
        }
    }
    let node = execution.node.as_ref()?.id;
    let page = read(store, &execution.job, Select::OnNode { node, limit });
    let ours = matching(&|it| it.node.as_ref().is_some_and(|on| on.id == node));
    (!is_first(&page, ours, Order::Descending))
        .then(|| format!("the records of {node} are {page:?}"))
}
