//! Tests of merges, and of the digests by which histories are compared.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::history::audit_entry::{Act, AuditEntry, Author};
use crate::store::{Export, Gap, Import};

fn created(name: &str, claim: u64, slot: u32) -> Change {
    Change::Did(Arc::new(AuditEntry {
        id: ExecutionId { slot, ..id(claim) },
        at: Wall::from_secs(0),
        by: Author::default(),
        act: Act::Create,
        job: Some(job(name)),
        note: String::new(),
        before: None,
        setting: None,
        source: None,
        source_before: None,
    }))
}

/// Returns the change of the entry `index` in a random log.
fn any_change(rng: &mut StdRng, index: u64) -> Change {
    let name = ["a", "a", "a", "a", "b", "c"][rng.random_range(0..6)];
    let output = "x".repeat(rng.random_range(0..2_000));
    match rng.random_range(0..200) {
        0 => Change::Forget(job("c")),
        1 => Change::Rename { from: job("b"), to: job("d") },
        2..20 => created(name, index, 0),
        20..40 => {
            let mut rerun = row(name, index, &output);
            rerun.course.is_kept_as_rerun = true;
            put(Execution { due: Wall::from_secs(rng.random_range(0..1_000)), ..rerun })
        }
        _ => put(row(name, index, &output)),
    }
}

/// Merges at most `blocks` blocks of `from`. Returns their size, and whether they were all.
fn fetch(to: &mut Store, from: &Store, blocks: usize) -> (usize, bool) {
    let (view, mut export, mut import) =
        (from.view().unwrap(), Export::default(), Import::default());
    let (mut inventory, mut len) = (None, 0);
    for _ in 0..blocks {
        let block = match &inventory {
            Some(inventory) => view.next_differences(&mut export, inventory).unwrap(),
            None => view.next_block(&mut export).unwrap(),
        };
        len += block.len();
        if to.import(&mut import, view.upto().unwrap(), &block).unwrap() {
            return (len, true);
        }
        inventory = to.inventory(&mut import).unwrap().or(inventory);
    }
    (len, false)
}

/// Returns a store at the entry `upto` with a record of the job `a` for each of `claims`.
fn with(claims: impl IntoIterator<Item = u64>, gap: &[(u64, u64)], upto: u64) -> Store {
    let mut store = empty(WIDE);
    claims.into_iter().for_each(|claim| apply(&mut store, claim, put(row("a", claim, ""))));
    let mut missing = Gap::default();
    gap.iter().for_each(|it| missing.add(it.0, it.1));
    store.set_gap(LogIndex(upto), missing).unwrap();
    store
}

fn claims(store: &Store) -> Vec<u64> {
    all(store).iter().map(|it| it.id.claim.0).collect()
}

#[test]
fn a_snapshot_deletes_no_record_in_its_gap() {
    let (mut own, snapshot) = (with(1..=6, &[], 6), with([2, 6, 8], &[(1, 4)], 9));
    replace(&mut own, 9, &blocks(&snapshot)).unwrap();
    assert_eq!((claims(&own), own.gap()), (vec![1, 2, 3, 4, 6, 8], snapshot.gap()));
}

#[test]
fn a_merge_leaves_the_gap_that_both_have() {
    let mut own = with([1, 4, 6, 7], &[(2, 4)], 9);
    assert!(fetch(&mut own, &with([1, 2, 5, 6], &[(3, 6)], 9), 9).1);
    // The other server has deleted 7, and this one 5.
    assert_eq!((claims(&own), own.gap()), (vec![1, 2, 4, 6], with([], &[(3, 4)], 9).gap()));
}

#[test]
fn a_server_that_is_behind_only_adds_to_the_gap() {
    let mut own = with([3, 8], &[(0, 4)], 9);
    own.fill_gap(&with([1, 2, 5], &[], 6).view().unwrap()).unwrap();
    assert_eq!((claims(&own), own.gap()), (vec![1, 2, 3, 8], &Gap::upto(LogIndex(4))));
    assert_eq!(own.upto(), Some(LogIndex(9)));
}

#[test]
fn a_transfer_continues_after_a_crash_and_leaves_out_what_has_arrived() {
    let (mut whole, backend) = (empty(WIDE), MemoryBackend::new());
    let output = "x".repeat(100_000);
    (1..=20).for_each(|claim| apply(&mut whole, claim, put(row("a", claim, &output))));
    let mut own = open(&backend, WIDE);
    own.distrust(LogIndex(20)).unwrap();
    let (first, is_done) = fetch(&mut own, &whole, 6);
    assert!(!is_done && !own.gap().is_empty());
    own.commit().unwrap();
    let mut own = open(&backend.crash(|_| 0), WIDE);
    let (second, is_done) = fetch(&mut own, &whole, 99);
    assert!(is_done && own.gap().is_empty() && digest(&own) == digest(&whole));
    assert!(first + second < 21 * output.len(), "{first} and {second} bytes");
}

