//! The reasons for which a node is refused after its Hello: [`Objection`].

use super::Links;
use crate::consensus::Promise;
use crate::id::{Boot, NodeId, SessionId};
use crate::node::io::Identity;
use crate::node::peers::message::{Hello, Message};
use crate::node::replica::{Admitted, Known};
use crate::node::storage::Met;

/// The reason why a node is refused.
#[derive(Debug)]
pub(super) enum Objection {
    /// Any other reason, as a text that is sent to the node.
    Refused(String),
    /// The live node `holder` has its name. The reason is sent to the node.
    NameTaken { holder: NodeId, reason: String },
    /// This agent has seen the server with newer data. It cannot tell whether others have any.
    OlderServer,
    /// Its disk was reset to an earlier state: this later boot was seen.
    SetBack { seen: Boot },
    /// Its disk was reset to an earlier state: it held more in this earlier boot.
    Outlived { seen: Boot, promise: Promise },
}

impl Objection {
    /// Returns the reason, and the message for the node, which is in boot `boot`.
    pub(super) fn into_refusal(self, boot: Boot) -> (String, Message) {
        match self {
            Self::Refused(reason) | Self::NameTaken { reason, .. } => {
                (reason.clone(), Message::Refused(reason))
            }
            Self::OlderServer => {
                let reason = "its data directory is an older copy. If all servers were set back, \
                              run `cronclave raft recover DIR --unsafe --older-copy` on one";
                (reason.to_owned(), Message::Refused(reason.to_owned()))
            }
            Self::SetBack { seen } => (
                format!(
                    "boot {boot} is not after boot {seen}, which was seen here: its data directory \
                     is an older copy"
                ),
                Message::SetBack { boot, seen },
            ),
            Self::Outlived { seen, promise } => (
                format!(
                    "it has less data than in boot {seen}: its data directory is an older copy"
                ),
                Message::Outlived { boot, seen, promise },
            ),
        }
    }
}

/// Returns an objection if the certificate belongs to another node, or does not allow the role of a
/// server.
pub(super) fn impostor(identity: &Identity, hello: &Hello) -> Option<Objection> {
    let is_it = identity.name == hello.name && (identity.is_server || !hello.server);
    let role = if identity.is_server { "server" } else { "agent" };
    (!is_it).then(|| {
        Objection::Refused(format!("its certificate belongs to the {role} {}", identity.name))
    })
}

impl Links {
    /// Returns the reason to refuse a node, if there is one.
    pub(super) fn objection(&self, hello: &Hello, known: Known) -> Option<Objection> {
        let Known { admitted, promise } = known;
        self.stranger(hello).map(Objection::Refused).or_else(|| self.name_taken(hello)).or_else(
            || {
                let older =
                    self.repeated(hello, admitted).or_else(|| self.outlived(hello, promise))?;
                Some(if hello.server && !self.me.server { Objection::OlderServer } else { older })
            },
        )
    }

    /// Lets the next Hello of this agent tell a server why it is rejected.
    pub(super) fn note_older_copy(&mut self, hello: &Hello, objection: Option<&Objection>) {
        self.me.older_copies.retain(|id| *id != hello.id && self.peers.contains_key(id));
        if matches!(objection, Some(Objection::OlderServer)) {
            self.me.older_copies.push(hello.id);
        }
    }

    /// Returns what is wrong with the identity, the cluster or the version in a Hello.
    fn stranger(&self, hello: &Hello) -> Option<String> {
        if hello.id != NodeId::derive(&hello.name, hello.incarnation) {
            return Some("its id does not match its name and incarnation".into());
        }
        if let (Some(mine), Some(theirs)) = (self.me.cluster, hello.cluster)
            && mine != theirs
        {
            return Some(format!(
                "it belongs to cluster {theirs}, but this node belongs to cluster {mine}"
            ));
        }
        let (level, by) = &self.level;
        if hello.server && hello.level < *level {
            let (theirs, known) = (&hello.version, hello.level);
            return Some(format!(
                "version {by} raised the cluster to level {level}, but version {theirs} supports \
                 only level {known}: install version {by} or a later one"
            ));
        }
        None
    }

    /// Returns the half-open session of the node that the sender of `hello` has replaced. This node
    /// has connected to its address, and another one with its name has answered from its machine.
    pub(super) fn session_of_predecessor(
        &self,
        session: SessionId,
        hello: &Hello,
    ) -> Option<SessionId> {
        let entry = self.sessions.get(&session).filter(|it| it.peer.is_none())?;
        let dial = self.dials.get(&entry.dialed?)?;
        // Several servers can answer behind the proxy of an agent that dials out.
        if self.me.dials_out || dial.addr != hello.peer_addr || self.stranger(hello).is_some() {
            return None;
        }
        let is_replaced =
            |it: &Hello| it.id != hello.id && it.name == hello.name && it.peer_addr == dial.addr;
        let ip = entry.remote.addr.ip();
        let replaced = self.peers.values().filter(|peer| is_replaced(&peer.hello));
        let mut sessions = replaced.filter_map(|peer| peer.session);
        sessions.find(|old| self.sessions.get(old).is_some_and(|it| it.remote.addr.ip() == ip))
    }

