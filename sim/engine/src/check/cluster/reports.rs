//! The checker `reports`: what nodes report comes true.
//!
//! It gets the status and the members that an operator reads from each node that is well. The
//! problems follow from them. A report may be out of date, but must not contradict the machines
//! for long.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::dispatch::output;
use cronclave_core::id::{LogIndex, NodeId};
use cronclave_core::node::problems::{self, Known, Upkeep};
use cronclave_core::node::request::{
    Member, MemberStatus, NodeStatus, RaftRole, Reply, RequestError,
};
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::health::RECOVERY;
use super::sink::Sink;
use super::stopwatches::Stopwatches;
use super::time_bounds::promptness::{calm_since, check_calm};
use super::tolerance::{Tolerance, counted_by};
use super::view::{Machine, View};
use crate::check::observations::{Answer, OpId};
use crate::words::host_name;

const CHECKER: &str = "reports";

/// Time for a report to follow a cluster that has recovered.
const LAG: Duration = Duration::from_secs(4);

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
pub(crate) struct Reports {
    /// The last status of each node, with the number of processes that it had then.
    statuses: BTreeMap<usize, (NodeStatus, usize)>,
    members: BTreeMap<usize, Vec<Member>>,
    /// The open requests for outputs, each with its position, and with whether it has to go to a
    /// node that has left, or whose version does not send outputs.
    outputs: BTreeMap<OpId, (usize, bool)>,
    /// The errors in the last reports, each with its machine.
    untruths: Stopwatches<(usize, String)>,
    /// The last entry that each learner had applied, and when one last came closer to the leader.
    learners: BTreeMap<usize, Option<LogIndex>>,
    caught_up_at: Mono,
    pub(crate) tolerance: Tolerance,
}

impl Reports {
    /// Judges the answers that the operator has got since the last call.
    pub(crate) fn check(&mut self, view: &View<'_>, sink: &mut Sink) {
        let statuses = std::mem::take(&mut self.statuses);
        let members = std::mem::take(&mut self.members);
        self.follow_learners(view);
        self.tolerance.note_claims(view, statuses.iter().map(|(host, it)| (*host, &it.0)));
        let mut untruths = Vec::new();
        for (host, (status, processes)) in &statuses {
            let Some(members) = members.get(host).filter(|_| view.is_well(*host)) else { continue };
            sink.compared(CHECKER, 1);
            let mut wrong = wrong_members(view, *host, status, members);
            wrong.extend(wrong_problems(view, *host, status, members));
            wrong.extend((status.running != *processes).then(|| "miscounts its runs".to_owned()));
            untruths.extend(wrong.into_iter().map(|text| (*host, text)));
        }
        let changed = view.facts.changed.max(self.caught_up_at);
        for ((host, wrong), since) in self.untruths.run_only(view.now, untruths) {
            if since.max(changed) + RECOVERY * view.slowness() + LAG < view.now {
                let (name, status, members) =
                    (host_name(host), &statuses[&host].0, &members[&host]);
                sink.violated(CHECKER, &format!("{name} {wrong}: {status:?}, {members:?}"));
            }
        }
    }

    /// Removes the members that a node has listed last.
    pub(crate) fn take_members(&mut self, host: usize) -> Vec<Member> {
        self.members.remove(&host).unwrap_or_default()
    }

    /// The operator asks the server on `via` for the output of a process on `host`.
    pub(crate) fn on_output_asked(
        &mut self,
        view: &View<'_>,
        (op, via): (OpId, usize),
        host: usize,
        from: usize,
    ) {
        if calm_since(view).is_some() && view.machine(via).node.is_some() {
            let is_too_old = via != host && view.machine(host).level < Level::RULES;
            // A process that cannot be ended outlives a node that leaves.
            let is_gone = view.machine(host).has_left && view.machine(host).node.is_none();
            self.outputs.insert(op, (from, is_too_old || is_gone));
        }
    }

