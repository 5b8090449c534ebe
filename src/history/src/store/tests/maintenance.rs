//! Tests of the migration to format 2 and of shrinking, with a power failure at every sync.

use rand::SeedableRng;
use rand::rngs::StdRng;
use redb::{ReadableTable, ReadableTableMetadata, StorageBackend};

use super::crash::keep;
use super::*;
use crate::store::records::PERIODS;
use crate::store::tables::{META, META_FORMAT, ROWS};

fn finish(store: &mut Store, period_len: Option<u64>) -> Result<(), HistoryError> {
    store.new_period_len = period_len;
    while store.needs_maintenance() {
        store.maintain()?;
    }
    Ok(())
}

/// Interrupts the maintenance of `file` at each sync, and passes what is left to `check`. Returns
/// the number of syncs.
fn crash_at_each_sync(
    file: &MemoryBackend,
    limits: Limits,
    period_len: Option<u64>,
    check: impl Fn(Store),
) -> u64 {
    let is_last = |syncs: &u64| {
        let (file, mut rng) = (file.copy(), StdRng::seed_from_u64(*syncs));
        let mut store = open(&file, limits);
        file.fail_after(file.syncs() + syncs);
        let done = finish(&mut store, period_len);
        check(open(&file.copy(), limits));
        check(open(&file.crash(|len| keep(&mut rng, len)), limits));
        done.is_ok()
    };
    (0..500).find(is_last).expect("the maintenance ends")
}

fn format(store: &Store) -> u8 {
    let meta = store.view().unwrap().txn.open_table(META).unwrap();
    meta.get(META_FORMAT).unwrap().unwrap().value()[0]
}

fn filled(records: u64, output_len: usize) -> MemoryBackend {
    let file = MemoryBackend::new();
    let (mut store, output) = (open(&file, WIDE), "x".repeat(output_len));
    for claim in 1..=records {
        apply(&mut store, claim, put(row(["b", "a", "c"][claim as usize % 3], claim, &output)));
    }
    store.commit().unwrap();
    file
}

/// Returns the history file of a data directory in `tests/golden`.
fn released(data_dir: &str) -> MemoryBackend {
    let here = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let golden = here.ancestors().map(|it| it.join("tests/golden")).find(|it| it.is_dir()).unwrap();
    let bytes = std::fs::read(golden.join(data_dir).join("history/history.redb")).unwrap();
    let file = MemoryBackend::new();
    file.write(0, &bytes).unwrap();
    file
}

#[test]
fn history_of_version_0_6_needs_no_migration() {
    let mut store = open(&released("f282292f/s0"), WIDE);
    store.allow_migration();
    assert_eq!((format(&store), store.needs_maintenance()), (2, false));
    assert!(store.rows() > 0 && !blocks(&store).is_empty());
}

#[test]
fn history_of_each_release_migrates_whole_through_power_failures() {
    for release in ["v1/data", "v2/data", "2c699db/s0", "b210241/s0", "736cc118/s0"] {
        let file = released(release);
        let before = open(&file.copy(), WIDE);
        assert!(before.rows() > 0 && format(&before) == 1, "{release}");
        let (period_len, before) = (Some(before.rows().div_ceil(5)), blocks(&before));
        let syncs = crash_at_each_sync(&file, WIDE, period_len, |mut store| {
            assert!(blocks(&store) == before, "{release}");
            finish(&mut store, period_len).unwrap();
            assert!(blocks(&store) == before && format(&store) == 2, "{release}");
        });
        assert!(syncs > 2, "{release} has migrated in one step");
    }
}

#[test]
fn format_stays_until_the_migration_is_allowed() {
    let mut store = open(&filled(3, 1), WIDE);
    apply(&mut store, 1_000_000, put(row("a", 1_000_000, "")));
    store.maintain().unwrap();
    assert_eq!(format(&store), 1);
    store.allow_migration();
    store.maintain().unwrap();
    assert_eq!((format(&store), store.needs_maintenance()), (2, false));
}

#[test]
fn records_are_stored_in_order_of_time_and_leave_nothing_behind() {
    let mut store = open(&filled(70, 1), Limits { bytes: 0, ..WIDE });
    let sent = blocks(&store);
    store.new_period_len = Some(1);
    store.maintain().unwrap();
    replace(&mut store, 70, &sent).unwrap();
    assert!(blocks(&store) == sent && !store.needs_maintenance());
    let rows = store.view().unwrap().txn.open_table(ROWS).unwrap();
    let due =
        |row: &[u8]| crate::store::tables::read_sort_value(row, crate::history::query::Sort::Due);
    assert!(rows.iter().unwrap().map(|it| due(it.unwrap().1.value()).unwrap()).is_sorted());
    apply(&mut store, 71, Change::Forget(job("a")));
    apply(&mut store, 72, put(row("b", 72, "")));
    assert!(store.view().unwrap().txn.open_table(PERIODS).unwrap().is_empty().unwrap());
}

#[test]
fn file_shrinks_with_its_limit_and_keeps_the_newest_records_through_power_failures() {
    let (file, limits) = (filled(50, 60_000), Limits { bytes: 200_000, ..WIDE });
    crash_at_each_sync(&file, limits, None, |store| {
        let mut claims: Vec<u64> = all(&store).iter().map(|row| row.id.claim.0).collect();
        claims.sort_unstable();
        assert!(store.rows() >= 3 && claims.into_iter().eq(51 - store.rows()..=50));
    });
    let (mut store, before) = (open(&file, limits), file.file_len());
    let view = store.view().unwrap();
    (0..5).for_each(|_| store.maintain().unwrap());
    assert!(store.needs_maintenance() && view.digest().is_ok(), "it waits for a snapshot");
    drop(view);
    finish(&mut store, None).unwrap();
    assert_eq!(store.rows(), 3);
    assert!(file.file_len() < before / 3, "{before} bytes have become {}", file.file_len());
}

#[test]
fn history_that_is_ahead_of_a_recovered_log_takes_its_new_entries() {
    let file = filled(9, 1);
    let mut store = open(&file, WIDE);
    store.continue_after(LogIndex(5)).unwrap();
    let mut store = open(&file.crash(|_| 0), WIDE);
    apply(&mut store, 6, put(row("b", 6, "x")));
    assert_eq!(all(&store), all(&open(&filled(6, 1), WIDE)));
}
