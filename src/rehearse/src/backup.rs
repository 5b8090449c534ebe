//! Reads jobs, rules, nodes and usual durations from a backup: [`Backup`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::codec::backup::{EXECUTION, File, Reader};
use cronclave_core::codec::text_encoding;
use cronclave_core::dispatch::leader::{Patience, fits};
use cronclave_core::executors::plugins::Plugins;
use cronclave_core::id::{JobName, NodeName};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::{json, valid};
use cronclave_core::schedule::{
    Replaces, Schedule, ScheduleError, Zone, ZoneRules, ZoneUpdate, Zones,
};
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::saved_rules::{self, time};
use cronclave_core::time::Wall;
use cronclave_sim_engine::story::page::count;
use serde::Deserialize;
use serde_json::Value;

use super::options::{Options, given};
use super::steps;
use super::times::{length, read_duration};

/// The most nodes. Their simulated addresses differ in one byte.
const NODES_MAX: usize = 250;

/// The most servers that found a cluster together.
const SERVERS_MAX: usize = 9;

/// The most jobs. Each simulated server holds all of them in memory.
const JOBS_MAX: usize = 100_000;

/// Number of the newest executions of a job that determine its duration and its result.
const SAMPLE: usize = 20;

/// Tags that a simulated node sets itself. Nodes and jobs get the real values under other keys.
const OWN_TAGS: [&str; 4] = ["version", "rpc_addr", "port", "expect"];

/// A node of the cluster.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Node {
    pub(super) name: NodeName,
    pub(super) tags: BTreeMap<String, String>,
    pub(super) alive: bool,
    pub(super) leader: bool,
    #[serde(default)]
    pub(super) max_runs: Option<u32>,
    #[serde(default)]
    drained: bool,
}

impl Node {
    pub(super) fn is_server(&self) -> bool {
        self.tags.get("server").is_some_and(|value| value == "true")
    }
}

/// A job with its usual behaviour.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) spec: JobSpec,
    /// The time from which `@every` counts.
    pub(super) anchor: Wall,
    pub(super) duration: Duration,
    pub(super) fails: bool,
    /// The machines that match its tags.
    pub(super) hosts: Vec<usize>,
    /// Its steps by name, each as a job of its own.
    pub(super) steps: BTreeMap<String, Self>,
}

impl Job {
    fn new(spec: JobSpec, anchor: Wall) -> Self {
        let steps = spec.rules().steps.all().iter();
        let steps =
            steps.map(|step| (step.name.clone(), Self::new(spec.of_step(step), anchor))).collect();
        Self { spec, anchor, duration: Duration::ZERO, fails: false, hosts: Vec::new(), steps }
    }

    /// Returns the step with this name, or the job itself.
    pub(super) fn part(&self, step: Option<&str>) -> &Self {
        step.and_then(|step| self.steps.get(step)).unwrap_or(self)
    }

    /// Changes the job and each of its steps. `change` also gets the name of the step.
    pub(super) fn change_all(&mut self, mut change: impl FnMut(&mut Self, Option<&str>)) {
        self.steps.iter_mut().for_each(|(name, step)| change(step, Some(name)));
        change(self, None);
    }
}

/// The cluster of a backup, with the changes of the options.
#[derive(Debug)]
pub(super) struct Backup {
    pub(super) taken_at: Wall,
    pub(super) zone: Zone,
    /// The time zone rules of the backup, or else the built-in ones.
    pub(super) zone_rules: Arc<ZoneUpdate>,
    /// Servers, then agents, each sorted by name.
    pub(super) nodes: Vec<Node>,
    pub(super) jobs: BTreeMap<JobName, Job>,
    pub(super) rules: Vec<ClusterRule>,
    pub(super) patience: Patience,
}

