//! The state as it is written to a snapshot: [`Image`].

use std::io::{self, Read};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::codec::value::pieces::{PieceReader, Put, write_with_list};
use crate::id::{ClusterId, ExecutionId, JobName, LogIndex, NodeName};
use crate::model::access::Access;
use crate::model::backfill::Backfill;
use crate::model::calendars::Calendar;
use crate::model::definitions::Key;
use crate::model::execution::Execution;
use crate::model::execution_totals::Totals;
use crate::model::job::Job;
use crate::model::nodes::KnownNode;
use crate::model::options::Misfire;
use crate::model::recent::Acknowledgement;
use crate::model::run_status::Group;
use crate::model::secrets::Secret;
use crate::schedule::Zones;
use crate::state::alerts::Alerts;
use crate::state::alerts::notification_queue::NotificationQueue;
use crate::state::alerts::run_counts::Day;
use crate::state::alerts::run_problems::JobProblem;
use crate::state::capacity::Capacity;
use crate::state::capacity::limits::Limits;
use crate::state::capacity::pauses::Pauses;
use crate::state::capacity::team_accounts::Spent;
use crate::state::catalog::Catalog;
use crate::state::catalog::pass_tasks::Pass;
use crate::state::catalog::shared_values::SharedValues;
use crate::state::cleared_histories::{ClearedHistories, Deletion};
use crate::state::collections::entries;
use crate::state::flows::TimedResults;
use crate::state::flows::amended_times::AmendedTimes;
use crate::state::flows::joins::Join;
use crate::state::incidents::{Correction, Incidents, LeftDate};
use crate::state::level::Level;
use crate::state::past_times::{self, PastTimes};
use crate::state::security::Security;
use crate::state::security::registry::Registry;
use crate::state::writes::Writes;
use crate::state::writes::request_ids::RequestIds;
use crate::state::writes::staged_parts::Staged;
use crate::state::writes::write_dedup::ClientImage;
use crate::state::{NodeRecord, State};
use crate::time::Wall;
use crate::verdict::recent::RecentAccounts;

/// The fields of an [`Image`] before its jobs.
type Head = (Option<LogIndex>, Wall, Option<ClusterId>, String, Vec<(NodeName, NodeRecord)>);

/// The nodes of the parts of one run.
type PartNodes = Vec<(ExecutionId, Vec<NodeName>)>;

/// The state as it is written to a snapshot. It has plain lists, because the decoders of the
/// persistent maps trust the length that the input claims.
#[derive(Serialize, Deserialize)]
struct Image {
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
    queues: Vec<(String, Arc<NotificationQueue>)>,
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
    #[serde(default, rename = "accounts@2")]
    accounts: Vec<(JobName, Arc<RecentAccounts>)>,
    #[serde(default, rename = "amended@2")]
    amended: Vec<(JobName, LogIndex)>,
    #[serde(default, rename = "registry@2")]
    registry: Arc<Registry>,
    #[serde(default, rename = "incidents@2")]
    incidents: Incidents,
    /// A state without these is encoded as before level 12, which works only for the last field.
    #[serde(default, rename = "level_12@2", skip_serializing_if = "Level12Fields::is_empty")]
    level_12: Level12Fields,
}

/// The fields of an [`Image`] that level 12 has added.
#[derive(Default, Serialize, Deserialize)]
struct Level12Fields {
    sources: Vec<(JobName, Arc<str>)>,
    amended_times: Arc<AmendedTimes>,
    results: Vec<(JobName, TimedResults)>,
    past_times: Vec<(JobName, past_times::Record)>,
    cleared: Vec<(JobName, Deletion)>,
    dates: Vec<Arc<LeftDate>>,
    corrections: Vec<Correction>,
    passed: Option<(Wall, Wall)>,
    former_zones: Vec<(Wall, String)>,
    part_nodes: Vec<(ExecutionId, PartNodes)>,
}

impl Level12Fields {
    fn is_empty(&self) -> bool {
        self.sources.is_empty()
            && self.amended_times.is_empty()
            && self.results.is_empty()
            && self.past_times.is_empty()
            && self.cleared.is_empty()
            && self.dates.is_empty()
            && self.corrections.is_empty()
            && self.passed.is_none()
            && self.former_zones.is_empty()
            && self.part_nodes.is_empty()
    }
}

