//! The input of one run, and its text: [`Plan`].

use std::fmt;
use std::str::FromStr;

use super::cluster::SERVERS_MAX;
use super::setup::SETUP_LEN;
use super::steps::STEP_LEN;

/// The servers, settings and steps of a run, as [`shrink`](super::shrink) returns them.
///
/// The text of a plan is one word, such as `2-17-0-0e000002`, which [`str::parse`] reads again.
/// Like a seed, it may mean other faults in another version of this crate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Plan {
    pub(super) servers: usize,
    /// The seed of the engines, of the workload, and of the choices that the steps leave open.
    pub(super) seed: u64,
    pub(super) settings: [u8; SETUP_LEN],
    pub(super) steps: Vec<[u8; STEP_LEN]>,
}

/// A text that is not that of a [`Plan`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is no plan: {reason}. Copy the whole word that the failure shows")]
#[non_exhaustive]
pub struct InvalidPlan {
    text: String,
    reason: &'static str,
}

impl Plan {
    /// Returns the number of steps. Each is a fault, some requests or a wait, or several of these.
    pub fn steps(&self) -> usize {
        self.steps.len()
    }

    fn read(text: &str) -> Result<Self, &'static str> {
        let mut parts = text.split('-');
        let servers = parts.next().and_then(|it| it.parse().ok());
        let servers = servers.filter(|it| (1..=SERVERS_MAX).contains(it));
        let servers = servers.ok_or("it does not begin with a number of servers from 1 to 7")?;
        let seed = parts.next().and_then(|it| it.parse().ok()).ok_or("part 2 is no seed")?;
        let settings = parts.next().and_then(|it| u64::from_str_radix(it, 16).ok());
        let settings = settings.ok_or("part 3 is no hexadecimal number")?.to_le_bytes();
        let step = |it: &str| match u32::from_str_radix(it, 16) {
            Ok(step) if it.len() == 2 * STEP_LEN => Ok(step.to_be_bytes()),
            Ok(_) | Err(_) => Err("a step does not have eight hexadecimal digits"),
        };
        Ok(Self { servers, seed, settings, steps: parts.map(step).collect::<Result<_, _>>()? })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{:x}", self.servers, self.seed, u64::from_le_bytes(self.settings))?;
        self.steps.iter().try_for_each(|step| write!(f, "-{:08x}", u32::from_be_bytes(*step)))
    }
}

impl FromStr for Plan {
    type Err = InvalidPlan;

    fn from_str(text: &str) -> Result<Self, InvalidPlan> {
        Self::read(text.trim()).map_err(|reason| InvalidPlan { text: text.to_owned(), reason })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_read_from_its_text() {
        for text in ["1-0-0", "7-18446744073709551615-a0000000000000ff-0e000002-00000000"] {
            let plan: Plan = format!(" {}\r\n", text.to_uppercase()).parse().unwrap();
            assert_eq!(plan.to_string(), text);
        }
    }

    #[test]
    fn a_damaged_text_is_refused_with_its_cause() {
        for (text, cause) in [
            ("", "number of servers"),
            ("8-1-0", "number of servers"),
            ("3", "no seed"),
            ("3-1-x", "part 3"),
            ("3-1-0-0e0000", "eight hexadecimal digits"),
        ] {
            let error = text.parse::<Plan>().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
