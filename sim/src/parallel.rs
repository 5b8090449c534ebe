//! Runs work on several threads: [`parallel`].

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Calls `work` for each item, `jobs` at a time, and returns the results in the order of the items.
/// An item is taken from `items` only when a thread is free.
///
/// # Errors
/// Returns the error of the first item that fails. No further item is begun after an error.
pub(crate) fn parallel<T, R: Send, E: Send>(
    jobs: usize,
    items: impl IntoIterator<Item = T, IntoIter: Send>,
    work: impl Fn(T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    let items = Mutex::new(Some(items.into_iter().enumerate()));
    let next = || lock(&items).as_mut()?.next();
    let results = Mutex::new(BTreeMap::new());
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                while let Some((position, item)) = next() {
                    let result = work(item);
                    if result.is_err() {
                        *lock(&items) = None;
                    }
                    lock(&results).insert(position, result);
                }
            });
        }
    });
    results.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect()
}

/// Locks a mutex, also after another thread has panicked: [`parallel`] passes that panic on.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_their_order_and_an_error_stops_the_work() {
        assert_eq!(parallel(4, 0..100, Ok::<u32, ()>), Ok((0..100).collect()));
        let work = |item| {
            assert!(item <= 3, "item {item} was begun after an error");
            if item == 3 { Err(item) } else { Ok(()) }
        };
        assert_eq!(parallel(1, 0..9, work), Err(3));
    }
}
