//! The checker `last copies`: no repair loses a record that any server still had after the last
//! damage to a history. At the end each server has it, unless a limit or a user has deleted it.

use std::collections::BTreeSet;

use cronclave_core::id::ExecutionId;

use super::history_queries::all_rows;
use super::sink::Sink;
use super::view::View;
use crate::words::host_name;

const CHECKER: &str = "last copies";

/// The records that have survived damage.
#[derive(Debug, Default)]
pub(crate) struct LastCopies {
    records: BTreeSet<ExecutionId>,
    /// Whether no running server of a cluster was left with an undamaged history.
    pub(crate) may_have_gap: bool,
}

impl LastCopies {
    /// Reads the histories on the disks of all servers, after one of them was damaged. Returns
    /// whether no undamaged one is left, so that they may differ from now on.
    pub(crate) fn on_damage(&mut self, view: &View<'_>) -> bool {
        self.records.clear();
        for (host, machine) in view.machines().enumerate() {
            if machine.config.is_server()
                && !machine.has_left
                && let Some(store) = view.copy_of_history(host)
            {
                self.records.extend(all_rows(&store).iter().map(|it| it.id));
            }
        }
        let mut undamaged = view.machines().filter(|it| !it.disk.is_damaged);
        let is_gone = view.options.servers >= 3
            && undamaged.all(|it| it.node.and_then(|node| node.history).is_none());
        self.may_have_gap |= is_gone;
        is_gone
    }

    pub(crate) fn check(&self, view: &View<'_>, sink: &mut Sink, host: usize) {
        let records = &self.records;
        let is_judged = !records.is_empty() && view.log.has_log();
        let Some(store) =
            view.machine(host).node.and_then(|node| node.history).filter(|_| is_judged)
        else {
            return;
        };
        let own: BTreeSet<_> = all_rows(store).iter().map(|it| it.id).collect();
        let kept = Vec::from_iter(records.iter().filter(|id| view.log.is_record_kept(**id)));
        sink.compared(CHECKER, kept.len() as u64);
        if let Some(id) = kept.iter().find(|id| !own.contains(id)) {
            let text = format!("{} lacks the record of {id}, which a server had", host_name(host));
            sink.violated(CHECKER, &text);
        }
    }
}
