//! Publishes the events of a node to any number of listeners: [`Feed`].
//!
//! Each listener has its own queue, so no listener can hold up the node or another listener. A
//! listener that is too slow loses the oldest events, and learns how many. The newest events are
//! kept for listeners that reconnect.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use cronclave_base::id::LogIndex;
use cronclave_base::time::Wall;
use cronclave_core::node::io::Event;
use cronclave_jobs::model::execution::Outcome;
use cronclave_schedule::id::{ExecutionId, JobName};
use tokio::sync::broadcast;

use crate::dkron_metrics::DKRON;

/// Number of events that a listener may be behind.
const QUEUE_LEN: usize = 1_024;

/// Number of events that are kept for listeners that reconnect.
const KEPT_LEN: usize = 1_024;

/// Number of kept events about runs with problems: failed, missed, lost, or not started or ended in
/// the time that their job expects.
const TROUBLES_LEN: usize = 200;

/// An event with its number, counted from 1 since the process started.
#[derive(Debug)]
pub struct FeedEvent {
    /// The number.
    pub number: u64,
    /// The event.
    pub event: Event,
    /// A log entry that the server had applied when it published this event, or 0 while that is not
    /// known yet.
    upto: AtomicU64,
}

/// The events of one node. A clone is another handle to the same feed.
#[derive(Clone, Debug)]
pub struct Feed {
    shared: Arc<Shared>,
}

/// An API call that started a run, for its trace.
#[derive(Clone, Debug)]
pub struct RunCall {
    /// The job.
    pub job: JobName,
    /// First execution of the run.
    pub run: ExecutionId,
    /// Header `traceparent` of the call, which names the caller's span.
    pub parent: Option<String>,
    /// When the call arrived.
    pub begun: Wall,
    /// When the run was in the log.
    pub ended: Wall,
}

#[derive(Debug)]
struct Shared {
    sender: broadcast::Sender<Arc<FeedEvent>>,
    calls: broadcast::Sender<RunCall>,
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    last: u64,
    events: VecDeque<Arc<FeedEvent>>,
    /// The newest events about runs that somebody should look at.
    troubles: VecDeque<Arc<FeedEvent>>,
    /// Log entry since which all events are kept. Set when a caller first asks for changes.
    since: Option<u64>,
}

/// Subscription of a listener.
#[derive(Debug)]
pub struct Listener {
    /// The kept events after the one that the listener named.
    pub missed: VecDeque<Arc<FeedEvent>>,
    /// Whether some events after that one are no longer kept.
    pub has_gap: bool,
    /// The events from now on.
    pub next: broadcast::Receiver<Arc<FeedEvent>>,
}

impl Default for Feed {
    fn default() -> Self {
        let (sender, _) = broadcast::channel(QUEUE_LEN);
        let (calls, _) = broadcast::channel(QUEUE_LEN);
        Self { shared: Arc::new(Shared { sender, calls, kept: Mutex::default() }) }
    }
}

impl Feed {
    /// Publishes an API call that started a run.
    pub fn publish_call(&self, called: RunCall) {
        // It fails only if there are no listeners.
        let _ = self.shared.calls.send(called);
    }

    /// Returns the API calls that start runs from now on.
    pub fn calls(&self) -> broadcast::Receiver<RunCall> {
        self.shared.calls.subscribe()
    }

    /// Publishes an event to all listeners.
    pub fn publish(&self, event: Event) {
        DKRON.observe(&event);
        let mut kept = self.kept();
        kept.last += 1;
        let published = Arc::new(FeedEvent { number: kept.last, event, upto: AtomicU64::new(0) });
        if is_trouble(&published.event) {
            kept.troubles.push_back(Arc::clone(&published));
            if kept.troubles.len() > TROUBLES_LEN {
                kept.troubles.pop_front();
            }
        }
        kept.events.push_back(Arc::clone(&published));
        if kept.events.len() > KEPT_LEN
            && let Some(dropped) = kept.events.pop_front()
        {
            // If one turn publishes more events than are kept, nothing is known about earlier ones.
            let upto = Some(dropped.upto.load(Ordering::Relaxed)).filter(|upto| *upto > 0);
            kept.since = upto.map(|upto| kept.since.unwrap_or_default().max(upto));
        }
        // It fails only if there are no listeners.
        let _ = self.shared.sender.send(published);
    }

