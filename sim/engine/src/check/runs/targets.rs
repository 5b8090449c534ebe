//! The checker `targets`: a run goes to nodes that have all tags of its job, to as many as its
//! count says, and without a count to all of them.
//!
//! Dkron's rule is applied to the tags of the machines. `key: value:2` requires two nodes whose tag
//! `key` is `value`; if there are several counts, the smallest applies. The leader chooses among
//! the nodes that it has a session with. So nodes that have been available for a while must be
//! among them, and nodes that have been down for long must not. A leader that has just started has
//! to wait for the nodes that its cluster knows.
//!
//! **Left out on purpose**
//! - Regions, because all simulated nodes are in the same one.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::iter::successors;
use std::time::Duration;

use cronclave_core::id::NodeId;
use cronclave_core::jobs::execution::{Target, Trigger};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::state::State;
use cronclave_core::state::claim::Plan;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::decision_context::DecisionContext;
use crate::check::model::absences::ABSENCES;
use crate::check::model::executions::ExpectedExecution;
use crate::check::model::state::Model;
use crate::check::model::steps::{Decision, Placed};
use crate::check::nodes::availability::Availability;
use crate::check::observations::NodeProfile;
use crate::check::violations::{Count, Judge, Verdict};

/// Values of the tag `role` that match every node.
const ROLES_OF_ALL: [&str; 2] = ["dkron", "cronclave"];

/// A run that would be missed within this time need not wait for nodes.
const URGENT: Duration = Duration::from_secs(2);

/// A claim that is committed later than this may come from a time with other nodes.
const COMMITTED_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Targets {
    count: Count,
}

/// The nodes that a job requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wants<'a> {
    spec: &'a JobSpec,
    tags: Vec<(&'a str, &'a str)>,
    /// The most nodes that run it; `None` for all.
    pub(crate) most: Option<usize>,
}

impl<'a> Wants<'a> {
    /// Reads the tags of a job. Returns `None` if no node can ever match.
    pub(crate) fn of(spec: &'a JobSpec) -> Option<Self> {
        let mut wants = Self { spec, tags: Vec::new(), most: None };
        for (key, value) in &spec.tags {
            let mut parts = value.splitn(2, ':');
            wants.tags.push((key, parts.next().unwrap_or_default()));
            if let Some(count) = parts.next() {
                let count: usize = count.parse().ok().filter(|count| *count > 0)?;
                wants.most = Some(wants.most.map_or(count, |most| most.min(count)));
            }
        }
        Some(wants)
    }

    pub(crate) fn fits(&self, node: &NodeProfile) -> bool {
        self.tags.iter().all(|(key, value)| bears(node, key, value))
    }

    /// Returns whether a node matches, and nothing can keep the job from it.
    pub(crate) fn can_have(&self, model: &Model, node: &NodeProfile) -> bool {
        self.fits(node) && model.admits(&node.name, self.spec, self.most)
    }

    /// Returns the matching nodes that every working leader knows to be available.
    pub(crate) fn surely_met(&self, context: &DecisionContext<'_>) -> BTreeSet<NodeId> {
        let there = context.availability.surely_there(context.at);
        there.filter(|(_, node)| self.can_have(context.model, node)).map(|(id, _)| id).collect()
    }
}

/// Returns the options by which an attempt waits for nodes: for a workflow, its first step's.
pub(crate) fn placed_as(spec: &JobSpec, attempt: u32) -> Cow<'_, JobSpec> {
    match spec.of_first_step() {
        Some(first) if attempt == 1 => Cow::Owned(first),
        Some(_) | None => Cow::Borrowed(spec),
    }
}

/// Returns whether a node has a tag: a configured one, or one that follows from its role.
fn bears(node: &NodeProfile, key: &str, value: &str) -> bool {
    match key {
        "server" => node.is_server && value == "true",
        "role" if ROLES_OF_ALL.contains(&value) => true,
        "dc" | "region" if !node.tags.contains_key(key) => {
            value == if key == "dc" { "dc1" } else { "global" }
        }
        _ => node.tags.get(key).is_some_and(|own| own == value),
    }
}

