//! How far a backfill has come, as several pages show it: [`Progress`].

use cronclave_core::jobs::backfill::{Backfill, BackfillStatus};

use super::formatting::link;

pub(super) struct Progress {
    pub(super) id: String,
    pub(super) job: String,
    /// The URL of its page.
    pub(super) link: String,
    pub(super) status: &'static str,
    /// The class of its mark.
    pub(super) class: &'static str,
    pub(super) has_ended: bool,
    /// The number of its times that need no more work, and of all.
    pub(super) done: u64,
    pub(super) total: u64,
    pub(super) text: String,
    pub(super) reason: String,
}

impl Progress {
    pub(super) fn new(backfill: &Backfill) -> Self {
        let status = backfill.status.as_str();
        Self {
            id: backfill.id.to_string(),
            job: backfill.plan.job.to_string(),
            link: format!("{}/backfill", link(&backfill.plan.job)),
            status,
            class: match (backfill.status == BackfillStatus::Done, backfill.failed) {
                (true, 0) => "succeeded",
                (true, _) => "failed",
                (false, _) => status,
            },
            has_ended: backfill.status.has_ended(),
            done: backfill.succeeded + backfill.failed + backfill.left_out,
            total: backfill.total,
            text: backfill.progress(),
            reason: backfill.reason.clone(),
        }
    }
}
