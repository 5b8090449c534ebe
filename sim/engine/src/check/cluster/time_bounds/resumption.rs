//! The checker `resumption`: a quorum gets back to work as fast as its timeouts and links allow.
//!
//! It needs no time of calm. Each [`Stage`] is timed from the moment in which the one before it is
//! reached, and begins anew with each fault and each broken session.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use cronclave_core::id::{LogIndex, NodeId};
use cronclave_core::planted::stress::Stress;
use cronclave_core::time::Mono;

use super::Sim;
use super::clients::TICK;
use super::machine::{Machine, host_name};
use super::running_node::LINKS_EVERY;
use super::sessions::ConnId;
use crate::check::exemptions::Exemption;
use crate::check::runs::duties::Duty;

const CHECKER: &str = "resumption";

/// For this long, a slow link or disk may keep the timeouts of servers raised.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// A leader replaces a damaged snapshot after ten seconds, at its next attempt to send it.
const REPAIR: Duration = Duration::from_secs(15);

/// A leader sends a snapshot again when its receiver has not answered for this long.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(10);

/// The timeout of an attempt to connect, and the longest pause after it.
const RECONNECT: Duration = Duration::from_millis(2_000 + 1_200);

/// The most sessions of two machines after a fault. A node can be refused, and start anew.
const SESSIONS_MAX: usize = 6;

/// Something that a cluster without a fault is about to do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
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

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Resumption {
    checked: Mono,
    /// The sessions among the machines in service at that time.
    sessions: Vec<ConnId>,
    since: BTreeMap<Stage, Mono>,
    /// The pairs of a server and another node that have had a session, each with its address.
    acquainted: BTreeSet<[(NodeId, IpAddr); 2]>,
    /// The sessions that each pair of machines has had since the last fault.
    used: BTreeMap<(usize, usize), BTreeSet<ConnId>>,
    /// The longest recent delays of links and disks, each with its time. Later ones are shorter.
    delays: VecDeque<(Mono, Duration)>,
}

impl Sim {
    /// Notes how slow the slowest link and disk are now.
    pub(super) fn note_delays(&mut self) {
        let servers = || (0..self.machines.len()).filter(|it| self.options.is_server(*it));
        let pairs = servers().flat_map(|a| servers().map(move |b| (a, b)));
        let delay = pairs
            .map(|(a, b)| self.step_of(a, b) + self.backlog_of(a, b))
            .max()
            .unwrap_or_default();
        let (now, delays) = (self.now, &mut self.resumption.delays);
        delays.retain(|it| it.1 > delay && now < it.0 + REMEMBERED_FOR);
        delays.push_back((now, delay));
    }

    pub(super) fn check_resumption(&mut self) {
        let now = self.now;
        if !self.is_watched || now < self.resumption.checked + LINKS_EVERY {
            return;
        }
        self.note_delays();
        let hosts = Vec::from_iter((0..self.machines.len()).filter(|it| self.health.serves(*it)));
        let servers =
            Vec::from_iter(hosts.iter().copied().filter(|it| self.options.is_server(*it)));
        let pairs = servers.iter().flat_map(|a| hosts.iter().map(move |b| (*a, *b)));
        let sessions = Vec::from_iter(pairs.filter_map(|(a, b)| self.session_between(a, b)));
        let mut before = std::mem::take(&mut self.resumption.since);
        if self.failover.changed >= self.resumption.checked {
            before.clear();
            self.resumption.used.clear();
        } else if sessions != self.resumption.sessions {
            before.retain(|stage, _| matches!(stage, Stage::Session(..)));
        }
        self.note_reached(&hosts);
        (self.resumption.checked, self.resumption.sessions) = (now, sessions);
        for stage in
            [self.missing_sessions(&hosts, &servers), self.stages(&hosts, &servers)].concat()
        {
            let (since, bound) =
                (before.get(&stage).copied().unwrap_or(now), self.bound_of(&stage));
            self.own_checks.compared(CHECKER, 1);
            if since + bound < now && !self.awaits_snapshot(&stage, bound) {
                self.violated(
                    CHECKER,
                    &format!("{stage} for {bound:.2?}, though a quorum is well and its links work"),
                );
            }
            self.resumption.since.insert(stage, since);
        }
    }

    /// Returns whether a stage waits for a snapshot that a server could not write.
    fn awaits_snapshot(&self, stage: &Stage, bound: Duration) -> bool {
        let waits = |machine: &Machine| {
            machine.refused_snapshot_at.is_some_and(|at| self.now <= at + SNAPSHOT_RETRY + bound)
        };
        matches!(stage, Stage::CatchUp(host, ..)
            if Exemption::SnapshotRetried.allows(waits(&self.machines[*host])))
    }

    /// Notes with which of `hosts` the leader has kept its session since the last check.
    fn note_reached(&mut self, hosts: &[usize]) {
        let has_committed =
            |it: usize| self.status_of(it).is_some_and(|it| self.checkers.has_commit_in(it.term));
        let Some(leader) = self.leader().filter(|it| hosts.contains(it) && has_committed(*it))
        else {
            return;
        };
        // The leader's clock may run fast.
        let patience = Duration::from_secs(self.options.lost_after.into()) * 2 / 3;
        for host in hosts {
            let session = self.session_between(leader, *host);
            if session.is_some_and(|it| self.resumption.sessions.contains(&it))
                && let Some(node) = &self.machines[*host].host
            {
                self.checkers.on_reached(self.since_begin(), node.id, patience);
            }
        }
    }

