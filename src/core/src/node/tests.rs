//! Tests of a single server, driven by hand: what it outputs to the store of the execution history,
//! and how it waits for that store.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::config::NodeRole;
use super::io::Reader;
use super::policy::ZoneOrigin;
use super::replica::News;
use super::*;
use crate::codec::memory_disk::MemoryDisk;
use crate::codec::memory_snapshots::MemorySnapshots;
use crate::codec::record::Record;
use crate::codec::snapshot::History;
use crate::collections::boxed_default::BoxedDefault;
use crate::collections::string_map::StringMap;
use crate::consensus::{LogBounds, SnapshotTask, TaskId};
use crate::dispatch::agent::{LEFT_ALONE, REPORT_EVERY, lost};
use crate::dispatch::leader::Patience;
use crate::history::change::Change;
use crate::history::query::{Order, Page, Query, Select, Sort};
use crate::id::{
    Boot, ExecutionId, Incarnation, JobName, LogIndex, NodeName, RequestId, SessionId, WriteId,
};
use crate::jobs::execution::{OUTPUT_LEN_MAX, Outcome, RunResult};
use crate::jobs::job::{Concurrency, JobSpec};
use crate::membership::Profile;
use crate::node::request::{Consistency, REQUEST_TIMEOUT, Reply, Request, RequestError, Write};
use crate::state::command_result::Applied;
use crate::time::Wall;

mod disks;
mod outputs;
mod peers;
mod results;
mod run_options;
mod standing_down;
mod stop;
mod succession;

/// 2026-01-01T00:00:00Z.
const START: Wall = Wall::from_secs(1_767_225_600);

const LIST: Select =
    Select::Part { sort: Sort::Id, order: Order::Descending, skip: 0, limit: 9, output_len_max: 9 };

/// A server that founded a cluster of its own, with its disk and its outputs.
struct Bench {
    node: Node,
    now: Now,
    disk: MemoryDisk,
    writes: VecDeque<(WriteId, Vec<Record>)>,
    snapshots: MemorySnapshots,
    tasks: VecDeque<(TaskId, SnapshotTask)>,
    launched: VecDeque<ExecutionId>,
    history: Vec<(LogIndex, Vec<(LogIndex, Change)>)>,
    reads: VecDeque<(RequestId, Query)>,
    events: Vec<Event>,
    replies: BTreeMap<RequestId, Reply>,
    request_last: u64,
    killed: Vec<ExecutionId>,
    /// The readers of all [`Output::ReadOutput`].
    readers: Vec<Reader>,
    /// Frames for peers that no test has looked at yet.
    sent: Vec<(SessionId, Bytes)>,
    closed: Vec<SessionId>,
    /// The attempts to connect, and the datagrams, that no test has looked at yet.
    dials: Vec<(io::DialId, String)>,
    datagrams: Vec<Bytes>,
    /// The tasks of repairs, if this driver has asked for them.
    repairs: Option<Vec<repair_io::RepairTask>>,
    has_stopped: bool,
    /// The output with which the node has ended in order to start again.
    moved: Option<Output>,
}

pub(super) fn config(boot: u64) -> NodeConfig {
    NodeConfig {
        name: NodeName::new("n1").unwrap(),
        incarnation: Incarnation(1),
        boot: Boot(boot),
        role: NodeRole::Server { bootstrap_expect: 1 },
        gossip_addr: SocketAddr::from(([10, 0, 0, 1], 8_946)),
        peer_addr: SocketAddr::from(([10, 0, 0, 1], 6_868)),
        tags: BTreeMap::new(),
        join: Vec::new(),
        joins: None,
        retry_interval: Duration::from_secs(30),
        reconnect_timeout: Duration::from_secs(86_400),
        dead_server_grace: Duration::from_secs(60),
        profile: Profile::Lan,
        raft_multiplier: 1,
        // No snapshot is due, so that the tests see only the store of the history.
        log: LogBounds { snapshot_after_bytes: 1 << 29, ..LogBounds::default() },
        patience: Patience::default(),
        timezone: "UTC".to_owned(),
        version: "0.0.0".to_owned(),
    }
}

