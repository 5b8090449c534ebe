//! The condition of the checker `slow commits`: slow disks and links make a cluster slow, but never
//! stop it.
//!
//! The checker `service` judges machines without any fault. This one judges a quorum whose only
//! faults are slow syncs, long round trips and narrow links, as far as the manual tolerates them.
//! While entries or an election are outstanding, the cluster has to advance within a time that
//! follows from the slowest part that the quorum needs. A needed follower that catches up counts as
//! an advance.

use std::time::Duration;

use cronclave_core::consensus::Role;
use cronclave_core::id::LogIndex;

use super::table::{Pace, SlowQuorum, Wait};
use crate::check::cluster::sink::Sink;
use crate::check::cluster::stopwatches::Stopwatches;
use crate::check::cluster::view::{STALLED_AFTER, View};
use crate::check::coverage::Situation;

/// The longest round trip between servers that needs no setting, and room for the usual latency.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(550);

/// How far a quorum has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    committed: Option<LogIndex>,
    /// The number of entries up to the first uncommitted one that the needed servers lack.
    missing: u64,
    /// The sum of the bytes of a snapshot that the needed followers have received.
    received: u64,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct SlowCommits {
    /// The furthest position of a quorum that has to advance.
    position: Stopwatches<Position>,
    /// Its slowest state at that position. It has a term if that has not changed.
    worst: Option<SlowQuorum>,
}

impl SlowCommits {
    /// Checks that a slow quorum advances.
    pub(crate) fn check(&mut self, view: &View<'_>, sink: &mut Sink) {
        self.position.stop_if(|_, since| since < view.facts.changed);
        let found = needed_servers(view).and_then(|hosts| Some((sample_of(view, &hosts)?, hosts)));
        let Some((sample, hosts)) = found else { return self.position.stop_all() };
        if hosts.iter().any(|host| view.sync_of(*host) >= Duration::from_secs(1)) {
            sink.note(Situation::QuorumSyncsSlowly);
        }
        self.on_sample(Pace::of(view), sink, &hosts, sample);
    }

    fn on_sample(
        &mut self,
        pace: Pace<'_>,
        sink: &mut Sink,
        hosts: &[usize],
        (mut position, mut quorum): (Position, SlowQuorum),
    ) {
        let before = self.position.running().next().map(|it| *it.0).zip(self.worst);
        // Without a commit, only a position beyond all earlier ones is an advance.
        if let Some((old, worst)) = before.filter(|it| position.committed <= it.0.committed) {
            position = Position {
                committed: old.committed,
                missing: old.missing.min(position.missing),
                received: old.received.max(position.received),
            };
            if position == old {
                quorum = SlowQuorum {
                    term: worst.term.filter(|term| quorum.term == Some(*term)),
                    step: worst.step.max(quorum.step),
                    backlog: worst.backlog.max(quorum.backlog),
                };
            }
        }
        self.worst = Some(quorum);
        for (_, since) in self.position.run_only(pace.now, vec![position]) {
            Wait::Advance(hosts, quorum).judge(pace, sink, since);
        }
    }
}

/// Returns the leader and the fastest followers that are a quorum with it. Without a leader,
/// any server may win, so it returns all that run. Returns `None` if one of them is broken.
fn needed_servers(view: &View<'_>) -> Option<Vec<usize>> {
    if view.loss() > view.options.loss {
        return None;
    }
    let runs = |it: &usize| view.options.is_server(*it) && view.machine(*it).node.is_some();
    let mut servers: Vec<usize> = view.hosts().filter(runs).collect();
    let Some(leader) = view.leader() else {
        let works = servers.iter().all(|a| servers.iter().all(|b| is_at_worst_slow(view, *a, *b)));
        return (works && view.has_quorum(&servers)).then_some(servers);
    };
    let voters = &view.status_of(leader)?.voters;
    let votes = |host: usize| host == leader || voters.contains(&view.machine(host).config.id());
    servers.retain(|host| votes(*host) && is_at_worst_slow(view, leader, *host));
    servers.sort_by_key(|host| {
        (*host != leader, view.step_of(leader, *host) + view.backlog_of(leader, *host))
    });
    let count = (1..=servers.len()).find(|count| view.has_quorum(&servers[..*count]))?;
    servers.truncate(count);
    Some(servers)
}

