//! The continuous search for other nodes.
//!
//! Each round resolves every `retry-join` name again, and sends a gossip announcement to each
//! address that does not belong to a live member. Rounds are one second apart while this node is
//! alone. Once it is not, the interval grows up to `retry-interval`. The search never stops, so
//! that two halves of a cluster find each other again, and a server that has moved is found.
//!
//! All names may be those of servers that are gone for good. So a node that knew servers and has
//! lost them all also sends announcements to their last known addresses.

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::time::Mono;

/// Time between rounds while no other live node is known.
const QUICK: Duration = Duration::from_secs(1);

/// Longest time between rounds while all known servers are lost.
const LOST: Duration = Duration::from_secs(5);

/// Maximum number of servers that are remembered: more than a cluster has, former ones included.
const SERVERS_MAX: usize = 16;

/// Nodes of other clusters may answer an announcement only once in this time.
const SILENCE_MIN: Duration = Duration::from_secs(60);

/// Maximum number of addresses of one name that are used. The others are ignored.
const ADDRS_PER_NAME_MAX: usize = 64;

/// A `retry-join` name and the result of its search.
#[derive(Clone, Debug)]
struct Target {
    join: String,
    found: Found,
    /// Those of its addresses that have sent a datagram.
    heard: BTreeSet<SocketAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Found {
    NotYet,
    Failed(String),
    Addrs(Vec<SocketAddr>),
}

#[derive(Clone, Debug)]
pub(super) struct Joins {
    me: SocketAddr,
    targets: Vec<Target>,
    /// Last known addresses of servers, the most recent one last.
    servers: VecDeque<SocketAddr>,
    retry_interval: Duration,
    /// The last interval without jitter.
    interval: Duration,
    next_round: Option<Mono>,
}

impl Joins {
    pub(super) fn new(
        me: SocketAddr,
        joins: Vec<String>,
        retry_interval: Duration,
        now: Mono,
    ) -> Self {
        let mut seen = BTreeSet::new();
        let targets: Vec<Target> = joins
            .into_iter()
            .filter(|join| seen.insert(join.clone()))
            .map(|join| Target { join, found: Found::NotYet, heard: BTreeSet::from([me]) })
            .collect();
        let next_round = (!targets.is_empty()).then_some(now);
        Self {
            me,
            targets,
            servers: VecDeque::new(),
            retry_interval: retry_interval.max(QUICK),
            interval: QUICK,
            next_round,
        }
    }

    /// Returns the last known addresses of servers, the most recent one last.
    pub(super) fn servers(&self) -> impl Iterator<Item = SocketAddr> {
        self.servers.iter().copied()
    }

    /// Remembers `addr` as the address of a server. The oldest one is forgotten if there are too
    /// many.
    pub(super) fn on_server(&mut self, addr: SocketAddr, now: Mono) {
        if addr == self.me {
            return;
        }
        self.servers.retain(|known| *known != addr);
        self.servers.push_back(addr);
        if self.servers.len() > SERVERS_MAX {
            self.servers.pop_front();
        }
        self.next_round.get_or_insert(now + QUICK);
    }

    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.next_round
    }

    /// Returns the names to resolve and the addresses for announcements, if a round is due.
    pub(super) fn on_timeout(
        &mut self,
        now: Mono,
        live: &BTreeSet<SocketAddr>,
        rng: &mut StdRng,
    ) -> (Vec<String>, Vec<SocketAddr>) {
        if self.next_round.is_none_or(|at| at > now) {
            return (Vec::new(), Vec::new());
        }
        let settled = self.targets.iter().all(|target| target.is_answered(live));
        let is_lost = self.is_lost(live);
        self.interval = if live.is_empty() {
            QUICK
        } else if is_lost {
            (self.interval * 2).min(LOST)
        } else if settled {
            self.retry_interval
        } else {
            (self.interval * 2).min(self.retry_interval)
        };
        self.next_round = Some(now + jitter(self.interval, rng));
        let names = self.targets.iter().map(|target| target.join.clone()).collect();
        (names, if is_lost { self.servers().collect() } else { Vec::new() })
    }

    /// Returns whether servers were known and none of them is alive.
    fn is_lost(&self, live: &BTreeSet<SocketAddr>) -> bool {
        !self.servers.is_empty() && !self.servers.iter().any(|addr| live.contains(addr))
    }

