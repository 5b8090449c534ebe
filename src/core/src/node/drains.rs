//! What a drain would mean for the jobs: [`stranded_by`].

use crate::id::{JobName, NodeName};
use crate::jobs::job::JobSpec;
use crate::jobs::node_tags::fits;
use crate::node::request::{Member, MemberStatus};
use crate::state::State;

impl Member {
    /// Returns whether the node gets new runs now.
    pub fn takes_runs(&self) -> bool {
        self.status == MemberStatus::Alive && !self.work.is_stopping && self.work.drain.is_none()
    }

    /// Returns whether the node can run a job or a step, by its tags, team and size.
    pub fn suits(&self, spec: &JobSpec) -> bool {
        self.audience.takes(&spec.name)
            && fits(&spec.tags, &self.tags)
            && self.work.max_runs.is_none_or(|max| spec.slots() <= max)
    }
}

/// Returns the enabled jobs that can run on the member `name`, and on no other one that gets new
/// runs. For a workflow, one such step is enough.
pub fn stranded_by<'a>(state: &'a State, members: &[Member], name: &NodeName) -> Vec<&'a JobName> {
    let Some(node) = members.iter().find(|it| it.name == *name) else { return Vec::new() };
    let is_near = |it: &&Member| it.tags.get("region") == node.tags.get("region");
    let others = members.iter().filter(|it| it.name != *name && it.takes_runs()).filter(is_near);
    let others: Vec<&Member> = others.collect();
    let needs_it = |spec: &JobSpec| node.suits(spec) && !others.iter().any(|it| it.suits(spec));
    let is_stranded = |spec: &&JobSpec| match spec.is_workflow() {
        true => (spec.rules().steps.all().iter())
            .any(|step| step.approval().is_none() && needs_it(&spec.of_step(step))),
        false => needs_it(spec),
    };
    let enabled = state.jobs().map(|job| &*job.spec).filter(|spec| !spec.disabled);
    enabled.filter(is_stranded).map(|spec| &spec.name).collect()
}
