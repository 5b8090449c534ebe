//! Tests of the limits of the audit log.

use std::sync::Arc;

use cronclave_history::memory_backend::MemoryBackend;
use cronclave_history::store::{DEEDS_LEN_MAX, Store};

use crate::history::audit_entry::{Act, AuditEntry, Author};
use crate::history::change::Change;
use crate::history::query::{Query, Select, Subject};
use crate::history::retention::Limits;
use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::access::{Rank, Role};
use crate::planning::plan::undo::{Changes, Past};
use crate::state::State;
use crate::state::command::{Command, Stamped};
use crate::time::Wall;

/// 32 entries of this size fill the audit log.
const LEN: usize = DEEDS_LEN_MAX as usize / 32;

/// Adds a change that has created `count` jobs.
fn add(store: &mut Store, index: u64, count: u32) {
    let claim = LogIndex(index);
    let entry = |slot| AuditEntry {
        id: ExecutionId { claim, slot },
        at: Wall::EPOCH,
        by: Author::default(),
        act: Act::Create,
        job: JobName::new(&format!("job-{index}-{slot}")).ok(),
        note: "x".repeat(LEN),
        before: None,
        setting: None,
        source: None,
        source_before: None,
    };
    let changes: Vec<_> =
        (0..count).map(|slot| (claim, Change::Did(Arc::new(entry(slot))))).collect();
    store.apply(claim, &changes).unwrap();
}

/// Returns the number of jobs that an undo of the first change deletes.
fn undo_first(store: &Store) -> Result<usize, String> {
    let mut state = State::default();
    let command = Command::Mark(Vec::new());
    state.apply(LogIndex(99), &Stamped { stamp: Wall::EPOCH, id: None, command, by: None });
    let mut past = Past::new(&state, &Role::whole(Rank::Admin), Changes::One(LogIndex(1)));
    while let before @ Some(_) = past.next_page() {
        let select = Select::Deeds { of: Subject::Anything, before, limit: 7 };
        let page = store.page(&Query { job: JobName::least(), open: Vec::new(), select });
        past.read(page.map_err(|error| error.to_string())?.deeds)?;
    }
    Ok(past.items().count())
}

#[test]
fn change_larger_than_the_audit_log_stays_whole_until_later_ones_fill_it() {
    let mut store = Store::open(MemoryBackend::new(), Limits::default()).unwrap();
    add(&mut store, 1, 34);
    add(&mut store, 2, 1);
    assert_eq!((store.deeds(), undo_first(&store)), (35, Ok(34)));
    (3..=33).for_each(|index| add(&mut store, index, 1));
    assert_eq!(store.deeds(), 31);
    assert!(undo_first(&store).unwrap_err().contains("reaches back only"));
}
