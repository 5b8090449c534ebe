//! The failures in a row, for which a notification rule can wait. This is a rule of the checker
//! `notices`.
//!
//! Each failed or lost run adds one, and a success ends the series. Cancelled runs and reruns add
//! nothing. Each entry begins with the number of the product, which the entry before has checked.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::id::JobName;
use cronclave_core::jobs::notifications::{Notify, Occasion};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;

use super::happenings::Happening;
use crate::check::model::state::Model;
use crate::check::violations::{Count, Judge};

fn shown(state: &State, job: &JobName) -> Option<u32> {
    state.job(job).map(|job| job.recent.failed_in_row)
}

/// Returns the failures in a row after each event of an entry, and checks those at its end.
pub(super) fn after_each(
    (judge, count): (&mut Judge, &mut Count),
    model: &Model,
    happenings: &[Happening],
) -> Vec<u32> {
    let (actual, mut series) = (&model.actual, BTreeMap::new());
    let all = Vec::from_iter(happenings.iter().map(|Happening { job, occasions, .. }| {
        let Some(job) = job else { return 0 };
        let len = series.entry(job).or_insert_with(|| shown(&actual.before, job).unwrap_or(0));
        *len += u32::from(occasions.contains(&Occasion::Failure));
        *len *= u32::from(!occasions.contains(&Occasion::Success));
        *len
    }));
    if actual.before.level() < Level(10) {
        return all;
    }
    for job in BTreeSet::from_iter(actual.records.values().map(|it| &it.job)) {
        let both = actual.before.job(job).zip(actual.after.job(job));
        let Some((old, new)) = both.filter(|(old, new)| old.created == new.created) else {
            continue;
        };
        let (before, after) = (old.recent.failed_in_row, new.recent.failed_in_row);
        let mut ended =
            actual.records.values().filter(|it| it.job == *job && !it.outcome.is_open());
        // A rename can give the name to another job that was created by the same entry.
        if old.revision != new.revision && ended.clone().next().is_none() {
            continue;
        }
        // The events of a job with reruns are not predicted.
        let is_right = match model.declined.has(job) {
            true => {
                after <= before
                    || ended.any(|it| {
                        it.course.step.is_none() && (!it.is_rerun() || it.time() > old.status_time)
                    })
            }
            false => after == series.get(job).copied().unwrap_or(before),
        };
        count.check(judge, is_right, || {
            format!("{job} goes from {before} to {after} failures in a row with {happenings:?}")
        });
    }
    all
}

/// Returns whether a rule keeps quiet about an event with these `names`, under the name `asked`.
/// The recoveries that it does send are those that resolve an alert.
pub(super) fn is_held_back(rule: &Notify, asked: Occasion, names: &[Occasion], len: u32) -> bool {
    let is_failure = names.contains(&Occasion::Failure) && !names.contains(&Occasion::Paused);
    rule.after_failures
        .is_some_and(|least| asked == Occasion::Recovery || (is_failure && len < least))
}
