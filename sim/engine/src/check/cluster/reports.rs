//! An operator who watches the nodes, and the checker `reports`: what nodes report comes true.
//!
//! Once a second, each node that is well is asked for its status and its members, from which its
//! problems follow. A report may be out of date, but must not contradict the machines for long.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::dispatch::output::{self, Patience, Position, Question};
use cronclave_core::id::{LogIndex, NodeId};
use cronclave_core::node::problems::{self, Known, Upkeep};
use cronclave_core::node::request::{
    Member, MemberStatus, NodeStatus, RaftRole, Reply, Request, RequestError,
};
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::Sim;
use super::clients::Requester;
use super::health::RECOVERY;
use super::job_processes::OUTPUT;
use super::machine::{Machine, host_name};
use crate::check::observations::{Answer, OpId};
use crate::clock::MONO_BEGIN;

const CHECKER: &str = "reports";

/// Time for a report to follow a cluster that has recovered.
const LAG: Duration = Duration::from_secs(4);

/// The operator watches this long after a machine or a link has changed.
const WATCH: Duration = Duration::from_secs(90);

/// A server that has had no room for a snapshot refuses the next one within this time, or has room.
const REFUSED_FOR: Duration = Duration::from_secs(12);

/// A clock that is off by this much has to be reported.
const CLOCK_OFF: Duration = Duration::from_secs(10);

/// The problems that a cluster has only if something is wrong with its machines or links.
const OF_FAULTS: [&str; 18] = [
    "clock_off",
    "disk_full",
    "disk_stalled",
    "history_behind",
    "limit_reached",
    "log_in_doubt",
    "no_leader",
    "not_founded",
    "overloaded",
    "peer_port_blocked",
    "quorum_lost",
    "schedule_late",
    "separate_clusters",
    "server_missing",
    "server_without_vote",
    "servers_differ",
    "stopping",
    "storage_unchecked",
];

/// The reports that the operator has read, and the errors in them.
#[derive(Debug, Default)]
pub(super) struct Operator {
    /// The last status of each node, with the number of processes that it had then.
    statuses: BTreeMap<usize, (NodeStatus, usize)>,
    pub(super) members: BTreeMap<usize, Vec<Member>>,
    /// The open requests for outputs, each with its position, and with whether it has to go to a
    /// node whose version does not send outputs.
    outputs: BTreeMap<OpId, (usize, bool)>,
    /// The errors in the last reports, each with the time since which it lasts.
    untruths: BTreeMap<(usize, String), Mono>,
    /// The last entry that each learner had applied, and when one last came closer to the leader.
    learners: BTreeMap<usize, Option<LogIndex>>,
    caught_up_at: Mono,
}

impl Sim {
    /// Judges the last answers, and asks again.
    pub(super) fn watch(&mut self) {
        let statuses = std::mem::take(&mut self.operator.statuses);
        let members = std::mem::take(&mut self.operator.members);
        let before = std::mem::take(&mut self.operator.untruths);
        self.follow_learners();
        let changed = self.failover.changed.max(self.operator.caught_up_at);
        self.note_claims(statuses.iter().map(|(host, (status, _))| (*host, status)));
        for (host, (status, processes)) in &statuses {
            let Some(members) = members.get(host).filter(|_| self.is_well(*host)) else { continue };
            self.own_checks.compared(CHECKER, 1);
            let mut wrong = self.wrong_members(*host, status, members);
            wrong.extend(self.wrong_problems(*host, status, members));
            wrong.extend((status.running != *processes).then(|| "miscounts its runs".to_owned()));
            for key in wrong.into_iter().map(|text| (*host, text)) {
                let since = before.get(&key).copied().unwrap_or(self.now);
                if since.max(changed) + RECOVERY * self.slowness() + LAG < self.now {
                    let text = format!("{} {}: {status:?}, {members:?}", host_name(*host), key.1);
                    self.violated(CHECKER, &text);
                }
                self.operator.untruths.insert(key, since);
            }
        }
        if self.now >= self.end || self.now > self.failover.changed.max(MONO_BEGIN) + WATCH {
            return;
        }
        for host in 0..self.machines.len() {
            if self.is_well(host) {
                self.ask(Requester::Operator, host, |_, _| Request::Members);
                self.ask(Requester::Operator, host, |_, _| Request::Status);
            }
        }
        self.follow_output();
    }

