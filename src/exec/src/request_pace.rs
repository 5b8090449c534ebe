//! Lets HTTP requests that are due together start a few at a time: [`Pace`].
//!
//! Thousands at once would each open a connection, and push each other out of the processor's
//! caches. A request that takes long gives its turn to the next one, so slow servers delay nothing.

use std::future::Future;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// Number of requests that have a turn at the same time.
const TURNS_MAX: usize = 64;

/// Longest time of a turn. So a node starts more than 10,000 requests a second, however slow they
/// are.
const TURN_LEN_MAX: Duration = Duration::from_millis(5);

/// The turns of a node, in the order in which they were asked for.
#[derive(Debug)]
pub(super) struct Pace(Semaphore);

impl Default for Pace {
    fn default() -> Self {
        Self(Semaphore::new(TURNS_MAX))
    }
}

impl Pace {
    pub(super) async fn turn(&self) -> SemaphorePermit<'_> {
        self.0.acquire().await.expect("nothing closes it")
    }
}

/// Waits for `work`, and gives up the `turn` when that has ended or takes long.
pub(super) async fn hold_briefly<F: Future + Unpin>(
    turn: Option<SemaphorePermit<'_>>,
    mut work: F,
) -> F::Output {
    if let Some(_turn) = turn
        && let Ok(done) = timeout(TURN_LEN_MAX, &mut work).await
    {
        return done;
    }
    work.await
}
