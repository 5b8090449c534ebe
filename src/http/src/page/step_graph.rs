//! The steps of a job as boxes from left to right: [`Graph`]. Also the marks for their states.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_jobs::jobs::execution::Execution;
use cronclave_jobs::jobs::options::steps::{Step, StepRunOn};
use cronclave_jobs::jobs::workflow_run::StepStatus;

/// The gap between two columns, the distance of two rows, and the height of a box, in pixels.
const GAP: usize = 32;
const DOWN: usize = 58;
pub(super) const HEIGHT: usize = 46;

/// The width of ten characters in a box, and of its margins, in pixels. The font has a fixed width.
const TEN_LETTERS: usize = 73;
const MARGINS: usize = 20;

/// Number of characters for which each box has room, so that most changes of a state move nothing.
const LETTERS_MIN: usize = 10;

/// Maximum number of lines. Steps can have 32,000, which nobody could tell apart.
const LINES_MAX: usize = 1_500;

/// How a state of a step or an element is shown.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) class: &'static str,
    pub(super) word: &'static str,
}

impl Mark {
    pub(super) fn of(step: &Step, status: StepStatus) -> Self {
        let (class, word) = match status {
            StepStatus::Active if step.approval().is_some() => ("waiting", "needs approval"),
            StepStatus::Active => ("running", "running"),
            StepStatus::Failed if step.may_fail => ("failed", "failed, allowed"),
            StepStatus::LeftOut => ("skipped", "left out"),
            StepStatus::Pending
            | StepStatus::Succeeded
            | StepStatus::Failed
            | StepStatus::Blocked
            | _ => (status.as_str(), status.as_str()),
        };
        Self { class, word }
    }

    /// Returns the mark of a failure as a loss, if its work may have had its effect.
    pub(super) fn or_lost(self, is_lost: bool) -> Self {
        if is_lost { Self { word: "lost", ..self } } else { self }
    }

    /// Returns the mark of a running step or element as waiting, if all its open executions lack a
    /// node or have another reason to wait.
    pub(super) fn with(self, executions: &[&Execution]) -> Self {
        let mut open = executions.iter().filter(|row| row.outcome.is_open()).peekable();
        let waits = open.peek().is_some()
            && open.all(|row| {
                row.link().is_none_or(|it| it.called.is_none())
                    && (row.node.is_none() || !row.reason.is_empty())
            });
        match waits && self.class == "running" {
            true => Self { class: "waiting", word: "waiting" },
            false => self,
        }
    }
}

/// What a page says about a step in its box.
pub(super) struct Label {
    /// The URL of the box. Without one it is a button.
    pub(super) link: Option<String>,
    pub(super) is_chosen: bool,
    pub(super) class: &'static str,
    pub(super) text: String,
}

pub(super) struct Graph {
    pub(super) boxes: Vec<StepBox>,
    /// An SVG path for each value of `run_on`.
    pub(super) lines: BTreeMap<&'static str, String>,
    pub(super) lines_left_out: usize,
    pub(super) width: usize,
    pub(super) height: usize,
}

pub(super) struct StepBox {
    pub(super) x: usize,
    pub(super) y: usize,
    pub(super) name: String,
    pub(super) width: usize,
    pub(super) label: Label,
}

