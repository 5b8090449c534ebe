//! Verdicts for ranges of time, of which later ones replace earlier ones: [`Findings`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::result::Verdict;
use crate::id::{ExecutionId, NodeName};
use crate::time::{TICK, Wall};

/// A verdict with its reason.
#[derive(Clone, Debug)]
pub(super) struct Finding {
    pub(super) verdict: Verdict,
    pub(super) reason: String,
    /// The first execution of the run, if the finding comes from its records.
    pub(super) run: Option<ExecutionId>,
    pub(super) started_at: Option<Wall>,
    pub(super) finished_at: Option<Wall>,
    pub(super) delay: Option<Duration>,
    pub(super) attempts: u32,
    pub(super) nodes: Vec<NodeName>,
    /// The nodes that a run for all nodes has gone on without.
    pub(super) left_out: BTreeSet<NodeName>,
    pub(super) marked_by: Option<String>,
}

impl Finding {
    /// Returns a finding without a record.
    pub(super) fn new(verdict: Verdict, reason: impl Into<String>) -> Self {
        let (run, started_at, finished_at, delay) = (None, None, None, None);
        let (reason, nodes) = (reason.into(), Vec::new());
        Self {
            verdict,
            reason,
            run,
            started_at,
            finished_at,
            delay,
            attempts: 0,
            nodes,
            left_out: BTreeSet::new(),
            marked_by: None,
        }
    }
}

/// A range of time whose scheduled times have the same finding.
#[derive(Clone, Debug)]
pub(super) struct Piece {
    /// The last moment.
    pub(super) last: Wall,
    /// Number of scheduled times, if a record has it. Otherwise the timetable decides.
    pub(super) count: Option<u64>,
    pub(super) finding: Arc<Finding>,
}

/// Pieces of a period that do not overlap, by their first moments.
#[derive(Debug)]
pub(super) struct Findings {
    period: (Wall, Wall),
    pub(super) pieces: BTreeMap<Wall, Piece>,
}

impl Findings {
    pub(super) fn new(period: (Wall, Wall)) -> Self {
        Self { period, pieces: BTreeMap::new() }
    }

    /// Replaces the findings from `first` to `last`, both included, as far as they are in the
    /// period.
    pub(super) fn set(&mut self, range: (Wall, Wall), count: Option<u64>, finding: Finding) {
        let (first, last) = (range.0.max(self.period.0), range.1.min(self.period.1));
        if first > last {
            return;
        }
        self.split(first);
        self.split(last + TICK);
        self.pieces.extract_if(first..=last, |_, _| true).for_each(drop);
        let count = count.filter(|_| (first, last) == range);
        self.pieces.insert(first, Piece { last, count, finding: Arc::new(finding) });
    }

    /// Returns the piece that contains `time`.
    pub(super) fn at(&self, time: Wall) -> Option<&Piece> {
        let before = self.pieces.range(..=time).next_back();
        before.map(|(_, piece)| piece).filter(|piece| piece.last >= time)
    }

    /// Divides the piece that contains both `time` and the moment before it.
    fn split(&mut self, time: Wall) {
        let before = self.pieces.range_mut(..time).next_back();
        if let Some((_, piece)) = before.filter(|(_, piece)| piece.last >= time) {
            piece.count = None;
            let rest = piece.clone();
            piece.last = time - TICK;
            self.pieces.insert(time, rest);
        }
    }
}
