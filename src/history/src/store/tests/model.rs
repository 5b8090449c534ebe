//! A model of the history store: the same changes applied to a plain list.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::{Execution, Limits, all, empty, id, job, row};
use crate::history::audit_entry::{Act, AuditEntry, Author};
use crate::history::change::Change;
use crate::history::query::{Order, Page, Period, Query, Select, Sort, Subject};
use crate::id::{ExecutionId, JobName, LogIndex, NodeId};
use crate::model::execution::Outcome;
use crate::store::tables::weight;
use crate::store::{DROPS_MAX, PAGE_ROWS_MAX, ROW_OVERHEAD};
use crate::time::Wall;

/// The expected content of the store.
#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) rows: BTreeMap<(JobName, ExecutionId), Arc<Execution>>,
    newest: Option<Wall>,
    audit_entries: Vec<Arc<AuditEntry>>,
}

impl Model {
    pub(super) fn carry_out(&mut self, limits: Limits, change: &Change) {
        match change {
            Change::Put(execution) => {
                self.rows.insert((execution.job.clone(), execution.id), Arc::clone(execution));
                self.newest = execution.finished_at;
                let added = weight(execution, execution.output.len()).div_ceil(ROW_OVERHEAD);
                for _ in 0..DROPS_MAX + added {
                    let victim =
                        self.of_job(limits, &execution.job).or_else(|| self.of_all(limits));
                    let Some(victim) = victim else { break };
                    self.rows.remove(&victim);
                }
            }
            Change::Forget(name) => self.rows.retain(|(job, _), _| job != name),
            Change::Rename { from, to } => {
                self.rows.retain(|(job, _), _| job != to);
                let moved: Vec<_> = self.rows.extract_if(.., |(job, _), _| job == from).collect();
                for ((_, id), mut execution) in moved {
                    Arc::make_mut(&mut execution).job = to.clone();
                    self.rows.insert((to.clone(), id), execution);
                }
            }
            Change::Did(entry) => self.audit_entries.push(Arc::clone(entry)),
        }
    }

    fn of_job(&self, limits: Limits, name: &JobName) -> Option<(JobName, ExecutionId)> {
        let mut of_it = self.rows.keys().filter(|(job, _)| job == name);
        let count = of_it.clone().count() as u64;
        if count > limits.rows_per_job { of_it.next().cloned() } else { None }
    }

    fn of_all(&self, limits: Limits) -> Option<(JobName, ExecutionId)> {
        let first =
            self.rows.values().min_by_key(|execution| (execution.finished_at, execution.id))?;
        let bytes: u64 = self.rows.values().map(|it| weight(it, it.output.len())).sum();
        let aged = first.finished_at? < self.newest? - limits.age;
        (aged || bytes > limits.bytes).then(|| (first.job.clone(), first.id))
    }

    /// Returns the executions of all jobs by their end, without output.
    fn by_end(&self) -> Vec<Arc<Execution>> {
        let bare = |execution: &Arc<Execution>| Execution {
            output: "".into(),
            ..Execution::clone(execution)
        };
        let mut rows: Vec<_> = self.rows.values().map(bare).map(Arc::new).collect();
        rows.sort_by_key(|execution| execution.finished_at);
        rows
    }

    fn during(&self, Period { from, to, has_later_ends }: Period, limit: u64) -> Page {
        let mut rows = self.by_end();
        rows.retain(|execution| {
            let (start, end) =
                (execution.started_at.unwrap_or(execution.due), execution.finished_at.unwrap());
            end >= from && (end < to || (has_later_ends && start < to))
        });
        let total = rows.len() as u64;
        rows.truncate(limit as usize);
        Page { rows, total, ..Page::default() }
    }

