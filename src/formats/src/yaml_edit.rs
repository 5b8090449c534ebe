//! Gives a YAML text other values, and keeps its comments and all lines that need no change:
//! [`edited`].

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::{Map, Value, json};
use similar::{Algorithm, DiffTag, capture_diff_slices};

use crate::yaml_outline::{Node, Outline};
use crate::{job_definition, yaml};

/// The keys that identify an entry of a list.
const NAMES: [&str; 4] = ["name", "label", "job", "cluster"];

/// Returns `text`, which has the documents `old`, with the documents `new`. A new document that is
/// `null` is removed. If single lines cannot be replaced, for example because of an anchor, the
/// text is written anew below its comments.
pub fn edited(text: &str, old: &[Value], new: &[Value]) -> String {
    let outline = Outline::of(text);
    let mut editor = Editor { lines: text.lines().collect(), outline: &outline, splices: vec![] };
    for ((node, old), new) in outline.documents.iter().zip(old).zip(new) {
        if !editor.edit(node, old, new) {
            editor.replace(node.line..node.last_line + 1, 0, new);
        }
    }
    let kept: Vec<&Value> = new.iter().filter(|document| !document.is_null()).collect();
    let is_right = |text: &String| yaml::documents(text).is_ok_and(|it| it.iter().eq(kept.clone()));
    let result = Some(editor.finish()).filter(is_right).unwrap_or_else(|| {
        let comments = outline.comments.values().map(|comment| format!("#{comment}\n"));
        let documents: Vec<String> = kept.iter().map(|document| render(document)).collect();
        comments.chain([documents.join("---\n")]).collect()
    });
    if text.contains("\r\n") { result.replace('\n', "\r\n") } else { result }
}

/// Returns a value as YAML that is read as the same value.
pub(crate) fn render(value: &Value) -> String {
    let text = job_definition::yaml(value);
    if yaml::parse(&text).is_ok_and(|read| read == *value) { text } else { format!("{value:#}\n") }
}

struct Editor<'a> {
    lines: Vec<&'a str>,
    outline: &'a Outline,
    /// Ranges of lines, the column of their entry, and the lines that replace them.
    splices: Vec<(Range<usize>, usize, Vec<String>)>,
}

