//! Chooses the factor for Raft's timeouts from the round trips between servers: [`Pace`].
//!
//! Frames between servers carry a [`Stamp`], like the timestamps of TCP, so measuring costs no
//! message and begins before a cluster is founded. Each server works out the factor that its
//! longest round trip needs, and sends it along. All use the greatest one that they hear of. The
//! leader sends the factor that it uses, since followers that do not talk to each other have to
//! expect its heartbeats at the same interval.
//!
//! **Invariants**
//! - The factor rises at once, and falls only after [`HOLD`].
//! - One slow answer changes nothing: [`SAMPLES`] round trips in a row have to be long.
//! - Only a leader passes on what it has heard, so no factor keeps itself alive in a circle.
//! - Beside a server of a version without stamps the factor is 1: that server would take slower
//!   heartbeats for the death of its leader.

use std::collections::BTreeMap;
use std::time::Duration;

use super::message::Stamp;
use crate::consensus::{MULTIPLIER_MAX, Role, Status};
use crate::id::SessionId;
use crate::time::Mono;

/// Round trip that a factor of 1 allows: two thirds of the time in which a heartbeat has to be
/// answered.
const RAISE_ABOVE: Duration = Duration::from_millis(66);

/// The same for lowering the factor, so that a round trip near the limit does not keep changing it.
const LOWER_BELOW: Duration = Duration::from_millis(50);

/// Number of round trips of which the shortest counts.
const SAMPLES: usize = 3;

/// Age at which a measurement no longer counts. Heartbeats renew it at least once a second.
const AGE_MAX: Duration = Duration::from_secs(3);

/// Time for which a lower factor has to be enough before it is used.
const HOLD: Duration = Duration::from_secs(3);

/// The factor for Raft's timeouts. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Pace {
    paths: BTreeMap<SessionId, Path>,
    /// The factor that this server's own round trips need.
    measured: u32,

    /// The factor in use, and when it was last needed.
    used: (u32, Mono),
    /// The factor that stamps carry.
    announced: u32,
}

/// Measurements of the session with another server.
#[derive(Debug, Default)]
struct Path {
    /// The last stamp, and when it arrived.
    heard: Option<(Stamp, Mono)>,
    round_trips: [Duration; SAMPLES],
    /// End of the last round trip.
    measured_at: Mono,
}

impl Pace {
    /// Handles a frame of another server.
    pub(super) fn on_frame(&mut self, now: Mono, session: SessionId, stamp: Option<Stamp>) {
        let path = self.paths.entry(session).or_default();
        let Some(stamp) = stamp else { return };
        path.heard = Some((stamp, now));
        let Some((sent, held)) = stamp.echo else { return };
        let (sent, held) = (Mono::from_micros(sent), Duration::from_micros(held));
        // Round trips that overlap would all show the same pause of a process.
        if sent >= path.measured_at && held <= AGE_MAX {
            path.round_trips.rotate_right(1);
            path.round_trips[0] = now.saturating_since(sent).saturating_sub(held);
            path.measured_at = now;
        }
    }

    /// Handles the end of a session.
    pub(super) fn forget(&mut self, session: SessionId) {
        self.paths.remove(&session);
    }

    /// Returns the stamp for a frame that leaves now.
    pub(super) fn stamp(&self, now: Mono, session: SessionId) -> Stamp {
        let sent = now.as_micros();
        let heard = self.paths.get(&session).and_then(|path| path.heard);
        let echo = heard.map(|(stamp, at)| (stamp.sent, sent.saturating_sub(at.as_micros())));
        Stamp { sent, echo, multiplier: self.announced }
    }

    /// Returns the longest round trip to another server.
    pub(super) fn round_trip(&self, now: Mono) -> Duration {
        let recent = self.paths.values().filter(|path| now <= path.measured_at + AGE_MAX);
        recent.filter_map(|path| path.round_trips.into_iter().min()).max().unwrap_or_default()
    }

