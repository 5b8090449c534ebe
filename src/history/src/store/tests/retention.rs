//! Tests of retention: what is deleted, and that one change never deletes much.

use redb::ReadableTableMetadata as _;

use super::*;
use crate::history::query::{Query, Select};
use crate::store::tables::{OUTPUTS, ROWS};
use crate::store::{DROPS_MAX, ROW_OVERHEAD};
use crate::time::TICK;

fn claims(store: &Store) -> Vec<u64> {
    all(store).iter().map(|execution| execution.id.claim.0).collect()
}

fn complete_from(store: &Store) -> Wall {
    let select = Select::Scheduled { from: Wall::EPOCH, to: Wall::EPOCH, after: None };
    let page = store.page(&Query { job: job("a"), open: Vec::new(), select }).unwrap();
    page.scan.complete_from.unwrap()
}

#[test]
fn a_job_keeps_its_newest_claims() {
    let mut store = empty(Limits { rows_per_job: 3, ..WIDE });
    for claim in 1..=5 {
        apply(&mut store, claim * 2, put(row("a", claim * 2, "")));
        apply(&mut store, claim * 2 + 1, put(row("b", claim * 2 + 1, "")));
    }
    assert_eq!(claims(&store), [6, 8, 10, 7, 9, 11]);
}

#[test]
fn over_the_bytes_of_all_those_that_ended_first_go() {
    let weight = ROW_OVERHEAD + 1_000 + 1 + 5;
    let mut store = empty(Limits { bytes: 3 * weight, ..WIDE });
    let output = "x".repeat(1_000);
    for (at, claim) in (10..).zip([4, 1, 3, 2, 5]) {
        let name = if claim % 2 == 0 { "a" } else { "b" };
        apply(&mut store, at, put(row(name, claim, &output)));
    }
    assert_eq!(claims(&store), [4, 3, 5]);
    assert_eq!(store.bytes(), 3 * weight);
}

#[test]
fn date_far_ahead_deletes_nothing_before_it_has_lasted_for_a_day() {
    const DAY: u64 = 86_400;
    let mut store = empty(Limits { age: Duration::from_secs(30 * DAY), ..WIDE });
    for claim in [1, 400 * DAY, 401 * DAY] {
        apply(&mut store, claim, put(row("a", claim, "")));
    }
    assert_eq!(claims(&store), [1, 400 * DAY, 401 * DAY]);
    apply(&mut store, 402 * DAY, put(row("a", 402 * DAY, "")));
    assert_eq!(claims(&store), [400 * DAY, 401 * DAY, 402 * DAY]);
}

#[test]
fn history_is_complete_after_a_date_far_ahead_that_has_deleted_nothing() {
    const DAY: u64 = 86_400;
    let mut store = empty(Limits { age: Duration::from_secs(30 * DAY), ..WIDE });
    for claim in [1, 400 * DAY] {
        apply(&mut store, claim, put(row("a", claim, "")));
    }
    assert!(complete_from(&store) <= Wall::from_secs(1));
    // The date lasts long enough to delete the first record, and is then corrected.
    apply(&mut store, 402 * DAY, put(row("a", 402 * DAY, "")));
    apply(&mut store, 403 * DAY, put(row("a", 5, "")));
    assert_eq!(complete_from(&store), Wall::from_secs(1) + TICK);
}

#[test]
fn date_far_ahead_does_not_hide_what_the_sender_of_a_history_has_deleted() {
    const DAY: u64 = 86_400;
    let mut sender = empty(Limits { bytes: 2 * ROW_OVERHEAD - 1, ..WIDE });
    for claim in [DAY, DAY + 1] {
        apply(&mut sender, claim, put(row("a", claim, "")));
    }
    let mut store = empty(Limits { age: Duration::from_secs(30 * DAY), ..WIDE });
    replace(&mut store, DAY + 1, &blocks(&sender)).unwrap();
    apply(&mut store, 400 * DAY, put(row("a", 400 * DAY, "")));
    assert_eq!(claims(&store), [DAY + 1, 400 * DAY]);
    assert!(complete_from(&store) > Wall::from_secs(86_400));
}