impl Image {
    /// Returns the image of a state, with an empty list of jobs.
    fn without_jobs(state: &State) -> Self {
        let State { catalog, runs, capacity, flows, security, alerts, writes, .. } = state;
        Self {
            applied: state.applied,
            last_stamp: state.last_stamp,
            cluster: state.cluster,
            timezone: catalog.timezone().clone(),
            nodes: entries(&state.nodes),
            jobs: Vec::new(),
            open: runs.open().values().cloned().collect(),
            groups: runs.groups().values().copied().collect(),
            lost: runs.lost().values().cloned().collect(),
            dedup: writes.dedup().image(),
            level: state.level,
            raised_by: state.raised_by.clone(),
            limits: capacity.limits().clone(),
            pauses: capacity.pauses().clone(),
            calendars: entries(catalog.calendars()),
            misfire: *catalog.misfire(),
            met: entries(flows.met()),
            tally: alerts.tally().clone().into(),
            access: Arc::clone(security.access()),
            secrets: entries(security.secrets()),
            registry: Arc::clone(security.registry()),
            queues: entries(alerts.queues()),
            totals: *alerts.totals(),
            problems: entries(alerts.problems()),
            owners: entries(writes.owners()),
            zones: Arc::clone(catalog.zones()),
            joins: entries(flows.joins()),
            newest_runs: entries(flows.newest_runs()),
            staged: writes.staged().clone(),
            backfills: state.backfills().cloned().collect(),
            request_ids: writes.request_ids().clone(),
            repeat_ended: *flows.repeat_ended(),
            amended: entries(flows.amended()),
            deliveries: entries(writes.deliveries()),
            spent: entries(&capacity.accounts().spent),
            known_nodes: state.known_nodes().cloned().collect(),
            acknowledged: alerts.acknowledged().clone(),
            pass: catalog.pass().clone(),
            accounts: entries(alerts.accounts()),
            incidents: state.incidents.clone(),
            level_12: Level12Fields {
                sources: entries(writes.sources()),
                amended_times: Arc::clone(flows.amended_times()),
                results: entries(flows.results()),
                past_times: entries(&state.incidents.past_times.0),
                cleared: entries(&state.incidents.cleared.0),
                dates: state.incidents.dates.clone(),
                corrections: state.incidents.corrections.clone(),
                passed: state.incidents.passed,
                former_zones: catalog.former_zones().to_vec(),
                part_nodes: runs.part_nodes().iter().map(|(id, it)| (*id, entries(it))).collect(),
            },
        }
    }

    /// Returns the fields before the jobs.
    fn head(&self) -> Head {
        (self.applied, self.last_stamp, self.cluster, self.timezone.clone(), self.nodes.clone())
    }

    /// Returns the state, with its indexes. `shared` has the values that the jobs share.
    fn into_state(self, shared: SharedValues) -> State {
        let limits = self.limits.for_teams(&self.access.teams);
        let requests = (self.dedup, self.staged, self.request_ids);
        let Level12Fields {
            sources,
            amended_times,
            results,
            past_times,
            cleared,
            dates,
            corrections,
            passed,
            former_zones,
            part_nodes,
        } = self.level_12;
        let zones = (self.timezone, former_zones, self.zones);
        let counts = (self.tally.into(), self.totals);
        let past_times = PastTimes(past_times.into());
        let mut incidents = Incidents { past_times, dates, corrections, passed, ..self.incidents };
        incidents.cleared = ClearedHistories(cleared.into());
        let mut state = State {
            applied: self.applied,
            last_stamp: self.last_stamp,
            cluster: self.cluster,
            level: self.level,
            raised_by: self.raised_by,
            nodes: self.nodes.into(),
            catalog: Catalog::restore(self.calendars, zones, self.misfire, self.pass, shared),
            capacity: Capacity::new(limits, self.pauses, self.known_nodes, self.spent.into()),
            security: Security::new(self.access, self.secrets.into()).with_registry(self.registry),
            alerts: Alerts::new(
                self.queues.into(),
                self.problems.into(),
                self.acknowledged,
                counts,
            ),
            writes: Writes::restore(requests, self.deliveries, self.owners, sources),
            incidents,
            ..State::default()
        };
        let children = self.jobs.iter().filter(|job| state.insert_job(job));
        let children = children.map(|job| job.spec.name.clone()).collect();
        state.flows.update_firsts(&children, &state.catalog);
        let reruns = (self.backfills, self.repeat_ended);
        state.flows.restore(self.joins, self.met, self.newest_runs, reruns, amended_times);
        self.amended.iter().for_each(|(job, index)| state.flows.amend(job, *index));
        results.into_iter().for_each(|(job, it)| state.flows.set_results(&job, Some(it)));
        state.runs.restore_groups(self.groups);
        part_nodes.into_iter().for_each(|(id, it)| state.runs.restore_part_nodes(id, it.into()));
        state.alerts.restore_accounts(self.accounts);
        // The queue of a step depends on its run, which has a lower id.
        self.open.into_iter().for_each(|execution| state.store_open(execution));
        self.lost.into_iter().for_each(|execution| state.store_lost(execution));
        state
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Image { jobs: self.jobs().cloned().collect(), ..Image::without_jobs(self) }
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Image::deserialize(deserializer).map(|image| image.into_state(SharedValues::default()))
    }
}

/// A snapshot in pieces, so that its encoded jobs are never in memory together.
impl State {
    /// Passes the encoded state to `put`, in pieces.
    #[doc(hidden)]
    pub fn write_pieces(&self, put: Put<'_>) -> io::Result<()> {
        let image = Image::without_jobs(self);
        write_with_list(&image, &image.head(), || self.jobs(), put)
    }

    /// Reads an encoded state to the end of `source`.
    #[doc(hidden)]
    pub fn read_pieces(source: &mut dyn Read) -> io::Result<Self> {
        let (mut jobs, mut shared) = (Vec::new(), SharedValues::default());
        let add = |mut job: Job| {
            shared.share(Arc::make_mut(&mut job.spec));
            jobs.push(Arc::new(job));
        };
        let mut image = PieceReader::new(source).read_with_list::<Image, Head, _>(add)?;
        jobs.append(&mut image.jobs);
        Ok(Image { jobs, ..image }.into_state(shared))
    }
}
