//! The page of a run with steps: a graph, a Gantt chart, approvals, and one step with its output.

use std::collections::BTreeMap;
use std::sync::Arc;

use askama::Template;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::options::steps::Step;
use cronclave_jobs::model::workflow_run::{StepProgress, StepStatus, WorkflowRun};

use super::approvals::Approvals;
use super::formatting::{Duration, Moment, Run, VALUE_LEN, assignments, number, run_link};
use super::graph::{Graph, Label, WHOLE};
use super::reason::{Caller, Reason};
use super::step_details::{Details, RESULTS_MAX};
use super::step_graph::{self, Mark};
use super::{Frame, Look, aside, history, page, timeline};
use crate::ApiCall;
use crate::error::ApiError;

/// Number of slots in a bar of the Gantt chart. Executions in the same slot share a mark.
const SLOTS: u16 = 300;

/// Number of runs of the job that are searched for the previous and the next one.
const LOOK_MAX: u64 = 60;

/// Maximum number of characters of a parameter.
const PARAM_LEN: usize = 1_000;

/// Maximum number of failed calls whose error line is read.
const CALLS_MAX: usize = 20;

#[derive(Template)]
#[template(path = "workflow_run.html")]
struct Shown {
    frame: Frame,
    run: Run,
    reason: Reason,
    /// The line with the error of the step that has failed; may be empty.
    line: String,
    caller: Option<Caller>,
    ended: Option<Moment>,
    before: Option<Run>,
    after: Option<Run>,
    params: Vec<String>,
    approvals: Approvals,
    /// The number of the round; 0 if no step has begun.
    round: u32,
    /// The outcome and the reason of each round before it.
    earlier_rounds: Vec<(&'static str, Reason)>,
    is_cancelled: bool,
    graph: Graph,
    steps: Vec<StepRow>,
    shares: Vec<Share>,
    /// The step that is open beside the graph.
    chosen: Option<(StepRow, Details)>,
    /// The number of executions that were not read.
    unread: u64,
}

/// The steps of a run that have one mark, as a part of a bar.
struct Share {
    mark: Mark,
    /// The number of steps in the parts before it.
    start: usize,
    count: usize,
}

/// Counts the steps by their marks, from the ended ones to those that have not begun.
fn shares(steps: &[StepRow]) -> Vec<Share> {
    const ORDER: [&str; 6] = ["succeeded", "skipped", "failed", "blocked", "running", "waiting"];
    let mut counts = BTreeMap::new();
    for Mark { class, word } in steps.iter().map(|step| step.mark) {
        let rank = ORDER.iter().take_while(|it| **it != class).count();
        *counts.entry((rank, class, word)).or_insert(0) += 1;
    }
    let shares = counts.into_iter().scan(0, |end, ((_, class, word), count)| {
        *end += count;
        Some(Share { mark: Mark { class, word }, start: *end - count, count })
    });
    shares.collect()
}

/// A step in the Gantt chart.
struct StepRow {
    /// Its position in the definition.
    at: usize,
    name: String,
    link: String,
    /// The URL of what it runs or waits for.
    opens: Option<String>,
    /// The names of the results that it declares, if it can be marked as done.
    markable: Option<String>,
    mark: Mark,
    /// The state of its elements, such as "1 of 3 failed"; empty without elements.
    items: String,
    /// The earlier round from which it was kept.
    kept_from: Option<u32>,
    /// The number of its executions in all rounds.
    executions: usize,
    node: String,
    lasted: Option<Duration>,
    reason: Reason,
    results: Vec<String>,
    /// An SVG path for each outcome.
    paths: BTreeMap<&'static str, String>,
}

/// The present round of a run, with the executions of all rounds.
struct Round<'a> {
    record: &'a Execution,
    run: &'a WorkflowRun,
    /// The executions by the name of their step, oldest first.
    executions: BTreeMap<&'a str, Vec<&'a Execution>>,
    now: Wall,
}

impl<'a> Round<'a> {
    fn new(execution: &'a Execution, rows: &'a [Arc<Execution>], now: Wall) -> Option<Self> {
        let mut executions: BTreeMap<&str, Vec<&Execution>> = BTreeMap::new();
        for (step, row) in
            rows.iter().filter_map(|execution| Some((execution.course.step.as_ref()?, execution)))
        {
            executions.entry(&step.name).or_default().push(row);
        }
        Some(Self { record: execution, run: execution.course.workflow.as_ref()?, executions, now })
    }

    fn of_step(&self, step: &Step) -> &[&'a Execution] {
        self.executions.get(step.name.as_str()).map_or(&[], Vec::as_slice)
    }