impl Backup {
    /// Reads a file. `notes` gets the assumptions that fill its gaps.
    pub(super) fn read(
        bytes: &[u8],
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Self, String> {
        let text = text_encoding::plain(bytes);
        let mut reader = Reader::default();
        let read = text.chunks(1 << 20).try_for_each(|piece| reader.take(piece));
        let file = read.and_then(|()| reader.finish()).map_err(|error| error.to_string())?;
        let File::Backup(file) = file else {
            return Err(
                "the file is not a backup: create one with cronclave backup --history".into()
            );
        };
        let taken_at = chrono::DateTime::parse_from_rfc3339(&file.header.taken_at);
        let mut backup = Self {
            taken_at: taken_at.map_or(Wall::EPOCH, |time| Wall::from_utc(&time)),
            zone: Zone::UTC,
            zone_rules: Arc::new(ZoneUpdate::new(
                ZoneRules::built_in(),
                String::new(),
                Replaces::Any,
            )),
            nodes: Vec::new(),
            jobs: BTreeMap::new(),
            rules: Vec::new(),
            patience: Patience::default(),
        };
        let has_steps = file.lines.iter().any(|(key, job)| key == "job" && job["steps"].is_array());
        let items = steps::item_counts(executions(if has_steps { &text } else { &[] }));
        for (key, value) in &file.lines {
            let name = value["name"].as_str().unwrap_or_default();
            backup
                .add(key, value, &items)
                .map_err(|why| format!("{key} {name:?} of the backup: {why}"))?;
        }
        if let Some(grace) = given(&options.misfire_grace).next() {
            backup.patience.misfire_grace = read_duration(grace)?;
        }
        if file.lines.iter().any(|(key, _)| key == "pause") {
            notes.push("The backup has pauses. Runs that they skip are not reported.".to_owned());
        }
        let restricts = |(key, it): &(String, Value)| key == "team" || it["runs_no_jobs"] == true;
        if file.lines.iter().any(restricts) {
            notes.push(
                "Teams, their quotas and run-jobs: false are not simulated. Here a job can run on \
                 every node that has its tags, so the real cluster may have fewer nodes for it."
                    .to_owned(),
            );
        }
        backup.complete_nodes(options, notes)?;
        backup.set_slots(options, notes)?;
        backup.set_durations(&text, options, notes)?;
        Ok(backup)
    }

    fn zones(&self) -> Zones {
        Zones::of(Arc::clone(&self.zone_rules.rules))
    }

    /// Parses the schedule of a job, by the time zone and the time zone rules of the backup.
    pub(super) fn schedule(&self, spec: &JobSpec) -> Result<Schedule, ScheduleError> {
        let zones = (&self.zones(), self.zone.name());
        Schedule::parse_in(&spec.schedule, &spec.timezone, zones, &spec.name)
    }

    /// Returns the number of servers.
    pub(super) fn servers(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_server()).count()
    }

