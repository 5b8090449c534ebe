//! Makes rare things common in a simulation: small [`Limit`]s, and [`Rare`] branches that are taken
//! on purpose, like FoundationDB's `BUGGIFY`.
//!
//! Unlike a fault, none of this may break a guarantee. Without the feature `planted-faults`,
//! [`limit`] returns the constant that it is given and [`is_provoked`] is `false`, so the compiler
//! leaves both out.

#[cfg(feature = "planted-faults")]
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

crate::faults! {
    /// A limit of the core that a simulation can make small. It is exhaustive, so that the
    /// simulator does not compile until it has small values for a new one.
    pub enum Limit {
        /// Bytes of log entries in one message to a follower.
        AppendBytes = "append-bytes",
        /// Unanswered messages with log entries to one follower.
        Appends = "appends",
        /// Bytes of changes on their way to the history before a leader waits.
        BacklogBytes = "backlog-bytes",
        /// Bytes of records in one block of a transferred history.
        BlockBytes = "block-bytes",
        /// Jobs with several due times that a leader handles in one step.
        CatchUps = "catch-ups",
        /// Local facts after which a node writes a checkpoint.
        CheckpointEvery = "checkpoint-every",
        /// Bytes of a snapshot in one message.
        ChunkBytes = "chunk-bytes",
        /// Claims, placements or marks in one log entry.
        Claims = "claims",
        /// Bytes of a history that every snapshot has a copy of.
        CopiedBytes = "copied-bytes",
        /// Ended pauses that are remembered without need.
        EndedPauses = "ended-pauses",
        /// Bytes from which on messages are split into several frames.
        FrameBytes = "frame-bytes",
        /// Inputs of one turn.
        Inputs = "inputs",
        /// Runs of one parent that wait for the other parents of a job.
        JoinRuns = "join-runs",
        /// Separate ranges of late scheduled times of a job.
        LateRanges = "late-ranges",
        /// Records that nothing waits for, from which on they are written.
        LazyRecords = "lazy-records",
        /// Waiting executions, or jobs with late times, that a leader checks in one step.
        Looks = "looks",
        /// Notifications in one message.
        MessageNotices = "message-notices",
        /// Active executions of a job.
        OpenPerJob = "open-per-job",
        /// Orders of one step.
        Orders = "orders",
        /// Jobs that a changed setting reaches in one step.
        PassJobs = "pass-jobs",
        /// Log entries in one period of the history store.
        PeriodEntries = "period-entries",
        /// Unsent notifications of a rule.
        QueuedNotices = "queued-notices",
        /// Reads that the history store has at a time.
        Reads = "reads",
        /// Bytes of results on their way to the leader.
        ReportedBytes = "reported-bytes",
        /// Parsed schedules in a leader's cache.
        Schedules = "schedules",
        /// Executions that a node has not started, from which on it is overloaded.
        Unstarted = "unstarted",
        /// Bytes of long messages that are on their way in one session.
        WindowBytes = "window-bytes",
        /// Writes of one server that are remembered, to recognise repeated ones.
        Writes = "writes",
    }
}

crate::faults! {
    /// A branch that is right at any time, and rare in a healthy cluster.
    #[non_exhaustive]
    pub enum Rare {
        /// A leader sends an order again before its time.
        RepeatedOrder = "repeated-order",
        /// A node reports all its executions again before its time.
        RepeatedReports = "repeated-reports",
        /// A server passes a write on to the leader twice.
        RepeatedWrite = "repeated-write",
        /// A server writes its snapshot anew, as if a follower had found it damaged.
        RewrittenSnapshot = "rewritten-snapshot",
    }
}

/// The small limits and the provoked branches of a simulation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stress {
    /// The limits that differ from those in production.
    pub limits: BTreeMap<Limit, u32>,
    /// The branches that are taken on purpose, one time in four.
    pub rare: BTreeSet<Rare>,
}

