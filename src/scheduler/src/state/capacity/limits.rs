//! Limits on how many runs of the jobs with a label are in progress at once: [`Limits`].
//!
//! A run, with all its executions on all its nodes, counts once. It counts from when it gets its
//! nodes until its last execution has ended. New runs wait while a limit is reached. A workflow
//! that only waits for other jobs yields the places that these need, until it continues.
//!
//! **Invariants**
//! - `count` is the number of runs in `held` with the label. It is derived from `held`.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::id::ExecutionId;
use crate::model::job::JobSpec;
use crate::model::teams::Teams;
use crate::state::collections::Counters;

/// The most open executions of one job. When it is reached, scheduled times are skipped until some
/// have ended.
pub const OPEN_PER_JOB_MAX: usize = 10_000;

/// The bytes of results in all active runs from which on new runs of workflows wait.
pub const ALL_RESULTS_LEN_MAX: usize = 256 << 20;

/// The most limits in a cluster.
pub const LIMITS_MAX: usize = 1_024;

/// The most bytes of a label.
pub const LABEL_LEN_MAX: usize = 256;

/// The limits of the cluster, and the runs that count toward them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Image", into = "Image")]
pub struct Limits {
    max: OrdMap<String, u32>,
    /// The limited labels of each run. The key is the first execution of the run.
    held: OrdMap<ExecutionId, Arc<[String]>>,
    /// The labels whose places each waiting workflow has to get back.
    yielded: OrdMap<ExecutionId, Vec<String>>,
    pub(super) count: Counters<String>,
    /// The teams of the cluster. A limit that belongs to one counts only its jobs.
    pub(super) teams: Teams,
}

#[derive(Serialize, Deserialize)]
struct Image {
    max: Vec<(String, u32)>,
    held: Vec<(ExecutionId, Vec<String>)>,
    #[serde(default, rename = "yielded@2")]
    yielded: Vec<(ExecutionId, Vec<String>)>,
}

impl From<Limits> for Image {
    fn from(limits: Limits) -> Self {
        Self {
            max: limits.max.into_iter().collect(),
            held: limits.held.into_iter().map(|(run, labels)| (run, labels.to_vec())).collect(),
            yielded: limits.yielded.into_iter().collect(),
        }
    }
}

impl From<Image> for Limits {
    fn from(image: Image) -> Self {
        let mut limits = Self { max: image.max.into_iter().collect(), ..Self::default() };
        limits.yielded = image.yielded.into_iter().collect();
        for (run, labels) in image.held {
            limits.hold(run, labels);
        }
        limits
    }
}

/// A limit that is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reached<'a> {
    /// The label.
    pub label: &'a str,
    /// The greatest number of runs.
    pub max: u32,
}

