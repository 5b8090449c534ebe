//! Seeded runs under random faults, and their results.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::cluster::{Cluster, SERVERS_MAX};
use super::fixtures::Chance;
use super::setup::Setup;
use super::trace::Trace;
use super::workload::Workload;

/// What has happened in a run that passed all checks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// Number of committed commands.
    pub commands: usize,
    /// Number of times that the process of a server has ended.
    pub crashes: usize,
    /// Number of terms that had a leader.
    pub elections: usize,
    /// Number of snapshots that servers have received from a leader and installed.
    pub snapshots_installed: usize,
    /// Number of committed changes of the voters.
    pub voter_changes: usize,
    /// Whether all members have applied a new command after the last fault. It is `false` if the
    /// faults went beyond what Raft survives without an operator, such as the loss of a majority of
    /// the disks. Any other cluster that does not recover is a [`Failure`].
    pub has_recovered: bool,
    /// The faults, elections and commands, one on each line, with their simulated times.
    pub trace: Vec<String>,
}

/// A run that has failed. The same call with the same seed fails in the same way.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("seed {seed} fails in a cluster of {servers}: {reason}")]
#[non_exhaustive]
pub struct Failure {
    /// The seed of the run.
    pub seed: u64,
    /// The number of servers.
    pub servers: usize,
    /// The violated rule and the details, or the message of a panic.
    pub reason: String,
    /// The [trace](Report::trace) up to the failure.
    pub trace: Vec<String>,
}

/// Runs a workload on 1 to 7 servers under random faults, and then lets the cluster recover.
///
/// The seed chooses the settings, the kinds of faults, and their order and timing.
///
/// # Errors
/// If a check fails, the workload or its machine panics, or `servers` is out of range.
pub fn run<W: Workload>(workload: W, servers: usize, seed: u64) -> Result<Report, Failure> {
    let mut chance = Chance(seed);
    let setup = Setup::random(check_size(servers, seed)?, seed, &mut chance);
    let steps = Cluster::<W>::random_steps(servers, &mut chance);
    let mut cluster = Cluster::new(setup, workload, Trace::Events(Vec::new()));
    let has_recovered = cluster.catch_failure(|it| it.run_steps(&steps))?;
    Ok(Report {
        commands: cluster.safety.commands.len(),
        crashes: cluster.counts.crashes,
        elections: cluster.safety.leaders.len(),
        snapshots_installed: cluster.counts.snapshots_installed,
        voter_changes: cluster.safety.voter_changes,
        has_recovered,
        trace: cluster.trace.take_events(),
    })
}

pub(super) fn check_size(servers: usize, seed: u64) -> Result<usize, Failure> {
    if (1..=SERVERS_MAX).contains(&servers) {
        return Ok(servers);
    }
    let reason = format!("the number of servers has to be from 1 to {SERVERS_MAX}");
    Err(Failure { seed, servers, reason, trace: Vec::new() })
}

impl<W: Workload> Cluster<W> {
    /// Runs `scenario`, and turns a panic into a failure. The cluster must not run after that.
    ///
    /// The checks panic too: openraft and the user's machine do so anyway, and the fuzzer needs it.
    pub(super) fn catch_failure<T>(
        &mut self,
        scenario: impl FnOnce(&mut Self) -> T,
    ) -> Result<T, Failure> {
        catch_unwind(AssertUnwindSafe(|| scenario(self))).map_err(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
            Failure {
                seed: self.setup.seed,
                servers: self.setup.servers,
                reason: text.unwrap_or("a panic without a message").to_owned(),
                trace: self.trace.take_events(),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::simulator::fixtures::{Tally, Texts};

    /// Allows no more than three commands.
    #[derive(Default)]
    struct Limited(Texts);

    impl Workload for Limited {
        type Machine = Tally;

        fn command(&mut self, random: u64, len: usize) -> Bytes {
            self.0.command(random, len)
        }

        fn check(&mut self, _: &[u8], count: &usize, _: &Tally) -> Result<(), String> {
            if *count <= 3 { Ok(()) } else { Err(format!("{count} are too many")) }
        }
    }

    #[test]
    fn a_seed_repeats_its_run() {
        let report = |seed| run(Texts::default(), 3, seed).unwrap();
        let first = report(1);
        assert!(first.commands > 0 && first.elections > 0, "{first:#?}");
        assert_eq!(first, report(1));
        assert_ne!(first.trace, report(2).trace);
    }

    #[test]
    fn a_violated_invariant_is_a_failure_that_its_seed_repeats() {
        let failure = run(Limited::default(), 3, 1).unwrap_err();
        assert!(failure.reason.ends_with("4 are too many"), "{failure}");
        assert!(failure.trace.last().unwrap().ends_with("-> 4"), "{:#?}", failure.trace);
        assert_eq!(run(Limited::default(), failure.servers, failure.seed), Err(failure));
    }

    #[test]
    fn a_size_out_of_range_is_a_failure() {
        for servers in [0, 8] {
            let failure = run(Texts::default(), servers, 1).unwrap_err();
            assert!(failure.reason.ends_with("from 1 to 7"), "{failure}");
        }
    }
}
