//! Founds the cluster of a backup before the period begins, and saves its rules and jobs.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::RequestId;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::membership::autopilot::GRACE_DEFAULT;
use cronclave_core::node::request::{Reply, Request, Write};
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::command_result::Applied;
use cronclave_core::state::workflows::in_levels;
use cronclave_core::time::Wall;
use cronclave_sim_engine::plan::{Action, Options, Range, Target};
use cronclave_sim_engine::rehearsed::Cluster;

use super::Run;
use crate::backup::{Backup, Job};
use crate::scenario::Scenario;

/// Time for each stage: the founding, the change to the leader of the backup, saving the jobs.
const STAGE: Duration = Duration::from_secs(120);

/// The most writes that wait for their answers.
const WRITES_MAX: usize = 512;

/// Jobs in levels, parents first, each with the time at which it is saved.
type Levels = Vec<Vec<(Wall, JobSpec)>>;

/// Returns the jobs in the order in which they are saved. None is due before the period.
pub(super) fn jobs_in_order(backup: &Backup, scenario: &Scenario) -> Result<Levels, String> {
    let prepare = |job: &Job| {
        let mut spec = job.spec.clone();
        match spec.expires_at.is_some_and(|end| end <= scenario.from) {
            true => spec.disabled = true,
            false => spec.starts_at = spec.starts_at.max(Some(scenario.from)),
        }
        let latest = scenario.from - STAGE;
        (saved_at(backup, job, latest).unwrap_or(latest), spec)
    };
    let jobs = scenario.jobs.iter().map(|(name, job)| (name.clone(), prepare(job)));
    let mut levels = in_levels(jobs.collect(), |(_, spec)| spec)
        .map_err(|jobs| format!("job {} of the backup has a circular dependency", jobs[0]))?;
    levels.iter_mut().for_each(|level| level.sort_by_key(|(at, _)| *at));
    Ok(levels)
}

/// Returns when a job has to be saved, if its schedule depends on that: at its real time, or whole
/// intervals earlier if that is after `latest`.
fn saved_at(backup: &Backup, job: &Job, latest: Wall) -> Option<Wall> {
    let schedule = backup.schedule(&job.spec).ok();
    let schedule = schedule.filter(|schedule| schedule.has_interval() && !job.spec.is_child())?;
    let interval = schedule.next_after(job.anchor, job.anchor)?.saturating_since(job.anchor);
    let ahead = job.anchor.saturating_since(latest).as_micros();
    let back = ahead.checked_next_multiple_of(interval.as_micros())?;
    let at = job.anchor - Duration::from_micros(u64::try_from(back).ok()?);
    (at > Wall::EPOCH + STAGE * 2).then_some(at)
}

/// Starts the nodes, on a local network with fast disks.
pub(super) fn cluster(backup: &Backup, scenario: &Scenario, jobs: &Levels) -> Cluster {
    let first = jobs.iter().flatten().map(|(at, _)| *at).min().unwrap_or(scenario.from - STAGE);
    let options = Options {
        seed: scenario.seed,
        servers: backup.servers(),
        agents: backup.nodes.len() - backup.servers(),
        latency: Range::micros(250, 250),
        sync: Range::micros(500, 500),
        skew: 0,
        clients: 0,
        segment_kb: 1_024,
        live_restore: true,
        ..Options::default()
    };
    let mut cluster = Cluster::start(options, first - STAGE * 2, |host, config| {
        config.name = backup.nodes[host].name.clone();
        config.tags = backup.nodes[host].tags.clone();
        config.timezone = backup.zone.name().to_owned();
        config.patience = backup.patience;
        config.dead_server_grace = GRACE_DEFAULT;
    });
    for (host, node) in backup.nodes.iter().enumerate() {
        node.max_runs.into_iter().for_each(|slots| cluster.set_max_runs(host, slots));
    }
    cluster
}

impl Run<'_> {
    /// Waits for the founding, and saves rules and jobs.
    pub(super) fn load(&mut self, jobs: Levels) -> Result<(), String> {
        let begin = self.cluster.now();
        self.until(begin + super::SETTLE / 2)?;
        let leader = self.backup.nodes.iter().position(|node| node.leader);
        if let Some(host) = leader.filter(|_| leader != self.cluster.leader()) {
            self.cluster.act(&Action::Lead(Target::Host(host)));
        }
        self.until(begin + STAGE)?;
        let zone_rules = Write::ZoneRules(Arc::clone(&self.backup.zone_rules));
        self.save("the time zone rules".to_owned(), zone_rules)?;
        self.await_answers()?;
        // Jobs need their calendars, and pauses their jobs.
        let rules = self.backup.rules.iter().cloned();
        let (before, after) = rules.partition(|rule| matches!(rule, ClusterRule::Calendar { .. }));
        self.save_rules(before)?;
        for level in jobs {
            for (at, spec) in level {
                self.until(at)?;
                self.save(format!("job {}", spec.name), Write::PutJob(Arc::new(spec)))?;
            }
            self.await_answers()?;
        }
        self.save_rules(after)
    }

    fn save_rules(&mut self, rules: Vec<ClusterRule>) -> Result<(), String> {
        rules.into_iter().try_for_each(|rule| self.save("a rule".to_owned(), Write::Rule(rule)))?;
        self.await_answers()
    }

    fn save(&mut self, subject: String, write: Write) -> Result<(), String> {
        self.writes.insert(self.cluster.ask(Request::Write(write)), subject);
        if self.writes.len() < WRITES_MAX { Ok(()) } else { self.await_answers() }
    }

    fn await_answers(&mut self) -> Result<(), String> {
        let end = self.cluster.now() + STAGE;
        while let Some(subject) = self.writes.values().next() {
            if self.cluster.now() >= end {
                return Err(format!("the simulated cluster does not save {subject} of the backup"));
            }
            self.step(end, false)?;
        }
        Ok(())
    }

    pub(super) fn on_reply(&mut self, id: RequestId, reply: &Reply) -> Result<(), String> {
        let subject = self.writes.remove(&id).unwrap_or_default();
        let reason = if let Reply::Failed(error) = reply {
            error.to_string()
        } else if let Reply::Written(applied) = reply
            && let Applied::Rejected(reject) = &**applied
        {
            reject.to_string()
        } else {
            return Ok(());
        };
        Err(format!("the simulated cluster rejects {subject} of the backup: {reason}"))
    }
}
