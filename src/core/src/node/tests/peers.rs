//! Tests of what a node learns from its peers, and what it reports about them.

use super::*;
use crate::codec::{decode, encode};
use crate::consensus::{PeerLogState, Trust};
use crate::node::message::{Envelope, Hello, Message};
use crate::node::repair_io::{RepairMessage, Wanted};
use crate::node::request::MemberStatus;
use crate::node::storage::After;

impl Bench {
    /// Connects a peer, which sends its Hello. By default it is a newly installed server; `change`
    /// can change that.
    pub(super) fn meet(
        &mut self,
        session: u64,
        name: &str,
        change: impl FnOnce(&mut Hello),
    ) -> SessionId {
        let name = NodeName::new(name).unwrap();
        let mut hello = Hello {
            id: NodeId::derive(&name, Incarnation(1)),
            nonce: 7,
            peer_addr: format!("{name}:6868"),
            gossip_addr: format!("{name}:8946"),
            name,
            tags: BTreeMap::new(),
            ..self.node.peers.me().clone()
        };
        change(&mut hello);
        let session = SessionId(session);
        let remote = SocketAddr::from(([10, 0, 0, 2], 40_000));
        self.input(Input::Connected { session, dial: None, remote, identity: None });
        self.hear(session, Message::Hello(Box::new(hello)));
        session
    }

    fn hear(&mut self, session: SessionId, message: Message) {
        let payload = encode(&Envelope {
            wall: self.now.wall,
            messages: vec![message],
            stamp: None,
            flow: None,
        });
        self.input(Input::Frame { session, payload });
    }

    pub(super) fn part(&mut self, session: SessionId) {
        self.input(Input::Disconnected { session, reason: String::new() });
    }

    /// Waits until the request is answered, at most [`REQUEST_TIMEOUT`].
    fn await_reply(&mut self, id: RequestId) {
        for _ in 0..REQUEST_TIMEOUT.as_millis() / 10 {
            if !self.replies.contains_key(&id) {
                self.pass(Duration::from_millis(10));
            }
        }
    }

    /// Returns the events since the last call, as an operator reads them.
    fn logged(&mut self) -> Vec<String> {
        std::mem::take(&mut self.events).iter().map(ToString::to_string).collect()
    }
}

fn agent(hello: &mut Hello) {
    hello.server = false;
}

#[test]
fn people_learn_who_came_who_left_and_who_is_lost() {
    let mut bench = Bench::start();
    bench.logged();
    let mut session = bench.meet(1, "a1", agent);
    assert!(bench.logged().contains(&"member a1 at a1:6868 is up".to_owned()));
    bench.part(session);
    assert_eq!(bench.logged(), ["member a1 does not answer"]);
    session = bench.meet(2, "a1", agent);
    bench.part(session);
    session = bench.meet(3, "a1", |hello| (hello.server, hello.left) = (false, true));
    bench.logged();
    bench.part(session);
    assert_eq!(bench.logged(), ["member a1 has left"]);
}

#[test]
fn a_server_that_is_no_member_yet_answers_the_cancel_and_the_inquiry_of_a_leader() {
    let (term, execution) = (Term(2), ExecutionId::default());
    let cancel = Dispatch::Cancel { term, execution, reason: "no".to_owned() };
    for question in [cancel, Dispatch::Inquire { term, execution }] {
        let role = NodeRole::Server { bootstrap_expect: 0 };
        let mut bench = Bench::boot(NodeConfig { role, ..config(1) });
        let mut leader = None;
        let session = bench.meet(1, "s1", |hello| (hello.server, leader) = (true, Some(hello.id)));
        bench.hear(session, Message::Leads { term, leader, watch: None });
        bench.hear(session, Message::Dispatch(question));
        let sent = bench.sent.iter().map(|it| decode::<Envelope>("envelope", &it.1).unwrap());
        let mut messages = sent.flat_map(|it| it.messages);
        assert!(messages.any(|it| matches!(it, Message::Dispatch(Dispatch::Report(_)))));
    }
}

#[test]
fn a_peer_that_comes_again_has_one_session() {
    let mut bench = Bench::start();
    let first = bench.meet(1, "a1", agent);
    assert_eq!(bench.closed, []);
    bench.meet(2, "a1", agent);
    assert_eq!(bench.closed, [first]);
}

#[test]
fn an_agent_says_every_ten_seconds_what_is_missing() {
    let mut bench = Bench::boot(NodeConfig { role: NodeRole::Agent, ..config(1) });
    bench.pass(Duration::from_secs(11));
    let logged = bench.logged().concat();
    assert!(logged.contains("no leader: waiting for a server to answer"), "{logged}");
    bench.meet(1, "a2", agent);
    bench.pass(Duration::from_secs(11));
    let logged = bench.logged().concat();
    assert!(logged.contains("no leader: waiting for a server to answer"), "{logged}");
    bench.meet(2, "s1", |hello| hello.server = true);
    bench.pass(Duration::from_secs(11));
    let logged = bench.logged().concat();
    assert!(logged.contains("one server answers, but is not the leader"), "{logged}");
}

