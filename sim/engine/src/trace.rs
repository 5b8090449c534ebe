//! A hash of the inputs and outputs of a run: [`Trace`].

use std::fmt::{self, Write as _};

use cronclave_core::time::Now;

/// A hash of everything that entered and left all nodes, in order.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trace {
    hash: u64,
    len: u64,
}

impl Default for Trace {
    fn default() -> Self {
        Self { hash: 0xcbf2_9ce4_8422_2325, len: 0 }
    }
}

impl Trace {
    /// Adds an input or output of `node`.
    pub(crate) fn add(&mut self, node: usize, now: Now, what: &impl fmt::Debug) {
        self.len += 1;
        writeln!(self, "{node} {} {} {what:?}", now.mono, now.wall.as_micros())
            .expect("writing to a hash never fails");
    }

    /// Returns the hash, and the number of inputs and outputs in it.
    pub(crate) fn value(&self) -> (u64, u64) {
        (self.hash, self.len)
    }
}

impl fmt::Write for Trace {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // FNV-1a, over eight bytes at a time. It only has to distinguish runs, not to resist
        // attacks.
        for chunk in text.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.hash ^= u64::from_le_bytes(word);
            self.hash = self.hash.wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
        }
        Ok(())
    }
}
