//! The totals of many runs: [`Campaign`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use cronclave_sim_engine::check::coverage::{Coverage, Situation};
use cronclave_sim_engine::check::exemptions::Exemption;
use cronclave_sim_engine::plan::{Options, Plan};
use cronclave_sim_engine::run::{Report, all_features};

/// With fewer runs than this, not every situation has to occur. Some come only from written
/// plans, and a hunt of this length runs each of them.
pub const SEEDS_FOR_COVERAGE: u64 = 6_000;

/// The most pairs of features that are listed.
const PAIRS_SHOWN: usize = 40;

/// The runs of clusters of one size.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Size {
    /// Number of runs.
    pub runs: u64,
    /// Simulated time of all runs.
    pub simulated: Duration,
    /// Processor time of all runs.
    pub core: Duration,
}

impl Size {
    /// Adds the numbers of others.
    pub fn add(&mut self, more: &Self) {
        self.runs += more.runs;
        self.simulated += more.simulated;
        self.core += more.core;
    }

    /// Returns the simulated seconds per second of a core.
    pub fn speed(&self) -> f64 {
        self.simulated.as_secs_f64() / self.core.as_secs_f64().max(1e-9)
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (simulated, core) = (self.simulated.as_secs_f64(), self.core.as_secs_f64());
        write!(f, "{:>8} {simulated:>14.0} {core:>12.1} {:>10.0}", self.runs, self.speed())
    }
}

/// A run that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Arguments with which the simulator repeats it: the plan of a seed, or of a file.
    pub again: String,
    /// The checker that reported a violation.
    pub checker: String,
    /// The violation.
    pub text: String,
}

/// The totals of a campaign.
#[derive(Clone, Debug, Default)]
pub struct Campaign {
    /// Totals by number of servers.
    pub sizes: BTreeMap<usize, Size>,
    /// The same for runs that were under load from beginning to end.
    pub days: BTreeMap<usize, Size>,
    /// How often each situation occurred.
    pub coverage: Coverage,
    /// How often each exemption has applied.
    pub exemptions: BTreeMap<Exemption, u64>,
    /// Number of comparisons of each checker.
    pub comparisons: BTreeMap<String, u64>,
    /// For each feature, those that a run has used together with it.
    pub met: BTreeMap<&'static str, BTreeSet<&'static str>>,
    /// The processor time of each run.
    pub costs: Vec<Duration>,
    /// Runs that failed.
    pub failures: Vec<Failure>,
    /// Number of runs that were repeated in another process, with the same result.
    pub repeated: u64,
    /// Number of runs by a build with debug assertions.
    pub with_assertions: u64,
    /// Number of plans that ran in both worlds.
    pub in_both_worlds: u64,
    /// Number of runs under madsim.
    pub in_madsim: u64,
    /// Number of short runs with aimed faults. Only failures, situations and exemptions count.
    pub aimed: u64,
    /// Number of green runs of chains.
    pub chains: u64,
    /// Number of their aims, and of those that have struck with an effect.
    pub chain_aims: (u64, u64),
    /// Turns of nodes in all runs.
    pub turns: u64,
    /// Acknowledged writes.
    pub acked: u64,
    /// Started processes.
    pub starts: u64,
    /// Jobs that were created.
    pub jobs: u64,
    /// Jobs that the reference model has declined.
    pub declined: u64,
}

impl Campaign {
    /// Adds a run. `again` are the arguments that repeat it.
    pub fn add(&mut self, (options, again): (&Options, &str), report: &Report, core: Duration) {
        let run = Size { runs: 1, simulated: report.simulated, core };
        self.sizes.entry(options.servers).or_default().add(&run);
        if !options.has_night() {
            self.days.entry(options.servers).or_default().add(&run);
        }
        self.coverage.add(&report.coverage);
        for (exemption, count) in &report.exemptions {
            *self.exemptions.entry(*exemption).or_default() += count;
        }
        for (checker, count) in &report.comparisons {
            *self.comparisons.entry(checker.clone()).or_default() += count;
        }
        for feature in &report.features {
            self.met.entry(feature).or_default().extend(&report.features);
        }
        self.costs.push(core);
        self.jobs += report.jobs.0;
        self.declined += report.jobs.1;
        self.turns += report.counts.turns;
        self.acked += report.counts.acked;
        self.starts += report.counts.starts;
        if let Some(found) = report.violation() {
            let (checker, text) = (found.checker.clone(), found.text.clone());
            self.failures.push(Failure { again: again.to_owned(), checker, text });
        }
    }

    /// Counts the aims of a green chain.
    pub fn add_chain(&mut self, plan: &Plan, report: &Report) {
        self.chains += 1;
        self.chain_aims.0 += plan.aims().count() as u64;
        self.chain_aims.1 += report.hits.iter().filter(|hit| hit.has_effect).count() as u64;
    }

