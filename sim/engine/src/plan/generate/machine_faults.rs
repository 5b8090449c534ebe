//! Generates faults of machines: crashes, stops, wrong clocks, servers that join and leave.

use std::time::Duration;

use cronclave_core::state::level::Level;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{Draft, FOUNDED};
use crate::plan::{Action, Clock, During, Keep, Setting, Target, Way};

impl Draft {
    pub(super) fn crash(&mut self, host: usize, at: Duration, until: Duration) {
        let keep = self.keep();
        self.push(at, Action::Crash(Target::Host(host), keep));
        self.push(until, Action::Restart(Target::Host(host)));
    }

    /// Draws what a power failure leaves.
    pub(super) fn keep(&mut self) -> Keep {
        let keep = *[Keep::None, Keep::All, Keep::Torn].choose(&mut self.rng).expect("not empty");
        if !self.lost.is_empty() {
            return Keep::All;
        }
        self.cuts |= keep != Keep::All;
        keep
    }

    /// Cuts the power of a server while it is doing something, and starts all servers after that.
    pub(super) fn ambush(&mut self, during: During, at: Duration, until: Duration) {
        let keep = self.keep();
        self.push(at, Action::Ambush(during, keep));
        // A server that crashed later would stay down until the end.
        self.push(until, Action::NoAmbush);
        let joined = self.joined.then_some(self.options.servers + self.options.agents);
        for host in (0..self.options.servers).chain(joined) {
            self.push(until, Action::Restart(Target::Host(host)));
        }
    }

    /// Restarts one server after the other with the newest version, and perhaps a new
    /// configuration.
    pub(super) fn roll(&mut self, at: Duration) {
        let mut at = at;
        let setting = match self.rng.random_range(0..4) {
            0 => {
                Some(Setting::RaftMultiplier(if self.options.raft_multiplier == 2 { 1 } else { 2 }))
            }
            1 => Some(Setting::SnapshotKb(*[0, 16].choose(&mut self.rng).expect("not empty"))),
            _ => None,
        };
        let upgrades = self.options.level < Level::KNOWN.0;
        let later = self.options.servers..self.options.machines();
        for host in later.clone().filter(|_| upgrades) {
            self.push(at, Action::Config(Target::Host(host), Setting::Level(Level::KNOWN.0)));
        }
        // A spare that has joined is a member, and the level waits for it.
        let joined: Vec<usize> =
            later.filter(|&host| upgrades && self.joined && self.options.is_server(host)).collect();
        for host in (0..self.options.servers).chain(joined) {
            self.push(at, Action::Stop(Target::Host(host)));
            at += self.millis(500, 2_500);
            if let Some(setting) = setting {
                self.push(at, Action::Config(Target::Host(host), setting));
            }
            if upgrades {
                let newest = Setting::Level(Level::KNOWN.0);
                self.push(at, Action::Config(Target::Host(host), newest));
            }
            self.push(at, Action::Restart(Target::Host(host)));
            at += self.millis(100, 2_000);
        }
    }

    /// Makes the leader's clocks so slow that it believes in its lease while the others elect a new
    /// leader. Safety must not depend on clocks.
    fn slow_leader(&mut self, at: Duration, until: Duration) {
        let leader = Target::After(0);
        let slow = self.rng.random_range(-900_000..=-500_000);
        self.push(at, Action::Mark);
        self.push(at, Action::Clock(leader, Clock::Drift(slow)));
        self.push(at, Action::Isolate(leader, Way::Both));
        self.push(until, Action::Rejoin(leader));
        self.push(until, Action::Clock(leader, Clock::Well));
    }

    pub(super) fn clock(&mut self, target: Target, at: Duration, until: Duration) {
        let clock = match self.rng.random_range(0..4) {
            3 => return self.slow_leader(at, until),
            0 => Clock::Jump(self.rng.random_range(-3_600_000..=3_600_000)),
            1 => Clock::Jump(self.rng.random_range(-5_000..=5_000)),
            _ => Clock::Drift(self.rng.random_range(-100_000..=100_000)),
        };
        self.push(at, Action::Clock(target, clock));
        self.push(until, Action::Clock(target, Clock::Well));
    }

    pub(super) fn join(&mut self, at: Duration) {
        if self.options.spares > 0 && !self.joined {
            self.joined = true;
            let spare = self.options.servers + self.options.agents;
            let at = at.max(FOUNDED);
            self.push(at, Action::Restart(Target::Host(spare)));
            if self.rng.random_ratio(1, 2) {
                let until = at + self.millis(5_000, 12_000);
                self.ambush(During::Joint, at, until);
            }
        }
    }

    /// Makes a server leave if enough others stay to tolerate the faults that the plan assumes.
    pub(super) fn leave(&mut self, host: usize, at: Duration) {
        if self.joined && self.left.is_empty() && self.lost.is_empty() {
            self.left.push(host);
            self.lost.push(host);
            self.push(at.max(FOUNDED) + Duration::from_secs(10), Action::Leave(Target::Host(host)));
        }
    }

    /// Delays a leader's orders to an agent until another leader is elected.
    fn late_orders(&mut self, agent: usize, at: Duration) {
        let (leader, agent, at) = (Target::After(0), Target::Host(agent), at.max(FOUNDED));
        let lag = self.millis(1_000, 2_000) * self.options.slowness();
        self.push(at, Action::Mark);
        self.push(at, Action::Lag(leader, agent, lag));
        let cut_at = at + lag + self.millis(0, 1_000);
        self.at = cut_at + lag + self.millis(500, 2_000);
        for other in (1..self.options.servers).map(Target::After) {
            for (from, to) in [(leader, other), (other, leader)] {
                self.push(cut_at, Action::Cut(from, to));
                self.push(self.at, Action::Mend(from, to));
            }
        }
        self.push(self.at, Action::Mend(leader, agent));
    }

    pub(super) fn agent(&mut self, at: Duration, until: Duration) {
        if self.options.agents == 0 {
            return;
        }
        let host = self.options.servers + self.rng.random_range(0..self.options.agents);
        match self.rng.random_range(0..4) {
            3 if self.tolerated() > 0 => self.late_orders(host, at),
            0 => self.crash(host, at, until),
            1 => {
                self.push(at, Action::Kill(Target::Host(host)));
                self.push(until, Action::Restart(Target::Host(host)));
            }
            _ => {
                self.push(at, Action::Isolate(Target::Host(host), Way::Both));
                self.push(until, Action::Rejoin(Target::Host(host)));
            }
        }
    }
}