    /// Returns a session in which both sides have got all that the other has sent a while ago.
    fn session_between(&self, a: usize, b: usize) -> Option<ConnId> {
        let (one, other) = self.machines[a].host.as_ref().zip(self.machines[b].host.as_ref())?;
        one.links.sound_session(b, &other.links, self.now - self.hop())
    }

    /// Returns the sessions that are missing between machines in service which have had one before.
    /// To find a new node or a new address can take gossip longer, which `service` bounds.
    fn missing_sessions(&mut self, hosts: &[usize], servers: &[usize]) -> Vec<Stage> {
        let mut missing = Vec::new();
        for (a, b) in servers.iter().flat_map(|a| hosts.iter().map(move |b| (*a, *b))) {
            if (self.options.is_server(b) && b <= a) || self.options.dials_out(b) {
                continue;
            }
            let pair = [a, b].map(|it| (self.machines[it].config.id(), self.actual_ip(it)));
            if let Some(session) = self.session_between(a, b) {
                self.resumption.acquainted.insert(pair);
                self.check_session_lasts((a, b), session);
            } else if self.resumption.acquainted.contains(&pair) && self.net.loss() == 0 {
                missing.push(Stage::Session(a, b));
            }
        }
        missing
    }

    /// Checks that two machines in service do not replace their session again and again.
    fn check_session_lasts(&mut self, (a, b): (usize, usize), session: ConnId) {
        let options = &self.options;
        // A packet that is lost or long overtaken ends its session.
        if (options.loss, options.tail, options.regions) != (0, 0, 1) || options.latency.to > 40_000
        {
            return;
        }
        let used = self.resumption.used.entry((a, b)).or_default();
        if used.insert(session) && used.len() > SESSIONS_MAX {
            let (a, b) = (host_name(a), host_name(b));
            self.violated(CHECKER, &format!("{a} and {b} keep replacing their session"));
        }
    }

    /// Returns what the machines in service owe now.
    fn stages(&self, hosts: &[usize], servers: &[usize]) -> Vec<Stage> {
        let reaches = |a: usize, b: usize| a == b || self.session_between(a, b).is_some();
        let Some((leader, status)) = self
            .leader()
            .filter(|it| hosts.contains(it))
            .and_then(|it| Some((it, self.status_of(it)?)))
        else {
            // A broken server that is heard can stay the leader for a while, or win the election.
            let is_silent = |it: usize| {
                !self.options.is_server(it)
                    || self.machines[it].host.is_none()
                    || servers.iter().all(|to| self.net.is_cut(it, *to))
            };
            let can_elect = self.has_quorum(servers)
                && self.checkers.committed().is_some()
                && servers.iter().all(|a| servers.iter().all(|b| reaches(*a, *b)))
                && (0..self.machines.len()).all(|it| hosts.contains(&it) || is_silent(it));
            return Vec::from_iter(can_elect.then_some(Stage::Election));
        };
        let hosts = Vec::from_iter(hosts.iter().copied().filter(|it| reaches(leader, *it)));
        let options = &self.options;
        // Small limits and provoked branches make a cluster wait for its timers on purpose.
        let is_plain = options.stress == Stress::default()
            && (options.stock, options.job_bytes, options.work, options.history_work)
                == (0, 0, 0, 0);
        if !is_plain || !self.has_quorum(&hosts) {
            return Vec::new();
        }
        let mut stages = Vec::from_iter(hosts.iter().filter_map(|host| {
            let node = self.machines[*host]
                .host
                .as_ref()
                .filter(|it| status.members.contains_key(&it.id))?;
            let applied = node.status().applied;
            (applied < status.committed).then_some(Stage::CatchUp(*host, applied, node.received))
        }));
        stages.extend((status.last > status.committed).then_some(Stage::Commit(status.committed)));
        let duties =
            self.checkers.duties_of(&hosts, self.wall()).into_iter().filter(|duty| match duty {
                Duty::Claim(job, _) => job.as_str() == TICK && self.has_right_clocks(self.now),
                Duty::Start(_) => self.has_right_clocks(self.now),
                Duty::Record(_) => true,
                Duty::Place(_)
                | Duty::Recover(_)
                | Duty::GiveUp(_)
                | Duty::List(_)
                | Duty::Settle(_) => false,
            });
        stages.extend(duties.map(Stage::Run));
        stages
    }

    /// Returns the longest recent time for a round trip, a sync and a turn.
    fn hop(&self) -> Duration {
        let tail = self.options.latency.to * if self.options.tail > 0 { 20 } else { 0 };
        self.resumption.delays.front().map_or(Duration::ZERO, |it| it.1)
            + Duration::from_micros(self.options.turn.to + tail)
    }

    fn bound_of(&self, stage: &Stage) -> Duration {
        let (timeout, hop) = (Duration::from_millis(250) * self.slowness(), self.hop());
        let repair = REPAIR * u32::from(self.machines.iter().any(|it| it.harm.was_any));
        match stage {
            // An attempt that a fault has lost times out, and the next one follows after a pause.
            Stage::Session(..) => RECONNECT + LINKS_EVERY * 2 + hop * 4,
            // The lease of the last leader runs out, and votes can be split several times.
            Stage::Election => timeout * 6 + hop * 24,
            // A leader pauses before it tries a follower again.
            Stage::Commit(_) | Stage::CatchUp(..) => timeout * 4 + hop * 12 + repair,
            // A new leader gives nodes a second to report.
            Stage::Run(_) => {
                Duration::from_millis(1_000 + 2 * u64::from(self.options.skew))
                    + timeout * 2
                    + hop * 12
            }
        }
    }
}
