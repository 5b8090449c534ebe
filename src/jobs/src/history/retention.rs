//! How much of the execution history is kept: [`Limits`].

use std::time::Duration;

/// Retention limits of the history. When a limit is exceeded, the oldest records are deleted: of
/// the same job for `rows_per_job`, of all jobs for the others. All servers of a cluster should
/// have the same limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most records of one job. The run of a workflow counts as one.
    pub rows_per_job: u64,
    /// The most bytes of all records together. It includes their output, but not the overhead of
    /// the database.
    pub bytes: u64,
    /// How long a record is kept after the end of its execution, by the cluster's clock.
    pub age: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self { rows_per_job: 1_000, bytes: 1 << 30, age: Duration::from_secs(90 * 86_400) }
    }
}

/// The most audit entries that are kept.
pub const DEEDS_MAX: u64 = 100_000;

/// The most bytes that all audit entries take together.
pub const DEEDS_LEN_MAX: u64 = 64 << 20;

/// The most audit entries that one query returns.
pub const DEEDS_PAGE_MAX: u64 = 1_000;
