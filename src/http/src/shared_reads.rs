//! [`Reads`]: combines concurrent reads of the replicated state into a few requests to the node.
//!
//! A call can use only a request that is sent after the call has arrived, because an earlier one
//! might miss writes that came before the call. So while [`UNDER_WAY_MAX`] requests are in
//! progress, all new calls wait together for the next one.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, View};
use futures_util::future::{BoxFuture, FutureExt as _, Shared};
use tokio::sync::Semaphore;

use super::Backend;

/// Maximum number of concurrent requests. More than one, because a follower has to ask the leader,
/// and a call should not have to wait for a whole round trip before its own begins.
const UNDER_WAY_MAX: usize = 4;

/// The result of a request; `None` if the reply is of another type.
type Answer = Result<Option<Arc<View>>, RequestError>;

type Question = Shared<BoxFuture<'static, Answer>>;

/// Shared reads with the same consistency.
pub(super) struct Reads {
    consistency: Consistency,
    turns: Semaphore,
    /// The next request, which has not been sent yet.
    next: Mutex<Option<Question>>,
}

impl fmt::Debug for Reads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reads").field("consistency", &self.consistency).finish_non_exhaustive()
    }
}

impl Reads {
    pub(super) fn new(consistency: Consistency) -> Self {
        Self { consistency, turns: Semaphore::new(UNDER_WAY_MAX), next: Mutex::default() }
    }

    /// Returns the state, read after this call.
    pub(super) fn read<B: Backend>(
        self: &Arc<Self>,
        backend: &B,
    ) -> impl Future<Output = Answer> + use<B> {
        let mut next = self.next();
        let question =
            next.get_or_insert_with(|| Arc::clone(self).ask(backend.clone()).boxed().shared());
        question.clone()
    }

    async fn ask<B: Backend>(self: Arc<Self>, backend: B) -> Answer {
        // The semaphore is never closed, so this cannot fail.
        let _turn = self.turns.acquire().await;
        // Calls that arrive from now on share the next request.
        *self.next() = None;
        let reply = backend.request(Request::Read(self.consistency)).await;
        if let Reply::View(view) = reply {
            Ok(Some(Arc::from(view)))
        } else if let Reply::Failed(error) = reply {
            Err(error)
        } else {
            Ok(None)
        }
    }

    fn next(&self) -> MutexGuard<'_, Option<Question>> {
        self.next.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use cronclave_base::id::LogIndex;
    use cronclave_scheduler::state::State;

    use super::*;

    /// A test node that takes a second for each answer, and numbers the answers.
    #[derive(Clone, Default)]
    struct Slow(Arc<AtomicUsize>);

    impl Backend for Slow {
        async fn request(&self, _: Request) -> Reply {
            let number = self.0.fetch_add(1, Ordering::Relaxed) as u64;
            tokio::time::sleep(Duration::from_secs(1)).await;
            let applied = Some(LogIndex(number));
            Reply::View(Box::new(View { state: State::default(), applied, leader: None }))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_call_gets_an_answer_to_a_question_that_was_asked_before_it_came() {
        let (reads, node) = (Arc::new(Reads::new(Consistency::Linearizable)), Slow::default());
        let read = || {
            let (reads, node) = (Arc::clone(&reads), node.clone());
            tokio::spawn(async move {
                let asked = node.0.load(Ordering::Relaxed);
                let view = reads.read(&node).await.unwrap().unwrap();
                assert!(view.applied >= Some(LogIndex(asked as u64)), "{asked}");
            })
        };
        let mut calls = Vec::new();
        for _ in 0..100 {
            calls.push(read());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        for call in calls {
            call.await.unwrap();
        }
        let asked = node.0.load(Ordering::Relaxed);
        assert!((8..=16).contains(&asked), "{asked} questions for 100 calls in 2 s");
    }

    #[tokio::test(start_paused = true)]
    async fn a_question_outlives_the_call_that_was_the_first_to_ask_it() {
        let (reads, node) = (Arc::new(Reads::new(Consistency::Stale)), Slow::default());
        let held = reads.turns.acquire_many(4).await.unwrap();
        let first = tokio::spawn(reads.read(&node));
        let second = tokio::spawn(reads.read(&node));
        tokio::time::sleep(Duration::from_millis(10)).await;
        first.abort();
        drop(held);
        assert!(second.await.unwrap().unwrap().is_some());
        assert_eq!(node.0.load(Ordering::Relaxed), 1);
    }
}
