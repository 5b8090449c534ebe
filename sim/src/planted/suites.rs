//! The test suites that have to find planted faults, and the faults of each: [`Suite`].
//!
//! The simulator has to find every fault but the [`LEAKS`]. Its entries are in [`Detection`].

use std::str::FromStr;

use cronclave_sim_engine::planted::{Fault, LEAKS, Mutant, OpenraftFault, WorldFault};

use super::{Detection, FoundBy, Subject};

/// Tests that have to find planted faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suite {
    /// The checkers of the simulator, in generated or stored plans.
    Simulator,
    /// The comparison of what a team receives in two runs.
    Teams,
    /// The experiments of the quorum lattice.
    Lattice,
    /// The fuzz target `cluster`, from an empty corpus.
    Fuzzer,
}

/// Faults that the comparison of teams has to find: the call that it makes, if any, and the subject
/// that has to differ.
pub(super) const IN_TEAMS: [(Fault, &str, &str); 7] = [
    (Fault::CalendarsOfAllTeamsListed, "GET /v1/calendars", "admin: GET /v1/calendars"),
    (Fault::RunsOfAllTeamsCounted, "GET /v1/stats", "admin: GET /v1/stats"),
    (Fault::TakenNameTold, "POST /v1/jobs", "admin: POST /v1/jobs"),
    (Fault::EventsOfAllTeamsSent, "", "events"),
    (Fault::JobOnAnotherTeamsNode, "", "node"),
    (Fault::RuleHearsOfAllTeams, "", "notifications"),
    (Fault::SecretOfAnotherTeam, "POST /v1/jobs/~curious/run", "node"),
];

/// Faults that the lattice has to find, and the checkers of which one has to fail each experiment
/// in which the fault does harm.
const IN_LATTICE: [(Subject, &[&str]); 3] = [
    (
        Subject::Mutant(Mutant::World(WorldFault::OldIdentity)),
        &[
            "stands still",
            "election",
            "protocol",
            "committed on quorum",
            "committed entries immutable",
            "leader completeness",
            "durability",
        ],
    ),
    (
        Subject::Openraft(OpenraftFault::QuorumTooSmall),
        &["stands still", "protocol", "election", "committed on quorum"],
    ),
    // `resumption` ends a run before its progress is judged.
    (
        Subject::Openraft(OpenraftFault::QuorumTooLarge),
        &["progress", "leader at the fault", "resumption"],
    ),
];

/// Faults that the fuzzer has to find, besides all in openraft. These are the faults of the
/// consensus crate, except `SnapshotSentWithoutHistory`: each snapshot of the target has a history.
pub(super) const IN_FUZZER: &[Fault] = &[
    Fault::DeadCopyKeepsItsPlace,
    Fault::DeadSinceTheLeadership,
    Fault::FailedSyncForgotten,
    Fault::GossipCountsAsQuorum,
    Fault::GraceForgotten,
    Fault::JudgedBeforeTheCut,
    Fault::LateSnapshotReplacesNewer,
    Fault::LeaseAwaitedAfterDeath,
    Fault::LostFilesIgnored,
    Fault::SnapshotOpenedLate,
    Fault::SnapshotStaysOpen,
    Fault::StandsBesideItsLeader,
    Fault::TornRecordAccepted,
    Fault::TruncateForgotten,
    Fault::VoteInDoubt,
    Fault::VoteNotAwaited,
];

impl Suite {
    /// All suites.
    pub(super) const ALL: [Self; 4] = [Self::Simulator, Self::Teams, Self::Lattice, Self::Fuzzer];

    /// Returns the name on the command line.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Simulator => "simulator",
            Self::Teams => "teams",
            Self::Lattice => "lattice",
            Self::Fuzzer => "fuzzer",
        }
    }

    /// Returns the subjects that this suite is run with.
    pub fn subjects(self) -> impl Iterator<Item = Subject> {
        Subject::all().filter(move |subject| self.checkers(*subject).is_some())
    }

    /// Returns the checkers of which one has to find a fault, or `None` if this suite need not.
    pub(crate) fn checkers(self, subject: Subject) -> Option<&'static [&'static str]> {
        let is = |fault: &Fault| subject == Subject::Mutant(Mutant::Node(*fault));
        match self {
            Self::Simulator if LEAKS.iter().any(is) => None,
            // It is in the snapshots in memory, and simulated nodes have real files.
            Self::Simulator if is(&Fault::LateSnapshotReplacesNewer) => None,
            Self::Simulator => {
                Some(subject.detection().map_or(&[], |Detection { found_by, .. }| {
                    let (FoundBy::Checkers(names) | FoundBy::Gates(names)) = found_by;
                    names
                }))
            }
            Self::Teams => IN_TEAMS.iter().any(|it| is(&it.0)).then_some(&["comparison of teams"]),
            Self::Lattice => IN_LATTICE.iter().find(|it| it.0 == subject).map(|it| it.1),
            Self::Fuzzer => (matches!(subject, Subject::Openraft(_)) || IN_FUZZER.iter().any(is))
                .then_some(&["fuzzer"]),
        }
    }
}

impl FromStr for Suite {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|suite| suite.name() == name);
        found.ok_or_else(|| format!("use one of {}", Self::ALL.map(Self::name).join(", ")))
    }
}
