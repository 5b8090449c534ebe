//! The pages of a rerun: its plan with the button that starts it, and its progress.

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Redirect, Response};
use cronclave_scheduler::planning::reruns::marks::results_read_by_children;
use cronclave_scheduler::planning::reruns::result::{LeftOut, Line};
use cronclave_scheduler::state::State;
use serde_json::json;

use super::backfill_progress::Progress;
use super::formatting::{Moment, address, counted, link};
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::api::cluster::problem_groups;
use crate::api::runs::reruns::{self, NAMES_MAX, RerunBody, RerunView};
use crate::error::ApiError;

/// Maximum number of rows of each table.
const ROWS_MAX: usize = 200;

/// Maximum length of the names of a group in a URL. Proxies limit the headers of an answer.
const NAMES_LEN_MAX: usize = 2_000;

#[derive(Template)]
#[template(path = "rerun.html")]
struct PlanPage {
    frame: Frame,
    form: RerunBody,
    /// The text of the field for jobs.
    jobs: String,
    /// The name, the label and the value of each field that includes more work.
    choices: [(&'static str, &'static str, bool); 3],
    /// The kind of a problem and a job with it, if the plan is for the jobs of their group.
    group: Option<(String, String)>,
    /// The runs, and then what is left out; or why there is no plan.
    sections: Result<Vec<Section>, String>,
}

struct Section {
    id: &'static str,
    title: String,
    hint: &'static str,
    /// The label of the button that starts the runs, and the body of its call.
    start: Option<(String, String)>,
    rows: Vec<Row>,
    /// Number of scheduled times without a row.
    more: u64,
}

struct Row {
    line: Line,
    link: String,
    /// The scheduled time, and the body of the call that marks it as done.
    time: Option<(Moment, String)>,
    /// The results for which the mark asks.
    results: String,
}

#[derive(Template)]
#[template(path = "rerun_progress.html")]
struct ProgressPage {
    frame: Frame,
    backfill: Progress,
    parts: Vec<Progress>,
}

impl Section {
    fn new(
        state: &State,
        (id, title, hint): (&'static str, String, &'static str),
        lines: Vec<Line>,
        total: u64,
    ) -> Self {
        let row = |line: Line| Row {
            link: link(&line.job),
            results: Vec::from_iter(results_read_by_children(state, &line.job)).join(","),
            time: line.at.map(|at| (Moment(at), json!({ "for": at.to_string() }).to_string())),
            line,
        };
        let rows: Vec<Row> = lines.into_iter().take(ROWS_MAX).map(row).collect();
        let more = total.saturating_sub(rows.iter().map(|it| it.line.count).sum());
        Self { id, title, hint, start: None, rows, more }
    }
}

/// Shows the plan.
pub(super) async fn plan(asked: ApiCall) -> Result<Response, ApiError> {
    let (look, params) = (Look::at(&asked).await?, &asked.params);
    let text = |key| params.value(key).map(str::to_owned);
    let list = |key| {
        let all = params.values(key).flat_map(|list| list.split(',')).map(str::trim);
        all.filter(|it| !it.is_empty()).map(str::to_owned).collect::<Vec<_>>()
    };
    let group = text("problem").zip(text("alike"));
    let form = RerunBody {
        since: text("since").unwrap_or_else(|| "12h".to_owned()),
        jobs: group.as_ref().map_or_else(|| list("job"), |(kind, job)| group_of(&look, kind, job)),
        labels: list("label"),
        nodes: list("node"),
        team: asked.team.clone(),
        lost: params.flag("lost"),
        allow_repeats: params.flag("allow_repeats"),
        skipped: params.flag("skipped"),
        ..RerunBody::default()
    };
    // A group changes when one of its jobs is marked as done, and a list of names does not.
    let names = form.jobs.join(",");
    if group.is_some() && names.len() <= NAMES_LEN_MAX {
        let mut query = vec![("job", names.as_str())];
        let kept = ["since", "label", "node", "lost", "allow_repeats", "skipped", "team"];
        query.extend(kept.map(|key| (key, params.value(key).unwrap_or_default())));
        return Ok(Redirect::to(&address("rerun", &query)).into_response());
    }
    page(&PlanPage {
        sections: sections(&asked, &look, &form).await.map_err(|error| error.to_string()),
        frame: look.frame("history", "Rerun", "rerun".to_owned()),
        jobs: list("job").join(", "),
        choices: [
            ("lost", "Lost work", form.lost),
            ("allow_repeats", "Repeats of finished work", form.allow_repeats),
            ("skipped", "Skipped or cancelled", form.skipped),
        ],
        form,
        group,
    })
}

/// Shows the progress.
pub(super) async fn progress(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    let (id, mut parts) = reruns::by_id(&look.view.state, &path)?;
    parts.sort_by_key(|it| it.failed + it.left_out == 0);
    page(&ProgressPage {
        frame: look.frame("history", &format!("Rerun {id}"), format!("reruns/{id}")),
        backfill: Progress::of_rerun(&RerunView::new(id, &parts)),
        parts: parts
            .iter()
            .map(|it| Progress { link: link(&it.plan.job), ..Progress::new(it) })
            .collect(),
    })
}

/// Returns `job` and the jobs whose problem of this kind is in the same group.
fn group_of(look: &Look, kind: &str, job: &str) -> Vec<String> {
    let groups = problem_groups::of_jobs(&look.view.state, &look.problems.jobs, look.now);
    let mut groups = groups.iter().filter(|it| it.example().problem.kind.as_str() == kind);
    match groups.find(|it| it.jobs().any(|it| it.as_str() == job)) {
        Some(group) => group.jobs().take(NAMES_MAX).map(ToString::to_string).collect(),
        None => vec![job.to_owned()],
    }
}

async fn sections(
    asked: &ApiCall,
    look: &Look,
    form: &RerunBody,
) -> Result<Vec<Section>, ApiError> {
    // The call of the button has the user's whole role, and must arrive at the same plan.
    let asked = ApiCall { begun: look.now, ..asked.unfiltered() };
    let view =
        if look.team.is_some() { &asked.view(ApiCall::deadline()).await? } else { &look.view };
    let plan = reruns::plan(&asked, &view.state, form).await?;
    let (total, runs) = (plan.total as u64, counted(plan.total as u64, "run"));
    let (title, hint) = match total {
        0 => ("Nothing to run".to_owned(), ""),
        _ => (
            format!("Plan: {runs} of {}", counted(plan.jobs as u64, "job")),
            "Each run has its original time and parameters. Parents run before their children.",
        ),
    };
    let body = RerunBody {
        since: plan.since,
        until: Some(plan.until),
        digest: Some(plan.digest),
        ..form.clone()
    };
    let start = (total > 0).then(|| (format!("Start {runs}"), json!(body).to_string()));
    let mut all = vec![Section {
        start,
        ..Section::new(&view.state, ("runs", title, hint), plan.runs, total)
    }];
    for (cause, lines) in plan.left_out {
        let (id, title, hint) = match cause {
            LeftOut::Lost => (
                "lost",
                "Lost",
                "This work may have had its effect. Check it, then include it or mark it as done.",
            ),
            LeftOut::Blocked => ("blocked", "Cannot run now", ""),
            LeftOut::Skipped => {
                ("skipped", "Skipped or cancelled", "A rule or a person has prevented these runs.")
            }
            LeftOut::Unknown => {
                ("unknown", "Unknown", "These times may have run. A backfill can run them.")
            }
        };
        all.push(Section::new(
            &view.state,
            (id, format!("{title}: {} left out", lines.total), hint),
            lines.times,
            lines.total,
        ));
    }
    Ok(all)
}
