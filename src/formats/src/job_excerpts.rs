//! Cuts the text of each job out of a YAML file with several entries: [`Excerpts`].
//!
//! **Invariants**
//! - A text has no line of another entry. Jobs of one file can have different readers.
//! - A text can be read on its own: it has the values of anchors in place of their aliases.

use std::ops::Range;

use cronclave_jobs::model::json::{FIELDS, ShortKey};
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
        let root = self.outline.documents.get(document)?;
        let node = pointer.split('/').skip(1).try_fold(root, Node::child)?;
        let text = if pointer.is_empty() { self.document(node) } else { self.entry(node) }?;
        let aliases = &self.outline.aliases;
        let next = aliases.get(aliases.partition_point(|(line, _)| *line < node.line));
        if next.is_none_or(|(line, _)| *line > node.last_line) {
            return Some(text);
        }
        let text: String = text.split_inclusive('\n').filter_map(without_merge).collect();
        Some(edited(&text, &[yaml::parse(&text).ok()?], std::slice::from_ref(job)))
    }

    /// Returns all lines between the markers around a document.
    fn document(&self, node: &Node) -> Option<String> {
        let is_own = |line: &&String| !line.starts_with("---") && !line.starts_with("...");
        let above = self.lines.get(..node.line)?.iter().rev().take_while(is_own).count();
        let below = self.lines.get(node.last_line + 1..)?.iter().take_while(is_own).count();
        Some(self.lines.get(node.line - above..=node.last_line + below)?.concat())
    }

    /// Returns the lines of an entry without their indentation. Comments before it are its own if
    /// they begin at or before its dash, and those after it if they are indented like its fields.
    fn entry(&self, node: &Node) -> Option<String> {
        let lead = self.lines.get(node.line)?.get(..node.column)?;
        // The entries of a list in brackets can share a line.
        if !node.is_block && lead.trim() != "-" {
            return None;
        }
        let dash = lead.find('-');
        let column = |at: &usize| self.comment_column(*at);
        let is_above = |at: &usize| column(at).is_some_and(|it| dash.is_none_or(|dash| it <= dash));
        let above = (0..node.line).rev().take_while(is_above).count();
        let above = self.without_disabled_lines(node.line - above..node.line);
        let is_below = |at: &usize| {
            column(at).is_some_and(|it| it >= node.column) && !may_begin_entry(&self.lines[*at])
        };
        let below = (node.last_line + 1..self.lines.len()).take_while(is_below).count();
        let own = self.lines.get(node.line - above..=node.last_line + below)?.iter().enumerate();
        let unindented = own.map(|(at, line)| {
            // The first line of an entry begins with the dash of its list.
            let is_indent = |byte: &u8| *byte == b' ' || (at == above && *byte == b'-');
            &line[line.bytes().take(node.column).take_while(is_indent).count()..]
        });
        Some(unindented.collect())
    }

    /// Returns the column of the `#` in a line that has only a comment.
    fn comment_column(&self, at: usize) -> Option<usize> {
        let line = self.lines.get(at)?;
        let is_comment =
            self.outline.comments.contains_key(&at) && line.trim_start().starts_with('#');
        is_comment.then(|| line.len() - line.trim_start().len())
    }

    /// Returns how many of the comments above an entry are left without YAML that was commented
    /// out from the margin, such as another job or the last field of one.
    fn without_disabled_lines(&self, lines: Range<usize>) -> usize {
        let before = lines.start.checked_sub(1).map_or("", |at| self.lines[at].trim());
        let is_first = lines.start == 0 || ["jobs:", "---"].contains(&before);
        let follows_entry = !is_first && !before.is_empty();
        let is_nested = |text: &str| text.starts_with("  ") || text.trim_start().starts_with("- ");
        let is_yaml = |text: &str| {
            // Any indented line can be a part of the entry above, such as a line of its script.
            if !is_first && is_nested(text) {
                return true;
            }
            let Some((key, _)) = text.trim_start_matches([' ', '-', '{']).split_once(':') else {
                return false;
            };
            let is_field = FIELDS.contains(&key) || ShortKey::of(key).is_some();
            (is_nested(text) && !key.contains(' ')) || (follows_entry && is_field)
        };
        let texts = self.outline.comments.range(lines.clone());
        let texts = texts.map(|(_, comment)| comment.trim_start_matches('#'));
        if !texts.clone().any(is_yaml) {
            return lines.len();
        }
        texts.rev().take_while(|text| !is_yaml(text) && !is_nested(text)).count()
    }
}

/// Returns whether a comment can be the first line of another job that is commented out.
fn may_begin_entry(line: &str) -> bool {
    let text = line.trim_start_matches([' ', '\t', '#']);
    text.starts_with("name:") || (text.starts_with("- ") && text.contains(':'))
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
    fn comment_stays_with_the_job_that_it_is_a_part_of() {
        let file = "jobs:\n  # First\n  - name: a\n    # command: pay\n  # Second\n  - name: b\n\
                    #    command: pay\n  - name: c\n  # - name: d\n  \
                    #   command: pay\n  - name: e\n";
        let right =
            ["# First\nname: a\n# command: pay\n", "# Second\nname: b\n", "name: c\n", "name: e\n"];
        assert_eq!(texts(file), right);
    }

    #[test]
    fn field_that_is_commented_out_at_the_dash_goes_to_no_other_job() {
        let file = "jobs:\n# owner: ada\n- name: a\n# command: pay\n# Second\n- name: b\n";
        assert_eq!(texts(file), ["# owner: ada\nname: a\n", "# Second\nname: b\n"]);
    }

    #[test]
    fn lines_of_scripts_and_of_other_jobs_go_to_no_neighbour() {
        let file =
            "jobs:\n  - name: a\n#      pay 1\n  - name: b\n    # - name: c\n    #   cwd: d\n";
        assert_eq!(texts(file), ["name: a\n", "name: b\n"]);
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
        let right =
            ["# First\nname: a\nnodes: 1\nenv:\n  A: b\n", "name: b # Second\nenv:\n  A: b\n"];
        assert_eq!(texts(file), right);
    }
}