fn name(text: &str) -> JobName {
    JobName::new(text).unwrap()
}

fn spec(job: &str) -> Arc<JobSpec> {
    Arc::new(JobSpec {
        name: name(job),
        displayname: BoxedDefault::default(),
        schedule: "@manually".to_owned(),
        timezone: BoxedDefault::default(),
        owner: BoxedDefault::default(),
        owner_email: BoxedDefault::default(),
        disabled: false,
        tags: StringMap::default(),
        metadata: StringMap::default(),
        retries: 0,
        concurrency: Concurrency::Allow,
        executor: "shell".to_owned(),
        executor_config: StringMap::default(),
        ephemeral: false,
        starts_at: None,
        expires_at: None,
        rules: None,
    })
}

impl Bench {
    /// Starts a server, and waits until it is the leader.
    fn start() -> Self {
        let mut bench = Self::boot(config(1));
        bench.lead();
        bench
    }

    fn boot(config: NodeConfig) -> Self {
        let now = Now { mono: Mono::from_micros(1_000_000), wall: START };
        let disk = MemoryDisk::new(config.id());
        let node = Node::boot(config, 1, &Recovered::default(), now).unwrap();
        Self {
            node,
            now,
            disk,
            writes: VecDeque::new(),
            snapshots: MemorySnapshots::default(),
            tasks: VecDeque::new(),
            launched: VecDeque::new(),
            history: Vec::new(),
            reads: VecDeque::new(),
            events: Vec::new(),
            replies: BTreeMap::new(),
            request_last: 0,
            killed: Vec::new(),
            readers: Vec::new(),
            sent: Vec::new(),
            closed: Vec::new(),
            dials: Vec::new(),
            datagrams: Vec::new(),
            repairs: None,
            has_stopped: false,
            moved: None,
        }
    }

    fn lead(&mut self) {
        self.settle();
        while !self.events.iter().any(|event| matches!(event, Event::LeadershipWon(_))) {
            assert!(self.now.mono < Mono::from_micros(3_600_000_000), "a server alone leads");
            self.pass(Duration::from_millis(50));
        }
        self.pass(Duration::from_secs(1));
    }

    /// Kills the process, and starts it again with what was durable.
    fn restart(&mut self) {
        self.restart_beside(None);
    }

    /// Like `restart`, with a store that holds the history up to this entry.
    fn restart_beside(&mut self, history: Option<LogIndex>) {
        self.restart_as(config(self.node.config.boot.0 + 1), history);
    }

    /// Like `restart_beside`, with other settings.
    fn restart_as(&mut self, config: NodeConfig, history: Option<LogIndex>) {
        self.disk.crash(|_| 0..0);
        self.snapshots.crash();
        self.tasks.clear();
        self.disk.set_snapshot(self.snapshots.newest());
        let recovered = self.disk.recover().unwrap();
        let seed = config.boot.0;
        let options = BootOptions::default().replaying_through(history);
        let node = Node::boot_with(config, seed, &recovered, options, self.now);
        self.node = node.unwrap();
        self.writes.clear();
        self.launched.clear();
        self.history.clear();
        self.reads.clear();
        self.events.clear();
        self.replies.clear();
    }

    /// Runs the node until neither it nor its disk has anything to do.
    fn settle(&mut self) {
        loop {
            self.node.run(self.now);
            while let Some(output) = self.node.poll_output() {
                self.perform(output);
            }
            if let Some((write, records)) = self.writes.pop_front() {
                self.disk.write(&records, None).unwrap();
                self.disk.finish();
                self.node.push(self.now, Input::Persisted { write });
            } else if let Some((id, task)) = self.tasks.pop_front() {
                if let Some(done) = task.perform(&mut self.snapshots, &History::default()) {
                    self.node.push(self.now, Input::SnapshotDone { id, done });
                }
            } else {
                return;
            }
        }
    }

