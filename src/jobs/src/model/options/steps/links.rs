//! Steps that run another job or wait for one, and need no node: [`Link`].

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value};

use super::{APPROVAL_WAIT, APPROVAL_WAIT_MAX, Own, Step, Steps};
use crate::executors::references::{self, Kinds};
use crate::executors::{Quoted, secret_refs};
use crate::id::JobName;
use crate::values;

/// The executor of a step that runs another job.
pub const JOB: &str = "job";

/// The executor of a step that waits for a run of another job.
pub const WAIT: &str = "wait";

/// The most calls in a chain of jobs that run each other. A cancel follows it by recursion.
pub const CALL_DEPTH_MAX: usize = 8;

/// The settings of a step with the executor [`JOB`] or [`WAIT`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Link<'a> {
    /// The other job.
    pub job: JobName,
    /// Whether the step runs the job. Otherwise it waits for it.
    pub is_call: bool,
    /// The time after which the step fails.
    pub timeout: Option<Duration>,
    /// The day or the scheduled time that a wait is for, with references.
    pub date: &'a str,
    params: &'a str,
}

impl Link<'_> {
    /// Returns whether a step of the job `own` would run or wait for the run that it is part of.
    pub fn is_to_own_run(&self, own: &JobName) -> bool {
        self.job == *own && self.date == "${run:date}"
    }

    /// Returns the parameters of a call, with references; `None` if they are no JSON object.
    pub fn params(&self) -> Option<Map<String, Value>> {
        if self.params.is_empty() {
            Some(Map::new())
        } else {
            serde_json::from_str(self.params).ok()
        }
    }

    /// Returns what the step does, such as `runs job load`.
    pub fn describe(&self) -> String {
        format!("{} job {}", if self.is_call { "runs" } else { "waits for" }, self.job)
    }
}

impl Step {
    fn setting(&self, key: &str) -> &str {
        self.executor_config.get(key).unwrap_or_default().trim()
    }

    /// Returns the settings of the step if it runs another job or waits for one.
    #[doc(hidden)]
    pub fn link(&self) -> Option<Link<'_>> {
        if !self.has_link_executor() {
            return None;
        }
        let is_call = self.executor == JOB;
        let timeout = values::duration(self.setting("timeout")).ok().filter(|it| !it.is_zero());
        Some(Link {
            job: JobName::new(self.setting("job")).ok()?,
            is_call,
            timeout: timeout.or((!is_call).then_some(APPROVAL_WAIT)),
            date: Some(self.setting("date")).filter(|it| !it.is_empty()).unwrap_or("${run:date}"),
            params: self.setting("params"),
        })
    }

    pub(super) fn has_link_executor(&self) -> bool {
        self.executor == JOB || self.executor == WAIT
    }

    /// Returns whether the step runs on a node.
    #[doc(hidden)]
    pub fn needs_node(&self) -> bool {
        self.approval().is_none() && self.link().is_none()
    }

    /// Checks a step with the executor [`JOB`] or [`WAIT`].
    pub(super) fn check_link(&self) -> Result<(), String> {
        let (executor, config) = (&self.executor, &self.executor_config);
        let known = ["job", if executor == JOB { "params" } else { "date" }, "timeout"];
        if let Some((key, _)) = config.iter().find(|(key, _)| !known.contains(key)) {
            let (key, known) = (Quoted::new(key), known.join(", "));
            return Err(format!("unknown setting {key}: the executor {executor} has {known}"));
        }
        let link = self.link().ok_or_else(|| {
            let given = Quoted::new(self.setting("job"));
            format!("executor_config.job must be the fixed name of a job, not {given}")
        })?;
        let timeout = self.setting("timeout");
        let is_good = |time: Duration| !time.is_zero() && time <= APPROVAL_WAIT_MAX;
        if !timeout.is_empty() && !values::duration(timeout).is_ok_and(is_good) {
            let given = Quoted::new(timeout);
            return Err(format!("timeout must be a duration of at most 30d, not {given}"));
        }
        link.params().ok_or("params must be an object with a value for each name")?;
        if references::valid(link.date, Kinds::ALL).next().is_none() {
            let given = Quoted::new(link.date);
            return Err(format!(
                "date needs a reference such as ${{run:previous_date}}, not {given}"
            ));
        }
        if secret_refs::are_in(config) {
            return Err(format!("parameters are not secret: refer to the secret in {}", link.job));
        }
        if self.own != Own::default() || self.same_node_as.is_some() || !self.metadata.is_empty() {
            return Err(format!(
                "the executor {executor} uses no node: set tags, labels, retries and output in \
                 the job {}",
                link.job
            ));
        }
        if !link.is_call && !self.results.is_empty() {
            return Err("the executor wait gives no results".to_owned());
        }
        Ok(())
    }
}

#[doc(hidden)]
impl Steps {
    /// Returns the settings of the steps that run other jobs or wait for them.
    pub fn links(&self) -> impl Iterator<Item = Link<'_>> {
        self.0.iter().filter_map(Step::link)
    }

    /// Returns the steps with the job `to` in place of `from`; `None` if none names that job.
    pub fn relinked(&self, from: &JobName, to: &JobName) -> Option<Self> {
        self.links().find(|it| it.job == *from)?;
        let mut steps = self.0.to_vec();
        for step in steps.iter_mut().filter(|it| it.link().is_some_and(|it| it.job == *from)) {
            step.executor_config.insert("job".to_owned(), to.to_string());
        }
        Some(Self(Arc::new(steps)))
    }
}
