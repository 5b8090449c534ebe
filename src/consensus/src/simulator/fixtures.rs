//! A simple workload, a random generator and a model of the log.

use bytes::Bytes;

use super::workload::Workload;
use crate::codec::record::{Record, Recovered};
use crate::codec::{DecodeError, decode, encode};
use crate::id::{LogIndex, Term};
use crate::raft::Machine;

/// Replicated state: a list of all payloads in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally(pub Vec<Bytes>);

impl Machine for Tally {
    type Reply = usize;

    fn apply(&mut self, _: LogIndex, _: Term, payload: &[u8]) -> usize {
        self.0.push(Bytes::copy_from_slice(payload));
        self.0.len()
    }

    fn snapshot(&self) -> Bytes {
        encode(&self.0)
    }

    fn restore(data: &[u8]) -> Result<Self, DecodeError> {
        decode("tally", data).map(Self)
    }
}

/// The workload of the fuzzer and the unit tests: numbered texts, which a [`Tally`] lists.
#[derive(Debug, Default)]
pub struct Texts {
    proposed: usize,
    committed: usize,
}

impl Workload for Texts {
    type Machine = Tally;

    fn command(&mut self, _: u64, len: usize) -> Bytes {
        self.proposed += 1;
        format!("{:len$}", self.proposed - 1).into()
    }

    fn check(&mut self, command: &[u8], reply: &usize, state: &Tally) -> Result<(), String> {
        self.committed += 1;
        match *reply == self.committed && state.0.last().is_some_and(|last| last == command) {
            true => Ok(()),
            false => Err(format!("command {} is not the last one in the list", self.committed)),
        }
    }
}

/// SplitMix64 generator, independent of those of the engines.
pub(crate) struct Chance(pub(crate) u64);

impl Chance {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// Applies a record to the simulated disk.
pub(crate) fn keep(disk: &mut Recovered, record: Record) {
    match record {
        Record::Vote(vote) => disk.vote = Some(vote),
        Record::Entry { index, term, body } => disk.entries.push((index, term, body)),
        Record::Truncate { from } => disk.entries.retain(|(index, ..)| *index < from),
        Record::Purge { upto, body } => {
            disk.purged = Some(body);
            disk.entries.retain(|(index, ..)| *index > upto);
        }
        Record::Reset { .. } => disk.entries.clear(),
        Record::Committed(id) => disk.committed = Some(id),
        Record::Doubt(doubt) => disk.doubt = Some(doubt),
        Record::Settled => disk.doubt = None,
        Record::Local(fact) => disk.locals.push(fact),
        Record::Checkpoint(all) => (disk.checkpoint, disk.locals) = (Some(all), Vec::new()),
    }
}
