//! The dimensions of the bounds, and a search of each pair of them.
//!
//! Each dimension is the least change of [`Bounds::PLAIN`] with which its events can occur. A new
//! entry in [`DIMENSIONS`] is searched together with each other one.

use std::panic::catch_unwind;

use super::bounds::Bounds;
use super::log::SERVERS_MAX;
use super::properties::BOUNDS_REACHED;
use super::state::Budget;
use super::tests::{check, check_up_to};

/// Number of steps after which the search of a pair fails. They take about two minutes.
const STEPS_MAX: usize = 60_000_000;

const BASE: Bounds = Bounds { syncs_late: true, ..Bounds::PLAIN };

pub(super) struct Dimension {
    name: &'static str,
    /// Whether the ordinary tests search its pairs with the other quick dimensions.
    is_quick: bool,
    /// Changes the bounds as far as they do not allow this dimension yet.
    widen: fn(&mut Bounds),
}

const fn quick(name: &'static str, widen: fn(&mut Bounds)) -> Dimension {
    Dimension { name, is_quick: true, widen }
}

const fn slow(name: &'static str, widen: fn(&mut Bounds)) -> Dimension {
    Dimension { name, is_quick: false, widen }
}

fn raise(bound: &mut u8, least: u8) {
    *bound = least.max(*bound);
}

pub(super) const DIMENSIONS: &[Dimension] = &[
    quick("two-voters", |it| it.voters = 2),
    quick("command", |it| raise(&mut it.budget.commands, 1)),
    quick("lost-replies", |it| it.loses_replies = true),
    quick("lost-disk", |it| raise(&mut it.budget.lost_disks, 1)),
    quick("older-copy", |it| raise(&mut it.budget.copies, 1)),
    quick("late-messages", |it| raise(&mut it.budget.delays, 1)),
    quick("cut", |it| raise(&mut it.budget.cuts, 1)),
    slow("long-cut", |it| {
        raise(&mut it.budget.cuts, 1);
        raise(&mut it.lost_entries, 2);
    }),
    slow("four-voters", |it| it.voters = 4),
    slow("first-election", |it| it.begins_empty = true),
    slow("change", |it| raise(&mut it.budget.changes, 1)),
    slow("wide-change", |it| {
        raise(&mut it.budget.changes, 1);
        it.moved_voters = 2;
    }),
    slow("new-server", |it| {
        raise(&mut it.budget.changes, 1);
        raise(&mut it.spares, 1);
    }),
    slow("second-cut", |it| raise(&mut it.budget.cuts, 2)),
    slow("third-term", |it| raise(&mut it.terms, 3)),
    slow("second-change", |it| raise(&mut it.budget.changes, 2)),
    slow("promotion", |it| {
        raise(&mut it.budget.changes, 1);
        raise(&mut it.learners, 1);
    }),
];

/// Returns the least bounds with all these dimensions, or `None` if they exclude each other.
fn combine(dimensions: &[&Dimension]) -> Option<Bounds> {
    let mut bounds = BASE;
    dimensions.iter().for_each(|it| (it.widen)(&mut bounds));
    bounds.voters = bounds.voters.min(SERVERS_MAX as u8 - bounds.learners - bounds.spares);
    // Only here do the rules need the seal, which leaves nothing to cut but commands and changes.
    if bounds.terms > 2 && bounds.budget.cuts > 1 {
        bounds.seals_terms = true;
        raise(&mut bounds.budget.commands, 1);
    }
    let is_included = |it: &&Dimension| {
        let mut again = bounds;
        (it.widen)(&mut again);
        again == bounds
    };
    dimensions.iter().all(is_included).then_some(bounds)
}

fn pairs<'a>(dimensions: &[&'a Dimension]) -> Vec<[&'a Dimension; 2]> {
    let mut pairs = Vec::new();
    for (at, second) in dimensions.iter().enumerate() {
        pairs.extend(dimensions[..at].iter().map(|first| [*first, *second]));
    }
    pairs
}

fn name_of(dimensions: &[&Dimension]) -> String {
    Vec::from_iter(dimensions.iter().map(|it| it.name)).join(",")
}

/// The searches so far. One that fails does not keep the others from running.
#[derive(Default)]
struct Searches {
    /// The number of states within each of the bounds, or `None` if that search has failed.
    states: Vec<(Bounds, Option<usize>)>,
    failed: Vec<String>,
}

