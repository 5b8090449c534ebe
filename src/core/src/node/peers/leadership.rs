//! The current leader, as far as this node knows, and the reason why there is none.
//!
//! A server knows the leader from its Raft, with two corrections. A leader that lost its quorum
//! continues to send heartbeats, but reports itself that it no longer leads. And a server whose
//! disk is full cannot store the term of a new leader, so it relies on the message in which that
//! leader names itself. An agent has no Raft and relies on the messages of servers.

use std::collections::BTreeSet;
use std::time::Duration;

use super::dial_out::SERVERS_MAX;
use super::health::describe_blocked;
use super::message::{Message, Watch};
use super::{Peers, PeersEffect};
use crate::consensus::{Trust, Waiting};
use crate::id::{NodeId, Term};
use crate::node::ailment::Ailment;
use crate::node::io::Event;
use crate::node::replica::Replica;
use crate::quorum;
use crate::time::Mono;

/// Interval at which the node reports what is missing while there is no leader.
const NOTICE_EVERY: Duration = Duration::from_secs(10);

/// What this node knows about the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    term: Term,
    leader: Option<NodeId>,
    /// Servers that reported that they do not lead.
    disclaiming: BTreeSet<NodeId>,
    /// The peer that last reported that it leads, with its term.
    claimed: Option<(Term, NodeId)>,
    /// The last observations that a leader has made of its servers, and the id of that leader.
    watch: Option<(NodeId, Watch)>,
    /// The term in which that leader has made them.
    watch_term: Term,
    notice_at: Mono,
    /// The time of the last change of the leader or the term.
    changed_at: Mono,
    /// Whether this node learns of leaders from its own Raft.
    follows_raft: bool,
}

impl Leadership {
    pub(super) fn new(now: Mono, follows_raft: bool) -> Self {
        Self {
            term: Term(0),
            leader: None,
            disclaiming: BTreeSet::new(),
            claimed: None,
            watch: None,
            watch_term: Term(0),
            notice_at: now + NOTICE_EVERY,
            changed_at: now,
            follows_raft,
        }
    }

    /// Returns the message that informs peers about the leader.
    pub(super) fn message(&self) -> Message {
        let watch = self.watched().cloned();
        Message::Leads { term: self.term, leader: self.leader, watch }
    }

    /// Returns the leader's observations of its servers; `None` if there is no leader, or it has
    /// sent none.
    pub(super) fn watched(&self) -> Option<&Watch> {
        let (by, watch) = self.watch.as_ref()?;
        (self.leader == Some(*by)).then_some(watch)
    }

    /// Records the observations of the leader `by`. Returns whether they differ from the last ones.
    /// A leader sends only changes, so a delayed message of a former one must not replace them.
    fn watch(&mut self, (term, by): (Term, NodeId), watch: Watch) -> bool {
        if term < self.watch_term {
            return false;
        }
        self.watch_term = term;
        let is_news = self.watch.as_ref().is_none_or(|(before, known)| {
            *before != by
                || known.silent != watch.silent
                || known.ailments != watch.ailments
                || known.servers != watch.servers
                || !known.has_clocks_like(&watch)
        });
        if is_news {
            self.watch = Some((by, watch));
        }
        is_news
    }

    /// Returns since when this node knows no leader.
    pub(super) fn missing_since(&self) -> Option<Mono> {
        self.leader.is_none().then_some(self.changed_at)
    }

    /// Returns when to report next what is missing, while there is no leader.
    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.leader.is_none().then_some(self.notice_at)
    }

    /// Returns whether to report now what is missing, and sets the time of the next report.
    pub(super) fn is_notice_due(&mut self, now: Mono) -> bool {
        let is_due = self.poll_timeout().is_some_and(|at| at <= now);
        if is_due {
            self.notice_at = now + NOTICE_EVERY;
        }
        is_due
    }

    /// Records whether a server says that it leads in `term`.
    fn on_word(&mut self, from: NodeId, term: Term, leads: bool) {
        if leads {
            self.disclaiming.remove(&from);
            self.claimed = Some((term, from)).max(self.claimed);
        } else {
            self.disclaiming.insert(from);
        }
    }

    /// Returns whether the last word of a server was that it does not lead.
    pub(super) fn has_disclaimed(&self, server: NodeId) -> bool {
        self.disclaiming.contains(&server)
    }

    /// Handles the end of the session to a peer.
    fn on_down(&mut self, peer: NodeId) {
        self.disclaiming.remove(&peer);
    }

    /// Returns what an agent concludes from a server's message about the leader. The agent accepts
    /// a leader whose term is not older than the term it knows. It accepts that there is no leader
    /// only from the leader itself, because a follower that receives nothing cannot know.
    fn on_report(
        &self,
        from: NodeId,
        term: Term,
        leader: Option<NodeId>,
    ) -> Option<(Term, Option<NodeId>)> {
        match leader {
            Some(_) if term >= self.term => Some((term, leader)),
            None if self.leader == Some(from) => Some((self.term, None)),
            Some(_) | None => None,
        }
    }

    /// Returns the leader, if Raft names `leader` in `term`. `hears` returns whether heartbeats
    /// arrive from a server; it is used when Raft cannot store who leads.
    fn by_raft(
        &self,
        term: Term,
        leader: Option<NodeId>,
        hears: impl Fn(NodeId) -> bool,
    ) -> (Term, Option<NodeId>) {
        let is_honest = |id: &NodeId| !self.disclaiming.contains(id);
        let by_claim = self.claimed.filter(|(claimed_term, from)| {
            *claimed_term >= term && is_honest(from) && hears(*from)
        });
        match (leader.filter(is_honest), by_claim) {
            (None, Some((term, from))) => (term, Some(from)),
            (leader, _) => (term, leader),
        }
    }

    /// Records the leader. Returns whether it is another one than before.
    fn learn(&mut self, now: Mono, term: Term, leader: Option<NodeId>) -> bool {
        if (self.term, self.leader) == (term, leader) {
            return false;
        }
        (self.term, self.leader) = (term, leader);
        self.changed_at = now;
        self.notice_at = now + NOTICE_EVERY;
        true
    }
}

