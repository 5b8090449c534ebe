//! Released functions of [`Engine`] that others have replaced.

use std::io::Read;

use super::boot::BootOptions;
use super::config::{BootError, EngineConfig};
use super::engine::Engine;
use super::machine::Machine;
use crate::codec::log::LogReader;
use crate::codec::record::Recovered;
use crate::id::LogIndex;
use crate::time::Mono;

impl<M: Machine> Engine<M> {
    /// Like [`Engine::boot`], but entries up to and including `replay_through` are
    /// [replayed](Machine::replay).
    ///
    /// # Errors
    /// As [`Engine::boot`].
    #[deprecated(since = "0.7.0", note = "use `boot_with`")]
    pub fn boot_silent(
        config: EngineConfig,
        seed: u64,
        recovered: &Recovered,
        replay_through: Option<LogIndex>,
        now: Mono,
    ) -> Result<Self, BootError> {
        let options = BootOptions::default().replaying_through(replay_through);
        Self::boot_with(config, seed, recovered, options, now)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.7.0", note = "use `boot_with`")]
    pub fn boot_reading(
        config: EngineConfig,
        seed: u64,
        (recovered, state): (&Recovered, &mut dyn Read),
        replay_through: Option<LogIndex>,
        now: Mono,
    ) -> Result<Self, BootError> {
        Self::boot_with(
            config,
            seed,
            recovered,
            BootOptions::of_old_driver(replay_through, state, None),
            now,
        )
    }

    #[doc(hidden)]
    #[deprecated(since = "0.7.0", note = "use `boot_with`")]
    pub fn boot_on_disk(
        config: EngineConfig,
        seed: u64,
        (recovered, state, log): (&Recovered, &mut dyn Read, Option<LogReader>),
        replay_through: Option<LogIndex>,
        now: Mono,
    ) -> Result<Self, BootError> {
        Self::boot_with(
            config,
            seed,
            recovered,
            BootOptions::of_old_driver(replay_through, state, log),
            now,
        )
    }

    #[doc(hidden)]
    #[deprecated(
        since = "0.7.0",
        note = "an answer always counts only from the time of its request"
    )]
    pub fn require_fresh_answers(&self) {}
}
