//! The feature `recovery`: after the end of a run, all servers are lost. One continues by
//! `raft recover` from a copy of its disk, which was taken at a random moment of the run.
//!
//! The checker `recovery` judges only from processes and machines:
//! - No process starts for a job and a scheduled time for which one has started before the loss.
//! - The server leads again, and its agents follow it.
//!
//! The other checkers know one log, so they have their results before the loss.

use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::{ClusterId, JobName};
use cronclave_core::state::level::Level;
use cronclave_disk::{DataDir, Offline, RecoverPlan};

use super::clock::MONO_BEGIN;
use super::machine::{Image, host_name};
use super::{Event, Sim, observers};
use crate::check::Checkers;
use crate::check::observations::FinalState;
use crate::plan::{Plan, RECOVERY};
use crate::random::RandomStream;

/// The time without servers.
const OUTAGE: Duration = Duration::from_secs(8);

/// The time that agents get to follow, in steps.
const FOLLOWS_WITHIN: u32 = 12;
const STEP: Duration = Duration::from_secs(5);

/// The events of a disaster.
#[derive(Debug)]
pub(crate) enum Stage {
    Copy,
    Recover,
    /// An agent starts again in the new cluster, with its runs.
    Move(usize, ClusterId),
    /// The result is checked, at most this many more times.
    Judge(usize, ClusterId, u32),
}

/// The state of the feature.
pub(crate) struct Disaster {
    draws: RandomStream,
    copy: Option<(usize, Image)>,
    started: BTreeSet<(JobName, String)>,
    /// Changes places with the checkers of the run, so that these see nothing of the disaster.
    other_checkers: Checkers,
    /// The state before the loss.
    pub(super) ending: Option<FinalState>,
}

impl Disaster {
    pub(super) fn of(plan: &Plan) -> Option<Box<Self>> {
        (plan.options.features.get(RECOVERY) > 0).then(|| {
            Box::new(Self {
                draws: RandomStream::new(plan.options.seed, RECOVERY),
                copy: None,
                started: BTreeSet::new(),
                other_checkers: observers::checkers(plan),
                ending: None,
            })
        })
    }
}

impl Sim {
    pub(super) fn plan_disaster(&mut self) {
        let Some(disaster) = &mut self.disaster else { return };
        let part = disaster.draws.number(200..=1_000) as u32;
        let at = MONO_BEGIN + self.end.saturating_since(MONO_BEGIN) * part / 1_000;
        self.at(at, Event::Disaster(Stage::Copy));
    }

    pub(crate) fn is_in_disaster(&self) -> bool {
        !self.is_watched && self.disaster.as_ref().is_some_and(|it| it.ending.is_some())
    }

    /// Returns whether a server has continued from its copy.
    pub(super) fn is_recovered(&self) -> bool {
        self.disaster.as_ref().is_some_and(|it| it.ending.is_some() && it.copy.is_none())
    }

    /// Ends all servers of a run that has settled.
    pub(super) fn begin_disaster(&mut self) {
        let is_good = self.is_watched && !self.has_violation();
        let Some(mut disaster) = self.disaster.take_if(|it| is_good && it.copy.is_some()) else {
            return;
        };
        disaster.ending = Some(self.ending());
        std::mem::swap(&mut self.checkers, &mut disaster.other_checkers);
        (self.disaster, self.is_watched, self.is_over) = (Some(disaster), false, false);
        for host in 0..self.machines.len() {
            if self.machines[host].config.is_server() {
                self.machines[host].has_left = true;
                self.exit(host, "all servers are lost");
            }
        }
        self.after(OUTAGE, Event::Disaster(Stage::Recover));
    }

    pub(super) fn on_disaster(&mut self, stage: &Stage) {
        let result = match *stage {
            Stage::Copy => return self.copy_a_server(),
            Stage::Recover => self.recover(),
            Stage::Move(host, cluster) => self.move_agent(host, cluster),
            Stage::Judge(host, cluster, left) => self.judge_recovery(host, cluster, left),
        };
        if let Err(error) = result {
            self.violated(RECOVERY, &error.to_string());
        }
    }

