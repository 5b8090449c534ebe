//! Keeps problems, their acknowledgements and the counts up to date when executions end.

use std::sync::Arc;

use super::turn::Turn;
use crate::history::change::Change;
use crate::id::{JobName, LogIndex};
use crate::model::execution::{Execution, Outcome};
use crate::model::recent::{ACKNOWLEDGED_FOR, Acknowledge, Acknowledgement};
use crate::state::State;
use crate::state::alerts::run_counts::DailyCounts;
use crate::state::alerts::run_problems::{Ended, Kind};
use crate::state::catalog::job_times::moved;
use crate::state::command_result::{Applied, Reject};
use crate::state::level::Level;
use crate::time::Wall;

impl State {
    /// Records the problems and recoveries of the executions that ended with one log entry.
    pub(super) fn record_problems(&mut self, turn: &Turn) {
        if self.level < Level::PROBLEMS {
            return;
        }
        for change in &turn.changes {
            match change {
                Change::Put(execution) if execution.course.step.is_none() => {
                    self.record_end(turn, execution)
                }
                Change::Forget(job) => self.alerts.forget_problems(job),
                Change::Put(_) | Change::Did(_) | Change::Rename { .. } => {}
            }
        }
    }

    fn record_end(&mut self, turn: &Turn, execution: &Execution) {
        let Some(job) = self.catalog.jobs().get(&execution.job) else { return };
        let rerun_is_done =
            self.rerun_time(execution).map(|_| turn.done_reruns.contains(&execution.group));
        let end = Ended { job, record: execution, rerun_is_done };
        if job.created == execution.job_created {
            let times = (turn.stamp, self.problem_expiry_time(turn));
            self.alerts.record_problems(end, times, self.level);
        }
        // Notes end with the problems from which the job has recovered.
        if !job.recent.acknowledged.is_empty() {
            let is_over = |kind: &Kind| {
                let problem = self.problems_of(&execution.job).iter().find(|it| it.kind == *kind);
                end.ends(*kind, problem.map_or(Wall::EPOCH, |it| it.time))
                    && Kind::all_of(execution).all(|it| it != *kind)
            };
            let over: Vec<&str> = Kind::ALL.into_iter().filter(is_over).map(Kind::as_str).collect();
            self.catalog.edit(&execution.job, |job| {
                job.recent.edit(|it| it.acknowledged.retain(|it| !over.contains(&&*it.problem)));
            });
        }
    }

    pub(super) fn acknowledge(&mut self, turn: &Turn, it: &Acknowledge) -> Result<Applied, Reject> {
        if !it.jobs.iter().all(|job| self.catalog.jobs().contains_key(job)) {
            return Err(Reject::JobNotFound);
        }
        let by = turn.by.as_ref().map(|by| if by.name.is_empty() { &by.from } else { &by.name });
        let (problem, by, at) = (it.problem.clone(), by.cloned().unwrap_or_default(), turn.stamp);
        let new = it.note.clone().map(|note| Arc::new(Acknowledgement::new(problem, by, at, note)));
        let now = self.problem_expiry_time(turn);
        let change = |all: &mut Vec<Arc<Acknowledgement>>| {
            all.retain(|old| old.problem != it.problem && now < old.at + ACKNOWLEDGED_FOR);
            all.extend(new.clone());
        };
        if it.jobs.is_empty() {
            self.alerts.change_notes(change);
            if it.problem == Self::TIMES_UNKNOWN && new.is_some() {
                (self.incidents.unknown, self.incidents.passed) = (None, None);
            }
        }
        for job in &it.jobs {
            self.catalog.edit(job, |job| job.recent.edit(|it| change(&mut it.acknowledged)));
        }
        Ok(Applied::SettingsChanged)
    }

    /// Lets the notes that lie ahead of a clock which was set back keep their age.
    pub(super) fn put_back_notes(&mut self, from: Wall, to: Wall) {
        self.move_notes(|at| if at > to { moved(at, from, to).min(to) } else { at });
    }

    /// Replaces the times of all notes: acknowledgements and the ends of the last reruns.
    pub(super) fn move_notes(&mut self, new_time: impl Fn(Wall) -> Wall) {
        let moves = |note: &Arc<Acknowledgement>| new_time(note.at) != note.at;
        let change = |all: &mut Vec<Arc<Acknowledgement>>| {
            for note in all.iter_mut().filter(|it| moves(it)).map(Arc::make_mut) {
                note.at = new_time(note.at);
            }
        };
        self.alerts.change_notes(change);
        let jobs = self.jobs().filter(|job| {
            job.recent.acknowledged.iter().any(moves)
                || job.recent.rerun_ended_at.is_some_and(|at| new_time(at) != at)
        });
        for job in &Vec::from_iter(jobs.map(|it| it.spec.name.clone())) {
            self.catalog.edit(job, |job| {
                job.recent.edit(|it| {
                    change(&mut it.acknowledged);
                    it.rerun_ended_at = it.rerun_ended_at.map(&new_time);
                });
            });
        }
    }

    /// Adds everything that ended with this entry to the totals of the cluster and of the jobs.
    /// Each record passes here once.
    pub(super) fn count_ends(&mut self, index: LogIndex, changes: &[Change]) {
        if self.level < Level::TOTALS {
            return;
        }
        for change in changes {
            let Change::Put(execution) = change else { continue };
            if execution.course.step.is_some() {
                continue;
            }
            self.flows.note_round(index, execution);
            self.alerts.count_end(execution);
            self.capacity.count_end(execution);
            self.catalog.edit(&execution.job, |job| {
                if job.created == execution.job_created {
                    job.totals.edit(|totals| {
                        totals.count(execution);
                        if execution.outcome == Outcome::Missed && self.level >= Level::LOST {
                            totals.missed_at =
                                execution.finished_at.unwrap_or(execution.claimed_at);
                        }
                    });
                }
            });
        }
    }

    /// Changes the daily counts of the cluster, and those of the team of a job.
    pub(super) fn change_tally(&mut self, job: &JobName, change: impl Fn(&mut DailyCounts)) {
        self.alerts.change_tally(&change);
        self.capacity.change_tally(job, change);
    }
}