    /// Returns the machines of the nodes that meet a condition.
    pub(super) fn hosts(&self, wanted: impl Fn(&Node) -> bool) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&host| wanted(&self.nodes[host])).collect()
    }

    /// Returns the names of machines, separated by commas.
    pub(super) fn names(&self, hosts: &[usize]) -> String {
        hosts.iter().map(|&host| self.nodes[host].name.as_str()).collect::<Vec<_>>().join(", ")
    }

    fn add(
        &mut self,
        key: &str,
        value: &Value,
        items: &BTreeMap<String, usize>,
    ) -> Result<(), String> {
        let rule = |rule: Option<ClusterRule>| rule.ok_or("it is not valid");
        match key {
            "timezone_rules" => {
                self.zone_rules = saved_rules::zone_rules(value).ok_or("it is not valid")?;
            }
            "timezone" => {
                let zone = value.as_str().filter(|zone| !zone.is_empty()).unwrap_or("UTC");
                self.zone = self.zones().get(zone).map_err(|error| error.to_string())?;
            }
            "misfire" => self.rules.push(rule(saved_rules::misfire(value))?),
            "calendar" => self.rules.push(rule(saved_rules::calendar(value))?),
            "limit" => self.rules.push(rule(saved_rules::limit(value))?),
            "pause" => self.rules.push(rule(saved_rules::pause(value))?),
            "node" => self.nodes.push(Node::deserialize(value).map_err(|it| it.to_string())?),
            "job" if self.jobs.len() >= JOBS_MAX => {
                return Err(format!("a rehearsal has at most {JOBS_MAX} jobs"));
            }
            "job" => {
                let spec = read_job(value, &self.zones(), items)?;
                // Older backups have no anchor. The last scheduled time has the same phase.
                let anchor = time(value, "anchor").or_else(|| time(value, "cursor"));
                let anchor = anchor.unwrap_or(self.taken_at);
                self.jobs.insert(spec.name.clone(), Job::new(spec, anchor));
            }
            _ => {}
        }
        Ok(())
    }

    fn complete_nodes(&mut self, options: &Options, notes: &mut Vec<String>) -> Result<(), String> {
        // A node that got a new disk is listed twice for a while.
        self.nodes.sort_by_key(|node| (node.name.clone(), !node.alive));
        self.nodes.dedup_by_key(|node| node.name.clone());
        let first = self.nodes.iter().max_by_key(|node| (node.leader, node.is_server()));
        let region = first.and_then(|node| node.tags.get("region")).cloned();
        for (texts, is_server) in [(&options.server, true), (&options.agent, false)] {
            for text in given(texts) {
                let node = read_node(text, is_server, region.as_deref().unwrap_or("global"))?;
                self.nodes.retain(|other| other.name != node.name);
                self.nodes.push(node);
            }
        }
        self.nodes.sort_by_key(|node| (!node.is_server(), node.name.clone()));
        let (servers, all) = (self.servers(), self.nodes.len());
        if servers == 0 {
            return Err(
                "the backup lists no servers, as those before version 0.4.0 do: name each \
                        node, as in --server s1 --agent db1,role=db"
                    .into(),
            );
        }
        if servers > SERVERS_MAX || all > NODES_MAX {
            return Err(format!(
                "the cluster has {servers} servers among {all} nodes, but a rehearsal has at most \
                 {SERVERS_MAX} among {NODES_MAX}"
            ));
        }
        for node in &mut self.nodes {
            node.tags = node.tags.iter().map(|(key, value)| real_tag(key, value)).collect();
        }
        for job in self.jobs.values_mut() {
            job.change_all(|job, _| {
                // The run of a workflow waits at most for the nodes of its first step.
                let first = job.spec.of_first_step();
                let spec = first.as_ref().unwrap_or(&job.spec);
                let runs =
                    |at: &usize| spec.is_workflow() || fits(&spec.tags, &self.nodes[*at].tags);
                job.hosts = (0..all).filter(runs).collect();
            });
        }
        let dead = self.names(&self.hosts(|node| !node.alive));
        if !dead.is_empty() {
            notes.push(format!("Down at the time of the backup, and in all scenarios: {dead}."));
        }
        Ok(())
    }

    /// Returns the machines that any item of a list names: `db1,db2` or `site=b`.
    pub(super) fn select(&self, list: &str) -> Result<Vec<usize>, String> {
        let mut hosts = Vec::new();
        for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let tag = item.split_once('=').map(|(key, value)| real_tag(key.trim(), value.trim()));
            let found = self.hosts(|node| match &tag {
                Some((key, value)) => node.tags.get(key) == Some(value),
                None => node.name.as_str() == item,
            });
            if found.is_empty() {
                return Err(self.unknown(item));
            }
            hosts.extend(found);
        }
        if hosts.is_empty() { Err(self.unknown(list)) } else { Ok(hosts) }
    }

    /// Returns the error for a name or a tag that no node has.
    pub(super) fn unknown(&self, item: &str) -> String {
        let all = self.names(&self.hosts(|_| true));
        format!("no node has the name or tag {item:?}: the nodes are {all}")
    }

    fn set_slots(&mut self, options: &Options, notes: &mut Vec<String>) -> Result<(), String> {
        for text in given(&options.max_runs) {
            let wrong = |why: String| format!("--max-runs {text}: {why}");
            let (hosts, slots) = match text.rsplit_once('=') {
                Some((nodes, slots)) => (self.select(nodes).map_err(wrong)?, slots),
                None => (self.hosts(|_| true), text),
            };
            let expected = |_| wrong("expected a number of slots, as in 8 or db1=4".to_owned());
            let slots = slots.trim().parse().map_err(expected)?;
            hosts.into_iter().for_each(|host| self.nodes[host].max_runs = Some(slots));
        }
        for node in &mut self.nodes {
            node.max_runs.take_if(|slots| *slots == 0);
        }
        let drained = self.names(&self.hosts(|node| node.drained && node.alive));
        if !drained.is_empty() {
            notes.push(format!(
                "Drained at the time of the backup, but not here: {drained}. --stop has the effect \
                 of a drain on jobs."
            ));
        }
        Ok(())
    }

    fn set_durations(
        &mut self,
        text: &[u8],
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<(), String> {
        let (mut usual, mut default) = (usual_runs(text), Duration::from_secs(1));
        for text in given(&options.duration) {
            let Some((name, duration)) = text.split_once('=') else {
                default = read_duration(text)?;
                continue;
            };
            let name = name.trim().to_lowercase();
            let is_it = |job: &Job| {
                let mut parts = job.steps.keys().map(|step| Some(step.as_str()));
                let has_name = |step| steps::key(job.spec.name.as_str(), step) == name;
                if job.steps.is_empty() { has_name(None) } else { parts.any(has_name) }
            };
            if !self.jobs.values().any(is_it) {
                return Err(format!(
                    "--duration {text}: the backup has no job {name:?}; name a step as JOB.STEP"
                ));
            }
            usual.insert(name, (read_duration(duration)?, false));
        }
        let (mut unknown, mut failing) = (0, 0);
        for (name, job) in &mut self.jobs {
            let (mut is_unknown, mut fails) = (false, false);
            job.change_all(|job, step| {
                let known = usual.get(&steps::key(name.as_str(), step)).copied();
                (job.duration, job.fails) = known.unwrap_or((default, false));
                is_unknown |= known.is_none() && job.steps.is_empty();
                fails |= job.fails && job.steps.is_empty();
            });
            unknown += usize::from(is_unknown && !job.spec.disabled);
            failing += usize::from(fails);
        }
        if unknown > 0 {
            notes.push(format!(
                "The backup has no execution history for {}, so {} is assumed: use cronclave \
                 backup --history, or --duration.",
                count(unknown, "job"),
                length(default)
            ));
        }
        if failing > 0 {
            let jobs = count(failing, "job");
            notes.push(format!("Most recent executions of {jobs} failed, so they fail here too."));
        }
        Ok(())
    }
}

