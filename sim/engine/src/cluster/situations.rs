//! Detects situations that only the simulated cluster can see, because they involve machines, links
//! and clocks: [`Situations`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cronclave_core::consensus::{self, Ballot};
use cronclave_core::decoding::decode_envelope;
use cronclave_core::id::JobName;
use cronclave_core::node::message::Message;
use cronclave_core::node::request::{Request, Write};
use cronclave_core::time::Mono;

use super::Sim;
use super::clients::PATIENCE;
use super::machine::Machine;
use crate::check::coverage::Situation;

/// A node that went down no longer ago than this may still count as alive.
const FRESH: Duration = Duration::from_secs(1);

/// A clock that is further off than this is wrong by about an hour.
const OFF_BY_AN_HOUR: Duration = Duration::from_secs(30 * 60);

/// A clock of an agent that is further off than this is wrong by minutes.
const OFF_BY_MINUTES: Duration = Duration::from_secs(60);

/// Number of samples, one a second, for which an agent's clock has to be wrong.
const OFF_FOR: u32 = 60;

/// The least error of a clock whose correction counts.
const OFF: Duration = Duration::from_secs(2);

/// Shortest time without a leader that is counted.
const LEADERLESS: Duration = Duration::from_secs(600);

/// Shortest suspension of a machine that is counted.
const SUSPENDED: Duration = Duration::from_secs(3_600);

/// A server that waits for the leader's silence to last asks for pre-votes later than this after
/// the end of the session.
const EARLY: Duration = Duration::from_millis(200);

/// Number of writes of one job that counts as many.
const SAME_JOB: usize = 5;

/// Two leaders that die within this time are lost at once.
const AT_ONCE: Duration = Duration::from_millis(100);

/// Number of samples for which faults have to last to count as held.
const HELD: u32 = 10;

/// What has to be remembered to detect these situations.
#[derive(Debug, Default)]
pub(super) struct Situations {
    /// When each machine's node went down, for machines without a node.
    fell: BTreeMap<usize, Mono>,
    /// Time of the last start of each machine's node.
    booted: BTreeMap<usize, Mono>,
    /// Time at which a leader last went down.
    leader_fell: Option<Mono>,
    /// When a second leader went down right after the first, if there has been none since.
    second_fell: Option<Mono>,
    /// Number of samples in which the tolerated number of servers was lost, and one more.
    held: [u32; 2],
    /// The leader at the last check.
    leader: Option<usize>,
    /// Since when there is no leader.
    leaderless: Option<Mono>,
    /// When a leader was first seen after a time without one.
    elected: Option<Mono>,
    /// Number of samples in which the clock of each agent was wrong.
    off: BTreeMap<usize, u32>,
    /// The clocks that were corrected at this moment.
    righted: (Mono, BTreeSet<usize>),
    /// The progress of each server that missed a change of the voters.
    behind: BTreeMap<usize, Behind>,
    /// A leader that can send but not receive, and the number of writes of each job since then.
    deaf: Option<(usize, BTreeMap<JobName, usize>)>,
    /// Servers whose sessions with a leader ended, with that leader and the time.
    parted: BTreeMap<usize, (usize, Mono)>,
}

/// What a server has done since it missed a change of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behind {
    CutOff,
    Installed,
    Built,
}

/// Origin of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The server has built it.
    Built,
    /// Another server has sent it.
    Installed,
}

impl Sim {
    /// A node goes down.
    pub(super) fn see_fall(&mut self, host: usize, was_leader: bool) {
        if was_leader
            && let Some(first) = self.situations.leader_fell.replace(self.now)
            && self.now <= first + AT_ONCE
            && self.clients.is_writing()
        {
            self.situations.second_fell = Some(self.now);
        }
        self.situations.fell.insert(host, self.now);
    }

    /// A node starts.
    pub(super) fn see_boot(&mut self, host: usize) {
        let fell = self.situations.fell.remove(&host);
        self.situations.booted.insert(host, self.now);
        let is_upgraded = |other: &usize| {
            self.machines[*other].level > self.machines[host].level
                && self.situations.booted.get(other).copied() > fell
        };
        let servers = self.options.servers;
        if host < servers && servers > 1 && (0..servers).filter(is_upgraded).count() == servers - 1
        {
            self.checkers.note(Situation::OldServerBack);
        }
        let was_away = fell.is_some_and(|fell| Some(fell) < self.situations.elected);
        if was_away && !self.options.is_server(host) && self.situations.leaderless.is_none() {
            self.checkers.note(Situation::AgentsAfterLeader);
        }
        if self.situations.behind.get(&host) == Some(&Behind::Built) {
            self.situations.behind.remove(&host);
            self.checkers.note(Situation::RestartedOnOwnSnapshot);
        }
    }