impl Peers {
    /// Returns the leader, if this node knows one that has a quorum.
    pub(in crate::node) fn leader(&self) -> Option<NodeId> {
        self.leadership.leader
    }

    /// Returns the server that gets the reports on executions. A server takes orders before its
    /// Raft has heard of their leader, and even before it is a member. So a leader's word counts.
    pub(in crate::node) fn leader_for_reports(&self) -> Option<NodeId> {
        let Leadership { term, leader, claimed, .. } = self.leadership;
        let is_newer = |&(claimed, by): &(Term, NodeId)| {
            (claimed > term || (claimed == term && leader.is_none()))
                && !self.leadership.has_disclaimed(by)
                && self.is_linked(by)
        };
        claimed.filter(is_newer).map(|(_, by)| by).or(leader)
    }

    /// Returns the term of the leader, or the last known term if there is no leader.
    pub(in crate::node) fn leader_term(&self) -> Term {
        self.leadership.term
    }

    /// Handles a server's message about the leader. A server only believes what the sender says
    /// about itself. `watch` is what a leader has observed of its servers.
    pub(in crate::node) fn on_leads(
        &mut self,
        now: Mono,
        from: NodeId,
        term: Term,
        leader: Option<NodeId>,
        watch: Option<Watch>,
        replica: &Replica,
    ) {
        self.now = now;
        let leads = leader == Some(from);
        if self.leadership.follows_raft {
            self.leadership.on_word(from, term, leads);
            self.learn_raft_leader(now, replica);
        } else if let Some((term, leader)) = self.leadership.on_report(from, term, leader) {
            self.learn_leader(term, leader);
        }
        if let Some(watch) = &watch
            && !self.config.is_server()
            && leader == self.leader()
        {
            self.named_servers = watch.servers.iter().take(SERVERS_MAX).cloned().collect();
            self.dial_basis = None;
        }
        if leads {
            self.effects.push_back(PeersEffect::Report);
            if let Some(watch) = watch {
                self.on_watch((term, from), watch);
            }
        }
    }

    /// Records what a leader has observed. A server passes a new list of the servers on, because an
    /// agent may know no other server.
    fn on_watch(&mut self, by: (Term, NodeId), watch: Watch) {
        let before = self.leadership.watched().map(|it| it.servers.clone());
        self.leadership.watch(by, watch);
        let is_new =
            self.leadership.watched().is_some_and(|it| before.as_ref() != Some(&it.servers));
        if is_new && self.config.is_server() {
            self.send_leader();
        }
    }

    /// Handles the end of the session to a peer. An agent that loses its leader no longer knows who
    /// leads, because it may have lost all servers.
    pub(super) fn on_leader_down(&mut self, peer: NodeId) {
        self.leadership.on_down(peer);
        // It may know the leader only from the word of this peer.
        let is_lost = self.leader().is_some_and(|leader| leader == peer || !self.is_linked(leader));
        if is_lost && !self.leadership.follows_raft {
            self.learn_leader(self.leadership.term, None);
        }
    }

    /// Learns the leader that Raft names. Not on an agent, which has no Raft, nor on a server that
    /// has left, whose Raft no longer learns of leaders.
    pub(in crate::node) fn learn_raft_leader(&mut self, now: Mono, replica: &Replica) {
        self.now = now;
        let Some(engine) = replica.engine().filter(|_| self.leadership.follows_raft) else {
            return;
        };
        // After a power loss of a machine, heartbeats stop at once, but the session remains for
        // seconds.
        let hears = |from| self.me().disk_full && engine.hears(from);
        let (term, leader) = self.leadership.by_raft(self.raft.term, self.raft.leader, hears);
        self.learn_leader(term, leader);
    }