impl Targets {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("targets") }
    }

    pub(crate) fn on_decision(
        &mut self,
        judge: &mut Judge,
        context: &DecisionContext<'_>,
        decision: &Decision,
    ) {
        // Only the steps of a workflow need nodes.
        let (Plan::Run(targets), false) = (&decision.claim.plan, decision.spec.is_workflow())
        else {
            return;
        };
        let (spec, due) = (&decision.spec, decision.claim.due);
        let wrong = wrong_in(context, spec, targets);
        self.count.check(judge, wrong.is_none(), || {
            let names: Vec<&str> = targets.iter().map(|target| target.name.as_str()).collect();
            let (name, tags, why) = (&spec.name, &spec.tags, wrong.unwrap_or_default());
            format!(
                "{name}, scheduled for {due}, with the tags {tags:?}, gets the nodes \
                     {names:?}: {why}"
            )
        });
    }

    /// Checks that a leader that has not been available for long leaves no node out.
    pub(crate) fn on_young_decision(
        &mut self,
        judge: &mut Judge,
        context: &DecisionContext<'_>,
        state: &State,
        decision: &Decision,
    ) {
        let (Plan::Run(targets), spec) = (&decision.claim.plan, &decision.spec) else { return };
        let can_wait = decision.knows_late
            && !spec.is_workflow()
            && decision.claim.trigger == Trigger::Schedule
            && decision.late_by() + URGENT < decision.lateness.grace;
        let is_fresh =
            (judge.wall - COMMITTED_WITHIN..judge.wall + URGENT).contains(&decision.stamp);
        let is_judged = !context.is_clear() && context.availability.is_sound(context.at);
        let Some(wants) = Wants::of(spec).filter(|_| can_wait && is_fresh && is_judged) else {
            return;
        };
        let there = context.availability.surely_there(context.at);
        let known = there.filter(|(_, node)| {
            // A node that is gone delays no run. The checker `runs` sees that it is named.
            let known = state.known_node(&node.name);
            let is_expected = state.level() < ABSENCES
                || known.is_some_and(|it| it.gone_since.is_none() && !it.profile.has_left);
            wants.can_have(context.model, node) && state.node(&node.name).is_some() && is_expected
        });
        let least = known.count().min(wants.most.unwrap_or(usize::MAX));
        self.count.check(judge, targets.len() >= least, || {
            let (name, due, count) = (&spec.name, decision.claim.due, targets.len());
            format!("a new leader runs {name} for {due} on {count} nodes, though {least} match")
        });
    }

    /// A waiting execution got its nodes.
    pub(crate) fn on_placed(
        &mut self,
        judge: &mut Judge,
        context: &DecisionContext<'_>,
        model: &Model,
        placed: &Placed,
    ) {
        let Placed { row, spec, targets } = placed;
        let wrong = match row.attempt {
            0 | 1 => wrong_in(context, spec, targets),
            _ => wrong_again(context, model, placed),
        };
        self.count.check(judge, wrong.is_none(), || {
            let names: Vec<&str> = targets.iter().map(|target| target.name.as_str()).collect();
            let (tags, why) = (&spec.tags, wrong.unwrap_or_default());
            format!("{row:?} with the tags {tags:?} gets the nodes {names:?}: {why}")
        });
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns what is wrong with these nodes for a job.
fn wrong_in(context: &DecisionContext<'_>, spec: &JobSpec, targets: &[Target]) -> Option<String> {
    let Some(wants) = Wants::of(spec) else { return Some("no node can match".to_owned()) };
    if let Some(wrong) = targets.iter().find_map(|it| wrong_with(context.availability, &wants, it))
    {
        return Some(wrong);
    }
    let chosen: BTreeSet<NodeId> = targets.iter().map(|target| target.id).collect();
    if chosen.is_empty() || chosen.len() < targets.len() {
        return Some("no node, or one node twice".to_owned());
    }
    if wants.most.is_some_and(|most| chosen.len() > most) {
        return Some("too many nodes".to_owned());
    }
    if !context.is_clear() {
        return None;
    }
    let gone = |id: &&NodeId| context.availability.is_surely_gone(context.at, **id);
    if let Some(id) = chosen.iter().find(gone) {
        return Some(format!("{id} has been down for a long time"));
    }
    let met = wants.surely_met(context);
    match wants.most {
        None => {
            let left_out = met.difference(&chosen).next()?;
            Some(format!("{left_out} matches, too"))
        }
        Some(most) => {
            let least = most.min(met.len());
            (chosen.len() < least).then(|| format!("{least} nodes match"))
        }
    }
}

/// Checks the node of a retry. It has to match, and must not be the one to avoid while another node
/// is free that runs nothing else of the same run.
fn wrong_again(context: &DecisionContext<'_>, model: &Model, placed: &Placed) -> Option<String> {
    let Placed { row, spec, targets } = placed;
    let Some(wants) = Wants::of(spec) else { return Some("no node can match".to_owned()) };
    let [target] = &targets[..] else { return Some("a retry has one node".to_owned()) };
    let wrong = wrong_with(context.availability, &wants, target);
    let is_lost_one = |id: NodeId| {
        let name = |id| context.availability.profile_of(id).map(|node| &node.name);
        id == target.id || name(id) == name(target.id)
    };
    if wants.most.is_none() && row.wants.is_some_and(|id| !is_lost_one(id)) {
        return Some(
            "the lost execution ran on another node, and this one has run its own".to_owned(),
        );
    }
    if wrong.is_some() || row.avoids != Some(target.id) || !context.is_clear() {
        return wrong;
    }
    let is_taken = |id: &NodeId| {
        if has_other_part((model, context.availability), row, *id) {
            return true;
        }
        let mut siblings = model.executions.all().filter(|other| other.group == row.group);
        // The leader may have chosen before it had applied the end of a sibling.
        let is_known = |end: Wall| model.last_stamp.saturating_since(end) > COMMITTED_WITHIN;
        siblings.any(|other| other.node == Some(*id) && !other.finished_at.is_some_and(is_known))
    };
    let other =
        wants.surely_met(context).into_iter().find(|id| *id != target.id && !is_taken(id))?;
    Some(format!("the previous attempt failed there, and {other} is free"))
}

/// Returns the executions of the other nodes of a retry's run, with their retries.
pub(crate) fn other_parts<'a>(
    model: &'a Model,
    retry: &ExpectedExecution,
) -> Vec<&'a ExpectedExecution> {
    if retry.attempt < 2 || model.level < Level(12) {
        return Vec::new();
    }
    let before = |it: &&ExpectedExecution| it.cause.filter(|_| it.attempt > 1);
    let own = successors(Some(retry), |it| model.executions.get(before(it)?));
    let own = BTreeSet::from_iter(own.map(|it| it.id));
    let later = model.executions.named(&retry.job).rev().take_while(|it| it.id >= retry.group);
    later.filter(|it| it.group == retry.group && !own.contains(&it.id)).collect()
}

