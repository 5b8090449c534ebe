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

use std::collections::VecDeque;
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
    /// Sorted by ticket.
    waiting: VecDeque<(u64, Waker)>,
}

impl WaitList {
    /// Adds `waker` to the list: at the position of `ticket` if it has one, otherwise at the end.
    fn wait(&mut self, ticket: &mut Option<u64>, waker: &Waker) {
        let place = *ticket.get_or_insert_with(|| {
            self.next += 1;
            self.next
        });
        match self.find(place) {
            Ok(at) => self.waiting[at].1.clone_from(waker),
            Err(at) => self.waiting.insert(at, (place, waker.clone())),
        }
    }

    fn find(&self, place: u64) -> Result<usize, usize> {
        self.waiting.binary_search_by_key(&place, |(ticket, _)| *ticket)
    }

    fn leave(&mut self, ticket: &mut Option<u64>) {
        if let Some(Ok(at)) = ticket.take().map(|place| self.find(place)) {
            self.waiting.remove(at);
        }
    }

    /// Returns whether `ticket` is first in the list, or would be if it were added now.
    fn is_first(&self, ticket: Option<u64>) -> bool {
        match (self.waiting.front(), ticket) {
            (None, _) => true,
            (Some((first, _)), Some(place)) => *first >= place,
            (Some(_), None) => false,
        }
    }

    fn first(&self) -> Option<Waker> {
        self.waiting.front().map(|(_, waker)| waker.clone())
    }

    fn take_all(&mut self) -> Vec<Waker> {
        self.waiting.drain(..).map(|(_, waker)| waker).collect()
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}