    /// Returns the kept events about runs with problems, oldest first.
    pub fn troubles(&self) -> Vec<Arc<FeedEvent>> {
        self.kept().troubles.iter().cloned().collect()
    }

    /// Records `applied` as the last applied log entry for all events that have none yet.
    pub fn note(&self, applied: LogIndex) {
        let kept = self.kept();
        let is_new = |published: &&Arc<FeedEvent>| published.upto.load(Ordering::Relaxed) == 0;
        for published in kept.events.iter().rev().take_while(is_new) {
            published.upto.store(applied.0, Ordering::Relaxed);
        }
    }

    /// Whether an event that `concerns` the caller may have come after the log entry `after`. The
    /// server has applied the log up to `applied`.
    pub fn has_changed(
        &self,
        after: LogIndex,
        applied: LogIndex,
        concerns: &dyn Fn(&Event) -> bool,
    ) -> bool {
        let mut kept = self.kept();
        let since = *kept.since.get_or_insert(applied.0);
        if after.0 < since {
            return true;
        }
        let is_later = |published: &FeedEvent| match published.upto.load(Ordering::Relaxed) {
            0 => true,
            upto => upto > after.0,
        };
        kept.events.iter().any(|published| is_later(published) && concerns(&published.event))
    }

    /// Subscribes to all events from now on, and returns the kept ones after the number `after`.
    pub fn listen(&self, after: Option<u64>) -> Listener {
        // No event is published while this lock is held, so none is lost or received twice.
        let kept = self.kept();
        let after = after.unwrap_or(kept.last);
        let missed: VecDeque<_> =
            kept.events.iter().filter(|published| published.number > after).cloned().collect();
        let has_gap = after > kept.last || missed.len() as u64 != kept.last - after;
        Listener { missed, has_gap, next: self.shared.sender.subscribe() }
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.shared.kept.lock().expect("no holder of this lock panics")
    }
}

fn is_trouble(event: &Event) -> bool {
    if let Event::RunEnded(execution) = event {
        // The run of a workflow stands for its steps.
        return execution.course.step.is_none()
            && matches!(execution.outcome, Outcome::Failed | Outcome::Missed | Outcome::Lost);
    }
    matches!(event, Event::RunMarked(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(events: &VecDeque<Arc<FeedEvent>>) -> Vec<u64> {
        events.iter().map(|published| published.number).collect()
    }

    #[test]
    fn a_listener_that_comes_back_hears_what_it_missed_once() {
        let feed = Feed::default();
        for _ in 0..3 {
            feed.publish(Event::DiskFree);
        }
        let mut listener = feed.listen(Some(1));
        feed.publish(Event::HistoryCaughtUp);
        assert_eq!(numbers(&listener.missed), [2, 3]);
        assert!(!listener.has_gap);
        assert_eq!(listener.next.try_recv().unwrap().number, 4);
        assert!(listener.next.try_recv().is_err());
        assert!(feed.listen(None).missed.is_empty());
    }

    #[test]
    fn changes_after_an_entry_are_known_as_far_as_events_are_kept() {
        let feed = Feed::default();
        let at = LogIndex;
        let is_free = |event: &Event| *event == Event::DiskFree;
        assert!(!feed.has_changed(at(10), at(10), &is_free));
        assert!(feed.has_changed(at(9), at(10), &is_free), "nothing is known of what was before");
        feed.publish(Event::HistoryCaughtUp);
        feed.note(at(12));
        assert!(!feed.has_changed(at(10), at(12), &is_free));
        feed.publish(Event::DiskFree);
        assert!(feed.has_changed(at(12), at(12), &is_free));
        feed.note(at(13));
        assert!(feed.has_changed(at(12), at(13), &is_free));
        assert!(!feed.has_changed(at(13), at(13), &is_free));
        for _ in 0..KEPT_LEN {
            feed.publish(Event::HistoryCaughtUp);
        }
        assert!(feed.has_changed(at(12), at(14), &is_free), "it is not kept any more");
    }

    #[test]
    fn gap_is_reported() {
        let feed = Feed::default();
        for _ in 0..=KEPT_LEN {
            feed.publish(Event::DiskFree);
        }
        assert!(!feed.listen(Some(1)).has_gap);
        assert!(feed.listen(Some(0)).has_gap);
        assert!(feed.listen(Some(u64::MAX)).has_gap, "another process had more events");
    }
}
