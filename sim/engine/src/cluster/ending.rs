//! The end of a run: the plan is over and all faults are healed. All servers have to reach the same
//! state in time. Then the checkers look at the result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::codec::record::Recovered;
use cronclave_core::history::query::{Order, Query, Select, Sort};
use cronclave_core::id::{LogIndex, NodeId};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::node::config::NodeRole;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::{Event, Sim};
use crate::check::cluster::protocol::is_majority;
use crate::check::cluster::time_bounds::service;
use crate::check::exemptions::Exemption;
use crate::check::observations::FinalState;
use crate::plan::{Action, Setting};

/// Interval between two checks.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The least duration, so that the last results are recorded and states are compared.
const SETTLES_MIN: Duration = Duration::from_secs(3);

/// Servers that do not agree after this time never will.
const SETTLES_MAX: Duration = Duration::from_secs(60);

/// After this time, servers need not have applied the same entry. In a busy cluster that may never
/// be the case.
const TOGETHER_MAX: Duration = Duration::from_secs(15);

/// If the cluster's clock is further off than this, the leader sets it.
const CLOCK_OFF_MAX: Duration = Duration::from_secs(3);

/// The execution history of one server, with the last entry that it includes.
type Rows = (Option<LogIndex>, Vec<Arc<Execution>>);

/// The state of this check.
#[derive(Debug, Default)]
pub(super) struct EndChecks {
    since: Option<Mono>,
    /// Whether faults have prevented the bootstrap until the end of the plan.
    was_blocked: bool,
    states: BTreeMap<usize, State>,
    histories: BTreeMap<usize, Rows>,
}

impl Sim {
    pub(super) fn on_settle(&mut self) {
        if self.end_checks.since.is_none() {
            // The plan may have left faults. The end is judged without any.
            self.correct_bootstrap_expect();
            self.end_checks.was_blocked = self.checkers.committed().is_none();
            self.act(&Action::HealAll);
            self.facts.on_fault(self.now);
        }

        let since = *self.end_checks.since.get_or_insert(self.now);
        self.is_settling = true;
        let passed = self.now.saturating_since(since);
        self.repair_members(passed);
        let missing = self.what_is_missing(passed);
        match missing {
            None => self.is_over = true,
            // Such a run has no final state to check.
            Some(_)
                if passed >= SETTLES_MAX
                    && Exemption::QuorumLostForGood.allows(self.needs_recovery()) =>
            {
                (self.is_over, self.is_watched) = (true, false);
            }
            Some(missing) if passed >= SETTLES_MAX => {
                self.violated("settles", &format!("{SETTLES_MAX:?} after the end {missing}"));
                self.is_over = true;
            }
            Some(_) => self.after(LOOK_EVERY, Event::Settle),
        }
        if self.is_over {
            self.own_checks.compared("settles", 1);
            self.check(|it, _, sink| sink.compared("spins", it.busy_loops.compared()));
            self.own_checks.compared("levels", 1);
            self.judge_workload();
            if self.is_watched {
                self.check_histories(&self.members());
                self.check(|_, view, sink| service::on_end(view, sink));
            }
            self.begin_disaster();
        }
    }

    /// More servers than `bootstrap-expect` refuse to bootstrap, until an operator corrects it.
    fn correct_bootstrap_expect(&mut self) {
        let servers = self.options.servers;
        if (1..servers).contains(&self.options.bootstrap_expect) && self.checkers.terms_led() == 0 {
            let bootstrap_expect =
                self.machines[..servers].iter().filter(|it| !it.has_left).count() as u32;
            for host in 0..servers {
                self.exit(host, "its bootstrap-expect is corrected");
                self.machines[host].config.role = NodeRole::Server { bootstrap_expect };
            }
        }
    }

    /// A run with almost no successful requests has tested almost nothing. That is a violation
    /// unless there was no cluster yet.
    fn judge_workload(&mut self) {
        self.own_checks.compared("workload", 1);
        if !self.clients.is_enough() && !self.end_checks.was_blocked {
            let counts = self.counts();
            self.violated("workload", &format!("too few requests succeeded: {counts:?}"));
        }
        if self.layer.complains_of(self.options.seed) {
            self.violated("canary", "the planted checker complains");
        }
    }

