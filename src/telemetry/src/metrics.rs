//! Metrics of a node and its cluster: [`Metrics`].
//!
//! All servers report the same metrics of the cluster, except for how far each has applied the log.
//! Counters of the cluster are replicated, so they never decrease and count nothing twice. Counters
//! of a node start with its process.

mod slots;

use std::fmt;
use std::time::Duration;

use cronclave_base::id::LogIndex;
use cronclave_base::time::Wall;
use cronclave_core::node::problems;
use cronclave_core::node::problems::{Known, Problem, Voters};
use cronclave_core::node::request::{Member, NodeStatus};
use cronclave_handle::counters::{Counters, REFUSALS, RUNS};
use cronclave_jobs::model::execution::Outcome;
use cronclave_jobs::model::execution_totals::Totals;
use cronclave_jobs::model::job::Job;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::admission::Phase;
use cronclave_scheduler::state::State;
use procfs::WithCurrentSystemInfo;
use procfs::process::Process;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use crate::limited_resources::LimitedResources;

/// Number of scheduled times and late jobs that are searched for the oldest one.
const LOOKED_AT_MAX: usize = 100_000;

/// Number of jobs with their own metrics: the first ones by name. Metrics of the cluster include
/// all jobs.
const JOBS_MAX: usize = 1_000;

/// Length of a day.
const DAY: Duration = Duration::from_secs(86_400);

/// Data from which the metrics are calculated.
#[derive(Clone, Copy, Debug)]
pub struct Sources<'a> {
    /// Version of the program.
    pub version: &'static str,
    /// Status of the node.
    pub status: &'a NodeStatus,
    /// Members of the cluster that it knows.
    pub members: &'a [Member],
    /// The replicated state; an agent has none.
    pub state: Option<&'a State>,
    /// Counters of the node.
    pub counters: &'a Counters,
    /// Its certificates and disk space, which can run out.
    pub resources: &'a LimitedResources,
    /// Whether the counters of jobs are also reported under Dkron's names.
    pub has_dkron_names: bool,
}

impl Sources<'_> {
    fn problems(&self, now: Wall) -> Vec<Problem> {
        let Self { status, members, state, resources, .. } = *self;
        let upkeep = &resources.measure();
        problems::find(&Known { status, members, state, upkeep, now })
    }
}

/// Type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that can increase and decrease.
    Gauge,
    /// A value that only increases.
    Counter,
}

/// Subject of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The node that reports it.
    Node,
    /// The cluster.
    Cluster,
}

/// Value of a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value {
    /// An integer.
    Whole(i64),
    /// A fractional number.
    Real(f64),
}

/// Labels that distinguish the values of a metric.
pub(super) type Labels = Vec<(&'static str, String)>;

#[derive(Debug)]
pub(super) struct Metric {
    /// Name with a dot after its first word.
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    pub(super) kind: Kind,
    pub(super) scope: Scope,
    pub(super) values: Vec<(Labels, Value)>,
}

/// All metrics of a node. See the [module](self).
#[derive(Debug)]
pub struct Metrics(pub(super) Vec<Metric>);

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self::Whole(i64::try_from(value).unwrap_or(i64::MAX))
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Self {
        (value as u64).into()
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Whole(value.into())
    }
}

impl From<Duration> for Value {
    fn from(value: Duration) -> Self {
        Self::Real(value.as_secs_f64())
    }
}

impl Metrics {
    /// Returns the metrics of a node at the time `now`.
    pub fn of(sources: Sources<'_>, now: Wall) -> Self {
        let mut metrics = Self::without_process(sources, now);
        metrics.of_process(sources.counters);
        metrics
    }

    /// Returns the metrics without the counters of the process, which count the work of all teams.
    pub fn without_process(sources: Sources<'_>, now: Wall) -> Self {
        let mut metrics = Self(Vec::new());
        metrics.of_node(&sources);
        metrics.of_members(&sources);
        metrics.of_certificates(&sources, now);
        metrics.of_problems(&sources.problems(now));
        if let Some(state) = sources.state {
            metrics.of_runs(state);
            metrics.of_slots(state, sources.members, now);
            metrics.of_schedule(state, now);
            metrics.of_ends(state);
            if let Some(saved) = state.newest_backup() {
                let help = "Age of the newest backup of the whole cluster";
                metrics.all("cronclave.backup_age_seconds", help, now.saturating_since(saved));
            }
            metrics.of_jobs(state);
            if sources.has_dkron_names {
                metrics.of_jobs_for_dkron(state);
            }
        }
        metrics
    }

    /// Returns the metrics as OpenMetrics text, which Prometheus reads.
    pub fn into_text(self) -> String {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register_collector(Box::new(self));
        encode(&mut text, &registry).expect("a text takes all that is written");
        text
    }

