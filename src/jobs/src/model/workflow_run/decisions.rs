//! The rules by which steps begin, end, and do not run: [`WorkflowRun::advance`].

use std::sync::Arc;

use super::{Edition, PARTS_MAX, Part, StepProgress, StepStatus, WorkflowRun};
use crate::executors::references::{self, Kinds, Subject};
use crate::id::NodeName;
use crate::model::options::steps::{
    ELEMENTS_MAX, Elements, ITEMS_AT_ONCE, Source, Step, StepRunOn,
};
use crate::model::run_values::ValueRules;
use crate::model::text_ends::head;
use crate::time::Wall;

/// What follows from a decision, for the caller to carry out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// This part of this step needs an execution.
    Begins(usize, usize),
    /// This step has ended without an execution, and needs a record.
    Passed(usize),
}

/// The decision about a step.
enum Verdict {
    Runs(Vec<Part>),
    LeftOut(String),
    /// It is blocked by the failure of a step, or else by a cancel.
    Blocked(Option<usize>),
}

impl WorkflowRun {
    /// Decides all steps whose parents have ended, begins the parts that have their turn, and ends
    /// the steps whose parts have ended.
    #[doc(hidden)]
    pub fn advance(&mut self, now: Wall, rules: ValueRules) -> Vec<Event> {
        let (definition, mut events) = (self.definition.clone(), Vec::new());
        loop {
            let mut has_ended = false;
            for (at, step) in definition.all().iter().enumerate().take(self.steps.len()) {
                let before = self.steps[at].status;
                if self.steps[at].mark.is_some() && self.steps[at].ended_at.is_none() {
                    let marked = Arc::make_mut(&mut self.steps[at]);
                    (marked.began_at, marked.ended_at) = (Some(now), Some(now));
                    events.push(Event::Passed(at));
                }
                if before == StepStatus::Pending && self.is_ready(step, at) {
                    self.decide(step, at, now, rules, &mut events);
                }
                if self.steps[at].status == StepStatus::Active {
                    self.advance_parts(step, at, now, &mut events);
                }
                has_ended |= !before.has_ended() && self.steps[at].status.has_ended();
            }
            if !has_ended {
                return events;
            }
        }
    }

    /// Returns whether a cancel or the timeout of the run applies to a step.
    #[doc(hidden)]
    pub fn is_cancelled(&self, step: &Step) -> bool {
        let is_spared = step.run_on == StepRunOn::Always;
        if is_spared { self.cancels > 1 } else { self.is_stopped() }
    }