impl Graph {
    /// Draws the steps, each with one of the labels.
    pub(super) fn new(steps: &[Step], labels: impl Iterator<Item = Label>) -> Self {
        let parents = parents(steps);
        let places = places(&parents);
        let labels: Vec<Label> = labels.collect();
        // Each column is as wide as its longest text.
        let mut widths = vec![0; places.iter().map(|it| it.0 + 1).max().unwrap_or(0)];
        for ((step, label), (column, _)) in steps.iter().zip(&labels).zip(&places) {
            let letters = step.name.len().max(label.text.len()).max(LETTERS_MIN);
            widths[*column] = widths[*column].max(letters * TEN_LETTERS / 10 + MARGINS);
        }
        let x_of = |column: usize| widths[..column].iter().sum::<usize>() + column * GAP;
        let (mut lines, mut count) = (BTreeMap::<_, String>::new(), 0_usize);
        for ((step, parents), (column, row)) in steps.iter().zip(&parents).zip(&places) {
            let (x, y) = (x_of(*column), row * DOWN + HEIGHT / 2);
            for (left, above) in
                parents.iter().take(LINES_MAX.saturating_sub(count)).map(|at| places[*at])
            {
                let (from, start) = (x_of(left) + widths[left], above * DOWN + HEIGHT / 2);
                let (bend, middle) = (x - GAP, x - GAP / 2);
                let path = format!("M{from} {start}H{bend}C{middle} {start} {middle} {y} {x} {y}");
                lines.entry(step.run_on.as_str()).or_default().push_str(&path);
            }
            count += parents.len();
        }
        let boxes = steps.iter().zip(&places).zip(labels).map(|((step, (column, row)), label)| {
            let (name, width) = (step.name.clone(), widths[*column]);
            StepBox { x: x_of(*column), y: row * DOWN, name, width, label }
        });
        Self {
            boxes: boxes.collect(),
            lines,
            lines_left_out: count.saturating_sub(LINES_MAX),
            width: x_of(widths.len()).saturating_sub(GAP) + 8,
            height: places.iter().map(|it| it.1 * DOWN + HEIGHT).max().unwrap_or(0) + 8,
        }
    }
}

/// Returns the positions of the steps, each after its parents.
pub(super) fn order(steps: &[Step]) -> Vec<usize> {
    let (columns, mut order) = (columns(&parents(steps)), Vec::from_iter(0..steps.len()));
    order.sort_by_key(|at| columns[*at]);
    order
}

/// Returns the parents of each step. Those of a step with `run_on: always` are the last other ones.
fn parents(steps: &[Step]) -> Vec<Vec<usize>> {
    let is_always = |step: &Step| step.run_on == StepRunOn::Always;
    let followed: BTreeSet<usize> = steps.iter().flat_map(|it| it.parents.clone()).collect();
    let last = (0..steps.len()).filter(|at| !followed.contains(at) && !is_always(&steps[*at]));
    let of = |it: &Step| if is_always(it) { last.clone().collect() } else { it.parents.clone() };
    steps.iter().map(of).collect()
}

/// Returns the column of each step, which is to the right of all its parents.
fn columns(parents: &[Vec<usize>]) -> Vec<usize> {
    let mut columns = vec![0; parents.len()];
    for _ in parents {
        let before = columns.clone();
        for (at, parents) in parents.iter().enumerate() {
            columns[at] = parents.iter().map(|it| columns[*it] + 1).max().unwrap_or(0);
        }
        if columns == before {
            break;
        }
    }
    columns
}

/// Returns the column and the row of each step. A step keeps its row free up to its last child, so
/// that no line passes behind a box.
fn places(parents: &[Vec<usize>]) -> Vec<(usize, usize)> {
    let columns = columns(parents);
    let mut ends: Vec<usize> = columns.iter().map(|column| column + 1).collect();
    for (column, parents) in columns.iter().zip(parents) {
        for parent in parents {
            ends[*parent] = ends[*parent].max(*column);
        }
    }
    let mut order = Vec::from_iter(0..parents.len());
    order.sort_by_key(|at| columns[*at]);
    // The first free column of each row.
    let (mut free, mut places) = (Vec::<usize>::new(), vec![(0, 0); parents.len()]);
    for at in order {
        let highest = parents[at].iter().map(|it| places[*it].1).min().unwrap_or(0);
        let row = (highest..free.len()).find(|row| free[*row] <= columns[at]).unwrap_or(free.len());
        free.resize(free.len().max(row + 1), 0);
        (free[row], places[at]) = (ends[at], (columns[at], row));
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_box_is_placed_on_the_line_to_a_distant_child() {
        // 3 follows 0 and 2, and 2 follows 1.
        let parents = [vec![], vec![], vec![1], vec![0, 2], vec![0]];
        assert_eq!(places(&parents), [(0, 0), (0, 1), (1, 1), (2, 0), (1, 2)]);
    }
}
