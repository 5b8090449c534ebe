//! The state as it is written to a snapshot: [`Image`].

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::id::{ClusterId, ExecutionId, JobName, LogIndex, NodeName};
use crate::jobs::access::Access;
use crate::jobs::backfill::Backfill;
use crate::jobs::calendars::Calendar;
use crate::jobs::definitions::Key;
use crate::jobs::execution::Execution;
use crate::jobs::execution_totals::Totals;
use crate::jobs::job::Job;
use crate::jobs::nodes::KnownNode;
use crate::jobs::options::Misfire;
use crate::jobs::recent::Acknowledgement;
use crate::jobs::run_status::Group;
use crate::jobs::secrets::Secret;
use crate::schedule::Zones;
use crate::state::joins::Join;
use crate::state::level::Level;
use crate::state::limits::Limits;
use crate::state::outlet::NotificationQueue;
use crate::state::pass_tasks::Pass;
use crate::state::pauses::Pauses;
use crate::state::request_ids::RequestIds;
use crate::state::run_counts::Day;
use crate::state::run_problems::JobProblem;
use crate::state::shared_values::SharedValues;
use crate::state::staged_parts::Staged;
use crate::state::team_accounts::Spent;
use crate::state::timetable::Division;
use crate::state::write_dedup::{ClientImage, WriteDedup};
use crate::state::{NodeRecord, State};
use crate::time::Wall;

/// The fields of an [`Image`] before its jobs.
pub(crate) type Head =
    (Option<LogIndex>, Wall, Option<ClusterId>, String, Vec<(NodeName, NodeRecord)>);

/// The state as it is written to a snapshot. It has plain lists, because the decoders of the
/// persistent maps trust the length that the input claims.
#[derive(Serialize, Deserialize)]
pub(crate) struct Image {
    applied: Option<LogIndex>,
    last_stamp: Wall,
    cluster: Option<ClusterId>,
    timezone: String,
    nodes: Vec<(NodeName, NodeRecord)>,
    jobs: Vec<Arc<Job>>,
    open: Vec<Arc<Execution>>,
    groups: Vec<Group>,
    lost: Vec<Arc<Execution>>,
    dedup: Vec<ClientImage>,
    #[serde(default, rename = "level@2")]
    level: Level,
    #[serde(default, rename = "raised_by@2")]
    raised_by: String,
    #[serde(default, rename = "limits@2")]
    limits: Limits,
    #[serde(default, rename = "pauses@2")]
    pauses: Pauses,
    #[serde(default, rename = "calendars@2")]
    calendars: Vec<(String, Arc<Calendar>)>,
    #[serde(default, rename = "misfire@2")]
    misfire: Misfire,
    #[serde(default, rename = "met@2")]
    met: Vec<(JobName, Vec<(JobName, ExecutionId)>)>,
    #[serde(default, rename = "tally@2")]
    tally: Vec<Day>,
    #[serde(default, rename = "access@2")]
    access: Arc<Access>,
    #[serde(default, rename = "secrets@2")]
    secrets: Vec<(String, Arc<Secret>)>,
    #[serde(default, rename = "outlets@2")]
    outlets: Vec<(String, Arc<NotificationQueue>)>,
    #[serde(default, rename = "totals@2")]
    totals: Totals,
    #[serde(default, rename = "problems@2")]
    problems: Vec<(JobName, Arc<Vec<JobProblem>>)>,
    #[serde(default, rename = "owners@2")]
    owners: Vec<(Key, String)>,
    #[serde(default, rename = "zones@2")]
    zones: Arc<Zones>,
    #[serde(default, rename = "joins@2")]
    joins: Vec<(JobName, Arc<Join>)>,
    #[serde(default, rename = "newest_runs@2")]
    newest_runs: Vec<(JobName, (ExecutionId, Wall))>,
    #[serde(default, rename = "staged@2")]
    staged: Staged,
    #[serde(default, rename = "backfills@2")]
    backfills: Vec<Arc<Backfill>>,
    #[serde(default, rename = "request_ids@2")]
    request_ids: RequestIds,
    #[serde(default, rename = "repeat_ended@2")]
    repeat_ended: LogIndex,
    #[serde(default, rename = "deliveries@2")]
    deliveries: Vec<(JobName, (Wall, u32))>,
    #[serde(default, rename = "spent@2")]
    spent: Vec<(String, Spent)>,
    #[serde(default, rename = "known_nodes@2")]
    known_nodes: Vec<Arc<KnownNode>>,
    #[serde(default, rename = "acknowledged@2")]
    acknowledged: Vec<Arc<Acknowledgement>>,
    #[serde(default, rename = "pass@2")]
    pass: Pass,
}

