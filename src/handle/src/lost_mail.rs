//! Mail that this process has given up after the cluster had counted it as sent. The list of
//! problems shows it for a day.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use cronclave_core::state::outlet::KEPT_FOR;

static LAST: Mutex<Option<Loss>> = Mutex::new(None);

/// The last loss, and the number of losses without a day between them.
struct Loss {
    at: Instant,
    count: u64,
    reason: String,
}

/// Records that a letter did not reach a recipient, and never will.
pub fn record(reason: String) {
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    let before = last.take().filter(is_recent).map_or(0, |loss| loss.count);
    *last = Some(Loss { at: Instant::now(), count: before + 1, reason });
}

/// Returns the number of recent losses and the reason of the last, if one was within a day.
pub fn recent() -> Option<(u64, String)> {
    let last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    last.as_ref().filter(|loss| is_recent(loss)).map(|loss| (loss.count, loss.reason.clone()))
}

fn is_recent(loss: &Loss) -> bool {
    loss.at.elapsed() <= KEPT_FOR
}
