//! What a model checker needs to copy and compare formations, and to fire their timers.

use std::collections::{BTreeMap, VecDeque};

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::{Formation, PATIENCE};

impl Formation {
    /// Returns a copy that has no peers and no timer that is due, and draws from `seed`.
    #[doc(hidden)]
    pub fn fork(&self, seed: u64) -> Self {
        let later = self.now + PATIENCE;
        Self {
            me: self.me.clone(),
            rng: StdRng::seed_from_u64(seed),
            stage: self.stage.clone(),
            peers: BTreeMap::new(),
            pledge: self.pledge.clone(),
            writing: self.writing.clone(),
            pledged: self.pledged.clone(),
            // Refusals and `waiting` only make up a text for people.
            refused: BTreeMap::new(),
            propose_after: later,
            repeat_at: later,
            withdraw_at: later,
            now: self.now,
            effects: VecDeque::new(),
            waiting: None,
        }
    }

    /// Returns a text that is the same for two formations if their [forks](Self::fork) are.
    #[doc(hidden)]
    pub fn fork_key(&self) -> String {
        format!("{:?}", (&self.me, &self.stage, &self.pledge, &self.writing, &self.pledged))
    }

    /// Makes the timers for proposing and repeating due, and that for withdrawing if `withdraws`.
    #[doc(hidden)]
    pub fn expire_timers(&mut self, withdraws: bool) {
        (self.propose_after, self.repeat_at) = (self.now, self.now);
        if withdraws {
            self.withdraw_at = self.now;
        }
    }
}
