//! Random numbers, in independent streams: [`RandomStream`].

use std::ops::RangeInclusive;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::plan::Range;

/// One stream of random numbers. All numbers are hashed, to distinguish runs.
#[derive(Debug)]
pub struct RandomStream {
    rng: StdRng,
    hash: u64,
}

impl RandomStream {
    /// Creates the stream `name` of a seed. If a fault is removed from a plan, only its own stream
    /// changes.
    pub fn new(seed: u64, name: &str) -> Self {
        let mut mixed = seed;
        for byte in name.bytes() {
            mixed = (mixed ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(29);
        }
        Self { rng: StdRng::seed_from_u64(mixed), hash: mixed }
    }

    fn note(&mut self, drawn: u64) -> u64 {
        self.hash = (self.hash ^ drawn).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23);
        drawn
    }

    /// Returns any number.
    pub fn any(&mut self) -> u64 {
        let drawn = self.rng.random();
        self.note(drawn)
    }

    /// Returns a number in a range.
    pub fn number(&mut self, range: RangeInclusive<u64>) -> u64 {
        let drawn = self.rng.random_range(range);
        self.note(drawn)
    }

    /// Returns an index for a list of length `len`, which is not 0.
    pub fn index(&mut self, len: usize) -> usize {
        let last = len.checked_sub(1).expect("the list is not empty");
        usize::try_from(self.number(0..=last as u64)).expect("it is less than a length")
    }

    /// Returns true for `ppm` of a million calls.
    pub fn chance(&mut self, ppm: u32) -> bool {
        ppm > 0 && self.number(0..=999_999) < u64::from(ppm)
    }

    /// Returns a duration in a range.
    pub fn span(&mut self, range: Range) -> Duration {
        if range.from == range.to {
            return Duration::from_micros(range.from);
        }
        Duration::from_micros(self.number(range.from..=range.to))
    }

    /// Returns a hash of all numbers so far.
    pub fn hash(&self) -> u64 {
        self.hash
    }
}
