//! The checker `slow commits`: slow disks and links make a cluster slow, but never stop it.
//!
//! The checker `service` judges machines without any fault. This one judges a quorum whose only
//! faults are slow syncs, long round trips and narrow links, as far as the manual tolerates them.
//! While entries or an election are outstanding, the cluster has to advance within a time that
//! follows from the slowest part that the quorum needs. A needed follower that catches up counts as
//! an advance.

use std::time::Duration;

use cronclave_core::consensus::Role;
use cronclave_core::id::LogIndex;
use cronclave_core::time::Mono;

use super::Sim;
use super::health::RECOVERY;
use super::machine::host_name;
use super::voter_changes::STALLED_AFTER;
use crate::check::coverage::Situation;

const CHECKER: &str = "slow commits";

/// The longest round trip between servers that needs no setting, and room for the usual latency.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(550);

/// The most syncs and round trips for one commit. Leader and follower may each be in the middle of
/// a write, and a write that begins a segment has several syncs. An election takes as many again.
const STEPS_MAX: u32 = 8;

/// How far a quorum has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Position {
    committed: Option<LogIndex>,
    /// The number of entries up to the first uncommitted one that the needed servers lack.
    missing: u64,
    /// The sum of the bytes of a snapshot that the needed followers have received.
    received: u64,
}

/// The state of a slow quorum at one moment.
#[derive(Clone, Copy, Debug)]
struct Sample {
    position: Position,
    /// The term, if it has a leader.
    term: Option<u64>,
    /// The longest sync and the longest round trip together.
    step: Duration,
    /// The time that the narrowest link needs for all queued bytes.
    backlog: Duration,
}

/// A time without an advance.
#[derive(Clone, Copy, Debug)]
struct Wait {
    since: Mono,
    /// The furthest position and the slowest state so far. It has a term if that has not changed.
    worst: Sample,
}

impl Wait {
    /// Continues the wait with a new sample, or begins the next one.
    fn after(before: Option<Self>, now: Mono, sample: Sample) -> Self {
        let Some(Self { since, worst }) = before else { return Self { since: now, worst: sample } };
        let (old, new) = (worst.position, sample.position);
        let position = Position {
            committed: old.committed.max(new.committed),
            missing: old.missing.min(new.missing),
            received: old.received.max(new.received),
        };
        if new.committed > old.committed {
            Self { since: now, worst: sample }
        } else if position == old {
            let term = worst.term.filter(|term| sample.term == Some(*term));
            let (step, backlog) = (worst.step.max(sample.step), worst.backlog.max(sample.backlog));
            Self { since, worst: Sample { position, term, step, backlog } }
        } else {
            Self { since: now, worst: Sample { position, ..sample } }
        }
    }