    /// Stores the result of resolving a name. Returns the addresses, or the error if it is a new
    /// one.
    pub(super) fn on_resolved(
        &mut self,
        join: &str,
        result: Result<Vec<SocketAddr>, String>,
    ) -> Result<Vec<SocketAddr>, Option<String>> {
        let Some(target) = self.targets.iter_mut().find(|target| target.join == join) else {
            return Err(None);
        };
        let result = result.and_then(|addrs| match addrs.is_empty() {
            true => Err("no addresses".to_owned()),
            false => Ok(addrs),
        });
        match result {
            Ok(mut addrs) => {
                addrs.truncate(ADDRS_PER_NAME_MAX);
                target.heard.retain(|addr| *addr == self.me || addrs.contains(addr));
                target.found = Found::Addrs(addrs.clone());
                addrs.retain(|addr| *addr != self.me);
                Ok(addrs)
            }
            Err(reason) => {
                let found = Found::Failed(reason.clone());
                let news = target.found != found;
                target.found = found;
                Err(news.then_some(reason))
            }
        }
    }

    /// Records that a datagram came from `from`.
    pub(super) fn on_heard(&mut self, from: SocketAddr) {
        for target in &mut self.targets {
            if target.addrs().contains(&from) {
                target.heard.insert(from);
            }
        }
    }

    /// Records that the server at `gone` is dead. It may have moved, so the next round begins soon.
    pub(super) fn on_server_down(&mut self, gone: SocketAddr, now: Mono, rng: &mut StdRng) {
        for target in self.targets.iter_mut().filter(|_| gone != self.me) {
            target.heard.remove(&gone);
        }
        self.hurry(now, rng);
    }

    /// Records the new address of this node. Another node may have its old one.
    pub(super) fn readdress(&mut self, me: SocketAddr, now: Mono, rng: &mut StdRng) {
        let old = std::mem::replace(&mut self.me, me);
        for target in &mut self.targets {
            target.heard.remove(&old);
            target.heard.insert(me);
        }
        self.hurry(now, rng);
    }

    /// Starts again with short intervals.
    pub(super) fn hurry(&mut self, now: Mono, rng: &mut StdRng) {
        let soon = now + jitter(QUICK, rng);
        self.interval = QUICK;
        self.next_round = self.next_round.map(|at| at.min(soon));
    }

    /// Returns whether one of the names resolves to `addr`.
    pub(super) fn seeks(&self, addr: SocketAddr) -> bool {
        self.targets.iter().any(|target| target.addrs().contains(&addr))
    }

    pub(super) fn seeks_only_itself(&self) -> bool {
        self.targets.iter().all(|it| {
            !matches!(it.found, Found::Failed(_)) && it.addrs().iter().all(|it| *it == self.me)
        })
    }

    /// Returns the time without an announcement after which another node is taken to have stopped
    /// its search for this one. Several rounds fit into it.
    pub(super) fn silence_max(&self) -> Duration {
        self.retry_interval.max(SILENCE_MIN).saturating_mul(3)
    }

    /// Returns a description of each name that has not answered, for people.
    pub(super) fn unanswered(&self, live: &BTreeSet<SocketAddr>) -> Vec<String> {
        let silent = self.targets.iter().filter(|target| !target.is_answered(live));
        let mut texts: Vec<String> = silent.map(|target| target.describe(live)).collect();
        if self.is_lost(live) {
            let of_names: Vec<&SocketAddr> = self.targets.iter().flat_map(Target::addrs).collect();
            let others = self.servers.iter().filter(|addr| !of_names.contains(addr));
            let others: Vec<String> = others.map(SocketAddr::to_string).collect();
            if !others.is_empty() {
                texts.push(format!("no answer from other known servers: {}", others.join(", ")));
            }
        }
        texts
    }
}

impl Target {
    fn addrs(&self) -> &[SocketAddr] {
        match &self.found {
            Found::NotYet | Found::Failed(_) => &[],
            Found::Addrs(addrs) => addrs,
        }
    }

    fn silent<'a>(
        &'a self,
        live: &'a BTreeSet<SocketAddr>,
    ) -> impl Iterator<Item = &'a SocketAddr> {
        let is_silent = |addr: &&SocketAddr| !live.contains(addr) && !self.heard.contains(addr);
        self.addrs().iter().filter(is_silent)
    }

    fn is_answered(&self, live: &BTreeSet<SocketAddr>) -> bool {
        !self.addrs().is_empty() && self.silent(live).next().is_none()
    }

    fn describe(&self, live: &BTreeSet<SocketAddr>) -> String {
        match &self.found {
            Found::NotYet => format!("{} is not resolved yet", self.join),
            Found::Failed(reason) => format!("cannot resolve {}: {reason}", self.join),
            Found::Addrs(_) => {
                let silent: Vec<String> = self.silent(live).map(SocketAddr::to_string).collect();
                let silent = silent.join(", ");
                match silent == self.join {
                    true => format!("no answer from {silent}"),
                    false => format!("no answer from {} ({silent})", self.join),
                }
            }
        }
    }
}

/// Returns `interval` plus or minus 20 %, so that nodes that start together do not stay in step.
fn jitter(interval: Duration, rng: &mut StdRng) -> Duration {
    interval * rng.random_range(80..=120) / 100
}