#[test]
fn date_far_ahead_does_not_hide_the_damage_whose_gap_it_ends() {
    const DAY: u64 = 86_400;
    let mut store = empty(Limits { age: Duration::from_secs(30 * DAY), ..WIDE });
    store.distrust(LogIndex(9)).unwrap();
    for claim in [10, 400 * DAY] {
        apply(&mut store, claim, put(row("a", claim, "")));
        store.expire_gap();
    }
    assert!(store.gap().is_empty());
    assert!(complete_from(&store) > Wall::from_secs(9));
}

#[test]
fn rows_past_their_age_go_when_another_execution_ends() {
    let mut store = empty(Limits { age: Duration::from_secs(10), ..WIDE });
    for claim in [1, 2, 12] {
        apply(&mut store, claim, put(row("a", claim, "")));
    }
    assert_eq!(claims(&store), [2, 12], "10 s old is not past 10 s");
}

#[test]
fn rows_are_kept_after_a_clock_that_was_years_ahead() {
    let mut store = empty(Limits { age: Duration::from_secs(10), ..WIDE });
    for (at, end) in (1..).zip([1_000_000, 5, 6, 7]) {
        let mut execution = Execution::clone(&row("a", at, ""));
        execution.finished_at = Some(Wall::from_secs(end));
        apply(&mut store, at, put(execution));
    }
    assert_eq!(claims(&store), [1, 2, 3, 4]);
}

#[test]
fn a_limit_that_was_lowered_is_reached_in_steps() {
    let backend = MemoryBackend::new();
    let mut store = open(&backend, WIDE);
    let count = 4 * DROPS_MAX;
    for claim in 1..=count {
        apply(&mut store, claim, put(row("a", claim, "")));
    }
    store.commit().unwrap();
    drop(store);
    let mut store = open(&backend, Limits { rows_per_job: 5, ..WIDE });
    assert_eq!(store.rows(), count, "opening drops nothing");
    let mut rows = count;
    for claim in count + 1.. {
        apply(&mut store, claim, put(row("a", claim, "")));
        let dropped = rows + 1 - store.rows();
        assert!(dropped <= DROPS_MAX + 2, "{dropped} at once");
        rows = store.rows();
        if rows == 5 {
            break;
        }
        assert!(claim < count + 8, "it takes too long");
    }
}

#[test]
fn one_large_row_makes_room_for_itself_among_many_small_ones() {
    let small = 1_000;
    let mut store = empty(WIDE);
    for claim in 1..=small {
        apply(&mut store, claim, put(row("a", claim, "")));
    }
    let bytes = store.bytes();
    store.limits.bytes = bytes;
    apply(&mut store, small + 1, put(row("a", small + 1, &"x".repeat(256_000))));
    assert!(store.bytes() <= bytes);
    assert!(store.rows() > 400, "no more than needed are dropped: {}", store.rows());
}

#[test]
fn a_forgotten_job_takes_no_row_of_another_with_it() {
    let mut store = empty(WIDE);
    for (at, name) in ["a", "a-b", "ab", "b"].into_iter().enumerate() {
        for claim in 0..5 {
            let claim = 1 + at as u64 * 5 + claim;
            apply(&mut store, claim, put(row(name, claim, "text")));
        }
    }
    apply(&mut store, 30, Change::Forget(job("a")));
    apply(&mut store, 31, Change::Forget(job("nobody")));
    let left: Vec<String> = all(&store).iter().map(|execution| execution.job.to_string()).collect();
    assert_eq!(left, [["a-b"; 5], ["ab"; 5], ["b"; 5]].concat());
    apply(&mut store, 32, put(row("a", 32, "")));
    assert_eq!(store.rows(), 16);
}