    fn page(&self, query: &Query) -> Page {
        let mut rows: BTreeMap<ExecutionId, Arc<Execution>> =
            query.open.iter().map(|execution| (execution.id, Arc::clone(execution))).collect();
        let ended = self.rows.values().filter(|execution| execution.job == query.job);
        rows.extend(ended.map(|execution| (execution.id, Arc::clone(execution))));
        let total = rows.len() as u64;
        let rows = match query.select {
            Select::Deeds { of, before, limit } => {
                let is_wanted = |entry: &&Arc<AuditEntry>| {
                    before.is_none_or(|before| entry.id < before)
                        && (of == Subject::Anything || entry.job.as_ref() == Some(&query.job))
                };
                let newest = self.audit_entries.iter().rev().filter(is_wanted);
                let deeds = newest.take(usize::try_from(limit).unwrap()).cloned().collect();
                return Page { deeds, ..Page::default() };
            }
            Select::Ended { after } => {
                let first = (query.job.clone(), after);
                let behind = |execution: &&Arc<Execution>| {
                    (execution.job.clone(), Some(execution.id)) > first
                };
                let rows = self.rows.values().filter(behind).cloned().collect();
                return Page { rows, ..Page::default() };
            }
            Select::During { period, limit } => return self.during(period, limit),
            Select::OnNode { node, limit } => {
                let rows = self.by_end().into_iter().rev();
                let rows = rows
                    .filter(|execution| execution.node.as_ref().is_some_and(|it| it.id == node));
                return Page { rows: rows.take(limit as usize).collect(), ..Page::default() };
            }
            Select::DuringByPrefix { .. }
            | Select::OnNodeByPrefix { .. }
            | Select::Latest { .. } => {
                unreachable!("the comparison of teams makes these")
            }
            Select::Scheduled { .. } => unreachable!("the tests of reports make this query"),
            Select::WithoutSteps { .. } | Select::StepsOf { .. } => {
                unreachable!("the tests of steps make these")
            }
            Select::One(id) => rows.remove(&id).into_iter().collect(),
            Select::Part { sort, order, skip, limit, output_len_max } => {
                let mut rows: Vec<_> = rows.into_values().collect();
                rows.sort_by_key(|execution| (key(execution, sort), execution.id));
                if order == Order::Descending {
                    rows.reverse();
                }
                let limit = usize::try_from(limit.min(PAGE_ROWS_MAX)).unwrap();
                let rows = rows.into_iter().skip(usize::try_from(skip).unwrap()).take(limit);
                rows.map(|execution| shorten(&execution, output_len_max)).collect()
            }
        };
        Page { rows, total, ..Page::default() }
    }
}

fn key(execution: &Execution, sort: Sort) -> Option<i64> {
    match sort {
        Sort::Id => None,
        Sort::Due => Some(execution.due.as_micros()),
        Sort::StartedAt => execution.started_at.map(Wall::as_micros),
        Sort::FinishedAt => execution.finished_at.map(Wall::as_micros),
        Sort::Attempt => Some(execution.attempt.into()),
    }
}

/// Shortens an output, which is always ASCII in these tests.
fn shorten(execution: &Arc<Execution>, len_max: u64) -> Arc<Execution> {
    let cut = execution.output.len().saturating_sub(usize::try_from(len_max).unwrap());
    if cut == 0 {
        return Arc::clone(execution);
    }
    let output = Arc::from(&execution.output[cut..]);
    Arc::new(Execution { output, output_truncated: true, ..Execution::clone(execution) })
}

const NAMES: [&str; 4] = ["a", "a-b", "ab", "b"];

/// Generates changes of few jobs and few ids, so that records are replaced and deleted, with two
/// changes for each entry. All executions end at different times.
pub(super) fn changes(len_max: usize) -> impl Strategy<Value = Vec<(LogIndex, Change)>> {
    let put = (0..NAMES.len(), 1_u64..40, 0_usize..1_200, any::<(bool, u32, u8)>());
    let put = put.prop_map(|(name, claim, len, (started, attempt, lag))| {
        let output: String = (0..len).map(|at| char::from(b'a' + (at % 26) as u8)).collect();
        // The id depends on the job, so that two jobs never share one.
        let mut execution = row(NAMES[name], claim * 4 + name as u64, &output);
        execution.started_at = started.then_some(execution.claimed_at);
        execution.finished_at = Some(Wall::from_micros(-i64::from(lag) * 100_000));
        execution.due = Wall::from_micros(-i64::from(lag) * 150_000);
        execution.attempt = attempt;
        Change::Put(Arc::new(execution))
    });
    let forget = (0..NAMES.len()).prop_map(|name| Change::Forget(job(NAMES[name])));
    let did = (0..NAMES.len() + 1, 0_usize..300).prop_map(|(name, len)| {
        let entry = AuditEntry {
            id: id(0),
            at: Wall::from_secs(0),
            by: Author::trusted("a".to_owned(), String::new()),
            act: Act::Run,
            job: NAMES.get(name).map(|name| job(name)),
            note: "x".repeat(len),
            before: None,
            setting: None,
            source: None,
            source_before: None,
        };
        Change::Did(Arc::new(entry))
    });
    // No job runs under these names, so that ids stay unique.
    let rename = (0..NAMES.len())
        .prop_map(|name| Change::Rename { from: job(NAMES[name]), to: job("ab-renamed") });
    vec(prop_oneof![12 => put, 1 => forget, 2 => did, 1 => rename], 1..len_max).prop_map(
        |changes| {
            let changes = changes.into_iter().enumerate();
            changes.map(|(at, change)| (LogIndex(at as u64 / 2), place(change, at))).collect()
        },
    )
}

