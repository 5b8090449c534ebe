//! Tests of which nodes move to a recovered or restored cluster, with real nodes on both sides.

use super::*;
use crate::dispatch::agent::Effect;
use crate::id::ClusterId;
use crate::jobs::access::AccessChange;
use crate::node::io::Identity;
use crate::node::rescue::{refound, rehome};

pub(super) const NEW: ClusterId = ClusterId(77);
const OUTAGE: Duration = Duration::from_secs(11);

/// Returns the certificate of a node.
pub(super) fn proof(bench: &Bench) -> Identity {
    let config = &bench.node.config;
    let (name, is_server) = (config.name.clone(), config.is_server());
    Identity { name, is_server, issued: Some(START), team: None }
}

/// Opens a session on which each node has shown one of `proofs`.
pub(super) fn connect(session: u64, mut nodes: [&mut Bench; 2], proofs: [Option<Identity>; 2]) {
    let (session, remote) = (SessionId(session), SocketAddr::from(([10, 0, 0, 9], 1)));
    for (node, identity) in nodes.iter_mut().rev().zip(proofs) {
        node.input(Input::Connected { session, dial: None, remote, identity });
    }
    exchange(nodes);
}

fn meet(session: u64, server: &mut Bench, other: &mut Bench) {
    let proofs = [Some(proof(server)), Some(proof(other))];
    connect(session, [server, other], proofs);
}

pub(super) fn exchange(nodes: [&mut Bench; 2]) {
    for turn in 0..20 {
        nodes[turn % 2].pass(Duration::from_millis(50));
        for (session, payload) in std::mem::take(&mut nodes[turn % 2].sent) {
            let receiver = &mut *nodes[1 - turn % 2];
            receiver.node.push(receiver.now, Input::Frame { session, payload });
            // In the same turn. A node that the frame makes move must not answer any more.
            receiver.input(Input::Request { id: RequestId(u64::MAX), request: Request::Status });
        }
    }
}

/// A server, and an agent that runs its jobs.
pub(super) struct OldCluster {
    pub(super) server: Bench,
    pub(super) agent: Bench,
}

impl OldCluster {
    pub(super) fn start() -> Self {
        let name = NodeName::new("a1").unwrap();
        let mut agent = Bench::boot(NodeConfig { name, role: NodeRole::Agent, ..config(1) });
        agent.node.set_policy(Policy { keeps_runs: true, ..Policy::default() });
        let mut server = Bench::start();
        meet(1, &mut server, &mut agent);
        server.write(Write::PutJob(spec("job")));
        Self { server, agent }
    }

    fn run(&mut self) -> ExecutionId {
        self.server.ask(Request::Write(Write::RunJob(name("job"))));
        exchange([&mut self.server, &mut self.agent]);
        self.agent.launched.pop_front().expect("the agent runs the job")
    }

    fn finish(&mut self, execution: ExecutionId) {
        self.agent.finish(execution, 1);
        exchange([&mut self.server, &mut self.agent]);
    }

    /// Returns a server that was recovered from the log as it is now.
    pub(super) fn recovered(&self) -> Bench {
        let log = self.server.disk.clone().recover().unwrap();
        let mut new = Bench::boot(config(1));
        new.disk.write(&refound(&log, self.server.node.id(), None, NEW).unwrap(), None).unwrap();
        new.disk.finish();
        new.restart();
        new.lead();
        new
    }

    /// Returns the agent, which has been without its server for `time`.
    fn lost_for(mut self, time: Duration) -> Bench {
        self.agent.input(Input::Disconnected { session: SessionId(1), reason: String::new() });
        self.agent.pass(time);
        self.agent
    }
}

#[test]
fn agent_takes_its_runs_to_the_recovered_cluster() {
    let mut old = OldCluster::start();
    old.run();
    let (mut new, mut agent) = (old.recovered(), old.lost_for(OUTAGE));
    meet(2, &mut new, &mut agent);
    assert!(matches!(agent.moved, Some(Output::Rehome { cluster: NEW, .. })), "{:?}", agent.moved);
    assert_eq!(agent.killed, []);
}

#[test]
fn agent_that_has_heard_a_later_leader_keeps_its_journal_unless_it_would_refuse_orders() {
    for (ahead, keeps_it) in [(0, true), (1, false)] {
        let mut old = OldCluster::start();
        let execution = old.run();
        // The disk learns with the next entry that the order is committed.
        old.server.write(Write::PutJob(spec("later")));
        let mut new = old.recovered();
        old.agent.node.agent.on_inquiry(Term(new.node.raft().term.0 + ahead), execution);
        let mut agent = old.lost_for(OUTAGE);
        meet(2, &mut new, &mut agent);
        assert_eq!(matches!(agent.moved, Some(Output::Rehome { .. })), keeps_it);
    }
}

#[test]
fn agent_whose_order_was_lost_takes_its_run_along_and_reports_nothing_of_it() {
    let mut old = OldCluster::start();
    let (mut new, execution) = (old.recovered(), old.run());
    let mut agent = old.lost_for(OUTAGE);
    (2..4).for_each(|session| meet(session, &mut new, &mut agent));
    assert!(matches!(agent.moved, Some(Output::Rehome { cluster: NEW, .. })), "{:?}", agent.moved);
    assert_eq!(agent.killed, []);

    let log = agent.disk.recover().unwrap();
    let (_, mut unmoved) = Storage::recover(&log).unwrap();
    unmoved.report_all();
    assert!(std::iter::from_fn(|| unmoved.poll_effect()).any(|it| matches!(it, Effect::Report(_))));

    let mut disk = MemoryDisk::new(agent.node.id());
    disk.write(&rehome(&log, NEW), None).unwrap();
    disk.finish();
    let (_, mut moved) = Storage::recover(&disk.recover().unwrap()).unwrap();
    assert_eq!(Vec::from_iter(moved.old_runs().iter().map(|it| it.execution)), [execution]);
    // The new cluster cancels an execution of its own with the same id.
    moved.on_cancel(Term(1), execution, "not needed".to_owned());
    moved.report_all();
    moved.on_finished(execution, lost("it ends"));
    let effects = Vec::from_iter(std::iter::from_fn(|| moved.poll_effect()));
    let is_expected =
        matches!(effects[..], [Effect::EndLeftover(_), Effect::Report(_), Effect::Persist(_)]);
    assert!(is_expected && !moved.has_unreported(), "{effects:?}");
}