    /// Notes that a learner is catching up. Until it votes, the cluster has not recovered.
    fn follow_learners(&mut self, view: &View<'_>) {
        let before = std::mem::take(&mut self.learners);
        let Some(leader) = view.leader().and_then(|it| view.status_of(it)) else { return };
        let (hosts, committed) = (leader.learners.iter(), leader.committed);
        let hosts = hosts.filter_map(|id| view.host_with_id(*id));
        let now: BTreeMap<_, _> =
            hosts.filter_map(|it| Some((it, view.status_of(it)?.applied))).collect();
        if now
            .iter()
            .any(|(host, applied)| before.get(host) < Some(applied) && *applied < committed)
        {
            self.caught_up_at = view.now;
        }
        self.learners = now;
    }

    /// The operator has got an answer. Each process has the output `written`.
    pub(crate) fn on_answer(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        (op, via): (OpId, usize),
        written: &str,
        answer: &Answer,
    ) {
        if let Some((from, is_unavailable)) = self.outputs.remove(&op) {
            let is_right = |answer: &output::Answer| match answer {
                output::Answer::Part(part) => part.bytes == written.as_bytes()[from..],
                output::Answer::Absent => true,
                output::Answer::Busy => false,
            };
            let holds = if is_unavailable {
                matches!(answer, Answer::Reply(Reply::Failed(RequestError::OutputUnavailable(_))))
            } else {
                matches!(answer, Answer::Reply(Reply::Output(it)) if is_right(it))
            };
            // A server that dies with the request is the first thing that is wrong.
            if !holds && !matches!(answer, Answer::Lost) {
                check_calm(view, sink, view.now, || {
                    format!("the output from byte {from} is {answer:?}")
                });
            }
        } else if let Answer::Reply(Reply::Status(status)) = answer {
            // A node also counts the processes of its last start that it cannot end.
            let own = view.processes(via).iter().filter(|it| it.is_own || it.is_watched).count();
            self.statuses.insert(via, (NodeStatus::clone(status), own));
        } else if let Answer::Reply(Reply::Members(members)) = answer {
            self.members.insert(via, members.clone());
        }
    }
}

