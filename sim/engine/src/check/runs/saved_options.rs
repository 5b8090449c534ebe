//! The options of a process, as the jobs that clients have saved require them: [`SavedOptions`].
//!
//! Other checkers ask the product what applies to an execution, and then judge whether it keeps to
//! that. So an option that the product has dropped on the way would never be noticed.
//!
//! - A process has the lease of its job or workflow, or else that of the nearest caller with one.
//!   Its record shows the same lease, and the slots of its job.
//! - A process gets SIGTERM two seconds before the end of its lease, unless its job sets that time.
//! - A step has the options that it sets, and otherwise those that its job had when the round
//!   began.
//! - A process keeps its output, and passes it to processors, as its job or step says.

use std::collections::BTreeMap;
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::string_map::StringMap;
use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::{ExecutionId, Revision};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::options::steps::Step;
use serde_json::{Value, json};

use crate::check::model::state::Model;
use crate::check::terms::team_of;

/// The time between SIGTERM and SIGKILL for a job that sets none.
const KILL_GRACE: Duration = Duration::from_secs(2);

/// More calls than lead to any run.
const CALLS_MAX: usize = 64;

/// What the saved jobs require of the executions that have a node.
#[derive(Debug, Default)]
pub(super) struct SavedOptions {
    /// The step that has called each run.
    callers: BTreeMap<ExecutionId, ExecutionId>,
    /// The version of its job that the last round of each workflow has.
    versions: BTreeMap<ExecutionId, (Revision, Arc<JobSpec>)>,
    assigned: BTreeMap<ExecutionId, Assigned>,
}

/// An execution that has a node, and no known start.
#[derive(Debug, Default)]
struct Assigned {
    lease: Option<Duration>,
    /// The first thing that is wrong with its record.
    wrong: Option<String>,
    /// The values of `output` and `processors` that it may get. An edit adds a pair.
    outputs: Vec<[Value; 2]>,
}

/// Returns the options that a step can inherit, by their names in the manual.
fn inheritable(spec: &JobSpec) -> Value {
    let rules = spec.rules();
    json!({
        "tags": spec.tags,
        "retries": spec.retries,
        "retry_backoff": rules.retry.backoff,
        "retry_max_interval": rules.retry.max_interval,
        "retry_jitter": rules.retry.has_jitter,
        "retry_on": rules.retry.on,
        "retry_lost": !rules.retry.never_lost,
        "node_wait": rules.node_wait,
        "output": rules.keeps,
        "processors": rules.processors,
    })
}

/// Returns these options for a step of `job`, without those that its kind decides.
fn of_step(job: &JobSpec, step: &Step) -> Value {
    let (mut all, saved) = (inheritable(job), json!(step));
    for (name, own) in saved["own"].as_object().into_iter().flatten() {
        if !own.is_null() {
            all[name] = own.clone();
        }
    }
    let has_no_tags = all["tags"] == json!(StringMap::default());
    if has_no_tags || step.for_each.is_some() || step.same_node_as.is_some() {
        all["tags"] = json!("any");
    }
    if step.same_node_as.is_some() {
        all["retry_on"] = json!("any");
    }
    all
}

fn output_of(options: &Value) -> [Value; 2] {
    ["output", "processors"].map(|name| options[name].clone())
}

impl SavedOptions {
    /// An entry was applied to the reference model. `has_saved` says whether it has changed a job.
    pub(super) fn on_entry(&mut self, model: &Model, has_saved: bool) {
        let actual = &model.actual;
        for execution in actual.records.values() {
            if let Some(called) = execution.link().and_then(|it| it.called) {
                self.callers.insert(called, execution.id);
            }
            if let Some((run, job)) =
                execution.course.workflow.as_ref().zip(model.jobs.get(&execution.job))
                && run.revision == job.revision
            {
                self.versions.insert(execution.id, (job.revision, Arc::clone(&job.spec)));
            }
        }
        for execution in actual.records.values().filter(|it| it.outcome == Outcome::Claimed) {
            let is_new = actual.before.open_execution(execution.id).is_none_or(|it| {
                it.outcome == Outcome::Waiting || it.node != execution.node || it.awaits_node()
            });
            // A lost execution that starts late keeps what it had.
            let was_lost = actual.before.open_execution(execution.id).is_none()
                && self.assigned.contains_key(&execution.id);
            if is_new && !was_lost && execution.node.is_some() && !execution.awaits_node() {
                self.assigned.extend(self.assign(model, execution).map(|it| (execution.id, it)));
            }
        }
        // A job without steps is read when its order is sent.
        for (id, assigned) in self.assigned.iter_mut().filter(|_| has_saved) {
            let execution = actual.after.open_execution(*id);
            let name = execution.map(|it| &it.job).or(model.executions.get(*id).map(|it| &it.job));
            if let Some(job) = name.and_then(|it| model.jobs.get(it))
                && execution.is_none_or(|it| it.course.step.is_none())
            {
                let now = output_of(&inheritable(&job.spec));
                assigned.outputs.extend((!assigned.outputs.contains(&now)).then_some(now));
            }
        }
    }