    fn perform(&mut self, output: Output) {
        assert!(self.moved.is_none(), "{output:?} follows {:?}", self.moved);
        match output {
            Output::Persist { write, records } => self.writes.push_back((write, records)),
            Output::Snapshot { id, task } => self.tasks.push_back((id, task)),
            Output::Launch(spec) => self.launched.push_back(spec.execution),
            Output::History { upto, changes } => self.history.push((upto, changes)),
            Output::ReadHistory { id, query } => self.reads.push_back((id, query)),
            Output::Reply { id, reply } => drop(self.replies.insert(id, reply)),
            Output::Event(event) => self.events.push(event),
            Output::Halt { reason } => panic!("the node halts: {reason}"),
            Output::Send { session, payload, .. } => self.sent.push((session, payload)),
            Output::Close { session } => self.closed.push(session),
            Output::Dial { dial, addr } => self.dials.push((dial, addr)),
            Output::Datagram { payload, .. } => self.datagrams.push(payload),
            Output::Resolve { .. }
            | Output::Tell(_)
            | Output::Keys(_)
            | Output::Work(_)
            | Output::Renew(..)
            | Output::GiveUp(..)
            | Output::Release(_) => {}
            Output::Repair(task) => self.repairs.as_mut().expect("it asked for repairs").push(task),
            Output::Rehome { .. } | Output::Reincarnate { .. } | Output::Restart => {
                self.moved = Some(output)
            }
            Output::EndLeftover(execution) | Output::TakeOver(execution) => {
                let result = lost(LEFT_ALONE);
                self.node.push(self.now, Input::RunFinished { execution, result });
            }
            Output::Kill { execution, .. } => self.killed.push(execution),
            Output::ReadOutput { reader, .. } => self.readers.push(reader),
            Output::Stopped => self.has_stopped = true,
        }
    }

    fn input(&mut self, input: Input) {
        self.node.push(self.now, input);
        self.settle();
        // Raft does nothing at the exact time of its last heartbeat.
        self.pass(Duration::from_millis(1));
    }

    fn pass(&mut self, time: Duration) {
        self.now = Now { mono: self.now.mono + time, wall: self.now.wall + time };
        self.node.push(self.now, Input::Timeout);
        self.settle();
    }

    fn ask(&mut self, request: Request) -> RequestId {
        self.request_last += 1;
        let id = RequestId(self.request_last);
        self.input(Input::Request { id, request });
        id
    }

    fn write(&mut self, write: Write) -> Reply {
        let id = self.ask(Request::Write(write));
        self.replies.remove(&id).unwrap_or_else(|| panic!("{id} is answered at once"))
    }

    fn read(&mut self, job: &str, consistency: Consistency) -> RequestId {
        self.ask(Request::Executions { job: name(job), select: LIST, consistency })
    }

    fn error(&mut self, id: RequestId) -> Option<RequestError> {
        let reply = self.replies.remove(&id)?;
        let Reply::Failed(error) = reply else { panic!("{id} is answered with {reply:?}") };
        Some(error)
    }

    fn finish(&mut self, execution: ExecutionId, output_len: usize) {
        let result = RunResult {
            outcome: Outcome::Succeeded,
            reason: String::new(),
            exit_code: Some(0),
            output: "x".repeat(output_len),
            output_truncated: false,
            results: Default::default(),
        };
        self.input(Input::RunFinished { execution, result });
    }

    fn changes(&self) -> Vec<(LogIndex, Change)> {
        self.history.iter().flat_map(|(_, changes)| changes.clone()).collect()
    }

    fn ended(&self) -> usize {
        let is_row = |change: &&(LogIndex, Change)| matches!(change.1, Change::Put(_));
        self.changes().iter().filter(is_row).count()
    }

    /// Confirms that the store has applied all changes.
    fn keep(&mut self) {
        if let Some(&(upto, _)) = self.history.last() {
            self.input(Input::HistoryKept { upto });
        }
    }
}

