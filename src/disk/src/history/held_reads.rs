//! Reads that are answered before the changes ahead of them are applied: [`HeldRead`].
//!
//! That is needed while the disk is full, and while the store is far behind. The executions among
//! these changes then join the query as if they were open ones.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cronclave_core::history::change::Change;
use cronclave_core::history::query::{Query, Select};
use cronclave_core::history::store::{HistoryError, Store};
use cronclave_core::id::{JobName, LogIndex, RequestId};
use cronclave_core::jobs::execution::Execution;

use super::queue::Command;

/// A read in the queue.
#[derive(Debug)]
pub(super) struct HeldRead {
    pub(super) id: RequestId,
    /// Its query, and the executions of its job that are not written yet, the oldest change first.
    /// `None` if other changes ahead of it affect its page.
    asks: Option<(Query, Vec<Arc<Execution>>)>,
}

impl HeldRead {
    /// Returns a query for which `store` gives a page with all earlier changes, if there is one.
    pub(super) fn query(self, store: &Store) -> Result<Option<Query>, HistoryError> {
        let Some((mut query, held)) = self.asks else { return Ok(None) };
        let mut held: BTreeMap<_, _> =
            held.into_iter().map(|execution| (execution.id, execution)).collect();
        for open in &query.open {
            held.remove(&open.id);
        }
        for (id, execution) in held {
            // A stored record of the execution would hide the one that replaces it.
            let open = vec![Arc::clone(&execution)];
            let one = Query { job: query.job.clone(), open, select: Select::One(id) };
            if store.page(&one)?.rows != one.open {
                return Ok(None);
            }
            query.open.push(execution);
        }
        Ok(Some(query))
    }
}

/// Returns all reads among `commands`. `first` are changes that come before them all.
pub(super) fn held_reads(
    first: &[(LogIndex, Change)],
    commands: &VecDeque<Command>,
) -> Vec<HeldRead> {
    let mut ahead = Ahead::default();
    for command in commands {
        if let Command::Read { query, .. } = command {
            ahead.rows.insert(&query.job, Some(Vec::new()));
        }
    }
    ahead.add(first);
    let mut reads = Vec::new();
    for command in commands {
        match command {
            Command::Read { id, query } => {
                let asks = ahead.rows_for(query).map(|rows| (query.clone(), rows));
                reads.push(HeldRead { id: *id, asks });
            }
            Command::Refuse { id } => reads.push(HeldRead { id: *id, asks: None }),
            Command::Apply { changes, .. } => ahead.add(changes),
            Command::View { .. } | Command::Repair(_) | Command::Conclude(_) => {}
            Command::Replace { .. } => ahead.rows.clear(),
        }
    }
    reads
}

/// What the changes ahead of a read do.
#[derive(Debug, Default)]
struct Ahead<'q> {
    /// The executions that they add to each job that is read. `None` or no entry if they also
    /// remove some.
    rows: BTreeMap<&'q JobName, Option<Vec<Arc<Execution>>>>,
    changes_rows: bool,
    changes_audit_log: bool,
}

impl Ahead<'_> {
    fn add(&mut self, changes: &[(LogIndex, Change)]) {
        for (_, change) in changes {
            let removed = match change {
                Change::Did(_) => {
                    self.changes_audit_log = true;
                    continue;
                }
                Change::Put(execution) => {
                    if let Some(Some(rows)) = self.rows.get_mut(&execution.job) {
                        rows.push(Arc::clone(execution));
                    }
                    [None, None]
                }
                Change::Forget(job) => [Some(job), None],
                Change::Rename { from, to } => [Some(from), Some(to)],
            };
            self.changes_rows = true;
            for job in removed.into_iter().flatten() {
                if let Some(rows) = self.rows.get_mut(job) {
                    *rows = None;
                }
            }
        }
    }

    /// Returns the executions that make up for these changes in `query`, if any do.
    fn rows_for(&self, query: &Query) -> Option<Vec<Arc<Execution>>> {
        let is_affected = match query.select {
            Select::Deeds { .. } => self.changes_audit_log,
            Select::Ended { .. }
            | Select::During { .. }
            | Select::DuringByPrefix { .. }
            | Select::OnNode { .. }
            | Select::OnNodeByPrefix { .. }
            | Select::Latest { .. } => self.changes_rows,
            Select::One(_)
            | Select::Part { .. }
            | Select::Scheduled { .. }
            | Select::WithoutSteps { .. }
            | Select::StepsOf { .. } => false,
        };
        self.rows.get(&query.job).filter(|_| !is_affected)?.clone()
    }
}
