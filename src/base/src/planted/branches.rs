//! Counts how often a thread passes each branch of the core.
//!
//! `mutants-auto` writes a call of [`pass`] at each place where it can plant a fault, in its copy
//! of the sources. In every other build nothing is counted.

use std::cell::Cell;
use std::collections::BTreeMap;

/// Branches have numbers below this.
pub const BRANCHES_MAX: usize = 1 << 16;

thread_local! {
    static PASSED: [Cell<u8>; BRANCHES_MAX] = const { [const { Cell::new(0) }; BRANCHES_MAX] };
}

/// Notes that this thread passes a branch.
#[inline]
pub fn pass(branch: u32) {
    PASSED.with(|passed| {
        let count = &passed[branch as usize];
        count.set(count.get().saturating_add(1));
    });
}

/// Returns the branches that this thread has passed since the last call, each with a count of at
/// most 255.
pub fn take() -> BTreeMap<u32, u8> {
    PASSED.with(|passed| {
        let counts = (0..).zip(passed.iter().map(Cell::take));
        counts.filter(|(_, count)| *count > 0).collect()
    })
}
