//! Tests of the log store and the state machine.

use openraft::rt::AsyncRuntime;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, StorageError};

use super::world::Tally;
use crate::codec::record::{Record, Recovered};
use crate::consensus::effect::Effects;
use crate::consensus::runtime::Host;
use crate::consensus::snapshots::TaskIds;
use crate::consensus::state_machine::{Phase, StateMachine};
use crate::consensus::store::{LogStore, StoreLimits, Sync};
use crate::consensus::types::{Entry, LogId, Payload, TypeConfig};
use crate::id::LogIndex;

/// Limits with which every entry is compressed at once.
pub(super) const LIMITS: StoreLimits = StoreLimits { batch_bytes: 1 << 20, whole_bytes: 0 };

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine<Tally>> for Builder {
    async fn build(&self) -> Result<((), LogStore, StateMachine<Tally>), StorageError<TypeConfig>> {
        let store = LogStore::recover(&Recovered::default(), LIMITS, Sync::Immediate).unwrap();
        let machine = StateMachine::new(TaskIds::default(), Effects::default(), None, None);
        machine.set_phase(Phase::Suite);
        Ok(((), store, machine))
    }
}

#[test]
fn the_store_passes_openrafts_own_suite() {
    Host::new(1).block_on(Suite::test_all(Builder)).unwrap();
}

/// Returns an entry whose text contains its term and index.
fn entry(term: u64, index: usize) -> Entry {
    let text = format!("entry {index} of term {term}, ").repeat(5);
    let payload = match index % 7 {
        0 => EntryPayload::Blank,
        _ => EntryPayload::Normal(Payload(text.into())),
    };
    Entry { log_id: LogId::new_term_index(term, index as u64), payload }
}

#[test]
fn entries_are_read_as_they_came_however_old_they_are() {
    let limits = StoreLimits { batch_bytes: 5_000, whole_bytes: 64_000 };
    let mut store = LogStore::recover(&Recovered::default(), limits, Sync::Immediate).unwrap();
    let (mut all, mut first) = (Vec::<Entry>::new(), 0);
    let mut host = Host::new(1);
    // Each term replaces the end of the log and continues it. Then the beginning is purged.
    for (term, from, to, purged) in
        [(1, 0, 2_000, 50), (2, 90, 1_500, 700), (3, 1_490, 3_000, 1_480)]
    {
        all.truncate(from);
        let new: Vec<Entry> = (from..to).map(|index| entry(term, index)).collect();
        host.block_on(async {
            store.truncate_after(all.last().map(|entry| entry.log_id)).await.unwrap();
            store.append(new.clone(), IOFlushed::noop()).await.unwrap();
            all.extend(new);
            store.purge(all[purged].log_id).await.unwrap();
            first = purged + 1;
            let mut read = Vec::new();
            while read.len() < to - first {
                let next = (first + read.len()) as u64;
                read.extend(store.limited_get_log_entries(next, to as u64).await.unwrap());
            }
            assert!(read == all[first..], "an entry of term {term} is another");
        });
    }
}

#[test]
fn a_log_that_a_snapshot_overtakes_goes_on_behind_it() {
    let store = LogStore::recover(&Recovered::default(), LIMITS, Sync::OnCompletion).unwrap();
    let last = LogId::new_term_index(2, 9);
    Host::new(1).block_on(store.clone().purge(last)).unwrap();
    let (_, records) = store.flush().unwrap();
    assert!(records.contains(&Record::Reset { next: LogIndex(10) }), "{records:?}");
}

#[test]
fn a_snapshot_beyond_the_log_counts_as_durable_at_a_start() {
    let store = LogStore::recover(&Recovered::default(), LIMITS, Sync::OnCompletion).unwrap();
    Host::new(1).block_on(async { store.follow_snapshot(LogId::new_term_index(2, 9)) });
    assert_eq!(store.footing().last.map(|last| last.1), Some(LogIndex(9)));
}
