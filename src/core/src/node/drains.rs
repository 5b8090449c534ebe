//! What a drain would mean for the jobs: [`stranded_by`].

use std::borrow::Cow;
use std::collections::BTreeMap;

use cronclave_jobs::model::placement::{Demand, Host};

use crate::id::{JobName, NodeName};
use crate::jobs::job::JobSpec;
use crate::jobs::teams::Audience;
use crate::node::request::{Member, MemberStatus};
use crate::state::State;

impl Host for &Member {
    fn tags(&self) -> &BTreeMap<String, String> {
        &self.tags
    }

    fn audience(&self) -> Cow<'_, Audience> {
        Cow::Borrowed(&self.audience)
    }
}

impl Member {
    /// Returns whether the node gets new runs now.
    pub fn takes_runs(&self) -> bool {
        self.status == MemberStatus::Alive && !self.work.is_stopping && self.work.drain.is_none()
    }

    /// Returns whether the node can run a job or a step, by its tags, team, restrictions and size.
    pub fn suits(&self, spec: &JobSpec) -> bool {
        let demand = Demand::of(spec);
        demand.matches(&self)
            && demand.check(&self).is_ok()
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
    let is_stranded = |spec: &&JobSpec| spec.tasks().any(|(_, task)| needs_it(&task));
    let enabled = state.jobs().map(|job| &*job.spec).filter(|spec| !spec.disabled);
    enabled.filter(is_stranded).map(|spec| &spec.name).collect()
}
