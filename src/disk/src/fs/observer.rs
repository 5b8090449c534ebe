//! Lets a thread hear of each file operation that it has finished: [`observe`].
//!
//! Several threads share a file, and one that reads must not vouch for one that hangs in a sync.
//! So the observer belongs to the thread, and not to the file.

use std::cell::RefCell;

type Observer = Box<dyn Fn()>;

thread_local! {
    static OBSERVER: RefCell<Option<Observer>> = const { RefCell::new(None) };
}

/// Puts the earlier observer back when it is dropped.
pub(crate) struct Observing(Option<Observer>);

/// Calls `observer` after each successful operation of this thread, until the result is dropped.
pub(crate) fn observe(observer: impl Fn() + 'static) -> Observing {
    Observing(OBSERVER.replace(Some(Box::new(observer))))
}

impl Drop for Observing {
    fn drop(&mut self) {
        OBSERVER.set(self.0.take());
    }
}

/// Calls the observer of this thread, if it has one.
pub(super) fn notify() {
    OBSERVER.with_borrow(|observer| observer.as_ref().map(|observer| observer()));
}