    /// A server is asked to leave.
    pub(super) fn see_leave(&mut self, host: usize) {
        let others = self.situations.fell.iter().filter(|(other, _)| **other != host);
        let dead = others.filter(|(other, _)| !self.machines[**other].has_left);
        let dead = dead.filter(|(other, _)| self.options.is_server(**other));
        if let Some(fell) = dead.map(|(_, fell)| *fell).max() {
            self.checkers.note(match self.now.saturating_since(fell) <= FRESH {
                true => Situation::LeaveBesideFresh,
                false => Situation::LeaveBesideDead,
            });
        }
    }

    /// A suspended machine resumes.
    pub(super) fn see_wake(&mut self, since: Mono) {
        if self.now.saturating_since(since) >= SUSPENDED {
            self.checkers.note(Situation::Suspended);
        }
    }

    /// A clock is corrected.
    pub(super) fn see_clock_set_right(&mut self, host: usize) {
        if self.situations.righted.0 != self.now {
            self.situations.righted = (self.now, BTreeSet::new());
        }
        let is_off = self.machines[host].clock.off(self.now) > OFF;
        let servers = 0..self.options.servers;
        if is_off && servers.contains(&host) && self.situations.righted.1.insert(host) {
            let is_all = self.situations.righted.1.len() == servers.len();
            if is_all && servers.len() > 1 {
                self.checkers.note(Situation::ClocksPutRight);
            }
        }
    }

    /// A server has a new snapshot.
    pub(super) fn see_snapshot(&mut self, host: usize, origin: Origin) {
        if let Some(behind) = self.situations.behind.get_mut(&host) {
            *behind = match (*behind, origin) {
                (Behind::CutOff, Origin::Built) => Behind::CutOff,
                (_, Origin::Installed) => Behind::Installed,
                (Behind::Installed | Behind::Built, Origin::Built) => Behind::Built,
            };
        }
    }

    /// From now on the leader can send but not receive.
    pub(super) fn see_deaf(&mut self, leader: Option<usize>) {
        self.situations.deaf = leader.map(|leader| (leader, BTreeMap::new()));
    }

    /// The sessions between two machines end.
    pub(super) fn see_break(&mut self, one: usize, other: usize) {
        let Some(leader) = self.leader() else { return };
        let host = if leader == one { other } else { one };
        if (leader == one || leader == other) && self.options.is_server(host) {
            self.situations.parted.insert(host, (leader, self.now));
        }
    }

    /// A node sends a frame.
    pub(super) fn see_frame(&mut self, host: usize, payload: &Bytes) {
        let Some(&(leader, since)) = self.situations.parted.get(&host) else { return };
        if self.now.saturating_since(since) > EARLY {
            self.situations.parted.remove(&host);
            return;
        }
        let asks = |message: &Message| {
            let Message::Raft(consensus::Message::Vote { ballot, .. }) = message else {
                return false;
            };
            *ballot == Ballot::Pre
        };
        let said = decode_envelope(payload);
        if said.is_ok_and(|said| said.messages.iter().any(asks)) {
            self.situations.parted.remove(&host);
            if self.leader() == Some(leader) {
                self.checkers.note(Situation::EarlyPreVote);
            }
        }
    }

    /// A client sends a request.
    pub(super) fn see_write(&mut self, request: &Request) {
        let Some((leader, mut jobs)) = self.situations.deaf.take() else { return };
        let mut others = (0..self.options.servers).filter(|&other| other != leader);
        let is_deaf = others.all(|other| self.net.is_cut(other, leader));
        if !is_deaf || self.leader() != Some(leader) {
            return;
        }
        if let Request::Write(Write::PutJob(spec)) = request {
            let written = jobs.entry(spec.name.clone()).or_default();
            *written += 1;
            if *written == SAME_JOB {
                return self.checkers.note(Situation::DeafLeaderWritten);
            }
        }
        self.situations.deaf = Some((leader, jobs));
    }

