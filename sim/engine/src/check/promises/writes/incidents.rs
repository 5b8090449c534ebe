//! The promises of writes that prepare for a disaster, or follow one.

use std::sync::Arc;

use cronclave_core::id::JobName;
use cronclave_core::jobs::access::Rank;

use super::Promise;

impl<'a> Promise<'a> {
    pub(super) fn backup_saved(&mut self) {
        self.then("it is the newest backup", |after, _| {
            after.state.newest_backup() == Some(after.state.last_stamp())
        });
    }

    pub(super) fn release_leases(&mut self, jobs: &'a [JobName]) {
        self.rank = Rank::Operator;
        self.job = jobs.first().and_then(|job| self.state.job(job)).map(Arc::as_ref);
        self.then("nothing waits for these leases", move |after, _| {
            let awaited = after.state.awaited_leases(after.state.last_stamp());
            awaited.keys().all(|job| !jobs.is_empty() && !jobs.contains(job))
        });
    }
}
