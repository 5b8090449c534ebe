//! The graph of a workflow that has not run, with what would follow if steps failed: [`Preview`].
//!
//! The outcomes come from the same walk as those of `cronclave job test`.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::options::parameters::{Param, ParamType};
use cronclave_jobs::model::run_values::Datum;
use cronclave_jobs::model::workflow_run::{StepStatus, WorkflowRun};
use cronclave_jobs::model::workflow_walk::{Script, walk};
use cronclave_scheduler::view::JobView;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::graph::{Graph, HALF, Label};
use super::step_graph::{self, Mark};

/// Maximum number of steps that fail. Each takes another walk.
const FAILURES_MAX: usize = 10;

/// What the user assumes about a run. Names that the job no longer has are ignored.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Scenario {
    failing: BTreeSet<String>,
    /// Parameters by their names, and results by `STEP.NAME`.
    values: BTreeMap<String, String>,
}

#[derive(Serialize)]
pub(super) struct Preview {
    html: String,
    /// The parameters and results on which the walk depends, with the values that it assumes unless
    /// the scenario has others.
    assumed: BTreeMap<String, String>,
}

#[derive(Template)]
#[template(path = "what_if.html")]
struct Shown<'a> {
    graph: Graph,
    /// The outcome of the run, or why it is not known.
    outcome: Result<&'static str, String>,
    /// The steps that do not succeed, with the reasons.
    notes: Vec<(&'a str, Mark, &'a str)>,
}

/// The mark of a step in a run that cannot be tried.
const NOT_KNOWN: Mark = Mark { class: "pending", word: "not known" };

/// Returns a mark in words and colours that nobody takes for the result of a run.
fn assumed_mark(mark: Mark) -> Mark {
    match mark.class {
        "succeeded" => Mark { class: "pending", word: "would run" },
        "failed" if mark.word == "failed" => Mark { word: "would fail", ..mark },
        "failed" => Mark { word: "may fail", ..mark },
        _ => mark,
    }
}

impl Preview {
    pub(super) fn new(spec: &JobSpec, scenario: &Scenario) -> Self {
        let (steps, assumed) = (spec.rules().steps.all(), assumed(spec));
        let run = scenario.run(spec, &assumed);
        let state = |at: usize| {
            let (step, progress) = run.as_ref().ok()?.step(at)?;
            Some((step, progress, Mark::of(step, progress.status)))
        };
        let labels = steps.iter().enumerate().map(|(at, step)| {
            let Mark { class, word } = state(at).map_or(NOT_KNOWN, |it| assumed_mark(it.2));
            let is_chosen = scenario.failing.contains(&step.name);
            Label { link: None, opens: None, class, text: word.to_owned(), is_chosen }
        });
        let states = step_graph::order(steps).into_iter().filter_map(state);
        let notes = states.filter(|(_, progress, _)| progress.status != StepStatus::Succeeded);
        let outcome = |run: &WorkflowRun| run.failure().map_or("succeeded", |it| it.0.as_str());
        let shown = Shown {
            graph: step_graph::draw(steps, labels, HALF),
            outcome: run.as_ref().map(outcome).map_err(String::clone),
            notes: notes
                .map(|(step, it, mark)| {
                    let short =
                        it.reason.strip_prefix(mark.word).and_then(|it| it.strip_prefix(": "));
                    (&*step.name, assumed_mark(mark), short.unwrap_or(&it.reason))
                })
                .collect(),
        };
        Self { html: shown.render().unwrap_or_default(), assumed }
    }
}

impl Scenario {
    fn run(
        &self,
        spec: &JobSpec,
        assumed: &BTreeMap<String, String>,
    ) -> Result<WorkflowRun, String> {
        let mut script = Script::default();
        for (name, value) in assumed {
            let values = if name.contains('.') { &mut script.results } else { &mut script.params };
            values.insert(name.clone(), self.values.get(name).unwrap_or(value).as_str().into());
        }
        let steps = spec.rules().steps.all();
        let mut failing = step_graph::order(steps);
        failing.retain(|at| self.failing.contains(&steps[*at].name));
        if failing.len() > FAILURES_MAX {
            return Err(format!(
                "at most {FAILURES_MAX} steps can fail here: use cronclave job test"
            ));
        }
        // Only a step that starts can fail, and that depends on the failures before it.
        let mut run = walk(spec, &script)?;
        for at in failing {
            if !run.steps[at].parts.is_empty() {
                script.failures.push((steps[at].name.clone(), None));
                run = walk(spec, &script)?;
            }
        }
        Ok(run)
    }
}

/// Returns a value for each required parameter, and for each parameter and result that a `for_each`
/// or an `if` reads. A result gets one with which the first step that reads it runs.
fn assumed(spec: &JobSpec) -> BTreeMap<String, String> {
    let job = json!(JobView::of_spec(spec));
    let steps = job["steps"].as_array().into_iter().flatten();
    let conditions = steps.clone().flat_map(|step| match step["if"].as_array() {
        Some(all) => all.as_slice(),
        None => std::slice::from_ref(&step["if"]),
    });
    let lists = steps.map(|step| (&step["for_each"], json!(["a", "b"])));
    let readers: Vec<_> = lists.chain(conditions.map(|it| (it, satisfying(it)))).collect();
    let mut values = BTreeMap::new();
    for (reader, value) in &readers {
        if let Some(name) = reader["result"].as_str() {
            values.entry(name.to_owned()).or_insert_with(|| Datum::from(value).text());
        }
    }
    for (name, param) in spec.rules().params.iter() {
        if param.default.is_none() || readers.iter().any(|(it, _)| it["param"] == *name) {
            let value = param.default.clone().unwrap_or_else(|| Datum::from(&example(param)));
            values.insert(name.clone(), value.text());
        }
    }
    values
}

/// Returns a value for which a condition holds, unless its comparisons contradict each other.
fn satisfying(condition: &Value) -> Value {
    let number = |key: &str| Datum::from(&condition[key]).text().parse::<f64>().ok();
    let named = condition.get("is").or(condition["in"].get(0)).cloned();
    named.unwrap_or_else(|| match (number("above"), number("below")) {
        (Some(low), Some(high)) => low.midpoint(high).to_string().into(),
        (Some(low), None) => (low + 1.0).to_string().into(),
        (None, Some(high)) => (high - 1.0).to_string().into(),
        (None, None) => "example".into(),
    })
}

/// Returns a value of a parameter's type.
fn example(param: &Param) -> Value {
    let text = param.of.first().map_or("example", String::as_str);
    match param.kind {
        ParamType::Integer => param.min.or(param.max).unwrap_or(1).into(),
        ParamType::Boolean => true.into(),
        ParamType::Date => "2026-12-24".into(),
        ParamType::List => json!([text]),
        ParamType::Text | ParamType::Choice | _ => text.into(),
    }
}