impl Limits {
    /// Returns each limited label with the greatest number of runs and the current number.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u32, u32)> {
        self.max.iter().map(|(label, max)| (label.as_str(), *max, self.count(label)))
    }

    fn count(&self, label: &str) -> u32 {
        u32::try_from(self.count.get(label)).unwrap_or(u32::MAX)
    }

    /// Returns the runs that count toward limits, each with their labels.
    pub(crate) fn held(&self) -> &OrdMap<ExecutionId, Arc<[String]>> {
        &self.held
    }

    /// Returns the workflows that have yielded places, each with the labels.
    #[doc(hidden)]
    pub fn yielded(&self) -> &OrdMap<ExecutionId, Vec<String>> {
        &self.yielded
    }

    /// Returns the limit of a label.
    pub fn max_of(&self, label: &str) -> Option<u32> {
        self.max.get(label).copied()
    }

    /// Returns the number of limited labels.
    pub fn len(&self) -> usize {
        self.max.len()
    }

    /// Returns whether no label is limited.
    pub fn is_empty(&self) -> bool {
        self.max.is_empty()
    }

    /// Returns the first limit that keeps `run` of this job from starting. A run that counts
    /// already is not held back.
    pub fn reached(&self, spec: &JobSpec, run: ExecutionId) -> Option<Reached<'_>> {
        if self.held.contains_key(&run) { None } else { self.lacking(spec, run, &[]) }
    }

    /// Returns the first limit of this job that is reached, and in which `run` has no place.
    /// Its callers have places for the labels in `lent`.
    pub(crate) fn lacking(
        &self,
        spec: &JobSpec,
        run: ExecutionId,
        lent: &[String],
    ) -> Option<Reached<'_>> {
        self.new_for(spec, run)
            .find(|(label, max)| self.count(label) >= *max && !lent.iter().any(|it| it == label))
            .map(|(label, max)| Reached { label, max })
    }

    /// Returns the limits of a job for which `run` does not count yet.
    pub(crate) fn new_for(
        &self,
        spec: &JobSpec,
        run: ExecutionId,
    ) -> impl Iterator<Item = (&str, u32)> {
        let has = move |label: &str| {
            self.held.get(&run).is_some_and(|own| own.iter().any(|it| it == label))
        };
        self.of(spec).into_iter().filter(move |(label, _)| !has(label))
    }

    /// Returns the limited labels of a job, each with the greatest number of runs.
    pub(crate) fn of(&self, spec: &JobSpec) -> BTreeMap<&str, u32> {
        if self.max.is_empty() {
            return BTreeMap::new();
        }
        let found = spec.labels().filter_map(|label| self.max.get_key_value(&label));
        let found = found.filter(|(label, _)| !self.teams.is_foreign(label, spec.name.as_str()));
        found.map(|(label, max)| (label.as_str(), *max)).collect()
    }

    /// Returns the limits whose labels `shows` accepts, in which only some runs count.
    pub(crate) fn only(
        &self,
        shows: impl Fn(&str) -> bool,
        counts: impl Fn(ExecutionId) -> bool,
    ) -> Self {
        let Image { mut max, mut held, mut yielded } = self.clone().into();
        max.retain(|(label, _)| shows(label));
        for runs in [&mut held, &mut yielded] {
            runs.retain(|(run, _)| counts(*run));
            runs.iter_mut().for_each(|(_, labels)| labels.retain(|label| shows(label)));
        }
        Self { teams: self.teams.clone(), ..Image { max, held, yielded }.into() }
    }

    /// Returns these limits in a cluster with `teams`.
    pub(crate) fn for_teams(self, teams: &Teams) -> Self {
        Self { teams: teams.clone(), ..self }
    }

    /// Returns how many more runs with this label may start now.
    pub(crate) fn room(&self, label: &str) -> u32 {
        let max = self.max.get(label).copied().unwrap_or(u32::MAX);
        max.saturating_sub(self.count(label))
    }

    /// Returns whether more runs count than a limit allows, as after it was set or lowered.
    #[doc(hidden)]
    pub fn is_exceeded(&self, label: &str) -> bool {
        self.max_of(label).is_some_and(|max| self.count(label) > max)
    }

    /// Returns whether the job has a label that is limited.
    pub fn concerns(&self, spec: &JobSpec) -> bool {
        !self.of(spec).is_empty()
    }

    /// Starts to count `run` of this job, except for the labels in `lent`.
    pub(super) fn take(&mut self, spec: &JobSpec, run: ExecutionId, lent: &[String]) {
        let labels: Vec<String> = self
            .new_for(spec, run)
            .map(|it| it.0.to_owned())
            .filter(|it| !lent.contains(it))
            .collect();
        if !labels.is_empty() {
            self.edit_yielded(run, |own| own.retain(|it| !labels.contains(it)));
            self.relabel(run, |own| own.extend(labels));
        }
    }

    fn hold(&mut self, run: ExecutionId, labels: Vec<String>) {
        for label in &labels {
            self.count.add(label.clone(), 1);
        }
        self.held.insert(run, labels.into());
    }

    /// Stops counting a run for these of its labels, until [`Self::take_back`].
    pub(super) fn yield_places(&mut self, run: ExecutionId, labels: Vec<String>) {
        self.relabel(run, |own| own.retain(|it| !labels.contains(it)));
        self.edit_yielded(run, |own| own.extend(labels));
    }

    pub(super) fn take_back(&mut self, run: ExecutionId) {
        if let Some(labels) = self.yielded.remove(&run) {
            self.relabel(run, |own| own.extend(labels));
        }
    }

    fn edit_yielded(&mut self, run: ExecutionId, change: impl FnOnce(&mut Vec<String>)) {
        let mut labels = self.yielded.remove(&run).unwrap_or_default();
        change(&mut labels);
        if !labels.is_empty() {
            self.yielded.insert(run, labels);
        }
    }

    /// Stops counting a run that has ended.
    pub(super) fn free(&mut self, run: ExecutionId) {
        self.yielded.remove(&run);
        self.release(run);
    }

    fn release(&mut self, run: ExecutionId) {
        let Some(labels) = self.held.remove(&run) else { return };
        for label in labels.iter() {
            self.count.add(label.clone(), -1);
        }
    }

    /// Sets or removes the limit of a label. `under_way` are the runs in progress with that label.
    pub(super) fn set(
        &mut self,
        label: &str,
        max: Option<u32>,
        under_way: impl IntoIterator<Item = ExecutionId>,
    ) {
        let was_limited = self.max.contains_key(label);
        match max {
            Some(max) => {
                self.max.insert(label.to_owned(), max);
                if !was_limited {
                    for run in under_way {
                        self.relabel(run, |labels| labels.push(label.to_owned()));
                    }
                }
            }
            None => {
                self.max.remove(label);
                for run in Vec::from_iter(self.yielded.keys().copied()) {
                    self.edit_yielded(run, |labels| labels.retain(|own| own != label));
                }
                let has = |labels: &Arc<[String]>| labels.iter().any(|own| own == label);
                let runs: Vec<ExecutionId> =
                    self.held.iter().filter(|(_, own)| has(own)).map(|(run, _)| *run).collect();
                for run in runs {
                    self.relabel(run, |labels| labels.retain(|own| own != label));
                }
            }
        }
    }

    fn relabel(&mut self, run: ExecutionId, change: impl FnOnce(&mut Vec<String>)) {
        let mut labels = self.held.get(&run).map(|labels| labels.to_vec()).unwrap_or_default();
        self.release(run);
        change(&mut labels);
        if !labels.is_empty() {
            self.hold(run, labels);
        }
    }
}
