//! Resource limits and thread priority of this process: soft limits are [`raise`]d for the agent
//! and reset for the processes that it starts, and threads can be [preferred](First).
//!
//! A job takes up to three open files of its agent, and the usual limit of 1,024 is meant for
//! programs that open few. Jobs may rely on that limit, because some programs close every file that
//! they could have open, so jobs get the limits that the agent was started with.

use rustix::process::{
    Pid, Resource, Rlimit, getpriority_process, getrlimit, prlimit, setpriority_process, setrlimit,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Soft limits that an agent needs, as far as the hard limits allow; `None` means as much as they
/// allow. The number of files is enough for 16,384 jobs at a time, which is the capacity of a
/// node's journal. At the other limits, the system ends or cripples a process that runs for months.
const WANTED: [(Resource, Option<u64>); 4] = [
    (Resource::Nofile, Some(65_536)),
    (Resource::Nproc, None),
    (Resource::Fsize, None),
    (Resource::Cpu, None),
];

/// Largest number of client connections that a server accepts.
const CONNECTIONS_MAX: usize = 4_096;

/// Limit of open files below which the operator gets a warning.
const FILES_FEW: u64 = 4_096;

/// How much a preferred thread gains, in steps of `nice`.
const FIRST_BY: i32 = 10;

/// Gives a thread a higher priority while it exists, if the system allows it. Otherwise, the
/// leader's work that is due within a fraction of a second would wait behind the processes that it
/// has started, and its followers would take it for dead.
///
/// Threads and processes that the thread starts meanwhile have the higher priority as well.
#[derive(Debug)]
pub struct First {
    before: Option<i32>,
}

impl First {
    /// Raises the priority of the calling thread.
    pub fn take() -> Self {
        let raise = |before: i32| setpriority_process(None, before - FIRST_BY).map(|()| before);
        let before = getpriority_process(None).and_then(raise);
        if let Err(error) = before {
            tracing::debug!(%error, "cannot raise the priority of a thread");
        }
        Self { before: before.ok() }
    }
}

impl Drop for First {
    fn drop(&mut self) {
        let given_back = self.before.map_or(Ok(()), |before| setpriority_process(None, before));
        if let Err(error) = given_back {
            tracing::debug!(%error, "cannot restore the priority of a thread");
        }
    }
}

/// The limits that were raised, with their values before.
#[derive(Clone, Debug, Default)]
pub struct Inherited {
    raised: Vec<(Resource, Rlimit)>,
}

/// The soft and the hard limit for each entry of [`WANTED`] that was raised.
type Written = [Option<(Option<u64>, Option<u64>)>; WANTED.len()];

impl Serialize for Inherited {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let written: Written = WANTED.map(|(wanted, _)| {
            let (_, limit) = self.raised.iter().find(|(resource, _)| *resource == wanted)?;
            Some((limit.current, limit.maximum))
        });
        written.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Inherited {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let limits = WANTED.into_iter().zip(Written::deserialize(deserializer)?);
        let raised = limits.filter_map(|((resource, _), limit)| {
            limit.map(|(current, maximum)| (resource, Rlimit { current, maximum }))
        });
        Ok(Self { raised: raised.collect() })
    }
}

/// Raises the soft limits of this process, and returns the values before.
pub fn raise() -> Inherited {
    let mut inherited = Vec::new();
    for (resource, wanted) in WANTED {
        let before = getrlimit(resource);
        let Some(raised) = raised(before, wanted) else { continue };
        match setrlimit(resource, raised) {
            Ok(()) => inherited.push((resource, before)),
            Err(error) => tracing::warn!(?resource, %error, "cannot raise a resource limit"),
        }
    }
    if let Some(files) = getrlimit(Resource::Nofile).current.filter(|files| *files < FILES_FEW) {
        tracing::warn!(
            files,
            "the limit for open files is low, and each active run needs two or three: raise the \
             hard limit (LimitNOFILE in systemd, --ulimit nofile in Docker)"
        );
    }
    Inherited { raised: inherited }
}

/// Returns how many client connections a server accepts: at most half of its open files, since the
/// other half is for jobs, disk and peers.
pub fn connections_max() -> usize {
    let files = getrlimit(Resource::Nofile).current;
    let half = files.and_then(|files| usize::try_from(files / 2).ok());
    half.map_or(CONNECTIONS_MAX, |half| half.clamp(64, CONNECTIONS_MAX))
}

/// Returns the limit to set, or `None` if there is nothing to raise.
fn raised(before: Rlimit, wanted: Option<u64>) -> Option<Rlimit> {
    let current = before.current?;
    let target = match (wanted, before.maximum) {
        (Some(wanted), Some(maximum)) => Some(wanted.min(maximum)),
        (wanted, maximum) => wanted.or(maximum),
    };
    let is_more = target.is_none_or(|target| target > current);
    is_more.then_some(Rlimit { current: target, ..before })
}

impl Inherited {
    /// Sets the limits of `process` to the values before [`raise`]. The process may already run,
    /// for a moment at most.
    pub fn give(&self, process: Pid) {
        for (resource, before) in &self.raised {
            if let Err(error) = prlimit(Some(process), *resource, *before) {
                // The process has ended, or belongs to another user now, as a setuid program does.
                tracing::debug!(
                    ?process,
                    ?resource,
                    %error,
                    "a process keeps the raised resource limit"
                );
            }
        }
    }

    /// Returns limits as if this process had been started with at most `files` open files.
    #[cfg(feature = "testing")]
    pub fn of_files(files: u64) -> Self {
        let now = getrlimit(Resource::Nofile);
        let raised = vec![(Resource::Nofile, Rlimit { current: Some(files), ..now })];
        Self { raised }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_comes_first_goes_back_to_its_place() {
        let priority = || getpriority_process(None).unwrap();
        let before = priority();
        let first = First::take();
        // Without the permission, the priority stays the same.
        let by = if rustix::process::geteuid().is_root() { FIRST_BY } else { before - priority() };
        assert_eq!(priority(), before - by);
        drop(first);
        assert_eq!(priority(), before);
    }

    #[test]
    fn a_soft_limit_is_raised_as_far_as_wanted_and_allowed() {
        let limit = |current, maximum| Rlimit { current, maximum };
        for (before, wanted, after) in [
            (limit(Some(1_024), Some(524_288)), Some(65_536), Some(Some(65_536))),
            (limit(Some(1_024), Some(4_096)), Some(65_536), Some(Some(4_096))),
            (limit(Some(1_024), None), Some(65_536), Some(Some(65_536))),
            (limit(Some(1_024), Some(1_024)), Some(65_536), None),
            (limit(Some(100_000), None), Some(65_536), None),
            (limit(None, None), Some(65_536), None),
            (limit(Some(7), None), None, Some(None)),
            (limit(Some(7), Some(9)), None, Some(Some(9))),
        ] {
            let expected = after.map(|current| Rlimit { current, ..before });
            assert_eq!(raised(before, wanted), expected, "{before:?}");
        }
    }
}
