//! Planted faults: known bugs that a simulation can be given on purpose, so that its checkers prove
//! that they find them.
//!
//! | where | how it is planted |
//! |---|---|
//! | [`Layer`]: around the node, or in the simulator | the simulated world does the wrong thing |
//! | [`Fault`]: in the node | a branch in an edited copy is switched on for the thread of a run |
//! | [`OpenraftFault`]: in openraft | a patched copy is built, and run as a program |
//!
//! The first two are a [`Mutant`], which a plan can name if the program has it. The module
//! `planted` of `cronclave-sim` builds the copies, says for each fault which checker has to find
//! it, and tries them all.

use std::fmt;
use std::str::FromStr;

pub use cronclave_core::planted::Fault;
#[cfg(feature = "planted-faults")]
use cronclave_core::planted::Planted;

#[cfg(feature = "planted-faults")]
use crate::plan::Plan;

/// The faults that show only in the API. The comparison of two runs finds them, and no checker.
pub const LEAKS: [Fault; 4] = [
    Fault::CalendarsOfAllTeamsListed,
    Fault::EventsOfAllTeamsSent,
    Fault::RunsOfAllTeamsCounted,
    Fault::TakenNameTold,
];

mod layer;

pub use self::layer::{Layer, WorldFault};

cronclave_core::faults! {
    /// A fault in openraft. `sim/src/planted/openraft.patch` plants all of them, each behind its
    /// name.
    pub enum OpenraftFault {
        /// A follower confirms entries before they are on its disk.
        AppendReplyBeforeFlush = "append-reply-before-flush",
        /// A leader carries out an entry that is on its own disk alone.
        ClaimBeforeCommit = "claim-before-commit",
        /// A follower commits what a message says, also beyond what it has from that leader.
        CommitBeyondTheLog = "commit-beyond-the-log",
        /// A leader commits an entry of an earlier term when a quorum has it.
        CommitsEarlierTermsByCount = "commits-earlier-terms-by-count",
        /// A joint membership is decided by its new half alone.
        JointCountsNewHalf = "joint-counts-new-half",
        /// A leader counts its own entries before they are on its disk.
        LeaderCountsUnflushed = "leader-counts-unflushed",
        /// A rejection with the committed form of a server's own vote ends its pre-vote.
        PreVoteEndsAtEqualVote = "pre-vote-ends-at-equal-vote",
        /// A quorum is floor(n/2) + 2 voters.
        QuorumTooLarge = "quorum-too-large",
        /// A quorum is floor(n/2) voters.
        QuorumTooSmall = "quorum-too-small",
        /// A linearizable read is answered without a round of heartbeats.
        ReadWithoutQuorum = "read-without-quorum",
        /// Entries that conflict with an installed snapshot are kept.
        SnapshotKeepsConflict = "snapshot-keeps-conflict",
        /// A vote response that arrives twice counts for another voter the second time.
        VoteCountedTwice = "vote-counted-twice",
        /// A vote and a pre-vote are granted to a candidate whose log is behind.
        VoteWithoutLogCheck = "vote-without-log-check",
    }
}

/// A planted fault that a plan can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutant {
    /// Around the node, or in the simulator.
    World(WorldFault),
    /// In the node.
    Node(Fault),
}

/// A planted fault that a plan cannot name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MutantError {
    /// There is none of this name.
    Unknown(String),
    /// It stands in openraft.
    Openraft(OpenraftFault),
    /// It stands in the node, and this build lacks it.
    NotBuilt(Fault),
}

impl fmt::Display for MutantError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(name) => {
                write!(f, "there is no planted fault {name:?}: `mutants --list` prints all")
            }
            Self::Openraft(fault) => {
                let name = fault.name();
                write!(f, "the fault {name} stands in openraft and needs a build of its own: ")?;
                write!(f, "run `mutants {name}`")
            }
            Self::NotBuilt(fault) => {
                let name = fault.name();
                write!(f, "the fault {name} is not in this program: ")?;
                match Fault::BUILT.contains(fault) {
                    true => write!(f, "build it with --features sim"),
                    false => write!(f, "`mutants {name}` builds one that has it"),
                }
            }
        }
    }
}

impl std::error::Error for MutantError {}

impl Mutant {
    /// Returns all of them, those around the node first.
    pub fn all() -> impl Iterator<Item = Self> {
        let around = WorldFault::ALL.iter().copied().map(Self::World);
        around.chain(Fault::ALL.iter().copied().filter(|it| !LEAKS.contains(it)).map(Self::Node))
    }

    /// Returns whether this program can plant it.
    pub fn is_built(self) -> bool {
        match self {
            Self::World(_) => true,
            Self::Node(fault) => cfg!(feature = "planted-faults") && Fault::BUILT.contains(&fault),
        }
    }

    /// Returns the name on the command line and in plans.
    pub fn name(self) -> &'static str {
        match self {
            Self::World(fault) => fault.name(),
            Self::Node(fault) => fault.name(),
        }
    }

    /// Returns what is wrong, in a sentence.
    pub fn about(self) -> &'static str {
        match self {
            Self::World(fault) => fault.about(),
            Self::Node(fault) => fault.about(),
        }
    }
}

/// Applies the small limits of a plan to this thread, and plants its fault if that is in the node.
/// Both end when the result is dropped, also by a run that unwinds.
#[cfg(feature = "planted-faults")]
pub(crate) fn plant(plan: &Plan) -> Planted {
    let name = plan.options.mutant.as_deref();
    let fault = Fault::ALL.iter().copied().find(|fault| Some(fault.name()) == name);
    cronclave_core::planted::stress::apply(&plan.options.stress, plan.options.seed);
    cronclave_core::planted::plant(fault)
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Mutant {
    type Err = MutantError;

    fn from_str(name: &str) -> Result<Self, MutantError> {
        if let Some(fault) = OpenraftFault::ALL.iter().find(|fault| fault.name() == name) {
            return Err(MutantError::Openraft(*fault));
        }
        match Self::all().find(|mutant| mutant.name() == name) {
            None => Err(MutantError::Unknown(name.to_owned())),
            Some(mutant @ Self::Node(fault)) if !mutant.is_built() => {
                Err(MutantError::NotBuilt(fault))
            }
            Some(mutant) => Ok(mutant),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_name_is_used_once_and_leads_back_to_its_fault() {
        let names = Mutant::all().map(Mutant::name);
        let names: Vec<&str> = names.chain(OpenraftFault::ALL.iter().map(|it| it.name())).collect();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
        for mutant in Mutant::all() {
            let expected = match mutant {
                Mutant::Node(fault) if !mutant.is_built() => Err(MutantError::NotBuilt(fault)),
                Mutant::World(_) | Mutant::Node(_) => Ok(mutant),
            };
            assert_eq!(mutant.to_string().parse(), expected);
        }
    }

    #[test]
    fn a_fault_that_a_plan_cannot_have_is_refused_with_a_way_out() {
        let error_of = |name: &str| name.parse::<Mutant>().unwrap_err().to_string();
        assert!(error_of("nothing").starts_with("there is no planted fault \"nothing\""));
        assert!(error_of("quorum-too-small").ends_with("run `mutants quorum-too-small`"));
        assert!(error_of("window-lost").ends_with("`mutants window-lost` builds one that has it"));
    }
}
