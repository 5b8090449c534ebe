//! Tests that drive the requests of clients without a node.

use std::time::Duration;

use super::*;
use crate::id::Revision;
use crate::node::config::NodeRole;
use crate::node::peers::tests::{alone, lead, meet};
use crate::node::request::{REQUEST_TIMEOUT, Write};
use crate::node::tests::config;
use crate::state::command_result::Reject;

const NOW: Mono = Mono::from_micros(1_000_000);
const ID: RequestId = RequestId(1);

/// The clients of a node, and a leader that answers nothing by itself.
struct Bench {
    clients: Clients,
    peers: Peers,
    leader: NodeId,
}

impl Bench {
    fn start() -> Self {
        let mut peers = alone(NodeRole::Agent);
        let leader = meet(&mut peers, 1, "s1", &[]);
        while peers.poll_effect().is_some() {}
        lead(&mut peers, leader, 1);
        Self { clients: Clients::new(&config(1)), peers, leader }
    }

    fn request(&mut self, request: Request) {
        assert!(self.clients.on_request(NOW, ID, request, &self.peers, &Replica::default()));
    }

    /// Passes on what waits. Returns the messages for the leader.
    fn pass_on(&mut self, now: Mono) -> Vec<Message> {
        for id in self.clients.waiting(now, Some(self.leader)) {
            self.clients.pass_on(now, id, Ready::ForAll, &self.peers);
        }
        let message = |effect| {
            let ClientsEffect::Send { message, .. } = effect else { panic!("{effect:?}") };
            message
        };
        std::iter::from_fn(|| self.clients.poll_effect()).map(message).collect()
    }

    /// Lets the time of the request run out. Returns its error.
    fn expire(&mut self) -> RequestError {
        self.clients.run(NOW + REQUEST_TIMEOUT, &Replica::default(), &self.peers);
        self.error().expect("it is answered in time")
    }

    /// Returns the error with which the request was answered.
    fn error(&mut self) -> Option<RequestError> {
        let effects = std::iter::from_fn(|| self.clients.poll_effect());
        effects.last().map(|effect| {
            let ClientsEffect::Output(Output::Reply { id: ID, reply: Reply::Failed(error) }) =
                effect
            else {
                panic!("{effect:?}")
            };
            error
        })
    }
}

fn id_of(messages: &[Message]) -> CommandId {
    match messages {
        [Message::Forward { id, .. }] => *id,
        other => panic!("{other:?}"),
    }
}

fn delete() -> Request {
    Request::Write(Write::DeleteJob(JobName::new("a").unwrap()))
}

#[test]
fn what_the_leader_has_got_may_have_been_carried_out() {
    let remove = || Request::Remove { member: "s2".to_owned(), is_forced: false };
    for request in [delete(), Request::Leave, remove(), Request::HandOver { to: None }] {
        let mut bench = Bench::start();
        bench.request(request.clone());
        let error = bench.expire();
        let late = RequestError::NoLeader("s1 did not answer in time".to_owned());
        assert_eq!(error, late, "{request:?} was never passed on");

        bench.request(request.clone());
        assert_eq!(bench.pass_on(NOW).len(), 1);
        assert_eq!(bench.expire(), RequestError::Unknown, "{request:?}");

        bench.request(request.clone());
        bench.pass_on(NOW);
        bench.clients.refuse_all();
        assert_eq!(bench.error(), Some(RequestError::Unknown), "{request:?}, and the node stops");
    }
    let mut bench = Bench::start();
    bench.request(Request::Read(Consistency::Linearizable));
    bench.pass_on(NOW);
    assert!(matches!(bench.expire(), RequestError::NoLeader(_)), "a read changes nothing");
}

#[test]
fn a_write_keeps_its_id_until_it_is_answered() {
    let mut bench = Bench::start();
    bench.request(delete());
    let id = id_of(&bench.pass_on(NOW));
    assert_eq!(bench.pass_on(NOW).len(), 0, "the leader has it");
    bench.clients.on_forwarded(NOW, id, Err(Refusal::NotYet));
    assert_eq!(bench.pass_on(NOW).len(), 0, "the leader needs a moment");
    assert_eq!(id_of(&bench.pass_on(NOW + Duration::from_secs(1))), id);
    bench.clients.on_session_end(bench.leader);
    assert_eq!(id_of(&bench.pass_on(NOW)), id);
    // The first of these attempts has changed nothing, but nobody knows about the second one.
    let invalid = RequestError::Invalid("no".to_owned());
    bench.clients.on_forwarded(NOW, id, Err(Refusal::Failed(invalid)));
    assert_eq!(bench.error(), None);
    assert_eq!(bench.expire(), RequestError::Unknown);
}