    /// Returns the steps on which the decision about a step depends, with their positions.
    fn parents<'a>(
        &'a self,
        step: &'a Step,
        at: usize,
    ) -> impl Iterator<Item = (usize, &'a Step, &'a StepProgress)> {
        let all = step.parents.iter().chain(&self.steps[at].also_after);
        all.filter_map(|at| self.step(*at).map(|(step, progress)| (*at, step, progress)))
    }

    fn is_ready(&self, step: &Step, at: usize) -> bool {
        if step.run_on == StepRunOn::Always {
            return self
                .iter()
                .all(|(it, is)| it.run_on == StepRunOn::Always || is.status.has_ended());
        }
        let is_ready = self.parents(step, at).all(|(_, _, progress)| progress.status.has_ended());
        // A repeat keeps the order of two steps also if it keeps the steps between them.
        let has_ended = |at: &usize| self.steps.get(*at).is_none_or(|it| it.status.has_ended());
        let has_gaps = self.round > 1 && self.edition == Edition::Level10;
        is_ready && (!has_gaps || self.definition.before(at).iter().all(has_ended))
    }

    fn decide(
        &mut self,
        step: &Step,
        at: usize,
        now: Wall,
        rules: ValueRules,
        events: &mut Vec<Event>,
    ) {
        let (status, reason, blocked_by) = match self.verdict(step, at, rules) {
            Ok(Verdict::Runs(parts)) => {
                let len = |parts: &[Part]| parts.iter().map(Part::len).sum::<usize>();
                let others = self.results_len.saturating_sub(len(&self.steps[at].parts));
                self.results_len = others + len(&parts);
                Arc::make_mut(&mut self.steps[at]).parts = parts;
                (StepStatus::Active, String::new(), None)
            }
            Ok(Verdict::LeftOut(why)) => (StepStatus::LeftOut, format!("left out: {why}"), None),
            Ok(Verdict::Blocked(by)) => {
                let failed = by.and_then(|by| self.step(by)).map(|(it, _)| &it.name);
                let why =
                    failed.map_or_else(|| self.stop_reason(), |name| format!("{name} has failed"));
                (StepStatus::Blocked, format!("blocked: {why}"), by)
            }
            Err(why) => (StepStatus::Failed, why, None),
        };
        let progress = Arc::make_mut(&mut self.steps[at]);
        (progress.status, progress.reason, progress.blocked_by) = (status, reason, blocked_by);
        (progress.round, progress.began_at) = (self.round, Some(now));
        progress.ended_at = status.has_ended().then_some(now);
        if status.has_ended() || progress.parts.iter().all(|part| part.status.has_ended()) {
            events.push(Event::Passed(at));
        }
    }

    /// Returns the decision about a step whose parents have ended, or why it fails at once.
    fn verdict(&self, step: &Step, at: usize, rules: ValueRules) -> Result<Verdict, String> {
        if self.is_cancelled(step) {
            return Ok(Verdict::Blocked(None));
        }
        let mut failed = self.parents(step, at).filter_map(|(at, parent, it)| match it.status {
            StepStatus::Failed if !parent.may_fail => Some(Some(at)),
            StepStatus::Blocked => Some(it.blocked_by),
            StepStatus::Failed
            | StepStatus::Pending
            | StepStatus::Active
            | StepStatus::Succeeded
            | StepStatus::LeftOut => None,
        });
        let is_left_out =
            |at: &usize| self.step(*at).is_some_and(|(_, it)| it.status == StepStatus::LeftOut);
        let none_ran = !step.parents.is_empty() && step.parents.iter().all(is_left_out);
        match (step.run_on, failed.next()) {
            (StepRunOn::Success, Some(by)) => return Ok(Verdict::Blocked(by)),
            (StepRunOn::Success, None) if none_ran => {
                return Ok(Verdict::LeftOut("none of its parents has run".to_owned()));
            }
            (StepRunOn::Failure, None) => {
                return Ok(Verdict::LeftOut("none of its parents has failed".to_owned()));
            }
            _ => {}
        }
        for condition in &step.conditions {
            let value =
                self.value(&condition.source).or_else(|why| condition.or.clone().ok_or(why))?;
            if let Some(why) = condition.objection(&value, rules)? {
                return Ok(Verdict::LeftOut(why));
            }
        }
        needs(step).try_for_each(|source| self.value(&source).map(drop))?;
        if let Some((other, _)) = step.same_node_as.and_then(|other| self.step(other))
            && self.nodes_for(step).is_empty()
        {
            return Err(format!("it has no node: {} has not succeeded on any", other.name));
        }
        self.parts(step, at, rules).map(Verdict::Runs)
    }

    /// Returns the nodes on which a step with `same_node_as` runs.
    #[doc(hidden)]
    pub fn nodes_for(&self, step: &Step) -> Vec<NodeName> {
        let other = step.same_node_as.and_then(|at| self.steps.get(at));
        let mut nodes = Vec::from_iter(other.into_iter().flat_map(|it| it.nodes()).cloned());
        if other.is_some_and(|it| it.mark.is_some()) {
            nodes.sort();
        }
        nodes.dedup();
        nodes
    }

    /// Returns the parts of a step that runs. Those that a repeat has kept stay.
    pub(super) fn parts(
        &self,
        step: &Step,
        at: usize,
        rules: ValueRules,
    ) -> Result<Vec<Part>, String> {
        let items = match &step.for_each {
            _ if !self.steps[at].parts.is_empty() => return Ok(self.steps[at].parts.clone()),
            None => return Ok(vec![Part::default()]),
            Some(Elements::Written(items)) => items.clone(),
            Some(Elements::Of(source)) => self.value(source)?.items(rules).ok_or_else(|| {
                format!("for_each needs a JSON list such as [\"a\", \"b\"], but {source} is none")
            })?,
        };
        let (count, others) =
            (items.len(), self.steps.iter().map(|it| it.parts.len()).sum::<usize>());
        if count > ELEMENTS_MAX {
            return Err(format!(
                "for_each has {count} elements: at most {ELEMENTS_MAX} are allowed"
            ));
        }
        if count + others > PARTS_MAX {
            return Err(format!(
                "with {count} more, the run would have over {PARTS_MAX} executions"
            ));
        }
        let parts = items.into_iter().map(|item| Part { item: Some(item), ..Part::default() });
        let parts: Vec<Part> = parts.collect();
        self.check_room(parts.iter().map(Part::len).sum())?;
        Ok(parts)
    }

    /// Begins the parts of an active step that have their turn, or ends the step.
    fn advance_parts(&mut self, step: &Step, at: usize, now: Wall, events: &mut Vec<Event>) {
        let count = |status| self.steps[at].parts.iter().filter(|it| it.status == status).count();
        let (active, pending) = (count(StepStatus::Active), count(StepStatus::Pending));
        let most = step.at_once.unwrap_or(ITEMS_AT_ONCE).max(1) as usize;
        let is_cancelled = self.is_cancelled(step);
        let room = if is_cancelled { pending } else { most.saturating_sub(active).min(pending) };
        if room == 0 && active > 0 {
            return;
        }
        let stop_reason = is_cancelled.then(|| self.stop_reason());
        let progress = Arc::make_mut(&mut self.steps[at]);
        let waiting = progress.parts.iter_mut().enumerate();
        for (place, part) in waiting.filter(|(_, it)| it.status == StepStatus::Pending).take(room) {
            if let Some(reason) = &stop_reason {
                (part.status, part.reason) = (StepStatus::Failed, reason.clone());
            } else {
                part.status = StepStatus::Active;
                events.push(Event::Begins(at, place));
            }
        }
        if progress.parts.iter().all(|part| part.status.has_ended()) {
            progress.end(now);
        }
    }
}

