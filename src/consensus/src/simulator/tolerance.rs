//! Measures how many servers a cluster can lose: [`tolerated_losses`].

use std::time::Duration;

use super::cluster::Cluster;
use super::runs::{Failure, check_size};
use super::setup::Setup;
use super::trace::{Note, Trace};
use super::workload::Workload;

/// A cluster counts as stopped if it commits nothing in this time. An election takes half a second.
const STOPPED_AFTER: Duration = Duration::from_secs(4);

/// Milliseconds after which each running server gets another command.
const PROPOSE_EVERY: u64 = 200;

/// Returns how many of 1 to 7 voters can be lost while the others still commit commands.
///
/// The cluster loses one leader after the other until it stops. The seed chooses whether each one
/// crashes, or is cut off and goes on getting commands. Then the cluster has to continue when a
/// single server returns, and all servers have to agree when the others are back too.
///
/// # Errors
/// If the cluster does not start or does not continue, and as [`run`](super::run).
pub fn tolerated_losses<W: Workload>(
    workload: W,
    servers: usize,
    seed: u64,
) -> Result<usize, Failure> {
    let setup = Setup::plain(check_size(servers, seed)?, servers, seed);
    Cluster::new(setup, workload, Trace::Events(Vec::new())).catch_failure(Cluster::lose_leaders)
}

impl<W: Workload> Cluster<W> {
    fn lose_leaders(&mut self) -> usize {
        self.start_all();
        let mut lost = Vec::new();
        while self.commits() {
            let leader = self.leader();
            assert!(!lost.contains(&leader), "quorum: a server that is cut off commits");
            self.slots().for_each(|other| self.sever(leader, other));
            // A single server needs no network.
            if self.setup.servers == 1 || self.chance.below(2) == 0 {
                self.stop(leader, true);
                self.servers[leader].disk.log.crash(|_| 0..0);
            }
            lost.push(leader);
        }
        // The server that was lost first has the oldest log.
        let (back, away) = lost.split_first().expect("progress: a whole cluster commits nothing");
        for other in self.slots().filter(|other| !away.contains(other)) {
            (self.links[*back][other].is_cut, self.links[other][*back].is_cut) = (false, false);
        }
        self.start(*back);
        self.connect();
        assert!(self.commits(), "progress: the cluster stays stopped although a server is back");
        self.heal_all();
        assert!(self.check_progress(), "progress: the servers that return do not catch up");
        away.len()
    }

    /// Proposes commands to all running servers. Returns whether any of them is acknowledged.
    fn commits(&mut self) -> bool {
        let (first, known) = (self.safety.proposals.len() as u64, self.notes.len());
        let is_new = |note: &Note| matches!(note, Note::Proposed(id, Ok(_)) if id.seq >= first);
        let end = self.now + STOPPED_AFTER;
        while self.now < end {
            self.slots().for_each(|slot| self.propose(slot, 0));
            if self.run_until(PROPOSE_EVERY, &|it| it.notes[known..].iter().any(|it| is_new(&it.1)))
            {
                return true;
            }
        }
        false
    }
}
