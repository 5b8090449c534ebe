//! The executions that the supervisors of a node have accepted: [`StartRecord`].
//!
//! An order is synced to the journal before it starts. If the agent is killed in between, the
//! journal alone cannot say whether it has started. A supervisor adds an execution to this record
//! before it starts it, so one that is missing here has never run, and may be ordered again.

use std::collections::BTreeSet;

use crate::id::ExecutionId;

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartRecord {
    /// The greatest ids. If there are [`StartRecord::LEN_MAX`], smaller ones may be forgotten.
    ids: BTreeSet<ExecutionId>,
}

impl StartRecord {
    /// The most executions that are remembered.
    pub const LEN_MAX: usize = 16_384;

    /// Notes that an execution may start from now on.
    pub fn add(&mut self, execution: ExecutionId) {
        self.ids.insert(execution);
        if self.ids.len() > Self::LEN_MAX {
            self.ids.pop_first();
        }
    }

    /// Returns whether an execution has certainly not started.
    pub fn lacks(&self, execution: ExecutionId) -> bool {
        let may_be_forgotten =
            self.ids.len() == Self::LEN_MAX && Some(&execution) < self.ids.first();
        !may_be_forgotten && !self.ids.contains(&execution)
    }

    /// Returns the executions that give the same record when they are added to an empty one.
    pub fn ids(&self) -> impl Iterator<Item = ExecutionId> {
        self.ids.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::LogIndex;

    #[test]
    fn a_forgotten_execution_counts_as_started() {
        let id = |claim| ExecutionId { claim: LogIndex(claim), slot: 0 };
        let mut record = StartRecord::default();
        record.add(id(10));
        assert_eq!([9, 10, 11].map(|it| record.lacks(id(it))), [true, false, true]);
        (0..StartRecord::LEN_MAX as u64).for_each(|it| record.add(id(20 + 2 * it)));
        record.add(id(5));
        assert_eq!([5, 10, 20, 21].map(|it| record.lacks(id(it))), [false, false, false, true]);
    }
}