    /// Notes that a learner is catching up. Until it votes, the cluster has not recovered.
    fn follow_learners(&mut self) {
        let before = std::mem::take(&mut self.operator.learners);
        let Some(leader) = self.leader().and_then(|it| self.status_of(it)) else { return };
        let (hosts, committed) = (leader.learners.iter(), leader.committed);
        let hosts = hosts.filter_map(|id| self.host_with_id(*id));
        let now: BTreeMap<_, _> =
            hosts.filter_map(|it| Some((it, self.status_of(it)?.applied))).collect();
        if now
            .iter()
            .any(|(host, applied)| before.get(host) < Some(applied) && *applied < committed)
        {
            self.operator.caught_up_at = self.now;
        }
        self.operator.learners = now;
    }

    /// Asks some server for the output of some process.
    fn follow_output(&mut self) {
        let host = self.draws.admin.index(self.machines.len());
        let Some(&execution) = self.machines[host].processes.keys().next_back() else { return };
        let (node, via) = (self.machines[host].config.id(), self.some_server());
        let from = self.draws.admin.index(OUTPUT.len());
        let question =
            Question { execution, from: Position::Byte(from as u64), patience: Patience::AtOnce };
        self.ask(Requester::Operator, via, |sim, op| {
            if sim.calm_since().is_some() && sim.machines[via].host.is_some() {
                let is_too_old = via != host && sim.machines[host].level < Level::RULES;
                sim.operator.outputs.insert(op, (from, is_too_old));
            }
            Request::Output { node, question }
        });
    }

    pub(super) fn operator_answered(&mut self, op: OpId, via: usize, answer: &Answer) {
        if let Some((from, is_too_old)) = self.operator.outputs.remove(&op) {
            let is_right = |answer: &output::Answer| match answer {
                output::Answer::Part(part) => part.bytes == OUTPUT.as_bytes()[from..],
                output::Answer::Absent => true,
                output::Answer::Busy => false,
            };
            let holds = if is_too_old {
                matches!(answer, Answer::Reply(Reply::Failed(RequestError::OutputUnavailable(_))))
            } else {
                matches!(answer, Answer::Reply(Reply::Output(it)) if is_right(it))
            };
            // A server that dies with the request is the first thing that is wrong.
            if !holds && !matches!(answer, Answer::Lost) {
                self.check_calm(self.now, || format!("the output from byte {from} is {answer:?}"));
            }
        } else if let Answer::Reply(Reply::Status(status)) = answer {
            let machine = &self.machines[via];
            let own = machine.processes.values().filter(|it| it.life == machine.life).count();
            self.operator.statuses.insert(via, (NodeStatus::clone(status), own));
        } else if let Answer::Reply(Reply::Members(members)) = answer {
            self.operator.members.insert(via, members.clone());
        }
    }

    /// Returns what is wrong with the leader and the members that a node in service reports.
    fn wrong_members(&self, host: usize, status: &NodeStatus, members: &[Member]) -> Vec<String> {
        let leader = self.leader().filter(|it| self.health.serves(*it) && self.health.serves(host));
        let Some(leader) = leader else { return Vec::new() };
        let voters = self.voters_of(leader);
        let mut wrong = Vec::new();
        let name = &self.machines[leader].config.name;
        if status.leader.as_ref() != Some(name) || status.is_leader != (host == leader) {
            wrong.push(format!("does not name {name} as the leader"));
        }
        let hangs = |it: &Machine| {
            it.disk_faults.hangs || it.host.as_ref().is_some_and(|it| it.archive.blocked.has_any())
        };
        let hanging = self.counted_by(status).into_iter().filter(|it| hangs(&self.machines[*it]));
        wrong.extend(hanging.map(|it| format!("counts on {}, whose disk hangs", host_name(it))));
        let state = self.machines[leader].host.as_deref().and_then(|node| node.view().state());
        // Agents have sessions only with servers.
        let sees = |other: &usize| status.server || self.options.is_server(*other);
        for other in
            (0..self.machines.len()).filter(sees).filter(|it| !self.machines[*it].is_copy())
        {
            let (machine, name) = (&self.machines[other], host_name(other));
            let listed = members.iter().find(|member| member.name == machine.config.name);
            let is_alive = listed.is_some_and(|member| member.status == MemberStatus::Alive);
            let role = match voters.contains(&machine.config.id()) {
                true if other == leader => RaftRole::Leader,
                true => RaftRole::Voter,
                false => RaftRole::None,
            };
            if self.health.serves(other) && !is_alive {
                wrong.push(format!("does not list {name} as alive"));
            } else if self.health.serves(other)
                && status.server
                && listed.is_some_and(|it| it.raft != role)
            {
                wrong.push(format!("does not list {name} as {role:?}"));
            } else if machine.host.is_none() && is_alive {
                wrong.push(format!("lists {name} as alive"));
            } else if let Some(member) = listed.filter(|it| it.status == MemberStatus::Failed)
                && status.server
                && let Some(node) = state.as_ref().and_then(|it| it.known_node(&member.name))
                && (node.profile.id, node.profile.has_left) == (member.id, true)
            {
                wrong.push(format!("lists {name} as failed, although it has left"));
            }
        }
        wrong
    }