    /// Returns the metrics in Prometheus's text format 0.0.4. It differs from OpenMetrics
    /// in that the description of a counter has its whole name, and no line marks the end.
    pub fn into_plain_text(self) -> String {
        let plain = |metric: Metric| {
            let (name, kind) = (metric.name.replace('.', "_"), metric.kind);
            let text = Self(vec![metric]).into_text().replace("# EOF\n", "");
            match kind {
                Kind::Gauge => text,
                Kind::Counter => text.replacen(&name, &format!("{name}_total"), 2),
            }
        };
        self.0.into_iter().map(plain).collect()
    }

    fn add(
        &mut self,
        (kind, scope): (Kind, Scope),
        name: &'static str,
        help: &'static str,
        values: Vec<(Labels, Value)>,
    ) {
        self.0.push(Metric { name, help, kind, scope, values });
    }

    fn repairs(&mut self, status: &NodeStatus) {
        let (counts, files) = (status.observed.repairs, status.observed.repairs.files);
        self.counter("cronclave.scrub.passes", "Checks of all files of this node", files.passes);
        self.counter("cronclave.scrub.bytes", "Bytes that these checks have read", files.bytes);
        self.counter("cronclave.damage_found", "Damage that this node has found", files.found);
        self.counter(
            "cronclave.digests.compared",
            "Digests of other servers that were compared",
            counts.comparisons,
        );
        self.counter(
            "cronclave.digests.differed",
            "Digests of other servers that differed",
            counts.differences,
        );
    }

    fn own(&mut self, name: &'static str, help: &'static str, value: impl Into<Value>) {
        self.add((Kind::Gauge, Scope::Node), name, help, vec![(Vec::new(), value.into())]);
    }

    fn counter(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.add((Kind::Counter, Scope::Node), name, help, vec![(Vec::new(), value.into())]);
    }

    fn all(&mut self, name: &'static str, help: &'static str, value: impl Into<Value>) {
        self.add((Kind::Gauge, Scope::Cluster), name, help, vec![(Vec::new(), value.into())]);
    }

    fn of_node(&mut self, Sources { version, status, .. }: &Sources<'_>) {
        let version = vec![("version", (*version).to_owned())];
        let one = vec![(version, Value::Whole(1))];
        self.add((Kind::Gauge, Scope::Node), "cronclave.build_info", "Version of the node", one);
        self.own(
            "cronclave.has_leader",
            "Whether the node knows a leader",
            status.leader.is_some(),
        );
        self.own("cronclave.running_here", "Active runs on this node", status.running);
        self.own(
            "cronclave.disk_full",
            "Whether the disk of this node is full",
            status.disk_full.is_some(),
        );
        self.repairs(status);
        if !status.server {
            return;
        }
        let index = |index: Option<LogIndex>| index.map_or(0, |index| index.0);
        self.own("cronclave.leads", "Whether this server is the leader", status.is_leader);
        self.own("cronclave.term", "Raft term", status.term.0);
        self.own("cronclave.commit_index", "Last committed log entry", index(status.committed));
        self.own("cronclave.applied_index", "Last applied log entry", index(status.applied));
    }

    fn of_members(&mut self, Sources { status, members, state, .. }: &Sources<'_>) {
        let count = |wanted: &str| {
            members.iter().filter(|it| status.observed.status_of(it) == wanted).count()
        };
        let counts = ["alive", "failed", "left", "expelled"].map(|name| (name, count(name).into()));
        let values = labelled("status", counts);
        let help = "Servers and agents, by status";
        self.add((Kind::Gauge, Scope::Cluster), "cronclave.members", help, values);
        if !status.server {
            return;
        }
        let voters = Voters::of(status);
        let whole = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        let spare = whole(voters.able) - whole(voters.quorum);
        self.all("cronclave.voters", "Voters", voters.all);
        let expected = state.map_or(0, |it| it.lost_servers().expected).max(voters.all);
        self.all("cronclave.voters_expected", "Voters, and lost ones that are expected", expected);
        self.all("cronclave.voters_alive", "Voters that answer", voters.alive);
        let help =
            "Number of voters that the cluster can still lose; below zero there is no leader";
        self.all("cronclave.voters_spare", help, Value::Whole(spare));
    }

    fn of_certificates(&mut self, Sources { members, resources, .. }: &Sources<'_>, now: Wall) {
        let own = resources.measure().certificates.into_iter().map(|(_, end)| end);
        if let Some(first) =
            members.iter().filter_map(|it| Some(it.work.certificate?.at)).chain(own).min()
        {
            let help = "Time until the first certificate or authority of any member expires";
            self.own("cronclave.certificate_expiry_seconds", help, first.saturating_since(now));
        }
    }