#[test]
fn what_is_known_is_skipped() {
    let mut store = empty(WIDE);
    apply(&mut store, 5, put(row("a", 5, "first")));
    apply(&mut store, 5, put(row("a", 5, "again")));
    apply(&mut store, 4, Change::Forget(job("a")));
    let mixed =
        [(LogIndex(5), Change::Forget(job("a"))), (LogIndex(6), put(row("a", 6, "second")))];
    store.apply(LogIndex(7), &mixed).unwrap();
    assert_eq!(store.upto(), Some(LogIndex(7)));
    let outputs: Vec<String> =
        all(&store).iter().map(|execution| execution.output.to_string()).collect();
    assert_eq!(outputs, ["first", "second"]);
}

#[test]
fn a_new_job_of_an_old_name_finds_none_of_its_rows() {
    let mut store = empty(WIDE);
    apply(&mut store, 1, put(row("a", 1, "old")));
    apply(&mut store, 2, Change::Forget(job("a")));
    assert_eq!((all(&store), store.rows(), store.bytes()), (Vec::new(), 0, 0));
    let view = store.view().unwrap();
    let rows = view.txn.open_table(ROWS).unwrap().len().unwrap();
    let outputs = view.txn.open_table(OUTPUTS).unwrap().len().unwrap();
    assert_eq!((rows, outputs), (0, 0), "they would take room for ever");
    drop(view);
    let new = row("a", 3, "new");
    apply(&mut store, 3, put(new.clone()));
    assert_eq!(all(&store), [new]);
}

#[test]
fn of_records_with_the_same_end_every_server_deletes_the_one_that_was_created_first() {
    let limits = Limits { bytes: 4 * ROW_OVERHEAD, ..WIDE };
    let ended = |name, claim| {
        put(Execution { finished_at: Some(Wall::from_secs(1)), ..row(name, claim, "") })
    };
    let (mut one, mut other) = (empty(limits), empty(limits));
    for (at, (name, claim)) in (1..).zip([("c", 3), ("b", 1), ("a", 5)]) {
        apply(&mut one, at, ended(name, claim));
    }
    replace(&mut other, 3, &blocks(&one)).unwrap();
    let changes = [(LogIndex(4), ended("d", 6)), (LogIndex(4), ended("e", 2))];
    for store in [&mut one, &mut other] {
        store.apply(LogIndex(4), &changes).unwrap();
        assert_eq!(claims(store), [5, 3, 6]);
    }
}

#[test]
fn a_large_group_of_changes_deletes_what_single_changes_delete() {
    let limits = Limits { bytes: 700 * ROW_OVERHEAD, ..WIDE };
    let change = |at: u64| {
        // Some records replace old ones, which may just have been deleted. Ten end together.
        let claim = if at.is_multiple_of(7) { at.saturating_sub(690).max(1) } else { at };
        let execution = row(&format!("job-{}", claim % 150), claim, ["", "text"][at as usize % 2]);
        let finished_at = Some(Wall::from_secs(at.cast_signed() / 10));
        (LogIndex(at), put(Execution { finished_at, ..execution }))
    };
    let changes: Vec<_> = (1..=2_000).map(change).collect();
    let contents = [1, 900].map(|group| {
        let mut store = empty(limits);
        store.new_period_len = Some(64);
        for part in changes.chunks(group) {
            store.apply(part.last().unwrap().0, part).unwrap();
            while store.needs_maintenance() {
                store.maintain().unwrap();
            }
        }
        let (rows, view) = (all(&store), store.view().unwrap());
        let with_output = rows.iter().filter(|execution| !execution.output.is_empty()).count();
        let stored = [ROWS, OUTPUTS].map(|it| view.txn.open_table(it).unwrap().len().unwrap());
        assert_eq!(stored, [store.rows(), with_output as u64], "nothing is left in the tables");
        assert!((600..700).contains(&rows.len()), "{}", rows.len());
        rows
    });
    assert_eq!(contents[0], contents[1]);
}
