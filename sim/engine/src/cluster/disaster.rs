//! The feature `recovery`: after the end of a run, all servers are lost. One continues by
//! `raft recover` from a copy of its disk, which was taken at a random moment of the run. With
//! `from-backup`, an empty server restores a backup of that moment instead. Then clients repair
//! with all commands, and never insist on lost work.
//!
//! The checker `recovery` judges only from processes and machines:
//! - No process starts by itself for a job and a scheduled time for which one has started before
//!   the loss, and no repair starts a [piece of work](OldWork) that the lost cluster has done.
//! - The report [accounts](reports) for the times whose results the data lacks.
//! - The server leads again, and its agents follow it.
//!
//! The other checkers know one log, so they have their results before the loss.

mod reports;
mod restore;

use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::history::query::Select;
use cronclave_core::id::{ClusterId, ExecutionId, JobName};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_disk::{DataDir, Offline, RecoverPlan};

use super::clients::{Requester, TICK};
use super::machine::{Image, host_name};
use super::{Event, Sim, observers};
use crate::check::observations::FinalState;
use crate::check::{Checkers, OldWork};
use crate::clock::MONO_BEGIN;
use crate::plan::{Plan, RECOVERY, WHOLE};
use crate::random::RandomStream;

/// The time without servers.
const OUTAGE: Duration = Duration::from_secs(8);

/// The time that agents get to follow, in steps.
const FOLLOWS_WITHIN: u32 = 12;
const STEP: Duration = Duration::from_secs(5);

/// The requests of clients in the new cluster, their number, and the time between two of them.
const REPAIRS: &str = "careful=100 recreate=0 race=0 edit=2 run-as=20 rerun=30 backfill=20 \
                       rerun-missing=10 mark-done=15 approve=10";
const REPAIR_COUNT: u32 = 30;
const REPAIR_EVERY: Duration = Duration::from_millis(150);

/// The most scheduled times whose report is judged.
const REPORTS_MAX: usize = 30;

/// The events of a disaster.
#[derive(Debug)]
pub(crate) enum Stage {
    Copy,
    Lose,
    Recover,
    /// The operator looks at the server that restores, at most this many more times.
    Restore(usize, u32),
    /// An agent starts again in the new cluster, with its runs.
    Move(usize, ClusterId),
    /// The result is checked, at most this many more times.
    Judge(usize, ClusterId, u32),
    /// A client sends a repair to the server, and this many follow.
    Repair(usize, u32),
    /// A process of the new cluster has started on a machine, for this time.
    Started(usize, ExecutionId, String),
}

