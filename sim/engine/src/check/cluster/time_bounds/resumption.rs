//! The condition of the checker `resumption`: a quorum gets back to work as fast as its timeouts
//! and links allow.
//!
//! It needs no time of calm. Each [`Stage`] is timed from the moment in which the one before it is
//! reached, and begins anew with each fault and each broken session.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use cronclave_core::id::NodeId;
use cronclave_core::planted::stress::Stress;
use cronclave_core::time::Mono;

use super::table::{Delays, Pace, RESUMPTION, Stage, Wait};
use crate::check::cluster::sink::Sink;
use crate::check::cluster::stopwatches::Stopwatches;
use crate::check::cluster::view::{ConnId, LINKS_EVERY, View};
use crate::check::runs::duties::Duty;
use crate::check::setup::TICK;
use crate::words::host_name;

/// For this long, a slow link or disk may keep the timeouts of servers raised.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// The most sessions of two machines after a fault. A node can be refused, and start anew.
const SESSIONS_MAX: usize = 6;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Resumption {
    checked: Mono,
    /// The sessions among the machines in service at that time.
    sessions: Vec<ConnId>,
    stages: Stopwatches<Stage>,
    /// The pairs of a server and another node that have had a session, each with its address.
    /// The value is the `life` of both machines in their last session.
    acquainted: BTreeMap<[(NodeId, IpAddr); 2], [u64; 2]>,
    /// The sessions that each pair of machines has had since the last fault.
    used: BTreeMap<(usize, usize), BTreeSet<ConnId>>,
    /// The longest recent delays of links and disks, each with its time. Later ones are shorter.
    delays: VecDeque<(Mono, Duration)>,
}

impl Resumption {
    /// Checks the stages of this moment, unless it has just done so. Returns the nodes with which
    /// the leader has kept its session since the last check.
    pub(crate) fn check(&mut self, view: &View<'_>, sink: &mut Sink) -> Vec<NodeId> {
        if !view.is_watched || view.now < self.checked + LINKS_EVERY {
            return Vec::new();
        }
        self.note_delays(view);
        let hosts = Vec::from_iter(view.hosts().filter(|it| view.facts.health.serves(*it)));
        let servers =
            Vec::from_iter(hosts.iter().copied().filter(|it| view.options.is_server(*it)));
        let pairs = servers.iter().flat_map(|a| hosts.iter().map(move |b| (*a, *b)));
        let sessions = Vec::from_iter(pairs.filter_map(|(a, b)| self.session_between(view, a, b)));
        if view.facts.changed >= self.checked {
            self.stages.stop_all();
            self.used.clear();
        } else if sessions != self.sessions {
            self.stages.stop_if(|stage, _| !matches!(stage, Stage::Session(..)));
        }
        let reached = self.reached(view, &hosts);
        (self.checked, self.sessions) = (view.now, sessions);
        let mut stages = self.missing_sessions(view, sink, &hosts, &servers);
        stages.extend(self.stages_now(view, &hosts, &servers));
        let (hop, has_damage) = (self.hop(view), view.machines().any(|it| it.disk.was_damaged));
        for (stage, since) in self.stages.run_only(view.now, stages) {
            let mut delays =
                Delays { hop, has_damage, awaits_snapshot: false, refused_snapshot_at: None };
            if let Stage::CatchUp(host, ..) = stage {
                delays.refused_snapshot_at = view.machine(host).refused_snapshot_at;
            } else if stage == Stage::Election {
                delays.awaits_snapshot = awaits_snapshot(view, &servers);
            }
            Wait::Stage(&stage, delays).judge(Pace::of(view), sink, since);
        }
        reached
    }

    /// Returns the nodes on `hosts` that have the same session with the leader as last time.
    fn reached(&self, view: &View<'_>, hosts: &[usize]) -> Vec<NodeId> {
        let has_committed =
            |it: usize| view.status_of(it).is_some_and(|it| view.log.has_commit_in(it.term));
        let Some(leader) = view.leader().filter(|it| hosts.contains(it) && has_committed(*it))
        else {
            return Vec::new();
        };
        let is_kept = |host: &usize| {
            self.session_between(view, leader, *host).is_some_and(|it| self.sessions.contains(&it))
        };
        hosts
            .iter()
            .copied()
            .filter(is_kept)
            .filter_map(|it| Some(view.machine(it).node?.id))
            .collect()
    }

    /// Notes how slow the slowest link and disk are now.
    pub(crate) fn note_delays(&mut self, view: &View<'_>) {
        let servers = || view.hosts().filter(|it| view.options.is_server(*it));
        let pairs = servers().flat_map(|a| servers().map(move |b| (a, b)));
        let delay = pairs
            .map(|(a, b)| view.step_of(a, b) + view.backlog_of(a, b))
            .max()
            .unwrap_or_default();
        let (now, delays) = (view.now, &mut self.delays);
        delays.retain(|it| it.1 > delay && now < it.0 + REMEMBERED_FOR);
        delays.push_back((now, delay));
    }

    /// Returns a session in which both sides have got all that the other has sent a while ago.
    fn session_between(&self, view: &View<'_>, a: usize, b: usize) -> Option<ConnId> {
        // The hop is that of the servers. An agent may be further away.
        view.sound_session(a, b, view.now - self.hop(view).max(view.round_trip(a, b)))
    }

