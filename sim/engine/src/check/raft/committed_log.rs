//! The committed entries: [`CommittedLog`]. There is one for each index, and it never changes.

use cronclave_core::id::{LogIndex, Term};

use super::log_entries::Mark;

/// All committed entries. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct CommittedLog {
    /// Index of the first entry in `marks`.
    start: u64,
    /// `None` for entries that only snapshots cover, so that they are unknown.
    marks: Vec<Option<Mark>>,
    /// The last index that was committed in each term, ascending.
    terms: Vec<(Term, LogIndex)>,
}

impl CommittedLog {
    /// Returns the last committed index.
    pub(crate) fn watermark(&self) -> Option<LogIndex> {
        (self.start + self.marks.len() as u64).checked_sub(1).map(LogIndex)
    }

    /// Returns the first index that is not committed.
    pub(crate) fn next(&self) -> LogIndex {
        LogIndex(self.start + self.marks.len() as u64)
    }

    /// Returns whether all entries are known from the first on.
    pub(crate) fn is_whole(&self) -> bool {
        self.start == 0
    }

    /// Returns whether the entry at `index` is committed.
    pub(crate) fn has(&self, index: LogIndex) -> bool {
        index < self.next()
    }

    /// Returns the committed entry at `index` if it is known.
    pub(crate) fn at(&self, index: LogIndex) -> Option<Mark> {
        let offset = index.0.checked_sub(self.start)?;
        self.marks.get(usize::try_from(offset).ok()?).copied().flatten()
    }

    /// Adds the entry at [`CommittedLog::next`], which was reported as committed in `term`.
    pub(crate) fn push(&mut self, mark: Option<Mark>, term: Term) {
        let index = self.next();
        self.marks.push(mark);
        match self.terms.last_mut() {
            Some((known, upto)) if *known >= term => *upto = index,
            Some(_) | None => self.terms.push((term, index)),
        }
    }

    /// A disk has a snapshot up to and including `index`, and nobody has seen these entries.
    pub(crate) fn skip_to(&mut self, index: LogIndex) {
        if index >= self.next() {
            self.start = index.0 + 1;
            self.marks.clear();
        }
    }

    /// Returns the last index that was committed in a term before `term`.
    pub(crate) fn last_before(&self, term: Term) -> Option<LogIndex> {
        let earlier = self.terms.iter().rev().find(|(known, _)| *known < term);
        earlier.map(|(_, upto)| *upto)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_committed_before_a_term_is_found_by_terms() {
        let mark = |hash| Some(Mark { term: Term(1), hash });
        let mut commits = CommittedLog::default();
        assert_eq!(commits.watermark(), None);
        commits.push(mark(1), Term(1));
        commits.push(mark(2), Term(1));
        commits.push(mark(3), Term(4));
        assert_eq!(commits.watermark(), Some(LogIndex(2)));
        assert_eq!(commits.last_before(Term(1)), None);
        assert_eq!(commits.last_before(Term(3)), Some(LogIndex(1)));
        assert_eq!(commits.last_before(Term(4)), Some(LogIndex(1)));
        assert_eq!(commits.last_before(Term(5)), Some(LogIndex(2)));
        assert_eq!(commits.at(LogIndex(1)), mark(2));
        assert!(commits.has(LogIndex(2)) && !commits.has(LogIndex(3)));
    }

    #[test]
    fn what_only_a_snapshot_knows_is_passed_over() {
        let mut commits = CommittedLog::default();
        commits.skip_to(LogIndex(9));
        assert_eq!((commits.next(), commits.at(LogIndex(4))), (LogIndex(10), None));
        assert!(!commits.is_whole() && commits.has(LogIndex(4)));
        commits.skip_to(LogIndex(3));
        assert_eq!(commits.next(), LogIndex(10));
    }
}
