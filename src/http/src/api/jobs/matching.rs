//! Counts the jobs that a pause, a limit, a notification rule, a role or a secret selects, and
//! suggests labels and names for entries that select none: [`Selector`].
//!
//! A selection without jobs is saved, because the jobs may be created later. It gets a warning,
//! because it is more often a typing error. Numbers and suggestions come only from the jobs that
//! the caller may see.

use std::collections::BTreeSet;
use std::sync::Arc;

use cronclave_jobs::model::access::Role;
use cronclave_jobs::model::definitions::Definition;
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::pause_scope::Scope;
use cronclave_jobs::model::wildcard::matches;
use cronclave_scheduler::state::State;
use schemars::JsonSchema;
use serde::Serialize;

use crate::ApiCall;
use crate::computing::compute;

/// Maximum number of entries of one selection that get a warning. Each takes a search through all
/// labels or names.
const WARNINGS_MAX: usize = 5;

/// Maximum number of suggestions for one entry.
const SUGGESTIONS_MAX: usize = 3;

/// The jobs that a setting is for: those with one of the names and one of the labels. An empty
/// list does not restrict them.
#[derive(Default)]
pub(crate) struct Selector {
    /// The name of the setting, if it can belong to a team. It then selects only that team's jobs.
    pub(crate) name: String,
    pub(crate) jobs: Vec<String>,
    pub(crate) labels: Vec<String>,
    /// Whether the labels of steps count too, as for a pause or a limit.
    pub(crate) has_steps: bool,
}

/// The jobs that a setting selects.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Matches {
    /// Number of jobs that are selected now, among those that the caller may see.
    matching_jobs: usize,
    /// The names and labels that select no job, in words.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
    /// Similar names and labels that do select jobs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    suggestions: Vec<Suggestion>,
}

/// A replacement for a name or a label that selects no job.
#[derive(JsonSchema, Serialize)]
struct Suggestion {
    /// The name or label of the request.
    given: String,
    /// A similar one.
    similar: String,
}

/// A saved setting, with the jobs that it selects.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "{T}WithMatches")]
pub(crate) struct Matched<T> {
    #[serde(flatten)]
    pub(crate) saved: T,
    #[serde(flatten)]
    pub(crate) matches: Option<Matches>,
}

impl Selector {
    pub(crate) fn of_label(label: &str) -> Self {
        Self { labels: vec![label.to_owned()], has_steps: true, ..Self::default() }
    }

    /// Returns the selection of a setting; `None` if it names no labels and no patterns.
    pub(crate) fn of(setting: &Definition) -> Option<Self> {
        let new = |name: &str, jobs: &[String], labels: &[String]| Self {
            name: name.to_owned(),
            jobs: jobs.to_vec(),
            labels: labels.to_vec(),
            has_steps: false,
        };
        let selector = match setting {
            Definition::Limit(label, max) => {
                max.map(|_| Self { name: label.clone(), ..Self::of_label(label) })
            }
            Definition::Pause(Scope::Label(label), it) => {
                it.as_ref().map(|_| Self::of_label(label))
            }
            Definition::Notification(name, it) => {
                it.as_ref().map(|it| new(name, &it.jobs, &it.labels))
            }
            Definition::Role(_, it) => it.as_ref().map(|it| new("", &it.jobs, &it.labels)),
            Definition::Secret(name, it) => {
                it.as_ref().filter(|it| it.is_for_jobs()).map(|it| new(name, &it.jobs, &[]))
            }
            Definition::Pause(Scope::Cluster | Scope::Job(_) | Scope::Team(_), _)
            | Definition::Timezone(_)
            | Definition::Misfire(_)
            | Definition::Calendar(..)
            | Definition::Job(..)
            | Definition::Token(..)
            | Definition::Expelled(..)
            | Definition::Team(..) => None,
        };
        selector.filter(|it| !(it.jobs.is_empty() && it.labels.is_empty()))
    }