    /// Returns the sessions that are missing between machines in service which have had one before.
    /// To find a new node or a new address can take gossip longer, which `service` bounds.
    fn missing_sessions(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        hosts: &[usize],
        servers: &[usize],
    ) -> Vec<Stage> {
        let mut missing = Vec::new();
        for (a, b) in servers.iter().flat_map(|a| hosts.iter().map(move |b| (*a, *b))) {
            if (view.options.is_server(b) && b <= a) || view.options.dials_out(b) {
                continue;
            }
            let pair = [a, b].map(|it| (view.machine(it).config.id(), view.actual_ip(it)));
            if let Some(session) = self.session_between(view, a, b) {
                self.acquainted.insert(pair, [a, b].map(|it| view.machine(it).life));
                self.check_session_lasts(view, sink, (a, b), session);
            } else if let Some(lives) = self.acquainted.get(&pair)
                && view.loss() == 0
                && !has_forgotten(view, [a, b], *lives)
            {
                missing.push(Stage::Session(a, b));
            }
        }
        missing
    }

    /// Checks that two machines in service do not replace their session again and again.
    fn check_session_lasts(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        (a, b): (usize, usize),
        session: ConnId,
    ) {
        let options = view.options;
        // A packet that is lost or long overtaken ends its session.
        if (options.loss, options.tail, options.regions) != (0, 0, 1) || options.latency.to > 40_000
        {
            return;
        }
        let used = self.used.entry((a, b)).or_default();
        if used.insert(session) && used.len() > SESSIONS_MAX {
            let (a, b) = (host_name(a), host_name(b));
            sink.violated(RESUMPTION, &format!("{a} and {b} keep replacing their session"));
        }
    }

    /// Returns what the machines in service owe now.
    fn stages_now(&self, view: &View<'_>, hosts: &[usize], servers: &[usize]) -> Vec<Stage> {
        let reaches = |a: usize, b: usize| a == b || self.session_between(view, a, b).is_some();
        let Some((leader, status)) = view
            .leader()
            .filter(|it| hosts.contains(it))
            .and_then(|it| Some((it, view.status_of(it)?)))
        else {
            // A broken server that is heard can stay the leader for a while, or win the election.
            let is_silent = |it: usize| {
                !view.options.is_server(it)
                    || view.machine(it).node.is_none()
                    || servers.iter().all(|to| view.is_cut(it, *to))
            };
            let can_elect = view.has_quorum(servers)
                && view.log.committed().is_some()
                && servers.iter().all(|a| servers.iter().all(|b| reaches(*a, *b)))
                && view.hosts().all(|it| hosts.contains(&it) || is_silent(it));
            return Vec::from_iter(can_elect.then_some(Stage::Election));
        };
        let hosts = Vec::from_iter(hosts.iter().copied().filter(|it| reaches(leader, *it)));
        let options = view.options;
        // Small limits and provoked branches make a cluster wait for its timers on purpose.
        let is_plain = options.stress == Stress::default()
            && (options.stock, options.job_bytes, options.work, options.history_work)
                == (0, 0, 0, 0);
        if !is_plain || !view.has_quorum(&hosts) {
            return Vec::new();
        }
        let mut stages = Vec::from_iter(hosts.iter().filter_map(|host| {
            let node = view.machine(*host).node.filter(|it| status.members.contains_key(&it.id))?;
            let applied = node.status().applied;
            (applied < status.committed).then_some(Stage::CatchUp(*host, applied, node.received))
        }));
        stages.extend((status.last > status.committed).then_some(Stage::Commit(status.committed)));
        let duties =
            view.log.duties_of(&hosts, view.wall()).into_iter().filter(|duty| match duty {
                Duty::Claim(job, _) => job.as_str() == TICK && view.has_right_clocks(view.now),
                Duty::Start(_) => view.has_right_clocks(view.now),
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
    fn hop(&self, view: &View<'_>) -> Duration {
        let tail = view.options.latency.to * if view.options.tail > 0 { 20 } else { 0 };
        self.delays.front().map_or(Duration::ZERO, |it| it.1)
            + Duration::from_micros(view.options.turn.to + tail)
    }
}

/// Returns whether a server needs gossip to find another one again. The one with the lower id
/// connects. After a restart, it has only the addresses in its Raft configuration.
fn has_forgotten(view: &View<'_>, hosts: [usize; 2], lives: [u64; 2]) -> bool {
    let ids = hosts.map(|it| view.machine(it).config.id());
    let (from, to) = if ids[0] < ids[1] { (0, 1) } else { (1, 0) };
    hosts.iter().all(|it| view.options.is_server(*it))
        && view.machine(hosts[from]).life != lives[from]
        && view.status_of(hosts[from]).is_some_and(|it| !it.members.contains_key(&ids[to]))
}

/// Returns whether `servers` are a quorum only with one that has to fetch its snapshot first. Such
/// a server has no state, and cannot vote.
fn awaits_snapshot(view: &View<'_>, servers: &[usize]) -> bool {
    let has_state = |it: &usize| view.machine(*it).node.is_some_and(|it| it.state().is_some());
    !view.has_quorum(&Vec::from_iter(servers.iter().copied().filter(has_state)))
}