    /// Adds the number of problems for each name. Zeros are included, because StatsD keeps the last
    /// value of a gauge.
    fn of_problems(&mut self, found: &[Problem]) {
        let count = |name: &str| found.iter().filter(|problem| problem.name == name).count();
        let values = problems::NAMES
            .iter()
            .map(|name| (vec![("name", (*name).to_owned())], count(name).into()));
        let help = "Current problems as in `cronclave status`, by name";
        self.add((Kind::Gauge, Scope::Node), "cronclave.problems", help, values.collect());
    }

    fn of_runs(&mut self, state: &State) {
        let [mut running, mut starting, mut waiting] = [0_usize; 3];
        // The run of a workflow counts once, whatever its steps do.
        for execution in state.live().filter(|execution| execution.course.step.is_none()) {
            match execution.phase() {
                Phase::Running => running += 1,
                Phase::Waiting | Phase::WaitingForSlots => waiting += 1,
                Phase::Ordered | Phase::Ended => starting += 1,
            }
        }
        let values = labelled(
            "status",
            [
                ("running", running.into()),
                ("starting", starting.into()),
                ("waiting", waiting.into()),
            ],
        );
        let help = "Runs on all nodes that have not ended";
        self.add((Kind::Gauge, Scope::Cluster), "cronclave.runs", help, values);
    }

    fn of_schedule(&mut self, state: &State, now: Wall) {
        self.all("cronclave.jobs", "Jobs", state.job_count());
        let least = JobName::least();
        let help = "Jobs with late runs";
        self.all("cronclave.late_jobs", help, state.late_from(&least).take(LOOKED_AT_MAX).count());
        let help = "Whether a pause, a calendar or the time zone is still on its way to the jobs";
        self.all("cronclave.change_under_way", help, usize::from(state.has_pass()));
        let lag = state.late_since(now, LOOKED_AT_MAX);
        let lag = lag.map_or(Duration::ZERO, |since| now.saturating_since(since));
        self.all(
            "cronclave.schedule_lag_seconds",
            "Delay of the oldest late run that no rule holds back",
            lag,
        );
        let today =
            state.tally().days().last().filter(|day| now.saturating_since(day.start()) < DAY);
        let (succeeded, failed) = today.map_or((0, 0), |day| (day.succeeded, day.failed));
        let values =
            labelled("outcome", [("succeeded", succeeded.into()), ("failed", failed.into())]);
        let help = "Runs that have ended since midnight UTC";
        self.add((Kind::Gauge, Scope::Cluster), "cronclave.runs_today", help, values);
    }

    fn of_ends(&mut self, state: &State) {
        let counted = (Kind::Counter, Scope::Cluster);
        let totals = state.totals();
        let values = totals.by_outcome().map(|(outcome, count)| (outcome.as_str(), count.into()));
        let help = "Ended runs, and scheduled times that were skipped or missed";
        self.add(counted, "cronclave.ended_runs", help, labelled("outcome", values));
        let time = vec![(Vec::new(), ran(totals))];
        self.add(counted, "cronclave.run_seconds", "Total duration of all runs", time);
    }

    fn of_jobs(&mut self, state: &State) {
        let jobs = || state.jobs().take(JOBS_MAX);
        // Prometheus itself uses the label `job`.
        let named = |job: &Job| vec![("job_name", job.spec.name.to_string())];
        // If a series begins above zero, its first run is invisible, so the usual outcomes are
        // always included.
        let is_shown = |(outcome, count): &(Outcome, u64)| {
            *count > 0 || matches!(outcome, Outcome::Succeeded | Outcome::Failed)
        };
        let ends = jobs().flat_map(|job| {
            job.totals.by_outcome().into_iter().filter(is_shown).map(move |(outcome, count)| {
                let outcome = ("outcome", outcome.as_str().to_owned());
                (named(job).into_iter().chain([outcome]).collect(), count.into())
            })
        });
        let counted = (Kind::Counter, Scope::Cluster);
        self.add(
            counted,
            "cronclave.job_ended_runs",
            "Ended runs of a job, and scheduled times that were skipped or missed",
            ends.collect(),
        );
        let times = jobs().map(|job| (named(job), ran(&job.totals))).collect();
        self.add(
            counted,
            "cronclave.job_run_seconds",
            "Total duration of the runs of a job",
            times,
        );
        let last = |at: fn(&Job) -> Option<Wall>| {
            jobs()
                .filter_map(|job| {
                    let at = at(job)?;
                    Some((named(job), Value::Whole(at.as_secs())))
                })
                .collect()
        };
        let gauge = (Kind::Gauge, Scope::Cluster);
        let name = "cronclave.job_last_success_timestamp_seconds";
        self.add(
            gauge,
            name,
            "End of the last successful run of a job",
            last(|job| job.last_success),
        );
        let name = "cronclave.job_last_error_timestamp_seconds";
        self.add(
            gauge,
            name,
            "End of the last run of a job that did not succeed",
            last(|job| job.last_error),
        );
    }

