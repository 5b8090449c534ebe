//! Keeps one thread for the blocking work of a runtime: [`keep`].
//!
//! Jobs can use up all threads that an account or a container may have. `spawn_blocking` then waits
//! for a thread that exists, but panics if the runtime has none.

use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Time between two uses of the thread. Tokio ends one that was idle for ten seconds.
const EVERY: Duration = Duration::from_secs(4);

/// Uses a blocking thread of the current runtime for ever. The threads of a burst still end.
pub async fn keep() {
    loop {
        // The inner task takes the panic if the thread is gone, as after a long SIGSTOP.
        let _ = tokio::spawn(async { spawn_blocking(|| ()).await }).await;
        sleep(EVERY).await;
    }
}
