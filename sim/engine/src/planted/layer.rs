//! Faults around a node that is as it ships, and faults of the simulator itself: [`Layer`].
//!
//! The simulated world asks the layer, at the places that its methods name, whether to do the wrong
//! thing.
//!
//! Three faults belong to the simulator and not to the product: no faults, no acknowledgements, and
//! a checker that complains about a hundredth of all runs for nothing.

use std::time::Duration;

use bytes::Bytes;
use cronclave_core::codec::encode;
use cronclave_core::codec::record::Record;
use cronclave_core::decoding::decode_envelope;
use cronclave_core::history::change::Change;
use cronclave_core::id::Term;
use cronclave_core::node::message::Message;
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError};

use super::Mutant;

cronclave_core::faults! {
    /// A fault around the node, or in the simulator.
    pub enum WorldFault {
        /// Votes are never written, so a node that restarts has forgotten them.
        VotesForgotten = "votes-forgotten",
        /// A write is reported as durable as soon as it is handed over.
        EarlyCompletion = "early-completion",
        /// A snapshot is reported as durable, and the log purged behind it, while it is in the
        /// cache: a crash loses it.
        SnapshotUnsynced = "snapshot-unsynced",
        /// A node whose disk was wiped comes back under its old identity, and hides how far its log
        /// goes, by which the others would notice.
        OldIdentity = "old-identity",
        /// Every process is started twice.
        StartedTwice = "started-twice",
        /// The record of an ended execution never reaches the history of a node.
        RowDropped = "row-dropped",
        /// A linearizable read is carried out as a stale one.
        StaleReads = "stale-reads",
        /// A node that restarts does nothing for 40 seconds.
        SlowToReturn = "slow-to-return",
        /// No fault of the plan is carried out.
        NoFaults = "no-faults",
        /// No client ever gets the acknowledgement of a write.
        NoAcknowledgements = "no-acknowledgements",
        /// A checker complains about a hundredth of all seeds, whatever happens.
        Canary = "canary",
    }
}

/// The canary complains about one in so many seeds.
const CANARY_PERIOD: u64 = 100;

/// What surrounds the nodes of a simulation. A world asks it what to do, and unless a fault is
/// planted there, each answer is the right thing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Layer(pub Option<Mutant>);

impl Layer {
    fn is(self, fault: WorldFault) -> bool {
        self.0 == Some(Mutant::World(fault))
    }

    /// The disk: what reaches it of a group of records.
    pub fn records(self, mut records: Vec<Record>) -> Vec<Record> {
        if self.is(WorldFault::VotesForgotten) {
            records.retain(|record| !matches!(record, Record::Vote(_)));
        }
        records
    }

    /// The disk: whether the node is told that a write is durable when it is handed over, and not
    /// when it is synced.
    pub fn completes_early(self) -> bool {
        self.is(WorldFault::EarlyCompletion)
    }

    /// The disk: whether no snapshot is ever synced, so that a loss of power takes every one that
    /// was built or installed since the node's start, whatever the node was told.
    pub fn loses_snapshots(self) -> bool {
        self.is(WorldFault::SnapshotUnsynced)
    }

    /// The disk: whether a node whose disk is wiped keeps its incarnation and the count of its
    /// boots, and so its id.
    pub fn keeps_identity(self) -> bool {
        self.is(WorldFault::OldIdentity)
    }

    /// The network: what leaves a node of a frame.
    pub fn frame(self, payload: Bytes) -> Bytes {
        if !self.is(WorldFault::OldIdentity) {
            return payload;
        }
        let Ok(mut envelope) = decode_envelope(&payload) else { return payload };
        for message in &mut envelope.messages {
            if let Message::Hello(hello) = message {
                // Nothing goes back behind this.
                hello.footing.term = Term(u64::MAX);
            }
        }
        encode(&envelope)
    }

    /// The machine: how long a node does nothing after its first turn, at its start number `boots`.
    pub fn stalls(self, boots: u64) -> Duration {
        Duration::from_secs(if boots > 1 && self.is(WorldFault::SlowToReturn) { 40 } else { 0 })
    }

    /// The executor: how often it starts the process of one order.
    pub fn starts(self) -> usize {
        if self.is(WorldFault::StartedTwice) { 2 } else { 1 }
    }

