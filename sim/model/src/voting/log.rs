//! Sets of servers, memberships and logs, in a few bytes each.

use std::fmt;

use cronclave_consensus::id::{LogIndex, Term};
use cronclave_consensus::raft::Reach;

/// Greatest number of servers, so that a set of them fits into four bits.
pub(super) const SERVERS_MAX: usize = 4;

/// Greatest number of entries in a log.
pub(super) const LOG_LEN_MAX: usize = 12;

/// Number of a server, from 0.
pub(super) type Id = u8;

/// The term of the last entry of a log, and its length. This orders logs as Raft does.
pub(super) type End = (u8, u8);

/// A set of servers, with a bit for each.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Set(pub(super) u8);

impl Set {
    /// Returns the servers below `count`.
    pub(super) fn first(count: u8) -> Self {
        Self((1 << count) - 1)
    }

    pub(super) fn has(self, id: Id) -> bool {
        self.0 >> id & 1 == 1
    }

    pub(super) fn with(self, id: Id) -> Self {
        Self(self.0 | 1 << id)
    }

    pub(super) fn without(self, id: Id) -> Self {
        Self(self.0 & !(1 << id))
    }

    pub(super) fn includes(self, other: Self) -> bool {
        other.0 & !self.0 == 0
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn ids(self) -> impl Iterator<Item = Id> {
        (0..SERVERS_MAX as Id).filter(move |id| self.has(*id))
    }

    pub(super) fn filter(self, keeps: impl Fn(Id) -> bool) -> Self {
        self.ids().filter(|id| keeps(*id)).fold(Self(0), Self::with)
    }

    pub(super) fn subsets(self) -> impl Iterator<Item = Self> {
        (0..=self.0).map(Self).filter(move |it| self.includes(*it))
    }

    fn is_majority_of(self, all: Self) -> bool {
        2 * (self.0 & all.0).count_ones() > all.0.count_ones()
    }
}

impl fmt::Debug for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.ids()).finish()
    }
}

/// The voters and learners. Outside of a change, `old` and `new` are the same voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Membership {
    pub(super) old: Set,
    pub(super) new: Set,
    /// Voters and learners.
    pub(super) all: Set,
}

impl Membership {
    pub(super) fn voters(self) -> Set {
        Set(self.old.0 | self.new.0)
    }

    pub(super) fn is_joint(self) -> bool {
        self.old != self.new
    }

    pub(super) fn is_quorum(self, servers: Set) -> bool {
        servers.is_majority_of(self.old) && servers.is_majority_of(self.new)
    }
}

/// A log entry: four bits each for its term and for the sets of its membership, if it has one.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Entry(pub(super) u16);

impl Entry {
    pub(super) fn new(term: u8, membership: Option<Membership>) -> Self {
        let Membership { old, new, all } = membership.unwrap_or_default();
        Self(u16::from_be_bytes([term << 4 | old.0, new.0 << 4 | all.0]))
    }

    pub(super) fn term(self) -> u8 {
        (self.0 >> 12) as u8
    }

    pub(super) fn membership(self) -> Option<Membership> {
        let set = |shift: u16| Set((self.0 >> shift & 15) as u8);
        (!set(0).is_empty()).then(|| Membership { old: set(8), new: set(4), all: set(0) })
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.term())?;
        match self.membership() {
            Some(it) if it.is_joint() => write!(f, ":{:?}->{:?} of {:?}", it.old, it.new, it.all),
            Some(it) => write!(f, ":{:?} of {:?}", it.old, it.all),
            None => Ok(()),
        }
    }
}

/// A log. The places after its end are zero.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Log {
    entries: [Entry; LOG_LEN_MAX],
    len: u8,
}

impl Log {
    pub(super) fn len(&self) -> u8 {
        self.len
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries[..self.len as usize]
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.entries[self.len as usize] = entry;
        self.len += 1;
    }

    /// Returns the first `len` entries.
    pub(super) fn prefix(mut self, len: u8) -> Self {
        self.len = self.len.min(len);
        self.entries[self.len as usize..].fill(Entry(0));
        self
    }

    /// Returns the number of entries with which both logs begin.
    pub(super) fn common(&self, other: &Self) -> u8 {
        self.entries().iter().zip(other.entries()).take_while(|(a, b)| a == b).count() as u8
    }

    pub(super) fn starts_with(&self, other: &Self) -> bool {
        self.common(other) == other.len
    }

    /// Returns the length of the shortest prefix that ends in the same term as the whole log.
    pub(super) fn begin_of_term(&self) -> u8 {
        let last = self.entries().last().map(|it| it.term());
        (1..=self.len())
            .find(|len| Some(self.entries()[*len as usize - 1].term()) == last)
            .unwrap_or(0)
    }

    pub(super) fn end(&self) -> End {
        (self.entries().last().map_or(0, |it| it.term()), self.len)
    }

    /// Returns the term and the index of the last of the first `len` entries.
    pub(super) fn position(&self, len: u8) -> Option<(Term, LogIndex)> {
        let index = len.checked_sub(1)?;
        Some((Term(self.entries()[index as usize].term().into()), LogIndex(index.into())))
    }

    /// Returns the memberships with their indexes, the last one first.
    pub(super) fn memberships(&self) -> impl Iterator<Item = (u8, Membership)> {
        let entries = self.entries().iter().enumerate().rev();
        entries.filter_map(|(index, entry)| Some((index as u8, entry.membership()?)))
    }

    /// Returns the last membership, which has no servers if the log is empty.
    pub(super) fn membership(&self) -> Membership {
        self.memberships().next().map(|(_, it)| it).unwrap_or_default()
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries().fmt(f)
    }
}

/// Returns the end of a log in the form of the engine.
pub(super) fn reach((term, len): End) -> Reach {
    let upto = |index: u8| Reach::Upto(Term(term.into()), LogIndex(index.into()));
    len.checked_sub(1).map_or(Reach::Empty, upto)
}
