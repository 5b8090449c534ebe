//! Scheduled times that a person marks as done.
//!
//! A mark is the record of a run for that time which has succeeded on no node. So the report,
//! problems, alerts and child jobs treat it like a rerun. A marked step is a round of its run.

use std::slice;
use std::sync::Arc;

use super::turn::Turn;
use crate::model::execution::{Outcome, Trigger};
use crate::model::job::Job;
use crate::model::run_status::Group;
use crate::state::State;
use crate::state::command_result::{Applied, Fate, Reject, Rows};
use crate::state::run_command::MarkDone;

impl State {
    pub(super) fn mark_done(&mut self, turn: &mut Turn, it: &MarkDone) -> Result<Applied, Reject> {
        let job = Job::clone(self.job(&it.job).ok_or(Reject::JobNotFound)?);
        let (time, mark) = it.request.time.zip(it.request.mark.as_ref()).ok_or(Reject::Changed)?;
        if job.revision != it.revision {
            return Err(Reject::StaleRevision(job.revision));
        }
        if self.is_at_work(&job, time) {
            return Err(Reject::RunIsActive);
        }
        if self.flows.is_amended(&it.job, it.read_at)
            || self.has_changed_children(slice::from_ref(&it.job), [time], it.read_at)
        {
            return Err(Reject::Changed);
        }
        self.spare(turn, &it.job, time);
        let first = turn.draw_id();
        let mut execution = turn.new_row(&job, first, Trigger::Manual, turn.stamp);
        let by = if mark.by.is_empty() { String::new() } else { format!(" by {}", mark.by) };
        (execution.outcome, execution.reason) =
            (Outcome::Succeeded, format!("marked as done{by}: {}", mark.note));
        execution.course.request = Some(Arc::clone(&it.request));
        execution.course.results = (!it.results.is_empty()).then(|| Arc::new(it.results.clone()));
        let ended = Some(Group { id: first, open: 0, succeeded: 1, failed: 0 });
        self.limit_followers(turn, &execution, &it.decided);
        self.end_in(turn, job, execution, ended);
        Ok(Applied::Claimed(vec![Ok(Rows { first, count: 1, fate: Fate::Ends })]))
    }
}