/// Returns what is wrong with the leader and the members that a node in service reports.
fn wrong_members(
    view: &View<'_>,
    host: usize,
    status: &NodeStatus,
    members: &[Member],
) -> Vec<String> {
    let leader =
        view.leader().filter(|it| view.facts.health.serves(*it) && view.facts.health.serves(host));
    let Some(leader) = leader else { return Vec::new() };
    let voters = voters_of(view, leader);
    let mut wrong = Vec::new();
    let name = &view.machine(leader).config.name;
    if status.leader.as_ref() != Some(name) || status.is_leader != (host == leader) {
        wrong.push(format!("does not name {name} as the leader"));
    }
    let hangs = |it: Machine<'_>| it.disk.hangs || it.node.is_some_and(|it| it.has_blocked_thread);
    let hanging = counted_by(view, status).into_iter().filter(|it| hangs(view.machine(*it)));
    wrong.extend(hanging.map(|it| format!("counts on {}, whose disk hangs", host_name(it))));
    let state = view.machine(leader).node.and_then(|node| node.state());
    // Agents have sessions only with servers.
    let sees = |other: &usize| status.server || view.options.is_server(*other);
    for other in view.hosts().filter(sees).filter(|it| !view.machine(*it).is_copy) {
        let (machine, name) = (view.machine(other), host_name(other));
        let listed = members.iter().find(|member| member.name == machine.config.name);
        let is_alive = listed.is_some_and(|member| member.status == MemberStatus::Alive);
        let role = match voters.contains(&machine.config.id()) {
            true if other == leader => RaftRole::Leader,
            true => RaftRole::Voter,
            false => RaftRole::None,
        };
        if view.facts.health.serves(other) && !is_alive {
            wrong.push(format!("does not list {name} as alive"));
        } else if view.facts.health.serves(other)
            && status.server
            && listed.is_some_and(|it| it.raft != role)
        {
            wrong.push(format!("does not list {name} as {role:?}"));
        } else if machine.node.is_none() && is_alive {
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

fn voters_of(view: &View<'_>, host: usize) -> BTreeSet<NodeId> {
    let node = view.machine(host).node;
    node.map(|node| BTreeSet::clone(&node.status().voters)).unwrap_or_default()
}

/// Returns the problems that a node reports without cause, and those that it hides.
fn wrong_problems(
    view: &View<'_>,
    host: usize,
    status: &NodeStatus,
    members: &[Member],
) -> Vec<String> {
    let machine = view.machine(host);
    let state = machine.node.and_then(|node| node.state());
    let (upkeep, now) = (&Upkeep::default(), machine.clock.now(view.now).wall);
    let found = problems::find(&Known { status, members, state: state.as_ref(), upkeep, now });
    let has = |name: &str| found.iter().any(|problem| problem.name == name);
    let mut causes = causes(view, host);
    if let Some(state) = &state {
        causes.push(("paused", state.pauses().of_cluster().is_some()));
        causes.push(("notifications_fail", state.outlets().any(|it| it.1.trouble.is_some())));
    }
    if view.facts.health.whole_since.is_some() {
        causes.extend(OF_FAULTS.map(|name| (name, false)));
        // A node that has replaced another one under its name is no namesake.
        if !view.has_old_servers() && view.machines().all(|it| !it.had_copy) {
            causes.push(("name_taken", false));
        }
    }
    let wrong = causes.into_iter().filter(|(name, is_so)| has(name) != *is_so);
    wrong
        .map(|(name, is_so)| format!("{} {name}", if is_so { "hides" } else { "reports" }))
        .collect()
}

/// Returns problems of the machines, each with whether the node on `host` has to report it or
/// must not.
fn causes(view: &View<'_>, host: usize) -> Vec<(&'static str, bool)> {
    let ids = voters_of(view, host);
    let voters = || view.machines().filter(|it| ids.contains(&it.config.id()));
    let running = voters().filter(|it| it.node.is_some()).count();
    if !view.facts.health.serves(host) || ids.is_empty() {
        let is_lost = !ids.is_empty() && running <= ids.len() / 2;
        return Vec::from_iter(is_lost.then_some(("quorum_lost", true)));
    }
    let mut causes = vec![("no_leader", false), ("quorum_lost", false)];
    causes.extend((running < ids.len()).then_some(("server_missing", true)));
    let has_refused = |it: Machine<'_>| {
        let is_linked =
            view.host_with_id(it.config.id()).is_some_and(|it| view.is_linked(it, host));
        is_linked && it.refused_snapshot_at.is_some_and(|at| view.now < at + REFUSED_FOR)
    };
    causes.extend(voters().any(has_refused).then_some(("disk_full", true)));
    let is_off = |it: &Machine<'_>| it.clock.off(view.now) > CLOCK_OFF;
    if view.loss() == 0 && are_linked(view, voters().map(|it| it.config.id())) {
        let is_one = voters().filter(is_off).count() == 1 && running == ids.len();
        causes.extend((is_one && running >= 3).then_some(("clock_off", true)));
    }
    if view.facts.health.whole_since.is_some() && voters().all(|it| !it.holds_level) {
        let levels: BTreeSet<Level> = voters().map(|it| it.level).collect();
        causes.push(("upgrade_unfinished", levels.len() > 1));
    }
    causes
}

/// Returns whether these nodes reach each other, and none is paused or has a bad disk.
fn are_linked(view: &View<'_>, nodes: impl Iterator<Item = NodeId>) -> bool {
    let hosts: Vec<usize> = nodes.filter_map(|id| view.host_with_id(id)).collect();
    hosts.iter().all(|a| {
        let (machine, disk) = (view.machine(*a), view.machine(*a).disk);
        !(machine.is_paused || machine.has_stale_address || disk.blocks_a_file || disk.slow > 0)
            && hosts.iter().all(|b| view.is_linked(*a, *b))
    })
}