impl StepProgress {
    /// Returns the nodes on which the step has succeeded, or where a person has done its work.
    #[doc(hidden)]
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        let marked = self.mark.iter().flat_map(|_| &self.parts).flat_map(|part| &part.failures);
        let good = self.parts.iter().flat_map(|part| &part.results).map(|(node, _)| node);
        good.chain(marked.filter_map(|it| it.node.as_ref()))
    }

    /// Ends a step whose parts have ended.
    pub(super) fn end(&mut self, now: Wall) {
        let mut failed = self.parts.iter().filter(|part| part.status != StepStatus::Succeeded);
        (self.status, self.reason) = match (failed.next(), failed.count()) {
            (None, _) => (StepStatus::Succeeded, String::new()),
            (Some(Part { item: None, reason, .. }), _) => (StepStatus::Failed, reason.clone()),
            (Some(Part { item: Some(item), reason, .. }), more) => {
                let (all, item) = (self.parts.len(), item.text());
                let (good, item) = (all - more - 1, head(&item, 64));
                (StepStatus::Failed, format!("{good} of {all} succeeded; {item}: {reason}"))
            }
        };
        self.ended_at = Some(now);
    }
}

/// Returns the values that the settings of a step refer to without a default.
fn needs(step: &Step) -> impl Iterator<Item = Source> {
    reads(step).filter(|(_, has_default)| !has_default).map(|(source, _)| source)
}

/// Returns the values that the settings of a step refer to, and whether each has a default.
pub(super) fn reads(step: &Step) -> impl Iterator<Item = (Source, bool)> {
    let texts = step.executor_config.iter().map(|(_, text)| text);
    let references = texts.flat_map(|text| references::valid(text, Kinds::ALL));
    references.filter_map(|it| match it.subject {
        Subject::Run(_) => None,
        Subject::Param(name) => Some((Source::Param(name), it.default.is_some())),
        Subject::Result { step, name } => Some((Source::Result(step, name), it.default.is_some())),
    })
}

/// Returns the values in `if` and `for_each` of a step, and whether each has a default.
pub(super) fn decision_inputs(step: &Step) -> impl Iterator<Item = (Source, bool)> {
    let list = match &step.for_each {
        Some(Elements::Of(source)) => Some((source.clone(), false)),
        Some(Elements::Written(_)) | None => None,
    };
    step.conditions.iter().map(|it| (it.source.clone(), it.or.is_some())).chain(list)
}
