//! Decides how many bytes of long messages may be on their way in one session: [`Window`].
//!
//! TCP keeps sending until a queue on the way overflows, and a heartbeat has to wait in that queue
//! too. On a narrow link that takes longer than an election timeout. So a session sends only as
//! much as keeps the link busy, which it sees from the delay, as TCP Vegas does: the window grows
//! while round trips are about as short as ever, and shrinks when they get longer.
//!
//! The round trips are those of the frames themselves. No disk has a part in them. They show a
//! queue only one round trip later, so for a moment it can be about as long as that.

use std::time::Duration;

use crate::planted::stress::{self, Limit};
use crate::time::Mono;

/// Smallest window, in bytes. It is also what a session aims to keep in the queue of a full link,
/// so that sessions share a link evenly.
const BYTES_MIN: u64 = 32 << 10;

/// Window of a session that is new or has been idle.
const BYTES_AT_FIRST: u64 = 64 << 10;

/// Largest window.
const BYTES_MAX: u64 = 16 << 20;

/// Delay that is not taken for a queue: a busy node answers only at the end of its turn. On long
/// paths it is a quarter of the round trip.
const TOLERANCE: Duration = Duration::from_millis(20);

/// Age at which the shortest round trip is measured again, because a route can change.
const BASE_AGE_MAX: Duration = Duration::from_secs(10);

/// The window of one session. See the [module](self).
#[derive(Debug)]
pub(super) struct Window {
    limit: u64,
    on_the_way: u64,
    /// The shortest round trip, and since when it counts.
    base: Option<(Duration, Mono)>,
    last_sent: Mono,
}

/// Bytes that are on their way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flight {
    bytes: u64,
    sent: Mono,
    /// Whether so little was ahead of them that their round trip shows the empty path.
    is_ahead: bool,
}

impl Default for Window {
    fn default() -> Self {
        Self { limit: BYTES_AT_FIRST, on_the_way: 0, base: None, last_sent: Mono::ZERO }
    }
}

impl Window {
    /// Returns whether another frame may leave. One frame may exceed the window.
    pub(super) fn has_room(&self, now: Mono) -> bool {
        // A full window hides the shortest round trip. As in BBR, the queue drains for a new one.
        let limit = if self.is_base_old(now) { BYTES_MIN } else { self.limit };
        self.on_the_way < stress::limit(Limit::WindowBytes, limit)
    }

    fn is_base_old(&self, now: Mono) -> bool {
        self.base.is_some_and(|(_, since)| now > since + BASE_AGE_MAX)
    }

    /// Records that `bytes` have left.
    pub(super) fn on_sent(&mut self, now: Mono, bytes: u64) -> Flight {
        if now > self.last_sent + BASE_AGE_MAX {
            self.limit = BYTES_AT_FIRST;
        }
        let is_ahead = self.on_the_way < BYTES_MIN;
        (self.on_the_way, self.last_sent) = (self.on_the_way + bytes, now);
        Flight { bytes, sent: now, is_ahead }
    }

    /// Records that a flight has arrived. `is_waiting` says whether more is ready to be sent.
    pub(super) fn on_arrived(&mut self, now: Mono, flight: Flight, is_waiting: bool) {
        self.on_the_way -= flight.bytes;
        let trip = now.saturating_since(flight.sent);
        let base = match self.base {
            Some((base, since)) if !(flight.is_ahead && self.is_base_old(now)) => {
                (base.min(trip), since)
            }
            Some(_) | None => (trip, now),
        };
        self.base = Some(base);
        let allowed = base.0 + TOLERANCE.max(base.0 / 4);
        // Each flight makes its share of the change for a whole round trip.
        let share = flight.bytes.min(self.limit);
        let (more, less) = match trip.checked_sub(allowed) {
            // A window that is not used up says nothing about the link.
            None => (if is_waiting { share } else { 0 }, 0),
            Some(excess) => {
                let queued = u128::from(share) * excess.as_micros() / trip.as_micros().max(1);
                let more = if is_waiting { share * BYTES_MIN / self.limit } else { 0 };
                (more, u64::try_from(queued).unwrap_or(share))
            }
        };
        self.limit = (self.limit + more).saturating_sub(less).clamp(BYTES_MIN, BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const FRAME: u64 = 32 << 10;

    /// Sessions that always have something to send, on one link with a queue of any length.
    struct Link {
        windows: Vec<Window>,
        now: Mono,
        free_at: Mono,
        flights: VecDeque<(Mono, usize, Flight)>,
    }

    impl Link {
        fn new(sessions: usize) -> Self {
            let windows = (0..sessions).map(|_| Window::default()).collect();
            Self { windows, now: Mono::ZERO, free_at: Mono::ZERO, flights: VecDeque::new() }
        }

        /// Returns the percentage of the rate that was used, and the longest wait in the queue.
        fn run(&mut self, seconds: u64, mbits: u64, trip_ms: u64) -> (u64, Duration) {
            let (end, mut bytes) = (self.now + Duration::from_secs(seconds), 0);
            let mut longest = Duration::ZERO;
            while self.now < end {
                for (session, window) in self.windows.iter_mut().enumerate() {
                    while window.has_room(self.now) {
                        longest = longest.max(self.free_at.saturating_since(self.now));
                        let takes = Duration::from_micros(FRAME * 8 / mbits);
                        self.free_at = self.free_at.max(self.now) + takes;
                        let back = self.free_at + Duration::from_millis(trip_ms);
                        self.flights.push_back((back, session, window.on_sent(self.now, FRAME)));
                    }
                }
                let (back, session, flight) = self.flights.pop_front().unwrap();
                self.now = self.now.max(back);
                self.windows[session].on_arrived(self.now, flight, true);
                bytes += FRAME;
            }
            (bytes * 8 / (mbits * seconds * 10_000), longest)
        }
    }

    /// Returns the longest wait in the queue that a path with this round trip may have.
    fn wait_max(trip_ms: u64) -> Duration {
        Duration::from_millis(100 + trip_ms * 5 / 4)
    }

    #[test]
    fn a_session_fills_a_link_and_keeps_its_queue_short() {
        for (mbits, trip) in [(20, 1), (20, 100), (100, 1), (100, 100), (1_000, 30)] {
            let (used, wait) = Link::new(1).run(10, mbits, trip);
            assert!(used >= 85, "{used} % of {mbits} Mbit/s at {trip} ms");
            assert!(wait < wait_max(trip), "{wait:?} at {mbits} Mbit/s and {trip} ms");
        }
    }

    #[test]
    fn the_queue_of_several_sessions_does_not_grow_with_time() {
        let mut link = Link::new(2);
        link.run(300, 20, 1);
        let (used, wait) = link.run(30, 20, 1);
        assert!(used >= 95 && wait < Duration::from_millis(150), "{used} %, {wait:?}");
    }

    #[test]
    fn the_window_follows_a_longer_route_and_a_narrower_link() {
        let mut link = Link::new(1);
        link.run(5, 100, 1);
        link.run(12, 100, 200);
        assert!(link.run(10, 100, 200).0 >= 85);
        link.run(10, 10, 200);
        let (used, wait) = link.run(10, 10, 200);
        assert!(used >= 85 && wait < wait_max(200), "{used} %, {wait:?}");
    }
}