    /// Checks who leads, which clocks are wrong, and which servers are cut off.
    pub(super) fn look_around(&mut self) {
        self.note_lost();
        self.look_at_clocks();
        let (now, leader) = (self.now, self.leader());
        let Some(leader) = leader else {
            self.situations.leaderless.get_or_insert(now);
            if self.situations.second_fell.take_if(|fell| *fell + PATIENCE <= now).is_some() {
                self.checkers.note(Situation::TwoLeadersLost);
            }
            return;
        };
        self.situations.second_fell = None;
        if let Some(since) = self.situations.leaderless.take() {
            if now.saturating_since(since) >= LEADERLESS {
                self.checkers.note(Situation::LeaderlessLong);
            }
            self.situations.elected = Some(now);
        }
        if self.situations.leader.is_none() && self.is_founded_by_a_part() {
            self.checkers.note(Situation::FoundedByPart);
        }
        if self.situations.leader.replace(leader).is_some_and(|before| before != leader) {
            self.on_other_leader();
        }
        self.look_for_cut_off(leader);
    }

    /// Counts for how long how many servers are lost.
    fn note_lost(&mut self) {
        let servers = self.options.servers;
        let is_lost = |machine: &Machine| machine.host.is_none() || machine.is_paused;
        let lost = self.machines[..servers].iter().filter(|machine| is_lost(machine)).count();
        let tolerated = servers - (servers / 2 + 1);
        for (at_least, place) in [(tolerated.max(1), 0), (tolerated + 1, 1)] {
            self.situations.held[place] =
                if lost >= at_least { self.situations.held[place] + 1 } else { 0 };
        }
        if self.situations.held[0] == HELD && tolerated > 0 {
            self.checkers.note(Situation::ToleratedHeld);
        }
        if self.situations.held[1] == HELD {
            self.checkers.note(Situation::BeyondToleratedHeld);
        }
    }

    fn look_at_clocks(&mut self) {
        for host in self.options.servers..self.options.servers + self.options.agents {
            let is_off = self.machines[host].clock.off(self.now) > OFF_BY_MINUTES;
            let samples = self.situations.off.entry(host).or_default();
            *samples = if is_off { *samples + 1 } else { 0 };
            if *samples == OFF_FOR {
                self.checkers.note(Situation::AgentClockOff);
            }
        }
    }

    /// Returns whether more servers run than are needed to found the cluster, and not all of them
    /// can reach each other.
    fn is_founded_by_a_part(&self) -> bool {
        let servers = || 0..self.options.servers;
        let is_apart = |one: usize| servers().any(|other| self.net.is_cut(one, other));
        self.options.bootstrap_expect > 0
            && self.options.bootstrap_expect < self.options.servers
            && servers().any(is_apart)
    }

    /// There is a new leader.
    fn on_other_leader(&mut self) {
        if self.situations.off.values().filter(|samples| **samples > 0).count()
            > self.options.servers
        {
            self.checkers.note(Situation::AgentClocksOutnumber);
        }
        let servers = || (0..self.options.servers).map(|host| &self.machines[host]);
        let is_lost = servers().any(|machine| machine.host.is_none() && !machine.has_left);
        let is_off = servers()
            .any(|machine| machine.host.is_some() && machine.clock.off(self.now) > OFF_BY_AN_HOUR);
        if is_lost && is_off {
            self.checkers.note(Situation::LeaderChangedWithClockOff);
        }
    }

    /// Finds servers that do not know the present voters because they are cut off.
    fn look_for_cut_off(&mut self, leader: usize) {
        let status = |host: usize| {
            let host = self.machines[host].host.as_deref().filter(|host| host.is_at_rest())?;
            Some(host.status())
        };
        let Some(voters) = status(leader).map(|status| &status.voters) else { return };
        let is_behind = |host: &usize| {
            let is_cut = self.net.is_cut(leader, *host) && self.net.is_cut(*host, leader);
            let misses = |known: &BTreeSet<_>| !known.is_empty() && known != &**voters;
            is_cut && status(*host).is_some_and(|status| misses(&status.voters))
        };
        let behind: Vec<usize> = (0..self.options.servers).filter(is_behind).collect();
        for host in behind {
            self.situations.behind.insert(host, Behind::CutOff);
        }
    }
}