#[cfg(feature = "planted-faults")]
thread_local! {
    /// The value of each limit; 0 for the one in production.
    static LIMITS: [Cell<u32>; Limit::ALL.len()] =
        const { [const { Cell::new(0) }; Limit::ALL.len()] };
    /// A bit for each provoked branch, and the state of a random generator.
    static RARE: Cell<(u32, u64)> = const { Cell::new((0, 0)) };
    /// The work since the last call of [`take_spent`].
    static SPENT: Cell<usize> = const { Cell::new(0) };
    /// Whether [`note_full_window`] was called since the last call of [`take_full_window`].
    static HAD_FULL_WINDOW: Cell<bool> = const { Cell::new(false) };
}

/// Applies `stress` to all nodes that run in this thread, until the next call.
#[cfg(feature = "planted-faults")]
pub fn apply(stress: &Stress, seed: u64) {
    LIMITS.with(|limits| {
        for (limit, value) in Limit::ALL.iter().zip(limits) {
            value.set(stress.limits.get(limit).copied().unwrap_or(0));
        }
    });
    RARE.set((stress.rare.iter().map(|rare| 1 << *rare as u32).sum(), seed));
    HAD_FULL_WINDOW.set(false);
}

/// Returns the value of a limit, which is `usual` unless a simulation has made it small.
#[cfg(feature = "planted-faults")]
#[inline]
pub fn limit<T: TryFrom<u32>>(limit: Limit, usual: T) -> T {
    match LIMITS.with(|limits| limits[limit as usize].get()) {
        0 => usual,
        small => T::try_from(small).unwrap_or(usual),
    }
}

/// Returns the value of a limit: always `usual` in this build.
#[cfg(not(feature = "planted-faults"))]
#[inline(always)]
pub const fn limit<T>(_limit: Limit, usual: T) -> T {
    usual
}

/// Returns whether a rare branch has to be taken now.
#[cfg(feature = "planted-faults")]
#[inline]
pub fn is_provoked(rare: Rare) -> bool {
    let (provoked, state) = RARE.get();
    if provoked & (1 << rare as u32) == 0 {
        return false;
    }
    // Knuth's linear congruential generator, whose highest bits are the best.
    let state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
    RARE.set((provoked, state));
    state >> 62 == 0
}

/// Returns whether a rare branch has to be taken now: never in this build.
#[cfg(not(feature = "planted-faults"))]
#[inline(always)]
pub const fn is_provoked(_rare: Rare) -> bool {
    false
}

/// Counts work whose amount depends on the state: entries that are applied, and jobs or executions
/// that are looked at. A simulation can give it a duration.
#[inline(always)]
#[cfg_attr(not(feature = "planted-faults"), expect(unused_variables, reason = "nothing counts"))]
pub fn spend(work: usize) {
    #[cfg(feature = "planted-faults")]
    SPENT.set(SPENT.get().wrapping_add(work));
}

/// Returns the work of the nodes in this thread since the last call: always 0 without the feature
/// `planted-faults`.
pub fn take_spent() -> usize {
    #[cfg(feature = "planted-faults")]
    return SPENT.take();
    #[cfg(not(feature = "planted-faults"))]
    0
}

/// Notes that a message waits for room in the send window of its session, which no output shows.
#[inline(always)]
pub fn note_full_window() {
    #[cfg(feature = "planted-faults")]
    HAD_FULL_WINDOW.set(true);
}

/// Returns whether a node in this thread has had a full send window since the last call: never
/// without the feature `planted-faults`.
pub fn take_full_window() -> bool {
    #[cfg(feature = "planted-faults")]
    return HAD_FULL_WINDOW.take();
    #[cfg(not(feature = "planted-faults"))]
    false
}

#[cfg(all(test, feature = "planted-faults"))]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_limits_and_branches_change_until_the_next_call() {
        let provoked = |rare| (0..400).filter(|_| is_provoked(rare)).count();
        let (limits, rare) = ([(Limit::Claims, 2)].into(), [Rare::RepeatedWrite].into());
        apply(&Stress { limits, rare }, 7);
        assert_eq!((limit(Limit::Claims, 512), limit(Limit::Orders, 1_024)), (2, 1_024));
        assert!((70..130).contains(&provoked(Rare::RepeatedWrite)));
        assert_eq!(provoked(Rare::RepeatedOrder), 0);
        apply(&Stress::default(), 7);
        assert_eq!((limit(Limit::Claims, 512), provoked(Rare::RepeatedWrite)), (512, 0));
    }
}
