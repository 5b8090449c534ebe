//! The checker `last copies`: no repair loses a record that any server still had after the last
//! damage to a history. At the end each server has it, unless a limit or a user has deleted it.

use std::collections::BTreeSet;

use cronclave_core::id::ExecutionId;
use cronclave_disk::history::open_at;

use super::Sim;
use super::history_queries::all_rows;
use super::machine::{DATA_DIR, host_name};

const CHECKER: &str = "last copies";

/// The records that have survived damage.
#[derive(Debug, Default)]
pub(super) struct LastCopies {
    records: BTreeSet<ExecutionId>,
    /// Whether no running server of a cluster was left with an undamaged history.
    pub(super) may_have_gap: bool,
}

impl Sim {
    /// Reads the histories on the disks of all servers, after one of them was damaged.
    pub(super) fn note_last_copies(&mut self) {
        self.end_checks.last_copies.records.clear();
        for machine in self.machines.iter().filter(|it| it.config.is_server() && !it.has_left) {
            if let Ok((store, _)) = open_at(&machine.fs.copy().path(DATA_DIR), machine.history) {
                self.end_checks.last_copies.records.extend(all_rows(&store).iter().map(|it| it.id));
            }
        }
        let mut undamaged = self.machines.iter().filter(|it| !it.harm.is_any);
        if self.options.servers >= 3 && undamaged.all(|it| it.store().is_none()) {
            self.end_checks.last_copies.may_have_gap = true;
            self.checkers.let_histories_differ();
        }
    }

    pub(super) fn check_last_copies(&mut self, host: usize) {
        let LastCopies { records, .. } = &self.end_checks.last_copies;
        let is_judged = !records.is_empty() && self.checkers.has_log();
        let Some(store) = self.machines[host].store().filter(|_| is_judged) else { return };
        let own: BTreeSet<_> = all_rows(store).iter().map(|it| it.id).collect();
        let kept = Vec::from_iter(records.iter().filter(|id| self.checkers.is_record_kept(**id)));
        self.own_checks.compared(CHECKER, kept.len() as u64);
        if let Some(id) = kept.iter().find(|id| !own.contains(id)) {
            let text = format!("{} lacks the record of {id}, which a server had", host_name(host));
            self.violated(CHECKER, &text);
        }
    }
}
