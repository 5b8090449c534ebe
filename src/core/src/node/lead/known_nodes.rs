//! What a leader writes to the replicated state about its [nodes](crate::jobs::nodes).
//!
//! **Invariants**
//! - The description of a node is proposed before any claim that names it, so the state knows the
//!   node's slots when it applies the claim.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_jobs::model::nodes::LostServers;
use cronclave_jobs::model::predecessors::{OLD_RUNS_MAX, OldRun};
use cronclave_jobs::model::restrictions::Restrictions;

use super::proposals::Own;
use super::{Context, Lead};
use crate::id::{NodeId, NodeName};
use crate::jobs::nodes::{KnownNode, NodeChange, NodeNews, NodeProfile};
use crate::node::peers::message::Hello;
use crate::state::command::Command;
use crate::state::level::Level;
use crate::time::Wall;

/// The most nodes of one kind of news in a log entry.
const NODES_MAX: usize = 64;

/// A node whose tags and addresses have more bytes than this is remembered without them.
const TEXTS_LEN_MAX: usize = 16 << 10;

/// The news of this term that are not applied yet.
#[derive(Debug, Default)]
pub(super) struct Proposed {
    /// The number of entries.
    count: usize,
    described: BTreeMap<NodeName, Arc<NodeProfile>>,
    /// The version of the peers and the level at the last look for new nodes.
    seen: Option<(u64, Level)>,
}

impl Proposed {
    /// An entry with news is applied, or the log did not accept it.
    pub(super) fn on_settled(&mut self) {
        self.count = self.count.saturating_sub(1);
        if self.count == 0 {
            *self = Self::default();
        }
    }
}

impl Lead {
    /// Proposes the descriptions of new, changed and returned nodes, if any Hello has changed.
    pub(super) fn describe_new_nodes(&mut self, context: &Context<'_>, wall: Wall) {
        let (state, peers) = (context.state, context.peers);
        let leading = self.leading.as_mut().filter(|_| state.level() >= Level::FLEET);
        let Some(proposed) = leading.map(|leading| &mut leading.node_news) else { return };
        let version = (peers.version(), state.level());
        if proposed.seen.replace(version) == Some(version) {
            return;
        }
        let linked = peers.linked().map(|(_, peer)| (&peer.hello, peer.team.as_deref()));
        let mut described = Vec::new();
        for (hello, team) in std::iter::once((peers.me(), None)).chain(linked) {
            let known = state.known_node(&hello.name).filter(|it| it.gone_since.is_none());
            let known = proposed.described.get(&hello.name).or(known.map(|it| &it.profile));
            let restrictions = restrictions_of(hello, state.level());
            let old_runs = old_runs_of(hello, state.level());
            if hello.cluster == peers.me().cluster
                && state.has_place_for(&hello.name)
                && known.is_none_or(|known| {
                    !describes(known, hello, team)
                        || known.restrictions != restrictions
                        || known.old_runs != old_runs
                })
            {
                let mut profile = profile(hello, team);
                (profile.restrictions, profile.old_runs) = (restrictions, old_runs.to_vec());
                let profile = Arc::new(profile);
                proposed.described.insert(hello.name.clone(), Arc::clone(&profile));
                described.push(profile);
            }
        }
        for described in described.chunks(NODES_MAX) {
            let mut news = NodeNews::default();
            news.described = described.into();
            self.propose_news(wall, news);
        }
    }

    /// Proposes what is new about the nodes: descriptions, absences, and the ends of drains.
    pub(super) fn review_nodes(&mut self, context: &Context<'_>, wall: Wall) {
        if !self.is_fresh() {
            return;
        }
        let is_forgotten = |hello: &Hello| context.state.known_node(&hello.name).is_none();
        if let Some(leading) = &mut self.leading
            && context.peers.linked().any(|(_, peer)| is_forgotten(&peer.hello))
        {
            // A client has forgotten it in the moment in which it came back.
            leading.node_news.seen = None;
        }
        self.describe_new_nodes(context, wall);
        if self.leading.as_ref().is_none_or(|leading| leading.node_news.count > 0) {
            return;
        }
        let (mut news, mut has_outlived) = (NodeNews::default(), false);
        for node in context.state.known_nodes() {
            has_outlived |= node.has_outlived(wall);
            self.note_absence(context, wall, node, &mut news);
        }
        news.lost_servers = self.lost_servers(context);
        news.gone.truncate(NODES_MAX);
        news.forgotten.truncate(NODES_MAX);
        if has_outlived || news != NodeNews::default() {
            self.propose_news(wall, news);
        }
    }

    /// Returns the lost servers if they have changed. A server counts as lost after half of its
    /// grace period, so that the log has this before it loses its vote.
    fn lost_servers(&self, context: &Context<'_>) -> Option<LostServers> {
        let (raft, known) = (context.raft(), context.state.lost_servers());
        if context.state.level() < Level::INCIDENTS || !raft.is_settled {
            return None;
        }
        let voters = || raft.members.iter().filter(|(id, _)| raft.voters.contains(id));
        let silent = voters().filter(|(id, _)| **id != self.me && !context.peers.is_linked(**id));
        let dead = silent.filter(|(id, server)| {
            known.names.contains(&server.name)
                || self.silence_of(context, **id) >= self.config.dead_server_grace / 2
        });
        let dead = dead.map(|(_, server)| server.name.clone()).collect();
        let lost = known.among(&voters().map(|(_, it)| it.name.as_str()).collect(), dead);
        (lost != *known).then_some(lost)
    }

