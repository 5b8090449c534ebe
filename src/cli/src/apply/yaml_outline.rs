//! The positions of the values and comments in a YAML or JSON text: [`Outline`]. Lines and columns
//! are counted from 0.

use std::collections::BTreeMap;

use serde_saphyr::granit_parser::{Event, Parser, StructureStyle};

/// A value in the text.
#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) line: usize,
    pub(super) column: usize,
    pub(super) last_line: usize,
    /// The text of a scalar.
    pub(super) text: String,
    pub(super) is_list: bool,
    /// Whether it is a list or a map without brackets, in which each entry begins a line.
    pub(super) is_block: bool,
    /// The entries of a list, or keys and values in turn.
    pub(super) children: Vec<Self>,
}

/// The documents of a text that are not empty, and its comments by line, without the `#`.
#[derive(Debug, Default)]
pub(super) struct Outline {
    pub(super) documents: Vec<Node>,
    pub(super) comments: BTreeMap<usize, String>,
}

impl Outline {
    /// Reads a text up to its first error.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events have no place in the text")]
    pub(super) fn of(text: &str) -> Self {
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
                Event::Scalar(text, ..) if !open.is_empty() => Node { text: text.into(), ..node },
                Event::Alias(_) => node,
                _ => continue,
            };
            open.last_mut().map_or(&mut outline.documents, |it| &mut it.children).push(node);
        }
        outline
    }

    /// Returns the lines of the documents, of their keys and of the entries of their lists, by the
    /// number of the document and a JSON pointer.
    pub(super) fn entry_lines(&self) -> BTreeMap<(usize, String), usize> {
        let mut lines = BTreeMap::new();
        for (number, root) in self.documents.iter().enumerate() {
            let members = root.children.chunks_exact(2).filter(|_| !root.is_list);
            let members = members.map(|it| (format!("/{}", it[0].text), it[0].line, &it[1]));
            for (pointer, line, node) in members.chain([(String::new(), root.line, root)]) {
                for (at, entry) in node.children.iter().enumerate().filter(|_| node.is_list) {
                    lines.insert((number, format!("{pointer}/{at}")), entry.line);
                }
                lines.insert((number, pointer), line);
            }
        }
        lines
    }
}
