//! The parameters and results with `trusted: true`, which the check of commands lets pass:
//! [`TrustedValues`].

use std::collections::BTreeSet;

use super::job::JobSpec;
use super::options::parameters::Params;
use super::options::steps::{Elements, Source, Step, Steps};
use crate::collections::insertion::InsertAll as _;
use crate::executors::references::{self, Kinds, RunFact, Subject};

/// The declarations that a job or one of its steps can refer to.
#[derive(Clone, Copy, Debug)]
pub struct TrustedValues<'a> {
    params: &'a Params,
    steps: &'a Steps,
    step: Option<&'a Step>,
}

impl<'a> TrustedValues<'a> {
    /// Returns the values of a job, as the job itself or its `step` sees them.
    pub fn of(job: &'a JobSpec, step: Option<&'a Step>) -> Self {
        Self { params: &job.rules().params, steps: &job.rules().steps, step }
    }

    /// Returns whether the job trusts no value.
    pub fn is_empty(&self) -> bool {
        self.params.iter().all(|(_, param)| !param.is_trusted)
            && self.steps.all().iter().all(|step| step.trusted_results.is_empty())
    }

    /// Returns the trusted ones among references and names of variables.
    pub fn among<'t>(&self, texts: impl Iterator<Item = &'t String>) -> BTreeSet<String> {
        match self.is_empty() {
            true => BTreeSet::new(),
            false => texts.filter(|it| self.contains(it)).cloned().insert_all(),
        }
    }

    /// Returns whether a reference, or the variable with this name, has a trusted value.
    pub fn contains(&self, text: &str) -> bool {
        match self.source(text) {
            Some(Source::Param(name)) => self.params.get(&name).is_ok_and(|it| it.is_trusted),
            Some(Source::Result(step, name)) => {
                let mut steps = self.steps.all().iter();
                steps.any(|it| it.name == step && it.trusted_results.contains(&name))
            }
            None => false,
        }
    }

    fn source(&self, text: &str) -> Option<Source> {
        if let Some(name) = text.strip_prefix("CRONCLAVE_PARAM_") {
            return Some(Source::Param(name.to_ascii_lowercase()));
        }
        if let Some(name) = text.strip_prefix("CRONCLAVE_IN_") {
            let [parent] = self.step?.parents[..] else { return None };
            let parent = self.steps.all().get(parent)?.name.clone();
            return Some(Source::Result(parent, name.to_ascii_lowercase()));
        }
        let subject = match text {
            "CRONCLAVE_ITEM" => Subject::Run(RunFact::Item),
            _ => references::valid(text, Kinds::ALL).next()?.subject,
        };
        match (subject, self.step.and_then(|step| step.for_each.as_ref())) {
            (Subject::Param(name), _) => Some(Source::Param(name)),
            (Subject::Result { step, name }, _) => Some(Source::Result(step, name)),
            (Subject::Run(RunFact::Item), Some(Elements::Of(list))) => Some(list.clone()),
            (Subject::Run(_), _) => None,
        }
    }
}
