//! All time bounds: [`Wait`].
//!
//! | checker | condition | awaited |
//! |---|---|---|
//! | `service` | a quorum has been well for a while | claims, starts, results, cancels, writes |
//! | `resumption` | a quorum is well now | a session, a leader, a commit, a catch-up, a start |
//! | `failover` | the leader of a healthy cluster has ended | its successor |
//! | `slow commits` | the only fault of a quorum is slowness | a commit, or a step towards it |
//! | `promptness` | nothing has been wrong for a while | a start, an answer |
//!
//! [`Wait::row`] has the bounds, and [`Wait::violation`] the messages.

use std::fmt;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, LogIndex};
use cronclave_core::time::Mono;

use crate::check::cluster::health::RECOVERY;
use crate::check::cluster::sink::Sink;
use crate::check::cluster::view::{LINKS_EVERY, View};
use crate::check::exemptions::Exemption;
use crate::check::runs::duties::{Duty, InService};
use crate::check::runs::job_rules::PLACED_MAX;
use crate::check::runs::ledger_end::BOOKED_MAX;
use crate::clock::since_begin;
use crate::plan::Options;
use crate::words::host_name;

pub(super) const SERVICE: &str = "service";
pub(super) const RESUMPTION: &str = "resumption";
pub(super) const FAILOVER: &str = "failover";
pub(super) const SLOW_COMMITS: &str = "slow commits";
pub(super) const PROMPTNESS: &str = "promptness";

/// The timeout of an attempt to connect, and the longest pause after it.
const RECONNECT: Duration = Duration::from_millis(2_000 + 1_200);

/// A leader replaces a damaged snapshot after ten seconds, at its next attempt to send it.
const REPAIR: Duration = Duration::from_secs(15);

/// A leader sends a snapshot again when its receiver has not answered for this long.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(10);

/// The longest way of a packet and the longest sync of a cluster that counts as local.
const LOCAL_WAY: Duration = Duration::from_millis(2);
const LOCAL_SYNC: Duration = Duration::from_millis(5);

/// Duration of an election in a local cluster, and the time that a voter leaves another to try.
const ELECTION: Duration = Duration::from_millis(40);
const TURN: Duration = Duration::from_millis(30);

/// The most elections in any other cluster, where votes may be split.
const ELECTIONS_MAX: u32 = 10;

/// The most syncs and round trips for one commit. Leader and follower may each be in the middle of
/// a write, and a write that begins a segment has several syncs. An election takes as many again.
const STEPS_MAX: u32 = 8;

/// The most packets and syncs in a row for which a run or a request waits in a calm cluster.
const HOPS_MAX: u32 = 12;

/// Time for the pauses of requests that meet another change.
const SLACK: Duration = Duration::from_millis(150);

/// Something that has to happen within a bounded time, with the values that its bound depends on.
#[derive(Clone, Copy)]
pub(super) enum Wait<'a> {
    /// The machines in service do what a user waits for.
    Duty(&'a Duty, &'a InService),
    /// The process of a cancelled execution on this machine is asked to end.
    Cancel(usize, ExecutionId),
    /// The server on this machine acknowledges a write.
    Write(usize),
    /// A cluster takes its next step after a fault.
    Stage(&'a Stage, Delays),
    /// Another server becomes the leader.
    Successor(Election),
    /// These slow servers commit an entry, or come closer to that.
    Advance(&'a [usize], SlowQuorum),
    /// A calm cluster starts a run or answers a request. The function describes that.
    Prompt(&'a dyn Fn() -> String),
}

/// Something that a cluster without a fault is about to do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// A machine has no session with a server that it knows.
    Session(usize, usize),
    /// A connected quorum has no leader.
    Election,
    /// The leader has entries after this one.
    Commit(Option<LogIndex>),
    /// A server lacks committed entries. It has applied this one, and got this much of a snapshot.
    CatchUp(usize, Option<LogIndex>, u64),
    Run(Duty),
}

/// The after-effects of faults that can delay a [`Stage`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Delays {
    /// The longest recent time for a round trip, a sync and a turn.
    pub(super) hop: Duration,
    /// Whether a file was ever damaged.
    pub(super) has_damage: bool,
    /// Whether an election needs a server that is still fetching its snapshot.
    pub(super) awaits_snapshot: bool,
    /// The last time that the server which has to catch up could not write a snapshot.
    pub(super) refused_snapshot_at: Option<Mono>,
}

/// An election after the end of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Election {
    pub(super) voters: u32,
    /// The longest way of a packet.
    pub(super) way: Duration,
    /// The greatest factor for the timeouts of Raft that a machine has in its configuration.
    pub(super) multiplier: u32,
}

impl Election {
    /// Returns whether the network is local and the disks are fast.
    pub(super) fn is_local(self, options: &Options) -> bool {
        self.way <= LOCAL_WAY && Duration::from_micros(options.sync.to) <= LOCAL_SYNC
    }
}