    /// Returns how long it may last. `recovery` is the time that a fast cluster gets.
    fn bound(&self, recovery: Duration) -> Duration {
        let rounds = if self.worst.term.is_some() { 1 } else { 2 };
        recovery + (self.worst.step * STEPS_MAX + self.worst.backlog * 2) * rounds
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct SlowCommits {
    wait: Option<Wait>,
}

impl Sim {
    /// Checks that a slow quorum advances. Called with each sample.
    pub(super) fn check_slow_commits(&mut self) {
        let before = self.slow_commits.wait.take().filter(|it| self.failover.changed <= it.since);
        let Some(hosts) = self.needed_servers() else { return };
        let Some(sample) = self.sample_of(&hosts) else { return };
        let wait = Wait::after(before, self.now, sample);
        self.slow_commits.wait = Some(wait);
        self.own_checks.compared(CHECKER, 1);
        if hosts.iter().any(|host| self.sync_of(*host) >= Duration::from_secs(1)) {
            self.checkers.note(Situation::QuorumSyncsSlowly);
        }
        let bound = wait.bound(RECOVERY * self.slowness());
        if wait.since + bound < self.now {
            let names = Vec::from_iter(hosts.into_iter().map(host_name)).join(",");
            let Sample { term, step, backlog, .. } = wait.worst;
            let leader = if term.is_some() { "have a leader" } else { "keep no leader" };
            let text = format!(
                "{names} {leader} and commit nothing for {bound:.1?}, though a sync and a round \
                 trip take at most {step:.1?}, and their queues {backlog:.1?}"
            );
            self.violated(CHECKER, &text);
        }
    }

    /// Returns the leader and the fastest followers that are a quorum with it. Without a leader,
    /// any server may win, so it returns all that run. Returns `None` if one of them is broken.
    fn needed_servers(&self) -> Option<Vec<usize>> {
        if self.net.loss() > self.options.loss {
            return None;
        }
        let runs = |it: &usize| self.options.is_server(*it) && self.machines[*it].host.is_some();
        let mut servers: Vec<usize> = (0..self.machines.len()).filter(runs).collect();
        let Some(leader) = self.leader() else {
            let works =
                servers.iter().all(|a| servers.iter().all(|b| self.is_at_worst_slow(*a, *b)));
            return (works && self.has_quorum(&servers)).then_some(servers);
        };
        let voters = &self.status_of(leader)?.voters;
        let votes =
            |host: usize| host == leader || voters.contains(&self.machines[host].config.id());
        servers.retain(|host| votes(*host) && self.is_at_worst_slow(leader, *host));
        servers.sort_by_key(|host| {
            (*host != leader, self.step_of(leader, *host) + self.backlog_of(leader, *host))
        });
        let count = (1..=servers.len()).find(|count| self.has_quorum(&servers[..*count]))?;
        servers.truncate(count);
        Some(servers)
    }

    /// Returns whether two servers and their links have no fault beyond a tolerated slowness.
    fn is_at_worst_slow(&self, a: usize, b: usize) -> bool {
        let works = |host: usize| self.works(host) && self.sync_of(host) <= STALLED_AFTER;
        let passes = |from: usize, to: usize| !self.net.is_cut(from, to) && !self.hung[to][from];
        let is_near = self.net.round_trip(a, b) <= ROUND_TRIP_MAX;
        works(a) && works(b) && (a == b || (passes(a, b) && passes(b, a) && is_near))
    }

    /// Returns the state of these servers, if one of them is slow and something is outstanding.
    fn sample_of(&self, hosts: &[usize]) -> Option<Sample> {
        let pairs = || hosts.iter().flat_map(|a| hosts.iter().map(move |b| (*a, *b)));
        let statuses = || hosts.iter().filter_map(|host| self.status_of(*host));
        let leader = statuses().find(|it| it.role == Role::Leader && it.leader.is_some());
        let is_idle = leader.is_some_and(|it| it.last <= it.committed);
        if is_idle || pairs().all(|(a, b)| self.is_well(a) && self.is_linked(a, b)) {
            return None;
        }
        let committed = statuses().filter_map(|it| it.committed).max();
        let len = |last: Option<LogIndex>| last.map_or(0, |it| it.0 + 1);
        let synced = |host: &usize| len(self.checkers.durable_log(*host).last());
        let nodes = hosts.iter().filter_map(|host| self.machines[*host].host.as_deref());
        let position = Position {
            committed,
            missing: hosts.iter().map(|it| (len(committed) + 1).saturating_sub(synced(it))).sum(),
            received: nodes.map(|node| node.received).sum(),
        };
        // Followers do not wait for each other.
        let used = || pairs().filter(|(a, _)| leader.is_none() || *a == hosts[0]);
        Some(Sample {
            position,
            term: leader.map(|it| it.term.0),
            step: used().map(|(a, b)| self.step_of(a, b)).max()?,
            backlog: used().map(|(a, b)| self.backlog_of(a, b)).max()?,
        })
    }

    /// Returns the longest sync of a machine.
    fn sync_of(&self, host: usize) -> Duration {
        Duration::from_micros(self.options.sync.to) * self.machines[host].disk_faults.slow.max(1)
    }

    pub(super) fn step_of(&self, a: usize, b: usize) -> Duration {
        let way = if a == b { Duration::ZERO } else { self.net.round_trip(a, b) };
        self.sync_of(a).max(self.sync_of(b)) + way
    }

    pub(super) fn backlog_of(&self, a: usize, b: usize) -> Duration {
        self.time_in_queue(a, b) + self.time_in_queue(b, a)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first of 100 seconds at which a quorum with steps of 2 s has waited too long.
    fn first_violation(change: impl Fn(&mut Sample, u64)) -> Option<u64> {
        let mut wait = None;
        (0..100).find(|&second| {
            let (position, step) = (Position::default(), Duration::from_secs(2));
            let mut sample = Sample { position, term: Some(1), step, backlog: Duration::ZERO };
            change(&mut sample, second);
            let now = Mono::ZERO + Duration::from_secs(second);
            let wait = wait.insert(Wait::after(wait, now, sample));
            wait.since + wait.bound(RECOVERY) < now
        })
    }

    #[test]
    fn bound_grows_with_syncs_queues_and_elections() {
        assert_eq!(first_violation(|_, _| {}), Some(27));
        assert_eq!(first_violation(|it, _| it.step *= 2), Some(43));
        assert_eq!(first_violation(|it, _| it.backlog = Duration::from_secs(5)), Some(37));
        assert_eq!(first_violation(|it, second| it.term = Some(second / 10)), Some(43));
    }

    #[test]
    fn slow_commits_and_catching_up_are_advances_but_repetitions_are_not() {
        let commit = |it: &mut Sample, second| it.position.committed = Some(LogIndex(second / 20));
        assert_eq!(first_violation(commit), None);
        assert_eq!(first_violation(|it, second| it.position.missing = 5 - second / 20), None);
        assert_eq!(first_violation(|it, second| it.position.received = second / 20), None);
        assert_eq!(first_violation(|it, second| it.position.received = second % 5), Some(31));
    }
}
