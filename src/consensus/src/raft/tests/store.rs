//! Tests of the log store and the state machine.

use futures_util::FutureExt;
use openraft::rt::AsyncRuntime;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, StorageError};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::support::Tally;
use crate::codec::log::SegmentNumber;
use crate::codec::memory_disk::MemoryDisk;
use crate::codec::memory_reader::MemoryReader;
use crate::codec::record::{Record, Recovered};
use crate::id::{LogIndex, NodeId};
use crate::raft::effect::Effects;
use crate::raft::runtime::Host;
use crate::raft::snapshots::TaskIds;
use crate::raft::state_machine::{Phase, StateMachine};
use crate::raft::store::{LogStore, StoreLimits, Sync};
use crate::raft::types::{Entry, LogId, Payload, TypeConfig};

/// Limits with which every entry leaves memory as soon as it can.
pub(super) const LIMITS: StoreLimits = StoreLimits { batch_bytes: 1 << 20, cached_bytes: 0 };

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine<Tally>> for Builder {
    async fn build(&self) -> Result<((), LogStore, StateMachine<Tally>), StorageError<TypeConfig>> {
        let store =
            LogStore::recover(&Recovered::default(), None, LIMITS, Sync::Immediate).unwrap();
        let machine = StateMachine::new(
            TaskIds::default(),
            Effects::default(),
            Default::default(),
            None,
            None,
        );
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

fn store_on(disk: &MemoryDisk) -> (LogStore, MemoryReader) {
    let readable = MemoryReader::open(disk);
    let store = LogStore::recover(
        &Recovered::default(),
        Some(readable.reader()),
        LIMITS,
        Sync::OnCompletion,
    );
    (store.unwrap(), readable)
}

#[test]
fn entries_are_read_as_they_came_whatever_the_disk_is_doing() {
    let mut disk = MemoryDisk::new(NodeId(1)).with_segment_len(40_000);
    let (mut store, readable) = store_on(&disk);
    let (mut all, mut first, mut writing) = (vec![entry(0, 0)], 1, None);
    let mut rng = StdRng::seed_from_u64(1);
    Host::new(1).block_on(async {
        store.append(all.clone(), IOFlushed::noop()).await.unwrap();
        for term in 1..400 {
            let any = rng.random_range(first..=all.len());
            match rng.random_range(0..8) {
                0 => {
                    first = any;
                    store.purge(all[any - 1].log_id).await.unwrap();
                }
                1 => {
                    all.truncate(any);
                    store.truncate_after(Some(all[any - 1].log_id)).await.unwrap();
                }
                2..5 => {
                    let from = all.len();
                    all.extend((from..from + rng.random_range(1..100)).map(|at| entry(term, at)));
                    store.append(all[from..].to_vec(), IOFlushed::noop()).await.unwrap();
                }
                _ => {
                    disk.finish();
                    readable.follow(&disk);
                    assert!(writing.take().is_none_or(|write| store.on_persisted(write)));
                    if let Some((write, records)) = store.flush() {
                        disk.write(&records, None).unwrap();
                        writing = Some(write);
                    }
                }
            }
            let read =
                store.get_log_reader().await.try_get_log_entries(first as u64..).await.unwrap();
            assert!(read == all[first..], "an entry is another in step {term}");
        }
    });
}

#[test]
fn old_entry_comes_from_the_disk_and_damage_to_it_is_an_error() {
    let mut disk = MemoryDisk::new(NodeId(1));
    let (mut store, readable) = store_on(&disk);
    Host::new(1).block_on(async {
        store.append((0..9).map(|at| entry(1, at)), IOFlushed::noop()).await.unwrap();
        let (write, records) = store.flush().unwrap();
        disk.write(&records, None).unwrap();
        disk.finish();
        disk.rot(SegmentNumber(1), 500, 1);
        readable.follow(&disk);
        assert_eq!(store.get_log_reader().await.try_get_log_entries(..).await.unwrap().len(), 9);
        store.on_persisted(write);
        let error =
            store.get_log_reader().await.try_get_log_entries(..).await.unwrap_err().to_string();
        assert!(error.starts_with("log segment 1 is damaged at byte "), "{error}");
    });
}

/// Returns a store after its boot, of whose nine entries none is in memory.
async fn booted_store(disk: &mut MemoryDisk) -> (LogStore, MemoryReader) {
    let (mut store, readable) = store_on(disk);
    store.work.leave_to_driver();
    store.append((0..9).map(|at| entry(1, at)), IOFlushed::noop()).await.unwrap();
    sync(&store, disk, &readable);
    (store, readable)
}

fn sync(store: &LogStore, disk: &mut MemoryDisk, readable: &MemoryReader) {
    let (write, records) = store.flush().unwrap();
    disk.write(&records, None).unwrap();
    disk.finish();
    readable.follow(disk);
    store.on_persisted(write);
}

#[test]
fn old_entries_wait_for_the_driver_and_one_read_serves_several_messages() {
    Host::new(1).block_on(async {
        let (mut store, _readable) = booted_store(&mut MemoryDisk::new(NodeId(1))).await;
        let mut reader = store.get_log_reader().await;
        let mut first = Box::pin(reader.limited_get_log_entries(2, 4));
        assert!((&mut first).now_or_never().is_none(), "it has read on this thread");
        store.work.on_done(store.work.poll().unwrap().perform());
        assert_eq!(first.await.unwrap(), [entry(1, 2), entry(1, 3)]);
        let second = reader.limited_get_log_entries(4, 5).now_or_never();
        assert_eq!(second.unwrap().unwrap(), [entry(1, 4)]);
    });
}

#[test]
fn an_entry_that_is_replaced_or_purged_during_its_read_is_not_returned() {
    for is_purged in [false, true] {
        Host::new(1).block_on(async {
            let mut disk = MemoryDisk::new(NodeId(1));
            let (mut store, readable) = booted_store(&mut disk).await;
            let mut reader = store.get_log_reader().await;
            let mut read = Box::pin(reader.limited_get_log_entries(5, 6));
            assert!((&mut read).now_or_never().is_none());
            let asked = store.work.poll().unwrap();
            if is_purged {
                store.purge(entry(1, 8).log_id).await.unwrap();
                sync(&store, &mut disk, &readable);
            } else {
                store.truncate_after(Some(entry(1, 4).log_id)).await.unwrap();
                store.append([entry(2, 5)], IOFlushed::noop()).await.unwrap();
            }
            store.work.on_done(asked.perform());
            let expected = if is_purged { vec![] } else { vec![entry(2, 5)] };
            assert_eq!(read.await.unwrap(), expected);
        });
    }
}

#[test]
fn a_log_that_a_snapshot_overtakes_goes_on_behind_it() {
    let store = LogStore::recover(&Recovered::default(), None, LIMITS, Sync::OnCompletion).unwrap();
    let last = LogId::new_term_index(2, 9);
    Host::new(1).block_on(store.clone().purge(last)).unwrap();
    let (_, records) = store.flush().unwrap();
    assert!(records.contains(&Record::Reset { next: LogIndex(10) }), "{records:?}");
}

#[test]
fn a_snapshot_beyond_the_log_counts_as_durable_at_a_start() {
    let store = LogStore::recover(&Recovered::default(), None, LIMITS, Sync::OnCompletion).unwrap();
    Host::new(1).block_on(async { store.reconcile_with_snapshot(LogId::new_term_index(2, 9)) });
    assert_eq!(store.durable_position().last.map(|last| last.1), Some(LogIndex(9)));
}

#[test]
fn replication_from_a_purged_entry_reads_nothing() {
    let (mut store, _readable) = store_on(&MemoryDisk::new(NodeId(1)));
    Host::new(1).block_on(async {
        store.append((0..9).map(|at| entry(1, at)), IOFlushed::noop()).await.unwrap();
        store.purge(entry(1, 4).log_id).await.unwrap();
        for (start, is_purged) in [(0, true), (4, true), (5, false)] {
            let entries =
                store.get_log_reader().await.limited_get_log_entries(start, 9).await.unwrap();
            assert_eq!(entries.is_empty(), is_purged, "from {start}");
        }
    });
}