    /// Returns the factor to use from now on. `least` is the setting `raft-multiplier`.
    pub(super) fn choose(&mut self, now: Mono, raft: &Status, least: u32) -> u32 {
        if self.paths.values().any(|path| path.heard.is_none()) {
            (self.used, self.announced) = ((1, now), 1);
            return least;
        }
        let trip = self.round_trip(now);
        self.measured = self.measured.clamp(steps(trip, RAISE_ABOVE), steps(trip, LOWER_BELOW));

        let heard = self.paths.values().filter_map(|path| path.heard);
        let heard = heard.filter(|(_, at)| now <= *at + AGE_MAX).map(|(stamp, _)| stamp.multiplier);
        let needed = heard.fold(self.measured, u32::max).min(MULTIPLIER_MAX);
        let may_fall = now >= self.used.1 + HOLD;
        if needed >= self.used.0 || may_fall {
            self.used = (needed, now);
        }
        self.announced = if raft.role == Role::Leader { self.used.0 } else { self.measured };
        self.used.0.max(least)
    }
}

/// Returns how many times `step` is needed to cover `trip`.
fn steps(trip: Duration, step: Duration) -> u32 {
    u32::try_from(trip.as_micros().div_ceil(step.as_micros())).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: SessionId = SessionId(1);

    /// Two servers whose clocks differ by an hour.
    #[derive(Default)]
    struct Pair {
        here: Pace,
        there: Pace,
        now: Mono,
    }

    impl Pair {
        /// Sends `count` frames, each of which is answered after 100 ms. Returns the factor here.
        fn talk(&mut self, count: usize, trip_ms: u64) -> u32 {
            let (way, held) = (Duration::from_millis(trip_ms / 2), Duration::from_millis(100));
            for _ in 0..count {
                let arrives = self.now + way + Duration::from_secs(3_600);
                self.there.on_frame(arrives, SESSION, Some(self.here.stamp(self.now, SESSION)));
                self.now = self.now + way * 2 + held;
                let answer = self.there.stamp(arrives + held, SESSION);
                self.here.on_frame(self.now, SESSION, Some(answer));
                self.here.choose(self.now, &Status::default(), 1);
            }
            self.here.choose(self.now, &Status::default(), 1)
        }
    }

    #[test]
    fn the_factor_follows_the_round_trip() {
        let factors = [2, 60, 100, 300, 500, 2_000].map(|trip| Pair::default().talk(3, trip));
        assert_eq!(factors, [1, 1, 2, 5, 8, 10]);
    }

    #[test]
    fn the_factor_ignores_a_pause_and_falls_late() {
        let mut pair = Pair::default();
        assert_eq!([pair.talk(2, 900), pair.talk(1, 2), pair.talk(2, 900)], [1, 1, 1]);
        assert_eq!([pair.talk(1, 70), pair.talk(50, 60)], [2, 2]);
        assert_eq!([pair.talk(10, 40), pair.talk(20, 40)], [2, 1]);
        assert_eq!(pair.here.choose(pair.now, &Status::default(), 3), 3, "the setting holds");
    }

    #[test]
    fn only_a_leader_passes_on_what_others_need() {
        for (role, announced) in [(Role::Follower, 0), (Role::Leader, 10)] {
            let mut pace = Pace::default();
            let stamp = Stamp { sent: u64::MAX, echo: Some((u64::MAX, 0)), multiplier: u32::MAX };
            pace.on_frame(Mono::ZERO, SESSION, Some(stamp));
            assert_eq!(pace.choose(Mono::ZERO, &Status { role, ..Status::default() }, 1), 10);
            assert_eq!(pace.stamp(Mono::ZERO, SESSION).multiplier, announced);
        }
    }

    #[test]
    fn a_server_of_an_older_version_keeps_the_factor_down() {
        let mut pair = Pair::default();
        pair.here.on_frame(Mono::ZERO, SessionId(2), None);
        assert_eq!(pair.talk(5, 300), 1);
        pair.here.forget(SessionId(2));
        assert_eq!(pair.talk(1, 300), 5);
    }
}
