//! A small Raft whose servers vote by the real rules of `cronclave-consensus`.
//!
//! openraft's tasks cannot be cloned or hashed, so the engine itself cannot be searched. The model
//! stands in for openraft, and [`replay`] compares it with real engines.
//!
//! | module | contents |
//! |---|---|
//! | [`bounds`] | the numbers of servers, terms and faults |
//! | [`pairs`] | the dimensions of those bounds, and a search of each pair of them |
//! | [`log`], [`state`] | the state |
//! | [`symmetry`] | which states count as the same |
//! | [`steps`] | the steps that are possible in a state |
//! | [`raft`] | their effects |
//! | [`rules`] | the calls of the real rules |
//! | [`properties`] | safety, progress, and the situations that a search has to reach |
//! | [`replay`] | the same steps on real engines |
//! | [`samples`] | random traces for the replay |
//! | [`weakened`] | rules with a bug, each of which the search has to find |

mod bounds;
mod log;
mod pairs;
mod properties;
mod raft;
mod replay;
mod rules;
mod samples;
mod soak;
mod state;
mod steps;
mod symmetry;
mod tests;
mod weakened;

use stateright::{Model, Property};

use self::bounds::Bounds;
use self::log::Set;
use self::rules::{RuleTable, Rules, View};
use self::state::{Budget, State};
use self::steps::{Fate, Step};

struct Voting {
    bounds: Bounds,
    rules: Rules,
}

impl Voting {
    fn new(bounds: Bounds, rules: RuleTable) -> Self {
        Self { bounds, rules: Rules::new(rules) }
    }

    /// Returns servers with empty disks, and a budget that includes the [`Self::prologue`].
    fn empty_state(&self) -> State {
        let Bounds { budget, learners, .. } = self.bounds;
        let budget = Budget { changes: budget.changes + learners, ..budget };
        State { founder: Some(0), budget, ..State::default() }
    }

    /// Returns the steps from empty disks to the state in which the search begins.
    fn prologue(&self) -> Vec<Step> {
        let Bounds { voters, learners, begins_empty, .. } = self.bounds;
        if begins_empty {
            return Vec::new();
        }
        let (from, fate, view) = (0, Fate::Answered, View { peers: Set(1), is_stale: false });
        let append = |to| Step::Append { from, to, fate };
        let mut steps = vec![Step::Initialize(0)];
        steps.extend((1..=voters / 2).map(|to| Step::Vote { from, to, view, fate }));
        steps.extend((1..voters).flat_map(|to| [append(to); 2]));
        for (learner, len) in (voters..voters + learners).zip(3..) {
            steps.push(Step::AddLearner { leader: 0, learner });
            steps.extend((1..learner).chain(vec![learner; len]).map(append));
        }
        steps
    }
}

impl Model for Voting {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![self.prologue().into_iter().fold(self.empty_state(), |it, step| self.after(&it, step))]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if !state.is_beyond_repair {
            self.steps(state, steps);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let next = self.after(state, step);
        (next != State { decision: next.decision, ..*state }).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all()
    }
}
