//! Generates what operators do beside the faults of a plan. Each part has a random stream of its
//! own, so everything else in the seed stays the same.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Draft, FOUNDED, WATCHED};
use crate::plan::{Action, Rollout, Step, Target};

/// The longest plan that gets a folder of jobs.
const FOLDER_PLAN_MAX: Duration = Duration::from_secs(300);

impl Draft {
    /// Each limit of the execution history is so low in one seed in four that it is reached.
    pub(super) fn limit_history(&mut self, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x6869_7374_6f72_7921);
        let limits = &mut self.options.history;
        if rng.random_ratio(1, 4) {
            limits.rows_per_job = rng.random_range(1..=20);
        }
        if rng.random_ratio(1, 4) {
            limits.bytes = rng.random_range(4_000..=40_000);
        }
        if rng.random_ratio(1, 4) {
            limits.age = Duration::from_secs(rng.random_range(2..=30));
        }
    }

    /// In one seed in four, an administrator changes tokens, roles and the notification rule, and
    /// expels an agent for a while.
    pub(super) fn administer(&mut self, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x6164_6d69_6e2e_2e2e);
        if !rng.random_ratio(1, 4) {
            return;
        }
        self.push(FOUNDED, Action::Admin(rng.random_range(30..=120)));
        if self.options.agents == 0 {
            return;
        }
        let agent = Target::Host(self.options.servers + rng.random_range(0..self.options.agents));
        // An expectation counts on the agents.
        let is_watched = |step: &&Step| matches!(step.action, Action::Expect(_));
        let watched = self.steps.iter().filter(is_watched).map(|step| step.at + WATCHED).max();
        let at = watched.unwrap_or(FOUNDED) + Duration::from_millis(rng.random_range(1..=8_000));
        self.push(at, Action::Expel(agent));
        self.push(
            at + Duration::from_millis(rng.random_range(2_000..=8_000)),
            Action::Heal(vec![agent]),
        );
    }

    /// In one seed in five, a folder of jobs is changed in batches. Its jobs are due every few
    /// seconds, which would take too long in a plan of hours.
    pub(super) fn apply_folder(&mut self, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x666f_6c64_6572_2e2e);
        if rng.random_ratio(1, 5) && self.at < FOLDER_PLAN_MAX {
            self.push(FOUNDED, Action::Apply(Rollout::Random(rng.random_range(10..=50))));
        }
    }

    /// In one seed in five, clients of all roles make transactions.
    pub(super) fn make_transactions(&mut self, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x7472_616e_7361_6374);
        if rng.random_ratio(1, 5) && self.at < FOLDER_PLAN_MAX {
            self.push(FOUNDED, Action::Apply(Rollout::Transactions(rng.random_range(20..=100))));
        }
    }

    /// In one seed in six, the rules of a time zone keep changing. Its jobs are due every few
    /// seconds, as those of the folder.
    pub(super) fn update_zone_rules(&mut self, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x7a6f_6e65_732e_2e2e);
        if rng.random_ratio(1, 6) && self.at < FOLDER_PLAN_MAX {
            self.push(FOUNDED, Action::Apply(Rollout::ZoneRules(rng.random_range(5..=25))));
        }
    }

    /// The other nodes notice every other kill at once.
    pub(super) fn reset_sessions(&mut self, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x7265_7365_742e_2e2e);
        for step in &mut self.steps {
            if let Action::Kill(target) = step.action
                && rng.random_ratio(1, 2)
            {
                step.action = Action::KillAndReset(target);
            }
        }
    }
}
