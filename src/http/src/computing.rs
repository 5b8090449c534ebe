//! Runs the long computations of calls on a bounded number of threads: [`compute`].

use std::num::NonZero;
use std::sync::LazyLock;
use std::thread::available_parallelism;

use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};

/// Number of threads beyond one for each core, so that a few long calls do not hold up short ones.
const SPARE_THREADS: usize = 6;

/// Each thread takes megabytes, and competes with the node for the processors.
static THREADS: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(available_parallelism().map_or(1, NonZero::get) + SPARE_THREADS)
});

/// Runs `work` when a thread is free. It must not wait for anything.
pub(super) async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let permit = THREADS.acquire().await;
    spawn_blocking(move || {
        let _permit = permit;
        work()
    })
    .await
}
