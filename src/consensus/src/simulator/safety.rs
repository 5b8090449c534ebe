//! The safety properties of Raft, judged from what servers write, send, apply and answer.
//!
//! A commit or an election without a quorum on disk fails at once. So an input need not also
//! contain the crashes that would turn it into a lost write.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::codec::record::{Record, Recovered};
use crate::codec::{decode, encode};
use crate::id::{CommandId, LogIndex, NodeId, Term};
use crate::raft::{Content, Effect, Engine, LogId, Machine, Message, ProposeError, Role, Vote};
use crate::time::Mono;

type Position = (LogIndex, Term);
pub(super) type Voters = BTreeSet<NodeId>;

/// An entry that some server has written or sent.
struct Entry {
    body: Bytes,
    previous: Option<Position>,
    synced_by: Voters,
}

struct Committed {
    term: Term,
    /// The term of the server that first knew of the commit.
    known_in: Term,
    /// Number of commands up to and including this entry.
    commands: usize,
}

/// What is known of one process.
#[derive(Default)]
pub(super) struct Seen {
    /// When each peer's last message of Raft arrived.
    pub(super) heard: BTreeMap<NodeId, Mono>,
    /// All peers with which it has had a session.
    pub(super) met: Voters,
    /// Open reads, with their start and the number of entries that were committed by then.
    pub(super) reads: BTreeMap<u64, (Mono, usize)>,
    applied: Option<LogIndex>,
    /// The entry after which its state was last compared with the reference.
    pub(super) compared: Option<LogIndex>,
}

#[derive(Default)]
pub(super) struct Safety {
    entries: BTreeMap<Position, Entry>,
    committed: Vec<Committed>,
    /// The committed commands.
    pub(super) commands: Vec<(Position, Bytes)>,
    /// The last committed voters: two sets during a change.
    pub(super) halves: Vec<Voters>,
    /// Number of changes of the voters that were committed to their end.
    pub(super) voter_changes: usize,
    /// Each set of voters that was ever in a log.
    pub(super) all_halves: BTreeSet<Voters>,
    /// The synced vote of each server in each term.
    votes: BTreeMap<(Term, NodeId), NodeId>,
    pub(super) leaders: BTreeMap<Term, NodeId>,
    pub(super) proposals: BTreeMap<CommandId, Bytes>,
    /// For each command, the number of its proposals that are neither refused nor committed.
    undecided: BTreeMap<Bytes, usize>,
}

pub(super) fn is_majority(voters: &Voters, counts: impl Fn(&NodeId) -> bool) -> bool {
    2 * voters.iter().filter(|id| counts(id)).count() > voters.len()
}

fn position(id: LogId) -> Position {
    (LogIndex(id.index), Term(*id.leader_id))
}

fn stored_position(body: &Bytes) -> Position {
    position(decode("log id", body).expect("the engine has written it"))
}

impl Safety {
    pub(super) fn committed_len(&self) -> usize {
        self.committed.len()
    }

    /// Returns the number of commands up to and including an entry that was applied.
    pub(super) fn commands_through(&self, index: LogIndex) -> usize {
        let entry = self.committed.get(index.0 as usize);
        entry.expect("state machine safety: applied, but not committed").commands
    }

    pub(super) fn on_proposal(&mut self, id: CommandId, command: &Bytes) {
        self.proposals.insert(id, command.clone());
        *self.undecided.entry(command.clone()).or_default() += 1;
    }

    /// Counts one proposal of a command as refused or committed. Returns `false` if none is left.
    fn decide(&mut self, command: &Bytes) -> bool {
        let left = self.undecided.get_mut(command).filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_some()
    }

    /// Log matching: index and term determine an entry, and so all entries before it.
    fn on_entry(&mut self, at: Position, previous: Option<Position>, body: &Bytes) {
        let known = self.entries.entry(at).or_insert_with(|| {
            if let Ok(Content::Membership { halves, .. }) = Content::read(body) {
                self.all_halves.extend(halves);
            }
            Entry { body: body.clone(), previous, synced_by: Voters::new() }
        });
        assert!(known.body == *body, "log matching: there are two entries {at:?}");
        assert!(known.previous == previous, "log matching: {at:?} follows two different entries");
    }

    /// Learns the entries that leave an engine, whose log on disk is `log`.
    pub(super) fn learn<M: Machine>(&mut self, effect: &Effect<M>, log: &Recovered) {
        if let Effect::Send { message: Message::Append { prev, entries, .. }, .. } = effect {
            let mut previous = prev.map(position);
            for entry in entries {
                let at = position(entry.log_id);
                self.on_entry(at, previous.replace(at), &encode(entry));
            }
        }
        let Effect::Persist { records, .. } = effect else { return };
        let mut chain: Vec<Position> = log.purged.iter().map(stored_position).collect();
        chain.extend(log.entries.iter().map(|it| (it.0, it.1)));
        for record in records {
            if let Record::Entry { index, term, body } = record {
                self.on_entry((*index, *term), chain.last().copied(), body);
                chain.push((*index, *term));
            } else if let Record::Truncate { from } = record {
                chain.retain(|it| it.0 < *from);
            } else if let Record::Purge { upto, body } = record {
                chain.retain(|it| it.0 > *upto);
                chain.insert(0, stored_position(body));
                let fits = |next| self.entries[next].previous == Some(chain[0]);
                assert!(
                    chain.get(1).is_none_or(fits),
                    "log matching: a log contradicts its snapshot"
                );
            }
        }
    }

