//! Tests of the history store against a plain list: retention, queries, transfers and crashes.

mod crash;
mod maintenance;
mod merge;
mod model;
mod pages;
mod retention;
mod salvage;
mod transfer;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{Digest, HistoryError, Store};
use crate::history::change::Change;
use crate::history::retention::Limits;
use crate::id::{ExecutionId, JobName, LogIndex, NodeId, NodeName, Revision};
use crate::memory_backend::MemoryBackend;
use crate::model::execution::{Execution, Outcome, Target, Trigger};
use crate::time::Wall;

/// Limits that no test reaches.
const WIDE: Limits =
    Limits { rows_per_job: u64::MAX, bytes: u64::MAX, age: Duration::from_secs(1 << 40) };

fn job(name: &str) -> JobName {
    JobName::new(name).unwrap()
}

fn id(claim: u64) -> ExecutionId {
    ExecutionId { claim: LogIndex(claim), slot: 0 }
}

/// Returns a successful execution that the entry `claim` created, one second after that of the
/// entry before.
fn row(name: &str, claim: u64, output: &str) -> Execution {
    let at = Wall::from_secs(i64::try_from(claim).unwrap());
    let target = Target { id: NodeId(7), name: NodeName::new("alpha").unwrap() };
    Execution {
        id: id(claim),
        group: id(claim),
        job: job(name),
        job_created: LogIndex(1),
        revision: Revision(1),
        due: at,
        claimed_at: at,
        trigger: Trigger::Schedule,
        node: Some(target),
        attempt: 1,
        not_before: at,
        started_at: Some(at),
        finished_at: Some(at),
        outcome: Outcome::Succeeded,
        reason: String::new(),
        exit_code: Some(0),
        output: Arc::from(output),
        output_truncated: false,
        span: None,
        course: crate::model::execution::ExecutionDetails::default(),
    }
}

fn put(execution: Execution) -> Change {
    Change::Put(Arc::new(execution))
}

fn open(backend: &MemoryBackend, limits: Limits) -> Store {
    Store::open(backend.clone(), limits).unwrap()
}

fn empty(limits: Limits) -> Store {
    open(&MemoryBackend::new(), limits)
}

/// Applies one change as the entry `index`.
fn apply(store: &mut Store, index: u64, change: Change) {
    store.apply(LogIndex(index), &[(LogIndex(index), change)]).unwrap();
}

/// Returns all records of the store, sorted by job and id.
fn all(store: &Store) -> Vec<Execution> {
    let mut rows = Vec::new();
    let view = store.view().unwrap();
    view.each_row(&mut |execution| {
        rows.push(execution.clone());
        Ok(())
    })
    .unwrap();
    rows
}

fn digest(store: &Store) -> Digest {
    store.view().unwrap().digest().unwrap()
}

fn blocks(store: &Store) -> Vec<Bytes> {
    let mut blocks = Vec::new();
    let view = store.view().unwrap();
    view.export(&mut |block| {
        blocks.push(block);
        Ok(())
    })
    .unwrap();
    blocks
}

fn replace(store: &mut Store, upto: u64, blocks: &[Bytes]) -> Result<(), HistoryError> {
    store.replace(LogIndex(upto), blocks.iter().cloned().map(Ok))
}
