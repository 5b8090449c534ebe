//! [`Found`]: a job as an importer has read it, and the parts that all importers give a job.

use std::collections::BTreeMap;

use cronclave_schedule::id::JobName;
use serde_json::{Value, json};

use super::differences::Differences;

/// A job that was read from a source, with notes on what will be different here.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) job: Value,
    pub(super) notes: Vec<String>,
    /// An alternative name, for when another job has the same name.
    pub(super) other_name: Option<String>,
    /// Description of the job's command or request, for the user.
    pub(super) runs: String,
    /// The reason why the job cannot be imported.
    pub(super) refusal: Option<String>,
    /// What the user has to accept before the job is imported.
    pub(super) differences: Differences,
}

impl Found {
    /// The names that the job can get, the preferred one first.
    pub(super) fn names(&self, is_alone: bool) -> impl Iterator<Item = String> {
        let own = self.job["name"].as_str().unwrap_or_default().to_owned();
        let other = self.other_name.clone();
        let first = other.clone().filter(|_| !is_alone);
        let base = first.clone().unwrap_or_else(|| own.clone());
        let rest = (2_u32..).map(move |number| format!("{base}-{number}"));
        let last = if is_alone { other } else { None };
        first.or(Some(own)).into_iter().chain(last).chain(rest)
    }
}

/// The machine whose crontab or timers are imported.
#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    /// Its name, which distinguishes its jobs from those of other machines.
    pub(super) name: String,
    pub(super) zone: Option<String>,
    /// The tags of the nodes that take its place, as `key=value`.
    pub(super) tags: Vec<String>,
}

impl Machine {
    /// Gives a job the tags of the machine, and its time zone if the job has none.
    pub(super) fn place(&self, found: &mut Found) {
        if found.job["timezone"].is_null() {
            match &self.zone {
                Some(zone) => found.job["timezone"] = json!(zone),
                None => found.notes.push("uses the time zone of the cluster".to_owned()),
            }
        }
        let (tags, is_any) = targets(&Value::Null, &self.tags);
        found.job["tags"] = json!(tags);
        found.notes.extend(is_any.then(|| "runs on any one node".to_owned()));
    }

    /// Returns the name for a job whose own `name` is taken by a job of another machine.
    pub(super) fn qualify(&self, name: &str) -> String {
        slug(&format!("{name} {}", self.name))
    }
}

/// Returns the tags that select the node: the given ones, or else those of a node selector. The
/// second value is true if neither has any, so that any node can run the job.
pub(super) fn targets(selector: &Value, tags: &[String]) -> (BTreeMap<String, String>, bool) {
    let given = tags.iter().filter_map(|tag| tag.split_once('='));
    let mut chosen: BTreeMap<String, String> =
        given.map(|(key, value)| (key.to_owned(), format!("{value}:1"))).collect();
    if chosen.is_empty() {
        let selector = selector.as_object().into_iter().flatten();
        let pairs = selector.filter_map(|(key, value)| Some((key.clone(), value.as_str()?)));
        chosen.extend(pairs.map(|(key, value)| (key, format!("{value}:1"))));
    }
    let is_any = chosen.is_empty();
    if is_any {
        chosen.insert("role".to_owned(), "cronclave:1".to_owned());
    }
    (chosen, is_any)
}

/// Converts a text to a job name: lower case, with one `-` for each run of other characters.
pub(super) fn slug(text: &str) -> String {
    let is_illegal = |c: char| c == '-' || JobName::new(&format!("a{c}a")).is_err();
    let text = text.to_lowercase();
    text.split(is_illegal).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-")
}
