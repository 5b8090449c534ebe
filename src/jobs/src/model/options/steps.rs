//! The steps of a workflow, as a job defines them: [`Steps`].
//!
//! `json` reads and shows them, `conditions` has the option `if`, and `check` finds steps that do
//! not fit together. `links` has the steps that run other jobs or wait for them.
//! `defaults` has the option `step_defaults`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::macros::choice;
use super::{Keeps, Retry, RetryOn, value};
use crate::collections::insertion::InsertAll as _;
use crate::collections::string_map::StringMap;
use crate::executors::Named;
use crate::model::run_values::Datum;

mod check;
mod conditions;
mod defaults;
mod json;
mod links;

pub use conditions::{Condition, Source};
pub use defaults::StepDefaults;
pub use links::{CALL_DEPTH_MAX, JOB, Link, WAIT};

/// The executor of a job with steps.
pub const STEPS: &str = "steps";

/// The executor of a step that waits for the decision of a person.
pub const APPROVAL: &str = "approval";

/// The most steps of a job.
pub const STEPS_MAX: usize = 256;

/// The most elements of one `for_each`.
pub const ELEMENTS_MAX: usize = 1_000;

/// The number of elements that run at the same time if a step has no `at_once`.
pub(crate) const ITEMS_AT_ONCE: u32 = 10;

/// How long an approval waits if it has no `timeout`.
const APPROVAL_WAIT: Duration = Duration::from_secs(86_400);

/// The longest `timeout` of an approval.
const APPROVAL_WAIT_MAX: Duration = Duration::from_secs(30 * 86_400);

choice! {
    /// How the parents of a step must end for it to run.
    #[non_exhaustive]
    pub enum StepRunOn {
        /// None has failed or is blocked, and not all were left out.
        #[default]
        Success = "success",
        /// One has failed or is blocked.
        Failure = "failure",
        /// In any way.
        Completion = "completion",
        /// The step has no parents. It runs after all other steps, also in a cancelled run.
        Always = "always",
    }
}

/// The steps of a job, in the order of its file. Steps name each other by their positions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Steps(Arc<Vec<Step>>);

/// One step of a workflow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Step {
    /// The name, unique in the job.
    pub name: String,
    /// The steps after which it is decided.
    pub parents: Vec<usize>,
    /// How they must end for it to run.
    pub run_on: StepRunOn,
    /// The option `if`. The step is left out unless all of these hold.
    pub conditions: Vec<Condition>,
    /// Whether its failure counts as a success for its children and for the run.
    pub may_fail: bool,
    /// The list for whose elements it runs.
    pub for_each: Option<Elements>,
    /// The most elements, or else nodes, that run at the same time.
    pub at_once: Option<u32>,
    /// The step on whose nodes it runs.
    pub same_node_as: Option<usize>,
    /// The steps whose effect it takes back, so that a repeat runs them again.
    pub undoes: Vec<usize>,
    /// The names of its results, each with its JSON pointer into a response or an empty text.
    pub results: BTreeMap<String, String>,
    /// The executor's name.
    pub executor: String,
    /// The executor's settings.
    pub executor_config: StringMap,
    /// Labels for limits.
    pub metadata: StringMap,
    /// The longest time from its start to its end, after which it is marked as overdue.
    pub max_runtime: Option<Duration>,
    /// Its own values for options that it would inherit from the job.
    pub(crate) own: Own,
    #[serde(default, rename = "written@2")]
    written: defaults::Written,
    /// The results whose values a command may run as code.
    #[serde(default, rename = "trusted_results@2")]
    pub(crate) trusted_results: BTreeSet<String>,
}

/// The list of a `for_each`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Elements {
    /// These elements.
    Written(Vec<Datum>),
    /// Those of a parameter or result.
    Of(Source),
}

/// The options that a step inherits from its job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inherited {
    pub(crate) tags: StringMap,
    pub(crate) retries: u32,
    pub(crate) retry: Retry,
    pub(crate) node_wait: Option<Duration>,
    pub(crate) keeps: Keeps,
    pub(crate) processors: Vec<Named>,
}

/// The options of [`Inherited`] that a step sets itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Own {
    tags: Option<StringMap>,
    retries: Option<u32>,
    retry_backoff: Option<Duration>,
    retry_max_interval: Option<Duration>,
    retry_jitter: Option<bool>,
    retry_on: Option<RetryOn>,
    retry_lost: Option<bool>,
    node_wait: Option<Duration>,
    output: Option<Keeps>,
    processors: Option<Vec<Named>>,
}

/// The settings of a step with the executor [`APPROVAL`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Approval<'a> {
    /// The role that decides. If it is empty, any operator of the job does.
    pub role: &'a str,
    /// The question for people; may be empty.
    pub question: &'a str,
    /// The time after which the step fails.
    pub timeout: Duration,
}

impl Steps {
    /// Returns all steps.
    pub fn all(&self) -> &[Step] {
        &self.0
    }

    /// Returns whether the job has no steps.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the position of the step with this name.
    ///
    /// # Errors
    /// If there is none. The text lists those that exist.
    pub fn find(&self, name: &str) -> Result<usize, String> {
        find(self.0.iter().map(|step| step.name.as_str()), name)
    }

