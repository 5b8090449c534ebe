//! Queues the starts and ends of executions before they enter the node: [`RunEventBatches`].
//!
//! Each start or end costs every server a turn, a sync and an entry of the log. When hundreds of
//! processes are due at the same time, that work would take the CPU from those that have not
//! started yet, so the queue waits for them.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Number of executions that have to wait for their start before this queue waits for them.
const STARTING_MIN: usize = 16;

/// Longest time that an end waits. If the node is killed meanwhile, the result is lost.
const END_WAIT_MAX: Duration = Duration::from_millis(25);

/// The same if a supervisor keeps the result for the next start of the node.
const KEPT_END_WAIT_MAX: Duration = Duration::from_millis(100);

/// Longest time that a start waits.
const WAIT_MAX: Duration = Duration::from_millis(250);

/// Largest number of entries that wait.
const WAITING_MAX: usize = 2_048;

/// Time in which the next group gathers after a group was taken, since a group costs hardly more
/// than one entry.
const GATHERS_FOR: Duration = Duration::from_millis(5);

/// So many entries pass in that time without gathering, so that a chain of short steps never waits.
const UNGATHERED_MAX: usize = 4;

/// How often the queue checks whether the executions have started.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Starts and ends of executions that the node does not know yet, oldest first.
#[derive(Debug)]
pub(super) struct RunEventBatches<T> {
    waiting: VecDeque<T>,
    end_wait_max: Duration,
    /// Deadline of the waiting entries.
    until: Instant,
    /// When the last entries were taken, oldest first.
    taken: [Option<Instant>; UNGATHERED_MAX],
    /// When the next group may be taken, if it has to gather.
    gathers_until: Option<Instant>,
}

impl<T> RunEventBatches<T> {
    /// Returns an empty queue. `are_results_kept` says whether results outlive the node.
    pub(super) fn new(now: Instant, are_results_kept: bool) -> Self {
        let end_wait_max = if are_results_kept { KEPT_END_WAIT_MAX } else { END_WAIT_MAX };
        Self {
            waiting: VecDeque::new(),
            end_wait_max,
            until: now,
            taken: [None; _],
            gathers_until: None,
        }
    }

    /// Queues a start.
    pub(super) fn push(&mut self, now: Instant, event: T) {
        if self.waiting.is_empty() {
            self.until = now + WAIT_MAX;
        }
        self.waiting.push_back(event);
    }

    /// Queues an end.
    pub(super) fn push_end(&mut self, now: Instant, event: T) {
        self.push(now, event);
        self.until = self.until.min(now + self.end_wait_max);
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the next entry that the node should take now, while `starting` executions wait for
    /// their start. Once a group has waited long enough, all of it is returned, one entry per call.
    pub(super) fn pop(&mut self, now: Instant, starting: usize) -> Option<T> {
        if self.opens_at(now, starting)? > now {
            return None;
        }
        let first = self.waiting.pop_front();
        self.taken.rotate_left(1);
        self.taken[UNGATHERED_MAX - 1] = Some(now);
        if self.waiting.is_empty() {
            let is_busy = self.taken[0].is_some_and(|at| now < at + GATHERS_FOR);
            self.gathers_until = is_busy.then(|| now + GATHERS_FOR);
        }
        first
    }

    /// Returns when to call [`pop`](Self::pop) again, or `None` if the queue is empty.
    pub(super) fn opens_at(&self, now: Instant, starting: usize) -> Option<Instant> {
        let is_full = self.waiting.len() >= WAITING_MAX;
        if self.waiting.is_empty() {
            None
        } else if is_full || now >= self.until {
            Some(now)
        } else if starting < STARTING_MIN {
            Some(self.gathers_until.map_or(now, |until| now.max(until)))
        } else {
            Some((now + LOOK_EVERY).min(self.until))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bookings_wait_for_starts_but_not_for_long_and_stay_in_order() {
        let begin = Instant::now();
        let at = |millis| begin + Duration::from_millis(millis);
        let mut run_events = RunEventBatches::new(begin, false);
        assert_eq!(run_events.opens_at(begin, 0), None);
        for _ in 0..UNGATHERED_MAX {
            run_events.push(at(500), 0);
            assert_eq!(run_events.pop(at(500), STARTING_MIN - 1), Some(0), "a few do not wait");
        }
        run_events.push(at(501), 1);
        assert_eq!(run_events.pop(at(504), 0), None, "the next group gathers");
        assert_eq!(run_events.opens_at(at(504), 0), Some(at(505)));
        run_events.push(at(601), 2);
        assert_eq!(run_events.pop(at(601), STARTING_MIN), None);
        assert_eq!(run_events.opens_at(at(601), STARTING_MIN), Some(at(611)));
        assert_eq!(run_events.opens_at(at(750), STARTING_MIN), Some(at(751)));
        assert_eq!(run_events.pop(at(751), STARTING_MIN), Some(1));
        assert_eq!(run_events.pop(at(751), STARTING_MIN), Some(2), "all of them go in");
        assert_eq!(run_events.pop(at(751), STARTING_MIN), None);
    }

    #[test]
    fn an_end_hardly_waits_for_starts() {
        let now = Instant::now();
        let mut run_events = RunEventBatches::new(now, false);
        run_events.push(now, "start");
        run_events.push_end(now, "end");
        let taken = [(); 2].map(|()| run_events.pop(now + END_WAIT_MAX, STARTING_MIN));
        assert_eq!(taken, [Some("start"), Some("end")]);

        let mut kept = RunEventBatches::new(now, true);
        kept.push_end(now, "end");
        let taken = [END_WAIT_MAX, KEPT_END_WAIT_MAX].map(|it| kept.pop(now + it, STARTING_MIN));
        assert_eq!(taken, [None, Some("end")]);
    }

    #[test]
    fn only_so_many_bookings_wait() {
        let now = Instant::now();
        let mut run_events = RunEventBatches::new(now, false);
        for slot in 0..WAITING_MAX {
            assert_eq!(run_events.pop(now, STARTING_MIN), None);
            run_events.push(now, slot);
        }
        assert_eq!(run_events.pop(now, STARTING_MIN), Some(0));
        assert_eq!(run_events.pop(now, STARTING_MIN), None);
    }
}
