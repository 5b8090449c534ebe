//! Seeded runs under random faults, and their results.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::cluster::{Cluster, SERVERS_MAX};
use super::fixtures::Chance;
use super::plan::Plan;
use super::setup::Setup;
use super::trace::Trace;
use super::workload::Workload;

/// What has happened in a run that passed all checks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// Number of committed commands.
    pub commands: usize,
    /// Number of answered reads.
    pub reads: usize,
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
    /// The faults, elections and requests, one on each line, with their simulated times.
    pub trace: Vec<String>,
}

/// A run that has failed. The same call with the same seed or plan fails in the same way.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// The input for [`replay`], if the seed alone does not repeat the run. That is so after
    /// [`shrink`](super::shrink).
    pub plan: Option<Box<Plan>>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, servers, reason, plan, .. } = self;
        let Some(plan) = plan else {
            return write!(f, "seed {seed} fails in a cluster of {servers}: {reason}");
        };
        let (steps, plural) = (plan.steps(), if plan.steps() == 1 { "" } else { "s" });
        writeln!(f, "a plan of {steps} step{plural} fails in a cluster of {servers}: {reason}")?;
        write!(f, "replay it in a test: simulator::replay(workload, &\"{plan}\".parse()?)")
    }
}

impl std::error::Error for Failure {}

/// Runs a workload on 1 to 7 servers under random faults, and then lets the cluster recover.
///
/// The seed chooses the settings, the kinds of faults, and their order and timing.
///
/// # Errors
/// If a check fails, the workload or its machine panics, or `servers` is out of range.
pub fn run<W: Workload>(workload: W, servers: usize, seed: u64) -> Result<Report, Failure> {
    run_plan(workload, &random_plan::<W>(check_size(servers, seed)?, seed), false)
}

/// Runs a workload under the faults of a plan, and then lets the cluster recover.
///
/// # Errors
/// If a check fails, or the workload or its machine panics.
pub fn replay<W: Workload>(workload: W, plan: &Plan) -> Result<Report, Failure> {
    run_plan(workload, plan, false).map_err(|it| Failure { plan: Some(plan.clone().into()), ..it })
}

pub(super) fn random_plan<W: Workload>(servers: usize, seed: u64) -> Plan {
    let mut chance = Chance(seed);
    let settings = chance.next().to_le_bytes();
    Plan { servers, seed, settings, steps: Cluster::<W>::random_steps(servers, &mut chance) }
}

pub(super) fn run_plan<W: Workload>(
    workload: W,
    plan: &Plan,
    is_quiet: bool,
) -> Result<Report, Failure> {
    let setup = Setup::sized(plan.servers, plan.seed, plan.settings);
    let mut cluster = Cluster::new(setup, workload, Trace::Events(Vec::new()));
    cluster.is_quiet = is_quiet;
    let has_recovered = cluster.catch_failure(|it| it.run_steps(&plan.steps))?;
    Ok(Report {
        commands: cluster.safety.commands.len(),
        reads: cluster.clients.reads_answered,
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
    Err(Failure { seed, servers, reason, trace: Vec::new(), plan: None })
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
                plan: None,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::simulator::fixtures::{Tally, Texts};
    use crate::simulator::shrink;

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
    fn a_shrunk_failure_is_repeated_by_its_plan() {
        let failure = run(Limited::default(), 3, 1).unwrap_err();
        let shrunk = shrink(Limited::default, failure.clone());
        let plan = shrunk.plan.clone().unwrap();
        assert!(shrunk.servers == 1 && plan.steps() <= 3, "{shrunk}");
        assert!(shrunk.to_string().contains(&format!("\"{plan}\"")), "{shrunk}");
        assert_eq!(replay(Limited::default(), &plan.to_string().parse().unwrap()), Err(shrunk));
        assert_eq!(shrink(Texts::default, failure.clone()), failure, "this workload passes");
    }

    #[test]
    fn a_size_out_of_range_is_a_failure() {
        for servers in [0, 8] {
            let failure = run(Texts::default(), servers, 1).unwrap_err();
            assert!(failure.reason.ends_with("from 1 to 7"), "{failure}");
        }
    }
}
