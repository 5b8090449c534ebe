//! Finds the text of each job in a YAML file with several entries: [`Excerpts`].
//!
//! The text of a job is the lines from its first key to its last value. A comment between two jobs
//! can be about either one, or be a third that is commented out, so it belongs to none.
//!
//! **Invariants**
//! - A text has no line of another entry. Jobs of one file can have different readers.
//! - A text can be read on its own: it has the values of anchors in place of their aliases.

use std::ops::Range;

use serde_json::Value;

use crate::yaml;
use crate::yaml_edit::edited;
use crate::yaml_outline::{Node, Outline};

/// A YAML file.
#[derive(Debug)]
#[non_exhaustive]
pub struct Excerpts {
    outline: Outline,
    /// The lines with their ends, and with an empty map in place of each alias.
    lines: Vec<String>,
}

impl Excerpts {
    /// Reads the text of a file.
    pub fn of(text: &str) -> Self {
        let outline = Outline::of(text);
        let mut lines = Vec::from_iter(text.split_inclusive('\n').map(str::to_owned));
        for (at, columns) in outline.aliases.iter().rev() {
            if let Some(line) = lines.get_mut(*at) {
                let before = line.chars().take(columns.start);
                *line = before.chain("{}".chars()).chain(line.chars().skip(columns.end)).collect();
            }
        }
        Self { outline, lines }
    }

    /// Returns the text of the `job` that is a document, or the entry of a list at `pointer` in it.
    pub fn text(&self, document: usize, pointer: &str, job: &Value) -> Option<String> {
        let (node, _) = self.find(document, pointer)?;
        let lines = self.lines.get(node.line..=node.last_line)?.iter().enumerate();
        let unindented = lines.map(|(at, line)| {
            // The first line of an entry begins with the dash of its list.
            let is_indent = |byte: &u8| *byte == b' ' || (at == 0 && *byte == b'-');
            &line[line.bytes().take(node.column).take_while(is_indent).count()..]
        });
        let text: String = unindented.collect();
        if !self.has_alias(node) {
            return Some(text);
        }
        let text: String = text.split_inclusive('\n').filter_map(without_merge).collect();
        Some(edited(&text, &[yaml::parse(&text).ok()?], std::slice::from_ref(job)))
    }

    /// Returns another `text` for a job, with all comments between its first and its last line.
    /// Those above and below these lines move inside, unless the file has them next to the job.
    /// Returns `None` if the text has no place for them.
    pub fn enclosed(&self, document: usize, pointer: &str, text: &str) -> Option<String> {
        let (node, _) = self.find(document, pointer)?;
        let (outline, lines) = (Outline::of(text), Vec::from_iter(text.lines()));
        let root = outline.documents.first()?;
        let around = self.comments_around(node);
        let keys = Vec::from_iter(root.children.iter().step_by(2).map(|key| key.line));
        let mut own = Vec::from_iter(
            lines.get(root.line..=root.last_line)?.iter().map(|line| format!("{line}\n")),
        );
        for (at, comment) in outline.comments.iter().rev() {
            if (root.line..=root.last_line).contains(at) || around.contains(&comment.trim()) {
                continue;
            }
            let next = if *at < root.line { keys.get(1) } else { keys.last() };
            let next = next.filter(|line| root.is_block && **line > root.line)?;
            let comment = format!("{}#{}\n", " ".repeat(root.column), comment.trim_end());
            own.get_mut(next - root.line)?.insert_str(0, &comment);
        }
        Some(own.concat())
    }

    /// Returns the lines of a job, and an [enclosed](Self::enclosed) `text` indented in their
    /// place. Returns `None` for a job with aliases, which it would lose.
    pub fn replacement(
        &self,
        document: usize,
        pointer: &str,
        text: &str,
    ) -> Option<(Range<usize>, String)> {
        let (node, lead) = self.find(document, pointer).filter(|it| !self.has_alias(it.0))?;
        let indent = " ".repeat(lead.len());
        let lines = text.lines().enumerate().map(|(at, line)| match (at, line) {
            (0, _) => format!("{lead}{line}\n"),
            (_, "") => "\n".to_owned(),
            _ => format!("{indent}{line}\n"),
        });
        Some((node.line..node.last_line + 1, lines.collect()))
    }

    /// Returns a job that has its lines to itself, and the text before it in its first line.
    fn find(&self, document: usize, pointer: &str) -> Option<(&Node, &str)> {
        let root = self.outline.documents.get(document)?;
        let node = pointer.split('/').skip(1).try_fold(root, Node::child)?;
        let lead = self.lines.get(node.line)?.get(..node.column)?;
        // The entries of a list in brackets can share a line.
        (node.is_block || pointer.is_empty() || lead.trim() == "-").then_some((node, lead))
    }

