//! The instructions for one execution: [`LaunchSpec`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::dispatch::lease::Lease;
use crate::dispatch::trace::TraceId;
use crate::executors::Named;
use crate::id::{ExecutionId, JobName};
use crate::model::options::Keeps;
use crate::time::Wall;

/// Everything that an executor needs to run one execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaunchSpec {
    /// Id of the execution. Its node starts it at most once.
    pub execution: ExecutionId,
    /// Name of its job.
    pub job: JobName,
    /// Its scheduled time.
    pub due: Wall,
    /// Number of the attempt, from 1. Each retry raises it.
    pub attempt: u32,
    /// Name of the executor.
    pub executor: String,
    /// Settings of the executor.
    pub config: BTreeMap<String, String>,
    /// How much of its output its node keeps.
    #[serde(default, rename = "keeps@2")]
    pub keeps: Keeps,
    /// The [secrets](crate::executors::secret_refs) of the cluster to which `config` refers,
    /// encrypted, by name.
    #[serde(default, rename = "secrets@2")]
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// Processors that also receive its output.
    #[serde(default, rename = "processors@2")]
    pub processors: Vec<Named>,
    /// The trace that the execution belongs to.
    #[serde(default, rename = "trace@2")]
    pub trace: TraceId,
    /// The scheduled time that its run is for, in RFC 3339 with the offset of the job's time zone.
    /// Empty from a leader of an older version.
    #[serde(default, rename = "time@2")]
    pub time: String,
    /// The values of its run.
    #[serde(default, rename = "run@2")]
    pub run: Box<RunContext>,
    /// How it is kept from the rights of its node; `None` if it is not.
    #[serde(default, rename = "confinement@2")]
    pub confinement: Option<Box<Confinement>>,
}

/// What a node has to know to run an execution without its own rights: without access to its data
/// directory, its settings, its keys and its local callers' privileges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Confinement {
    /// The team of the job; empty for a job of a restricted role.
    pub team: String,
    /// The account for an execution that names none; empty if the node chooses one without rights.
    pub account: String,
    /// Whether other teams use the node. Then the execution runs under `account` or not at all.
    pub is_shared: bool,
    /// The accounts of teams, which an execution without a team must not name.
    pub reserved: Vec<String>,
    /// Whether the cluster has no tokens, so that servers accept local callers as admins.
    pub lacks_tokens: bool,
    /// Set for a step that has one temporary directory with other steps of its run.
    #[serde(default, rename = "shared_files@2")]
    pub shared_files: Option<SharedFiles>,
}

/// The temporary directory of the confined steps of a run that `same_node_as` connects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SharedFiles {
    /// The run.
    pub run: ExecutionId,
    /// How long the directory is kept after this execution, for later steps and for a rerun.
    pub keep: Duration,
    /// Whether no step needs the directory once this execution has succeeded.
    pub is_last: bool,
}

/// The values of a run, as one of its executions gets them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunContext {
    /// Environment variables: the date and id of the run, its parameters, the results of a parent.
    pub variables: BTreeMap<String, String>,
    /// The text for each [reference](crate::executors::references) in the settings, by the whole
    /// reference. With `|json` the text is JSON already.
    pub values: BTreeMap<String, String>,
    /// The results that the execution has to give, each with its JSON pointer or an empty text.
    /// `None` if nothing reads its results. Empty for a job with children, which may give any.
    pub results: Option<BTreeMap<String, String>>,
    /// Whether the execution belongs to a step or is called by one: only declared results are kept.
    pub is_step: bool,
    /// The references and variables whose values the command may run as code.
    #[serde(default, rename = "trusted@2")]
    #[doc(hidden)]
    pub trusted: BTreeSet<String>,
    /// The lease that the driver has to enforce.
    #[serde(default, rename = "lease@2")]
    #[doc(hidden)]
    pub lease: Option<Lease>,
}