    /// Checks whether a live node has the name in a Hello.
    fn name_taken(&self, hello: &Hello) -> Option<Objection> {
        if hello.id == self.me.id {
            let reason = "another process uses the same data directory or a copy of it".to_owned();
            return Some(Objection::NameTaken { holder: hello.id, reason });
        }
        let live = self.peers.values().filter(|peer| peer.session.is_some());
        let mut live = std::iter::once(&self.me).chain(live.map(|peer| &peer.hello));
        if let Some(holder) = live.find(|it| it.id != hello.id && it.name == hello.name) {
            let (name, at) = (&hello.name, &holder.peer_addr);
            let reason = format!("node-name {name} is already used by the live node at {at}");
            return Some(Objection::NameTaken { holder: holder.id, reason });
        }
        let twin = self.peers.get(&hello.id).filter(|peer| {
            peer.session.is_some()
                && peer.hello.nonce != hello.nonce
                // An agent that dials out has no address that would tell it from a copy.
                && (peer.hello.peer_addr != hello.peer_addr || hello.dials_out)
        });
        twin.map(|peer| {
            let at = &peer.hello.peer_addr;
            let reason =
                format!("{} runs at {at}: this is a copy of its data directory", hello.name);
            Objection::NameTaken { holder: hello.id, reason }
        })
    }

    /// Checks whether this boot, or a later one, of the node was seen before.
    fn repeated(&self, hello: &Hello, admitted: Option<Admitted>) -> Option<Objection> {
        let boot = hello.boot;
        let peer = self.peers.get(&hello.id).map(|peer| Met {
            boot: peer.hello.boot,
            nonce: peer.hello.nonce,
            addr: peer.hello.peer_addr.clone(),
        });
        let met = peer.into_iter().chain(self.met.get(&hello.id).cloned());
        let met = met.max_by_key(|met| met.boot);
        let by_itself =
            met.filter(|met| met.boot > boot || (met.boot == boot && met.nonce != hello.nonce));
        let by_log = admitted.filter(|admitted| admitted.boot > boot);
        let (seen, addr) = match (by_itself, by_log) {
            (Some(met), _) => (met.boot, Some(met.addr)),
            (None, Some(admitted)) => (admitted.boot, admitted.addr),
            (None, None) => return None,
        };
        if self.may_set_back(hello, addr.as_deref()) {
            return Some(Objection::SetBack { seen });
        }
        let at = addr.map(|addr| format!(" at {addr}")).unwrap_or_default();
        Some(Objection::Refused(format!(
            "boot {boot} is not after boot {seen}, which was seen{at}: its data directory is an \
             older copy, or a copy that another process uses. If no other process uses this \
             node-name, move its data-dir away"
        )))
    }

    /// Checks whether the node held more in an earlier boot, by what it reported or confirmed to
    /// this server.
    fn outlived(&self, hello: &Hello, confirmed: Option<Promise>) -> Option<Objection> {
        let earlier = &self.peers.get(&hello.id).filter(|peer| peer.hello.boot < hello.boot)?.hello;
        let promises = [Some(earlier.footing.promise()), confirmed];
        let broken = |promise: &Promise| hello.footing.breaks(promise);
        let promise = promises.into_iter().flatten().find(broken)?;
        let (seen, addr) = (earlier.boot, &earlier.peer_addr);
        if self.may_set_back(hello, Some(addr)) {
            return Some(Objection::Outlived { seen, promise });
        }
        Some(Objection::Refused(format!(
            "it has less data than in boot {seen} at {addr}: its data directory is an older copy, \
             or a copy that another process uses. If no other process uses this node-name, move \
             its data-dir away"
        )))
    }

    /// Returns whether the node may be informed that its disk was reset, if the other boot was seen
    /// at `addr`.
    fn may_set_back(&self, hello: &Hello, addr: Option<&str>) -> bool {
        let Some(mine) = self.me.cluster else { return false };
        let is_ours = hello.cluster.is_none_or(|theirs| theirs == mine);
        // An agent's address is in no configuration. An agent holds nothing that the cluster could
        // lose.
        is_ours && self.me.server && addr.map_or(!hello.server, |addr| *addr == hello.peer_addr)
    }
}
