//! The other direction: experiments with a known fault planted, which have to be red where theory
//! says that it does harm, and green where it says that it cannot.

use cronclave_sim_engine::planted::{Mutant, OpenraftFault, WorldFault};

use super::{Experiment, Kind, SIZE_MAX, Slice, disks, experiments, hash};
use crate::planted::Subject;

const OLD_IDENTITY: Subject = Subject::Mutant(Mutant::World(WorldFault::OldIdentity));

/// Returns the experiments that show a fault, each with whether it must be red. Their ids begin
/// with the name of the fault.
pub(super) fn experiments_with(fault: Subject, slice: Slice) -> Vec<(Experiment, bool)> {
    let all = match fault {
        OLD_IDENTITY => with_old_identity(),
        // Half of the servers are enough for it: of one server none would be.
        Subject::Openraft(OpenraftFault::QuorumTooSmall) => {
            must_be_red(|it| matches!(it.kind, Kind::C2 | Kind::P2) && it.size >= 2)
        }
        Subject::Openraft(OpenraftFault::QuorumTooLarge) => must_be_red(|it| it.kind == Kind::C1),
        Subject::Control | Subject::Mutant(_) | Subject::Openraft(_) => Vec::new(),
    };
    let all = match slice {
        Slice::Whole => all,
        Slice::Test => few(&all),
    };
    let plant = |(it, is_red): (Experiment, bool)| {
        let id = format!("{}/{}", fault.name(), it.id);
        (Experiment { id, plan: fault.planted_in(it.plan), ..it }, is_red)
    };
    all.into_iter().map(plant).collect()
}

fn must_be_red(is_shown: impl Fn(&Experiment) -> bool) -> Vec<(Experiment, bool)> {
    let all = experiments(Slice::Whole).into_iter().filter(is_shown);
    all.map(|experiment| (experiment, true)).collect()
}

/// One of three servers and one of four.
fn few(all: &[(Experiment, bool)]) -> Vec<(Experiment, bool)> {
    let first = |size: usize| {
        let of_size = all.iter().filter(move |(experiment, _)| experiment.size == size);
        of_size.min_by_key(|(experiment, _)| hash(&experiment.id)).cloned()
    };
    [3, 4].into_iter().filter_map(first).collect()
}

/// What is lost by forgetful servers can be told in advance: together with those who never had the
/// entry they have to be a quorum. Of four servers, with one that forgets, they never are.
fn with_old_identity() -> Vec<(Experiment, bool)> {
    let of_size = |size| {
        disks::holders(size).map(move |(held, lost)| {
            (disks::wiped_holders(size, held, lost), disks::would_forget(size, lost))
        })
    };
    (1..=SIZE_MAX).flat_map(of_size).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planted::Suite;

    #[test]
    fn a_forgetful_holder_harms_at_every_odd_size_two_at_six_and_none_at_four() {
        let all = experiments_with(OLD_IDENTITY, Slice::Whole);
        let harms = |size: usize| {
            let of_size = all.iter().filter(|(experiment, _)| experiment.size == size);
            let is_red: Vec<bool> = of_size.map(|(_, is_red)| *is_red).collect();
            (is_red.iter().filter(|is_red| **is_red).count(), is_red.len())
        };
        assert_eq!((harms(1), harms(2)), ((0, 0), (0, 0)));
        assert_eq!((harms(3), harms(4), harms(5)), ((4, 4), (0, 9), (36, 36)));
        assert_eq!((harms(6), harms(7)), ((60, 100), (280, 280)));
    }

    #[test]
    fn every_planted_fault_has_experiments() {
        for planted in Suite::Lattice.subjects() {
            assert!(!experiments_with(planted, Slice::Test).is_empty(), "{}", planted.name());
        }
    }
}