    /// Returns the steps that have ended when the step at `at` is decided.
    pub fn before(&self, at: usize) -> BTreeSet<usize> {
        let is_last = |step: &Step| step.run_on == StepRunOn::Always;
        if self.0.get(at).is_some_and(is_last) {
            return (0..self.0.len()).filter(|other| !is_last(&self.0[*other])).insert_all();
        }
        let (mut found, mut open) = (BTreeSet::new(), vec![at]);
        while let Some(at) = open.pop() {
            let parents = self.0.get(at).into_iter().flat_map(|step| &step.parents);
            open.extend(parents.filter(|parent| found.insert(**parent)));
        }
        found
    }

    /// Returns a step without whose nodes a run could do nothing but fail. There is none if the
    /// first steps need different nodes or may need none, or if another step handles their failure.
    pub(crate) fn first(&self, job: &Inherited) -> Option<&Step> {
        let is_handler =
            |it: &Step| matches!(it.run_on, StepRunOn::Failure | StepRunOn::Completion);
        let mut roots = self.0.iter().filter(|it| it.is_root());
        let first = roots.clone().next()?;
        let nodes = |it: &Step| {
            let Inherited { tags, node_wait, .. } = it.options(job);
            (tags, node_wait)
        };
        let needs_same_nodes = |it: &Step| {
            let has_work = it
                .for_each
                .as_ref()
                .is_none_or(|it| matches!(it, Elements::Written(all) if !all.is_empty()));
            has_work
                && it.conditions.is_empty()
                && it.needs_node()
                && !it.may_fail
                && nodes(it) == nodes(first)
        };
        (roots.all(needs_same_nodes) && !self.0.iter().any(is_handler)).then_some(first)
    }

    /// Returns whether the step at `at` can run on several nodes.
    pub(crate) fn has_many_nodes(&self, mut at: usize, job: &Inherited) -> bool {
        for _ in 0..self.0.len() {
            let Some(step) = self.0.get(at) else { break };
            match step.same_node_as {
                Some(other) => at = other,
                None => return step.link().is_none() && !is_one_node(&step.options(job).tags),
            }
        }
        false
    }
}

fn find<'a>(mut names: impl Iterator<Item = &'a str> + Clone, name: &str) -> Result<usize, String> {
    let all = names.clone();
    names.position(|known| known.eq_ignore_ascii_case(name.trim())).ok_or_else(|| {
        let shown: Vec<&str> = all.clone().take(20).collect();
        let more = if all.count() > shown.len() { ", ..." } else { "" };
        let name = crate::executors::Quoted::new(name);
        format!("unknown step {name}: the job has {}{more}", shown.join(", "))
    })
}

fn is_one_node(tags: &StringMap) -> bool {
    tags.iter().any(|(_, value)| value.split_once(':').is_some_and(|(_, it)| it.parse() == Ok(1)))
}

impl Step {
    /// Returns whether the step is decided when its run begins.
    #[doc(hidden)]
    pub fn is_root(&self) -> bool {
        self.parents.is_empty() && self.run_on != StepRunOn::Always
    }

    /// Returns the processors that the step has instead of those of its job.
    pub(crate) fn own_processors(&self) -> &[Named] {
        self.own.processors.as_deref().unwrap_or_default()
    }

    /// Returns the options with which the step runs.
    ///
    /// Without tags a step runs on any one node, and so does each element of `for_each`. With
    /// `same_node_as` all nodes match, and the run knows the right ones.
    pub(crate) fn options(&self, job: &Inherited) -> Inherited {
        let own = &self.own;
        let mut tags = own.tags.clone().unwrap_or_else(|| job.tags.clone());
        let mut on = own.retry_on.unwrap_or(job.retry.on);
        if self.same_node_as.is_some() {
            (tags, on) = (StringMap::default(), RetryOn::Same);
        } else if tags.is_empty() {
            tags.insert("role".to_owned(), "cronclave:1".to_owned());
        } else if self.for_each.is_some() {
            let one = |value: &str| format!("{}:1", value.split(':').next().unwrap_or(value));
            tags = tags.iter().map(|(key, value)| (key.to_owned(), one(value))).collect();
        }
        Inherited {
            tags,
            retries: own.retries.unwrap_or(job.retries),
            retry: Retry {
                backoff: own.retry_backoff.or(job.retry.backoff),
                max_interval: own.retry_max_interval.or(job.retry.max_interval),
                has_jitter: own.retry_jitter.unwrap_or(job.retry.has_jitter),
                on,
                never_lost: own.retry_lost.map_or(job.retry.never_lost, |retries| !retries),
            },
            node_wait: own.node_wait.or(job.node_wait),
            keeps: own.output.unwrap_or(job.keeps),
            processors: own.processors.clone().unwrap_or_else(|| job.processors.clone()),
        }
    }

    /// Returns the settings of the step if it is an approval.
    pub fn approval(&self) -> Option<Approval<'_>> {
        let text = |key| self.executor_config.get(key).unwrap_or_default().trim();
        (self.executor == APPROVAL).then(|| Approval {
            role: text("role"),
            question: text("question"),
            timeout: crate::values::duration(text("timeout")).unwrap_or(APPROVAL_WAIT),
        })
    }
}
