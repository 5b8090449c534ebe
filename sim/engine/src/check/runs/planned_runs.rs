//! The checker `planned runs`: what the plan of a change promises is what then happens.
//!
//! Each transaction is planned on the state before it. The runs that appear, vanish and move are
//! applied to those that were promised before, and the result is compared with the scheduled times
//! that leaders then decide. A promise ends with a change that was not planned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::dispatch::plan::edits::Plan;
use cronclave_core::dispatch::plan::runs::{Durations, JobRuns, compare};
use cronclave_core::history::change::Change;
use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::definitions::{Definition, Edit, Item};
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::jobs::job::{Concurrency, Job};
use cronclave_core::jobs::late_times::Span;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::State;
use cronclave_core::state::command::{Command, Stamped, Timing};
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use crate::check::applied_entry::AppliedEntry;
use crate::check::exemptions::Exemption;
use crate::check::model::state::Model;
use crate::check::model::steps::Step;
use crate::check::terms::has_interval;
use crate::check::violations::{Count, Judge, Verdict};

/// How far plans look ahead. Simulations are short.
const AHEAD: Duration = Duration::from_secs(300);

/// The runs of one job after `from` and up to `until` that are not decided yet.
#[derive(Debug)]
struct Promise {
    from: Wall,
    until: Wall,
    runs: BTreeSet<Wall>,
}

#[derive(Debug)]
pub(crate) struct PlannedRuns {
    count: Count,
    promises: BTreeMap<JobName, Promise>,
}

