//! A run as data: [`Plan`]. It has options, and faults with their times. As text it can be printed,
//! edited, replayed and made smaller.
//!
//! A seed generates a plan ([`generate()`]). After that, the seed only determines the remaining
//! randomness: latencies, requests of clients, elections. So a failing plan can be replayed even if
//! later versions generate another plan from its seed.
//!
//! ```text
//! plan 1
//! seed 42
//! servers 3
//! agents 1
//! t=12.403 crash n3 keep=torn
//! t=14.000 restart n3
//! t=30.000 end
//! ```
//!
//! Machines are `n1`, `n2`, ...: servers first, then agents, then spares. `@0` is the leader at the
//! last `mark`, `@1` the server after it, and so on, cyclically.

mod action;
mod aim;
mod cells;
mod chain;
mod damage;
mod expect;
mod features;
mod focus;
mod generate;
mod harsh_disks;
mod options;
mod options_text;
mod outages;
mod slow_period;
mod slowest;
mod stress;
mod text;

use std::fmt;
use std::time::Duration;

pub(crate) use self::action::CHANGING_ZONE;
pub use self::action::{
    Action, Clock, Disk, During, Files, Flaw, Keep, Part, Place, Rollout, Setting, Target, Way,
};
pub(crate) use self::aim::Effect;
pub use self::aim::{Aim, Hit, JobTrait, Strike, Trigger, Victim};
pub use self::cells::Cell;
pub use self::chain::chain;
pub use self::expect::Expect;
pub use self::features::Features;
pub(crate) use self::features::{
    AT_LIMIT, CAREFUL, CERTIFICATES, EDIT, FROM_BACKUP, NIGHTLY, NO_REPEATS, RECOVERY, RequestKind,
    WHOLE,
};
pub use self::generate::generate;
pub(crate) use self::options::{ALERTS_MAX, TRIALS};
pub use self::options::{Options, Range};
pub use self::slowest::{Slowest, Traffic};
pub use self::text::ParseError;

/// A step of a plan.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// Time since the start of the run.
    pub at: Duration,
    /// The action.
    pub action: Action,
}

/// A whole run.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The options, which stay the same during the run.
    pub options: Options,
    /// The steps, ordered by time.
    pub steps: Vec<Step>,
    /// The end of the workload. All faults are healed then, and the run takes a little longer.
    pub end: Duration,
}

impl Plan {
    /// Returns the number of faults among the steps.
    pub fn faults(&self) -> usize {
        self.steps.iter().filter(|step| step.action.is_fault()).count()
    }

    /// Returns the aims among the steps.
    pub fn aims(&self) -> impl Iterator<Item = Aim> {
        self.steps
            .iter()
            .filter_map(|it| if let Action::Aim(aim) = it.action { Some(aim) } else { None })
    }

    /// Returns the text without the options that have their default.
    pub fn short_text(&self) -> String {
        let (text, defaults) = (self.to_string(), Options::default().to_string());
        let is_needed = |line: &&str| defaults.lines().all(|default| default != *line);
        text.lines().filter(is_needed).collect::<Vec<_>>().join("\n")
    }

    /// Returns the same plan with another seed, without expectations that only hold for its own.
    #[must_use]
    pub fn under(mut self, seed: u64) -> Self {
        self.options.seed = seed;
        let is_of_one_seed =
            |action: &Action| matches!(action, Action::Expect(it) if !it.holds_under_any_seed());
        self.steps.retain(|step| !is_of_one_seed(&step.action));
        self
    }
}

/// Formats seconds with as many decimals as needed, at least three.
pub(crate) struct Seconds(pub(crate) Duration);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let micros = self.0.subsec_micros();
        match micros % 1_000 {
            0 => write!(f, "{}.{:03}", self.0.as_secs(), micros / 1_000),
            _ => write!(f, "{}.{micros:06}", self.0.as_secs()),
        }
    }
}