    fn of_jobs_for_dkron(&mut self, state: &State) {
        let counts = |count: fn(&Totals) -> u64| {
            let jobs = state.jobs().take(JOBS_MAX);
            let value = |job: &Job| {
                (vec![("job_name", job.spec.name.to_string())], count(&job.totals).into())
            };
            jobs.map(|job| value(job)).collect()
        };
        let (counted, help) = ((Kind::Counter, Scope::Cluster), "Same as in Dkron");
        let name = "dkron.job.executions_succeeded";
        self.add(counted, name, help, counts(|totals| totals.succeeded));
        let failed = counts(|totals| totals.failed + totals.lost + totals.cancelled);
        self.add(counted, "dkron.job.executions_failed", help, failed);
    }

    fn of_process(&mut self, Counters { node, log, waiting, .. }: &Counters) {
        let values = labelled(
            "queue",
            [
                ("requests", waiting.requests.value().into()),
                ("peers", waiting.peers.value().into()),
                ("runs", waiting.runs.value().into()),
                ("disks", waiting.disks.value().into()),
            ],
        );
        let help = "Length of the input queues of the node";
        self.add((Kind::Gauge, Scope::Node), "cronclave.queue_length", help, values);
        self.counter("cronclave.runs_here", "Runs that ended on this node", RUNS.ended.value());
        let help = "Outputs that a processor did not take completely";
        self.counter("cronclave.outputs_not_taken", help, RUNS.untaken.value());
        self.counter("cronclave.requests", "Requests to this node", node.requests.value());
        let counted = (Kind::Counter, Scope::Node);
        let help = "Committed writes of the clients of this node";
        self.counter("cronclave.writes", help, node.writes.value());
        let took = Duration::from_micros(node.write_micros.value()).into();
        let (name, help) = ("cronclave.write_seconds", "Total duration of these writes");
        self.add(counted, name, help, vec![(Vec::new(), took)]);
        let errors = REFUSALS.calls().into_iter();
        let errors = errors.map(|(code, count)| (vec![("code", code.to_owned())], count.into()));
        let help = "API calls that were answered with an error";
        self.add(counted, "cronclave.request_errors", help, errors.collect());
        let help = "Rejected connections and gossip packets of other nodes";
        self.counter("cronclave.peers_refused", help, REFUSALS.peers.value());
        self.counter("cronclave.log_entries", "Log entries written", log.entries.value());
        self.counter("cronclave.log_bytes", "Log bytes written", log.bytes.value());
        self.counter("cronclave.log_syncs", "Syncs of the log", log.syncs.value());
        let took = Duration::from_micros(log.sync_micros.value()).into();
        let (name, help) = ("cronclave.log_sync_seconds", "Total duration of the syncs of the log");
        self.add(counted, name, help, vec![(Vec::new(), took)]);
        let Ok(process) = Process::myself() else { return };
        if let Ok(stat) = process.stat() {
            let memory = stat.rss_bytes().get();
            self.own("process.resident_memory_bytes", "Memory of the process", memory);
        }
        if let Ok(count) = process.fd_count() {
            self.own("process.open_fds", "Open files and connections of the process", count);
        }
    }
}

fn ran(totals: &Totals) -> Value {
    Duration::from_millis(totals.millis).into()
}

fn labelled<const N: usize>(
    label: &'static str,
    values: [(&'static str, Value); N],
) -> Vec<(Labels, Value)> {
    values.into_iter().map(|(name, value)| (vec![(label, name.to_owned())], value)).collect()
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Metric { name, help, kind, values, .. } in &self.0 {
            let (name, help) = (name.replace('.', "_"), format!("{help}."));
            let metric_type = match kind {
                Kind::Gauge => MetricType::Gauge,
                Kind::Counter => MetricType::Counter,
            };
            let mut metric = encoder.encode_descriptor(&name, &help, None, metric_type)?;
            for (labels, value) in values {
                match labels.is_empty() {
                    true => write(&mut metric, *kind, *value)?,
                    false => write(&mut metric.encode_family(labels)?, *kind, *value)?,
                }
            }
        }
        Ok(())
    }
}

fn write(metric: &mut MetricEncoder<'_>, kind: Kind, value: Value) -> fmt::Result {
    match (kind, value) {
        (Kind::Gauge, Value::Whole(value)) => metric.encode_gauge(&value),
        (Kind::Gauge, Value::Real(value)) => metric.encode_gauge(&value),
        (Kind::Counter, Value::Whole(value)) => {
            let value = u64::try_from(value).unwrap_or_default();
            metric.encode_counter::<NoLabelSet, _, u64>(&value, None)
        }
        (Kind::Counter, Value::Real(value)) => {
            metric.encode_counter::<NoLabelSet, _, f64>(&value, None)
        }
    }
}
