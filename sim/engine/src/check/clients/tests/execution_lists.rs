//! Tests of the checker of execution lists, with whole runs.

use std::sync::Arc;

use cronclave_core::history::query::{Order, Page, Select, Sort};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, View};

use crate::check::observations::Answer;
use crate::check::test_cluster::*;
use crate::check::test_run::TestRun;

const LISTS: &str = "lists of executions";

fn question(limit: u64) -> Request {
    let (sort, order, skip) = (Sort::Id, Order::Descending, 0);
    let select = Select::Part { sort, order, skip, limit, output_len_max: 0 };
    let job = spec("a", "").name;
    Request::Executions { job, select, consistency: Consistency::Linearizable }
}

/// Requests the newest two of three executions. Returns the number of violations that the checker
/// finds in the answer that `answer` makes of the correct one.
fn found_in_list(answer: impl Fn(&mut TestRun, Page) -> Reply) -> usize {
    let mut run = TestRun::new(&spec("a", "@every 10s"));
    [10, 20, 30].into_iter().for_each(|due| run.run(due));
    let view = View { state: run.state.clone(), applied: run.state.applied(), leader: None };
    run.cluster.ask(1, &Request::Read(Consistency::Linearizable));
    run.cluster.answer(1, &Answer::Reply(Reply::View(Box::new(view))));
    run.cluster.ask(2, &question(2));
    let rows: Vec<Arc<Execution>> = run.rows.values().rev().take(2).cloned().collect();
    let reply = answer(&mut run, Page { rows, total: 3, ..Page::default() });
    run.cluster.answer(2, &Answer::Reply(reply));
    run.cluster.pass(1);
    run.cluster.ask(3, &question(2));
    run.cluster.found(LISTS).len()
}

fn list(page: Page) -> Reply {
    Reply::Executions(Box::new(page))
}

#[test]
fn a_list_that_the_log_has_had_since_it_was_asked_for_is_well() {
    assert_eq!(found_in_list(|_, page| list(page)), 0);
    let later = |run: &mut TestRun, page| {
        run.run(40);
        list(page)
    };
    assert_eq!(found_in_list(later), 0, "what came meanwhile need not be there");
}

#[test]
fn a_list_that_is_old_or_never_was_is_found() {
    let lacks_a_row = |_: &mut TestRun, mut page: Page| {
        page.rows.remove(0);
        list(page)
    };
    assert_eq!(found_in_list(lacks_a_row), 1);
    let is_of_another_order = |_: &mut TestRun, mut page: Page| {
        page.rows.reverse();
        list(page)
    };
    assert_eq!(found_in_list(is_of_another_order), 1);
    let has_another_end = |_: &mut TestRun, mut page: Page| {
        Arc::make_mut(&mut page.rows[0]).outcome = Outcome::Failed;
        list(page)
    };
    assert_eq!(found_in_list(has_another_end), 1);
    let counts_wrong = |_: &mut TestRun, page: Page| list(Page { total: 2, ..page });
    assert_eq!(found_in_list(counts_wrong), 1);
    let is_old = |run: &mut TestRun, _: Page| {
        let rows = run.rows.values().rev().skip(1).cloned().collect();
        list(Page { rows, total: 2, ..Page::default() })
    };
    assert_eq!(found_in_list(is_old), 1);
    let denies_it =
        |_: &mut TestRun, _: Page| Reply::Failed(RequestError::JobNotFound(spec("a", "").name));
    assert_eq!(found_in_list(denies_it), 1);
}
