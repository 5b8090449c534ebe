//! Problems of damaged and stalled storage.

use super::{Found, Severity, names};
use crate::node::ailment::Ailment;
use crate::node::repair_io::StorageHealth;
use crate::node::request::NodeStatus;

impl Found {
    pub(super) fn in_storage(&mut self, status: &NodeStatus) {
        let nodes = |has: fn(&StorageHealth) -> bool| {
            let found = status.observed.storage.iter().filter(|it| has(it.1));
            let found: Vec<_> = found.map(|it| it.0.clone()).collect();
            (!found.is_empty()).then(|| names(&found))
        };
        if let Some(nodes) = nodes(|it| it.lacks_snapshot) {
            self.add(
                ("storage_damaged", Severity::Critical),
                format!("the snapshot of {nodes} is lost, and has to come from another server"),
                "start the other servers; if none has a snapshot, restore a backup",
            );
        }
        if let Some(nodes) = nodes(|it| it.is_damaged && !it.lacks_snapshot) {
            let text = format!("data on {nodes} is damaged, and is being repaired");
            self.add(("storage_damaged", Severity::Warning), text, Ailment::Damaged.remedy());
        }
        if let Some(nodes) = nodes(|it| it.is_stalled) {
            let text =
                format!("reading or writing the data directory makes no progress on {nodes}");
            self.add(("disk_stalled", Severity::Critical), text, Ailment::StorageStalled.remedy());
        }
        if let Some(nodes) = nodes(|it| it.is_unchecked) {
            self.add(
                ("storage_unchecked", Severity::Warning),
                format!("some files on {nodes} cannot be read, so damage would go unnoticed"),
                "its log names the file and the error: correct the permissions or the mount before \
                 the node restarts",
            );
        }
        if let Some(nodes) = nodes(|it| it.has_gap && it.is_gap_final) {
            self.add(
                ("history_lost", Severity::Warning),
                format!("the execution history on {nodes} has a gap, and no server offers a copy"),
                "start any absent server, and upgrade any of version 0.6.0. Jobs continue, but \
                 past runs may look as if they had not run: check that before a rerun",
            );
        }
        if let Some(nodes) = nodes(|it| it.differs) {
            self.add(
                ("servers_differ", Severity::Critical),
                format!("{nodes} and another server have different data, and no majority agrees"),
                "start any absent server. Otherwise compare `cronclave backup` of each server, and \
                 replace the one that is wrong",
            );
        }
    }
}
