//! Lets the calls of clients enter the node together: [`CallBatches`].
//!
//! The node has a higher priority than the threads that read HTTP, so it would take each call as
//! soon as it is parsed. But a batch of writes costs all servers a turn, a message and a sync,
//! however small it is. So calls wait while those threads have work, and a lone call does not wait.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout_at};

/// Longest time that a call waits for others.
const WAIT_MAX: Duration = Duration::from_millis(4);

/// The number of threads of a runtime that have work.
#[derive(Debug, Default)]
pub(super) struct Busy {
    threads: AtomicUsize,
    idle: Notify,
}

impl Busy {
    /// Gives a runtime this many threads, and watches them.
    pub(super) fn watch(runtime: &mut Builder, threads: usize) -> Arc<Self> {
        let busy = Arc::new(Self { threads: threads.into(), idle: Notify::new() });
        let (parked, woken) = (Arc::clone(&busy), Arc::clone(&busy));
        runtime.worker_threads(threads).on_thread_park(move || parked.on_park());
        runtime.on_thread_unpark(move || _ = woken.threads.fetch_add(1, Ordering::SeqCst));
        busy
    }

    fn on_park(&self) {
        if self.threads.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.idle.notify_waiters();
        }
    }

    fn is_idle(&self) -> bool {
        self.threads.load(Ordering::SeqCst) == 0
    }

    async fn until_idle(&self) {
        let idle = pin!(self.idle.notified());
        if !self.is_idle() {
            idle.await;
        }
    }
}

/// Takes calls from their channel, in order.
#[derive(Debug)]
pub(super) struct CallBatches<T> {
    busy: Arc<Busy>,
    /// The first call of the next batch, and until when it may wait.
    first: Option<(T, Instant)>,
    /// The number of calls in the channel that belong to the batch that is being taken.
    left: usize,
}

impl<T> CallBatches<T> {
    pub(super) fn new(busy: Arc<Busy>) -> Self {
        Self { busy, first: None, left: 0 }
    }

    /// Returns the next call that the node should take now.
    pub(super) fn pop(&mut self, calls: &mut mpsc::Receiver<T>) -> Option<T> {
        if let Some(left) = self.left.checked_sub(1) {
            self.left = left;
            return calls.try_recv().ok();
        }
        if self.first.is_none() {
            self.first = Some((calls.try_recv().ok()?, Instant::now() + WAIT_MAX));
        }
        let is_due =
            |(_, until): &mut (T, Instant)| self.busy.is_idle() || *until <= Instant::now();
        let (call, _) = self.first.take_if(is_due)?;
        self.left = calls.len();
        Some(call)
    }

    /// Waits until [`pop`](Self::pop) has a call. Nothing is lost if this is cancelled.
    pub(super) async fn ready(&mut self, calls: &mut mpsc::Receiver<T>) {
        if self.left > 0 {
            return;
        }
        if self.first.is_none() {
            let Some(call) = calls.recv().await else { return std::future::pending().await };
            self.first = Some((call, Instant::now() + WAIT_MAX));
        }
        if let Some((_, until)) = &mut self.first {
            // The batch is complete in both cases.
            let _ = timeout_at(*until, self.busy.until_idle()).await;
            *until = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_wait_for_others_only_while_threads_have_work_and_not_for_long() {
        let busy = Arc::new(Busy::default());
        let (mut batches, (sender, mut calls)) =
            (CallBatches::new(Arc::clone(&busy)), mpsc::channel(8));
        let send = |numbers: &[u8]| numbers.iter().for_each(|it| sender.try_send(*it).unwrap());
        send(&[1]);
        assert_eq!(batches.pop(&mut calls), Some(1));

        busy.threads.store(1, Ordering::SeqCst);
        send(&[2, 3]);
        assert_eq!(batches.pop(&mut calls), None);
        let begun = Instant::now();
        batches.ready(&mut calls).await;
        assert_eq!((begun.elapsed(), batches.pop(&mut calls)), (WAIT_MAX, Some(2)));
        send(&[4]);
        assert_eq!([(); 2].map(|()| batches.pop(&mut calls)), [Some(3), None]);

        tokio::join!(batches.ready(&mut calls), async { busy.on_park() });
        assert_eq!((begun.elapsed(), batches.pop(&mut calls)), (WAIT_MAX, Some(4)));
    }
}