/// The state of the feature.
pub(crate) struct Disaster {
    draws: RandomStream,
    copy: Option<(usize, Image)>,
    /// The state of that server, and the time of the loss.
    data: State,
    lost_at: Wall,
    is_restored: bool,
    /// Whether only single jobs were restored, and so not the time zone of the cluster.
    is_selective: bool,
    /// The times that `--catch-up` runs, which is a consent.
    caught_up: BTreeSet<Wall>,
    /// The jobs for which the lost cluster has started processes, with the times of their runs as
    /// the processes got them, and with the times at which they were due.
    started: BTreeSet<(JobName, String)>,
    due: BTreeSet<(JobName, Wall)>,
    old_work: Option<OldWork>,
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
                data: State::default(),
                lost_at: Wall::EPOCH,
                is_restored: false,
                is_selective: false,
                caught_up: BTreeSet::new(),
                started: BTreeSet::new(),
                due: BTreeSet::new(),
                old_work: None,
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
        (disaster.ending, disaster.lost_at) = (Some(self.ending()), self.wall());
        let has_history = !self.has_only_backup();
        // A time whose records the limits of the history have deleted runs without consent.
        let keeps_all = self.machines.iter().all(|it| it.history == Default::default());
        let old_work = self.checkers.take_old_work(disaster.data.clone(), has_history);
        disaster.old_work = old_work.filter(|_| keeps_all);
        std::mem::swap(&mut self.checkers, &mut disaster.other_checkers);
        (self.disaster, self.is_watched, self.is_over) = (Some(disaster), false, false);
        let lead_up = self.begin_last_runs();
        self.after(lead_up, Event::Disaster(Stage::Lose));
    }

    fn lose_servers(&mut self) {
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
            Stage::Lose => return self.lose_servers(),
            Stage::Recover => self.recover(),
            Stage::Restore(host, left) => self.continue_restore(host, left),
            Stage::Repair(host, left) => self.repair_after_disaster(host, left),
            Stage::Started(host, id, ref time) => self.judge_start(host, id, time),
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
            let data = machine.host.as_ref().and_then(|host| host.view().state());
            disaster.copy = data.is_some().then(|| (index, machine.image()));
            disaster.data = data.unwrap_or_default();
        }
    }

    fn recover(&mut self) -> Result<(), Box<dyn Error>> {
        let (host, image) =
            self.disaster.as_mut().and_then(|it| it.copy.take()).ok_or("no copy")?;
        (self.machines[host].level, self.machines[host].has_left) = (Level::KNOWN, false);
        if self.has_only_backup() {
            let incarnation = self.draws.boot.any();
            self.begin_restore(host, incarnation);
            return Ok(());
        }
        let machine = &mut self.machines[host];
        let addrs = (machine.config.gossip_addr, machine.config.peer_addr);
        machine.detached = Some(Box::new(image));
        machine.attach();
        (machine.config.gossip_addr, machine.config.peer_addr) = addrs;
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
        self.check_wait_for_leases(server, left == FOLLOWS_WITHIN);
        let is_outside = |index: &usize| {
            let machine = &self.machines[*index];
            let Some(host) = &machine.host else { return *index == server };
            // The copy may lack the newest key, and older agents do not follow.
            let may_follow = !self.has_certificates()
                && !machine.config.is_server()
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
            (None, 0) => self.begin_repairs(server)?,
            // After all have followed, they get one more step to start what they must not.
            (outside, _) => {
                let left = outside.map_or(0, |_| left - 1);
                self.after(STEP, Event::Disaster(Stage::Judge(server, cluster, left)));
            }
        }
        Ok(())
    }

    /// Judges the report, and shows clients what is in doubt.
    fn begin_repairs(&mut self, server: usize) -> Result<(), Box<dyn Error>> {
        let state = self.newest_state().ok_or("the new cluster has no state")?;
        let disaster = self.disaster.as_ref().ok_or("no disaster")?;
        let (data, machine) = (&disaster.data, &self.machines[server]);
        let times = reports::undecided_times(data, disaster.lost_at);
        let is_complete = machine.host.as_ref().is_some_and(|it| it.archive.is_idle())
            && [self.options.history, machine.history] == [Default::default(); 2];
        let last = disaster.ending.as_ref().and_then(|it| it.states.values().next());
        for (name, time) in
            times.iter().filter(|it| !disaster.caught_up.contains(&it.1)).take(REPORTS_MAX)
        {
            // The disk can have entries that its server had not applied.
            let same = |state: &State| state.job(name).map(|it| it.spec.clone());
            let store = machine.store().filter(|_| is_complete && same(&state) == same(data));
            let (Some(store), Some(job)) = (store, data.job(name)) else { continue };
            // A job without a zone of its own has the times of the cluster that it has moved to.
            let has_other_zone = disaster.is_selective && state.timezone() != data.timezone();
            if has_other_zone && job.spec.timezone.is_empty() {
                continue;
            }
            if !disaster.is_restored && reports::is_replaced((data, &state), job, *time) {
                continue;
            }
            let is_kept =
                last.and_then(|it| it.job(name)).is_some_and(|it| it.created == job.created);
            let has_started = (is_kept && !job.spec.is_workflow())
                .then(|| disaster.due.contains(&(name.clone(), *time)));
            let causes = (disaster.is_restored, self.checkers.may_have_wrong_clock());
            reports::wrong_report((&state, store), (job, *time), has_started, causes)
                .map_or(Ok(()), Err)?;
        }
        let runs = data.open().filter(|it| it.id == it.run());
        self.workload.runs = runs.map(|it| (it.job.clone(), it.id)).collect();
        let with_children = times.iter().flat_map(|(job, time)| {
            [job].into_iter().chain(data.children_of(job)).map(|job| (job.clone(), *time))
        });
        self.workload.in_doubt = with_children.filter(|it| it.0.as_str() != TICK).collect();
        self.workload.marked.clear();
        let features = &mut self.options.features;
        features.replace_requests(REPAIRS);
        // A mark would turn unknown work into finished work.
        if features.get(WHOLE) > 0 {
            features.set("mark-done", 0);
        }
        self.repair_after_disaster(server, REPAIR_COUNT)
    }

    /// Sends the next repair. When the last ones have had their time, old servers may come back,
    /// and then the run ends.
    fn repair_after_disaster(&mut self, server: usize, left: u32) -> Result<(), Box<dyn Error>> {
        let Some(left) = left.checked_sub(1) else {
            if self.bring_back(server, Event::Disaster(Stage::Repair(server, 0))) {
                return Ok(());
            }
            let disaster = self.disaster.as_mut().ok_or("no disaster")?;
            std::mem::swap(&mut self.checkers, &mut disaster.other_checkers);
            (self.is_watched, self.is_over) = (true, true);
            return Ok(());
        };
        self.write(Requester::Nobody, server, &self.options.features.clone());
        let pause = if left == 0 { REPAIR_EVERY * 10 } else { REPAIR_EVERY };
        self.after(pause, Event::Disaster(Stage::Repair(server, left)));
        Ok(())
    }

    pub(super) fn check_start_after_recovery(&mut self, host: usize, spec: &LaunchSpec) {
        let (now, is_recovered, is_old) =
            (self.wall(), self.is_recovered(), self.has_old_servers());
        let Some(disaster) = self.disaster.as_mut().filter(|_| !is_old) else { return };
        if is_recovered {
            // The server's state cannot be read during its own turn.
            let started = Stage::Started(host, spec.execution, spec.time.clone());
            self.after(Duration::ZERO, Event::Disaster(started));
        } else if spec.due < now + OUTAGE / 2 {
            // A clock that is ahead runs times that no recovery can know of.
            disaster.started.insert((spec.job.clone(), spec.time.clone()));
            disaster.due.insert((spec.job.clone(), spec.due));
        }
    }

    fn judge_start(
        &mut self,
        host: usize,
        id: ExecutionId,
        time: &str,
    ) -> Result<(), Box<dyn Error>> {
        let Some(state) = self.newest_state() else { return Ok(()) };
        let disaster = self.disaster.as_mut().ok_or("no disaster")?;
        let Some(execution) = state.open_execution(id) else { return Ok(()) };
        self.own_checks.compared(RECOVERY, 1);
        let (job, first) = (&execution.job, first_run(&state, execution));
        if disaster.caught_up.contains(&first.time()) {
            return Ok(());
        }
        if !first.is_rerun() && disaster.started.contains(&(job.clone(), time.to_owned())) {
            return Err(format!("{id} starts {job} for {time} again").into());
        }
        // A mark turns a lost step into a finished one, which runs again if it is a cleanup.
        let step = execution.course.step.as_ref();
        if step.is_some_and(|it| self.workload.marked.contains(&(it.run, it.name.clone()))) {
            return Ok(());
        }
        let servers = self.machines.iter().filter(|it| it.config.is_server() && it.host.is_some());
        let store = servers.filter_map(|it| it.store()).next();
        let is_recorded = |job: &JobName, id| {
            let page = store.map(|store| reports::read(store, (job.clone(), Select::One(id))));
            page.iter().flat_map(|it| &it.rows).any(|it| it.outcome == Outcome::Succeeded)
        };
        let start = (&state, &**execution, &self.machines[host].config.name);
        let wrong = disaster.old_work.as_mut().and_then(|it| it.wrong_start(start, is_recorded));
        Ok(wrong.map_or(Ok(()), Err)?)
    }
}

/// Returns the record of the run that has led to an execution, and that no step has called.
fn first_run<'a>(state: &'a State, execution: &'a Execution) -> &'a Execution {
    let above = |it: &&'a Execution| {
        let run = it.course.step.as_ref().map(|step| step.run).or(it.caller().map(|it| it.run));
        state.open_execution(run?).map(|it| &**it)
    };
    std::iter::successors(Some(execution), above).last().unwrap_or(execution)
}
