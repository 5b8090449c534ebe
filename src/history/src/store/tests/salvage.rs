//! Tests of copies from a damaged store.

use redb::StorageBackend;

use super::*;

#[test]
fn damage_that_only_closing_the_database_meets_costs_no_record() {
    let backend = MemoryBackend::new();
    let mut store = open(&backend, WIDE);
    for index in 1..=3 {
        apply(&mut store, index, put(row("a", index, "output")));
        store.commit().unwrap();
    }
    let records = all(&store);
    drop(store);
    let mut bytes = vec![0; backend.file_len()];
    backend.read(0, &mut bytes).unwrap();
    // The database has these names of types in the definitions of its own tables.
    let names = Vec::from_iter((0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"redb::")));
    let is_whole = |at: &&usize| {
        let damaged = backend.copy();
        damaged.rot(**at, 0x80);
        let mut new = empty(WIDE);
        new.salvage(&|| Store::open(damaged.copy(), WIDE)).unwrap();
        all(&new) == records
    };
    assert!(names.iter().filter(is_whole).count() > 0, "of {} places", names.len());
}