    /// Returns the comments directly above and below the lines of a job.
    fn comments_around(&self, node: &Node) -> Vec<&str> {
        let has_no_value = |at: &usize| {
            let code = self.lines.get(*at).and_then(|line| line.split('#').next());
            code.is_some_and(|it| matches!(it.trim(), "" | "-" | "---" | "..."))
        };
        let above = (0..node.line).rev().take_while(has_no_value);
        let below = (node.last_line + 1..self.lines.len()).take_while(has_no_value);
        above.chain(below).filter_map(|at| Some(self.outline.comments.get(&at)?.trim())).collect()
    }

    fn has_alias(&self, node: &Node) -> bool {
        let aliases = &self.outline.aliases;
        let next = aliases.get(aliases.partition_point(|(line, _)| *line < node.line));
        next.is_some_and(|(line, _)| *line <= node.last_line)
    }
}

/// Returns a line, or only its comment if it merges nothing but aliases.
fn without_merge(line: &str) -> Option<&str> {
    let (code, comment) = line.split_at(line.find('#').unwrap_or(line.len()));
    let merged = code.trim().strip_prefix("<<:").filter(|it| !it.is_empty());
    match merged.is_some_and(|it| it.chars().all(|c| " {}[],".contains(c))) {
        true => Some(comment).filter(|it| !it.is_empty()),
        false => Some(line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(file: &str) -> Vec<String> {
        let (excerpts, value) = (Excerpts::of(file), yaml::parse(file).unwrap());
        let jobs = value["jobs"].as_array().unwrap().iter().enumerate();
        jobs.map(|(at, job)| excerpts.text(0, &format!("/jobs/{at}"), job).unwrap()).collect()
    }

    #[test]
    fn comment_between_two_jobs_belongs_to_neither_whatever_it_says() {
        for comment in ["# Ask Ada", "# command: pay", "# - name: c", "#   pay 1"] {
            for (indent, gap) in [("", ""), ("  ", ""), ("    ", ""), ("  ", "\n")] {
                let line = format!("{gap}{indent}{comment}\n");
                let file = format!(
                    "jobs:\n{line}  - name: a # A\n# Inside\n    cwd: b\n{line}  - name: b\n{line}"
                );
                assert_eq!(texts(&file), ["name: a # A\n# Inside\ncwd: b\n", "name: b\n"]);
            }
        }
    }

    #[test]
    fn document_that_is_commented_out_belongs_to_no_other() {
        let excerpts = Excerpts::of("name: a\n# ---\n# name: b\n---\n# name: c\n# ---\nname: d\n");
        let texts = [0, 1].map(|at| excerpts.text(at, "", &Value::Null).unwrap());
        assert_eq!(texts, ["name: a\n", "name: d\n"]);
    }

    #[test]
    fn comments_of_another_text_go_inside_the_lines_of_its_job() {
        let excerpts = Excerpts::of("jobs:\n  # Known\n  - name: a # Old\n    cwd: b\n");
        let text = "# Known\n# New\nname: a\nowner: c\ncwd: b\n# Last\n";
        let text = excerpts.enclosed(0, "/jobs/0", text).unwrap();
        let right = "  - name: a\n    # New\n    owner: c\n    # Last\n    cwd: b\n";
        assert_eq!(excerpts.replacement(0, "/jobs/0", &text), Some((2..4, right.to_owned())));
    }

    #[test]
    fn comment_is_not_left_out_because_another_job_has_it_too() {
        let excerpts = Excerpts::of("- name: a\n  cwd: b\n- name: c # Ask\n");
        let text = excerpts.enclosed(0, "/0", "# Ask\nname: a\ncwd: b\n").unwrap();
        assert_eq!(text, "name: a\n# Ask\ncwd: b\n");
    }

    #[test]
    fn blank_lines_belong_to_a_job_if_its_last_value_keeps_them() {
        for (style, kept) in [("|+", "\n\n"), (">+", "\n\n"), ("|", ""), (">-", "")] {
            let job = format!("  - name: a\n    command: {style}\n      ls\n\n\n");
            let right = format!("name: a\ncommand: {style}\n  ls\n{kept}");
            assert_eq!(texts(&format!("jobs:\n{job}{job}")), [right.as_str(); 2]);
        }
    }

    #[test]
    fn job_on_one_line_keeps_its_comment() {
        assert_eq!(texts("jobs:\n  - {name: a} # Never twice\n"), ["{name: a} # Never twice\n"]);
    }

    #[test]
    fn job_with_aliases_has_their_values_and_only_its_own_comments() {
        let file = "x-usual: &usual\n  nodes: 1 # Shared\n  env: &env { A: b }\njobs:\n  \
                    # First\n  \
                    - <<: *usual\n    name: a\n  - name: b # Second\n    env: *env\n";
        let right = ["name: a\nnodes: 1\nenv:\n  A: b\n", "name: b # Second\nenv:\n  A: b\n"];
        assert_eq!(texts(file), right);
    }
}