/// Makes the change unique: its end time or its id depends on its position `at`.
fn place(change: Change, at: usize) -> Change {
    match change {
        Change::Put(mut execution) => {
            let since = Duration::from_micros(at as u64 * 1_001);
            let end = &mut Arc::make_mut(&mut execution).finished_at;
            *end = end.map(|end| end + since);
            Change::Put(execution)
        }
        Change::Forget(_) | Change::Rename { .. } => change,
        Change::Did(mut entry) => {
            Arc::make_mut(&mut entry).id = id(at as u64);
            Change::Did(entry)
        }
    }
}

fn limits() -> impl Strategy<Value = Limits> {
    (1_u64..20, 1_000_u64..60_000, 1_u64..40).prop_map(|(rows_per_job, bytes, age)| Limits {
        rows_per_job,
        bytes,
        age: Duration::from_millis(age),
    })
}

fn query() -> impl Strategy<Value = Query> {
    let sorts = [Sort::Id, Sort::Due, Sort::StartedAt, Sort::FinishedAt, Sort::Attempt];
    let sort = (0..sorts.len()).prop_map(move |at| sorts[at]);
    let order = prop_oneof![Just(Order::Ascending), Just(Order::Descending)];
    let part = (sort, order, 0_u64..30, 0_u64..30, 0_u64..1_500);
    let part = part.prop_map(|(sort, order, skip, limit, output_len_max)| Select::Part {
        sort,
        order,
        skip,
        limit,
        output_len_max,
    });
    let one = (0_u64..160).prop_map(|claim| Select::One(id(claim)));
    let audit_entries =
        (any::<bool>(), 0_u64..130, 0_u64..30).prop_map(|(is_all, before, limit)| {
            let of = if is_all { Subject::Anything } else { Subject::Job };
            let before = (before > 10).then(|| id(before));
            Select::Deeds { of, before, limit }
        });
    let ended = (0_u64..160).prop_map(|claim| {
        let after = (claim > 20).then(|| id(claim));
        Select::Ended { after }
    });
    let during = (0_i64..260, 0_u64..15_000, any::<bool>(), 0_u64..30);
    let during = during.prop_map(|(start, len, has_later_ends, limit)| {
        let from = Wall::from_micros(-start * 100_000);
        let period = Period { from, to: from + Duration::from_millis(len), has_later_ends };
        Select::During { period, limit }
    });
    let on_node = (6_u8..8, 0_u64..30)
        .prop_map(|(node, limit)| Select::OnNode { node: NodeId(node.into()), limit });
    let ended = prop_oneof![ended, during, on_node];
    let open = vec(0_u64..160, 0..6);
    (0..NAMES.len(), open, prop_oneof![3 => part, 1 => one, 1 => audit_entries, 3 => ended])
        .prop_map(|(name, open, select)| {
            let mut open: Vec<u64> = open;
            open.sort_unstable();
            open.dedup();
            let open = open.into_iter().map(|claim| {
                let mut execution = row(NAMES[name], claim, "half");
                execution.outcome = Outcome::Running;
                execution.finished_at = None;
                Arc::new(execution)
            });
            Query { job: job(NAMES[name]), open: open.collect(), select }
        })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_store_holds_what_a_plain_list_holds(
        limits in limits(),
        later in limits(),
        changes in changes(120),
        queries in vec(query(), 1..8),
        batch in 1_u64..9,
        migration in (0_usize..30, 1_u64..20),
    ) {
        let mut store = empty(limits);
        let mut model = Model::default();
        let mut limits = limits;
        let batches = changes.chunk_by(|a, b| a.0.0 / batch == b.0.0 / batch);
        for (at, part) in batches.enumerate() {
            if at == 5 {
                limits = later;
                store.limits = later;
            }
            store.apply(part.last().unwrap().0, part).unwrap();
            if at >= migration.0 {
                store.new_period_len = Some(migration.1);
                store.maintain().unwrap();
            }
            for (_, change) in part {
                model.carry_out(limits, change);
            }
            let expected: Vec<Execution> = model.rows.values().map(|it| (**it).clone()).collect();
            prop_assert_eq!(all(&store), expected);
        }
        let bytes = model.rows.values().map(|it| weight(it, it.output.len())).sum::<u64>();
        prop_assert_eq!((store.rows(), store.bytes()), (model.rows.len() as u64, bytes));
        for query in &queries {
            prop_assert_eq!(store.page(query).unwrap(), model.page(query));
        }
    }
}
