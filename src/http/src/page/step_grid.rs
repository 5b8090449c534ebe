//! The last runs of a job as columns, and its steps as rows: [`Grid`].

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::options::steps::Step;
use cronclave_schedule::Zone;

use super::formatting::run_link;
use super::step_graph::{self, Mark};

/// Maximum number of runs.
const RUNS_MAX: usize = 30;

/// Maximum number of cells, which keeps the page small. A job with many steps shows fewer runs.
const CELLS_MAX: usize = 1_800;

pub(super) struct Grid {
    pub(super) runs: Vec<Column>,
    pub(super) steps: Vec<Row>,
    /// The time zone of the days.
    pub(super) zone: String,
}

pub(super) struct Column {
    pub(super) link: String,
    pub(super) outcome: &'static str,
    /// The time that the run is for: in full, and in the two lines of the heading.
    pub(super) time: String,
    pub(super) above: String,
    pub(super) below: String,
}

pub(super) struct Row {
    pub(super) name: String,
    /// The URL and the mark of the step in each run that has it.
    pub(super) cells: Vec<Option<(String, Mark)>>,
}

impl Grid {
    /// Returns the grid for the present `steps` of a job and its runs, newest first; `None` if
    /// either is missing. The columns are sorted by the times that the runs are for. Of several
    /// runs for one time and with the same parameters, the newest one with steps is shown.
    pub(super) fn new(steps: &[Step], runs: &[Arc<Execution>], zone: &Zone) -> Option<Self> {
        let most = CELLS_MAX.checked_div(steps.len())?.min(RUNS_MAX);
        let mut shown: Vec<&Arc<Execution>> = Vec::new();
        for execution in runs {
            let is_same = |it: &&Arc<Execution>| {
                let (own, other) =
                    (execution.course.workflow.as_ref(), it.course.workflow.as_ref());
                it.time() == execution.time()
                    && own.zip(other).is_none_or(|it| it.0.params == it.1.params)
            };
            match shown.iter().position(is_same) {
                Some(at)
                    if shown[at].course.workflow.is_none()
                        && execution.course.workflow.is_some() =>
                {
                    shown[at] = execution
                }
                None if shown.len() < most => shown.push(execution),
                Some(_) | None => {}
            }
        }
        let mut runs = shown;
        runs.sort_by_key(|run| (run.time(), run.id));
        let day = |execution: &Execution| zone.local(execution.time()).date_naive();
        // Runs of one day differ only in their time of day.
        let is_one_day = day(runs.first()?) == day(runs.last()?) && runs.len() > 1;
        let (above, below) = if is_one_day { ("%H", ":%M") } else { ("%b", "%-d") };
        let column = |run: &&Arc<Execution>| {
            let text = |format| zone.local(run.time()).format(format).to_string();
            Column {
                link: run_link(&run.job, run.id),
                outcome: run.outcome.as_str(),
                time: text("%Y-%m-%d %H:%M:%S"),
                above: text(above),
                below: text(below),
            }
        };
        let cells: Vec<_> = runs.iter().map(|execution| cells(execution)).collect();
        let row = |at: usize| {
            let name = steps[at].name.as_str();
            Row { name: name.into(), cells: cells.iter().map(|it| it.get(name).cloned()).collect() }
        };
        Some(Self {
            runs: runs.iter().map(column).collect(),
            steps: step_graph::order(steps).into_iter().map(row).collect(),
            zone: zone.to_string(),
        })
    }
}

/// Returns the cells of a run by the names of its steps.
fn cells(execution: &Execution) -> BTreeMap<&str, (String, Mark)> {
    let steps = execution.course.workflow.iter().flat_map(|run| run.iter());
    let link = run_link(&execution.job, execution.id);
    let cells = steps.map(|(step, progress)| {
        let link = format!("{link}?step={}#step", step.name);
        (step.name.as_str(), (link, Mark::of(step, progress.status).or_lost(progress.is_lost())))
    });
    cells.collect()
}
