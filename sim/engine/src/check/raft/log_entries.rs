//! All entries that were ever written to any disk, each stored once: [`LogEntries`].

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use cronclave_core::consensus::Content;
use cronclave_core::id::{LogIndex, NodeId, Term};

/// Term and content of an entry: together with the index they identify it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) term: Term,
    pub(crate) hash: u64,
}

impl fmt::Debug for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the one of term {}", self.term)
    }
}

/// Formats an entry with its index.
pub(crate) fn say_entry(entry: Option<(LogIndex, Mark)>) -> String {
    entry.map_or_else(
        || "nothing".to_owned(),
        |(at, mark)| format!("entry {at} of term {}", mark.term),
    )
}

/// The entry before another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prev {
    /// There is none: this is the first entry.
    Start,
    /// An entry of this term.
    Term(Term),
    /// Unknown, because it was purged.
    Unknown,
}

/// A Raft configuration: voters and learners. A joint configuration has two halves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Config {
    pub(crate) halves: Vec<BTreeSet<NodeId>>,
    pub(crate) learners: BTreeSet<NodeId>,
}

impl Config {
    /// Returns whether these are its voters.
    pub(crate) fn is_of(&self, voters: &BTreeSet<NodeId>, is_joint: bool) -> bool {
        match &self.halves[..] {
            [all] => !is_joint && all == voters,
            [one, two] => {
                is_joint
                    && voters.len() == one.union(two).count()
                    && one.union(two).all(|id| voters.contains(id))
            }
            _ => false,
        }
    }
}

/// The content of an entry.
#[derive(Clone, Debug)]
pub(crate) enum Work {
    /// Nothing that has to be applied.
    None,
    /// A command for the state machine.
    Command(Bytes),
    /// A change of the Raft configuration.
    Config(Arc<Config>),
    /// The content cannot be read.
    Broken,
}

/// An entry as it was first seen.
#[derive(Clone, Debug)]
struct Variant {
    mark: Mark,
    prev: Prev,
    work: Work,
}

/// How an entry compares with the first one of the same index and term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// No entry of this index and term was seen before.
    New,
    /// Both entries are equal.
    Same,
    /// The contents differ.
    OtherBody,
    /// The entries before them differ.
    OtherPrev(Prev),
}

/// All entries, by index. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct LogEntries {
    slots: Vec<Vec<Variant>>,
}

impl LogEntries {
    /// Adds an entry of a log, and compares it.
    pub(crate) fn add(
        &mut self,
        index: LogIndex,
        mark: Mark,
        prev: Prev,
        body: &[u8],
    ) -> Comparison {
        let at = usize::try_from(index.0).expect("a simulated log fits into memory");
        if self.slots.len() <= at {
            self.slots.resize_with(at + 1, Vec::new);
        }
        let slot = &mut self.slots[at];
        let Some(known) = slot.iter_mut().find(|known| known.mark.term == mark.term) else {
            let work = match Content::read(body) {
                Ok(Content::Blank) => Work::None,
                Ok(Content::Command(bytes)) => Work::Command(bytes),
                Ok(Content::Membership { halves, learners }) => {
                    Work::Config(Arc::new(Config { halves, learners }))
                }
                Err(_) => Work::Broken,
            };
            slot.push(Variant { mark, prev, work });
            return Comparison::New;
        };
        if known.mark != mark {
            return Comparison::OtherBody;
        }
        match (known.prev, prev) {
            (_, Prev::Unknown) => Comparison::Same,
            (Prev::Unknown, _) => {
                known.prev = prev;
                Comparison::Same
            }
            (before, _) if before == prev => Comparison::Same,
            (before, _) => Comparison::OtherPrev(before),
        }
    }

    fn find(&self, index: LogIndex, mark: Mark) -> Option<&Variant> {
        let slot = self.slots.get(usize::try_from(index.0).ok()?)?;
        slot.iter().find(|known| known.mark == mark)
    }

    /// Returns the Raft configuration in this entry.
    pub(crate) fn config(&self, index: LogIndex, mark: Mark) -> Option<&Arc<Config>> {
        match self.find(index, mark).map(|known| &known.work) {
            Some(Work::Config(config)) => Some(config),
            Some(Work::None | Work::Command(_) | Work::Broken) | None => None,
        }
    }

    /// Returns all Raft configurations from `index` on that were ever written to a disk.
    pub(crate) fn configs_from(&self, index: LogIndex) -> impl Iterator<Item = &Arc<Config>> {
        let from = usize::try_from(index.0).unwrap_or(usize::MAX).min(self.slots.len());
        self.slots[from..].iter().flatten().filter_map(|known| match &known.work {
            Work::Config(config) => Some(config),
            Work::None | Work::Command(_) | Work::Broken => None,
        })
    }

    /// Returns the content of an entry; `None` if it was never seen.
    pub(crate) fn content(&self, index: LogIndex, mark: Mark) -> Option<Work> {
        self.find(index, mark).map(|known| known.work.clone())
    }

    /// Returns term and content of all entries that were ever written with this index.
    pub(crate) fn all_at(&self, index: LogIndex) -> impl Iterator<Item = (Term, &Work)> {
        let slot = usize::try_from(index.0).ok().and_then(|at| self.slots.get(at));
        slot.into_iter().flatten().map(|known| (known.mark.term, &known.work))
    }
}

/// Returns a hash of an entry's content. Different entries of one index and term have different
/// hashes in practice.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
    let mix = |hash: u64, word: u64| {
        let mixed = (hash ^ word).wrapping_mul(FACTOR);
        mixed ^ (mixed >> 29)
    };
    let (words, rest) = bytes.as_chunks::<8>();
    let hash =
        words.iter().fold(bytes.len() as u64, |hash, word| mix(hash, u64::from_le_bytes(*word)));
    let rest = rest.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte));
    mix(mix(hash, rest), FACTOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: LogIndex = LogIndex(1);

    fn mark(term: u64, body: &[u8]) -> Mark {
        Mark { term: Term(term), hash: hash(body) }
    }

    #[test]
    fn an_entry_is_met_once_and_compared_from_then_on() {
        let mut entries = LogEntries::default();
        let body = Content::Command(Bytes::from_static(b"x")).write(ONE, Term(1)).unwrap();
        let mark = mark(1, &body);
        let mut add = |mark, prev| entries.add(ONE, mark, prev, &body);
        assert_eq!(add(mark, Prev::Unknown), Comparison::New);
        assert_eq!(add(mark, Prev::Term(Term(1))), Comparison::Same);
        assert_eq!(add(mark, Prev::Unknown), Comparison::Same);
        let before = Prev::Term(Term(1));
        assert_eq!(add(mark, Prev::Term(Term(2))), Comparison::OtherPrev(before));
        assert_eq!(add(Mark { hash: 7, ..mark }, before), Comparison::OtherBody);
        assert_eq!(add(Mark { term: Term(2), hash: 7 }, before), Comparison::New);
        assert!(matches!(entries.content(ONE, mark), Some(Work::Command(_))));
        assert_eq!(entries.all_at(ONE).count(), 2);
    }

    #[test]
    fn bodies_that_differ_anywhere_have_other_hashes() {
        let body = [5_u8; 21];
        let mut hashes = BTreeSet::from([hash(&body), hash(&body[..20]), hash(&[])]);
        for at in 0..body.len() {
            let mut other = body;
            other[at] ^= 1;
            hashes.insert(hash(&other));
        }
        assert_eq!(hashes.len(), 24);
    }
}