    fn silence_of(&self, context: &Context<'_>, id: NodeId) -> Duration {
        let seen = context.peers.get(id).map_or(self.booted, |peer| peer.seen);
        context.now.mono.saturating_since(seen)
    }

    /// Adds a node to the news if it has been silent for long enough to be gone, or forgotten.
    fn note_absence(
        &self,
        context: &Context<'_>,
        wall: Wall,
        node: &KnownNode,
        news: &mut NodeNews,
    ) {
        let NodeProfile { name, id, .. } = &*node.profile;
        if *id == self.me || context.peers.is_linked(*id) {
            return;
        }
        let forgets_after = self.config.reconnect_timeout;
        if let Some(since) = node.gone_since {
            let is_kept = node.drain.is_some() || context.raft().members.contains_key(id);
            if !is_kept && wall.saturating_since(since) >= forgets_after {
                news.forgotten.push(name.clone());
            }
            return;
        }
        let silence = self.silence_of(context, *id);
        if silence >= self.config.patience.lost_after.min(forgets_after) {
            news.gone.push((name.clone(), wall - silence));
        }
    }

    pub(super) fn propose_news(&mut self, wall: Wall, news: NodeNews) {
        if let Some(leading) = &mut self.leading {
            leading.node_news.count += 1;
        }
        self.propose_own(wall, Command::Nodes(Box::new(news)), Own::Nodes);
    }
}

fn has_short_texts(hello: &Hello) -> bool {
    let tags = hello.tags.iter().map(|(key, value)| key.len() + value.len() + 2).sum::<usize>();
    tags + hello.gossip_addr.len() + hello.peer_addr.len() <= TEXTS_LEN_MAX
}

/// Returns the restrictions of a node that the cluster remembers. Older servers would drop them.
fn restrictions_of(hello: &Hello, level: Level) -> Option<Arc<Restrictions>> {
    let mut all = hello.restrictions.clone()?;
    if level < Level::CANNOT_CONFINE && all.cannot_confine.is_some() {
        Arc::make_mut(&mut all).cannot_confine = None;
    }
    if level < Level::SURVIVORS && (all.cannot_enforce_leases || all.cannot_kill_others) {
        let all = Arc::make_mut(&mut all);
        (all.cannot_enforce_leases, all.cannot_kill_others) = (false, false);
    }
    (level >= Level::NODE_RESTRICTIONS && all.text_len() <= TEXTS_LEN_MAX).then_some(all)
}

/// Returns the runs of a replaced cluster on a node that the cluster remembers.
fn old_runs_of(hello: &Hello, level: Level) -> &[OldRun] {
    let most = if level >= Level::OLD_CLUSTER { OLD_RUNS_MAX } else { 0 };
    &hello.old_runs[..hello.old_runs.len().min(most)]
}

fn profile(hello: &Hello, team: Option<&str>) -> NodeProfile {
    let texts = || (hello.gossip_addr.clone(), hello.peer_addr.clone(), hello.tags.clone());
    let (gossip_addr, peer_addr, tags) = has_short_texts(hello).then(texts).unwrap_or_default();
    let mut profile = NodeProfile::new(hello.name.clone(), hello.id);
    (profile.gossip_addr, profile.peer_addr, profile.tags) = (gossip_addr, peer_addr, tags);
    profile.team = team.map(str::to_owned);
    profile.runs_jobs = !hello.refuses_jobs;
    profile.max_runs = hello.max_runs;
    profile.dials_out = hello.dials_out;
    profile.has_left = hello.left;
    profile
}

/// Returns whether `known` is the [`profile`] of a node, without making a copy of its tags.
fn describes(known: &NodeProfile, hello: &Hello, team: Option<&str>) -> bool {
    let texts = (&hello.gossip_addr, &hello.peer_addr, &hello.tags);
    let flags = (!hello.refuses_jobs, hello.dials_out, hello.left);
    (known.id, known.team.as_deref(), known.max_runs) == (hello.id, team, hello.max_runs)
        && (known.runs_jobs, known.dials_out, known.has_left) == flags
        && ((&known.gossip_addr, &known.peer_addr, &known.tags) == texts || !has_short_texts(hello))
}

/// Returns the command for a client's change of a node.
///
/// # Errors
/// If the node cannot be forgotten, because it would be back at once.
pub(super) fn node_command(
    context: &Context<'_>,
    name: &NodeName,
    change: &NodeChange,
) -> Result<Command, String> {
    let peers = context.peers;
    if *change == NodeChange::Forget {
        if peers.me().name == *name || peers.linked().any(|(_, it)| it.hello.name == *name) {
            return Err(format!("{name} still answers: stop it first"));
        }
        if context.raft().members.values().any(|server| server.name == name.as_str()) {
            return Err(format!("{name} is a server: remove it first with cronclave raft remove"));
        }
    }
    Ok(Command::Node(name.clone(), change.clone()))
}