    fn slot(&self, at: Wall) -> usize {
        let from = self.record.started_at.unwrap_or(self.now);
        let whole = self.record.finished_at.unwrap_or(self.now).saturating_since(from);
        let slot = at.saturating_since(from).as_micros() * u128::from(SLOTS);
        let slot = u16::try_from(slot / whole.as_micros().max(1)).unwrap_or(SLOTS);
        usize::from(slot.min(SLOTS - 1))
    }

    /// Returns the bar of a step: a thin line while it is active, and over it its executions.
    fn paths(&self, step: &Step, progress: &StepProgress) -> BTreeMap<&'static str, String> {
        let mut slots = [""; SLOTS as usize];
        let mut fill = |start: Wall, end: Option<Wall>, class| {
            slots[self.slot(start)..=self.slot(end.unwrap_or(self.now).max(start))].fill(class);
        };
        if let Some(start) = progress.began_at.filter(|_| progress.round == self.run.round) {
            fill(start, progress.ended_at, "skipped");
        }
        let mut rows = self.of_step(step).to_vec();
        rows.retain(|execution| {
            execution.course.step.as_ref().is_some_and(|it| it.round == self.run.round)
        });
        rows.sort_by_key(|execution| history::weight(execution.outcome));
        for execution in rows {
            if let Some(start) = execution.started_at.or(execution.finished_at) {
                fill(start, execution.finished_at, execution.outcome.as_str());
            }
        }
        timeline::paths(&slots)
    }

    fn row(&self, at: usize) -> Option<StepRow> {
        let (step, progress) = self.run.step(at)?;
        let (job, all) = (&self.record.job, self.of_step(step));
        let link = format!("{}?step={}#step", run_link(job, self.record.id), step.name);
        let has_output = step.for_each.is_none() && step.needs_node();
        let first = progress.parts.first().filter(|_| has_output).and_then(|part| part.execution);
        let own = || all.iter().filter(|execution| Some(execution.group) == first);
        let last = own().next_back().filter(|_| own().filter(|it| it.attempt == 1).count() <= 1);
        // The decision of an approval, or the reason for which an execution waits.
        let note = all.last().filter(|_| step.for_each.is_none() && !progress.parts.is_empty());
        let note = all
            .iter()
            .find(|execution| execution.outcome.is_open() && !execution.reason.is_empty())
            .or(note);
        let note = note.map(|row| row.reason.as_str()).filter(|_| progress.reason.is_empty());
        let span = progress.began_at.filter(|_| !progress.parts.is_empty());
        let mut results = assignments(&self.run.results_of(at), VALUE_LEN);
        results.truncate(RESULTS_MAX);
        let has_failed = progress.status == StepStatus::Failed && step.approval().is_none();
        Some(StepRow {
            at,
            name: step.name.clone(),
            link,
            opens: step_graph::linked(step, Some(progress)),
            markable: (has_failed && !self.record.outcome.is_open())
                .then(|| Vec::from_iter(step.results.keys().cloned()).join(",")),
            mark: Mark::of(step, progress.status).or_lost(progress.is_lost()).with(all),
            items: if step.for_each.is_some() { items(progress) } else { String::new() },
            kept_from: Some(progress.round).filter(|round| (1..self.run.round).contains(round)),
            executions: all.len(),
            node: last
                .and_then(|row| Some(row.node.as_ref()?.name.to_string()))
                .unwrap_or_default(),
            lasted: span
                .map(|it| Duration(progress.ended_at.unwrap_or(self.now).saturating_since(it))),
            reason: Reason::new(note.unwrap_or(&progress.reason), job, self.record.id),
            results,
            paths: self.paths(step, progress),
        })
    }

    /// Returns the step that the address names, or else the one that needs attention most.
    fn chosen(&self, asked: &ApiCall) -> Result<Option<(StepRow, Details)>, ApiError> {
        let steps = self.run.definition.all();
        let rank = |at: &usize| {
            let is = |status| self.run.steps[*at].status == status;
            let fails_run = is(StepStatus::Failed) && !steps[*at].may_fail;
            [fails_run, is(StepStatus::Active), is(StepStatus::Failed), is(StepStatus::Succeeded)]
        };
        let at = match asked.params.value("step") {
            Some(name) => Some(self.run.definition.find(name).map_err(ApiError::NotFound)?),
            None => step_graph::order(steps).into_iter().rev().max_by_key(rank),
        };
        let Some((row, step)) = at.and_then(|at| self.row(at).zip(self.run.step(at))) else {
            return Ok(None);
        };
        let details =
            Details::new(self.record, step, self.of_step(step.0), &asked.params, self.now);
        Ok(Some((row, details?)))
    }
}

