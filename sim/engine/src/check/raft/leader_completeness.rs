//! Leader completeness (Raft thesis, figure 3.2): the leader of a term has every entry that was
//! committed in an earlier term.
//!
//! It is enough to check the last of these entries, because log matching covers the rest. The
//! leader's log is what was written to its disk. The vote that made it the leader was written after
//! that.

use cronclave_core::id::{LogIndex, NodeId, Term};

use super::committed_log::CommittedLog;
use super::disks::Image;
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct LeaderCompleteness {
    count: Count,
}

impl LeaderCompleteness {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("leader completeness") }
    }

    /// A server has become the leader in `term`, with this log.
    pub(crate) fn on_leader(
        &mut self,
        judge: &mut Judge,
        commits: &CommittedLog,
        id: NodeId,
        term: Term,
        log: &Image,
    ) {
        let Some(index) = commits.last_before(term) else { return };
        let mark = commits.at(index);
        self.count.check(judge, log.holds(index, mark), || {
            let has = log.at(index);
            format!(
                "{id} leads in term {term} without entry {index}, committed as {mark:?}; its log \
                 has {has:?} at that index and ends at {:?}",
                log.last()
            )
        });
    }

    /// The leader of `term` reports that its commit index has advanced to `index`, an entry of
    /// `entry_term`. A leader may count replicas only for entries of its own term; earlier entries
    /// are committed with them (Raft thesis, section 3.6.2 and figure 3.7).
    pub(crate) fn on_advance(
        &mut self,
        judge: &mut Judge,
        (id, term): (NodeId, Term),
        index: LogIndex,
        entry_term: Term,
    ) {
        self.count.check(judge, entry_term == term, || {
            format!(
                "{id}, leader of term {term}, commits up to entry {index} of term {entry_term} by \
                 counting replicas",
            )
        });
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::raft::disks::Op;
    use crate::check::raft::log_entries::Mark;

    const ID: NodeId = NodeId(1);

    fn mark(term: u64) -> Mark {
        Mark { term: Term(term), hash: term }
    }

    fn log(terms: &[u64]) -> Image {
        let mut image = Image::default();
        for (index, term) in (0..).map(LogIndex).zip(terms) {
            image.apply(&Op::Entry { index, mark: mark(*term) });
        }
        image
    }

    fn lead(term: u64, log: &Image) -> Verdict {
        let (mut judge, mut completeness) = (Judge::default(), LeaderCompleteness::new());
        let mut commits = CommittedLog::default();
        for term in [1, 1, 2, 4] {
            commits.push(Some(mark(term)), Term(term));
        }
        completeness.on_leader(&mut judge, &commits, ID, Term(term), log);
        completeness.verdict(&judge)
    }

    #[test]
    fn a_leader_with_all_that_was_committed_before_is_well() {
        assert!(lead(5, &log(&[1, 1, 2, 4, 4])).is_green());
        assert!(lead(3, &log(&[1, 1, 2])).is_green(), "what a later leader commits is not asked");
        let covered = Image::bare(Some(LogIndex(3)), None);
        assert!(lead(5, &covered).is_green(), "a snapshot stands for entries");
        assert_eq!(lead(1, &log(&[])).comparisons, 0, "nothing was committed before");
    }

    #[test]
    fn a_leader_that_commits_an_entry_of_an_earlier_term_by_itself_is_found() {
        let (mut judge, mut completeness) = (Judge::default(), LeaderCompleteness::new());
        completeness.on_advance(&mut judge, (ID, Term(4)), LogIndex(3), Term(4));
        assert!(completeness.verdict(&judge).is_green());
        completeness.on_advance(&mut judge, (ID, Term(5)), LogIndex(3), Term(4));
        assert_eq!(completeness.verdict(&judge).violations.len(), 1);
    }

    #[test]
    fn a_leader_that_lacks_an_entry_or_has_another_is_found() {
        assert_eq!(lead(5, &log(&[1, 1, 2])).violations.len(), 1);
        assert_eq!(lead(5, &log(&[1, 1, 2, 3])).violations.len(), 1);
        let covered = Image::bare(Some(LogIndex(2)), None);
        assert_eq!(lead(5, &covered).violations.len(), 1);
    }
}