/// Reads a job without its action, which may contain secrets or need a plugin.
fn read_job(
    value: &Value,
    zones: &Zones,
    items: &BTreeMap<String, usize>,
) -> Result<JobSpec, String> {
    let (mut job, name) = (value.clone(), value["name"].as_str().unwrap_or_default());
    let count = |step: &str| items.get(&steps::key(name, Some(step))).copied().unwrap_or(1);
    steps::simplify(&mut job, count, real_tag);
    let text = job.to_string();
    let read = json::parse_job_with_plugins(text.as_bytes(), &Plugins::Any, &|spec| {
        valid::check_schedule_in(spec, zones)
    });
    let (mut spec, _) = read.map_err(|error| error.to_string())?;
    if !spec.is_workflow() {
        spec.executor = "shell".to_owned();
        spec.executor_config = [("command".to_owned(), "true".to_owned())].into();
    }
    spec.tags = spec.tags.iter().map(|(key, value)| real_tag(key, value)).collect();
    let mut rules = spec.rules().clone();
    rules.processors.clear();
    spec.set_rules(rules);
    Ok(spec)
}

/// Returns a tag of the real cluster as the simulated one has it.
pub(super) fn real_tag(key: &str, value: &str) -> (String, String) {
    let prefix = if OWN_TAGS.contains(&key) { "real_" } else { "" };
    (format!("{prefix}{key}"), value.to_owned())
}

/// Reads `db3,role=db,site=b`.
fn read_node(text: &str, is_server: bool, region: &str) -> Result<Node, String> {
    let wrong = || format!("{text:?} is not a node: use a name with tags, such as db3,role=db");
    let mut parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    let name = parts.next().filter(|name| !name.contains('='));
    let name = name.and_then(|name| NodeName::new(name).ok()).ok_or_else(wrong)?;
    let mut tags = BTreeMap::from([("dc", "dc1"), ("region", region)]);
    for part in parts {
        let (key, value) = part.split_once('=').ok_or_else(wrong)?;
        tags.insert(key.trim(), value.trim());
    }
    tags.remove("server");
    tags.extend(is_server.then_some(("server", "true")));
    let tags = tags.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    Ok(Node { name, tags, alive: true, leader: false, max_runs: None, drained: false })
}

/// Returns the executions in a backup.
fn executions(text: &[u8]) -> impl Iterator<Item = Value> {
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let read =
        |line| serde_json::from_slice::<Value>(line).ok()?.get_mut("execution").map(Value::take);
    lines.filter(|line| line.starts_with(EXECUTION)).filter_map(read)
}

/// Returns for each job and step whether most of its newest executions failed, and the median
/// duration of those with the usual result.
fn usual_runs(text: &[u8]) -> BTreeMap<String, (Duration, bool)> {
    let read = |row: Value| {
        let row = &row;
        let start = time(row, "started_at").filter(|start| *start > Wall::EPOCH)?;
        let (took, fails) =
            (time(row, "finished_at")?.saturating_since(start), row["outcome"] == "failed");
        let job = steps::key(row["job_name"].as_str()?, row["step"].as_str());
        (fails || row["outcome"] == "succeeded").then_some((job, (start, took, fails)))
    };
    let mut jobs: BTreeMap<String, Vec<(Wall, Duration, bool)>> = BTreeMap::new();
    for (job, run) in executions(text).filter_map(read) {
        jobs.entry(job).or_default().push(run);
    }
    let usual = |mut runs: Vec<(Wall, Duration, bool)>| {
        runs.sort_unstable_by(|a, b| b.cmp(a));
        runs.truncate(SAMPLE);
        let fails = runs.iter().filter(|(_, _, fails)| *fails).count() * 2 > runs.len();
        runs.retain(|(_, _, failed)| *failed == fails);
        runs.sort_unstable_by_key(|(_, took, _)| *took);
        (runs[runs.len() / 2].1, fails)
    };
    jobs.into_iter().map(|(job, runs)| (job, usual(runs))).collect()
}
