//! When a lease has certainly expired: [`safe_after`].

use std::time::Duration;

/// Time for a supervisor to send SIGKILL, and for the processes to end.
const KILL_TIME: Duration = Duration::from_secs(1);

/// Returns after which time by a leader's clock a lease of this length has ended on its node. If
/// one clock is 10 % too fast and the other 10 % too slow, their rates differ by less than 25 %.
pub fn safe_after(length: Duration) -> Duration {
    length.saturating_add(length / 4).saturating_add(KILL_TIME)
}