/// Returns whether two servers and their links have no fault beyond a tolerated slowness.
fn is_at_worst_slow(view: &View<'_>, a: usize, b: usize) -> bool {
    let works = |host: usize| view.works(host) && view.sync_of(host) <= STALLED_AFTER;
    let passes = |from: usize, to: usize| !view.is_cut(from, to) && !view.is_hung(from, to);
    let is_near = view.round_trip(a, b) <= ROUND_TRIP_MAX;
    works(a) && works(b) && (a == b || (passes(a, b) && passes(b, a) && is_near))
}

/// Returns the state of these servers, if one of them is slow and something is outstanding.
fn sample_of(view: &View<'_>, hosts: &[usize]) -> Option<(Position, SlowQuorum)> {
    let pairs = || hosts.iter().flat_map(|a| hosts.iter().map(move |b| (*a, *b)));
    let statuses = || hosts.iter().filter_map(|host| view.status_of(*host));
    let leader = statuses().find(|it| it.role == Role::Leader && it.leader.is_some());
    let is_idle = leader.is_some_and(|it| it.last <= it.committed);
    if is_idle || pairs().all(|(a, b)| view.is_well(a) && view.is_linked(a, b)) {
        return None;
    }
    let committed = statuses().filter_map(|it| it.committed).max();
    let len = |last: Option<LogIndex>| last.map_or(0, |it| it.0 + 1);
    let synced = |host: &usize| len(view.log.durable_log(*host).last());
    let nodes = hosts.iter().filter_map(|host| view.machine(*host).node);
    let position = Position {
        committed,
        missing: hosts.iter().map(|it| (len(committed) + 1).saturating_sub(synced(it))).sum(),
        received: nodes.map(|node| node.received).sum(),
    };
    // Followers do not wait for each other.
    let used = || pairs().filter(|(a, _)| leader.is_none() || *a == hosts[0]);
    Some((
        position,
        SlowQuorum {
            term: leader.map(|it| it.term.0),
            step: used().map(|(a, b)| view.step_of(a, b)).max()?,
            backlog: used().map(|(a, b)| view.backlog_of(a, b)).max()?,
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::MONO_BEGIN;
    use crate::plan::Options;

    type Sample = (Position, SlowQuorum);

    /// Returns the first of 100 seconds at which a quorum with steps of 2 s has waited too long.
    fn first_violation(change: impl Fn(&mut Sample, u64)) -> Option<u64> {
        let (mut checker, mut sink) = (SlowCommits::default(), Sink::default());
        let options = Options::default();
        (0..100).find(|&second| {
            let (step, backlog) = (Duration::from_secs(2), Duration::ZERO);
            let mut sample = (Position::default(), SlowQuorum { term: Some(1), step, backlog });
            change(&mut sample, second);
            let now = MONO_BEGIN + Duration::from_secs(second);
            checker.on_sample(
                Pace { now, slowness: 1, options: &options },
                &mut sink,
                &[0],
                sample,
            );
            !sink.failed().is_empty()
        })
    }

    #[test]
    fn bound_grows_with_syncs_queues_and_elections() {
        assert_eq!(first_violation(|_, _| {}), Some(27));
        assert_eq!(first_violation(|it, _| it.1.step *= 2), Some(43));
        assert_eq!(first_violation(|it, _| it.1.backlog = Duration::from_secs(5)), Some(37));
        assert_eq!(first_violation(|it, second| it.1.term = Some(second / 10)), Some(43));
    }

    #[test]
    fn slow_commits_and_catching_up_are_advances_but_repetitions_are_not() {
        let commit = |it: &mut Sample, second| it.0.committed = Some(LogIndex(second / 20));
        assert_eq!(first_violation(commit), None);
        assert_eq!(first_violation(|it, second| it.0.missing = 5 - second / 20), None);
        assert_eq!(first_violation(|it, second| it.0.received = second / 20), None);
        assert_eq!(first_violation(|it, second| it.0.received = second % 5), Some(31));
    }
}
