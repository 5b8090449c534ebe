//! Remembers the nodes that keep being rejected because a live node has their name: [`Namesake`].

use std::time::Duration;

use super::Links;
use crate::id::{NodeId, NodeName, SessionId};
use crate::node::io::SILENCE_MAX;
use crate::node::peers::message::Hello;
use crate::time::Mono;

/// How long a rejection counts. The node tries again several times in this period.
const COUNTS_FOR: Duration = Duration::from_secs(20);

/// A node that replaces a dead one is rejected until the old session has ended. So the holder of
/// the name has to be heard this long after the first rejection.
const HEARD_AFTER: Duration = Duration::from_secs(1);

/// An idle agent sends only keep-alives, which the driver does not pass on. Without them its
/// session ends after [`SILENCE_MAX`], so it is alive if that outlasts rejections this long.
const OUTLASTS: Duration = SILENCE_MAX.saturating_add(Duration::from_secs(4));

/// Maximum number of rejected nodes to remember. A problem names only a few.
const NAMESAKES_MAX: usize = 32;

/// A node that was rejected for its name.
#[derive(Debug)]
pub(super) struct Namesake {
    name: NodeName,
    /// The address from which it has connected, without the port.
    from: std::net::IpAddr,
    /// The address that it advertises, unless it only dials out.
    addr: Option<String>,
    /// The node that has the name, and the nonce of its process.
    holder: (NodeId, u64),
    first: Mono,
    last: Mono,
}

impl Links {
    /// Records that the node on `session` was rejected, because `holder` has its name.
    pub(super) fn note_namesake(
        &mut self,
        now: Mono,
        session: SessionId,
        hello: &Hello,
        holder: NodeId,
    ) {
        let Some(from) = self.sessions.get(&session).map(|it| it.remote.addr.ip()) else { return };
        let other = self.peers.get(&holder).map(|peer| &peer.hello);
        let holder = (holder, other.unwrap_or(&self.me).nonce);
        let addr = (!hello.dials_out).then(|| hello.peer_addr.clone());
        self.namesakes.retain(|it| now < it.last + COUNTS_FOR);
        let is_it = |it: &Namesake| it.holder == holder && it.from == from && it.addr == addr;
        if let Some(known) = self.namesakes.iter_mut().find(|it| is_it(it)) {
            known.last = now;
        } else if self.namesakes.len() < NAMESAKES_MAX {
            let name = hello.name.clone();
            self.namesakes.push(Namesake { name, from, addr, holder, first: now, last: now });
        }
    }

    /// Returns name and address of each node that is rejected while another one uses its name.
    pub(in crate::node::peers) fn namesakes(&self, now: Mono) -> Vec<(NodeName, String)> {
        let is_in_use = |it: &Namesake| {
            let (id, nonce) = it.holder;
            let peer = self.peers.get(&id).filter(|peer| peer.hello.nonce == nonce);
            let (since, has_lasted) = (it.first + HEARD_AFTER, it.last >= it.first + OUTLASTS);
            let linked = peer.filter(|peer| peer.session.is_some());
            id == self.me.id || linked.is_some_and(|peer| has_lasted || peer.heard >= since)
        };
        let all = self.namesakes.iter().filter(|it| now < it.last + COUNTS_FOR && is_in_use(it));
        all.map(|it| (it.name.clone(), it.addr.clone().unwrap_or_else(|| it.from.to_string())))
            .collect()
    }
}