    /// Takes the copy from a voter with intact files, whose cluster has the newest level.
    fn copy_a_server(&mut self) {
        let Some(disaster) = &mut self.disaster else { return };
        let index = disaster.draws.index(self.options.servers);
        let machine = &self.machines[index];
        let is_fit = machine.host.as_ref().is_some_and(|host| {
            host.status().voters.contains(&host.id)
                && host.node.as_ref().and_then(|node| node.level()) >= Some(Level::INCIDENTS)
        });
        if is_fit && !machine.disk_faults.is_corrupt && !machine.harm.was_any {
            let copy = Some((index, self.machines[index].image()));
            if let Some(disaster) = &mut self.disaster {
                disaster.copy = copy;
            }
        }
    }

    fn recover(&mut self) -> Result<(), Box<dyn Error>> {
        let (host, image) =
            self.disaster.as_mut().and_then(|it| it.copy.take()).ok_or("no copy")?;
        let machine = &mut self.machines[host];
        let addrs = (machine.config.gossip_addr, machine.config.peer_addr);
        (machine.detached, machine.has_left) = (Some(Box::new(image)), false);
        machine.attach();
        (machine.config.gossip_addr, machine.config.peer_addr) = addrs;
        machine.level = Level::KNOWN;
        machine.fs.lose_power(&mut |unsynced| 0..unsynced);
        machine.fs.set_faults(machine.disk_faults.of_files());
        let dir = Offline::open_at(&machine.dir())?;
        let plan = RecoverPlan::of_copy(&dir)?;
        let cluster = plan.cluster;
        plan.perform(dir)?;
        self.workload.usage.used.insert(RECOVERY);
        self.boot(host);
        self.after(STEP, Event::Disaster(Stage::Judge(host, cluster, FOLLOWS_WITHIN)));
        Ok(())
    }

    fn move_agent(&mut self, host: usize, cluster: ClusterId) -> Result<(), Box<dyn Error>> {
        self.exit(host, "it follows its cluster");
        let machine = &self.machines[host];
        cronclave_disk::rehome(DataDir::open_at(&machine.dir(), &machine.config.name)?, cluster)?;
        self.boot(host);
        Ok(())
    }

    fn judge_recovery(
        &mut self,
        server: usize,
        cluster: ClusterId,
        left: u32,
    ) -> Result<(), Box<dyn Error>> {
        let is_outside = |index: &usize| {
            let machine = &self.machines[*index];
            let Some(host) = &machine.host else { return *index == server };
            // The copy may lack the newest key, and older agents do not follow.
            let may_follow = !self.has_certificates()
                && !machine.is_expelled
                && machine.level >= Level::SUCCESSION;
            match *index == server {
                true => host.status().leader.is_none(),
                false => {
                    may_follow && host.node.as_ref().and_then(|it| it.cluster()) != Some(cluster)
                }
            }
        };
        match ((0..self.machines.len()).find(is_outside), left) {
            (Some(host), 0) => {
                return Err(format!("{} has no leader after the recovery", host_name(host)).into());
            }
            (None, 0) => {
                let disaster = self.disaster.as_mut().ok_or("no disaster")?;
                std::mem::swap(&mut self.checkers, &mut disaster.other_checkers);
                (self.is_watched, self.is_over) = (true, true);
            }
            // After all have followed, they get one more step to start what they must not.
            (outside, _) => {
                let left = outside.map_or(0, |_| left - 1);
                self.after(STEP, Event::Disaster(Stage::Judge(server, cluster, left)));
            }
        }
        Ok(())
    }

    pub(super) fn check_start_after_recovery(&mut self, spec: &LaunchSpec) {
        let now = self.wall();
        let Some(disaster) = &mut self.disaster else { return };
        let work = (spec.job.clone(), spec.time.clone());
        if disaster.ending.is_none() {
            // A clock that is ahead runs times that no recovery can know of.
            disaster.started.extend((spec.due < now + OUTAGE / 2).then_some(work));
        } else if disaster.started.contains(&work) && disaster.copy.is_none() {
            let LaunchSpec { execution, job, time, .. } = spec;
            self.violated(RECOVERY, &format!("{execution} starts {job} for {time} again"));
        } else {
            self.own_checks.compared(RECOVERY, 1);
        }
    }
}
