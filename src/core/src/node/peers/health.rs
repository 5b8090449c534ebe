//! The one definition of a healthy node: [`Peers::ailment_of`].
//!
//! A voter counts for the failure tolerance only while it answers, can write all its files, has no
//! unrepaired damage, keeps up with the log,
//! and could elect a leader together with the other healthy voters. The status, the
//! metrics, readiness, changes of the voters, the choice of a new leader and the placement of runs
//! all ask here.
//!
//! Each node reports its own disk and its missing sessions in its [`Hello`](super::message::Hello).
//! The leader adds what only it can see, and sends all in its [`Watch`](super::message::Watch).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Peer, Peers};
use crate::consensus::Trust;
use crate::id::NodeId;
use crate::node::ailment::{Ailment, HEALTHY_WITHIN};
use crate::state::level::Level;
use crate::time::Mono;

/// A server that the leader has not heard for this long gets new time to open its sessions. Shorter
/// breaks must not count, or frequent ones would hide a session that never comes.
const AWAY_AFTER: Duration = Duration::from_secs(1);

/// The servers with which this node should have a session, and has none.
#[derive(Debug, Default)]
pub(super) struct MissingSessions(BTreeMap<NodeId, MissingSession>);

#[derive(Clone, Copy, Debug)]
struct MissingSession {
    since: Mono,
    /// Since when the server does not answer the leader either.
    silent_since: Option<Mono>,
    /// When the first and the last gossip of the server arrived since then.
    gossip: Option<(Mono, Mono)>,
}

impl Peers {
    /// Returns why a node, which may be this one, is not healthy even if it answers.
    pub(in crate::node) fn ailment_of(&self, id: NodeId) -> Option<Ailment> {
        let is_unheard =
            id == self.id() && self.unheard_since.is_some_and(|at| self.now >= at + HEALTHY_WITHIN);
        self.reported_ailment(id)
            .or_else(|| self.leadership.watched()?.ailments.get(&id).copied())
            .or(is_unheard.then_some(Ailment::CutOff))
    }

    /// Returns the ailment that a node has found in itself. Without a session that is unknown.
    pub(in crate::node) fn reported_ailment(&self, id: NodeId) -> Option<Ailment> {
        let hello = self.hello_of(id).filter(|it| it.id == self.id() || self.is_linked(it.id))?;
        let is_in_doubt = match id == self.id() {
            true => self.raft.doubt.is_some(),
            false => hello.standing.trust == Trust::InDoubt,
        };
        let storage = hello.storage.unwrap_or_default();
        if hello.disk_full {
            Some(Ailment::DiskFull)
        } else if hello.disk_stalled {
            Some(Ailment::DiskStalled)
        } else if is_in_doubt {
            Some(Ailment::InDoubt)
        } else if hello.short_of_room {
            Some(Ailment::NoRoom)
        } else if storage.is_damaged {
            Some(Ailment::Damaged)
        } else {
            storage.is_stalled.then_some(Ailment::StorageStalled)
        }
    }

    /// Updates the missing sessions, after a change of the sessions or of the servers.
    pub(super) fn find_missing_sessions(&mut self) {
        let gossiping = self.roster.members().filter(|it| it.server).map(|it| it.id);
        let servers = gossiping.chain(self.raft.voters.iter().copied());
        let missing = servers.filter(|id| *id != self.id() && !self.is_linked(*id)).map(|id| {
            let known = self.missing_sessions.0.get(&id);
            // A session that hung before it ended has been missing for long enough.
            let hung_for =
                if self.me().unreached.contains(&id) { HEALTHY_WITHIN } else { Duration::ZERO };
            let since = known.map_or(self.now - hung_for, |it| it.since);
            let gossip =
                if self.roster.is_alive(id) { known.and_then(|it| it.gossip) } else { None };
            let silent_since = known.and_then(|it| it.silent_since);
            (id, MissingSession { since, silent_since, gossip })
        });
        self.missing_sessions = MissingSessions(missing.collect());
    }

    /// Records that a datagram has arrived, which shows that its sender runs.
    pub(super) fn note_gossip(&mut self, now: Mono, from: SocketAddr) {
        for (id, missing) in &mut self.missing_sessions.0 {
            if self.roster.member(*id).is_some_and(|it| it.gossip == from) {
                missing.gossip.get_or_insert((now, now)).1 = now;
            }
        }
    }

    /// Reports the voters that answer the leader, but from which this server hears nothing.
    pub(super) fn report_missing_sessions(&mut self) {
        let watch = self.leadership.watched();
        let is_unheard = watch.is_some_and(|watch| watch.silent.contains(&self.id()));
        self.unheard_since = is_unheard.then(|| self.unheard_since.unwrap_or(self.now));
        let Some(watch) = watch else { return };
        let mut unreached = Vec::new();
        for (id, missing) in &mut self.missing_sessions.0 {
            let silent_since = missing.silent_since.take().unwrap_or(self.now);
            if self.now >= silent_since + AWAY_AFTER {
                missing.since = self.now;
            }
            if watch.silent.contains(id) {
                missing.silent_since = Some(silent_since);
            } else if self.raft.voters.contains(id) && self.now >= missing.since + HEALTHY_WITHIN {
                unreached.push(*id);
            }
        }
        let hangs = |peer: &Peer| {
            peer.session.is_some()
                && peer.hello.level >= Level::LIVE_SESSIONS
                && self.now >= peer.heard + HEALTHY_WITHIN
        };
        let answering = self.raft.voters.iter().filter(|id| !watch.silent.contains(id));
        unreached.extend(answering.filter(|id| self.get(**id).is_some_and(hangs)));
        if self.me().unreached != unreached {
            self.update_me(|me| me.unreached = unreached);
        }
    }

    /// Returns the peer addresses of servers whose gossip keeps arriving without a session.
    pub(super) fn blocked_servers(&self) -> Vec<SocketAddr> {
        let lasts = |(first, last): (Mono, Mono)| last >= first + HEALTHY_WITHIN;
        let blocked = self.missing_sessions.0.iter().filter(|(_, it)| it.gossip.is_some_and(lasts));
        blocked.filter_map(|(id, _)| Some(self.roster.member(*id)?.peer_addr())).collect()
    }
}

/// Describes servers that can be reached only by gossip.
pub(super) fn describe_blocked(addrs: &[SocketAddr]) -> String {
    let addrs: Vec<String> = addrs.iter().map(SocketAddr::to_string).collect();
    format!("gossip (UDP) arrives, but there is no connection (TCP) with {}", addrs.join(", "))
}
