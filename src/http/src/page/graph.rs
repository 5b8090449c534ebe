//! Places steps or jobs as boxes, with an arrow from each to those that follow it: [`Graph`].
//!
//! A graph runs from left to right. One that would be too wide to read runs downwards, if it fits
//! that way. Columns and rows are named as in the first case.

use std::collections::BTreeMap;

use super::formatting::clipped;

/// The gaps between two columns and between two rows, in pixels.
const COLUMN_GAP: usize = 34;
const ROW_GAP: usize = 18;

/// The height of a box, and what a note adds to it, in pixels.
const HEIGHT: usize = 48;
const NOTE_HEIGHT: usize = 18;

/// The widths of ten characters of a name and of other texts, in pixels. The font has a fixed
/// width.
const TEN_OF_NAME: usize = 85;
const TEN_OF_TEXT: usize = 73;

/// The width of the margins of a box, and of the icon before its note, in pixels.
const MARGINS: usize = 24;
const ICON_WIDTH: usize = 18;

/// Number of characters for which each box has room, so that most changes of a state move nothing.
const LETTERS_MIN: usize = 10;

/// Maximum number of characters of a name, which a step never exceeds, and of a note.
const NAME_LEN_MAX: usize = 64;
const NOTE_LEN_MAX: usize = 28;

/// The greatest widths that can be read on a laptop without scrolling, in pixels: in the whole
/// window, and in half of it.
pub(super) const WHOLE: usize = 1_600;
pub(super) const HALF: usize = 800;

/// The greatest width and height of a graph that runs downwards, in pixels.
const DOWN_MAX: (usize, usize) = (1_000, 1_800);

/// The room around a graph for borders and stacked boxes, in pixels.
const BORDER: usize = 20;

/// Maximum number of lines. Steps can have 32,000, which nobody could tell apart.
const LINES_MAX: usize = 1_500;

/// The contents of a box in a graph.
pub(super) struct Label {
    /// The URL of the box. Without one it is a button.
    pub(super) link: Option<String>,
    /// The URL of its note.
    pub(super) opens: Option<String>,
    pub(super) is_chosen: bool,
    pub(super) class: &'static str,
    pub(super) text: String,
}

/// The kind of a box in a graph, which decides its shape and its icon.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeKind {
    Plain,
    FanOut,
    Call,
    Wait,
    Approval,
}

impl NodeKind {
    pub(super) fn class(self) -> &'static str {
        match self {
            Self::Plain => "",
            Self::FanOut => " kind-items",
            Self::Call => " kind-call",
            Self::Wait => " kind-wait",
            Self::Approval => " kind-approval",
        }
    }

    /// Returns an SVG path for a square of 12 pixels.
    pub(super) fn icon(self) -> &'static str {
        match self {
            Self::Plain => "",
            Self::FanOut => "M0 6H12M3 6L7 1H12M3 6L7 11H12",
            Self::Call => "M5 1H1V11H11V7M5 7L11 1M7.5 1H11V4.5",
            Self::Wait => "M6 .5A5.5 5.5 0 1 0 6.01 .5M6 3V6.5H9",
            Self::Approval => "M6 .5A2.5 2.5 0 1 0 6.01 .5M1 12C1 6.5 11 6.5 11 12",
        }
    }
}

/// A step or a job.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) kind: NodeKind,
    /// A line about its kind; may be empty.
    pub(super) note: String,
    pub(super) is_fan_out: bool,
    /// The position of each box that comes before it, with the class of the line.
    pub(super) parents: Vec<(usize, &'static str)>,
    pub(super) label: Label,
}

impl Node {
    pub(super) fn short_name(&self) -> String {
        clipped(&self.name, NAME_LEN_MAX)
    }

    pub(super) fn short_note(&self) -> String {
        clipped(&self.note, NOTE_LEN_MAX)
    }

    /// Returns the width and the height of a box with a label of this many characters.
    fn size(&self, letters: usize) -> (usize, usize) {
        let name = self.short_name().chars().count() * TEN_OF_NAME / 10;
        let note = self.short_note().chars().count() * TEN_OF_TEXT / 10 + ICON_WIDTH;
        let width = name.max(note).max(letters.max(LETTERS_MIN) * TEN_OF_TEXT / 10) + MARGINS;
        (width, if self.note.is_empty() { HEIGHT } else { HEIGHT + NOTE_HEIGHT })
    }
}

