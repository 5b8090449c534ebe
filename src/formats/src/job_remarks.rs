//! Finds the line of a job's YAML that an error or a warning is about: [`line_of`].
//!
//! Jobs are checked as JSON, so their errors have no position. They name the step or parameter, and
//! usually the field and its value.

use std::cmp::Reverse;

use cronclave_jobs::model::json::ShortKey;
use serde_json::Value;

use crate::job_parts::{self, canonical};
use crate::yaml_outline::Node;

/// The words after which a remark lists what would be right.
const ADVICE: [&str; 5] = ["; ", ": expected ", ": the job has ", ": use ", ": add "];

/// Other words by which remarks name a field.
const SYNONYMS: [(&str, &str); 2] = [("parents", "after itself"), ("timezone", "time zone")];

/// The part of a job that a remark refers to.
pub(crate) struct Subject {
    /// The pointer to the step or parameter, as [`job_parts::pointer`] gives it.
    pub(crate) part: Option<String>,
    /// The keys that lead from that part, or from the job, to a field. Empty if none is named.
    pub(crate) keys: Vec<String>,
    /// The line, from 0.
    pub(crate) line: Option<usize>,
}

/// Returns the line, from 0, of the field that `remark` is about, or else of its step or parameter.
/// `root` is the outline of `job`.
pub fn line_of(root: &Node, job: &Value, remark: &str) -> Option<usize> {
    subject_of(root, job, remark).line
}

pub(crate) fn subject_of(root: &Node, job: &Value, remark: &str) -> Subject {
    let pointer = job_parts::pointer(job, remark);
    let part = pointer.as_ref().and_then(|pointer| {
        let (key, name) = pointer.split_once('/')?;
        let all = &members(root).find(|it| canonical(&it[0].text) == key)?[1];
        match all.is_list {
            true => all.children.get(name.parse::<usize>().ok()?).map(|step| (step.line, step)),
            false => members(all)
                .find(|it| canonical(&it[0].text) == name)
                .map(|it| (it[0].line, &it[1])),
        }
    });
    let end = ADVICE.iter().filter_map(|words| remark.find(words)).min().unwrap_or(remark.len());
    let mut found = Vec::new();
    collect((part.map_or(root, |it| it.1), &[]), &canonical(&remark[..end]), &mut found);
    match found.into_iter().max_by_key(|(weight, line, _)| (*weight, Reverse(*line))) {
        Some((_, line, keys)) => Subject { part: pointer, keys, line: Some(line) },
        None => Subject { part: pointer, keys: Vec::new(), line: part.map(|it| it.0) },
    }
}

/// Returns each key of a map with its value.
fn members(node: &Node) -> impl Iterator<Item = &[Node]> {
    node.children.chunks_exact(2).filter(|_| !node.is_list)
}

/// Adds the line and the keys of each field below `node` that `remark` mentions, with a weight: a
/// quoted key or value counts more than a plain word. `above` are the keys that lead to `node`.
fn collect(
    (node, above): (&Node, &[String]),
    remark: &str,
    found: &mut Vec<(u8, usize, Vec<String>)>,
) {
    let is_quoted = |it: &Node| {
        let text = canonical(&it.text);
        let quoted = remark.split('"').skip(1).step_by(2).filter(|it| !it.is_empty());
        // A reference such as `${param:day}` is named in full, or by its last part.
        let mut references = text.split("${").skip(1).filter_map(|it| it.split(['}', '|']).next());
        quoted.clone().any(|it| it == text)
            // The error of a time zone has Dkron's words, which name the schedule.
            || remark.contains(&format!("bad location {text}: "))
            || references.any(|reference| {
                (reference.contains(':') && remark.contains(reference))
                    || quoted.clone().any(|it| reference.split([':', '.']).any(|part| part == it))
            })
    };
    for member in members(node) {
        let (key, value, name) = (&member[0], &member[1], canonical(&member[0].text));
        let mut words = remark.split(|c: char| !c.is_alphanumeric() && c != '_');
        let own = if let Some(ShortKey::Alias(own)) = ShortKey::of(&name) { own } else { &name };
        let is_named = words.any(|word| word == name || word == own)
            || SYNONYMS.iter().any(|(field, words)| *field == own && remark.contains(words));
        let items = value.children.iter().filter(|_| value.is_list);
        let quoted = [key, value].into_iter().chain(items).find(|it| is_quoted(it));
        let weight = u8::from(is_named) + 2 * u8::from(quoted.is_some());
        let keys = [above, std::slice::from_ref(&key.text)].concat();
        if weight > 0 {
            found.push((weight, quoted.unwrap_or(key).line, keys.clone()));
        }
        // A remark about a parameter says so.
        if name != "params" {
            collect((value, &keys), remark, found);
        }
    }
}