#[test]
fn what_no_snapshot_covers_is_handed_out_again_after_a_restart() {
    let mut bench = Bench::start();
    for job in ["a", "b"] {
        bench.write(Write::PutJob(spec(job)));
    }
    bench.write(Write::RunJob(name("a")));
    let execution = bench.launched.pop_front().unwrap();
    bench.finish(execution, 9);
    bench.write(Write::DeleteJob(name("b")));
    let before = bench.changes();
    let [(_, Change::Put(row)), (_, Change::Forget(job))] = before.as_slice() else {
        panic!("{before:?}")
    };
    assert_eq!((row.id, row.outcome, job), (execution, Outcome::Succeeded, &name("b")));
    bench.restart();
    bench.lead();
    assert_eq!(bench.changes(), before);
    // Now the store already holds the first of them.
    bench.restart_beside(Some(before[0].0));
    bench.lead();
    assert_eq!(bench.changes(), before[1..]);
}

#[test]
fn executions_are_read_with_the_open_ones_after_what_was_handed_out_before() {
    let mut bench = Bench::start();
    bench.write(Write::PutJob(spec("a")));
    bench.write(Write::RunJob(name("a")));
    for consistency in [Consistency::Linearizable, Consistency::Stale] {
        let id = bench.read("a", consistency);
        let (asked, query) = bench.reads.pop_front().unwrap();
        assert_eq!((asked, &query.job, query.select), (id, &name("a"), LIST));
        assert!(query.open.iter().map(|execution| execution.id).eq(bench.launched.iter().copied()));
        let page = Page { rows: query.open, total: 1, ..Page::default() };
        bench.input(Input::HistoryRead { id, page: Ok(page.clone()) });
        let Some(Reply::Executions(read)) = bench.replies.remove(&id) else { panic!() };
        assert_eq!(*read, page);
        let none = bench.read("b", consistency);
        assert_eq!(bench.error(none), Some(RequestError::JobNotFound(name("b"))));
    }
}

#[test]
fn a_read_that_the_store_does_not_answer_is_given_up_and_keeps_its_place() {
    let mut bench = Bench::start();
    bench.write(Write::PutJob(spec("a")));
    let ids: Vec<_> = (0..40).map(|_| bench.read("a", Consistency::Linearizable)).collect();
    assert_eq!(bench.reads.len(), 16);
    bench.pass(REQUEST_TIMEOUT);
    let late = RequestError::HistoryUnavailable("it was not read in time".to_owned());
    for id in ids {
        assert_eq!(bench.error(id), Some(late.clone()));
    }
    let next = bench.read("a", Consistency::Stale);
    assert_eq!(bench.reads.len(), 16);
    let (over, _) = bench.reads.pop_front().unwrap();
    bench.input(Input::HistoryRead { id: over, page: Ok(Page::default()) });
    assert_eq!(bench.reads.back().map(|(id, _)| *id), Some(next));
    bench.input(Input::HistoryRead { id: next, page: Err("no".to_owned()) });
    assert_eq!(bench.error(next), Some(RequestError::HistoryUnavailable("no".to_owned())));
    assert_eq!(bench.replies.len(), 0);
}

#[test]
fn a_leader_whose_store_is_behind_takes_no_results_until_it_has_caught_up() {
    const RUNS: usize = 300;
    let mut bench = Bench::start();
    bench.write(Write::PutJob(spec("a")));
    for _ in 0..RUNS {
        bench.write(Write::RunJob(name("a")));
    }
    while let Some(execution) = bench.launched.pop_front() {
        bench.finish(execution, OUTPUT_LEN_MAX);
    }
    let fit = usize::try_from(storage::BACKLOG_MAX).unwrap() / OUTPUT_LEN_MAX;
    let ended = bench.ended();
    assert!((fit - 2..=fit).contains(&ended), "{ended} of {RUNS} were taken");
    let behind = |event: &Event| matches!(event, Event::HistoryBehind { .. });
    assert_eq!(bench.events.iter().filter(|event| behind(event)).count(), 1);
    let Reply::Failed(RequestError::HistoryUnavailable(text)) =
        bench.write(Write::RunJob(name("a")))
    else {
        panic!("a leader that is behind runs nothing")
    };
    assert!(text.contains("behind"), "{text}");
    bench.pass(REPORT_EVERY);
    assert_eq!(bench.ended(), ended);

    bench.keep();
    assert!(bench.events.contains(&Event::HistoryCaughtUp));
    assert_eq!(bench.ended(), RUNS);
    assert!(matches!(bench.write(Write::RunJob(name("a"))), Reply::Written(_)));
    assert_eq!(bench.launched.len(), 1);
}