pub(super) struct Graph {
    /// The word for the boxes of this graph, such as `step`.
    pub(super) noun: &'static str,
    pub(super) boxes: Vec<(Rect, Node)>,
    /// An SVG path of the lines and one of their arrowheads, for each class.
    pub(super) lines: BTreeMap<&'static str, (String, String)>,
    pub(super) lines_left_out: usize,
    pub(super) is_down: bool,
    pub(super) width: usize,
    pub(super) height: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Rect {
    pub(super) x: usize,
    pub(super) y: usize,
    pub(super) width: usize,
    pub(super) height: usize,
}

/// The boxes of a graph in one direction.
struct Layout {
    rects: Vec<Rect>,
    /// The distance of each column from the first one.
    starts: Vec<usize>,
    width: usize,
    height: usize,
}

impl Layout {
    fn new(places: &[(usize, usize)], sizes: &[(usize, usize)], is_down: bool) -> Self {
        let (mut columns, mut rows) = (Vec::<usize>::new(), Vec::<usize>::new());
        for (&(column, row), &(width, height)) in places.iter().zip(sizes) {
            let (along, across) = if is_down { (height, width) } else { (width, height) };
            for (all, at, size) in [(&mut columns, column, along), (&mut rows, row, across)] {
                all.resize(all.len().max(at + 1), 0);
                all[at] = all[at].max(size);
            }
        }
        let starts = |all: &[usize], gap: usize| {
            let mut starts = vec![0];
            all.iter().enumerate().for_each(|(at, size)| starts.push(starts[at] + size + gap));
            let whole = starts[all.len()].saturating_sub(gap) + BORDER;
            (starts, whole)
        };
        let ((starts, along), (tops, across)) =
            (starts(&columns, COLUMN_GAP), starts(&rows, ROW_GAP));
        let rects = places.iter().zip(sizes).map(|(&(column, row), &(_, height))| match is_down {
            true => Rect { x: tops[row], y: starts[column], width: rows[row], height },
            false => {
                let y = tops[row] + (rows[row] - height) / 2;
                Rect { x: starts[column], y, width: columns[column], height }
            }
        });
        let (width, height) = if is_down { (across, along) } else { (along, across) };
        Self { rects: rects.collect(), starts, width, height }
    }
}

/// Returns the SVG paths of a line between two boxes, and of its arrowhead. It leaves its row in
/// the gap before `start`, where the column of the second box begins.
fn arrow(from: Rect, to: Rect, start: usize, is_down: bool) -> (String, String) {
    let (bend, tip) = (start - COLUMN_GAP, start - 1);
    let (middle, end) = (bend + COLUMN_GAP / 3, tip - 8);
    if is_down {
        let (x, y, to) = (from.x + from.width / 2, from.y + from.height, to.x + to.width / 2);
        let line = format!("M{x} {y}V{bend}C{x} {end} {to} {middle} {to} {end}");
        return (line, format!("M{to} {tip}l-5 -9h10z"));
    }
    let (x, y, to) = (from.x + from.width, from.y + from.height / 2, to.y + to.height / 2);
    (
        format!("M{x} {y}H{bend}C{end} {y} {middle} {to} {end} {to}"),
        format!("M{tip} {to}l-9 -5v10z"),
    )
}

impl Graph {
    pub(super) fn has_lines(&self, class: &str) -> bool {
        self.lines.contains_key(class)
    }

    /// Draws boxes whose parents form no cycle. `room` is [`WHOLE`] or [`HALF`].
    pub(super) fn new(noun: &'static str, nodes: Vec<Node>, room: usize) -> Self {
        let positions = |node: &Node| node.parents.iter().map(|it| it.0).collect();
        let places = places(&nodes.iter().map(positions).collect::<Vec<_>>());
        // The direction does not depend on the labels, so that it stays during a run.
        let least: Vec<_> = nodes.iter().map(|node| node.size(0)).collect();
        let [across, down] = [false, true].map(|is_down| Layout::new(&places, &least, is_down));
        let is_down = across.width > room && down.width <= DOWN_MAX.0 && down.height <= DOWN_MAX.1;
        let sizes: Vec<_> = nodes.iter().map(|node| node.size(node.label.text.len())).collect();
        let Layout { rects, starts, width, height } = Layout::new(&places, &sizes, is_down);
        let (mut lines, mut count) = (BTreeMap::<_, (String, String)>::new(), 0_usize);
        for ((node, rect), (column, _)) in nodes.iter().zip(&rects).zip(&places) {
            for (parent, class) in node.parents.iter().take(LINES_MAX.saturating_sub(count)) {
                let (line, head) = arrow(rects[*parent], *rect, starts[*column], is_down);
                let (lines, heads) = lines.entry(*class).or_default();
                lines.push_str(&line);
                if !heads.ends_with(&head) {
                    heads.push_str(&head);
                }
            }
            count += node.parents.len();
        }
        let (boxes, lines_left_out) =
            (rects.into_iter().zip(nodes).collect(), count.saturating_sub(LINES_MAX));
        Self { noun, boxes, lines, lines_left_out, is_down, width, height }
    }
}

/// Returns the column of each box, which is to the right of all its parents.
pub(super) fn columns(parents: &[Vec<usize>]) -> Vec<usize> {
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

/// Returns the column and the row of each box. A box keeps its row free up to its last child, so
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
