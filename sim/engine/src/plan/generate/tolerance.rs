//! Generates half-broken servers: lost files, and faults that the status has to count.

use std::time::Duration;

use cronclave_core::state::level::Level;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{CORE_HEALS, Draft, WATCHED};
use crate::plan::{Action, Disk, Expect, Files, Target};

/// Time for the status to notice a fault, and to say the same for long enough.
const STATUS_SETTLES: Duration = Duration::from_secs(28);

impl Draft {
    /// In one seed in three, leaves some servers half broken, kills as many more as the status
    /// allows, and expects the rest to work. It uses a random stream of its own.
    pub(super) fn test_tolerance(&mut self, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x746f_6c65_7261_7465);
        let servers = self.remaining_servers();
        if !self.options.has_operator || servers.len() < 3 || !rng.random_ratio(1, 3) {
            return;
        }
        let (mut at, slowness) = (self.end, self.options.slowness());
        for _ in 0..rng.random_range(1..=servers.len() / 2) {
            let Some([it, other]) = servers.sample_array(rng) else { return };
            let faults = [
                Action::Disk(it, Disk::Hang),
                Action::Disk(it, Disk::Full),
                Action::Cut(it, other),
                // A session with an older version may be idle, which looks the same.
                if self.options.level < Level::KNOWN.0 {
                    Action::Kill(it)
                } else {
                    Action::Hang(it, other)
                },
                Action::Pause(it),
                Action::Move(it),
            ];
            self.push(at, faults[rng.random_range(0..faults.len())].clone());
        }
        at += STATUS_SETTLES;
        self.push(at, Action::LoseSpare);
        at += CORE_HEALS * slowness;
        self.push(at, Action::Expect(Expect::Survivors));
        at += WATCHED;
        self.push(at, Action::HealAll);
        self.end = at + CORE_HEALS * slowness;
    }

    /// Lets a server lose any of its files at `at`, or half way to `until`, when it starts again.
    pub(super) fn lose_files(&mut self, target: Target, at: Duration, until: Duration) {
        let count = self.rng.random_range(1..=3);
        let lost: Vec<Files> = Files::ALL.sample(&mut self.rng, count).copied().collect();
        let mut at = at;
        if lost.contains(&Files::NewerLog) {
            self.push(at, Action::Image(target));
            at += Duration::from_millis((until - at).as_millis() as u64 / 2);
        }
        lost.into_iter().for_each(|files| self.push(at, Action::Lose(target, files)));
        self.push(until, Action::Restart(target));
    }
}
