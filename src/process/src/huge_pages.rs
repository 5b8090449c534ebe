//! Turns transparent huge pages off for this process, but not for its children: [`disable`].
//!
//! With them, each corner of the heap that a thread touches takes 2 MiB, and runs are no cheaper.
//! The allocator is built not to ask for them, but some systems give them to every process.

use std::sync::{Mutex, PoisonError};

use nix::sys::prctl::{get_thp_disable, set_thp_disable};

/// Whether this process wants huge pages off, and the number of children that are being started.
static STATE: Mutex<(bool, usize)> = Mutex::new((false, 0));

/// Keeps huge pages off until it is dropped.
#[derive(Debug)]
pub struct Disabled(());

impl Drop for Disabled {
    fn drop(&mut self) {
        update(|(is_wanted, _)| *is_wanted = false);
    }
}

/// Turns huge pages off. Returns `None` if they are off already, which children then inherit.
#[must_use]
pub fn disable() -> Option<Disabled> {
    (get_thp_disable() == Ok(false)).then(|| {
        update(|(is_wanted, _)| *is_wanted = true);
        Disabled(())
    })
}

/// Calls `start` with the setting that this process has inherited.
pub(crate) fn as_inherited<T>(start: impl FnOnce() -> T) -> T {
    update(|(_, starting)| *starting += 1);
    let started = start();
    update(|(_, starting)| *starting -= 1);
    started
}

fn update(change: impl FnOnce(&mut (bool, usize))) {
    let mut state = STATE.lock().unwrap_or_else(PoisonError::into_inner);
    let was_off = *state == (true, 0);
    change(&mut state);
    let is_off = *state == (true, 0);
    if is_off != was_off
        && let Err(errno) = set_thp_disable(is_off)
    {
        tracing::debug!(%errno, "cannot switch transparent huge pages");
    }
}
