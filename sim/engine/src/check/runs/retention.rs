//! The checker `retention`: whenever the execution history of a server changes, it has as many
//! records and bytes as the log and the limits leave. The run ledger and the checker of lists
//! compare which records these are.

use cronclave_core::id::LogIndex;

use crate::check::model::history::KeptRecords;
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct Retention {
    count: Count,
    /// Whether log and limits no longer determine the histories: they have gaps, or other limits.
    pub(crate) may_differ: bool,
}

impl Retention {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("retention"), may_differ: false }
    }

    /// The history on `host` includes the entry `upto`, and has this many records and bytes.
    pub(crate) fn on_history(
        &mut self,
        judge: &mut Judge,
        kept: &KeptRecords,
        (host, upto): (usize, LogIndex),
        (rows, bytes): (u64, u64),
    ) {
        let ours = kept.size_at(upto);
        self.count.check(judge, (rows, bytes) == ours, || {
            format!(
                "after entry {upto} the history of n{} has {rows} records of {bytes} bytes, but \
                 its limits leave {} of {} bytes",
                host + 1,
                ours.0,
                ours.1
            )
        });
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