    /// Does what is left to an operator: upgrades servers that the cluster rejects as too old, and
    /// starts those again that have left too early.
    fn repair_members(&mut self, passed: Duration) {
        for host in self.members() {
            // A removal, a failed sync or a new level can still stop a server.
            let was_unwanted = self.cluster_checkers().member_requests.was_unwanted(host);
            let machine = &self.machines[host];
            let halts = [machine.sync_failed, machine.was_too_old];
            if was_unwanted || halts.contains(&Some(machine.boots)) {
                self.boot(host);
            }
            if self.view().is_too_old(host) {
                self.exit(host, "it is upgraded");
                self.machines[host].configure(Setting::Level(Level::KNOWN.0));
                self.boot(host);
            }
        }
        // A bootstrap needs all founders, and a wiped server cannot give up its former vote.
        let is_blocked = passed >= TOGETHER_MAX
            && (self.checkers.terms_led() == 0 || self.has_voter_without_disk());
        for host in (0..self.options.servers).filter(|_| is_blocked) {
            if self.machines[host].has_left && self.machines[host].host.is_none() {
                self.machines[host].has_left = false;
                self.boot(host);
            }
        }
    }

    /// Returns whether lost disks and cut logs together exceed the failure tolerance. The manual
    /// leaves that to an operator. The removal of a dead server lowers that tolerance.
    fn needs_recovery(&self) -> bool {
        let members = self.members();
        let mut hosts = members.iter().filter_map(|it| self.machines[*it].host.as_ref());
        let configs = self.checkers.committed_configs_since(self.checkers.committed());
        let has_shrunk_too_far = configs.iter().flat_map(|it| &it.halves).any(|voters| {
            voters.len() < self.options.servers && !is_majority(voters, |id| self.has_disk(id))
        });
        (has_shrunk_too_far || hosts.any(|host| host.status().doubt.is_some()))
            && self.has_voter_without_disk()
            && !self.view().has_quorum(&members)
    }

    fn has_disk(&self, id: NodeId) -> bool {
        self.machines.iter().any(|it| it.config.id() == id)
    }

    pub(super) fn has_voter_without_disk(&self) -> bool {
        let mut hosts = self.members().into_iter().filter_map(|it| self.machines[it].host.as_ref());
        hosts.any(|host| host.status().voters.iter().any(|id| !self.has_disk(*id)))
    }

    /// Returns the servers that have to run at the end.
    fn members(&self) -> Vec<usize> {
        let is_member = |&host: &usize| {
            let machine = &self.machines[host];
            self.options.is_server(host) && machine.boots > 0 && !machine.has_left
        };
        (0..self.machines.len()).filter(is_member).collect()
    }

    /// Returns what is not yet as it has to be at the end. Collects states and histories when
    /// everything is.
    fn what_is_missing(&mut self, passed: Duration) -> Option<String> {
        if !self.clients_rest() || self.probes.is_busy() {
            return Some("requests have no answer".to_owned());
        }
        let members = self.members();
        let mut ids = std::collections::BTreeSet::new();
        for &index in &members {
            let name = index + 1;
            let Some(host) = &self.machines[index].host else {
                return Some(format!("n{name} does not run"));
            };
            let status = host.status();
            if status.leader.is_none() {
                return Some(format!("n{name} knows no leader"));
            }
            if status.is_joint {
                return Some(format!("n{name} is in a joint configuration"));
            }
            if status.doubt.is_some() {
                return Some(format!("n{name} does not know whether its log is complete"));
            }
            if let Some(file) = host.sending.first() {
                return Some(format!("n{name} keeps {file:?} open, though no transfer uses it"));
            }
            ids.insert(host.id);
        }
        for &index in &members {
            let Some(host) = &self.machines[index].host else { continue };
            let status = host.status();
            if *status.voters != ids {
                let voters = status.voters.len();
                let name = index + 1;
                return Some(format!("n{name} knows {voters} voters, not the {}", ids.len()));
            }
        }
        if let Some(damage) = members.iter().find_map(|host| self.unrepaired(*host)) {
            return Some(damage);
        }
        if let Some(overdue) = self.checkers.overdue(self.since_begin(), self.wall()) {
            return Some(overdue);
        }
        self.take_states(&members, passed)
    }

