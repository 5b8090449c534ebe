//! Lists the future scheduled times of all jobs: [`forecast`].

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::dispatch::timing::Schedules;
use crate::id::JobName;
use crate::schedule::ClockChange;
use crate::state::State;
use crate::time::{TICK, Wall};

/// Maximum number of calculations of a next scheduled time in one forecast.
const LOOKS_MAX: usize = 200_000;

/// A future scheduled time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Due {
    /// Name of the job.
    pub job: JobName,
    /// The scheduled time.
    pub at: Wall,
    /// What the clock of the job's time zone does then, if it changes there.
    pub change: Option<ClockChange>,
    /// Whether the job is paused at that time. This can only be a pause of the whole cluster.
    pub is_paused: bool,
}

/// Returns the scheduled times of all jobs from `from` to `until`, at most `max`, earliest first,
/// and the time up to which the list is complete.
///
/// It uses the same functions as the leader. Jobs that run after others are not listed, nor are
/// jobs that are disabled, nor the times in a pause of a job or a label.
pub fn forecast(state: &State, from: Wall, until: Wall, max: usize) -> (Vec<Due>, Wall) {
    let mut schedules = Schedules::default();
    let listed = state.due_until(until).map(|(at, name)| Reverse((at, name)));
    let mut open: BinaryHeap<Reverse<(Wall, &JobName)>> = listed.collect();
    // Paused jobs are not in the timetable, but those whose pause ends will be.
    if state.pauses().next_end(Wall::EPOCH).is_some_and(|end| end <= until) {
        for job in state.jobs().filter(|job| !job.spec.disabled && job.next.is_some()) {
            let end = state.pauses().end_for_job(&job.spec);
            let next = end.and_then(|end| schedules.next_after(state, job, end - TICK));
            open.extend(next.filter(|at| *at <= until).map(|at| Reverse((at, &job.spec.name))));
        }
    }
    let mut due = Vec::new();
    let mut looks = 0;
    while let Some(Reverse((at, name))) = open.pop() {
        if due.len() >= max || looks >= LOOKS_MAX {
            return (due, at.max(from) - TICK);
        }
        looks += 1;
        let Some(job) = state.job(name) else { continue };
        // An entry of the timetable may be no scheduled time, and only ask the leader for the next
        // one.
        let is_asking = at <= job.cursor;
        let next = match at < from {
            true => schedules.next_after(state, job, from - TICK),
            false => schedules.next_after(state, job, at),
        };
        if let Some(next) = next.filter(|next| *next <= until) {
            open.push(Reverse((next, name)));
        }
        if at >= from && !is_asking {
            let change = schedules.change_at(state, job, at);
            let pause = state.pauses().of_cluster();
            let is_paused = pause.is_some_and(|pause| pause.until.is_none_or(|end| at < end));
            due.push(Due { job: name.clone(), at, change, is_paused });
        }
    }
    (due, until)
}