    /// Returns what applies to an execution that has just got its node.
    fn assign(&self, model: &Model, execution: &Execution) -> Option<Assigned> {
        let (job, course) = (&model.jobs.get(&execution.job)?.spec, &execution.course);
        let lease = job.rules().lease.or_else(|| self.lease_of_callers(model, execution));
        let (shown, saved) = ((course.lease, course.slots), (lease, job.rules().slots));
        let mut wrong = (shown != saved)
            .then(|| format!("has the lease and the slots {shown:?}, but should have {saved:?}"));
        let Some(place) = &course.step else {
            return Some(Assigned { lease, wrong, outputs: vec![output_of(&inheritable(job))] });
        };
        let after = &model.actual.after;
        let round = after.workflow_run(place.run).map(|it| it.revision);
        let version = self.versions.get(&place.run).filter(|it| Some(it.0) == round);
        let saved = version
            .and_then(|(_, job)| Some(of_step(job, job.rules().steps.all().get(place.position)?)));
        if let Some((saved, used)) =
            saved.as_ref().and_then(Value::as_object).zip(after.job_of(execution))
        {
            let used = inheritable(&used.spec);
            let other = saved.iter().find(|(name, it)| *it != "any" && **it != used[*name]);
            let text = |(name, it): (&String, &Value)| {
                format!("has {} as its {name}, but its step and its job say {it}", used[name])
            };
            wrong = wrong.or_else(|| other.map(text));
        }
        Some(Assigned { lease, wrong, outputs: Vec::from_iter(saved.as_ref().map(output_of)) })
    }

    /// Returns the lease of the nearest job with one whose step waits for this execution.
    fn lease_of_callers(&self, model: &Model, execution: &Execution) -> Option<Duration> {
        let caller_of = |run: ExecutionId| {
            let step = model.actual.after.open_execution(*self.callers.get(&run)?)?;
            (step.link()?.called == Some(run)).then_some(step)
        };
        let steps = successors(caller_of(execution.run()), |step| caller_of(step.run()));
        steps.take(CALLS_MAX).find_map(|step| model.jobs.get(&step.job)?.spec.rules().lease)
    }

    /// A process starts. Returns how it differs from what was saved.
    pub(super) fn on_launch(&mut self, model: &Model, spec: &LaunchSpec) -> Option<String> {
        let Assigned { lease, wrong, outputs } = self.assigned.remove(&spec.execution)?;
        let length = spec.run.lease.map(|it| it.length());
        if length != lease {
            return Some(format!("starts with the lease {length:?}, but should have {lease:?}"));
        }
        let grace = spec.run.lease.map(|it| it.length() - it.lasts());
        if grace.is_some_and(|it| it != KILL_GRACE) && !spec.config.contains_key("kill_grace") {
            return Some(format!("gets SIGTERM {grace:?} before the end of its lease"));
        }
        // A team that has used up its quota of output keeps only the tail.
        let has_team = team_of(&model.rules.teams, spec.job.as_str()).is_some();
        let got = [json!(spec.keeps), json!(spec.processors)];
        let is_it = |it: &[Value; 2]| (has_team || it[0] == got[0]) && it[1] == got[1];
        if !outputs.is_empty() && !outputs.iter().any(is_it) {
            return Some(format!("has the output and processors {got:?}, and none of {outputs:?}"));
        }
        wrong
    }
}