#[test]
fn a_write_that_another_has_overtaken_is_tried_again_with_a_new_id() {
    let (name, stale) = (JobName::new("a").unwrap(), Reject::StaleRevision(Revision(7)));
    for (write, applied) in [
        (Write::ToggleJob(name.clone()), Applied::Rejected(stale)),
        (Write::RunJob(name), Applied::Claimed(vec![Err(stale)])),
    ] {
        let mut bench = Bench::start();
        bench.request(Request::Write(write));
        let first = id_of(&bench.pass_on(NOW));
        bench.clients.on_forwarded(NOW, first, Ok(Box::new(applied.clone())));
        assert_ne!(id_of(&bench.pass_on(NOW)), first);
        bench.clients.on_forwarded(NOW, first, Ok(Box::new(applied)));
        assert_eq!(bench.pass_on(NOW).len(), 0, "the leader and the log both report the first");
    }
}

#[test]
fn a_repeated_toggle_is_not_answered_with_a_guess() {
    let mut bench = Bench::start();
    bench.request(Request::Write(Write::ToggleJob(JobName::new("a").unwrap())));
    let id = id_of(&bench.pass_on(NOW));
    bench.clients.on_forwarded(NOW, id, Ok(Box::new(Applied::Repeated)));
    assert_eq!(bench.error(), None);
    assert_eq!(bench.expire(), RequestError::Unknown);
}

#[test]
fn answer_for_an_earlier_start_of_the_node_is_ignored() {
    let remove = Request::Remove { member: "s2".to_owned(), is_forced: false };
    let read = Request::Read(Consistency::Linearizable);
    let is_taken = |bench: &mut Bench, sent: &[Message]| {
        let clients = &mut bench.clients;
        match *sent {
            [Message::ReadIndex { id }] => clients.on_read_index_is(NOW, id, Some(LogIndex(1))),
            [Message::Dismiss { id, .. }] => clients.on_dismissed(NOW, id, Ok(())),
            [Message::HandOver { id, .. }] => clients.on_hands_over(NOW, id, Ok(config(1).name)),
            _ => panic!("{sent:?}"),
        }
        clients.requests.get_mut(ID).is_none_or(|it| matches!(it.stage, Stage::Applying(_)))
    };
    for request in [read, remove, Request::HandOver { to: None }] {
        let mut bench = Bench::start();
        let [old, new] = [1, 2].map(|boot| {
            bench.clients = Clients::new(&NodeConfig { boot: Boot(boot), ..config(1) });
            bench.request(request.clone());
            bench.pass_on(NOW)
        });
        assert!(!is_taken(&mut bench, &old), "{request:?}");
        assert!(is_taken(&mut bench, &new), "{request:?}");
    }
}

#[test]
fn a_write_is_sent_again_in_a_new_term_and_not_after_mere_silence() {
    let mut bench = Bench::start();
    bench.clients.on_leader(Some(bench.leader), Term(1));
    bench.request(delete());
    let id = id_of(&bench.pass_on(NOW));
    let mut after_silence = |term| {
        bench.clients.on_leader(None, Term(1));
        bench.clients.on_leader(Some(bench.leader), Term(term));
        bench.pass_on(NOW)
    };
    assert!(after_silence(1).is_empty());
    assert_eq!(id_of(&after_silence(2)), id);
}

#[test]
fn a_leader_of_an_older_version_gets_no_job_that_it_would_cut_short() {
    let mut peers = alone(NodeRole::Agent);
    peers.update_me(|me| me.level = Level::TRANSACTIONS);
    let leader = meet(&mut peers, 1, "s1", &[]);
    while peers.poll_effect().is_some() {}
    lead(&mut peers, leader, 1);
    let mut bench = Bench { clients: Clients::new(&config(1)), peers, leader };
    let save = |more: &str| {
        let json = format!(
            r#"{{"name": "a", "schedule": "@manually", "executor": "shell",
                "executor_config": {{"command": "true"}}{more}}}"#
        );
        let spec = crate::jobs::json::parse_job(json.as_bytes(), &|_| Ok(())).unwrap();
        Request::Write(Write::PutJob(spec.into()))
    };
    bench.request(save(r#", "lease": "30s""#));
    bench.clients.pass_on(NOW, ID, Ready::ForAll, &bench.peers);
    let error = bench.error().unwrap().to_string();
    assert!(error.contains(&format!("needs level {}", Level::LEASES)), "{error}");
    bench.request(save(""));
    assert_eq!(bench.pass_on(NOW).len(), 1);
}
