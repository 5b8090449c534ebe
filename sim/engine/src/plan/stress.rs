//! The options `limits` and `provoke`: which a seed draws, and how a plan writes them.

use std::ops::RangeInclusive;

use cronclave_core::planted::stress::{Limit, Rare, Stress};
use cronclave_core::state::level::Level;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{ALERTS_MAX, Options, Range};

/// Returns the small values of a limit. With the least one, a lightly loaded cluster still works.
fn small(limit: Limit) -> RangeInclusive<u32> {
    match limit {
        Limit::AppendBytes | Limit::BlockBytes | Limit::FrameBytes => 200..=4_000,
        Limit::BacklogBytes => 8_000..=40_000,
        Limit::ChunkBytes | Limit::ReportedBytes => 1_000..=8_000,
        Limit::Appends | Limit::CatchUps | Limit::Inputs | Limit::LateRanges => 1..=3,
        Limit::JoinRuns | Limit::LazyRecords | Limit::Orders | Limit::Reads => 1..=3,
        Limit::Claims | Limit::EndedPauses | Limit::MessageNotices => 2..=3,
        Limit::CheckpointEvery | Limit::Looks | Limit::OpenPerJob | Limit::Schedules => 2..=12,
        Limit::PassJobs | Limit::QueuedNotices => 4..=8,
        Limit::Unstarted => 1..=4,
        Limit::Writes => 8..=30,
    }
}

/// Returns whether a cluster with these options has to keep its guarantees with a small `limit`.
/// A script expects it to catch up within seconds.
fn suits(options: &Options, limit: Limit, has_script: bool) -> bool {
    use Limit::{AppendBytes, Appends, BacklogBytes, ChunkBytes, Claims};
    let needs_speed = has_script || options.regions > 1 || options.sync.to > 20_000;
    let throttles = [AppendBytes, Appends, BacklogBytes, ChunkBytes, Claims];
    // An older cluster forgets ended pauses beyond its limit.
    let is_new = options.level >= Level::NO_SILENT_LIMITS.0;
    // Only stored plans have overloads: the checkers expect all runs on a node that is well.
    // The limit of passes is drawn last, so that older seeds keep their other options.
    !matches!(limit, Limit::Unstarted | Limit::PassJobs)
        && (is_new || limit != Limit::EndedPauses)
        && !(needs_speed && throttles.contains(&limit))
}

impl Options {
    /// Draws the operator, the faults of receivers, small limits and provoked branches. It uses a
    /// random stream of its own.
    pub(super) fn draw_stress(&mut self, has_script: bool) {
        let rng = &mut StdRng::seed_from_u64(self.seed ^ 0x7374_7265_7373_2e2e);
        self.has_operator = true;
        // Many cheap runs find more than few expensive ones.
        if self.rest.to <= 50_000 && self.clients * self.servers > 4 {
            self.rest = Range::micros(self.rest.from * 4, self.rest.to * 4);
        }
        self.echo = if rng.random_ratio(1, 5) { rng.random_range(1..=50_000) } else { 0 };
        if self.stock > 0 || self.job_bytes > 0 {
            return;
        }
        self.alerts = if rng.random_ratio(1, 2) { rng.random_range(1..=ALERTS_MAX) } else { 0 };
        self.slow_receivers = *[0, 10, 30].choose(rng).expect("not empty");
        let share = *[0, 0, 1, 3].choose(rng).expect("not empty");
        let mut stress = Stress::default();
        for limit in Limit::ALL.iter().filter(|limit| suits(self, **limit, has_script)) {
            if rng.random_ratio(share, 4) {
                stress.limits.insert(*limit, rng.random_range(small(*limit)));
            }
        }
        // A queue has to be longer than a message, and must not take long to send.
        let notices = [Limit::MessageNotices, Limit::QueuedNotices];
        if notices.iter().any(|limit| stress.limits.contains_key(limit)) {
            stress.limits.extend(notices.map(|limit| (limit, rng.random_range(small(limit)))));
        }
        stress.rare.extend(Rare::ALL.iter().filter(|_| rng.random_ratio(1, 6)));
        if share > 0 && !has_script && self.sync.to <= 20_000 && self.regions == 1 {
            stress.limits.insert(Limit::PassJobs, rng.random_range(small(Limit::PassJobs)));
        }
        self.stress = stress;
    }
}

/// Returns the options `limits` and `provoke` with their values, unless these are empty.
pub(super) fn pairs(stress: &Stress) -> impl Iterator<Item = (&'static str, String)> {
    let limits = stress.limits.iter().map(|(limit, value)| format!("{}={value}", limit.name()));
    let rare: Vec<&str> = stress.rare.iter().map(|rare| rare.name()).collect();
    let both = [("limits", limits.collect::<Vec<_>>().join(" ")), ("provoke", rare.join(" "))];
    both.into_iter().filter(|(_, value)| !value.is_empty())
}

/// Reads the value of the option `limits`.
pub(super) fn read_limits(stress: &mut Stress, text: &str) -> Result<(), String> {
    for word in text.split_whitespace() {
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        let limit = named(Limit::ALL, Limit::name, name)?;
        let least = *small(limit).start();
        let value = value.parse().ok().filter(|value| *value >= least);
        let value = value.ok_or_else(|| format!("{word:?}: {name}=N, with at least {least}"))?;
        stress.limits.insert(limit, value);
    }
    Ok(())
}

/// Reads the value of the option `provoke`.
pub(super) fn read_rare(stress: &mut Stress, text: &str) -> Result<(), String> {
    for name in text.split_whitespace() {
        stress.rare.insert(named(Rare::ALL, Rare::name, name)?);
    }
    Ok(())
}

fn named<T: Copy>(all: &[T], name_of: fn(T) -> &'static str, name: &str) -> Result<T, String> {
    if cfg!(not(feature = "planted-faults")) {
        return Err("it needs a build with the feature planted-faults".to_owned());
    }
    all.iter().copied().find(|it| name_of(*it) == name).ok_or_else(|| {
        let names: Vec<&str> = all.iter().copied().map(name_of).collect();
        format!("{name:?} is not one of {}", names.join(", "))
    })
}

#[cfg(all(test, feature = "planted-faults"))]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::plan::{Plan, generate};

    #[test]
    fn seeds_draw_every_limit_and_every_rare_branch() {
        let all = (1_700_000_000..1_700_000_300).map(|seed| generate(seed).options.stress);
        let (mut limits, mut rare) = (BTreeSet::new(), BTreeSet::new());
        for stress in all {
            limits.extend(stress.limits.into_keys());
            rare.extend(stress.rare);
        }
        assert_eq!((limits.len(), rare.len()), (Limit::ALL.len() - 1, Rare::ALL.len()));
    }

    #[test]
    fn unknown_or_too_small_limit_is_refused() {
        let told = |line| format!("plan 1\n{line}\nt=1 end").parse::<Plan>().unwrap_err().reason;
        assert!(told("limits claim=2").contains("\"claim\" is not one of append-bytes, "));
        assert!(told("limits claims=1").ends_with("claims=N, with at least 2"));
        assert!(told("provoke all").contains("repeated-order"));
    }
}
