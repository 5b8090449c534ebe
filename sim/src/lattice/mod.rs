//! The quorum lattice: every set of crashed servers, every partition and every set of lost disks,
//! in clusters of 1 to 7 servers. With as many servers lost as tolerated, the cluster works. With
//! one more, it stops, and when that one is back, it works again. Nothing is lost or invented.
//!
//! Each experiment is a [`Plan`] with expectations. So it can be printed, replayed, made smaller,
//! and run in both worlds. There are four verdicts, all based on what can be seen from outside:
//!
//! - **P**, progress: within ten election timeouts, of 150 requests in 3 s at least 50 writes are
//!   acknowledged and 50 linearizable reads answered, and due jobs start.
//! - **Z**, zero: from two election timeouts after the fault on, each server without a quorum gets
//!   100 requests in 5 s. None names a leader, acknowledges a write or answers a read, and nothing
//!   starts.
//! - **R**, recovers: when exactly a quorum of the voters is back, P holds.
//! - **L**, loses nothing: at the end of every run, everything is healed, all servers reach the
//!   same state, and every checker has checked the whole run.
//!
//! **Places.** Sets of servers are relative to the leader, which each plan marks at the time of the
//! fault. A run without a leader at that time fails. `@0` is the leader and `@k` the k-th server
//! after it, cyclically. Servers differ only in their numbers, so the 2^n sets of places cover all
//! n 2^n combinations of a set and a leader.
//!
//! | module | contents |
//! |---|---|
//! | `sets` | sets of places, and partitions |
//! | `script` | builds the plan of an experiment |
//! | `crash`, `partition`, `shapes`, `disks` | the experiments |
//! | `table` | the table of `make quorum`, and its experiments with lost files for every set |
//! | `planted` | experiments with a known fault in the code, which has to be noticed |
//! | `run` | runs the experiments: [`run()`] |
//! | `page` | the result as a page: [`page()`] |

mod crash;
mod disks;
mod page;
mod partition;
mod planted;
mod run;
mod script;
mod sets;
mod shapes;
pub mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use cronclave_sim_engine::plan::Plan;

pub use self::page::page;
pub use self::run::{Failure, Options, Row, Seen, Summary, run};
use self::script::{Script, hash};

/// The largest cluster.
pub const SIZE_MAX: usize = 7;

/// Kind of fault in an experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// As many servers as tolerated crash at once.
    C1,
    /// They crash one after the other, or all servers do, in a rolling crash.
    C1Staggered,
    /// One server more crashes.
    C2,
    /// All servers crash at once.
    C2All,
    /// Every other set crashes.
    C3,
    /// Every partition.
    P1,
    /// Partitions in halves.
    P2,
    /// Partitions in one direction only.
    P3,
    /// One server is isolated.
    P4,
    /// Chains, stars and bridges.
    P5,
    /// Links are cut one by one and repaired in another order.
    P6,
    /// Crashes together with partitions.
    P7,
    /// Disks are lost or set back.
    D1,
    /// Disks are taken out and put back.
    D2,
    /// Files are missing, truncated or older.
    D3,
    /// Logs are corrupt.
    D4,
    /// Disks are full, or syncs fail.
    D5,
    /// Disks hang.
    D6,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 18] = [
        Self::C1,
        Self::C1Staggered,
        Self::C2,
        Self::C2All,
        Self::C3,
        Self::P1,
        Self::P2,
        Self::P3,
        Self::P4,
        Self::P5,
        Self::P6,
        Self::P7,
        Self::D1,
        Self::D2,
        Self::D3,
        Self::D4,
        Self::D5,
        Self::D6,
    ];

    /// Returns the name, with which the ids of its experiments begin.
    pub fn name(self) -> &'static str {
        match self {
            Self::C1 => "C1",
            Self::C1Staggered => "C1s",
            Self::C2 => "C2",
            Self::C2All => "C2a",
            Self::C3 => "C3",
            Self::P1 => "P1",
            Self::P2 => "P2",
            Self::P3 => "P3",
            Self::P4 => "P4",
            Self::P5 => "P5",
            Self::P6 => "P6",
            Self::P7 => "P7",
            Self::D1 => "D1",
            Self::D2 => "D2",
            Self::D3 => "D3",
            Self::D4 => "D4",
            Self::D5 => "D5",
            Self::D6 => "D6",
        }
    }

    /// Returns a description.
    pub fn about(self) -> &'static str {
        match self {
            Self::C1 => "as many servers as tolerated lose power at once, with torn logs",
            Self::C1Staggered => {
                "the same, one after the other, 1 to 500 ms apart; a rolling crash of all servers"
            }
            Self::C2 => "one server more loses power; then each of them alone comes back",
            Self::C2All => "all servers lose power at once; then each possible quorum comes back",
            Self::C3 => "every other set of servers loses power",
            Self::P1 => "every partition of the servers",
            Self::P2 => "partitions in halves; then each server alone moves to the other half",
            Self::P3 => "every partition in two, cut in one direction only",
            Self::P4 => "one server cannot receive, cannot send, or both",
            Self::P5 => {
                "chain, star and bridge, with the leader at each position; a hub with an old log"
            }
            Self::P6 => "all links are cut one by one, and repaired in another order",
            Self::P7 => {
                "some servers are down and others cut off; a quorum, or one server less, is left"
            }
            Self::D1 => "as many disks as tolerated wiped or set back, also with the last entry",
            Self::D2 => "one disk more is replaced by an empty one; then one is put back",
            Self::D3 => "files are missing, truncated or older, also those with the last entry",
            Self::D4 => "logs are corrupt, at the end or before",
            Self::D5 => "disks are full; syncs fail",
            Self::D6 => "disks hang",
        }
    }
}

