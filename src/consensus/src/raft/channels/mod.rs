//! Channels for openraft that wake their waiters in the order in which they began to wait.
//!
//! Other channels choose their own order (tokio's `watch` picks it at random), and then the same
//! seed would not lead to the same run. These are plain queues behind a lock that is never
//! contended, since a host has one thread.
//!
//! **Invariants**
//! - The first to wait is the first to be woken.
//! - No value is dropped and no task is woken while a channel's lock is held, so a value may
//!   contain ends of its own channel.

pub(crate) mod mpsc;
pub(crate) mod mutex;
pub(crate) mod oneshot;
pub(crate) mod watch;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;

/// Locks `mutex`, even if it is poisoned: a host whose task panicked is only dropped afterwards.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waiting tasks, in the order of their arrival.
#[derive(Default)]
struct WaitList {
    next: u64,
    waiting: BTreeMap<u64, Waker>,
}

impl WaitList {
    /// Adds `waker` to the list: at the position of `ticket` if it has one, otherwise at the end.
    fn wait(&mut self, ticket: &mut Option<u64>, waker: &Waker) {
        let place = *ticket.get_or_insert_with(|| {
            self.next += 1;
            self.next
        });
        match self.waiting.get_mut(&place) {
            Some(known) => known.clone_from(waker),
            None => {
                self.waiting.insert(place, waker.clone());
            }
        }
    }

    fn leave(&mut self, ticket: &mut Option<u64>) {
        if let Some(place) = ticket.take() {
            self.waiting.remove(&place);
        }
    }

    /// Returns whether `ticket` is first in the list, or would be if it were added now.
    fn is_first(&self, ticket: Option<u64>) -> bool {
        match (self.waiting.keys().next(), ticket) {
            (None, _) => true,
            (Some(first), Some(place)) => *first >= place,
            (Some(_), None) => false,
        }
    }

    fn first(&self) -> Option<Waker> {
        self.waiting.values().next().cloned()
    }

    fn take_all(&mut self) -> Vec<Waker> {
        std::mem::take(&mut self.waiting).into_values().collect()
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}
