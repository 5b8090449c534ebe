//! The calls of the real voting rules, with the small values of the model turned into theirs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_consensus::id::{LogIndex, NodeId, Term};
use cronclave_consensus::raft::{
    DurablePosition, PeerLogState, Promise, Reach, Settled, Trust, Voters, Waiting, rules,
};

use super::log::{End, Entry, Id, SERVERS_MAX, Set, reach};
use super::state::{Heartbeat, Server, State};
use crate::memo::Memo;

pub(super) type Position = (Term, LogIndex);
pub(super) type Peers = BTreeMap<NodeId, PeerLogState>;
pub(super) type Outlook = Result<Reach, Waiting>;
pub(super) type Holds<'a> = &'a dyn Fn(Position) -> bool;

/// The rules that a model uses. A test replaces one of them to see the search fail.
#[derive(Clone, Copy)]
pub(super) struct RuleTable {
    pub(super) is_doubted_after_cut: fn(bool) -> bool,
    pub(super) is_caught_up: fn(Term, Option<Position>, Position, Holds<'_>) -> bool,
    pub(super) outlook: fn(NodeId, &PeerLogState, &Peers) -> Outlook,
    pub(super) is_promoted_by: fn(NodeId, &PeerLogState, &PeerLogState, Reach) -> bool,
    pub(super) breaks: fn(&DurablePosition, &Promise) -> bool,
}

/// The functions that the product calls.
pub(super) const REAL: RuleTable = RuleTable {
    is_doubted_after_cut: rules::is_doubted_after_cut,
    is_caught_up: rules::is_caught_up,
    outlook: rules::outlook,
    is_promoted_by: rules::is_promoted_by,
    breaks: DurablePosition::breaks,
};

/// The reports about their logs that a server has from its peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    pub(super) peers: Set,
    /// Whether the report of the server whose messages are late is the earlier one.
    pub(super) is_stale: bool,
}

pub(super) fn node_id(id: Id) -> NodeId {
    NodeId(u64::from(id) + 1)
}

pub(super) fn node_ids(set: Set) -> BTreeSet<NodeId> {
    set.ids().map(node_id).collect()
}

/// What a server reports about its log.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Report {
    is_in_doubt: bool,
    /// The end of the log, unless the server is sure to lead.
    end: Option<End>,
    /// The index and the entry of the last membership.
    membership: Option<(u8, u16)>,
}

impl Report {
    /// Returns the report of a server whose lease is over, since any other only makes its peers
    /// wait. The lease of a leader that is the only voter never ends.
    pub(super) fn of(id: Id, server: &Server) -> Self {
        let log = &server.log;
        let membership = log.memberships().next().map(|(at, _)| (at, log.entries()[at as usize].0));
        let is_growing = server.is_leader() && log.membership().voters() == Set(0).with(id);
        Self { is_in_doubt: server.is_in_doubt, end: (!is_growing).then(|| log.end()), membership }
    }

    pub(super) fn log_state(self) -> PeerLogState {
        let voters = |(index, entry): (u8, u16)| {
            let (term, membership) = (Entry(entry).term(), Entry(entry).membership()?);
            let mut halves = vec![node_ids(membership.old), node_ids(membership.new)];
            halves.dedup();
            Some(Voters { term: Term(term.into()), index: LogIndex(index.into()), halves })
        };
        PeerLogState {
            trust: if self.is_in_doubt { Trust::InDoubt } else { Trust::Sure },
            membership: self.membership.and_then(voters),
            reach: self.end.map_or(Reach::Growing, reach),
        }
    }

    /// Returns the report as a number other than 0, which is quick to hash.
    fn key(self) -> u64 {
        let ((term, len), (index, entry)) =
            (self.end.unwrap_or((u8::MAX, 0)), self.membership.unwrap_or_default());
        let [high, low] = entry.to_be_bytes();
        u64::from_be_bytes([1, 0, self.is_in_doubt.into(), term, len, index, high, low])
    }
}

pub(super) struct Rules {
    table: RuleTable,
    outlooks: Memo<(Id, [u64; SERVERS_MAX]), Arc<Outlook>>,
    promotions: Memo<(Id, [u64; 2], End), bool>,
}

impl Rules {
    pub(super) fn new(table: RuleTable) -> Self {
        Self { table, outlooks: Memo::default(), promotions: Memo::default() }
    }

    pub(super) fn is_doubted_after_cut(&self, server: &Server) -> bool {
        (self.table.is_doubted_after_cut)(server.is_fresh())
    }

    fn outlook(&self, state: &State, me: Id, view: View) -> Arc<Outlook> {
        let own = Report::of(me, state.server(me));
        let report = |id| Report::of(id, state.sender(id, view.is_stale));
        let mut key = [0; SERVERS_MAX];
        view.peers.ids().for_each(|id| key[id as usize] = report(id).key());
        key[me as usize] = own.key();
        self.outlooks.get((me, key), || {
            let peers = view.peers.ids().map(|id| (node_id(id), report(id).log_state()));
            Arc::new((self.table.outlook)(node_id(me), &own.log_state(), &peers.collect()))
        })
    }

    /// Returns how the doubt of `me` ends with these reports, if it does.
    pub(super) fn settlement(&self, state: &State, me: Id, view: View) -> Option<Settled> {
        let server = state.server(me);
        let is_caught_up = server.heartbeat.is_some_and(|it| self.is_caught_up(server, it));
        // Whether it has voted changes only what it logs.
        let outlook = self.outlook(state, me, view);
        rules::settlement(is_caught_up, false, &outlook, reach(server.log.end()))
    }

    fn is_caught_up(&self, server: &Server, heartbeat: Heartbeat) -> bool {
        let position =
            |(term, len): End| Some((Term(term.into()), LogIndex(len.checked_sub(1)?.into())));
        let holds = |(term, index): Position| {
            let entry = server.log.entries().get(index.0 as usize);
            entry.is_some_and(|it| u64::from(it.term()) == term.0)
        };
        let (term, prev) = (Term(server.term.into()), position(heartbeat.prev));
        position(heartbeat.commit)
            .is_some_and(|it| (self.table.is_caught_up)(term, prev, it, &holds))
    }

    /// Returns whether `me` finds a log that ends at `end` good enough for `candidate`.
    pub(super) fn accepts_log(
        &self,
        state: &State,
        me: Id,
        view: View,
        candidate: Id,
        end: End,
    ) -> bool {
        let server = state.server(me);
        if server.is_in_doubt && !rules::may_vote(&self.outlook(state, me, view), reach(end)) {
            return false;
        }
        end >= server.log.end() || {
            let own = Report::of(me, server);
            let theirs = Report::of(candidate, state.sender(candidate, view.is_stale));
            self.promotions.get((me, [own.key(), theirs.key()], end), || {
                let (own, theirs) = (own.log_state(), theirs.log_state());
                (self.table.is_promoted_by)(node_id(me), &own, &theirs, reach(end))
            })
        }
    }

    /// Returns whether peers that know how far `server` has come recognize its older `copy`.
    pub(super) fn is_older_copy(&self, server: &Server, copy: &Server) -> bool {
        let position = |it: &Server| DurablePosition {
            term: Term(it.term.into()),
            last: it.log.position(it.log.len()),
            was_cut: it.is_in_doubt,
        };
        (self.table.breaks)(&position(copy), &position(server).promise())
    }
}
