//! Starts processes in order, on as many threads as the machine has cores: [`StartQueue`].
//!
//! With a hundred threads that start processes, a server would have no time to answer as a voter,
//! and a leader would seem to be disconnected. Each thread takes the next start by itself, so the
//! runtime need not wake up between two starts.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::num::NonZero;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::available_parallelism;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

/// How long a start can delay others. If it takes longer, for example because a directory does not
/// respond, another thread replaces its thread.
const START_MAX: Duration = Duration::from_millis(50);

type Start = Box<dyn FnOnce() + Send>;

/// The starts that wait, and the threads that carry them out.
pub(super) struct StartQueue {
    threads_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Start>,
    /// The threads that take starts, by number, each with the time at which it took its last one.
    threads: BTreeMap<u64, Instant>,
    thread_last: u64,
}

impl State {
    /// Takes the oldest start for a thread. If none waits, the thread has to end.
    fn next(&mut self, thread: u64) -> Option<Start> {
        let Some(start) = self.waiting.pop_front() else {
            self.threads.remove(&thread);
            return None;
        };
        self.threads.insert(thread, Instant::now());
        Some(start)
    }
}

impl fmt::Debug for StartQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StartQueue").finish_non_exhaustive()
    }
}

impl StartQueue {
    pub(super) fn new() -> Arc<Self> {
        let threads_max = available_parallelism().map_or(1, NonZero::get).max(2);
        Arc::new(Self { threads_max, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }

    /// Queues `start`, which may block, and returns the channel for its result. That is closed if
    /// `start` panics. If the channel is dropped while `start` waits, it is not called.
    pub(super) fn push<T: Send + 'static>(
        self: &Arc<Self>,
        start: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        self.state().waiting.push_back(Box::new(move || {
            if !sender.is_closed() {
                // It fails only during shutdown.
                let _ = sender.send(start());
            }
        }));
        self.add_thread();
        result
    }

    /// Adds a thread, if a start waits and there are not enough.
    fn add_thread(self: &Arc<Self>) {
        let mut state = self.state();
        if state.threads.len() >= self.threads_max {
            return;
        }
        state.thread_last += 1;
        let thread = state.thread_last;
        let Some(first) = state.next(thread) else { return };
        drop(state);
        tokio::spawn(Arc::clone(self).watch(thread, first));
    }

    /// Runs a thread, and replaces it if it hangs or panics.
    async fn watch(self: Arc<Self>, thread: u64, first: Start) {
        let queue = Arc::clone(&self);
        let mut ended = spawn_blocking(move || {
            first();
            while let Some(start) = queue.next_unless_replaced(thread) {
                start();
            }
        });
        while let Some(until) = self.deadline(thread).filter(|until| *until > Instant::now()) {
            if timeout_at(until, &mut ended).await.is_ok() {
                break;
            }
        }
        self.state().threads.remove(&thread);
        self.add_thread();
    }

    fn next_unless_replaced(&self, thread: u64) -> Option<Start> {
        let mut state = self.state();
        if state.threads.contains_key(&thread) { state.next(thread) } else { None }
    }

    fn deadline(&self, thread: u64) -> Option<Instant> {
        self.state().threads.get(&thread).map(|taken| *taken + START_MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
    use std::sync::mpsc;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(30);

    fn one_thread() -> Arc<StartQueue> {
        Arc::new(StartQueue { threads_max: 1, state: Mutex::default() })
    }

    // The paused clock stands still while a thread works, so none is replaced.
    #[tokio::test(start_paused = true)]
    async fn starts_happen_once_and_in_order_unless_nobody_waits_for_them() {
        let (queue, count) = (one_thread(), Arc::new(AtomicUsize::new(0)));
        let push = |_| {
            let count = Arc::clone(&count);
            queue.push(move || count.fetch_add(1, Ordering::Relaxed))
        };
        let results = Vec::from_iter((0..100).map(push));
        let was_called = Arc::new(AtomicBool::new(false));
        let called = Arc::clone(&was_called);
        drop(queue.push(move || called.store(true, Ordering::Relaxed)));
        let last = push(100);
        for (number, result) in results.into_iter().chain([last]).enumerate() {
            assert_eq!(result.await, Ok(number));
        }
        assert!(!was_called.load(Ordering::Relaxed));
    }

    #[tokio::test]
    async fn a_start_that_hangs_or_panics_does_not_stop_the_others() {
        let (queue, begin) = (one_thread(), Instant::now());
        let (release, released) = mpsc::channel();
        let hung = queue.push(move || released.recv_timeout(PATIENCE));
        let panicked = queue.push::<()>(|| panic!("a bug"));
        let other = queue.push(Instant::now);
        assert!(other.await.unwrap() >= begin + START_MAX, "there is only one thread");
        assert!(panicked.await.is_err());
        release.send(()).unwrap();
        assert_eq!(hung.await, Ok(Ok(())));
    }
}