    fn take_states(&mut self, members: &[usize], passed: Duration) -> Option<String> {
        let applied: Vec<Option<LogIndex>> = members
            .iter()
            .map(|&index| self.machines[index].host.as_ref()?.status().applied)
            .collect();
        if passed < SETTLES_MIN {
            return Some("the last results may not be recorded".to_owned());
        }
        let together = applied.windows(2).all(|pair| pair[0] == pair[1]);
        if passed < TOGETHER_MAX && !together {
            return Some("not all servers have applied the same entry".to_owned());
        }
        if passed < TOGETHER_MAX {
            // All states together, or none.
            self.end_checks.states.clear();
            self.end_checks.histories.clear();
        }
        for &index in members {
            let Some(host) = &self.machines[index].host else { continue };
            let Some(state) = host.view().state() else { continue };
            // The tokens and roles of a state are compared with the last ones that were reported.
            if self.end_checks.states.get(&index).is_some_and(|it| it.access() == state.access()) {
                continue;
            }
            if let Some(wrong) = self.wrong_clock(&state) {
                return Some(wrong);
            }
            if !host.archive.is_idle() {
                return Some(format!("the history of n{} is not up to date", index + 1));
            }
            match self.rows(index, &state) {
                Ok(rows) => {
                    self.end_checks.histories.insert(index, (state.applied(), rows));
                    self.end_checks.states.insert(index, state);
                }
                Err(reason) => return Some(reason),
            }
        }
        None
    }

    /// Checks the cluster's clock. All machines have the right time by now, and the cluster, too:
    /// its last entry is at most as old as the job `tick` allows. An older version does not know
    /// the entry that sets the clock back.
    fn wrong_clock(&self, state: &State) -> Option<String> {
        if state.level() < Level(2) {
            return None;
        }
        let (stamp, wall) = (state.last_stamp(), self.wall());
        let (ahead, behind) = (stamp.saturating_since(wall), wall.saturating_since(stamp));
        let rests = Duration::from_secs(self.clients.tick_secs().into());
        let is_old = self.clients.has_tick() && behind > CLOCK_OFF_MAX + rests * 2;
        let is_wrong = ahead > CLOCK_OFF_MAX || is_old;
        is_wrong.then(|| format!("the cluster's clock shows {stamp}, but the time is {wall}"))
    }

    /// Returns the history of all jobs on one server.
    fn rows(&self, index: usize, state: &State) -> Result<Vec<Arc<Execution>>, String> {
        let store = self.machines[index].store();
        let store = store.ok_or_else(|| format!("n{} has no history", index + 1))?;
        let mut rows = Vec::new();
        for job in state.jobs() {
            let (mut skip, mut total) = (0, 1);
            while skip < total {
                let select = Select::Part {
                    sort: Sort::Id,
                    order: Order::Ascending,
                    skip,
                    limit: u64::MAX,
                    output_len_max: 64,
                };
                let query = Query { job: job.spec.name.clone(), open: Vec::new(), select };
                let page = store.page(&query).map_err(|error| {
                    format!("the history of n{} cannot be read: {error}", index + 1)
                })?;
                (skip, total) = (skip + page.rows.len().max(1) as u64, page.total);
                rows.extend(page.rows);
            }
        }
        Ok(rows)
    }

    /// Returns the final state of the simulation.
    pub(crate) fn ending(&mut self) -> FinalState {
        if let Some(ending) = self.disaster.as_mut().and_then(|it| it.ending.take()) {
            return ending;
        }
        let disks = self.machines.iter().enumerate();
        let disks: BTreeMap<usize, Recovered> = disks
            .filter_map(|(index, machine)| Some((index, machine.read_disk_without_power()?)))
            .collect();
        let lost = self.machines.iter().enumerate().filter(|(_, machine)| machine.lost_disks > 0);
        let lost_disks: BTreeMap<usize, u32> =
            lost.map(|(index, machine)| (index, machine.lost_disks)).collect();
        let servers = self.options.servers;
        let lost_servers = lost_disks.keys().filter(|&&host| host < servers).count();
        if self.checkers.may_histories_differ() {
            self.end_checks.histories.clear();
        }
        FinalState {
            at: self.since_begin(),
            wall: self.wall(),
            disks,
            may_lose: lost_servers > servers - (servers / 2 + 1),
            lost_disks,
            states: std::mem::take(&mut self.end_checks.states),
            histories: std::mem::take(&mut self.end_checks.histories),
        }
    }
}
