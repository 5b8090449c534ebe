//! Tests that drive the leader's part of a node alone.

use std::collections::BTreeSet;

use rand::SeedableRng;

use super::*;
use crate::codec::decode;
use crate::codec::record::Recovered;
use crate::consensus;
use crate::consensus::BootOptions;
use crate::dispatch::agent::lost;
use crate::dispatch::message::{Message as Dispatch, Progress, Report};
use crate::id::{Boot, ClusterId, ExecutionId, JobName};
use crate::jobs::definitions::{Definition, Edit};
use crate::node::peers::message::Refusal;
use crate::node::request::{RequestError, Write};
use crate::node::tests::config;
use crate::state::command::{ClusterRule, Command, Stamped};
use crate::state::command_result::Applied;
use crate::state::parts::Part;

const OTHER: NodeId = NodeId(9);

/// The leader's part of a server that is the only voter, and what it sees.
struct Bench {
    lead: Lead,
    now: Now,
    raft: Status,
    state: State,
    peers: Peers,
    storage: Storage,
    index: LogIndex,
}

impl Bench {
    /// Starts a server that Raft has just made the leader, with five entries in its log.
    fn start() -> Self {
        let now = Now { mono: Mono::from_micros(1_000_000), wall: Wall::from_secs(1_767_225_600) };
        let (config, mut rng) = (Arc::new(config(1)), StdRng::seed_from_u64(1));
        let (storage, _) = Storage::recover(&Recovered::default()).unwrap();
        let replica = Replica::default();
        let mut peers =
            Peers::new(Arc::clone(&config), &storage, &replica, true, &mut rng, now.mono);
        peers.update_me(|me| me.cluster = Some(ClusterId(7)));
        let me = config.id();
        let peer =
            consensus::Peer { name: config.name.to_string(), addr: config.peer_addr.to_string() };
        let raft = Status {
            leader: Some(me),
            term: Term(3),
            voters: Arc::new(BTreeSet::from([me])),
            members: Arc::new(BTreeMap::from([(me, peer)])),
            is_settled: true,
            last: Some(LogIndex(5)),
            ..Status::default()
        };
        let mut lead = Lead::new(config, rng, now.mono);
        lead.on_role(now.mono, &raft);
        let index = LogIndex(5);
        Self { lead, now, raft, state: State::default(), peers, storage, index }
    }

    /// Starts a server that leads and has written to the log what its cluster is.
    fn lead() -> Self {
        let mut bench = Self::start();
        bench.raft.applied = Some(LogIndex(5));
        bench.lead.on_read_index_known(READ_FRESH, Some(LogIndex(5)));
        while bench.lead.is_due(bench.now.mono) {
            bench.ask(Lead::run);
            bench.effects();
        }
        assert_eq!(bench.state.cluster(), Some(ClusterId(7)));
        bench
    }

