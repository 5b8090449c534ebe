//! Where and as whom jobs run before and after a change: [`compare`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::edits::{Plan, old_names};
use crate::collections::string_map::StringMap;
use crate::id::{JobName, NodeName};
use crate::model::access::Role;
use crate::model::job::JobSpec;
use crate::model::placement::Demand;
use crate::state::State;

/// The most nodes that a text names.
const NAMED_MAX: usize = 5;

/// Where and as whom a job or a step runs, while no node is drained.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobPlacement {
    /// The nodes that can get it.
    pub nodes: Vec<NodeName>,
    /// On how many of them one run is executed.
    pub count: usize,
    /// Its accounts on these nodes. `None` stands for that of an agent.
    pub users: BTreeSet<Option<String>>,
    /// Whether it lacks the rights of its nodes.
    pub is_confined: bool,
    /// The first node that matches it and refuses it, with the reason.
    pub refusal: Option<(NodeName, String)>,
}

impl JobPlacement {
    fn of(state: &State, spec: &JobSpec) -> Self {
        let (demand, teams) = (Demand::of(spec), state.teams());
        let mut it = Self { is_confined: state.is_confined(spec), ..Self::default() };
        for node in state.nodes_for(spec).filter(|node| demand.check(&(node, teams)).is_ok()) {
            if node.profile.max_runs.is_none_or(|max| spec.slots() <= max) {
                it.nodes.push(node.profile.name.clone());
                it.users.insert(demand.user(&node.profile.audience(teams)).map(str::to_owned));
            }
        }
        it.count = demand.count().unwrap_or(usize::MAX).min(it.nodes.len());
        let hosts = state.known_nodes().filter(|it| !it.profile.has_left).map(|it| (it, teams));
        it.refusal = hosts
            .filter(|it| demand.matches(it))
            .find_map(|it| demand.check(&it).err().map(|why| (it.0.profile.name.clone(), why)));
        it
    }
}

impl fmt::Display for JobPlacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.nodes.iter().take(NAMED_MAX).map(NodeName::as_str));
        match self.count {
            0 => return f.write_str("on no node"),
            count if count < self.nodes.len() => write!(f, "on {count} of {}", names.join(", "))?,
            _ => write!(f, "on {}", names.join(", "))?,
        }
        if self.nodes.len() > NAMED_MAX {
            write!(f, " and {} more", self.nodes.len() - NAMED_MAX)?;
        }
        let users = self.users.iter().map(|it| it.as_deref().unwrap_or("the agent's user"));
        let confined = if self.is_confined { " (confined)" } else { "" };
        write!(f, " as {}{confined}", Vec::from_iter(users).join(" or "))
    }
}

/// A job or a step that is new, or gets another placement.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlacementChange {
    /// The name of the job after the change.
    pub job: JobName,
    /// The name of the step.
    pub step: Option<String>,
    /// The placement without the change; `None` if it is new.
    pub before: Option<Arc<JobPlacement>>,
    /// The placement with the change.
    pub after: Arc<JobPlacement>,
    /// Whether it keeps its tags, so that other nodes are a side effect.
    has_same_tags: bool,
}

impl PlacementChange {
    /// Returns whether something that exists gets other nodes, accounts or rights.
    pub fn moves(&self) -> bool {
        let new = &self.after;
        self.before.as_ref().is_some_and(|old| {
            (&old.nodes, old.count, &old.users, old.is_confined)
                != (&new.nodes, new.count, &new.users, new.is_confined)
        })
    }

    /// Returns what the author of the change may not have meant.
    pub fn warnings(&self) -> Vec<String> {
        let (after, mut all) = (&self.after, Vec::new());
        if let Some(before) = &self.before {
            if before.is_confined && !after.is_confined {
                all.push(format!("it is not confined any more, and runs {after}"));
            }
            if self.has_same_tags && before.count > 0 && after.count != before.count {
                all.push(format!("each run is executed {after}, instead of {before}"));
            }
        }
        let known = self.before.as_ref().and_then(|it| it.refusal.as_ref());
        let refusal = after.refusal.as_ref().filter(|it| Some(*it) != known);
        all.extend(refusal.map(|(node, why)| format!("it cannot run on {node}: {why}")));
        let step = self.step.as_ref().map(|it| format!("step {it}: ")).unwrap_or_default();
        all.into_iter().map(|text| format!("{step}{text}")).collect()
    }
}

impl fmt::Display for PlacementChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.step.iter().try_for_each(|step| write!(f, "step {step} "))?;
        write!(f, "runs {}", self.after)?;
        match &self.before {
            Some(before) if self.moves() => write!(f, "; until now {before}"),
            _ => Ok(()),
        }
    }
}

/// All that the placement of a job depends on. Most jobs share it with many others.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Needs<'a> {
    team: Option<&'a str>,
    tags: StringMap,
    slots: u32,
    is_confined: bool,
    executor: String,
    su: Option<String>,
    processors: Vec<(String, StringMap)>,
}

/// The placements in one state.
struct Placements<'a>(&'a State, BTreeMap<Needs<'a>, Arc<JobPlacement>>);

impl Placements<'_> {
    fn of(&mut self, spec: &JobSpec) -> Arc<JobPlacement> {
        let (state, rules) = (self.0, spec.rules());
        let needs = Needs {
            team: state.teams().owner_of(spec.name.as_str()),
            tags: spec.tags.clone(),
            slots: spec.slots(),
            is_confined: rules.confined,
            executor: spec.executor.clone(),
            su: spec.executor_config.get("su").map(str::to_owned),
            processors: rules
                .processors
                .iter()
                .map(|it| (it.name.clone(), it.config.clone()))
                .collect(),
        };
        Arc::clone(self.1.entry(needs).or_insert_with(|| Arc::new(JobPlacement::of(state, spec))))
    }
}

/// Returns the placements that a plan for `state` changes, and then those of its new jobs and
/// steps. Only jobs that `reader` may see are listed, and none if the cluster knows no nodes.
pub fn compare(state: &State, plan: &Plan, reader: &Role) -> Vec<PlacementChange> {
    let jobs: BTreeSet<&JobName> = match state.teams() == plan.after.teams() {
        _ if state.known_nodes().next().is_none() => return Vec::new(),
        true => plan.edits.iter().filter_map(|it| Some(&it.after.job()?.name)).collect(),
        false => plan.after.jobs().map(|job| &job.spec.name).collect(),
    };
    let [mut old, mut new] = [state, &plan.after].map(|it| Placements(it, BTreeMap::new()));
    let (old_names, mut changes) = (old_names(plan.edits.iter()), Vec::new());
    for job in
        jobs.into_iter().filter_map(|it| plan.after.job(it)).filter(|it| reader.covers(&it.spec))
    {
        let name = &job.spec.name;
        let earlier = state.job(old_names.get(name).copied().unwrap_or(name));
        let earlier = earlier.filter(|it| reader.covers(&it.spec));
        let earlier: BTreeMap<_, _> = earlier.into_iter().flat_map(|it| it.spec.tasks()).collect();
        for (step, task) in job.spec.tasks() {
            let has_same_tags = earlier.get(&step).is_some_and(|it| it.tags == task.tags);
            let (before, after) = (earlier.get(&step).map(|it| old.of(it)), new.of(&task));
            if before.as_ref() != Some(&after) {
                let (job, step) = (name.clone(), step.map(str::to_owned));
                changes.push(PlacementChange { job, step, before, after, has_same_tags });
            }
        }
    }
    changes.sort_by_key(|it| !it.moves());
    changes
}
