//! Runs a function that blocks, even if no thread can be started: [`run`].
//!
//! `spawn_blocking` panics then. But a run that has used up all processes that its account or its
//! container may have is one that has to be ended.

use std::sync::mpsc::sync_channel;
use std::thread;

use tokio::sync::oneshot;

/// Calls a function on a new thread, or else on this one. Returns `None` if it has panicked there.
pub(super) async fn run<T, F>(call: F) -> Option<T>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let ((give, take), (reply, answer)) = (sync_channel::<F>(1), oneshot::channel());
    // The function is handed over afterwards, because a start that fails would drop it.
    let started =
        thread::Builder::new().spawn(move || take.recv().map(|it| drop(reply.send(it()))));
    if started.is_err() {
        return Some(call());
    }
    give.send(call).ok()?;
    answer.await.ok()
}