    /// Returns the jobs that `role` may see, and that the setting can be for.
    fn candidates<'a>(&self, state: &'a State, role: &Role) -> impl Iterator<Item = &'a JobSpec> {
        state.jobs().map(|job| &*job.spec).filter(move |spec| {
            role.covers(spec) && !state.teams().is_foreign(&self.name, spec.name.as_str())
        })
    }

    fn has_label(&self, spec: &JobSpec, label: &str) -> bool {
        spec.has_label(label) || (self.has_steps && spec.tasks().any(|(_, it)| it.has_label(label)))
    }

    /// Returns the number of selected jobs that `role` may see.
    pub(crate) fn count(&self, state: &State, role: &Role) -> usize {
        let selects = |spec: &&JobSpec| {
            (self.jobs.is_empty() || self.jobs.iter().any(|it| matches(it, spec.name.as_str())))
                && (self.labels.is_empty() || self.labels.iter().any(|it| self.has_label(spec, it)))
        };
        self.candidates(state, role).filter(selects).count()
    }

    /// Counts the selected jobs that `role` may see, and warns of each entry that selects none.
    pub(crate) fn matches(&self, state: &State, role: &Role) -> Matches {
        let all = || self.candidates(state, role);
        let none = match state.teams().owner_of(&self.name) {
            Some(team) => format!("no job of the team {team}"),
            None if role.is_narrow() => "no job that you may see".to_owned(),
            None => "no job".to_owned(),
        };
        let labels = self.labels.iter().filter(|it| !all().any(|spec| self.has_label(spec, it)));
        let labels = labels
            .map(|it| (it, "has the label", similar(it, all().flat_map(|spec| spec.labels()))));
        let is_used = |pattern: &str| all().any(|spec| matches(pattern, spec.name.as_str()));
        let names = self.jobs.iter().filter(|it| !is_used(it)).map(|it| {
            (it, "has a name like", similar(it, all().map(|spec| like(it, spec.name.as_str()))))
        });
        let (mut warnings, mut suggestions) = (Vec::new(), Vec::new());
        for (given, lacks, similar) in labels.chain(names).take(WARNINGS_MAX) {
            warnings.push(format!("{none} {lacks} {given}{}", question(&similar)));
            let suggestion = |similar| Suggestion { given: given.clone(), similar };
            suggestions.extend(similar.into_iter().map(suggestion));
        }
        let matching_jobs = self.count(state, role);
        if matching_jobs == 0 && warnings.is_empty() && !self.labels.is_empty() {
            warnings.push(format!("{none} has both one of these names and one of these labels"));
        }
        Matches { matching_jobs, warnings, suggestions }
    }
}

/// Returns a name in the form of `pattern`: for `shpo-*`, `shop-sync` becomes `shop-*`.
fn like(pattern: &str, name: &str) -> String {
    match pattern.strip_suffix('*').filter(|start| !start.contains('*')) {
        Some(start) => name.chars().take(start.chars().count()).chain(['*']).collect(),
        None => name.to_owned(),
    }
}

/// Returns those of the `known` texts that differ from `given` by a typing error, or contain it.
/// The nearest comes first.
pub(crate) fn similar(given: &str, known: impl Iterator<Item = String>) -> Vec<String> {
    let given = given.to_lowercase();
    let errors_max = if given.len() < 6 { 1 } else { 2 };
    let mut best = BTreeSet::new();
    for text in known {
        let lower = text.to_lowercase();
        let may_be_near = lower.len().abs_diff(given.len()) <= errors_max;
        let errors = may_be_near.then(|| strsim::osa_distance(&given, &lower));
        let errors = errors.filter(|errors| *errors <= errors_max);
        let distance = errors.or_else(|| lower.contains(&given).then_some(errors_max + 1));
        best.extend(distance.map(|distance| (distance, text)));
        if best.len() > SUGGESTIONS_MAX {
            best.pop_last();
        }
    }
    let least = best.first().map(|(distance, _)| *distance);
    best.into_iter().filter(|(distance, _)| Some(*distance) == least).map(|it| it.1).collect()
}

/// Returns the end of a warning, which asks whether one of the `similar` texts is meant.
pub(crate) fn question(similar: &[String]) -> String {
    match similar.is_empty() {
        true => String::new(),
        false => format!("; did you mean {}?", similar.join(" or ")),
    }
}

impl ApiCall {
    /// Returns the jobs of the caller that a selection has; `None` if the state cannot be read.
    pub(crate) async fn matches(&self, selector: Selector) -> Option<Matches> {
        let view = self.view(Self::deadline()).await.ok()?;
        let role = Arc::clone(&self.caller.role);
        compute(move || selector.matches(&view.state, &role)).await.ok()
    }

    /// Adds to the answer for a saved setting the jobs that it selects. The setting is saved, so a
    /// read that fails is no error.
    pub(crate) async fn matched<T>(&self, saved: T, selector: Option<Selector>) -> Matched<T> {
        let matches = match selector {
            Some(selector) => self.matches(selector).await,
            None => None,
        };
        Matched { saved, matches }
    }
}