    /// Learns the leader, and informs the node and its peers if it is another one.
    pub(super) fn learn_leader(&mut self, term: Term, leader: Option<NodeId>) {
        let leader = if self.successor().is_some() { None } else { leader };
        if !self.leadership.learn(self.now, term, leader) {
            return;
        }
        if let Some(id) = leader {
            let leader = self.name_of(id);
            self.event(Event::LeaderKnown { leader, term });
        }
        self.effects.push_back(PeersEffect::Leader(leader));
        if self.config.is_server() {
            self.send_leader();
        }
    }

    /// Informs all peers about the leader.
    pub(in crate::node) fn send_leader(&mut self) {
        self.links.send_all(&self.leadership.message());
    }

    /// Informs all peers that this node leads, even if Raft does not name it yet. Nodes that have
    /// reports for the leader send them again.
    pub(in crate::node) fn announce_lead(&mut self, term: Term) {
        let (leader, watch) = (Some(self.id()), self.leadership.watched().cloned());
        self.links.send_all(&Message::Leads { term, leader, watch });
    }

    /// Records what this node, as the leader, has observed of its servers, and informs the other
    /// nodes about changes.
    pub(in crate::node) fn watch_as_leader(&mut self, watch: Watch) {
        if self.leadership.watch((self.raft.term, self.id()), watch) {
            self.send_leader();
        }
    }

    /// Informs the other nodes that this one has left the cluster. Its Raft no longer learns of
    /// leaders, so it relies on the messages of servers from now on, like an agent.
    pub(in crate::node) fn leave(&mut self) {
        self.links.update_me(|me| me.left = true);
        self.leadership.follows_raft = false;
        self.bootstrap.on_left();
    }

    /// Returns a text for operators that says what is missing while there is no leader.
    pub(in crate::node) fn missing(&self, replica: &Replica) -> String {
        if let Some(advice) = self.advice_of_replaced() {
            return advice.to_string();
        }
        let mut text = match replica.is_server() {
            true => self.bootstrap.waiting_for().unwrap_or_else(|| self.missing_voters()),
            false => self.missing_servers(),
        };
        if let Some(doubts) = self.doubts(replica) {
            text.push_str("; ");
            text.push_str(&doubts);
        }
        if let Some(division) = self.division(replica) {
            text.push_str("; ");
            text.push_str(&division.to_string());
        }
        let blocked = self.blocked_servers();
        if !blocked.is_empty() {
            text.push_str("; ");
            text.push_str(&describe_blocked(&blocked));
        }
        let unanswered = self.roster.unanswered();
        if !unanswered.is_empty() {
            text.push_str("; ");
            text.push_str(&unanswered.join(", "));
        }
        text
    }

    fn missing_servers(&self) -> String {
        match self.linked().filter(|(_, peer)| peer.hello.server).count() {
            0 => "waiting for a server to answer".to_owned(),
            1 => "one server answers, but is not the leader".to_owned(),
            count => format!("{count} servers answer, but none is the leader"),
        }
    }

    fn missing_voters(&self) -> String {
        let voters = &self.raft.voters;
        if voters.is_empty() {
            return "waiting for the leader to admit this server".to_owned();
        }
        let answers = |id: &NodeId| *id == self.id() || self.is_linked(*id);
        let silent: Vec<String> = voters
            .iter()
            .filter(|id| !answers(id))
            .map(|&id| self.name_of(id).to_string())
            .collect();
        let (have, quorum) = (voters.len() - silent.len(), quorum::size(voters.len()));
        let is_full = |id: &&NodeId| self.reported_ailment(**id) == Some(Ailment::DiskFull);
        let with_room = have.saturating_sub(voters.iter().filter(is_full).count());
        if have >= quorum && with_room < quorum {
            return format!(
                "waiting for {quorum} voters with room on their disks, only {with_room} available"
            );
        }
        if silent.is_empty() {
            return format!("an election is in progress among {} voters", voters.len());
        }
        if have >= quorum {
            let silent = silent.join(", ");
            return format!(
                "an election is in progress among {have} voters; no answer from {silent}"
            );
        }
        format!(
            "waiting for {quorum} of {} voters, only {have} available: no answer from {}",
            voters.len(),
            silent.join(", ")
        )
    }

