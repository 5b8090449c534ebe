//! Probes: requests that find out whether servers work, as a plan expects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, Write};
use cronclave_core::planted::stress::{Limit, limit};
use cronclave_core::time::Mono;

use super::clients::{PATIENCE, Requester, TICK};
use super::{Event, Sim};
use crate::check::clients::liveness::{Expectation, ProbeResult, STILL_ATTEMPTS, Tally};
use crate::check::observations::Answer;
use crate::plan::Target;

/// Number of requests to a cluster that has to work, over all its servers.
const PROGRESS_ATTEMPTS: usize = 150;

/// Duration of these requests.
const PROGRESS_SPAN: Duration = Duration::from_secs(3);

/// Pause between two requests to a server that must not answer.
const STILL_EVERY: Duration = Duration::from_millis(50);

/// Number of jobs that probes write, so that they do not fill the state.
const NAMES: usize = 40;

#[derive(Debug)]
struct Probe {
    wanted: Expectation,
    hosts: Vec<usize>,
    since: Mono,
    made: usize,
    wants: usize,
    every: Duration,
    tallies: BTreeMap<usize, Tally>,
    /// Number of processes that had started before.
    starts: u64,
    /// The same when the plan's next fault came, or one ended. Later starts and answers say nothing
    /// about the time before.
    starts_over: Option<u64>,
    judged_at: Option<Mono>,
}

/// All probes of a run, and how often each kind was evaluated.
#[derive(Debug, Default)]
pub(super) struct Probes {
    all: Vec<Probe>,
}

impl Probes {
    /// Returns whether a probe is still in progress.
    pub(super) fn is_busy(&self) -> bool {
        self.all.iter().any(|probe| probe.judged_at.is_none())
    }

    /// Returns whether other servers, which may have worked, had a probe at the same time.
    fn works_elsewhere(&self, than: usize) -> bool {
        let since = self.all[than].since;
        let may_work = |wanted| {
            !matches!(wanted, Expectation::Still | Expectation::Full | Expectation::ReadOnly)
        };
        let meanwhile = |probe: &Probe| probe.judged_at.is_none_or(|at| at > since);
        let works = |probe: &Probe| may_work(probe.wanted) && meanwhile(probe);
        self.all.iter().enumerate().any(|(at, probe)| at != than && works(probe))
    }
}

impl Sim {
    pub(super) fn begin_probe(&mut self, wanted: Expectation, targets: &[Target]) {
        let hosts: Vec<usize> = targets.iter().map(|&target| self.target(target)).collect();
        let (wants, every) = match wanted {
            Expectation::Still
            | Expectation::Full
            | Expectation::ReadOnly
            | Expectation::Writes => (STILL_ATTEMPTS * hosts.len(), STILL_EVERY / count(&hosts)),
            Expectation::Progress | Expectation::Either => {
                let each = u32::try_from(PROGRESS_ATTEMPTS).expect("a small number");
                (PROGRESS_ATTEMPTS, PROGRESS_SPAN / each)
            }
        };
        let (since, starts) = (self.since_begin(), self.totals.starts);
        let tallies = BTreeMap::new();
        let probe = Probe {
            wanted,
            hosts,
            since,
            made: 0,
            wants,
            every,
            tallies,
            starts,
            starts_over: None,
            judged_at: None,
        };
        if wanted == Expectation::Still {
            probe.hosts.iter().for_each(|&host| self.ask_for_leader(host));
        }
        self.probes.all.push(probe);
        self.after(Duration::ZERO, Event::Probe(self.probes.all.len() - 1));
    }

    /// A server without a quorum must not name a leader once its lease is over.
    fn ask_for_leader(&mut self, index: usize) {
        self.own_checks.compared("stands still", 1);
        self.ask(Requester::Leaderless, index, |_, _| Request::Status);
    }

    pub(super) fn status_answered(&mut self, index: usize, answer: &Answer) {
        let Answer::Reply(Reply::Status(status)) = answer else { return };
        if let Some(leader) = &status.leader {
            let text = format!("n{} has no quorum, but names {leader} as the leader", index + 1);
            self.violated("stands still", &text);
        }
    }

    pub(super) fn on_probe(&mut self, number: usize) {
        let probe = &mut self.probes.all[number];
        if probe.made == probe.wants {
            return self.judge(number);
        }
        let made = probe.made;
        probe.made += 1;
        let via = probe.hosts[made % probe.hosts.len()];
        let every = probe.every;
        let is_last = probe.made == probe.wants;
        let (round, requester) = (made / probe.hosts.len(), Requester::Probe(number));
        match round % 2 {
            0 => self.ask(requester, via, |sim, op| {
                let name = format!("probe-{}", made % NAMES);
                let spec = sim.job(&name, "@manually".to_owned(), op);
                Request::Write(Write::PutJob(Arc::new(spec)))
            }),
            _ => self.ask(requester, via, |_, _| Request::Read(Consistency::Linearizable)),
        }
        let next = if is_last { PATIENCE + Duration::from_millis(100) } else { every };
        self.after(next, Event::Probe(number));
    }