impl Searches {
    /// Returns the number of states within the bounds, which it searches only once.
    fn search(&mut self, name: &str, bounds: Bounds) -> Option<usize> {
        if let Some((_, states)) = self.states.iter().find(|(known, _)| *known == bounds) {
            return *states;
        }
        let states = catch_unwind(|| check_up_to(STEPS_MAX, name, bounds, &[BOUNDS_REACHED])).ok();
        if states.is_none() {
            println!("{name}: FAILED within {bounds:?}");
            self.failed.push(name.to_owned());
        }
        self.states.push((bounds, states));
        states
    }
}

/// Searches each dimension and each pair. A pair has to have more states than each of its two
/// dimensions, unless one includes the other.
pub(super) fn search_pairs(dimensions: &[&Dimension]) {
    let mut searches = Searches::default();
    for pair in pairs(dimensions) {
        let name = name_of(&pair);
        let Some(bounds) = combine(&pair) else {
            println!("{name}: not searched, because they exclude each other");
            continue;
        };
        let singles = pair.map(|it| {
            let single = combine(&[it]).unwrap();
            (single, searches.search(it.name, single))
        });
        let Some(states) = searches.search(&name, bounds) else { continue };
        // Fewer voters have fewer states.
        let adds_nothing = |(single, own): &(Bounds, Option<usize>)| {
            *single != bounds && single.voters <= bounds.voters && *own >= Some(states)
        };
        if singles.iter().any(adds_nothing) {
            searches.failed.push(format!("{name} (no more states than one of them)"));
        }
    }
    let states: usize = searches.states.iter().filter_map(|(_, states)| *states).sum();
    println!("pairs: {} searches, {states} states", searches.states.len());
    assert!(searches.failed.is_empty(), "these searches have failed: {:?}", searches.failed);
}

/// Searches the combination of the dimensions with these names, which commas separate.
pub(super) fn search_chosen(names: &str) {
    let find = |name: &str| {
        let found = DIMENSIONS.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        let all = name_of(&Vec::from_iter(DIMENSIONS));
        found.unwrap_or_else(|| panic!("{name} is no dimension: choose among {all}"))
    };
    let names = names.split(',').map(str::trim).filter(|it| !it.is_empty());
    let chosen = Vec::from_iter(names.map(find));
    let bounds = combine(&chosen).expect("the dimensions exclude each other");
    check(&name_of(&chosen), bounds, &[BOUNDS_REACHED]);
}

#[test]
fn quick_pairs() {
    search_pairs(&Vec::from_iter(DIMENSIONS.iter().filter(|it| it.is_quick)));
}

/// The model has four servers at most. `model-checking.md` names these pairs.
#[test]
fn only_the_number_of_servers_excludes_pairs() {
    let all = pairs(&Vec::from_iter(DIMENSIONS));
    assert_eq!(all.len(), DIMENSIONS.len() * (DIMENSIONS.len() - 1) / 2);
    let excluded = all.into_iter().filter(|pair| combine(pair).is_none());
    assert_eq!(
        Vec::from_iter(excluded.map(|pair| name_of(&pair))),
        ["two-voters,four-voters", "four-voters,new-server", "four-voters,promotion"]
    );
}

/// A new bound does not compile here until it is listed, and then needs a dimension.
#[test]
fn each_bound_has_a_dimension() {
    let values = |bounds: Bounds| {
        let Bounds {
            voters,
            learners,
            spares,
            begins_empty,
            terms,
            lost_entries,
            moved_voters,
            loses_replies,
            budget: Budget { commands, changes, cuts, lost_disks, copies, delays },
            // These two say how exact the model is.
            seals_terms: _,
            syncs_late: _,
        } = bounds;
        let sizes = [voters, learners, spares, terms, lost_entries, moved_voters as u8];
        let events = [commands, changes, cuts, lost_disks, copies, delays];
        let flags = [u8::from(begins_empty), u8::from(loses_replies)];
        [&sizes[..], &events[..], &flags[..]].concat()
    };
    for (at, base) in values(BASE).into_iter().enumerate() {
        let varies = |it: &Dimension| values(combine(&[it]).unwrap())[at] != base;
        assert!(DIMENSIONS.iter().any(varies), "no dimension varies bound number {at}");
    }
}
