//! The page that shows which steps a repeat of a run would run again, and starts it.

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use cronclave_jobs::model::execution::Outcome;
use cronclave_jobs::model::options::steps::Step;
use cronclave_jobs::model::workflow_run::{RepeatFrom, StepProgress, StepStatus};
use cronclave_scheduler::dispatch::missing_work::{Repetition, Terms, Work};
use cronclave_scheduler::dispatch::repeats::{self, RepeatError, Version};
use cronclave_scheduler::verdict::MissingPiece;
use serde_json::{Map, Value};

use super::formatting::{Run, address, counted, number};
use super::graph::{Graph, Label, WHOLE};
use super::step_graph::{self, Mark};
use super::{Frame, page, run};
use crate::ApiCall;
use crate::api::jobs::job_in_path::find;
use crate::api::runs::missing_work::read_time;
use crate::error::ApiError;
use crate::query::invalid;

/// The values of the parameter `version`, with their titles.
const VERSIONS: [(&str, &str, Version); 2] = [
    ("current", "Current version", Version::Current),
    ("original", "Version of the run", Version::Original),
];

#[derive(Template)]
#[template(path = "repeat.html")]
struct Repeat {
    frame: Frame,
    run: Run,
    starts: Vec<Choice>,
    /// The versions to choose from; empty if the job still has the steps of the run.
    versions: Vec<Choice>,
    graph: Graph,
    /// The steps that run again, in their order, each with a note about its elements.
    again: Vec<(String, String)>,
    count: String,
    /// The lost work among those steps. The button is the user's consent.
    lost: String,
    /// The finished work among them, with the reasons. The button is the consent to that too.
    repeats: String,
    /// The body of the call, or why there can be none.
    body: Result<String, String>,
}

struct Choice {
    title: String,
    link: String,
    is_chosen: bool,
}

/// Returns how many elements of a pending step run again, if it keeps some.
fn items(progress: &StepProgress) -> Option<String> {
    let again = progress.parts.iter().filter(|part| part.status != StepStatus::Succeeded).count();
    let all = progress.parts.iter().filter(|part| part.item.is_some()).count() as u64;
    (all > 0).then(|| format!("{} of {}", number(again as u64), number(all)))
}

/// Returns the body of the call that starts a repeat.
fn body(from: &RepeatFrom, version: &str, work: &Work) -> String {
    let consents =
        [("lost", !work.lost.is_empty()), ("allow_repeats", work.refused_repeats().is_some())];
    let consents = consents.into_iter().filter(|it| it.1);
    let mut body = Map::from_iter(consents.map(|(name, _)| (name.to_owned(), true.into())));
    if let RepeatFrom::Step(name) = from {
        body.insert("from".to_owned(), name.as_str().into());
    }
    body.extend((*from == RepeatFrom::Start).then(|| ("all".to_owned(), true.into())));
    body.extend((!version.is_empty()).then(|| ("version".to_owned(), version.into())));
    Value::Object(body).to_string()
}

/// Returns the label of a step. `is_planned` says that its progress is that of the next round.
fn label((step, progress): (&Step, &StepProgress), is_planned: bool, link: String) -> Label {
    let Mark { class, word } = Mark::of(step, progress.status).or_lost(progress.is_lost());
    let (class, text) = match (is_planned, progress.status == StepStatus::Pending) {
        (false, _) => (class, word.to_owned()),
        (true, false) => ("pending", format!("kept: {word}")),
        (true, true) if step.approval().is_some() => ("again", "asks again".to_owned()),
        (true, true) => ("again", format!("runs {}", items(progress).unwrap_or("again".into()))),
    };
    Label { link: Some(link), opens: None, class, text, is_chosen: false }
}

pub(super) async fn show(
    path: Result<Path<(String, String)>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let (look, execution) = run::find(path, &asked).await?;
    let (state, params, run) = (&look.view.state, &asked.params, look.run(&execution));
    let Some(last) = &execution.course.workflow else {
        let text = format!("{} is not a run in which steps have run", execution.id);
        return Err(ApiError::NotFound(text));
    };
    let word = params.value("version").unwrap_or_default();
    let version = VERSIONS.iter().find(|it| it.0 == word).map(|it| it.2);
    if version.is_none() && !word.is_empty() {
        return Err(invalid("version", word, "current or original"));
    }
    let is_bad = |status| [StepStatus::Failed, StepStatus::Blocked].contains(&status);
    let has_failures =
        last.steps.iter().any(|it| is_bad(it.status)) || execution.outcome == Outcome::Failed;
    let step = params.value("from").unwrap_or_default();
    let from = match step {
        "" if params.flag("all") || !has_failures => RepeatFrom::Start,
        "" => RepeatFrom::Failures,
        name => RepeatFrom::Step(name.to_owned()),
    };
    let (here, all) = (format!("{}/repeat", run.link), if params.flag("all") { "1" } else { "" });
    let link =
        |from, all, version| address(&here, &[("from", from), ("all", all), ("version", version)]);
    let choice = |title: &str, link, is_chosen| Choice { title: title.to_owned(), link, is_chosen };
    let starts = [
        has_failures
            .then(|| choice("Failed steps", link("", "", word), from == RepeatFrom::Failures)),
        Some(choice("All steps", link("", "1", word), from == RepeatFrom::Start)),
        (!step.is_empty()).then(|| choice(&format!("From {step}"), link(step, "", word), true)),
    ];
    let is_changed =
        repeats::plan(state, &execution, &from, None).err() == Some(RepeatError::Changed);
    let versions = VERSIONS.iter().filter(|_| is_changed);
    let past = read_time(&asked, state, find(state, &execution.job)?, execution.time()).await?;
    let mut terms = Terms::new(false);
    (terms.from, terms.version) = (from.clone(), version);
    let work = past.of_run(&execution, &terms);
    let plan = work.as_ref().ok().and_then(|it| it.rest.round.as_ref());
    let shown = plan.map_or(last, |plan| &plan.round);
    let labels = shown.iter().map(|it| label(it, plan.is_some(), link(&it.0.name, "", word)));
    let steps = step_graph::order(shown.definition.all()).into_iter();
    let steps =
        steps.filter_map(|at| shown.step(at)).filter(|it| it.1.status == StepStatus::Pending);
    let again: Vec<(String, String)> =
        steps.map(|(step, it)| (step.name.clone(), items(it).unwrap_or_default())).collect();
    page(&Repeat {
        frame: look.frame("jobs", &format!("Rerun {}, run {}", run.job, run.id), here.clone()),
        starts: starts.into_iter().flatten().collect(),
        versions: versions.map(|it| choice(it.1, link(step, all, it.0), it.0 == word)).collect(),
        graph: step_graph::draw(shown.definition.all(), labels, WHOLE),
        count: counted(again.len() as u64, "step"),
        again,
        lost: work.as_ref().map(|it| MissingPiece::describe(&it.lost)).unwrap_or_default(),
        repeats: work.as_ref().map(|it| Repetition::describe(&it.repeats)).unwrap_or_default(),
        body: work.as_ref().map(|it| body(&from, word, it)).map_err(ToString::to_string),
        run,
    })
}
