//! The condition of the checker `promptness`: a cluster in which nothing has been wrong for a while
//! waits for no timer.
//!
//! It keeps its leader and fails no write. Due runs start, and requests are answered, within a few
//! ways of a packet and syncs. So a lost wake-up is found, though a repetition would hide it. A
//! node that leaves it loses no run.

use std::time::Duration;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::planted::stress::Stress;
use cronclave_core::time::Mono;

use super::table::{PROMPTNESS, Pace, Wait, prompt_bound};
use crate::check::cluster::health::RECOVERY;
use crate::check::cluster::sink::Sink;
use crate::check::cluster::view::View;
use crate::check::setup::TICK;

/// The longest sync of a calm cluster, in microseconds. Slower ones can cause an election.
const SYNC_MAX: u64 = 20_000;

/// Returns since when the cluster has to be prompt, if it has to. Its network has to be right
/// throughout, its load light, and its limits and branches those of production.
pub(crate) fn calm_since(view: &View<'_>) -> Option<Mono> {
    let (options, facts) = (view.options, view.facts);
    let is_light = options.stock == 0 && options.job_bytes == 0 && options.sync.to <= SYNC_MAX;
    let is_plain = (options.tail, options.regions) == (0, 1) && options.stress == Stress::default();
    // A leader replaces a damaged snapshot at most every ten seconds.
    let rejections = view.machines().filter_map(|it| it.rejected_snapshot_at);
    let whole = facts.health.whole_since?.max(facts.changed).max(view.right_clocks_since()?);
    let since = rejections.fold(whole, Mono::max) + RECOVERY * view.slowness();
    (is_light && is_plain && since <= view.now).then_some(since)
}

/// Reports something that must not happen if the cluster has been calm since `since`.
pub(crate) fn check_calm(
    view: &View<'_>,
    sink: &mut Sink,
    since: Mono,
    text: impl FnOnce() -> String,
) {
    if calm_since(view).is_some_and(|calm| calm <= since) {
        sink.violated(PROMPTNESS, &format!("{}, though nothing is wrong", text()));
    }
}

/// Something is done for which a user has waited since `since`.
pub(crate) fn check_wait(view: &View<'_>, sink: &mut Sink, since: Mono, what: &dyn Fn() -> String) {
    match calm_since(view) {
        Some(calm) if calm <= since => _ = Wait::Prompt(what).judge(Pace::of(view), sink, since),
        Some(_) => sink.compared(PROMPTNESS, 0),
        None => {}
    }
}

/// A process starts. The job `tick` never queues, so its start has to be prompt.
pub(crate) fn check_start(view: &View<'_>, sink: &mut Sink, spec: &LaunchSpec) {
    let due = view.now - view.wall().saturating_since(spec.due);
    if spec.job.as_str() == TICK && !view.was_paused_since(due) {
        check_wait(view, sink, due, &|| format!("{} of {TICK} starts", spec.execution));
    }
}

/// A node has stopped. If it has left, no execution that could have started may wait for it.
pub(crate) fn check_leaver(view: &View<'_>, sink: &mut Sink, host: usize) {
    let drain = Duration::from_secs(view.options.leave_drain.into());
    let is_judged = drain > prompt_bound(view.options)
        && view.facts.calm_leave == Some((host, view.steps_done));
    let Some(state) = view.newest_state().filter(|_| is_judged) else { return };
    sink.compared(PROMPTNESS, 1);
    let waits = state.assigned().find(|execution| {
        let is_here = state.node_of(execution.id) == Some(view.machine(host).config.id());
        let has_turn = execution.course.in_turn.is_none() && !execution.course.awaits_slots;
        is_here
            && has_turn
            && execution.outcome == Outcome::Claimed
            && execution.not_before <= execution.claimed_at
    });
    if let Some(execution) = waits {
        sink.violated(PROMPTNESS, &format!("{} waits for a node that has left", execution.id));
    }
}