    pub(super) fn on_synced(&mut self, id: NodeId, record: &Record) {
        if let Record::Entry { index, term, .. } = record {
            self.entries.get_mut(&(*index, *term)).expect("it was written").synced_by.insert(id);
        } else if let Record::Vote(body) = record {
            let vote: Vote = decode("vote", body).expect("the engine has written it");
            let (term, candidate) = (Term(vote.leader_id.term), vote.leader_id.voted_for);
            let first = *self.votes.entry((term, id)).or_insert(candidate);
            // A server also stores the winner of the election, whomever it has voted for.
            let has_won = vote.committed || self.leaders.get(&term) == Some(&candidate);
            assert!(
                first == candidate || has_won,
                "election safety: {id:?} votes twice in {term:?}"
            );
        }
    }

    /// Checks an entry that a server treats as committed, and all entries before it.
    fn commit(&mut self, at: Position, known_in: Term) {
        if let Some(known) = self.committed.get(at.0.0 as usize) {
            return assert!(known.term == at.1, "state machine safety: {at:?} replaces a commit");
        }
        let entry = self.entries.get(&at).expect("durability: a committed entry is on no disk");
        if let Some(previous) = entry.previous {
            self.commit(previous, known_in);
        }
        let Entry { body, synced_by, .. } = &self.entries[&at];
        let has_it = |half: &Voters| is_majority(half, |id| synced_by.contains(id));
        let content = Content::read(body).expect("the engine has written it");
        let is_durable = if let Content::Membership { halves, .. } = &content {
            let overlaps =
                self.halves.is_empty() || halves.iter().any(|it| self.halves.contains(it));
            assert!(overlaps, "membership: the voters change without a joint configuration");
            self.voter_changes += usize::from(self.halves.len() > halves.len());
            self.halves.clone_from(halves);
            halves.iter().all(has_it)
        } else {
            // The entry that ends a joint configuration can commit those before it.
            self.halves.iter().any(has_it)
        };
        assert!(is_durable, "durability: {at:?} is committed, but only {synced_by:?} synced it");
        if let Content::Command(command) = content {
            assert!(
                self.decide(&command),
                "proposals: one is committed twice, or although refused"
            );
            self.commands.push((at, command));
        }
        self.committed.push(Committed { term: at.1, known_in, commands: self.commands.len() });
    }

    /// Checks the role, the commit index and the applied index of a server after its turn.
    pub(super) fn check_server<M: Machine>(
        &mut self,
        id: NodeId,
        engine: &Engine<M>,
        seen: &mut Seen,
    ) {
        let status = engine.status();
        let leads = status.role == Role::Leader;
        if leads && self.leaders.get(&status.term) != Some(&id) {
            self.check_new_leader(id, engine);
        }
        if let Some(index) = status.committed
            && let Some(term) = engine.term_at(index)
        {
            let is_new = leads && index.0 as usize >= self.committed.len();
            let by_count = is_new && term != status.term;
            assert!(
                !by_count,
                "commit rule: a leader commits {index:?} of an earlier term by count"
            );
            self.commit((index, term), status.term);
        }
        assert!(status.applied >= seen.applied, "state machine safety: {id:?} goes back");
        seen.applied = status.applied;
        let is_committed = status.applied.is_none_or(|it| (it.0 as usize) < self.committed.len());
        assert!(is_committed, "state machine safety: applied, but not committed");
        // The status lags while a vote is synced, and a membership is applied without an effect.
        if let Some(applied) = engine.machine.applied() {
            self.commit(position(applied), status.term);
        }
    }

    fn check_new_leader<M: Machine>(&mut self, id: NodeId, engine: &Engine<M>) {
        let (term, purged) = (engine.status().term, engine.status().purged);
        let other = self.leaders.insert(term, id);
        assert!(other.is_none(), "election safety: {term:?} has two leaders");
        let has_voted = |voter: &NodeId| self.votes.get(&(term, *voter)) == Some(&id);
        let halves = engine.standing().membership.expect("a leader is a member").halves;
        let is_elected = halves.iter().all(|half| is_majority(half, has_voted));
        assert!(is_elected, "election safety: {id:?} leads without the synced votes of a quorum");
        if let Some(last) = self.committed.iter().rposition(|it| it.known_in < term) {
            let index = LogIndex(last as u64);
            let has_it = engine.term_at(index) == Some(self.committed[last].term);
            assert!(has_it || purged >= Some(index), "leader completeness: {id:?} lacks {index:?}");
        }
    }

    /// Checks what a server applies, and what it answers to clients.
    pub(super) fn check_effect<M: Machine>(
        &mut self,
        id: NodeId,
        engine: &Engine<M>,
        seen: &mut Seen,
        effect: &Effect<M>,
    ) {
        if let Effect::Applied { index, .. } = *effect {
            if let Some(term) = engine.term_at(index) {
                self.commit((index, term), engine.status().term);
            }
        } else if let Effect::Proposed { id, result } = effect {
            let command = self.proposals[id].clone();
            match result {
                Ok(at) => {
                    self.commit(*at, engine.status().term);
                    let is_there =
                        Content::read(&self.entries[at].body) == Ok(Content::Command(command));
                    assert!(is_there, "proposals: {at:?} is not the acknowledged command");
                }
                Err(ProposeError::Unknown) => {}
                Err(_) => assert!(self.decide(&command), "proposals: a commit is refused"),
            }
        } else if let Effect::ReadIndex { id: read, result } = effect {
            let (since, committed) = seen.reads.remove(read).expect("reads: one has two answers");
            let Ok(index) = result else { return };
            assert!(
                index.0 as usize + 1 >= committed,
                "linearizability: {id:?} reads an old state"
            );
            let confirms = |it: &NodeId| *it == id || seen.heard.get(it) >= Some(&since);
            let is_confirmed = self.all_halves.iter().any(|half| is_majority(half, confirms));
            assert!(is_confirmed, "linearizability: {id:?} answers a read without a quorum");
        }
    }
}