#[test]
fn only_a_write_whose_commit_was_not_seen_may_have_been_carried_out() {
    let open = [RequestError::Unknown, RequestError::UnknownDiskFull(String::new())];
    assert!(open.iter().all(RequestError::is_unknown));
    let refused = [RequestError::Busy(1), RequestError::Stopping, RequestError::LogFull];
    assert!(!refused.iter().any(RequestError::is_unknown));
}

#[test]
fn a_leader_goes_on_leading_when_raft_has_other_news() {
    let mut bench = Bench::start();
    bench.events.clear();
    let news = News { is_changed: true, is_reshaped: true, has_applied: false };
    bench.node.lead.on_raft(bench.now.mono, bench.node.replica.raft(), news);
    assert!(bench.node.ask_lead(Lead::leads));
    assert_eq!(bench.events, []);
}

/// What was due is recorded in the history before the job gets another schedule.
#[test]
fn a_change_of_a_job_does_not_overtake_what_is_due() {
    let scheduled = |schedule: &str| {
        Arc::new(JobSpec { schedule: schedule.to_owned(), ..(*spec("a")).clone() })
    };
    let mut bench = Bench::start();
    bench.write(Write::PutJob(scheduled("@every 10s")));
    let clock = bench.now;
    let time = Duration::from_secs(35);
    bench.now = Now { mono: clock.mono + time, wall: clock.wall + time };
    // The change arrives in the same turn in which all these times are due.
    let changed = bench.write(Write::PutJob(scheduled("@every 1h")));
    assert!(matches!(changed, Reply::Written(_)));
    assert_eq!(bench.launched.len(), 1, "the newest instant runs");
    let rows = bench.changes();
    let [(_, Change::Put(execution))] = rows.as_slice() else { panic!("{rows:?}") };
    assert_eq!((execution.outcome, execution.span.unwrap().count), (Outcome::Missed, 2));
    bench.pass(Duration::from_secs(20));
    assert_eq!(bench.launched.len(), 1);
}

#[test]
fn change_right_after_another_one_of_its_job_does_not_overtake_what_is_due() {
    let put = |schedule: &str, retries| {
        let spec = JobSpec { schedule: schedule.to_owned(), retries, ..(*spec("a")).clone() };
        Request::Write(Write::PutJob(Arc::new(spec)))
    };
    let mut bench = Bench::start();
    bench.ask(put("@every 10s", 0));
    let (clock, time) = (bench.now, Duration::from_secs(35));
    bench.now = Now { mono: clock.mono + time, wall: clock.wall + time };
    // The first change keeps the times, and is not applied when the second one arrives.
    let request = put("@every 10s", 1);
    bench.node.push(bench.now, Input::Request { id: RequestId(100), request });
    let second = bench.ask(put("@every 1h", 1));
    (0..10).for_each(|_| bench.pass(Duration::from_millis(50)));
    assert!(matches!(bench.replies[&second], Reply::Written(_)));
    let missed = bench.changes().into_iter().map(|(_, change)| {
        let Change::Put(execution) = change else { return 0 };
        execution.span.map_or(1, |span| span.count)
    });
    assert_eq!(missed.sum::<u64>() + bench.launched.len() as u64, 3);
}

