//! The frames of one session that wait for a narrow link: [`SendQueue`].
//!
//! As in `src/net/src/peers`, a frame first waits in its lane, where a frame of a higher lane can
//! overtake it. Then it is written to the socket, whose bytes leave in order.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use cronclave_core::codec::frame::{HEADER_LEN, Lane};

/// The bytes that TCP has passed on and that wait in the queue of the narrow link, where nothing
/// overtakes them. Routers have queues of this size.
const SOCKET_LEN: u64 = 512 << 10;

/// A session ends if its lanes hold more bytes than this.
const LANES_LEN_MAX: u64 = 64 << 20;

/// A rate in bytes per second, times microseconds, gives millionths of a byte.
const MILLION: u64 = 1_000_000;

/// The frames that have not left their machine completely. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct SendQueue {
    lanes: [VecDeque<Bytes>; Lane::COUNT],
    lanes_len: u64,
    /// The frames whose order is final. The last one may be only partly in the buffer.
    socket: VecDeque<(Lane, Bytes)>,
    socket_len: u64,
    /// The part of the socket's first frame that has left, in millionths of a byte.
    sent: u64,
}

fn wire_len(payload: &Bytes) -> u64 {
    (payload.len() + HEADER_LEN) as u64
}

impl SendQueue {
    /// Queues the frames of one turn.
    pub(super) fn push(&mut self, frames: Vec<(Lane, Bytes)>) {
        for (lane, payload) in frames {
            self.lanes_len += wire_len(&payload);
            self.lanes[lane.index()].push_back(payload);
        }
        self.fill_socket();
    }

    fn fill_socket(&mut self) {
        for lane in Lane::ALL {
            while self.socket_len - self.sent / MILLION < SOCKET_LEN
                && let Some(payload) = self.lanes[lane.index()].pop_front()
            {
                self.lanes_len -= wire_len(&payload);
                self.socket_len += wire_len(&payload);
                self.socket.push_back((lane, payload));
            }
        }
    }

    /// Sends `rate` bytes per second for `elapsed`. Returns the frames whose last byte has left.
    pub(super) fn transmit(&mut self, rate: u64, elapsed: Duration) -> Vec<(Lane, Bytes)> {
        let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        let (mut budget, mut departed) = (rate.saturating_mul(micros), Vec::new());
        while let Some(rest) = self.rest_of_first() {
            if budget < rest {
                self.sent += budget;
                self.fill_socket();
                break;
            }
            (budget, self.sent) = (budget - rest, 0);
            departed.extend(self.socket.pop_front().inspect(|(_, payload)| {
                self.socket_len -= wire_len(payload);
            }));
            self.fill_socket();
        }
        departed
    }

    fn rest_of_first(&self) -> Option<u64> {
        self.socket.front().map(|(_, payload)| wire_len(payload) * MILLION - self.sent)
    }

    /// Returns how long the next frame still takes at `rate` bytes per second.
    pub(super) fn next_departure(&self, rate: u64) -> Option<Duration> {
        let rest = self.rest_of_first()?;
        (rate > 0).then(|| Duration::from_micros(rest.div_ceil(rate)))
    }

    /// Returns the number of bytes that have not left.
    pub(super) fn len(&self) -> u64 {
        self.lanes_len + self.socket_len - self.sent / MILLION
    }

    /// Returns whether the session has to end because too much is queued.
    pub(super) fn has_overflowed(&self) -> bool {
        self.lanes_len > LANES_LEN_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KB: u64 = 1_000;

    fn frame(lane: Lane, kilobytes: usize) -> (Lane, Bytes) {
        (lane, vec![0; kilobytes * 1_000 - HEADER_LEN].into())
    }

    /// Sends a kilobyte each second, and returns the lanes of the frames that have left.
    fn send(queue: &mut SendQueue, secs: u64) -> Vec<Lane> {
        queue.transmit(KB, Duration::from_secs(secs)).into_iter().map(|it| it.0).collect()
    }

    #[test]
    fn large_frame_that_has_begun_delays_a_higher_lane() {
        let mut queue = SendQueue::default();
        queue.push(vec![frame(Lane::Bulk, 2_000)]);
        assert_eq!(send(&mut queue, 1), []);
        queue.push(vec![frame(Lane::Control, 1)]);
        assert_eq!(queue.len(), 2_000 * KB);
        assert_eq!(queue.next_departure(KB), Some(Duration::from_secs(1_999)));
        assert_eq!(send(&mut queue, 1_999), [Lane::Bulk]);
        assert_eq!(send(&mut queue, 1), [Lane::Control]);
        assert_eq!((queue.len(), queue.next_departure(KB)), (0, None));
    }

    #[test]
    fn higher_lane_overtakes_only_frames_that_are_not_in_the_socket() {
        let mut queue = SendQueue::default();
        queue.push(vec![frame(Lane::Append, 300); 3]);
        queue.push(vec![frame(Lane::Control, 1)]);
        let order = [Lane::Append, Lane::Append, Lane::Control, Lane::Append];
        assert_eq!(send(&mut queue, 901), order);
    }

    #[test]
    fn full_lanes_end_the_session() {
        let mut queue = SendQueue::default();
        queue.push(vec![frame(Lane::Append, 1_000); 68]);
        assert!(!queue.has_overflowed());
        queue.push(vec![frame(Lane::Append, 1_000)]);
        assert!(queue.has_overflowed());
    }
}
