//! Makes the disk faults of generated plans as harsh as those of Linux: damage hides behind the
//! page cache or outlasts a write, a full disk fails syncs, and the cache is lost at bad moments.
//!
//! No plan gets longer by this. It has random numbers of its own.

use std::time::Duration;

use super::{Action, Disk, Flaw, Keep, Plan, Range, Step, Target};
use crate::random::RandomStream;

/// The time from a fault to the loss of the page cache.
const EVICTED_AFTER: Range = Range::micros(0, 3_000_000);

/// The time from a start to the power failure that takes what it has read from the cache.
const CUT_AFTER: Range = Range::micros(1_000, 300_000);

/// Changes and adds the faults that the seed of `plan` draws.
pub(super) fn make_disks_harsh(plan: &mut Plan) {
    let draws = &mut RandomStream::new(plan.options.seed, "harsh disks");
    let (steps, may_lose_writes) = (plan.steps.clone(), may_lose_writes(plan));
    let last = steps.iter().rfind(|it| it.action == Action::HealAll).map(|it| it.at);
    let damaged = steps.iter().find(|it| matches!(it.action, Action::Damage(..))).map(|it| it.at);
    let mut added = Vec::new();
    for (place, step) in plan.steps.iter_mut().enumerate() {
        if let Action::Damage(_, _, flaw) = &mut step.action {
            *flaw = harsher(*flaw, draws);
        }
        if draws.chance(500_000) {
            added.extend(eviction(step, draws));
        }
        // The damage of a plan begins when all else is repaired.
        let healed = steps[place..].iter().find(|it| it.action == Action::HealAll);
        let healed = healed.map(|it| it.at).filter(|at| damaged.is_none_or(|it| *at < it));
        if may_lose_writes && let Some(healed) = healed {
            added.extend(
                lost_writes(&steps[place..], draws).into_iter().filter(|it| it.at < healed),
            );
        }
    }
    plan.steps.extend(added.into_iter().filter(|it| Some(it.at) < last));
    plan.steps.sort_by_key(|step| step.at);
}

/// Returns whether any server may lose unsynced writes: none loses synced ones at the same time,
/// and the plan expects nothing of a certain server.
fn may_lose_writes(plan: &Plan) -> bool {
    use Action::{Copy, Detach, Expect, Lose, Rot, SetBack, Wipe};
    let forbids = |it: &Action| {
        matches!(it, Wipe(_) | SetBack(_) | Detach(_) | Rot(..) | Lose(..) | Copy(..) | Expect(_))
    };
    plan.options.bootstrap_expect == 0 && !plan.steps.iter().any(|it| forbids(&it.action))
}

fn harsher(flaw: Flaw, draws: &mut RandomStream) -> Flaw {
    use Flaw::{BadSector, Bit, DeadSector, HiddenBit, HiddenSector, PendingSector, Zeros};
    let others = [flaw, PendingSector, DeadSector, HiddenSector, HiddenBit];
    if [Bit, Zeros, BadSector].contains(&flaw) && draws.chance(800_000) {
        return others[draws.index(others.len())];
    }
    flaw
}

/// Returns the loss of the page cache after a step that makes it differ from the disk.
fn eviction(step: &Step, draws: &mut RandomStream) -> Option<Step> {
    let (Action::Damage(it, _, Flaw::HiddenBit | Flaw::HiddenSector)
    | Action::Disk(it, Disk::FailSync)) = step.action
    else {
        return None;
    };
    Some(Step { at: step.at + draws.span(EVICTED_AFTER), action: Action::Disk(it, Disk::Evict) })
}

/// Returns steps by which the fault that `steps` begin with also loses writes.
fn lost_writes(steps: &[Step], draws: &mut RandomStream) -> Vec<Step> {
    let [Step { at, action }, later @ ..] = steps else { return Vec::new() };
    let next = |action: Action| later.iter().find(|it| it.action == action).map(|it| it.at);
    let step = |at: Duration, action| Step { at, action };
    if let Action::Disk(it, Disk::Full | Disk::Free(_) | Disk::FreeIn(..)) = *action
        && draws.chance(400_000)
    {
        // A failed sync of the log halts the node.
        let restart = next(Action::Disk(it, Disk::Well)).map(|at| step(at, Action::Restart(it)));
        return [step(*at, Action::Disk(it, Disk::LateSpace))].into_iter().chain(restart).collect();
    }
    if let Action::Kill(it @ Target::Host(_)) | Action::KillAndReset(it @ Target::Host(_)) = *action
        && let Some(restarted) = next(Action::Restart(it))
        && draws.chance(200_000)
    {
        let at = restarted + draws.span(CUT_AFTER);
        return vec![step(at, Action::Crash(it, Keep::None)), step(at, Action::Restart(it))];
    }
    Vec::new()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::generate;

    #[test]
    fn seeds_draw_each_flaw_and_each_fault_of_the_cache() {
        let steps = Vec::from_iter((0..1_000).flat_map(|seed| generate(seed).steps));
        for disk in [Disk::LateSpace, Disk::Evict] {
            let is_it = |step: &&Step| matches!(step.action, Action::Disk(_, it) if it == disk);
            assert!(steps.iter().filter(is_it).count() >= 20, "{disk}");
        }
        for flaw in Flaw::ALL {
            let is_it = |step: &Step| matches!(step.action, Action::Damage(.., it) if it == flaw);
            assert!(steps.iter().any(is_it), "{flaw}");
        }
    }
}