impl PlannedRuns {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("planned runs"), promises: BTreeMap::new() }
    }

    /// An entry was applied to the state `before`, and to the reference model.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        entry: &Stamped,
        (model, steps): (&Model, &[Step]),
    ) {
        if let Command::Batch(_) | Command::Transaction(_) = &entry.command {
            let edits: Vec<(Edit, Timing)> = before.edits_of(&entry.command).cloned().collect();
            let is_plain = |(edit, _): &(Edit, Timing)| {
                let is_secret = edit.after.key().kind.is_credential();
                edit.progress.is_none() && edit.renames().is_none() && !is_secret
            };
            return match edits.iter().all(is_plain) {
                true => self.on_batch(judge, (before, applied), &edits, (model, steps)),
                // The checker `transactions` has the promises of restores and renames.
                false => self.promises.clear(),
            };
        }
        if matches!(
            entry.command,
            Command::Rule(_) | Command::SetClock { .. } | Command::ZoneRules { .. }
        ) || before.pauses().open().count() < applied.state.pauses().open().count()
        {
            self.promises.clear();
        }
        for step in steps {
            if let Step::Defined { job, .. } = step {
                self.promises.remove(job);
            } else if let Step::Instant { job, span, outcome, .. } = step {
                self.on_decided(judge, model, job, *span, *outcome);
            }
        }
        for (name, promise) in &mut self.promises {
            let Some(job) = model.jobs.get(name).filter(|job| job.late.is_empty()) else {
                continue;
            };
            if let Some(at) = promise.runs.first().copied().filter(|at| *at <= job.cursor) {
                promise.runs.remove(&at);
                self.count.check(judge, false, || format!("{name} lacks its planned run at {at}"));
            }
        }
    }

    fn on_decided(
        &mut self,
        judge: &mut Judge,
        model: &Model,
        job: &JobName,
        span: Span,
        outcome: Outcome,
    ) {
        let Some(Promise { from, until, runs }) = self.promises.get_mut(job) else { return };
        let planned = runs.extract_if(span.first..=span.last, |_| true).count() as u64;
        // A single run is also skipped for an earlier one, or if a pause overtakes its claim.
        let is_skipped = outcome == Outcome::Skipped;
        // Of several late runs that must not overlap, only the last one runs.
        let runs_alone = model.jobs.get(job).is_some_and(|job| {
            matches!(job.spec.concurrency, Concurrency::Forbid | Concurrency::Replace)
        });
        let is_excused = is_skipped && (span.count == 1 || runs_alone);
        if span.first <= *from || span.last > *until {
            return;
        }
        self.count.check(
            judge,
            planned == if is_skipped { 0 } else { span.count }
                || Exemption::PlannedRunSkipped.allows(is_excused),
            || format!("{planned} runs of {job} were planned for {span:?}, which is {outcome:?}"),
        );
    }

    fn on_batch(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        edits: &[(Edit, Timing)],
        (model, steps): (&Model, &[Step]),
    ) {
        let AppliedEntry { index, state, changes, .. } = *applied;
        let items = |state: &State| -> Vec<Item> {
            edits.iter().map(|(edit, _)| state.item(&edit.after.definition)).collect()
        };
        let (old, new, now) = (items(before), items(state), state.last_stamp());
        let audited = changes.iter().filter_map(|change| {
            let Change::Did(entry) = change else { return None };
            entry.item_before().filter(|item| old.iter().any(|it| it.key() == item.key()))
        });
        // An edit changes nothing if a restricted role has only left out `confined`.
        let replaced = old.iter().zip(&new).zip(edits);
        let replaced = replaced.filter(|((old, new), it)| old != new || it.0.source.is_some());
        let replaced = replaced.map(|((old, _), _)| old.clone());
        let has_text = edits.iter().any(|it| it.0.source.is_some());
        // Below level 10, a batch detaches a child from an unshared parent before it saves it.
        let is_old = before.level() < Level(10)
            && edits.iter().any(|(it, _)| {
                it.before.job().is_some_and(|it| !it.rules().shared_with.is_empty())
            });
        let is_whole = match old == new {
            true => changes.is_empty() || (has_text && audited.eq(replaced)),
            false => {
                edits.iter().map(|it| &it.0.after).eq(&new)
                    && (audited.eq(replaced) || Exemption::OlderLevel.allows(is_old))
            }
        };
        self.count.check(judge, is_whole, || format!("entry {index} is saved or audited in part"));
        if old == new {
            return;
        }
        let role = model.role.clone().unwrap_or_else(|| Role::whole(Rank::Admin));
        let mut plan = Plan::empty(before, now);
        plan.edits.extend(edits.iter().map(|it| &it.0).filter(|it| it.before == it.after).cloned());
        let plan = plan.save(new, &role).is_ok().then_some(plan);
        // A plan does not end runs. Those that fail for a deleted job may pause their own.
        let is_planned = |item: &Item| {
            let Definition::Pause(Scope::Job(job), _) = &item.definition else { return true };
            edits.iter().any(|it| it.0.after.key() == item.key())
                || !changes.iter().any(|it| matches!(it, Change::Put(row) if row.job == *job))
        };
        let is_same = plan.as_ref().is_some_and(|plan| {
            plan.after.items().filter(is_planned).eq(state.items().filter(is_planned))
        });
        self.count.check(judge, is_same, || format!("entry {index} does not do what was planned"));
        for runs in plan.iter().flat_map(|plan| compare(plan, now + AHEAD, &Durations::new())) {
            // An interval counts from the moment in which its part was staged.
            let is_exact = |it: &&Arc<Job>| {
                let is_staged = |(edit, timing): &(Edit, Timing)| {
                    timing.anchor < now && edit.after.job().is_some_and(|it| it.name == runs.job)
                };
                let is_estimated = has_interval(&it.spec) && edits.iter().any(is_staged);
                !(it.spec.is_child() || it.spec.ephemeral || is_estimated)
            };
            match state.job(&runs.job).filter(is_exact) {
                Some(job) => {
                    self.promise(now, runs);
                    // With other labels, a pause may no longer cover a run that is due.
                    if before
                        .job(&job.spec.name)
                        .is_some_and(|it| it.spec.metadata != job.spec.metadata)
                    {
                        self.forget_due(&job.spec.name, now);
                    }
                }
                None => drop(self.promises.remove(&runs.job)),
            }
        }
        // A plan says nothing about the runs that were already due when their schedule changed.
        for step in steps {
            if let Step::Timed { spec, .. } | Step::Moved { spec, .. } = step {
                self.forget_due(&spec.name, now);
            } else if let Step::Stopped { job, .. } = step {
                self.forget_due(job, now);
            }
        }
    }

    fn promise(&mut self, now: Wall, runs: JobRuns) {
        let JobRuns { job, until, before, appear, vanish, moves, .. } = runs;
        let known = self.promises.remove(&job).filter(|promise| promise.until >= now);
        let mut promise = known.unwrap_or(Promise { from: now, until: now, runs: BTreeSet::new() });
        promise.runs.extend(before.into_iter().filter(|at| *at > promise.until));
        promise.runs.retain(|at| !vanish.contains(at) && !moves.iter().any(|(from, _)| from == at));
        promise.runs.extend(appear.into_iter().chain(moves.into_iter().map(|(_, to)| to)));
        self.promises.insert(job, Promise { until, ..promise });
    }

    fn forget_due(&mut self, job: &JobName, now: Wall) {
        if let Some(promise) = self.promises.get_mut(job) {
            promise.from = now;
            promise.runs.retain(|at| *at > now);
        }
    }

    /// Returns the result, if the run had a batch.
    pub(crate) fn verdict(&self, judge: &Judge) -> Option<Verdict> {
        Some(self.count.verdict(judge)).filter(|verdict| verdict.comparisons > 0)
    }
}
