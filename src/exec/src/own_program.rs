//! Whether this program can be started again as a supervisor or a guard: [`can_restart`].

use std::sync::atomic::{AtomicBool, Ordering};

static CAN_RESTART: AtomicBool = AtomicBool::new(false);

/// Notes that `main` calls [`supervise_if_asked`](crate::supervise_if_asked).
pub(super) fn allow_restarts() {
    CAN_RESTART.store(true, Ordering::Relaxed);
}

/// Returns whether `main` does so. Another program that uses this crate may not.
pub(super) fn can_restart() -> bool {
    CAN_RESTART.load(Ordering::Relaxed)
}
