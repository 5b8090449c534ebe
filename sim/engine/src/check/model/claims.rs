//! Claims of scheduled times, and manual runs, in the reference model.

use std::sync::Arc;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::jobs::late_times::Span;
use cronclave_core::state::claim::{Claim, Plan};
use cronclave_core::state::command_result::{Applied, Fate};
use cronclave_core::state::level::Level;
use cronclave_core::time::TICK;

use super::executions::{NotRun, alone};
use super::state::Model;
use super::steps::{Decision, EntryContext, Step, Track};

impl Model {
    /// Applies a claim. A run with its own executor settings is handled like any other, and
    /// then gets them.
    pub(super) fn decide_all(&mut self, context: &mut EntryContext<'_>, claim: &Claim) -> bool {
        let (targets, is_forced, settings) = if let Plan::Asked(asked) = &claim.plan {
            // The checker `steps` judges requests whose id is known.
            if let Some(Applied::Claimed(claims)) = &self.actual.answer
                && let [answer] = claims[..]
                && answer
                    .map_or(asked.is_hook || asked.rest.is_some(), |rows| rows.fate == Fate::Known)
            {
                return answer.is_ok();
            }
            (&asked.targets, &asked.is_forced, asked.settings.as_ref())
        } else if let Plan::With { targets, is_forced, settings } = &claim.plan {
            (targets, is_forced, Some(settings))
        } else {
            return self.decide(context, claim);
        };
        let plan = if *is_forced { Plan::Force } else { Plan::Run };
        let (before, first) = (context.steps.len(), context.next_id());
        let counts = self.decide(context, &Claim { plan: plan(targets.clone()), ..claim.clone() });
        for step in &context.steps[before..] {
            if let Step::Opened(id) = step {
                self.executions.give(*id, settings);
            }
        }
        // A skipped run keeps them too.
        let is_own = self.executions.get(first).is_some_and(|it| it.trigger == Trigger::Manual);
        if is_own && self.level >= Level::VERDICTS {
            self.executions.give(first, settings);
        }
        counts
    }

    /// Applies a claim, and reports the decision if it is accepted.
    pub(super) fn decide(&mut self, context: &mut EntryContext<'_>, claim: &Claim) -> bool {
        let Some(job) = self.jobs.get(&claim.job) else { return false };
        let span = span_of(claim);
        let oldest = job.late.first().filter(|late| late.first == claim.due);
        let is_newest = |late: &Span| late.count == 1 && late.last == job.cursor;
        let decision = Decision {
            spec: Arc::clone(&job.spec),
            span,
            stamp: context.stamp,
            ranges_late: job.late.len(),
            waited: job.late.iter().map(|late| late.count).sum(),
            is_late: oldest.is_some(),
            is_followed: oldest.is_some_and(|late| !is_newest(late)),
            was_in_pause: self.rules.were_in_pause(&job.spec, span.first, span.last),
            was_nearly_in_pause: self.rules.were_nearly_in_pause(
                &job.spec,
                span.first,
                context.stamp,
            ),
            lateness: self.rules.lateness(&job.spec),
            lateness_before: self.rules.lateness_before(&job.spec, context.stamp),
            knows_late: self.level >= Level::LATE,
            claim: claim.clone(),
        };
        let counts = self.claim(context, claim);
        if counts {
            context.steps.push(Step::Decided(Box::new(decision)));
        }
        counts
    }