impl Editor<'_> {
    /// Changes the entries of a list or a map. Returns false if the value has to be replaced.
    fn edit(&mut self, node: &Node, old: &Value, new: &Value) -> bool {
        match (old, new) {
            _ if old == new => {}
            (Value::Object(old), Value::Object(new)) if node.is_block && !new.is_empty() => {
                self.edit_map(node, old, new);
            }
            (Value::Array(old), Value::Array(new))
                if node.is_block && !new.is_empty() && node.children.len() == old.len() =>
            {
                self.edit_list(node, old, new);
            }
            _ => return false,
        }
        true
    }

    fn edit_map(&mut self, node: &Node, old: &Map<String, Value>, new: &Map<String, Value>) {
        let (mut added, column) = (new.clone(), node.children.first().map_or(0, |key| key.column));
        for pair in node.children.chunks_exact(2) {
            let (key, lines) = (&pair[0].text, pair[0].line..pair[1].last_line + 1);
            match (old.get(key), added.remove(key)) {
                (Some(old), Some(new)) if !self.edit(&pair[1], old, &new) => {
                    self.replace(lines, column, &json!({ key: new }));
                }
                (Some(_), None) => self.replace(lines, column, &Value::Null),
                _ => {}
            }
        }
        // A merge key (`<<`) may provide the others.
        added.retain(|key, value| old.get(key) != Some(value));
        if !added.is_empty() {
            self.replace(node.last_line + 1..node.last_line + 1, column, &Value::Object(added));
        }
    }

    fn edit_list(&mut self, node: &Node, old: &[Value], new: &[Value]) {
        let name = |it: &Value| NAMES.iter().find_map(|key| it.get(key)).unwrap_or(it).to_string();
        let [before, after] = [old, new].map(|list| list.iter().map(name).collect::<Vec<_>>());
        let column = self.lines.get(node.line).and_then(|line| line.find('-')).unwrap_or(0);
        let lines = |at: usize| node.children[at].line..node.children[at].last_line + 1;
        for step in capture_diff_slices(Algorithm::Myers, &before, &after) {
            let (tag, from, to) = step.as_tag_tuple();
            if tag == DiffTag::Equal {
                for (from, to) in from.zip(to) {
                    if !self.edit(&node.children[from], &old[from], &new[to]) {
                        self.replace(lines(from), column, &json!([new[to]]));
                    }
                }
                continue;
            }
            if !to.is_empty() {
                // The comments above the first entry stay with it.
                let is_comment = |line: &&&str| line.trim_start().starts_with('#');
                let above = self.lines.iter().take(node.line).rev().take_while(is_comment).count();
                let at = from.end.checked_sub(1).map_or(node.line - above, |last| lines(last).end);
                self.replace(at..at, column, &json!(new[to]));
            }
            from.for_each(|at| self.replace(lines(at), column, &Value::Null));
        }
    }

    /// Replaces lines from a column on by a value, or deletes them for `null`.
    fn replace(&mut self, range: Range<usize>, column: usize, value: &Value) {
        let range = range.start..range.end.max(range.start);
        let indent = " ".repeat(column);
        // The first line may begin with the dash of a list.
        let first = self.lines.get(range.start).filter(|_| !range.is_empty());
        let lead = first.and_then(|line| line.get(..column)).unwrap_or(&indent);
        let mut lines = Vec::new();
        if value.is_null() {
            lines.extend(Some(lead.trim_end().to_owned()).filter(|dash| !dash.is_empty()));
            return self.splices.push((range, column, lines));
        }
        let mut beside = String::new();
        for (line, comment) in self.outline.comments.range(range.clone()) {
            match *line == range.start {
                true => beside = format!(" #{comment}"),
                false => lines.push(format!("{indent}#{comment}")),
            }
        }
        lines.extend(render(value).lines().enumerate().map(|(at, line)| match (at, line) {
            (0, _) => format!("{lead}{line}{beside}"),
            (_, "") => String::new(),
            _ => format!("{indent}{line}"),
        }));
        self.splices.push((range, column, lines));
    }

    fn finish(mut self) -> String {
        self.splices.sort_by_key(|(range, ..)| (range.start, range.end));
        let (mut all, mut next, mut ends) = (Vec::<&str>::new(), 0, Vec::new());
        for (range, column, lines) in &self.splices {
            all.extend(self.lines.get(next..range.start).unwrap_or_default());
            all.extend(lines.iter().map(String::as_str));
            ends.push((all.len(), *column));
            next = range.end;
        }
        all.extend(self.lines.get(next..).unwrap_or_default());
        joined(&all, &ends)
    }
}

/// Joins the lines of an edited text. `ends` has the line after each splice, and its column. The
/// blank lines and comments there must not become a part of a block scalar above them, so such a
/// blank line is left out, and such a comment moves to the column.
fn joined(lines: &[&str], ends: &[(usize, usize)]) -> String {
    let in_blocks = Outline::of(&(lines.join("\n") + "\n")).block_lines;
    let mut columns = BTreeMap::<usize, usize>::new();
    for &(end, column) in ends {
        let absorbed = (end..lines.len()).take_while(|at| {
            let line = lines[*at].trim_start();
            in_blocks.contains(at) && (line.is_empty() || line.starts_with('#'))
        });
        columns.extend(absorbed.map(|at| (at, column)));
    }
    let lines = lines.iter().enumerate().map(|(at, line)| match columns.get(&at) {
        None => format!("{line}\n"),
        Some(_) if line.trim().is_empty() => String::new(),
        Some(column) => format!("{}{}\n", " ".repeat(*column), line.trim_start()),
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_after_a_change_do_not_become_a_part_of_a_block_scalar() {
        for (old, new) in [
            ("a: |+\n  x\n\nb: 2\n\n# Foot\n", "a: |+\n  x\n\n# Foot\n"),
            ("a: |+\n  x\nb: 2\n\nc: 3\n", "a: |+\n  x\nc: 3\n"),
            ("a: x\n\n# Foot\n", "a: |+\n  x\n\n# Foot\n"),
            ("a: |\n  x\nb: 2\n  # Deep\nc: 3\n", "a: |\n  x\n# Deep\nc: 3\n"),
            ("a: |\n  x\nb: 2\n\n# Foot\n", "a: |\n  x\n\n# Foot\n"),
        ] {
            let [old, new] = [old, new].map(|it| format!("name: k # Why\n{it}"));
            let [before, after] = [&old, &new].map(|it| yaml::documents(it).unwrap());
            assert_eq!(edited(&old, &before, &after), new);
        }
    }
}
