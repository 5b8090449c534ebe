//! Text that says what the founding of a cluster waits for.

use super::{Candidate, Formation, Pledge, Proposal, Refusal};
use crate::id::NodeId;

impl Formation {
    pub(super) fn describe(&self) -> String {
        match self.pledge.as_ref().map(Pledge::proposal) {
            Some(own) if own.proposer == self.me.id => self.describe_own(own),
            Some(pledge) => self.describe_bound(pledge),
            None => self.describe_candidates(),
        }
    }

    fn describe_candidates(&self) -> String {
        let expect = self.me.expect;
        let mut candidates: Vec<&Candidate> = self.candidates().collect();
        candidates.sort_by(|a, b| a.name.cmp(&b.name));
        let names = list(candidates.iter().map(|candidate| candidate.name.to_string()));
        let count = candidates.len();
        if candidates.iter().any(|candidate| candidate.expect != expect) {
            let each = candidates.iter().map(|c| format!("{} {}", c.name, c.expect));
            return format!("bootstrap-expect differs: {}", list(each));
        }
        if count > self.expected() {
            return format!("{count} servers for bootstrap-expect {expect}: {names}");
        }
        if count < self.expected() {
            return format!("waiting for {expect} servers, found {count}: {names}");
        }
        match candidates.iter().min_by_key(|candidate| candidate.id) {
            Some(lowest) if lowest.id != self.me.id => {
                format!("found {names}, waiting for {} to propose the cluster", lowest.name)
            }
            _ if count == 1 => "bootstrapping a cluster of one server".to_owned(),
            Some(_) | None => format!("found {names}, proposing the cluster"),
        }
    }

    fn describe_own(&self, own: &Proposal) -> String {
        if own.members.keys().all(|id| self.pledged.contains(id)) {
            return "all servers have agreed, bootstrapping the cluster".to_owned();
        }
        let missing = own.members.iter().filter(|(id, _)| !self.pledged.contains(id));
        let each = missing.map(|(id, (name, _))| match self.refused.get(id) {
            Some(reason) => format!("{name} ({})", self.describe_refusal(reason)),
            None if self.peers.contains_key(id) => name.to_string(),
            None => format!("{name} (not connected)"),
        });
        format!("waiting for the agreement of {}", list(each))
    }

    fn describe_bound(&self, pledge: &Proposal) -> String {
        let names = list(pledge.members.values().map(|(name, _)| name.to_string()));
        let proposer = match pledge.members.get(&pledge.proposer) {
            Some((name, _)) => name.to_string(),
            None => pledge.proposer.to_string(),
        };
        let silent = match self.peers.contains_key(&pledge.proposer) {
            true => "",
            false => {
                ", which is not connected; if it is lost for good, start this server again with an \
                 empty data directory"
            }
        };
        format!("agreed to found a cluster of {names}, proposed by {proposer}{silent}")
    }

    fn describe_refusal(&self, reason: &Refusal) -> String {
        match reason {
            Refusal::Founded { cluster } => format!("belongs to cluster {cluster}"),
            Refusal::NotVirgin => "already has a log".to_owned(),
            Refusal::Pledged { proposer } => {
                format!("agreed to the proposal of {}", self.name_of(*proposer))
            }
            Refusal::Expect { expect } => format!("bootstrap-expect is {expect} there"),
            Refusal::TooMany { known } => {
                format!("found {known} servers for bootstrap-expect {}", self.me.expect)
            }
            Refusal::Invalid => "rejects the proposal".to_owned(),
        }
    }

    fn name_of(&self, id: NodeId) -> String {
        match self.peers.get(&id) {
            Some(peer) => peer.name.to_string(),
            None => format!("node {id}"),
        }
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<String>>().join(", ")
}
