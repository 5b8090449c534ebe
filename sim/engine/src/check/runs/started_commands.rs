//! The checker `what is started`: processes start with the command that was claimed.
//!
//! The command of each job contains the id of the write that saved it. So it distinguishes the
//! revisions of a job, and different jobs of one name. A process must have an executor and settings
//! that its job had at some time between claim and start, not those of an earlier or later job of
//! the same name. Its attempt must be the right one. It must get the secrets that the settings name
//! and its job can use, and no others. Its lease and its other options have to be the
//! [saved](super::saved_options) ones.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::executors::secret_refs::names;
use cronclave_core::id::{JobName, LogIndex};
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::jobs::wildcard::matches;

use super::saved_options::SavedOptions;
use crate::check::exemptions::Exemption;
use crate::check::model::state::Model;
use crate::check::model::steps::{RuleEffect, Step};
use crate::check::observations::Start;
use crate::check::raft::log_entries::hash;
use crate::check::terms::reaches;
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct StartedCommands {
    count: Count,
    /// The definitions of jobs with each name, ascending.
    defined: BTreeMap<JobName, Vec<Defined>>,
    /// The values of each secret, ascending.
    secrets: BTreeMap<String, Vec<Since>>,
    options: SavedOptions,
}

/// The value of a secret from a log entry on; `None` if there was none.
type Since = (LogIndex, Option<Arc<Secret>>);

#[derive(Clone, Copy, Debug)]
struct Defined {
    from: LogIndex,
    created: LogIndex,
    /// Hash of the executor and its settings, which may be long.
    hash: u64,
}

fn hash_of(executor: &str, config: &BTreeMap<String, String>) -> u64 {
    let mut hasher = DefaultHasher::new();
    executor.hash(&mut hasher);
    for (key, value) in config {
        (key, hash(value.as_bytes())).hash(&mut hasher);
    }
    hasher.finish()
}

impl StartedCommands {
    pub(crate) fn new() -> Self {
        let (defined, secrets) = (BTreeMap::new(), BTreeMap::new());
        Self {
            count: Count::new("what is started"),
            defined,
            secrets,
            options: SavedOptions::default(),
        }
    }

    /// The entry at `index` was applied to the reference model.
    pub(crate) fn on_steps(&mut self, model: &Model, index: LogIndex, steps: &[Step]) {
        self.options.on_entry(model, steps.iter().any(|it| matches!(it, Step::Defined { .. })));
        for step in steps {
            if let Step::Defined { job, revision: Some(_) } = step
                && let Some(now) = model.jobs.get(job)
            {
                let hash = hash_of(&now.spec.executor, &(&now.spec.executor_config).into());
                let defined = Defined { from: index, created: now.created, hash };
                self.defined.entry(job.clone()).or_default().push(defined);
            }
            if let Step::RuleEffect(RuleEffect::Secret(name)) = step {
                let now = model.rules.secrets.get(name).cloned();
                let all = self.secrets.entry(name.clone());
                all.or_insert_with(|| vec![(LogIndex(0), None)]).push((index, now));
            }
        }
    }

    /// A process starts. The run ledger checks executions that the log does not know.
    pub(crate) fn on_start(&mut self, judge: &mut Judge, model: &Model, start: &Start) {
        let Some(expected) = model.executions.get(start.execution) else { return };
        self.check_secrets(judge, model, start);
        // The checker `steps` knows the version that a step has to run.
        if expected.is_step() {
            return;
        }
        let names: BTreeSet<&JobName> =
            expected.earlier_names.iter().chain([&expected.job]).collect();
        let all = names.into_iter().filter_map(|name| self.defined.get(name)).flatten();
        let is_renamed = !expected.earlier_names.is_empty();
        let mut all: Vec<&Defined> =
            all.filter(|it| !is_renamed || it.created == expected.job_created).collect();
        all.sort_by_key(|defined| defined.from);
        let claimed = all.partition_point(|defined| defined.from <= start.execution.claim);
        let since = &all[claimed.saturating_sub(1)..];
        // Settings for one run have keys that no job has.
        let mut config = start.config.clone();
        for (key, value) in expected.with.iter().flat_map(|settings| settings.iter()) {
            let given = config.remove(key);
            self.count.check(judge, given.as_deref() == Some(value), || {
                format!("{start:?} should have the setting {key:?} with the value {value:?}")
            });
        }
        let hash = hash_of(&start.executor, &config);
        let is_it = |of: &&Defined| (of.created, of.hash) == (expected.job_created, hash);
        self.count.check(judge, since.iter().any(is_it), || {
            let known = all.iter().rfind(|of| is_it(of)).map(|of| of.from);
            format!("{start:?} has the settings of none of {since:?}, but those of {known:?}")
        });
        self.count.check(judge, expected.attempt == start.attempt, || {
            format!("{start:?} is attempt {} according to the log", expected.attempt)
        });
    }

    /// A process starts with these instructions.
    pub(crate) fn on_launch(&mut self, judge: &mut Judge, model: &Model, spec: &LaunchSpec) {
        let wrong = self.options.on_launch(model, spec);
        self.count.check(judge, wrong.is_none(), || {
            format!("{} of {} {}", spec.execution, spec.job, wrong.unwrap_or_default())
        });
    }

    /// Checks that each secret has a value that it had at some time since the claim, and that the
    /// job can use it.
    fn check_secrets(&mut self, judge: &mut Judge, model: &Model, start: &Start) {
        let named: BTreeSet<&str> = start.config.values().flat_map(|text| names(text)).collect();
        let more = start.secrets.keys().find(|name| !named.contains(name.as_str()));
        self.count.check(judge, more.is_none(), || {
            format!("{start:?} gets the secret {more:?}, which its settings do not name")
        });
        let may_use = |secret: &&Arc<Secret>| {
            let is_it = |pattern: &String| matches(pattern, start.job.as_str());
            secret.jobs.is_empty() || secret.jobs.iter().any(is_it)
        };
        let never = [(LogIndex(0), None)];
        for name in named {
            let all = self.secrets.get(name).map_or(&never[..], Vec::as_slice);
            let claimed = all.partition_point(|(from, _)| *from <= start.execution.claim);
            let passed = start.secrets.get(name);
            let is_it = |(_, secret): &Since| {
                secret.as_ref().filter(may_use).map(|secret| &secret.sealed) == passed
            };
            let is_good = all[claimed.saturating_sub(1)..].iter().any(is_it);
            // The checker `teams` sees to it that it is withheld.
            let is_withheld = passed.is_none() && !reaches(&model.rules.teams, name, &start.job);
            self.count.check(
                judge,
                is_good || Exemption::SecretOfOtherTeam.allows(is_withheld),
                || format!("{start:?} gets {passed:?} as the secret {name}, which was {all:?}"),
            );
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