    fn voters_of(&self, host: usize) -> BTreeSet<NodeId> {
        let node = self.machines[host].host.as_deref();
        node.map(|node| BTreeSet::clone(&node.status().voters)).unwrap_or_default()
    }

    /// Returns the problems that a node reports without cause, and those that it hides.
    fn wrong_problems(&self, host: usize, status: &NodeStatus, members: &[Member]) -> Vec<String> {
        let machine = &self.machines[host];
        let state = machine.host.as_deref().and_then(|node| node.view().state());
        let (upkeep, now) = (&Upkeep::default(), machine.clock.now(self.now).wall);
        let found = problems::find(&Known { status, members, state: state.as_ref(), upkeep, now });
        let has = |name: &str| found.iter().any(|problem| problem.name == name);
        let mut causes = self.causes(host);
        if let Some(state) = &state {
            causes.push(("paused", state.pauses().of_cluster().is_some()));
            causes.push(("notifications_fail", state.outlets().any(|it| it.1.trouble.is_some())));
        }
        if self.health.whole_since.is_some() {
            causes.extend(OF_FAULTS.map(|name| (name, false)));
        }
        let wrong = causes.into_iter().filter(|(name, is_so)| has(name) != *is_so);
        wrong
            .map(|(name, is_so)| format!("{} {name}", if is_so { "hides" } else { "reports" }))
            .collect()
    }

    /// Returns problems of the machines, each with whether the node on `host` has to report it or
    /// must not.
    fn causes(&self, host: usize) -> Vec<(&'static str, bool)> {
        let ids = self.voters_of(host);
        let voters = || self.machines.iter().filter(|it| ids.contains(&it.config.id()));
        let running = voters().filter(|it| it.host.is_some()).count();
        if !self.health.serves(host) || ids.is_empty() {
            let is_lost = !ids.is_empty() && running <= ids.len() / 2;
            return Vec::from_iter(is_lost.then_some(("quorum_lost", true)));
        }
        let mut causes = vec![("no_leader", false), ("quorum_lost", false)];
        causes.extend((running < ids.len()).then_some(("server_missing", true)));
        let has_refused = |it: &Machine| {
            let is_linked =
                self.host_with_id(it.config.id()).is_some_and(|it| self.is_linked(it, host));
            is_linked && it.refused_snapshot_at.is_some_and(|at| self.now < at + REFUSED_FOR)
        };
        causes.extend(voters().any(has_refused).then_some(("disk_full", true)));
        let is_off = |it: &&Machine| it.clock.off(self.now) > CLOCK_OFF;
        if self.net.loss() == 0 && self.are_linked(voters().map(|it| it.config.id())) {
            let is_one = voters().filter(is_off).count() == 1 && running == ids.len();
            causes.extend((is_one && running >= 3).then_some(("clock_off", true)));
        }
        if self.health.whole_since.is_some() && voters().all(|it| !it.holds_level) {
            let levels: BTreeSet<Level> = voters().map(|it| it.level).collect();
            causes.push(("upgrade_unfinished", levels.len() > 1));
        }
        causes
    }

    /// Returns whether these nodes reach each other, and none is paused or has a bad disk.
    fn are_linked(&self, nodes: impl Iterator<Item = NodeId>) -> bool {
        let hosts: Vec<usize> = nodes.filter_map(|id| self.host_with_id(id)).collect();
        hosts.iter().all(|a| {
            let (machine, disk) = (&self.machines[*a], self.machines[*a].disk_faults);
            !(machine.is_paused
                || machine.address.is_stale()
                || disk.blocks_a_file()
                || disk.slow > 0)
                && hosts.iter().all(|b| self.is_linked(*a, *b))
        })
    }
}
