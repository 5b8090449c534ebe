//! Generates faults of links.

use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use super::{Draft, FOUNDED, LASTS_MAX};
use crate::plan::{Action, During, Target, Way};

impl Draft {
    /// Cuts a server off until the other servers have purged the entries that it needs. Then it
    /// gets a snapshot over a slow link, and it or the sender dies meanwhile.
    pub(super) fn fall_behind(&mut self) {
        let (sender, receiver) = (Target::After(0), Target::After(1));
        let cut_at = self.at.max(FOUNDED);
        self.push(cut_at, Action::Mark);
        self.push(cut_at, Action::Isolate(receiver, Way::Both));
        let back_at = cut_at + self.millis(10_000, 13_000);
        let lag = self.millis(250, 450);
        self.push(back_at, Action::Rejoin(receiver));
        self.push(back_at, Action::Lag(sender, receiver, lag));
        self.push(back_at, Action::Lag(receiver, sender, lag));
        let during = *[During::Send, During::Receive].choose(&mut self.rng).expect("not empty");
        let restarts_at = back_at + self.millis(3_000, 8_000);
        self.ambush(during, back_at, restarts_at);
        self.at = restarts_at + self.millis(0, LASTS_MAX);
        self.push(self.at, Action::Rejoin(receiver));
    }

    pub(super) fn isolate(&mut self, target: Target, at: Duration, until: Duration) {
        let way = *[Way::In, Way::Out, Way::Both].choose(&mut self.rng).expect("not empty");
        // The isolation of the leader shows the most.
        let target = if self.rng.random_ratio(1, 2) {
            self.push(at, Action::Mark);
            Target::After(0)
        } else {
            target
        };
        if self.rng.random_ratio(1, 4) {
            return self.stall(target, way, at, until);
        }
        self.push(at, Action::Isolate(target, way));
        self.push(until, Action::Rejoin(target));
    }

    /// Cuts a server off, but keeps its sessions: everything that was sent arrives in the end.
    fn stall(&mut self, target: Target, way: Way, at: Duration, until: Duration) {
        for place in 1..self.options.servers {
            let other = match target {
                Target::Host(host) => Target::Host((host + place) % self.options.servers),
                Target::After(from) => Target::After(from + place),
            };
            let out = (way != Way::In).then_some((target, other));
            let back = (way != Way::Out).then_some((other, target));
            for (from, to) in out.into_iter().chain(back) {
                self.push(at, Action::Hang(from, to));
                self.push(until, Action::Mend(from, to));
            }
        }
    }

    /// Cuts the network into two or three blocks, a chain or a bridge.
    pub(super) fn partition(&mut self, at: Duration, until: Duration) {
        let servers = self.options.servers;
        let mut hosts: Vec<Target> = (0..servers).map(Target::Host).collect();
        hosts.shuffle(&mut self.rng);
        let all: Vec<Target> = hosts.clone();
        if servers >= 3 && self.rng.random_ratio(1, 3) {
            // Each server reaches only its neighbours.
            for (place, &a) in hosts.iter().enumerate() {
                for &b in hosts.iter().skip(place + 2) {
                    self.push(at, Action::Cut(a, b));
                    self.push(at, Action::Cut(b, a));
                }
            }
        } else if servers >= 2 {
            let cut = self.rng.random_range(1..servers);
            let mut blocks = vec![hosts.split_off(cut), hosts];
            if blocks[0].len() >= 2 && self.rng.random_ratio(1, 4) {
                let third = blocks[0].split_off(1);
                blocks.push(third);
            }
            self.push(at, Action::Partition(blocks));
        }
        // Agents belong to one of the blocks.
        let others = (servers..self.options.machines()).map(Target::Host);
        self.push(until, Action::Heal(all.into_iter().chain(others).collect()));
    }

    /// Cuts links one after the other and repairs them in another order.
    pub(super) fn swizzle(&mut self, at: Duration) {
        let host = self.server();
        let mut others: Vec<usize> =
            (0..self.options.servers).filter(|&other| other != host).collect();
        others.shuffle(&mut self.rng);
        let mut cut_at = at;
        for &other in &others {
            self.push(cut_at, Action::Cut(Target::Host(host), Target::Host(other)));
            self.push(cut_at, Action::Cut(Target::Host(other), Target::Host(host)));
            cut_at += self.millis(50, 1_000);
        }
        others.shuffle(&mut self.rng);
        for &other in &others {
            cut_at += self.millis(50, 1_000);
            self.push(cut_at, Action::Mend(Target::Host(host), Target::Host(other)));
            self.push(cut_at, Action::Mend(Target::Host(other), Target::Host(host)));
        }
    }

    /// Cuts off the leader with many writes that no other server has. When it comes back, the
    /// others have continued. Either it has to remove the end of its log, or they have purged so
    /// much that it gets a snapshot.
    pub(super) fn diverge(&mut self, at: Duration) {
        if self.tolerated() == 0 {
            return;
        }
        let (leader, next) = (Target::After(0), Target::After(1));
        let at = at.max(FOUNDED);
        self.push(at, Action::Mark);
        self.push(at, Action::Isolate(leader, Way::Both));
        let count = self.rng.random_range(20..=150);
        let burst_at = at + self.millis(5, 60);
        self.push(burst_at, Action::Burst(leader, count));
        let elected_at = at + self.millis(700, 2_000) * self.options.slowness();
        if self.rng.random_ratio(1, 2) {
            let count = self.rng.random_range(10..=150);
            self.push(elected_at, Action::Burst(next, count));
        }
        let back_at = elected_at + self.millis(0, 1_500);
        self.at = back_at + self.millis(100, 2_000);
        if self.rng.random_ratio(1, 2) {
            self.ambush(During::Truncate, back_at, self.at);
        }
        self.push(back_at, Action::Rejoin(leader));
    }
}
