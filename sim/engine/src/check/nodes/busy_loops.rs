//! The checker `spins`: a node without work waits. One that asks to be woken at a time that has
//! passed, does nothing then, and asks again, uses a whole core.

/// This many turns in a row without any work are a violation. A few are allowed, because a deadline
/// can become unnecessary after it was set.
const IDLE_MAX: u32 = 50;

/// Number of turns without work that each node has taken in a row.
#[derive(Debug)]
pub(crate) struct BusyLoops {
    idle: Vec<u32>,
    compared: u64,
}

impl BusyLoops {
    /// Creates the counters for this number of machines.
    pub(crate) fn new(machines: usize) -> Self {
        Self { idle: vec![0; machines], compared: 0 }
    }

    /// The node on `host` has taken a turn. It was idle if it had no input and no output, and wants
    /// the next turn at once. Returns whether it uses a core for nothing.
    pub(crate) fn on_turn(&mut self, host: usize, is_idle: bool) -> bool {
        self.compared += 1;
        let idle = &mut self.idle[host];
        *idle = if is_idle { *idle + 1 } else { 0 };
        *idle == IDLE_MAX
    }

    /// Returns the number of checked turns.
    pub(crate) fn compared(&self) -> u64 {
        self.compared
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_idle_turns_in_a_row_are_reported_once() {
        let mut spins = BusyLoops::new(2);
        let alarms = (0..200).filter(|_| spins.on_turn(1, true)).count();
        assert_eq!((alarms, spins.compared()), (1, 200));
    }

    #[test]
    fn a_node_that_does_something_now_and_then_does_not_spin() {
        let mut spins = BusyLoops::new(2);
        let alarms = (0..200).filter(|turn| spins.on_turn(0, turn % 50 != 0)).count();
        assert_eq!(alarms, 0);
        assert!((0..200).all(|_| !spins.on_turn(1, false)));
    }
}
