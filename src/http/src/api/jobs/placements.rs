//! The nodes and accounts of jobs in the answer to a plan: [`PlacementsView`].

use std::collections::BTreeSet;

use cronclave_scheduler::planning::plan::placements::{JobPlacement, PlacementChange};
use schemars::JsonSchema;
use serde::Serialize;

/// Maximum number of jobs and steps that are listed.
const LISTED_MAX: usize = 1_000;

/// Maximum number of nodes that are listed for each.
const NODES_MAX: usize = 20;

/// Where and as whom new jobs run, and those for which that changes.
#[derive(Default, JsonSchema, Serialize)]
#[schemars(rename = "PlannedPlacements")]
pub(crate) struct PlacementsView {
    /// Number of existing jobs that get other nodes, accounts or rights.
    pub(crate) moved: usize,
    /// The first 1,000 jobs and steps. New ones come last.
    jobs: Vec<ChangeView>,
}

/// The placement of a job or a step without and with a change.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "PlannedPlacement")]
struct ChangeView {
    /// Name of the job.
    job: String,
    /// Name of the step, in a workflow.
    step: Option<String>,
    /// Description, for users.
    text: String,
    /// The placement without the change; `null` if the job or step is new.
    before: Option<PlacementView>,
    after: PlacementView,
}

/// Where and as whom a job or a step runs.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Placement")]
struct PlacementView {
    /// The first 20 nodes that can get it.
    nodes: Vec<String>,
    /// Number of all these nodes.
    nodes_total: usize,
    /// On how many of them one run is executed.
    count: usize,
    /// Its accounts; `null` for that of an agent.
    users: Vec<Option<String>>,
    /// Whether it lacks the rights of its nodes.
    confined: bool,
}

impl PlacementsView {
    pub(crate) fn new(changes: &[PlacementChange]) -> Self {
        let view = |it: &JobPlacement| PlacementView {
            nodes: it.nodes.iter().take(NODES_MAX).map(ToString::to_string).collect(),
            nodes_total: it.nodes.len(),
            count: it.count,
            users: it.users.iter().cloned().collect(),
            confined: it.is_confined,
        };
        let jobs = changes.iter().take(LISTED_MAX).map(|it| ChangeView {
            job: it.job.to_string(),
            step: it.step.clone(),
            text: it.to_string(),
            before: it.before.as_deref().map(view),
            after: view(&it.after),
        });
        let moved: BTreeSet<_> = changes.iter().filter(|it| it.moves()).map(|it| &it.job).collect();
        Self { moved: moved.len(), jobs: jobs.collect() }
    }
}