#[test]
fn an_operator_learns_which_time_zone_counts() {
    let mut bench = Bench::start();
    let logged = |bench: &mut Bench| -> Vec<String> {
        let notice = |event| if let Event::SettingNotice(text) = event { Some(text) } else { None };
        std::mem::take(&mut bench.events).into_iter().filter_map(notice).collect()
    };
    assert_eq!(logged(&mut bench), [""; 0]);

    let mut bench = Bench::boot(config(1));
    let zone = ZoneOrigin::Machine("Asia/Tokyo".to_owned());
    bench.node.set_policy(Policy { zone, ..Policy::default() });
    bench.lead();
    let notices = logged(&mut bench);
    assert_eq!(notices.len(), 1, "{notices:?}");
    assert!(notices[0].contains("the time zone Asia/Tokyo,"));

    let timezone = "Europe/Berlin".to_owned();
    bench.restart_as(NodeConfig { timezone, ..config(2) }, None);
    bench.node.set_policy(Policy { zone: ZoneOrigin::Set, ..Policy::default() });
    bench.lead();
    let notices = logged(&mut bench);
    assert_eq!(notices.len(), 1, "{notices:?}");
    assert!(notices[0].ends_with("run on UTC; to change this: cronclave timezone Europe/Berlin"));
}

#[test]
fn a_clock_that_is_put_right_moves_the_clusters_within_seconds() {
    let mut bench = Bench::start();
    for hours in [1_i64, -2] {
        let jump = hours * 3_600_000_000;
        bench.now.wall = Wall::from_micros(bench.now.wall.as_micros() + jump);
        for _ in 0..8 {
            bench.pass(Duration::from_millis(500));
        }
        let set = |event: &Event| matches!(event, Event::ClockSet { .. });
        assert_eq!(bench.events.iter().filter(|event| set(event)).count(), 1, "{hours}");
        bench.events.clear();
        let now = bench.node.ask_lead(Lead::cluster_now).unwrap();
        let off = now.as_micros().abs_diff(bench.now.wall.as_micros());
        assert!(off < 1_000_000, "{off} us off");
    }
}

#[test]
fn a_job_that_is_put_while_the_zone_changes_runs_by_the_new_one() {
    let mut bench = Bench::start();
    let noon = Arc::new(JobSpec { schedule: "0 0 12 * * *".to_owned(), ..(*spec("a")).clone() });
    let writes = [Write::SetTimezone("Asia/Kolkata".to_owned()), Write::PutJob(noon)];
    // Both arrive before either is written to the disk.
    for (id, write) in [101, 102].map(RequestId).into_iter().zip(writes) {
        bench.node.push(bench.now, Input::Request { id, request: Request::Write(write) });
    }
    bench.pass(Duration::from_millis(1));
    while !bench.replies.contains_key(&RequestId(102)) {
        bench.pass(Duration::from_millis(10));
    }
    let Some(Reply::Written(applied)) = bench.replies.remove(&RequestId(102)) else { panic!() };
    let Applied::Put { job, created: true } = *applied else { panic!("{applied:?}") };
    assert_eq!(job.next, Some(START + Duration::from_secs(6 * 3_600 + 1_800)));
}

#[test]
fn job_that_is_saved_while_the_leader_proposes_its_zone_rules_runs_by_them() {
    use crate::fuzzing::zone_rules::fixed_offset;
    use crate::schedule::{Replaces, ZoneUpdate};
    let mut bench = Bench::start();
    let rules = fixed_offset("2026a", "Asia/Tokyo", 3_600);
    let update = Arc::new(ZoneUpdate::new(rules, "a test".to_owned(), Replaces::Older));
    bench.node.set_policy(Policy { zone_rules: Some(update), ..Policy::default() });
    bench.now = Now {
        mono: bench.now.mono + Duration::from_secs(1),
        wall: bench.now.wall + Duration::from_secs(1),
    };
    // The leader proposes the rules, which are not on the disk when the job arrives.
    bench.node.run(bench.now);
    let (schedule, timezone) = ("0 12 * * *".to_owned(), "Asia/Tokyo".into());
    let noon = Arc::new(JobSpec { schedule, timezone, ..(*spec("a")).clone() });
    let (id, request) = (RequestId(101), Request::Write(Write::PutJob(noon)));
    bench.node.push(bench.now, Input::Request { id, request });
    while !bench.replies.contains_key(&id) {
        bench.pass(Duration::from_millis(10));
    }
    let Some(Reply::Written(applied)) = bench.replies.remove(&id) else { panic!() };
    let Applied::Put { job, .. } = *applied else { panic!("{applied:?}") };
    assert_eq!(job.next, Some(START + Duration::from_secs(11 * 3_600)));
}
