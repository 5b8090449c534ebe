//! The options `limits` and `provoke`: which a seed draws, and how a plan writes them.

use std::ops::RangeInclusive;

use cronclave_core::planted::stress::{Limit, Rare, Stress};
use cronclave_core::state::level::Level;
use rand::RngExt;
use rand::rngs::StdRng;

use super::Options;
use crate::random::RandomStream;

/// The limits with which a short run has a large history. They are drawn together.
const OF_HISTORY: &[Limit] = &[Limit::CopiedBytes, Limit::PeriodEntries];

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
        Limit::CopiedBytes => 1..=4_000,
        Limit::PeriodEntries => 1..=60,
        Limit::Unstarted => 1..=4,
        Limit::WindowBytes => 1..=2_000,
        Limit::Writes => 8..=30,
    }
}

/// Returns whether a cluster with these options has to keep its guarantees with a small `limit`.
fn suits(options: &Options, limit: Limit) -> bool {
    use Limit::{AppendBytes, Appends, BacklogBytes, ChunkBytes, Claims, PassJobs};
    let needs_speed = options.regions > 1 || options.sync.to > 20_000;
    let throttles = [AppendBytes, Appends, BacklogBytes, ChunkBytes, Claims, PassJobs];
    // An older cluster forgets ended pauses beyond its limit.
    let is_new = options.level >= Level::NO_SILENT_LIMITS.0;
    // Only stored plans have overloads: the checkers expect all runs on a node that is well.
    ![Limit::Unstarted, Limit::WindowBytes].contains(&limit)
        && !OF_HISTORY.contains(&limit)
        && (is_new || limit != Limit::EndedPauses)
        && !(needs_speed && throttles.contains(&limit))
}

impl Options {
    /// Draws small limits and provoked branches for every other plan with a light load.
    pub(super) fn draw_stress(&mut self, rng: &mut StdRng, density: f64) {
        if rng.random() || self.stock > 0 || self.job_bytes > 0 {
            return;
        }
        let mut stress = Stress::default();
        for limit in Limit::ALL.iter().filter(|limit| suits(self, **limit)) {
            if rng.random_bool(density * 0.7) {
                stress.limits.insert(*limit, rng.random_range(small(*limit)));
            }
        }
        // A queue has to be longer than a message, and must not take long to send.
        let notices = [Limit::MessageNotices, Limit::QueuedNotices];
        if notices.iter().any(|limit| stress.limits.contains_key(limit)) {
            stress.limits.extend(notices.map(|limit| (limit, rng.random_range(small(limit)))));
        }
        stress.rare.extend(Rare::ALL.iter().filter(|_| rng.random_ratio(1, 6)));
        let mut draws = RandomStream::new(self.seed, "large history");
        if draws.chance(500_000) {
            for &limit in OF_HISTORY {
                let (least, most) = small(limit).into_inner();
                stress
                    .limits
                    .insert(limit, least + draws.index((most - least + 1) as usize) as u32);
            }
        }
        // A small window costs a round trip for each frame, so it needs a fast network.
        let mut draws = RandomStream::new(self.seed, "small window");
        if !stress.limits.is_empty() && suits(self, Limit::Appends) && draws.chance(500_000) {
            let (least, most) = small(Limit::WindowBytes).into_inner();
            stress.limits.insert(Limit::WindowBytes, least + draws.index(most as usize) as u32);
            // Only marked frames count for the window, and short frames are marked more often.
            stress.limits.entry(Limit::FrameBytes).or_insert(1_000);
        }
        // The lab has only the limits of production.
        if cfg!(feature = "planted-faults") {
            self.stress = stress;
        }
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
        let all = (0..300).map(|seed| generate(seed).options.stress);
        let (mut limits, mut rare) = (BTreeSet::new(), BTreeSet::new());
        for stress in all {
            limits.extend(stress.limits.into_keys());
            rare.extend(stress.rare);
        }
        assert_eq!((limits.len(), rare.len()), (Limit::ALL.len() - 1, Rare::ALL.len()));
    }

    #[test]
    fn unknown_or_too_small_limit_is_refused() {
        let error_of =
            |line| format!("plan 1\n{line}\nt=1 end").parse::<Plan>().unwrap_err().reason;
        assert!(error_of("limits claim=2").contains("\"claim\" is not one of append-bytes, "));
        assert!(error_of("limits claims=1").ends_with("claims=N, with at least 2"));
        assert!(error_of("provoke all").contains("repeated-order"));
    }
}
