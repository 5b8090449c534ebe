//! The time since the machine has started: [`now`], and an [`Alarm`] by it.
//!
//! Unlike the clock of `Instant`, it goes on while the machine is suspended. All processes of a
//! machine read the same, so an agent can hand a deadline to a supervisor.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use cronclave_base::time::Mono;
use rustix::io::{read, retry_on_intr};
use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};

/// What the clock shows at the start of the machine. So a deadline in the past is not zero, which
/// stands for none.
const START: Mono = Mono::from_micros(1_000_000);

/// Reads the clock.
pub fn now() -> Mono {
    START + Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

/// Wakes a thread at a time of this clock, or at once if that has passed during a suspension.
#[derive(Debug)]
pub struct Alarm(OwnedFd);

impl Alarm {
    /// Returns an alarm that is not set.
    ///
    /// # Errors
    /// If the process has too many open files.
    pub fn new() -> io::Result<Self> {
        Ok(Self(timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?))
    }

    /// Replaces the time of the alarm, also while a thread waits for it.
    ///
    /// # Errors
    /// If the system does not accept the time.
    pub fn set(&self, at: Mono) -> io::Result<()> {
        // Zero would switch it off.
        let at = at.saturating_since(START).max(Duration::from_nanos(1));
        let it_value = Timespec::try_from(at).map_err(io::Error::other)?;
        let once = Itimerspec { it_interval: Timespec::default(), it_value };
        timerfd_settime(&self.0, TimerfdTimerFlags::ABSTIME, &once)?;
        Ok(())
    }

    /// Blocks until the time of the alarm.
    ///
    /// # Errors
    /// If the system cannot wait.
    pub fn wait(&self) -> io::Result<()> {
        retry_on_intr(|| read(&self.0, &mut [0_u8; 8]))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_is_never_early_and_a_past_one_rings() {
        let (alarm, at) = (Alarm::new().unwrap(), now() + Duration::from_millis(30));
        alarm.set(at).and_then(|()| alarm.wait()).unwrap();
        assert!(now() >= at);
        alarm.set(Mono::ZERO).and_then(|()| alarm.wait()).unwrap();
    }
}