    /// The plan changes something about the machines: see [`Probe::starts_over`].
    pub(super) fn something_befalls(&mut self) {
        for probe in self.probes.all.iter_mut().filter(|probe| probe.judged_at.is_none()) {
            probe.starts_over.get_or_insert(self.totals.starts);
        }
    }

    pub(super) fn probe_answered(
        &mut self,
        number: usize,
        via: usize,
        is_write: bool,
        answer: &Answer,
    ) {
        let is_full = matches!(answer, Answer::Reply(Reply::Failed(RequestError::DiskFull(text)))
            if self.names_a_full_disk(text));
        let probe = &mut self.probes.all[number];
        let is_late = probe.wanted == Expectation::Progress && probe.starts_over.is_some();
        let tally = probe.tallies.entry(via).or_default();
        let of = match answer {
            Answer::Reply(Reply::Failed(
                RequestError::Unknown | RequestError::UnknownDiskFull(_),
            ))
            | Answer::Lost => &mut tally.unknown,
            Answer::Reply(Reply::Failed(_)) if is_full => &mut tally.full,
            Answer::Reply(Reply::Failed(_)) | Answer::Unheard => &mut tally.refused,
            Answer::Silence => &mut tally.silent,
            Answer::Reply(_) if is_late => &mut tally.late,
            Answer::Reply(_) if is_write => &mut tally.written,
            Answer::Reply(_) => &mut tally.read,
        };
        *of += 1;
    }

    fn judge(&mut self, number: usize) {
        let works_elsewhere = self.probes.works_elsewhere(number);
        let was_paused = self.pauses.cluster_since(self.probes.all[number].since);
        let hosts = &self.probes.all[number].hosts;
        let can_start = !was_paused && self.agents_work(hosts) && !self.survivors_fill_tick(hosts);
        let (now, starts) = (self.since_begin(), self.totals.starts);
        let probe = &mut self.probes.all[number];
        probe.judged_at = Some(now);
        let wanted = probe.wanted;
        let starts_over = probe.starts_over.filter(|_| wanted == Expectation::Progress);
        let starts = starts_over.unwrap_or(starts);
        let probed = ProbeResult {
            wanted,
            hosts: &probe.hosts,
            since: probe.since,
            made: probe.made,
            tallies: &probe.tallies,
            started: starts - probe.starts,
            can_start,
            works_elsewhere,
        };
        let complaints = probed.complaints();
        self.own_checks.compared("answers", 1);
        if let Some(checker) = wanted.checker() {
            self.own_checks.compared(checker, 1);
        }
        for (checker, text) in complaints {
            self.violated(checker, &text);
        }
    }
}

impl Sim {
    /// Returns whether a rejection names a server whose disk is full.
    fn names_a_full_disk(&self, text: &str) -> bool {
        self.machines.iter().enumerate().any(|(index, machine)| {
            machine.disk_faults.is_full
                && text.starts_with(&format!("server n{} cannot write", index + 1))
        })
    }

    /// Returns whether one of these servers knows of so many executions of [`TICK`] that cannot be
    /// ended that they fill the job's limit of active executions. Its runs are then skipped.
    fn survivors_fill_tick(&self, hosts: &[usize]) -> bool {
        let nodes = hosts.iter().filter_map(|&host| self.machines[host].host.as_ref());
        nodes.filter(|it| it.is_at_rest()).filter_map(|it| it.view().state()).any(|state| {
            let survivors = state.survivors().filter(|it| it.job.as_str() == TICK).count();
            survivors >= limit(Limit::OpenPerJob, usize::MAX)
        })
    }

    /// Returns whether all agents run, have free disks and are reached by these servers and by
    /// the leader. Without agents, servers run the jobs.
    fn agents_work(&self, hosts: &[usize]) -> bool {
        let servers = self.options.servers;
        (servers..servers + self.options.agents).all(|agent| {
            let machine = &self.machines[agent];
            let cut = |&host: &usize| {
                // Agents dial servers, so they cannot reach one whose name has its old address.
                self.net.is_cut(host, agent)
                    || self.net.is_cut(agent, host)
                    || self.machines[host].address.is_stale()
            };
            let is_ill = machine.is_paused
                || machine.is_expelled
                || machine.disk_faults.is_full
                || machine.disk_faults.hangs;
            machine.host.is_some() && !is_ill && !hosts.iter().chain(&self.leader()).any(cut)
        })
    }
}

fn count(hosts: &[usize]) -> u32 {
    u32::try_from(hosts.len()).expect("a small number").max(1)
}