#[test]
fn a_node_with_a_join_token_belongs_to_its_cluster_from_the_start() {
    let cluster = ClusterId(7);
    let mut bench = Bench::boot(NodeConfig { joins: Some(cluster), ..config(1) });
    bench.settle();
    assert_eq!(bench.node.cluster(), Some(cluster));
}

#[test]
fn people_learn_which_servers_do_not_vote() {
    let mut bench = Bench::start();
    bench.meet(1, "s2", |hello| {
        hello.standing = PeerLogState { trust: Trust::InDoubt, ..PeerLogState::default() };
    });
    let status = bench.ask(Request::Status);
    let Some(Reply::Status(status)) = bench.replies.remove(&status) else { panic!("no status") };
    let text = "server s2 cut off the end of its log after a crash, and does not vote yet";
    assert_eq!(status.in_doubt.as_deref(), Some(text));
}

#[test]
fn who_has_no_session_any_more_does_not_answer_whatever_gossip_believes() {
    let mut bench = Bench::start();
    let session = bench.meet(1, "a1", agent);
    let status_of_a1 = |bench: &mut Bench| {
        let members = bench.ask(Request::Members);
        let Some(Reply::Members(members)) = bench.replies.remove(&members) else {
            panic!("no members")
        };
        members.iter().find(|member| member.name.as_str() == "a1").unwrap().status
    };
    assert_eq!(status_of_a1(&mut bench), MemberStatus::Alive);
    bench.part(session);
    assert_eq!(status_of_a1(&mut bench), MemberStatus::Failed);
}

#[test]
fn a_run_waits_for_a_node_that_is_about_to_take_orders() {
    let mut bench = Bench::start();
    let tags = || BTreeMap::from([("kind".to_owned(), "agent".to_owned())]);
    let job = JobSpec { tags: StringMap::from(tags()), ..(*spec("a")).clone() };
    bench.write(Write::PutJob(Arc::new(job)));
    let run = |bench: &mut Bench| bench.ask(Request::Write(Write::RunJob(name("a"))));
    let refused = |bench: &mut Bench, id| match bench.error(id) {
        Some(RequestError::Invalid(text)) => text.contains("matches the tags kind=agent"),
        _ => false,
    };
    let id = run(&mut bench);
    assert!(refused(&mut bench, id), "no such node is known");

    bench.meet(1, "a1", |hello| (hello.server, hello.tags, hello.cluster) = (false, tags(), None));
    let id = run(&mut bench);
    assert_eq!(bench.error(id), None, "it has not made the cluster durable yet");
    bench.await_reply(id);
    assert!(refused(&mut bench, id), "it never does");
}

#[test]
fn a_run_does_not_wait_for_a_node_that_would_not_take_it() {
    let mut bench = Bench::start();
    let tags = || BTreeMap::from([("kind".to_owned(), "agent".to_owned())]);
    let job = JobSpec { tags: StringMap::from(tags()), ..(*spec("a")).clone() };
    bench.write(Write::PutJob(Arc::new(job)));
    let is_refused = |bench: &mut Bench| {
        let id = bench.ask(Request::Write(Write::RunJob(name("a"))));
        matches!(bench.error(id), Some(RequestError::Invalid(_)))
    };
    let session = bench.meet(1, "a1", |hello| {
        (hello.server, hello.tags, hello.refuses_jobs) = (false, tags(), true);
    });
    assert!(is_refused(&mut bench), "it has just joined");
    bench.part(session);
    assert!(is_refused(&mut bench), "it may be reconnecting");
}

/// The engine reports its last applied entry before the node has taken the effects of the entries.
#[test]
fn the_end_of_a_served_session_does_not_overtake_changes_of_the_history() {
    let mut bench = Bench::start();
    let session = bench.meet(1, "s1", |_| ());
    let peer = NodeId::derive(&NodeName::new("s1").unwrap(), Incarnation(1));
    let Bench { node, now, .. } = &mut bench;
    node.repair.set_interval(Some(Duration::ZERO));
    let ask = RepairMessage::Ask(1, Wanted::More);
    node.repair.on_message(now.mono, peer, ask, &node.peers, &node.replica);
    assert!(node.repair.poll_effect().is_some(), "the peer is served");

    let (before, by) = (node.replica.applied(), Arc::default());
    let request = Request::WriteBy(by, Write::PutJob(spec("a")));
    node.push(*now, Input::Request { id: RequestId(1), request });
    node.run(*now);
    let mut outputs = std::iter::from_fn(|| node.poll_output());
    let Some(Output::Persist { write, .. }) =
        outputs.find(|it| matches!(it, Output::Persist { .. }))
    else {
        panic!("nothing is written")
    };
    for after in node.storage.on_persisted(write) {
        if let After::Engine(write) = after {
            node.replica.with(|engine| engine.on_persisted(write));
        }
    }
    node.replica.run(now.mono);
    assert!(node.replica.applied() > before);

    node.push(*now, Input::Disconnected { session, reason: String::new() });
    node.run(*now);
    let (mut covered, mut count) = (before, 0);
    while let Some(output) = node.poll_output() {
        if let Output::History { upto, changes } = output {
            assert!(changes.iter().all(|it| it.0 > covered), "the store skips {changes:?}");
            (covered, count) = (upto, count + changes.len());
        }
    }
    assert_eq!(count, 1, "the audit entry of the job");
}
