//! Copies of data directories that start beside their originals, and the checker `copies`: while
//! the original keeps its sessions, no node accepts the copy, and the copy starts no process and
//! keeps its data.
//!
//! The other checkers know one machine for each node id, so they are not shown the copy.

use cronclave_core::node::io::Event;

use super::Sim;
use super::machine::host_name;
use super::sessions::host_of;
use crate::check::coverage::Situation;
use crate::check::observations::Observation;

const CHECKER: &str = "copies";

impl Sim {
    /// Starts a node on the spare `to` with a copy of the disk of `from`, unless the spare is used.
    pub(super) fn start_copy(&mut self, from: usize, to: usize) {
        if self.machines[to].boots == 0 && self.machines[from].host.is_some() {
            let image = self.machines[from].image();
            self.machines[from].address.had_copy = true;
            self.machines[to].take_copy(image);
            self.boot(to);
        }
    }

    /// Ends the node on a machine with a copy, and deletes the copy.
    pub(super) fn delete_copy(&mut self, host: usize) {
        if self.machines[host].is_copy() {
            self.exit(host, "the copy is deleted");
            self.machines[host].delete_copy();
        }
    }

    /// Checks an observation. Returns whether it is one of a copy.
    pub(super) fn check_copies(&mut self, seen: &Observation<'_>) -> bool {
        let Some(host) = seen.host() else { return false };
        if !self.machines[host].is_copy() {
            if let Observation::Event { event: Event::MemberUp { name, addr }, .. } = seen
                && let Some(peer) = addr.parse().ok().and_then(host_of)
                && self.machines[peer].is_copy()
            {
                let text = format!("{} accepts the copy of {name} at {addr}", host_name(host));
                self.violated(CHECKER, &text);
            }
            return false;
        }
        self.own_checks.compared(CHECKER, 1);
        if let Observation::Event { event: Event::Refused(_), .. } = seen {
            self.checkers.note(Situation::CopyRejected);
        } else if let Observation::Started(start) = seen {
            self.violated(CHECKER, &format!("the copy starts {}", start.execution));
        } else if let Observation::Halted { reason, .. } = seen {
            self.violated(CHECKER, &format!("the copy halts: {reason}"));
        }
        true
    }

    /// A node is about to move its data aside. Neither a copy nor its original may.
    pub(super) fn check_data_kept(&mut self, host: usize, reason: &str) {
        let id = self.machines[host].config.id();
        if self.machines.iter().any(|machine| machine.is_copy() && machine.config.id() == id) {
            let text = format!("{} gives up its data because of a copy: {reason}", host_name(host));
            self.violated(CHECKER, &text);
        }
    }
}
