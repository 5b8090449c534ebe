//! The positions of the values and comments in a YAML or JSON text: [`Outline`]. Lines and columns
//! are counted from 0.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StructureStyle};

use crate::job_parts::canonical;

/// A value in the text.
#[derive(Debug, Default)]
pub struct Node {
    /// The line in which it begins.
    pub line: usize,
    /// The column in which it begins.
    pub column: usize,
    /// The line in which it ends.
    pub last_line: usize,
    /// The text of a scalar.
    pub text: String,
    /// Whether it is a list.
    pub is_list: bool,
    /// Whether it is a list or a map without brackets, in which each entry begins a line.
    pub is_block: bool,
    /// The entries of a list, or keys and values in turn.
    pub children: Vec<Self>,
}

impl Node {
    /// Returns the entry of a list with this index, or the value of a map with this key.
    pub(crate) fn child(&self, key: &str) -> Option<&Self> {
        match self.is_list {
            true => self.children.get(key.parse::<usize>().ok()?),
            false => self.children.chunks_exact(2).find(|it| it[0].text == key).map(|it| &it[1]),
        }
    }

    /// Returns the pointers and the lines of the steps and parameters of the job at `pointer`.
    fn part_lines(&self, pointer: &str) -> impl Iterator<Item = (String, usize)> {
        let entries = move |key: &'static str| {
            let mut members = self.children.chunks_exact(2).filter(|_| !self.is_list);
            members.find(|it| canonical(&it[0].text) == key).map_or(&[][..], |it| &it[1].children)
        };
        let steps = entries("steps").iter().enumerate();
        let steps = steps.map(move |(at, step)| (format!("{pointer}/steps/{at}"), step.line));
        let names = entries("params").iter().step_by(2);
        steps.chain(
            names.map(move |it| (format!("{pointer}/params/{}", canonical(&it.text)), it.line)),
        )
    }
}

/// The documents of a text that are not empty, and its comments by line, without the `#`.
#[derive(Debug, Default)]
pub struct Outline {
    /// The root of each document.
    pub documents: Vec<Node>,
    /// The comment of each line that has one.
    pub comments: BTreeMap<usize, String>,
    /// The line and the columns of each alias, such as `*defaults`.
    pub(crate) aliases: Vec<(usize, Range<usize>)>,
    /// The lines of the scalars that begin with `|` or `>`.
    pub(crate) block_lines: BTreeSet<usize>,
}

impl Outline {
    /// Reads a text up to its first error.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events have no place in the text")]
    pub fn of(text: &str) -> Self {
        let indents: Vec<Option<usize>> =
            text.lines().map(|line| line.find(|c: char| !c.is_whitespace())).collect();
        let (mut outline, mut open) = (Self::default(), Vec::<Node>::new());
        for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
            // A value may end at the beginning of the next one.
            let end = span.end.line().saturating_sub(1);
            let has_text = |line: &usize| {
                indents
                    .get(*line)
                    .copied()
                    .flatten()
                    .is_some_and(|at| *line < end || at < span.end.col())
            };
            let last_line = (0..=end).rfind(has_text).unwrap_or(0);
            let (line, column) = (span.start.line().saturating_sub(1), span.start.col());
            let is_list = matches!(event, Event::SequenceStart(..));
            let node = Node { line, column, last_line, is_list, ..Node::default() };
            let node = match event {
                Event::Comment(text, _) => {
                    outline.comments.insert(line, text.into_owned());
                    continue;
                }
                Event::SequenceStart(style, ..) | Event::MappingStart(style, ..) => {
                    open.push(Node { is_block: style == StructureStyle::Block, ..node });
                    continue;
                }
                Event::SequenceEnd | Event::MappingEnd => {
                    let Some(node) = open.pop() else { break };
                    let last = node.children.last().filter(|_| node.is_block);
                    Node { last_line: last.map_or(last_line, |it| it.last_line), ..node }
                }
                Event::Scalar(text, style, ..) if !open.is_empty() => {
                    let last_line = last_line + blank_lines_at_end(&text, style);
                    if matches!(style, ScalarStyle::Literal | ScalarStyle::Folded) {
                        outline.block_lines.extend(line..=last_line);
                    }
                    Node { text: text.into(), last_line, ..node }
                }
                Event::Alias(_) => {
                    outline.aliases.push((line, column..span.end.col()));
                    node
                }
                _ => continue,
            };
            open.last_mut().map_or(&mut outline.documents, |it| &mut it.children).push(node);
        }
        outline
    }

    /// Returns the lines of the documents, of their keys, of the entries of their lists and of the
    /// steps and parameters in these, by the number of the document and a JSON pointer.
    pub fn entry_lines(&self) -> BTreeMap<(usize, String), usize> {
        let mut lines = BTreeMap::new();
        for (number, root) in self.documents.iter().enumerate() {
            let members = root.children.chunks_exact(2).filter(|_| !root.is_list);
            let members = members.map(|it| (format!("/{}", it[0].text), it[0].line, &it[1]));
            for (pointer, line, node) in members.chain([(String::new(), root.line, root)]) {
                for (at, entry) in node.children.iter().enumerate().filter(|_| node.is_list) {
                    let pointer = format!("{pointer}/{at}");
                    lines.extend(entry.part_lines(&pointer).map(|(it, line)| ((number, it), line)));
                    lines.insert((number, pointer), entry.line);
                }
                lines.extend(node.part_lines(&pointer).map(|(it, line)| ((number, it), line)));
                lines.insert((number, pointer), line);
            }
        }
        lines
    }
}

/// Returns the number of blank lines that are the end of a scalar's value, as after `|+`.
fn blank_lines_at_end(value: &str, style: ScalarStyle) -> usize {
    if !matches!(style, ScalarStyle::Literal | ScalarStyle::Folded) {
        return 0;
    }
    value.lines().rev().take_while(|line| line.trim().is_empty()).count()
}