    /// Adds the totals of another thread.
    pub fn merge(&mut self, other: &Self) {
        let sizes = [(&mut self.sizes, &other.sizes), (&mut self.days, &other.days)];
        for (mine, theirs) in sizes {
            for (servers, more) in theirs {
                mine.entry(*servers).or_default().add(more);
            }
        }
        self.coverage.add(&other.coverage);
        for (exemption, count) in &other.exemptions {
            *self.exemptions.entry(*exemption).or_default() += count;
        }
        for (checker, count) in &other.comparisons {
            *self.comparisons.entry(checker.clone()).or_default() += count;
        }
        self.failures.extend(other.failures.iter().cloned());
        for (feature, others) in &other.met {
            self.met.entry(feature).or_default().extend(others);
        }
        self.costs.extend(&other.costs);
        self.repeated += other.repeated;
        self.with_assertions += other.with_assertions;
        self.in_both_worlds += other.in_both_worlds;
        self.in_madsim += other.in_madsim;
        self.aimed += other.aimed;
        self.chains += other.chains;
        self.chain_aims.0 += other.chain_aims.0;
        self.chain_aims.1 += other.chain_aims.1;
        self.jobs += other.jobs;
        self.declined += other.declined;
        self.turns += other.turns;
        self.acked += other.acked;
        self.starts += other.starts;
    }

    /// Returns the number of runs.
    pub fn runs(&self) -> u64 {
        self.sizes.values().map(|size| size.runs).sum()
    }

    /// Returns the pairs of features that no run has used together.
    pub fn unmet_pairs(&self) -> Vec<String> {
        let pairs = all_features().flat_map(|a| all_features().map(move |b| (a, b)));
        let unmet =
            pairs.filter(|(a, b)| a < b && self.met.get(a).is_none_or(|it| !it.contains(b)));
        unmet.map(|(a, b)| format!("{a} + {b}")).collect()
    }

    /// Returns why this campaign proves nothing, apart from its failures: checkers without a
    /// comparison, situations that never occurred, and features that never met.
    pub fn gates(&self) -> Vec<String> {
        let idle = self.comparisons.iter().filter(|(_, count)| **count == 0);
        let mut gates: Vec<String> =
            idle.map(|(checker, _)| format!("comparisons: {checker} had none")).collect();
        if self.runs() >= SEEDS_FOR_COVERAGE {
            let missing = self.coverage.missing().into_iter();
            gates.extend(missing.map(|situation| format!("coverage: {}", situation.as_str())));
            gates.extend(self.unmet_pairs().iter().map(|pair| format!("features: {pair}")));
        }
        gates
    }
}

impl fmt::Display for Campaign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:>8} {:>8} {:>14} {:>12} {:>10} {:>14}",
            "servers", "seeds", "simulated s", "core s", "speed", "without nights"
        )?;
        let (mut all, mut days) = (Size::default(), Size::default());
        for (servers, size) in &self.sizes {
            let day = self.days.get(servers).copied().unwrap_or_default();
            writeln!(f, "{servers:>8} {size} {:>14.0}", day.speed())?;
            all.add(size);
            days.add(&day);
        }
        writeln!(f, "{:>8} {all} {:>14.0}", "all", days.speed())?;
        writeln!(
            f,
            "turns {}, writes acknowledged {}, processes started {}",
            self.turns, self.acked, self.starts
        )?;
        writeln!(
            f,
            "under madsim {}, again in another process {}, with assertions {}, in both worlds {}",
            self.in_madsim, self.repeated, self.with_assertions, self.in_both_worlds
        )?;
        let share = 100.0 * self.declined as f64 / self.jobs.max(1) as f64;
        writeln!(f, "the reference model declined {share:.1} % of {} jobs", self.jobs)?;
        let mut costs = self.costs.clone();
        costs.sort_unstable();
        if let Some(longest) = costs.last() {
            writeln!(f, "median run {:.2?}, longest {longest:.2?}", costs[costs.len() / 2])?;
        }
        let (aims, struck) = self.chain_aims;
        writeln!(f, "green chains {}, in which {struck} of {aims} aims have struck", self.chains)?;
        writeln!(f, "further short runs with aimed faults {}", self.aimed)?;
        writeln!(f, "\ncomparisons")?;
        for (checker, count) in &self.comparisons {
            writeln!(f, "{count:>14}  {checker}")?;
        }
        writeln!(f, "\nexemptions")?;
        for (exemption, page, _) in Exemption::ALL {
            let count = self.exemptions.get(exemption).unwrap_or(&0);
            writeln!(f, "{count:>14}  {exemption:?} ({page})")?;
        }
        writeln!(f, "\nsituations")?;
        let (met, never): (Vec<_>, Vec<_>) = self.coverage.counts().partition(|it| it.1 > 0);
        met.iter().try_for_each(|(it, count)| writeln!(f, "{count:>14}  {}", it.as_str()))?;
        writeln!(f, "\n{} of {} situations never occurred", never.len(), Situation::ALL.len())?;
        never.iter().try_for_each(|(it, _)| writeln!(f, "    {}", it.as_str()))?;
        let (unmet, count) = (self.unmet_pairs(), all_features().count());
        let pairs = count * (count - 1) / 2;
        writeln!(f, "\n{} of the {pairs} pairs of {count} features never met", unmet.len())?;
        unmet.iter().take(PAIRS_SHOWN).try_for_each(|pair| writeln!(f, "    {pair}"))
    }
}