impl From<State> for Image {
    fn from(state: State) -> Self {
        let nodes = state.nodes.iter().map(|(name, node)| (name.clone(), node.clone()));
        Self {
            applied: state.applied,
            last_stamp: state.last_stamp,
            cluster: state.cluster,
            nodes: nodes.collect(),
            jobs: state.jobs.values().cloned().collect(),
            open: state.open.values().cloned().collect(),
            groups: state.groups.values().copied().collect(),
            dedup: state.dedup.image(),
            timezone: state.timezone,
            lost: state.lost.values().cloned().collect(),
            level: state.level,
            raised_by: state.raised_by,
            limits: state.limits,
            pauses: state.pauses,
            calendars: state.calendars.into_iter().collect(),
            misfire: state.misfire,
            met: state.met.into_iter().collect(),
            tally: state.tally.into(),
            totals: state.totals,
            problems: state.problems.into_iter().collect(),
            access: state.access,
            secrets: state.secrets.into_iter().collect(),
            outlets: state.outlets.into_iter().collect(),
            owners: state.owners.into_iter().collect(),
            zones: state.zones,
            joins: state.joins.into_iter().collect(),
            newest_runs: state.newest_runs.into_iter().collect(),
            staged: state.staged,
            backfills: state.backfills.values().cloned().collect(),
            request_ids: state.request_ids,
            repeat_ended: state.repeat_ended,
            deliveries: state.deliveries.into_iter().collect(),
            spent: state.accounts.spent.into_iter().collect(),
            known_nodes: state.known_nodes.by_name.values().cloned().collect(),
            acknowledged: state.acknowledged,
            pass: state.pass,
        }
    }
}

impl From<Image> for State {
    fn from(image: Image) -> Self {
        let mut state = Self {
            applied: image.applied,
            last_stamp: image.last_stamp,
            cluster: image.cluster,
            timezone: image.timezone,
            nodes: image.nodes.into_iter().collect(),
            groups: image.groups.into_iter().map(|group| (group.id, group)).collect(),
            dedup: WriteDedup::restore(image.dedup),
            level: image.level,
            raised_by: image.raised_by,
            limits: image.limits,
            pauses: image.pauses,
            calendars: image.calendars.into_iter().collect(),
            misfire: image.misfire,
            tally: image.tally.into(),
            totals: image.totals,
            problems: image.problems.into_iter().collect(),
            access: image.access,
            secrets: image.secrets.into_iter().collect(),
            outlets: image.outlets.into_iter().collect(),
            owners: image.owners.into_iter().collect(),
            zones: image.zones,
            staged: image.staged,
            request_ids: image.request_ids,
            repeat_ended: image.repeat_ended,
            deliveries: image.deliveries.into_iter().collect(),
            acknowledged: image.acknowledged,
            pass: image.pass,
            ..Self::default()
        };
        for node in image.known_nodes {
            state.known_nodes.store(Arc::unwrap_or_clone(node));
        }
        state.limits.teams = state.teams().clone();
        state.accounts.spent = image.spent.into_iter().collect();
        for job in image.jobs {
            state.store_job(job);
        }
        if state.pass.labels().next().is_some() {
            state.timetable.division = Division::Pending;
        }
        state.update_firsts();
        state.met = image.met.into_iter().collect();
        state.joins = image.joins.into_iter().collect();
        state.newest_runs = image.newest_runs.into_iter().collect();
        // The queue of a step depends on its run, which has a lower id.
        for record in image.open {
            state.store_open(record);
        }
        state.backfills = image.backfills.into_iter().map(|it| (it.plan.job.clone(), it)).collect();
        for record in image.lost {
            state.store_lost(record);
        }
        state
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Image::from(self.clone()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Image::deserialize(deserializer).map(Self::from)
    }
}

impl Image {
    /// Returns the image of a state, with an empty list of jobs.
    pub(crate) fn without_jobs(state: &State) -> Self {
        State { jobs: OrdMap::new(), ..state.clone() }.into()
    }

    /// Returns the fields before the jobs.
    pub(crate) fn head(&self) -> Head {
        (self.applied, self.last_stamp, self.cluster, self.timezone.clone(), self.nodes.clone())
    }
}

/// The jobs of an image that are read one by one.
#[derive(Default)]
pub(crate) struct ReadJobs {
    jobs: Vec<Arc<Job>>,
    shared: SharedValues,
}

impl ReadJobs {
    pub(crate) fn push(&mut self, mut job: Job) {
        self.shared.share(Arc::make_mut(&mut job.spec));
        self.jobs.push(Arc::new(job));
    }

    /// Returns the state of `image` with these jobs.
    pub(crate) fn into_state(mut self, mut image: Image) -> State {
        self.jobs.append(&mut image.jobs);
        State { shared: self.shared, ..Image { jobs: self.jobs, ..image }.into() }
    }
}