/// Returns whether a node has had another execution of a retry's run.
pub(crate) fn has_other_part(
    (model, availability): (&Model, &Availability),
    retry: &ExpectedExecution,
    node: NodeId,
) -> bool {
    let name = |id| availability.profile_of(id).map(|node| &node.name);
    other_parts(model, retry).iter().filter_map(|it| it.node).any(|it| name(it) == name(node))
}

fn wrong_with(availability: &Availability, wants: &Wants<'_>, target: &Target) -> Option<String> {
    let (id, name) = (target.id, &target.name);
    let Some(node) = availability.profile_of(id) else {
        return Some(format!("no node has the id {id}"));
    };
    if node.name != *name {
        return Some(format!("{id} is {}, not {name}", node.name));
    }
    (!wants.fits(node)).then(|| format!("{name} does not match"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use cronclave_core::id::{NodeName, Term};
    use cronclave_core::time::Mono;

    use super::*;
    use crate::check::test_cluster::spec;

    const BEGIN: Mono = Mono::from_micros(1_000_000);
    const LATER: Mono = Mono::from_micros(100_000_000);

    /// Creates the servers `n1` to `n3` and the agents `n4` and `n5`, of which `n3` and `n5` are
    /// down.
    fn cluster() -> Availability {
        let mut availability = Availability::default();
        for host in 0..5 {
            let mut tags = BTreeMap::from([("rack".to_owned(), format!("r{}", host % 2))]);
            if host >= 3 {
                tags.insert("pool".to_owned(), "agents".to_owned());
            }
            let name = NodeName::new(format!("n{}", host + 1)).unwrap();
            let profile = NodeProfile { name, is_server: host < 3, tags };
            availability.on_boot(BEGIN, host, NodeId(host as u64 + 1), &profile);
        }
        availability.on_down(BEGIN, 2, false);
        availability.on_down(BEGIN, 4, false);
        availability.on_leader(BEGIN, NodeId(1), Term(1));
        availability
    }

    fn wrong(tags: &[(&str, &str)], on: &[u64]) -> Option<String> {
        let availability = cluster();
        let context = DecisionContext {
            at: LATER,
            term: Term(1),
            availability: &availability,
            model: &Model::default(),
        };
        let tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let spec = JobSpec { tags: tags.collect(), ..spec("a", "@manually") };
        let target =
            |id: &u64| Target { id: NodeId(*id), name: NodeName::new(format!("n{id}")).unwrap() };
        wrong_in(&context, &spec, &on.iter().map(target).collect::<Vec<_>>())
    }

    #[test]
    fn a_run_goes_to_all_that_match_or_to_as_many_as_it_asks_for() {
        assert_eq!(wrong(&[], &[1, 2, 4]), None);
        assert_eq!(wrong(&[("server", "true")], &[1, 2]), None);
        assert_eq!(wrong(&[("server", "true:1")], &[2]), None);
        assert_eq!(wrong(&[("server", "true:9")], &[1, 2]), None);
        assert_eq!(wrong(&[("pool", "agents:1")], &[4]), None);
        assert_eq!(wrong(&[("role", "dkron:3"), ("rack", "r1:1")], &[2]), None);
        assert_eq!(wrong(&[("dc", "dc1")], &[1, 2, 4]), None);
    }

    #[test]
    fn a_node_that_does_not_match_is_found() {
        assert!(wrong(&[("pool", "agents")], &[1, 4]).is_some());
        assert!(wrong(&[("server", "true"), ("rack", "r1")], &[1]).is_some());
        assert!(wrong(&[("pool", "agents:x")], &[4]).is_some(), "that is no count");
        assert!(wrong(&[], &[9]).is_some(), "nobody has this id");
    }

    #[test]
    fn a_wrong_number_of_nodes_is_found() {
        assert!(wrong(&[], &[1, 2]).is_some(), "the agent is left out");
        assert!(wrong(&[("server", "true:1")], &[1, 2]).is_some());
        assert!(wrong(&[("role", "dkron:3"), ("server", "true:1")], &[1, 2]).is_some());
        assert!(wrong(&[("role", "dkron:2")], &[1]).is_some());
        assert!(wrong(&[], &[]).is_some());
        assert!(wrong(&[("role", "dkron:2")], &[1, 1]).is_some());
    }

    #[test]
    fn a_node_that_is_long_gone_is_found() {
        assert!(wrong(&[("server", "true:1")], &[3]).is_some());
    }
}
