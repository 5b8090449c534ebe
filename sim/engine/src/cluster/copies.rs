//! Copies of data directories that start beside their originals.

use super::Sim;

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
}