    /// The history: what reaches its store of the changes of one output.
    pub fn changes<I>(self, mut changes: Vec<(I, Change)>) -> Vec<(I, Change)> {
        if self.is(WorldFault::RowDropped) {
            changes.retain(|(_, change)| !matches!(change, Change::Put(_)));
        }
        changes
    }

    /// The clients: what reaches the node of a request.
    pub fn request(self, request: Request) -> Request {
        if !self.is(WorldFault::StaleReads) {
            return request;
        }
        match request {
            Request::Read(_) => Request::Read(Consistency::Stale),
            Request::Executions { job, select, .. } => {
                Request::Executions { job, select, consistency: Consistency::Stale }
            }
            other @ (Request::Write(_)
            | Request::WriteBy(..)
            | Request::Transaction(..)
            | Request::ExecutionsAs(..)
            | Request::Members
            | Request::Status
            | Request::Leave
            | Request::Remove { .. }
            | Request::HandOver { .. }
            | Request::Output { .. }) => other,
        }
    }

    /// The clients of the workload: what reaches them of a reply.
    pub fn reply(self, reply: Reply) -> Reply {
        let is_hidden =
            self.is(WorldFault::NoAcknowledgements) && matches!(reply, Reply::Written(_));
        if is_hidden { Reply::Failed(RequestError::Unknown) } else { reply }
    }

    /// The simulator: whether the faults of the plan are left out.
    pub fn spares_faults(self) -> bool {
        self.is(WorldFault::NoFaults)
    }

    /// The simulator: whether the checker `canary` complains about the run of this seed.
    pub fn complains_of(self, seed: u64) -> bool {
        // A plain remainder would strike at the same seeds in every campaign that counts from 1.
        let mixed = (seed ^ (seed >> 31)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        self.is(WorldFault::Canary) && mixed.is_multiple_of(CANARY_PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cronclave_core::id::{JobName, LogIndex};
    use cronclave_core::state::command_result::Applied;

    fn vote() -> Record {
        Record::Vote(Bytes::new())
    }

    fn with(fault: WorldFault) -> Layer {
        Layer(Some(Mutant::World(fault)))
    }

    #[test]
    fn each_does_one_thing_wrong_and_no_other_does_it() {
        let records = || vec![vote(), Record::Settled];
        let read = || Request::Read(Consistency::Linearizable);
        let written = || Reply::Written(Box::new(Applied::SettingsChanged));
        for mutant in Mutant::all().map(Some).chain([None]) {
            let layer = Layer(mutant);
            let hides = matches!(layer.reply(written()), Reply::Failed(RequestError::Unknown));
            let wrongs = [
                (layer.records(records()) != records(), WorldFault::VotesForgotten),
                (layer.completes_early(), WorldFault::EarlyCompletion),
                (layer.loses_snapshots(), WorldFault::SnapshotUnsynced),
                (layer.keeps_identity(), WorldFault::OldIdentity),
                (layer.starts() != 1, WorldFault::StartedTwice),
                (layer.request(read()) != read(), WorldFault::StaleReads),
                (layer.spares_faults(), WorldFault::NoFaults),
                (hides, WorldFault::NoAcknowledgements),
                ((0..1_000).any(|seed| layer.complains_of(seed)), WorldFault::Canary),
            ];
            for (is_wrong, culprit) in wrongs {
                let is_planted = mutant == Some(Mutant::World(culprit));
                assert_eq!(is_wrong, is_planted, "{mutant:?} and {culprit:?}");
            }
        }
    }

    #[test]
    fn forgotten_votes_leave_everything_else_in_its_order() {
        let layer = with(WorldFault::VotesForgotten);
        let entry = |index| Record::Truncate { from: LogIndex(index) };
        let records = vec![entry(1), vote(), entry(2)];
        assert_eq!(layer.records(records), [entry(1), entry(2)]);
    }

    #[test]
    fn a_dropped_row_takes_no_other_change_with_it() {
        let layer = with(WorldFault::RowDropped);
        let changes = vec![(1, Change::Forget(JobName::new("tick").unwrap()))];
        assert_eq!(layer.changes(changes.clone()), changes);
    }

    #[test]
    fn the_canary_sings_for_a_hundredth_of_the_seeds_and_early() {
        let layer = with(WorldFault::Canary);
        let sung = (1..=10_000).filter(|&seed| layer.complains_of(seed)).count();
        assert!((70..=130).contains(&sung), "{sung}");
        assert!((1..=200).any(|seed| layer.complains_of(seed)));
    }
}
