//! Violations, and how each checker counts its comparisons.

use std::fmt::Display;

use cronclave_core::time::{Mono, Wall};

/// The most violations that are stored for one checker. Further ones are only counted.
const KEPT_MAX: usize = 32;

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Name of the checker that found it.
    pub checker: &'static str,
    /// Time on the simulation's clock.
    pub at: Mono,
    /// The violation as a sentence, with the values that contradict each other.
    pub text: String,
}

/// The result of one checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// Name of the checker.
    pub checker: &'static str,
    /// Number of comparisons that it made.
    pub comparisons: usize,
    /// The violations that it found, each as a sentence.
    pub violations: Vec<String>,
}

impl Verdict {
    /// Returns whether something was compared and no violation was found.
    pub fn is_green(&self) -> bool {
        self.comparisons > 0 && self.violations.is_empty()
    }
}

/// The time of the current observation, and all violations so far.
#[derive(Debug, Default)]
pub(crate) struct Judge {
    pub(crate) at: Mono,
    pub(crate) wall: Wall,
    pub(crate) violations: Vec<Violation>,
}

/// Formats a value that may be missing.
pub(crate) fn say(it: Option<impl Display>) -> String {
    it.map_or_else(|| "nothing".to_owned(), |it| it.to_string())
}

/// Number of comparisons and violations of one checker.
#[derive(Debug)]
pub(crate) struct Count {
    checker: &'static str,
    comparisons: usize,
    violated: usize,
}

impl Count {
    pub(crate) fn new(checker: &'static str) -> Self {
        Self { checker, comparisons: 0, violated: 0 }
    }

    /// Counts a comparison, and stores a violation with `text` if it does not hold. Returns whether
    /// it holds.
    pub(crate) fn check(
        &mut self,
        judge: &mut Judge,
        holds: bool,
        text: impl FnOnce() -> String,
    ) -> bool {
        self.comparisons += 1;
        if !holds {
            self.violated += 1;
            if self.violated <= KEPT_MAX {
                let Judge { at, violations, .. } = judge;
                violations.push(Violation { checker: self.checker, at: *at, text: text() });
            }
        }
        holds
    }

    /// Returns the result of this checker.
    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        let mine = judge.violations.iter().filter(|violation| violation.checker == self.checker);
        let mut violations: Vec<String> =
            mine.map(|violation| format!("at {}: {}", violation.at, violation.text)).collect();
        if self.violated > KEPT_MAX {
            violations.push(format!("and {} more", self.violated - KEPT_MAX));
        }
        Verdict { checker: self.checker, comparisons: self.comparisons, violations }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_hold_is_kept_up_to_a_bound_and_counted_beyond() {
        let (mut judge, mut count) = (Judge::default(), Count::new("test"));
        assert!(count.check(&mut judge, true, || "never said".to_owned()));
        for number in 0..KEPT_MAX + 2 {
            assert!(!count.check(&mut judge, false, || format!("{number}")));
        }
        let verdict = count.verdict(&judge);
        assert_eq!(verdict.comparisons, KEPT_MAX + 3);
        assert_eq!(verdict.violations.first().unwrap(), "at 0.000000: 0");
        assert_eq!(verdict.violations.last().unwrap(), "and 2 more");
    }
}