    /// Returns a text about servers that do not vote because their logs were cut at a crash, and
    /// what this one waits for; `None` if there are none.
    pub(in crate::node) fn doubts(&self, replica: &Replica) -> Option<String> {
        let mut texts = Vec::new();
        if let (Some(doubt), Some(engine)) = (self.raft.doubt, replica.engine()) {
            let waits = match engine.waiting() {
                Some(Waiting::Leader) => "a leader".to_owned(),
                Some(Waiting::Voters(silent)) => {
                    let names = silent.iter().map(|&id| self.name_of(id).to_string());
                    format!("a leader, or an answer from {}", names.collect::<Vec<_>>().join(", "))
                }
                Some(Waiting::Election) => "the others to elect a leader".to_owned(),
                None => "its disk".to_owned(),
            };
            let (name, len) = (&self.config.name, doubt.len);
            texts.push(format!(
                "server {name} cut off {len} bytes of its log after a crash, and does not vote: it \
                 waits for {waits}"
            ));
        }
        // Only servers are told when such a server votes again.
        if self.config.is_server() {
            for (_, peer) in
                self.linked().filter(|(_, it)| it.hello.standing.trust == Trust::InDoubt)
            {
                let name = &peer.hello.name;
                texts.push(format!(
                    "server {name} cut off the end of its log after a crash, and does not vote yet"
                ));
            }
        }
        (!texts.is_empty()).then(|| texts.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    fn leadership() -> Leadership {
        Leadership::new(Mono::ZERO, true)
    }

    #[test]
    fn a_leader_that_says_that_it_does_not_lead_is_none_until_it_leads_again_or_is_gone() {
        let mut known = leadership();
        let nobody_heard = |_| false;
        assert_eq!(known.by_raft(Term(3), Some(A), nobody_heard), (Term(3), Some(A)));
        known.on_word(A, Term(3), false);
        assert_eq!(known.by_raft(Term(3), Some(A), nobody_heard), (Term(3), None));
        known.on_word(A, Term(3), true);
        assert_eq!(known.by_raft(Term(3), Some(A), nobody_heard), (Term(3), Some(A)));
        known.on_word(A, Term(3), false);
        known.on_down(A);
        assert_eq!(known.by_raft(Term(3), Some(A), nobody_heard), (Term(3), Some(A)));
    }

    #[test]
    fn a_claim_counts_where_raft_names_nobody_and_heartbeats_come() {
        let mut known = leadership();
        known.on_word(B, Term(5), true);
        known.on_word(A, Term(4), true);
        assert_eq!(known.by_raft(Term(3), None, |id| id == B), (Term(5), Some(B)));
        assert_eq!(known.by_raft(Term(3), Some(A), |_| true), (Term(3), Some(A)));
        assert_eq!(known.by_raft(Term(6), None, |_| true), (Term(6), None), "an old claim");
        assert_eq!(known.by_raft(Term(3), None, |_| false), (Term(3), None), "a silent one");
    }

    #[test]
    fn what_a_server_sees_of_the_others_counts_while_it_leads() {
        let watch = |silent: &[NodeId], ahead| Watch {
            silent: silent.to_vec(),
            clocks: vec![(B, ahead)],
            ..Watch::default()
        };
        let (mut known, old) = (leadership(), (Term(2), A));
        assert!(known.watch(old, watch(&[B], 600)));
        assert_eq!(known.watched(), None, "it does not lead");
        known.learn(Mono::ZERO, Term(2), Some(A));
        assert_eq!(known.watched(), Some(&watch(&[B], 600)));
        assert!(!known.watch(old, watch(&[B], 601)), "a second is no news");
        assert!(known.watch(old, watch(&[], 600)) && known.watch(old, watch(&[], 700)));
        known.learn(Mono::ZERO, Term(3), Some(B));
        assert_eq!(known.watched(), None);
        assert!(known.watch((Term(3), B), watch(&[], 0)) && !known.watch(old, watch(&[B], 0)));
        assert_eq!(known.watched(), Some(&watch(&[], 0)));
    }

    #[test]
    fn an_agent_believes_the_leader_alone_that_nobody_leads() {
        let mut known = leadership();
        assert_eq!(known.on_report(A, Term(2), Some(B)), Some((Term(2), Some(B))));
        assert!(known.learn(Mono::ZERO, Term(2), Some(B)));
        assert_eq!(known.on_report(A, Term(2), None), None);
        assert_eq!(known.on_report(A, Term(1), Some(A)), None, "an older term");
        assert_eq!(known.on_report(B, Term(2), None), Some((Term(2), None)));
    }

    #[test]
    fn what_is_missing_is_said_every_ten_seconds_while_nobody_leads() {
        let at = |secs| Mono::ZERO + Duration::from_secs(secs);
        let mut known = leadership();
        let said = |known: &mut Leadership| (0..60).filter(|&s| known.is_notice_due(at(s))).count();
        assert_eq!(said(&mut known.clone()), 5);
        known.learn(at(3), Term(1), Some(A));
        assert_eq!((said(&mut known), known.poll_timeout()), (0, None));
        known.learn(at(60), Term(1), None);
        assert_eq!(known.poll_timeout(), Some(at(70)));
    }
}
