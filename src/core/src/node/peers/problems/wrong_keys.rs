//! Nodes that seem to be down, but run with another key.
//!
//! Anybody can send a datagram, so a mismatch counts only if it explains why a node is missing.

use super::{Found, Known, Severity, are, names};
use crate::id::NodeName;
use crate::node::request::{Member, MemberStatus};

const NAME: &str = "key_mismatch";

impl Found {
    /// Adds the problem, and corrects those that were found for the same nodes.
    pub(super) fn in_wrong_keys(&mut self, known: &Known<'_>) {
        let Known { status, members, upkeep, .. } = known;
        let is_missing = |it: &&Member| {
            (it.status != MemberStatus::Alive || status.observed.silent.contains(&it.name))
                && !status.observed.expelled.contains(&it.id)
        };
        let missing = members.iter().filter(is_missing);
        let (mut nodes, causes): (Vec<&NodeName>, Vec<_>) = missing
            .filter_map(|it| Some((&it.name, upkeep.key_mismatches.get(&it.gossip_addr)?)))
            .unzip();
        let Some(cause) = causes.first() else { return self.in_agents_after_restore(known) };
        nodes.sort_unstable();
        nodes.dedup();
        // Without a leader, this node can be the one with the wrong key.
        let remedy = match status.leader {
            Some(_) => format!(
                "restart {} with the newest key of the cluster as encrypt, or with a new join \
                 token and without trust in the data-dir",
                names(&nodes)
            ),
            None => "restart the servers that have a wrong key with the newest key of the cluster \
                     as encrypt"
                .to_owned(),
        };
        let (voters, others): (Vec<_>, Vec<_>) =
            nodes.iter().copied().partition(|it| status.observed.silent.contains(it));
        self.correct(&["server_missing", "quorum_lost"], &voters, &remedy);
        self.correct(&["node_gone"], &others, &remedy);
        if !self.has_key_mismatch() {
            let text = format!("{} locked out: {cause}", are(&nodes));
            self.add((NAME, Severity::Warning), text, remedy);
        }
    }

    /// Gives `remedy` to the problems of these kinds. Their own stays for further nodes.
    fn correct(&mut self, kinds: &[&str], nodes: &[&NodeName], remedy: &str) {
        if nodes.is_empty() {
            return;
        }
        let verb = if nodes.len() == 1 { "does" } else { "do" };
        let silence = format!("{} {verb} not answer", names(nodes));
        for problem in self.0.iter_mut().filter(|it| kinds.contains(&it.name)) {
            if let Some(rest) = problem.text.strip_prefix(&silence) {
                problem.text = format!("{} running with another key{rest}", are(nodes));
                remedy.clone_into(&mut problem.remedy);
            } else {
                problem.remedy = format!("{remedy}. For any other node: {}", problem.remedy);
            }
        }
    }

    /// A restored cluster does not know its agents, and they never go back to a retired key.
    fn in_agents_after_restore(&mut self, Known { members, state, upkeep, .. }: &Known<'_>) {
        let is_restored = state.is_some_and(|it| it.access().predecessors.clusters().count() > 0);
        if let Some(cause) = &upkeep.key_mismatch
            && is_restored
            && !self.has_key_mismatch()
        {
            let is_agent = |it: &&Member| it.tags.get("server").is_none_or(|it| it != "true");
            let has_agents =
                members.iter().filter(is_agent).any(|it| it.status == MemberStatus::Alive);
            self.add(
                (NAME, if has_agents { Severity::Notice } else { Severity::Warning }),
                format!("agents of the previous cluster may be locked out: {cause}"),
                "if that cluster had a newer key, change to it: cronclave key rotate --key-file \
                 FILE. Otherwise delete trust in their data-dir, and give them a new join token",
            );
        }
    }

    fn has_key_mismatch(&self) -> bool {
        self.0.iter().any(|it| it.name == NAME)
    }
}
