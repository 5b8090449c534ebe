//! How far a backfill or a rerun has come, as several pages show it: [`Progress`].

use cronclave_jobs::model::backfill::Backfill;
use cronclave_scheduler::state::State;

use super::formatting::link;
use crate::api::runs::reruns::{self, RerunView};

pub(super) struct Progress {
    pub(super) id: String,
    pub(super) job: String,
    pub(super) is_rerun: bool,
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

fn class(status: &'static str, is_good: bool) -> &'static str {
    match status {
        "done" if is_good => "succeeded",
        "done" => "failed",
        other => other,
    }
}

impl Progress {
    /// Returns up to `most` of the reruns and backfills that have not ended.
    pub(super) fn all_active(state: &State, most: usize) -> Vec<Self> {
        let reruns = reruns::all(state, |it| !it.status.has_ended());
        let backfills = state.backfills().filter(|it| !it.status.has_ended() && it.rerun.is_none());
        let backfills = backfills.filter(|it| state.job(&it.plan.job).is_some());
        reruns
            .iter()
            .map(Self::of_rerun)
            .chain(backfills.map(|it| Self::new(it)))
            .take(most)
            .collect()
    }

    /// Returns the progress of all parts of a rerun together.
    pub(super) fn of_rerun(rerun: &RerunView) -> Self {
        let RerunView { ref id, status, total, succeeded, failed, left_out, .. } = *rerun;
        Self {
            id: id.clone(),
            job: format!("Rerun {id}"),
            is_rerun: true,
            link: format!("reruns/{id}"),
            status,
            class: class(status, succeeded == total),
            has_ended: status != "running",
            done: succeeded + failed + left_out,
            total,
            text: format!("{succeeded} of {total} runs succeeded, {failed} failed"),
            reason: if left_out > 0 { format!("{left_out} left out") } else { String::new() },
        }
    }

    pub(super) fn new(backfill: &Backfill) -> Self {
        let status = backfill.status.as_str();
        Self {
            id: backfill.id.to_string(),
            job: backfill.plan.job.to_string(),
            is_rerun: backfill.rerun.is_some(),
            link: match backfill.rerun_id() {
                Some(id) => format!("reruns/{id}"),
                None => format!("{}/backfill", link(&backfill.plan.job)),
            },
            status,
            class: class(
                status,
                backfill.failed == 0 && (backfill.rerun.is_none() || backfill.left_out == 0),
            ),
            has_ended: backfill.status.has_ended(),
            done: backfill.succeeded + backfill.failed + backfill.left_out,
            total: backfill.total,
            text: backfill.progress(),
            reason: backfill.reason.clone(),
        }
    }
}