/// Says how many elements of a step have failed, or else how many have succeeded.
fn items(progress: &StepProgress) -> String {
    let count = |status| progress.parts.iter().filter(|it| it.status == status).count() as u64;
    match (progress.parts.len() as u64, count(StepStatus::Failed)) {
        (0, _) => String::new(),
        (all, 0) => format!("{} of {} done", number(count(StepStatus::Succeeded)), number(all)),
        (all, failed) => format!("{} of {} failed", number(failed), number(all)),
    }
}

impl StepRow {
    fn label(&self, is_chosen: bool) -> Label {
        let (Mark { class, word }, items) = (self.mark, &self.items);
        let text = match (word, items.rsplit(' ').next().unwrap_or_default()) {
            (_, "") => word.to_owned(),
            ("succeeded", "done") | ("failed", "failed") => items.clone(),
            ("failed, allowed", "failed") => format!("{items}, allowed"),
            _ => format!("{word}, {items}"),
        };
        Label { link: Some(self.link.clone()), opens: self.opens.clone(), class, text, is_chosen }
    }
}

/// Shows the run `execution`.
pub(super) async fn show(
    asked: ApiCall,
    look: Look,
    execution: Arc<Execution>,
) -> Result<Response, ApiError> {
    let mut found = history::steps(&asked, &execution.job, execution.id).await;
    let runs = history::newest(&asked, &execution.job, LOOK_MAX).await;
    let caller = Caller::of(&asked, &look.view.state, &execution).await;
    // The output of a failed call is the error line of its run.
    let is_failed_call =
        |execution: &Execution| execution.link().is_some() && execution.outcome == Outcome::Failed;
    let calls = found.rows.iter().enumerate().rev().filter(|(_, row)| is_failed_call(row));
    let calls: Vec<_> = calls.map(|(at, row)| (at, row.id)).take(CALLS_MAX).collect();
    for (at, id) in calls {
        if let Some(whole) = history::one(&asked, &execution.job, id).await {
            found.rows[at] = whole;
        }
    }
    aside(move || {
        let (state, job, id) = (&look.view.state, &execution.job, execution.id);
        crate::api::runs::waits::add_reasons(state, &mut found.rows, look.now);
        let (round, run) =
            (Round::new(&execution, &found.rows, look.now), &execution.course.workflow);
        let definition = run.as_ref().map_or(&[][..], |run| run.definition.all());
        let rows = step_graph::order(definition).into_iter();
        let steps: Vec<StepRow> = rows.filter_map(|at| round.as_ref()?.row(at)).collect();
        let chosen = round.map(|round| round.chosen(&asked)).transpose()?.flatten();
        let label =
            |it: &StepRow| it.label(chosen.as_ref().is_some_and(|(row, _)| row.at == it.at));
        let labels: BTreeMap<usize, Label> = steps.iter().map(|it| (it.at, label(it))).collect();
        let open = state.job(job).into_iter().flat_map(|job| state.open_of(job));
        let given = execution.course.request.as_ref().map(|request| &request.params);
        let params = run.as_ref().map(|run| &run.params).or(given);
        page(&Shown {
            frame: look.frame("jobs", &format!("{job}, run {id}"), run_link(job, id)),
            run: look.run(&execution),
            reason: Reason { text: look.run(&execution).reason, ..Reason::of(&execution) },
            line: if execution.outcome == Outcome::Failed {
                execution.error_line()
            } else {
                String::new()
            },
            caller,
            ended: execution.finished_at.map(Moment),
            before: runs.iter().find(|it| it.id < id).map(|it| look.run(it)),
            after: runs.iter().rfind(|it| it.id > id).map(|it| look.run(it)).filter(|_| {
                // An older run has other neighbours than those that were read.
                runs.iter().any(|it| it.id == id)
            }),
            params: params.map(|it| assignments(it, PARAM_LEN)).unwrap_or_default(),
            approvals: Approvals::among(&look, open.filter(|row| row.run() == id)),
            round: run.as_ref().map_or(0, |run| run.round),
            earlier_rounds: execution
                .earlier_rounds()
                .iter()
                .map(|it| (it.outcome.as_str(), Reason::new(&it.reason, job, id)))
                .collect(),
            is_cancelled: run.as_ref().is_some_and(|run| run.cancels > 0),
            graph: step_graph::draw(definition, labels.into_values(), WHOLE),
            shares: shares(&steps),
            steps,
            chosen,
            unread: found.total.saturating_sub(found.rows.len() as u64),
        })
    })
    .await
}