#[test]
fn agent_that_cannot_keep_its_run_is_named_until_that_has_ended_and_joins_as_a_new_node() {
    let mut old = OldCluster::start();
    old.agent.node.lifecycle.set_keeps_runs(false);
    let (mut new, execution) = (old.recovered(), old.run());
    let mut agent = old.lost_for(OUTAGE);
    meet(2, &mut new, &mut agent);
    assert!(agent.moved.is_none() && agent.killed.is_empty());
    let moving = new.node.peers.observed(&new.node.replica, false).moving_agents;
    assert_eq!(moving, [agent.node.config.name.clone()]);
    agent.finish(execution, 1);
    meet(3, &mut new, &mut agent);
    assert!(matches!(agent.moved, Some(Output::Reincarnate { cluster: NEW, .. })));
}

#[test]
fn agent_whose_acknowledged_result_was_lost_joins_as_a_new_node() {
    let mut old = OldCluster::start();
    let execution = old.run();
    old.agent.input(Input::RunStarted { execution, at: old.agent.now.wall });
    exchange([&mut old.server, &mut old.agent]);
    let mut new = old.recovered();
    old.finish(execution);
    let mut agent = old.lost_for(OUTAGE);
    meet(2, &mut new, &mut agent);
    assert!(matches!(agent.moved, Some(Output::Reincarnate { cluster: NEW, .. })));
}

#[test]
fn agent_stays_with_a_live_cluster_and_through_an_election() {
    let mut old = OldCluster::start();
    let mut new = old.recovered();
    old.agent.pass(OUTAGE);
    meet(2, &mut new, &mut old.agent);
    let mut agent = old.lost_for(OUTAGE / 2);
    meet(3, &mut new, &mut agent);
    assert!(agent.moved.is_none());
    agent.pass(OUTAGE / 2);
    meet(4, &mut new, &mut agent);
    assert!(agent.moved.is_some());
}

#[test]
fn nobody_moves_without_valid_certificates_and_no_server_does() {
    let old = OldCluster::start();
    let joins = old.server.node.cluster();
    let (mut new, mut agent) = (old.recovered(), old.lost_for(OUTAGE));
    let (of_server, of_agent) = (Some(proof(&new)), Some(proof(&agent)));
    let wrong = [[None, of_agent.clone()], [of_server, None], [of_agent.clone(), of_agent]];
    for (session, proofs) in (2..).zip(wrong) {
        connect(session, [&mut new, &mut agent], proofs);
        assert!(agent.moved.is_none(), "session {session}");
    }
    let node = agent.node.config.name.clone();
    new.write(Write::Access(AccessChange::Expel { node, at: new.now.wall }));
    meet(5, &mut new, &mut agent);
    assert!(agent.moved.is_none(), "it is expelled");
    let name = NodeName::new("s2").unwrap();
    let mut server = Bench::boot(NodeConfig { name, joins, ..config(1) });
    server.pass(OUTAGE);
    meet(6, &mut new, &mut server);
    assert!(server.moved.is_none() && server.node.cluster() == joins);
}

#[test]
fn agent_leaves_new_servers_alone_until_its_backup_is_restored() {
    let mut agent = OldCluster::start().lost_for(OUTAGE);
    let role = NodeRole::Server { bootstrap_expect: 3 };
    let mut founder = Bench::boot(NodeConfig { role, incarnation: Incarnation(2), ..config(1) });
    meet(2, &mut founder, &mut agent);
    assert_eq!(founder.node.cluster(), None);

    // Another boot draws another cluster id.
    let mut new = Bench::boot(config(1));
    new.restart();
    new.lead();
    let waiting = |new: &Bench| new.node.peers.observed(&new.node.replica, false).waiting_agents;
    meet(3, &mut new, &mut agent);
    assert!(agent.moved.is_none() && waiting(&new) == 1);
    new.write(Write::Access(AccessChange::Succeed(agent.node.cluster().unwrap())));
    meet(4, &mut new, &mut agent);
    assert!(matches!(agent.moved, Some(Output::Reincarnate { .. })) && waiting(&new) == 0);
}

#[test]
fn refused_agent_is_no_problem_once_it_has_joined_without_an_invitation_of_this_server() {
    let mut agent = OldCluster::start().lost_for(OUTAGE);
    let mut new = Bench::boot(config(1));
    new.restart();
    new.lead();
    let waiting = |new: &Bench| new.node.peers.observed(&new.node.replica, false).waiting_agents;
    meet(3, &mut new, &mut agent);
    for (session, name, left) in [(4, "a2", 1), (5, "a1", 0)] {
        let (name, incarnation) = (NodeName::new(name).unwrap(), Incarnation(session));
        let role = NodeRole::Agent;
        let mut joined = Bench::boot(NodeConfig { name, role, incarnation, ..config(1) });
        meet(session, &mut new, &mut joined);
        assert_eq!(waiting(&new), left);
    }
    meet(6, &mut new, &mut agent);
    assert_eq!(waiting(&new), 1, "another agent of that name still waits");
}