/// An experiment.
#[derive(Clone, Debug)]
pub struct Experiment {
    /// Its id, which never changes: kind, size and details, as in `C2/n5/...`.
    pub id: String,
    /// Number of servers.
    pub size: usize,
    /// Kind of fault.
    pub kind: Kind,
    /// Whether more is lost than tolerated.
    pub beyond: bool,
    /// The plan, with its expectations.
    pub plan: Plan,
}

impl Experiment {
    /// Creates an experiment with tolerated faults.
    fn within(kind: Kind, size: usize, script: Script) -> Self {
        let id = script.id().to_owned();
        Self { id, size, kind, beyond: false, plan: script.into_plan() }
    }

    /// Creates an experiment with more faults than tolerated.
    fn beyond(kind: Kind, size: usize, script: Script) -> Self {
        Self { beyond: true, ..Self::within(kind, size, script) }
    }
}

/// How many of the experiments run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slice {
    /// All.
    Whole,
    /// A few, which run with every test: every kind and every size is among them.
    Test,
}

/// Returns the experiments, always the same in the same order.
pub fn experiments(slice: Slice) -> Vec<Experiment> {
    let of_size =
        |size| [crash::all, partition::all, disks::all, table::lost_files].map(|all| all(size));
    let all: Vec<Experiment> = (1..=SIZE_MAX).flat_map(of_size).flatten().collect();
    match slice {
        Slice::Whole => all,
        Slice::Test => {
            let chosen = choose(&all);
            all.into_iter().filter(|experiment| chosen.contains(&experiment.id)).collect()
        }
    }
}

/// Chooses the experiments that run with every test: for each kind one with tolerated faults and
/// one with more, if there are any, and at least one for each size. Small clusters are preferred,
/// because they are fast.
fn choose(all: &[Experiment]) -> BTreeSet<String> {
    let mut chosen: BTreeSet<String> = BTreeSet::new();
    let first = |wanted: &dyn Fn(&&Experiment) -> bool| {
        let found = all.iter().filter(wanted).min_by_key(|experiment| hash(&experiment.id));
        found.map(|experiment| experiment.id.clone())
    };
    for kind in Kind::ALL {
        for beyond in [false, true] {
            let is_of = |it: &&Experiment| it.kind == kind && it.beyond == beyond;
            chosen.extend(first(&|it| is_of(it) && (3..=4).contains(&it.size)));
        }
    }
    for size in [1, 2, 5, 6, 7] {
        chosen.extend(first(&|it| it.size == size));
    }
    chosen
}
