//! Generates faults of disks.

use std::time::Duration;

use rand::RngExt;

use super::{Draft, FOUNDED, Kind, RECOGNIZED};
use crate::plan::options::NEWER_OPTIONS_FROM;
use crate::plan::{Action, Disk, Keep, Place, Range, Target};

impl Draft {
    #[expect(clippy::wildcard_enum_match_arm, reason = "most kinds are none of a disk")]
    pub(super) fn disk(&mut self, kind: Kind, host: usize, at: Duration, until: Duration) {
        let target = Target::Host(host);
        let can_lose = !self.is_early
            && !self.cuts
            && self.lost.len() < self.tolerated()
            && !self.lost.contains(&host);
        let spoilt = match kind {
            Kind::DiskSlow => Disk::Slow(self.rng.random_range(2..=100)),
            Kind::DiskFull => Disk::Full,
            Kind::DiskHang => Disk::Hang,
            Kind::FailSync if self.lost.is_empty() => {
                self.cuts = true;
                // Plans have times in whole microseconds.
                let third = (until - at).as_micros() / 3;
                let third = Duration::from_micros(u64::try_from(third).expect("a short time"));
                let keep = self.keep();
                self.push(at, Action::Disk(target, Disk::FailSync));
                self.push(at + third, Action::Disk(target, Disk::Well));
                self.push(at + third, Action::Restart(target));
                // What the restarted node could read is now on the disk, or lost.
                self.push(at + third * 2, Action::Crash(target, keep));
                self.push(until, Action::Restart(target));
                return;
            }
            Kind::FailRead => {
                let keep = self.keep();
                self.push(at, Action::Crash(target, keep));
                self.push(at, Action::Disk(target, Disk::FailRead));
                self.push(at + (until - at) / 2, Action::Restart(target));
                self.push(until, Action::Disk(target, Disk::Well));
                self.push(until, Action::Restart(target));
                return;
            }
            Kind::RotEnd if can_lose => {
                self.lost.push(host);
                self.push(at, Action::Crash(target, Keep::All));
                self.push(at, Action::Rot(target, Place::End));
                self.push(until, Action::Restart(target));
                return;
            }
            Kind::RotMiddle | Kind::Wipe | Kind::SetBack
                if can_lose
                    && self.options.seed >= NEWER_OPTIONS_FROM
                    && self.rng.random_ratio(1, 2) =>
            {
                self.lost.push(host);
                return self.lose_files(target, at, until);
            }
            Kind::RotMiddle if can_lose => {
                self.lost.push(host);
                self.push(at, Action::Crash(target, Keep::All));
                self.push(at, Action::Rot(target, Place::Middle));
                self.push(at + (until - at) / 2, Action::Restart(target));
                // An operator would replace the disk.
                self.push(until, Action::Wipe(target));
                self.push(until, Action::Restart(target));
                return;
            }
            Kind::Wipe if can_lose => {
                self.lost.push(host);
                self.push(at, Action::Wipe(target));
                self.push(until, Action::Restart(target));
                return;
            }
            Kind::SetBack if can_lose => return self.set_back(host, at, until),
            // With one more lost disk than a cluster tolerates, acknowledged writes may be lost.
            _ => return,
        };
        self.push(at, Action::Disk(target, spoilt));
        self.push(until, Action::Disk(target, Disk::Well));
    }

    /// Sets a disk back to an image. Only servers that have run without interruption since the
    /// image know what is missing (docs/identity.md). So all others run until the cluster has
    /// recognised the old disk. With one of them down, this disk would be one failure too many for
    /// three servers.
    fn set_back(&mut self, host: usize, at: Duration, until: Duration) {
        let target = Target::Host(host);
        self.lost.push(host);
        self.push(at, Action::HealAll);
        self.push(at, Action::Image(target));
        self.push(until, Action::SetBack(target));
        let restarts = until + self.millis(0, 2_000);
        self.push(restarts, Action::Restart(target));
        self.calm.push((at, restarts + RECOGNIZED, host));
        self.at = restarts + RECOGNIZED;
    }

    /// Of the servers with the last writes, one loses the end of its log, and the others are cut
    /// off. Together with the servers that never had these writes it is a quorum without
    /// acknowledged writes, which must not elect a leader.
    pub(super) fn forget(&mut self, at: Duration) {
        let (servers, quorum) = (self.options.servers, self.options.servers / 2 + 1);
        let is_known = !self.is_early && !self.joined && !self.voters_vary;
        let is_whole = self.lost.is_empty() && !self.cuts && is_known;
        if servers < 3 || servers.is_multiple_of(2) || !is_whole {
            return;
        }
        // Which server it is depends on the run.
        self.lost = (0..servers).collect();
        self.at = at.max(FOUNDED);
        for _ in 0..self.rng.random_range(1..=4) {
            self.forget_once(quorum);
        }
    }

    /// Only the last group of records can be lost. So the other servers must have everything before
    /// it, and are cut off during that write.
    fn forget_once(&mut self, quorum: usize) {
        let servers = self.options.servers;
        let slowness = self.options.slowness();
        let blocks = |cut: usize| {
            let block = |from: usize, to: usize| (from..to).map(Target::After).collect();
            Action::Partition(vec![block(0, cut), block(cut, servers)])
        };
        self.push(self.at, Action::HealAll);
        self.at += RECOGNIZED * slowness;
        self.push(self.at, Action::Rest(Range::micros(1_000, 5_000)));
        let loaded = self.millis(500, 1_000);
        self.at += loaded;
        self.push(self.at, Action::Mark);
        self.push(self.at, blocks(quorum));
        let way = self.options.sync.to + 2 * self.options.latency.to;
        self.at += Range::micros(way / 4, 2 * way).draw(&mut self.rng);
        let forgetful = Target::After(quorum - 1);
        self.push(self.at, Action::Rest(self.options.rest));
        self.push(self.at, Action::HealAll);
        self.push(self.at, Action::Crash(forgetful, Keep::None));
        self.push(self.at, Action::Rot(forgetful, Place::End));
        self.push(self.at, blocks(quorum - 1));
        let (down, held) = (self.millis(0, 500), self.millis(2_000, 5_000));
        self.push(self.at + down, Action::Restart(forgetful));
        self.at += held * slowness;
        self.push(self.at, Action::HealAll);
    }
}
