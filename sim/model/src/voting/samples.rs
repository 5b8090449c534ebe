//! Random traces of the model, each of which is replayed on real engines.

use std::ops::Range;

use stateright::Model;

use super::Voting;
use super::bounds::Bounds;
use super::replay::{Replay, Stop};
use super::rules::REAL;
use super::state::Budget;
use super::steps::Step;

/// Greatest length of a trace. By then most budgets are used up.
const STEPS_MAX: usize = 40;

/// Replays a trace for each seed. Fails if the engines differ from the model, or follow it for less
/// than a third of the steps.
pub(super) fn replay_random_traces(seeds: Range<u64>) {
    let count = seeds.clone().count();
    let steps: usize = seeds.map(replay_random_trace).sum();
    println!("replay: {count} traces, {steps} steps");
    assert!(3 * steps >= count * STEPS_MAX, "most traces end early");
}

/// Takes random steps within wider bounds than a search can cover, and then lets a random quorum
/// elect a leader. Returns the number of steps.
fn replay_random_trace(seed: u64) -> usize {
    let mut random = seed;
    let mut below = |bound: usize| {
        random = random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (random ^ random >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed >> 32) as usize % bound
    };
    let (voters, learners, spares) =
        [(3, 0, 1), (3, 1, 0), (2, 1, 0), (4, 0, 0), (1, 2, 0)][below(5)];
    let begins_empty = learners == 0 && below(3) == 0;
    let budget = Budget { commands: 1, changes: 2, cuts: 3, lost_disks: 1, copies: 1, delays: 2 };
    let faults =
        Bounds { terms: 4, lost_entries: 2, moved_voters: 2, loses_replies: true, ..Bounds::PLAIN };
    let bounds = Bounds { voters, learners, spares, begins_empty, budget, ..faults };
    let model = Voting::new(bounds, REAL);
    let (mut replay, mut taken) = (Replay::new(&model), Vec::new());
    while taken.len() < STEPS_MAX {
        // Faults are most of the possible steps, and would use up their budget at once.
        let weight = |step: &Step| match step {
            Step::Vote { .. } | Step::Append { .. } | Step::Settle(..) | Step::Initialize(_) => 20,
            Step::Heartbeat { .. } | Step::Propose(_) | Step::AddLearner { .. } => 8,
            Step::Campaign(_) | Step::ChangeVoters { .. } | Step::Restore(_) => 3,
            Step::Crash { .. } | Step::Cut { .. } | Step::Copy(_) | Step::Delay(_) => 1,
            Step::LoseDisk(_) => usize::from(taken.len() > 15),
        };
        let steps = model.next_steps(&replay.state).into_iter();
        let steps = Vec::from_iter(steps.flat_map(|(step, _)| vec![step; weight(&step)]));
        if steps.is_empty() {
            break;
        }
        taken.push(steps[below(steps.len())]);
        match replay.take(taken[taken.len() - 1]) {
            Ok(()) => {}
            Err(Stop::OutsideModel(_)) => return taken.len() - 1,
            Err(Stop::Differs(what)) => panic!("seed {seed}: {what}\nafter {taken:?}"),
        }
    }
    let quorums = Vec::from_iter(model.quorums(&replay.state));
    if !quorums.is_empty() {
        let (servers, state) = (quorums[below(quorums.len())], replay.state);
        assert!(replay.elects(servers), "seed {seed}: {servers:?} elect no leader in\n{state:?}");
    }
    taken.len()
}