/// The state of a slow quorum.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowQuorum {
    /// The term, if it has a leader.
    pub(super) term: Option<u64>,
    /// The longest sync and the longest round trip together.
    pub(super) step: Duration,
    /// The time that the narrowest link needs for all queued bytes.
    pub(super) backlog: Duration,
}

/// The time, and the settings with which all bounds grow.
#[derive(Clone, Copy)]
pub(super) struct Pace<'a> {
    pub(super) now: Mono,
    /// The greatest factor for the timeouts of Raft.
    pub(super) slowness: u32,
    pub(super) options: &'a Options,
}

impl<'a> Pace<'a> {
    pub(super) fn of(view: &View<'a>) -> Self {
        Self { now: view.now, slowness: view.slowness(), options: view.options }
    }
}

/// Returns the longest wait in a calm cluster.
pub(super) fn prompt_bound(options: &Options) -> Duration {
    let hop = Duration::from_micros(options.latency.to + options.sync.to + options.turn.to);
    hop * HOPS_MAX + Duration::from_millis(2 * u64::from(options.skew)) + SLACK
}

impl Wait<'_> {
    /// Returns the checker of a wait that has begun at `since`, and how long it may last.
    pub(super) fn row(self, pace: Pace<'_>, since: Mono) -> (&'static str, Duration) {
        let Pace { slowness, options, .. } = pace;
        // Lost packets can cost an election at any time.
        let election = Duration::from_secs(1) * slowness;
        let timeout = Duration::from_millis(250) * slowness;
        // In a calm cluster, a duty has the bound of `promptness` too.
        let or_prompt = |bound: Duration, in_service: &InService| match in_service.calm {
            Some((calm, prompt)) => bound.min(calm.saturating_since(since_begin(since)) + prompt),
            None => bound,
        };
        match self {
            Self::Duty(Duty::Place(_), it) => (SERVICE, or_prompt(election + PLACED_MAX, it)),
            Self::Duty(Duty::Recover(_), _) => (SERVICE, election + PLACED_MAX),
            // A new leader waits again.
            Self::Duty(Duty::GiveUp(_), _) => {
                let lost_after = Duration::from_secs(options.lost_after.into());
                (SERVICE, election + lost_after * 2 + PLACED_MAX)
            }
            Self::Duty(_, it) => (SERVICE, or_prompt(election + BOOKED_MAX, it)),
            Self::Cancel(..) => (SERVICE, election + BOOKED_MAX),
            Self::Write(_) => (SERVICE, BOOKED_MAX),

            // An attempt that a fault has lost times out, and the next one follows after a pause.
            Self::Stage(Stage::Session(..), it) => {
                (RESUMPTION, RECONNECT + LINKS_EVERY * 2 + it.hop * 4)
            }
            // The lease of the last leader runs out, and votes can be split several times.
            // A snapshot may have been asked of that leader, until its session times out.
            Self::Stage(Stage::Election, it) => {
                (RESUMPTION, timeout * 6 + it.hop * 24 + REPAIR * u32::from(it.awaits_snapshot))
            }
            // A leader pauses before it tries a follower again.
            Self::Stage(Stage::Commit(_) | Stage::CatchUp(..), it) => {
                (RESUMPTION, timeout * 4 + it.hop * 12 + REPAIR * u32::from(it.has_damage))
            }
            // A new leader gives nodes a second to report.
            Self::Stage(Stage::Run(_), it) => {
                let reports = Duration::from_millis(1_000 + 2 * u64::from(options.skew));
                (RESUMPTION, reports + timeout * 2 + it.hop * 12)
            }

            // 0.1 s for three servers.
            Self::Successor(it) if it.is_local(options) => {
                (FAILOVER, ELECTION + TURN * it.multiplier * (it.voters - 1))
            }
            Self::Successor(it) => {
                let step = it.way + Duration::from_micros(options.sync.to);
                (FAILOVER, (options.election_max() * 2 + step * 4) * ELECTIONS_MAX)
            }

            Self::Advance(_, it) => {
                let rounds = if it.term.is_some() { 1 } else { 2 };
                let round = it.step * STEPS_MAX + it.backlog * 2;
                (SLOW_COMMITS, RECOVERY * slowness + round * rounds)
            }

            Self::Prompt(_) => (PROMPTNESS, prompt_bound(options)),
        }
    }

    /// Reports a wait that has lasted from `since` until now, if that is too long. Returns whether
    /// it is.
    pub(super) fn judge(self, pace: Pace<'_>, sink: &mut Sink, since: Mono) -> bool {
        let (now, (checker, bound)) = (pace.now, self.row(pace, since));
        sink.compared(checker, 1);
        let is_overdue = match self {
            // An election is looked at only once, at the very end of its time.
            Self::Successor(_) => since + bound <= now,
            Self::Stage(_, Delays { refused_snapshot_at: Some(at), .. }) => {
                since + bound < now
                    && !Exemption::SnapshotRetried.allows(now <= at + SNAPSHOT_RETRY + bound)
            }
            Self::Duty(..)
            | Self::Cancel(..)
            | Self::Write(_)
            | Self::Stage(..)
            | Self::Advance(..)
            | Self::Prompt(_) => since + bound < now,
        };
        if is_overdue {
            sink.violated(checker, &self.violation((since, now), bound));
        }
        is_overdue
    }

    /// Describes a wait that has exceeded its bound.
    fn violation(self, (since, now): (Mono, Mono), bound: Duration) -> String {
        let names =
            |hosts: &[usize]| Vec::from_iter(hosts.iter().map(|it| host_name(*it))).join(",");
        let (waited, since) = (now.saturating_since(since), since_begin(since));
        match self {
            Self::Duty(duty, in_service) => {
                format!("{duty} since {since}, though {} are well", names(&in_service.hosts))
            }
            Self::Cancel(host, id) => format!("{id} is cancelled, but runs on {}", host_name(host)),
            Self::Write(host) => {
                let name = host_name(host);
                format!("{name} has failed each write since {since}, though a quorum is well")
            }
            Self::Stage(stage, _) => {
                format!("{stage} for {bound:.2?}, though a quorum is well and its links work")
            }
            Self::Successor(_) => {
                format!("no server leads {bound:?} after the leader was killed or stopped")
            }
            Self::Advance(hosts, SlowQuorum { term, step, backlog }) => {
                let leader = if term.is_some() { "have a leader" } else { "keep no leader" };
                format!(
                    "{} {leader} and commit nothing for {bound:.1?}, though a sync and a round \
                     trip take at most {step:.1?}, and their queues {backlog:.1?}",
                    names(hosts)
                )
            }
            Self::Prompt(what) => format!("{} after {waited:?}, though nothing is wrong", what()),
        }
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Session(a, b) => {
                write!(f, "{} does not connect to {}", host_name(*b), host_name(*a))
            }
            Self::Election => write!(f, "no leader is elected"),
            Self::Commit(_) => write!(f, "the leader commits nothing"),
            Self::CatchUp(host, ..) => write!(f, "{} does not catch up", host_name(*host)),
            Self::Run(duty) => duty.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::MONO_BEGIN;
    use crate::plan::Range;

    /// Returns the first millisecond at which a wait is a violation, with the checker and its text.
    fn first_violation(wait: Wait<'_>) -> (u64, &'static str, String) {
        let ms = Range::micros(1_000, 1_000);
        let options = Options { latency: ms, sync: ms, turn: ms, skew: 0, ..Options::default() };
        let mut sink = Sink::default();
        let found = (0..30_000).find(|ms| {
            let now = MONO_BEGIN + Duration::from_millis(*ms);
            wait.judge(Pace { now, slowness: 1, options: &options }, &mut sink, MONO_BEGIN)
        });
        let [violation] = sink.failed() else { panic!("one violation: {:?}", sink.failed()) };
        (found.unwrap(), violation.checker, violation.text.clone())
    }

    #[test]
    fn each_checker_reports_a_wait_at_the_bound_of_the_manual() {
        let check = |wait: Wait<'_>, ms: u64, checker: &str, text: &str| {
            let found = first_violation(wait);
            assert_eq!((found.0, found.1), (ms, checker));
            assert!(found.2.starts_with(text), "{}", found.2);
        };
        check(Wait::Write(0), 12_001, "service", "n1 has failed each write since 0.000000");
        let delays = Delays {
            hop: Duration::ZERO,
            has_damage: false,
            awaits_snapshot: false,
            refused_snapshot_at: None,
        };
        check(Wait::Stage(&Stage::Session(0, 1), delays), 3_701, "resumption", "n2 does not");
        check(Wait::Stage(&Stage::Election, delays), 1_501, "resumption", "no leader is elected");
        let fetches = Delays { awaits_snapshot: true, ..delays };
        check(Wait::Stage(&Stage::Election, fetches), 16_501, "resumption", "no leader is elected");
        check(Wait::Stage(&Stage::Commit(None), delays), 1_001, "resumption", "the leader");
        let retried = Delays { refused_snapshot_at: Some(MONO_BEGIN), ..delays };
        check(Wait::Stage(&Stage::CatchUp(2, None, 0), retried), 11_001, "resumption", "n3 does");
        let election = Election { voters: 3, way: LOCAL_WAY, multiplier: 1 };
        check(Wait::Successor(election), 100, "failover", "no server leads 100ms after");
        let (step, backlog) = (Duration::from_secs(1), Duration::ZERO);
        let quorum = SlowQuorum { term: Some(1), step, backlog };
        check(Wait::Advance(&[0, 1], quorum), 18_001, "slow commits", "n1,n2 have a leader");
        check(Wait::Prompt(&|| "it starts".to_owned()), 187, "promptness", "it starts after 187ms");
    }
}