    pub(super) fn claim(&mut self, context: &mut EntryContext<'_>, claim: &Claim) -> bool {
        let beside = self.jobs.get(&claim.job).and_then(|job| {
            job.late_run.filter(|run| {
                // The rerun of a late run is none.
                !self.executions.get(*run).is_some_and(|it| it.is_rerun())
                    && self.executions.has_open(*run)
                    && !self.only_awaits_nodes(job, Some(*run))
            })
        });
        let Some(job) = self.jobs.get_mut(&claim.job) else { return false };
        if job.revision != claim.revision {
            return false;
        }
        let span = span_of(claim);
        let mut track = Track::Present;
        match claim.trigger {
            Trigger::Retry | Trigger::Parent => return false,
            Trigger::Manual => {}
            Trigger::Schedule => {
                if span.last > context.stamp || job.spec.disabled {
                    return false;
                }
                let waits = matches!(claim.plan, Plan::Wait { .. });
                if !waits && job.late.first().is_some_and(|late| late.first == claim.due) {
                    track = beside.map_or(Track::Late, Track::LateBeside);
                    if let Some(rest) = job.pass_late(span.count, claim.next) {
                        let rest = match rest.count {
                            _ if self.level < Level::VERDICTS => rest,
                            1 => alone(rest.last),
                            _ => Span { first: rest.last.min(span.last + TICK), ..rest },
                        };
                        self.not_run(context, &claim.job, NotRun::by_change(rest));
                    }
                } else if !job.pass_next(claim, span) {
                    return false;
                }
            }
        }
        if matches!(claim.plan, Plan::Wait { .. }) {
            context.steps.push(Step::Waits { job: claim.job.clone(), span });
            return true;
        }
        let actual = Arc::clone(&self.actual);
        let (first, outcome, reason) = if self.declined.has(&claim.job) {
            let key = (context.index, &claim.job, claim.due, claim.trigger);
            let mut records = actual.records.values();
            let execution = records.find(|it| (it.id.claim, &it.job, it.due, it.trigger) == key);
            // Without a record, the ledger reports a missed time without a reason.
            let none = (ExecutionId::default(), Outcome::Missed, "");
            execution.map_or(none, |it| (it.id, it.outcome, &it.reason))
        } else {
            let (outcome, reason) = self.outcome_of(context, claim);
            (self.open_run(context, claim, outcome, reason), outcome, reason)
        };
        if let Some(job) = self.jobs.get_mut(&claim.job)
            && outcome.is_open()
            && track != Track::Present
        {
            job.late_run = Some(first);
        }
        if claim.trigger == Trigger::Schedule {
            if let (Some(job), true) = (self.jobs.get_mut(&claim.job), is_turn(&claim.plan)) {
                job.served.add(span.first, span.last);
            }
            let (job, has_reason) = (claim.job.clone(), !reason.is_empty() || outcome.is_open());
            context.steps.push(Step::Instant { job, span, has_reason, outcome, track });
        }
        true
    }

    /// Creates the executions of an accepted claim, and returns the first one.
    fn open_run(
        &mut self,
        context: &mut EntryContext<'_>,
        claim: &Claim,
        outcome: Outcome,
        reason: &str,
    ) -> ExecutionId {
        let (job, first, trigger) = (&self.jobs[&claim.job], context.next_id(), claim.trigger);
        let (Plan::Run(targets) | Plan::Force(targets), true) = (&claim.plan, outcome.is_open())
        else {
            self.not_run(
                context,
                &claim.job,
                NotRun { trigger, span: span_of(claim), outcome, reason },
            );
            return first;
        };
        let mut ids = vec![context.draw()];
        if outcome == Outcome::Waiting {
            self.executions.wait(first, job, (trigger, claim.due), context.stamp);
        } else {
            let targets = self.nodes_of(first, targets);
            ids.extend(targets.iter().skip(1).map(|_| context.draw()));
            let targets = ids.iter().zip(targets).map(|(id, target)| (*id, target));
            self.executions.open(job, (trigger, claim.due), context.stamp, targets);
            self.rules.begin_run(&job.spec, first);
        }
        if matches!(claim.plan, Plan::Force(_)) {
            ids.iter().for_each(|id| self.executions.force(*id));
        }
        context.steps.extend(ids.into_iter().map(Step::Opened));

        first
    }

    /// Adds the record of a run that does not start.
    pub(super) fn not_run(
        &mut self,
        context: &mut EntryContext<'_>,
        job: &JobName,
        passed: NotRun<'_>,
    ) {
        if !self.declined.has(job) {
            self.executions.not_run(context.draw(), &self.jobs[job], passed, context.stamp);
        }
    }
}

/// Returns whether scheduled times are handled by this plan: they run, or are skipped on purpose.
fn is_turn(plan: &Plan) -> bool {
    !matches!(plan, Plan::Miss(_) | Plan::MissAll { .. } | Plan::Wait { .. })
}

/// Returns the scheduled times that a claim is about.
fn span_of(claim: &Claim) -> Span {
    match claim.plan {
        Plan::Run(_)
        | Plan::Skip(_)
        | Plan::Miss(_)
        | Plan::Force(_)
        | Plan::With { .. }
        | Plan::Asked(_) => alone(claim.due),
        Plan::Wait { last, count, .. }
        | Plan::SkipAll { last, count, .. }
        | Plan::MissAll { last, count, .. } => Span { first: claim.due, last, count },
    }
}