    fn ask<T>(&mut self, ask: impl FnOnce(&mut Lead, &Context<'_>) -> T) -> T {
        let (log, mut rng) = (Recovered::default(), StdRng::seed_from_u64(1));
        let booted =
            Replica::boot(&config(1), &mut rng, &log, BootOptions::default(), self.now.mono);
        let replica = booted.unwrap().with_status(self.raft.clone());
        let context = Context {
            now: self.now,
            state: &self.state,
            replica: &replica,
            peers: &self.peers,
            storage: &self.storage,
        };
        ask(&mut self.lead, &context)
    }

    /// Returns the effects, except for proposals of the node itself, which are applied.
    fn effects(&mut self) -> Vec<LeadEffect> {
        let mut effects = Vec::new();
        while let Some(effect) = self.lead.poll_effect() {
            if let LeadEffect::Propose { id, payload } = &effect {
                let entry = decode::<Stamped>("log entry", payload).unwrap();
                self.index = LogIndex(self.index.0 + 1);
                self.state.apply(self.index, &entry);
                if self.lead.on_proposed(*id, Ok(())) && entry.id.is_none() {
                    continue;
                }
            }
            effects.push(effect);
        }
        effects
    }

    fn forward(&mut self, from: NodeId, seq: u64) -> CommandId {
        let id = CommandId { node: from, boot: Boot(1), seq };
        let write = Write::DeleteJob(JobName::new("a").unwrap());
        self.ask(|lead, context| lead.on_forward(context, from, id, &write, None));
        id
    }

    /// Returns why the write that was forwarded last is refused.
    fn refusal(&mut self) -> Refusal {
        match self.effects().pop() {
            Some(LeadEffect::Send {
                to: OTHER,
                message: Message::Forwarded { result: Err(refusal), .. },
            }) => refusal,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_leader_acts_when_its_state_has_everything_that_was_acknowledged() {
    let mut bench = Bench::start();
    assert!(matches!(bench.effects()[..], [LeadEffect::ReadIndex(READ_FRESH)]));
    bench.lead.on_read_index_known(READ_FRESH, Some(LogIndex(4)));
    bench.raft.applied = Some(LogIndex(4));
    bench.ask(Lead::run);
    assert!(!bench.ask(Lead::leads), "its own log had more entries at the start of the term");
    bench.forward(OTHER, 1);
    assert_eq!(bench.refusal(), Refusal::NotLeader);
    bench.raft.applied = Some(LogIndex(5));
    bench.ask(Lead::run);
    assert!(bench.ask(Lead::leads));
    let won = |effect: &LeadEffect| {
        matches!(effect, LeadEffect::Output(Output::Event(Event::LeadershipWon(Term(3)))))
    };
    assert!(bench.effects().iter().any(won));
    bench.raft.leader = None;
    bench.lead.on_role(bench.now.mono, &bench.raft);
    assert!(!bench.ask(Lead::leads));
}

#[test]
fn the_result_of_a_write_goes_to_the_server_that_forwarded_it() {
    let mut bench = Bench::lead();
    let id = bench.forward(OTHER, 1);
    assert!(matches!(bench.effects()[..], [LeadEffect::Propose { id: of, .. }] if of == id));
    assert!(bench.lead.on_applied(id, Applied::Repeated).is_none());
    let effects = bench.effects();
    let [LeadEffect::Send { to: OTHER, message: Message::Forwarded { id: of, result: Ok(_) } }] =
        effects.as_slice()
    else {
        panic!("{effects:?}")
    };
    assert_eq!(*of, id);
    let id = bench.forward(bench.lead.me, 2);
    bench.effects();
    assert!(bench.lead.on_applied(id, Applied::Repeated).is_some(), "its own client waits here");
}

#[test]
fn a_leader_with_a_full_disk_says_so_if_nobody_can_take_over() {
    let mut bench = Bench::lead();
    bench.storage.on_full("1 MB".to_owned());
    bench.forward(OTHER, 1);
    let Refusal::Failed(RequestError::DiskFull(text)) = bench.refusal() else { panic!() };
    assert!(text.starts_with("server n1 cannot write (1 MB)"), "{text}");
    let other = NodeId(2);
    bench.raft.voters = Arc::new(BTreeSet::from([bench.lead.me, other, OTHER]));
    bench.forward(OTHER, 2);
    assert!(matches!(bench.refusal(), Refusal::Failed(_)), "nobody else is connected");
}

#[test]
fn the_only_voter_is_not_let_go() {
    let mut bench = Bench::lead();
    let me = bench.lead.me;
    bench.ask(|lead, context| lead.on_leave_wish(context, me));
    bench.ask(Lead::run);
    let needed = |effect| {
        let LeadEffect::Send { to, message: Message::Needed(reason) } = effect else { return None };
        Some((to, reason))
    };
    let needed = bench.effects().into_iter().find_map(needed);
    assert_eq!(needed, Some((me, "n1 is the only voter".to_owned())));
}

#[test]
fn new_cluster_lets_reads_and_newer_writes_wait_until_it_has_its_level() {
    let mut bench = Bench::start();
    bench.raft.applied = Some(LogIndex(5));
    bench.lead.on_read_index_known(READ_FRESH, Some(LogIndex(5)));
    bench.ask(Lead::run);
    // The founding is proposed, and not applied.
    while bench.lead.poll_effect().is_some() {}
    assert!(bench.ask(Lead::leads));
    let id = CommandId { node: OTHER, boot: Boot(1), seq: 1 };
    let rule = ClusterRule::Secret { name: "a".to_owned(), secret: None };
    bench.ask(|lead, context| lead.on_forward(context, OTHER, id, &Write::Rule(rule), None));
    assert_eq!(bench.refusal(), Refusal::NotYet);
    bench.ask(|lead, context| lead.on_read_index(context, OTHER, 1));
    let waits = |it: &Message| matches!(it, Message::ReadIndexIs { index: None, .. });
    assert!(matches!(&bench.effects()[..], [LeadEffect::Send { message, .. }] if waits(message)));
}

#[test]
fn a_result_with_an_unknown_claim_is_acknowledged_only_after_a_commit() {
    let mut bench = Bench::lead();
    let report = |bench: &mut Bench, claim: u64| {
        let execution = ExecutionId { claim: LogIndex(claim), slot: 0 };
        let report = Report { execution, progress: Progress::Finished(lost("")) };
        bench.ask(|lead, context| lead.on_report(context, OTHER, report));
    };
    let is_ack = |effect: Option<LeadEffect>| {
        matches!(effect, Some(LeadEffect::Dispatch { to: OTHER, message: Dispatch::Ack(_) }))
    };
    let applied = bench.index.0;
    report(&mut bench, applied);
    assert!(is_ack(bench.lead.poll_effect()));
    // A successor may have claimed this one.
    report(&mut bench, applied + 1);
    let Some(LeadEffect::Propose { id, .. }) = bench.lead.poll_effect() else { panic!() };
    assert!(bench.lead.poll_effect().is_none());
    bench.lead.on_proposed(id, Ok(()));
    assert!(is_ack(bench.lead.poll_effect()));
}

#[test]
fn a_report_is_rejected_only_by_a_leader_that_has_applied_its_log() {
    use crate::jobs::execution::{Target, Trigger};
    use crate::state::claim::{Claim, Plan};
    use crate::state::command::{Command, Timing};
    for (mut bench, is_rejected) in [(Bench::start(), false), (Bench::lead(), true)] {
        let job = br#"{"name": "a", "schedule": "@manually", "command": "true"}"#;
        let spec = Arc::new(crate::jobs::json::parse_job(job, &|_| Ok(())).unwrap());
        let (job, due) = (spec.name.clone(), bench.now.wall);
        let apply = |state: &mut State, index, command| {
            state.apply(LogIndex(index), &Stamped { stamp: due, id: None, command, by: None });
        };
        let timing = Timing { anchor: due, next: None };
        apply(&mut bench.state, 100, Command::PutJob { spec, timing });
        let revision = bench.state.job(&job).unwrap().revision;
        let plan = Plan::Run(vec![Target { id: NodeId(8), name: config(8).name }]);
        let claim = Claim { job, revision, trigger: Trigger::Manual, due, next: None, plan };
        apply(&mut bench.state, 101, Command::Claim(vec![claim]));
        let execution = bench.state.open().next().unwrap().id;
        let report = Report { execution, progress: Progress::Started(due) };
        bench.ask(|lead, context| lead.on_report(context, OTHER, report));
        let rejects = |effect: &LeadEffect| {
            matches!(effect, LeadEffect::Output(Output::Event(Event::Rejected { .. })))
        };
        assert_eq!(bench.effects().iter().any(rejects), is_rejected);
    }
}

#[test]
fn a_server_is_not_reported_as_gone_by_an_uncommitted_configuration() {
    let mut bench = Bench::lead();
    bench.raft.is_settled = false;
    bench.ask(|lead, context| lead.on_dismiss(context, OTHER, 1, "gone", false));
    let Some(LeadEffect::Send { message, .. }) = bench.effects().pop() else { panic!("no answer") };
    assert!(matches!(message, Message::Dismissed { result: Err(Refusal::NotYet), .. }));
}

#[test]
fn times_that_are_due_are_claimed_before_the_time_zone_changes() {
    let mut bench = Bench::lead();
    let write = |bench: &mut Bench, seq, write| {
        let id = CommandId { node: OTHER, boot: Boot(1), seq };
        bench.ask(|lead, context| lead.on_forward(context, OTHER, id, &write, None));
        bench.effects();
        bench.lead.on_applied(id, Applied::Repeated);
    };
    let job = br#"{"name": "a", "schedule": "* * 0 * * *", "executor": "shell",
        "executor_config": {"command": "true"}}"#;
    let spec = crate::jobs::json::parse_job(job, &|_| Ok(())).unwrap();
    write(&mut bench, 1, Write::PutJob(Arc::new(spec)));
    let minute = Duration::from_secs(60);
    bench.now = Now { mono: bench.now.mono + minute, wall: bench.now.wall + minute };
    write(&mut bench, 2, Write::SetTimezone("Europe/Berlin".to_owned()));
    assert_eq!(bench.state.timezone(), "Europe/Berlin");
    assert_eq!(bench.state.jobs().next().unwrap().cursor, bench.now.wall);
}

#[test]
fn change_of_a_job_waits_for_the_rename_that_gives_it_its_name() {
    let mut bench = Bench::lead();
    let spec = |name: &str, schedule: &str| {
        let job = format!(r#"{{"name": "{name}", "schedule": "{schedule}", "command": "true"}}"#);
        Arc::new(crate::jobs::json::parse_job(job.as_bytes(), &|_| Ok(())).unwrap())
    };
    let write = |bench: &mut Bench, seq, write| {
        let id = CommandId { node: OTHER, boot: Boot(1), seq };
        bench.ask(|lead, context| lead.on_forward(context, OTHER, id, &write, None));
        id
    };
    let id = write(&mut bench, 1, Write::PutJob(spec("a", "@every 1s")));
    bench.effects();
    bench.lead.on_applied(id, Applied::Repeated);
    let rename = Edit::new(spec("a", "@every 1s").into(), spec("b", "@every 1s").into());
    let save = Edit::new(spec("b", "@every 1s").into(), spec("b", "@every 1s").into());
    let part = Part::new(0, 1, vec![rename, save]);
    write(&mut bench, 2, Write::Part(part));
    write(&mut bench, 3, Write::PutJob(spec("b", "@hourly")));
    assert_eq!(bench.refusal(), Refusal::NotYet);
}

#[test]
fn manual_run_waits_a_second_for_a_node_that_a_new_leader_has_to_ask() {
    let mut bench = Bench::lead();
    let write = |bench: &mut Bench, seq, write: &Write| {
        let id = CommandId { node: OTHER, boot: Boot(1), seq };
        bench.ask(|lead, context| lead.on_forward(context, OTHER, id, write, None));
        id
    };
    let job = br#"{"name": "a", "schedule": "@manually", "command": "true"}"#;
    let spec = crate::jobs::json::parse_job(job, &|_| Ok(())).unwrap();
    let run = Write::RunJob(spec.name.clone());
    for (seq, it) in [(1, &Write::PutJob(Arc::new(spec))), (2, &run)] {
        let id = write(&mut bench, seq, it);
        bench.effects();
        bench.lead.on_applied(id, Applied::Repeated);
    }
    let execution = bench.state.open().next().unwrap().id;
    let result = lost("its node did not answer for 60 s");
    let command = Command::Finished { execution, result };
    bench.index.0 += 1;
    bench.state.apply(bench.index, &Stamped { stamp: bench.now.wall, id: None, command, by: None });
    bench.ask(Lead::run);
    write(&mut bench, 3, &run);
    assert_eq!(bench.refusal(), Refusal::NotYet);
    let second = Duration::from_secs(1);
    bench.now = Now { mono: bench.now.mono + second, wall: bench.now.wall + second };
    write(&mut bench, 3, &run);
    assert!(matches!(bench.refusal(), Refusal::Failed(_)));
}

#[test]
fn new_leader_follows_an_inherited_entry_that_sets_the_clock_back() {
    let mut bench = Bench::start();
    let (to, stamp) = (bench.now.wall, bench.now.wall + Duration::from_secs(20 * 86_400));
    let commands = [Command::Found { cluster: ClusterId(7) }, Command::SetClock { to }];
    for (index, command) in (4..).zip(commands) {
        bench.state.apply(LogIndex(index), &Stamped { stamp, id: None, command, by: None });
        bench.ask(Lead::run);
        assert_eq!(bench.ask(Lead::cluster_now), Some(bench.state.last_stamp()));
    }
}

#[test]
fn part_of_a_change_waits_until_the_leader_has_applied_the_one_before() {
    let mut bench = Bench::lead();
    let write = |bench: &mut Bench, seq, part: &Part<Edit>| {
        let (id, write) =
            (CommandId { node: OTHER, boot: Boot(1), seq }, Write::Part(part.clone()));
        bench.ask(|lead, context| lead.on_forward(context, OTHER, id, &write, None));
        id
    };
    let job = br#"{"name": "a", "schedule": "0 12 * * *", "command": "true"}"#;
    let spec = Arc::new(crate::jobs::json::parse_job(job, &|_| Ok(())).unwrap());
    let zone = |name: &str| Definition::Timezone(name.to_owned()).into();
    let first = Edit::new(zone(bench.state.timezone()), zone("Asia/Kolkata"));
    let last = Edit::new(Definition::Job(spec.name.clone(), None).into(), spec.into());
    let (first, last) = (Part::new(0, 2, vec![first]), Part::new(1, 2, vec![last]));
    let id = write(&mut bench, 1, &first);
    write(&mut bench, 2, &last);
    assert_eq!(bench.refusal(), Refusal::NotYet);
    bench.lead.on_applied(id, Applied::Repeated);
    write(&mut bench, 2, &last);
    bench.effects();
    let next = bench.state.jobs().next().unwrap().next.unwrap();
    assert!(next.to_string().ends_with("T06:30:00Z"), "{next}");
}
