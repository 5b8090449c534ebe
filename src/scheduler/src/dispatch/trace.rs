//! Ids of runs in distributed traces: [`TraceId`].
//!
//! They are calculated from the ids of the cluster and of the executions. So every node that has an
//! execution can report its trace, and a process can get its trace id before its execution is in
//! the history.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::{ClusterId, ExecutionId};

/// The trace of a run, which contains all executions of one claim, including further attempts. The
/// default value means that there is no trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceId {
    high: u64,
    low: u64,
}

impl TraceId {
    /// Returns the trace of the run whose first execution is `run`.
    pub fn of(cluster: ClusterId, run: ExecutionId) -> Self {
        let low = mix(mix(cluster.0) ^ run.claim.0);
        // An id of zeros means that there is none.
        Self { high: mix(low ^ u64::from(run.slot)), low: low | 1 }
    }

    /// Returns whether this is no trace.
    pub fn is_none(self) -> bool {
        self == Self::default()
    }

    /// Returns the bytes of the id.
    pub fn bytes(self) -> [u8; 16] {
        ((u128::from(self.high) << 64) | u128::from(self.low)).to_be_bytes()
    }

    /// Returns the span id of one of the run's executions.
    pub fn span(self, execution: ExecutionId) -> u64 {
        mix(mix(self.low ^ execution.claim.0) ^ u64::from(execution.slot)) | 1
    }

    /// Returns the `traceparent` value for the process of this execution, as in W3C's Trace
    /// Context.
    pub fn parent(self, execution: ExecutionId) -> String {
        format!("00-{self}-{:016x}-01", self.span(execution))
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.high, self.low)
    }
}

/// Spreads a number over all bits: the last step of SplitMix64.
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::id::LogIndex;

    #[test]
    fn runs_and_executions_have_different_spans() {
        let execution = |claim, slot| ExecutionId { claim: LogIndex(claim), slot };
        let runs = (0..100).flat_map(|claim| (0..10).map(move |slot| execution(claim, slot)));
        let traces: BTreeSet<String> = [ClusterId(0), ClusterId(1)]
            .into_iter()
            .flat_map(|cluster| runs.clone().map(move |run| TraceId::of(cluster, run).to_string()))
            .collect();
        assert_eq!(traces.len(), 2_000);
        let trace = TraceId::of(ClusterId(1), execution(7, 0));
        let spans: BTreeSet<u64> = runs.map(|run| trace.span(run)).collect();
        assert_eq!(spans.len(), 1_000);
        let header = trace.parent(execution(7, 1));
        assert_eq!((header.len(), &header[..3], &header[52..]), (55, "00-", "-01"));
        assert_eq!(header[3..35], trace.to_string());
        assert!(!trace.is_none() && TraceId::default().is_none());
    }
}
