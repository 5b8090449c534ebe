//! The feature `from-backup`: an empty server restores a backup, as the API does it.

use std::error::Error;
use std::time::Duration;

use cronclave_core::jobs::access::{AccessChange, Rank, Role};
use cronclave_core::node::config::NodeRole;
use cronclave_core::node::request::{Request, Transaction, Write};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;

use super::{FOLLOWS_WITHIN, STEP, Stage};
use crate::check::clients::transactions::backup_of;
use crate::cluster::clients::{Requester, author};
use crate::cluster::{Event, Sim};
use crate::plan::FROM_BACKUP;

/// How often the operator looks at the new cluster, and the most looks until it is restored.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const LOOKS_MAX: u32 = 120;

impl Sim {
    /// Returns whether a backup is all that is left. It has neither keys nor time zone rules here.
    pub(super) fn has_only_backup(&self) -> bool {
        let features = &self.options.features;
        features.get(FROM_BACKUP) > 0 && features.get("zone-rules") == 0 && !self.has_certificates()
    }

    /// Bootstraps a cluster of one server, on the machine of an old one.
    pub(super) fn begin_restore(&mut self, host: usize, incarnation: u64) {
        let machine = &mut self.machines[host];
        machine.wipe(incarnation);
        (machine.config.role, machine.config.join) =
            (NodeRole::Server { bootstrap_expect: 1 }, Vec::new());
        machine.holds_level = false;
        machine.fs.set_faults(machine.disk_faults.of_files());
        self.boot(host);
        self.after(LOOK_EVERY, Event::Disaster(Stage::Restore(host, LOOKS_MAX)));
    }

    /// Sends the next request of the restore: first the backup, and then the one for the agents.
    pub(super) fn continue_restore(
        &mut self,
        host: usize,
        left: u32,
    ) -> Result<(), Box<dyn Error>> {
        let left = left.checked_sub(1).ok_or("the restore does not end")?;
        let state = self.newest_state().filter(|it| it.level() == Level::KNOWN);
        if let Some(state) = state.filter(|_| !self.clients.is_writing()) {
            let disaster = self.disaster.as_mut().ok_or("no disaster")?;
            let old = disaster.data.cluster().ok_or("the backup has no cluster")?;
            if state.access().predecessors.contains(old) {
                let cluster = state.cluster().ok_or("the new cluster has no id")?;
                self.workload.usage.used.insert(FROM_BACKUP);
                self.after(STEP, Event::Disaster(Stage::Judge(host, cluster, FOLLOWS_WITHIN)));
                return Ok(());
            }
            if std::mem::replace(&mut disaster.is_restored, true) {
                let write = Write::Access(AccessChange::Succeed(old));
                self.ask(Requester::Nobody, host, |_, _| Request::Write(write));
            } else if let Some(all) = self.restore_into(&state)? {
                self.ask(Requester::Nobody, host, |_, op| {
                    Request::Transaction(Some(author(op)), all)
                });
            }
        }
        self.after(LOOK_EVERY, Event::Disaster(Stage::Restore(host, left)));
        Ok(())
    }

    /// Plans the restore of everything or of single jobs, with or without `--catch-up`.
    fn restore_into(&mut self, state: &State) -> Result<Option<Transaction>, Box<dyn Error>> {
        let (now, role) = (self.wall(), Role::whole(Rank::Admin));
        let disaster = self.disaster.as_mut().ok_or("no disaster")?;
        let mut backup = backup_of(&disaster.data, |_| true);
        backup.cluster = disaster.data.cluster().map(|it| it.to_string()).unwrap_or_default();
        let data = &disaster.data;
        for (name, saved) in &mut backup.jobs {
            let job = data.job(name).ok_or("the backup has an unknown job")?;
            let due = job.next.filter(|next| *next <= data.last_stamp());
            saved.set_position(
                data.decided_until(job),
                job.cursor,
                due,
                data.other_open_times(job),
            );
        }
        let (catches_up, is_whole) =
            (disaster.draws.chance(500_000), disaster.draws.chance(750_000));
        disaster.is_selective = !is_whole;
        if !is_whole {
            let jobs = backup.jobs.keys().filter(|_| disaster.draws.chance(800_000));
            backup.select(state, &Vec::from_iter(jobs.cloned()))?;
        }
        let mut plan = backup.plan(state, now, &role, catches_up)?.plan;
        backup.continue_in(&mut plan);
        disaster.caught_up =
            plan.edits.iter().filter_map(|it| it.progress.as_ref()?.catches_up_for).collect();
        Ok((!plan.edits.is_empty()).then(|| Transaction::of(&plan)).transpose()?)
    }
}