#[test]
fn an_intact_history_fetches_only_what_it_has_missed() {
    // More records than one inventory lists, of which some are deleted meanwhile.
    let changes = Vec::from_iter((1..=3_100).map(|it| (LogIndex(it), put(row("a", it, "")))));
    let [mut whole, mut own] = [(); 2].map(|()| empty(Limits { rows_per_job: 3_000, ..WIDE }));
    whole.apply(LogIndex(3_100), &changes).unwrap();
    own.apply(LogIndex(3_090), &changes[..3_090]).unwrap();
    own.distrust(LogIndex(3_100)).unwrap();
    let (len, is_done) = fetch(&mut own, &whole, 9);
    assert!(is_done && len < 2_000, "{len} bytes");
    assert_eq!(digest(&own), digest(&whole));
}

#[test]
fn interrupted_merges_end_with_the_history_of_the_other_server() {
    for seed in 0..6 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let limits = Limits { rows_per_job: rng.random_range(5..200), bytes: 300_000, ..WIDE };
        let (mut whole, mut own) = (empty(limits), empty(limits));
        let (stop, back) = (rng.random_range(0..100), rng.random_range(100..300));
        for index in 1..=360 {
            let change = any_change(rng, index);
            apply(&mut whole, index, change.clone());
            if index <= stop || index > back {
                apply(&mut own, index, change);
            }
            if index == back {
                own.distrust(LogIndex(index)).unwrap();
            } else if index > back && index % 20 == 0 && !own.gap().is_empty() {
                fetch(&mut own, &whole, if index < 340 { rng.random_range(1..4) } else { 99 });
            }
        }
        let facts = |it: &Store| (digest(it), it.rows(), it.bytes(), it.deeds(), it.gap().clone());
        assert_eq!(facts(&own), facts(&whole), "seed {seed}");
    }
}

#[test]
fn records_in_a_gap_follow_their_jobs() {
    let mut own = empty(WIDE);
    let jobs = [("kept", 1), ("old", 1), ("gone", 2), ("reused", 3), ("x", 4), ("y", 4)];
    let changes = (0..).zip(jobs).map(|(slot, it)| (LogIndex(it.1), created(it.0, it.1, slot)));
    own.apply(LogIndex(4), &Vec::from_iter(changes)).unwrap();
    for (claim, (name, at)) in (5..).zip(jobs) {
        let record = Execution { job_created: LogIndex(at), ..row(name, claim, name) };
        apply(&mut own, claim, put(record));
    }
    own.distrust(LogIndex(30)).unwrap();
    // One of x and y is renamed, and the other one deleted.
    let now = [("kept", 1), ("new", 1), ("reused", 20), ("z", 4)];
    own.assign_strays(&BTreeMap::from(now.map(|it| (job(it.0), LogIndex(it.1))))).unwrap();
    let found = Vec::from_iter(all(&own).iter().map(|it| format!("{} {}", it.job, it.output)));
    assert_eq!(found, ["kept kept", "new old", "x x", "y y"]);
}

#[test]
fn a_rolling_change_of_the_limits_causes_no_different_digests() {
    let mut compared = 0;
    for seed in 0..8 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let low = match seed % 4 {
            0 | 1 => Limits { rows_per_job: rng.random_range(1..6), ..WIDE },
            2 => Limits { bytes: 20_000, ..WIDE },
            _ => Limits { age: Duration::from_secs(9), ..WIDE },
        };
        let (old, new) = if seed == 1 { (low, WIDE) } else { (WIDE, low) };
        let mut stores = [(); 2].map(|()| empty(old));
        stores.iter_mut().for_each(|it| it.set_owner(NodeId(1)));
        for index in 1..=360 {
            let change = any_change(rng, index);
            for (store, restart) in stores.iter_mut().zip([300, 320]) {
                apply(store, index, change.clone());
                if index == restart {
                    store.limits = new;
                    store.set_owner(NodeId(1));
                }
            }
            if index > 320 {
                let summaries = |after| {
                    stores.each_ref().map(|it| it.view().unwrap().summary(after).unwrap().unwrap())
                };
                let [a, b] = summaries(LogIndex(0));
                let [a, b] = summaries(a.after.max(b.after));
                assert_eq!(a, b, "seed {seed}, entry {index}");
                compared += u32::from(a.digest != 0);
            }
        }
    }
    assert!(compared > 200, "only {compared} digests cover a record");
}
